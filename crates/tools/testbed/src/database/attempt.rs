//! One call to the agent. It follows `agent::database::driver`: observe, ask the rules, perform
//! their steps.

use std::time::Duration;

use pointsman_base::Token;
use pointsman_promotion::{
    self as promotion, Absence, AttemptPlan, AttemptVerdict, Awaited, How, ReportedState, Request,
    Server, ServerId, ServerProfile, Snapshot, Step, Stuck,
};
use pointsman_workflow::{
    Act, Approval, DatabaseOp, DatabaseRole, Hazard, Owed, OwedFence, PromotionRequest, TookOver,
};

use super::World;
use super::log::Product;
use super::observe::{server_of, wall};
use super::server::{Holder, Power};
use super::truth::Sight;

/// For how many seconds an attempt waits for a sign of life or for standbys to disconnect.
const PATIENCE: u64 = 20;
/// For how many seconds an attempt waits for a standby.
pub(super) const CATCH_UP: u64 = 8;

/// How an attempt has ended.
#[derive(Debug)]
pub(super) enum End {
    /// `promotion`: the writer and its token, after a `writer` stage.
    Applied {
        promotion: Option<(usize, Token)>,
        owed: Vec<Owed>,
    },
    Asked(Vec<Hazard>),
    NotApplied,
    Unreachable,
    /// The daemon has crashed, or a server has failed in the middle of its promotion.
    Unknown,
}

pub(super) struct Attempt {
    pub op: DatabaseOp,
    pub act: Act,
    pub key: String,
    pub token: Token,
    pub approved: Vec<Hazard>,
    pub snapshot: Snapshot,
    /// The truth at the time of the snapshot.
    pub sight: Sight,
    pub done: Vec<Step>,
    /// The servers that this attempt has fenced, as they were afterwards.
    pub fenced: Vec<(ServerId, ReportedState)>,
    pub took_over: Option<TookOver>,
    /// The writer that this attempt has shut down.
    pub retired: Option<ServerId>,
    /// This execution has shut applications out of their writer.
    pub has_shut_out: bool,
    pub has_promoted: bool,
    pub cloud_request: Option<PromotionRequest>,
    pub began: u64,
    pub patient: bool,
}

impl Attempt {
    pub fn new(
        world: &mut World,
        op: DatabaseOp,
        act: Act,
        key: String,
        approved: Vec<Hazard>,
    ) -> Self {
        Self {
            op,
            act,
            key,
            token: world.daemon.next_token(),
            approved,
            snapshot: Snapshot::new(Vec::new(), wall(world.cluster.now)),
            sight: Sight {
                witnessed: world.daemon.memory.witnessed.clone(),
                ..Sight::default()
            },
            done: Vec::new(),
            fenced: Vec::new(),
            took_over: None,
            retired: None,
            has_shut_out: false,
            has_promoted: false,
            cloud_request: None,
            began: world.cluster.now,
            patient: true,
        }
    }

    /// The server at a position of the operation.
    pub fn server(&self, id: ServerId) -> usize {
        server_of(&self.op.nodes[id])
    }

    pub fn promotes(&self) -> bool {
        self.act == Act::Apply && self.op.role == DatabaseRole::Writer
    }

