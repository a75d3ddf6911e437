//! The engine's answers from a signed zone, each of which must be provable.

use pointsman_base::{Generation, RegionId};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_query::{Asker, Counter, Transport, answer};
use pointsman_sign::{Algorithm, Flags, KeyUse, SignatureTimes, ZoneKeys};
use pointsman_table::{Answers, DnsRuntime, Image, Table, Unions};
use pointsman_wire::{
    Message, MessageRecord, Rcode, RecordType, ShowName, ask, name_len, read_bitmap,
};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::dnssec::signed::*;
use crate::dnssec::validator::{Proof, Validator};
use crate::zoo;

/// Additional names for the zone of `zoo`.
pub const MORE: &str = "\
safe       NS    ns.lab
safe       DS    12345 13 2 0000000000000000000000000000000000000000000000000000000000000000
*.only     TXT   \"a wildcard without addresses\"
";

const TYPES: [u16; 16] = [1, 28, 2, 5, 6, 15, 16, 33, 39, 43, 47, 48, 59, 60, 65, 255];

fn pick(name: &str, _: &pointsman_config::Service) -> Pick {
    let eu = region(0, 1);
    let us = region(1, 3);
    match name {
        "spread" => Pick::One(vec![eu, us]),
        "together" => Pick::All(vec![eu.0, us.0]),
        "dark" => Pick::Nodata,
        "broken" => Pick::Servfail,
        _ => Pick::One(vec![eu]),
    }
}

