//! Dynamic updates (RFC 2136) from real clients, beside BIND, which gets the same.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use pointsman::agent::Agents;
use pointsman::base::{SecretRef, Token};
use pointsman::config::TsigAlgorithm;
use pointsman::io::Net;
use pointsman::wire::RecordType;
use pointsman::workflow::{Act, Call, ExecutionId, Op, UpdateKey, UpdateOp, ZoneHost};

use crate::common::daemon::Daemon;
use crate::common::unbound::Unbound;
use crate::common::{Program, ports, until};
use crate::dnssec::resolvers::{is_secure, resolve};
use crate::transfer::world::{SECRET, configuration, fetch, tool, with_key, write_key};

const ZONE: &str = "\
$TTL 300
@ IN SOA ns1 admin 1 3600 600 86400 60
@ IN NS ns1
@ IN NS ns2
@ IN MX 10 mail
ns1 IN A 192.0.2.53
ns2 IN A 192.0.2.54
www IN A 192.0.2.80
www IN A 192.0.2.81
www IN TXT \"one\"
alias IN CNAME www
sub IN NS ns1.sub
ns1.sub IN A 192.0.2.99
* IN A 192.0.2.1
";
const EVERYTHING: &str = "{key: transfer-key, types: [A, AAAA, TXT, CNAME, NS, MX, SOA, SRV]}";

fn prepare(name: &str, allow: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let zones = format!(
        "  - {{name: a.test, file: a.zone, transfer: {{allow: [{{prefix: 127.0.0.0/8}}]}}, updates: {{allow: [{allow}]}}}}\n"
    );
    daemon.write("pointsman.yaml", &configuration(&zones, ""));
    daemon
}

/// An update of a signed zone is signed, and the zone has a new serial.
#[test]
fn a_signed_zone_stays_signed() {
    if !Unbound::is_installed() {
        return;
    }
    let mut daemon = Daemon::prepare("updates-signed");
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let zones = format!(
        "  - {{name: signed.example.com, file: a.zone, dnssec: {{dnskey_ttl: 1s}}, updates: {{allow: [{EVERYTHING}]}}}}\n"
    );
    daemon.write("pointsman.yaml", &configuration(&zones, ""));
    daemon.start();
    let keys = resolve(daemon.dns(), "signed.example.com", RecordType::DNSKEY);
    let keys = keys.sections[0].iter().filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("signed.example.com", daemon.dns(), &anchors).unwrap();
    let Some(said) =
        nsupdate(daemon.dns(), "signed.example.com", false, "update add new.signed.example.com 60 TXT fresh")
    else {
        return;
    };
    assert_eq!(said, "", "{}", daemon.log());
    let answer = resolve(unbound.address, "new.signed.example.com", RecordType::TXT);
    assert!(is_secure(&answer) && !answer.sections[0].is_empty(), "{answer}\n{}", daemon.log());
    let soa = resolve(unbound.address, "signed.example.com", RecordType::SOA);
    assert!(is_secure(&soa) && soa.sections[0][0].to_string().contains(" 2 3600"), "{soa}");
}

/// Sends an update by nsupdate; `None` if that is not installed. Returns what it says, which is nothing if all went well.
pub fn nsupdate(server: SocketAddr, zone: &str, tcp: bool, lines: &str) -> Option<String> {
    let mut command = tool("nsupdate", "bind9-dnsutils")?;
    command.args(["-t", "5", "-r", "1", "-y", &with_key("transfer-key", "hmac-sha256", SECRET)]);
    if tcp {
        command.arg("-v");
    }
    let mut client =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let text = format!("server {} {}\nzone {zone}\n{lines}\nsend\n", server.ip(), server.port());
    client.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = client.wait_with_output().unwrap();
    Some(String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr))
}

/// The records of the zone without its serial.
fn records(server: SocketAddr) -> BTreeSet<String> {
    let (_, records) = fetch(server, "a.test", &[]).unwrap();
    records.into_iter().filter(|record| !record.contains(" SOA ")).collect()
}

