//! Decides whether to fail over, when, and to which region.
//!
//! ```text
//!  a region's flip ───────────┐             ┌─► Stay
//!                             │             ├─► Wait
//!  a promoted shared database ┼─► decide ───┼─► Ask
//!  a switchover by Patroni ───┘             └─► Move
//! ```
//! Start reading at [`decide`]. Every automatic move passes through it, and so do the predictions of
//! `workflow ready`, which run a whole daemon on virtual time. Once a move has started,
//! [`decide_while_running`] alone decides whether it stops.
//!
//! A decision concerns a workflow's *scope*: the services that it dials and the databases that it
//! moves. An operator who gives an order has already decided to move, so orders use only
//! [`choose_direction`] and the rules for the target region.
//!
//! Invariants: the crate has no I/O and no clock, and its only state is [`TriggerState`]. An unknown
//! health never ends an execution. Whether a promotion is safe is not decided here, but by the crate
//! `promotion`.

mod bounds;
mod case;
mod choice;
mod decide;
mod decision;
mod followers;
mod forecast;
mod recovery;
mod repair;
mod rules;
mod running;
mod target;
mod trigger;
mod vetoes;

pub use bounds::RecoveryBounds;
pub use case::{
    Case, FlipCase, FollowerCase, LostHosts, Precedent, ScopeFacts, SourceRegion, SwitchoverCase,
    TargetRegion,
};
pub use choice::{TargetFacts, choose_direction};
pub use decide::decide;
pub use decision::{
    Blocker, FailoverDecision, FailoverQuestion, LossDoubt, MoveDecision, Stay, Veto, VetoKind,
    Wait,
};
pub use forecast::TriggerForecast;
pub use recovery::{RecoveryKind, WriterRecovery};
pub use repair::{NeededPromotion, Repair, TargetFailure};
pub use running::{OldWriter, RunningCase, RunningDecision, RunningFlip, decide_while_running};
pub use target::{ServiceHealth, UnfitRegion, service_against_move, unfit};
pub use trigger::{TriggerState, WriterOutlook, has_outlasted_hold_down};
pub use vetoes::{HiddenDatabase, StartPlanner};
