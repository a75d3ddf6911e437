//! Commits a heartbeat on a database's writer, as an unprivileged user.
//!
//! A timeout proves nothing, because the network or this process may have caused it. A commit that
//! hangs continues in the server after we disconnect, so the next heartbeat asks the server about
//! it. That also bounds the number of sessions that are left behind.

mod mysql;
mod postgres;

use std::time::Duration;

use pointsman_cluster::LinearizableResult;
use pointsman_config::{Cluster, DatabaseOptions, Endpoint};
use pointsman_io::{Contact, Net};

/// One session that hangs may be an accident. With this many, no further commit is begun.
const UNFINISHED_MAX: usize = 2;

/// `None` if the cluster has no heartbeat.
pub(crate) async fn commit(
    net: &Net,
    cluster: &Cluster,
    writer: &Endpoint,
    site: &str,
) -> Option<LinearizableResult> {
    let beat = Beat {
        site,
        hangs_after: cluster.time_to_truth,
    };
    let login = cluster.kind.heartbeat()?;
    let contact = &mut Contact::new(time_limit(cluster));
    Some(match cluster.kind.database()? {
        DatabaseOptions::Postgres(options) => {
            postgres::commit(contact, net, options, writer.postgres()?, login, beat).await
        }
        DatabaseOptions::Mysql(options) => {
            mysql::commit(contact, net, options, writer.port()?, login, beat).await
        }
        DatabaseOptions::Redis(_) => return None,
    })
}

/// A hang is reported by the third heartbeat, after two have timed out. With `failover_after`, that
/// must be possible by the time that the writer counts as lost.
fn time_limit(cluster: &Cluster) -> Duration {
    let timeout = cluster.schedule.timeout;
    match cluster.failover_after {
        Some(_) => (cluster.time_to_truth / 3).clamp(timeout, 2 * timeout),
        None => 2 * timeout,
    }
}

#[derive(Clone, Copy)]
struct Beat<'a> {
    site: &'a str,
    hangs_after: Duration,
}

/// An earlier heartbeat of this site that still runs in the server.
struct Unfinished {
    age: Duration,
    /// It waits for a lock, a replica or the client, and not for the disk.
    is_blocked: bool,
}

impl Beat<'_> {
    /// The result, if no further commit may be begun.
    fn judge_unfinished(self, earlier: &[Unfinished]) -> Option<LinearizableResult> {
        let unknown = |what| LinearizableResult::Unmeasured(format!("earlier heartbeats {what}"));
        (earlier.len() >= UNFINISHED_MAX).then(|| {
            if earlier.iter().any(|it| it.is_blocked) {
                unknown("wait for a lock or a synchronous replica")
            } else if earlier.iter().any(|it| it.age >= self.hangs_after) {
                LinearizableResult::Hung
            } else {
                unknown("have not ended yet")
            }
        })
    }
}

fn inconclusive(why: impl std::fmt::Display) -> LinearizableResult {
    LinearizableResult::Unmeasured(format!("the heartbeat was not committed: {why}"))
}
