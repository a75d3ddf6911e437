//! Secondary servers that answer, that do not, and that answer late.

use pointsman_config::TransferRules;
use pointsman_transfer::push_record;
use pointsman_wire::{HEADER_OCTETS, RecordType};

use super::*;

/// The first wait, in place of two seconds.
const WAIT: Duration = Duration::from_millis(25);
/// Longer than the longest wait: if nothing arrives within it, nothing more will come.
const SILENCE: Duration = WAIT.saturating_mul(5 << (TRIES_MAX - 2));
/// The same limit for a server that needs at most three attempts.
const SOON: Duration = WAIT.saturating_mul(16);

/// One zone with this serial, whose secondary is `server`.
fn zones(server: &UdpSocket, serial: u8) -> Arc<Zones> {
    Arc::new(Zones::new(
        vec![zone("x.test", &[server], serial)],
        Arc::default(),
    ))
}

fn zone(name: &str, servers: &[&UdpSocket], serial: u8) -> Arc<ZoneState> {
    let name = Name::parse(name).unwrap();
    let mut soa = Vec::new();
    let data = [&b"\x01n\x00\x01h\x00"[..], &[0, 0, 0, serial], &[0; 16]].concat();
    push_record(&mut soa, name.as_wire(), RecordType::SOA, 60, &data);
    let target = |server: &&UdpSocket| NotifyTarget {
        address: server.local_addr().unwrap(),
        key: None,
    };
    let rules = TransferRules {
        notify: servers.iter().map(target).collect(),
        ..TransferRules::default()
    };
    Arc::new(ZoneState::new(name, Arc::new(rules), soa))
}

async fn server() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").await.unwrap()
}

fn start_notifier(server: &UdpSocket) -> Notifier {
    Notifier::with_first_wait(zones(server, 1), Vec::new(), WAIT)
}

/// Receives the next NOTIFY: returns its serial, the answer with this rcode (not sent yet) and
/// where to send it. SOA queries are ignored.
async fn receive_notify(
    server: &UdpSocket,
    rcode: u8,
    within: Duration,
) -> Option<(u8, Vec<u8>, SocketAddr)> {
    let mut notice = [0; 512];
    let next = async {
        loop {
            let (len, from) = server.recv_from(&mut notice).await.unwrap();
            if notice[2] >> 3 & 15 == 4 {
                return (len, from);
            }
        }
    };

    let (len, from) = timeout(within, next).await.ok()?;
    let mut answer = notice[..HEADER_OCTETS].to_vec();
    answer[2] |= 0x80;
    answer[3] = rcode;

    // The serial is the first of the five numbers that end the SOA record.
    Some((notice[len - 17], answer, from))
}

/// Checks that no further NOTIFY arrives, and then the counters.
async fn ends(server: &UdpSocket, notifier: &Notifier, counts: [u64; 3]) {
    assert!(
        receive_notify(server, 0, SOON).await.is_none(),
        "notified once more"
    );
    assert_eq!(notifier.counts(), counts);
}

#[tokio::test]
async fn an_unresponsive_server_is_retried_with_backoff() {
    let server = server().await;
    let notifier = start_notifier(&server);
    let mut at = Vec::new();
    while receive_notify(&server, 0, SILENCE).await.is_some() {
        at.push(Clock.mono());
    }

    assert_eq!(at.len(), TRIES_MAX as usize);
    let gaps: Vec<_> = at.windows(2).map(|two| two[1].since(two[0])).collect();
    for (nth, gap) in gaps.iter().enumerate() {
        // Timers are never early; the socket may be read late.
        assert!(*gap > WAIT * (1 << nth) * 3 / 4, "{gaps:?}");
    }

    assert_eq!(notifier.counts(), [0, 1, 0]);
}

