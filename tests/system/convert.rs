//! `pointsman convert gdnsd` with the shipped binary: a real gdnsd and a daemon with the converted
//! configuration watch the same servers and must give the same answers.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pointsman_wire::{AskEdns, Message, Name, RecordType, ask_by_edns};

use crate::common::daemon::{CommandOutput, Daemon, binary, pointsman};
use crate::common::{Program, Scratch, find, now, ports, until};

/// gdnsd probes every 2 s; the rest is for slow machines.
const PATIENCE: Duration = Duration::from_secs(30);
/// Queries per name with weighted random answers, enough to see every answer.
const DRAWS: usize = 24;
/// The option code of the client subnet.
const SUBNET: u16 = 8;
/// Networks that resolvers ask for, as the option has them: 10.1.0.0/16, 10.9.0.0/16,
/// 2001:db8::/32.
const NETWORKS: [&[u8]; 3] = [
    &[0, 1, 16, 0, 10, 1],
    &[0, 1, 16, 0, 10, 9],
    &[0, 2, 32, 0, 0x20, 0x01, 0x0d, 0xb8],
];

/// `PORT`: of the servers that are watched.
const CONFIG: &str = r#"
options => { listen => DNS, run_dir => HOME/run, state_dir => HOME/state }
service_types => {
  web => { plugin => http_status, port => PORT, url_path => /healthz, vhost => www.example.com, $include{pace} }
  port => { plugin => tcp_connect, port => PORT, $include{pace} }
  program => { plugin => extmon, cmd => [ "/usr/bin/curl", "-fs", "http://%%ITEM%%:PORT/" ], $include{pace} }
}
plugins => {
  null => {}
  static => { fixed => 192.0.2.77, to => www.example.net. }
  simplefo => {
    pair => { service_types => [ web, port ], primary => 127.0.0.21, secondary => 127.0.0.22 }
    both => {
      service_types => web
      addrs_v4 => { primary => 127.0.0.21, secondary => 127.0.0.22 }
      addrs_v6 => { service_types => up, primary => 2001:db8::1, secondary => 2001:db8::2 }
    }
  }
  multifo => {
    half => { service_types => web, a => 127.0.0.21, b => 127.0.0.22, c => 127.0.0.23 }
    any => { up_thresh => 0.1, service_types => program, a => 127.0.0.21, b => 127.0.0.22, c => 127.0.0.23 }
  }
  weighted => {
    lot => { service_types => web, a => [ 127.0.0.21, 10 ], b => [ 127.0.0.22, 30 ] }
    even => { multi => true, service_types => web, a => [ 127.0.0.21, 10 ], b => [ 127.0.0.22, 10 ] }
    groups => {
      service_types => web
      one => { a => [ 127.0.0.21, 10 ], b => [ 127.0.0.22, 10 ] }, two => { c => [ 127.0.0.23, 20 ] }
    }
    names => { a => [ a.example.net., 1 ], b => [ b.example.net., 2 ] }
  }
  metafo => { resources => {
    www => { service_types => web, datacenters => [ eu, us ], dcmap => {
      eu => { addrs_v4 => [ 127.0.0.21, 127.0.0.22 ], addrs_v6 => { service_types => up, x => 2001:db8::21 } }
      us => { addrs_v4 => 127.0.0.23, addrs_v6 => { service_types => up, x => 2001:db8::23 } }
    } }
    ref => { datacenters => [ one, two ], dcmap => { one => %simplefo!pair, two => 192.0.2.9 } }
  } }
  geoip => {
    maps => { nets => {
      datacenters => [ eu, us, asia ]
      nets => { 10.0.0.0/8 => [ us, eu ], 10.9.0.0/16 => asia, 2001:db8::/32 => [ asia, us ] }
    } }
    resources => { near => {
      map => nets, service_types => web, dcmap => { eu => 127.0.0.21, us => 127.0.0.22, asia => 127.0.0.23 }
    } }
  }
}
"#;
const PACE: &str =
    "interval => 2, timeout => 1, up_thresh => 1, ok_thresh => 1, down_thresh => 1\n";
