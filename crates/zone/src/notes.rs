//! Collects mistakes up to a limit: a file with a million of them is probably no zone file at all.

use pointsman_base::{Diagnostics, SourceSpan};

/// Most errors that are reported, and also most warnings.
const MISTAKES_MAX: usize = 1000;

/// The errors and warnings about a zone, up to the limit.
#[derive(Default)]
pub(super) struct ZoneFindings {
    diagnostics: Diagnostics,
    errors: usize,
    warnings: usize,
}

impl ZoneFindings {
    /// Reports an error; `help` says how to fix it. Beyond the limit, errors are only counted.
    pub(super) fn error(&mut self, place: &SourceSpan, message: impl Into<String>, help: Option<String>) {
        self.errors += 1;
        if self.errors <= MISTAKES_MAX {
            self.diagnostics.error(place, message).maybe_help(help);
        }
        if self.errors == MISTAKES_MAX {
            self.diagnostics.error(place, "too many mistakes; the rest is not shown");
        }
    }

    /// Reports a warning: the zone can be loaded, but something in it is probably not meant that way.
    pub(super) fn warn(&mut self, place: &SourceSpan, message: impl Into<String>, help: Option<String>) {
        self.warnings += 1;
        if self.warnings <= MISTAKES_MAX {
            self.diagnostics.warn(place, message).maybe_help(help);
        }
        if self.warnings == MISTAKES_MAX {
            self.diagnostics.warn(place, "too many warnings; the rest is not shown");
        }
    }

    /// Whether the limit for errors is reached, so that reading on is pointless.
    pub(super) fn are_enough(&self) -> bool {
        self.errors >= MISTAKES_MAX
    }

    /// Whether there is any error.
    pub(super) fn are_fatal(&self) -> bool {
        self.errors > 0
    }

    pub(super) fn into_diagnostics(self) -> Diagnostics {
        self.diagnostics
    }
}
