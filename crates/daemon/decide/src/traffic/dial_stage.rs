//! `dial` stages. The daemon performs them itself, because it serves the table.
//!
//! Regions were fit when the execution began. Each dial checks again that it makes nothing worse,
//! and the wait after a gradual dial step ends as soon as one of its two regions is lost.

use std::collections::BTreeMap;

use pointsman_base::{Expiry, Now, RegionId, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_failover::unfit;
use pointsman_order::{EvenIf, OrderGuard, OrderKind, command};
use pointsman_policy::Dial;
use pointsman_workflow::{Act, Call, DialOp, DialStep, Outcome, RetryAdvice};

use crate::events::text::describe_shares;
use crate::situation::Situation;
use crate::traffic::editor::DialRefused;
use crate::traffic::editor::TrafficEditor;

impl TrafficEditor<'_> {
    /// `harm`: from [`Situation::worsens`].
    pub(crate) fn perform_dial(
        &mut self,
        call: &Call,
        op: &DialOp,
        harm: Option<(&str, String)>,
        now: Now,
    ) -> Outcome {
        if let Some(undone) = &op.undoes {
            return self.undo_dial(call, op, undone, now);
        }

        let key = call.idempotency_key();
        let services: Vec<&str> = op.services().collect();
        let are = if services.len() > 1 { "are" } else { "is" };
        let services = listed(&services);
        let dialled = |service: &str| {
            let dial = self
                .setup
                .config
                .services
                .id(service)
                .and_then(|id| self.traffic.dial(id));
            dial.is_some_and(|dial| dial.by == key && dial.shares == op.shares)
        };

        if op.services().all(dialled) {
            return applied(format!("{services} {are} dialled"));
        }

        let retry = |reason: String| Outcome::not_applied(reason, RetryAdvice::Backoff);
        if call.act == Act::Observe {
            return retry(format!("{services} {are} dialled to other shares"));
        }

        if !op.even_if_unfit
            && let Some((service, why)) = harm
        {
            let service = service.to_owned();
            let shares = op.shares.clone();
            let even_if = EvenIf::default();
            let dial = OrderKind::Dial {
                service,
                shares,
                expires: None,
                even_if,
            }
            .overriding(OrderGuard::Unfit);
            return retry(format!(
                "{why}; to send clients there anyway: `{}`",
                command(&dial, "…", now.wall)
            ));
        }

        let dial = Dial {
            shares: op.shares.clone(),
            token: call.token,
            by: key,
            reason: "a workflow's stage".to_owned(),
            expires: op.lasts.map(|lasts| Expiry::from(now.wall + lasts)),
        };
        match self.dial(op, dial, now) {
            Ok(()) => applied(format!(
                "{services} {are} dialled: {}",
                describe_shares(&op.shares)
            )),
            Err(DialRefused::Stale(reason)) => Outcome::Stale { reason },
            Err(DialRefused::Unfit(reason)) => retry(reason),
        }
    }
}

impl Situation<'_> {
    /// Finds a service whose clients the dial would move from a working region to an unfit one, and
    /// returns why that region is unfit. This cannot happen to a service that follows health.
    pub(crate) fn worsens<'a>(&self, op: &'a DialOp) -> Option<(&'a str, String)> {
        let config = &self.setup.config;
        op.services().find_map(|name| {
            let service = config.services.id(name)?;
            (config.services[service].switched_by == SwitchedBy::Workflow).then_some(())?;
            let before = self.traffic.choice(service)?.regions();
            before
                .iter()
                .find(|region| !self.is_lost(service, **region))?;
            let why = self
                .gaining(service, &op.shares)
                .into_iter()
                .find_map(|region| {
                    // Clients must follow their writer. They cannot write anywhere else, and the
                    // region's health may still date from before the promotion.
                    let why = self.refuses(service, region)?;
                    let writes = |cluster| self.writer_of(cluster) == Some(region);
                    (!self.clusters_of(service).into_iter().any(writes)).then_some(why)
                })?;
            Some((name, why))
        })
    }

    /// Why a region must not get more clients of a service. If the region cannot be measured, its
    /// last known health applies.
    fn refuses(&self, service: ServiceId, region: RegionId) -> Option<String> {
        let place = self
            .agreement()
            .fitness_for(service, region)
            .filter(|place| !place.fit() || place.held)?;
        Some(unfit(self.setup.config.regions.name(region), &place)?.to_string())
    }

    pub(crate) fn step_ends(&self, step: &DialStep<'_>) -> Option<Outcome> {
        let config = &self.setup.config;
        let services = || {
            step.dial
                .services()
                .filter_map(|service| config.services.id(service))
        };
        let from = config.regions.id(step.from)?;
        let regions = step
            .dial
            .shares
            .keys()
            .filter_map(|region| config.regions.id(region));
        let mut others = regions.filter(|region| *region != from);
        let unfit =
            others.find_map(|region| services().find_map(|service| self.refuses(service, region)));
        match (services().any(|service| self.is_lost(service, from)), unfit) {
            (true, None) => Some(applied(format!("cut short, because {} is lost", step.from))),
            (false, Some(reason)) if !step.dial.even_if_unfit => {
                Some(Outcome::not_applied(reason, RetryAdvice::Never))
            }
            _ => None,
        }
    }
}

pub(crate) fn applied(detail: String) -> Outcome {
    Outcome::Applied {
        detail,
        outputs: BTreeMap::new(),
        owed: None,
        also_owed: Vec::new(),
    }
}
