//! Guards against harmful orders of operators. Each guard has a flag that overrides it. A refusal
//! prints the same command with that flag, and an order that overrides a guard says so wherever its
//! reason is shown.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Now, RegionId, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_failover::{NeededPromotion, service_against_move, unfit};
use pointsman_order::{Order, OrderGuard, OrderKind, Refused, RefusedKind, command};
use pointsman_policy::{OverrideKind, UNKNOWN};
use pointsman_workflow::{
    Contradiction, DatabaseRole, Direction, ObligationView, Op, OrderVerb, Plan, StageState,
    StageView, Subject,
};

use crate::safety::refusal::{BlockerKind, OrderBlocker};
use crate::situation::Situation;

/// A plan, and which of its stages are still to come.
pub(crate) struct Stages<'a> {
    plan: &'a Plan,
    /// Stages that are skipped.
    skipped: BTreeSet<String>,
    /// Stages that have ended or are skipped.
    over: BTreeSet<String>,
}

impl<'a> Stages<'a> {
    /// A plan of which no stage has begun.
    pub(crate) fn of(plan: &'a Plan) -> Self {
        Self {
            plan,
            skipped: BTreeSet::new(),
            over: BTreeSet::new(),
        }
    }

    /// The region whose server the plan makes the writer of a cluster; `None` if it promotes none.
    fn promoted(&self, cluster: &str) -> Option<&str> {
        let done = self
            .plan
            .stages
            .iter()
            .filter(|stage| !self.skipped.contains(&stage.name));
        let mut promoted = done.filter_map(|stage| match stage.op.inner() {
            Op::Database(op) if op.role == DatabaseRole::Writer && op.cluster == cluster => {
                Some(&*op.region)
            }
            _ => None,
        });
        promoted.next()
    }
}

