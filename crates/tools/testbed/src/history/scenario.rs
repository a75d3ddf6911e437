//! Draws the conditions and the faults of a history.

use std::time::Duration;

use fastrand::Rng;
use pointsman_config::FailoverAfter;

use crate::installation::{Conditions, Direction, Fault, Layout, Moment, Node, Partition};

const EPISODES: usize = 3;
/// The lengths of the product's timers, in seconds: the sites' lease, the guards' confirmation, the
/// longest harmless partition, the hold-down, the time to a guard's stop, its lease, and its
/// margin.
const TIMERS: [f64; 8] = [5.0, 8.0, 8.7, 10.0, 12.0, 15.0, 20.0, 23.0];
const MOMENTS: [Moment; 13] = [
    Moment::PromotionBegins,
    Moment::Planned,
    Moment::BeforeOpening,
    Moment::BeforeBar,
    Moment::Barred,
    Moment::InFence,
    Moment::BeforePromotion,
    Moment::BeforeAdmission,
    Moment::Admitted,
    Moment::GuardAboutToStop,
    Moment::GuardStops,
    Moment::LeaseEnded,
    Moment::Paged,
];

/// The moments at which a guard and a promotion race each other.
const MOMENTS_OF_GUARDS: [Moment; 4] = [
    Moment::BeforeBar,
    Moment::Barred,
    Moment::GuardAboutToStop,
    Moment::GuardAboutToStop,
];

const AROUND_FENCE: [Moment; 3] = [
    Moment::InFence,
    Moment::BeforePromotion,
    Moment::BeforeAdmission,
];
const AROUND_BAR: [Moment; 3] = [Moment::BeforeOpening, Moment::BeforeBar, Moment::Barred];

/// Everything that a history depends on.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The network, the clocks and the servers.
    pub conditions: Conditions,
    /// The configuration says `unreachable_writer: promote`.
    pub is_unattended: bool,
    /// The workflow begins with a stage that takes time, as adding capacity does.
    pub prescales: bool,
    /// The episodes, in order.
    pub episodes: Vec<Episode>,
}

/// Faults and orders that overlap.
#[derive(Clone, Debug)]
pub struct Episode {
    /// An operator first ends the cooldown of the last move.
    pub(super) ends_cooldown: bool,
    /// The time before the episode, which shifts it against the probes.
    pub(super) lead: Duration,
    /// A fault that has lasted long enough for `workflow ready` to know of it.
    pub(super) standing: Option<Action>,
    pub(super) actions: Vec<Action>,
}

/// A fault or an order, whose place depends on where the writer and the leader are by then.
#[derive(Clone, Copy, Debug)]
pub(super) struct Action {
    kind: Kind,
    /// For the places that the kind leaves open.
    seed: u64,
    pub begins: When,
    /// Counted from its beginning. `None`: with the episode.
    pub ends: Option<When>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum When {
    After(Duration),
    /// This long after the next occurrence of a moment.
    At(Moment, Duration),
}

/// What an action does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Deed {
    Fault(Fault),
    /// An operator moves the writer to this region.
    Move(usize),
    /// An operator approves the open question without reading it.
    Approve,
    /// An operator cancels the newest execution.
    Cancel,
}

/// The places from which an action chooses.
struct Places {
    writer: usize,
    standby: usize,
    /// Either region, but more often the writer's.
    region: usize,
    /// Any site, but more often the leader.
    site: usize,
    direction: Direction,
    lag: Duration,
}

type Kind = fn(&Places) -> Deed;

fn cut(partition: Partition, places: &Places) -> Deed {
    Deed::Fault(Fault::Cut(partition, places.direction))
}

/// What should cause no move.
const ROUTINE: [Kind; 2] = [
    |at| Deed::Fault(Fault::SingleCrash(at.region)),
    |at| Deed::Fault(Fault::ServerRestart(at.region)),
];

/// What can cause a move.
const CAUSES: [Kind; 16] = [
    |at| Deed::Fault(Fault::ServerCrash(at.writer)),
    |at| Deed::Fault(Fault::ServerStop(at.writer)),
    |at| Deed::Fault(Fault::CrashLoop(at.writer)),
    |at| Deed::Fault(Fault::ServerFreeze(at.writer)),
    |at| Deed::Fault(Fault::DiskHang(at.writer)),
    |at| Deed::Fault(Fault::PowerCut(at.writer)),
    |at| Deed::Fault(Fault::Shutdown(at.writer)),
    |at| Deed::Fault(Fault::HostPause(at.writer)),
    |at| Deed::Fault(Fault::RegionPowerCut(at.writer)),
    |at| Deed::Fault(Fault::ApplicationFails(at.writer)),
    |at| cut(Partition::Region(at.writer), at),
    |at| cut(Partition::BetweenRegions(at.writer), at),
    |at| cut(Partition::Host(at.writer), at),
    |at| cut(Partition::HostExceptClients(at.writer), at),
    |at| cut(Partition::HostFromObservers(at.writer), at),
    |at| Deed::Move(at.standby),
];

