//! Brings the served zones up to date with the stored updates.

use std::sync::Arc;

use pointsman_order::Accepted;
use pointsman_routing::Setup;
use pointsman_sites::{Sites, Ticket};
use pointsman_store_protocol::{Changes, Key, STATE, StateKey};
use pointsman_update::Updates;

use super::{Amendment, Compiled};
use crate::storage::update_log::{Progress, UpdateLog};
use crate::storage::{Pending, Storage};
use crate::zones::publisher::Publisher;

impl UpdateLog {
    pub(crate) fn stored_updates(&self) -> &Updates {
        self.stored()
    }

    /// The work that compiles the stored updates; `None` if the served zones have them all.
    pub(crate) fn amendment(
        &self,
        setup: &Setup,
        publisher: &Publisher,
        storage: &Storage,
    ) -> Option<Amendment> {
        if publisher.image().updates().is_copy_of(self.stored()) {
            return None;
        }

        Some(Amendment {
            base: Compiled {
                image: Arc::clone(publisher.image()),
                signed: publisher.signed().cloned(),
            },
            updates: self.stored().clone(),
            config: Arc::clone(&setup.config),
            progress: self.progress(storage),
        })
    }

    /// The position in the store that the stored updates have reached.
    pub(crate) fn progress(&self, storage: &Storage) -> Progress {
        Progress {
            commits: self.durable(),
            head: storage.sites().and_then(Sites::head),
        }
    }

    /// The updates in a site's copy. Values that cannot be read were reported with the copy.
    pub(crate) fn of_copy(sites: &Sites) -> Self {
        let entries = sites.written_texts().map(|(key, text)| (key, text.into()));
        let (log, _unreadable) = Self::restore(entries);
        log
    }

    /// Applies the dynamic updates among changes of the shared state. The site's copy must have
    /// these changes already.
    pub(crate) fn follow_copy(&mut self, sites: &Sites, changes: &Changes) {
        let updates = changes
            .iter()
            .filter(|(key, _)| matches!(Key::parse(key), Key::State(key) if key.is_update()))
            .filter_map(|(key, text)| {
                let state_key = key.strip_prefix(STATE)?;
                Some((state_key, text.as_ref().map(Into::into)))
            });

        self.follow(updates, &|key| sites.written_text(StateKey::parse(key)));
    }

    /// The result of an order that is answered once all updates accepted so far are stored and
    /// served.
    pub(crate) fn once_served(&self, accepted: Accepted, ticket: Ticket) -> Pending {
        Pending::Write(accepted, ticket.after_commits(self.accepted()))
    }
}
