//! One site: its daemon, driven as `control/run.rs` drives it, with its embedded store and its
//! connection to the shared store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_check::{EarlyProbe, Target};
use pointsman_cluster::Round;
use pointsman_config::CheckKind;
use pointsman_decide::{Daemon, Event, Knowledge, Order, OrderId, OrderKind, Reply, Setup, Write};
use pointsman_sim::etcd::{Answer, Ask, LEASE, Session};
use pointsman_sim::{SimulatedStore, World};
use pointsman_store_protocol::{KeyChange, SharedEvent};
use pointsman_transfer::ZoneState;
use pointsman_workflow::{Call, NodeFenceRecord, Op, Outcome};

use super::keys::Keys;
use super::rules::{Broken, answers, shows_isolation};

const TICK: Duration = Duration::from_secs(1);
const SYNC_TAKES: Duration = Duration::from_millis(5);
/// When the simulation begins, in seconds since 1970.
const BEGIN: i64 = 1_800_000_000;

/// An input to a site.
#[derive(Debug)]
pub enum News {
    Probe(Target),
    Tick,
    Wake,
    /// The embedded store has the last write.
    Stored,
    Ended(Box<Call>, Box<Outcome>),
    /// The databases' records of the last writer move.
    Memories(Vec<NodeFenceRecord>),
    /// The connection to the store has something to do.
    Poll,
    /// The store has closed that connection.
    Disconnected,
    Answer(u64, Result<Answer, String>),
    /// Changes that the store has reported over the connection with this number.
    Changed(u64, Vec<KeyChange>),
    /// An operator's order, with its number among the recorded orders.
    Order(Option<usize>, Box<Order>),
}

/// A site's outputs.
#[derive(Debug, Default)]
pub struct Out {
    pub plans: Vec<(Mono, News)>,
    pub calls: Vec<Call>,
    /// The server at which to commit a heartbeat.
    pub heartbeat: Option<usize>,
    pub asks: Vec<(u64, Ask)>,
    pub events: Vec<Event>,
    /// Answers to operators' orders.
    pub replies: Vec<(usize, Reply)>,
    /// Writes that the embedded store has accepted, with the index of their first record.
    pub written: Vec<(u64, Write)>,
    pub wants_memories: bool,
    /// Notifications sent to the channel.
    pub notices: Vec<String>,
    /// The zone that secondary servers may fetch from now on.
    pub zone: Option<ZoneState>,
    pub broken: Option<Broken>,
}

pub struct Site {
    pub name: String,
    pub daemon: Option<Daemon>,
    pub session: Option<Session>,
    pub kept: SimulatedStore,
    /// A database has shown it the record of a promotion while it had no store.
    pub has_read_promotion: bool,
    /// Since it last had the store, its probes have found no writer in its own region and no member
    /// outside it.
    was_isolated: bool,
    pub setup: Arc<Setup>,
    /// The world as the site's probes see it.
    pub eyes: World,
    /// Replaces what `eyes` says about the only group.
    pub round: Option<Round>,
    /// Regions that it cannot reach.
    pub cut: BTreeSet<String>,
    /// Whether its requests reach the store, and the answers reach the site.
    pub links: (bool, bool),
    pub delay: Duration,
    /// How many seconds its wall clock is ahead.
    pub clock: i64,
    /// Its embedded store accepts no writes.
    pub disk_full: bool,
    /// Writes to its embedded store do not end.
    pub disk_hangs: bool,
    /// Inputs that are queued while the process is paused; `None` if it runs.
    pub paused: Option<Vec<News>>,
    /// Number of the site's current process.
    pub life: u32,
    pub out: Out,
    seed: u64,
    writing: Option<Write>,
    turns: BTreeMap<Target, Mono>,
    /// The daemon's only timer. Each decision replaces it.
    wake: Option<Mono>,
    heard: VecDeque<SharedEvent>,
    served: u64,
    pub keys: Keys,
    /// The numbers of the recorded orders that wait for a reply.
    replies: BTreeMap<OrderId, usize>,
}

impl Site {
    pub fn new(name: &str, setup: Arc<Setup>, seed: u64) -> Self {
        Self {
            name: name.to_owned(),
            daemon: None,
            session: None,
            has_read_promotion: false,
            was_isolated: false,
            kept: SimulatedStore::default(),
            setup,
            eyes: World::default(),
            round: None,
            cut: BTreeSet::new(),
            links: (true, true),
            delay: Duration::ZERO,
            clock: 0,
            disk_full: false,
            disk_hangs: false,
            paused: None,
            life: 0,
            out: Out::default(),
            seed,
            writing: None,
            turns: BTreeMap::new(),
            wake: None,
            heard: VecDeque::new(),
            served: 0,
            keys: Keys::installed(Timestamp::constant(BEGIN, 0)),
            replies: BTreeMap::new(),
        }
    }

    /// Both clocks of this site.
    pub fn now(&self, mono: Mono) -> Now {
        let seconds = BEGIN + self.clock;
        let begin = Timestamp::from_second(seconds).expect("it is a time in this century");
        Now {
            mono,
            wall: begin.saturating_add(mono.0).expect("it is near"),
        }
    }

