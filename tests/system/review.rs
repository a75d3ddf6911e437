//! `check` and `diff` in CI, and the record that changes leave.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use serde_json::{Value, json};

use crate::common::daemon::{Daemon, complete};
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(20);
const REGIONS: &str = "regions: {eu: {layers: {reach: [{tcp: '127.0.0.1:9'}]}}}\n";
const ZONE: &str = "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n";

/// Three sites with a signed zone and a certificate, and without any secret.
fn checkout(name: &str, nyc1: &str) -> Daemon {
    let files = Daemon::prepare(name);
    files.write("a.zone", ZONE);
    let config = format!(
        "version: 1\nmode: answer\nsites: {{fra1: {{}}, nyc1: {nyc1}, sin1: {{}}}}\n{REGIONS}\
         listen: {{dns: ['127.0.0.1:53'], tls: ['127.0.0.1:853']}}\n\
         tls: {{certificate: tls.pem, key: tls.key}}\n\
         zones: [{{name: a.test, file: a.zone, dnssec: {{parent: {{servers: []}}}}}}]\n\
         store: {{etcd: {{endpoints: ['http://127.0.0.1:9'], secret: {{file: secret}}}}}}\n"
    );
    files.write("pointsman.yaml", &config);
    files
}

#[test]
fn diff_covers_every_site() {
    let old = checkout("review-old", "{}");
    for (nyc1, groups) in [
        ("{}", 1),
        ("{zones: []}", 2),
        ("{listen: {htp: x}}", 2),
        ("{listen: {http: '127.0.0.1:80'}}", 2),
    ] {
        let new = checkout("review-new", nyc1);
        let paths = [&old, &new].map(|files| files.config().display().to_string());
        let command = [
            "diff",
            &paths[0],
            &paths[1],
            "--fail-on",
            "hazard",
            "-o",
            "json",
        ];
        let all = new.cli(&command);
        let sites = serde_json::from_str::<Value>(&all.out).unwrap()["sites"].take();
        assert_eq!(
            (sites.as_array().unwrap().len(), all.succeeded()),
            (groups, groups == 1),
            "{all}"
        );
        assert!(groups == 1 || sites[1]["names"] == json!(["nyc1"]));
        assert!(
            new.cli(&[&command[..], &["--site", "sin1"]].concat())
                .succeeded()
        );
    }
}

#[test]
fn check_covers_every_site_and_needs_no_private_keys() {
    let commands: [&[&str]; 3] = [
        &["check", "--site", "fra1"],
        &["check"],
        &["check", "--fail-on", "warning"],
    ];
    for (nyc1, codes) in [
        ("{}", [0, 0, 0]),
        ("{mode: }", [0, 0, 1]),
        ("{listen: {htp: x}}", [0, 1, 1]),
    ] {
        let files = checkout("review-check", nyc1);
        assert_eq!(
            commands.map(|it| files.cli(it).code.unwrap()),
            codes,
            "{}",
            files.cli(&["check"])
        );
    }

    let site = checkout("review-site", "{}");
    std::fs::create_dir(site.directory().join("state")).unwrap();
    assert_eq!(
        site.cli(commands[0]).code,
        Some(1),
        "a real site needs its keys"
    );
}

#[test]
fn history_has_accepted_hazards_and_what_starts_have_changed() {
    let mut daemon = Daemon::prepare("review-history");
    let config = complete(&format!(
        "mode: act\nreload_guard: {{enforce: true, strict: true}}\n{REGIONS}"
    ));
    let recorded = |daemon: &Daemon, text: &str| {
        let history = || daemon.cli(&["history", "--kind", "reload"]).out;
        until(text, PATIENCE, || history().contains(text));
    };
    let restart = |daemon: &mut Daemon| {
        daemon.stop();
        daemon.start();
    };
    daemon.write("pointsman.yaml", &config);
    daemon.start();
    assert!(daemon.cli(&["reload"]).succeeded());
    restart(&mut daemon);
    assert!(daemon.event("config.changed_at_start").is_null());

    daemon.write("pointsman.yaml", &config.replace("mode: act", "mode: "));
    restart(&mut daemon);
    assert!(daemon.status().serving && !daemon.status().refused_reloads.is_empty());

    daemon.write(
        "pointsman.yaml",
        &config
            .replace("mode: act", "mode: answer")
            .replace("reach", "quorum"),
    );
    let refusal: Value = serde_json::from_str(&daemon.cli(&["reload", "-o", "json"]).out).unwrap();
    assert_eq!(refusal["changes"]["settings"][0]["name"], "mode");
    let reload: Value = daemon.cli_json(&["reload", "--accept", refusal["hash"].as_str().unwrap()]);
    for (nth, kind) in ["lost_checks", "lower_mode"].into_iter().enumerate() {
        let hazard = &reload["hazards"][nth];
        assert_eq!([&hazard["kind"], &hazard["verdict"]], [kind, "accepted"]);
        recorded(
            &daemon,
            &format!("by --accept {}", hazard["hash"].as_str().unwrap()),
        );
    }

    let zone = std::fs::read_to_string(daemon.directory().join("gtm.example.com.zone")).unwrap();
    daemon.write(
        "gtm.example.com.zone",
        &format!("{zone}added A 192.0.2.1\n"),
    );
    restart(&mut daemon);
    recorded(&daemon, "records changed");
    daemon.write("gtm.example.com.zone", &zone);
    assert!(
        daemon
            .cli(&["reload", "--confirm-within", "3s"])
            .succeeded()
    );
    daemon.kill();
    std::thread::sleep(Duration::from_secs(3));
    daemon.start();
    recorded(&daemon, "rolled back: records changed");
}
