//! Applies durable records to the engine's state.

use std::collections::BTreeMap;

use pointsman_base::Mono;

use super::terms::mark_of;
use crate::ObligationId;
use crate::engine::{Claim, Engine, Replayed, SETTLED_MAX, claimed};
use crate::execution::Execution;
use crate::obligation::Obligation;
use crate::record::{Record, Stamp};
use crate::subject::Subject;
use crate::trigger_mark::Mark;
use crate::view::ExecutionView;

impl Engine {
    pub(super) fn mark(&mut self, mark: Mark) {
        let ran = self
            .ran
            .entry((mark.workflow, mark.region))
            .or_insert(mark.generation);
        *ran = mark.generation.max(*ran);
    }

    /// Applies one durable record. `open` is false if the thread that the record opened was closed
    /// later.
    pub(super) fn fold(
        &mut self,
        stamp: Stamp,
        record: Record,
        open: bool,
        now: Mono,
    ) -> Result<(), String> {
        if open && let Some((owed, of)) = record.owed() {
            let (execution, stage) = match of {
                Subject::Stage { execution, stage } => (execution.clone(), stage.clone()),
                Subject::Obligation(id) => match self.obligations.get(id) {
                    Some(paid) => (paid.execution.clone(), paid.stage.clone()),
                    None => return Err(format!("there is no {of}")),
                },
                Subject::Execution(_) => {
                    return Err("an execution as a whole owes nothing".to_owned());
                }
            };

            let obligation = Obligation::new(owed, execution, stage, stamp, now);
            self.obligations.insert(obligation.id, obligation);
        }

        let of = match &record {
            Record::Started(_) | Record::Settled(_) => None,
            Record::Intent(intent) => Some(intent.of.clone()),
            Record::Answer(answer) => Some(answer.of.clone()),
            Record::Order(order) => Some(order.of.clone()),
            Record::Expired(expired) => Some(expired.of.clone()),
            Record::Owes(owes) => Some(owes.of.clone()),
        };

        match (of, record) {
            (None, Record::Started(started)) => {
                if let Some(mark) = mark_of(&started) {
                    self.mark(mark);
                }

                let execution = Execution::new(*started, stamp, now);
                for what in claimed(&execution.plan, execution.returned.as_ref()) {
                    let claim = Claim::Execution(execution.id.clone());
                    if let Some(Claim::Execution(other)) = self.claims.insert(what, claim) {
                        return Err(format!(
                            "`{}` began while `{other}` was not over",
                            execution.id
                        ));
                    }
                }

                self.starting = self.starting.saturating_sub(1);
                self.executions.insert(stamp.token.index, execution);
                Ok(())
            }
            (None, Record::Settled(view)) => self.settle(*view, stamp),
            (Some(Subject::Obligation(id)), record) => {
                let Some(obligation) = self.obligations.get_mut(&id) else {
                    return Err(format!("there is no obligation {id}"));
                };

                if obligation
                    .fold(stamp, &record, now)
                    .map_err(|illegal| illegal.to_string())?
                {
                    self.close(id);
                }

                Ok(())
            }
            (Some(Subject::Execution(id) | Subject::Stage { execution: id, .. }), record) => {
                let number = id.number().unwrap_or_default();
                match self.executions.get_mut(&number) {
                    Some(execution) if execution.id == id => {
                        execution
                            .fold(stamp, &record, now)
                            .map_err(|illegal| illegal.to_string())?;
                        let promotions = execution.promotions().into_iter();
                        let promotions: Vec<_> = promotions
                            .map(|(cluster, made)| (cluster.to_owned(), made))
                            .collect();
                        for (cluster, promotion) in promotions {
                            self.note_promotion(cluster, promotion);
                        }

                        self.watch(number);
                        Ok(())
                    }
                    // An obligation outlives the execution that left it, and is read back without
                    // that execution.
                    _ if record.owed().is_some() => Ok(()),
                    _ => Err(format!("there is no execution `{id}`")),
                }
            }
            (None, record) => Err(format!("a {} is about nothing", record.kind())),
        }
    }

    /// Removes an obligation that is met. A promotion that is not verified yet then stops warning
    /// of that region.
    fn close(&mut self, id: ObligationId) {
        let Some(met) = self.obligations.remove(&id).filter(|met| {
            !self.owes_for(
                &met.owed.region,
                met.owed.op.database().map_or("", |op| &op.cluster),
            )
        }) else {
            return;
        };

        let execution = met
            .execution
            .number()
            .and_then(|number| self.executions.get_mut(&number));
        for stage in execution
            .into_iter()
            .flat_map(|it| &mut it.stages)
            .filter(|stage| stage.is_promoted)
        {
            stage
                .left_unfenced
                .take_if(|region| *region == met.owed.region);
        }
    }

    /// Removes the ended executions, and returns their last records by index. An engine that
    /// replaces this one can be restored from them without parsing them again.
    pub fn take_ended(&mut self) -> BTreeMap<u64, Replayed> {
        let views = std::mem::take(&mut self.settled).into_values();
        let ended = std::mem::take(&mut self.settled_by)
            .into_values()
            .zip(views);
        ended
            .map(|(stamp, view)| {
                (
                    stamp.token.index,
                    Replayed {
                        stamp,
                        record: Record::Settled(Box::new(view)),
                        open: false,
                    },
                )
            })
            .collect()
    }

    fn settle(&mut self, mut view: ExecutionView, stamp: Stamp) -> Result<(), String> {
        let number = view
            .id
            .number()
            .ok_or_else(|| format!("`{}` is not an id", view.id))?;
        if let Some(execution) = self.executions.remove(&number) {
            if !execution.is_over() {
                return Err(format!("`{}` is not over", execution.id));
            }
            for what in claimed(&execution.plan, execution.returned.as_ref()) {
                self.claims.remove(&what);
            }
        }

        self.watch(number);
        for (cluster, promotion) in view.promotions() {
            self.note_promotion(cluster.to_owned(), promotion);
        }

        view.ended = Some(stamp.at);
        self.note_end(number, &view);
        self.settled.insert(number, view);
        self.settled_by.insert(number, stamp);
        while self.settled.len() > SETTLED_MAX {
            self.settled.pop_first();
            self.settled_by.pop_first();
        }

        Ok(())
    }
}