    /// Whether it has a reason to doubt its copy of a dial while it lacks the store.
    pub fn may_doubt_dials(&self) -> bool {
        self.has_read_promotion || self.was_isolated
    }

    /// Starts a process.
    pub fn start(&mut self, mono: Mono) {
        let now = self.now(mono);
        let new = self.kept.is_new();
        let mut daemon = self.kept.begin(&self.setup, self.seed, now);
        if self.kept.state().is_empty() {
            daemon.starts_without_state();
        }

        daemon.begin_reading_fences(new, now);
        daemon.serves(true);
        self.daemon = Some(daemon);
        self.session = self
            .setup
            .config
            .store
            .etcd
            .is_some()
            .then(|| Session::new(&self.name, LEASE, mono));
        self.probe_everything(mono);
        self.out.plans.push((mono + TICK, News::Tick));
        self.settle(mono, true);
    }

    /// Kills the process. `durable`: whether the write in progress reaches the disk.
    pub fn kill(&mut self, durable: bool) {
        self.life += 1;
        self.daemon = None;
        self.session = None;
        if let Some(write) = self.writing.take()
            && durable
            && !self.disk_full
        {
            self.store(write);
        }

        self.wake = None;
        self.heard.clear();
        self.replies.clear();
    }

    /// Replaces the disk of a stopped site.
    pub fn lose_disk(&mut self) {
        self.kept = SimulatedStore::default();
        self.keys = Keys::default();
        self.served = 0;
        self.seed = self.seed.rotate_left(7);
    }

    fn store(&mut self, write: Write) -> u64 {
        let first = self.kept.write(write.clone());
        self.out.written.push((first, write));
        first
    }

    fn probe_everything(&mut self, mono: Mono) {
        self.turns.clear();
        let config = Arc::clone(&self.setup.config);
        let probed = config
            .checks
            .ids()
            .filter(|id| !matches!(config.checks[*id].kind, CheckKind::Cluster(_)));
        let targets = probed
            .map(Target::Check)
            .chain(config.groups.ids().map(Target::Group));

        // Stagger the probes, as the daemon does.
        for (nth, target) in (0..).zip(targets) {
            self.probe(target, mono + Duration::from_millis(10 * nth));
        }
    }

    fn probe(&mut self, target: Target, at: Mono) {
        self.turns.insert(target, at);
        self.out.plans.push((at, News::Probe(target)));
    }

    /// Applies another configuration, unless that would strand a service.
    pub fn reload(&mut self, setup: Arc<Setup>, mono: Mono) {
        if Arc::ptr_eq(&setup, &self.setup) {
            return;
        }

        if let Some(daemon) = &mut self.daemon {
            if daemon.reconfigure_refusal(&setup).is_some() {
                return;
            }
            daemon.reconfigure(Arc::clone(&setup), "another variant".to_owned());
        }

        self.setup = setup;
        if self.daemon.is_some() {
            self.probe_everything(mono);
            self.settle(mono, true);
        }
    }

    /// Handles an input, and runs the daemon's decisions.
    pub fn hear(&mut self, news: News, mono: Mono) {
        let now = self.now(mono);
        let (Some(daemon), session) = (&mut self.daemon, &mut self.session) else {
            return;
        };

        let mut decides = true;
        match news {
            // The target was already probed ahead of schedule.
            News::Probe(target) if self.turns.get(&target).is_none_or(|turn| *turn > mono) => {
                return;
            }
            News::Probe(target) => {
                let config = Arc::clone(&self.setup.config);
                let schedule = match target {
                    Target::Check(check) => {
                        daemon.sample(&self.eyes.sample(&config, check), now);
                        config.checks[check].schedule
                    }
                    Target::Group(group) => {
                        let round = self.round.clone();
                        let round = round.unwrap_or_else(|| self.eyes.round(&config, group, mono));
                        self.was_isolated &=
                            daemon.storage().knowledge() != Some(&Knowledge::Current);
                        self.was_isolated |=
                            shows_isolation(&config, &config.groups[group], &round);
                        daemon.round(round, now);
                        config.clusters[config.groups[group].cluster].schedule
                    }
                };

                decides = daemon.has_news();
                self.probe(target, mono + schedule.interval);
            }
            News::Tick => {
                daemon.store_log_positions(false, now);
                if session.is_some()
                    && let Some(what) = self.keys.maintain(daemon, now.wall)
                {
                    // The next round offers the keys again.
                    let _ = daemon.order(
                        Order {
                            owner: self.name.clone(),
                            reason: "keys".to_owned(),
                            what,
                        },
                        now,
                    );
                }

                self.out.wants_memories |= daemon.wants_fences();
                self.out.plans.push((mono + TICK, News::Tick));
            }
            // The timer was set to another time since.
            News::Wake if self.wake.is_none_or(|wake| wake > mono) => return,
            News::Wake => self.wake = None,
            News::Stored if self.disk_hangs => {
                return self.out.plans.push((mono + TICK, News::Stored));
            }
            News::Stored => {
                let Some(write) = self.writing.take() else {
                    return;
                };
                if self.disk_full {
                    daemon.store_failed("no space left on device", now);
                    return self.settle(mono, true);
                }

                let first = self.store(write);
                if let Some(daemon) = &mut self.daemon {
                    daemon.stored(first, now);
                }
            }
            News::Ended(call, outcome) => drop(daemon.outcome(&call, *outcome)),
            News::Memories(found) => daemon.fences_read(&found, now),
            News::Poll => {
                decides = false;
                session.iter_mut().for_each(|session| session.poll(mono));
            }
            News::Disconnected => session
                .iter_mut()
                .for_each(|session| session.disconnect(mono)),
            News::Answer(id, answer) => {
                decides = false;
                session
                    .iter_mut()
                    .for_each(|session| session.answer(id, answer.clone(), mono));
            }
            News::Changed(connection, changes) => {
                decides = false;
                session
                    .iter_mut()
                    .for_each(|session| session.changed(connection, &changes, mono));
            }
            News::Order(number, order) => self.order(number, &order, now),
        }

        self.settle(mono, decides);
    }

