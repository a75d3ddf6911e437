//! Plans workflows, and asks the agents whether each stage could be carried out now.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use pointsman_agent::Agents;
use pointsman_decide::{Daemon, Prospect};
use pointsman_io::Clock;
use pointsman_workflow::{Op, Readiness, ReadinessFinding, StageBlocker, StageTests};

use crate::handle::{Running, WeakHandle};

/// Most workflows that one query plans. The query runs inside the control loop, so a flip may have
/// to wait for it.
const PLANNED_AT_ONCE: usize = 10;

/// The findings of the operations that this round has already tested, by [`cache_key`].
type FindingCache = BTreeMap<String, Vec<ReadinessFinding>>;

/// Tests the workflows at these positions, and adds what rehearsals need to `tests`. `None` if the
/// daemon has ended.
pub(super) async fn test_workflows(
    weak: &WeakHandle,
    agents: &Agents,
    positions: &[usize],
    tests: &mut StageTests,
) -> Option<Vec<Readiness>> {
    let mut readiness = Vec::new();
    let mut cache = FindingCache::new();
    for batch in positions.chunks(PLANNED_AT_ONCE) {
        let batch = batch.to_vec();
        let plan_batch = move |daemon: &Daemon, _: &Running| -> Vec<Prospect> {
            batch
                .iter()
                .filter_map(|position| daemon.planner().prospect(*position))
                .collect()
        };
        let prospects = weak.upgrade()?.query(plan_batch).await.ok()?;

        for prospect in prospects {
            readiness.push(test_workflow(agents, prospect, &mut cache, tests).await);
        }
    }

    Some(readiness)
}

/// Tests every stage in every plan of a workflow.
async fn test_workflow(
    agents: &Agents,
    prospect: Prospect,
    cache: &mut FindingCache,
    tests: &mut StageTests,
) -> Readiness {
    let mut findings = Vec::new();
    let plans = match prospect.plans {
        Ok(plans) => plans,
        Err(why) => {
            findings.push(ReadinessFinding::stops(&why));
            Vec::new()
        }
    };

    let mut blockers = Vec::new();
    for (position, plan) in plans.iter().chain(&prospect.alternatives).enumerate() {
        // Only rehearsals use the tests of alternative plans, so their findings are not shown.
        let is_alternative = position >= plans.len();

        for stage in plan.all_stages() {
            let stage_findings = test_op(agents, &stage.op, cache).await;

            let takeovers = stage_findings
                .iter()
                .find_map(|finding| finding.takeovers.as_deref());
            if let Some(takeovers) = takeovers {
                tests.add_takeovers(&stage.op, takeovers.clone());
            }

            if let Some(finding) = first_blocker(stage_findings, plan.writer_target()) {
                blockers.push(StageBlocker {
                    from: plan.deactivate.clone(),
                    to: plan.activate.clone(),
                    stage: stage.name.clone(),
                    what: finding.what.clone(),
                    has_takeovers: takeovers.is_some(),
                });
            }

            if !is_alternative {
                add_new_findings(&mut findings, &stage.name, stage_findings);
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

/// Asks the agent of an operation for its findings, unless this round has done so already.
async fn test_op<'a>(
    agents: &Agents,
    op: &Op,
    cache: &'a mut FindingCache,
) -> &'a [ReadinessFinding] {
    match cache.entry(cache_key(op)) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => entry.insert(agents.ready(op).await),
    }
}

/// The first finding that would stop a move to the region `target`.
fn first_blocker<'a>(
    findings: &'a [ReadinessFinding],
    target: &str,
) -> Option<&'a ReadinessFinding> {
    findings.iter().find(|finding| {
        let concerns_target = finding.to.as_deref().is_none_or(|region| region == target);
        finding.stops && concerns_target
    })
}

/// Adds the findings of a stage to those that are shown for its workflow. Stages that move the same
/// database share their findings, so each finding is listed only for the first stage that has it.
fn add_new_findings(shown: &mut Vec<ReadinessFinding>, stage: &str, findings: &[ReadinessFinding]) {
    for finding in findings {
        let is_only_for_rehearsals = finding.takeovers.is_some();
        let is_listed = shown
            .iter()
            .any(|listed| listed.what == finding.what && listed.to == finding.to);
        if is_only_for_rehearsals || is_listed {
            continue;
        }

        shown.push(ReadinessFinding {
            stage: stage.to_owned(),
            ..finding.clone()
        });
    }
}

/// A key that is equal for operations that need the same test. A database is tested as a whole,
/// whichever way its writer moves.
fn cache_key(op: &Op) -> String {
    match op {
        Op::Database(op) => format!("database {}", op.cluster),
        Op::Remote(remote) => format!("agent {}: {}", remote.agent, cache_key(&remote.op)),
        _ => serde_json::json!(op).to_string(),
    }
}
