//! Random policies, and the shares that the manual promises for them.

use std::collections::BTreeMap;
use std::fmt;

use fastrand::Rng;

/// A region, by its name.
pub type Region = char;
/// The fraction of the answers that each region is in.
pub type Shares = BTreeMap<Region, f64>;

pub fn are_equal(one: &Shares, other: &Shares) -> bool {
    one.keys().eq(other.keys())
        && one
            .iter()
            .all(|(region, share)| (share - other[region]).abs() < 1e-6)
}

#[derive(Clone, PartialEq, Debug)]
pub enum Policy {
    Region(Region),
    Failover(Vec<Policy>),
    Weighted(Vec<(u32, Policy)>),
    Sticky(Vec<Region>),
    All(Vec<Region>),
    FirstTwo(Vec<Region>),
}

impl Policy {
    /// A policy that names each of these regions once, in this order.
    pub fn random(regions: &[Region], rng: &mut Rng) -> Self {
        if let [only] = regions {
            return Self::Region(*only);
        }

        let (head, tail) = regions.split_at(rng.usize(1..regions.len()));
        match rng.u8(..10) {
            0..4 => Self::Failover(vec![Self::random(head, rng), Self::random(tail, rng)]),
            4..7 => {
                let weight = rng.u32(u32::from(tail.len() > 1)..4);
                Self::Weighted(vec![
                    (2, Self::random(head, rng)),
                    (weight, Self::random(tail, rng)),
                ])
            }
            7 => Self::All(regions.to_vec()),
            8 if regions.len() > 2 => Self::FirstTwo(regions.to_vec()),
            _ => Self::Sticky(regions.to_vec()),
        }
    }

    /// The shares if only these regions can be used.
    pub fn shares(&self, usable: &[Region]) -> Shares {
        Some(self.split(usable, 0))
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| self.split(usable, 1))
    }

    /// Whether it names a region with a weight above 0.
    pub fn is_regular(&self, region: Region) -> bool {
        !self.split(&[region], 0).is_empty()
    }

    /// `least`: what a weight of 0 counts as.
    fn split(&self, usable: &[Region], least: u32) -> Shares {
        let first = |regions: &[Region], count| -> Shares {
            regions
                .iter()
                .filter(|it| usable.contains(it))
                .take(count)
                .map(|it| (*it, 1.0))
                .collect()
        };
        match self {
            Self::Region(region) => first(&[*region], 1),
            Self::All(regions) => first(regions, usize::MAX),
            Self::FirstTwo(regions) => first(regions, 2),
            Self::Failover(parts) => parts
                .iter()
                .map(|part| part.split(usable, least))
                .find(|it| !it.is_empty())
                .unwrap_or_default(),
            Self::Sticky(regions) => mix(regions.iter().map(|region| (1, first(&[*region], 1)))),
            Self::Weighted(parts) => {
                let each = || {
                    parts
                        .iter()
                        .map(|(weight, part)| (*weight, part.split(usable, least)))
                };
                Some(mix(each()))
                    .filter(|it| !it.is_empty())
                    .unwrap_or_else(|| mix(each().map(|it| (least, it.1))))
            }
        }
    }
}

pub fn mix(parts: impl Iterator<Item = (u32, Shares)>) -> Shares {
    let parts: Vec<_> = parts
        .filter(|(weight, shares)| *weight > 0 && !shares.is_empty())
        .collect();
    let total: u32 = parts.iter().map(|(weight, _)| weight).sum();
    let scaled = parts.into_iter().flat_map(|(weight, shares)| {
        shares
            .into_iter()
            .map(move |(region, share)| (region, share * f64::from(weight) / f64::from(total)))
    });
    scaled.collect()
}

/// As JSON, which both the configuration and a Kubernetes object accept.
impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |regions: &[Region]| serde_json::json!(regions);
        match self {
            Self::Region(region) => write!(f, r#""{region}""#),
            Self::All(regions) => write!(f, r#"{{"all": {}}}"#, names(regions)),
            Self::Sticky(regions) => write!(f, r#"{{"sticky": {{"among": {}}}}}"#, names(regions)),
            Self::FirstTwo(regions) => {
                write!(
                    f,
                    r#"{{"several": {{"count": 2, "of": {{"failover": {}}}}}}}"#,
                    names(regions)
                )
            }
            Self::Failover(parts) => {
                let parts: Vec<_> = parts.iter().map(ToString::to_string).collect();
                write!(f, r#"{{"failover": [{}]}}"#, parts.join(", "))
            }
            Self::Weighted(parts) => {
                let parts = parts
                    .iter()
                    .map(|(weight, to)| format!(r#"{{"weight": {weight}, "to": {to}}}"#));
                write!(
                    f,
                    r#"{{"weighted": [{}]}}"#,
                    parts.collect::<Vec<_>>().join(", ")
                )
            }
        }
    }
}
