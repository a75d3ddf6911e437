//! What is remembered of any group between rounds, whatever its family.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};

use super::Standing;
use super::absent::lost_unless_unobservable;
use super::case::Case;
use super::losses::Losses;
use super::member_report::MemberHistory;

/// The history that the judges of all families share.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Past {
    /// The group has been seen with a quorum. If it never was, a wrong address is more likely than
    /// a lost group.
    pub(super) was_seen_working: bool,
    /// Since when the group has had no working leader or writer.
    pub(super) leaderless_since: Option<Mono>,
    /// Set when the group is found unable to commit. The group must then catch up before it counts
    /// as recovered.
    pub(super) catching_up: Option<CatchUp>,
    /// Regions whose voters have fallen out of the group, and since when.
    pub(super) cut_off: BTreeMap<RegionId, Mono>,
    /// Regions whose voters are back in the group and must catch up first.
    pub(super) rejoining: BTreeMap<RegionId, CatchUp>,
    /// The losses whose end is not proven yet.
    pub(super) losses: Losses,
    /// The last answer of each voter, by position.
    pub(super) members: Vec<MemberHistory>,
    /// When the newest round would be judged differently without new facts.
    pub(super) decides_at: Option<Mono>,
}

/// How far the log must be applied before a group or region counts as recovered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CatchUp {
    /// The target is not known yet. It is the end of the log when the quorum is seen again.
    Undetermined,
    /// Up to this index.
    To(u64),
}

impl CatchUp {
    /// The index to reach, given that the log currently ends at `log_end`.
    pub(super) fn target(self, log_end: u64) -> u64 {
        match self {
            Self::To(index) => index,
            Self::Undetermined => log_end,
        }
    }
}

impl Past {
    /// A copy for a new configuration, in which regions may have other IDs.
    pub(super) fn renumbered(&self, new_id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        Self {
            cut_off: renumber_keys(&self.cut_off, &new_id),
            rejoining: renumber_keys(&self.rejoining, &new_id),
            losses: self.losses.renumbered(&new_id),
            members: self.members.clone(),
            ..*self
        }
    }

    /// How long there has been no leader. The first call starts the timer.
    pub(super) fn leaderless_for(&mut self, now: Mono) -> Duration {
        now.since(*self.leaderless_since.get_or_insert(now))
    }

    /// Records that a region is cut off, and returns since when it has been.
    pub(super) fn mark_cut_off(&mut self, region: RegionId, now: Mono) -> Mono {
        *self.cut_off.entry(region).or_insert(now)
    }

    /// The standing of a group without a working leader or writer. It is `electing` until
    /// `time_to_truth` has passed, and `afterwards` from then on.
    pub(super) fn standing_without_leader(
        &mut self,
        case: &Case<'_>,
        description: String,
        afterwards: Standing,
    ) -> (Standing, String) {
        case.electing_then(self.leaderless_for(case.now), description, afterwards)
    }

    /// The standing of a group in which too many members refuse connections for a quorum. The group
    /// is lost, unless it was never seen with a quorum: its address may then be wrong.
    pub(super) fn standing_with_refusals(&self, description: String) -> (Standing, String) {
        if self.was_seen_working {
            return (Standing::NoQuorum, description);
        }

        let reason = format!("{description}; it was never seen working: is the address right?");
        (Standing::Unknown, reason)
    }

    /// The standing of a region whose members `local` are out of a working group. The region is
    /// lost unless they return within `time_to_truth`.
    pub(super) fn standing_out_of_group(
        &mut self,
        case: &Case<'_>,
        region: RegionId,
        local: &[usize],
        description: &str,
    ) -> (Standing, String) {
        let cut_off_for = case.now.since(self.mark_cut_off(region, case.now));
        let (standing, description) =
            case.electing_then(cut_off_for, description.to_owned(), Standing::NoQuorum);

        if standing == Standing::NoQuorum {
            standing_of_isolated_region(case, local, &description)
        } else {
            (standing, description)
        }
    }

    /// The standing of a region through whose voters `local` the quorum probes have failed for
    /// `span`. The voters may claim to be in the working group, but they are cut off and have not
    /// noticed yet.
    pub(super) fn standing_with_failing_probes(
        &mut self,
        case: &Case<'_>,
        region: RegionId,
        local: &[usize],
        span: &str,
    ) -> (Standing, String) {
        let description =
            format!("requests that need a quorum have failed through its voters for {span}");
        self.standing_when_cut_off(case, region, local, &description)
    }

    /// The standing of a region that is already proven to be cut off from a working group.
    pub(super) fn standing_when_cut_off(
        &mut self,
        case: &Case<'_>,
        region: RegionId,
        local: &[usize],
        description: &str,
    ) -> (Standing, String) {
        self.mark_cut_off(region, case.now);
        standing_of_isolated_region(case, local, description)
    }

    /// Records that a region is in the group. If the region was out for longer than
    /// `time_to_truth`, it must first catch up with `log_end`, the current end of the group's log.
    pub(super) fn mark_in_group(
        &mut self,
        case: &Case<'_>,
        region: RegionId,
        log_end: Option<u64>,
    ) {
        if let Some(cut_off_since) = self.cut_off.remove(&region)
            && case.has_lasted(cut_off_since)
        {
            let catch_up = log_end.map_or(CatchUp::Undetermined, CatchUp::To);
            self.rejoining.insert(region, catch_up);
        }
    }
}

/// The standing of a region that is proven to be out of a working group.
fn standing_of_isolated_region(
    case: &Case<'_>,
    local: &[usize],
    description: &str,
) -> (Standing, String) {
    let description = format!("{description}; the rest of the group is working");
    lost_unless_unobservable(case, local, description)
}

/// Copies a map with new region IDs. Regions without a new ID are dropped.
fn renumber_keys<T: Copy>(
    by_region: &BTreeMap<RegionId, T>,
    new_id: impl Fn(RegionId) -> Option<RegionId>,
) -> BTreeMap<RegionId, T> {
    by_region
        .iter()
        .filter_map(|(region, value)| Some((new_id(*region)?, *value)))
        .collect()
}
