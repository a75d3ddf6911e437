//! Guards against harmful orders of operators. Each guard has a flag that overrides it. A refusal
//! prints the same command with that flag, and an order that overrides a guard says so wherever its
//! reason is shown.

use std::collections::BTreeMap;

use pointsman_base::{Now, RegionId, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_order::{Order, OrderGuard, OrderKind, Refused};
use pointsman_policy::{DrainTarget, OverrideKind, UNKNOWN};
use pointsman_workflow::Plan;

pub(crate) use crate::safety::harmful_plans::PlanProgress;
use crate::safety::refusal::OrderBlocker;
use crate::situation::Situation;

impl Situation<'_> {
    /// All blockers to an operator's order.
    pub(crate) fn blockers_to_order(&self, order: &OrderKind, now: Now) -> Vec<OrderBlocker> {
        let mut blockers = self.blockers_to_effect(order, now);
        blockers.extend(self.approval_bypass_blocker(order));
        blockers
    }

    /// The blockers to what an order does to clients and databases. Unlike
    /// [`Self::blockers_to_order`], this does not check whether the order bypasses an approval.
    pub(crate) fn blockers_to_effect(&self, order: &OrderKind, now: Now) -> Vec<OrderBlocker> {
        let mut blockers = match order {
            OrderKind::Override {
                region,
                kind: OverrideKind::Drain,
                ..
            } => self.blockers_to_drain(region, now),
            OrderKind::DrainPart { target, .. } => Vec::from_iter(self.part_drain_blocker(target)),
            OrderKind::Dial {
                service, shares, ..
            } => self.blockers_to_dial(service, shares, now),
            OrderKind::Steer { of, verb, .. } => self.blockers_to_stage_order(of, *verb, now),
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

    /// A drain must leave every service a fit region, and must not overload a region.
    fn blockers_to_drain(&self, name: &str, now: Now) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let Some(region) = config.regions.id(name) else {
            return Vec::new();
        };

        let stranded_services: Vec<&str> = self
            .traffic
            .would_empty(config, &self.setup.audiences, region)
            .into_iter()
            .map(|service| &**config.services.name(service))
            .collect();

        let mut blockers = Vec::new();
        if !stranded_services.is_empty() {
            let why = format!(
                "without {name} there would be no fit region for {}",
                listed(&stranded_services)
            );
            blockers.push(OrderBlocker::guard(OrderGuard::Empty, why));
        }

        blockers.extend(self.drain_overload_blocker(region, now.mono));
        blockers
    }

    /// The blocker to draining an address, or a region for one service.
    fn part_drain_blocker(&self, target: &DrainTarget) -> Option<OrderBlocker> {
        let why = self.traffic.drain_blocker(
            &self.setup.config,
            &self.setup.audiences,
            self.health_tracker,
            target,
        )?;
        Some(OrderBlocker::guard(OrderGuard::Empty, why))
    }

    /// Each region that gains clients by a dial must be able to serve them, because a service that
    /// a workflow switches obeys its dial whether or not the region is fit.
    fn blockers_to_dial(
        &self,
        service: &str,
        shares: &BTreeMap<String, u32>,
        now: Now,
    ) -> Vec<OrderBlocker> {
        let config = &self.setup.config;
        let Some(service) = config.services.id(service) else {
            return Vec::new();
        };

        // A service that follows health sends no clients to an unfit region, even with a dial.
        if config.services[service].switched_by == SwitchedBy::Health {
            return Vec::new();
        }

        self.regions_gaining_clients(service, shares)
            .into_iter()
            .flat_map(|region| self.blockers_to_gain(service, region, now))
            .collect()
    }

    /// The regions that would get more of a service's clients with these shares than they get now.
    /// Only clients of unknown location are compared.
    pub(crate) fn regions_gaining_clients(
        &self,
        service: ServiceId,
        shares: &BTreeMap<String, u32>,
    ) -> Vec<RegionId> {
        let config = &self.setup.config;
        let current_fractions = self
            .traffic
            .choice(service)
            .and_then(|choice| choice.outcome(UNKNOWN))
            .map(|outcome| outcome.pick.shares())
            .unwrap_or_default();
        let total: f64 = shares.values().map(|share| f64::from(*share)).sum();

        let mut regions_gaining_clients = Vec::new();
        for (name, &share) in shares {
            let Some(region) = config.regions.id(name) else {
                continue;
            };
            if share == 0 || !config.services[service].regions.contains(&region) {
                continue;
            }

            let current = current_fractions
                .iter()
                .find(|(id, _)| *id == region)
                .map_or(0.0, |(_, fraction)| *fraction);
            if f64::from(share) / total > current + f64::EPSILON {
                regions_gaining_clients.push(region);
            }
        }

        regions_gaining_clients
    }

    /// A blocker if the order is a dial that makes a move for which an execution still needs an
    /// approval.
    pub(crate) fn approval_bypass_blocker(&self, order: &OrderKind) -> Option<OrderBlocker> {
        let OrderKind::Dial {
            service: name,
            shares,
            ..
        } = order
        else {
            return None;
        };

        let service = self.setup.config.services.id(name)?;
        let (id, plan) = self
            .engine
            .unapproved_dials(name)
            .find(|(_, plan)| self.dial_makes_move(service, shares, plan))?;

        let why = format!(
            "{id} needs an approval to move {name} to {}, and this dial bypasses it",
            plan.activate
        );
        Some(OrderBlocker::guard(OrderGuard::Unapproved, why))
    }

    /// Whether a dial with these shares would move clients of a service in the direction of a plan.
    fn dial_makes_move(
        &self,
        service: ServiceId,
        shares: &BTreeMap<String, u32>,
        plan: &Plan,
    ) -> bool {
        let regions = &self.setup.config.regions;
        if let Some(target) = regions.id(&plan.activate)
            && self
                .regions_gaining_clients(service, shares)
                .contains(&target)
        {
            return true;
        }

        // `regions_gaining_clients` misses the clients that the policy sends to the source region because of their
        // location. A dial also moves those if it gives a share to the target and none to the
        // source.
        let (Some(source), Some(choice)) =
            (regions.id(&plan.deactivate), self.traffic.choice(service))
        else {
            return false;
        };
        let has_share = |region: &str| shares.get(region).is_some_and(|share| *share > 0);
        choice.has(source) && has_share(&plan.activate) && !has_share(&plan.deactivate)
    }

    /// Applies only the guard against bypassing an approval. A site does this before it forwards an
    /// order to a leader whose release lacks that guard.
    pub(crate) fn check_bypass(&self, order: &Order, now: Now) -> Result<(), Refused> {
        let blockers = Vec::from_iter(self.approval_bypass_blocker(&order.what));
        self.enforce_blockers(&order.with_implied_flags(), blockers, &order.reason, now)?;
        Ok(())
    }
}
