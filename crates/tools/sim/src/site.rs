//! Drives the daemon of one site as the control loop does, without I/O. Every simulation uses this.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{GroupId, Mono, Now};
use pointsman_check::{EarlyProbe, Sample, Target};
use pointsman_cluster::Round;
use pointsman_config::{CheckKind, Config};
use pointsman_decide::{Daemon, Event, OrderId, Reply, Setup, Write};
use pointsman_store_protocol::SharedWork;
use pointsman_store_session::SessionInput;
use pointsman_workflow::{Call, Outcome};

use crate::etcd::{Client, FromEtcd, Packet, ToEtcd};
use crate::kept::SimulatedStore;

/// Time between two ticks, as in the daemon.
pub const TICK: Duration = Duration::from_secs(1);
/// The shortest delay, which keeps a step from planning work for its own time.
pub(crate) const INSTANT: Duration = Duration::from_millis(1);

/// Something that happens to a site.
#[derive(Debug)]
pub enum SiteInput {
    /// A timer of [`SiteOutput::Timer`] has ended.
    Timer(SiteTimer),
    /// The probe of a check that began at this time has ended.
    Sample(Mono, Box<Sample>),
    /// The round of a group that began at this time has ended.
    Round(Mono, Box<Round>),
    /// The embedded store has finished the last [`SiteOutput::Write`], or has failed for a reason.
    Stored(Result<(), String>),
    /// A call to an agent has ended.
    Outcome(Box<Call>, Box<Outcome>),
    /// A channel has accepted a message, or has failed.
    NoticeEnded(Box<Call>, Box<Outcome>),
    /// A message from etcd has arrived.
    Etcd(Packet<FromEtcd>),
}

/// The timers of a site.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SiteTimer {
    /// A target is due.
    Probe(Target),
    /// The daemon's regular tick.
    Tick,
    /// The daemon asked to be woken.
    Wake,
    /// The session with etcd asked to be woken.
    Session,
}

/// Something that a site does.
#[derive(Debug)]
pub enum SiteOutput {
    /// It wants [`SiteInput::Timer`] at this time.
    Timer(Mono, SiteTimer),
    /// It probes a target.
    Probe(Target),
    /// It commits a heartbeat at this member of a group.
    Heartbeat(GroupId, usize),
    /// It calls an agent.
    Call(Box<Call>),
    /// It notifies a channel.
    Notice(Box<Call>),
    /// It has begun to write to the embedded store.
    Write,
    /// The embedded store has this write, with the index of its first record.
    Written(u64, Box<Write>),
    /// It sends a message to etcd.
    Etcd(Packet<ToEtcd>),
    /// It has work for the shared store, but no session.
    Shared(Box<SharedWork>),
    /// Its session has reported something to the daemon.
    SharedEvent,
    /// It has stopped being the leader.
    Deposed,
    /// It answers from a new table.
    Published(Arc<pointsman_table::Table>),
    /// It logs an event.
    Event(Box<Event>),
    /// It replies to an order.
    Reply(OrderId, Reply),
}

/// One process of a site.
///
/// The caller passes in what happens with [`SimulatedSite::handle`], calls
/// [`SimulatedSite::decide`] while [`SimulatedSite::has_news`] holds, and carries out
/// [`SimulatedSite::poll_output`].
pub struct SimulatedSite {
    /// Its state. After giving it an input directly, call [`SimulatedSite::decide`].
    pub daemon: Daemon,
    /// Its embedded store, from which a later process continues.
    pub store: SimulatedStore,
    /// It records its answers for `pointsman history`, as a site does that serves DNS.
    pub records_answers: bool,
    client: Option<Client>,
    writing: Option<Write>,
    /// When each target is probed next. A target is missing while its probe runs.
    turns: BTreeMap<Target, Mono>,
    /// The daemon has one timer, which each decision replaces.
    wake_at: Option<Mono>,
    session_wakes_at: Option<Mono>,
    has_news: bool,
    outputs: VecDeque<SiteOutput>,
}

impl SimulatedSite {
    /// Starts a process that continues from a store. `seed`: for its random numbers.
    pub fn start(setup: &Arc<Setup>, mut store: SimulatedStore, seed: u64, now: Now) -> Self {
        let daemon = store.begin(setup, seed, now);
        let mut site = Self::of(daemon, store);
        site.probe_everything(now.mono);
        site.set_timer(now.mono + TICK, SiteTimer::Tick);
        site
    }

