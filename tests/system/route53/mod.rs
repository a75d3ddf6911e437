//! `update` stages that change a hosted zone of Route 53, tested against moto's server, which AWS's
//! own tools accept in place of AWS.
//!
//! moto does not refuse a batch that deletes a record with values other than its current ones;
//! `strict` covers that case.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod strict;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{SecretRef, Token};
use pointsman_io::Net;
use pointsman_workflow::{
    Act, AwsCredentials, Call, ExecutionId, HostedZone, Op, State, UpdateOp, Weights, ZoneHost,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::common::daemon::{Daemon, complete};
use crate::common::moto::Moto;
use crate::common::servers::Server;
use crate::common::shop::Shop;
use crate::common::{Scratch, until};

const PATIENCE: Duration = Duration::from_secs(40);

/// A region's records for `www`, and all weight of `shop` for it.
fn op(endpoint: &str, zone: &str, credentials: AwsCredentials, region: &str) -> Op {
    let records = [("eu", "www A 192.0.2.10"), ("us", "www 30 A 198.51.100.10")];
    let weights = |eu: u8, us: u8| -> Weights {
        [(
            "shop.example.org.".to_owned(),
            [("eu".to_owned(), eu), ("us".to_owned(), us)].into(),
        )]
        .into()
    };

    let route53 = HostedZone {
        id: zone.to_owned(),
        endpoint: endpoint.to_owned(),
        credentials,
        weights: [
            ("eu".to_owned(), weights(100, 0)),
            ("us".to_owned(), weights(0, 100)),
        ]
        .into(),
    };
    Op::Update(UpdateOp {
        host: ZoneHost::Route53 {
            route53: Box::new(route53),
        },
        zone: "example.org.".to_owned(),
        region: region.to_owned(),
        records: records
            .map(|(region, line)| (region.to_owned(), vec![line.to_owned()]))
            .into(),
        ttl: 60,
    })
}

/// Credentials in the file format of AWS's tools.
fn credentials(scratch: &Scratch, [id, key]: &[String; 2]) -> AwsCredentials {
    let file = scratch.path().join(format!("{id}-{}", key.len()));
    let text = format!("[dns]\naws_access_key_id = {id}\naws_secret_access_key = {key}\n");
    std::fs::write(&file, text).unwrap();
    AwsCredentials::File {
        credentials: SecretRef::File(file),
        profile: "dns".to_owned(),
    }
}

/// The result of a call: the kind of outcome with the retry time, and its message.
async fn perform(op: &Op, act: Act, index: u64, stage: &str) -> String {
    let call = Call {
        execution: ExecutionId("move-7-abcd".to_owned()),
        stage: stage.to_owned(),
        attempt: 1,
        act,
        token: Token { epoch: 3, index },
        op: op.clone(),
        timeout: Duration::from_secs(15),
        began: None,
        approved: false,
        asked: String::new(),
        hazards: None,
    };
    format!("{:?}", Agents::new(Net::new()).perform(&call).await)
}

async fn ready(op: &Op) -> String {
    let found = Agents::new(Net::new()).ready(op).await;
    found
        .into_iter()
        .map(|finding| finding.what)
        .collect::<Vec<_>>()
        .join("; ")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn late_calls_and_refusals() {
    let moto = Moto::start();
    let scratch = Scratch::new("route53");
    let mine = |region: &str| {
        op(
            &moto.endpoint,
            &moto.zone,
            credentials(&scratch, &moto.changes),
            region,
        )
    };

    let done = perform(&mine("us"), Act::Apply, 12, "dns").await;
    assert!(done.starts_with("Applied"), "{done}");
    let moved = [
        "A eu 0 192.0.2.20",
        "A us 100 198.51.100.20",
        "AAAA eu 0 2001:db8:1::20",
        "AAAA us 100 2001:db8:2::20",
    ];
    let is_moved = || {
        assert_eq!(moto.records("www"), ["A 198.51.100.10"]);
        assert_eq!(moto.records("shop"), moved);
        assert_eq!(moto.records("mail"), ["MX 10 mx.example."]);
        assert_eq!(moto.records("_pointsman"), ["TXT \"3.12 move-7-abcd/dns\""]);
    };
    is_moved();
    let again = perform(&mine("us"), Act::Apply, 14, "dns").await;
    assert!(
        again.starts_with("Applied") && again.contains("already"),
        "{again}"
    );
    let late = perform(&mine("eu"), Act::Apply, 11, "back").await;
    assert!(
        late.contains("3.12 move-7-abcd/dns") && late.contains("retry: Backoff, shut: None,"),
        "{late}"
    );
    assert!(
        perform(&mine("us"), Act::Observe, 12, "dns")
            .await
            .starts_with("Applied")
    );
    assert!(
        perform(&mine("eu"), Act::Observe, 12, "back")
            .await
            .starts_with("NotApplied")
    );
    assert_eq!(ready(&mine("eu")).await, "");

    let reads = credentials(&scratch, &moto.reads);
    let wrong = credentials(
        &scratch,
        &[moto.changes[0].clone() + "X", "wrong".to_owned()],
    );
    let forged = credentials(&scratch, &[moto.reads[0].clone(), "wrong".to_owned()]);
    for (zone, credentials, description) in [
        (
            moto.zone.as_str(),
            reads,
            "allow `route53:ChangeResourceRecordSets` on hosted zone",
        ),
        (
            "Z404",
            self::credentials(&scratch, &moto.changes),
            "`aws route53 list-hosted-zones` shows",
        ),
        (moto.zone.as_str(), wrong, "this access key does not exist"),
        (
            moto.zone.as_str(),
            forged,
            "the secret access key does not belong to this access key id",
        ),
    ] {
        let op = op(&moto.endpoint, zone, credentials, "eu");
        let refused = perform(&op, Act::Apply, 20, "refused").await;
        assert!(
            refused.starts_with("NotApplied") && refused.contains("retry: Never, shut: None,"),
            "{refused}"
        );
        assert!(refused.contains(description), "{refused}");
        let found = ready(&op).await;
        assert!(found.contains(description), "{found}");
    }

    is_moved();
}

/// What happens to a request that changes something.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Gate {
    Open,
    /// It is held back.
    Request,
    /// It arrives, and its answer is held back.
    Answer,
}

/// Reads a request with its body.
async fn whole_request(client: &mut TcpStream) -> String {
    let mut request = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&request).to_ascii_lowercase();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
            if body.len() >= length.unwrap_or(0) {
                return String::from_utf8(request).unwrap();
            }
        }

        if client.read_buf(&mut request).await.unwrap_or(0) == 0 {
            return String::new();
        }
    }
}

