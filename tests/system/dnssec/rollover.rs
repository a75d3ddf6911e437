//! Key rollovers as a resolver sees them: an Unbound that trusts only the parent's key, follows the
//! DS records that the parent publishes, and sends queries in every phase. The parent publishes
//! what the zone asks for (CDS, RFC 7344), and all waits for caches are waits for this Unbound.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_base::{RegionId, Timestamp};
use pointsman_policy::Pick;
use pointsman_serve::{DnsServer, Sockets};
use pointsman_sign::{
    Algorithm, Flags, KeyPolicy, KeyRecord, KeyRing, KeyState, Layout, Role, SigningKey, Timing,
    ZoneKeys,
};
use pointsman_table::{Image, Table};
use pointsman_wire::{Name, Rcode, RecordType, ShowRdata};

use crate::common::unbound::Unbound;
use crate::dnssec::resolvers::{addresses, is_secure, now, resolve};
use crate::dnssec::signed::*;
use crate::zoo;

/// TTL of all records.
const SECOND: Duration = Duration::from_secs(1);
/// Unbound counts whole seconds, so it may keep a record with a TTL of one second for almost two.
const EXPIRED: Duration = Duration::from_millis(2200);

const CONFIG: &str = "\
version: 1
mode: answer
site: {name: test1}
listen: {dns: [], control: control.sock}
zones: [{name: x.corp, file: x}, {name: corp, file: corp}]
regions: {eu: {}, us: {}}
services:
  shop:
    names: [shop.x.corp]
    policy: {all: [eu, us]}
    answers: {eu: {a: [192.0.2.10]}, us: {a: [198.51.100.10]}}
    ttl: {min: 1s, max: 1s}
";
const ZONE: &str = "\
$TTL 1
@ SOA ns h 1 1h 10m 2w 1
@ NS ns
ns A 192.0.2.53
host A 192.0.2.1
*.wild A 192.0.2.3
";
/// Queries made in every phase: name, type, and number of records in the answer.
const ASKED: [(&str, u16, usize); 7] = [
    ("host.x.corp", 1, 1),
    ("shop.x.corp", 1, 2),
    ("shop.x.corp", 28, 0),
    ("q.wild.x.corp", 1, 1),
    ("q.wild.x.corp", 16, 0),
    ("nothing.x.corp", 1, 0),
    ("x.corp", 48, 0),
];

/// A signed zone, its parent, a server of both in this process, and an Unbound that validates them.
struct ValidatedZone {
    ring: KeyRing,
    policy: KeyPolicy,
    keys: BTreeMap<u16, Arc<SigningKey>>,
    /// Current time for the keys' states, which runs faster. Signatures use the real time, because
    /// Unbound has its own clock.
    at: i64,
    parent_keys: Arc<ZoneKeys>,
    /// RDATA of the DS records at the parent.
    ds: Vec<Vec<u8>>,
    /// Whether the resolver can know the DS records.
    is_entered: bool,
    table: Arc<ArcSwap<Table>>,
    unbound: Unbound,
    _server: DnsServer,
}

