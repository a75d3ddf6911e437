//! The orders that the console offers as buttons. Each has a preview, and none overrides a guard.

use std::collections::BTreeMap;

use pointsman_base::{Now, RegionId, ServiceId};
use pointsman_config::SwitchedBy;
use pointsman_decide::view::{RegionView, ServiceView};
use pointsman_decide::{Daemon, EvenIf, OrderKind, Reach};
use pointsman_region::Duty;
use pointsman_workflow::{self as workflow, ExecutionView};
use serde::Serialize;

use super::commands::drain;
use crate::problems::{Problem, ProblemKind, Subject, describe_decision};

/// An order that an operator can adjust, preview and give.
#[derive(Clone, Debug, Serialize)]
pub struct Offer {
    /// The order. A dial has a share for each region of its service.
    pub what: OrderKind,
    /// What a role must cover to allow it.
    #[serde(skip)]
    pub reach: Reach,
    /// The text of the question whose ID the order has.
    asks: Option<String>,
    /// Whether the order can have an expiry.
    may_expire: bool,
    /// The unfit region that a dial takes its service out of.
    #[serde(skip)]
    leaves: Option<String>,
}

impl Offer {
    fn new(what: OrderKind, reach: Reach) -> Self {
        Self { what, reach, asks: None, may_expire: false, leaves: None }
    }

    /// Whether the order is a response to this problem.
    pub fn responds_to(&self, problem: &Problem) -> bool {
        match (&self.what, &problem.about) {
            (OrderKind::Steer { question, .. }, Subject::Execution(_)) => *question == problem.question,
            (OrderKind::Release { region }, Subject::Region(about)) => {
                problem.kind == ProblemKind::RegionDuty && region == about
            }
            (OrderKind::Dial { service, .. }, Subject::Service(about)) => service == about,
            (OrderKind::Dial { .. }, Subject::Services { region: Some(about), .. }) => {
                self.leaves.as_ref() == Some(about)
            }
            _ => false,
        }
    }

    /// Whether the order drains or releases this region.
    pub fn is_for_region(&self, name: &str) -> bool {
        matches!(&self.what, OrderKind::Override { region, .. } | OrderKind::Release { region } if region == name)
    }
}

fn offer(daemon: &Daemon, what: OrderKind, now: Now) -> Option<Offer> {
    let reach = daemon.planner().reach_of(&what, now).ok()?;
    Some(Offer::new(what, reach))
}

/// The answers to the questions of an execution.
pub fn execution_offers(daemon: &Daemon, view: &ExecutionView) -> Vec<Offer> {
    let mut offers = Vec::new();
    for decision in view.decisions.iter().filter(|it| it.question.is_some() && !view.state.is_over()) {
        for verb in decision.choices.iter().filter(|verb| verb.answers_a_question()) {
            // The ID of the question selects the stage.
            let what = OrderKind::Steer {
                of: workflow::Subject::Execution(view.id.clone()),
                verb: *verb,
                question: decision.question.clone(),
                even_if: EvenIf::default(),
            };
            let asks = Some(describe_decision(view, decision));
            offers.push(Offer { asks, ..Offer::new(what, daemon.situation().reach_of_view(view)) });
        }
    }
    offers
}

/// A drain unless the region is drained, and a release if there is something to end.
pub(super) fn region_offers(daemon: &Daemon, id: RegionId, view: &RegionView, now: Now) -> Vec<Offer> {
    let drain = drain(view, now.wall).and_then(|drain| offer(daemon, drain, now));
    let is_bound = matches!(view.duty, Duty::Drained | Duty::Forced | Duty::Held)
        || daemon.situation().has_cooldown(id, now.wall);
    let release = is_bound.then(|| offer(daemon, OrderKind::Release { region: view.name.clone() }, now));
    drain.map(|drain| Offer { may_expire: true, ..drain }).into_iter().chain(release.flatten()).collect()
}

/// A dial that starts from the service's current shares, and the release of its dial.
pub fn service_offers(daemon: &Daemon, view: &ServiceView, now: Now) -> Vec<Offer> {
    let Some(id) = daemon.setup().config.services.id(&view.name) else { return Vec::new() };
    let answered = || view.answers.iter().map(|(region, share)| (region.clone(), share.unwrap_or(100)));
    let shares = daemon.traffic().dial(id).map_or_else(|| answered().collect(), |dial| dial.shares.clone());
    let release = dial_release(daemon, id).and_then(|release| offer(daemon, release, now));
    dial_offer(daemon, id, &shares, now).into_iter().chain(release).collect()
}

/// The order that ends a service's dial, if it has one that can end.
pub(super) fn dial_release(daemon: &Daemon, id: ServiceId) -> Option<OrderKind> {
    let services = &daemon.setup().config.services;
    let has_dial = services[id].switched_by == SwitchedBy::Health && daemon.traffic().dial(id).is_some();
    has_dial.then(|| OrderKind::ReleaseDial { service: services.name(id).to_string() })
}

/// The offer for an order that moves a service out of an unfit region, if that order is a dial.
pub(super) fn exit_offer(
    daemon: &Daemon,
    id: ServiceId,
    from: &str,
    exit: &OrderKind,
    now: Now,
) -> Option<Offer> {
    let OrderKind::Dial { shares, .. } = exit else { return None };
    Some(Offer { leaves: Some(from.to_owned()), ..dial_offer(daemon, id, shares, now)? })
}

fn dial_offer(daemon: &Daemon, id: ServiceId, shares: &BTreeMap<String, u32>, now: Now) -> Option<Offer> {
    let config = &daemon.setup().config;
    let regions = config.services[id].regions.iter().map(|id| config.regions.name(*id).to_string());
    let shares = regions.map(|region| {
        let share = shares.get(&region).copied().unwrap_or(0);
        (region, share)
    });
    let what = OrderKind::Dial {
        service: config.services.name(id).to_string(),
        shares: shares.collect(),
        expires: None,
        even_if: EvenIf::default(),
    };
    let may_expire = config.services[id].switched_by == SwitchedBy::Health;
    Some(Offer { may_expire, ..offer(daemon, what, now)? })
}