#[tokio::test]
async fn an_acknowledged_notify_is_not_repeated() {
    let server = server().await;
    let notifier = start_notifier(&server);
    receive_notify(&server, 0, SILENCE).await.unwrap();
    let (_, answer, from) = receive_notify(&server, 0, SILENCE).await.unwrap();

    // An answer with another id is ignored.
    let other = [&[answer[0] ^ 1], &answer[1..]].concat();
    server.send_to(&other, from).await.unwrap();
    let (_, answer, from) = receive_notify(&server, 0, SILENCE).await.unwrap();
    server.send_to(&answer, from).await.unwrap();
    ends(&server, &notifier, [1, 0, 0]).await;

    // Publishing the same version again notifies nobody; the next version does.
    notifier.publish(&zones(&server, 1));
    ends(&server, &notifier, [1, 0, 0]).await;
    notifier.publish(&zones(&server, 2));
    let (serial, answer, from) = receive_notify(&server, 5, SILENCE).await.unwrap();
    assert_eq!(serial, 2);

    // A refusal is final: there is no further attempt.
    server.send_to(&answer, from).await.unwrap();
    ends(&server, &notifier, [1, 1, 0]).await;
}

#[tokio::test]
async fn a_newer_version_replaces_an_unacknowledged_one() {
    let server = server().await;
    let notifier = start_notifier(&server);
    assert_eq!(receive_notify(&server, 0, SILENCE).await.unwrap().0, 1);
    notifier.publish(&zones(&server, 2));
    let mut serials = Vec::new();
    while let Some((serial, ..)) = receive_notify(&server, 0, SILENCE).await {
        serials.push(serial);
    }

    assert_eq!(serials, [2; TRIES_MAX as usize]);
    assert_eq!(notifier.counts(), [0, 1, 0]);
}

/// However many zones a dead server has, the working servers are notified of each at once.
#[tokio::test]
async fn a_silent_server_holds_up_no_other() {
    let silent = server().await;
    let lively = server().await;
    let many = 3 * AT_ONCE_MAX;
    let list = (0..many)
        .map(|nth| zone(&format!("z{nth}.test"), &[&silent, &lively], 1))
        .collect();
    let patience = Duration::from_secs(60);
    let _notifier = Notifier::with_first_wait(
        Arc::new(Zones::new(list, Arc::default())),
        Vec::new(),
        patience,
    );
    for nth in 0..many {
        let received = receive_notify(&lively, 0, patience / 4).await;
        let (_, answer, from) =
            received.unwrap_or_else(|| panic!("{nth} of {many} zones were notified"));
        lively.send_to(&answer, from).await.unwrap();
    }
}

/// A secondary whose serial is ahead, say because our state was lost, acknowledges the NOTIFY but
/// never fetches the zone: that must not count as success.
#[tokio::test]
async fn detects_a_server_with_a_newer_serial() {
    for (theirs, signs, ahead) in [(1, false, 0), (2, false, 0), (5, false, 1), (5, true, 0)] {
        let server = server().await;
        let notifier = Notifier::with_first_wait(zones(&server, 2), Vec::new(), WAIT);
        let (_, answer, from) = receive_notify(&server, 0, SILENCE).await.unwrap();
        server.send_to(&answer, from).await.unwrap();
        let mut question = [0; 512];
        let (len, from) = timeout(SILENCE, server.recv_from(&mut question))
            .await
            .unwrap()
            .unwrap();
        assert!(len < question.len());

        // Header and question, without the OPT record.
        let mut answer = question[..HEADER_OCTETS + 8 + 4].to_vec();
        answer[2] = 0x84;
        answer[7] = 1 + u8::from(signs);
        answer[11] = 0;
        answer.extend_from_slice(&zone("x.test", &[], theirs).soa);
        if signs {
            push_record(
                &mut answer,
                b"\x01x\x04test\x00",
                RecordType::RRSIG,
                60,
                &[0; 40],
            );
        }

        server.send_to(&answer, from).await.unwrap();
        ends(&server, &notifier, [1, 0, ahead]).await;
    }
}
