//! Judging PostgreSQL under Patroni: one primary that holds a lease in Patroni's store, and
//! replicas that follow it.
//!
//! Patroni has no quorum of its own. The rules, in order:
//! 1. The writer is the member that reports itself as the primary, runs, and has the lease; without
//!    the lease only in failsafe mode or while Patroni is paused. A primary that is `stopping` is
//!    no writer, whatever its `/leader` endpoint says.
//! 2. Two writers: split brain.
//! 3. One writer: quorum while a replica streams from it. In failsafe mode (the store is lost, and
//!    every member still reaches the primary) and in a pause no replica would take over: degraded.
//!    If the writer's commits wait for a synchronous standby that is not there, it commits nothing:
//!    no quorum, after the time to truth.
//! 4. No writer: electing for the time to truth. After that the group is lost if every member has
//!    answered or refused connections. It is also lost if no replica that answers knows of a valid
//!    lease, and either the last writer is known to write no more, or a member reports that there
//!    is no lease. Otherwise it is unknown. A lease is stale if its holder answers and is not the
//!    writer: a replica that knows of no other lease is cut off from the store.
//!    Votes are counted in the store, not among the members. So members that answer speak for their
//!    own regions alone, as long as a single member is out of sight that may have been made the
//!    writer. A member that is alive without reporting its state may be the writer, too. So may one
//!    that refuses connections, if Patroni was paused when it last answered, or if no member has
//!    answered since this process started: during a pause PostgreSQL continues without the Patroni
//!    daemon.
//! 5. A region whose members are missing from the store's list, as the writer reports it, is cut
//!    off.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use pointsman_base::RegionId;
use pointsman_config::Endpoint;

use super::absent::{Absent, Turnout, standing_without_answers, standing_without_reports};
use super::case::Case;
use super::losses::{Extent, LossProof};
use super::past::{CatchUp, Past};
use super::quorum_loss::without_quorum;
use super::{Evidence, Facts, Judgement, NodeView, PatroniFacts, Standing};

type Server<'a> = (usize, &'a PatroniFacts);

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PatroniHistory {
    /// The member that was last the writer.
    writer: Option<usize>,
    /// Whether Patroni was paused when a member last answered; `None` if none has answered yet.
    paused: Option<bool>,
}

pub(super) fn judge(case: &Case<'_>, past: &mut Past, notes: &mut PatroniHistory) -> Judgement {
    let answered: Vec<Server<'_>> = case.answers(|facts| match facts {
        Facts::Patroni(facts) => Some(facts),
        _ => None,
    });
    if !answered.is_empty() {
        notes.paused = Some(answered.iter().any(|(_, facts)| facts.paused));
    }

    let absent = Absent::count(&case.round.views);
    let writers: Vec<Server<'_>> = answered
        .iter()
        .filter(|(_, facts)| writes(facts))
        .copied()
        .collect();
    let writer = writers.first().copied();
    let followers = writer.map_or(0, |(_, facts)| facts.streaming);
    let waiting = writers.len() == 1 && writer.is_some_and(|(_, facts)| facts.commits_wait);
    let evidence = Evidence {
        voters: case.group.members.len(),
        reached: answered.len(),
        agreeing: writers.len().min(1) + followers,
        margin: if writers.is_empty() || waiting {
            -1
        } else {
            followers as i64
        },
        leader: writer.map(|(position, _)| case.place(position).to_string()),
        term: answered.iter().map(|(_, facts)| facts.timeline).max(),
        lag_max: writer.and_then(|(_, writer)| {
            let replicas = answered
                .iter()
                .filter(|(_, facts)| !facts.primary && facts.running);
            replicas
                .map(|(_, facts)| writer.position.saturating_sub(facts.position))
                .max()
        }),
        ..Evidence::default()
    };
    let (verdict, reason) = match writers.as_slice() {
        [(position, _)] if waiting => {
            past.losses.cite(Extent::Group, LossProof::WaitingCommits);
            notes.writer = Some(*position);
            let description = format!(
                "{} is the writer, and its commits wait",
                case.place(*position)
            );
            let description = format!("{description} for a synchronous standby that is not there");
            case.in_time(
                past.leaderless_for(case.now),
                description,
                Standing::NoQuorum,
            )
        }
        [(position, facts)] => {
            if !facts.commits_may_wait {
                past.losses.refute(Extent::Group, LossProof::WaitingCommits);
            }

            past.leaderless_since = None;
            past.catching_up = None;
            notes.writer = Some(*position);
            let description = format!(
                "{} is the writer; {followers} replicas stream",
                case.place(*position)
            );
            match (facts.failsafe, facts.paused) {
                (true, _) => (
                    Standing::Degraded,
                    format!("{description}; failsafe mode: the store of leases is lost"),
                ),
                (_, true) => (
                    Standing::Degraded,
                    format!("{description}; Patroni is paused: no replica would take over"),
                ),
                _ if followers == 0 => (Standing::Degraded, description),
                _ => (Standing::Quorum, description),
            }
        }
        [] => no_writer(case, past, notes, &answered, &absent),
        many => {
            let places: Vec<_> = many
                .iter()
                .map(|(position, _)| case.place(*position).to_string())
                .collect();
            (
                Standing::SplitBrain,
                format!("{} are both writers", places.join(" and ")),
            )
        }
    };

    // Members have no votes, so a single one that is out of our sight may have been made the
    // writer.
    let turnout = Turnout {
        voters: case.group.members.len(),
        majority: 1,
        answered: answered.len(),
    };
    let (verdict, reason, lost) = match verdict {
        // Another member may have been made the writer out of our sight, unless the known one has
        // the lease.
        Standing::NoQuorum if !waiting => without_quorum(case, past, &absent, turnout, reason),
        _ => (verdict, reason, BTreeMap::new()),
    };
    let regions = match (verdict, writer) {
        (Standing::Quorum | Standing::Degraded, Some(writer)) if case.group.inside.is_none() => {
            regions(case, past, writer, (verdict, &reason))
        }
        _ => lost,
    };
    Judgement {
        verdict,
        reason,
        evidence,
        regions,
    }
}

