//! The map: for each group of clients, regions in order of preference with their median times.

use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Timestamp;

use super::group::{ClientGroup, Place, network_of};

/// A map of this age is still used, but is reported as a problem.
pub const STALE_AFTER: Duration = Duration::from_secs(30 * 24 * 3600);

/// A region, by its position in a list of names, and its time in milliseconds.
pub(crate) type Time = (u16, u16);

/// The order of regions for each group of clients.
#[derive(Clone)]
pub struct Map {
    built: Timestamp,
    regions: Vec<Arc<str>>,
    /// The distinct orders. Most groups share theirs with many others.
    orders: Vec<Box<[u16]>>,
    /// Sorted by group.
    rows: Vec<Row>,
    /// The times of all rows, each row's in its order. One array avoids an allocation for each
    /// group.
    times: Vec<u16>,
}

#[derive(Clone, Copy)]
struct Row {
    group: ClientGroup,
    samples: u32,
    order: u32,
    times_at: u32,
}

/// What a map says about one group.
#[derive(Clone, Copy, Debug)]
pub struct MapEntry<'a> {
    /// The group.
    pub group: ClientGroup,
    /// The number of samples that counted, for the region with the fewest.
    pub samples: u32,
    /// The position of its order in [`Map::orders`].
    pub order: u32,
    map: &'a Map,
    times_at: u32,
}

impl<'a> MapEntry<'a> {
    /// Regions in order of preference, with their median times in milliseconds. A region may come
    /// before one that is slightly faster, because small gains do not change an order.
    pub fn times(self) -> impl Iterator<Item = (&'a str, u16)> {
        let map = self.map;
        let names = map.orders[self.order as usize]
            .iter()
            .map(|region| &*map.regions[usize::from(*region)]);
        names.zip(map.times[self.times_at as usize..].iter().copied())
    }

    /// The preferred region.
    pub fn first(self) -> Option<&'a str> {
        self.times().next().map(|(region, _)| region)
    }
}

impl Map {
    /// When the map was built.
    pub fn built(&self) -> Timestamp {
        self.built
    }

    /// All entries, sorted by group.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = MapEntry<'_>> {
        self.rows.iter().map(|row| self.entry(row))
    }

    /// The distinct orders of regions.
    pub fn orders(&self) -> impl Iterator<Item = Arc<[Arc<str>]>> {
        let name = |region: &u16| Arc::clone(&self.regions[usize::from(*region)]);
        self.orders
            .iter()
            .map(move |order| order.iter().map(name).collect())
    }

    /// The entry of exactly this group.
    pub fn get(&self, group: ClientGroup) -> Option<MapEntry<'_>> {
        let position = self
            .rows
            .binary_search_by(|row| row.group.cmp(&group))
            .ok()?;
        Some(self.entry(&self.rows[position]))
    }

    /// The entry for the clients in a place whose network has no entry.
    pub fn of_place(&self, place: Place) -> Option<MapEntry<'_>> {
        place.groups().find_map(|group| self.get(group))
    }

    /// The entry that applies to an address. Resolvers come first, because they ask for more
    /// clients than their own network has.
    pub fn lookup(&self, address: IpAddr, place: Place) -> Option<MapEntry<'_>> {
        let network = network_of(address);
        let own = self
            .get(ClientGroup::Resolver(network))
            .or_else(|| self.get(ClientGroup::Network(network)));
        own.or_else(|| self.of_place(place))
    }

    /// How many groups of this map a newer map lacks, and how many it sends to another region
    /// first.
    pub fn removed_and_moved(&self, newer: &Self) -> (usize, usize) {
        let mut removed = 0;
        let mut moved = 0;
        let mut others = newer.entries().peekable();
        for entry in self.entries() {
            while others.next_if(|other| other.group < entry.group).is_some() {}
            match others.next_if(|other| other.group == entry.group) {
                None => removed += 1,
                Some(other) => moved += usize::from(other.first() != entry.first()),
            }
        }

        (removed, moved)
    }

    fn entry(
        &self,
        &Row {
            group,
            samples,
            order,
            times_at,
        }: &Row,
    ) -> MapEntry<'_> {
        MapEntry {
            group,
            samples,
            order,
            map: self,
            times_at,
        }
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Map of {} groups, built {}", self.rows.len(), self.built)
    }
}

/// A map whose groups are still being added.
#[derive(Default)]
pub(crate) struct Draft {
    orders: HashMap<Box<[u16]>, u32>,
    rows: Vec<Row>,
    times: Vec<u16>,
    /// Reused by each call of `push`.
    order: Vec<u16>,
}

impl Draft {
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Adds a group. The limits on the file and on the samples keep all positions within 32 bits.
    pub(crate) fn push(&mut self, group: ClientGroup, samples: u32, times: &[Time]) {
        self.order.clear();
        self.order.extend(times.iter().map(|(region, _)| *region));
        let order = self
            .orders
            .get(self.order.as_slice())
            .copied()
            .unwrap_or_else(|| {
                let next = self.orders.len() as u32;
                self.orders.insert(self.order.as_slice().into(), next);
                next
            });
        self.rows.push(Row {
            group,
            samples,
            order,
            times_at: self.times.len() as u32,
        });
        self.times.extend(times.iter().map(|(_, time)| *time));
    }

    /// The error is a group that was added twice.
    pub(crate) fn finish(
        mut self,
        built: Timestamp,
        regions: Vec<Arc<str>>,
    ) -> Result<Map, ClientGroup> {
        self.rows.sort_unstable_by_key(|row| row.group);
        if let Some(pair) = self
            .rows
            .windows(2)
            .find(|pair| pair[0].group == pair[1].group)
        {
            return Err(pair[0].group);
        }

        let mut orders = vec![Box::default(); self.orders.len()];
        for (order, position) in self.orders {
            orders[position as usize] = order;
        }

        self.rows.shrink_to_fit();
        self.times.shrink_to_fit();
        Ok(Map {
            built,
            regions,
            orders,
            rows: self.rows,
            times: self.times,
        })
    }
}
