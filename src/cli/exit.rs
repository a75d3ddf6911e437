//! How a command ends.

use pointsman_base::Diagnostics;

/// Why a command fails.
#[derive(Debug)]
pub(super) enum Exit {
    /// The answer is no: exit code 1. The text goes to standard error; it is empty if everything was already
    /// printed.
    No(String),
    /// Something that the command needs is missing: exit code 3.
    Missing(String),
}

pub(super) type Done = Result<(), Exit>;

impl Exit {
    /// The exit for a file that has mistakes or cannot be read. `words`: the message to print.
    pub(super) fn unusable(diagnostics: &Diagnostics, words: String) -> Self {
        match diagnostics.is_unreadable() {
            true => Self::Missing(words),
            false => Self::No(words),
        }
    }
}
