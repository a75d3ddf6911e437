//! Carries out operators' orders: the rules that guard them, and the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Expiry, Now, ServiceId, Timestamp, Token, listed, no_such};
use pointsman_config::SwitchedBy;
use pointsman_region::{Dial, Override, OverrideKind};
use pointsman_stored::StateKey;
use pointsman_update::Sender;
use pointsman_wire::Name;
use pointsman_workflow::{By, Cause, DialOp, Plan, Wish, quoted};

use super::admit::Initiator;
use super::daemon::Daemon;
use super::idempotency::Claim;
use super::order::Off;
use super::reply::{Accepted, OrderId, Pending, Recipient, Refused, RefusedKind, Reply};
use super::sites::Sites;
use super::text::describe_shares;
use super::vet::expiry;
use super::{Event, Order, OrderKind, OrderRequest};

impl Daemon {
    /// Carries out an operator's order, or hands it to the workflow engine or the leader site. The reply follows in
    /// [`Aftermath::replies`](crate::Aftermath::replies).
    ///
    /// # Errors
    /// The order is refused at once.
    pub fn order(&mut self, request: impl Into<OrderRequest>, now: Now) -> Result<OrderId, Refused> {
        let request: OrderRequest = request.into();
        request.order.check_signed()?;
        let request = request.legible();
        let claim = self.claim(&request, now)?.or_else(|| self.generate_claim(&request.order, now));
        let pending = self.route(&request.order, claim.as_ref(), now)?;
        Ok(self.replies.add_client(claim, pending))
    }

    fn route(&mut self, order: &Order, claim: Option<&Claim>, now: Now) -> Result<Pending, Refused> {
        // Only a leader of this release knows every key that was used, and only this site knows its own.
        let is_outdated = self.sites.as_ref().and_then(Sites::outdated_leader).is_some();
        if let Some(claim) = claim.filter(|claim| is_outdated || self.answers.has_local(claim))
            && let Some(first) = self.repeated(claim, &order.what, now)?
        {
            return Ok(first);
        }
        if is_outdated && self.setup.config.regions.values().any(|region| region.load.is_some()) {
            self.check_overload_here(order, now)?;
        }
        match self.hand_over(order, claim, now)? {
            Some(elsewhere) => Ok(elsewhere),
            None => self.order_here(order, claim, now.wall, now),
        }
    }

    /// Returns the replies that are due to clients, and queues those to other sites.
    pub(super) fn take_replies(&mut self, now: Now) -> Vec<(OrderId, Reply)> {
        for (recipient, accepted, ticket) in self.replies.take_unwritten() {
            let reply = self.reply_if_written(&accepted, ticket, now.mono);
            self.replies.add(recipient, reply.map_or(Pending::Write(accepted, ticket), Pending::Nothing));
        }
        let mut due = Vec::new();
        for (recipient, reply) in self.replies.take_ready() {
            match (recipient, &mut self.sites) {
                (Recipient::Client(id, claim), _) => {
                    let repeated = claim.is_some_and(|claim| self.was_repetition(&claim, now));
                    due.push((id, reply.map(|accepted| Accepted { repeated, ..accepted })));
                }
                (Recipient::Site { key, reads_kinds }, Some(sites)) => {
                    sites.send_reply(key, reply, reads_kinds)
                }
                (Recipient::Site { .. }, None) => {}
            }
        }
        due
    }

    /// Applies the guard against overload, which a leader of an earlier release does not have.
    fn check_overload_here(&self, order: &Order, now: Now) -> Result<(), Refused> {
        let view = self.view();
        let objection = match &order.what {
            OrderKind::Override { region, kind: OverrideKind::Drain, .. } => {
                view.against_overload_by_drain(view.region(region)?, now.mono)
            }
            OrderKind::Drill { workflow, activate, deactivate, percent, whole, .. } => {
                let earnest = self.plan(workflow, activate.as_deref(), deactivate, &BTreeMap::new())?;
                let plan = if *whole { earnest } else { self.drill(&earnest, *percent, Duration::ZERO)? };
                view.against_overload_by_drill(&plan, (!whole).then_some(*percent), now.mono)
            }
            _ => None,
        };
        view.pass(&order.what, objection.into_iter().collect(), &order.reason, now).map(drop)
    }