    pub fn request(&self) -> Request<'_> {
        Request {
            op: &self.op,
            act: self.act,
            key: &self.key,
            token: self.token,
            approval: if self.approved.is_empty() {
                Approval::None
            } else {
                Approval::Hazards(&self.approved)
            },
            began: wall(self.began),
            done: &self.done,
            patient: self.patient,
        }
    }

    pub fn run(mut self, world: &mut World) -> End {
        let DatabaseOp {
            role,
            region,
            promoted,
            writer_log,
            ..
        } = &self.op;
        trace!(
            world,
            "{} {}: {:?} {role:?} in {region}{}", self.key, self.token, self.act, world.cluster
        );
        let log = writer_log
            .as_ref()
            .map(|log| (log.timeline, log.last().position, log.was_rewound()));
        trace!(
            world,
            "  last promotion {promoted:?}, writer's timeline, position, rewound: {log:?}"
        );
        self.begin(world);
        let end = self.converge(world).unwrap_or_else(|end| end);
        self.clean_up(world, &end);
        end
    }

    pub fn begin(&mut self, world: &mut World) {
        self.observe(world, true);
        self.has_shut_out = !promotion::shut_out(&self.snapshot, &self.request()).is_empty();
    }

    pub fn clean_up(&mut self, world: &mut World, end: &End) {
        let has_failed = matches!(end, End::NotApplied | End::Asked(_));
        if has_failed && self.promotes() && self.has_shut_out && !self.has_promoted {
            self.resume(world);
            self.give_back(world);
        }

        // The agent starts the server once it sees another writer.
        if self.has_promoted
            && let Some(id) = self.retired
        {
            world.cluster.start(self.server(id));
        }
    }

    fn converge(&mut self, world: &mut World) -> Result<End, End> {
        'assess: loop {
            if let Some(id) = promotion::candidate(&self.snapshot, &self.request())
                && self.promotes()
            {
                self.lock(world, id)?;
            }

            let verdict = promotion::assess(&self.snapshot, &self.request());
            trace!(world, "  {verdict:?}");
            world.reach(kind(&verdict));
            let awaited = match verdict {
                AttemptVerdict::Go(plan) | AttemptVerdict::Already(plan) => {
                    for step in &plan.steps {
                        world.interfere()?;
                        if step.bars_region() && self.find_returned(world) {
                            continue 'assess;
                        }
                        self.perform(world, &plan, step)?;
                        self.done.push(step.clone());
                    }

                    if plan.steps.last() == Some(&Step::Recheck) {
                        continue;
                    }

                    world.interfere()?;
                    return Ok(self.finish(world, &plan));
                }
                AttemptVerdict::Wait { awaited, .. } => awaited,
                AttemptVerdict::Ask { hazards, .. } => {
                    hazards
                        .iter()
                        .for_each(|hazard| world.reach(hazard_kind(hazard)));
                    return Err(End::Asked(hazards));
                }
                AttemptVerdict::Refuse(_) | AttemptVerdict::Stale(_) => {
                    return Err(End::NotApplied);
                }
                AttemptVerdict::Unreachable(_) => return Err(End::Unreachable),
            };

            let waited = world.cluster.now - self.began;
            match awaited {
                Awaited::Stream(_) if waited >= 2 => return Err(End::NotApplied),
                Awaited::Disconnect(_) | Awaited::Patroni if waited >= PATIENCE => {
                    return Err(End::NotApplied);
                }
                Awaited::Provider if !self.patient => {
                    return Err(if self.act == Act::Observe {
                        End::Unknown
                    } else {
                        End::NotApplied
                    });
                }
                Awaited::Provider | Awaited::SignOfLife => self.patient = waited < PATIENCE,
                Awaited::EarlierAttempt => self.patient = false,
                Awaited::Stream(_) | Awaited::Disconnect(_) | Awaited::Patroni => {}
            }

            world.pass(2);
            world.interfere()?;
            self.observe(
                world,
                !matches!(awaited, Awaited::Stream(_) | Awaited::EarlierAttempt),
            );
        }
    }

    /// Takes a new snapshot if a server that did not answer has returned. Returns whether one has.
    pub fn find_returned(&mut self, world: &mut World) -> bool {
        let has_returned = |at: usize| !self.sight.servers[at].answers && world.cluster.answers(at);
        if !self.op.nodes.iter().map(server_of).any(has_returned) {
            return false;
        }

        world.reach("move: a server returns before its bar");
        self.observe(world, true);
        self.has_shut_out |= !promotion::shut_out(&self.snapshot, &self.request()).is_empty();
        true
    }

    /// Takes a server's lock, which the attempt keeps until it ends or the server stops.
    pub fn lock(&self, world: &mut World, id: ServerId) -> Result<(), End> {
        let server = &mut world.cluster.servers[self.server(id)];
        if server.product == Product::Valkey {
            server.lock.take_if(|holder| *holder == Holder::Rejoin);
        }
        if server.is_running() && *server.lock.get_or_insert(Holder::Move) == Holder::Rejoin {
            world.reach("rejoin: its lock stops a move");
            return Err(End::NotApplied);
        }

        Ok(())
    }

    /// Takes a snapshot. `retry`: servers that have not answered are tried again.
    pub fn observe(&mut self, world: &mut World, retry: bool) {
        let cluster = &world.cluster;
        let mut sight = Sight::take(world, self.sight.witnessed.clone(), |at| {
            cluster.answers(at) && (retry || self.sight.servers[at].answers)
        });
        let servers = self.op.nodes.iter().map(server_of).map(|at| {
            if !sight.servers[at].answers {
                cluster.absent()
            } else if cluster.servers[at].is_stuck && self.promotes() {
                Server::Absent(Absence {
                    guarded: cluster.has_guards,
                    ..Stuck::Hangs.into()
                })
            } else {
                // Every other server has an agent.
                let can_retire = cluster.product == Product::Postgres
                    && at % 2 == 1
                    && !cluster.has_operator()
                    && !world.is_joined;
                Server::Answers(ReportedState {
                    profile: ServerProfile {
                        can_retire,
                        ..ServerProfile::default()
                    },
                    ..cluster.state(at)
                })
            }
        });
        self.snapshot = Snapshot::new(servers.collect(), wall(cluster.now));
        self.snapshot.declarations = cluster.declarations();
        self.compare_pulses(world);
        for (id, state) in &self.fenced {
            let at = self.server(*id);
            match &mut self.snapshot.servers[*id] {
                Server::Answers(now) => {
                    // MySQL's session compares the log with the one at the end of its fence.
                    if self.op.mysql.is_some()
                        && sight.servers[at].starts == self.sight.servers[at].starts
                    {
                        now.late_commits = now.log.position().saturating_sub(state.log.position());
                    }
                }
                absent => {
                    *absent = Server::Answers(ReportedState {
                        stream: None,
                        ..state.clone()
                    });
                    // Unknowable: what happens at a fenced server after it has stopped answering.
                    sight.servers[at] = self.sight.servers[at];
                }
            }
        }

        self.sight = sight;
    }

    /// Records whether messages have arrived from a sender that does not answer, since the stage
    /// first observed the standby.
    fn compare_pulses(&mut self, world: &mut World) {
        let now = world.cluster.now;
        for (node, observed) in self.op.nodes.iter().zip(&mut self.snapshot.servers) {
            let Server::Answers(ReportedState {
                stream: Some(stream),
                ..
            }) = observed
            else {
                continue;
            };

            let at = server_of(node);
            let server = &world.cluster.servers[at];
            let hidden = server.source.filter(|source| {
                !world.cluster.answers(*source) || world.cluster.servers[*source].is_stuck
            });
            let Some((connection, _)) = server.connection.zip(hidden) else {
                continue;
            };

            let first = *world
                .daemon
                .pulses
                .entry((self.key.clone(), at))
                .or_insert(now);
            stream.active = connection.heard_at > first;
            stream
                .silent_for
                .get_or_insert(Duration::from_secs(now - connection.heard_at.max(first)));
        }
    }

    /// The outcome of a plan whose steps are done, as `agent::database::report` makes it.
    pub fn finish(&self, world: &mut World, plan: &AttemptPlan) -> End {
        let writer = if self.op.role == DatabaseRole::Writer {
            plan.writer
        } else {
            None
        };
        let Some((id, writer)) = writer.and_then(|id| Some((id, self.snapshot.state(id)?))) else {
            if !plan.unfenced.is_empty() {
                return End::Unreachable;
            }
            self.check_reader(world, plan);
            return End::Applied {
                promotion: None,
                owed: Vec::new(),
            };
        };

        self.note_standbys(world);
        world.reach(match plan.how {
            How::Handover => "how: handover",
            How::Takeover => "how: takeover",
            How::Earlier => "how: earlier",
            How::Unchanged => "how: unchanged",
        });
        let took_over = writer
            .record
            .as_ref()
            .and_then(|record| record.notes.took_over.clone());
        let fence = OwedFence {
            promotion: writer.promotion(),
            took_over,
            ..OwedFence::default()
        };
        let owed = plan
            .unfenced
            .iter()
            .map(|id| self.op.fence_of(&self.op.nodes[*id], fence.clone()));
        End::Applied {
            promotion: writer.promotion().map(|token| (self.server(id), token)),
            owed: owed.collect(),
        }
    }

    /// Starts the writer that this attempt has shut down as a primary again, if the rules allow
    /// that.
    fn resume(&mut self, world: &mut World) {
        let Some(id) = self.retired else { return };
        self.fenced.clear();
        self.observe(world, true);
        let is_locked = promotion::candidate(&self.snapshot, &self.request())
            .is_some_and(|it| self.lock(world, it).is_ok());
        let at = self.server(id);
        let is_untouched =
            world.cluster.servers[at].is_detached && world.cluster.servers[at].power != Power::Dead;
        if is_locked
            && is_untouched
            && promotion::may_resume(&self.snapshot, &self.request(), id).is_ok()
        {
            world.cluster.servers[at].stop(Power::Stopped);
            world.cluster.servers[at].is_detached = false;
            world.cluster.start(at);
            self.observe(world, true);
        }
    }

    fn give_back(&mut self, world: &mut World) {
        if promotion::give_back(&self.snapshot, &self.request()).is_err()
            || world.interfere().is_err()
        {
            return;
        }

        if self
            .snapshot
            .reachable()
            .any(|(id, _)| self.lock(world, id).is_err())
        {
            return;
        }

        let before = self.sight.clone();
        self.fenced.clear();
        self.observe(world, false);
        let holds_locks = before
            .servers
            .iter()
            .zip(&self.sight.servers)
            .all(|(was, is)| was.starts == is.starts);
        if let (Ok(id), true) = (
            promotion::give_back(&self.snapshot, &self.request()),
            holds_locks,
        ) {
            trace!(world, "  gives the role back to s{}", self.server(id));
            self.check_give_back(world, self.server(id));
            let _ = self.let_applications_in(world, id, None, promotion::Notes::default());
        }
    }
}

