//! Claims, which let only one execution at a time use a workflow or a cluster.

use std::collections::BTreeSet;

use super::{Claimed, Engine, Refusal};
use crate::execution::Execution;
use crate::{ExecutionId, Plan, Return};

/// What holds a workflow or a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Claim {
    /// An execution of this workflow that is not durable yet.
    Starting(String),
    /// An open execution.
    Execution(ExecutionId),
}

impl Claim {
    /// The id of the execution; `None` while its start is not durable.
    pub fn execution(&self) -> Option<&ExecutionId> {
        match self {
            Self::Starting(_) => None,
            Self::Execution(id) => Some(id),
        }
    }
}

/// The workflow and the clusters that an execution of a plan holds until it ends.
pub(super) fn claims_of(plan: &Plan, returned: Option<&Return>) -> Vec<Claimed> {
    let workflow = match returned {
        Some(returned) => Claimed::Return(plan.workflow.clone(), returned.region.clone()),
        None => Claimed::Workflow(plan.workflow.clone()),
    };
    let clusters: BTreeSet<&str> = plan.clusters().collect();

    let mut claims = vec![workflow];
    for cluster in clusters {
        claims.push(Claimed::Cluster(cluster.to_owned()));
    }

    claims
}

impl Engine {
    /// The open execution that holds exactly this workflow or cluster.
    pub(super) fn claimant(&self, claimed: &Claimed) -> Option<&Execution> {
        self.open_execution(self.claims.get(claimed)?.execution()?)
    }

    /// The claims that exclude a claim on `wanted`.
    ///
    /// The returns of different regions can share a workflow. A claim on the whole workflow
    /// conflicts with each of those returns.
    pub(super) fn conflicting_claims<'a>(
        &'a self,
        wanted: &'a Claimed,
    ) -> impl Iterator<Item = &'a Claim> {
        let on_same = self.claims.get(wanted);
        let on_whole_workflow = match wanted {
            Claimed::Return(workflow, _) => self.claims.get(&Claimed::Workflow(workflow.clone())),
            Claimed::Workflow(_) | Claimed::Cluster(_) => None,
        };
        let of_returns = match wanted {
            Claimed::Workflow(workflow) => Some(self.claims_of_returns(workflow)),
            Claimed::Return(..) | Claimed::Cluster(_) => None,
        };

        on_same
            .into_iter()
            .chain(on_whole_workflow)
            .chain(of_returns.into_iter().flatten())
    }

    /// The claims of all returns that a workflow runs for. They are adjacent in the map.
    fn claims_of_returns<'a>(&'a self, workflow: &'a str) -> impl Iterator<Item = &'a Claim> {
        let first = Claimed::Return(workflow.to_owned(), String::new());
        self.claims
            .range(first..)
            .map_while(move |(claimed, claim)| match claimed {
                Claimed::Return(name, _) if name == workflow => Some(claim),
                _ => None,
            })
    }

    /// The numbers of the executions that keep a plan from starting.
    pub(super) fn executions_blocking(&self, plan: &Plan) -> Vec<u64> {
        claims_of(plan, None)
            .iter()
            .flat_map(|wanted| self.conflicting_claims(wanted))
            .filter_map(|claim| claim.execution()?.number())
            .collect()
    }

    /// Checks that no execution holds any of these workflows and clusters.
    pub(super) fn check_unclaimed(
        &self,
        wanted: impl IntoIterator<Item = Claimed>,
    ) -> Result<(), Refusal> {
        for claimed in wanted {
            let Some(claim) = self.conflicting_claims(&claimed).next() else {
                continue;
            };

            let holder_name = match claim {
                Claim::Starting(workflow) => workflow.clone(),
                Claim::Execution(id) => id.to_string(),
            };
            let holder = claim.execution().and_then(|id| self.open_execution(id));
            return Err(Refusal::Busy {
                what: claimed,
                execution: holder_name,
                waits: holder.is_some_and(Execution::waits_for_operator),
            });
        }

        Ok(())
    }
}
