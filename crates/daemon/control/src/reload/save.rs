//! Saves what is served, for the next start.

use std::sync::Arc;
use std::time::Duration;

use pointsman_decide::{INLINE_NAMES_MAX, Setup};
use pointsman_log::warn;
use pointsman_sys::{self as sys, Kept};
use pointsman_wire::Name;
use tokio::time::sleep;

use super::{Reloader, RoutingVersion, blocking};
use crate::handle::DaemonStopped;
use crate::signatures;

/// `POINTSMAN_LOG` filters select this file's events by this name.
const LOG_TARGET: &str = "pointsman::control::reload::keep";
/// How often changed conditions are saved.
const CONDITIONS_EVERY: Duration = Duration::from_secs(2);

/// The result of saving what is served.
pub(super) struct SaveOutcome {
    /// The setup that is served, even if it could not be saved.
    pub setup: Arc<Setup>,
    pub result: Result<(), String>,
}

impl Reloader {
    /// Saves `only_zone` as it is served, or else all zones and the configuration. The caller holds
    /// the reload lock.
    pub(super) async fn save_served(
        &self,
        only_zone: Option<Name>,
    ) -> Result<SaveOutcome, DaemonStopped> {
        let setup = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.setup()))
            .await?;
        let saves_everything = only_zone.is_none();

        let served = Arc::clone(&setup);
        let zones_result = blocking(move || sys::keep_zones(&served, only_zone.as_ref()))
            .await
            .flatten();
        if let Err(why) = &zones_result {
            warn!(
                target: LOG_TARGET,
                event = "zone.not_kept",
                "the served zones could not be saved, so a start with an invalid zone file cannot \
                 fall back to them: {why}"
            );
        }

        let config_result = if saves_everything {
            save_config(Arc::clone(&setup)).await
        } else {
            Ok(())
        };
        Ok(SaveOutcome {
            setup,
            result: zones_result.and(config_result),
        })
    }

    /// Saves the signatures of dynamically updated names, before an upgrade. The successor learns
    /// of these names only when it opens the store, and then has little time to sign them.
    pub(super) async fn save_signatures(&self) -> Result<(), DaemonStopped> {
        let query = self.handle.query(|daemon, _| {
            (
                Arc::clone(daemon.setup()),
                Arc::clone(daemon.publisher().image()),
                daemon.publisher().keys_in_force(),
            )
        });
        let (setup, image, keys) = query.await?;

        let has_many_updates = setup
            .image
            .lags_by_more_than(INLINE_NAMES_MAX, image.updates());
        if has_many_updates {
            // Signing fills the cache of signatures on disk. If it fails, the successor signs.
            let _ = blocking(move || signatures::sign_image(&setup, &image, &keys, None)).await;
        }

        Ok(())
    }

    /// Saves health and orders whenever they change, until the daemon ends. At the next start, the
    /// reload guard judges the files under these conditions.
    pub async fn watch_conditions(&self) {
        let mut saved_version = None;
        loop {
            let query = self.handle.query(move |daemon, _| {
                // Collecting the conditions visits every service, so skip it if nothing has
                // changed.
                let version = RoutingVersion::of(daemon);
                if saved_version == Some(version) {
                    return None;
                }

                let files = Kept::of(&daemon.setup().config);
                Some((version, files, daemon.conditions()))
            });
            let Ok(changed) = query.await else { return };

            if let Some((version, files, conditions)) = changed {
                // A failure is retried. It is not logged, because the store reports a state
                // directory that cannot be written.
                let written = blocking(move || files.keep_conditions(&conditions)).await;
                if written.flatten().is_ok() {
                    saved_version = Some(version);
                }
            }

            sleep(CONDITIONS_EVERY).await;
        }
    }
}

/// Saves the configuration without its zones, and logs a failure.
pub(crate) async fn save_config(setup: Arc<Setup>) -> Result<(), String> {
    let result = blocking(move || Kept::of(&setup.config).keep_served(&setup))
        .await
        .flatten();
    if let Err(why) = &result {
        warn!(
            target: LOG_TARGET,
            event = "config.not_kept",
            "the served configuration could not be saved, so the reload guard compares the next \
             start with an older one: {why}"
        );
    }

    result
}
