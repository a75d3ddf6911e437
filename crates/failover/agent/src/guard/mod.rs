//! Guards of writers: a process on each database host keeps a lease in the sites' etcd, and exits
//! when its server may no longer accept writes. systemd then stops the server.
//!
//! ```text
//!  guard (`keeper`) ──renews── …/lease/NAME ──ends with the guard──► a promotion waits until it is gone (`passage`)
//!        └───────────reads──── …/barred ◄──written before that── the new writer is elsewhere
//! ```
//!
//! This proves that an unreachable writer has stopped: either its guard stopped it because the
//! lease could not be renewed, or systemd stopped it because the guard died or hung. Both happen
//! before the lease expires. While `barred` exists, the server starts only as a standby, which
//! needs no lease. Its guard keeps `…/present/NAME` instead, so that readiness can tell whether the
//! guard would take a lease when the bar is lifted.
//!
//! A guard *vouches* for its server while etcd may have its record, and stops it only then. It
//! withdraws the record before a clean exit, and while the server runs where systemd would not stop
//! it (`placement`). Promotions then ask.
//!
//! If etcd is lost completely, no lease can be renewed. A writer then continues for as long as
//! every site reports to the guard that it cannot reach etcd either, because no site promotes
//! without etcd. A site that reconnects waits until such a report has expired before it promotes
//! past a guard.
//!
//! If etcd goes backwards, leases and bars are lost. The leader site writes the bars again
//! (`rebuild`). Until then no guard lets a stopped writer start (`trust`), and a promotion waits
//! for a full lease.

mod keeper;
mod passage;
mod placement;
mod process;
mod reading;
mod rebuild;
mod renewal;
mod rules;
mod server;
mod supervisor;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_io::etcd::messages::{Found, Operation, Put, Range, Transaction};
use pointsman_store_protocol::guards::{LEASES, RECORDS};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

pub use keeper::{GuardSettings, Registration, forget};
pub use passage::Guards;
pub use process::{ServerProcess, ServerProgram};
pub use rebuild::Bars;
pub use server::GuardedServer;
pub use supervisor::{Reach, Supervisor};

/// A guard's registration, which exists for as long as the guard vouches for its server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Record {
    /// Length of its lease, in seconds.
    lease: u64,
    /// It can be stopped without stopping the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    can_withdraw: bool,
    /// It keeps a key below [`PRESENT`] while its region is barred. Guards of earlier releases do
    /// not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    shows_presence: bool,
}

/// What is stored about the guards of a cluster in a region.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Stored {
    /// The guards that are installed there, by name.
    guards: BTreeMap<String, Record>,
    /// The guards whose lease has not ended, each with the number of the lease.
    leases: BTreeMap<String, String>,
    /// The guards that have reached etcd recently while the region was barred.
    present: BTreeSet<String>,
    /// The guards that do not vouch for their server, each with the reason.
    unverified: BTreeMap<String, String>,
    /// Set if no server there may be the writer.
    barred: Option<Bar>,
    /// An operator has just allowed a writer there, whatever has happened to the store.
    allowed: bool,
}

/// Forbids a region to have the writer.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Bar {
    /// The execution and the stage that moved the writer to another region.
    by: String,
    /// The bar was written after a rollback of etcd, when it was unknown whether the cluster has
    /// guards.
    rebuilt: bool,
    /// The revision at which it was written.
    revision: i64,
}

impl Bar {
    /// Ends the value of a rebuilt bar. The value is plain text, because guards of earlier releases
    /// print it.
    const REBUILT: &str = " (rebuilt)";

    fn read(text: &str, revision: i64) -> Self {
        let by = text.strip_suffix(Self::REBUILT);
        Self {
            by: by.unwrap_or(text).to_owned(),
            rebuilt: by.is_some(),
            revision,
        }
    }

    fn rebuilt_text(by: &str) -> String {
        format!("{by}{}", Self::REBUILT)
    }
}

