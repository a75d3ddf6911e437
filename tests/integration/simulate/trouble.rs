//! The faults that a seed generates: each begins at some time and lasts for a while.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use super::layout::{Layout, VARIANTS};
use super::orders::Say;

/// The period in which faults begin.
pub const TROUBLED: Duration = Duration::from_secs(150);
/// The time before the first fault, in which every region is measured and a site becomes the
/// leader.
const CALM: Duration = Duration::from_secs(15);
/// The variants of the configuration that [`one`] chooses from. Seeds that have found defects
/// depend on the number.
const FIRST_VARIANTS: u8 = 3;

#[derive(Clone, PartialEq, Debug)]
pub enum Trouble {
    /// A region is lost with everything in it.
    Region(String),
    /// A check's result changes.
    Check(String, String),
    /// A member of the cluster does not work as it should; the letter is that of `sim::World`.
    Member(String, char),
    /// A site cannot reach a region.
    Cut(usize, String),
    /// A site's requests to the store get lost, or its answers, or both.
    Store {
        site: usize,
        requests: bool,
        answers: bool,
    },
    /// The store refuses everything.
    Refuses,
    /// Messages between a site and the store are delayed.
    Slow(usize, Duration),
    /// Other clients have used the store, and it compacts its history but keeps its content.
    Compacts,
    /// The store loses everything, as if a new one were put in its place.
    Empties,
    /// A snapshot of the store is taken, and restored when the fault ends.
    Restored,
    /// Somebody deletes all keys.
    Deleted,
    /// The store has reached its quota.
    Full,
    /// A copy of a site's running machine connects to the store.
    Cloned(usize),
    /// An operator at a site chooses a site's copy without waiting for the others.
    Chooses(usize, usize),
    /// The disk of a site accepts no writes.
    Disk(usize),
    /// The site's process is killed, and started again when the fault ends.
    Killed(usize),
    /// The same for whichever site leads.
    LeaderKilled,
    /// A site is restarted with an empty disk.
    Emptied(usize),
    /// An operator at a site begins a key rollover.
    Rolls(usize),
    /// The site's process is paused.
    Paused(usize),
    /// The site's wall clock is wrong by this many seconds.
    Clock(usize, i64),
    /// A site applies another configuration.
    Reload(usize, u8),
    /// Calls of a stage end with these outcomes.
    Agents(String, Vec<String>),
    /// An operator gives an order at a site. The flag says whether the order overrides all safety
    /// checks.
    Order(usize, Say, bool),
}

/// A fault, when it begins, and how long it lasts.
#[derive(Clone, PartialEq, Debug)]
pub struct Timed {
    pub at: Duration,
    pub lasts: Duration,
    pub trouble: Trouble,
}

impl fmt::Display for Timed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>8.3}s for {:>7.3}s  ",
            self.at.as_secs_f64(),
            self.lasts.as_secs_f64()
        )?;
        match &self.trouble {
            Trouble::Order(site, say, even_if) => {
                write!(
                    f,
                    "s{}: {say}{}",
                    site + 1,
                    if *even_if {
                        ", whatever stands against it"
                    } else {
                        ""
                    }
                )
            }
            other => write!(f, "{other:?}"),
        }
    }
}

/// The faults of a seed, in the order in which they begin.
pub fn troubles(rng: &mut Rng, layout: &Layout) -> Vec<Timed> {
    let count = rng.usize(3..24);
    let mut all: Vec<Timed> = (0..count)
        .map(|_| {
            let at = CALM + (TROUBLED - CALM).mul_f64(rng.f64());
            let lasts = match rng.u8(0..3) {
                0 => Duration::from_millis(rng.u64(50..3000)),
                1 => Duration::from_millis(rng.u64(3000..15_000)),
                _ => Duration::from_millis(rng.u64(15_000..60_000)),
            };
            let trouble = one(rng, layout);

            // A shorter loss of a region starts no workflow.
            let long = matches!(trouble, Trouble::Region(_)) && rng.u8(0..4) > 0;
            let lasts = if long {
                lasts.max(Duration::from_secs(25))
            } else {
                lasts
            };
            Timed { at, lasts, trouble }
        })
        .collect();
    for _ in 0..rng.usize(..5) {
        let at = CALM + (TROUBLED - CALM).mul_f64(rng.f64());
        let lasts = Duration::from_millis(rng.u64(50..60_000));
        let trouble = of_shared_state(rng, layout);
        all.push(Timed { at, lasts, trouble });
    }

    all.sort_by_key(|timed| timed.at);
    all
}

