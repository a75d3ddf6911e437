//! Operation of the shipped binary: a full disk, restarts, sockets and ports, monitoring, the
//! systemd units, and invalid files.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::common::client::addresses;
use crate::common::daemon::{BINARY, CommandOutput, Daemon, binary, pointsman};
use crate::common::deployment::Deployment;
use crate::common::{Program, Scratch, find, lacks, now, ports, until};
use pointsman_wire::{Message, Name, RecordType, ask};
use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit};

const EU: &str = "192.0.2.10";
const US: &str = "198.51.100.10";
/// Checks, hold-downs and stages take a second or two; the rest is for slow machines.
const PATIENCE: Duration = Duration::from_secs(20);

/// Health moves the storefront, and a workflow moves the petstore.
const PETSTORE: &str = r#"
defaults: {check: {interval: 200ms, timeout: 150ms, fall: 2, rise: 2}}
regions:
  eu-west:
    layers:
      reach:   [{tcp: {address: "<eu-west>"}}]
      service: [{http: {url: "http://<eu-west>/healthz", status: [200]}}]
  us-east:
    layers:
      reach:   [{tcp: {address: "<us-east>"}}]
      service: [{http: {url: "http://<us-east>/healthz", status: [200]}}]
services:
  storefront:
    names: [storefront.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
    ttl: {min: 1s, max: 5s}
    failback: {auto: {after: 500ms}}
  petstore:
    names: [petstore.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    switched_by: workflow
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
    ttl: {min: 1s, max: 5s}
    failback: manual
workflows:
  - {file: petstore-failover.yaml, when: {region: eu-west, turns: [unreachable], for: 300ms}}
"#;

const PETSTORE_FAILOVER: &str = r#"
version: 1
name: petstore-failover
stages:
  switch:
    agent: http
    needs: []
    spec: {method: PUT, url: "http://<us-east>/put?region=${activate}", body: writer}
  dial:
    agent: dial
    needs: [switch]
    spec: {service: petstore}
"#;

fn prepare(name: &str) -> Deployment {
    let site = Deployment::new(name, &["eu-west", "us-east"]);
    site.write("petstore-failover.yaml", PETSTORE_FAILOVER);
    site.configure(PETSTORE);
    site
}

/// Waits until a service's only answer is this address.
fn until_answered(daemon: &Daemon, service: &str, address: &str) {
    let name = format!("{service}.gtm.example.com");
    until(&format!("{name} to be {address}"), PATIENCE, || {
        let answered = daemon.addresses(&name);
        assert!(!answered.is_empty(), "{name} is never empty");
        answered == [address]
    });
}

// ── the disk ──

/// A directory whose disk can be made full.
struct Disk {
    path: PathBuf,
    mounted: bool,
}

impl Disk {
    /// A small file system of its own, if this machine allows mounting one. Otherwise the kernel's
    /// limit on file sizes takes its place: writes fail just as suddenly, with another error.
    fn new(path: PathBuf) -> Self {
        std::fs::create_dir_all(&path).unwrap();
        let mut mount = Command::new("mount");
        mount
            .args(["-t", "tmpfs", "-o", "size=8m,mode=0755", "pointsman-test"])
            .arg(&path);
        let mounted = mount
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success());
        Self { path, mounted }
    }

    /// Command that starts the program so that a write beyond the limit returns an error and does
    /// not kill it.
    fn command() -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\"", BINARY]);
        command
    }

    fn fill(&self, daemon: &Daemon) {
        if self.mounted {
            let mut ballast = std::fs::File::create(self.path.join("ballast")).unwrap();
            for size in [65_536, 4096] {
                while ballast
                    .write(&vec![7; size])
                    .is_ok_and(|written| written > 0)
                {}
            }
        } else {
            limit(daemon, Some(1));
        }
    }

    fn remount(&self, how: &str) {
        let mut mount = Command::new("mount");
        let status = mount
            .args(["-o", &format!("remount,{how}")])
            .arg(&self.path)
            .status()
            .unwrap();
        assert!(status.success(), "remount,{how}");
    }

    fn free(&self, daemon: &Daemon) {
        if self.mounted {
            std::fs::remove_file(self.path.join("ballast")).unwrap();
        } else {
            limit(daemon, None);
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.mounted {
            let _ = Command::new("umount").arg("-l").arg(&self.path).status();
        }
    }
}

/// Limits the size of the files that the process may write.
fn limit(daemon: &Daemon, bytes: Option<u64>) {
    let pid = Pid::from_raw(daemon.pid() as i32);
    let before = rustix::process::getrlimit(Resource::Fsize);
    let limit = Rlimit {
        current: bytes,
        maximum: before.maximum,
    };
    rustix::process::prlimit(pid, Resource::Fsize, limit).unwrap();
}

