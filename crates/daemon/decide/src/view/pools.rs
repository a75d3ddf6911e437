//! Pools, their addresses, and the drains of parts of a service, as shown to operators.

use std::net::IpAddr;

use pointsman_base::Timestamp;
use pointsman_policy::DrainTarget;
use serde::{Deserialize, Serialize};

/// The state of one pool.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PoolView {
    /// Name of the pool.
    pub name: String,
    /// Name of its region.
    pub region: String,
    /// How many addresses it has.
    pub total: usize,
    /// How many of them have not failed and are not drained.
    pub usable: usize,
    /// The minimum for each address family, as the configuration writes it.
    pub at_least: String,
    /// A family has fewer usable addresses than that.
    pub below_minimum: bool,
    /// The most addresses of one family in an answer.
    pub answer_at_most: usize,
    /// Its addresses.
    pub addresses: Vec<AddressView>,
}

impl PoolView {
    /// The listed addresses that are in this state.
    pub fn in_state(&self, state: AddressState) -> impl Iterator<Item = &AddressView> {
        self.addresses
            .iter()
            .filter(move |address| address.state == state)
    }
}

/// The state of one address of a pool.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AddressView {
    /// The address.
    pub address: IpAddr,
    /// Its weight.
    pub weight: u32,
    /// Its state.
    pub state: AddressState,
    /// The reason for this state.
    pub why: String,
    /// Whether the client that was asked about may get the address now; any client if none was
    /// named. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered: Option<bool>,
}

/// The state of an address in a pool. The first state that applies counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressState {
    /// An operator has drained it.
    Drained,
    /// Its last verdict was a failure.
    Failed,
    /// It cannot be measured, or has no verdict yet.
    Unknown,
    /// It passes its check.
    Healthy,
}

impl AddressState {
    /// All states except `Healthy`.
    pub const NOTABLE: [Self; 3] = [Self::Failed, Self::Unknown, Self::Drained];

    /// The state as written in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Drained => "drained",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
        }
    }
}

/// A region in which a service has a pool or a drain of its own.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartView {
    /// Name of the region.
    pub region: String,
    /// Name of the pool.
    pub pool: Option<String>,
    /// The pool is below its minimum.
    pub below_minimum: bool,
    /// The region is drained for this service.
    pub drained: bool,
}

/// The drain of an address, or of a region for one service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PartDrainView {
    /// What is drained.
    pub target: DrainTarget,
    /// The regions in which it applies; empty if it has no effect in the current configuration.
    pub regions: Vec<String>,
    /// Who gave the order.
    pub owner: String,
    /// The reason that the owner gave.
    pub reason: String,
    /// When the drain began.
    pub since: Timestamp,
    /// When it ends.
    pub expires: Timestamp,
}
