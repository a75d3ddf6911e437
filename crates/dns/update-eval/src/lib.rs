//! What an update changes: the prerequisites and the changes of RFC 2136 §3, evaluated by hickory's
//! zone handler.
//!
//! The evaluation is a pure function, but hickory-server depends on Tokio, so the pure crates get
//! it as an argument ([`pointsman_update::Evaluate`]).
//!
//! The handler gets a copy of the record sets at the names that the message mentions, because
//! nothing else matters for the result. Where hickory 0.26 departs from the RFC, the update's
//! records are rewritten first. A comment at each such place gives the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use hickory_proto::op::{ResponseCode, UpdateMessage as _};
use hickory_proto::rr::{DNSClass, Name as HickoryName, Record, RecordType as HickoryType, RrKey};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use hickory_server::net::runtime::TokioRuntimeProvider;
use hickory_server::store::in_memory::InMemoryZoneHandler;
use hickory_server::store::sqlite::SqliteZoneHandler;
use hickory_server::zone_handler::{AxfrPolicy, ZoneType};
use pointsman_update::{NameContents, Rrset, UpdateMessage, name_of, rdata_of};
use pointsman_wire::{Name, Rcode, RecordType};

/// Record sets by their owner and type.
type Sets = BTreeMap<(Name, RecordType), Rrset>;

type Handler = SqliteZoneHandler<TokioRuntimeProvider>;

/// Evaluates an update. `known` returns what the zone has at a name now. Returns the sets that
/// change, each with its owner; without any the update changes nothing.
///
/// # Errors
/// The response code: a prerequisite does not hold, or the message is malformed.
pub fn evaluate(
    apex: &Name,
    request: &UpdateMessage,
    known: &dyn Fn(&Name) -> NameContents,
) -> Result<Vec<(Name, Rrset)>, Rcode> {
    // Hickory reads the zone's SOA record for each change.
    let names = request.names().into_iter().chain([apex.clone()]);
    let known: BTreeMap<Name, NameContents> =
        names.map(|name| (name.clone(), known(&name))).collect();
    prerequisites(apex, request, &known)?;
    let before = known.into_iter().flat_map(|(name, known)| {
        known
            .sets
            .into_iter()
            .map(move |set| ((name.clone(), set.rtype), set))
    });
    let before: Sets = before.collect();
    let handler = copy(apex, before.iter().map(|((name, _), set)| (name, set)))?;
    at_once(handler.pre_scan(request.message().updates())).map_err(code)?;
    let origin = hickory(apex)?;
    for record in request.message().updates() {
        for record in reworded(record, &origin, &handler) {
            at_once(handler.update_records(&[record], false)).map_err(code)?;
        }
    }

    // A DS record exists only at a delegation (RFC 4035 §2.4).
    let about_cuts = request.message().updates().iter();
    for record in
        about_cuts.filter(|it| matches!(it.record_type(), HickoryType::NS | HickoryType::DS))
    {
        let servers = RrKey::new((&record.name).into(), HickoryType::NS);
        if record.name == origin || !at_once(handler.records()).contains_key(&servers) {
            at_once(handler.update_records(&[deletion(record, HickoryType::DS)], false))
                .map_err(code)?;
        }
    }

    changed(&handler, before)
}

/// The change that deletes a set at the name of a record.
fn deletion(record: &Record, rtype: HickoryType) -> Record {
    let mut all = Record::update0(record.name.clone(), 0, rtype);
    all.dns_class = DNSClass::ANY;
    all
}

/// Checks each prerequisite against a copy that has only what the prerequisite is about: hickory's
/// lookup would also find the records that a CNAME or a wildcard leads to.
fn prerequisites(
    apex: &Name,
    request: &UpdateMessage,
    known: &BTreeMap<Name, NameContents>,
) -> Result<(), Rcode> {
    let at = |name: &Name| {
        known
            .get(name)
            .into_iter()
            .flat_map(|known| known.sets.iter().chain(&known.given))
    };

    // How many records each set must have: hickory checks that each of them is there, and not that
    // there are no others.
    let mut wanted: BTreeMap<(Name, u16), BTreeSet<Vec<u8>>> = BTreeMap::new();
    for record in request.message().prerequisites() {
        let rtype = u16::from(record.record_type());
        let owner = name_of(&record.name).ok_or(Rcode::FORMERR)?;
        let about = at(&owner).filter(|set| rtype == RecordType::ANY.0 || set.rtype.0 == rtype);
        at_once(
            copy(apex, about.map(|set| (&owner, set)))?
                .verify_prerequisites(std::slice::from_ref(record)),
        )
        .map_err(code)?;
        if record.dns_class == DNSClass::IN {
            wanted
                .entry((owner, rtype))
                .or_default()
                .insert(rdata_of(record).ok_or(Rcode::FORMERR)?);
        }
    }

    for ((owner, rtype), records) in wanted {
        let set = at(&owner).find(|set| set.rtype.0 == rtype);
        if set.map_or(0, |set| set.records.len()) != records.len() {
            return Err(Rcode::NXRRSET);
        }
    }

    Ok(())
}

