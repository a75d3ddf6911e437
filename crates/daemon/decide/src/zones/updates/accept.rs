//! Validates an update message, and commits the record sets that it changes.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use pointsman_base::{Now, from_base64, listed};
use pointsman_config::ZoneFile;
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::StateKey;
use pointsman_store_protocol::updates::SetKey;
use pointsman_table::{Found, Image};
use pointsman_transfer::Serial;
use pointsman_update::{
    Format, NameContents, Rrset, Sender, UpdateMessage, UpdatedSet, ZoneUpdates, refused,
};
use pointsman_wire::{Name, Rcode, RecordType, ShowName};

use crate::Event;
use crate::storage::Storage;
use crate::storage::update_log::UpdateLog;
use crate::zones::aliases::Aliases;
use crate::zones::publisher::Publisher;
use crate::zones::serials::SharedVersion;

/// Maximum size of the updated sets of one zone in the embedded store.
const EMBEDDED_MAX: Capacity = Capacity {
    records: 2_000_000,
    octets: 1 << 30,
};
/// Maximum size of the updated sets of one zone in etcd, whose default quota of 2 GiB must also
/// hold their history.
const SHARED_MAX: Capacity = Capacity {
    records: 200_000,
    octets: 64 << 20,
};
/// The longest value in etcd, which takes 1.5 MiB at once.
const VALUE_OCTETS_MAX: usize = 1 << 20;
/// Maximum number of commits that wait for the store.
const WAITING_MAX: usize = 1024;
/// Maximum number of sets that one order resets, so that it does not delay flips.
const RESET_MAX: usize = 20_000;
/// Maximum number of sets in one commit of such an order. With the longest names they fit into one
/// value.
const RESET_COMMIT_MAX: usize = 500;
/// Versions that must fit after a serial that an update sets, before it is half the number space
/// ahead of the file's.
const SERIAL_ROOM: u32 = 1 << 24;

struct Capacity {
    records: usize,
    octets: usize,
}

/// An update that was not carried out.
pub(crate) struct Refusal {
    pub rcode: Rcode,
    pub why: String,
}

fn refusal(rcode: Rcode, why: impl Into<String>) -> Refusal {
    Refusal {
        rcode,
        why: why.into(),
    }
}

/// The next version of a zone's updates.
struct Draft<'d> {
    image: &'d Image,
    number: u16,
    before: ZoneUpdates,
    after: ZoneUpdates,
    /// The sets that differ, by name.
    touched: BTreeMap<Vec<u8>, Vec<RecordType>>,
}

impl Draft<'_> {
    fn put(&mut self, name: &[u8], rtype: RecordType, updated: Option<UpdatedSet>) {
        self.after.set(name, rtype, updated);
        let types = self.touched.entry(name.to_vec()).or_default();
        if !types.contains(&rtype) {
            types.push(rtype);
        }
    }

    /// Changes a set. One that is as in the file leaves no trace.
    fn change(&mut self, name: &[u8], updated: UpdatedSet) {
        let rtype = updated.set.rtype;
        let file = self
            .image
            .file_sets(self.number, name)
            .into_iter()
            .find(|set| set.rtype == rtype);
        let is_as_in_file = file.map_or(updated.set.records.is_empty(), |file| {
            file.is_equivalent(&updated.set)
        });
        self.put(name, rtype, (!is_as_in_file).then_some(updated));
    }

    /// The stored sets at a name that are not served because of a conflict.
    fn withheld(&self, name: &[u8]) -> Vec<RecordType> {
        let conflicts = self
            .image
            .merge(self.number, name, self.before.at(name))
            .conflicts
            .into_iter();
        conflicts
            .filter(|conflict| !conflict.is_served())
            .map(|conflict| conflict.rtype)
            .collect()
    }

    /// The first conflict that the changes cause.
    fn conflict(&self) -> Option<String> {
        self.touched.iter().find_map(|(name, types)| {
            let [before, after] = [&self.before, &self.after]
                .map(|zone| self.image.merge(self.number, name, zone.at(name)));
            let is_new = |rtype: RecordType| {
                types.contains(&rtype) || before.conflicts.iter().all(|old| old.rtype != rtype)
            };
            let conflict = after
                .conflicts
                .into_iter()
                .find(|conflict| is_new(conflict.rtype))?;
            Some(format!(
                "{} {}: {}",
                ShowName(name),
                conflict.rtype,
                conflict.reason
            ))
        })
    }

    fn keys(&self) -> Vec<SetKey> {
        self.touched
            .iter()
            .flat_map(|(name, types)| types.iter().map(|rtype| (name.clone(), *rtype)))
            .collect()
    }
}

