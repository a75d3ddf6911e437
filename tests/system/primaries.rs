//! `update` stages against third-party primary servers: BIND, Knot and PowerDNS.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{SecretRef, Token};
use pointsman_config::TsigAlgorithm;
use pointsman_io::Net;
use pointsman_workflow::{Act, Call, ExecutionId, Op, State, UpdateKey, UpdateOp, ZoneHost};

use crate::common::deployment::Deployment;
use crate::common::{Program, Scratch, client, ports, until};
use crate::transfer::world::{SECRET, WRONG, fetch, tool};

const PATIENCE: Duration = Duration::from_secs(60);

/// The wildcard also matches the name of the fence record until that record exists.
pub const ZONE: &str = "\
$TTL 300
@ IN SOA ns1 admin 1 3600 600 86400 60
@ IN NS ns1
ns1 IN A 192.0.2.53
www IN A 192.0.2.80
* IN TXT \"v=spf1 -all\"
";

/// The primary server of `a.test`, which accepts updates signed with `transfer-key`.
pub struct Primary {
    pub address: SocketAddr,
    _program: Program,
    _scratch: Scratch,
}

impl Primary {
    pub fn bind(zone: &str) -> Self {
        Self::start(
            tool("named", "bind9").args(["-f", "-c", "server.conf"]),
            zone,
            |home, port| {
                format!(
                    "options {{ directory \"{home}\"; managed-keys-directory \"{home}\"; \
                     session-keyfile \"{home}/session.key\"; listen-on port {port} {{ 127.0.0.1; \
                     }}; listen-on-v6 {{ none; }}; pid-file none; recursion no; dnssec-validation \
                     no; }};\n\
                     controls {{ }};\n\
                     key transfer-key {{ algorithm hmac-sha256; secret \"{SECRET}\"; }};\n\
                     zone a.test {{ type primary; file \"zone\"; allow-update {{ key transfer-key; \
                     }}; allow-transfer {{ any; }}; notify no; }};\n"
                )
            },
        )
    }

    fn knot(zone: &str) -> Self {
        Self::start(
            tool("knotd", "knot").args(["-c", "server.conf"]),
            zone,
            |home, port| {
                format!(
                    "\
server:
    rundir: \"{home}\"
    listen: 127.0.0.1@{port}
database:
    storage: \"{home}\"
    journal-db-max-size: 16M
key:
  - id: transfer-key
    algorithm: hmac-sha256
    secret: {SECRET}
acl:
  - id: updated
    key: transfer-key
    action: update
  - id: fetched
    address: 127.0.0.0/8
    action: transfer
zone:
  - domain: a.test
    file: \"{home}/zone\"
    acl: [updated, fetched]
"
                )
            },
        )
    }

    fn powerdns(zone: &str) -> Self {
        let config = ["--config-dir=.", "--config-name=a"];
        Self::start(
            tool("pdns_server", "pdns-server").args(config),
            zone,
            |home, port| {
                let text = format!(
                    "launch=gsqlite3\ngsqlite3-database={home}/zones\n\
                     local-address=127.0.0.1:{port}\nsocket-dir={home}\n\
                     dnsupdate=yes\nsecurity-poll-suffix=\n"
                );
                std::fs::write(format!("{home}/pdns-a.conf"), &text).unwrap();
                let run = |command: &mut Command| {
                    let output = command.current_dir(home).output().unwrap();
                    assert!(output.status.success(), "{command:?}: {output:?}");
                };
                run(tool("sqlite3", "sqlite3").args([
                    "zones",
                    ".read /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql",
                ]));
                for arguments in [
                    &["load-zone", "a.test", "zone"][..],
                    &["import-tsig-key", "transfer-key", "hmac-sha256", SECRET],
                    &["set-meta", "a.test", "TSIG-ALLOW-DNSUPDATE", "transfer-key"],
                ] {
                    run(tool("pdnsutil", "pdns-server").args(config).args(arguments));
                }

                text
            },
        )
    }

