//! Keys of signed zones: key files exchanged with other programs, and rollovers by a daemon that is
//! killed now and then, below a parent with its own name server, while `delv` validates.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::daemon::{CommandOutput, Daemon, complete};
use crate::common::{Scratch, find, until};
use pointsman_base::Timestamp;
use pointsman_sign::{Algorithm, KeyRing, KeyState, Role};
use pointsman_sys::{KeyDirectory, signing_key};
use pointsman_wire::{AskEdns, Message, Name, RecordType, ShowRdata, ask, ask_by_edns};
use serde_json::Value;

/// Each wait of a rollover takes only a second or two here; the rest is for slow machines.
const PATIENCE: Duration = Duration::from_secs(60);
const ZONE: &str = "gtm.example.com";
/// The directory of the zone's keys, which a message about lost keys must name.
const KEY_DIRECTORY: &str = "state/keys/gtm.example.com";
const CHILD: &str = "\
$ORIGIN gtm.example.com.
$TTL 1
@    IN SOA ns1 hostmaster.example.com. 1 3600 600 1209600 1
     IN NS  ns1
ns1  IN A   192.0.2.53
";
/// Settings with waits of a second, so that a rollover can be tested.
const QUICK: &str = "dnskey_ttl: 1s, max_ttl: 1s, propagation: 0s, safety: 0s";

fn tool(program: &Path, arguments: &[&str], directory: &Path) -> String {
    let output: CommandOutput = Command::new(program)
        .args(arguments)
        .current_dir(directory)
        .output()
        .unwrap()
        .into();
    assert!(
        output.succeeded(),
        "{} {arguments:?}: {output}",
        program.display()
    );
    output.out
}

/// Fields of a DS record, with the digest in one piece and in one case.
fn ds_fields(text: &str) -> Vec<String> {
    let line = text
        .lines()
        .find(|line| line.contains("DS"))
        .unwrap_or_else(|| panic!("no DS in {text:?}"));
    let fields: Vec<_> = line
        .split(';')
        .next()
        .unwrap()
        .split_whitespace()
        .skip_while(|word| *word != "DS")
        .collect();
    let (head, digest) = fields[1..].split_at(3);
    head.iter()
        .map(ToString::to_string)
        .chain([digest.concat().to_lowercase()])
        .collect()
}

// ── files ──

/// Other programs can read our key files, and we can read theirs.
#[test]
fn key_files_are_compatible_with_other_programs() {
    let dsfromkey = find("dnssec-dsfromkey", "bind9-utils", &["/usr/sbin"]);
    let keygen = find("dnssec-keygen", "bind9-utils", &["/usr/sbin"]);
    let key2ds = find("ldns-key2ds", "ldnsutils", &[]);
    let ldns_keygen = find("ldns-keygen", "ldnsutils", &[]);
    let openssl = find("openssl", "openssl", &[]);
    let scratch = Scratch::new("key-files");
    let here = scratch.path();
    let zone = Name::parse(ZONE).unwrap();
    let now = Timestamp::UNIX_EPOCH;
    for algorithm in [Algorithm::EcdsaP256Sha256, Algorithm::Ed25519] {
        let path = here.join(algorithm.as_str());
        let directory = KeyDirectory::lock(&path).unwrap();
        let mut ring = KeyRing::new();
        let tag = directory
            .generate(&mut ring, algorithm, Role::Csk, now)
            .unwrap();
        directory.save(&ring).unwrap();
        let key = signing_key(&path, &ring.keys[0]).unwrap();
        let show = |rtype, rdata: &[u8]| ShowRdata { rtype, rdata }.to_string();
        let file = here.join(format!("{}.key", algorithm.as_str()));
        let dnskey = show(RecordType::DNSKEY, key.dnskey_rdata());
        std::fs::write(&file, format!("{ZONE}. 3600 IN DNSKEY {dnskey}\n")).unwrap();
        let ours = format!("DS {}", show(RecordType::DS, &key.ds_rdata(&zone)));
        let bind = tool(&dsfromkey, &["-2", file.to_str().unwrap()], here);
        let ldns = tool(&key2ds, &["-n", "-2", file.to_str().unwrap()], here);
        assert_eq!(ds_fields(&ours), ds_fields(&bind));
        assert_eq!(ds_fields(&ours), ds_fields(&ldns));

        // openssl reads the private key, and derives the same public key from it.
        let pem = path.join(format!("{}-{tag:05}.pem", algorithm.number()));
        let text = tool(
            &openssl,
            &["pkey", "-in", pem.to_str().unwrap(), "-noout", "-text"],
            here,
        );
        let octets = key
            .public()
            .iter()
            .map(|octet| format!("{octet:02x}"))
            .collect::<String>();
        let told: String = text
            .chars()
            .filter(|c| !c.is_whitespace() && *c != ':')
            .collect();
        assert!(told.contains(&octets), "{text}");

        // Keys made by other programs can be imported.
        for (nth, made) in [
            tool(
                &keygen,
                &["-a", algorithm.as_str(), "-f", "KSK", ZONE],
                here,
            ),
            tool(
                &ldns_keygen,
                &["-a", &algorithm.as_str().to_uppercase(), "-k", ZONE],
                here,
            ),
        ]
        .into_iter()
        .enumerate()
        {
            let stem = made.trim();
            let path = here.join(format!("{}-{nth}", algorithm.as_str()));
            let directory = KeyDirectory::lock(&path).unwrap();
            let mut ring = KeyRing::new();
            let layout = pointsman_sign::Layout::Csk;
            let both = ["private", "key"].map(|ending| here.join(format!("{stem}.{ending}")));
            let bad = [both[0].clone(), here.join("none.private")];
            directory.import(&mut ring, layout, &bad, now).unwrap_err();
            assert_eq!(ring.keys.len(), 0);
            assert!(
                KeyDirectory::peek(&path)
                    .unwrap()
                    .is_none_or(|ring| ring.keys.is_empty())
            );
            let left = std::fs::read_dir(&path).unwrap().flatten();
            assert_eq!(
                left.filter(|entry| entry.path().extension().is_some_and(|it| it == "pem"))
                    .count(),
                0
            );

            // A pattern on the command line names both files of each key.
            let taken = directory.import(&mut ring, layout, &both, now).unwrap();
            let [record] = &taken[..] else {
                panic!("{taken:?}")
            };

            directory.save(&ring).unwrap();
            assert_eq!(stem.rsplit('+').next().unwrap().parse(), Ok(record.tag));
            let key = signing_key(&path, record).unwrap();
            let bind = tool(&dsfromkey, &["-2", &format!("{stem}.key")], here);
            let ours = format!("DS {}", show(RecordType::DS, &key.ds_rdata(&zone)));
            assert_eq!(ds_fields(&ours), ds_fields(&bind));
            assert!(
                directory
                    .import(&mut ring, layout, &[here.join(stem)], now)
                    .is_err(),
                "it is there already"
            );
        }
    }
}

