//! Dynamic updates, from the order to the table.
//!
//! ```text
//!   order ─► accept ─► Ledger::newest ─► write ─► Ledger::stored ─► compiled ─► served ─► answer
//!                                    the leader's writes ──┘
//! ```
//! The site that takes orders judges each update against the newest records, including those that
//! are not stored yet (`accept`). Every site serves only what is stored, so no client or secondary
//! server sees a version that a crash could take back.

mod accept;
mod describe;
mod serve;

use std::sync::Arc;

use pointsman_config::Config;
use pointsman_table::{Image, Signed};
use pointsman_update::Updates;

pub(crate) use self::accept::Updater;
pub use self::describe::{conflicts, overridden, zone_text};
use crate::storage::update_log::{Progress, UpdateLog};

/// Maximum number of names that a conclusion compiles and signs itself, which takes a few
/// milliseconds. More would delay a flip.
pub const INLINE_NAMES_MAX: usize = 64;

/// Reads the updates among the keys and values of an embedded store, or of [`write_updates`].
///
/// # Errors
/// A value cannot be read.
pub fn read_updates(state: &[(String, String)]) -> Result<Updates, String> {
    let copy = state.iter().filter_map(|(key, text)| {
        Some((
            pointsman_store_protocol::state_key_of_copy(key)?,
            serde_json::from_str::<String>(text).ok()?.into(),
        ))
    });
    let (ledger, unreadable) = if state
        .iter()
        .any(|(key, _)| pointsman_store_protocol::is_copy_key(key))
    {
        UpdateLog::restore(copy)
    } else {
        UpdateLog::restore(state.iter().map(|(key, text)| (key.as_str(), text.into())))
    };

    unreadable.map_or_else(|| Ok(ledger.stored().clone()), Err)
}

/// The updated sets as keys and values of an embedded store.
pub fn write_updates(updates: &Updates) -> Vec<(String, String)> {
    let sets = updates.iter().flat_map(|(apex, zone)| {
        zone.iter().map(move |(name, updated)| {
            pointsman_store_protocol::updates::set_entry(
                apex,
                zone,
                &(name.to_vec(), updated.set.rtype),
            )
        })
    });
    sets.filter_map(|(key, value)| Some((key, value?.to_string())))
        .collect()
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
    /// The same zone files with these updates. The work depends on the names that differ.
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

/// The work that brings the served zones up to date with the stored updates. It needs nothing from
/// the daemon, so any thread can do it.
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
    pub(crate) base: Compiled,
    pub(crate) new: Compiled,
    pub(crate) progress: Progress,
}

impl Amendment {
    /// Compiles and signs the names that have changed.
    pub fn compile(self) -> Amended {
        let new = self.base.with_updates(&self.updates, &self.config);
        Amended {
            base: self.base,
            new,
            progress: self.progress,
        }
    }
}
