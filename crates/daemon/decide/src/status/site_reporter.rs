//! Collects what this site tells the others about itself.

use std::collections::BTreeMap;

use pointsman_base::{Health, Mono, Now, RegionId};
use pointsman_cluster::Standing;
use pointsman_policy::UNKNOWN;
use pointsman_routing::trigger::TriggerState;
use pointsman_sites::{
    LISTED_MAX, LocalFacts, ScopeSightings, Sighting, SiteReport, SiteView, Sites,
};

use crate::databases::Oversight;
use crate::steering::Balancer;
use crate::traffic::anycast::Anycast;
use crate::triggers::Triggers;
use crate::zones::publisher::Publisher;
use crate::{Situation, view};

/// What a site tells the others about.
pub(crate) struct SiteReporter<'a> {
    pub(crate) situation: Situation<'a>,
    pub(crate) anycast: &'a Anycast,
    pub(crate) balancer: &'a Balancer,
    pub(crate) oversight: &'a Oversight,
    pub(crate) publisher: &'a Publisher,
    pub(crate) triggers: &'a Triggers,
}

impl SiteReporter<'_> {
    fn facts(&self, sites: &Sites) -> LocalFacts {
        let config = &self.situation.setup.config;
        let regions = config.regions.ids().filter_map(|region| {
            let state = &self.situation.health_tracker.regions[region];
            let is_sure = state.measured()
                && state.unknown_since().is_none()
                && !self.situation.health_tracker.wavers(config, None, region);
            Some((
                config.regions.name(region).to_string(),
                Sighting::new(
                    state.known()?,
                    is_sure,
                    self.situation.lacked_writers(region),
                ),
            ))
        });
        let regions = regions.collect();
        let answers = config.services.ids().take(LISTED_MAX).map(|service| {
            let answers = view::answers(config, self.situation.traffic.choice(service), UNKNOWN);
            let regions: Vec<&str> = answers.iter().map(|(region, _)| region.as_str()).collect();
            (config.services.name(service).to_string(), regions.join("+"))
        });
        LocalFacts {
            table: self.publisher.generation,
            serving: self.anycast.is_serving,
            blind: self
                .situation
                .health_tracker
                .self_check
                .blind()
                .map(|blind| blind.description.clone()),
            scopes: ScopeSightings::of(config, self.situation.health_tracker, &regions),
            regions,
            databases: self.oversight.reported_roles(),
            first_passes: self.situation.health_tracker.first_passes(),
            misses_target: self.misses_target(),
            answers: answers.collect(),
            triggers: if sites.leads() {
                self.trigger_report()
            } else {
                BTreeMap::new()
            },
            held: if sites.leads() {
                self.situation.automation().because
            } else {
                Vec::new()
            },
            access_digest: self.situation.storage.revocations().digest(),
            anycast: self.anycast.current.cause,
            waiting: self
                .triggers
                .waiting_triggers(self.situation.setup, self.situation.engine)
                .collect(),
            stalled: self
                .triggers
                .stalled_triggers(self.situation.setup)
                .take(LISTED_MAX)
                .collect(),
            spill: self.balancer.reports().to_vec(),
            is_successor: self.situation.storage.is_held(),
            is_stopping: self.anycast.process.is_stopping,
        }
    }

    /// Whether another site reaches a region that a failover or a fence needs, and this one does
    /// not.
    fn misses_target(&self) -> bool {
        let Situation { setup, engine, .. } = self.situation;
        let regions = &setup.config.regions;
        let is_missed = |region: &RegionId| {
            // During a move the sites see its steps at different moments, and that must not replace
            // the leader.
            let is_dark = engine.is_empty() && self.is_out_of_sight(*region);
            self.oversight.misses_database_in(regions.name(*region))
                || (is_dark
                    && self
                        .situation
                        .agreement()
                        .consensus(*region)
                        .is_some_and(|it| it.health.serves()))
        };

        let missed: Vec<RegionId> = regions.ids().filter(is_missed).collect();
        let misses_writer = |cluster| {
            self.oversight
                .misses_writer_of(setup.config.clusters.name(cluster))
        };
        !missed.is_empty()
            && (self.oversight.misses_needed_server(engine)
                || self
                    .triggers
                    .targets(self.situation)
                    .any(|(workflow, target)| {
                        missed.contains(&target)
                            || workflow.clusters().into_iter().any(misses_writer)
                    }))
    }

    /// Whether this site cannot reach or measure a region. An election does not count: every site
    /// waits for `time_to_truth` after a writer's crash, and the one that probes last is no worse
    /// than the others.
    fn is_out_of_sight(&self, region: RegionId) -> bool {
        let health_tracker = self.situation.health_tracker;
        match health_tracker.regions[region].health() {
            Health::Unknown => {
                let judgements = health_tracker
                    .groups
                    .values()
                    .filter_map(|group| group.judgement.as_ref());
                let mut standings = judgements.filter_map(|(it, _)| it.regions.get(&region));
                !standings.any(|(standing, _)| *standing == Standing::Electing)
            }
            health => health == Health::Unreachable,
        }
    }

    /// What this site says about itself; `None` if the sites share no store.
    pub(crate) fn report(&self) -> Option<SiteReport> {
        let sites = self.situation.sites?;
        Some(sites.report(&self.situation.setup.config, self.facts(sites)))
    }

    /// The report, and whether this site should hold the key `leader`.
    pub(crate) fn candidacy(&self, now: Now) -> Option<(SiteReport, bool)> {
        let sites = self.situation.sites?;
        let config = &self.situation.setup.config;
        let facts = self.facts(sites);
        let is_running = || self.situation.engine.is_working(now);
        let stands = sites.wants_to_lead(config, &facts, is_running, now.mono);
        Some((sites.report(config, facts), stands))
    }

    /// Whether this site is fit to lead.
    pub(crate) fn is_eligible(&self) -> bool {
        self.situation.sites.is_some_and(|sites| {
            sites.is_eligible(&self.situation.setup.config, &self.facts(sites))
        })
    }

    pub(crate) fn site_views(&self) -> Vec<SiteView> {
        let Some((sites, report)) = self.situation.sites.zip(self.report()) else {
            return Vec::new();
        };
        sites.views(&self.situation.setup.config, &report)
    }

    /// The workflows that wait, with what they wait for, or that have run.
    fn trigger_report(&self) -> BTreeMap<String, (String, String)> {
        let workflows = self.situation.setup.workflows.iter().enumerate();
        let busy = workflows.filter(|(position, workflow)| {
            self.triggers
                .watches_of(*position)
                .iter()
                .any(|watch| watch.state != TriggerState::Idle)
                || self.triggers.has_active_return(&workflow.name)
                || self.triggers.has_yet_to_follow(*position)
        });
        let each = busy.take(LISTED_MAX);
        each.map(|(position, workflow)| {
            let (state, description) =
                self.triggers
                    .describe_own_triggers(self.situation, position, Mono::default());

            // The time that is left would make each report a new one.
            let description = if state == "holding"
                && !self.triggers.watches_of(position).is_empty()
                && !self.triggers.has_yet_to_follow(position)
            {
                "the workflow starts when its hold-down and its dependencies are over".to_owned()
            } else {
                description
            };

            (workflow.name.clone(), (state, description))
        })
        .collect()
    }
}
