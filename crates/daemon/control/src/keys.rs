//! Maintains the keys of signed zones, outside the control loop.
//!
//! Every few seconds, a round does the following for each zone:
//!
//! 1. It records that the keys are in force, once all sites serve them.
//! 2. It records that the parent has added or removed the DS record.
//! 3. It takes the steps of a rollover that are due, and writes them to the key directory.
//! 4. It passes changed keys to the control loop, which signs with them.
//!
//! The files in the key directory are authoritative: `pointsman keys` changes them under the same
//! lock. A step of a rollover is written before it is served, and its waiting times count only from
//! when all sites serve it.
//!
//! Of several sites, only the leader advances the keys, and the others get them from the shared
//! store ([`Sharing`]). If the sites share no store, nothing is written here: each site serves the
//! keys that the operator distributes.

mod zone_task;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_config::{Config, Dnssec, Mode};
use pointsman_decide::{Daemon, Order, OrderKind, Reply, ServedKeys, Setup};
use pointsman_io::Clock;
use pointsman_log::{error, info, warn};
use pointsman_sign::{
    KeyTransition, KeyView, ParentDsSets, ParentView, SharedKeys, ZoneKeys, ZoneKeysView,
};
use pointsman_sys::{self as sys, KeyDirectory};
use pointsman_wire::Name;
use tokio::task::{JoinSet, spawn_blocking};

use self::zone_task::{CachedKeys, ParentAnswer, ZoneResult, ZoneTask};
use super::handle::{Handle, Running, WeakHandle};
use super::parent::ask_parent;
use super::shared_keys::{Offer, Sharing};

/// Time between two rounds: how soon a change made by `pointsman keys` is noticed.
const IDLE_PAUSE: Duration = Duration::from_secs(5);
/// Time to the next round while a change waits to be served.
const CHANGE_PAUSE: Duration = Duration::from_millis(250);
/// Time to the next round while this site waits for keys, or for other sites to serve them.
const WAITING_PAUSE: Duration = Duration::from_secs(1);
/// A rollover counts as blocked after this time. Connected sites need one round.
const BLOCKED_AFTER: Duration = Duration::from_secs(12);
/// How often in a row the other sites may refuse new keys before that is reported. They may just
/// have newer keys.
const REFUSALS_MAX: u32 = 2;

/// Maintains the zones' keys until the daemon ends.
pub(super) async fn run(handle: Handle) {
    let weak = WeakHandle::of(handle);
    let mut maintenance = KeyMaintenance::default();
    while let Some(pause) = maintenance.round(&weak).await {
        tokio::time::sleep(pause).await;
    }
}

/// What a round needs from the control loop.
struct DaemonSnapshot {
    setup: Arc<Setup>,
    /// The keys of the signatures that are served.
    in_force: Vec<Arc<ZoneKeys>>,
    is_serving: bool,
    is_leader: bool,
    /// The keys of each zone in this site's copy of the shared store.
    shared_keys: HashMap<Name, SharedKeys>,
    /// For each zone, the other sites that may serve other keys than this site.
    lagging_sites: HashMap<Name, Vec<String>>,
}

impl DaemonSnapshot {
    fn of(daemon: &Daemon, running: &Running) -> Self {
        let setup = Arc::clone(daemon.setup());
        let storage = daemon.storage();
        let in_force = daemon.publisher().keys_in_force();

        let mut shared_keys = HashMap::new();
        for (zone, _) in sys::signed_zones(&setup.config) {
            if let Some(keys) = storage.shared_keys(&zone.name) {
                shared_keys.insert(zone.name.clone(), keys);
            }
        }

        // A site that is cut off cannot know what the other sites serve.
        let mut lagging_sites = HashMap::new();
        if setup.config.store.shares_keys() && !storage.is_alone() {
            for keys in &in_force {
                let sites = storage.sites_without_keys(&setup, keys.zone(), keys.digest());
                lagging_sites.insert(keys.zone().clone(), sites);
            }
        }

        Self {
            setup,
            in_force,
            is_serving: running.serving,
            is_leader: daemon.decides() && storage.has_joined(),
            shared_keys,
            lagging_sites,
        }
    }
}

/// A step of a rollover that waits for other sites to serve it.
struct WaitingStep {
    /// The state of the zone's keys, which identifies the step.
    keys: Vec<KeyView>,
    since: Mono,
}

