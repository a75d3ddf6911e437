//! Collects diagnostics up to a limit. A file with a million errors is probably not a zone file.

use pointsman_base::{Diagnostics, SourceSpan};

/// Maximum number of errors reported, and separately of warnings.
const DIAGNOSTICS_MAX: usize = 1000;

/// The errors and warnings about a zone, up to the limit.
#[derive(Default)]
pub(super) struct ZoneFindings {
    diagnostics: Diagnostics,
    errors: usize,
    warnings: usize,
}

impl ZoneFindings {
    /// Reports an error; `help` says how to fix it. Beyond the limit, errors are only counted.
    pub(super) fn error(
        &mut self,
        place: &SourceSpan,
        message: impl Into<String>,
        help: Option<String>,
    ) {
        self.errors += 1;
        if self.errors <= DIAGNOSTICS_MAX {
            self.diagnostics.error(place, message).maybe_help(help);
        }
        if self.errors == DIAGNOSTICS_MAX {
            self.diagnostics
                .error(place, "too many errors; the rest are not shown");
        }
    }

    /// Reports a warning: the zone loads, but something in it is probably unintended.
    pub(super) fn warn(
        &mut self,
        place: &SourceSpan,
        message: impl Into<String>,
        help: Option<String>,
    ) {
        self.warnings += 1;
        if self.warnings <= DIAGNOSTICS_MAX {
            self.diagnostics.warn(place, message).maybe_help(help);
        }
        if self.warnings == DIAGNOSTICS_MAX {
            self.diagnostics
                .warn(place, "too many warnings; the rest are not shown");
        }
    }

    /// Whether the error limit is reached, so that parsing can stop.
    pub(super) fn is_at_error_limit(&self) -> bool {
        self.errors >= DIAGNOSTICS_MAX
    }

    /// Whether there is any error.
    pub(super) fn has_errors(&self) -> bool {
        self.errors > 0
    }

    pub(super) fn into_diagnostics(self) -> Diagnostics {
        self.diagnostics
    }
}
