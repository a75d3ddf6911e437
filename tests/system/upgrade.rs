//! Upgrades under load: no query is lost, no state is forgotten, and a successor that never serves
//! changes nothing.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read the clock and fail loudly"
)]

use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::common::daemon::{BINARY, CommandOutput, Daemon};
use crate::common::deployment::Deployment;
use crate::common::servers::certificates;
use crate::common::{client, until};
use crate::history::{explain, history, moment};
use hickory_proto::op::{DnsRequest, DnsRequestOptions, Query};
use hickory_server::net::NetError;
use hickory_server::net::h2::HttpsClientStream;
use hickory_server::net::quic::QuicClientStream;
use hickory_server::net::runtime::TokioRuntimeProvider;
use hickory_server::net::tcp::TcpClientStream;
use hickory_server::net::tls::tls_exchange;
use hickory_server::net::xfer::{DnsExchange, DnsHandle, FirstAnswer};
use pointsman_wire::{AskEdns, Message, Name, RecordType, ask, ask_by_edns};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::{interval, timeout};

const NAME: &str = "storefront.gtm.example.com";
const EU: &str = "192.0.2.10";
const US: &str = "198.51.100.10";
const PATIENCE: Duration = Duration::from_secs(20);
/// Number of UDP clients, and the interval at which each sends a query: 4000 queries per second in
/// total.
const CLIENTS: usize = 100;
const EVERY: Duration = Duration::from_millis(25);

const CONFIG: &str = r#"
listen:
  dns: ["<dns>"]
  tls: ["<tls>"]
  https: ["<https>"]
  quic: ["<quic>"]
  http: "<http>"
  control: control.sock
tls: {certificate: server.pem, key: server.key}
dns: {udp_threads: 2}
defaults: {check: {interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}
regions:
  eu-west: {layers: {reach: [{tcp: {address: "<eu-west>"}}]}}
  us-east: {layers: {reach: [{tcp: {address: "<us-east>"}}]}}
services:
  storefront:
    names: [storefront.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [198.51.100.10]}}
"#;

/// A daemon whose program file can be replaced, with two regions that are always healthy.
fn start(name: &str) -> Deployment {
    start_with(name, "").0
}

/// `more` is added to the zone's configuration. Also returns the main process that was last
/// reported to the service manager; 0 if none was.
fn start_with(name: &str, more: &str) -> (Deployment, Arc<AtomicI32>) {
    let site = Deployment::new(name, &["eu-west", "us-east"]).with_http();
    let mut site = site.with_port("tls").with_port("https").with_port("quic");
    certificates(site.daemon.directory());
    site.configure(&format!(
        "zones: [{{name: gtm.example.com, file: gtm.example.com.zone{more}}}]{CONFIG}"
    ));
    install(&site.daemon, BINARY.as_ref());
    let socket = site.daemon.directory().join("notify.sock");
    let main_process = listen_as_manager(UnixDatagram::bind(&socket).unwrap());
    let mut command = Command::new(program(&site.daemon));
    command.env_clear().env("NOTIFY_SOCKET", socket);
    site.start_for_upgrades(command);
    (site, main_process)
}

fn upgrade(site: &Deployment) -> CommandOutput {
    site.daemon.cli(&["upgrade"])
}

/// Functions that connect over TCP, TLS, HTTPS and QUIC.
fn connections(site: &Deployment) -> Vec<Connects> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(site.daemon.directory().join("ca.pem")).unwrap();
    roots.add(ca).unwrap();
    let trust = move |protocol: &str| {
        let provider = Arc::new(pointsman_io::crypto_provider());
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions().unwrap();
        let mut config = config
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        config
    };

    let dot = trust("dot");
    let h2 = Arc::new(trust("h2"));
    let doq = trust("doq");
    let [dns, tls, https, quic] = ["dns", "tls", "https", "quic"].map(|port| site.address(port));
    let host = "localhost";
    vec![
        Box::new(move |provider| {
            Box::pin(TcpClientStream::exchange(
                dns, None, PATIENCE, None, provider,
            ))
        }),
        Box::new(move |provider| {
            let name = ServerName::try_from(host).unwrap();
            Box::pin(tls_exchange(
                tls,
                name,
                dot.clone(),
                PATIENCE,
                None,
                provider,
            ))
        }),
        Box::new(move |provider| {
            let stream = HttpsClientStream::builder(Arc::clone(&h2), provider);
            Box::pin(stream.exchange(https, host.into(), "/dns-query".into()))
        }),
        Box::new(move |_| {
            let stream = QuicClientStream::builder().crypto_config(doq.clone());
            Box::pin(async move {
                let (exchange, background) =
                    DnsExchange::from_stream(stream.build(quic, host.into()).await?);
                tokio::spawn(background);
                Ok(exchange)
            })
        }),
    ]
}

