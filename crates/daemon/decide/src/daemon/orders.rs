//! Passes an order through its steps: repetition, leader, guards, effect and reply.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Expiry, Mono, Now, Timestamp, legible_in_full, listed};
use pointsman_config::SwitchedBy;
use pointsman_order::{
    Accepted, Goal, KeyClaim, Off, Order, OrderKind, OrderRequest, Refused, RefusedKind, command,
};
use pointsman_policy::{Dial, Override, OverrideKind};
use pointsman_routing::Countdowns;
use pointsman_sites::{
    Defeat, Handed, LEADER_WAIT, OrderStamp, Precedence, Sites, UNCONFIRMED, expiry_mut, subject,
    tied_subject,
};
use pointsman_store_protocol::{Key, StateKey};
use pointsman_update::Sender;
use pointsman_wire::Name;
use pointsman_workflow::{By, Cause, DialOp, Mark, NodeMemory, Plan, quoted};

use crate::daemon::Daemon;
use crate::events::Event;
use crate::events::notice::{Notice, Output};
use crate::events::text::describe_shares;
use crate::orders::reply::{OrderId, Recipient};
use crate::safety::workflow_start::Initiator;
use crate::storage::Pending;
use crate::traffic::validate_order::expiry;
use crate::workflows::drill::stop_drills;
use crate::workflows::evacuations::Due;

impl Daemon {
    /// Carries out an operator's order, or hands it to the workflow engine or the leader site. The
    /// reply follows in [`DeferredEffects::replies`](crate::DeferredEffects::replies).
    ///
    /// # Errors
    /// The order is refused at once.
    pub fn order(
        &mut self,
        request: impl Into<OrderRequest>,
        now: Now,
    ) -> Result<OrderId, Refused> {
        let request: OrderRequest = request.into();
        request.order.check_signed()?;
        let request = request.legible();
        let claim = self.storage.claim(&self.setup, &request, now)?.or_else(|| {
            self.storage
                .generate_claim(&self.setup, &mut self.rng, &request.order, now)
        });
        let pending = self.route(&request.order, claim.as_ref(), now)?;
        Ok(self.replies.add_client(claim, pending))
    }

    fn route(
        &mut self,
        order: &Order,
        claim: Option<&KeyClaim>,
        now: Now,
    ) -> Result<Pending, Refused> {
        // Only a leader of this release knows every key that was used, and only this site knows its
        // own.
        let is_outdated = self
            .storage
            .sites()
            .and_then(Sites::outdated_leader)
            .is_some();
        if let Some(claim) = claim.filter(|claim| is_outdated || self.answers.has_local(claim))
            && let Some(first) = self.answers.repeated(
                &self.setup,
                &self.engine,
                &self.storage,
                claim,
                &order.what,
                now,
            )?
        {
            return Ok(first);
        }

        if is_outdated
            && self
                .setup
                .config
                .regions
                .values()
                .any(|region| region.load.is_some())
        {
            self.planner().check_overload_here(order, now)?;
        }

        if self.storage.sites().is_some_and(Sites::has_lenient_leader) {
            self.situation().check_bypass(order, now)?;
        }

        match self
            .storage
            .hand_over(&self.setup, &self.engine, order, claim, now)?
        {
            Some(elsewhere) => Ok(elsewhere),
            None => self.order_here(order, claim, now.wall, now),
        }
    }

