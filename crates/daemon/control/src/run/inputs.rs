//! Handles the inputs of the control loop: probe results, store events, control messages and the
//! timer.

use std::sync::Arc;

use pointsman_base::Now;
use pointsman_cluster::NodeView;
use pointsman_decide::{Compiled, OrderId, OrderKind, OrderRequest, Refused, Setup};
use pointsman_io::{Clock, PemFiles};
use pointsman_log::{error, info};
use pointsman_probe::ProbeReport;
use pointsman_serve::{DnsServer, renew};
use pointsman_sign::{ZoneKeys, ZoneKeysView};
use pointsman_store as store;
use pointsman_store_protocol::SharedEvent;
use pointsman_workflow::{By, Call, NodeMemory, Outcome};

use super::{ALIVE_EVERY, Control, Inputs, LOG_TARGET};
use crate::change::{databases, refusal};
use crate::fences::Asked;
use crate::handle::{ControlMessage, ReloadRefused, ReplySender, TraceEvent};
use crate::restore::ALIVE;
use crate::signatures::Signatures;
use crate::telemetry;
use crate::telemetry::Durations;

/// Maximum number of events of the shared store that one decision waits for.
const SHARED_EVENTS_MAX: usize = 16;

impl Control {
    pub(super) fn report(&mut self, report: ProbeReport, now: Now) {
        let config = Arc::clone(&self.daemon.setup().config);
        let traced = self.listener.as_ref().and_then(|_| match &report {
            ProbeReport::Sample(sample) => Some(TraceEvent::Sample {
                check: config.checks.name(sample.check).to_string(),
                finding: sample.finding.clone(),
            }),
            ProbeReport::Round(round) => {
                let voters = round.views.iter().map(NodeView::as_str).collect();
                Some(TraceEvent::Round {
                    group: config.groups.name(round.group).to_string(),
                    voters,
                })
            }
            ProbeReport::Load(_) | ProbeReport::Hints(_) => None,
        });
        match report {
            ProbeReport::Sample(sample) => {
                self.durations.sample(&sample);
                self.daemon.sample(&sample, now);
            }
            ProbeReport::Round(round) => {
                self.durations.round(&round);
                self.daemon.round(round, now);
            }
            ProbeReport::Load(sample) => self.daemon.load(sample, now),
            ProbeReport::Hints(hints) => hints
                .into_iter()
                .for_each(|hint| self.daemon.hint(hint, now)),
        }

        if let Some((listener, traced)) = self.listener.as_ref().zip(traced) {
            // An error means that the listener has gone.
            let _ = listener.send(traced);
        }
    }

    /// Handles the events that both stores have ready. A decision visits every service, so it
    /// should cover them all.
    pub(super) fn take_store_events(&mut self, inputs: &mut Inputs) {
        if let Ok(event) = inputs.stored.try_recv() {
            self.stored(event);
        }
        for _ in 0..SHARED_EVENTS_MAX {
            let Some(event) = self
                .shared
                .as_mut()
                .and_then(store::SharedStore::ready_event)
            else {
                break;
            };
            self.shared(event);
        }
    }

    /// Handles an event of the shared store.
    pub(super) fn shared(&mut self, event: SharedEvent) {
        let decided = self.daemon.decides();
        self.daemon.shared(event, Clock.now());
        if decided && !self.daemon.decides() {
            // The new leader site resumes the running stages, and checks whether they took effect.
            self.calls.break_off();
            self.fences.leadership_lost();
        }
    }

    pub(super) fn stored(&mut self, event: store::WriterEvent) {
        let now = Clock.now();
        match event {
            store::WriterEvent::Stored { first, .. } => self.daemon.stored(first, now),
            store::WriterEvent::Failed { why, .. } => {
                self.daemon.store_failed(&why, now);
                if let Some(store) = &mut self.store
                    && let Err(why) = store.resume()
                {
                    error!(target: LOG_TARGET, %why, "the store cannot be resumed");
                }
            }
            store::WriterEvent::Trouble { why } => self.daemon.store_in_trouble(Some(why)),
            store::WriterEvent::Recovered => self.daemon.store_in_trouble(None),
        }
    }

    pub(super) fn call_ended(&mut self, call: &Call, outcome: Outcome) {
        let (kind, description) = outcome.kind_and_text();
        self.trace_call(call, Some(format!("{kind}: {description}")));
        self.daemon.outcome(call, outcome);
    }

