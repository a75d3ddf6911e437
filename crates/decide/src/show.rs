//! Read access to the daemon's state, for status requests and metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{
    Diagnostics, Generation, Health, Mono, Now, Prefix, RegionId, ServiceId, listed, show_span,
};
use pointsman_config::{Config, StickyPrefix, SwitchedBy};
use pointsman_region::Duty;
use pointsman_table::{Answers, Found, Image, Node, Table};
use pointsman_update::Format;
use pointsman_wire::{Name, ShowName};
use pointsman_workflow::{Call, Engine, ExecutionView, ObligationView};
use serde_json::Value;

use super::daemon::Daemon;
use super::load::{LoadView, Readings};
use super::text::moment;
use super::trigger::TriggerState;
use super::watch::Watch;
use super::{AliasView, HealthTracker, Setup, Traffic, view};

impl Daemon {
    /// The configuration with everything that it names.
    pub fn setup(&self) -> &Arc<Setup> {
        &self.setup
    }

    /// The health of checks, groups and regions.
    pub fn senses(&self) -> &HealthTracker {
        &self.senses
    }

    /// The load that regions have reported.
    pub fn readings(&self) -> &Readings {
        &self.readings
    }

    /// The load of a region; `None` if it has no `load`.
    pub fn load_view(&self, region: RegionId, now: Mono) -> Option<LoadView> {
        LoadView::of(&self.setup.config, region, &self.readings, &self.drains, now)
    }

    /// The workflow engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// What services answer, and why.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Whether every region's health is known, even if only from an earlier process.
    pub fn knows_every_region(&self) -> bool {
        self.senses.regions.values().all(|region| region.known().is_some())
    }

    /// The table that is served; `None` before the first conclusion.
    pub fn table(&self) -> Option<&Arc<Table>> {
        self.publisher.table.as_ref()
    }

    /// The number of the newest table.
    pub fn generation(&self) -> Generation {
        self.publisher.generation
    }

    /// Whether workflows may start and continue, and what prevents it.
    pub fn automation(&self) -> view::Automation {
        if let Some(elsewhere) = self.sites.as_ref().and_then(|sites| sites.held_by_leader()) {
            return view::Automation { enabled: elsewhere.is_empty(), because: elsewhere };
        }
        let because: Vec<String> =
            self.view().gate().reason().into_iter().chain(self.engine.held().map(str::to_owned)).collect();
        let mut seen = BTreeSet::new();
        let because: Vec<String> = because.into_iter().filter(|why| seen.insert(why.clone())).collect();
        view::Automation { enabled: because.is_empty(), because }
    }

    /// Why nothing can be written to the store; `None` if it works.
    pub fn store_trouble(&self) -> Option<&str> {
        if let Some(sites) = &self.sites {
            return sites.trouble();
        }
        self.storeless.as_deref().or(self.outbox.failing())
    }

    /// State that still has to be written, while no store could be opened.
    pub fn owed_state(&self) -> &BTreeMap<String, Option<Value>> {
        self.outbox.state()
    }

    /// How many facts never reached the journal because the store failed for too long.
    pub fn facts_given_up(&self) -> u64 {
        self.outbox.given_up()
    }

    /// Stands for everything that has happened so far; see [`Daemon::has_journaled`].
    pub fn journal_ticket(&self) -> u64 {
        self.outbox.ticket()
    }

    /// Whether everything before a ticket is in this site's store, or cannot be written now.
    pub fn has_journaled(&self, ticket: u64) -> bool {
        self.storeless.is_some() || self.outbox.failing().is_some() || self.outbox.has_written(ticket)
    }

    /// Whether everything is written, or there is no store to write to.
    pub fn is_settled(&self) -> bool {
        let shared = self.sites.as_ref().is_none_or(|sites| !sites.leads() || sites.outbox.is_settled());
        shared && self.is_settled_here() && self.updates.served.commits == self.updates.accepted()
    }

    fn is_settled_here(&self) -> bool {
        self.storeless.is_some() || self.outbox.is_settled()
    }

