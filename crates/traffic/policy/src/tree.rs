//! A policy as it applies to one class of clients, with everything that depends on their location
//! already decided.

use std::hash::{Hash as _, Hasher};

use pointsman_base::{RegionId, stable_hash};
use pointsman_config::{Fastest, GeoPolicy, Location, Policy, Service, StickyPrefix, Who};
use pointsman_geo::NetworkFacts;

/// Only this many of the nearest regions are sorted by each client's own distance. The others
/// follow by their distance from the nearest one. Regions on one continent have few orders, but all
/// orders of thirty regions would make more classes of clients than there are cities.
const NEAREST_RANKS: usize = 4;
/// The mean radius of the Earth in kilometres (IUGG).
const EARTH_RADIUS: f64 = 6371.0;

/// A policy as it applies to one class of clients. It is in its simplest form, so that clients who
/// are treated alike have equal trees; equal trees make one class.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Tree {
    /// This region alone.
    Region(RegionId),
    /// The first part that has a fit region.
    First(Vec<Tree>),
    /// The policy of a `geo` rule, which spill does not leave. Only services that spill have this.
    Rule(Box<Tree>),
    /// One part at random, by weight.
    Weighted(Vec<(u32, Tree)>),
    /// All parts together.
    All(Vec<Tree>),
    /// This many regions of a policy together.
    Several {
        /// How many, at most.
        count: usize,
        /// The policy that chooses them.
        of: Box<Tree>,
    },
    /// One part by weight, always the same for each client.
    Sticky {
        /// The hash of the part's name, its weight, and the part.
        among: Vec<(u64, u32, Tree)>,
        /// How many leading bits of an address count as one client.
        prefix: StickyPrefix,
        /// Hashed along with the client, so that services bind clients differently.
        salt: u64,
    },
}

impl Tree {
    /// The policy of a service for clients with these facts.
    pub fn of(service: &Service, facts: &NetworkFacts) -> Self {
        Self::grow(&service.policy, service, facts)
    }

    fn grow(policy: &Policy, service: &Service, facts: &NetworkFacts) -> Self {
        let grow = |part: &Policy| Self::grow(part, service, facts);
        match policy {
            Policy::Region(region) => Self::Region(*region),
            Policy::Failover(parts) => first(parts.iter().map(grow)),
            Policy::All(parts) => match parts.as_slice() {
                [only] => grow(only),
                parts => Self::All(parts.iter().map(grow).collect()),
            },
            Policy::Weighted(parts) => match parts.as_slice() {
                [(_, only)] => grow(only),
                parts => Self::Weighted(
                    parts
                        .iter()
                        .map(|(weight, part)| (*weight, grow(part)))
                        .collect(),
                ),
            },
            Policy::Several { count, of } => match grow(of) {
                only @ Self::Region(_) => only,
                of => Self::Several {
                    count: *count,
                    of: Box::new(of),
                },
            },
            Policy::Geo(geo) => {
                let rules = matching(geo, facts)
                    .into_iter()
                    .map(|rule| grow(&geo.rules[rule].to));
                let rules = rules.map(|rule| {
                    if service.steering.spill {
                        Self::Rule(Box::new(rule))
                    } else {
                        rule
                    }
                });
                first(rules.chain([grow(&geo.default)]))
            }
            Policy::Nearest(regions) => {
                first(by_distance(regions, facts.location).map(Self::Region))
            }
            Policy::Fastest(fastest) => {
                first(by_latency(fastest, facts).into_iter().map(Self::Region))
            }
            Policy::Sticky(sticky) => match sticky.among.as_slice() {
                [(_, _, only)] => grow(only),
                among => Self::Sticky {
                    among: among
                        .iter()
                        .map(|(weight, name, part)| {
                            (stable_hash(name.as_bytes()), *weight, grow(part))
                        })
                        .collect(),
                    prefix: sticky.prefix,
                    salt: sticky
                        .salt
                        .as_ref()
                        .map_or(service.salt, |salt| stable_hash(salt.as_bytes())),
                },
            },
        }
    }

