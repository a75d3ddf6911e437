//! Judging Redis under Sentinels: the Sentinels vote on which server is the master, and the servers
//! may differ from what was voted.
//!
//! Redis itself has no quorum: a master that is cut off takes writes for ever, and they are lost
//! when it is back. The rules, in order:
//! 1. The master is the server that a majority of the configured Sentinels names in one
//!    configuration epoch. Sentinels that do not report reaching a majority themselves do not
//!    count.
//! 2. Quorum: there is such a master, and the server itself reports that it is the master. How many
//!    losses the group can take is the smaller of two numbers: Sentinels above a majority, and
//!    replicas that the master has recently heard from.
//! 3. Another server that reports that it is a master, and takes writes, was left behind. Where the
//!    group lies over several regions, only the region of that server is a split brain, and at
//!    once: what is written there will be lost. Inside one region the group is a split brain, if
//!    that lasts for the time to truth.
//! 4. No majority of Sentinels, but one master that most servers follow: degraded. No other server
//!    would replace it, and nothing is lost yet.
//! 5. Otherwise there is no quorum, after the time to truth, if a majority of the Sentinels reports
//!    that or refuses connections; or if a majority considers the master down, and no server
//!    answers as another master.
//! 6. Unknown: the named master does not answer us; or no master answers, and either a server
//!    denies us or a Sentinel still hears a master that we do not. It may be writing where we
//!    cannot see it.

mod named;
mod regions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub(super) use self::named::master_named;
use self::named::{Named, Sentinel, Server, is_sentinel};
use super::absent::{Absent, Turnout, is_intact, may_have_hidden_quorum, standing_without_answers};
use super::case::Case;
use super::past::Past;
use super::quorum_loss::without_quorum;
use super::{Evidence, Facts, Judgement, NodeView, Standing};
use pointsman_base::Mono;
use pointsman_config::Endpoint;

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct SentinelHistory {
    /// Since when another server has taken writes as a master beside the named one.
    rival_since: Option<Mono>,
}

pub(super) fn judge(case: &Case<'_>, past: &mut Past, notes: &mut SentinelHistory) -> Judgement {
    let views = case.group.members.iter().zip(&case.round.views);
    let votes: Vec<NodeView> = views
        .filter(|(member, _)| is_sentinel(&member.endpoint))
        .map(|(_, view)| view.clone())
        .collect();
    let absent = Absent::count(&votes);
    let voters = votes.len();
    let majority = votes.len() / 2 + 1;
    let sentinels: Vec<Sentinel<'_>> = case.answers(|facts| match facts {
        Facts::Sentinel(facts) => Some(facts),
        _ => None,
    });
    let servers: Vec<Server<'_>> = case.answers(|facts| match facts {
        Facts::Redis(facts) => Some(facts),
        _ => None,
    });
    let named = Named::by_most(&sentinels);
    let agreeing = named.as_ref().map_or(0, |named| named.by.len());
    let agreed = named.as_ref().filter(|named| named.by.len() >= majority);
    let masters: Vec<Server<'_>> = servers
        .iter()
        .filter(|(_, facts)| facts.master && !facts.loading)
        .copied()
        .collect();

    let mut evidence = Evidence {
        voters,
        reached: sentinels.len(),
        agreeing,
        margin: agreeing as i64 - majority as i64,
        leader: named.as_ref().map(|named| named.address.to_owned()),
        term: named.as_ref().map(|named| named.epoch),
        lag_max: lag_max(&servers),
        ..Evidence::default()
    };

    let (verdict, reason) = match (
        agreed,
        agreed.and_then(|named| named.server(case, &servers)),
    ) {
        (Some(named), Some(master)) if master.1.master && !master.1.loading => {
            past.leaderless_since = None;
            if servers_of(case) > 1 {
                evidence.margin = evidence.margin.min(master.1.good_replicas as i64);
            }

            match left_behind(case, notes, master, &masters) {
                Some(other) => {
                    let place = case.place(master.0);
                    let epoch = named.epoch;
                    let description = format!("{place} is the master of epoch {epoch}");
                    (
                        Standing::SplitBrain,
                        format!("{description}, and {other} still takes writes as one"),
                    )
                }
                None => standing_with_master(case, past, named, master, &evidence, &absent),
            }
        }
        (Some(named), Some((position, _))) => {
            let place = case.place(position);
            let description = format!(
                "{place} was made the master of epoch {} but does not act as one",
                named.epoch
            );
            case.in_time(
                past.leaderless_for(case.now),
                description,
                Standing::NoQuorum,
            )
        }
        (Some(named), None) => {
            let description = format!("the master {} does not answer", named.address);
            let hidden = named.is_out_of_sight(case, &servers);
            let then = if hidden {
                Standing::Unknown
            } else {
                Standing::NoQuorum
            };
            case.in_time(past.leaderless_for(case.now), description, then)
        }
        (None, _) => match followed(case, &masters) {
            Some(place) if !sentinels.is_empty() || absent.leaves_no(majority, voters) => {
                past.leaderless_since = None;
                let description = format!("{place} is the master and is followed");
                let description =
                    format!("{description}; {agreeing} of {voters} Sentinels could replace it");
                (Standing::Degraded, description)
            }
            _ if sentinels.is_empty() && !absent.leaves_no(majority, voters) => {
                past.leaderless_since = None;
                standing_without_answers("voter", &absent, &votes)
            }
            _ => {
                let stands =
                    standing_without_master(case, past, &sentinels, &masters, &evidence, &absent);
                match (stands, unseen_master(case, &sentinels, &servers)) {
                    ((Standing::NoQuorum, description), Some(unseen)) if masters.is_empty() => {
                        (Standing::Unknown, format!("{description}; {unseen}"))
                    }
                    (stands, _) => stands,
                }
            }
        },
    };

    let turnout = Turnout::of(voters, sentinels.len());
    if verdict == Standing::NoQuorum && may_have_hidden_quorum(case, &absent, turnout) {
        let (verdict, reason, regions) = without_quorum(case, past, &absent, turnout, reason);
        return Judgement {
            verdict,
            reason,
            evidence,
            regions,
        };
    }

    let regions = match case.group.inside {
        Some(_) => BTreeMap::new(),
        None => regions::stand(case, past, agreed, (verdict, &reason)),
    };
    Judgement {
        verdict,
        reason,
        evidence,
        regions,
    }
}

