//! One attempt to rejoin a region of Valkey servers, as in `agent::database::redis::rejoin`, and
//! what it must never do.
//!
//! The daemon runs it, so it sees what the daemon sees and ends with the daemon. A move takes its
//! locks away.

use pointsman_promotion::rejoin::Turn;
use pointsman_promotion::resync::{self, Change, Known, Step};
use pointsman_promotion::{Log, ReportedState, Server, Snapshot};
use pointsman_workflow::{Hazard, LostCommits};

use super::run::{Ended, Procedure, Resync, Run};
use crate::database::World;
use crate::database::observe::{address, wall};
use crate::database::server::Holder;
use crate::database::truth::numbers;

pub(super) const VALKEY: Procedure<Step> = Procedure {
    course: |run| &mut run.resync.course,
    decide: Run::survey,
    perform: Run::resynchronise,
};

impl Run {
    fn resynchronise(
        &mut self,
        world: &mut World,
        step: Step,
    ) -> Result<Option<Turn<Step>>, Ended> {
        match step {
            _ if !world.daemon.is_running => return Err(Ended::Killed),
            Step::Lock(at)
                if !world.cluster.answers(at) || world.cluster.servers[at].lock.is_some() =>
            {
                return Err(Ended::Refused);
            }
            Step::Lock(at) => world.cluster.servers[at].lock = Some(Holder::Rejoin),
            Step::Change(at, change) => self.change(world, at, change)?,
        }
        Ok(None)
    }

    fn survey(&mut self, world: &mut World) -> Result<Turn<Step>, Ended> {
        if !world.daemon.is_running {
            return Err(Ended::Killed);
        }

        let cluster = &world.cluster;
        let observe = |at: usize| {
            if cluster.answers(at) {
                let busy = cluster.servers[at].lock == Some(Holder::Move);
                Server::Answers(ReportedState {
                    busy,
                    ..cluster.state(at)
                })
            } else {
                cluster.absent()
            }
        };

        self.snapshot = Snapshot::new(cluster.all().map(observe).collect(), wall(cluster.now));
        self.starts = cluster.servers.iter().map(|server| server.starts).collect();
        let servers = cluster.servers.iter().enumerate();
        self.resync.seen = servers
            .map(|(at, server)| {
                cluster
                    .answers(at)
                    .then(|| (server.commits(), server.source))
            })
            .collect();
        let sources: Vec<_> = self
            .resync
            .seen
            .iter()
            .map(|seen| seen.and_then(|(_, source)| source))
            .collect();
        let locked: Vec<usize> = cluster
            .all()
            .filter(|at| cluster.servers[*at].lock == Some(Holder::Rejoin))
            .collect();
        let known = Known {
            sources: &sources,
            saved: &self.resync.saved,
            locked: &locked,
            copying: &[],
        };
        let done = self.resync.course.done();
        let mut goal = self.goal;
        let turn = resync::assess(
            &self.snapshot,
            &self.request(),
            (known, self.policy),
            (done, &mut goal),
        );
        self.goal = goal;
        let (writer, next) = turn.map_err(|verdict| self.ended_by(world, verdict))?;
        self.writer = writer;
        self.writers_commits = world.cluster.servers[writer].commits();
        Ok(next)
    }

    fn change(&mut self, world: &mut World, at: usize, change: Change) -> Result<(), Ended> {
        let cluster = &world.cluster;
        let writer = self.writer;
        let has_session =
            |at: usize| cluster.answers(at) && cluster.servers[at].starts == self.starts[at];
        let is_locked = has_session(at) && cluster.servers[at].lock == Some(Holder::Rejoin);

        // Limit "Change between steps": the attempt ends if the server was promoted by hand between
        // two commands.
        let is_opened = cluster.servers[at].is_open();
        if !is_locked || is_opened || !has_session(writer) || cluster.servers[writer].lock.is_some()
        {
            world.reach("resync: interrupted");
            return Err(Ended::Refused);
        }

        let server = &mut world.cluster.servers[at];
        match change {
            Change::Detach => {
                server.source = None;
                server.connection = None;
            }
            Change::SetAside => self.resync.saved.push((at, Log::Offsets(server.offsets()))),
            Change::Save => {
                self.resync.saved.push((at, Log::Offsets(server.offsets())));
                self.resync.in_files |= server.commits();
            }
            Change::Repoint | Change::Replace(_) => {
                server.lock = None;
                self.check_resync(world, at, change);
                world.cluster.repoint(at, writer);
                world.note_overwritten(at);
            }
        }

        Ok(())
    }

    /// Rule 8, for the server and for all that replicate through it. Limit "Unseen replica": only
    /// what the servers that answer had at the last observation must be saved.
    fn check_resync(&self, world: &mut World, at: usize, change: Change) {
        let Resync { seen, in_files, .. } = &self.resync;
        let lost = |at: usize| seen[at].map_or(0, |(commits, _)| commits & !self.writers_commits);
        let chain =
            |from: usize| std::iter::successors(Some(from), |at| seen[*at]?.1).take(seen.len());
        for other in world
            .cluster
            .all()
            .filter(|other| chain(*other).any(|source| source == at))
        {
            let unsaved = numbers(lost(other) & !in_files);
            if !unsaved.is_empty() {
                world.violate(format!(
                    "rule 8: the commits {unsaved:?} of s{other} are overwritten and not saved"
                ));
            }
        }

        if lost(at) == 0 {
            return;
        }

        world.reach("resync: commits saved");
        let covers = |hazard: &Hazard| matches!(hazard, Hazard::Discards { server, .. } if *server == address(at));
        if self.policy == LostCommits::Ask && !self.approved.iter().any(covers) {
            world.violate(format!(
                "rule 8: commits of s{at} are given up without an approval"
            ));
        } else if matches!(change, Change::Replace(Some(bytes)) if bytes < world.truth.size(lost(at)))
        {
            world.violate(format!(
                "rule 8: the commits {:?} of s{at} are counted as {change:?}",
                numbers(lost(at))
            ));
        }
    }
}
