//! Evaluates a policy: picks what it prefers among the regions that may serve.

use pointsman_base::RegionId;

use crate::{Pick, StickyPick, Tree};

impl Tree {
    /// The policy's pick among the regions that may serve; `None` if there are none. A failover
    /// list skips a region that does not keep its priority, unless the list has nothing better.
    ///
    /// Weight 0 is a last resort of the whole policy, and not only of the weighted part that it is
    /// in: the rest of a failover list and the next geo rule come first, and a weight of 0 nested
    /// in another comes last.
    pub(crate) fn prefer(
        &self,
        may_serve: &impl Fn(RegionId) -> bool,
        keeps_priority: &impl Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        if let Some(pick) = self.pick_within(0, may_serve, keeps_priority) {
            return Some(pick);
        }

        let deepest = self.preferences().last()?.zero_depth;
        (1..=deepest).find_map(|zero_depth| self.pick_within(zero_depth, may_serve, keeps_priority))
    }

    /// Like [`Self::prefer`], but considers only the regions that are behind at most `zero_depth`
    /// nested weights of 0.
    pub(crate) fn pick_within(
        &self,
        zero_depth: usize,
        may_serve: &impl Fn(RegionId) -> bool,
        keeps_priority: &impl Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        let pick_weighted = |weight: u32, part: &Self| {
            let remaining = if weight == 0 {
                zero_depth.checked_sub(1)?
            } else {
                zero_depth
            };
            part.pick_within(remaining, may_serve, keeps_priority)
        };

        match self {
            Self::Region(region) => may_serve(*region).then(|| Pick::certain(*region)),
            Self::Rule(inner) => inner.pick_within(zero_depth, may_serve, keeps_priority),
            Self::First(parts) => pick_first(parts, zero_depth, may_serve, keeps_priority),
            Self::All(parts) => pick_all(parts, zero_depth, may_serve, keeps_priority),
            Self::Several { count, of: inner } => {
                inner.pick_several(*count, zero_depth, may_serve, keeps_priority)
            }
            Self::Weighted(parts) => {
                let mut picks = Vec::new();
                for (weight, part) in parts {
                    if let Some(pick) = pick_weighted(*weight, part) {
                        picks.push((pick, *weight));
                    }
                }

                resolve_zero_weights(&mut picks, |(_, weight)| weight);
                Pick::weighted(picks)
            }
            Self::Sticky {
                among,
                prefix,
                salt,
            } => {
                let mut picks = Vec::new();
                for (name_hash, weight, part) in among {
                    if let Some(pick) = pick_weighted(*weight, part) {
                        picks.push((*name_hash, *weight, pick));
                    }
                }

                resolve_zero_weights(&mut picks, |(_, weight, _)| weight);
                Pick::sticky(StickyPick {
                    among: picks,
                    prefix: *prefix,
                    salt: *salt,
                })
            }
        }
    }
}

/// The pick of a failover list: that of the first part with a region that keeps its priority, or
/// else that of the first part that can serve at all.
fn pick_first(
    parts: &[Tree],
    zero_depth: usize,
    may_serve: &impl Fn(RegionId) -> bool,
    keeps_priority: &impl Fn(RegionId) -> bool,
) -> Option<Pick> {
    let mut skipped: Vec<Pick> = Vec::new();
    for part in parts {
        if let Tree::Region(region) = *part {
            if !may_serve(region) {
                continue;
            }
            if keeps_priority(region) {
                return Some(Pick::certain(region));
            }
        }

        // A skipped region must not get a share through a later part. At the next choice it would
        // count as having these clients, regain its priority, and get all of them.
        let is_available =
            |region| may_serve(region) && !skipped.iter().any(|pick| pick.has(region));
        // Without `dyn`, each level of recursion would need its own instance of `pick_within`.
        let is_available: &dyn Fn(RegionId) -> bool = &is_available;
        let Some(pick) = part.pick_within(zero_depth, &is_available, keeps_priority) else {
            continue;
        };

        if pick.any_region(keeps_priority) {
            return Some(pick);
        }
        skipped.push(pick);
    }

    skipped.into_iter().next()
}

/// The regions that any of the parts picks, to be answered together.
fn pick_all(
    parts: &[Tree],
    zero_depth: usize,
    may_serve: &impl Fn(RegionId) -> bool,
    keeps_priority: &impl Fn(RegionId) -> bool,
) -> Option<Pick> {
    let mut regions = Vec::new();
    for part in parts {
        if let Some(pick) = part.pick_within(zero_depth, may_serve, keeps_priority) {
            pick.add_regions_to(&mut regions);
        }
    }

    (!regions.is_empty()).then_some(Pick::All(regions))
}

/// Removes the parts of weight 0. If all parts have weight 0, they all get weight 1 instead.
fn resolve_zero_weights<P>(parts: &mut Vec<P>, weight_of: impl Fn(&mut P) -> &mut u32) {
    if parts.iter_mut().any(|part| *weight_of(part) > 0) {
        parts.retain_mut(|part| *weight_of(part) > 0);
    } else {
        for part in parts {
            *weight_of(part) = 1;
        }
    }
}
