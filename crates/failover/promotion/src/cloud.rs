//! The rules for a cloud service, whose provider promotes a replica minutes after it was asked to.
//!
//! All rules of a promotion apply before the request. The request cannot be withdrawn, so none of
//! them asks or refuses afterwards: every other writer is fenced, and the candidate is admitted
//! once it is a primary.

use pointsman_workflow::{DatabaseOp, PromotionRequest, RequestState, RetryAdvice, TookOver};
use serde::Deserialize as _;

use super::request::{Case, Request};
use super::snapshot::{Reachable, ReportedState, ServerId, Snapshot, WriteRole};
use super::verdict::{
    Admission, AttemptPlan, AttemptVerdict, Awaited, How, Obstacle, Planned, Step,
};
use crate::compare_histories::{compare_by_history, newest_primary};
use crate::verdict::RequestTerms;

impl RequestTerms {
    /// The terms of the request that an earlier call has left.
    pub fn of(op: &DatabaseOp) -> Option<Self> {
        Self::deserialize(&op.context.request.as_ref()?.terms).ok()
    }

    /// The request as the journal keeps it.
    pub fn request(&self, state: RequestState) -> PromotionRequest {
        PromotionRequest {
            state,
            terms: serde_json::json!(self),
        }
    }

    /// Whether a new leader that knows only `announced` would fence and count the same servers.
    fn is_covered_by(&self, announced: &Self) -> bool {
        (&self.unfenced, &self.ahead, self.is_handover)
            == (&announced.unfenced, &announced.ahead, announced.is_handover)
    }
}

/// Ends a plan with the request to the provider, or with its announcement.
pub(super) fn replace_promotion(case: Case<'_>, plan: &mut AttemptPlan) {
    let promotion = plan.steps.iter().position(|step| *step == Step::Promote);
    let Some(at) = promotion else { return };
    if case.op().cloud().is_none() {
        return;
    }

    let ahead = plan
        .steps
        .split_off(at)
        .into_iter()
        .filter_map(|step| match step {
            Step::Count {
                server,
                against: None,
            } => Some(server),
            _ => None,
        });
    let terms = Box::new(RequestTerms {
        token: case.request.token,
        unfenced: plan.unfenced.clone(),
        ahead: ahead.collect(),
        is_handover: plan.how == How::Handover,
        loss: plan.loss,
        remarks: plan.remarks.clone(),
        took_over: TookOver::default(),
    });
    let is_announced =
        RequestTerms::of(case.op()).is_some_and(|announced| terms.is_covered_by(&announced));
    plan.steps.push(if is_announced {
        Step::Request(terms)
    } else {
        Step::Announce(terms)
    });
}

/// Decides what to do while the provider may be performing a request. A fence that fails counts as
/// done, and becomes an obligation, because it must not keep applications from the new writer.
pub(super) fn complete(case: Case<'_>) -> Result<Planned, Obstacle> {
    let refuse = |why: String| Obstacle::refuse(why, RetryAdvice::Never);
    let terms = RequestTerms::of(case.op())
        .ok_or_else(|| refuse("the request cannot be read".to_owned()))?;
    let is_later = |state: &ReportedState| state.promotion() > Some(terms.token);

    // A restored journal can hold a request that has long been settled.
    let has_moved_on = |(_, state): &Reachable<'_>| {
        is_later(state)
            && !state
                .record
                .as_ref()
                .is_some_and(|it| case.is_from_this_execution(it))
    };
    if let Some((id, _)) = case.snapshot.reachable().find(has_moved_on) {
        return Err(refuse(format!(
            "{} shows that another execution has moved the writer since",
            case.name(id)
        )));
    }

    let others = case.snapshot.reachable().filter(|(id, state)| {
        case.op().candidate() != Some(&case.op().nodes[*id])
            && state.is_primary()
            && !is_later(state)
    });
    let writers = others
        .clone()
        .filter(|(_, state)| state.role == WriteRole::Writer);
    let mut steps = Vec::from_iter(writers.map(|(server, _)| Step::Fence {
        server,
        record: true,
        was_writer: false,
    }));
    steps.retain(|step| !case.request.done.contains(step));
    if !steps.is_empty() {
        steps.push(Step::Recheck);
        return Ok(Planned::Go(AttemptPlan {
            steps,
            ..AttemptPlan::default()
        }));
    }

    let why = match case.candidate() {
        Ok(candidate) if candidate.1.is_primary() => {
            let has_written = |(_, state): &Reachable<'_>| {
                state.role == WriteRole::Writer
                    || state
                        .record
                        .as_ref()
                        .is_some_and(|it| it.token > terms.token)
            };

            let returned = Vec::from_iter(others.filter(has_written).map(|(id, _)| id));
            return Ok(Planned::Go(admission(case, terms, candidate, returned)));
        }
        Ok((id, _)) => format!("{} is still a replica", case.name(id)),
        Err(Obstacle::Unreachable(why)) => why,
        Err(obstacle) => return Err(obstacle),
    };

    Err(Obstacle::Wait {
        awaited: Awaited::Provider,
        why,
    })
}

