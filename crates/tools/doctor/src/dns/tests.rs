//! Replies that are hard to get from real servers. `tests/system/first_steps` has the usual ones.

use std::net::IpAddr;

use pointsman_wire::{Class, Message, MessageRecord, Name, RecordType};

use super::*;
use crate::Urgency::{Error, Note, Unchecked, Warning};
use crate::{Diagnosis, Kind, Urgency};

const AUTHORITATIVE: u16 = 1 << 10;
const REFUSED: u16 = 5;
const COMPLETE: [&str; 4] = [
    "z.test ns.z.test",
    "z.test ns.other",
    "ns.z.test 192.0.2.1",
    "ns.z.test 2001:db8::1",
];

fn name(text: &str) -> Name {
    Name::parse(text).unwrap()
}

/// Each record is an owner and its data. Names are sent in upper case.
fn reply(flags: u16, records: &[&str]) -> Reply {
    let wire = |text| name(text).as_wire().to_ascii_uppercase();
    let records = records.iter().map(|text| {
        let (owner, data) = text.split_once(' ').unwrap();
        let (rtype, rdata) = match data.parse() {
            Ok(IpAddr::V4(address)) => (RecordType::A, address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => (RecordType::AAAA, address.octets().to_vec()),
            Err(_) if data == "SOA" => (RecordType::SOA, vec![0; 22]),
            Err(_) => (RecordType::NS, wire(data)),
        };
        MessageRecord {
            owner: wire(owner),
            rtype,
            class: Class::IN,
            ttl: 1,
            rdata,
        }
    });
    Ok(Message {
        id: 0,
        flags,
        questions: Vec::new(),
        sections: [records.collect(), Vec::new(), Vec::new()],
        opt: None,
    }
    .into())
}

fn survey(referrals: &[Reply]) -> Survey {
    let addresses = ["192.0.2.1", "2001:db8::1"].map(|it| it.parse().unwrap());
    let expected = Expected {
        zone: name("z.test"),
        name_servers: [
            (name("ns.z.test"), Some(addresses.into())),
            (name("ns.other"), None),
        ]
        .into(),
        parents: Vec::new(),
        questions: Vec::new(),
        questions_left_out: 0,
        serial: None,
    };
    let parents = (1..).zip(referrals).map(|(nth, it)| ParentServer {
        address: ([10, 0, 0, nth], 53).into(),
        referral: it.clone(),
        ds: it.clone(),
    });
    Survey {
        expected,
        parents: Ok(parents.collect()),
        hosts: [].into(),
        servers: Vec::new(),
        resolved: None,
    }
}

fn kinds(findings: &[Diagnosis]) -> Vec<(Urgency, Kind)> {
    findings.iter().map(|it| (it.severity, it.kind)).collect()
}

fn judged(referrals: &[Reply]) -> Vec<(Urgency, Kind)> {
    kinds(&delegation(&survey(referrals)))
}

#[test]
fn case_does_not_matter_and_a_server_outside_the_zone_needs_no_glue() {
    assert_eq!(judged(&[reply(0, &COMPLETE)]), []);
}

#[test]
fn missing_and_stale_ipv6_glue_is_found() {
    assert_eq!(
        judged(&[reply(0, &COMPLETE[..3])]),
        [(Warning, Kind::GlueMissing)]
    );
    assert_eq!(
        judged(&[reply(
            0,
            &[&COMPLETE[..], &["ns.z.test 2001:db8::2"]].concat()
        )]),
        [(Error, Kind::GlueDiffers)]
    );
}

#[test]
fn a_parent_server_that_lags_is_named() {
    let found = delegation(&survey(&[reply(0, &COMPLETE), reply(AUTHORITATIVE, &[])]));
    assert_eq!(kinds(&found), [(Error, Kind::NotDelegated)]);
    assert!(found[0].message.contains("10.0.0.2"));
}

#[test]
fn a_parent_that_shows_no_delegation_neither_passes_nor_fails() {
    assert_eq!(
        judged(&[reply(REFUSED, &[])]),
        [(Unchecked, Kind::NotChecked)]
    );
    assert_eq!(
        judged(&[reply(AUTHORITATIVE, &COMPLETE[..2])]),
        [(Note, Kind::NotChecked)]
    );
    assert_eq!(
        kinds(&ds_records(&survey(&[reply(REFUSED, &[])]))),
        [(Unchecked, Kind::NotChecked)]
    );
}

#[test]
fn a_missing_route_is_not_blamed_on_the_server_but_a_cached_answer_is() {
    let judged = |replies: &[Reply]| {
        let each = replies.iter().map(|it| NameServer {
            host: name("ns.z.test"),
            address: [0; 4].into(),
            udp: it.clone(),
            tcp: it.clone(),
            keys: None,
            answers: Vec::new(),
        });
        kinds(&servers(&Survey {
            servers: each.collect(),
            ..survey(&[])
        }))
    };

    let no_route = || Err(NoReply::NotSent(String::new()));
    assert_eq!(
        judged(&[no_route(), reply(AUTHORITATIVE, &["z.test SOA"])]),
        [(Note, Kind::NotChecked)]
    );
    assert_eq!(judged(&[no_route()]), [(Unchecked, Kind::NotChecked)]);
    assert_eq!(
        judged(&[reply(0, &["z.test SOA"])]),
        [(Error, Kind::NotAuthoritative)]
    );
}
