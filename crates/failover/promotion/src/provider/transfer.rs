//! How a provider gives the writer role to the candidate.

use pointsman_base::Timestamp;
use pointsman_workflow::{Hazard, RetryAdvice};

use crate::provider_declaration::{Declaration, DemotionToken, ProviderChange};
use crate::request::{Case, Request};
use crate::snapshot::{Log, Reachable, ReportedState, ServerId, Snapshot};
use crate::verdict::{AttemptPlan, Awaited, Obstacle, Step};

/// A shutdown checkpoint has at most this many bytes, with a page header.
const LAST_RECORD_MAX: u64 = 200;

/// The provider's next part in a promotion.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Transfer<'a> {
    /// There is no provider, or the candidate is a primary already.
    NotNeeded,
    /// This writer must be demoted in favour of the candidate, which has this name.
    SwitchOver(ServerId, &'a str),
    /// The candidate has replayed all of this demoted writer's log.
    Proven(ServerId, &'a DemotionToken),
    /// The writer is lost.
    Forced,
    /// A planned move cannot get a token, for this reason. Only an operator may force it.
    Escalated(String),
}

fn wait_for_provider(why: String) -> Obstacle {
    Obstacle::Wait {
        awaited: Awaited::Provider,
        why,
    }
}

/// Waits until a server has the role that its provider declares for it.
pub(crate) fn wait_for_declared_role(
    case: Case<'_>,
    (id, state): Reachable<'_>,
) -> Result<(), Obstacle> {
    let name = case.name(id);
    let is_standby = !state.is_primary();
    let declaration = match case.snapshot.declarations.get(id) {
        Some(Ok(declaration)) => declaration,
        // The provider may be about to promote this standby, and cannot be asked.
        Some(Err(why)) if is_standby => {
            return Err(Obstacle::Unreachable(format!("{name}: {why}")));
        }
        Some(Err(_)) | None => return Ok(()),
    };

    // The provider may never accept the token. The wait must end, so that the next attempt can ask
    // an operator.
    if is_standby && declaration.requires_token && !case.request.patient {
        let old_primary = declaration
            .other_peer(Some(&declaration.source))
            .unwrap_or(&declaration.source);
        let why = format!(
            "the operator has not accepted the demotion token for {name}, and may still \
             promote it. To withdraw that promotion, set `spec.replica.primary` of its Cluster \
             to `{old_primary}`, and remove `promotionToken`"
        );
        return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
    }

    if is_standby && declaration.is_primary() {
        return Err(wait_for_provider(format!(
            "{name} is declared as the primary, and its operator has yet to promote it. If that \
             lasts, check that `cloudnative_pg` and the kubeconfig lead to the Cluster of that \
             server"
        )));
    }

    if declaration.is_demoting || (state.is_primary() && !declaration.is_primary()) {
        let why = format!("{name} is declared as a replica, and its operator has yet to demote it");
        return Err(wait_for_provider(why));
    }

    Ok(())
}

/// Whether the provider may be about to promote a standby.
pub(crate) fn may_be_promoted(case: Case<'_>, id: ServerId) -> bool {
    if let Some(declaration) = case.declaration(id) {
        return declaration.is_primary();
    }

    // The declaration is unknown. While the writer is a primary, an attempt can have asked for a
    // promotion only for the requested region, and only with an approval.
    case.is_in_requested_region(id) && case.request.approval.covers(&Hazard::WithoutDemotion)
}

/// Whether a standby's log ends with the record that a token names. A provider never accepts
/// another token.
fn ends_at_token(standby: &ReportedState, token: &DemotionToken) -> bool {
    let Log::Wal {
        timeline, replayed, ..
    } = standby.log
    else {
        return false;
    };

    // The token names the beginning of the last record, and the standby reports its end.
    let beyond_token = replayed.saturating_sub(token.last_record);
    timeline == token.timeline && (1..=LAST_RECORD_MAX).contains(&beyond_token)
}

/// The server of a region. A provider has one for each region.
fn server_in(case: Case<'_>, region: &str) -> Option<ServerId> {
    case.op()
        .nodes
        .iter()
        .position(|node| node.region == region)
}

/// The demoted writer whose token names the end of the candidate's log, and that token.
fn find_matching_token<'a>(
    case: Case<'a>,
    candidate: &ReportedState,
) -> Option<(ServerId, &'a DemotionToken)> {
    let was_rewound = case.writer_log().is_some_and(|log| log.was_rewound());

    for id in 0..case.op().nodes.len() {
        let token = case
            .declaration(id)
            .and_then(|declaration| declaration.token.as_ref());
        let Some(token) = token else {
            continue;
        };

        // If this execution has fenced the writer, any other region's token is from an earlier
        // move.
        let is_other_region_fenced = candidate
            .recorded_fence()
            .is_some_and(|fence| fence.region != case.region(id));
        if !case.is_declared_replica(id)
            || (case.has_own_fence(candidate) && is_other_region_fenced)
        {
            continue;
        }

        // Two logs can have the same timeline, as after a restore.
        let has_same_log = match case.snapshot.state(id) {
            Some(demoted) => demoted.record == candidate.record,
            None => !was_rewound,
        };
        if has_same_log && ends_at_token(candidate, token) {
            return Some((id, token));
        }
    }

    None
}

