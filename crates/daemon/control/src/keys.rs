//! Maintains the keys of signed zones, outside the control loop.
//!
//! ```text
//!            ┌───────────────── every few seconds ─────────────────┐
//!            ▼                                                     │
//!   keys in the table ──► in force? note it ─► step ─► write ─► sign with the new keys
//!   DS at the parent ───► DS seen? note it ──┘
//! ```
//! The files in the key directory are authoritative: `pointsman keys` changes them under the same
//! lock. A step of a rollover is written before it is served, and its times count only from when
//! all sites serve it. Of several sites only the one that leads does so, and the others get its
//! keys ([`Sharing`]). If they share no store, nothing is written here: each serves the keys that
//! the operator distributes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp, listed};
use pointsman_config::{Config, Dnssec, Mode, ZoneFile};
use pointsman_decide::{Order, OrderKind, Reply, ServedKeys, Setup};
use pointsman_io::Clock;
use pointsman_log::{error, info, warn};
use pointsman_sign::{
    KeyRing, KeyTransition, KeyView, ParentDsSets, ParentView, SigningKey, ZoneKeys, ZoneKeysView,
};
use pointsman_sys::{self as sys, KeyDirectory, SteppedKeys};
use pointsman_wire::Name;
use tokio::task::{JoinSet, spawn_blocking};

use super::handle::{Handle, WeakHandle};
use super::parent::ask_parent;
use super::shared_keys::{Offer, Sharing};

/// Time between two rounds: how soon a change made by `pointsman keys` is noticed.
const EVERY: Duration = Duration::from_secs(5);
/// Time to the next round while a change waits to be served.
const SOON: Duration = Duration::from_millis(250);
/// Time to the next round while this site waits for keys, or for other sites to serve them.
const WAITING: Duration = Duration::from_secs(1);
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

/// State kept from round to round.
#[derive(Default)]
struct KeyMaintenance {
    /// What each zone's parent answered last, and when.
    parents: HashMap<Name, (ParentDsSets, Timestamp)>,
    /// When each zone's parent is to be asked again.
    asked: HashMap<Name, Mono>,
    /// Questions to parents in flight.
    asking: JoinSet<(Name, ParentDsSets)>,
    /// The key ring that each zone's keys were last read for: they are read again only when it
    /// changes.
    read: HashMap<Name, (KeyRing, Arc<ZoneKeys>)>,
    /// The problem logged last for each zone, so that it is logged once.
    troubles: HashMap<Name, String>,
    /// How often in a row the other sites did not take a zone's new keys.
    refused: HashMap<Name, u32>,
    /// For each zone whose rollover waits for other sites: the state of its keys, and since when it
    /// waits.
    waiting: HashMap<Name, (Vec<KeyView>, Mono)>,
    /// The last keys of each zone that were both served and in the store.
    served: ServedKeys,
    /// The zones whose blocked rollover was logged.
    blocked: HashSet<Name>,
    /// The setup that `read` and `asked` belong to.
    setup: Option<Arc<Setup>>,
}

/// Result of one round for one zone.
struct ZoneResult {
    view: ZoneKeysView,
    keys: Option<Arc<ZoneKeys>>,
    ring: Option<KeyRing>,
    made: Vec<(u16, pointsman_sign::Role)>,
    turns: Vec<KeyTransition>,
    /// Gives the zone's newest keys to all sites.
    offer: Option<Offer>,
}

