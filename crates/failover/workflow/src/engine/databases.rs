//! What the engine knows about each database, and the fences that the daemon asks it to restore.

use pointsman_config::HostPort;

use super::due::Due;
use super::{Claimed, Engine};
use crate::execution::Execution;
use crate::record::{Owes, Record};
use crate::stage::{Phase, Stage};
use crate::subject::Subject;
use crate::{
    DatabaseNode, ExecutionId, ObligationId, Op, OrderVerb, Owed, PlannedRejoin, Promotion, Token,
};

/// Takes the place of an execution in the obligation that a promotion by hand leaves.
const BY_HAND: &str = "manual";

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

    /// Records a promotion as the cluster's last one, unless a later execution has made another.
    pub(super) fn note_promotion(&mut self, cluster: String, promotion: Promotion) {
        if let Some(last) = self.promotions.get(&cluster)
            && (*last == promotion || last.execution.number() > promotion.execution.number())
        {
            return;
        }

        self.end_executions_outdated_by(&cluster, &promotion);
        self.promotions.insert(cluster, promotion);
    }

    /// The open execution that holds a cluster.
    pub fn holder(&self, cluster: &str) -> Option<Holder<'_>> {
        let execution = self.cluster_claimant(cluster)?;
        let may_attempt = self.allows_all_work() && !execution.is_on_hold();

        let changes_roles = stages_in_cluster(execution, cluster).any(|stage| match stage.phase {
            Phase::Running { .. } | Phase::Checking { .. } | Phase::Uncertain { .. } => true,
            Phase::Backoff { .. } => may_attempt,
            _ => !stage.unrecorded_obligations.is_empty(),
        });
        let cancellation = execution.check_order(&execution.subject(), OrderVerb::Cancel);

        Some(Holder {
            id: &execution.id,
            runs: may_attempt && !execution.waits_for_operator(),
            changes_roles,
            is_for_return: execution.returned.is_some(),
            may_be_cancelled: cancellation.is_ok(),
        })
    }

    fn cluster_claimant(&self, cluster: &str) -> Option<&Execution> {
        self.claimant(&Claimed::Cluster(cluster.to_owned()))
    }

    /// Whether the execution that holds a cluster has promoted a PostgreSQL server, and has yet to
    /// verify it.
    pub fn awaits_standbys(&self, cluster: &str) -> bool {
        let Some(execution) = self.cluster_claimant(cluster) else {
            return false;
        };

        stages_in_cluster(execution, cluster).any(|stage| {
            let is_postgres = stage
                .plan
                .op
                .database()
                .is_some_and(|op| op.is_plain_postgres());
            is_postgres && stage.promotion_token.is_some() && !stage.is_settled()
        })
    }

    /// The rejoins that are stages of an open execution.
    pub fn rejoins_of(&self, execution: &ExecutionId, cluster: &str) -> Vec<PlannedRejoin> {
        match self.execution_with_number_of(execution) {
            Some(execution) => execution.plan.rejoins(cluster),
            None => Vec::new(),
        }
    }

    /// The open obligation that restores synchronous replication in a cluster, and its server.
    pub fn restoration(&self, cluster: &str) -> Option<(ObligationId, &HostPort)> {
        for obligation in self.obligations.values() {
            if acts_on_cluster(&obligation.owed.op, cluster)
                && let Some((server, _)) = obligation.owed.restores()
            {
                return Some((obligation.id, server));
            }
        }

        None
    }

    /// Retries the obligations that restore synchronous replication in a cluster now, because its
    /// replication has changed.
    pub fn retry_restorations(&mut self, cluster: &str) {
        for obligation in self.obligations.values_mut() {
            let owed = &obligation.owed;
            if acts_on_cluster(&owed.op, cluster) && owed.restores().is_some() {
                obligation.retry_now();
            }
        }
    }

    /// The open obligation that covers a server.
    pub fn fence_owed(&self, cluster: &str, node: &DatabaseNode) -> Option<ObligationId> {
        self.obligations
            .values()
            .find(|obligation| covers_server(&obligation.owed, cluster, node))
            .map(|obligation| obligation.id)
    }

    /// Whether an obligation covers a server, or is about to be recorded.
    pub fn owes_fence(&self, cluster: &str, node: &DatabaseNode) -> bool {
        self.fence_owed(cluster, node).is_some()
            || self
                .pending_obligations
                .iter()
                .any(|owes| covers_server(&owes.owed, cluster, node))
    }

    /// Retries the obligations that cover a server now, because the server is reachable again.
    pub fn retry_fences(&mut self, cluster: &str, node: &DatabaseNode) {
        for obligation in self.obligations.values_mut() {
            if covers_server(&obligation.owed, cluster, node) {
                obligation.retry_now();
            }
        }
    }

    /// Opens an obligation on behalf of a stage, which may have ended. The obligation exists once
    /// its record is durable.
    pub fn owe(&mut self, stage: Subject, owed: Owed) {
        let owes = Owes { of: stage, owed };
        if !self.pending_obligations.contains(&owes) {
            self.pending_obligations.push(owes);
        }
    }

    /// Opens an obligation that reopens a restarted writer. It belongs to no execution, so its
    /// records name one that has no number.
    pub fn reopen(&mut self, owed: Owed) {
        let origin = Subject::Stage {
            execution: ExecutionId("restart".to_owned()),
            stage: "reopen".to_owned(),
        };
        self.owe(origin, owed);
    }

    /// Opens an obligation to fence a writer that a promotion by hand has replaced. It belongs to no
    /// execution either.
    pub fn fence_after_promotion_by_hand(&mut self, owed: Owed) {
        let origin = Subject::Stage {
            execution: ExecutionId(BY_HAND.to_owned()),
            stage: "promote".to_owned(),
        };
        self.owe(origin, owed);
    }

    /// The open obligation that covers a server, if a promotion by hand has left it.
    pub fn fence_owed_by_hand(&self, cluster: &str, node: &DatabaseNode) -> Option<ObligationId> {
        let id = self.fence_owed(cluster, node)?;
        (self.obligations.get(&id)?.execution.0 == BY_HAND).then_some(id)
    }

    /// Whether an obligation reopens the writer of a cluster, or is about to be recorded.
    pub fn is_reopening(&self, cluster: &str) -> bool {
        let pending = self.pending_obligations.iter().map(|owes| &owes.owed);
        let being_stored = self
            .batch
            .iter()
            .flatten()
            .filter_map(|batched| Record::opened_obligation(&batched.record));
        let open = self.obligations.values().map(|obligation| &obligation.owed);

        pending
            .chain(being_stored)
            .chain(open)
            .any(|owed| owed.reopened_cluster() == Some(cluster))
    }

    /// When an obligation that reopens a writer is due; `None` for any other obligation.
    pub(super) fn reopening_due(&self, owed: &Owed) -> Option<Due> {
        let cluster = owed.reopened_cluster()?;

        // An execution may have started while the obligation was being stored. The obligation's
        // call would present a newer token, and so make the execution's attempt stale.
        Some(match self.holder(cluster) {
            Some(holder) => Due::Never(format!(
                "the primary of `{cluster}` is not reopened, because {} has started",
                holder.id
            )),
            None => Due::Now,
        })
    }

    /// Sets the promotion whose undone fences may be restored in a cluster. With `None`, or for
    /// another promotion, such obligations are withdrawn: they would quarantine a region that may
    /// be needed.
    pub fn allow_restoring(&mut self, cluster: &str, promotion: Option<Token>) {
        if self.restorable.get(cluster) != Some(&promotion) {
            self.restorable.insert(cluster.to_owned(), promotion);
        }

        for obligation in self.obligations.values_mut() {
            if cluster_of_undone_fence(&obligation.owed) == Some(cluster) {
                obligation.request_evaluation();
            }
        }
    }

    /// When an obligation that restores an undone fence is due; `None` for any other obligation.
    pub(super) fn undone_fence_due(&self, owed: &Owed) -> Option<Due> {
        let cluster = cluster_of_undone_fence(owed)?;
        let promotion = owed.fence()?.promotion;

        // The daemon sets this entry once it has probed the servers after the engine's start.
        let Some(&restorable) = self.restorable.get(cluster) else {
            return Some(Due::Later);
        };

        let is_allowed = restorable.is_some() && restorable == promotion;
        let is_last_promotion = self
            .last_promotion(cluster)
            .is_none_or(|last| last.token == promotion);
        if !is_allowed || !is_last_promotion {
            let why = format!("the fence in `{cluster}` may not be restored at present");
            return Some(Due::Never(why));
        }

        if self
            .holder(cluster)
            .is_some_and(|holder| holder.changes_roles)
        {
            return Some(Due::Later);
        }

        Some(Due::Now)
    }
}