/// Drains a region, which requires a store that can be written to.
#[track_caller]
fn drain(site: &Deployment, region: &str) {
    site.daemon.run(&[
        "region",
        "drain",
        region,
        "--expires",
        "1h",
        "--reason",
        "upgrade test",
    ]);
}

#[track_caller]
fn release(site: &Deployment, region: &str) {
    site.daemon
        .run(&["region", "release", region, "--reason", "upgrade test"]);
}

fn duty(site: &Deployment, region: &str) -> String {
    site.daemon.region(region)["duty"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn table_generation(site: &Deployment) -> u64 {
    site.daemon.get("/v1/status")["generation"]
        .as_u64()
        .unwrap()
}

/// Receives notifications as the service manager does. A sender may wait until its message was
/// processed.
fn listen_as_manager(socket: UnixDatagram) -> Arc<AtomicI32> {
    let main = Arc::<AtomicI32>::default();
    let told = Arc::clone(&main);
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(len) = socket.recv(&mut buffer) {
            let output = String::from_utf8_lossy(&buffer[..len]);
            let id = output
                .lines()
                .find_map(|line| line.strip_prefix("MAINPID=")?.parse().ok());
            id.inspect(|id| told.store(*id, Ordering::Relaxed));
        }
    });
    main
}

pub fn program(daemon: &Daemon) -> PathBuf {
    daemon.directory().join("pointsman")
}

/// Replaces the program file as a package manager does: running processes keep the old file.
pub fn install(daemon: &Daemon, what: &std::path::Path) {
    let beside = daemon.directory().join("pointsman.new");

    // `cp` does the writing, not this process: a child that another test starts meanwhile would
    // inherit the open file, and a program that is open for writing cannot be run.
    assert!(
        Command::new("cp")
            .arg(what)
            .arg(&beside)
            .status()
            .unwrap()
            .success()
    );
    std::fs::rename(beside, program(daemon)).unwrap();
}

pub fn install_script(daemon: &Daemon, script: &str) {
    let file = daemon.directory().join("script");
    std::fs::write(&file, format!("#!/bin/sh\n{script}\n")).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o755)).unwrap();
    install(daemon, &file);
}

fn successor_of(output: &CommandOutput) -> Pid {
    assert!(output.succeeded(), "{output}");
    let id = output
        .out
        .split_whitespace()
        .nth(1)
        .and_then(|id| id.parse().ok());
    Pid::from_raw(id.unwrap_or_else(|| panic!("{output}"))).unwrap()
}

/// Clients that send queries at a steady rate, each from a port of its own, so that the sockets of
/// all threads get some.
struct Load {
    stop: Arc<AtomicBool>,
    clients: JoinHandle<Vec<Tally>>,
}

/// Results of one client.
#[derive(Default)]
struct Tally {
    answered: usize,
    lost: Vec<String>,
    /// How often the server has closed the client's connection.
    closed: usize,
}

impl Load {
    /// Starts clients over UDP.
    fn start(server: SocketAddr) -> Self {
        Self::start_with(server, Vec::new())
    }

    /// Starts clients over UDP, and clients that keep their connections.
    fn start_with(server: SocketAddr, connections: Vec<Connects>) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let stopped = Arc::clone(&stop);
        let clients = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                let mut clients = Vec::new();
                for connects in connections {
                    clients.push(tokio::spawn(ask_over_connections(
                        connects,
                        Arc::clone(&stopped),
                    )));
                }

                for _ in 0..CLIENTS {
                    clients.push(tokio::spawn(ask_over_udp(server, Arc::clone(&stopped))));
                    tokio::time::sleep(EVERY / CLIENTS as u32).await;
                }

                let mut tallies = Vec::new();
                for client in clients {
                    tallies.push(client.await.unwrap());
                }

                tallies
            })
        });
        Self { stop, clients }
    }

    /// Stops the clients. Fails if a query was lost, if there were too few queries, or if any
    /// connection was not closed exactly `closed` times.
    #[track_caller]
    fn stop(self, closed: usize) {
        self.stop.store(true, Ordering::Relaxed);
        let tallies = self.clients.join().unwrap();
        let answered: usize = tallies.iter().map(|tally| tally.answered).sum();
        let lost: Vec<_> = tallies.iter().flat_map(|tally| &tally.lost).collect();
        assert!(
            lost.is_empty(),
            "{} lost of {}: {:?}",
            lost.len(),
            answered + lost.len(),
            lost.first()
        );
        assert!(
            answered > 10 * CLIENTS,
            "only {answered} questions were asked"
        );
        let connections = &tallies[..tallies.len() - CLIENTS];
        let seen: Vec<_> = connections.iter().map(|tally| tally.closed).collect();
        assert!(
            seen.iter().all(|seen| *seen == closed),
            "closed {seen:?} times, and not {closed}"
        );
    }
}