const ZONE: &str = "\
@ SOA ns1 h 1 3600 600 86400 60
@ NS ns1
ns1 A 127.0.0.1
fixed 60 DYNA static!fixed
null 60 DYNA null
to 60 DYNC static!to
pair 60/5 DYNA simplefo!pair
both 60/5 DYNA simplefo!both
half 60/5 DYNA multifo!half
any 60/5 DYNA multifo!any
lot 60/5 DYNA weighted!lot
even 60/5 DYNA weighted!even
groups 60/5 DYNA weighted!groups
names 60/5 DYNC weighted!names
www 60/5 DYNA metafo!www
    MX 10 ns1
us 60/5 DYNA metafo!www/us
ref 60/5 DYNA metafo!ref
near 60/5 DYNA geoip!near
$INCLUDE more/names more
";
const INCLUDED: &str = "$TTL 77\nx A 192.0.2.1\ny.@Z A 192.0.2.2\npair 60/5 DYNA simplefo!pair\n";
const NAMES: [&str; 19] = [
    "ns1",
    "fixed",
    "null",
    "to",
    "pair",
    "both",
    "half",
    "any",
    "lot",
    "even",
    "groups",
    "names",
    "www",
    "us",
    "ref",
    "near",
    "x.more",
    "y",
    "pair.more",
];

/// Files with their texts, or notes with the files that they are in.
type Pairs<'t> = &'t [(&'t str, &'t str)];

/// A web server that can be made to fail. Ends when dropped.
struct Web {
    address: SocketAddr,
    works: Arc<AtomicBool>,
    ended: Arc<AtomicBool>,
}

impl Web {
    fn start(address: &str, port: u16) -> Self {
        let listener = TcpListener::bind((address, port)).unwrap();
        let works = Arc::new(AtomicBool::new(true));
        let ended = Arc::new(AtomicBool::new(false));
        let web = Self {
            address: listener.local_addr().unwrap(),
            works,
            ended,
        };
        let works = Arc::clone(&web.works);
        let ended = Arc::clone(&web.ended);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                if ended.load(Ordering::Relaxed) {
                    return;
                }

                let status = if works.load(Ordering::Relaxed) {
                    "200 OK"
                } else {
                    "503 Service Unavailable"
                };

                // A check that only connects sends nothing, and closes.
                let _ = stream.set_read_timeout(Some(Duration::from_millis(500)));
                if stream.read(&mut [0; 4096]).is_ok_and(|octets| octets > 0) {
                    let _ = write!(
                        stream,
                        "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
                    );
                }
            }
        });
        web
    }
}

impl Drop for Web {
    fn drop(&mut self) {
        self.ended.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(self.address);
    }
}

/// Writes the files of a configuration of gdnsd.
fn write(home: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = home.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
}

fn convert(home: &Path, to: &Path) -> CommandOutput {
    binary()
        .args(["convert", "gdnsd"])
        .arg(home)
        .arg("--to")
        .arg(to)
        .output()
        .unwrap()
        .into()
}

/// The records that a server answers, sorted, without their TTLs.
fn answer(
    server: SocketAddr,
    name: &str,
    rtype: RecordType,
    network: Option<&[u8]>,
) -> Option<String> {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(2)))
        .unwrap();
    let options = network
        .map(|network| (SUBNET, network.to_vec()))
        .into_iter()
        .collect();
    let edns = AskEdns {
        payload: 1232,
        options,
        ..AskEdns::default()
    };
    let name = Name::parse(&format!("{name}.example.com")).unwrap();
    socket
        .send_to(&ask_by_edns(7, &name, rtype, Some(&edns)), server)
        .ok()?;
    let mut octets = [0; 1232];
    let length = socket.recv(&mut octets).ok()?;
    let message = Message::read(&octets[..length]).ok()?;
    let records = message.sections[0].iter().map(|record| {
        let line = record.to_string();
        let words: Vec<_> = line.split('\t').collect();
        words[words.len() - 2..].join(" ")
    });
    let mut records: Vec<_> = records.collect();
    records.sort();
    Some(format!("{} {}", message.rcode(), records.join(", ")))
}