    /// The newest executions that have ended, at most `settled_max`, and all that are open.
    pub fn executions(&self, now: Now, settled_max: usize) -> Vec<ExecutionView> {
        let mut views: Vec<_> = self.engine.settled().rev().take(settled_max).cloned().collect();
        views.reverse();
        let owner = self.sites.as_ref().and_then(|sites| sites.leader());
        views.extend(self.engine.executions(now).map(|view| ExecutionView { owner: owner.clone(), ..view }));
        self.add_headlines(&mut views);
        views
    }

    /// Whether a call is a wait that may be cancelled.
    pub fn waits_in_vain(&self, call: &Call) -> bool {
        self.engine.waits_in_vain(call)
    }

    /// One execution, by its id or an unambiguous part of it.
    pub fn execution(&self, name: &str, now: Now) -> Option<ExecutionView> {
        let mut view = self.engine.execution(name, now)?;
        if !view.state.is_over() {
            view.owner = self.sites.as_ref().and_then(|sites| sites.leader());
        }
        self.add_headlines(std::slice::from_mut(&mut view));
        Some(view)
    }

    /// All open obligations.
    pub fn obligations(&self, now: Now) -> Vec<ObligationView> {
        self.engine.obligations(now).collect()
    }

    /// The state of a workflow's triggers: that of the most urgent one, and a text about all. A failover that this site
    /// sees stalled counts as blocked, whatever the leader says.
    pub fn describe_triggers(&self, workflow: usize, now: Mono) -> (String, String) {
        let (state, words) = self.describe_leader_triggers(workflow, now);
        match self.watches_of(workflow).iter().find(|watch| watch.stalled_since().is_some()) {
            Some(watch) if state != "blocked" && (state != "ran" || !self.view().has_leader()) => {
                ("blocked".to_owned(), self.stall_cause(watch, now))
            }
            _ => (state, words),
        }
    }

    /// The state and description of a workflow's triggers, as the leader sees them.
    pub(super) fn describe_leader_triggers(&self, workflow: usize, now: Mono) -> (String, String) {
        let use_ = &self.setup.config.workflows[workflow];
        let sites = self.sites.as_ref().filter(|_| !use_.when.is_empty() || !use_.returns.is_empty());
        let elsewhere = sites.and_then(|sites| sites.trigger_elsewhere(&self.setup.workflows[workflow].name));
        elsewhere.unwrap_or_else(|| self.describe_own_triggers(workflow, now))
    }

    /// The state and description of this site's own triggers for a workflow.
    pub(super) fn describe_own_triggers(&self, workflow: usize, now: Mono) -> (String, String) {
        let watches = self.watches_of(workflow).iter().map(|watch| self.describe_watch(watch, now));
        let mut watches: Vec<_> = watches.chain(self.describe_returns(workflow)).collect();
        let pressing = ["blocked", "holding", "ran", "idle"];
        watches.sort_by_key(|(state, _)| pressing.iter().position(|word| word == state));
        let Some((state, _)) = watches.first().cloned() else {
            let use_ = &self.setup.config.workflows[workflow];
            let by_hand = use_.schedules.is_empty() && use_.token.is_none();
            return ("manual".to_owned(), if by_hand { "started by an operator" } else { "" }.to_owned());
        };
        let words: Vec<_> =
            watches.into_iter().map(|(_, words)| words).filter(|words| !words.is_empty()).collect();
        (state, words.join("; "))
    }

    /// The state of one trigger, and a text about it.
    pub(super) fn describe_watch(&self, watch: &Watch, now: Mono) -> (String, String) {
        let (trigger, state) = (watch.trigger(&self.setup), &watch.state);
        let region = self.setup.config.regions.name(trigger.region);
        let words = match state {
            TriggerState::Idle => String::new(),
            TriggerState::Left { from, .. } => format!("nothing to move out of {from}"),
            TriggerState::Holding { .. } if watch.starting.is_some() => {
                format!("{region} changed health; the workflow is starting")
            }
            TriggerState::Holding { .. } if watch.not_before.is_some() => {
                let at = watch.not_before.map_or(String::new(), moment);
                format!(
                    "{region} changed health, but the target region is in its cooldown; the workflow starts at {at}"
                )
            }
            TriggerState::Holding { .. } => {
                let left = state.due_in(trigger, now).unwrap_or_default();
                match left.is_zero() {
                    true => format!(
                        "{region} changed health; the workflow starts as soon as {region} can be measured"
                    ),
                    false => format!(
                        "{region} changed health; the workflow starts in {}",
                        show_span(round_up(left))
                    ),
                }
            }
            TriggerState::Blocked { why, .. } => why.clone(),
            TriggerState::Ran { .. } => {
                format!("the workflow has already run for this health change of {region}")
            }
        };
        (state.as_str().to_owned(), words)
    }

