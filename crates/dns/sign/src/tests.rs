//! Key rollovers, checked by validators: whatever is served, whenever the process dies, and however
//! slow caches and parents are, everything in caches must validate with everything else.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Timestamp;
use proptest::prelude::*;

use super::*;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + seconds).unwrap()
}

fn policy(layout: Layout, timing: Timing) -> KeyPolicy {
    KeyPolicy {
        layout,
        timing,
        ..KeyPolicy::default()
    }
}

fn seconds(span: u64) -> Duration {
    Duration::from_secs(span)
}

/// Makes the changes that are due, and puts them in force as the daemon does.
fn settle(ring: &mut KeyRing, policy: &KeyPolicy, now: Timestamp) -> Vec<KeyTransition> {
    let turns = ring.step(policy, now);
    ring.put_in_force(now);
    turns
}

fn record(tag: u16, role: Role, now: Timestamp) -> KeyRecord {
    KeyRecord::new(tag, Algorithm::default(), role, now)
}

fn states(ring: &KeyRing) -> Vec<(u16, KeyState)> {
    ring.keys
        .iter()
        .map(|key| (key.tag, key.state().0))
        .collect()
}

#[test]
fn a_combined_key_comes_and_goes() {
    let timing = Timing::default();
    let policy = policy(Layout::Csk, timing);
    let hour = 3600;
    let mut ring = KeyRing::new();
    assert_eq!(ring.wants(&policy, at(0)), Some(Role::Csk));
    ring.keys.push(record(1, Role::Csk, at(0)));
    assert_eq!(ring.wants(&policy, at(0)), None);
    settle(&mut ring, &policy, at(0));
    assert_eq!(states(&ring), [(1, KeyState::Published)]);
    assert!(
        ring.signs_zone(1),
        "a zone's first key signs from the start"
    );
    assert_eq!(
        ring.entries().count(),
        0,
        "unsigned answers are still in caches"
    );
    assert_eq!(
        ring.ds_seen(1, at(1)),
        Err(KeyRefusal::NotReady(1, KeyState::Published))
    );
    assert_eq!(
        ring.can_roll(Role::Csk),
        Err(KeyRefusal::NothingToRoll(Role::Csk))
    );

    // A TTL of one day, five minutes of propagation, and an hour as a margin.
    let known = 25 * hour + 300;
    settle(&mut ring, &policy, at(known - 1));
    assert_eq!(states(&ring), [(1, KeyState::Published)]);
    ring.step(&policy, at(known));
    assert_eq!(
        ring.ds_seen(1, at(known)),
        Err(KeyRefusal::NotInForce(1)),
        "not answered with yet"
    );
    ring.put_in_force(at(known));
    assert_eq!(states(&ring), [(1, KeyState::Ready)]);
    assert_eq!(ring.entries().map(|key| key.tag).collect::<Vec<_>>(), [1]);
    let waits = KeyWait {
        what: WaitFor::Parent,
        until: None,
    };
    assert_eq!(ring.wait_of(1, &policy, at(known)), Some(waits));
    ring.ds_seen(1, at(known + 5)).unwrap();
    ring.put_in_force(at(known + 5));
    assert_eq!(states(&ring), [(1, KeyState::Active)]);

    // Its successor: caches know it after a TTL of one hour, then the parent must point at it.
    let start = known + 1000;
    ring.can_roll(Role::Csk).unwrap();
    ring.keys.push(record(2, Role::Csk, at(start)));
    assert_eq!(ring.can_roll(Role::Csk), Err(KeyRefusal::UnderWay(2)));
    settle(&mut ring, &policy, at(start));
    settle(&mut ring, &policy, at(start + 2 * hour + 299));
    assert_eq!(
        states(&ring),
        [(1, KeyState::Active), (2, KeyState::Published)]
    );
    let wanted = |ring: &KeyRing| ring.entries().map(|key| key.tag).collect::<Vec<_>>();
    assert_eq!(wanted(&ring), [1], "the parent is asked for what it has");
    let ready = start + 2 * hour + 300;
    settle(&mut ring, &policy, at(ready));
    assert_eq!(states(&ring), [(1, KeyState::Active), (2, KeyState::Ready)]);
    assert!(ring.signs_zone(1) && !ring.signs_zone(2));
    assert_eq!(ring.entries().map(|key| key.tag).collect::<Vec<_>>(), [2]);
    assert_eq!(ring.awaits_ds().map(|key| key.tag), Some(2));
    ring.ds_seen(2, at(ready + 10)).unwrap();
    ring.put_in_force(at(ready + 10));
    assert_eq!(
        states(&ring),
        [(1, KeyState::Retired), (2, KeyState::Active)]
    );
    assert!(ring.signs_zone(2) && !ring.signs_zone(1));

    // The DS that named the old key: a TTL of one day, an hour of propagation, and an hour as a
    // margin.
    let gone = ready + 10 + 26 * hour;
    settle(&mut ring, &policy, at(gone - 1));
    assert_eq!(
        states(&ring),
        [(1, KeyState::Retired), (2, KeyState::Active)]
    );
    settle(&mut ring, &policy, at(gone));
    assert_eq!(
        states(&ring),
        [(1, KeyState::Removed), (2, KeyState::Active)]
    );
    let month = KEPT_AFTER_REMOVAL.as_secs() as i64;
    let turns = settle(&mut ring, &policy, at(gone + month));
    assert_eq!(
        turns,
        [KeyTransition {
            tag: 1,
            role: Role::Csk,
            to: None
        }]
    );
    assert_eq!(states(&ring), [(2, KeyState::Active)]);
}

