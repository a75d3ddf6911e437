//! Keeps the versions of zones for secondary servers: their serials, and the differences between
//! them.
//!
//! If a zone counts its own versions (`serial: increment` or `unixtime`, or once it has accepted a
//! dynamic update), the count is kept across restarts. A secondary must never see two contents
//! under one serial, nor newer contents under a lower serial. So each process reserves serials
//! ahead in the store. The next one starts above the reserved ones, unless the process before it
//! shut down cleanly and nothing has changed.
//!
//! Sites that share a store count together instead ([`together`]).
//!
//! If the serial is that of the file, operators may forget to raise it. Then two secondaries may
//! have different contents under one serial, and no difference from there can be right for both, so
//! they get the whole zone.

#[cfg(test)]
mod tests;
mod together;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Now, ServiceId};
use pointsman_config::{Config, SerialPolicy, ZoneFile};
use pointsman_routing::{Setup, digest};
use pointsman_store_protocol::ZONES;
use pointsman_table::{Answers, Image, ZoneDifference};
use pointsman_transfer::{
    Delta, History, Serial, TransferRecords, TsigKeys, ZoneState, Zones, digest as sum,
    soa_with_serial,
};
use pointsman_update::{Format, ZoneUpdates};
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::together::{Basis, Together};
use crate::events::Event;
use crate::storage::Storage;

pub(crate) use self::together::SharedVersion;

/// How many serials are reserved with one write.
const SERIALS_RESERVED: u32 = 64;
/// Keeps a jump of the serial small, because the epoch also jumps when fencing tokens are adopted.
const UNSTORED_PROCESSES_MAX: u64 = 1000;

/// The versions of a zone that other servers may have fetched. Kept in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct PublishedVersions {
    serial: Serial,
    /// No serial above this one was ever published.
    ceiling: Serial,
    /// A digest of all records of that version, see [`digest`]; 0 if no server may fetch it.
    digest: u64,
    /// No server has other records under this serial, nor a newer serial. For counted versions that
    /// is certain only once the process has ended: it may publish more before this is written.
    sealed: bool,
    /// The process that has reserved the serials; `None` if this site does not count them, or in
    /// earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    epoch: Option<u64>,
}

impl PublishedVersions {
    /// Each process between the one that stored this and the present one may have used serials
    /// whose reservation it could not store.
    fn resumed_by(self, epoch: u64) -> Self {
        let between = self
            .epoch
            .map_or(0, |stored| epoch.saturating_sub(stored + 1));
        let between = between.min(UNSTORED_PROCESSES_MAX) as u32;
        Self {
            ceiling: self.ceiling.plus(between * (SERIALS_RESERVED + 1)),
            sealed: self.sealed && between == 0,
            epoch: Some(epoch),
            ..self
        }
    }
}

fn key(zone: &Name) -> String {
    format!("{ZONES}{zone}")
}

/// Who counts a zone's versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Count {
    /// The author of the zone file, or another site.
    Elsewhere,
    /// This site.
    Here,
    /// All sites together.
    Together,
}

/// One zone, with the version that is published.
#[derive(Clone, Debug)]
struct VersionedZone {
    state: Arc<ZoneState>,
    count: Count,
    /// What is needed for [`Count::Together`].
    together: Together,
    published: PublishedVersions,
    policy: SerialPolicy,
    /// The serial of the SOA record in the image.
    image_serial: Serial,
    /// Why no server may fetch the zone, whatever its version.
    barred: Option<String>,
    /// Newer records, until the next conclusion makes a version of them.
    pending: Option<Pending>,
}

/// A zone after a reload or an update, of which no version was made yet.
#[derive(Clone, Debug)]
struct Pending {
    change: ZoneDifference,
    /// Its SOA record, with the newest serial of the file and the updates.
    soa: Vec<u8>,
    /// The digest of its records, see [`digest`].
    digest: u64,
    /// What the sites count versions of, see [`together`].
    basis: Basis,
    /// Only updates have changed it.
    by_update: bool,
    /// This process has not published the zone before.
    new: bool,
}

