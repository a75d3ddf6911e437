//! Selects several regions for one answer, such as the two nearest, or three of eight by weight.

use pointsman_base::RegionId;

use super::{Pick, Tree};

/// Fractional shares, which come from nested policies, are scaled by this factor.
const WEIGHT_SCALE: f64 = 1_000_000.0;

impl Tree {
    /// Picks `count` regions of this policy, or as many as there are. They are chosen one after the
    /// other, each as if the earlier ones could not serve. The other arguments are those of
    /// [`Self::pick_within`].
    pub(crate) fn pick_several(
        &self,
        count: usize,
        zero_depth: usize,
        may_serve: &dyn Fn(RegionId) -> bool,
        keeps_priority: &dyn Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        let mut chosen: Vec<RegionId> = Vec::with_capacity(count);
        while chosen.len() < count {
            // A region that has lost its priority is added only if the first region has lost its
            // priority too.
            let needs_priority = chosen.first().is_some_and(|first| keeps_priority(*first));
            let may_join: &dyn Fn(RegionId) -> bool = &|region| {
                may_serve(region)
                    && !chosen.contains(&region)
                    && (!needs_priority || keeps_priority(region))
            };
            let Some(pick) = self.pick_within(zero_depth, &may_join, &keeps_priority) else {
                break;
            };

            let weights = integer_weights(&pick);
            let missing = count - chosen.len();
            if weights.len() > missing {
                return sample(&chosen, weights, missing);
            }

            chosen.extend(weights.into_iter().map(|(region, _)| region));
        }

        answer_together(chosen)
    }
}

/// The regions of a pick, each with a weight in proportion to its share.
fn integer_weights(pick: &Pick) -> Vec<(RegionId, u64)> {
    if let Pick::One(shares) = pick {
        return shares
            .iter()
            .map(|(region, share)| (*region, u64::from(*share)))
            .collect();
    }

    pick.shares()
        .iter()
        .map(|(region, share)| (*region, (share * WEIGHT_SCALE).round().max(1.0) as u64))
        .collect()
}

fn answer_together(regions: Vec<RegionId>) -> Option<Pick> {
    match regions.as_slice() {
        [] => None,
        [only] => Some(Pick::certain(*only)),
        _ => Some(Pick::All(regions)),
    }
}

/// Picks the regions in `always`, and `count` more from the longer list `weights`. Each of those is
/// in a number of answers that is in proportion to its weight.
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
    let mut in_every_answer = always.to_vec();
    let mut total: u64 = weights.iter().map(|(_, weight)| weight).sum();

    // A region that is at least as long as the distance between two marks is in every answer. The
    // other regions share the remaining marks.
    while count > 0
        && let Some(position) = weights
            .iter()
            .position(|(_, weight)| weight * count as u64 >= total)
    {
        let (region, weight) = weights.remove(position);
        in_every_answer.push(region);
        total -= weight;
        count -= 1;
    }

    if count == 0 {
        return answer_together(in_every_answer);
    }

    // All lengths are multiplied by `count`, so that the marks are `total` apart and every angle is
    // a whole number.
    let mut ends = Vec::with_capacity(weights.len());
    let mut end = 0;
    for (_, weight) in &weights {
        end += weight * count as u64;
        ends.push(end);
    }

    // The answer changes only at the angles where a mark passes from one region to the next.
    let mut angles: Vec<u64> = ends.iter().map(|end| end % total).collect();
    angles.sort_unstable();
    angles.dedup();

    let mut answers = Vec::with_capacity(angles.len());
    for (position, &angle) in angles.iter().enumerate() {
        let mut regions = Vec::with_capacity(in_every_answer.len() + count);
        regions.extend_from_slice(&in_every_answer);
        for mark_number in 0..count as u64 {
            let mark = angle + mark_number * total;
            if let Some((region, _)) = weights.get(ends.partition_point(|end| *end <= mark)) {
                regions.push(*region);
            }
        }

        let next_angle = angles.get(position + 1).copied().unwrap_or(total);
        let weight = u32::try_from(next_angle - angle).unwrap_or(u32::MAX);
        answers.push((Pick::All(regions), weight));
    }

    Pick::weighted(answers)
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
