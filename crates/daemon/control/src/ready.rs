//! Tests whether workflows could be carried out, outside the control loop: regularly, after
//! changes, and when an operator asks. One test runs at a time, and `rehearsals` continues from its
//! results.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;

use pointsman_agent::{Agents, Guards};
use pointsman_base::Mono;
use pointsman_config::Config;
use pointsman_decide::{ChannelTest, Daemon, Prospect, ReadinessBasis, Setup};
use pointsman_io::{Clock, Net, etcd};
use pointsman_log::{info, warn};
use pointsman_workflow::{Op, Readiness, ReadinessFinding, StageBlocker, StageTests};
use tokio::sync::{Mutex, mpsc};

use super::channels;
use super::handle::{Handle, TestRequest, WeakHandle};
use super::rehearsals::{self, Tested};

/// Time between two tests while all workflows are ready.
const EVERY: Duration = Duration::from_secs(60);
/// Time between two tests while there is a blocker, so that an operator who removes it soon sees
/// the effect.
const SOON: Duration = Duration::from_secs(15);
/// Least time between a test and one that a change causes. If a test takes longer than this, its
/// duration counts.
const AFTER_CHANGE: Duration = Duration::from_secs(2);
/// The same for each workflow, so that an evacuation of thousands does not keep the tests running.
const AFTER_CHANGE_EACH: Duration = Duration::from_millis(25);
/// Until the first test: how often to check whether every check has been measured once.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(100);
/// After the first test: how often to check for changes.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Most workflows that one query plans. A flip may have to wait for it.
const PLANNED_AT_ONCE: usize = 10;
/// Most requests that are queued; further senders wait.
pub(super) const REQUESTS_MAX: usize = 64;

/// Tests workflows again and again until the daemon ends.
pub(super) async fn run(handle: Handle, requests: Arc<Mutex<mpsc::Receiver<TestRequest>>>) {
    let mut requests = requests.lock().await;
    let weak = WeakHandle::of(handle);
    let (sender, tested) = mpsc::channel(1);
    let test = async {
        let mut tester = Tester::default();
        while tester.round(&weak, &sender).await.is_some() {
            let pause = if tester.last.is_none() {
                FIRST_POLL_EVERY
            } else {
                POLL_EVERY
            };

            // All requests that arrived during a test share the next one.
            let _ = tokio::time::timeout(
                pause,
                requests.recv_many(&mut tester.requests, REQUESTS_MAX),
            )
            .await;
            tester.requests.retain(|request| !request.done.is_closed());
        }
    };

    tokio::select! {
        () = test => {}
        _ = rehearsals::run(&weak, tested) => {}
    }
}

/// State kept from round to round.
#[derive(Default)]
struct Tester {
    agents: Option<Agents>,
    /// The last test of all workflows.
    last: Option<LastTest>,
    /// Requests that wait for the next test.
    requests: Vec<TestRequest>,
    /// The blockers logged last, by workflow, so that each is logged once.
    logged: BTreeMap<String, String>,
    stages: StageTests,
    /// The files whose channels and etcd members were tested last, and when that is due again.
    connected: Option<(Weak<Config>, Mono)>,
    store_doubt: Option<String>,
}

struct LastTest {
    setup: Weak<Setup>,
    basis: ReadinessBasis,
    /// When the next test is due if the basis has changed, and when in any case.
    earliest: Mono,
    latest: Mono,
}

impl LastTest {
    fn is_outdated(&self, setup: &Arc<Setup>, basis: ReadinessBasis, now: Mono) -> bool {
        self.setup.as_ptr() != Arc::as_ptr(setup)
            || now
                >= if basis == self.basis {
                    self.latest
                } else {
                    self.earliest
                }
    }
}

