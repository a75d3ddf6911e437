//! Runs each probe when it is due and sends the results to the receiver of the reports.
//!
//! One task keeps the timetable and starts a short-lived task for each probe that is due. A waiting
//! target therefore costs only an entry in a heap, and a small future while it is probed.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use metrics::{Gauge, counter, gauge};
use pointsman_base::{CheckId, GroupId, Mono, RegionId};
use pointsman_check::{EarlyProbe, Finding, Hint, Sample, Target as Probed};
use pointsman_cluster::Linearizable;
use pointsman_config::{CheckKind, Config, LoadSource, PrometheusLoad, Schedule};
use pointsman_io::{Clock, Contact, FailureClass, Net, show};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{Id, JoinHandle, JoinSet};

use super::habits::Habits;
use super::holding::Server;
use super::pauses::{Pauses, Stopwatch};
use super::rounds::Rounds;
use super::servers::Servers;
use super::timetable::{Pace, Phase, Slot, Timetable};
use super::{Inbox, ProbeReport, checks, load};

/// Capacity of the channel for reports.
const REPORTS_MAX: usize = 4096;
/// Capacity of the channel for requests to probe targets before their turn.
const EARLY_PROBES_MAX: usize = 64;
/// How long a probe tries to deliver its report. Then the report is dropped: the next probe brings
/// a newer one, and nothing is concluded from a missing report.
const REPORT_WAIT_MAX: Duration = Duration::from_secs(1);
/// Probes of one target that may be in flight at once.
const PARALLEL_PROBES_MAX: u32 = 3;

/// The timetable is examined at least this often, whether or not a probe is due …
const ROUND_MAX: Duration = Duration::from_millis(500);
/// … so a gap of this length means that the process did not run: it or its machine was suspended,
/// or had no processor time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Replaces [`ROUND_MAX`] while probes are in flight, so that shorter pauses are measured too.
const BUSY_ROUND_MAX: Duration = Duration::from_millis(100);

/// How long the cleanup on servers may take when the daemon stops.
const CLEANUP_MAX: Duration = Duration::from_secs(2);

/// All running probes of one configuration. Dropping it stops them.
#[derive(Debug)]
pub struct Probes {
    net: Net,
    inbox: Inbox,
    early_probes: mpsc::Sender<Vec<EarlyProbe>>,
    groups: HashMap<GroupId, Arc<Rounds>>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<Carried>,
}

impl Probes {
    /// Starts probing all targets of a configuration. Reports carry the ids of that configuration;
    /// the channel closes when the probes are stopped.
    pub fn start(net: &Net, config: &Arc<Config>) -> (Self, mpsc::Receiver<ProbeReport>) {
        Self::start_with(net, &Inbox::default(), config)
    }

    /// Like [`start`](Self::start), and also processes the reports and alerts that arrive in
    /// `inbox`.
    pub fn start_with(
        net: &Net,
        inbox: &Inbox,
        config: &Arc<Config>,
    ) -> (Self, mpsc::Receiver<ProbeReport>) {
        Self::resume(net, inbox, config, Carried::default())
    }

    /// Applies a new configuration; unchanged targets keep their schedule. Discard the old
    /// receiver: its reports may carry ids of the old configuration.
    pub async fn replace(self, config: &Arc<Config>) -> (Self, mpsc::Receiver<ProbeReport>) {
        let net = self.net.clone();
        let inbox = self.inbox.clone();
        let carried = self.finish().await;
        Self::resume(&net, &inbox, config, carried)
    }

    /// Requests probes of targets before their turn. If too many requests are waiting, these are
    /// dropped: each target still has its regular turn.
    pub fn probe_early(&self, early_probes: Vec<EarlyProbe>) {
        if !early_probes.is_empty() {
            let _ = self.early_probes.try_send(early_probes);
        }
    }