    /// Visits all regions, some more than once, each with the number of nested weights of 0 that it
    /// is behind.
    pub(crate) fn each(&self, zeros: usize, visit: &mut impl FnMut(RegionId, usize)) {
        let past = |weight: u32| zeros + usize::from(weight == 0);
        match self {
            Self::Region(region) => visit(*region, zeros),
            Self::First(parts) | Self::All(parts) => {
                parts.iter().for_each(|part| part.each(zeros, visit))
            }
            Self::Weighted(parts) => parts
                .iter()
                .for_each(|(weight, part)| part.each(past(*weight), visit)),
            Self::Several { of, .. } | Self::Rule(of) => of.each(zeros, visit),
            Self::Sticky { among, .. } => {
                among
                    .iter()
                    .for_each(|(_, weight, part)| part.each(past(*weight), visit));
            }
        }
    }

    /// Its regions, each once, in order of preference: those of weight 0 come last. Each comes with
    /// the number of nested weights of 0 that it is behind.
    pub(crate) fn preferences(&self) -> Vec<(RegionId, usize)> {
        let mut ways = Vec::new();
        self.each(0, &mut |region, zeros| ways.push((region, zeros)));
        ways.sort_by_key(|(_, zeros)| *zeros);
        let mut regions: Vec<(RegionId, usize)> = Vec::with_capacity(ways.len());
        for (region, zeros) in ways {
            if !regions.iter().any(|(there, _)| *there == region) {
                regions.push((region, zeros));
            }
        }

        regions
    }

    /// The longest address prefix that counts as one client in any sticky part, whichever region
    /// fails.
    pub(crate) fn sticky_prefix(&self) -> StickyPrefix {
        let longest = |parts: &mut dyn Iterator<Item = &Self>| {
            parts
                .map(Self::sticky_prefix)
                .fold(StickyPrefix::NONE, StickyPrefix::longer)
        };
        match self {
            Self::Region(_) => StickyPrefix::NONE,
            Self::First(parts) | Self::All(parts) => longest(&mut parts.iter()),
            Self::Weighted(parts) => longest(&mut parts.iter().map(|(_, part)| part)),
            Self::Several { of, .. } | Self::Rule(of) => of.sticky_prefix(),
            Self::Sticky { among, prefix, .. } => {
                prefix.longer(longest(&mut among.iter().map(|(_, _, part)| part)))
            }
        }
    }

    /// Hashes what decides the shares of regions. That is everything except which clients `sticky`
    /// binds to them.
    pub fn hash_shares(&self, hasher: &mut impl Hasher) {
        std::mem::discriminant(self).hash(hasher);
        let mut part = |weight: usize, part: &Self| {
            weight.hash(hasher);
            part.hash_shares(hasher);
        };
        match self {
            Self::Region(region) => region.hash(hasher),
            Self::Rule(inner) => part(0, inner),
            Self::Several { count, of } => part(*count, of),
            Self::First(parts) | Self::All(parts) => {
                parts.iter().for_each(|it| part(parts.len(), it))
            }
            Self::Weighted(parts) => parts
                .iter()
                .for_each(|(weight, it)| part(*weight as usize, it)),
            Self::Sticky { among, .. } => among
                .iter()
                .for_each(|(_, weight, it)| part(*weight as usize, it)),
        }

        // Marks the end, so that nested parts differ from consecutive ones.
        hasher.write_u8(u8::MAX);
    }

    /// Its regions, each once, in order of preference.
    pub fn regions(&self) -> Vec<RegionId> {
        self.preferences()
            .into_iter()
            .map(|(region, _)| region)
            .collect()
    }
}

/// A failover list of these parts. Nested lists are joined, and repeated parts left out.
fn first(parts: impl Iterator<Item = Tree>) -> Tree {
    let mut list: Vec<Tree> = Vec::new();
    let mut add = |part: Tree| {
        if !list.contains(&part) {
            list.push(part);
        }
    };
    for part in parts {
        match part {
            Tree::First(inner) => inner.into_iter().for_each(&mut add),
            part => add(part),
        }
    }

    match list.len() {
        1 => list.remove(0),
        _ => Tree::First(list),
    }
}

