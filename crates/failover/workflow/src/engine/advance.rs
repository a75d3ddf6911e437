//! Computes the engine's next actions, and handles the store's result for a batch.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};

use super::observe::Due;
use super::terms::entry;
use super::{Claim, Done, Engine, EngineAction, Gate, Implausible, Receipt, StoreHealth, whole};
use crate::cause::{By, OrderVerb};
use crate::execution::{Context, Next};
use crate::obligation::Obligation;
use crate::record::{ExecutionOrder, Owes, Record, Stamp};
use crate::subject::Subject;
use crate::{ExecutionId, Op, RetryJitter, RetryPolicy, Token};

/// How long to wait before a failed store is tried again.
const STORE_RETRY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    initial_interval: Duration::from_millis(100),
    multiplier: 2.0,
    max_interval: Duration::from_secs(5),
    jitter: RetryJitter::None,
};
/// The wake time of an execution or obligation that has nothing scheduled.
const NEVER: Mono = Mono(Duration::MAX);

/// The size of a record in octets; 0 if batches have no size limit, which avoids serialising the
/// record.
fn octets_of(record: &Record, limit: usize) -> usize {
    if limit == usize::MAX {
        0
    } else {
        record.body().len()
    }
}

/// Adds the name of the site to the last record of an execution.
fn owned(mut record: Record, owner: &Option<String>) -> Record {
    if let Record::Settled(view) = &mut record {
        view.owner.clone_from(owner);
    }
    record
}

impl Engine {
    /// The actions that the engine's owner must take now.
    pub fn advance(&mut self, now: Now, gate: &Gate, rng: &mut fastrand::Rng) -> Vec<EngineAction> {
        let mono = now.mono;
        self.hold(gate, mono);
        self.extend_timeouts_while_disarmed(mono);
        self.store_unavailable = matches!(gate, Gate::StoreFailing(_));
        self.advanced = mono;
        let open = self.held.is_none();
        let may_append = self.batch.is_none() && self.may_append(mono);

        // A failed store is retried with the next records that are due. Normal work resumes once it
        // accepts a batch.
        let plan = open || (may_append && gate.reason().is_none());
        let mut steps = Vec::new();
        let mut batch = Vec::new();
        if may_append {
            self.take_asked(&mut batch, &mut steps, now.wall);
            let late = self.late.drain(..).map(|owes| Record::Owes(Box::new(owes)));
            batch.extend(late.map(|record| (None, now.wall, record)));
        }

        let ordered: BTreeSet<Subject> = batch
            .iter()
            .filter_map(|(_, _, record)| whole(record))
            .collect();
        let not_due = self.not_due(mono);
        let never = |open: &Obligation| match not_due.get(&open.id.0) {
            Some(Due::Never(why)) => {
                let of = Subject::Obligation(open.id);
                let may = open.may(OrderVerb::Applied).is_ok();
                may.then(|| {
                    Record::Order(ExecutionOrder {
                        of,
                        what: OrderVerb::Applied,
                        by: By::daemon(why),
                    })
                })
            }
            _ => None,
        };

        // An execution ends only after its obligations that will never be due are closed, because
        // the execution's state is the evidence for closing them.
        let waits_for: BTreeSet<ExecutionId> = self
            .obligations
            .values()
            .filter(|open| never(open).is_some())
            .map(|open| open.execution.clone())
            .collect();
        let inherited = self.inherited;
        let armed = self.disarmed.is_none();
        let mut context = Context {
            now: mono,
            epoch: self.epoch,
            inherited,
            plan,
            open,
            armed,
            rng,
        };
        let (records_max, octets_max) = self.batch_max;
        let mut octets: usize = batch
            .iter()
            .map(|(_, _, record)| octets_of(record, octets_max))
            .sum();

        // Records that do not fit are computed again for the next batch.
        let mut fitting = |batch: &[(_, _, Record)], records: Vec<Record>| {
            let room = records_max.saturating_sub(batch.len());
            let mut is_first = batch.is_empty();
            let fits = |record: &Record| {
                octets = octets.saturating_add(octets_of(record, octets_max));
                std::mem::take(&mut is_first) || octets <= octets_max
            };
            let room = if may_append { room } else { 0 };
            records
                .into_iter()
                .take(room)
                .take_while(fits)
                .collect::<Vec<_>>()
        };

        if self.fault.is_none() {
            for execution in self.executions.values_mut() {
                // An operator's order in this batch takes effect before anything new is computed
                // for its subject.
                if execution.evaluate_at > mono
                    || ordered.contains(&Subject::Execution(execution.id.clone()))
                {
                    continue;
                }

                if waits_for.contains(&execution.id) {
                    continue;
                }

                let Next {
                    records,
                    calls,
                    mut wake,
                } = execution.next(&mut context);
                for (position, call) in calls {
                    let overdue = execution.stages[position].in_flight.send(&call, mono);
                    wake = Some(wake.map_or(overdue, |wake| wake.min(overdue)));
                    steps.push(EngineAction::Perform(Box::new(call)));
                }

                execution.evaluate_at = if records.is_empty() {
                    wake.unwrap_or(NEVER)
                } else {
                    Mono::default()
                };
                let owner = &self.owner;
                let records = fitting(&batch, records);
                batch.extend(
                    records
                        .into_iter()
                        .map(|record| (None, now.wall, owned(record, owner))),
                );
            }
            for obligation in self.obligations.values_mut() {
                if obligation.evaluate_at > mono
                    || ordered.contains(&Subject::Obligation(obligation.id))
                {
                    continue;
                }

                let armed = context.armed || !matches!(obligation.owed.op, Op::Database(_));
                context.plan = plan && armed && !not_due.contains_key(&obligation.id.0);
                context.open = open && armed;
                let Next {
                    mut records,
                    calls,
                    mut wake,
                } = obligation.next(&mut context);
                if records.is_empty() {
                    records.extend(never(obligation));
                }

                for (_, call) in calls {
                    wake = Some(obligation.in_flight.send(&call, mono));
                    steps.push(EngineAction::Perform(Box::new(call)));
                }

                obligation.evaluate_at = if records.is_empty() {
                    wake.unwrap_or(NEVER)
                } else {
                    Mono::default()
                };
                let records = fitting(&batch, records);
                batch.extend(records.into_iter().map(|record| (None, now.wall, record)));
            }
        }

        // With nothing to write, a failed store is tried with an empty batch.
        let trial = may_append && self.store != StoreHealth::Fine;
        if !batch.is_empty() || trial {
            steps.push(EngineAction::Append(
                batch
                    .iter()
                    .map(|(_, at, record)| entry(*at, record))
                    .collect(),
            ));
            self.batch = Some(batch);
        }

        steps
    }

