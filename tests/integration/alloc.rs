//! Checks with a counting allocator that answering a query does not allocate.
#![allow(
    unsafe_code,
    reason = "a global allocator is unsafe to implement; this one only counts"
)]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::Arc;

use crate::zoo;
use mimalloc::MiMalloc;
use pointsman_base::{Mono, Prefix, Timestamp};
use pointsman_query::{AnswerTotals, Asker, Counter, Transport, WorkerState, answer};
use pointsman_sign::{Algorithm, Flags, SignatureTimes, SigningKey, ZoneKeys};
use pointsman_table::{Signing, Unions};
use pointsman_wire::{Name, RecordType, ask};

const NOW: u32 = 1_800_000_000;
const CLIENT: [u8; 4] = [192, 0, 2, 200];

struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    static OCTETS: Cell<u64> = const { Cell::new(0) };
}

fn count(octets: usize) {
    // Thread-local values are unavailable while a thread exits, so nothing is measured then.
    let _ = ALLOCATIONS.try_with(|count| count.set(count.get() + 1));
    let _ = OCTETS.try_with(|count| count.set(count.get() + octets as u64));
}

/// Bytes that this thread has allocated so far, freed or not.
pub(super) fn octets() -> u64 {
    OCTETS.get()
}

// SAFETY: every call is passed on unchanged to the daemon's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller keeps the contract of `GlobalAlloc`, which is the same here.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: as for `alloc`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size);
        // SAFETY: as for `alloc`.
        unsafe { MiMalloc.realloc(at, layout, size) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: as for `alloc`.
        unsafe { MiMalloc.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[test]
fn no_answer_allocates() {
    let table = zoo::table();
    let types = [
        1, 28, 2, 5, 6, 12, 15, 16, 33, 35, 39, 41, 43, 46, 65, 128, 250, 251, 252, 253, 255, 65280,
    ];
    let mut queries = Vec::new();
    let known = zoo::cookie(CLIENT.into(), NOW);
    let below = zoo::NAMES.iter().map(|name| format!("{name}.example.com"));
    for name in below.chain(["example.com".to_owned()]) {
        for rtype in types {
            for payload in [None, Some(512), Some(4096)] {
                queries.push(ask(
                    1,
                    &Name::parse(&name).unwrap(),
                    RecordType(rtype),
                    payload,
                ));
            }
        }
    }

    queries.push(ask(
        1,
        &Name::parse("elsewhere").unwrap(),
        RecordType::A,
        None,
    ));

    // NOTIFY messages, for a zone that is served here and for one that is not.
    for zone in ["example.com", "elsewhere"] {
        let mut notice = ask(1, &Name::parse(zone).unwrap(), RecordType::SOA, None);
        notice[2] = 0x24;
        queries.push(notice);
    }

    // A valid query, truncated at every byte and with every byte corrupted.
    let sound = ask(
        1,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        Some(1232),
    );
    for at in 0..sound.len() {
        queries.push(sound[..at].to_vec());
        for value in [0, 1, 0x80, 0xc0, 0xff] {
            let mut broken = sound.clone();
            broken[at] = value;
            queries.push(broken);
        }
    }

    // Queries with cookies, valid and malformed, and with the other EDNS options that a client can
    // send.
    let id = ask(
        1,
        &Name::parse("id.server").unwrap(),
        RecordType::TXT,
        Some(1232),
    );
    let chaos = [&id[..id.len() - 12], &[3][..], &id[id.len() - 11..]].concat();
    for query in [&sound, &chaos] {
        for cookie in [&b"clientsO"[..], b"clientsOserversOserversO", b"cl", &known] {
            let subnet = &[0, 1, 24, 0, 192, 0, 2];
            let options = [
                (8, &subnet[..]),
                (10, cookie),
                (3, &[]),
                (11, &[]),
                (12, &[]),
            ];
            queries.push(zoo::with_options(query.clone(), &options));
        }
    }

    let tables = [
        table.clone(),
        table.clone().with_dns_runtime(Arc::new(zoo::dns_runtime(
            "offer",
            "rate_limit: {responses_per_second: 3}",
        ))),
        table.with_dns_runtime(Arc::new(zoo::dns_runtime(
            "require",
            "unverified_udp_max: 512",
        ))),
    ];
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(3), NOW);
    worker.limiter.prepare(&mut worker.rng);
    let before = ALLOCATIONS.get();
    for (query, table) in queries
        .iter()
        .flat_map(|query| tables.iter().map(move |table| (query, table)))
    {
        for transport in [
            Transport::Udp,
            Transport::Tcp,
            Transport::Tls,
            Transport::Https,
            Transport::Quic,
        ] {
            let asker = Asker {
                client: CLIENT.into(),
                transport,
            };
            answer(query, &mut out, table, &asker, &mut worker);
        }
    }

    assert_eq!(
        ALLOCATIONS.get() - before,
        0,
        "over {} queries",
        queries.len()
    );

    // The queries covered every outcome that is counted, except YXDOMAIN.
    for (counter, count) in worker.counts.iter().take(Counter::Unsent as usize) {
        let is_there = !matches!(counter, Counter::YxDomain);
        assert_eq!(count > 0, is_there, "{}", counter.as_str());
    }

    // The allocator does count.
    drop(Box::new(ALLOCATIONS.get()));
    assert!(ALLOCATIONS.get() > before);
}

/// The same holds while answers are counted by service and region.
#[test]
fn no_counted_answer_allocates() {
    let table =
        zoo::table().with_dns_runtime(Arc::new(zoo::dns_runtime("offer", "count_answers: {}")));
    let names = zoo::NAMES
        .iter()
        .map(|name| Name::parse(&format!("{name}.example.com")).unwrap());
    let queries: Vec<_> = names
        .flat_map(|name| {
            [1, 28, 5, 16, 33, 65, 255].map(|rtype| ask(1, &name, RecordType(rtype), None))
        })
        .collect();
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(3), NOW);
    let mut ledger = AnswerTotals::default();
    ledger.add(worker.tally.follow(&table).unwrap());

    // A flip makes a new table for the same configuration.
    let flipped = table.clone();
    let before = ALLOCATIONS.get();
    for (query, table) in queries.iter().zip([&table, &flipped].into_iter().cycle()) {
        assert!(worker.tally.follow(table).is_none());
        answer(
            query,
            &mut out,
            table,
            &Asker {
                client: CLIENT.into(),
                transport: Transport::Udp,
            },
            &mut worker,
        );
    }

    assert_eq!(ALLOCATIONS.get() - before, 0);
    ledger.collect(table.dns_runtime().counter_layout.as_ref(), Mono::default());
    assert!(ledger.series().filter(|series| series.answers > 0).count() >= 4);
}

