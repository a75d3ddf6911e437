//! The daemon's state machine: inputs and the current time go in, decisions come out.
//!
//! ```text
//!   samples, rounds ───► HealthTracker ─► flips ─┐
//!   orders ──────────────────────────────────────┼─► Traffic ─► choices ─► Publisher ─► table
//!   outcomes, stored ──► Engine ◄─ triggers ◄────┘
//!                          └─► calls to agents, records for the journal
//! ```
//! A caller repeats three steps. `control/run.rs` does so in the daemon, and `sim` in the
//! simulator:
//!
//! 1. It passes **inputs**, as many as there are and in any order. They only change the state:
//!    - [`Daemon::sample`] and [`Daemon::round`]: what probes of checks and of voters have found;
//!    - [`Daemon::load`]: the load of a region;
//!    - [`Daemon::outcome`] and [`Daemon::notice_ended`]: how a call to an agent, or a message to a
//!      channel, has ended;
//!    - [`Daemon::stored`], [`Daemon::store_failed`] and [`Daemon::store_in_trouble`]: the result
//!      of the last write;
//!    - [`Daemon::order`], [`Daemon::adopt`] and [`Daemon::fences_read`]: operators' orders, and
//!      the fencing tokens that the databases remember;
//!    - [`Daemon::shared`]: events of the shared store;
//!    - [`Daemon::resolved`]: which addresses alias targets have;
//!    - [`Daemon::reconfigure`], [`Daemon::relocate`] and [`Daemon::sign`]: a new configuration,
//!      new data on where clients are, new signatures. A new configuration drops the signatures, so
//!      `sign` comes after it;
//!    - [`Daemon::redeclare`] and [`Daemon::set_ledger`]: the services and the readiness of
//!      Kubernetes objects;
//!    - [`Daemon::succeeds`] and [`Daemon::begin_reading_fences`] at the start, before the first
//!      conclusion; [`Daemon::established`] once no other process needs the store; and
//!      [`Daemon::stop`] at the end.
//! 2. [`Daemon::conclude`] decides once for all these inputs and compiles at most one table. The
//!    caller publishes the table, makes the calls and plans the early probes before anything else,
//!    because clients wait for the table. It must not drop a call: each is handed out only once,
//!    and its stage waits until the answer is overdue. A caller that serves DNS then calls
//!    [`Daemon::record_answers`].
//! 3. [`Daemon::deferred_effects`] returns what happened, the next write to the store, replies, and
//!    when to conclude again.
//!
//! What may be skipped:
//! - Steps 2 and 3, if only samples and rounds came in and [`Daemon::has_news`] is false. They
//!   still run once a second and at [`DeferredEffects::wake`], because holds, expiries and timeouts
//!   need no input.
//! - Step 3, by a caller that only wants the table, such as `pointsman query`. What happened then
//!   waits for the next call of `deferred_effects`; until then nothing is written, and no stage of
//!   a workflow begins.

#[macro_use]
mod borrow;
mod conclude;
mod inputs;
mod orders;
pub(crate) mod stored_values;

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Generation, GroupId, Mono, Named, Now, RegionId, ServiceId, Timestamp};
use pointsman_check::EarlyProbe;
use pointsman_health_tracker::{HealthTracker, Probation};
use pointsman_kube_services::DeclaredView;
use pointsman_order::{Off, OrderRequest, Reply};
use pointsman_policy::{DrainTarget, Duty, Override};
use pointsman_region::Known;
use pointsman_routing::{
    Countdowns, MovedServices, Outside, Refusals, ServiceMemory, Setup, Traffic, TrafficConditions,
    displaced,
};
use pointsman_sites::Sites;
use pointsman_store_protocol::{SharedWork, StateKey, Write};
use pointsman_table::{Image, Table};
use pointsman_update::Updates;
use pointsman_workflow::{By, Call, Engine, ExecutionView, Replayed};
use serde::Deserialize;
use serde_json::Value;

