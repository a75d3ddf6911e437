//! The whole daemon in simulation: several sites, the store in which they agree, and everything that can go wrong, all
//! from one number.
//!
//! ```text
//!   seed ─► layout ──────────────┐            ┌─► rules: must hold at each moment
//!      └──► trouble ─► run ─► site ─► decide::Daemon
//!                       │        └─► session ─► store
//!                       ├─► targets, operator └─► end: must hold when all is quiet again
//!                       └─► orders
//! ```
//! `make simulate SEEDS=100000` tries many seeds. If one breaks a rule, it is printed with the fewest troubles that
//! break the rule, and with what has happened. `make simulate SEED=17 SEEDS=1` runs one.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

mod end;
mod layout;
mod operator;
mod orders;
mod rollback;
mod rules;
mod run;
mod session;
mod shrink;
mod site;
mod stalls;
mod store;
mod targets;
mod trouble;

use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;

use self::layout::Layout;
use self::run::Report;
use self::trouble::Timed;
use pointsman_test_support::times;

/// How many seeds the tests try.
const SEEDS: u32 = 15;
/// Seeds that have found defects, which are repaired. They run each time.
const FOUND: &[u64] = &[19, 74, 76, 104, 177, 243, 389, 469, 514];
/// Seeds that find defects which are not repaired yet, and the defect. They are skipped; once a defect is repaired, its
/// seeds belong to [`FOUND`].
const KNOWN: &[(u64, &str)] = &[];

/// A seed, and what it stands for.
struct Case {
    seed: u64,
    layout: Layout,
    troubles: Vec<Timed>,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let layout = Layout::random(&mut rng);
        let troubles = trouble::troubles(&mut rng, &layout);
        Self { seed, layout, troubles }
    }

    /// Runs it with some of its troubles. A panic of the daemon is a broken rule.
    fn run(&self, troubles: &[Timed], traces: bool) -> Report {
        let run = || run::run(self.seed, &self.layout, troubles, traces);
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|why| {
            let words = why.downcast_ref::<String>().cloned();
            let words = words.or_else(|| why.downcast_ref::<&str>().map(|why| (*why).to_owned()));
            let broken = rules::Broken { rule: "it does not panic", words: words.unwrap_or_default() };
            Report { broken: Some(broken), ..Report::default() }
        })
    }
}

/// Runs a seed. If a rule is broken, returns what there is to say.
fn fails(seed: u64) -> Result<Report, String> {
    let case = Case::new(seed);
    let report = case.run(&case.troubles, false);
    match &report.broken {
        None => Ok(report),
        Some(broken) => Err(shrink::explain(&case, broken)),
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn whatever_happens_the_rules_hold() {
    let first = number("SEED").or_else(|| number("PROPTEST_RNG_SEED")).unwrap_or(1);
    let count = match (number("SEED"), number("SEEDS")) {
        (Some(_), None) => 1,
        (_, Some(seeds)) => seeds,
        _ => times(SEEDS).into(),
    };
    let (mut started, mut confirmed, mut restored, mut stalled, mut failed) = (0, 0, 0, 0, Vec::new());
    for seed in FOUND.iter().copied().chain(first..first + count) {
        if let Some((_, why)) = KNOWN.iter().find(|(known, _)| *known == seed) {
            eprintln!("seed {seed} is skipped: {why}");
            continue;
        }
        match fails(seed) {
            Ok(report) => {
                started += report.started;
                confirmed += report.confirmed;
                restored += report.restored;
                stalled += report.stalled;
            }
            Err(why) => {
                eprintln!("{why}");
                failed.push(seed);
            }
        }
    }
    eprintln!(
        "{count} seeds: {started} workflows were started, {confirmed} orders confirmed, {restored} copies written back without loss, and {stalled} stalls shown"
    );
    assert!(failed.is_empty(), "{} of {count} seeds break a rule: {failed:?}", failed.len());
    // A simulation in which nothing happens would keep every rule.
    assert!(count < 20 || (started > 0 && confirmed > 0 && restored > 0 && stalled > 0));
}

#[test]
fn a_seed_always_gives_the_same() {
    let case = Case::new(7);
    let trace = || case.run(&case.troubles, true).trace;
    assert_eq!(trace(), trace());
}