/// The causes after which only its guard keeps the old writer from committing.
const SPLITS: [Kind; 3] = [
    |at| cut(Partition::BetweenRegions(at.writer), at),
    |at| cut(Partition::HostExceptClients(at.writer), at),
    UNOBSERVED,
];
const UNOBSERVED: Kind = |at| cut(Partition::HostFromObservers(at.writer), at);

/// The links of a writer that a move depends on.
const LOST_LINKS: [Kind; 2] = [
    |at| cut(Partition::HostFromEtcd(at.writer), at),
    |at| cut(Partition::Replication, at),
];

/// The causes that `workflow ready` rehearses.
const REHEARSED: [Kind; 4] = [
    |at| Deed::Fault(Fault::ServerCrash(at.writer)),
    |at| Deed::Fault(Fault::PowerCut(at.writer)),
    |at| Deed::Fault(Fault::RegionPowerCut(at.writer)),
    |at| Deed::Fault(Fault::cut(Partition::Region(at.writer))),
];

/// The causes whose promises hold only if nothing else goes wrong.
const PLAIN: [Kind; 2] = [
    |at| Deed::Move(at.standby),
    |at| Deed::Fault(Fault::cut(Partition::BetweenRegions(at.writer))),
];

/// What no client notices, in an installation with three sites.
const STANDING: [Kind; 10] = [
    |at| Deed::Fault(Fault::Throttled(at.writer)),
    |at| Deed::Fault(Fault::SiteStop(at.site)),
    |at| Deed::Fault(Fault::SiteDiskHang(at.site)),
    |at| Deed::Fault(Fault::Unmeasured(at.site)),
    |at| cut(Partition::SiteFrom(at.site, Node::Database(at.region)), at),
    |at| cut(Partition::SiteFrom(at.site, Node::Web(at.region)), at),
    |at| cut(Partition::SiteFromRegion(at.site, at.region), at),
    |at| cut(Partition::SiteFromEtcd(at.site), at),
    |at| cut(Partition::HostFromEtcd(at.standby), at),
    |at| cut(Partition::HostFromEtcd(at.standby), at),
];

/// What can happen in addition, in any layout.
const DISTURBANCES: [Kind; 19] = [
    |at| Deed::Fault(Fault::Lag(at.standby, at.lag)),
    |at| cut(Partition::Replication, at),
    |at| Deed::Fault(Fault::ServerCrash(at.standby)),
    |at| Deed::Fault(Fault::ServerFreeze(at.standby)),
    |at| Deed::Fault(Fault::PowerCut(at.standby)),
    |at| cut(Partition::Region(at.standby), at),
    |at| Deed::Fault(Fault::ApplicationFails(at.standby)),
    |at| Deed::Fault(Fault::Throttled(at.region)),
    |at| Deed::Fault(Fault::Mistyped(at.region)),
    |at| Deed::Fault(Fault::SiteKill(at.site)),
    |at| Deed::Fault(Fault::SiteStop(at.site)),
    |at| Deed::Fault(Fault::SiteFreeze(at.site)),
    |at| Deed::Fault(Fault::SiteDiskHang(at.site)),
    |at| Deed::Fault(Fault::Unmeasured(at.site)),
    |at| cut(Partition::SiteFrom(at.site, Node::Database(at.region)), at),
    |at| cut(Partition::SiteFrom(at.site, Node::Web(at.region)), at),
    |at| cut(Partition::SiteFromRegion(at.site, at.region), at),
    |_| Deed::Approve,
    |_| Deed::Cancel,
];

const OF_ETCD: [Kind; 5] = [
    |at| cut(Partition::Site(at.site), at),
    |at| cut(Partition::SiteFromEtcd(at.site), at),
    |at| Deed::Fault(Fault::MemberDown(at.site)),
    |_| Deed::Fault(Fault::EtcdDown),
    |_| Deed::Fault(Fault::EtcdRestore),
];

