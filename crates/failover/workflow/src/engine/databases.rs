//! What the engine knows about each database, and the fences that the daemon asks it to restore.

use pointsman_config::HostPort;

use super::observe::Due;
use super::{Claim, Claimed, Engine};
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::record::Owes;
use crate::stage::Phase;
use crate::subject::Subject;
use crate::{
    DatabaseNode, ExecutionId, ObligationId, OrderVerb, Owed, PlannedRejoin, Promotion, Token,
};

/// The open execution that holds a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Holder<'a> {
    /// The id of the execution.
    pub id: &'a ExecutionId,
    /// Whether the execution proceeds without an operator.
    pub runs: bool,
    /// A stage is changing roles in the cluster, or its obligations are not recorded yet.
    pub changes_roles: bool,
    /// A return has started the execution, so it does not move the writer.
    pub is_for_return: bool,
    /// The execution accepts the order `cancel`.
    pub may_be_cancelled: bool,
}

impl Engine {
    /// The last promotion of a cluster in the journal.
    pub fn last_promotion(&self, cluster: &str) -> Option<&Promotion> {
        self.promotions.get(cluster)
    }

    pub(super) fn note_promotion(&mut self, cluster: String, promotion: Promotion) {
        let number = promotion.execution.number();
        if self
            .promotions
            .get(&cluster)
            .is_none_or(|last| last.execution.number() <= number)
        {
            if self.promotions.get(&cluster) != Some(&promotion) {
                self.end_returns_before(&cluster, &promotion);
            }
            self.promotions.insert(cluster, promotion);
        }
    }

    /// The open execution that holds a cluster.
    pub fn holder(&self, cluster: &str) -> Option<Holder<'_>> {
        let Claim::Execution(id) = self.claims.get(&Claimed::Cluster(cluster.to_owned()))? else {
            return None;
        };

