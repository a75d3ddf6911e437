//! Keeps a proven loss until a recovery is proven.
//!
//! The judges look at one round, and call a group working if nothing in that round says otherwise.
//! That is wrong after a loss, because the evidence may only have become unavailable: the quorum
//! probe is denied, the list of parts cannot be read, or the member that reported its isolation has
//! crashed. The region would get its clients back, and a waiting failover would be cancelled.
//!
//! So each loss is remembered together with what proved it, and the same source must refute it.
//! Until then a standing that would serve is `unknown`, and its reason names what is missing. Other
//! sources are not demanded: a quorum probe that never worked must not keep a recovered region out.

mod claims;
mod extent;
mod proof;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::RegionId;

use self::claims::{Claims, reports_connection};
pub(super) use self::extent::Extent;
pub use self::proof::LossProof;
use super::case::Case;
use super::{Judgement, LinearizableResult, NodeView, Standing};

/// The losses of a group and of its regions whose end is not proven yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Losses {
    open: BTreeMap<Extent, OpenLoss>,
    /// The proofs that the judges have cited in the current round.
    cited: Vec<(Extent, LossProof)>,
    claims: Claims,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct OpenLoss {
    /// Empty if the members' own reports proved the loss. The judges require such reports for a
    /// recovery anyway.
    proofs: BTreeSet<LossProof>,
    /// The newest quorum probe through the lost members has failed.
    is_probe_failing: bool,
}

impl Losses {
    /// Records why this round may show a loss. The proof counts only if the round is judged as a
    /// loss.
    pub(super) fn cite(&mut self, extent: Extent, proof: LossProof) {
        self.cited.push((extent, proof));
    }

    /// Records that the source of a proof now shows the opposite. For the group, this applies to
    /// its regions too.
    pub(super) fn refute(&mut self, extent: Extent, proof: LossProof) {
        for (lost, loss) in &mut self.open {
            if extent.covers(*lost) {
                loss.proofs.remove(&proof);
            }
        }
    }

    /// Restores a loss that an earlier process or configuration has proven.
    pub(super) fn resume(&mut self, region: RegionId, proofs: &BTreeSet<LossProof>) {
        let is_regional = proofs.contains(&LossProof::Isolation);
        let extent = if is_regional {
            Extent::Region(region)
        } else {
            Extent::Group
        };
        self.open.entry(extent).or_default().proofs.extend(proofs);
    }

    /// Whether a region is lost, alone or with its group.
    pub(super) fn includes(&self, region: RegionId) -> bool {
        self.open.contains_key(&Extent::Group) || self.open.contains_key(&Extent::Region(region))
    }

    /// Whether some loss rests on this proof.
    pub(super) fn has(&self, proof: LossProof) -> bool {
        self.open.values().any(|loss| loss.proofs.contains(&proof))
    }

    /// The proofs that must be refuted before a region serves again.
    pub(super) fn proofs(&self, region: RegionId) -> BTreeSet<LossProof> {
        let mut proofs = BTreeSet::new();
        for extent in [Extent::Group, Extent::Region(region)] {
            if let Some(loss) = self.open.get(&extent) {
                proofs.extend(&loss.proofs);
            }
        }

        proofs
    }

    /// A copy for a new configuration, in which regions may have other IDs.
    pub(super) fn renumbered(&self, new_id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        let open = self.open.iter().filter_map(|(extent, loss)| match extent {
            Extent::Group => Some((Extent::Group, loss.clone())),
            Extent::Region(region) => Some((Extent::Region(new_id(*region)?), loss.clone())),
        });
        Self {
            open: open.collect(),
            ..self.clone()
        }
    }

    /// Records the losses of a round, and withholds each recovery that is not proven. `judgement`
    /// must have all regions.
    pub(super) fn apply_round(&mut self, case: &Case<'_>, judgement: &mut Judgement) {
        self.open.retain(|extent, loss| {
            loss.drop_refuted_proofs(case, *extent, judgement);
            let has_recovered =
                extent.standing_in(judgement).serves() && loss.recovery_blocker(case).is_none();
            !has_recovered
        });

        self.record_losses(case, judgement);

        for (extent, loss) in &self.open {
            if let Some((lowered, blocker)) = loss.recovery_blocker(case) {
                withhold_recovery(judgement, *extent, lowered, &blocker);
            }
        }
    }

    /// Remembers each loss in `judgement`, together with what has proved it.
    fn record_losses(&mut self, case: &Case<'_>, judgement: &Judgement) {
        self.claims.record(case);
        let cited = std::mem::take(&mut self.cited);

        for extent in lost_extents(case, judgement) {
            let loss = self.open.entry(extent).or_default();
            loss.record_probe(case, extent);

            // A proof that was cited for the group also counts for a region. If members that we
            // cannot see may have a quorum, only the regions of the visible members are lost.
            for (cited_for, proof) in &cited {
                if cited_for.covers(extent) {
                    loss.proofs.insert(*proof);
                }
            }

            if self
                .claims
                .is_any_disproved(|position| extent.has_member(case, position))
            {
                loss.proofs.insert(LossProof::QuorumProbe);
            }
            if extent != Extent::Group {
                loss.proofs.insert(LossProof::Isolation);
            }
        }
    }
}

