//! Reloads the geo databases, which locate clients, when their files change.

use std::sync::Arc;
use std::time::Duration;

use pointsman_decide::Setup;
use pointsman_io::Clock;
use pointsman_log::warn;
use pointsman_sys as sys;
use tokio::time::sleep;

use super::file_change::{FileAction, FileChange};
use super::handle::DaemonStopped;
use super::reload::{Reloader, keep_config};

/// How soon a shorter `check_every` takes effect after a reload.
const INTERVAL_READ_EVERY: Duration = Duration::from_secs(1);

impl Reloader {
    /// Watches the files until the daemon ends.
    pub async fn watch_geo(&self) {
        let mut state = FileChange::default();
        while self.poll_geo(&mut state).await.is_ok() {}
    }

    async fn poll_geo(&self, state: &mut FileChange) -> Result<(), DaemonStopped> {
        let began = Clock.mono();
        let left = || {
            self.handle
                .config()
                .geo
                .check_every
                .checked_sub(Clock.mono().since(began))
        };

        while let Some(left) = left() {
            sleep(left.min(INTERVAL_READ_EVERY)).await;
        }

        // A reload reads the same files: wait until it is done.
        let _turn = self.turn.lock().await;
        let base = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.setup()))
            .await?;
        let config = Arc::clone(&base.config);

        // The files may be on a slow network mount.
        let Ok(seen) = tokio::task::spawn_blocking(move || sys::geo_stamps(&config.geo)).await
        else {
            return Ok(());
        };

        match state.poll(&seen, &base.world.stamps()) {
            FileAction::Wait => Ok(()),
            FileAction::Recovered => self.handle.geo_trouble(None).await,
            FileAction::Read => match read(&base).await {
                Ok(setup) => {
                    *state = FileChange::Loaded;
                    if self.handle.relocate(base, Arc::clone(&setup)).await? {
                        // A failure is logged.
                        let _ = keep_config(setup).await;
                    }
                    Ok(())
                }
                Err(why) => {
                    *state = FileChange::Refused(seen);
                    self.handle.geo_trouble(Some(why)).await
                }
            },
        }
    }
}

/// Reads the files and returns the same setup with them, or all errors in them.
async fn read(base: &Arc<Setup>) -> Result<Arc<Setup>, String> {
    let base = Arc::clone(base);
    let read = tokio::task::spawn_blocking(move || {
        let (setup, warnings) =
            sys::reload_world(&base).map_err(|diagnostics| diagnostics.brief())?;
        for warning in warnings.iter() {
            warn!("{warning}");
        }
        Ok(setup)
    });
    read.await.unwrap_or_else(|why| Err(why.to_string()))
}
