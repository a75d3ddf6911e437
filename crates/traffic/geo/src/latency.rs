//! Adds a latency map to a [`GeoWorld`].

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::FileStamp;
use pointsman_latency::{ClientGroup, Map, MapEntry};

use super::facts::NetworkFacts;
use super::runs::Runs;
use super::world::{Database, GeoWorld, LATENCY_KIND, Latency};

/// Orders are numbered from 1; this number stands for no order.
const UNMEASURED: u32 = 0;

impl GeoWorld {
    /// Adds the latency map, after all layers. Only the order of regions becomes a fact, so
    /// networks with different times but the same order still share their facts.
    #[must_use]
    pub fn with_latency(mut self, latency: Latency) -> Self {
        if let Some(map) = &latency.map {
            self.put_orders(map);
            self.databases.push(Database {
                file: latency.file.clone(),
                kind: LATENCY_KIND.to_owned(),
                built: Some(map.built()),
                networks: map.entries().len(),
                stamp: latency.stamp.unwrap_or_default(),
            });
        }

        self.latency = Some(latency);
        self
    }

    fn put_orders(&mut self, map: &Map) {
        let orders: Vec<_> = std::iter::once(None)
            .chain(map.orders().map(Some))
            .collect();
        let of_place = |facts: &NetworkFacts| {
            map.of_place(facts.place())
                .map_or(UNMEASURED, |entry| entry.order + 1)
        };
        let of_places: Vec<u32> = self.facts.iter().map(of_place).collect();
        let mut facts = vec![NetworkFacts::default()];
        let mut numbers = HashMap::from([((0, UNMEASURED), 0)]);
        let mut combine = |below: u32, own: u32| {
            let order = if own == UNMEASURED {
                of_places[below as usize]
            } else {
                own
            };
            *numbers.entry((below, order)).or_insert_with(|| {
                let by_latency = orders[order as usize].clone();
                facts.push(NetworkFacts {
                    by_latency,
                    ..self.facts[below as usize].clone()
                });
                facts.len() as u32 - 1
            })
        };

        let (v4, v6) = network_orders(map);
        let v4 = self.v4.overlay(&v4, &mut combine);
        let v6 = self.v6.overlay(&v6, &mut combine);
        self.v4 = v4;
        self.v6 = v6;
        self.facts = facts;
    }

    /// The state of the latency map; `None` if the configuration has none.
    pub fn latency(&self) -> Option<&Latency> {
        self.latency.as_ref()
    }

    /// The latency map that is in use.
    pub fn latency_map(&self) -> Option<&Arc<Map>> {
        self.latency.as_ref()?.map.as_ref()
    }

    /// The entry of the latency map that applies to an address.
    pub fn measured(&self, address: IpAddr) -> Option<MapEntry<'_>> {
        let known = self.lookup(address);
        self.latency_map()?.lookup(
            known.embedded.map_or(address, IpAddr::V4),
            known.facts.place(),
        )
    }

    /// The stamp of each configured file when it was read; `None` for a file that was missing.
    pub fn stamps(&self) -> Vec<Option<FileStamp>> {
        let layers = self.layers().iter().map(|database| Some(database.stamp));
        layers
            .chain(self.latency.iter().map(|latency| latency.stamp))
            .collect()
    }

    /// [`GeoWorld::databases`] without the latency map.
    pub fn layers(&self) -> &[Database] {
        &self.databases[..self.databases.len() - usize::from(self.latency_map().is_some())]
    }
}

/// The numbers of the orders that single networks have, with the precedence of [`Map::lookup`].
fn network_orders(map: &Map) -> (Runs<u32>, Runs<u128>) {
    let mut v4 = [Vec::new(), Vec::new()];
    let mut v6 = [Vec::new(), Vec::new()];
    for entry in map.entries() {
        let (layer, prefix) = match entry.group {
            ClientGroup::Network(prefix) => (0, prefix),
            ClientGroup::Resolver(prefix) => (1, prefix),
            ClientGroup::Country(_) | ClientGroup::As(..) => continue,
        };
        let order = entry.order + 1;
        match (prefix.first(), prefix.last()) {
            (IpAddr::V4(first), IpAddr::V4(last)) => {
                v4[layer].push((first.to_bits(), last.to_bits(), order));
            }
            (IpAddr::V6(first), IpAddr::V6(last)) => {
                v6[layer].push((first.to_bits(), last.to_bits(), order));
            }
            _ => unreachable!("both ends of a network are of one family"),
        }
    }

    let upper = |network, resolver| {
        if resolver == UNMEASURED {
            network
        } else {
            resolver
        }
    };

    let v4 = v4.map(|it| Runs::nest(it.into_iter()));
    let v6 = v6.map(|it| Runs::nest(it.into_iter()));
    (v4[0].overlay(&v4[1], upper), v6[0].overlay(&v6[1], upper))
}