use self::stored_values::check_value;
use super::Event;
use crate::databases::Oversight;
use crate::events::notice::Output;
use crate::events::text::owner_and_reason;
use crate::notifications::Notices;
use crate::notifications::site_blockers::SiteBlockers;
use crate::orders::idempotency::Answers;
use crate::orders::preview::Forecast;
use crate::orders::reply::{OrderId, Replies};
use crate::situation::Situation;
use crate::situation::arming::Arming;
use crate::situation::load::{Drains, Readings};
use crate::situation::log_positions::Positions;
use crate::situation::nodes::Nodes;
use crate::situation::writers::Writers;
use crate::status::kube_services::{apply_readiness, setup_to_resume};
use crate::status::recording::Recorder;
use crate::status::site_reporter::SiteReporter;
use crate::steering::Balancer;
use crate::storage::Storage;
use crate::storage::parked::{
    add_parked_dials, dials_in_force, forget_deleted, is_unknown_to, local_dials, park,
};
use crate::storage::retention::Retention;
use crate::storage::update_log::UpdateLog;
use crate::traffic::anycast::Anycast;
use crate::traffic::missed_promotions::MissedPromotions;
use crate::traffic::policy_change::Assignments;
use crate::traffic::quarantine::AssumedQuarantines;
use crate::triggers::Triggers;
use crate::view::reported::ReportedFacts;
use crate::view::{SiteFault, SiteView};
use crate::workflows::evacuations::Evacuations;
use crate::workflows::planner::Planner;
use crate::workflows::rehearsals::{RehearsalAlarm, SiteFacts};
use crate::zones::aliases::Aliases;
use crate::zones::publisher::Publisher;
use crate::zones::updates::{Amendment, Updater};

/// The state that an earlier process left in the store.
#[derive(Debug)]
pub struct Restored {
    /// Number of this process; each process that can write to the store has a higher one.
    pub epoch: u64,
    /// The index of the newest journal record.
    pub head: u64,
    /// The stored state: keys and their values.
    pub state: BTreeMap<String, Value>,
    /// The workflow engine, with its executions and obligations.
    pub engine: Engine,
    /// The journal's records that the engine was restored from, for a shared store.
    pub replayed: Vec<Replayed>,
}

impl Restored {
    /// An empty state: the store is new, or it cannot be read.
    pub fn nothing() -> Self {
        Self {
            epoch: 0,
            head: 0,
            state: BTreeMap::new(),
            engine: Engine::new(0),
            replayed: Vec::new(),
        }
    }
}

/// What the caller must do at once after a conclusion.
#[derive(Debug, Default)]
pub struct Effects {
    /// The new table to serve; `None` if nothing has changed.
    pub publish: Option<Arc<Table>>,
    /// Calls that agents must perform; each ends with [`Daemon::outcome`].
    pub calls: Vec<Call>,
    /// Targets to probe before their next turn.
    pub early_probes: Vec<EarlyProbe>,
    /// The members of groups at which to commit a heartbeat.
    pub heartbeats: Vec<(GroupId, usize)>,
}

/// What happened since the last call of `deferred_effects`, and what must be written.
#[derive(Debug)]
pub struct DeferredEffects {
    /// What happened, for logs, metrics and the journal.
    pub events: Vec<Event>,
    /// The next write to the store; it ends with [`Daemon::stored`] or [`Daemon::store_failed`].
    pub write: Option<Write>,
    /// Replies to orders. Each order that [`Daemon::order`] has accepted gets one.
    pub replies: Vec<(OrderId, Reply)>,
    /// Executions that have ended, once their end is written.
    pub settled: Vec<ExecutionView>,
    /// Messages to the channels; each ends with [`Daemon::notice_ended`].
    pub notices: Vec<Call>,
    /// Work for the connection to the shared store; `None` if there is no shared store.
    pub shared: Option<SharedWork>,
    /// When to conclude again if no input comes before; `None` if nothing is due.
    pub wake: Option<Mono>,
}

