//! The verdict of one layer, from the verdicts of its checks: pass, fail or unknown.
//!
//! A layer is a weighted vote: it passes once the weights of its passing checks add up to what is
//! needed. `all`, `any` and `at_least` are votes too. The outcome of unknown
//! checks never has to be guessed:
//!
//! ```text
//!    passed ≥ needed              pass, whatever the unknown checks are
//!    passed + unknown < needed    fail, whatever they are
//!    else                         unknown, because they would decide
//! ```
//! The result is exact, because a vote names each check only once. A test compares it with every
//! combination of outcomes that the unknown checks could have.

use std::time::Duration;

use pointsman_base::CheckId;
use pointsman_check::Verdict;
use pointsman_config::LayerChecks;

/// The count of a layer's vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tally {
    /// Total weight of the checks that pass.
    pub passed: u64,
    /// Total weight of the checks that could not be measured.
    pub unknown: u64,
    /// Weight that the layer needs to pass.
    pub needed: u64,
}

impl Tally {
    /// Counts the votes of a layer.
    pub fn of(layer: &LayerChecks, verdict: impl Fn(CheckId) -> Verdict) -> Self {
        let mut tally = Self {
            passed: 0,
            unknown: 0,
            needed: layer.needed,
        };
        for (check, weight) in &layer.votes {
            match verdict(*check) {
                Verdict::Pass => tally.passed += u64::from(*weight),
                Verdict::Unknown => tally.unknown += u64::from(*weight),
                Verdict::Fail => {}
            }
        }

        tally
    }

    /// The verdict of the layer.
    pub fn verdict(&self) -> Verdict {
        if self.passed >= self.needed {
            Verdict::Pass
        } else if self.passed + self.unknown < self.needed {
            Verdict::Fail
        } else {
            Verdict::Unknown
        }
    }
}

/// The minimum time until a layer could stop passing. `fails_in` gives the minimum time until a
/// check could fail.
pub fn breaks_in(
    layer: &LayerChecks,
    verdict: impl Fn(CheckId) -> Verdict,
    fails_in: impl Fn(CheckId) -> Duration,
) -> Duration {
    // An unknown check may pass by now, so only the weight of failed checks is certainly lost.
    let mut remaining_weight = 0;
    let mut possible_failures = Vec::new();
    for &(check, weight) in &layer.votes {
        if verdict(check) != Verdict::Fail {
            remaining_weight += u64::from(weight);
            possible_failures.push((fails_in(check), u64::from(weight)));
        }
    }

    // Let the checks fail, the fastest first, until too little weight remains.
    possible_failures.sort_unstable();
    for (time, weight) in possible_failures {
        remaining_weight -= weight;
        if remaining_weight < layer.needed {
            return time;
        }
    }

    Duration::MAX
}

