//! Time from the death of a web server to the changed DNS answer, for Pointsman, gdnsd and PowerDNS
//! in one run.
//!
//! Each DNS server has the same names. Each name is answered with a web server of its own, or with
//! a second one while the first is down. Every DNS server checks every web server every five
//! seconds. In each round all first web servers die together, at a random point of the check
//! intervals: gdnsd and PowerDNS check all names at once, Pointsman spreads the checks.
//!
//! Web servers have addresses of their own in a network namespace (which requires root), because
//! Pointsman counts a timeout as a failure only while a target at another address answers.
//!
//! `refused`: the process is killed, and its port closed. `silent`: the process is frozen, and the
//! kernel still accepts connections for it. PowerDNS acts on one failure, gdnsd and Pointsman on
//! two.

use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};

use crate::measure::median;
use crate::rounds::{self, random_point};

/// Number of names, and of web servers of each kind. `INTERVAL` is in seconds.
const NAMES: u8 = 32;
const INTERVAL: u32 = 5;
const TIMEOUT: u32 = 2;
/// Time between two queries for all names.
const POLL: Duration = Duration::from_millis(10);
/// Longest time to notice a failure, and to notice that all web servers are back.
const NOTICED_MAX: Duration = Duration::from_secs(20);
const BACK_MAX: Duration = Duration::from_secs(90);

/// Second octet of the addresses of first and of second web servers.
const FIRST: u8 = 1;
const OTHER: u8 = 2;

/// Name of the server that Pointsman is compared with.
const POWERDNS: &str = "PowerDNS";

pub fn run(args: &[String]) {
    if let Some(at) = args.iter().position(|arg| arg == "--target") {
        return target(args[at + 1].parse().unwrap(), args[at + 2].parse().unwrap());
    }

    if args.iter().any(|arg| arg == "--install") {
        let installed = Command::new("apt-get")
            .args([
                "install",
                "-y",
                "-q",
                "gdnsd",
                "pdns-server",
                "pdns-backend-bind",
            ])
            .env("DEBIAN_FRONTEND", "noninteractive")
            .status();
        assert!(
            installed.is_ok_and(|status| status.success()),
            "the peers cannot be installed"
        );
    }

    if !args.iter().any(|arg| arg == "--inside") {
        return inside(args);
    }

    let rounds = rounds::wanted(args, 12);
    let mut deaths: Vec<&str> = ["refused", "silent"]
        .into_iter()
        .filter(|death| args.iter().any(|arg| arg == death))
        .collect();
    if deaths.is_empty() {
        deaths = vec!["refused", "silent"];
    }

    let port = free_port();
    let mut first = Target::start(FIRST, port);
    let _other = Target::start(OTHER, port);
    let servers: Vec<Server> = [
        Server::pointsman(port),
        Server::gdnsd(port),
        Server::powerdns(port),
    ]
    .into_iter()
    .flatten()
    .collect();
    println!(
        "\n| a web server | {} | pointsman ÷ {POWERDNS} | pointsman − {POWERDNS} |\n\
         |---|---|---|{}",
        servers
            .iter()
            .map(|server| server.name)
            .collect::<Vec<_>>()
            .join(" | "),
        "---|".repeat(servers.len())
    );
    for death in deaths {
        let mut took = vec![Vec::new(); servers.len()];
        for round in 0..rounds {
            let back = until_all(&servers, FIRST, BACK_MAX);
            for (server, times) in servers.iter().zip(back) {
                assert!(
                    times.iter().all(Option::is_some),
                    "{} does not answer with the first servers",
                    server.name
                );
            }

            let interval = Duration::from_secs(INTERVAL.into());
            std::thread::sleep(2 * interval + random_point(interval, round, rounds));
            match death {
                "refused" => drop(first.kill()),
                _ => first.signal(Signal::STOP),
            }

            for (server, times) in until_all(&servers, OTHER, NOTICED_MAX)
                .into_iter()
                .enumerate()
            {
                took[server].extend(
                    times
                        .into_iter()
                        .map(|time| time.unwrap_or(NOTICED_MAX).as_secs_f64()),
                );
            }

            match death {
                "refused" => first = Target::start(FIRST, port),
                _ => first.signal(Signal::CONT),
            }
        }

        let of = |times: &[f64]| median(times.iter().copied()).expect("a round has names");
        let cells = took.iter().map(|times| {
            let (middle, _) = of(times);
            let rounds: Vec<f64> = times
                .chunks(NAMES.into())
                .map(|round| of(round).0)
                .collect();
            let (_, range) = of(&rounds);
            let most = times.iter().copied().fold(0.0, f64::max);
            format!(
                "{middle:.2} s ({:.2} to {:.2}), at most {most:.2}",
                range.start(),
                range.end()
            )
        });
        let words = if death == "refused" {
            "refuses"
        } else {
            "falls silent"
        };
        let compared = match servers.iter().position(|server| server.name == POWERDNS) {
            Some(peer) => {
                let own = of(&took[0]).0;
                let peer = of(&took[peer]).0;
                format!("{:.2} | {:+.2} s", own / peer, own - peer)
            }
            None => "|".to_owned(),
        };

        println!(
            "| {words} | {} | {compared} |",
            cells.collect::<Vec<_>>().join(" | ")
        );
    }

    println!(
        "\nFrom the death to the changed answer, asked for every {POLL:?}: median with its 95 % \
         interval over {rounds} deaths of {NAMES} web servers."
    );
}

