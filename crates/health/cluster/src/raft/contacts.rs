//! Finds followers that keep naming a leader although they no longer receive its messages.
//!
//! If two NATS servers (version 2.9) are cut off from three, one of the two may name the old leader
//! for minutes: whenever the other asks for its vote, its election timeout restarts. A live leader
//! sends a message every second. So if a follower reports how many messages have come from each
//! server, and the count for its leader stays the same, it counts as following no leader.
//!
//! There are two exceptions, in which the follower is believed. One is that messages from its
//! leader were never counted. The other is that a new server has connected since the leader's last
//! message, because that may be the leader itself after a restart that we did not see.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;

use crate::{RaftFacts, Round};

/// A follower that has had no message from its leader for this long has lost that leader.
const QUIET_MAX: Duration = Duration::from_secs(5);

/// When each follower last received a message from its leader.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ContactHistory {
    /// The [`RaftFacts::server`] of each member, by the member's name.
    servers: BTreeMap<String, String>,
    /// The last contact of each follower with its leader, by the follower's name.
    contacts: BTreeMap<String, LastContact>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct LastContact {
    leader_server: String,
    /// The number of messages that the follower had received from that server.
    messages: u64,
    /// When `messages` last changed.
    at: Mono,
    /// The servers that the follower was connected to at that time.
    connected: BTreeSet<String>,
}

impl ContactHistory {
    /// Records a round. Returns a copy in which the followers that have lost their leader name no
    /// leader, or `None` if there are no such followers.
    pub(super) fn clear_silent_leaders(&mut self, round: &Round, now: Mono) -> Option<Round> {
        self.record(round, now);
        if !reports_with_server(round).any(|facts| self.has_lost_leader(facts, now)) {
            return None;
        }

        let mut corrected = round.clone();
        for facts in corrected.raft_facts_mut() {
            if self.has_lost_leader(facts, now) {
                facts.leader = None;
            }
        }

        Some(corrected)
    }

    fn record(&mut self, round: &Round, now: Mono) {
        for facts in reports_with_server(round) {
            self.servers
                .insert(facts.member.clone(), facts.server.clone());
        }

        let mut previous_contacts = std::mem::take(&mut self.contacts);
        for facts in reports_with_server(round) {
            let previous = previous_contacts.remove(&facts.member);
            if let Some(contact) = self.last_contact(facts, previous, now) {
                self.contacts.insert(facts.member.clone(), contact);
            }
        }
    }

    /// The last contact of a follower with the leader that it names; `None` if messages from that
    /// leader were never counted.
    fn last_contact(
        &self,
        follower: &RaftFacts,
        previous: Option<LastContact>,
        now: Mono,
    ) -> Option<LastContact> {
        let leader_server = self.servers.get(follower.leader.as_ref()?)?;
        let previous = previous.filter(|contact| contact.leader_server == *leader_server);

        // The follower may have dropped the connection to the leader, and the count with it.
        let Some(&messages) = follower.messages_received.get(leader_server) else {
            return previous;
        };
        if previous
            .as_ref()
            .is_some_and(|contact| contact.messages == messages)
        {
            return previous;
        }

        Some(LastContact {
            leader_server: leader_server.clone(),
            messages,
            at: now,
            connected: follower.messages_received.keys().cloned().collect(),
        })
    }

    /// Whether a follower has had no message from its leader for longer than [`QUIET_MAX`].
    fn has_lost_leader(&self, follower: &RaftFacts, now: Mono) -> bool {
        let Some(contact) = self.contacts.get(&follower.member) else {
            return false;
        };

        // A newly connected server may be the leader itself, after a restart that we did not see.
        let has_new_connection = follower
            .messages_received
            .keys()
            .any(|server| !contact.connected.contains(server));
        now.since(contact.at) > QUIET_MAX && !has_new_connection
    }
}

/// The reports of the members that name their server.
fn reports_with_server(round: &Round) -> impl Iterator<Item = &RaftFacts> {
    round.raft_facts().filter(|facts| !facts.server.is_empty())
}