impl Tester {
    /// Tests all workflows if that is due, or else those that were asked for. `None` if the daemon
    /// has ended.
    async fn round(&mut self, weak: &WeakHandle, rehearser: &mpsc::Sender<Tested>) -> Option<()> {
        let began = Clock.mono();
        let query = |daemon: &Daemon, _: &_| {
            (
                Arc::clone(daemon.setup()),
                daemon.planner().readiness_basis(),
                daemon.health_tracker().first_round_over(),
            )
        };

        let (setup, basis, has_measured) = weak.upgrade()?.query(query).await.ok()?;
        let all = self
            .requests
            .iter()
            .any(|request| request.workflow.is_none())
            || self
                .last
                .as_ref()
                .is_none_or(|last| last.is_outdated(&setup, basis, began));
        if !has_measured || (!all && self.requests.is_empty()) {
            return Some(());
        }

        let is_asked = |at: &usize| {
            self.requests
                .iter()
                .any(|it| it.workflow.as_ref() == Some(&setup.workflows[*at].name))
        };
        let wanted = Vec::from_iter((0..setup.workflows.len()).filter(|at| all || is_asked(at)));
        let config = Arc::clone(setup.file_config());

        // Slow targets must not keep replaced zones in memory.
        let setup = Arc::downgrade(&{ setup });

        let agents = self.agents.get_or_insert_with(|| {
            let guards = config
                .store
                .etcd
                .clone()
                .map_or_else(Guards::default, |etcd| Guards::at(etcd, Arc::default()));
            Agents::new(Net::new()).guarded(guards)
        });
        let agents = &agents.with_proxy_of(&config);
        if all {
            self.stages = StageTests::default();
        }

        let stages = async {
            let readiness = test_workflows(weak, agents, &wanted, &mut self.stages).await?;
            weak.upgrade()?
                .ready(readiness.clone())
                .await
                .ok()
                .map(|()| readiness)
        };

        // Kubernetes objects can cause a test every second, which a provider of a channel would
        // take for abuse.
        let is_due = !self.requests.is_empty()
            || self.connected.as_ref().is_none_or(|(tested, due)| {
                tested.as_ptr() != Arc::as_ptr(&config) || began >= *due
            });
        let others = async {
            if is_due {
                Some(tokio::join!(
                    channels::connect(agents, &config),
                    doubt_about_store(&config)
                ))
            } else {
                None
            }
        };

        let (readiness, others) = tokio::join!(stages, others);
        let readiness = readiness?;
        if let Some((channels, store_doubt)) = others {
            self.connected = Some((Arc::downgrade(&config), began + EVERY));
            self.store_doubt = store_doubt;
            weak.upgrade()?
                .channels_tested(ChannelTest::Connection, channels)
                .await
                .ok()?;
        }

        self.log_changes(&readiness);
        let now = Clock.mono();
        if all {
            let pause = if readiness.iter().all(Readiness::is_ready) {
                EVERY
            } else {
                SOON
            };
            let by_size = (AFTER_CHANGE_EACH * wanted.len() as u32).min(pause);
            let earliest = now + now.since(began).clamp(AFTER_CHANGE, SOON).max(by_size);
            self.last = Some(LastTest {
                setup,
                basis,
                earliest,
                latest: now + pause,
            });
        }

        let tested = Tested {
            config: Arc::downgrade(&config),
            stages: Arc::new(self.stages.clone()),
            store_doubt: self.store_doubt.clone(),
            requests: std::mem::take(&mut self.requests),
        };
        rehearser.send(tested).await.ok()
    }

    /// Logs each workflow whose blockers have changed.
    fn log_changes(&mut self, readiness: &[Readiness]) {
        for of in readiness {
            let workflow = &of.workflow;
            let before = self.logged.remove(workflow);
            if of.is_ready() {
                if before.is_some() {
                    info!(
                        event = "workflow.ready",
                        %workflow,
                        "{workflow} could be carried out now"
                    );
                }
                continue;
            }

            let description = of.describe_blockers();
            if before.as_ref() != Some(&description) {
                warn!(
                    event = "workflow.not_ready",
                    %workflow,
                    "{workflow} could not be carried out now: {description}"
                );
            }

            self.logged.insert(workflow.clone(), description);
        }
    }
}