/// Why a server that does not answer us may be the master; `None` if none may.
fn unseen_master(
    case: &Case<'_>,
    sentinels: &[Sentinel<'_>],
    servers: &[Server<'_>],
) -> Option<String> {
    let mut heard = sentinels.iter().filter_map(Named::heard_by);
    if let Some(named) = heard.find(|named| named.is_out_of_sight(case, servers)) {
        return Some(format!(
            "a Sentinel hears {}, which does not answer us",
            named.address
        ));
    }

    let views = case.group.members.iter().zip(&case.round.views);
    let views = views
        .filter(|(member, _)| !is_sentinel(&member.endpoint))
        .map(|(_, view)| view);
    (Absent::count(views).hidden() > 0)
        .then(|| "a server that does not report its state may be the master".to_owned())
}

fn servers_of(case: &Case<'_>) -> usize {
    case.group
        .members
        .iter()
        .filter(|member| !is_sentinel(&member.endpoint))
        .count()
}

/// Another server that has taken writes as a master for longer than the time to truth. Only inside
/// one region, where that is the loss of the whole group.
fn left_behind<'a>(
    case: &Case<'a>,
    notes: &mut SentinelHistory,
    (master, _): Server<'_>,
    masters: &[Server<'_>],
) -> Option<&'a Endpoint> {
    let other = masters
        .iter()
        .find(|(other, facts)| *other != master && !facts.refuses_writes);
    let Some((other, _)) = other else {
        notes.rival_since = None;
        return None;
    };
    if case.group.inside.is_none() {
        notes.rival_since = None;
        return None;
    }

    let since = *notes.rival_since.get_or_insert(case.now);
    case.has_lasted(since).then(|| case.place(*other))
}

/// Standing of a group whose named master reports that it is the master.
fn standing_with_master(
    case: &Case<'_>,
    past: &mut Past,
    named: &Named<'_>,
    (position, facts): Server<'_>,
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let place = case.place(position);
    if facts.refuses_writes {
        return (
            Standing::ReadOnly,
            format!("{place} is the master and refuses writes: too few replicas"),
        );
    }

    if past.catching_up.is_some() && servers_of(case) > 1 && facts.good_replicas == 0 {
        return (
            Standing::Recovering,
            format!("{place} is the master again; no replica follows yet"),
        );
    }

    past.catching_up = None;
    let description = format!(
        "{} of {} Sentinels name {place} as the master of epoch {}, {} replicas follow",
        evidence.agreeing, evidence.voters, named.epoch, facts.good_replicas
    );
    let has_replica = servers_of(case) == 1 || facts.good_replicas > 0;
    absent.standing_with_margin(has_replica && is_intact(case, evidence), description)
}

/// The only master, if most servers follow it, whatever becomes of the Sentinels.
fn followed<'a>(case: &Case<'a>, masters: &[Server<'_>]) -> Option<&'a Endpoint> {
    let [(position, facts)] = masters else {
        return None;
    };
    let servers = servers_of(case);
    let by_most =
        facts.good_replicas + 1 > servers / 2 && (servers == 1 || facts.good_replicas > 0);
    (by_most && !facts.refuses_writes).then(|| case.place(*position))
}

/// Standing of a group without an agreed master, and without a single master that is followed.
fn standing_without_master(
    case: &Case<'_>,
    past: &mut Past,
    sentinels: &[Sentinel<'_>],
    masters: &[Server<'_>],
    evidence: &Evidence,
    absent: &Absent,
) -> (Standing, String) {
    let Evidence {
        voters, agreeing, ..
    } = *evidence;
    let cut_off = || sentinels.iter().filter(|(_, facts)| !facts.reaches);
    let n = sentinels.len();
    let others = absent.bracketed();
    let spared = voters - (voters / 2 + 1);
    if cut_off().count() + absent.refused <= spared && cut_off().count() < n {
        let missing = sentinels
            .iter()
            .filter(|(_, facts)| facts.reaches && facts.down)
            .count();
        let (description, then) = if masters.is_empty() && missing > voters / 2 {
            (
                format!("{missing} of {voters} Sentinels consider the master down"),
                Standing::NoQuorum,
            )
        } else {
            (
                format!("only {agreeing} of {voters} Sentinels name one master"),
                Standing::Unknown,
            )
        };

        return case.in_time(
            past.leaderless_for(case.now),
            format!("{description}{others}"),
            then,
        );
    }

    let description = match cut_off().next() {
        Some((_, facts)) => {
            let message = facts.description.split('.').next().unwrap_or_default();
            format!("{n} of {voters} Sentinels answer: {message}{others}")
        }
        None => format!(
            "{} of {voters} Sentinels refuse connections",
            absent.refused
        ),
    };

    match n {
        0 if !past.seen_well => past.refused(description),
        _ => case.in_time(
            past.leaderless_for(case.now),
            description,
            Standing::NoQuorum,
        ),
    }
}

fn lag_max(servers: &[Server<'_>]) -> Option<u64> {
    let end = servers.iter().map(|(_, facts)| facts.offset).max()?;
    servers.iter().map(|(_, facts)| end - facts.offset).max()
}