/// The daemon's whole state, and everything that decides from it.
#[derive(Debug)]
pub struct Daemon {
    setup: Arc<Setup>,
    health_tracker: HealthTracker,
    readings: Readings,
    drains: Drains,
    positions: Positions,
    refusals: Refusals,
    /// See [`Effects::heartbeats`].
    heartbeats: Vec<(GroupId, usize)>,
    nodes: Nodes,
    oversight: Oversight,
    notices: Notices,
    site_blockers: SiteBlockers,
    rehearsal_alarm: RehearsalAlarm,
    assumed_quarantine: AssumedQuarantines,
    evacuations: Evacuations,
    arming: Arming,
    missed_promotions: MissedPromotions,
    anycast: Anycast,
    traffic: Traffic,
    assignments: Assignments,
    balancer: Balancer,
    aliases: Aliases,
    triggers: Triggers,
    writers: Writers,
    engine: Engine,
    off: Option<Off>,
    storage: Storage,
    publisher: Publisher,
    recorder: Recorder,
    /// What dynamic updates have changed, by zone.
    updates: UpdateLog,
    reported: ReportedFacts,
    /// The newest state of the Kubernetes objects, which decides their readiness.
    objects: Arc<pointsman_kube_services::AcceptedObjects>,
    /// An earlier process has left its Kubernetes objects, so DNS need not wait for the clusters.
    has_inherited_objects: bool,
    duties: Named<RegionId, Duty>,
    /// Stored state of regions and services that the configuration does not have, by its key. If a
    /// reload brings them back, they resume from it.
    parked: BTreeMap<String, Value>,
    retention: Retention,
    /// What was last handed to the store about each region.
    kept: Named<RegionId, Option<Known>>,
    /// Like `kept`, for each service that has its own layers in a region.
    kept_places: BTreeMap<(ServiceId, RegionId), Option<Known>>,
    outside: Outside,
    countdowns: Countdowns,
    /// Services whose answers have changed since the last call of `deferred_effects`.
    moved: MovedServices,
    events: Vec<Event>,
    replies: Replies,
    answers: Answers,
    was_failing: bool,
    stopping: bool,
    /// Executions that have ended and were not returned by a call of `deferred_effects` yet.
    settled: Vec<ExecutionView>,
    rng: fastrand::Rng,
}

/// Maximum number of rounds within one conclusion, in which traffic, triggers and the engine react
/// to each other.
pub(crate) const ROUNDS_MAX: usize = 64;

impl Daemon {
    /// The override that a request would end earlier than planned. That is a release, only a later
    /// one.
    ///
    /// The owner does not matter, because an operator could first extend an override, and so become
    /// its owner.
    pub fn shortened_override(&self, request: &OrderRequest, now: Now) -> Option<&Override> {
        self.situation()
            .shortened_override(&self.answers, request, now)
    }

    /// Whether the databases' fencing tokens must be read.
    pub fn wants_fences(&self) -> bool {
        self.arming.wants_fences(&self.storage)
    }

