//! Counts of answers by service and region, in the metrics and the API of the real daemon.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::process::Command;
use std::thread;

use crate::common::daemon::{Daemon, complete};
use crate::common::find;

/// `www` answers with the addresses of two regions, and the other services with that of `us`.
fn config(count: &str, regions: [&str; 2], services: &[&str]) -> String {
    let regions = regions.map(|name| {
        format!("  {name}: {{layers: {{reach: [{{tcp: {{address: '127.0.0.1:9'}}}}]}}}}\n")
    });
    let services = services.iter().map(|name| {
        let keys = match *name {
            "www" => {
                "policy: {all: [eu, us]}, answers: {eu: {alias: ns1.gtm.example.com}, us: \
                 192.0.2.2}"
            }
            _ => "policy: {all: [us]}, answers: {us: 192.0.2.2}",
        };
        format!("  {name}: {{names: [{name}.gtm.example.com], all_down: serve_all, {keys}}}\n")
    });
    let regions = regions.concat();
    let services = services.collect::<String>();
    complete(&format!(
        "dns: {{open_after: 1s, udp_threads: 2, resolvers: ['127.0.0.1:9'], {count}}}\nregions:\n\
         {regions}services:\n{services}"
    ))
}

#[track_caller]
fn reload(daemon: &Daemon, config: &str) {
    daemon.write("pointsman.yaml", config);
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
}

fn counted(daemon: &Daemon, service: &str, region: &str) -> Option<u64> {
    let name =
        format!("pointsman_service_answers_total{{service=\"{service}\",region=\"{region}\"}}");
    daemon.metric(&name).map(|count| count as u64)
}

#[test]
fn reloads_turn_the_counters_on_limit_the_series_and_turn_them_off() {
    let dig = find("dig", "bind9-dnsutils", &[]);
    let mut daemon = Daemon::prepare("answer-counts");
    let with = |count: &str| config(count, ["eu", "us"], &["www", "shop", "mail"]);
    daemon.write("pointsman.yaml", &with(""));
    daemon.start();
    let ask = |name: &str| daemon.addresses(&format!("{name}.gtm.example.com")).len();
    ask("www");
    assert!(!daemon.metrics().contains("pointsman_service_answers"));
    assert_eq!(daemon.get("/v1/answers")["enabled"], false);

    reload(&daemon, &with("count_answers: {series_max: 2}"));
    assert_eq!(["www", "shop", "mail"].map(ask), [2, 1, 1]);
    let server = format!("@{}", daemon.dns().ip());
    let port = daemon.dns().port().to_string();
    let over_tcp = Command::new(dig)
        .args([&server, "-p", &port, "+tcp", "www.gtm.example.com"])
        .output();
    assert!(over_tcp.unwrap().status.success());
    for command in ["query", "explain"] {
        let output = daemon.cli(&[command, "www.gtm.example.com"]);
        assert!(output.out.contains("www"), "{output}");
    }

    let pairs = [
        ("www", "eu"),
        ("www", "us"),
        ("shop", "us"),
        ("(other)", "us"),
    ];
    let all = || pairs.map(|(service, region)| counted(&daemon, service, region));
    assert_eq!(all(), [Some(2), Some(2), None, Some(2)]);
    assert_eq!(
        daemon.metric("pointsman_service_answers_overflow_services"),
        Some(2.0)
    );
    let shop = &daemon.get("/v1/answers?service=shop")["services"][0]["regions"][0];
    assert!(shop["total"] == 1 && shop["share"] == 1.0, "{shop}");
    assert_eq!(
        daemon
            .request("GET", "/v1/answers?region=moon", "")
            .unwrap()
            .0,
        404
    );

    reload(&daemon, &with("count_answers: {services: [shop]}"));
    assert_eq!(["www", "shop"].map(ask), [2, 1]);
    assert_eq!(all(), [None, None, Some(1), Some(2)]);

    for (count, error) in [
        ("[shpo]", "did you mean `shop`?"),
        ("[]", "the list of services to count is empty"),
    ] {
        daemon.write(
            "pointsman.yaml",
            &with(&format!("count_answers: {{services: {count}}}")),
        );
        let output = daemon.cli(&["check"]);
        assert!(
            !output.succeeded() && output.to_string().contains(error),
            "{output}"
        );
    }

    reload(&daemon, &with(""));
    assert!(!daemon.metrics().contains("pointsman_service_answers"));
}

#[test]
fn no_answer_is_lost_or_misplaced_by_reloads_under_load() {
    let mut daemon = Daemon::prepare("answer-counts-reloads");
    let configs = [
        config("count_answers: {}", ["eu", "us"], &["www", "shop", "idle"]),
        config(
            "count_answers: {}",
            ["us", "eu"],
            &["new", "idle", "shop", "www"],
        ),
    ];
    daemon.write("pointsman.yaml", &configs[0]);
    daemon.start();
    let server = daemon.dns();
    let (received, sent) = thread::scope(|scope| {
        let reloads = scope.spawn(|| {
            let mut before = Some(0);
            for config in configs.iter().cycle().skip(1).take(6) {
                reload(&daemon, config);
                let now = counted(&daemon, "shop", "us");
                assert!(now >= before, "{now:?} after {before:?}");
                before = now;
            }
        });
        let mut received = 0;
        let mut sent = 0;
        while !reloads.is_finished() {
            sent += 1;
            received +=
                crate::common::client::addresses(server, "shop.gtm.example.com").len() as u64;
        }

        (received, sent)
    });

    // A reply can arrive after the client has given up.
    let count = counted(&daemon, "shop", "us").unwrap();
    assert!(
        received > 0 && (received..=sent).contains(&count),
        "{count} of {received} to {sent}"
    );
    for (service, region) in [("www", "eu"), ("www", "us"), ("idle", "us")] {
        assert_eq!(
            counted(&daemon, service, region),
            Some(0),
            "{service} {region}"
        );
    }

    assert_eq!(counted(&daemon, "new", "us"), None);
}