    fn order(&mut self, number: Option<usize>, order: &Order, now: Now) {
        let Some(daemon) = &mut self.daemon else {
            return;
        };

        let output = match order.what {
            // The control loop asks the databases first.
            OrderKind::Adopt if daemon.decides() => return self.out.wants_memories = true,
            _ => daemon.order(order.clone(), now),
        };
        match (output, number) {
            (Ok(order), Some(number)) => drop(self.replies.insert(order, number)),
            (Err(refused), Some(number)) => self.out.replies.push((number, Err(refused))),
            (_, None) => {}
        }
    }

    /// Decides until nothing more follows at this moment.
    pub fn settle(&mut self, mono: Mono, mut decides: bool) {
        loop {
            if let Some(session) = &mut self.session {
                self.heard.extend(session.out.events.drain(..));
                self.out.asks.append(&mut session.out.asks);
                let polls = std::mem::take(&mut session.out.polls);
                self.out
                    .plans
                    .extend(polls.into_iter().map(|at| (at.max(mono), News::Poll)));
            }

            let now = self.now(mono);
            if let Some((event, daemon)) = self.heard.pop_front().zip(self.daemon.as_mut()) {
                daemon.shared(event, now);
                self.decide(now);
            } else if std::mem::take(&mut decides) {
                self.decide(now);
            } else {
                return;
            }
        }
    }

    fn decide(&mut self, now: Now) {
        let may_doubt_dials = self.may_doubt_dials();
        let Some(daemon) = &mut self.daemon else {
            return;
        };

        let effects = daemon.conclude(now);
        if let Some(table) = effects.publish {
            let generation = table.generation().0;
            if generation <= self.served {
                let description = format!(
                    "{} publishes table {generation} after {}",
                    self.name, self.served
                );
                self.out.broken = Some(Broken {
                    rule: "generations grow",
                    description,
                });
            }

            self.served = generation;
            self.out.zone = table
                .zones()
                .get(0)
                .filter(|zone| zone.withheld.is_none())
                .map(|zone| (**zone).clone());
        }

        if let Some(description) = answers(daemon, may_doubt_dials) {
            let description = format!("{}: {description}", self.name);
            self.out.broken = Some(Broken {
                rule: "every service has an answer",
                description,
            });
        }

        self.out.calls.extend(effects.calls);
        self.out.heartbeat = effects
            .heartbeats
            .first()
            .map(|(_, server)| *server)
            .or(self.out.heartbeat);
        let deferred_effects = daemon.deferred_effects(now);
        self.out.events.extend(deferred_effects.events);
        if let Some(write) = deferred_effects.write {
            self.writing = Some(write);
            self.out.plans.push((now.mono + SYNC_TAKES, News::Stored));
        }

        for notice in deferred_effects.notices {
            if let Op::Notify(op) = &notice.op {
                self.out.notices.push(op.message.clone());
                let accepted = self
                    .eyes
                    .channel(&op.channel)
                    .expect("the channel accepts everything")
                    .1;
                daemon.notice_ended(&notice, &accepted, now);
            }
        }

        if let Some((work, session)) = deferred_effects.shared.zip(self.session.as_mut()) {
            session.work(work, now.mono);
        }

        for (order, reply) in deferred_effects.replies {
            self.out
                .replies
                .extend(self.replies.remove(&order).map(|number| (number, reply)));
        }

        let wake = deferred_effects
            .wake
            .map(|wake| wake.max(now.mono + Duration::from_millis(1)));
        if wake != self.wake {
            self.wake = wake;
            self.out.plans.extend(wake.map(|wake| (wake, News::Wake)));
        }

        for EarlyProbe { target, at, .. } in effects.early_probes {
            let at = at.max(now.mono + Duration::from_millis(1));
            if self.turns.get(&target).is_some_and(|turn| at < *turn) {
                self.probe(target, at);
            }
        }
    }
}