    /// Carries out an order that was given at this site, at the time `given`.
    pub(super) fn order_here(
        &mut self,
        order: &Order,
        claim: Option<&Claim>,
        given: Timestamp,
        now: Now,
    ) -> Result<Pending, Refused> {
        if let Some(claim) = claim {
            if let Some(first) = self.repeated(claim, &order.what, now)? {
                return Ok(first);
            }
            self.check_room_for_answer(claim)?;
        }
        let done = self.carry_out_here(order.clone(), now);
        self.notify_refusal(order, done.as_ref().err().map(|refused| &refused.message));
        let mut done = done?;
        if let Pending::Write(accepted, ticket) = &mut done {
            let sites = self.setup.config.sites.len();
            let apart =
                (self.sites.is_none() && sites > 1).then(|| format!("the {sites} sites share no store"));
            if let Some(mut why) = self.owe(order, claim, *ticket, given, now).or(apart) {
                if claim.is_some_and(Claim::is_chosen) {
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
    pub(super) fn carry_out_here(&mut self, order: Order, now: Now) -> Result<Pending, Refused> {
        let reason = self.vet(&order, now)?;
        let ticket = self.ticket(&order.what);
        let done = |message: String| Pending::Write(Accepted::stored(message), ticket);
        match order.what.clone() {
            OrderKind::Override { region, kind, expires, .. } => {
                let id = self.view().region(&region)?;
                let word =
                    Override { kind, owner: order.owner, reason, since: now.wall, expires: expires.into() };
                self.outbox.put(StateKey::Override(&region), &word);
                self.events.push(Event::Overridden {
                    region: region.clone(),
                    word: kind.as_str().to_owned(),
                    owner: word.owner.clone(),
                    reason: word.reason.clone(),
                    expires,
                });
                let said = format!("{region}: {word}");
                self.traffic.set_override(id, word);
                if kind == OverrideKind::Drain {
                    self.stop_drills(&region, "was drained");
                }
                let stays = match kind {
                    OverrideKind::Drain => self.view().describe_ways_out(&region, &order.reason, now),
                    OverrideKind::Force | OverrideKind::Hold => String::new(),
                };
                Ok(done(said + &stays))
            }
            OrderKind::Release { region } => {
                let id = self.view().region(&region)?;
                let held: Vec<_> = self.traffic.held_services(id).collect();
                let word = self.traffic.release(id);
                let was_left = self.end_cooldown(id, now.wall);
                self.outbox.remove(StateKey::Override(&region));
                self.share_release(&region, now);
                self.events.push(Event::Released {
                    region: region.clone(),
                    word: word.as_ref().map(|word| word.kind.as_str().to_owned()),
                    owner: Some(order.owner),
                    reason: order.reason,
                });
                let names = |ids: &[&ServiceId]| {
                    let each: Vec<_> =
                        ids.iter().map(|id| &**self.setup.config.services.name(**id)).collect();
                    listed(&each)
                };
                let mut said = format!("{region} is released");
                if let Some(word) = word {
                    said.push_str(&format!("; it was: {word}"));
                }
                let (follow, dialled): (Vec<_>, Vec<_>) = held
                    .iter()
                    .partition(|id| self.setup.config.services[**id].switched_by == SwitchedBy::Health);
                if !follow.is_empty() {
                    said.push_str(&format!("; it returns to {}", names(&follow)));
                }
                if !dialled.is_empty() {
                    said.push_str(&format!("; {} moves when it is dialled", names(&dialled)));
                }
                if was_left {
                    said.push_str("; workflows may move back to it automatically");
                }
                Ok(done(said))
            }
            OrderKind::Dial { service, shares, expires, even_if: _ } => {
                let switched_by = self.switched_by(&service)?;
                let token = self.order_token();
                let dial = Dial {
                    shares: shares.clone(),
                    token,
                    by: order.owner,
                    reason,
                    expires: expires.map(Expiry::from),
                };
                let words = describe_shares(&shares);
                let dialled = self.dial(&DialOp::of(&service, shares), dial, now);
                dialled.map_err(|why| why.to_string())?;
                let until = match (switched_by, expires) {
                    (SwitchedBy::Workflow, _) => String::new(),
                    (SwitchedBy::Health, Some(expires)) => {
                        format!("; its policy decides again at {}", expires.strftime("%Y-%m-%dT%H:%M:%SZ"))
                    }
                    (SwitchedBy::Health, None) => {
                        format!(
                            "; `pointsman dial {} --release` lets its policy decide again",
                            quoted(&service)
                        )
                    }
                };
                Ok(done(format!("{service} is dialled: {words}{until}")))
            }
            OrderKind::ReleaseDial { service } => {
                let id = self.setup.config.services.id(&service).expect("`vet` has found the service");
                let before = self.traffic.dial(id).expect("`vet` has found its dial");
                let was = format!("{} by {}: {}", describe_shares(&before.shares), before.by, before.reason);
                let token = self.order_token();
                let dial = Dial { token, ..before.released() };
                let config = Arc::clone(&self.setup.config);
                self.traffic
                    .set_dial(&config, id, dial, now.wall)
                    .map_err(|_| "the service was dialled meanwhile".to_owned())?;
                self.keep_service(id);
                let (by, reason) = (Some(order.owner), order.reason);
                self.events.push(Event::DialReleased { service: service.clone(), by, reason });
                Ok(done(format!("the policy of {service} decides again; it was dialled: {was}")))
            }
            OrderKind::AutomationOff { expires } => {
                expiry(expires, now)?;
                let off = Off { owner: order.owner, reason: order.reason, expires: expires.into() };
                self.outbox.put(StateKey::Automation, &off);
                let (owner, reason) = (Some(off.owner.clone()), off.reason.clone());
                self.events.push(Event::Automation { enabled: false, owner, reason });
                self.off = Some(off);
                let until = expires.strftime("%Y-%m-%dT%H:%M:%SZ");
                Ok(done(format!(
                    "automation is off until {until}: no workflow starts or continues; answers still follow health"
                )))
            }
            OrderKind::AutomationOn => {
                if self.off.take().is_none() {
                    return Err(RefusedKind::Conflict.because("automation is on already"));
                }
                self.outbox.remove(StateKey::Automation);
                let (owner, reason) = (Some(order.owner), order.reason);
                self.events.push(Event::Automation { enabled: true, owner, reason });
                let held: Vec<_> = self.pending().into_iter().collect();
                Ok(done(match held.is_empty() {
                    true => "automation is on".to_owned(),
                    false => format!("automation is on; these workflows may start now: {}", listed(&held)),
                }))
            }
            OrderKind::DrainSite { site, expires, .. } => {
                self.drain_site(&site, expires, order, now).map(done)
            }
            OrderKind::ReleaseSite { site } => self.release_site(&site, order, now).map(done),
            OrderKind::Run { workflow, activate, deactivate, parameters, even_if: _ } => {
                let plan = self.plan(&workflow, activate.as_deref(), &deactivate, &parameters)?;
                let given = parameters.iter().map(|(name, value)| format!("{name}={value}"));
                let given = given.collect::<Vec<_>>().join(", ");
                self.run(plan, order, &given, now)
            }
            OrderKind::EndDrill { execution, .. } => {
                let plan = self.reverse_drill_plan(&execution, now.wall)?;
                self.run(plan, order, "", now)
            }
            OrderKind::Drill { workflow, activate, deactivate, percent, whole, expires, .. } => {
                expiry(expires, now)?;
                let earnest = self.plan(&workflow, activate.as_deref(), &deactivate, &BTreeMap::new())?;
                let lasts = Duration::try_from(expires.duration_since(now.wall)).unwrap_or_default();
                let plan = if whole {
                    self.whole_drill(earnest, expires)
                } else {
                    self.drill(&earnest, percent, lasts)
                };
                self.run(plan?, order, "", now)
            }
            OrderKind::Update { zone, message, client, unsigned } => {
                let key = Name::parse(&order.owner).ok().filter(|_| !unsigned);
                Ok(match self.update(&zone, &message, &Sender { key, address: client }, now) {
                    Ok(()) => self.once_served(Accepted::of_update(Ok(())), ticket),
                    Err(refusal) => {
                        Pending::Write(Accepted::of_update(Err((refusal.rcode, refusal.why))), ticket)
                    }
                })
            }
            OrderKind::ResetUpdates { zone, name, rtype } => {
                let words = self.reset_updates(&zone, name.as_deref(), rtype.as_deref(), order.owner, now)?;
                Ok(self.once_served(Accepted::stored(words), ticket))
            }
            OrderKind::ShareKeys { zone, before, keys } => {
                let sites = self
                    .sites
                    .as_mut()
                    .ok_or_else(|| RefusedKind::Invalid.because("the sites share no store"))?;
                sites.share_keys(&zone, before.as_deref(), &keys)?;
                Ok(done(format!("all sites get the keys of {zone}")))
            }
            OrderKind::StartEmpty => self.start_empty(order, now).map(done),
            OrderKind::RollWithout { site } => self.roll_without(&site, order, now).map(done),
            OrderKind::Adopt | OrderKind::AdoptCopy { .. } => {
                Err(RefusedKind::Invalid.because("give this order to a running daemon, at its own site"))
            }
            OrderKind::Steer { of, word, question, even_if: _ } => {
                let order =
                    pointsman_workflow::Order { of, what: word, by: By { who: order.owner, why: reason } };
                self.engine.order_on(question, order).map(Pending::Engine).map_err(Refused::from)
            }
        }
    }

    /// The token of an operator's dial: higher than those of all calls in the journal, and lower than those of all
    /// calls still to come.
    pub(super) fn order_token(&self) -> Token {
        Token { epoch: self.epoch, index: self.head + 1 }
    }

    /// Starts an execution that an operator wants. `given`: values of parameters, for people.
    fn run(&mut self, plan: Plan, order: Order, given: &str, now: Now) -> Result<Pending, Refused> {
        let mut objections = self.view().admit(&plan, Initiator::Order, now);
        // Only drills are refused because of load: a real move must not wait for capacity.
        if let OrderKind::Drill { percent, whole, .. } = order.what {
            objections.extend(self.view().against_overload_by_drill(
                &plan,
                (!whole).then_some(percent),
                now.mono,
            ));
        }
        let mut why = self.view().pass(&order.what, objections, &order.reason, now)?;
        if !given.is_empty() {
            why.push_str(&format!(" (with {given})"));
        }
        let by = By { who: order.owner, why };
        let gate = self.view().gate();
        let receipt = match self.return_of(&plan) {
            Some(returned) => self.engine.order_for_return(plan, (by, returned), &gate, &mut self.rng),
            None => self.engine.start(plan, Cause::Person(by), &gate, &mut self.rng),
        };
        receipt.map(Pending::Engine).map_err(Refused::from)
    }

    /// Workflows with a trigger that is held or blocked.
    fn pending(&self) -> BTreeSet<String> {
        let waiting = self.triggers.all().iter().filter(|watch| watch.state.waits());
        waiting.map(|watch| self.setup.workflows[watch.workflow].name.clone()).collect()
    }

    pub(super) fn switched_by(&self, service: &str) -> Result<SwitchedBy, Refused> {
        let services = &self.setup.config.services;
        let found = services
            .get(service)
            .ok_or_else(|| RefusedKind::NotFound.because(format!("there is no service `{service}`")))?;
        Ok(found.switched_by)
    }

    /// The plan of a workflow that moves between two regions.
    pub(super) fn plan(
        &self,
        name: &str,
        activate: Option<&str>,
        deactivate: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<Plan, Refused> {
        let setup = &self.setup;
        let mut uses = setup.workflows.iter().zip(&setup.config.workflows);
        let (workflow, use_) = uses.find(|(workflow, _)| workflow.name == name).ok_or_else(|| {
            let names: Vec<_> = setup.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
            RefusedKind::NotFound.because(no_such("workflow", name, &names))
        })?;
        let wish = Wish {
            activate: activate.map(|name| self.view().region(name)).transpose()?,
            deactivate: Some(self.view().region(deactivate)?),
        };
        let workflow = workflow.with(parameters, use_, &setup.config)?;
        let ends = self.view().ends(&workflow, wish, &|_| true)?;
        let plan = workflow.plan(&setup.config, ends).map_err(|why| why.to_string())?;
        Ok(self.informed(plan))
    }

    /// Sets the shares of services, unless a guard refuses that for any of them.
    pub(super) fn dial(&mut self, op: &DialOp, dial: Dial, now: Now) -> Result<(), DialRefused> {
        let config = Arc::clone(&self.setup.config);
        // All are checked before the first one is changed.
        let services: Vec<ServiceId> = op
            .services()
            .map(|service| self.may_dial(service, &op.shares, dial.token))
            .collect::<Result<_, _>>()?;
        for id in services {
            let set = self.traffic.set_dial(&config, id, dial.clone(), now.wall);
            set.map_err(|newer| DialRefused::overtaken(&newer))?;
            self.keep_service(id);
            self.events.push(Event::Dialled {
                service: config.services.name(id).to_string(),
                shares: op.shares.clone(),
                by: dial.by.clone(),
                reason: dial.reason.clone(),
            });
        }
        Ok(())
    }

    /// Whether a service can get these shares.
    pub(super) fn may_dial(
        &self,
        service: &str,
        shares: &BTreeMap<String, u32>,
        token: Token,
    ) -> Result<ServiceId, DialRefused> {
        let (config, unfit) = (&self.setup.config, DialRefused::Unfit);
        let id = config.services.id(service);
        let id = id.ok_or_else(|| unfit(format!("there is no service `{service}`")))?;
        let regions = &config.services[id].regions;
        for (name, share) in shares {
            let region = config.regions.id(name).filter(|region| regions.contains(region));
            let stranger = || unfit(format!("region `{name}` is not in the policy of `{service}`"));
            let region = region.ok_or_else(stranger)?;
            if *share > 0 && self.outside.quarantined.contains(&region) {
                let why = format!("{name} is quarantined: it gets no traffic until its obligation is met");
                return Err(unfit(why));
            }
        }
        if shares.values().all(|share| *share == 0) {
            return Err(unfit(format!(
                "`{service}` would have no region: give at least one region a share above 0"
            )));
        }
        match self.traffic.newer_dial(id, token) {
            Some(newer) => Err(DialRefused::overtaken(newer)),
            None => Ok(id),
        }
    }
}

/// Why the shares of a service were not changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialRefused {
    /// A newer stage or order, by its fencing token, has changed them meanwhile.
    #[error("{0}")]
    Stale(String),
    /// The new shares break a rule that guards the service.
    #[error("{0}")]
    Unfit(String),
}

impl DialRefused {
    fn overtaken(newer: &Dial) -> Self {
        Self::Stale(format!("stale: dialled meanwhile by {} with token {}", newer.by, newer.token))
    }
}