    /// Applies the batch, which is now durable. `first` is the journal index of its first record.
    ///
    /// # Errors
    /// A record contradicts the state. The engine then stops permanently.
    pub fn stored(&mut self, first: u64, now: Mono) -> Result<Vec<Done>, Implausible> {
        self.store = StoreHealth::Fine;
        let mut done = Vec::new();
        for (offset, (receipt, at, record)) in (0..).zip(self.batch.take().unwrap_or_default()) {
            let index = first + offset;
            let stamp = Stamp {
                token: Token {
                    epoch: self.epoch,
                    index,
                },
                at,
            };
            let about = match &record {
                Record::Started(started) => Some(ExecutionId::new(
                    &started.plan.workflow,
                    index,
                    &started.tag,
                )),
                Record::Order(ExecutionOrder {
                    of: Subject::Execution(id) | Subject::Stage { execution: id, .. },
                    ..
                }) => Some(id.clone()),
                _ => None,
            };

            if let Err(why) = self.fold(stamp, record, true, now) {
                let fault = Implausible { index, why };
                self.fault = Some(fault.clone());
                return Err(fault);
            }

            done.extend(receipt.map(|receipt| Done {
                receipt,
                execution: about,
            }));
        }

        Ok(done)
    }

    /// Handles a batch that was not written and never will be. Computed records are computed again
    /// after a backoff. Starts and orders are dropped, and their receipts are returned so that the
    /// caller can refuse them.
    pub fn store_failed(&mut self, why: &str, now: Mono, rng: &mut fastrand::Rng) -> Vec<Receipt> {
        let failures = match &self.store {
            StoreHealth::Fine => 1,
            StoreHealth::Failing { failures, .. } => failures.saturating_add(1),
        };
        let until = now + STORE_RETRY.wait(failures, rng);
        self.store = StoreHealth::Failing {
            why: why.to_owned(),
            failures,
            until,
        };
        let mut receipts = Vec::new();
        for (receipt, _, record) in self.batch.take().unwrap_or_default() {
            receipts.extend(receipt);
            // The obligations of a vouched promotion are computed again from its stage. A late
            // answer arrives only once, so its obligations must be kept.
            if let Record::Owes(owes) = record
                && !self.still_says(&owes)
            {
                self.late.push(*owes);
            }
        }

        receipts.extend(self.asked.drain(..).map(|(receipt, _)| receipt));
        self.questions.clear();
        self.claims
            .retain(|_, claim| matches!(claim, Claim::Execution(_)));
        self.starting = 0;
        self.touch_all();
        receipts
    }