    /// Resumes from the stored state. `storeless`: why the store cannot be written to. In that case
    /// no workflow starts or continues, but dials, drains and obligations stay in force.
    pub fn new(
        setup: Arc<Setup>,
        restored: Restored,
        storeless: Option<String>,
        rng: fastrand::Rng,
    ) -> Self {
        let config = &setup.config;
        let Restored {
            epoch,
            head,
            mut state,
            engine,
            replayed,
        } = restored;
        let shares = config.store.etcd.is_some();
        let sites = shares.then(|| {
            Sites::new(&setup, &state, &replayed, head, epoch, |key, text| {
                check_value(key, text, true)
            })
        });
        let (updates, unreadable_update) = match &sites {
            Some(sites) => (UpdateLog::of_copy(sites), None),
            None => {
                let updates = state
                    .iter()
                    .filter(|(key, _)| StateKey::parse(key).is_update());
                UpdateLog::restore(
                    updates.map(|(key, value)| (key.as_str(), value.to_string().into())),
                )
            }
        };

        state.retain(|key, _| {
            !StateKey::parse(key).is_update() && !pointsman_store_protocol::is_copy_key(key)
        });
        let storeless = storeless.or_else(|| {
            unreadable_update
                .or_else(|| unreadable(&state))
                .map(with_hint)
        });
        let mut health_tracker = HealthTracker::new(
            config,
            |region| value(&state, StateKey::Region(region)),
            |group| value(&state, StateKey::Group(group)),
            |place| value(&state, StateKey::Place(place)),
        );
        let probation = state
            .get(Probation::KEY)
            .and_then(|it| Probation::deserialize(it).ok());
        health_tracker.begin_probation(
            config,
            &probation.unwrap_or_default(),
            &setup.changed_checks,
        );
        let overrides = config.regions.ids().filter_map(|region| {
            let region_override: Override =
                value(&state, StateKey::Override(config.regions.name(region)))?;
            Some((region, region_override))
        });
        let mut traffic = Traffic::new(config, overrides.collect(), |service| {
            value::<ServiceMemory>(&state, StateKey::Service(service))
        });
        health_tracker.restore_pools(config, |pool| value(&state, StateKey::Pool(pool)));
        for key in state.keys().map(|key| StateKey::parse(key)) {
            if let StateKey::Drain(target) = key
                && let Some(target) = DrainTarget::parse(target)
            {
                traffic.set_drain(&target, value(&state, key));
            }
        }

        let balancer = Balancer::restored(&state);
        traffic.set_allowances(balancer.allowances(config));
        let nodes = Nodes::new(&state);
        let notices = Notices::new(&state);
        let arming = Arming::new(&state, head);
        let answers = Answers::restored(&state);
        let anycast = Anycast::restored(&state);
        let off = value(&state, StateKey::Automation);
        let positions = Positions::restored(&setup, &state);
        let drains = Drains::restored(&state);
        let writers = Writers::new(&setup, &state);
        let assignments = Assignments::restored(&state);
        let missed_promotions = MissedPromotions::restored(&state);

        let retention = Retention::restored(&state);
        let dials = local_dials(&state);
        let site_blockers = SiteBlockers::restored(&state);
        let image = setup.image.with_updates(updates.stored());
        let mut publisher = Publisher::new(&state, epoch, &setup, image, storeless.is_some());
        for (key, version) in sites.iter().flat_map(Sites::versions) {
            publisher.zones.share(key, version);
        }

        let shared = sites.as_ref().map_or_else(|| state.clone(), Sites::state);
        let oversight = Oversight::new(&setup, &shared, &state);
        let aliases = Aliases::new(&setup, &publisher.image, &state);
        let storage = Storage::new(sites, storeless, &state, epoch, head);
        let parked = state
            .into_iter()
            .filter(|(key, _)| is_unknown_to(config, StateKey::parse(key)))
            .collect();
        let mut daemon = Self {
            triggers: Triggers::new(&setup),
            positions,
            site_blockers,
            rehearsal_alarm: RehearsalAlarm::new(&shared),
            assumed_quarantine: AssumedQuarantines::default(),
            evacuations: Evacuations::read(&shared),
            refusals: Refusals::default(),
            heartbeats: Vec::new(),
            duties: config.regions.map(|_, _| Duty::Active),
            kept: config
                .regions
                .map(|id, _| health_tracker.regions[id].known().cloned()),
            kept_places: kept_places(&health_tracker),
            health_tracker,
            readings: Readings::default(),
            drains,
            writers,
            nodes,
            oversight,
            notices,
            arming,
            missed_promotions,
            anycast,
            traffic,
            assignments,
            balancer,
            countdowns: Countdowns::default(),
            outside: Outside {
                nameless: aliases.gone(),
                ..Outside::default()
            },
            aliases,
            engine,
            storage,
            off,
            parked,
            retention,
            publisher,
            recorder: Recorder::default(),
            updates,
            reported: ReportedFacts::default(),
            objects: Arc::clone(&setup.declared.ledger),
            has_inherited_objects: !setup.declared.ledger.is_empty(),
            moved: MovedServices::default(),
            events: Vec::new(),
            replies: Replies::default(),
            answers,
            was_failing: false,
            stopping: false,
            settled: Vec::new(),
            rng,
            setup,
        };
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let epoch = daemon.storage.storeless().is_none().then_some(epoch);
        daemon.events.push(Event::Started { version, epoch });
        daemon.events.extend(daemon.publisher.conflicts());
        edit_traffic!(daemon, inherit_dials(&dials));
        apply_readiness(&daemon.setup, &mut daemon.traffic, &daemon.objects);

        // Until the shared store is reached, its last known content applies: a region may be
        // quarantined.
        let start = Now {
            mono: Mono::default(),
            wall: Timestamp::UNIX_EPOCH,
        };
        daemon
            .events
            .extend(daemon.storage.follow_engine(&mut daemon.engine, start));
        daemon
    }

