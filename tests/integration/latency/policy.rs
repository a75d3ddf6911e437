//! The order that `fastest` gives a client, with MaxMind's test databases.

use std::net::{IpAddr, Ipv4Addr};

use fastrand::Rng;
use pointsman_base::Prefix;
use pointsman_geo::{GeoWorld, read_mmdb};
use pointsman_policy::{Audience, Tree, explain_fastest};
use pointsman_test_support::repository;

use super::{REGIONS, address, config, map, with_map};

const GROUPS: &str = "\
country GB 900 us=30 ap=60 eu=90
country SE 900 gone=5 af=200
country US 900 af=10 sa=20 ap=30 eu=40 us=50
as US/209 70 ap=10 us=20
network 192.0.2.0/24 30 sa=40 eu=35
network 192.0.3.0/24 31 sa=11 eu=99
network 198.51.100.0/24 30 eu=5 us=80
resolver 198.51.100.0/24 45 us=15 eu=95
network 2001:db8:1::/48 30 ap=5 us=50
";

fn cities() -> GeoWorld {
    GeoWorld::build(["City", "ASN"].map(|kind| {
        let file = repository().join(format!("tests/geoip/GeoLite2-{kind}-Test.mmdb"));
        read_mmdb(kind, &std::fs::read(file).unwrap()).unwrap()
    }))
    .unwrap()
}

#[test]
fn the_map_orders_regions_and_distance_fills_in() {
    let config = config("fastest", &REGIONS, "").unwrap();
    let world = with_map(cities(), map(GROUPS));
    let service = config.services.values().next().unwrap();
    let audience = Audience::new(service, &world).unwrap();
    for (client, order, reason) in [
        (
            "81.2.69.142",
            "us ap eu sa af",
            "us 30 ms, ap 60 ms, eu 90 ms, sa 9",
        ),
        (
            "81.2.69.142",
            "us ap eu sa af",
            "(medians of 900 samples for country GB)",
        ),
        ("216.160.83.56", "ap us eu sa af", "for as US/209"),
        (
            "89.160.20.112",
            "eu us ap af sa",
            "country SE has fewer than two of these regions measured; by distance",
        ),
        (
            "192.0.2.7",
            "sa eu af us ap",
            "sa 40 ms, eu 35 ms, af not measured",
        ),
        (
            "64:ff9b::192.0.2.7",
            "sa eu af us ap",
            "network 192.0.2.0/24; small gains do not change the order",
        ),
        (
            "198.51.100.53",
            "us eu sa af ap",
            "resolver 198.51.100.0/24",
        ),
        ("2001:db8:1::1", "ap us af eu sa", "network 2001:db8:1::/48"),
        (
            "203.0.113.1",
            "eu us ap sa af",
            "no group for this client; as listed",
        ),
    ] {
        let tree = &audience.trees()
            [usize::from(audience.class_of(&Prefix::host(address(client))).number)];
        let names: Vec<_> = tree
            .regions()
            .into_iter()
            .map(|id| &**config.regions.name(id))
            .collect();
        assert_eq!(names.join(" "), order, "{client}");
        let output = explain_fastest(&service.policy, &world, address(client)).concat();
        assert!(output.contains(reason), "{client}: {output}");
    }

    // Neighbours with other times but the same order are one class, and so have one scope.
    assert_eq!(
        audience.class_of(&"192.0.2.0/24".parse().unwrap()).scope,
        23
    );
    assert_eq!(
        audience.class_of(&"2001:db8:1::/56".parse().unwrap()).scope,
        48
    );
}

#[test]
fn without_measurements_it_is_nearest_and_a_map_does_not_change_nearest() {
    let [fastest, nearest] = ["fastest", "nearest"].map(|kind| config(kind, &REGIONS, "").unwrap());
    let [fastest, nearest] =
        [&fastest, &nearest].map(|config| config.services.values().next().unwrap());
    let plain = cities();
    let measured = with_map(cities(), map(GROUPS));
    for network in plain.joint_examples(&measured) {
        let [plain, measured] =
            [&plain, &measured].map(|world| world.lookup(network.first()).facts);
        assert_eq!(
            Tree::of(fastest, plain),
            Tree::of(nearest, plain),
            "{network}"
        );
        assert_eq!(
            Tree::of(nearest, measured),
            Tree::of(nearest, plain),
            "{network}"
        );
    }
}

/// Each network has a random order of its own.
#[test]
fn classes_are_bounded_and_scopes_hold_for_any_map() {
    const NETWORKS: u32 = 3000;
    let mut rng = Rng::with_seed(1);
    let names: Vec<_> = (0..12).map(|nth| format!("r{nth}")).collect();
    let mut regions: Vec<_> = names
        .iter()
        .map(|name| (&**name, rng.f64() * 80.0, rng.f64() * 170.0))
        .collect();
    let config = config("fastest", &regions, "").unwrap();
    let network = |nth: u32| IpAddr::from(Ipv4Addr::from_bits(10 << 24 | nth << 8));
    let lines = (0..NETWORKS).map(|nth| {
        // Runs of equal orders give scopes of various lengths.
        if rng.u8(..3) > 0 {
            rng.shuffle(&mut regions);
        }

        let times: Vec<_> = regions
            .iter()
            .map(|(name, ..)| format!("{name}=9"))
            .collect();
        format!("network {}/24 30 {}\n", network(nth), times.join(" "))
    });
    let world = with_map(
        GeoWorld::default(),
        map(&lines.collect::<Vec<_>>().concat()),
    );
    let audience = Audience::new(config.services.values().next().unwrap(), &world).unwrap();
    assert!(
        audience.trees().len() <= 12 * 11 * 10 + 1,
        "{}",
        audience.trees().len()
    );
    for client in (0..NETWORKS).map(network) {
        let class = audience.class_of(&Prefix::host(client));
        let first = config
            .regions
            .name(audience.trees()[usize::from(class.number)].regions()[0]);
        let scope = Prefix::around(client, class.scope);
        for other in [client, scope.first(), scope.last()] {
            assert_eq!(
                world.measured(other).unwrap().first(),
                Some(&**first),
                "{other} in {scope}"
            );
        }
    }
}

#[test]
fn a_service_that_a_workflow_switches_cannot_follow_a_map() {
    config("nearest", &REGIONS, ", switched_by: workflow").unwrap();
    config("fastest", &REGIONS, "").unwrap();
    let refusal = config("fastest", &REGIONS, ", switched_by: workflow").unwrap_err();
    assert!(refusal.contains("`fastest`"), "{refusal}");
}
