//! Starts the workflows whose triggers are due.

use std::sync::Arc;

use pointsman_base::Now;
use pointsman_routing::return_triggers;

use crate::daemon::Daemon;
use crate::triggers::{ReturnState, ReturnStep, skip_return};

impl Daemon {
    /// Starts the workflows that follow another workflow's promotion of a shared database.
    pub(super) fn start_followers(&mut self, now: Now) {
        let work = self.triggers.review_followers(planner!(self), now);
        for mark in work.marks {
            self.storage.set_mark(&mut self.engine, mark);
        }

        for (follower, plan, cause) in work.starts {
            let gate = self.situation().gate();
            if self.engine.start(plan, cause, &gate, &mut self.rng).is_ok() {
                self.triggers.note_follower_start(
                    &self.setup,
                    follower,
                    &mut self.engine,
                    &mut self.storage,
                );
            }
        }
    }

    /// Steps all triggers and starts the workflows that are due. Returns whether a trigger has
    /// begun or ceased to wait.
    pub(super) fn evaluate_triggers(&mut self, now: Now) -> bool {
        self.triggers.note_recoveries(situation!(self), now.mono);

        let mut has_changed_waits = false;
        for position in 0..self.triggers.all().len() {
            let before = self.triggers.all()[position].state.clone();
            if let Some(occasion) = self.triggers.step(situation!(self), position, now) {
                self.start_triggered(position, occasion, now);
            }
            has_changed_waits |= self.triggers.all()[position].state.waits() != before.waits();

            if self.storage.decides() {
                let outputs = self
                    .triggers
                    .report_step(situation!(self), position, &before, now);
                self.emit(outputs);
            }
        }

        has_changed_waits
    }

    /// Tries to start the workflow of the trigger at `position`, and gives the trigger the result.
    fn start_triggered(&mut self, position: usize, occasion: u64, now: Now) {
        let gate = self.situation().gate();
        let planned = self
            .triggers
            .plan_start(self.planner(), position, occasion, now);
        let started =
            planned.and_then(|(plan, cause)| self.engine.start(plan, cause, &gate, &mut self.rng));
        self.triggers.note_start(position, occasion, started);
    }

    /// Evaluates the triggers that wait for a former writer of a cluster to return, after a round
    /// of its probes. Starts the workflows that are due.
    pub(super) fn evaluate_returns(&mut self, cluster: &str, now: Now) {
        let setup = Arc::clone(&self.setup);
        let Some(cluster) = setup.config.clusters.id(cluster) else {
            return;
        };

        for (workflow, trigger) in return_triggers(&setup) {
            if trigger.cluster != cluster {
                continue;
            }

            let step = self
                .triggers
                .step_return(planner!(self), workflow, trigger, now);
            let state = self.take_return_step(&workflow.name, step);
            let outputs =
                self.triggers
                    .set_return_state(situation!(self), workflow, trigger, state);
            self.emit(outputs);
        }
    }

    /// Carries out the decision of a trigger on a returned writer. Returns the trigger's next
    /// state.
    fn take_return_step(&mut self, workflow: &str, step: ReturnStep) -> ReturnState {
        match step {
            ReturnStep::Becomes(state) => state,
            ReturnStep::Skip(returned) => {
                skip_return(&mut self.engine, &mut self.storage, workflow, &returned);
                ReturnState::Idle
            }
            ReturnStep::Start(plan, returned) => {
                let gate = self.situation().gate();

                // A site of an earlier release cannot read a journal with parallel returns.
                let configured = &self.setup.config.sites;
                let is_readable_everywhere = self
                    .storage
                    .sites()
                    .is_none_or(|sites| sites.all_read_parallel_returns(configured));
                self.engine.allow_parallel_returns(is_readable_everywhere);

                let started = self
                    .engine
                    .start_for_return(*plan, returned, &gate, &mut self.rng);
                self.triggers.note_return_start(started)
            }
        }
    }
}
