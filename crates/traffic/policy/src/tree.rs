//! A policy as it applies to one class of clients, with everything that depends on their location
//! already decided.

use std::hash::{Hash as _, Hasher};

use pointsman_base::{RegionId, stable_hash};
use pointsman_config::{Country, GeoPolicy, Policy, Service, Sticky, StickyPrefix, Who};
use pointsman_geo::NetworkFacts;

use crate::proximity::{by_distance, by_latency};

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
        /// Hashed together with the client, so that different services divide the clients
        /// differently.
        salt: u64,
    },
}

/// A region of a policy. The policy prefers the regions with a lower `zero_depth`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preference {
    pub region: RegionId,
    /// The number of nested weights of 0 that the region is behind.
    pub zero_depth: usize,
}

impl Tree {
    /// The policy of a service for clients with these facts.
    pub fn of(service: &Service, facts: &NetworkFacts) -> Self {
        Self::build(&service.policy, service, facts)
    }

    fn build(policy: &Policy, service: &Service, facts: &NetworkFacts) -> Self {
        let build = |part: &Policy| Self::build(part, service, facts);

        match policy {
            Policy::Region(region) => Self::Region(*region),
            Policy::Failover(parts) => failover_list(parts.iter().map(build)),
            Policy::All(parts) => match parts.as_slice() {
                [only] => build(only),
                parts => Self::All(parts.iter().map(build).collect()),
            },
            Policy::Weighted(parts) => match parts.as_slice() {
                [(_, only)] => build(only),
                parts => Self::Weighted(
                    parts
                        .iter()
                        .map(|(weight, part)| (*weight, build(part)))
                        .collect(),
                ),
            },
            Policy::Several { count, of: inner } => match build(inner) {
                only @ Self::Region(_) => only,
                inner => Self::Several {
                    count: *count,
                    of: Box::new(inner),
                },
            },
            Policy::Geo(geo) => Self::build_geo(geo, service, facts),
            Policy::Nearest(regions) => {
                failover_list(by_distance(regions, facts.location).map(Self::Region))
            }
            Policy::Fastest(fastest) => {
                failover_list(by_latency(fastest, facts).into_iter().map(Self::Region))
            }
            Policy::Sticky(sticky) => Self::build_sticky(sticky, service, facts),
        }
    }

    /// A failover list of the rules that match the client, followed by the default.
    fn build_geo(geo: &GeoPolicy, service: &Service, facts: &NetworkFacts) -> Self {
        let rules = matching_rules(geo, facts).into_iter().map(|position| {
            let rule = Self::build(&geo.rules[position].to, service, facts);
            if service.steering.spill {
                Self::Rule(Box::new(rule))
            } else {
                rule
            }
        });
        let default = Self::build(&geo.default, service, facts);

        failover_list(rules.chain([default]))
    }

    fn build_sticky(sticky: &Sticky, service: &Service, facts: &NetworkFacts) -> Self {
        if let [(_, _, only)] = sticky.among.as_slice() {
            return Self::build(only, service, facts);
        }

        let mut among = Vec::with_capacity(sticky.among.len());
        for (weight, name, part) in &sticky.among {
            let name_hash = stable_hash(name.as_bytes());
            among.push((name_hash, *weight, Self::build(part, service, facts)));
        }

        let salt = match &sticky.salt {
            Some(salt) => stable_hash(salt.as_bytes()),
            None => service.salt,
        };
        Self::Sticky {
            among,
            prefix: sticky.prefix,
            salt,
        }
    }

    /// Calls `visit` for each mention of a region, with the number of nested weights of 0 that the
    /// mention is behind.
    pub(crate) fn visit_regions(&self, visit: &mut impl FnMut(RegionId, usize)) {
        self.visit_at_depth(0, visit);
    }

    fn visit_at_depth(&self, zero_depth: usize, visit: &mut impl FnMut(RegionId, usize)) {
        let depth_behind = |weight: u32| zero_depth + usize::from(weight == 0);

        match self {
            Self::Region(region) => visit(*region, zero_depth),
            Self::Several { of: inner, .. } | Self::Rule(inner) => {
                inner.visit_at_depth(zero_depth, visit);
            }
            Self::First(parts) | Self::All(parts) => {
                for part in parts {
                    part.visit_at_depth(zero_depth, visit);
                }
            }
            Self::Weighted(parts) => {
                for (weight, part) in parts {
                    part.visit_at_depth(depth_behind(*weight), visit);
                }
            }
            Self::Sticky { among, .. } => {
                for (_, weight, part) in among {
                    part.visit_at_depth(depth_behind(*weight), visit);
                }
            }
        }
    }

