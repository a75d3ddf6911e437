//! A model of client networks with noisy and forged samples, from the samples to the policy's first
//! choice.

use std::net::{IpAddr, Ipv4Addr};

use fastrand::Rng;
use pointsman_base::{Index as _, Prefix};
use pointsman_geo::GeoWorld;
use pointsman_latency::{Map, Place, RoundTrip, SAMPLES_MIN, Samples, build};
use pointsman_policy::Audience;

use super::{BUILT, REGIONS, config, with_map};

const GROUPS: usize = 1000;
const REBUILDS: usize = 2;

struct Client {
    address: IpAddr,
    /// The true time to each region, in milliseconds.
    times: [f64; REGIONS.len()],
    nearest: usize,
}

impl Client {
    /// Time grows with distance, except that every fifth client has a detour to its nearest region.
    fn new(nth: usize, rng: &mut Rng) -> Self {
        let north = rng.f64() * 100.0 - 40.0;
        let east = rng.f64() * 240.0 - 120.0;
        let mut times = REGIONS
            .map(|(_, latitude, longitude)| 10.0 + (north - latitude).hypot(east - longitude));
        let mut order = [0, 1, 2, 3, 4];
        order.sort_by(|a, b| times[*a].total_cmp(&times[*b]));
        if nth.is_multiple_of(5) {
            times[order[0]] = times[order[1]] * 1.15 + 11.0 + rng.f64() * 60.0;
        }

        Self {
            address: Ipv4Addr::from_bits(10 << 24 | (nth as u32) << 8).into(),
            times,
            nearest: order[0],
        }
    }

    /// Whether no region is faster than this one by more than both 10 ms and 10 %.
    fn is_within_margin(&self, region: usize) -> bool {
        self.times
            .iter()
            .all(|other| self.times[region] - other <= (self.times[region] / 10.0).max(10.0))
    }
}

/// A week of new samples, as few as a group needs. Forgers praise the slowest region and slander
/// the others.
fn week(clients: &[Client], forged_percent: u8, rng: &mut Rng) -> Samples {
    let mut samples = Samples::new(REGIONS.map(|(name, ..)| name), usize::MAX);
    for client in clients {
        let slowest = client.times.iter().copied().fold(0.0, f64::max);
        for ((region, ..), time) in REGIONS.into_iter().zip(client.times) {
            for _ in 0..SAMPLES_MIN {
                // Queues only ever add time, and one sample in twenty has lost a packet.
                let noise = -(1.0 - rng.f64()).ln() * (4.0 + time * 0.04)
                    + if rng.u8(..20) == 0 { 300.0 } else { 0.0 };
                let forged = if time < slowest { 5000.0 } else { 1.0 };
                let milliseconds = if rng.u8(..100) < forged_percent {
                    forged
                } else {
                    time + noise
                } as u16;
                let at = rng.i64(0..604_800);
                samples
                    .add(&RoundTrip {
                        at,
                        client: client.address,
                        region,
                        milliseconds,
                        resolver: None,
                    })
                    .unwrap();
            }
        }
    }

    samples
}

/// The region that each client gets from a daemon with this map.
fn regions_of(clients: &[Client], map: &Map) -> Vec<usize> {
    let config = config("fastest", &REGIONS, "").unwrap();
    let world = with_map(
        GeoWorld::default(),
        Map::parse(map.to_string().as_bytes()).unwrap(),
    );
    let audience = Audience::new(config.services.values().next().unwrap(), &world).unwrap();
    let class =
        |client: &Client| usize::from(audience.class_of(&Prefix::host(client.address)).number);
    clients
        .iter()
        .map(|client| audience.trees()[class(client)].regions()[0].position())
        .collect()
}

fn run(seed: u64, forged_percent: u8) {
    let mut rng = Rng::with_seed(seed);
    let clients: Vec<_> = (0..GROUPS).map(|nth| Client::new(nth, &mut rng)).collect();
    assert_eq!(
        clients
            .iter()
            .filter(|client| !client.is_within_margin(client.nearest))
            .count(),
        GROUPS / 5
    );
    let make = |samples: &Samples, previous: Option<&Map>| {
        build(samples, SAMPLES_MIN, previous, |_| Place::default(), BUILT)
    };
    let moved = |before: &[usize], after: &[usize]| {
        before.iter().zip(after).filter(|(a, b)| a != b).count()
    };
    let mut previous: Option<(Map, Vec<usize>)> = None;
    for round in 0..=REBUILDS {
        let samples = week(&clients, forged_percent, &mut rng);
        let map = make(&samples, previous.as_ref().map(|(map, _)| map));
        let regions = regions_of(&clients, &map);
        let good = clients
            .iter()
            .zip(&regions)
            .filter(|(client, region)| client.is_within_margin(**region))
            .count();
        assert!(
            good * 100 >= GROUPS * 99,
            "seed {seed}, round {round}: {good} are within the margin"
        );
        if let Some((_, before)) = &previous {
            let count = moved(before, &regions);
            assert!(
                count * 100 < GROUPS,
                "seed {seed}, round {round}: {count} have moved"
            );
            if round == REBUILDS {
                let unsteady = moved(before, &regions_of(&clients, &make(&samples, None)));
                assert!(
                    unsteady > count,
                    "seed {seed}: the model has too little noise to need the previous map"
                );
            }
        }

        previous = Some((map, regions));
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..pointsman_test_support::times(1).into()
}

#[test]
fn clients_that_distance_misplaces_find_their_region_and_stay() {
    for seed in seeds() {
        run(seed, 0);
    }
}

#[test]
fn a_tenth_of_forged_samples_changes_nothing() {
    for seed in seeds() {
        run(seed, 10);
    }
}
