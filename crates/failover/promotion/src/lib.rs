//! The rules for moving a database's writer, for every database product.
//!
//! ```text
//!  Snapshot ─┐            ┌─► Go(plan), Already(plan)
//!            ├─► assess ──┼─► Ask(hazards)
//!  Request ──┘            └─► Wait, Refuse, Unreachable, Stale
//! ```
//!
//! A [`Snapshot`] holds what all servers reported. A [`Request`] holds the policy, the recorded
//! history and the operator's approval. Moves, readiness tests and the simulator call [`assess`]
//! and decide nothing themselves.
//!
//! Invariants: the crate performs no I/O and reads no clock, so equal inputs give equal verdicts. A
//! plan that fences or stops a server ends with [`Step::Recheck`]. The caller then observes all
//! servers again, and calls [`assess`] again with the steps that it has performed. Only the second
//! plan promotes, so every rule is checked twice: before the fence, and immediately before the
//! promotion.

mod cloud;
mod compare_histories;
mod describe;
mod durability;
mod fence_record;
mod fencing;
mod give_back;
mod guard_bars;
mod kept_copies;
mod loss;
mod loss_estimate;
mod missed_writer;
pub mod oversight;
mod overwritten_log;
mod patroni_members;
pub mod patroni_rejoin;
mod patroni_switchover;
mod profile;
mod promote;
pub mod provider;
mod provider_declaration;
mod question;
mod ready;
mod rehearsal;
pub mod rejoin;
mod reopen;
mod request;
mod restored_server;
pub mod resync;
pub mod sentinels;
mod server_compatibility;
mod snapshot;
mod synchronous;
#[cfg(test)]
mod tests;
mod timelines;
mod unknown_outcome;
mod unreachable_writer;
mod verdict;
mod writer_role;

pub use cloud::replicas_follow;
pub use durability::{awaited_standby, hang};
pub use fence_record::{FenceRecord, Notes, RejoinStage, execution_of};
pub use give_back::{give_back, may_resume, shut_out};
pub use guard_bars::{BarPlan, ObservedServer, OpenPromotion, WriterHistory, may_lift_bar};
pub use kept_copies::{CopyNote, Unique};
pub use loss::{Counted, KnownLoss, amount, lsn};
pub use missed_writer::MissedWriter;
pub use overwritten_log::{NextRecord, log_is_intact};
pub use patroni_members::{Members, is_true_in_python};
pub use profile::{RedisMemory, ServerProfile, SettingLimit};
pub use profile::{RoleParts, Slot};
pub use provider_declaration::{Declaration, DemotionToken, ProviderChange};
pub use ready::readiness;
pub use rehearsal::{RegionGuards, takeovers};
pub use reopen::{ReopenPlan, ReopenVerdict, reopen};
pub use request::Request;
pub use restored_server::{Continuity, PrimaryStart};
pub use server_compatibility::cannot_follow;
pub use snapshot::{
    Absence, Concern, ConfiguredSource, Defect, LatePosition, Log, ReportedState, Server, ServerId,
    Snapshot, Stream, Stuck, WriteRole,
};
pub use synchronous::Synchronous;
pub use timelines::{Kinship, Timelines};
pub use verdict::RequestTerms;
pub use verdict::{
    Admission, AttemptPlan, AttemptVerdict, Awaited, ChangeRefusal, Commits, How, Step,
};
pub use writer_role::superseded_slots;

use pointsman_workflow::{Act, DatabaseRole, Promoted, RetryAdvice};
use request::Case;

/// Decides what an attempt does next.
pub fn assess(snapshot: &Snapshot, request: &Request<'_>) -> AttemptVerdict {
    decide(Case { snapshot, request }).unwrap_or_else(|verdict| verdict)
}

fn decide(case: Case<'_>) -> Result<AttemptVerdict, AttemptVerdict> {
    let op = case.op();
    if op.candidate().is_none() {
        return Err(AttemptVerdict::refuse(
            format!("`{}` has no node in {}", op.cluster, op.region),
            RetryAdvice::Never,
        ));
    }

    if case.request.act == Act::Apply || op.sent_request().is_some() {
        superseded(case.snapshot, case.request).map_or(Ok(()), Err)?;
    }

    match (op.role, case.request.act) {
        (DatabaseRole::Bootstrap, _) => Err(AttemptVerdict::refuse(
            format!("`{}` is not a Galera cluster", op.cluster),
            RetryAdvice::Never,
        )),
        _ if op.sent_request().is_some() => cloud::complete(case),
        _ if op.spanning_patroni().is_some() => patroni_switchover::assess(case),
        (DatabaseRole::Writer, Act::Apply) => promote::assess(case),
        (DatabaseRole::Reader, Act::Apply) => provider::reader(case, fencing::assess(case)),
        (DatabaseRole::Writer, Act::Observe) => unknown_outcome::writer(case),
        (DatabaseRole::Reader, Act::Observe) => {
            provider::reader(case, unknown_outcome::reader(case))
        }
    }
}

/// The verdict if a server has recorded a newer token. An attempt checks this before it takes any
/// lock.
pub fn superseded(snapshot: &Snapshot, request: &Request<'_>) -> Option<AttemptVerdict> {
    let case = Case { snapshot, request };
    snapshot.reachable().find_map(|(id, state)| {
        let token = state
            .record
            .as_ref()
            .map(|record| record.token)
            .filter(|token| *token > request.token)?;
        let name = case.name(id);
        Some(AttemptVerdict::Stale(format!(
            "{name} has seen {token}: another attempt owns `pointsman.fence` there"
        )))
    })
}

/// The server that a `writer` stage promotes, if it answers. An attempt locks it before it trusts
/// its snapshot.
pub fn candidate(snapshot: &Snapshot, request: &Request<'_>) -> Option<ServerId> {
    Case { snapshot, request }
        .candidate()
        .ok()
        .map(|(id, _)| id)
}

/// The promotion of this execution, as far as the candidate shows it.
pub fn promoted(snapshot: &Snapshot, request: &Request<'_>) -> Option<Promoted> {
    let case = Case { snapshot, request };
    let candidate @ (_, state) = case.candidate().ok()?;
    let Some(record) = case.promotion_of(candidate) else {
        // Only an attempt may decide which servers to fence, because it asks for the approvals.
        return (request.act == Act::Observe && state.role == WriteRole::Writer)
            .then(Promoted::default);
    };

    let unfenced = unknown_outcome::unfenced(case, state)
        .into_iter()
        .map(|id| request.op.nodes[id].target.address.clone());
    let Notes {
        took_over, lowered, ..
    } = record.notes.clone();
    Some(Promoted {
        token: record.promotion(),
        unfenced: unfenced.collect(),
        took_over,
        lowered,
    })
}
