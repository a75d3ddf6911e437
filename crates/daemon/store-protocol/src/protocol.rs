//! What the daemon and its connection to the shared store exchange.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Keys and their new texts; `None` removes a key, or everything below it if it ends with a slash.
pub type Changes = Vec<(String, Option<String>)>;

/// Something that the connection to the store reports.
#[derive(Clone, PartialEq, Debug)]
pub enum SharedEvent {
    /// The store responds, and its whole content is being read.
    Reading,
    /// This site's lease has ended only seconds ago, as during an election of etcd. [`Self::Joined`]
    /// follows.
    Resuming,
    /// The store was reached. This is its whole content.
    Joined(BTreeMap<String, String>),
    /// Keys have changed since.
    Changed(Changes),
    /// This site is now the leader. All earlier changes have been reported.
    Elected {
        /// Higher than the epoch of any earlier leader.
        epoch: u64,
        /// The leader before was an earlier process of this site, which is certainly gone.
        resumed: bool,
    },
    /// This site is no longer the leader, and the store refuses its leader writes.
    Deposed(String),
    /// Why the last write is delayed; `None` clears the error.
    Trouble(Option<String>),
    /// The store cannot be reached.
    Away(String),
    /// How much space the store uses.
    Usage(StoreUsage),
    /// The store refuses writes because it has reached its quota. That holds until the next
    /// [`Self::Usage`].
    Full,
}

/// How much space etcd uses, for all of its clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoreUsage {
    /// Size of its database.
    pub bytes: u64,
    /// The size at which it refuses writes. Releases before 3.6 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<u64>,
    /// Whether its history has ever been compacted.
    pub compacted: bool,
}

impl StoreUsage {
    /// The quota, or etcd's default of 2 GiB if it is not known.
    pub fn quota_or_default(&self) -> u64 {
        self.quota.unwrap_or(2 << 30)
    }

    /// Whether three quarters of that quota are used.
    pub fn is_nearly_full(&self) -> bool {
        self.bytes >= self.quota_or_default() / 4 * 3
    }
}

/// A write that only the leader may make. It is applied as a whole or not at all.
#[derive(Clone, PartialEq, Debug)]
pub struct LeaderWrite {
    /// The epoch of [`SharedEvent::Elected`].
    pub term: u64,
    /// The changes, among them one of `head`.
    pub changes: Changes,
}

/// What the connection to the store must do.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SharedWork {
    /// The leader's next write. It ends with [`SharedEvent::Deposed`], or with
    /// [`SharedEvent::Changed`] for its head.
    pub write: Option<LeaderWrite>,
    /// Keys of this site's own.
    pub own: Changes,
    /// Whether this site wants to lead.
    pub stands: bool,
}

/// The leader site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leader {
    /// Its name.
    pub site: String,
    /// Identifies its state directory, which only one process uses at a time.
    pub instance: String,
}

/// How far the leader has written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Head {
    /// Epoch of the leader.
    pub epoch: u64,
    /// Number of the leader's write.
    pub write: u64,
    /// The index of the journal's next record.
    pub next: u64,
}
