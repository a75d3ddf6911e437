//! Brings the served zones up to date with the stored updates.

use std::sync::Arc;

use pointsman_table::{Image, Signed};
use pointsman_update::Updates;

use super::ledger::Progress;
use super::{Amended, Amendment, Compiled, INLINE_NAMES_MAX};
use crate::daemon::Daemon;
use crate::sites::Sites;

impl Daemon {
    /// The zones that are served, with their updates.
    pub fn image(&self) -> &Arc<Image> {
        &self.publisher.image
    }

    /// The updates that are stored.
    pub fn stored_updates(&self) -> &Updates {
        self.updates.stored()
    }

    /// The work that is needed to serve all stored updates; `None` if they are served. A conclusion does small amendments
    /// itself.
    pub fn amendment(&self) -> Option<Amendment> {
        (!self.image().updates().is_copy_of(self.updates.stored())).then(|| Amendment {
            base: Compiled { image: Arc::clone(self.image()), signed: self.signed().cloned() },
            updates: self.updates.stored().clone(),
            config: Arc::clone(&self.setup.config),
            progress: self.progress(),
        })
    }

    /// Serves the result of an amendment, unless the zones or their signatures were replaced while it was compiled.
    pub fn amend(&mut self, Amended { base, new, progress }: Amended) {
        let epoch = |signed: Option<&Arc<Signed>>| signed.map(|signed| signed.epoch());
        if !Arc::ptr_eq(&base.image, self.image()) || epoch(base.signed.as_ref()) != epoch(self.signed()) {
            return;
        }
        if new.image.aliases_differ(&base.image) {
            self.aliases.reconfigured(&self.setup, &new.image);
            self.outside.nameless = self.aliases.gone();
            self.publisher.forget_answers();
        }
        self.publisher.amended(&self.setup, new, self.storeless.is_some(), &mut self.events);
        self.updates.served = progress;
    }

    /// Serves the stored updates, if that takes little work.
    pub(crate) fn amend_if_quick(&mut self) {
        match self.amendment() {
            None => self.updates.served = self.progress(),
            Some(work) if self.image().lags_by_more_than(INLINE_NAMES_MAX, &work.updates) => {}
            Some(work) => self.amend(work.compile()),
        }
    }

    fn progress(&self) -> Progress {
        Progress { commits: self.updates.durable(), head: self.sites.as_ref().and_then(Sites::head) }
    }
}
