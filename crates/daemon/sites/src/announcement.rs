//! A site's advice to BGP speakers, which is part of its report.

use serde::{Deserialize, Serialize};

/// What a BGP speaker should do with this site's route.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Advice {
    /// Announce the route.
    Announce,
    /// Announce the route so that routers prefer any other site.
    LastResort,
    /// Do not announce the route.
    Withdraw,
}

impl Advice {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Announce, Self::LastResort, Self::Withdraw];

    /// As written in JSON and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Announce => "announce",
            Self::LastResort => "last_resort",
            Self::Withdraw => "withdraw",
        }
    }
}

/// The cause of an [`Advice`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AdviceCause {
    /// Nothing is wrong.
    Serving,
    /// The site has been fit to serve for less than `dns.announce_after`.
    Settling,
    /// The site assumes that its own network has failed.
    Blind,
    /// The site cannot use the shared store.
    Alone,
    /// The site has no shared state, and answers some names with SERVFAIL.
    NoSharedState,
    /// The site is drained, but knows of no other site that is announced.
    DrainSuspended,
    /// The site is drained.
    Drained,
    /// A DNS socket does not answer the daemon's own query.
    SocketFails,
    /// The daemon was asked to stop.
    Stopping,
    /// DNS is not served.
    NotServing,
    /// A cause that only a later release knows.
    #[serde(other)]
    Other,
}

impl AdviceCause {
    /// What a BGP speaker should do.
    pub fn advice(self) -> Advice {
        match self {
            Self::Serving => Advice::Announce,
            Self::Settling
            | Self::Blind
            | Self::Alone
            | Self::NoSharedState
            | Self::DrainSuspended => Advice::LastResort,
            Self::Drained | Self::SocketFails | Self::Stopping | Self::NotServing | Self::Other => {
                Advice::Withdraw
            }
        }
    }

    /// Whether a drained site can leave its queries to a site in this state. Two drained sites must
    /// not rely on each other, or both would withdraw and announce their routes in a loop.
    pub fn takes_queries(self) -> bool {
        self.advice() != Advice::Withdraw
            && !matches!(self, Self::DrainSuspended | Self::NoSharedState)
    }

    /// The state, as words that follow a site's name.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Serving => "serves DNS",
            Self::Settling => "is a last resort until `dns.announce_after` has passed",
            Self::Blind => "is blind",
            Self::Alone => "cannot use the shared store",
            Self::NoSharedState => "has no shared state",
            Self::DrainSuspended => "is drained, but announced as a last resort",
            Self::Drained => "is drained",
            Self::SocketFails => "does not answer its own DNS query",
            Self::Stopping => "is stopping",
            Self::NotServing => "does not serve DNS",
            Self::Other => "is in a state that this release does not know",
        }
    }

    /// Whether operators should see this state, and no other field of a site's status shows it.
    pub fn is_notable(self) -> bool {
        matches!(
            self,
            Self::DrainSuspended | Self::Drained | Self::SocketFails | Self::Stopping
        )
    }
}
