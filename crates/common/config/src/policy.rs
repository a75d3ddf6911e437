//! Policies: which region answers which client. A policy is a region, or is made of other policies;
//! it cannot contain itself, so there are no loops.

use std::fmt;

use pointsman_base::{Prefix, RegionId};

use crate::location::Location;

/// Which region answers a client.
#[derive(Clone, Debug, PartialEq)]
pub enum Policy {
    /// Always this region.
    Region(RegionId),
    /// The first part that has a fit region.
    Failover(Vec<Policy>),
    /// One of the parts that have a fit region, drawn at random: each as often as its weight says.
    Weighted(Vec<(u32, Policy)>),
    /// All fit regions together.
    All(Vec<Policy>),
    /// Some of a policy's regions together: those that it would choose one after the other.
    Several {
        /// How many regions; two at least.
        count: usize,
        /// The policy that chooses them.
        of: Box<Policy>,
    },
    /// By where the client is.
    Geo(GeoPolicy),
    /// The nearest fit region.
    Nearest(Vec<(RegionId, Location)>),
    /// The fit region with the lowest measured latency.
    Fastest(Fastest),
    /// Drawn at random, but each client keeps its part as long as that is fit.
    Sticky(Sticky),
}

/// The regions of `fastest`.
#[derive(Clone, Debug, PartialEq)]
pub struct Fastest {
    /// The regions, with the locations that count where nothing is measured.
    pub regions: Vec<(RegionId, Location)>,
    /// Their names in the same order. The latency map refers to regions by name.
    pub names: Vec<String>,
}

impl Fastest {
    /// Its regions that are in a measured order, in that order. Empty if there is only one: a
    /// single time does not show that the other regions are slower.
    pub fn measured(&self, order: &[impl AsRef<str>]) -> Vec<(RegionId, Location)> {
        let positions = order
            .iter()
            .filter_map(|name| self.names.iter().position(|own| own == name.as_ref()));
        let regions: Vec<_> = positions.map(|position| self.regions[position]).collect();
        if regions.len() > 1 {
            regions
        } else {
            Vec::new()
        }
    }
}

/// A policy for each kind of client.
#[derive(Clone, Debug, PartialEq)]
pub struct GeoPolicy {
    /// Rules in the order of the file. Of the rules that match a client, those that say more about
    /// it are tried first ([`Who`], in its order), then those that come first here. If no region of
    /// a rule is fit, the next one is tried.
    pub rules: Vec<GeoRule>,
    /// Answers clients that no rule matches, and is tried last for all others.
    pub default: Box<Policy>,
}

/// One rule of `geo`.
#[derive(Clone, Debug, PartialEq)]
pub struct GeoRule {
    /// The clients that the rule matches.
    pub who: Who,
    /// The policy that answers them.
    pub to: Policy,
}

/// What a rule matches clients by. Kinds that say more about a client come first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Who {
    /// Labels from the lists of networks.
    Networks(Vec<String>),
    /// Autonomous systems.
    Asns(Vec<u32>),
    /// Countries, or parts of them.
    Countries(Vec<Country>),
    /// Continents, by MaxMind's codes of two letters.
    Continents(Vec<[u8; 2]>),
}

/// A country by ISO 3166-1, or a part of one by ISO 3166-2: `US`, `US-CA`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Country {
    /// Two letters.
    pub code: [u8; 2],
    /// One to three letters or digits.
    pub part: Option<String>,
}

/// A random choice that each client keeps.
#[derive(Clone, Debug, PartialEq)]
pub struct Sticky {
    /// What is drawn from: weight, name and policy. Clients are bound to the name: a region's own,
    /// or a policy's text.
    pub among: Vec<(u32, String, Policy)>,
    /// Clients of one network count as one client.
    pub prefix: StickyPrefix,
    /// Decides, together with its network, what a client is bound to: services with the same salt
    /// and the same regions bind clients alike. `None`: the service's name is used.
    pub salt: Option<String>,
}

/// How many leading bits of an address identify a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StickyPrefix {
    /// Of IPv4 addresses, up to 32.
    pub ipv4: u8,
    /// Of IPv6 addresses, up to 128.
    pub ipv6: u8,
}

impl StickyPrefix {
    /// All clients count as one.
    pub const NONE: Self = Self { ipv4: 0, ipv6: 0 };

    /// The number of bits that counts for this client's address family.
    pub fn bits(&self, client: &Prefix) -> u8 {
        if client.is_ipv4() {
            self.ipv4
        } else {
            self.ipv6
        }
    }

    /// The longer prefix of both, for each address family.
    pub fn longer(self, other: Self) -> Self {
        Self {
            ipv4: self.ipv4.max(other.ipv4),
            ipv6: self.ipv6.max(other.ipv6),
        }
    }
}

impl Default for StickyPrefix {
    /// The most that resolvers reveal of a client's address (RFC 7871 §11.1).
    fn default() -> Self {
        Self { ipv4: 24, ipv6: 56 }
    }
}

impl Policy {
    /// The regions that the policy may choose, each once, in order of preference where it has one.
    pub fn regions(&self) -> Vec<RegionId> {
        let mut regions = Vec::new();
        self.each(&mut |region| {
            if !regions.contains(&region) {
                regions.push(region);
            }
        });
        regions
    }

