//! Decides when files that changed are read. A changed file is read once two looks in a row have found it the same,
//! because it may still be being written.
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

use pointsman_base::FileStamp;

/// Stamps of all files; `None` for a file that is missing.
pub(super) type Looks = Vec<Option<FileStamp>>;

/// How the files on disk compare with those that were loaded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) enum FileChange {
    /// The files on disk are those that are loaded.
    #[default]
    Loaded,
    /// The files differ from those loaded, and may still be being written.
    Changing(Looks),
    /// Files with these stamps were read and could not be taken over.
    Refused(Looks),
}

/// What to do after a look at the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    /// Do nothing.
    Wait,
    /// Read the files: two looks in a row found the same change.
    Read,
    /// Clear the error: the loaded files are back on disk.
    Recovered,
}

impl FileChange {
    /// Compares the files on disk (`seen`) with those that were loaded.
    pub fn look(&mut self, seen: &Looks, loaded: &Looks) -> Step {
        if seen == loaded {
            let was = std::mem::take(self);
            return if matches!(was, Self::Refused(_)) { Step::Recovered } else { Step::Wait };
        }
        match self {
            Self::Refused(refused) if refused == seen => Step::Wait,
            Self::Changing(before) if before == seen => Step::Read,
            _ => {
                *self = Self::Changing(seen.clone());
                Step::Wait
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn looks(size: u64) -> Looks {
        vec![Some(FileStamp { size, ..FileStamp::default() }), None]
    }

    #[test]
    fn a_change_is_taken_when_it_was_seen_twice() {
        let (loaded, mut state) = (looks(1), FileChange::default());
        let mut look = |size, expected| assert_eq!(state.look(&looks(size), &loaded), expected, "{size}");
        look(1, Step::Wait);
        look(2, Step::Wait);
        look(3, Step::Wait);
        look(3, Step::Read);
        look(3, Step::Read);
        look(1, Step::Wait);
        look(3, Step::Wait);
        look(3, Step::Read);
    }

    #[test]
    fn what_is_broken_is_read_once() {
        let (loaded, mut state) = (looks(1), FileChange::Refused(looks(2)));
        let mut look = |size, expected| assert_eq!(state.look(&looks(size), &loaded), expected, "{size}");
        look(2, Step::Wait);
        look(2, Step::Wait);
        look(3, Step::Wait);
        look(3, Step::Read);
        let mut state = FileChange::Refused(looks(2));
        assert_eq!(state.look(&loaded, &loaded), Step::Recovered);
        assert_eq!(state.look(&loaded, &loaded), Step::Wait);
    }
}