    /// The regions of the policy, each once, in order of preference. Those of weight 0 come last.
    pub(crate) fn preferences(&self) -> Vec<Preference> {
        let mut mentions = Vec::new();
        self.visit_regions(&mut |region, zero_depth| {
            mentions.push(Preference { region, zero_depth });
        });
        mentions.sort_by_key(|mention| mention.zero_depth);

        let mut preferences: Vec<Preference> = Vec::with_capacity(mentions.len());
        for mention in mentions {
            if preferences
                .iter()
                .all(|other| other.region != mention.region)
            {
                preferences.push(mention);
            }
        }

        preferences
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
            Self::Several { of: inner, .. } | Self::Rule(inner) => inner.sticky_prefix(),
            Self::Sticky { among, prefix, .. } => {
                prefix.longer(longest(&mut among.iter().map(|(_, _, part)| part)))
            }
        }
    }

    /// Hashes everything that decides the shares of regions. It leaves out only what decides which
    /// clients `sticky` assigns to them.
    pub fn hash_shares(&self, hasher: &mut impl Hasher) {
        std::mem::discriminant(self).hash(hasher);

        let mut hash_part = |number: usize, part: &Self| {
            number.hash(hasher);
            part.hash_shares(hasher);
        };
        match self {
            Self::Region(region) => region.hash(hasher),
            Self::Rule(inner) => hash_part(0, inner),
            Self::Several { count, of: inner } => hash_part(*count, inner),
            Self::First(parts) | Self::All(parts) => {
                for part in parts {
                    hash_part(parts.len(), part);
                }
            }
            Self::Weighted(parts) => {
                for (weight, part) in parts {
                    hash_part(*weight as usize, part);
                }
            }
            Self::Sticky { among, .. } => {
                for (_, weight, part) in among {
                    hash_part(*weight as usize, part);
                }
            }
        }

        // Marks the end, so that nested parts differ from consecutive ones.
        hasher.write_u8(u8::MAX);
    }

    /// The regions of the policy, each once, in order of preference.
    pub fn regions(&self) -> Vec<RegionId> {
        self.preferences()
            .into_iter()
            .map(|preference| preference.region)
            .collect()
    }
}

/// A failover list of these parts. Nested lists are joined, and repeated parts left out.
fn failover_list(parts: impl Iterator<Item = Tree>) -> Tree {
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

/// The positions of the rules that match a client: the most specific first, then as written.
pub(crate) fn matching_rules(geo: &GeoPolicy, facts: &NetworkFacts) -> Vec<usize> {
    let mut matches = Vec::new();
    for (position, rule) in geo.rules.iter().enumerate() {
        if let Some(kind) = match_kind(&rule.who, facts) {
            matches.push((kind, position));
        }
    }

    matches.sort_unstable();
    matches.into_iter().map(|(_, position)| position).collect()
}

/// The fact by which a rule matches a client. The most specific sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MatchKind {
    Network,
    Asn,
    Subdivision,
    Country,
    Continent,
}

/// The most specific way in which a rule matches a client; `None` if it does not match.
fn match_kind(clients: &Who, facts: &NetworkFacts) -> Option<MatchKind> {
    match clients {
        Who::Networks(labels) => labels
            .iter()
            .any(|label| facts.has_label(label))
            .then_some(MatchKind::Network),
        Who::Asns(numbers) => numbers.contains(&facts.asn?).then_some(MatchKind::Asn),
        Who::Countries(countries) => countries
            .iter()
            .filter_map(|country| match_country(country, facts))
            .min(),
        Who::Continents(codes) => codes
            .contains(&facts.continent?)
            .then_some(MatchKind::Continent),
    }
}

fn match_country(country: &Country, facts: &NetworkFacts) -> Option<MatchKind> {
    if facts.country != Some(country.code) {
        return None;
    }

    match &country.part {
        None => Some(MatchKind::Country),
        Some(subdivision) => {
            (facts.subdivision?.as_str() == subdivision).then_some(MatchKind::Subdivision)
        }
    }
}