    /// Why another configuration must be refused: it would move clients that a dial has placed, for
    /// example to the first region of a policy, whose database may no longer be the writer.
    pub fn stranded(&self, new: &Setup) -> Option<String> {
        displaced(&self.setup.config, &new.config, |service| {
            self.traffic.dial(service)
        })
        .or_else(|| {
            self.traffic
                .against_voiding_drains(&self.setup.config, &new.config)
        })
        .or_else(|| {
            self.situation()
                .home_conditions(&self.assignments)
                .homeless(new)
        })
    }

    /// Applies a new configuration. Regions, services, checks and triggers of the same name keep
    /// their state.
    pub fn reconfigure(&mut self, setup: Arc<Setup>, description: String) {
        let image = Arc::clone(&setup.image);
        self.reconfigure_with(setup, &image, description, None);
    }

    /// [`Daemon::reconfigure`], given the setup's zones with recent updates. Only the newer ones
    /// are compiled here. `by`: who asked for it and why, for the history.
    pub fn reconfigure_with(
        &mut self,
        setup: Arc<Setup>,
        image: &Arc<Image>,
        description: String,
        by: Option<By>,
    ) {
        let image = image.with_updates(self.updates.stored());
        let old = Arc::clone(&self.setup.config);
        let new = Arc::clone(&setup.config);
        park(
            &self.health_tracker,
            &self.traffic,
            &mut self.parked,
            &old,
            &new,
        );
        self.heartbeats.clear();
        self.notices.channels.reconfigure(&old, &new);
        let dials = dials_in_force(&self.setup, &self.traffic, &self.parked);
        let parked = &self.parked;
        self.health_tracker = self.health_tracker.reconfigured(
            &old,
            &new,
            |region| value(parked, StateKey::Region(region)),
            |place| value(parked, StateKey::Place(place)),
        );
        self.traffic.reconfigure(
            &old,
            &new,
            |region| value(parked, StateKey::Override(region)),
            |service| value(parked, StateKey::Service(service)),
        );
        for pool in old.pools.names().chain(new.pools.names()) {
            self.storage.keep_pool(&new, &self.health_tracker, pool);
        }

        self.balancer.reconfigured();
        self.assignments.reconfigured();
        self.outside.staying.clear();
        self.outside.promoted.clear();
        self.outside.quarantined_for.clear();
        self.traffic.set_allowances(self.balancer.allowances(&new));
        self.parked
            .retain(|key, _| is_unknown_to(&new, StateKey::parse(key)));
        self.triggers.reconfigure(&self.setup, &setup);
        self.writers.reconfigure(&setup);
        self.readings.reconfigure(&new);
        self.duties = new.regions.map(|id, _| {
            old.regions
                .id(new.regions.name(id))
                .map_or(Duty::Active, |before| self.duties[before])
        });
        self.kept = new
            .regions
            .map(|id, _| self.health_tracker.regions[id].known().cloned());
        self.kept_places = kept_places(&self.health_tracker);
        self.aliases.reconfigured(&setup, &image);
        self.events.extend(self.publisher.reconfigured(
            &setup,
            image,
            self.storage.storeless().is_some(),
        ));
        self.outside.nameless = self.aliases.gone();
        self.oversight.reconfigure(&setup);
        if let Some(sites) = self.storage.sites_mut() {
            sites.reconfigured(&setup);
        }

        self.setup = setup;
        edit_traffic!(self, inherit_dials(&dials));
        apply_readiness(&self.setup, &mut self.traffic, &self.objects);
        self.reported.geo_in_trouble(None);
        self.notices.stale = true;
        let (owner, reason) = owner_and_reason(by);
        let refused_zones = self.setup.refused.keys().map(ToString::to_string).collect();
        self.events.push(Event::Reloaded {
            description,
            owner,
            reason,
            refused_zones,
        });
    }

