//! Dynamic updates in edge cases and under failures, with the shipped binary and one site.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pointsman_config::TsigAlgorithm;
use pointsman_wire::{Rcode, RecordType};

use crate::common::daemon::Daemon;
use crate::common::unbound::Unbound;
use crate::common::until;
use crate::common::update::{Update, Updater, key};
use crate::dnssec::resolvers::{is_secure, resolve};
use crate::transfer::world::{SECRET, WRONG, configuration, dig, fetch, tool, with_key, write_key};

const PATIENCE: Duration = Duration::from_secs(20);
const HEAD: &str = "$TTL 300\n@ SOA ns1 admin 10 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.53\n";
const BY_KEY: &str = "updates: {allow: [{key: transfer-key}]}";
const SERVICES: &str = "\
regions: {eu: {}}
services:
  www: {names: [www.a.example], policy: eu, answers: {eu: {cname: lb.example.net.}}}
  apps: {names: [\"*.apps.a.example\", shop.a.example], policy: eu, answers: {eu: {a: [192.0.2.10]}}}
";

/// A daemon with the zones `a.example`, which has these options and further records, and
/// `b.example`.
fn start(name: &str, options: &str, records: &str, rest: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    write_key(&daemon);
    daemon.write("a.zone", &format!("{HEAD}{records}"));
    daemon.write("b.zone", HEAD);
    configure(&daemon, options, rest);
    daemon.start();
    daemon
}

fn configure(daemon: &Daemon, options: &str, rest: &str) {
    let zones = format!(
        "  - {{name: a.example, file: a.zone, {options}}}\n  \
         - {{name: b.example, file: b.zone, {BY_KEY}}}\n"
    );
    daemon.write("pointsman.yaml", &configuration(&zones, rest));
}

pub fn client(daemon: &Daemon) -> Updater {
    Updater::connect(
        daemon.dns(),
        Some(key("transfer-key", TsigAlgorithm::Sha256, SECRET)),
    )
}

fn send(daemon: &Daemon, update: Update) -> Rcode {
    client(daemon).send(&update)
}

fn a() -> Update {
    Update::of("a.example")
}

/// The data of the records in an answer.
pub fn ask(daemon: &Daemon, name: &str, rtype: RecordType) -> String {
    let answer = resolve(daemon.dns(), name, rtype);
    let records = answer.sections[0]
        .iter()
        .filter(|record| record.rtype != RecordType::RRSIG);
    Vec::from_iter(records.map(|record| record.to_string().rsplit('\t').next().unwrap().to_owned()))
        .join(" ")
}

pub fn serial(daemon: &Daemon, zone: &str) -> u32 {
    ask(daemon, zone, RecordType::SOA)
        .split(' ')
        .nth(2)
        .unwrap()
        .parse()
        .unwrap()
}

fn reload(daemon: &Daemon) -> String {
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    output.out
}

#[test]
fn an_update_that_conflicts_with_its_zone_is_refused_and_changes_nothing() {
    let options = format!("dnssec: {{max_ttl: 1h, parent: {{servers: []}}}}, {BY_KEY}");
    let mut daemon = start(
        "update-misfits",
        &options,
        "@ ALIAS lb\nlb A 192.0.2.1\n",
        SERVICES,
    );
    assert_eq!(
        send(
            &daemon,
            Update::of("b.example").with("before 60 A 192.0.2.7")
        ),
        Rcode::NOERROR
    );
    for misfit in [
        a().with("www 60 TXT verification"),
        a().with("shop 60 A 192.0.2.1"),
        a().without("lb", "A"),
        a().without("lb", "A").with("lb 60 CNAME ns1"),
        a().with("@ 60 A 192.0.2.1"),
        a().with("host 86400 A 192.0.2.1"),
        a().with("other 60 ALIAS nowhere"),
    ] {
        assert_eq!(
            send(&daemon, misfit.clone().with("part 60 TXT x")),
            Rcode::REFUSED,
            "{misfit:?}"
        );
    }

    assert_eq!(
        (
            ask(&daemon, "part.a.example", RecordType::TXT),
            serial(&daemon, "a.example")
        ),
        (String::new(), 10)
    );
    assert_eq!(
        send(&daemon, a().without("lb", "A").with("lb 60 A 192.0.2.2")),
        Rcode::NOERROR
    );
    assert_eq!(
        daemon.addresses("a.example"),
        ["192.0.2.2"],
        "the ALIAS record follows its target"
    );
    reload(&daemon);
    daemon.kill();
    daemon.start();
    assert_eq!(
        [
            daemon.addresses("before.b.example"),
            daemon.addresses("a.example")
        ],
        [["192.0.2.7"], ["192.0.2.2"]]
    );
}

#[test]
fn a_delegation_is_deleted_whole_and_no_serial_wraps_past_the_file() {
    let rule = "updates: {allow: [{key: transfer-key, types: [NS, DS, TXT, SOA]}]}";
    let daemon = start("update-cuts", rule, "filed NS ns.example.net.\n", "");
    let ds = |name: &str| format!("{name} 60 DS 1 13 2 {}", "ab".repeat(32));
    let export = || daemon.cli(&["zone", "export", "a.example"]).out;
    let has = |name: &str| export().lines().any(|line| line.starts_with(name));
    for (name, deleted) in [("whole", "ANY"), ("servers", "NS")] {
        assert_eq!(
            send(
                &daemon,
                a().with(&format!("{name} 60 NS ns.example.net."))
                    .with(&ds(name))
            ),
            Rcode::NOERROR
        );
        assert!(export().contains("DS") && has(name));
        assert_eq!(send(&daemon, a().without(name, deleted)), Rcode::NOERROR);
        assert!(!has(name), "{}", export());
    }

    assert_eq!(
        send(
            &daemon,
            a().without("filed", "ANY").with(&ds("lone")).with(&ds("@"))
        ),
        Rcode::NOERROR
    );
    assert!(!has("filed") && !export().contains("DS"), "{}", export());

    let soa = |serial: u32| a().with(&format!("@ 300 SOA ns1 admin {serial} 3600 600 86400 60"));
    assert_eq!(send(&daemon, soa(2_000_000_000)), Rcode::NOERROR);
    assert_eq!(send(&daemon, soa(4_000_000_000)), Rcode::REFUSED);
    daemon.write("a.zone", &HEAD.replace(" 10 ", " 2000000000 "));
    reload(&daemon);
    assert_eq!(send(&daemon, soa(4_000_000_000)), Rcode::NOERROR);
    assert_eq!(serial(&daemon, "a.example"), 4_000_000_000);
}

#[test]
fn a_later_conflict_withholds_one_set_and_is_named() {
    let mut daemon = start("update-conflict", BY_KEY, "", "");
    let update = a()
        .with("app 60 A 192.0.2.1")
        .with("shop 60 A 192.0.2.2")
        .with("other 60 A 192.0.2.3");
    assert_eq!(send(&daemon, update), Rcode::NOERROR);
    daemon.write("a.zone", &format!("{HEAD}app CNAME new.example.net.\n"));
    configure(&daemon, BY_KEY, SERVICES);
    let names_both = |text: &str| {
        ["app", "shop"]
            .iter()
            .all(|name| text.contains(&format!("zone reset a.example. {name}.a.example. A")))
    };
    let check = daemon.cli(&["check"]);
    assert!(
        check.succeeded() && names_both(&check.to_string()),
        "{check}"
    );
    assert!(names_both(&reload(&daemon)));
    daemon.stop();
    assert!(
        names_both(&daemon.cli(&["check"]).to_string()),
        "without a daemon"
    );
    daemon.start();
    assert!(names_both(&daemon.cli(&["status"]).out) && daemon.log().contains("update.stuck"));
    assert_eq!(
        daemon.metric("pointsman_zone_update_conflicts{zone=\"a.example.\"}"),
        Some(2.0)
    );
    let answers = |daemon: &Daemon| {
        ["app", "shop", "other"]
            .map(|name| ask(daemon, &format!("{name}.a.example"), RecordType::A))
    };
    assert_eq!(
        answers(&daemon),
        ["new.example.net.", "192.0.2.10", "192.0.2.3"]
    );

    // The client removes one of them, and the other returns when the conflict is gone.
    assert_eq!(send(&daemon, a().without("shop", "A")), Rcode::NOERROR);
    daemon.write("a.zone", HEAD);
    configure(&daemon, BY_KEY, "");
    reload(&daemon);
    assert_eq!(answers(&daemon), ["192.0.2.1", "", "192.0.2.3"]);
}

#[test]
fn reverted_updates_leave_no_stored_state() {
    let daemon = start("update-undone", BY_KEY, "@ TXT \"v=spf1 -all\"\n", "");
    for round in 0..10 {
        let names = || (0..800).map(|nth| format!("_acme-challenge.pr-{round}-{nth}.preview"));
        assert_eq!(
            send(
                &daemon,
                names().fold(a(), |all, name| all.with(&format!("{name} 60 TXT x")))
            ),
            Rcode::NOERROR
        );
        assert_eq!(
            send(
                &daemon,
                names().fold(a(), |all, name| all.without(&name, "TXT"))
            ),
            Rcode::NOERROR
        );
    }

    assert_eq!(send(&daemon, a().with("@ 300 TXT verify")), Rcode::NOERROR);
    assert_eq!(
        send(
            &daemon,
            a().without("@", "TXT").with("@ 300 TXT \"v=spf1 -all\"")
        ),
        Rcode::NOERROR
    );
    assert_eq!(
        (
            daemon.status().zones[0].updated,
            daemon.status().zones[0].records
        ),
        (0, 4)
    );
    assert_eq!(
        resolve(daemon.dns(), "preview.a.example", RecordType::A).rcode(),
        Rcode::NXDOMAIN
    );
    daemon.write("a.zone", &format!("{HEAD}@ TXT \"v=spf1 mx -all\"\n"));
    reload(&daemon);
    assert_eq!(
        ask(&daemon, "a.example", RecordType::TXT),
        "\"v=spf1 mx -all\""
    );
}

#[test]
fn every_change_has_a_higher_serial_in_answers_transfers_and_exports() {
    let options = "dnssec: {dnskey_ttl: 1s, parent: {servers: []}}, updates: {allow: [{key: \
         transfer-key, types: [SOA, A]}]}, transfer: {allow: [{prefix: 127.0.0.0/8}], unsigned: \
         true}";
    let mut daemon = start("update-serials", options, "", "");
    let version = |daemon: &Daemon| {
        let export = daemon.cli(&["zone", "export", "a.example"]).out;
        let answered = serial(daemon, "a.example");
        let exported = export.split(' ').nth(5).unwrap().parse().unwrap();
        assert_eq!(
            [
                exported,
                fetch(daemon.dns(), "a.example", &[]).map_or(answered, |zone| zone.0)
            ],
            [answered; 2]
        );
        answered
    };

    send(
        &daemon,
        a().with("@ 300 SOA ns1 admin 20 7200 900 1209600 30"),
    );
    let mut seen = vec![version(&daemon)];
    for nth in 1..4 {
        send(&daemon, a().with(&format!("h{nth} 60 A 192.0.2.1")));
        seen.push(version(&daemon));
    }

    daemon.write("a.zone", &format!("{HEAD}new A 192.0.2.2\n"));
    reload(&daemon);
    seen.push(version(&daemon));
    daemon.stop();
    daemon.start();
    seen.push(version(&daemon));
    assert_eq!(seen, [20, 21, 22, 23, 24, 24]);
    daemon.stop();
    daemon.write("a.zone", HEAD);
    daemon.start();
    assert!(version(&daemon) > 24 && serial(&daemon, "b.example") == 10);

    let keys = resolve(daemon.dns(), "a.example", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("a.example", daemon.dns(), &anchors);
    for (name, rtype) in [
        ("a.example", RecordType::SOA),
        ("h1.a.example", RecordType::A),
        ("h1.a.example", RecordType::TXT),
        ("no.a.example", RecordType::A),
    ] {
        let answer = resolve(unbound.address, name, rtype);
        assert!(is_secure(&answer), "{answer}");
    }
}

#[test]
fn prerequisites_see_services_and_a_hidden_wildcard_is_logged() {
    let daemon = start("update-services", BY_KEY, "", SERVICES);
    let add = |update: Update| send(&daemon, update.with("shop 60 TXT x"));
    assert_eq!(add(a().if_absent("shop", "ANY")), Rcode::YXDOMAIN);
    assert_eq!(add(a().if_absent("www", "CNAME")), Rcode::YXRRSET);
    assert_eq!(add(a().if_present("shop", "AAAA")), Rcode::NXRRSET);
    assert_eq!(add(a().if_present("shop", "A")), Rcode::NOERROR);
    assert_eq!(daemon.addresses("shop.a.example"), ["192.0.2.10"]);
    assert_eq!(
        send(&daemon, a().with("_acme-challenge.one.apps 60 TXT token")),
        Rcode::NOERROR
    );
    assert!(daemon.addresses("one.apps.a.example").is_empty());
    assert_eq!(
        daemon.event("update.hides_wildcard")["name"],
        "_acme-challenge.one.apps.a.example."
    );
    assert_eq!(
        send(&daemon, a().without("_acme-challenge.one.apps", "TXT")),
        Rcode::NOERROR
    );
    assert_eq!(daemon.addresses("one.apps.a.example"), ["192.0.2.10"]);
}

#[test]
fn check_refuses_a_key_file_that_serve_would_refuse() {
    let daemon = Daemon::prepare("update-key-file");
    ["a.zone", "b.zone"]
        .iter()
        .for_each(|zone| daemon.write(zone, HEAD));
    write_key(&daemon);
    configure(&daemon, BY_KEY, "");
    assert!(daemon.cli(&["check", "--secrets"]).succeeded());
    daemon.write(
        "transfer.key",
        &format!("key \"k\" {{\n\tsecret \"{SECRET}\";\n}};\n"),
    );
    let output = daemon.cli(&["check", "--secrets"]);
    assert!(
        !output.succeeded() && output.err.contains("/transfer.key"),
        "{output}"
    );
}

#[test]
fn the_configured_resolver_is_asked_for_the_ds_records() {
    let resolver = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    resolver.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut daemon = Daemon::prepare("ds-resolver");
    let address = resolver.local_addr().unwrap();
    daemon.write("a.zone", HEAD);
    let text = format!(
        "dns: {{resolvers: [\"{address}\"]}}\n\
         zones: [{{name: a.example, file: a.zone, dnssec: {{}}}}]\n"
    );
    daemon.write("pointsman.yaml", &crate::common::daemon::complete(&text));
    daemon.start();
    let mut query = [0; 512];
    resolver.recv(&mut query).unwrap();
    assert!(
        query[12..].starts_with(b"\x01a\x07example\0\0\x2b"),
        "{query:?}"
    );
}

#[test]
fn every_refusal_logs_its_cause() {
    let daemon = start("update-causes", BY_KEY, "", "");
    let with = |name, algorithm, secret| {
        Updater::connect(daemon.dns(), Some(key(name, algorithm, secret)))
    };
    let mut skewed = client(&daemon);
    skewed.skew = 3600;
    for (mut client, zone, cause) in [
        (
            with("other", TsigAlgorithm::Sha256, SECRET),
            "a.example",
            "unknown_key",
        ),
        (
            with("transfer-key", TsigAlgorithm::Md5, SECRET),
            "a.example",
            "wrong_algorithm",
        ),
        (
            with("transfer-key", TsigAlgorithm::Sha256, WRONG),
            "a.example",
            "wrong_secret",
        ),
        (skewed, "a.example", "clock_skew"),
        (client(&daemon), "k8s.a.example", "unknown_zone"),
        (
            Updater::connect(daemon.dns(), None),
            "a.example",
            "unsigned",
        ),
    ] {
        assert_ne!(
            client.send(&Update::of(zone).with("x 60 TXT x")),
            Rcode::NOERROR
        );
        until(cause, PATIENCE, || daemon.log().contains(cause));
    }
}

#[test]
fn older_clients_use_weak_algorithms_or_their_address() {
    let mut daemon = Daemon::prepare("update-older");
    write_key(&daemon);
    daemon.write("a.zone", HEAD);
    let zones = "  - {name: a.example, file: a.zone, updates: {allow: [{key: md5}, {key: sha1}, \
                 {prefix: 127.0.0.9/32}]}}\n";
    let keys = ["md5", "sha1"].map(|name| {
        format!("  {name}: {{algorithm: hmac-{name}, secret: {{file: transfer.key}}}}\n")
    });
    daemon.write(
        "pointsman.yaml",
        &configuration(zones, "").replace("zones:\n", &format!("{}zones:\n", keys.concat())),
    );
    assert!(daemon.cli(&["check"]).to_string().contains("hmac-md5"));
    daemon.start();
    let [md5, sha1] = ["md5", "sha1"].map(|name| with_key(name, &format!("hmac-{name}"), SECRET));
    for (nth, (arguments, local, is_accepted)) in [
        (&["-y", &md5][..], "127.0.0.1", true),
        (&["-y", &sha1], "127.0.0.1", true),
        (&["-v"], "127.0.0.9", true),
        (&["-v"], "127.0.0.8", false),
        (&[], "127.0.0.9", false),
    ]
    .into_iter()
    .enumerate()
    {
        let mut nsupdate = tool("nsupdate", "bind9-dnsutils");
        let port = daemon.dns().port();
        daemon.write(
            "lines",
            &format!(
                "server 127.0.0.1 {port}\nlocal {local}\nzone a.example\n\
                 update add h{nth}.a.example 60 A 192.0.2.1\nsend\n"
            ),
        );
        let output = nsupdate
            .args(["-t", "5"])
            .args(arguments)
            .arg(daemon.directory().join("lines"))
            .output()
            .unwrap();
        let is_served = !daemon.addresses(&format!("h{nth}.a.example")).is_empty();
        assert_eq!(
            [output.status.success(), is_served],
            [is_accepted; 2],
            "{nth}: {output:?}"
        );
    }
}

/// Clients keep sending updates while the zone is reloaded. Then the daemon is killed.
#[test]
fn no_acknowledged_update_is_lost() {
    let mut daemon = start(
        "update-load",
        &format!("dnssec: {{parent: {{servers: []}}}}, {BY_KEY}"),
        "",
        "",
    );
    let stops = AtomicBool::new(false);
    let dns = daemon.dns();
    let acknowledged: Vec<String> = std::thread::scope(|scope| {
        let clients = [0, 1, 2, 3].map(|number| {
            let mut client = client(&daemon);
            let stops = &stops;
            scope.spawn(move || {
                let names = (0..2000)
                    .take_while(|_| !stops.load(Ordering::Relaxed))
                    .map(|nth| format!("h{number}-{nth}"));
                let mut accepted =
                    |name: &String| client.try_send(&a().with(&format!("{name} 60 A 192.0.2.1")));
                let names = names
                    .map_while(|name| Some((accepted(&name)?, name)))
                    .filter(|(code, _)| *code == Rcode::NOERROR);
                let is_served = |name: &String| {
                    !crate::common::client::addresses(dns, &format!("{name}.a.example")).is_empty()
                };
                names
                    .map(|(_, name)| name)
                    .inspect(|name| assert!(is_served(name), "{name}"))
                    .collect::<Vec<_>>()
            })
        });
        for nth in 0..5 {
            daemon.write("a.zone", &format!("{HEAD}file{nth} A 192.0.2.2\n"));
            reload(&daemon);
        }

        stops.store(true, Ordering::Relaxed);
        clients
            .into_iter()
            .flat_map(|client| client.join().unwrap())
            .collect()
    });
    daemon.kill();
    daemon.start();
    let export = daemon.cli(&["zone", "export", "a.example"]).out;
    assert!(
        !acknowledged.is_empty()
            && acknowledged
                .iter()
                .all(|name| export.contains(&format!("\n{name}.a.example. 60 A")))
    );
}

#[test]
fn explain_and_alias_targets_respect_views() {
    let mut daemon = Daemon::prepare("update-views");
    write_key(&daemon);
    daemon.write("a.zone", &format!("{HEAD}@ ALIAS lb\nlb A 192.0.2.1\n"));
    daemon.write("b.zone", HEAD);
    daemon.write("office", "$TTL 60\nshop A 10.0.0.4\nlb A 10.0.0.1\n");
    daemon.write("networks", "127.0.0.1/32 office\n");
    let options =
        format!("views: {{office: office}}, dnssec: {{parent: {{servers: []}}}}, {BY_KEY}");
    configure(
        &daemon,
        &options,
        &format!("geo: {{networks: [networks]}}\n{SERVICES}"),
    );
    daemon.start();
    let explain = |name, client| daemon.cli(&["explain", name, "--client", client]).out;
    assert!(
        explain("shop.a.example", "127.0.0.1").contains("view `office`")
            && explain("a.example", "127.0.0.1").contains("view")
    );
    assert!(!explain("shop.a.example", "127.0.0.9").contains("view"));
    assert_eq!(
        send(&daemon, a().with("lb 60 AAAA 2001:db8::1")),
        Rcode::NOERROR
    );
    assert_eq!(
        [RecordType::A, RecordType::AAAA].map(|rtype| ask(&daemon, "a.example", rtype)),
        ["10.0.0.1", "2001:db8::1"]
    );
    let outside = dig(daemon.dns(), &["-b", "127.0.0.9", "+short", "a.example"]);
    assert_eq!(outside.trim(), "192.0.2.1");
    let keys = resolve(daemon.dns(), "a.example", RecordType::DNSKEY);
    let keys = keys.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::DNSKEY);
    let anchors: Vec<_> = keys.map(|key| key.to_string().replace('\t', " ")).collect();
    let unbound = Unbound::validating("a.example", daemon.dns(), &anchors);
    let answer = resolve(unbound.address, "a.example", RecordType::A);
    assert!(
        is_secure(&answer) && answer.to_string().contains("10.0.0.1"),
        "{answer}"
    );
}

#[test]
fn follow_waits_until_the_writer_has_closed_the_file() {
    let daemon = start("follow-open", "follow: true", "www A 192.0.2.1\n", "");

    // The first change shows that the file is followed.
    daemon.write("a.zone", &format!("{HEAD}www A 192.0.2.2\n"));
    until("the first change", PATIENCE, || {
        daemon.addresses("www.a.example") == ["192.0.2.2"]
    });
    let mut file = std::fs::File::create(daemon.directory().join("a.zone")).unwrap();
    file.write_all(HEAD.as_bytes()).unwrap();
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(daemon.addresses("www.a.example"), ["192.0.2.2"]);
    file.write_all(b"www A 192.0.2.3\n").unwrap();
    drop(file);
    until("the whole file", PATIENCE, || {
        daemon.addresses("www.a.example") == ["192.0.2.3"]
    });
}