/// Everything that a server may answer to the questions of this test.
fn answers(server: SocketAddr) -> Vec<(String, BTreeSet<Option<String>>)> {
    let mut all = Vec::new();
    for name in NAMES {
        let draws = if ["lot", "groups", "names"].contains(&name) {
            DRAWS
        } else {
            1
        };
        let networks: &[_] = if name == "near" { &NETWORKS } else { &[] };
        for rtype in [RecordType::A, RecordType::AAAA, RecordType::MX] {
            for network in std::iter::once(None).chain(networks.iter().copied().map(Some).clone()) {
                let seen = (0..draws)
                    .map(|_| answer(server, name, rtype, network))
                    .collect();
                all.push((format!("{name} {rtype} {network:?}"), seen));
            }
        }
    }

    all
}

/// A gdnsd and a daemon with the converted configuration. Both end when dropped.
struct Pair {
    _gdnsd: Program,
    theirs: SocketAddr,
    daemon: Daemon,
}

impl Pair {
    /// `HOME` in the configuration is its directory, and `DNS` where gdnsd listens.
    fn start(scratch: &Scratch, files: &[(&str, &str)]) -> Self {
        let gdnsd = find("gdnsd", "gdnsd", &["/usr/sbin"]);
        let home = scratch.path();
        let theirs: SocketAddr = ([127, 0, 0, 1], ports::free_for_both()).into();
        for (name, text) in files {
            let text = text
                .replace("HOME", home.to_str().unwrap())
                .replace("DNS", &theirs.to_string());
            write(home, &[(name, &text)]);
        }

        let mut daemon = Daemon::prepare("converted");
        let new = daemon.directory().join("new");
        let output = convert(home, &new);
        assert!(output.succeeded(), "{output}");
        for entry in std::fs::read_dir(&new).unwrap().flatten() {
            std::fs::rename(entry.path(), daemon.directory().join(entry.file_name())).unwrap();
        }

        let text = std::fs::read_to_string(daemon.config()).unwrap();
        daemon.write(
            "pointsman.yaml",
            &text.replace(&theirs.to_string(), "127.0.0.1:0"),
        );

        let mut command = Command::new(gdnsd);
        let gdnsd = Program::start(
            command.arg("-c").arg(home).arg("start"),
            "gdnsd",
            &home.join("log"),
        );
        until("gdnsd to answer", PATIENCE, || {
            answer(theirs, "ns1", RecordType::A, None).is_some()
        });
        daemon.start();
        Self {
            _gdnsd: gdnsd,
            theirs,
            daemon,
        }
    }
}

