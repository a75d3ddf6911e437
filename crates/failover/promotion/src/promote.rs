//! Role `writer`: decides whether the candidate may become the writer, and how.
//!
//! 1. [`Lineup::of`] places every reachable server in relation to the candidate's history.
//! 2. [`UnreachableRisks::assess`] weighs the servers that do not answer, unless the current writer
//!    is known.
//! 3. A defect causes a refusal, and a hazard causes a question. Otherwise the result is a plan.

use std::cmp::Ordering;

use pointsman_cluster::WriterLog;
use pointsman_config::LagUnit;
use pointsman_workflow::{DatabaseOp, Hazard, RetryAdvice, WriterHealth};

use super::durability::Forecast;
use super::provider::Transfer;
use super::question::{self, Prospect};
use super::request::{Case, Request, refuse_if_any};
use super::snapshot::{Concern, Defect, Log, Reachable, ReportedState, ServerId, WriteRole};
use super::verdict::{
    Admission, AttemptPlan, Awaited, ChangeRefusal, Commits, How, Obstacle, Planned, Step,
};
use crate::compare_histories::{
    Surplus, compare_by_promotion, has_all_commits_of, may_have_unreplayed_promotion, newest,
    only_lags_behind, surplus,
};
use crate::loss_estimate::{Estimate, estimate};
use crate::unreachable_writer::UnreachableRisks;
use crate::{amount, cloud, describe, fencing, unknown_outcome};

/// The reachable servers, as they relate to the candidate.
struct Lineup<'a> {
    case: Case<'a>,
    candidate: Reachable<'a>,
    /// The primary whose log the candidate has or replicates.
    source: Option<Reachable<'a>>,
    /// Servers with commits that the candidate lacks and will not get.
    ahead: Vec<(Reachable<'a>, Surplus)>,
    transfer: Transfer<'a>,
}

/// How a server's history relates to the candidate's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Relation {
    /// A recorded promotion in the candidate's history has replaced the server. That promotion
    /// remains valid.
    Replaced,
    /// The candidate's timeline has branched off from it, without a record.
    Older,
    /// It has the same history.
    Peer,
    /// It has a promotion or a timeline that the candidate has not followed.
    Newer,
}

fn relation(case: Case<'_>, server: &ReportedState, candidate: &ReportedState) -> Relation {
    match (
        compare_by_promotion(server, candidate),
        server.timeline().cmp(&candidate.timeline()),
    ) {
        (Ordering::Less, timelines) if may_have_unreplayed_promotion(server, candidate) => {
            match timelines {
                Ordering::Less => Relation::Older,
                Ordering::Equal => Relation::Peer,
                Ordering::Greater => Relation::Newer,
            }
        }
        (Ordering::Less, _) => Relation::Replaced,
        (Ordering::Greater, _) if only_lags_behind(case.snapshot, candidate, server) => {
            Relation::Peer
        }
        (Ordering::Equal, Ordering::Less) => Relation::Older,
        (Ordering::Equal, Ordering::Equal) => Relation::Peer,
        (Ordering::Greater, _) | (Ordering::Equal, Ordering::Greater) => Relation::Newer,
    }
}

