//! Everything that the daemon decides, as a state machine: inputs and the current time go in, and routing tables, calls
//! to agents and writes to the store come out.
//!
//! Invariants:
//! - The crate performs no I/O, never waits and reads no clock, so the simulators run the same code as the daemon.
//! - DNS answers follow health even while the store fails. Workflows act only on what is stored.
//! - Every start of a workflow that can move something, automatic or manual, passes the same guards (`admit`). A
//!   workflow that a return starts (`watch/returns`) moves nothing.
//! - Among sites that share a store, only the leader runs workflows and writes shared state.
//!
//! `sense` turns samples into flips, `traffic` turns flips and operators' orders into choices, `trigger` starts
//! workflows, `daemon` combines them with the workflow engine and the table, and `view` shows the state. The module
//! documentation of `daemon` gives the order in which its methods are called. A submodule named `daemon` holds the
//! methods of [`Daemon`] that use its parent's state.

mod access;
mod admit;
mod alias_state;
mod aliases;
pub mod anycast;
mod apply_order;
mod arming;
mod bulletin;
mod candidate;
mod command;
mod conclude;
mod daemon;
mod declared;
mod dial_book;
mod dials;
mod drill;
mod event;
mod follow;
mod forecast;
mod guard;
mod homes;
mod idempotency;
mod journal;
mod leave;
pub mod load;
mod notices;
mod objection;
mod order;
pub mod oversight;
mod positions;
mod present;
mod publisher;
mod ready;
pub mod recording;
mod refusals;
mod reply;
mod remark;
mod request;
mod schedule;
mod seen;
mod sense;
mod setup;
mod sites;
mod show;
mod stall;
mod state_view;
pub mod steering;
mod stored_values;
mod switchover;
mod text;
mod traffic;
mod trigger;
mod undo;
mod updates;
mod vet;
pub mod view;
mod watch;
mod writer;
mod zones;

pub use access::Reach;
pub use alias_state::AliasState;
pub use aliases::{AliasView, Lookup, Resolved};
pub use arming::Ahead;
pub use command::{command, suggested};
pub use daemon::{Aftermath, Daemon, Effects, Restored};
pub use event::{Answer, Event, SitesEvent};
pub use forecast::{Forecast, GuardObjection};
pub use journal::Write;
pub use leave::WayOut;
use order::OVERRIDE_SPAN_MAX;
pub use order::{EvenIf, Guard, Order, OrderKind};
pub use pointsman_health::{LoadSample, Reading};
pub use present::{MemberState, Present};
pub use ready::{Prospect, ReadinessBasis};
pub use remark::Remark;
pub use reply::{Accepted, AcceptedKind, OrderId, Refused, RefusedKind, Reply};
pub use request::{IdempotencyKey, OrderRequest};
pub use sense::{Change, GroupState, HealthTracker};
pub use setup::{Declared, Setup, Sources, Unguarded, in_place_of_refused};
pub use sites::{
    Conversion, ConversionKind, Gap, Knowledge, ServedKeys, SharedJournal, StoreMode, convert, spare_sites,
};
pub use state_view::StateView;
pub use text::{describe_shares, moment};
pub use traffic::{
    Absence, Conditions, HomeCondition, Moved, Outlook, Outside, PlaceCondition, RegionCondition,
    ServiceCondition, ServiceMemory, Traffic,
};
use trigger::TriggerState;
pub use updates::{
    Amended, Amendment, Compiled, INLINE_NAMES_MAX, conflicts, overridden, read_updates, write_updates,
    zone_text,
};
