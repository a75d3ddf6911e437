//! Works out what an order would do, by carrying it out on a copy of the traffic state.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Now, ServiceId, listed};
use pointsman_evacuation::Evacuation;
use pointsman_order::{Order, OrderGuard, OrderKind, OrderRequest, Refused};
use pointsman_policy::{Choice, Dial, Override, OverrideKind};
use pointsman_routing::{Setup, Traffic};
use pointsman_workflow::{By, DatabaseRole, Op, OrderVerb, Plan, StageView, State, Subject};
use serde::{Deserialize, Serialize};

use crate::orders::idempotency::Answers;
use crate::safety::refusal::BlockerKind;
use crate::safety::workflow_start::Initiator;
use crate::situation::Situation;
use crate::workflows::evacuations::Evacuations;
use crate::workflows::planner::Planner;

/// What an order would do now.
#[derive(Debug)]
pub struct Forecast {
    /// The setup that the IDs belong to.
    pub setup: Arc<Setup>,
    /// Why the order would be refused; `None` if it would be accepted.
    pub refusal: Option<String>,
    /// The guards that object to the order.
    pub guards: Vec<GuardBlocker>,
    /// Effects other than answers, for operators.
    pub notes: Vec<String>,
    /// The services that would choose differently, before and after. If only guards refuse the
    /// order, this is what it would do with their flags.
    pub choices: Vec<(ServiceId, [Choice; 2])>,
}

/// Why a guard objects to an order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardBlocker {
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
        evacuations: &Evacuations,
        request: &OrderRequest,
        now: Now,
    ) -> Option<Forecast> {
        let order = &request.order;
        match order.what {
            OrderKind::Override { .. } | OrderKind::Release { .. } => {}
            OrderKind::DrainPart { .. } | OrderKind::ReleasePart { .. } => {}
            OrderKind::Dial { .. } | OrderKind::ReleaseDial { .. } => {}
            OrderKind::Steer { .. } | OrderKind::Run { .. } | OrderKind::Evacuate { .. } => {}
            OrderKind::AutomationOff { .. } | OrderKind::AutomationOn => {}
            OrderKind::DrainSite { .. }
            | OrderKind::ReleaseSite { .. }
            | OrderKind::Drill { .. }
            | OrderKind::EndDrill { .. }
            | OrderKind::Adopt
            | OrderKind::AdoptCopy { .. }
            | OrderKind::ConfirmStandby { .. }
            | OrderKind::SteerEvacuation { .. }
            | OrderKind::Revoke(_)
            | OrderKind::Reinstate(_)
            | OrderKind::StartEmpty
            | OrderKind::RollWithout { .. }
            | OrderKind::Update { .. }
            | OrderKind::ResetUpdates { .. }
            | OrderKind::ShareKeys { .. } => return None,
        }

        let mut forecast = Forecast {
            setup: Arc::clone(self.situation.setup),
            refusal: None,
            guards: Vec::new(),
            notes: Vec::new(),
            choices: Vec::new(),
        };
        match answers.would_repeat(self.situation, request, now) {
            Ok(false) => {
                if let Err(why) = self.forecast_effects(evacuations, order, &mut forecast, now) {
                    forecast.refusal = Some(why.message);
                }
            }
            Ok(true) => {
                forecast.notes.push(
                    "the order was given before with this key, so it does nothing".to_owned(),
                );
            }
            Err(why) => forecast.refusal = Some(why),
        }

        Some(forecast)
    }

    /// # Errors
    /// No flag would help, so none is suggested.
    fn forecast_effects(
        &self,
        evacuations: &Evacuations,
        order: &Order,
        forecast: &mut Forecast,
        now: Now,
    ) -> Result<(), Refused> {
        let situation = self.situation;
        let plan = match &order.what {
            OrderKind::Run {
                workflow,
                activate,
                deactivate,
                parameters,
                ..
            } => Some(self.plan(workflow, activate.as_deref(), deactivate, parameters)?),
            _ => None,
        };

        let blockers = plan.as_ref().map_or_else(
            || situation.against_order(&order.what, now),
            |plan| situation.against_start(plan, Initiator::Inquiry, now),
        );
        let check = |order: &Order| match plan {
            Some(_) => situation.pass(&order.what, blockers.clone(), &order.reason, now),
            None => situation.validate_order(order, now),
        };
        let what = OrderGuard::ALL
            .into_iter()
            .fold(order.what.clone(), OrderKind::overriding);
        check(&Order {
            what,
            ..order.clone()
        })?;
        forecast.refusal = check(order).err().map(String::from);
        for blocker in blockers {
            if let BlockerKind::Guard(guard) = blocker.kind {
                let flag = guard.flag().to_owned();
                let overridden = order.with_implied_flags().overrides(guard);
                forecast.guards.push(GuardBlocker {
                    flag,
                    why: blocker.why,
                    overridden,
                });
            }
        }

        let mut traffic = self.situation.traffic.clone();
        forecast.notes = match &plan {
            Some(plan) => situation.run_on(
                &mut traffic,
                plan,
                &Vec::from_iter(plan.stages.iter().map(|it| it.name.as_str())),
                now,
            ),
            None if matches!(order.what, OrderKind::Evacuate { .. }) => {
                situation.evacuate_on(&mut traffic, &evacuations.plan(situation, order, now)?, now)
            }
            None => situation
                .apply_to(&mut traffic, order, now)
                .unwrap_or_default(),
        };
        let Setup {
            config, audiences, ..
        } = &**self.situation.setup;
        let mut moved = traffic.step(
            config,
            audiences,
            self.situation.health_tracker,
            self.situation.outside,
            now,
        );
        if self
            .balancer
            .balance_copy(self.situation, &mut traffic, now.mono)
        {
            moved.extend(&traffic.step(
                config,
                audiences,
                self.situation.health_tracker,
                self.situation.outside,
                now,
            ));
        }

        let choices = |id| {
            Some((
                id,
                [
                    self.situation.traffic.choice(id)?.clone(),
                    traffic.choice(id)?.clone(),
                ],
            ))
        };

        moved.picks.extend(&moved.portions);
        moved.picks.extend(&moved.addresses);
        forecast.choices = moved.picks.iter().filter_map(choices).collect();
        Ok(())
    }
}

