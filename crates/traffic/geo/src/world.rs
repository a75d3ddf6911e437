//! The combined geo data: layers of facts about networks.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use pointsman_base::{FileStamp, Prefix, Timestamp};
use pointsman_latency::Map;

use super::embed::{embedded, embedding_runs};
use super::facts::NetworkFacts;
use super::runs::{Bits, Runs, widest};

/// Maximum number of distinct networks per address family. The largest commercial databases have
/// about ten million.
pub const NETWORKS_MAX: usize = 1 << 25;

/// The [`Database::kind`] of a latency map.
pub const LATENCY_KIND: &str = "latency";

/// The file that a layer was read from.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Database {
    /// Name of the file.
    pub file: String,
    /// Type of the database by its own metadata, such as `GeoLite2-City`; `networks` for a list,
    /// `latency` for a latency map.
    pub kind: String,
    /// The build time, if the file has one.
    pub built: Option<Timestamp>,
    /// Number of networks with facts; neighbours with the same facts count as one. For a latency
    /// map, its groups.
    pub networks: usize,
    /// Stamp of the file when it was read.
    #[serde(skip)]
    pub stamp: FileStamp,
}

/// The content of one database. The runs hold indices into `facts`; index 0 means that nothing is
/// known.
#[derive(Clone, Debug)]
pub struct GeoLayer {
    pub(super) database: Database,
    pub(super) facts: Vec<NetworkFacts>,
    pub(super) v4: Runs<u32>,
    pub(super) v6: Runs<u128>,
}

impl GeoLayer {
    /// The same layer, with the stamp of its file.
    #[must_use]
    pub fn stamped(mut self, stamp: FileStamp) -> Self {
        self.database.stamp = stamp;
        self
    }
}

/// The state of the configured latency map.
#[derive(Clone, Debug)]
pub struct Latency {
    /// Name of the file.
    pub file: String,
    /// Stamp of the file when it was last read; `None` if it was missing.
    pub stamp: Option<FileStamp>,
    /// The last map that could be loaded.
    pub map: Option<Arc<Map>>,
    /// Why the file cannot be loaded.
    pub trouble: Option<String>,
}

/// The facts about all networks, merged from all layers.
#[derive(Clone, Debug)]
pub struct GeoWorld {
    pub(super) facts: Vec<NetworkFacts>,
    pub(super) v4: Runs<u32>,
    pub(super) v6: Runs<u128>,
    pub(super) databases: Vec<Database>,
    pub(super) latency: Option<Latency>,
}

/// What is known of an address.
#[derive(Clone, PartialEq, Debug)]
pub struct AddressFacts<'a> {
    /// What is known of the network that the address is in.
    pub facts: &'a NetworkFacts,
    /// The widest network around the address that has the same facts. For an IPv6 address that
    /// contains an IPv4 address, it is an IPv4 network.
    pub network: Prefix,
    /// The IPv4 address inside an IPv6 address.
    pub embedded: Option<Ipv4Addr>,
}

/// Why the world could not be built.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum WorldError {
    /// The databases together have this many networks, which exceeds [`NETWORKS_MAX`].
    #[error(
        "the databases together have {0} distinct networks, but the limit is {NETWORKS_MAX}: use \
         less detailed databases"
    )]
    TooManyNetworks(usize),
}

impl Default for GeoWorld {
    /// Nothing is known of any network.
    fn default() -> Self {
        Self {
            facts: vec![NetworkFacts::default()],
            v4: Runs::all(0),
            v6: Runs::all(0),
            databases: Vec::new(),
            latency: None,
        }
    }
}

impl GeoWorld {
    /// Builds a world from layers; where several have a value, the last one wins.
    ///
    /// # Errors
    /// [`WorldError::TooManyNetworks`].
    pub fn build(layers: impl IntoIterator<Item = GeoLayer>) -> Result<Self, WorldError> {
        let mut world = Self::default();
        for layer in layers {
            world.put(layer)?;
        }
        Ok(world)
    }

