//! CPU time and memory of checks: 30 000 TCP checks every ten seconds, and HTTP checks with a new
//! connection each, compared with gdnsd's `http_status`.
//!
//! The daemon is pinned to the first core and its target to the second. The target is one listener
//! that all addresses of 127.0.0.0/8 lead to, so that each check has an address of its own. CPU
//! time is what the scheduler counted for the daemon's threads, including time in the kernel;
//! memory is the proportional set size.
//!
//! `cargo bench --bench checks -- [tcp] [pools] [http] [--rounds N] [--seconds S] [--install]`
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

mod checker;
#[path = "../common/mod.rs"]
mod common;
mod target;

use checker::{Checker, GDNSD, HTTP_CHECKS, HTTP_INTERVAL, TCP_CHECKS, TCP_INTERVAL};
use common::{cpu_ns, pin_to_client_core, pss, spread};
use target::{SILENT, Target};

const BINARY: &str = env!("CARGO_BIN_EXE_pointsman");

fn main() {
    let args: Vec<_> = std::env::args().collect();
    if args.iter().any(|arg| arg == "--target") {
        return target::serve();
    }

    let named = |name: &str| args.iter().any(|arg| arg == name);
    if named("--install") {
        let installed = Command::new("apt-get")
            .args(["install", "-y", "-q", "gdnsd"])
            .status();
        assert!(
            installed.is_ok_and(|status| status.success()),
            "gdnsd cannot be installed"
        );
    }

    let after = |key: &str| args.iter().skip_while(|arg| *arg != key).nth(1);
    let number =
        |key: &str| after(key).map(|text| text.parse::<f64>().expect("options take numbers"));
    let rounds = number("--rounds").map_or(10, |rounds| rounds as usize);
    let leg = Duration::from_secs_f64(number("--seconds").unwrap_or(4.0));
    pin_to_client_core();
    let target = Target::start();
    let all = !["tcp", "pools", "http"].into_iter().any(named);
    if named("tcp") || all {
        tcp(
            &target,
            Checker::tcp(BINARY, target.port),
            "regions",
            rounds.min(3),
        );
    }

    if named("pools") || all {
        tcp(
            &target,
            Checker::pools(BINARY, target.port),
            "pools of 30",
            rounds.min(3),
        );
    }

    if named("http") || all {
        http(&target, rounds, leg);
    }
}

fn tcp(target: &Target, checker: Checker, owners: &str, rounds: usize) {
    let interval = Duration::from_secs(TCP_INTERVAL.into());

    // Wait out the first round, in which all checks begin at once and reach their first verdicts.
    std::thread::sleep(interval * 2);
    let mut shares = Vec::new();
    let mut made = Vec::new();
    for _ in 0..rounds {
        let before = (cpu_ns(&checker.processes()), target.counts()[SILENT]);
        std::thread::sleep(interval);
        shares.push(
            (cpu_ns(&checker.processes()) - before.0) as f64 / interval.as_nanos() as f64 * 100.0,
        );
        made.push((target.counts()[SILENT] - before.1) as f64);
    }

    let (share, wide) = spread(shares);
    let (made, _) = spread(made);
    let memory = pss(&checker.processes()) as f64 / 1e6;
    println!("\n## {TCP_CHECKS} TCP checks in {owners} every {interval:?} ({rounds} rounds)\n");
    println!(
        "{share:.1} ± {wide:.1} % of a core, {memory:.0} MB, {made:.0} connections in each round"
    );

    // The accept backlog takes a while to fill; after that no connection is answered.
    target.signal(Signal::STOP);
    let shares: Vec<f64> = (0..4)
        .map(|_| {
            let before = cpu_ns(&checker.processes());
            std::thread::sleep(interval);
            (cpu_ns(&checker.processes()) - before) as f64 / interval.as_nanos() as f64 * 100.0
        })
        .collect();
    target.signal(Signal::CONT);
    let shares: Vec<String> = shares.iter().map(|share| format!("{share:.0} %")).collect();
    println!(
        "While all of them fall silent, {interval:?} each: {}",
        shares.join(", ")
    );
}

fn http(target: &Target, rounds: usize, leg: Duration) {
    let port = target.port;
    let ours = Checker::http(BINARY, port);
    let theirs = Path::new(GDNSD).exists().then(|| Checker::gdnsd(port));
    std::thread::sleep(Duration::from_secs(10));
    let checkers: Vec<_> = [Some(&ours), theirs.as_ref()]
        .into_iter()
        .flatten()
        .collect();
    let mut rounds_of = vec![Vec::new(); checkers.len()];
    for _ in 0..rounds {
        // All servers at the same time, so that disturbances by the target and the machine affect
        // all of them.
        let spent = || {
            checkers
                .iter()
                .map(|checker| cpu_ns(&checker.processes()))
                .collect::<Vec<_>>()
        };
        let cpu = spent();
        let made = target.counts();
        std::thread::sleep(leg);
        let cpu_after = spent();
        let made_after = target.counts();
        for (which, costs) in rounds_of.iter_mut().enumerate() {
            let checks = (made_after[which] - made[which]) as f64;
            costs.push((
                (cpu_after[which] - cpu[which]) as f64 / checks / 1e3,
                checks / leg.as_secs_f64(),
            ));
        }
    }

    println!(
        "\n## {HTTP_CHECKS} HTTP checks every {HTTP_INTERVAL} s ({rounds} rounds of {leg:?})\n"
    );
    println!(
        "| who checks | µs of CPU per check | checks per second | pointsman's ratio to it |\n\
         |---|---|---|---|"
    );
    for (name, costs) in ["pointsman", "gdnsd"].iter().zip(&rounds_of) {
        let (cost, wide) = spread(costs.iter().map(|(cost, _)| *cost));
        let (rate, _) = spread(costs.iter().map(|(_, rate)| *rate));
        let (ratio, ratio_wide) = spread(
            rounds_of[0]
                .iter()
                .zip(costs)
                .map(|((ours, _), (other, _))| ours / other),
        );
        println!("| {name} | {cost:.1} ± {wide:.1} | {rate:.0} | {ratio:.3} ± {ratio_wide:.3} |");
    }

    println!("\n{}", ours.end_of_log());
}
