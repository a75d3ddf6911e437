//! Brings the served zones up to date with the stored updates.

use std::sync::Arc;

use pointsman_routing::Setup;
use pointsman_update::Updates;

use super::ledger::Progress;
use super::{Amendment, Compiled};
use crate::publisher::Publisher;
use crate::sites::Sites;
use crate::storage::Storage;
use crate::updates::Ledger;

impl Ledger {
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
            base: Compiled { image: Arc::clone(publisher.image()), signed: publisher.signed().cloned() },
            updates: self.stored().clone(),
            config: Arc::clone(&setup.config),
            progress: self.progress(storage),
        })
    }

    pub(crate) fn progress(&self, storage: &Storage) -> Progress {
        Progress { commits: self.durable(), head: storage.sites.as_ref().and_then(Sites::head) }
    }
}
