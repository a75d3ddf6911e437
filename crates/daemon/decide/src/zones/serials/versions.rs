//! Creates the next version of one zone.

use std::sync::Arc;

use pointsman_base::{Now, ServiceId};
use pointsman_config::DynamicNames;
use pointsman_table::{Answers, Image, ZoneDifference};
use pointsman_transfer::{Serial, ZoneState, difference, digest as sum, soa_with_serial};

use super::together::SharedVersion;
use super::{
    Count, Pending, PublishedVersions, SERIALS_RESERVED, VersionedZone, change_counts, extended,
    next_serial, serial_of, stale, version_event, whole,
};
use crate::events::Event;

impl VersionedZone {
    /// Whether there is anything to fetch: a vacant zone has no SOA record.
    pub(super) fn has_version(&self) -> bool {
        !self.state.soa.is_empty()
    }

    pub(super) fn follows_services(&self) -> bool {
        self.count != Count::Elsewhere
            && self.state.rules.dynamic_names == DynamicNames::CurrentAnswer
    }

    /// Makes a new version if something has changed; returns whether it did. `shared`: the version
    /// that the sites share; `shared_has_changed`: whether it has changed.
    pub(super) fn settle(
        &mut self,
        image: &Image,
        given: &dyn Fn(ServiceId) -> Option<(Answers, u32)>,
        shared: Option<SharedVersion>,
        shared_has_changed: bool,
        now: Now,
    ) -> (bool, Option<Event>) {
        let Some(number) = image.zone(self.state.name.as_wire()) else {
            return (false, None);
        };
        if self.pending.is_none() && !self.follows_services() && !shared_has_changed {
            return (false, None);
        }

        let dynamic = if self.follows_services() {
            image.dynamic_records(number, given)
        } else {
            Vec::new()
        };
        let pending = self.pending.take();
        match self.count {
            Count::Here => self.count(pending, dynamic, now),
            Count::Together => self.agree(pending, dynamic, shared),
            Count::Elsewhere => self.follow(pending),
        }
    }

    /// Makes the next version under the serial of the file.
    pub(super) fn follow(&mut self, pending: Option<Pending>) -> (bool, Option<Event>) {
        let Some(Pending {
            change,
            soa,
            digest,
            new,
            by_update,
            ..
        }) = pending
        else {
            return (false, None);
        };

        let old = Arc::clone(&self.state);
        let before = self.published;
        let serial = serial_of(&soa).unwrap_or_default();
        let digest = if digest == 0 || old.rules.allow.is_empty() {
            0
        } else {
            whole(digest, &soa, &[])
        };
        let ceiling = if serial.is_newer_than(before.ceiling) {
            serial
        } else {
            before.ceiling
        };
        if new {
            if (before.serial, before.digest) != (serial, digest) {
                self.published = PublishedVersions {
                    serial,
                    ceiling,
                    digest,
                    sealed: false,
                    epoch: None,
                };
                let is_stale = before.digest != 0 && !serial.is_newer_than(before.serial);
                if is_stale && digest != 0 {
                    let problem = Some(stale(serial, before.serial));
                    return (
                        true,
                        Some(version_event(
                            &self.state,
                            Some(before.serial),
                            None,
                            problem,
                            false,
                        )),
                    );
                }
            }
            return (true, None);
        }

        if soa == old.soa && change == ZoneDifference::None {
            // Only the permission to fetch the zone may have changed.
            self.published.digest = digest;
            return (digest != before.digest, None);
        }

        let state = Arc::make_mut(&mut self.state);
        *state = ZoneState {
            withheld: state.withheld.take(),
            takes_updates: state.takes_updates,
            ..ZoneState::new(state.name.clone(), Arc::clone(&state.rules), soa)
        };
        self.published = PublishedVersions {
            serial,
            ceiling,
            digest,
            sealed: serial.is_newer_than(before.ceiling),
            epoch: None,
        };
        let records = change_counts(&change);

        // A difference starts from the records that all servers have under the old serial (RFC 1995
        // §4).
        if before.sealed && self.published.sealed {
            state.history = Arc::new(extended(&old, state, change));
        }

        let is_stale = digest != 0 && !serial.is_newer_than(old.serial);
        let problem = is_stale.then(|| stale(serial, old.serial));
        (
            true,
            Some(version_event(
                state,
                Some(old.serial),
                records,
                problem,
                by_update,
            )),
        )
    }