fn zoo_of(keys: &Arc<ZoneKeys>, test: impl FnOnce(&mut Asking<'_>)) {
    zoo_with(zoo::CONFIG, keys, test);
}

fn zoo_with(config: &str, keys: &Arc<ZoneKeys>, test: impl FnOnce(&mut Asking<'_>)) {
    let config = zoo::config(config);
    let zone = zoo::zone("example.com", &format!("{}{MORE}", zoo::ZONE));
    let (image, _) = Image::build(&[zone], &config).unwrap();
    let signed = sign(&image, &config.services, &[Arc::clone(keys)], NOW);
    let table = table(
        &image,
        &config.services,
        &signed,
        &choices(&config.services, pick, zoo::SERVICE_TTL),
    );
    let table = table.with_dns_runtime(Arc::new(DnsRuntime::new(&config, Vec::new())));
    test(&mut Asking::new(&table));
}

fn names() -> Vec<String> {
    let below = zoo::NAMES.iter().chain(&[
        "safe",
        "q.safe",
        "q.only",
        "deep.under",
        "under",
        "*.nothing",
    ]);
    below
        .map(|name| format!("{name}.example.com"))
        .chain(["example.com".to_owned()])
        .collect()
}

/// The records other than those of DNSSEC, sorted.
fn data(message: &Message) -> Vec<String> {
    let hidden = [RecordType::RRSIG, RecordType::NSEC, RecordType::DS];
    let mut lines: Vec<_> = message
        .sections
        .iter()
        .flatten()
        .filter(|record| !hidden.contains(&record.rtype))
        .map(|record| record.to_string().to_lowercase())
        .collect();
    lines.sort();
    lines
}

#[test]
fn every_signed_answer_validates() {
    for keys in [
        one_key("example.com", Algorithm::EcdsaP256Sha256),
        one_key("example.com", Algorithm::Ed25519),
        many_keys("example.com"),
    ] {
        let validator = validator(&keys);
        zoo_of(&keys, |zoo| {
            let mut proofs = BTreeMap::new();
            for name in names() {
                for rtype in TYPES.map(RecordType) {
                    let message = zoo.signed(&name, rtype);
                    let what = format!("{name} {rtype}:\n{message}");
                    if name == "broken.example.com" && [1, 28, 255].contains(&rtype.0) {
                        assert_eq!(message.rcode(), Rcode::SERVFAIL, "{what}");
                        continue;
                    }

                    let qname = crate::dnssec::signed::name(&name);
                    let proof = validator
                        .check(&message, qname.as_wire(), rtype)
                        .unwrap_or_else(|why| panic!("{why}\n{what}"));
                    *proofs.entry(proof).or_insert(0) += 1;

                    // Signed and unsigned replies have the same data.
                    let plain = zoo.plain(&name, rtype);
                    let fixed = !["spread", "q.safe"]
                        .iter()
                        .any(|some| name.starts_with(some))
                        && rtype != RecordType::ANY;
                    if fixed && ![RecordType::NSEC, RecordType::DS].contains(&rtype) {
                        assert_eq!(data(&message), data(&plain), "{what}");
                    }

                    let expected = if proof == Proof::Nxdomain {
                        Rcode::NXDOMAIN
                    } else {
                        message.rcode()
                    };
                    if rtype != RecordType::NSEC {
                        assert_eq!(plain.rcode(), expected, "{what}");
                    }
                }
            }

            for proof in [
                Proof::Positive,
                Proof::Nodata,
                Proof::Nxdomain,
                Proof::Elsewhere,
                Proof::SecureReferral,
                Proof::InsecureReferral,
            ] {
                assert!(
                    proofs.contains_key(&proof),
                    "{proof:?} is not among {proofs:?}"
                );
            }
        });
    }
}

#[test]
fn queries_without_the_do_bit_get_no_signatures() {
    let keys = one_key("example.com", Algorithm::EcdsaP256Sha256);
    zoo_of(&keys, |zoo| {
        for name in names() {
            for rtype in TYPES.map(RecordType) {
                let message = zoo.plain(&name, rtype);
                let types: Vec<_> = message
                    .sections
                    .iter()
                    .flatten()
                    .map(|record| record.rtype)
                    .collect();
                for dnssec in [
                    RecordType::RRSIG,
                    RecordType::NSEC,
                    RecordType::DNSKEY,
                    RecordType::CDS,
                ] {
                    assert!(
                        rtype == dnssec || !types.contains(&dnssec),
                        "{name} {rtype}:\n{message}"
                    );
                }

                assert_eq!(message.opt.unwrap().flags, 0);
            }
        }

        // RRSIG records are returned if they are queried by type.
        let message = zoo.plain("host.example.com", RecordType::RRSIG);
        assert_eq!(message.sections[0].len(), 1, "{message}");
        assert_eq!(zoo.worker.counts[Counter::SealMade], 0);
    });
}

#[test]
fn nxdomain_is_returned_to_clients_that_support_compact_denial() {
    let keys = one_key("example.com", Algorithm::Ed25519);
    zoo_of(&keys, |zoo| {
        let nothing = name("nothing.example.com");
        for (compact, rcode, flags) in [
            (false, Rcode::NOERROR, 0x8000),
            (true, Rcode::NXDOMAIN, 0xc000),
        ] {
            let message = zoo.send(
                &ask_signed(nothing.as_wire(), RecordType::A, compact),
                Transport::Udp,
            );
            assert_eq!(
                (message.rcode(), message.opt.as_ref().unwrap().flags),
                (rcode, flags),
                "{message}"
            );
            assert_eq!(
                validator(&keys).check(&message, nothing.as_wire(), RecordType::A),
                Ok(Proof::Nxdomain)
            );
        }

        // NXNAME cannot be queried (RFC 9824 §3.5).
        assert_eq!(
            zoo.signed("host.example.com", RecordType::NXNAME).rcode(),
            Rcode::FORMERR
        );
    });
}

#[test]
fn online_signatures_are_cached() {
    let keys = one_key("example.com", Algorithm::Ed25519);
    zoo_of(&keys, |zoo| {
        let a = RecordType::A;
        let mx = RecordType::MX;
        let mut asked = |text: &str, rtype, made, found| {
            let message = zoo.signed(text, rtype);
            let wire = name(text);
            validator(&keys)
                .check(&message, wire.as_wire(), rtype)
                .unwrap_or_else(|why| panic!("{why}\n{message}"));
            let counts = &zoo.worker.counts;
            assert_eq!(
                (counts[Counter::SealMade], counts[Counter::SealFound]),
                (made, found),
                "{text} {rtype}"
            );
        };

        asked("nothing.example.com", a, 1, 0);
        asked("nothing.example.com", mx, 1, 1);
        asked("nowhere.example.com", a, 2, 1);
        asked("nothing.example.com", a, 2, 2);

        // Answers from a wildcard are signed once per record set, and denials once per name.
        asked("q.wild.example.com", a, 3, 2);
        asked("q.wild.example.com", mx, 4, 2);
        asked("q.wild.example.com", RecordType::TXT, 5, 2);
        asked("q.wild.example.com", RecordType::AAAA, 5, 3);
        asked("q.wild.example.com", a, 5, 4);

        // Names that exist are signed ahead.
        asked("host.example.com", mx, 5, 4);
        asked("*.wild.example.com", a, 5, 4);
    });
}

#[test]
fn a_flood_of_names_costs_no_more_than_the_budget() {
    // With two signing keys each name takes two signatures.
    for (keys, known) in [
        (one_key("example.com", Algorithm::Ed25519), 10),
        (many_keys("example.com"), 5),
    ] {
        flood_of_names(&keys, known);
    }
}

fn flood_of_names(keys: &Arc<ZoneKeys>, known: u64) {
    let config = zoo::CONFIG.replacen("regions:", "dns: {signatures_per_second: 10}\nregions:", 1);
    zoo_with(&config, keys, |zoo| {
        let mut truncated = 0;
        for n in 0..30 {
            let query = ask_signed(
                name(&format!("n{n}.example.com")).as_wire(),
                RecordType::A,
                false,
            );
            let message = zoo.send(&query, Transport::Udp);
            truncated += u64::from(message.flags & 0x200 != 0);
            if message.flags & 0x200 != 0 {
                assert!(message.sections.iter().all(Vec::is_empty), "{message}");
                assert_eq!(zoo.send(&query, Transport::Tcp).rcode(), Rcode::SERVFAIL);
            }
        }

        assert_eq!(truncated, 30 - known);
        assert_eq!(zoo.worker.counts[Counter::SealRefused], 2 * truncated);

        // Answers that are signed ahead or were signed before are still given.
        for known in ["host.example.com", "n3.example.com"] {
            let message = zoo.signed(known, RecordType::AAAA);
            validator(keys)
                .check(&message, name(known).as_wire(), RecordType::AAAA)
                .unwrap();
        }

        zoo.worker.now += 1;
        let message = zoo.signed("n29.example.com", RecordType::A);
        validator(keys)
            .check(&message, name("n29.example.com").as_wire(), RecordType::A)
            .unwrap();
    });
}

#[test]
fn rate_limited_answers_are_not_signed() {
    let keys = one_key("example.com", Algorithm::Ed25519);
    let rules = "dns: {rate_limit: {responses_per_second: 10, slip: 2}}\nregions:";
    let config = zoo::CONFIG.replacen("regions:", rules, 1);
    zoo_with(&config, &keys, |zoo| {
        zoo.worker.limiter.prepare(&mut fastrand::Rng::with_seed(1));
        let table = zoo.table;
        let mut sent = [0; 2];
        let mut out = [0; 1232];
        for n in 0..60 {
            for at in ["", ".wild"] {
                let query = ask_signed(
                    name(&format!("n{n}{at}.example.com")).as_wire(),
                    RecordType::A,
                    false,
                );
                let asker = Asker {
                    client: [192, 0, 2, 1].into(),
                    transport: Transport::Udp,
                };
                if let Some(len) = answer(&query, &mut out, table, &asker, &mut zoo.worker) {
                    let message = Message::read(&out[..len]).unwrap();
                    sent[usize::from(message.flags & 0x200 != 0)] += 1;
                }
            }
        }

        let counts = &zoo.worker.counts;

        // Ten answers of each kind are sent. Each of the rest is counted once, and about half of
        // them are sent truncated (slip).
        assert_eq!(sent[0], 20, "{counts:?}");
        assert_eq!(counts[Counter::RateSlipped], sent[1]);
        assert_eq!(counts[Counter::RateDropped] + sent[1], 100);
        assert!((30..70).contains(&sent[1]), "{counts:?}");
        assert_eq!(counts[Counter::SealMade], 20);
    });
}

#[test]
fn oversized_signed_answers_are_truncated() {
    let keys = many_keys("example.com");
    zoo_of(&keys, |zoo| {
        for text in [
            "big.example.com",
            "example.com",
            "host.example.com",
            "nothing.example.com",
            "q.lab.example.com",
        ] {
            let wire = name(text);
            for payload in [512u16, 700, 900, 1232] {
                for rtype in [1, 16, 48, 2].map(RecordType) {
                    let mut query = ask_signed(wire.as_wire(), rtype, false);
                    let at = query.len() - 8;
                    query[at..at + 2].copy_from_slice(&payload.to_be_bytes());
                    let message = zoo.send(&query, Transport::Udp);
                    if message.flags & 0x200 != 0 {
                        assert!(message.sections.iter().all(Vec::is_empty), "{message}");
                    } else {
                        validator(&keys)
                            .check(&message, wire.as_wire(), rtype)
                            .unwrap_or_else(|why| {
                                panic!("{why} {} {rtype}\n{message}", ShowName(wire.as_wire()))
                            });
                    }
                }
            }
        }
    });
}

/// RFC 8906 §8.2.7, for zones whose keys fit into 512 bytes and for those whose keys do not: a
/// truncated reply must still have the OPT record with DO set.
#[test]
fn oversized_key_sets_are_truncated_as_rfc_8906_requires() {
    // Both keys are in the middle of a rollover.
    let used = |flags, signs_keys, signs_zone| {
        let key = new_key(Algorithm::EcdsaP256Sha256, flags);
        KeyUse {
            key,
            published: true,
            signs_keys,
            signs_zone,
            for_parent: signs_keys,
        }
    };

    let ksk = Flags::SecureEntryPoint;
    let zsk = Flags::Zone;
    let uses = [
        used(ksk, true, false),
        used(ksk, true, false),
        used(zsk, false, true),
        used(zsk, false, false),
    ];
    let four = ZoneKeys::new(
        name("example.com"),
        &uses,
        false,
        300,
        SignatureTimes::default(),
    )
    .unwrap();
    for (keys, cut) in [
        (one_key("example.com", Algorithm::Ed25519), false),
        (Arc::new(four), true),
    ] {
        zoo_of(&keys, |zoo| {
            let wire = name("example.com");
            let mut query = ask_signed(wire.as_wire(), RecordType::DNSKEY, false);
            let at = query.len() - 8;
            query[at..at + 2].copy_from_slice(&512u16.to_be_bytes());
            let message = zoo.send(&query, Transport::Udp);
            let opt = message.opt.as_ref().unwrap();
            assert_eq!(
                (message.rcode(), opt.version, opt.flags),
                (Rcode::NOERROR, 0, 0x8000),
                "{message}"
            );
            assert_eq!(message.flags & 0x200 != 0, cut, "{message}");
            assert_eq!(message.sections[0].is_empty(), cut, "{message}");

            // The same for queries for the keys without their signatures.
            let plain = ask(1, &wire, RecordType::DNSKEY, Some(512));
            let message = zoo.send(&plain, Transport::Udp);
            assert_eq!(
                (message.rcode(), message.opt.as_ref().unwrap().flags),
                (Rcode::NOERROR, 0)
            );
            assert_eq!(
                message.sections[0].len(),
                if cut { 4 } else { 1 },
                "{message}"
            );
            let whole = zoo.send(&query, Transport::Tcp);
            assert_eq!(
                validator(&keys).check(&whole, wire.as_wire(), RecordType::DNSKEY),
                Ok(Proof::Positive)
            );
        });
    }
}

/// Every type that a query would find at a name must be in the type list of its denials, or a cache
/// would deny it (RFC 8198). No denial may be cached longer than the SOA record allows, whatever
/// else the reply contains (RFC 9077).
#[test]
fn denials_list_every_type_and_respect_the_negative_ttl() {
    let keys = one_key("example.com", Algorithm::Ed25519);
    let minimum = 30;
    zoo_of(&keys, |zoo| {
        let mut denials = 0;
        let mut shown = 0;
        for text in names() {
            let wire = name(&text);
            let nsec = zoo.signed(&text, RecordType::NSEC);
            let own = |record: &&MessageRecord| {
                record.rtype == RecordType::NSEC && record.owner == wire.as_wire()
            };
            let nsec = nsec.sections.iter().flatten().find(own);

            // No list below a delegation, nor where a wildcard gives a CNAME, which answers every
            // type.
            let has: Option<Vec<_>> = nsec.map(|nsec| {
                let next = name_len(&nsec.rdata).unwrap();
                read_bitmap(&nsec.rdata[next..]).collect()
            });
            shown += usize::from(has.is_some());
            for rtype in TYPES.map(RecordType).into_iter().chain([RecordType::NSEC]) {
                let message = zoo.signed(&text, rtype);
                let there = message.sections[0]
                    .iter()
                    .any(|record| record.rtype == rtype && record.owner == wire.as_wire());
                let fits = !there || has.as_ref().is_none_or(|has| has.contains(&rtype));
                assert!(fits, "{text} {rtype}: {has:?}\n{message}");
                for record in message.sections.iter().flatten() {
                    let signs_one = record.rtype == RecordType::RRSIG
                        && record.rdata[..2] == RecordType::NSEC.0.to_be_bytes();
                    if record.rtype == RecordType::NSEC || signs_one {
                        denials += 1;
                        assert!(record.ttl <= minimum, "{text} {rtype}:\n{message}");

                        // A cache may not take a longer TTL from the signature either (RFC 4035
                        // §5.3.3).
                        let original = record.rdata[4..8]
                            .first_chunk()
                            .map(|four| u32::from_be_bytes(*four));
                        assert!(
                            !signs_one || original <= Some(minimum),
                            "{text} {rtype}:\n{message}"
                        );
                    }
                }
            }
        }

        assert!(
            denials > 200 && shown > 25,
            "{denials} denials, {shown} shown"
        );
    });
}

/// A type that one region lacks may exist in another, and is queried after a flip: no cached denial
/// may deny it (RFC 8198).
#[test]
fn denials_list_the_types_of_all_regions() {
    let split = "  split:
    names: [split.example.com]
    policy: {failover: [eu, us]}
    answers: {eu: {a: [192.0.2.16]}, us: {aaaa: ['2001:db8:1::16'], txt: [us]}}
";
    let keys = one_key("example.com", Algorithm::Ed25519);
    zoo_with(&format!("{}{split}", zoo::CONFIG), &keys, |zoo| {
        let a = RecordType::A;
        let txt = RecordType::TXT;
        let aaaa = RecordType::AAAA;
        for (asked, others) in [
            (RecordType::MX, vec![a, txt, aaaa]),
            (aaaa, vec![a, txt]),
            (txt, vec![a, aaaa]),
        ] {
            let message = zoo.signed("split.example.com", asked);
            let nsec = message.sections[1]
                .iter()
                .find(|record| record.rtype == RecordType::NSEC)
                .unwrap();
            let types: Vec<_> =
                read_bitmap(&nsec.rdata[name_len(&nsec.rdata).unwrap()..]).collect();
            let expected = [&others[..], &[RecordType::RRSIG, RecordType::NSEC]].concat();
            assert_eq!(types, expected, "{asked}: {message}");
        }
    });
}

/// A name that matches a service's wildcard is signed when it is queried, and again when the
/// service's answer changes.
#[test]
fn wildcard_service_answers_are_signed_again_when_they_change() {
    let any = "  any:
    names: ['*.any.example.com']
    policy: {failover: [eu, us]}
    answers: {eu: {a: [192.0.2.16]}, us: {a: [192.0.2.17], aaaa: ['2001:db8:1::16']}}
";
    let config = zoo::config(&format!("{}{any}", zoo::CONFIG));
    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).unwrap();
    let keys = one_key("example.com", Algorithm::Ed25519);
    let signed = sign(&image, &config.services, &[Arc::clone(&keys)], NOW);
    let asked = name("q.any.example.com");

    // Use one worker, so that its cache holds the signatures from before the flip.
    let mut kept = None;
    for (picked, rtype, expected) in [
        (0, RecordType::A, Proof::Positive),
        (0, RecordType::AAAA, Proof::Nodata),
        (1, RecordType::A, Proof::Positive),
        (1, RecordType::AAAA, Proof::Positive),
    ] {
        let choose = |_: &str, _: &pointsman_config::Service| Pick::One(vec![region(picked, 1)]);
        let chosen = choices(&config.services, choose, zoo::SERVICE_TTL);
        let table = table(&image, &config.services, &signed, &chosen);
        let mut asking = Asking::new(&table);
        if let Some(worker) = kept.take() {
            asking.worker = worker;
        }

        let message = asking.signed("q.any.example.com", rtype);
        let proof = validator(&keys).check(&message, asked.as_wire(), rtype);
        assert_eq!(
            proof,
            Ok(expected),
            "{rtype} from region {picked}: {message}"
        );
        let ttls = message
            .sections
            .iter()
            .flatten()
            .filter(|record| record.rtype != RecordType::OPT);
        assert!(
            ttls.clone().all(|record| record.ttl <= zoo::SERVICE_TTL),
            "no longer than a flip: {message}"
        );
        kept = Some(asking.worker);
    }
}

const FOUR: &str = "\
version: 1
mode: answer
site: {name: test1}
listen: {dns: [], control: control.sock}
zones: [{name: example.com, file: zone}]
regions: {r0: {}, r1: {}, r2: {}, r3: {}}
services:
  four:
    names: [four.example.com]
    policy: {all: [r0, r1, r2, r3]}
    answers: {r0: {a: [192.0.2.1]}, r1: {a: [192.0.2.2]}, r2: {a: [192.0.2.3]}, r3: {a: [192.0.2.4]}}
";

/// A set that combines two of four regions is signed when first needed and reused after that. It is
/// signed again with the whole zone, and the earlier signature ends before the others do.
#[test]
fn combined_sets_are_signed_again_with_the_whole_zone() {
    let config = zoo::config(FOUR);
    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).unwrap();
    let keys = one_key("example.com", Algorithm::EcdsaP256Sha256);
    let service = config.services.values().next().unwrap();
    let choice = Choice::of(Pick::All(vec![RegionId(0), RegionId(2)]), 20);
    let answers = Answers::compile(service, &Audience::unlocated(service), &choice);
    let mut unions = Unions::default();
    let four = name("four.example.com");
    for now in [NOW, NOW + 30 * 86_400] {
        let signed = sign(&image, &config.services, &[Arc::clone(&keys)], now);

        // Signatures last 14 days, less up to a twentieth, and are renewed five days before the
        // first one ends.
        let renewed = now + 14 * 86_400 / 20 * 19 - 5 * 86_400;
        assert_eq!(signed.renew_at().as_second(), renewed);
        let mut answer = || {
            let united = unions.compile(&image, &signed, service, &answers);
            let table = Table::new(Generation(1), Arc::clone(&image), vec![answers.clone()])
                .with_signatures(Arc::clone(&signed), vec![united]);
            let message = Asking::new(&table).signed("four.example.com", RecordType::A);
            let validator = Validator {
                now: now as u32,
                ..validator(&keys)
            };
            let proof = validator.check(&message, four.as_wire(), RecordType::A);
            assert_eq!(proof, Ok(Proof::Positive), "{message}");
            let signature = message.sections[0]
                .iter()
                .find(|record| record.rtype == RecordType::RRSIG);
            signature.unwrap().rdata.clone()
        };

        // ECDSA signatures differ each time that they are made.
        assert_eq!(answer(), answer(), "it is made once");
    }
}

