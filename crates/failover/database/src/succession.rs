//! Which server is the writer, which servers were the writer before it, and whom each standby
//! follows. The probes alone show this, so it also covers moves that Pointsman did not make.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use crate::topology::Topology;

/// Prefix of the state keys; the cluster's name follows.
pub(crate) const KEY: &str = "succession/";

/// The present and the former writers of one database. This is stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Succession {
    /// The last server that was the only one to admit applications.
    writer: Option<SeenWriter>,
    /// That server has been out of sight since, so another one may have taken its clients.
    was_out_of_sight: bool,
    last_move: Option<WriterMove>,
    /// The address of the writer that this move has replaced.
    last_replaced: Option<String>,
    /// The former writers that have not been seen to follow the present one.
    replaced: Vec<SeenWriter>,
    /// The server that each standby was last seen to replicate from. A standby that has lost its
    /// connection no longer reports that.
    upstreams: BTreeMap<String, String>,
    /// For each standby, the server of its own region that it follows, or did follow until a move
    /// broke up that region. A rejoin restores this.
    local_upstreams: BTreeMap<String, String>,
    /// The writer has changed, begun a timeline or gone backwards since the fence records were read.
    may_be_restored: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct SeenWriter {
    address: String,
    /// The name by which MySQL and Redis replicas refer to it.
    name: String,
    timeline: u32,
    /// When it was last seen writing, another server admitted applications too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    had_rival: bool,
}

/// A change of the writer from one server to another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WriterMove {
    /// When this site first saw the new writer alone.
    pub at: Timestamp,
    /// The index of the journal's last record at that time.
    pub journal_index: u64,
    /// Both servers are in one region. No workflow makes such a move.
    pub is_within_region: bool,
    /// The new writer is a former one that has not followed its successor, so it lacks the writes
    /// that the successor has acknowledged.
    pub is_relapse: bool,
}

/// Which of several writers has the writes that were acknowledged before they all admitted
/// applications.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgedWrites {
    /// This server was the only writer until then.
    OnServer(usize),
    /// The servers have taken turns without following each other, or have both written earlier.
    Split,
    /// This site has seen none of them as the only writer, or has not watched that one throughout.
    Unknown,
}

impl Succession {
    /// Records a trusted round. `is_rewound`: the writer's log is known to have gone backwards.
    pub(crate) fn record_round(
        &mut self,
        topology: Topology<'_>,
        is_rewound: bool,
        journal_index: u64,
        now: Timestamp,
    ) {
        let primaries = topology.unfenced_primaries();
        let is_last_writer = |server: &usize| {
            let last_writer = self.writer.as_ref();
            last_writer.is_some_and(|writer| writer.address == topology.address(*server))
        };
        let is_in_sight = primaries.iter().any(is_last_writer);
        self.was_out_of_sight |= !is_in_sight;
        if is_in_sight && let Some(writer) = &mut self.writer {
            writer.had_rival = primaries.len() > 1;
        }

        if let [writer] = primaries[..] {
            self.was_out_of_sight = false;
            self.record_writer(topology, writer, is_rewound, journal_index, now);

            self.replaced.retain(|former| {
                let server = topology.position(&former.address);
                server.is_some_and(|server| !topology.follows(server, writer))
            });
        }

        for server in topology.servers() {
            self.record_upstream(topology, server);
        }
        self.upstreams
            .retain(|standby, _| topology.position(standby).is_some());
        self.local_upstreams.retain(|standby, upstream| {
            topology.position(standby).is_some() && topology.position(upstream).is_some()
        });
    }

    /// Records that this site has not watched the database for a while.
    pub(crate) fn note_gap(&mut self) {
        self.was_out_of_sight = true;
    }

    fn record_writer(
        &mut self,
        topology: Topology<'_>,
        writer: usize,
        is_rewound: bool,
        journal_index: u64,
        now: Timestamp,
    ) {
        let Some(facts) = topology.facts(writer) else {
            return;
        };
        let address = topology.address(writer);
        let seen = SeenWriter {
            address: address.clone(),
            name: facts.name.clone(),
            timeline: facts.timeline,
            had_rival: false,
        };
        let Some(previous) = self.writer.replace(seen) else {
            return;
        };

        if previous.address == address {
            self.may_be_restored |= previous.timeline != facts.timeline || is_rewound;
            return;
        }

        // The new writer may have been restored before this site first saw it.
        self.may_be_restored = true;

        // An address that has left the configuration was probably renamed, which is no move.
        let Some(previous_server) = topology.position(&previous.address) else {
            return;
        };
        self.last_move = Some(WriterMove {
            at: now,
            journal_index,
            is_within_region: topology.region(previous_server) == topology.region(writer),
            is_relapse: self.is_replaced(&address),
        });
        self.replaced.retain(|former| former.address != address);
        self.last_replaced = Some(previous.address.clone());
        self.replaced.push(previous);

        self.local_upstreams.remove(&address);
        self.forget_dissolved_cascades();
    }

    /// A standby that follows another server, although its local upstream has been available since
    /// the last move, was pointed there on purpose.
    fn forget_dissolved_cascades(&mut self) {
        let mut local_upstreams = std::mem::take(&mut self.local_upstreams);
        local_upstreams.retain(|standby, upstream| {
            self.is_replaced(upstream) || self.upstreams.get(standby) == Some(upstream)
        });
        self.local_upstreams = local_upstreams;
    }