#[test]
fn a_full_disk_pauses_workflows_and_nothing_else() {
    let mut site = prepare("full");
    let disk = Disk::new(site.daemon.directory().join("disk"));
    site.daemon.edit("path: state", "path: disk/state");
    site.start_by(Disk::command());
    let daemon = &site.daemon;
    assert_eq!(daemon.metric("pointsman_store_healthy"), Some(1.0));

    disk.fill(daemon);
    site.target("eu-west").set_healthy(false);
    until_answered(daemon, "storefront", US);
    until("the store to be told failing", PATIENCE, || {
        daemon.metric("pointsman_store_healthy") == Some(0.0)
    });
    let blocked = "pointsman_trigger{workflow=\"petstore-failover\",state=\"blocked\"}";
    until("the workflow to be told blocked", PATIENCE, || {
        daemon.metric(blocked) == Some(1.0)
    });
    let status = daemon.get("/v1/status");
    assert_eq!(status["automation"]["enabled"], false, "{status}");
    let because = status["automation"]["because"].to_string();
    assert!(because.contains("store"), "{because}");

    // Health still moves traffic in both directions. The service that a workflow moves stays where
    // it is.
    site.target("eu-west").set_healthy(true);
    until_answered(daemon, "storefront", EU);
    site.target("eu-west").set_healthy(false);
    until_answered(daemon, "storefront", US);
    until("the workflow to be told blocked", PATIENCE, || {
        daemon.metric(blocked) == Some(1.0)
    });
    assert_eq!(daemon.addresses("petstore.gtm.example.com"), [EU]);
    assert_eq!(
        site.target("us-east").puts().len(),
        0,
        "nothing acts while it cannot be written"
    );

    disk.free(daemon);
    until_answered(daemon, "petstore", US);
    until("the store to be well again", PATIENCE, || {
        daemon.metric("pointsman_store_healthy") == Some(1.0)
    });
    assert_eq!(site.target("us-east").puts().len(), 1, "once");
    assert_eq!(
        daemon.metric("pointsman_journal_facts_lost_total"),
        Some(0.0)
    );
    site.daemon.stop();
}

/// A process can keep writing to a deleted file, whose contents nobody can read later.
#[test]
fn a_deleted_state_directory_is_reported() {
    let mut site = prepare("deleted");
    site.start();
    let daemon = &site.daemon;
    std::fs::remove_dir_all(daemon.directory().join("state")).unwrap();
    let message = daemon.expect_kind(
        &[
            "region",
            "hold",
            "us-east",
            "--expires",
            "1h",
            "--reason",
            "test",
        ],
        "not_stored",
    );
    assert!(message.contains("was deleted"), "{message}");
    assert_eq!(daemon.metric("pointsman_store_healthy"), Some(0.0));
    assert_eq!(daemon.addresses("storefront.gtm.example.com"), [EU]);
    site.daemon.stop();
    site.start();
    assert!(site.daemon.status().state_new_since.is_some());
    site.daemon.until_problem("store", None);
}

#[test]
fn a_wait_stage_ends_when_its_execution_is_cancelled() {
    let mut site = prepare("waits");
    let text =
        "version: 1\nname: petstore-failover\nstages:\n  rest: {agent: wait, spec: {for: 1h}}\n";
    site.daemon.write("petstore-failover.yaml", text);
    site.start();
    site.daemon
        .order(&["workflow", "run", "petstore-failover", "--from", "eu-west"]);
    until("the stage to wait", PATIENCE, || {
        site.daemon.log().contains("petstore-failover")
            && site.daemon.executions()[0].stages[0].state.as_str() == "running"
    });
    site.daemon
        .order(&["workflow", "cancel", "petstore-failover"]);
    until("the execution to be over", PATIENCE, || {
        site.daemon.executions()[0].state.is_over()
    });
}

/// In mode `observe` no socket is opened, but with `Type=notify` systemd still waits for the ready
/// message.
#[test]
fn observe_mode_notifies_systemd_of_readiness() {
    let daemon = Daemon::prepare("observes");
    let text = "version: 1\nmode: observe\nsite: {name: fra1}\n\
                listen: {dns: [], control: control.sock}\n\
                regions: {eu-west: {}}\n";
    daemon.write("pointsman.yaml", text);
    let manager = UnixDatagram::bind(daemon.directory().join("notify.sock")).unwrap();
    manager.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut command = binary();
    command.env("NOTIFY_SOCKET", daemon.directory().join("notify.sock"));
    let mut daemon = daemon;
    daemon.launch(command);
    let mut told = [0; 512];
    let mut hear = || {
        manager
            .recv(&mut told)
            .map(|octets| String::from_utf8_lossy(&told[..octets]).into_owned())
    };
    while !hear()
        .unwrap_or_else(|why| panic!("{why}: {}", daemon.log()))
        .contains("READY=1")
    {}

    daemon.stop();
}

