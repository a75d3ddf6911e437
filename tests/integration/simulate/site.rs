//! The host of one site: its processes, which [`SimulatedSite`] drives, and the faults of its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_check::Target;
use pointsman_decide::{Daemon, Event, Knowledge, Order, OrderId, OrderKind, Reply, Setup, Write};
use pointsman_sim::etcd::{Endpoint, Packet, ToEtcd};
use pointsman_sim::{SimulatedSite, SimulatedStore, SiteInput, SiteOutput, SiteTimer, TICK, World};
use pointsman_transfer::ZoneState;
use pointsman_workflow::{Call, NodeFenceRecord, Op, Outcome};

use super::keys::Keys;
use super::rules::{Broken, answers, shows_isolation};

const SYNC_TAKES: Duration = Duration::from_millis(5);
/// When the simulation begins, in seconds since 1970.
const BEGIN: i64 = 1_800_000_000;

/// An input to a site.
#[derive(Debug)]
pub enum News {
    Input(SiteInput),
    /// The embedded store may have finished its write.
    Stored,
    /// The databases' records of the last writer move.
    Memories(Vec<NodeFenceRecord>),
    /// An operator's order, with its number among the recorded orders.
    Order(Option<usize>, Box<Order>),
}

impl News {
    pub fn ended(call: Call, outcome: Outcome) -> Self {
        Self::Input(SiteInput::Outcome(Box::new(call), Box::new(outcome)))
    }

    pub fn is_tick(&self) -> bool {
        matches!(self, Self::Input(SiteInput::Timer(SiteTimer::Tick)))
    }

    pub fn is_probe(&self) -> bool {
        matches!(self, Self::Input(SiteInput::Timer(SiteTimer::Probe(_))))
    }
}

/// A site's outputs.
#[derive(Debug, Default)]
pub struct Out {
    pub plans: Vec<(Mono, News)>,
    pub calls: Vec<Call>,
    pub packets: Vec<Packet<ToEtcd>>,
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
    process: Option<SimulatedSite>,
    /// etcd's end of the process's connections.
    pub endpoint: Endpoint,
    /// The embedded store while no process runs.
    pub kept: SimulatedStore,
    /// Since it last had the store, its probes have found no writer in its own region and no member
    /// outside it.
    was_isolated: bool,
    pub setup: Arc<Setup>,
    /// The world as the site's probes see it.
    pub eyes: World,

    /// Regions that it cannot reach.
    pub cut: BTreeSet<String>,
    /// Whether its requests reach the store, and the answers reach the site.
    pub links: (bool, bool),
    pub delay: Duration,
    /// Replaces the pause between surveys of the triggers, from the next start on.
    pub survey_pause: Option<Duration>,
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

    served: u64,
    pub keys: Keys,
    /// The numbers of the recorded orders that wait for a reply.
    replies: BTreeMap<OrderId, usize>,
}