    /// Applies a setup that differs only in the services of Kubernetes objects. Checks, triggers
    /// and workflows are left alone: objects may change every second, and must not delay a
    /// failover.
    pub fn redeclare(&mut self, setup: Arc<Setup>, image: &Arc<Image>) {
        debug_assert!(Arc::ptr_eq(self.setup.file_config(), setup.file_config()));
        let image = image.with_updates(self.updates.stored());
        let old = Arc::clone(&self.setup.config);
        let new = Arc::clone(&setup.config);
        park(
            &self.health_tracker,
            &self.traffic,
            &mut self.parked,
            &old,
            &new,
        );
        forget_deleted(
            &self.traffic,
            &mut self.parked,
            &mut self.storage,
            &old,
            &new,
        );
        let dials = dials_in_force(&self.setup, &self.traffic, &self.parked);
        let parked = &self.parked;
        self.traffic.redeclare(&old, &new, |service| {
            value(parked, StateKey::Service(service))
        });
        self.parked
            .retain(|key, _| is_unknown_to(&new, StateKey::parse(key)));
        self.aliases.reconfigured(&setup, &image);

        // Otherwise every service with an alias target would be reported as changed.
        self.aliases.take_changed();
        self.events.extend(self.publisher.reconfigured(
            &setup,
            image,
            self.storage.storeless().is_some(),
        ));
        self.outside.nameless = self.aliases.gone();
        if let Some(sites) = self.storage.sites_mut() {
            sites.redeclared();
        }

        self.setup = setup;
        edit_traffic!(self, inherit_dials(&dials));
        apply_readiness(&self.setup, &mut self.traffic, &self.objects);
    }

    /// Applies new geolocation data under the same configuration. Only answers change.
    pub fn relocate(&mut self, setup: Arc<Setup>, description: String) {
        debug_assert!(Arc::ptr_eq(&self.setup.config, &setup.config));
        self.setup = setup;
        self.traffic.relocated(&self.setup.config);
        self.assignments.reconfigured();
        self.reported.geo_in_trouble(None);
        self.publisher.forget_answers();
        self.events.push(Event::Relocated { description });
    }

    /// The newest ledger.
    pub fn ledger(&self) -> &Arc<pointsman_kube_services::AcceptedObjects> {
        &self.objects
    }

    /// Whether the names of objects are known as well as they can be. Before that, resolvers would
    /// cache NXDOMAIN.
    pub fn has_asked_for_objects(&self) -> bool {
        self.setup.config.global_services.is_none()
            || self.has_inherited_objects
            || self
                .reported
                .declared_view(&self.setup)
                .is_some_and(DeclaredView::has_tried_all)
    }