/// Whether this attempt has requested the writer's demotion.
fn has_requested_demotion(case: Case<'_>) -> bool {
    case.request
        .done
        .iter()
        .any(|step| matches!(step, Step::Provider(_, ProviderChange::SwitchOver(_))))
}

/// The writer that this execution has fenced and demoted, and that has no successor yet, with the
/// time of its fence.
pub fn demoted(snapshot: &Snapshot, request: &Request<'_>) -> Option<(ServerId, Timestamp)> {
    let case = Case { snapshot, request };
    let (_, candidate) = case.candidate().ok()?;
    if !case.has_own_fence(candidate) {
        return None;
    }

    // The candidate has replayed the fence, whose record names the old writer's region.
    let fence = candidate.recorded_fence()?;
    let old_writer = server_in(case, &fence.region)?;
    case.is_declared_replica(old_writer)
        .then_some((old_writer, fence.since))
}

impl<'a> Transfer<'a> {
    /// Decides how the provider gives the role to the candidate. `source` is the primary that
    /// answers, and whose commits the candidate takes over.
    pub fn of(
        case: Case<'a>,
        candidate @ (id, state): Reachable<'_>,
        source: Option<ServerId>,
    ) -> Result<Self, Obstacle> {
        if case.op().provider().is_none() {
            return Ok(Self::NotNeeded);
        }
        let name = case.name(id);

        // 1. Is an earlier promotion waiting for a token that the provider may never accept?
        let awaits_token = case
            .declaration(id)
            .is_some_and(|own| own.is_primary() && own.requires_token);
        if awaits_token && !state.is_primary() {
            let why = format!("the operator has not accepted the demotion token for {name}");
            return Self::wait_or_escalate(case, why);
        }

        // 2. Is the provider changing the candidate's role, or promoting another standby?
        wait_for_declared_role(case, candidate)?;
        for other @ (other_id, other_state) in case.others(id) {
            if !other_state.is_primary() && may_be_promoted(case, other_id) {
                wait_for_declared_role(case, other)?;
            }
        }

        if state.is_primary() {
            return Ok(Self::NotNeeded);
        }

        // 3. Would the provider promote the candidate?
        let refusal = |why: &str| {
            Obstacle::refuse(
                format!("{name} cannot be promoted: {why}"),
                RetryAdvice::Backoff,
            )
        };
        let declaration = case
            .changeable_declaration(id)
            .map_err(|why| refusal(&why))?;
        if let Some(why) = &declaration.unpromotable {
            return Err(refusal(why));
        }

        // 4. Demote the old writer if it is still a primary. Otherwise look for its token.
        match source {
            Some(writer) => Self::from_primary(case, writer, declaration),
            None => Self::without_primary(case, candidate),
        }
    }

    /// The transfer from a writer that still answers as a primary. The provider must demote it in
    /// favour of `successor`. If it cannot, an operator decides.
    fn from_primary(
        case: Case<'a>,
        writer: ServerId,
        successor: &'a Declaration,
    ) -> Result<Self, Obstacle> {
        let name = case.name(writer);
        let cannot_demote = |why: &str| format!("{name} cannot be demoted: {why}");

        let old = match case.changeable_declaration(writer) {
            Ok(old) => old,
            Err(why) => {
                // After the fence, applications already wait, and a question would make one late
                // reply of the API a long outage.
                let is_fenced = case
                    .snapshot
                    .state(writer)
                    .is_some_and(|state| case.has_own_fence(state));
                if is_fenced || has_requested_demotion(case) {
                    return Self::wait_or_escalate(case, cannot_demote(&why));
                }
                return Ok(Self::Escalated(cannot_demote(&why)));
            }
        };

        // The demotion was requested already.
        if !old.is_primary() {
            return Self::wait_or_escalate(case, format!("{name} has yet to be shut down"));
        }

        let why = if let Some(why) = &old.undemotable {
            why.clone()
        } else if old.name == successor.name {
            format!("both regions have the name `{}`", old.name)
        } else if old.peers.contains(&successor.name) {
            return Ok(Self::SwitchOver(writer, &successor.name));
        } else {
            format!("it has no external cluster `{}`", successor.name)
        };
        Ok(Self::Escalated(cannot_demote(&why)))
    }

