//! CockroachDB: thousands of ranges, each a raft group of its own, including the system ranges on
//! which the cluster itself depends.
//!
//! Each node is asked for its metrics at `/_status/vars`, which needs no login. These matter:
//! - `liveness_livenodes`. Every few seconds a node renews its own liveness record, in a range that
//!   needs a majority, and counts the nodes whose record is valid; it reports 0 when its own record
//!   is not ("will be 0 if this node is not itself live"). Any value above 0 proves that this node
//!   reached a quorum of the system ranges within the last seconds.
//! - `ranges`, `ranges_unavailable`, `ranges_underreplicated`, by store. Each range is counted by
//!   one node only: the one with its lease, or else the one with its first live replica
//!   (`calcRangeCounter` in replica_metrics.go). So the values are added up. **A node that is not
//!   live counts no ranges**: if everything is lost, `ranges_unavailable` is 0 everywhere. The
//!   range counts of such a node are ignored.
//!
//! Not used, because they keep reporting success: `/health`, `/health?ready=1` (200 from a node
//! that is cut off from all others, cockroachdb/cockroach#116194), `SELECT 1`, and
//! `AS OF SYSTEM TIME` reads, which any replica may answer.
//!
//! The quorum probe is a read over SQL that the operator configures. The table's leaseholder
//! answers it, in a transaction that cannot write.

use std::time::Duration;

use pointsman_cluster::{Facts, LinearizableResult, PeerFacts, ShardScope, Shards};
use pointsman_config::{CockroachdbOptions, CockroachdbSql, HostPort, PostgresTls};
use pointsman_io::http::authority;
use pointsman_io::postgres::{Login, Session, SqlFailure};
use pointsman_io::{Contact, Failure, FailureClass, Net};
use reqwest::Url;

use super::api::Api;
use super::unanswered::unanswered;

/// A node has some thousands of metrics: 1 to 2 MB with their histograms.
const BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// RangeUnavailable, "some data from the cluster cannot be accessed (e.g. because all replicas
/// awol)".
const RANGE_UNAVAILABLE: &str = "58C00";
/// The code of every error that has none of its own.
const UNCATEGORIZED: &str = "XXUUU";
/// After a range has been without a quorum for 60 s, its circuit breaker rejects requests at once.
/// Only this text tells its error from other uncategorized ones.
const REPLICA_UNAVAILABLE: &str = "replica unavailable";
/// The server's statement timeout as a share of our own: shorter, so that the server ends the query
/// before we give up.
const SERVER_SHARE: f64 = 0.8;

/// Reads the metrics of a node.
pub(super) async fn status(
    net: &Net,
    options: &CockroachdbOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let api = Api {
        net,
        access: &options.access,
        base: url,
        system: "CockroachDB",
        body_bytes_max: BODY_BYTES_MAX,
    };
    let contact = &mut Contact::new(timeout);
    let answer = api.get(contact, "/_status/vars").await?;
    if answer.status.as_u16() != 200 {
        let description = String::from_utf8_lossy(&answer.body)
            .chars()
            .take(80)
            .collect::<String>();
        return Err(api.complaint(&answer, &description));
    }

    if answer.cut {
        let description = format!(
            "{} answers with more than {BODY_BYTES_MAX} bytes",
            api.place()
        );
        return Err(Failure::malformed(description));
    }

    let facts = facts(&api.place(), &String::from_utf8_lossy(&answer.body));
    facts
        .map(Facts::Peer)
        .ok_or_else(|| api.invalid_response(&answer))
}

/// The relevant metrics, summed over the stores of a node.
#[derive(Default)]
struct Metrics {
    live: Option<u64>,
    ranges: Option<u64>,
    unavailable: u64,
    underreplicated: u64,
}

fn metrics(text: &str) -> Metrics {
    let mut metrics = Metrics::default();
    for line in text.lines() {
        // With the label of a store: `ranges{store="1"} 64`.
        let name_end = line.find(['{', ' ']).unwrap_or(line.len());
        let count = || {
            let number: f64 = line.rsplit_once(' ')?.1.parse().ok()?;
            // NaN is not in this range either.
            (0.0..1e15).contains(&number).then_some(number as u64)
        };
        let add = |sum: Option<u64>| count().map(|count| sum.unwrap_or(0) + count).or(sum);
        match &line[..name_end] {
            "liveness_livenodes" => metrics.live = add(metrics.live),
            "ranges" => metrics.ranges = add(metrics.ranges),
            "ranges_unavailable" => metrics.unavailable += count().unwrap_or(0),
            "ranges_underreplicated" => metrics.underreplicated += count().unwrap_or(0),
            _ => {}
        }
    }

    metrics
}