/// The stages of an execution that change roles in a cluster.
fn stages_in_cluster<'a>(
    execution: &'a Execution,
    cluster: &'a str,
) -> impl Iterator<Item = &'a Stage> {
    execution
        .stages
        .iter()
        .filter(|stage| acts_on_cluster(&stage.plan.op, cluster))
}

fn acts_on_cluster(op: &Op, cluster: &str) -> bool {
    op.database().is_some_and(|op| op.cluster == cluster)
}

/// The cluster in which an obligation restores a fence that was undone.
fn cluster_of_undone_fence(owed: &Owed) -> Option<&str> {
    if !owed.fence()?.undone {
        return None;
    }
    Some(&owed.op.database()?.cluster)
}

/// Whether an obligation fences this server. An obligation that names no server covers its whole
/// region.
fn covers_server(owed: &Owed, cluster: &str, node: &DatabaseNode) -> bool {
    let Some(op) = owed.op.database().filter(|op| op.cluster == cluster) else {
        return false;
    };

    match owed.fence().and_then(|fence| fence.server.as_ref()) {
        Some(server) => *server == node.target.address,
        None => op.region == node.region,
    }
}

impl Owed {
    /// The region of the obligation's server, if that is also the new writer's region. Such an
    /// obligation quarantines no region.
    pub fn within(&self) -> Option<&str> {
        self.fence()?.within.as_deref()
    }

    /// Whether the obligation keeps this region from serving.
    pub fn quarantines(&self, region: &str) -> bool {
        self.region == region && self.within().is_none()
    }
}