impl Site {
    pub fn new(name: &str, setup: Arc<Setup>, seed: u64) -> Self {
        Self {
            name: name.to_owned(),
            process: None,
            endpoint: Endpoint::default(),
            was_isolated: false,
            kept: SimulatedStore::default(),
            setup,
            eyes: World::default(),

            cut: BTreeSet::new(),
            links: (true, true),
            delay: Duration::ZERO,
            survey_pause: None,
            clock: 0,
            disk_full: false,
            disk_hangs: false,
            paused: None,
            life: 0,
            out: Out::default(),
            seed,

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
        self.was_isolated
    }

    pub fn daemon(&self) -> Option<&Daemon> {
        Some(&self.process.as_ref()?.daemon)
    }

    /// Starts a process.
    pub fn start(&mut self, mono: Mono) {
        let now = self.now(mono);
        let is_new = self.kept.is_new();
        let mut process =
            SimulatedSite::start(&self.setup, std::mem::take(&mut self.kept), self.seed, now);
        if process.store.state().is_empty() {
            process.daemon.starts_without_state();
        }
        process.daemon.begin_reading_fences(is_new, now);
        process.daemon.serves(true);
        if let Some(pause) = self.survey_pause {
            process.daemon.pause_between_surveys(pause);
        }
        process.connect(now);

        self.process = Some(process);
        self.settle(mono, true);
    }

    /// Kills the process. `durable`: whether the write in progress reaches the disk.
    pub fn kill(&mut self, durable: bool) {
        self.life += 1;
        self.endpoint = Endpoint::default();
        self.replies.clear();
        let Some(mut process) = self.process.take() else {
            return;
        };

        if let Some(write) = process.take_unfinished_write()
            && durable
            && !self.disk_full
        {
            let first = process.store.write(write.clone());
            self.out.written.push((first, write));
        }
        self.kept = process.store;
    }

    /// Replaces the disk of a stopped site.
    pub fn lose_disk(&mut self) {
        self.kept = SimulatedStore::default();
        self.keys = Keys::default();
        self.served = 0;
        self.seed = self.seed.rotate_left(7);
    }

    /// Applies another configuration, unless that would strand a service.
    pub fn reload(&mut self, setup: Arc<Setup>, mono: Mono) {
        if Arc::ptr_eq(&setup, &self.setup) {
            return;
        }

        let now = self.now(mono);
        if let Some(process) = &mut self.process {
            if process.daemon.reconfigure_refusal(&setup).is_some() {
                return;
            }
            process.reload(Arc::clone(&setup), "another variant".to_owned(), now);
        }
        self.setup = setup;
        self.settle(mono, true);
    }

    /// Handles an input, and runs the daemon's decisions.
    pub fn hear(&mut self, news: News, mono: Mono) {
        let now = self.now(mono);
        if news.is_tick() {
            self.tick(now);
        }
        let Some(process) = &mut self.process else {
            return;
        };

        let must_decide = matches!(news, News::Memories(_) | News::Order(..));
        match news {
            News::Input(input) => process.handle(input, now),
            News::Stored if self.disk_hangs => self.out.plans.push((mono + TICK, News::Stored)),
            News::Stored if self.disk_full => process.handle(
                SiteInput::Stored(Err("no space left on device".to_owned())),
                now,
            ),
            News::Stored => process.handle(SiteInput::Stored(Ok(())), now),
            News::Memories(found) => process.daemon.fences_read(&found, now),
            News::Order(number, order) => self.order(number, &order, now),
        }
        self.settle(mono, must_decide);
    }

    fn tick(&mut self, now: Now) {
        let Some(SimulatedSite { daemon, .. }) = &mut self.process else {
            return;
        };
        daemon.store_log_positions(false, now);

        if self.setup.config.store.etcd.is_some()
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
    }

    fn order(&mut self, number: Option<usize>, order: &Order, now: Now) {
        let Some(SimulatedSite { daemon, .. }) = &mut self.process else {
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
    pub fn settle(&mut self, mono: Mono, mut must_decide: bool) {
        let now = self.now(mono);
        while let Some(process) = &mut self.process {
            if let Some(output) = process.poll_output() {
                self.carry_out(output, now);
            } else if std::mem::take(&mut must_decide) || process.has_news() {
                process.decide(now);
                self.check_answers();
            } else {
                return;
            }
        }
    }

    fn check_answers(&mut self) {
        if let Some(description) = self
            .daemon()
            .and_then(|daemon| answers(daemon, self.may_doubt_dials()))
        {
            let description = format!("{}: {description}", self.name);
            self.out.broken = Some(Broken {
                rule: "every service has an answer",
                description,
            });
        }
    }

    fn carry_out(&mut self, output: SiteOutput, now: Now) {
        let out = &mut self.out;
        match output {
            SiteOutput::Timer(at, timer) => {
                out.plans.push((at, News::Input(SiteInput::Timer(timer))));
            }
            SiteOutput::Probe(target) => self.probe(target, now),
            SiteOutput::Call(call) => out.calls.push(*call),
            SiteOutput::Notice(notice) => self.notify(notice, now),
            SiteOutput::Write => out.plans.push((now.mono + SYNC_TAKES, News::Stored)),
            SiteOutput::Written(first, write) => out.written.push((first, *write)),
            SiteOutput::Etcd(packet) => out.packets.push(packet),
            SiteOutput::Event(event) => out.events.push(*event),
            SiteOutput::Reply(order, reply) => out
                .replies
                .extend(self.replies.remove(&order).map(|number| (number, reply))),
            SiteOutput::Published(table) => {
                let generation = table.generation().0;
                if generation <= self.served {
                    let description = format!(
                        "{} publishes table {generation} after {}",
                        self.name, self.served
                    );
                    out.broken = Some(Broken {
                        rule: "generations grow",
                        description,
                    });
                }
                self.served = generation;
                out.zone = table
                    .zones()
                    .get(0)
                    .filter(|zone| zone.withheld.is_none())
                    .map(|zone| (**zone).clone());
            }
            SiteOutput::Heartbeat(..)
            | SiteOutput::Shared(_)
            | SiteOutput::SharedEvent
            | SiteOutput::Deposed => {}
        }
    }

    fn probe(&mut self, target: Target, now: Now) {
        let Some(process) = &mut self.process else {
            return;
        };
        let config = &self.setup.config;
        let result = match target {
            Target::Check(check) => {
                SiteInput::Sample(now.mono, Box::new(self.eyes.sample(config, check)))
            }
            Target::Group(group) => {
                let round = self.eyes.round(config, group, now.mono);
                self.was_isolated &=
                    process.daemon.storage().knowledge() != Some(&Knowledge::Current);
                self.was_isolated |= shows_isolation(config, &config.groups[group], &round);
                SiteInput::Round(now.mono, Box::new(round))
            }
        };
        process.handle(result, now);
    }

    fn notify(&mut self, notice: Box<Call>, now: Now) {
        if let (Op::Notify(op), Some(process)) = (&notice.op, &mut self.process) {
            self.out.notices.push(op.message.clone());
            let (_, accepted) = self
                .eyes
                .channel(&op.channel)
                .expect("the channel accepts everything");
            process.handle(SiteInput::NoticeEnded(notice, Box::new(accepted)), now);
        }
    }
}
