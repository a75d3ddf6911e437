//! The kinds of failure of a region. A service's floor (`serve_at_least`) may keep a region in the
//! answers whose application replies with errors, but never a region that has lost its quorum.

use serde::{Deserialize, Serialize};

/// How a region fails. The variants are ordered by severity, and the most severe fault counts.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// No layer fails.
    #[default]
    None,
    /// The only failures are replies of the application in the `service` layer.
    Reply,
    /// A layer cannot be measured, and might hide another failure; or a failed check has begun to
    /// pass.
    Unclear,
    /// Any other failure.
    Other,
    /// The `quorum` layer fails.
    Quorum,
}