/// All zones, with their versions over flips and reloads.
#[derive(Clone, Debug, Default)]
pub(crate) struct ZoneKeeper {
    zones_by_number: Vec<VersionedZone>,
    keys: Arc<TsigKeys>,
    /// The number of this process.
    epoch: u64,
    /// The newest stored versions by state key, also of zones that are gone: the next reload may
    /// bring them back.
    kept: BTreeMap<String, PublishedVersions>,
    /// The versions that the sites share, by state key.
    shared: BTreeMap<String, SharedVersion>,
    /// The state keys of those that have changed since the last conclusion.
    shared_changed: BTreeSet<String>,
    /// The zones that are checked in the next conclusion: their records have changed, or follow
    /// services.
    due: BTreeSet<u16>,
    /// The zones that the sites count together and whose shared version this site does not publish.
    disagreeing: BTreeSet<u16>,
    /// The versions in the current table.
    published: Arc<Zones>,
    /// The site has no shared state.
    lacks_orders: bool,
    /// The site has missed a promotion.
    is_outdated: bool,
    moved: bool,
}

/// A zone in an image with updates.
#[derive(Clone, Copy)]
struct Loaded<'l> {
    setup: &'l Setup,
    image: &'l Image,
    number: u16,
    /// Nothing can be stored.
    storeless: bool,
}

impl ZoneKeeper {
    /// Starts from the versions that an earlier process has stored.
    pub(crate) fn new(state: &BTreeMap<String, Value>, epoch: u64) -> Self {
        let parse = |value: &Value| PublishedVersions::deserialize(value).ok();
        let zones = state
            .range(ZONES.to_owned()..)
            .take_while(|(key, _)| key.starts_with(ZONES));
        let kept = zones
            .filter_map(|(key, value)| Some((key.clone(), parse(value)?)))
            .collect();
        Self {
            kept,
            epoch,
            ..Self::default()
        }
    }

    /// Applies the zones of a setup. Existing zones keep their versions. `image`: the zones with
    /// their updates, which replaces `before`. `storeless`: nothing can be stored.
    pub(crate) fn take_over(
        &mut self,
        setup: &Setup,
        image: &Image,
        before: &Image,
        storeless: bool,
    ) {
        let mut zones_by_number: Vec<Option<VersionedZone>> =
            std::mem::take(&mut self.zones_by_number)
                .into_iter()
                .map(Some)
                .collect();
        let numbered = setup
            .config
            .zones
            .iter()
            .filter_map(|zone| Some((zone, image.zone(zone.name.as_wire())?)));
        for (zone, number) in numbered {
            let old_number = before.zone(zone.name.as_wire());
            let old = old_number.and_then(|old| zones_by_number.get_mut(usize::from(old))?.take());
            let file = setup
                .changes
                .get(usize::from(number))
                .unwrap_or(&ZoneDifference::Whole);
            let change = old_number.map_or(ZoneDifference::Whole, |old| {
                image.changed_with_file(number, before, old, file)
            });
            let versioned = self.renewed(
                old,
                Loaded {
                    setup,
                    image,
                    number,
                    storeless,
                },
                change,
                false,
            );
            self.zones_by_number.push(versioned);
        }

        self.due = (0..self.zones_by_number.len() as u16).collect();
        self.disagreeing.clear();
        self.keys = Arc::clone(&setup.tsig);
        self.moved = true;
    }

    /// Applies a zone of `image` that updates have changed since `before`.
    pub(crate) fn amended(
        &mut self,
        setup: &Setup,
        number: u16,
        image: &Image,
        before: &Image,
        storeless: bool,
    ) {
        let Some(old) = self.zones_by_number.get(usize::from(number)).cloned() else {
            return;
        };

        let change = image.changed_since(number, before, number);
        self.zones_by_number[usize::from(number)] = self.renewed(
            Some(old),
            Loaded {
                setup,
                image,
                number,
                storeless,
            },
            change,
            true,
        );
        self.due.insert(number);
        self.moved = true;
    }

