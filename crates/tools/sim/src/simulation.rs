//! Moves the clock from event to event, and drives the daemon of each site as the control loop
//! does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, Now, Timestamp};
use pointsman_check::{EarlyProbe, Sample, Target};
use pointsman_cluster::Round;
use pointsman_config::{CheckKind, Config};
use pointsman_decide::{Daemon, Event, Setup, Write, command};
use pointsman_store_protocol::KeyChange;
use pointsman_workflow::{Call, Entry, Op, Outcome};

use super::etcd::{Answer, Ask, Session, Store};
use super::kept::SimulatedStore;

/// How long the embedded store takes for a sync.
const SYNC_TAKES: Duration = Duration::from_millis(5);
/// How long a message between a site and etcd takes.
const MESSAGE_TAKES: Duration = Duration::from_millis(5);
/// Time between two ticks, as in the daemon.
const TICK: Duration = Duration::from_secs(1);
/// The shortest delay, which keeps a step from planning work for its own time.
pub(crate) const INSTANT: Duration = Duration::from_millis(1);

/// Targets, agents and channels. Each result comes with the time that it takes; `None`: it never
/// comes.
pub trait Surroundings {
    /// Probes a check.
    fn sample(&mut self, config: &Config, check: CheckId, at: Mono) -> (Duration, Sample);
    /// Probes the members of a group.
    fn round(&mut self, config: &Config, group: GroupId, at: Mono) -> (Duration, Round);
    /// Calls an agent.
    fn call(&mut self, config: &Config, call: &Call, now: Now) -> Option<(Duration, Outcome)>;
    /// Sends a message to a channel.
    fn channel(&mut self, name: &str) -> Option<(Duration, Outcome)>;
}

/// Something that a site has done or received.
pub enum Happening {
    /// An agent is called.
    Call(Box<Call>),
    /// A call has ended.
    Outcome {
        /// The name of its stage.
        stage: String,
        /// Its result.
        outcome: Box<Outcome>,
    },
    /// The daemon reports an event.
    Event(Box<Event>),
    /// An order gets its reply.
    Reply(pointsman_decide::Reply),
    /// A schedule has given an order, shown as a command.
    Scheduled(String),
    /// A channel is notified.
    Notice {
        /// Its name.
        channel: String,
        /// The text.
        message: String,
    },
    /// The embedded store has these new records.
    Written(Vec<Entry>),
    /// The shared store has reported something.
    Shared,
}

/// Something that is due at a site.
enum Due {
    Probe(Target),
    /// A probe that began at this time has ended.
    Probed(Mono, Box<Probed>),
    Outcome(Box<Call>, Box<Outcome>),
    /// A channel has accepted a message, or has failed.
    NoticeEnded(Box<Call>, Box<Outcome>),
    Stored(Write),
    /// The daemon's regular tick.
    Tick,
    /// The daemon asked to be woken.
    Wake,
    /// The session with etcd asked to be woken.
    Poll,
    /// The site's request arrives at etcd.
    Ask(u64, Box<Ask>),
    Answer(u64, Result<Answer, String>),
    /// etcd reports changes over the connection with this number.
    Changed(u64, Vec<KeyChange>),
}

enum Probed {
    Check(Sample),
    Group(Round),
}

/// One site's daemon and stores.
pub struct SimulatedSite {
    /// Its state.
    pub daemon: Daemon,
    /// Why the embedded store takes no writes; `None` if it does.
    pub store_fails: Option<String>,
    /// The process is gone. `daemon` keeps its last state.
    pub is_stopped: bool,
    kept: SimulatedStore,
    session: Option<Session>,
    /// The connection and the revision up to which etcd has sent its changes.
    sent: (u64, u64),
    /// When each target is probed next. A target is missing while its probe runs.
    turns: BTreeMap<Target, Mono>,
}

/// Sites on one virtual clock.
pub struct Simulation {
    /// The virtual time.
    pub now: Now,
    /// In the order in which they were added.
    pub sites: Vec<SimulatedSite>,
    /// Whether schedules start workflows.
    pub runs_schedules: bool,
    /// The shared store; `None` if there is none, or if it does not answer.
    pub etcd: Option<Store>,
    /// Everything that is due, by time, then in the order in which it was planned.
    queue: BTreeMap<(Mono, u64), (usize, Due)>,
    planned: u64,
    happenings: Vec<(usize, Happening)>,
}

