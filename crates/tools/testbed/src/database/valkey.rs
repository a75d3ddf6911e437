//! What is different with Valkey: replication IDs, resynchronisation, and a fence that is a replica
//! of nothing.
//!
//! Every server keeps an append-only file, so a restart keeps its data and its role, and loses its
//! replication ID.

use pointsman_cluster::{Offsets, StreamOffset};
use pointsman_promotion::Log;

use super::World;
use super::attempt::Attempt;
use super::cluster::Cluster;
use super::server::{Ids, Server};

impl Server {
    /// The end of its log, as the server reports it.
    pub fn position(&self) -> u64 {
        self.log.end().position.saturating_sub(self.ids.origin)
    }

    pub fn offsets(&self) -> Offsets {
        let end = |(id, offset): (u32, u64)| StreamOffset {
            id: format!("id{id}"),
            offset,
        };
        Offsets {
            current: end((self.ids.current, self.position())),
            previous: self.ids.previous.map(end),
        }
    }

    fn continue_as(&mut self, id: u32) {
        self.ids = Ids {
            current: id,
            previous: Some((self.ids.current, self.position())),
            ..self.ids
        };
    }
}

impl Cluster {
    /// `REPLICAOF NO ONE` at a fenced server.
    pub fn begin_stream(&mut self, at: usize) {
        let id = self.next_id();
        self.servers[at].continue_as(id);
    }

    pub fn load_append_only_file(&mut self, at: usize) {
        let current = self.next_id();
        let origin = self.servers[at].log.end().position;
        self.servers[at].ids = Ids {
            current,
            previous: None,
            origin,
        };
        self.servers[at].replayed = self.servers[at].log.len();
    }

    /// Lets a replica connect, or stay connected. Returns whether it is connected. A replica whose
    /// stream the source does not continue discards its data.
    pub fn synchronise(&mut self, at: usize, from: usize) -> bool {
        let replica = &self.servers[at];
        let source = &self.servers[from];
        let continues =
            |(id, end): (u32, u64)| id == replica.ids.current && replica.position() <= end;
        let is_current = continues((source.ids.current, source.position()));
        if is_current && replica.connection.is_some() {
            return true;
        }

        // A replica without a link, such as a fenced server, accepts no new replica.
        if !source.is_open() && source.connection.is_none() {
            return false;
        }

        let ids = source.ids;
        if ids.previous.is_some_and(continues) {
            self.servers[at].continue_as(ids.current);
        } else if !is_current {
            if replica.is_congested {
                return false;
            }
            self.servers[at].log = source.log.clone();
            self.servers[at].ids = Ids {
                previous: None,
                ..ids
            };
        }

        true
    }
}

impl Attempt {
    /// Makes a server follow the writer if that discards nothing, as
    /// `agent::database::redis::follow` does.
    pub fn follow_if_contained(&self, world: &mut World, at: usize, (writer, log): (usize, &Log)) {
        let (server, Log::Offsets(history)) = (&world.cluster.servers[at], log) else {
            return;
        };

        if server.source == Some(writer)
            || server.is_open()
            || !self.sight.servers[writer].accepts_writes
        {
            return;
        }

        let own = server.offsets();
        if own.current.id == history.current.id || history.lacks(&own) == Some(0) {
            world.reach("valkey: repointed");
            self.check_overwrite(world, at, writer);
            world.cluster.repoint(at, writer);
        } else {
            world.reach("valkey: stays fenced");
            let server = &mut world.cluster.servers[at];
            server.source = None;
            server.connection = None;
        }
    }
}
