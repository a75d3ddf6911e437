//! The daemon's state machine: inputs and the current time go in, decisions come out.
//!
//! ```text
//!   samples, rounds ───► HealthTracker ─► flips ─┐
//!   orders ──────────────────────────────────────┼─► Traffic ─► choices ─► Publisher ─► table
//!   outcomes, stored ──► Engine ◄─ triggers ◄────┘
//!                          └─► calls to agents, records for the journal
//! ```
//! A caller repeats three steps. `control/run.rs` does so in the daemon, and `sim/run.rs` in the simulator:
//!
//! 1. It passes **inputs**, as many as there are and in any order. They only change the state:
//!    - [`Daemon::sample`] and [`Daemon::round`]: what probes of checks and of voters have found;
//!    - [`Daemon::load`]: the load of a region;
//!    - [`Daemon::outcome`] and [`Daemon::notice_ended`]: how a call to an agent, or a message to a channel, has ended;
//!    - [`Daemon::stored`], [`Daemon::store_failed`] and [`Daemon::store_in_trouble`]: the result of the last write;
//!    - [`Daemon::order`], [`Daemon::adopt`] and [`Daemon::fences_read`]: operators' orders, and the fencing tokens that
//!      the databases remember;
//!    - [`Daemon::shared`]: events of the shared store;
//!    - [`Daemon::resolved`]: which addresses alias targets have;
//!    - [`Daemon::reconfigure`], [`Daemon::relocate`] and [`Daemon::sign`]: a new configuration, new data on where
//!      clients are, new signatures. A new configuration drops the signatures, so `sign` comes after it;
//!    - [`Daemon::redeclare`] and [`Daemon::set_ledger`]: the services and the readiness of Kubernetes objects;
//!    - [`Daemon::succeeds`] and [`Daemon::begin_reading_fences`] at the start, before the first conclusion;
//!      [`Daemon::established`] once no other process needs the store; and [`Daemon::stop`] at the end.
//! 2. [`Daemon::conclude`] decides once for all these inputs and compiles at most one table. The caller publishes the
//!    table, makes the calls and plans the early probes before anything else, because clients wait for the table. It
//!    must not drop a call: each is handed out only once, and its stage waits until the answer is overdue.
//!    A caller that serves DNS then calls [`Daemon::record_answers`].
//! 3. [`Daemon::aftermath`] returns what happened, the next write to the store, replies, and when to conclude again.
//!
//! What may be skipped:
//! - Steps 2 and 3, if only samples and rounds came in and [`Daemon::has_news`] is false. They still run once a second
//!   and at [`Aftermath::wake`], because holds, expiries and timeouts need no input.
//! - Step 3, by a caller that only wants the table, such as `pointsman query`. What happened then waits for the next
//!   aftermath; until then nothing is written, and no stage of a workflow begins.

mod reload;

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Mono, Named, Now, RegionId, ServiceId, Timestamp};
use pointsman_cluster::Round;
use pointsman_config::Config;
use pointsman_health::{EarlyProbe, Hint, LoadSample, Sample};
use pointsman_region::{Duty, Known, Override};
use pointsman_sign::{SharedKeys, ZoneKeys};
use pointsman_stored::{SharedWork, StateKey};
use pointsman_table::{Signed, Table};
use pointsman_wire::Name;
use pointsman_workflow::{
    Call, DatabaseRole, Engine, ExecutionView, LateOutcome, Op, Outcome, OutcomeReceipt, Receipt, Refusal,
    Replayed,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::aliases::{Aliases, Changed, Lookup};
use super::anycast::Anycast;
use super::arming::Arming;
use super::bulletin::Bulletin;
use super::dial_book::{DialBook, StoredDial};
use super::homes::Homes;
use super::idempotency::Answers;
use super::journal::{Outbox, Write};
use super::load::{Drains, Readings};
use super::notices::Notices;
use super::order::Off;
use super::oversight::Oversight;
use super::positions::Positions;
use super::publisher::Publisher;
use super::recording::Recorder;
use super::refusals::Refusals;
use super::reply::{OrderId, Replies, Reply};
use super::seen::Nodes;
use super::sense::Change;
use super::sites::Sites;
use super::steering::Balancer;
use super::stored_values::check_value;
use super::traffic::Moved;
use super::updates::Ledger;
use super::watch::Triggers;
use super::writer::Writers;
use super::{Event, HealthTracker, Outside, ServiceMemory, Setup, Traffic};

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
        Self { epoch: 0, head: 0, state: BTreeMap::new(), engine: Engine::new(0), replayed: Vec::new() }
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
}