    /// Carries out an order that was given at this site, at the time `given`.
    fn order_here(
        &mut self,
        order: &Order,
        claim: Option<&KeyClaim>,
        given: Timestamp,
        now: Now,
    ) -> Result<Pending, Refused> {
        if let Some(claim) = claim {
            if let Some(first) = self.answers.repeated(
                &self.setup,
                &self.engine,
                &self.storage,
                claim,
                &order.what,
                now,
            )? {
                return Ok(first);
            }
            self.storage.check_room_for_answer(claim)?;
        }

        let done = self.carry_out_here(order.clone(), now);
        let outputs = self
            .triggers
            .notify_refusal(order, done.as_ref().err().map(|refused| &refused.message));
        self.emit(outputs);
        let mut done = done?;
        if let Pending::Write(accepted, ticket) = &mut done {
            let sites = self.setup.config.sites.len();
            let apart = (!self.storage.is_shared() && sites > 1)
                .then(|| format!("the {sites} sites share no store"));
            if self.storage.decides() {
                self.storage.stamp(
                    &self.setup,
                    &self.traffic,
                    order,
                    &self.setup.config.site.name,
                    given,
                );
            }

            if let Some(mut why) = self
                .storage
                .owe(order, claim, *ticket, given, now)
                .or(apart)
            {
                if claim.is_some_and(KeyClaim::is_chosen) {
                    why.push_str("\nthe other sites do not know its idempotency key");
                }
                *accepted = accepted.clone().only_at(&self.setup.config.site.name, &why);
            }
        }

        if let Some(claim) = claim {
            self.keep_result(claim, &order.what, &done, now);
        }

        Ok(done)
    }

