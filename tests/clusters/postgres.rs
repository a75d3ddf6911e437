//! Watches real PostgreSQL servers: what each reports in every state that a failover goes through.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId, SecretRef, SourceSpan, SourceText};
use pointsman_check::Verdict;
use pointsman_cluster::{
    CanaryFacts, DatabaseFacts, Facts, Judgement, LinearizableResult, Memory, NodeView, Round,
    Standing, judge,
};
use pointsman_config::{
    self as config, Access, Application, Canary, Cluster, ClusterKind, CockroachdbOptions,
    CockroachdbSql, DatabaseTarget, Endpoint, Environment, Group, LostMax, MaximumLag, Member,
    PostgresCanary, PostgresOptions, PostgresTls, Row, Schedule, UnreachableWriter,
};
use pointsman_decide::HealthTracker;
use pointsman_io::{Clock, Net};
use pointsman_probe::cluster;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::common::postgres::Postgres;
use crate::common::servers::{self, Server};
use crate::common::{find, now, openssl, ports, until_async};

const TIMEOUT: Duration = Duration::from_millis(1500);

fn options(password: Option<SecretRef>) -> PostgresOptions {
    PostgresOptions {
        local_election: None,
        replication: Default::default(),
        without_synchronous_standby: Default::default(),
        provider: None,
        cloud: None,
        ignore_operator: false,
        password,
        ca: None,
        identity: None,
        patroni: None,
        unreachable_writer: UnreachableWriter::Ask,
        crashing_writer: Default::default(),
        monitor: None,
        heartbeat: None,
        maximum_lag: MaximumLag::default(),
        application: Application::default(),
    }
}

fn a_cluster(options: PostgresOptions) -> Cluster {
    Cluster {
        kind: ClusterKind::Postgres(Box::new(options)),
        groups: Vec::new(),
        schedule: Schedule {
            interval: Duration::from_secs(5),
            timeout: TIMEOUT,
            rise: 2,
            fall: 2,
            ..Schedule::DEFAULT
        },
        time_to_truth: Duration::from_secs(10),
        failover_after: None,
        silent_means: None,
        lag: None,
        place: SourceSpan::whole(&SourceText::new("test", "")),
    }
}

fn group(targets: impl IntoIterator<Item = DatabaseTarget>) -> Group {
    let members = targets.into_iter().enumerate().map(|(n, target)| Member {
        region: RegionId(u16::try_from(n).unwrap()),
        endpoint: Endpoint::Postgres(target),
    });
    Group {
        cluster: ClusterId(0),
        inside: None,
        members: members.collect(),
    }
}

async fn ask(options: &PostgresOptions, targets: &[DatabaseTarget]) -> Vec<NodeView> {
    let started = now();
    let group = group(targets.iter().cloned());
    let views = cluster::views(&Net::new(), &a_cluster(options.clone()), &group, TIMEOUT).await;
    assert!(
        now() - started < TIMEOUT + Duration::from_millis(500),
        "a round never outlives its timeout"
    );
    views
}

async fn ask_one(options: &PostgresOptions, target: DatabaseTarget) -> NodeView {
    ask(options, &[target]).await.remove(0)
}

#[track_caller]
fn facts(view: &NodeView) -> &DatabaseFacts {
    match view {
        NodeView::Answered(Facts::Database(facts)) => facts,
        other => panic!("{other:?}"),
    }
}

fn verdict(options: &PostgresOptions, targets: &[DatabaseTarget], views: &[NodeView]) -> Standing {
    judged(options, targets, views).verdict
}

