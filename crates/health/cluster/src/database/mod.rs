//! Judging a database with one writer, and standbys that follow it: PostgreSQL, MySQL, MariaDB,
//! Redis.
//!
//! Such a database has no quorum of its own. In its place, exactly one server must accept the
//! writes of applications. Two are a split brain. None is `electing` for as long as a restart may
//! take, and then lost. A fenced server accepts none, whatever it reports about itself: a promotion
//! elsewhere has left it behind, or is about to.
//!
//! * A standby that streams on a later timeline than the writer's follows another writer, which is
//!   out of sight; the one that we see is then the old writer. (An earlier timeline proves nothing:
//!   without `pg_monitor` the newest known timeline of a standby is that of its last checkpoint.)
//! * Standbys name the server that they replicate from. One that replicates from a server that
//!   answers, and is neither the writer nor a standby that follows, does not follow.
//! * A writer whose commits wait for missing synchronous standbys accepts no writes: lost, once it
//!   has waited for the time to truth.

mod branches;
mod crashes;
mod heartbeat;
mod log;
mod rewinds;
pub(crate) mod semi_sync;
mod silence;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use self::semi_sync::Durability;
pub use branches::Branches;
pub use log::{LogGap, LogMark, WriterLog};
pub use rewinds::{RewindRecord, Rewinds};
use silence::Witness;
pub use silence::WriterClues;
pub(crate) use silence::WriterHistory;

use pointsman_base::RegionId;
use pointsman_config::{CrashingWriter, DatabaseTarget, Endpoint};

use super::absent::{Absent, first_error, standing_without_answers};
use super::case::Case;
use super::facts::accepts_writes;
use super::past::Past;
use super::{DatabaseFacts, Evidence, Facts, Judgement, NodeView, Standing};

type Server<'a> = (usize, &'a DatabaseFacts);