/// Runs this program again in a network namespace, with an address for each web server.
fn inside(args: &[String]) {
    let kinds = [FIRST, OTHER].map(|kind| kind.to_string()).join(" ");
    let script = format!(
        "set -e; ip link set lo up; for kind in {kinds}; do for n in $(seq {NAMES}); do \
         ip address add 10.$kind.0.$n/32 dev lo; done; done; exec \"$0\" \"$@\" --inside"
    );
    let mut command = Command::new("unshare");
    command
        .args(["--net", "sh", "-c", &script])
        .arg(std::env::current_exe().unwrap());
    command.args(args.iter().filter(|arg| *arg != "--install"));
    let done = command.status().expect("needs unshare(1)");
    assert!(done.success(), "it takes root and network namespaces");
}

/// Queries all names at all servers until each is answered with a web server of this kind; returns
/// the time that each took.
fn until_all(servers: &[Server], kind: u8, within: Duration) -> Vec<Vec<Option<Duration>>> {
    let start = Instant::now();
    std::thread::scope(|scope| {
        let asking = servers.iter().map(|server| {
            scope.spawn(move || {
                let mut times = vec![None; usize::from(NAMES)];
                while times.iter().any(Option::is_none) && start.elapsed() < within {
                    let next = Instant::now() + POLL;
                    for n in 0..NAMES {
                        if times[usize::from(n)].is_none() && server.answer(n) == Some(kind) {
                            times[usize::from(n)] = Some(start.elapsed());
                        }
                    }
                    std::thread::sleep(next.saturating_duration_since(Instant::now()));
                }

                times
            })
        });
        let asking: Vec<_> = asking.collect();
        asking
            .into_iter()
            .map(|asked| asked.join().unwrap())
            .collect()
    })
}

// ── web servers ──

fn address(kind: u8, n: u8) -> String {
    format!("10.{kind}.0.{}", n + 1)
}

/// Runs a web server at each address of a kind, in one process.
fn target(kind: u8, port: u16) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        for n in 0..NAMES {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket
                .bind(format!("{}:{port}", address(kind, n)).parse().unwrap())
                .unwrap();
            let listener = socket.listen(64).unwrap();
            tokio::spawn(async move {
                loop {
                    let Ok((stream, _)) = listener.accept().await else {
                        continue;
                    };
                    tokio::spawn(serve(stream));
                }
            });
        }

        println!("ready");
        std::future::pending::<()>().await;
    });
}

