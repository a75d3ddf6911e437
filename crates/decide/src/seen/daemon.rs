//! Passes the observed facts to the workflow engine and to views of executions.

use pointsman_base::Now;
use pointsman_region::UNKNOWN;
use pointsman_workflow::{ExecutionView, Moved, Seen, SeenNode, SeenRegion, SeenService, headline};

use crate::Daemon;

impl Daemon {
    /// Hands the engine the facts that its executions wait for.
    pub(crate) fn pass_facts_to_engine(&mut self, now: Now) {
        self.record_serving_regions();
        if self.engine.needs_observations() {
            let services: Vec<String> = self.engine.dials().map(str::to_owned).collect();
            let seen = self.seen(services.iter().map(String::as_str));
            self.engine.observe(seen, now.mono);
        }
    }

    /// Adds a headline with the current situation to each execution.
    pub(crate) fn add_headlines(&self, views: &mut [ExecutionView]) {
        let moves = views.iter().flat_map(|view| &view.moves);
        let services = moves.filter_map(|each| match &each.what {
            Moved::Service(name) => Some(name.as_str()),
            Moved::Database(_) => None,
        });
        let seen = self.seen(services);
        for view in views.iter_mut() {
            view.headline = headline(view, &seen);
        }
        self.show_losses(views);
    }

    /// The current facts about every region, every database, and these services.
    pub(crate) fn seen<'a>(&self, services: impl IntoIterator<Item = &'a str>) -> Seen {
        let config = &self.setup.config;
        let regions = config.regions.ids().filter_map(|id| {
            let state = &self.senses.regions[id];
            let known = state.known().filter(|_| state.measured() && state.unknown_since().is_none())?;
            let wavers = self.senses.may_be_recovering(config, id) || self.senses.may_be_cut_off(id);
            let (health, since, episode) = (known.health, known.since, known.episode);
            Some((config.regions.name(id).to_string(), SeenRegion { health, since, episode, wavers }))
        });
        let seen = |node: &SeenNode| node.seen != Default::default();
        let databases = self.nodes.databases.iter().filter(|(_, database)| database.nodes.values().all(seen));
        let services = services.into_iter().filter_map(|name| {
            let id = config.services.id(name)?;
            let outcome = self.traffic.choice(id)?.outcome(UNKNOWN)?;
            let regions = outcome.pick.regions();
            let regions = regions.into_iter().map(|region| config.regions.name(region).to_string());
            let dialled_by = self.traffic.dial(id).map(|dial| dial.by.clone());
            Some((name.to_owned(), SeenService { regions: regions.collect(), dialled_by }))
        });
        Seen {
            regions: regions.collect(),
            databases: databases.map(|(name, database)| (name.clone(), database.clone())).collect(),
            services: services.collect(),
        }
    }
}
