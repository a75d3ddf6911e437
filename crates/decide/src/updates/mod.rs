//! Dynamic updates, from the order to the table.
//!
//! ```text
//!   order ─► accept ─► Ledger::newest ─► write ─► Ledger::stored ─► compiled ─► served ─► answer
//!                                    the leader's writes ──┘
//! ```
//! The site that takes orders judges each update against the newest records, including those that are not stored yet
//! (`accept`). Every site serves only what is stored, so no client or secondary server sees a version that a crash could
//! take back.

mod accept;
mod ledger;
mod show;
mod stored;

use std::sync::Arc;

pub(super) use self::ledger::Ledger;
pub use self::show::{conflicts, overridden, zone_text};
pub(super) use self::stored::{SETS, ZoneHead, read_set};
use super::daemon::Daemon;
use super::sites::{Head, Sites};
use pointsman_config::Config;
use pointsman_table::{Image, Signed};
use pointsman_update::Updates;

/// Most names that a conclusion compiles and signs itself, which takes a few milliseconds. More would delay a flip.
pub const INLINE_NAMES_MAX: usize = 64;

/// Reads the updates among the keys and values of an embedded store, or of [`write_updates`].
///
/// # Errors
/// A value cannot be read.
pub fn read_updates(state: &[(String, String)]) -> Result<Updates, String> {
    let copy = state.iter().filter_map(|(key, text)| {
        Some((Sites::state_key_of_copy(key)?, serde_json::from_str::<String>(text).ok()?.into()))
    });
    let (ledger, unreadable) = match state.iter().any(|(key, _)| Sites::is_copy_key(key)) {
        true => Ledger::restore(copy),
        false => Ledger::restore(state.iter().map(|(key, text)| (key.as_str(), text.into()))),
    };
    unreadable.map_or_else(|| Ok(ledger.stored().clone()), Err)
}

/// The updated sets as keys and values of an embedded store.
pub fn write_updates(updates: &Updates) -> Vec<(String, String)> {
    let sets = updates.iter().flat_map(|(apex, zone)| {
        zone.iter()
            .map(move |(name, updated)| stored::set_entry(apex, zone, &(name.to_vec(), updated.set.rtype)))
    });
    sets.filter_map(|(key, value)| Some((key, value?.to_string()))).collect()
}

/// Compiled zones with their signatures.
#[derive(Clone, Debug)]
pub struct Compiled {
    /// The zones.
    pub image: Arc<Image>,
    /// Their signatures; `None` if no zone is signed.
    pub signed: Option<Arc<Signed>>,
}

impl Compiled {
    /// The same files with these updates. The work depends on the names that differ.
    #[must_use]
    pub fn with_updates(&self, updates: &Updates, config: &Config) -> Self {
        let image = self.image.with_updates(updates);
        let mut signed = self.signed.clone();
        if let Some(signed) = &mut signed {
            Arc::make_mut(signed).follow(&image, &config.services);
        }
        Self { image, signed }
    }
}

/// How much of the stored state the served zones have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// Number of this process's commits.
    pub commits: u64,
    /// The newest write of a leader.
    pub head: Option<Head>,
}

/// The work that brings the served zones up to date with the stored updates. It needs nothing from the daemon, so any
/// thread can do it.
#[derive(Debug)]
pub struct Amendment {
    base: Compiled,
    updates: Updates,
    config: Arc<Config>,
    progress: Progress,
}

/// The result of an [`Amendment`].
#[derive(Debug)]
pub struct Amended {
    base: Compiled,
    new: Compiled,
    progress: Progress,
}

impl Amendment {
    /// Compiles and signs the names that have changed.
    pub fn compile(self) -> Amended {
        let new = self.base.with_updates(&self.updates, &self.config);
        Amended { base: self.base, new, progress: self.progress }
    }
}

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
    pub(super) fn amend_if_quick(&mut self) {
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
