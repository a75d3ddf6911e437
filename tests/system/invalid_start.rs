//! A start with invalid files serves what was saved, and grants only the access that the files
//! still confirm.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use crate::api::site::Site;
use crate::common::daemon::{Daemon, binary, complete};
use crate::common::until;
use crate::transfer::world::{SECRET, fetch};
use crate::updates::nsupdate;

const PATIENCE: Duration = Duration::from_secs(20);
const STRICT: &str = "reload_guard: {enforce: true, strict: true}\n";
const ZONE: &str = "gtm.example.com";

fn team(name: &str, host: u8) -> String {
    format!(
        "services:\n  \
         {name}: {{names: [{name}.{ZONE}], policy: eu, answers: {{eu: 192.0.2.{host}}}}}\n"
    )
}

/// Serves the teams `a` and `b`, and has saved them.
fn start(name: &str, more: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    std::fs::create_dir(daemon.directory().join("conf.d")).unwrap();
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("regions: {{eu: {{}}}}\ninclude: [conf.d]\n{more}")),
    );
    daemon.write("conf.d/a.yaml", &team("a", 1));
    daemon.write("conf.d/b.yaml", &team("b", 1));
    daemon.write("key", SECRET);
    daemon.start();
    assert!(daemon.cli(&["reload"]).succeeded());
    daemon
}

fn crash(daemon: &mut Daemon) {
    daemon.kill();
    daemon.start();
}

fn answers(daemon: &Daemon) -> [String; 2] {
    ["a", "b"].map(|name| daemon.addresses(&format!("{name}.{ZONE}")).concat())
}

#[test]
fn an_invalid_included_file_affects_only_itself() {
    let mut daemon = start("invalid-include", "");
    daemon.write("conf.d/a.yaml", &team("a", 2).replace("names", "nmes"));
    daemon.write("conf.d/b.yaml", &team("b", 2));
    daemon.write("conf.d/new.yaml", "services: [");
    assert!(!daemon.cli(&["upgrade"]).succeeded());
    for _ in 0..2 {
        crash(&mut daemon);
        assert_eq!(answers(&daemon), ["192.0.2.1", "192.0.2.2"]);
        assert_eq!(daemon.metric("pointsman_config_reload_success"), Some(0.0));
    }

    daemon.write("conf.d/a.yaml", &team("a", 2));
    daemon.write("conf.d/new.yaml", "");
    assert!(daemon.cli(&["reload"]).succeeded() && daemon.status().refused_reloads.is_empty());

    // A service that moves into an invalid file would be in neither.
    daemon.write("conf.d/b.yaml", "");
    daemon.write("conf.d/new.yaml", &team("b", 3).replace("policy", "plicy"));
    crash(&mut daemon);
    assert_eq!(answers(&daemon), ["192.0.2.2"; 2]);
}

#[test]
fn an_invalid_main_file_does_not_keep_dns_down() {
    let mut daemon = start("invalid-main", "");
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    for text in [
        "",
        "\0\0\0\0",
        &config[..60],
        &config.replace("regions", "rgions"),
    ] {
        daemon.write("pointsman.yaml", text);
        crash(&mut daemon);
        assert_eq!(answers(&daemon), ["192.0.2.1"; 2], "{text}");
        assert_eq!(daemon.cli(&["reload"]).code, Some(1), "{text}");
        assert_eq!(daemon.status().refused_reloads.len(), 1);
    }
}

#[test]
fn outdated_state_in_the_default_directory_is_never_served() {
    let mut daemon = start("invalid-moved", "");
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.write(
        "pointsman.yaml",
        &config.replace("path: state", "path: moved"),
    );
    daemon.write("conf.d/a.yaml", &team("a", 2));
    crash(&mut daemon);
    assert!(daemon.cli(&["reload"]).succeeded());
    daemon.write("pointsman.yaml", "");
    crash(&mut daemon);
    assert_eq!(answers(&daemon)[0], "192.0.2.2");

    // An earlier release leaves no note.
    daemon.kill();
    std::fs::remove_file(daemon.directory().join("state/configuration/location.json")).unwrap();
    daemon.launch(binary());
    assert!(!daemon.ends_well());
}