    /// A site whose caller feeds the daemon itself, and which sets no timer until it decides.
    pub fn of(daemon: Daemon, store: SimulatedStore) -> Self {
        Self {
            daemon,
            store,
            records_answers: false,
            client: None,
            writing: None,
            turns: BTreeMap::new(),
            wake_at: None,
            session_wakes_at: None,
            has_news: false,
            outputs: VecDeque::new(),
        }
    }

    /// Begins the session with etcd, if the configuration has a shared store.
    pub fn connect(&mut self, now: Now) {
        let config = self.config();
        self.client = config
            .store
            .etcd
            .as_ref()
            .map(|etcd| Client::new(etcd, &config.site.name));
        self.serve_session(now);
    }

    /// Ends the session as a process does that is stopped, so that another site can lead at once.
    pub fn leave(&mut self, now: Now) {
        if let Some(client) = &mut self.client {
            client.handle(SessionInput::End { leaves: true }, now.mono);
        }
        self.serve_session(now);
    }

    /// Since when the site has reached etcd without a break.
    pub fn joined_since(&self) -> Option<Mono> {
        self.client.as_ref()?.session.joined_since()
    }

    /// Applies another configuration. Probes restart; writes and calls continue.
    pub fn reload(&mut self, setup: Arc<Setup>, reason: String, now: Now) {
        self.daemon.reconfigure(setup, reason);
        self.turns.clear();
        self.probe_everything(now.mono);
    }

    /// Probes all targets at once.
    pub fn probe_everything(&mut self, now: Mono) {
        let config = self.config();
        let checks = config
            .checks
            .iter()
            .filter(|(_, check)| !matches!(check.kind, CheckKind::Cluster(_)));
        let checks = checks.map(|(id, _)| Target::Check(id));
        for target in checks.chain(config.groups.ids().map(Target::Group)) {
            self.plan_probe(target, now);
        }
    }

    /// The write that the embedded store has begun.
    pub fn unfinished_write(&self) -> Option<&Write> {
        self.writing.as_ref()
    }

    /// Takes the write that the embedded store has not finished. It may or may not survive a crash.
    pub fn take_unfinished_write(&mut self) -> Option<Write> {
        self.writing.take()
    }

    /// The next action.
    pub fn poll_output(&mut self) -> Option<SiteOutput> {
        self.outputs.pop_front()
    }

    /// Whether an input waits for a decision. As in the daemon, a result that changes nothing waits
    /// for the next tick.
    pub fn has_news(&self) -> bool {
        self.has_news || self.daemon.has_news()
    }

    /// Processes an input.
    pub fn handle(&mut self, input: SiteInput, now: Now) {
        match input {
            SiteInput::Timer(timer) => self.handle_timer(timer, now),
            SiteInput::Sample(began, sample) => {
                self.daemon.sample(&sample, now);
                let interval = self.config().checks[sample.check].schedule.interval;
                self.plan_probe(
                    Target::Check(sample.check),
                    (began + interval).max(now.mono + INSTANT),
                );
            }
            SiteInput::Round(began, round) => {
                let config = self.config();
                let group = round.group;
                self.daemon.round(*round, now);
                self.has_news = true;

                let interval = config.clusters[config.groups[group].cluster]
                    .schedule
                    .interval;
                self.plan_probe(
                    Target::Group(group),
                    (began + interval).max(now.mono + INSTANT),
                );
            }
            SiteInput::Stored(result) => self.finish_write(result, now),
            SiteInput::Outcome(call, outcome) => {
                self.daemon.outcome(&call, *outcome);
                self.has_news = true;
            }
            SiteInput::NoticeEnded(call, outcome) => {
                self.daemon.notice_ended(&call, &outcome, now);
                self.has_news = true;
            }
            SiteInput::Etcd(packet) => {
                if let Some(client) = &mut self.client {
                    client.receive(packet, now.mono);
                }
                self.serve_session(now);
            }
        }
    }

    /// Lets the daemon decide on its inputs.
    pub fn decide(&mut self, now: Now) {
        self.has_news = false;
        let effects = self.daemon.conclude(now);
        self.outputs
            .extend(effects.publish.map(SiteOutput::Published));

        // A process that was suspended may have lost leadership before the daemon learns of it.
        if self.may_call(now.mono) {
            self.outputs.extend(
                effects
                    .calls
                    .into_iter()
                    .map(|call| SiteOutput::Call(Box::new(call))),
            );
        }

        for EarlyProbe { target, at, .. } in effects.early_probes {
            let at = at.max(now.mono + INSTANT);
            if self.turns.get(&target).is_some_and(|turn| at < *turn) {
                self.plan_probe(target, at);
            }
        }
        for (group, member) in effects.heartbeats {
            self.outputs.push_back(SiteOutput::Heartbeat(group, member));
        }

        if self.records_answers {
            self.daemon.record_answers(now);
        }
        self.carry_out_deferred_effects(now);
    }

