//! Compares Pointsman with other DNS servers in one run: gdnsd, Knot, NSD, PowerDNS and BIND from
//! Debian's packages, and a bare recvmmsg/sendmmsg echo, which is the upper limit for a server that
//! sends one datagram per reply through sockets.
//!
//! Each server runs in processes of its own, pinned to the first core, with one UDP thread; the
//! client runs on the second core. All servers have the same names from the same zone text. In each
//! round every server has its turn, in an order that changes from round to round, so that other
//! load on the machine affects all of them.
//!
//! | part | measures |
//! |---|---|
//! | `zone` | 1000 names with one address each, by dnsperf |
//! | `weighted` | a weighted choice between two addresses, by dnsperf; Pointsman, gdnsd and the echo |
//! | `dynamic` | a weighted choice within the country of the client subnet in each query, by dnsperf; not all servers |
//! | `signed` | the same for a signed zone, with and without DO, and for a dynamic name in one |
//! | `latency` | percentiles at a steady rate; for Pointsman, seconds with a new table and seconds without |
//! | `start` | 1 000 000 records: time from process start to the first answer, and memory |
//!
//! *Per CPU-second* is the number of answered queries divided by the CPU time that the scheduler
//! counted for all threads of the server, including time in the kernel. Ratios are formed within a
//! round; the interval is 95 % over rounds. Ratios to other servers above 1 are in Pointsman's
//! favour.
//!
//! By default the load is light: the client is the bottleneck and batches are small. To saturate
//! the servers, `--quota P` (requires root and a cgroup file system) limits them to P percent of
//! their core, or `--share` puts the client on the same core. Queries then queue up and batches
//! fill, if `--window N` allows enough queries in flight. `--flood` uses a client that never sleeps
//! instead of dnsperf, because waking a client costs a server more than everything else it does.
//!
//! The client uses one socket, as a forwarder does, which lets Pointsman send a full batch of
//! replies as one; with `--sockets N` dnsperf uses many, as resolvers do.
//!
//! `cargo bench --bench peers -- [PART…] [--rounds N] [--seconds S] [--quota P] [--share] [--window
//! N] [--sockets N] [--flood] [--rate N] [--only NAME,…] [--install]`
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

mod client;
#[path = "../common/mod.rs"]
mod common;
mod server;
mod zone;

use std::time::{Duration, Instant};

use client::{Latencies, Load, Pace, Queries};
use common::{
    Awake, CLIENT_CORE, Group, SERVER_CORE, cpu_ns, median, pin_to_client_core, pss, spread, stolen,
};
use server::{Kind, Server};

/// Number of names queried, of each kind.
const NAMES: usize = 1000;
/// Number of records in the zone for `start`.
const RECORDS: usize = 1_000_000;

struct Options {
    parts: Vec<String>,
    rounds: usize,
    pace: Pace,
    quota: Option<u32>,
    /// Queries per second for `latency`. The default is well below what the slowest server can
    /// answer.
    rate: u32,
    only: Option<Vec<String>>,
}

fn main() {
    let args: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| arg != "--bench")
        .collect();
    if args.first().is_some_and(|arg| arg == "--echo") {
        return server::echo();
    }
    if args.iter().any(|arg| arg == "--install") {
        server::install();
    }

    let after = |key: &str| args.iter().skip_while(|arg| *arg != key).nth(1);
    let number =
        |key: &str| after(key).map(|text| text.parse::<f64>().expect("options take numbers"));
    let named = |part: &&str| args.iter().any(|arg| arg == part);
    const PARTS: [&str; 6] = ["zone", "weighted", "dynamic", "signed", "latency", "start"];
    let mut parts: Vec<_> = PARTS.into_iter().filter(named).map(str::to_owned).collect();
    if parts.is_empty() {
        parts = PARTS.map(str::to_owned).to_vec();
    }

    let options = Options {
        parts,
        rounds: number("--rounds").map_or(10, |rounds| rounds as usize),
        pace: Pace {
            leg: Duration::from_secs_f64(number("--seconds").unwrap_or(1.5)),
            window: number("--window").map_or(100, |window| window as u32),
            sockets: number("--sockets").map_or(1, |sockets| sockets as u32),
            core: if args.iter().any(|arg| arg == "--share") {
                SERVER_CORE
            } else {
                CLIENT_CORE
            },
            flood: args.iter().any(|arg| arg == "--flood"),
        },
        quota: number("--quota").map(|quota| quota as u32),
        rate: number("--rate").map_or(20_000, |rate| rate as u32),
        only: after("--only").map(|names| names.split(',').map(str::to_owned).collect()),
    };
    if std::thread::available_parallelism().map_or(1, usize::from) < 2 {
        return println!("this takes two cores");
    }

    pin_to_client_core();
    for part in &options.parts {
        match part.as_str() {
            "zone" => rates("names of a zone", zone::Content::Plain, false, &options),
            "weighted" => rates(
                "dynamic names: weights",
                zone::Content::Weighted,
                false,
                &options,
            ),
            "dynamic" => rates(
                "dynamic names: country, weights, client subnet",
                zone::Content::Dynamic,
                false,
                &options,
            ),
            "signed" => signed(&options),
            "latency" => latency(&options),
            _ => start(&options),
        }
    }
}

