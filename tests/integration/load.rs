//! The load of regions and the measured drain, on virtual time.
#![allow(clippy::unwrap_used, clippy::float_cmp, reason = "tests")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Diagnostics, Health};
use pointsman_decide::load::{Drain, DrainCause, DrainEnd, LoadState, LoadView};
use pointsman_decide::{LoadSample, Reading, Setup};
use pointsman_store_protocol::SharedEvent;
use serde_json::json;

use crate::orders::sites::{ALICE, Sites, release, run};

/// Seconds between two samples.
const STEP: u64 = 15;
const PUSH: &str = "capacity: 200, load: {push: {token: {env: TOKEN}}}";
const SHARED: &str = "sites: [a, b]\nstore: {etcd: {endpoints: [\"http://127.0.0.1:2379\"]}}\n";

/// `regions`: each region's name, and its keys besides `layers`.
fn load(
    site: &str,
    top: &str,
    regions: &[(&str, &str)],
) -> Result<(Arc<Setup>, Diagnostics), Diagnostics> {
    let regions = regions.iter().map(|(name, keys)| {
        format!(
            "  {name}: {{layers: {{reach: [{{tcp: {{address: \"{name}.example.com:80\"}}}}]}}, \
             {keys}}}"
        )
    });
    let service =
        "policy: {failover: [eu, us]}, answers: {eu: {a: [192.0.2.1]}, us: {a: [192.0.2.2]}}";
    let text = format!(
        "version: 1\nmode: act\nsite: {{name: {site}}}\nlisten: {{dns: [\"127.0.0.1:0\"]}}\n{top}\
         zones: [{{name: gtm.example.com, file: gtm.zone}}]\n\
         defaults: {{check: {{interval: 1s, timeout: 500ms, fall: 2, rise: 2}}}}\n\
         regions:\n{}\nworkflows: [{{file: move.yaml}}]\n\
         services: {{www: {{names: [www.gtm.example.com], {service}}}}}\n",
        regions.collect::<Vec<_>>().join("\n")
    );
    let name = format!(
        "pointsman-load-{}-{:?}",
        std::process::id(),
        std::thread::current().id()
    );
    let directory = std::env::temp_dir().join(name);
    std::fs::create_dir_all(&directory).unwrap();
    for (name, text) in [
        ("pointsman.yaml", text.as_str()),
        (
            "move.yaml",
            "version: 1\nname: move\nstages: {dial: {agent: dial, spec: {service: www}}}\n",
        ),
        (
            "gtm.zone",
            "$TTL 60\n@ SOA ns.example.net. admin.example.net. 1 3600 600 86400 60\n\
             @ NS ns.example.net.\n",
        ),
    ] {
        std::fs::write(directory.join(name), text).unwrap();
    }

    let loaded = pointsman_sys::load(&directory.join("pointsman.yaml"));
    std::fs::remove_dir_all(&directory).unwrap();
    loaded
}

fn setup(site: &str, top: &str, regions: &[(&str, &str)]) -> Arc<Setup> {
    load(site, top, regions)
        .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)))
        .0
}

fn single() -> Sites {
    let mut sites = Sites::of(vec![setup("a", "", &[("eu", PUSH), ("us", PUSH)])]);
    sites.pass(5);
    sites
}

fn pair() -> Sites {
    let mut sites = Sites::of(
        ["a", "b"]
            .map(|site| setup(site, SHARED, &[("eu", PUSH), ("us", PUSH)]))
            .into(),
    );
    sites
        .processes
        .iter_mut()
        .map(|process| &mut process.daemon)
        .for_each(|it| it.shared(SharedEvent::Joined(BTreeMap::new()), sites.now));
    sites.lead(0, 1);
    sites.pass(5);
    sites
}

fn sample(sites: &mut Sites, region: &str, result: &Result<Reading, String>) {
    for pointsman_sim::SimulatedSite { daemon, .. } in &mut sites.processes {
        let region = daemon.setup().config.regions.id(region).unwrap();
        daemon.load(
            LoadSample {
                region,
                result: result.clone(),
            },
            sites.now,
        );
    }
}

/// Lets [`STEP`] seconds pass, and then reports these loads.
fn step(sites: &mut Sites, loads: &[(&str, f64)]) {
    sites.now = sites.now.after(Duration::from_secs(STEP - 1));
    sites.pass(1);
    for (region, value) in loads {
        sample(
            sites,
            region,
            &Ok(Reading {
                value: *value,
                age: Duration::ZERO,
            }),
        );
    }

    sites.answers();
}

fn view(sites: &Sites, site: usize, region: &str) -> LoadView {
    let regions = pointsman_report::status(&sites.processes[site].daemon, true, sites.now).regions;
    regions
        .into_iter()
        .find(|view| view.name == region)
        .unwrap()
        .load
        .unwrap()
}