/// The state that passes from round to round.
#[derive(Default)]
struct KeyMaintenance {
    /// The last answer of each zone's parent.
    parent_answers: HashMap<Name, ParentAnswer>,
    /// When each zone's parent is to be asked again.
    ask_parent_at: HashMap<Name, Mono>,
    /// Queries to parents in flight.
    parent_queries: JoinSet<(Name, ParentDsSets)>,
    /// The keys of each zone, which are read again only when its key ring changes.
    cached_keys: HashMap<Name, CachedKeys>,
    /// The problem logged last for each zone, so that it is logged once.
    logged_problems: HashMap<Name, String>,
    /// How often in a row the other sites have refused a zone's new keys.
    refusals: HashMap<Name, u32>,
    /// The zones whose rollover waits for other sites.
    waiting: HashMap<Name, WaitingStep>,
    /// The last keys of each zone that were both served and in the store.
    served: ServedKeys,
    /// The zones whose blocked rollover was logged.
    logged_blocked: HashSet<Name>,
    /// The setup that `cached_keys` and `ask_parent_at` belong to.
    setup: Option<Arc<Setup>>,
}

impl KeyMaintenance {
    /// Runs one round and returns the time until the next; `None` if the daemon has ended.
    async fn round(&mut self, weak: &WeakHandle) -> Option<Duration> {
        let handle = weak.upgrade()?;
        let mut daemon = handle.query(DaemonSnapshot::of).await.ok()?;
        // Parents and disks may be slow. Meanwhile the handle would keep the loop's channel open.
        drop(handle);

        let setup = Arc::clone(&daemon.setup);
        self.note_setup(&setup);
        if sys::signed_zones(&setup.config).next().is_none() || setup.config.mode == Mode::Observe {
            return Some(IDLE_PAUSE);
        }

        self.ask_parents(&setup.config);
        let now = Clock.now();
        let mut views = Vec::new();
        let mut wanted_keys = Vec::new();
        for (zone, dnssec) in sys::signed_zones(&setup.config) {
            // The keys of a zone that is not served cannot come into force. If they were lost, no
            // new keys are made.
            if setup.image.is_vacant(zone.name.as_wire()) {
                continue;
            }

            let result = self
                .maintain_zone(weak, &mut daemon, &zone.name, dnssec, now)
                .await?;
            views.push(result.view);
            wanted_keys.extend(result.keys);
        }

        let are_in_force = wanted_keys.len() == daemon.in_force.len()
            && wanted_keys
                .iter()
                .all(|keys| daemon.in_force.contains(keys));
        let lacks_keys = wanted_keys.len() < views.len();
        let pause = if !are_in_force || self.expects_change(&views, daemon.is_serving) {
            CHANGE_PAUSE
        } else if lacks_keys || !self.waiting.is_empty() {
            WAITING_PAUSE
        } else {
            pause_until_next_step(&views, now)
        };

        let signed_zones: HashSet<&Name> = views.iter().map(|view| &view.zone).collect();
        self.served.retain(|zone, _| signed_zones.contains(zone));
        self.waiting.retain(|zone, _| signed_zones.contains(zone));

        let new_keys = (!are_in_force).then_some(wanted_keys);
        weak.upgrade()?
            .keys(setup, views, self.served.clone(), new_keys)
            .await
            .ok()?;
        Some(pause)
    }

    /// After a reload, makes the round read all keys and ask all parents again.
    fn note_setup(&mut self, setup: &Arc<Setup>) {
        let is_unchanged = self.setup.as_ref().is_some_and(|known| {
            // Kubernetes objects may change every second, which is no reason to ask the parents.
            let differs_only_in_objects = Arc::ptr_eq(known.file_config(), setup.file_config())
                && !Arc::ptr_eq(&known.declared.ledger, &setup.declared.ledger);
            Arc::ptr_eq(known, setup) || differs_only_in_objects
        });
        if !is_unchanged {
            self.cached_keys.clear();
            self.ask_parent_at.clear();
        }

        self.setup = Some(Arc::clone(setup));
    }

