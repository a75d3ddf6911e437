//! Sessions that stay open at PostgreSQL standbys, for the time when a server has no free
//! connection.
//!
//! PostgreSQL reserves connections only for superusers, and from version 16 on for other roles
//! after a restart. A session that is open already needs neither.

use std::any::Any;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use pointsman_config::HostPort;

use crate::clock::{Clock, Deadline};

/// A session ends if no check has wanted it for this long, as after its server has become the
/// primary, or has left the configuration.
const UNUSED_MAX: Duration = Duration::from_secs(120);

/// At most one session for each server and login. Clones share the sessions.
#[derive(Clone, Default, Debug)]
pub(crate) struct ReservedSessions(Arc<Mutex<Reserve>>);

#[derive(Default, Debug)]
struct Reserve {
    sessions: HashMap<ReserveKey, Reserved>,
    /// A task ends the unused sessions.
    is_swept: bool,
}

/// A server and a login.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(crate) struct ReserveKey {
    pub address: HostPort,
    pub user: String,
    pub database: String,
}

/// The client is built on the module that holds the reserve, so its type has no name here.
type AnySession = Arc<dyn Any + Send + Sync>;

#[derive(Debug)]
struct Reserved {
    session: AnySession,
    until: Deadline,
}

impl ReservedSessions {
    /// Keeps `session`, and returns the one that it replaces.
    pub fn replace(&self, key: ReserveKey, session: AnySession) -> Option<AnySession> {
        let mut reserve = lock(&self.0);
        if !reserve.is_swept {
            reserve.is_swept = true;
            tokio::spawn(sweep(Arc::downgrade(&self.0)));
        }

        let until = Clock.deadline(UNUSED_MAX);
        let earlier = reserve.sessions.insert(key, Reserved { session, until })?;
        Some(earlier.session)
    }

    pub fn get(&self, key: &ReserveKey) -> Option<AnySession> {
        let mut reserve = lock(&self.0);
        let reserved = reserve.sessions.get_mut(key)?;
        reserved.until = Clock.deadline(UNUSED_MAX);
        Some(Arc::clone(&reserved.session))
    }

    pub fn end(&self, key: &ReserveKey) {
        lock(&self.0).sessions.remove(key);
    }
}

fn lock(reserve: &Mutex<Reserve>) -> MutexGuard<'_, Reserve> {
    reserve.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn sweep(reserve: Weak<Mutex<Reserve>>) {
    loop {
        tokio::time::sleep(UNUSED_MAX).await;
        let Some(reserve) = reserve.upgrade() else {
            return;
        };
        lock(&reserve).sessions.retain(|_, it| !it.until.over());
    }
}
