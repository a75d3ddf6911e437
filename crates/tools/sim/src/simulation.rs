//! Moves the clock from event to event, and passes messages between the sites, their store and
//! their surroundings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, Now, Timestamp};
use pointsman_check::{Sample, Target};
use pointsman_cluster::Round;
use pointsman_config::Config;
use pointsman_decide::{Event, Setup, command};
use pointsman_workflow::{Call, Entry, Op, Outcome};

use super::etcd::{Endpoint, Packet, Store, ToEtcd};
use super::kept::SimulatedStore;
use super::site::{INSTANT, SimulatedSite, SiteInput, SiteOutput, SiteTimer, TICK};

/// How long the embedded store takes for a sync.
const SYNC_TAKES: Duration = Duration::from_millis(5);
/// How long a message between a site and etcd takes.
const MESSAGE_TAKES: Duration = Duration::from_millis(5);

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
    Input(SiteInput),
    /// The embedded store finishes its write.
    Stored,
    /// The site decides, after an input from the caller.
    Decision,
    /// The site's message arrives at etcd.
    AtEtcd(Box<Packet<ToEtcd>>),
}

/// One site, and what is wrong with its host.
pub struct SiteHost {
    /// The daemon's process.
    pub process: SimulatedSite,
    /// Why the embedded store takes no writes; `None` if it does.
    pub store_fails: Option<String>,
    /// The process is gone, and keeps its last state.
    pub is_stopped: bool,
    endpoint: Endpoint,
}

/// Sites on one virtual clock.
pub struct Simulation {
    /// The virtual time.
    pub now: Now,
    /// In the order in which they were added.
    pub sites: Vec<SiteHost>,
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
    pub fn add_site(&mut self, setup: &Arc<Setup>, kept: SimulatedStore) {
        let site = self.sites.len();
        let mut process = SimulatedSite::start(setup, kept, site as u64, self.now);
        process.daemon.serves(true);
        if self.etcd.is_some() {
            process.connect(self.now);
        }

        self.sites.push(SiteHost {
            process,
            store_fails: None,
            is_stopped: false,
            endpoint: Endpoint::default(),
        });
        self.plan_timers(site);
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
        let process = &mut self.sites[site].process;
        *process = SimulatedSite::start(
            setup,
            std::mem::take(&mut process.store),
            site as u64,
            self.now,
        );
        self.plan_timers(site);
    }

    /// Applies another configuration. Probes restart; writes to the store and calls to agents
    /// continue.
    pub fn reload(&mut self, site: usize, setup: Arc<Setup>) {
        let is_probe = |due: &Due| {
            matches!(
                due,
                Due::Input(
                    SiteInput::Timer(SiteTimer::Probe(_))
                        | SiteInput::Sample(..)
                        | SiteInput::Round(..)
                )
            )
        };
        self.queue
            .retain(|_, (owner, due)| *owner != site || !is_probe(due));
        self.sites[site]
            .process
            .reload(setup, String::new(), self.now);
        self.plan_timers(site);
    }

    /// Makes a site decide in the next step, after an input from the caller.
    pub fn wake(&mut self, site: usize) {
        self.plan(site, self.now.mono, Due::Decision);
    }

    /// Ends a call after this time. The surroundings must have left it unanswered.
    pub fn end_call(&mut self, site: usize, call: Box<Call>, takes: Duration, outcome: Outcome) {
        self.plan_input(site, takes, SiteInput::Outcome(call, Box::new(outcome)));
    }

    /// Probes all targets of a site in the next step.
    pub fn probe_everything(&mut self, site: usize) {
        self.sites[site].process.probe_everything(self.now.mono);
        self.plan_timers(site);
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
            let is_woken = matches!(due, Due::Decision);
            self.take(site, due);
            self.carry_out(site, world);

            if is_woken || self.sites[site].process.has_news() {
                deciding.insert(site);
            }
        }

