//! How a region reports its load.

use std::ops::RangeInclusive;
use std::time::Duration;

use pointsman_base::SecretRef;
use url::Url;

use super::{Access, Schedule};

/// The load of a region, in the unit of its `capacity`. A region with load has a capacity above
/// zero.
#[derive(Clone, Debug)]
pub struct Load {
    /// Where the numbers come from.
    pub source: LoadSource,
    /// The load that the region should not exceed, as a fraction of its capacity: 0.1 to 1.
    pub target: f64,
    /// An older measurement is unknown load.
    pub stale_after: Duration,
}

impl Load {
    /// The accepted values of `stale_after`.
    pub const STALE_AFTER: RangeInclusive<Duration> =
        Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
}

/// Where the load of a region comes from.
#[derive(Clone, Debug)]
pub enum LoadSource {
    /// Pointsman queries a Prometheus server.
    Prometheus(Box<PrometheusLoad>),
    /// A reporter posts the load.
    Push {
        /// The token that a report must carry.
        token: SecretRef,
    },
}

impl LoadSource {
    /// The source's key in the configuration.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Prometheus(_) => "prometheus",
            Self::Push { .. } => "push",
        }
    }
}

/// A query whose only series is the load of a region.
#[derive(Clone, Debug)]
pub struct PrometheusLoad {
    /// The server's URL, with its path prefix if it has one.
    pub url: Url,
    /// The expression, in PromQL.
    pub query: String,
    /// How to connect and log in to the server.
    pub access: Access,
    /// When the server is queried, and from which address. Nothing counts `rise` and `fall`.
    pub schedule: Schedule,
}