/// `returned`: the servers that have accepted writes since the request.
fn admission(
    case: Case<'_>,
    terms: RequestTerms,
    (id, own): Reachable<'_>,
    returned: Vec<ServerId>,
) -> AttemptPlan {
    let how = if terms.is_handover && returned.is_empty() {
        How::Handover
    } else {
        How::Takeover
    };
    let admission = match case.promotion_by_this_execution((id, own)) {
        Some(_) => Admission::Repeated,
        None => Admission::New {
            number: own.timeline(),
            after: own.promotion().unwrap_or_default(),
        },
    };

    // Their obligations also count their commits.
    let mut unfenced = [terms.unfenced, terms.ahead, returned].concat();
    unfenced.sort_unstable();
    unfenced.dedup();
    let steps = vec![Step::Admit(admission)];
    let writer = Some(id);
    AttemptPlan {
        steps,
        writer,
        how,
        unfenced,
        loss: terms.loss,
        remarks: terms.remarks,
        ..AttemptPlan::default()
    }
}

/// Role `standby`: tests whether the servers of the region replicate the writer.
///
/// # Errors
/// The steps with which an operator replaces a server. No provider can rewind one.
pub fn replicas_follow(snapshot: &Snapshot, request: &Request<'_>) -> Result<(), AttemptVerdict> {
    let case = Case { snapshot, request };
    let writer = newest_primary(snapshot).filter(|(id, it)| {
        it.role == WriteRole::Writer && !case.is_in_requested_region(*id) && !case.is_outdated(it)
    });
    let (writer, writers) = writer.ok_or_else(|| {
        AttemptVerdict::refuse(
            "no other region has the writer".to_owned(),
            RetryAdvice::Backoff,
        )
    })?;
    let follows = |it: &ReportedState| {
        !it.is_primary() && it.stalled.is_none() && compare_by_history(it, writers).is_eq()
    };
    let mut own = (0..snapshot.servers.len()).filter(|id| case.is_in_requested_region(*id));
    let Some(id) = own.find(|id| !snapshot.state(*id).is_some_and(follows)) else {
        return Ok(());
    };

    let old = case.address(id);
    let region = case.region(id);
    let writer = case.address(writer);
    let steps = format!(
        "{old} does not replicate the writer, and must be replaced. 1. Keep that instance or a \
         snapshot of it, because it may hold the only copy of some commits. 2. Create a read \
         replica of {writer} in {region}. 3. Replace {old} by the replica's address in the cluster \
         and in the services' `answers`, and reload. 4. Cancel this execution. 5. If the old \
         instance is gone for good, resolve the obligation that `pointsman status` lists for it"
    );
    Err(AttemptVerdict::refuse(steps, RetryAdvice::Never))
}