    /// Carries out an order at this site, wherever it was given.
    fn carry_out_here(&mut self, order: Order, now: Now) -> Result<Pending, Refused> {
        // The site that has admitted the owner may not have known the revocation.
        if let Some(revocation) = self.storage.revocations().barring_owner(&order.owner) {
            return Err(Refused::conflict(revocation.to_string()));
        }

        let reason = self.situation().validate_order(&order, now)?;
        let ticket = self.storage.ticket(&order.what);
        let done = |message: String| Pending::Write(Accepted::stored(message), ticket);
        match order.what.clone() {
            OrderKind::Override {
                region,
                kind,
                expires,
                ..
            } => {
                let id = self.situation().region(&region)?;
                let region_override = Override {
                    kind,
                    owner: order.owner,
                    reason,
                    since: now.wall,
                    expires: expires.into(),
                };
                let reported = edit_traffic!(self, set_override(id, region_override));
                if kind == OverrideKind::Drain {
                    stop_drills(&mut self.engine, &region, "was drained");
                }

                let stays = match kind {
                    OverrideKind::Drain => {
                        self.situation()
                            .describe_ways_out(&region, &order.reason, now)
                    }
                    OverrideKind::Force | OverrideKind::Hold => String::new(),
                };

                Ok(done(reported + &stays))
            }
            OrderKind::Release { region } => {
                let id = self.situation().region(&region)?;
                Ok(done(edit_traffic!(self, release(id, order, now))))
            }
            OrderKind::DrainPart {
                target, expires, ..
            } => {
                let drain = Override {
                    kind: OverrideKind::Drain,
                    owner: order.owner,
                    reason,
                    since: now.wall,
                    expires: expires.into(),
                };
                let message = format!("{target}: {drain}");
                edit_traffic!(self, drain_part(target, drain));
                Ok(done(message))
            }
            OrderKind::ReleasePart { target } => {
                let message = format!("{target} is released");
                edit_traffic!(self, release_part(target, Some(order.owner), reason, true));
                Ok(done(message))
            }
            OrderKind::Dial {
                service,
                shares,
                expires,
                even_if: _,
            } => {
                let switched_by = self.situation().switched_by(&service)?;
                let bypass = self
                    .situation()
                    .against_bypass(&order.what)
                    .map(|it| format!("\nwarning: {}", it.why))
                    .unwrap_or_default();
                let token = self.storage.order_token();
                let dial = Dial {
                    shares: shares.clone(),
                    token,
                    by: order.owner,
                    reason,
                    expires: expires.map(Expiry::from),
                };
                let description = describe_shares(&shares);
                let is_routine = self
                    .situation()
                    .leaves_only_healthy_regions(&service, &shares);
                let op = DialOp {
                    is_routine,
                    ..DialOp::of(&service, shares)
                };
                let dialled = edit_traffic!(self, dial(&op, dial, now));
                dialled.map_err(|why| Refused::conflict(why.to_string()))?;
                let until = match (switched_by, expires) {
                    (SwitchedBy::Workflow, _) => String::new(),
                    (SwitchedBy::Health, Some(expires)) => {
                        format!(
                            "; its policy decides again at {}",
                            expires.strftime("%Y-%m-%dT%H:%M:%SZ")
                        )
                    }
                    (SwitchedBy::Health, None) => {
                        format!(
                            "; `pointsman dial {} --release` lets its policy decide again",
                            quoted(&service)
                        )
                    }
                };

                Ok(done(format!(
                    "{service} is dialled: {description}{until}{bypass}"
                )))
            }
            OrderKind::ReleaseDial { service } => {
                edit_traffic!(self, release_dial(service, order, now)).map(done)
            }
            OrderKind::AutomationOff { expires } => {
                let off = Off {
                    owner: order.owner,
                    reason: order.reason,
                    expires: expires.into(),
                };
                self.storage.put_local(StateKey::Automation, &off);
                let owner = Some(off.owner.clone());
                let reason = off.reason.clone();
                self.events.push(Event::Automation {
                    enabled: false,
                    owner,
                    reason,
                });
                self.off = Some(off);
                let until = expires.strftime("%Y-%m-%dT%H:%M:%SZ");
                Ok(done(format!(
                    "automation is off until {until}: no workflow starts or continues; answers \
                     still follow health"
                )))
            }
            OrderKind::AutomationOn => {
                self.off = None;
                self.storage.remove_local(StateKey::Automation);
                let owner = Some(order.owner);
                let reason = order.reason;
                self.events.push(Event::Automation {
                    enabled: true,
                    owner,
                    reason,
                });
                let held: Vec<_> = self.triggers.pending(&self.setup).into_iter().collect();
                Ok(done(if held.is_empty() {
                    "automation is on".to_owned()
                } else {
                    format!(
                        "automation is on; these workflows may start now: {}",
                        listed(&held)
                    )
                }))
            }
            OrderKind::DrainSite { site, expires, .. } => {
                let (drain, reply) =
                    self.anycast
                        .drain_site(self.situation(), &site, expires, order, now)?;
                self.anycast
                    .store_site_order(&mut self.storage, &site, drain);
                Ok(done(reply))
            }
            OrderKind::ReleaseSite { site } => self
                .anycast
                .release_site(&self.setup, &mut self.storage, &site, order, now)
                .map(done),
            OrderKind::Run {
                workflow,
                activate,
                deactivate,
                parameters,
                even_if: _,
            } => {
                let plan = self.planner().plan(
                    &workflow,
                    activate.as_deref(),
                    &deactivate,
                    &parameters,
                )?;
                let given = parameters
                    .iter()
                    .map(|(name, value)| format!("{name}={value}"));
                let given = given.collect::<Vec<_>>().join(", ");
                self.run(plan, order, &legible_in_full(&given), now)
            }
            OrderKind::EndDrill { execution, .. } => {
                let plan = self
                    .planner()
                    .reverse_drill_plan(&execution, now.wall)
                    .map_err(Refused::conflict)?;
                self.run(plan, order, "", now)
            }
            OrderKind::Drill {
                workflow,
                activate,
                deactivate,
                percent,
                whole,
                expires,
                ..
            } => {
                expiry(expires, now)?;
                let real_plan = self.planner().plan(
                    &workflow,
                    activate.as_deref(),
                    &deactivate,
                    &BTreeMap::new(),
                )?;
                let lasts =
                    Duration::try_from(expires.duration_since(now.wall)).unwrap_or_default();
                let plan = if whole {
                    self.situation().whole_drill(real_plan, expires)
                } else {
                    self.situation().drill(&real_plan, percent, lasts)
                };
                self.run(plan.map_err(Refused::conflict)?, order, "", now)
            }
            OrderKind::Update {
                zone,
                message,
                client,
                unsigned,
            } => {
                let key = if unsigned {
                    None
                } else {
                    Name::parse(&order.owner).ok()
                };
                Ok(
                    match self.updater().update(
                        &zone,
                        &message,
                        &Sender {
                            key,
                            address: client,
                        },
                        now,
                    ) {
                        Ok(events) => {
                            self.emit(events);
                            self.updates
                                .once_served(Accepted::of_update(Ok(())), ticket)
                        }
                        Err(refusal) => Pending::Write(
                            Accepted::of_update(Err((refusal.rcode, refusal.why))),
                            ticket,
                        ),
                    },
                )
            }
            OrderKind::ResetUpdates { zone, name, rtype } => {
                let (description, event) = self
                    .updater()
                    .reset_updates(&zone, name.as_deref(), rtype.as_deref(), order.owner, now)
                    .map_err(Refused::conflict)?;
                self.emit([event]);
                Ok(self
                    .updates
                    .once_served(Accepted::stored(description), ticket))
            }
            OrderKind::ShareKeys { zone, before, keys } => {
                let sites = self
                    .storage
                    .sites_mut()
                    .ok_or_else(|| RefusedKind::Invalid.because("the sites share no store"))?;
                sites
                    .share_keys(&zone, before.as_deref(), &keys)
                    .map_err(Refused::conflict)?;
                Ok(done(format!("all sites get the keys of {zone}")))
            }
            OrderKind::Revoke(target) | OrderKind::Reinstate(target) => {
                let api = &self.setup.config.api;
                let known = self.storage.revocations();
                let record = match order.what {
                    OrderKind::Revoke(_) => {
                        known.revoke(api, &target, &order.owner, &reason, now.wall)?
                    }
                    _ => known.reinstate(&target, &order.owner, &reason, now.wall)?,
                };
                let id = self.rng.u64(..);
                let (mut pending, event) = self.storage.change_access(api, id, record, ticket, now);
                self.events.push(event);
                if let Pending::Sites(accepted, ..) = &mut pending {
                    accepted.message += &self.situation().warn_of_revoked_approvals(now);
                }

                Ok(pending)
            }
            OrderKind::ConfirmStandby { cluster, server } => {
                let what = self.oversight.confirm_standby(
                    &mut self.positions,
                    &mut self.storage,
                    &cluster,
                    &server,
                    now,
                )?;
                let (reply, event) = self.storage.record_waiver(what, order, now);
                self.events.push(event);
                Ok(done(reply))
            }
            OrderKind::Evacuate { .. } => {
                let evacuation = self.evacuations.plan(self.situation(), &order, now)?;
                let release = if evacuation.goal == Goal::Return {
                    evacuation
                        .region_order(now.wall)
                        .map(|it| evacuation.signed(it))
                } else {
                    None
                };

                // The drain may have expired, and then there is nothing to release.
                if let Some(release) =
                    release.filter(|it| self.situation().validate_order(it, now).is_ok())
                {
                    self.order_here(&release, None, now.wall, now)?;
                }

                Ok(done(self.evacuations.begin(evacuation, order)))
            }
            OrderKind::SteerEvacuation { region, action } => self
                .evacuations
                .steer(planner!(self), (&region, action), order, now)
                .map(done),
            OrderKind::StartEmpty => {
                let (reply, event) =
                    self.storage
                        .start_empty(&self.setup.config.site.name, order, now)?;
                self.events.push(event);
                self.arming.forgot_dials = true;
                Ok(done(reply))
            }
            OrderKind::RollWithout { site } => {
                let (reply, event) = self.storage.roll_without(&self.setup, &site, order, now)?;
                self.events.push(event);
                Ok(done(reply))
            }
            OrderKind::Adopt | OrderKind::AdoptCopy { .. } => Err(RefusedKind::Invalid
                .because("give this order to a running daemon, at its own site")),
            OrderKind::Steer {
                of,
                verb,
                question,
                even_if: _,
            } => {
                let order = pointsman_workflow::ExecutionOrder {
                    of,
                    what: verb,
                    by: By {
                        who: order.owner,
                        why: reason,
                    },
                };
                self.engine
                    .order_on(question, order)
                    .map(Pending::Engine)
                    .map_err(Refused::from)
            }
        }
    }