impl OpenLoss {
    /// Drops the proofs that this round refutes without the help of a judge.
    fn drop_refuted_proofs(&mut self, case: &Case<'_>, extent: Extent, judgement: &Judgement) {
        self.proofs
            .retain(|proof| proof.applies_to(&case.cluster.kind));
        self.record_probe(case, extent);

        if extent == Extent::Group || !is_back_in_group(case, extent, judgement) {
            return;
        }

        // MongoDB's probe works only at the primary, and a region's former primary returns as a
        // secondary. Such a region could never refute a failed probe.
        if !extent.answers(case).any(NodeView::can_prove_quorum) {
            self.proofs.remove(&LossProof::QuorumProbe);
            self.is_probe_failing = false;
        }

        // This proof ends last, because it tells a later process that the loss is the region's and
        // not the group's.
        if self.proofs.len() == 1 && !self.is_probe_failing {
            self.proofs.remove(&LossProof::Isolation);
        }
    }

    /// Records the newest quorum probe, if it went through one of the lost members.
    fn record_probe(&mut self, case: &Case<'_>, extent: Extent) {
        // The heartbeat of a database arrives in the same way, but is no quorum probe.
        if !LossProof::QuorumProbe.applies_to(&case.cluster.kind) {
            self.is_probe_failing = false;
            return;
        }

        let Some(probe) = &case.round.linearizable else {
            return;
        };
        if !extent.has_member(case, probe.member) {
            return;
        }

        match probe.result {
            LinearizableResult::Passed => {
                self.proofs.remove(&LossProof::QuorumProbe);
                self.is_probe_failing = false;
            }
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                self.is_probe_failing = case.view(probe.member).can_prove_quorum();
            }
            LinearizableResult::Unmeasured(_) => self.is_probe_failing = false,
        }
    }

    /// What keeps this loss from ending, with the standing that applies meanwhile; `None` if a
    /// recovery can be believed.
    fn recovery_blocker(&self, case: &Case<'_>) -> Option<(Standing, String)> {
        // Failures prove a loss only after `time_to_truth`, which starts again with each process.
        if self.is_probe_failing {
            return Some((
                Standing::Recovering,
                "the quorum probe still fails".to_owned(),
            ));
        }

        let proof = *self.proofs.first()?;
        let blocker = proof.describe_missing_refutation();
        if proof == LossProof::QuorumProbe
            && let Some(probe) = &case.round.linearizable
            && let LinearizableResult::Unmeasured(error) = &probe.result
        {
            return Some((Standing::Unknown, format!("{blocker} ({error})")));
        }

        Some((Standing::Unknown, blocker.to_owned()))
    }
}

/// Whether a lost region is judged able to commit, and one of its own members confirms that, by a
/// passed quorum probe or by reporting a connection to the group.
fn is_back_in_group(case: &Case<'_>, extent: Extent, judgement: &Judgement) -> bool {
    if !extent.standing_in(judgement).commits() {
        return false;
    }

    let has_probe_passed = case
        .probe_passed_through(1)
        .is_some_and(|position| extent.has_member(case, position));
    has_probe_passed
        || extent
            .answers(case)
            .any(|view| reports_connection(case, view))
}

/// The whole group if it is lost, and otherwise the regions whose members have shown their own
/// loss.
fn lost_extents(case: &Case<'_>, judgement: &Judgement) -> Vec<Extent> {
    if judgement.verdict.is_lost() {
        return vec![Extent::Group];
    }

    judgement
        .regions
        .iter()
        .filter(|(_, (standing, _))| standing.is_lost())
        .map(|(region, _)| Extent::Region(*region))
        .filter(|extent| extent.answers(case).next().is_some())
        .collect()
}

/// Lowers the standings within `extent` that claim a recovery, and adds `blocker` to their reasons.
fn withhold_recovery(judgement: &mut Judgement, extent: Extent, lowered: Standing, blocker: &str) {
    let lower = |standing: &mut Standing, reason: &mut String| {
        if standing.commits() && *standing < lowered {
            *standing = lowered;
            *reason = format!("{blocker}; {reason}");
        }
    };

    if extent == Extent::Group {
        lower(&mut judgement.verdict, &mut judgement.reason);
    }
    for (region, (standing, reason)) in &mut judgement.regions {
        if extent.covers(Extent::Region(*region)) {
            lower(standing, reason);
        }
    }
}