#[test]
fn updates_and_transfers_need_the_consent_of_the_current_files() {
    let more = format!(
        "keys: {{transfer-key: {{algorithm: hmac-sha256, secret: {{file: key}}}}}}\n\
         zones: [{{name: {ZONE}, file: {ZONE}.zone, updates: {{allow: [{{key: transfer-key}}]}}, \
         transfer: {{allow: [{{prefix: 127.0.0.0/8}}], dynamic_names: leave_out}}}}]\n"
    );
    let mut daemon = start("invalid-grants", &more);
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let edits = [
        ("[conf.d]", "[conf.d", [true, true]),
        (
            "{key: transfer-key}",
            "{key: transfer-key, nmes: [x]}",
            [false, true],
        ),
        ("keys:", "#", [false, true]),
        ("127.0.0.0/8", "127.0.0.9/33", [true, false]),
        ("zones: [", "zones: [[", [false, false]),
    ];
    for (nth, (old, new, expected)) in edits.into_iter().enumerate() {
        daemon.write("pointsman.yaml", &config.replace(old, new));
        crash(&mut daemon);
        let name = format!("n{nth}.{ZONE}");
        let _ = nsupdate(
            daemon.dns(),
            ZONE,
            true,
            &format!("update add {name} 60 A 192.0.2.7"),
        );
        assert_eq!(
            [
                !daemon.addresses(&name).is_empty(),
                fetch(daemon.dns(), ZONE, &[]).is_some()
            ],
            expected,
            "{new}"
        );
        assert_eq!(daemon.addresses(&format!("n0.{ZONE}")), ["192.0.2.7"]);
    }

    daemon.write("pointsman.yaml", &config);
    assert!(daemon.cli(&["reload"]).succeeded() && fetch(daemon.dns(), ZONE, &[]).is_some());

    let takes_updates = |daemon: &Daemon| {
        nsupdate(
            daemon.dns(),
            ZONE,
            true,
            &format!("update add late.{ZONE} 60 A 192.0.2.7"),
        );
        assert_eq!(daemon.metric("pointsman_config_reload_success"), Some(0.0));
        !daemon.addresses(&format!("late.{ZONE}")).is_empty()
    };

    daemon.write("key", "");
    crash(&mut daemon);
    assert!(!takes_updates(&daemon), "without the secret");
    daemon.write("key", SECRET);
    assert!(daemon.cli(&["reload"]).succeeded());
    let revoked = config.replace("updates: {allow: [{key: transfer-key}]}, ", "");
    daemon.write(
        "pointsman.yaml",
        &revoked.replace("include: [conf.d]", STRICT),
    );
    crash(&mut daemon);
    assert!(!takes_updates(&daemon), "refused by the guard");

    daemon.write("pointsman.yaml", &config);
    assert!(
        daemon.cli(&["reload"]).succeeded()
            && daemon
                .cli(&["reload", "--confirm-within", "5m"])
                .succeeded()
    );
    daemon.write("pointsman.yaml", &revoked.replace("include", "inclde"));
    crash(&mut daemon);
    assert!(!takes_updates(&daemon), "during a trial");
    assert!(daemon.cli(&["reload", "--roll-back"]).succeeded() && !takes_updates(&daemon));
}

#[test]
fn a_restart_does_not_undo_a_dial() {
    let mut daemon = start("invalid-dial", STRICT);
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let config = config
        .replace("path: state", "path: moved")
        .replace("{eu: {}}", "{eu: {}, us: {}}");
    let switched = team("a", 1).replace("policy", "switched_by: workflow, policy");
    daemon.write("pointsman.yaml", &config);
    daemon.write(
        "conf.d/a.yaml",
        &switched.replace(
            "eu, answers: {",
            "{failover: [eu, us]}, answers: {us: 192.0.2.9, ",
        ),
    );
    crash(&mut daemon);
    assert!(
        daemon
            .cli(&["dial", "a", "us=100", "--even-if-unfit", "--reason", "test"])
            .succeeded()
    );
    let conditions = daemon
        .directory()
        .join("moved/configuration/conditions.json");
    until("the saved dial", PATIENCE, || {
        std::fs::read_to_string(&conditions).is_ok_and(|it| it.contains(r#""us":100"#))
    });
    daemon.write("pointsman.yaml", &config.replace("path: moved", "path: "));
    crash(&mut daemon);
    assert_eq!(answers(&daemon)[0], "192.0.2.9");
    daemon.write("pointsman.yaml", &config);
    daemon.write("conf.d/a.yaml", &switched);
    crash(&mut daemon);
    assert_eq!(answers(&daemon)[0], "192.0.2.9");
    assert_eq!(daemon.status().refused_reloads.len(), 1);
}

#[test]
fn a_damaged_saved_configuration_raises_an_alert() {
    let mut daemon = start("invalid-saved", "");
    daemon.kill();
    daemon.write("state/configuration/served.json", "");
    daemon.start();
    assert!(daemon.metric("pointsman_config_hazard_timestamp_seconds") > Some(0.0));
}

#[test]
fn revoked_credentials_and_tokens_do_not_come_back() {
    let people = ["alice", "bob", "carol"];
    let mut site = Site::start(
        "invalid-api",
        &people.map(|name| (name, "{allow: [read, dial]}")),
        "",
    );
    let load = |region: &str| {
        format!("{region}: {{capacity: 9, load: {{push: {{token: {{file: alice.token}}}}}}, layers")
    };
    ["eu", "us"]
        .iter()
        .for_each(|region| site.edit(&format!("{region}: {{layers"), &load(region)));
    site.reload();
    site.edit("bob: {person", "#");
    site.edit("carol: {allow: [read, dial]", "carol: {allow: [read]");
    site.edit(&load("us"), "us: {layers");
    site.edit("mode: act", "mode: acting");
    crash(&mut site.daemon);

    let push = |region| {
        site.connect()
            .ask(
                &format!("POST /v1/load/{region}"),
                &site.bearer("alice"),
                r#"{"load": 1}"#,
            )
            .status
    };

    until("a confirmed token to work", PATIENCE, || push("eu") == 200);
    assert_ne!(push("us"), 200);
    assert_eq!(
        people.map(|name| site
            .connect()
            .ask("GET /v1/status", &site.bearer(name), "")
            .status),
        [200, 401, 401]
    );
    site.edit("mode: acting", "mode: act");
    assert_eq!(
        site.daemon.cli(&["reload", "--confirm-within", "1m"]).code,
        Some(1),
        "a rollback would restore them"
    );
    site.reload();
}
