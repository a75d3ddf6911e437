//! The `prometheus` check against a real Prometheus.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{CheckId, Token};
use pointsman_check::Finding;
use pointsman_config::CheckKind;
use pointsman_io::{Clock, Net};
use pointsman_probe as probe;
use pointsman_workflow::{Act, Call, ExecutionId, Op, Until, WaitOp};

use crate::common::servers::{Server, certificates};
use crate::common::{Program, Scratch, config, find, ports, until_async};

const TIMEOUT: Duration = Duration::from_secs(5);
const PASSWORD: &str = "hunter2";
/// Bcrypt hash of the password.
const HASH: &str = "$2b$04$l5cWQADtXctca/lsCl0y6.fs/y99JG/B7OTSwiw5wDnaYGNQeC.7i";

/// Runs a check with these additional lines once, with our client certificate.
async fn run(port: u16, directory: &std::path::Path, more: &str) -> Finding {
    let at = directory.display();
    run_as(
        port,
        directory,
        &format!(", cert: {at}/client.pem, key: {at}/client.key"),
        more,
    )
    .await
}

/// The same with these lines as the credentials.
async fn run_as(port: u16, directory: &std::path::Path, identity: &str, more: &str) -> Finding {
    let text = format!(
        "version: 1\nmode: observe\nsite: {{name: a}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
         regions:\n  r:\n    layers:\n      \
         service:\n        - prometheus:\n            \
         url: \"https://127.0.0.1:{port}/\"\n            tls: {{ca: {}{identity}}}\n            \
         timeout: 5s\n            {}\n",
        directory.join("ca.pem").display(),
        more.replace('\n', "\n            ")
    );
    let config = config(&text);
    let kind: CheckKind = config.checks[CheckId(0)].kind.clone();
    probe::check(&Net::new(), CheckId(0), &kind, TIMEOUT)
        .await
        .unwrap()
        .finding
}