#[test]
fn an_update_is_served_when_it_is_answered_and_outlives_restarts() {
    let mut daemon = prepare("updates", "{key: transfer-key, names: [\"_acme-challenge.*\"], types: [TXT]}");
    daemon.start();
    let add = "update add _acme-challenge.www.a.test 60 TXT \"token\"";
    let Some(said) = nsupdate(daemon.dns(), "a.test", false, add) else { return };
    assert_eq!(said, "", "{}", daemon.log());
    let token = |daemon: &Daemon| records(daemon.dns()).iter().any(|record| record.contains("\"token\""));
    assert!(token(&daemon), "served when it is answered");
    for refused in
        ["update add www.a.test 60 TXT \"x\"", "update add _acme-challenge.a.test 60 SRV 0 0 1 www.a.test."]
    {
        let said = nsupdate(daemon.dns(), "a.test", true, refused).unwrap();
        assert!(said.contains("REFUSED"), "{refused}: {said}");
    }
    daemon.kill();
    daemon.start();
    assert!(token(&daemon), "{}", daemon.log());
    // A changed file does not undo it, and says so where both set the same.
    daemon.write("a.zone", &format!("{ZONE}_acme-challenge.www IN TXT \"file\"\nnew IN A 192.0.2.7\n"));
    let reloaded = daemon.cli(&["reload"]);
    assert!(reloaded.succeeded(), "{reloaded}");
    assert!(token(&daemon) && records(daemon.dns()).iter().any(|record| record.contains("192.0.2.7")));
    assert!(daemon.log().contains("as an update with the key transfer-key. has left it"), "{}", daemon.log());
    let export = daemon.cli(&["zone", "export", "a.test"]);
    assert!(
        export.out.contains("\"token\"") && export.out.contains("was set by the key transfer-key."),
        "{export}"
    );
    let reset = daemon.cli(&["zone", "reset", "a.test", "--reason", "the file has it"]);
    assert!(reset.succeeded(), "{reset}");
    until("the file's record to be served", Duration::from_secs(5), || {
        records(daemon.dns()).iter().any(|record| record.contains("\"file\"")) && !token(&daemon)
    });
}

/// The same updates to BIND and to the daemon leave the same zones, and are refused for the same reasons.
#[test]
fn updates_mean_what_they_mean_to_bind() {
    let mut daemon = prepare("updates-beside-bind", EVERYTHING);
    daemon.start();
    let Some(bind) = Bind::start(&daemon) else { return };
    let same = |lines: &str| {
        for tcp in [false, true] {
            let Some(theirs) = nsupdate(bind.address, "a.test", tcp, lines) else { return };
            let ours = nsupdate(daemon.dns(), "a.test", tcp, lines).unwrap();
            assert_eq!(ours, theirs, "{lines}\n{}", daemon.log());
            assert_eq!(records(daemon.dns()), records(bind.address), "{lines}");
        }
    };
    for lines in [
        "update add host.a.test 60 A 192.0.2.9\nupdate add host.a.test 60 A 192.0.2.10",
        "update delete host.a.test A 192.0.2.9",
        "prereq yxrrset www.a.test A\nupdate add one.a.test 60 TXT yes",
        "prereq nxrrset www.a.test A\nupdate add two.a.test 60 TXT no",
        "prereq yxrrset www.a.test A 192.0.2.80\nupdate add three.a.test 60 TXT no",
        "prereq yxrrset www.a.test A 192.0.2.80\nprereq yxrrset www.a.test A 192.0.2.81\nupdate add four.a.test 60 TXT yes",
        "prereq yxrrset alias.a.test A\nupdate add five.a.test 60 TXT no",
        "prereq nxdomain unknown.a.test\nupdate add six.a.test 60 TXT yes",
        "prereq yxdomain unknown.a.test\nupdate add seven.a.test 60 TXT no",
        "update add www.a.test 60 CNAME host",
        "update add alias.a.test 60 TXT no",
        "update add alias.a.test 60 CNAME host.a.test.",
        "update delete www.a.test A 192.0.2.80\nupdate delete www.a.test A 192.0.2.81\nupdate delete www.a.test TXT\nupdate add www.a.test 60 CNAME host.a.test.",
        "update delete a.test",
        "update delete a.test NS",
        "update delete a.test NS ns1.a.test.\nupdate delete a.test NS ns2.a.test.",
        "update delete sub.a.test NS ns1.sub.a.test.",
        "update add www.elsewhere.test 60 A 192.0.2.1",
        "update add host.a.test 120 A 192.0.2.10",
        "update add host.a.test 180 A 192.0.2.11",
        "update add host.a.test 240 A 192.0.2.10",
        "update add a.test 240 SOA ns1.a.test. other.a.test. 1000 1 2 3 4",
        "update add low.a.test 240 SOA ns1.a.test. other.a.test. 1000 1 2 3 4",
        "update delete host.a.test",
    ] {
        same(lines);
    }
}

