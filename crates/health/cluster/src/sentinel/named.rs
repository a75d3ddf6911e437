//! The master that the Sentinels name, and which server that is.

use std::collections::BTreeMap;

use pointsman_config::Endpoint;

use crate::case::Case;
use crate::{Facts, NodeView, RedisFacts, Round, SentinelFacts};

pub(super) type Server<'a> = (usize, &'a RedisFacts);
pub(super) type Sentinel<'a> = (usize, &'a SentinelFacts);

/// A master as Sentinels name it, and the positions of those Sentinels.
pub(super) struct Named<'a> {
    pub(super) run_id: &'a str,
    pub(super) address: &'a str,
    pub(super) epoch: u64,
    pub(super) by: Vec<usize>,
}

pub(super) fn is_sentinel(endpoint: &Endpoint) -> bool {
    matches!(endpoint, Endpoint::Redis(target) if target.sentinel)
}

/// Run id of the master that most Sentinels of this round name.
pub(crate) fn master_named(round: &Round) -> Option<&str> {
    let views = round.views.iter().enumerate();
    let sentinels = views.filter_map(|(position, view)| match view {
        NodeView::Answered(Facts::Sentinel(facts)) => Some((position, facts)),
        _ => None,
    });
    Named::by_most(&sentinels.collect::<Vec<_>>()).map(|named| named.run_id)
}

impl<'a> Named<'a> {
    /// The master that most Sentinels name; of equally many the one of the newest epoch. Sentinels
    /// that reach no majority, or consider the master down, do not count.
    pub(super) fn by_most(sentinels: &[Sentinel<'a>]) -> Option<Self> {
        let mut choices: BTreeMap<(u64, &str), Self> = BTreeMap::new();
        for (position, facts) in sentinels
            .iter()
            .filter(|(_, facts)| facts.reaches && !facts.down)
        {
            let SentinelFacts {
                run_id,
                master,
                epoch,
                ..
            } = *facts;
            let choice = choices.entry((*epoch, master)).or_insert(Self {
                run_id,
                address: master,
                epoch: *epoch,
                by: Vec::new(),
            });
            choice.by.push(*position);
        }

        choices
            .into_values()
            .max_by_key(|named| (named.by.len(), named.epoch))
    }

    /// The server that is meant: by its run id, or else by its address.
    pub(super) fn server<'s>(&self, case: &Case<'_>, servers: &[Server<'s>]) -> Option<Server<'s>> {
        let by_id = servers
            .iter()
            .find(|(_, facts)| facts.run_id == self.run_id);
        let by_address = || {
            let position = self.position(case)?;
            let answered = matches!(case.round.views[position], NodeView::Answered(_));
            servers
                .iter()
                .find(|(server, _)| answered && *server == position)
        };

        by_id.or_else(by_address).copied()
    }

    /// The master that this Sentinel still hears, though the Sentinel may reach no majority.
    pub(super) fn heard_by((position, facts): &Sentinel<'a>) -> Option<Self> {
        let SentinelFacts {
            run_id,
            master,
            epoch,
            down,
            ..
        } = *facts;
        (!down).then(|| Self {
            run_id,
            address: master,
            epoch: *epoch,
            by: vec![*position],
        })
    }

    /// Whether the master neither answers us nor refuses connections: it may be writing where we
    /// cannot see it.
    pub(super) fn is_out_of_sight(&self, case: &Case<'_>, servers: &[Server<'_>]) -> bool {
        let refuses = |position: usize| matches!(case.round.views[position], NodeView::Refused(_));
        self.server(case, servers).is_none() && !self.position(case).is_some_and(refuses)
    }

    /// Position of the member that has the named address.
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