    /// Gives the orders that the open evacuation needs now. Returns whether there were any.
    pub(super) fn advance_evacuation(&mut self, now: Now) -> bool {
        let has_ordered = match self.evacuations.due(planner!(self), now) {
            None => false,
            Some(Due::Steps(steps)) => {
                for (position, order, mark) in &steps {
                    let was_healthy = self
                        .evacuations
                        .open()
                        .is_some_and(|it| it.steps[*position].was_healthy);
                    let refused = self.start_step(order, mark, was_healthy, now).err();
                    self.evacuations.note_start(*position, refused, now.mono);
                }
                !steps.is_empty()
            }
            Some(Due::End(drain)) => {
                let drained = drain.map(|it| {
                    self.order_here(&it, None, now.wall, now)
                        .map(Pending::into_message)
                });
                // No site may learn of the end before the drain.
                self.share_state(now);
                self.evacuations.end(planner!(self), drained, now);
                true
            }
        };

        let outputs = self.evacuations.flush(&mut self.storage, now);
        self.emit(outputs);
        has_ordered
    }

    /// `was_healthy`: the step's source region was healthy when the evacuation began.
    fn start_step(
        &mut self,
        order: &Order,
        mark: &Mark,
        was_healthy: bool,
        now: Now,
    ) -> Result<Pending, Refused> {
        match &order.what {
            OrderKind::Run {
                workflow,
                activate,
                deactivate,
                parameters,
                ..
            } if self
                .storage
                .revocations()
                .barring_owner(&order.owner)
                .is_none() =>
            {
                let mut plan =
                    self.planner()
                        .plan(workflow, activate.as_deref(), deactivate, parameters)?;
                plan.start_once(mark.clone());

                // The earlier steps may have degraded the source, by leaving a fenced server there.
                if was_healthy && self.situation().source_health(&plan).serves() {
                    plan.mark_routine();
                }

                self.run(plan, order.clone(), "", now)
            }
            _ => self.order_here(order, None, now.wall, now),
        }
    }

