//! Keeps the lost transactions that agents have counted, and reports them.
//!
//! A count often comes from an obligation, long after its execution has ended. The journal does not
//! read settled obligations back, so the counts have state keys of their own.

mod collect;

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use pointsman_store_protocol::LOSSES;
use pointsman_workflow::{
    Call, CountedLoss, DatabaseOp, DatabaseRole, ExecutionId, ExecutionView, LOST_AT_LEAST,
    LOST_TRANSACTIONS,
};
use serde_json::Value;

use crate::storage::map::{StateChange, Stored};

/// Maximum number of counts that are kept for one execution, and of executions with counts. The
/// oldest are dropped.
const COUNTS_MAX: usize = 32;
const EXECUTIONS_MAX: usize = 1000;
/// Maximum number of characters that are kept of an agent's text.
const DETAIL_MAX: usize = 2048;
/// The outputs with which a promotion estimates its loss, and their units.
const ESTIMATES: [(&str, &str); 3] = [
    ("lost_transactions_at_least", "transactions"),
    ("lost_bytes_at_least", "bytes of log"),
    ("lost_seconds_at_least", "s of writes"),
];

#[derive(Debug)]
pub(super) struct Losses {
    counted: Stored<Vec<CountedLoss>>,
    /// Outcomes with a count or an estimate that have not been reported yet.
    heard: Vec<Heard>,
}

#[derive(Debug)]
struct Heard {
    call: Call,
    detail: String,
    outputs: BTreeMap<String, String>,
}

/// A loss to be logged and sent to the channels.
#[derive(Debug)]
struct LossMessage {
    incident: String,
    message: String,
    /// Nothing is known to be lost.
    harmless: bool,
}

impl Losses {
    pub(super) fn read(state: &BTreeMap<String, Value>) -> Self {
        Self {
            counted: Stored::read(LOSSES, state),
            heard: Vec::new(),
        }
    }

    pub(super) fn follow(&mut self, key: &str, text: Option<&str>) {
        self.counted.follow(key, text);
    }

    pub(super) fn take_changes(&mut self) -> Vec<StateChange> {
        self.counted.take_changes()
    }

    fn add_to(&self, views: &mut [ExecutionView]) {
        for view in views {
            view.losses = self.counted.get(&view.id.0).cloned().unwrap_or_default();
        }
    }

    /// Keeps a count; returns `false` if it repeats an earlier one.
    fn keep(&mut self, execution: &ExecutionId, loss: CountedLoss) -> bool {
        let mut counts = self.counted.get(&execution.0).cloned().unwrap_or_default();
        if counts.iter().any(|earlier| loss.repeats(earlier)) {
            return false;
        }

        counts.push(loss);
        counts.drain(..counts.len().saturating_sub(COUNTS_MAX));
        self.counted.set(&execution.0, Some(counts));
        if self.counted.iter().count() > EXECUTIONS_MAX {
            let oldest = self
                .counted
                .iter()
                .min_by_key(|(_, counts)| counts.last().map(|loss| loss.at));
            let oldest = oldest.map(|(id, _)| id.to_owned()).unwrap_or_default();
            self.counted.set(&oldest, None);
        }

        true
    }

    /// Processes one outcome, and says what to report about it.
    fn take(&mut self, heard: &Heard, op: &DatabaseOp, at: Timestamp) -> Vec<LossMessage> {
        let Heard {
            call,
            detail,
            outputs,
        } = heard;
        let cluster = &op.cluster;
        let execution = &call.execution;
        let incident = |kind: &str| format!("{execution}-{kind}-{}", call.token.index);
        let mut notices = Vec::new();
        let estimates = ESTIMATES
            .iter()
            .filter_map(|(key, unit)| Some((outputs.get(*key)?, *unit)));
        let estimates: Vec<_> = estimates.collect();

        // An operator who has approved the promotion has seen the estimate in the question.
        if !estimates.is_empty() && op.role == DatabaseRole::Writer && !call.approved {
            let harmless = estimates
                .iter()
                .all(|(amount, _)| amount.parse() == Ok(0.0));
            let amounts: Vec<_> = estimates
                .iter()
                .map(|(amount, unit)| format!("{amount} {unit}"))
                .collect();
            let lack = if harmless {
                String::new()
            } else {
                format!(", and it lacks at least {}", amounts.join(" and "))
            };
            let unless = if op.patroni.as_ref().is_some_and(|it| it.spans_regions) {
                ", unless Patroni discards those commits first"
            } else {
                ""
            };
            let message = format!(
                "Recent writes to `{cluster}` may be lost: {execution} promoted {} without an \
                 operator{lack}. The exact loss is counted when the old writer can be \
                 reached{unless}.\n{detail}",
                op.region,
            );
            notices.push(LossMessage {
                incident: incident("estimate"),
                message,
                harmless,
            });
        }

        let Some(transactions) = outputs
            .get(LOST_TRANSACTIONS)
            .and_then(|count| count.parse().ok())
        else {
            return notices;
        };

        let fence = op.owed.as_deref();
        let region = fence
            .and_then(|fence| fence.within.clone())
            .unwrap_or_else(|| op.region.clone());
        let loss = CountedLoss {
            cluster: cluster.clone(),
            region: (op.role == DatabaseRole::Reader).then_some(region),
            server: fence.and_then(|fence| fence.server.clone()),
            transactions,
            at_least: outputs.contains_key(LOST_AT_LEAST),
            detail: detail.clone(),
            at,
        };
        let message = format!("{} ({execution}).\n{detail}", loss.summary());

        // A count of zero is not reported for a planned move. It is reported after an estimate.
        let harmless = transactions == 0 && !loss.at_least;
        let is_news = !harmless || fence.is_some_and(|fence| !fence.undone);
        if self.keep(execution, loss) && is_news {
            notices.push(LossMessage {
                incident: incident("loss"),
                message,
                harmless,
            });
        }

        notices
    }
}

/// Adds the counted losses in a stored state to the executions that they belong to.
pub fn add_stored_losses(state: &BTreeMap<String, Value>, views: &mut [ExecutionView]) {
    Losses::read(state).add_to(views);
}
