//! How a provider gives the writer role to the candidate.

use pointsman_base::Timestamp;
use pointsman_workflow::{Hazard, RetryAdvice};

use crate::fence_record::FenceRecord;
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

fn wait(why: String) -> Obstacle {
    Obstacle::Wait {
        awaited: Awaited::Provider,
        why,
    }
}

/// Waits until the candidate has its declared role.
pub(crate) fn wait_for_declared_role(
    case: Case<'_>,
    (id, state): Reachable<'_>,
) -> Result<(), Obstacle> {
    let name = case.name(id);
    match case.snapshot.declarations.get(id) {
        Some(Err(why)) if !state.is_primary() => {
            Err(Obstacle::Unreachable(format!("{name}: {why}")))
        }
        // A check must end, so that the next attempt can ask an operator.
        Some(Ok(own)) if own.requires_token && !state.is_primary() && !case.request.patient => {
            let other = own
                .peers
                .iter()
                .filter(|peer| **peer != own.name)
                .max_by_key(|peer| **peer == own.source);
            let why = format!(
                "the operator has not accepted the demotion token for {name}, and may still \
                 promote it. To withdraw that promotion, set `spec.replica.primary` of its Cluster \
                 to `{}`, and remove `promotionToken`",
                other.unwrap_or(&own.source)
            );
            Err(Obstacle::refuse(why, RetryAdvice::Backoff))
        }
        Some(Ok(own)) if own.is_primary() && !state.is_primary() => Err(wait(format!(
            "{name} is declared as the primary, and its operator has yet to promote it. If that \
             lasts, check that `cloudnative_pg` and the kubeconfig lead to the Cluster of that \
             server"
        ))),
        Some(Ok(own)) if own.is_demoting || (state.is_primary() && !own.is_primary()) => Err(wait(
            format!("{name} is declared as a replica, and its operator has yet to demote it"),
        )),
        _ => Ok(()),
    }
}

/// Whether the provider may be about to promote a standby. While the writer is a primary, an
/// attempt can have asked for that only with an approval.
pub(crate) fn may_be_promoted(case: Case<'_>, id: ServerId) -> bool {
    let may_be_forced =
        case.is_in_requested_region(id) && case.request.approval.covers(&Hazard::WithoutDemotion);
    case.declaration(id)
        .map_or(may_be_forced, Declaration::is_primary)
}

/// Whether a standby's log ends with the record that a token names. A provider never accepts
/// another token.
fn ends_at(standby: &ReportedState, token: &DemotionToken) -> bool {
    matches!(standby.log, Log::Wal { timeline, replayed, .. }
        if timeline == token.timeline && (1..=LAST_RECORD_MAX).contains(&replayed.saturating_sub(token.last_record)))
}

/// Whether this attempt has requested the writer's demotion.
fn has_demoted(case: Case<'_>) -> bool {
    case.request
        .done
        .iter()
        .any(|step| matches!(step, Step::Provider(_, ProviderChange::SwitchOver(_))))
}

/// The writer that this execution has fenced and demoted, and that has no successor yet, with the
/// time of its fence.
pub fn demoted(snapshot: &Snapshot, request: &Request<'_>) -> Option<(ServerId, Timestamp)> {
    let case = Case { snapshot, request };
    let (_, state) = case
        .candidate()
        .ok()
        .filter(|(_, state)| case.has_own_fence(state))?;
    let fence = state.record.as_ref()?;
    let old = request
        .op
        .nodes
        .iter()
        .position(|node| node.region == fence.region)?;
    (!case.declaration(old)?.is_primary()).then_some((old, fence.since))
}

impl<'a> Transfer<'a> {
    /// `source`: the primary that answers, and whose commits the candidate takes over.
    pub fn of(
        case: Case<'a>,
        candidate @ (id, state): Reachable<'_>,
        source: Option<ServerId>,
    ) -> Result<Self, Obstacle> {
        if case.op().provider().is_none() {
            return Ok(Self::NotNeeded);
        }

        if !state.is_primary()
            && case
                .declaration(id)
                .is_some_and(|own| own.is_primary() && own.requires_token)
        {
            return Self::awaited(
                case,
                format!(
                    "the operator has not accepted the demotion token for {}",
                    case.name(id)
                ),
            );
        }

        wait_for_declared_role(case, candidate)?;
        for other in case
            .others(id)
            .filter(|(other, state)| !state.is_primary() && may_be_promoted(case, *other))
        {
            wait_for_declared_role(case, other)?;
        }

        if state.is_primary() {
            return Ok(Self::NotNeeded);
        }

        let own = case
            .changeable_declaration(id)
            .and_then(|own| own.unpromotable.clone().map_or(Ok(own), Err));
        let own = own.map_err(|why| {
            Obstacle::refuse(
                format!("{} cannot be promoted: {why}", case.name(id)),
                RetryAdvice::Backoff,
            )
        })?;
        match source {
            Some(writer) => Self::from_primary(case, writer, own),
            None => Self::without_primary(case, candidate),
        }
    }