/// The reason if failed members leave etcd none to spare. The daemon uses one member, and does not
/// notice the others.
async fn doubt_about_store(config: &Config) -> Option<String> {
    let store = config
        .store
        .etcd
        .as_ref()
        .filter(|it| it.endpoints.len() > 1 && !config.workflows.is_empty())?;
    let failures = etcd::Client::failed_members(store).await;
    let first = failures.first()?;
    if 2 * (failures.len() + 1) < store.endpoints.len() {
        return None;
    }

    Some(format!(
        "etcd has no member to spare, and one may be in that region: {first}"
    ))
}

/// Tests the workflows at these positions. `None` if the daemon has ended.
async fn test_workflows(
    weak: &WeakHandle,
    agents: &Agents,
    positions: &[usize],
    tests: &mut StageTests,
) -> Option<Vec<Readiness>> {
    let mut readiness = Vec::new();
    let mut known = BTreeMap::new();
    for some in positions.chunks(PLANNED_AT_ONCE) {
        let some = some.to_vec();
        let plan = move |daemon: &Daemon, _: &_| {
            Vec::from_iter(some.iter().filter_map(|at| daemon.planner().prospect(*at)))
        };
        let prospects = weak.upgrade()?.query(plan).await.ok()?;
        for prospect in prospects {
            readiness.push(test_workflow(agents, prospect, &mut known, tests).await);
        }
    }

    Some(readiness)
}

/// Tests every stage of a workflow. `known` holds the stages tested already in this round.
async fn test_workflow(
    agents: &Agents,
    prospect: Prospect,
    known: &mut BTreeMap<String, Vec<ReadinessFinding>>,
    tests: &mut StageTests,
) -> Readiness {
    let mut findings = Vec::from_iter(prospect.plans.as_ref().err().map(ReadinessFinding::stops));
    let mut blockers = Vec::new();
    let plans = prospect.plans.unwrap_or_default();
    for (position, plan) in plans.iter().chain(&prospect.alternatives).enumerate() {
        for stage in plan.all_stages() {
            let found = match known.entry(needs(&stage.op)) {
                Entry::Occupied(found) => found.into_mut(),
                Entry::Vacant(new) => new.insert(agents.ready(&stage.op).await),
            };
            let takeovers = found.iter().find_map(|it| it.takeovers.as_deref());
            let is_ruled = takeovers.is_some();
            takeovers.inspect(|it| tests.add_takeovers(&stage.op, (*it).clone()));
            let blocker = found.iter().find(|it| {
                it.stops && it.to.as_deref().is_none_or(|to| to == plan.writer_target())
            });
            blockers.extend(blocker.map(|it| StageBlocker {
                from: plan.deactivate.clone(),
                to: plan.activate.clone(),
                stage: stage.name.clone(),
                what: it.what.clone(),
                is_ruled,
            }));
            for finding in found
                .iter()
                .filter(|it| it.takeovers.is_none() && position < plans.len())
            {
                // Stages that move the same database share its findings: list each only once.
                if !findings
                    .iter()
                    .any(|known| (&known.what, &known.to) == (&finding.what, &finding.to))
                {
                    findings.push(ReadinessFinding {
                        stage: stage.name.clone(),
                        ..finding.clone()
                    });
                }
            }
        }
    }

    tests.blockers.insert(prospect.workflow.clone(), blockers);
    Readiness::new(
        prospect.workflow,
        Clock.now().wall,
        findings,
        &prospect.targets,
    )
}

/// A key that is equal for stages that need the same things. A database is tested as a whole,
/// whichever way its writer moves.
fn needs(op: &Op) -> String {
    match op {
        Op::Database(op) => format!("database {}", op.cluster),
        Op::Remote(remote) => format!("agent {}: {}", remote.agent, needs(&remote.op)),
        _ => serde_json::json!(op).to_string(),
    }
}
