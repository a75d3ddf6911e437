//! Passes each input to the parts that it concerns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Now;
use pointsman_check::{Hint, LoadSample, Reading, Sample};
use pointsman_cluster::{Round, WriterClues};
use pointsman_kube_services::DeclaredView;
use pointsman_order::Refused;
use pointsman_sign::ZoneKeysView;
use pointsman_sites::{ServedKeys, Sites, SitesChange, StoreReview, subject};
use pointsman_store_protocol::{Changes, Key, SharedEvent, StateKey};
use pointsman_table::Signed;
use pointsman_wire::Name;
use pointsman_workflow::{
    By, Call, DatabaseRole, ExecutionView, LateOutcome, NodeMemory, Op, Outcome, OutcomeReceipt,
    Readiness, Receipt, Refusal,
};
use serde::Serialize;

use crate::daemon::Daemon;
use crate::events::Event;
use crate::events::notice::Notice;
use crate::situation::arming::Arming;
use crate::status::changes::report_changes;
use crate::status::kube_services::apply_readiness;
use crate::status::live_state::LiveState;
use crate::steering::Balancer;
use crate::storage::Pending;
use crate::traffic::anycast::ProcessState;
use crate::traffic::quarantine::AssumedQuarantines;
use crate::workflows::evacuations::Evacuations;
use crate::zones::aliases::{Changed, Lookup};
use crate::zones::updates::Amended;
use crate::{ChannelTest, Rehearsed, Remark, SitesEvent, view};

impl Daemon {
    /// Records what the process knows about itself.
    pub fn note_process(&mut self, process: ProcessState) {
        self.anycast.note_process(process);
    }

    /// Stores the advice for the process that continues to serve.
    pub fn keep_announcement(&mut self) {
        self.anycast.keep_announcement(&mut self.storage);
    }

    /// Records that queries have been answered all along, as in an upgrade, so that the advice does
    /// not change.
    pub fn continues_to_serve(&mut self) {
        self.anycast.continues_to_serve();
    }

    /// Records that the databases' fencing tokens are about to be read; until then no role is
    /// changed. `new`: there was no state directory.
    pub fn begin_reading_fences(&mut self, new: bool, now: Now) {
        self.arming
            .begin_reading_fences(&mut self.engine, &mut self.storage, new, now);
        self.notices.stale = true;
    }

    /// Compares the fencing tokens that were read from the databases with the state.
    pub fn fences_read(&mut self, found: &[NodeMemory], now: Now) {
        self.arming
            .fences_read(&mut self.engine, &mut self.storage, found, now);
        self.notices.stale = true;
    }

    /// Takes the fence records of the [doubted databases](crate::Situation::doubted_databases).
    pub fn promotions_read(&mut self, found: &[NodeMemory]) {
        let missed = self.missed_promotions.with(self.situation(), found);
        self.missed_promotions.replace(missed, &mut self.storage);
    }

    /// Keeps the results of testing some workflows, in place of their earlier ones.
    pub fn note_readiness(&mut self, readiness: Vec<Readiness>) {
        self.reported.note_readiness(readiness, &self.setup);
    }

    /// Keeps the results of the rehearsals, and passes this site's own to the others.
    pub fn note_rehearsed(&mut self, rehearsed: Arc<Rehearsed>) {
        if let Some(sites) = self.storage.sites_mut() {
            sites.publish_tests(Arc::clone(&rehearsed.published));
        }
        self.reported.rehearsed = Some(rehearsed);
    }

    /// Records whether a channel has passed a test.
    pub fn note_channel(&mut self, channel: &str, test: ChannelTest, result: Result<(), String>) {
        self.notices.channels.note(channel, test, result);
    }

    /// Keeps the state of the keys of signed zones.
    pub fn show_keys(&mut self, zones: Vec<ZoneKeysView>) {
        self.reported.show_keys(zones);
    }

