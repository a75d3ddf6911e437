//! What the engine knows for workflows that share databases and regions.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::Now;

use crate::engine::{Claim, Claimed, Engine};
use crate::obligation::Obligation;
use crate::trigger_mark::Mark;
use crate::{
    DatabaseUsers, ExecutionId, ExecutionView, Moved, ObligationView, OrderVerb, Plan, StageState,
};

/// The open execution of a workflow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenExecution<'a> {
    /// The id of the execution.
    pub id: &'a ExecutionId,
    /// Whether the execution waits for an operator.
    pub needs_operator: bool,
}

impl Engine {
    /// Confines the quarantine for the fences of these databases to their users.
    pub fn confine_quarantines(&mut self, users: &Arc<DatabaseUsers>) {
        self.database_users = Arc::clone(users);
    }

    /// The first obligation that quarantines a region. A quarantine that is confined to the users
    /// of a database counts only if `is_affected` is true for that database and its users.
    pub(super) fn quarantining_obligation(
        &self,
        region: &str,
        is_affected: impl Fn(&str, &BTreeSet<String>) -> bool,
    ) -> Option<&Obligation> {
        self.obligations
            .values()
            .filter(|obligation| obligation.owed.quarantines(region))
            .find(|obligation| match self.confinement(obligation) {
                Some((cluster, users)) => is_affected(cluster, users),
                None => true,
            })
    }

    /// The database of an obligation and the services that use it; `None` if the obligation's
    /// quarantine applies to all services.
    fn confinement(&self, obligation: &Obligation) -> Option<(&String, &BTreeSet<String>)> {
        let cluster = &obligation.owed.op.database()?.cluster;
        self.database_users.get_key_value(cluster)
    }

    /// Whether an open obligation quarantines a region for all services.
    pub fn owes(&self, region: &str) -> bool {
        self.quarantining_obligation(region, |_, _| false).is_some()
    }

    /// Whether an open obligation quarantines a region for the users of a database.
    pub fn is_quarantined_for(&self, region: &str, cluster: &str) -> bool {
        self.quarantining_obligation(region, |fenced_cluster, _| fenced_cluster == cluster)
            .is_some()
    }

    /// The obligation that keeps a service or some databases out of a region.
    pub fn barring_obligation(
        &self,
        region: &str,
        service: Option<&str>,
        clusters: &[&str],
        now: Now,
    ) -> Option<ObligationView> {
        let obligation = self.quarantining_obligation(region, |cluster, users| {
            clusters.contains(&cluster) || service.is_some_and(|service| users.contains(service))
        })?;
        Some(obligation.view(now))
    }

    /// The database and the region of each confined quarantine.
    pub fn confined_quarantines(&self) -> impl Iterator<Item = (&str, &str)> {
        self.obligations
            .values()
            .filter(|obligation| obligation.owed.within().is_none())
            .filter_map(|obligation| {
                let (cluster, _) = self.confinement(obligation)?;
                Some((cluster.as_str(), obligation.owed.region.as_str()))
            })
    }

    /// Whether this mark or a later one is stored.
    pub fn has_mark(&self, mark: &Mark) -> bool {
        self.ran(&mark.workflow, &mark.region)
            .is_some_and(|newest| newest >= mark.generation)
    }

    /// The open execution of a workflow.
    pub fn open_execution_of(&self, workflow: &str) -> Option<OpenExecution<'_>> {
        let execution = self.claimant(&Claimed::Workflow(workflow.to_owned()))?;
        let needs_operator = execution.is_on_hold() || execution.waits_for_operator();
        Some(OpenExecution {
            id: &execution.id,
            needs_operator,
        })
    }

    /// The workflow that holds a cluster and has yet to finish its promotion, and its plan once
    /// that is journaled.
    pub fn promoter(&self, cluster: &str) -> Option<(&str, Option<&Plan>)> {
        match self.claims.get(&Claimed::Cluster(cluster.to_owned()))? {
            Claim::Starting(workflow) => Some((workflow, None)),
            Claim::Execution(id) => {
                let execution = self.open_execution(id)?;
                if execution.planned_promotion(cluster)?.stage.is_settled() {
                    return None;
                }
                Some((&execution.plan.workflow, Some(&execution.plan)))
            }
        }
    }

    /// The last execution of a workflow that has ended.
    pub fn last_ended(&self, workflow: &str) -> Option<&ExecutionView> {
        self.last_ended_with(&Claimed::Workflow(workflow.to_owned()))
    }

    fn last_ended_with(&self, claimed: &Claimed) -> Option<&ExecutionView> {
        let number = self.last_ended.get(claimed)?;
        self.settled.get(number)
    }

    /// The last execution on a cluster, if an operator has cancelled it in order to prevent its
    /// promotion.
    pub fn refused_promotion(&self, cluster: &str) -> Option<&ExecutionView> {
        let view = self.last_ended_with(&Claimed::Cluster(cluster.to_owned()))?;

        let is_cancelled_by_operator = view.turns.iter().any(|turn| {
            matches!(turn.order, Some((OrderVerb::Cancel, _))) && turn.person().is_some()
        });
        let has_interrupted_promotion = view.stages.iter().any(|stage| {
            let is_interrupted = stage.attempts > 0 && stage.state != StageState::Applied;
            is_interrupted && (stage.agent == "database" || stage.agent == "approval")
        });

        (is_cancelled_by_operator && has_interrupted_promotion).then_some(view)
    }

    /// Records an execution as the last one that has ended, for its workflow and its clusters.
    pub(super) fn note_end(&mut self, number: u64, view: &ExecutionView) {
        let workflow = Claimed::Workflow(view.workflow.clone());
        self.last_ended.insert(workflow, number);

        for movement in &view.moves {
            if let Moved::Database(cluster) = &movement.what {
                let cluster = Claimed::Cluster(cluster.clone());
                self.last_ended.insert(cluster, number);
            }
        }
    }
}

impl Plan {
    /// Whether the plan changes roles in a database, or dials one of the services that use it.
    pub(super) fn uses_database(&self, cluster: &str, users: &BTreeSet<String>) -> bool {
        self.clusters().any(|changed| changed == cluster)
            || self.dialled().any(|service| users.contains(service))
    }
}