/// Operators often try a restart first. It must not undo what a workflow or an operator has moved:
/// the old writer is out of date.
#[test]
fn a_restart_on_an_unwritable_disk_keeps_all_state() {
    let mut site = prepare("restart");
    let disk = Disk::new(site.daemon.directory().join("disk"));
    if !disk.mounted {
        lacks("root, to mount a file system");
    }

    site.daemon.edit("path: state", "path: disk/state");
    site.start();
    site.daemon
        .run(&["dial", "petstore", "us-east=100", "--reason", "maintenance"]);
    let served = site.daemon.get("/v1/status")["generation"]
        .as_u64()
        .unwrap();
    for on_disk in ["full", "read-only"] {
        if on_disk == "full" {
            disk.fill(&site.daemon);
        }

        site.daemon.kill();
        if on_disk == "read-only" {
            // Kernels do this automatically when a disk returns errors (ext4: errors=remount-ro).
            disk.remount("ro");
        }

        site.daemon.start();
        let daemon = &site.daemon;
        let first = daemon.event("daemon.serving")["table"].as_u64().unwrap();
        assert!(
            first > served,
            "{on_disk}: table {first} is served after table {served}"
        );
        assert_eq!(
            daemon.addresses("petstore.gtm.example.com"),
            [US],
            "{on_disk}: {}",
            daemon.log()
        );

        // Writes succeed on a full disk until the free pages inside the store's file are used up.
        until("the store to fail", PATIENCE, || {
            let fails = daemon.metric("pointsman_store_healthy") == Some(0.0);
            if !fails {
                daemon.cli(&[
                    "dial",
                    "petstore",
                    "us-east=100",
                    "--reason",
                    &"x".repeat(200),
                ]);
            }

            fails
        });

        // Health still moves traffic.
        site.target("eu-west").set_healthy(false);
        daemon.until_health("eu-west", "unreachable");
        let blocked = "pointsman_trigger{workflow=\"petstore-failover\",state=\"blocked\"}";
        until("the workflow to be told blocked", PATIENCE, || {
            daemon.metric(blocked) == Some(1.0)
        });
        let because = daemon.get("/v1/status")["automation"]["because"].to_string();
        let cure = "it is tried again every 10s";

        // A store that could still be opened on a full disk recovers automatically once there is
        // room.
        let opened = on_disk == "full" && because.contains("the store is failing: No space left");
        assert!(
            opened || (because.contains("cannot") && because.contains(cure)),
            "{because}"
        );
        assert!(!because.contains("move it away"), "{because}");
        site.target("eu-west").set_healthy(true);
        daemon.until_health("eu-west", "healthy");
    }

    assert_eq!(
        site.target("us-east").puts().len(),
        0,
        "no workflow without a journal"
    );

    // Once there is room, orders given meanwhile are written without a restart, and survive one.
    site.daemon.expect_kind(
        &[
            "region",
            "hold",
            "eu-west",
            "--expires",
            "1h",
            "--reason",
            "maintenance",
        ],
        "not_stored",
    );
    disk.remount("rw");
    disk.free(&site.daemon);
    until("the store to be opened", PATIENCE, || {
        site.daemon.metric("pointsman_store_healthy") == Some(1.0)
    });
    assert_eq!(site.daemon.addresses("petstore.gtm.example.com"), [US]);
    site.daemon.kill();
    site.start();
    assert_eq!(site.daemon.region("eu-west")["duty"], "held");
    site.daemon
        .run(&["region", "release", "eu-west", "--reason", "done"]);
    assert_eq!(site.daemon.addresses("petstore.gtm.example.com"), [US]);
}

// ── starting and stopping ──

/// The time that the unit allows for stopping.
fn stop_timeout() -> Duration {
    let unit = include_str!("../../systemd/pointsman.service");
    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("TimeoutStopSec="))
        .unwrap();
    Duration::from_secs(line.strip_suffix('s').unwrap().parse().unwrap())
}

