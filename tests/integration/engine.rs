//! The answers of the DNS engine, query by query: RFC 1034 §4.3.2 and its successors.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::net::IpAddr;
use std::sync::Arc;

use crate::zoo;
use pointsman_base::{Generation, Named, RegionId};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_query::{Asker, Counter, Transport, UDP_PAYLOAD, WorkerState, answer};
use pointsman_table::{Answers, Image, Table};
use pointsman_test_support::times;
use pointsman_wire::{
    HEADER_OCTETS, Message, MessageRecord, Name, Query, QueryFault, Rcode, RecordType, ask,
};
use proptest::prelude::*;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
/// A time in 2027, in seconds since 1970.
const NOW: u32 = 1_800_000_000;

/// A table, and the counters of the queries that it has answered.
struct Engine {
    table: Table,
    worker: WorkerState,
}

impl Engine {
    fn new(table: Table) -> Self {
        Self {
            table,
            worker: WorkerState::new(fastrand::Rng::with_seed(7), NOW),
        }
    }

    fn zoo() -> Self {
        Self::new(zoo::table())
    }

    /// A table with the zone `example.com`: an SOA record, an NS record, and the given lines.
    fn of(text: &str) -> Self {
        let head = "$TTL 300\n@ SOA ns h 1 2 3 4 60\n@ NS ns.elsewhere.\n";
        let zone = zoo::zone("example.com", &format!("{head}{text}"));
        let (image, _) = Image::with_services(&[zone], &Named::default()).unwrap();
        Self::new(Table::new(Generation(1), image, Vec::new()))
    }

    /// A table with the zone of `zoo`, additional lines, and these services, each of which answers
    /// with this pick.
    fn serving(services: &str, lines: &str, pick: &Pick) -> Self {
        let (head, _) = zoo::CONFIG.split_once("services:").unwrap();
        let config = zoo::config(&format!("{head}services:\n{services}"));
        let zone = zoo::zone("example.com", &format!("{}{lines}", zoo::ZONE));
        let (image, _) = Image::build(&[zone], &config).unwrap();
        let answers = config.services.values().map(|service| {
            let choice = Choice::of(pick.clone(), zoo::SERVICE_TTL);
            Answers::compile(service, &Audience::unlocated(service), &choice)
        });
        Self::new(Table::new(Generation(1), image, answers.collect()))
    }

    fn octets(&mut self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let mut out = vec![0xee; 65_535];
        let asker = Asker {
            client: CLIENT,
            transport,
        };
        let len = answer(query, &mut out, &self.table, &asker, &mut self.worker)?;
        out.truncate(len);
        Some(out)
    }

    fn message(&mut self, query: &[u8], transport: Transport) -> Message {
        let octets = self.octets(query, transport).expect("it answers");
        Message::read(&octets).unwrap_or_else(|why| panic!("{why}: {octets:x?}"))
    }

    fn ask(&mut self, name: &str, rtype: RecordType) -> Message {
        self.message(
            &ask(1, &Name::parse(name).unwrap(), rtype, Some(4096)),
            Transport::Udp,
        )
    }

    /// A reply as text: `RCODE flags`, then each section after ` | `, with its records sorted and
    /// without their class.
    fn line(&mut self, name: &str, rtype: RecordType) -> String {
        line(&self.ask(name, rtype))
    }
}

fn line(message: &Message) -> String {
    let flags: Vec<_> = message.flag_names().filter(|word| *word != "qr").collect();
    let sections = message.sections.iter().map(|section| {
        let mut records: Vec<_> = section.iter().map(short).collect();
        records.sort();
        records.join(", ")
    });
    let sections: Vec<_> = sections.collect();
    format!(
        "{} {} | {}",
        message.rcode(),
        flags.join(" "),
        sections.join(" | ")
    )
    .trim_end()
    .to_owned()
}

fn short(record: &MessageRecord) -> String {
    record
        .to_string()
        .replace("\tIN\t", "\t")
        .replace('\t', " ")
        .replace(".example.com.", ".")
}

const NEGATIVE: &str = "example.com. 30 SOA ns1. hostmaster. 1 3600 600 1209600 30";

#[test]
fn answers_with_existing_records() {
    let mut zoo = Engine::zoo();
    for (name, rtype, expected) in [
        (
            "host.example.com",
            RecordType::A,
            "NOERROR aa | host. 300 A 192.0.2.1 |  |",
        ),
        (
            "host.example.com",
            RecordType::AAAA,
            "NOERROR aa | host. 300 AAAA 2001:db8::1 |  |",
        ),
        (
            "host.example.com",
            RecordType::TXT,
            "NOERROR aa | host. 300 TXT \"a host\" |  |",
        ),
        (
            "many.example.com",
            RecordType::A,
            "NOERROR aa | many. 300 A 192.0.2.1, many. 300 A 192.0.2.2, many. 300 A 192.0.2.3 |  |",
        ),
        (
            "example.com",
            RecordType::SOA,
            "NOERROR aa | example.com. 300 SOA ns1. hostmaster. 1 3600 600 1209600 30 |  |",
        ),
        (
            "example.com",
            RecordType::NS,
            "NOERROR aa | example.com. 300 NS ns1., example.com. 300 NS ns2. |  | \
             ns1. 300 A 192.0.2.53, ns1. 300 AAAA 2001:db8::53, ns2. 300 A 198.51.100.53",
        ),
        (
            "example.com",
            RecordType::MX,
            "NOERROR aa | example.com. 300 MX 10 mail. |  | mail. 300 A 192.0.2.25",
        ),
        (
            "_sip._tcp.example.com",
            RecordType::SRV,
            "NOERROR aa | _sip._tcp. 300 SRV 0 5 5060 host. |  | host. 300 A 192.0.2.1, host. 300 \
             AAAA 2001:db8::1",
        ),
        (
            "web.example.com",
            RecordType::HTTPS,
            "NOERROR aa | web. 300 HTTPS 1 host. alpn=\"h2\" |  | host. 300 A 192.0.2.1, host. 300 \
             AAAA 2001:db8::1",
        ),
    ] {
        assert_eq!(zoo.line(name, rtype), expected.trim_end(), "{name} {rtype}");
    }
}

