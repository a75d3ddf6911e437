//! Turns a pick into the responses that DNS can give. The table, `diff` and `explain --at` all use
//! these rules.

use std::borrow::Cow;

use pointsman_base::RegionId;
use pointsman_config::Service;
use pointsman_wire::RecordType;

use super::{Pick, Portion, StickyPick};

/// The records that a region has for a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Offer {
    /// The region has no records.
    Nothing,
    /// A CNAME, which cannot be combined with other records (RFC 1034 §3.6.2).
    Cname,
    /// Other records.
    Records,
}

impl Offer {
    /// What a region has in [`Service::answers`].
    pub fn of(service: &Service, region: RegionId) -> Self {
        let Some(records) = service.answers.get(&region) else {
            return Self::Nothing;
        };

        if records.is_empty() {
            Self::Nothing
        } else if records.set(RecordType::CNAME).is_some() {
            Self::Cname
        } else {
            Self::Records
        }
    }
}

/// Returns the offer of a region.
type Offers<'a> = &'a dyn Fn(RegionId) -> Offer;

impl Pick {
    /// The pick as DNS answers it. Regions without records are left out, and regions with a CNAME
    /// are drawn at random instead of being combined. If nothing is left, `all` regions of the
    /// service are answered, or else SERVFAIL.
    pub fn answerable(
        &self,
        all: impl Iterator<Item = RegionId>,
        offer: Offers<'_>,
    ) -> Cow<'_, Self> {
        if self.is_answerable(offer) {
            return Cow::Borrowed(self);
        }

        let pick = self
            .restricted_to_records(offer)
            .or_else(|| Self::All(all.collect()).restricted_to_records(offer));
        Cow::Owned(pick.unwrap_or(Self::Servfail))
    }

    /// Whether DNS can answer the pick as it is. This must not allocate, because every flip calls
    /// it for every service.
    fn is_answerable(&self, offer: Offers<'_>) -> bool {
        match self {
            Self::Nodata | Self::Servfail => true,
            Self::One(shares) => non_empty_and_all(shares, |(region, share)| {
                *share > 0 && offer(*region) != Offer::Nothing
            }),
            Self::All(regions) => {
                non_empty_and_all(regions, |region| offer(*region) == Offer::Records)
            }
            Self::Weighted(parts) => non_empty_and_all(parts, |(pick, share)| {
                *share > 0 && pick.is_answerable(offer)
            }),
            Self::Sticky(sticky) => non_empty_and_all(&sticky.among, |(_, weight, pick)| {
                *weight > 0 && pick.is_answerable(offer)
            }),
            Self::Ranked(parts) => non_empty_and_all(parts, |(_, pick)| pick.is_answerable(offer)),
        }
    }

    /// The pick without its regions that have no records, and without its parts of weight 0.
    /// Returns `None` if nothing is left.
    fn restricted_to_records(&self, offer: Offers<'_>) -> Option<Self> {
        match self {
            Self::Nodata | Self::Servfail => Some(self.clone()),
            Self::All(regions) => combine_records(regions, offer),
            Self::One(shares) => {
                let mut remaining = shares.clone();
                remaining.retain(|(region, share)| *share > 0 && offer(*region) != Offer::Nothing);
                (!remaining.is_empty()).then_some(Self::One(remaining))
            }
            Self::Weighted(parts) => {
                let mut remaining = Vec::new();
                for (part, weight) in parts {
                    if *weight > 0
                        && let Some(pick) = part.restricted_to_records(offer)
                    {
                        remaining.push((pick, *weight));
                    }
                }

                Self::weighted(remaining)
            }
            Self::Sticky(sticky) => {
                let mut among = Vec::new();
                for (name_hash, weight, part) in &sticky.among {
                    if *weight > 0
                        && let Some(pick) = part.restricted_to_records(offer)
                    {
                        among.push((*name_hash, *weight, pick));
                    }
                }

                Self::sticky(StickyPick { among, ..*sticky })
            }
            Self::Ranked(parts) => {
                let mut remaining = Vec::new();
                for (end, part) in parts {
                    if let Some(pick) = part.restricted_to_records(offer) {
                        remaining.push((*end, pick));
                    }
                }

                // The clients of a part without records get the next part, or else the last one.
                let (last_end, _) = remaining.last_mut()?;
                *last_end = Portion::ALL;
                Some(Self::Ranked(remaining))
            }
        }
    }

    /// The sets of regions that are answered together, each with its share of the answers. A set
    /// may be repeated.
    pub fn variants(&self) -> Vec<(&[RegionId], f64)> {
        let mut variants = Vec::new();
        self.add_variants(1.0, &mut variants);
        variants
    }

    /// Appends the variants of a pick that gets this `fraction` of all answers.
    fn add_variants<'a>(&'a self, fraction: f64, variants: &mut Vec<(&'a [RegionId], f64)>) {
        let parts: Vec<(&Self, u32)> = match self {
            Self::Nodata | Self::Servfail => return,
            Self::All(regions) => {
                variants.push((regions, fraction));
                return;
            }
            Self::One(shares) => {
                let total: f64 = shares.iter().map(|(_, share)| f64::from(*share)).sum();
                for (region, share) in shares {
                    let alone = std::slice::from_ref(region);
                    variants.push((alone, fraction * f64::from(*share) / total));
                }
                return;
            }
            Self::Weighted(parts) => parts.iter().map(|(pick, weight)| (pick, *weight)).collect(),
            Self::Sticky(sticky) => sticky
                .among
                .iter()
                .map(|(_, weight, pick)| (pick, *weight))
                .collect(),
            Self::Ranked(parts) => Self::widths(parts).collect(),
        };

        let total: f64 = parts.iter().map(|(_, weight)| f64::from(*weight)).sum();
        for (part, weight) in parts {
            part.add_variants(fraction * f64::from(weight) / total, variants);
        }
    }
}

/// A pick that answers the records of these regions together; `None` if none of them has records.
fn combine_records(regions: &[RegionId], offer: Offers<'_>) -> Option<Pick> {
    let mut regions = regions.to_vec();
    regions.retain(|region| offer(*region) != Offer::Nothing);
    if regions.is_empty() {
        return None;
    }

    regions.sort_unstable();
    regions.dedup();

    // A CNAME cannot be combined with other records, so one region is drawn at random instead.
    if regions.iter().any(|region| offer(*region) == Offer::Cname) {
        let equal_shares = regions.into_iter().map(|region| (region, 1)).collect();
        return Some(Pick::One(equal_shares));
    }

    Some(Pick::All(regions))
}

fn non_empty_and_all<T>(items: &[T], predicate: impl Fn(&T) -> bool) -> bool {
    !items.is_empty() && items.iter().all(predicate)
}
