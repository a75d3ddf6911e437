//! A model of caches and clients, in a closed loop with the daemon's controller and its compiled
//! table.
//!
//! Three regions of capacity 100 have a target of 80. There are 2000 caches whose sizes follow
//! Zipf's law, and which ask every 10 s. Of their clients, 70 % follow a new answer with a time
//! constant of 30 s, 20 % with 400 s and 10 % with 5000 s; those of a dead region follow at once.
//! Load is a mean over 30 s that is 30 s old, with 2 % noise.
//!
//! `--nocapture` prints the figures that docs/development/performance.md quotes.
#![allow(clippy::print_stdout, reason = "the manual quotes these figures")]

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pointsman_base::Generation;
use pointsman_decide::Setup;
use pointsman_test_support::times;

use super::site::{IN_A_ROW, Site, State, TICK, network, setup};

const CACHES: u16 = 2000;
/// The fraction of the clients, and their time constant in seconds.
const SPEEDS: [(f64, f64); 3] = [(0.7, 30.0), (0.2, 400.0), (0.1, 5000.0)];
/// In ticks: when the demand starts to change, how long that takes, and how long the run continues.
const START: usize = 40;
const GROWS: usize = 60;
const LASTS: usize = 1080;
/// The ticks at the end in which the load should be steady.
const TAIL: usize = 360;

#[derive(Clone, Copy)]
struct Scenario {
    /// The demand of each region's own clients, before and after.
    demand: [[f64; 3]; 2],
    loses_a: bool,
    /// The exponent of the caches' sizes. The largest has about 15 % of a region's clients with
    /// 0.8, and 50 % with 1.2.
    skew: f64,
    sites: usize,
    /// The age of the load in ticks.
    lag: usize,
    /// Region a reports no load during these ticks.
    gap: (usize, usize),
}

const SURGE: Scenario = Scenario {
    demand: [[60.0, 40.0, 40.0], [120.0, 40.0, 40.0]],
    loses_a: false,
    skew: 0.8,
    sites: 1,
    lag: 6,
    gap: (0, 0),
};
const LOSS: Scenario = Scenario {
    demand: [[55.0, 50.0, 45.0]; 2],
    loses_a: true,
    ..SURGE
};

#[derive(Clone, Copy, Debug)]
struct Figures {
    peak: f64,
    /// The largest distance between the 5th and the 95th percentile of a region's load at the end.
    swing: f64,
    /// The mean load of the fullest region at the end.
    level: f64,
    /// The largest forecast for region b, made before the loss of a.
    forecast: f64,
}

struct Cache {
    home: usize,
    /// Its fraction of the clients of its home.
    size: f64,
    number: u16,
    answer: usize,
}

/// A site, and its answers for all caches.
struct Asked {
    site: Site,
    answers: (Generation, Vec<usize>),
}

impl Asked {
    fn refresh(&mut self, caches: &[Cache]) {
        if self.answers.0 != self.site.process.daemon.generation() {
            let ask = |cache: &Cache| {
                self.site
                    .answer(network(10 + cache.home as u8, cache.number))
                    .0
            };
            let answers = caches
                .iter()
                .map(|cache| usize::from(ask(cache).as_bytes()[0] - b'a'))
                .collect();
            self.answers = (self.site.process.daemon.generation(), answers);
        }
    }
}

fn caches(skew: f64, rng: &mut Rng) -> Vec<Cache> {
    let cache = |nth: u16| {
        let home = if nth == 0 { 0 } else { rng.usize(..3) };
        Cache {
            home,
            size: f64::from(nth + 1).powf(-skew),
            number: rng.u16(..),
            answer: home,
        }
    };

    let mut caches: Vec<Cache> = (0..CACHES).map(cache).collect();
    let mut totals = [0.0; 3];
    caches
        .iter()
        .for_each(|cache| totals[cache.home] += cache.size);
    caches
        .iter_mut()
        .for_each(|cache| cache.size /= totals[cache.home]);
    caches
}

/// A normally distributed number (Box and Muller).
fn normal(rng: &mut Rng) -> f64 {
    (-2.0 * (1.0 - rng.f64()).ln()).sqrt() * (std::f64::consts::TAU * rng.f64()).cos()
}

/// By speed, home and region: the fraction of the clients that are there.
struct Clients([[[f64; 3]; 3]; 3]);