    /// A zone with newer records. It keeps the versions of `old` if its serial is still counted in
    /// the same way.
    fn renewed(
        &self,
        old: Option<VersionedZone>,
        loaded: Loaded<'_>,
        change: ZoneDifference,
        by_update: bool,
    ) -> VersionedZone {
        let Loaded {
            setup,
            image,
            number,
            storeless,
        } = loaded;
        let config = &setup.config;
        let zone = &setup.config.zones[usize::from(number)];
        let updates = image.updates_of(number);
        let is_vacant = image.is_vacant(zone.name.as_wire());
        let counter = counter(config, zone, updates);

        // A vacant zone has no version to continue from; the server that served it last knows its
        // count.
        let count = match counter {
            _ if is_vacant => Count::Elsewhere,
            Count::Here if storeless => Count::Elsewhere,
            counter => counter,
        };
        let file_soa = setup.image.soa(number);
        let image_soa = image.soa(number);
        let image_serial = serial_of(&image_soa).unwrap_or_default();
        let serials = serial_of(&file_soa)
            .into_iter()
            .chain(updates.map(|updates| updates.serial));
        let soa = soa_with_serial(
            &image_soa,
            serials.reduce(Serial::newest).unwrap_or_default(),
        );
        let is_first_update = |old: &VersionedZone| by_update && old.count == Count::Elsewhere;

        // If the serial policy has changed, the zone's history for secondary servers starts again.
        let old = old.filter(|old| {
            old.has_version()
                && old.policy == zone.serial
                && (old.count == count || is_first_update(old))
        });

        // Secondary servers may have different records under a serial of the file.
        let is_unsure = old
            .as_ref()
            .is_some_and(|old| old.count != count && !old.published.sealed);
        let is_new = old.is_none();
        let mut versioned = old.unwrap_or_else(|| {
            let state = ZoneState::new(zone.name.clone(), Arc::clone(&zone.transfer), soa.clone());

            // Another server may have published this serial with other records.
            let unknown = PublishedVersions {
                serial: state.serial,
                ceiling: state.serial,
                digest: 0,
                sealed: false,
                epoch: None,
            };
            let mut published = self.kept.get(&key(&zone.name)).copied().unwrap_or(unknown);
            if count == Count::Here {
                published = published.resumed_by(self.epoch);
            }

            published.ceiling = updates.map_or(published.ceiling, |updates| {
                published.ceiling.newest(updates.serial)
            });
            let state = Arc::new(state);
            let together = Together::default();
            VersionedZone {
                state,
                count,
                together,
                published,
                policy: zone.serial,
                image_serial,
                barred: None,
                pending: None,
            }
        });
        let file = match setup.digest(number.into()) {
            0 if updates.is_some() => digest(&setup.image, number),
            file => file,
        };
        let digest = file.wrapping_add(image.digest_offset(number));
        let basis = match updates.filter(|updates| updates.format == Format::KeyPerSet) {
            Some(updates) => {
                let digest = file.wrapping_add(image.conflicts_digest(number));
                Basis {
                    digest,
                    soa: file_soa,
                    updates: Some(updates.serial),
                }
            }
            None => Basis {
                digest,
                soa: soa.clone(),
                updates: None,
            },
        };

        let change = if is_unsure {
            ZoneDifference::Whole
        } else {
            change
        };
        versioned.pending = Some(match versioned.pending.take() {
            Some(Pending {
                change: earlier,
                new,
                by_update: was,
                ..
            }) => Pending {
                change: together::joined(earlier, change),
                soa,
                digest,
                basis,
                by_update: by_update && was,
                new,
            },
            None => Pending {
                change,
                soa,
                digest,
                basis,
                by_update,
                new: is_new,
            },
        });
        versioned.count = count;
        versioned.image_serial = image_serial;
        versioned.barred = if is_vacant {
            Some("it cannot be loaded".to_owned())
        } else {
            withheld(config, zone, counter, storeless)
        };
        let state = Arc::make_mut(&mut versioned.state);
        state.rules = Arc::clone(&zone.transfer);
        state.takes_updates = !zone.updates.is_empty();
        state.withheld.clone_from(&versioned.barred);
        versioned
    }

    /// The serial that is published for a zone, or will be with the next conclusion at least.
    pub(crate) fn serial(&self, zone: u16) -> Option<Serial> {
        let versioned = self.zones_by_number.get(usize::from(zone))?;
        let pending = versioned
            .pending
            .as_ref()
            .and_then(|pending| serial_of(&pending.soa));
        Some(pending.map_or(versioned.state.serial, |pending| {
            versioned.state.serial.newest(pending)
        }))
    }

    /// The serial of a zone that follows on `last`. `wanted`: the one that an update asks for.
    pub(crate) fn next_serial(&self, zone: u16, wanted: Serial, last: Serial, now: Now) -> Serial {
        let policy = self
            .zones_by_number
            .get(usize::from(zone))
            .map(|versioned| versioned.policy);
        next_serial(policy.unwrap_or_default(), wanted, last, now)
    }

