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
    /// None.
    Nothing,
    /// A CNAME, which cannot be combined with other records (RFC 1034 §3.6.2).
    Cname,
    /// Other records.
    Records,
}

impl Offer {
    /// What a region has in [`Service::answers`].
    pub fn of(service: &Service, region: RegionId) -> Self {
        match service
            .answers
            .get(&region)
            .filter(|records| !records.is_empty())
        {
            None => Self::Nothing,
            Some(records) if records.set(RecordType::CNAME).is_some() => Self::Cname,
            Some(_) => Self::Records,
        }
    }
}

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
            .offered(offer)
            .or_else(|| Self::All(all.collect()).offered(offer));
        Cow::Owned(pick.unwrap_or(Self::Servfail))
    }

    /// Allocates nothing, since every flip calls this for every service.
    fn is_answerable(&self, offer: Offers<'_>) -> bool {
        fn each<T>(parts: &[T], is: impl Fn(&T) -> bool) -> bool {
            !parts.is_empty() && parts.iter().all(is)
        }
        match self {
            Self::Nodata | Self::Servfail => true,
            Self::One(shares) => each(shares, |(id, share)| {
                *share > 0 && offer(*id) != Offer::Nothing
            }),
            Self::All(regions) => each(regions, |region| offer(*region) == Offer::Records),
            Self::Weighted(parts) => each(parts, |(pick, share)| {
                *share > 0 && pick.is_answerable(offer)
            }),
            Self::Sticky(it) => each(&it.among, |(_, weight, pick)| {
                *weight > 0 && pick.is_answerable(offer)
            }),
            Self::Ranked(parts) => each(parts, |(_, pick)| pick.is_answerable(offer)),
        }
    }

    /// `None` if the pick has no records to give.
    fn offered(&self, offer: Offers<'_>) -> Option<Self> {
        let gives = |region: RegionId| offer(region) != Offer::Nothing;
        let part = |pick: &Self, weight: u32| {
            if weight > 0 {
                pick.offered(offer)
            } else {
                None
            }
        };

        match self {
            Self::Nodata | Self::Servfail => Some(self.clone()),
            Self::One(shares) => {
                let left: Vec<_> = shares
                    .iter()
                    .copied()
                    .filter(|(id, share)| *share > 0 && gives(*id))
                    .collect();
                (!left.is_empty()).then_some(Self::One(left))
            }
            Self::All(regions) => {
                let mut left: Vec<_> = regions
                    .iter()
                    .copied()
                    .filter(|region| gives(*region))
                    .collect();
                left.sort_unstable();
                left.dedup();
                if left.iter().any(|region| offer(*region) == Offer::Cname) {
                    Some(Self::One(
                        left.into_iter().map(|region| (region, 1)).collect(),
                    ))
                } else {
                    (!left.is_empty()).then_some(Self::All(left))
                }
            }
            Self::Weighted(parts) => Self::weighted(
                parts
                    .iter()
                    .filter_map(|(pick, share)| Some((part(pick, *share)?, *share)))
                    .collect(),
            ),
            Self::Sticky(sticky) => {
                let among = sticky.among.iter();
                let among = among.filter_map(|(name, weight, pick)| {
                    Some((*name, *weight, part(pick, *weight)?))
                });
                Self::sticky(StickyPick {
                    among: among.collect(),
                    ..*sticky
                })
            }
            // The clients of a part without records get the next part, or else the last one.
            Self::Ranked(parts) => {
                let left = parts
                    .iter()
                    .filter_map(|(end, pick)| Some((*end, pick.offered(offer)?)));
                let mut left: Vec<_> = left.collect();
                left.last_mut()?.0 = Portion::ALL;
                Some(Self::Ranked(left))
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

    fn add_variants<'a>(&'a self, of: f64, variants: &mut Vec<(&'a [RegionId], f64)>) {
        let parts: Vec<(&Self, u32)> = match self {
            Self::Nodata | Self::Servfail => return,
            Self::All(regions) => return variants.push((regions, of)),
            Self::One(shares) => {
                let total: f64 = shares.iter().map(|(_, share)| f64::from(*share)).sum();
                let each = shares
                    .iter()
                    .map(|(id, it)| (std::slice::from_ref(id), of * f64::from(*it) / total));
                return variants.extend(each);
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
            part.add_variants(of * f64::from(weight) / total, variants);
        }
    }
}
