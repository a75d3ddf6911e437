//! The work on one zone's key directory in one round.

use std::sync::Arc;

use pointsman_base::{Now, Timestamp};
use pointsman_config::{Config, Dnssec};
use pointsman_sign::{
    KeyRing, KeyTransition, ParentDsSets, Role, SigningKey, ZoneKeys, ZoneKeysView,
};
use pointsman_sys::{self as sys, KeyDirectory, SteppedKeys};
use pointsman_wire::Name;

use crate::shared_keys::{Offer, Sharing};

/// The DS records that a zone's parent has returned.
#[derive(Clone)]
pub(super) struct ParentAnswer {
    pub ds_sets: ParentDsSets,
    pub received_at: Timestamp,
}

/// The keys that were read from disk for a key ring.
#[derive(Clone)]
pub(super) struct CachedKeys {
    ring: KeyRing,
    keys: Arc<ZoneKeys>,
}

/// One zone's work in one round. It runs on a thread that may block on disks.
pub(super) struct ZoneTask {
    pub zone: Name,
    pub dnssec: Dnssec,
    /// The keys that this site serves.
    pub in_force: Option<Arc<ZoneKeys>>,
    pub parent_answer: Option<ParentAnswer>,
    pub cached_keys: Option<CachedKeys>,
    /// Whether this site makes new keys and takes the steps of rollovers.
    pub may_advance: bool,
    /// Whether all other sites serve the keys that are in force here.
    pub is_served_everywhere: bool,
    pub config: Arc<Config>,
    /// What the sites share about the keys; `None` if they share none.
    pub sharing: Option<Sharing>,
    pub now: Now,
}

/// Result of one round for one zone.
pub(super) struct ZoneResult {
    pub view: ZoneKeysView,
    /// The keys to sign with.
    pub keys: Option<Arc<ZoneKeys>>,
    /// `None` after an error.
    pub keys_to_cache: Option<CachedKeys>,
    /// The tag and the role of each new key.
    pub generated: Vec<(u16, Role)>,
    pub transitions: Vec<KeyTransition>,
    /// The zone's keys, if they are newer than those in the shared store.
    pub offer: Option<Offer>,
}

impl ZoneTask {
    /// Synchronises and advances the keys. After an error, the zone keeps the keys that are served.
    pub fn run(self) -> ZoneResult {
        let why = match self.try_run() {
            Ok(result) => return result,
            Err(why) => why,
        };

        let ring = self
            .cached_keys
            .map_or_else(KeyRing::new, |cached| cached.ring);
        let mut view = ZoneKeysView::of(&self.zone, &ring, &self.dnssec.policy, self.now.wall);
        view.trouble = Some(why);
        ZoneResult {
            view,
            keys: self.in_force,
            keys_to_cache: None,
            generated: Vec::new(),
            transitions: Vec::new(),
            offer: None,
        }
    }

    fn try_run(&self) -> Result<ZoneResult, String> {
        let mut offer = self.sync_with_store()?;
        let SteppedKeys { made, turns, ring } = self.advance(offer.is_none())?;
        if self.may_advance {
            // Share a step at once, instead of in the next round.
            offer = self.sync_with_store()?;
        }

        let keys = self.keys_of(&ring)?;
        let mut view = ZoneKeysView::of(&self.zone, &ring, &self.dnssec.policy, self.now.wall);
        if let Some(answer) = &self.parent_answer {
            let key_signers: Vec<&SigningKey> =
                keys.key_signers().iter().map(AsRef::as_ref).collect();
            view.parent =
                answer
                    .ds_sets
                    .compare(&self.zone, &ring, &key_signers, answer.received_at);
        }

        Ok(ZoneResult {
            view,
            keys: Some(Arc::clone(&keys)),
            keys_to_cache: Some(CachedKeys { ring, keys }),
            generated: made,
            transitions: turns,
            offer,
        })
    }

    fn sync_with_store(&self) -> Result<Option<Offer>, String> {
        match &self.sharing {
            Some(sharing) => sharing.sync(&self.zone, &self.dnssec),
            None => Ok(None),
        }
    }

