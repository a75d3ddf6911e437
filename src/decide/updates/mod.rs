//! Dynamic updates: decides on them, and keeps the records that they have set.
//!
//! The site that takes the order decides on the records as they are after the update before, also where the table does
//! not have those yet. Then each site compiles its zones anew with the records of the store ([`Daemon::outdated`]).

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde_json::Value;

use super::daemon::Daemon;
use super::keys::StateKey;
use super::{Event, Setup};
use crate::base::{Now, Timestamp};
use crate::config::ZoneFile;
use crate::table::given_types;
use crate::transfer::{Records, Serial};
use crate::update::{ChangedSet, Request, Updates, ZoneUpdates, evaluate, refused};
use crate::wire::{Base64, Name, Rcode, RecordType};

/// The longest value of a zone, in octets: etcd takes 1.5 MiB at once.
const OCTETS_MAX: usize = 1 << 20;

/// Reads the records that updates have set from the stored state.
pub(super) fn restored(state: &BTreeMap<String, Value>) -> Arc<Updates> {
    let zones = state.iter().filter_map(|(key, value)| match StateKey::parse(key) {
        StateKey::Update(zone) => {
            Some((Name::parse(zone).ok()?, serde_json::from_value(value.clone()).ok()?))
        }
        _ => None,
    });
    Arc::new(zones.collect())
}

/// An update that was not carried out.
struct Refusal {
    rcode: Rcode,
    why: String,
}

impl Refusal {
    fn new(rcode: Rcode, why: impl Into<String>) -> Self {
        Self { rcode, why: why.into() }
    }
}

impl Daemon {
    /// Carries out an update message. Returns the response code, and after it the reason for any but NOERROR.
    pub(super) fn update(&mut self, zone: &str, message: &str, key: &str, now: Now) -> String {
        match self.updated(zone, message, key, now.wall) {
            Ok(()) => Rcode::NOERROR.to_string(),
            Err(Refusal { rcode, why }) => format!("{rcode} {why}"),
        }
    }

