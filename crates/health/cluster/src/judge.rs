//! One judgement per round.

use std::borrow::Cow;
use std::cell::Cell;

use pointsman_base::{Mono, legible};
use pointsman_config::{Cluster, Group, SystemFamily};

use super::case::Case;
use super::memory::{Family, Memory};
use super::past::CatchUp;
use super::{
    Judgement, Round, Standing, canary, component, database, horizons, member_report, patroni,
    peers, raft, replicas, sentinel, shards,
};

/// Judges a group by the results of one round. The evidence omits the report of each voter: see
/// [`Memory::member_reports`].
pub fn judge(
    cluster: &Cluster,
    group: &Group,
    round: &Round,
    memory: &mut Memory,
    now: Mono,
) -> Judgement {
    let Memory {
        past,
        family,
        parts,
        duplicates,
        clues,
    } = memory;
    let unified = horizons::unified(round);
    let round = unified.as_ref().unwrap_or(round);
    if duplicates.note(round) {
        // The family's history is keyed by position among the judged members, which has changed.
        *family = Family::default();
    }

    let decides_at = Cell::new(None);
    let all = Case {
        cluster,
        group,
        round,
        now: now - round.waited,
        decides_at: &decides_at,
    };
    let once = duplicates.once(group, round);
    let case = match &once {
        Some((group, round)) => Case {
            group,
            round,
            ..all
        },
        None => all,
    };

    let mut judgement = match cluster.kind.profile().family {
        SystemFamily::Raft => raft::judge(&case, past, family.raft()),
        SystemFamily::Peers => peers::judge(&case, past, family.peers()),
        SystemFamily::Component => component::judge(&case, past, family.component()),
        SystemFamily::Patroni => patroni::judge(&case, past, family.patroni()),
        SystemFamily::Database => database::judge(
            &case,
            past,
            family.writer(),
            &clues.among(group, case.group),
        ),
        SystemFamily::Sentinel => sentinel::judge(&case, past, family.sentinel()),
        SystemFamily::Replicas(options) => replicas::judge(options, &case, past, family.replicas()),
        SystemFamily::Canary => canary::judge(&case, past),
    };

    shards::weigh(&case, parts, &mut past.losses, &mut judgement);
    member_report::record_round(&Case { now, ..all }, &mut past.members);
    match judgement.verdict {
        Standing::Quorum | Standing::Degraded => past.seen_well = true,
        Standing::NoQuorum | Standing::ReadOnly | Standing::SplitBrain => {
            past.catching_up = Some(CatchUp::ToBeSeen);
        }
        _ => {}
    }

    past.decides_at = decides_at.get();
    duplicates.add_to(&mut judgement, &all, case.group);

    // A region that lies outside the judged ones has the group's own standing.
    for member in &group.members {
        judgement
            .regions
            .entry(member.region)
            .or_insert_with(|| (judgement.verdict, judgement.reason.clone()));
    }

    past.losses.settle(&all, &mut judgement);
    legible_judgement(judgement)
}

/// Escapes text that comes from the members: leader names, states and errors.
fn legible_judgement(mut judgement: Judgement) -> Judgement {
    let regions = judgement.regions.values_mut().map(|(_, reason)| reason);
    for description in regions
        .chain([&mut judgement.reason])
        .chain(&mut judgement.evidence.leader)
    {
        if let Cow::Owned(fit) = legible(description) {
            *description = fit;
        }
    }

    judgement
}
