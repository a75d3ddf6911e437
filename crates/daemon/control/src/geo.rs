//! Reloads the geo databases, which locate clients, when their files change.

use std::sync::Arc;
use std::time::Duration;

use pointsman_decide::Setup;
use pointsman_io::Clock;
use pointsman_log::warn;
use pointsman_sys as sys;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::file_change::{FileAction, FileChange};
use super::handle::DaemonStopped;
use super::reload::{Reloader, save_config};

/// How soon a shorter `check_every` takes effect after a reload.
const INTERVAL_READ_EVERY: Duration = Duration::from_secs(1);

impl Reloader {
    /// Watches the files until the daemon ends.
    pub async fn watch_geo(&self) {
        let mut state = FileChange::default();
        while self.poll_geo(&mut state).await.is_ok() {}
    }

    /// Waits for `geo.check_every`, and then loads the databases if their files have changed.
    async fn poll_geo(&self, state: &mut FileChange) -> Result<(), DaemonStopped> {
        self.wait_for_geo_poll().await;

        // A reload reads the same files: wait until it is done.
        let _turn = self.reload_lock.lock().await;
        let base = self
            .handle
            .query(|daemon, _| Arc::clone(daemon.setup()))
            .await?;

        // The files may be on a slow network mount.
        let config = Arc::clone(&base.config);
        let Ok(on_disk) = spawn_blocking(move || sys::geo_stamps(&config.geo)).await else {
            return Ok(());
        };

        match state.poll(&on_disk, &base.world.stamps()) {
            FileAction::Wait => Ok(()),
            FileAction::Recovered => self.handle.report_geo_error(None).await,
            FileAction::Read => match read_databases(&base).await {
                Ok(setup) => {
                    *state = FileChange::Loaded;
                    self.apply_geo_databases(base, setup).await
                }
                Err(why) => {
                    *state = FileChange::Refused(on_disk);
                    self.handle.report_geo_error(Some(why)).await
                }
            },
        }
    }

    /// Sleeps for `geo.check_every`, in short steps, because a reload may change the interval.
    async fn wait_for_geo_poll(&self) {
        let began = Clock.mono();
        loop {
            let interval = self.handle.config().geo.check_every;
            let Some(remaining) = interval.checked_sub(Clock.mono().since(began)) else {
                return;
            };
            sleep(remaining.min(INTERVAL_READ_EVERY)).await;
        }
    }

    /// Replaces `base` with `setup`, which has newer geo databases, and saves it for the next
    /// start.
    async fn apply_geo_databases(
        &self,
        base: Arc<Setup>,
        setup: Arc<Setup>,
    ) -> Result<(), DaemonStopped> {
        let is_applied = self
            .handle
            .swap_geo_databases(base, Arc::clone(&setup))
            .await?;
        if is_applied {
            // This call logs its own failure.
            let _ = save_config(setup).await;
        }

        Ok(())
    }
}

/// Reads the geo databases, and returns a copy of `base` that uses them, or all errors in them.
async fn read_databases(base: &Arc<Setup>) -> Result<Arc<Setup>, String> {
    let base = Arc::clone(base);
    let task = spawn_blocking(move || {
        let (setup, warnings) =
            sys::reload_world(&base).map_err(|diagnostics| diagnostics.brief())?;
        for warning in warnings.iter() {
            warn!("{warning}");
        }
        Ok(setup)
    });
    task.await.unwrap_or_else(|why| Err(why.to_string()))
}
