//! Decides once for all inputs since the last conclusion, and reports what happened.

use std::cell::LazyCell;
use std::sync::Arc;

use pointsman_base::{Mono, Now};
use pointsman_config::Mode;
use pointsman_health_tracker::{Probation, place_name};
use pointsman_region::{Flip, Known};
use pointsman_routing::{MovedServices, return_triggers};
use pointsman_sites::Sites;
use pointsman_store_protocol::{SharedWork, StateKey};
use pointsman_workflow::{Call, EngineAction, Op};

use crate::daemon::{Daemon, DeferredEffects, Effects, ROUNDS_MAX};
use crate::databases::{AlertKind, add_rejoins};
use crate::events::Event;
use crate::situation::load::DrainInputs;
use crate::status::changes::report_changes;
use crate::status::recording::{Recorder, Sources};
use crate::steering;
use crate::traffic::quarantine::update_quarantines;
use crate::triggers::{ReturnState, ReturnStep, Watch, sharers_ahead, skip_return};
use crate::workflows::drill::stop_drills;
use crate::zones::publisher::Decided;
use crate::zones::updates::INLINE_NAMES_MAX;

impl Daemon {
    /// Decides for all inputs since the last conclusion. The caller carries out the effects first,
    /// because clients wait for the table, and then calls [`Daemon::deferred_effects`]. The head of
    /// `daemon.rs` gives the whole order of calls.
    pub fn conclude(&mut self, now: Now) -> Effects {
        let mut effects = Effects {
            heartbeats: std::mem::take(&mut self.heartbeats),
            ..Effects::default()
        };
        self.storage.watch_disk(now.mono);
        self.writers.note_promotions(&mut self.storage, now);
        let last_promotion = |cluster: &str| self.oversight.last_promotion(&self.engine, cluster);
        self.writers
            .explain_moves(&mut self.storage, last_promotion, now.wall);
        self.flips(now);
        self.tend_sites(now);
        self.events.extend(self.storage.merge_revocations(now));
        self.amend_if_quick();
        self.storage.assess_knowledge(
            &self.setup,
            self.publisher.keyless(&self.setup),
            &self.updates,
        );
        self.missed_promotions.forget_if_current(&mut self.storage);
        self.outside.promoted = self.missed_promotions.by_service(self.situation());
        self.outside.isolated = self.situation().isolated_services();
        edit_traffic!(self, expire(now));
        edit_traffic!(self, follow_forgotten(&mut self.arming, &self.nodes, now));
        let mut moved = MovedServices::default();
        for _ in 0..ROUNDS_MAX {
            self.update_outside(now.mono);
            moved.extend(&self.step_traffic(now));
            if self.judge_moves(now) {
                moved.extend(&self.step_traffic(now));
            }
            if self.balance(now.mono) {
                moved.extend(&self.step_traffic(now));
            }

            self.start_followers(now);
            let waits = self.evaluate_triggers(now) | self.advance_evacuation(now);
            self.oversee(now);
            if !self.drive_engine(now, &mut effects) && !waits {
                break;
            }
        }

        let outputs = self.triggers.watch_for_stalls(situation!(self), now);
        self.emit(outputs);
        let facts = (&self.reported, &self.triggers, &self.evacuations);
        let (notices, has_changed) =
            self.site_blockers
                .review(situation!(self), facts, &self.notices, now);
        self.emit(notices);
        if has_changed {
            self.site_blockers.keep(&mut self.storage);
        }

        if let Some(rehearsed) = &self.reported.rehearsed {
            let outputs = self.rehearsal_alarm.review(
                &rehearsed.rehearsals,
                &self.setup,
                &mut self.storage,
                now,
            );
            self.emit(outputs);
        }

        self.events.extend(
            self.anycast
                .follow_site_orders(&self.setup, &mut self.storage, now),
        );
        self.anycast.advise(situation!(self), now);
        self.moved.extend(&moved);

        // Changed addresses of alias targets have their own event.
        moved.answers.extend(&self.aliases.take_changed());
        self.recorder.note_moved(&moved);
        let is_outdated = self.situation().doubts_dials();
        let Self {
            setup,
            traffic,
            aliases,
            storage,
            ..
        } = self;
        let decided = Decided {
            setup,
            traffic,
            aliases,
            moved: &moved,
            lacks_orders: self.outside.lacks_orders,
            is_outdated,
        };
        if let Some((table, events)) = self.publisher.compile(&decided, now, storage) {
            effects.publish = Some(table);
            self.events.extend(events);
        }

        effects.early_probes = self.health_tracker.take_early_probes(&self.setup.config);
        effects
    }

