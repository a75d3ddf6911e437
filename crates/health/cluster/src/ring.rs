//! The token ring of Cassandra: which hosts keep a replica of which range, by the same walk that
//! Cassandra makes (`SimpleStrategy` and `NetworkTopologyStrategy.calculateNaturalReplicas`).

use std::collections::{BTreeMap, BTreeSet};

/// Id of a host in the ring (`host_id`, a UUID).
pub type HostId = u128;

/// The hosts, and how keyspaces are replicated among them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ring {
    /// The hosts, by id.
    pub hosts: BTreeMap<HostId, RingHost>,
    /// How keyspaces are replicated, as the schema says.
    pub keyspaces: BTreeMap<String, Replication>,
}

/// A host of the ring.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RingHost {
    /// The host's datacenter.
    pub datacenter: String,
    /// The host's rack.
    pub rack: String,
    /// The tokens where the host's ranges end, in order.
    pub tokens: Vec<i128>,
}

/// How a keyspace is replicated.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Replication {
    /// `SimpleStrategy`: this many hosts along the ring, whatever their datacenter.
    Simple(u32),
    /// `NetworkTopologyStrategy`: this many replicas in each datacenter, on as many racks as there
    /// are.
    ByDatacenter(BTreeMap<String, u32>),
    /// An unknown strategy, by the name of its class.
    Unknown(String),
}

impl Replication {
    /// Reads the replication of a keyspace from the schema: a class and its options.
    pub fn read(options: &BTreeMap<String, String>) -> Self {
        let class = options.get("class").map_or("", String::as_str);
        let strategy = class.rsplit('.').next().unwrap_or_default();
        Self::read_known(strategy, options).unwrap_or_else(|| Self::Unknown(class.to_owned()))
    }

    /// `None` if the strategy is unknown or its options are invalid.
    fn read_known(strategy: &str, options: &BTreeMap<String, String>) -> Option<Self> {
        match strategy {
            "SimpleStrategy" => {
                let factor = parse_factor(options.get("replication_factor")?)?;
                Some(Self::Simple(factor))
            }
            "NetworkTopologyStrategy" => {
                let mut factors = BTreeMap::new();
                for (datacenter, factor) in options.iter().filter(|(key, _)| *key != "class") {
                    factors.insert(datacenter.clone(), parse_factor(factor)?);
                }
                Some(Self::ByDatacenter(factors))
            }
            _ => None,
        }
    }

    /// Number of replicas in all datacenters.
    pub fn total(&self) -> u32 {
        match self {
            Self::Simple(factor) => *factor,
            Self::ByDatacenter(factors) => factors.values().sum(),
            Self::Unknown(_) => 0,
        }
    }
}

/// Parses a replication factor. In `3/1`, one of the three replicas is transient (CASSANDRA-14404),
/// but it still counts for reads.
fn parse_factor(text: &str) -> Option<u32> {
    text.split('/').next()?.parse().ok()
}

/// Token ranges that are kept by the same hosts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ranges {
    /// Hosts that have a replica.
    pub hosts: BTreeSet<HostId>,
    /// The token where the first of these ranges ends.
    pub first: i128,
    /// Number of ranges.
    pub count: u64,
}

/// The hosts of one datacenter that own tokens.
#[derive(Default)]
struct Datacenter<'a> {
    host_count: u32,
    racks: BTreeSet<&'a str>,
}

/// The replicas of one range that are still to be placed in one datacenter.
struct Placement<'a> {
    remaining: u32,
    /// How many more replicas may go to a rack that already has one. A rack is used twice only if
    /// there are fewer racks than replicas.
    rack_repeats: i64,
    used_racks: BTreeSet<&'a str>,
}

impl<'a> Placement<'a> {
    fn new(factor: u32, datacenter: Option<&Datacenter<'_>>) -> Self {
        let host_count = datacenter.map_or(0, |datacenter| datacenter.host_count);
        let rack_count = datacenter.map_or(0, |datacenter| datacenter.racks.len());
        Self {
            remaining: factor.min(host_count),
            rack_repeats: i64::from(factor) - rack_count as i64,
            used_racks: BTreeSet::new(),
        }
    }

