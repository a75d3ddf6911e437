//! Views: the answers for a client whose network has its own view of the zone.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Generation, Named, SourceText};
use pointsman_geo::{GeoWorld, parse_networks};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_table::{Answers, Image, Table, Viewers};
use pointsman_wire::{Message, Name, RecordType, ask};
use pointsman_zone::{self as zone, Zone, ZoneView};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::oracle::{line, name, rtype, zone_text};
use crate::zoo;
use pointsman_test_support::times;

const OFFICE: &str = "10.1.2.3";
const LAB: &str = "10.9.0.1";
const ANYBODY: &str = "192.0.2.200";

fn viewers() -> Option<Arc<Viewers>> {
    let list = SourceText::new("networks.txt", "10.0.0.0/8 office\n10.9.0.0/16 lab\n");
    let world = GeoWorld::build([parse_networks(&list).unwrap().0]).unwrap();
    Viewers::new(&BTreeSet::from(["office", "lab"]), &world).unwrap()
}

fn view(apex: &str, label: &str, text: &str) -> ZoneView {
    let source = SourceText::new(label, format!("$TTL 300\n{text}"));
    let mut no_files = |_: &std::path::Path| Err("no files here".to_owned());
    let (records, _) = zone::parse_view(&source, &Name::parse(apex).unwrap(), &mut no_files)
        .unwrap_or_else(|wrong| panic!("{}", wrong.render(false)));
    ZoneView {
        label: label.into(),
        records: Arc::new(records),
    }
}

fn reply(table: &Table, client: &str, name: &Name, rtype: RecordType) -> Message {
    let asker = Asker {
        client: client.parse::<IpAddr>().unwrap(),
        transport: Transport::Tcp,
    };
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let len = answer(
        &ask(1, name, rtype, None),
        &mut out,
        table,
        &asker,
        &mut worker,
    )
    .expect("it answers");
    Message::read(&out[..len]).unwrap()
}

/// Code and data of the answer section.
fn short(table: &Table, client: &str, name: &str, rtype: RecordType) -> String {
    let message = reply(table, client, &Name::parse(name).unwrap(), rtype);
    let data = message.sections[0].iter().map(|record| {
        let text = record.to_string();
        text.split('\t').skip(3).collect::<Vec<_>>().join(" ")
    });
    let data: BTreeSet<String> = data.collect();
    format!(
        "{} {}",
        message.rcode(),
        data.into_iter().collect::<Vec<_>>().join(", ")
    )
}

