//! The standing of one region, as seen by its member that reaches the most replicas.

use std::collections::BTreeSet;

use pointsman_base::{Mono, RegionId};

use super::tally::Tally;
use super::view::ReplicaView;
use crate::absent::{Absent, standing_without_reports};
use crate::past::{CatchUp, Past};
use crate::shards::{Found, found};
use crate::{HostId, NodeView, Replication, Standing};

/// The keyspace where Cassandra keeps the roles.
pub(super) const ROLES: &str = "system_auth";

pub(super) fn stands(
    view_of_ring: &ReplicaView<'_>,
    past: &mut Past,
    region: RegionId,
    local: &[usize],
) -> (Standing, String, Option<Tally>) {
    let case = &view_of_ring.case;
    let coordinators: Vec<usize> = local
        .iter()
        .copied()
        .filter(|member| view_of_ring.answered.contains_key(member))
        .collect();
    let tally = if coordinators.is_empty() {
        // No member there answers. Others may still hear them, and ranges that are not kept there
        // may continue.
        view_of_ring.tally(None, local)
    } else {
        coordinators
            .iter()
            .filter_map(|member| view_of_ring.tally(Some(*member), local))
            .min_by_key(Tally::badness)
    };

    let absent = Absent::count(case.views_of(local)).describe();
    let absent = if absent.is_empty() {
        absent
    } else {
        format!("; {absent}")
    };
    let noun = "token ranges";
    let lost_max = view_of_ring.options.parts_lost_max;
    let lost = tally
        .as_ref()
        .map(|tally| found(&tally.shards, noun, lost_max));
    let worst_case = tally
        .as_ref()
        .map(|tally| found(&tally.worst_case, noun, lost_max));

    if let (Some(Found::TooMany(description)), Some(tally)) = (&lost, &tally) {
        let began = *past.cut_off.entry(region).or_insert(case.now);
        let all = tally.shards.lost == tally.shards.total;
        if all && let Some(member) = view_of_ring.proven(&coordinators, Some(began)) {
            let description = format!(
                "a read passes through {}, though {description}",
                case.place(member)
            );
            return (Standing::Degraded, description, Some(tally.clone()));
        }

        let description = format!("{description} at {}{absent}", view_of_ring.levels());
        let (standing, description) = lost_since(view_of_ring, past, region, began, description);
        return (standing, description, Some(tally.clone()));
    }

    let refuses = |view: &NodeView| matches!(view, NodeView::Refused(_));
    if tally.is_none() && past.seen_well && case.round.views.iter().all(refuses) {
        // The cluster is lost whichever ranges there are.
        let began = *past.cut_off.entry(region).or_insert(case.now);
        let description = format!(
            "all {} members refuse connections",
            case.group.members.len()
        );
        let (standing, description) = lost_since(view_of_ring, past, region, began, description);
        return (standing, description, None);
    }

    if view_of_ring.disproved(&coordinators) {
        past.rejoining.insert(region, CatchUp::ToBeSeen);
        let description = format!(
            "{} of {} members answer, but {}",
            coordinators.len(),
            local.len(),
            view_of_ring.notes.error
        );
        return (Standing::NoQuorum, description, tally);
    }

    let doubt = match worst_case {
        Some(Found::TooMany(description)) => Some(format!(
            "if the members in doubt are down, {description} at {}",
            view_of_ring.levels()
        )),
        None => Some(
            "no majority of the members reports the same ring with the configured keyspaces"
                .to_owned(),
        ),
        _ => None,
    };

    if let Some(doubt) = doubt {
        past.cut_off.entry(region).or_insert(case.now);
        if let Some(member) = view_of_ring.proven(&coordinators, None) {
            past.cut_off.remove(&region);
            let description = format!("a read passes through {}{absent}", case.place(member));
            return (Standing::Degraded, description, tally);
        }

        if tally.is_some() && view_of_ring.all_locked_out(&coordinators) {
            past.rejoining.insert(region, CatchUp::ToBeSeen);
            let description = format!(
                "its members accept no logins, because replicas of the roles are missing; {doubt}"
            );
            return (Standing::NoQuorum, description, tally);
        }

        return (Standing::Unknown, format!("{doubt}{absent}"), tally);
    }

    past.cut_off.remove(&region);
    if coordinators.is_empty() {
        let (standing, description) =
            standing_without_reports(local.iter().map(|member| &case.round.views[*member]));
        return (standing, description, tally);
    }

    let hints = view_of_ring.hints(local);
    if past.rejoining.contains_key(&region) && hints > 0 {
        let description = format!(
            "its members are back; {hints} hint files with writes that they missed are still to be \
             delivered"
        );
        return (Standing::Recovering, description, tally);
    }

    past.rejoining.remove(&region);
    let whole = format!(
        "{} of {} members answer{absent}",
        coordinators.len(),
        local.len()
    );
    match lost {
        Some(Found::Some(description)) => (
            Standing::Degraded,
            format!("{description} at {}; {whole}", view_of_ring.levels()),
            tally,
        ),
        _ => (
            Standing::Quorum,
            format!("every token range has {}; {whole}", view_of_ring.levels()),
            tally,
        ),
    }
}