    /// Makes a new version of each zone that has changed, and reports it as an event. `given`: what
    /// secondary servers get for each service, and for how many seconds they may keep it.
    #[must_use]
    pub(crate) fn settle(
        &mut self,
        image: &Image,
        given: &dyn Fn(ServiceId) -> Option<(Answers, u32)>,
        now: Now,
        storage: &mut Storage,
    ) -> (Arc<Zones>, Vec<Event>) {
        let mut events = Vec::new();
        let shared_has_changed = std::mem::take(&mut self.shared_changed);
        let shared_changed = shared_has_changed
            .iter()
            .filter_map(|key| image.zone(Name::parse(key.strip_prefix(ZONES)?).ok()?.as_wire()));
        let mut due = std::mem::take(&mut self.due);
        due.extend(shared_changed);
        for number in due {
            let Some(versioned) = self.zones_by_number.get_mut(usize::from(number)) else {
                continue;
            };

            let key = key(&versioned.state.name);
            let shared = self.shared.get(&key).copied();
            let before = versioned.published;
            let (has_changed, event) =
                versioned.settle(image, given, shared, shared_has_changed.contains(&key), now);
            events.extend(event);
            if has_changed {
                self.moved = true;

                // Until a count is sealed only its ceiling is relied on, so most updates need no
                // second write.
                let is_needed = versioned.count != Count::Here
                    || before.sealed
                    || self
                        .kept
                        .get(&key)
                        .is_none_or(|kept| kept.ceiling != versioned.published.ceiling);
                if versioned.published.digest != 0
                    && self.kept.get(&key) != Some(&versioned.published)
                    && is_needed
                {
                    storage.put_local(key.clone(), &versioned.published);
                    self.kept.insert(key, versioned.published);
                }
            }

            if versioned.state.moved != (versioned.state.serial != versioned.image_serial) {
                Arc::make_mut(&mut versioned.state).moved ^= true;
                self.moved = true;
            }

            self.due
                .extend(versioned.follows_services().then_some(number));
            if versioned.count == Count::Together && !versioned.together.is_agreed {
                self.disagreeing.insert(number)
            } else {
                self.disagreeing.remove(&number)
            };
        }

        if std::mem::take(&mut self.moved) {
            let list = self
                .zones_by_number
                .iter()
                .map(|versioned| self.offered(versioned))
                .collect();
            self.published = Arc::new(Zones::new(list, Arc::clone(&self.keys)));
        }

        (Arc::clone(&self.published), events)
    }

    /// Stops or resumes the transfers of zones whose records or serials depend on the shared state.
    pub(crate) fn withhold_shared(&mut self, lacks_orders: bool, is_outdated: bool) {
        self.moved |= std::mem::replace(&mut self.is_outdated, is_outdated) != is_outdated;
        self.moved |= std::mem::replace(&mut self.lacks_orders, lacks_orders) != lacks_orders;
    }

    fn offered(&self, versioned: &VersionedZone) -> Arc<ZoneState> {
        let mut state = Arc::clone(&versioned.state);
        if self.lacks_orders && (state.takes_updates || versioned.count != Count::Elsewhere) {
            Arc::make_mut(&mut state).withheld = Some("this site has no shared state".to_owned());
        } else if self.is_outdated && versioned.follows_services() {
            Arc::make_mut(&mut state).withheld =
                Some("this site has missed a promotion".to_owned());
        }
        state
    }

    /// A warning for each zone whose file has changed under a serial that is not newer than the
    /// published one: no server that has the zone will fetch it.
    pub(crate) fn stale<'s>(&'s self, setup: &'s Setup) -> impl Iterator<Item = String> + 's {
        let zones = setup.config.zones.iter().zip(&setup.changes);
        zones.filter_map(|(zone, change)| {
            // No server may fetch the zone, so its serial does not matter.
            if zone.transfer.allow.is_empty() {
                return None;
            }

            let versioned = self
                .zones_by_number
                .iter()
                .find(|versioned| versioned.state.name == zone.name && versioned.has_version())?;
            let soa = setup.image.soa(setup.image.zone(zone.name.as_wire())?);
            let serial = serial_of(&soa)?;
            let published = versioned.state.serial;
            let continues = versioned.count == Count::Elsewhere && versioned.policy == zone.serial;
            let same = soa == versioned.state.soa && *change == ZoneDifference::None;
            (continues && !same && !serial.is_newer_than(published))
                .then(|| format!("{}: {}", zone.name, stale(serial, published)))
        })
    }

