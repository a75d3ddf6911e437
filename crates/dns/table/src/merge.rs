//! Decides which record sets a name has, from those of the zone's file and those that updates have
//! changed.
//!
//! The same rules validate an update before it is accepted, and the stored sets whenever the file
//! or the configuration changes. An update that would cause a conflict is refused. A stored set
//! that comes into conflict later stays stored, and the file's set is served in its place.

use pointsman_base::Index as _;
use pointsman_update::{Rrset, UpdatedSet};
use pointsman_wire::{RecordType, is_wildcard};
use pointsman_zone::SET_OCTETS_MAX;

use super::build_zone::excludes;
use super::conflict::{Conflict, ConflictReason};
use super::contents::sets_of;
use super::image::Image;
use super::node::{Flags, TYPES_MAX};
use super::zone::ZoneImage;

/// Types that signing creates to prove answers.
const PROOFS: [RecordType; 4] = [
    RecordType::RRSIG,
    RecordType::NSEC,
    RecordType::NSEC3,
    RecordType::NSEC3PARAM,
];
/// Types that publish the keys of a signed zone.
const KEYS: [RecordType; 3] = [RecordType::DNSKEY, RecordType::CDS, RecordType::CDNSKEY];
const ADDRESSES: [RecordType; 2] = [RecordType::A, RecordType::AAAA];

/// The record sets of a name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Merged {
    /// The sets that are served, ordered by type.
    pub sets: Vec<Rrset>,
    /// The updated sets that are not served as they are stored.
    pub conflicts: Vec<Conflict>,
}

impl Image {
    /// The sets that a zone's file has at a name, ordered by type.
    pub fn file_sets(&self, zone: u16, name: &[u8]) -> Vec<Rrset> {
        self.numbered(zone)
            .map(|zone| zone.file_sets(name))
            .unwrap_or_default()
    }

    /// The sets that a name of a zone has with these updated ones.
    pub fn merge(&self, zone: u16, name: &[u8], updated: &[UpdatedSet]) -> Merged {
        let Some(zone) = self.numbered(zone) else {
            return Merged::default();
        };

        let file = zone.file_sets(name);
        let mut conflicts = Vec::new();
        let mut applied: Vec<&UpdatedSet> = updated.iter().collect();

        // If two updated sets exclude each other, the newer one wins.
        applied.sort_by_key(|updated| updated.at);

        // Dropping an updated set restores the file's set, which may exclude another updated set.
        let mut sets = loop {
            let kept = file
                .iter()
                .filter(|set| applied.iter().all(|updated| updated.set.rtype != set.rtype));
            let changed = applied
                .iter()
                .map(|updated| &updated.set)
                .filter(|set| !set.records.is_empty());
            let sets: Vec<&Rrset> = kept.chain(changed).collect();
            let alone =
                |nth: usize| Some((nth, self.intrinsic_conflict(zone, name, &applied[nth].set)?));
            let with_other_sets = |nth: usize| {
                Some((
                    nth,
                    self.conflict_with_other_sets(name, &applied[nth].set, &sets, &file)?,
                ))
            };
            match (0..applied.len())
                .find_map(alone)
                .or_else(|| (0..applied.len()).find_map(with_other_sets))
            {
                Some((nth, reason)) => {
                    conflicts.push(Conflict {
                        rtype: applied.remove(nth).set.rtype,
                        reason,
                    });
                }
                None => break sets.into_iter().cloned().collect::<Vec<_>>(),
            }
        };

        sets.sort_by_key(|set| set.rtype);

        // A key rollover waits for `max_ttl`. Capping the TTL keeps the rollover safe without
        // removing the records.
        if let Some(max) = self.layout.zones[usize::from(zone.number)].max_ttl {
            let is_updated =
                |rtype: RecordType| applied.iter().any(|updated| updated.set.rtype == rtype);
            for set in sets
                .iter_mut()
                .filter(|set| set.ttl > max && is_updated(set.rtype))
            {
                set.ttl = max;
                conflicts.push(Conflict {
                    rtype: set.rtype,
                    reason: ConflictReason::Ttl(max),
                });
            }
        }

        Merged { sets, conflicts }
    }

