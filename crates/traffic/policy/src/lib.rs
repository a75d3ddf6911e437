//! Chooses the regions and addresses that a service answers with, from its policy, health and
//! operators' overrides.
//!
//! The crate does no I/O and reads no clock. Only a service's `all_down` setting can make its
//! answer empty.
//!
//! A service's answer is decided in this order: its [`Roster`] says which regions are members,
//! [`Grade::of`] ranks them, [`choose()`] applies the policy to the best grade, and
//! [`Pick::answerable`] gives the responses.

mod choice;
mod choose;
mod client_classes;
mod drain_target;
mod duty;
mod eligibility;
mod explain;
mod fastest;
mod floor;
mod grade;
mod isolation;
mod membership;
mod note;
mod offer;
mod outages;
mod pool;
mod portion;
mod prefer;
mod proximity;
mod ramp;
mod roster;
mod serving;
mod several;
mod steer;
mod subsets;
mod svcb_hints;
mod tree;
mod unmatched_rules;

pub use choice::{Choice, Pick, PolicyOutcome, Rule, StickyPick};
pub use choose::assignment::Assignment;
pub use choose::{Dial, Scene, choose, has_records, initial, last_resort};
pub use client_classes::{Audience, UNKNOWN};
pub use drain_target::DrainTarget;
pub use duty::{Duty, Override, OverrideKind};
pub use eligibility::Eligibility;
pub use explain::{Reason, branch, describe_rule, reasons, share};
pub use fastest::{explain_fastest, fastest_warnings};
pub use grade::{EndpointReadiness, Grade};
pub use isolation::{Failures, Isolation};
pub use membership::Membership;
pub use note::Note;
pub use offer::Offer;
pub use outages::{Outage, OutageState, Outages};
pub use pool::{MemberSet, PoolHealth, PoolVerdict};
pub use portion::Portion;
pub use ramp::{Progress, RegionReturn, Returns};
pub use roster::{Roster, RosterFacts};
pub use serving::{Placement, Serving};
pub use steer::{Allowance, SPILL_ROUND, Steer};
pub use subsets::PoolAddresses;
pub use tree::Tree;
pub use unmatched_rules::unmatched_rule_warnings;
