//! Compares the zones of a setup with those of the setup before, and computes their digests.

use std::sync::Arc;

use pointsman_config::{SerialPolicy, ZoneFile};
use pointsman_table::{Image, ZoneDifference};
use pointsman_transfer::{self as transfer, TsigKeys};

use super::Setup;

impl Setup {
    /// A copy of the setup with TSIG keys, and with each zone's changes since `before`. This reads
    /// every record, so it may take long.
    #[must_use]
    pub fn armed(&self, tsig: Arc<TsigKeys>, before: Option<&Setup>) -> Arc<Self> {
        let (changes, digests) = self
            .config
            .zones
            .iter()
            .map(|zone| self.compare_zone(zone, before))
            .unzip();

        Arc::new(Self {
            tsig,
            changes,
            digests,
            ..self.clone()
        })
    }

    /// Returns how a zone has changed since `before`, and its new digest.
    fn compare_zone(&self, zone: &ZoneFile, before: Option<&Setup>) -> (ZoneDifference, u64) {
        let Some(number) = self.image.zone(zone.name.as_wire()) else {
            return (ZoneDifference::Whole, 0);
        };

        let mut change = ZoneDifference::Whole;
        let mut old_digest = 0;
        if let Some(before) = before
            && let Some(old_number) = before.image.zone(zone.name.as_wire())
        {
            change = self.image.changed_since(number, &before.image, old_number);
            old_digest = before.digest(old_number.into());
        }

        if !needs_digest(zone) {
            return (change, 0);
        }

        // A digest is a sum, so it can be updated from the difference.
        let has_old_digest = old_digest != 0;
        let new_digest = match &change {
            ZoneDifference::None if has_old_digest => old_digest,
            ZoneDifference::Records { deleted, added } if has_old_digest => old_digest
                .wrapping_add(transfer::digest(added))
                .wrapping_sub(transfer::digest(deleted)),
            _ => digest(&self.image, number),
        };

        (change, new_digest)
    }

    /// The digest of the records in a zone's file, by the zone's position in the configuration.
    /// Equal records have equal digests. It is 0 if the zone needs no digest.
    pub fn digest(&self, zone: usize) -> u64 {
        self.digests.get(zone).copied().unwrap_or_default()
    }
}

fn needs_digest(zone: &ZoneFile) -> bool {
    zone.serial != SerialPolicy::Keep || !zone.transfer.allow.is_empty() || !zone.updates.is_empty()
}

/// The digest of the records of a zone's file without its SOA record. It is the sum of their
/// hashes, so that their order does not matter.
pub fn digest(image: &Image, number: u16) -> u64 {
    let mut walk = image.contents(number);
    let mut records = Vec::new();
    let mut digest = 0u64;
    while let Some(node) = walk.next(image) {
        records.clear();
        node.push_records(&mut records);
        digest = digest.wrapping_add(transfer::digest(&records));
    }

    digest
}
