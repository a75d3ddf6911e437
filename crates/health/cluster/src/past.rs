//! What is remembered of any group between rounds, whatever its family.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};

use super::Standing;
use super::absent::{Absent, lost_unless_hidden};
use super::case::Case;
use super::losses::Losses;
use super::member_report::MemberHistory;

/// What judging the next round of any group depends on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Past {
    /// It was seen with a quorum. If a group never was, its address is more likely wrong than the
    /// group lost.
    pub(super) seen_well: bool,
    /// Since when no member names a leader, or none is the writer.
    pub(super) leaderless_since: Option<Mono>,
    /// Set while the last certain finding is that the group cannot commit: it must catch up before
    /// it counts as back.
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

/// How far the log must be applied before a group or region counts as back.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CatchUp {
    /// Up to where the leader's log ends when the quorum is seen again.
    ToBeSeen,
    /// Up to this index.
    To(u64),
}

impl CatchUp {
    /// The index to reach, now that the log is seen to end at `end`.
    pub(super) fn target(self, end: u64) -> u64 {
        match self {
            Self::To(index) => index,
            Self::ToBeSeen => end,
        }
    }
}

impl Past {
    /// The same under another configuration, where regions may have other ids.
    pub(super) fn renumbered(&self, id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        Self {
            cut_off: self
                .cut_off
                .iter()
                .filter_map(|(region, since)| Some((id(*region)?, *since)))
                .collect(),
            rejoining: self
                .rejoining
                .iter()
                .filter_map(|(region, to)| Some((id(*region)?, *to)))
                .collect(),
            losses: self.losses.renumbered(&id),
            members: self.members.clone(),
            ..*self
        }
    }

    /// How long there has been no leader, counting from the first round that said so.
    pub(super) fn leaderless_for(&mut self, now: Mono) -> Duration {
        now.since(*self.leaderless_since.get_or_insert(now))
    }

    /// Standing of a group in which too many members refuse connections for a quorum. It is lost,
    /// or unknown if it was never seen with a quorum, since its address may be wrong.
    pub(super) fn refused(&self, description: String) -> (Standing, String) {
        if self.seen_well {
            (Standing::NoQuorum, description)
        } else {
            (
                Standing::Unknown,
                format!("{description}; it was never seen working: is the address right?"),
            )
        }
    }

    /// Standing of a region whose members are out of a working group: lost, unless they are back
    /// within the time to truth.
    pub(super) fn out_of_group(
        &mut self,
        case: &Case<'_>,
        (region, local): (RegionId, &[usize]),
        description: &str,
    ) -> (Standing, String) {
        let since = *self.cut_off.entry(region).or_insert(case.now);
        let (standing, description) = case.in_time(
            case.now.since(since),
            description.to_owned(),
            Standing::NoQuorum,
        );
        match standing {
            Standing::NoQuorum => lost_alone(case, local, &description),
            _ => (standing, description),
        }
    }

    /// Standing of a region whose voters all claim to be in a working group, while operations that
    /// need a quorum have failed through them for `span`: they are cut off, and have not noticed
    /// yet.
    pub(super) fn failing_alone(
        &mut self,
        case: &Case<'_>,
        (region, local): (RegionId, &[usize]),
        span: &str,
    ) -> (Standing, String) {
        self.cut_off.entry(region).or_insert(case.now);
        lost_alone(
            case,
            local,
            &format!("requests that need a quorum have failed through its voters for {span}"),
        )
    }

    /// Notes that a region is in the group again. If it was out for longer than an election takes,
    /// it must first catch up with `end`, where the group's log ends now.
    pub(super) fn back_in_group(&mut self, case: &Case<'_>, region: RegionId, end: Option<u64>) {
        if self
            .cut_off
            .remove(&region)
            .is_some_and(|since| case.has_lasted(since))
        {
            self.rejoining
                .insert(region, end.map_or(CatchUp::ToBeSeen, CatchUp::To));
        }
    }
}

/// Standing of a region that is out of a working group.
fn lost_alone(case: &Case<'_>, local: &[usize], description: &str) -> (Standing, String) {
    let there = Absent::count(case.views_of(local));
    lost_unless_hidden(
        &there,
        format!("{description}; the rest of the group is working"),
    )
}