/// Turns metrics into facts; `None` if they are not those of a CockroachDB node.
fn facts(place: &str, text: &str) -> Option<PeerFacts> {
    let Metrics {
        live,
        ranges,
        unavailable,
        underreplicated,
    } = metrics(text);
    let live = live?;
    let total = ranges?;
    let shards = Shards {
        scope: ShardScope::Own,
        total,
        lost: unavailable.min(total),
        // `underreplicated` includes the unavailable ranges.
        critical: underreplicated.min(total).saturating_sub(unavailable),
        ..Shards::default()
    };
    Some(PeerFacts {
        member: place.to_owned(),
        live: Some(live),
        shards: (live > 0).then_some(shards),
        ..PeerFacts::default()
    })
}

/// Runs the configured read through a node.
pub(super) async fn linearizable(
    net: &Net,
    options: &CockroachdbOptions,
    url: &Url,
) -> LinearizableResult {
    let (Some(sql), Some(place)) = (&options.sql, authority(url)) else {
        return LinearizableResult::Unmeasured("no read is configured".to_owned());
    };

    let address = HostPort {
        host: place.host,
        port: sql.port,
    };
    let contact = &mut Contact::new(sql.timeout);
    match read(net, options, sql, &address, contact).await {
        Ok(()) => LinearizableResult::Passed,
        Err(error) => failed(error, contact),
    }
}

async fn read(
    net: &Net,
    options: &CockroachdbOptions,
    sql: &CockroachdbSql,
    address: &HostPort,
    contact: &mut Contact,
) -> Result<(), SqlFailure> {
    let login = Login {
        address,
        pinned: None,
        user: &sql.user,
        database: &sql.database,
        tls: if sql.tls {
            PostgresTls::VerifyFull
        } else {
            PostgresTls::Disable
        },
        ca: options.access.ca.as_deref(),
        identity: options.access.identity.as_ref(),
        password: sql.password.as_ref(),
        application_name: "pointsman",
    };
    let session = Session::open(contact, net, &login).await?;
    let deadline = contact.deadline();
    let limit = deadline.left().mul_f64(SERVER_SHARE).as_millis().max(1);

    // A write that was configured accidentally must fail.
    let bounds =
        format!("SET statement_timeout = '{limit}ms'; SET default_transaction_read_only = on");
    session.simple(&bounds, deadline).await?;
    session.simple(&sql.read, deadline).await.map(drop)
}

