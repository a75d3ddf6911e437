//! The cost of steering by load: a round of the controller, a flip, and a query compared with
//! `sticky`.
//!
//! Run it with `cargo bench --bench steering`. Everything runs in this process.
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]

use std::fmt::Write as _;
use std::hint::black_box;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_check::{Finding, LoadSample, Reading, Sample};
use pointsman_decide::{Daemon, Restored, Setup};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_table::{Image, Table};
use pointsman_wire::{Name, RecordType, ask_by_edns};

#[path = "../tests/zoo/mod.rs"]
mod zoo;

/// The daemon's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const SERVICES: usize = 10_000;
const RUNS: usize = 15;
const QUERIES: u32 = 500_000;
const SPILL: &str = "policy: {failover: [a, b, c]}, spill: true";

struct Site {
    daemon: Daemon,
    now: Now,
}

impl Site {
    fn new(setup: &Arc<Setup>) -> Self {
        let storeless = Some("a benchmark writes nothing".to_owned());
        let daemon = Daemon::new(
            Arc::clone(setup),
            Restored::nothing(),
            storeless,
            fastrand::Rng::with_seed(1),
        );
        let mut site = Self {
            daemon,
            now: Now {
                mono: Mono::default(),
                wall: Timestamp::UNIX_EPOCH,
            },
        };

        // The first round divides the clients of region a.
        (0..2).for_each(|_| _ = site.round(false));
        site
    }

    /// Lets 30 s pass with region a above its target. Returns the time until the new table.
    fn round(&mut self, loses_a: bool) -> Duration {
        self.now = self.now.after(Duration::from_secs(30));
        let config = Arc::clone(&self.daemon.setup().config);
        for ((check, region), value) in config
            .checks
            .ids()
            .zip(config.regions.ids())
            .zip([110.0, 30.0, 10.0])
        {
            let finding = if loses_a && region.0 == 0 {
                Finding::Fail(String::new())
            } else {
                Finding::Pass(String::new())
            };
            let sample = Sample {
                check,
                finding,
                took: Duration::ZERO,
                responded: true,
                depends_on_date: false,
                replied: false,
            };
            self.daemon.sample(&sample, self.now);
            self.daemon.load(
                LoadSample {
                    region,
                    result: Ok(Reading {
                        value,
                        age: Duration::ZERO,
                    }),
                },
                self.now,
            );
        }

        let started = Instant::now();
        black_box(self.daemon.conclude(self.now));
        let published = started.elapsed();
        black_box(self.daemon.deferred_effects(self.now));
        published
    }
}

fn setup(services: usize, keys: &str) -> Arc<Setup> {
    let (head, zones) = zoo::CONFIG.split_once("zones:").unwrap_or_default();
    let mut text = format!(
        "{head}zones:{}regions:\n",
        zones.split("regions:").next().unwrap_or_default()
    );
    for (port, name) in (1..).zip(["a", "b", "c"]) {
        let layers = format!("{{reach: [{{tcp: {{address: 'localhost:{port}', fall: 1}}}}]}}");
        let _ = writeln!(
            text,
            "  {name}: {{capacity: 100, load: {{push: {{token: {{env: TOKEN}}}}}}, layers: \
             {layers}}}"
        );
    }

    text += "services:\n";
    for nth in 0..services {
        let host = format!("{}.{}", nth >> 8, nth & 255);
        let answers = format!("{{a: 10.0.{host}, b: 10.1.{host}, c: 10.2.{host}}}");
        let _ = writeln!(
            text,
            "  s{nth}: {{names: [s{nth}.example.com], {keys}, answers: {answers}}}"
        );
    }

    let config = Arc::new(zoo::config(&text));
    let (image, _) =
        Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).expect("it is valid");
    Setup::new(
        config,
        image,
        Vec::new(),
        Vec::new(),
        pointsman_update_eval::evaluate,
    )
}

fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers[numbers.len() / 2]
}

/// Nanoseconds for each query, from many client networks.
fn query_cost(table: &Table) -> f64 {
    let query = ask_by_edns(
        1,
        &Name::parse("s0.example.com").expect("it is a name"),
        RecordType::A,
        None,
    );
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let mut out = [0; 512];
    let started = Instant::now();
    for nth in 0..QUERIES {
        let asker = Asker {
            client: Ipv4Addr::from_bits(nth << 8).into(),
            transport: Transport::Udp,
        };
        black_box(answer(&query, &mut out, table, &asker, &mut worker));
    }

    started.elapsed().as_secs_f64() * 1e9 / f64::from(QUERIES)
}

fn main() {
    for keys in [SPILL, "policy: {sticky: {among: [a, b, c]}}, spill: true"] {
        let spilling = setup(SERVICES, keys);
        let sites = (0..RUNS).map(|_| Site::new(&spilling));
        let times: Vec<_> = sites
            .map(|mut it| [it.round(false), it.round(true)])
            .collect();
        let millis =
            |nth: usize| median(times.iter().map(|it| it[nth].as_secs_f64() * 1e3).collect());
        println!("{SERVICES} services with `{keys}`, medians of {RUNS}:");
        println!("  a round: new table after {:.1} ms", millis(0));
        println!(
            "  a flip with the forecast: new table after {:.1} ms",
            millis(1)
        );
    }

    let sites = [SPILL, "policy: {sticky: {among: {a: 9, b: 1, c: 0}}}"]
        .map(|keys| Site::new(&setup(1, keys)));
    let tables = sites
        .each_ref()
        .map(|site| site.daemon.table().expect("it has concluded"));
    let costs: Vec<_> = (0..RUNS)
        .map(|_| tables.map(|table| query_cost(table)))
        .collect();
    let ratio = median(costs.iter().map(|[spill, sticky]| spill / sticky).collect());
    let sticky = median(costs.iter().map(|[_, sticky]| *sticky).collect());
    println!(
        "a query with spill costs {ratio:.3} times one with `sticky` ({sticky:.0} ns), median of \
         {RUNS} pairs"
    );
}
