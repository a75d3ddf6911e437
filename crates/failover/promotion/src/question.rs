//! The text of a question: everything that is known about the hazards of a change.

use std::time::Duration;

use pointsman_base::show_span;

use super::describe::{commits_ahead, connection};
use super::durability::Fitness;
use super::loss::{amount, lsn, whole_seconds};
use super::request::Case;
use super::snapshot::{Log, Reachable, ReportedState, ServerId, WriteRole};
use crate::compare_histories::Surplus;
use crate::loss_estimate::{Doubt, Estimate};
use crate::unreachable_writer::UnreachableRisks;

/// The question before a promotion. `ahead`: the reachable servers with commits that the candidate
/// lacks.
pub(super) fn promotion(
    case: Case<'_>,
    (id, candidate): Reachable<'_>,
    unseen: &UnreachableRisks<'_>,
    ahead: &[(Reachable<'_>, Surplus)],
    fitness: &Fitness,
    prospect: impl Fn(Reachable<'_>) -> Prospect,
) -> String {
    let new = case.name(id);
    let warning =
        "The old writer is alive, so approve only if applications cannot reach it either.";
    let mut text = Vec::from_iter(unseen.writer_is_alive().then(|| warning.to_owned()));
    text.extend(suspects(case, &new, unseen));
    text.extend(unseen.sighted.iter().map(|(region, sites)| {
        format!(
            "The writer in {region} accepts writes, as seen from {}.",
            sites.join(", ")
        )
    }));
    text.extend(unseen.serving_region.map(|region| {
        format!(
            "The guard in {region} reports that the writer serves, and the application there \
             passes its check. Look for a firewall rule or a route that hides the writer."
        )
    }));
    text.extend(
        unseen
            .connected
            .iter()
            .map(|(id, connected)| connection(case, *id, connected)),
    );
    if let Some(fence) = candidate.record.as_ref().filter(|record| record.is_fence()) {
        let region = &fence.region;
        let since = fence.since;
        let key = &fence.key;
        text.push(format!(
            "The last record on {new} says that {region} was fenced at {since}, by {key}."
        ));
    }

    text.extend(
        unseen
            .estimate
            .iter()
            .flat_map(|estimate| loss(case, &new, estimate)),
    );
    text.extend(
        ahead
            .iter()
            .map(|(server, surplus)| format!("{}.", commits_ahead(case, *server, *surplus, &new))),
    );
    let is_better = |((other, state), surplus): &&(Reachable<'_>, Surplus)| {
        state.role == WriteRole::Standby
            && matches!(surplus, Surplus::Known(_))
            && !case.is_in_requested_region(*other)
    };
    let best = ahead
        .iter()
        .filter(is_better)
        .max_by_key(|(_, surplus)| *surplus);
    text.extend(best.map(|(other, _)| alternative(case, other.0, prospect(*other))));
    text.extend(fitness.defects.iter().map(|defect| {
        let why = case.refusal(id, defect).to_string();
        format!(
            "{new} is not fit to be the writer: {}. Fix that and retry, or accept it.",
            why.trim_end_matches(';')
        )
    }));
    if let (Some(blocker), Some(_)) = (&fitness.forecast.blocker, &fitness.forecast.hazard) {
        text.push(format!(
            "With an approval, {new} commits without a synchronous standby until one has caught \
             up. Otherwise, {}.",
            blocker.what
        ));
    }

    text.push(standing(case, &new, candidate));
    text.push(format!("Make {new} the writer of `{}`?", case.op().cluster));
    text.join(" ")
}

/// What a move to a standby with more commits would do instead. It is recommended only if it is
/// possible, and loses nothing that another reachable server has.
fn alternative(case: Case<'_>, id: ServerId, prospect: Prospect) -> String {
    let name = case.name(id);
    let region = case.region(id);
    let command = format!("cancel this execution and run the workflow with `--to {region}`");
    match prospect {
        Prospect::Complete => format!("To keep the commits of {name}, {command}."),
        Prospect::Loses(others) => format!(
            "A move to {name} would lose the commits that only {others} has, so either choice \
             loses commits. To choose {name}, {command}."
        ),
        Prospect::Blocked(why) => format!(
            "A move to {name} is not possible now ({why}). To keep its commits, let {} replicate \
             from {}, and retry.",
            case.op().region,
            case.op().nodes[id].target.address
        ),
    }
}

fn suspects(case: Case<'_>, new: &str, unseen: &UnreachableRisks<'_>) -> Vec<String> {
    let absent = || {
        case.snapshot
            .absent()
            .filter(|(id, _)| unseen.suspects.contains(id))
    };
    let mut text: Vec<String> = absent()
        .map(|(id, absence)| match absence.stuck {
            Some(_) => format!(
                "{} answers, but cannot be fenced: {}.",
                case.name(id),
                absence.why
            ),
            None => format!(
                "{} cannot be reached to be fenced: {}.",
                case.name(id),
                absence.why
            ),
        })
        .collect();
    let Some((first, _)) = absent().next() else {
        return text;
    };

    text.push(if unseen.guarded && !absent().any(|(id, _)| case.is_in_requested_region(id)) {
        format!("Its guard stops it before {new} is promoted.")
    } else if absent().all(|(_, absence)| absence.stuck.is_some()) {
        "Stop that server first if you can, because some commits may still succeed there, and they \
         are lost."
            .to_owned()
    } else {
        "If it is alive, applications that reach it can write there until it is fenced, and what \
         they write is lost."
            .to_owned()
    });
    if absent().any(|(id, _)| case.region(id) != case.region(first)) {
        text.push(
            "Servers in more than one region cannot be reached: this site itself may be cut off."
                .to_owned(),
        );
    }

    text
}

fn loss(case: Case<'_>, new: &str, estimate: &Estimate) -> Vec<String> {
    let op = case.op();
    let mut text = Vec::new();
    let time = show_span(op.maximum_lag.time);
    if let Some(doubt) = estimate.doubt {
        let why = match doubt {
            Doubt::NeverFollowed => {
                format!(
                    "{new} never followed the last writer, and lacks everything that was committed \
                     there"
                )
            }
            Doubt::UnfinishedMove => {
                format!(
                    "an earlier move may have promoted an unreachable server, which {new} has not \
                     followed"
                )
            }
            Doubt::Usurped => {
                format!(
                    "a server that does not answer has accepted writes, and {new} has another \
                     history"
                )
            }
            Doubt::NoPosition => "no position of the old writer's log is known".to_owned(),
            Doubt::Rewound => {
                format!("the writer's log went backwards, and {new} may not have followed it")
            }
            Doubt::OtherStream => {
                format!(
                    "{new} has another replication ID than the last writer, as after a restart of \
                     either"
                )
            }
            Doubt::Unflushed => {
                "with synchronous_commit = off, the old writer acknowledges commits that it cannot \
                 send"
                    .to_owned()
            }
            Doubt::Unobserved(Duration::MAX) => {
                "this site has never observed the old writer".to_owned()
            }
            Doubt::Unobserved(span) => format!(
                "the old writer was not observed for {}, and may have accepted writes in that time \
                 (maximum_lag_time_on_failover is {time})",
                show_span(whole_seconds(span))
            ),
            Doubt::Outlived(span) => format!(
                "the old writer kept working for at least {} after {new} last heard from it \
                 (maximum_lag_time_on_failover is {time})",
                show_span(whole_seconds(span))
            ),
            Doubt::StillCommitting => {
                format!("the old writer is still working, and {new} receives nothing from it")
            }
        };
        text.push(format!("The loss is unknown: {why}."));
    }

    if let Some(loss) = estimate.stated() {
        text.push(format!(
            "If {new} is promoted, {}.",
            loss.describe(op.unit(), new, case.snapshot.at)
        ));
        if loss.exceeds(op.maximum_lag) {
            text.push(format!(
                "That exceeds what may be lost without an approval (maximum_lag_on_failover is {}, \
                 maximum_lag_time_on_failover is {time}).",
                op.maximum_lag.size(op.unit())
            ));
        }
    }

    text
}

/// Describes the candidate's role and log position.
fn standing(case: Case<'_>, new: &str, candidate: &ReportedState) -> String {
    let (waiting, position) = match &candidate.log {
        Log::Wal {
            received,
            replayed,
            timeline,
            ..
        } => (
            received.saturating_sub(*replayed),
            format!("timeline {timeline}, position {}", lsn(*received)),
        ),
        Log::Gtids { executed, received } => (executed.lacks(received), received.to_string()),
        Log::Offsets(offsets) => (0, format!("offset {}", offsets.current.offset)),
    };

    let state = match (candidate.role, waiting) {
        (WriteRole::Writer, _) if candidate.has_unfinished_fence() => {
            "has a fence that was interrupted".to_owned()
        }
        (WriteRole::Writer, _) => "accepts writes already".to_owned(),
        (WriteRole::Fenced, _) => "follows no server and accepts no writes".to_owned(),
        (WriteRole::Standby, 0) => "has replayed everything it received".to_owned(),
        (WriteRole::Standby, _) => {
            format!(
                "has yet to replay {} that it received",
                amount(waiting, case.op().unit())
            )
        }
    };

    let commit = candidate
        .last_commit
        .map(|age| format!("; its last commit is {} old", show_span(whole_seconds(age))));
    let stalled = candidate.stalled.as_ref().map(|why| format!("; {why}"));
    format!(
        "{new} {state} ({position}){}{}.",
        commit.unwrap_or_default(),
        stalled.unwrap_or_default()
    )
}

/// The result that a move to another server would have, considering only the reachable servers.
pub(super) enum Prospect {
    /// It keeps all of their commits.
    Complete,
    /// It loses commits of the servers with these names.
    Loses(String),
    /// It is refused or has to wait, for this reason.
    Blocked(String),
}