impl Situation<'_> {
    /// Accepts an order if there are no blockers, or if it overrides them all. Returns its
    /// reason, extended by what it overrides: that is journaled, and shown with the order.
    ///
    /// # Errors
    /// The blockers, and the command that overrides them.
    pub(crate) fn pass(
        &self,
        what: &OrderKind,
        blockers: Vec<OrderBlocker>,
        reason: &str,
        now: Now,
    ) -> Result<String, Refused> {
        let mut allowed = what.clone();
        let mut noted = reason.to_owned();
        let mut refused = Vec::new();
        if let Some(closed) = blockers
            .iter()
            .find(|blocker| blocker.kind == BlockerKind::Closed)
        {
            return Err(RefusedKind::Unavailable.because(&closed.why));
        }

        for OrderBlocker { why, kind } in blockers {
            match kind {
                BlockerKind::Owed(id) => {
                    let paid = command(&OrderKind::resolve(id), reason, now.wall);
                    return Err(Refused::conflict(format!(
                        "{why}\nonce you have done that, confirm it with:\n  {paid}"
                    )));
                }
                BlockerKind::Guard(guard) if what.overrides(guard) => {
                    noted.push_str(&format!(" ({}: {why})", guard.flag()));
                }
                BlockerKind::Guard(guard) => {
                    allowed = allowed.overriding(guard);
                    refused.push(why);
                }
                // No flag helps, but the guards are reported first.
                _ if refused.is_empty() => return Err(Refused::conflict(why)),
                _ => {}
            }
        }

        match (refused.join("\n"), allowed == *what) {
            (refused, _) if refused.is_empty() => Ok(noted),
            // The order that reverts a drill has no flags.
            (refused, true) => Err(Refused::conflict(refused)),
            (refused, false) => {
                let anyway = command(&allowed, reason, now.wall);
                Err(RefusedKind::Guard.because(format!("{refused}\nto do it anyway:\n  {anyway}")))
            }
        }
    }

    /// All blockers to an operator's order.
    pub(crate) fn against_order(&self, what: &OrderKind, now: Now) -> Vec<OrderBlocker> {
        self.against(what, now)
            .into_iter()
            .chain(self.against_bypass(what))
            .collect()
    }

    /// A dial must not make a move for which an execution still needs an approval.
    pub(crate) fn against_bypass(&self, what: &OrderKind) -> Option<OrderBlocker> {
        let OrderKind::Dial {
            service: name,
            shares,
            ..
        } = what
        else {
            return None;
        };

        let config = &self.setup.config;
        let service = config.services.id(name)?;
        let gets_clients = |region: &str| shares.get(region).is_some_and(|share| *share > 0);
        let has_clients = |region: &str| {
            config
                .regions
                .id(region)
                .zip(self.traffic.choice(service))
                .is_some_and(|(id, choice)| choice.has(id))
        };

        let gains = |region: &str| {
            config
                .regions
                .id(region)
                .is_some_and(|id| self.gaining(service, shares).contains(&id))
        };

        // `gaining` does not see clients that a location sends to the source region.
        let (id, plan) = self.engine.unapproved_dials(name).find(|(_, plan)| {
            gains(&plan.activate)
                || (gets_clients(&plan.activate)
                    && has_clients(&plan.deactivate)
                    && !gets_clients(&plan.deactivate))
        })?;
        let why = format!(
            "{id} needs an approval to move {name} to {}, and this dial bypasses it",
            plan.activate
        );
        Some(OrderBlocker::new(
            BlockerKind::Guard(OrderGuard::Unapproved),
            why,
        ))
    }

    /// Applies that guard alone, for a leader that lacks it.
    pub(crate) fn check_bypass(&self, order: &Order, now: Now) -> Result<(), Refused> {
        self.pass(
            &order.with_implied_flags(),
            Vec::from_iter(self.against_bypass(&order.what)),
            &order.reason,
            now,
        )
        .map(drop)
    }

    /// The blockers to what an order does to clients and databases.
    pub(crate) fn against(&self, what: &OrderKind, now: Now) -> Vec<OrderBlocker> {
        let mut blockers = match what {
            OrderKind::Override {
                region,
                kind: OverrideKind::Drain,
                ..
            } => self.against_draining(region, now),
            OrderKind::DrainPart { target, .. } => {
                let why = self.traffic.against_drain(
                    &self.setup.config,
                    &self.setup.audiences,
                    self.health_tracker,
                    target,
                );
                Vec::from_iter(
                    why.map(|why| OrderBlocker::new(BlockerKind::Guard(OrderGuard::Empty), why)),
                )
            }
            OrderKind::Dial {
                service, shares, ..
            } => self.against_dial(service, shares, now),
            OrderKind::Steer { of, verb, .. } => self.against_steering(of, *verb, now),
            OrderKind::Override { .. }
            | OrderKind::ReleasePart { .. }
            | OrderKind::Release { .. }
            | OrderKind::ReleaseDial { .. }
            | OrderKind::AutomationOff { .. }
            | OrderKind::AutomationOn
            | OrderKind::DrainSite { .. }
            | OrderKind::ReleaseSite { .. }
            | OrderKind::Run { .. }
            | OrderKind::Drill { .. }
            | OrderKind::EndDrill { .. }
            | OrderKind::Adopt
            | OrderKind::AdoptCopy { .. }
            | OrderKind::ConfirmStandby { .. }
            | OrderKind::Evacuate { .. }
            | OrderKind::SteerEvacuation { .. }
            | OrderKind::Revoke(_)
            | OrderKind::Reinstate(_)
            | OrderKind::StartEmpty
            | OrderKind::RollWithout { .. }
            | OrderKind::Update { .. }
            | OrderKind::ResetUpdates { .. }
            | OrderKind::ShareKeys { .. } => Vec::new(),
        };

        blockers.dedup();
        blockers
    }

    /// A drain must leave every service a fit region, and must not overload one.
    fn against_draining(&self, name: &str, now: Now) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let Some(region) = config.regions.id(name) else {
            return Vec::new();
        };

        let emptied = self
            .traffic
            .would_empty(config, &self.setup.audiences, region);
        let emptied: Vec<&str> = emptied
            .into_iter()
            .map(|id| &**config.services.name(id))
            .collect();
        let emptied = (!emptied.is_empty()).then(|| {
            let why = format!(
                "without {name} there would be no fit region for {}",
                listed(&emptied)
            );
            OrderBlocker {
                why,
                kind: BlockerKind::Guard(OrderGuard::Empty),
            }
        });
        emptied
            .into_iter()
            .chain(self.against_overload_by_drain(region, now.mono))
            .collect()
    }

    /// A service that a workflow switches sends clients wherever its dial says, fit or not. (For a
    /// service that follows health, a dial sends no clients to an unfit region.) Shares that a
    /// region has already are no reason to refuse.
    fn against_dial(
        &self,
        service: &str,
        shares: &BTreeMap<String, u32>,
        now: Now,
    ) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let Some(service) = config.services.id(service) else {
            return Vec::new();
        };
        if config.services[service].switched_by == SwitchedBy::Health {
            return Vec::new();
        }

        self.gaining(service, shares)
            .into_iter()
            .flat_map(|region| self.against_gain(service, region, now))
            .collect()
    }

    /// The blockers to sending a region more clients of a service that a workflow switches.
    pub(crate) fn against_gain(
        &self,
        service: ServiceId,
        region: RegionId,
        now: Now,
    ) -> Vec<OrderBlocker> {
        let standbys = self
            .clusters_of(service)
            .into_iter()
            .filter_map(|cluster| self.standby(cluster, region));
        let unfit = self.unfit(region, Some(service), &[], now);
        unfit
            .or_else(|| self.short_pool(service, region))
            .into_iter()
            .chain(standbys)
            .collect()
    }

    /// Plans are not judged by pools: the servers of a standby region may fail until the plan has
    /// promoted or scaled it.
    fn short_pool(&self, service: ServiceId, region: RegionId) -> Option<OrderBlocker> {
        let config = &self.setup.config;
        let pool = config.services[service].pools.get(&region)?.id;
        self.traffic.pool(pool)?.is_short().then(|| {
            let pool = config.pools.name(pool);
            let region = config.regions.name(region);
            let why =
                format!("the pool {pool} in {region} has fewer usable addresses than `at_least`");
            OrderBlocker::new(BlockerKind::Guard(OrderGuard::Unfit), why)
        })
    }

    /// Whether [`Self::against_gain`] rests on results of this process.
    pub(crate) fn has_measured(&self, service: ServiceId, region: RegionId) -> bool {
        let mut groups = self
            .clusters_of(service)
            .into_iter()
            .filter_map(|cluster| self.servers(cluster));
        (self.health_tracker.regions[region].measured()
            || self.setup.config.regions[region].layers.is_empty())
            && self
                .health_tracker
                .places
                .get(&(service, region))
                .is_none_or(|place| place.measured())
            && groups.all(|group| self.health_tracker.groups[group].round.is_some())
    }

    /// The regions that would get more of a service's clients by these shares.
    pub(crate) fn gaining(
        &self,
        service: ServiceId,
        shares: &BTreeMap<String, u32>,
    ) -> Vec<RegionId> {
        let config = &self.setup.config;
        let outcome = self
            .traffic
            .choice(service)
            .and_then(|choice| choice.outcome(UNKNOWN));
        let before = outcome
            .map(|outcome| outcome.pick.shares())
            .unwrap_or_default();
        let whole: f64 = shares.values().map(|share| f64::from(*share)).sum();
        let gains = |region: RegionId, share: u32| {
            let before = before
                .iter()
                .find(|(id, _)| *id == region)
                .map_or(0.0, |(_, share)| *share);
            f64::from(share) / whole > before + f64::EPSILON
        };

        let shares = shares
            .iter()
            .filter_map(|(name, share)| Some((config.regions.id(name)?, *share)));
        let known = shares.filter(|(region, _)| config.services[service].regions.contains(region));
        known
            .filter(|(region, share)| *share > 0 && gains(*region, *share))
            .map(|(region, _)| region)
            .collect()
    }

    /// The blockers to a plan: it moves to a region that is not fit, it dials a service to a
    /// standby that it does not promote, or a stage contradicts its direction.
    pub(crate) fn against_plan(&self, stages: &Stages<'_>, now: Now) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let plan = stages.plan;
        let mut blockers = Vec::new();

        // A region that has returned is usually unfit until this very plan has run, and the plan
        // moves nothing there.
        if plan.only_rejoins() || self.setup.return_trigger_of(plan).is_some() {
            return blockers;
        }

        let promoted = config
            .clusters
            .ids()
            .filter_map(|id| Some((id, stages.promoted(config.clusters.name(id))?)));
        let promoted: Vec<(ClusterId, &str)> = promoted.collect();
        let dialled = self.dialled(stages);
        let used = std::iter::once(plan.activate.as_str())
            .chain(promoted.iter().map(|(_, region)| *region));
        let used: BTreeSet<&str> = used
            .chain(dialled.iter().map(|(_, region)| *region))
            .collect();
        for name in used.into_iter().filter(|region| *region != plan.deactivate) {
            let Some(region) = config.regions.id(name) else {
                continue;
            };

            let here = promoted
                .iter()
                .filter(|(_, there)| *there == name)
                .map(|(cluster, _)| *cluster);
            let promotions = self.promotions(here);
            let judge = self.for_targets_of(&plan.workflow);
            let unfit = judge.unfit(region, None, &promotions, now);
            blockers.extend(unfit.or_else(|| judge.against_services(stages, region, &promotions)));
        }

        blockers.extend(self.dialled_to_standbys(stages));
        let wrong = plan
            .contradictions(config)
            .into_iter()
            .filter(|wrong| wrong.harms);
        let ahead = wrong.filter(|wrong| !stages.over.contains(&plan.stages[wrong.stage].name));
        blockers.extend(ahead.map(|wrong| OrderBlocker {
            why: format!("{}: {}", wrong.description, Contradiction::HINT),
            kind: BlockerKind::Guard(OrderGuard::Contradictory),
        }));
        blockers.dedup();
        blockers
    }

    /// Judges the target by the services' own checks, unless a stage may yet start the services
    /// there.
    fn against_services(
        &self,
        stages: &Stages<'_>,
        target: RegionId,
        promotions: &[NeededPromotion],
    ) -> Option<OrderBlocker> {
        let config = &self.setup.config;
        let plan = stages.plan;
        let mut ahead = plan
            .stages
            .iter()
            .filter(|stage| !stages.over.contains(&stage.name));
        if config.regions.id(&plan.activate) != Some(target)
            || ahead.any(|stage| {
                matches!(
                    stage.op.inner(),
                    Op::Capacity(_) | Op::Exec(_) | Op::Http(_)
                )
            })
        {
            return None;
        }

        let direction = Direction {
            activate: target,
            deactivate: config.regions.id(&plan.deactivate)?,
        };
        let services = plan.dialled().filter_map(|name| config.services.id(name));
        let services: Vec<_> = services
            .map(|id| self.service_health(id, direction, promotions))
            .collect();
        let (service, why) = service_against_move(&services)?;
        let why = format!(
            "{} is not fit to take over: {service} fails there ({why})",
            plan.activate
        );
        Some(OrderBlocker::new(
            BlockerKind::Guard(OrderGuard::Unfit),
            why,
        ))
    }

    /// Where a plan will send clients: each service that it dials, with the region, if only dials
    /// move that service.
    fn dialled<'a>(&self, stages: &Stages<'a>) -> Vec<(ServiceId, &'a str)> {
        let config = &self.setup.config;
        let plan = stages.plan;
        let ahead = plan
            .stages
            .iter()
            .filter(|stage| !stages.over.contains(&stage.name));
        let dials = ahead.filter_map(|stage| {
            if let Op::Dial(dial) = &stage.op {
                Some(dial)
            } else {
                None
            }
        });
        let dialled = dials.flat_map(|dial| {
            dial.services()
                .filter_map(move |service| Some((config.services.id(service)?, dial)))
        });
        let switched =
            dialled.filter(|(id, _)| config.services[*id].switched_by == SwitchedBy::Workflow);
        let each = switched.flat_map(|(service, dial)| {
            let regions = dial.shares.iter().filter(|(_, share)| **share > 0);
            regions.map(move |(region, _)| (service, region.as_str()))
        });
        each.filter(|(_, region)| *region != plan.deactivate)
            .collect()
    }

    fn dialled_to_standbys(&self, stages: &Stages<'_>) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let mut blockers = Vec::new();
        for (service, name) in self.dialled(stages) {
            let Some(region) = config.regions.id(name) else {
                continue;
            };
            let others = self.clusters_of(service).into_iter();
            let others =
                others.filter(|id| stages.promoted(config.clusters.name(*id)) != Some(name));
            blockers.extend(others.filter_map(|cluster| self.standby(cluster, region)));
        }

        blockers
    }

    /// The blockers to approving or skipping. An approval sends clients to the target region, and
    /// skipping a promotion may send them to a standby.
    fn against_steering(&self, of: &Subject, verb: OrderVerb, now: Now) -> Vec<OrderBlocker> {
        let (Subject::Execution(id) | Subject::Stage { execution: id, .. }) = of else {
            return Vec::new();
        };

        let plan = if matches!(verb, OrderVerb::Approve | OrderVerb::Skip) {
            self.engine.plan(id)
        } else {
            None
        };
        let Some((plan, view)) = plan.zip(self.engine.execution(&id.0, now)) else {
            return Vec::new();
        };

        let asks = view
            .decisions
            .iter()
            .any(|decision| decision.choices.contains(&OrderVerb::Approve));
        let named = |is: fn(&StageView) -> bool| {
            view.stages
                .iter()
                .filter(|stage| is(stage))
                .map(|stage| stage.name.clone())
                .collect()
        };

        let skipped = named(|stage| stage.state == StageState::Skipped);
        let mut stages = Stages {
            plan,
            skipped,
            over: named(|stage| stage.ended.is_some()),
        };

        // The engine applies a skip without a stage to the only stage that waits.
        let mut waiting = view
            .decisions
            .iter()
            .filter(|decision| decision.choices.contains(&OrderVerb::Skip));
        let stage = match of {
            Subject::Stage { stage, .. } => Some(stage),
            _ => match (waiting.next(), waiting.next()) {
                (Some(only), None) => only.stage.as_ref(),
                _ => None,
            },
        };

        match (verb, stage) {
            (OrderVerb::Skip, Some(stage)) => {
                let before = self.dialled_to_standbys(&stages);
                stages.skipped.insert(stage.clone());
                stages.over.insert(stage.clone());
                let mut after = self.dialled_to_standbys(&stages);
                after.retain(|blocker| !before.contains(blocker));
                after
            }
            // The engine itself refuses an approval that it has not asked for.
            (OrderVerb::Approve, _) if asks => self.against_plan(&stages, now),
            _ => Vec::new(),
        }
    }

    fn standby(&self, cluster: ClusterId, region: RegionId) -> Option<OrderBlocker> {
        let why = self.takes_no_writes(cluster, region)?;
        Some(OrderBlocker {
            why,
            kind: BlockerKind::Guard(OrderGuard::Standby),
        })
    }

    /// Why a region, or a service's place in it, is not fit to take over. Failures that these
    /// promotions will end do not count.
    fn unfit(
        &self,
        region: RegionId,
        service: Option<ServiceId>,
        promotions: &[NeededPromotion],
        now: Now,
    ) -> Option<OrderBlocker> {
        let config = &self.setup.config;
        let name = config.regions.name(region);
        let eligibility = match service {
            Some(service) => self.agreement().fitness_for(service, region),
            None => self.agreement().fitness(region),
        }?;
        let why = unfit(name, &eligibility)?;
        let clusters = Vec::from_iter(
            promotions
                .iter()
                .map(|it| &**config.clusters.name(it.cluster)),
        );
        if let Some(ObligationView { id, what, .. }) = self.engine.barring_obligation(
            name,
            service.map(|id| &**config.services.name(id)),
            &clusters,
            now,
        ) {
            let why = format!("{name} is quarantined until this obligation is met: {what}");
            return Some(OrderBlocker {
                why,
                kind: BlockerKind::Owed(id),
            });
        }

        let ordered = if eligibility.drained || eligibility.held {
            self.traffic.override_of(region)
        } else {
            None
        };
        if ordered.is_none() && self.repair(region, promotions).is_some() {
            return None;
        }

        let place = service.and_then(|service| self.health_tracker.places.get(&(service, region)));
        let details = match (ordered, place) {
            (Some(verb), _) => verb.to_string(),
            (None, Some(place)) if !place.health().serves() => place.why().to_string(),
            (None, _) => self.agreement().why(region).to_string(),
        };
        Some(OrderBlocker {
            why: format!("{why} ({details})"),
            kind: BlockerKind::Guard(OrderGuard::Unfit),
        })
    }
}
