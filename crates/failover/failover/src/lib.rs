//! Decides whether to fail over.
//!
//! ```text
//!  agreed health ─┐             ┌─► Stay
//!  Source ────────┼─► decide ───┼─► Wait
//!  Target ────────┘             ├─► Ask
//!                               └─► Move
//! ```
//! The question is about a workflow's *scope*: the services that it dials and the databases that it
//! moves. A trigger asks it from the region's flip onwards, and its execution asks again until the
//! first step that may fence or move something. An operator has answered it by giving an order, so
//! orders apply only the rules for the target.
//!
//! Invariants: the crate has no state, no I/O and no clock. An unknown health never ends an
//! execution. Whether a promotion is safe is not decided here, but by the crate `promotion`.

mod case;
mod decision;
mod repair;
mod rules;
mod target;

pub use case::{Case, FailoverProgress, Precedent, Proposal, SourceRegion, TargetRegion};
pub use decision::{Blocker, FailoverQuestion, LossDoubt, MoveDecision, Stay, Wait};
pub use repair::{NeededPromotion, Repair, TargetFailure};
pub use rules::decide;
pub use target::{ServiceHealth, UnfitRegion, service_against_move, unfit};
