//! Carries out decisions: publishes tables, starts agent calls, logs events and writes to the
//! stores.

use std::sync::Arc;

use pointsman_base::Now;
use pointsman_decide::Write;
use pointsman_io::Clock;
use pointsman_log::info;
use pointsman_store::{Batch, SharedStore};
use pointsman_store_protocol::SharedWork;
use pointsman_store_protocol::frame::FrameKind;
use pointsman_table::Table;
use pointsman_workflow::Call;

use super::{Control, LOG_TARGET, publish_table};
use crate::handle::TraceEvent;
use crate::{event_log, telemetry};

impl Control {
    /// Lets the daemon decide on its inputs, and carries out the result. The table and the agent
    /// calls come first, because clients wait for them.
    pub(super) fn decide(&mut self) {
        let now = Clock.now();
        self.daemon
            .note_process(self.process.borrow_and_update().clone());
        let effects = self.daemon.conclude(now);

        if let Some(table) = effects.publish {
            self.publish_and_notify(table);
            telemetry::record_conclusion(Clock.mono().since(now.mono));
        }
        self.feed.publish_revocations(&self.daemon);
        self.beacon.publish(self.daemon.anycast().announcement());

        // A process that was suspended may have lost leadership before the daemon learns of it. The
        // current leader site then makes these calls.
        let is_leader = self.shared.as_ref().is_none_or(SharedStore::leads);
        if is_leader {
            for call in effects.calls {
                self.start_call(call);
            }
        }
        self.calls
            .cancel_obsolete(|call| self.daemon.situation().is_obsolete_wait(call));
        self.calls
            .withdraw(|call| self.daemon.engine().is_withdrawn(call));

        if let Some(probes) = &self.probes {
            probes.probe_early(effects.early_probes);
            probes.send_heartbeats(&effects.heartbeats);
        }

        if self.server.is_some() {
            self.feed.publish(&self.daemon);
            self.daemon.record_answers(now);
            self.log_shared_state_gap();
        }

        self.carry_out_deferred_effects(now);
    }

    fn publish_and_notify(&self, table: Arc<Table>) {
        let zones = Arc::clone(table.zones());
        publish_table(&self.table, table);

        // Publish first, because a secondary that gets a NOTIFY asks for the zone at once.
        if let Some(notifier) = &self.notifier {
            notifier.publish(&zones);
        }
    }

    /// Logs events, notifies channels, writes to the stores and replies to orders.
    fn carry_out_deferred_effects(&mut self, now: Now) {
        let effects = self.daemon.deferred_effects(now);

        for event in effects.events {
            event_log::log(&event);
            telemetry::count_event(&event);
            if let Some(listener) = &self.listener {
                let _ = listener.send(TraceEvent::Event(event));
            }
        }

        for execution in effects.settled {
            telemetry::count_finished_execution(&execution.workflow, execution.state);
            info!(
                target: LOG_TARGET,
                event = "workflow.over",
                execution = %execution.id,
                state = ?execution.state,
                "{} is over: {:?}",
                execution.id,
                execution.state
            );
        }

        for notice in effects.notices {
            self.notices.send(notice, &self.daemon.setup().config);
        }

        if let Some(write) = effects.write {
            self.write_to_store(write);
        }
        if let Some(work) = effects.shared {
            self.write_to_shared_store(work);
        }

        for (order, reply) in effects.replies {
            if let Some(client) = self.replies.remove(&order) {
                // An error means that the client has gone; the order stays in force.
                let _ = client.send(reply);
            }
        }

        self.wake_at = effects.wake;
    }

    fn start_call(&mut self, call: Call) {
        self.trace_call(&call, None);
        self.calls.perform(call, &self.daemon.setup().config);
    }

    /// Reports a call to the listener, if there is one. `outcome` is `None` when the call begins.
    pub(super) fn trace_call(&self, call: &Call, outcome: Option<String>) {
        if let Some(listener) = &self.listener {
            let _ = listener.send(TraceEvent::Call {
                execution: call.execution.to_string(),
                stage: call.stage.clone(),
                agent: call.op.agent(),
                outcome,
            });
        }
    }

    fn write_to_store(&mut self, write: Write) {
        let mut batch = Batch {
            frames: write.frames,
            ..Batch::default()
        };
        batch.workflow(write.entries);
        for (key, value) in write.state {
            batch.puts.push((key, value.map(|json| json.to_string())));
        }

        let Some(store) = &mut self.store else { return };
        if let Err(why) = store.append(batch) {
            self.daemon.store_failed(&why.to_string(), Clock.now());
        }
    }

    /// Ends the recording of answers, just before the store is closed.
    pub(super) fn end_recording(&mut self, kind: FrameKind) {
        let recorder = self.daemon.recorder();
        if let Some(frame) = recorder.last_frame(self.daemon.storage(), kind, Clock.now()) {
            self.write_to_store(Write {
                frames: vec![frame],
                ..Write::default()
            });
        }
    }

    /// Passes pending writes to the shared store.
    fn write_to_shared_store(&mut self, work: SharedWork) {
        let Some(shared) = &mut self.shared else {
            return;
        };

        shared.own(work.own);
        shared.stands(work.stands);
        if let Some(changes) = work.write {
            shared.write(changes);
        }
    }
}