/// Samples with timestamps of their own, as from agents and exporters that have stopped: Prometheus
/// returns them for five more minutes, with the time of the query.
#[tokio::test]
async fn an_old_sample_counts_as_missing() {
    let prometheus = find("prometheus", "prometheus", &[]);
    let scratch = Scratch::new("prometheus-old");
    let at = |name: &str| scratch.path().join(name);
    let old = Clock.now().wall.as_millisecond() - 76_000;
    let metrics = move || async move {
        format!(
            "queue{{shard=\"a\"}} 9 {old}\nqueue{{shard=\"b\"}} 1\ngone{{shard=\"a\"}} 9 {old}\n"
        )
    };
    let target =
        Server::http(axum::Router::new().route("/metrics", axum::routing::get(metrics))).await;
    let port = ports::free();
    std::fs::write(
        at("prometheus.yml"),
        format!(
            "global: {{scrape_interval: 1s}}\nscrape_configs:\n  - job_name: it\n    \
             static_configs: [{{targets: [\"{}\"]}}]\n",
            target.address
        ),
    )
    .unwrap();
    let mut command = std::process::Command::new(prometheus);
    command
        .arg(format!("--config.file={}", at("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", at("data").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = Program::start(&mut command, "prometheus", &at("prometheus.log"));
    let ask = async |query: &str, more: &str| {
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: a}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
             regions: {{r: {{layers: {{service: [{{prometheus: {{url: \"http://127.0.0.1:{port}\", \
             query: '{query}', above: 5, timeout: 5s{more}}}}}]}}}}}}\n"
        );
        let kind = config(&text).checks[CheckId(0)].kind.clone();
        let finding = probe::check(&Net::new(), CheckId(0), &kind, TIMEOUT)
            .await
            .unwrap()
            .finding;
        format!("{}: {}", finding.as_str(), finding.describe())
    };

    until_async("both series", Duration::from_secs(60), async || {
        ask("count(queue) + 4", "").await == "fail: 6 is above 5"
    })
    .await;
    let none = "unknown: no sample is newer than 10s (`stale_after`)";
    let recent = ", stale_after: 10s";
    for query in [
        "gone",
        "sum(gone)",
        "max by (shard) (gone{shard=\"a\"})",
        "rate(gone[5m])",
        "max_over_time(gone[5m])",
        "gone > 10",
    ] {
        let output = ask(query, recent).await;
        // The rate of a single sample is empty.
        assert!(output.starts_with(none), "{query}: {output}");
    }

    assert_eq!(ask("gone", "").await, "fail: 9 is above 5");
    assert_eq!(ask("gone", ", stale_after: 4m").await, "fail: 9 is above 5");
    let one = ask("queue", recent).await;
    assert_eq!(
        one,
        "pass: 1 is not above 5; 1 of 2 series have no sample newer than 10s"
    );
    assert_eq!(ask("max by (shard) (queue)", recent).await, one);
    assert_eq!(
        ask("max(queue{shard=\"b\"}) or vector(9)", recent).await,
        "pass: 1 is not above 5"
    );

    // A metric that never existed is not an old sample.
    assert_eq!(
        ask("sum(absent_metric) or vector(0)", recent).await,
        "pass: 0 is not above 5"
    );
    assert_eq!(
        ask("absent_metric", &format!("{recent}, no_data: fail")).await,
        "fail: the query has no result"
    );

    // A stage can wait for a query, as an alert does.
    let wait = async |query: &str| {
        let until = Until::Prometheus {
            url: format!("http://127.0.0.1:{port}"),
            query: query.to_owned(),
        };
        let op = Op::Wait(WaitOp {
            until,
            holds: None,
            interval: TIMEOUT,
            consecutive: 1,
            step: false,
        });
        let call = Call {
            execution: ExecutionId("move-7-abcd".to_owned()),
            stage: "watch".to_owned(),
            attempt: 1,
            act: Act::Apply,
            token: Token { epoch: 1, index: 1 },
            op,
            timeout: Duration::from_secs(2),
            began: None,
            approved: false,
            asked: String::new(),
            hazards: None,
        };
        let outcome = Agents::new(Net::new()).perform(&call).await;
        format!(
            "{}: {}",
            outcome.kind_and_text().0,
            outcome.kind_and_text().1
        )
    };

    assert_eq!(
        wait("queue{shard=\"b\"} < 5").await,
        "applied: `queue{shard=\"b\"} < 5` has a result"
    );
    assert!(
        wait("queue{shard=\"b\"} > 5")
            .await
            .ends_with("> 5` has no result")
    );
    assert!(wait("queue{").await.contains("Prometheus refuses"));
}

#[tokio::test]
async fn a_real_prometheus_is_queried_over_tls_with_a_password() {
    let prometheus = find("prometheus", "prometheus", &[]);
    let scratch = Scratch::new("prometheus");
    let at = |name: &str| scratch.path().join(name);
    let port = ports::free();
    certificates(scratch.path());
    std::fs::write(at("password"), PASSWORD).unwrap();
    std::fs::write(at("wrong"), "guess").unwrap();
    std::fs::write(
        at("web.yml"),
        format!(
            "tls_server_config: {{cert_file: server.pem, key_file: server.key, client_auth_type: \
             RequireAndVerifyClientCert, client_ca_file: ca.pem}}\n\
             basic_auth_users: {{probe: \"{HASH}\"}}\n"
        ),
    )
    .unwrap();
    std::fs::write(
        at("prometheus.yml"),
        format!(
            "global: {{scrape_interval: 1s}}\nscrape_configs:\n  - job_name: itself\n    \
             scheme: https\n    \
             tls_config: {{insecure_skip_verify: true, cert_file: client.pem, key_file: \
             client.key}}\n    basic_auth: {{username: probe, password: {PASSWORD}}}\n    \
             static_configs: [{{targets: [\"127.0.0.1:{port}\"]}}]\n  - job_name: gone\n    \
             static_configs: [{{targets: [\"127.0.0.1:{}\"]}}]\n",
            ports::free()
        ),
    )
    .unwrap();
    let mut command = std::process::Command::new(prometheus);
    command
        .arg(format!("--config.file={}", at("prometheus.yml").display()))
        .arg(format!("--storage.tsdb.path={}", at("data").display()))
        .arg(format!("--web.config.file={}", at("web.yml").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = Program::start(&mut command, "prometheus", &at("prometheus.log"));

    let basic = format!(
        "basic: {{user: probe, password: {{file: {}}}}}",
        at("password").display()
    );
    let ask = async |more: &str| run(port, scratch.path(), &format!("{basic}\n{more}")).await;
    until_async(
        "both targets to be scraped",
        Duration::from_secs(60),
        async || matches!(ask("query: count(up)\nbelow: 2").await, Finding::Pass(_)),
    )
    .await;
    let description = |finding: &Finding| format!("{}: {}", finding.as_str(), finding.describe());

    let up = ask("query: 'up{job=\"itself\"}'\nbelow: 1").await;
    assert!(matches!(up, Finding::Pass(_)), "{up:?}");
    let any = ask("query: up\nbelow: 1").await;
    assert!(
        matches!(&any, Finding::Fail(why) if why.contains("1 of 2")),
        "{any:?}"
    );
    assert!(description(&any).contains("job=gone"), "{any:?}");
    let all = ask("query: up\nbelow: 1\nseries: all").await;
    assert!(matches!(all, Finding::Pass(_)), "{all:?}");

    // Values unrelated to quorum: load, lag, an error ratio.
    let rate = ask(
        "query: 'sum(rate(prometheus_http_requests_total[1m])) > bool 1e9'\nabove: 0\n\
         no_data: pass",
    )
    .await;
    assert!(matches!(rate, Finding::Pass(_)), "{rate:?}");
    let scalar = ask("query: scalar(sum(up))\nabove: 0.5").await;
    assert!(matches!(scalar, Finding::Fail(_)), "{scalar:?}");
    let none = ask("query: absent_metric\nabove: 1").await;
    assert!(matches!(none, Finding::Unknown(_)), "{none:?}");
    let none = ask("query: absent_metric\nabove: 1\nno_data: fail").await;
    assert!(matches!(none, Finding::Fail(_)), "{none:?}");
    let bad = ask("query: 'sum('\nabove: 1").await;
    assert!(
        matches!(&bad, Finding::Unknown(why) if why.contains(" 400")),
        "{bad:?}"
    );
    let range = ask("query: 'up[1m]'\nabove: 1").await;
    assert_eq!(
        description(&range),
        "unknown: the query gives ranges, not values"
    );

    // Refused credentials say nothing about the target, and neither does a Prometheus that is down.
    let wrong = format!(
        "basic: {{user: probe, password: {{file: {}}}}}",
        at("wrong").display()
    );
    let denied = run(
        port,
        scratch.path(),
        &format!("{wrong}\nquery: up\nbelow: 1"),
    )
    .await;
    assert!(
        matches!(&denied, Finding::Unknown(why) if why.contains(" 401")),
        "{denied:?}"
    );
    let nobody = run_as(
        port,
        scratch.path(),
        "",
        &format!("{basic}\nquery: up\nbelow: 1"),
    )
    .await;
    assert!(
        description(&nobody).contains("does not accept our certificate"),
        "{nobody:?}"
    );
    let gone = run(ports::free(), scratch.path(), "query: up\nbelow: 1").await;
    assert!(matches!(gone, Finding::Unknown(_)), "{gone:?}");
}