    /// Places a replica in `rack` if the strategy allows it, and returns whether it did.
    fn try_place(&mut self, rack: &'a str) -> bool {
        if self.remaining == 0 {
            return false;
        }

        let is_new_rack = self.used_racks.insert(rack);
        if !is_new_rack {
            if self.rack_repeats <= 0 {
                return false;
            }
            self.rack_repeats -= 1;
        }

        self.remaining -= 1;
        true
    }
}

impl Ring {
    /// The ranges of a keyspace, grouped by the hosts that keep them.
    pub fn ranges(&self, replication: &Replication) -> Vec<Ranges> {
        let tokens = self.sorted_tokens();
        let datacenters = self.datacenters();

        let mut by_hosts: BTreeMap<BTreeSet<HostId>, Ranges> = BTreeMap::new();
        for (start, (token, _)) in tokens.iter().enumerate() {
            // Replicas are chosen on one walk around the ring, from the token that ends the range.
            let walk = tokens[start..]
                .iter()
                .chain(&tokens[..start])
                .map(|(_, id)| *id);
            let hosts = match replication {
                Replication::Simple(factor) => first_distinct_hosts(walk, *factor),
                Replication::ByDatacenter(factors) => {
                    self.replicas_by_datacenter(walk, factors, &datacenters)
                }
                Replication::Unknown(_) => BTreeSet::new(),
            };

            let ranges = by_hosts.entry(hosts).or_insert_with_key(|hosts| Ranges {
                hosts: hosts.clone(),
                first: *token,
                count: 0,
            });
            ranges.count += 1;
        }

        let mut all: Vec<Ranges> = by_hosts.into_values().collect();
        all.sort_unstable_by_key(|ranges| ranges.first);
        all
    }

    /// All tokens in ring order, each with the host that owns it.
    fn sorted_tokens(&self) -> Vec<(i128, HostId)> {
        let mut tokens = Vec::new();
        for (id, host) in &self.hosts {
            tokens.extend(host.tokens.iter().map(|token| (*token, *id)));
        }

        tokens.sort_unstable();
        tokens
    }

    fn datacenters(&self) -> BTreeMap<&str, Datacenter<'_>> {
        let mut datacenters: BTreeMap<&str, Datacenter<'_>> = BTreeMap::new();
        for host in self.hosts.values().filter(|host| !host.tokens.is_empty()) {
            let datacenter = datacenters.entry(&host.datacenter).or_default();
            datacenter.host_count += 1;
            datacenter.racks.insert(&host.rack);
        }

        datacenters
    }

    /// The replicas that `NetworkTopologyStrategy` chooses on a walk around the ring.
    fn replicas_by_datacenter(
        &self,
        walk: impl Iterator<Item = HostId>,
        factors: &BTreeMap<String, u32>,
        datacenters: &BTreeMap<&str, Datacenter<'_>>,
    ) -> BTreeSet<HostId> {
        let mut placements: BTreeMap<&str, Placement<'_>> = BTreeMap::new();
        for (name, factor) in factors {
            placements.insert(
                name,
                Placement::new(*factor, datacenters.get(name.as_str())),
            );
        }

        let mut replicas = BTreeSet::new();
        let mut remaining: u32 = placements
            .values()
            .map(|placement| placement.remaining)
            .sum();
        for id in walk {
            if remaining == 0 {
                break;
            }

            if !replicas.contains(&id)
                && let Some(host) = self.hosts.get(&id)
                && let Some(placement) = placements.get_mut(host.datacenter.as_str())
                && placement.try_place(&host.rack)
            {
                replicas.insert(id);
                remaining -= 1;
            }
        }

        replicas
    }
}