fn judged(options: &PostgresOptions, targets: &[DatabaseTarget], views: &[NodeView]) -> Judgement {
    let round = Round::of(pointsman_base::GroupId(0), views.to_vec());
    let group = group(targets.iter().cloned());
    judge(
        &a_cluster(options.clone()),
        &group,
        &round,
        &mut Memory::default(),
        Clock.mono(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_and_its_standby() {
    let mut primary = Postgres::primary("east");
    let mut standby = primary.standby("west");
    let options = options(Some(primary.password("points", "points\n")));
    let targets = [primary.target(), standby.target()];

    primary.wait_for(&standby);
    let views = ask(&options, &targets).await;
    let writer = facts(&views[0]);
    let follower = facts(&views[1]);
    assert_eq!(
        (
            writer.standby,
            writer.read_only,
            writer.fenced,
            writer.timeline
        ),
        (false, false, false, 1)
    );
    assert!(
        writer.streaming && writer.received > 0 && writer.received == writer.replayed,
        "{writer:?}"
    );
    assert_eq!(
        (follower.standby, follower.fenced, follower.timeline),
        (true, false, 1)
    );
    assert!(follower.streaming && follower.system == writer.system && writer.system != 0);
    assert!(
        follower.replayed >= writer.received - 1_000_000,
        "{follower:?}"
    );
    assert_eq!(verdict(&options, &targets, &views), Standing::Quorum);

    // Paused replay shows as a gap between received and replayed WAL.
    standby.sql("SELECT pg_wal_replay_pause()");
    primary.sql("INSERT INTO orders (note) SELECT repeat('x', 500) FROM generate_series(1, 1000)");
    until_async("the gap", Duration::from_secs(10), async || {
        let view = ask_one(&options, standby.target()).await;
        facts(&view).received > facts(&view).replayed + 100_000
    })
    .await;
    standby.sql("SELECT pg_wal_replay_resume()");

    // Commits wait for the configured number of synchronous standbys.
    for (names, waits) in [
        ("nobody", true),
        ("*", false),
        ("ANY 2 (*)", true),
        ("FIRST 1 (*)", false),
        ("2 (nobody, *)", true),
        ("", false),
    ] {
        primary.sql(&format!(
            "ALTER SYSTEM SET synchronous_standby_names = '{names}'"
        ));
        primary.sql("SELECT pg_reload_conf()");
        until_async(&format!("`{names}`"), Duration::from_secs(10), async || {
            facts(&ask_one(&options, primary.target()).await).commits_wait == waits
        })
        .await;
    }

    primary.sql("ALTER SYSTEM SET default_transaction_read_only = on");
    primary.sql("SELECT pg_reload_conf()");
    until_async("the setting", Duration::from_secs(10), async || {
        facts(&ask_one(&options, primary.target()).await).read_only
    })
    .await;

    // The primary is killed and refuses connections. The standby stays in recovery and follows no
    // primary.
    primary.kill();
    let views = ask(&options, &targets).await;
    assert!(
        matches!(&views[0], NodeView::Refused(why) if why.contains("connection refused")),
        "{views:?}"
    );
    until_async("the stream to end", Duration::from_secs(10), async || {
        !facts(&ask_one(&options, standby.target()).await).streaming
    })
    .await;

    // The standby is promoted: the new timeline shows at once, before any checkpoint.
    standby.sql("SELECT pg_promote()");
    let view = ask_one(&options, standby.target()).await;
    assert_eq!((facts(&view).standby, facts(&view).timeline), (false, 2));
    assert!(!facts(&view).streaming, "nobody follows it");

    // The server is frozen: it does not answer, though TCP connects.
    standby.pause();
    let view = ask_one(&options, standby.target()).await;
    let description = "no answer within 1s500ms (connected after";
    assert!(
        matches!(&view, NodeView::Silent(why) if why.contains(description)),
        "{view:?}"
    );
    standby.resume();
    standby.kill();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_is_detected() {
    let primary = Postgres::primary("east");
    let mut options = options(Some(primary.password("points", "points")));
    let fenced =
        async |options: &PostgresOptions| facts(&ask_one(options, primary.target()).await).fenced;
    assert!(!fenced(&options).await);

    // All application roles lost their login, and a marker says that a fence did it.
    primary.sql("ALTER ROLE app NOLOGIN; ALTER ROLE web NOLOGIN");
    assert!(
        !fenced(&options).await,
        "a database without application roles is not fenced"
    );
    primary.sql(
        "CREATE SCHEMA pointsman AUTHORIZATION pointsman;
         CREATE TABLE pointsman.fenced_role (cluster text, role text)",
    );
    assert!(
        !fenced(&options).await,
        "a table that the role may not read is no proof"
    );
    primary.sql("ALTER TABLE pointsman.fenced_role OWNER TO pointsman");
    assert!(!fenced(&options).await);
    primary.sql("INSERT INTO pointsman.fenced_role VALUES ('db', 'app')");
    assert!(fenced(&options).await);

    // If the application's roles are configured, only those count.
    options.application.roles = vec!["app".to_owned()];
    primary.sql("ALTER ROLE web LOGIN");
    assert!(fenced(&options).await);
    primary.sql("ALTER ROLE app LOGIN");
    assert!(!fenced(&options).await);
    options.application.roles = vec!["nobody".to_owned()];
    assert!(
        !fenced(&options).await,
        "a role that is not there proves nothing"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_refuses_the_login_is_not_down() {
    let primary = Postgres::primary_with("east", &["superuser_reserved_connections = 3"]);
    let right = options(Some(primary.password("points", "points")));
    let wrong = options(Some(primary.password("wrong", "hunter2")));
    let view = ask_one(&wrong, primary.target()).await;
    assert!(
        matches!(&view, NodeView::Denied(why) if why.contains("password authentication failed")),
        "{view:?}"
    );
    assert!(!format!("{view:?}").contains("hunter2"));
    let view = ask_one(&options(None), primary.target()).await;
    assert!(
        matches!(&view, NodeView::Denied(why) if why.contains("password") && why.contains("pointsman")),
        "{view:?}"
    );
    let missing = SecretRef::File(primary.directory().join("none"));
    let view = ask_one(&options(Some(missing)), primary.target()).await;
    assert!(
        matches!(&view, NodeView::Unmeasured(why) if why.contains("none")),
        "{view:?}"
    );
    let elsewhere = DatabaseTarget {
        database: "nowhere".to_owned(),
        ..primary.target()
    };
    let view = ask_one(&right, elsewhere).await;
    assert!(
        matches!(&view, NodeView::Denied(why) if why.contains("nowhere")),
        "{view:?}"
    );

    // `verify-full` against a server without TLS.
    let secure = DatabaseTarget {
        tls: PostgresTls::VerifyFull,
        ..primary.target()
    };
    let view = ask_one(&right, secure).await;
    assert!(
        matches!(&view, NodeView::Malformed(why) if why.contains("TLS")),
        "{view:?}"
    );

    // The server has no connection left for the daemon.
    let mut held = Vec::new();
    while held.len() < 60 {
        let string = format!(
            "host=127.0.0.1 port={} user=web dbname=postgres",
            primary.port
        );
        match tokio_postgres::connect(&string, tokio_postgres::NoTls).await {
            Ok((client, connection)) => held.push((client, tokio::spawn(connection))),
            Err(_) => break,
        }
    }

    let view = ask_one(&right, primary.target()).await;
    assert!(matches!(view, NodeView::Denied(_)), "{view:?}");
}

/// This happens if a virtual IP address that moves with the writer is listed in addition to the
/// server's own address. The monitoring role has no special privileges here.
#[tokio::test(flavor = "multi_thread")]
async fn one_server_under_two_names_is_no_split_brain() {
    let primary = Postgres::primary("east");
    let standbys = [primary.standby("west"), primary.standby("north")];
    standbys
        .iter()
        .for_each(|standby| primary.wait_for(standby));
    let mut alias = primary.target_as("web");
    alias.address.host = "localhost".to_owned();
    let targets = [
        primary.target_as("web"),
        alias,
        standbys[0].target_as("web"),
        standbys[1].target_as("web"),
    ];
    let options = options(None);
    let views = ask(&options, &targets).await;
    let server = |n: usize| (facts(&views[n]).system, facts(&views[n]).started);
    assert_eq!(server(0), server(1));
    let copies = [server(0), server(2), server(3)];
    assert!(
        copies
            .iter()
            .all(|(system, started)| *system == copies[0].0 && *started > 0),
        "{copies:?}"
    );
    assert!(copies[0].1 != copies[1].1 && copies[0].1 != copies[2].1 && copies[1].1 != copies[2].1);

    let judged = judged(&options, &targets, &views);
    assert_eq!(
        (judged.verdict, judged.evidence.voters),
        (Standing::Quorum, 3),
        "{judged:?}"
    );
    let is_named = |target: &DatabaseTarget| judged.reason.contains(&target.address.to_string());
    assert!(
        targets[..2].iter().all(is_named),
        "both names of the server: {}",
        judged.reason
    );
    assert!(
        judged
            .regions
            .values()
            .all(|(standing, _)| *standing == Standing::Quorum),
        "{judged:?}"
    );
}

/// A standby that streams but does not replay belongs to the group, and still counts as behind.
#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_is_behind_fails_its_replication_layer() {
    let primary = Postgres::primary("east");
    let standby = primary.standby("west");
    primary.wait_for(&standby);
    let password = primary.password("points", "points");
    let SecretRef::File(password) = password else {
        panic!("{password:?}")
    };

    let text = format!(
        "version: 1\nmode: observe\nsite: {{name: a}}\nlisten: {{dns: ['127.0.0.1:53']}}\n\
         defaults: {{check: {{interval: 1s, timeout: 1s, fall: 1, rise: 1}}}}\nclusters:\n  \
         db:\n    postgres:\n      \
         across: {{east: ['host=127.0.0.1 port={} user=pointsman'], west: ['host=127.0.0.1 port={} \
         user=pointsman']}}\n      \
         password: {{file: {}}}\n      lag: {{max: 1MiB, for: 2s}}\nregions:\n  \
         east: {{layers: {{replication: [db]}}}}\n  \
         west: {{layers: {{quorum: [db], replication: [db]}}}}\n",
        primary.port,
        standby.port,
        password.display()
    );
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let config = match config::parse(&SourceText::new("c.yaml", text), &around) {
        Ok((config, _)) => config,
        Err(diagnostics) => panic!("{}", diagnostics.render(false)),
    };
    let (id, group) = config.groups.iter().next().unwrap();
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let mut ask = async || {
        let views =
            cluster::views(&Net::new(), &config.clusters[group.cluster], group, TIMEOUT).await;
        health_tracker.round(
            &config,
            &Round::of(id, views),
            Default::default(),
            Clock.now(),
        );
        let verdict = |name: &str| {
            let check = &health_tracker.checks[config.checks.id(name).unwrap()];
            (check.verdict(), check.reason().to_owned())
        };
        [
            verdict("east/replication/db"),
            verdict("west/quorum/db"),
            verdict("west/replication/db"),
        ]
    };

    let description =
        |found: &[(Verdict, String); 3]| found.each_ref().map(|(verdict, _)| verdict.as_str());
    assert_eq!(description(&ask().await), ["pass", "pass", "pass"]);

    standby.sql("SELECT pg_wal_replay_pause()");
    primary.sql("INSERT INTO orders (note) SELECT repeat('x', 500) FROM generate_series(1, 10000)");
    until_async("the lag to count", Duration::from_secs(10), async || {
        let found = ask().await;
        description(&found) == ["pass", "pass", "fail"] && found[2].1.contains("1024 KiB")
    })
    .await;

    standby.sql("SELECT pg_wal_replay_resume()");
    primary.wait_for(&standby);
    let caught_up = now();
    assert_eq!(
        description(&ask().await),
        ["pass", "pass", "fail"],
        "not before it has lasted"
    );
    until_async(
        "the region to be back",
        Duration::from_secs(20),
        async || ask().await[2].0 == Verdict::Pass,
    )
    .await;
    assert!(now() - caught_up >= Duration::from_secs(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn starting_up_and_shutting_down_are_reported() {
    let mut primary = Postgres::primary("east");
    let options = options(Some(primary.password("points", "points")));

    // A smart shutdown accepts no new sessions and waits for the existing ones to end.
    let string = format!(
        "host=127.0.0.1 port={} user=web dbname=postgres",
        primary.port
    );
    let (client, connection) = tokio_postgres::connect(&string, tokio_postgres::NoTls)
        .await
        .unwrap();
    let connection = tokio::spawn(connection);
    primary.smart_shut_down();
    until_async("the shutdown", Duration::from_secs(10), async || {
        let view = ask_one(&options, primary.target()).await;
        matches!(&view, NodeView::Refused(why) if why.contains("shutting down"))
    })
    .await;
    drop(client);
    connection.await.unwrap().unwrap();
    primary.kill();

    // Recovery waits for a WAL file from the archive: the server runs, but does not accept
    // connections yet.
    std::fs::write(primary.data().join("recovery.signal"), "").unwrap();
    primary.add_settings(&["restore_command = 'sleep 5; false'", "hot_standby = off"]);
    primary.launch();
    until_async("the start", Duration::from_secs(10), async || {
        let view = ask_one(&options, primary.target()).await;
        matches!(&view, NodeView::Refused(why) if why.contains("starting up") || why.contains("not accepting"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_is_not_from_postgresql_is_malformed() {
    let endless = Server::start(|mut stream: TcpStream| async move {
        // A message that claims to have two gigabytes, and delivers them.
        let _ = stream.write_all(b"R\x7f\xff\xff\xff").await;
        while stream.write_all(&[0; 16384]).await.is_ok() {}
    })
    .await;
    let silent = Server::start(|mut stream: TcpStream| async move {
        while stream.read(&mut [0; 1024]).await.is_ok_and(|n| n > 0) {}
    })
    .await;
    let servers = [
        Server::saying(b"HTTP/1.1 400 Bad Request\r\n\r\n").await,
        Server::saying(b"\0\0\0\0\0\0\0\0").await,
        Server::saying(b"").await,
        endless,
        silent,
    ];
    let mut targets: Vec<DatabaseTarget> = servers
        .iter()
        .map(|server| DatabaseTarget {
            address: pointsman_config::HostPort {
                host: "127.0.0.1".to_owned(),
                port: server.port(),
            },
            user: "pointsman".to_owned(),
            database: "postgres".to_owned(),
            tls: PostgresTls::Disable,
        })
        .collect();
    let mut refused = targets[0].clone();
    refused.address.port = ports::free();
    targets.push(refused);
    let views = ask(&options(None), &targets).await;
    let kinds: Vec<&str> = views.iter().map(NodeView::as_str).collect();
    assert_eq!(
        kinds,
        [
            "rubbish", "rubbish", "refused", "rubbish", "silent", "refused"
        ],
        "{views:#?}"
    );
}

/// Whether psql can connect.
fn psql_gets_in(psql: &Path, primary: &Postgres, mode: &str, ca: Option<&Path>) -> bool {
    let ca = ca.map_or(String::new(), |ca| format!(" sslrootcert={}", ca.display()));
    let to = format!(
        "host=localhost port={} user=pointsman dbname=postgres sslmode={mode}{ca}",
        primary.port
    );
    let mut command = Command::new(psql);
    command
        .env("HOME", "/nowhere")
        .env("PGPASSWORD", "points")
        .env("PGCONNECT_TIMEOUT", "10");
    command
        .args(["--no-psqlrc", "--command", "SELECT 1"])
        .arg(to)
        .output()
        .unwrap()
        .status
        .success()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn sslmode_behaves_as_in_psql() {
    let mut primary = Postgres::primary("modes");
    let psql = find(
        "psql",
        "postgresql-client",
        &[crate::common::postgres_programs()],
    );
    let all = openssl::make(primary.directory());
    let modes = [
        ("disable", PostgresTls::Disable),
        ("allow", PostgresTls::Allow),
        ("prefer", PostgresTls::Prefer),
        ("require", PostgresTls::Require),
        ("verify-ca", PostgresTls::VerifyCa),
        ("verify-full", PostgresTls::VerifyFull),
    ];
    let mut options = options(Some(primary.password("points", "points")));
    let mut compare = async |primary: &Postgres, ca: Option<&Path>, what: &str| {
        options.ca = ca.map(Path::to_owned);
        let mut let_in = Vec::new();
        for (mode, tls) in modes {
            // Without a CA file psql cannot verify anything, while the daemon uses the system's
            // CAs.
            if ca.is_none() && mode.starts_with("verify") {
                continue;
            }

            let mut target = DatabaseTarget {
                tls,
                ..primary.target()
            };
            target.address.host = "localhost".to_owned();
            let mut view = ask_one(&options, target.clone()).await;

            // On a busy machine an answer may come too late: try again.
            for _ in 0..5 {
                if matches!(view, NodeView::Silent(_)) {
                    view = ask_one(&options, target.clone()).await;
                }
            }

            let is_in = matches!(view, NodeView::Answered(_));
            assert_eq!(
                is_in,
                psql_gets_in(&psql, primary, mode, ca),
                "{what}, sslmode={mode}: {view:?}"
            );
            if is_in {
                let_in.push(mode);
            }
        }

        let_in.join(" ")
    };

    // The server has no TLS.
    assert_eq!(
        compare(&primary, None, "no TLS").await,
        "disable allow prefer"
    );
    let mut let_in = Vec::new();
    for made in &all {
        // The server accepts only TLS.
        primary.use_certificate(&made.server);
        let_in.push(compare(&primary, Some(&made.ca), made.how).await);
        assert_eq!(
            compare(&primary, None, made.how).await,
            "allow prefer require"
        );
    }

    assert_eq!(let_in[0], "allow prefer require verify-ca verify-full");
    assert_eq!(
        let_in[2], "allow prefer require verify-ca",
        "for another name"
    );
    assert_eq!(let_in[4], "", "by nobody that is trusted");
}

#[tokio::test(flavor = "multi_thread")]
async fn over_tls_with_the_name_verified() {
    let mut primary = Postgres::primary("east");
    let certificates = servers::certificates(primary.directory());
    primary.use_certificate(&certificates.server);
    let mut options = options(Some(primary.password("points", "points")));
    options.ca = Some(certificates.ca.clone());
    let secure = |host: &str| {
        let mut target = DatabaseTarget {
            tls: PostgresTls::VerifyFull,
            ..primary.target()
        };
        target.address.host = host.to_owned();
        target
    };

    for host in ["127.0.0.1", "localhost"] {
        let view = ask_one(&options, secure(host)).await;
        assert_eq!(facts(&view).timeline, 1, "{view:?}");
    }

    // The password file is read again for every request.
    primary.password("points", "hunter2");
    let view = ask_one(&options, secure("localhost")).await;
    let denied = |view: &NodeView, description: &str| matches!(view, NodeView::Denied(why) if why.contains(description) && !why.contains("hunter2"));
    assert!(denied(&view, "password authentication failed"), "{view:?}");
    primary.password("points", "points");
    let view = ask_one(&options, secure("localhost")).await;
    assert_eq!(facts(&view).timeline, 1, "{view:?}");

    // The server accepts only TLS connections (`hostssl`).
    let view = ask_one(&options, primary.target()).await;
    assert!(denied(&view, "no encryption"), "{view:?}");

    // The server name is verified: the certificate is for localhost and 127.0.0.1.
    let view = ask_one(&options, secure("127.0.0.2")).await;
    assert!(
        matches!(&view, NodeView::Malformed(why) if why.contains("certificate")),
        "{view:?}"
    );

    // The server requires a client certificate for this role.
    let hba = "host all postgres 127.0.0.0/8 trust\n\
               hostssl all all 127.0.0.0/8 scram-sha-256 clientcert=verify-full\n";
    std::fs::write(primary.data().join("pg_hba.conf"), hba).unwrap();
    std::fs::copy(&certificates.ca, primary.data().join("clients.pem")).unwrap();
    primary.sql("ALTER ROLE pointsman RENAME TO client");
    primary.sql("ALTER ROLE client PASSWORD 'points'");
    primary.sql("ALTER SYSTEM SET ssl_ca_file = 'clients.pem'");
    primary.sql("SELECT pg_reload_conf()");
    let client = DatabaseTarget {
        user: "client".to_owned(),
        ..secure("localhost")
    };
    until_async(
        "a certificate to be wanted",
        Duration::from_secs(10),
        async || {
            denied(
                &ask_one(&options, client.clone()).await,
                "requires a valid client certificate",
            )
        },
    )
    .await;
    options.identity = Some(certificates.client.clone());
    let view = ask_one(&options, client.clone()).await;
    assert_eq!(facts(&view).timeline, 1, "{view:?}");

    // The same for canary checks, and for CockroachDB's checks over SQL.
    primary.sql(
        "CREATE TABLE pointsman_canary (site text PRIMARY KEY, written_at_ms bigint NOT NULL)",
    );
    primary.sql("GRANT SELECT, INSERT, UPDATE ON pointsman_canary TO client");
    for identity in [None, options.identity.clone()] {
        let canary = PostgresCanary {
            password: options.password.clone(),
            ca: options.ca.clone(),
            identity: identity.clone(),
            row: Row {
                table: "pointsman_canary".to_owned(),
                site: "a".to_owned(),
            },
        };
        let kind = ClusterKind::Canary(Box::new(Canary::Postgres(canary)));
        let views = cluster::views(
            &Net::new(),
            &Cluster {
                kind,
                ..a_cluster(options.clone())
            },
            &group([client.clone()]),
            TIMEOUT,
        )
        .await;
        let passed = matches!(
            &views[0],
            NodeView::Answered(Facts::Canary(CanaryFacts::Passed))
        );
        assert_eq!(passed, identity.is_some(), "{views:?}");
        let sql = CockroachdbSql {
            port: primary.port,
            user: "client".to_owned(),
            password: options.password.clone(),
            database: "postgres".to_owned(),
            read: "SELECT count(*) FROM pointsman_canary".to_owned(),
            tls: true,
            timeout: TIMEOUT,
        };
        let access = Access {
            ca: options.ca.clone(),
            identity: identity.clone(),
            credential: None,
        };
        let kind = ClusterKind::Cockroachdb(Box::new(CockroachdbOptions {
            access,
            parts_lost_max: LostMax::default(),
            sql: Some(sql),
        }));
        let member = Member {
            region: RegionId(0),
            endpoint: Endpoint::Http(reqwest::Url::parse("https://localhost:8080/").unwrap()),
        };
        let read = cluster::linearizable(&Net::new(), &kind, &member).await;
        assert_eq!(
            read == LinearizableResult::Passed,
            identity.is_some(),
            "{read:?}"
        );
    }

    options.ca = Some(certificates.client.0);
    let view = ask_one(&options, secure("localhost")).await;
    assert!(
        matches!(&view, NodeView::Malformed(why) if why.contains("certificate")),
        "{view:?}"
    );
}