/// The parent's DS belongs only to the key-signing key: that key signs the sets that publish keys,
/// and the other one signs everything else.
#[test]
fn ksk_signs_key_sets_and_zsk_signs_the_rest() {
    let keys = many_keys("example.com");
    zoo_of(&keys, |zoo| {
        for rtype in [48, 59, 60, 6, 15, 16].map(RecordType) {
            let message = zoo.signed("example.com", rtype);
            let signatures = message.sections[0]
                .iter()
                .filter(|record| record.rtype == RecordType::RRSIG);
            let tags: Vec<_> = signatures
                .map(|record| u16::from_be_bytes([record.rdata[16], record.rdata[17]]))
                .collect();
            let signers = if (48..=60).contains(&rtype.0) {
                keys.key_signers()
            } else {
                keys.zone_signers()
            };
            assert_eq!(
                tags,
                signers.iter().map(|key| key.tag()).collect::<Vec<_>>(),
                "{rtype}: {message}"
            );
        }
    });
}

/// Signatures made for a query are made again when the whole zone is signed.
#[test]
fn cached_online_signatures_are_renewed_with_the_zone() {
    let config = zoo::config(zoo::CONFIG);
    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).unwrap();
    let keys = one_key("example.com", Algorithm::Ed25519);
    let choices = choices(&config.services, pick, zoo::SERVICE_TTL);
    let mut worker = None;
    for now in [NOW, NOW + 30 * 86_400] {
        let signed = sign(&image, &config.services, &[Arc::clone(&keys)], now);
        let table = table(&image, &config.services, &signed, &choices);
        let mut asking = Asking::new(&table);
        asking.worker = worker.take().unwrap_or(asking.worker);
        let validator = Validator {
            now: now as u32,
            ..validator(&keys)
        };
        for (text, rtype) in [("nothing", 1), ("q.wild", 1), ("q.wild", 28)] {
            let text = format!("{text}.example.com");
            let rtype = RecordType(rtype);
            let message = asking.signed(&text, rtype);
            let checked = validator.check(&message, name(&text).as_wire(), rtype);
            checked.unwrap_or_else(|why| panic!("{why}\n{message}"));
        }

        worker = Some(asking.worker);
    }
}