fn shown(sites: &Sites) -> Drain {
    view(sites, 0, "eu").drain.unwrap()
}

fn of_execution(sites: &Sites, site: usize, workflow: &str) -> Option<Drain> {
    sites.processes[site].daemon.drains().drain_of(
        &sites.processes[site]
            .daemon
            .execution(workflow, sites.now)
            .unwrap(),
    )
}

fn drain_eu(sites: &mut Sites, site: usize) {
    let mut drain = sites.overriding("drain", "eu", 24);
    drain["override"]["even_if_overloaded"] = true.into();
    sites.give(site, ALICE, None, &drain).unwrap();
}

/// The share of clients that is still there: 70 % follow DNS within 30 s, 20 % within 400 s, and 10
/// % within 5000 s.
fn remaining(seconds: f64) -> f64 {
    [(0.7, 30.0), (0.2, 400.0), (0.1, 5000.0)]
        .iter()
        .map(|(share, time)| share * (-seconds / time).exp())
        .sum()
}

/// Reports the loads of the model for 3.5 h. `own`: what the region that is left reports, given its
/// true load.
fn follow_model(
    sites: &mut Sites,
    own: fn(f64) -> Option<f64>,
    mut between: impl FnMut(&mut Sites, u64),
) {
    let began = sites.now.mono;
    for nth in 0..840 {
        let stays = 100.0 * remaining((sites.now.mono.since(began).as_secs() + STEP) as f64);
        let loads: Vec<_> = own(stays)
            .map(|load| ("eu", load))
            .into_iter()
            .chain([("us", 140.0 - stays)])
            .collect();
        step(sites, &loads);
        between(sites, nth);
    }
}

/// `slack`: how many seconds more than one sample a time may be late.
#[track_caller]
fn assert_matches_model(drain: &Drain, slack: f64) {
    assert_eq!(
        (drain.baseline, drain.ended.unwrap().why),
        (Some(100.0), DrainEnd::Complete),
        "{drain}"
    );
    assert_eq!(
        drain
            .reached
            .iter()
            .map(|it| it.percent)
            .collect::<Vec<_>>(),
        [50.0, 90.0, 99.0]
    );
    for reached in &drain.reached {
        let has_left = |seconds: &f64| 100.0 * (1.0 - remaining(*seconds)) >= reached.percent;
        let truth = (0..200_000)
            .map(|tenth| f64::from(tenth) / 10.0)
            .find(has_left)
            .unwrap();
        assert!(
            (-0.1..=STEP as f64 + slack).contains(&(reached.seconds - truth)),
            "{reached:?}, not {truth}"
        );
    }
}

#[test]
fn drain_times_match_the_clients_within_one_sample_across_restarts() {
    let mut sites = single();
    step(&mut sites, &[("eu", 100.0), ("us", 40.0)]);
    drain_eu(&mut sites, 0);
    follow_model(&mut sites, Some, |sites, nth| {
        if [0, 20, 300].contains(&nth) {
            sites.restart_after(usize::MAX);
        }
    });
    assert_matches_model(&shown(&sites), 0.0);
    assert!(!shown(&sites).estimated);
    let writes = sites
        .writes
        .iter()
        .flat_map(|write| &write.state)
        .filter(|(key, _)| key.starts_with("drain/"));
    assert!(
        writes.count() < 450,
        "progress is written at most every 30 s"
    );
    sites.give(0, ALICE, None, &release("eu")).unwrap();
    assert_eq!(view(&sites, 0, "eu").drain, None);
}

#[test]
fn every_site_measures_an_execution_and_the_drain_after_it() {
    let mut sites = pair();
    step(&mut sites, &[("eu", 100.0), ("us", 40.0)]);
    sites.give(1, ALICE, None, &run()).unwrap();
    follow_model(&mut sites, Some, |sites, nth| {
        if nth == 10 {
            drain_eu(sites, 1);
        }
    });
    for site in [0, 1] {
        assert_matches_model(&of_execution(&sites, site, "move").unwrap(), 0.0);
        let drain = view(&sites, site, "eu").drain.unwrap();
        assert_eq!(
            (drain.cause, drain.baseline, drain.reached.len()),
            (DrainCause::Drained, Some(100.0), 3)
        );
    }
}

