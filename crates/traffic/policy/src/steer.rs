//! Moves a portion of a region's clients to their next choice, for a ramp or because of load.
//!
//! ```text
//!   rank   0                    60 %        80 %      100 %
//!   eu     ├──── takes 60 % ────┤
//!   us     ├──── takes 80 % ────────────────┤
//!   ap     ├──── takes all ───────────────────────────┤
//!   answer ├──────── eu ────────┼─── us ────┼── ap ───┤     for the order eu, us, ap
//! ```
//! Each region takes the clients up to some rank. A client gets what its policy chooses among the
//! regions that take it. So the rule works for every policy, and a change of one portion moves only
//! the clients between the old limit and the new one. A client that no region takes stays where it
//! would be without steering.

use std::time::Duration;

use pointsman_base::{Index as _, RegionId};

use super::{Outages, Pick, Portion, Returns, StickyPick, Tree};

/// The shortest time between two corrections of spill.
pub const SPILL_ROUND: Duration = Duration::from_secs(30);

/// How many clients a region takes because of its load.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Allowance {
    /// The portion of its clients that the region takes.
    pub keep: Portion,
    /// Set while the region's load is stale: the keep of each region at the time when the load
    /// became stale. From another region, this region takes only the clients that were spilled at
    /// that time.
    pub frozen: Option<Vec<Portion>>,
}

/// The state of ramp, floor and spill for one service.
#[derive(Clone, Copy, Debug)]
pub struct Steer<'a> {
    /// The regions that have returned recently.
    pub returns: &'a Returns,
    /// The regions that have failed recently.
    pub outages: &'a Outages,
    /// The regions whose brief outage has just ended. They count as still having their clients.
    pub reinstated: &'a [RegionId],
    /// The regions that the floor has re-admitted.
    pub readmitted: &'a [RegionId],
    /// The allowance of each region, by its position; empty if the service does not spill.
    pub allowances: &'a [Allowance],
}

impl Steer<'_> {
    /// The policy and health alone decide.
    pub const NONE: Steer<'static> = Steer {
        returns: &Returns::NONE,
        outages: &Outages::NONE,
        reinstated: &[],
        readmitted: &[],
        allowances: &[],
    };

    /// The portion of its clients that a region takes because of its load.
    pub fn keep(&self, region: RegionId) -> Portion {
        self.allowances
            .get(region.position())
            .map_or(Portion::ALL, |allowance| allowance.keep)
    }

    /// The lowest rank of the clients that `to` takes from `from`.
    fn lowest_spilled(&self, from: RegionId, to: RegionId) -> Portion {
        if let Some(allowance) = self.allowances.get(to.position())
            && let Some(frozen_keeps) = &allowance.frozen
            && let Some(keep) = frozen_keeps.get(from.position())
        {
            return *keep;
        }

        Portion::NONE
    }

    /// Divides the clients of a pick by rank, if one of its regions does not take them all.
    /// `preferred` is the result of [`Tree::prefer`] for the same `may_serve` and `keeps_priority`.
    pub(crate) fn divide(
        &self,
        tree: &Tree,
        preferred: Pick,
        may_serve: &impl Fn(RegionId) -> bool,
        keeps_priority: &impl Fn(RegionId) -> bool,
    ) -> Pick {
        if self.allowances.is_empty() && !self.returns.any_ramps() {
            return preferred;
        }

        let mut parts: Vec<(Portion, Pick)> = Vec::new();
        let mut rank = Portion::NONE;
        while rank < Portion::ALL {
            let mut range = RankRange {
                start: rank,
                end: Portion::ALL,
            };
            self.limit_range(&preferred, &mut range);
            if range.start == Portion::NONE && range.end == Portion::ALL {
                return preferred;
            }

            let pick = match self.apply_ramps(tree, &preferred, may_serve, keeps_priority, rank) {
                Some(ramped) => {
                    self.apply_spill(tree, ramped, may_serve, keeps_priority, &mut range)
                }
                None => preferred.clone(),
            };

            match parts.last_mut() {
                Some((end, previous)) if *previous == pick => *end = range.end,
                _ => parts.push((range.end, pick)),
            }
            rank = range.end;
        }

        if parts.len() == 1 {
            let (_, only) = parts.swap_remove(0);
            return only;
        }

        Pick::Ranked(parts)
    }

    /// The pick for the clients of one rank, without the regions whose ramp has not reached that
    /// rank. Returns `None` if no region is left.
    fn apply_ramps(
        &self,
        tree: &Tree,
        preferred: &Pick,
        may_serve: &impl Fn(RegionId) -> bool,
        keeps_priority: &impl Fn(RegionId) -> bool,
        rank: Portion,
    ) -> Option<Pick> {
        let has_returned = |region| may_serve(region) && rank < self.returns.portion(region);
        if !preferred.any_region(|region| !has_returned(region)) {
            return Some(preferred.clone());
        }

        // Unlike spill, a ramp may use the whole policy, because its clients only stay where they
        // were during the outage. It gives no clients to a degraded region that has none, because
        // that region would keep them after the ramp.
        let takes_rank =
            |region| has_returned(region) && (keeps_priority(region) || preferred.has(region));
        tree.prefer(&takes_rank, keeps_priority)
    }

    /// The pick for the clients of rank `range.start`, after spill has moved them away from the
    /// regions of `ramped` that shed them. Lowers `range.end` to the first rank whose pick may
    /// differ.
    fn apply_spill(
        &self,
        tree: &Tree,
        ramped: Pick,
        may_serve: &impl Fn(RegionId) -> bool,
        keeps_priority: &impl Fn(RegionId) -> bool,
        range: &mut RankRange,
    ) -> Pick {
        let rank = range.start;
        let sheds_rank = |region| rank >= self.keep(region);

        self.limit_range(&ramped, range);
        if !ramped.any_region(sheds_rank) {
            return ramped;
        }

        // A region with stale load takes only the ranks that were spilled before its load became
        // stale.
        let mut targets = tree.spill_reach(&ramped);
        ramped.each_region(&mut |from| {
            if sheds_rank(from) {
                for &to in &targets {
                    range.end_at(self.lowest_spilled(from, to));
                }
                targets.retain(|to| rank >= self.lowest_spilled(from, *to));
            }
        });

        let takes_rank = |region| {
            let is_target =
                targets.contains(&region) && (ramped.has(region) || keeps_priority(region));
            let has_returned = may_serve(region) && rank < self.returns.portion(region);
            is_target && has_returned && !sheds_rank(region)
        };
        let Some(mut spilled) = tree.prefer(&takes_rank, keeps_priority) else {
            return ramped;
        };

        // If a region with stale load is in the pick but not among the targets, it must still keep
        // its own clients. So only the clients of the shedding regions move.
        let has_stale_region =
            ramped.any_region(|region| !sheds_rank(region) && !targets.contains(&region));
        if has_stale_region {
            spilled = ramped.replacing(&sheds_rank, &spilled);
        }

        self.limit_range(&spilled, range);
        spilled
    }

    /// Ends a range at the next rank where the ramp or the keep of one of the pick's regions ends.
    fn limit_range(&self, pick: &Pick, range: &mut RankRange) {
        pick.each_region(&mut |region| {
            range.end_at(self.returns.portion(region));
            range.end_at(self.keep(region));
        });
    }
}