    /// Records the result of a reload: of one zone, or with `None` of the whole configuration.
    /// `trouble`: why it was refused. `by`: who asked for it and why, for the history.
    /// Without `by` nobody has asked for a reload, and the journal gets no entry.
    pub fn reloaded(
        &mut self,
        zone: Option<Name>,
        trouble: Option<String>,
        by: Option<By>,
        now: Now,
    ) {
        self.reported
            .reloaded(&mut self.storage, zone, trouble, by, now);
    }

    /// Records the reload that is rolled back unless it is confirmed.
    pub fn set_unconfirmed(&mut self, unconfirmed: Option<view::Unconfirmed>) {
        self.reported.set_unconfirmed(unconfirmed);
    }

    /// Journals what this process serves differently from the last one.
    pub fn changed_at_start(&mut self, description: String, by: By, now: Now) {
        self.storage
            .changed_at_start(&self.setup, description, by, now);
    }

    /// Journals that an operator has confirmed that reload.
    pub fn reload_confirmed(&mut self, by: By, now: Now) {
        self.storage.reload_confirmed(by, now);
    }

    /// Records what is wrong with this site's listeners.
    pub fn set_listener_faults(&mut self, faults: Vec<view::ListenerFault>) {
        self.reported.set_listener_faults(faults);
    }

    /// Records why newer geolocation data cannot be loaded; `None`: the newest is in use.
    pub fn geo_in_trouble(&mut self, why: Option<String>) {
        self.reported.geo_in_trouble(why);
    }

    /// Processes the result of one check's probe.
    pub fn sample(&mut self, sample: &Sample, now: Now) {
        let change = self.health_tracker.sample(sample, now);
        self.events
            .extend(report_changes(&self.setup, &self.health_tracker, change));
    }

    /// Asks for early probes of a target that may have failed.
    pub fn hint(&mut self, hint: Hint, now: Now) {
        self.health_tracker.hint(&self.setup.config, hint, now.mono);
    }

    /// Records the load of a region. The next regular conclusion uses it.
    pub fn load(&mut self, sample: LoadSample, now: Now) {
        self.readings.record(&self.setup.config, sample, now.mono);
    }

    /// Whether results since the last conclusion may change what was decided. If not, the next
    /// conclusion can wait for the next tick or another input.
    pub fn has_news(&self) -> bool {
        self.health_tracker.has_news()
    }

    /// Processes one round of a group of voters.
    pub fn round(&mut self, mut round: Round, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let group = round.group;
        let began = now.mono - round.took;
        let cluster = config.groups[group].cluster;
        let name = config.clusters.name(cluster);
        if let Some(writer) = round.apply_heartbeat(&config.clusters[cluster], now.mono)
            && self
                .oversight
                .allows_heartbeat(self.situation(), name, writer)
        {
            self.heartbeats.push((group, writer));
        }

        let was_stuck = self.nodes.was_stuck(name);
        self.oversight
            .share_rewinds(&mut self.positions, &self.storage, name);
        self.positions.round(&config, &round, now);
        self.oversight
            .share_rewinds(&mut self.positions, &self.storage, name);
        self.refusals.round(&config, &round, now.mono);
        let needs_heartbeat = config.clusters[cluster].kind.heartbeat().is_some()
            && (was_stuck || self.health_tracker.groups[group].has_stuck_writer());

        // A blind site would wrongly record all nodes as unreachable.
        if self.health_tracker.self_check.blind().is_none()
            && let Some((key, nodes)) = self.nodes.take(&config, &round, needs_heartbeat, now)
        {
            self.storage.put_local(key, nodes);
        }

        self.oversight.oversee_round(
            &self.setup,
            &self.health_tracker,
            self.storage.sites(),
            &mut self.engine,
            &round,
            now,
        );
        let has_worked = self.health_tracker.groups[group].has_worked();
        let clues = WriterClues {
            was_stuck,
            ..self
                .oversight
                .writer_clues(name, has_worked, self.storage.sites())
        };
        let changes = self.health_tracker.round(&config, &round, clues, now);
        self.health_tracker.groups[group].round = Some(round);
        self.events
            .extend(report_changes(&self.setup, &self.health_tracker, changes));

        let roles = self.situation().roles(cluster);
        self.writers
            .locate_writer(&self.setup, &mut self.storage, cluster, roles, began, now);
        if let Some(well) =
            self.health_tracker.groups[group].take_working_endpoints(&config.groups[group])
        {
            self.storage
                .put_local(StateKey::Group(config.groups.name(group)), &well);
        }
    }

