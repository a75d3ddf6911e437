//! Statistics of the raft library that Consul and Nomad share.

use pointsman_cluster::RaftFacts;
use serde::Deserialize;

/// Servers of a raft configuration that are read.
const SERVERS_MAX: usize = 64;

/// The `raft` section of an agent's statistics. Its numbers are written as strings.
#[derive(Deserialize, Debug)]
pub(super) struct RaftStats {
    state: String,
    term: String,
    commit_index: String,
    applied_index: String,
    last_contact: String,
    /// In the form `[{Suffrage:Voter ID:… Address:10.0.0.1:8300} {…}]`.
    latest_configuration: String,
}

impl RaftStats {
    /// The address under which raft knows the server with this id.
    pub(super) fn address_of(&self, id: &str) -> Option<&str> {
        servers(&self.latest_configuration)
            .find(|server| server.id == id)
            .map(|server| server.address)
    }

    /// The facts of the server `member` with this id. An empty `leader` means that it knows of
    /// none. `None` if a number cannot be read.
    ///
    /// The index is the commit index, not the last one of the log: entries that a lost leader could
    /// not commit are discarded later.
    pub(super) fn facts(
        self,
        cluster: String,
        member: String,
        id: &str,
        leader: String,
    ) -> Option<RaftFacts> {
        let own = servers(&self.latest_configuration).find(|server| server.id == id);
        let learner = own.is_some_and(|own| !own.votes());

        // Autopilot removes dead servers from the configuration, so two of originally five may end
        // up as a full quorum.
        let voters = servers(&self.latest_configuration).filter(Server::votes);
        let electorate = voters.map(|server| server.address.to_owned()).collect();

        // A leader names itself, by the address that raft knows.
        let leader = Some(leader).filter(|leader| !leader.is_empty());
        let mut errors = Vec::new();
        if leader.is_none() {
            errors.push(format!(
                "{}; last heard of a leader {} ago",
                self.state, self.last_contact
            ));
        }

        Some(RaftFacts {
            cluster,
            member,
            leader,
            term: self.term.parse().ok()?,
            index: self.commit_index.parse().ok()?,
            applied: self.applied_index.parse().ok()?,
            learner,
            electorate,
            errors,
            ..RaftFacts::default()
        })
    }
}

/// A server of a raft configuration.
struct Server<'a> {
    suffrage: &'a str,
    id: &'a str,
    address: &'a str,
}

impl Server<'_> {
    fn votes(&self) -> bool {
        self.suffrage == "Voter"
    }
}

/// Parses the servers of a raft configuration in the format that Go prints.
fn servers(text: &str) -> impl Iterator<Item = Server<'_>> {
    text.trim_matches(['[', ']'])
        .split('{')
        .take(SERVERS_MAX)
        .filter_map(|server| {
            let mut words = server.split('}').next()?.split_whitespace();
            Some(Server {
                suffrage: words.next()?.strip_prefix("Suffrage:")?,
                id: words.next()?.strip_prefix("ID:")?,
                address: words.next()?.strip_prefix("Address:")?,
            })
        })
}