    fn updated(&mut self, zone: &str, message: &str, key: &str, now: Timestamp) -> Result<(), Refusal> {
        let setup = Arc::clone(&self.setup);
        let file = |name: &Name| setup.config.zones.iter().find(|zone| zone.name == *name);
        let apex = Name::parse(zone).ok().and_then(|name| file(&name));
        let ZoneFile { name: apex, updates: rules, primary, .. } =
            apex.ok_or_else(|| Refusal::new(Rcode::NOTAUTH, format!("{zone} is none of our zones")))?;
        let site = &setup.config.site.name;
        if let Some(primary) = primary.as_ref().filter(|primary| self.sites.is_none() && *primary != site) {
            return Err(Refusal::new(Rcode::REFUSED, format!("site {primary} takes the updates of {apex}")));
        }
        if let Some(why) = self.store_trouble().or(self.storeless.as_deref()) {
            return Err(Refusal::new(Rcode::SERVFAIL, format!("the update cannot be stored: {why}")));
        }
        let key = Name::parse(key).map_err(|_| Refusal::new(Rcode::REFUSED, "the key has no name"))?;
        let request = decoded(message).ok_or(Rcode::FORMERR).and_then(|octets| Request::read(&octets));
        let request = request.map_err(|rcode| Refusal::new(rcode, "the message cannot be read"))?;
        let newest = self.updates.get(apex).cloned().unwrap_or_default();
        let known = |name: &Name| sets(&setup, apex, &newest, name);
        let types = |name: &Name| known(name).iter().map(|set| set.rtype).collect();
        if let Some(why) = refused(rules, apex, &key, &request, &types) {
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        // A library evaluates it, whose mistakes must not end the daemon.
        let changes = catch_unwind(AssertUnwindSafe(|| evaluate(apex, &request, &known)));
        let changes = changes.unwrap_or(Err(Rcode::SERVFAIL));
        let changes = changes.map_err(|rcode| {
            Refusal::new(rcode, "a prerequisite does not hold, or a record makes no sense")
        })?;
        let clashes = changes.iter().find_map(|change| {
            clash(&setup, apex, change).or_else(|| clash_with_alias(&known(&change.name), &changes, change))
        });
        if let Some(why) = clashes {
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        if changes.is_empty() {
            return Ok(());
        }
        let serial_of = |set: &ChangedSet| {
            let serial = set.records.first()?.last_chunk::<20>()?.first_chunk()?;
            (set.rtype == RecordType::SOA).then_some(Serial(u32::from_be_bytes(*serial)))
        };
        let serial = known(apex).iter().find_map(serial_of).unwrap_or_default();
        let wanted = changes.iter().find_map(serial_of).filter(|wanted| wanted.is_newer_than(serial));
        let serial = wanted.unwrap_or_else(|| serial.plus(1));
        let mut next = newest;
        next.take(&changes, serial, &key, now);
        let value = serde_json::to_value(&next).expect("names and records are texts");
        if value.to_string().len() > OCTETS_MAX {
            let why = format!("{apex} has too many records from updates: move some into its file");
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        let shown = changes.iter().map(|change| format!("{} {}", change.name, change.rtype));
        self.events.push(Event::ZoneUpdated {
            zone: apex.to_string(),
            by: key.to_string(),
            serial: serial.0,
            sets: shown.collect(),
        });
        self.keep_updates(apex, next);
        Ok(())
    }

    /// Gives records that updates have set back to the zone's file.
    pub(super) fn reset_updates(
        &mut self,
        zone: &str,
        name: Option<&str>,
        rtype: Option<&str>,
        owner: String,
    ) -> Result<String, String> {
        let parse = |text: &str| Name::parse(text).map_err(|why| format!("`{text}` is no name: {why}"));
        let apex = parse(zone)?;
        let name = name.map(parse).transpose()?;
        let known = |text: &str| {
            RecordType::parse(text.as_bytes()).ok_or_else(|| format!("`{text}` is no type of records"))
        };
        let rtype = rtype.map(known).transpose()?;
        let mut left = self.updates.get(&apex).cloned().unwrap_or_default();
        let gone = left.forget(name.as_ref(), rtype);
        if gone == 0 {
            return Err(format!("no update has set such a record in {apex}"));
        }
        left.serial = left.serial.plus(1);
        let serial = left.serial.0;
        self.events.push(Event::ZoneUpdated { zone: apex.to_string(), by: owner, serial, sets: Vec::new() });
        self.keep_updates(&apex, left);
        Ok(format!("{apex} has {gone} record sets of its file again"))
    }

    fn keep_updates(&mut self, apex: &Name, updates: ZoneUpdates) {
        self.remember(StateKey::Update(&apex.to_string()), Some(&updates));
        Arc::make_mut(&mut self.updates).insert(apex.clone(), updates);
    }

    /// Takes over what another site has stored.
    pub(super) fn take_over_updates(&mut self, zone: &str, text: Option<&str>) {
        let Ok(apex) = Name::parse(zone) else { return };
        let updates: Option<ZoneUpdates> = text.and_then(|text| serde_json::from_str(text).ok());
        if self.updates.get(&apex) == updates.as_ref() {
            return;
        }
        let zones = Arc::make_mut(&mut self.updates);
        match updates {
            Some(updates) => drop(zones.insert(apex, updates)),
            None => drop(zones.remove(&apex)),
        }
    }

    /// The records that updates have set, if the zones are served with older ones; `None` if they are up to date.
    pub fn outdated(&self) -> Option<Arc<Updates>> {
        let served = &self.setup.updates;
        let same = Arc::ptr_eq(served, &self.updates) || **served == *self.updates;
        (!same).then(|| Arc::clone(&self.updates))
    }

    /// Takes over zones with newer updates, under the same configuration.
    pub fn amend(&mut self, setup: Arc<Setup>) {
        debug_assert!(Arc::ptr_eq(&self.setup.config, &setup.config));
        self.publisher.reconfigured(&setup, self.storeless.is_some());
        // An update may have changed ALIAS records.
        self.aliases.reconfigured(&setup);
        self.setup = setup;
    }
}

fn decoded(text: &str) -> Option<Vec<u8>> {
    let (mut octets, mut base64) = (Vec::new(), Base64::default());
    (base64.push(text.as_bytes(), &mut octets) && base64.finish()).then_some(octets)
}

/// The record sets at a name: as the last update has left them, else as the table has them.
fn sets(setup: &Setup, apex: &Name, newest: &ZoneUpdates, name: &Name) -> Vec<ChangedSet> {
    let Some(number) = setup.image.zone(apex.as_wire()) else { return Vec::new() };
    let records = setup.image.records_at(number, name.as_wire());
    let mut sets: Vec<ChangedSet> = Vec::new();
    for record in Records(&records) {
        match sets.iter_mut().find(|set| set.rtype == record.rtype()) {
            Some(set) => set.records.push(record.rdata().to_vec()),
            None => sets.push(ChangedSet {
                name: name.clone(),
                rtype: record.rtype(),
                ttl: record.ttl(),
                records: vec![record.rdata().to_vec()],
            }),
        }
    }
    for set in newest.changed_at(name) {
        sets.retain(|old| old.rtype != set.rtype);
        if !set.records.is_empty() {
            sets.push(set);
        }
    }
    sets
}

/// Why a record set cannot stand beside an ALIAS record, which gives all addresses of its name; `None` if there is none.
fn clash_with_alias(known: &[ChangedSet], changes: &[ChangedSet], change: &ChangedSet) -> Option<String> {
    let ChangedSet { name, rtype, records, .. } = change;
    let of = |sets: &[ChangedSet], rtype: RecordType| {
        sets.iter().find(|set| set.rtype == rtype && set.name == *name).map(|set| !set.records.is_empty())
    };
    let has = |rtype: RecordType| of(changes, rtype).or(of(known, rtype)).unwrap_or_default();
    let addresses = [RecordType::A, RecordType::AAAA, RecordType::CNAME];
    let is_about = addresses.contains(rtype) || *rtype == RecordType::ALIAS;
    let clashes = is_about && !records.is_empty() && has(RecordType::ALIAS) && addresses.into_iter().any(has);
    clashes.then(|| format!("{name} has an ALIAS record, which gives its addresses"))
}

/// Why a record set cannot stand in a zone; `None` if it can.
fn clash(setup: &Setup, apex: &Name, change: &ChangedSet) -> Option<String> {
    let ChangedSet { name, rtype, records, .. } = change;
    if records.is_empty() {
        return None;
    }
    let below = |other: &ZoneFile| other.name != *apex && other.name.is_at_or_under(apex);
    let other = setup.config.zones.iter().find(|zone| below(zone) && name.is_at_or_under(&zone.name));
    if let Some(other) =
        other.filter(|zone| zone.name != *name || ![RecordType::NS, RecordType::DS].contains(rtype))
    {
        return Some(format!("{name} belongs to the zone {}", other.name));
    }
    let services = setup.config.services.iter();
    let mut names = services.flat_map(|(id, service)| service.names.iter().map(move |(name, _)| (name, id)));
    let clashes = |(service, id): (&Name, crate::base::ServiceId)| {
        let same = service == name
            && (*rtype == RecordType::CNAME || given_types(&setup.config.services[id]).contains(rtype));
        let hidden = *rtype == RecordType::NS && name != apex && service.is_at_or_under(name);
        (same || hidden).then(|| setup.config.services.name(id).to_string())
    };
    names.find_map(clashes).map(|service| format!("{name} {rtype} is given by the service {service}"))
}