#[test]
fn stops_cleanly_and_in_time_also_while_an_agent_hangs() {
    let mut site = prepare("stop");
    site.start();
    let control = site.daemon.control();
    let dns = site.daemon.dns();
    let start = now();
    site.daemon.stop();
    assert!(
        now() - start < Duration::from_secs(5),
        "nothing was under way"
    );
    assert!(!control.exists(), "the socket is gone with its daemon");
    drop(TcpListener::bind(dns).unwrap());

    site.start();
    site.target("us-east").set_stalled(true);
    site.target("eu-west").set_healthy(false);
    until("the agent to hang", PATIENCE, || {
        site.target("us-east").puts().len() == 1
    });
    let start = now();
    site.daemon.stop();
    assert!(
        now() - start < stop_timeout(),
        "before systemd loses its patience"
    );
    let log = site.daemon.log();
    assert!(log.contains(r#""calls":1"#), "{log}");
}

#[test]
fn a_second_daemon_reports_what_is_in_use_and_by_which_process() {
    let mut site = prepare("second");
    site.start();
    let daemon = &site.daemon;
    let run = |listen: &str| {
        let config = std::fs::read_to_string(daemon.config()).unwrap();
        let (before, after) = config.split_once("listen: {").unwrap();
        let after = after.split_once('\n').unwrap().1;
        daemon.write(
            "second.yaml",
            &format!("{before}listen: {{{listen}}}\n{after}"),
        );
        let log = daemon.directory().join("second.log");
        let _ = std::fs::remove_file(&log);
        let mut command = binary();
        command
            .args(["serve", "--log", "json", "--config"])
            .arg(daemon.directory().join("second.yaml"));
        (
            Program::start(&mut command, "the second daemon", &log).may_exit(),
            log,
        )
    };

    let ended = |(mut program, log): (Program, PathBuf)| {
        program.wait();
        assert!(!program.succeeded());
        std::fs::read_to_string(log).unwrap()
    };

    // The port is in use: the message names it, and the solution.
    let dns = daemon.dns();
    let port = dns.port();
    let output = ended(run(&format!("dns: [\"{dns}\"], control: second.sock")));
    assert!(
        output.contains(&format!("{dns} (TCP): {}", Errno::ADDRINUSE)),
        "{output}"
    );
    assert!(
        output.contains(&format!("ss -lntp sport = :{port}")),
        "{output}"
    );
    let http = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = http.local_addr().unwrap();
    let output = ended(run(&format!(
        "dns: [\"127.0.0.1:0\"], http: \"{taken}\", control: second.sock"
    )));
    assert!(
        output.contains(&taken.to_string()) && output.contains("`listen: http:`"),
        "{output}"
    );

    // The control socket stays with the daemon that has it.
    let output = ended(run("dns: [\"127.0.0.1:0\"], control: control.sock"));
    assert!(output.contains("control.sock"), "{output}");
    assert_eq!(daemon.health("eu-west"), "healthy");

    // The store is in use: the start is refused, and the message names the process. A second daemon
    // would not know the dials.
    let output = ended(run("dns: [\"127.0.0.1:0\"], control: second.sock"));
    let refusal = format!("process {})", daemon.pid());
    assert!(output.contains(&refusal), "{output}");
    assert!(!output.contains("daemon.serving"), "{output}");
    assert_eq!(
        daemon.metric("pointsman_store_healthy"),
        Some(1.0),
        "the first has noticed nothing"
    );
}

#[test]
fn does_without_huge_pages() {
    let mut site = prepare("huge-pages");
    site.daemon.start();
    let status = std::fs::read_to_string(format!("/proc/{}/status", site.daemon.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}

/// A shell's default limit is 1024 open files, and clients alone may need more.
#[test]
fn raises_the_open_file_limit_and_warns_if_it_is_low() {
    let mut site = prepare("descriptors");
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "set -e; ulimit -Sn 300; ulimit -Hn 900; exec \"$0\" \"$@\"",
        BINARY,
    ]);
    site.daemon.start_by(command);
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", site.daemon.pid())).unwrap();
    let open_files = limits
        .lines()
        .find(|line| line.starts_with("Max open files"))
        .unwrap();
    let numbers: Vec<_> = open_files
        .split_whitespace()
        .filter_map(|word| word.parse::<u64>().ok())
        .collect();
    assert_eq!(numbers, [900, 900], "{limits}");
    let told = site.daemon.event("descriptors.few");
    assert_eq!(told["allowed"], 900, "{told}");
    assert!(
        told["message"].to_string().contains("LimitNOFILE"),
        "{told}"
    );
}

#[test]
fn table_generations_only_grow() {
    let mut site = prepare("generations");
    let mut served = 0;
    let mut changes = 0;
    for round in 0..8u64 {
        site.daemon.start();
        let first = site.daemon.event("daemon.serving")["table"]
            .as_u64()
            .unwrap();
        assert!(
            first > served,
            "round {round}: table {first} is served after table {served}"
        );
        served = served.max(first);

        // Every other process is killed at once, before its first write is confirmed; the others
        // while tables change.
        if round % 2 == 1 {
            site.target("eu-west").set_healthy(round % 4 == 1);
            let end = now() + Duration::from_millis(700 + 130 * round);
            while now() < end {
                let generation = site.daemon.get("/v1/status")["generation"]
                    .as_u64()
                    .unwrap();
                assert!(
                    generation >= served,
                    "table {generation} is served after table {served}"
                );
                changes += u64::from(generation > served);
                served = generation;
            }
        }

        site.daemon.kill();
    }

    assert!(changes > 0, "tables have followed each other");
}

#[test]
fn serves_on_the_sockets_that_systemd_passes() {
    let activate = find("systemd-socket-activate", "systemd", &[]);
    let mut site = prepare("activation");
    let address = site.address("dns");
    let listen = address.to_string();

    // `systemd-socket-activate` makes sockets of one kind only, but passes on those that it was
    // given.
    let mut command = Command::new(&activate);
    command.args(["--listen", &listen]).arg(&activate).args([
        "--datagram",
        "--listen",
        &listen,
        BINARY,
    ]);
    site.daemon.launch(command);
    until("the tool to listen", PATIENCE, || {
        TcpStream::connect(address).is_ok()
    });

    // Queries that arrive during the start wait in the socket, as during a restart.
    let mut answered = Vec::new();
    until("the first answer", PATIENCE, || {
        answered = addresses(address, "storefront.gtm.example.com");
        !answered.is_empty()
    });

    // The daemon answers shortly before it reports that it serves.
    until("the daemon to say that it serves", PATIENCE, || {
        !site.daemon.event("daemon.serving").is_null()
    });

    // The daemon cannot have bound the port itself, because this process still listens on it.
    assert_eq!(site.daemon.dns(), address);
    assert_eq!(answered, [EU]);
    let mut stream = TcpStream::connect(address).unwrap();
    let name = Name::parse("storefront.gtm.example.com").unwrap();
    let query = ask(9, &name, RecordType::A, None);
    stream
        .write_all(&(query.len() as u16).to_be_bytes())
        .unwrap();
    stream.write_all(&query).unwrap();
    let mut length = [0; 2];
    stream.read_exact(&mut length).unwrap();
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message).unwrap();
    assert_eq!(Message::read(&message).unwrap().sections[0].len(), 1);
    site.daemon.stop();

    // A socket unit with only one of the two kinds is an error.
    let mut command = Command::new(&activate);
    command.args(["--listen", &listen, BINARY]);
    site.daemon.launch(command);
    until("the tool to listen", PATIENCE, || {
        TcpStream::connect(address).is_ok()
    });
    assert!(!site.daemon.ends_well());
    let output = site.daemon.log();
    assert!(
        output.contains(&format!(
            "systemd passed only one of UDP and TCP for {address}"
        )),
        "{output}"
    );
}

#[test]
fn only_the_control_socket_accepts_orders() {
    let mut site = prepare("orders").with_http();
    site.configure(PETSTORE);
    site.start();
    let daemon = &site.daemon;
    let metadata = std::fs::metadata(daemon.control()).unwrap();
    assert!(metadata.file_type().is_socket());
    assert_eq!(metadata.permissions().mode() & 0o777, 0o660);

    let over_http =
        |method: &str, path: &str, body: &str| daemon.request(method, path, body).unwrap().0;
    let paths = [
        "/",
        "/healthz",
        "/readyz",
        "/metrics",
        "/v1/status",
        "/v1/executions",
        "/v1/obligations",
    ];
    for path in paths {
        assert_eq!(over_http("GET", path, ""), 200, "{path}");
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            assert_eq!(over_http(method, path, "{}"), 405, "{method} {path}");
        }
    }

    let order = r#"{"owner": "nobody", "reason": "test", "what": {"drain": {"region": "eu-west", "expires": "2100-01-01T00:00:00Z", "even_if_empty": true}}}"#;
    for path in ["/v1/orders", "/v1/reload"] {
        assert_eq!(over_http("POST", path, order), 404, "{path}");
    }

    // Zone transfers are restricted by the configuration, and this listener cannot identify its
    // clients.
    assert_eq!(over_http("GET", "/v1/zone?name=gtm.example.com", ""), 404);
    assert_eq!(daemon.region("eu-west")["duty"], "active");
    daemon.run(&[
        "region",
        "drain",
        "eu-west",
        "--reason",
        "test",
        "--expires",
        "1h",
    ]);
    assert_eq!(daemon.region("eu-west")["duty"], "drained");
    until_answered(daemon, "storefront", US);
}

