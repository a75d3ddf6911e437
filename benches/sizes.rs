//! How CPU time and memory grow with the configuration: each part at one size, and at ten times
//! that. Growth far above tenfold means that something goes through everything for each item.
//!
//! `cargo bench --bench sizes [-- PART…]`
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

const BINARY: &str = env!("CARGO_BIN_EXE_pointsman");
/// Clock tick of the times in /proc (proc_pid_stat(5)).
const TICK: Duration = Duration::from_millis(10);

/// A part of the configuration whose size varies.
struct Part {
    name: &'static str,
    /// The smaller of the two sizes.
    size: usize,
    /// Writes a configuration of this size, and its files.
    write: fn(&Path, usize),
    /// The command to measure: until it exits or, for a daemon, until it serves.
    command: &'static str,
}

const PARTS: [Part; 10] = [
    Part {
        name: "services",
        size: 1000,
        write: services,
        command: "check",
    },
    Part {
        name: "services with checks of their own",
        size: 1000,
        write: own_checks,
        command: "check",
    },
    Part {
        name: "regions of one service",
        size: 20,
        write: regions,
        command: "check",
    },
    Part {
        name: "workflows",
        size: 500,
        write: workflows,
        command: "check",
    },
    Part {
        name: "zones",
        size: 100,
        write: zones,
        command: "check",
    },
    Part {
        name: "records",
        size: 100_000,
        write: records,
        command: "check",
    },
    Part {
        name: "networks",
        size: 10_000,
        write: networks,
        command: "check",
    },
    Part {
        name: "prefixes in a latency map",
        size: 100_000,
        write: latency,
        command: "check",
    },
    Part {
        name: "changed services in five regions, compared",
        size: 1000,
        write: changed,
        command: "diff",
    },
    Part {
        name: "signed records, served",
        size: 10_000,
        write: signed,
        command: "serve",
    },
];

fn main() {
    let wanted: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| !arg.starts_with('-'))
        .collect();
    println!("| | | CPU | memory |\n|---|---|---|---|");
    for Part {
        name,
        size,
        write,
        command,
    } in PARTS
    {
        if !wanted.is_empty() && !wanted.iter().any(|part| name.starts_with(part.as_str())) {
            continue;
        }

        let [small, large] = [size, size * 10].map(|size| {
            let home = Home::new();
            write(&home.0, size);
            measure(&home.0, command)
        });
        let times = |small: f64, large: f64| large / small.max(0.001);
        println!(
            "| {name} | {size} → {} | {:.2} → {:.2} s (×{:.1}) | {:.0} → {:.0} MB (×{:.1}) |",
            size * 10,
            small.0,
            large.0,
            times(small.0, large.0),
            small.1,
            large.1,
            times(small.1, large.1),
        );
    }
}

/// A directory that is removed when this is dropped.
struct Home(PathBuf);

