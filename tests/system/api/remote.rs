//! The command line with `--server`, and a client that is generated from the OpenAPI document.

use std::io::Read as _;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;

use pointsman_io::{Certificate, PemFiles, https_config};
use rustix::process::{Pid, Signal, kill_process};
use rustls::{ServerConnection, StreamOwned};

use super::site::{PATIENCE, SHOP, Site};
use crate::common::{cache, find, ports, until};

const OPERATOR: &str = "{allow: [read, dial, drain, run, approve, reload, upgrade]}";

#[test]
fn doctor_examines_the_configuration_of_the_remote_site() {
    let site = Site::start(
        "api-doctor",
        &[("alice", "{allow: [read, read_config, test_readiness]}")],
        "",
    );
    let arguments = [
        "doctor",
        "--skip",
        "delegation,servers,consistency,dnssec",
        "-o",
        "json",
    ];
    let output = site.remote(&site.api, "alice", &arguments);
    let report: serde_json::Value = serde_json::from_str(&output.out).unwrap();
    let result = |area: &str| {
        &report["areas"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["area"] == area)
            .unwrap()["result"]
    };

    assert!(
        result("files") == "skipped" && result("workflows") == "ok" && report["unchecked"] == 0,
        "{output}"
    );
}

#[test]
fn two_persons_approve_without_a_configuration_while_a_site_is_down() {
    let site = Site::start(
        "api-remote",
        &[("alice", OPERATOR), ("phone", OPERATOR), ("bob", OPERATOR)],
        "",
    );
    site.daemon.edit("person: phone", "person: alice");
    site.daemon.run(&["reload"]);
    let servers = format!("127.0.0.1:{},{}", ports::free(), site.api);
    let run = |role: &str, arguments: &[&str]| site.remote(&servers, role, arguments);
    let started = run(
        "alice",
        &[
            "workflow", "run", "move", "--from", "eu", "--to", "us", "--reason", "test",
        ],
    );
    assert!(started.succeeded(), "{started}");
    until("the question", PATIENCE, || {
        site.daemon
            .executions()
            .iter()
            .any(|it| !it.decisions.is_empty())
    });
    let shown = run("alice", &["workflow", "show"]);
    assert!(
        shown.out.contains(&format!("--server {servers}")),
        "commands can be pasted: {shown}"
    );
    let question = site
        .daemon
        .executions()
        .remove(0)
        .decisions
        .remove(0)
        .question
        .unwrap()
        .0;
    let unnamed = run("alice", &["workflow", "approve", "--reason", "test"]);
    assert!(
        unnamed.code == Some(1) && unnamed.err.contains(&format!("--question {question}")),
        "{unnamed}"
    );
    let of = serde_json::json!({"execution": site.daemon.executions()[0].id});
    let order =
        serde_json::json!({"reason": "test", "what": {"steer": {"of": of, "word": "approve"}}});
    assert_eq!(
        site.connect()
            .ask("POST /v1/orders", &site.bearer("bob"), &order.to_string())
            .status,
        409
    );
    let approve = [
        "workflow",
        "approve",
        "--question",
        &question,
        "--reason",
        "test",
    ];
    assert!(run("alice", &approve).succeeded());
    run("phone", &approve);
    assert_eq!(
        run("phone", &[&approve[..], &["--owner", "bob"]].concat()).code,
        Some(1)
    );
    assert!(
        !site.daemon.executions()[0].decisions.is_empty(),
        "one person counts once"
    );
    site.daemon
        .expect_kind(&["workflow", "skip", "--reason", "test"], "conflict");
    let progress = site.daemon.executions().remove(0).stages.remove(0).why;
    assert!(progress.contains("alice"), "{progress}");
    let report = run("alice", &["workflow", "report"]);
    assert!(
        report.out.contains(&progress) && report.out.contains(&question),
        "{report}"
    );
    assert!(
        run(
            "alice",
            &["workflow", "report", "--html", &site.path("report.html")]
        )
        .succeeded()
    );
    assert!(site.daemon.read("report.html").contains(&progress));
    let second = run("bob", &approve);
    assert!(second.succeeded(), "{second}");
    until("the move", PATIENCE, || {
        site.daemon.addresses(SHOP) == ["192.0.2.2"]
    });

    let several = run("alice", &["reload"]);
    assert!(
        several.code == Some(1) && several.err.contains("--server"),
        "{several}"
    );
    assert!(site.remote(&site.api, "alice", &["reload"]).succeeded());
    let denied = run(
        "alice",
        &["automation", "on", "--reason", "test", "-o", "json"],
    );
    assert!(
        denied.code == Some(1) && denied.out.contains("`automation`"),
        "{denied}"
    );
}