// ── monitoring and units ──

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Runs a tool in the repository with this standard input.
fn tool(program: &Path, arguments: &[&str], input: &str) -> CommandOutput {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(repository());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    child.wait_with_output().unwrap().into()
}

#[test]
#[ignore = "long"]
fn two_sites_that_report_the_same_state_cause_one_alert() {
    let promtool = find("promtool", "prometheus", &[]);
    let scratch = Scratch::new("two-sites");
    let rules = repository().join("config/prometheus/alerts.yml");
    let once = include_str!("../prometheus/alerts_test.yml");
    let once = once.replace(
        "../../config/prometheus/alerts.yml",
        rules.to_str().unwrap(),
    );
    let twice: Vec<String> = once
        .lines()
        .flat_map(|line| {
            match line
                .split_once("series: '")
                .and_then(|(_, series)| series.split_once('{'))
            {
                Some((name, labels)) if !labels.contains("instance=") => ["ams1", "fra1"]
                    .map(|site| {
                        line.replace(
                            &format!("{name}{{"),
                            &format!("{name}{{instance=\"{site}\","),
                        )
                    })
                    .to_vec(),
                _ => vec![line.to_owned()],
            }
        })
        .collect();
    assert!(twice.len() > once.lines().count() + 20);
    let tests = scratch.path().join("alerts_test.yml");
    std::fs::write(&tests, twice.join("\n")).unwrap();
    let output = tool(&promtool, &["test", "rules", tests.to_str().unwrap()], "");
    assert!(output.succeeded(), "{output}");
}