/// Forwards requests, and can hold back changes.
async fn gated(
    moto: &Moto,
) -> (
    Server,
    watch::Sender<Gate>,
    Arc<AtomicUsize>,
    Arc<AtomicUsize>,
) {
    let gate = watch::Sender::new(Gate::Open);
    let (held, passed): (Arc<AtomicUsize>, Arc<AtomicUsize>) = Default::default();
    let address = moto.endpoint.trim_start_matches("http://").to_owned();
    let now = gate.subscribe();
    let count = Arc::clone(&held);
    let through = Arc::clone(&passed);
    let server = Server::start(move |mut client: TcpStream| {
        let address = address.clone();
        let gate = *now.borrow();
        let held = Arc::clone(&count);
        let passed = Arc::clone(&through);
        async move {
            let request = whole_request(&mut client).await;

            // The daemon's automatic readiness test sends changes that are meant to be refused;
            // these do not count.
            let changes =
                request.starts_with("POST") && !request.contains("a check that changes nothing");
            if changes && gate == Gate::Request {
                held.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<()>().await;
            }

            let mut server = TcpStream::connect(address).await.unwrap();
            server.write_all(request.as_bytes()).await.unwrap();
            if changes {
                // The first octet of the answer means that the change is made.
                server.readable().await.unwrap();
                passed.fetch_add(1, Ordering::SeqCst);
            }

            if changes && gate == Gate::Answer {
                held.fetch_add(1, Ordering::SeqCst);
                std::future::pending::<()>().await;
            }

            let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
        }
    })
    .await;
    (server, gate, held, passed)
}

