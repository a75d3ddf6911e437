//! Fuzz targets. Each function accepts any input and must return; it checks what must hold of the
//! outcome. `tests/integration/fuzz.rs` runs them on the stable toolchain, `fuzz_targets` under
//! cargo-fuzz.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use pointsman_base::{Generation, Named, SourceText, Timestamp};
use pointsman_config::TsigAlgorithm;
use pointsman_query::{Asker, Counter, OpenedTransfer, Transport, WorkerState, answer, open};
use pointsman_serve::proxy;
use pointsman_table::{Image, Table};
use pointsman_transfer::{Checked, NamedSecret, TsigKeys, TsigSigner, check};
use pointsman_update::{NameContents, Rrset, UpdateMessage, UpdatedSet, Updates, ZoneUpdates};
use pointsman_update_eval::evaluate;
use pointsman_wire::{HEADER_OCTETS, Message, Name, Rcode, RecordType, Tsig, ask, suffixes};
use pointsman_zone as zone;

/// Longest answer over UDP, even if the client accepts more.
const UDP_MAX: usize = 1232;
/// Maximum number of names and types queried in a generated zone.
const ASKED_MAX: usize = 64;

/// A message from the network. The first byte chooses the transport, the size limit and the table
/// to answer from.
pub fn packet(tables: &[Table; 2], input: &[u8]) {
    let Some((how, message)) = input.split_first() else {
        return;
    };

    let transport = match how & 7 {
        0..=3 => Transport::Udp,
        4 => Transport::Tls,
        5 => Transport::Https,
        6 => Transport::Quic,
        _ => Transport::Tcp,
    };

    let room = if how & 8 == 0 {
        65_535
    } else {
        usize::from(how >> 4) * 8
    };
    let table = &tables[usize::from(how & 0x18 == 0x10)];
    let mut out = vec![0; room];
    let asker = Asker {
        client: [192, 0, 2, 200].into(),
        transport,
    };
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    if !matches!(
        transport,
        Transport::Udp | Transport::Https | Transport::Quic
    ) {
        transferred(tables, message, &asker);
    }

    let Some(len) = answer(message, &mut out, table, &asker, &mut worker) else {
        return;
    };

    let reply = Message::read(&out[..len]).unwrap_or_else(|why| panic!("{why}: {message:?}"));
    assert_eq!(out[..2], message[..2], "the id goes back");
    assert!(reply.flags & 0x8000 != 0, "it says that it is a response");
    assert!(message[2] & 0x80 == 0, "a response is not answered");
    assert!(
        transport != Transport::Udp || len <= UDP_MAX,
        "{len} octets over UDP"
    );
    assert!(reply.questions.len() <= 1);
    if let [(name, ..)] = &reply.questions[..] {
        let asked = &message[HEADER_OCTETS..][..name.len()];
        assert!(name == asked, "the question goes back as it was");
    }

    assert_eq!(
        worker.counts[Counter::Unsigned],
        0,
        "nothing leaves unsigned, or is missing its signature"
    );

    // Formatting the reply for people must not fail either.
    assert!(!reply.to_string().is_empty());
    if let Ok(query) = Message::read(message) {
        assert!(!query.to_string().is_empty());
    }
}

/// The same over a stream, on which the message may ask for a zone transfer.
fn transferred(tables: &[Table; 2], message: &[u8], asker: &Asker) {
    let Some(opened) = open(message, &Arc::new(tables[1].clone()), asker, 0) else {
        return;
    };

    let messages = match opened {
        OpenedTransfer::Reply { message, .. } => vec![message],
        OpenedTransfer::Stream(mut outgoing) => std::iter::from_fn(|| outgoing.next(0)).collect(),
    };
    assert!(!messages.is_empty());
    for octets in messages {
        let reply = Message::read(&octets).unwrap_or_else(|why| panic!("{why}: {message:?}"));
        assert_eq!(octets[..2], message[..2], "the id goes back");
        assert_eq!(reply.questions.len(), 1);
    }
}

