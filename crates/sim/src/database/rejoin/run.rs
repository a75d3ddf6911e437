//! One attempt of a rejoin: observes, asks the rules, and performs their steps.

use std::collections::VecDeque;

use pointsman_base::Token;
use pointsman_promotion::rejoin::{self, Comparison, Installation, Lineage, Method, Next, Replacement};
use pointsman_promotion::{Request, Server, Snapshot, State, Verdict, resync};
use pointsman_workflow::{Act, Approval, DatabaseOp, Hazard, LostCommits};

use super::lineage::lineage;
use crate::database::World;
use crate::database::log::{Change, Commits, Log, Product};
use crate::database::observe::wall;
use crate::database::server::{Holder, Power};
use crate::database::steps::count_by_ids;

/// After this many observations an attempt counts as stalled.
const OBSERVATIONS_MAX: u32 = 14;

/// How an attempt has ended.
#[derive(Debug)]
pub(super) enum Ended {
    Done,
    Asked(Vec<Hazard>),
    Refused,
    Killed,
}

/// What the agent does between two observations. Nothing happens in the middle of an action.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Compare,
    /// Asks the rules again, and stops the server.
    Stop,
    Detach,
    Repoint,
    /// Makes the new data in the work directory.
    Fetch(Method),
    /// Asks the rules again, and exchanges the directories.
    Install(Replacement),
    Start,
}

#[derive(Clone)]
pub(super) struct Run {
    pub at: usize,
    pub op: DatabaseOp,
    token: Token,
    pub policy: LostCommits,
    pub approved: Vec<Hazard>,
    pub snapshot: Snapshot,
    pub writer: usize,
    /// How often each server had been stopped at the last observation, or when the agent stopped its own.
    pub starts: Vec<u32>,
    /// The commits that the writer had at the last observation.
    pub writers_commits: Commits,
    pub lineage: Lineage,
    /// The writer, its position and its commits, when the server was first seen to follow it.
    pub goal: Option<(usize, u64, Commits)>,
    /// How often the writer had been stopped by then.
    pub goal_starts: u32,
    actions: VecDeque<Action>,
    fetched: Option<Log>,
    /// The server was repointed, or its data was replaced.
    is_changed: bool,
    pub observations: u32,
    /// Valkey only.
    pub resync: Resync,
}

impl Run {
    pub fn new(at: usize, op: DatabaseOp, token: Token, policy: LostCommits, approved: Vec<Hazard>) -> Self {
        Self {
            at,
            op,
            token,
            policy,
            approved,
            snapshot: Snapshot::new(Vec::new(), wall(0)),
            writer: at,
            starts: Vec::new(),
            writers_commits: 0,
            lineage: Lineage::Unknown,
            goal: None,
            goal_starts: 0,
            actions: VecDeque::new(),
            fetched: None,
            is_changed: false,
            observations: 0,
            resync: Resync::default(),
        }
    }