/// RFC 9460 §4.1: the reply includes the records of the binding's target.
#[test]
fn a_service_binding_includes_the_records_of_its_target() {
    let mut engine = Engine::of(
        "@ HTTPS 0 web\n@ A 192.0.2.9\nweb HTTPS 1 . alpn=h2\nweb A 192.0.2.1\n\
         web AAAA 2001:db8::1\nweb TXT no\n\
         _dns SVCB 1 web alpn=dot\nweb SVCB 2 host port=1\nhost A 192.0.2.2\n\
         off HTTPS 0 .\noff A 192.0.2.3\nself HTTPS 1 self\nself A 192.0.2.4\n\
         *.wild HTTPS 1 .\n*.wild A 192.0.2.5\nmx MX 0 .\nmx A 192.0.2.6",
    );
    for (name, rtype, expected) in [
        (
            "",
            RecordType::HTTPS,
            "example.com. 300 HTTPS 0 web. |  | web. 300 A 192.0.2.1, web. 300 AAAA 2001:db8::1, \
             web. 300 HTTPS 1 . alpn=\"h2\"",
        ),
        // The target `.` means the owner name itself, except in AliasMode (priority 0): there it
        // means that the service does not exist.
        (
            "web.",
            RecordType::HTTPS,
            "web. 300 HTTPS 1 . alpn=\"h2\" |  | web. 300 A 192.0.2.1, web. 300 AAAA 2001:db8::1",
        ),
        ("off.", RecordType::HTTPS, "off. 300 HTTPS 0 . |  |"),
        ("mx.", RecordType::MX, "mx. 300 MX 0 . |  |"),
        (
            "self.",
            RecordType::HTTPS,
            "self. 300 HTTPS 1 self. |  | self. 300 A 192.0.2.4",
        ),
        (
            "any.wild.",
            RecordType::HTTPS,
            "any.wild. 300 HTTPS 1 . |  | any.wild. 300 A 192.0.2.5",
        ),
        (
            "_dns.",
            RecordType::SVCB,
            "_dns. 300 SVCB 1 web. alpn=\"dot\" |  | web. 300 A 192.0.2.1, web. 300 AAAA \
             2001:db8::1, web. 300 SVCB 2 host. port=1",
        ),
    ] {
        let line = engine.line(&format!("{name}example.com"), rtype);
        assert_eq!(line, format!("NOERROR aa | {expected}"), "{name} {rtype}");
    }
}

#[test]
fn additional_records_of_a_service_binding_are_dropped_if_they_do_not_fit() {
    let long = "x".repeat(200);
    let more: String = (0..3)
        .map(|n| format!("web HTTPS {n} t{n} dohpath=/{long}{{?dns}}\n"))
        .collect();
    let mut engine = Engine::of(&format!(
        "@ HTTPS 0 web\nweb A 192.0.2.1\n{}",
        more.replace("HTTPS 0", "HTTPS 9")
    ));
    let query = ask(
        1,
        &Name::parse("example.com").unwrap(),
        RecordType::HTTPS,
        None,
    );
    let message = engine.message(&query, Transport::Udp);
    let types = |message: &Message| {
        message.sections[2]
            .iter()
            .map(|record| record.rtype)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        types(&message),
        [RecordType::A],
        "whole sets only, and no word of what is missing"
    );
    assert!(!message.flag_names().any(|word| word == "tc"));
    let [a, https] = [RecordType::A, RecordType::HTTPS];
    assert_eq!(
        types(&engine.message(&query, Transport::Tcp)),
        [a, https, https, https]
    );
}

