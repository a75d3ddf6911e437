//! A mock that enforces the rules of Route 53 that protect against late calls, and that moto does
//! not enforce: a batch is atomic, has a limited size, and deletes a record set only by its exact
//! values.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use pointsman_base::SecretRef;
use pointsman_workflow::{Act, AwsCredentials, Op};

use super::{op, perform, ready};
use crate::common::Scratch;
use crate::common::servers::Server;

/// The hosted zone, and what goes wrong next.
#[derive(Default)]
struct Zone {
    /// Record sets as XML.
    sets: Vec<String>,
    /// A record set with which another client replaces the set of the same name just before the
    /// next batch.
    meanwhile: Option<String>,
    /// The status and the body of the next answer to a batch, which is not carried out.
    refusal: Option<(u16, String)>,
    /// How many more times a change is reported as pending.
    pending: usize,
    /// How many of the next read requests are throttled.
    throttled: usize,
}

fn part<'a>(xml: &'a str, tag: &str) -> &'a str {
    let rest = xml
        .split_once(&format!("<{tag}>"))
        .map_or("", |(_, rest)| rest);
    rest.split_once(&format!("</{tag}>"))
        .map_or("", |(inner, _)| inner)
}

/// The key of a record set, in list order: labels from the right, then type and identifier.
fn place(name: &str, rtype: &str, identifier: &str) -> (Vec<String>, String, String) {
    let labels = name
        .trim_end_matches('.')
        .rsplit('.')
        .map(str::to_owned)
        .collect();
    (labels, rtype.to_owned(), identifier.to_owned())
}

fn place_of(set: &str) -> (Vec<String>, String, String) {
    place(
        part(set, "Name"),
        part(set, "Type"),
        part(set, "SetIdentifier"),
    )
}

impl Zone {
    /// One set at a time, so that every list has pages.
    fn list(&mut self, query: &str) -> String {
        let value = |wanted: &str| {
            let found = query
                .split('&')
                .find_map(|pair| pair.strip_prefix(wanted)?.strip_prefix('='));
            found.unwrap_or_default().replace("%5C", "\\")
        };
        self.sets.sort_by_key(|set| place_of(set));
        let from = place(&value("name"), &value("type"), &value("identifier"));
        let mut rest = self.sets.iter().filter(|set| place_of(set) >= from);
        let set = rest.next().map_or("", String::as_str);
        let next = rest.next().map_or_else(String::new, |next| {
            let [name, rtype, identifier] = ["Name", "Type", "SetIdentifier"].map(|tag| part(next, tag));
            let identifier = match identifier {
                "" => String::new(),
                text => format!("<NextRecordIdentifier>{text}</NextRecordIdentifier>"),
            };
            format!(
                "<NextRecordName>{name}</NextRecordName><NextRecordType>{rtype}</NextRecordType>{identifier}"
            )
        });
        format!("<List xmlns='x'><ResourceRecordSets>{set}</ResourceRecordSets>{next}</List>")
    }

    fn change(&mut self, batch: &str) -> (u16, String) {
        if let Some(refusal) = self.refusal.take() {
            return refusal;
        }
        if let Some(other) = self.meanwhile.take() {
            self.sets.retain(|set| place_of(set) != place_of(&other));
            self.sets.push(other);
        }

        // An UPSERT counts twice against both limits.
        let mut records = 0;
        let mut characters = 0;
        for change in batch.split("<Change>").skip(1) {
            let factor = if part(change, "Action") == "UPSERT" {
                2
            } else {
                1
            };
            for record in change.split("<ResourceRecord>").skip(1) {
                records += factor;
                characters += factor * part(record, "Value").len();
            }
        }

        if records > 1000 || characters > 32_000 {
            return (400, error("InvalidChangeBatch", "the batch is too large"));
        }

        let mut sets = self.sets.clone();
        for change in batch.split("<Change>").skip(1) {
            let action = part(change, "Action");
            let set = part(change, "ResourceRecordSet");
            let set = format!("<ResourceRecordSet>{set}</ResourceRecordSet>");
            let same = sets
                .iter()
                .position(|other| place_of(other) == place_of(&set));
            match (action, same) {
                ("DELETE", Some(at)) if sets[at] == set => drop(sets.remove(at)),
                ("CREATE" | "UPSERT", None) => sets.push(set),
                ("UPSERT", Some(at)) => sets[at] = set,
                _ => {
                    return (
                        400,
                        error(
                            "InvalidChangeBatch",
                            &format!("cannot {action} {}", part(&set, "Name")),
                        ),
                    );
                }
            }
        }

        self.sets = sets;
        (200, self.info())
    }

