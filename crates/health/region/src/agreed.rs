//! A region's health as the sites agree on it.

use pointsman_base::Health;

use crate::{Known, RegionState, Why};

/// The health that decides whether triggers start and executions end.
///
/// This is a separate type, so that one site's own [`RegionState`] cannot be passed by accident. A
/// site also counts its own flips separately from the agreed ones, so their generations and
/// episodes must never be compared.
#[derive(Clone, Copy, Debug)]
pub struct Agreed<'a> {
    state: &'a RegionState,
    wavers: bool,
}

impl<'a> Agreed<'a> {
    /// The result of the sites' votes. It never [wavers](Self::wavers), because a site whose newest
    /// results contradict its known health does not vote.
    pub fn by_vote(state: &'a RegionState) -> Self {
        Self {
            state,
            wavers: false,
        }
    }

    /// The view of a site that shares no store with other sites. `wavers` says that the site's
    /// newest results contradict the known health.
    pub fn by_only_site(state: &'a RegionState, wavers: bool) -> Self {
        Self { state, wavers }
    }

    /// The last known health and its history.
    pub fn known(self) -> Option<&'a Known> {
        self.state.known()
    }

    /// The last known health; `Unknown` if there is none.
    pub fn last_health(self) -> Health {
        self.state.known_health().unwrap_or(Health::Unknown)
    }

    /// The reason for the present health.
    pub fn why(self) -> Why {
        self.state.why()
    }

    /// Whether this process has established the health at some time, and has not only read it from
    /// a store.
    pub fn was_measured(self) -> bool {
        self.state.measured()
    }

    /// Whether the last known health is still being measured.
    pub fn is_current(self) -> bool {
        self.state.measured() && self.state.unknown_since().is_none()
    }

    /// Whether the newest results contradict the known health.
    pub fn wavers(self) -> bool {
        self.wavers
    }
}
