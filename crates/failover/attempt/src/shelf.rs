//! Passes open sessions from a preparation to the attempt that follows it.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pointsman_workflow::DatabaseNode;

/// The prepared sessions of one database product.
pub struct SessionShelf<S>(Mutex<Vec<Entry<S>>>);

struct Entry<S> {
    cluster: String,
    node: DatabaseNode,
    session: S,
    /// Shared with the entry's [`Offer`].
    identity: Arc<()>,
}

/// Dropping it ends the session, unless an attempt has taken that.
pub(crate) struct Offer<'a, S> {
    shelf: &'a SessionShelf<S>,
    identity: Arc<()>,
}

impl<S> SessionShelf<S> {
    pub(crate) fn put(&self, cluster: &str, node: &DatabaseNode, session: S) -> Offer<'_, S> {
        // A writer that is missed again and again must not use up the standby's connections.
        drop(self.take(cluster, node));

        let identity = Arc::new(());
        self.entries().push(Entry {
            cluster: cluster.to_owned(),
            node: node.clone(),
            session,
            identity: Arc::clone(&identity),
        });
        Offer {
            shelf: self,
            identity,
        }
    }

    pub(crate) fn take(&self, cluster: &str, node: &DatabaseNode) -> Option<S> {
        let mut entries = self.entries();
        let position = entries
            .iter()
            .position(|entry| entry.cluster == cluster && entry.node == *node)?;
        Some(entries.swap_remove(position).session)
    }

    fn entries(&self) -> MutexGuard<'_, Vec<Entry<S>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S> Default for SessionShelf<S> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<S> fmt::Debug for SessionShelf<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionShelf({})", self.entries().len())
    }
}

impl<S> Drop for Offer<'_, S> {
    fn drop(&mut self) {
        let mut entries = self.shelf.entries();
        entries.retain(|entry| !Arc::ptr_eq(&entry.identity, &self.identity));
    }
}