    /// The whole state of the daemon at this moment.
    pub fn status(&self, serving: bool, now: Now) -> view::Status {
        let services = self.setup.config.services.ids().map(|id| self.service_view(id, None, now)).collect();
        view::Status { services, ..self.status_without_services(serving, now) }
    }

    /// The status without its services, which take most of the time if there are thousands.
    pub(super) fn status_without_services(&self, serving: bool, now: Now) -> view::Status {
        let config: &Config = &self.setup.config;
        let owed: Vec<ObligationView> = self.obligations(now);
        let obligations = |region: &str| -> Vec<String> {
            let here = owed.iter().filter(|obligation| obligation.place() == region);
            here.map(|obligation| format!("{} (obligation {})", obligation.what, obligation.id)).collect()
        };
        let mut regions = view::regions(config, &self.senses, &self.traffic, obligations, now);
        let (mut steering, mut forecasts) =
            (self.steering_views().into_iter(), self.loss_forecasts(now.mono));
        for (id, region) in config.regions.ids().zip(&mut regions) {
            region.steering = steering.next();
            region.forecast = forecasts.extract_if(.., |it| it.lost == [region.name.as_str()]).next();
            region.load = self.load_view(id, now.mono);
            region.together =
                self.sites.as_ref().filter(|sites| config.sites.len() > 1 && sites.cut_off().is_none()).map(
                    |_| {
                        let together = self.view().turned(id);
                        format!("{}: {}", together.known_health().unwrap_or(Health::Unknown), together.why())
                    },
                );
            let stays = if region.duty == Duty::Drained { self.view().stays_in(id) } else { Vec::new() };
            if !stays.is_empty() {
                let word = region.duty_why.take().unwrap_or_default();
                region.duty_why = Some(format!("{word}; still there: {}", listed(&stays)));
            }
        }
        let drilled = self.drilled(now.wall);
        view::Status {
            site: config.site.name.clone(),
            sites: self.site_views(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            at: now.wall,
            mode: config.mode,
            generation: self.publisher.generation,
            serving,
            blind: self.senses.self_check.blind().map(|blind| blind.description.clone()),
            anycast: Some(self.announcement().clone()),
            site_drains: self.site_drains(),
            anchors: view::anchors(config, &self.senses, now),
            automation: self.automation(),
            disarmed: self.disarmed(),
            state_new_since: self.new_since(),
            refused_reloads: self.refused_reloads().collect(),
            staying_services: self.homes.views(self.view(), now),
            unconfirmed_reload: self.unconfirmed().cloned(),
            database_alerts: self.database_alerts(now),
            protection: self.protection(),
            stalls: self.stalls(now),
            store_usage: self.store_usage(),
            store_behind: self.store_summary(now),
            shared_state: self.knowledge().cloned(),
            regions,
            groups: view::groups(config, &self.senses, now),
            services: Vec::new(),
            aliases: self.alias_views(),
            global_services: self.declared_view().cloned(),
            workflows: self
                .setup
                .workflows
                .iter()
                .enumerate()
                .map(|(position, workflow)| {
                    let (state, mut words) = self.describe_triggers(position, now.mono);
                    if let Some((region, until)) = drilled.get(&*workflow.name) {
                        let other = if state == "manual" || words.is_empty() {
                            String::new()
                        } else {
                            format!("; {words}")
                        };
                        words = format!(
                            "a drill has moved everything to {region}, until {}{other}",
                            moment(*until)
                        );
                    }
                    let use_ = &config.workflows[position];
                    let triggers = use_.when.iter().map(|trigger| {
                        let region = config.regions.name(trigger.region);
                        format!("{region} turns {} for {}", trigger.describe_turns(), show_span(trigger.hold))
                    });
                    let triggers = triggers.chain(self.awaited_returns(position));
                    let triggers: Vec<_> = triggers.chain(Self::other_starts(use_, now.wall)).collect();
                    let trigger = (!triggers.is_empty()).then(|| triggers.join("; "));
                    view::WorkflowView { name: workflow.name.clone(), trigger, state, words }
                })
                .collect(),
            readiness: self.readiness().collect(),
            zones: self.zones(),
            signed_zones: self.signed_zones().to_vec(),
            geo: self.geo(),
        }
    }

    fn service_view(&self, id: ServiceId, client: Option<&Prefix>, now: Now) -> view::ServiceView {
        let mut view = view::service(&self.setup, &self.senses, &self.traffic, id, client, now);
        self.explain_steering(id, &mut view.regions, now);
        if let Some((client, shown)) = client.zip(view.client.as_mut())
            && let Some(rank) = self.explain_rank(id, client)
        {
            shown.branch.push(rank);
            shown.scope = shown.scope.max(StickyPrefix::default().bits(client));
        }
        view::ServiceView { ttl: self.answer_ttl(id), ..view }
    }

    /// For how many seconds caches may keep what a service answers; 0 before the first conclusion.
    pub fn answer_ttl(&self, id: ServiceId) -> u32 {
        let choice = self.traffic.choice(id);
        choice.map_or(0, |choice| self.aliases.ttl(&self.setup.config.services[id], choice))
    }

    /// All alias targets.
    pub fn alias_views(&self) -> Vec<AliasView> {
        self.aliases.views(&self.setup, None)
    }

    /// The alias targets to resolve now, and the time until the next one is due, if any.
    pub fn due_aliases(&self, now: Mono) -> (Vec<Name>, Option<Duration>) {
        (self.aliases.due(now), self.aliases.next_due(now))
    }

    /// The alias targets of another configuration of which no address is known.
    pub fn unknown_aliases(&self, new: &Setup) -> BTreeSet<Name> {
        self.aliases.unknown_in(new)
    }

    /// Whether each alias target has been looked up, or has addresses from an earlier process.
    pub fn has_asked_for_aliases(&self) -> bool {
        self.aliases.are_settled()
    }

    /// Zones as secondary servers see them.
    pub fn zones(&self) -> Vec<view::ServedZone> {
        let Some(table) = &self.publisher.table else { return Vec::new() };
        let image = table.image();
        let views = table.zones().iter().map(|zone| view::ServedZone {
            name: zone.name.to_string(),
            serial: zone.serial.0,
            records: image.zone(zone.name.as_wire()).map_or(0, |number| image.records(number)),
            steps: zone.history.len(),
            transfers: !zone.rules.allow.is_empty(),
            withheld: zone.withheld.clone(),
            updated: image.updates().get(zone.name.as_wire()).map_or(0, |updates| updates.size().sets),
            conflicts: image.zone(zone.name.as_wire()).map_or(0, |number| image.names_in_conflict(number)),
            update_problems: self.update_problems(image, &zone.name),
            refused: self.setup.refused.get(&zone.name).map(Diagnostics::brief),
            vacant: image.is_vacant(zone.name.as_wire()),
        });
        views.collect()
    }

    fn geo(&self) -> Option<view::GeoView> {
        let databases = self.setup.world.databases().to_vec();
        let trouble = self.geo_trouble().map(str::to_owned);
        (!databases.is_empty() || trouble.is_some()).then_some(view::GeoView { databases, trouble })
    }

    /// Who decides on a service's regions; `None` if there is one site.
    fn decided_by(&self, id: ServiceId) -> Option<String> {
        let config = &self.setup.config;
        if config.sites.len() < 2 {
            return None;
        }
        let dial = self.traffic.dial(id).filter(|dial| !dial.shares.is_empty());
        let reach = if self.sites.is_some() { "all sites" } else { "this site only" };
        Some(match (dial, config.services[id].switched_by) {
            (Some(dial), _) => format!("{}, for {reach}: {}", dial.by, dial.reason),
            (None, SwitchedBy::Workflow) => format!("workflows and operators, for {reach}"),
            (None, SwitchedBy::Health) => {
                format!("{}, by its own checks: other sites may answer differently", config.site.name)
            }
        })
    }

    /// The current state of one service for a client. `name`: a DNS name of the service, its own name, or a name with
    /// an ALIAS record.
    pub fn explain(&self, name: &str, client: Option<&Prefix>, now: Now) -> Option<view::ServiceView> {
        let parsed = Name::parse(name).ok();
        if let Some(view) =
            parsed.as_ref().zip(client).and_then(|(name, client)| self.explain_view(name, client))
        {
            return Some(view);
        }
        let by_name = parsed.as_ref().and_then(|name| self.setup.service_of(name));
        let Some(id) = by_name.or_else(|| self.setup.config.services.id(name)) else {
            return self.explain_alias(&parsed?);
        };
        Some(self.explain_service(id, client, now))
    }

    pub(super) fn explain_service(
        &self,
        id: ServiceId,
        client: Option<&Prefix>,
        now: Now,
    ) -> view::ServiceView {
        let blind = self.senses.self_check.blind().map(|blind| blind.description.clone());
        let aliases = self.aliases.views(&self.setup, Some(id));
        let decided_by = self.decided_by(id);
        view::ServiceView { blind, aliases, decided_by, ..self.service_view(id, client, now) }
    }
}

impl Daemon {
    /// Explains the answer for a name with an ALIAS record, which has no regions.
    fn explain_alias(&self, name: &Name) -> Option<view::ServiceView> {
        let id = self.image().service(name)?;
        let aliases = self.aliases.views(&self.setup, Some(id));
        let target = &aliases.first()?.target;
        let rule = format!("its ALIAS record leads to {target}");
        let ttl = self.table().and_then(|table| table.answers(id)).map_or(0, Answers::ttl);
        Some(view::ServiceView { aliases, ..without_regions(name, rule, ttl) })
    }