    /// Commits a heartbeat at each of these members. The result is part of the group's next round.
    pub fn send_heartbeats(&self, writers: &[(GroupId, usize)]) {
        for (group, writer) in writers {
            if let Some(rounds) = self.groups.get(group) {
                rounds.send_heartbeat(*writer);
            }
        }
    }

    /// Stops all probes. On return, no probe is in flight and servers have released our sessions.
    pub async fn stop(self) {
        let net = self.net.clone();
        self.finish().await;
        net.cleanups().run_all(Clock.deadline(CLEANUP_MAX)).await;
    }

    fn resume(
        net: &Net,
        inbox: &Inbox,
        config: &Arc<Config>,
        carried: Carried,
    ) -> (Self, mpsc::Receiver<ProbeReport>) {
        let (reports, receiver) = mpsc::channel(REPORTS_MAX);
        let (stop, stopped) = oneshot::channel();
        let (early_probes, wanted) = mpsc::channel(EARLY_PROBES_MAX);
        inbox.open(config, &reports, Clock.mono());
        let running = Running::new(
            &net.with_missing_name(config.missing_name),
            inbox,
            config,
            reports,
            carried,
        );
        let groups = running
            .targets
            .iter()
            .filter_map(|target| match &target.what {
                TargetKind::Group(id, rounds) => Some((*id, Arc::clone(rounds))),
                _ => None,
            });
        let groups = groups.collect();
        let task = tokio::spawn(running.run(stopped, wanted));
        (
            Self {
                net: net.clone(),
                inbox: inbox.clone(),
                early_probes,
                groups,
                stop,
                task,
            },
            receiver,
        )
    }

    async fn finish(self) -> Carried {
        drop(self.stop);
        // The task ends when `stop` is dropped. An error can only mean that the runtime is shutting
        // down.
        self.task.await.unwrap_or_default()
    }
}

/// State that is carried over a reload, keyed by the target's description.
#[derive(Default, Debug)]
struct Carried {
    phases: HashMap<String, Vec<Phase>>,
    linearizable: HashMap<String, Linearizable>,
    habits: HashMap<String, Habits>,
}

#[derive(Debug)]
struct Target {
    what: TargetKind,
    timeout: Duration,
    /// Connections that one probe of this target holds open.
    weight: usize,
}

#[derive(Clone, Debug)]
enum TargetKind {
    /// With its server, if a connection to it is held.
    Check(CheckId, Option<Arc<Server>>),
    Group(GroupId, Arc<Rounds>),
    Load(RegionId, Box<Schedule>),
}

struct Running {
    net: Net,
    inbox: Inbox,
    config: Arc<Config>,
    reports: mpsc::Sender<ProbeReport>,
    targets: Vec<Target>,
    table: Timetable,
    rng: fastrand::Rng,
    /// Each task returns how long its target took to answer, if it did.
    probing: JoinSet<Option<Duration>>,
    slots: HashMap<Id, Slot>,
    /// When the timetable was last examined.
    examined_at: Mono,
    pauses: Pauses,
    in_flight: usize,
    shown: Gauge,
    /// The limit on probes in flight delays a probe that is due. The metric counts each such period
    /// once.
    held_up: bool,
    servers: Servers,
}