async fn ask_over_udp(server: SocketAddr, stop: Arc<AtomicBool>) -> Tally {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.connect(server).await.unwrap();
    let mut tally = Tally::default();
    let mut pace = interval(EVERY);
    let mut buffer = [0; 512];
    for id in (0..=u16::MAX).cycle() {
        pace.tick().await;
        if stop.load(Ordering::Relaxed) {
            break;
        }

        socket
            .send(&ask(id, &Name::parse(NAME).unwrap(), RecordType::A, None))
            .await
            .unwrap();
        let answer = match timeout(PATIENCE, socket.recv(&mut buffer)).await {
            Ok(Ok(len)) => Message::read(&buffer[..len]).map_err(|why| why.to_owned()),
            Ok(Err(why)) => Err(why.to_string()),
            Err(why) => Err(why.to_string()),
        };
        match answer {
            Ok(answer) if answer.id == id && answer.sections[0].len() == 1 => tally.answered += 1,
            Ok(answer) => tally.lost.push(answer.to_string()),
            Err(why) => tally.lost.push(why),
        }
    }

    tally
}

/// Opens a connection with hickory's client, to be kept as long as it lasts.
type Connects = Box<dyn Fn(TokioRuntimeProvider) -> Connecting + Send>;
type Connecting =
    Pin<Box<dyn Future<Output = Result<DnsExchange<TokioRuntimeProvider>, NetError>> + Send>>;

async fn ask_over_connections(connects: Connects, stop: Arc<AtomicBool>) -> Tally {
    let mut tally = Tally::default();
    let mut pace = interval(EVERY);

    // Its background tasks end when the last clone of this is dropped.
    let provider = TokioRuntimeProvider::new();
    let mut connection = connects(provider.clone()).await.unwrap();
    loop {
        pace.tick().await;

        // After the stop signal each client sends one last query, which shows whether its
        // connection was closed.
        let last = stop.load(Ordering::Relaxed);
        let mut answer = ask_by(&connection).await;
        if answer.is_err() {
            // A client that repeats its query over a new connection is answered.
            tally.closed += 1;
            answer = match connects(provider.clone()).await {
                Ok(new) => {
                    connection = new;
                    ask_by(&connection).await
                }
                Err(why) => Err(why.to_string()),
            };
        }

        match answer {
            Ok(1) => tally.answered += 1,
            other => tally.lost.push(format!("{other:?}")),
        }
        if last {
            return tally;
        }
    }
}

/// Sends a query; returns the number of addresses in the answer.
async fn ask_by(connection: &DnsExchange<TokioRuntimeProvider>) -> Result<usize, String> {
    let mut message = hickory_proto::op::Message::query();
    message.add_query(Query::query(
        format!("{NAME}.").parse().unwrap(),
        hickory_proto::rr::RecordType::A,
    ));
    let request = DnsRequest::new(message, DnsRequestOptions::default());
    let answer = timeout(PATIENCE, connection.send(request).first_answer()).await;
    let answer = answer
        .map_err(|why| why.to_string())?
        .map_err(|why| why.to_string())?;
    Ok(answer.answers.len())
}

#[test]
fn an_upgrade_loses_no_query_and_no_state() {
    let (mut site, main_process) = start_with("upgrade", "");
    drain(&site, "eu-west");
    assert_eq!(client::addresses(site.address("dns"), NAME), [US]);
    let mut generation = table_generation(&site);
    let load = Load::start_with(site.address("dns"), connections(&site));

    // A successor can be upgraded too.
    let turns = 3;
    let mut before = None;
    for turn in 0..turns {
        install(&site.daemon, BINARY.as_ref());
        let successor = successor_of(&upgrade(&site));
        match before {
            None => assert!(site.daemon.ends_well(), "the first process ends, and well"),
            Some(before) => until("the process before to end", PATIENCE, || {
                test_kill_process(before).is_err()
            }),
        }

        before = Some(successor);
        assert_eq!(
            Pid::from_raw(main_process.load(Ordering::Relaxed)),
            Some(successor),
            "the service manager follows"
        );
        assert_eq!(duty(&site, "eu-west"), "drained", "turn {turn}");
        let now = table_generation(&site);
        assert!(
            now > generation,
            "generations only grow: {now} after {generation}"
        );
        generation = now;
        kill_process(successor, Signal::HUP).unwrap();
    }

    load.stop(turns);
    assert_eq!(client::addresses(site.address("dns"), NAME), [US]);

    // The last process accepts orders and writes them.
    release(&site, "eu-west");
    until("the region to be back", PATIENCE, || {
        client::addresses(site.address("dns"), NAME) == [EU]
    });
}

