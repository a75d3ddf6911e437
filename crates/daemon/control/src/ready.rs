//! Tests whether workflows could be carried out, outside the control loop: regularly, after
//! changes, and when an operator asks. One test runs at a time, and `rehearsals` continues from its
//! results.

mod stages;
mod store_doubt;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use pointsman_agent::{Agents, Guards};
use pointsman_base::Mono;
use pointsman_config::Config;
use pointsman_decide::{ChannelTest, Daemon, ReadinessBasis, Setup};
use pointsman_io::{Clock, Net, is_withheld};
use pointsman_log::{info, warn};
use pointsman_workflow::{Readiness, StageTests};
use tokio::sync::{Mutex, mpsc};

use self::stages::test_workflows;
use self::store_doubt::StoreDoubt;
use super::channels;
use super::handle::{Handle, TestRequest, WeakHandle};
use super::rehearsals::{self, TestResults};

/// Time between two tests while all workflows are ready.
const INTERVAL_WHEN_READY: Duration = Duration::from_secs(60);
/// Time between two tests while there is a blocker, so that an operator who removes it soon sees
/// the effect.
const INTERVAL_WHEN_BLOCKED: Duration = Duration::from_secs(15);
/// Least pause before a test that a change causes. After a test that took longer than this, the
/// pause is as long as that test, up to [`INTERVAL_WHEN_BLOCKED`].
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The least pause also grows by this much for each workflow, so that an evacuation of thousands of
/// workflows does not keep the tests running.
const PAUSE_PER_WORKFLOW: Duration = Duration::from_millis(25);
/// Until the first test: how often to check whether every check has been measured once.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(100);
/// After the first test: how often to check for changes.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Most requests that are queued; further senders wait.
pub(super) const REQUESTS_MAX: usize = 64;

/// Tests workflows and rehearses outages until the daemon ends.
pub(super) async fn run(handle: Handle, requests: Arc<Mutex<mpsc::Receiver<TestRequest>>>) {
    let mut requests = requests.lock().await;
    let weak = WeakHandle::of(handle);
    let (to_rehearsals, results) = mpsc::channel(1);

    tokio::select! {
        () = run_tests(&weak, &mut requests, &to_rehearsals) => {}
        _ = rehearsals::run(&weak, results) => {}
    }
}

/// Runs each test that is due or requested, until the daemon ends.
async fn run_tests(
    weak: &WeakHandle,
    requests: &mut mpsc::Receiver<TestRequest>,
    to_rehearsals: &mpsc::Sender<TestResults>,
) {
    let mut tester = Tester::default();
    while tester.round(weak, to_rehearsals).await.is_some() {
        let pause = if tester.last_full_test.is_none() {
            FIRST_POLL_EVERY
        } else {
            POLL_EVERY
        };

        // A request ends the pause. All requests that arrived during a test share the next test.
        let receive = requests.recv_many(&mut tester.requests, REQUESTS_MAX);
        let _ = tokio::time::timeout(pause, receive).await;

        // Drop the requests of operators who have stopped waiting.
        tester.requests.retain(|request| !request.done.is_closed());
    }
}

/// State kept from round to round.
#[derive(Default)]
struct Tester {
    /// Created by the first test.
    agents: Option<Agents>,
    last_full_test: Option<FullTest>,
    /// Requests that wait for the next test.
    requests: Vec<TestRequest>,
    /// The blockers logged last, by workflow, so that each is logged once.
    logged_blockers: BTreeMap<String, String>,
    stages: StageTests,
    last_connection_test: Option<ConnectionTest>,
    store_doubt: StoreDoubt,
}

/// What a round reads from the control loop to decide whether to test.
struct Snapshot {
    setup: Arc<Setup>,
    basis: ReadinessBasis,
    /// Whether every check has been measured once.
    is_first_round_over: bool,
}

impl Snapshot {
    fn of(daemon: &Daemon) -> Self {
        Self {
            setup: Arc::clone(daemon.setup()),
            basis: daemon.planner().readiness_basis(),
            is_first_round_over: daemon.health_tracker().first_round_over(),
        }
    }
}

