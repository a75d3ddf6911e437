//! What the tests of several crates share: the number of cases that randomised tests try, and the repository's files.
//! Only tests depend on this crate.

use std::path::Path;

/// The root of the repository.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in crates/")
}

/// Multiplies the number of tries by `POINTSMAN_TEST_TIMES` (`make test-long` sets it).
pub fn times(tries: u32) -> u32 {
    tries.saturating_mul(factor())
}

fn factor() -> u32 {
    let factor = std::env::var("POINTSMAN_TEST_TIMES").ok().and_then(|factor| factor.parse().ok());
    factor.unwrap_or(1)
}

/// Picks every `nth` of many numbered cases, or more of them by the factor `POINTSMAN_TEST_TIMES`, up to all.
/// The first case differs between tests (`whose` is the test's name) and between runs, unless
/// `PROPTEST_RNG_SEED` fixes it.
pub fn every(nth: u32, whose: &str) -> impl Fn(usize) -> bool {
    let step = nth.div_ceil(factor().max(1)) as usize;
    let seed = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|seed| seed.parse().ok());
    let start =
        seed.unwrap_or_else(|| fastrand::usize(..step)) + whose.bytes().map(usize::from).sum::<usize>();
    move |number| (number + start).is_multiple_of(step)
}