#[test]
fn prometheus_accepts_the_metrics_and_the_alerts() {
    let promtool = find("promtool", "prometheus", &[]);
    for arguments in [
        ["check", "rules", "config/prometheus/alerts.yml"],
        ["test", "rules", "tests/prometheus/alerts_test.yml"],
    ] {
        let output = tool(&promtool, &arguments, "");
        assert!(output.succeeded(), "{arguments:?}: {output}");
    }

    let mut site = prepare("prometheus");

    // A cluster whose members do not run is still evaluated.
    let voters: Vec<_> = (0..3)
        .map(|_| format!("\"http://127.0.0.1:{}\"", ports::free()))
        .collect();
    let config = std::fs::read_to_string(site.daemon.config()).unwrap();
    let cluster = format!(
        "clusters:\n  sessions: {{etcd: {{inside: {{ap-south: [{}]}}}}}}\n",
        voters.join(", ")
    );
    let third = "  ap-south:\n    layers:\n      quorum: [sessions]\nservices:\n";
    let config = config
        .replace("regions:\n", &format!("{cluster}regions:\n"))
        .replace("services:\n", third);

    // A service with a check of its own, and a signed zone, so that their metrics exist too.
    let own = format!(
        "{{us-east: {{service: [{{tcp: {{address: \"{}\"}}}}]}}}}",
        site.address("us-east")
    );
    let config = config.replacen(
        "    failback:",
        &format!("    layers: {own}\n    failback:"),
        1,
    );
    let config = config.replace(
        "gtm.example.com.zone}",
        "gtm.example.com.zone, dnssec: {parent: {servers: []}}}",
    );

    // A latency map, for the same reason.
    site.daemon
        .write("latency.map", include_str!("../../config/latency.map"));
    let config = config + "geo: {latency: latency.map}\n";

    // A certificate for clients over TLS, for the same reason.
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["ns1.example.com".to_owned()]).unwrap();
    site.daemon
        .write("server.pem", &certificate.self_signed(&key).unwrap().pem());
    site.daemon.write("server.key", &key.serialize_pem());
    let config = config.replace(
        "listen: {",
        "tls: {certificate: server.pem, key: server.key}\nlisten: {tls: [\"127.0.0.1:0\"], ",
    );
    site.daemon.write("pointsman.yaml", &config);
    site.daemon.start();
    let daemon = &site.daemon;
    daemon.until_health("eu-west", "healthy");
    site.target("eu-west").set_healthy(false);
    until("a flip and a stage to be counted", PATIENCE, || {
        site.target("us-east").puts().len() == 1
    });
    until_answered(daemon, "petstore", US);

    let metrics = daemon.metrics();
    let output = tool(&promtool, &["check", "metrics"], &metrics);
    let complaints = output.to_string();
    assert!(output.succeeded() && complaints.is_empty(), "{complaints}");

    // An alert on a metric that is never exposed would never fire.
    let exposed: BTreeSet<_> = metrics
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split(['{', ' ']).next())
        .collect();
    let alerts = include_str!("../../config/prometheus/alerts.yml");
    let expressions = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "));
    let words = expressions
        .flat_map(|expression| expression.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let used: BTreeSet<_> = words
        .filter(|word| word.starts_with("pointsman_"))
        .collect();
    assert!(used.len() > 10, "{used:?}");

    // Some metrics belong to systems that this test does not have; look for them in the source
    // code.
    let elsewhere = [
        "pointsman_alias_state",
        "pointsman_certificate_expiry_timestamp_seconds",
        "pointsman_channel_up",
        "pointsman_cluster_parts",
        "pointsman_cluster_sides",
        "pointsman_database_alert",
        "pointsman_api_certificate_expiry_timestamp_seconds",
        "pointsman_api_credential_expiry_timestamp_seconds",
        "pointsman_database_failover_timestamp_seconds",
        "pointsman_database_loss_timestamp_seconds",
        "pointsman_database_protected",
        "pointsman_forecast_shortfall",
        "pointsman_kubernetes_held_deletions",
        "pointsman_kubernetes_watch_up",
        "pointsman_pool_addresses",
        "pointsman_pool_below_minimum",
        "pointsman_region_load_stale",
        "pointsman_region_readmitted_services",
        "pointsman_region_utilisation_ratio",
        "pointsman_shared_state",
        "pointsman_site_blocked_rollovers",
        "pointsman_site_clock_offset_seconds",
        "pointsman_site_connected",
        "pointsman_site_leads",
        "pointsman_site_same_config",
        "pointsman_store_quota_bytes",
        "pointsman_store_size_bytes",
        "pointsman_zone_shrunk_timestamp_seconds",
    ];
    let source = concat!(
        include_str!("../../crates/daemon/admin/src/tls.rs"),
        include_str!("../../crates/daemon/control/src/expiries.rs"),
        include_str!("../../crates/daemon/control/src/telemetry.rs"),
        include_str!("../../crates/daemon/control/src/telemetry/pools.rs"),
        include_str!("../../crates/daemon/control/src/telemetry/declared.rs"),
        include_str!("../../crates/daemon/control/src/telemetry/load.rs"),
        include_str!("../../crates/daemon/control/src/telemetry/scrape.rs"),
        include_str!("../../crates/daemon/control/src/telemetry/steering.rs")
    );
    assert!(
        elsewhere
            .iter()
            .all(|metric| source.matches(&format!("\"{metric}\"")).count() > 1)
    );
    let missing: Vec<_> = used
        .difference(&exposed)
        .filter(|metric| !elsewhere.contains(*metric))
        .collect();
    assert!(missing.is_empty(), "{missing:?} are not among {exposed:?}");

    // Every label value that an alert names is exposed too.
    for (label, values) in [
        ("pointsman_region_health", ["no_quorum", "unreachable"]),
        ("pointsman_trigger", ["blocked", "idle"]),
        ("pointsman_dnssec_parent", ["differs", "unknown"]),
    ] {
        for value in values {
            assert!(
                metrics
                    .lines()
                    .any(|line| line.starts_with(label) && line.contains(&format!("=\"{value}\"")))
            );
        }
    }
}

#[test]
fn the_unit_is_valid_and_hardened() {
    let analyze = find("systemd-analyze", "systemd", &[]);
    let scratch = Scratch::new("unit");
    let units = ["pointsman.service", "pointsman.socket"].map(|name| {
        let unit = std::fs::read_to_string(repository().join("systemd").join(name)).unwrap();
        assert!(name.ends_with("socket") || unit.contains("ExecStart=/usr/bin/pointsman serve "));
        // `systemd-analyze verify` requires that the program exists where the unit says.
        let path = scratch.path().join(name);
        std::fs::write(&path, unit.replace("/usr/bin/pointsman", BINARY)).unwrap();
        path.to_str().unwrap().to_owned()
    });
    let verified = tool(&analyze, &["verify", &units[0], &units[1]], "");
    assert!(verified.succeeded(), "{verified}");
    let complaints = verified.to_string();
    let ours: Vec<_> = complaints
        .lines()
        .filter(|line| line.contains("pointsman"))
        .collect();
    assert!(ours.is_empty(), "{ours:?}");

    // The exposure score ranges from 0 (fully confined) to 100 (not confined).
    let security = [
        "security",
        "--offline=true",
        "--threshold=20",
        "--no-pager",
        &units[0],
    ];
    let judged = tool(&analyze, &security, "");
    assert!(judged.succeeded(), "{judged}");
}

// ── invalid files ──

#[test]
fn the_committed_configuration_is_valid_and_check_prints_its_guarantees() {
    let output = pointsman(&repository().join("config/pointsman.yaml"), &["check"]);
    let printed = output.to_string();
    assert!(output.succeeded(), "{printed}");
    for bound in [
        "config/pointsman.yaml is valid: 2 regions, 6 checks, 2 clusters with 8 members",
        "a broken eu-west is known within",
        "answers may be cached (TTL) for at most",
        "the last client has left within",
        "a failed region stays out for at least",
        "then its workflow waits                              10 s",
        "without eu-west: 100 of 200 (50 %)",
        "an operator is asked before another is promoted",
    ] {
        assert!(printed.contains(bound), "`{bound}` is not in:\n{printed}");
    }

    assert!(output.err.is_empty(), "no warnings: {printed}");
}

