//! `explain --at`, compared with the answers that real queries got.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use pointsman_report::history::Topic;
use pointsman_report::past::{Caveat, GapKind, PastAnswer, PastView};
use pointsman_store::Reader;
use pointsman_store_protocol::frame::FrameKind;
use pointsman_wire::{Message, Name, RecordType, ask};

use super::{BLOG, PATIENCE, WWW, explain, moment, run, start};
use crate::common::client::{Answer, Client, Seen};
use crate::common::daemon::{Daemon, complete};
use crate::common::{now, until};

/// A change is recorded with the time of its decision, a moment before it is served. So an answer
/// is compared only if this many queries in a row got it.
const STABLE: usize = 4;

fn fetch(daemon: &Daemon, query: &str) -> PastView {
    serde_json::from_value(daemon.get(&format!("/v1/history/answer?{query}"))).unwrap()
}

/// The records of all possible responses.
fn records(answer: &PastAnswer) -> Vec<&str> {
    let responses = answer
        .outcomes
        .iter()
        .flat_map(|outcome| &outcome.responses);
    responses
        .flat_map(|response| &response.records)
        .map(String::as_str)
        .collect()
}

fn causes(daemon: &Daemon, at: Timestamp) -> Vec<Topic> {
    explain(daemon, WWW, at)
        .answer
        .unwrap()
        .causes
        .iter()
        .map(|entry| entry.topic)
        .collect()
}

#[test]
fn agrees_with_real_queries_across_flips_a_dial_a_reload_and_restarts() {
    let before_start = moment();
    let mut site = start("explain-at");
    let began = now();
    let began_at = Clock.now().wall;
    let client = Client::start(site.address("dns"), &[WWW, BLOG]);
    let serves = |last: u8| {
        let is_served =
            || matches!(client.newest(WWW), Some(Answer::Address(it, _)) if it.octets()[3] == last);
        until(&format!("the answer 192.0.2.{last}"), PATIENCE, is_served);
        std::thread::sleep(Duration::from_millis(500));
        moment()
    };

    let at_first = serves(1);
    site.target("eu").set_healthy(false);
    let flipped = serves(2);
    site.target("eu").set_healthy(true);
    serves(1);
    run(&site.daemon, "dial www us=100 --reason test");
    let dialled = serves(2);
    site.daemon.edit("us: 192.0.2.2}", "us: 192.0.2.22}");
    site.daemon.edit("max: 30s", "max: 7s");
    site.daemon.edit("  blog:", "  #");
    run(&site.daemon, "reload");
    let reloaded = serves(22);

    // A new region changes the positions of the others.
    site.daemon.edit("regions:\n", "regions:\n  aa: {}\n");
    run(&site.daemon, "reload");
    serves(22);
    run(&site.daemon, "dial www --release --reason test");
    serves(1);
    site.daemon.stop();
    let stopped = moment();
    site.daemon.edit("eu: 192.0.2.1,", "eu: 192.0.2.21,");
    site.daemon.start();
    serves(21);
    run(&site.daemon, "region drain eu --expires 1h --reason test");
    let drained = serves(22);
    let seen = client.stop();
    run(&site.daemon, "region release eu --reason test");
    site.daemon.kill();
    let killed = moment();
    site.daemon.start();

    let daemon = &site.daemon;
    let mut compared = BTreeSet::new();
    for name in [WWW, BLOG] {
        let seen: Vec<&Seen> = seen.iter().filter(|seen| seen.name == name).collect();
        for row in seen
            .windows(STABLE)
            .filter(|row| row.iter().all(|it| it.answer == row[0].answer))
        {
            let Answer::Address(address, ttl) = row[0].answer else {
                continue;
            };

            let at = began_at + (row[0].answered - began);
            let view = fetch(daemon, &format!("name={name}&at={at}"));
            let answer = view.answer.as_ref().unwrap_or_else(|| panic!("{view:?}"));
            assert_eq!(
                (records(answer), answer.ttl),
                (vec![&*format!("A {address}")], ttl),
                "{view:?}"
            );
            compared.insert((address.octets()[3], ttl));
        }
    }

    let addresses: BTreeSet<u8> = compared.iter().map(|(last, _)| *last).collect();
    assert_eq!(addresses, [1, 2, 3, 21, 22].into());

    // While `eu` waits for failback, only the TTL changes.
    assert!(
        compared.iter().filter(|(last, _)| *last == 2).count() >= 3,
        "{compared:?}"
    );

    assert_eq!(causes(daemon, at_first), []);
    assert_eq!(causes(daemon, flipped), [Topic::RegionFlip]);
    assert_eq!(causes(daemon, dialled), [Topic::Dial]);
    assert_eq!(causes(daemon, drained), [Topic::Override]);
    let gap = |at| {
        let view = explain(daemon, WWW, at);
        assert_eq!(view.answer, None);
        (view.gap.unwrap().kind, view.last_known.is_some())
    };
    assert_eq!(gap(before_start), (GapKind::TooOld, false));
    assert_eq!(gap(stopped), (GapKind::NotRunning, false));
    assert_eq!(gap(killed), (GapKind::Crashed, true));
    for name in [BLOG, "ns1.gtm.example.com"] {
        let view = explain(daemon, name, reloaded);
        assert_eq!((view.answer, view.gap), (None, None));
    }

    let code = |at: &str| daemon.cli(&["explain", "www", "--at", at]).code;
    assert_eq!(
        [code("0s"), code("1d"), code("9000-01-01T00:00Z")],
        [Some(0), Some(1), Some(1)]
    );
}