/// At a delegation the parent side signs only its own records. It signs neither NS records nor
/// addresses, and leaves the child's types out of the type list (RFC 4035 §2.2, §2.3).
#[test]
fn records_below_a_delegation_are_not_signed() {
    let config = zoo::config(zoo::CONFIG);
    let text = format!("{}{MORE}lab A 192.0.2.55\n", zoo::ZONE);
    let (image, _) = Image::build(&[zoo::zone("example.com", &text)], &config).unwrap();
    let keys = one_key("example.com", Algorithm::Ed25519);
    let signed = sign(&image, &config.services, &[keys], NOW);
    let table = table(
        &image,
        &config.services,
        &signed,
        &choices(&config.services, pick, zoo::SERVICE_TTL),
    );
    let message = Asking::new(&table).signed("q.lab.example.com", RecordType::A);
    let nsec = message.sections[1]
        .iter()
        .find(|record| record.rtype == RecordType::NSEC)
        .unwrap();
    let types: Vec<_> = read_bitmap(&nsec.rdata[name_len(&nsec.rdata).unwrap()..]).collect();
    assert_eq!(types, [RecordType::NS, RecordType::RRSIG, RecordType::NSEC]);
    let signatures = message
        .sections
        .iter()
        .flatten()
        .filter(|record| record.rtype == RecordType::RRSIG);
    let at_or_below: Vec<_> = signatures
        .filter(|record| record.owner.ends_with(name("lab.example.com").as_wire()))
        .map(|record| u16::from_be_bytes([record.rdata[0], record.rdata[1]]))
        .collect();
    assert_eq!(at_or_below, [RecordType::NSEC.0], "{message}");
}