impl Simulation {
    /// Starts the clock at this time, without sites.
    pub fn new(wall: Timestamp) -> Self {
        Self {
            now: Now {
                mono: Mono::default(),
                wall,
            },
            sites: Vec::new(),
            runs_schedules: false,
            etcd: None,
            queue: BTreeMap::new(),
            planned: 0,
            happenings: Vec::new(),
        }
    }

    /// Starts a site. If the simulation has a shared store, the site connects to it.
    pub fn add_site(&mut self, setup: &Arc<Setup>, mut kept: SimulatedStore) {
        let site = self.sites.len();
        let config = &setup.config;
        let mut daemon = kept.begin(setup, site as u64, self.now);
        daemon.serves(true);
        let etcd = if self.etcd.is_some() {
            config.store.etcd.as_ref()
        } else {
            None
        };
        let session = etcd.map(|etcd| Session::new(&config.site.name, etcd.lease, self.now.mono));
        let turns = BTreeMap::new();
        self.sites.push(SimulatedSite {
            daemon,
            store_fails: None,
            is_stopped: false,
            kept,
            session,
            sent: (0, 0),
            turns,
        });
        self.start_probing(site);
        self.serve_session(site);
    }

    /// Kills a site's process.
    pub fn stop(&mut self, site: usize) {
        self.queue.retain(|_, (owner, _)| *owner != site);
        self.sites[site].is_stopped = true;
    }

    /// Kills the process of a site without a shared store, and starts it again with what its store
    /// has kept.
    pub fn restart(&mut self, site: usize, setup: &Arc<Setup>) {
        self.queue.retain(|_, (owner, _)| *owner != site);
        let there = &mut self.sites[site];
        there.daemon = there.kept.begin(setup, site as u64, self.now);
        self.start_probing(site);
    }

    /// Applies another configuration. Probes restart; writes to the store and calls to agents
    /// continue.
    pub fn reload(&mut self, site: usize, setup: Arc<Setup>) {
        let restarts = |due: &Due| matches!(due, Due::Probe(_) | Due::Probed(..) | Due::Tick);
        self.queue
            .retain(|_, (owner, due)| *owner != site || !restarts(due));
        self.sites[site].daemon.reconfigure(setup, String::new());
        self.start_probing(site);
    }

    /// Makes a site decide in the next step, after an input from the caller.
    pub fn wake(&mut self, site: usize) {
        self.plan(site, self.now.mono, Due::Wake);
    }

    /// Ends a call after this time. The surroundings must have left it unanswered.
    pub fn end_call(&mut self, site: usize, call: Box<Call>, takes: Duration, outcome: Outcome) {
        self.plan(
            site,
            self.now.mono + takes,
            Due::Outcome(call, Box::new(outcome)),
        );
    }

    /// Probes all targets of a site in the next step.
    pub fn probe_everything(&mut self, site: usize) {
        let config = self.config(site);
        let is_probed =
            |check: &CheckId| !matches!(config.checks[*check].kind, CheckKind::Cluster(_));
        let checks = config.checks.ids().filter(is_probed).map(Target::Check);
        for target in checks.chain(config.groups.ids().map(Target::Group)) {
            self.probe(site, target, self.now.mono);
        }
    }

    /// Processes everything that is due at the next time, and returns what happened at which site.
    /// If nothing is due before `end`, it sets the clock to `end` and returns `None`.
    pub fn step(
        &mut self,
        end: Mono,
        world: &mut dyn Surroundings,
    ) -> Option<Vec<(usize, Happening)>> {
        let next = self
            .queue
            .first_key_value()
            .map(|((at, _), _)| *at)
            .filter(|at| *at < end);
        self.now = self.now.after(next.unwrap_or(end).since(self.now.mono));
        let at = next?;
        let mut deciding = BTreeSet::new();
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 == at) {
            let (site, due) = entry.remove();

            // As in the daemon, a result that changes nothing waits for the next tick.
            let waits = matches!(
                due,
                Due::Probe(Target::Check(_))
                    | Due::Poll
                    | Due::Ask(..)
                    | Due::Answer(..)
                    | Due::Changed(..)
            );
            self.take(site, due, world);
            let has_heard = self.serve_session(site);
            if !waits || has_heard || self.sites[site].daemon.has_news() {
                deciding.insert(site);
            }
        }

        for site in deciding {
            self.decide(site, world);
        }