impl Running {
    fn new(
        net: &Net,
        inbox: &Inbox,
        config: &Arc<Config>,
        reports: mpsc::Sender<ProbeReport>,
        mut carried: Carried,
    ) -> Self {
        let mut rng = fastrand::Rng::new();
        let pauses = Pauses::default();
        let servers = Servers::new(config, &reports, carried.habits);
        let checks = config
            .checks
            .iter()
            .filter(|(_, check)| !matches!(check.kind, CheckKind::Cluster(_)));
        let checks = checks.map(|(id, check)| Target {
            what: TargetKind::Check(id, servers.of_check(config, id)),
            timeout: check.schedule.timeout,
            weight: 1,
        });
        let groups = config.groups.iter().map(|(id, group)| {
            let newest = carried.linearizable.remove(&describe_group(config, id));
            let members =
                (0..group.members.len()).map(|position| servers.of_member(config, id, position));
            Target {
                what: TargetKind::Group(id, Rounds::new(net, &pauses, config, id, members, newest)),
                timeout: config.clusters[group.cluster].schedule.timeout,
                weight: group.members.len(),
            }
        });
        let loads = config.regions.ids().filter_map(|id| {
            let schedule = queried_load(config, id)?.schedule;
            Some(Target {
                what: TargetKind::Load(id, schedule.into()),
                timeout: schedule.timeout,
                weight: 1,
            })
        });
        let targets: Vec<Target> = checks.chain(groups).chain(loads).collect();
        let phases = targets.iter().map(|target| {
            let phase = carried
                .phases
                .get_mut(&describe(config, &target.what))
                .and_then(Vec::pop);
            (pace(config, &target.what), phase)
        });
        let table = Timetable::new(phases.collect::<Vec<_>>(), Clock.mono(), &mut rng);
        Self {
            net: net.clone(),
            inbox: inbox.clone(),
            config: Arc::clone(config),
            reports,
            targets,
            table,
            rng,
            probing: JoinSet::new(),
            slots: HashMap::new(),
            examined_at: Clock.mono(),
            pauses,
            in_flight: 0,
            shown: gauge!("pointsman_probes_in_flight"),
            held_up: false,
            servers,
        }
    }

    async fn run(
        mut self,
        mut stopped: oneshot::Receiver<()>,
        mut wanted: mpsc::Receiver<Vec<EarlyProbe>>,
    ) -> Carried {
        loop {
            self.start_due();
            let wait = match self.table.next_due() {
                Some(due) if !self.held_up => due.since(Clock.mono()),
                // The next probe that ends wakes the loop.
                _ => ROUND_MAX,
            };
            let wait = wait.min(if self.in_flight > 0 {
                BUSY_ROUND_MAX
            } else {
                ROUND_MAX
            });
            self.pauses.run_again_within(wait, Clock.mono());
            tokio::select! {
                biased;
                _ = &mut stopped => break,
                Some(ended) = self.probing.join_next_with_id() => {
                    self.ended(ended);
                    while let Some(ended) = self.probing.try_join_next_with_id() {
                        self.ended(ended);
                    }
                }
                Some(early_probes) = wanted.recv() => self.hasten(early_probes),
                () = tokio::time::sleep(wait) => {}
            }
        }

        self.probing.shutdown().await;
        self.shown.set(0.0);
        self.carry().await
    }

    fn hasten(&mut self, early_probes: Vec<EarlyProbe>) {
        for EarlyProbe { target, at, cause } in early_probes {
            // The targets are sorted: checks by id, then groups by id, then loads.
            let slot = match target {
                Probed::Check(wanted) => self.targets.binary_search_by(|of| match of.what {
                    TargetKind::Check(check, _) => check.cmp(&wanted),
                    TargetKind::Group(..) | TargetKind::Load(..) => std::cmp::Ordering::Greater,
                }),
                Probed::Group(wanted) => self.targets.binary_search_by(|of| match of.what {
                    TargetKind::Check(..) => std::cmp::Ordering::Less,
                    TargetKind::Group(group, _) => group.cmp(&wanted),
                    TargetKind::Load(..) => std::cmp::Ordering::Greater,
                }),
            };
            if let Ok(slot) = slot {
                self.table.hasten(slot, at, cause);
            }
        }
    }

    fn start_due(&mut self) {
        let now = Clock.mono();
        let still = now.since(std::mem::replace(&mut self.examined_at, now));
        if still >= PAUSE_MIN {
            pointsman_log::warn!(
                "this process stood still for {}: the ttl of each `push` check restarts now",
                show(still)
            );
            self.inbox.wake(now);
        }

        while self.table.is_due(now) {
            let probes_max = self.config.site.probes_max;
            if self.in_flight >= probes_max {
                if !self.held_up {
                    counter!("pointsman_probe_limit_hits_total").increment(1);
                    pointsman_log::warn!(
                        probes_max,
                        "the limit of concurrent probes (`probes_max`) is reached: probes that are \
                         due are delayed"
                    );
                }

                self.held_up = true;
                break;
            }

            self.held_up = false;
            let Some(slot) = self.table.take_due(now) else {
                break;
            };

            self.start(slot, now);
        }

        self.shown.set(self.in_flight as f64);
    }