    fn each(&self, visit: &mut impl FnMut(RegionId)) {
        match self {
            Self::Region(region) => visit(*region),
            Self::Nearest(regions) | Self::Fastest(Fastest { regions, .. }) => {
                regions.iter().for_each(|(region, _)| visit(*region));
            }
            Self::Failover(_)
            | Self::Weighted(_)
            | Self::All(_)
            | Self::Several { .. }
            | Self::Geo(_)
            | Self::Sticky(_) => self.parts().for_each(|part| part.each(visit)),
        }
    }

    /// The policies that this one is made of.
    pub fn parts(&self) -> Box<dyn Iterator<Item = &Policy> + '_> {
        match self {
            Self::Region(_) | Self::Nearest(_) | Self::Fastest(_) => Box::new(std::iter::empty()),
            Self::Failover(parts) | Self::All(parts) => Box::new(parts.iter()),
            Self::Several { of, .. } => Box::new(std::iter::once(&**of)),
            Self::Weighted(parts) => Box::new(parts.iter().map(|(_, part)| part)),
            Self::Sticky(sticky) => Box::new(sticky.among.iter().map(|(_, _, part)| part)),
            Self::Geo(geo) => {
                Box::new(geo.rules.iter().map(|rule| &rule.to).chain([&*geo.default]))
            }
        }
    }

    /// Whether the answer depends on where a client is.
    pub fn asks_where(&self) -> bool {
        match self {
            Self::Geo(_) | Self::Nearest(_) | Self::Fastest(_) => true,
            Self::Region(_)
            | Self::Failover(_)
            | Self::Weighted(_)
            | Self::All(_)
            | Self::Several { .. }
            | Self::Sticky(_) => self.parts().any(Self::asks_where),
        }
    }

    /// Whether the answer depends on the latency map.
    pub fn uses_latency(&self) -> bool {
        match self {
            Self::Fastest(_) => true,
            Self::Region(_)
            | Self::Failover(_)
            | Self::Weighted(_)
            | Self::All(_)
            | Self::Several { .. }
            | Self::Geo(_)
            | Self::Nearest(_)
            | Self::Sticky(_) => self.parts().any(Self::uses_latency),
        }
    }

    /// Regions in order of preference, if the policy is nothing but such an order.
    pub fn order(&self) -> Option<Vec<RegionId>> {
        let Self::Failover(parts) = self else {
            return None;
        };
        let region = |part: &Policy| match part {
            Self::Region(region) => Some(*region),
            _ => None,
        };
        parts.iter().map(region).collect()
    }

    /// The key that names this kind of policy in the configuration.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Region(_) => "region",
            Self::Failover(_) => "failover",
            Self::Weighted(_) => "weighted",
            Self::All(_) => "all",
            Self::Several { .. } => "several",
            Self::Geo(_) => "geo",
            Self::Nearest(_) => "nearest",
            Self::Fastest(_) => "fastest",
            Self::Sticky(_) => "sticky",
        }
    }

    /// As the configuration writes it, on one line. `name` names regions.
    pub fn text<'n>(&self, name: &impl Fn(RegionId) -> &'n str) -> String {
        let list = |parts: Vec<String>| parts.join(", ");
        match self {
            Self::Region(region) => name(*region).to_owned(),
            Self::Failover(parts) | Self::All(parts) => {
                let parts = parts.iter().map(|part| part.text(name)).collect();
                format!("{}: [{}]", self.as_str(), list(parts))
            }
            Self::Several { count, of } => {
                format!("several: {{count: {count}, of: {}}}", of.text(name))
            }
            Self::Weighted(parts) => {
                let parts = parts
                    .iter()
                    .map(|(weight, part)| format!("{weight}: {}", part.text(name)));
                format!("weighted: {{{}}}", list(parts.collect()))
            }
            Self::Nearest(regions) | Self::Fastest(Fastest { regions, .. }) => {
                let parts = regions
                    .iter()
                    .map(|(region, _)| name(*region).to_owned())
                    .collect();
                format!("{}: [{}]", self.as_str(), list(parts))
            }
            Self::Sticky(sticky) => {
                let parts = sticky.among.iter();
                let parts = parts.map(|(weight, _, part)| format!("{weight}: {}", part.text(name)));
                format!("sticky: {{{}}}", list(parts.collect()))
            }
            Self::Geo(geo) => {
                let rules = geo
                    .rules
                    .iter()
                    .map(|rule| format!("{} → {}", rule.who, rule.to.text(name)));
                let rest = [format!("default → {}", geo.default.text(name))];
                format!("geo: {{{}}}", list(rules.chain(rest).collect()))
            }
        }
    }
}

impl fmt::Display for Country {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.code.escape_ascii())?;
        self.part.iter().try_for_each(|part| write!(f, "-{part}"))
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, values): (_, Vec<String>) = match self {
            Self::Networks(labels) => ("networks", labels.clone()),
            Self::Asns(numbers) => ("asns", numbers.iter().map(u32::to_string).collect()),
            Self::Countries(countries) => (
                "countries",
                countries.iter().map(Country::to_string).collect(),
            ),
            Self::Continents(codes) => (
                "continents",
                codes
                    .iter()
                    .map(|code| code.escape_ascii().to_string())
                    .collect(),
            ),
        };
        write!(f, "{key} {}", values.join(" "))
    }
}