/// A DNAME owned by a wildcard name redirects what lies below the literal label `*` (RFC 4592
/// §4.4), and no wildcard is expanded there.
#[test]
fn a_dname_at_a_wildcard_is_signed_under_its_literal_name() {
    let config = zoo::config(zoo::CONFIG);
    let around = "twice DNAME *.turn\n*.turn DNAME a.turn\n";
    let text = format!(
        "{}to DNAME *.stars\n*.stars DNAME lab2\nq.lab2 A 192.0.2.56\n{around}",
        zoo::ZONE
    );
    let (image, _) = Image::build(&[zoo::zone("example.com", &text)], &config).unwrap();
    let keys = one_key("example.com", Algorithm::Ed25519);
    let signed = sign(&image, &config.services, &[Arc::clone(&keys)], NOW);
    let table = table(
        &image,
        &config.services,
        &signed,
        &choices(&config.services, pick, zoo::SERVICE_TTL),
    );
    for asked in [
        "q.to.example.com",
        "q.*.stars.example.com",
        "r.*.stars.example.com",
        "any.stars.example.com",
    ] {
        let message = Asking::new(&table).signed(asked, RecordType::A);
        let checked = validator(&keys).check(&message, name(asked).as_wire(), RecordType::A);
        checked.unwrap_or_else(|why| panic!("{why}\n{message}"));
    }

    // The wildcard DNAME was used as a redirection above; here it is the answer for a name that the
    // wildcard matches.
    let asked = "q.twice.example.com";
    let message = Asking::new(&table).signed(asked, RecordType::DNAME);
    let checked = validator(&keys).check(&message, name(asked).as_wire(), RecordType::DNAME);
    checked.unwrap_or_else(|why| panic!("{why}\n{message}"));
}