/// What happened since the last aftermath, and what must be written.
#[derive(Debug)]
pub struct Aftermath {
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
    pub(super) setup: Arc<Setup>,
    pub(super) senses: HealthTracker,
    pub(super) readings: Readings,
    pub(super) drains: Drains,
    pub(super) positions: Positions,
    pub(super) refusals: Refusals,
    pub(super) nodes: Nodes,
    pub(super) oversight: Oversight,
    pub(super) notices: Notices,
    pub(super) arming: Arming,
    pub(super) anycast: Anycast,
    pub(super) traffic: Traffic,
    pub(super) homes: Homes,
    pub(super) balancer: Balancer,
    pub(super) aliases: Aliases,
    pub(super) triggers: Triggers,
    pub(super) writers: Writers,
    pub(super) engine: Engine,
    /// The other sites; `None` if this one decides alone.
    pub(super) sites: Option<Sites>,
    pub(super) epoch: u64,
    pub(super) head: u64,
    pub(super) off: Option<Off>,
    /// Why there is no store to write to; `None` if there is one.
    pub(super) storeless: Option<String>,
    pub(super) outbox: Outbox,
    pub(super) publisher: Publisher,
    pub(super) recorder: Recorder,
    /// What dynamic updates have changed, by zone.
    pub(super) updates: Ledger,
    pub(super) bulletin: Bulletin,
    /// The newest state of the Kubernetes objects, which decides their readiness.
    pub(super) objects: Arc<pointsman_declared::Ledger>,
    /// An earlier process has left its Kubernetes objects, so DNS need not wait for the clusters.
    pub(super) has_inherited_objects: bool,
    pub(super) duties: Named<RegionId, Duty>,
    /// Stored state of regions and services that the configuration does not have, by its key. If a reload brings them
    /// back, they resume from it.
    pub(super) parked: BTreeMap<String, Value>,
    /// What was last handed to the store about each region.
    pub(super) kept: Named<RegionId, Option<Known>>,
    /// Like `kept`, for each service that has its own layers in a region.
    pub(super) kept_places: BTreeMap<(ServiceId, RegionId), Option<Known>>,
    pub(super) outside: Outside,
    /// Services whose answers have changed since the last aftermath.
    pub(super) moved: Moved,
    pub(super) events: Vec<Event>,
    pub(super) replies: Replies,
    pub(super) answers: Answers,
    pub(super) was_failing: bool,
    pub(super) stopping: bool,
    /// Executions that have ended and were not returned by an aftermath yet.
    pub(super) settled: Vec<ExecutionView>,
    pub(super) rng: fastrand::Rng,
}

/// Maximum number of rounds within one conclusion, in which traffic, triggers and the engine react to each other.
pub(super) const ROUNDS_MAX: usize = 64;

