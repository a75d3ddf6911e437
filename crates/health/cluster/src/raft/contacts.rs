//! Followers that keep naming a leader from which nothing reaches them any more.
//!
//! If two NATS servers are cut off from three, one may name the old leader for minutes (2.9):
//! whenever the other asks for its vote, its election timeout restarts. A live leader sends
//! something every second. So if a follower reports how many messages have come from each other
//! server, and the count for its leader stands still, it counts as following no leader.
//!
//! The follower is believed if messages from its leader were never counted, or if a server has
//! connected that was not there when the leader was last heard: that may be the leader itself,
//! restarted where we do not see it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;

use crate::{Facts, NodeView, RaftFacts, Round};

/// A leader that is not heard for this long is out of reach.
const QUIET_MAX: Duration = Duration::from_secs(5);

/// When each follower last heard from its leader.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ContactHistory {
    /// By name of a member: the server that it runs on, as `heard` names it.
    servers: BTreeMap<String, String>,
    /// By follower: its last contact with its leader.
    heard: BTreeMap<String, LastContact>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct LastContact {
    server: String,
    messages: u64,
    at: Mono,
    /// Servers that the follower was connected to at that time.
    connected: BTreeSet<String>,
}

impl ContactHistory {
    /// The round in which followers that hear nothing of their leader name none; `None` if there
    /// are no such followers.
    pub(super) fn correct(&mut self, round: &Round, now: Mono) -> Option<Round> {
        let answered = || {
            round.views.iter().filter_map(|view| match view {
                NodeView::Answered(Facts::Raft(facts)) if !facts.server.is_empty() => Some(facts),
                _ => None,
            })
        };
        self.servers
            .extend(answered().map(|facts| (facts.member.clone(), facts.server.clone())));
        let mut before = std::mem::take(&mut self.heard);
        let heard = answered().filter_map(|facts| {
            let last = self.last_heard(facts, before.remove(&facts.member), now)?;
            Some((facts.member.clone(), last))
        });
        self.heard = heard.collect();

        let is_deaf = |facts: &RaftFacts| {
            self.heard.get(&facts.member).is_some_and(|last| {
                let newcomer = facts
                    .heard
                    .keys()
                    .any(|server| !last.connected.contains(server));
                now.since(last.at) > QUIET_MAX && !newcomer
            })
        };

        if !answered().any(is_deaf) {
            return None;
        }

        let mut round = round.clone();
        for view in &mut round.views {
            if let NodeView::Answered(Facts::Raft(facts)) = view
                && is_deaf(facts)
            {
                facts.leader = None;
            }
        }

        Some(round)
    }

    /// The last contact of a follower with the leader that it names; `None` if messages from it
    /// were never counted.
    fn last_heard(
        &self,
        facts: &RaftFacts,
        before: Option<LastContact>,
        now: Mono,
    ) -> Option<LastContact> {
        let server = self.servers.get(facts.leader.as_ref()?)?;
        let before = before.filter(|last| last.server == *server);
        match facts.heard.get(server) {
            Some(messages)
                if before
                    .as_ref()
                    .is_none_or(|last| last.messages != *messages) =>
            {
                Some(LastContact {
                    server: server.clone(),
                    messages: *messages,
                    at: now,
                    connected: facts.heard.keys().cloned().collect(),
                })
            }
            // The server may have dropped the connection, and its count with it.
            _ => before,
        }
    }
}