#[test]
fn a_zone_signing_key_rolls_at_the_end_of_its_lifetime() {
    let mut policy = policy(Layout::KskZsk, Timing::default());
    policy.lifetimes.zsk = Some(seconds(90 * 24 * 3600));
    let mut ring = KeyRing::new();
    assert_eq!(ring.wants(&policy, at(0)), Some(Role::Ksk));
    ring.keys.push(record(1, Role::Ksk, at(0)));
    assert_eq!(ring.wants(&policy, at(0)), Some(Role::Zsk));
    ring.keys.push(record(2, Role::Zsk, at(0)));
    settle(&mut ring, &policy, at(0));
    assert_eq!(
        states(&ring),
        [(1, KeyState::Published), (2, KeyState::Active)]
    );
    assert!(ring.signs_zone(2) && !ring.signs_zone(1));
    assert_eq!(ring.wants(&policy, at(89 * 24 * 3600)), None);

    // Early enough that its successor can take over on the day.
    let early = 90 * 24 * 3600 - (2 * 3600 + 300);
    assert_eq!(ring.wants(&policy, at(early - 1)), None);
    assert_eq!(ring.wants(&policy, at(early)), Some(Role::Zsk));
    ring.keys.push(record(3, Role::Zsk, at(early)));
    settle(&mut ring, &policy, at(early));
    assert_eq!(ring.ds_seen(3, at(early)), Err(KeyRefusal::NoEntry(3)));
    assert!(ring.signs_zone(2) && !ring.signs_zone(3));
    settle(&mut ring, &policy, at(90 * 24 * 3600));
    let states = states(&ring);
    assert_eq!(states[1..], [(2, KeyState::Retired), (3, KeyState::Active)]);
}

#[test]
fn waits_begin_when_a_change_is_served() {
    let policy = policy(Layout::Csk, Timing::default());
    let mut ring = KeyRing::new();
    ring.keys.push(record(1, Role::Csk, at(0)));
    ring.step(&policy, at(0));

    // The daemon is killed before it serves the change, and is down for a year.
    let year = 365 * 24 * 3600;
    let mut ring: KeyRing = serde_json::from_str(&serde_json::to_string(&ring).unwrap()).unwrap();
    assert_eq!(ring.step(&policy, at(year)), []);
    assert_eq!(
        ring.wait_of(1, &policy, at(year)).unwrap().what,
        WaitFor::Service
    );
    ring.put_in_force(at(year));
    assert_eq!(ring.step(&policy, at(year + 3600)), []);
    assert_eq!(ring.keys[0].state(), (KeyState::Published, at(year)));

    // Nor does anything change while other times are not in force.
    let timing = Timing {
        ds_ttl: seconds(7200),
        ..policy.timing
    };
    let policy = KeyPolicy { timing, ..policy };
    assert_eq!(ring.step(&policy, at(2 * year)), []);
    assert_eq!(ring.step(&policy, at(2 * year)), []);
    ring.put_in_force(at(2 * year));
    assert_eq!(ring.step(&policy, at(2 * year)).len(), 1);
}