impl Daemon {
    /// Resumes from the stored state. `storeless`: why the store cannot be written to. In that case no workflow starts
    /// or continues, but dials, drains and obligations stay in force.
    pub fn new(setup: Arc<Setup>, restored: Restored, storeless: Option<String>, rng: fastrand::Rng) -> Self {
        let config = &setup.config;
        let Restored { epoch, head, mut state, engine, replayed } = restored;
        let shares = config.store.etcd.is_some();
        let sites = shares.then(|| Sites::new(&setup, &state, &replayed, head, epoch));
        let (updates, unreadable_update) = match &sites {
            Some(sites) => (sites.updates(), None),
            None => {
                let updates = state.iter().filter(|(key, _)| StateKey::parse(key).is_update());
                Ledger::restore(updates.map(|(key, value)| (key.as_str(), value.to_string().into())))
            }
        };
        state.retain(|key, _| !StateKey::parse(key).is_update() && !Sites::is_copy_key(key));
        let storeless = storeless.or_else(|| unreadable_update.or_else(|| unreadable(&state)).map(with_hint));
        let senses = HealthTracker::new(
            config,
            |region| value(&state, StateKey::Region(region)),
            |group| value(&state, StateKey::Group(group)),
            |place| value(&state, StateKey::Place(place)),
        );
        let overrides = config.regions.ids().filter_map(|region| {
            let region_override: Override = value(&state, StateKey::Override(config.regions.name(region)))?;
            Some((region, region_override))
        });
        let mut traffic = Traffic::new(config, overrides.collect(), |service| {
            value::<ServiceMemory>(&state, StateKey::Service(service))
        });
        let balancer = Balancer::restored(&state);
        traffic.set_allowances(balancer.allowances(config));
        let (nodes, notices) = (Nodes::new(&state), Notices::new(&state));
        let arming = Arming::new(&state, head);
        let (answers, anycast) = (Answers::restored(&state), Anycast::restored(&state));
        let off = value(&state, StateKey::Automation);
        let positions = Positions::restored(&state);
        let drains = Drains::restored(&state);
        let writers = Writers::new(&setup, &state);
        let homes = Homes::restored(&state);
        let dials = local_dials(&state);
        let (image, mut events) = (setup.image.with_updates(updates.stored()), Vec::new());
        let mut publisher = Publisher::new(&state, epoch, &setup, image, storeless.is_some(), &mut events);
        for (key, version) in sites.iter().flat_map(Sites::versions) {
            publisher.zones.share(key, version);
        }
        let shared = sites.as_ref().map_or_else(|| state.clone(), Sites::state);
        let oversight = Oversight::new(&setup, &shared, &state);
        let aliases = Aliases::new(&setup, &publisher.image, &state);
        let parked =
            state.into_iter().filter(|(key, _)| is_unknown_to(config, StateKey::parse(key))).collect();
        let mut daemon = Self {
            triggers: Triggers::new(&setup),
            positions,
            refusals: Refusals::default(),
            duties: config.regions.map(|_, _| Duty::Active),
            kept: config.regions.map(|id, _| senses.regions[id].known().cloned()),
            kept_places: kept_places(&senses),
            senses,
            readings: Readings::default(),
            drains,
            writers,
            nodes,
            oversight,
            notices,
            arming,
            anycast,
            traffic,
            homes,
            balancer,
            outside: Outside { nameless: aliases.gone(), ..Outside::default() },
            aliases,
            engine,
            sites,
            epoch,
            head,
            off,
            parked,
            storeless,
            outbox: Outbox::default(),
            publisher,
            recorder: Recorder::default(),
            updates,
            bulletin: Bulletin::default(),
            objects: Arc::clone(&setup.declared.ledger),
            has_inherited_objects: !setup.declared.ledger.is_empty(),
            moved: Moved::default(),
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
        let epoch = daemon.storeless.is_none().then_some(epoch);
        daemon.events.push(Event::Started { version, epoch });
        daemon.events.extend(events);
        daemon.inherit_dials(&dials);
        daemon.apply_readiness();
        // Orders that are given before the store is reached need tokens above those of the stored dials.
        if let Some(head) = daemon.sites.as_ref().and_then(Sites::head) {
            (daemon.epoch, daemon.head) = (head.epoch, head.next.saturating_sub(1));
        }
        // Until the shared store is reached, its last known content applies: a region may be quarantined.
        daemon.follow_engine(Now { mono: Mono::default(), wall: Timestamp::UNIX_EPOCH });
        daemon
    }

    // ── inputs ──

    /// Processes the result of one check's probe.
    pub fn sample(&mut self, sample: &Sample, now: Now) {
        let change = self.senses.sample(sample, now);
        self.changes(change);
    }

    /// Asks for early probes of a target that may have failed.
    pub fn hint(&mut self, hint: Hint, now: Now) {
        self.senses.hint(&self.setup.config, hint, now.mono);
    }

    /// Records the load of a region. The next regular conclusion uses it.
    pub fn load(&mut self, sample: LoadSample, now: Now) {
        self.readings.record(&self.setup.config, sample, now.mono);
    }

    /// Whether results since the last conclusion may change what was decided. If not, the next conclusion can wait
    /// for the next tick or another input.
    pub fn has_news(&self) -> bool {
        self.senses.has_news()
    }

    /// Processes one round of a group of voters.
    pub fn round(&mut self, round: Round, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let (group, began) = (round.group, now.mono - round.took);
        self.positions.round(&config, &round, now);
        self.refusals.round(&config, &round, now.mono);
        // A blind site would wrongly record all nodes as unreachable.
        if self.senses.self_check.blind().is_none()
            && let Some((key, nodes)) = self.nodes.take(&config, &round, now)
        {
            self.outbox.put(key, nodes);
        }
        self.oversee_round(&round, now);
        let changes = self.senses.round(&config, &round, now);
        self.senses.groups[group].round = Some(round);
        self.changes(changes);
        self.locate_writer(config.groups[group].cluster, began, now);
        if let Some(well) = self.senses.groups[group].take_working_endpoints(&config.groups[group]) {
            self.outbox.put(StateKey::Group(config.groups.name(group)), &well);
        }
    }

    pub(super) fn changes(&mut self, changes: impl IntoIterator<Item = Change>) {
        let config = &self.setup.config;
        for change in changes {
            self.events.push(match change {
                Change::Verdict { check, from, to } => Event::Verdict {
                    check: config.checks.name(check).to_string(),
                    from,
                    to,
                    reason: self.senses.checks[check].reason().to_owned(),
                },
                Change::Standing { group, from, to } => {
                    let judgement =
                        self.senses.groups[group].judgement.as_ref().map(|(judgement, _)| judgement);
                    Event::Standing {
                        group: config.groups.name(group).to_string(),
                        from,
                        to,
                        reason: judgement.map_or(String::new(), |judgement| judgement.reason.clone()),
                        evidence: self.senses.evidence(config, group).unwrap_or_default(),
                    }
                }
            });
        }
    }

    /// Records the outcome of a call to an agent.
    pub fn outcome(&mut self, call: &Call, outcome: Outcome) -> OutcomeReceipt {
        if let Op::Database(op) = call.op.inner()
            && op.role == DatabaseRole::Writer
            && (matches!(outcome, Outcome::Applied { .. }) || outcome.promoted().is_some())
        {
            self.writers.promoted(&op.cluster, &op.region);
        }
        self.oversee_outcome(call, &outcome);
        if matches!((&outcome, call.op.inner()), (Outcome::Stale { .. }, Op::Database(_))) {
            self.reread_fences();
        }
        if let Some(sites) = &mut self.sites
            && let Some(late) = LateOutcome::of(call, &outcome)
        {
            sites.keep_outcome(late);
        }
        self.engine.outcome(call, outcome)
    }

    /// The last write is durable; its first record has the index `first`.
    pub fn stored(&mut self, first: u64, now: Now) {
        let Some(written) = self.outbox.stored() else { return };
        if self.sites.is_none() {
            self.updates.written();
            self.head = self.head.max((first + written.entries).saturating_sub(1));
        }
        if written.engine {
            self.engine_stored(first, written.settled, now);
        }
    }

    /// The workflow engine's last records are durable; the first of them has the index `first`.
    pub(super) fn engine_stored(&mut self, first: u64, settled: Vec<ExecutionView>, now: Now) {
        self.note_ends(&settled);
        self.release_drills(&settled, now);
        self.forget_drills(&settled, now);
        self.settled.extend(settled);
        match self.engine.stored(first, now.mono) {
            Ok(done) => {
                for done in done {
                    if !self.triggers.settle(done.receipt, Ok(())) {
                        self.reply_stored(done.receipt, done.execution.map(|id| id.to_string()), now);
                    }
                }
            }
            Err(fault) => self.events.push(Event::Store { healthy: false, reason: fault.to_string() }),
        }
    }

    /// The last write has failed, and nothing of it is durable.
    pub fn store_failed(&mut self, why: &str, now: Now) {
        let Some(written) = self.outbox.failed(why, now.mono) else { return };
        if written.engine {
            for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
                self.refused(receipt, &Refusal::NotStored(why.to_owned()));
            }
        }
    }

