//! The life cycle of a zone's keys: which are published, which sign, and what each waits for.
//!
//! ```text
//!            in the zone       caches know it      KSK, CSK: the parent      caches forgot what
//!            ┌───────────┐     keys_known()        points at it (ds_seen)    it signed, or the DS
//!            │           ▼           │             ZSK: at once              that named it
//!       generated ──► published ──► ready ───────► active ──► retired ──────────► removed ──► gone
//!                                                    │  a successor    data_known(),    30 days
//!                                                    │  is active      ds_known()
//!   DNSKEY                 ●            ●            ●          ●
//!   signs DNSKEY (K, C)    ●            ●            ●          ●
//!   signs data (Z, C)      ○            ○            ●                 ○ only where none is active: a
//!   CDS, CDNSKEY (K, C)                 ●            ○                   zone's first key
//! ```
//! A zone-signing key is published before it signs (pre-publication, RFC 7583 §3.2.1), and stays
//! until its signatures have left all caches. A key that the parent points at is published, and
//! signs the DNSKEY set together with its predecessor (double-KSK, §3.3.1). The parent is asked to
//! point at it, by CDS and CDNSKEY (RFC 7344), only when all caches know it. The predecessor
//! retires only when the new DS record is seen at the parent. A combined key does both at once.
//! Before the parent is asked for a zone's first key, unsigned answers must have left all caches.
//!
//! Waits begin when a change is *in force*, which means that all sites serve it: if a daemon is
//! killed between writing a change and serving it, the wait begins when it is served. While a
//! change is not in force, nothing else changes.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::{
    KEPT_AFTER_REMOVAL, KeyPolicy, KeyRecord, KeyRefusal, KeyState, KeyTransition, KeyUse, KeyWait,
    Role, SigningKey, Timing, Unsign, WaitFor, ZoneKeys, ZoneKeysError,
};

/// All keys of a zone, and their states.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyRing {
    /// The keys, in the order in which they were made.
    pub keys: Vec<KeyRecord>,
    /// Set while the zone is being unsigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsign: Option<Unsign>,
    /// The timing of the configuration that was last applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<Timing>,
    /// The longer timing of earlier configurations, and until when it applies. Records served with
    /// a longer TTL are still cached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<(Timing, Timestamp)>,
    /// Whether the zone is served with everything above.
    #[serde(default)]
    pub in_force: bool,
}

impl KeyRing {
    /// No keys yet.
    pub fn new() -> Self {
        Self {
            keys: Vec::new(),
            unsign: None,
            timing: None,
            before: None,
            in_force: true,
        }
    }

    /// The effective timing. It includes longer earlier values while records served under them may
    /// still be cached.
    pub fn timing(&self, policy: &KeyPolicy, now: Timestamp) -> Timing {
        let mut timing = policy.timing;
        if let Some(kept) = self.timing {
            timing = timing.max(kept);
        }
        self.longer_before(now)
            .map_or(timing, |before| timing.max(before))
    }

    /// The longer timing of earlier configurations, while it applies. The zone is served under it
    /// until the newest change is in force.
    fn longer_before(&self, now: Timestamp) -> Option<Timing> {
        self.before
            .filter(|(_, until)| now < *until || !self.in_force)
            .map(|(before, _)| before)
    }

    /// Applies the configured timing. Shorter values take effect only after all records served
    /// under the longer values have expired from caches.
    fn keep_timing(&mut self, timing: Timing, now: Timestamp) {
        let before = self.longer_before(now);
        let Some(kept) = self.timing.filter(|kept| *kept != timing) else {
            self.timing = Some(timing);
            self.before = if before.is_some() { self.before } else { None };
            return;
        };

        let longer = before.map_or(kept, |before| before.max(kept));
        self.before = Some((longer, later(now, longer.longest())));
        self.timing = Some(timing);
        self.in_force = false;
    }

