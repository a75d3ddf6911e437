//! Records the ground truth while the simulation runs.

use pointsman_base::Token;
use pointsman_promotion::execution_of;

use super::{Commit, Glimpse, Promotion, Sight, Witnessed, promotion_in};
use crate::database::World;
use crate::database::attempt::Attempt;
use crate::database::log::{Change, Commits};
use crate::database::server::Privileged;

impl Glimpse {
    pub fn of(world: &World, at: usize, answers: bool) -> Self {
        let server = &world.cluster.servers[at];
        Self {
            answers,
            starts: server.starts,
            commits: server.commits(),
            position: server.log.end().position,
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
        let servers: Vec<Glimpse> = world
            .cluster
            .all()
            .map(|at| Glimpse::of(world, at, answers(at)))
            .collect();

        let unrecorded = world.truth.promotions.last().filter(|last| {
            let server = &world.cluster.servers[last.server];
            !last.is_completed && server.is_primary() && promotion_in(server) == last.token
        });
        let writer = unrecorded.map(|last| last.server).or(witnessed.writer);
        Self {
            servers,
            witnessed,
            writer,
            switches: world.daemon.switches,
        }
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
        self.truth.commits.push(Commit {
            at: self.cluster.now,
            size,
        });
    }

    /// Records what a round of probes can show.
    pub fn witness(&mut self) {
        let cluster = &self.cluster;
        let witnessed = &mut self.daemon.memory.witnessed;
        let writers = cluster.writers();
        let previous = std::mem::replace(&mut witnessed.probed_at, cluster.now);
        witnessed
            .blind
            .extend((cluster.now > previous + 1).then_some(previous..cluster.now));
        for at in cluster.all().filter(|at| cluster.answers(*at)) {
            witnessed.is_open[at] = writers.contains(&at);
            witnessed.answered_at[at] = cluster.now;
        }

        for at in cluster.all().filter(|at| cluster.answers(*at)) {
            let server = &cluster.servers[at];
            let entries = || server.log.entries().iter().map(|entry| entry.id);
            let resumed_at = cluster.resumed_at(at).unwrap_or(server.position());
            let has_grown = witnessed.primaries[at]
                .as_ref()
                .is_some_and(|it| server.position() > it.1);
            if let Some((timeline, position, had)) = witnessed.primaries[at].take()
                && server.is_primary()
                && (server.timeline(), resumed_at) < (timeline, position)
            {
                let kept = had
                    .iter()
                    .zip(entries())
                    .take_while(|(had, has)| *had == has)
                    .count();
                witnessed.unused[at].extend(&had[kept..]);
            }

            if !server.is_primary() {
                witnessed.unused[at].clear();
            } else if !cluster.product.has_gtids() || has_grown || cluster.resumed_at(at).is_none()
            {
                witnessed.dropped.extend(witnessed.unused[at].drain(..));
            }

            if server.is_primary() {
                witnessed.newest[at] = entries().fold(witnessed.newest[at], u32::max);
            }

            witnessed.primaries[at] = server
                .is_primary()
                .then(|| (server.timeline(), server.position(), entries().collect()));
        }

        for at in writers.iter().copied().filter(|at| cluster.answers(*at)) {
            let commits = cluster.servers[at].commits();
            if commits != witnessed.probes[at].1 {
                witnessed
                    .first_seen
                    .push((cluster.now, commits & !witnessed.probes[at].1));
            }

            witnessed.probes[at] = (cluster.now, commits);
            if writers.len() == 1 && witnessed.writer != Some(at) {
                let recorded = self
                    .daemon
                    .promotion
                    .map_or(Token::default(), |(_, token)| token);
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
    /// A replaced server that answers as a standby needs no fence. If it is promoted again, rule 6
    /// applies.
    pub fn note_standbys(&self, world: &mut World) {
        let is_standby =
            |at: usize| self.sight.servers[at].answers && !self.sight.servers[at].is_primary;
        for promotion in &mut world.truth.promotions {
            promotion.unfenced.retain(|at| !is_standby(*at));
        }
    }

    pub fn note_promotion(&self, world: &mut World, server: usize) {
        let seen = &self.sight.servers;

        // Limit "Unseen promotion": a server that no probe has seen open is not owed a fence while
        // the last writer answers or is demoted.
        let is_demoted = |writer: usize| {
            self.snapshot.declarations.get(writer).is_some_and(|it| {
                it.as_ref()
                    .is_ok_and(|it| !it.is_primary() && !it.is_fenced())
            })
        };
        let is_writer_known = self
            .sight
            .writer
            .is_none_or(|writer| seen[writer].answers || is_demoted(writer));
        let is_hidden = |at: usize| !self.sight.witnessed.is_open[at] && is_writer_known;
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