/// A workflow gives a zone that BIND serves the records of another region, once, and a late call changes nothing.
#[tokio::test]
async fn a_stage_changes_records_on_another_server() {
    let daemon = prepare("updates-elsewhere", EVERYTHING);
    let Some(bind) = Bind::start(&daemon) else { return };
    let op = |region: &str, secret: &str| {
        let records = [
            ("eu".to_owned(), vec!["www A 192.0.2.10".to_owned()]),
            ("us".to_owned(), vec!["www 30 A 198.51.100.10".to_owned(), "www 30 A 198.51.100.11".to_owned()]),
        ];
        let secret = SecretRef::File(daemon.directory().join(secret));
        let key = UpdateKey { name: "transfer-key.".into(), algorithm: TsigAlgorithm::Sha256, secret };
        let (host, region) = (ZoneHost::Server { server: bind.address, key }, region.into());
        Op::Update(UpdateOp { host, zone: "a.test.".into(), region, records: records.into(), ttl: 60 })
    };
    let perform = async |op: Op, act: Act, index: u64, stage: &str| {
        let call = Call {
            execution: ExecutionId("move-7-abcd".to_owned()),
            stage: stage.to_owned(),
            attempt: 1,
            act,
            token: Token { epoch: 3, index },
            op,
            timeout: Duration::from_secs(5),
            began: None,
            approved: false,
            asked: String::new(),
        };
        let outcome = Agents::new(Net::new()).perform(&call).await;
        let (kind, words) = outcome.words();
        format!("{kind}: {words}")
    };
    std::fs::write(daemon.directory().join("secret"), SECRET).unwrap();
    std::fs::write(daemon.directory().join("other"), "MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTM=").unwrap();
    let www = || {
        let all = records(bind.address).into_iter().filter(|record| record.starts_with("www.a.test."));
        all.filter(|record| record.contains(" A ") || record.contains("\tA\t")).count()
    };
    assert_eq!(Agents::new(Net::new()).ready(&op("us", "secret")).await, []);
    let seen = perform(op("us", "secret"), Act::Observe, 9, "dns").await;
    assert!(seen.starts_with("not_applied"), "{seen}");
    assert_eq!(perform(op("eu", "secret"), Act::Apply, 10, "back").await.split(':').next(), Some("applied"));
    assert_eq!(www(), 1);
    for _ in 0..2 {
        let done = perform(op("us", "secret"), Act::Apply, 12, "dns").await;
        assert!(done.starts_with("applied: a.test. has the records of us"), "{done}");
        assert_eq!(www(), 2);
    }
    assert!(perform(op("us", "secret"), Act::Observe, 12, "dns").await.starts_with("applied"));
    let late = perform(op("eu", "secret"), Act::Apply, 11, "back").await;
    assert!(late.starts_with("stale: a.test. was changed by a newer call, 3.12"), "{late}");
    assert_eq!(www(), 2);
    let refused = perform(op("us", "other"), Act::Apply, 13, "dns").await;
    assert!(refused.starts_with("not_applied") && refused.contains("NOTAUTH"), "{refused}");
}

/// A BIND server with the same zone.
pub(crate) struct Bind {
    pub(crate) address: SocketAddr,
    _program: Program,
}

impl Bind {
    pub(crate) fn start(daemon: &Daemon) -> Option<Self> {
        let mut command = tool("named", "bind9")?;
        let home = daemon.directory().join("bind");
        std::fs::create_dir_all(&home).unwrap();
        std::fs::write(home.join("zone"), ZONE).unwrap();
        let (port, home_text) = (ports::free_for_both(), home.display());
        let text = format!(
            "options {{ directory \"{home_text}\"; managed-keys-directory \"{home_text}\"; session-keyfile \"{home_text}/session.key\"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; pid-file none; recursion no; dnssec-validation no; }};\n\
             controls {{ }};\nkey transfer-key {{ algorithm hmac-sha256; secret \"{SECRET}\"; }};\n\
             zone a.test {{ type primary; file \"zone\"; allow-update {{ key transfer-key; }}; allow-transfer {{ any; }}; notify no; }};\n"
        );
        std::fs::write(home.join("named.conf"), text).unwrap();
        command.args(["-f", "-c"]).arg(home.join("named.conf"));
        let program = Program::start(&mut command, "named", &home.join("log"));
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        until("BIND to answer", Duration::from_secs(20), || fetch(address, "a.test", &[]).is_some());
        Some(Self { address, _program: program })
    }
}
