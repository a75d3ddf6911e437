//! Collects any number of samples in bounded memory.
//!
//! Whatever must be dropped is chosen by hash, so the result is a fair selection that does not
//! depend on the order of the input.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Prefix, mix, stable_hash};

use super::group::network_of;
use super::sample::{RoundTrip, SampleError, shown};

/// The number of samples that are kept for each network and region.
pub const SAMPLES_KEPT: usize = 64;
/// The number of resolver networks that are kept for each network.
const RESOLVERS_KEPT: usize = 16;
/// Estimated bytes for a network, including unused room in the table and its share of the map.
const NETWORK_BYTES: usize = 256;
/// Estimated bytes for a network's region or resolver, without samples.
const PART_BYTES: usize = 80;

/// The samples of all networks.
#[derive(Debug)]
pub struct Samples {
    /// Sorted.
    pub(crate) regions: Vec<Arc<str>>,
    pub(crate) networks: HashMap<Prefix, Network>,
    bytes: usize,
    bytes_max: usize,
    /// Only networks whose hash begins with this many zeros are kept.
    halvings: u32,
}

/// The samples from one /24 or /48.
#[derive(Debug, Default)]
pub(crate) struct Network {
    /// For each region, its samples: a hash in the upper 16 bits, and milliseconds in the lower
    /// ones. Sorted.
    cells: Vec<(u16, Vec<u32>)>,
    /// The hash, the network and the number of samples of each resolver. Sorted.
    resolvers: Vec<(u64, Prefix, u32)>,
}

impl Samples {
    /// An empty collection for these regions that takes about `bytes_max` of memory at most.
    pub fn new<'n>(regions: impl IntoIterator<Item = &'n str>, bytes_max: usize) -> Self {
        let mut regions: Vec<Arc<str>> = regions.into_iter().map(Arc::from).collect();
        regions.sort_unstable();
        Self {
            regions,
            networks: HashMap::new(),
            bytes: 0,
            bytes_max,
            halvings: 0,
        }
    }

    /// Adds a sample.
    ///
    /// # Errors
    /// [`SampleError::Region`].
    pub fn add(&mut self, sample: &RoundTrip<'_>) -> Result<(), SampleError> {
        let region = self
            .regions
            .binary_search_by(|name| (**name).cmp(sample.region));
        let region = region.ok().and_then(|region| u16::try_from(region).ok());
        let region = region.ok_or_else(|| SampleError::Region(shown(sample.region)))?;
        let prefix = network_of(sample.client);
        if hash(prefix.first()).leading_zeros() < self.halvings {
            return Ok(());
        }

        let network = self.networks.entry(prefix).or_default();
        self.bytes -= network.bytes();
        network.add(region, sample);
        self.bytes += network.bytes();
        while self.bytes > self.bytes_max {
            self.halvings += 1;
            self.networks
                .retain(|prefix, _| hash(prefix.first()).leading_zeros() >= self.halvings);
            self.bytes = self.networks.values().map(Network::bytes).sum();
        }

        Ok(())
    }

    /// The number of networks that are kept.
    pub fn networks(&self) -> usize {
        self.networks.len()
    }

    /// One of this many networks is kept. It is 1 unless the memory was too small.
    pub fn kept_one_in(&self) -> u64 {
        2u64.saturating_pow(self.halvings)
    }
}

impl Network {
    fn add(&mut self, region: u16, sample: &RoundTrip<'_>) {
        let position = self
            .cells
            .binary_search_by_key(&region, |(region, _)| *region)
            .unwrap_or_else(|at| {
                self.cells.insert(at, (region, Vec::new()));
                at
            });
        let kept = &mut self.cells[position].1;
        let weighted = mix(mix(sample.at.cast_unsigned())
            ^ hash(sample.client)
            ^ u64::from(sample.milliseconds));
        let value = (weighted as u32) << 16 | u32::from(sample.milliseconds);
        let at = kept.partition_point(|other| *other <= value);
        if at < SAMPLES_KEPT {
            kept.truncate(SAMPLES_KEPT - 1);
            kept.insert(at, value);
        }
        let Some(resolver) = sample.resolver.map(network_of) else {
            return;
        };

        let key = (hash(resolver.first()), resolver);
        match self
            .resolvers
            .binary_search_by_key(&key, |(hash, prefix, _)| (*hash, *prefix))
        {
            Ok(at) => self.resolvers[at].2 = self.resolvers[at].2.saturating_add(1),
            Err(at) if at < RESOLVERS_KEPT => {
                self.resolvers.truncate(RESOLVERS_KEPT - 1);
                self.resolvers.insert(at, (key.0, resolver, 1));
            }
            Err(_) => {}
        }
    }

    fn bytes(&self) -> usize {
        if self.cells.is_empty() {
            return 0;
        }

        let samples: usize = self
            .cells
            .iter()
            .map(|(_, kept)| kept.len().next_power_of_two())
            .sum();
        NETWORK_BYTES
            + (self.cells.len() + self.resolvers.len()) * PART_BYTES
            + samples * size_of::<u32>()
    }

    /// For each region, the median time and the number of samples that are kept.
    pub(crate) fn medians(&self) -> impl Iterator<Item = Median> {
        self.cells.iter().map(|(region, kept)| {
            let mut times: Vec<u16> = kept.iter().map(|value| *value as u16).collect();
            let (_, time, _) = times.select_nth_unstable(kept.len() / 2);
            Median {
                region: *region,
                time: *time,
                samples: kept.len() as u32,
            }
        })
    }

    /// The networks of its resolvers, each with its number of samples per region.
    pub(crate) fn resolvers(&self) -> impl Iterator<Item = (Prefix, u32)> {
        self.resolvers
            .iter()
            .map(|(_, prefix, samples)| (*prefix, samples.div_ceil(self.cells.len() as u32)))
    }
}

/// The median time of some samples for one region.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Median {
    pub(crate) region: u16,
    pub(crate) time: u16,
    pub(crate) samples: u32,
}

fn hash(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(v4) => stable_hash(&v4.octets()),
        IpAddr::V6(v6) => stable_hash(&v6.octets()),
    }
}