    /// Starts an execution that an operator wants. `given`: values of parameters, for people.
    fn run(
        &mut self,
        mut plan: Plan,
        order: Order,
        given: &str,
        now: Now,
    ) -> Result<Pending, Refused> {
        let mut blockers = self.situation().against_start(&plan, Initiator::Order, now);

        // Only drills are refused because of load: a real move must not wait for capacity.
        if let OrderKind::Drill { percent, whole, .. } = order.what {
            blockers.extend(self.situation().against_overload_by_drill(
                &plan,
                (!whole).then_some(percent),
                now.mono,
            ));
        }

        let mut why = self
            .situation()
            .pass(&order.what, blockers, &order.reason, now)?;
        if !given.is_empty() {
            why.push_str(&format!(" (with {given})"));
        }

        let by = By {
            who: order.owner,
            why,
        };
        let gate = self.situation().gate();
        let receipt = match self.oversight.return_of(&self.setup, &self.engine, &plan) {
            Some(returned) => {
                self.engine
                    .order_for_return(plan, (by, returned), &gate, &mut self.rng)
            }
            None => {
                Countdowns::prepare(&self.setup.config, &self.health_tracker, &mut plan);
                self.situation().add_incident(&mut plan);
                if self.planner().is_routine(&plan, &by.who) {
                    plan.mark_routine();
                }
                self.engine
                    .start(plan, Cause::Person(by), &gate, &mut self.rng)
            }
        };

        receipt.map(Pending::Engine).map_err(Refused::from)
    }

