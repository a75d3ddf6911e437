//! Certificates by DNS-01: two real ACME clients change a zone by dynamic updates, and a real ACME
//! server validates the records.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::common::daemon::Daemon;
use crate::common::{Program, Scratch, ports, until};
use crate::transfer::world::{SECRET, configuration, dig, tool, write_key};

const ZONE: &str =
    "$TTL 300\n@ SOA ns1 admin 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.53\nwww A 192.0.2.80\n";

/// Pebble, the ACME server that Let's Encrypt tests clients with.
struct Pebble {
    url: String,
    authority: PathBuf,
    _program: Program,
    scratch: Scratch,
}

impl Pebble {
    /// `dns`: the DNS server that Pebble queries for challenge records.
    fn start(dns: SocketAddr) -> Self {
        let mut command = tool("pebble", "pebble");
        let scratch = Scratch::new("pebble");
        let file = |name: &str| scratch.path().join(name);
        let key = rcgen::KeyPair::generate().unwrap();
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let certificate = rcgen::CertificateParams::new(names)
            .unwrap()
            .self_signed(&key)
            .unwrap();
        std::fs::write(file("server.pem"), certificate.pem()).unwrap();
        std::fs::write(file("server.key"), key.serialize_pem()).unwrap();
        let port = ports::free();
        let management = ports::free();
        let config = serde_json::json!({"pebble": {
            "listenAddress": format!("127.0.0.1:{port}"),
            "managementListenAddress": format!("127.0.0.1:{management}"),
            "certificate": file("server.pem"),
            "privateKey": file("server.key"),
            "httpPort": 9,
            "tlsPort": 9,
        }});
        std::fs::write(file("config.json"), config.to_string()).unwrap();
        command
            .arg("-config")
            .arg(file("config.json"))
            .args(["-dnsserver", &dns.to_string()]);
        command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let program = Program::start(&mut command, "pebble", &file("log"));
        until("Pebble to listen", Duration::from_secs(20), || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        let url = format!("https://127.0.0.1:{port}/dir");
        let authority = file("server.pem");
        Self {
            url,
            authority,
            _program: program,
            scratch,
        }
    }

    /// Runs a client to fetch a certificate, and checks that this file contains the certificate.
    fn issues(&self, client: &mut Command, daemon: &Daemon, certificate: &str) {
        let output = client.output().unwrap();
        let printed = [output.stdout, output.stderr]
            .map(|printed| String::from_utf8_lossy(&printed).into_owned())
            .concat();
        let log = std::fs::read_to_string(self.scratch.path().join("log")).unwrap();
        assert!(
            output.status.success(),
            "{printed}\n{log}\n{}",
            daemon.log()
        );
        let certificate = std::fs::read_to_string(self.scratch.path().join(certificate)).unwrap();
        assert!(certificate.contains("BEGIN CERTIFICATE"), "{printed}");
    }
}

/// A daemon whose zone accepts only updates of ACME challenge records.
fn prepare(name: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let allow =
        "{key: transfer-key, names: [\"_acme-challenge\", \"_acme-challenge.*\"], types: [TXT]}";
    let zone = format!("  - {{name: a.test, file: a.zone, updates: {{allow: [{allow}]}}}}\n");
    daemon.write("pointsman.yaml", &configuration(&zone, ""));
    daemon.start();
    daemon
}

/// Whether no record of a challenge is left below this name.
fn is_clean(daemon: &Daemon, name: &str) -> bool {
    dig(
        daemon.dns(),
        &["+short", &format!("_acme-challenge.{name}"), "TXT"],
    )
    .trim()
    .is_empty()
}

#[test]
fn lego_gets_a_certificate() {
    let mut lego = tool("lego", "lego");
    let daemon = prepare("acme-lego");
    let pebble = Pebble::start(daemon.dns());
    let dns = daemon.dns().to_string();
    lego.env("LEGO_CA_CERTIFICATES", &pebble.authority)
        .env("RFC2136_NAMESERVER", &dns)
        .env("RFC2136_TSIG_ALGORITHM", "hmac-sha256.")
        .env("RFC2136_TSIG_KEY", "transfer-key")
        .env("RFC2136_TSIG_SECRET", SECRET)
        .env("RFC2136_SEQUENCE_INTERVAL", "0")
        .args([
            "--server",
            &pebble.url,
            "--accept-tos",
            "--email",
            "admin@a.test",
        ])
        .args([
            "--dns",
            "rfc2136",
            "--dns.resolvers",
            &dns,
            "--dns.disable-cp",
        ])
        // Both names of the certificate have their challenge records at the same DNS name.
        .args(["--domains", "a.test", "--domains", "*.a.test", "--path"])
        .arg(pebble.scratch.path().join("lego"))
        .arg("run");
    pebble.issues(&mut lego, &daemon, "lego/certificates/a.test.crt");
    assert!(is_clean(&daemon, "a.test"));
}

#[test]
fn certbot_gets_a_certificate() {
    let mut certbot = tool("certbot", "python3-certbot-dns-rfc2136");
    let daemon = prepare("acme-certbot");
    let pebble = Pebble::start(daemon.dns());
    let directory = pebble.scratch.path();
    let login = format!(
        "dns_rfc2136_server = {}\ndns_rfc2136_port = {}\ndns_rfc2136_name = transfer-key\n\
         dns_rfc2136_secret = {SECRET}\ndns_rfc2136_algorithm = HMAC-SHA256\n",
        daemon.dns().ip(),
        daemon.dns().port()
    );
    std::fs::write(directory.join("login.ini"), login).unwrap();
    certbot.env("REQUESTS_CA_BUNDLE", &pebble.authority);
    for (option, place) in [
        ("--config-dir", "certbot"),
        ("--work-dir", "work"),
        ("--logs-dir", "logs"),
    ] {
        certbot.arg(option).arg(directory.join(place));
    }

    certbot
        .args([
            "certonly",
            "-n",
            "--agree-tos",
            "--register-unsafely-without-email",
            "--server",
            &pebble.url,
        ])
        .args([
            "--dns-rfc2136",
            "--dns-rfc2136-propagation-seconds",
            "0",
            "--dns-rfc2136-credentials",
        ])
        .arg(directory.join("login.ini"))
        .args(["-d", "www.a.test"]);
    pebble.issues(
        &mut certbot,
        &daemon,
        "certbot/live/www.a.test/fullchain.pem",
    );
    assert!(is_clean(&daemon, "www.a.test"));
}