    /// Returns what happened since the last call of `deferred_effects`, and what must be written.
    pub fn deferred_effects(&mut self, now: Now) -> DeferredEffects {
        let moved = std::mem::take(&mut self.moved);
        for id in moved.places.iter() {
            edit_traffic!(self, keep_service(id));
        }

        self.events.extend(situation!(self).report_answers(
            &self.aliases,
            &self.publisher,
            &moved,
            now,
        ));
        self.report_duties();
        let Self {
            setup,
            health_tracker,
            traffic,
            engine,
            readings,
            storage,
            ..
        } = self;
        self.drains.measure_drains(
            &DrainInputs {
                setup,
                health_tracker,
                traffic,
                engine,
            },
            readings,
            storage,
            now,
        );
        self.report_store_health();
        self.aliases.keep(&mut self.storage);
        self.retention
            .sweep(&self.setup.config, &mut self.parked, &mut self.storage, now);
        self.share_state(now);
        let replies = self.replies.take_replies(
            &self.setup,
            &self.updates,
            &self.answers,
            &mut self.storage,
            now,
        );
        let shared = self.shared_work(now);
        let events = std::mem::take(&mut self.events);
        let mut write = None;
        if self.storage.storeless().is_none() {
            for record in events.iter().flat_map(Event::records) {
                self.storage.fact(now.wall, record);
            }
            write = self.storage.next_write(&mut self.updates, now.mono);
        }

        let wake = self.wake(now);
        let settled = std::mem::take(&mut self.settled);
        DeferredEffects {
            events,
            write,
            replies,
            settled,
            notices: self.take_notices(now),
            shared,
            wake,
        }
    }

    fn step_traffic(&mut self, now: Now) -> MovedServices {
        self.traffic.step(
            &self.setup.config,
            &self.setup.audiences,
            &self.health_tracker,
            &self.outside,
            now,
        )
    }