fn kind(verdict: &AttemptVerdict) -> &'static str {
    match verdict {
        AttemptVerdict::Go(_) => "verdict: go",
        AttemptVerdict::Already(_) => "verdict: already",
        AttemptVerdict::Ask { .. } => "verdict: ask",
        AttemptVerdict::Wait {
            awaited: Awaited::Stream(_),
            ..
        } => "verdict: wait for a stream",
        AttemptVerdict::Wait {
            awaited: Awaited::SignOfLife,
            ..
        } => "verdict: wait for a sign of life",
        AttemptVerdict::Wait {
            awaited: Awaited::Disconnect(_),
            ..
        } => "verdict: wait for a disconnect",
        AttemptVerdict::Wait {
            awaited: Awaited::Provider,
            ..
        } => "verdict: wait for the operator",
        AttemptVerdict::Wait { .. } => "verdict: wait for an earlier attempt",
        AttemptVerdict::Refuse(_) => "verdict: refuse",
        AttemptVerdict::Unreachable(_) => "verdict: unreachable",
        AttemptVerdict::Stale(_) => "verdict: stale",
    }
}

fn hazard_kind(hazard: &Hazard) -> &'static str {
    match hazard {
        Hazard::Unfenced { .. } => "hazard: unfenced",
        Hazard::WriterAlive => "hazard: writer alive",
        Hazard::StillConnected => "hazard: still connected",
        Hazard::Loss { .. } => "hazard: loss",
        Hazard::UnknownLoss => "hazard: unknown loss",
        Hazard::Ahead { .. } => "hazard: ahead",
        Hazard::WithoutDemotion => "hazard: without demotion",
        _ => "hazard: other",
    }
}
