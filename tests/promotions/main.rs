//! Random faults against real PostgreSQL, Patroni, MariaDB and Valkey, with applications that
//! record every acknowledged commit. The test drives the shipped binary only from outside.
//! docs/development/testing.md describes the method.
//!
//! | variable | meaning |
//! |---|---|
//! | `SEED` | seed of the first cluster; the next cluster gets the next number |
//! | `ROUNDS` | number of rounds, over all clusters |
//! | `PARALLEL` | number of clusters that run at the same time |
//! | `PRODUCT` | skips the seeds of other products; a variant of `layout::Product` |
//! | `POINTSMAN_TEST_KEEP` | keeps the stories of all clusters, not only of flagged ones |
//!
//! A seed fixes the layout and the faults, but not the timing.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

#[path = "../common/mod.rs"]
mod common;

mod afterwards;
mod agent;
mod applications;
mod archive;
mod cluster;
mod faults;
mod guard;
mod judge;
mod kept;
mod layout;
mod mariadb;
mod mocks;
mod operator;
mod patroni;
mod plan;
mod postgres;
mod quirks;
mod rejoin;
mod restored;
mod round;
mod server;
mod sites;
mod sql;
mod story;
mod valkey;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::{Cluster, Models};
use layout::Layout;
use story::{Story, now};

/// Maximum number of rounds on one cluster.
const ROUNDS_PER_CLUSTER: u64 = 6;

/// State that the parallel clusters share.
struct Run {
    models: Models,
    next_seed: AtomicU64,
    rounds_left: AtomicU64,
    rounds_per_cluster: u64,
    /// Number of rounds with each property of a layout and each result.
    totals: Mutex<BTreeMap<String, usize>>,
    /// One line for each flagged round.
    flagged: Mutex<Vec<String>>,
}

#[test]
fn no_commit_is_lost_unannounced() {
    let setting =
        |name: &str, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let rounds = setting("ROUNDS", 2);
    let parallel = setting("PARALLEL", 2);
    let models = Models::create();
    let run = Run {
        models,
        next_seed: setting("SEED", 1).into(),
        rounds_left: rounds.into(),
        rounds_per_cluster: rounds.div_ceil(parallel).min(ROUNDS_PER_CLUSTER),
        totals: Mutex::default(),
        flagged: Mutex::default(),
    };
    std::thread::scope(|scope| {
        for _ in 0..parallel {
            scope.spawn(|| {
                while run.claim_round() {
                    run.use_cluster(run.claim_seed());
                }
            });
        }
    });
    for (property, rounds) in run.totals.lock().unwrap().iter() {
        eprintln!("{rounds:5} {property}");
    }

    let flagged = run.flagged.lock().unwrap();
    assert!(
        flagged.is_empty(),
        "{} of {rounds} rounds were flagged:\n{}",
        flagged.len(),
        flagged.join("\n")
    );

    // A readiness test that always fails would promise nothing. Few rounds could fail it by chance.
    let ready = run
        .totals
        .lock()
        .unwrap()
        .get("result: ready")
        .copied()
        .unwrap_or(0) as u64;
    assert!(
        rounds < 50 || 2 * ready >= rounds,
        "`workflow ready` passed in only {ready} rounds"
    );
}

impl Run {
    fn claim_round(&self) -> bool {
        let take_one = |left: u64| left.checked_sub(1);
        self.rounds_left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take_one)
            .is_ok()
    }

    fn claim_seed(&self) -> u64 {
        let product = std::env::var("PRODUCT").unwrap_or_default();
        let is_wanted = |seed: &u64| {
            product.is_empty() || format!("{:?}", Layout::of(*seed).product) == product
        };
        let seeds = std::iter::repeat_with(|| self.next_seed.fetch_add(1, Ordering::Relaxed));
        seeds
            .take(1000)
            .find(is_wanted)
            .expect("PRODUCT names no product")
    }

    /// Builds the cluster of a seed and plays rounds on it, up to the first one that is flagged.
    fn use_cluster(&self, seed: u64) {
        let layout = Layout::of(seed);
        let story = Story::new(seed);
        story.note(format!("seed {seed}: {layout}"));

        // The thread enters the cluster's network, so each cluster needs a new thread.
        let play = || {
            let attempt = catch_unwind(AssertUnwindSafe(|| self.play_rounds(seed, layout, &story)));
            attempt
                .unwrap_or_else(|_| Some("the test itself failed; its message is above".to_owned()))
        };
        let flag = std::thread::scope(|scope| scope.spawn(play).join().unwrap());
        if std::env::var_os("POINTSMAN_TEST_KEEP").is_some() {
            story.keep();
        }

        if let Some(flag) = flag {
            let line = format!(
                "seed {seed} ({layout}): {flag}; see {}",
                story.keep().display()
            );
            eprintln!("FLAGGED {line}");
            self.flagged.lock().unwrap().push(line);
        }
    }

    fn play_rounds(&self, seed: u64, layout: Layout, story: &Story) -> Option<String> {
        let mut cluster = Cluster::start(layout, &self.models, story);
        for number in 1..=self.rounds_per_cluster {
            if number > 1 && !self.claim_round() {
                break;
            }

            let began = now();
            let plan = plan::Plan::of(seed, number, layout);
            story.note(format!("==== round {number}: {plan}"));
            let result = round::play(&mut cluster, &plan, number == 1).and_then(|mut events| {
                // The two rounds of `make test` have no time for it.
                if self.rounds_per_cluster > 1 {
                    story.note("==== the next crash");
                    round::crash(&mut cluster, &plan)?;
                    events.push("afterwards: the next crash is handled".to_owned());
                }
                Ok(events)
            });
            let events = result
                .as_ref()
                .map_or_else(|_| vec!["flagged".to_owned()], Clone::clone);
            eprintln!(
                "seed {seed} round {number} ({layout}), {:.0} s: {plan} => {events:?}",
                now() - began
            );
            let mut totals = self.totals.lock().unwrap();
            let results = events.iter().map(|event| format!("result: {event}"));
            for property in layout.properties().into_iter().chain(results) {
                *totals.entry(property).or_default() += 1;
            }

            drop(totals);
            if let Err(flag) = result {
                story.note(format!("FLAGGED {flag}"));
                cluster.sites.record_state();
                return Some(format!("round {number}: {flag}"));
            }
        }

        None
    }
}