    /// Makes all changes that are due. Nothing changes while the last change is not in force.
    pub fn step(&mut self, policy: &KeyPolicy, now: Timestamp) -> Vec<KeyTransition> {
        self.keep_timing(policy.timing, now);
        if !self.in_force {
            return Vec::new();
        }

        let timing = self.timing(policy, now);
        let mut turns = Vec::new();
        for at in 0..self.keys.len() {
            let due = self.wait(at, policy, &timing).is_some_and(|wait| {
                wait.what != WaitFor::Successor && wait.until.is_some_and(|until| now >= until)
            });
            if !due {
                continue;
            }

            let next = match self.keys[at].state().0 {
                // A zone's first keys are published together: one alone would leave data unsigned.
                KeyState::Generated if !self.is_complete(policy) => continue,
                KeyState::Generated => KeyState::Published,
                KeyState::Published => KeyState::Ready,
                KeyState::Retired => KeyState::Removed,
                // Ready and active keys change when something else happens; a removed one is
                // forgotten below.
                KeyState::Ready | KeyState::Active | KeyState::Removed => continue,
            };

            self.turn(at, next, now, &mut turns);
            let zsk = self.keys[at].role == Role::Zsk;
            let first = zsk && next == KeyState::Published && !self.any_active(Role::Zsk);
            if first || (zsk && next == KeyState::Ready) {
                self.activate(at, now, &mut turns);
            }
        }

        self.keys.retain(|key| {
            let (state, since) = key.state();
            let forgotten = state == KeyState::Removed
                && !key.pending
                && now >= later(since, KEPT_AFTER_REMOVAL);
            if forgotten {
                turns.push(KeyTransition {
                    tag: key.tag,
                    role: key.role,
                    to: None,
                });
            }

            !forgotten
        });
        turns
    }

    /// Records that the zone is served with all changes, which starts the waiting periods.
    pub fn put_in_force(&mut self, now: Timestamp) {
        for key in self.keys.iter_mut().filter(|key| key.pending) {
            let (state, since) = key.state();
            key.enter(state, since.max(now));
            key.pending = false;
        }

        // Until this moment caches may have fetched answers that were served under the earlier
        // times.
        if !self.in_force
            && let Some((before, until)) = self.before.as_mut()
        {
            *until = later(now, before.longest());
        }

        self.in_force = true;
    }

    fn turn(&mut self, at: usize, to: KeyState, now: Timestamp, turns: &mut Vec<KeyTransition>) {
        let key = &mut self.keys[at];
        key.enter(to, now);
        turns.push(KeyTransition {
            tag: key.tag,
            role: key.role,
            to: Some(to),
        });
        self.in_force = false;
    }

    /// Puts a key into use; other keys of its role that are active or ready retire.
    fn activate(&mut self, at: usize, now: Timestamp, turns: &mut Vec<KeyTransition>) {
        let role = self.keys[at].role;
        for other in 0..self.keys.len() {
            let rival = matches!(
                self.keys[other].state().0,
                KeyState::Ready | KeyState::Active
            );
            if other != at && self.keys[other].role == role && rival {
                self.turn(other, KeyState::Retired, now, turns);
            }
        }

        if self.keys[at].life.ready.is_none() {
            self.keys[at].life.ready = Some(now);
        }

        self.turn(at, KeyState::Active, now, turns);
    }

    /// Whether there is a key for each role.
    fn is_complete(&self, policy: &KeyPolicy) -> bool {
        let of_role = |role| {
            self.keys
                .iter()
                .any(|key| key.role == role && key.state().0 < KeyState::Retired)
        };
        policy.layout.roles().iter().all(|role| of_role(*role))
    }

    fn any_active(&self, role: Role) -> bool {
        self.keys
            .iter()
            .any(|key| key.role == role && key.is(KeyState::Active))
    }

    /// What a key waits for.
    pub fn wait_of(&self, tag: u16, policy: &KeyPolicy, now: Timestamp) -> Option<KeyWait> {
        let at = self.keys.iter().position(|key| key.tag == tag)?;
        self.wait(at, policy, &self.timing(policy, now))
    }

    fn wait(&self, at: usize, policy: &KeyPolicy, timing: &Timing) -> Option<KeyWait> {
        let key = &self.keys[at];
        let (state, since) = key.state();
        if key.pending {
            return Some(KeyWait {
                what: WaitFor::Service,
                until: None,
            });
        }

        let wait = |what, span| {
            Some(KeyWait {
                what,
                until: Some(later(since, span)),
            })
        };
        match state {
            KeyState::Generated => wait(WaitFor::Service, Duration::ZERO),
            KeyState::Published => {
                // Before a zone's first key nothing was signed: caches must forget that as well.
                let first = key.role.is_entry() && !self.was_entered_before(at);
                let data = if first {
                    timing.data_known()
                } else {
                    Duration::ZERO
                };
                wait(WaitFor::Caches, timing.keys_known().max(data))
            }
            KeyState::Ready => Some(KeyWait {
                what: WaitFor::Parent,
                until: None,
            }),
            KeyState::Active => {
                let lifetime = policy.lifetimes.of(key.role)?;
                wait(
                    WaitFor::Successor,
                    lifetime.saturating_sub(timing.keys_known()),
                )
            }
            KeyState::Retired => {
                let data = if key.role.signs_zone() {
                    timing.data_known()
                } else {
                    Duration::ZERO
                };
                let ds = if key.role.is_entry() {
                    timing.ds_known()
                } else {
                    Duration::ZERO
                };
                wait(WaitFor::Oblivion, data.max(ds))
            }
            KeyState::Removed => wait(WaitFor::Deletion, KEPT_AFTER_REMOVAL),
        }
    }

