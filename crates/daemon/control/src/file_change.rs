//! Decides when files that changed are read. A changed file is read once two polls in a row have
//! found it the same, because it may still be being written.
//!
//! ```text
//!                  unchanged
//!        ┌──────────────────────────────┐
//!        ▼                              │
//!     Loaded ── files differ ───► Changing ── twice the same ─► read ─┬─ valid ──► Loaded
//!        ▲                        ▲     ▲                             │
//!        │                        └─────┘ differ again                └─ broken ─► Refused
//!        └── loaded files are back ── Refused ── files differ again ─► Changing
//! ```

use std::time::Duration;

use pointsman_base::FileStamp;

/// Time between two polls of a followed zone or configuration.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(1);

/// How long a writer may keep a file open before a warning is logged.
pub(super) const OPEN_MAX: Duration = Duration::from_secs(30);

/// Stamps of all files; `None` for a file that is missing.
pub(super) type Stamps = Vec<Option<FileStamp>>;

/// How the files on disk compare with those that were loaded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum FileChange {
    /// The files on disk are those that are loaded.
    #[default]
    Loaded,
    /// The files differ from those loaded, and may still be being written.
    Changing(Stamps),
    /// Files with these stamps were read and could not be applied.
    Refused(Stamps),
}

/// What to do after a poll of the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FileAction {
    /// Do nothing.
    Wait,
    /// Read the files: two polls in a row found the same change.
    Read,
    /// Clear the error: the loaded files are back on disk.
    Recovered,
}

impl FileChange {
    /// Compares the files on disk with those that were loaded.
    pub fn poll(&mut self, on_disk: &Stamps, loaded: &Stamps) -> FileAction {
        if on_disk == loaded {
            let previous = std::mem::replace(self, Self::Loaded);
            return match previous {
                Self::Refused(_) => FileAction::Recovered,
                Self::Loaded | Self::Changing(_) => FileAction::Wait,
            };
        }

        match self {
            Self::Refused(refused) if refused == on_disk => FileAction::Wait,
            Self::Changing(last_poll) if last_poll == on_disk => FileAction::Read,
            _ => {
                *self = Self::Changing(on_disk.clone());
                FileAction::Wait
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamps(size: u64) -> Stamps {
        vec![
            Some(FileStamp {
                size,
                ..FileStamp::default()
            }),
            None,
        ]
    }

    #[test]
    fn a_change_is_read_when_it_was_seen_twice() {
        let loaded = stamps(1);
        let mut state = FileChange::default();
        let mut poll =
            |size, expected| assert_eq!(state.poll(&stamps(size), &loaded), expected, "{size}");
        poll(1, FileAction::Wait);
        poll(2, FileAction::Wait);
        poll(3, FileAction::Wait);
        poll(3, FileAction::Read);
        poll(3, FileAction::Read);
        poll(1, FileAction::Wait);
        poll(3, FileAction::Wait);
        poll(3, FileAction::Read);
    }

    #[test]
    fn invalid_files_are_read_once() {
        let loaded = stamps(1);
        let mut state = FileChange::Refused(stamps(2));
        let mut poll =
            |size, expected| assert_eq!(state.poll(&stamps(size), &loaded), expected, "{size}");
        poll(2, FileAction::Wait);
        poll(2, FileAction::Wait);
        poll(3, FileAction::Wait);
        poll(3, FileAction::Read);
        let mut state = FileChange::Refused(stamps(2));
        assert_eq!(state.poll(&loaded, &loaded), FileAction::Recovered);
        assert_eq!(state.poll(&loaded, &loaded), FileAction::Wait);
    }
}