/// The text of a zone file: parses it, compiles it, and queries everything in it.
pub fn zone_file(input: &[u8]) {
    let apex = Name::parse("example.com").expect("it is a name");
    let mut no_files = |_: &Path| Err("no files here".to_owned());
    let zone = match zone::parse(
        &SourceText::from_octets("zone", input.to_vec()),
        &apex,
        &mut no_files,
    ) {
        Ok((zone, _)) => zone,
        Err(diagnostics) => {
            assert!(
                !diagnostics.render(false).is_empty(),
                "a refusal has a reason"
            );
            return;
        }
    };

    let names: Vec<(Vec<u8>, RecordType)> = zone
        .owners()
        .flat_map(|owner| {
            owner
                .sets()
                .map(move |set| (owner.name().to_vec(), set.rtype()))
        })
        .take(ASKED_MAX)
        .collect();

    // A CNAME or DNAME can lead to an alias, and a wildcard alias answers for the names below its
    // parent.
    let owners_of = |types: &[RecordType]| -> Vec<Vec<u8>> {
        let owners = zone
            .owners()
            .filter(|owner| owner.sets().any(|set| types.contains(&set.rtype())));
        owners
            .map(|owner| owner.name().to_ascii_lowercase())
            .collect()
    };

    let has_alias = !owners_of(&[RecordType::ALIAS]).is_empty();
    let direct = owners_of(&[RecordType::ALIAS, RecordType::CNAME]);
    let subtrees = owners_of(&[RecordType::DNAME]);
    let may_reach_alias = |name: &[u8]| {
        let name = name.to_ascii_lowercase();
        let covers = |owner: &Vec<u8>| {
            *owner == name
                || owner
                    .strip_prefix(b"\x01*")
                    .is_some_and(|parent| name.ends_with(parent))
        };
        has_alias
            && (direct.iter().any(covers) || subtrees.iter().any(|owner| name.ends_with(owner)))
    };

    let Ok((image, _)) = Image::with_services(&[zone], &Named::default()) else {
        return;
    };

    let table = Table::new(Generation(1), image, Vec::new());
    for (name, rtype) in names {
        for name in suffixes(&name).take(2) {
            ask_for(&table, name, rtype, may_reach_alias(name));
        }
        let below = [b"\x01q", &name[..]].concat();
        ask_for(&table, &below, rtype, may_reach_alias(&below));
    }
}

/// `may_reach_alias`: SERVFAIL is correct, because no alias has been resolved.
fn ask_for(table: &Table, name: &[u8], rtype: RecordType, may_reach_alias: bool) {
    let Ok(name) = Name::from_wire(name) else {
        return;
    };

    let asker = Asker {
        client: [192, 0, 2, 200].into(),
        transport: Transport::Tcp,
    };
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let mut whole = vec![0; 65_535];
    let mut cut = vec![0; UDP_MAX];
    let query = ask(1, &name, rtype, Some(UDP_MAX as u16));
    let len =
        answer(&query, &mut whole, table, &asker, &mut worker).expect("a question gets an answer");
    let reply = Message::read(&whole[..len]).unwrap_or_else(|why| panic!("{why}: {name} {rtype}"));
    assert!(
        (may_reach_alias || reply.rcode() != Rcode::SERVFAIL) && reply.rcode() != Rcode::FORMERR,
        "{name} {rtype}: {reply}"
    );
    let over_udp = Asker {
        transport: Transport::Udp,
        ..asker
    };
    let short =
        answer(&query, &mut cut, table, &over_udp, &mut worker).expect("a question gets an answer");
    let reply = Message::read(&cut[..short]).unwrap_or_else(|why| panic!("{why}: {name} {rtype}"));
    let is_truncated = reply.flag_names().any(|word| word == "tc");
    assert!(
        !is_truncated || len > UDP_MAX,
        "{name} {rtype}: all of it would fit"
    );
}

/// Time at which the seeds were signed with [`tsig_key`], in seconds since 1970.
const SIGNED_AT: u64 = 1_800_000_000;

fn tsig_key() -> NamedSecret {
    let name = Name::parse("fuzz.key").expect("it is a name");
    NamedSecret::new(name, TsigAlgorithm::Sha256, &[7; 32])
}

/// Whether a request has a valid TSIG signature.
pub fn is_signed_well(input: &[u8]) -> bool {
    matches!(
        check(input, &TsigKeys::new([tsig_key()]), SIGNED_AT),
        Checked::Good(_)
    )
}