    fn info(&mut self) -> String {
        let status = if self.pending > 0 {
            "PENDING"
        } else {
            "INSYNC"
        };
        self.pending = self.pending.saturating_sub(1);
        format!("<R><ChangeInfo><Id>/change/C1</Id><Status>{status}</Status></ChangeInfo></R>")
    }
}

fn error(code: &str, message: &str) -> String {
    format!(
        "<ErrorResponse><Error><Code>{code}</Code><Message>{message}</Message></Error></ErrorResponse>"
    )
}

async fn answer(
    State(zone): State<Arc<Mutex<Zone>>>,
    method: Method,
    uri: Uri,
    body: String,
) -> (StatusCode, String) {
    let mut zone = zone.lock().unwrap();
    let (status, body) = match (method, uri.path()) {
        (Method::POST, "/2013-04-01/hostedzone/Z1/rrset/") => zone.change(&body),
        (Method::GET, _) if zone.throttled > 0 => {
            zone.throttled -= 1;
            (400, error("Throttling", "Rate exceeded"))
        }
        (Method::GET, "/2013-04-01/hostedzone/Z1/rrset") => {
            (200, zone.list(uri.query().unwrap_or_default()))
        }
        (Method::GET, "/2013-04-01/change/C1") => (200, zone.info()),
        (method, path) => panic!("{method} {path}"),
    };

    (StatusCode::from_u16(status).unwrap(), body)
}

fn simple(name: &str, rtype: &str, value: &str) -> String {
    format!(
        "<ResourceRecordSet><Name>{name}</Name><Type>{rtype}</Type><TTL>0</TTL><ResourceRecords><ResourceRecord>\
         <Value>{value}</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>"
    )
}

/// A set that leads to a load balancer, with fields that Pointsman does not know.
fn weighted(rtype: &str, identifier: &str, weight: u8) -> String {
    format!(
        "<ResourceRecordSet><Name>shop.example.org.</Name><Type>{rtype}</Type><SetIdentifier>{identifier}</SetIdentifier>\
         <Weight>{weight}</Weight><AliasTarget><DNSName>{identifier}.example.</DNSName></AliasTarget>\
         <HealthCheckId>1</HealthCheckId></ResourceRecordSet>"
    )
}