    fn start(&mut self, slot: Slot, now: Mono) {
        let Target {
            what,
            timeout,
            weight,
        } = &self.targets[slot];
        self.in_flight += weight;
        let region = if let TargetKind::Check(id, _) = what {
            self.config.checks[*id].region
        } else {
            None
        };
        let net = self
            .net
            .from(schedule(&self.config, what).source)
            .for_region(region, FailureClass::Refused);
        let config = Arc::clone(&self.config);
        let reports = self.reports.clone();
        let what = what.clone();
        let timeout = *timeout;
        let inbox = self.inbox.clone();
        let stopwatch = self.pauses.start(now);
        let task = match what {
            // Judge silence as of `now`, when this process was known to be running.
            TargetKind::Check(id, _) if config.checks[id].kind.is_passive() => {
                self.probing.spawn(async move {
                    if let Some(sample) = inbox.current_sample(id, now) {
                        deliver(&reports, ProbeReport::Sample(sample)).await;
                    }
                    None
                })
            }
            TargetKind::Check(id, None) => self.probing.spawn(async move {
                let sample = checks::check(&net, id, &config.checks[id].kind, timeout).await?;
                deliver_sample(&reports, unless_paused(sample, &stopwatch, timeout)).await
            }),
            TargetKind::Check(id, Some(server)) => self.probing.spawn(async move {
                let probe = |net: Net| {
                    let config = Arc::clone(&config);
                    async move { checks::check(&net, id, &config.checks[id].kind, timeout).await }
                };
                let sample = server.probe(Hint::Check(id), net, probe).await?;
                deliver_sample(&reports, unless_paused(sample, &stopwatch, timeout)).await
            }),
            TargetKind::Group(_, rounds) => self.probing.spawn(async move {
                deliver(&reports, ProbeReport::Round(rounds.round().await?)).await;
                None
            }),
            TargetKind::Load(id, _) => self.probing.spawn(async move {
                let (sample, _) = load::load(&net, &config, id, Contact::new).await?;
                deliver(&reports, ProbeReport::Load(sample)).await;
                None
            }),
        };

        self.slots.insert(task.id(), slot);
    }

    fn ended(&mut self, ended: Result<(Id, Option<Duration>), tokio::task::JoinError>) {
        let id = ended
            .as_ref()
            .map_or_else(tokio::task::JoinError::id, |(id, _)| *id);
        let answered = ended.as_ref().map_or(None, |(_, answered)| *answered);
        let Some(slot) = self.slots.remove(&id) else {
            return;
        };

        let target = &self.targets[slot];
        self.in_flight -= target.weight;
        self.held_up = false;
        self.table.done(slot, answered, Clock.mono(), &mut self.rng);
        if let Err(why) = ended {
            let description = "the probe crashed: this is a bug in Pointsman";
            pointsman_log::error!(
                %why,
                target = describe(&self.config, &target.what),
                words = description
            );
            if let TargetKind::Check(check, _) = target.what {
                let finding = Finding::Unknown(description.to_owned());
                let sample = Sample {
                    check,
                    finding,
                    responded: false,
                    depends_on_date: false,
                    replied: false,
                    took: Duration::ZERO,
                };
                let _ = self.reports.try_send(ProbeReport::Sample(sample));
            }
        }
    }