    fn from_primary(
        case: Case<'a>,
        writer: ServerId,
        successor: &'a Declaration,
    ) -> Result<Self, Obstacle> {
        let name = case.name(writer);
        let why = match case.changeable_declaration(writer) {
            Ok(old) if !old.is_primary() => {
                return Self::awaited(case, format!("{name} has yet to be shut down"));
            }
            Ok(Declaration {
                undemotable: Some(why),
                ..
            }) => why.clone(),
            Ok(old) if old.name == successor.name => {
                format!("both regions have the name `{}`", old.name)
            }
            Ok(old) if !old.peers.contains(&successor.name) => {
                format!("it has no external cluster `{}`", successor.name)
            }
            Ok(_) => return Ok(Self::SwitchOver(writer, &successor.name)),
            // Applications already wait, and a question would make one late reply of the API a long
            // outage.
            Err(why)
                if has_demoted(case)
                    || case
                        .snapshot
                        .state(writer)
                        .is_some_and(|it| case.has_own_fence(it)) =>
            {
                return Self::awaited(case, format!("{name} cannot be demoted: {why}"));
            }
            Err(why) => why,
        };

        Ok(Self::Escalated(format!("{name} cannot be demoted: {why}")))
    }

    fn without_primary(case: Case<'a>, (id, state): Reachable<'_>) -> Result<Self, Obstacle> {
        let declared =
            (0..case.op().nodes.len()).filter_map(|at| Some((at, case.declaration(at)?)));
        let demoted = declared.filter(|(_, it)| !it.is_primary());

        // Any other region's token is from an earlier move.
        let fence = if case.has_own_fence(state) {
            state.record.as_ref()
        } else {
            None
        };
        let demoted =
            demoted.filter(|(at, _)| fence.is_none_or(|fence| fence.region == case.region(*at)));
        let mut tokens = demoted.filter_map(|(at, it)| Some((at, it.token.as_ref()?)));
        let has_demoted = has_demoted(case);

        // Two logs can have the same timeline, as after a restore.
        let was_rewound = case
            .op()
            .writer_log
            .as_ref()
            .is_some_and(|log| log.was_rewound());
        let has_same_log = |old| {
            case.snapshot
                .state(old)
                .map_or(!was_rewound, |old| old.record == state.record)
        };
        if let Some((old, token)) =
            tokens.find(|(old, token)| ends_at(state, token) && has_same_log(*old))
        {
            // The other rules would take the restarting server for a lost writer.
            if has_demoted
                && !case.has_own_fence(state)
                && case.snapshot.state(old).is_none()
                && case.request.patient
            {
                return Err(wait(format!(
                    "{} has yet to start as a standby",
                    case.name(old)
                )));
            }
            return Ok(Self::Proven(old, token));
        }

        // A later promotion by hand leaves the fence of an abandoned move as the last record.
        let is_under_way = |it: &&FenceRecord| {
            it.is_fence() && (case.is_from_this_execution(it) || it.timeline == state.timeline())
        };
        let Some(fence) = state.record.as_ref().filter(is_under_way) else {
            return Ok(Self::Forced);
        };

        let why = format!(
            "{} has issued no demotion token for the log that {} has",
            fence.region,
            case.name(id)
        );
        let old = case
            .op()
            .nodes
            .iter()
            .position(|node| node.region == fence.region);
        if has_demoted
            || old
                .and_then(|old| case.declaration(old))
                .is_some_and(|old| !old.is_primary())
        {
            Self::awaited(case, why)
        } else {
            Ok(Self::Escalated(why))
        }
    }

    fn awaited(case: Case<'_>, why: String) -> Result<Self, Obstacle> {
        if case.request.patient && case.needs_approval(&[Hazard::WithoutDemotion]) {
            Err(wait(why))
        } else {
            Ok(Self::Escalated(why))
        }
    }

    /// Whether this execution has fenced and demoted the current writer, and the candidate has all
    /// of its log.
    pub fn is_handed_over(&self, case: Case<'_>, candidate: &ReportedState) -> bool {
        let Self::Proven(old, _) = *self else {
            return false;
        };

        let has_rival = case.is_outdated(candidate)
            || case.has_lost_writer_outside(case.region(old))
            || case
                .snapshot
                .declarations
                .iter()
                .flatten()
                .any(Declaration::is_primary);

        // A demotion leaves no such declaration, so the server was promoted again after it issued
        // the token.
        let was_fenced = case.declaration(old).is_some_and(Declaration::is_fenced);
        case.has_own_fence(candidate) && !has_rival && !was_fenced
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

    /// Leaves every other primary to an obligation, which also counts its commits. A provider may
    /// undo an SQL fence.
    pub fn owe_fences(case: Case<'_>, plan: &mut AttemptPlan) {
        for id in
            (0..case.snapshot.declarations.len()).filter(|id| !case.is_in_requested_region(*id))
        {
            let is_primary = case
                .snapshot
                .state(id)
                .is_some_and(ReportedState::is_primary)
                || case.declaration(id).is_some_and(Declaration::is_primary);
            if is_primary && !plan.unfenced.contains(&id) {
                plan.unfenced.push(id);
                plan.steps.retain(|step| !matches!(step, Step::Count { server, .. } | Step::Follow(server) if *server == id));
            }
        }
    }
}
