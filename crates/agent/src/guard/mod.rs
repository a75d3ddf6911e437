//! Guards of writers: a process beside each database server keeps a lease in the sites' etcd, and ends when it may not
//! write any more. systemd stops the server together with it.
//!
//! ```text
//!  guard (`keeper`) ──renews── …/lease/NAME ──ends with the guard──► a promotion waits until it is gone (`passage`)
//!        └───────────reads──── …/barred ◄──written before that── the new writer is elsewhere
//! ```
//! So a writer that nobody can reach is proven to be stopped: either its guard has stopped it because it could not renew
//! the lease, or systemd has because the guard died or hung. All of that happens before the lease ends. While
//! `barred` is there, the server starts as a standby only, which needs no lease.
//!
//! If etcd is lost as a whole nobody can renew anything. Then a writer goes on while every site tells its guard that it
//! cannot reach etcd either: without that, no site promotes anybody. A site that is back waits for as long as such an
//! answer counts before it promotes past a guard.
//!
//! If etcd goes backwards, leases and bars are lost. The leading site writes the bars again (`rebuild`). Until then no
//! guard lets a stopped writer start (`trust`), and a promotion waits for a full lease.

mod keeper;
mod passage;
mod reading;
mod rebuild;
mod server;
mod trust;

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_io::etcd::messages::{Found, Operation, Put, Range, Transaction};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

pub use keeper::{Guard, forget};
pub use passage::Guards;
pub use rebuild::Bars;
pub use server::GuardedServer;

/// How much slower than etcd's clock a guard's clock may run: one part in so many.
const CLOCK_RATE: u32 = 10;
/// Time that a promotion waits in addition.
const MARGIN: Duration = Duration::from_secs(1);

/// What a guard says of itself for as long as it is installed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Record {
    /// Length of its lease, in seconds.
    lease: u64,
}

/// What is stored about the guards of a cluster in a region.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Stored {
    /// The guards that are installed there, by name.
    guards: BTreeMap<String, Record>,
    /// The guards whose lease has not ended, each with the number of the lease.
    leases: BTreeMap<String, String>,
    /// Set if no server there may be the writer.
    barred: Option<Bar>,
    /// An operator has just allowed a writer there, whatever has happened to the store.
    allowed: bool,
}

/// Forbids a region to have the writer.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Bar {
    /// The execution and the stage that have given the role away.
    by: String,
    /// It was written after a rollback, when nobody could tell whether the cluster has guards.
    rebuilt: bool,
    /// The revision at which it was written.
    revision: i64,
}

impl Bar {
    /// Ends the value of a rebuilt bar. The value is plain text, because guards of earlier releases print it.
    const REBUILT: &str = " (rebuilt)";

    fn read(text: &str, revision: i64) -> Self {
        let by = text.strip_suffix(Self::REBUILT);
        Self { by: by.unwrap_or(text).to_owned(), rebuilt: by.is_some(), revision }
    }

    fn rebuilt_text(by: &str) -> String {
        format!("{by}{}", Self::REBUILT)
    }
}

impl Stored {
    fn read(found: &Found, below: &str) -> Self {
        let mut stored = Self::default();
        for (pair, (key, text)) in found.pairs.iter().filter_map(|pair| Some((pair, pair.texts()?))) {
            match key.strip_prefix(below).and_then(|key| key.split_once('/')) {
                Some(("guard", name)) => {
                    stored
                        .guards
                        .extend(serde_json::from_str(text).ok().map(|record| (name.to_owned(), record)));
                }
                Some(("lease", name)) => drop(stored.leases.insert(name.to_owned(), text.to_owned())),
                _ if key.strip_prefix(below) == Some(BARRED) => {
                    stored.barred = Some(Bar::read(text, pair.revision))
                }
                _ if key.strip_prefix(below) == Some(ALLOWED) => stored.allowed = true,
                _ => {}
            }
        }
        stored
    }

    /// Whether guards are installed, and none has the lease that it should have. A standby that may not become the writer
    /// needs none.
    fn lacks_lease(&self, writes: bool) -> bool {
        !self.guards.is_empty() && self.leases.is_empty() && (writes || self.barred.is_none())
    }

    /// The longest lease.
    fn longest(&self) -> Duration {
        Duration::from_secs(self.guards.values().map(|guard| guard.lease).max().unwrap_or_default())
    }
}

const BARRED: &str = "barred";
const ALLOWED: &str = "allowed";

/// What all keys about the guards of a cluster in a region begin with.
fn below(prefix: &str, cluster: &str, region: &str) -> String {
    format!("{}{region}/", of_cluster(prefix, cluster))
}

/// The same for all regions.
fn of_cluster(prefix: &str, cluster: &str) -> String {
    format!("{prefix}guards/{cluster}/")
}

/// Time since the machine was started. Unlike the monotonic clock it goes on while the machine sleeps.
fn now() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or_default())
}

/// The range of a single key.
fn key(key: String) -> Range {
    Range { key: key.into(), end: Vec::new() }
}

fn put(key: String, value: String, lease: i64) -> Operation {
    Operation::Put(Put { key: key.into(), value: value.into(), lease })
}

fn delete(range: Range) -> Operation {
    Operation::Delete(range)
}

fn all(operations: impl IntoIterator<Item = Operation>) -> Transaction {
    let then = operations.into_iter().map(Into::into).collect();
    Transaction { when: Vec::new(), then, otherwise: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_that_may_not_be_the_writer_needs_no_lease() {
        let name = || "server".to_owned();
        let installed = Stored { guards: [(name(), Record { lease: 20 })].into(), ..Stored::default() };
        let held = Stored { leases: [(name(), "7".to_owned())].into(), ..installed.clone() };
        let barred = Stored { barred: Some(Bar::read("move-7/promote", 9)), ..installed.clone() };
        // What is stored → whether a writer, and a standby, lacks its lease.
        let table = [
            (&Stored::default(), [false, false]),
            (&installed, [true, true]),
            (&held, [false, false]),
            (&barred, [true, false]),
        ];
        for (stored, lacks) in table {
            assert_eq!([true, false].map(|writes| stored.lacks_lease(writes)), lacks, "{stored:?}");
        }
    }
}