pub(super) fn judge(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut WriterHistory,
    clues: &WriterClues,
) -> Judgement {
    let is_silent =
        |position: &usize| matches!(case.round.views.get(*position), Some(NodeView::Silent(_)));
    history.writer = history.writer.or(clues.writer.filter(is_silent));
    history.silent_since = history
        .writer
        .filter(is_silent)
        .map(|_| history.silent_since.unwrap_or(case.now));
    history.presumes_loss = false;
    if clues.was_stuck {
        history.stuck = history.stuck.or(clues.writer);
    }

    let answered: Vec<Server<'_>> = case.answers(|facts| match facts {
        Facts::Database(facts) => Some(facts),
        _ => None,
    });
    let absent = Absent::count(&case.round.views);
    let timeline = answered.iter().map(|(_, facts)| facts.timeline).max();
    let writers: Vec<Server<'_>> = answered
        .iter()
        .filter(|(_, facts)| accepts_writes(facts))
        .copied()
        .collect();
    let writer = writers.first().copied();
    let streaming = || {
        answered
            .iter()
            .filter(|(_, facts)| facts.standby && facts.streaming)
    };
    let followers = streaming()
        .filter(|(_, facts)| writer.is_none_or(|(_, writer)| follows(case, facts, writer)))
        .count();
    let ahead = writer.and_then(|(_, writer)| {
        // Patroni begins new timelines in a region that is fenced, too.
        let is_fenced = |timeline| {
            answered
                .iter()
                .any(|(_, facts)| facts.fenced && facts.timeline == timeline)
        };
        streaming().find(|(_, facts)| {
            facts.system == writer.system
                && facts.timeline > writer.timeline
                && !is_fenced(facts.timeline)
        })
    });
    let end = writer.map(|(_, facts)| facts.received);

    let evidence = Evidence {
        voters: case.group.members.len(),
        reached: answered.len(),
        agreeing: writers.len().min(1) + followers,
        margin: if writers.is_empty() {
            -1
        } else {
            followers as i64
        },
        leader: writer.map(|(position, _)| case.place(position).to_string()),
        term: timeline.filter(|timeline| *timeline > 0).map(u64::from),
        lag_max: end.and_then(|end| {
            let standbys = answered.iter().filter(|(_, facts)| facts.standby);
            standbys
                .map(|(_, facts)| end.saturating_sub(facts.replayed))
                .max()
        }),
        ..Evidence::default()
    };

    let (verdict, reason) = match (writers.as_slice(), ahead) {
        ([old], Some((standby, followed))) => {
            let place = case.place(old.0);
            let standby = case.place(*standby);
            let timeline = old.1.timeline;
            let newer = followed.timeline;
            let description = format!(
                "{place} accepts writes on timeline {timeline}, and {standby} follows another \
                 writer on timeline {newer}"
            );
            (Standing::SplitBrain, description)
        }
        ([one], None) => {
            past.catching_up = None;
            history.writer = Some(one.0);
            history.silent_since = None;
            let place = case.place(one.0);
            if one.1.commits_wait {
                let description = format!(
                    "the commits of {place} wait for synchronous standbys that are not there"
                );
                let lasting = past.leaderless_for(case.now);
                return waiting(
                    case.in_time(lasting, description, Standing::NoQuorum),
                    evidence,
                );
            }

            if let Some((verdict, reason)) = heartbeat::judge(case, past, history, *one) {
                history.crashes.record(
                    history.writer,
                    (verdict == Standing::NoQuorum).then_some(true),
                    case.now,
                );
                let regions = match case.group.inside {
                    None => with_lost_writer(case, Some(one.0), (verdict, &reason)),
                    Some(_) => BTreeMap::new(),
                };
                return Judgement {
                    regions,
                    ..waiting((verdict, reason), evidence)
                };
            }

            past.leaderless_since = None;
            if one.1.read_only {
                (
                    Standing::ReadOnly,
                    format!("{place} is the writer and read-only by default"),
                )
            } else if followers > 0 {
                let follow = if followers == 1 {
                    "standby follows"
                } else {
                    "standbys follow"
                };
                (
                    Standing::Quorum,
                    format!("{place} is the writer; {followers} {follow}"),
                )
            } else {
                (
                    Standing::Degraded,
                    format!("{place} is the writer; no standby follows"),
                )
            }
        }
        ([], _) => no_writer(case, past, history, clues, &answered, &absent),
        (many, _) => {
            let places: Vec<_> = many
                .iter()
                .map(|(position, _)| case.place(*position).to_string())
                .collect();
            let replicas = many.iter().filter(|(_, facts)| facts.source.is_some());
            let replicas = replicas.map(|(position, _)| {
                let place = case.place(*position);
                format!(
                    "; {place} replicates from another server, and should be read-only: SET GLOBAL \
                     read_only = ON"
                )
            });
            let description = format!(
                "{} all accept writes{}",
                places.join(" and "),
                replicas.collect::<String>()
            );
            (Standing::SplitBrain, description)
        }
    };

    history.crashes.record(
        history.writer,
        is_down(case, history.writer, &answered),
        case.now,
    );
    let may_be_replaced_locally =
        clues.is_managed && has_local_standby(case, history.writer, &answered);
    if let Some(writer) = history.crashes.looping()
        && case
            .cluster
            .kind
            .failover()
            .is_some_and(|it| it.crashing_writer == CrashingWriter::FailOver)
        && matches!(
            verdict,
            Standing::Quorum | Standing::Degraded | Standing::Electing | Standing::NoQuorum
        )
        && !may_be_replaced_locally
    {
        let reason = format!("the writer {} keeps crashing", case.place(writer));
        let regions = with_lost_writer(case, Some(writer), (Standing::NoQuorum, &reason));

        // Without a standby in another region, a writer that works part of the time is better than
        // none.
        if regions
            .values()
            .any(|(standing, _)| *standing == Standing::Degraded)
        {
            return Judgement {
                verdict: Standing::NoQuorum,
                reason,
                evidence,
                regions,
            };
        }
    }

    let regions = match verdict {
        Standing::Quorum | Standing::Degraded if case.group.inside.is_none() => {
            regions(case, writer, (verdict, &reason))
        }
        Standing::NoQuorum | Standing::Unknown if case.group.inside.is_none() => {
            // After a restart only the clue names the lost writer. A standby beside it must not
            // make its region serve.
            let is_absent = |position: &usize| answered.iter().all(|(other, _)| other != position);
            let writer = history.writer.or(clues.writer.filter(is_absent));
            without_writer(case, writer, (verdict, &reason))
        }
        _ => BTreeMap::new(),
    };

    Judgement {
        verdict,
        reason,
        evidence,
        regions,
    }
}

/// Whether the writer's process is down. A firewall can refuse our connections too, but the
/// standbys then keep streaming.
fn is_down(case: &Case<'_>, writer: Option<usize>, answered: &[Server<'_>]) -> Option<bool> {
    let mut standbys = answered
        .iter()
        .filter(|(_, facts)| facts.standby)
        .peekable();
    let is_heard = standbys.peek().is_some() && standbys.all(|(_, facts)| facts.streaming);
    match case.round.views.get(writer?)? {
        NodeView::Refused(_) if !is_heard => Some(true),
        NodeView::Answered(_) => Some(false),
        _ => None,
    }
}