/// Prepares the servers that can serve this content and are installed.
fn servers(content: zone::Content, names: usize, options: &Options) -> Vec<Server> {
    let wanted = |kind: &Kind| {
        kind.serves(content)
            && options
                .only
                .as_ref()
                .is_none_or(|only| only.iter().any(|name| name == kind.name()))
    };
    Kind::ALL
        .into_iter()
        .filter(wanted)
        .filter_map(|kind| Server::start(kind, content, names))
        .collect()
}

/// Applies `--quota`, if it is set, to the servers.
fn hold(servers: &[Server], options: &Options) -> Option<Group> {
    let group = options.quota.map(Group::new);
    for server in servers {
        group
            .iter()
            .for_each(|group| group.hold(&server.processes()));
    }
    group
}

fn held(options: &Options) -> String {
    options.quota.map_or("light".to_owned(), |quota| {
        format!("held to {quota} % of the core")
    })
}

/// Result of one server's turn.
#[derive(Clone, Copy)]
struct Leg {
    load: Load,
    /// CPU time of the server per query, in nanoseconds.
    cost: f64,
}

fn leg(server: &Server, queries: &Queries, options: &Options) -> Leg {
    let processes = server.processes();
    let before = cpu_ns(&processes);
    let load = client::ask_all(server.address, queries, options.pace);
    Leg {
        load,
        cost: (cpu_ns(&processes) - before) as f64 / load.answered as f64,
    }
}

fn rates(title: &str, content: zone::Content, dnssec_ok: bool, options: &Options) {
    let servers = servers(content, NAMES, options);
    let _group = hold(&servers, options);
    let queries = Queries::new(content, NAMES, dnssec_ok);
    let mut rounds = Vec::new();
    for round in 0..=options.rounds {
        let mut legs = vec![None; servers.len()];
        for nth in 0..servers.len() {
            let which = (nth + round) % servers.len();
            legs[which] = Some(leg(&servers[which], &queries, options));
        }

        // Drop the first round, which warms up the servers.
        if round > 0 {
            rounds.push(legs.into_iter().flatten().collect::<Vec<_>>());
        }
    }

    let mut held = held(options);
    if options.pace.core == SERVER_CORE {
        held = "client on the same core".to_owned();
    }

    if options.pace.flood {
        held += ", a client that never sleeps";
    } else if options.pace.sockets > 1 {
        held += &format!(", from {} sockets", options.pace.sockets);
    }

    println!(
        "\n## {title} ({held}; {} in flight; {} rounds of {:?})\n",
        options.pace.window, options.rounds, options.pace.leg
    );
    let position = |kind: Kind| servers.iter().position(|server| server.kind == kind);
    let ours = position(Kind::Pointsman);
    println!(
        "| server | k queries per CPU-second | k queries per second | lost | pointsman's ratio to \
         it |"
    );
    println!("|---|---|---|---|---|");
    for (which, server) in servers.iter().enumerate() {
        let of = |value: fn(&Leg) -> f64| spread(rounds.iter().map(|legs| value(&legs[which])));
        let (per_cpu, wide) = of(|leg| 1e6 / leg.cost);
        let (rate, _) = of(|leg| leg.load.answered as f64 / leg.load.seconds / 1e3);
        let lost: u64 = rounds.iter().map(|legs| legs[which].load.lost).sum();
        let ratio = ours.map_or("–".to_owned(), |ours| {
            let (ratio, wide) =
                spread(rounds.iter().map(|legs| legs[which].cost / legs[ours].cost));
            format!("{ratio:.3} ± {wide:.3}")
        });

        println!(
            "| {} | {per_cpu:.0} ± {wide:.0} | {rate:.0} | {lost} | {ratio} |",
            server.kind.name()
        );
    }
}

