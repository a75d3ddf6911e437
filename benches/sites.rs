//! The cost of coordinating several sites, with real daemons and a real etcd of three members, all
//! on this machine.
//!
//! - *order*: from a drain at a follower site until the response confirms that all sites have it.
//! - *first dispatch*: from the refusal of a region's port to the first answer that a workflow has
//!   moved, minus the hold-down.
//! - *takeover*: from the death of the leader site until another site reports leadership, minus the
//!   lease.
//!
//! The second part measures the load on etcd with a large configuration: the writes and bytes sent
//! for a drain and its release, and for the loss of a region. Above the number of daemons that one
//! machine can run, only the connections are real: each simulated site writes a report of the size
//! that the daemons wrote, and finishes when it has read all reports.
//!
//! `cargo bench --bench sites -- [SITES …]`; needs `etcd` and `etcdctl` (Debian's etcd-server and
//! etcd-client).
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

use std::collections::HashSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::median;
use pointsman_store::{ProcessIdentity, SharedStore};
use pointsman_store_protocol::SharedEvent;
use serde_json::Value;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

mod common;

/// Rounds of each measurement.
const ROUNDS: usize = 10;
const SENT: &str = "etcd_network_client_grpc_sent_bytes_total ";
const LEASE: Duration = Duration::from_secs(5);
const HOLD: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(180);
/// Maximum number of sites that run as real daemons.
const DAEMONS_MAX: usize = 20;
const SMALL: Size = Size {
    regions: 2,
    services: 1,
    look_every: Duration::from_millis(5),
};
/// Polled less often, because reading this status takes longer than the event being measured.
const LARGE: Size = Size {
    regions: 50,
    services: 10_000,
    look_every: Duration::from_secs(1),
};
/// Settling time before and after each measurement.
const SETTLES: Duration = Duration::from_secs(5);

/// The size of the configuration.
#[derive(Clone, Copy)]
struct Size {
    regions: usize,
    services: usize,
    look_every: Duration,
}

fn main() {
    let wanted: Vec<usize> = std::env::args()
        .filter_map(|argument| argument.parse().ok())
        .collect();
    let wanted = if wanted.is_empty() {
        vec![5, 10, 200]
    } else {
        wanted
    };
    times(&wanted);
    costs(&wanted);
}

fn times(wanted: &[usize]) {
    println!("\n| sites | order | takeover | first dispatch |\n|---|---|---|---|");
    for sites in wanted.iter().copied().filter(|sites| *sites <= DAEMONS_MAX) {
        let mut world = World::start(sites, SMALL);
        let orders: Vec<f64> = (0..ROUNDS).map(|_| world.order()).collect();
        let dispatch = world.lose_a_region();
        let takeovers: Vec<f64> = (0..3).map(|_| world.lose_the_leader()).collect();
        let show = |times: &[f64]| {
            let (middle, _) = median(times.iter().copied()).unwrap();
            format!("{:.0} ms", middle * 1000.0)
        };
        println!(
            "| {sites} | {} | {} | {} |",
            show(&orders),
            show(&takeovers),
            show(&[dispatch])
        );
    }

    println!("\nMedians of {ROUNDS} orders and 3 takeovers.");
}

fn costs(wanted: &[usize]) {
    let Size {
        regions, services, ..
    } = LARGE;
    println!("\nWith {regions} regions and {services} services:");
    println!("\n| sites | a drain and its release | a region is lost |\n|---|---|---|");
    let mut report = 0;
    for sites in wanted.iter().copied() {
        if sites > DAEMONS_MAX {
            let (took, sent) = connections(sites, report);
            println!(
                "| {sites} connections | | {sites} writes, {sent:.1} MB sent, all know all after \
                 {took:.1} s |"
            );
            continue;
        }

        let mut world = World::start(sites, LARGE);
        report = world.report();
        let (order, _) = world.cost(World::order);
        let (loss, _) = world.cost(World::lose_a_region);
        println!("| {sites} | {order} | {loss} |");
    }

    println!("\nA site's report has {report} octets.");
}

