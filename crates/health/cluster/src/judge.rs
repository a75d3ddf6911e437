//! Judges one round: calls the judge of the system's family, and applies the rules for all
//! families.

use std::borrow::Cow;
use std::cell::Cell;

use pointsman_base::{Mono, legible};
use pointsman_config::{Cluster, Group, SystemFamily};

use super::case::Case;
use super::memory::{Family, Memory};
use super::past::CatchUp;
use super::{
    Judgement, Round, canary, component, database, horizons, member_report, patroni, peers, raft,
    replicas, sentinel, shards,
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

    let unified = horizons::unify_names(round);
    let round = unified.as_ref().unwrap_or(round);

    // The round is dated by its last answer. Otherwise the timeout of a frozen member would delay
    // the start of `time_to_truth`.
    let decides_at = Cell::new(None);
    let configured = Case {
        cluster,
        group,
        round,
        now: now - round.waited,
        decides_at: &decides_at,
    };

    // A server that is configured under several names is judged only once.
    let have_members_changed = duplicates.record(round);
    if have_members_changed {
        // The family's history is keyed by position among the judged members.
        *family = Family::default();
    }
    let deduplicated = duplicates.deduplicate(group, round);
    let case = match &deduplicated {
        Some((group, round)) => Case {
            group,
            round,
            ..configured
        },
        None => configured,
    };

    let mut judgement = match cluster.kind.profile().family {
        SystemFamily::Raft => raft::judge(&case, past, family.raft()),
        SystemFamily::Peers => peers::judge(&case, past, family.peers()),
        SystemFamily::Component => component::judge(&case, past, family.component()),
        SystemFamily::Patroni => patroni::judge(&case, past, family.patroni()),
        SystemFamily::Database(_) => {
            let clues = clues.with_positions_in(group, case.group);
            database::judge(&case, past, family.writer(), &clues)
        }
        SystemFamily::Sentinel => sentinel::judge(&case, past, family.sentinel()),
        SystemFamily::Replicas(options) => replicas::judge(options, &case, past, family.replicas()),
        SystemFamily::Canary => canary::judge(&case, past),
    };
    shards::judge_parts(&case, parts, &mut past.losses, &mut judgement);

    member_report::record_round(&Case { now, ..configured }, &mut past.members);
    if judgement.verdict.serves() {
        past.was_seen_working = true;
    } else if judgement.verdict.is_lost() {
        past.catching_up = Some(CatchUp::Undetermined);
    }
    past.decides_at = decides_at.get();

    duplicates.complete_judgement(&mut judgement, &configured, case.group);
    fill_in_missing_regions(&mut judgement, group);
    past.losses.apply_round(&configured, &mut judgement);
    escape_member_text(&mut judgement);
    judgement
}

/// Gives the group's standing to each region that the judge has not judged separately.
fn fill_in_missing_regions(judgement: &mut Judgement, group: &Group) {
    for member in &group.members {
        judgement
            .regions
            .entry(member.region)
            .or_insert_with(|| (judgement.verdict, judgement.reason.clone()));
    }
}

/// Escapes text that comes from the members: leader names, states and errors.
fn escape_member_text(judgement: &mut Judgement) {
    let texts = judgement
        .regions
        .values_mut()
        .map(|(_, reason)| reason)
        .chain([&mut judgement.reason])
        .chain(&mut judgement.evidence.leader);

    for text in texts {
        if let Cow::Owned(escaped) = legible(text) {
            *text = escaped;
        }
    }
}