/// Standing of a region that has lost more ranges than is tolerated since `began`: electing for the
/// time to truth, then lost, and to catch up before it counts as back.
fn lost_since(
    view_of_ring: &ReplicaView<'_>,
    past: &mut Past,
    region: RegionId,
    began: Mono,
    description: String,
) -> (Standing, String) {
    let stands = view_of_ring.case.in_time(
        view_of_ring.case.now.since(began),
        description,
        Standing::NoQuorum,
    );
    if stands.0 == Standing::NoQuorum {
        past.rejoining.insert(region, CatchUp::ToBeSeen);
    }

    stands
}

/// Evidence from reads and logins.
impl ReplicaView<'_> {
    /// The consistency levels of the keyspaces, such as "LOCAL_QUORUM".
    fn levels(&self) -> String {
        let levels: BTreeSet<&str> = self
            .options
            .keyspaces
            .values()
            .map(|keyspace| keyspace.level.as_str())
            .collect();
        levels.into_iter().collect::<Vec<_>>().join(", ")
    }

    /// The one of these members through which a read has passed recently, and later than `after`.
    /// Recently means within one turn of all members, or within the time to truth if that is
    /// longer.
    fn proven(&self, local: &[usize], after: Option<Mono>) -> Option<usize> {
        let turn = self.case.cluster.schedule.interval * (self.case.group.members.len() as u32 + 1);
        let within = turn.max(self.case.cluster.time_to_truth);
        local.iter().copied().find(|member| {
            let passed = self.notes.passed.get(member);
            passed.is_some_and(|at| {
                self.case.ended().since(*at) <= within && after.is_none_or(|after| *at > after)
            })
        })
    }

    /// Whether reads have failed for longer than the time to truth through each of these members
    /// that answers.
    fn disproved(&self, local: &[usize]) -> bool {
        let answering = local
            .iter()
            .copied()
            .filter(|member| self.answered.contains_key(member));
        self.notes
            .proofs
            .fail_among(&self.case, answering)
            .is_some()
    }

    /// Whether, for longer than the time to truth, none of these members could authenticate us,
    /// although the roles have at least three replicas everywhere: at least two of these must be
    /// gone then.
    fn all_locked_out(&self, local: &[usize]) -> bool {
        let roles = self
            .notes
            .ring
            .as_ref()
            .and_then(|ring| ring.keyspaces.get(ROLES));
        let safe = match roles {
            Some(Replication::Simple(n)) => *n >= 3,
            Some(Replication::ByDatacenter(each)) => {
                each.values().all(|n| *n >= 3 || *n == 0) && each.values().any(|n| *n > 0)
            }
            _ => false,
        };

        safe && self.lasting(local, |member| self.notes.locked_out.get(member).copied())
    }

    fn lasting(&self, local: &[usize], since: impl Fn(&usize) -> Option<Mono>) -> bool {
        let answering = local
            .iter()
            .filter(|member| self.answered.contains_key(member));
        let since: Option<Vec<Mono>> = answering.map(since).collect();
        let first = since.and_then(|since| since.into_iter().min());
        first.is_some_and(|first| self.case.has_lasted(first))
    }

    /// Number of hint files that other nodes keep for members of a region that answer again.
    fn hints(&self, local: &[usize]) -> u64 {
        let back = local
            .iter()
            .filter(|member| self.answered.contains_key(member));
        let back: BTreeSet<HostId> = back.filter_map(|member| self.host(*member)).collect();
        let hints = self.answered.values().flat_map(|facts| &facts.hints);
        hints
            .filter(|(host, _)| back.contains(host))
            .map(|(_, files)| files)
            .sum()
    }
}
