//! Compares the DS records at the parent with the zone's keys.

use pointsman_base::Timestamp;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::{KeyRing, SigningKey};

/// The state of the zone's DS records at the parent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(tag = "says", rename_all = "snake_case")]
pub enum ParentView {
    /// The parent was not asked, or did not answer.
    #[default]
    Unknown,
    /// The parent has no DS: none is needed yet, or one is still expected.
    Without {
        /// When the parent was asked.
        at: Timestamp,
    },
    /// A DS at the parent names a key that is in the zone.
    Agrees {
        /// When the parent was asked.
        at: Timestamp,
        /// Tags of the keys that are named.
        tags: Vec<u16>,
    },
    /// The DS records do not match the keys: validating resolvers cannot resolve the zone, or treat
    /// it as unsigned.
    Differs {
        /// When the parent was asked.
        at: Timestamp,
        /// The reason, for operators.
        why: String,
    },
}

impl ParentView {
    /// Name of the state in metrics.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Without { .. } => "without",
            Self::Agrees { .. } => "agrees",
            Self::Differs { .. } => "differs",
        }
    }

    /// The names of all states.
    pub const NAMES: [&str; 4] = ["unknown", "without", "agrees", "differs"];
}

/// The DS sets that the parent's name servers returned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParentDsSets {
    /// RDATA of the DS records, one list for each server that answered.
    pub sets: Vec<Vec<Vec<u8>>>,
    /// Whether every server of the parent was asked, and has answered.
    pub all: bool,
}

impl ParentDsSets {
    /// Whether every server of the parent has a DS for this key.
    pub fn all_name(&self, zone: &Name, key: &SigningKey) -> bool {
        let names = |set: &Vec<Vec<u8>>| set.iter().any(|ds| key.is_named_by(zone, ds));
        self.all && !self.sets.is_empty() && self.sets.iter().all(names)
    }

    /// Whether no server of the parent has any DS.
    pub fn all_are_without(&self) -> bool {
        self.all && !self.sets.is_empty() && self.sets.iter().all(Vec::is_empty)
    }

    /// Compares the DS sets with the keys. `entries` are the keys in the zone that sign its DNSKEY
    /// set.
    pub fn compare(
        &self,
        zone: &Name,
        ring: &KeyRing,
        entries: &[&SigningKey],
        at: Timestamp,
    ) -> ParentView {
        if self.sets.is_empty() {
            return ParentView::Unknown;
        }

        let mut tags = Vec::new();
        for set in &self.sets {
            let named: Vec<_> = entries
                .iter()
                .filter(|key| set.iter().any(|ds| key.is_named_by(zone, ds)))
                .collect();
            if named.is_empty() && !set.is_empty() {
                let foreign: Vec<_> = set
                    .iter()
                    .filter_map(|ds| Some(u16::from_be_bytes(*ds.first_chunk()?).to_string()))
                    .collect();
                let why = format!(
                    "the parent's DS names key {}, which is not in the zone: validating resolvers \
                     cannot resolve {zone}",
                    foreign.join(", ")
                );
                return ParentView::Differs { at, why };
            }

            tags.extend(named.iter().map(|key| key.tag()));
        }

        tags.sort_unstable();
        tags.dedup();
        let expected = ring.unsign.is_none() && ring.entries().any(|key| key.life.active.is_some());
        if !self.sets.iter().any(Vec::is_empty) {
            return ParentView::Agrees { at, tags };
        }

        if expected {
            ParentView::Differs {
                at,
                why: format!(
                    "a server of the parent has no DS any more: resolvers treat {zone} as unsigned"
                ),
            }
        } else {
            ParentView::Without { at }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Algorithm, Flags, KeyRecord, Role};

    #[test]
    fn compares_ds_sets_with_keys() {
        let zone = Name::parse("example").unwrap();
        let random = ring::rand::SystemRandom::new();
        let make = || {
            SigningKey::generate(Algorithm::Ed25519, Flags::SecureEntryPoint, &random)
                .unwrap()
                .0
        };
        let ours = make();
        let theirs = make();
        let at = Timestamp::UNIX_EPOCH;
        let mut ring = KeyRing::new();
        ring.keys
            .push(KeyRecord::new(ours.tag(), ours.algorithm(), Role::Csk, at));
        let ds = |key: &SigningKey| key.ds_rdata(&zone);
        let says = |sets: &[&[Vec<u8>]]| ParentDsSets {
            sets: sets.iter().map(|set| set.to_vec()).collect(),
            all: true,
        };
        let compare = |says: &ParentDsSets, ring: &KeyRing| says.compare(&zone, ring, &[&ours], at);

        assert_eq!(compare(&says(&[]), &ring), ParentView::Unknown);
        let agrees = says(&[&[ds(&theirs), ds(&ours)], &[ds(&ours)]]);
        assert_eq!(
            compare(&agrees, &ring),
            ParentView::Agrees {
                at,
                tags: vec![ours.tag()]
            }
        );
        assert!(agrees.all_name(&zone, &ours) && !agrees.all_name(&zone, &theirs));
        assert!(
            !ParentDsSets {
                all: false,
                ..agrees
            }
            .all_name(&zone, &ours)
        );
        let differs = says(&[&[ds(&ours)], &[ds(&theirs)]]);
        let ParentView::Differs { why, .. } = compare(&differs, &ring) else {
            panic!("one leads nowhere")
        };

        assert!(why.contains(&theirs.tag().to_string()), "{why}");

        let nothing = says(&[&[], &[]]);
        assert!(nothing.all_are_without() && !nothing.all_name(&zone, &ours));
        assert_eq!(compare(&nothing, &ring), ParentView::Without { at });

        // Once a DS was seen at the parent, its absence is a fault.
        ring.keys[0].life = crate::Life {
            active: Some(at),
            ..ring.keys[0].life
        };
        assert!(matches!(
            compare(&nothing, &ring),
            ParentView::Differs { .. }
        ));
    }
}
