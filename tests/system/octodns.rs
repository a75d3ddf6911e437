//! octoDNS synchronises a zone with its files, by a transfer and dynamic updates.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::process::Command;

use crate::common::daemon::Daemon;
use crate::common::{cache, find};
use crate::transfer::world::{SECRET, configuration, dig, write_key};

const ZONE: &str = "$TTL 300\n@ SOA ns1 admin 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.53\n\
                    old A 192.0.2.1\n\
                    www A 192.0.2.80\n";
const WANTED: &str = "\
'': {type: NS, ttl: 300, value: ns1.a.test.}
ns1: {type: A, ttl: 300, value: 192.0.2.53}
www: {type: A, ttl: 60, values: [192.0.2.81, 192.0.2.82]}
mail: [{type: MX, ttl: 300, value: {exchange: www.a.test., preference: 10}}, {type: TXT, ttl: 300, value: v=spf1 -all}]
";

#[test]
#[ignore = "long: part of `make test-long`"]
fn octodns_synchronises_a_zone_with_its_files() {
    let programs = cache().join("octodns/bin");
    let missing = "octodns-bind (run tests/install-tools-long.sh)";
    let sync = find("octodns-sync", missing, &[programs.to_str().unwrap()]);
    let mut daemon = Daemon::prepare("octodns");
    write_key(&daemon);
    daemon.write("a.zone", ZONE);
    let zone = "  - {name: a.test, file: a.zone, transfer: {allow: [{key: transfer-key}]}, \
                updates: {allow: [{key: transfer-key}]}}\n";
    daemon.write("pointsman.yaml", &configuration(zone, ""));
    daemon.start();
    let files = daemon.directory().join("octodns");
    let dns = daemon.dns();
    std::fs::create_dir(&files).unwrap();
    std::fs::write(files.join("a.test.yaml"), WANTED).unwrap();
    let config = format!(
        "providers:
  files: {{class: octodns.provider.yaml.YamlProvider, directory: {}, default_ttl: 300, enforce_order: false}}
  pointsman:
    class: octodns_bind.Rfc2136Provider
    host: {}
    port: {}
    key_name: transfer-key
    key_secret: {SECRET}
    key_algorithm: hmac-sha256
zones: {{a.test.: {{sources: [files], targets: [pointsman]}}}}
",
        files.display(),
        dns.ip(),
        dns.port()
    );
    std::fs::write(files.join("config.yaml"), config).unwrap();
    let sync = |more: &[&str]| {
        let mut command = Command::new(&sync);
        let output = command
            .arg("--config-file")
            .arg(files.join("config.yaml"))
            .args(more)
            .output()
            .unwrap();
        let printed = [output.stdout, output.stderr]
            .map(|printed| String::from_utf8_lossy(&printed).into_owned());
        assert!(
            output.status.success(),
            "{}\n{}",
            printed.concat(),
            daemon.log()
        );
        printed.concat()
    };

    sync(&["--doit", "--force"]);
    let answered = |name: &str, rtype: &str| {
        let printed = dig(dns, &["+short", name, rtype]);
        let mut lines: Vec<_> = printed.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    assert_eq!(answered("www.a.test", "A"), ["192.0.2.81", "192.0.2.82"]);
    assert_eq!(answered("mail.a.test", "MX"), ["10 www.a.test."]);
    assert_eq!(answered("old.a.test", "A"), [""; 0]);
    assert!(sync(&[]).contains("No changes were planned"));
}
