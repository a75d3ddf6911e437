//! Passes the observed facts to the workflow engine and to views of executions.

use pointsman_base::Now;
use pointsman_region::UNKNOWN;
use pointsman_routing::{HealthTracker, Setup, Traffic};
use pointsman_workflow::{ExecutionView, Moved, Seen, SeenNode, SeenRegion, SeenService, headline};

use crate::oversight::Oversight;
use crate::seen::Nodes;
use crate::situation::Situation;

impl Oversight {
    /// Adds a headline with the current situation to each execution.
    pub(crate) fn add_headlines(&self, situation: Situation<'_>, nodes: &Nodes, views: &mut [ExecutionView]) {
        let moves = views.iter().flat_map(|view| &view.moves);
        let services = moves.filter_map(|each| match &each.what {
            Moved::Service(name) => Some(name.as_str()),
            Moved::Database(_) => None,
        });
        let seen = nodes.seen(situation.setup, situation.senses, situation.traffic, services);
        for view in views.iter_mut() {
            view.headline = headline(view, &seen);
        }
        self.show_losses(views);
    }

    pub(crate) fn executions(
        &self,
        situation: Situation<'_>,
        nodes: &Nodes,
        now: Now,
        settled_max: usize,
    ) -> Vec<ExecutionView> {
        let mut views: Vec<_> = situation.engine.settled().rev().take(settled_max).cloned().collect();
        views.reverse();
        let owner = situation.sites.and_then(|sites| sites.leader());
        views.extend(
            situation.engine.executions(now).map(|view| ExecutionView { owner: owner.clone(), ..view }),
        );
        self.add_headlines(situation, nodes, &mut views);
        views
    }

    pub(crate) fn execution(
        &self,
        situation: Situation<'_>,
        nodes: &Nodes,
        name: &str,
        now: Now,
    ) -> Option<ExecutionView> {
        let mut view = situation.engine.execution(name, now)?;
        if !view.state.is_over() {
            view.owner = situation.sites.and_then(|sites| sites.leader());
        }
        self.add_headlines(situation, nodes, std::slice::from_mut(&mut view));
        Some(view)
    }
}

impl Nodes {
    /// The current facts about every region, every database, and these services.
    pub(crate) fn seen<'a>(
        &self,
        setup: &Setup,
        senses: &HealthTracker,
        traffic: &Traffic,
        services: impl IntoIterator<Item = &'a str>,
    ) -> Seen {
        let config = &setup.config;
        let regions = config.regions.ids().filter_map(|id| {
            let state = &senses.regions[id];
            let known = state.known().filter(|_| state.measured() && state.unknown_since().is_none())?;
            let wavers = senses.may_be_recovering(config, id) || senses.may_be_cut_off(id);
            let (health, since, episode) = (known.health, known.since, known.episode);
            Some((config.regions.name(id).to_string(), SeenRegion { health, since, episode, wavers }))
        });
        let seen = |node: &SeenNode| node.seen != Default::default();
        let databases = self.databases.iter().filter(|(_, database)| database.nodes.values().all(seen));
        let services = services.into_iter().filter_map(|name| {
            let id = config.services.id(name)?;
            let outcome = traffic.choice(id)?.outcome(UNKNOWN)?;
            let regions = outcome.pick.regions();
            let regions = regions.into_iter().map(|region| config.regions.name(region).to_string());
            let dialled_by = traffic.dial(id).map(|dial| dial.by.clone());
            Some((name.to_owned(), SeenService { regions: regions.collect(), dialled_by }))
        });
        Seen {
            regions: regions.collect(),
            databases: databases.map(|(name, database)| (name.clone(), database.clone())).collect(),
            services: services.collect(),
        }
    }
}