impl KeyMaintenance {
    /// Runs one round and returns the time until the next; `None` if the daemon has ended.
    async fn round(&mut self, weak: &WeakHandle) -> Option<Duration> {
        let handle = weak.upgrade()?;
        let query = handle.query(|daemon, running| {
            let setup = Arc::clone(daemon.setup());
            let zones = sys::signed_zones(&setup.config);
            let shared = zones.filter_map(|(zone, _)| {
                Some((zone.name.clone(), daemon.storage().shared_keys(&zone.name)?))
            });
            let shared: HashMap<_, _> = shared.collect();
            let in_force = daemon.publisher().keys_in_force();
            let lagging = in_force.iter().map(|keys| {
                (
                    keys.zone().clone(),
                    daemon
                        .storage()
                        .sites_without_keys(daemon.setup(), keys.zone(), keys.digest()),
                )
            });

            // A site that is cut off cannot tell what the others serve.
            let is_informed = setup.config.store.shares_keys() && !daemon.storage().is_alone();
            let lagging: HashMap<_, _> = if is_informed {
                lagging.collect()
            } else {
                HashMap::new()
            };
            (
                setup,
                in_force,
                running.serving,
                daemon.decides() && daemon.storage().has_joined(),
                shared,
                lagging,
            )
        });
        let (setup, in_force, serving, leads, mut shared, mut lagging) = query.await.ok()?;

        // Release the handle while parents and disks are slow, or it would keep the channel open.
        drop(handle);

        // Kubernetes objects may change every second, which is no reason to ask the parents again.
        let has_other_objects = |known: &Setup| {
            Arc::ptr_eq(known.file_config(), setup.file_config())
                && !Arc::ptr_eq(&known.declared.ledger, &setup.declared.ledger)
        };
        if !self
            .setup
            .as_ref()
            .is_some_and(|known| Arc::ptr_eq(known, &setup) || has_other_objects(known))
        {
            self.read.clear();
            self.asked.clear();
        }

        self.setup = Some(Arc::clone(&setup));
        if sys::signed_zones(&setup.config).next().is_none() || setup.config.mode == Mode::Observe {
            return Some(EVERY);
        }

        self.ask_parents(&setup.config);
        let now = Clock.now();
        let mut zones = Vec::new();

        // Keys of a zone that is not served cannot come into force; if they were lost, no new ones
        // are made.
        let served = |zone: &ZoneFile| !setup.image.is_vacant(zone.name.as_wire());
        let site = &setup.config.site.name;
        let secret = setup.config.store.etcd.as_ref();
        let secret = secret.and_then(|etcd| etcd.secret.as_ref());
        for (zone, dnssec) in sys::signed_zones(&setup.config).filter(|(zone, _)| served(zone)) {
            let newest = shared.remove(&zone.name);
            let lagging = lagging.remove(&zone.name).unwrap_or_default();
            let task = ZoneTask {
                zone: zone.name.clone(),
                dnssec: dnssec.clone(),
                in_force: in_force
                    .iter()
                    .find(|keys| *keys.zone() == zone.name)
                    .cloned(),
                says: self.parents.get(&zone.name).cloned(),
                read: self.read.get(&zone.name).cloned(),
                // Keys advance only where this daemon serves the zone, because a step counts from
                // then; and at one site only, whose keys the others get.
                moves: serving && leads && (setup.config.sites.len() == 1 || secret.is_some()),
                is_everywhere: lagging.is_empty(),
                config: Arc::clone(&setup.config),
                sharing: secret.map(|secret| Sharing {
                    secret: secret.clone(),
                    newest,
                    is_from_copy: true,
                }),
                now,
            };
            let mut result = spawn_blocking(move || task.run()).await.ok()?;
            let is_shared = result.offer.is_none() && result.view.trouble.is_none();
            if let Some(keys) = result
                .keys
                .as_ref()
                .filter(|keys| is_shared && in_force.contains(keys))
            {
                self.served.insert(zone.name.clone(), keys.digest());
            }

            if let Some(offer) = result.offer.take() {
                let mark = offer.keys.mark.clone();
                let what = OrderKind::ShareKeys {
                    zone: zone.name.to_string(),
                    before: offer.before,
                    keys: offer.keys,
                };
                let order = Order {
                    owner: site.clone(),
                    reason: "the keys have changed".to_owned(),
                    what,
                };
                let taken = weak.upgrade()?.order(order).await.ok()?;
                if taken.is_ok() {
                    // Otherwise a change before the next round would look like a conflict with
                    // another site. If this fails, that round tries again.
                    let directory = dnssec.directory.clone();
                    let _ = spawn_blocking(move || KeyDirectory::lock(&directory)?.set_mark(&mark))
                        .await;
                }

                self.offered(&mut result.view, taken);
            }

            self.note_lagging(&mut result.view, lagging, now.mono);
            zones.push(self.log_changes(result));
        }

        let wanted: Vec<_> = zones
            .iter()
            .filter_map(|result| result.keys.clone())
            .collect();
        let same =
            wanted.len() == in_force.len() && wanted.iter().all(|keys| in_force.contains(keys));
        let views: Vec<_> = zones.into_iter().map(|result| result.view).collect();
        let is_settled = |view: &ZoneKeysView| {
            view.in_force || !serving || self.waiting.contains_key(&view.zone)
        };
        let settled = same && self.asking.is_empty() && views.iter().all(is_settled);
        let waits = !self.waiting.is_empty() || wanted.len() < views.len();
        let next = views.iter().filter_map(|view| view.next).min();
        let due = next.and_then(|next| Duration::try_from(next.duration_since(now.wall)).ok());
        let signed: HashSet<&Name> = views.iter().map(|view| &view.zone).collect();
        self.served.retain(|zone, _| signed.contains(zone));
        self.waiting.retain(|zone, _| signed.contains(zone));
        weak.upgrade()?
            .keys(setup, views, self.served.clone(), (!same).then_some(wanted))
            .await
            .ok()?;
        Some(match (settled, waits) {
            (false, _) => SOON,
            (true, true) => WAITING,
            (true, false) => due.unwrap_or(EVERY).clamp(SOON, EVERY),
        })
    }