pub(super) fn assess(case: Case<'_>) -> Result<Planned, Obstacle> {
    let candidate = case.candidate()?;
    one_cluster(case, candidate)?;
    no_gap(case, candidate)?;
    let lineup = Lineup::of(case, candidate)?;
    let unseen = lineup.unseen()?;
    refuse_if_any(lineup.defects())?;
    lineup.fences_hold()?;
    lineup.replicates()?;

    unseen.listen(case)?;
    let mut hazards = unseen.hazards.clone();
    hazards.extend(lineup.ahead.iter().map(|((id, state), surplus)| {
        // An approval for an amount that is still growing would never cover the next observation.
        let is_final = !case.snapshot.gains_commits((*id, state)) && !unseen.writer_is_alive();
        let by = if let (Surplus::Known(by), true) = (surplus, is_final) {
            Some(*by)
        } else {
            None
        };
        Hazard::Ahead {
            server: case.address(*id),
            by,
        }
    }));
    let (forecast, unfit) = lineup.fitness();
    hazards.extend(forecast.hazard.clone());
    let server = case.address(candidate.0);
    hazards.extend(unfit.iter().map(|it| Hazard::Unfit {
        server: server.clone(),
        setting: it.setting.to_owned(),
    }));
    let escalation = lineup.transfer.escalation();
    hazards.extend(escalation.is_some().then_some(Hazard::WithoutDemotion));
    if case.needs_approval(&hazards) {
        // The question mentions connected standbys, so an approval also ends the wait for them.
        hazards.extend((!unseen.connected.is_empty()).then_some(Hazard::StillConnected));
        hazards.sort();
        hazards.dedup();
        return Err(Obstacle::Ask {
            question: escalation.unwrap_or_default()
                + &question::promotion(
                    case,
                    candidate,
                    &unseen,
                    &lineup.ahead,
                    (&forecast, &unfit),
                    |other| prospect(case, other),
                ),
            hazards,
        });
    }

    unseen.outlast(case)?;
    lineup.plan(&unseen, forecast.commits)
}

/// Applies the rules to a new execution that would promote `other`.
fn prospect(case: Case<'_>, other: Reachable<'_>) -> Prospect {
    if case
        .op()
        .context
        .closed_regions
        .iter()
        .any(|region| region == case.region(other.0))
    {
        return Prospect::Blocked("the workflow cannot move clients to that region".to_owned());
    }

    let op = DatabaseOp {
        region: case.region(other.0).to_owned(),
        ..case.op().clone()
    };
    let request = Request {
        op: &op,
        key: "",
        done: &[],
        ..case.request.clone()
    };
    let case = Case {
        snapshot: case.snapshot,
        request: &request,
    };
    let ahead = || {
        no_gap(case, other)?;
        let lineup = Lineup::of(case, other)?;
        lineup.unseen()?;
        refuse_if_any(lineup.defects())?;
        lineup.replicates()?;
        Ok(lineup
            .ahead
            .iter()
            .map(|((id, _), _)| case.name(*id))
            .collect::<Vec<_>>())
    };

    match ahead() {
        Ok(names) if names.is_empty() => Prospect::Complete,
        Ok(names) => Prospect::Loses(names.join(" or ")),
        Err(Obstacle::Refuse(refusals)) => Prospect::Blocked(
            refusals
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(". "),
        ),
        Err(Obstacle::Wait { why, .. }) => Prospect::Blocked(why),
        Err(_) => Prospect::Blocked("`pointsman workflow ready` shows why".to_owned()),
    }
}

/// Refuses servers that cannot belong to one cluster.
fn one_cluster(case: Case<'_>, (id, candidate): Reachable<'_>) -> Result<(), Obstacle> {
    let new = case.name(id);
    for (other, state) in case.others(id) {
        let name = case.name(other);
        let why = match (&candidate.log, &state.log) {
            (Log::Wal { system: own, .. }, Log::Wal { system, .. }) if own != system => format!(
                "{new} and {name} belong to different database systems ({own} and {system}): {new} \
                 is not a standby of {name}"
            ),
            (Log::Gtids { executed: own, .. }, Log::Gtids { executed, .. })
                if !own.is_like(executed) =>
            {
                format!("{new} and {name} are different products, which do not replicate by GTID")
            }
            // The first name is the run ID.
            (Log::Offsets(_), _) if candidate.names.first() == state.names.first() => {
                format!(
                    "{new} and {name} are the same server: write each server's own host and port \
                     into `redis:`"
                )
            }
            _ => continue,
        };

        return Err(Obstacle::refuse(why, RetryAdvice::Never));
    }

    // If a proxy routes both addresses to the writer, the same server would be fenced and promoted.
    for (one, state) in case
        .snapshot
        .reachable()
        .filter(|(_, state)| matches!(state.log, Log::Gtids { .. }))
    {
        if let Some((other, _)) = case
            .others(one)
            .find(|(_, other)| other.names == state.names)
        {
            let why = format!(
                "{} ({}) and {} ({}) are the same server, or have the same server_id or UUID: \
                 write each server's own host and port into `mysql:`",
                case.region(one),
                case.address(one),
                case.region(other),
                case.address(other)
            );
            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }
    }

    refuse_if_any(
        case.snapshot
            .reachable()
            .flat_map(|server| case.refusals_for(server, &[Concern::Cluster]))
            .collect(),
    )
}