    pub fn request(&self) -> Request<'_> {
        Request {
            op: &self.op,
            act: Act::Apply,
            key: "rejoin/rejoin",
            token: self.token,
            approval: if self.approved.is_empty() {
                Approval::None
            } else {
                Approval::Hazards(&self.approved)
            },
            began: self.snapshot.at,
            done: &[],
            patient: true,
        }
    }

    pub fn step(&mut self, world: &mut World) -> Result<(), Ended> {
        if world.cluster.product == Product::Valkey {
            return self.resync(world);
        }
        let Some(action) = self.actions.pop_front() else { return self.turn(world) };
        trace!(world, "rejoin of s{}: {action:?}", self.at);
        let accepted_writes = world.cluster.servers[self.at].accepts_writes();
        let result = self.perform(world, action);
        self.check_role(world, action, accepted_writes);
        result
    }

    fn reaches(&self, world: &World, other: usize) -> bool {
        world.cluster.servers[other].is_running() && world.cluster.are_linked(self.at, other)
    }

    /// Takes a snapshot, and returns the writer.
    fn observe(&mut self, world: &mut World) -> Result<usize, Ended> {
        let connects_briefly = world.rng.u32(..4) == 0;
        let cluster = &world.cluster;
        let observe = |at: usize| {
            let server = &cluster.servers[at];
            let mut state = State { busy: server.lock == Some(Holder::Move), ..cluster.state(at) };
            // A standby that has diverged connects again and again, until its source or it notices.
            if connects_briefly && server.source.is_some_and(|source| self.reaches(world, source)) {
                state.stream.get_or_insert_with(|| cluster.stream(at, None));
            }
            if self.reaches(world, at) { Server::Answers(state) } else { cluster.absent() }
        };
        self.snapshot = Snapshot::new(cluster.all().map(observe).collect(), wall(cluster.now));
        rejoin::source(&self.snapshot, &self.request(), self.at)
            .map_err(|verdict| self.ended_by(world, verdict))
    }

    pub fn ended_by(&self, world: &mut World, verdict: Verdict) -> Ended {
        trace!(world, "rejoin of s{}: {verdict:?}", self.at);
        let Verdict::Ask { hazards, .. } = verdict else {
            world.reach("rejoin: refused");
            return Ended::Refused;
        };
        world.reach("rejoin: asked");
        Ended::Asked(hazards)
    }

    fn turn(&mut self, world: &mut World) -> Result<(), Ended> {
        self.observations += 1;
        if self.observations > OBSERVATIONS_MAX {
            return Err(Ended::Refused);
        }
        self.writer = self.observe(world)?;
        self.starts = world.cluster.servers.iter().map(|server| server.starts).collect();
        let (server, writer) = (&world.cluster.servers[self.at], &world.cluster.servers[self.writer]);
        self.writers_commits = writer.commits();
        let installation = match (server.is_running(), server.is_primary()) {
            (true, _) => Installation::Running,
            (false, false) => Installation::StoppedStandby,
            (false, true) => Installation::StoppedPrimary,
        };
        let next = rejoin::next(&self.snapshot, self.at, self.writer, installation);
        trace!(world, "rejoin of s{} with s{}: {next:?}{}", self.at, self.writer, world.cluster);
        match next {
            Next::CatchUp => {
                if self.goal.is_none() {
                    self.goal_starts = writer.starts;
                }
                let (_, goal, _) =
                    *self.goal.get_or_insert((self.writer, writer.position(), writer.commits()));
                if server.applied().position >= goal {
                    world.reach("rejoin: done");
                    self.check_done(world, self.at);
                    return Err(Ended::Done);
                }
            }
            Next::Start => self.actions.push_back(Action::Start),
            Next::StartDetached => {
                world.reach("rejoin: a stopped primary is detached");
                self.actions.push_back(Action::Start);
                self.actions.push_front(Action::Detach);
                return self.step(world);
            }
            // The attempt observes again once it has the lock.
            Next::Compare if !self.is_changed => match server.lock {
                None => world.cluster.servers[self.at].lock = Some(Holder::Rejoin),
                Some(Holder::Rejoin) => self.actions.push_back(Action::Compare),
                Some(Holder::Move) => {}
            },
            _ => {}
        }
        Ok(())
    }

    fn perform(&mut self, world: &mut World, action: Action) -> Result<(), Ended> {
        let (at, server) = (self.at, &world.cluster.servers[self.at]);
        let is_locked = server.lock == Some(Holder::Rejoin);
        // Unknowable: a start in the moment between two commands of the agent. The attempt ends instead.
        let is_untouched = !server.is_running() && server.starts == self.starts[at];
        match action {
            Action::Compare if is_locked && self.reaches(world, self.writer) => self.compare(world)?,
            Action::Stop if is_locked => {
                self.recheck(world)?;
                if world.cluster.servers[at].is_primary() {
                    world.cluster.write(at, Change::Checkpoint);
                }
                world.cluster.servers[at].stop(Power::Stopped);
                self.starts[at] += 1;
            }
            Action::Detach if is_untouched => {
                self.check_detach(world);
                let server = &mut world.cluster.servers[at];
                (server.source, server.is_detached) = (None, true);
                world.note_overwritten(at);
            }
            Action::Repoint if is_untouched => {
                world.reach("rejoin: repoint");
                world.cluster.repoint(at, self.writer);
                self.is_changed = true;
            }
            Action::Fetch(method) => {
                if self.reaches(world, self.writer) {
                    self.check_fetch(world, method);
                    self.fetched = Some(world.cluster.servers[self.writer].log.clone());
                }
            }
            Action::Install(plan) => {
                let new = self.fetched.take().filter(|_| is_untouched);
                let Some(new) = new.filter(|_| self.recheck(world).is_ok()) else {
                    world.reach("rejoin: new data is discarded");
                    if !world.cluster.servers[at].is_primary() {
                        world.cluster.start(at);
                    }
                    return Err(Ended::Refused);
                };
                self.check_install(world, plan, &new);
                let server = &mut world.cluster.servers[at];
                (server.replayed, server.log, server.is_paused) = (new.len(), new, false);
                world.cluster.repoint(at, self.writer);
                self.is_changed = true;
            }
            Action::Start if is_untouched => world.cluster.start(at),
            _ => return Err(Ended::Refused),
        }
        Ok(())
    }

    fn compare(&mut self, world: &mut World) -> Result<(), Ended> {
        let (server, writer) = (&world.cluster.servers[self.at], &world.cluster.servers[self.writer]);
        self.lineage = lineage(&server.log, &writer.log, world.rng.u32(..8) == 0);
        let cut = rejoin::cut(&self.snapshot, &self.request(), self.at, self.writer);
        let comparison = Comparison {
            lineage: self.lineage,
            counted: cut.map(|cut| count_by_ids(server, &cut)),
            is_detached: server.is_detached,
            can_rewind: world.rng.u32(..4) > 0,
        };
        let next =
            rejoin::method(&self.snapshot, &self.request(), (self.at, self.writer), comparison, self.policy);
        trace!(world, "rejoin of s{}: {comparison:?}: {next:?}", self.at);
        let changes = match next.map_err(|verdict| self.ended_by(world, verdict))? {
            Next::Repoint => vec![Action::Repoint],
            Next::Detach(_) => vec![Action::Detach],
            Next::Replace(plan) => vec![Action::Fetch(plan.method), Action::Install(plan)],
            _ => return Ok(()),
        };
        self.actions = [Action::Stop].into_iter().chain(changes).chain([Action::Start]).collect();
        Ok(())
    }

    fn recheck(&mut self, world: &mut World) -> Result<(), Ended> {
        let history = |run: &Self| run.snapshot.state(run.writer).map(|it| (it.timeline(), it.promotion()));
        let before = history(self);
        if self.observe(world)? == self.writer && history(self) == before {
            Ok(())
        } else {
            Err(Ended::Refused)
        }
    }
}

/// The state of a rejoin of Valkey.
#[derive(Clone, Default)]
pub(super) struct Resync {
    /// The change that the rules have chosen under the lock.
    pub chosen: Option<(usize, resync::Change)>,
    pub saved: Vec<(usize, pointsman_promotion::Log)>,
    /// The commits in the saved files.
    pub in_files: Commits,
    /// The commits and the source of each server that answered at the last observation.
    pub seen: Vec<Option<(Commits, Option<usize>)>>,
}