    /// Whether the next round will probably have work: a parent's answer is outstanding, or keys
    /// wait only for this site to put them in force.
    fn expects_change(&self, views: &[ZoneKeysView], is_serving: bool) -> bool {
        let waits_for_this_site =
            |view: &ZoneKeysView| !view.in_force && !self.waiting.contains_key(&view.zone);
        !self.parent_queries.is_empty() || (is_serving && views.iter().any(waits_for_this_site))
    }

    /// Advances and shares the keys of one zone, and logs what has changed; `None` if the daemon
    /// has ended, or the zone's task has panicked.
    async fn maintain_zone(
        &mut self,
        weak: &WeakHandle,
        daemon: &mut DaemonSnapshot,
        zone: &Name,
        dnssec: &Dnssec,
        now: Now,
    ) -> Option<ZoneResult> {
        let config = &daemon.setup.config;
        let etcd = config.store.etcd.as_ref();
        let secret = etcd.and_then(|etcd| etcd.secret.as_ref());
        let stored_keys = daemon.shared_keys.remove(zone);
        let lagging_sites = daemon.lagging_sites.remove(zone).unwrap_or_default();

        // Keys advance only while this daemon serves DNS, because the waiting time of a step counts
        // from when it is served. Only the leader advances them, and only if all sites get its
        // keys.
        let reaches_all_sites = config.sites.len() == 1 || secret.is_some();
        let may_advance = daemon.is_serving && daemon.is_leader && reaches_all_sites;

        let task = ZoneTask {
            zone: zone.clone(),
            dnssec: dnssec.clone(),
            in_force: daemon
                .in_force
                .iter()
                .find(|keys| keys.zone() == zone)
                .cloned(),
            parent_answer: self.parent_answers.get(zone).cloned(),
            cached_keys: self.cached_keys.get(zone).cloned(),
            may_advance,
            is_served_everywhere: lagging_sites.is_empty(),
            config: Arc::clone(config),
            sharing: secret.map(|secret| Sharing {
                secret: secret.clone(),
                stored: stored_keys,
                is_from_copy: true,
            }),
            now,
        };
        let mut result = spawn_blocking(move || task.run()).await.ok()?;

        // This site confirms to the other sites only keys that the store has too.
        let is_shared = result.offer.is_none() && result.view.trouble.is_none();
        if is_shared
            && let Some(keys) = &result.keys
            && daemon.in_force.contains(keys)
        {
            self.served.insert(zone.clone(), keys.digest());
        }

        if let Some(offer) = result.offer.take() {
            let reply = share_keys(weak, &config.site.name, zone, dnssec, offer).await?;
            self.note_offer_reply(&mut result.view, reply);
        }
        self.note_lagging_sites(&mut result.view, lagging_sites, now.mono);

        if let Some(cached) = result.keys_to_cache.take() {
            self.cached_keys.insert(zone.clone(), cached);
        }
        log_key_changes(&result);
        self.log_problem(&result.view);
        Some(result)
    }

    /// Tracks how long a step of a rollover has waited for `sites`. After [`BLOCKED_AFTER`], names
    /// them in the view and in the log.
    fn note_lagging_sites(&mut self, view: &mut ZoneKeysView, sites: Vec<String>, now: Mono) {
        let zone = &view.zone;
        let earlier = self.waiting.remove(zone);
        if view.in_force || sites.is_empty() {
            self.logged_blocked.remove(zone);
            return;
        }

        // The wait starts again with each step.
        let since = match earlier {
            Some(step) if step.keys == view.keys => step.since,
            _ => now,
        };
        let keys = view.keys.clone();
        self.waiting
            .insert(zone.clone(), WaitingStep { keys, since });
        if now.since(since) < BLOCKED_AFTER {
            return;
        }

        if self.logged_blocked.insert(zone.clone()) {
            let sites = listed(&sites);
            warn!(
                event = "dnssec.rollover_blocked",
                %zone,
                sites,
                "the key rollover of {zone} waits for {sites}"
            );
        }
        view.blocked_by = sites;
    }

    /// Counts the refusals of a zone's new keys. More than [`REFUSALS_MAX`] in a row are a problem.
    fn note_offer_reply(&mut self, view: &mut ZoneKeysView, reply: Reply) {
        let Err(why) = reply else {
            self.refusals.remove(&view.zone);
            return;
        };

        let refusals = self.refusals.entry(view.zone.clone()).or_default();
        *refusals += 1;
        if *refusals > REFUSALS_MAX {
            view.trouble.get_or_insert(format!(
                "the other sites do not have its newest keys: {why}"
            ));
        }
    }

