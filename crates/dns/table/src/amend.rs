//! Brings an image up to date with dynamic updates.
//!
//! An image records which updates it contains, so only the names that differ are compiled. The same
//! function applies one update, catches up with many, and puts all stored updates into a zone that
//! was just loaded.

use std::sync::Arc;

use pointsman_base::stable_hash;
use pointsman_transfer::digest;
use pointsman_update::{Rrset, Updates, ZoneUpdates};
use pointsman_wire::{RecordType, is_at_or_under, is_wildcard, parent};

use super::build_zone::{alias_record, negative};
use super::conflict::Conflict;
use super::image::{AliasIndex, Image};
use super::merge::Merged;
use super::node::{Flags, Node, add_flags, link_service, push_whole};
use super::views::ViewNode;
use super::zone::{Changed, ZoneImage};

impl Image {
    /// An image of the same zone files with these updates applied.
    #[must_use]
    pub fn with_updates(self: &Arc<Self>, updates: &Updates) -> Arc<Self> {
        if self.updates.is_copy_of(updates) {
            return Arc::clone(self);
        }

        let mut image = Self {
            updates: updates.clone(),
            ..(**self).clone()
        };
        let mut aliases_changed = false;
        for apex in updates.changed_names(&self.updates, usize::MAX) {
            let Some(old) = self.zone(apex).and_then(|zone| self.numbered(zone)) else {
                continue;
            };
            let new = self.amended(old, updates.get(apex));
            aliases_changed |= !Arc::ptr_eq(&old.aliases, &new.aliases);
            image.zones[usize::from(old.number)] = Arc::new(new);
        }

        if aliases_changed {
            image.aliases = Arc::new(AliasIndex::of(&image.zones, &image.layout));
        }

        Arc::new(image)
    }

    /// Reuses the zones of another image that were compiled from the identical files, including
    /// their updates. [`Image::with_updates`] then has no work for those zones.
    #[must_use]
    pub fn reusing(self: &Arc<Self>, other: &Self) -> Arc<Self> {
        if self.file_targets != other.file_targets {
            return Arc::clone(self);
        }

        let mut image = (**self).clone();
        let pairs = image.zones.iter_mut().zip(&other.zones);
        for (zone, reused) in pairs.filter(|(zone, reused)| Arc::ptr_eq(&zone.file, &reused.file)) {
            *zone = Arc::clone(reused);
            image
                .updates
                .set(zone.file.apex.as_wire(), zone.updates.clone());
        }

        image.aliases = Arc::new(AliasIndex::of(&image.zones, &image.layout));
        Arc::new(image)
    }

    /// Whether [`Image::with_updates`] would compile more than this many names.
    pub fn lags_by_more_than(&self, names: usize, updates: &Updates) -> bool {
        let none = ZoneUpdates::default();
        let lags = updates
            .changed_names(&self.updates, usize::MAX)
            .into_iter()
            .map(|apex| {
                let old = self.updates.get(apex).unwrap_or(&none);
                let new = updates.get(apex).unwrap_or(&none);
                new.changed_names(old, names + 1).len()
            });
        lags.sum::<usize>() > names
    }

    fn amended(&self, old: &ZoneImage, updates: Option<&ZoneUpdates>) -> ZoneImage {
        let mut zone = ZoneImage {
            updates: updates.cloned(),
            ..old.clone()
        };
        if zone.file.is_vacant {
            return zone;
        }

        let none = ZoneUpdates::default();
        let before = old.updates.as_ref().unwrap_or(&none);
        let after = updates.unwrap_or(&none);
        let apex = old.file.apex.as_wire();
        for name in after
            .changed_names(before, usize::MAX)
            .into_iter()
            .filter(|name| is_at_or_under(name, apex))
        {
            let Merged { sets, conflicts } = self.merge(zone.number, name, after.at(name));
            zone.note_conflicts(name, conflicts);
            let mut change = self.replace(&mut zone, name, &sets);

            // A name exists as long as a name below it does.
            let mut child = name;
            while let Some(above) =
                parent(child).filter(|above| change != 0 && above.len() > apex.len())
            {
                let more = zone.more_children.get(above).copied().unwrap_or_default() + change;
                zone.more_children.set(above, (more != 0).then_some(more));
                let is_empty = zone
                    .find(above)
                    .is_none_or(|node| !node.has_sets() && !node.flags().has(Flags::ALIAS));
                let flips = is_empty && zone.find(above).is_some() != zone.must_exist(above);
                child = above;
                change = if flips {
                    self.replace(&mut zone, above, &[])
                } else {
                    0
                };
            }
        }

        zone
    }