#[test]
fn the_committed_configuration_can_be_copied_to_where_the_unit_expects_it() {
    let scratch = Scratch::new("copied");
    let there = scratch.path().join("pointsman");
    let copied = tool(
        Path::new("cp"),
        &[
            "-r",
            repository().join("config").to_str().unwrap(),
            there.to_str().unwrap(),
        ],
        "",
    );
    assert!(copied.succeeded(), "{copied}");
    let output = pointsman(&there.join("pointsman.yaml"), &["check"]);
    assert!(output.succeeded() && output.err.is_empty(), "{output}");
}

/// A committed file with one place changed, and the expected message.
struct Broken {
    file: &'static str,
    from: &'static str,
    to: &'static str,
    /// Line and column of the error in the changed file.
    at: &'static str,
    says: &'static str,
    cure: &'static str,
}

const CONFIG: &str = "config/pointsman.yaml";
const WORKFLOW: &str = "config/workflows/petstore-failover.yaml";
const ZONE_FILE: &str = "config/zones/gtm.example.com.zone";

const BROKEN: [Broken; 20] = [
    Broken {
        file: CONFIG,
        from: "mode: act  ",
        to: "mod: act  ",
        at: "4:1",
        says: "unknown key `mod`",
        cure: "did you mean `mode`?",
    },
    Broken {
        file: CONFIG,
        from: "version: 1",
        to: "version: 2",
        at: "3:10",
        says: "this program reads version 1, not 2",
        cure: "write `version: 1`",
    },
    Broken {
        file: CONFIG,
        from: "interval: 5s,",
        to: "interval: 5,",
        at: "17:21",
        says: "`5` has no unit",
        cure: "write 5s, 5m or 5ms",
    },
    Broken {
        file: CONFIG,
        from: "timeout: 2s",
        to: "timeout: 6s",
        at: "17:10",
        says: "a timeout of 6s does not fit into an interval of 5s",
        cure: "a probe must be over before the next one starts",
    },
    Broken {
        file: CONFIG,
        from: "127.0.0.1:5353",
        to: "127.0.0.1",
        at: "9:9",
        says: "`127.0.0.1` is not an address and a port",
        cure: "write it like \"127.0.0.1:53\"",
    },
    Broken {
        file: CONFIG,
        from: "sites: [fra1]",
        to: "sites: [ams1]",
        at: "5:14",
        says: "`sites` does not list `fra1`",
        cure: "lists every site that shares this configuration",
    },
    Broken {
        file: CONFIG,
        from: "all_down: serve_all",
        to: "all_down: serve_al",
        at: "61:15",
        says: "unknown kind `serve_al`",
        cure: "did you mean `serve_all`?",
    },
    Broken {
        file: CONFIG,
        from: "eu-west: {a: [192.0.2.10], aaaa: [\"2001:db8::10\"]}",
        to: "eu-west: {}",
        at: "58:7",
        says: "region `eu-west` gives no records",
        cure: "never empty",
    },
    Broken {
        file: CONFIG,
        from: "failback: manual",
        to: "failback: {auto: {after: 1m}}",
        at: "63:3",
        says: "cannot fail back automatically",
        cure: "write `failback: manual`",
    },
    Broken {
        file: CONFIG,
        from: "[storefront.gtm.example.com]",
        to: "[storefront.example.org]",
        at: "55:13",
        says: "is in none of the zones",
        cure: "add its zone under `zones:`",
    },
    Broken {
        file: CONFIG,
        from: "region: eu-west, turns",
        to: "region: eu-wset, turns",
        at: "74:61",
        says: "there is no region `eu-wset`",
        cure: "did you mean `eu-west`?",
    },
    Broken {
        file: CONFIG,
        from: "turns: [no_quorum, unreachable]",
        to: "turns: [unknown]",
        at: "74:78",
        says: "cannot start on `unknown`",
        cure: "name the health that was found",
    },
    Broken {
        file: CONFIG,
        from: "port=5442 user=pointsman",
        to: "port=5442 user=pointsman sslmode=verify",
        at: "34:80",
        says: "`verify` is not an sslmode",
        cure: "verify-full",
    },
    Broken {
        file: CONFIG,
        from: "zones/gtm.example.com.zone",
        to: "zones/nothing.zone",
        at: "14:35",
        says: "nothing.zone: No such file or directory",
        cure: "starts at the directory of the file that names it",
    },
    Broken {
        file: CONFIG,
        from: "workflows/petstore-failover.yaml",
        to: "workflows/nothing.yaml",
        at: "74:12",
        says: "nothing.yaml: No such file or directory",
        cure: "starts at the directory of the file that names it",
    },
    Broken {
        file: WORKFLOW,
        from: "agent: capacity",
        to: "agent: capactiy",
        at: "16:12",
        says: "unknown kind `capactiy`",
        cure: "did you mean `capacity`?",
    },
    Broken {
        file: WORKFLOW,
        from: "{service: petstore}",
        to: "{service: petstroe}",
        at: "34:21",
        says: "there is no service `petstroe`",
        cure: "did you mean `petstore`?",
    },
    Broken {
        file: WORKFLOW,
        from: "role: reader",
        to: "role: raeder",
        at: "38:40",
        says: "unknown kind `raeder`",
        cure: "did you mean `reader`?",
    },
    Broken {
        file: ZONE_FILE,
        from: "IN CNAME storefront",
        to: "IN CNAMEE storefront",
        at: "20:16",
        says: "`CNAMEE` is not a record type",
        cure: "did you mean CNAME?",
    },
    Broken {
        file: ZONE_FILE,
        from: "1209600    ; expire",
        to: "soon       ; expire",
        at: "9:21",
        says: "`soon` is not a number of seconds",
        cure: "like 3600 or 1h",
    },
];