/// Consecutive ranks that get the same pick, from `start` up to but not including `end`.
struct RankRange {
    start: Portion,
    end: Portion,
}

impl RankRange {
    /// Shortens the range, if `limit` lies inside it.
    fn end_at(&mut self, limit: Portion) {
        if limit > self.start {
            self.end = self.end.min(limit);
        }
    }
}

impl Pick {
    /// This pick, with `replacement` for the clients of some regions. Regions that are answered
    /// together are not replaced.
    fn replacing(&self, is_replaced: &impl Fn(RegionId) -> bool, replacement: &Self) -> Self {
        let replaced = match self {
            Self::One(shares) => {
                let mut parts = Vec::with_capacity(shares.len());
                for &(region, share) in shares {
                    let pick = if is_replaced(region) {
                        replacement.clone()
                    } else {
                        Self::certain(region)
                    };
                    parts.push((pick, share));
                }
                Self::weighted(parts)
            }
            Self::Weighted(parts) => {
                let parts = parts
                    .iter()
                    .map(|(pick, share)| (pick.replacing(is_replaced, replacement), *share))
                    .collect();
                Self::weighted(parts)
            }
            Self::Sticky(sticky) => {
                let mut among = Vec::with_capacity(sticky.among.len());
                for (name_hash, weight, pick) in &sticky.among {
                    among.push((
                        *name_hash,
                        *weight,
                        pick.replacing(is_replaced, replacement),
                    ));
                }
                Self::sticky(StickyPick { among, ..*sticky })
            }
            Self::All(_) | Self::Ranked(_) | Self::Nodata | Self::Servfail => None,
        };

        replaced.unwrap_or_else(|| self.clone())
    }
}

impl Tree {
    /// The regions to which load may move the clients of a pick, whatever their health. Load is no
    /// reason to leave a `geo` rule, which may express a law, or to use a region of weight 0, which
    /// is a last resort.
    pub fn spill_reach(&self, pick: &Pick) -> Vec<RegionId> {
        let mut reach = Vec::new();
        pick.each_region(&mut |region| {
            let scope = self.enclosing_rule(region).unwrap_or(self);

            let mut region_depth = usize::MAX;
            scope.visit_regions(&mut |other, zero_depth| {
                if other == region {
                    region_depth = region_depth.min(zero_depth);
                }
            });

            scope.visit_regions(&mut |other, zero_depth| {
                if zero_depth <= region_depth && !reach.contains(&other) {
                    reach.push(other);
                }
            });
        });

        reach
    }

    /// The innermost `geo` rule around the first mention of a region; `None` if that is in no rule.
    fn enclosing_rule(&self, region: RegionId) -> Option<&Self> {
        let mentioning_part = match self {
            Self::Region(_) => None,
            Self::Rule(inner) => return inner.enclosing_rule(region).or(Some(self)),
            Self::Several { of: inner, .. } => Some(&**inner),
            Self::First(parts) | Self::All(parts) => {
                parts.iter().find(|part| part.mentions(region))
            }
            Self::Weighted(parts) => parts
                .iter()
                .map(|(_, part)| part)
                .find(|part| part.mentions(region)),
            Self::Sticky { among, .. } => among
                .iter()
                .map(|(_, _, part)| part)
                .find(|part| part.mentions(region)),
        };

        mentioning_part?.enclosing_rule(region)
    }

    fn mentions(&self, region: RegionId) -> bool {
        let mut is_mentioned = false;
        self.visit_regions(&mut |other, _| is_mentioned |= other == region);
        is_mentioned
    }
}
