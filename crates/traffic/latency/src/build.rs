//! Makes a map from samples.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use pointsman_base::Timestamp;

use super::group::{ClientGroup, Place};
use super::map::{Draft, Map, MapEntry, Time};
use super::samples::{Median, Samples};

/// The default for the number of samples that a group needs for a region.
pub const SAMPLES_MIN: u32 = 30;
/// One network supplies at most this fraction of the samples that a wider group needs.
const NETWORKS_MIN: u32 = 6;
const GAIN_MILLISECONDS: u32 = 10;
const GAIN_PERCENT: u32 = 10;

/// Whether a time is so much lower than another that clients should move.
pub fn is_clearly_faster(time: u16, than: u16) -> bool {
    let gain = u32::from(than.saturating_sub(time));
    gain > GAIN_MILLISECONDS && gain * 100 > u32::from(than) * GAIN_PERCENT
}

/// Builds a map. A group needs `samples_min` samples for a region. `locate` gives the place of a
/// network.
pub fn build(
    samples: &Samples,
    samples_min: u32,
    previous: Option<&Map>,
    locate: impl Fn(IpAddr) -> Place,
    now: Timestamp,
) -> Map {
    let mut builder = Builder {
        samples,
        samples_min,
        previous,
        firsts: HashMap::new(),
        draft: Draft::default(),
    };
    let mut networks: Vec<_> = samples.networks.iter().collect();
    networks.sort_unstable_by_key(|(prefix, _)| **prefix);

    let weight_max = (samples_min / NETWORKS_MIN).max(1);
    let mut votes: BTreeMap<ClientGroup, Vec<Median>> = BTreeMap::new();
    for (prefix, network) in &networks {
        let medians: Vec<_> = network.medians().collect();
        let places = locate(prefix.first())
            .groups()
            .map(|group| (group, weight_max));
        let resolvers = network
            .resolvers()
            .map(|(prefix, count)| (ClientGroup::Resolver(prefix), count.min(weight_max)));
        for (group, weight) in places.chain(resolvers) {
            let capped = medians.iter().map(|median| Median {
                samples: median.samples.min(weight),
                ..*median
            });
            votes.entry(group).or_default().extend(capped);
        }
    }

    // Countries come first, because narrower groups are compared with them.
    for (group, mut votes) in votes {
        let wider = match group {
            ClientGroup::As(country, _) => Place {
                country: Some(country),
                asn: None,
            },
            _ => Place::default(),
        };
        builder.add(group, wider, weighted_medians(&mut votes));
    }

    for (prefix, network) in networks {
        builder.add(
            ClientGroup::Network(*prefix),
            locate(prefix.first()),
            network.medians(),
        );
    }

    builder
        .draft
        .finish(now, samples.regions.clone())
        .expect("each group is added once")
}

struct Builder<'a> {
    samples: &'a Samples,
    samples_min: u32,
    previous: Option<&'a Map>,
    /// The preferred region of each country and autonomous system.
    firsts: HashMap<ClientGroup, u16>,
    draft: Draft,
}

impl Builder<'_> {
    /// Adds a group if it has enough samples. Otherwise its clients get the order of the place
    /// `wider`.
    fn add(&mut self, group: ClientGroup, wider: Place, medians: impl Iterator<Item = Median>) {
        let own = self.previous.and_then(|map| map.get(group));

        // A region stays with half the samples, so that a group near the limit does not come and
        // go.
        let needed = |region| match self.rank(own, region) {
            Some(_) => self.samples_min.div_ceil(2),
            None => self.samples_min,
        };
        let mut medians: Vec<_> = medians
            .filter(|median| median.samples >= needed(median.region))
            .collect();

        // Times are comparable only within a group. A group that has not measured the region that
        // its clients would otherwise get cannot show that another region is faster.
        let otherwise = wider.groups().find_map(|group| self.firsts.get(&group));
        if medians.len() < 2
            || otherwise.is_some_and(|first| medians.iter().all(|it| it.region != *first))
        {
            return;
        }

        let samples = medians
            .iter()
            .map(|median| median.samples)
            .min()
            .unwrap_or_default();
        let before = own.or_else(|| self.previous?.of_place(wider));
        medians.sort_by_key(|median| {
            (
                self.rank(before, median.region).unwrap_or(usize::MAX),
                median.time,
            )
        });
        let mut times: Vec<Time> = medians
            .iter()
            .map(|median| (median.region, median.time))
            .collect();
        promote_clearly_faster(&mut times);
        if matches!(group, ClientGroup::Country(_) | ClientGroup::As(..)) {
            self.firsts.insert(group, times[0].0);
        }

        self.draft.push(group, samples, &times);
    }

    /// The position of a region in an entry of the previous map.
    fn rank(&self, entry: Option<MapEntry<'_>>, region: u16) -> Option<usize> {
        entry?
            .times()
            .position(|(name, _)| name == &*self.samples.regions[usize::from(region)])
    }
}

/// Keeps each region in its position unless a later one is clearly faster.
fn promote_clearly_faster(times: &mut [Time]) {
    for position in 0..times.len() {
        let rest = &mut times[position..];
        let fastest = (0..rest.len())
            .min_by_key(|at| rest[*at].1)
            .unwrap_or_default();
        if is_clearly_faster(rest[fastest].1, rest[0].1) {
            rest[..=fastest].rotate_right(1);
        }
    }
}

/// For each region, the median of the networks' medians, weighted by their samples.
fn weighted_medians(votes: &mut [Median]) -> impl Iterator<Item = Median> {
    votes.sort_unstable();
    votes
        .chunk_by(|a, b| a.region == b.region)
        .filter_map(|votes| {
            let samples: u32 = votes.iter().map(|vote| vote.samples).sum();
            let mut below = 0;
            let middle = votes.iter().find(|vote| {
                below += vote.samples;
                below > samples / 2
            });
            middle.map(|middle| Median { samples, ..*middle })
        })
}