    /// The setup for a daemon that resumes from the store, with the newest readiness.
    pub fn setup_to_resume(&self) -> Arc<Setup> {
        setup_to_resume(&self.setup, &self.objects)
    }

    /// What an order would do at this site now; `None` for the kinds of orders that have no
    /// preview.
    pub fn forecast_order(&self, request: &OrderRequest, now: Now) -> Option<Forecast> {
        self.planner()
            .forecast_order(&self.answers, &self.evacuations, request, now)
    }

    /// The present conditions, for `pointsman diff` and the reload guard.
    pub fn conditions(&self) -> TrafficConditions {
        let mut conditions = self.situation().conditions(&self.assignments);
        add_parked_dials(&mut conditions, &self.traffic, &self.parked);
        conditions
    }

    /// The configuration with everything that it names.
    pub fn setup(&self) -> &Arc<Setup> {
        &self.setup
    }

    /// The health of checks, groups and regions.
    pub fn health_tracker(&self) -> &HealthTracker {
        &self.health_tracker
    }

    /// The load that regions have reported.
    pub fn readings(&self) -> &Readings {
        &self.readings
    }

    /// The workflow engine.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// What services answer, and why.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The table that is served; `None` before the first conclusion.
    pub fn table(&self) -> Option<&Arc<Table>> {
        self.publisher.table()
    }

    /// The number of the newest table.
    pub fn generation(&self) -> Generation {
        self.publisher.generation()
    }

    /// Whether everything is written, or there is no store to write to.
    pub fn is_settled(&self) -> bool {
        self.storage.is_settled(&self.updates)
    }

    /// The newest executions that have ended, at most `settled_max`, and all that are open.
    pub fn executions(&self, now: Now, settled_max: usize) -> Vec<ExecutionView> {
        self.select_executions(now, settled_max, &|_| true)
    }

    /// The same among the executions that are `wanted`.
    pub fn select_executions(
        &self,
        now: Now,
        settled_max: usize,
        wanted: &dyn Fn(&ExecutionView) -> bool,
    ) -> Vec<ExecutionView> {
        self.oversight
            .executions(self.situation(), &self.nodes, now, settled_max, wanted)
    }

    /// One execution, by its id or an unambiguous part of it.
    pub fn execution(&self, name: &str, now: Now) -> Option<ExecutionView> {
        self.oversight
            .execution(self.situation(), &self.nodes, name, now)
    }

    /// Whether this site carries out orders itself.
    pub fn decides(&self) -> bool {
        self.storage.decides()
    }

    /// Whether the store responds, and this site has not finished loading its content.
    pub fn is_catching_up(&self) -> bool {
        self.storage
            .sites()
            .is_some_and(|sites| sites.is_reading() || self.amendment().is_some())
    }

    /// The state of all sites; empty if they share no store.
    pub fn site_views(&self) -> Vec<SiteView> {
        self.site_reporter().site_views()
    }

    /// What must be combined with this site's rehearsals.
    pub fn site_facts(&self) -> SiteFacts {
        SiteFacts::of(
            self.situation(),
            &self.oversight,
            &self.reported,
            self.notices.channels.faults(&self.setup.config),
        )
    }

    /// See [`Status::site_faults`](crate::view::Status::site_faults).
    pub fn site_faults(&self) -> Vec<SiteFault> {
        let outdated = self
            .situation()
            .describe_doubted_dials()
            .map(|why| SiteFault {
                site: self.setup.config.site.name.clone(),
                channel: None,
                why,
            });
        outdated
            .into_iter()
            .chain(self.notices.site_faults(&self.setup.config, &self.reported))
            .collect()
    }

    /// The updates that are stored.
    pub fn stored_updates(&self) -> &Updates {
        self.updates.stored_updates()
    }

