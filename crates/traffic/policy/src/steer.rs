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
    /// The clients that it takes.
    pub keep: Portion,
    /// If its load is stale: the keep of each region at the time when it became so. It takes only
    /// the clients of another region that were spilled then.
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
    /// By the region's position; empty if the service does not spill.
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
        let frozen = self
            .allowances
            .get(to.position())
            .and_then(|allowance| allowance.frozen.as_ref());
        frozen
            .and_then(|keeps| keeps.get(from.position()))
            .copied()
            .unwrap_or(Portion::NONE)
    }

    /// Divides the clients of a pick by rank, if one of its regions does not take them all. `may`
    /// and `stays` are those that `home` was chosen with.
    pub(crate) fn divide(
        &self,
        tree: &Tree,
        home: Pick,
        may: &impl Fn(RegionId) -> bool,
        stays: &impl Fn(RegionId) -> bool,
    ) -> Pick {
        if self.allowances.is_empty() && !self.returns.any_ramps() {
            return home;
        }

        let mut parts: Vec<(Portion, Pick)> = Vec::new();
        let mut rank = Portion::NONE;
        while rank < Portion::ALL {
            let mut limits = Limits {
                rank,
                next: Portion::ALL,
            };
            home.each_region(&mut |region| self.note_limits(region, &mut limits));
            if rank == Portion::NONE && limits.next == Portion::ALL {
                return home;
            }

            let pick = self.pick_at(tree, &home, may, stays, &mut limits);
            rank = limits.next;
            match parts.last_mut() {
                Some((end, last)) if *last == pick => *end = rank,
                _ => parts.push((rank, pick)),
            }
        }

        match parts.len() {
            1 => parts.swap_remove(0).1,
            _ => Pick::Ranked(parts),
        }
    }

    /// The pick for the clients of one rank. Lowers `limits.next` to the first rank whose pick may
    /// differ.
    fn pick_at(
        &self,
        tree: &Tree,
        home: &Pick,
        may: &impl Fn(RegionId) -> bool,
        stays: &impl Fn(RegionId) -> bool,
        limits: &mut Limits,
    ) -> Pick {
        let rank = limits.rank;
        let has_returned = |region| may(region) && rank < self.returns.portion(region);

        // A ramp may use the whole policy: its clients stay where they were during the outage. It
        // gives none to a degraded region that has none, which would keep them after the ramp.
        let ramped = if home.any(|region| !has_returned(region)) {
            tree.prefer(
                &|region| has_returned(region) && (stays(region) || home.has(region)),
                stays,
            )
        } else {
            Some(home.clone())
        };

        let Some(ramped) = ramped else {
            return home.clone();
        };

        ramped.each_region(&mut |region| self.note_limits(region, limits));
        if !ramped.any(|region| rank >= self.keep(region)) {
            return ramped;
        }

        let mut reach = tree.spill_reach(&ramped);
        ramped.each_region(&mut |from| {
            if rank >= self.keep(from) {
                reach
                    .iter()
                    .for_each(|to| limits.note(self.lowest_spilled(from, *to)));
                reach.retain(|to| rank >= self.lowest_spilled(from, *to));
            }
        });
        let is_refused = |region| rank >= self.keep(region);

        // A region with stale load keeps its own clients, but takes none of a region that the pick
        // has besides it.
        let has_closed = ramped.any(|region| !is_refused(region) && !reach.contains(&region));
        let takes = |region| {
            let is_choice = reach.contains(&region) && (ramped.has(region) || stays(region));
            is_choice && has_returned(region) && !is_refused(region)
        };
        let Some(mut spilled) = tree.prefer(&takes, stays) else {
            return ramped;
        };
        if has_closed {
            spilled = ramped.replacing(&is_refused, &spilled);
        }

        spilled.each_region(&mut |region| self.note_limits(region, limits));
        spilled
    }

    fn note_limits(&self, region: RegionId, limits: &mut Limits) {
        limits.note(self.returns.portion(region));
        limits.note(self.keep(region));
    }
}

/// A rank, and the lowest limit above it that was noted.
struct Limits {
    rank: Portion,
    next: Portion,
}

impl Limits {
    fn note(&mut self, limit: Portion) {
        if limit > self.rank {
            self.next = self.next.min(limit);
        }
    }
}

impl Pick {
    /// This pick, with another one for the clients of some regions. Regions that are answered
    /// together stay.
    fn replacing(&self, is_replaced: &impl Fn(RegionId) -> bool, other: &Self) -> Self {
        let replaced = match self {
            Self::One(shares) => {
                let pick = |region| {
                    if is_replaced(region) {
                        other.clone()
                    } else {
                        Self::certain(region)
                    }
                };
                Self::weighted(
                    shares
                        .iter()
                        .map(|(region, share)| (pick(*region), *share))
                        .collect(),
                )
            }
            Self::Weighted(parts) => Self::weighted(
                parts
                    .iter()
                    .map(|(pick, share)| (pick.replacing(is_replaced, other), *share))
                    .collect(),
            ),
            Self::Sticky(sticky) => {
                let among = sticky.among.iter();
                let among = among.map(|(name, weight, pick)| {
                    (*name, *weight, pick.replacing(is_replaced, other))
                });
                Self::sticky(StickyPick {
                    among: among.collect(),
                    ..*sticky
                })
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
            let within = self.rule_of(region).unwrap_or(self);
            let mut own_zeros = usize::MAX;
            within.each(0, &mut |other, zeros| {
                if other == region {
                    own_zeros = own_zeros.min(zeros);
                }
            });
            within.each(0, &mut |other, zeros| {
                if zeros <= own_zeros && !reach.contains(&other) {
                    reach.push(other);
                }
            });
        });
        reach
    }

    /// The innermost `geo` rule around the first mention of a region; `None` if that is in no rule.
    fn rule_of(&self, region: RegionId) -> Option<&Self> {
        let first = match self {
            Self::Region(_) => None,
            Self::Rule(inner) => return inner.rule_of(region).or(Some(self)),
            Self::Several { of, .. } => Some(&**of),
            Self::First(parts) | Self::All(parts) => parts.iter().find(|part| part.names(region)),
            Self::Weighted(parts) => parts
                .iter()
                .map(|(_, part)| part)
                .find(|part| part.names(region)),
            Self::Sticky { among, .. } => among
                .iter()
                .map(|(_, _, part)| part)
                .find(|part| part.names(region)),
        };
        first?.rule_of(region)
    }

    fn names(&self, region: RegionId) -> bool {
        let mut is_named = false;
        self.each(0, &mut |other, _| is_named |= other == region);
        is_named
    }
}
