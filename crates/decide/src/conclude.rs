//! Decides once for all inputs since the last conclusion, and reports what happened.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::{IdSet, Index, Mono, Now, RegionId, ServiceId};
use pointsman_region::{Known, UNKNOWN};
use pointsman_stored::StateKey;
use pointsman_workflow::{EngineAction, Op};

use super::daemon::{Aftermath, Daemon, Effects, ROUNDS_MAX};
use super::event::Answer;
use super::publisher::Decided;
use super::sense::place_name;
use super::sites::Sites;
use super::traffic::Moved;
use super::watch::Watch;
use super::{Event, ServiceMemory, view};

/// An event lists at most this many different answers of one service for other classes of clients.
const ELSEWHERE_MAX: usize = 16;

impl Daemon {
    /// Decides for all inputs since the last conclusion. The caller carries out the effects first, because clients
    /// wait for the table, and then calls [`Daemon::aftermath`]. The head of `daemon.rs` gives the whole order of
    /// calls.
    pub fn conclude(&mut self, now: Now) -> Effects {
        let mut effects = Effects::default();
        self.note_promotions(now);
        self.flips(now);
        self.tend_sites(now);
        self.amend_if_quick();
        self.assess_knowledge();
        self.expire(now);
        self.follow_forgotten(now);
        let mut moved = Moved::default();
        for _ in 0..ROUNDS_MAX {
            self.update_outside();
            moved.extend(&self.step_traffic(now));
            if self.judge_moves(now) {
                moved.extend(&self.step_traffic(now));
            }
            if self.balance(now.mono) {
                moved.extend(&self.step_traffic(now));
            }
            let waits = self.evaluate_triggers(now);
            self.oversee(now);
            if !self.drive_engine(now, &mut effects) && !waits {
                break;
            }
        }
        self.watch_for_stalls(now);
        self.advise(now);
        self.moved.extend(&moved);
        // Changed addresses of alias targets have their own event.
        moved.answers.extend(&self.aliases.take_changed());
        self.recorder.note_moved(&moved);
        let Self { setup, traffic, aliases, outbox, events, .. } = self;
        let decided =
            Decided { setup, traffic, aliases, moved: &moved, lacks_orders: self.outside.lacks_orders };
        effects.publish = self.publisher.compile(&decided, now, outbox, events);
        effects.early_probes = self.senses.take_early_probes(&self.setup.config);
        effects
    }

    /// Returns what happened since the last aftermath, and what must be written.
    pub fn aftermath(&mut self, now: Now) -> Aftermath {
        let moved = std::mem::take(&mut self.moved);
        for id in moved.places.iter() {
            self.keep_service(id);
        }
        self.report_answers(&moved, now);
        self.report_duties();
        self.measure_drains(now);
        self.report_store_health();
        self.aliases.keep(&mut self.outbox);
        self.share_state(now);
        let replies = self.take_replies(now);
        let shared = self.shared_work(now);
        let events = std::mem::take(&mut self.events);
        let mut write = None;
        if self.storeless.is_none() {
            for record in events.iter().flat_map(Event::records) {
                self.outbox.fact(now.wall, record);
            }
            let has_updates = self.sites.is_none() && self.updates.waiting() > 0;
            write = self.outbox.next(now.mono, has_updates);
            if let Some(write) = write.as_mut().filter(|_| self.sites.is_none()) {
                write.state.extend(self.updates.next_write(self.outbox.writes_until(), None));
            }
        }
        let wake = self.wake(now);
        let settled = std::mem::take(&mut self.settled);
        Aftermath { events, write, replies, settled, notices: self.take_notices(now), shared, wake }
    }

    fn step_traffic(&mut self, now: Now) -> Moved {
        self.traffic.step(&self.setup.config, &self.setup.audiences, &self.senses, &self.outside, now)
    }

