//! What a client gets for a name, in a form that is equal whenever the client cannot tell a
//! difference.

use std::fmt;

use pointsman_base::{RegionId, mix, stable_hash};
use pointsman_config::{Config, Service};
use pointsman_policy::PoolAddresses;
use pointsman_policy::{Offer, Pick, StickyPick};
use pointsman_table::{Found, Image};
use pointsman_transfer::TransferRecords;
use pointsman_wire::{Name, RecordType, ShowRdata};
use serde::{Deserialize, Serialize};

/// Shares that differ by less than this are equal. Weights are 32-bit numbers, but no client
/// notices less.
const SHARE_EPSILON: f64 = 1e-9;

/// What a client gets for a name.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "snake_case")]
pub enum ClientAnswer {
    /// One of these sets of records.
    Records {
        /// Sorted by their records.
        variants: Vec<AnswerVariant>,
        /// Identifies how a `sticky` policy binds clients to the variants; `None`: they are drawn
        /// at random.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        binding: Option<String>,
    },
    /// The name exists and has no records.
    Nodata,
    /// The name does not exist.
    Nxdomain,
    /// A server failure.
    Servfail,
    /// The name is delegated or redirected.
    Referral,
    /// The name is in none of the zones.
    Refused,
}

/// Records that are answered together.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AnswerVariant {
    /// The regions that they belong to; empty for records of a zone file.
    pub regions: Vec<String>,
    /// Type and data of each record, sorted.
    pub records: Vec<String>,
    /// The share of the answers, from 0 to 1.
    pub share: f64,
}

impl ClientAnswer {
    /// The answer of a service that has made this pick.
    pub(crate) fn of_pick(
        config: &Config,
        service: &Service,
        addresses: &PoolAddresses,
        pick: &Pick,
    ) -> Self {
        // Alias targets are not resolved here.
        let offer = |id| {
            if service.aliases.contains_key(&id) {
                Offer::Records
            } else {
                Offer::of(service, id)
            }
        };

        let pick = &*pick.answerable(service.regions.iter().copied(), &offer);
        match pick {
            Pick::Nodata => return Self::Nodata,
            Pick::Servfail => return Self::Servfail,
            _ => {}
        }

        let variants = variants(config, service, addresses, pick);
        let binding = if variants.len() > 1 {
            binding(config, service, addresses, pick)
        } else {
            None
        };
        Self::Records {
            variants,
            binding: binding.map(|hash| format!("{hash:016x}")),
        }
    }

    /// The answer for a name that no service has.
    pub(crate) fn of_zone(image: &Image, name: &Name) -> Self {
        let node = match image.locate(name.as_wire(), false) {
            Found::Node(node) => node,
            Found::Cut(_) | Found::Dname(_) => return Self::Referral,
            Found::Missing(_) => return Self::Nxdomain,
            Found::Vacant => return Self::Servfail,
            Found::Elsewhere => return Self::Refused,
        };

        let mut octets = Vec::new();
        node.push_records(&mut octets);
        let mut records: Vec<_> = TransferRecords(&octets)
            .map(|it| record(it.rtype(), it.rdata()))
            .collect();
        let aliases = image
            .aliases()
            .iter()
            .filter(|alias| alias.name.as_wire() == node.name());
        records.extend(aliases.map(|alias| format!("ALIAS {}", alias.target)));
        records.sort();
        if records.is_empty() {
            Self::Nodata
        } else {
            Self::Records {
                variants: vec![AnswerVariant {
                    regions: Vec::new(),
                    records,
                    share: 1.0,
                }],
                binding: None,
            }
        }
    }

    /// Whether clients get the same records equally often. The names of regions do not count.
    pub(crate) fn has_shares_of(&self, other: &Self) -> bool {
        let (
            Self::Records { variants: mine, .. },
            Self::Records {
                variants: theirs, ..
            },
        ) = (self, other)
        else {
            return self == other;
        };

        let same = |(a, b): (&AnswerVariant, &AnswerVariant)| {
            a.records == b.records && (a.share - b.share).abs() < SHARE_EPSILON
        };
        mine.len() == theirs.len() && mine.iter().zip(theirs).all(same)
    }

    /// Whether no client can tell the two apart.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        self.has_shares_of(other) && self.binding() == other.binding()
    }

    fn binding(&self) -> Option<&str> {
        match self {
            Self::Records { binding, .. } => binding.as_deref(),
            _ => None,
        }
    }

    /// The sets of records that may be answered.
    pub fn variants(&self) -> &[AnswerVariant] {
        match self {
            Self::Records { variants, .. } => variants,
            _ => &[],
        }
    }
}