    /// Collects the answers of parents, and asks those that are due.
    fn ask_parents(&mut self, config: &Config) {
        let now = Clock.now();
        while let Some(joined) = self.parent_queries.try_join_next() {
            // After a panic, the parent is asked again when it is due.
            let Ok((zone, ds_sets)) = joined else {
                continue;
            };
            let answer = ParentAnswer {
                ds_sets,
                received_at: now.wall,
            };
            self.parent_answers.insert(zone, answer);
        }

        for (zone, dnssec) in sys::signed_zones(config) {
            let ask_at = self.ask_parent_at.get(&zone.name);
            if zone.name.is_root() || ask_at.is_some_and(|ask_at| now.mono < *ask_at) {
                continue;
            }

            self.ask_parent_at
                .insert(zone.name.clone(), now.mono + dnssec.ask_every);
            let name = zone.name.clone();
            let dnssec = dnssec.clone();
            let resolvers = config.resolvers.clone();
            self.parent_queries.spawn(async move {
                let ds_sets = ask_parent(&name, &dnssec, resolvers).await;
                (name, ds_sets)
            });
        }
    }

    /// Logs a zone's problem when it appears, changes or ends. A problem with the keys takes
    /// precedence over DS records that differ.
    fn log_problem(&mut self, view: &ZoneKeysView) {
        let zone = &view.zone;
        let parent_problem = match &view.parent {
            ParentView::Differs { why, .. } => Some(why),
            _ => None,
        };

        let Some(why) = view.trouble.as_ref().or(parent_problem) else {
            if self.logged_problems.remove(zone).is_some() {
                info!(
                    event = "dnssec.keys_well",
                    %zone,
                    "the keys of {zone} have no problem any more"
                );
            }
            return;
        };
        if self.logged_problems.get(zone) == Some(why) {
            return;
        }

        if view.trouble.is_some() {
            error!(event = "dnssec.keys_stuck", %zone, "{zone}: {why}");
        } else {
            warn!(event = "dnssec.parent_differs", %zone, "{why}");
        }
        self.logged_problems.insert(zone.clone(), why.clone());
    }
}

/// Orders that a zone's new keys be written to the shared store; `None` if the daemon has ended.
async fn share_keys(
    weak: &WeakHandle,
    site: &str,
    zone: &Name,
    dnssec: &Dnssec,
    offer: Offer,
) -> Option<Reply> {
    let mark = offer.keys.mark.clone();
    let order = Order {
        owner: site.to_owned(),
        reason: "the keys have changed".to_owned(),
        what: OrderKind::ShareKeys {
            zone: zone.to_string(),
            before: offer.before,
            keys: offer.keys,
        },
    };
    let reply = weak.upgrade()?.order(order).await.ok()?;

    if reply.is_ok() {
        // Record at once that the store has these keys. Otherwise a change before the next round
        // would look like a conflict with another site. If this fails, that round tries again.
        let directory = dnssec.directory.clone();
        let _ = spawn_blocking(move || KeyDirectory::lock(&directory)?.set_mark(&mark)).await;
    }

    Some(reply)
}

/// The time until the earliest scheduled step of any zone, within the limits of a pause.
fn pause_until_next_step(views: &[ZoneKeysView], now: Now) -> Duration {
    let Some(next_step) = views.iter().filter_map(|view| view.next).min() else {
        return IDLE_PAUSE;
    };

    Duration::try_from(next_step.duration_since(now.wall))
        .unwrap_or(IDLE_PAUSE)
        .clamp(CHANGE_PAUSE, IDLE_PAUSE)
}

/// Logs the keys that were made, and those that have changed their state.
fn log_key_changes(result: &ZoneResult) {
    let zone = &result.view.zone;
    for (tag, role) in &result.generated {
        info!(
            event = "dnssec.key_made",
            %zone,
            tag,
            %role,
            "{zone} has a new key: {role} {tag}"
        );
    }

    for KeyTransition { tag, role, to } in &result.transitions {
        let state = to.map_or("forgotten", |state| state.as_str());
        info!(
            event = "dnssec.key",
            %zone,
            tag,
            %role,
            state,
            "{role} {tag} of {zone} is {state} now"
        );
    }
}