/// Compares signed with unsigned answers of the same server and zone.
fn signed(options: &Options) {
    for (title, content) in [
        ("signed names of a zone", zone::Content::Signed),
        ("signed dynamic names", zone::Content::SignedDynamic),
    ] {
        let servers = servers(content, NAMES, options);
        let queries = [true, false].map(|dnssec_ok| Queries::new(content, NAMES, dnssec_ok));
        println!(
            "\n## {title} ({} rounds of {:?})\n",
            options.rounds, options.pace.leg
        );
        println!(
            "| server | k signed answers per CPU-second | unsigned | ratio |\n|---|---|---|---|"
        );
        for server in &servers {
            assert!(
                client::is_signed(server.address, &queries[0]),
                "{} does not sign",
                server.kind.name()
            );
            let mut rounds = Vec::new();
            for round in 0..=options.rounds {
                let first = round & 1;
                let a = leg(server, &queries[first], options).cost;
                let b = leg(server, &queries[1 - first], options).cost;
                if round > 0 {
                    rounds.push(if first == 0 { (a, b) } else { (b, a) });
                }
            }

            let (signed, _) = spread(rounds.iter().map(|(signed, _)| 1e6 / signed));
            let (unsigned, _) = spread(rounds.iter().map(|(_, unsigned)| 1e6 / unsigned));
            let (ratio, interval) =
                spread(rounds.iter().map(|(signed, unsigned)| unsigned / signed));
            println!(
                "| {} | {signed:.0} | {unsigned:.0} | {ratio:.3} ± {interval:.3} |",
                server.kind.name()
            );
        }
    }
}

/// Measures response time percentiles at a steady rate that every server can bear. For Pointsman it
/// also compares seconds in which a new table is published with seconds without, in turn, so that
/// other load on the machine affects both alike.
fn latency(options: &Options) {
    let per_second = options.rate;
    let seconds = (options.pace.leg * 2).as_secs_f64().ceil() as u32;
    let mut servers = servers(zone::Content::Dynamic, NAMES, options);
    let _group = hold(&servers, options);
    let queries = Queries::new(zone::Content::Dynamic, NAMES, false);
    let _awake = Awake::keep();
    println!(
        "\n## latency at {per_second} queries per second (microseconds; {}; {} rounds of {seconds} \
         s)\n",
        held(options),
        options.rounds
    );
    println!("| server | p50 | p99 | p99.9 | lost | its p50 to pointsman's | p99 | p99.9 |");
    println!("|---|---|---|---|---|---|---|---|");
    let mut seen: Vec<Vec<Latencies>> = servers.iter().map(|_| Vec::new()).collect();
    let mut swapping = Vec::new();
    let mut ratios = Vec::new();
    let mut pairs = 0;
    for round in 0..=options.rounds {
        for nth in 0..servers.len() {
            let which = (nth + round) % servers.len();
            let server = &mut servers[which];
            let address = server.address;
            let of_round;
            if server.kind == Kind::Pointsman {
                // Swap the odd and even seconds from round to round, so that no periodic load on
                // the machine favours either.
                let is_busy = |second: u32| (second as usize + round) % 2 == 1;
                let mut turn = 0;
                let mut marks = vec![stolen()];
                let all = client::steady(address, &queries, per_second, seconds * 2, |second| {
                    marks.push(stolen());
                    if is_busy(second) {
                        turn += 1;
                        server.swap_tables(turn);
                    }
                });
                let of = |busy| {
                    let seconds = (0..)
                        .zip(&all)
                        .filter(|(second, _)| is_busy(*second) == busy);
                    Latencies::together(seconds.map(|(_, latencies)| latencies))
                };
                of_round = of(false);
                if round > 0 {
                    swapping.push(of(true));

                    // Stolen time from the middle of the second before each pair to the middle of
                    // the second after it.
                    marks.push(stolen());
                    let windows = marks.windows(4).step_by(2);
                    for (pair, mark) in all.as_chunks::<2>().0.iter().zip(windows) {
                        pairs += 1;
                        let [first, second] = [&pair[0], &pair[1]].map(|of| of.percentile(0.999));
                        if mark[0] == mark[3] {
                            ratios.push(if is_busy(0) {
                                first / second
                            } else {
                                second / first
                            });
                        }
                    }
                }
            } else {
                let all = client::steady(address, &queries, per_second, seconds, |_| {});
                of_round = Latencies::together(&all);
            }

            if round > 0 {
                seen[which].push(of_round);
            }
        }
    }

    let ours = servers
        .iter()
        .position(|server| server.kind == Kind::Pointsman)
        .map(|ours| &seen[ours]);
    let row = |name: &str, of: &[Latencies]| {
        const SHARES: [f64; 3] = [0.5, 0.99, 0.999];
        let all = Latencies::together(of);
        let [a, b, c] = SHARES.map(|share| all.percentile(share));

        // Use medians: with few rounds, one in which the machine was busy would dominate a mean.
        let [d, e, f] = SHARES.map(|share| {
            let rounds = of.iter().zip(ours.into_iter().flatten());
            let ratios = rounds.map(|(its, ours)| its.percentile(share) / ours.percentile(share));
            median(ratios).map_or("–".to_owned(), |(ratio, within)| {
                format!("{ratio:.2} ({:.2} to {:.2})", within.start(), within.end())
            })
        });
        println!(
            "| {name} | {a:.0} | {b:.0} | {c:.0} | {} | {d} | {e} | {f} |",
            all.lost
        );
    };

    for (server, of) in servers.iter().zip(&seen) {
        row(server.kind.name(), of);
    }

    if !swapping.is_empty() {
        row("pointsman, seconds with a new table", &swapping);
        let whole = ratios.len();
        println!("\n{whole} of {pairs} pairs of seconds had the machine to themselves");
        if let Some((ratio, within)) = median(ratios) {
            println!(
                "p99.9 of the second with a new table over that of its neighbour without: \
                 {ratio:.3} ({:.3} to {:.3}; median)",
                within.start(),
                within.end()
            );
        }
    }
}

