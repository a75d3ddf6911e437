//! Everything that the daemon decides, as one fold over its inputs and the present time.
//!
//! `sense` turns samples into flips, `traffic` turns flips and operators' orders into choices, `trigger` starts
//! workflows, `daemon` puts them together with the workflow engine and the table, and `view` shows the state. Nothing
//! here waits, and nothing here has a clock. The head of `daemon` says in which order its methods are called.

mod admit;
mod aliases;
mod arming;
mod bulletin;
mod candidate;
mod command;
mod conclude;
mod daemon;
mod dial_book;
mod dials;
mod drill;
mod event;
mod follow;
mod guard;
mod journal;
mod keys;
mod leave;
mod notices;
mod order;
mod obey;
pub mod oversight;
mod positions;
mod publisher;
mod ready;
mod report;
mod schedule;
mod seen;
mod sense;
mod setup;
mod sites;
mod show;
mod stall;
mod state_view;
mod switchover;
mod traffic;
mod trigger;
mod undo;
mod updates;
pub mod view;
mod watch;
mod writer;
mod zones;

pub use aliases::{AliasState, AliasView, Lookup, Resolved};
pub use arming::Ahead;
pub use command::command;
pub use daemon::{Aftermath, Daemon, Effects, OrderResult, Restored};
pub use event::{Answer, Event, SitesEvent};
pub use journal::Write;
pub use leave::WayOut;
pub use order::{EvenIf, Guard, OVERRIDE_SPAN_MAX, Order, OrderKind};
pub use ready::{Prospect, ReadinessBasis};
pub use report::{Report, Step, Written, report, report_begins};
pub use sense::{Change, GroupState, HealthTracker};
pub use setup::{Setup, in_place_of_refused};
pub use sites::{
    Attempt, Campaign, Changes, Feed, Head, Interruption, KeyChange, Leader, LeaderWrite, SharedEvent,
    SharedWork, Sighting, SiteReport, StoreUsage, Ticket, spare_sites,
};
pub use sites::{Conversion, ConversionKind, SharedJournal, StoreMode, convert};
pub use stall::StallView;
pub use traffic::{Moved, Outside, ServiceMemory, Traffic};
pub use trigger::{TriggerState, objection, target_objection};
pub use updates::{
    Amended, Amendment, Compiled, INLINE_NAMES_MAX, conflicts, overridden, read_updates, write_updates,
    zone_text,
};