/// The positions of the rules that hold for a client: the most specific first, then as written.
pub(super) fn matching(geo: &GeoPolicy, facts: &NetworkFacts) -> Vec<usize> {
    let mut holding: Vec<(u8, usize)> = geo
        .rules
        .iter()
        .enumerate()
        .filter_map(|(position, rule)| Some((rank(&rule.who, facts)?, position)))
        .collect();
    holding.sort_unstable();
    holding.into_iter().map(|(_, position)| position).collect()
}

/// The rank of a rule for a client, 0 being the most specific; `None` if the rule does not hold.
fn rank(who: &Who, facts: &NetworkFacts) -> Option<u8> {
    match who {
        Who::Networks(labels) => labels
            .iter()
            .any(|label| facts.has_label(label))
            .then_some(0),
        Who::Asns(numbers) => facts
            .asn
            .is_some_and(|asn| numbers.contains(&asn))
            .then_some(1),
        Who::Countries(countries) => {
            let here = countries
                .iter()
                .filter(|country| facts.country == Some(country.code));
            let ranks = here.filter_map(|country| match &country.part {
                None => Some(3),
                Some(part) => facts
                    .subdivision
                    .is_some_and(|here| here.as_str() == part)
                    .then_some(2),
            });
            ranks.min()
        }
        Who::Continents(codes) => facts
            .continent
            .is_some_and(|here| codes.contains(&here))
            .then_some(4),
    }
}

/// Regions by their distance from a client; as listed if its location is unknown.
fn by_distance(
    regions: &[(RegionId, Location)],
    client: Option<Location>,
) -> impl Iterator<Item = RegionId> + use<> {
    let mut order = regions.to_vec();
    if let Some(client) = client {
        sort_by_distance(&mut order, client);
        if let ([(_, nearest), ..], true) = (order.as_slice(), order.len() > NEAREST_RANKS) {
            let nearest = *nearest;
            sort_by_distance(&mut order[NEAREST_RANKS..], nearest);
        }
    }

    order.into_iter().map(|(region, _)| region)
}

/// Regions in the order of the latency map, then the unmeasured ones by distance.
pub(super) fn by_latency(policy: &Fastest, facts: &NetworkFacts) -> Vec<RegionId> {
    let mut order = policy.measured(facts.by_latency.as_deref().unwrap_or_default());
    let Some(&(_, fastest)) = order.first() else {
        return by_distance(&policy.regions, facts.location).collect();
    };

    // Unlike distances, measurements can give any order. These ranks keep all possible orders below
    // the limit on classes.
    let ranks = match policy.regions.len() {
        0..=8 => NEAREST_RANKS,
        9..=32 => 3,
        _ => 2,
    };
    let measured = order.len();
    for region in &policy.regions {
        if !order[..measured].contains(region) {
            order.push(*region);
        }
    }

    if measured < ranks {
        sort_by_distance(&mut order[measured..], facts.location.unwrap_or(fastest));
    }

    sort_by_distance(order.get_mut(ranks..).unwrap_or_default(), fastest);
    order.into_iter().map(|(region, _)| region).collect()
}

fn sort_by_distance(regions: &mut [(RegionId, Location)], from: Location) {
    // Regions at the same distance keep the order of their ids, so that every site agrees.
    regions.sort_by(|(a, here), (b, there)| {
        distance(from, *here)
            .total_cmp(&distance(from, *there))
            .then(a.cmp(b))
    });
}

/// Kilometres along a great circle (the haversine formula).
pub(super) fn distance(from: Location, to: Location) -> f64 {
    let [a, b] = [from.latitude, to.latitude].map(f64::to_radians);
    let dy = b - a;
    let dx = (to.longitude - from.longitude).to_radians();
    let h = (dy / 2.0).sin().powi(2) + a.cos() * b.cos() * (dx / 2.0).sin().powi(2);
    2.0 * EARTH_RADIUS * h.clamp(0.0, 1.0).sqrt().asin()
}
