//! How a command ends.

use pointsman_base::Diagnostics;

/// Why a command fails.
#[derive(Debug)]
pub(super) enum Exit {
    /// A negative result, such as an invalid file or a refused order: exit code 1. The text goes to standard error; it
    /// is empty if everything was already printed.
    No(String),
    /// Something that the command needs is missing: exit code 3.
    Missing(String),
}

pub(super) type Done = Result<(), Exit>;

impl Exit {
    /// The exit for a file that has errors or cannot be read.
    pub(super) fn unusable(diagnostics: &Diagnostics, message: String) -> Self {
        match diagnostics.is_unreadable() {
            true => Self::Missing(message),
            false => Self::No(message),
        }
    }
}