/// Faults that matter only if they meet: an emptied site and its link, a rollover and a link, or
/// two operators and a leader that ends.
pub fn coincidences(rng: &mut Rng, layout: &Layout) -> Vec<Timed> {
    let mut all = Vec::new();
    let rounds = rng.usize(1..5);
    let rounds = if layout.shares { rounds } else { 0 };
    for _ in 0..rounds {
        let begins = CALM + (TROUBLED - CALM * 3).mul_f64(rng.f64());
        let [site, other] = [(); 2].map(|()| rng.usize(..layout.sites.len()));
        let cut = Trouble::Store {
            site,
            requests: rng.bool(),
            answers: true,
        };
        let faults = match rng.u8(0..4) {
            0 => vec![(0, cut), (rng.u64(..8000), Trouble::Emptied(site))],
            1 => vec![(0, Trouble::Rolls(other)), (rng.u64(..8000), cut)],
            _ => {
                let dial = |site, region: usize| {
                    Trouble::Order(
                        site,
                        Say::Dial("wallet".to_owned(), layout.regions[region].clone(), None),
                        true,
                    )
                };

                // An order is answered within 200 ms.
                let interruption = (
                    rng.u64(..200),
                    if rng.bool() {
                        Trouble::LeaderKilled
                    } else {
                        cut
                    },
                );
                vec![
                    (0, dial(site, 0)),
                    interruption,
                    (rng.u64(..120).pow(2), dial(other, 1)),
                ]
            }
        };

        for (after, trouble) in faults {
            let lasts = Duration::from_millis(rng.u64(50..40_000));
            all.push(Timed {
                at: begins + Duration::from_millis(after),
                lasts,
                trouble,
            });
        }
    }

    all
}

fn of_shared_state(rng: &mut Rng, layout: &Layout) -> Trouble {
    let sites = layout.sites.len();
    match rng.u8(0..12) {
        0..3 => Trouble::Restored,
        3 => Trouble::Empties,
        4 => Trouble::Deleted,
        5 => Trouble::Full,
        6 => Trouble::Cloned(rng.usize(..sites)),
        7 | 8 => Trouble::Chooses(rng.usize(..sites), rng.usize(..sites)),
        _ => Trouble::Reload(rng.usize(..sites), rng.u8(FIRST_VARIANTS..VARIANTS)),
    }
}

fn one(rng: &mut Rng, layout: &Layout) -> Trouble {
    let site = rng.usize(..layout.sites.len());
    let region = layout.regions[rng.usize(..layout.regions.len())].clone();
    match rng.u8(0..34) {
        32 => Trouble::Empties,
        33 => Trouble::Disk(site),
        0..5 => Trouble::Region(region),
        5 => {
            let check = ["reach", "service"][rng.usize(..2)];
            let finds = [
                "fail: refused",
                "unknown: nobody knows",
                "silent: no answer",
            ][rng.usize(..3)];
            Trouble::Check(format!("{region}/{check}/tcp"), finds.to_owned())
        }
        6 | 7 => Trouble::Member(region, ['-', 'x', '?'][rng.usize(..3)]),
        8 | 9 => Trouble::Cut(site, region),
        10..14 => {
            let (requests, answers) = [(true, true), (true, false), (false, true)][rng.usize(..3)];
            Trouble::Store {
                site,
                requests,
                answers,
            }
        }
        14 => Trouble::Refuses,
        15 => Trouble::Slow(site, Duration::from_millis(rng.u64(100..1500))),
        16 => Trouble::Compacts,
        17..20 => Trouble::Killed(site),
        20 | 21 => Trouble::Paused(site),
        22 => Trouble::Clock(site, rng.i64(-4000..4000)),
        23 => Trouble::Reload(site, rng.u8(0..FIRST_VARIANTS)),
        24 => {
            let ends = ["unknown", "retry", "never", "unreachable", "ask", "hangs"][rng.usize(..6)];
            let stage = ["first", "dial"][rng.usize(..2)];
            Trouble::Agents(
                stage.to_owned(),
                vec![ends.to_owned(), "applied".to_owned()],
            )
        }
        _ => Trouble::Order(site, Say::random(rng, layout), rng.u8(0..4) == 0),
    }
}