#[test]
fn the_way_back_to_unsigned() {
    let mut policy = policy(Layout::Csk, Timing::default());
    policy.lifetimes.csk = Some(seconds(1_000_000));
    let mut ring = KeyRing::new();
    ring.keys.push(record(1, Role::Csk, at(0)));
    settle(&mut ring, &policy, at(0));
    settle(&mut ring, &policy, at(200_000));
    ring.ds_seen(1, at(200_000)).unwrap();
    ring.put_in_force(at(200_000));
    assert_eq!(ring.ds_gone(at(200_001)), Err(KeyRefusal::NotUnsigning));
    assert_eq!(ring.wants(&policy, at(2_000_000)), Some(Role::Csk));
    ring.unsign(at(200_001)).unwrap();
    ring.put_in_force(at(200_001));

    // A key that is to be forgotten has no successor, and a DS for it is no longer accepted.
    assert_eq!(ring.wants(&policy, at(2_000_000)), None);
    assert_eq!(ring.ds_seen(1, at(200_002)), Err(KeyRefusal::Unsigning));
    assert_eq!(ring.free_at(&policy, at(300_000)), None);
    ring.ds_gone(at(300_000)).unwrap();
    assert_eq!(
        ring.free_at(&policy, at(300_000)),
        Some(at(300_000 + 26 * 3600))
    );
    assert_eq!(ring.can_roll(Role::Csk), Err(KeyRefusal::Unsigning));

    // The zone was served without signatures meanwhile: caches must forget that before the parent
    // is asked for a DS.
    let mut later = ring.clone();
    assert!(later.restart_waits());
    later.step(&policy, at(500_000));
    later.put_in_force(at(500_000));
    assert_eq!(later.step(&policy, at(500_001)), []);
    assert_eq!(states(&later), [(1, KeyState::Published)]);
    assert!(later.signs_zone(1));

    // The operator keeps the zone signed after all: the parent must be asked again.
    ring.stay_signed().unwrap();
    assert!(
        !ring.clone().restart_waits(),
        "keys that a parent may know are kept"
    );
    assert_eq!(states(&ring), [(1, KeyState::Ready)]);
    assert!(ring.signs_zone(1));
}

// ── validators ──

/// What was served from one moment on, and for how long caches keep it.
#[derive(Debug, Clone)]
struct Answered {
    from: i64,
    dnskeys: BTreeSet<u16>,
    key_signers: BTreeSet<u16>,
    data_signers: BTreeSet<u16>,
    dnskey_ttl: i64,
    data_ttl: i64,
}

/// What the parent answered from one moment on.
#[derive(Debug, Clone)]
struct Delegated {
    from: i64,
    ds: BTreeSet<u16>,
}

/// The zone, its parent, and the process that serves it.
struct World {
    rng: fastrand::Rng,
    now: i64,
    policy: KeyPolicy,
    /// The state on disk.
    kept: KeyRing,
    /// The state in the running process; `None`: the process is dead.
    ring: Option<KeyRing>,
    answered: Vec<Answered>,
    delegated: Vec<Delegated>,
    next_tag: u16,
    /// The keys that the zone's CDS set names. `None`: there is no such set; empty: it asks to
    /// remove every DS.
    cds: Option<BTreeSet<u16>>,
    rolled: usize,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let timing = random_timing(&mut rng);
        let layout = if rng.bool() {
            Layout::Csk
        } else {
            Layout::KskZsk
        };
        let mut policy = policy(layout, timing);
        policy.lifetimes.zsk = rng.bool().then(|| seconds(rng.u64(100..2000)));
        policy.lifetimes.csk = rng.bool().then(|| seconds(rng.u64(100..2000)));