    fn flips(&mut self, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let (turned, changes) = self.senses.settle(now.mono);
        self.changes(changes);
        if turned {
            let blind = self.senses.self_check.blind();
            let words = blind
                .map_or_else(|| "enough targets respond again".to_owned(), |blind| blind.description.clone());
            let blind = blind.is_some();
            self.events.push(Event::Blind { blind, words });
        }
        let turns = self.senses.turns(&config, now);
        for flip in turns.regions {
            let region = config.regions.name(flip.region).to_string();
            if flip.from.is_bad() && flip.to.serves() {
                self.engine.nudge(&region);
            }
            if flip.to.is_bad() {
                self.stop_drills(&region, &format!("turned {}", flip.to.as_str()));
            }
            self.events.push(Event::Flip {
                region,
                from: flip.from,
                to: flip.to,
                generation: flip.generation,
                why: flip.why,
            });
        }
        for (service, flip) in turns.places {
            self.events.push(Event::Place {
                service: config.services.name(service).to_string(),
                region: config.regions.name(flip.region).to_string(),
                from: flip.from,
                to: flip.to,
                why: flip.why,
            });
        }
        for (place, state) in &self.senses.places {
            let kept = self.kept_places.entry(*place).or_default();
            if let Some(known) = state.known().filter(|known| differs(Some(known), kept.as_ref())) {
                self.outbox.put(StateKey::Place(&place_name(&config, place.0, place.1)), known);
                *kept = Some(known.clone());
            }
        }
        for region in config.regions.ids() {
            let known = self.senses.regions[region].known();
            let differs = differs(known, self.kept[region].as_ref());
            if let Some(known) = known.filter(|_| differs) {
                self.outbox.put(StateKey::Region(config.regions.name(region)), known);
                self.kept[region] = Some(known.clone());
            }
        }
    }

    fn expire(&mut self, now: Now) {
        // Sites with different clocks would end an order at different times, so the leader ends it for all.
        if self.sites.as_ref().is_some_and(|sites| !sites.may_expire(now.mono)) {
            return;
        }
        let config = Arc::clone(&self.setup.config);
        let clock = |region| {
            Self::clock_of(self.sites.as_ref(), StateKey::Override(config.regions.name(region)), now)
        };
        for (region, word) in self.traffic.expire(clock) {
            let region = self.setup.config.regions.name(region).to_string();
            self.outbox.remove(StateKey::Override(&region));
            self.events.push(Event::Released {
                region,
                word: Some(word.kind.as_str().to_owned()),
                owner: None,
                reason: format!("expired: {}", word.reason),
            });
        }
        let clock =
            |service| Self::clock_of(self.sites.as_ref(), StateKey::Dial(config.services.name(service)), now);
        for (service, dial) in self.traffic.end_dials(clock) {
            self.keep_service(service);
            let service = self.setup.config.services.name(service).to_string();
            let reason = format!("expired: {}", dial.reason);
            self.events.push(Event::DialReleased { service, by: None, reason });
        }
        let clock = || Self::clock_of(self.sites.as_ref(), StateKey::Automation, now);
        if let Some(off) = self.off.take_if(|off| off.expires.is_over(clock())) {
            self.outbox.remove(StateKey::Automation);
            let reason = format!("expired: {}", off.reason);
            self.events.push(Event::Automation { enabled: true, owner: None, reason });
        }
    }

    /// Derives from the engine's state which regions are quarantined, and which services will be dialled.
    fn update_outside(&mut self) {
        let config = &self.setup.config;
        let owes = |region: &RegionId| self.engine.owes(config.regions.name(*region));
        let mut dialling: BTreeSet<ServiceId> =
            self.engine.dials_ahead().filter_map(|service| config.services.id(service)).collect();
        // Services of workflows that are about to start count too, so that clients get a short TTL and ask again
        // soon.
        for watch in self.triggers.all().iter().filter(|watch| watch.state.waits()) {
            let stages = self.setup.workflows[watch.workflow].stages.iter();
            dialling.extend(stages.flat_map(|stage| stage.spec.services()).copied());
        }
        self.outside.quarantined = config.regions.ids().filter(owes).collect();
        self.outside.dialling = dialling;
        self.outside.lacks_orders = self.lacks_orders();
        let shared = |name: &str| self.sites.as_ref()?.home(name);
        if !self.outside.lacks_orders && self.homes.review(&self.setup, &shared, &mut self.outbox) {
            self.outside.staying = self.homes.staying();
        }
    }

    /// Allows or refuses the moves that changed policies ask for. Returns whether it has judged any.
    fn judge_moves(&mut self, now: Now) -> bool {
        let verdicts = self.homes.verdicts(self.view(), now);
        for (service, entry) in &verdicts {
            self.homes.settle(&self.setup.config, *service, entry, &mut self.outbox);
        }
        if !verdicts.is_empty() {
            self.outside.staying = self.homes.staying();
        }
        !verdicts.is_empty()
    }