impl ValidatedZone {
    fn start(layout: Layout, algorithm: Algorithm) -> Self {
        let timing = Timing {
            dnskey_ttl: SECOND,
            max_ttl: SECOND,
            propagation: Duration::ZERO,
            ds_ttl: SECOND,
            parent_propagation: Duration::ZERO,
            safety: Duration::ZERO,
        };
        let policy = KeyPolicy {
            layout,
            algorithm,
            timing,
            ..KeyPolicy::default()
        };
        let parent_keys = one_key("corp", Algorithm::default());
        let sockets = Sockets::bind(&["127.0.0.1:0".parse().unwrap()], 1).unwrap();
        let address = sockets.udp_addresses()[0];
        let table = Arc::new(ArcSwap::from_pointee(zoo::table()));
        let server =
            DnsServer::start(sockets, Arc::clone(&table), &zoo::config(CONFIG).dns, None).unwrap();
        let anchors = crate::dnssec::resolvers::anchors(&parent_keys);
        let unbound = Unbound::validating_below(&["corp", "x.corp"], address, &anchors);
        let ring = KeyRing::new();
        let keys = BTreeMap::new();
        let mut zone = Self {
            ring,
            policy,
            keys,
            at: 0,
            parent_keys,
            ds: Vec::new(),
            is_entered: false,
            table,
            unbound,
            _server: server,
        };
        for role in layout.roles() {
            zone.generate(*role);
        }

        zone
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + self.at).unwrap()
    }

    fn generate(&mut self, role: Role) -> u16 {
        let flags = if role == Role::Zsk {
            Flags::Zone
        } else {
            Flags::SecureEntryPoint
        };
        let key = new_key(self.policy.algorithm, flags);
        self.ring.keys.push(KeyRecord::new(
            key.tag(),
            key.algorithm(),
            role,
            self.time(),
        ));
        let tag = key.tag();
        assert!(self.keys.insert(tag, key).is_none(), "two keys of one tag");
        tag
    }

    /// Advances the keys by one step, and serves the result.
    fn step(&mut self) {
        let now = self.time();
        self.ring.step(&self.policy, now);
        self.serve();
        self.ring.put_in_force(now);
    }

    fn serve(&self) {
        let apex = name("x.corp");
        let find = |key: &KeyRecord| self.keys.get(&key.tag).cloned();
        let keys = Arc::new(self.ring.zone_keys(&apex, &self.policy, find).unwrap());
        let ds = |rdata| ShowRdata {
            rtype: RecordType::DS,
            rdata,
        };
        let ds: String = self
            .ds
            .iter()
            .map(|rdata| format!("x DS {}\n", ds(rdata)))
            .collect();
        let parent = format!(
            "$TTL 1\n@ SOA ns h 1 1h 10m 2w 1\n@ NS ns\nns A 192.0.2.53\nx NS ns.x\n\
             ns.x A 192.0.2.53\n{ds}"
        );
        let config = zoo::config(CONFIG);
        let zones = [zoo::zone("x.corp", ZONE), zoo::zone("corp", &parent)];
        let (image, _) = Image::build(&zones, &config).unwrap();
        let signed = sign(
            &image,
            &config.services,
            &[keys, Arc::clone(&self.parent_keys)],
            now(),
        );
        let pick = |_: &str, _: &_| Pick::All(vec![RegionId(0), RegionId(1)]);
        let choices = choices(&config.services, pick, 1);
        self.table
            .store(Arc::new(table(&image, &config.services, &signed, &choices)));
    }

    /// Whether the parent has just published the first DS. The resolver may still have cached that
    /// there is none, or may already validate.
    fn has_new_ds(&self) -> bool {
        !self.is_entered && !self.ds.is_empty()
    }

    /// Sends all queries. Each must be answered in full. Unless the first DS is new, every answer
    /// is validated exactly if `secure`.
    #[track_caller]
    fn asks(&self, secure: bool) {
        for (text, rtype, wanted) in ASKED {
            let message = resolve(self.unbound.address, text, RecordType(rtype));
            let what = format!("{:?}: {text} {rtype}:\n{message}", self.ring.keys);
            assert_ne!(message.rcode(), Rcode::SERVFAIL, "{what}");
            if !self.has_new_ds() {
                assert_eq!(is_secure(&message), secure, "{what}");
            }
            assert_eq!(addresses(&message).len(), wanted, "{what}");
        }
    }

    /// Takes the next step and checks the keys' states. What the resolver has cached meets the new
    /// records.
    #[track_caller]
    fn becomes(&mut self, states: &[KeyState]) {
        self.step();
        let at: Vec<_> = self.ring.keys.iter().map(|key| key.state().0).collect();
        assert_eq!(at, states);
        self.asks(self.is_entered);
    }

    /// Lets a second pass for the keys, and enough time for the resolver's cache to expire; queries
    /// continue.
    #[track_caller]
    fn ages(&mut self) {
        let started = self.is_entered == self.ds.is_empty();
        for _ in 0..4 {
            std::thread::sleep(EXPIRED / 4);
            if !started {
                self.asks(self.is_entered);
            }
        }

        // Answers cached before there was a DS were insecure, which did no harm.
        self.is_entered = !self.ds.is_empty();
        self.asks(self.is_entered);
        self.at += 1;
    }

    /// The parent publishes what the zone asks for, and the key ring learns of it once caches know.
    fn parent_follows(&mut self) {
        let cds = resolve(self.unbound.address, "x.corp", RecordType::CDS);

        // The first DS is accepted without validation (RFC 8078 §3.3).
        assert!(self.ds.is_empty() || is_secure(&cds), "{cds}");
        let wanted: Vec<_> = cds.sections[0]
            .iter()
            .filter(|record| record.rtype == RecordType::CDS)
            .collect();
        assert!(!wanted.is_empty(), "{cds}");
        self.ds = wanted.iter().map(|cds| cds.rdata.clone()).collect();
        self.serve();
        let tag = self.ring.awaits_ds().expect("one is ready").tag;
        let time = self.time();
        self.ring.ds_seen(tag, time).unwrap();
    }
}