        // The zone is unsigned: a negative answer or unsigned data may be cached for as long as
        // anything.
        let unsigned = Answered {
            from: i64::MIN / 2,
            dnskeys: BTreeSet::new(),
            key_signers: BTreeSet::new(),
            data_signers: BTreeSet::new(),
            dnskey_ttl: timing.max_ttl.as_secs() as i64,
            data_ttl: timing.max_ttl.as_secs() as i64,
        };
        Self {
            rng,
            now: 0,
            policy,
            kept: KeyRing::new(),
            ring: None,
            answered: vec![unsigned],
            delegated: vec![Delegated {
                from: i64::MIN / 2,
                ds: BTreeSet::new(),
            }],
            next_tag: 1,
            cds: None,
            rolled: 0,
        }
    }

    /// One round of the daemon: load the state if it was dead, step, write, serve, write again. It
    /// may die between any two of these.
    fn daemon(&mut self) {
        let now = at(self.now);
        let mut ring = self.ring.take().unwrap_or_else(|| self.kept.clone());

        // It may die when only some of the new keys are made.
        while let Some(role) = ring.wants(&self.policy, now)
            && self.rng.u8(..) > 20
        {
            ring.keys.push(record(self.next_tag, role, now));
            self.next_tag += 1;
        }

        ring.step(&self.policy, now);
        self.commit(ring);
    }

    fn commit(&mut self, mut ring: KeyRing) {
        if self.rng.u8(..) < 20 {
            return;
        }

        self.kept = ring.clone();
        if self.rng.u8(..) < 20 {
            return;
        }

        // Signing takes time, now and then more than it should.
        self.now += self.rng.i64(0..30);
        self.serve(&ring);
        if self.rng.u8(..) < 20 {
            return;
        }

        ring.put_in_force(at(self.now));
        self.kept = ring.clone();
        self.ring = (self.rng.u8(..) > 20).then_some(ring);
    }

    fn serve(&mut self, ring: &KeyRing) {
        let those = |is: &dyn Fn(&KeyRecord) -> bool| {
            ring.keys
                .iter()
                .filter(|key| is(key))
                .map(|key| key.tag)
                .collect::<BTreeSet<_>>()
        };

        let served = Answered {
            from: self.now,
            dnskeys: those(&|key| key.state().0.is_published()),
            key_signers: those(&|key| key.state().0.is_published() && key.role.is_entry()),
            data_signers: those(&|key| ring.signs_zone(key.tag)),
            dnskey_ttl: self.policy.timing.dnskey_ttl.as_secs() as i64,
            data_ttl: self.policy.timing.max_ttl.as_secs() as i64,
        };
        self.answered.push(served);
        self.cds = match ring.unsign {
            Some(_) => Some(BTreeSet::new()),
            None => Some(ring.entries().map(|key| key.tag).collect())
                .filter(|set: &BTreeSet<_>| !set.is_empty()),
        };
    }

    /// The parent reads the CDS set, and does what it asks for.
    fn parent(&mut self) {
        if let Some(wanted) = self.cds.clone() {
            self.delegated.push(Delegated {
                from: self.now,
                ds: wanted,
            });
        }
    }

    /// An operator gives one of several orders.
    fn operator(&mut self) {
        let now = at(self.now);
        let Some(mut ring) = self.ring.clone() else {
            return;
        };

        let ds = self.delegated.last().unwrap().ds.clone();
        match self.rng.u8(0..12) {
            0..6 => {
                let Some(tag) = ring
                    .awaits_ds()
                    .map(|key| key.tag)
                    .filter(|tag| ds.contains(tag))
                else {
                    return;
                };
                if ring.ds_seen(tag, now).is_ok() {
                    self.rolled += 1;
                }
            }
            6..9 => {
                let role = *self.rng.choice(self.policy.layout.roles()).unwrap();
                if !ring.in_force || ring.can_roll(role).is_err() {
                    return;
                }
                ring.keys.push(record(self.next_tag, role, now));
                self.next_tag += 1;
            }
            9 => drop(ring.unsign(now)),
            10 => drop(ring.stay_signed()),
            _ => {
                if !ds.is_empty() || ring.ds_gone(now).is_err() {
                    return;
                }
            }
        }

        self.commit(ring);
    }

    /// Checks every combination of answers that caches may hold at each moment.
    fn validate(&self) -> Result<(), String> {
        let end = |from: Option<i64>| from.unwrap_or(i64::MAX / 2);
        let ends = |at: usize| end(self.answered.get(at + 1).map(|next| next.from));
        let spread = self.spread();
        let parent_kept =
            (self.policy.timing.ds_ttl + self.policy.timing.parent_propagation).as_secs() as i64;
        let moments = self
            .answered
            .iter()
            .map(|one| one.from)
            .chain(self.delegated.iter().map(|one| one.from));
        for moment in moments {
            let parents = self.delegated.iter().enumerate().filter(|(at, one)| {
                let until = end(self.delegated.get(at + 1).map(|next| next.from));
                one.from <= moment
                    && moment < until.saturating_add(parent_kept)
                    && !one.ds.is_empty()
            });
            for (_, parent) in parents {
                let zones = || {
                    self.answered
                        .iter()
                        .enumerate()
                        .filter(|(_, one)| one.from <= moment)
                };
                for (_, keys) in
                    zones().filter(|(at, one)| moment < ends(*at) + spread + one.dnskey_ttl)
                {
                    let entered = parent
                        .ds
                        .iter()
                        .any(|tag| keys.dnskeys.contains(tag) && keys.key_signers.contains(tag));
                    if !entered {
                        return Err(format!("at {moment}: {parent:?} does not lead to {keys:?}"));
                    }

                    for (_, data) in
                        zones().filter(|(at, one)| moment < ends(*at) + spread + one.data_ttl)
                    {
                        if data.data_signers.is_disjoint(&keys.dnskeys) {
                            return Err(format!(
                                "at {moment}: {data:?} does not validate with {keys:?}"
                            ));
                        }
                    }
                }
            }
        }

        Ok(())
    }

    fn spread(&self) -> i64 {
        self.policy.timing.propagation.as_secs() as i64
    }
}

