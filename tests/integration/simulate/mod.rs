//! The whole daemon in simulation: several sites, their shared store, and random faults, all
//! generated from one seed.
//!
//! ```text
//!   seed ─► layout ──────────────┐            ┌─► rules: must hold at each moment
//!      └──► trouble ─► run ─► site ─► decide::Daemon
//!                       │        └─► session ─► store
//!                       ├─► targets, operator └─► end: must hold when all is quiet again
//!                       └─► orders
//! ```
//! `make simulate SEEDS=100000` tries many seeds. If one breaks a rule, it is printed with the
//! fewest faults that break the rule, and with their trace. `make simulate SEED=17 SEEDS=1` runs
//! one. `TRACES=DIRECTORY` writes the trace of each seed there, so that a refactoring can be
//! compared with its parent commit.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

mod end;
mod keys;
mod layout;
mod operator;
mod orders;
mod outages;
mod rollback;
mod rules;
mod run;
mod shrink;
mod site;
mod stalls;
mod targets;
mod trouble;

use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;

use self::layout::Layout;
use self::run::Report;
use self::trouble::Timed;
use pointsman_test_support::seeds;

/// How many seeds the tests try.
const SEEDS: u32 = 2;
/// Seeds that found defects which have been fixed. They are part of every run.
const FOUND: &[u64] = &[19, 74, 76, 104, 177, 243, 389, 469, 514];
/// The same for seeds that need [`trouble::coincidences`].
const FOUND_BY_COINCIDENCE: &[u64] = &[13_011, 13_108, 13_389, 14_128, 14_332];

/// A seed, and the case that is generated from it.
struct Case {
    seed: u64,
    layout: Layout,
    troubles: Vec<Timed>,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let layout = Layout::random(&mut rng);
        let mut troubles = trouble::troubles(&mut rng, &layout);
        if !FOUND.contains(&seed) {
            troubles.extend(trouble::coincidences(&mut rng, &layout));
            troubles.sort_by_key(|timed| timed.at);
        }

        Self {
            seed,
            layout,
            troubles,
        }
    }

    /// Runs the case with some of its faults. A panic of the daemon counts as a rule violation.
    fn run(&self, troubles: &[Timed], traces: bool) -> Report {
        let run = || run::run(self.seed, &self.layout, troubles, traces);
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|why| {
            let description = why.downcast_ref::<String>().cloned();
            let description =
                description.or_else(|| why.downcast_ref::<&str>().map(|why| (*why).to_owned()));
            let broken = rules::Broken {
                rule: "it does not panic",
                description: description.unwrap_or_default(),
            };
            Report {
                broken: Some(broken),
                ..Report::default()
            }
        })
    }
}

/// Runs a seed. If a rule is violated, returns the explanation.
fn fails(seed: u64) -> Result<Report, String> {
    let case = Case::new(seed);
    let traces = std::env::var_os("TRACES").map(std::path::PathBuf::from);
    let report = case.run(&case.troubles, traces.is_some());
    if let Some(directory) = traces {
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(
            directory.join(seed.to_string()),
            format!("{:#?}", report.trace),
        )
        .unwrap();
    }

    match &report.broken {
        None => Ok(report),
        Some(broken) => Err(shrink::explain(&case, broken)),
    }
}

#[test]
fn whatever_happens_the_rules_hold() {
    let count = FOUND.len() + FOUND_BY_COINCIDENCE.len() + seeds(SEEDS).count();
    let mut started = 0;
    let mut confirmed = 0;
    let mut restored = 0;
    let mut stalled = 0;
    let mut failed = Vec::new();
    for seed in FOUND
        .iter()
        .chain(FOUND_BY_COINCIDENCE)
        .copied()
        .chain(seeds(SEEDS))
    {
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
        "{count} seeds: {started} workflows were started, {confirmed} orders confirmed, {restored} \
         copies written back without loss, and {stalled} stalls shown"
    );
    assert!(
        failed.is_empty(),
        "{} of {count} seeds break a rule: {failed:?}",
        failed.len()
    );

    // A simulation in which nothing happens would satisfy every rule. The seeds of `FOUND` alone
    // reach all of these.
    assert!(started > 0 && confirmed > 0 && restored > 0 && stalled > 0);
}

#[test]
fn a_seed_always_gives_the_same_result() {
    let case = Case::new(7);
    let trace = || case.run(&case.troubles, true).trace;
    assert_eq!(trace(), trace());
}
