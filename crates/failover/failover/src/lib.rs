//! Decides whether to fail over.
//!
//! ```text
//!  agreed health ─┐             ┌─► Stay
//!  Source ────────┼─► decide ───┼─► Wait
//!  Target ────────┘             ├─► Ask
//!                               └─► Move
//! ```
//! A decision concerns a workflow's *scope*: the services that it dials and the databases that it
//! moves. The daemon calls [`decide`] for a trigger from the region's flip onwards, and then for
//! the execution until its first step that may fence or move something. An operator who gives an
//! order has already decided to move, so orders apply only the rules for the target region.
//!
//! Invariants: the crate has no state, no I/O and no clock. An unknown health never ends an
//! execution. Whether a promotion is safe is not decided here, but by the crate `promotion`.

mod case;
mod decision;
mod recovery;
mod repair;
mod rules;
mod target;

pub use case::{Case, FailoverProgress, Precedent, Proposal, SourceRegion, TargetRegion};
pub use decision::{Blocker, FailoverQuestion, LossDoubt, MoveDecision, Stay, Wait};
pub use recovery::{RecoveryKind, WriterRecovery};
pub use repair::{NeededPromotion, Repair, TargetFailure};
pub use rules::decide;
pub use target::{ServiceHealth, UnfitRegion, service_against_move, unfit};
