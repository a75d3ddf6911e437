//! Results of reading a configuration.

use pointsman_base::{Diagnostics, SourceSpan};

pub type Read<T> = Result<T, Diagnostics>;

/// Fails with an error in the configuration and a hint.
pub fn invalid<T>(
    place: &SourceSpan,
    message: impl Into<String>,
    help: impl Into<String>,
) -> Read<T> {
    let mut diagnostics = Diagnostics::default();
    diagnostics.error(place, message).help(help);
    Err(diagnostics)
}

/// Fails with a warning about a feature that Pointsman lacks. The names that need the feature are
/// left out.
pub fn no_counterpart<T>(
    place: &SourceSpan,
    message: impl Into<String>,
    help: impl Into<String>,
) -> Read<T> {
    let mut diagnostics = Diagnostics::default();
    diagnostics.warn(place, message).help(help);
    Err(diagnostics)
}