/// Connects `sites` simulated sites to etcd, each of which writes a report of `report` bytes.
/// Returns the seconds until every site has all reports, and the megabytes that etcd has sent.
fn connections(sites: usize, report: usize) -> (f64, f64) {
    let world = World::start(0, SMALL);
    pointsman_sys::name_site("s0".to_owned());
    let (config, _) = pointsman_sys::load_config(&world.directory.join("s0.yaml")).unwrap();
    let options = config.store.etcd.unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let begins = Arc::new(Barrier::new(sites + 1));
    let mut tasks = JoinSet::new();
    for site in 0..sites {
        let name = format!("c{site}");
        let begins = Arc::clone(&begins);
        let options = options.clone();
        let task = async move {
            let mut store = SharedStore::connect(
                options,
                ProcessIdentity {
                    site: name.clone(),
                    instance: name.clone(),
                    stored: name.clone(),
                },
            );
            while !matches!(store.event().await, Some(SharedEvent::Joined(_))) {}
            begins.wait().await;
            store.own(vec![(format!("sites/{name}"), Some("x".repeat(report)))]);
            let mut heard = HashSet::new();
            while heard.len() < sites {
                if let Some(SharedEvent::Changed(changes)) = store.event().await {
                    let keys = changes.into_iter().map(|(key, _)| key);
                    heard.extend(keys.filter(|key| key.starts_with("sites/")));
                }
            }

            store
        };

        tasks.spawn_on(task, runtime.handle());
    }

    runtime.block_on(async {
        begins.wait().await;
        let before = world.sent();
        let began = Instant::now();
        // The connections stay until all are done.
        let _stores = tasks.join_all().await;
        (began.elapsed().as_secs_f64(), world.sent() - before)
    })
}

struct World {
    directory: PathBuf,
    etcd: Vec<Child>,
    sites: Vec<Option<Child>>,
    /// The region that can be lost.
    region: TcpListener,
    /// Ports of the members of etcd.
    clients: Vec<u16>,
    look_every: Duration,
}