#[test]
fn a_drain_is_awaited_over_the_api() {
    let site = Site::start("api-drain", &[("alice", OPERATOR)], "");
    site.daemon.edit(
        "regions: {eu: {",
        "regions: {eu: {capacity: 9, load: {push: {token: {file: alice.token}}}, ",
    );
    site.daemon.run(&["reload"]);
    let push = |body: &str| {
        let is_accepted = || {
            site.connect()
                .ask("POST /v1/load/eu", &site.bearer("alice"), body)
                .status
                == 200
        };
        until("the report to be accepted", PATIENCE, is_accepted);
    };

    let drain = [
        "region",
        "drain",
        "eu",
        "--expires",
        "1h",
        "--reason",
        "test",
        "--wait",
        "--timeout",
    ];
    let drain = |timeout| {
        site.remote(
            &site.api,
            "alice",
            &[&drain[..], &[timeout, "-o", "json"]].concat(),
        )
    };

    push(r#"{"load": 8}"#);
    assert_eq!(drain("1s").code, Some(4));
    push(r#"{"load": 0}"#);
    let done = drain("30s");
    assert!(done.succeeded(), "{done}");
    let result: serde_json::Value = serde_json::from_str(&done.out).unwrap();
    assert!(
        result["load"]["drain"]["baseline"] == 8.0 && result["load"]["value"] == 0.0,
        "{done}"
    );
}

#[test]
fn an_order_without_an_answer_is_not_sent_again() {
    let site = Site::start("api-once", &[("alice", OPERATOR)], "");
    let files = PemFiles {
        certificate: site.path("api.pem").into(),
        key: site.path("api.pem").into(),
    };
    let tls = https_config(Certificate::open(files).unwrap(), None);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("{},{}", listener.local_addr().unwrap(), site.api);

    // This server ends each connection when a request arrives.
    std::thread::spawn(move || {
        for stream in listener.incoming().take(2) {
            let session = ServerConnection::new(Arc::clone(&tls)).unwrap();
            let _ = StreamOwned::new(session, stream.unwrap()).read(&mut [0; 4096]);
        }
    });
    let output = site.remote(
        &servers,
        "alice",
        &["dial", "shop", "us=1", "--reason", "test", "-o", "json"],
    );
    let reply: serde_json::Value = serde_json::from_str(&output.out).unwrap();
    assert!(
        output.code == Some(3) && reply["kind"] == "outcome_unknown",
        "{output}"
    );
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    assert!(
        site.remote(&servers, "alice", &["api", "whoami"])
            .succeeded(),
        "a read is repeated"
    );
}

#[test]
fn the_listener_is_handed_over_by_an_upgrade() {
    /// The new process is no child of the test.
    struct Successor(Pid);

    impl Drop for Successor {
        fn drop(&mut self) {
            let _ = kill_process(self.0, Signal::KILL);
        }
    }

    let mut site = Site::start("api-upgrade", &[("alice", OPERATOR)], "");
    let output = site.remote(&site.api, "alice", &["upgrade"]);
    let control = std::os::unix::net::UnixStream::connect(site.daemon.control()).unwrap();
    let _successor = Successor(rustix::net::sockopt::socket_peercred(&control).unwrap().pid);
    assert!(output.succeeded(), "{output}");
    assert!(site.daemon.ends_well());
    assert_eq!(
        site.connect()
            .ask("GET /v1/status", &site.bearer("alice"), "")
            .status,
        200
    );
}

#[test]
fn a_generated_client_gives_orders() {
    let programs = cache().join("openapi/bin");
    let package = "openapi-python-client (run tests/install-tools.sh)";
    let generator = find(
        "openapi-python-client",
        package,
        &[programs.to_str().unwrap()],
    );
    let site = Site::start("api-generated", &[("alice", OPERATOR)], "");
    let document = site
        .connect()
        .ask("GET /v1/openapi.json", &site.bearer("alice"), "");
    assert_eq!(
        document.json(),
        site.daemon
            .cli_json::<serde_json::Value>(&["api", "openapi"])
    );
    site.daemon.write("openapi.json", &document.body);
    site.daemon.write("generator.yaml", "post_hooks: []\n");
    let run = |command: &mut Command| {
        let output = command
            .current_dir(site.daemon.directory())
            .env_clear()
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    };

    let options =
        "generate --path openapi.json --config generator.yaml --meta none --output-path generated";
    run(Command::new(generator)
        .args(options.split(' '))
        .arg("--fail-on-warning"));
    run(Command::new(programs.join("python")).args(["-c", include_str!("client.py"), &site.api]));
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.2"]);
}

#[test]
fn the_certificate_from_the_manual_works() {
    let mut site = Site::prepare("api-manual", &[("alice", "{allow: [read]}")], "");
    let manual = include_str!("../../../docs/how-to/operate-remotely.md");
    let script = manual
        .split("\n\n")
        .find(|block| block.trim().starts_with("openssl"))
        .unwrap()
        .replace("192.0.2.1", "127.0.0.1");
    let made = std::process::Command::new("sh")
        .args(["-ec", &script])
        .current_dir(site.daemon.directory())
        .output()
        .unwrap();
    assert!(made.status.success(), "{made:?}");
    site.daemon.edit("key: api.pem", "key: api.key");
    site.daemon.start();
    let output = site.remote(&site.api, "alice", &["api", "whoami"]);
    assert!(output.succeeded(), "{output}");
}