#[test]
fn a_dead_region_is_measured_by_the_gain_of_the_others() {
    for own in [|_| None, |_| Some(0.0)] as [fn(f64) -> Option<f64>; 2] {
        let mut sites = single();
        step(&mut sites, &[("eu", 100.0), ("us", 40.0)]);

        // The load falls before the checks have noticed.
        step(&mut sites, &[("eu", 30.0), ("us", 40.0)]);
        sites.set_health("eu", "fail");
        sites.give(0, ALICE, None, &run()).unwrap();
        follow_model(&mut sites, own, |_, _| {});
        let drain = of_execution(&sites, 0, "move").unwrap();
        assert_matches_model(&drain, 5.0);
        assert_eq!((&drain.cause, drain.estimated), (&DrainCause::Lost, true));
        let measured = Drain {
            estimated: false,
            ..drain.clone()
        };
        assert_ne!(
            drain.to_string(),
            measured.to_string(),
            "the text marks an estimate"
        );
    }
}

#[test]
fn unknown_load_is_never_reported_as_drained() {
    let mut sites = single();
    step(&mut sites, &[("eu", 100.0), ("us", 40.0)]);
    drain_eu(&mut sites, 0);
    step(&mut sites, &[("eu", 80.0)]);

    // Neither an old sample nor the gain of the others counts.
    sample(
        &mut sites,
        "eu",
        &Ok(Reading {
            value: 0.0,
            age: Duration::from_secs(121),
        }),
    );
    (0..20).for_each(|_| step(&mut sites, &[("us", 140.0)]));
    let drain = shown(&sites);
    assert_eq!(
        drain
            .newest
            .map(|newest| (newest.percent.floor(), newest.seconds)),
        Some((20.0, 15.0))
    );
    assert!(drain.unknown && drain.ended.is_none(), "{drain:?}");
    let known = Drain {
        unknown: false,
        ..drain.clone()
    };
    assert_ne!(
        drain.to_string(),
        known.to_string(),
        "the text marks an old result"
    );
    sites.now = sites.now.after(Duration::from_secs(6 * 3600));
    step(&mut sites, &[("eu", 0.0)]);
    let drain = shown(&sites);
    assert_eq!(
        (drain.ended.unwrap().why, drain.reached.len()),
        (DrainEnd::TimeLimit, 0)
    );

    let mut sites = single();
    sites.set_health("eu", "fail");
    step(&mut sites, &[("eu", 0.0), ("us", 40.0)]);
    assert_eq!(shown(&sites).ended.unwrap().why, DrainEnd::NoBaseline);
    assert_eq!(
        (shown(&sites).cause, shown(&sites).baseline),
        (DrainCause::Lost, None)
    );
}

#[test]
fn a_baseline_can_be_zero_or_late() {
    let mut sites = single();
    step(&mut sites, &[("eu", 0.0)]);
    drain_eu(&mut sites, 0);
    let drain = shown(&sites);
    assert_eq!(
        (drain.ended.unwrap().why, drain.reached.len()),
        (DrainEnd::NoLoad, 0)
    );
    assert_eq!(
        [0.0, 3.0].map(|load| drain.percent_left_at(load)),
        [Some(100.0), Some(0.0)]
    );

    let mut sites = single();
    drain_eu(&mut sites, 0);
    assert_eq!(shown(&sites).percent_left_at(0.0), None);
    step(&mut sites, &[("eu", 60.0)]);
    step(&mut sites, &[("eu", 6.0)]);
    let drain = shown(&sites);
    assert_eq!(
        (drain.baseline, drain.baseline_delay),
        (Some(60.0), Some(15.0))
    );
    let reached: Vec<_> = drain
        .reached
        .iter()
        .map(|it| (it.percent, it.seconds))
        .collect();
    assert_eq!(reached, [(50.0, 30.0), (90.0, 30.0)]);
}

#[test]
fn a_drill_says_how_much_had_left_when_it_ended() {
    let mut sites = single();
    step(&mut sites, &[("eu", 100.0), ("us", 40.0)]);
    sites.world.agent("watch", &["hangs".to_owned()]);
    let expires = sites.now.after(Duration::from_secs(40)).wall;
    let drill = json!({"workflow": "move", "deactivate": "eu", "activate": "us", "percent": 10, "expires": expires});
    sites
        .give(0, ALICE, None, &json!({"drill": drill}))
        .unwrap();
    [95.0, 92.0, 92.0, 100.0]
        .into_iter()
        .for_each(|load| step(&mut sites, &[("eu", load)]));
    let figures = of_execution(&sites, 0, "move-drill").unwrap().figures();
    assert_eq!(
        figures[1..],
        [(
            "load that left",
            "8 % after 30 s (then the dial ended)".to_owned()
        )]
    );
    assert_eq!(view(&sites, 0, "eu").drain, None);
}