impl World {
    fn start(sites: usize, size: Size) -> Self {
        let directory =
            std::env::temp_dir().join(format!("pointsman-sites-{}-{sites}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        let ports: Vec<u16> = (0..6).map(|_| free_port()).collect();
        let cluster: Vec<_> = (0..3)
            .map(|n| format!("m{n}=http://127.0.0.1:{}", ports[n + 3]))
            .collect();
        let etcd = (0..3).map(|n| {
            let [client, peer] = [n, n + 3].map(|n| format!("http://127.0.0.1:{}", ports[n]));
            let mut command = Command::new("etcd");
            command
                .args(["--name", &format!("m{n}"), "--data-dir"])
                .arg(directory.join(format!("m{n}")))
                .args([
                    "--listen-client-urls",
                    &client,
                    "--advertise-client-urls",
                    &client,
                ])
                .args([
                    "--listen-peer-urls",
                    &peer,
                    "--initial-advertise-peer-urls",
                    &peer,
                ])
                .args(["--initial-cluster", &cluster.join(",")]);
            spawn(command, &directory.join(format!("m{n}.log")))
        });
        let etcd = etcd.collect();
        let region = TcpListener::bind("127.0.0.1:0").unwrap();

        // Otherwise the checks would fill the backlog, and the region would be lost before its
        // time.
        let accepting = region.try_clone().unwrap();
        std::thread::spawn(move || while accepting.accept().is_ok() {});
        let names: Vec<_> = (0..sites.max(1)).map(|n| format!("s{n}")).collect();
        let up = format!(
            "{{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:{}\"}}}}]}}}}",
            ports[0]
        );
        let others: String = (2..size.regions)
            .map(|n| format!("  r{n}: {up}\n"))
            .collect();
        let more = (1..size.services).map(|n| {
            let first = if n % 10 == 0 { "eu" } else { "us" };
            let second = format!("r{}", 2 + n % (size.regions - 2));
            format!(
                "  a{n}: {{names: [a{n}.gtm.example.com], policy: {{failover: [{first}, \
                 {second}]}}, answers: {{{first}: {{a: [192.0.2.3]}}, {second}: {{a: \
                 [192.0.2.4]}}}}}}\n"
            )
        });
        let more: String = more.collect();
        fs::write(
            directory.join("zone"),
            "@ IN SOA ns1 host.example.com. 1 3600 600 1209600 5\n  IN NS ns1\n\
             ns1 IN A 192.0.2.53\n",
        )
        .unwrap();
        fs::write(
            directory.join("move.yaml"),
            "stages: {dial: {agent: dial, spec: {service: front, region: us}}}\n",
        )
        .unwrap();
        let endpoints: Vec<_> = ports[..3]
            .iter()
            .map(|port| format!("\"http://127.0.0.1:{port}\""))
            .collect();
        let text = format!(
            "version: 1
mode: act
sites: [{}]
listen: {{dns: [\"127.0.0.1:0\"], control: SITE.sock}}
dns: {{udp_threads: 1}}
zones: [{{name: gtm.example.com, file: zone}}]
defaults: {{check: {{interval: 1s, timeout: 500ms, fall: 2, rise: 2}}}}
regions:
  eu: {{layers: {{reach: [{{tcp: {{address: \"{}\"}}}}]}}}}
  us: {up}
{others}services:
  front:
    names: [front.gtm.example.com]
    switched_by: workflow
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{a: [192.0.2.1]}}, us: {{a: [192.0.2.2]}}}}
{more}workflows: [{{file: move.yaml, when: {{region: eu, turns: [unreachable], for: {}s, cooldown: 0s}}, activate: us}}]
store: {{embedded: {{path: SITE}}, etcd: {{endpoints: [{}], lease: {}s}}}}
",
            names.join(", "),
            region.local_addr().unwrap(),
            HOLD.as_secs(),
            endpoints.join(", "),
            LEASE.as_secs()
        );
        let mut world = Self {
            directory,
            etcd,
            sites: Vec::new(),
            region,
            clients: ports[..3].to_vec(),
            look_every: size.look_every,
        };
        for name in &names {
            fs::write(
                world.directory.join(format!("{name}.yaml")),
                text.replace("SITE", name),
            )
            .unwrap();
            world.sites.push(None);
        }

        if sites == 0 {
            world.until("etcd to run", |world| {
                world.metric(world.clients[0], SENT).is_some()
            });
            return world;
        }

        (0..sites).for_each(|site| world.launch(site));
        world.until("all sites to serve and one to lead", |world| {
            let status = world.status(0);
            let all = status["sites"].as_array().cloned().unwrap_or_default();
            let ready = |site: &Value| site["connected"] == true && site["serving"] == true;
            all.len() == sites && all.iter().all(ready) && world.leader().is_some()
        });
        world
    }

    fn launch(&mut self, site: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pointsman"));
        command.args(["--site", &format!("s{site}"), "--config"]);
        command
            .arg(self.directory.join(format!("s{site}.yaml")))
            .args(["serve", "--log", "json"]);
        self.sites[site] = Some(spawn(command, &self.directory.join(format!("s{site}.log"))));
    }

    /// Runs `act`, and returns a description of the load on etcd together with the result of `act`.
    fn cost(&mut self, act: impl FnOnce(&mut Self) -> f64) -> (String, f64) {
        std::thread::sleep(SETTLES);
        let revision = self.revision();
        let sent = self.sent();
        let result = act(self);
        std::thread::sleep(SETTLES);
        (
            format!(
                "{} writes, {:.1} MB sent",
                self.revision() - revision,
                self.sent() - sent
            ),
            result,
        )
    }

    /// The length of a site's report.
    fn report(&self) -> usize {
        self.etcdctl(&["get", "/pointsman/sites/s0", "--print-value-only"])
            .len()
    }

    /// Megabytes that all members of etcd have sent to clients.
    fn sent(&self) -> f64 {
        self.clients
            .iter()
            .filter_map(|member| self.metric(*member, SENT))
            .sum::<f64>()
            / 1e6
    }

    fn metric(&self, member: u16, name: &str) -> Option<f64> {
        let mut stream = TcpStream::connect(("127.0.0.1", member)).ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer
            .lines()
            .find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }

    /// Drains and releases a region at a follower site. Returns how long the drain took.
    fn order(&mut self) -> f64 {
        let site = (self
            .leader()
            .expect("a leader, unless the machine is overloaded")
            + 1)
            % self.sites.len();
        let expires = pointsman_base::Timestamp::now() + Duration::from_secs(600);
        let drain = serde_json::json!({"override": {"region": "us", "kind": "drain", "expires": expires.to_string()}});
        let took = self.say(site, &drain);
        self.say(site, &serde_json::json!({"release": {"region": "us"}}));
        took
    }

    fn say(&self, site: usize, what: &Value) -> f64 {
        let order =
            serde_json::json!({"owner": "bench", "reason": "measured", "what": what}).to_string();
        let began = Instant::now();
        let answer = self.ask(site, "POST", "/v1/orders", &order).unwrap();
        let took = began.elapsed().as_secs_f64();
        assert!(answer.contains("in force at"), "{answer}");
        took
    }

    /// Closes a region's port; returns how long after the verdict and the hold-down its service has
    /// moved.
    fn lose_a_region(&mut self) -> f64 {
        assert_eq!(
            self.status(0)["regions"][0]["health"],
            "healthy",
            "the machine is overloaded"
        );
        socket2::SockRef::from(&self.region)
            .shutdown(std::net::Shutdown::Both)
            .unwrap();
        self.until("the region to be lost", |world| {
            world.status(0)["regions"][0]["health"] == "unreachable"
        });
        let verdict = Instant::now();
        self.until("the service to be dialled", |world| {
            world.status(0)["services"][0]["answers"][0][0] == "us"
        });
        verdict.elapsed().saturating_sub(HOLD).as_secs_f64()
    }

    /// Kills the leader site. Returns the time from the end of its lease until another site leads.
    fn lose_the_leader(&mut self) -> f64 {
        let leader = self.leader().unwrap();
        let mut child = self.sites[leader].take().unwrap();
        let killed = Instant::now();
        child.kill().unwrap();
        child.wait().unwrap();
        self.until("another site to lead", |world| {
            world.leader().is_some_and(|next| next != leader)
        });
        let took = killed.elapsed().saturating_sub(LEASE).as_secs_f64();
        self.launch(leader);
        self.until("it to be back", |world| {
            let back = world.status(world.leader().unwrap_or_default())["sites"][leader].clone();
            back["connected"] == true && back["serving"] == true
        });
        took
    }

    /// The leader site, as reported by a running site.
    fn leader(&self) -> Option<usize> {
        let running = self.sites.iter().position(Option::is_some)?;
        let sites = self.status(running)["sites"].as_array()?.clone();
        sites.iter().position(|site| site["leads"] == true)
    }

    fn status(&self, site: usize) -> Value {
        let running = if self.sites[site].is_some() {
            site
        } else {
            (site + 1) % self.sites.len()
        };
        let answer = self
            .ask(running, "GET", "/v1/status", "")
            .unwrap_or_default();
        serde_json::from_str(&answer).unwrap_or_default()
    }

    fn ask(&self, site: usize, method: &str, path: &str, body: &str) -> Option<String> {
        let mut stream = UnixStream::connect(self.directory.join(format!("s{site}.sock"))).ok()?;
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: pointsman\r\nconnection: close\r\n\
             content-type: application/json\r\n\
             content-length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all((head + body).as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer
            .split_once("\r\n\r\n")
            .map(|(_, body)| body.to_owned())
    }

    /// The revision of etcd: it grows by one with each write.
    fn revision(&self) -> u64 {
        let status: Value =
            serde_json::from_slice(&self.etcdctl(&["endpoint", "status", "-w", "json"])).unwrap();
        status[0]["Status"]["header"]["revision"].as_u64().unwrap()
    }

    fn etcdctl(&self, arguments: &[&str]) -> Vec<u8> {
        let endpoint = format!("http://127.0.0.1:{}", self.clients[0]);
        let mut command = Command::new("etcdctl");
        command
            .env("ETCDCTL_API", "3")
            .args(["--endpoints", &endpoint])
            .args(arguments);
        command.output().unwrap().stdout
    }

    #[track_caller]
    fn until(&self, what: &str, done: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !done(self) {
            assert!(
                began.elapsed() < PATIENCE,
                "waited too long for {what}: {}",
                self.directory.display()
            );
            std::thread::sleep(self.look_every);
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for child in self.sites.iter_mut().flatten().chain(&mut self.etcd) {
            let _ = child.kill();
            let _ = child.wait();
        }
        if !std::thread::panicking() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

fn spawn(mut command: Command, log: &Path) -> Child {
    let log = fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .unwrap();
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log);
    command
        .spawn()
        .unwrap_or_else(|why| panic!("{command:?}: {why}"))
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
}