impl Home {
    fn new() -> Self {
        let path = std::env::temp_dir().join(format!("pointsman-sizes-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Runs a command; returns its CPU time in seconds and its peak memory in MB.
fn measure(home: &Path, command: &str) -> (f64, f64) {
    let log = home.join("log");
    let compared: &[&str] = if command == "diff" {
        &["pointsman.yaml", "new.yaml"]
    } else {
        &[]
    };
    let mut child = Command::new(BINARY)
        .args([command, "--config"])
        .arg(home.join("pointsman.yaml"))
        .args(compared.iter().map(|file| home.join(file)))
        .stdout(Stdio::null())
        .stderr(fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let mut ticks = 0;
    let mut memory = 0.0_f64;
    let of =
        |file: &str| fs::read_to_string(format!("/proc/{}/{file}", child.id())).unwrap_or_default();
    loop {
        if let Some(used) = used(&of("stat")).filter(|used| *used > 0) {
            ticks = used;
        }

        let status = of("status");
        let peak = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        memory = peak
            .and_then(|peak| peak.parse().ok())
            .unwrap_or(0.0_f64)
            .max(memory);
        let serves =
            command == "serve" && fs::read_to_string(&log).unwrap().contains("daemon.serving");

        // A zombie has released its memory, but its CPU time can still be read.
        if serves || status.contains("State:\tZ") {
            break;
        }

        sleep(Duration::from_millis(5));
    }

    let _ = child.kill();
    let _ = child.wait();
    let output = fs::read_to_string(&log).unwrap();
    assert!(!output.contains("error"), "{output}");
    (TICK.as_secs_f64() * ticks as f64, memory / 1000.0)
}

/// CPU time in user and kernel mode, in ticks (proc_pid_stat(5), fields 14 and 15).
fn used(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

// ── configurations ──

const ZONE: &str = "$TTL 300\n@ SOA ns h 1 1h 10m 2w 30\n@ NS ns\nns A 192.0.2.53\n";

fn configure(home: &Path, zones: &str, rest: &str) {
    let head = "version: 1\nmode: answer\nsite: {name: a}\n\
                listen: {dns: [\"127.0.0.1:0\"], control: control.sock}\n\
                store: {embedded: {path: state}}\n";
    fs::write(
        home.join("pointsman.yaml"),
        format!("{head}zones:\n{zones}{rest}"),
    )
    .unwrap();
    fs::write(home.join("x.zone"), ZONE).unwrap();
}

const X: &str = "  - {name: x.test, file: x.zone}\n";
const TWO: &str = "regions: {east: {}, west: {}}\n";

fn service(nth: usize, more: &str) -> String {
    format!(
        "  s{nth}: {{names: [s{nth}.x.test], policy: {{failover: [east, west]}}, answers: {{east: \
         [192.0.2.1], west: [192.0.2.2]}}{more}}}\n"
    )
}

fn services(home: &Path, size: usize) {
    let each: String = (0..size).map(|nth| service(nth, "")).collect();
    configure(home, X, &format!("{TWO}services:\n{each}"));
}

/// Two configurations in which every service has another order of regions.
fn changed(home: &Path, size: usize) {
    let config = |order: &str| {
        let answers = "a: 192.0.2.1, b: 192.0.2.2, c: 192.0.2.3, d: 192.0.2.4, e: 192.0.2.5";
        let each = (0..size).map(|nth| {
            format!(
                "  s{nth}: {{names: [s{nth}.x.test], policy: {{failover: [{order}]}}, answers: \
                 {{{answers}}}}}\n"
            )
        });
        let regions = "regions: {a: {}, b: {}, c: {}, d: {}, e: {}}";
        configure(
            home,
            X,
            &format!("{regions}\nservices:\n{}", each.collect::<String>()),
        );
    };

    config("e, d, c, b, a");
    fs::rename(home.join("pointsman.yaml"), home.join("new.yaml")).unwrap();
    config("a, b, c, d, e");
}

fn own_checks(home: &Path, size: usize) {
    let each = (0..size).map(|nth| {
        let check = |octet| {
            format!(
                "{{service: [{{tcp: \"127.{octet}.{}.{}:80\"}}]}}",
                nth / 250,
                nth % 250 + 1
            )
        };
        service(
            nth,
            &format!(", layers: {{east: {}, west: {}}}", check(1), check(2)),
        )
    });
    configure(
        home,
        X,
        &format!("{TWO}services:\n{}", each.collect::<String>()),
    );
}

fn regions(home: &Path, size: usize) {
    let mut regions = String::new();
    let mut answers = String::new();
    let mut policy = Vec::new();
    for nth in 0..size {
        let _ = writeln!(
            regions,
            "  r{nth}: {{layers: {{reach: [{{tcp: \"127.0.1.{}:80\"}}]}}}}",
            nth + 1
        );
        let _ = writeln!(answers, "      r{nth}: [192.0.2.{}]", nth + 1);
        policy.push(format!("r{nth}: 1"));
    }

    let policy = policy.join(", ");
    let rest = format!(
        "regions:\n{regions}services:\n  s:\n    names: [s.x.test]\n    \
         policy: {{weighted: {{{policy}}}}}\n    answers:\n{answers}"
    );
    configure(home, X, &rest);
}

/// Each in a file of its own.
fn workflows(home: &Path, size: usize) {
    let stages =
        "stages: {call: {agent: http, spec: {url: 'http://127.0.0.1:9/', idempotent: true}}}";
    for nth in 0..size {
        fs::write(
            home.join(format!("w{nth}.yaml")),
            format!("version: 1\n{stages}\n"),
        )
        .unwrap();
    }

    let each: String = (0..size)
        .map(|nth| format!("  - {{file: w{nth}.yaml}}\n"))
        .collect();
    configure(home, X, &format!("{TWO}workflows:\n{each}"));
}

fn zones(home: &Path, size: usize) {
    let each = (0..size).map(|nth| format!("  - {{name: z{nth}.test, file: x.zone}}\n"));
    configure(home, &each.collect::<String>(), TWO);
}

fn hosts(size: usize) -> String {
    (0..size)
        .map(|nth| {
            format!(
                "h{nth} A 10.{}.{}.{}\n",
                nth >> 16,
                nth >> 8 & 255,
                nth & 255
            )
        })
        .collect()
}

fn records(home: &Path, size: usize) {
    configure(home, X, TWO);
    fs::write(home.join("x.zone"), format!("{ZONE}{}", hosts(size))).unwrap();
}

fn signed(home: &Path, size: usize) {
    configure(
        home,
        "  - {name: x.test, file: x.zone, dnssec: {parent: {servers: []}}}\n",
        TWO,
    );
    fs::write(home.join("x.zone"), format!("{ZONE}{}", hosts(size))).unwrap();
}

fn networks(home: &Path, size: usize) {
    let each = (0..size).map(|nth| {
        format!(
            "{}.{}.{}.0/24 n{}\n",
            10 + (nth >> 16),
            nth >> 8 & 255,
            nth & 255,
            nth % 100
        )
    });
    fs::write(home.join("networks.txt"), each.collect::<String>()).unwrap();
    let policy = "policy: {geo: {rules: [{networks: [n1], to: west}], default: east}}";
    let service = service(0, "").replace("policy: {failover: [east, west]}", policy);
    configure(
        home,
        X,
        &format!("geo: {{networks: [networks.txt]}}\n{TWO}services:\n{service}"),
    );
}

/// Every second /24, each with random times for five regions.
fn latency(home: &Path, size: usize) {
    let mut map = "pointsman-latency-map 1\nbuilt 2026-03-01T04:00:00Z\n".to_owned();
    let mut rng = fastrand::Rng::with_seed(1);
    let mut names = ["eu-west", "eu-north", "us-east", "us-west", "ap-south"];
    let each = |text: fn(usize, &str) -> String| {
        names
            .iter()
            .enumerate()
            .map(|(nth, name)| text(nth, name))
            .collect::<Vec<_>>()
            .join(", ")
    };

    let regions = each(|nth, name| {
        format!(
            "{name}: {{location: {{latitude: 40, longitude: {}}}}}",
            nth * 30
        )
    });
    let answers = each(|nth, name| format!("{name}: [192.0.2.{nth}]"));
    let service = format!(
        "{{names: [s.x.test], policy: {{fastest: [{}]}}, answers: {{{answers}}}}}",
        names.join(", ")
    );
    configure(
        home,
        X,
        &format!(
            "geo: {{latency: latency.map}}\nregions: {{{regions}}}\nservices: {{s: {service}}}\n"
        ),
    );
    for nth in (0..size * 2).step_by(2) {
        let _ = write!(
            map,
            "network {}.{}.{}.0/24 30",
            10 + (nth >> 16),
            nth >> 8 & 255,
            nth & 255
        );
        rng.shuffle(&mut names);
        for (rank, name) in names.iter().enumerate() {
            let _ = write!(map, " {name}={}", rank * 50 + rng.usize(1..50));
        }

        map.push('\n');
    }

    let _ = writeln!(map, "end {size}");
    fs::write(home.join("latency.map"), map).unwrap();
}
