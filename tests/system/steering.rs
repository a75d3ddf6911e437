//! Spill and the floor with the shipped daemon, nginx, HAProxy, Unbound and Prometheus.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use pointsman_base::Prefix;
use pointsman_table::rank_of;
use serde_json::Value;

use crate::common::daemon::{Daemon, complete};
use crate::common::servers::Server;
use crate::common::unbound::Unbound;
use crate::common::{Program, Scratch, client, find, http, ports, until};

const PATIENCE: Duration = Duration::from_secs(60);
const NAME: &str = "shop.gtm.example.com";
const REGIONS: [&str; 3] = ["a", "b", "c"];

/// The nginx of a region. It logs the requests for `/`, and a file sets the status of `/healthz`.
struct Web {
    address: SocketAddr,
    program: Program,
    scratch: Scratch,
}

impl Web {
    fn start(host: u8, port: u16) -> Self {
        let binary = find("nginx", "nginx", &["/usr/sbin"]);
        let scratch = Scratch::new("steering-nginx");
        let at = scratch.path().display();
        let address = SocketAddr::from(([127, 0, 0, host], port));
        let config = format!(
            "daemon off; master_process off; pid {at}/pid; error_log {at}/errors; events {{}}
             http {{
               client_body_temp_path {at}/t1; proxy_temp_path {at}/t2; fastcgi_temp_path {at}/t3;
               uwsgi_temp_path {at}/t4; scgi_temp_path {at}/t5; log_format dot .; access_log off;
               server {{
                 listen {address};
                 location = / {{ access_log {at}/requests dot; return 200; }}
                 location = /healthz {{ if (-f {at}/500) {{ return 500; }} if (-f {at}/502) {{ return 502; }} return 200; }}
               }}
             }}"
        );
        let file = scratch.path().join("nginx.conf");
        std::fs::write(&file, config).unwrap();
        let program = Program::start(
            Command::new(binary).arg("-c").arg(file),
            "nginx",
            &scratch.path().join("output"),
        );
        until("nginx", PATIENCE, || TcpStream::connect(address).is_ok());
        Self {
            address,
            program,
            scratch,
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }
}

fn webs() -> Vec<Web> {
    let port = ports::free();
    (1..=3).map(|host| Web::start(host, port)).collect()
}

/// `region`: the keys of a region besides `layers`.
fn start(name: &str, webs: &[Web], region: impl Fn(&str) -> String, service: &str) -> Daemon {
    start_with(
        name,
        webs.iter().map(|web| check(web.address, "")).collect(),
        region,
        service,
    )
}

fn check(address: SocketAddr, keys: &str) -> String {
    format!("{{http: {{url: 'http://{address}/healthz', {keys}}}}}")
}

fn start_with(
    name: &str,
    checks: Vec<String>,
    region: impl Fn(&str) -> String,
    service: &str,
) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    let dns = ports::free_for_both();
    let http = SocketAddr::from(([127, 0, 0, 1], ports::free()));
    daemon.http = Some(http);
    let regions = REGIONS.iter().zip(checks);
    let regions = regions.map(|(name, check)| {
        format!(
            "  {name}: {{layers: {{service: [{check}]}}, {}}}\n",
            region(name)
        )
    });
    let text = format!(
        "mode: answer
listen: {{dns: ['127.0.0.1:{dns}'], http: '{http}', control: control.sock}}
defaults: {{check: {{interval: 1s, timeout: 1s, rise: 1}}}}
regions:
{}services:
  shop: {{names: [{NAME}], ttl: {{min: 1s, max: 1s}}, answers: {{a: 127.0.0.1, b: 127.0.0.2, c: 127.0.0.3}}, {service}}}
",
        regions.collect::<String>()
    );
    daemon.write("pointsman.yaml", &complete(&text));
    daemon.start();
    until("health", PATIENCE, || {
        REGIONS
            .iter()
            .all(|region| daemon.health(region) == "healthy")
    });
    daemon
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(
        text.split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .contains(part),
        "`{part}` is missing in:\n{text}"
    );
}

#[test]
fn the_floor_readmits_a_region_only_while_its_application_replies() {
    let mut webs = webs();
    let daemon = start(
        "floor",
        &webs,
        |_| String::new(),
        "policy: {all: [a, b, c]}, serve_at_least: 100%",
    );
    std::fs::write(webs[0].file("500"), "").unwrap();
    std::fs::write(webs[1].file("502"), "").unwrap();
    until("the failures", PATIENCE, || {
        ["a", "b"]
            .iter()
            .all(|region| daemon.health(region) == "unreachable")
    });
    until(
        "the region with status 500 to be answered",
        PATIENCE,
        || hosts(&daemon) == "13",
    );
    assert_eq!(
        daemon.metric("pointsman_region_readmitted_services{region=\"a\"}"),
        Some(1.0)
    );
    assert_has(&daemon.cli(&["status"]).out, "a: re-admitted in 1 service");
    assert_has(
        &daemon.cli(&["explain", NAME]).out,
        "only 33 % of the service is in healthy regions",
    );
    webs[0].program.kill();
    until("the region that refuses to be withdrawn", PATIENCE, || {
        hosts(&daemon) == "3"
    });
}

