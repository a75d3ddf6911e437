//! Selects several regions for one answer, such as the two nearest, or three of eight by weight.

use pointsman_base::RegionId;

use super::{Pick, Tree};

/// Fractional shares, which come from nested policies, are scaled by this factor.
const PARTS: f64 = 1_000_000.0;

impl Tree {
    /// Picks `count` regions of this policy, or as many as there are. They are chosen one after the
    /// other, each as if the earlier ones could not serve. A region for which `stays` is false is
    /// added only if that is also so for the first region.
    pub(super) fn several(
        &self,
        count: usize,
        zeros: usize,
        may: &dyn Fn(RegionId) -> bool,
        stays: &dyn Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        let mut chosen: Vec<RegionId> = Vec::with_capacity(count);
        while chosen.len() < count {
            let is_strict = chosen.first().is_some_and(|region| stays(*region));
            let may_join =
                |region| may(region) && !chosen.contains(&region) && (!is_strict || stays(region));
            let Some(pick) =
                self.pick_within(zeros, &(&may_join as &dyn Fn(RegionId) -> bool), &stays)
            else {
                break;
            };

            let weights = match &pick {
                Pick::One(shares) => shares
                    .iter()
                    .map(|(region, share)| (*region, u64::from(*share)))
                    .collect(),
                pick => weights(&pick.shares()),
            };

            if weights.len() > count - chosen.len() {
                return sample(&chosen, weights, count - chosen.len());
            }

            chosen.extend(weights.into_iter().map(|(region, _)| region));
        }

        together(chosen)
    }
}

fn weights(shares: &[(RegionId, f64)]) -> Vec<(RegionId, u64)> {
    shares
        .iter()
        .map(|(region, share)| (*region, (share * PARTS).round().max(1.0) as u64))
        .collect()
}

fn together(regions: Vec<RegionId>) -> Option<Pick> {
    match regions.as_slice() {
        [] => None,
        [only] => Some(Pick::certain(*only)),
        _ => Some(Pick::All(regions)),
    }
}

/// The regions in `always`, and `count` more of a longer list, so that each is in as many answers
/// as its weight says.
///
/// This is systematic sampling. The regions lie one after the other on a circle, each as long as
/// its weight. `count` marks at equal distances are turned by a random angle, and each region that
/// has a mark is answered. So there are no more different answers than regions, and each can be
/// encoded ahead; drawing one region after the other would give all combinations.
fn sample(
    always: &[RegionId],
    mut weights: Vec<(RegionId, u64)>,
    mut count: usize,
) -> Option<Pick> {
    let mut chosen = always.to_vec();
    let total = loop {
        let total: u64 = weights.iter().map(|(_, weight)| weight).sum();

        // A region with more than the distance between two marks is in every answer, and the others
        // share the rest.
        let certain = weights
            .iter()
            .position(|(_, weight)| weight * count as u64 >= total);
        match certain {
            Some(certain) if count > 0 => chosen.push(weights.remove(certain).0),
            _ => break total,
        }

        count -= 1;
    };

    if count == 0 {
        return together(chosen);
    }

    // All lengths are multiplied by `count`, so that the marks are `total` apart and every angle is
    // a whole number.
    let mut end = 0;
    let ends: Vec<u64> = weights
        .iter()
        .map(|(_, weight)| {
            end += weight * count as u64;
            end
        })
        .collect();

    // The answer changes only where a mark passes from one region to the next.
    let mut turns: Vec<u64> = ends.iter().map(|end| end % total).collect();
    turns.sort_unstable();
    turns.dedup();
    let spans = turns.iter().zip(turns.iter().skip(1).chain([&total]));
    let answers = spans.map(|(from, to)| {
        let marks = (0..count as u64).map(|nth| from + nth * total);
        let marked = marks.filter_map(|mark| weights.get(ends.partition_point(|end| *end <= mark)));
        let regions = chosen
            .iter()
            .copied()
            .chain(marked.map(|(region, _)| *region))
            .collect();
        (
            Pick::All(regions),
            u32::try_from(to - from).unwrap_or(u32::MAX),
        )
    });
    Pick::weighted(answers.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The regions of each answer, and how often each region is answered, with these weights.
    fn sampled(weights: &[u64], count: usize) -> (Vec<Vec<RegionId>>, Vec<f64>) {
        let regions = (0..).map(RegionId);
        let pick = sample(&[], regions.zip(weights.iter().copied()).collect(), count).unwrap();
        let mut often = vec![0.0; weights.len()];
        pick.shares()
            .into_iter()
            .for_each(|(region, share)| often[usize::from(region.0)] = share);
        let answers = match pick {
            Pick::Weighted(parts) => parts.into_iter().map(|(pick, _)| pick.regions()).collect(),
            pick => vec![pick.regions()],
        };
        (answers, often)
    }

    #[test]
    fn each_region_is_answered_as_often_as_its_weight_says() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let weights: Vec<u64> = (0..rng.usize(3..12)).map(|_| rng.u64(1..100)).collect();
            let count = rng.usize(2..weights.len());
            let (answers, often) = sampled(&weights, count);
            assert!(answers.len() <= weights.len(), "{weights:?}: {answers:?}");
            for regions in &answers {
                assert_eq!(
                    regions.len(),
                    count,
                    "{weights:?}: no region twice, and none is missing"
                );
            }

            // The regions that are not in every answer have shares in proportion to their weights.
            let mut ratios: Vec<f64> = Vec::new();
            for (share, weight) in often
                .iter()
                .zip(&weights)
                .filter(|(share, _)| **share < 1.0 - 1e-9)
            {
                ratios.push(share / *weight as f64);
            }

            let Some(first) = ratios.first() else {
                continue;
            };

            assert!(
                ratios.iter().all(|ratio| (ratio - first).abs() < 1e-9),
                "{weights:?}: {often:?}"
            );
        }
    }

    #[test]
    fn three_of_eight() {
        let (answers, often) = sampled(&[1; 8], 3);
        assert_eq!(answers.len(), 8);
        assert!(
            often.iter().all(|share| (share - 3.0 / 8.0).abs() < 1e-9),
            "{often:?}"
        );
        let (answers, often) = sampled(&[10, 1, 1], 2);
        assert_eq!(
            (answers.len(), often),
            (2, vec![1.0, 0.5, 0.5]),
            "the first is in every answer"
        );
    }
}