/// The record that a client at this loopback address gets.
fn query_from(daemon: &Daemon, client: Ipv4Addr) -> String {
    let socket = UdpSocket::bind((client, 0)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket
        .send_to(
            &ask(1, &Name::parse(WWW).unwrap(), RecordType::A, None),
            daemon.dns(),
        )
        .unwrap();
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).unwrap();
    let message = Message::read(&buffer[..length]).unwrap();
    format!(
        "A {}",
        Ipv4Addr::from(<[u8; 4]>::try_from(message.sections[0][0].rdata.as_slice()).unwrap())
    )
}

#[test]
fn a_client_is_located_only_by_the_map_of_that_time() {
    let mut daemon = Daemon::prepare("explain-client");
    let config = format!(
        "\
geo: {{networks: [networks.txt]}}
regions: {{eu: {{}}, us: {{}}, ap: {{}}}}
services:
  www:
    names: [{WWW}, \"*.www.gtm.example.com\"]
    policy: {{geo: {{rules: [{{networks: [lab], to: ap}}], default: {{sticky: {{among: [eu, us]}}}}}}}}
    answers: {{eu: 192.0.2.1, us: 192.0.2.2, ap: 192.0.2.3}}
"
    );
    daemon.write("pointsman.yaml", &complete(&config));
    daemon.write("networks.txt", "127.0.1.0/24 lab\n");
    daemon.start();
    let clients: Vec<Ipv4Addr> = (1..30)
        .map(|network| Ipv4Addr::new(127, 0, network, 1))
        .collect();
    let answered: Vec<String> = clients
        .iter()
        .map(|client| query_from(&daemon, *client))
        .collect();
    assert_eq!(answered.iter().collect::<BTreeSet<_>>().len(), 3);
    let then = moment();
    daemon.stop();
    daemon.write(
        "pointsman.yaml",
        &complete(&config.replace("192.0.2.", "198.51.100.")),
    );
    daemon.start();

    let past = |client| {
        fetch(&daemon, &format!("name={WWW}&at={then}&client={client}"))
            .answer
            .unwrap()
    };
    for (client, record) in clients.iter().zip(&answered) {
        assert_eq!(records(&past(*client)), [record], "{client}");
    }

    let below = explain(&daemon, "a.b.www.gtm.example.com", then)
        .answer
        .unwrap();
    assert!(
        matches!(below.caveats[..], [Caveat::Wildcard { .. }]) && records(&below).len() == 3,
        "{below:?}"
    );

    daemon.write("networks.txt", "127.0.22.0/24 lab\n");
    run(&daemon, "reload");
    let unknown = past(clients[0]);
    assert_eq!(
        (unknown.outcomes.len(), unknown.caveats),
        (2, vec![Caveat::LocationUnknown])
    );
}

#[test]
fn what_is_recorded_is_proportional_to_the_change() {
    let mut daemon = Daemon::prepare("explain-size");
    let config = |services: std::ops::Range<usize>| {
        let rest = "policy: {sticky: {among: [eu, us, ap]}}, answers: {eu: 192.0.2.1, us: \
                    192.0.2.2, ap: 192.0.2.3}";
        let each =
            services.map(|nth| format!("  s{nth}: {{names: [s{nth}.gtm.example.com], {rest}}}\n"));
        complete(&format!(
            "regions: {{eu: {{}}, us: {{}}, ap: {{}}}}\nservices:\n{}",
            each.collect::<String>()
        ))
    };

    daemon.write("pointsman.yaml", &config(0..500));
    daemon.start();
    run(&daemon, "region drain eu --expires 1h --reason test");
    run(&daemon, "reload");
    daemon.write("pointsman.yaml", &config(1..501));
    run(&daemon, "reload");
    for name in ["s1", "s500"] {
        assert_eq!(
            records(&explain(&daemon, name, moment()).answer.unwrap()),
            ["A 192.0.2.2", "A 192.0.2.3"]
        );
    }

    daemon.stop();

    let store = Reader::open(&daemon.directory().join("state")).unwrap();
    let (frames, ()) = store.frames(|_, _| (Some(0..=u64::MAX), ())).unwrap();
    let sizes: Vec<_> = frames
        .iter()
        .map(|frame| (frame.kind, frame.body.len()))
        .collect();
    let later: usize = sizes[1..].iter().map(|(_, size)| size).sum();
    assert!(
        sizes[0].0 == FrameKind::Start && sizes[0].1 < 500 * 300 && later < 3000,
        "{sizes:?}"
    );
}