impl Answers {
    /// # Errors
    /// The order would be refused before the guards see it.
    pub(crate) fn would_repeat(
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

        situation
            .storage
            .needs_leader(situation.engine, &request.order, claim.as_ref())?;
        Ok(false)
    }
}

impl Situation<'_> {
    /// Applies an order that `validate_order` has accepted. Returns the notes on it.
    fn apply_to(&self, traffic: &mut Traffic, order: &Order, now: Now) -> Option<Vec<String>> {
        let regions = &self.setup.config.regions;
        let mut notes = Vec::new();
        match &order.what {
            OrderKind::Override {
                region,
                kind,
                expires,
                ..
            } => {
                let owner = order.owner.clone();
                let reason = order.reason.clone();
                let expires = (*expires).into();
                traffic.set_override(
                    regions.id(region)?,
                    Override {
                        kind: *kind,
                        owner,
                        reason,
                        since: now.wall,
                        expires,
                    },
                );
                match kind {
                    OverrideKind::Drain => {
                        let stays: Vec<_> = self
                            .ways_out(region, now)
                            .ok()?
                            .into_iter()
                            .flat_map(|way| way.what)
                            .collect();
                        notes.extend(
                            (!stays.is_empty())
                                .then(|| format!("a drain does not move {}", listed(&stays))),
                        );
                    }
                    OverrideKind::Force => {
                        notes.push(format!("{region} keeps its clients even if it fails"))
                    }
                    OverrideKind::Hold => {
                        notes.push(format!(
                            "once {region} is out of a service, it does not return"
                        ));
                    }
                }
            }
            OrderKind::Release { region } => {
                let id = regions.id(region)?;
                notes.extend(
                    traffic
                        .release(id)
                        .map(|before| format!("ends the override: {before}")),
                );
                if self
                    .writers
                    .has_cooldown(self.setup, self.traffic, id, now.wall)
                {
                    notes.push(format!(
                        "ends the cooldown, so workflows may move back to {region} automatically"
                    ));
                }
            }
            OrderKind::DrainPart {
                target, expires, ..
            } => {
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
            OrderKind::Dial {
                service, shares, ..
            } => self.dial_copy(traffic, service, shares, now),
            OrderKind::ReleaseDial { service } => {
                self.dial_copy(traffic, service, &BTreeMap::new(), now)
            }
            OrderKind::Steer {
                of, verb, question, ..
            } => {
                let by = By {
                    who: order.owner.clone(),
                    why: String::new(),
                };
                let order = pointsman_workflow::ExecutionOrder {
                    of: of.clone(),
                    what: *verb,
                    by,
                };
                return self.steer_on(
                    traffic,
                    &self.engine.check_order(question.as_ref(), order).ok()?.of,
                    *verb,
                    now,
                );
            }
            OrderKind::AutomationOff { .. } => {
                notes.push(
                    "no workflow starts or continues; answers still follow health".to_owned(),
                );
            }
            OrderKind::AutomationOn => {
                notes.push(
                    "executions continue, and triggers that are due start at once".to_owned(),
                );
            }
            _ => {}
        }

        Some(notes)
    }

    /// Applies an evacuation as if all its steps succeeded. Returns the notes on it.
    fn evacuate_on(&self, traffic: &mut Traffic, evacuation: &Evacuation, now: Now) -> Vec<String> {
        let mut notes = evacuation.preview();
        for step in &evacuation.steps {
            match (&step.shares, self.setup.fleet.get(&step.name)) {
                (Some(shares), _) => self.dial_copy(traffic, &step.name, shares, now),
                (None, member) => {
                    for id in member.iter().flat_map(|it| &it.services) {
                        self.dial_copy(
                            traffic,
                            self.setup.config.services.name(*id),
                            &[(step.to.clone(), 100)].into(),
                            now,
                        );
                    }
                }
            }
        }

        if let Some(what) = evacuation.region_order(now.wall) {
            notes.extend(
                self.against(&what, now)
                    .into_iter()
                    .map(|it| format!("a guard objects to the drain now: {}", it.why)),
            );
            self.apply_to(traffic, &evacuation.signed(what), now);
        }

        notes.extend(self.disconnected_sites());
        notes
    }

    /// Applies what an execution would do after an order. Returns the notes on it.
    fn steer_on(
        &self,
        traffic: &mut Traffic,
        of: &Subject,
        verb: OrderVerb,
        now: Now,
    ) -> Option<Vec<String>> {
        let (id, stage) = match of {
            Subject::Stage { execution, stage } => (execution, stage.as_str()),
            Subject::Execution(execution) => (execution, ""),
            Subject::Obligation(_) if verb == OrderVerb::Applied => {
                return Some(vec![
                    "the obligation and its quarantine end without a check".to_owned(),
                ]);
            }
            Subject::Obligation(_) => return None,
        };

        let plan = self.engine.plan(id)?;
        let view = self.engine.execution(&id.0, now)?;
        let others = self.engine.missing_approvals(of).saturating_sub(1);
        let mut notes = Vec::from_iter(match verb {
            OrderVerb::Decline => return Some(vec!["the execution stays paused".to_owned()]),
            OrderVerb::Pause => {
                return Some(vec![
                    "running stages finish, and no other stage starts".to_owned(),
                ]);
            }
            OrderVerb::Cancel => {
                return Some(vec![
                    "nothing is undone, and only stages in `finally` still start".to_owned(),
                ]);
            }
            OrderVerb::Approve => {
                (others > 0).then(|| format!("nothing changes yet: {others} more must approve"))
            }
            OrderVerb::Skip => Some(format!(
                "stage `{stage}` is left out, and the stages that need it run anyway"
            )),
            OrderVerb::Applied => Some(format!("stage `{stage}` counts as done without a check")),
            OrderVerb::NotApplied => Some(format!(
                "stage `{stage}` runs again, even if it has taken effect"
            )),
            OrderVerb::Retry => Some(format!("stage `{stage}` is tried or checked again")),
            OrderVerb::Resume => None,
        });
        if view
            .decisions
            .iter()
            .any(|decision| view.subject(decision.stage.as_deref()) != *of)
        {
            notes.push("the execution also waits for another decision".to_owned());
        }

        let is_settled = |it: &&StageView| {
            if it.name == stage {
                matches!(verb, OrderVerb::Skip | OrderVerb::Applied)
            } else {
                it.ended.is_some()
            }
        };

        let remaining: Vec<&str> = view
            .stages
            .iter()
            .filter(|it| !is_settled(it))
            .map(|it| it.name.as_str())
            .collect();
        if !remaining.is_empty() && !matches!(view.state, State::Failing | State::Cancelling) {
            notes.extend(self.run_on(traffic, plan, &remaining, now));
        }

        Some(notes)
    }

    /// Applies the dials among some stages of a plan. Returns the notes on these stages.
    fn run_on(
        &self,
        traffic: &mut Traffic,
        plan: &Plan,
        remaining: &[&str],
        now: Now,
    ) -> Vec<String> {
        let stages = || {
            plan.stages
                .iter()
                .filter(|stage| remaining.contains(&stage.name.as_str()))
        };
        let promotions = stages().filter_map(|stage| match stage.op.inner() {
            Op::Database(op) if op.role == DatabaseRole::Writer => Some(format!(
                "the writer of `{}` moves to {}",
                op.cluster, op.region
            )),
            _ => None,
        });
        let mut notes: Vec<String> = promotions.collect();
        let promotes = !notes.is_empty();
        notes.extend(self.disconnected_sites());
        notes.extend(self.warn_of_stranding(plan, now));
        for stage in stages() {
            let Op::Dial(dial) = &stage.op else { continue };

            // The flag of an approval does not override this check of the stage. Clients do follow
            // a new writer.
            if let Some((_, why)) = self.worsens(dial)
                && !dial.even_if_unfit
                && !promotes
            {
                notes.push(format!(
                    "stage `{}` will not move clients: {why}",
                    stage.name
                ));
                return notes;
            }

            dial.services()
                .for_each(|service| self.dial_copy(traffic, service, &dial.shares, now));
        }

        notes.push(format!(
            "the answers assume that these stages run and succeed: {}",
            listed(remaining)
        ));
        notes
    }

    fn dial_copy(
        &self,
        traffic: &mut Traffic,
        service: &str,
        shares: &BTreeMap<String, u32>,
        now: Now,
    ) {
        let config = &self.setup.config;
        if let Some(id) = config.services.id(service) {
            let dial = Dial {
                shares: shares.clone(),
                token: self.storage.order_token(),
                ..Dial::default()
            };
            // An error means that a newer dial stays, as it would after the order.
            let _ = traffic.set_dial(config, id, dial, now.wall);
        }
    }
}
