//! Computes the engine's next actions, and when it must compute them again.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, Now};

use super::batch::{BatchBuilder, StoreHealth};
use super::due::Due;
use super::{Engine, EngineAction, Gate, WorkBlocker};
use crate::cause::OrderVerb;
use crate::execution::{Context, DueCall, NEVER};
use crate::obligation::Obligation;
use crate::record::{ExecutionOrder, Record};
use crate::{ExecutionId, ObligationId, Op};

impl Engine {
    /// The actions that the engine's owner must take now.
    pub fn advance(&mut self, now: Now, gate: &Gate, rng: &mut fastrand::Rng) -> Vec<EngineAction> {
        self.track_blocker(gate, now.mono);
        self.extend_timeouts_while_disarmed(now.mono);
        self.store_unavailable = matches!(gate, Gate::StoreFailing(_));
        self.advanced_at = now.mono;

        let may_append = self.may_append(now.mono);
        let mut batch = BatchBuilder::new(self.batch_limit, now.wall, may_append);
        let mut actions = Vec::new();
        if may_append {
            self.take_requests(&mut batch, &mut actions);
            self.take_pending_obligations(&mut batch);
        }

        // If only a failed batch blocks new work, the store is tried again with the next records
        // that are due, including intents. Calls resume once the store has accepted a batch.
        let allows_work = self.blocker.is_none();
        let may_write_intents = allows_work || (may_append && gate.reason().is_none());
        let mut context = Context {
            now: now.mono,
            epoch: self.epoch,
            inherited: self.inherited,
            may_write_intents,
            may_dispatch: allows_work,
            is_armed: self.is_armed(),
            rng,
        };

        if self.fault.is_none() {
            let not_due = self.obligations_not_due(now.mono);
            self.advance_executions(&not_due, &mut context, &mut batch, &mut actions);
            self.advance_obligations(&not_due, &mut context, &mut batch, &mut actions);
        }

        actions.extend(self.submit_batch(batch));
        actions
    }

    fn advance_executions(
        &mut self,
        not_due: &BTreeMap<ObligationId, Due>,
        context: &mut Context<'_>,
        batch: &mut BatchBuilder,
        actions: &mut Vec<EngineAction>,
    ) {
        // An execution must not end before its obligations that will never be due are closed,
        // because the execution's state is the evidence for closing them.
        let awaiting_closure: BTreeSet<&ExecutionId> = self
            .obligations
            .values()
            .filter(|obligation| closing_order(obligation, not_due).is_some())
            .map(|obligation| &obligation.execution)
            .collect();

        for execution in self.executions.values_mut() {
            // An order in this batch takes effect before anything new is computed for its
            // execution.
            if execution.evaluate_at > context.now
                || batch.has_order_for(&execution.subject())
                || awaiting_closure.contains(&execution.id)
            {
                continue;
            }

            // Thousands of executions may queue for the journal. Their calls were made when they
            // were last evaluated, and their records would only be dropped again.
            if execution.awaits_journal && !batch.has_room() {
                continue;
            }

            let mut next = execution.next(context);
            for DueCall { position, call } in std::mem::take(&mut next.calls) {
                let in_flight = &mut execution.stages[position].in_flight;
                let overdue_at = in_flight.note_sent(&call, context.now);
                next.wake_by(overdue_at);
                actions.push(EngineAction::Perform(Box::new(call)));
            }

            execution.evaluate_at = next.evaluate_at();
            execution.awaits_journal = !next.records.is_empty();
            batch.add_computed(next.records);
        }
    }

    fn advance_obligations(
        &mut self,
        not_due: &BTreeMap<ObligationId, Due>,
        context: &mut Context<'_>,
        batch: &mut BatchBuilder,
        actions: &mut Vec<EngineAction>,
    ) {
        for obligation in self.obligations.values_mut() {
            if obligation.evaluate_at > context.now || batch.has_order_for(&obligation.subject()) {
                continue;
            }

            let is_allowed = context.is_armed || !matches!(obligation.owed.op, Op::Database(_));
            let is_due = !not_due.contains_key(&obligation.id);
            let mut next = obligation.next(&mut Context {
                may_write_intents: context.may_write_intents && is_allowed && is_due,
                may_dispatch: context.may_dispatch && is_allowed,
                rng: &mut *context.rng,
                ..*context
            });
            if next.records.is_empty() {
                next.records.extend(closing_order(obligation, not_due));
            }

            for DueCall { call, .. } in std::mem::take(&mut next.calls) {
                let overdue_at = obligation.in_flight.note_sent(&call, context.now);
                next.wake_by(overdue_at);
                actions.push(EngineAction::Perform(Box::new(call)));
            }

            obligation.evaluate_at = next.evaluate_at();
            batch.add_computed(next.records);
        }
    }

    /// When [`Engine::advance`] must be called again if no input arrives earlier; `None` if nothing
    /// is scheduled.
    pub fn wake(&self) -> Option<Mono> {
        if self.fault.is_some() {
            return None;
        }

        // Work that is already due waits for the store, so only scheduled times count.
        let immediately = Mono::default();
        if self.batch.is_some() || self.store_unavailable {
            let scheduled = self.evaluation_times().filter(|time| *time > immediately);
            return scheduled.min();
        }

        if let StoreHealth::Failing { retry_at, .. } = self.store
            && retry_at > self.advanced_at
        {
            return Some(retry_at);
        }

        let has_request = self
            .requests
            .iter()
            .any(|(receipt, record)| !self.is_postponed(*receipt, record));
        if has_request || !self.pending_obligations.is_empty() {
            return Some(immediately);
        }

        self.evaluation_times().min()
    }

    /// The times at which executions and obligations must be evaluated again.
    fn evaluation_times(&self) -> impl Iterator<Item = Mono> {
        let of_executions = self
            .executions
            .values()
            .map(|execution| execution.evaluate_at);
        let of_obligations = self
            .obligations
            .values()
            .map(|obligation| obligation.evaluate_at);

        of_executions
            .chain(of_obligations)
            .filter(|time| *time < NEVER)
    }

    /// Tracks whether new work is allowed. Time during which it is not allowed counts against no
    /// timeout.
    fn track_blocker(&mut self, gate: &Gate, now: Mono) {
        match (self.blocker.take(), self.current_blocker(gate)) {
            (None, None) => {}
            (None, Some(why)) => {
                self.blocker = Some(WorkBlocker { why, since: now });
                self.request_full_evaluation();
            }
            (Some(earlier), Some(why)) => self.blocker = Some(WorkBlocker { why, ..earlier }),
            (Some(ended), None) => {
                for execution in self.executions.values_mut() {
                    execution.extend_timeouts(now.since(ended.since));
                }
                self.request_full_evaluation();
            }
        }
    }
}

/// The order with which the daemon closes an obligation that will never be due; `None` for other
/// obligations, and while a call is running.
fn closing_order(obligation: &Obligation, not_due: &BTreeMap<ObligationId, Due>) -> Option<Record> {
    let Due::Never(why) = not_due.get(&obligation.id)? else {
        return None;
    };
    obligation.check_order(OrderVerb::Applied).ok()?;

    let order = ExecutionOrder::by_daemon(obligation.subject(), OrderVerb::Applied, why);
    Some(Record::Order(order))
}
