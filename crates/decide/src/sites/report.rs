//! What this site publishes about itself, and whether it wants to lead.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Generation, Mono, Now};
use pointsman_config::Mode;
use pointsman_region::UNKNOWN;
use pointsman_routing::trigger::TriggerState;
use pointsman_stored::{Changes, Head};
use pointsman_workflow::State;

use super::content::{read, text};
use super::election::Candidate;
use super::evidence::assess;
use super::site_report::{Sighting, SiteReport};
use super::{CLOCKS, Sites};
use crate::anycast::Anycast;
use crate::event::SitesEvent;
use crate::publisher::Publisher;
use crate::situation::Situation;
use crate::steering::{Balancer, PoolReport};
use crate::storage::Storage;
use crate::watch::Triggers;
use crate::{Event, view};

/// Maximum number of services, and of triggers, that a report lists.
const LISTED_MAX: usize = 100;
/// How often a report is sent that differs only in the number of the table or in the text of a reason.
const DETAILS_EVERY: Duration = Duration::from_secs(10);

/// What a site tells the others about.
pub(crate) struct SiteReporter<'a> {
    pub(crate) situation: Situation<'a>,
    pub(crate) anycast: &'a Anycast,
    pub(crate) balancer: &'a Balancer,
    pub(crate) publisher: &'a Publisher,
    pub(crate) triggers: &'a Triggers,
}

impl SiteReporter<'_> {
    /// What this site says about itself.
    pub(crate) fn report(&self) -> SiteReport {
        let config = &self.situation.setup.config;
        let regions = config.regions.ids().filter_map(|region| {
            let state = &self.situation.senses.regions[region];
            let known = state.known()?;
            let wavers = self.situation.senses.may_be_recovering(config, region)
                || self.situation.senses.may_be_cut_off(region);
            let sure = state.measured() && state.unknown_since().is_none() && !wavers;
            let why = known.why.clone();
            Some((
                config.regions.name(region).to_string(),
                Sighting { health: known.health, since: known.since, why, sure },
            ))
        });
        let answers = config.services.ids().take(LISTED_MAX).map(|service| {
            let answers = view::answers(config, self.situation.traffic.choice(service), UNKNOWN);
            let regions: Vec<&str> = answers.iter().map(|(region, _)| region.as_str()).collect();
            (config.services.name(service).to_string(), regions.join("+"))
        });
        let sites = self.situation.sites;
        let leads = sites.is_some_and(Sites::leads);
        let unable = sites.into_iter().flat_map(|sites| &sites.unable).take(LISTED_MAX);
        SiteReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: sites.map(|sites| sites.digest.clone()).unwrap_or_default(),
            mode: config.mode,
            table: self.publisher.generation,
            serving: sites.is_some_and(|sites| sites.serving),
            blind: self.situation.senses.self_check.blind().map(|blind| blind.description.clone()),
            regions: regions.collect(),
            answers: answers.collect(),
            triggers: if leads { self.trigger_report() } else { BTreeMap::new() },
            held: if leads { self.situation.automation().because } else { Vec::new() },
            reads_set_keys: true,
            reads_parallel_returns: true,
            reads_strict_orders: true,
            reports_keys: true,
            reads_part_drains: true,
            access_digest: Some(self.situation.storage.revocations.digest()),
            unshared_access: sites.and_then(|sites| sites.unshared_access.clone()).unwrap_or_default(),
            anycast: Some(self.anycast.current.cause),
            eligible: self.is_eligible() && !self.is_retiring(),
            due: self.contested_triggers(),
            stalled: self.triggers.stalled_triggers(self.situation.setup).take(LISTED_MAX).collect(),
            unable: unable.map(|(service, regions)| (service.clone(), regions.clone())).collect(),
            spill: self.balancer.reports().to_vec(),
            copy: sites.and_then(|sites| sites.recovery.as_ref()?.report().cloned()),
        }
    }

    /// The workflows that wait, with what they wait for, or that have run.
    fn trigger_report(&self) -> BTreeMap<String, (String, String)> {
        let workflows = self.situation.setup.workflows.iter().enumerate();
        let busy = workflows.filter(|(position, workflow)| {
            self.triggers.watches_of(*position).iter().any(|watch| watch.state != TriggerState::Idle)
                || self.triggers.has_active_return(&workflow.name)
        });
        let each = busy.take(LISTED_MAX);
        each.map(|(position, workflow)| {
            let (state, description) =
                self.triggers.describe_own_triggers(self.situation, position, Mono::default());
            // The time that is left would make each report a new one.
            let description = if state == "holding" && !self.triggers.watches_of(position).is_empty() {
                "the workflow starts when its hold-down is over".to_owned()
            } else {
                description
            };
            (workflow.name.clone(), (state, description))
        })
        .collect()
    }

    /// This site's triggers that wait to start and that another site lacks.
    fn contested_triggers(&self) -> Vec<String> {
        let Some(sites) = self.situation.sites else { return Vec::new() };
        let is_lacked = |name: &String| sites.peers.offers.values().any(|offers| !offers.has(name));
        let waiting = self
            .triggers
            .waiting_triggers(self.situation.setup, self.situation.engine)
            .filter(|name| sites.offers.has(name));
        waiting.filter(is_lacked).take(LISTED_MAX).collect()
    }

    /// Whether this site is fit to lead.
    pub(crate) fn is_eligible(&self) -> bool {
        let (config, Some(sites)) = (&self.situation.setup.config, self.situation.sites) else {
            return false;
        };
        let home = config.site_regions.get(&config.site.name);
        // Not by the stored health: only a leader could correct that, and all sites may be in lost regions.
        let is_lost =
            home.is_some_and(|region| assess(config, *region, &sites.peers.reports).health.is_bad());
        let is_blind = self.situation.senses.self_check.blind().is_some();
        let has_others = sites.peers.reports.keys().any(|site| *site != sites.name);
        // A successor process may still have to hand everything back to its predecessor.
        config.mode != Mode::Observe
            && !self.situation.storage.outbox.is_held()
            && sites.unreadable.is_empty()
            && !(has_others && (is_blind || is_lost))
    }

    /// Whether this site leaves the leadership to another one, because it stops when `dns.shutdown_delay` is over.
    fn is_retiring(&self) -> bool {
        self.anycast.process.is_stopping
            && !self.situation.setup.config.dns_options.shutdown_delay.is_zero()
            && self.situation.sites.is_some_and(Sites::has_heir)
    }

    /// Whether this site should hold the key `leader`.
    pub(crate) fn wants_to_lead(&self, own: &SiteReport, now: Now) -> bool {
        let Some(sites) = self.situation.sites else { return false };
        if let Some(recovery) = &sites.recovery {
            // Any site must be able to write its copy back, but only one that may lead seeds a new store.
            let may =
                own.eligible || (recovery.alarm().is_some() && !self.situation.storage.outbox.is_held());
            return recovery.fill.is_some()
                || (may && sites.should_fill(&self.situation.setup.config, now.mono));
        }
        let here = Candidate { offers: &sites.offers, due: &own.due };
        let others =
            sites.peers.reports.iter().filter(|(site, report)| report.eligible && **site != sites.name);
        let mut others =
            others.filter(|(_, report)| report.config != own.config).filter_map(|(site, report)| {
                Some(Candidate { offers: sites.peers.offers.get(site)?, due: &report.due })
            });
        // A change of leader would leave a running stage in doubt.
        let is_busy = || {
            sites.leads()
                && own.mode == Mode::Act
                && self.situation.engine.executions(now).any(|view| view.state != State::Paused)
        };
        if self.is_retiring() {
            return self.is_eligible() && is_busy();
        }
        own.eligible && (!others.any(|other| here.yields_to(other)) || is_busy())
    }
}