    fn put(&mut self, layer: GeoLayer) -> Result<(), WorldError> {
        let mut known = Interned::default();
        let mut pairs: HashMap<(u32, u32), u32> = HashMap::new();
        let mut recent = ((0, 0), known.number(NetworkFacts::default()));
        let mut combine = |below: u32, above: u32| {
            // Neighbours often have the same facts.
            if recent.0 == (below, above) {
                return recent.1;
            }

            let number = *pairs.entry((below, above)).or_insert_with(|| {
                known.number(self.facts[below as usize].and(&layer.facts[above as usize]))
            });
            recent = ((below, above), number);
            number
        };

        let v4 = self.v4.overlay(&layer.v4, &mut combine);
        let v6 = self.v6.overlay(&layer.v6, &mut combine);
        let networks = v4.len().max(v6.len());
        if networks > NETWORKS_MAX {
            return Err(WorldError::TooManyNetworks(networks));
        }

        self.v4 = v4;
        self.v6 = v6;
        self.facts = known.facts;
        self.databases.push(layer.database);
        Ok(())
    }

    /// The databases that it was built from, the lowest layer first.
    pub fn databases(&self) -> &[Database] {
        &self.databases
    }

    /// The distinct facts of all networks; the first are empty.
    pub fn facts(&self) -> &[NetworkFacts] {
        &self.facts
    }

    /// Whether the facts of any network satisfy the predicate. If none do, a rule about those facts
    /// can never match.
    pub fn any_facts(&self, like: impl FnMut(&NetworkFacts) -> bool) -> bool {
        self.facts.iter().any(like)
    }

    /// Number of distinct IPv4 and IPv6 networks.
    pub fn networks(&self) -> (usize, usize) {
        (self.v4.len(), self.v6.len())
    }

    /// One network for each combination of facts that clients have in this world and in another.
    pub fn joint_examples(&self, other: &Self) -> Vec<Prefix> {
        const SKIPPED: u32 = 0;
        let mut pairs: HashMap<(u32, u32), u32> = HashMap::new();
        let mut number = |mine: u32, theirs: u32| {
            let next = pairs.len() as u32 + 1;
            *pairs.entry((mine, theirs)).or_insert(next)
        };
        let v4 = self.v4.overlay(&other.v4, &mut number);

        // Addresses that contain an IPv4 address have the facts of that address.
        let native = |pair, embedding| if embedding == 0 { pair } else { SKIPPED };
        let v6 = self
            .v6
            .overlay(&other.v6, &mut number)
            .overlay(&embedding_runs(), native);
        let mut seen = HashSet::from([SKIPPED]);
        let mut examples = Vec::new();
        for (start, _) in v4.iter().filter(|(_, pair)| seen.insert(*pair)) {
            examples.push(Prefix::around(
                Ipv4Addr::from_bits(start).into(),
                within(&v4, start).1,
            ));
        }

        for (start, _) in v6.iter().filter(|(_, pair)| seen.insert(*pair)) {
            examples.push(Prefix::around(
                Ipv6Addr::from_bits(start).into(),
                within(&v6, start).1,
            ));
        }

        examples
    }

    /// What is known of an address.
    pub fn lookup(&self, address: IpAddr) -> AddressFacts<'_> {
        let (embedded, address) = match address.to_canonical() {
            IpAddr::V6(v6) => match embedded(v6) {
                Some(v4) => (Some(v4), IpAddr::V4(v4)),
                None => (None, address),
            },
            v4 => (None, v4),
        };

        let (facts, len) = match address {
            IpAddr::V4(v4) => within(&self.v4, v4.to_bits()),
            IpAddr::V6(v6) => within(&self.v6, v6.to_bits()),
        };
        AddressFacts {
            facts: &self.facts[facts as usize],
            network: Prefix::around(address, len),
            embedded,
        }
    }
}

fn within<A: Bits>(runs: &Runs<A>, address: A) -> (u32, u8) {
    let at = runs.find(address);
    let start = runs.left(at).expect("an address lies in a run");
    (
        runs.value(at),
        widest(address.left(), start, runs.left(at + 1)),
    )
}

/// Interns facts: equal facts have the same number. In a layer, number 0 stands for empty facts.
#[derive(Default)]
pub(super) struct Interned {
    pub(super) facts: Vec<NetworkFacts>,
    numbers: HashMap<NetworkFacts, u32>,
}

impl Interned {
    pub(super) fn number(&mut self, facts: NetworkFacts) -> u32 {
        if let Some(number) = self.numbers.get(&facts) {
            return *number;
        }
        let number = u32::try_from(self.facts.len()).expect("there are fewer facts than networks");
        self.facts.push(facts.clone());
        self.numbers.insert(facts, number);
        number
    }
}
