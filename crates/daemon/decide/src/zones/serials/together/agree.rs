//! Counts shared versions at the leader, and publishes them at every site that has the same
//! records.

use std::sync::Arc;

use pointsman_base::Now;
use pointsman_config::SerialPolicy;
use pointsman_sites::Sites;
use pointsman_store_protocol::StateKey;
use pointsman_table::ZoneDifference;
use pointsman_transfer::{Serial, difference, soa_with_serial};
use pointsman_update::{Format, Updates};

use super::{SharedVersion, Together, joined};
use crate::Event;
use crate::zones::serials::{
    Pending, PublishedVersions, SERIALS_RESERVED, VersionedZone, ZoneKeeper, change_counts,
    extended, key, next_serial, serial_of, version_event, whole,
};

impl Together {
    /// Processes the zone's file, if it was reloaded, and the current records of services. Returns
    /// the digest of all.
    fn take_in(&mut self, pending: Option<Pending>, dynamic: Vec<u8>) -> u64 {
        let (deleted, added) = difference(&self.dynamic, &dynamic);
        let same = pending.is_none() && deleted.is_empty() && added.is_empty();
        if same && let Some(digest) = self.digest {
            return digest;
        }

        self.dynamic = dynamic;
        let mut change = ZoneDifference::Records { deleted, added };
        if let Some(pending) = pending {
            change = joined(change, pending.change);
            self.soa = pending.soa;
            self.basis = pending.basis;
        }

        self.since = self.since.take().map(|since| joined(since, change));
        let digest = whole(self.basis.digest, &self.basis.soa, &self.dynamic);
        self.digest = Some(digest);
        digest
    }
}

impl ZoneKeeper {
    /// At the leader, queues the new versions of zones.
    pub(crate) fn count_versions(&self, sites: &mut Sites, updates: &Updates, now: Now) {
        for (key, version) in self.uncounted(|key| sites.value(StateKey::parse(key)), updates, now)
        {
            sites.share(StateKey::parse(&key), Some(&version));
        }
    }

    /// Applies the version that the sites share, or that they share none. `key`: the zone's state
    /// key.
    pub(crate) fn share(&mut self, key: String, version: Option<SharedVersion>) {
        let before = match version {
            Some(version) => self.shared.insert(key.clone(), version),
            None => self.shared.remove(&key),
        };
        if before != version {
            self.shared_changed.insert(key);
        }
    }

    /// Whether a zone may have another version although no answer has changed.
    pub(crate) fn has_news(&self) -> bool {
        self.moved || !self.shared_changed.is_empty()
    }

    /// What the leader has to write: the next version of each zone whose records are not those of
    /// the newest one. `newest`: the version that was handed to the store last, by the zone's state
    /// key. `updates`: all that were accepted.
    pub(crate) fn uncounted(
        &self,
        newest: impl Fn(&str) -> Option<SharedVersion>,
        updates: &Updates,
        now: Now,
    ) -> Vec<(String, SharedVersion)> {
        let disagreeing = self
            .disagreeing
            .iter()
            .filter_map(|zone| self.zones_by_number.get(usize::from(*zone)));
        let next = disagreeing.filter_map(|versioned| {
            let key = key(&versioned.state.name);
            let digest = versioned.together.digest?;
            let updates = updates
                .get(versioned.state.name.as_wire())
                .filter(|zone| zone.format == Format::KeyPerSet);
            let updates = updates.map(|zone| zone.serial);
            let with_updates =
                |serial: Serial| updates.map_or(serial, |updates| serial.newest(updates));
            let wanted = serial_of(&versioned.together.basis.soa).unwrap_or_default();
            let stored = newest(&key);

            // A store that has lost its newest content must not bring back serials that were
            // published.
            let newest =
                stored.filter(|newest| !versioned.has_published_after(with_updates(newest.serial)));
            let is_current = |newest: SharedVersion| {
                newest.digest == digest
                    && newest.is_reached_by(updates)
                    && !wanted.is_newer_than(with_updates(newest.serial))
            };
            let first = with_updates(wanted);
            let serial = match newest {
                Some(newest) if is_current(newest) => return None,
                // The first update of a zone has made this version.
                None if stored.is_none()
                    && versioned.policy == SerialPolicy::Keep
                    && !versioned.has_published_after(first) =>
                {
                    first
                }
                _ => {
                    let last = newest.map_or(versioned.published.ceiling, |newest| newest.serial);
                    next_serial(versioned.policy, wanted, with_updates(last), now)
                }
            };

            Some((
                key,
                SharedVersion {
                    serial,
                    digest,
                    updates,
                },
            ))
        });
        next.collect()
    }
}

