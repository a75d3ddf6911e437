//! Runs delegation checkers on a zone that is served here: zonemaster, which registries run before
//! they delegate, and dnsviz, which operators use when a zone does not validate.
//!
//! Two network namespaces hold a small internet: BIND serves a root and a parent, signed with its
//! own tools, and the daemon serves the delegated zone, with two names and four addresses. Neither
//! checker may find a fault, and both must find a wrong DS, which shows that the checks are
//! effective.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "a test may")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::common::daemon::{BINARY, CommandOutput, Daemon};
use crate::common::net::Net;
use crate::common::{Program, find, until};
use serde_json::Value;

const ZONE: &str = "gtm.example.com";
const DAEMON: usize = 0;
/// The host with BIND and the checkers.
const WORLD: usize = 1;
// Addresses in separate networks, outside of the special-purpose ranges, in which zonemaster
// accepts no name server (its test Address01). They are reachable only through the switch.
const DAEMON_ADDRESSES: [&str; 4] = ["45.10.1.53", "91.20.2.53", "2a0a:1::53", "2a0b:2::53"];
const WORLD_ADDRESSES: [&str; 9] = [
    "80.50.5.53",
    "81.60.6.53",
    "2a0e:5::53",
    "2a0f:6::53",
    "62.30.3.53",
    "77.40.4.53",
    "2a0c:3::53",
    "2a0d:4::53",
    "62.30.3.54",
];
/// Both checkers take some seconds; the rest is for slow machines.
const PATIENCE: Duration = Duration::from_secs(40);
/// Time limit for one command, in seconds.
const COMMAND_SECONDS: &str = "40";

/// The delegated zone, as a careful operator would write it.
const CHILD: &str = "\
$ORIGIN gtm.example.com.
$TTL 3600
@       SOA   ns1 hostmaster.example.com. 2026112101 14400 3600 1209600 300
        NS    ns1
        NS    ns2
        MX    10 mail.example.com.
        TXT   \"v=spf1 mx -all\"
ns1     A     45.10.1.53
        AAAA  2a0a:1::53
ns2     A     91.20.2.53
        AAAA  2a0b:2::53
shop    CNAME storefront
*.wild  A     192.0.2.99
a.b     TXT   \"below a name without records\"
lab     NS    ns.lab
ns.lab  A     62.30.3.54
";
const LAB: &str = "\
$TTL 3600
@   SOA ns hostmaster.example.com. 1 14400 3600 1209600 300
    NS  ns
ns  A   62.30.3.54
";
const PARENT: &str = "\
$ORIGIN example.com.
$TTL 3600
@        SOA  ns1 hostmaster 1 14400 3600 1209600 300
         NS   ns1
         NS   ns2
         MX   10 mail
mail     A    62.30.3.25
ns1      A    62.30.3.53
         AAAA 2a0c:3::53
ns2      A    77.40.4.53
         AAAA 2a0d:4::53
gtm      NS   ns1.gtm
         NS   ns2.gtm
ns1.gtm  A    45.10.1.53
         AAAA 2a0a:1::53
ns2.gtm  A    91.20.2.53
         AAAA 2a0b:2::53
