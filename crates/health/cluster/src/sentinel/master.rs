//! The master that the Sentinels name, and which server that is.

use std::collections::BTreeMap;

use pointsman_config::Endpoint;

use crate::case::Case;
use crate::view::Answer;
use crate::{Facts, RedisFacts, Round, SentinelFacts};

/// The answer of a Redis server.
pub(super) type Server<'a> = Answer<'a, RedisFacts>;
/// The answer of a Sentinel.
pub(super) type Sentinel<'a> = Answer<'a, SentinelFacts>;

/// A master as Sentinels name it.
pub(super) struct NamedMaster<'a> {
    pub(super) run_id: &'a str,
    pub(super) address: &'a str,
    pub(super) epoch: u64,
    /// The positions of the Sentinels that name this master in this epoch.
    pub(super) supporters: Vec<usize>,
}

pub(super) fn is_sentinel(endpoint: &Endpoint) -> bool {
    matches!(endpoint, Endpoint::Redis(target) if target.sentinel)
}

/// The run ID of the master that most Sentinels of this round name.
pub(crate) fn master_run_id(round: &Round) -> Option<&str> {
    let sentinels: Vec<Sentinel<'_>> = round.answers(Facts::as_sentinel).collect();
    NamedMaster::with_most_votes(&sentinels).map(|master| master.run_id)
}

impl<'a> NamedMaster<'a> {
    /// The master that one Sentinel names, without any supporters.
    pub(super) fn in_report(facts: &'a SentinelFacts) -> Self {
        Self {
            run_id: &facts.run_id,
            address: &facts.master,
            epoch: facts.epoch,
            supporters: Vec::new(),
        }
    }

    /// The master that most Sentinels name. In a tie, the newest epoch wins. Sentinels that reach
    /// no majority, or consider the master down, do not count.
    pub(super) fn with_most_votes(sentinels: &[Sentinel<'a>]) -> Option<Self> {
        let mut candidates: BTreeMap<(u64, &str), Self> = BTreeMap::new();
        for &Answer { position, facts } in sentinels {
            if facts.reaches && !facts.down {
                let candidate = candidates
                    .entry((facts.epoch, &facts.master))
                    .or_insert(Self::in_report(facts));
                candidate.supporters.push(position);
            }
        }

        candidates
            .into_values()
            .max_by_key(|master| (master.supporters.len(), master.epoch))
    }

    /// The answer of this master, found by its run ID or else by its address.
    pub(super) fn find_among<'s>(
        &self,
        case: &Case<'_>,
        servers: &[Server<'s>],
    ) -> Option<Server<'s>> {
        if let Some(server) = servers
            .iter()
            .find(|server| server.facts.run_id == self.run_id)
        {
            return Some(*server);
        }

        let position = self.position(case)?;
        servers
            .iter()
            .copied()
            .find(|server| server.position == position)
    }

    /// Whether the master neither answers us nor refuses connections. It may then be writing where
    /// we cannot see it.
    pub(super) fn is_out_of_sight(&self, case: &Case<'_>, servers: &[Server<'_>]) -> bool {
        if self.find_among(case, servers).is_some() {
            return false;
        }

        self.position(case)
            .is_none_or(|position| !case.view(position).is_refused())
    }

    /// The position of the member that has the master's address.
    pub(super) fn position(&self, case: &Case<'_>) -> Option<usize> {
        case.group
            .members
            .iter()
            .position(|member| match &member.endpoint {
                Endpoint::Redis(target) => {
                    !target.sentinel && target.address.to_string() == self.address
                }
                _ => false,
            })
    }
}
