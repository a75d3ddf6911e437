//! The shortcut for address queries over UDP answers exactly as the general path does, which is the
//! only path for TCP.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::fmt::Write as _;
use std::net::IpAddr;

use crate::zoo;
use fastrand::Rng;
use pointsman_base::Prefix;
use pointsman_policy::Note;
use pointsman_query::{Asker, Counter, Transport, WorkerState, answer};
use pointsman_table::Table;
use pointsman_wire::{Name, RecordType, ask};

/// Returns the reply, the counters other than that of the transport, and the state of the random
/// numbers.
fn outcome(
    query: &[u8],
    table: &Table,
    asker: &Asker,
    seed: u64,
    room: usize,
) -> (Option<Vec<u8>>, String, u64) {
    let mut worker = WorkerState::new(Rng::with_seed(seed), 0);
    let mut out = vec![0xee; room];
    let reply =
        answer(query, &mut out, table, asker, &mut worker).map(|length| out[..length].to_vec());
    let mut counted = String::new();
    for (counter, count) in worker.counts.iter().filter(|(_, count)| *count > 0) {
        if !matches!(counter, Counter::Udp | Counter::Tcp) {
            write!(counted, "{} {count}, ", counter.as_str()).unwrap();
        }
    }

    (reply, counted, worker.rng.get_seed())
}

/// `room` is at most what the query allows over UDP, so that both transports have the same limit.
fn assert_same(query: &[u8], table: &Table, client: IpAddr, seed: u64, room: usize) {
    let [udp, tcp] = [Transport::Udp, Transport::Tcp]
        .map(|transport| outcome(query, table, &Asker { client, transport }, seed, room));
    assert_eq!(
        udp, tcp,
        "query {query:?} from {client}, seed {seed}, room {room}"
    );
}

fn query(name: &str, rtype: RecordType, payload: Option<u16>) -> Vec<u8> {
    ask(
        0x1234,
        &Name::parse(&format!("{name}.example.com")).unwrap(),
        rtype,
        payload,
    )
}

fn from_subnet(mut query: Vec<u8>, address: IpAddr, bits: u8) -> Vec<u8> {
    zoo::add_subnet(&mut query, &Prefix::around(address, bits));
    query
}

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

#[test]
fn every_name_gets_the_same_addresses_by_the_same_draw() {
    let noted = zoo::table();
    let notes = vec![Note::Forced; noted.all_answers().len()];

    // Sweden, the United States, and nowhere.
    let clients = [[89, 160, 20, 113].into(), [216, 160, 83, 57].into(), CLIENT];
    for table in [zoo::table(), zoo::led(), noted.with_notes(notes)] {
        for name in zoo::NAMES.iter().chain(&["led", "aliased"]) {
            for (seed, client) in (0..12).zip(clients.iter().cycle()) {
                for rtype in [RecordType::A, RecordType::AAAA] {
                    assert_same(&query(name, rtype, None), &table, *client, seed, 512);
                    assert_same(&query(name, rtype, Some(1232)), &table, *client, seed, 1232);
                    for bits in [0, 20, 32] {
                        let query = from_subnet(query(name, rtype, Some(1232)), *client, bits);
                        assert_same(&query, &table, CLIENT, seed, 1232);
                    }
                }
            }
        }
    }
}

/// This covers capitals in each position, all flags, counts, types, classes and EDNS versions.
#[test]
fn a_query_with_one_bit_changed_or_another_length_gets_the_same_reply() {
    // Its label ends in the last, incomplete chunk of sixteen octets. The wildcard answers if a
    // capital is overlooked.
    let long = "a-name-that-is-longer-than-chunks";
    let table = zoo::led_beside(&format!(
        "{long} A 192.0.2.7\nx A 192.0.2.8\n* A 192.0.2.9\n"
    ));
    for name in ["x", "many", "led", long] {
        let edns = || query(name, RecordType::A, Some(1232));
        let queries = [
            query(name, RecordType::A, None),
            edns(),
            from_subnet(edns(), [89, 160, 20, 0].into(), 24),
            from_subnet(edns(), "2a02:d040::".parse().unwrap(), 56),
            // An IPv4 network, written as IPv6.
            zoo::with_options(
                edns(),
                &[(8, b"\0\x02\x78\0\0\0\0\0\0\0\0\0\0\0\xff\xff\x59\xa0\x14")],
            ),
        ];
        for query in queries {
            for bit in 0..query.len() * 8 {
                let mut changed = query.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert_same(&changed, &table, CLIENT, 1, 512);
            }

            let longer = [&query[..], &[0]].concat();
            for length in 0..=longer.len() {
                assert_same(&longer[..length], &table, CLIENT, 1, 512);
            }
        }
    }
}

#[test]
fn a_reply_that_does_not_fit_is_truncated() {
    let mut lines = String::new();
    for n in 0..40 {
        writeln!(lines, "crowd A 192.0.2.{n}").unwrap();
    }

    let table = zoo::led_beside(&lines);
    for room in 0..=120 {
        assert_same(
            &query("many", RecordType::A, Some(1232)),
            &table,
            CLIENT,
            1,
            room,
        );
    }

    let asker = Asker {
        client: CLIENT,
        transport: Transport::Udp,
    };
    for payload in [None, Some(512)] {
        let (reply, counted, _) = outcome(
            &query("crowd", RecordType::A, payload),
            &table,
            &asker,
            1,
            1232,
        );
        assert!(
            reply.unwrap().len() <= 512 && counted.contains("truncated 1"),
            "{counted}"
        );
    }
}