    /// Records the outcome of a call to an agent.
    pub fn outcome(&mut self, call: &Call, outcome: Outcome) -> OutcomeReceipt {
        if let Op::Database(op) = call.op.inner()
            && op.role == DatabaseRole::Writer
            && (matches!(outcome, Outcome::Applied { .. }) || outcome.promoted().is_some())
        {
            self.writers.promoted(&op.cluster, &op.region);
        }

        self.notices.channels.note_call(call, &outcome);
        self.oversight
            .oversee_outcome(&self.storage, call, &outcome);
        if matches!(
            (&outcome, call.op.inner()),
            (Outcome::Stale { .. }, Op::Database(_))
        ) {
            self.arming.reread_fences(&mut self.engine);
            self.notices.stale = true;
        }

        if let Some(sites) = self.storage.sites_mut()
            && let Some(late) = LateOutcome::of(call, &outcome)
        {
            sites.keep_outcome(late);
        }

        self.engine.outcome(call, outcome)
    }

    /// The last write is durable; its first record has the index `first`.
    pub fn stored(&mut self, first: u64, now: Now) {
        let Some(written) = self.storage.stored(first) else {
            return;
        };
        if !self.storage.is_shared() {
            self.updates.written();
        }
        if written.engine {
            self.engine_stored(first, written.settled, now);
        }
    }

    /// The workflow engine's last records are durable; the first of them has the index `first`.
    fn engine_stored(&mut self, first: u64, settled: Vec<ExecutionView>, now: Now) {
        self.notices
            .note_ends(&self.setup, &mut self.storage, &settled);
        edit_traffic!(self, release_drills(&settled, now));
        edit_traffic!(self, forget_drills(&settled, now));
        self.settled.extend(settled);
        match self.engine.stored(first, now.mono) {
            Ok(done) => {
                for done in done {
                    if !self.triggers.settle(done.receipt, Ok(())) {
                        self.answers.reply_stored(
                            &mut self.replies,
                            &mut self.storage,
                            done.receipt,
                            done.execution.map(|id| id.to_string()),
                            now,
                        );
                    }
                }
            }
            Err(fault) => self.events.push(Event::Store {
                healthy: false,
                reason: fault.to_string(),
            }),
        }
    }