    /// When [`Engine::advance`] must be called again if no input arrives earlier; `None` if nothing
    /// is scheduled.
    pub fn wake(&self) -> Option<Mono> {
        if self.fault.is_some() {
            return None;
        }

        let wake_times = self
            .executions
            .values()
            .map(|execution| execution.evaluate_at);
        let wake_times = wake_times.chain(
            self.obligations
                .values()
                .map(|obligation| obligation.evaluate_at),
        );
        let has_request = self
            .asked
            .iter()
            .any(|(receipt, record)| !self.is_early(*receipt, record));
        let asked = (has_request || !self.late.is_empty()).then_some(Mono::default());
        if self.batch.is_some() || self.store_unavailable {
            // Work that is already due waits for the store, so only future times count.
            return wake_times
                .filter(|at| *at > Mono::default() && *at < NEVER)
                .min();
        }

        match &self.store {
            StoreHealth::Failing { until, .. } if *until > self.advanced => Some(*until),
            _ => wake_times.chain(asked).filter(|at| *at < NEVER).min(),
        }
    }

    fn may_append(&self, now: Mono) -> bool {
        let rested = match &self.store {
            StoreHealth::Fine => true,
            StoreHealth::Failing { until, .. } => now >= *until,
        };
        rested && self.fault.is_none() && !self.store_unavailable
    }

    /// Tracks whether new work is allowed. Time during which it is not allowed counts against no
    /// timeout.
    fn hold(&mut self, gate: &Gate, now: Mono) {
        match (self.closed(gate), self.held.take()) {
            (Some(why), held) => {
                let since = held.as_ref().map_or(now, |(_, since)| *since);
                if held.is_none() {
                    self.touch_all();
                }
                self.held = Some((why, since));
            }
            (None, Some((_, since))) => {
                for execution in self.executions.values_mut() {
                    execution.extend_timeouts(now.since(since));
                }
                self.touch_all();
            }
            (None, None) => {}
        }
    }

    fn still_says(&self, owes: &Owes) -> bool {
        let Subject::Stage { execution, stage } = &owes.of else {
            return false;
        };

        let execution = execution
            .number()
            .and_then(|number| self.executions.get(&number));
        let stage =
            execution.and_then(|execution| Some(&execution.stages[execution.position(stage)?]));
        stage.is_some_and(|stage| stage.unfenced.contains(&owes.owed))
    }

    pub(super) fn touch_all(&mut self) {
        self.executions
            .values_mut()
            .for_each(|execution| execution.evaluate_at = Mono::default());
        self.obligations
            .values_mut()
            .for_each(|obligation| obligation.evaluate_at = Mono::default());
    }

    /// Moves requests into the batch: all starts, but only one order for each execution or
    /// obligation. Each order is thus validated against the state that earlier orders have
    /// produced.
    fn take_asked(
        &mut self,
        batch: &mut Vec<(Option<Receipt>, Timestamp, Record)>,
        steps: &mut Vec<EngineAction>,
        at: Timestamp,
    ) {
        let mut ordered = BTreeSet::new();
        let mut later = VecDeque::new();
        let mut octets = 0;
        while let Some((receipt, record)) = self.asked.pop_front() {
            let about = whole(&record);
            let waits = about.as_ref().is_some_and(|about| ordered.contains(about))
                || self.is_early(receipt, &record);
            if waits || batch.len() >= self.batch_max.0 || octets >= self.batch_max.1 / 2 {
                later.push_back((receipt, record));
                continue;
            }

            let question = self.questions.remove(&receipt);
            if let Record::Order(order) = &record
                && let Err(refusal) = self
                    .asking(&order.of, order.what, question.as_ref())
                    .and_then(|_| self.fits(order))
            {
                steps.push(EngineAction::Refuse(receipt, refusal));
                continue;
            }

            ordered.extend(about);
            octets += octets_of(&record, self.batch_max.1);
            batch.push((Some(receipt), at, record));
        }

        self.asked = later;
    }
}