        Some(std::mem::take(&mut self.happenings))
    }

    fn config(&self, site: usize) -> Arc<Config> {
        Arc::clone(&self.sites[site].daemon.setup().config)
    }

    fn plan(&mut self, site: usize, at: Mono, due: Due) {
        self.planned += 1;
        self.queue.insert((at, self.planned), (site, due));
    }

    /// Plans the next probe of a target, in place of the one that was planned before.
    fn probe(&mut self, site: usize, target: Target, at: Mono) {
        self.sites[site].turns.insert(target, at);
        self.plan(site, at, Due::Probe(target));
    }

    fn start_probing(&mut self, site: usize) {
        self.probe_everything(site);
        self.plan(site, self.now.mono + TICK, Due::Tick);
    }

    fn take(&mut self, site: usize, due: Due, world: &mut dyn Surroundings) {
        let now = self.now;
        let config = self.config(site);
        let there = &mut self.sites[site];
        match due {
            Due::Probe(target) if there.turns.get(&target) != Some(&now.mono) => {}
            Due::Probe(target) => {
                there.turns.remove(&target);
                let (takes, probed) = match target {
                    Target::Check(check) => {
                        let (takes, sample) = world.sample(&config, check, now.mono);
                        (takes, Probed::Check(sample))
                    }
                    Target::Group(group) => {
                        let (takes, round) = world.round(&config, group, now.mono);
                        (takes, Probed::Group(round))
                    }
                };

                if takes.is_zero() {
                    self.probed(site, now.mono, probed);
                } else {
                    self.plan(
                        site,
                        now.mono + takes,
                        Due::Probed(now.mono, Box::new(probed)),
                    );
                }
            }
            Due::Probed(began, probed) => self.probed(site, began, *probed),
            Due::Outcome(call, outcome) => {
                there.daemon.outcome(&call, Outcome::clone(&outcome));
                self.happenings.push((
                    site,
                    Happening::Outcome {
                        stage: call.stage,
                        outcome,
                    },
                ));
            }
            Due::NoticeEnded(call, outcome) => there.daemon.notice_ended(&call, &outcome, now),
            Due::Stored(write) => match &there.store_fails {
                Some(why) => there.daemon.store_failed(why, now),
                None => {
                    self.happenings
                        .push((site, Happening::Written(write.entries.clone())));
                    let first = there.kept.write(write);
                    there.daemon.stored(first, now);
                }
            },
            Due::Tick => self.tick(site),
            Due::Wake => {}
            Due::Poll => there
                .session
                .iter_mut()
                .for_each(|session| session.poll(now.mono)),
            Due::Ask(id, ask) => {
                if let Some(answer) = self.etcd.as_mut().map(|etcd| etcd.take(*ask, now.mono)) {
                    self.plan(site, now.mono + MESSAGE_TAKES, Due::Answer(id, answer));
                    self.spread_changes();
                }
            }
            Due::Answer(id, answer) => {
                if let Some(session) = &mut there.session {
                    session.answer(id, answer, now.mono);
                }
                self.spread_changes();
            }
            Due::Changed(connection, changes) => {
                there
                    .session
                    .iter_mut()
                    .for_each(|session| session.changed(connection, &changes, now.mono));
            }
        }
    }

    fn probed(&mut self, site: usize, began: Mono, probed: Probed) {
        let config = self.config(site);
        let daemon = &mut self.sites[site].daemon;
        let (target, schedule) = match probed {
            Probed::Check(sample) => {
                daemon.sample(&sample, self.now);
                (
                    Target::Check(sample.check),
                    config.checks[sample.check].schedule,
                )
            }
            Probed::Group(round) => {
                let group = round.group;
                daemon.round(round, self.now);
                (
                    Target::Group(group),
                    config.clusters[config.groups[group].cluster].schedule,
                )
            }
        };

        self.probe(
            site,
            target,
            (began + schedule.interval).max(self.now.mono + INSTANT),
        );
    }

    fn tick(&mut self, site: usize) {
        let now = self.now;
        self.plan(site, now.mono + TICK, Due::Tick);
        if let Some(etcd) = &mut self.etcd {
            etcd.expire(now.mono);
            self.spread_changes();
        }
        if !self.runs_schedules {
            return;
        }

        let daemon = &mut self.sites[site].daemon;
        for (_, order) in daemon.planner().due_by_schedule(now.wall - TICK, now.wall) {
            self.happenings.push((
                site,
                Happening::Scheduled(command(&order.what, &order.reason, now.wall)),
            ));
            if let Err(why) = daemon.order(order, now) {
                self.happenings.push((site, Happening::Reply(Err(why))));
            }
        }
    }

    /// Sends etcd's changes to the sites that watch them, each change once and in order.
    fn spread_changes(&mut self) {
        for site in 0..self.sites.len() {
            let there = &mut self.sites[site];
            let watch = if there.is_stopped {
                None
            } else {
                there.session.as_ref().and_then(Session::watches_from)
            };
            let Some((etcd, (connection, seen))) = self.etcd.as_ref().zip(watch) else {
                continue;
            };

            let from = if there.sent.0 == connection {
                seen.max(there.sent.1)
            } else {
                seen
            };
            if from < etcd.revision {
                let changes =
                    etcd.log[etcd.log.partition_point(|change| change.revision <= from)..].to_vec();
                there.sent = (connection, etcd.revision);
                self.plan(
                    site,
                    self.now.mono + MESSAGE_TAKES,
                    Due::Changed(connection, changes),
                );
            }
        }
    }

    /// Passes on the outputs of a site's session. Returns whether its daemon has got an input.
    fn serve_session(&mut self, site: usize) -> bool {
        let now = self.now;
        let there = &mut self.sites[site];
        let Some(session) = &mut there.session else {
            return false;
        };

        let out = std::mem::take(&mut session.out);
        let has_heard = !out.events.is_empty();
        for event in out.events {
            there.daemon.shared(event, now);
            self.happenings.push((site, Happening::Shared));
        }

        for (id, ask) in out.asks {
            self.plan(site, now.mono + MESSAGE_TAKES, Due::Ask(id, Box::new(ask)));
        }

        for at in out.polls {
            self.plan(site, at.max(now.mono + INSTANT), Due::Poll);
        }

        has_heard
    }

    fn decide(&mut self, site: usize, world: &mut dyn Surroundings) {
        let now = self.now;
        let config = self.config(site);
        let effects = self.sites[site].daemon.conclude(now);
        for call in effects.calls {
            let call = Box::new(call);
            self.happenings.push((site, Happening::Call(call.clone())));
            if let Some((takes, outcome)) = world.call(&config, &call, now) {
                self.plan(
                    site,
                    now.mono + takes,
                    Due::Outcome(call, Box::new(outcome)),
                );
            }
        }

        for EarlyProbe { target, at, .. } in effects.early_probes {
            let at = at.max(now.mono + INSTANT);
            if self.sites[site]
                .turns
                .get(&target)
                .is_some_and(|turn| at < *turn)
            {
                self.probe(site, target, at);
            }
        }

        let deferred_effects = self.sites[site].daemon.deferred_effects(now);
        let events = deferred_effects
            .events
            .into_iter()
            .map(|event| Happening::Event(Box::new(event)));
        let replies = deferred_effects
            .replies
            .into_iter()
            .map(|(_, reply)| Happening::Reply(reply));
        self.happenings
            .extend(events.chain(replies).map(|happening| (site, happening)));
        for notice in deferred_effects.notices {
            let Op::Notify(op) = &notice.op else { continue };
            let channel = op.channel.clone();
            let message = op.message.clone();
            if let Some((takes, outcome)) = world.channel(&channel) {
                self.plan(
                    site,
                    now.mono + takes,
                    Due::NoticeEnded(Box::new(notice), Box::new(outcome)),
                );
            }

            self.happenings
                .push((site, Happening::Notice { channel, message }));
        }

        if let Some(write) = deferred_effects.write {
            self.plan(site, now.mono + SYNC_TAKES, Due::Stored(write));
        }

        if let Some((work, session)) = deferred_effects
            .shared
            .zip(self.sites[site].session.as_mut())
        {
            session.work(work, now.mono);
            if self.serve_session(site) {
                self.plan(site, now.mono + INSTANT, Due::Wake);
            }
        }

        if let Some(wake) = deferred_effects.wake {
            let at = wake.max(now.mono + INSTANT);
            let mut then = self.queue.range((at, 0)..=(at, u64::MAX));
            if !then.any(|(_, (owner, due))| *owner == site && matches!(due, Due::Wake | Due::Tick))
            {
                self.plan(site, at, Due::Wake);
            }
        }
    }
}