    fn flips(&mut self, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let (turned, changes) = self.health_tracker.settle(now.mono);
        self.events
            .extend(report_changes(&self.setup, &self.health_tracker, changes));
        if turned {
            let blind = self.health_tracker.self_check.blind();
            let description = blind.map_or_else(
                || "enough targets respond again".to_owned(),
                |blind| blind.description.clone(),
            );
            let blind = blind.is_some();
            self.events.push(Event::Blind { blind, description });
        }

        let sites = self.storage.sites();
        let passed = LazyCell::new(|| sites.map(Sites::first_passes).unwrap_or_default());
        let probation = self
            .health_tracker
            .review_probation(&move |check| passed.contains(&check));
        if let Some(probation) = probation {
            self.storage.put_local(Probation::KEY, probation);
        }

        let turns = self.health_tracker.turns(&config, now);
        for flip in turns.regions {
            let region = config.regions.name(flip.region).to_string();
            self.tell_engine(&flip);
            self.events.push(Event::Flip {
                region,
                from: flip.from,
                to: flip.to,
                generation: flip.generation,
                why: flip.why,
            });
        }

        for (key, known) in turns.scopes {
            self.storage.put_local(StateKey::Region(&key), &known);
        }

        for (id, members) in turns.pools {
            let pool = config.pools.name(id).to_string();
            self.storage.keep_pool(&config, &self.health_tracker, &pool);
            if members.is_empty() {
                continue;
            }

            self.events.push(Event::Pool {
                pool,
                description: self
                    .health_tracker
                    .describe_pool_change(&config, id, &members),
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

        for (place, state) in &self.health_tracker.places {
            let kept = self.kept_places.entry(*place).or_default();
            if let Some(known) = state
                .known()
                .filter(|known| differs(Some(known), kept.as_ref()))
            {
                self.storage.put_local(
                    StateKey::Place(&place_name(&config, place.0, place.1)),
                    known,
                );
                *kept = Some(known.clone());
            }
        }

        for region in config.regions.ids() {
            let known = self.health_tracker.regions[region].known();
            let differs = differs(known, self.kept[region].as_ref());
            if differs && let Some(known) = known {
                self.storage
                    .put_local(StateKey::Region(config.regions.name(region)), known);
                self.kept[region] = Some(known.clone());
            }
        }
    }

    /// Retrying an obligation and stopping a drill are cautious, so this site's own flips count as
    /// well as agreed ones.
    fn tell_engine(&mut self, flip: &Flip) {
        let region = self.setup.config.regions.name(flip.region);
        if flip.from.is_bad() && flip.to.serves() {
            self.engine.nudge(region);
        }

        if flip.to.is_bad() {
            stop_drills(
                &mut self.engine,
                region,
                &format!("turned {}", flip.to.as_str()),
            );
        }
    }

    /// Derives from the engine's state which regions are quarantined, and which services will be
    /// dialled.
    fn update_outside(&mut self, now: Mono) {
        let config = &self.setup.config;
        update_quarantines(
            &self.setup,
            &mut self.engine,
            &self.assumed_quarantine,
            &mut self.outside,
        );
        let running = self
            .engine
            .dials_ahead()
            .filter_map(|(name, it)| Some((config.services.id(name)?, it)));
        let ahead = running
            .chain(self.triggers.dials_ahead(&self.setup, now))
            .chain(sharers_ahead(&self.setup, &self.engine));
        self.outside.dialling = self.countdowns.step(config, &self.traffic, ahead, now);
        self.engine.time_ttl_waits(now, |plan| {
            self.countdowns
                .wait_ends(config, &self.health_tracker, plan)
        });
        self.outside.lacks_orders = self.storage.lacks_orders();

        if !self.outside.lacks_orders && self.assignments.review(&self.setup, &mut self.storage) {
            self.outside.staying = self.assignments.staying();
        }
    }

    /// Allows or refuses the moves that changed policies ask for. Returns whether it has judged
    /// any.
    fn judge_moves(&mut self, now: Now) -> bool {
        let verdicts = self.assignments.verdicts(self.situation(), now);
        for (service, entry) in &verdicts {
            self.assignments
                .settle(&self.setup.config, *service, entry, &mut self.storage);
        }

        if !verdicts.is_empty() {
            self.outside.staying = self.assignments.staying();
        }

        !verdicts.is_empty()
    }

    /// Advances the engine. Returns whether it has dialled a service or ended a wait, which
    /// requires another round of decisions.
    fn drive_engine(&mut self, now: Now, effects: &mut Effects) -> bool {
        self.pass_facts_to_engine(now);
        let gate = self.situation().gate();
        if self.storage.sites().is_some_and(|sites| !sites.leads()) {
            return false;
        }

        self.engine.withdraw(self.situation().reconsider(now));
        let mut again = false;
        for step in self.engine.advance(now, &gate, &mut self.rng) {
            match step {
                EngineAction::Append(entries) => {
                    let answers = self
                        .answers
                        .answers_in_batch(&self.engine, &self.storage, now);
                    self.storage.append(entries, answers);
                }
                EngineAction::Refuse(receipt, refusal) => self.refused(receipt, &refusal),
                EngineAction::Perform(call) => match &call.op {
                    Op::Dial(op) => {
                        let harm = self.situation().worsens(op);
                        let outcome = edit_traffic!(self, perform_dial(&call, op, harm, now));
                        self.outcome(&call, outcome);
                        again = true;
                    }
                    _ => {
                        let mut call = *call;
                        let scoped = situation!(self)
                            .for_triggers_of(call.execution.workflow().unwrap_or_default());
                        let lost_writer = scoped.lost_writer(&call, now.mono);
                        match call.op.inner_mut() {
                            Op::Database(op) => {
                                self.oversight.readdress(op);
                                self.positions.inform(op);
                                self.positions.add_context(&self.setup.config, op);
                                op.context.closed_regions =
                                    self.planner().closed_regions(&call.execution, op, now);
                                op.lost_writer = lost_writer;
                                op.writer_health = scoped.writer_health(&op.cluster);
                                let is_crashing = self.situation().is_crashing(&op.cluster);
                                op.sighted_writers =
                                    self.oversight.sighted_writers(&op.cluster, is_crashing);

                                // A check of a request waits for these servers to return.
                                if op.sent_request().is_none() {
                                    op.refusing = self.refusals.lasting(&op.cluster, now.mono);
                                }

                                self.oversight.add_last_promotion(&self.engine, op);
                                add_rejoins(&self.setup, &self.engine, op, Some(&call.execution));
                            }
                            Op::Rejoin(op) => {
                                self.positions
                                    .add_context(&self.setup.config, &mut op.database);
                                self.oversight
                                    .add_last_promotion(&self.engine, &mut op.database);
                            }
                            _ => {}
                        }

                        effects.calls.push(call);
                    }
                },
            }
        }

        self.end_steps() || again
    }

    fn report_duties(&mut self) {
        let config = &self.setup.config;
        let duties = self.traffic.duties(config);
        for (region, to) in duties.iter() {
            let from = std::mem::replace(&mut self.duties[region], *to);
            if from != *to {
                let region = config.regions.name(region).to_string();
                self.events.push(Event::Duty {
                    region,
                    from,
                    to: *to,
                });
            }
        }
    }

    fn report_store_health(&mut self) {
        let failing = self
            .storage
            .store_trouble()
            .or(self.storage.storeless())
            .map(str::to_owned);
        if failing.is_some() != self.was_failing {
            self.was_failing = failing.is_some();
            let healthy = failing.is_none();
            self.events.push(Event::Store {
                healthy,
                reason: failing.unwrap_or_default(),
            });
        }
    }

    fn wake(&self, now: Now) -> Option<Mono> {
        let due = |watch: &Watch| watch.state.due_in(watch.trigger(&self.setup), now.mono);

        // A trigger that is due and has not started waits for something other than time.
        let due = self
            .triggers
            .all()
            .iter()
            .filter_map(due)
            .filter(|due| !due.is_zero());
        let triggers = due.map(|due| now.mono + due);
        let notices = if self.stopping {
            None
        } else {
            self.notices.wake()
        };
        let engine = if self.storage.sites().is_none_or(Sites::leads) {
            self.engine.wake()
        } else {
            None
        };
        triggers
            .chain(engine)
            .chain(self.storage.retry_at())
            .chain(notices)
            .chain(self.publisher.is_signing().then_some(now.mono))
            .min()
    }

    /// Ends the wait after each dial step that has lost one of its two regions. Returns whether
    /// there were any.
    fn end_steps(&mut self) -> bool {
        let ends = self
            .engine
            .steps()
            .filter_map(|step| Some((step.intent, self.situation().step_ends(&step)?)));
        let ends: Vec<_> = ends.collect();
        ends.iter()
            .for_each(|(intent, outcome)| self.engine.end_wait(*intent, outcome));
        !ends.is_empty()
    }

    /// The messages to send to the channels now. Each ends with [`Daemon::notice_ended`].
    fn take_notices(&mut self, now: Now) -> Vec<Call> {
        if self.stopping || self.storage.is_held() {
            return Vec::new();
        }

        if std::mem::take(&mut self.notices.stale) {
            for key in
                self.notices
                    .gather_notices(situation!(self), &self.nodes, &self.oversight, now)
            {
                self.storage.remove_local(key);
            }
        }

        self.notices.take_due(&self.setup, &self.storage, now)
    }

    /// Acts on the rounds and outcomes since the last conclusion.
    fn oversee(&mut self, now: Now) {
        self.oversight
            .settle_rebuilt(&mut self.positions, &self.storage, now);
        for cluster in self.writers.take_relocated() {
            self.oversight.end_protection(&cluster, now);
        }

        for cluster in self.oversight.take_probed(now) {
            self.oversee_database(&cluster, now);
            self.oversight
                .update_protection(&self.positions, &cluster, now);
            self.evaluate_returns(&cluster, now);
        }

        let outputs = self.oversight.report_and_store(&mut self.storage, now);
        self.emit(outputs);
    }

    fn oversee_database(&mut self, cluster: &str, now: Now) {
        let Some(review) = self
            .oversight
            .review(self.situation(), &self.triggers, cluster)
        else {
            return;
        };

        let (events, restores) = if self.storage.decides() {
            self.oversight
                .act_on(&mut self.engine, cluster, &review, now)
        } else {
            (Vec::new(), false)
        };
        self.events.extend(events);
        let Some(changes) = self
            .oversight
            .update_alerts(cluster, &review, restores, now)
        else {
            return;
        };

        for change in changes {
            self.events
                .push(self.planner().alert_event(cluster, change, now));
        }

        if self.storage.decides() && self.setup.config.mode != Mode::Observe {
            for kind in AlertKind::ALL {
                if self.oversight.must_notify(
                    &self.engine,
                    |id| self.notices.has_asked(id),
                    cluster,
                    kind,
                ) && let Some(alert) = self.planner().database_alert(cluster, kind, now)
                {
                    let notice = self.oversight.notify_of(&alert);
                    self.emit([notice]);
                }
            }
        }
    }

    /// Records what the last conclusion has changed. Call it after the table is published and
    /// before [`Daemon::deferred_effects`], with the time of the conclusion.
    pub fn record_answers(&mut self, now: Now) {
        if self.storage.storeless().is_some() {
            return;
        }
        if self.storage.drop_excess_frames() {
            self.recorder = Recorder::default();
        }

        // A new dial can leave the answers as they are.
        for event in &self.events {
            if let Event::Dialled { service, .. } | Event::DialReleased { service, .. } = event
                && let Some(id) = self.setup.config.services.id(service)
            {
                self.recorder.note_dialled(id);
            }
        }

        if let Some(frame) = self.recorder.frame(Sources {
            setup: &self.setup,
            health_tracker: &self.health_tracker,
            traffic: &self.traffic,
            aliases: &self.aliases,
            outside: &self.outside,
            now,
        }) {
            self.storage.record_frame(frame);
        }
    }

    /// Hands the engine the facts that its executions wait for.
    fn pass_facts_to_engine(&mut self, now: Now) {
        self.arming.record_serving_regions(&self.health_tracker);
        if self.engine.needs_observations() {
            let services: Vec<String> = self.engine.dials().map(str::to_owned).collect();
            let seen = self
                .nodes
                .seen(self.situation(), services.iter().map(String::as_str));
            self.engine.observe(seen, now.mono);
        }
    }

    /// Does what is due between the sites, before the daemon decides on traffic and workflows.
    fn tend_sites(&mut self, now: Now) {
        self.storage.watch_clock(now);
        edit_traffic!(
            self,
            resync_after_reload(&mut self.oversight, &mut self.publisher, now)
        );
        self.withdraw_unanswered(now);
        let changes = self
            .storage
            .sites_mut()
            .map(|sites| sites.tend_recovery(&self.setup, now));
        self.apply_changes(changes.unwrap_or_default(), now);
        let Some(sites) = self.storage.sites() else {
            return;
        };

        match sites.cut_off().map(str::to_owned) {
            Some(why) if sites.leads() => self.cease_to_lead(&why, now),
            // It has taken the key `leader` in order to write its copy.
            None if sites.has_term() && !sites.leads() && self.site_reporter().is_eligible() => {
                self.begin_to_lead(false, now);
            }
            _ => {}
        }

        if self.storage.decides()
            && let Some((report, sites)) =
                self.site_reporter().report().zip(self.storage.sites_mut())
        {
            let flips = sites.judge_together(&self.setup, report, now);
            sites.judge_scopes(&self.setup.config, &self.health_tracker, now);
            for flip in flips {
                self.tell_engine(&flip);
            }
        }

        self.storage.settle_outcomes(&self.setup, &mut self.engine);
    }

    /// Queues what operators and workflows have ordered since the last time.
    pub(crate) fn share_state(&mut self, now: Now) {
        let Some(sites) = self.storage.leader_mut() else {
            return;
        };

        sites.share(StateKey::Automation, self.off.as_ref());
        self.publisher
            .zones
            .count_versions(sites, self.updates.newest(), now);
        self.assignments.share(&mut self.storage);
        if let Some(sites) = self.storage.leader_mut()
            && self.traffic.take_ordered()
        {
            sites.share_traffic(&self.setup, &self.traffic, now);
        }
    }

    /// What the connection to the store has to do now; `None` if the sites share no store.
    fn shared_work(&mut self, now: Now) -> Option<SharedWork> {
        let (report, stands) = self.site_reporter().candidacy(now)?;
        self.storage.next_shared_work(
            &self.setup,
            &mut self.updates,
            &mut self.rng,
            report,
            stands,
            now,
        )
    }

    /// Adjusts spill after a step of `Traffic`. Returns whether another step is needed.
    fn balance(&mut self, now: Mono) -> bool {
        let Some(events) = self.balancer.rebalance(situation!(self), now) else {
            return false;
        };

        self.events.extend(events);
        match self.balancer.state() {
            Some(state) => self.storage.put_local(steering::KEY.to_owned(), &state),
            None => self.storage.remove_local(steering::KEY.to_owned()),
        }

        self.traffic
            .set_allowances(self.balancer.allowances(&self.setup.config))
    }

    /// Serves the stored updates, if that takes little work.
    fn amend_if_quick(&mut self) {
        match self
            .updates
            .amendment(&self.setup, &self.publisher, &self.storage)
        {
            None => self.updates.served = self.updates.progress(&self.storage),
            Some(_)
                if self
                    .publisher
                    .image()
                    .lags_by_more_than(INLINE_NAMES_MAX, self.updates.stored()) => {}
            Some(work) => self.amend(work.compile()),
        }
    }

    fn start_followers(&mut self, now: Now) {
        let work = self.triggers.review_followers(planner!(self), now);
        work.marks
            .into_iter()
            .for_each(|mark| self.storage.set_mark(&mut self.engine, mark));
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
    fn evaluate_triggers(&mut self, now: Now) -> bool {
        let mut others_wait = false;
        self.triggers.note_recoveries(situation!(self), now.mono);
        for position in 0..self.triggers.all().len() {
            let before = self.triggers.all()[position].state.clone();

            if let Some(occasion) = self.triggers.step(situation!(self), position, now) {
                let gate = self.situation().gate();
                let planned = self
                    .triggers
                    .plan_start(self.planner(), position, occasion, now);
                let started = planned
                    .and_then(|(plan, cause)| self.engine.start(plan, cause, &gate, &mut self.rng));
                self.triggers.note_start(position, occasion, started);
            }

            others_wait |= self.triggers.all()[position].state.waits() != before.waits();
            if self.storage.decides() {
                let outputs = self
                    .triggers
                    .report_step(situation!(self), position, &before, now);
                self.emit(outputs);
            }
        }

        others_wait
    }

    /// Evaluates the triggers of a cluster after a round of its probes, and starts the workflows
    /// that are due.
    fn evaluate_returns(&mut self, cluster: &str, now: Now) {
        let setup = Arc::clone(&self.setup);
        let cluster = setup.config.clusters.id(cluster);
        for (workflow, trigger) in
            return_triggers(&setup).filter(|(_, trigger)| Some(trigger.cluster) == cluster)
        {
            let state = match self
                .triggers
                .step_return(planner!(self), workflow, trigger, now)
            {
                ReturnStep::Becomes(state) => state,
                ReturnStep::Skip(returned) => {
                    skip_return(
                        &mut self.engine,
                        &mut self.storage,
                        &workflow.name,
                        &returned,
                    );
                    ReturnState::Idle
                }
                ReturnStep::Start(plan, returned) => {
                    let gate = self.situation().gate();
                    let sites = &self.setup.config.sites;
                    self.engine.allow_parallel_returns(
                        self.storage
                            .sites()
                            .is_none_or(|it| it.all_read_parallel_returns(sites)),
                    );
                    let started =
                        self.engine
                            .start_for_return(*plan, returned, &gate, &mut self.rng);
                    self.triggers.note_return_start(started)
                }
            };

            let outputs =
                self.triggers
                    .set_return_state(situation!(self), workflow, trigger, state, now);
            self.emit(outputs);
        }
    }
}

/// Whether a region's known health has changed since it was last stored.
fn differs(known: Option<&Known>, kept: Option<&Known>) -> bool {
    known.map(Known::essence) != kept.map(Known::essence)
}