    pub(super) fn refused(&mut self, receipt: Receipt, refusal: &Refusal) {
        if !self.triggers.settle(receipt, Err(refusal)) {
            self.reply(receipt, &Err(refusal.clone().into()));
        }
    }

    /// Records that the store's file cannot be reopened, so it is unknown whether the last write is durable. `None`
    /// clears the error.
    pub fn store_in_trouble(&mut self, why: Option<String>) {
        self.outbox.trouble(why);
    }

    /// Marks this process as the successor of another one, which may still have to resume from the store. Until
    /// [`Daemon::established`], only reserved numbers are written, no workflow starts, and no order is confirmed.
    pub fn succeeds(&mut self) {
        self.outbox.hold();
        // Even if there are none: the clusters are watched only after the handover.
        self.has_inherited_objects = true;
    }

    /// Records that the previous process has ended, so that this process owns the store.
    pub fn established(&mut self) {
        self.outbox.release();
    }

    /// Records the results of resolving alias targets. Results for targets that are not in use yet are kept for the
    /// next configuration.
    pub fn resolved(&mut self, lookups: Vec<Lookup>, now: Now) {
        for lookup in lookups {
            let target = self.setup.config.describe_target(&lookup.target);
            if let Some(Changed { state, addresses, reason, only_addresses }) =
                self.aliases.take(&self.publisher.image, lookup, now)
            {
                self.events.push(Event::Alias { target, state, addresses, reason, only_addresses });
            }
        }
        self.outside.nameless = self.aliases.gone();
    }