    /// What is answered to a client whose view has its own records for a name, or for the target of its ALIAS record.
    fn explain_view(&self, name: &Name, client: &Prefix) -> Option<view::ServiceView> {
        let (image, labels) = (self.image(), self.table()?.labels(client.first()));
        let node = match image.locate_for(labels, name.as_wire(), false) {
            Found::Node(node) => Some(node),
            _ => None,
        };
        let ttl = |node: Node<'_>| node.sets().next().map_or(0, |set| u32::from_be_bytes(set.ttl()));
        if let Some(view) = image.answering_view(labels, name.as_wire()) {
            let rule = format!("the view `{view}` answers this client with its own records");
            return Some(without_regions(name, rule, node.map_or(0, ttl)));
        }
        let target = image.alias_target_in_view(labels, &node?)?;
        let rule = format!(
            "its ALIAS record leads to {}, as defined in this client's view",
            ShowName(target.name())
        );
        Some(without_regions(name, rule, ttl(target)))
    }

    /// Why updates of a zone are not served, or not at all sites.
    fn update_problems(&self, image: &Image, apex: &Name) -> Vec<String> {
        let zone = image.zone(apex.as_wire()).filter(|zone| image.names_in_conflict(*zone) > 0);
        let mut problems = zone.map(|zone| super::updates::conflicts(image, zone)).unwrap_or_default();
        let is_split =
            image.updates().get(apex.as_wire()).is_some_and(|zone| zone.format == Format::KeyPerSet);
        let outdated = self.sites.iter().filter(|_| is_split).flat_map(|sites| sites.outdated_sites());
        problems.extend(
            outdated
                .map(|site| format!("the release at {site} cannot read the updates of {apex}: upgrade it")),
        );
        problems
    }
}

/// The explanation of a name that no policy answers for.
fn without_regions(name: &Name, rule: String, ttl: u32) -> view::ServiceView {
    view::ServiceView {
        name: name.to_string(),
        names: vec![name.to_string()],
        switched_by: SwitchedBy::Health,
        answers: Vec::new(),
        rule,
        ttl,
        regions: Vec::new(),
        policy: String::new(),
        client: None,
        elsewhere: Vec::new(),
        places: Vec::new(),
        aliases: Vec::new(),
        blind: None,
        decided_by: None,
    }
}

fn round_up(span: Duration) -> Duration {
    Duration::from_secs(span.as_millis().div_ceil(1000) as u64)
}