/// The replicas that `SimpleStrategy` chooses on a walk around the ring.
fn first_distinct_hosts(walk: impl Iterator<Item = HostId>, factor: u32) -> BTreeSet<HostId> {
    let mut hosts = BTreeSet::new();
    for id in walk {
        if hosts.len() >= factor as usize {
            break;
        }
        hosts.insert(id);
    }

    hosts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(hosts: &[(HostId, &str, &str, &[i128])]) -> Ring {
        let host = |(id, datacenter, rack, tokens): &(HostId, &str, &str, &[i128])| {
            let datacenter = (*datacenter).to_owned();
            let rack = (*rack).to_owned();
            (
                *id,
                RingHost {
                    datacenter,
                    rack,
                    tokens: tokens.to_vec(),
                },
            )
        };
        Ring {
            hosts: hosts.iter().map(host).collect(),
            keyspaces: BTreeMap::new(),
        }
    }

    fn shown(ring: &Ring, replication: &Replication) -> Vec<(i128, Vec<HostId>, u64)> {
        let ranges = ring.ranges(replication);
        ranges
            .iter()
            .map(|range| {
                (
                    range.first,
                    range.hosts.iter().copied().collect(),
                    range.count,
                )
            })
            .collect()
    }

    fn by(each: &[(&str, u32)]) -> Replication {
        Replication::ByDatacenter(
            each.iter()
                .map(|(name, n)| ((*name).to_owned(), *n))
                .collect(),
        )
    }

    #[test]
    fn along_the_ring() {
        let four = ring(&[
            (1, "a", "r", &[0, 100]),
            (2, "a", "r", &[10]),
            (3, "a", "r", &[20]),
            (4, "b", "r", &[30]),
        ]);
        assert_eq!(
            shown(&four, &Replication::Simple(2)),
            [
                (0, vec![1, 2], 2),
                (10, vec![2, 3], 1),
                (20, vec![3, 4], 1),
                (30, vec![1, 4], 1)
            ]
        );

        // More replicas than hosts: every host.
        assert_eq!(
            shown(&four, &Replication::Simple(9)),
            [(0, vec![1, 2, 3, 4], 5)]
        );
        assert_eq!(
            shown(&four, &by(&[("a", 2), ("b", 1)])),
            [
                (0, vec![1, 2, 4], 3),
                (10, vec![2, 3, 4], 1),
                (20, vec![1, 3, 4], 1)
            ]
        );
        assert_eq!(shown(&four, &by(&[("elsewhere", 3)])), [(0, vec![], 5)]);
    }

    /// Racks come first: two neighbours in one rack are not both chosen while another rack has
    /// none.
    #[test]
    fn across_racks() {
        let four = ring(&[
            (1, "a", "r1", &[0]),
            (2, "a", "r1", &[10]),
            (3, "a", "r2", &[20]),
            (4, "a", "r2", &[30]),
        ]);
        assert_eq!(
            shown(&four, &by(&[("a", 2)])),
            [(0, vec![1, 3], 2), (10, vec![2, 3], 1), (30, vec![1, 4], 1)]
        );

        // Three replicas on two racks: one rack has two.
        assert_eq!(
            shown(&four, &by(&[("a", 3)])),
            [
                (0, vec![1, 2, 3], 1),
                (10, vec![2, 3, 4], 1),
                (20, vec![1, 3, 4], 1),
                (30, vec![1, 2, 4], 1)
            ]
        );
    }

    #[test]
    fn as_the_schema_writes_it() {
        let map = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect()
        };
        let class = "org.apache.cassandra.locator.NetworkTopologyStrategy";
        assert_eq!(
            Replication::read(&map(&[("class", class), ("dc1", "3")])),
            by(&[("dc1", 3)])
        );
        assert_eq!(
            Replication::read(&map(&[("class", class), ("dc1", "3/1")])),
            by(&[("dc1", 3)])
        );
        let class = "org.apache.cassandra.locator.SimpleStrategy";
        let simple = map(&[("class", class), ("replication_factor", "2")]);
        assert_eq!(Replication::read(&simple), Replication::Simple(2));
        let class = "org.apache.cassandra.locator.LocalStrategy";
        assert_eq!(
            Replication::read(&map(&[("class", class)])),
            Replication::Unknown(class.to_owned())
        );
    }
}