impl Stored {
    fn read(found: &Found, below: &str) -> Self {
        let mut stored = Self::default();
        for (pair, (key, text)) in found
            .pairs
            .iter()
            .filter_map(|pair| Some((pair, pair.texts()?)))
        {
            let Some(key) = key.strip_prefix(below) else {
                continue;
            };
            if let Some(name) = key.strip_prefix(RECORDS) {
                stored.guards.extend(
                    serde_json::from_str(text)
                        .ok()
                        .map(|record| (name.to_owned(), record)),
                );
            } else if let Some(name) = key.strip_prefix(LEASES) {
                stored.leases.insert(name.to_owned(), text.to_owned());
            } else if let Some(name) = key.strip_prefix(PRESENT) {
                stored.present.insert(name.to_owned());
            } else if let Some(name) = key.strip_prefix(UNVERIFIED) {
                stored.unverified.insert(name.to_owned(), text.to_owned());
            } else if key == BARRED {
                stored.barred = Some(Bar::read(text, pair.revision));
            } else if key == ALLOWED {
                stored.allowed = true;
            }
        }

        stored
    }

    /// Whether guards are installed, and none has the lease that it should have. The guard of a
    /// standby that may not become the writer only has to be present.
    fn lacks_lease(&self, writes: bool) -> bool {
        if self.guards.is_empty() || !self.leases.is_empty() {
            return false;
        }
        if writes || self.barred.is_none() {
            return true;
        }
        self.present.is_empty() && self.guards.values().all(|guard| guard.shows_presence)
    }

    /// The longest lease.
    fn longest(&self) -> Duration {
        Duration::from_secs(
            self.guards
                .values()
                .map(|guard| guard.lease)
                .max()
                .unwrap_or_default(),
        )
    }
}

const UNVERIFIED: &str = "unverified/";
const PRESENT: &str = "present/";
const BARRED: &str = "barred";
const ALLOWED: &str = "allowed";

/// The time since boot. Unlike the monotonic clock, it advances while the machine is suspended.
fn now() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(
        time.tv_sec.unsigned_abs(),
        u32::try_from(time.tv_nsec).unwrap_or_default(),
    )
}

/// The range of a single key.
fn key(key: String) -> Range {
    Range {
        key: key.into(),
        end: Vec::new(),
    }
}

fn put(key: String, value: String, lease: i64) -> Operation {
    Operation::Put(Put {
        key: key.into(),
        value: value.into(),
        lease,
    })
}

fn delete(range: Range) -> Operation {
    Operation::Delete(range)
}

fn all(operations: impl IntoIterator<Item = Operation>) -> Transaction {
    let then = operations.into_iter().map(Into::into).collect();
    Transaction {
        when: Vec::new(),
        then,
        otherwise: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_of_a_barred_standby_only_has_to_be_present() {
        let name = || "server".to_owned();
        let record = Record {
            lease: 20,
            can_withdraw: true,
            shows_presence: true,
        };
        let installed = Stored {
            guards: [(name(), record)].into(),
            ..Stored::default()
        };
        let held = Stored {
            leases: [(name(), "7".to_owned())].into(),
            ..installed.clone()
        };
        let barred = Stored {
            barred: Some(Bar::read("move-7/promote", 9)),
            ..installed.clone()
        };
        let present = Stored {
            present: [name()].into(),
            ..barred.clone()
        };
        let of_earlier_release = Record {
            shows_presence: false,
            ..record
        };
        let earlier = Stored {
            guards: [(name(), of_earlier_release)].into(),
            ..barred.clone()
        };

        // What is stored → whether a writer, and a standby, lacks its lease.
        let table = [
            (&Stored::default(), [false, false]),
            (&installed, [true, true]),
            (&held, [false, false]),
            (&barred, [true, true]),
            (&present, [true, false]),
            (&earlier, [true, false]),
        ];
        for (stored, lacks) in table {
            assert_eq!(
                [true, false].map(|writes| stored.lacks_lease(writes)),
                lacks,
                "{stored:?}"
            );
        }
    }
}