    /// Makes the next version under a serial that is counted here.
    pub(super) fn count(
        &mut self,
        pending: Option<Pending>,
        dynamic: Vec<u8>,
        now: Now,
    ) -> (bool, Option<Event>) {
        let old = Arc::clone(&self.state);
        let mut next = self.published;
        let wanted = pending
            .as_ref()
            .and_then(|pending| serial_of(&pending.soa))
            .unwrap_or(old.serial);
        let policy = self.policy;
        let next_after = |serial: Serial| next_serial(policy, wanted, serial, now);
        let soa = pending
            .as_ref()
            .map_or(&old.soa, |pending| &pending.soa)
            .clone();
        if let Some(Pending {
            digest, new: true, ..
        }) = pending
        {
            let digest = whole(digest, &soa, &dynamic);
            let same = next.sealed && next.digest == digest && !wanted.is_newer_than(next.serial);
            if !same {
                next.serial = next_after(next.ceiling);
            }

            next.digest = digest;
            next.sealed = false;
            next.ceiling = next.serial.plus(SERIALS_RESERVED);
            self.publish(next, &soa, dynamic);
            return (
                true,
                Some(version_event(&self.state, None, None, None, false)),
            );
        }

        let (mut deleted, mut added) = difference(&old.dynamic, &dynamic);
        let mut is_whole = false;
        if let Some(pending) = &pending {
            match &pending.change {
                ZoneDifference::None => {}
                ZoneDifference::Records {
                    deleted: gone,
                    added: come,
                } => {
                    deleted.extend_from_slice(gone);
                    added.extend_from_slice(come);
                }
                ZoneDifference::Whole => is_whole = true,
            }
        }

        let soa_differs = soa_with_serial(&soa, old.serial) != old.soa;
        let same = deleted.is_empty() && added.is_empty() && !is_whole && !soa_differs;
        if same && !wanted.is_newer_than(old.serial) {
            return (false, None);
        }

        // An update has got its serial when it was accepted.
        let is_numbered = pending.as_ref().is_some_and(|pending| pending.by_update)
            && wanted.is_newer_than(old.serial);
        next.serial = if is_numbered {
            wanted
        } else {
            next_after(old.serial)
        };
        next.sealed = false;
        if next.serial.is_newer_than(next.ceiling) {
            next.ceiling = next.serial.plus(SERIALS_RESERVED);
        }

        next.digest = match &pending {
            Some(pending) => whole(pending.digest, &soa, &dynamic),
            None => next
                .digest
                .wrapping_add(sum(&added))
                .wrapping_sub(sum(&deleted)),
        };
        self.publish(next, &soa, dynamic);
        let change = if is_whole {
            ZoneDifference::Whole
        } else {
            ZoneDifference::Records { deleted, added }
        };
        let records = change_counts(&change);
        let history = extended(&old, &self.state, change);
        Arc::make_mut(&mut self.state).history = Arc::new(history);
        let by_update = pending.is_some_and(|pending| pending.by_update);
        (
            true,
            Some(version_event(
                &self.state,
                Some(old.serial),
                records,
                None,
                by_update,
            )),
        )
    }

    pub(super) fn publish(&mut self, published: PublishedVersions, soa: &[u8], dynamic: Vec<u8>) {
        self.published = published;
        let state = Arc::make_mut(&mut self.state);
        state.serial = published.serial;
        state.soa = soa_with_serial(soa, published.serial);
        state.dynamic = Arc::new(dynamic);
        state.history = Arc::default();
    }
}
