//! Works out what an order would do, by carrying it out on a copy of the traffic state.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Now, ServiceId, listed};
use pointsman_order::{Guard, Order, OrderKind, OrderRequest};
use pointsman_region::{Choice, Dial, Override, OverrideKind};
use pointsman_routing::{Setup, Traffic};
use pointsman_workflow::{By, Moved, Op, OrderVerb, Subject};
use serde::{Deserialize, Serialize};

use super::objection::Obstacle;
use crate::idempotency::Answers;
use crate::planner::Planner;
use crate::situation::Situation;

/// What an order would do now.
#[derive(Debug)]
pub struct Forecast {
    /// The setup that the IDs belong to.
    pub setup: Arc<Setup>,
    /// Why the order would be refused; `None` if it would be accepted.
    pub refusal: Option<String>,
    /// The guards that object to the order.
    pub guards: Vec<GuardObjection>,
    /// Effects other than answers, for operators.
    pub notes: Vec<String>,
    /// The services that would choose differently, before and after. If only guards refuse the order, this is what it
    /// would do with their flags.
    pub choices: Vec<(ServiceId, [Choice; 2])>,
}

/// Why a guard objects to an order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardObjection {
    /// The command-line flag that overrides the guard.
    pub flag: String,
    /// What the guard has found.
    pub why: String,
    /// The order has the flag.
    pub overridden: bool,
}

impl Planner<'_> {
    pub(crate) fn forecast_order(
        &self,
        answers: &Answers,
        request: &OrderRequest,
        now: Now,
    ) -> Option<Forecast> {
        let order = &request.order;
        match order.what {
            OrderKind::Override { .. } | OrderKind::Release { .. } => {}
            OrderKind::DrainPart { .. } | OrderKind::ReleasePart { .. } => {}
            OrderKind::Dial { .. } | OrderKind::ReleaseDial { .. } => {}
            OrderKind::Steer { verb, .. } if verb.answers_a_question() => {}
            OrderKind::AutomationOff { .. }
            | OrderKind::AutomationOn
            | OrderKind::DrainSite { .. }
            | OrderKind::ReleaseSite { .. }
            | OrderKind::Run { .. }
            | OrderKind::Drill { .. }
            | OrderKind::EndDrill { .. }
            | OrderKind::Adopt
            | OrderKind::AdoptCopy { .. }
            | OrderKind::StartEmpty
            | OrderKind::RollWithout { .. }
            | OrderKind::Update { .. }
            | OrderKind::ResetUpdates { .. }
            | OrderKind::ShareKeys { .. }
            | OrderKind::Steer { .. } => return None,
        }
        let mut forecast = Forecast {
            setup: Arc::clone(self.situation.setup),
            refusal: None,
            guards: Vec::new(),
            notes: Vec::new(),
            choices: Vec::new(),
        };
        match answers.would_repeat(self.situation, request, now) {
            Ok(false) => self.forecast_effects(order, &mut forecast, now),
            Ok(true) => {
                forecast.notes.push("the order was given before with this key, so it does nothing".to_owned())
            }
            Err(why) => forecast.refusal = Some(why),
        }
        Some(forecast)
    }

    fn forecast_effects(&self, order: &Order, forecast: &mut Forecast, now: Now) {
        forecast.refusal = self.situation.vet(order, now).err().map(String::from);
        let what = Guard::ALL.into_iter().fold(order.what.clone(), OrderKind::overriding);
        if let Err(why) = self.situation.vet(&Order { what, ..order.clone() }, now) {
            // No flag helps, so none is suggested.
            forecast.refusal = Some(why.message);
            return;
        }
        for objection in self.situation.against(&order.what, now) {
            if let Obstacle::Guard(guard) = objection.kind {
                let (flag, overridden) = (guard.flag().to_owned(), order.what.overrides(guard));
                forecast.guards.push(GuardObjection { flag, why: objection.why, overridden });
            }
        }
        let mut traffic = self.situation.traffic.clone();
        forecast.notes = self.situation.apply_to(&mut traffic, order, now).unwrap_or_default();
        let Setup { config, audiences, .. } = &**self.situation.setup;
        let mut moved = traffic.step(config, audiences, self.situation.senses, self.situation.outside, now);
        if self.balance_copy(&mut traffic, now.mono) {
            moved.extend(&traffic.step(
                config,
                audiences,
                self.situation.senses,
                self.situation.outside,
                now,
            ));
        }
        let choices =
            |id| Some((id, [self.situation.traffic.choice(id)?.clone(), traffic.choice(id)?.clone()]));
        moved.picks.extend(&moved.portions);
        moved.picks.extend(&moved.addresses);
        forecast.choices = moved.picks.iter().filter_map(choices).collect();
    }
}

impl Answers {
    /// # Errors
    /// The order would be refused before the guards see it.
    pub(super) fn would_repeat(
        &self,
        situation: Situation<'_>,
        request: &OrderRequest,
        now: Now,
    ) -> Result<bool, String> {
        let claim = situation.storage.claim(situation.setup, request, now)?;
        if let Some(claim) = &claim
            && self.is_repeated(situation.setup, situation.storage, claim, now)?
        {
            return Ok(true);
        }
        situation.storage.needs_leader(situation.engine, &request.order, claim.as_ref())?;
        Ok(false)
    }
}

