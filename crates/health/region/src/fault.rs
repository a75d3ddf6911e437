//! Tells the kinds of failure apart: a floor may overlook an application's reply, and a lost quorum
//! is never forgiven.

use serde::{Deserialize, Serialize};

/// How a region fails. Of several faults, the greatest counts.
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