    /// What a set conflicts with, whatever other sets its name has.
    fn intrinsic_conflict(
        &self,
        zone: &ZoneImage,
        name: &[u8],
        set: &Rrset,
    ) -> Option<ConflictReason> {
        let layout = &self.layout;
        let rtype = set.rtype;
        let is_signed = layout.zones[usize::from(zone.number)].max_ttl.is_some();
        let lower = layout.zone_of(name).filter(|lower| *lower != zone.number);
        let lower = lower.map(|lower| &layout.zones[usize::from(lower)].apex);
        let is_cut = lower.is_some_and(|lower| lower.as_wire() == name);
        let node = zone.file.find(name, zone.number);
        if set.records.is_empty() {
            let is_needed = is_signed
                && is_cut
                && rtype == RecordType::NS
                && node.is_some_and(|node| node.is_cut());
            return is_needed.then_some(ConflictReason::Delegation);
        }

        if let Some(lower) = lower
            && (!is_cut || !matches!(rtype, RecordType::NS | RecordType::DS))
        {
            return Some(ConflictReason::LowerZone(lower.clone()));
        }

        let service = node
            .and_then(|node| node.service())
            .map(|id| &layout.services[id.position()]);
        let delegates = rtype == RecordType::NS && name.len() > zone.apex_len;
        if let Some(service) =
            service.filter(|service| delegates || excludes(&service.types, rtype))
        {
            return Some(ConflictReason::Service(service.name.clone()));
        }

        let is_above_service = if name.len() == zone.apex_len {
            !zone.file.services.is_empty()
        } else {
            node.is_some_and(|node| node.flags().has(Flags::ABOVE_SERVICE))
        };
        let is_single = matches!(
            rtype,
            RecordType::CNAME | RecordType::ALIAS | RecordType::DNAME | RecordType::SOA
        );
        let octets: usize = set
            .records
            .iter()
            .map(|rdata| rdata.len() + super::FRAME)
            .sum();
        Some(match rtype {
            _ if PROOFS.contains(&rtype) || (is_signed && KEYS.contains(&rtype)) => {
                ConflictReason::Signing
            }
            _ if is_above_service && (delegates || rtype == RecordType::DNAME) => {
                ConflictReason::HidesService
            }
            _ if delegates && is_wildcard(name) => ConflictReason::Wildcard,
            _ if is_single && set.records.len() > 1 => ConflictReason::Several,
            _ if octets > SET_OCTETS_MAX => ConflictReason::TooLarge,
            _ => return None,
        })
    }

    /// What a set conflicts with, if its name has `sets` and has `file` in the zone's file.
    fn conflict_with_other_sets(
        &self,
        name: &[u8],
        set: &Rrset,
        sets: &[&Rrset],
        file: &[Rrset],
    ) -> Option<ConflictReason> {
        let is_address = |set: &Rrset| ADDRESSES.contains(&set.rtype);
        if set.records.is_empty() {
            let takes_last = is_address(set)
                && file.iter().any(is_address)
                && !sets.iter().any(|set| is_address(set));
            return (takes_last && self.file_targets.contains(name))
                .then_some(ConflictReason::AliasTarget);
        }

        let is_apex = sets.iter().any(|set| set.rtype == RecordType::SOA);
        let bars = |one: RecordType, other: RecordType| match one {
            RecordType::CNAME => other != one,
            RecordType::ALIAS => ADDRESSES.contains(&other),
            RecordType::DNAME => other == RecordType::NS && !is_apex,
            _ => false,
        };
        let other = sets
            .iter()
            .find(|other| bars(set.rtype, other.rtype) || bars(other.rtype, set.rtype));
        let too_many = (sets.len() > TYPES_MAX).then_some(ConflictReason::TooLarge);
        other
            .map(|other| ConflictReason::Excluded(other.rtype))
            .or(too_many)
    }
}

impl ZoneImage {
    pub(super) fn file_sets(&self, name: &[u8]) -> Vec<Rrset> {
        let Some(node) = self.file.find(name, self.number) else {
            return Vec::new();
        };

        let mut sets = sets_of(&node);
        if let Ok(nth) = self
            .file
            .aliases
            .binary_search_by(|alias| alias.name.as_wire().cmp(name))
        {
            let alias = &self.file.aliases[nth];
            sets.push(Rrset {
                rtype: RecordType::ALIAS,
                ttl: alias.ttl,
                records: vec![alias.target.as_wire().to_vec()],
            });
            sets.sort_by_key(|set| set.rtype);
        }

        sets
    }
}
