//! The ground truth: the acknowledged commits, the promotions, and what the daemon had a chance to see of them.

use pointsman_base::Token;
use pointsman_promotion::execution_of;

use super::World;
use super::attempt::Attempt;
use super::cluster::Cluster;
use super::log::{Change, Commits, SERVERS_MAX};
use super::server::{Privileged, Server};

#[derive(Clone, Default)]
pub(super) struct Truth {
    pub commits: Vec<Commit>,
    pub promotions: Vec<Promotion>,
    /// When the daemon's site could last reach each server.
    pub reachable_at: [u64; SERVERS_MAX],
    /// When a standby last had a message from each server.
    pub heard_at: [u64; SERVERS_MAX],
    /// The commits that privileged clients have made at a closed server.
    pub privileged: Commits,
    /// The commits whose loss an operator has approved.
    pub given_up: Commits,
    /// The servers that a completed promotion has replaced without a fence, and that have not been closed since.
    pub unfenced: [bool; SERVERS_MAX],
}

#[derive(Clone, Copy)]
pub(super) struct Commit {
    pub at: u64,
    /// Its length, in the unit of the log.
    pub size: u64,
}

/// A promotion that has let applications write. The daemon may not have learned of it.
#[derive(Clone)]
pub(super) struct Promotion {
    pub server: usize,
    pub token: Token,
    pub execution: String,
    /// The servers that did not answer and were open to applications.
    pub unfenced: Vec<usize>,
    pub is_completed: bool,
}

/// What the daemon's probes and its journal have had a chance to show.
#[derive(Clone, Default)]
pub(super) struct Witnessed {
    /// The last server that was promoted, or seen as the only writer without having been replaced.
    pub writer: Option<usize>,
    /// When each server was last seen to accept writes, and its commits then.
    pub probes: [(u64, Commits); SERVERS_MAX],
    /// When each server last answered, in any role.
    pub answered_at: [u64; SERVERS_MAX],
    /// When each commit was first seen at a writer.
    pub first_seen: Vec<(u64, Commits)>,
    /// The servers that accepted writes when they last answered.
    pub is_open: [bool; SERVERS_MAX],
    /// The writer's timeline and position when it last answered.
    pub progress: (u32, u64),
    /// The writer's position went backwards on this timeline, and not all servers have followed it since.
    pub is_rewound: bool,
}

/// The truth about all servers at the time of a snapshot.
#[derive(Clone, Default)]
pub(super) struct Sight {
    pub servers: Vec<Glimpse>,
    pub witnessed: Witnessed,
    /// The server that was the writer last.
    pub writer: Option<usize>,
    pub switches: (bool, bool),
}

#[derive(Clone, Copy)]
pub(super) struct Glimpse {
    pub answers: bool,
    pub starts: u32,
    pub commits: Commits,
    /// The last promotion in its log.
    pub promotion: Token,
    pub is_open: bool,
    pub accepts_writes: bool,
    pub has_visible_writer: bool,
    pub is_filtered: bool,
    pub is_primary: bool,

    pub reachable_at: u64,
    pub heard_at: u64,
}

/// The last promotion in a server's log.
pub(super) fn promotion_in(server: &Server) -> Token {
    server.log.end().record.as_ref().and_then(|record| record.notes.promoted).unwrap_or_default()
}

/// The numbers of the commits in a set.
pub(super) fn numbers(commits: Commits) -> Vec<usize> {
    (0..Commits::BITS as usize).filter(|number| commits >> number & 1 == 1).collect()
}

impl Truth {
    pub fn tick(&mut self, cluster: &Cluster) {
        for (at, server) in cluster.servers.iter().enumerate() {
            if cluster.answers(at) {
                self.reachable_at[at] = cluster.now;
            }
            if let Some((source, connection)) = server.source.zip(server.connection) {
                self.heard_at[source] = self.heard_at[source].max(connection.heard_at);
            }
        }
    }

    pub fn size(&self, commits: Commits) -> u64 {
        numbers(commits).into_iter().map(|number| self.commits[number].size).sum()
    }

    /// The number of the execution that has made a promotion.
    pub fn execution_of(&self, token: Token) -> u64 {
        let promotion = self.promotions.iter().find(|promotion| promotion.token == token);
        promotion.and_then(|promotion| promotion.execution[1..].parse().ok()).unwrap_or_default()
    }
}

impl Glimpse {
    pub fn of(world: &World, at: usize, answers: bool) -> Self {
        let server = &world.cluster.servers[at];
        Self {
            answers,
            starts: server.starts,
            commits: server.commits(),
            promotion: promotion_in(server),
            is_open: server.is_open(),
            accepts_writes: server.accepts_writes(),
            has_visible_writer: server.privileged == Some(Privileged::Visible),
            is_filtered: server.is_filtered,
            is_primary: server.is_primary(),

            reachable_at: world.truth.reachable_at[at],
            heard_at: world.truth.heard_at[at],
        }
    }
}

