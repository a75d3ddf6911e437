//! Checks that ten times as much configuration takes about ten times the work. Allocated memory
//! stands for work, because time depends on the machine.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fmt::Write as _;

use pointsman_decide::{Daemon, Restored};
use pointsman_io::Clock;
use pointsman_sys as sys;

use crate::alloc::octets;

/// Loads a configuration, computes its guarantees and makes its first table; returns the bytes
/// allocated for that.
fn work(name: &str, services: usize, regions: usize) -> u64 {
    let home = std::env::temp_dir().join(format!(
        "pointsman-{name}-{services}-{regions}-{}",
        std::process::id()
    ));
    std::fs::create_dir_all(&home).unwrap();
    let mut text = String::from(
        "version: 1\nmode: answer\nsite: {name: a}\nlisten: {dns: [], control: c}\n\
         zones: [{name: x.test, file: x.zone}]\nregions:\n",
    );
    for nth in 0..regions {
        let _ = writeln!(
            text,
            "  r{nth}: {{layers: {{reach: [{{tcp: \"127.0.1.{}:80\"}}]}}}}",
            nth + 1
        );
    }

    text.push_str("services:\n");
    for nth in 0..services {
        let one = nth % regions;
        let other = (nth + 1) % regions;
        let check = |octet| {
            format!(
                "{{service: [{{tcp: \"127.{octet}.{}.{}:80\"}}]}}",
                nth / 250,
                nth % 250 + 1
            )
        };

        let _ = writeln!(
            text,
            "  s{nth}: {{names: [s{nth}.x.test], policy: {{failover: [r{one}, r{other}]}}, \
             answers: {{r{one}: [192.0.2.1], r{other}: [192.0.2.2]}}, layers: {{r{one}: {}, \
             r{other}: {}}}}}",
            check(1),
            check(2)
        );
    }

    std::fs::write(
        home.join("x.zone"),
        "$TTL 60\n@ SOA ns h 1 1 2 3 60\n@ NS ns\nns A 192.0.2.53\n",
    )
    .unwrap();
    std::fs::write(home.join("c.yaml"), text).unwrap();
    let before = octets();
    let loaded = sys::load(&home.join("c.yaml"));
    let (setup, _) = loaded.unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
    assert_eq!(setup.guarantees().len(), services);
    let storeless = Some("a test needs no store".to_owned());
    let mut daemon = Daemon::new(
        setup,
        Restored::nothing(),
        storeless,
        fastrand::Rng::with_seed(1),
    );
    assert!(daemon.conclude(Clock.now()).publish.is_some());
    let took = octets() - before;
    std::fs::remove_dir_all(&home).unwrap();
    took
}

#[test]
fn work_grows_linearly_with_services() {
    let few = work("services", 200, 4);
    let many = work("services", 2000, 4);
    assert!(
        many < few * 15,
        "{few} octets for 200 services, {many} for 2000"
    );
}

#[test]
fn work_grows_linearly_with_regions() {
    let few = work("regions", 400, 20);
    let many = work("regions", 400, 200);
    assert!(
        many < few * 4,
        "{few} octets for 20 regions, {many} for 200"
    );
}