    /// Takes the steps that are due, if this site may, and returns the key ring afterwards.
    /// `is_shared` says whether the shared store has the keys that are in the directory.
    fn advance(&self, is_shared: bool) -> Result<SteppedKeys, String> {
        // Peek before locking, because locking creates the directory.
        match KeyDirectory::peek(&self.dnssec.directory)?.filter(|ring| !ring.keys.is_empty()) {
            Some(ring) if !self.may_advance => {
                return Ok(SteppedKeys {
                    made: Vec::new(),
                    turns: Vec::new(),
                    ring,
                });
            }
            Some(_) => {}
            None => self.ensure_may_make_first_keys()?,
        }

        let directory = KeyDirectory::lock(&self.dnssec.directory)?;
        let before = directory.ring()?;
        let mut ring = before.clone();

        // The keys are in force once all sites serve them. Sites of earlier releases are assumed to
        // serve the keys in the store, so the store must have these keys too.
        if !ring.in_force && is_shared && self.is_served_everywhere && self.is_served_here(&ring)? {
            ring.put_in_force(self.now.wall);
        }
        let mut transitions = self.apply_parent_answer(&mut ring)?;
        if ring != before {
            directory.save(&ring)?;
        }

        let mut stepped = sys::step_keys(&directory, &self.dnssec.policy, self.now.wall)?;
        transitions.append(&mut stepped.turns);
        Ok(SteppedKeys {
            turns: transitions,
            ..stepped
        })
    }

    /// Fails unless a zone whose directory has no keys may get new ones. New keys would break a
    /// zone that has keys elsewhere.
    fn ensure_may_make_first_keys(&self) -> Result<(), String> {
        if self.in_force.is_some() {
            return Err(sys::lost_keys(&self.zone, &self.dnssec.directory));
        }
        if self.may_advance && sys::may_make_first_keys(&self.config, &self.zone) {
            return Ok(());
        }

        let directory = self.dnssec.directory.display();
        Err(format!(
            "its queries get SERVFAIL, because {directory} has no keys: {}",
            sys::FIND_KEYS
        ))
    }

    fn is_served_here(&self, ring: &KeyRing) -> Result<bool, String> {
        let keys = self.keys_of(ring)?;
        Ok(self.in_force.as_deref() == Some(&*keys))
    }

    /// Records that the parent has the DS record that a new key waits for, or has removed the DS
    /// records of a zone that is to become unsigned.
    fn apply_parent_answer(&self, ring: &mut KeyRing) -> Result<Vec<KeyTransition>, String> {
        // Only answers from all servers of the parent prove that a DS record is present or gone
        // everywhere. One resolver's answer does not.
        let ds_sets = match &self.parent_answer {
            Some(answer) if answer.ds_sets.all => &answer.ds_sets,
            _ => return Ok(Vec::new()),
        };

        let mut transitions = Vec::new();
        if let Some(record) = ring.awaits_ds().cloned() {
            let key = sys::signing_key(&self.dnssec.directory, &record)?;
            if ds_sets.all_name(&self.zone, &key) {
                transitions = ring
                    .ds_seen(record.tag, self.now.wall)
                    .map_err(|why| why.to_string())?;
            }
        }

        let awaits_removal = ring.unsign.is_some_and(|unsign| unsign.ds_gone.is_none());
        if awaits_removal && ds_sets.all_are_without() {
            ring.ds_gone(self.now.wall).map_err(|why| why.to_string())?;
        }

        Ok(transitions)
    }

    /// The keys to sign with. They are read from disk only if the key ring has changed.
    fn keys_of(&self, ring: &KeyRing) -> Result<Arc<ZoneKeys>, String> {
        match &self.cached_keys {
            Some(cached) if cached.ring == *ring => Ok(Arc::clone(&cached.keys)),
            _ => sys::zone_keys(&self.zone, &self.dnssec, ring).map(Arc::new),
        }
    }
}