impl Clients {
    /// Lets one tick pass, and returns the loads.
    fn follow(&mut self, caches: &[Cache], demand: [f64; 3], is_a_dead: bool) -> [f64; 3] {
        let mut wanted = [[0.0; 3]; 3];
        let mut loads = [0.0; 3];
        caches
            .iter()
            .for_each(|cache| wanted[cache.home][cache.answer] += cache.size);
        for (homes, (fraction, time)) in self.0.iter_mut().zip(SPEEDS) {
            for (home, there) in homes.iter_mut().enumerate() {
                let broken = if is_a_dead {
                    std::mem::take(&mut there[0])
                } else {
                    0.0
                };
                for region in 0..3 {
                    there[region] += broken * wanted[home][region];
                    there[region] += (wanted[home][region] - there[region])
                        * (1.0 - (-TICK.as_secs_f64() / time).exp());
                    loads[region] += fraction * there[region] * demand[home];
                }
            }
        }

        loads[0] *= f64::from(u8::from(!is_a_dead));
        loads
    }
}

fn run(setup: &Arc<Setup>, scenario: Scenario, seed: u64) -> Figures {
    let mut rng = Rng::with_seed(seed);
    let mut caches = caches(scenario.skew, &mut rng);
    let asked = |nth: usize| {
        let mut site = Site::new(setup);
        // The rounds of the sites are not in step.
        site.run(5 * nth as u64);
        site.load_age = Duration::from_secs(5 * scenario.lag as u64);
        Asked {
            site,
            answers: (Generation(0), Vec::new()),
        }
    };

    let mut sites: Vec<Asked> = (0..scenario.sites).map(asked).collect();
    let mut clients = Clients([[[1.0, 0.0, 0.0], [0.0, 1.0, 0.0], [0.0, 0.0, 1.0]]; 3]);
    let mut history = vec![scenario.demand[0]; scenario.lag + 6];
    let skipped = history.len() + START;
    let mut forecast = 0.0;
    for tick in 0..START + LASTS {
        let is_a_dead = scenario.loses_a && tick >= START;
        let measured = &history[history.len() - scenario.lag - 6..][..6];
        for Asked { site, .. } in &mut sites {
            let mean =
                |region: usize| measured.iter().map(|loads| loads[region]).sum::<f64>() / 6.0;
            site.loads = ('a'..)
                .zip((0..3).map(|region| mean(region) * (1.0 + 0.02 * normal(&mut rng))))
                .collect();
            if is_a_dead || (scenario.gap.0..scenario.gap.1).contains(&tick) {
                site.loads.remove(&'a');
            }

            site.states.extend(is_a_dead.then_some(('a', State::Dead)));
            site.tick();
            site.events.clear();
            if tick == START - 1 {
                forecast = site
                    .process
                    .daemon
                    .balancer()
                    .loss_forecasts(site.process.daemon.situation(), site.now.mono)[0]
                    .destinations[0]
                    .load
                    .unwrap()
                    .high;
            }
        }

        sites.iter_mut().for_each(|site| site.refresh(&caches));
        for (nth, cache) in caches.iter_mut().enumerate().skip(tick % 2).step_by(2) {
            cache.answer = sites[rng.usize(..sites.len())].answers.1[nth];
        }

        let grown = (tick.saturating_sub(START) as f64 / GROWS as f64).min(1.0);
        let [before, after] = scenario.demand;
        let demand = [0, 1, 2].map(|home| before[home] + grown * (after[home] - before[home]));
        history.push(clients.follow(&caches, demand, is_a_dead));
    }

    let tails = [0, 1, 2].map(|region| {
        sorted(
            history[history.len() - TAIL..]
                .iter()
                .map(|loads| loads[region]),
        )
    });
    let largest =
        |of: &dyn Fn(&[f64]) -> f64| tails.iter().map(|tail| of(tail)).fold(0.0, f64::max);
    Figures {
        peak: history[skipped..]
            .iter()
            .flatten()
            .copied()
            .fold(0.0, f64::max),
        swing: largest(&|tail| tail[TAIL * 95 / 100] - tail[TAIL * 5 / 100]),
        level: largest(&|tail| tail.iter().sum::<f64>() / TAIL as f64),
        forecast,
    }
}