/// Copies the committed files into a directory, to be broken there.
fn copy_of_the_set(scratch: &Scratch) -> PathBuf {
    for file in [CONFIG, WORKFLOW, ZONE_FILE] {
        let to = scratch.path().join(file);
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        std::fs::copy(repository().join(file), to).unwrap();
    }
    scratch.path().join(CONFIG)
}

fn break_it(scratch: &Scratch, broken: &Broken) {
    let path = scratch.path().join(broken.file);
    let text = std::fs::read_to_string(&path).unwrap();
    assert_eq!(
        text.matches(broken.from).count(),
        1,
        "`{}` once in {}",
        broken.from,
        broken.file
    );
    std::fs::write(path, text.replace(broken.from, broken.to)).unwrap();
}

#[test]
fn every_error_is_shown_with_its_location_and_a_fix() {
    for broken in &BROKEN {
        let scratch = Scratch::new("broken");
        let config = copy_of_the_set(&scratch);
        break_it(&scratch, broken);
        for command in [&["check"][..], &["serve", "--log", "json"]] {
            let output = pointsman(&config, command);
            let printed = &output.err;
            let about = format!(
                "{command:?} with `{}` for `{}`:\n{printed}",
                broken.to, broken.from
            );
            assert_eq!(output.code, Some(1), "{about}");
            assert!(output.out.is_empty(), "{about}");
            let error = printed
                .split("error: ")
                .find(|error| error.contains(broken.says));
            let error = error.unwrap_or_else(|| panic!("not told `{}`: {about}", broken.says));

            // The message shows the location, the line, and a marker below the error.
            let place = format!(
                "--> {}:{}\n",
                scratch.path().join(broken.file).display(),
                broken.at
            );
            assert!(error.contains(&place), "not `{place}`: {about}");
            let line = broken.at.split(':').next().unwrap();
            let quoted = error
                .lines()
                .find(|quoted| quoted.trim_start().starts_with(&format!("{line} |")));
            assert!(quoted.is_some() && error.contains('^'), "{about}");
            assert!(error.contains(broken.cure), "no cure: {about}");
        }
    }
}

/// A device or a pipe in place of a file could block a reload forever, or use up all memory.
#[test]
fn devices_and_endless_pipes_are_refused() {
    let scratch = Scratch::new("endless");
    let config = copy_of_the_set(&scratch);
    let pipe = scratch.path().join("pipe");
    tool(Path::new("mkfifo"), &[pipe.to_str().unwrap()], "");
    for (file, at) in [
        (ZONE_FILE, "config/pointsman.yaml:14:"),
        (WORKFLOW, "config/pointsman.yaml:"),
    ] {
        let path = scratch.path().join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        for endless in [Path::new("/dev/zero"), &pipe] {
            std::fs::remove_file(&path).unwrap();
            std::os::unix::fs::symlink(endless, &path).unwrap();
            let output = pointsman(&config, &["check"]);
            assert_eq!(output.code, Some(1), "{output}");
            assert!(
                output.err.contains("it is not a regular file") && output.err.contains(at),
                "{output}"
            );
        }

        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, text).unwrap();
    }

    // A file named on the command line may be a pipe, but its size is limited.
    let output = pointsman(Path::new("/dev/zero"), &["check"]);
    assert!(
        output.code == Some(3) && output.err.contains("67108864"),
        "{output}"
    );
}

/// The exit code tells scripts whether a file is invalid or is missing.
#[test]
fn a_missing_file_has_another_exit_code_than_an_invalid_one() {
    let scratch = Scratch::new("no-file");
    let none = scratch.path().join("nosuch.yaml");
    for command in [
        &["check"][..],
        &["keys", "list"],
        &["workflow", "lint"],
        &["query", "www.x.test"],
        &["serve"],
    ] {
        let output = pointsman(&none, command);
        assert!(
            output.code == Some(3) && output.err.contains("nosuch.yaml"),
            "{command:?}: {output}"
        );
        assert!(
            !output.err.contains("errors") && !output.err.contains("1 error"),
            "{command:?}: {output}"
        );
    }
}

/// The configuration's errors come first, because it defines the names that workflows may use.
#[test]
fn all_errors_are_reported_at_once() {
    let in_config = ["`fra1`", "serve_al", "eu-wset", "sslmode", "no records"];
    let beside_it = ["petstroe", "raeder", "CNAMEE", "soon"];
    for description in [&in_config[..], &beside_it] {
        let scratch = Scratch::new("all-broken");
        let config = copy_of_the_set(&scratch);
        let fits = |broken: &&Broken| description.iter().any(|word| broken.says.contains(word));
        let together: Vec<_> = BROKEN.iter().filter(fits).collect();
        assert_eq!(together.len(), description.len());
        for broken in &together {
            break_it(&scratch, broken);
        }

        let output = pointsman(&config, &["check"]);
        let printed = &output.err;
        assert_eq!(output.code, Some(1));
        for broken in &together {
            assert!(
                printed.contains(broken.says),
                "`{}` is missing:\n{printed}",
                broken.says
            );
        }

        assert!(
            printed.contains(&format!(": {} errors\n", together.len())),
            "{printed}"
        );
    }
}