/// A completed test of all workflows.
struct FullTest {
    setup: Weak<Setup>,
    basis: ReadinessBasis,
    /// When the next test is due if the basis has changed.
    due_if_changed: Mono,
    /// When the next test is due otherwise.
    due_if_unchanged: Mono,
}

impl FullTest {
    /// Whether all workflows must be tested again. A new setup is tested at once.
    fn is_outdated(&self, setup: &Arc<Setup>, basis: ReadinessBasis, now: Mono) -> bool {
        if self.setup.as_ptr() != Arc::as_ptr(setup) {
            return true;
        }

        if basis == self.basis {
            now >= self.due_if_unchanged
        } else {
            now >= self.due_if_changed
        }
    }
}

/// A completed test of the connections to the notification channels and to the members of etcd.
struct ConnectionTest {
    /// The configuration files that were tested, without the services of Kubernetes objects.
    config: Weak<Config>,
    due_again_at: Mono,
}

impl Tester {
    /// Tests all workflows if that is due, or else those that operators have requested. `None` if
    /// the daemon has ended.
    async fn round(
        &mut self,
        weak: &WeakHandle,
        to_rehearsals: &mpsc::Sender<TestResults>,
    ) -> Option<()> {
        let began = Clock.mono();
        let Snapshot {
            setup,
            basis,
            is_first_round_over,
        } = weak
            .upgrade()?
            .query(|daemon, _| Snapshot::of(daemon))
            .await
            .ok()?;

        let is_full_test = self.is_full_test_due(&setup, basis, began);
        let has_work = is_full_test || !self.requests.is_empty();
        if !is_first_round_over {
            return Some(());
        }
        if !has_work {
            let config = Arc::clone(setup.file_config());
            drop(setup);
            if self.store_doubt.follow_up(&config, began).await {
                return to_rehearsals.send(self.take_results(&config)).await.ok();
            }
            return Some(());
        }
        if is_witness_without_secrets(&setup.config) {
            self.requests.clear();
            return Some(());
        }

        let positions: Vec<usize> = (0..setup.workflows.len())
            .filter(|position| is_full_test || self.is_requested(&setup.workflows[*position].name))
            .collect();
        let config = Arc::clone(setup.file_config());

        // Release the setup, so that slow targets do not keep replaced zones in memory.
        let tested_setup = Arc::downgrade(&setup);
        drop(setup);

        if is_full_test {
            self.stages = StageTests::default();
        }
        let readiness = self
            .test_and_report(weak, &config, &positions, began)
            .await?;
        self.log_changes(&readiness);

        if is_full_test {
            let now = Clock.mono();
            let interval = if readiness.iter().all(Readiness::is_ready) {
                INTERVAL_WHEN_READY
            } else {
                INTERVAL_WHEN_BLOCKED
            };
            self.last_full_test = Some(FullTest {
                setup: tested_setup,
                basis,
                due_if_changed: now + least_pause(now.since(began), positions.len(), interval),
                due_if_unchanged: now + interval,
            });
        }

        to_rehearsals.send(self.take_results(&config)).await.ok()
    }

    /// The newest results, with the requests that they answer.
    fn take_results(&mut self, config: &Arc<Config>) -> TestResults {
        TestResults {
            config: Arc::downgrade(config),
            stages: Arc::new(self.stages.clone()),
            store_doubt: self.store_doubt.reason(),
            requests: std::mem::take(&mut self.requests),
        }
    }

    /// Whether an operator has requested a test of all workflows, or the last one is outdated.
    fn is_full_test_due(&self, setup: &Arc<Setup>, basis: ReadinessBasis, now: Mono) -> bool {
        if self
            .requests
            .iter()
            .any(|request| request.workflow.is_none())
        {
            return true;
        }

        match &self.last_full_test {
            Some(last) => last.is_outdated(setup, basis, now),
            None => true,
        }
    }