/// The additional addresses are those of the region that the binding comes from.
#[test]
fn a_service_binding_of_a_service_includes_its_addresses() {
    let services = "  shop:
    names: [www.example.com]
    policy: {failover: [eu, us]}
    answers:
      eu: {a: [192.0.2.10], https: [\"1 . alpn=h2\"]}
      us: {a: [198.51.100.10], https: [\"1 . alpn=h3\"]}
";
    let eu = Pick::One(vec![(RegionId(0), 1)]);
    let mut engine = Engine::serving(services, "go HTTPS 0 www\n", &eu);
    assert_eq!(
        engine.line("www.example.com", RecordType::HTTPS),
        "NOERROR aa | www. 20 HTTPS 1 . alpn=\"h2\" |  | www. 20 A 192.0.2.10"
    );
    assert_eq!(
        engine.line("go.example.com", RecordType::HTTPS),
        "NOERROR aa | go. 300 HTTPS 0 www. |  | www. 20 A 192.0.2.10, www. 20 HTTPS 1 . \
         alpn=\"h2\""
    );
}

/// Addresses chosen for one client are left out of the additional section, because a resolver would
/// keep them for all of its clients (RFC 9460 §4.4).
#[test]
fn client_specific_addresses_are_not_added_to_a_service_binding() {
    let mut engine = Engine::new(zoo::led_beside("steer HTTPS 0 led\n"));
    let mut query = ask(
        1,
        &Name::parse("steer.example.com").unwrap(),
        RecordType::HTTPS,
        Some(1232),
    );
    let addresses = |message: &Message| {
        message.sections[2]
            .iter()
            .filter(|record| record.rtype == RecordType::A)
            .count()
    };
    assert_eq!(addresses(&engine.message(&query, Transport::Udp)), 1);
    zoo::add_subnet(&mut query, &"216.160.83.0/24".parse().unwrap());
    assert_eq!(addresses(&engine.message(&query, Transport::Udp)), 0);
}

#[test]
fn negative_answers_take_their_ttl_from_the_soa() {
    let mut zoo = Engine::zoo();
    for (name, rtype, rcode) in [
        ("nothing.example.com", RecordType::A, "NXDOMAIN"),
        ("not.host.example.com", RecordType::A, "NXDOMAIN"),
        ("host.example.com", RecordType::MX, "NOERROR"),
        ("host.example.com", RecordType(65280), "NOERROR"),
        // An empty non-terminal exists: the answer is NODATA, not NXDOMAIN.
        ("b.c.example.com", RecordType::A, "NOERROR"),
        ("c.example.com", RecordType::ANY, "NOERROR"),
        ("q.wild.example.com", RecordType::AAAA, "NOERROR"),
        ("wild.example.com", RecordType::A, "NOERROR"),
    ] {
        assert_eq!(
            zoo.line(name, rtype),
            format!("{rcode} aa |  | {NEGATIVE} |"),
            "{name} {rtype}"
        );
    }

    assert_eq!(zoo.worker.counts[Counter::NxDomain], 2);
    assert_eq!(zoo.worker.counts[Counter::Nodata], 6);
}

#[test]
fn wildcards_answer_for_the_name_that_was_asked() {
    let mut zoo = Engine::zoo();
    assert_eq!(
        zoo.line("q.wild.example.com", RecordType::A),
        "NOERROR aa | q.wild. 300 A 192.0.2.3 |  |"
    );
    assert_eq!(
        zoo.line("long.and.winding.wild.example.com", RecordType::MX),
        "NOERROR aa | long.and.winding.wild. 300 MX 10 mail. |  | mail. 300 A 192.0.2.25"
    );
    assert_eq!(
        zoo.line("*.wild.example.com", RecordType::A),
        "NOERROR aa | *.wild. 300 A 192.0.2.3 |  |"
    );
}

#[test]
fn follows_cnames_within_the_served_zones() {
    let mut zoo = Engine::zoo();
    for (name, rtype, expected) in [
        (
            "chain.example.com",
            RecordType::A,
            "NOERROR aa | alias. 300 CNAME host., chain. 300 CNAME alias., host. 300 A 192.0.2.1 \
             |  |"
                .to_owned(),
        ),
        (
            "alias.example.com",
            RecordType::CNAME,
            "NOERROR aa | alias. 300 CNAME host. |  |".to_owned(),
        ),
        (
            "away.example.com",
            RecordType::A,
            "NOERROR aa | away. 300 CNAME www.elsewhere. |  |".to_owned(),
        ),
        (
            "alias.example.com",
            RecordType::MX,
            format!("NOERROR aa | alias. 300 CNAME host. | {NEGATIVE} |"),
        ),
        // The response code is that of the last name in the chain (RFC 6604 §3).
        (
            "lost.example.com",
            RecordType::A,
            format!("NXDOMAIN aa | lost. 300 CNAME not.there. | {NEGATIVE} |"),
        ),
        (
            "circle.example.com",
            RecordType::A,
            "NOERROR aa | circle. 300 CNAME round., round. 300 CNAME circle. |  |".to_owned(),
        ),
        // Chains that lead to services.
        (
            "shop.example.com",
            RecordType::A,
            "NOERROR aa | shop. 300 CNAME storefront., storefront. 20 A 192.0.2.10 |  |".to_owned(),
        ),
        (
            "any.shops.example.com",
            RecordType::AAAA,
            "NOERROR aa | any.shops. 300 CNAME storefront., storefront. 20 AAAA 2001:db8::10 |  |"
                .to_owned(),
        ),
    ] {
        assert_eq!(zoo.line(name, rtype), expected.trim_end(), "{name} {rtype}");
    }
}

#[test]
fn a_long_chain_is_left_to_the_resolver() {
    let text: String = (0..20)
        .map(|n| format!("c{n} CNAME c{}\n", n + 1))
        .collect();
    let message = Engine::of(&text).ask("c0.example.com", RecordType::A);
    assert_eq!(message.sections[0].len(), 8);
    assert_eq!(message.sections[1].len(), 0);

    // Eight links are followed, and the records that the last one leads to are included.
    let text = format!(
        "{}c8 A 192.0.2.1",
        (0..8)
            .map(|n| format!("c{n} CNAME c{}\n", n + 1))
            .collect::<String>()
    );
    assert_eq!(
        Engine::of(&text)
            .ask("c0.example.com", RecordType::A)
            .sections[0]
            .len(),
        9
    );
}

#[test]
fn a_chain_may_end_below_a_delegation() {
    let line = Engine::of("a CNAME b.lab\nlab NS ns.lab\nns.lab A 192.0.2.1")
        .line("a.example.com", RecordType::A);
    assert_eq!(
        line,
        "NOERROR aa | a. 300 CNAME b.lab. | lab. 300 NS ns.lab. | ns.lab. 300 A 192.0.2.1"
    );
}

#[test]
fn dname_redirects_the_names_below_it() {
    let mut zoo = Engine::zoo();
    for (name, rtype, expected) in [
        (
            "q.old.example.com",
            RecordType::A,
            "NOERROR aa | old. 300 DNAME wild., q.old. 300 CNAME q.wild., q.wild. 300 A 192.0.2.3 \
             |  |"
                .to_owned(),
        ),
        (
            "q.old.example.com",
            RecordType::CNAME,
            "NOERROR aa | old. 300 DNAME wild., q.old. 300 CNAME q.wild. |  |".to_owned(),
        ),
        (
            "old.example.com",
            RecordType::DNAME,
            "NOERROR aa | old. 300 DNAME wild. |  |".to_owned(),
        ),
        // A DNAME does not redirect its own owner name (RFC 6672 §2.3).
        (
            "old.example.com",
            RecordType::A,
            format!("NOERROR aa |  | {NEGATIVE} |"),
        ),
    ] {
        assert_eq!(zoo.line(name, rtype), expected.trim_end(), "{name} {rtype}");
    }

    // The part of the name before the DNAME's owner keeps its case.
    let message = zoo.ask("Q.oLd.example.com", RecordType::A);
    let query = ask(
        1,
        &Name::parse("q.old.example.com").unwrap(),
        RecordType::A,
        None,
    );
    let mut asked = query.clone();
    asked[13] = b'Q';
    assert_eq!(
        zoo.message(&asked, Transport::Udp).sections[0].len(),
        message.sections[0].len()
    );
}

#[test]
fn a_dname_can_make_a_name_too_long() {
    let long = ["a".repeat(60), "b".repeat(60), "c".repeat(60)].join(".");
    let mut engine = Engine::of(&format!("d DNAME {long}"));
    let line = engine.line(&format!("{}.d.example.com", "e".repeat(63)), RecordType::A);
    assert!(line.starts_with("YXDOMAIN aa | d. 300 DNAME "), "{line}");
    assert_eq!(engine.worker.counts[Counter::YxDomain], 1);
}

#[test]
fn a_record_set_appears_only_once_in_a_message() {
    // Each substitution makes the name longer and leads to the same DNAME again.
    let message = Engine::of("d DNAME a.d").ask("q.d.example.com", RecordType::A);
    let dnames = message.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNAME)
        .count();
    assert_eq!((dnames, message.sections[0].len()), (1, 9));

    // Two substitutions lead to the owner of the queried DNAME, which is already in the reply.
    for rtype in [RecordType::DNAME, RecordType::ANY] {
        let line = Engine::of("b.b DNAME b").line("b.b.b.b.example.com", rtype);
        assert_eq!(line.matches("300 DNAME").count(), 1, "{line}");
    }

    let line = Engine::of("b.b DNAME b").line("b.b.b.b.example.com", RecordType::DNAME);
    let answer = "NOERROR aa | b.b. 300 DNAME b., b.b.b. 300 CNAME b.b., b.b.b.b. 300 CNAME b.b.b.";
    assert_eq!(line.trim_end_matches(" |  |"), answer);
}

#[test]
fn refers_to_the_servers_of_a_child() {
    let mut zoo = Engine::zoo();
    let referral = "NOERROR  |  | lab. 300 NS ns.lab., lab. 300 NS ns1. | ns.lab. 300 A \
         192.0.2.54, ns.lab. 300 AAAA 2001:db8::54, ns1. 300 A 192.0.2.53, ns1. 300 AAAA \
         2001:db8::53";
    for (name, rtype) in [
        ("lab.example.com", RecordType::A),
        ("lab.example.com", RecordType::NS),
        ("ns.lab.example.com", RecordType::A),
        ("deep.down.lab.example.com", RecordType::TXT),
        ("x.lab.example.com", RecordType::DS),
    ] {
        assert_eq!(zoo.line(name, rtype), referral, "{name} {rtype}");
    }

    // DS records are answered by the parent side of the cut (RFC 4035 §3.1.4.1).
    assert_eq!(
        zoo.line("lab.example.com", RecordType::DS),
        format!("NOERROR aa |  | {NEGATIVE} |")
    );
    assert_eq!(zoo.worker.counts[Counter::Referral], 5);
}

#[test]
fn required_glue_that_does_not_fit_sets_tc() {
    // RFC 9471 §3.1: all addresses of name servers below the cut must be included, or TC is set.
    let servers: String = (0..12)
        .map(|n| {
            format!("lab NS ns{n}.lab\nns{n}.lab AAAA 2001:db8::{n}\nns{n}.lab A 192.0.2.{n}\n")
        })
        .collect();
    let mut engine = Engine::of(&servers);
    let query = ask(
        1,
        &Name::parse("q.lab.example.com").unwrap(),
        RecordType::A,
        None,
    );
    let message = engine.message(&query, Transport::Udp);
    assert!(message.flag_names().any(|word| word == "tc"));
    assert_eq!(
        message.sections[1].len(),
        12,
        "whole sets as far as they fit"
    );
    let message = engine.message(&query, Transport::Tcp);
    assert!(!message.flag_names().any(|word| word == "tc"));
    assert_eq!(message.sections[2].len(), 24);

    // RFC 9471 §3.2: addresses of name servers outside the child zone may be left out.
    let servers: String = (0..12)
        .map(|n| format!("lab NS ns{n}\nns{n} AAAA 2001:db8::{n}\nns{n} A 192.0.2.{n}\n"))
        .collect();
    let message = Engine::of(&servers).message(&query, Transport::Udp);
    assert!(!message.flag_names().any(|word| word == "tc"));
    assert!((1..24).contains(&message.sections[2].len()));
}

#[test]
fn glue_inside_the_child_goes_first() {
    let mut servers: String = (0..11)
        .map(|n| format!("lab NS ns{n}\nns{n} AAAA 2001:db8::{n}\nns{n} A 192.0.2.{n}\n"))
        .collect();
    servers.push_str("lab NS in.lab\nin.lab A 192.0.2.99\nin.lab AAAA 2001:db8::99\n");
    let query = ask(
        1,
        &Name::parse("q.lab.example.com").unwrap(),
        RecordType::A,
        None,
    );
    let message = Engine::of(&servers).message(&query, Transport::Udp);
    assert!(!message.flag_names().any(|word| word == "tc"));
    assert_eq!(
        message.sections[2][..2]
            .iter()
            .filter(|record| record.owner.starts_with(b"\x02in"))
            .count(),
        2
    );
}

#[test]
fn a_served_child_zone_answers_and_its_parent_answers_ds() {
    let head = |ns: &str| format!("$TTL 300\n@ SOA ns h 1 2 3 4 60\n@ NS {ns}\n");
    let above = zoo::zone(
        "example.com",
        &format!(
            "{}lab NS ns.lab\nlab DS 1 8 2 00\nns.lab A 192.0.2.1",
            head("ns.elsewhere.")
        ),
    );
    let below = zoo::zone(
        "lab.example.com",
        &format!("{}ns A 192.0.2.2\n", head("ns")),
    );
    let (image, _) = Image::with_services(&[above, below], &Named::default()).unwrap();
    let mut engine = Engine::new(Table::new(Generation(1), image, Vec::new()));
    assert_eq!(
        engine.line("ns.lab.example.com", RecordType::A),
        "NOERROR aa | ns.lab. 300 A 192.0.2.2 |  |"
    );
    assert_eq!(
        engine.line("lab.example.com", RecordType::DS),
        "NOERROR aa | lab. 300 DS 1 8 2 00 |  |"
    );
    assert!(
        engine
            .line("q.lab.example.com", RecordType::A)
            .starts_with("NXDOMAIN aa |  | lab. 60 SOA")
    );
}

#[test]
fn services_answer_with_their_own_ttl() {
    let mut zoo = Engine::zoo();
    let short_negative = NEGATIVE.replace(" 30 SOA", " 20 SOA");
    for (name, rtype, expected) in [
        (
            "storefront.example.com",
            RecordType::A,
            "NOERROR aa | storefront. 20 A 192.0.2.10 |  |".to_owned(),
        ),
        (
            "storefront.example.com",
            RecordType::AAAA,
            "NOERROR aa | storefront. 20 AAAA 2001:db8::10 |  |".to_owned(),
        ),
        (
            "deep.under.example.com",
            RecordType::A,
            "NOERROR aa | deep.under. 20 A 192.0.2.10 |  |".to_owned(),
        ),
        (
            "storefront.example.com",
            RecordType::TXT,
            "NOERROR aa | storefront. 300 TXT \"beside a service\" |  |".to_owned(),
        ),
        (
            "together.example.com",
            RecordType::A,
            "NOERROR aa | together. 20 A 192.0.2.12, together. 20 A 198.51.100.12 |  |".to_owned(),
        ),
        (
            "example.com",
            RecordType::AAAA,
            "NOERROR aa | example.com. 20 AAAA 2001:db8::12 |  |".to_owned(),
        ),
        // A negative answer of a service has a short TTL, so that it does not outlive a flip.
        (
            "legacy.example.com",
            RecordType::AAAA,
            format!("NOERROR aa |  | {short_negative} |"),
        ),
        (
            "dark.example.com",
            RecordType::A,
            format!("NOERROR aa |  | {short_negative} |"),
        ),
        // A negative answer that no flip can change has the usual TTL.
        (
            "legacy.example.com",
            RecordType::MX,
            format!("NOERROR aa |  | {NEGATIVE} |"),
        ),
        (
            "broken.example.com",
            RecordType::A,
            "SERVFAIL  |  |  |".to_owned(),
        ),
        (
            "broken.example.com",
            RecordType::MX,
            format!("NOERROR aa |  | {NEGATIVE} |"),
        ),
    ] {
        assert_eq!(zoo.line(name, rtype), expected.trim_end(), "{name} {rtype}");
    }
}

#[test]
fn an_answer_never_mixes_regions() {
    let mut zoo = Engine::zoo();
    let mut seen = [0; 2];
    for _ in 0..1000 {
        match &*zoo.line("spread.example.com", RecordType::A) {
            "NOERROR aa | spread. 20 A 192.0.2.11 |  |" => seen[0] += 1,
            "NOERROR aa | spread. 20 A 198.51.100.11, spread. 20 A 198.51.100.12 |  |" => {
                seen[1] += 1;
            }
            other => panic!("{other}"),
        }
    }

    assert!(seen[0] > 150 && seen[1] > 600, "{seen:?}");

    // An answer never adds an IPv6 address from a region that was not chosen.
    let aaaa: Vec<_> = (0..100)
        .map(|_| zoo.ask("spread.example.com", RecordType::AAAA).sections[0].len())
        .collect();
    assert!(aaaa.contains(&0) && aaaa.contains(&1));
}

#[test]
fn addresses_rotate() {
    let mut zoo = Engine::zoo();
    for name in ["many.example.com", "together.example.com"] {
        let firsts: std::collections::HashSet<_> = (0..100)
            .map(|_| zoo.ask(name, RecordType::A).sections[0][0].rdata.clone())
            .collect();
        assert!(firsts.len() > 1, "{name}");
    }
}

#[test]
fn a_service_without_answers_is_servfail() {
    let table = zoo::table();
    let table = Table::new(Generation(1), Arc::clone(table.image()), Vec::new());
    assert_eq!(
        Engine::new(table).line("storefront.example.com", RecordType::A),
        "SERVFAIL  |  |  |".trim_end()
    );
}

#[test]
fn any_gets_one_set() {
    let mut zoo = Engine::zoo();
    for (name, expected) in [
        (
            "host.example.com",
            "NOERROR aa | host. 300 A 192.0.2.1 |  |",
        ),
        (
            "alias.example.com",
            "NOERROR aa | alias. 300 CNAME host. |  |",
        ),
        (
            "storefront.example.com",
            "NOERROR aa | storefront. 20 A 192.0.2.10 |  |",
        ),
        ("broken.example.com", "SERVFAIL  |  |  |"),
        ("old.example.com", "NOERROR aa | old. 300 DNAME wild. |  |"),
    ] {
        assert_eq!(
            zoo.line(name, RecordType::ANY),
            expected.trim_end(),
            "{name}"
        );
    }
}

/// When a service answers nothing, the zone's own records at its name are still served.
#[test]
fn zone_records_at_a_service_name_are_served_when_all_regions_are_down() {
    let service = "  s: {names: [host2.example.com], policy: {failover: [eu]}, answers: {eu: {a: \
                   [192.0.2.9]}}}\n";
    for (pick, nothing) in [
        (Pick::Servfail, "SERVFAIL  |  |  |".trim_end().to_owned()),
        (
            Pick::Nodata,
            format!(
                "NOERROR aa |  | {} |",
                NEGATIVE.replace(" 30 SOA", " 20 SOA")
            ),
        ),
    ] {
        let mut engine = Engine::serving(service, "host2 TXT beside\n", &pick);
        assert_eq!(engine.line("host2.example.com", RecordType::A), nothing);
        let beside = "NOERROR aa | host2. 300 TXT \"beside\" |  |".trim_end();
        for rtype in [RecordType::TXT, RecordType::ANY] {
            assert_eq!(
                engine.line("host2.example.com", rtype),
                beside,
                "{pick:?} {rtype}"
            );
        }
    }
}

/// If several records have the same target, its addresses are included once. Addresses of targets
/// in a delegated zone, or hidden by a DNAME, are not included.
#[test]
fn target_addresses_are_added_once_and_only_if_authoritative() {
    let hidden = "hidden.lab A 192.0.2.98\nhidden.old A 192.0.2.99\n";
    let targets = "0 0 1 host, 0 0 2 host, 0 0 3 hidden.lab, 0 0 4 hidden.old, 0 0 5 mail";
    let records: String = targets
        .split(", ")
        .map(|target| format!("srv SRV {target}\n"))
        .collect();
    let service = format!(
        "  s: {{names: [s.example.com], policy: {{failover: [eu]}}, answers: {{eu: {{srv: \
         [{targets}]}}}}}}\n"
    );
    let pick = Pick::One(vec![(RegionId(0), 1)]);
    let mut engine = Engine::serving(&service, &format!("{hidden}{records}"), &pick);
    for name in ["srv.example.com", "s.example.com"] {
        let message = engine.ask(name, RecordType::SRV);
        let told: Vec<_> = message.sections[2].iter().map(short).collect();
        let expected = [
            "host. 300 A 192.0.2.1",
            "host. 300 AAAA 2001:db8::1",
            "mail. 300 A 192.0.2.25",
        ];
        assert_eq!(
            (message.sections[0].len(), told),
            (5, expected.map(str::to_owned).to_vec()),
            "{name}"
        );
    }
}

#[test]
fn refuses_queries_it_is_not_authoritative_for() {
    let mut zoo = Engine::zoo();
    assert_eq!(
        zoo.line("example.org", RecordType::A),
        "REFUSED  |  |  |".trim_end()
    );
    assert_eq!(zoo.line(".", RecordType::NS), "REFUSED  |  |  |".trim_end());
    for (rtype, rcode) in [
        (RecordType::AXFR, Rcode::REFUSED),
        (RecordType::IXFR, Rcode::REFUSED),
        (RecordType::MAILA, Rcode::NOTIMP),
        (RecordType::MAILB, Rcode::NOTIMP),
        (RecordType::OPT, Rcode::FORMERR),
        (RecordType::TSIG, Rcode::FORMERR),
        (RecordType::TKEY, Rcode::FORMERR),
        (RecordType::NXNAME, Rcode::FORMERR),
        (RecordType(200), Rcode::FORMERR),
    ] {
        let message = zoo.ask("example.com", rtype);
        assert_eq!(
            (message.rcode(), message.questions.len()),
            (rcode, 1),
            "{rtype}"
        );
    }

    for class in [0u16, 3, 4, 254, 255] {
        let mut query = ask(
            1,
            &Name::parse("host.example.com").unwrap(),
            RecordType::A,
            None,
        );
        let len = query.len();
        query[len - 2..].copy_from_slice(&class.to_be_bytes());
        assert_eq!(
            zoo.message(&query, Transport::Udp).rcode(),
            Rcode::REFUSED,
            "class {class}"
        );
    }
}

#[test]
fn the_reply_echoes_the_question() {
    let mut zoo = Engine::zoo();
    let mut query = ask(
        0xbeef,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        None,
    );
    query[13..17].copy_from_slice(b"HoSt");

    // Sets RD, which is copied to the reply, and the bits that are not: AD, CD, Z, and AA, TC, RA,
    // which no valid query has.
    query[2] = 0x07;
    query[3] = 0xf0;
    let octets = zoo.octets(&query, Transport::Udp).unwrap();
    assert_eq!(octets[..4], [0xbe, 0xef, 0x85, 0x00]);
    assert_eq!(
        octets[12..query.len()],
        query[12..],
        "0x20: the case of the question stays"
    );
    assert!(
        Message::read(&octets).unwrap().opt.is_none(),
        "OPT only if asked"
    );
}

#[test]
fn edns_follows_the_rfcs() {
    let mut zoo = Engine::zoo();
    let name = Name::parse("host.example.com").unwrap();
    let mut query = ask(1, &name, RecordType::A, Some(4096));
    let opt_at = query.len() - 11;
    let message = zoo.message(&query, Transport::Udp);
    let opt = message.opt.unwrap();
    assert_eq!(
        (opt.payload, opt.version, opt.flags, opt.options.len()),
        (UDP_PAYLOAD, 0, 0, 0)
    );

    // The reply copies DO and no other EDNS flag (RFC 3225 §3, RFC 6891 §6.1.4).
    query[opt_at + 7..opt_at + 9].copy_from_slice(&[0xff, 0xff]);
    assert_eq!(
        zoo.message(&query, Transport::Udp).opt.unwrap().flags,
        0x8000
    );

    // Unknown EDNS options are ignored.
    query.extend([0xfd, 0xe9, 0, 1, 7]);
    let len = query.len();
    query[len - 6] = 5;
    let message = zoo.message(&query, Transport::Udp);
    assert_eq!(
        (message.rcode(), message.opt.unwrap().options.len()),
        (Rcode::NOERROR, 0)
    );

    // An EDNS version that is not supported.
    query[opt_at + 6] = 1;
    let message = zoo.message(&query, Transport::Udp);
    let opt = message.opt.clone().unwrap();
    assert_eq!(
        (message.rcode(), opt.version, opt.flags),
        (Rcode::BADVERS, 0, 0x8000)
    );
    assert_eq!(message.sections, [vec![], vec![], vec![]]);
    assert_eq!(zoo.worker.counts[Counter::BadVers], 1);
}

#[test]
fn the_client_subnet_option_is_echoed() {
    let mut zoo = Engine::zoo();
    let mut query = ask(
        1,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        Some(1232),
    );
    let len = query.len();
    query[len - 1] = 11;
    let subnet = [0, 1, 24, 0, 192, 0, 2];
    query.extend([0, 8, 0, 7]);
    query.extend(subnet);

    // Records of a zone are the same for all clients: the scope is 0 (RFC 7871 §7.2.1).
    let options = zoo.message(&query, Transport::Udp).opt.unwrap().options;
    assert_eq!(options, [(8, subnet.to_vec())]);

    // A malformed subnet option is refused, and is not copied to the reply.
    query[len + 7] = 24;
    let message = zoo.message(&query, Transport::Udp);
    assert_eq!(
        (message.rcode(), message.opt.unwrap().options.len()),
        (Rcode::FORMERR, 0)
    );
}

#[test]
fn answers_are_padded_on_encrypted_transports() {
    let mut zoo = Engine::zoo();
    for (name, rtype, blocks) in [("host", RecordType::A, 1), ("big", RecordType::TXT, 3)] {
        let name = Name::parse(&format!("{name}.example.com")).unwrap();
        let mut query = ask(1, &name, rtype, Some(1232));
        let unpadded = zoo.octets(&query, Transport::Tls).unwrap().len();
        assert_eq!(unpadded.div_ceil(468), blocks, "{unpadded}");
        let len = query.len();
        query[len - 1] = 4;
        query.extend([0, 12, 0, 0]);
        for transport in [Transport::Tls, Transport::Https, Transport::Quic] {
            let octets = zoo.octets(&query, transport).unwrap();
            assert_eq!(octets.len(), blocks * 468, "RFC 8467 §4.1");
            let (code, padding) = Message::read(&octets)
                .unwrap()
                .opt
                .unwrap()
                .options
                .remove(0);
            assert!(code == 12 && padding.iter().all(|octet| *octet == 0));
        }

        assert_eq!(zoo.octets(&query, Transport::Tcp).unwrap().len(), unpadded);
    }
}

#[test]
fn malformed_messages_get_an_error_or_no_reply() {
    let mut zoo = Engine::zoo();
    let query = ask(
        0x1234,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        None,
    );
    assert_eq!(zoo.octets(&query[..11], Transport::Udp), None);
    let mut response = query.clone();
    response[2] |= 0x80;
    assert_eq!(zoo.octets(&response, Transport::Udp), None);
    assert_eq!(zoo.worker.counts[Counter::Dropped], 2);

    // A truncated query gets a header with FORMERR and nothing else.
    assert_eq!(
        zoo.octets(&query[..20], Transport::Udp).unwrap(),
        [0x12, 0x34, 0x80, 1, 0, 0, 0, 0, 0, 0, 0, 0]
    );

    // An opcode that is not supported (STATUS), and a NOTIFY for a zone that is not served here:
    // the reply has the question, as far as it could be read.
    for (flags, rcode) in [(0x10, 4), (0x20, 9)] {
        let mut message = query.clone();
        message[2] = flags;
        let header = [0x12, 0x34, 0x80 | flags, rcode, 0, 1, 0, 0, 0, 0, 0, 0];
        assert_eq!(
            zoo.octets(&message, Transport::Udp).unwrap(),
            [&header, &query[12..]].concat()
        );
    }

    assert_eq!(
        (
            zoo.worker.counts[Counter::FormErr],
            zoo.worker.counts[Counter::NotImp]
        ),
        (1, 1)
    );
}

#[test]
fn record_sets_that_do_not_fit_are_omitted_entirely() {
    let mut zoo = Engine::zoo();
    let name = Name::parse("big.example.com").unwrap();
    for (payload, transport, complete) in [
        (None, Transport::Udp, false),
        (Some(512), Transport::Udp, false),
        (Some(0), Transport::Udp, false),
        (Some(65_535), Transport::Udp, false),
        (None, Transport::Tcp, true),
        (Some(512), Transport::Tcp, true),
    ] {
        let query = ask(1, &name, RecordType::TXT, payload);
        let octets = zoo.octets(&query, transport).unwrap();
        let limit = match (transport, payload) {
            (Transport::Tcp, _) => 65_535,
            (_, Some(payload)) => usize::from(payload.clamp(512, UDP_PAYLOAD)),
            (_, None) => 512,
        };
        assert!(octets.len() <= limit);
        let message = Message::read(&octets).unwrap();
        assert_eq!(message.sections[0].len(), if complete { 11 } else { 0 });
        assert_eq!(
            message.flag_names().any(|word| word == "tc"),
            !complete,
            "{payload:?} {transport:?}"
        );
        assert_eq!(message.opt.is_some(), payload.is_some());
    }

    assert_eq!(zoo.worker.counts[Counter::Truncated], 4);
}

#[test]
fn an_answer_fits_to_the_octet() {
    for len in 1..255 {
        let text: String = (0..3)
            .map(|n| format!("t TXT \"{n}{}\"\n", "x".repeat(len - 1)))
            .collect();
        let mut engine = Engine::of(&text);
        let name = Name::parse("t.example.com").unwrap();

        // Header, question, three records, OPT.
        let whole = HEADER_OCTETS + name.as_wire().len() + 4 + 3 * (12 + 1 + len) + 11;
        for (payload, fits) in [
            (512, whole <= 512),
            (640, whole <= 640),
            (whole as u16, true),
            (whole as u16 - 1, whole <= 512),
        ] {
            let octets = engine
                .octets(
                    &ask(1, &name, RecordType::TXT, Some(payload)),
                    Transport::Udp,
                )
                .unwrap();
            assert_eq!(octets.len() == whole, fits, "{len} {payload}");
            assert_eq!(octets[2] & 2 != 0, !fits, "TC");
        }
    }
}

#[test]
fn optional_addresses_are_dropped_first_when_space_is_short() {
    let text: String = (0..14)
        .map(|n| format!("@ MX {n} mail{n}\nmail{n} A 192.0.2.{n}\nmail{n} AAAA 2001:db8::{n}\n"))
        .collect();
    let mut engine = Engine::of(&text);
    let message = engine.message(
        &ask(
            1,
            &Name::parse("example.com").unwrap(),
            RecordType::MX,
            None,
        ),
        Transport::Udp,
    );
    assert_eq!(message.sections[0].len(), 14);
    assert!(!message.flag_names().any(|word| word == "tc"));
    assert!((1..28).contains(&message.sections[2].len()));
}

#[test]
fn a_negative_answer_that_does_not_fit_sets_tc() {
    let long = |letter: &str| [letter.repeat(63), letter.repeat(63), letter.repeat(63)].join(".");
    let zone = format!(
        "$TTL 300\n@ SOA {}.a. {}.b. 1 2 3 4 60\n@ NS ns.elsewhere.\n",
        long("m"),
        long("r")
    );
    let (image, _) =
        Image::with_services(&[zoo::zone("example.com", &zone)], &Named::default()).unwrap();
    let mut engine = Engine::new(Table::new(Generation(1), image, Vec::new()));
    let name = Name::parse(&format!("{}.example.com", long("q"))).unwrap();
    let message = engine.message(&ask(1, &name, RecordType::A, None), Transport::Udp);
    assert_eq!(line(&message), "NXDOMAIN aa tc |  |  |".trim_end());
    let message = engine.message(&ask(1, &name, RecordType::A, None), Transport::Tcp);
    assert_eq!(message.sections[1].len(), 1);
}

#[test]
fn a_buffer_that_is_too_small_yields_no_reply() {
    let mut zoo = Engine::zoo();
    let query = ask(
        1,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        Some(512),
    );
    let asker = Asker {
        client: CLIENT,
        transport: Transport::Udp,
    };
    for len in 0..80 {
        let mut out = vec![0; len];
        let written = answer(&query, &mut out, &zoo.table, &asker, &mut zoo.worker);
        assert!(written.is_none_or(|written| written <= len));
    }
}

// ── random input ──

/// Checks that a reply is valid: within the size limit, readable, and for the question that was
/// asked.
fn check_answer(
    zoo: &mut Engine,
    query: &[u8],
    transport: Transport,
    room: usize,
) -> Result<(), TestCaseError> {
    let mut out = vec![0xee; room];
    let asker = Asker {
        client: CLIENT,
        transport,
    };
    let Some(len) = answer(query, &mut out, &zoo.table, &asker, &mut zoo.worker) else {
        return Ok(());
    };

    prop_assert!(len <= room);
    let edns = match Query::read(query) {
        Ok(read) => read.edns,
        Err(QueryFault::Reply { edns, .. }) => edns,
        Err(QueryFault::Ignore) => None,
    };
    let limit = match transport {
        Transport::Udp => edns.map_or(512, |edns| edns.payload.clamp(512, UDP_PAYLOAD)),
        Transport::Tcp | Transport::Tls | Transport::Https | Transport::Quic => 65_535,
    };
    prop_assert!(len <= usize::from(limit));
    let reply = &out[..len];
    let message = Message::read(reply).map_err(TestCaseError::fail)?;

    // An independent parser must read the same reply.
    let theirs = hickory_proto::op::Message::from_vec(reply)
        .map_err(|why| TestCaseError::fail(format!("{why}: {reply:x?}")))?;
    prop_assert_eq!(theirs.answers.len(), message.sections[0].len());
    prop_assert_eq!(reply[..2].to_vec(), query[..2].to_vec());
    prop_assert_eq!(reply[2] & 0x80, 0x80);
    if !message.questions.is_empty() {
        let end = len.min(query.len());
        let question = message.questions[0].0.len() + 4;
        prop_assert_eq!(
            &reply[HEADER_OCTETS..HEADER_OCTETS + question],
            &query[HEADER_OCTETS..end][..question]
        );
    }

    Ok(())
}

fn any_query() -> impl Strategy<Value = Vec<u8>> {
    let rtype = prop_oneof![
        prop::sample::select(vec![
            1u16, 28, 2, 5, 6, 15, 16, 33, 39, 43, 65, 255, 252, 41
        ]),
        any::<u16>()
    ];
    let name = prop_oneof![
        prop::sample::select(zoo::NAMES).prop_map(|name| format!("{name}.example.com")),
        Just("example.com".to_owned()),
        Just(".".to_owned()),
    ];
    (
        any::<u16>(),
        name,
        rtype,
        proptest::option::of(any::<u16>()),
    )
        .prop_map(|(id, name, rtype, payload)| {
            ask(id, &Name::parse(&name).unwrap(), RecordType(rtype), payload)
        })
}

fn any_transport() -> impl Strategy<Value = Transport> {
    prop::sample::select(vec![
        Transport::Udp,
        Transport::Tcp,
        Transport::Tls,
        Transport::Https,
        Transport::Quic,
    ])
}

#[test]
fn random_octets_never_make_it_panic() {
    let mut runner = runner(20_000);
    let zoo = std::cell::RefCell::new(Engine::zoo());
    let octets = prop::collection::vec(any::<u8>(), 0..200);
    runner
        .run(&(octets, any_transport()), |(octets, transport)| {
            check_answer(&mut zoo.borrow_mut(), &octets, transport, 65_535)
        })
        .unwrap();
}

#[test]
fn mutated_queries_never_make_it_panic() {
    let mut runner = runner(30_000);
    let zoo = std::cell::RefCell::new(Engine::zoo());
    let changes = prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4);
    let cut = proptest::option::weighted(0.1, any::<prop::sample::Index>());
    let room = prop::sample::select(vec![0usize, 11, 12, 30, 100, 512, 1232, 65_535]);
    runner
        .run(
            &(any_query(), changes, cut, any_transport(), room),
            |(mut query, changes, cut, transport, room)| {
                for (at, value) in changes {
                    let at = at.index(query.len());
                    query[at] = value;
                }
                if let Some(cut) = cut {
                    query.truncate(cut.index(query.len()));
                }
                check_answer(&mut zoo.borrow_mut(), &query, transport, room)
            },
        )
        .unwrap();
}

fn runner(cases: u32) -> proptest::test_runner::TestRunner {
    proptest::test_runner::TestRunner::new(ProptestConfig {
        cases: times(cases),
        failure_persistence: None,
        ..ProptestConfig::default()
    })
}
