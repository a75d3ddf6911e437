//! Flips and probes while nothing that clients need has failed: Pointsman with its defaults, next
//! to a baseline.
//!
//! Both daemons check the same servers at the same time, in network namespaces (which require
//! root). The baseline has `hold_connection: false`, or is another release if `--baseline` names
//! its program.
//!
//! `cargo bench --bench false_flips -- [--seconds N] [--baseline PROGRAM]`
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]
#![allow(dead_code, reason = "the servers are those of the tests")]

#[path = "../tests/common/mod.rs"]
mod common;

use std::fmt::Write as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use common::daemon::{BINARY, Daemon, complete, with_system_resolver};
use common::etcd::Etcd;
use common::net::Net;
use common::web_server::WebServer;
use common::{now, until};

/// Hosts: the daemons', then one for each scenario, then the members of etcd.
const SITE: usize = 0;
const RELOADED: usize = 1;
const ROLLED: [usize; 2] = [2, 3];
const LOSSY: usize = 4;
const IDLE: usize = 5;
const MEMBERS: [usize; 3] = [6, 7, 8];
/// Regions per scenario with web servers; each has a port of its own.
const REGIONS: u16 = 100;

fn main() {
    let option = |name: &str| std::env::args().skip_while(|arg| arg != name).nth(1);
    let seconds =
        option("--seconds").map_or(300, |text| text.parse().expect("--seconds takes a number"));
    let net = Net::start(MEMBERS[2] + 1);
    let listeners: Vec<(u16, &str)> = (0..REGIONS).map(|n| (8000 + n, "")).collect();
    let web = |host, more| WebServer::start(&net.host(host), &listeners, more);
    let reloaded = web(RELOADED, "");
    let mut rolled = ROLLED.map(|host| web(host, ""));
    let lossy = web(LOSSY, "");
    let idle = web(IDLE, "keepalive_timeout 2s;");
    let mut etcd = Etcd::start_on(&MEMBERS.map(|host| net.host(host)));

    let baseline = option("--baseline");
    let defaults = if baseline.is_some() {
        ""
    } else {
        "defaults: {check: {hold_connection: false}}\n"
    };
    let daemons = [
        ("current", BINARY, ""),
        ("baseline", baseline.as_deref().unwrap_or(BINARY), defaults),
    ];
    let daemons = daemons.map(|(name, program, defaults)| {
        let mut daemon = Daemon::prepare(name);
        daemon.write(
            "pointsman.yaml",
            &complete(&format!("{defaults}{}", configuration(&net, &etcd, name))),
        );
        let text = with_system_resolver(&std::fs::read_to_string(daemon.config()).unwrap());
        std::fs::write(daemon.config(), text).unwrap();
        daemon.start_by(net.on(SITE, program));
        until("etcd to be healthy", Duration::from_secs(60), || {
            daemon.health("elections0") == "healthy"
        });
        (name, daemon)
    });
    sleep(Duration::from_secs(10));
    let counted = [&reloaded, &lossy, &idle];
    let before = daemons
        .each_ref()
        .map(|(name, _)| counted.map(|server| server.requests(name)));

    net.lose_packets(LOSSY, 0.05);
    let end = now() + Duration::from_secs(seconds);
    std::thread::scope(|scope| {
        scope.spawn(|| repeat(end, 7.0, || reloaded.reload()));
        scope.spawn(|| repeat(end, 20.0, || rolled.iter_mut().for_each(restart)));
        repeat(end, 20.0, || {
            let leader = etcd.leader();
            etcd.kill(leader);
            sleep(Duration::from_secs(3));
            etcd.start_member(leader);
            etcd.wait_for_leader();
        });
    });

    println!(
        "\n| scenario | false flips | of the baseline | requests ÷ the baseline's |\n\
         |---|---|---|---|"
    );
    for (scenario, description, server) in [
        ("reloads", "nginx is reloaded every 7 s", Some(0)),
        ("restarts", "two servers restart in turn every 20 s", None),
        ("loss", "5 % of the packets are lost each way", Some(1)),
        (
            "idle",
            "the server closes idle connections after 2 s",
            Some(2),
        ),
        ("elections", "etcd's leader is killed every 20 s", None),
    ] {
        let [flips, baseline] = daemons
            .each_ref()
            .map(|(_, daemon)| false_flips(daemon, scenario));
        let ratio = server.map_or(String::new(), |n| {
            let requests =
                |daemon: usize| (counted[n].requests(daemons[daemon].0) - before[daemon][n]) as f64;
            format!("{:.2}", requests(0) / requests(1))
        });
        println!("| {description} | {flips} | {baseline} | {ratio} |");
    }

    println!("\n{REGIONS} regions per scenario (etcd: one), {seconds} s.");
}

/// Acts at random times, with a mean gap of `every` seconds.
fn repeat(end: Instant, every: f64, mut act: impl FnMut()) {
    while now() < end {
        let next = now() + Duration::from_secs_f64(every * (0.5 + fastrand::f64()));
        act();
        sleep(next.min(end).saturating_duration_since(now()));
    }
}

/// Restarts a server with 1 to 3 s of downtime. The next one may stop as soon as this one listens.
fn restart(server: &mut WebServer) {
    server.stop();
    sleep(Duration::from_millis(fastrand::u64(1000..3000)));
    server.start_again();
}

fn configuration(net: &Net, etcd: &Etcd, agent: &str) -> String {
    let mut text = format!(
        "clusters: {{store: {{etcd: {{inside: {{elections0: {:?}}}}}}}}}\nregions:\n  \
         elections0: {{layers: {{quorum: [store]}}}}\n",
        etcd.urls()
    );
    for n in 0..REGIONS {
        let check = |host| {
            format!(
                "{{http: {{url: \"http://{}:{}/\", headers: {{user-agent: {agent}}}}}}}",
                net.address(host),
                8000 + n
            )
        };
        for (scenario, layer) in [
            ("reloads", format!("[{}]", check(RELOADED))),
            (
                "restarts",
                format!("{{any: [{}]}}", ROLLED.map(check).join(", ")),
            ),
            ("loss", format!("[{}]", check(LOSSY))),
            ("idle", format!("[{}]", check(IDLE))),
        ] {
            let _ = writeln!(text, "  {scenario}{n}: {{layers: {{service: {layer}}}}}");
        }
    }

    text
}

/// How often regions of a scenario were taken out of the answers.
fn false_flips(daemon: &Daemon, scenario: &str) -> f64 {
    let metrics = daemon.metrics();
    let prefix = format!("pointsman_flips_total{{region=\"{scenario}");
    let is_loss =
        |line: &&str| line.contains("to=\"unreachable\"") || line.contains("to=\"no_quorum\"");
    let lines = metrics
        .lines()
        .filter(|line| line.starts_with(&prefix))
        .filter(is_loss);
    lines.fold(0.0, |sum, line| {
        sum + line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()
    })
}
