//! Judges Redis under Sentinels. The Sentinels vote on which server is the master, but the servers
//! may act otherwise.
//!
//! Redis itself has no quorum: a master that is cut off keeps taking writes, and they are lost when
//! it returns. These rules apply in order:
//! 1. The master is the server that a majority of the configured Sentinels names in one
//!    configuration epoch. Sentinels that do not report reaching a majority themselves do not
//!    count.
//! 2. The group has a quorum if there is such a master, and the server itself reports that it is
//!    the master. The margin is the smaller of two numbers: the Sentinels above a majority, and the
//!    replicas that the master has recently heard from.
//! 3. Another server that reports that it is a master, and takes writes, is a stale master. If the
//!    group spans several regions, only the region of that server is a split brain. That applies at
//!    once, because what is written there will be lost. Inside one region the whole group is a
//!    split brain, once the state has lasted for `time_to_truth`.
//! 4. Without a majority of Sentinels, but with one master that most servers follow, the group is
//!    degraded. No other server would replace the master, but nothing is lost yet.
//! 5. Otherwise there is no quorum after `time_to_truth`, if a majority of the Sentinels reports
//!    that or refuses connections. The same holds if a majority considers the master down, and no
//!    server answers as another master.
//! 6. The group is unknown if a master may be writing where we cannot see it. That is the case if
//!    the named master does not answer us. It is also the case if no master answers, and either a
//!    server denies us or a Sentinel still reaches a master that we do not.

mod master;
mod no_agreement;
mod regions;
mod reports;
#[cfg(test)]
mod tests;

use pointsman_base::Mono;

pub(super) use self::master::master_run_id;
use self::master::{NamedMaster, Server};
use self::no_agreement::standing_without_agreement;
use self::reports::{Reports, acts_as_master};
use super::absent::{Turnout, is_intact, may_have_hidden_quorum};
use super::case::Case;
use super::past::Past;
use super::quorum_loss::limit_to_proven_loss;
use super::{Evidence, Judgement, Standing};

/// What is remembered of such a group between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct SentinelHistory {
    /// Since when a second server has taken writes as a master.
    rival_since: Option<Mono>,
}

pub(super) fn judge(case: &Case<'_>, past: &mut Past, history: &mut SentinelHistory) -> Judgement {
    let reports = Reports::collect(case);
    let candidate = NamedMaster::with_most_votes(&reports.sentinels);
    let mut evidence = collect_evidence(&reports, candidate.as_ref());

    let agreed = candidate.filter(|master| master.supporters.len() >= reports.majority());
    let (verdict, reason) = match &agreed {
        Some(master) => {
            standing_with_agreement(case, past, history, &reports, master, &mut evidence)
        }
        None => standing_without_agreement(case, past, &reports, evidence.agreeing),
    };

    let mut judgement = Judgement::of_group(verdict, reason, evidence);
    let turnout = Turnout::simple_majority(reports.voters(), reports.sentinels.len());
    if verdict == Standing::NoQuorum && may_have_hidden_quorum(case, &reports.absent, turnout) {
        limit_to_proven_loss(case, past, &reports.absent, turnout, &mut judgement);
    } else if case.spans_regions() {
        judgement.regions = regions::judge(case, past, agreed.as_ref(), &judgement);
    }

    judgement
}

fn collect_evidence(reports: &Reports<'_>, master: Option<&NamedMaster<'_>>) -> Evidence {
    let agreeing = master.map_or(0, |master| master.supporters.len());
    Evidence {
        voters: reports.voters(),
        reached: reports.sentinels.len(),
        agreeing,
        margin: agreeing as i64 - reports.majority() as i64,
        leader: master.map(|master| master.address.to_owned()),
        term: master.map(|master| master.epoch),
        lag_max: reports.lag_max(),
        ..Evidence::default()
    }
}

/// The standing of a group in which a majority of the Sentinels names the master `named`.
fn standing_with_agreement(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut SentinelHistory,
    reports: &Reports<'_>,
    named: &NamedMaster<'_>,
    evidence: &mut Evidence,
) -> (Standing, String) {
    let Some(master) = named.find_among(case, &reports.servers) else {
        let description = format!("the master {} does not answer", named.address);
        let afterwards = if named.is_out_of_sight(case, &reports.servers) {
            Standing::Unknown
        } else {
            Standing::NoQuorum
        };
        return past.standing_without_leader(case, description, afterwards);
    };

    let endpoint = case.endpoint(master.position);
    let epoch = named.epoch;
    if !acts_as_master(master.facts) {
        let description =
            format!("{endpoint} was made the master of epoch {epoch} but does not act as one");
        return past.standing_without_leader(case, description, Standing::NoQuorum);
    }

    // To survive a loss, the group needs a replica as well as a spare Sentinel.
    past.leaderless_since = None;
    if reports.server_count > 1 {
        evidence.margin = evidence.margin.min(master.facts.good_replicas as i64);
    }

    if let Some(rival) = check_rival_master(case, history, master, &reports.masters) {
        let rival = case.endpoint(rival);
        let reason = format!(
            "{endpoint} is the master of epoch {epoch}, and {rival} still takes writes as one"
        );
        return (Standing::SplitBrain, reason);
    }

    standing_with_master(case, past, reports, master, epoch, evidence)
}

/// The position of a second server that has taken writes as a master for longer than
/// `time_to_truth`. Also records since when it has done so.
///
/// This applies only inside one region. In a group that spans regions, `regions` reports the split
/// brain for the rival's region alone.
fn check_rival_master(
    case: &Case<'_>,
    history: &mut SentinelHistory,
    master: Server<'_>,
    masters: &[Server<'_>],
) -> Option<usize> {
    let rival = masters
        .iter()
        .find(|other| other.position != master.position && !other.facts.refuses_writes);

    if let Some(rival) = rival
        && !case.spans_regions()
    {
        let since = *history.rival_since.get_or_insert(case.now);
        case.has_lasted(since).then_some(rival.position)
    } else {
        history.rival_since = None;
        None
    }
}

/// The standing of a group whose named master acts as the master of `epoch`.
fn standing_with_master(
    case: &Case<'_>,
    past: &mut Past,
    reports: &Reports<'_>,
    master: Server<'_>,
    epoch: u64,
    evidence: &Evidence,
) -> (Standing, String) {
    let endpoint = case.endpoint(master.position);
    if master.facts.refuses_writes {
        let reason = format!("{endpoint} is the master and refuses writes: too few replicas");
        return (Standing::ReadOnly, reason);
    }

    // A group that was lost has recovered only when a replica follows the master again.
    let replicas = master.facts.good_replicas;
    if past.catching_up.is_some() && reports.server_count > 1 && replicas == 0 {
        let reason = format!("{endpoint} is the master again; no replica follows yet");
        return (Standing::Recovering, reason);
    }
    past.catching_up = None;

    let description = format!(
        "{} of {} Sentinels name {endpoint} as the master of epoch {epoch}, {replicas} replicas \
         follow",
        evidence.agreeing, evidence.voters
    );
    let has_enough_replicas = reports.server_count == 1 || replicas > 0;
    reports.absent.standing_with_margin(
        has_enough_replicas && is_intact(case, evidence),
        description,
    )
}
