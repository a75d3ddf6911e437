//! What the homes mean for operators and for the next change.

use std::collections::BTreeMap;

use pointsman_base::{Index as _, Now, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_region::Home;

use super::{Homes, Move};
use crate::command::suggested;
use crate::dial_book::names_of;
use crate::state_view::StateView;
use crate::traffic::HomeCondition;
use crate::view::StayingService;
use crate::{EvenIf, OrderKind, Setup};

/// The most services that the status lists. Each needs the plan of a workflow.
const LISTED_MAX: usize = 20;

impl Homes {
    /// The first services that do not follow their policy.
    pub(crate) fn views(&self, view: StateView<'_>, now: Now) -> Vec<StayingService> {
        let config = &*view.setup.config;
        let views = self.open_moves(view).take(LISTED_MAX).map(|(id, asked)| StayingService {
            service: config.services.name(id).to_string(),
            regions: asked.from.regions(),
            preferred: asked.to.regions(),
            why: asked.refusal.clone().unwrap_or_else(|| "the new regions were not measured yet".to_owned()),
            command: suggested(&order_for(view, id, asked, now), now.wall),
        });
        views.collect()
    }

    /// By DNS name, the services that a changed policy cannot move freely.
    pub(crate) fn conditions(&self, view: StateView<'_>, now: Now) -> BTreeMap<String, HomeCondition> {
        let config = &*view.setup.config;
        let mut conditions = BTreeMap::new();
        // Thousands of services may have the same databases and no checks of their own.
        let mut known = BTreeMap::new();
        for (id, service) in config.services.iter() {
            let is_free = service.switched_by == SwitchedBy::Workflow && view.traffic.dial(id).is_none();
            let Some(stored) = is_free.then(|| self.of(config, id)).flatten() else { continue };
            let own = (!service.layers.is_empty() || !service.aliases.is_empty()).then_some(id);
            let allowed: &Vec<String> = known.entry((own, view.clusters_of(id))).or_insert_with(|| {
                let allowed = config.regions.ids().filter(|it| view.against_gain(id, *it, now).is_empty());
                allowed.map(|region| config.regions.name(region).to_string()).collect()
            });
            let refused = stored.refused.as_ref().map(|refused| refused.to.clone());
            if allowed.len() < config.regions.len() || refused.is_some() {
                let condition =
                    HomeCondition { home: stored.home.clone(), allowed: allowed.clone(), refused };
                conditions.extend(names_of(config, id).into_iter().map(|name| (name, condition.clone())));
            }
        }
        conditions
    }

    /// Why a setup must be refused: a service could not stay, and its new region takes no writes.
    pub(crate) fn displaced(&self, view: StateView<'_>, new: &Setup) -> Option<String> {
        let config = &*new.config;
        let mut switched = config.services.iter().filter(|(_, it)| it.switched_by == SwitchedBy::Workflow);
        switched.find_map(|(id, service)| {
            let home = &self.of(config, id).filter(|it| !it.home.is_usable(service, &config.regions))?.home;
            let served = service.names.iter().find_map(|(name, _)| view.setup.service_named(name));
            let clusters = view.clusters_of(served.filter(|id| view.traffic.dial(*id).is_none())?);
            let to = Home::of(new.audiences[id.position()].trees(), &config.regions);
            let mut gaining = to.gains(home).filter_map(|name| view.setup.config.regions.id(name));
            let why = gaining.find_map(|region| clusters.iter().find_map(|it| view.takes_no_writes(*it, region)))?;
            Some(format!(
                "{} is in {}, which its new policy does not name, and {why}: move the service first, or keep the region",
                config.services.name(id),
                listed(&home.regions())
            ))
        })
    }
}

/// The workflow that makes a move, or else the dial.
fn order_for(view: StateView<'_>, id: ServiceId, Move { from, to, .. }: &Move, now: Now) -> OrderKind {
    let config = &*view.setup.config;
    let leaves = from.gains(to).find_map(|name| config.regions.id(name));
    let workflows = view.setup.workflows.iter().filter(|workflow| workflow.services().contains(&id));
    let mut runs = workflows.filter_map(|workflow| view.way_by(workflow, leaves?, now).ok());
    let arrives = |run: &OrderKind| matches!(run, OrderKind::Run { activate: Some(it), .. } if to.regions() == [it.as_str()]);
    runs.find(arrives).unwrap_or_else(|| OrderKind::Dial {
        service: config.services.name(id).to_string(),
        shares: to.shares(),
        expires: None,
        even_if: EvenIf::default(),
    })
}