    pub(super) async fn message(&mut self, message: ControlMessage, inputs: &mut Inputs) {
        match message {
            ControlMessage::Query(query) => query(&self.daemon, &self.running()),
            ControlMessage::Order(order, reply) => self.order(order, reply),
            ControlMessage::Reloaded(zone, taken, by) => {
                if let Err(ReloadRefused { message, .. }) = &taken {
                    error!(
                        target: LOG_TARGET,
                        event = "daemon.reload_failed",
                        "the configuration was not applied: {message}"
                    );
                }
                self.daemon
                    .reloaded(zone, taken.err().map(|why| why.brief), by, Clock.now());
            }
            ControlMessage::Keys(setup, zones, served, keys) => {
                self.daemon.serves_keys(served);
                self.keys(&setup, zones, keys);
            }
            ControlMessage::Resolved(lookups) => self.daemon.resolved(lookups, Clock.now()),
            ControlMessage::Ready(readiness) => self.daemon.note_readiness(readiness),
            ControlMessage::Rehearsed(rehearsed) => self.daemon.note_rehearsed(rehearsed),
            ControlMessage::Channels(test, results) => {
                results
                    .into_iter()
                    .for_each(|(channel, result)| self.daemon.note_channel(&channel, test, result));
            }
            ControlMessage::Saved => {
                if let (true, Some(upgrade)) =
                    (std::mem::take(&mut self.is_saving), &mut self.upgrade)
                {
                    upgrade.note_reload();
                }
            }
            ControlMessage::ChangedAtStart(change, by) => {
                self.daemon.changed_at_start(change, by, Clock.now());
            }
            ControlMessage::Confirmed(by) => self.daemon.reload_confirmed(by, Clock.now()),
            ControlMessage::Unconfirmed(reload) => self.daemon.set_unconfirmed(reload),
            ControlMessage::Reconfigure(setup, compiled, change, reply) => {
                let reported = self.reconfigure(setup, compiled, change, inputs).await;
                self.is_saving |= reported.is_ok();
                // Publish first: a client that hears of the reload must find it served.
                self.decide();
                // An error means that the client has gone.
                let _ = reply.send(reported);
            }
            ControlMessage::Redeclare(setup, compiled, reply) => {
                // An error means that the client has gone.
                let _ = reply.send(self.redeclare(setup, compiled));
            }
            ControlMessage::Ledger(ledger) => self.daemon.set_ledger(ledger),
            ControlMessage::Declared(view) => self.daemon.show_declared(view),
            ControlMessage::Relocate(base, setup, reply) => {
                let fits = Arc::ptr_eq(&base, self.daemon.setup());
                if fits {
                    let description = databases(&setup);
                    self.daemon.relocate(setup, description);
                }
                // An error means that the client has gone.
                let _ = reply.send(fits);
            }
            ControlMessage::ListenerFaults(faults) => self.daemon.set_listener_faults(faults),
            ControlMessage::GeoTrouble(why) => {
                if let Some(why) = &why {
                    error!(
                        target: LOG_TARGET, event = "geo.reload_failed",
                        "the new geo databases cannot be loaded, so the previous ones stay in use: \
                         {why}"
                    );
                }
                self.daemon.geo_in_trouble(why);
            }
            ControlMessage::Upgrade(wait, reply) => self.upgrade(wait, reply),
            ControlMessage::UpgradeBlocker(reply) => drop(reply.send(self.shown_blocker())),
            ControlMessage::Established => {
                self.daemon.established();
                // systemd has ignored this process so far.
                self.shown_status.clear();
            }
            ControlMessage::Stop => {
                if !self.is_stopping() {
                    self.systemd.stopping();
                    info!(
                        target: LOG_TARGET,
                        event = "daemon.stopping",
                        calls = self.calls.len(),
                        "pointsman stops"
                    );
                }

                // Dropping the successor kills it and its answer channel, which tells the client
                // that the upgrade failed.
                self.successor = None;
                self.begin_to_stop();
                self.stop_probes().await;
            }
        }
    }

    /// Receives the fencing state that databases keep, and adopts it if an operator's order asked
    /// for that.
    pub(super) fn fences_found(&mut self, found: &[NodeMemory], asked: Option<Asked>) {
        let Some((order, reply)) = asked else {
            return self.daemon.fences_read(found, Clock.now());
        };
        let result = self.daemon.adopt(found, &order, Clock.now());
        self.await_reply(result, reply);
    }

