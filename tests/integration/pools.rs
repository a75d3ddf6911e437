//! The subsets, the signatures and the configuration of pools. `combination` tests them with the
//! other features.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Index as _, Mono, Now, RegionId, ServiceId, SourceText, Timestamp};
use pointsman_check::{Finding, Sample};
use pointsman_config::Environment;
use pointsman_decide::{Daemon, Order, RefusedKind, Restored, Setup};
use pointsman_policy::{DrainTarget, PoolAddresses};
use pointsman_sign::{Algorithm, Flags, SignatureTimes, SigningKey, ZoneKeys};
use pointsman_table::{Image, Signing};
use pointsman_wire::RecordType;
use ring::rand::SystemRandom;
use serde_json::{Value, json};

use crate::zoo;

const NOW: Now = Now {
    mono: Mono(Duration::from_secs(1000)),
    wall: Timestamp::constant(1_800_000_000, 0),
};
const CHECK: &str = "check: {tcp: '${address}:9'}";

/// All addresses that the table has for a service.
pub fn answered(daemon: &Daemon, service: ServiceId) -> BTreeSet<IpAddr> {
    let sets = daemon.table().unwrap().answers(service).unwrap().sets();
    let addresses = sets.flat_map(|(_, set)| {
        let records = set
            .records
            .chunks(set.records.len() / usize::from(set.count));
        records.map(move |record| match set.rtype {
            RecordType::A => IpAddr::from(*record.last_chunk::<4>().unwrap()),
            _ => IpAddr::from(*record.last_chunk::<16>().unwrap()),
        })
    });
    addresses.collect()
}

/// Signs the first zone with a new key.
pub fn sign(daemon: &mut Daemon) {
    let (key, _) = SigningKey::generate(
        Algorithm::EcdsaP256Sha256,
        Flags::SecureEntryPoint,
        &SystemRandom::new(),
    )
    .unwrap();
    let keys = ZoneKeys::one(
        daemon.setup().config.zones[0].name.clone(),
        Arc::new(key),
        300,
        SignatureTimes::default(),
    );
    let setup = Arc::clone(daemon.setup());
    let signing = Signing::new(
        &setup.image,
        &setup.config.services,
        &[Arc::new(keys)],
        NOW.wall,
    )
    .unwrap();
    let shares = vec![signing.part(0, 1)];
    daemon.sign(Some(Arc::new(signing.finish(shares))));
}

fn text(pool: &str, services: usize) -> String {
    let service = |n| {
        format!(
            "  s{n}: {{names: [s{n}.example.com], policy: {{failover: [eu, us]}}, answers: {{eu: \
             {{pool: web}}, us: 10.9.9.9}}}}\n"
        )
    };
    format!(
        "version: 1\nmode: answer\nsite: {{name: x}}\nlisten: {{dns: ['127.0.0.1:0']}}\n\
         zones: [{{name: example.com, file: zone}}]\ndefaults: {{check: {{fall: 1, rise: 1}}}}\n\
         regions: {{eu: {{layers: {{reach: [{{tcp: '127.0.0.1:9'}}]}}}}, us: {{}}}}\n\
         pools: {{web: {{{pool}}}}}\nservices:\n{}",
        String::from_iter((0..services).map(service))
    )
}

fn setup(text: &str) -> Arc<Setup> {
    let config = Arc::new(zoo::config(text));
    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).unwrap();
    Setup::new(
        config,
        image,
        Vec::new(),
        Vec::new(),
        pointsman_update_eval::evaluate,
    )
}

fn start(text: &str) -> Daemon {
    let mut daemon = Daemon::new(
        setup(text),
        Restored::nothing(),
        None,
        fastrand::Rng::with_seed(1),
    );
    find(&mut daemon, "", Finding::Pass);
    daemon
}

/// Gives a result to the checks whose names contain a text, and returns the addresses of the first
/// service.
fn find(daemon: &mut Daemon, name: &str, finding: fn(String) -> Finding) -> String {
    let config = Arc::clone(&daemon.setup().config);
    for check in config
        .checks
        .ids()
        .filter(|id| config.checks.name(*id).contains(name))
    {
        let responded = !["self_check", "eu/reach"].contains(&name);
        let finding = finding(String::new());
        daemon.sample(
            &Sample {
                check,
                finding,
                responded,
                depends_on_date: false,
                replied: false,
                took: Duration::ZERO,
            },
            NOW,
        );
    }

    daemon.conclude(NOW);
    format!("{:?}", answered(daemon, ServiceId(0)))
}