impl VersionedZone {
    /// Whether this site has published a newer version than this one.
    fn has_published_after(&self, serial: Serial) -> bool {
        self.published.digest != 0 && self.published.serial.is_newer_than(serial)
    }

    /// Publishes the version that the sites share if this site has its records; returns whether
    /// anything has changed.
    pub(in crate::zones::serials) fn agree(
        &mut self,
        pending: Option<Pending>,
        dynamic: Vec<u8>,
        shared: Option<SharedVersion>,
    ) -> (bool, Option<Event>) {
        let by_update = pending.as_ref().is_some_and(|pending| pending.by_update);
        let digest = self.together.take_in(pending, dynamic);
        let updates = self.together.basis.updates;
        let with_updates =
            |serial: Serial| updates.map_or(serial, |updates| serial.newest(updates));
        let agreed =
            shared.filter(|version| version.digest == digest && version.is_reached_by(updates));
        let agreed = agreed
            .map(|version| with_updates(version.serial))
            .filter(|serial| !self.has_published_after(*serial));
        let wanted = serial_of(&self.together.basis.soa).unwrap_or_default();
        self.together.is_agreed = agreed.is_some_and(|serial| !wanted.is_newer_than(serial));
        let Some(serial) = agreed else {
            let why = match shared {
                None => "no site has counted its serial yet".to_owned(),
                Some(shared) => {
                    let serial = with_updates(shared.serial);
                    format!("its records are not those that the sites share under serial {serial}")
                }
            };

            let why = self.barred.clone().or(Some(why));

            // After a restart the state has the serial of the file.
            let serial = with_updates(self.state.serial);
            let serial = if self.has_published_after(serial) {
                self.published.serial
            } else {
                serial
            };
            let is_news = self.state.withheld != why || self.state.serial != serial;
            let state = Arc::make_mut(&mut self.state);
            state.withheld = why;

            // Answers show the serial of each update, although no server may fetch that version
            // here.
            if state.serial != serial {
                state.serial = serial;
                state.soa = soa_with_serial(&state.soa, serial);
                self.together.since = None;
            }

            return (is_news, None);
        };

        let old = Arc::clone(&self.state);
        Arc::make_mut(&mut self.state)
            .withheld
            .clone_from(&self.barred);
        let since = self.together.since.replace(ZoneDifference::None);
        if since.is_some() && old.serial == serial {
            return (old.withheld != self.barred, None);
        }

        let soa = self.together.soa.clone();
        let dynamic = self.together.dynamic.clone();
        let ceiling = serial.plus(SERIALS_RESERVED);
        self.publish(
            PublishedVersions {
                serial,
                ceiling,
                digest,
                sealed: false,
                epoch: None,
            },
            &soa,
            dynamic,
        );
        let records = since.as_ref().and_then(change_counts);
        let from = since.is_some().then_some(old.serial);
        if let Some(change) = since {
            let history = extended(&old, &self.state, change);
            Arc::make_mut(&mut self.state).history = Arc::new(history);
        }

        (
            true,
            Some(version_event(&self.state, from, records, None, by_update)),
        )
    }
}