/// Refuses a replica whose position hides that it lacks transactions.
fn no_gap(case: Case<'_>, (id, candidate): Reachable<'_>) -> Result<(), Obstacle> {
    let has_more =
        |(_, other): &Reachable<'_>| !candidate.is_primary() && candidate.lacks_own(other);
    let Some((other, _)) = case.others(id).find(has_more) else {
        return Ok(());
    };

    let new = case.name(id);
    let other = case.name(other);
    let why = format!(
        "{other} has transactions that {new} once committed and has lost, and replication skips \
         them because they carry its server_id: rebuild {new} as a copy of the writer"
    );
    Err(Obstacle::refuse(why, RetryAdvice::Never))
}

impl<'a> Lineup<'a> {
    fn of(case: Case<'a>, candidate: Reachable<'a>) -> Result<Self, Obstacle> {
        let (id, own) = candidate;
        let peers = case.others(id).filter(|(_, state)| {
            state.is_primary() && relation(case, state, own) == Relation::Peer
        });
        let source = if own.is_primary() {
            None
        } else {
            newest(peers)
        };
        let mut lineup = Self {
            case,
            candidate,
            source,
            ahead: Vec::new(),
            transfer: Transfer::NotNeeded,
        };
        if let Some((writer, _)) = source.filter(|(writer, _)| case.is_in_requested_region(*writer))
        {
            let why = format!(
                "{} is the writer, and this execution was planned with another server there: \
                 cancel it, and run the workflow again",
                case.name(writer)
            );
            return Err(Obstacle::refuse(why, RetryAdvice::Never));
        }

        for server in case.others(id) {
            let surplus = if source.is_some_and(|(source, _)| source == server.0) {
                lineup.weigh_source(server)?
            } else {
                lineup.weigh(server)?
            };
            lineup
                .ahead
                .extend(surplus.map(|surplus| (server, surplus)));
        }

        lineup.transfer = Transfer::of(case, candidate, lineup.handover().map(|(id, _)| id))?;
        Ok(lineup)
    }

    /// What the candidate cannot get from its source by replication; `None` if there is nothing.
    fn weigh_source(&self, (id, source): Reachable<'_>) -> Result<Option<Surplus>, Obstacle> {
        let case = self.case;
        let own = self.candidate.1;
        let errant = surplus(own, source);
        let lacks = surplus(source, own);
        if errant != Surplus::None && source.role == WriteRole::Writer {
            let new = case.name(self.candidate.0);
            let old = case.name(id);
            let errant = match errant {
                Surplus::Known(errant) => amount(errant, case.op().unit()),
                Surplus::None | Surplus::Unknown => "commits".to_owned(),
            };
            let why = format!(
                "{new} has {errant} that {old} lacks, and {old} accepts writes: either {old} was \
                 restored or lost the end of its log, or somebody wrote to {new}. Each may hold \
                 the only copy of some commits. To promote {new} anyway, stop the server in {old} \
                 and retry"
            );
            return Err(Obstacle::refuse(why, RetryAdvice::Never));
        }

        let lacks = if case.op().have_diverged(id, self.candidate.0) {
            Surplus::Unknown
        } else {
            lacks
        };
        Ok(
            (lacks == Surplus::Unknown || (errant != Surplus::None && lacks != Surplus::None))
                .then_some(lacks),
        )
    }

