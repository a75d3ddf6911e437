//! Reloads the files of zones with `follow: true` when they change, with the same validation as any
//! reload.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{FileStamp, Mono, show_span};
use pointsman_config::{Config, ZoneFile};
use pointsman_io::Clock;
use pointsman_log::warn;
use pointsman_sys::{self as sys, OpenFiles};
use pointsman_wire::Name;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::file_change::{FileAction, FileChange, OPEN_MAX, POLL_EVERY, Stamps};
use super::handle::DaemonStopped;
use super::reload::Reloader;

/// A file that is at most this old when the daemon begins to follow it is read again, because it
/// may have changed after it was loaded.
const RECENTLY: Duration = Duration::from_secs(60);

/// The files of one zone.
struct Followed {
    /// Those that the configuration names.
    named: Vec<PathBuf>,
    files: Vec<PathBuf>,
    /// Their stamps when they were read last; empty if they may have changed since then.
    loaded: Stamps,
    change: FileChange,
    /// When to warn next that a writer has one of them open; `None` while none has.
    warn_at: Option<Mono>,
}

impl Followed {
    fn new(zone: &ZoneFile) -> Self {
        let files = sys::files_of(zone);
        let loaded = sys::stamps(&files);
        let recently = (Clock.now().wall - RECENTLY).as_nanosecond();
        let is_old = |stamp: &FileStamp| stamp.modified < recently;
        let is_loaded = loaded
            .iter()
            .all(|stamp| stamp.as_ref().is_some_and(is_old));
        Self {
            named: named(zone),
            files,
            loaded: if is_loaded {
                loaded.into_iter().collect()
            } else {
                Default::default()
            },
            change: FileChange::default(),
            warn_at: None,
        }
    }
}

fn named(zone: &ZoneFile) -> Vec<PathBuf> {
    let views = zone.views.iter().map(|view| &view.file);
    std::iter::once(&zone.file).chain(views).cloned().collect()
}

/// The zones that are followed.
#[derive(Default)]
struct ZoneFiles {
    zones: BTreeMap<Name, Followed>,
    /// `None` until a zone is followed, or if the kernel's limit on inotify instances is reached.
    open: Option<OpenFiles>,
}

impl ZoneFiles {
    /// Polls all files. Returns the zones to read, with the stamps of their files.
    fn poll(&mut self, config: &Config) -> Vec<(Name, Stamps)> {
        let zones = || config.zones.iter().filter(|zone| zone.follow);
        self.zones.retain(|name, followed| {
            zones().any(|zone| zone.name == *name && followed.named == named(zone))
        });
        for zone in zones() {
            self.zones
                .entry(zone.name.clone())
                .or_insert_with(|| Followed::new(zone));
        }

        let files: Vec<PathBuf> = self
            .zones
            .values()
            .flat_map(|followed| followed.files.clone())
            .collect();
        self.open = self.open.take().or_else(|| OpenFiles::new().ok());
        let open = self
            .open
            .as_mut()
            .map(|open| open.among(files.iter()))
            .unwrap_or_default();
        let mut due = Vec::new();
        let now = Clock.mono();
        for zone in zones() {
            let Some(followed) = self.zones.get_mut(&zone.name) else {
                continue;
            };

            // Half of a zone file can be a valid zone.
            if let Some(file) = followed
                .files
                .iter()
                .find(|file| open.contains(file.as_path()))
            {
                if now >= *followed.warn_at.get_or_insert(now + OPEN_MAX) {
                    let zone = &zone.name;
                    let file = file.display();
                    let span = show_span(OPEN_MAX);
                    warn!(
                        event = "zone.still_open", %zone,
                        "{zone} is not reloaded, because a writer has had {file} open for more \
                         than {span}; `pointsman reload --zone {zone}` loads it as it is"
                    );
                    followed.warn_at = Some(now + OPEN_MAX * 10);
                }
                continue;
            }

            followed.warn_at = None;
            if followed
                .change
                .poll(&sys::stamps(&followed.files), &followed.loaded)
                != FileAction::Wait
            {
                // It may include other files now. Their stamps are taken before they are read, so
                // that no later change is missed.
                followed.files = sys::files_of(zone);
                due.push((zone.name.clone(), sys::stamps(&followed.files)));
            }
        }

        due
    }

    /// Notes that the files of a zone were read.
    fn read(&mut self, name: &Name, seen: Stamps, is_valid: bool) {
        let Some(followed) = self.zones.get_mut(name) else {
            return;
        };
        if is_valid {
            followed.loaded = seen;
            followed.change = FileChange::Loaded;
        } else {
            followed.change = FileChange::Refused(seen);
        }
    }
}

impl Reloader {
    /// Follows the files of zones until the daemon ends.
    pub async fn watch_zones(&self) {
        let mut files = ZoneFiles::default();
        while self.poll_zones(&mut files).await.is_ok() {
            sleep(POLL_EVERY).await;
        }
    }

    async fn poll_zones(&self, files: &mut ZoneFiles) -> Result<(), DaemonStopped> {
        let config = self
            .handle
            .query(|daemon, _| Arc::clone(&daemon.setup().config))
            .await?;
        if !config.zones.iter().any(|zone| zone.follow) {
            return Ok(());
        }

        let mut polling = std::mem::take(files);

        // The files may be on a slow network mount.
        let polled = spawn_blocking(move || {
            let due = polling.poll(&config);
            (polling, due)
        });
        let Ok((polled, due)) = polled.await else {
            return Ok(());
        };

        *files = polled;
        for (zone, seen) in due {
            let is_applied = self
                .reload_unattended(Some(&zone), "the file has changed")
                .await;
            files.read(&zone, seen, is_applied);
        }

        Ok(())
    }
}