    /// Whether an operator has requested a test of this workflow by name.
    fn is_requested(&self, workflow: &str) -> bool {
        self.requests
            .iter()
            .any(|request| request.workflow.as_deref() == Some(workflow))
    }

    /// Whether to test the channels and etcd along with the workflows. Not every round does,
    /// because Kubernetes objects can cause a round every second, and the provider of a channel
    /// would treat so many connections as abuse.
    fn is_connection_test_due(&self, config: &Arc<Config>, now: Mono) -> bool {
        if !self.requests.is_empty() {
            return true;
        }

        match &self.last_connection_test {
            Some(last) => last.config.as_ptr() != Arc::as_ptr(config) || now >= last.due_again_at,
            None => true,
        }
    }

    /// Tests the workflows at these positions, and in parallel the connections if that is due.
    /// Reports the results to the control loop. `None` if the daemon has ended.
    async fn test_and_report(
        &mut self,
        weak: &WeakHandle,
        config: &Arc<Config>,
        positions: &[usize],
        began: Mono,
    ) -> Option<Vec<Readiness>> {
        let agents = self.agents.get_or_insert_with(|| new_agents(config));
        let agents = &agents.with_proxy_of(config);
        let tests_connections = self.is_connection_test_due(config, began);

        let workflow_test = async {
            let readiness = test_workflows(weak, agents, positions, &mut self.stages).await?;
            weak.upgrade()?
                .report_readiness(readiness.clone())
                .await
                .ok()?;
            Some(readiness)
        };
        let connection_test = async {
            if !tests_connections {
                return None;
            }
            Some(tokio::join!(
                channels::test_connections(agents, config),
                StoreDoubt::test(config)
            ))
        };
        let (readiness, connections) = tokio::join!(workflow_test, connection_test);
        let readiness = readiness?;

        if let Some((channels, store_doubt)) = connections {
            self.last_connection_test = Some(ConnectionTest {
                config: Arc::downgrade(config),
                due_again_at: began + INTERVAL_WHEN_READY,
            });
            self.store_doubt = store_doubt;
            weak.upgrade()?
                .report_channel_test(ChannelTest::Connection, channels)
                .await
                .ok()?;
        }

        Some(readiness)
    }

    /// Logs each workflow whose blockers have changed.
    fn log_changes(&mut self, results: &[Readiness]) {
        for readiness in results {
            let workflow = &readiness.workflow;
            let logged_before = self.logged_blockers.remove(workflow);
            if readiness.is_ready() {
                if logged_before.is_some() {
                    info!(
                        event = "workflow.ready",
                        %workflow,
                        "{workflow} could be carried out now"
                    );
                }
                continue;
            }

            let description = readiness.describe_blockers();
            if logged_before.as_ref() != Some(&description) {
                warn!(
                    event = "workflow.not_ready",
                    %workflow,
                    "{workflow} could not be carried out now: {description}"
                );
            }

            self.logged_blockers.insert(workflow.clone(), description);
        }
    }
}

/// Whether this site is a witness that was not given the secrets of the workflows. It runs none, and
/// its tests could only report the missing secrets.
fn is_witness_without_secrets(config: &Config) -> bool {
    config.secrets.iter().any(|it| is_withheld(config, it))
}

fn new_agents(config: &Config) -> Agents {
    let guards = match &config.store.etcd {
        Some(etcd) => Guards::at(etcd.clone(), Arc::default()),
        None => Guards::default(),
    };
    Agents::new(Net::new()).guarded(guards)
}

/// The least pause after a full test, before a change may cause the next one. Slow tests and many
/// workflows lengthen the pause, but not beyond the regular `interval`.
fn least_pause(test_duration: Duration, workflow_count: usize, interval: Duration) -> Duration {
    let by_count = (PAUSE_PER_WORKFLOW * workflow_count as u32).min(interval);
    let by_duration = test_duration.clamp(PAUSE_MIN, INTERVAL_WHEN_BLOCKED);
    by_duration.max(by_count)
}