/// Loads a big zone: measures the time to the first answer, and the memory.
fn start(options: &Options) {
    println!(
        "\n## a zone of {RECORDS} A records ({} rounds)\n",
        options.rounds
    );
    println!(
        "| server | start to first answer | memory (PSS) | its time to pointsman's | its memory |"
    );
    println!("|---|---|---|---|---|");
    let content = zone::Content::Plain;
    let wanted = |kind: &Kind| {
        *kind != Kind::Echo
            && options
                .only
                .as_ref()
                .is_none_or(|only| only.iter().any(|name| name == kind.name()))
    };

    let kinds: Vec<_> = Kind::ALL.into_iter().filter(wanted).collect();
    let mut seen = vec![Vec::new(); kinds.len()];
    for round in 0..options.rounds {
        for nth in 0..kinds.len() {
            let which = (nth + round) % kinds.len();
            let Some(place) = server::Place::prepare(kinds[which], content, RECORDS) else {
                continue;
            };

            let began = Instant::now();
            let Some(server) = place.start() else {
                continue;
            };

            let first = began.elapsed();
            std::thread::sleep(Duration::from_secs(1));
            seen[which].push((first.as_secs_f64(), pss(&server.processes()) as f64 / 1e6));
        }
    }

    // A server that does not start in the first round does not start in any.
    let ours = kinds
        .iter()
        .position(|kind| *kind == Kind::Pointsman)
        .map(|ours| &seen[ours]);
    for (kind, of) in kinds.iter().zip(&seen).filter(|(_, of)| !of.is_empty()) {
        let (first, spread_of) = spread(of.iter().map(|(first, _)| *first));
        let (memory, _) = spread(of.iter().map(|(_, memory)| *memory));
        let ratio = |value: fn(&(f64, f64)) -> f64| {
            ours.map_or("–".to_owned(), |ours| {
                let (ratio, wide) = spread(
                    of.iter()
                        .zip(ours)
                        .map(|(its, ours)| value(its) / value(ours)),
                );
                format!("{ratio:.2} ± {wide:.2}")
            })
        };

        let [time, space] = [ratio(|seen| seen.0), ratio(|seen| seen.1)];
        println!(
            "| {} | {first:.2} ± {spread_of:.2} s | {memory:.0} MB | {time} | {space} |",
            kind.name()
        );
    }
}
