//! Results of reading a configuration.

use pointsman_base::{Diagnostics, SourceSpan};

pub type Read<T> = Result<T, Diagnostics>;

/// A mistake of the configuration, with its cure.
pub fn wrong<T>(place: &SourceSpan, words: impl Into<String>, help: impl Into<String>) -> Read<T> {
    let mut diagnostics = Diagnostics::default();
    diagnostics.error(place, words).help(help);
    Err(diagnostics)
}

/// Something that Pointsman cannot do, and what to do instead. The names that need it are left out.
pub fn no_counterpart<T>(place: &SourceSpan, words: impl Into<String>, help: impl Into<String>) -> Read<T> {
    let mut diagnostics = Diagnostics::default();
    diagnostics.warn(place, words).help(help);
    Err(diagnostics)
}
