//! Carries out decisions: publishes tables, starts agent calls, logs events and writes to the
//! stores.

use std::sync::Arc;

use pointsman_decide::Write;
use pointsman_io::Clock;
use pointsman_log::info;
use pointsman_store::{Batch, SharedStore};
use pointsman_store_protocol::SharedWork;
use pointsman_store_protocol::frame::FrameKind;
use pointsman_workflow::Call;

use super::{Control, LOG_TARGET, publish};
use crate::handle::TraceEvent;
use crate::{event_log, telemetry};

impl Control {
    pub(super) fn decide(&mut self) {
        let now = Clock.now();
        self.daemon
            .note_process(self.process.borrow_and_update().clone());
        let effects = self.daemon.conclude(now);
        if let Some(table) = effects.publish {
            let zones = Arc::clone(table.zones());
            publish(&self.table, table);
            // After the table is published: secondaries that get a NOTIFY ask for the zone at once.
            if let Some(notifier) = &self.notifier {
                notifier.publish(&zones);
            }
            telemetry::concluded(Clock.mono().since(now.mono));
        }

        self.feed.publish_revocations(&self.daemon);
        self.beacon.publish(self.daemon.anycast().announcement());

        // A process that was suspended may have lost leadership without knowing it. The current
        // leader site makes these calls.
        let leads = self.shared.as_ref().is_none_or(SharedStore::leads);
        if leads {
            for call in effects.calls {
                self.perform(call);
            }
        }

        self.calls
            .call_off(|call| self.daemon.situation().waits_in_vain(call));
        self.calls
            .withdraw(|call| self.daemon.engine().is_withdrawn(call));
        if let Some(probes) = &self.probes {
            probes.probe_early(effects.early_probes);
            probes.send_heartbeats(&effects.heartbeats);
        }

        if self.server.is_some() {
            self.feed.publish(&self.daemon);
            self.daemon.record_answers(now);
            self.log_gap();
        }

        let deferred_effects = self.daemon.deferred_effects(now);
        for event in deferred_effects.events {
            event_log::log(&event);
            telemetry::event(&event);
            if let Some(listener) = &self.listener {
                let _ = listener.send(TraceEvent::Event(event));
            }
        }

        for over in deferred_effects.settled {
            telemetry::execution_over(&over.workflow, over.state);
            info!(
                target: LOG_TARGET,
                event = "workflow.over",
                execution = %over.id,
                state = ?over.state,
                "{} is over: {:?}",
                over.id,
                over.state
            );
        }

        for notice in deferred_effects.notices {
            self.notices.send(notice, &self.daemon.setup().config);
        }

        if let Some(write) = deferred_effects.write {
            self.write(write);
        }
        if let Some(work) = deferred_effects.shared {
            self.share(work);
        }

        for (order, reply) in deferred_effects.replies {
            if let Some(client) = self.replies.remove(&order) {
                // An error means that the client has gone; the order stays in force.
                let _ = client.send(reply);
            }
        }

        self.wake = deferred_effects.wake;
    }

    fn perform(&mut self, call: Call) {
        self.trace_call(&call, None);
        self.calls.perform(call, &self.daemon.setup().config);
    }

    pub(super) fn trace_call(&self, call: &Call, outcome: Option<String>) {
        if let Some(listener) = &self.listener {
            let execution = call.execution.to_string();
            let stage = call.stage.clone();
            let _ = listener.send(TraceEvent::Call {
                execution,
                stage,
                agent: call.op.agent(),
                outcome,
            });
        }
    }

    fn write(&mut self, write: Write) {
        let mut batch = Batch {
            frames: write.frames,
            ..Batch::default()
        };
        batch.workflow(write.entries);
        batch.puts.extend(
            write
                .state
                .into_iter()
                .map(|(key, value)| (key, value.map(|value| value.to_string()))),
        );
        let Some(store) = &mut self.store else { return };
        if let Err(why) = store.append(batch) {
            self.daemon.store_failed(&why.to_string(), Clock.now());
        }
    }

    /// Ends the recording of answers, just before the store is closed.
    pub(super) fn end_recording(&mut self, kind: FrameKind) {
        if let Some(frame) =
            self.daemon
                .recorder()
                .last_frame(self.daemon.storage(), kind, Clock.now())
        {
            self.write(Write {
                frames: vec![frame],
                ..Write::default()
            });
        }
    }

    /// Passes pending writes to the shared store.
    fn share(&mut self, work: SharedWork) {
        let SharedWork { write, own, stands } = work;
        if let Some(shared) = &mut self.shared {
            shared.own(own);
            shared.stands(stands);
            if let Some(changes) = write {
                shared.write(changes);
            }
        }
    }

    /// Leaves the shared store. `for_good`: another site leads at once; otherwise this one is back
    /// in a moment.
    pub(super) async fn leave(&mut self, for_good: bool) {
        if let Some(shared) = self.shared.take() {
            shared.end(for_good).await;
        }
    }
}
