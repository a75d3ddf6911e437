//! What etcd stores about the guards of a region.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_etcd_protocol::below;
use pointsman_etcd_protocol::messages::{Operation, Pair, Range, Transaction};
use pointsman_stored_state::guards::{
    FORCED, ForcedPrimary, GuardPosition, GuardReport, LEASES, POSITIONS, RECORDS, REPORTS,
    STAND_DOWN, STOOD_DOWN, UNVERIFIED,
};
use serde::{Deserialize, Serialize};

/// Follows a region's prefix in the key that the guard of a barred server keeps.
pub(crate) const PRESENT: &str = "present/";
/// Follows a region's prefix in the key by which a guard confirms that its server accepts no writes
/// and will accept none. The value is the revision of the bar.
pub(crate) const STOPPED: &str = "stopped/";
pub use pointsman_stored_state::guards::{ALLOWED, BARRED};
/// Follows a region's prefix in the key that holds a [`Voided`]. Guards do not use it.
pub const VOIDED: &str = "voided";

/// The kinds of keys that guards write. Their role in etcd allows no others, and a site of an earlier
/// release may have made that role, so a guard must be able to work without a kind that is added.
pub(crate) const OWN_KINDS: [&str; 9] = [
    RECORDS, LEASES, REPORTS, UNVERIFIED, POSITIONS, STOOD_DOWN, FORCED, PRESENT, STOPPED,
];

/// How long `--forget` lets a writer start although the sites do not vouch for etcd. The permission
/// must end soon, because a snapshot could bring it back.
pub const ALLOWED_FOR: Duration = Duration::from_secs(30);

/// What the guards of the region with this prefix write, in this release and in all earlier ones.
/// The other keys below that prefix, such as the bar, are written by the sites and by `--forget`.
pub fn keys_of_guards(prefix: &str) -> Vec<Range> {
    Vec::from(OWN_KINDS.map(|kind| below(&format!("{prefix}{kind}"))))
}

/// Deletes the record of one guard in the region with this prefix. A bar stays.
pub fn unregistering(prefix: &str, name: &str) -> Transaction {
    Transaction::of([Operation::Delete(Range::key(format!(
        "{prefix}{RECORDS}{name}"
    )))])
}

/// The transaction of `--forget`, for the region with this prefix. `lease` lasts [`ALLOWED_FOR`].
pub fn forgetting(prefix: &str, lease: i64) -> Transaction {
    Transaction::of([
        Operation::Delete(below(&format!("{prefix}{RECORDS}"))),
        Operation::Delete(below(&format!("{prefix}{UNVERIFIED}"))),
        Operation::Delete(below(&format!("{prefix}{STOOD_DOWN}"))),
        Operation::Delete(below(&format!("{prefix}{POSITIONS}"))),
        Operation::Delete(below(&format!("{prefix}{FORCED}"))),
        Operation::Delete(Range::key(format!("{prefix}{BARRED}"))),
        Operation::put(format!("{prefix}{ALLOWED}"), String::new(), lease),
    ])
}

/// A guard's registration, which exists for as long as the guard vouches for its server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardRecord {
    /// Length of its lease, in seconds.
    pub lease: u64,
    /// It can be stopped without stopping the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub can_withdraw: bool,
    /// It keeps a key below `present/` while its region is barred. Guards of earlier releases do
    /// not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shows_presence: bool,
    /// It publishes its server's position, and so reports a promotion. Guards of earlier releases do
    /// not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub publishes_position: bool,
    /// It follows the leader's order to stand down. Guards of earlier releases do not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub can_stand_down: bool,
    /// Its role in etcd does not let it read the record of the writer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_record_denied: bool,
    /// Guards of earlier releases store none of this.
    #[serde(flatten)]
    pub setup: GuardSetup,
}

/// How a guard is set up. No decision of the guard or of a promotion depends on it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GuardSetup {
    /// The sites in the guard's configuration. If the guard asks sites, it asks all of these.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<String>,
    /// When its certificate for etcd expires, if people must renew it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_ends: Option<Timestamp>,
}