    /// Whether the parent has pointed at another key that is still in the zone, so that the zone
    /// was signed before.
    fn was_entered_before(&self, at: usize) -> bool {
        let before = |key: &KeyRecord| {
            key.role.is_entry() && key.life.active.is_some() && !key.is(KeyState::Removed)
        };
        self.keys
            .iter()
            .enumerate()
            .any(|(other, key)| other != at && before(key))
    }

    /// A role that needs a new key now: it has none, or the active one nears the end of its
    /// lifetime.
    pub fn wants(&self, policy: &KeyPolicy, now: Timestamp) -> Option<Role> {
        let timing = self.timing(policy, now);
        policy.layout.roles().iter().copied().find(|role| {
            let of_role = |at: &usize| self.keys[*at].role == *role;
            let coming = (0..self.keys.len())
                .filter(of_role)
                .any(|at| self.keys[at].state().0 < KeyState::Active);
            let active = (0..self.keys.len())
                .filter(of_role)
                .find(|at| self.keys[*at].is(KeyState::Active));
            match active {
                _ if coming => false,
                None => true,
                Some(_) if self.unsign.is_some() => false,
                Some(at) => self.wait(at, policy, &timing).is_some_and(|wait| {
                    wait.what == WaitFor::Successor && wait.until.is_some_and(|until| now >= until)
                }),
            }
        })
    }

    /// Whether the active key of a role can be replaced now.
    ///
    /// # Errors
    /// The zone is being unsigned, a rollover is in progress, or the role has no active key.
    pub fn can_roll(&self, role: Role) -> Result<(), KeyRefusal> {
        if self.unsign.is_some() {
            return Err(KeyRefusal::Unsigning);
        }

        let of_role = || self.keys.iter().filter(move |key| key.role == role);
        if let Some(coming) = of_role().find(|key| key.state().0 < KeyState::Active) {
            let active = self.any_active(role);
            return Err(if active {
                KeyRefusal::UnderWay(coming.tag)
            } else {
                KeyRefusal::NothingToRoll(role)
            });
        }

        if self.any_active(role) {
            Ok(())
        } else {
            Err(KeyRefusal::NothingToRoll(role))
        }
    }

    /// Records that the parent has the key's DS record, as reported by all its servers or confirmed
    /// by an operator.
    ///
    /// # Errors
    /// The key cannot have a DS record, or must not have one yet.
    pub fn ds_seen(&mut self, tag: u16, now: Timestamp) -> Result<Vec<KeyTransition>, KeyRefusal> {
        let at = self
            .keys
            .iter()
            .position(|key| key.tag == tag)
            .ok_or(KeyRefusal::NoSuchKey(tag))?;
        let key = &self.keys[at];
        if !key.role.is_entry() {
            return Err(KeyRefusal::NoEntry(tag));
        }
        if self.unsign.is_some() {
            return Err(KeyRefusal::Unsigning);
        }

        match key.state().0 {
            KeyState::Ready if key.pending => Err(KeyRefusal::NotInForce(tag)),
            KeyState::Ready => {
                let mut turns = Vec::new();
                self.activate(at, now, &mut turns);
                Ok(turns)
            }
            // This is known already.
            KeyState::Active => Ok(Vec::new()),
            state => Err(KeyRefusal::NotReady(tag, state)),
        }
    }

    /// The key whose DS is expected at the parent.
    pub fn awaits_ds(&self) -> Option<&KeyRecord> {
        self.keys
            .iter()
            .find(|key| key.is(KeyState::Ready) && key.role.is_entry() && !key.pending)
    }

    /// The keys that the parent should point at.
    pub fn entries(&self) -> impl Iterator<Item = &KeyRecord> {
        let coming = self
            .keys
            .iter()
            .any(|key| key.role.is_entry() && key.is(KeyState::Ready));
        let wanted = if coming {
            KeyState::Ready
        } else {
            KeyState::Active
        };
        self.keys
            .iter()
            .filter(move |key| key.role.is_entry() && key.is(wanted))
    }