        let execution: &Execution = self.executions.get(&id.number()?)?;
        let proceeds = self.held.is_none() && self.disarmed.is_none() && !execution.held();
        let mut own = execution.stages.iter().filter(|it| {
            it.plan
                .op
                .database()
                .is_some_and(|op| op.cluster == cluster)
        });
        let changes_roles = own.any(|stage| match stage.phase {
            Phase::Running { .. } | Phase::Checking { .. } | Phase::Uncertain { .. } => true,
            Phase::Backoff { .. } => proceeds,
            _ => !stage.unfenced.is_empty(),
        });
        let may_be_cancelled = execution
            .may(&Subject::Execution(id.clone()), OrderVerb::Cancel)
            .is_ok();
        let is_for_return = execution.returned.is_some();
        Some(Holder {
            id,
            runs: proceeds && !execution.waits_for_operator(),
            changes_roles,
            is_for_return,
            may_be_cancelled,
        })
    }

    /// Whether the execution that holds a cluster has promoted a PostgreSQL server, and has yet to
    /// verify it.
    pub fn awaits_standbys(&self, cluster: &str) -> bool {
        let holder = self
            .holder(cluster)
            .and_then(|holder| self.executions.get(&holder.id.number()?));
        holder
            .into_iter()
            .flat_map(|execution| &execution.stages)
            .any(|stage| {
                let is_own = stage
                    .plan
                    .op
                    .database()
                    .is_some_and(|op| op.cluster == cluster && op.is_plain_postgres());
                is_own && stage.promotion.is_some() && !stage.is_settled()
            })
    }

    /// The rejoins that are stages of an open execution.
    pub fn rejoins_of(&self, execution: &ExecutionId, cluster: &str) -> Vec<PlannedRejoin> {
        let execution = execution
            .number()
            .and_then(|number| self.executions.get(&number));
        execution
            .map(|execution| execution.plan.rejoins(cluster))
            .unwrap_or_default()
    }

    /// The open obligation that restores synchronous replication in a cluster, and its server.
    pub fn restoration(&self, cluster: &str) -> Option<(ObligationId, &HostPort)> {
        let mut own = self
            .obligations
            .values()
            .filter(|open| is_of(&open.owed, cluster));
        own.find_map(|open| Some((open.id, &open.owed.restores()?.0)))
    }

    /// Retries those obligations now, because replication has changed.
    pub fn retry_restorations(&mut self, cluster: &str) {
        let own = self
            .obligations
            .values_mut()
            .filter(|open| is_of(&open.owed, cluster));
        own.filter(|open| open.owed.restores().is_some())
            .for_each(Obligation::nudge);
    }

    /// Whether role changes are armed.
    pub fn is_armed(&self) -> bool {
        self.disarmed.is_none()
    }

    /// The open obligation that covers a server.
    pub fn fence_owed(&self, cluster: &str, node: &DatabaseNode) -> Option<ObligationId> {
        self.obligations
            .values()
            .find(|open| covers(&open.owed, cluster, node))
            .map(|open| open.id)
    }

    /// Whether an obligation covers a server, or is about to be recorded.
    pub fn owes_fence(&self, cluster: &str, node: &DatabaseNode) -> bool {
        self.fence_owed(cluster, node).is_some()
            || self
                .late
                .iter()
                .any(|owes| covers(&owes.owed, cluster, node))
    }

    /// Retries the obligations that cover a server now, because the server is reachable again.
    pub fn retry_fences(&mut self, cluster: &str, node: &DatabaseNode) {
        for open in self
            .obligations
            .values_mut()
            .filter(|open| covers(&open.owed, cluster, node))
        {
            open.nudge();
        }
    }

    /// Opens an obligation on behalf of a stage, which may have ended. The obligation exists once
    /// its record is durable.
    pub fn owe(&mut self, of: Subject, owed: Owed) {
        let owes = Owes { of, owed };
        if !self.late.contains(&owes) {
            self.late.push(owes);
        }
    }

    /// Sets the promotion whose undone fences may be restored in a cluster. With `None`, or for
    /// another promotion, such obligations are withdrawn: they would quarantine a region that may
    /// be needed.
    pub fn allow_restoring(&mut self, cluster: &str, promotion: Option<Token>) {
        if self.restorable.get(cluster) != Some(&promotion) {
            self.restorable.insert(cluster.to_owned(), promotion);
        }
        let own = self
            .obligations
            .values_mut()
            .filter(|open| restores_in(&open.owed) == Some(cluster));
        own.for_each(|open| open.evaluate_at = Default::default());
    }

    /// When an obligation that restores a fence is due; `None` if it is another obligation.
    pub(super) fn restoring_due(&self, owed: &Owed) -> Option<Due> {
        let cluster = restores_in(owed)?;
        let promotion = owed.fence()?.promotion;
        let is_last = self
            .last_promotion(cluster)
            .is_none_or(|last| last.token == promotion);
        Some(match self.restorable.get(cluster) {
            // The servers have not been probed since this engine started.
            None => Due::Later,
            Some(allowed) if allowed.is_none() || *allowed != promotion || !is_last => Due::Never(
                format!("the fence in `{cluster}` may not be restored at present"),
            ),
            Some(_)
                if self
                    .holder(cluster)
                    .is_some_and(|holder| holder.changes_roles) =>
            {
                Due::Later
            }
            Some(_) => Due::Now,
        })
    }
}

/// The cluster in which an obligation restores a fence that was undone.
fn restores_in(owed: &Owed) -> Option<&str> {
    owed.fence()
        .filter(|fence| fence.undone)
        .and(owed.op.database())
        .map(|op| op.cluster.as_str())
}

fn is_of(owed: &Owed, cluster: &str) -> bool {
    owed.op.database().is_some_and(|op| op.cluster == cluster)
}

fn covers(owed: &Owed, cluster: &str, node: &DatabaseNode) -> bool {
    let Some(op) = owed.op.database().filter(|op| op.cluster == cluster) else {
        return false;
    };
    match owed.fence().and_then(|fence| fence.server.as_ref()) {
        Some(server) => *server == node.target.address,
        None => op.region == node.region,
    }
}

impl Owed {
    /// The server's region, if it is also the new writer's region. Such an obligation quarantines
    /// no region.
    pub fn within(&self) -> Option<&str> {
        self.fence()?.within.as_deref()
    }

    /// Whether the obligation keeps this region from serving.
    pub fn quarantines(&self, region: &str) -> bool {
        self.region == region && self.within().is_none()
    }
}