    /// Gives a name these sets. Returns 1 if the name has come into existence, and −1 if it has
    /// ceased to exist.
    fn replace(&self, zone: &mut ZoneImage, name: &[u8], sets: &[Rrset]) -> i32 {
        let existed = zone.find(name).is_some();
        let exists = !sets.is_empty() || zone.must_exist(name);
        zone.tally(name, false);
        let is_as_in_file =
            exists == zone.file.find(name, zone.number).is_some() && sets == zone.file_sets(name);
        let changed = (!is_as_in_file).then(|| self.nodes(zone, name, sets, exists));
        zone.changed.set(name, changed);
        zone.set_alias(name, sets.iter().find(|set| set.rtype == RecordType::ALIAS));
        zone.tally(name, true);
        zone.has_wildcards |= exists && is_wildcard(name);
        if name.len() == zone.apex_len {
            zone.negative = negative(name, sets);
        }

        i32::from(exists) - i32::from(existed)
    }

    /// Compiles the common node of a name, and those of the views that have records there.
    fn nodes(&self, zone: &ZoneImage, name: &[u8], sets: &[Rrset], exists: bool) -> Changed {
        let at_apex = name.len() == zone.apex_len;
        let mut octets = Vec::new();
        let at = push_whole(&mut octets, name, at_apex, sets);
        if let Some(node) = zone.file.find(name, zone.number) {
            add_flags(&mut octets, at, node.flags().0 & Flags::ABOVE_SERVICE);
            if let Some(service) = node.service() {
                link_service(&mut octets, at, service, node.service_name());
            }
        }

        let mut views = Vec::new();
        for (nth, names) in zone.file.views.iter().enumerate() {
            let Some(owner) = names.view.records.find(name) else {
                continue;
            };

            let node = ViewNode::new(
                owner,
                sets,
                Some(Node::new(&octets, at, zone.number, true)),
                &self.layout,
            );
            views.push((nth, node.push(&mut octets, name, at_apex)));
        }

        Changed {
            octets: octets.into(),
            exists,
            views: views.into(),
        }
    }
}

impl ZoneImage {
    /// Whether a name exists even without records: a service has it, or other names lie below it.
    fn must_exist(&self, name: &[u8]) -> bool {
        let node = self.file.find(name, self.number);
        let in_file = node
            .and_then(|node| self.file.children.get(&node.at))
            .copied()
            .unwrap_or_default();
        let children = i64::from(in_file)
            + i64::from(self.more_children.get(name).copied().unwrap_or_default());
        children > 0 || node.is_some_and(|node| node.flags().has(Flags::SERVICE))
    }

    /// Adds the present records of a name to the zone's totals, or takes them out.
    fn tally(&mut self, name: &[u8], adds: bool) {
        let Some(node) = self.find(name) else { return };
        let mut records = Vec::new();
        node.push_records(&mut records);
        let count = node.sets().map(|set| usize::from(set.count)).sum::<usize>();
        let count = count + usize::from(node.flags().has(Flags::ALIAS));
        let covers = usize::from(node.flags().has(Flags::CUT | Flags::DNAME));
        (self.records, self.covers, self.digest_offset) = if adds {
            (
                self.records + count,
                self.covers + covers,
                self.digest_offset.wrapping_add(digest(&records)),
            )
        } else {
            (
                self.records - count,
                self.covers - covers,
                self.digest_offset.wrapping_sub(digest(&records)),
            )
        };
    }

    fn set_alias(&mut self, name: &[u8], set: Option<&Rrset>) {
        let new = set.and_then(|set| {
            alias_record(
                name,
                set.ttl,
                set.records.first().map(Vec::as_slice),
                self.number,
            )
        });
        let at = self
            .aliases
            .partition_point(|alias| alias.name.as_wire() < name);
        let old = self
            .aliases
            .get(at)
            .filter(|alias| alias.name.as_wire() == name);
        if old != new.as_ref() {
            let end = at + usize::from(old.is_some());
            Arc::make_mut(&mut self.aliases).splice(at..end, new);
        }
    }

    fn note_conflicts(&mut self, name: &[u8], conflicts: Vec<Conflict>) {
        let digest = |conflicts: &[Conflict]| {
            let each = conflicts.iter().map(|Conflict { rtype, reason }| {
                let ttl = if let super::ConflictReason::Ttl(max) = reason {
                    Some(*max)
                } else {
                    None
                };
                stable_hash(&[name, format!("{rtype} {ttl:?}").as_bytes()].concat())
            });
            each.fold(0, u64::wrapping_add)
        };

        let old = self.conflicts.get(name).map_or(0, |old| digest(old));
        self.conflicts_digest = self
            .conflicts_digest
            .wrapping_sub(old)
            .wrapping_add(digest(&conflicts));
        self.conflicts
            .set(name, (!conflicts.is_empty()).then_some(conflicts));
    }
}
