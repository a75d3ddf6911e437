//! Tests whether workflows could be carried out, outside the control loop: regularly, after changes, and when an
//! operator asks. One test runs at a time.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;

use pointsman_agent::{Agents, Guards};
use pointsman_base::Mono;
use pointsman_decide::{Prospect, ReadinessBasis, Setup};
use pointsman_io::{Clock, Net};
use pointsman_log::{info, warn};
use pointsman_workflow::{Finding, Op, Plan, Readiness};
use tokio::sync::{Mutex, mpsc};

use super::handle::{Handle, TestRequest, WeakHandle};

/// Time between two tests while all workflows are ready.
const EVERY: Duration = Duration::from_secs(60);
/// Time between two tests while there is an obstacle, so that an operator who removes it soon sees the effect.
const SOON: Duration = Duration::from_secs(15);
/// Least time between a test and one that a change causes. If a test takes longer than this, its duration counts.
const AFTER_CHANGE: Duration = Duration::from_secs(2);
/// Until the first test: how often to check whether every check has been measured once.
const FIRST_POLL_EVERY: Duration = Duration::from_millis(100);
/// After the first test: how often to check for changes.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// Most requests that are queued; further senders wait.
pub(super) const REQUESTS_MAX: usize = 64;

/// Tests workflows again and again until the daemon ends.
pub(super) async fn run(handle: Handle, requests: Arc<Mutex<mpsc::Receiver<TestRequest>>>) {
    let mut requests = requests.lock().await;
    let weak = WeakHandle::of(handle);
    let mut tester = Tester::default();
    while tester.round(&weak).await.is_some() {
        let pause = if tester.last.is_none() { FIRST_POLL_EVERY } else { POLL_EVERY };
        // All requests that arrived during a test share the next one.
        let _ = tokio::time::timeout(pause, requests.recv_many(&mut tester.requests, REQUESTS_MAX)).await;
        tester.requests.retain(|request| !request.done.is_closed());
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
    /// The obstacles logged last, by workflow, so that each is logged once.
    logged: BTreeMap<String, String>,
}

#[derive(Clone)]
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
            || now >= if basis == self.basis { self.latest } else { self.earliest }
    }
}

impl Tester {
    /// Tests all workflows if that is due, or else those that were asked for. `None` if the daemon has ended.
    async fn round(&mut self, weak: &WeakHandle) -> Option<()> {
        let (began, last) = (Clock.mono(), self.last.clone());
        let asked: Vec<Option<String>> =
            self.requests.iter().map(|request| request.workflow.clone()).collect();
        let handle = weak.upgrade()?;
        let query = handle.query(move |daemon, running| {
            let (setup, basis) = (daemon.setup(), daemon.planner().readiness_basis());
            let all = asked.contains(&None) || last.is_none_or(|last| last.is_outdated(setup, basis, began));
            let is_due = (all || !asked.is_empty()) && daemon.senses().first_round_over();
            let wanted = |workflow: &str| all || asked.iter().flatten().any(|name| name == workflow);
            is_due.then(|| {
                (Arc::downgrade(setup), all.then_some(basis), daemon.planner().prospects(wanted, running.now))
            })
        });
        let Some((setup, basis_of_all, prospects)) = query.await.ok()? else { return Some(()) };
        // Release the handle while targets are slow, or it would keep the channel open.
        drop(handle);
        let agents = self.agents.get_or_insert_with(|| {
            let etcd = setup.upgrade().and_then(|setup| setup.config.store.etcd.clone());
            let guards = etcd.map_or_else(Guards::default, |etcd| Guards::at(etcd, Arc::default()));
            Agents::new(Net::new()).guarded(guards)
        });
        let mut readiness = Vec::new();
        let mut known = BTreeMap::new();
        for prospect in prospects {
            readiness.push(test_workflow(agents, prospect, &mut known).await);
        }
        self.log_changes(&readiness);
        let now = Clock.mono();
        if let Some(basis) = basis_of_all {
            let pause = if readiness.iter().all(Readiness::is_ready) { EVERY } else { SOON };
            let earliest = now + now.since(began).clamp(AFTER_CHANGE, SOON);
            self.last = Some(LastTest { setup, basis, earliest, latest: now + pause });
        }
        weak.upgrade()?.ready(readiness).await.ok()?;
        for request in self.requests.drain(..) {
            // The operator may have stopped waiting.
            let _ = request.done.send(());
        }
        Some(())
    }

    /// Logs each workflow whose obstacles have changed.
    fn log_changes(&mut self, readiness: &[Readiness]) {
        for of in readiness {
            let workflow = &of.workflow;
            let before = self.logged.remove(workflow);
            if of.is_ready() {
                if before.is_some() {
                    info!(event = "workflow.ready", %workflow, "{workflow} could be carried out now");
                }
                continue;
            }
            let description = of.describe_obstacles();
            if before.as_ref() != Some(&description) {
                warn!(event = "workflow.not_ready", %workflow, "{workflow} could not be carried out now: {description}");
            }
            self.logged.insert(workflow.clone(), description);
        }
    }
}

/// Tests every stage of a workflow. `known` holds the stages tested already in this round.
async fn test_workflow(
    agents: &Agents,
    prospect: Prospect,
    known: &mut BTreeMap<String, Vec<Finding>>,
) -> Readiness {
    let mut findings = prospect.findings;
    match prospect.plans {
        Err(why) => findings.push(Finding::stops(why)),
        Ok(plans) => {
            for stage in plans.iter().flat_map(Plan::all_stages) {
                let found = match known.entry(needs(&stage.op)) {
                    Entry::Occupied(found) => found.into_mut(),
                    Entry::Vacant(new) => new.insert(agents.ready(&stage.op).await),
                };
                for finding in &*found {
                    // Stages that move the same database share its findings: list each only once.
                    if !findings.iter().any(|known| (&known.what, &known.to) == (&finding.what, &finding.to))
                    {
                        findings.push(Finding { stage: stage.name.clone(), ..finding.clone() });
                    }
                }
            }
        }
    }
    Readiness::new(prospect.workflow, Clock.now().wall, findings, &prospect.targets)
}

/// A key that is equal for stages that need the same things. A database is tested as a whole, whichever way its writer
/// moves.
fn needs(op: &Op) -> String {
    match op {
        Op::Database(op) => format!("database {}", op.cluster),
        Op::Remote(remote) => format!("agent {}: {}", remote.agent, needs(&remote.op)),
        _ => serde_json::json!(op).to_string(),
    }
}