    /// Whether a key signs the zone's data.
    pub fn signs_zone(&self, tag: u16) -> bool {
        let signer = |key: &&KeyRecord| key.role.signs_zone();
        let active = self
            .keys
            .iter()
            .filter(signer)
            .find(|key| key.is(KeyState::Active));

        // A zone's first key signs from the start: no resolver relies on it yet. No key is active
        // after a cancelled unsigning either. A retired key must not take over then, because its
        // removal would not wait for its signatures.
        let published = self
            .keys
            .iter()
            .filter(signer)
            .filter(|key| key.state().0.is_published());
        let first = || published.min_by_key(|key| key.is(KeyState::Retired));
        active.or_else(first).is_some_and(|key| key.tag == tag)
    }

    /// The keys that are in the zone, and what each is used for, as a signer takes them.
    ///
    /// # Errors
    /// No key signs, or `find` does not find one.
    pub fn zone_keys(
        &self,
        zone: &Name,
        policy: &KeyPolicy,
        find: impl Fn(&KeyRecord) -> Option<Arc<SigningKey>>,
    ) -> Result<ZoneKeys, ZoneKeysError> {
        let mut uses = Vec::new();
        for record in self.keys.iter().filter(|key| key.state().0.is_published()) {
            uses.push(KeyUse {
                key: find(record).ok_or(ZoneKeysError::Missing(record.tag))?,
                published: true,
                signs_keys: record.role.is_entry(),
                signs_zone: self.signs_zone(record.tag),
                for_parent: self.entries().any(|entry| entry.tag == record.tag),
            });
        }

        let ttl = u32::try_from(policy.timing.dnskey_ttl.as_secs()).unwrap_or(u32::MAX);
        ZoneKeys::new(
            zone.clone(),
            &uses,
            self.unsign.is_some(),
            ttl,
            policy.signatures,
        )
    }

    /// Begins the return to an unsigned zone: the parent is asked to remove the zone's DS.
    ///
    /// # Errors
    /// The zone is already being unsigned.
    pub fn unsign(&mut self, now: Timestamp) -> Result<(), KeyRefusal> {
        if self.unsign.is_some() {
            return Err(KeyRefusal::Unsigning);
        }

        self.unsign = Some(Unsign {
            asked: now,
            ds_gone: None,
        });
        self.in_force = false;
        Ok(())
    }

    /// Records that the parent has removed the zone's DS.
    ///
    /// # Errors
    /// The zone is not being unsigned.
    pub fn ds_gone(&mut self, now: Timestamp) -> Result<(), KeyRefusal> {
        let unsign = self.unsign.as_mut().ok_or(KeyRefusal::NotUnsigning)?;
        unsign.ds_gone.get_or_insert(now);
        Ok(())
    }

    /// Cancels unsigning. If the parent has removed the DS, it is asked for a new one.
    ///
    /// # Errors
    /// The zone is not being unsigned.
    pub fn stay_signed(&mut self) -> Result<(), KeyRefusal> {
        let unsign = self.unsign.take().ok_or(KeyRefusal::NotUnsigning)?;
        if unsign.ds_gone.is_some() {
            for key in self
                .keys
                .iter_mut()
                .filter(|key| key.role.is_entry() && key.is(KeyState::Active))
            {
                key.life.active = None;
            }
        }

        self.in_force = false;
        Ok(())
    }

    /// Whether the parent may have a DS record for a published key. The parent is asked for one
    /// once a key is ready.
    pub fn is_entered(&self) -> bool {
        let was_offered_to_parent =
            |key: &KeyRecord| key.role.is_entry() && key.life.ready.is_some();
        self.keys
            .iter()
            .any(|key| was_offered_to_parent(key) && key.state().0.is_published())
    }

    /// Resets published keys without a DS record at the parent, so that their waiting periods
    /// restart. Returns false if there are no such keys.
    pub fn restart_waits(&mut self) -> bool {
        let in_zone = self.keys.iter().any(|key| key.state().0.is_published());
        let forgotten = self.unsign.is_some_and(|unsign| unsign.ds_gone.is_some());
        if !in_zone || (self.is_entered() && !forgotten) {
            return false;
        }

        for key in self
            .keys
            .iter_mut()
            .filter(|key| key.state().0 < KeyState::Retired)
        {
            *key = KeyRecord::new(key.tag, key.algorithm, key.role, key.life.generated);
        }

        self.unsign = None;
        self.in_force = true;
        true
    }

    /// When the zone may be served without signatures; `None` while that is not known.
    pub fn free_at(&self, policy: &KeyPolicy, now: Timestamp) -> Option<Timestamp> {
        Some(later(
            self.unsign?.ds_gone?,
            self.timing(policy, now).ds_known(),
        ))
    }
}

impl Default for KeyRing {
    fn default() -> Self {
        Self::new()
    }
}

fn later(at: Timestamp, span: Duration) -> Timestamp {
    at.saturating_add(span).unwrap_or(Timestamp::MAX)
}
