//! Pools: addresses in one region that are checked one by one.

use std::net::IpAddr;

use pointsman_base::{CheckId, PoolId, RegionId};

/// The addresses that a region answers with, as far as they are healthy.
#[derive(Clone, Debug)]
pub struct Pool {
    /// Its position in [`Config::pools`](super::Config::pools).
    pub id: PoolId,
    /// The region that services use it for.
    pub region: RegionId,
    /// From 1 to [`Self::MEMBERS_MAX`], in the order of their addresses.
    pub members: Vec<PoolMember>,
    /// What each address family needs to take clients.
    pub at_least: PoolMinimum,
    /// The most addresses of one family in an answer.
    pub answer_at_most: usize,
}

impl Pool {
    /// The most addresses in a pool.
    pub const MEMBERS_MAX: usize = 128;

    /// Whether an address is one of its members.
    pub fn has(&self, address: IpAddr) -> bool {
        self.members
            .binary_search_by_key(&address, |member| member.address)
            .is_ok()
    }

    /// Whether an address is a member that the configuration drains.
    pub fn has_disabled(&self, address: IpAddr) -> bool {
        self.members
            .binary_search_by_key(&address, |member| member.address)
            .is_ok_and(|position| self.members[position].is_disabled)
    }
}

/// One address of a pool.
#[derive(Clone, Copy, Debug)]
pub struct PoolMember {
    /// The address.
    pub address: IpAddr,
    /// How often it is answered, relative to the others; at least 1.
    pub weight: u32,
    /// The configuration drains it from this pool.
    pub is_disabled: bool,
    /// The pool's check, applied to this address.
    pub check: CheckId,
}

/// How much of an address family must be healthy and not drained.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum PoolMinimum {
    /// This many addresses, or all of a smaller family.
    Count(usize),
    /// This percentage of the family's weight.
    Percent(f64),
}

impl std::fmt::Display for PoolMinimum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}
