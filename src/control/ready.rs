//! Tests whether workflows could be carried out, outside the control loop and at a gentle pace, so that an
//! obstacle is known before a workflow starts.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tracing::{info, warn};

use super::handle::Handle;
use super::keys::Way;
use crate::agent::{Agents, Guards};
use crate::base::Mono;
use crate::decide::{Prospect, Setup};
use crate::io::{Clock, Net};
use crate::workflow::{Finding, Op, Plan, Readiness};

/// Time between two tests while all workflows are ready.
const EVERY: Duration = Duration::from_secs(60);
/// Time between two tests while an obstacle stands, so that an operator who removes it soon sees the effect.
const SOON: Duration = Duration::from_secs(15);
/// Until the first test: how often to look whether every check has been measured once.
const FIRST_LOOK_EVERY: Duration = Duration::from_millis(100);
/// After the first test: how often to look for a new configuration.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Tests workflows again and again until the daemon ends.
pub(super) async fn look_after(handle: Handle) {
    let way = Way::of(handle);
    let mut tried = Tried::default();
    while tried.round(&way).await.is_some() {
        let first = tried.last.is_none();
        tokio::time::sleep(if first { FIRST_LOOK_EVERY } else { LOOK_EVERY }).await;
    }
}

/// State kept from round to round.
#[derive(Default)]
struct Tried {
    agents: Option<Agents>,
    /// The setup tested last, and when it is due again.
    last: Option<(Weak<Setup>, Mono)>,
    /// The obstacles logged last, by workflow, so that each is logged once.
    told: BTreeMap<String, String>,
}

impl Tried {
    /// Tests all workflows if that is due. `None` if the daemon has ended.
    async fn round(&mut self, way: &Way) -> Option<()> {
        let now = Clock.mono();
        let waits = self.last.as_ref().filter(|(_, due)| now < *due).map(|(setup, _)| setup.clone());
        let handle = way.handle()?;
        let look = handle.look(move |daemon, running| {
            let setup = daemon.setup();
            let same = waits.is_some_and(|of| of.as_ptr() == Arc::as_ptr(setup));
            let due = !same && daemon.senses().first_round_over();
            due.then(|| Some((Arc::downgrade(setup), daemon.prospects(running.now)?))).flatten()
        });
        let Some((setup, prospects)) = look.await.ok()? else { return Some(()) };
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
            readiness.push(look_at(agents, prospect, &mut known).await);
        }
        self.tell(&readiness);
        let pause = if readiness.iter().all(Readiness::is_ready) { EVERY } else { SOON };
        self.last = Some((setup, Clock.mono() + pause));
        way.handle()?.ready(readiness).await.ok()
    }

    /// Logs each workflow whose obstacles have changed.
    fn tell(&mut self, readiness: &[Readiness]) {
        let before = std::mem::take(&mut self.told);
        for of in readiness {
            let workflow = &of.workflow;
            if of.is_ready() {
                if before.contains_key(workflow) {
                    info!(event = "workflow.ready", %workflow, "{workflow} could be carried out now");
                }
                continue;
            }
            let words = of.words();
            if before.get(workflow) != Some(&words) {
                warn!(event = "workflow.not_ready", %workflow, "{workflow} could not be carried out now: {words}");
            }
            self.told.insert(workflow.clone(), words);
        }
    }
}

/// Tests every stage of a workflow. `known` holds the stages tested already in this round.
async fn look_at(
    agents: &Agents,
    prospect: Prospect,
    known: &mut BTreeMap<String, Vec<Finding>>,
) -> Readiness {
    let mut findings: Vec<Finding> = Vec::new();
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
                    if !findings.iter().any(|known| known.what == finding.what) {
                        findings.push(Finding { stage: stage.name.clone(), ..finding.clone() });
                    }
                }
            }
        }
    }
    findings.sort_by_key(|finding| !finding.stops);
    Readiness { workflow: prospect.workflow, at: Clock.now().wall, findings }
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
