//! A completed promotion, as the journal records it.

use pointsman_config::HostPort;
use serde::{Deserialize, Serialize};

use super::execution::Execution;
use super::stage::{Phase, Settled};
use super::{DatabaseRole, ExecutionId, ExecutionView, Moved, PROMOTION, Token};

/// A completed promotion. Of one that release 0.1 has made, only the execution and the region are known.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Promotion {
    /// The execution that made it.
    pub execution: ExecutionId,
    /// Name of the stage.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stage: String,
    /// The region of the new writer.
    pub region: String,
    /// The server that was promoted; `None` under Patroni, which chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<HostPort>,
    /// The token under which the database records it; `None` if no agent has reported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
}

impl Promotion {
    /// Whether this is a later promotion of the same cluster. Executions hold a cluster one after the other.
    pub fn follows(&self, other: &Self) -> bool {
        match self.execution == other.execution {
            true => self.stage != other.stage,
            false => self.execution.number() > other.execution.number(),
        }
    }
}

impl Execution {
    /// The promotions that it has completed, in order, each with its cluster.
    pub(super) fn promotions(&self) -> Vec<(&str, Promotion)> {
        let done =
            self.main().filter(|it| matches!(it.phase, Phase::Settled(Settled::Applied | Settled::Vouched)));
        let mut done: Vec<_> = done.filter_map(|stage| Some((stage, stage.plan.op.database()?))).collect();
        done.retain(|(_, op)| op.role == DatabaseRole::Writer);
        done.sort_by_key(|(stage, _)| stage.ended);
        let each = done.into_iter().map(|(stage, op)| {
            let promotion = Promotion {
                execution: self.id.clone(),
                stage: stage.plan.name.clone(),
                region: op.region.clone(),
                server: op
                    .candidate()
                    .filter(|_| op.patroni.is_none())
                    .map(|node| node.target.address.clone()),
                token: stage.outputs.get(PROMOTION).and_then(|token| Token::parse(token)),
            };
            (op.cluster.as_str(), promotion)
        });
        each.collect()
    }
}

impl ExecutionView {
    /// The last promotion of each cluster that it has completed.
    pub(super) fn promotions(&self) -> impl Iterator<Item = (&str, Promotion)> {
        self.moves.iter().filter_map(|each| {
            let Moved::Database(cluster) = &each.what else { return None };
            let of_earlier_release = || {
                let (execution, region) = (self.id.clone(), each.done.and(each.to.first())?.clone());
                Some(Promotion { execution, stage: String::new(), region, server: None, token: None })
            };
            Some((cluster.as_str(), each.promotion.clone().or_else(of_earlier_release)?))
        })
    }
}
