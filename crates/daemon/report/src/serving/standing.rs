//! The answer to a poller.

use serde::Serialize;

/// Whether a region or an address gets clients, and what should become of its open connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It gets clients.
    Serving,
    /// It gets no new clients, and may keep its connections: it is a standby, is drained, or waits
    /// for failback.
    Idle,
    /// It should have no connections: it has failed or is quarantined, or a workflow has the
    /// service elsewhere.
    Down,
    /// This site cannot know.
    Unknown,
}

/// The state of a region or an address, with its share.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
pub struct Standing {
    /// Whether it gets clients.
    pub state: State,
    /// The fraction of DNS answers that lead to it. It is above 0 exactly while it serves.
    pub share: f64,
    /// The share as a whole percentage, for a proxy that has no finer weights.
    #[serde(skip)]
    pub percent: u32,
    /// It serves only because no region is fit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub all_down: bool,
}

impl Standing {
    /// The standing of something that gets no clients.
    pub const fn without_clients(state: State) -> Self {
        Self {
            state,
            share: 0.0,
            percent: 0,
            all_down: false,
        }
    }
}