    /// Adopts the fencing tokens of the databases, on an operator's order. New tokens continue
    /// above the highest one, and nothing that the outdated state records as open is started again.
    ///
    /// # Errors
    /// There is nothing to adopt, or the order has no owner or no reason.
    pub fn adopt(
        &mut self,
        found: &[NodeMemory],
        order: &Order,
        now: Now,
    ) -> Result<OrderId, Refused> {
        let ticket = self.storage.ticket(&order.what);
        order.check_signed()?;
        let (behind, mut lines) =
            self.arming
                .begin_adoption(&mut self.engine, &mut self.storage, found)?;
        self.oversight.adopt_promotions(&self.engine, found);
        if behind {
            lines.extend(self.arming.cancel_outdated(&mut self.engine, found, order));
            lines.extend(self.triggers.skip_old_flips(
                &self.setup,
                &mut self.engine,
                &self.arming,
                &mut self.storage,
            ));
            lines.extend(edit_traffic!(self, follow_writers(&self.nodes, true, now)));
        }

        self.arming.arm();
        self.events.push(Event::Adopted {
            epoch: self.storage.epoch(),
            owner: order.owner.clone(),
            reason: order.reason.clone(),
            description: lines.join("; "),
        });
        self.arming.sync_engine_arming(&mut self.engine);
        self.notices.stale = true;
        Ok(self.replies.add_client(
            None,
            Pending::Write(Accepted::stored(lines.join("\n")), ticket),
        ))
    }

    /// Remembers the result of an order that was just carried out.
    fn keep_result(&mut self, claim: &KeyClaim, what: &OrderKind, result: &Pending, now: Now) {
        if self
            .answers
            .note_result(&mut self.storage, claim, result, now)
            && let Some(subject) = tied_subject(what)
            && self.storage.sites().is_some_and(Sites::leads)
        {
            self.share_state(now);
            if let Some(sites) = self.storage.leader_mut() {
                sites.tie_to_effect(&claim.key, subject);
            }
        }
    }

    /// Stops waiting for the leader's answers to orders, chosen by their key and the time of the
    /// handover.
    pub(crate) fn withdraw_orders(&mut self, is_withdrawn: impl Fn(&str, Mono) -> bool, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let withdrawn = sites.withdraw(is_withdrawn);
        for (key, (handed, _)) in withdrawn
            .into_iter()
            .filter(|(_, (handed, _))| handed.alone_since.is_none())
        {
            let next = self
                .continue_unanswered(&handed, now)
                .unwrap_or_else(Pending::from);
            self.replies.end_leader_wait(&key, next);
        }
    }

    /// Returns the stored result of an order that no leader has answered. Without one, an order on
    /// traffic is applied at this site, unless that could replace a later one.
    fn continue_unanswered(&mut self, handed: &Handed, now: Now) -> Result<Pending, Refused> {
        let what = &handed.order.what;
        if let Some(claim) = handed.claim()
            && let Some(mut first) =
                self.answers
                    .repeated_at_any_site(&self.engine, &self.storage, claim, what, now)?
        {
            if let Pending::Write(accepted, _) = &mut first {
                accepted.message.push_str(UNCONFIRMED);
            }
            return Ok(first);
        }

        if self
            .storage
            .sites()
            .is_some_and(|sites| sites.may_apply_alone(handed))
        {
            self.order_here(
                &handed.order,
                handed.claim(),
                handed.given.unwrap_or(now.wall),
                now,
            )
        } else {
            Err(Refused::outcome_unknown("no leader has answered"))
        }
    }

    /// Withdraws the orders that no leader has answered in time or will answer, and hands over
    /// again what is owed.
    pub(crate) fn withdraw_unanswered(&mut self, now: Now) {
        let lease = self
            .setup
            .config
            .store
            .etcd
            .as_ref()
            .map_or(Duration::ZERO, |etcd| etcd.lease);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let orphans = sites.take_orphans();
        self.withdraw_orders(
            |key, at| orphans.contains_key(key) || now.mono.since(at) >= lease + LEADER_WAIT,
            now,
        );
        if let Some(sites) = self.storage.sites_mut() {
            sites.ask_for_owed(now);
        }
    }