/// The same holds for answers that depend on the client's location, on its subnet option, on a
/// weighted choice, or on a sticky region.
#[test]
fn no_answer_of_a_nested_policy_allocates() {
    let table = zoo::led();
    let clients = [
        "81.2.69.142",
        "216.160.83.56",
        "89.160.20.112",
        "192.0.2.9",
        "2a02:d300::1",
        "2001:db8::9",
    ];
    let mut queries = Vec::new();
    for name in ["led", "aliased"] {
        for rtype in [1, 28, 16, 33, 65, 255] {
            for (client, len) in clients.iter().zip([0, 8, 20, 24, 32, 56]) {
                let mut query = ask(
                    1,
                    &Name::parse(&format!("{name}.example.com")).unwrap(),
                    RecordType(rtype),
                    Some(1232),
                );
                queries.push((query.clone(), client.parse().unwrap()));
                zoo::add_subnet(&mut query, &Prefix::around(client.parse().unwrap(), len));
                queries.push((query, [192, 0, 2, 200].into()));
            }
        }
    }

    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(3), 1_800_000_000);
    let before = ALLOCATIONS.get();
    for (query, client) in queries.iter().cycle().take(queries.len() * 20) {
        let asker = Asker {
            client: *client,
            transport: Transport::Udp,
        };
        answer(query, &mut out, &table, &asker, &mut worker).expect("it is answered");
    }

    assert_eq!(ALLOCATIONS.get() - before, 0);
    assert!(worker.counts[Counter::Dynamic] as usize >= queries.len() * 20);
    assert_eq!(worker.counts[Counter::ServFail], 0);
}

/// The one exception is a signature made for a query: all its memory is allocated with the first
/// such queries. Answers that are signed ahead, or were signed before, allocate nothing.
#[test]
fn no_signed_answer_allocates() {
    let config = zoo::config(zoo::CONFIG);
    let plain = zoo::table();
    let random = ring::rand::SystemRandom::new();
    let (key, _) =
        SigningKey::generate(Algorithm::EcdsaP256Sha256, Flags::SecureEntryPoint, &random)
            .expect("a key");
    let zone = Name::parse("example.com").expect("a name");
    let keys = [Arc::new(ZoneKeys::one(
        zone,
        Arc::new(key),
        300,
        SignatureTimes::default(),
    ))];
    let now = Timestamp::from_second(1_800_000_000).expect("it is in range");
    let signing =
        Signing::new(plain.image(), &config.services, &keys, now).expect("there are keys");
    let parts = vec![signing.part(0, 1)];
    let signed = Arc::new(signing.finish(parts));
    let mut unions = Unions::default();
    let services = config.services.values();
    let sealed = services
        .zip(plain.all_answers())
        .map(|(service, answers)| unions.compile(plain.image(), &signed, service, answers))
        .collect();
    let table = plain.with_signatures(signed, sealed);

    let mut queries = Vec::new();
    let below = zoo::NAMES.iter().map(|name| format!("{name}.example.com"));
    for name in below.chain(["example.com".to_owned()]) {
        for rtype in [
            1, 28, 2, 5, 6, 15, 16, 33, 39, 43, 46, 47, 48, 59, 65, 255, 65280,
        ] {
            for (payload, transport) in [
                (512, Transport::Udp),
                (1232, Transport::Udp),
                (1232, Transport::Tcp),
            ] {
                let mut query = ask(
                    1,
                    &Name::parse(&name).expect("a name"),
                    RecordType(rtype),
                    Some(payload),
                );
                let flags_at = query.len() - 4;
                query[flags_at] = 0x80;
                queries.push((query, transport));
            }
        }
    }

    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(3), 1_800_000_000);
    let mut pass = || {
        let before = ALLOCATIONS.get();
        for (query, transport) in &queries {
            let asker = Asker {
                client: [192, 0, 2, 200].into(),
                transport: *transport,
            };
            answer(query, &mut out, &table, &asker, &mut worker);
        }

        ALLOCATIONS.get() - before
    };

    assert!(pass() > 0, "the first signatures take their memory");
    assert_eq!(pass(), 0, "over {} queries", queries.len());
    assert!(worker.counts[Counter::SealMade] > 10 && worker.counts[Counter::SealFound] > 100);
    assert_eq!(worker.counts[Counter::Unsigned], 0);
}