impl Storage {
    /// Notices a step of this site's clock, and stores new measurements.
    pub(crate) fn watch_clock(&mut self, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let step = sites.clocks.step(now);
        if let Some(offsets) = sites.clocks.take_changed() {
            self.outbox.put(CLOCKS, offsets);
        }
        if step.is_some_and(|step| sites.orders.shift(step)) {
            self.keep_owed();
        }
    }

    pub(super) fn record_clock_reading(
        &mut self,
        events: &mut Vec<Event>,
        site: &str,
        reading: Option<&str>,
        now: Now,
    ) {
        let Some((sites, reading)) = self.sites.as_mut().zip(reading.and_then(read)) else { return };
        if sites.clocks.hear(site, reading, now)
            && let Some(skew) = sites.skew_text(site)
        {
            let description = format!("{site}: {skew}; check the time synchronisation of both sites");
            events.push(Event::Sites { what: SitesEvent::ClockSkew, description });
        }
    }
}

impl Sites {
    /// The spill of the other connected sites; `None` if this site cannot use the store.
    pub(crate) fn peer_pools(&self) -> Option<Vec<(&str, &PoolReport)>> {
        let others = self.peers.reports.iter().filter(|(site, _)| **site != self.name);
        let pools =
            others.flat_map(|(site, report)| report.spill.iter().map(move |pool| (site.as_str(), pool)));
        self.cut_off().is_none().then(|| pools.collect())
    }

    /// A restored store has old reports, whose keeps must not be copied. `tables`: of the reports seen before.
    pub(crate) fn drop_outdated_spill(&mut self, tables: BTreeMap<String, Generation>) {
        for (site, table) in tables {
            if let Some(report) = self.peers.reports.get_mut(&site).filter(|report| report.table < table) {
                report.spill.clear();
                self.peers.tables.insert(site, table);
            }
        }
    }

    /// The keys of this site's own that must be written now. `served`: the newest write whose updates are served.
    pub(super) fn take_own(&mut self, report: SiteReport, served: Option<Head>, now: Now) -> Changes {
        if self.alone().is_some() {
            return Changes::new();
        }
        let mut own = std::mem::take(&mut self.own);
        let mut put = |kind: &str, value: String| own.push((format!("{kind}/{}", self.name), Some(value)));
        if self.last_report.is_none() {
            put("offers", text(&self.offers));
            put("signing", text(&self.served_keys));
        }
        if let Some(reading) = self.clocks.publish(now) {
            put("clocks", text(&reading));
        }
        let is_news = self.last_report.as_ref().is_none_or(|(last_report, at)| {
            last_report.facts() != report.facts()
                || (*last_report != report && now.mono.since(*at) >= DETAILS_EVERY)
        });
        if is_news {
            put("sites", text(&report));
            self.last_report = Some((report, now.mono));
        }
        let head = served.unwrap_or_default();
        if !self.leads()
            && self.recovery.is_none()
            && self.peers.applied.insert(self.name.clone(), head) != Some(head)
        {
            put("applied", text(&head));
        }
        own
    }
}

impl SiteReport {
    /// The report without details that change with each probe.
    fn facts(&self) -> Self {
        let mut facts = Self { table: Generation(0), ..self.clone() };
        for sighting in facts.regions.values_mut() {
            sighting.why.description.clear();
        }
        facts
    }
}