fn random_timing(rng: &mut fastrand::Rng) -> Timing {
    let mut span = |max: u64| seconds(rng.u64(0..max));
    Timing {
        dnskey_ttl: span(100),
        max_ttl: span(200),
        propagation: seconds(7),
        ds_ttl: seconds(90),
        parent_propagation: seconds(11),
        // A safety margin would only hide bugs here.
        safety: Duration::ZERO,
    }
}

/// Runs one world from a seed for some rounds; returns how many keys came into use.
fn live(seed: u64, rounds: usize) -> Result<usize, String> {
    let mut world = World::new(seed);
    for _ in 0..rounds {
        world.now += match world.rng.u8(0..10) {
            0..6 => world.rng.i64(0..40),
            6..9 => world.rng.i64(0..200),
            _ => world.rng.i64(0..2000),
        };
        match world.rng.u8(0..10) {
            0..6 => world.daemon(),
            6..8 => world.parent(),
            8 => world.operator(),
            _ => {
                // TTLs from before the first key are not recorded: `max_ttl` must cover them.
                if world.rng.u8(..) < 40 && world.kept.timing.is_some() {
                    // Another configuration with other TTLs, which the process adopts in its next
                    // round.
                    world.policy.timing = random_timing(&mut world.rng);
                    world.daemon();
                }
                world.operator();
            }
        }
    }

    world.validate().map(|()| world.rolled)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: pointsman_test_support::times(400), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn caches_always_validate(seed in any::<u64>()) {
        if let Err(why) = live(seed, 150) {
            return Err(TestCaseError::fail(why));
        }
    }
}

#[test]
fn a_retired_key_does_not_sign_again_after_a_cancelled_unsigning() {
    live(17_822_775_810_009_996_562, 150).unwrap();
}

#[test]
fn simulations_include_rollovers() {
    let rolled: usize = (0..100).map(|seed| live(seed, 150).unwrap()).sum();
    assert!(
        rolled > 100,
        "only {rolled} keys came into use: the worlds above prove nothing"
    );
}