    /// The transfer if no primary hands its commits over: the old writer is demoted, or it is lost.
    fn without_primary(case: Case<'a>, (id, candidate): Reachable<'_>) -> Result<Self, Obstacle> {
        // 1. Does a token prove that the candidate has all of a demoted writer's log?
        if let Some((old_writer, token)) = find_matching_token(case, candidate) {
            // A demoted server restarts. Without this execution's fence in the candidate's record,
            // the other rules would take that server for a lost writer.
            let is_restarting =
                has_requested_demotion(case) && case.snapshot.state(old_writer).is_none();
            if is_restarting && !case.has_own_fence(candidate) && case.request.patient {
                let why = format!("{} has yet to start as a standby", case.name(old_writer));
                return Err(wait_for_provider(why));
            }
            return Ok(Self::Proven(old_writer, token));
        }

        // 2. If no planned move is under way, the writer is lost. A later promotion by hand leaves
        // the fence of an abandoned move as the last record, but changes the timeline.
        let fence_of_move = candidate.recorded_fence().filter(|fence| {
            case.is_from_this_execution(fence) || fence.timeline == candidate.timeline()
        });
        let Some(fence) = fence_of_move else {
            return Ok(Self::Forced);
        };

        // 3. A planned move lacks its token. One can still come if the demotion was requested.
        let why = format!(
            "{} has issued no demotion token for the log that {} has",
            fence.region,
            case.name(id)
        );
        let is_demotion_declared =
            server_in(case, &fence.region).is_some_and(|old| case.is_declared_replica(old));
        if has_requested_demotion(case) || is_demotion_declared {
            Self::wait_or_escalate(case, why)
        } else {
            Ok(Self::Escalated(why))
        }
    }

    /// Waits for the provider while the attempt has time, and then leaves the decision to an
    /// operator. An approval ends the wait.
    fn wait_or_escalate(case: Case<'_>, why: String) -> Result<Self, Obstacle> {
        if case.request.patient && case.needs_approval(&[Hazard::WithoutDemotion]) {
            Err(wait_for_provider(why))
        } else {
            Ok(Self::Escalated(why))
        }
    }

    /// Whether this execution has fenced and demoted the current writer, and the candidate has all
    /// of its log.
    pub fn is_handed_over(&self, case: Case<'_>, candidate: &ReportedState) -> bool {
        let Self::Proven(old_writer, _) = *self else {
            return false;
        };

        let mut declarations = case.snapshot.declarations.iter().flatten();
        let has_rival = case.is_outdated(candidate)
            || case.has_lost_writer_outside(case.region(old_writer))
            || declarations.any(Declaration::is_primary);

        // A demotion does not declare a fence. If there is one, the server was promoted again after
        // it issued the token, and may have newer commits.
        let is_token_outdated = case
            .declaration(old_writer)
            .is_some_and(Declaration::is_fenced);

        case.has_own_fence(candidate) && !has_rival && !is_token_outdated
    }

    /// The beginning of the question, if an operator must accept [`Hazard::WithoutDemotion`].
    pub fn escalation(&self) -> Option<String> {
        let Self::Escalated(why) = self else {
            return None;
        };
        Some(format!(
            "{why}. With an approval, the promotion is forced unless a token is available by then. \
             The old cluster may have to be rebuilt, and commits after its fence are lost. "
        ))
    }

    /// The step that promotes the candidate, or the demotion that must come first.
    pub fn step(&self, candidate: ServerId) -> Step {
        match self {
            Self::NotNeeded => Step::Promote,
            Self::SwitchOver(writer, successor) => {
                Step::Provider(*writer, ProviderChange::SwitchOver((*successor).to_owned()))
            }
            Self::Proven(_, token) => {
                Step::Provider(candidate, ProviderChange::Promote(token.text.clone()))
            }
            Self::Forced | Self::Escalated(_) => Step::Provider(candidate, ProviderChange::Force),
        }
    }

    /// Under a provider, leaves every primary of another region to an obligation, because the
    /// provider may undo an SQL fence. The obligation also counts the server's commits, so the plan
    /// loses its own steps for that.
    pub fn owe_fences(case: Case<'_>, plan: &mut AttemptPlan) {
        for id in 0..case.snapshot.declarations.len() {
            if case.is_in_requested_region(id) || plan.unfenced.contains(&id) {
                continue;
            }

            let answers_as_primary = case
                .snapshot
                .state(id)
                .is_some_and(ReportedState::is_primary);
            let is_declared_primary = case.declaration(id).is_some_and(Declaration::is_primary);
            if answers_as_primary || is_declared_primary {
                plan.unfenced.push(id);
                plan.steps.retain(|step| match *step {
                    Step::Count { server, .. } | Step::Follow(server) => server != id,
                    _ => true,
                });
            }
        }
    }
}