/// The judgement of a group whose writer answers but commits nothing: it holds for every region.
fn waiting((verdict, reason): (Standing, String), evidence: Evidence) -> Judgement {
    Judgement {
        verdict,
        reason,
        evidence: Evidence {
            margin: -1,
            ..evidence
        },
        regions: BTreeMap::new(),
    }
}

/// Whether a standby streams, and may do so from this writer: directly, or by way of other
/// standbys.
fn follows(case: &Case<'_>, standby: &DatabaseFacts, writer: &DatabaseFacts) -> bool {
    // A chain that is longer than the group is a circle.
    let chain = std::iter::successors(Some(standby), |facts| {
        if facts.standby {
            sender(case, facts)
        } else {
            None
        }
    });
    let mut chain = chain.take(case.group.members.len() + 1);
    standby.system == writer.system
        && standby.timeline <= writer.timeline
        && chain.all(|facts| {
            if facts.standby {
                facts.streaming
            } else {
                std::ptr::eq(facts, writer)
            }
        })
}

/// The server that a standby replicates from, if that is known and answers.
fn sender<'a>(case: &'a Case<'_>, standby: &DatabaseFacts) -> Option<&'a DatabaseFacts> {
    case.group
        .members
        .iter()
        .zip(&case.round.views)
        .find_map(|(member, view)| {
            let NodeView::Answered(Facts::Database(facts)) = view else {
                return None;
            };

            let is_it = match (&member.endpoint, &standby.sender) {
                (Endpoint::Postgres(DatabaseTarget { address, .. }), Some((host, port))) => {
                    (&address.host, address.port) == (host, *port)
                }
                _ => standby.source.as_ref() == Some(&facts.name),
            };
            is_it.then_some(facts)
        })
}

/// Whether a server stopped being the writer without a promotion elsewhere, as MySQL does on a
/// restart if it is configured to start read-only.
fn gave_up(view: &NodeView) -> bool {
    matches!(view, NodeView::Answered(Facts::Database(facts)) if facts.fenced && facts.trouble.is_some())
}

/// Why a server that is no standby accepts no writes.
fn why_fenced(facts: &DatabaseFacts) -> &str {
    facts.trouble.as_deref().unwrap_or("is fenced")
}

/// Whether a standby in the writer's region answers. A promotion elsewhere would race with the
/// election of that standby by Patroni or Sentinels, and leave two writers.
fn has_local_standby(case: &Case<'_>, writer: Option<usize>, answered: &[Server<'_>]) -> bool {
    let region = |position: usize| case.group.members[position].region;
    answered
        .iter()
        .any(|(position, facts)| facts.standby && writer.map(region) == Some(region(*position)))
}