    /// Names the sites that have kept a step of a rollover waiting for too long.
    fn note_lagging(&mut self, view: &mut ZoneKeysView, sites: Vec<String>, now: Mono) {
        let zone = &view.zone;
        let earlier = self
            .waiting
            .remove(zone)
            .filter(|(keys, _)| *keys == view.keys);
        if view.in_force || sites.is_empty() {
            self.blocked.remove(zone);
            return;
        }

        let since = earlier.map_or(now, |(_, since)| since);
        self.waiting
            .insert(zone.clone(), (view.keys.clone(), since));
        if now.since(since) >= BLOCKED_AFTER {
            if self.blocked.insert(zone.clone()) {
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
    }

    /// Notes whether the other sites have taken a zone's new keys.
    fn offered(&mut self, view: &mut ZoneKeysView, taken: Reply) {
        let Err(why) = taken else {
            self.refused.remove(&view.zone);
            return;
        };

        let refused = self.refused.entry(view.zone.clone()).or_default();
        *refused += 1;
        if *refused > REFUSALS_MAX {
            view.trouble.get_or_insert(format!(
                "the other sites do not have its newest keys: {why}"
            ));
        }
    }

    /// Collects the answers of parents, and asks those that are due.
    fn ask_parents(&mut self, config: &Config) {
        let now = Clock.now();
        while let Some(answered) = self.asking.try_join_next() {
            // The task panicked: the parent is asked again when it is due.
            let Ok((zone, says)) = answered else { continue };
            self.parents.insert(zone, (says, now.wall));
        }

        for (zone, dnssec) in sys::signed_zones(config) {
            let due = self
                .asked
                .get(&zone.name)
                .is_none_or(|next| now.mono >= *next);
            if due && !zone.name.is_root() {
                self.asked
                    .insert(zone.name.clone(), now.mono + dnssec.ask_every);
                let name = zone.name.clone();
                let dnssec = dnssec.clone();
                let resolvers = config.resolvers.clone();
                self.asking.spawn(async move {
                    let says = ask_parent(&name, &dnssec, resolvers).await;
                    (name, says)
                });
            }
        }
    }

    /// Logs new keys, key state changes, and each new problem once.
    fn log_changes(&mut self, mut result: ZoneResult) -> ZoneResult {
        let zone = result.view.zone.clone();
        for (tag, role) in &result.made {
            info!(
                event = "dnssec.key_made",
                %zone,
                tag,
                %role,
                "{zone} has a new key: {role} {tag}"
            );
        }

        for KeyTransition { tag, role, to } in &result.turns {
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

        if let (Some(ring), Some(keys)) = (result.ring.take(), &result.keys) {
            self.read.insert(zone.clone(), (ring, Arc::clone(keys)));
        }

        let differs = match &result.view.parent {
            ParentView::Differs { why, .. } => Some(why.clone()),
            _ => None,
        };
        let trouble = result.view.trouble.clone().or(differs);
        match (&trouble, self.troubles.get(&zone)) {
            (Some(why), before) if before != Some(why) => match result.view.trouble {
                Some(_) => error!(event = "dnssec.keys_stuck", %zone, "{zone}: {why}"),
                None => warn!(event = "dnssec.parent_differs", %zone, "{why}"),
            },
            (None, Some(_)) => {
                info!(
                    event = "dnssec.keys_well",
                    %zone,
                    "the keys of {zone} have no problem any more"
                );
            }
            _ => {}
        }

        match trouble {
            Some(why) => drop(self.troubles.insert(zone, why)),
            None => drop(self.troubles.remove(&zone)),
        }

        result
    }
}

/// One zone's work in one round; runs on a thread that may block on disks.
struct ZoneTask {
    zone: Name,
    dnssec: Dnssec,
    in_force: Option<Arc<ZoneKeys>>,
    says: Option<(ParentDsSets, Timestamp)>,
    read: Option<(KeyRing, Arc<ZoneKeys>)>,
    moves: bool,
    /// All other sites serve the keys that are in force here.
    is_everywhere: bool,
    config: Arc<Config>,
    /// What the sites share about the keys; `None` if they share none.
    sharing: Option<Sharing>,
    now: Now,
}

impl ZoneTask {
    fn run(self) -> ZoneResult {
        let sync = || {
            self.sharing
                .as_ref()
                .map_or(Ok(None), |sharing| sharing.sync(&self.zone, &self.dnssec))
        };
        let result = sync().and_then(|offer| {
            let moved = self.advance(offer.is_none())?;
            // A step is shared at once.
            Ok((moved, if self.moves { sync()? } else { offer }))
        });
        let result = result.and_then(|(moved, offer)| Ok((self.keys(&moved.ring)?, moved, offer)));
        let wall = self.now.wall;
        match result {
            Ok((keys, SteppedKeys { made, turns, ring }, offer)) => {
                let mut view = ZoneKeysView::of(&self.zone, &ring, &self.dnssec.policy, wall);
                if let Some((says, at)) = &self.says {
                    let entries: Vec<&SigningKey> =
                        keys.key_signers().iter().map(AsRef::as_ref).collect();
                    view.parent = says.compare(&self.zone, &ring, &entries, *at);
                }

                ZoneResult {
                    view,
                    keys: Some(keys),
                    ring: Some(ring),
                    made,
                    turns,
                    offer,
                }
            }
            // Keep the keys that are served now.
            Err(why) => {
                let ring = self.read.map_or_else(KeyRing::new, |(ring, _)| ring);
                let mut view = ZoneKeysView::of(&self.zone, &ring, &self.dnssec.policy, wall);
                view.trouble = Some(why);
                let made = Vec::new();
                let turns = Vec::new();
                ZoneResult {
                    view,
                    keys: self.in_force,
                    ring: None,
                    made,
                    turns,
                    offer: None,
                }
            }
        }
    }

    /// `is_shared`: the store has the keys in the directory. Sites of earlier releases are assumed
    /// to serve those.
    fn advance(&self, is_shared: bool) -> Result<SteppedKeys, String> {
        // Peek before locking, because locking creates the directory.
        match KeyDirectory::peek(&self.dnssec.directory)?.filter(|ring| !ring.keys.is_empty()) {
            Some(ring) if !self.moves => {
                return Ok(SteppedKeys {
                    made: Vec::new(),
                    turns: Vec::new(),
                    ring,
                });
            }
            Some(_) => {}
            None if self.in_force.is_some() => {
                return Err(sys::lost_keys(&self.zone, &self.dnssec.directory));
            }
            None if self.moves && sys::may_make_first_keys(&self.config, &self.zone) => {}
            None => {
                let directory = self.dnssec.directory.display();
                return Err(format!(
                    "its queries get SERVFAIL, because {directory} has no keys: {}",
                    sys::FIND_KEYS
                ));
            }
        }

        let directory = KeyDirectory::lock(&self.dnssec.directory)?;
        let before = directory.ring()?;
        let mut ring = before.clone();
        let mut turns = Vec::new();
        let wall = self.now.wall;
        let is_served = |keys: &ZoneKeys| self.in_force.as_deref() == Some(keys);
        if !ring.in_force && is_shared && self.is_everywhere && is_served(&*self.keys(&ring)?) {
            ring.put_in_force(wall);
        }

        // Only answers from all servers of the parent (`all`) prove that a DS record is seen or
        // gone everywhere; one resolver's answer does not.
        if let Some((says, _)) = self.says.as_ref().filter(|(says, _)| says.all) {
            if let Some(record) = ring.awaits_ds().cloned() {
                let key = sys::signing_key(&self.dnssec.directory, &record)?;
                if says.all_name(&self.zone, &key) {
                    turns = ring
                        .ds_seen(record.tag, wall)
                        .map_err(|why| why.to_string())?;
                }
            }

            let waits = ring.unsign.is_some_and(|unsign| unsign.ds_gone.is_none());
            if waits && says.all_are_without() {
                ring.ds_gone(wall).map_err(|why| why.to_string())?;
            }
        }

        if ring != before {
            directory.save(&ring)?;
        }

        let mut moved = sys::step_keys(&directory, &self.dnssec.policy, wall)?;
        turns.append(&mut moved.turns);
        Ok(SteppedKeys { turns, ..moved })
    }

    /// The keys to sign with; read from disk only if the key ring has changed.
    fn keys(&self, ring: &KeyRing) -> Result<Arc<ZoneKeys>, String> {
        match &self.read {
            Some((read, keys)) if read == ring => Ok(Arc::clone(keys)),
            _ => sys::zone_keys(&self.zone, &self.dnssec, ring).map(Arc::new),
        }
    }
}