#[test]
fn keys_readable_by_other_users_are_refused() {
    let daemon = daemon("key-modes", "{}", "");
    assert!(daemon.cli(&["keys", "generate", ZONE]).succeeded());
    let directory = daemon.directory().join("state/keys").join(ZONE);
    let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let pem = pem_in(&directory);
    assert_eq!((mode(&directory), mode(&pem)), (0o700, 0o600));
    assert!(daemon.cli(&["check"]).succeeded());

    let set = |path: &Path, mode| {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    let refused = |cure: String| {
        let output = daemon.cli(&["check"]);
        assert_eq!(output.code, Some(1), "{output}");
        assert!(output.err.contains(&cure), "{output}");
    };
    set(&pem, 0o640);
    refused(format!("chmod 600 {}", pem.display()));
    set(&pem, 0o600);
    set(&directory, 0o770);
    refused(format!("chmod go-rwx {}", directory.display()));
    set(&directory, 0o700);
    let text = std::fs::read(&pem).unwrap();

    // Only root can change a file's owner.
    if std::os::unix::fs::chown(&pem, Some(12345), None).is_ok() {
        refused("belongs to user 12345; run: chown".to_owned());
        std::os::unix::fs::chown(&pem, Some(0), None).unwrap();
    }

    std::fs::write(&pem, "words").unwrap();
    refused("PEM".to_owned());
    std::fs::remove_file(&pem).unwrap();
    refused("cannot read".to_owned());
    std::fs::write(&pem, text).unwrap();
    set(&pem, 0o600);
    assert!(daemon.cli(&["check"]).succeeded());
}

#[test]
fn invalid_dnssec_settings_are_reported() {
    for (dnssec, description) in [
        ("{keys: csk, lifetime: {zsk: 90d}}", "has no zsk"),
        ("{lifetime: {ksk: 1h}}", "shorter than one rollover takes"),
        (
            "{signature: {validity: 1d, refresh: 2d}}",
            "`refresh` of 48h is out of range",
        ),
        (
            "{signature: {validity: 1d, refresh: 23h}}",
            "`refresh` of 23h is out of range",
        ),
        (
            "{signature: {validity: 1d, refresh: 0s}}",
            "1h12m to 18h of 24h",
        ),
        ("{max_ttl: 0s}", "is not between 1s and 720h"),
        ("{algorithm: rsasha256}", "unknown kind `rsasha256`"),
        (
            "{parent: {servers: [ns1.example.com]}}",
            "is not an address",
        ),
        ("", "write `{}` for the defaults"),
    ] {
        let daemon = daemon("key-settings", dnssec, "");
        let output = daemon.cli(&["check"]);
        assert!(
            output.code == Some(1) && output.err.contains(description),
            "{dnssec}: {output}"
        );
        assert!(
            output.err.contains("pointsman.yaml:7:"),
            "{dnssec}: no place in {output}"
        );
    }

    // A record's TTL is longer than the waits of a rollover: `check` reports the line.
    let daemon = daemon("key-ttl", "{max_ttl: 1s}", "");
    daemon.write("child.zone", &CHILD.replace("ns1  IN", "ns1  300 IN"));
    let output = daemon.cli(&["check"]);
    assert!(
        output.code == Some(1) && output.err.contains("child.zone:5:"),
        "{output}"
    );
}

// ── lost keys ──

/// What parents and caches rely on is still served, whatever happens to the files.
#[test]
fn a_signed_zone_stays_signed_with_its_keys() {
    let settings = format!("{{{QUICK}, parent: {{servers: [], ds_ttl: 1s, propagation: 0s}}}}");
    let mut daemon = daemon("key-loss", &settings, "");
    daemon.start();
    until_states(&daemon, &["ready"]);
    let served = answered(daemon.dns(), RecordType::DNSKEY);
    assert_eq!(served.len(), 1);
    let directory = daemon.directory().join("state/keys").join(ZONE);
    let away = daemon.directory().join("away");
    let same = |daemon: &Daemon| assert_eq!(answered(daemon.dns(), RecordType::DNSKEY), served);
    let refused = |daemon: &Daemon, arguments: &[&str], words: &str| {
        let output = daemon.cli(arguments);
        assert!(
            !output.succeeded() && output.err.contains(words),
            "{arguments:?}: {output}"
        );
    };

    let trouble = |daemon: &Daemon| daemon.status().signed_zones[0].trouble.clone();

    // The whole directory is lost, then only the state file.
    std::fs::rename(&directory, &away).unwrap();
    until("the loss to be told", PATIENCE, || {
        trouble(&daemon).is_some_and(|why| why.contains(KEY_DIRECTORY))
    });
    refused(&daemon, &["reload"], KEY_DIRECTORY);
    same(&daemon);
    assert!(!directory.exists(), "nothing is made in its place");
    std::fs::rename(&away, &directory).unwrap();
    until("it to be well", PATIENCE, || trouble(&daemon).is_none());
    let state = directory.join("keys.json");
    let kept = directory.join("kept");
    std::fs::rename(&state, &kept).unwrap();
    until("that loss to be told", PATIENCE, || {
        trouble(&daemon).is_some_and(|why| why.contains("keys.json"))
    });
    refused(&daemon, &["reload"], "keys.json");
    refused(&daemon, &["check"], "keys.json");
    same(&daemon);
    std::fs::write(&state, "{\"keys\": []}").unwrap();
    refused(&daemon, &["reload"], "put that directory back");
    same(&daemon);
    std::fs::rename(&kept, &state).unwrap();
    until("it to be well again", PATIENCE, || {
        trouble(&daemon).is_none()
    });

    // Without the `dnssec:` section the zone would be served unsigned, while the parent may still
    // point at its key.
    let signed = std::fs::read_to_string(daemon.directory().join("pointsman.yaml")).unwrap();
    daemon.write(
        "pointsman.yaml",
        &signed.replace(&format!(", dnssec: {settings}"), ""),
    );
    refused(&daemon, &["reload"], "pointsman keys unsign");
    refused(&daemon, &["check"], "pointsman keys unsign");
    same(&daemon);
    std::fs::rename(&directory, &away).unwrap();
    refused(&daemon, &["reload"], "put that directory back");
    std::fs::rename(&away, &directory).unwrap();

    // The zone cannot be removed either, unless its keys are gone too.
    let without = signed.replace(
        &format!("{{name: {ZONE}, file: child.zone, dnssec: {settings}}}"),
        "",
    );
    assert_ne!(without, signed);
    daemon.write("pointsman.yaml", &without);
    for order in ["reload", "check"] {
        refused(&daemon, &[order], "is no longer among the zones");
        refused(&daemon, &[order], "move the directory away");
    }

    same(&daemon);

    // If keys are lost while no daemon runs, the next one notices that and makes no new ones.
    daemon.write("pointsman.yaml", &signed);
    daemon.stop();
    std::fs::rename(&directory, &away).unwrap();
    let output = daemon.cli(&["serve"]);
    assert!(
        output.code == Some(1) && output.err.contains(KEY_DIRECTORY),
        "{output}"
    );
    assert!(
        output.err.contains(ZONE) && !output.err.contains("keys generate"),
        "{output}"
    );
    assert!(!directory.exists(), "nothing is made in its place");
    std::fs::rename(&away, &directory).unwrap();
    daemon.start();
    same(&daemon);

    // The steps that the message names solve the problem.
    daemon.write("pointsman.yaml", &signed);
    for more in [None, Some("--ds-gone")] {
        let order: Vec<_> = ["keys", "unsign", ZONE].into_iter().chain(more).collect();
        let output = daemon.cli(&order);
        assert!(output.succeeded(), "{output}");
    }

    daemon.write(
        "pointsman.yaml",
        &signed.replace(&format!(", dnssec: {settings}"), ""),
    );
    let mut last = None;
    for _ in 0..60 {
        let output = daemon.cli(&["reload"]);
        let done = output.succeeded();
        last = Some(output);
        if done {
            break;
        }
        std::thread::sleep(Duration::from_secs(1));
    }

    let last = last.unwrap();
    assert!(last.succeeded(), "{last}");
    assert!(answered(daemon.dns(), RecordType::DNSKEY).is_empty());
}

/// Without its keys a zone can be answered neither unsigned nor with new keys. The other zones are
/// served.
#[test]
fn a_start_without_the_keys_of_one_zone_serves_the_others() {
    let settings = format!("{{{QUICK}, parent: {{servers: []}}}}");
    let mut daemon = daemon("key-start", &settings, "");
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    let config = config.replace("zones: [", "zones: [{name: other.test, file: other.zone}, ");
    daemon.write("pointsman.yaml", &config);
    let other = |address: &str| {
        format!(
            "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\nhost A {address}\n"
        )
    };
    daemon.write("other.zone", &other("192.0.2.1"));

    // The first keys cannot be made. There were none before, so none are lost.
    let keys = daemon.directory().join("state/keys");
    std::fs::create_dir_all(keys.parent().unwrap()).unwrap();
    std::fs::write(&keys, "in the way").unwrap();
    daemon.start();
    let is_dark = |daemon: &Daemon| {
        for rtype in [RecordType::SOA, RecordType::DNSKEY, RecordType::MX] {
            let message = exchange(
                daemon.dns(),
                &ask(7, &Name::parse(ZONE).unwrap(), rtype, Some(1232)),
            );
            assert_eq!(message.flags & 15, 2, "{rtype}");
        }
    };

    is_dark(&daemon);
    assert_eq!(daemon.addresses("host.other.test"), ["192.0.2.1"]);
    std::fs::remove_file(&keys).unwrap();
    let output = daemon.cli(&["reload", "--zone", ZONE]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(
        signers(daemon.dns()).len(),
        1,
        "it is not unsigned for a moment"
    );
    until_states(&daemon, &["ready"]);
    let served = answered(daemon.dns(), RecordType::DNSKEY);
    assert_eq!(served.len(), 1);

    // A running daemon still has the keys in memory, so it must not hand over to one that cannot
    // read them.
    let directory = keys.join(ZONE);
    let away = daemon.directory().join("away");
    std::fs::rename(&directory, &away).unwrap();
    let unsigned = config.replace(&format!(", dnssec: {settings}"), "");
    let forged = "validators reject its answers as bogus";
    for (text, description) in [(&unsigned, forged), (&config, "put that directory back")] {
        daemon.write("pointsman.yaml", text);
        let output = daemon.cli(&["upgrade"]);
        assert_eq!(output.code, Some(1), "{output}");
        assert!(daemon.log().contains(description), "{}", daemon.log());
        assert_eq!(answered(daemon.dns(), RecordType::DNSKEY), served);
    }

    daemon.stop();

    // The note that the zone is signed survives a start without its keys. If the note is damaged,
    // every zone counts as signed.
    let note = daemon.directory().join("state/signed_zones.json");
    for is_damaged in [false, false, true] {
        if is_damaged {
            std::fs::write(&note, "{\"zones\"").unwrap();
        }

        daemon.start();
        is_dark(&daemon);
        assert_eq!(daemon.addresses("host.other.test"), ["192.0.2.1"]);
        until("the log to tell", PATIENCE, || {
            daemon
                .event("zone.refused")
                .to_string()
                .contains(KEY_DIRECTORY)
        });
        let zone = format!("{ZONE}.");
        assert!(
            daemon
                .status()
                .zones
                .iter()
                .any(|it| it.name == zone && it.vacant)
        );
        daemon.until_problem("not_loaded", Some(&zone));
        daemon.stop();
    }

    daemon.start();

    // The other zones can be reloaded; a reload of this one says what is missing.
    daemon.write("other.zone", &other("192.0.2.2"));
    for order in [&["reload"][..], &["reload", "--zone", ZONE]] {
        let output = daemon.cli(order);
        assert!(
            !output.succeeded() && output.err.contains(KEY_DIRECTORY),
            "{output}"
        );
        assert!(output.err.contains("SERVFAIL"), "{output}");
    }

    assert_eq!(daemon.addresses("host.other.test"), ["192.0.2.2"]);
    is_dark(&daemon);

    // Longer than the interval at which the daemon runs key maintenance.
    std::thread::sleep(Duration::from_secs(6));
    assert!(!directory.exists(), "nothing is made in its place");

    // The zone is not answered now, so it may be served unsigned; the log warns that validators
    // reject its answers. To be signed again it needs its old keys.
    daemon.write("pointsman.yaml", &unsigned);
    let output = daemon.cli(&["reload"]);
    assert!(
        output.succeeded() && daemon.log().contains(forged),
        "{output}"
    );
    assert_eq!(answered(daemon.dns(), RecordType::SOA).len(), 1);
    daemon.write("pointsman.yaml", &config);
    let output = daemon.cli(&["reload"]);
    assert!(
        !output.succeeded() && output.err.contains(KEY_DIRECTORY),
        "{output}"
    );

    std::fs::rename(&away, &directory).unwrap();
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(answered(daemon.dns(), RecordType::DNSKEY), served);
    assert_eq!(signers(daemon.dns()).len(), 1);
    until_states(&daemon, &["ready"]);

    // While the keys are there, a damaged note has no effect.
    daemon.stop();
    std::fs::write(&note, "").unwrap();
    let output = daemon.cli(&["check"]);
    assert!(
        output.succeeded() && output.err.contains("signed_zones.json"),
        "{output}"
    );
    daemon.start();
    assert_eq!(answered(daemon.dns(), RecordType::DNSKEY), served);
    daemon.stop();

    // The warning about lost keys ends only when an operator states that the parent has no DS.
    std::fs::rename(&directory, &away).unwrap();
    daemon.write("pointsman.yaml", &unsigned);
    let is_missed = || daemon.cli(&["check"]).err.contains(forged);
    assert!(is_missed());
    let output = daemon.cli(&["keys", "unsign", ZONE, "--ds-gone"]);
    assert!(output.succeeded() && !is_missed(), "{output}");
}

/// An operator who moves a zone to other servers takes its keys along.
#[test]
fn a_zone_can_be_removed_together_with_its_keys() {
    let settings = format!("{{{QUICK}, parent: {{servers: []}}}}");
    let mut daemon = daemon("key-leaves", &settings, "");
    daemon.start();
    until_states(&daemon, &["ready"]);
    let directory = daemon.directory().join("state/keys").join(ZONE);
    let signed = std::fs::read_to_string(daemon.directory().join("pointsman.yaml")).unwrap();
    let entry = format!("{{name: {ZONE}, file: child.zone, dnssec: {settings}}}");
    daemon.write("pointsman.yaml", &signed.replace(&entry, ""));
    let output = daemon.cli(&["reload"]);
    assert!(
        !output.succeeded()
            && output.err.contains(directory.to_str().unwrap())
            && output.err.contains("DS"),
        "{output}"
    );
    std::fs::rename(&directory, daemon.directory().join("away")).unwrap();
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");

    // The zone may come back with other keys.
    daemon.write("pointsman.yaml", &signed);
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded() && directory.exists(), "{output}");
}

/// A configuration that is refused leaves no new keys behind.
#[test]
fn keys_are_created_only_when_all_secrets_are_readable() {
    let daemon = daemon(
        "key-refused",
        "{}",
        "keys: {t.example: {secret: {file: nowhere}}}\n",
    );
    let output = daemon.cli(&["serve"]);
    assert!(
        output.code == Some(1) && output.err.contains("nowhere"),
        "{output}"
    );
    assert!(!daemon.directory().join("state/keys").exists());
}

/// A configuration that cannot be applied or started leaves no new keys either, so that the
/// previous configuration loads again.
#[test]
fn keys_are_created_only_if_the_configuration_is_accepted() {
    let mut daemon = daemon("key-refused-late", "{}", "");
    let signed = std::fs::read_to_string(daemon.config()).unwrap();
    let unsigned = signed.replace(", dnssec: {}", "");
    let refused = |daemon: &Daemon, text: &str, order: &str, description: &str| {
        daemon.write("pointsman.yaml", text);
        let output = daemon.cli(&[order]);
        assert!(
            !output.succeeded() && output.err.contains(description),
            "{order}: {output}"
        );
        for made in ["state/keys", "state/signed_zones.json"] {
            assert!(
                !daemon.directory().join(made).exists(),
                "{order} has made {made}: {output}"
            );
        }
    };

    let promise = format!(
        "{signed}regions: {{eu: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:1\"}}}}]}}}}}}
services:
  shop:
    names: [shop.{ZONE}]
    policy: {{failover: [eu]}}
    answers: {{eu: {{a: [192.0.2.10]}}}}
    objectives: {{rto: 1s}}
"
    );
    refused(&daemon, &promise, "serve", "promises an rto of 1s");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let there = taken.local_addr().unwrap().to_string();
    refused(
        &daemon,
        &signed.replace("127.0.0.1:0", &there),
        "serve",
        "in use",
    );
    daemon.write("pointsman.yaml", &unsigned);
    daemon.start();
    refused(&daemon, &promise, "reload", "promises an rto of 1s");
    refused(
        &daemon,
        &signed.replace("dns: {resolvers", "dns: {udp_threads: 7, resolvers"),
        "reload",
        "restart the daemon",
    );
    daemon.write("pointsman.yaml", &unsigned);
    for order in ["check", "reload"] {
        let output = daemon.cli(&[order]);
        assert!(output.succeeded(), "{order}: {output}");
    }
}

/// A full disk does not stop the daemon from answering.
#[test]
fn existing_keys_keep_signing_when_key_files_cannot_be_written() {
    let mut daemon = daemon("key-stuck", "{}", "");
    daemon.start();
    until_states(&daemon, &["published"]);
    let before = signers(daemon.dns());
    assert_eq!(before.len(), 1);
    daemon.stop();

    // Even root cannot lock a directory.
    let lock = daemon.directory().join(format!("state/keys/{ZONE}/lock"));
    std::fs::remove_file(&lock).unwrap();
    std::fs::create_dir(&lock).unwrap();
    let note = daemon.directory().join("state/signed_zones.json");
    std::fs::remove_file(&note).unwrap();
    std::fs::create_dir(&note).unwrap();
    daemon.start();
    assert_eq!(signers(daemon.dns()), before);
    std::fs::remove_dir(&note).unwrap();
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(signers(daemon.dns()), before);
}

/// Nothing depends on a key before it is announced to the parent. If a zone goes unsigned at that
/// time and returns, its wait starts again, because caches have stored unsigned answers meanwhile.
#[test]
fn a_zone_may_go_unsigned_before_its_key_is_announced_to_the_parent() {
    let mut daemon = daemon("key-young", "{parent: {servers: []}}", "");
    let signed = std::fs::read_to_string(daemon.config()).unwrap();
    daemon.start();
    until_states(&daemon, &["published"]);
    let key = || {
        let view: Value = daemon.cli_json(&["keys", "status", ZONE]);
        let published = view["keys"][0]["life"]["published"]
            .as_str()
            .unwrap()
            .parse::<Timestamp>();
        (keys(&view)[0].0, published.unwrap())
    };

    let (tag, first) = key();
    daemon.write(
        "pointsman.yaml",
        &signed.replace(", dnssec: {parent: {servers: []}}", ""),
    );
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert!(answered(daemon.dns(), RecordType::DNSKEY).is_empty());
    let between = pointsman_io::Clock.now().wall;
    daemon.write("pointsman.yaml", &signed);
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    until_states(&daemon, &["published"]);
    let (same, again) = key();
    assert_eq!(same, tag);
    assert!(
        first < between && between < again,
        "{first}, {between}, {again}"
    );
}

// ── reloading one zone ──

/// The zone is signed with its current keys, as are the others, and not with those from the start.
#[test]
fn reloading_one_zone_restores_no_old_key() {
    let settings =
        format!("{{keys: ksk_zsk, algorithm: ed25519, {QUICK}, parent: {{servers: []}}}}");
    let mut daemon = daemon("key-alone", &settings, "");
    let text = std::fs::read_to_string(daemon.config()).unwrap();
    let zones = "zones: [{name: other.test, file: other.zone}, ";
    daemon.write("pointsman.yaml", &text.replace("zones: [", zones));
    daemon.write("other.zone", &CHILD.replace(ZONE, "other.test"));
    daemon.start();
    until_states(&daemon, &["ready", "active"]);
    let in_zone = |daemon: &Daemon| {
        (
            answered(daemon.dns(), RecordType::DNSKEY),
            signers(daemon.dns()),
        )
    };
    let first = in_zone(&daemon);
    assert!(daemon.cli(&["keys", "roll", ZONE]).succeeded());
    until_states(&daemon, &["ready", "removed", "active"]);
    let rolled = in_zone(&daemon);
    assert_eq!((rolled.0.len(), rolled.1.len()), (2, 1));
    assert!(first.0 != rolled.0 && first.1 != rolled.1);
    for zone in ["other.test", ZONE] {
        let output = daemon.cli(&["reload", "--zone", zone]);
        assert!(output.succeeded(), "{output}");
        assert_eq!(in_zone(&daemon), rolled, "after {zone} was taken over");
    }
}

/// A reload of one zone refuses the same errors as a reload of everything.
#[test]
fn reloading_one_zone_validates_as_much_as_a_full_reload() {
    let mut daemon = daemon(
        "key-alone-refused",
        &format!("{{{QUICK}, parent: {{servers: []}}}}"),
        "",
    );
    let text = std::fs::read_to_string(daemon.config()).unwrap();
    let zones = "zones: [{name: other.test, file: other.zone}, ";
    daemon.write("pointsman.yaml", &text.replace("zones: [", zones));
    let other = CHILD.replace(ZONE, "other.test");
    daemon.write("other.zone", &other);
    daemon.start();
    let next = "ns1 NSEC @ A RRSIG NSEC\n";
    let dnskey = "ns1 DNSKEY 256 3 15 l02Woi0iS8Aa25FQkUd9RMzZHJpBoRQwAQEX1SxZJA4=\n";
    for (zone, file, sound, line, description) in [
        (
            ZONE,
            "child.zone",
            CHILD,
            next,
            "a record of type NSEC in a zone that is signed here",
        ),
        (
            ZONE,
            "child.zone",
            CHILD,
            dnskey,
            "a record of type DNSKEY in a zone that is signed here",
        ),
        (
            ZONE,
            "child.zone",
            CHILD,
            "host 2 IN A 192.0.2.1\n",
            "a TTL of 2s in a signed zone",
        ),
        // Served like this, the zone would lack the signatures that validators look for.
        (
            "other.test",
            "other.zone",
            &other,
            next,
            "a record of type NSEC in a zone without `dnssec:`",
        ),
    ] {
        daemon.write(file, &format!("{sound}{line}"));
        for order in [&["check"][..], &["reload"], &["reload", "--zone", zone]] {
            let output = daemon.cli(order);
            assert!(
                !output.succeeded() && output.err.contains(description),
                "{order:?}: {output}"
            );
            assert!(
                output.err.contains(&format!("{file}:6:")),
                "{order:?}: no place in {output}"
            );
        }

        daemon.write(file, sound);
        let output = daemon.cli(&["reload", "--zone", zone]);
        assert!(output.succeeded(), "{output}");
    }
}

// ── several sites ──

#[test]
fn with_several_sites_keys_come_from_an_operator() {
    let mut daemon = daemon(
        "key-sites",
        &format!("{{{QUICK}, parent: {{servers: []}}}}"),
        "sites: [fra1, iad1]\n",
    );
    std::fs::create_dir_all(daemon.directory().join("state")).unwrap();
    let output = daemon.cli(&["check"]);
    assert!(
        output.err.contains(ZONE) && !output.err.contains("keys generate"),
        "{output}"
    );
    assert_eq!(output.code, Some(1));
    let output = daemon.cli(&["keys", "generate", ZONE]);
    assert!(
        output.succeeded() && output.out.contains(KEY_DIRECTORY),
        "what to copy is named: {output}"
    );
    daemon.start();
    let file = daemon
        .directory()
        .join("state/keys")
        .join(ZONE)
        .join("keys.json");
    let before = std::fs::read(&file).unwrap();

    // Long enough for every step that could be due.
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(
        std::fs::read(&file).unwrap(),
        before,
        "no daemon moves keys"
    );
    let state = |daemon: &Daemon| {
        keys(&daemon.cli_json(&["keys", "status", ZONE]))[0]
            .1
            .clone()
    };
    assert_eq!(state(&daemon), "published");
    assert!(daemon.cli(&["keys", "advance", ZONE]).succeeded());
    assert_eq!(state(&daemon), "ready");

    // The daemon loads the keys that an operator distributes.
    let shown = || {
        daemon
            .status()
            .signed_zones
            .first()
            .map(|zone| zone.keys[0].state)
    };

    until("the daemon to follow the files", PATIENCE, || {
        shown() == Some(KeyState::Ready)
    });
    let output = daemon.cli(&["keys", "ds-seen", ZONE, "1"]);
    assert!(
        output.code == Some(1) && output.err.split_whitespace().any(|word| word == "1"),
        "{output}"
    );
}

// ── rollovers ──

/// A zone changes from its first key to its second, while a validator starts from the DS that the
/// parent has at that moment, and the daemon is killed.
#[test]
fn a_key_is_rolled_while_everything_validates() {
    let delv = find("delv", "bind9-dnsutils", &[]);
    let mut parent = Parent::start();

    // Time for the validator to learn of the new DS before the old one becomes invalid.
    let dnssec = format!(
        "{{{QUICK}, parent: {{servers: [\"{}\"], ds_ttl: 5s, propagation: 0s, every: 1s}}}}",
        parent.daemon.dns()
    );
    let mut daemon = daemon("key-roll", &dnssec, "");
    daemon.start();
    assert!(
        daemon.directory().join("state/keys").join(ZONE).is_dir(),
        "made at the first start"
    );
    until_states(&daemon, &["ready"]);
    let ds = daemon.cli(&["keys", "ds", ZONE]);
    assert!(ds.succeeded(), "{ds}");
    assert_eq!(answered(daemon.dns(), RecordType::CDS), [ds_rdata(&ds.out)]);
    assert_eq!(
        answered(daemon.dns(), RecordType::CDNSKEY),
        answered(daemon.dns(), RecordType::DNSKEY)
    );
    parent.delegate(&ds.out);
    until_states(&daemon, &["active"]);
    let says = |daemon: &Daemon, word: &str| {
        daemon.metric(&format!(
            "pointsman_dnssec_parent{{zone=\"{ZONE}.\",says=\"{word}\"}}"
        ))
    };
    assert_eq!(
        (says(&daemon, "agrees"), says(&daemon, "differs")),
        (Some(1.0), Some(0.0))
    );

    let eye = Eye::open(&delv, daemon.directory(), &ds.out, daemon.dns());
    let output = daemon.cli(&["keys", "roll", ZONE]);
    assert!(output.succeeded(), "{output}");
    let output = daemon.cli(&["keys", "roll", ZONE]);
    assert_eq!(output.code, Some(1), "{output}");
    until_states(&daemon, &["active", "ready"]);
    let new_tag = keys(&daemon.cli_json(&["keys", "status", ZONE]))[1]
        .0
        .to_string();
    assert!(
        output.err.contains(&new_tag),
        "the key of the running rollover is named: {output}"
    );
    assert_eq!(answered(daemon.dns(), RecordType::DNSKEY).len(), 2);
    let new = daemon.cli(&["keys", "ds", ZONE]);
    assert_ne!(new.out, ds.out);
    assert_eq!(
        answered(daemon.dns(), RecordType::CDS),
        [ds_rdata(&new.out)]
    );

    // Killed in the middle of the rollover, the daemon continues it.
    let before = eye.seen();
    eye.close();
    assert!(before > 0, "nothing was validated");
    daemon.kill();
    daemon.start();
    let eye = Eye::open(&delv, daemon.directory(), &ds.out, daemon.dns());
    until_states(&daemon, &["active", "ready"]);
    parent.delegate(&new.out);

    // Caches may still have the old DS, so its key must stay that long.
    until_states(&daemon, &["retired", "active"]);
    eye.trust(&new.out);
    until_states(&daemon, &["removed", "active"]);
    until("it to leave the zone", PATIENCE, || {
        answered(daemon.dns(), RecordType::DNSKEY).len() == 1
    });
    let seen = eye.seen();
    until("a few looks more", PATIENCE, || eye.seen() > seen + 3);
    eye.close();
    let text = daemon.cli(&["status"]).out;
    assert!(text.contains("removed"), "{text}");
    assert_eq!(
        daemon.get("/v1/status")["signed_zones"][0]["parent"]["says"],
        "agrees"
    );

    // A wrong DS at the parent is reported, and stops nothing.
    parent.delegate(&ds.out);
    until("the difference to be told", PATIENCE, || {
        says(&daemon, "differs") == Some(1.0)
    });
    assert_eq!(answered(daemon.dns(), RecordType::DNSKEY).len(), 1);
    assert!(!daemon.event("dnssec.parent_differs").is_null());

    // The zone goes unsigned: the daemon signals this to the parent, and notices when the DS is
    // gone.
    parent.delegate(&new.out);
    assert!(daemon.cli(&["keys", "unsign", ZONE]).succeeded());
    until("the parent to be asked", PATIENCE, || {
        answered(daemon.dns(), RecordType::CDS) == [vec![0; 5]]
    });
    assert_eq!(
        answered(daemon.dns(), RecordType::CDNSKEY),
        [vec![0, 0, 3, 0, 0]]
    );
    parent.delegate("");
    let free = || !daemon.cli_json::<Value>(&["keys", "status", ZONE])["unsigned_from"].is_null();
    until("it to be noticed", PATIENCE, free);
}

/// With two keys, the zone-signing key is replaced without involving the parent.
#[test]
fn a_zone_signing_key_is_rolled() {
    let mut daemon = daemon(
        "key-zsk",
        &format!("{{keys: ksk_zsk, algorithm: ed25519, {QUICK}, parent: {{servers: []}}}}"),
        "",
    );
    daemon.start();
    until_states(&daemon, &["ready", "active"]);
    let signer = |daemon: &Daemon| {
        let view: Value = daemon.cli_json(&["keys", "status", ZONE]);
        let keys = view["keys"].as_array().unwrap();
        keys.iter().find(|key| key["signs_zone"] == true).unwrap()["tag"].clone()
    };
    let old = signer(&daemon);
    assert!(daemon.cli(&["keys", "roll", ZONE]).succeeded());
    until_states(&daemon, &["ready", "removed", "active"]);
    assert_ne!(signer(&daemon), old);
    let output = daemon.cli(&["keys", "roll", ZONE, "--role", "ksk"]);
    assert!(
        output.code == Some(1) && output.err.contains("active ksk"),
        "{output}"
    );
}

// ── the setup ──

fn daemon(name: &str, dnssec: &str, more: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    daemon.write("child.zone", CHILD);
    daemon.write(
        "pointsman.yaml",
        &complete(&format!(
            "\
zones: [{{name: {ZONE}, file: child.zone, dnssec: {dnssec}}}]
{more}"
        )),
    );
    daemon
}

fn pem_in(directory: &Path) -> PathBuf {
    let files = std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    files
        .into_iter()
        .find(|path| path.extension().is_some_and(|extension| extension == "pem"))
        .unwrap()
}

/// Tags and states of the keys, in the order in which they were made.
fn keys(view: &Value) -> Vec<(u64, String)> {
    let keys = view["keys"].as_array().unwrap();
    keys.iter()
        .map(|key| {
            (
                key["tag"].as_u64().unwrap(),
                key["state"].as_str().unwrap().to_owned(),
            )
        })
        .collect()
}

#[track_caller]
fn until_states(daemon: &Daemon, wanted: &[&str]) {
    let states = || {
        let view: Value = daemon.cli_json(&["keys", "status", ZONE]);
        (
            keys(&view)
                .into_iter()
                .map(|(_, state)| state)
                .collect::<Vec<_>>(),
            view["in_force"] == true,
        )
    };
    until(&format!("{wanted:?}"), PATIENCE, || {
        states() == (wanted.iter().map(ToString::to_string).collect(), true)
    });
}

/// RDATA of the record set in the daemon's answer.
fn answered(server: SocketAddr, rtype: RecordType) -> Vec<Vec<u8>> {
    let message = exchange(
        server,
        &ask(7, &Name::parse(ZONE).unwrap(), rtype, Some(1232)),
    );
    let records = message.sections[0]
        .iter()
        .filter(|record| record.rtype == rtype);
    records.map(|record| record.rdata.clone()).collect()
}

/// Tags of the keys that have signed the zone's data.
fn signers(server: SocketAddr) -> Vec<u16> {
    let edns = AskEdns {
        payload: 1232,
        dnssec_ok: true,
        ..AskEdns::default()
    };
    let query = ask_by_edns(7, &Name::parse(ZONE).unwrap(), RecordType::SOA, Some(&edns));
    let message = exchange(server, &query);
    let signatures = message.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::RRSIG);
    signatures
        .map(|signature| u16::from_be_bytes([signature.rdata[16], signature.rdata[17]]))
        .collect()
}