/// Answers requests without a body until the client closes the connection or asks for that (RFC
/// 9112 section 9.3).
async fn serve(stream: tokio::net::TcpStream) -> Option<()> {
    let mut stream = tokio::io::BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream
                .read_line(&mut head)
                .await
                .ok()
                .filter(|octets| *octets > 0)?;
        }

        let head = head.to_ascii_lowercase();
        let closes = head.contains(" http/1.0\r\n") || head.contains("\r\nconnection: close\r\n");
        let connection = if closes { "close" } else { "keep-alive" };
        let answer =
            format!("HTTP/1.1 200 OK\r\nconnection: {connection}\r\ncontent-length: 2\r\n\r\nok");
        stream.write_all(answer.as_bytes()).await.ok()?;
        if closes {
            return Some(());
        }
    }
}

struct Target(Child);

impl Target {
    fn start(kind: u8, port: u16) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["--target", &kind.to_string(), &port.to_string()])
            .stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut String::new())
            .unwrap();
        Self(child)
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    fn kill(&mut self) -> std::io::Result<std::process::ExitStatus> {
        self.0.kill()?;
        self.0.wait()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

// ── DNS servers ──

struct Server {
    name: &'static str,
    address: SocketAddr,
    socket: UdpSocket,
    child: Child,
    directory: PathBuf,
}

impl Server {
    fn start(
        name: &'static str,
        program: &str,
        args: &[&str],
        files: impl FnOnce(SocketAddr, &str) -> Vec<(&'static str, String)>,
    ) -> Option<Self> {
        if !Path::new(program).exists() {
            eprintln!("{name} is not installed; --install gets it");
            return None;
        }

        let directory =
            std::env::temp_dir().join(format!("pointsman-bench-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        let place = directory.display().to_string();
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        for (file, text) in files(address, &place) {
            let path = directory.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        let log = fs::File::create(directory.join("log")).unwrap();
        let mut command = Command::new(program);
        command
            .args(args.iter().map(|arg| arg.replace("DIRECTORY", &place)))
            .current_dir(&directory);
        command
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(200)))
            .unwrap();
        Some(Self {
            name,
            address,
            socket,
            child: command.spawn().unwrap(),
            directory,
        })
    }

    /// The kind of web server that a name is answered with; `None` without an answer.
    fn answer(&self, n: u8) -> Option<u8> {
        let id = fastrand::u16(..).to_be_bytes();
        let mut query = vec![id[0], id[1], 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in [format!("www{n}").as_str(), "example", "com", ""] {
            query.push(label.len() as u8);
            query.extend(label.as_bytes());
        }

        query.extend([0, 1, 0, 1]);
        self.socket.send_to(&query, self.address).ok()?;
        let mut answer = [0; 512];
        let mut octets = self.socket.recv(&mut answer).ok()?;

        // Skip late answers to earlier queries.
        while answer[..2] != id {
            octets = self.socket.recv(&mut answer).ok()?;
        }

        let has = |kind: &u8| {
            let record = [0, 4, 10, *kind, 0, n + 1];
            answer[..octets]
                .windows(record.len())
                .any(|part| part == record)
        };
        [FIRST, OTHER].into_iter().find(has)
    }

    fn pointsman(port: u16) -> Option<Self> {
        Self::start(
            "pointsman",
            env!("CARGO_BIN_EXE_pointsman"),
            &["serve", "-c", "pointsman.yaml"],
            |at, _| {
                let mut regions = String::new();
                let mut services = String::new();
                for n in 0..NAMES {
                    let first = address(FIRST, n);
                    let other = address(OTHER, n);
                    for (region, address) in
                        [(format!("first{n}"), &first), (format!("other{n}"), &other)]
                    {
                        let _ = writeln!(
                            regions,
                            "  {region}: {{layers: {{service: [{{http: {{url: \
                             'http://{address}:{port}/'}}}}]}}}}"
                        );
                    }

                    let _ = writeln!(
                        services,
                        "  s{n}: {{names: [www{n}.example.com], policy: {{failover: [first{n}, \
                         other{n}]}}, answers: {{first{n}: {{a: [{first}]}}, other{n}: {{a: \
                         [{other}]}}}}, failback: {{auto: {{after: 1s}}}}}}"
                    );
                }

                let config = format!(
                    "version: 1\nmode: answer\nsite: {{name: bench}}\n\
                     listen: {{dns: [\"{at}\"], control: control.sock}}\n\
                     defaults: {{check: {{interval: {INTERVAL}s, timeout: {TIMEOUT}s}}}}\n\
                     zones: [{{name: example.com, file: zone}}]\n\
                     store: {{embedded: {{path: state}}}}\n\
                     regions:\n{regions}services:\n{services}"
                );
                vec![
                    ("pointsman.yaml", config),
                    ("zone", format!("$TTL 60\n{ZONE}")),
                ]
            },
        )
    }

    fn gdnsd(port: u16) -> Option<Self> {
        Self::start(
            "gdnsd",
            "/usr/sbin/gdnsd",
            &["-c", "DIRECTORY", "start"],
            |at, place| {
                let mut resources = String::new();
                let mut names = String::new();
                for n in 0..NAMES {
                    let first = address(FIRST, n);
                    let other = address(OTHER, n);
                    let _ = writeln!(
                        resources,
                        "r{n} => {{ service_types => web, primary => {first}, secondary => {other} \
                         }}"
                    );
                    let _ = writeln!(names, "www{n} 5 DYNA simplefo!r{n}");
                }

                let config = format!(
                    "options => {{ listen => [ {at} ], udp_threads => 1, tcp_threads => 1, run_dir \
                     => {place}/run, state_dir => {place}/state }}\n\
                     service_types => {{ web => {{ plugin => http_status, port => {port}, interval \
                     => {INTERVAL}, timeout => {TIMEOUT}, up_thresh => 3, ok_thresh => 1, \
                     down_thresh => 2 }} }}\n\
                     plugins => {{ simplefo => {{\n{resources}}} }}\n"
                );
                vec![
                    ("config", config),
                    ("zones/example.com", format!("{ZONE}{names}")),
                    ("run/keep", String::new()),
                    ("state/keep", String::new()),
                ]
            },
        )
    }

    fn powerdns(port: u16) -> Option<Self> {
        Self::start(
            POWERDNS,
            "/usr/sbin/pdns_server",
            &["--config-dir=DIRECTORY"],
            |at, place| {
                let mut names = String::new();
                for n in 0..NAMES {
                    let first = address(FIRST, n);
                    let other = address(OTHER, n);
                    let _ = writeln!(
                        names,
                        "www{n} 5 LUA A \"ifurlup('http://www.example.com:{port}/', \
                         {{{{'{first}'}}, {{'{other}'}}}}, {{timeout={TIMEOUT}}})\""
                    );
                }

                let config = format!(
                    "launch=bind\nbind-config={place}/named.conf\nlocal-address={}\nlocal-port={}\n\
                     socket-dir={place}\n\
                     receiver-threads=1\ndistributor-threads=1\ndaemon=no\nguardian=no\n\
                     webserver=no\nenable-lua-records=yes\n\
                     lua-health-checks-interval={INTERVAL}\nquery-cache-ttl=0\ncache-ttl=0\n\
                     loglevel=3\nsecurity-poll-suffix=\n",
                    at.ip(),
                    at.port()
                );
                vec![
                    ("pdns.conf", config),
                    (
                        "named.conf",
                        format!(
                            "zone \"example.com\" {{ type master; file \"{place}/zone\"; }};\n"
                        ),
                    ),
                    (
                        "zone",
                        format!("$ORIGIN example.com.\n$TTL 60\n{ZONE}{names}"),
                    ),
                ]
            },
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

const ZONE: &str =
    "@ 60 SOA ns1 hostmaster 1 3600 600 1209600 30\n@ 60 NS ns1\nns1 60 A 192.0.2.53\n";

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
}