/// What is stored about the guards of a cluster in a region.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredGuards {
    /// The guards that are installed there, by name.
    pub guards: BTreeMap<String, GuardRecord>,
    /// The guards whose lease has not ended, each with the number of the lease.
    pub leases: BTreeMap<String, String>,
    /// The guards that have reached etcd recently while the region was barred.
    pub present: BTreeSet<String>,
    /// The guards that do not vouch for their server, each with the reason.
    pub unverified: BTreeMap<String, String>,
    /// The guards that have stood down, each with the reason.
    pub stood_down: BTreeMap<String, String>,
    /// The guards whose servers an operator has forced to be the writer.
    pub forced: BTreeMap<String, ForcedPrimary>,
    /// The text of the leader's order to stand down, which may be void.
    pub stand_down: Option<String>,
    /// What the guards report about their servers.
    pub reports: BTreeMap<String, StoredReport>,
    /// The positions of the servers that are primaries, or were when their guards last reported.
    pub positions: BTreeMap<String, StoredPosition>,
    /// The guards that have confirmed a stop, each with the revision of the bar.
    pub stopped: BTreeMap<String, i64>,
    /// Set if no server there may be the writer.
    pub barred: Option<Bar>,
    /// An operator has just allowed a writer there, whatever has happened to the store.
    pub allowed: bool,
    /// Set if a failover away from the region has stopped after an interrupted attempt.
    pub voided: Option<Voided>,
}

/// Forbids the earlier attempts of a stage to write their bars.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Voided {
    /// The execution and the stage.
    pub by: String,
    /// The first attempt that may still write a bar.
    pub attempt: u32,
    /// The revision at which the key was written.
    pub revision: i64,
}

impl Voided {
    /// The value of the key.
    pub fn text(by: &str, attempt: u32) -> String {
        format!("{attempt} {by}")
    }

    /// A value that cannot be read forbids nothing.
    fn read(text: &str, revision: i64) -> Self {
        let (attempt, by) = text.split_once(' ').unwrap_or_default();
        Self {
            by: by.to_owned(),
            attempt: attempt.parse().unwrap_or_default(),
            revision,
        }
    }
}

/// A guard's report, as etcd has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredReport {
    /// The report.
    pub report: GuardReport,
    /// The revision at which it was written.
    pub revision: i64,
    /// The lease with which it ends.
    pub lease: i64,
}

/// A guard's position, as etcd has it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredPosition {
    /// The position.
    pub position: GuardPosition,
    /// The revision at which it was written.
    pub revision: i64,
}

/// Forbids a region to have the writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bar {
    /// The execution and the stage that moved the writer to another region.
    pub by: String,
    /// The bar was written after a rollback of etcd, when it was unknown whether the cluster has
    /// guards.
    pub rebuilt: bool,
    /// The revision at which it was written.
    pub revision: i64,
}

impl Bar {
    /// Ends the value of a rebuilt bar. The value is plain text, because guards of earlier releases
    /// print it.
    const REBUILT: &str = " (rebuilt)";

    /// Parses the value of the key [`BARRED`].
    pub fn read(text: &str, revision: i64) -> Self {
        let by = text.strip_suffix(Self::REBUILT);
        Self {
            by: by.unwrap_or(text).to_owned(),
            rebuilt: by.is_some(),
            revision,
        }
    }

    /// The value of a rebuilt bar.
    pub fn rebuilt_text(by: &str) -> String {
        format!("{by}{}", Self::REBUILT)
    }
}