/// Whether an answer has a signature.
fn is_signed(server: SocketAddr) -> bool {
    let edns = AskEdns {
        payload: 1232,
        dnssec_ok: true,
        ..AskEdns::default()
    };
    let query = ask_by_edns(7, &Name::parse(NAME).unwrap(), RecordType::A, Some(&edns));
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.send_to(&query, server).unwrap();
    let mut buffer = [0; 1500];
    let len = socket.recv(&mut buffer).unwrap();
    let answer = Message::read(&buffer[..len]).unwrap();
    let has = |rtype| {
        answer.sections[0]
            .iter()
            .any(|record| record.rtype == rtype)
    };
    assert!(has(RecordType::A), "{answer}");
    has(RecordType::RRSIG)
}

/// Signing a large zone takes a while. A successor does it while the old process still has the
/// store, and the old process has nothing to sign again if the upgrade fails.
#[test]
fn an_upgrade_follows_a_symbolic_link_that_was_changed() {
    let mut site = start("upgrade-link");
    site.daemon.stop();
    let link = program(&site.daemon);
    let old = site.daemon.directory().join("pointsman-1");
    std::fs::rename(&link, &old).unwrap();
    std::os::unix::fs::symlink(&old, &link).unwrap();
    site.start_for_upgrades(Command::new(&link));
    for new in [std::path::Path::new(BINARY), &old] {
        std::fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(new, &link).unwrap();
        let running = format!(
            "/proc/{}/exe",
            successor_of(&upgrade(&site)).as_raw_nonzero()
        );
        assert_eq!(
            std::fs::read_link(running).unwrap(),
            new.canonicalize().unwrap()
        );
    }
}

#[test]
fn a_successor_signs_zones_before_the_handover() {
    let (site, _) = start_with("upgrade-signed", ", dnssec: {parent: {servers: []}}");
    let signed = || site.daemon.log().matches("dnssec.signed").count();
    let settled = || {
        site.daemon
            .status()
            .signed_zones
            .iter()
            .all(|zone| zone.in_force)
    };

    until("the keys to be in force", PATIENCE, settled);
    assert!(
        is_signed(site.address("dns")) && signed() > 0,
        "{}",
        site.daemon.log()
    );

    // This successor dies after it was allowed to open the store.
    let before = signed();
    install_script(&site.daemon, "echo prepared >&0; read go; exit 3");
    let output = upgrade(&site);
    assert!(
        output.code == Some(1) && output.err.contains("exit status: 3"),
        "{output}"
    );
    site.daemon.until_event("daemon.handing_over");
    for _ in 0..10 {
        assert!(is_signed(site.address("dns")));
        std::thread::sleep(Duration::from_millis(100));
    }

    drain(&site, "us-east");
    release(&site, "us-east");
    assert!(is_signed(site.address("dns")));
    assert_eq!(
        signed(),
        before,
        "what is signed stays signed: {}",
        site.daemon.log()
    );

    install(&site.daemon, BINARY.as_ref());
    let told = site.daemon.log().len();
    let stop = Arc::<AtomicBool>::default();
    let watcher = std::thread::spawn({
        let stop = Arc::clone(&stop);
        let server = site.address("dns");
        move || {
            let mut unsigned = 0;
            while !stop.load(Ordering::Relaxed) {
                unsigned += usize::from(!is_signed(server));
            }
            unsigned
        }
    });
    successor_of(&upgrade(&site));
    stop.store(true, Ordering::Relaxed);
    assert_eq!(
        watcher.join().unwrap(),
        0,
        "no answer is without its signature meanwhile"
    );
    assert!(is_signed(site.address("dns")));
    let log = site.daemon.log().split_off(told);
    let at = |event: &str| {
        log.find(event)
            .unwrap_or_else(|| panic!("no {event} in {log}"))
    };
    assert!(at("daemon.upgrading") < at("dnssec.signed"), "{log}");
    assert!(at("dnssec.signed") < at("daemon.handing_over"), "{log}");
    assert_eq!(
        log.matches("dnssec.signed").count(),
        1,
        "once is enough: {log}"
    );
}