/// The records that a region gives for a service, sorted.
pub(crate) fn records_of(
    config: &Config,
    service: &Service,
    addresses: &PoolAddresses,
    region: RegionId,
) -> Vec<String> {
    let answered = addresses.records(service, region);
    let written = answered
        .sets()
        .flat_map(|(rtype, set)| set.iter().map(move |rdata| record(rtype, rdata)));
    let alias = service
        .aliases
        .get(&region)
        .map(|(target, _)| format!("ALIAS {}", config.describe_target(target)));
    let mut records: Vec<_> = written.chain(alias).collect();
    records.sort();
    records
}

fn record(rtype: RecordType, rdata: &[u8]) -> String {
    format!("{rtype} {}", ShowRdata { rtype, rdata })
}

fn variants(
    config: &Config,
    service: &Service,
    addresses: &PoolAddresses,
    pick: &Pick,
) -> Vec<AnswerVariant> {
    let mut variants: Vec<AnswerVariant> = Vec::new();
    for (regions, share) in pick.variants() {
        let mut records: Vec<_> = regions
            .iter()
            .flat_map(|id| records_of(config, service, addresses, *id))
            .collect();
        records.sort();
        records.dedup();
        let regions = regions
            .iter()
            .map(|id| config.regions.name(*id).to_string())
            .collect();
        match variants.iter_mut().find(|known| known.records == records) {
            Some(known) => known.share += share,
            None => variants.push(AnswerVariant {
                regions,
                records,
                share,
            }),
        }
    }

    variants.sort_by(|a, b| a.records.cmp(&b.records));
    variants
}

/// A hash of everything that decides which client a `sticky` policy binds to which records.
fn binding(
    config: &Config,
    service: &Service,
    addresses: &PoolAddresses,
    pick: &Pick,
) -> Option<u64> {
    match pick {
        Pick::Weighted(parts) => parts
            .iter()
            .filter_map(|(part, _)| binding(config, service, addresses, part))
            .reduce(u64::wrapping_add),
        Pick::Sticky(StickyPick {
            among,
            prefix,
            salt,
        }) => {
            let total: f64 = among.iter().map(|(_, weight, _)| f64::from(*weight)).sum();
            let parts = among.iter().map(|(label, weight, part)| {
                let answer = ClientAnswer::of_pick(config, service, addresses, part);
                let records: Vec<_> = answer
                    .variants()
                    .iter()
                    .map(|variant| &variant.records)
                    .collect();
                let share = f64::from(*weight) / total;
                stable_hash(
                    format!("{label} {share:.9} {records:?} {:?}", answer.binding()).as_bytes(),
                )
            });
            let prefix = u64::from(u16::from_be_bytes([prefix.ipv4, prefix.ipv6]));
            Some(parts.fold(mix(salt ^ mix(prefix)), u64::wrapping_add))
        }
        Pick::Ranked(parts) => parts
            .iter()
            .filter_map(|(_, part)| binding(config, service, addresses, part))
            .reduce(u64::wrapping_add),
        Pick::One(_) | Pick::All(_) | Pick::Nodata | Pick::Servfail => None,
    }
}

impl fmt::Display for ClientAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (variants, binding) = match self {
            Self::Records { variants, binding } => (variants, binding),
            Self::Nodata => return f.write_str("no records (NODATA)"),
            Self::Nxdomain => return f.write_str("the name does not exist (NXDOMAIN)"),
            Self::Servfail => return f.write_str("SERVFAIL"),
            Self::Referral => return f.write_str("the name is delegated or redirected"),
            Self::Refused => return f.write_str("the zone is not served (REFUSED)"),
        };

        for (
            nth,
            AnswerVariant {
                regions,
                records,
                share,
            },
        ) in variants.iter().enumerate()
        {
            f.write_str(if nth > 0 { ", " } else { "" })?;
            if variants.len() > 1 {
                write!(f, "{}% ", (share * 1000.0).round() / 10.0)?;
            }

            let source = if regions.is_empty() {
                "zone file".to_owned()
            } else {
                regions.join(" + ")
            };
            write!(f, "{source} ({})", pointsman_base::listed(records))?;
        }

        f.write_str(if binding.is_some() { ", sticky" } else { "" })
    }
}