impl Situation<'_> {
    /// Applies an order that `vet` has accepted. Returns the notes on it.
    fn apply_to(&self, traffic: &mut Traffic, order: &Order, now: Now) -> Option<Vec<String>> {
        let regions = &self.setup.config.regions;
        let mut notes = Vec::new();
        match &order.what {
            OrderKind::Override { region, kind, expires, .. } => {
                let (owner, reason, expires) = (order.owner.clone(), order.reason.clone(), (*expires).into());
                traffic.set_override(
                    regions.id(region)?,
                    Override { kind: *kind, owner, reason, since: now.wall, expires },
                );
                match kind {
                    OverrideKind::Drain => {
                        let stays: Vec<_> =
                            self.ways_out(region, now).ok()?.into_iter().flat_map(|way| way.what).collect();
                        notes.extend(
                            (!stays.is_empty()).then(|| format!("a drain does not move {}", listed(&stays))),
                        );
                    }
                    OverrideKind::Force => notes.push(format!("{region} keeps its clients even if it fails")),
                    OverrideKind::Hold => {
                        notes.push(format!("once {region} is out of a service, it does not return"))
                    }
                }
            }
            OrderKind::Release { region } => {
                let id = regions.id(region)?;
                notes.extend(traffic.release(id).map(|before| format!("ends the override: {before}")));
                if self.writers.has_cooldown(self.setup, self.traffic, id, now.wall) {
                    notes.push(format!(
                        "ends the cooldown, so workflows may move back to {region} automatically"
                    ));
                }
            }
            OrderKind::DrainPart { target, expires, .. } => {
                let Order { owner, reason, .. } = order.clone();
                traffic.set_drain(
                    target,
                    Some(Override {
                        kind: OverrideKind::Drain,
                        owner,
                        reason,
                        since: now.wall,
                        expires: (*expires).into(),
                    }),
                );
            }
            OrderKind::ReleasePart { target } => {
                traffic.set_drain(target, None);
                traffic.release_target(&self.setup.config, target);
            }
            OrderKind::Dial { service, shares, .. } => self.dial_copy(traffic, service, shares, now),
            OrderKind::ReleaseDial { service } => self.dial_copy(traffic, service, &BTreeMap::new(), now),
            OrderKind::Steer { of, verb: OrderVerb::Approve, question, .. } => {
                let by = By { who: order.owner.clone(), why: String::new() };
                let approval = pointsman_workflow::Order { of: of.clone(), what: OrderVerb::Approve, by };
                return self.finish_on(
                    traffic,
                    &self.engine.check_order(question.as_ref(), approval).ok()?.of,
                    now,
                );
            }
            _ => notes.push("the execution stays paused".to_owned()),
        }
        Some(notes)
    }

    /// Applies the dials of the stages that remain after an approval. Returns the notes on it.
    fn finish_on(&self, traffic: &mut Traffic, approved: &Subject, now: Now) -> Option<Vec<String>> {
        let Subject::Stage { execution, .. } = approved else { return None };
        let (plan, view) = (self.engine.plan(execution)?, self.engine.execution(&execution.0, now)?);
        let remaining = view.stages.iter().filter(|stage| stage.ended.is_none());
        let remaining: Vec<&str> = remaining.map(|stage| stage.name.as_str()).collect();
        let others = self.engine.missing_approvals(approved).saturating_sub(1);
        let mut notes =
            Vec::from_iter((others > 0).then(|| format!("nothing changes yet: {others} more must approve")));
        let pending = view.moves.iter().filter(|it| it.done.is_none());
        let promotions = pending.filter_map(|it| match &it.what {
            Moved::Database(cluster) => {
                Some(format!("the writer of `{cluster}` moves to {}", listed(&it.to)))
            }
            Moved::Service(_) => None,
        });
        let promotions: Vec<String> = promotions.collect();
        notes.extend_from_slice(&promotions);
        for stage in plan.stages.iter().filter(|stage| remaining.contains(&stage.name.as_str())) {
            let Op::Dial(dial) = &stage.op else { continue };
            // The flag of an approval does not override this check of the stage. Clients do follow a new writer.
            if let Some((_, why)) =
                self.worsens(dial).filter(|_| !dial.even_if_unfit && promotions.is_empty())
            {
                notes.push(format!("stage `{}` will not move clients: {why}", stage.name));
                return Some(notes);
            }
            dial.services().for_each(|service| self.dial_copy(traffic, service, &dial.shares, now));
        }
        notes.push(format!("the answers assume that these stages run and succeed: {}", listed(&remaining)));
        Some(notes)
    }

    fn dial_copy(&self, traffic: &mut Traffic, service: &str, shares: &BTreeMap<String, u32>, now: Now) {
        let config = &self.setup.config;
        if let Some(id) = config.services.id(service) {
            let dial = Dial { shares: shares.clone(), token: self.storage.order_token(), ..Dial::default() };
            // An error means that a newer dial stays, as it would after the order.
            let _ = traffic.set_dial(config, id, dial, now.wall);
        }
    }
}