#[test]
fn an_old_dial_starts_no_measurement_and_old_measurements_are_dropped() {
    let mut sites = Sites::of(vec![setup("a", "", &[("eu", ""), ("us", "")])]);
    sites.pass(5);
    sites.give(0, ALICE, None, &run()).unwrap();
    (0..10).for_each(|_| step(&mut sites, &[]));
    sites.setups[0] = setup("a", "", &[("eu", PUSH), ("us", PUSH)]);
    sites.restart_after(usize::MAX);
    assert_eq!(of_execution(&sites, 0, "move"), None);
    for _ in 0..210 {
        drain_eu(&mut sites, 0);
        sites.give(0, ALICE, None, &release("eu")).unwrap();
    }

    let stored: BTreeMap<_, _> = sites
        .writes
        .iter()
        .flat_map(|write| write.state.clone())
        .collect();
    assert_eq!(
        stored
            .iter()
            .filter(|(key, value)| key.starts_with("drain/") && value.is_some())
            .count(),
        200
    );
}

#[test]
fn load_goes_stale_follows_its_name_and_changes_nothing_else() {
    let mut sites = single();
    let state = |sites: &Sites| ["eu", "us"].map(|region| view(sites, 0, region).state);
    let table = sites.processes[0].daemon.generation();
    assert_eq!(state(&sites), [LoadState::Waiting; 2]);
    sample(
        &mut sites,
        "eu",
        &Ok(Reading {
            value: 1e6,
            age: Duration::from_secs(20),
        }),
    );
    for value in [-1.0, f64::NAN, f64::INFINITY] {
        sample(
            &mut sites,
            "eu",
            &Ok(Reading {
                value,
                age: Duration::ZERO,
            }),
        );
    }

    sites.pass(100);
    let eu = view(&sites, 0, "eu");
    assert_eq!(
        (eu.value, eu.age, eu.error.is_some()),
        (Some(1e6), Some(120.0), true)
    );
    assert_eq!(state(&sites), [LoadState::Fresh, LoadState::Waiting]);
    sites.pass(20);
    assert_eq!(state(&sites), [LoadState::Stale; 2]);
    let status = pointsman_report::status(&sites.processes[0].daemon, true, sites.now);
    assert!(
        status
            .regions
            .iter()
            .all(|region| region.health == Health::Healthy)
            && status.blind.is_none()
    );
    assert_eq!(status.generation, table);

    step(&mut sites, &[("eu", 7.0), ("us", 9.0)]);
    for (eu, kept) in [(PUSH, Some(7.0)), ("", None), (PUSH, None)] {
        let new = setup("a", "", &[("us", PUSH), ("eu", eu)]);
        sites.processes[0]
            .daemon
            .reconfigure(Arc::clone(&new), String::new());
        let fresh = |name| {
            sites.processes[0].daemon.readings().fresh(
                &new.config,
                new.config.regions.id(name)?,
                sites.now.mono,
            )
        };

        assert_eq!(
            ["eu", "us"].map(|name| fresh(name).map(|reading| reading.value)),
            [kept, Some(9.0)]
        );
    }
}

#[test]
fn errors_in_the_configuration_are_explained() {
    let query = "prometheus: {url: \"http://127.0.0.1:9090\", query: up}";
    let with = |keys: &str| format!("capacity: 5, load: {{{keys}}}");
    for (keys, message) in [
        (format!("load: {{{query}}}"), "needs a `capacity` above 0"),
        (
            format!("capacity: 0, load: {{{query}}}"),
            "needs a `capacity` above 0",
        ),
        (
            format!("capacity: ~, load: {{{query}}}"),
            "needs a `capacity` above 0",
        ),
        (with(""), "exactly one source"),
        (
            with(&format!("{query}, push: {{token: {{env: T}}}}")),
            "exactly one source",
        ),
        (
            with(&format!("{query}, target: 0.8")),
            "`0.8` is not a share between 10% and 100%",
        ),
        (with(&format!("{query}, target: 101%")), "is not a share"),
        (
            with(&format!("{query}, stale_after: 15s")),
            "would be stale after 15s",
        ),
        (
            with(&format!("{query}, stale_after: 20s")),
            "one failed query makes the load stale",
        ),
        (
            with("push: {token: {env: T}}, stale_after: 0s"),
            "not between 1s and 24h",
        ),
    ] {
        let loaded = load("a", "", &[("eu", &keys), ("us", "")]);
        let output = loaded
            .map_or_else(|errors| errors, |(_, warnings)| warnings)
            .render(false);
        assert!(output.contains(message), "{keys}: {output}");
    }

    let slow = setup(
        "a",
        "",
        &[
            ("eu", &with(&query.replace("up}", "up, interval: 1m}"))),
            ("us", ""),
        ],
    );
    let load = slow.config.regions.get("eu").unwrap().load.clone().unwrap();
    assert_eq!(
        (load.target, load.stale_after),
        (0.8, Duration::from_secs(240))
    );
}