/// The daemon is killed while the request is on its way, and while the answer is: the change is
/// made once.
#[tokio::test(flavor = "multi_thread")]
async fn a_workflow_changes_the_zone_once() {
    let moto = Moto::start();
    let (server, gate, held, passed) = gated(&moto).await;
    let eu = Shop::start().await;
    let us = Shop::start().await;
    let mut daemon = Daemon::prepare("route53");
    daemon.write("id", &moto.changes[0]);
    daemon.write("key", &moto.changes[1]);
    daemon.write(
        "move.yaml",
        &format!(
            "\
version: 1
stages:
  dns:
    agent: update
    attempt_timeout: 20s
    spec:
      route53:
        hosted_zone: {}
        access_key_id: {{file: id}}
        secret_access_key: {{file: key}}
        endpoint: \"{}\"
        weights: {{eu: {{shop: {{eu: 100, us: 0}}}}, us: {{shop: {{eu: 0, us: 100}}}}}}
      zone: example.org
      records: {{eu: [www A 192.0.2.10], us: [www A 198.51.100.10]}}
",
            moto.zone,
            server.url("/")
        ),
    );
    let region = |shop: &Shop| {
        format!(
            "{{layers: {{service: [{{http: {{url: \"{}\"}}}}]}}}}",
            shop.url("/healthz")
        )
    };
    let text = format!(
        "\
mode: act
defaults: {{check: {{interval: 500ms, timeout: 450ms, fall: 2, rise: 2}}}}
regions: {{eu: {}, us: {}}}
services:
  shop:
    names: [shop.gtm.example.com]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{a: [192.0.2.10]}}, us: {{a: [198.51.100.10]}}}}
workflows: [{{file: move.yaml}}]
",
        region(&eu),
        region(&us)
    );
    daemon.write("pointsman.yaml", &complete(&text));
    daemon.start();
    let moves = [
        ("eu", "us", Gate::Answer, "198.51.100"),
        ("us", "eu", Gate::Request, "192.0.2"),
    ];
    for (number, (from, to, closed, network)) in moves.into_iter().enumerate() {
        for region in ["eu", "us"] {
            until("the regions to be healthy", PATIENCE, || {
                daemon.health(region) == "healthy"
            });
        }

        gate.send_replace(closed);
        let output = daemon.cli(&[
            "workflow", "run", "move", "--from", from, "--to", to, "--reason", "test",
        ]);
        assert!(output.succeeded(), "{output}");
        until("the change to be held", PATIENCE, || {
            held.load(Ordering::SeqCst) == number + 1
        });
        daemon.kill();
        gate.send_replace(Gate::Open);
        daemon.start();
        let newest = || {
            daemon
                .executions()
                .pop()
                .filter(|view| view.state.is_over())
        };
        until("the execution to be over", PATIENCE, || newest().is_some());
        let over = newest().unwrap();
        assert_eq!(over.state, State::Succeeded, "{over:?}");
        assert_eq!(
            passed.load(Ordering::SeqCst),
            number + 1,
            "changes that arrived"
        );
        assert_eq!(moto.records("www"), [format!("A {network}.10")]);
        assert!(
            moto.records("shop")
                .contains(&format!("A {to} 100 {network}.20"))
        );
        let [fence] = &moto.records("_pointsman")[..] else {
            panic!("one fence")
        };

        assert!(fence.ends_with(&format!(" {}/dns\"", over.id)), "{fence}");
    }

    // Neither the journal nor the log has the keys.
    daemon.stop();
    let output = daemon.cli(&["workflow", "show", "move"]);
    assert!(
        !output.out.contains(&moto.changes[1]) && !daemon.log().contains(&moto.changes[1]),
        "{output}"
    );
}