    fn carry_out_deferred_effects(&mut self, now: Now) {
        let effects = self.daemon.deferred_effects(now);
        let outputs = &mut self.outputs;
        outputs.extend(
            effects
                .events
                .into_iter()
                .map(|event| SiteOutput::Event(Box::new(event))),
        );
        outputs.extend(
            effects
                .replies
                .into_iter()
                .map(|(order, reply)| SiteOutput::Reply(order, reply)),
        );
        outputs.extend(
            effects
                .notices
                .into_iter()
                .map(|notice| SiteOutput::Notice(Box::new(notice))),
        );

        if let Some(write) = effects.write {
            self.writing = Some(write);
            outputs.push_back(SiteOutput::Write);
        }

        match (effects.shared, &mut self.client) {
            (Some(work), Some(client)) => {
                client.work(work, now.mono);
                self.serve_session(now);
            }
            (Some(work), None) => outputs.push_back(SiteOutput::Shared(Box::new(work))),
            (None, _) => {}
        }

        let wake_at = effects.wake.map(|wake| wake.max(now.mono + INSTANT));
        if std::mem::replace(&mut self.wake_at, wake_at) != wake_at
            && let Some(wake_at) = wake_at
        {
            self.set_timer(wake_at, SiteTimer::Wake);
        }
    }

    fn may_call(&self, now: Mono) -> bool {
        let client = self.client.as_ref();
        client.is_none_or(|client| {
            client
                .session
                .leads_until()
                .is_some_and(|until| now < until)
        })
    }

    /// A timer that was set to a later time since is ignored.
    fn handle_timer(&mut self, timer: SiteTimer, now: Now) {
        let is_due = |at: &mut Mono| *at <= now.mono;
        match timer {
            SiteTimer::Probe(target) => {
                if self.turns.get_mut(&target).is_some_and(is_due) {
                    self.turns.remove(&target);
                    self.outputs.push_back(SiteOutput::Probe(target));
                }
            }
            SiteTimer::Tick => {
                self.has_news = true;
                self.set_timer(now.mono + TICK, SiteTimer::Tick);
            }
            SiteTimer::Wake => self.has_news |= self.wake_at.take_if(is_due).is_some(),
            SiteTimer::Session => {
                if self.session_wakes_at.take_if(is_due).is_some()
                    && let Some(client) = &mut self.client
                {
                    client.handle_timeout(now.mono);
                    self.serve_session(now);
                }
            }
        }
    }

    fn finish_write(&mut self, result: Result<(), String>, now: Now) {
        let Some(write) = self.writing.take() else {
            return;
        };
        self.has_news = true;

        match result {
            Ok(()) => {
                let first = self.store.write(write.clone());
                self.daemon.stored(first, now);
                self.outputs
                    .push_back(SiteOutput::Written(first, Box::new(write)));
            }
            Err(why) => self.daemon.store_failed(&why, now),
        }
    }

    /// Passes on the outputs of the session.
    fn serve_session(&mut self, now: Now) {
        let Some(client) = &mut self.client else {
            return;
        };
        for event in client.events.drain(..) {
            let was_leader = self.daemon.decides();
            self.daemon.shared(event, now);
            self.has_news = true;

            self.outputs.push_back(SiteOutput::SharedEvent);
            if was_leader && !self.daemon.decides() {
                self.outputs.push_back(SiteOutput::Deposed);
            }
        }
        self.outputs
            .extend(client.packets.drain(..).map(SiteOutput::Etcd));

        // An early timer does no harm, so it is replaced only by an earlier one.
        if let Some(at) = client
            .poll_timeout(now.mono)
            .map(|at| at.max(now.mono + INSTANT))
            && self.session_wakes_at.is_none_or(|set| at < set)
        {
            self.session_wakes_at = Some(at);
            self.set_timer(at, SiteTimer::Session);
        }
    }

    fn config(&self) -> Arc<Config> {
        Arc::clone(&self.daemon.setup().config)
    }

    /// Plans the next probe of a target, in place of the one that was planned before.
    fn plan_probe(&mut self, target: Target, at: Mono) {
        self.turns.insert(target, at);
        self.set_timer(at, SiteTimer::Probe(target));
    }

    fn set_timer(&mut self, at: Mono, timer: SiteTimer) {
        self.outputs.push_back(SiteOutput::Timer(at, timer));
    }
}