/// What a dynamic update reads and changes.
pub(crate) struct Updater<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) storage: &'a Storage,
    pub(crate) publisher: &'a Publisher,
    pub(crate) aliases: &'a Aliases,
    pub(crate) traffic: &'a Traffic,
    pub(crate) updates: &'a mut UpdateLog,
}

impl Updater<'_> {
    /// Carries out an update message, given in base 64.
    pub(crate) fn update(
        &mut self,
        zone: &str,
        message: &str,
        sender: &Sender,
        now: Now,
    ) -> Result<Vec<Event>, Refusal> {
        let config = Arc::clone(&self.setup.config);
        let image = Arc::clone(self.publisher.image());
        let number = Name::parse(zone)
            .ok()
            .and_then(|name| image.zone(name.as_wire()));
        let file = number.and_then(|number| Some((number, config.zones.get(usize::from(number))?)));

        // The site that took the message has the zone, so the client should try again after the
        // reloads.
        let (
            number,
            ZoneFile {
                name: apex,
                updates: rules,
                primary,
                ..
            },
        ) = file.ok_or_else(|| {
            refusal(
                Rcode::SERVFAIL,
                format!(
                    "the configuration at {} has no zone {zone}",
                    config.site.name
                ),
            )
        })?;
        if let Some(primary) = primary
            .as_ref()
            .filter(|primary| !self.storage.is_shared() && **primary != config.site.name)
        {
            return Err(refusal(
                Rcode::REFUSED,
                format!("site {primary} takes the updates of {apex}"),
            ));
        }

        let format = self
            .format_for_updates()
            .map_err(|why| refusal(Rcode::SERVFAIL, why))?;
        if self.storage.lacks_orders() {
            return Err(refusal(
                Rcode::SERVFAIL,
                "the leader site has no shared state; see `pointsman status`",
            ));
        }

        if image.is_vacant(apex.as_wire()) {
            return Err(refusal(
                Rcode::SERVFAIL,
                format!("{apex} could not be loaded"),
            ));
        }

        let request = from_base64(message)
            .ok_or(Rcode::FORMERR)
            .and_then(|octets| UpdateMessage::read(&octets));
        let request = request.map_err(|rcode| match rcode {
            Rcode::REFUSED => refusal(
                rcode,
                "a message has at most 2000 changes and 2000 prerequisites",
            ),
            _ => refusal(rcode, "the message cannot be read"),
        })?;
        let mut draft = self.draft(&image, number, apex, format, now);
        let serial = self.newest_serial(number, apex);
        let known = |name: &Name| {
            let sets = image
                .merge(number, name.as_wire(), draft.before.at(name.as_wire()))
                .sets;
            NameContents {
                sets: sets.iter().map(|set| set.with_serial(serial)).collect(),
                given: self.given_at(name),
            }
        };

        let types = |name: &Name| {
            known(name)
                .sets
                .iter()
                .map(|set| set.rtype)
                .chain(draft.withheld(name.as_wire()))
                .collect()
        };

        if let Some(why) = refused(rules, apex, sender, &request, &types) {
            return Err(refusal(Rcode::REFUSED, why));
        }

        // A bug in the library that evaluates the update must not crash the daemon.
        let changes = catch_unwind(AssertUnwindSafe(|| {
            (self.setup.evaluate_update)(apex, &request, &known)
        }));
        let changes = changes
            .unwrap_or(Err(Rcode::SERVFAIL))
            .map_err(|rcode| refusal(rcode, meaning(rcode)))?;
        let by: Arc<str> = sender.to_string().into();

        // A client that cleans up must not leave a withheld set behind, which would return with the
        // next edit of the file.
        for deletion in request.deletions() {
            let name = deletion.name.as_wire();
            for rtype in draft.withheld(name) {
                let Some(old) = draft.after.get(name, rtype).cloned() else {
                    continue;
                };
                if deletion.empties(&old.set) {
                    draft.put(name, rtype, None);
                }
            }
        }

        let wanted = changes.iter().find_map(|(_, set)| set.serial());
        let of_file = image
            .file_sets(number, apex.as_wire())
            .iter()
            .find_map(Rrset::serial)
            .unwrap_or(serial);
        if let Some(wanted) =
            wanted.filter(|wanted| !wanted.plus(SERIAL_ROOM).is_newer_than(of_file))
        {
            let why = format!(
                "the serial {wanted} is so far ahead that {of_file} in the zone's file would count \
                 as newer: raise the serial in the file first"
            );
            return Err(refusal(Rcode::REFUSED, why));
        }

        for (name, set) in changes {
            draft.change(
                name.as_wire(),
                UpdatedSet {
                    set,
                    by: Arc::clone(&by),
                    at: now.wall,
                },
            );
        }

        if draft.touched.is_empty() {
            return Ok(Vec::new());
        }

        let sets = draft.touched.iter().flat_map(|(name, types)| {
            types
                .iter()
                .map(|rtype| format!("{} {rtype}", ShowName(name)))
        });
        let sets = sets.collect();
        if let Some(why) = draft.conflict().or_else(|| self.broken_alias(&draft, apex)) {
            return Err(refusal(Rcode::REFUSED, why));
        }

        let warnings = hidden_wildcards(&draft);
        if (draft.before.format, format) == (Format::OneValue, Format::KeyPerSet) {
            drop_needless_deletions(&mut draft);
        }

        self.check_limits(&draft, apex)
            .map_err(|why| refusal(Rcode::REFUSED, why))?;
        let serial =
            self.publisher
                .zones
                .next_serial(number, wanted.unwrap_or(serial), serial, now);
        draft.after.serial = serial;
        self.commit(apex, &draft);
        let updated = Event::ZoneUpdated {
            zone: apex.to_string(),
            by: by.to_string(),
            serial: serial.0,
            sets,
        };
        Ok([updated].into_iter().chain(warnings).collect())
    }

    /// Resets updated sets to the zone file: those of one name and type, of one name, or all.
    pub(crate) fn reset_updates(
        &mut self,
        zone: &str,
        name: Option<&str>,
        rtype: Option<&str>,
        owner: String,
        now: Now,
    ) -> Result<(String, Event), String> {
        let parse = |text: &str| {
            Name::parse(text).map_err(|why| format!("`{text}` is not a valid name: {why}"))
        };
        let apex = parse(zone)?;
        let name = name.map(parse).transpose()?;
        let known = |text: &str| {
            RecordType::parse(text.as_bytes())
                .ok_or_else(|| format!("`{text}` is not a record type"))
        };
        let rtype = rtype.map(known).transpose()?;
        let format = self.format_for_updates()?;
        let image = Arc::clone(self.publisher.image());

        // The updates of a zone that is no longer configured stay stored, and can be removed too.
        let number = image.zone(apex.as_wire()).unwrap_or(u16::MAX);
        let stored = self
            .updates
            .newest()
            .get(apex.as_wire())
            .cloned()
            .unwrap_or_default();
        let sets: Box<dyn Iterator<Item = (&[u8], &UpdatedSet)>> = match &name {
            Some(name) => Box::new(
                stored
                    .at(name.as_wire())
                    .iter()
                    .map(|set| (name.as_wire(), set)),
            ),
            None => Box::new(stored.iter()),
        };

        let sets = sets.map(|(name, updated)| (name, updated.set.rtype));
        let mut sets = sets.filter(|(_, other)| rtype.is_none_or(|rtype| rtype == *other));
        let gone: Vec<(&[u8], RecordType)> = sets.by_ref().take(RESET_MAX).collect();
        if gone.is_empty() {
            return Err(format!("no update has set such a record in {apex}"));
        }

        let mut serial = self.newest_serial(number, &apex);
        for sets in gone.chunks(RESET_COMMIT_MAX) {
            let mut draft = self.draft(&image, number, &apex, format, now);
            sets.iter()
                .for_each(|(name, rtype)| draft.put(name, *rtype, None));
            serial = self
                .publisher
                .zones
                .next_serial(number, serial, serial, now);
            draft.after.serial = serial;
            self.commit(&apex, &draft);
        }

        let event = Event::ZoneUpdated {
            zone: apex.to_string(),
            by: owner,
            serial: serial.0,
            sets: Vec::new(),
        };
        let rest = if sets.next().is_some() {
            "; more are left: repeat the command"
        } else {
            ""
        };
        let count = gone.len();
        Ok((
            format!(
                "{count} updated record sets of {apex} are removed, so that its file applies{rest}"
            ),
            event,
        ))
    }

    fn draft<'d>(
        &self,
        image: &'d Image,
        number: u16,
        apex: &Name,
        format: Format,
        now: Now,
    ) -> Draft<'d> {
        let before = self
            .updates
            .newest()
            .get(apex.as_wire())
            .cloned()
            .unwrap_or_default();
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

    fn commit(&mut self, apex: &Name, draft: &Draft<'_>) {
        let round = self.storage.update_round();
        self.updates
            .commit(apex, draft.after.clone(), draft.keys(), round);
    }

    /// The format in which updates are stored now.
    ///
    /// # Errors
    /// Why no update can be stored and served.
    fn format_for_updates(&self) -> Result<Format, String> {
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

        if self
            .updates
            .newest()
            .iter()
            .all(|(_, zone)| zone.format == Format::OneValue)
        {
            return Ok(Format::OneValue);
        }

        match sites.outdated_sites() {
            outdated if outdated.is_empty() => Ok(Format::KeyPerSet),
            outdated => Err(format!(
                "the release at {} cannot read the stored updates: upgrade it",
                listed(&outdated)
            )),
        }
    }

    /// The highest serial that a zone has had or is about to get.
    fn newest_serial(&self, number: u16, apex: &Name) -> Serial {
        let accepted = self
            .updates
            .newest()
            .get(apex.as_wire())
            .map(|zone| zone.serial);
        let counted = self
            .storage
            .sites()
            .and_then(|sites| sites.value(StateKey::Zone(&apex.to_string())));
        let counted = counted.map(|version: SharedVersion| version.serial);
        let serials = self
            .publisher
            .zones
            .serial(number)
            .into_iter()
            .chain(accepted)
            .chain(counted);
        serials.reduce(Serial::newest).unwrap_or_default()
    }

    /// The sets that a service gives at exactly this name, in all of its regions together.
    fn given_at(&self, name: &Name) -> Vec<Rrset> {
        let Some(service) = self.setup.service_named(name) else {
            return Vec::new();
        };

        let service = self
            .aliases
            .given(self.setup, self.traffic, service)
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

    /// Why the changes would leave an alias without a usable target.
    fn broken_alias(&self, draft: &Draft<'_>, apex: &Name) -> Option<String> {
        let adds_alias = draft
            .touched
            .values()
            .any(|types| types.contains(&RecordType::ALIAS));
        let newest = self.updates.newest();
        let may_have_targets = draft
            .image
            .local_targets()
            .iter()
            .any(|(zone, _)| *zone == draft.number)
            || self.updates.has_unserved_alias();
        if !adds_alias && !may_have_targets {
            return None;
        }

        let before = self.publisher.image().with_updates(newest);
        let mut updates = newest.clone();
        updates.set(apex.as_wire(), Some(draft.after.clone()));
        let after = before.with_updates(&updates);
        let was_broken = |target: &Name| {
            before.local_targets().iter().any(|(_, old)| old == target)
                && before.alias_problem(target).is_some()
        };
        let targets = after
            .local_targets()
            .iter()
            .filter(|(zone, _)| adds_alias || *zone == draft.number);
        let mut problems = targets.filter_map(|(_, target)| {
            if was_broken(target) {
                None
            } else {
                after.alias_problem(target)
            }
        });
        problems.next().map(|problem| {
            format!(
                "the target of an alias would not be usable: {}",
                problem.message
            )
        })
    }

    /// Refuses changes that make a zone larger than the store allows.
    fn check_limits(&self, draft: &Draft<'_>, apex: &Name) -> Result<(), String> {
        let before = draft.before.size();
        let after = draft.after.size();
        let (max, store) = if self.storage.is_shared() {
            (SHARED_MAX, "etcd")
        } else {
            (EMBEDDED_MAX, "the embedded store")
        };
        if after.records > max.records.max(before.records)
            || after.octets > max.octets.max(before.octets)
        {
            return Err(format!(
                "{apex} has reached the limit of {} updated records or {} MiB of data with \
                 {store}: delete some, or move them into its file",
                max.records,
                max.octets >> 20
            ));
        }

        if !self.storage.is_shared()
            || UpdateLog::listed_octets(&draft.after, &draft.keys()) <= VALUE_OCTETS_MAX
        {
            return Ok(());
        }

        Err(match draft.after.format {
            Format::KeyPerSet => {
                "the sets that one message changes take at most 1 MiB as text: split the update \
                 into several messages"
                    .to_owned()
            }
            Format::OneValue => {
                format!(
                    "the updated sets of {apex} take at most 1 MiB until all sites are upgraded \
                     and connected"
                )
            }
        })
    }
}