/// HAProxy in front of a region's web server.
struct Proxy {
    address: SocketAddr,
    program: Program,
}

impl Proxy {
    fn start(web: &Web, port: u16) -> Self {
        let address = SocketAddr::new(web.address.ip(), port);
        let config = format!(
            "global\n maxconn 100\ndefaults\n mode http\n retries 0\n timeout connect 5s\n \
             timeout client 60s\n \
             timeout server 60s\nlisten web\n bind {address}\n server app {}\n",
            web.address
        );
        std::fs::write(web.file("haproxy.cfg"), config).unwrap();
        let mut command = Command::new(find("haproxy", "haproxy", &["/usr/sbin"]));
        command.args(["-db", "-f"]).arg(web.file("haproxy.cfg"));
        let program = Program::start(&mut command, "haproxy", &web.file("haproxy.log"));
        until("HAProxy", PATIENCE, || TcpStream::connect(address).is_ok());
        Self { address, program }
    }
}

fn proxies(webs: &[Web]) -> Vec<Proxy> {
    let port = ports::free();
    webs.iter().map(|web| Proxy::start(web, port)).collect()
}

/// The last digits of the addresses in one answer.
fn hosts(daemon: &Daemon) -> String {
    let mut addresses = daemon.addresses(NAME);
    addresses.sort();
    addresses.iter().map(|address| &address[8..]).collect()
}

#[test]
fn a_rolling_restart_of_haproxy_is_forgiven_once() {
    let webs = webs();
    let mut proxies = proxies(&webs);
    let checks = proxies
        .iter()
        .map(|proxy| check(proxy.address, ""))
        .collect();
    let keys = "policy: {all: [a, b, c]}, failback: {auto: {after: 1h, over: 1h, forgive: 2m}}";
    let daemon = start_with("rolling", checks, |_| String::new(), keys);
    let mut restart = |at: usize, others: &str| {
        proxies[at].program.kill();
        until("the withdrawal", PATIENCE, || hosts(&daemon) == others);
        proxies[at] = Proxy::start(&webs[at], proxies[at].address.port());
        until("the recovery", PATIENCE, || {
            daemon.health(REGIONS[at]) == "healthy"
        });
        hosts(&daemon)
    };

    assert_eq!(
        [restart(0, "23"), restart(1, "13"), restart(2, "12")],
        ["123"; 3]
    );
    assert_eq!(restart(0, "23"), "23");
    assert_has(&daemon.cli(&["explain", NAME]).out, "a no waiting healthy");
}

#[test]
fn the_floor_tells_the_application_from_haproxy() {
    let mut webs = webs();
    let proxies = proxies(&webs);
    let marks = [
        "",
        "application: {header: 'Server: NGINX'}",
        "application: {status: [500-599], body: nginx}",
    ];
    let checks = proxies
        .iter()
        .zip(marks)
        .map(|(proxy, marks)| check(proxy.address, marks))
        .collect();
    let keys = "policy: {all: [a, b, c]}, serve_at_least: 100%, all_down: nodata";
    let daemon = start_with("application", checks, |_| String::new(), keys);
    assert_has(
        &daemon.cli(&["check"]).to_string(),
        "a dead application: a/service/http cannot tell",
    );
    for (web, status) in webs.iter().zip(["500", "502", "502"]) {
        std::fs::write(web.file(status), "").unwrap();
    }

    until("the failures", PATIENCE, || {
        REGIONS
            .iter()
            .all(|region| daemon.health(region) == "unreachable")
    });
    until("all regions to be re-admitted", PATIENCE, || {
        hosts(&daemon) == "123"
    });
    webs.iter_mut().for_each(|web| web.program.kill());
    until("HAProxy's replies", PATIENCE, || {
        REGIONS.iter().all(|region| {
            daemon.region(region)["why"]
                .as_str()
                .unwrap()
                .contains("503")
        })
    });
    assert_eq!(hosts(&daemon), "");
    assert_has(
        daemon.region("b")["why"].as_str().unwrap(),
        "does not match `application`",
    );
}

