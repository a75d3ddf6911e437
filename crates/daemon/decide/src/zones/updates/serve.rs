//! Brings the served zones up to date with the stored updates.

use std::sync::Arc;

use pointsman_order::Accepted;
use pointsman_routing::Setup;
use pointsman_sites::{Sites, Ticket};
use pointsman_store_protocol::{Changes, Key, STATE, StateKey};
use pointsman_update::Updates;

use super::{Amendment, Compiled};
use crate::storage::Pending;
use crate::storage::Storage;
use crate::storage::update_log::Progress;
use crate::storage::update_log::UpdateLog;
use crate::zones::publisher::Publisher;

impl UpdateLog {
    pub(crate) fn stored_updates(&self) -> &Updates {
        self.stored()
    }

    pub(crate) fn amendment(
        &self,
        setup: &Setup,
        publisher: &Publisher,
        storage: &Storage,
    ) -> Option<Amendment> {
        (!publisher.image().updates().is_copy_of(self.stored())).then(|| Amendment {
            base: Compiled {
                image: Arc::clone(publisher.image()),
                signed: publisher.signed().cloned(),
            },
            updates: self.stored().clone(),
            config: Arc::clone(&setup.config),
            progress: self.progress(storage),
        })
    }

    pub(crate) fn progress(&self, storage: &Storage) -> Progress {
        Progress {
            commits: self.durable(),
            head: storage.sites().and_then(Sites::head),
        }
    }

    /// The updates in a site's copy. Values that cannot be read were reported with the copy.
    pub(crate) fn of_copy(sites: &Sites) -> Self {
        Self::restore(sites.written_texts().map(|(key, text)| (key, text.into()))).0
    }

    /// Applies the updates among changes that the copy has already.
    pub(crate) fn follow_copy(&mut self, sites: &Sites, changes: &Changes) {
        let updates = changes
            .iter()
            .filter(|(key, _)| matches!(Key::parse(key), Key::State(key) if key.is_update()));
        let updates = updates.filter_map(|(key, text)| {
            Some((key.strip_prefix(STATE)?, text.as_ref().map(Into::into)))
        });
        self.follow(updates, &|key| sites.written_text(StateKey::parse(key)));
    }

    /// The result of an order that is answered once all updates accepted so far are stored and
    /// served.
    pub(crate) fn once_served(&self, accepted: Accepted, ticket: Ticket) -> Pending {
        Pending::Write(accepted, ticket.after_commits(self.accepted()))
    }
}
