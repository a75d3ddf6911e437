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
mod proof;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::RegionId;

use self::claims::{Claims, reports_connection};
pub use self::proof::LossProof;
use super::case::Case;
use super::{Judgement, LinearizableResult, NodeView, Standing};

/// What is lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Extent {
    /// The whole group, and with it all its regions.
    Group,
    Region(RegionId),
}

/// The losses of a group and of its regions whose end is not proven yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Losses {
    open: BTreeMap<Extent, OpenLoss>,
    /// What the judges have cited in the current round.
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
    /// Notes why this round may show a loss. It counts only if the round is judged as one.
    pub(super) fn cite(&mut self, extent: Extent, proof: LossProof) {
        self.cited.push((extent, proof));
    }

    /// Notes that the source of a proof now shows the opposite. For the group, this applies to its
    /// regions too.
    pub(super) fn refute(&mut self, extent: Extent, proof: LossProof) {
        for (lost, loss) in &mut self.open {
            if extent == Extent::Group || extent == *lost {
                loss.proofs.remove(&proof);
            }
        }
    }

    /// Continues with a loss that an earlier process or configuration has proven.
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

    /// What must be refuted before a region serves again.
    pub(super) fn proofs(&self, region: RegionId) -> BTreeSet<LossProof> {
        let losses = [Extent::Group, Extent::Region(region)]
            .into_iter()
            .filter_map(|it| self.open.get(&it));
        losses.flat_map(|loss| &loss.proofs).copied().collect()
    }

    /// The same under another configuration, where regions may have other ids.
    pub(super) fn renumbered(&self, id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        let open = self.open.iter().filter_map(|(extent, loss)| match extent {
            Extent::Group => Some((Extent::Group, loss.clone())),
            Extent::Region(region) => Some((Extent::Region(id(*region)?), loss.clone())),
        });
        Self {
            open: open.collect(),
            ..self.clone()
        }
    }

    /// Records the losses of a round, and withholds each recovery that is not proven. `judgement`
    /// must have all regions.
    pub(super) fn settle(&mut self, case: &Case<'_>, judgement: &mut Judgement) {
        self.open.retain(|extent, loss| {
            loss.update(case, *extent, judgement);
            !standing_of(judgement, *extent).serves() || loss.doubt(case).is_some()
        });
        self.record(case, judgement);

        for (extent, loss) in &self.open {
            if let Some((standing, doubt)) = loss.doubt(case) {
                withhold(judgement, *extent, standing, &doubt);
            }
        }
    }

    fn record(&mut self, case: &Case<'_>, judgement: &Judgement) {
        self.claims.note(case);
        let cited = std::mem::take(&mut self.cited);

        for extent in lost_extents(case, judgement) {
            let loss = self.open.entry(extent).or_default();
            loss.note_probe(case, extent);

            // What the visible members prove is charged to their regions if the others may still
            // have a quorum.
            let own = cited
                .iter()
                .filter(|(of, _)| *of == extent || *of == Extent::Group);
            loss.proofs.extend(own.map(|(_, proof)| *proof));
            if self
                .claims
                .disproved
                .iter()
                .any(|position| includes(case, extent, *position))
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
    fn update(&mut self, case: &Case<'_>, extent: Extent, judgement: &Judgement) {
        self.proofs
            .retain(|proof| proof.applies_to(&case.cluster.kind));
        self.note_probe(case, extent);
        if extent == Extent::Group || !standing_of(judgement, extent).commits() {
            return;
        }

        let passed = case
            .proof(1)
            .filter(|probe| probe.result == LinearizableResult::Passed);
        let has_passed = passed.is_some_and(|probe| includes(case, extent, probe.member));
        if !has_passed && !answers(case, extent).any(|view| reports_connection(case, view)) {
            return;
        }

        // MongoDB's probe works only at the primary, and a region's former primary returns as a
        // secondary.
        if !answers(case, extent).any(NodeView::can_prove_quorum) {
            self.proofs.remove(&LossProof::QuorumProbe);
            self.is_probe_failing = false;
        }

        // This proof ends last, because it tells a later process that the loss is the region's and
        // not the group's.
        if self.proofs.len() == 1 && !self.is_probe_failing {
            self.proofs.remove(&LossProof::Isolation);
        }
    }

    fn note_probe(&mut self, case: &Case<'_>, extent: Extent) {
        // The heartbeat of a database arrives in the same way, but is no quorum probe.
        if !LossProof::QuorumProbe.applies_to(&case.cluster.kind) {
            self.is_probe_failing = false;
            return;
        }
        let Some(probe) = &case.round.linearizable else {
            return;
        };
        if !includes(case, extent, probe.member) {
            return;
        }

        self.is_probe_failing = match probe.result {
            LinearizableResult::Passed => {
                self.proofs.remove(&LossProof::QuorumProbe);
                false
            }
            LinearizableResult::Hung | LinearizableResult::NoQuorum(_) => {
                case.round.views[probe.member].can_prove_quorum()
            }
            LinearizableResult::Unmeasured(_) => false,
        };
    }

    /// The standing that replaces one that serves, with the reason; `None` if the recovery is
    /// proven.
    fn doubt(&self, case: &Case<'_>) -> Option<(Standing, String)> {
        // Failures prove a loss only after the time to truth, which starts again with each process.
        if self.is_probe_failing {
            return Some((
                Standing::Recovering,
                "the quorum probe still fails".to_owned(),
            ));
        }

        let proof = *self.proofs.first()?;
        let mut doubt = proof.describe_missing_refutation().to_owned();
        let newest = case.round.linearizable.as_ref().map(|probe| &probe.result);
        if let (LossProof::QuorumProbe, Some(LinearizableResult::Unmeasured(why))) = (proof, newest)
        {
            doubt = format!("{doubt} ({why})");
        }

        Some((Standing::Unknown, doubt))
    }
}

/// The whole group if it is lost, and otherwise the regions whose members have shown their own
/// loss.
fn lost_extents(case: &Case<'_>, judgement: &Judgement) -> Vec<Extent> {
    if judgement.verdict.is_lost() {
        return vec![Extent::Group];
    }

    let lost = judgement
        .regions
        .iter()
        .filter(|(_, (standing, _))| standing.is_lost());
    let lost = lost.map(|(region, _)| Extent::Region(*region));
    lost.filter(|extent| answers(case, *extent).next().is_some())
        .collect()
}

/// Lowers the standings that claim a recovery.
fn withhold(judgement: &mut Judgement, extent: Extent, lowered: Standing, doubt: &str) {
    let lower = |standing: &mut Standing, reason: &mut String| {
        if standing.commits() && *standing < lowered {
            *standing = lowered;
            *reason = format!("{doubt}; {reason}");
        }
    };
    if extent == Extent::Group {
        lower(&mut judgement.verdict, &mut judgement.reason);
    }

    for (region, (standing, reason)) in &mut judgement.regions {
        if extent == Extent::Group || extent == Extent::Region(*region) {
            lower(standing, reason);
        }
    }
}

fn standing_of(judgement: &Judgement, extent: Extent) -> Standing {
    match extent {
        Extent::Group => judgement.verdict,
        Extent::Region(region) => judgement
            .regions
            .get(&region)
            .map_or(judgement.verdict, |it| it.0),
    }
}

fn includes(case: &Case<'_>, extent: Extent, position: usize) -> bool {
    let member = case.group.members.get(position);
    member.is_some_and(|member| extent == Extent::Group || extent == Extent::Region(member.region))
}

/// The views of the lost members that have answered.
fn answers<'a>(case: &'a Case<'_>, extent: Extent) -> impl Iterator<Item = &'a NodeView> {
    let views = case.round.views.iter().enumerate();
    let own = views.filter(move |(position, _)| includes(case, extent, *position));
    own.map(|(_, view)| view)
        .filter(|view| matches!(view, NodeView::Answered(_)))
}