    /// Carries out what was waiting for a leader: this site's owed orders, and those in the store.
    pub(crate) fn carry_out_waiting(&mut self, owed: Vec<Handed>, now: Now) {
        let site = self.setup.config.site.name.clone();
        for handed in owed {
            if let (Ok(Pending::Write(_, ticket)), Some(sites)) = (
                self.carry_out_handed(&handed, &site, now),
                self.storage.sites_mut(),
            ) {
                sites.note_unwritten(ticket, handed);
            }
        }

        let mail = self.storage.sites().map(Sites::mail).unwrap_or_default();
        mail.into_iter()
            .for_each(|(key, text)| self.carry_out(key, &text, now));
    }

    /// Carries out an order that a site has handed over.
    pub(crate) fn carry_out(&mut self, key: String, text: &str, now: Now) {
        let (Key::Order(site), Some(sites)) = (Key::parse(&key), self.storage.sites_mut()) else {
            return;
        };

        sites.remove_order(&key);
        let differs = sites.has_other_config(site);
        let handed = Handed::read(text);
        let result = match &handed {
            Some(handed) => self.carry_out_handed(handed, site, now),
            None => Err(RefusedKind::Unavailable
                .because("the leader site runs a different version, and cannot read this order")),
        };
        let pending = result.unwrap_or_else(|mut refused| {
            if differs {
                let leader = &self.setup.config.site.name;
                refused.message += &format!(
                    "\n{leader} is the leader, and its configuration differs from that of {site}"
                );
            }
            refused.into()
        });
        let reads_kinds = handed.is_some_and(|handed| handed.given.is_some());
        self.replies.add(
            Recipient::Site {
                key: key.replacen("orders/", "answers/", 1),
                reads_kinds,
            },
            pending,
        );
    }

    /// Carries out an order that was given at `site`. The times in it are by that site's clock.
    fn carry_out_handed(
        &mut self,
        handed: &Handed,
        site: &str,
        now: Now,
    ) -> Result<Pending, Refused> {
        let what = &handed.order.what;
        let mut claim = handed.claim();
        match claim.map_or(Ok(None), |claim| {
            self.answers
                .repeated_at_any_site(&self.engine, &self.storage, claim, what, now)
        }) {
            Ok(Some(first)) => return Ok(first),
            Ok(None) => {}
            // The site has confirmed the order, because it could not know the other use of the key.
            Err(_) if handed.alone_since.is_some() => claim = None,
            Err(why) => return Err(why),
        }

        let there = self
            .storage
            .sites()
            .map_or(now, |sites| sites.now_at(site, now));
        let done = match handed.alone_since {
            Some(at) => self.admit_late(handed, site, at, there),
            None => self.admit_waiting(handed, site, there),
        };

        // The next order may be compared with this one.
        self.share_state(now);
        match (claim, &done) {
            (Some(claim), Ok(result)) => self.keep_result(claim, what, result, now),
            // A repetition must not revive an order that has lost against a later one.
            (Some(claim), Err(why)) if handed.alone_since.is_some() => {
                let message =
                    format!("the order was applied at {site}, and is no longer in force: {why}");
                self.keep_result(
                    claim,
                    what,
                    &Pending::Write(Accepted::stored(message), self.storage.ticket(what)),
                    now,
                );
            }
            _ => {}
        }

        done
    }

    /// Carries out an order whose operator waits for the reply, unless a later one has overtaken it
    /// on the way.
    fn admit_waiting(&mut self, handed: &Handed, site: &str, now: Now) -> Result<Pending, Refused> {
        handed
            .claim()
            .map_or(Ok(()), |claim| self.storage.check_room_for_answer(claim))?;
        let order = self
            .storage
            .sites()
            .zip(handed.given)
            .and_then(|(sites, at)| sites.precedence(handed, site, at));
        if let Some(Precedence::Loses(defeat @ Defeat::Later(Some(_)))) = order {
            return Err(
                RefusedKind::Superseded.because(format!("nothing was done, because {defeat}"))
            );
        }

        let done = self.carry_out_here(handed.order.clone(), now)?;
        self.storage.stamp(
            &self.setup,
            &self.traffic,
            &handed.order,
            site,
            handed.given.unwrap_or(now.wall),
        );
        Ok(done)
    }