    /// `configure` gets the server's directory and port, and returns the text of `server.conf`.
    fn start(
        command: &mut Command,
        zone: &str,
        configure: impl FnOnce(&str, u16) -> String,
    ) -> Self {
        let scratch = Scratch::new("primary");
        let port = ports::free_for_both();
        let home = scratch.path();
        std::fs::write(home.join("zone"), zone).unwrap();
        std::fs::write(
            home.join("server.conf"),
            configure(home.to_str().unwrap(), port),
        )
        .unwrap();
        let program = Program::start(command.current_dir(home), "the primary", &home.join("log"));
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        until("the primary to answer", PATIENCE, || {
            fetch(address, "a.test", &[]).is_some()
        });
        Self {
            address,
            _program: program,
            _scratch: scratch,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bind() {
    let primary = Primary::bind(ZONE);
    late_calls_and_wrong_keys_change_nothing(&primary).await;
    stages_side_by_side_all_get_through(&primary);
}

#[tokio::test(flavor = "multi_thread")]
async fn knot() {
    let primary = Primary::knot(ZONE);
    late_calls_and_wrong_keys_change_nothing(&primary).await;
    stages_side_by_side_all_get_through(&primary);
}

#[tokio::test(flavor = "multi_thread")]
async fn powerdns() {
    let primary = Primary::powerdns(ZONE);
    late_calls_and_wrong_keys_change_nothing(&primary).await;
    stages_side_by_side_all_get_through(&primary);
}

async fn late_calls_and_wrong_keys_change_nothing(primary: &Primary) {
    let server = primary.address;
    let scratch = Scratch::new("secrets");
    let agents = Agents::new(Net::new());
    let op = |region: &str, secret: &str| {
        let records = [
            ("eu".to_owned(), vec!["www A 192.0.2.10".to_owned()]),
            (
                "us".to_owned(),
                vec![
                    "www 30 A 198.51.100.10".to_owned(),
                    "www 30 A 198.51.100.11".to_owned(),
                ],
            ),
        ];
        std::fs::write(scratch.path().join("secret"), secret).unwrap();
        let secret = SecretRef::File(scratch.path().join("secret"));
        let key = UpdateKey {
            name: "transfer-key.".into(),
            algorithm: TsigAlgorithm::Sha256,
            secret,
        };
        let host = ZoneHost::Server { server, key };
        let region = region.into();
        Op::Update(UpdateOp {
            host,
            zone: "a.test.".into(),
            region,
            records: records.into(),
            ttl: 60,
        })
    };

    let perform = async |op: Op, act: Act, (epoch, index): (u64, u64), stage: &str| {
        let call = Call {
            execution: ExecutionId("move-7-abcd".to_owned()),
            stage: stage.to_owned(),
            attempt: 1,
            act,
            token: Token { epoch, index },
            op,
            timeout: Duration::from_secs(10),
            began: None,
            approved: false,
            asked: String::new(),
            hazards: None,
        };
        let outcome = agents.perform(&call).await;
        let (kind, description) = outcome.kind_and_text();
        format!("{kind}: {description}")
    };

    let rejects_key = |text: &str| text.contains("NOTAUTH") || text.contains("REFUSED");
    let is_ready_and_unchanged = async || {
        let before = fetch(server, "a.test", &[]).unwrap();
        assert_eq!(agents.ready(&op("us", SECRET)).await, []);
        let found = agents.ready(&op("us", WRONG)).await;
        assert!(found.len() == 1 && rejects_key(&found[0].what), "{found:?}");
        assert_eq!(fetch(server, "a.test", &[]).unwrap(), before);
    };

    let www = || client::addresses(server, "www.a.test");

    is_ready_and_unchanged().await;
    let seen = perform(op("us", SECRET), Act::Observe, (0, 9), "dns").await;
    assert!(seen.starts_with("not_applied"), "{seen}");
    let done = perform(op("eu", SECRET), Act::Apply, (0, 10), "back").await;
    assert!(done.starts_with("applied"), "{done}");
    assert_eq!(www(), ["192.0.2.10"]);
    for _ in 0..2 {
        let done = perform(op("us", SECRET), Act::Apply, (1, 2), "dns").await;
        assert!(done.starts_with("applied"), "{done}");
    }

    assert!(
        perform(op("us", SECRET), Act::Observe, (1, 2), "dns")
            .await
            .starts_with("applied")
    );
    let late = perform(op("eu", SECRET), Act::Apply, (0, 11), "back").await;
    assert!(
        late.starts_with("stale") && late.contains(" 1.2 "),
        "{late}"
    );
    let overtaken = perform(op("eu", SECRET), Act::Apply, (1, 1), "back").await;
    assert!(
        overtaken.starts_with("not_applied") && overtaken.contains(" 1.2 "),
        "{overtaken}"
    );
    let refused = perform(op("eu", WRONG), Act::Apply, (1, 3), "back").await;
    assert!(
        refused.starts_with("not_applied") && rejects_key(&refused),
        "{refused}"
    );
    assert_eq!(www(), ["198.51.100.10", "198.51.100.11"]);
    is_ready_and_unchanged().await;
}

/// The stages of a wave change different names of one zone, and share its fence.
fn stages_side_by_side_all_get_through(primary: &Primary) {
    const STAGES: usize = 8;
    let mut site = Deployment::new("primaries", &["eu", "us"]);
    let stages = (0..STAGES).map(|n| {
        let records = format!("{{eu: ['s{n} A 192.0.2.1'], us: ['s{n} A 192.0.2.2']}}");
        let spec = format!(
            "server: '{}', key: transfer-key, zone: a.test, records: {records}",
            primary.address
        );
        format!("  s{n}: {{agent: update, wave: 1, spec: {{{spec}}}}}\n")
    });
    let defaults =
        "defaults: {retry: {max_attempts: 20, initial_interval: 200ms, max_interval: 1s}}";
    site.write(
        "move.yaml",
        &format!(
            "version: 1\n{defaults}\nstages:\n{}",
            String::from_iter(stages)
        ),
    );
    site.write("secret", SECRET);
    site.configure(
        "workflows: [{file: move.yaml}]\n\
         keys: {transfer-key: {algorithm: hmac-sha256, secret: {file: secret}}}\n",
    );
    site.start();
    let daemon = &site.daemon;
    until("the workflow to start", PATIENCE, || {
        daemon
            .cli(&[
                "workflow", "run", "move", "--from", "eu", "--reason", "test",
            ])
            .succeeded()
    });
    until("the execution to succeed", PATIENCE, || {
        let view = daemon.executions().remove(0);
        assert!(view.decisions.is_empty(), "{view:#?}");
        view.state == State::Succeeded
    });
    for n in 0..STAGES {
        assert_eq!(
            client::addresses(primary.address, &format!("s{n}.a.test")),
            ["192.0.2.2"]
        );
    }
}