    async fn carry(self) -> Carried {
        let mut carried = Carried::default();
        for (slot, target) in self.targets.iter().enumerate() {
            let described = describe(&self.config, &target.what);
            if let TargetKind::Group(_, rounds) = &target.what
                && let Some(newest) = rounds.retire().await
            {
                carried.linearizable.insert(described.clone(), newest);
            }

            carried
                .phases
                .entry(described)
                .or_default()
                .push(self.table.phase(slot));
        }

        Carried {
            habits: self.servers.retire(),
            ..carried
        }
    }
}

/// Makes a timeout unknown if a pause of this process explains it.
fn unless_paused(mut sample: Sample, stopwatch: &Stopwatch, timeout: Duration) -> Sample {
    if matches!(sample.finding, Finding::Fail(_))
        && !sample.replied
        && let Some(why) = stopwatch.excuse(timeout, Clock.mono())
    {
        sample.finding = Finding::Unknown(why);
    }
    sample
}

/// Sends a sample, and returns how long its target took to answer, if it did.
async fn deliver_sample(reports: &mpsc::Sender<ProbeReport>, sample: Sample) -> Option<Duration> {
    let answered = sample.responded.then_some(sample.took);
    deliver(reports, ProbeReport::Sample(sample)).await;
    answered
}

/// Sends a report; drops it if the channel stays full for too long.
async fn deliver(reports: &mpsc::Sender<ProbeReport>, report: ProbeReport) {
    // Try without a timer first: there is nearly always room.
    let Err(TrySendError::Full(report)) = reports.try_send(report) else {
        return;
    };
    if reports.send_timeout(report, REPORT_WAIT_MAX).await.is_err() && !reports.is_closed() {
        counter!("pointsman_probe_reports_dropped_total").increment(1);
        pointsman_log::warn!(
            "the report of a probe was dropped: the queue of results was full for {}",
            show(REPORT_WAIT_MAX)
        );
    }
}

fn schedule(config: &Config, what: &TargetKind) -> Schedule {
    match what {
        TargetKind::Check(id, _) => config.checks[*id].schedule,
        TargetKind::Group(id, _) => config.clusters[config.groups[*id].cluster].schedule,
        TargetKind::Load(_, schedule) => **schedule,
    }
}

fn queried_load(config: &Config, region: RegionId) -> Option<&PrometheusLoad> {
    match &config.regions[region].load.as_ref()?.source {
        LoadSource::Prometheus(source) => Some(source),
        LoadSource::Push { .. } => None,
    }
}

fn pace(config: &Config, what: &TargetKind) -> Pace {
    let schedule = schedule(config, what);
    let (unanswered, at_once) = match what {
        TargetKind::Check(check, _)
            if schedule.is_eager() && config.checks[*check].kind.allows_concurrent_probes() =>
        {
            (schedule.timeout / 2, schedule.fall.min(PARALLEL_PROBES_MAX))
        }
        TargetKind::Check(..) | TargetKind::Load(..) => (Duration::ZERO, 1),
        // A round waits for the slowest member. A second round may start meanwhile, so that a
        // decisive one is not delayed. `Round::overlaps` relies on there being no third.
        TargetKind::Group(..) => (Duration::ZERO, 2),
    };

    let interval = schedule.interval;
    Pace {
        interval,
        jitter: schedule.jitter.of(interval),
        retry: schedule.falling(),
        unanswered,
        at_once,
    }
}

/// Describes a target by its content, independent of its name and id.
fn describe(config: &Config, what: &TargetKind) -> String {
    match what {
        TargetKind::Check(id, _) => format!("{:?}", config.checks[*id].kind),
        TargetKind::Group(id, _) => describe_group(config, *id),
        TargetKind::Load(id, _) => format!("{:?}", queried_load(config, *id)),
    }
}

fn describe_group(config: &Config, id: GroupId) -> String {
    let group = &config.groups[id];
    let endpoints: Vec<String> = group
        .members
        .iter()
        .map(|member| member.endpoint.to_string())
        .collect();
    format!(
        "{} {}",
        config.clusters[group.cluster].kind.as_str(),
        endpoints.join(" ")
    )
}
