//! Reloads a configuration with `follow: true` when its files change.
//!
//! Each version of the files is read once, by an operator's reload or by this task. So a version
//! that was refused is reported once, and stays refused until the files change again or an operator
//! reloads them.

use std::path::Path;

use pointsman_base::{Mono, show_span};
use pointsman_io::Clock;
use pointsman_log::{info, warn};
use pointsman_sys::{ConfigFiles, OpenFiles};
use tokio::time::sleep;

use super::{ReloadRequest, Reloader, blocking};
use crate::file_change::{FileAction, FileChange, OPEN_MAX, POLL_EVERY, Stamps};
use crate::handle::DaemonStopped;

const NOT_FOLLOWED: &str =
    "the files no longer have `follow: true`; restore it, or apply them with `pointsman reload`";

/// What the polls have found so far.
#[derive(Default)]
struct Follower {
    /// `None` before the first poll.
    files: Option<ConfigFiles>,
    change: FileChange,
    /// `None` if the kernel's limit on inotify instances is reached.
    open: Option<OpenFiles>,
    /// When to warn next that a writer has a file open; `None` while none has.
    warn_at: Option<Mono>,
}

impl Follower {
    /// Returns the files and their stamps if they differ from those that were `read` last, and are
    /// complete.
    fn poll(&mut self, path: &Path, read: &Stamps) -> Option<(ConfigFiles, Stamps)> {
        let files = self.files.take().unwrap_or_else(|| ConfigFiles::find(path));
        let seen = files.stamps();
        let is_due =
            !self.is_being_written(&files) && self.change.poll(&seen, read) == FileAction::Read;

        // The configuration may name other files now. These must be stable too.
        let named = if is_due {
            ConfigFiles::find(path)
        } else {
            files.clone()
        };
        let due = (is_due && named == files).then_some((files, seen));
        self.files = Some(named);
        due
    }

    /// Half of a file can be valid.
    fn is_being_written(&mut self, files: &ConfigFiles) -> bool {
        let files = files.all();
        let now = Clock.mono();
        self.open = self.open.take().or_else(|| OpenFiles::new().ok());
        let Some(file) = self
            .open
            .as_mut()
            .and_then(|open| open.among(files.iter()).pop_first())
        else {
            self.warn_at = None;
            return false;
        };

        if now >= *self.warn_at.get_or_insert(now + OPEN_MAX) {
            let file = file.display();
            let span = show_span(OPEN_MAX);
            warn!(
                event = "config.still_open",
                "the configuration is not reloaded, because a writer has had {file} open for more \
                 than {span}; `pointsman reload` loads the file as it is"
            );
            self.warn_at = Some(now + OPEN_MAX * 10);
        }

        true
    }
}

impl Reloader {
    /// Notes the stamps that the files had before the daemon read them at its start.
    pub fn started_with(&self, stamps: Stamps) {
        self.read.send_replace(stamps);
    }

    /// Notes that a reload is about to read the files. The caller holds the turn.
    pub(super) async fn note_reading(&self) -> Result<(), DaemonStopped> {
        let path = self.path.clone();
        let stamps = if self.is_following().await? {
            blocking(move || ConfigFiles::current_stamps(&path))
                .await
                .unwrap_or_default()
        } else {
            Stamps::new()
        };

        self.read.send_replace(stamps);
        Ok(())
    }

    /// Follows the files of the configuration until the daemon ends.
    pub async fn watch_config(&self) {
        let mut follower = Follower::default();
        while self.poll_config(&mut follower).await.is_ok() {
            sleep(POLL_EVERY).await;
        }
    }

    async fn is_following(&self) -> Result<bool, DaemonStopped> {
        self.handle
            .query(|daemon, _| daemon.setup().config.follow)
            .await
    }

    /// The next process reads the files itself, and every reload would make the successor of an
    /// upgrade start again.
    async fn is_leaving(&self) -> Result<bool, DaemonStopped> {
        self.handle.query(|_, running| running.is_leaving).await
    }

    async fn poll_config(&self, follower: &mut Follower) -> Result<(), DaemonStopped> {
        if !self.is_following().await? {
            *follower = Follower::default();
            return Ok(());
        }

        let mut polling = std::mem::take(follower);
        let path = self.path.clone();
        let read = self.read.borrow().clone();
        let is_paused = self.turn.lock().await.is_rolled_back() || self.is_leaving().await?;

        // The files may be on a slow network mount.
        let polled = blocking(move || {
            let due = if is_paused {
                None
            } else {
                polling.poll(&path, &read)
            };
            (polling, due)
        });
        if let Ok((polled, due)) = polled.await {
            *follower = polled;
            if let Some((files, seen)) = due {
                self.reload_changed(files, seen).await?;
            }
        }

        Ok(())
    }

    async fn reload_changed(&self, files: ConfigFiles, seen: Stamps) -> Result<(), DaemonStopped> {
        self.fetch_keys().await;
        let mut state = self.turn.lock().await;

        // A rollback or an operator's reload may have had the turn first.
        if state.is_rolled_back() || *self.read.borrow() == seen {
            return Ok(());
        }

        self.log_reading();
        let request = ReloadRequest::unattended(None, "the files have changed");

        // A file that is cut off may lack the key. Restoring that file would then have no effect.
        let prepared = self.prepare(&state, &request).await.and_then(|prepared| {
            if prepared.setup.config.follow {
                Ok(prepared)
            } else {
                Err(NOT_FOLLOWED.to_owned().into())
            }
        });

        // Files that have changed while they were read may be a mixture of two versions. A later
        // poll reads them again.
        let is_stable = blocking(move || files.stamps())
            .await
            .is_ok_and(|after| after == seen);
        if !is_stable || self.is_leaving().await? {
            return Ok(());
        }

        self.read.send_replace(seen);

        // Errors are logged where the reload is refused.
        if let Ok(reloaded) = self.complete(&mut state, request, None, prepared).await {
            info!("reloaded: {}", reloaded.message);
        }

        Ok(())
    }
}