fn key_of(ds: &[u8], zone: &ValidatedZone) -> u16 {
    let apex: Name = name("x.corp");
    *zone
        .keys
        .iter()
        .find(|(_, key)| key.is_named_by(&apex, ds))
        .expect("it names one")
        .0
}

/// Phases: only the old key; both published; the new one signs; the old one removed.
#[test]
fn an_unbound_follows_a_combined_key() {
    use KeyState::*;
    let mut zone = ValidatedZone::start(Layout::Csk, Algorithm::default());
    zone.becomes(&[Published]);
    zone.at += 1;
    zone.becomes(&[Ready]);
    zone.parent_follows();
    zone.becomes(&[Active]);
    zone.ages();
    let old = key_of(&zone.ds[0], &zone);
    zone.generate(Role::Csk);
    zone.becomes(&[Active, Published]);
    zone.ages();
    zone.becomes(&[Active, Ready]);
    zone.parent_follows();
    assert_ne!(key_of(&zone.ds[0], &zone), old);
    zone.becomes(&[Retired, Active]);
    zone.ages();
    zone.becomes(&[Removed, Active]);

    // With the old DS nothing would validate by now, which shows that the checks above can fail.
    zone.ds = vec![zone.keys[&old].ds_rdata(&name("x.corp"))];
    zone.serve();
    std::thread::sleep(EXPIRED);
    assert_eq!(
        resolve(zone.unbound.address, "host.x.corp", RecordType::A).rcode(),
        Rcode::SERVFAIL
    );
}

#[test]
fn an_unbound_follows_a_pair_of_keys() {
    use KeyState::*;
    let mut zone = ValidatedZone::start(Layout::KskZsk, Algorithm::Ed25519);
    zone.becomes(&[Published, Active]);
    zone.at += 1;
    zone.becomes(&[Ready, Active]);
    zone.parent_follows();
    zone.becomes(&[Active, Active]);
    zone.ages();

    // The zone-signing key is published before it signs, and removed after its signatures have
    // expired.
    zone.generate(Role::Zsk);
    zone.becomes(&[Active, Active, Published]);
    zone.ages();
    zone.becomes(&[Active, Retired, Active]);
    zone.ages();

    // The key-signing key signs the DNSKEY set together with its predecessor.
    zone.generate(Role::Ksk);
    zone.becomes(&[Active, Removed, Active, Published]);
    zone.ages();
    zone.becomes(&[Active, Removed, Active, Ready]);
    zone.parent_follows();
    zone.becomes(&[Retired, Removed, Active, Active]);
    zone.ages();
    zone.becomes(&[Removed, Removed, Active, Active]);
}