    fn order(&mut self, request: OrderRequest, reply: ReplySender) {
        if request.order.what == OrderKind::Adopt
            && request.idempotency_key.is_none()
            && self.daemon.decides()
        {
            return self
                .fences
                .start_round(&self.daemon, Some((request.order, reply)));
        }

        let result = self.daemon.order(request, Clock.now());
        self.await_reply(result, reply);
    }

    fn await_reply(&mut self, result: Result<OrderId, Refused>, client: ReplySender) {
        match result {
            Ok(order) => drop(self.replies.insert(order, client)),
            Err(refused) => drop(client.send(Err(refused))),
        }
    }

    async fn reconfigure(
        &mut self,
        setup: Arc<Setup>,
        Compiled { image, signed }: Compiled,
        (description, by): (String, By),
        inputs: &mut Inputs,
    ) -> Result<Vec<String>, String> {
        let old = Arc::clone(self.daemon.setup().file_config());
        if self.is_stopping() {
            return Err(
                "the daemon is stopping or hands over to another process: try again in a moment"
                    .to_owned(),
            );
        }

        // This was checked before the keys were made; orders given since then count too.
        if let Some(why) = refusal(&self.daemon, &setup) {
            return Err(why);
        }

        self.systemd.reloading();
        let same_config = Arc::ptr_eq(&old, setup.file_config());
        let doubts = self.daemon.publisher().stale_zones(&setup);

        // Reloading one zone does not change what is probed.
        if !same_config && let Some(probes) = self.probes.take() {
            let (probes, reports) = probes.replace(&setup.config).await;
            self.probes = Some(probes);
            inputs.reports = reports;
        }

        if let (Some(certificate), Some(files)) = (self.certificate(), &setup.config.tls) {
            certificate.follow(PemFiles::from(files));
            // In the background: a certificate file may be on a mount that hangs.
            tokio::spawn(renew(Arc::clone(certificate)));
        }

        self.signatures = Signatures::of(signed.as_ref());
        if !same_config {
            self.durations = Durations::of(&setup.config);
        }

        telemetry::start_counters(&setup);
        self.daemon
            .reconfigure_with(setup, &image, description, Some(by));
        self.daemon.sign(signed);
        self.systemd.ready();
        let aliases = self
            .daemon
            .aliases()
            .alias_views(self.daemon.setup())
            .into_iter()
            .filter(|view| view.addresses.is_empty());
        let unresolved = aliases.map(|view| format!("alias target {}: {}", view.target, view.why));
        Ok(doubts.into_iter().chain(unresolved).collect())
    }

    /// Returns whether the setup is applied. A renewal of signatures or a key rollover goes first:
    /// objects that change without a pause would otherwise cancel it every time.
    fn redeclare(&mut self, setup: Arc<Setup>, Compiled { image, signed }: Compiled) -> bool {
        if self.is_stopping() || !self.signatures.are_settled_for(signed.as_ref()) {
            return false;
        }
        self.signatures = Signatures::of(signed.as_ref());
        self.daemon.redeclare(setup, &image);
        self.daemon.sign(signed);
        true
    }

    /// Compiles the stored updates that the last conclusion has left, because there are too many.
    pub(super) fn amend_if_due(&mut self) {
        if self.amending.is_empty()
            && let Some(amendment) = self.daemon.amendment()
        {
            self.amending.spawn_blocking(|| amendment.compile());
        }
    }

    /// Receives the state of the zones' keys, unless it belongs to a setup that has been replaced.
    fn keys(
        &mut self,
        setup: &Arc<Setup>,
        zones: Vec<ZoneKeysView>,
        keys: Option<Vec<Arc<ZoneKeys>>>,
    ) {
        if !Arc::ptr_eq(setup, self.daemon.setup()) {
            return;
        }
        self.daemon.show_keys(zones);
        if let Some(keys) = keys {
            self.signatures
                .set_keys(keys, setup, self.daemon.publisher().image());
        }
    }

    pub(super) fn tick(&mut self) {
        if self.server.as_ref().is_some_and(DnsServer::is_broken) {
            self.give_up("a DNS thread has ended");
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
            || self.daemon.storage().owed_state().clone(),
            now.mono,
        );
        self.daemon.keep_writers(false, now);
        self.promotions.ask(&self.daemon);
        if self.daemon.wants_fences() {
            self.fences.start_round_if_due(&self.daemon);
        }

        if now.mono >= self.alive_at {
            self.daemon.keep(ALIVE, &now.wall);
            self.daemon.record_alive(now);
            telemetry::keep(&self.daemon, &self.durations);
            self.alive_at = now.mono + ALIVE_EVERY;
        }
    }
}