        for site in deciding {
            self.sites[site].process.decide(self.now);
            self.carry_out(site, world);

            // The session may have answered the decision at once.
            if self.sites[site].process.has_news() {
                self.plan(site, at + INSTANT, Due::Decision);
            }
        }
        Some(std::mem::take(&mut self.happenings))
    }

    fn plan(&mut self, site: usize, at: Mono, due: Due) {
        self.planned += 1;
        self.queue.insert((at, self.planned), (site, due));
    }

    fn plan_input(&mut self, site: usize, after: Duration, input: SiteInput) {
        self.plan(site, self.now.mono + after, Due::Input(input));
    }

    /// Between two steps, a site only sets timers.
    fn plan_timers(&mut self, site: usize) {
        while let Some(SiteOutput::Timer(at, timer)) = self.sites[site].process.poll_output() {
            self.plan(site, at, Due::Input(SiteInput::Timer(timer)));
        }
    }

    fn take(&mut self, site: usize, due: Due) {
        let now = self.now;
        let host = &mut self.sites[site];
        match due {
            Due::Input(SiteInput::Timer(SiteTimer::Tick)) => {
                host.process.handle(SiteInput::Timer(SiteTimer::Tick), now);
                self.tick(site);
            }
            Due::Input(SiteInput::Outcome(call, outcome)) => {
                let ended = Happening::Outcome {
                    stage: call.stage.clone(),
                    outcome: outcome.clone(),
                };
                self.happenings.push((site, ended));
                host.process.handle(SiteInput::Outcome(call, outcome), now);
            }
            Due::Input(input) => host.process.handle(input, now),
            Due::Stored => {
                let result = host.store_fails.clone().map_or(Ok(()), Err);
                host.process.handle(SiteInput::Stored(result), now);
            }
            Due::Decision => {}
            Due::AtEtcd(packet) => {
                if let Some(etcd) = &mut self.etcd {
                    let answer = host.endpoint.receive(etcd, *packet, now.mono);
                    self.plan_input(site, MESSAGE_TAKES, SiteInput::Etcd(answer));
                    self.spread_changes();
                }
            }
        }
    }

    fn tick(&mut self, site: usize) {
        let now = self.now;
        if let Some(etcd) = &mut self.etcd {
            etcd.expire(now.mono);
            self.spread_changes();
        }
        if !self.runs_schedules {
            return;
        }

        let daemon = &mut self.sites[site].process.daemon;
        for (_, order) in daemon.planner().due_by_schedule(now.wall - TICK, now) {
            self.happenings.push((
                site,
                Happening::Scheduled(command(&order.what, &order.reason, now.wall)),
            ));
            if let Err(why) = daemon.order(order, now) {
                self.happenings.push((site, Happening::Reply(Err(why))));
            }
        }
    }

    /// Sends etcd's changes to the sites that watch them.
    fn spread_changes(&mut self) {
        for site in 0..self.sites.len() {
            let host = &mut self.sites[site];
            if !host.is_stopped
                && let Some(etcd) = &self.etcd
                && let Some(changes) = host.endpoint.changes(etcd)
            {
                self.plan_input(site, MESSAGE_TAKES, SiteInput::Etcd(changes));
            }
        }
    }

    /// Carries out everything that a site wants to do.
    fn carry_out(&mut self, site: usize, world: &mut dyn Surroundings) {
        let now = self.now;
        while let Some(output) = self.sites[site].process.poll_output() {
            match output {
                SiteOutput::Timer(at, timer) => {
                    self.plan(site, at, Due::Input(SiteInput::Timer(timer)));
                }
                SiteOutput::Probe(target) => self.probe(site, target, world),
                SiteOutput::Call(call) => {
                    self.happenings.push((site, Happening::Call(call.clone())));
                    if let Some((takes, outcome)) = world.call(&self.config(site), &call, now) {
                        self.end_call(site, call, takes, outcome);
                    }
                }
                SiteOutput::Notice(notice) => self.notify(site, notice, world),
                SiteOutput::Write => self.plan(site, now.mono + SYNC_TAKES, Due::Stored),
                SiteOutput::Written(_, write) => self
                    .happenings
                    .push((site, Happening::Written(write.entries))),
                SiteOutput::Etcd(packet) => self.plan(
                    site,
                    now.mono + MESSAGE_TAKES,
                    Due::AtEtcd(Box::new(packet)),
                ),
                SiteOutput::SharedEvent => self.happenings.push((site, Happening::Shared)),
                SiteOutput::Event(event) => self.happenings.push((site, Happening::Event(event))),
                SiteOutput::Reply(_, reply) => {
                    self.happenings.push((site, Happening::Reply(reply)));
                }
                SiteOutput::Heartbeat(..)
                | SiteOutput::Shared(_)
                | SiteOutput::Deposed
                | SiteOutput::Published(_) => {}
            }
        }
    }

    fn probe(&mut self, site: usize, target: Target, world: &mut dyn Surroundings) {
        let began = self.now.mono;
        let (takes, result) = match target {
            Target::Check(check) => {
                let (takes, sample) = world.sample(&self.config(site), check, began);
                (takes, SiteInput::Sample(began, Box::new(sample)))
            }
            Target::Group(group) => {
                let (takes, round) = world.round(&self.config(site), group, began);
                (takes, SiteInput::Round(began, Box::new(round)))
            }
        };

        if takes.is_zero() {
            self.sites[site].process.handle(result, self.now);
        } else {
            self.plan_input(site, takes, result);
        }
    }

    fn notify(&mut self, site: usize, notice: Box<Call>, world: &mut dyn Surroundings) {
        let Op::Notify(op) = &notice.op else { return };
        let happening = Happening::Notice {
            channel: op.channel.clone(),
            message: op.message.clone(),
        };
        self.happenings.push((site, happening));

        if let Some((takes, outcome)) = world.channel(&op.channel) {
            self.plan_input(
                site,
                takes,
                SiteInput::NoticeEnded(notice, Box::new(outcome)),
            );
        }
    }

    fn config(&self, site: usize) -> Arc<Config> {
        Arc::clone(&self.sites[site].process.daemon.setup().config)
    }
}