    /// Marks the counts so that the next process can continue from them. This process must publish
    /// no new version afterwards.
    pub(crate) fn seal(&mut self, storage: &mut Storage) {
        for versioned in self
            .zones_by_number
            .iter_mut()
            .filter(|versioned| versioned.count == Count::Here)
        {
            versioned.published.sealed = true;
            storage.put_local(key(&versioned.state.name), &versioned.published);
        }
    }
}

fn stale(serial: Serial, published: Serial) -> String {
    format!(
        "the serial in its file is {serial}, which is not newer than {published}: secondary \
         servers will not fetch the change"
    )
}

fn counter(config: &Config, zone: &ZoneFile, updates: Option<&ZoneUpdates>) -> Count {
    let is_shared = config.store.etcd.is_some();
    match &zone.primary {
        _ if zone.serial == SerialPolicy::Keep => match updates.map(|updates| updates.format) {
            Some(_) if !is_shared => Count::Here,
            Some(Format::KeyPerSet) => Count::Together,
            // The leader may run an earlier release, which does not count such a zone.
            Some(Format::OneValue) | None => Count::Elsewhere,
        },
        Some(primary) if *primary != config.site.name => Count::Elsewhere,
        None if is_shared => Count::Together,
        _ => Count::Here,
    }
}

/// Why no server may fetch a zone here; `None` if they may.
fn withheld(config: &Config, zone: &ZoneFile, counter: Count, storeless: bool) -> Option<String> {
    if zone.dnssec.is_some() && !zone.transfer.unsigned {
        let why = "it is signed online, and has no NSEC chain to transfer: \
                   set `unsigned: true` to transfer it unsigned to a server that signs it";
        return Some(why.to_owned());
    }

    if zone.serial == SerialPolicy::Keep {
        return None;
    }

    match counter {
        Count::Elsewhere => {
            let primary = zone.primary.as_deref().unwrap_or_default();
            Some(format!(
                "site {primary} keeps its serial, and {} does not",
                config.site.name
            ))
        }
        Count::Here => {
            storeless.then(|| "its serial cannot be kept: there is no store to write to".to_owned())
        }
        // That depends on the records of all sites, see [`together`].
        Count::Together => None,
    }
}

/// The serial that follows on another one. `wanted`: the one in the zone's file.
fn next_serial(policy: SerialPolicy, wanted: Serial, last: Serial, now: Now) -> Serial {
    match policy {
        SerialPolicy::Unixtime => {
            let seconds = Serial(now.wall.as_second() as u32);
            seconds.at_least_after(wanted.at_least_after(last).plus(u32::MAX))
        }
        _ => wanted.at_least_after(last),
    }
}

/// The history of a zone, extended by the step from `old` to `new`.
fn extended(old: &ZoneState, new: &ZoneState, change: ZoneDifference) -> History {
    let (deleted, added) = match change {
        ZoneDifference::None => (Vec::new(), Vec::new()),
        ZoneDifference::Records { deleted, added } => (deleted, added),
        ZoneDifference::Whole => return History::default(),
    };
    let mut history = (*old.history).clone();
    history.push(Delta {
        from: old.serial,
        to: new.serial,
        old_soa: old.soa.clone(),
        new_soa: new.soa.clone(),
        deleted,
        added,
    });
    history
}

fn change_counts(change: &ZoneDifference) -> Option<(usize, usize)> {
    match change {
        ZoneDifference::None => Some((0, 0)),
        ZoneDifference::Records { deleted, added } => Some((
            TransferRecords(deleted).count(),
            TransferRecords(added).count(),
        )),
        ZoneDifference::Whole => None,
    }
}

fn version_event(
    state: &ZoneState,
    from: Option<Serial>,
    records: Option<(usize, usize)>,
    problem: Option<String>,
    by_update: bool,
) -> Event {
    Event::Zone {
        zone: state.name.to_string(),
        from: from.map(|serial| serial.0),
        serial: state.serial.0,
        records,
        problem,
        by_update,
    }
}

fn serial_of(soa: &[u8]) -> Option<Serial> {
    TransferRecords(soa).next()?.serial()
}

/// The digest of all records of a version, from the digest of its file's records, see [`digest`].
/// The serial does not count.
fn whole(digest: u64, soa: &[u8], dynamic: &[u8]) -> u64 {
    digest
        .wrapping_add(sum(&soa_with_serial(soa, Serial(0))))
        .wrapping_add(sum(dynamic))
}