    /// Admits an order again that `site` has applied alone since `at`, and reports the loser of a
    /// conflict.
    fn admit_late(
        &mut self,
        handed: &Handed,
        site: &str,
        at: Timestamp,
        now: Now,
    ) -> Result<Pending, Refused> {
        let mut order = handed.order.clone();
        let precedence = self
            .storage
            .sites()
            .and_then(|sites| sites.precedence(handed, site, at));
        let Some((precedence, key)) = precedence.zip(subject(&handed.order.what)) else {
            return Err(RefusedKind::Invalid
                .because("only orders on traffic can be applied at a single site"));
        };

        let ticket = self.storage.ticket(&order.what);
        let done = |message: &str| Ok(Pending::Write(Accepted::stored(message), ticket));
        if expiry_mut(&mut order.what).is_some_and(|expires| *expires <= now.wall) {
            return done("the order has expired");
        }

        let is_contested = matches!(key, StateKey::Dial(service) if self.engine.dials_ahead().any(|(it, _)| it == service));
        let shown = command(&order.what, &order.reason, now.wall);
        let result = match precedence {
            Precedence::Repeated => return done("the order is in force"),
            Precedence::Loses(defeat) => Err(RefusedKind::Superseded.because(defeat.to_string())),
            Precedence::Wins(_) if is_contested => {
                Err(RefusedKind::Superseded.because(Defeat::Workflow.to_string()))
            }
            Precedence::Wins(replaced) => {
                self.carry_out_late(order, now).map(|done| (done, replaced))
            }
        };

        let incident = format!("late-order-{site}-{}", at.as_millisecond());
        let given = format!(
            "`{shown}`, which {} gave while {site} was cut off,",
            handed.order.owner
        );
        match result {
            Ok((done, replaced)) => {
                self.storage
                    .stamp(&self.setup, &self.traffic, &handed.order, site, at);
                if let Some(OrderStamp { owner, site, .. }) = replaced {
                    let reason = format!(
                        "the order of {owner} at {site} is no longer in force: {given} came later"
                    );
                    self.emit(dropped_order(&incident, reason));
                }

                Ok(done)
            }
            Err(why) => {
                self.emit(dropped_order(
                    &incident,
                    format!("{given} is no longer in force: {why}"),
                ));
                Err(why)
            }
        }
    }

    /// Carries out a late order that has precedence, if the current guards allow it.
    fn carry_out_late(&mut self, mut order: Order, now: Now) -> Result<Pending, Refused> {
        let mut replaced = None;
        match &mut order.what {
            // The operator could not know where the writer is now.
            OrderKind::Dial { even_if, .. } => even_if.standby = false,
            OrderKind::Override {
                region,
                even_if_overloaded,
                ..
            } => {
                // The site has checked the load before it drained the region. The load has moved
                // since then.
                *even_if_overloaded = true;
                let region = self.situation().region(region)?;
                replaced = self
                    .traffic
                    .end_override(region)
                    .map(|before| (region, before));
            }
            _ => {}
        }

        let result = self.carry_out_here(order, now);
        if let Some((region, before)) = replaced
            && result.is_err()
        {
            self.traffic.set_override(region, before);
        }

        result
    }
}

fn dropped_order(incident: &str, reason: String) -> [Output; 2] {
    let notice = Notice::new(
        incident,
        "dropped",
        &format!("Traffic may have moved: {reason}"),
        false,
    );
    [
        notice.stored().into(),
        Event::OrderDropped { reason }.into(),
    ]
}
