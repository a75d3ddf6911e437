//! Orders regions by their distance from a client or by measured latency, for `nearest` and
//! `fastest`.

use pointsman_base::RegionId;
use pointsman_config::{Fastest, Location};
use pointsman_geo::NetworkFacts;

/// Only this many of the nearest regions are sorted by each client's own distance. The others
/// follow by their distance from the nearest one. Regions on one continent have few orders, but all
/// orders of thirty regions would make more classes of clients than there are cities.
const NEAREST_RANKS: usize = 4;
/// The mean radius of the Earth in kilometres (IUGG).
const EARTH_RADIUS: f64 = 6371.0;

/// The regions by their distance from a client, or as listed if the client's location is unknown.
pub(crate) fn by_distance(
    regions: &[(RegionId, Location)],
    client: Option<Location>,
) -> impl Iterator<Item = RegionId> + use<> {
    let mut order = regions.to_vec();
    if let Some(client) = client {
        sort_by_distance(&mut order, client);

        if order.len() > NEAREST_RANKS {
            let (_, nearest) = order[0];
            sort_by_distance(&mut order[NEAREST_RANKS..], nearest);
        }
    }

    order.into_iter().map(|(region, _)| region)
}

/// The regions in the order of the latency map, followed by the unmeasured regions by distance.
pub(crate) fn by_latency(policy: &Fastest, facts: &NetworkFacts) -> Vec<RegionId> {
    let mut order = policy.measured(facts.by_latency.as_deref().unwrap_or_default());
    let Some(&(_, fastest)) = order.first() else {
        return by_distance(&policy.regions, facts.location).collect();
    };

    let measured_count = order.len();
    for region in &policy.regions {
        if !order[..measured_count].contains(region) {
            order.push(*region);
        }
    }

    // Unlike distances, measurements can give any order. So only the first ranks depend on the
    // client, which keeps the number of possible orders below the limit on classes. The other
    // regions follow by their distance from the fastest one.
    let client_ranks = match policy.regions.len() {
        0..=8 => NEAREST_RANKS,
        9..=32 => 3,
        _ => 2,
    };
    if measured_count < client_ranks {
        sort_by_distance(
            &mut order[measured_count..],
            facts.location.unwrap_or(fastest),
        );
    }
    if let Some(others) = order.get_mut(client_ranks..) {
        sort_by_distance(others, fastest);
    }

    order.into_iter().map(|(region, _)| region).collect()
}

/// Regions at the same distance are ordered by their ids, so that all sites get the same order.
fn sort_by_distance(regions: &mut [(RegionId, Location)], origin: Location) {
    regions.sort_by(|(left_id, left), (right_id, right)| {
        distance_km(origin, *left)
            .total_cmp(&distance_km(origin, *right))
            .then(left_id.cmp(right_id))
    });
}

/// The distance along a great circle, by the haversine formula.
pub(crate) fn distance_km(from: Location, to: Location) -> f64 {
    let from_latitude = from.latitude.to_radians();
    let to_latitude = to.latitude.to_radians();
    let latitude_delta = to_latitude - from_latitude;
    let longitude_delta = (to.longitude - from.longitude).to_radians();

    let haversine = (latitude_delta / 2.0).sin().powi(2)
        + from_latitude.cos() * to_latitude.cos() * (longitude_delta / 2.0).sin().powi(2);
    2.0 * EARTH_RADIUS * haversine.clamp(0.0, 1.0).sqrt().asin()
}
