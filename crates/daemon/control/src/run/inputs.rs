//! Handles the inputs of the control loop other than control messages: probe results, store events,
//! the outcomes of agent calls, and the timer.

use std::sync::Arc;

use pointsman_base::Now;
use pointsman_cluster::NodeView;
use pointsman_io::Clock;
use pointsman_log::error;
use pointsman_probe::ProbeReport;
use pointsman_serve::DnsServer;
use pointsman_store::{SharedStore, WriterEvent};
use pointsman_store_protocol::SharedEvent;
use pointsman_workflow::{Call, NodeFenceRecord, Outcome};

use super::{ALIVE_EVERY, Control, Inputs, LOG_TARGET};
use crate::fences::AdoptionRequest;
use crate::handle::TraceEvent;
use crate::restore::ALIVE;
use crate::telemetry;

/// Maximum number of events of the shared store that one decision waits for.
const SHARED_EVENTS_MAX: usize = 16;

impl Control {
    /// Passes a batch of probe reports to the daemon, and leaves `reports` empty.
    pub(super) fn handle_probe_reports(&mut self, reports: &mut Vec<ProbeReport>) {
        let now = Clock.now();
        for report in reports.drain(..) {
            self.handle_probe_report(report, now);
        }
    }

    fn handle_probe_report(&mut self, report: ProbeReport, now: Now) {
        let trace_event = self.trace_event_for(&report);

        match report {
            ProbeReport::Sample(sample) => {
                self.durations.record_sample(&sample);
                self.daemon.sample(&sample, now);
            }
            ProbeReport::Round(round) => {
                self.durations.record_round(&round);
                self.daemon.round(round, now);
            }
            ProbeReport::Load(sample) => self.daemon.load(sample, now),
            ProbeReport::Hints(hints) => {
                for hint in hints {
                    self.daemon.hint(hint, now);
                }
            }
        }

        if let Some(listener) = &self.listener
            && let Some(event) = trace_event
        {
            // An error means that the listener has gone.
            let _ = listener.send(event);
        }
    }

    /// The listener's copy of a report; `None` if nothing listens, or such reports are not traced.
    fn trace_event_for(&self, report: &ProbeReport) -> Option<TraceEvent> {
        self.listener.as_ref()?;

        let config = &self.daemon.setup().config;
        match report {
            ProbeReport::Sample(sample) => Some(TraceEvent::Sample {
                check: config.checks.name(sample.check).to_string(),
                finding: sample.finding.clone(),
            }),
            ProbeReport::Round(round) => Some(TraceEvent::Round {
                group: config.groups.name(round.group).to_string(),
                voters: round.views.iter().map(NodeView::as_str).collect(),
            }),
            ProbeReport::Load(_) | ProbeReport::Hints(_) => None,
        }
    }

    /// Handles the events that both stores have ready, without waiting. A decision visits every
    /// service, so one decision should cover as many events as possible.
    pub(super) fn handle_ready_store_events(&mut self, inputs: &mut Inputs) {
        if let Ok(event) = inputs.store_events.try_recv() {
            self.handle_store_event(event);
        }

        for _ in 0..SHARED_EVENTS_MAX {
            let Some(event) = self.shared.as_mut().and_then(SharedStore::ready_event) else {
                break;
            };
            self.handle_shared_event(event);
        }
    }

    /// Handles an event of the shared store.
    pub(super) fn handle_shared_event(&mut self, event: SharedEvent) {
        let was_leader = self.daemon.decides();
        self.daemon.shared(event, Clock.now());

        if was_leader && !self.daemon.decides() {
            // The new leader site resumes the running stages, and checks whether they took effect.
            self.calls.abort_repeatable();
            self.fences.leadership_lost();
        }
    }

    /// Handles an event of the embedded store.
    pub(super) fn handle_store_event(&mut self, event: WriterEvent) {
        let now = Clock.now();
        match event {
            WriterEvent::Stored { first, .. } => self.daemon.stored(first, now),
            WriterEvent::Failed { why, .. } => {
                self.daemon.store_failed(&why, now);
                if let Some(store) = &mut self.store
                    && let Err(why) = store.resume()
                {
                    error!(target: LOG_TARGET, %why, "the store cannot be resumed");
                }
            }
            WriterEvent::Trouble { why } => self.daemon.set_store_trouble(Some(why)),
            WriterEvent::Recovered => self.daemon.set_store_trouble(None),
        }
    }

    pub(super) fn handle_call_outcome(&mut self, call: &Call, outcome: Outcome) {
        let (kind, description) = outcome.kind_and_text();
        self.trace_call(call, Some(format!("{kind}: {description}")));
        self.daemon.outcome(call, outcome);
    }

    /// Receives the fencing state that databases keep, and adopts it if an operator's order asked
    /// for that.
    pub(super) fn handle_fences(
        &mut self,
        found: &[NodeFenceRecord],
        asked: Option<AdoptionRequest>,
    ) {
        match asked {
            Some((order, reply)) => {
                let result = self.daemon.adopt(found, &order, Clock.now());
                self.register_reply(result, reply);
            }
            None => self.daemon.fences_read(found, Clock.now()),
        }
    }

    /// Starts to compile the stored updates that were too many for the last conclusion.
    pub(super) fn amend_if_due(&mut self) {
        if self.amending.is_empty()
            && let Some(amendment) = self.daemon.amendment()
        {
            self.amending.spawn_blocking(|| amendment.compile());
        }
    }

    /// Does the periodic work, once a second.
    pub(super) fn handle_tick(&mut self) {
        if self.server.as_ref().is_some_and(DnsServer::is_broken) {
            self.stop_after_fault("a DNS thread has ended");
        }
        self.systemd.alive();
        self.show_status();

        let now = Clock.now();
        let setup = Arc::clone(self.daemon.setup());
        self.signatures
            .renew(&setup, self.daemon.publisher().image(), now.wall);

        self.unmeasured.log_changes(&self.daemon, now.mono);
        self.stale_load.log_changes(&self.daemon, now.mono);
        self.collect_answers_if_due(now.mono);

        self.catch_up.try_if_due(
            setup.config.state_directory(),
            || self.daemon.storage().unwritten_state().clone(),
            now.mono,
        );
        self.daemon.store_log_positions(false, now);

        self.promotions.ask(&self.daemon);
        self.chores.begin_due(&mut self.daemon, now);
        if self.daemon.wants_fences() {
            self.fences.start_round_if_due(&self.daemon);
        }

        if now.mono >= self.record_alive_at {
            self.daemon.store_local(ALIVE, &now.wall);
            self.daemon.record_alive(now);
            telemetry::touch_gauges(&self.daemon, &self.durations);
            self.record_alive_at = now.mono + ALIVE_EVERY;
        }
    }
}
