//! Gives dynamic updates access to the newest state of a zone, and commits their drafts.

use std::collections::BTreeMap;

use pointsman_base::{Now, listed};
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::StateKey;
use pointsman_table::Image;
use pointsman_transfer::Serial;
use pointsman_update::{Format, Rrset, ZoneUpdates};
use pointsman_wire::{Name, RecordType};

use super::draft::Draft;
use crate::storage::Storage;
use crate::storage::update_log::UpdateLog;
use crate::zones::aliases::Aliases;
use crate::zones::publisher::Publisher;
use crate::zones::serials::SharedVersion;

/// Maximum number of commits that wait for the store.
const WAITING_MAX: usize = 1024;

/// The parts of the daemon that a dynamic update reads and changes.
pub(crate) struct Updater<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) storage: &'a Storage,
    pub(crate) publisher: &'a Publisher,
    pub(crate) aliases: &'a Aliases,
    pub(crate) traffic: &'a Traffic,
    pub(crate) updates: &'a mut UpdateLog,
}

impl Updater<'_> {
    /// All accepted updates of a zone, including those that are not stored yet.
    pub(super) fn newest_updates(&self, apex: &Name) -> ZoneUpdates {
        let newest = self.updates.newest();
        newest.get(apex.as_wire()).cloned().unwrap_or_default()
    }

    /// The sets that a service has at exactly this name, in all of its regions together.
    pub(super) fn service_sets_at(&self, name: &Name) -> Vec<Rrset> {
        let Some(id) = self.setup.service_named(name) else {
            return Vec::new();
        };
        let service = self
            .aliases
            .answer_source(self.setup, self.traffic, id)
            .service;

        let mut sets: BTreeMap<RecordType, Vec<Vec<u8>>> = BTreeMap::new();
        for (rtype, rdatas) in service.answers.values().flat_map(|records| records.sets()) {
            let records = sets.entry(rtype).or_default();
            records.extend(rdatas.iter().map(|rdata| rdata.to_vec()));
            records.sort_unstable();
            records.dedup();
        }

        sets.into_iter()
            .map(|(rtype, records)| Rrset {
                rtype,
                ttl: 0,
                records,
            })
            .collect()
    }

    /// Starts a draft from the newest updates of a zone.
    pub(super) fn start_draft<'d>(
        &self,
        image: &'d Image,
        number: u16,
        apex: &Name,
        format: Format,
        now: Now,
    ) -> Draft<'d> {
        let before = self.newest_updates(apex);
        let mut after = before.clone();
        after.format = format;
        after.at = Some(now.wall);

        Draft {
            image,
            number,
            before,
            after,
            touched: BTreeMap::new(),
        }
    }

    /// Makes a draft the newest version of its zone under this serial, and queues it for the store.
    pub(super) fn commit(&mut self, apex: &Name, mut draft: Draft<'_>, serial: Serial) {
        draft.after.serial = serial;

        let keys = draft.touched_keys();
        let round = self.storage.update_round();
        self.updates.commit(apex, draft.after, keys, round);
    }

    /// The format in which updates are stored now.
    ///
    /// # Errors
    /// Why no update can be stored and served.
    pub(super) fn format_for_updates(&self) -> Result<Format, String> {
        if let Some(why) = self.storage.store_trouble().or(self.storage.storeless()) {
            return Err(format!("the update cannot be stored: {why}"));
        }

        if self.updates.waiting() >= WAITING_MAX {
            return Err(format!(
                "overload: {WAITING_MAX} updates are waiting for the store"
            ));
        }

        let Some(sites) = self.storage.sites() else {
            return Ok(Format::KeyPerSet);
        };
        if sites.all_read_set_keys(&self.setup.config.sites) {
            return Ok(Format::KeyPerSet);
        }

        // Some site is disconnected or runs an earlier release, so the old format stays in use as
        // long as no zone has the new one.
        let newest = self.updates.newest();
        if newest
            .iter()
            .all(|(_, zone)| zone.format == Format::OneValue)
        {
            return Ok(Format::OneValue);
        }

        let outdated = sites.outdated_sites();
        if !outdated.is_empty() {
            return Err(format!(
                "the release at {} cannot read the stored updates: upgrade it",
                listed(&outdated)
            ));
        }

        Ok(Format::KeyPerSet)
    }

    /// The highest serial that a zone has had or is about to get.
    pub(super) fn newest_serial(&self, number: u16, apex: &Name) -> Serial {
        let published = self.publisher.zones.serial(number);

        let newest = self.updates.newest();
        let accepted = newest.get(apex.as_wire()).map(|zone| zone.serial);

        let shared = self
            .storage
            .sites()
            .and_then(|sites| sites.value::<SharedVersion>(StateKey::Zone(&apex.to_string())))
            .map(|version| version.serial);

        [published, accepted, shared]
            .into_iter()
            .flatten()
            .reduce(Serial::newest)
            .unwrap_or_default()
    }
}
