//! A model of a replicated database, driven by a seed through the real rules of
//! [`pointsman_promotion`], [`pointsman_cluster::WriterLog`] and [`pointsman_decide::databases`].
//!
//! | module | job |
//! |---|---|
//! | `log`, `server`, `cluster` | the database: logs, timelines, GTIDs, replication, the network and guards |
//! | `observe` | what agents and probes see of it |
//! | `session`, `statements` | a session at a server, and what its statements do there |
//! | `attempt`, `agents` | run [`pointsman_attempt::perform`] against the model, and show its steps to the checks |
//! | `rejoin` | the `role: standby` stages of PostgreSQL and Valkey, and what they must never do |
//! | `operator`, `provided` | CloudNativePG, and the steps that change its objects |
//! | `valkey` | replication IDs and resynchronisation |
//! | `daemon` | executions, approvals, obligations, probes and crashes |
//! | `events` | what a seed lets happen, also between two steps of an attempt |
//! | `truth`, `safety` | the acknowledged commits, and what must never happen to them |
//! | `liveness` | what must succeed |
//!
//! The checks use only the ground truth, never a conclusion of the rules. They excuse only
//! the limits in `docs/development/oracles.md`, and a comment names the limit in each such place.
//! Patroni is not modelled.

/// Adds a line to the story. The arguments are evaluated only if a story is kept.
macro_rules! trace {
    ($world:expr, $($text:tt)*) => {
        if $world.story.is_some() && $world.violation.is_none() {
            let line = format!("{:>4} s  {}", $world.cluster.now, format_args!($($text)*));
            $world.story.get_or_insert_default().push(line);
        }
    };
}

mod agents;
mod attempt;
pub(crate) mod cluster;
mod daemon;
mod events;
mod faults;
mod liveness;
pub(crate) mod log;
pub(crate) mod observe;
mod operator;
mod provided;
mod rejoin;
mod safety;
pub(crate) mod server;
pub(crate) mod session;
mod statements;
mod truth;
mod valkey;

use std::collections::BTreeMap;

use cluster::Cluster;
use daemon::Daemon;
use truth::Truth;

/// How many events a seed has.
const EVENTS: std::ops::Range<u32> = 8..40;

/// The result of one seed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The first rule that was broken.
    pub violation: Option<String>,
    /// What has happened up to then, if a story was requested.
    pub story: Vec<String>,
    /// How often each kind of verdict, hazard and check was reached.
    pub reached: BTreeMap<&'static str, u64>,
}

/// Runs one seed. The result is the same with and without a story.
pub fn run(seed: u64, with_story: bool) -> Report {
    play(World::new(seed, with_story, Cluster::new))
}

/// The same for PostgreSQL under CloudNativePG.
pub fn run_with_operator(seed: u64, with_story: bool) -> Report {
    play(World::new(seed, with_story, Cluster::with_operator))
}

fn play(mut world: World) -> Report {
    world.pass(2);
    for _ in 0..world.rng.u32(EVENTS) {
        world.next_event();
        if world.violation.is_some() {
            break;
        }
    }

    world.check_recovery();
    Report {
        violation: world.violation,
        story: world.story.unwrap_or_default(),
        reached: world.reached,
    }
}

/// Everything that exists in one run.
#[derive(Clone)]
struct World {
    cluster: Cluster,
    daemon: Daemon,
    truth: Truth,
    /// The `role: standby` stages, by server.
    rejoins: BTreeMap<usize, rejoin::Rejoin>,
    rng: fastrand::Rng,
    /// The faults that this seed uses. A few kinds at a time combine more often than all would.
    faults: Vec<faults::Fault>,
    /// The chance of a fault between two steps of an attempt, in percent.
    interference: u32,

    violation: Option<String>,
    story: Option<Vec<String>>,
    reached: BTreeMap<&'static str, u64>,
}

impl World {
    fn new(seed: u64, with_story: bool, cluster: fn(&mut fastrand::Rng) -> Cluster) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let cluster = cluster(&mut rng);
        let mut world = Self {
            daemon: Daemon::new(&cluster, &mut rng),
            truth: Truth::default(),
            rejoins: BTreeMap::new(),
            faults: faults::choose_faults(&mut rng),
            interference: [0, 4, 12][rng.usize(..3)],
            cluster,
            rng,
            violation: None,
            story: with_story.then(Vec::new),
            reached: BTreeMap::new(),
        };
        world.faults.extend(
            world
                .cluster
                .has_operator()
                .then_some(faults::Fault::ApiAway),
        );
        let product = world.cluster.product;
        let guards = world.cluster.has_guards;
        let policy = world.daemon.op.unreachable_writer;
        let lag = world.daemon.op.maximum_lag;
        trace!(
            world,
            "{product:?}, guards: {guards}, unreachable_writer: {policy:?}, {lag:?}"
        );
        trace!(world, "{}", world.cluster);
        world
    }

    fn reach(&mut self, what: &'static str) {
        *self.reached.entry(what).or_default() += 1;
    }

    /// Records that a rule is broken, and ends the story.
    fn violate(&mut self, what: String) {
        if self.violation.is_none() {
            trace!(self, "VIOLATION: {what}{}", self.cluster);
            self.violation = Some(what);
        }
    }

    /// Lets time pass: servers replicate, and the daemon probes them.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.cluster.tick();
            self.truth.tick(&self.cluster);
            self.probe();
        }
    }
}