/// Earlier releases kept a deleted set even if the file has none.
fn drop_needless_deletions(draft: &mut Draft<'_>) {
    let before = draft.before.clone();
    let deleted = before
        .iter()
        .filter(|(_, updated)| updated.set.records.is_empty());
    for (name, updated) in deleted {
        if draft.after.get(name, updated.set.rtype) == Some(updated) {
            draft.change(name, updated.clone());
        }
    }
}

/// Warnings about names that a wildcard service stops answering for, because a new name is below
/// them.
fn hidden_wildcards(draft: &Draft<'_>) -> Vec<Event> {
    let has_records = |name: &&Vec<u8>| {
        draft
            .after
            .at(name)
            .iter()
            .any(|updated| !updated.set.records.is_empty())
    };

    let hidden = draft.touched.keys().filter(has_records).filter_map(|name| {
        let parent = pointsman_wire::parent(name)?;
        let Found::Node(node) = draft.image.locate(parent, false) else {
            return None;
        };

        (node.name() != parent && draft.image.service_at(&node).is_some()).then(|| {
            Event::WildcardHidden {
                name: ShowName(name).to_string(),
                parent: ShowName(parent).to_string(),
                wildcard: ShowName(node.name()).to_string(),
            }
        })
    });
    hidden.take(10).collect()
}

/// What a response code of the evaluation means.
fn meaning(rcode: Rcode) -> &'static str {
    match rcode {
        Rcode::NXDOMAIN => "a prerequisite requires a name that does not exist",
        Rcode::YXDOMAIN => "a prerequisite forbids a name that exists",
        Rcode::NXRRSET => "a prerequisite requires records that do not exist or differ",
        Rcode::YXRRSET => "a prerequisite forbids records that exist",
        Rcode::NOTZONE => "a name lies outside the zone",
        Rcode::FORMERR => "a record is malformed",
        _ => "the message could not be evaluated",
    }
}