const OF_GUARDS: [Kind; 4] = [
    |at| cut(Partition::HostFromEtcd(at.region), at),
    |at| Deed::Fault(Fault::GuardFreeze(at.region)),
    |at| Deed::Fault(Fault::GuardKill(at.region)),
    |at| Deed::Fault(Fault::GuardRestart(at.region)),
];

impl Action {
    /// One of these kinds, for the whole episode.
    fn lasting(rng: &mut Rng, kinds: &[Kind]) -> Self {
        Self {
            kind: pick(rng, kinds),
            seed: rng.u64(..),
            begins: When::After(Duration::ZERO),
            ends: None,
        }
    }

    pub fn deed(&self, writer: usize, leader: usize, layout: Layout) -> Deed {
        let mut rng = Rng::with_seed(self.seed);
        let directions = [
            Direction::Both,
            Direction::Both,
            Direction::Outbound,
            Direction::Inbound,
        ];
        (self.kind)(&Places {
            writer,
            standby: 1 - writer,
            region: if rng.u8(..4) > 0 { writer } else { 1 - writer },
            site: if rng.bool() {
                leader
            } else {
                rng.usize(..layout.sites())
            },
            direction: pick(&mut rng, &directions),
            lag: seconds(&mut rng, 2.0, 60.0),
        })
    }
}

/// What the episodes of one history are made of. A few kinds at a time meet more often than all
/// would.
struct Theme {
    causes: Vec<Kind>,
    disturbances: Vec<Kind>,
    moments: &'static [Moment],
}

impl Theme {
    fn any(rng: &mut Rng, conditions: &Conditions) -> Self {
        let mut possible = Vec::from(DISTURBANCES);
        if conditions.layout != Layout::OneSite {
            possible.extend(OF_ETCD);
        }
        if conditions.has_guards {
            possible.extend(OF_GUARDS.repeat(3));
        }
        possible.extend(some_of(rng, &CAUSES, 3));

        Self {
            disturbances: some_of(rng, &possible, 4),
            causes: some_of(rng, &CAUSES, 3),
            moments: &MOMENTS,
        }
    }

    /// A wrong timer of a guard has an effect only if several faults meet within a second.
    fn of_guards(rng: &mut Rng) -> Self {
        let mut possible = OF_GUARDS.repeat(2);
        possible.push(|_| Deed::Fault(Fault::EtcdRestore));

        Self {
            disturbances: some_of(rng, &possible, 3),
            causes: some_of(rng, &SPLITS, 2),
            moments: &MOMENTS_OF_GUARDS,
        }
    }

    fn end(&self, rng: &mut Rng) -> When {
        match rng.u8(..4) {
            0 => When::After(seconds(rng, 0.1, 45.0)),
            1 => When::After(timer(rng)),
            _ => self.moment(rng),
        }
    }

    fn moment(&self, rng: &mut Rng) -> When {
        let delay = if rng.bool() {
            Duration::ZERO
        } else {
            seconds(rng, 0.0, 3.0)
        };
        When::At(pick(rng, self.moments), delay)
    }
}

impl Scenario {
    /// The history of a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let mut conditions = Conditions::random(&mut rng);
        let is_about_guards = conditions.has_guards && rng.u8(..3) == 0;
        let theme = if is_about_guards {
            conditions = conditions.hardest_for_guards();
            Theme::of_guards(&mut rng)
        } else {
            Theme::any(&mut rng, &conditions)
        };

        let episodes = (0..EPISODES).map(|_| match rng.u8(..12) {
            0..3 => Episode::rehearsed(&mut rng, conditions.layout),
            3..5 => Episode::plain(&mut rng),
            5..9 if is_about_guards => Episode::race(&mut rng, &theme),
            9 => Episode::interrupted_move(&mut rng, &theme),
            _ => Episode::random(&mut rng, &theme),
        });
        let mut scenario = Self {
            episodes: episodes.collect(),
            conditions,
            is_unattended: rng.bool(),
            prescales: rng.u8(..6) == 0,
        };

        scenario.conditions.has_released_units = rng.u8(..5) == 0;
        if rng.bool() {
            let episode = Episode::routine(&mut rng, &theme);
            scenario.episodes.push(episode);
        }

        // The setting assumes that standbys give up no later.
        let conditions = &mut scenario.conditions;
        conditions.has_failover_after = rng.bool();
        if conditions.has_failover_after {
            conditions.stream_timeout = conditions.stream_timeout.min(FailoverAfter::USUAL.get());
        }

        if rng.u8(..3) == 0 {
            conditions.survey_pause = Duration::from_millis(200);
        }
        scenario
    }
}