/// Rewrites a change so that hickory applies it as RFC 2136 §3.4.2 requires.
fn reworded(record: &Record, origin: &HickoryName, handler: &Handler) -> Vec<Record> {
    let at_apex = record.name == *origin;
    let delete_set = |rtype: HickoryType| deletion(record, rtype);
    let records = at_once(handler.records());
    let first = RrKey::new((&record.name).into(), HickoryType::ZERO);
    let here = records
        .range(first..)
        .map(|(_, set)| set)
        .take_while(|set| *set.name() == record.name);
    match (record.dns_class, record.record_type()) {
        // Hickory would delete the SOA and NS records of the zone, and keep those of a delegation.
        (DNSClass::ANY, HickoryType::ANY) => {
            let types = here.map(|set| set.record_type());
            let types = types
                .filter(|rtype| !(at_apex && matches!(rtype, HickoryType::SOA | HickoryType::NS)));
            types.map(delete_set).collect()
        }
        (DNSClass::NONE, HickoryType::SOA) => Vec::new(),
        // Hickory keeps the set without records, which forbids a CNAME at this name, and never
        // deletes the last NS record of a delegation.
        (DNSClass::NONE, rtype) => {
            let set = here.into_iter().find(|set| set.record_type() == rtype);
            let is_last = set.is_some_and(|set| {
                let mut left = set.records_without_rrsigs();
                left.all(|other| other.data == record.data)
            });
            if !is_last {
                vec![record.clone()]
            } else if at_apex && rtype == HickoryType::NS {
                Vec::new()
            } else {
                vec![delete_set(rtype)]
            }
        }
        // Hickory treats a record that differs only in its TTL as a duplicate, and changes nothing.
        (DNSClass::IN, rtype) if !matches!(rtype, HickoryType::SOA | HickoryType::CNAME) => {
            let set = here.into_iter().find(|set| set.record_type() == rtype);
            let same = set
                .filter(|set| set.ttl() != record.ttl)
                .map(|set| set.records_without_rrsigs());
            let same: Vec<&Record> = same.into_iter().flatten().collect();
            if !same.iter().any(|other| other.data == record.data) {
                vec![record.clone()]
            } else if same.len() == 1 {
                vec![delete_set(rtype), record.clone()]
            } else {
                let mut gone = record.clone();
                gone.dns_class = DNSClass::NONE;
                gone.ttl = 0;
                vec![gone, record.clone()]
            }
        }
        // An SOA record is valid only at the apex.
        (DNSClass::IN, HickoryType::SOA) if !at_apex => Vec::new(),
        _ => vec![record.clone()],
    }
}

/// The sets that differ from `before`.
fn changed(handler: &Handler, mut before: Sets) -> Result<Vec<(Name, Rrset)>, Rcode> {
    let mut changes = Vec::new();
    for set in at_once(handler.records()).values() {
        let owner = name_of(set.name()).ok_or(Rcode::SERVFAIL)?;
        let rtype = RecordType(set.record_type().into());
        let rdatas: Option<BTreeSet<Vec<u8>>> =
            set.records_without_rrsigs().map(rdata_of).collect();
        let new = Rrset {
            rtype,
            ttl: set.ttl(),
            records: rdatas.ok_or(Rcode::FORMERR)?.into_iter().collect(),
        };
        if new.records.is_empty() {
            continue;
        }

        let old = before.remove(&(owner.clone(), rtype));
        if !old.is_some_and(|old| old.is_equivalent(&new) && old.serial() == new.serial()) {
            changes.push((owner, new));
        }
    }

    changes.extend(before.into_iter().map(|((name, _), old)| {
        (
            name,
            Rrset {
                records: Vec::new(),
                ..old
            },
        )
    }));
    Ok(changes)
}

/// A zone handler with these sets.
fn copy<'s>(
    apex: &Name,
    sets: impl Iterator<Item = (&'s Name, &'s Rrset)>,
) -> Result<Handler, Rcode> {
    let mut zone = InMemoryZoneHandler::empty(hickory(apex)?, ZoneType::Primary, AxfrPolicy::Deny);
    for (name, set) in sets {
        for rdata in &set.records {
            zone.upsert_mut(record(name, set, rdata)?, 0);
        }
    }
    Ok(SqliteZoneHandler::new(zone, AxfrPolicy::Deny, true, false))
}

/// Polls a future once. It never waits, because no other task can lock the copy of the zone.
fn at_once<T>(future: impl Future<Output = T>) -> T {
    // Tokio's cooperative scheduling would otherwise make the locks yield occasionally.
    let mut future = pin!(tokio::task::unconstrained(future));
    match future
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("the locks of a copy are free"),
    }
}

fn code(code: ResponseCode) -> Rcode {
    Rcode(code.into())
}

fn hickory(name: &Name) -> Result<HickoryName, Rcode> {
    HickoryName::read(&mut BinDecoder::new(name.as_wire())).map_err(|_| Rcode::SERVFAIL)
}

fn record(name: &Name, set: &Rrset, rdata: &[u8]) -> Result<Record, Rcode> {
    let mut wire = name.as_wire().to_vec();
    wire.extend(set.rtype.0.to_be_bytes());
    wire.extend([0, 1]);
    wire.extend(set.ttl.to_be_bytes());
    wire.extend((rdata.len() as u16).to_be_bytes());
    wire.extend_from_slice(rdata);
    Record::read(&mut BinDecoder::new(&wire)).map_err(|_| Rcode::SERVFAIL)
}