";
/// The root zone, including the reverse names of the daemon's addresses, and their autonomous
/// systems for zonemaster.
const ROOT: &str = "\
$TTL 86400
.                 SOA  a.root. hostmaster.example.com. 1 14400 3600 1209600 300
.                 NS   a.root.
.                 NS   b.root.
a.root.           A    80.50.5.53
a.root.           AAAA 2a0e:5::53
b.root.           A    81.60.6.53
b.root.           AAAA 2a0f:6::53
example.com.      NS   ns1.example.com.
example.com.      NS   ns2.example.com.
ns1.example.com.  A    62.30.3.53
ns1.example.com.  AAAA 2a0c:3::53
ns2.example.com.  A    77.40.4.53
ns2.example.com.  AAAA 2a0d:4::53
53.1.10.45.in-addr.arpa. PTR ns1.gtm.example.com.
53.2.20.91.in-addr.arpa. PTR ns2.gtm.example.com.
3.5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.1.0.0.0.a.0.a.2.ip6.arpa. PTR ns1.gtm.example.com.
3.5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.2.0.0.0.b.0.a.2.ip6.arpa. PTR ns2.gtm.example.com.
*.45.origin.asnlookup.zonemaster.net.       TXT \"64496 | 45.10.1.0/24 | NL | ripencc | 2020-01-01\"
*.91.origin.asnlookup.zonemaster.net.       TXT \"64497 | 91.20.2.0/24 | NL | ripencc | 2020-01-01\"
*.a.0.a.2.origin6.asnlookup.zonemaster.net. TXT \"64496 | 2a0a:1::/32 | NL | ripencc | 2020-01-01\"
*.b.0.a.2.origin6.asnlookup.zonemaster.net. TXT \"64497 | 2a0b:2::/32 | NL | ripencc | 2020-01-01\"
";
/// Root hints for resolvers.
const HINTS: &str = "\
.       3600000 NS   a.root.
.       3600000 NS   b.root.
a.root. 3600000 A    80.50.5.53
a.root. 3600000 AAAA 2a0e:5::53
b.root. 3600000 A    81.60.6.53
b.root. 3600000 AAAA 2a0f:6::53
";
/// One BIND that serves the root zone at some addresses and the other zones at others.
const NAMED: &str = "\
options {
    directory \".\"; pid-file none; session-keyfile none; listen-on { any; }; listen-on-v6 { any; };
    recursion no; dnssec-validation no; notify no;
};
controls { };
view root {
    match-destinations { 80.50.5.53; 81.60.6.53; 2a0e:5::53; 2a0f:6::53; };
    zone \".\" { type primary; file \"root.signed\"; };
};
view rest {
    zone \"example.com\" { type primary; file \"example.com.signed\"; };
    zone \"lab.gtm.example.com\" { type primary; file \"lab.zone\"; };
};
";
const CONFIG: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: [\"45.10.1.53:53\", \"91.20.2.53:53\", \"[2a0a:1::53]:53\", \"[2a0b:2::53]:53\"], control: control.sock}
zones: [{name: gtm.example.com, file: gtm.example.com.zone, dnssec: DNSSEC}]
defaults: {check: {interval: 300ms, timeout: 250ms, fall: 2, rise: 2}}
regions:            # up as soon as the world is
  eu-west: {layers: {reach: [{tcp: {address: \"62.30.3.53:53\"}}]}}
  us-east: {layers: {reach: [{tcp: {address: \"77.40.4.53:53\"}}]}}
services:
  storefront:
    names: [storefront.gtm.example.com]
    policy: {failover: [eu-west, us-east]}
    answers:
      eu-west:
        a: [192.0.2.10]
        aaaa: [\"2001:db8::10\"]
        srv: [\"0 5 443 storefront\"]
        https: [\"1 . alpn=h2\"]
        txt: [\"region=eu-west\"]
      us-east: {a: [192.0.2.20]}
  media:
    names: [media.gtm.example.com]
    policy: {weighted: {eu-west: 70, us-east: 30}}
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [192.0.2.20]}}
  portal:
    names: [portal.gtm.example.com]
    policy: {sticky: {among: [eu-west, us-east]}}
    answers: {eu-west: {cname: storefront}, us-east: {cname: storefront}}
  apex:
    names: [gtm.example.com]
    policy: {all: [eu-west, us-east]}
    answers: {eu-west: {a: [192.0.2.10]}, us-east: {a: [192.0.2.20]}}
store: {embedded: {path: state}}
";

/// Types that dnsviz queries at every name, in addition to DS and DNSKEY.
const TYPES: &str = "A,AAAA,NS,SOA,MX,TXT,SRV,HTTPS";

/// How the delegated zone is signed.
struct Keys {
    /// Name of the algorithm for `dnssec-keygen`.
    algorithm: &'static str,
    /// Arguments of `dnssec-keygen` for each key.
    flags: &'static [&'static [&'static str]],
    /// The same in the daemon's configuration.
    configured: &'static str,
}

const ONE_KEY: Keys = Keys {
    algorithm: "ECDSAP256SHA256",
    flags: &[&["-f", "KSK"]],
    configured: "{parent: {servers: []}}",
};
const PAIR: Keys = Keys {
    algorithm: "ED25519",
    flags: &[&["-f", "KSK"], &[]],
    configured: "{algorithm: ed25519, keys: ksk_zsk, parent: {servers: []}}",
};

/// The running programs and their hosts. Fields are dropped in order: programs before the hosts
/// that they run on.
struct Internet {
    _named: Program,
    daemon: Daemon,
    net: Net,
    zonemaster: PathBuf,
    dnsviz: PathBuf,
}

impl Internet {
    /// Starts everything; `parents_word` may change the DS records that the parent publishes.
    fn start(name: &str, keys: &Keys, parents_word: impl FnOnce(&str) -> String) -> Self {
        let named = find("named", "bind9", &["/usr/sbin"]);
        let keygen = find("dnssec-keygen", "bind9-utils", &["/usr/sbin"]);
        let signzone = find("dnssec-signzone", "bind9-utils", &["/usr/sbin"]);
        let zonemaster = find("zonemaster-cli", "zonemaster-cli", &[]);
        let dnsviz = find("dnsviz", "dnsviz", &[]);
        let net = Net::start(2);
        net.settle(DAEMON, &DAEMON_ADDRESSES);
        net.settle(WORLD, &WORLD_ADDRESSES);

        let mut daemon = Daemon::prepare(name);
        let directory = daemon.directory().to_owned();
        daemon.write("gtm.example.com.zone", CHILD);
        daemon.write("pointsman.yaml", &CONFIG.replace("DNSSEC", keys.configured));
        let make = |algorithm: &str, zone: &str, flags: &[&str]| {
            let words = [&["-q", "-a", algorithm], flags, &[zone]].concat();
            run(Command::new(&keygen), &words, &directory)
                .out
                .trim()
                .to_owned()
        };

        let key = |zone: &str, flags: &[&str]| make("ECDSAP256SHA256", zone, flags);

        // Import keys that the parent knows already: the DS of a new key would be held back until
        // caches have lost the unsigned answers.
        let old: Vec<_> = keys
            .flags
            .iter()
            .map(|flags| make(keys.algorithm, ZONE, flags))
            .collect();
        let old: Vec<_> = old
            .iter()
            .map(|key| directory.join(key).to_str().unwrap().to_owned())
            .collect();
        let files = old.iter().map(|file| &file[..]);
        let output = daemon.cli(
            &["keys", "import", ZONE]
                .into_iter()
                .chain(files)
                .collect::<Vec<_>>(),
        );
        assert!(output.succeeded(), "{output}");
        let ds = daemon.cli(&["keys", "ds", ZONE]);
        assert!(ds.succeeded(), "{ds}");
        daemon.start_by(net.on(DAEMON, BINARY));

        daemon.write(
            "example.com.zone",
            &format!("{PARENT}{}", parents_word(&ds.out)),
        );
        for (name, text) in [
            ("root.zone", ROOT),
            ("hints", HINTS),
            ("lab.zone", LAB),
            ("named.conf", NAMED),
        ] {
            daemon.write(name, text);
        }

        // `-g` adds the DS records of the zones that were signed before; the parent's file has them
        // already.
        for (zone, file, more) in [
            ("example.com", "example.com", None),
            (".", "root", Some("-g")),
        ] {
            key(zone, &["-f", "KSK"]);
            key(zone, &[]);
            let signed = format!("{file}.signed");
            let text = format!("{file}.zone");
            let mut words = vec!["-q", "-S", "-o", zone, "-f", &signed];
            words.extend(more);
            words.push(&text);
            run(Command::new(&signzone), &words, &directory);
        }

        let mut command = net.on(WORLD, named.to_str().unwrap());
        command
            .args(["-g", "-n", "1", "-c", "named.conf"])
            .current_dir(&directory);
        let log = directory.join("named.log");
        let named = Program::start(&mut command, "named", &log);
        until("the world to be served", PATIENCE, || {
            let output = std::fs::read_to_string(&log).unwrap_or_default();
            output.lines().any(|line| line.ends_with(" running"))
        });
        until("both regions to be healthy", PATIENCE, || {
            ["eu-west", "us-east"]
                .iter()
                .all(|region| daemon.health(region) == "healthy")
        });
        Self {
            _named: named,
            daemon,
            net,
            zonemaster,
            dnsviz,
        }
    }

    fn file(&self, name: &str) -> String {
        self.daemon
            .directory()
            .join(name)
            .to_str()
            .unwrap()
            .to_owned()
    }

    /// All messages of zonemaster, and those above the level INFO.
    fn zonemaster(&self) -> (Vec<String>, Vec<String>) {
        let hints = self.file("hints");
        let words = [
            "--level",
            "INFO",
            "--raw",
            "--show-testcase",
            "--no-progress",
            "--hints",
            &hints,
            ZONE,
        ];
        let command = self.net.on(WORLD, "timeout");
        let program = [COMMAND_SECONDS, self.zonemaster.to_str().unwrap()];
        let output = within(
            command,
            &[&program, &words[..]].concat(),
            self.daemon.directory(),
        );
        let lines: Vec<_> = output.to_string().lines().map(str::to_owned).collect();

        // Example: "0.54 INFO DNSSEC10 DS10_HAS_NSEC ns_ip_list=..."
        let is_finding = |line: &&String| line.split_whitespace().nth(1) != Some("INFO");
        let findings = lines.iter().filter(is_finding).cloned().collect();
        (lines, findings)
    }

    /// Lets dnsviz query names of every kind, and the whole chain of trust above them.
    fn probe(&self) {
        let names = [
            "",
            "storefront.",
            "media.",
            "portal.",
            "shop.",
            "nothing.",
            "x.wild.",
            "b.",
            "lab.",
            "x.lab.",
        ]
        .map(|label| format!("{label}{ZONE}"));
        let hints = self.file("hints");
        let probe = self.file("probe.json");

        // dnsviz reads its root hints only from this file. `ip netns exec` gives the program its
        // own mounts, so that no other process sees the change.
        let script =
            "mount --bind \"$1\" /usr/share/dnsviz/hints/named.root && shift && exec \"$@\"";
        let mut description = vec![COMMAND_SECONDS, "sh", "-c", script, "sh", &hints];
        description.extend([
            self.dnsviz.to_str().unwrap(),
            "probe",
            "-A",
            "-E",
            "-a",
            ".",
        ]);
        description.extend(["-R", TYPES, "-o", &probe]);
        description.extend(names.iter().map(String::as_str));
        within(
            self.net.on(WORLD, "timeout"),
            &description,
            self.daemon.directory(),
        );
    }

    /// dnsviz's findings from this severity on; null if there are none.
    fn grok(&self, level: &str) -> Value {
        let description = ["grok", "-l", level, "-r", &self.file("probe.json")];
        let output = run(
            Command::new(&self.dnsviz),
            &description,
            self.daemon.directory(),
        );
        if output.out.trim().is_empty() {
            Value::Null
        } else {
            serde_json::from_str(&output.out).unwrap()
        }
    }
}

/// Runs a tool, which must succeed within its time limit.
fn run(program: Command, words: &[&str], directory: &Path) -> CommandOutput {
    let mut command = Command::new("timeout");
    command.arg(COMMAND_SECONDS).arg(program.get_program());
    within(command, words, directory)
}

/// The same for a command that includes its time limit.
fn within(mut command: Command, words: &[&str], directory: &Path) -> CommandOutput {
    let output: CommandOutput = command
        .args(words)
        .current_dir(directory)
        .output()
        .unwrap()
        .into();
    assert!(output.succeeded(), "{words:?}: {:?} {output}", output.code);
    output
}

/// How often a status occurs anywhere in the JSON.
fn count(value: &Value, status: &str) -> usize {
    match value {
        Value::Object(fields) => {
            let here = usize::from(fields.get("status").is_some_and(|told| told == status));
            here + fields
                .values()
                .map(|value| count(value, status))
                .sum::<usize>()
        }
        Value::Array(values) => values.iter().map(|value| count(value, status)).sum(),
        _ => 0,
    }
}

#[test]
fn delegation_checkers_find_no_fault() {
    let internet = Internet::start("delegated", &ONE_KEY, str::to_owned);
    find_nothing(&internet);
}

/// The same for a zone with separate key-signing and zone-signing keys, and with the other
/// algorithm.
#[test]
#[ignore = "long: part of `make test-long`"]
fn delegation_checkers_find_no_fault_with_split_keys() {
    let internet = Internet::start("paired", &PAIR, str::to_owned);
    find_nothing(&internet);
    let dnskeys = internet.daemon.cli(&["keys", "status", ZONE]).out;
    assert!(
        dnskeys.contains("ksk") && dnskeys.contains("zsk") && dnskeys.contains("ed25519"),
        "{dnskeys}"
    );
}

fn find_nothing(internet: &Internet) {
    let (lines, findings) = internet.zonemaster();
    assert!(findings.is_empty(), "zonemaster: {findings:#?}");

    // The checkers got as far as testing keys, denial of existence, CDS, EDNS and the zone itself.
    let has = |tag| {
        lines
            .iter()
            .any(|line| line.split_whitespace().nth(3) == Some(tag))
    };
    assert!(
        has("HAS_PARENT") || has("B01_PARENT_FOUND"),
        "no parent: {lines:#?}"
    );
    for tag in [
        "ADDRESSES_MATCH",
        "ALGORITHM_OK",
        "DS10_HAS_NSEC",
        "DS15_HAS_CDS_AND_CDNSKEY",
    ]
    .into_iter()
    .chain([
        "EDNS0_SUPPORT",
        "NO_UPWARD_REFERRAL",
        "CASE_QUERIES_RESULTS_OK",
        "ONE_SOA",
    ]) {
        assert!(has(tag), "no {tag}: {lines:#?}");
    }

    internet.probe();
    let findings = internet.grok("warning");
    assert!(findings.is_null(), "dnsviz: {findings:#}");
    let everything = internet.grok("info");
    assert_eq!(
        count(&everything, "INVALID") + count(&everything, "BOGUS"),
        0
    );
    let delegation = |zone: &str| everything[zone]["delegation"]["status"].clone();
    assert_eq!(delegation("gtm.example.com."), "SECURE");
    assert_eq!(delegation("lab.gtm.example.com."), "INSECURE");
    for label in [
        "storefront",
        "media",
        "portal",
        "shop",
        "nothing",
        "x.wild",
        "b",
    ] {
        let name = format!("{label}.{ZONE}.");
        assert!(
            count(&everything[&name], "VALID") > 0,
            "{name}: {:#}",
            everything[&name]
        );
    }
}

/// The same setup with one wrong digit in the DS.
#[test]
fn delegation_checkers_find_a_wrong_ds() {
    let wrong = |ds: &str| {
        let mut ds = ds.trim_end().to_owned();
        let last = if ds.pop() == Some('0') { '1' } else { '0' };
        format!("{ds}{last}\n")
    };
    let internet = Internet::start("misdelegated", &ONE_KEY, wrong);
    let (lines, findings) = internet.zonemaster();
    let is_error = |line: &&String| line.split_whitespace().nth(1) == Some("ERROR");
    assert!(findings.iter().any(|line| is_error(&line)), "{lines:#?}");
    internet.probe();
    let findings = internet.grok("error");
    assert_eq!(
        findings["gtm.example.com."]["delegation"]["status"], "BOGUS",
        "{findings:#}"
    );
}