/// Judges a failed read. The login needs a quorum, too, because users are stored in a table.
fn failed(error: SqlFailure, contact: &Contact) -> LinearizableResult {
    match error.state.as_ref().map(|state| state.code()) {
        Some(RANGE_UNAVAILABLE) => LinearizableResult::NoQuorum(error.failure.description),
        Some(UNCATEGORIZED) if error.failure.description.contains(REPLICA_UNAVAILABLE) => {
            LinearizableResult::NoQuorum(error.failure.description)
        }
        // This includes the server's own timeout (57014).
        _ if error.failure.class == FailureClass::Silent => unanswered(error.failure, contact),
        _ => LinearizableResult::Unmeasured(error.failure.description),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Metrics of a node with two stores as CockroachDB 23.1 writes them, among unrelated ones.
    fn vars(live: &str, stores: [[u64; 3]; 2]) -> String {
        let mut text = String::from(
            "# HELP node_id node ID with labels for advertised RPC and HTTP addresses\n\
             # TYPE node_id gauge\n\
             node_id{advertise_addr=\"n1:26257\",http_addr=\"n1:8080\",sql_addr=\"n1:26257\"} 1\n\
             # HELP liveness_livenodes Number of live nodes in the cluster (will be 0 if this node \
             is not itself live)\n\
             # TYPE liveness_livenodes gauge\n",
        );
        text += &format!("liveness_livenodes {live}\nliveness_heartbeatsuccesses 4711\n");
        for (name, n) in [
            ("ranges", 0),
            ("ranges_unavailable", 1),
            ("ranges_underreplicated", 2),
        ] {
            text += &format!("# HELP {name} Number of ranges\n# TYPE {name} gauge\n");
            for (store, counts) in stores.iter().enumerate() {
                text += &format!("{name}{{store=\"{}\"}} {}\n", store + 1, counts[n]);
            }
        }

        text + "ranges_overreplicated{store=\"1\"} 0\nrangevalbytes{store=\"1\"} 9.1e+08\n"
    }

    fn reported(live: &str, stores: [[u64; 3]; 2]) -> (Option<u64>, Option<(u64, u64, u64)>) {
        let facts = facts("http://n1:8080", &vars(live, stores)).unwrap();
        (
            facts.live,
            facts
                .shards
                .map(|shards| (shards.total, shards.lost, shards.critical)),
        )
    }

    #[test]
    fn ranges_are_added_up_over_the_stores() {
        assert_eq!(
            reported("3", [[40, 0, 0], [24, 0, 0]]),
            (Some(3), Some((64, 0, 0)))
        );

        // `underreplicated` includes the unavailable ranges.
        assert_eq!(
            reported("2", [[40, 1, 30], [24, 2, 20]]),
            (Some(2), Some((64, 3, 47)))
        );
        assert_eq!(
            reported("3.0", [[1, 0, 0], [0, 9, 9]]),
            (Some(3), Some((1, 1, 0)))
        );
    }

    #[test]
    fn no_range_is_unavailable_by_a_node_that_is_not_live() {
        // Two of three nodes are killed or cut off: this node no longer counts any range.
        assert_eq!(reported("0", [[0, 0, 0], [0, 0, 0]]), (Some(0), None));
        assert_eq!(reported("0", [[40, 0, 0], [24, 0, 0]]), (Some(0), None));
    }

    #[test]
    fn the_metrics_of_something_else() {
        assert!(facts("n", "go_goroutines 7\n").is_none());
        assert!(facts("n", "").is_none());
        // A pod that serves SQL only.
        assert!(facts("n", "sql_conns 3\nliveness_livenodes 3\n").is_none());
        assert!(facts("n", "ranges{store=\"1\"} NaN\nliveness_livenodes 3\n").is_none());
        assert!(facts("n", "ranges{store=\"1\"} -1\nliveness_livenodes 3\n").is_none());
    }

    #[test]
    fn what_a_read_that_fails_means() {
        let contact = Contact::new(Duration::from_secs(1));
        let mut connected = Contact::new(Duration::from_secs(1));
        connected.phases.connected = Some(Duration::ZERO);
        let of = |code: Option<&str>, failure: Failure| SqlFailure {
            failure,
            state: code.map(tokio_postgres::error::SqlState::from_code),
            routine: None,
        };
        let says = |error: SqlFailure, contact: &Contact| failed(error, contact);
        let breaker =
            "n1 says: replica unavailable: (n1,s1):1 unable to serve request to r71: lost quorum";
        for (code, message) in [
            ("58C00", "n1 says: key range id:71 is unavailable"),
            ("XXUUU", breaker),
        ] {
            let lost = says(of(Some(code), Failure::malformed(message)), &connected);
            assert!(matches!(lost, LinearizableResult::NoQuorum(_)), "{code}");
        }

        assert_eq!(
            says(of(Some("57014"), Failure::silent("t")), &connected),
            LinearizableResult::Hung
        );
        assert_eq!(
            says(of(None, Failure::silent("t")), &connected),
            LinearizableResult::Hung
        );
        for (error, contact) in [
            (of(None, Failure::silent("t")), &contact),
            (of(Some("28P01"), Failure::denied("who?")), &connected),
            (
                of(Some("42P01"), Failure::malformed("no such table")),
                &connected,
            ),
            (
                of(
                    Some("XXUUU"),
                    Failure::malformed("descriptor is being dropped"),
                ),
                &connected,
            ),
            (of(None, Failure::refused("gone")), &connected),
        ] {
            assert!(matches!(
                says(error, contact),
                LinearizableResult::Unmeasured(_)
            ));
        }
    }
}
