//! Collects losses from the outcomes of calls, and reports them.

use pointsman_base::{Now, Timestamp};
use pointsman_workflow::{ARCHIVE_GAP, Call, ExecutionView, ONLY_THERE, Op, Outcome};

use super::{DETAIL_MAX, Heard, LossMessage};
use crate::Event;
use crate::databases::Oversight;
use crate::events::database::DatabaseEvent;
use crate::events::notice::{Notice, Output};
use crate::storage::Storage;

impl Oversight {
    /// Records the outcome of a call, if it went to a database.
    pub(crate) fn oversee_outcome(&mut self, storage: &Storage, call: &Call, outcome: &Outcome) {
        if let Some(op) = call.op.database()
            && outcome.promoted().is_some()
        {
            self.called.insert(op.cluster.clone());
        }

        self.note_rebuilt(call, outcome);
        let Outcome::Applied {
            detail, outputs, ..
        } = outcome
        else {
            return;
        };

        match call.op.inner() {
            Op::Database(op) if op.owed.as_ref().is_none_or(|owed| owed.restores.is_none()) => {
                self.called.insert(op.cluster.clone());
            }
            Op::Rejoin(_) if outputs.contains_key(ONLY_THERE) => {}
            _ => return,
        }

        if storage.decides() {
            let detail = detail.chars().take(DETAIL_MAX).collect();
            let outputs = outputs.clone();
            self.losses.heard.push(Heard {
                call: call.clone(),
                detail,
                outputs,
            });
        }
    }

    #[must_use]
    pub(in crate::databases) fn report_losses(&mut self, now: Now) -> Vec<Output> {
        let mut outputs = Vec::new();
        for heard in std::mem::take(&mut self.losses.heard) {
            let (op, losses) = match heard.call.op.inner() {
                Op::Database(op) => (op, self.losses.take(&heard, op, now.wall)),
                Op::Rejoin(op) => (&op.database, vec![kept(&heard, &op.database.cluster)]),
                _ => continue,
            };
            for LossMessage {
                incident,
                message,
                harmless,
            } in losses
            {
                outputs.push(
                    Notice::new(&incident, "loss", &message, harmless)
                        .for_database(&op.cluster)
                        .stored()
                        .into(),
                );
                let cluster = op.cluster.clone();
                let what = DatabaseEvent::Loss;
                outputs.push(
                    Event::Database {
                        cluster,
                        what,
                        description: message,
                    }
                    .into(),
                );
            }
        }

        outputs
    }

    /// When lost transactions of a cluster were last counted.
    pub fn last_loss(&self, cluster: &str) -> Option<Timestamp> {
        let counts = self.losses.counted.iter().flat_map(|(_, counts)| counts);
        counts
            .filter(|it| it.cluster == cluster && (it.transactions > 0 || it.at_least))
            .map(|it| it.at)
            .max()
    }

    /// Adds the counted losses to the executions that they belong to.
    pub(crate) fn show_losses(&self, views: &mut [ExecutionView]) {
        self.losses.add_to(views);
    }
}

/// The notice about a rejoin that has found data which the writer lacks.
fn kept(
    Heard {
        call,
        detail,
        outputs,
    }: &Heard,
    cluster: &str,
) -> LossMessage {
    let gap = outputs.get(ARCHIVE_GAP);
    let impact = match gap {
        Some(gap) => format!("The WAL archive of `{cluster}` lacks {gap}"),
        None => format!("A server of `{cluster}` had data that the writer lacks"),
    };
    LossMessage {
        incident: format!("{}-kept-{}", call.execution, call.token.index),
        message: format!("{impact}: {detail} ({})", call.execution),
        // Lost commits have an incident of their own already.
        harmless: gap.is_none(),
    }
}
