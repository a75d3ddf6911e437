//! Durable dynamic updates per second and their latency, compared with BIND and Knot in the same
//! run.
//!
//! Each client sends signed updates over one TCP connection, and waits for each answer. An update
//! adds one address at a new name. All three servers have it on disk before they answer. The
//! servers take turns, in rounds of a few seconds.
//!
//! `cargo bench --bench updates -- [RECORDS …] [--unsigned | --signed]
//! [--cost]`; needs Debian's `bind9` and `knot`. `--cost` measures only Pointsman: the CPU time and
//! the bytes written for one update in zones of several shapes.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a bench prints what it measured"
)]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]

#[path = "../common/mod.rs"]
mod common;
mod server;
#[path = "../../tests/common/update.rs"]
mod update;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::{cpu_ns, median, pss};
use pointsman_wire::Rcode;
use server::{Product, Server, Shape, ZONE};
use update::Update;

const ROUNDS: usize = 5;
const ROUND: Duration = Duration::from_secs(2);

/// Makes the name of each update a new one.
static NEXT: AtomicU64 = AtomicU64::new(0);

fn main() {
    let has = |flag: &str| std::env::args().any(|argument| argument == flag);
    let sizes: Vec<usize> = std::env::args()
        .filter_map(|argument| argument.parse().ok())
        .collect();
    let sizes = if sizes.is_empty() {
        vec![10_000, 1_000_000]
    } else {
        sizes
    };
    let signings = [(false, "--signed"), (true, "--unsigned")]
        .into_iter()
        .filter(|(_, skipped_by)| !has(skipped_by));
    let signings: Vec<bool> = signings.map(|(signed, _)| signed).collect();
    if has("--cost") {
        costs(&sizes, &signings);
    } else {
        rates(&sizes, &signings);
    }
}

fn add(update: Update) -> Update {
    update.with(&format!(
        "u{} 60 A 192.0.2.1",
        NEXT.fetch_add(1, Ordering::Relaxed)
    ))
}

/// Lets clients send updates for one round. Returns the updates per second, and the latency of each
/// in seconds.
fn round(server: &Server, clients: usize) -> (f64, Vec<f64>) {
    let began = Instant::now();
    let client = || {
        let mut client = server.client();
        let mut latencies = Vec::new();
        while began.elapsed() < ROUND {
            let sent = Instant::now();
            assert_eq!(
                client.send(&add(Update::of(ZONE))),
                Rcode::NOERROR,
                "{:?}",
                server.product
            );
            latencies.push(sent.elapsed().as_secs_f64());
        }

        latencies
    };

    let latencies: Vec<f64> = std::thread::scope(|scope| {
        let clients: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
        clients
            .into_iter()
            .flat_map(|client| client.join().unwrap())
            .collect()
    });
    (
        latencies.len() as f64 / began.elapsed().as_secs_f64(),
        latencies,
    )
}

fn rates(sizes: &[usize], signings: &[bool]) {
    println!(
        "| records | signed | clients | Pointsman | BIND | Knot | Pointsman ÷ the faster |\n\
         |---|---|---|---|---|---|---|"
    );
    for (&records, &signed) in sizes
        .iter()
        .flat_map(|size| signings.iter().map(move |signed| (size, signed)))
    {
        let shape = Shape {
            records,
            zones: 1,
            signed,
        };
        let servers = [Product::Pointsman, Product::Bind, Product::Knot]
            .map(|product| Server::start(product, shape));
        for clients in [1, 16] {
            let rounds: Vec<_> = (0..ROUNDS)
                .map(|_| servers.each_ref().map(|server| round(server, clients)))
                .collect();
            let cells = [0, 1, 2].map(|nth| {
                let mut latencies: Vec<f64> = rounds
                    .iter()
                    .flat_map(|round| round[nth].1.iter().copied())
                    .collect();
                latencies.sort_by(f64::total_cmp);
                let [middle, slow] =
                    [50, 99].map(|percent| latencies[latencies.len() * percent / 100] * 1000.0);
                let (rate, _) = median(rounds.iter().map(|round| round[nth].0)).unwrap();
                format!("{rate:.0}/s, {middle:.1} ms, {slow:.1} ms")
            });
            let ratios = rounds
                .iter()
                .map(|[ours, bind, knot]| ours.0 / bind.0.max(knot.0));
            let (ratio, range) = median(ratios).unwrap();
            let cells = cells.join(" | ");
            let signed = if signed { "yes" } else { "no" };
            println!(
                "| {records} | {signed} | {clients} | {cells} | {ratio:.2} ({:.2}–{:.2}) |",
                range.start(),
                range.end()
            );
        }
    }

    println!(
        "\nUpdates per second (median of {ROUNDS} rounds), then the median and the 99th percentile \
         of the latency."
    );
}

fn costs(sizes: &[usize], signings: &[bool]) {
    println!(
        "| zone | signed | CPU per update | written per update | latency | memory |\n\
         |---|---|---|---|---|---|"
    );
    for &signed in signings {
        let in_files = sizes
            .iter()
            .map(|&records| (format!("{records} records in its file"), records, 1, 0));
        let updated = sizes
            .iter()
            .map(|&records| (format!("{records} updated records"), 0, 1, records));
        for (label, records, zones, updated) in
            in_files
                .chain(updated)
                .chain([("one of 2000 zones".to_owned(), 5, 2000, 0)])
        {
            let server = Server::start(
                Product::Pointsman,
                Shape {
                    records,
                    zones,
                    signed,
                },
            );
            let mut client = server.client();
            for _ in 0..updated / 1000 {
                assert_eq!(
                    client.send(&(0..1000).fold(Update::of(ZONE), |update, _| add(update))),
                    Rcode::NOERROR
                );
            }

            let rounds = (0..3).map(|_| {
                let cpu = cpu_ns(&[server.pid()]);
                let written = server.written();
                let (rate, latencies) = round(&server, 1);
                let each = |total: u64| total as f64 / latencies.len() as f64;
                [
                    each(cpu_ns(&[server.pid()]).saturating_sub(cpu)) / 1e3,
                    each(server.written() - written) / 1e3,
                    1e3 / rate,
                ]
            });
            let rounds: Vec<[f64; 3]> = rounds.collect();
            let [cpu, written, latency] =
                [0, 1, 2].map(|nth| median(rounds.iter().map(|round| round[nth])).unwrap().0);
            let memory = pss(&[server.pid()]) / 1_000_000;
            let signed = if signed { "yes" } else { "no" };
            println!(
                "| {label} | {signed} | {cpu:.0} µs | {written:.0} kB | {latency:.2} ms | {memory} \
                 MB |"
            );
        }
    }
}
