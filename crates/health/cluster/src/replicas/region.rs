//! The standing of one region, as seen by its member that reaches the most replicas.

use std::collections::BTreeSet;

use pointsman_base::{Mono, RegionId};

use super::tally::Tally;
use super::view::ReplicaView;
use crate::absent::{Absent, standing_without_reports};
use crate::past::{CatchUp, Past};
use crate::shards::{PartsState, classify_parts};
use crate::{HostId, NodeView, Shards, Standing};

/// Judges the region whose members are at the positions `local`. `tally` is the best count of token
/// ranges among them; `None` if the ranges are not known.
pub(super) fn judge(
    view: &ReplicaView<'_>,
    past: &mut Past,
    region: RegionId,
    local: &[usize],
    tally: Option<&Tally>,
) -> (Standing, String) {
    let judge = RegionJudge {
        view,
        region,
        local,
        coordinators: view.answering(local).collect(),
        absent_suffix: Absent::count(view.case.views_of(local)).after_semicolon(),
    };
    let (standing, reason) = judge.standing(past, tally);

    // After a restart of this site, every heartbeat looks recent because it is seen for the first
    // time. That must not end a proven loss.
    if standing.serves() && past.losses.includes(region) && view.has_untested_heartbeat() {
        let reason = "it was lost, and not all heartbeats have been seen to advance since";
        return (Standing::Unknown, reason.to_owned());
    }

    (standing, reason)
}

/// One region in one round.
struct RegionJudge<'a> {
    view: &'a ReplicaView<'a>,
    region: RegionId,
    /// The positions of the region's members.
    local: &'a [usize],
    /// The positions of the region's members that answer.
    coordinators: Vec<usize>,
    /// The members that do not answer, as text to append to a reason.
    absent_suffix: String,
}