fn writes(facts: &PatroniFacts) -> bool {
    facts.primary && facts.running && (!facts.unlocked || facts.failsafe || facts.paused)
}

fn no_writer(
    case: &Case<'_>,
    past: &mut Past,
    notes: &PatroniHistory,
    answered: &[Server<'_>],
    absent: &Absent,
) -> (Standing, String) {
    let all_refuse = absent.refused == case.group.members.len();
    if answered.is_empty() && !all_refuse {
        past.leaderless_since = None;
        return standing_without_answers("voter", absent, &case.round.views);
    }

    if all_refuse && !past.seen_well {
        let description =
            "every member refuses connections; it was never seen working: is the address right?";
        return (Standing::Unknown, description.to_owned());
    }

    let last = notes
        .writer
        .map(|position| (&case.round.views[position], case.place(position)));
    let spoke = answered.len() + absent.refused;

    // Whether a replica follows a leader that does not answer us: that one may have been made the
    // writer.
    let answers = |place: &String| {
        answered
            .iter()
            .any(|(member, _)| place_of(case, *member).as_ref() == Some(place))
    };
    let knows_of_one = answered.iter().any(|(_, facts)| {
        facts.running
            && !facts.primary
            && !facts.unlocked
            && !facts.holder.as_ref().is_some_and(answers)
    });
    let gone = spoke == case.group.members.len() || !knows_of_one;
    let sure = gone
        && (spoke == case.group.members.len() || answered.iter().any(|(_, facts)| facts.unlocked));
    let (description, lost) = match last {
        Some((NodeView::Refused(_), place)) => {
            (format!("the writer {place} refuses connections"), gone)
        }
        Some((NodeView::Answered(Facts::Patroni(facts)), place)) => (
            format!(
                "{place} is no longer the writer ({}), and no other is",
                facts.state
            ),
            gone,
        ),
        Some((_, place)) => (format!("the writer {place} does not answer"), sure),
        None => {
            let members = case.group.members.len();
            (
                format!(
                    "{} of {members} members answer, none the writer",
                    answered.len()
                ),
                sure,
            )
        }
    };

    // If the loss is not certain, the writer may still be running where we cannot see it.
    let (description, then) = if notes.paused != Some(false) && absent.refused > 0 {
        let was = if notes.paused.is_some() {
            "was"
        } else {
            "may have been"
        };
        (
            format!(
                "{description}; Patroni {was} paused, and PostgreSQL may still be running without \
                 it"
            ),
            Standing::Unknown,
        )
    } else if lost && absent.hidden() == 0 {
        (description, Standing::NoQuorum)
    } else {
        (
            format!("{description}{}", absent.bracketed()),
            Standing::Unknown,
        )
    };

    case.in_time(past.leaderless_for(case.now), description, then)
}

/// Address of a member's REST API as Patroni writes it: `host:port`.
fn place_of(case: &Case<'_>, position: usize) -> Option<String> {
    match case.place(position) {
        Endpoint::Http(url) => url
            .host_str()
            .map(|host| format!("{host}:{}", url.port_or_known_default().unwrap_or_default())),
        _ => None,
    }
}

/// Standing of each region while there is a writer.
fn regions(
    case: &Case<'_>,
    past: &mut Past,
    (writer, reported): Server<'_>,
    (verdict, reason): (Standing, &str),
) -> BTreeMap<RegionId, (Standing, String)> {
    let listed = |position: usize| {
        place_of(case, position).is_some_and(|place| {
            reported
                .members
                .iter()
                .any(|member| member.place == place && member.running)
        })
    };

    // If Patroni knows the members by other addresses, its list says nothing about them.
    let list_applies = listed(writer);
    let mut regions = BTreeMap::new();
    for (region, local) in case.group.by_region() {
        let facts = |position: &usize| match &case.round.views[*position] {
            NodeView::Answered(Facts::Patroni(facts)) => Some(facts),
            _ => None,
        };
        let mut heard = local
            .iter()
            .filter_map(|position| Some((*position, facts(position)?)))
            .peekable();
        let standing = if heard.peek().is_some() {
            let in_it = heard.find(|(position, facts)| {
                *position == writer
                    || (facts.running && !facts.primary && (!list_applies || listed(*position)))
            });
            match in_it {
                None => {
                    if list_applies {
                        past.losses
                            .cite(Extent::Region(region), LossProof::MemberList);
                    }
                    let description =
                        "the writer reports that its members have no lease in the store";
                    past.out_of_group(case, (region, &local), description)
                }
                Some((position, facts)) => {
                    if position == writer || !reported.members.is_empty() {
                        past.losses
                            .refute(Extent::Region(region), LossProof::MemberList);
                    }
                    if past.cut_off.remove(&region).is_some() {
                        past.rejoining
                            .insert(region, CatchUp::To(reported.position));
                    }

                    let target = match past.rejoining.get(&region) {
                        Some(CatchUp::To(target)) => *target,
                        _ => 0,
                    };
                    let behind = facts.timeline < reported.timeline || facts.position < target;
                    if position != writer && target > 0 && behind {
                        let description = format!("back, at {} of {target}", facts.position);
                        (Standing::Recovering, description)
                    } else {
                        past.rejoining.remove(&region);
                        (verdict, reason.to_owned())
                    }
                }
            }
        } else {
            standing_without_reports(local.iter().map(|position| &case.round.views[*position]))
        };

        regions.insert(region, standing);
    }

    regions
}