impl StoredGuards {
    /// Collects the keys below a region's prefix, and ignores all others.
    pub fn read<'a>(pairs: impl IntoIterator<Item = &'a Pair>, below: &str) -> Self {
        let mut stored = Self::default();
        for pair in pairs {
            let Some((key, text)) = pair.texts() else {
                continue;
            };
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
            } else if let Some(name) = key.strip_prefix(STOOD_DOWN) {
                stored.stood_down.insert(name.to_owned(), text.to_owned());
            } else if let Some(name) = key.strip_prefix(FORCED)
                && let Ok(order) = serde_json::from_str(text)
            {
                stored.forced.insert(name.to_owned(), order);
            } else if let Some(name) = key.strip_prefix(REPORTS) {
                let report = StoredReport {
                    report: serde_json::from_str(text).unwrap_or_default(),
                    revision: pair.revision,
                    lease: pair.lease,
                };
                stored.reports.insert(name.to_owned(), report);
            } else if let Some(name) = key.strip_prefix(POSITIONS) {
                let position = StoredPosition {
                    position: serde_json::from_str(text).unwrap_or_default(),
                    revision: pair.revision,
                };
                stored.positions.insert(name.to_owned(), position);
            } else if let Some(name) = key.strip_prefix(STOPPED)
                && let Ok(revision) = text.parse()
            {
                stored.stopped.insert(name.to_owned(), revision);
            } else if key == BARRED {
                stored.barred = Some(Bar::read(text, pair.revision));
            } else if key == STAND_DOWN {
                stored.stand_down = Some(text.to_owned());
            } else if key == ALLOWED {
                stored.allowed = true;
            } else if key == VOIDED {
                stored.voided = Some(Voided::read(text, pair.revision));
            }
        }

        stored
    }

    /// Whether guards are installed, and none has the lease that it should have. The guard of a
    /// standby that may not become the writer only has to be present.
    pub fn lacks_lease(&self, writes: bool) -> bool {
        if self.guards.is_empty() || !self.leases.is_empty() {
            return false;
        }
        if writes {
            return true;
        }

        // A guard that is still present after the removal of its bar is about to take a lease.
        let would_show = |guard: &GuardRecord| self.barred.is_none() || guard.shows_presence;
        self.present.is_empty() && self.guards.values().all(would_show)
    }

    /// Why a guard has stood down. One that was downgraded since may have left its key.
    pub fn why_stood_down(&self) -> Option<&str> {
        let mut notes = self.stood_down.iter();
        let (_, why) = notes.find(|(name, _)| !self.guards.contains_key(*name))?;
        Some(why)
    }

    /// Whether every guard has confirmed its server's stop for the bar with this revision.
    pub fn confirm_stop(&self, bar: i64) -> bool {
        let has_confirmed = |name| self.stopped.get(name) == Some(&bar);
        !self.guards.is_empty() && self.guards.keys().all(has_confirmed)
    }

    /// The positions that vouching guards keep up to date. A guard that was removed or downgraded
    /// may have left its key.
    pub fn current_positions(&self) -> impl Iterator<Item = &GuardPosition> {
        let publishing = self.guards.iter().filter(|(_, it)| it.publishes_position);
        publishing.filter_map(|(name, _)| Some(&self.positions.get(name)?.position))
    }

    /// Whether every guard has lost its lease, or reports that its server is no running primary.
    pub fn rule_out_primary(&self) -> bool {
        self.leases.keys().all(|name| {
            let stored = self.reports.get(name);
            stored.is_some_and(|it| it.report.rules_out_primary())
        })
    }

    /// The longest lease.
    pub fn longest(&self) -> Duration {
        Duration::from_secs(
            self.guards
                .values()
                .map(|guard| guard.lease)
                .max()
                .unwrap_or_default(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_of_a_barred_standby_only_has_to_be_present() {
        let name = || "server".to_owned();
        let record = GuardRecord {
            publishes_position: false,
            can_stand_down: false,
            is_record_denied: false,
            lease: 20,
            can_withdraw: true,
            shows_presence: true,
            setup: GuardSetup::default(),
        };
        let installed = StoredGuards {
            guards: [(name(), record.clone())].into(),
            ..StoredGuards::default()
        };
        let held = StoredGuards {
            leases: [(name(), "7".to_owned())].into(),
            ..installed.clone()
        };
        let barred = StoredGuards {
            barred: Some(Bar::read("move-7/promote", 9)),
            ..installed.clone()
        };
        let present = StoredGuards {
            present: [name()].into(),
            ..barred.clone()
        };
        let just_lifted = StoredGuards {
            barred: None,
            ..present.clone()
        };
        let of_earlier_release = GuardRecord {
            shows_presence: false,
            ..record
        };
        let earlier = StoredGuards {
            guards: [(name(), of_earlier_release)].into(),
            ..barred.clone()
        };

        // What is stored → whether a writer, and a standby, lacks its lease.
        let table = [
            (&StoredGuards::default(), [false, false]),
            (&installed, [true, true]),
            (&held, [false, false]),
            (&barred, [true, true]),
            (&present, [true, false]),
            (&just_lifted, [true, false]),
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