    /// The commits that are lost with any server other than the source; `None` if there are none.
    fn weigh(&self, (id, server): Reachable<'_>) -> Result<Option<Surplus>, Obstacle> {
        let case = self.case;
        let own = self.candidate.1;

        // The primary that holds the candidate's history, and whether applications are meant to
        // write there.
        let head = if own.is_primary() {
            Some(own)
        } else {
            self.source.map(|(_, source)| source)
        };
        let head_writes =
            head.is_some_and(|head| head.role == WriteRole::Writer || case.has_fenced_writer(head));
        let writes = server.role == WriteRole::Writer;
        let has_diverged = case.op().have_diverged(id, self.candidate.0);
        let beyond = if has_diverged || self.may_have_overwritten_log((id, server)) {
            Surplus::Unknown
        } else {
            head.map_or(Surplus::Unknown, |head| surplus(server, head))
                .min(surplus(server, own))
        };

        // A primary that is behind its standby was restored, and has overwritten an unknown part.
        let is_overwritten = matches!((beyond, &own.log), (Surplus::Known(_), Log::Wal { .. }))
            && !server.is_primary()
            && head.is_some_and(|head| head.timeline() == server.timeline());
        let beyond = if is_overwritten {
            Surplus::Unknown
        } else {
            beyond
        };

        // Positions on different histories cannot show that nothing is lost, or how much with a
        // later promotion.
        let is_incomparable = beyond == Surplus::None || compare_by_promotion(server, own).is_gt();
        let diverged = if is_incomparable && matches!(own.log, Log::Wal { .. }) {
            Surplus::Unknown
        } else {
            beyond
        };
        let refuse = |why: String, retry| Err(Obstacle::refuse(why, retry));
        let new = case.name(self.candidate.0);
        let name = case.name(id);
        let apart = || {
            let why = format!(
                "{name} takes writes (timeline {}), and {new} does not follow it (timeline {}), so \
                 they would be lost: let {new} replicate from {name}, or stop the server in {name} \
                 and retry",
                server.timeline(),
                own.timeline()
            );
            refuse(why, RetryAdvice::Backoff)
        };

        match relation(case, server, own) {
            Relation::Replaced => {
                let has_successor = match head {
                    Some(head) => head.role == WriteRole::Writer || !case.has_foreign_fence(head),
                    None => !case.all_answer() && server.timeline() < own.timeline(),
                };
                match (writes && !has_successor, own.is_primary()) {
                    (false, _) => Ok(None),
                    (true, true) => Ok(Some(diverged)),
                    (true, false) => apart(),
                }
            }
            Relation::Newer
                if compare_by_promotion(server, own).is_gt() && (writes || !head_writes) =>
            {
                refuse(
                    format!(
                        "{name} has a later promotion in its history, which {new} has not followed \
                         (timelines {} and {}): {new} must replicate from the current writer \
                         before it can take over",
                        server.timeline(),
                        own.timeline()
                    ),
                    if own.is_primary() {
                        RetryAdvice::Never
                    } else {
                        RetryAdvice::Backoff
                    },
                )
            }
            _ if writes && !own.is_primary() => apart(),
            Relation::Peer if writes && own.role != WriteRole::Writer => apart(),
            Relation::Newer => Ok(Some(diverged).filter(|more| writes || *more != Surplus::None)),
            Relation::Older | Relation::Peer => {
                Ok(Some(beyond).filter(|more| writes || *more != Surplus::None))
            }
        }
    }