    /// The last write has failed, and nothing of it is durable.
    pub fn store_failed(&mut self, why: &str, now: Now) {
        let Some(written) = self.storage.write_failed(why, now.mono) else {
            return;
        };
        if written.engine {
            for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
                self.refused(receipt, &Refusal::NotStored(why.to_owned()));
            }
        }
    }

    pub(crate) fn refused(&mut self, receipt: Receipt, refusal: &Refusal) {
        if !self.triggers.settle(receipt, Err(refusal)) {
            self.answers
                .reply(&mut self.replies, receipt, &Err(refusal.clone().into()));
        }
    }

    /// Records that the store's file cannot be reopened, so it is unknown whether the last write is
    /// durable. `None` clears the error.
    pub fn store_in_trouble(&mut self, why: Option<String>) {
        self.storage.note_disk_trouble(why);
    }

    /// Marks this process as the successor of another one, which may still have to resume from the
    /// store. Until [`Daemon::established`], only reserved numbers are written, no workflow starts,
    /// and no order is confirmed.
    pub fn succeeds(&mut self) {
        self.storage.hold();
        // Even if there are none: the clusters are watched only after the handover.
        self.has_inherited_objects = true;
    }

    /// Records that the previous process has ended, so that this process owns the store.
    pub fn established(&mut self) {
        self.storage.release();
    }

    /// Records the results of resolving alias targets. Results for targets that are not in use yet
    /// are kept for the next configuration.
    pub fn resolved(&mut self, lookups: Vec<Lookup>, now: Now) {
        for lookup in lookups {
            let target = self.setup.config.describe_target(&lookup.target);
            if let Some(Changed {
                state,
                addresses,
                reason,
                only_addresses,
            }) = self.aliases.take(&self.publisher.image, lookup, now)
            {
                self.events.push(Event::Alias {
                    target,
                    state,
                    addresses,
                    reason,
                    only_addresses,
                });
            }
        }
        self.outside.nameless = self.aliases.gone();
    }

    /// Stores a value that the caller needs at the next start.
    pub fn keep(&mut self, key: &str, value: &impl Serialize) {
        self.storage.put_local(key.to_owned(), value);
    }

    /// Stores the log positions of database writers, if that is due; `all`: at once.
    pub fn keep_writers(&mut self, all: bool, now: Now) {
        self.positions.keep(all, now, &mut self.storage);
    }

    /// Applies signatures for the zones of the current setup; the next table has them. Names that
    /// were updated after the signatures were made are signed here.
    pub fn sign(&mut self, mut signed: Option<Arc<Signed>>) {
        if let Some(signed) = signed
            .as_mut()
            .filter(|signed| !signed.is_for(self.publisher.image()))
        {
            Arc::make_mut(signed).follow(self.publisher.image(), &self.setup.config.services);
        }
        self.publisher.sign(signed);
    }

    /// Records whether this site serves DNS, for the other sites and for BGP speakers.
    pub fn serves(&mut self, serving: bool) {
        self.anycast.is_serving = serving;
    }

    /// The process is about to end: nothing new is started from now on.
    pub fn stop(&mut self) {
        self.stopping = true;
        self.publisher.zones.seal(&mut self.storage);
    }

    /// Applies the readiness in a ledger. No service is compiled.
    pub fn set_ledger(&mut self, ledger: Arc<pointsman_kube_services::AcceptedObjects>) {
        if !Arc::ptr_eq(&self.objects, &ledger) {
            self.objects = ledger;
            apply_readiness(&self.setup, &mut self.traffic, &self.objects);
        }
    }

    /// Keeps the state of the watches.
    pub fn show_declared(&mut self, view: DeclaredView) {
        self.reported.show_declared(view);
    }

    /// Records whether a channel has accepted a message.
    pub fn notice_ended(&mut self, call: &Call, outcome: &Outcome, now: Now) {
        self.notices.channels.note_call(call, outcome);
        self.notices.notice_ended(
            &self.setup,
            &mut self.storage,
            &mut self.rng,
            call,
            outcome,
            now,
        );
    }

    /// Gives a simulated daemon the waits, ramps, floors and spill of a real one. Its own have
    /// advanced while its checks settled. `loads`: by region.
    pub fn assume(&mut self, present: &LiveState, loads: &BTreeMap<String, f64>, now: Now) {
        let config = &self.setup.config;
        self.assumed_quarantine =
            AssumedQuarantines::new(present.quarantined.clone(), present.unfenced.clone());
        if let Some(conditions) = &present.conditions {
            self.traffic.assume(config, conditions, now.mono);
        }

        self.balancer = Balancer::restored(&present.state).without_rounds();
        self.traffic
            .set_allowances(self.balancer.allowances(config));
        for (region, &value) in loads
            .iter()
            .filter_map(|(name, load)| Some((config.regions.id(name)?, load)))
        {
            let result = Ok(Reading {
                value,
                age: Duration::ZERO,
            });
            self.readings
                .record(config, LoadSample { region, result }, now.mono);
        }
    }

    /// Records that the last frame is still valid, which limits what is unknown after a crash.
    pub fn record_alive(&mut self, now: Now) {
        self.recorder.record_alive(&mut self.storage, now);
    }

    /// Handles an event of the shared store.
    pub fn shared(&mut self, event: SharedEvent, now: Now) {
        self.storage.watch_clock(now);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        sites.note_event(&event);
        match event {
            SharedEvent::Reading | SharedEvent::Usage(_) | SharedEvent::Trouble(_) => {}
            SharedEvent::Joined(content) => self.joined(content, now),
            SharedEvent::Changed(changes) => self.shared_changed(changes, now),
            SharedEvent::Elected { resumed, .. } => self.begin_to_lead(resumed, now),
            SharedEvent::Deposed(why) => self.deposed(&why, now),

            SharedEvent::Away(why) => {
                self.deposed(&why, now);
                if let Some(sites) = self.storage.sites_mut() {
                    sites.lose_store(why);
                }
                self.withdraw_orders(|_, _| true, now);
            }
        }
    }

    fn joined(&mut self, content: BTreeMap<String, String>, now: Now) {
        self.deposed("this site has to read the shared store again", now);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let rest = sites.join(&self.setup.config, content, now);
        let tables = sites.peer_tables();
        self.apply_site_keys(rest, now);
        if let Some(sites) = self.storage.sites_mut() {
            sites.drop_outdated_spill(tables);
        }

        self.review_store(true, now);
    }

    fn shared_changed(&mut self, changes: Changes, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let (durable, rest) = sites.sort_changes(changes, now);
        self.apply_shared(&durable, now);
        let orders = self.apply_site_keys(rest, now);
        self.review_store(false, now);
        if self.storage.sites().is_some_and(Sites::leads) {
            orders
                .into_iter()
                .for_each(|(key, text)| self.carry_out(key, &text, now));
        }
    }

    /// Processes the keys that are not durable. Returns the new orders among them.
    fn apply_site_keys(&mut self, keys: Changes, now: Now) -> Vec<(String, String)> {
        for (key, text) in &keys {
            let changes = self
                .storage
                .sites_mut()
                .map(|sites| sites.apply_site_key(key, text.as_deref(), now));
            self.apply_changes(changes.unwrap_or_default(), now);
        }

        let orders = keys
            .into_iter()
            .filter(|(key, _)| matches!(Key::parse(key), Key::Order(_)));
        orders
            .filter_map(|(key, text)| Some((key, text?)))
            .collect()
    }

    /// Passes what follows from an input of the sites to the parts that it concerns.
    pub(super) fn apply_changes(&mut self, changes: Vec<SitesChange>, now: Now) {
        for change in changes {
            match change {
                SitesChange::Store(write) => self.storage.write_local(write),
                SitesChange::Steered(..) if self.storage.storeless().is_some() => {}
                SitesChange::Steered(at, order) => {
                    self.storage.remark(at, Remark::Steered { order })
                }
                SitesChange::RegionSuspected(name) => {
                    if let Some(region) = self.setup.config.regions.id(&name) {
                        self.health_tracker
                            .suspect_region(&self.setup.config, region, now.mono);
                    }
                }
                SitesChange::Reply(key, reply) => {
                    self.replies.end_leader_wait(&key, Pending::Nothing(reply))
                }
                SitesChange::OwedOrderSettled(what, refusal) => {
                    self.events
                        .extend(refusal.map(|reason| Event::OrderDropped { reason }));
                    // The stored value was held back for the order.
                    if let Some(subject) = subject(&what)
                        && !self.storage.decides()
                    {
                        edit_traffic!(
                            self,
                            take_over(&mut self.oversight, &mut self.publisher, subject, now,)
                        );
                    }
                }
                SitesChange::Notice {
                    incident,
                    state,
                    message,
                    is_settled,
                } => {
                    self.emit([Notice::new(&incident, state, &message, is_settled)]);
                }
                SitesChange::Restored {
                    description,
                    chosen_by,
                } => self.events.push(match chosen_by {
                    Some((owner, reason)) => Event::Adopted {
                        epoch: self.storage.epoch(),
                        owner,
                        reason,
                        description,
                    },
                    None => Event::Sites {
                        what: SitesEvent::Restored,
                        description,
                    },
                }),
                SitesChange::ClockSkew(description) => {
                    self.events.push(Event::Sites {
                        what: SitesEvent::ClockSkew,
                        description,
                    });
                }
                SitesChange::CopyDiscarded(description) => {
                    self.events.push(Event::Sites {
                        what: SitesEvent::CopyDiscarded,
                        description,
                    });
                }
            }
        }
    }

    /// Applies changes of the durable keys to this site's copy, and to what is in force here.
    fn apply_shared(&mut self, changes: &Changes, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        if changes.is_empty() {
            return;
        }

        let local = sites.update_copy(changes);
        let leads = sites.leads();
        if !leads {
            self.updates.follow_copy(sites, changes);
            self.storage.follow_head();
        }

        self.apply_changes(local, now);
        for (key, text) in changes {
            if let (Key::State(StateKey::Other(key)), false) = (Key::parse(key), leads) {
                self.evacuations.follow(key, text.as_deref());
            }
            match Key::parse(key) {
                // The leader too publishes a version only once it is written.
                Key::State(key @ StateKey::Zone(_)) => {
                    edit_traffic!(
                        self,
                        take_over(&mut self.oversight, &mut self.publisher, key, now)
                    );
                }
                Key::State(key) if !leads => {
                    edit_traffic!(
                        self,
                        take_over(&mut self.oversight, &mut self.publisher, key, now)
                    );
                }
                _ => {}
            }
        }

        if let Some((first, settled)) = self.storage.shared_written(&mut self.updates, now) {
            self.engine_stored(first, settled, now);
        }

        let concerns_engine = |(key, _): &(String, _)| Key::parse(key) == Key::Journal;
        if let Some(sites) = self.storage.sites()
            && !leads
            && changes.iter().any(concerns_engine)
        {
            match sites.engine_after(changes, &mut self.engine, now) {
                Ok(engine) => self.engine = engine,
                Err(reason) => self.events.push(Event::Store {
                    healthy: false,
                    reason,
                }),
            }
        }
    }

    /// Records that the state directory is new or unreadable. Call it before the first conclusion.
    pub fn starts_without_state(&mut self) {
        self.storage.starts_without_state();
    }

    /// Starts to lead, if this process holds the key `leader` and can use the store. `resumed`: the
    /// leader before was an earlier process of this site.
    pub(crate) fn begin_to_lead(&mut self, resumed: bool, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        let Some(owed) = sites.prepare_to_lead() else {
            return;
        };

        let logged = self.events.len();
        edit_traffic!(self, resync(&mut self.oversight, &mut self.publisher, now));
        if !owed.is_empty() {
            // These orders were not released, so no such event is logged. They are carried out or
            // reported below, before any answer changes.
            self.events.truncate(logged);
        }

        let Some((state, failure)) =
            self.storage
                .begin_term(&mut self.engine, &mut self.rng, resumed, now)
        else {
            return;
        };

        self.events.extend(failure);
        let site = self.setup.config.site.name.clone();
        self.events.push(Event::Leader {
            leads: true,
            site,
            epoch: self.storage.epoch(),
            reason: String::new(),
        });
        self.arming = Arming::new(&state, self.storage.head());
        self.notices.reread(&state);
        self.rehearsal_alarm.reread(&state);
        self.oversight.reread(&state);
        self.evacuations = Evacuations::read(&state);
        self.oversight.retry_fences(&mut self.engine);
        if self.arming.is_unverified() {
            self.arming
                .begin_reading_fences(&mut self.engine, &mut self.storage, false, now);
            self.notices.stale = true;
        }

        self.traffic.mark_all_ordered();
        self.carry_out_waiting(owed, now);
    }

    /// This process has lost the key `leader`.
    fn deposed(&mut self, why: &str, now: Now) {
        if let Some(sites) = self.storage.sites_mut() {
            sites.lose_term();
        }
        self.cease_to_lead(why, now);
    }

    /// Stops leading. The next leader does not know what this one has not written.
    pub(crate) fn cease_to_lead(&mut self, why: &str, now: Now) {
        if !self.storage.sites().is_some_and(Sites::leads) {
            return;
        }

        let refusal = Refusal::NotStored(format!("this site is no longer the leader: {why}"));
        for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
            self.triggers.settle(receipt, Err(&refusal));
            // The last write may have reached the store.
            self.answers.reply(
                &mut self.replies,
                receipt,
                &Err(Refused::outcome_unknown(&format!(
                    "this site has lost leadership ({why})"
                ))),
            );
        }

        self.replies.forget_sites();
        self.answers.waiting.clear();
        self.triggers.abandon_starts();
        let Some(state) = self.storage.end_term(why, now) else {
            return;
        };

        self.updates.abandon();
        let site = self.setup.config.site.name.clone();
        self.events.push(Event::Leader {
            leads: false,
            site,
            epoch: self.storage.epoch(),
            reason: why.to_owned(),
        });
        self.notices.stale = true;
        self.oversight.reread(&state);
        self.evacuations = Evacuations::read(&state);

        edit_traffic!(self, resync(&mut self.oversight, &mut self.publisher, now));
        self.events
            .extend(self.storage.follow_engine(&mut self.engine, now));
    }

    /// Compares the store with this site's copy and with those of other sites, and begins or ends
    /// recovery. `is_new`: the store's whole content has just been read.
    fn review_store(&mut self, is_new: bool, now: Now) {
        let (config, Some(sites)) = (&self.setup.config, self.storage.sites_mut()) else {
            return;
        };

        let Some(StoreReview {
            is_taken,
            is_over,
            is_alarming,
        }) = sites.judge_store(config, is_new, now)
        else {
            return;
        };

        if is_taken {
            self.take_store(now);
        }
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        if is_taken && is_over {
            let changes = sites.end_recovery(now);
            self.apply_changes(changes, now);
        } else if is_alarming && sites.raise_alarm(&self.setup, is_taken, now) {
            self.cease_to_lead("the store has lost shared state", now);
            self.withdraw_orders(|_, _| true, now);
        }
    }

    /// Replaces this site's copy by the store's content.
    fn take_store(&mut self, now: Now) {
        self.cease_to_lead("the store has lost shared state", now);
        let Some((changes, local)) = self
            .storage
            .sites_mut()
            .and_then(|sites| sites.discard_copy(now))
        else {
            return;
        };

        self.apply_changes(local, now);
        self.apply_shared(&changes, now);
        edit_traffic!(self, resync(&mut self.oversight, &mut self.publisher, now));
        self.events
            .extend(self.storage.follow_engine(&mut self.engine, now));
    }

    /// Records which keys this site serves, for the other sites. They must be keys from the store:
    /// a step that only this site has made can still be replaced by an earlier one.
    pub fn serves_keys(&mut self, keys: ServedKeys) {
        if let Some(sites) = self.storage.sites_mut() {
            sites.serves_keys(keys);
        }
    }

    /// Serves the result of an amendment, unless the zones or their signatures were replaced while
    /// it was compiled.
    pub fn amend(
        &mut self,
        Amended {
            base,
            new,
            progress,
        }: Amended,
    ) {
        let epoch = |signed: Option<&Arc<Signed>>| signed.map(|signed| signed.epoch());
        if !Arc::ptr_eq(&base.image, self.publisher.image())
            || epoch(base.signed.as_ref()) != epoch(self.publisher.signed())
        {
            return;
        }

        if new.image.aliases_differ(&base.image) {
            self.aliases.reconfigured(&self.setup, &new.image);
            self.outside.nameless = self.aliases.gone();
            self.publisher.forget_answers();
        }

        self.events.extend(self.publisher.amended(
            &self.setup,
            new,
            self.storage.storeless().is_some(),
        ));
        self.updates.served = progress;
    }
}