fn order(daemon: &mut Daemon, what: Value) -> Result<(), RefusedKind> {
    let order: Order =
        serde_json::from_value(json!({"owner": "ada", "reason": "test", "what": what})).unwrap();
    daemon
        .order(order, NOW)
        .map(drop)
        .map_err(|refused| refused.kind)
}

fn drain(target: DrainTarget) -> Value {
    json!({"drain_part": {"target": target, "expires": NOW.after(Duration::from_secs(60)).wall}})
}

#[test]
fn subsets_are_few_and_follow_the_weights() {
    for seed in 0..200 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let heaviest = rng.choice([1, 5, 1 << 20]).unwrap();
        let weights: Vec<u32> = (0..rng.usize(1..=128))
            .map(|_| rng.u32(1..=heaviest))
            .collect();
        let most = rng.usize(1..=40);
        let addresses = String::from_iter(
            weights
                .iter()
                .enumerate()
                .map(|(n, it)| format!("10.0.0.{n}: {it}, ")),
        );
        let config = zoo::config(&text(
            &format!("addresses: {{{addresses}}}, answer_at_most: {most}, {CHECK}"),
            1,
        ));
        let subsets =
            PoolAddresses::default().subsets(&config.services[ServiceId(0)], &[RegionId(0)]);
        assert!(subsets.len() <= weights.len(), "seed {seed}");
        let total: f64 = subsets.iter().map(|it| f64::from(it.1)).sum();
        let mut shares = vec![0.0; weights.len()];
        for (records, weight) in &subsets {
            let set = records.set(RecordType::A).unwrap();
            assert_eq!(set.len(), most.min(weights.len()), "seed {seed}");
            set.iter()
                .for_each(|address| shares[usize::from(address[3])] += f64::from(*weight) / total);
        }

        let partial = shares
            .iter()
            .zip(&weights)
            .filter(|(share, _)| **share < 1.0)
            .max_by_key(|it| it.1);
        let factor = partial.map_or(1.0, |(share, weight)| share / f64::from(*weight));
        for (share, weight) in shares.iter().zip(&weights) {
            assert!(
                (share - (factor * f64::from(*weight)).min(1.0)).abs() < 1e-6,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn each_family_needs_its_minimum() {
    let mut daemon = start(&text(
        &format!("addresses: [10.0.0.1, 10.0.0.2, 'fd::1', 'fd::2'], at_least: 50%, {CHECK}"),
        1,
    ));
    find(&mut daemon, "10.0.0.1", Finding::Fail);
    assert_eq!(
        find(&mut daemon, "fd::1", Finding::Fail),
        "{10.0.0.2, fd::2}"
    );
    assert_eq!(
        find(&mut daemon, "pools/", Finding::Unknown),
        "{10.0.0.2, fd::2}"
    );
    assert_eq!(find(&mut daemon, "fd::2", Finding::Fail), "{10.9.9.9}");
    assert!(
        daemon.health_tracker().regions[RegionId(0)]
            .health()
            .serves()
    );
}

#[test]
fn a_pool_neither_moves_nor_empties_a_service_that_a_workflow_switches() {
    let config = text(
        &format!("addresses: [10.0.0.1, 10.0.0.2], at_least: 2, {CHECK}"),
        1,
    );
    let config = config.replace("mode: answer", "mode: act");
    let mut daemon = start(&config.replace(
        "policy:",
        "switched_by: workflow, all_down: servfail, policy:",
    ));
    assert_eq!(find(&mut daemon, "10.0.0.1", Finding::Fail), "{10.0.0.2}");
    assert_eq!(
        find(&mut daemon, "10.0.0.2", Finding::Fail),
        "{10.0.0.1, 10.0.0.2}"
    );
}

#[test]
fn a_blind_site_keeps_its_addresses() {
    let config = text(&format!("addresses: [10.0.0.1, 10.0.0.2], {CHECK}"), 1);
    let mut daemon = start(&(config + "self_check: {anchors: [{tcp: '10.8.8.8:9'}]}\n"));
    for name in ["self_check", "eu/reach"].repeat(3) {
        find(&mut daemon, name, Finding::Fail);
    }

    assert!(daemon.health_tracker().self_check.blind().is_some());
    assert_eq!(
        find(&mut daemon, "10.0.0.1", Finding::Fail),
        "{10.0.0.1, 10.0.0.2}"
    );
}

#[test]
fn a_reload_answers_no_failed_or_untested_address() {
    let config = text(&format!("addresses: [10.0.0.2, 10.0.0.3], {CHECK}"), 1);
    let mut daemon = start(&config);
    find(&mut daemon, "10.0.0.2", Finding::Fail);
    let renamed = config.replace("web", "www");
    for config in [
        &renamed,
        &config.replace("[10.0.0.2", "[10.0.0.1, 10.0.0.2"),
    ] {
        daemon.reconfigure(setup(config), String::new());
        assert_eq!(find(&mut daemon, "eu/", Finding::Pass), "{10.0.0.3}");
    }

    assert_eq!(
        find(&mut daemon, "10.0.0.1", Finding::Pass),
        "{10.0.0.1, 10.0.0.3}"
    );
}

#[test]
fn an_address_that_has_never_passed_does_not_keep_clients_in_its_region() {
    let config = text(&format!("addresses: [10.0.0.1], {CHECK}"), 1);
    let mut daemon = start(&config);
    daemon.reconfigure(
        setup(&config.replace("[10.0.0.1", "[10.0.0.1, 10.0.0.2")),
        String::new(),
    );
    assert_eq!(
        find(&mut daemon, "10.0.0.2", Finding::Unknown),
        "{10.0.0.1}"
    );
    assert_eq!(
        order(
            &mut daemon,
            drain(DrainTarget::of_address([10, 0, 0, 1].into()))
        ),
        Err(RefusedKind::Guard)
    );
    assert_eq!(find(&mut daemon, "10.0.0.1", Finding::Fail), "{10.9.9.9}");
}

#[test]
fn no_order_or_reload_moves_a_switched_service_into_a_dead_pool_or_a_drain() {
    let by_health =
        text(&format!("addresses: [10.0.0.1], {CHECK}"), 1).replace("mode: answer", "mode: act");
    let switched = by_health.replace("policy:", "switched_by: workflow, policy:");
    let drain_eu = || drain(DrainTarget::of_place("s0", "eu"));
    let mut daemon = start(&by_health);
    assert_eq!(daemon.reconfigure_refusal(&setup(&switched)), None);
    assert_eq!(order(&mut daemon, drain_eu()), Ok(()));
    assert!(
        daemon
            .reconfigure_refusal(&setup(&switched))
            .unwrap()
            .contains("--service s0")
    );

    let mut daemon = start(&switched.replace("[eu, us]", "[us, eu]"));
    assert!(order(&mut daemon, drain_eu()).is_err());
    let dial = || json!({"dial": {"service": "s0", "shares": {"eu": 100}}});
    find(&mut daemon, "10.0.0.1", Finding::Fail);
    assert_eq!(order(&mut daemon, dial()), Err(RefusedKind::Guard));
    find(&mut daemon, "10.0.0.1", Finding::Pass);
    assert_eq!(order(&mut daemon, dial()), Ok(()));
}

#[test]
fn old_addresses_stay_until_the_new_ones_are_signed_and_a_flip_does_not_wait() {
    const SERVICES: usize = 600;
    let mut daemon = start(&text(
        &format!("addresses: [10.0.0.1, 10.0.0.2, 10.0.0.3], {CHECK}"),
        SERVICES,
    ));
    sign(&mut daemon);
    (0..2).for_each(|_| drop(daemon.conclude(NOW)));
    let having = |daemon: &Daemon, count| {
        (0..SERVICES)
            .filter(|n| answered(daemon, ServiceId::from_position(*n)).len() == count)
            .count()
    };

    find(&mut daemon, "10.0.0.1", Finding::Fail);
    daemon.conclude(NOW);
    assert!((1..SERVICES).contains(&having(&daemon, 2)));
    assert_eq!(daemon.deferred_effects(NOW).wake, Some(NOW.mono));
    find(&mut daemon, "eu/", Finding::Fail);
    assert!(having(&daemon, 1) == SERVICES && daemon.publisher().is_signing());
    (0..8).for_each(|_| drop(find(&mut daemon, "eu/", Finding::Pass)));
    assert!(having(&daemon, 2) == SERVICES && !daemon.publisher().is_signing());
}

#[test]
fn each_error_is_reported_once_at_its_place() {
    let config = text(&format!("addresses: [10.0.0.1, 10.0.0.2], {CHECK}"), 1);
    let environment = Environment {
        directory: "/etc".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    for (old, new, place) in [
        ("10.0.0.2", "10.0.0.1", "10.0.0.1"),
        ("10.0.0.2", "host", "host"),
        ("[10.0.0.1, 10.0.0.2]", "[]", "["),
        ("[10.0.0.1, 10.0.0.2]", "{10.0.0.1: 0}", "10.0.0.1"),
        ("addresses", "at_least: 3, addresses", "3"),
        ("addresses", "at_least: 0%, addresses", "0%"),
        ("${address}:9", "10.0.0.1:9", "{"),
        ("${address}:9", "${address}:x", ":x"),
        ("pool: web", "pool: wbe", "wbe"),
        ("pool: web", "pool: web, a: 10.1.1.1", "web"),
        ("us: 10.9.9.9", "us: {pool: web}", "web"),
    ] {
        let found = pointsman_config::parse(
            &SourceText::new("p.yaml", config.replace(old, new)),
            &environment,
        )
        .unwrap_err();
        let errors: Vec<_> = found.iter().filter(|it| it.is_error()).collect();
        assert!(
            errors.len() == 1 && errors[0].place.text().contains(place),
            "{new}: {found}"
        );
    }
}

#[test]
fn the_first_result_for_a_new_pool_decides() {
    let config = text(&format!("addresses: [10.0.0.1, 10.0.0.2], {CHECK}"), 1)
        .replace("fall: 1", "fall: 10");
    let mut daemon = Daemon::new(
        setup(&config),
        Restored::nothing(),
        None,
        fastrand::Rng::with_seed(1),
    );
    assert_eq!(find(&mut daemon, "10.0.0.1", Finding::Fail), "{10.0.0.2}");
}

#[test]
fn an_https_check_connects_to_the_address_and_names_the_service() {
    let config = zoo::config(&text(
        "addresses: [10.0.0.1], check: {http: 'https://${host}/?ip=${address}'}",
        1,
    ));
    let pointsman_config::CheckKind::Http(check) =
        &config.checks.get("pools/web/10.0.0.1").unwrap().kind
    else {
        panic!("it is an HTTP check")
    };

    assert_eq!(check.url.as_str(), "https://s0.example.com/?ip=10.0.0.1");
    assert_eq!(check.connect.as_ref().unwrap().to_string(), "10.0.0.1:443");
}

#[test]
fn working_addresses_rank_above_a_dead_region() {
    let config = text(
        &format!("addresses: [10.0.0.1, 10.0.0.2, 'fd::1'], at_least: 100%, {CHECK}"),
        1,
    )
    .replace("us: {}", "us: {layers: {reach: [{tcp: '127.0.0.2:9'}]}}")
    .replace("[eu, us]", "[us, eu]");
    for (all_down, failed) in [
        ("servfail", "fd::1"),
        ("serve_all", "10.0.0.1"),
        ("serve_first", "10.0.0.1"),
        ("serve_all", "10.0.0."),
    ] {
        let mut daemon =
            start(&config.replace("policy:", &format!("all_down: {all_down}, policy:")));
        assert_eq!(find(&mut daemon, failed, Finding::Fail), "{10.9.9.9}");
        assert_eq!(
            find(&mut daemon, "us/", Finding::Fail),
            "{10.0.0.1, 10.0.0.2, fd::1}",
            "{all_down} {failed}"
        );
    }
}

#[test]
fn a_signed_pool_returns_without_its_dead_addresses() {
    let mut daemon = start(&text(
        &format!("addresses: [10.0.0.1, 10.0.0.2], {CHECK}"),
        1,
    ));
    sign(&mut daemon);
    (0..3).for_each(|_| drop(find(&mut daemon, "pools/", Finding::Fail)));
    let answers = [(); 2].map(|()| find(&mut daemon, "10.0.0.1", Finding::Pass));
    assert_eq!(answers, ["{10.9.9.9}", "{10.0.0.1}"]);
}