#[test]
fn clients_get_the_records_of_their_view() {
    let config = zoo::config(zoo::CONFIG);
    let views = vec![
        view("example.com", "lab", "host A 10.9.0.9\n"),
        view(
            "example.com",
            "office",
            "host A 10.0.0.1\n@ MX 5 mail\nmail A 10.0.0.25\nalias A 10.0.0.2\n\
             intranet A 10.0.0.3\n*.dev A 10.0.0.4\n\
             storefront A 10.0.0.5\nspread TXT inside\nlab.dev NS ns.lab.dev\n\
             ns.lab.dev A 10.0.0.6\n",
        ),
    ];
    let zone = zoo::zone("example.com", zoo::ZONE).with_views(views);
    let (image, _) =
        Image::build(&[zone], &config).unwrap_or_else(|wrong| panic!("{}", wrong.render(false)));
    let answers = config.services.values().map(|service| {
        let choice = Choice::of(Pick::certain(service.regions[0]), zoo::SERVICE_TTL);
        Answers::compile(service, &Audience::unlocated(service), &choice)
    });
    let table =
        Table::new(Generation(1), Arc::clone(&image), answers.collect()).with_viewers(viewers());
    for (client, name, rtype, expected) in [
        (
            ANYBODY,
            "host.example.com",
            RecordType::A,
            "NOERROR A 192.0.2.1",
        ),
        (
            OFFICE,
            "host.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.1",
        ),
        (LAB, "host.example.com", RecordType::A, "NOERROR A 10.9.0.9"),
        // Records that the view does not override are unchanged.
        (
            OFFICE,
            "HOST.example.com",
            RecordType::TXT,
            "NOERROR TXT \"a host\"",
        ),
        (OFFICE, "many.example.com", RecordType::AAAA, "NOERROR "),
        (
            OFFICE,
            "example.com",
            RecordType::MX,
            "NOERROR MX 5 mail.example.com.",
        ),
        // The view's records replace a CNAME.
        (
            ANYBODY,
            "alias.example.com",
            RecordType::A,
            "NOERROR A 192.0.2.1, CNAME host.example.com.",
        ),
        (
            OFFICE,
            "alias.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.2",
        ),
        (
            OFFICE,
            "chain.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.2, CNAME alias.example.com.",
        ),
        // Names that only the view has.
        (ANYBODY, "intranet.example.com", RecordType::A, "NXDOMAIN "),
        (LAB, "intranet.example.com", RecordType::A, "NXDOMAIN "),
        (
            OFFICE,
            "intranet.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.3",
        ),
        (OFFICE, "dev.example.com", RecordType::A, "NOERROR "),
        (
            OFFICE,
            "x.y.dev.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.4",
        ),
        (ANYBODY, "x.y.dev.example.com", RecordType::A, "NXDOMAIN "),
        // A service stays, unless the view has records of a type that it gives.
        (
            ANYBODY,
            "storefront.example.com",
            RecordType::A,
            "NOERROR A 192.0.2.10",
        ),
        (
            OFFICE,
            "storefront.example.com",
            RecordType::A,
            "NOERROR A 10.0.0.5",
        ),
        (
            OFFICE,
            "storefront.example.com",
            RecordType::AAAA,
            "NOERROR ",
        ),
        (
            OFFICE,
            "spread.example.com",
            RecordType::A,
            "NOERROR A 192.0.2.11",
        ),
        (
            OFFICE,
            "spread.example.com",
            RecordType::TXT,
            "NOERROR TXT \"inside\"",
        ),
    ] {
        assert_eq!(
            short(&table, client, name, rtype),
            expected,
            "{client} {name} {rtype}"
        );
    }

    let mail = reply(
        &table,
        OFFICE,
        &Name::parse("example.com").unwrap(),
        RecordType::MX,
    );
    assert!(
        mail.sections[2]
            .iter()
            .any(|record| record.to_string().contains("10.0.0.25")),
        "{mail}"
    );
    let referral = reply(
        &table,
        OFFICE,
        &Name::parse("a.lab.dev.example.com").unwrap(),
        RecordType::A,
    );
    assert!(
        referral.sections[2]
            .iter()
            .any(|record| record.to_string().contains("10.0.0.6")),
        "{referral}"
    );

    // Any client can claim any subnet, so the subnet option does not select a view.
    let mut query = ask(
        1,
        &Name::parse("host.example.com").unwrap(),
        RecordType::A,
        Some(1232),
    );
    zoo::add_subnet(&mut query, &"10.1.2.0/24".parse().unwrap());
    let asker = Asker {
        client: ANYBODY.parse().unwrap(),
        transport: Transport::Tcp,
    };
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let len = answer(&query, &mut out, &table, &asker, &mut worker).unwrap();
    assert!(
        Message::read(&out[..len])
            .unwrap()
            .to_string()
            .contains("192.0.2.1")
    );

    // A zone that is compiled again from what is served keeps its views.
    let restored = image.restored(&Name::parse("example.com").unwrap());
    assert_eq!(restored.views().len(), 2);
}