fn sorted(numbers: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut numbers: Vec<f64> = numbers.collect();
    numbers.sort_by(f64::total_cmp);
    numbers
}

/// The medians, the 80th percentiles and the largest figures of several seeds.
fn runs(name: &str, keys: &str, scenario: Scenario, seeds: u32) -> [Figures; 3] {
    let setup = setup("abc", IN_A_ROW, keys);
    let all: Vec<Figures> = (0..times(seeds))
        .map(|seed| run(&setup, scenario, seed.into()))
        .collect();
    let figures = [all.len() / 2, (all.len() - 1) * 8 / 10, all.len() - 1].map(|nth| {
        let of = |figure: fn(&Figures) -> f64| sorted(all.iter().map(figure))[nth];
        Figures {
            peak: of(|it| it.peak),
            swing: of(|it| it.swing),
            level: of(|it| it.level),
            forecast: of(|it| it.forecast),
        }
    });
    let swinging = all.iter().filter(|it| it.swing > 8.0).count();
    println!(
        "{name}: {figures:.1?}; {swinging} of {} swing by more than 8",
        all.len()
    );
    figures
}

/// If the limit between two regions is at the largest cache, that cache moves back and forth, so a
/// few seeds swing.
#[test]
fn a_surge_settles_below_the_target() {
    let [median, most, worst] = runs("surge", "spill: true", SURGE, 10);
    assert!(
        worst.peak < 115.0 && most.swing <= 8.0 && worst.level < 83.0,
        "{most:?} {worst:?}"
    );
    assert!(
        median.level > 70.0,
        "too many clients are moved: {median:?}"
    );
    let [unsteered, ..] = runs("surge without spill", "", SURGE, 1);
    assert!(unsteered.level > 119.0, "{unsteered:?}");
}

#[test]
fn the_forecast_lowers_the_peak_after_a_loss() {
    let [median, _, worst] = runs("loss", "spill: true", LOSS, 5);
    assert!(
        median.peak <= 95.0 && worst.peak < 105.0 && worst.level < 83.0,
        "{median:?} {worst:?}"
    );
    let [unsteered, ..] = runs("loss without spill", "", LOSS, 1);
    assert!(
        (unsteered.level - 105.0).abs() < 1.0 && (unsteered.forecast - 105.0).abs() < 5.0,
        "{unsteered:?}"
    );
}

#[test]
fn regions_that_are_all_above_their_targets_share_the_load() {
    let crowded = Scenario {
        demand: [[60.0, 50.0, 50.0], [115.0, 85.0, 80.0]],
        ..SURGE
    };
    let [median, _, worst] = runs("all above their targets", "spill: true", crowded, 3);
    assert!(
        median.peak < 115.0 && worst.level < 99.0,
        "{median:?} {worst:?}"
    );
}

#[test]
fn five_sites_that_steer_alone_settle_too() {
    let [median, _, worst] = runs(
        "five sites",
        "spill: true",
        Scenario { sites: 5, ..SURGE },
        1,
    );
    assert!(
        worst.peak < 115.0 && median.swing <= 8.0 && worst.level < 83.0,
        "{median:?} {worst:?}"
    );
}

#[test]
fn old_or_missing_load_causes_no_oscillation() {
    let [median, _, old] = runs(
        "load that is 100 s old",
        "spill: true",
        Scenario { lag: 20, ..SURGE },
        3,
    );
    assert!(
        old.peak < 120.1 && median.swing <= 8.0 && old.level < 83.0,
        "{median:?} {old:?}"
    );
    let [median, _, gap] = runs(
        "no load for 10 min",
        "spill: true",
        Scenario {
            gap: (400, 520),
            ..SURGE
        },
        3,
    );
    assert!(
        gap.peak < 115.0 && median.swing <= 8.0 && gap.level < 83.0,
        "{median:?} {gap:?}"
    );
}

/// Such a cache fits nowhere and cannot be divided, so the load swings. On average it must still
/// meet the target.
#[test]
fn one_very_large_resolver_is_no_worse_than_the_surge() {
    let [median, _, worst] = runs(
        "one very large resolver",
        "spill: true",
        Scenario { skew: 1.2, ..SURGE },
        3,
    );
    assert!(
        median.peak < 120.0 && worst.level < 90.0,
        "{median:?} {worst:?}"
    );
}
