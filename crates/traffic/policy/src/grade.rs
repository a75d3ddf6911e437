//! Ranks the regions of a service. Policies, the floor and `all_down` work from this grade, so a
//! new kind of evidence belongs here, and not in a correction of their result.

use serde::{Deserialize, Serialize};

/// How good a region is for the clients of a service. The best grade sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Grade {
    /// It is a member of the service, and nothing speaks against it.
    InService,
    /// It is healthy again, and waits for its failback.
    Waiting,
    /// It has recovered only as far as degraded.
    Degraded,
    /// It is a member, but is ready only by memory.
    Remembered,
    /// It is ready only by memory, and has been out of service since. Its cluster may have been
    /// rebuilt.
    Unconfirmed,
    /// It passes its checks, but the service has no ready endpoint there.
    Unready,
    /// It works, but its pool has too few IPv6 addresses.
    Ipv4Only,
    /// It was fit until a partition hid it from this site, whose own region is broken.
    Silent,
    /// It works, but its pool is below its minimum.
    Short,
    /// It works, but its pool has no IPv4 address left.
    Ipv6Only,
    /// It fails only because its application replies with errors.
    Erroring,
    /// It fails in another way.
    Dead,
    /// It is drained or quarantined.
    Excluded,
}

/// Whether a service can take clients in a region, apart from the results of checks.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointReadiness {
    /// It has a ready endpoint, or does not report endpoints.
    #[default]
    Ready,
    /// It was ready when its cluster last reported on it.
    Remembered,
    /// It has no ready endpoint.
    Unready,
}

impl Grade {
    /// Whether a policy may choose a region of this grade without the floor.
    pub fn passes(self) -> bool {
        self < Self::Short
    }

    /// Its name in `explain`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::InService => "in_service",
            Self::Waiting => "waiting",
            Self::Degraded => "degraded",
            Self::Remembered => "remembered",
            Self::Unconfirmed => "unconfirmed",
            Self::Unready => "unready",
            Self::Ipv4Only => "ipv4_only",
            Self::Silent => "silent",
            Self::Short => "short",
            Self::Ipv6Only => "ipv6_only",
            Self::Erroring => "erroring",
            Self::Dead => "dead",
            Self::Excluded => "excluded",
        }
    }
}
