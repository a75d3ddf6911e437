//! The leader's order that the guards of a writer stand down.
//!
//! Like the record of a writer, an order belongs to a series. A leader of an earlier release would
//! never remove the order, and its first write makes the order void.

use serde::{Deserialize, Serialize};

/// Follows a region's prefix in the key of a [`StandDownOrder`].
pub const STAND_DOWN: &str = "stand-down";
/// Follows a region's prefix in the key that says why a guard has stood down; the guard's name
/// follows.
pub const STOOD_DOWN: &str = "stood-down/";

/// Tells the guards of a region that no unattended failover could rely on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StandDownOrder {
    /// The series in which it was written.
    pub series: u64,
    /// The reason, as a clause.
    pub why: String,
}

impl StandDownOrder {
    /// Parses an order; `None` if it is unreadable, or belongs to another series.
    pub fn read(text: &str, series: u64) -> Option<Self> {
        let order: Self = serde_json::from_str(text).ok()?;
        (order.series == series).then_some(order)
    }
}

/// A change of an order that the leader site has decided on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StandDownChange {
    /// The database.
    pub cluster: String,
    /// The region of the guards.
    pub region: String,
    /// `None` deletes the order.
    pub to: Option<StandDownOrder>,
}
