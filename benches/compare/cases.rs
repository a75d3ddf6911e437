//! What is measured. In every figure, less is better.

use std::thread::sleep;
use std::time::Duration;

use pointsman_decide::{Order, OrderKind};
use pointsman_io::Clock;
use pointsman_policy::OverrideKind;

use super::checker::{Checker, HTTP_INTERVAL, TCP_INTERVAL};
use super::common::{anonymous, cpu_ns, pss};
use super::daemon::{CHANGED, Content, Daemon, WEST, time};
use super::target::{SILENT, Target};

pub struct Case {
    pub name: &'static str,
    /// Runs a program once.
    pub measure: fn(&str) -> Vec<Figure>,
}

pub const CASES: [Case; 5] = [
    Case {
        name: "small",
        measure: small,
    },
    Case {
        name: "records",
        measure: records,
    },
    Case {
        name: "services",
        measure: services,
    },
    Case {
        name: "tcp",
        measure: tcp_checks,
    },
    Case {
        name: "http",
        measure: http_checks,
    },
];

/// How long the allocator keeps freed memory, with a margin.
const SETTLE: Duration = Duration::from_millis(2500);

pub struct Figure {
    pub name: &'static str,
    pub value: f64,
    pub unit: &'static str,
}

impl Figure {
    fn time(name: &'static str, time: Duration) -> Self {
        Self {
            name,
            value: time.as_secs_f64() * 1e3,
            unit: "ms",
        }
    }

    fn memory(name: &'static str, bytes: u64) -> Self {
        Self {
            name,
            value: bytes as f64 / 1e6,
            unit: "MB",
        }
    }

    fn cpu_each(name: &'static str, nanoseconds: u64, count: u64) -> Self {
        assert!(count > 0, "nothing happened for `{name}`");
        Self {
            name,
            value: nanoseconds as f64 / 1e3 / count as f64,
            unit: "µs",
        }
    }

    fn growth(name: &'static str, small: Duration, large: Duration) -> Self {
        Self {
            name,
            value: large.div_duration_f64(small),
            unit: "×",
        }
    }
}

fn small(program: &str) -> Vec<Figure> {
    let daemon = Daemon::start(
        program,
        Content {
            records: 1000,
            services: 1,
            ..Content::default()
        },
    );
    sleep(SETTLE);
    let before = cpu_ns(&daemon.processes());
    let answers = daemon.load(Duration::from_secs(2));
    vec![
        Figure::cpu_each(
            "CPU time of a query, 100 sockets",
            cpu_ns(&daemon.processes()) - before,
            answers,
        ),
        Figure::memory(
            "1,000 records and one service: anonymous memory",
            anonymous(&daemon.processes()),
        ),
        Figure::memory(
            "1,000 records and one service: all memory",
            pss(&daemon.processes()),
        ),
    ]
}

fn records(program: &str) -> Vec<Figure> {
    let daemon = Daemon::start(
        program,
        Content {
            records: 1_000_000,
            services: 1,
            ..Content::default()
        },
    );
    sleep(SETTLE);
    vec![
        Figure::time("1,000,000 records: start", daemon.started_in),
        Figure::memory("1,000,000 records: memory", pss(&daemon.processes())),
    ]
}

fn services(program: &str) -> Vec<Figure> {
    let [few, many] = [1000, 10_000].map(|services| Changes::of(program, services));
    vec![
        Figure::time("10,000 signed services: first start", many.start),
        Figure::growth("the same ÷ 1,000 services", few.start, many.start),
        Figure::time("a reload that changes all of them", many.reload_all),
        Figure::growth("the same ÷ 1,000 services", few.reload_all, many.reload_all),
        Figure::time("a reload that changes one of them", many.reload_one),
        Figure::time(
            "the longest pause of the control loop meanwhile",
            many.stall,
        ),
        Figure::time("from a drain to their changed answers", many.drain),
        Figure::memory("their memory after all that", many.memory),
    ]
}

/// The costs of a signed zone with services.
struct Changes {
    start: Duration,
    reload_one: Duration,
    stall: Duration,
    reload_all: Duration,
    drain: Duration,
    memory: u64,
}

impl Changes {
    fn of(program: &str, services: usize) -> Self {
        // The daemon stores and records a change after it has answered.
        let pause = || sleep(Duration::from_millis(500));
        let content = Content {
            services,
            is_signed: true,
            ..Content::default()
        };
        let last = format!("s{}", services - 1);
        let mut daemon = Daemon::start(program, content);
        pause();

        daemon.configure(Content {
            changed: 1,
            ..content
        });
        let mut reload_one = Duration::ZERO;
        let stall = daemon.longest_stall(|| {
            reload_one = time(|| daemon.send("POST", "/v1/reload", "").succeed());
        });
        daemon.until_answer("s0", CHANGED);
        pause();

        daemon.configure(Content {
            changed: services,
            ..content
        });
        let reload_all = time(|| daemon.send("POST", "/v1/reload", "").succeed());
        daemon.until_answer(&last, CHANGED);
        pause();

        let order = daemon.send("POST", "/v1/orders", &drain_east());
        let drain = time(|| daemon.until_answer(&last, WEST));
        order.succeed();
        sleep(SETTLE);
        Self {
            start: daemon.started_in,
            reload_one,
            stall,
            reload_all,
            drain,
            memory: pss(&daemon.processes()),
        }
    }
}

fn drain_east() -> String {
    let what = OrderKind::Override {
        region: "east".to_owned(),
        kind: OverrideKind::Drain,
        expires: Clock.now().after(Duration::from_secs(3600)).wall,
        even_if_empty: false,
        even_if_overloaded: false,
    };
    serde_json::to_string(&Order {
        owner: "bench".to_owned(),
        reason: "bench".to_owned(),
        what,
    })
    .unwrap()
}

fn tcp_checks(program: &str) -> Vec<Figure> {
    let target = Target::start();
    let checker = Checker::tcp(program, target.port);
    let interval = Duration::from_secs(TCP_INTERVAL.into());
    let cost = cost_of_checks("CPU time of a TCP check", &checker, interval, || {
        target.counts()[SILENT]
    });
    vec![
        cost,
        Figure::memory("30,000 TCP checks: memory", pss(&checker.processes())),
    ]
}

fn http_checks(program: &str) -> Vec<Figure> {
    let target = Target::start();
    let checker = Checker::http(program, target.port);
    let interval = Duration::from_secs(HTTP_INTERVAL.into());
    vec![cost_of_checks(
        "CPU time of an HTTP check",
        &checker,
        interval * 2,
        || target.counts()[0],
    )]
}

/// Skips the first `period`, in which all checks begin at once, and measures the second.
fn cost_of_checks(
    name: &'static str,
    checker: &Checker,
    period: Duration,
    made: impl Fn() -> u64,
) -> Figure {
    sleep(period);
    let cpu_before = cpu_ns(&checker.processes());
    let made_before = made();
    sleep(period);
    Figure::cpu_each(
        name,
        cpu_ns(&checker.processes()) - cpu_before,
        made() - made_before,
    )
}