    /// Whether a PostgreSQL standby may hold a part of the log that the writer has lost and written
    /// again. Both parts then have the same timeline and the same positions.
    fn may_have_overwritten_log(&self, standby @ (_, state): Reachable<'_>) -> bool {
        let log = self.case.op().writer_log.as_deref();
        let (head, heads) = self.source.unwrap_or(self.candidate);

        // The daemon watches only one log, so it misses a rewind while it watches that of another
        // server.
        let is_doubtful = |log: &WriterLog| {
            log.was_rewound() || (heads.is_primary() && log.timeline > heads.timeline())
        };
        let is_demoted = self.case.declaration(standby.0).is_some()
            && has_all_commits_of(self.candidate.1, state);
        let may_follow_absent = |one: Reachable<'_>| {
            heads.is_primary()
                && !self.case.all_answer()
                && self.case.snapshot.chain(one).all(|(id, _)| id != head)
        };
        matches!(state.log, Log::Wal { .. })
            && !state.is_primary()
            && !is_demoted
            && log.is_some_and(is_doubtful)
            && (may_follow_absent(standby)
                || [standby, self.candidate]
                    .into_iter()
                    .any(|one| self.case.replication_break(one, head).is_some()))
    }

    /// Whether this execution has promoted the candidate and recorded that.
    fn is_completed(&self) -> bool {
        self.case
            .promotion_by_this_execution(self.candidate)
            .is_some()
    }

    /// The current writer, if it answers and is another server than the candidate.
    fn writer(&self) -> Option<Reachable<'a>> {
        let case = self.case;
        let (id, own) = self.candidate;
        let fenced_for_it =
            |old: &Reachable<'_>| case.is_last_fenced(*old) && has_all_commits_of(own, old.1);
        match self.source {
            Some(source) => {
                // A candidate with commits that the source lacks may have got them from a server
                // that does not answer.
                let is_only_origin = case.all_answer() || surplus(own, source.1) == Surplus::None;
                Some(source).filter(|source| is_only_origin && case.is_current_writer(*source))
            }
            None if !case.all_answer() && case.is_usurper(self.candidate) => None,
            None => {
                if own.is_primary() {
                    case.others(id).find(fenced_for_it)
                } else {
                    None
                }
            }
        }
    }

    fn unseen(&self) -> Result<UnreachableRisks<'a>, Obstacle> {
        let case = self.case;
        let own = self.candidate.1;
        let source = self.source.map(|(_, source)| source);
        if self.is_completed()
            || self.writer().is_some()
            || self.transfer.is_handed_over(case, own)
            || (case.all_answer() && own.role == WriteRole::Writer)
        {
            return Ok(UnreachableRisks::default());
        }

        if !case.all_answer() {
            return UnreachableRisks::assess(case, self.candidate, self.source);
        }

        // Every server is reachable, so no further commits can be recovered. But a writer that
        // restarted may have lost commits.
        let position = own
            .log
            .position()
            .max(source.map_or(0, |source| source.log.position()));
        let known = estimate(case, own, own.timeline(), position)
            .at_least
            .filter(|loss| loss.amount() > 0);
        let exceeding = known.filter(|loss| loss.exceeds(case.op().maximum_lag));
        Ok(UnreachableRisks {
            estimate: known.map(|loss| Estimate {
                at_least: Some(loss),
                doubt: None,
            }),
            hazards: Vec::from_iter(exceeding.map(|loss| Hazard::Loss {
                at_least: Some(loss.amount()),
            })),
            ..UnreachableRisks::default()
        })
    }

    fn is_ahead(&self, id: ServerId) -> bool {
        self.ahead.iter().any(|((ahead, _), _)| *ahead == id)
    }

    /// The source, if the candidate takes over all of its commits.
    fn handover(&self) -> Option<Reachable<'a>> {
        self.source.filter(|(id, _)| !self.is_ahead(*id))
    }

    /// The source, if the candidate has yet to get some of its commits, or may have to.
    fn pending(&self) -> Option<Reachable<'a>> {
        self.handover()
            .filter(|(_, source)| !has_all_commits_of(self.candidate.1, source))
    }

    fn primaries(&self) -> impl Iterator<Item = Reachable<'a>> {
        self.case
            .others(self.candidate.0)
            .filter(|(_, state)| state.is_primary())
    }

    /// The writer of a planned move: it works, and hands all of its commits over.
    fn planned(&self) -> Option<Reachable<'a>> {
        self.handover()
            .filter(|source| self.case.is_current_writer(*source))
    }

    /// What happens to the candidate's commits, and what makes it unfit to be the writer.
    fn fitness(&self) -> (Forecast, Vec<Defect>) {
        let forecast = self.case.forecast(self.candidate, self.planned().is_some());
        let mut defects = self.case.defects_as_writer(self.candidate);
        defects.extend(forecast.blocker.clone());
        defects.retain(|defect| defect.concern == Concern::Unfit);
        (forecast, defects)
    }

    fn defects(&self) -> Vec<ChangeRefusal> {
        let case = self.case;
        let mut refusals =
            case.refusals_for(self.candidate, &[Concern::Access, Concern::Promotion]);
        let pending = self.pending().map(|(id, _)| id);
        for server in self
            .primaries()
            .filter(|(id, state)| state.role == WriteRole::Writer || pending == Some(*id))
        {
            refusals.extend(case.refusals_for(server, &[Concern::Access, Concern::Fence]));
        }

        // While the writer works, a move that cannot succeed is not worth the outage.
        if let Some(writer) = self.planned() {
            // A failover must not wait for the subscribers, so it only reports them.
            let slots = if case.op().writer_health == Some(WriterHealth::Serves) {
                case.missing_slots(writer, self.candidate)
            } else {
                None
            };
            refusals.extend(slots.map(|defect| case.refusal(self.candidate.0, &defect)));
            refusals.extend(
                self.fitness()
                    .1
                    .iter()
                    .map(|defect| case.refusal(self.candidate.0, defect)),
            );
            refusals.extend(
                [writer, self.candidate]
                    .into_iter()
                    .flat_map(|one| case.refusals_for(one, &[Concern::Handover])),
            );
        }

        refusals
    }

    /// Refuses if anything was written, or can be, on a server that this attempt has fenced.
    fn fences_hold(&self) -> Result<(), Obstacle> {
        let was_fenced = |id: ServerId| {
            self.case
                .request
                .done
                .iter()
                .any(|step| matches!(step, Step::Fence { server, .. } if *server == id))
        };

        for (id, state) in self.primaries().filter(|(id, _)| was_fenced(*id)) {
            let name = self.case.name(id);
            let is_source = self.handover().is_some_and(|(source, _)| source == id);
            let why = match state.late_commits {
                _ if state.role == WriteRole::Writer => {
                    format!("{name}: somebody has let applications in again")
                }
                late @ 1.. if is_source => format!(
                    "{name} has committed {} after its fence: a privileged user or a scheduled job \
                     writes there. Stop it, or later commits would be lost",
                    amount(late, LagUnit::Entries)
                ),
                _ if is_source && self.pending().is_some() => {
                    format!(
                        "{} has not replayed the fence of {name}",
                        self.case.name(self.candidate.0)
                    )
                }
                _ => continue,
            };

            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }

        Ok(())
    }

    /// Waits until the candidate, and every standby between it and its source, replicates.
    fn replicates(&self) -> Result<(), Obstacle> {
        let case = self.case;
        let Some((source, state)) = self.pending() else {
            return Ok(());
        };
        let Some((id, why)) = case.replication_break(self.candidate, source) else {
            return Ok(());
        };

        let mut why = format!(
            "{} receives nothing from {}: {why}",
            case.name(id),
            case.name(source)
        );

        // This execution undoes only its own fence, and a fenced Redis server accepts no replica.
        if state.role == WriteRole::Fenced && !case.has_fenced_writer(state) {
            let region = case.region(source);
            why += &format!(
                ". {region} is fenced; to let it accept writes again, cancel this execution, and \
                 run the workflow with `--to {region}`"
            );
        } else if state.role == WriteRole::Writer
            && case.op().writer_health != Some(WriterHealth::Serves)
        {
            why += &format!(
                ". Repair the replication, or stop the database server in {} and give up the \
                 commits that only it has",
                case.name(source)
            );
        }

        Err(Obstacle::Wait {
            awaited: Awaited::Stream(id),
            why,
        })
    }

    fn plan(&self, unseen: &UnreachableRisks<'_>, commits: Commits) -> Result<Planned, Obstacle> {
        let case = self.case;
        let (id, own) = self.candidate;
        let preparation = self.preparation(unseen);
        let mut plan = AttemptPlan {
            writer: Some(id),
            how: self.how(),
            commits,
            unfenced: unseen.owed(case, own),
            loss: unseen.estimate.and_then(Estimate::reported),
            ..AttemptPlan::default()
        };
        if case.request.done.contains(&Step::Recheck) {
            // Every step that fences or stops another server must have been done before this
            // snapshot.
            let is_new = |step: &Step| match step {
                Step::Fence { server, .. } => !(case.request.done.iter()).any(
                    |done| matches!(done, Step::Fence { server: fenced, .. } if fenced == server),
                ),
                Step::StopByGuard(_) | Step::Bar(_) => !case.request.done.contains(step),
                _ => false,
            };
            if let Some(
                Step::Fence { server, .. } | Step::StopByGuard(server) | Step::Bar(server),
            ) = preparation.iter().find(|step| is_new(step))
            {
                let why = format!(
                    "{} has changed during the attempt: it is fenced first",
                    case.name(*server)
                );
                return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
            }
        } else if !preparation.is_empty() {
            plan.steps = preparation.into_iter().chain([Step::Recheck]).collect();
            return Ok(Planned::Go(plan));
        }

        if matches!(self.transfer, Transfer::SwitchOver(..)) {
            plan.steps = vec![self.transfer.step(id), Step::Recheck];
            return Ok(Planned::Go(plan));
        }

        let is_new = !self.is_completed() || !self.ahead.is_empty();
        let retiring = self.retiring();
        if own.role != WriteRole::Writer {
            plan.steps.push(Step::AllowWriter);
        }

        if !own.is_primary() {
            plan.steps.push(Step::Replay(id));
            plan.steps.extend(
                retiring
                    .map(Step::Retire)
                    .into_iter()
                    .chain([self.transfer.step(id)]),
            );
        }

        let number = 1 + case
            .snapshot
            .reachable()
            .map(|(_, state)| state.timeline())
            .max()
            .unwrap_or_default();
        let number = number.max(
            case.op()
                .writer_log
                .as_ref()
                .map_or(0, |log| log.timeline + 1),
        );
        let after = own.promotion().unwrap_or_default();
        plan.steps.push(Step::Admit(if is_new {
            Admission::New { number, after }
        } else {
            Admission::Repeated
        }));
        if self.is_completed() {
            // A new admission replaces the record, and with it the list of unfenced servers.
            let recorded = unknown_outcome::recorded_unfenced(case, own);
            plan.unfenced.retain(|id| is_new && !recorded.contains(id));
            plan.unfenced.extend(recorded);
            let is_absent = |id: &ServerId| {
                case.snapshot
                    .absent()
                    .any(|(absent, _)| case.address(absent) == case.address(*id))
            };
            plan.unfenced.retain(is_absent);
            plan.loss = own.record.as_ref().and_then(|record| record.notes.loss);
        }

        for (other, state) in case
            .others(id)
            .filter(|(other, _)| retiring != Some(*other))
        {
            if !is_new {
                fencing::plan_count_and_follow(
                    case,
                    (other, state),
                    Some(self.candidate),
                    &mut plan,
                );
            } else if self.is_ahead(other) || !matches!(state.log, Log::Wal { .. }) {
                plan.steps.push(Step::Count {
                    server: other,
                    against: None,
                });
            } else if relation(case, state, own) != Relation::Replaced {
                plan.steps.push(Step::Follow(other));
            } else if state.is_primary() {
                // An earlier promotion has replaced it, and counts its commits.
                fencing::plan_count_and_follow(
                    case,
                    (other, state),
                    self.source.or(Some(self.candidate)),
                    &mut plan,
                );
            }
        }

        Transfer::owe_fences(case, &mut plan);
        let slots = self
            .source
            .and_then(|source| case.missing_slots(source, self.candidate));
        plan.remarks.extend(slots.map(|defect| defect.what));
        let new = case.name(id);
        let accepted = self
            .ahead
            .iter()
            .map(|(server, surplus)| describe::commits_ahead(case, *server, *surplus, &new));
        plan.remarks
            .extend(accepted.map(|what| format!("approved: {what}")));
        if unseen
            .estimate
            .is_some_and(|estimate| estimate.doubt.is_some())
        {
            plan.remarks
                .push("approved: an unknown number of commits are lost".to_owned());
        }

        cloud::replace_promotion(case, &mut plan);
        Ok(if own.role == WriteRole::Writer {
            Planned::Already(plan)
        } else {
            Planned::Go(plan)
        })
    }

    /// The writer, if it is shut down before the promotion. The log of a server that keeps running
    /// leaves the new writer's. With another server unreachable the shutdown could not be undone,
    /// and might wait for that standby.
    fn retiring(&self) -> Option<ServerId> {
        // A shutdown needs a checkpoint, and PostgreSQL crashes if it cannot write one.
        let has_disk = self.case.op().writer_health != Some(WriterHealth::CannotCommit);
        let writer = self
            .planned()
            .filter(|(_, state)| state.profile.can_retire && has_disk);
        if self.ahead.is_empty() && self.case.all_answer() {
            writer.map(|(id, _)| id)
        } else {
            None
        }
    }

    /// The steps before the last check. None if the candidate is the only possible writer already.
    fn preparation(&self, unseen: &UnreachableRisks<'_>) -> Vec<Step> {
        let case = self.case;
        let (id, own) = self.candidate;
        let pending = self.pending().map(|(source, _)| source);
        let mut steps = Vec::new();
        if own.role != WriteRole::Writer {
            steps.push(Step::AllowWriter);
        }

        steps.extend(
            self.retiring()
                .filter(|writer| pending == Some(*writer))
                .map(Step::Checkpoint),
        );

        // Once the writer is fenced, every second of catching up is a second without a writer.
        steps.extend(
            pending
                .map(Step::CatchUp)
                .or((!own.is_primary()).then_some(Step::Replay(id))),
        );
        steps.extend(self.primaries().map(|(server, state)| {
            let is_pending = pending == Some(server);

            // On a MySQL server that may have lost the end of its log, a record would reuse a GTID.
            let record = is_pending
                && (state.role == WriteRole::Writer || matches!(state.log, Log::Wal { .. }));
            Step::Fence {
                server,
                record,
                was_writer: is_pending && case.is_current_writer((server, state)),
            }
        }));
        steps.extend(pending.map(Step::Replay));
        steps.extend(unseen.guard_steps(case));
        steps.extend(
            unseen
                .suspects
                .iter()
                .filter_map(|suspect| case.provider_fence_step(*suspect, Some(id))),
        );
        steps
    }

    fn how(&self) -> How {
        let own = self.candidate.1;
        let is_proven = |(_, writer): Reachable<'_>| has_all_commits_of(own, writer);
        match own.record.as_ref() {
            Some(record) if self.is_completed() && record.key == self.case.request.key => {
                How::Earlier
            }
            _ if self.ahead.is_empty() && self.writer().is_some_and(is_proven) => How::Handover,
            _ if self.ahead.is_empty() && self.transfer.is_handed_over(self.case, own) => {
                How::Handover
            }
            _ if own.is_primary() => How::Unchanged,
            _ => How::Takeover,
        }
    }
}