impl Episode {
    fn of(rng: &mut Rng, actions: Vec<Action>) -> Self {
        Self {
            ends_cooldown: rng.bool(),
            lead: seconds(rng, 0.0, 5.0),
            standing: None,
            actions,
        }
    }

    /// An outage that `workflow ready` predicts, often while something else is already wrong.
    fn rehearsed(rng: &mut Rng, layout: Layout) -> Self {
        let cause = Action::lasting(rng, &REHEARSED);
        let has_standing = layout != Layout::OneSite && rng.bool();
        Self {
            standing: has_standing.then(|| Action::lasting(rng, &STANDING)),
            ..Self::of(rng, vec![cause])
        }
    }

    fn plain(rng: &mut Rng) -> Self {
        let cause = Action::lasting(rng, &PLAIN);
        Self::of(rng, vec![cause])
    }

    /// A restart or a single crash, often while something else goes wrong.
    fn routine(rng: &mut Rng, theme: &Theme) -> Self {
        let mut event = Action::lasting(rng, &ROUTINE);
        if rng.u8(..4) == 0 {
            return Self::of(rng, vec![event]);
        }

        if rng.bool() {
            event.begins = theme.moment(rng);
        }
        let mut episode = Self::random(rng, theme);
        episode.actions.push(event);
        episode
    }

    /// Something goes wrong while a planned move has shut the applications out.
    fn interrupted_move(rng: &mut Rng, theme: &Theme) -> Self {
        let order = Action::lasting(rng, &[|at| Deed::Move(at.standby)]);
        let kinds = if rng.bool() {
            &LOST_LINKS[..]
        } else {
            &DISTURBANCES
        };
        let mut fault = Action::lasting(rng, kinds);
        fault.begins = When::At(pick(rng, &AROUND_FENCE), Duration::ZERO);
        fault.ends = rng.bool().then(|| theme.end(rng));
        Self::of(rng, vec![order, fault])
    }

    /// The sites lose a writer that keeps its lease, and more goes wrong when they bar it. In most
    /// other outages, the guard has stopped the writer long before.
    fn race(rng: &mut Rng, theme: &Theme) -> Self {
        let around_bar = |rng: &mut Rng| When::At(pick(rng, &AROUND_BAR), Duration::ZERO);
        let mut cause = Action::lasting(rng, &[UNOBSERVED]);
        let mut loss = Action::lasting(rng, &LOST_LINKS);
        cause.ends = rng.bool().then(|| around_bar(rng));
        loss.begins = around_bar(rng);

        let further = Action {
            begins: theme.moment(rng),
            ..Action::lasting(rng, &theme.disturbances)
        };
        Self::of(rng, vec![cause, loss, further])
    }

    fn random(rng: &mut Rng, theme: &Theme) -> Self {
        let count = pick(rng, &[0, 0, 1, 1, 2, 2, 3, 4]);
        // A disturbance may have lasted for a while when the cause comes.
        let cause_begins = if count > 0 && rng.bool() {
            seconds(rng, 0.0, 40.0)
        } else {
            Duration::ZERO
        };

        let mut actions = Vec::new();
        if count == 0 || rng.u8(..5) > 0 {
            let ends = if rng.bool() {
                None
            } else {
                Some(theme.end(rng))
            };
            actions.push(Action {
                kind: pick(rng, &theme.causes),
                seed: rng.u64(..),
                begins: When::After(cause_begins),
                ends,
            });
        }
        for _ in 0..count {
            let begins = match rng.u8(..8) {
                0 | 1 => When::After(Duration::ZERO),
                2 => When::After(seconds(rng, 0.0, 60.0)),
                3 => When::After(cause_begins + timer(rng)),
                _ => theme.moment(rng),
            };
            let ends = if rng.u8(..3) == 0 {
                None
            } else {
                Some(theme.end(rng))
            };
            actions.push(Action {
                kind: pick(rng, &theme.disturbances),
                seed: rng.u64(..),
                begins,
                ends,
            });
        }
        Self::of(rng, actions)
    }
}

/// A time near the end of a timer.
fn timer(rng: &mut Rng) -> Duration {
    let length = pick(rng, &TIMERS);
    seconds(rng, length - 0.7, length + 0.3)
}

fn seconds(rng: &mut Rng, least: f64, most: f64) -> Duration {
    Duration::from_secs_f64(least + (most - least) * rng.f64())
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

fn some_of(rng: &mut Rng, kinds: &[Kind], most: usize) -> Vec<Kind> {
    (0..rng.usize(1..=most)).map(|_| pick(rng, kinds)).collect()
}