#[tokio::test]
async fn a_batch_is_applied_only_if_nothing_has_changed() {
    let scratch = Scratch::new("route53-strict");
    let secret = |name: &str| {
        std::fs::write(scratch.path().join(name), name).unwrap();
        SecretRef::File(scratch.path().join(name))
    };
    let credentials = AwsCredentials::Key {
        access_key_id: secret("id"),
        secret_access_key: secret("key"),
        session_token: Some(secret("session")),
    };
    let others = [
        simple("example.org.", "SOA", "ns. h. 1 2 3 4 5"),
        simple("www.example.org.", "A", "192.0.2.10"),
        simple("www.example.org.", "TXT", "\"stays\""),
    ];
    let shop = |eu: u8, us: u8| {
        ["A", "AAAA"]
            .into_iter()
            .flat_map(move |rtype| [weighted(rtype, "eu", eu), weighted(rtype, "us", us)])
    };
    let zone = Arc::new(Mutex::new(Zone {
        sets: others.iter().cloned().chain(shop(100, 0)).collect(),
        ..Zone::default()
    }));
    let server = Server::http(Router::new().fallback(answer).with_state(Arc::clone(&zone))).await;
    let to = |region: &str| -> Op { op(&server.url("/"), "Z1", credentials.clone(), region) };
    let sets = || {
        let mut sets = zone.lock().unwrap().sets.clone();
        sets.sort_by_key(|set| place_of(set));
        sets
    };

    // The readiness test changes nothing, with and without a fence.
    let before = sets();
    assert_eq!(ready(&to("us")).await, "");
    assert_eq!(sets(), before);

    zone.lock().unwrap().pending = 2;

    // A throttled read request does not end the attempt.
    zone.lock().unwrap().throttled = 2;
    let done = perform(&to("us"), Act::Apply, 12, "dns").await;
    assert!(
        done.starts_with("Applied") && !done.contains("not all"),
        "{done}"
    );
    assert_eq!(
        zone.lock().unwrap().pending,
        0,
        "it waits for all name servers"
    );
    let after = sets();
    for set in shop(0, 100).chain([others[0].clone(), others[2].clone()]) {
        assert!(after.contains(&set), "{set} is not in {after:#?}");
    }

    assert!(
        after.contains(&simple(
            "_pointsman.example.org.",
            "TXT",
            "\"3.12 move-7-abcd/dns\""
        )),
        "{after:#?}"
    );
    assert_eq!(after.len(), before.len() + 1);
    assert_eq!(ready(&to("eu")).await, "");
    assert_eq!(sets(), after);

    // A newer call intervenes, and another client changes a set's weight: both are detected, and
    // nothing is changed.
    let newer = simple("_pointsman.example.org.", "TXT", "\"3.40 move-8-efgh/dns\"");
    for meanwhile in [weighted("AAAA", "us", 50), newer] {
        zone.lock().unwrap().meanwhile = Some(meanwhile.clone());
        let late = perform(&to("eu"), Act::Apply, 20, "back").await;
        assert!(
            late.starts_with("NotApplied") && late.contains("retry: Backoff, shut: None,"),
            "{late}"
        );
        assert!(sets().contains(&meanwhile) && sets().len() == after.len());
        assert!(sets().contains(&weighted("A", "us", 100)), "{:#?}", sets());
    }

    let late = perform(&to("eu"), Act::Apply, 20, "back").await;
    assert!(
        late.contains("3.40 move-8-efgh/dns") && late.contains("retry: Backoff, shut: None,"),
        "{late}"
    );

    let forged = error(
        "SignatureDoesNotMatch",
        "should have been: x-amz-security-token:session",
    );
    for (status, refusal, expected) in [
        (
            400,
            error("InvalidChangeBatch", "no such type"),
            "retry: Never, shut: None,",
        ),
        (
            400,
            error("Throttling", "Rate exceeded"),
            "retry: Backoff, shut: None,",
        ),
        (
            400,
            error("PriorRequestNotComplete", ""),
            "retry: Backoff, shut: None,",
        ),
        (503, String::new(), "retry: Backoff, shut: None,"),
        (
            403,
            error("ExpiredToken", ""),
            "retry: Backoff, shut: None,",
        ),
        (403, forged, "retry: Never, shut: None,"),
        (
            500,
            error("InternalFailure", "oh"),
            "InternalFailure: oh\", shut: None }",
        ),
    ] {
        zone.lock().unwrap().refusal = Some((status, refusal.clone()));
        let outcome = perform(&to("eu"), Act::Apply, 50, "back").await;
        assert!(outcome.contains(expected), "{refusal}: {outcome}");
        assert_eq!(outcome.starts_with("Unknown"), status == 500, "{outcome}");
        assert!(!outcome.contains("security-token"), "{outcome}");
    }

    // Only a call from a daemon with a later epoch makes the stage stale.
    zone.lock().unwrap().meanwhile = Some(simple(
        "_pointsman.example.org.",
        "TXT",
        "\"4.1 move-9-ijkl/dns\"",
    ));
    perform(&to("eu"), Act::Apply, 99, "back").await;
    let late = perform(&to("eu"), Act::Apply, 99, "back").await;
    assert!(
        late.starts_with("Stale") && late.contains("4.1 move-9-ijkl/dns"),
        "{late}"
    );

    // The readiness test finds a batch that is too large, although the server returns the same
    // error code as for every trial batch.
    let Op::Update(mut large) = to("us") else {
        panic!()
    };

    let many = (0..1001).map(|n| format!("www A 10.0.{}.{}", n / 250, n % 250));
    large.records.insert("us".to_owned(), many.collect());
    let found = ready(&Op::Update(large)).await;
    assert!(found.contains("1000 records"), "{found}");

    // The readiness test reports weights that would send traffic to no region, or to all regions.
    zone.lock()
        .unwrap()
        .sets
        .retain(|set| part(set, "SetIdentifier") != "us");
    let found = ready(&to("us")).await;
    assert!(
        found.contains("shop.example.org.") && found.contains("`us`"),
        "{found}"
    );
}
