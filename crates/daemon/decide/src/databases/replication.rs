//! Determines from one round of probes which server is the writer, and which standbys follow it.

use pointsman_cluster::{DatabaseFacts, NodeView};
use pointsman_workflow::{DatabaseOp, NodeRole};

use crate::situation::log_positions::Positions;
use crate::situation::nodes::{facts, role};

/// One round of a database. Servers are identified by their position.
#[derive(Clone, Copy)]
pub(crate) struct Replication<'a> {
    pub(super) op: &'a DatabaseOp,
    pub(super) views: &'a [NodeView],
}

impl<'a> Replication<'a> {
    pub(super) fn servers(self) -> impl Iterator<Item = usize> {
        0..self.views.len()
    }

    pub(super) fn role(self, server: usize) -> NodeRole {
        role(&self.views[server])
    }

    /// What a server has reported; `None` if it has not answered.
    pub(super) fn facts(self, server: usize) -> Option<&'a DatabaseFacts> {
        facts(&self.views[server])
    }

    pub(super) fn region(self, server: usize) -> &'a str {
        &self.op.nodes[server].region
    }

    pub(super) fn in_region(self, region: &str) -> impl Iterator<Item = usize> {
        self.servers()
            .filter(move |&server| self.region(server) == region)
    }

    pub(super) fn name(self, server: usize) -> String {
        self.op.name_of(&self.op.nodes[server])
    }

    /// Primaries that admit applications, even if their commits hang.
    pub(super) fn unfenced_primaries(self) -> Vec<usize> {
        self.servers()
            .filter(|&server| matches!(self.role(server), NodeRole::Writer | NodeRole::Stuck))
            .collect()
    }

    /// The server that accepts writes, if no other server admits applications.
    pub(crate) fn only_writer(self) -> Option<usize> {
        match self.unfenced_primaries()[..] {
            [writer] if self.role(writer) == NodeRole::Writer => Some(writer),
            _ => None,
        }
    }

    /// The region of [`Self::only_writer`].
    pub(crate) fn only_writer_region(self) -> Option<&'a str> {
        self.only_writer().map(|writer| self.region(writer))
    }

    /// The only server that admits applications, if its commits wait for a synchronous standby.
    pub(super) fn waiting_writer(self) -> Option<usize> {
        let [server] = self.unfenced_primaries()[..] else {
            return None;
        };

        let facts = self.facts(server)?;
        (facts.commits_wait && !facts.read_only).then_some(server)
    }

    /// Whether a standby is known to stream from another server than the writer.
    pub(super) fn cascades(self, server: usize, writer: usize) -> bool {
        self.facts(server)
            .and_then(|standby| self.sender(standby))
            .is_some_and(|sender| sender != writer)
    }

    /// The standbys that answer and do not get the only writer's log. A delayed standby connects
    /// only once it has replayed the log that it has, so it is never among them.
    pub(super) fn stranded(self) -> Vec<usize> {
        let Some(writer) = self.only_writer() else {
            return Vec::new();
        };

        let should_stream = |server: usize| {
            self.facts(server)
                .is_some_and(|facts| facts.standby && !facts.replays_late)
        };
        self.servers()
            .filter(|&server| should_stream(server) && !self.follows(server, writer))
            .collect()
    }

    /// Whether a server is a standby that streams from the writer, directly or through other
    /// standbys.
    pub(crate) fn follows(self, server: usize, writer: usize) -> bool {
        let Some(writer_facts) = self.facts(writer) else {
            return false;
        };

        // Walk from each standby to its sender. A chain with more links than servers is a cycle.
        let mut current = server;
        for _ in self.servers() {
            let Some(facts) = self.facts(current) else {
                return false;
            };
            if !facts.standby || !facts.streaming || facts.system != writer_facts.system {
                return false;
            }

            match self.sender(facts) {
                Some(sender) if sender == writer => return true,
                Some(sender) => current = sender,
                None => return self.follows_by_timeline(current, facts, writer_facts),
            }
        }

        false
    }

    /// Whether a recorded rewind separates a server from the writer.
    pub(super) fn has_diverged(self, positions: &Positions, server: usize, writer: usize) -> bool {
        let address = |position: usize| self.op.nodes[position].target.address.to_string();
        positions
            .branches(&self.op.cluster)
            .is_some_and(|branches| branches.differ(&address(server), &address(writer)))
    }

    /// The configured server that a standby streams from, found by its address or else its name.
    fn sender(self, standby: &DatabaseFacts) -> Option<usize> {
        self.servers().find(|&server| match &standby.sender {
            Some((host, port)) => {
                let address = &self.op.nodes[server].target.address;
                address.host == *host && address.port == *port
            }
            None => self
                .facts(server)
                .is_some_and(|facts| standby.source.as_ref() == Some(&facts.name)),
        })
    }

    /// Whether a standby follows the writer, judged by timelines alone. This is for a standby that
    /// does not name its sender, or names it by an address that is not in the configuration.
    fn follows_by_timeline(
        self,
        server: usize,
        standby: &DatabaseFacts,
        writer: &DatabaseFacts,
    ) -> bool {
        let is_fenced = |other: usize| self.role(other) == NodeRole::Fenced;

        // Patroni begins timelines in a fenced region too, so their numbers prove nothing there.
        if self.op.patroni().is_some() && self.in_region(self.region(server)).any(is_fenced) {
            return false;
        }
        if standby.timeline == writer.timeline {
            return true;
        }

        // Without `pg_monitor` a standby reports no sender, and only the timeline of its last
        // checkpoint. It may then be on the writer's timeline already, unless there is a fenced
        // primary that it could be following instead.
        let reports_no_sender = standby.sender.is_none() && standby.source.is_none();
        standby.timeline < writer.timeline && reports_no_sender && !self.servers().any(is_fenced)
    }
}