/// A request with or without a TSIG signature: checked as it is, and again after it was signed
/// here.
pub fn tsig(input: &[u8]) {
    let key = Arc::new(tsig_key());
    let keys = TsigKeys::new([tsig_key()]);
    let found = Tsig::find(input);
    let checked = check(input, &keys, SIGNED_AT);
    match &checked {
        Checked::Good(signature) => {
            let at = found
                .as_ref()
                .ok()
                .and_then(|found| Some(found.as_ref()?.0));
            assert_eq!(
                Some(signature.request.len()),
                at,
                "the rest is the signature"
            );
        }
        Checked::Unsigned => assert!(matches!(found, Ok(None))),
        Checked::Malformed => {}
        Checked::Bad { .. } => assert!(matches!(found, Ok(Some(_)))),
    }

    let refused = if matches!(checked, Checked::Bad { .. }) {
        input.get(..HEADER_OCTETS)
    } else {
        None
    };
    if let Some(header) = refused {
        let mut reply = [&header[..4], &[0; 8]].concat();
        checked.refusal(&mut reply, SIGNED_AT);
        let reply = Message::read(&reply).unwrap_or_else(|why| panic!("{why}: {input:?}"));
        assert_eq!(reply.rcode(), Rcode::NOTAUTH);
    }

    // A message signed here passes the check and comes back unchanged; with any one bit flipped it
    // fails.
    let is_full = input.get(10..12) == Some(&[0xff, 0xff]);
    if input.len() < HEADER_OCTETS || is_full || !matches!(found, Ok(None)) {
        return;
    }

    let mut signed = input.to_vec();
    TsigSigner::of_request(&key).sign(&mut signed, SIGNED_AT);

    // Bytes after the last record of a message are indistinguishable from the signature.
    if let Checked::Good(signature) = check(&signed, &keys, SIGNED_AT) {
        assert_eq!(signature.request, input);

        // The signature does not cover the message id, which forwarders may change (RFC 8945
        // §5.3.1).
        let at = 2 + usize::from(input[0]) % (input.len() - 2);
        signed[at] ^= 1 << (input[1] & 7);
        assert!(
            !matches!(check(&signed, &keys, SIGNED_AT), Checked::Good(_)),
            "octet {at} is not signed"
        );
    } else {
        assert!(
            Message::read(input).is_err(),
            "a sound message was signed in vain"
        );
    }
}

/// A PROXY protocol header, as a load balancer sends it first.
pub fn proxy(input: &[u8]) {
    let mut rest = input;
    let told = {
        let reading = pin!(proxy::read(&mut rest));
        match std::future::Future::poll(reading, &mut Context::from_waker(Waker::noop())) {
            Poll::Ready(told) => told,
            Poll::Pending => panic!("octets in memory are never waited for"),
        }
    };

    let taken = input.len() - rest.len();
    let Ok(client) = told else { return };

    // The header was consumed up to its stated length, and not a byte further.
    let length = usize::from(u16::from_be_bytes([input[14], input[15]]));
    assert_eq!(taken, 16 + length);
    assert!(length <= 2048 && input.starts_with(b"\r\n\r\n\0\r\nQUIT\n"));
    if let Some(client) = client {
        assert_eq!(
            input[12], 0x21,
            "a balancer that speaks for itself has no client"
        );
        assert_eq!(client, client.to_canonical());
        // The upper half of this octet is the address family: 1 is IPv4, over TCP or UDP.
        assert!(length >= if input[13] >> 4 == 1 { 12 } else { 36 });
    }
}

/// Carries out a dynamic update on a small zone.
pub fn update(input: &[u8]) {
    changes_something(input);
}

/// Whether an input is an update that changes this zone.
pub fn changes_something(input: &[u8]) -> bool {
    const ZONE: &str = "@ 9 SOA ns h 1 2 3 4 5\n@ 9 NS ns\nns 9 A 192.0.2.3\na 9 A 192.0.2.1\n\
                        a 9 A 192.0.2.2\n\
                        a 9 TXT t\nc 9 CNAME a\n* 9 A 192.0.2.9\n";
    let apex = Name::parse("x.test").expect("it is a name");
    let zone = zone::parse(&SourceText::new("zone", ZONE), &apex, &mut |_| {
        Err(String::new())
    });
    let (zone, _) = zone.unwrap_or_else(|wrong| panic!("{wrong}"));
    let known = |name: &Name| -> NameContents {
        let sets = zone
            .find(name.as_wire())
            .into_iter()
            .flat_map(|owner| owner.sets());
        let sets = sets.map(|set| Rrset {
            rtype: set.rtype(),
            ttl: set.ttl(),
            records: set.rdatas().map(<[u8]>::to_vec).collect(),
        });
        NameContents {
            sets: sets.collect(),
            given: Vec::new(),
        }
    };

    let Ok(request) = UpdateMessage::read(input) else {
        return false;
    };
    let Ok(changes) = evaluate(&apex, &request, &known) else {
        return false;
    };

    let mut changed = ZoneUpdates::default();
    let mut updates = Updates::default();
    for (name, set) in changes.iter().cloned() {
        changed.set(
            name.as_wire(),
            set.rtype,
            Some(UpdatedSet {
                set,
                by: "key.".into(),
                at: Timestamp::UNIX_EPOCH,
            }),
        );
    }

    updates.set(apex.as_wire(), Some(changed));
    let (image, _) =
        Image::with_services(&[zone], &Named::default()).unwrap_or_else(|wrong| panic!("{wrong}"));
    let image = image.with_updates(&updates);
    let after = image.restored(&apex);
    for (name, set) in &changes {
        let conflicts = image.conflicts(0).any(|(other, _)| other == name.as_wire());
        let served = after
            .set(name.as_wire(), set.rtype)
            .map_or(0, |set| set.rdatas().len());
        assert!(conflicts || served == set.records.len(), "{name} {set:?}");
    }

    !changes.is_empty()
}