impl RegionJudge<'_> {
    fn standing(&self, past: &mut Past, tally: Option<&Tally>) -> (Standing, String) {
        let Some(tally) = tally else {
            return self.standing_without_ring(past);
        };

        let tolerated_loss = match self.classify(&tally.shards) {
            PartsState::TooManyLost(description) => {
                return self.standing_with_lost_ranges(past, &tally.shards, &description);
            }
            PartsState::Degraded(description) => Some(description),
            PartsState::Healthy => None,
        };

        // Failing reads disprove even a ring that looks complete.
        if self.view.are_reads_failing(&self.coordinators) {
            return self.standing_with_failing_reads(past);
        }

        if let PartsState::TooManyLost(description) = self.classify(&tally.worst_case) {
            return self.standing_with_doubtful_ranges(past, &description);
        }

        self.standing_with_enough_ranges(past, tolerated_loss)
    }

    /// The standing of a region while the token ranges are not known.
    fn standing_without_ring(&self, past: &mut Past) -> (Standing, String) {
        let case = &self.view.case;

        // If every member of the cluster is dead, it does not matter which ranges there are.
        if past.was_seen_working && case.round.views.iter().all(NodeView::is_refused) {
            let lost_since = past.mark_cut_off(self.region, case.now);
            let description = format!(
                "all {} members refuse connections",
                case.group.members.len()
            );
            return self.electing_then_lost(past, lost_since, description);
        }

        if self.view.are_reads_failing(&self.coordinators) {
            return self.standing_with_failing_reads(past);
        }
        if let Some(standing) = self.resolve_doubt_by_read(past) {
            return standing;
        }

        let doubt =
            "no majority of the members reports the same ring with the configured keyspaces";
        (Standing::Unknown, format!("{doubt}{}", self.absent_suffix))
    }

    /// The standing of a region that has lost more ranges than is tolerated.
    fn standing_with_lost_ranges(
        &self,
        past: &mut Past,
        ranges: &Shards,
        description: &str,
    ) -> (Standing, String) {
        let case = &self.view.case;
        let lost_since = past.mark_cut_off(self.region, case.now);

        // A read goes through only one range, so it excuses no other. But if all ranges are
        // reported as lost, a read that has passed since proves the reports wrong.
        if ranges.lost == ranges.total
            && let Some(member) = self
                .view
                .find_passed_read(&self.coordinators, Some(lost_since))
        {
            let endpoint = case.endpoint(member);
            let reason = format!("a read passes through {endpoint}, though {description}");
            return (Standing::Degraded, reason);
        }

        let description = format!("{description} at {}{}", self.levels(), self.absent_suffix);
        self.electing_then_lost(past, lost_since, description)
    }

    fn standing_with_failing_reads(&self, past: &mut Past) -> (Standing, String) {
        past.rejoining.insert(self.region, CatchUp::Undetermined);

        let reason = format!(
            "{} of {} members answer, but {}",
            self.coordinators.len(),
            self.local.len(),
            self.view.history.read_error
        );
        (Standing::NoQuorum, reason)
    }

    /// The standing of a region that has lost too many ranges if the replicas in doubt are down.
    fn standing_with_doubtful_ranges(
        &self,
        past: &mut Past,
        description: &str,
    ) -> (Standing, String) {
        if let Some(standing) = self.resolve_doubt_by_read(past) {
            return standing;
        }

        let doubt = format!(
            "if the members in doubt are down, {description} at {}",
            self.levels()
        );
        if self.view.do_logins_prove_loss(&self.coordinators) {
            past.rejoining.insert(self.region, CatchUp::Undetermined);
            let reason = format!(
                "its members accept no logins, because replicas of the roles are missing; {doubt}"
            );
            return (Standing::NoQuorum, reason);
        }

        (Standing::Unknown, format!("{doubt}{}", self.absent_suffix))
    }

    /// `degraded` if a recent read shows that a region in doubt works. Otherwise the time in doubt
    /// counts towards a later loss.
    fn resolve_doubt_by_read(&self, past: &mut Past) -> Option<(Standing, String)> {
        let case = &self.view.case;
        let Some(member) = self.view.find_passed_read(&self.coordinators, None) else {
            past.mark_cut_off(self.region, case.now);
            return None;
        };

        past.cut_off.remove(&self.region);
        let endpoint = case.endpoint(member);
        let reason = format!("a read passes through {endpoint}{}", self.absent_suffix);
        Some((Standing::Degraded, reason))
    }

    /// The standing of a region that has enough ranges even if the replicas in doubt are down.
    /// `tolerated_loss` describes the ranges that are lost or critical, if there are any.
    fn standing_with_enough_ranges(
        &self,
        past: &mut Past,
        tolerated_loss: Option<String>,
    ) -> (Standing, String) {
        past.cut_off.remove(&self.region);
        if self.coordinators.is_empty() {
            return standing_without_reports(&self.view.case, self.local);
        }

        let hints = self.count_hint_files();
        if past.rejoining.contains_key(&self.region) && hints > 0 {
            let reason = format!(
                "its members are back; {hints} hint files with writes that they missed are still \
                 to be delivered"
            );
            return (Standing::Recovering, reason);
        }
        past.rejoining.remove(&self.region);

        let levels = self.levels();
        let turnout = format!(
            "{} of {} members answer{}",
            self.coordinators.len(),
            self.local.len(),
            self.absent_suffix
        );
        match tolerated_loss {
            Some(description) => (
                Standing::Degraded,
                format!("{description} at {levels}; {turnout}"),
            ),
            None => (
                Standing::Quorum,
                format!("every token range has {levels}; {turnout}"),
            ),
        }
    }

    /// `electing` until `time_to_truth` has passed since `lost_since`, and then `no_quorum`. A
    /// region that gets that far must catch up before it counts as recovered.
    fn electing_then_lost(
        &self,
        past: &mut Past,
        lost_since: Mono,
        description: String,
    ) -> (Standing, String) {
        let case = &self.view.case;
        let (standing, reason) =
            case.electing_then(case.now.since(lost_since), description, Standing::NoQuorum);
        if standing == Standing::NoQuorum {
            past.rejoining.insert(self.region, CatchUp::Undetermined);
        }

        (standing, reason)
    }

    fn classify(&self, ranges: &Shards) -> PartsState {
        classify_parts(ranges, "token ranges", self.view.options.parts_lost_max)
    }

    /// The consistency levels of the keyspaces, such as "LOCAL_QUORUM".
    fn levels(&self) -> String {
        let keyspaces = self.view.options.keyspaces.values();
        let levels: BTreeSet<&str> = keyspaces.map(|keyspace| keyspace.level.as_str()).collect();
        Vec::from_iter(levels).join(", ")
    }

    /// The number of hint files that other nodes keep for the region's answering members.
    fn count_hint_files(&self) -> u64 {
        let hosts: BTreeSet<HostId> = self
            .coordinators
            .iter()
            .filter_map(|member| self.view.host_of(*member))
            .collect();

        self.view
            .answered
            .values()
            .flat_map(|facts| &facts.hints)
            .filter(|(host, _)| hosts.contains(host))
            .map(|(_, files)| files)
            .sum()
    }
}