    fn record_upstream(&mut self, topology: Topology<'_>, server: usize) {
        let Some(facts) = topology.facts(server) else {
            return;
        };

        // A writer that does not answer is recognised by the name that it had.
        let mut known_writers = self.replaced.iter().chain(&self.writer);
        let upstream = match topology.upstream(server) {
            Some(upstream) => Some(topology.address(upstream)),
            None => known_writers
                .find(|writer| facts.source.as_ref() == Some(&writer.name))
                .map(|writer| writer.address.clone()),
        };

        let address = topology.address(server);
        if let Some(source) = topology.upstream(server)
            && facts.standby
            && topology.region(source) == topology.region(server)
        {
            self.local_upstreams
                .insert(address.clone(), topology.address(source));
        }

        match upstream {
            Some(upstream) if facts.standby => {
                self.upstreams.insert(address, upstream);
            }
            None if facts.standby && !facts.streaming => {}
            _ => {
                self.upstreams.remove(&address);
            }
        }
    }

    fn is_replaced(&self, address: &str) -> bool {
        self.replaced.iter().any(|former| former.address == address)
    }

    /// Lowers the index of the last move to that of a journal which was restored or wiped since. A
    /// rejoin for that move would otherwise count as later than the journal's next promotions.
    pub(crate) fn limit_journal_index(&mut self, journal_index: u64) {
        if let Some(last_move) = &mut self.last_move {
            last_move.journal_index = last_move.journal_index.min(journal_index);
        }
    }

    /// The writer whose standby has become the present writer, and when that was first seen. `None`
    /// if the two have accepted writes at the same time, or if the present one is an older copy.
    pub(crate) fn promotion_of(
        &self,
        topology: Topology<'_>,
        writer: usize,
    ) -> Option<(usize, Timestamp)> {
        let last_move = self.last_move.filter(|last| !last.is_relapse)?;
        let address = self.last_replaced.as_ref()?;
        let former = self.replaced.iter().find(|it| it.address == *address)?;

        // MySQL counts only Pointsman's promotions, whereas PostgreSQL begins a timeline at each.
        let timeline = topology.facts(writer)?.timeline;
        let continues_history = if topology.op.properties().timelines_count_promotions {
            timeline >= former.timeline
        } else {
            timeline > former.timeline
        };
        if former.had_rival || !continues_history {
            return None;
        }
        Some((topology.position(address)?, last_move.at))
    }

    pub(crate) fn last_move(&self) -> Option<WriterMove> {
        self.last_move
    }

    /// The address of the server that was the writer before the last move.
    pub(crate) fn last_replaced(&self) -> Option<&str> {
        self.last_replaced.as_deref()
    }

    pub(crate) fn local_upstreams(&self) -> &BTreeMap<String, String> {
        &self.local_upstreams
    }

    /// The server that a standby was last seen to replicate from.
    pub(crate) fn last_upstream(&self, topology: Topology<'_>, server: usize) -> Option<usize> {
        topology.position(self.upstreams.get(&topology.address(server))?)
    }

    /// The former writer that a running standby still replicates from, or tries to, either directly
    /// or through other standbys.
    pub(crate) fn former_writer_followed_by(
        &self,
        topology: Topology<'_>,
        server: usize,
    ) -> Option<usize> {
        let writer = topology.only_writer()?;
        if !topology.facts(server)?.standby || topology.follows(server, writer) {
            return None;
        }

        // A chain with more links than servers is a cycle.
        let mut current = server;
        for _ in topology.servers() {
            current = self.last_upstream(topology, current)?;
            if self.is_replaced(&topology.address(current)) {
                return Some(current);
            }
        }

        None
    }

    /// Whether a standby was last seen to replicate from the present writer, either directly or
    /// through other standbys.
    pub(crate) fn has_followed_writer(&self, topology: Topology<'_>, server: usize) -> bool {
        let Some(writer) = topology.only_writer() else {
            return false;
        };

        // A chain with more links than servers is a cycle.
        std::iter::successors(Some(server), |&it| self.last_upstream(topology, it))
            .take(topology.servers().count())
            .any(|upstream| upstream == writer)
    }

    pub(crate) fn acknowledged_writes(
        &self,
        topology: Topology<'_>,
        writers: &[usize],
    ) -> AcknowledgedWrites {
        let last_writer = self
            .writer
            .as_ref()
            .and_then(|writer| topology.position(&writer.address))
            .filter(|server| writers.contains(server) && !self.was_out_of_sight);
        let Some(last_writer) = last_writer else {
            return AcknowledgedWrites::Unknown;
        };

        // If one of two writers only goes out of sight, the other seems to have replaced it.
        let is_relapse = self.last_move.is_some_and(|last| last.is_relapse);
        let is_split = self.replaced.iter().any(|former| {
            let server = topology.position(&former.address);
            let writes = server.is_some_and(|server| writers.contains(&server));
            writes && (is_relapse || former.had_rival)
        });
        if is_split {
            AcknowledgedWrites::Split
        } else {
            AcknowledgedWrites::OnServer(last_writer)
        }
    }

    pub(crate) fn may_be_restored(&self) -> bool {
        self.may_be_restored
    }

    /// Records that the fence records of all servers have been read.
    pub(crate) fn note_history_read(&mut self) {
        self.may_be_restored = false;
    }
}