    /// Stores a value that the caller needs at the next start.
    pub fn keep(&mut self, key: &str, value: &impl Serialize) {
        self.outbox.put(key.to_owned(), value);
    }

    /// Stores the log positions of database writers, if that is due; `all`: at once.
    pub fn keep_writers(&mut self, all: bool, now: Now) {
        self.positions.keep(all, now, &mut self.outbox);
    }

    /// Applies signatures for the zones of the current setup; the next table has them. Names that were updated after
    /// the signatures were made are signed here.
    pub fn sign(&mut self, mut signed: Option<Arc<Signed>>) {
        if let Some(signed) = signed.as_mut().filter(|signed| !signed.is_for(self.image())) {
            Arc::make_mut(signed).follow(self.image(), &self.setup.config.services);
        }
        self.publisher.sign(signed);
    }

    /// The signatures that are in the table, or will be in the next one.
    pub fn signed(&self) -> Option<&Arc<Signed>> {
        self.publisher.signed()
    }

    /// The keys of the signatures in the table.
    pub fn keys_in_force(&self) -> Vec<Arc<ZoneKeys>> {
        self.publisher.keys_in_force()
    }

    /// The keys with which all sites sign a zone, encrypted; `None` if they share none.
    pub fn shared_keys(&self, zone: &Name) -> Option<SharedKeys> {
        self.sites.as_ref()?.keys_of(zone)
    }

    /// Records whether this site serves DNS, for the other sites and for BGP speakers.
    pub fn serves(&mut self, serving: bool) {
        self.anycast.is_serving = serving;
        if let Some(sites) = &mut self.sites {
            sites.serving = serving;
        }
    }

    /// The process is about to end: nothing new is started from now on.
    pub fn stop(&mut self) {
        self.stopping = true;
        self.publisher.zones.seal(&mut self.outbox);
    }
}

/// Whether a state key is about a region or a service that the configuration does not have.
fn is_unknown_to(config: &Config, key: StateKey<'_>) -> bool {
    match key {
        StateKey::Region(name) | StateKey::Override(name) => config.regions.id(name).is_none(),
        StateKey::Service(name) => config.services.id(name).is_none(),
        StateKey::Place(place) => {
            let (service, region) = place.split_once('/').unwrap_or((place, ""));
            let service = config.services.id(service).map(|id| &config.services[id]);
            let there = config.regions.id(region).zip(service);
            !there.is_some_and(|(region, service)| service.layers.contains_key(&region))
        }
        _ => false,
    }
}

fn kept_places(senses: &HealthTracker) -> BTreeMap<(ServiceId, RegionId), Option<Known>> {
    senses.places.iter().map(|(place, state)| (*place, state.known().cloned())).collect()
}

/// Reads a value. [`unreadable`] reports those that cannot be measured again.
fn value<T: serde::de::DeserializeOwned>(state: &BTreeMap<String, Value>, key: StateKey<'_>) -> Option<T> {
    T::deserialize(state.get(&key.to_string())?).ok()
}

/// Why a stored state must not be continued or overwritten; `None` if all of its values can be read.
fn unreadable(state: &BTreeMap<String, Value>) -> Option<String> {
    state.iter().find_map(|(key, value)| {
        let why = check_value(StateKey::parse(key), &value.to_string(), false).err()?;
        Some(format!("the stored value `{key}` cannot be read ({why})"))
    })
}

fn with_hint(unreadable: String) -> String {
    format!("{unreadable}: run the release that wrote it, or restore the state directory")
}

/// The dials in this site's own state.
fn local_dials(state: &BTreeMap<String, Value>) -> DialBook {
    let mut dials = DialBook::default();
    for (key, value) in state {
        if let StateKey::Service(service) = StateKey::parse(key) {
            dials.set(service, StoredDial::deserialize(value).ok());
        }
    }
    dials
}