#[test]
fn invalid_views_are_refused_with_a_hint() {
    let parse = |text: &str| {
        let mut no_files = |_: &std::path::Path| Err("no files here".to_owned());
        let apex = Name::parse("x.test").unwrap();
        zone::parse_view(
            &SourceText::new("view", format!("$TTL 9\n{text}\n")),
            &apex,
            &mut no_files,
        )
    };

    for (text, cure) in [
        ("@ SOA ns h 1 2 3 4 5", "delete it"),
        ("www ALIAS lb.test.", "write the addresses"),
        ("@ CNAME lb.test.", "write addresses"),
    ] {
        let output = parse(text).unwrap_err().render(false);
        assert!(
            output.contains("view:2:1") && output.contains(cure),
            "{output}"
        );
    }

    assert!(
        parse("www CNAME a\nwww A 192.0.2.1")
            .unwrap_err()
            .render(false)
            .contains("cannot coexist")
    );
    assert!(parse("www CNAME lb.test.").is_ok());
}

/// The zone that is equivalent to a view.
fn merged(common: &Zone, view: &Zone) -> Zone {
    let replaces = |owner: &[u8], rtype: RecordType| {
        let Some(there) = view.find(owner) else {
            return false;
        };
        rtype == RecordType::CNAME
            || there.set(RecordType::CNAME).is_some()
            || there.set(rtype).is_some()
    };

    let mut records = Vec::new();
    for (zone, is_common) in [(common, true), (view, false)] {
        for (owner, set) in zone
            .owners()
            .flat_map(|owner| owner.sets().map(move |set| (owner, set)))
        {
            if !is_common || !replaces(owner.name(), set.rtype()) {
                records.extend(
                    set.rdatas()
                        .map(|rdata| (owner.name(), set.rtype(), set.ttl(), rdata)),
                );
            }
        }
    }

    zone::restore(common.apex(), records.into_iter())
}

/// A view is answered like a zone in which the view's records replace the common ones.
#[test]
fn a_view_is_answered_like_a_zone_of_its_own() {
    let config = Config {
        cases: times(600),
        failure_persistence: None,
        ..Config::default()
    };
    let zones = prop::collection::vec(line(), 0..14).prop_map(zone_text);
    let views = prop::collection::vec(line(), 1..8);
    let questions = prop::collection::vec((name(), rtype()), 16);
    let viewers = viewers();
    let run =
        TestRunner::new(config).run(&(zones, views, questions), |(text, lines, questions)| {
            // The generator makes a whole zone; a view must not have its first three lines.
            let inside: String = zone_text(lines)
                .lines()
                .skip(3)
                .map(|line| format!("{line}\n"))
                .collect();
            let common = zoo::zone("z", &text);
            let view = view("z", "office", &inside);
            let whole = merged(&common, &view.records);
            let compiled = |zone: Zone| Image::with_services(&[zone], &Named::default()).unwrap().0;
            let seen = Table::new(
                Generation(1),
                compiled(common.with_views(vec![view])),
                Vec::new(),
            );
            let seen = seen.with_viewers(viewers.clone());
            let alone = Table::new(Generation(1), compiled(whole), Vec::new());
            for (name, rtype) in questions {
                let name = Name::parse(&name).unwrap();
                let [ours, theirs] =
                    [&seen, &alone].map(|table| reply(table, OFFICE, &name, rtype));
                let sets = |message: &Message| -> Vec<BTreeSet<String>> {
                    message
                        .sections
                        .iter()
                        .map(|all| all.iter().map(ToString::to_string).collect())
                        .collect()
                };

                let ([answer, authority, beside], [their_answer, their_authority, all_beside]) =
                    (&sets(&ours)[..], &sets(&theirs)[..])
                else {
                    panic!("a message has three sections")
                };

                let head = |message: &Message| (message.rcode(), message.flags);
                let ours = (head(&ours), answer, authority);
                let theirs = (head(&theirs), their_answer, their_authority);
                prop_assert_eq!(ours, theirs, "{} {}\n{}\n{}", name, rtype, text, inside);

                // Common records come without the addresses of names that only the view has.
                prop_assert!(
                    beside.is_subset(all_beside),
                    "{} {}: {:?}\n{}\n{}",
                    name,
                    rtype,
                    beside,
                    text,
                    inside
                );
            }

            Ok(())
        });
    run.unwrap_or_else(|why| panic!("{why}"));
}
