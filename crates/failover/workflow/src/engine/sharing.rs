//! What the engine knows for workflows that share databases and regions.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::Now;

use crate::engine::{Claim, Claimed, Engine};
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::trigger_mark::Mark;
use crate::{
    DatabaseUsers, ExecutionId, ExecutionView, Moved, ObligationView, OrderVerb, Plan, StageState,
};

impl Engine {
    /// Confines the quarantine for the fences of these databases to their users.
    pub fn confine_quarantines(&mut self, users: &Arc<DatabaseUsers>) {
        self.users = Arc::clone(users);
    }

    /// The first obligation that quarantines a whole region, or the users of a database for which
    /// `concerns` is true.
    pub(super) fn quarantine(
        &self,
        region: &str,
        concerns: impl Fn(&str, &BTreeSet<String>) -> bool,
    ) -> Option<&Obligation> {
        self.obligations
            .values()
            .filter(|open| open.owed.quarantines(region))
            .find(|open| {
                self.confinement(open)
                    .is_none_or(|(cluster, users)| concerns(cluster, users))
            })
    }

    fn confinement(&self, open: &Obligation) -> Option<(&String, &BTreeSet<String>)> {
        self.users.get_key_value(&open.owed.op.database()?.cluster)
    }

    /// Whether an open obligation quarantines a region for all services.
    pub fn owes(&self, region: &str) -> bool {
        self.quarantine(region, |_, _| false).is_some()
    }

    /// Whether an open obligation quarantines a region for the users of a database.
    pub fn owes_for(&self, region: &str, cluster: &str) -> bool {
        self.quarantine(region, |it, _| it == cluster).is_some()
    }

    /// The obligation that keeps a service or some databases out of a region.
    pub fn barring_obligation(
        &self,
        region: &str,
        service: Option<&str>,
        clusters: &[&str],
        now: Now,
    ) -> Option<ObligationView> {
        let open = self.quarantine(region, |it, users| {
            clusters.contains(&it) || service.is_some_and(|it| users.contains(it))
        })?;
        Some(open.view(now))
    }

    /// The database and the region of each confined quarantine.
    pub fn confined_quarantines(&self) -> impl Iterator<Item = (&str, &str)> {
        let open = self
            .obligations
            .values()
            .filter(|open| open.owed.within().is_none());
        open.filter_map(|open| {
            Some((
                self.confinement(open)?.0.as_str(),
                open.owed.region.as_str(),
            ))
        })
    }

    /// Whether this mark or a later one is stored.
    pub fn has_mark(&self, mark: &Mark) -> bool {
        self.ran(&mark.workflow, &mark.region) >= Some(mark.generation)
    }

    fn claimant(&self, what: &Claimed) -> Option<&Execution> {
        let Claim::Execution(id) = self.claims.get(what)? else {
            return None;
        };
        self.open_execution(id)
    }

    /// The open execution of a workflow, and whether it waits for an operator.
    pub fn open_of(&self, workflow: &str) -> Option<(&ExecutionId, bool)> {
        let execution = self.claimant(&Claimed::Workflow(workflow.to_owned()))?;
        Some((
            &execution.id,
            execution.held() || execution.waits_for_operator(),
        ))
    }

    /// The workflow that holds a cluster and has yet to finish its promotion, and its plan once
    /// that is journaled.
    pub fn promoter(&self, cluster: &str) -> Option<(&str, Option<&Plan>)> {
        match self.claims.get(&Claimed::Cluster(cluster.to_owned()))? {
            Claim::Starting(workflow) => Some((workflow, None)),
            Claim::Execution(id) => {
                let execution = self.open_execution(id)?;
                (!execution.promotion(cluster)?.0.is_settled())
                    .then_some((&execution.plan.workflow, Some(&execution.plan)))
            }
        }
    }

    /// The last execution of a workflow that has ended.
    pub fn last_ended(&self, workflow: &str) -> Option<&ExecutionView> {
        self.settled.get(
            self.last_ended
                .get(&Claimed::Workflow(workflow.to_owned()))?,
        )
    }

    /// The last execution on a cluster, if an operator has cancelled it in order to prevent its
    /// promotion.
    pub fn refused_promotion(&self, cluster: &str) -> Option<&ExecutionView> {
        let view = self
            .settled
            .get(self.last_ended.get(&Claimed::Cluster(cluster.to_owned()))?)?;
        let is_cancelled = view
            .turns
            .iter()
            .any(|it| matches!(it.order, Some((OrderVerb::Cancel, _))) && it.person().is_some());
        let mut unfinished = view
            .stages
            .iter()
            .filter(|it| it.attempts > 0 && it.state != StageState::Applied);
        (is_cancelled && unfinished.any(|it| it.agent == "database" || it.agent == "approval"))
            .then_some(view)
    }

    pub(super) fn note_end(&mut self, number: u64, view: &ExecutionView) {
        self.last_ended
            .insert(Claimed::Workflow(view.workflow.clone()), number);
        for each in &view.moves {
            if let Moved::Database(cluster) = &each.what {
                self.last_ended
                    .insert(Claimed::Cluster(cluster.clone()), number);
            }
        }
    }
}

impl Plan {
    pub(super) fn uses_database(&self, cluster: &str, users: &BTreeSet<String>) -> bool {
        self.clusters().any(|it| it == cluster) || self.dialled().any(|it| users.contains(it))
    }
}
