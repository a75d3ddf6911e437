//! What the tests of several crates share: the number and the seeds of random cases, and the
//! repository's files. Only tests depend on this crate.

use std::ops::Range;
use std::path::Path;

/// The root of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(3)
        .expect("this crate is in crates/")
}

/// Multiplies the number of tries by `POINTSMAN_TEST_TIMES` (`make test-long` sets it).
pub fn times(tries: u32) -> u32 {
    tries.saturating_mul(factor())
}

fn factor() -> u32 {
    let factor = std::env::var("POINTSMAN_TEST_TIMES")
        .ok()
        .and_then(|factor| factor.parse().ok());
    factor.unwrap_or(1)
}

/// The seed of this run's random cases: `PROPTEST_RNG_SEED`, which is 1 except in `make test-long`.
///
/// A test must pass with every seed. One that demands certain situations of its cases uses fixed
/// seeds instead.
pub fn seed() -> u64 {
    std::env::var("PROPTEST_RNG_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(1)
}

/// The seeds of a simulation: `SEEDS` of them from `SEED` on, as `make simulate` sets them. By
/// default, `count` of them from this run's [`seed`] on.
pub fn seeds(count: u32) -> Range<u64> {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let count = number("SEEDS")
        .or(number("SEED").map(|_| 1))
        .unwrap_or_else(|| times(count).into());
    let first = number("SEED").unwrap_or_else(seed);
    first..first.saturating_add(count)
}

/// Picks every `nth` of many numbered cases, or more of them by the factor `POINTSMAN_TEST_TIMES`,
/// up to all. The first case depends on the test's name, `whose`, and on the [`seed`].
pub fn every(nth: u32, whose: &str) -> impl Fn(usize) -> bool {
    let step = nth.div_ceil(factor().max(1)) as usize;
    let start = seed() as usize % step + whose.bytes().map(usize::from).sum::<usize>();
    move |number| (number + start).is_multiple_of(step)
}