impl Sight {
    /// `witnessed`: what the daemon knew when it made the call.
    pub fn take(world: &World, witnessed: Witnessed, answers: impl Fn(usize) -> bool) -> Self {
        let servers: Vec<Glimpse> =
            world.cluster.all().map(|at| Glimpse::of(world, at, answers(at))).collect();

        // Unknowable: a promotion whose outcome the daemon never got, unless a server that answers has a record of its
        // execution.
        let has_trace = |promotion: &&Promotion| {
            let answering = world.cluster.servers.iter().zip(&servers).filter(|(_, seen)| seen.answers);
            let mut records = answering.filter_map(|(server, _)| server.applied().record.as_ref());
            records.any(|record| execution_of(&record.key) == promotion.execution)
        };
        let unrecorded = world.truth.promotions.last().filter(|last| {
            let server = &world.cluster.servers[last.server];
            !last.is_completed && server.is_primary() && promotion_in(server) == last.token
        });
        let writer = unrecorded.filter(has_trace).map(|last| last.server).or(witnessed.writer);
        Self { servers, witnessed, writer, switches: world.daemon.switches }
    }
}

impl World {
    /// An application commits, and gets an acknowledgement.
    pub fn commit(&mut self, at: usize) {
        let number = self.truth.commits.len();
        if number == Commits::BITS as usize {
            return;
        }
        self.cluster.write(at, Change::Commit(number));
        let own = &self.cluster.servers[at].log;
        let size = own.entries().last().map_or(0, |entry| entry.size);
        self.truth.privileged |= Commits::from(!self.cluster.servers[at].is_open()) << number;
        self.truth.commits.push(Commit { at: self.cluster.now, size });
    }

    /// Notes what a round of probes can show.
    pub fn witness(&mut self) {
        let (cluster, witnessed) = (&self.cluster, &mut self.daemon.memory.witnessed);
        let writers = cluster.writers();
        for at in cluster.all().filter(|at| cluster.answers(*at)) {
            witnessed.is_open[at] = writers.contains(&at);
            witnessed.answered_at[at] = cluster.now;
        }
        if let Some(writer) = witnessed.writer.filter(|at| writers == [*at] && cluster.answers(*at)) {
            let own = &cluster.servers[writer];
            let (before, now) = (witnessed.progress, (own.timeline(), own.log.end().position));
            let follows = |at: usize| {
                cluster.answers(at)
                    && (cluster.servers[at].is_primary() || cluster.servers[at].connection.is_some())
            };
            witnessed.is_rewound = before.0 == now.0
                && (witnessed.is_rewound || now.1 < before.1)
                && !cluster.all().all(follows);
            witnessed.progress = now;
        }
        for at in writers.iter().copied().filter(|at| cluster.answers(*at)) {
            let commits = cluster.servers[at].commits();
            if commits != witnessed.probes[at].1 {
                witnessed.first_seen.push((cluster.now, commits & !witnessed.probes[at].1));
            }
            witnessed.probes[at] = (cluster.now, commits);
            if writers.len() == 1 && witnessed.writer != Some(at) {
                let recorded = self.daemon.promotion.map_or(Token::default(), |(_, token)| token);
                if promotion_in(&cluster.servers[at]) >= recorded {
                    witnessed.writer = Some(at);
                }
            }
        }
    }

    pub fn note_writer(&mut self, writer: Option<usize>) {
        self.daemon.memory.witnessed.writer = writer;
        self.daemon.stored.witnessed.writer = writer;
    }

    pub fn note_superseded(&mut self) {
        self.reach("promotion superseded");
        self.note_writer(self.cluster.writers().first().copied());
    }

    /// An operator has made the server a standby, and discarded what only it had.
    pub fn note_overwritten(&mut self, at: usize) {
        for memory in [&mut self.daemon.memory, &mut self.daemon.stored] {
            memory.witnessed.writer.take_if(|writer| *writer == at);
        }
    }
}

impl Attempt {
    pub fn note_promotion(&self, world: &mut World, server: usize) {
        let seen = &self.sight.servers;
        // Unknowable: that a server is open which no probe has seen so, while the last writer answers.
        let writer_answers = self.sight.writer.is_none_or(|writer| seen[writer].answers);
        let is_hidden = |at: usize| !self.sight.witnessed.is_open[at] && writer_answers;
        let may_write = |at: usize| seen[at].is_open && !seen[at].answers && !is_hidden(at);

        world.truth.promotions.push(Promotion {
            server,
            token: self.token,
            execution: execution_of(&self.key).to_owned(),
            unfenced: world.cluster.all().filter(|at| may_write(*at)).collect(),
            is_completed: false,
        });
    }
}