/// Ten caches with equally many clients put a load of 120 on region a, whose capacity is 100.
#[test]
fn clients_behind_real_caches_spill_until_the_load_fits() {
    let mut webs = webs();
    let prometheus = find("prometheus", "prometheus", &[]);
    let logs: Vec<PathBuf> = webs.iter().map(|web| web.file("requests")).collect();
    let export = move || {
        let count = |log: &PathBuf| std::fs::metadata(log).map_or(0, |it| it.len() / 2);
        let lines = REGIONS
            .iter()
            .zip(&logs)
            .map(|(region, log)| format!("requests{{region=\"{region}\"}} {}\n", count(log)));
        std::future::ready(lines.collect::<String>())
    };

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let exporter = runtime.block_on(Server::http(
        axum::Router::new().route("/metrics", axum::routing::get(export)),
    ));
    let scratch = Scratch::new("steering-prometheus");
    let port = ports::free();
    let at = |name: &str| scratch.path().join(name);
    let jobs = format!(
        "[{{job_name: web, static_configs: [{{targets: ['{}']}}]}}]",
        exporter.address
    );
    std::fs::write(
        at("config.yml"),
        format!("global: {{scrape_interval: 1s}}\nscrape_configs: {jobs}\n"),
    )
    .unwrap();
    let mut command = Command::new(prometheus);
    command
        .arg(format!("--config.file={}", at("config.yml").display()))
        .arg(format!("--storage.tsdb.path={}", at("data").display()))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let _prometheus = Program::start(&mut command, "prometheus", &at("log"));

    // The load is a share of all requests, so that it does not depend on the speed of this machine.
    let load = |region: &str| {
        let query = format!(
            "120 * sum(rate(requests{{region=\"{region}\"}}[10s])) / sum(rate(requests[10s]))"
        );
        format!(
            "capacity: 100, load: {{prometheus: {{url: 'http://127.0.0.1:{port}', query: \
             '{query}', interval: 2s}}}}"
        )
    };

    let mut daemon = start(
        "spill",
        &webs,
        load,
        "policy: {failover: [a, b, c]}, spill: true",
    );

    // The ranks of the caches are spread evenly.
    let source = |tenth: u16| {
        let mut networks =
            (1..=u16::MAX).map(|nth| Ipv4Addr::from_bits(0x7f00_0001 | u32::from(nth) << 8));
        networks
            .find(|address| {
                rank_of(&Prefix::host((*address).into())).abs_diff(tenth * 410 + 205) < 10
            })
            .unwrap()
    };

    let caches =
        (0..10).map(|tenth| Unbound::asking_from(source(tenth), "gtm.example.com", daemon.dns()));
    let caches = caches.collect::<Vec<Unbound>>();

    // One request for each cache. Returns the last digit of each address.
    let visit = |port: u16| {
        let each = caches.iter().map(|cache| {
            let address = client::addresses(cache.address, NAME)
                .pop()
                .unwrap_or_else(|| "127.0.0.9".to_owned());
            http::request(&format!("{address}:{port}"), "GET", "/", "", "");
            address.chars().last().unwrap()
        });
        each.collect::<String>()
    };

    let port = webs[0].address.port();
    let load_of_a = |daemon: &Daemon| {
        daemon.region("a")["load"]["value"]
            .as_f64()
            .unwrap_or(f64::NAN)
    };

    until("the overload", PATIENCE, || {
        visit(port) == "1111111111" && load_of_a(&daemon) > 115.0
    });
    let mut most = 0;
    until("the load to fit", 4 * PATIENCE, || {
        let places = visit(port);
        let moved = places.len() - places.trim_end_matches('2').len();
        assert!(
            places.contains('9') || (moved >= most && moved <= 4),
            "{places} after {most} had moved"
        );
        most = most.max(moved);
        load_of_a(&daemon) < 100.0
    });
    assert!(most >= 2 && daemon.health("a") == "healthy");
    assert_has(
        &daemon.cli(&["status"]).out,
        "IF LOST FORECAST LOAD AFTERWARDS a fits with spill b at 1",
    );
    assert_has(
        &daemon
            .cli(&["explain", NAME, "--client", &source(9).to_string()])
            .out,
        "to 4095 get b",
    );
    let predicted: Value = daemon.cli_json(&["what-if", "--lose", "a", "--live", "--load", "c=95"]);
    assert!(
        predicted["forecast"]["shortfall"].as_f64().unwrap() > 10.0,
        "{predicted}"
    );

    let keep = |daemon: &Daemon| {
        daemon
            .metric("pointsman_region_keep_ratio{region=\"a\"}")
            .unwrap()
    };
    let before = keep(&daemon);
    daemon.kill();
    daemon.start();
    assert!(keep(&daemon) <= before);
    until("the loads", PATIENCE, || {
        visit(port).ends_with("22") && load_of_a(&daemon) > 60.0
    });

    // Region b would get 120. The table that withdraws a already passes some of that on to c.
    webs[0].program.kill();
    until("the loss", PATIENCE, || daemon.health("a") == "unreachable");
    assert!(
        daemon
            .metric("pointsman_region_keep_ratio{region=\"b\"}")
            .unwrap()
            < 0.8
    );
    until("the clients to move", PATIENCE, || {
        let places = visit(port);
        places.starts_with("22222") && places.ends_with("33")
    });
}