    /// The work that is needed to serve all stored updates; `None` if they are served. A conclusion
    /// does small amendments itself.
    pub fn amendment(&self) -> Option<Amendment> {
        self.updates
            .amendment(&self.setup, &self.publisher, &self.storage)
    }

    /// The local store, and the state that sites share.
    pub fn storage(&self) -> &Storage {
        &self.storage
    }

    /// The advice to BGP speakers.
    pub fn anycast(&self) -> &Anycast {
        &self.anycast
    }

    /// Whether role changes are armed.
    pub fn arming(&self) -> &Arming {
        &self.arming
    }

    /// What the caller has reported for the status.
    pub fn reported(&self) -> &ReportedFacts {
        &self.reported
    }

    /// What is known about the databases that workflows move.
    pub fn oversight(&self) -> &Oversight {
        &self.oversight
    }

    /// The triggers of workflows.
    pub fn triggers(&self) -> &Triggers {
        &self.triggers
    }

    /// The evacuations.
    pub fn evacuations(&self) -> &Evacuations {
        &self.evacuations
    }

    /// The state of spill.
    pub fn balancer(&self) -> &Balancer {
        &self.balancer
    }

    /// The addresses of alias targets.
    pub fn aliases(&self) -> &Aliases {
        &self.aliases
    }

    /// The zones, signatures and table that are served.
    pub fn publisher(&self) -> &Publisher {
        &self.publisher
    }

    /// The measurements of load that leaves a region.
    pub fn drains(&self) -> &Drains {
        &self.drains
    }

    /// Where switched services are before their first dial.
    pub fn assignments(&self) -> &Assignments {
        &self.assignments
    }

    /// The recording of answers.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// What guards and advice to operators read.
    pub fn situation(&self) -> Situation<'_> {
        situation!(self)
    }

    /// What the plans of workflows depend on.
    pub fn planner(&self) -> Planner<'_> {
        planner!(self)
    }

    fn updater(&mut self) -> Updater<'_> {
        let Self {
            setup,
            storage,
            publisher,
            aliases,
            traffic,
            updates,
            ..
        } = self;
        Updater {
            setup,
            storage,
            publisher,
            aliases,
            traffic,
            updates,
        }
    }

    /// Queues what a part has returned, for the next call of `deferred_effects`.
    fn emit(&mut self, outputs: impl IntoIterator<Item = impl Into<Output>>) {
        for output in outputs {
            match output.into() {
                Output::Event(event) => self.events.push(event),
                Output::Notice(notice) => self.notices.post(&self.setup, &mut self.storage, notice),
            }
        }
    }

    fn site_reporter(&self) -> SiteReporter<'_> {
        let Self {
            anycast,
            balancer,
            oversight,
            publisher,
            triggers,
            ..
        } = self;
        SiteReporter {
            situation: self.situation(),
            anycast,
            balancer,
            oversight,
            publisher,
            triggers,
        }
    }
}

fn kept_places(health_tracker: &HealthTracker) -> BTreeMap<(ServiceId, RegionId), Option<Known>> {
    health_tracker
        .places
        .iter()
        .map(|(place, state)| (*place, state.known().cloned()))
        .collect()
}

/// Reads a value. [`unreadable`] reports those that cannot be measured again.
fn value<T: serde::de::DeserializeOwned>(
    state: &BTreeMap<String, Value>,
    key: StateKey<'_>,
) -> Option<T> {
    T::deserialize(state.get(&key.to_string())?).ok()
}

/// Why a stored state must not be continued or overwritten; `None` if all of its values can be
/// read.
fn unreadable(state: &BTreeMap<String, Value>) -> Option<String> {
    state.iter().find_map(|(key, value)| {
        let why = check_value(StateKey::parse(key), &value.to_string(), false).err()?;
        Some(format!("the stored value `{key}` cannot be read ({why})"))
    })
}

fn with_hint(unreadable: String) -> String {
    format!("{unreadable}: run the release that wrote it, or restore the state directory")
}
