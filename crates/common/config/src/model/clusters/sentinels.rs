//! The Sentinels that a workflow stops and starts when it moves a Redis or Valkey primary.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RedisLogin;
use crate::model::HostPort;

/// One group of Sentinels per region. Only the group in the writer's region monitors.
///
/// A Sentinel forgets all settings of a master that it stops monitoring, and never reveals its
/// password, so the configuration holds them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RedisSentinels {
    /// The name that the Sentinels have for the primary.
    pub master: String,
    /// Pointsman's login at the Sentinels.
    pub login: RedisLogin,
    /// The groups, by region.
    pub groups: BTreeMap<String, SentinelGroup>,
}

/// The Sentinels of one region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SentinelGroup {
    /// Their addresses.
    pub addresses: Vec<HostPort>,
    /// Their login at the region's servers. It has a password, and works in no other region.
    pub auth: RedisLogin,
    /// How they monitor.
    pub options: SentinelOptions,
}

/// The settings with which a Sentinel monitors a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SentinelOptions {
    /// How many Sentinels must agree that the primary is down.
    pub quorum: u32,
    /// `down-after-milliseconds`.
    pub down_after: Duration,
    /// `failover-timeout`.
    pub failover_timeout: Duration,
    /// `parallel-syncs`.
    pub parallel_syncs: u32,
}

impl SentinelOptions {
    /// Sentinel's names of the settings, with their values.
    pub fn settings(self) -> [(&'static str, String); 4] {
        [
            ("quorum", self.quorum.to_string()),
            (
                "down-after-milliseconds",
                self.down_after.as_millis().to_string(),
            ),
            (
                "failover-timeout",
                self.failover_timeout.as_millis().to_string(),
            ),
            ("parallel-syncs", self.parallel_syncs.to_string()),
        ]
    }
}
