//! The record that names the writer of a database.
//!
//! A site of an earlier release moves a writer without changing its record. Each record therefore
//! belongs to a *series*, whose number every leader that maintains the records repeats in the key
//! `head`. An earlier release drops that number with its first write, and so does the restore of a
//! site's copy. All records are void from then on, and the next leader begins a new series.

use pointsman_base::{Timestamp, Token};
use serde::{Deserialize, Serialize};

/// Prefix of the records' keys; the cluster's name follows. A guard may write only below
/// `guards/`.
pub const WRITERS: &str = "writers/";

/// Names the only server of a database that may start as a primary, or be reopened.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WriterRecord {
    /// The series in which it was written.
    pub series: u64,
    /// The writer's region.
    pub region: String,
    /// The writer's configured address; `None` if its region has only one server, or if Patroni
    /// chooses among them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The token of the last attempt that has written the record. Older attempts may not change it.
    #[serde(default)]
    pub token: Token,
    /// The address of a writer that a promotion by hand has replaced, until the journal has the
    /// obligation to fence it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfenced: Option<String>,
}

/// A change of a record that the leader site has decided on, outside any workflow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordChange {
    /// The database.
    pub cluster: String,
    /// The current series.
    pub series: u64,
    /// The record on which the decision is based.
    pub from: Option<WriterRecord>,
    /// `None` deletes the record.
    pub to: Option<WriterRecord>,
    /// The region of a writer that a promotion by hand has replaced.
    pub barred: Option<String>,
    /// The operator's order that the change applies.
    pub forced: Option<ForcedPrimary>,
}

/// The part of the key `head` that names the current series.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct RecordSeries {
    /// `None` if the last leader does not maintain the records.
    #[serde(rename = "writers", default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
}

impl RecordSeries {
    /// The series that this value of the key `head` names.
    pub fn of_head(text: &str) -> Option<u64> {
        serde_json::from_str::<Self>(text).ok()?.number
    }
}

impl WriterRecord {
    /// The key of a cluster's record. `prefix`: that of the installation.
    pub fn key(prefix: &str, cluster: &str) -> String {
        format!("{prefix}{WRITERS}{cluster}")
    }

    /// Parses a record; `None` if it is unreadable, or belongs to another series.
    pub fn read(text: &str, series: u64) -> Option<Self> {
        let record: Self = serde_json::from_str(text).ok()?;
        (record.series == series).then_some(record)
    }

    /// Whether the record names a server. `address`: `None` if it may be any in its region.
    pub fn names(&self, region: &str, address: Option<&str>) -> bool {
        let is_other_server = match (&self.server, address) {
            (Some(recorded), Some(address)) => recorded != address,
            _ => false,
        };
        self.region == region && !is_other_server
    }

    /// What to call the writer in messages.
    pub fn name(&self) -> String {
        match &self.server {
            Some(server) => format!("{} ({server})", self.region),
            None => self.region.clone(),
        }
    }
}

/// Follows a region's prefix in the key of a [`ForcedPrimary`]; the guard's name follows.
pub const FORCED: &str = "forced/";

/// The order of `pointsman guard --force-primary`. The server's host keeps it in a file, and the
/// guard copies it to etcd as soon as it can.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ForcedPrimary {
    /// When it was given.
    pub at: Timestamp,
    /// The operator's reason.
    pub reason: String,
    /// The last record that the guard had read; `None` if it has read none since the host's boot.
    #[serde(default)]
    pub overrides: Option<WriterRecord>,
}

impl ForcedPrimary {
    /// Whether the sites have written this record without the operator knowing of it.
    pub fn is_outdated_by(&self, record: &WriterRecord) -> bool {
        self.overrides.as_ref().is_some_and(|known| {
            // A leader removes this field on its own, which moves nothing.
            let without_note = |record: &WriterRecord| WriterRecord {
                unfenced: None,
                ..record.clone()
            };
            without_note(known) != without_note(record)
        })
    }
}
