//! Saves what is served, for the next start.

use std::sync::Arc;
use std::time::Duration;

use pointsman_decide::Setup;
use pointsman_log::warn;
use pointsman_sys::{self as sys, Kept};
use pointsman_wire::Name;
use tokio::time::sleep;

use super::{Reloader, blocking};
use crate::handle::DaemonStopped;

/// How often changed conditions are saved.
const CONDITIONS_EVERY: Duration = Duration::from_secs(2);

impl Reloader {
    /// Saves one zone as it is served, or all zones and the configuration. Returns the setup that
    /// is served, and whether saving worked. The caller holds the turn.
    pub(crate) async fn keep(
        &self,
        only: Option<Name>,
    ) -> Result<(Arc<Setup>, Result<(), String>), DaemonStopped> {
        let setup = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.setup()))
            .await?;
        let served = Arc::clone(&setup);
        let is_whole = only.is_none();
        let zones = blocking(move || sys::keep_zones(&served, only.as_ref()))
            .await
            .flatten();
        if let Err(why) = &zones {
            warn!(
                event = "zone.not_kept",
                "the served zones could not be saved, so a start with an invalid zone file cannot \
                 fall back to them: {why}"
            );
        }

        let config = if is_whole {
            keep_config(Arc::clone(&setup)).await
        } else {
            Ok(())
        };
        Ok((setup, zones.and(config)))
    }

    /// Saves health and orders whenever they change, until the daemon ends.
    pub async fn watch_conditions(&self) {
        let mut saved = None;
        loop {
            let changed = self.handle.query(move |daemon, _| {
                // Collecting the conditions visits every service.
                let version = Some((daemon.generation(), daemon.traffic().revision()));
                (version != saved).then(|| {
                    (
                        version,
                        Kept::of(&daemon.setup().config),
                        daemon.conditions(),
                    )
                })
            });
            let Ok(changed) = changed.await else { return };

            // A failure is retried. The store reports a state directory that cannot be written.
            if let Some((version, kept, conditions)) = changed
                && blocking(move || kept.keep_conditions(&conditions))
                    .await
                    .flatten()
                    .is_ok()
            {
                saved = version;
            }

            sleep(CONDITIONS_EVERY).await;
        }
    }
}

/// Saves the configuration without its zones.
pub(crate) async fn keep_config(setup: Arc<Setup>) -> Result<(), String> {
    let kept = blocking(move || Kept::of(&setup.config).keep_served(&setup))
        .await
        .flatten();
    if let Err(why) = &kept {
        warn!(
            event = "config.not_kept",
            "the served configuration could not be saved, so the reload guard compares the next \
             start with an older one: {why}"
        );
    }

    kept
}
