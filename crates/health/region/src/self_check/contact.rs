//! When this site last got a response from a region.

use pointsman_base::{GroupId, Mono, RegionId};

use super::SelfCheckState;
use super::target::ProbeSource;

/// The newest results of some targets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastContact {
    /// None of them responds any more.
    pub is_silent: bool,
    /// When one of them last responded, even by refusing a connection.
    pub last_response: Option<Mono>,
}

impl SelfCheckState {
    /// The contact with all targets of a region; `None` if none is probed directly.
    pub fn contact_with(&self, region: RegionId) -> Option<LastContact> {
        let id = self
            .targets
            .direct_domains
            .iter()
            .find(|id| self.targets.domains[**id].contains(&region))?;
        let domain = &self.domains[*id];

        Some(LastContact {
            is_silent: domain.dark_since.is_some(),
            last_response: domain.last_answer,
        })
    }

    /// The contact with the members of a group in a region; `None` if it has none there.
    pub fn contact_with_members(&self, group: GroupId, region: RegionId) -> Option<LastContact> {
        let state = self.states.get(&ProbeSource::Voters(group, region))?;
        Some(LastContact {
            is_silent: state.silent_voters.is_some(),
            last_response: state.last_answer,
        })
    }
}