#[test]
fn a_converted_configuration_answers_like_gdnsd() {
    find("curl", "curl", &[]);
    let scratch = Scratch::new("gdnsd");
    let port = ports::free();
    let webs = ["127.0.0.21", "127.0.0.22", "127.0.0.23"].map(|address| Web::start(address, port));
    let config = CONFIG.replace("PORT", &port.to_string());
    let files = [
        ("config", config.as_str()),
        ("pace", PACE),
        ("zones/example.com", ZONE),
        ("zones/more/names", INCLUDED),
    ];
    let mut pair = Pair::start(&scratch, &files);

    // Which servers work, and what that makes of a primary address with a secondary one.
    for (works, primary) in [
        ([true, true, true], "127.0.0.21"),
        ([false, true, true], "127.0.0.22"),
        ([false, false, true], "127.0.0.21"),
        ([true, false, false], "127.0.0.21"),
        ([false, false, false], "127.0.0.21"),
        ([false, true, false], "127.0.0.22"),
        ([true, true, true], "127.0.0.21"),
    ] {
        webs.iter()
            .zip(works)
            .for_each(|(web, works)| web.works.store(works, Ordering::Relaxed));

        // Wait until both have probed every server again.
        std::thread::sleep(Duration::from_secs(3));
        let start = now();
        loop {
            let theirs = answers(pair.theirs);
            let ours = answers(pair.daemon.dns());
            let differ: Vec<_> = theirs
                .iter()
                .zip(&ours)
                .filter(|(theirs, ours)| theirs != ours)
                .collect();
            let expected = Some(format!("NOERROR A {primary}"));
            if differ.is_empty() && answer(pair.theirs, "pair", RecordType::A, None) == expected {
                break;
            }

            assert!(
                now() - start < PATIENCE,
                "{works:?}: gdnsd, Pointsman: {differ:#?}"
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    pair.daemon.stop();
}

/// Of five addresses. Some subsets have exactly half of the total, which is the default
/// `up_thresh`.
const WEIGHTS: [usize; 5] = [2, 3, 3, 4, 4];
/// The second datacenter, which is always up.
const STANDBY: &str = "127.0.0.50";

/// There are two rows of five servers. Bit N of a combination selects the row of its address N, so
/// that the failure of one row produces all 32 combinations at once.
fn member(combination: usize, position: usize) -> String {
    format!(
        "127.0.0.{}",
        30 + 10 * (combination >> position & 1) + position
    )
}

/// The configuration and the zone with the names `PLUGIN-COMBINATION` and
/// `nested-PLUGIN-COMBINATION`.
fn all_combinations(port: u16) -> (String, String) {
    let mut zone = "@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1\nns1 A 127.0.0.1\n".to_owned();
    let mut plugins = String::new();
    let mut nested = String::new();
    for plugin in ["multifo", "weighted"] {
        plugins += &format!("{plugin} => {{ service_types => web\n");
        for combination in 0..32 {
            let name = format!("{plugin}-{combination}");
            let members = WEIGHTS
                .iter()
                .enumerate()
                .map(|(position, weight)| match plugin {
                    "multifo" => format!("{position} => {}", member(combination, position)),
                    _ => format!(
                        "{position} => [ {}, {weight} ]",
                        member(combination, position)
                    ),
                });
            plugins += &format!(
                "{name} => {{ {} }}\n",
                members.collect::<Vec<_>>().join(", ")
            );
            nested += &format!(
                "nested-{name} => {{ datacenters => [ a, b ], dcmap => {{ a => %{plugin}!{name}, b \
                 => {STANDBY} }} }}\n"
            );
            zone += &format!(
                "{name} 60 DYNA {plugin}!{name}\nnested-{name} 60 DYNA metafo!nested-{name}\n"
            );
        }

        plugins += "}\n";
    }

    let config = format!(
        "options => {{ listen => DNS, run_dir => HOME/run, state_dir => HOME/state }}
         service_types => {{ web => {{ plugin => http_status, port => {port}, {PACE} }} }}
         plugins => {{ {plugins} metafo => {{ resources => {{ {nested} }} }} }}"
    );
    (config, zone)
}

/// The answers that gdnsd's manual promises. Without them, two servers could agree because neither
/// has probed yet.
fn expected_answers(
    kind: &str,
    combination: usize,
    healthy_row: usize,
) -> BTreeSet<Option<String>> {
    let is_weighted = kind.ends_with("weighted");
    let weight = |position: usize| if is_weighted { WEIGHTS[position] } else { 1 };
    let is_healthy = |position: &usize| combination >> position & 1 == healthy_row;
    let is_up =
        2 * (0..5).filter(is_healthy).map(weight).sum::<usize>() >= (0..5).map(weight).sum();
    let answered = (0..5).filter(|position| !is_up || is_healthy(position));
    let mut addresses: Vec<_> = answered
        .map(|position| member(combination, position))
        .collect();
    addresses.sort();
    if !is_up && kind.starts_with("nested") {
        addresses = vec![STANDBY.to_owned()];
    }

    let answers = addresses.chunks(if is_weighted { 1 } else { 5 });
    answers
        .map(|addresses| Some(format!("NOERROR A {}", addresses.join(", A "))))
        .collect()
}

#[test]
#[ignore = "long"]
fn pools_answer_like_gdnsd_for_every_combination_of_five_addresses() {
    let scratch = Scratch::new("gdnsd-pools");
    let port = ports::free();
    let rows =
        [0, 31].map(|row| [0, 1, 2, 3, 4].map(|position| Web::start(&member(row, position), port)));
    let _standby = Web::start(STANDBY, port);
    let (config, zone) = all_combinations(port);
    let mut pair = Pair::start(
        &scratch,
        &[("config", &config), ("zones/example.com", &zone)],
    );
    assert_eq!(
        std::fs::read_to_string(pair.daemon.config())
            .unwrap()
            .matches("{pool: ")
            .count(),
        4 * 32
    );

    // In the second round, every failed address recovers and every other address fails.
    for healthy_row in [0, 1] {
        for (row, webs) in rows.iter().enumerate() {
            webs.iter()
                .for_each(|web| web.works.store(row == healthy_row, Ordering::Relaxed));
        }
        for kind in ["multifo", "weighted", "nested-multifo", "nested-weighted"] {
            let draws = if kind.ends_with("weighted") {
                2 * DRAWS
            } else {
                2
            };
            for combination in 0..32 {
                let name = format!("{kind}-{combination}");
                let expected = expected_answers(kind, combination, healthy_row);
                for (who, server) in [("gdnsd", pair.theirs), ("Pointsman", pair.daemon.dns())] {
                    let start = now();
                    loop {
                        let seen: BTreeSet<_> = (0..draws)
                            .map(|_| answer(server, &name, RecordType::A, None))
                            .collect();
                        if seen == expected {
                            break;
                        }

                        assert!(
                            now() - start < PATIENCE,
                            "{name}: {who} answers {seen:?}, not {expected:?}"
                        );
                        std::thread::sleep(Duration::from_millis(100));
                    }
                }
            }
        }
    }

    pair.daemon.stop();
}

#[test]
fn forty_addresses_need_forty_checks_and_are_all_answered() {
    let scratch = Scratch::new("gdnsd-forty");
    let port = ports::free();
    let addresses: Vec<_> = (101..=140)
        .map(|number| format!("127.0.0.{number}"))
        .collect();
    let _webs: Vec<_> = addresses[1..]
        .iter()
        .map(|address| Web::start(address, port))
        .collect();
    let config = format!(
        "options => {{ listen => DNS, run_dir => HOME/run, state_dir => HOME/state }}
         service_types => {{ port => {{ plugin => tcp_connect, port => {port}, {PACE} }} }}
         plugins => {{ multifo => {{ service_types => port, www => [ {} ] }} }}",
        addresses.join(", ")
    );
    let zone =
        "@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1\nns1 A 127.0.0.1\nwww 60 DYNA multifo!www\n";
    let mut pair = Pair::start(
        &scratch,
        &[("config", &config), ("zones/example.com", zone)],
    );
    let checked = pointsman(&pair.daemon.config(), &["check"]);
    assert!(checked.to_string().contains(" 40 checks"), "{checked}");
    let expected = Some(format!("NOERROR A {}", addresses[1..].join(", A ")));
    for server in [pair.theirs, pair.daemon.dns()] {
        until(
            &format!("{server} to answer with the 39 healthy addresses"),
            PATIENCE,
            || answer(server, "www", RecordType::A, None) == expected,
        );
    }

    pair.daemon.stop();
}

#[test]
fn clients_are_routed_by_location_as_in_gdnsd() {
    let scratch = Scratch::new("gdnsd-world");

    // Nothing is monitored, so that nothing is probed either.
    let config = format!(
        "options => {{ listen => DNS, run_dir => HOME/run, state_dir => HOME/state }}{}",
        world()
    )
    .replace("service_types => www,", "");
    let files = [
        ("config", config.as_str()),
        ("geoip/nets", "198.51.100.0/24 => de\n"),
        ("zones/example.com", WORLD_ZONE),
    ];
    let mut pair = Pair::start(&scratch, &files);
    let mut seen = BTreeSet::new();
    for client in [
        "81.2.69.160",
        "89.160.20.112",
        "216.160.83.56",
        "175.16.199.1",
        "2.125.160.216",
        "202.196.224.1",
        "67.43.156.1",
        "10.1.1.1",
        "192.0.2.9",
        "198.51.100.7",
        "203.0.113.1",
        "2001:db8::1",
        "2a02:d280::1",
        "2001:252::1",
        "2001:480::1",
    ] {
        let network = match client.parse().unwrap() {
            IpAddr::V4(address) => [&[0, 1, 32, 0][..], &address.octets()].concat(),
            IpAddr::V6(address) => [&[0, 2, 128, 0][..], &address.octets()].concat(),
        };
        for name in ["www", "de", "cdn", "auto", "many", "nested"] {
            let asked = |server| answer(server, name, RecordType::A, Some(&network));
            let theirs = asked(pair.theirs);
            let ours = asked(pair.daemon.dns());
            assert!(
                theirs.is_some() && theirs == ours,
                "{name} for {client}: gdnsd {theirs:?}, Pointsman {ours:?}"
            );
            seen.insert(theirs);
        }
    }

    assert!(
        seen.len() > 6,
        "clients are sent to different places: {seen:?}"
    );
    pair.daemon.stop();
}

#[test]
fn the_script_of_admin_state_takes_out_what_gdnsd_takes_out() {
    let scratch = Scratch::new("gdnsd-admin-state");
    let config = "options => { listen => DNS, run_dir => HOME/run, state_dir => HOME/state }
        service_types => { pass => { plugin => extmon, cmd => [ /bin/true, %%ITEM%% ], interval => 2 } }
        plugins => {
            multifo => {
                all => [ 192.0.2.1, 192.0.2.2, 192.0.2.3 ]
                pool => { service_types => pass, a => 192.0.2.1, b => 192.0.2.2 }
            }
            metafo => { resources => {
                www => { datacenters => [ eu, us ], dcmap => { eu => 192.0.2.4, us => 192.0.2.5 } }
                api => { datacenters => [ eu, us ], dcmap => { eu => 192.0.2.4, us => 192.0.2.5 } }
            } }
        }";
    let zone = "@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1\nns1 A 127.0.0.1\n\
                all 60 DYNA multifo!all\npool 60 DYNA multifo!pool\nwww 60 DYNA metafo!www\n\
                api 60 DYNA metafo!api\n";
    let state = "192.0.2.2/* => DOWN\n*/eu => DOWN\nmetafo/api/eu => UP\n";
    let files = [
        ("config", config),
        ("zones/example.com", zone),
        ("state/admin_state", state),
    ];
    let mut pair = Pair::start(&scratch, &files);

    let program = binary().get_program().to_owned();
    let path = format!(
        "{}:/usr/bin:/bin",
        Path::new(&program).parent().unwrap().display()
    );
    let mut script = Command::new("/bin/sh");
    script
        .arg(pair.daemon.directory().join("admin_state.sh"))
        .arg("-c")
        .arg(pair.daemon.config());
    let output: CommandOutput = script.env("PATH", path).output().unwrap().into();
    assert!(output.succeeded(), "{output}");
    for (name, records) in [
        ("all", "A 192.0.2.1, A 192.0.2.3"),
        ("pool", "A 192.0.2.1"),
        ("www", "A 192.0.2.5"),
        ("api", "A 192.0.2.4"),
    ] {
        for server in [pair.theirs, pair.daemon.dns()] {
            until(
                &format!("{server} to answer {name} with {records}"),
                PATIENCE,
                || answer(server, name, RecordType::A, None) == Some(format!("NOERROR {records}")),
            );
        }
    }

    pair.daemon.stop();
}

/// Options without a counterpart, a state file, and thresholds of several kinds.
const UNUSUAL: &str = r#"
options => {
  listen => { 127.0.0.1 => { tcp_timeout => 15 }, 127.0.0.1:5335 => { tcp_proxy => true } }
  nsid => 66726131, lock_mem => true, max_nocookie_response => 400, chaos_response => "a \"b\""
}
service_types => {
  states => { plugin => extfile, file => states, def_down => true }
  www => { plugin => http_status, ok_codes => [ 200, 301 ] }
  xmpp => { plugin => tcp_connect, port => 5222 }
  never => { plugin => null }
}
plugins => {
  reflect => {}
  simplefo => { gone => { service_types => never, primary => 192.0.2.1, secondary => 192.0.2.2 } }
  weighted => {
    uneven => { multi => true, a => [ 192.0.2.1, 5 ], b => [ 192.0.2.2, 7 ] }
    groups => { one => { a => [ 192.0.2.1, 1 ], b => [ 192.0.2.2, 2 ] } }
  }
  metafo => { resources => {
    lb => { service_types => [ www, xmpp ], datacenters => [ a, b, c ], dcmap => {
      a => [ 192.0.2.1, 192.0.2.2, 192.0.2.3 ]
      b => { plugin => simplefo, primary => 192.0.2.8, secondary => 192.0.2.9, service_types => states }
      c => { service_types => up, 1 => 192.0.2.7 }
    } }
    last => { datacenters => [ a, b ], dcmap => { a => { service_types => www, 1 => 192.0.2.1 }, b => sorry.example.net. } }
  } }
}
"#;
const UNUSUAL_ZONE: &str = "\
@ SOA ns1 h ( 1 3600 600 ; comment
  86400 86400 )
@ NS ns1
ns1 0 A 127.0.0.1
me DYNA reflect!both
gone 300 ( DYNA
  simplefo!gone )
uneven 300 DYNA weighted!uneven
  TXT \"still here\"
groups 300 DYNA weighted!groups
lb DYNA metafo!lb
last 300/30 DYNC metafo!last
";
/// Maps of the world, by a database and by distance.
const WORLD: &str = r#"
service_types => { www => { plugin => http_status } }
plugins => { geoip => {
  maps => {
    listed => {
      geoip2_db => DATABASE, datacenters => [ us, de, sg ]
      map => {
        NA => { US => { TX => [ de ], Dallas => [ sg ], CA => { default => [ us ], Sacramento => sg } } }
        EU => { default => [ de, us, sg ], GB => sg, FR => sg }
        AS => [ sg, de, us ], AN => []
      }
      nets => { 10.0.0.0/8 => [ de ], "2001:db8::/32" => us, "::c000:200/120" => sg }
    }
    near => {
      geoip2_db => DATABASE, datacenters => [ us, de, sg ], nets => nets
      auto_dc_coords => { us => [ 38.9, -77 ], de => [ 50.1, 8.7 ], sg => [ 1.3, 103.9 ] }
      map => { AF => auto, SA => [ us, de ] }
    }
  }
  resources => {
    www => { map => listed, service_types => www, dcmap => { us => 192.0.2.1, de => 192.0.2.2, sg => 192.0.2.3 } }
    cdn => { map => listed, dcmap => { us => us.example.net., de => de.example.net., sg => sg.example.net. } }
    auto => { map => near, service_types => www, dcmap => { us => 192.0.2.1, de => 192.0.2.2, sg => 192.0.2.3 } }
    many => { map => near, service_types => www, dcmap => { us => [ 192.0.2.1, 192.0.2.4 ], de => 192.0.2.2, sg => 192.0.2.3 } }
    pairs => { map => near, service_types => www, dcmap => {
      us => { plugin => simplefo, primary => 192.0.2.1, secondary => 192.0.2.4 }, de => 192.0.2.2, sg => 192.0.2.3
    } }
  }
}
metafo => { resources => { nested => {
  datacenters => [ real, sorry ], dcmap => { real => %geoip!www, sorry => 192.0.2.99 }
} } } }
"#;
const WORLD_ZONE: &str = "\
@ SOA ns1 h 1 3600 600 86400 60
@ NS ns1
ns1 A 127.0.0.1
www 60 DYNA geoip!www
de 60 DYNA geoip!www/de
cdn 60 DYNC geoip!cdn
auto 60 DYNA geoip!auto
many 60 DYNA geoip!many
pairs 60 DYNA geoip!pairs
nested 60 DYNA metafo!nested
";

fn world() -> String {
    let database =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/geoip/GeoLite2-City-Test.mmdb");
    WORLD.replace("DATABASE", database.to_str().unwrap())
}

#[test]
fn every_converted_configuration_passes_the_check_and_says_what_is_missing() {
    let world = world();
    let plain = "@ SOA ns1 h 1 3600 600 86400 60\n@ NS ns1\nns1 A 192.0.2.1\n";

    // Their files, and what is said on standard error and in a new file.
    let cases: [(Pairs<'_>, Pairs<'_>); 3] = [
        (
            &[
                ("zones/example.com", plain),
                (
                    "zones/0-25.2.0.192.in-addr.arpa",
                    "@ SOA a. b. 1 2 3 4 5\n@ NS a.\n",
                ),
            ],
            &[],
        ),
        (
            &[("config", UNUSUAL), ("zones/example.com", UNUSUAL_ZONE)],
            &[
                ("`lock_mem` has no counterpart", "pointsman.yaml"),
                ("`tcp_proxy` has no counterpart", "pointsman.yaml"),
                ("the file is read at each `interval`", "pointsman.yaml"),
                (
                    "`up_thresh` counts addresses by the first of their service types alone",
                    "pointsman.yaml",
                ),
                ("`reflect` has no counterpart", "zones/example.com"),
                ("in a group with unequal weights", "pointsman.yaml"),
                ("with `multi` and unequal weights", "pointsman.yaml"),
            ],
        ),
        (
            &[
                ("config", &world),
                ("geoip/nets", "198.51.100.0/24 => de\n"),
                ("zones/example.com", WORLD_ZONE),
            ],
            &[
                (
                    "`Dallas` is not a country or a top-level subdivision",
                    "pointsman.yaml",
                ),
                ("gdnsd gives these clients no address", "pointsman.yaml"),
                (
                    "`nearest` chooses among single regions",
                    "zones/example.com",
                ),
            ],
        ),
    ];
    for (files, notes) in cases {
        let scratch = Scratch::new("unusual");
        let home = scratch.path().join("gdnsd");
        let new = scratch.path().join("new");
        write(&home, files);
        let output = convert(&home, &new);
        assert!(output.succeeded(), "{output}");
        let checked = pointsman(&new.join("pointsman.yaml"), &["check"]);
        assert!(checked.succeeded(), "{checked}");
        for (note, file) in notes {
            let text = std::fs::read_to_string(new.join(file)).unwrap();
            assert!(
                output.err.contains(note) && text.contains(note),
                "{note}: {output}\n{text}"
            );
        }

        let again = convert(&home, &new);
        assert!(
            again.code == Some(1) && again.err.contains(new.to_str().unwrap()),
            "{again}"
        );
    }
}

#[test]
fn errors_have_a_location_and_a_hint() {
    for (config, place, hint) in [
        (
            "options => {\n  listen => any",
            "config:1:12",
            "add the missing `}`",
        ),
        (
            "$include{nothing}",
            "config:1:1",
            "put the file there, or correct its path",
        ),
        (
            "options => {}\nplugins => { simplefoo => {} }",
            "config:2:14",
            "did you mean `simplefo`?",
        ),
        (
            "service_types => { a => { plugin => htp_status } }",
            "config:1:37",
            "convert a copy with",
        ),
        (
            "plugins => { multifo => { a => { service_types => wbe, 1 => 192.0.2.1 } } }",
            "config:1:51",
            "add it under",
        ),
        ("", "zones/example.com:3:8", "add it under `plugins`"),
    ] {
        let scratch = Scratch::new("mistakes");
        let home = scratch.path().join("gdnsd");
        let new = scratch.path().join("new");
        write(
            &home,
            &[
                ("config", config),
                (
                    "zones/example.com",
                    "@ SOA a. b. 1 2 3 4 5\n@ NS a.\na DYNA multifo!a\n",
                ),
            ],
        );
        let output = convert(&home, &new);
        assert_eq!(output.code, Some(1), "{output}");
        assert!(
            output.err.contains(place) && output.err.contains(hint),
            "{config}: {output}"
        );
        assert!(!new.exists(), "nothing is written");
    }
}