fn exchange(server: SocketAddr, query: &[u8]) -> Message {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    socket.connect(server).unwrap();
    socket.send(query).unwrap();
    let mut octets = [0; 1232];
    let length = socket.recv(&mut octets).unwrap();
    Message::read(&octets[..length]).unwrap()
}

fn ds_rdata(line: &str) -> Vec<u8> {
    let fields = ds_fields(line);
    let number = |nth: usize| fields[nth].parse::<u16>().unwrap();
    let mut rdata = number(0).to_be_bytes().to_vec();
    rdata.extend([number(1) as u8, number(2) as u8]);
    let digest = fields[3].as_bytes().chunks(2);
    rdata.extend(
        digest.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()),
    );
    rdata
}

/// A name server for example.com, which delegates the zone.
struct Parent {
    daemon: Daemon,
    serial: u32,
}

impl Parent {
    fn start() -> Self {
        let daemon = Daemon::prepare("key-parent");
        daemon.write(
            "pointsman.yaml",
            "version: 1
mode: answer
site: {name: parent}
listen: {dns: [\"127.0.0.1:0\"], control: control.sock}
zones: [{name: example.com, file: parent.zone}]
store: {embedded: {path: state}}
",
        );
        let mut parent = Self { daemon, serial: 0 };
        parent.write("");
        parent.daemon.start();
        parent
    }

    fn write(&mut self, ds: &str) {
        self.serial += 1;
        let serial = self.serial;
        let soa = format!(
            "@ IN SOA ns1 hostmaster {serial} 3600 600 1209600 1\n@ IN NS ns1\n\
             ns1 IN A 192.0.2.1\n"
        );
        let cut = "gtm IN NS ns1.gtm\nns1.gtm IN A 192.0.2.53\n";
        self.daemon.write(
            "parent.zone",
            &format!(
                "$ORIGIN example.com.\n$TTL 1\n{soa}{cut}{}",
                ds.replace("86400", "1")
            ),
        );
    }

    fn delegate(&mut self, ds: &str) {
        self.write(ds);
        let output = self.daemon.cli(&["reload"]);
        assert!(output.succeeded(), "{output}");
    }
}

/// Validates answers all the time, starting from the DS that it trusts.
struct Eye {
    anchors: PathBuf,
    seen: Arc<AtomicUsize>,
    shut: Arc<AtomicBool>,
    thread: std::thread::JoinHandle<Vec<String>>,
}

impl Eye {
    fn open(delv: &Path, directory: &Path, ds: &str, server: SocketAddr) -> Self {
        let anchors = directory.join("anchors");
        let delv = delv.to_owned();
        let seen = Arc::new(AtomicUsize::new(0));
        let shut = Arc::new(AtomicBool::new(false));
        trust(&anchors, ds);
        let file = anchors.clone();
        let count = Arc::clone(&seen);
        let ends = Arc::clone(&shut);
        let thread = std::thread::spawn(move || {
            let mut broken = Vec::new();
            while !ends.load(Ordering::Relaxed) {
                for rtype in ["SOA", "DNSKEY"] {
                    let output = Command::new(&delv)
                        .arg(format!("@{}", server.ip()))
                        .args(["-p", &server.port().to_string()])
                        .args([
                            "-a",
                            file.to_str().unwrap(),
                            &format!("+root={ZONE}"),
                            ZONE,
                            rtype,
                        ])
                        .output()
                        .unwrap();
                    let printed = CommandOutput::from(output);
                    if !printed.out.contains("; fully validated") {
                        broken.push(format!("{rtype}: {printed}"));
                    }

                    count.fetch_add(1, Ordering::Relaxed);
                }
                std::thread::sleep(Duration::from_millis(200));
            }

            broken
        });
        Self {
            anchors,
            seen,
            shut,
            thread,
        }
    }

    fn trust(&self, ds: &str) {
        trust(&self.anchors, ds);
    }

    fn seen(&self) -> usize {
        self.seen.load(Ordering::Relaxed)
    }

    fn close(self) {
        self.shut.store(true, Ordering::Relaxed);
        let broken = self.thread.join().unwrap();
        assert!(
            broken.is_empty(),
            "{} of {} looks: {}",
            broken.len(),
            self.seen.load(Ordering::Relaxed),
            broken[0]
        );
    }
}

fn trust(anchors: &Path, ds: &str) {
    let fields = ds_fields(ds);
    let [tag, algorithm, digest_type, digest] = &fields[..] else {
        panic!("{ds}")
    };

    let text = format!(
        "trust-anchors {{ {ZONE}. static-ds {tag} {algorithm} {digest_type} \"{digest}\"; }};\n"
    );
    let beside = anchors.with_extension("new");
    std::fs::write(&beside, text).unwrap();
    std::fs::rename(beside, anchors).unwrap();
}