fn no_writer(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut WriterHistory,
    clues: &WriterClues,
    answered: &[Server<'_>],
    absent: &Absent,
) -> (Standing, String) {
    let error = first_error(&case.round.views).map_or(String::new(), |why| format!(": {why}"));
    if answered.is_empty() && absent.refused < case.group.members.len() {
        past.leaderless_since = None;
        return standing_without_answers("server", absent, &case.round.views);
    }

    let last = history
        .writer
        .map(|position| (&case.round.views[position], case.place(position)));
    let description = match last {
        Some((NodeView::Refused(_), place)) => {
            let description = format!("the writer {place} refuses connections");
            let election = if has_local_standby(case, history.writer, answered) {
                case.cluster.local_election()
            } else {
                None
            };
            if let Some(left) =
                election.and_then(|takes| takes.checked_sub(past.leaderless_for(case.now)))
            {
                case.waits_for(case.now + left);
                return (
                    Standing::Electing,
                    format!("{description}, and Patroni may replace it within its region"),
                );
            }

            description
        }
        Some((
            NodeView::Answered(Facts::Database(DatabaseFacts {
                trouble: Some(why), ..
            })),
            place,
        )) => {
            format!("{place} {why}, and no other is the writer")
        }
        Some((NodeView::Answered(_), place)) => {
            format!("{place} is no longer the writer, and no other is")
        }
        Some((_, place)) => {
            past.leaderless_since = None;
            let has_lasted = |_: &Witness| {
                history
                    .silent_since
                    .is_some_and(|since| case.has_lasted(since))
            };
            let Some(witness) = Witness::find(case, clues, answered).filter(has_lasted) else {
                return (
                    Standing::Unknown,
                    format!("the writer {place} does not answer{error}"),
                );
            };

            history.presumes_loss =
                witness == Witness::Standbys && case.cluster.silent_means.is_none();
            return (
                Standing::NoQuorum,
                format!(
                    "the writer {place} does not answer, and {}{error}",
                    witness.describe()
                ),
            );
        }
        None if absent.refused == case.group.members.len() => {
            let description = "every server refuses connections; it was never seen working: is the \
                 address right?";
            return (Standing::Unknown, description.to_owned());
        }
        None if absent.refused + answered.len() < case.group.members.len() => {
            past.leaderless_since = None;
            let others = absent.bracketed();
            let description =
                format!("the writer may be a server that could not be probed{others}{error}");
            return (Standing::Unknown, description);
        }
        None => {
            let fenced = answered.iter().find(|(_, facts)| facts.fenced);
            match fenced.map(|(position, facts)| (case.place(*position), why_fenced(facts))) {
                Some((place, why)) => format!("{place} {why}, and no other is the writer"),
                None => {
                    format!(
                        "{} of {} servers answer, all in recovery",
                        answered.len(),
                        case.group.members.len()
                    )
                }
            }
        }
    };

    case.in_time(
        past.leaderless_for(case.now),
        description,
        Standing::NoQuorum,
    )
}

/// Standings of the regions if the writer is gone, or out of sight, and standbys answer. Unlike a
/// raft group without its majority the cluster is not lost as a whole: a standby can be promoted.
/// The region of a standby is degraded, and fit to take over; the others are lost or unknown, as
/// the group is.
fn without_writer(
    case: &Case<'_>,
    writer: Option<usize>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let answers = |position: usize| matches!(case.round.views[position], NodeView::Answered(_));
    let gave_up = writer.is_some_and(|position| gave_up(&case.round.views[position]));

    // If the last writer has lost the role but answers, the role may be about to move to another
    // server.
    let may_be_moving =
        !gave_up && (writer.is_some_and(answers) || (0..case.group.members.len()).all(answers));
    if may_be_moving || !case.round.views.iter().any(is_standby) {
        BTreeMap::new()
    } else {
        with_lost_writer(case, writer, (verdict, reason))
    }
}

fn is_standby(view: &NodeView) -> bool {
    matches!(view, NodeView::Answered(Facts::Database(facts)) if facts.standby)
}

fn with_lost_writer(
    case: &Case<'_>,
    writer: Option<usize>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let gone = writer.map(|position| case.group.members[position].region);
    let mut regions: BTreeMap<RegionId, (Standing, String)> = BTreeMap::new();
    for (member, view) in case.group.members.iter().zip(&case.round.views) {
        let standing = regions
            .entry(member.region)
            .or_insert_with(|| (verdict, reason.to_owned()));
        if is_standby(view) && gone != Some(member.region) {
            let description = format!(
                "{} is a standby and can be promoted; {reason}",
                member.endpoint
            );
            *standing = (Standing::Degraded, description);
        }
    }

    regions
}

/// A region has the group's standing while its server is the writer or follows it.
fn regions(
    case: &Case<'_>,
    writer: Option<Server<'_>>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let mut regions: BTreeMap<RegionId, (Standing, String)> = BTreeMap::new();
    for (member, view) in case.group.members.iter().zip(&case.round.views) {
        let place = &member.endpoint;
        let standing = match view {
            NodeView::Answered(Facts::Database(facts)) if !facts.standby && facts.fenced => {
                let description = match &facts.trouble {
                    Some(trouble) => format!("{place} {trouble}"),
                    // A fenced MySQL writer is not rewound: its transactions are compared with the
                    // new writer's before it follows.
                    None if !facts.name.is_empty() => {
                        format!("{place} is fenced and has no replication source")
                    }
                    None => format!("{place} is fenced and must be rewound"),
                };
                (Standing::Degraded, description)
            }
            NodeView::Answered(Facts::Database(facts))
                if facts.standby
                    && !writer.is_some_and(|(_, writer)| follows(case, facts, writer)) =>
            {
                let why = facts
                    .trouble
                    .as_ref()
                    .map_or(String::new(), |trouble| format!(": {trouble}"));
                (
                    Standing::Recovering,
                    format!("{place} does not follow the writer{why}"),
                )
            }
            NodeView::Answered(_) => (verdict, reason.to_owned()),
            NodeView::Refused(why) => (
                Standing::Degraded,
                format!("{why}; the writer is still working"),
            ),
            NodeView::Silent(why)
            | NodeView::Denied(why)
            | NodeView::Malformed(why)
            | NodeView::Unmeasured(why) => (
                Standing::Unknown,
                format!("{why}; the writer is still working"),
            ),
        };

        // Several servers in one region: the best of them counts.
        regions
            .entry(member.region)
            .and_modify(|known| {
                if standing.0 < known.0 {
                    known.clone_from(&standing);
                }
            })
            .or_insert(standing);
    }

    regions
}