/// The minimum time until a layer could pass again; zero if it passes. `passes_in` gives the
/// minimum time until a check could pass.
pub fn recovers_in(
    layer: &LayerChecks,
    verdict: impl Fn(CheckId) -> Verdict,
    passes_in: impl Fn(CheckId) -> Duration,
) -> Duration {
    let mut passing_weight = 0;
    let mut possible_recoveries = Vec::new();
    for &(check, weight) in &layer.votes {
        if verdict(check) == Verdict::Pass {
            passing_weight += u64::from(weight);
        } else {
            possible_recoveries.push((passes_in(check), u64::from(weight)));
        }
    }

    if passing_weight >= layer.needed {
        return Duration::ZERO;
    }

    // Let the checks recover, the fastest first, until their weight is enough.
    possible_recoveries.sort_unstable();
    for (time, weight) in possible_recoveries {
        passing_weight += weight;
        if passing_weight >= layer.needed {
            return time;
        }
    }

    Duration::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn layer(weights: &[u32], needed: u64) -> LayerChecks {
        let votes: Vec<_> = weights
            .iter()
            .enumerate()
            .map(|(n, weight)| (CheckId(n as u32), *weight))
            .collect();
        LayerChecks {
            checks: votes.iter().map(|(check, _)| *check).collect(),
            votes,
            needed,
        }
    }

    /// The verdict by definition: tries every unknown check as a pass and as a failure, in every
    /// combination.
    fn brute(weights: &[u32], verdicts: &[Verdict], needed: u64) -> Verdict {
        let unknown: Vec<usize> = (0..verdicts.len())
            .filter(|n| verdicts[*n] == Verdict::Unknown)
            .collect();
        let mut outcomes = Vec::new();
        for completion in 0..1u32 << unknown.len() {
            let sum: u64 = (0..verdicts.len())
                .filter(|n| match unknown.iter().position(|at| at == n) {
                    Some(bit) => completion >> bit & 1 == 1,
                    None => verdicts[*n] == Verdict::Pass,
                })
                .map(|n| u64::from(weights[n]))
                .sum();
            outcomes.push(sum >= needed);
        }

        match (outcomes.contains(&true), outcomes.contains(&false)) {
            (true, false) => Verdict::Pass,
            (false, true) => Verdict::Fail,
            _ => Verdict::Unknown,
        }
    }

    #[test]
    fn three_values_are_exact() {
        let mut rng = fastrand::Rng::with_seed(4);
        let mut seen = [0u32; 3];
        for _ in 0..20_000 {
            let count = rng.usize(1..=6);
            let weights: Vec<u32> = (0..count).map(|_| rng.u32(1..=4)).collect();
            let total: u64 = weights.iter().map(|weight| u64::from(*weight)).sum();

            // `all`, `any`, and everything between.
            let needed = rng.u64(1..=total);
            let verdicts: Vec<Verdict> =
                (0..count).map(|_| Verdict::ALL[rng.usize(0..3)]).collect();
            let found =
                Tally::of(&layer(&weights, needed), |check| verdicts[check.0 as usize]).verdict();
            assert_eq!(
                found,
                brute(&weights, &verdicts, needed),
                "{weights:?} {verdicts:?} {needed}"
            );
            seen[found as usize] += 1;
        }

        assert!(seen.iter().all(|times| *times > 1000), "{seen:?}");
    }

    #[test]
    fn a_layer_that_nobody_decides_passes() {
        let none = layer(&[], 0);
        assert_eq!(Tally::of(&none, |_| Verdict::Fail).verdict(), Verdict::Pass);
        assert_eq!(
            breaks_in(&none, |_| Verdict::Pass, |_| SECOND),
            Duration::MAX
        );
        assert_eq!(
            recovers_in(&none, |_| Verdict::Pass, |_| SECOND),
            Duration::ZERO
        );
    }

    /// No sequence of failures breaks the layer sooner than `breaks_in` says, and some sequence
    /// breaks it exactly then.
    #[test]
    fn how_soon_it_could_turn_is_exact() {
        let mut rng = fastrand::Rng::with_seed(5);
        for _ in 0..5000 {
            let count = rng.usize(1..=6);
            let weights: Vec<u32> = (0..count).map(|_| rng.u32(1..=3)).collect();
            let total: u64 = weights.iter().map(|weight| u64::from(*weight)).sum();
            let layer = layer(&weights, rng.u64(1..=total));
            let verdicts: Vec<Verdict> =
                (0..count).map(|_| Verdict::ALL[rng.usize(0..3)]).collect();
            let spans: Vec<Duration> = (0..count).map(|_| SECOND * rng.u32(1..=9)).collect();
            let verdict = |check: CheckId| verdicts[check.0 as usize];
            let span = |check: CheckId| spans[check.0 as usize];
            let after = |time: Duration, turned: Verdict| {
                Tally::of(&layer, |check| {
                    if span(check) <= time {
                        turned
                    } else {
                        verdict(check)
                    }
                })
            };

            // An unknown check may pass by now, so only what is left without the failed ones
            // counts.
            let best = |time: Duration| {
                let tally = after(time, Verdict::Fail);
                tally.passed + tally.unknown >= tally.needed
            };
            let breaks = breaks_in(&layer, verdict, span);
            if best(Duration::ZERO) {
                assert!(
                    best(breaks - SECOND) && !best(breaks),
                    "{layer:?} {verdicts:?} {spans:?} {breaks:?}"
                );
            }

            let recovers = recovers_in(&layer, verdict, span);
            let passes = |time: Duration| after(time, Verdict::Pass).verdict() == Verdict::Pass;
            assert!(
                passes(recovers),
                "{layer:?} {verdicts:?} {spans:?} {recovers:?}"
            );
            assert!(
                recovers.is_zero() || !passes(recovers - SECOND),
                "{layer:?} {verdicts:?} {spans:?} {recovers:?}"
            );
        }
    }
}