    /// Advances the engine. Returns whether it has dialled a service or ended a wait, which requires another round of
    /// decisions.
    fn drive_engine(&mut self, now: Now, effects: &mut Effects) -> bool {
        self.pass_facts_to_engine(now);
        let gate = self.view().gate();
        if self.sites.as_ref().is_some_and(|sites| !sites.leads()) {
            return false;
        }
        let mut again = false;
        for step in self.engine.advance(now, &gate, &mut self.rng) {
            match step {
                EngineAction::Append(entries) => {
                    let answers = self.answers_in_batch(now);
                    let outbox = self.sites.as_mut().map_or(&mut self.outbox, |sites| &mut sites.outbox);
                    outbox.engine(entries, answers);
                }
                EngineAction::Refuse(receipt, refusal) => self.refused(receipt, &refusal),
                EngineAction::Perform(call) => match &call.op {
                    Op::Dial(op) => {
                        let outcome = self.perform_dial(&call, &op.clone(), now);
                        self.outcome(&call, outcome);
                        again = true;
                    }
                    _ => {
                        let mut call = *call;
                        match call.op.inner_mut() {
                            Op::Database(op) => {
                                self.positions.inform(op);
                                op.refusing = self.refusals.lasting(&op.cluster, now.mono);
                                self.add_last_promotion(op);
                                self.add_rejoins(op, Some(&call.execution));
                            }
                            Op::Rejoin(op) => self.add_last_promotion(&mut op.database),
                            _ => {}
                        }
                        effects.calls.push(call);
                    }
                },
            }
        }
        self.end_steps() || again
    }

    fn report_answers(&mut self, moved: &Moved, now: Now) {
        // Each step of a ramp or of spill would otherwise report thousands of services.
        let mut services: IdSet<ServiceId> =
            moved.answers.iter().filter(|id| !moved.portions.contains(*id)).collect();
        services.extend(&moved.picks);
        if services.is_empty() {
            return;
        }
        let config = &self.setup.config;
        let services = services.iter().map(|id| {
            let audience = &self.setup.audiences[id.position()];
            let (rule, _) = self
                .traffic
                .explain(config, &self.senses, id, audience, UNKNOWN, now.mono)
                .unwrap_or_default();
            let choice = self.traffic.choice(id);
            Answer {
                service: config.services.name(id).to_string(),
                regions: view::answers(config, choice, UNKNOWN),
                elsewhere: view::elsewhere(config, choice, UNKNOWN)
                    .into_iter()
                    .take(ELSEWHERE_MAX)
                    .map(|elsewhere| elsewhere.answers)
                    .collect(),
                rule,
                ttl: self.answer_ttl(id),
                only_ttl: !moved.picks.contains(id),
            }
        });
        self.events.push(Event::Answers { table: self.publisher.generation, services: services.collect() });
    }

    pub(super) fn keep_service(&mut self, id: ServiceId) {
        let config = &self.setup.config;
        let key = StateKey::Service(config.services.name(id));
        let memory = self.traffic.memory(config, id);
        match memory == ServiceMemory::default() {
            true => self.outbox.remove(key),
            false => self.outbox.put(key, &memory),
        }
    }

    fn report_duties(&mut self) {
        let config = &self.setup.config;
        let duties = self.traffic.duties(config);
        for (region, to) in duties.iter() {
            let from = std::mem::replace(&mut self.duties[region], *to);
            if from != *to {
                let region = config.regions.name(region).to_string();
                self.events.push(Event::Duty { region, from, to: *to });
            }
        }
    }

    fn report_store_health(&mut self) {
        let failing = self.store_trouble().or(self.storeless.as_deref()).map(str::to_owned);
        if failing.is_some() != self.was_failing {
            self.was_failing = failing.is_some();
            let healthy = failing.is_none();
            self.events.push(Event::Store { healthy, reason: failing.unwrap_or_default() });
        }
    }

    fn wake(&self, now: Now) -> Option<Mono> {
        let due = |watch: &Watch| watch.state.due_in(watch.trigger(&self.setup), now.mono);
        // A trigger that is due and has not started waits for something other than time.
        let due = self.triggers.all().iter().filter_map(due).filter(|due| !due.is_zero());
        let triggers = due.map(|due| now.mono + due);
        let notices = self.notices.wake().filter(|_| !self.stopping);
        let engine = self.engine.wake().filter(|_| self.sites.as_ref().is_none_or(Sites::leads));
        triggers.chain(engine).chain(self.outbox.retry_at()).chain(notices).min()
    }
}

/// Whether a region's known health has changed since it was last stored.
fn differs(known: Option<&Known>, kept: Option<&Known>) -> bool {
    match (known, kept) {
        (Some(known), Some(kept)) => {
            (known.health, known.generation, known.armed) != (kept.health, kept.generation, kept.armed)
        }
        (known, kept) => known.is_some() != kept.is_some(),
    }
}