#[test]
fn neither_a_reload_nor_a_new_table_loses_a_query() {
    let site = start("swaps");
    let zone =
        std::fs::read_to_string(site.daemon.directory().join("gtm.example.com.zone")).unwrap();
    let load = Load::start(site.address("dns"));
    for turn in 0..10 {
        drain(&site, "eu-west");
        site.daemon.write(
            "gtm.example.com.zone",
            &format!("{zone}new{turn} A 192.0.2.99\n"),
        );
        site.daemon.run(&["reload"]);
        assert_eq!(
            client::addresses(site.address("dns"), &format!("new{turn}.gtm.example.com")),
            ["192.0.2.99"]
        );
        release(&site, "eu-west");
    }

    load.stop(0);
}

#[test]
fn a_successor_that_fails_to_start_changes_nothing() {
    let mut site = start("upgrade-fails");
    let config = std::fs::read_to_string(site.daemon.config()).unwrap();
    let load = Load::start_with(site.address("dns"), connections(&site));
    let refused = |description: &str| {
        let output = upgrade(&site);
        assert_eq!(output.code, Some(1), "{output}");
        assert!(output.err.contains(description), "{output}");
        // The old process answers and has its store: it writes an order.
        drain(&site, "us-east");
        assert_eq!(duty(&site, "us-east"), "drained");
        release(&site, "us-east");
    };

    // The successor ends at once.
    install_script(&site.daemon, "exit 7");
    refused("exit status: 7");

    // The successor sends an unexpected message.
    install_script(&site.daemon, "echo hello >&0; sleep 60");
    refused("`hello`");

    // The successor dies after it was allowed to open the store.
    install_script(&site.daemon, "echo prepared >&0; read go; exit 3");
    refused("exit status: 3");
    let handovers = || site.daemon.events("daemon.handing_over").len();
    until("the first handover to be logged", PATIENCE, || {
        handovers() == 1
    });

    // There is no program file to start.
    std::fs::remove_file(program(&site.daemon)).unwrap();
    refused("cannot start");

    // The program is fine, but the configuration has an error.
    install(&site.daemon, BINARY.as_ref());
    site.daemon.write(
        "pointsman.yaml",
        &config.replace("mode: act", "mode: act\nmood: bad"),
    );
    let output = site.daemon.cli(&[
        "upgrade",
        "--control",
        site.daemon.control().to_str().unwrap(),
    ]);
    assert_eq!(output.code, Some(1), "{output}");
    assert_eq!(handovers(), 1, "it ended before a handover began: {output}");

    // The successor answers queries already, and then cannot create its control socket.
    site.daemon.write(
        "pointsman.yaml",
        &config.replace(
            "control: control.sock",
            "control: pointsman.yaml/control.sock",
        ),
    );
    let output = site.daemon.cli(&[
        "upgrade",
        "--control",
        site.daemon.control().to_str().unwrap(),
    ]);
    assert_eq!(output.code, Some(1), "{output}");
    until("the second handover to be logged", PATIENCE, || {
        handovers() == 2
    });
    site.daemon.write("pointsman.yaml", &config);

    // After all these failures an upgrade to a working program succeeds.
    successor_of(&upgrade(&site));
    assert!(site.daemon.ends_well());
    site.daemon.run(&["status"]);
    load.stop(1);
}

#[test]
fn the_history_continues_after_an_upgrade() {
    let mut site = start("upgrade-history");
    drain(&site, "eu-west");
    let then = moment();
    let orders = history(&site.daemon, "--kind order").entries;
    successor_of(&upgrade(&site));
    assert!(site.daemon.ends_well());
    assert_eq!(
        (orders.len(), history(&site.daemon, "--kind order").entries),
        (1, orders)
    );
    for at in [then, moment()] {
        let answer = explain(&site.daemon, NAME, at).answer.unwrap();
        assert_eq!(answer.outcomes[0].responses[0].regions, ["us-east"]);
    }
}

#[test]
fn a_second_daemon_does_not_act_as_a_successor() {
    let daemon = Daemon::prepare("upgrade-alone");
    daemon.write(
        "pointsman.yaml",
        "version: 1\nmode: observe\nsite: {name: a}\nlisten: {dns: []}\n",
    );
    let mut command = Command::new(BINARY);
    command
        .env_clear()
        .env("POINTSMAN_SUCCEEDS", "1")
        .stdin(Stdio::null());
    let output: CommandOutput = command
        .args(["serve", "--config"])
        .arg(daemon.config())
        .output()
        .unwrap()
        .into();
    assert_eq!(output.code, Some(3), "{output}");
    assert!(output.err.contains("POINTSMAN_SUCCEEDS"), "{output}");
}
