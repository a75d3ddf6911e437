//! What each step of a plan does to the servers, as in `agent::database::{postgres, mysql, redis}`.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Token;
use pointsman_cluster::{GtidSet, Offsets};
use pointsman_promotion::{
    Admission, AttemptPlan, Counted, FenceRecord, Log, Notes, RejoinStage, ReportedState, Server,
    ServerId, Step, WriteRole, execution_of, provider,
};
use pointsman_workflow::{Act, TookOver};

use super::World;
use super::attempt::{Attempt, CATCH_UP, End};
use super::log::{Change, Product};
use super::observe::wall;
use super::server;
use super::truth::Glimpse;

impl Attempt {
    pub fn perform(
        &mut self,
        world: &mut World,
        plan: &AttemptPlan,
        step: &Step,
    ) -> Result<(), End> {
        let writer = || plan.writer.ok_or(End::NotApplied);
        match step {
            Step::AllowWriter => self.set_barred(world, writer()?, false),
            Step::StopByGuard(id) | Step::Bar(id) => {
                self.set_barred(world, *id, world.cluster.has_guards);
            }
            Step::CatchUp(of) | Step::Replay(of) => self.replay(world, writer()?, *of)?,
            Step::Fence {
                server,
                record,
                was_writer,
            } => {
                self.session(world, *server)?;
                self.lock(world, *server)?;
                self.check_fence(world, plan, self.server(*server));
                self.fence(world, *server, *record, *was_writer)?;
            }
            Step::Recheck => self.observe(world, !plan.unfenced.is_empty()),
            Step::Promote => {
                let at = self.session(world, writer()?)?;
                if world.cluster.servers[at].is_primary() {
                    return Err(End::NotApplied);
                }

                self.check_promotion(world, plan, at);
                self.has_promoted = true;
                world.cluster.servers[at].replayed = world.cluster.servers[at].log.len();
                self.took_over = Some(cut(world, at));
                world.cluster.promote(at);
            }
            Step::Admit(admission) => self.admit(world, writer()?, plan, *admission)?,
            Step::Count { server, against } => {
                let cut = against.as_ref().or(self.took_over.as_ref());
                if let (Some(cut), Ok(at)) = (cut, self.session(world, *server)) {
                    let counted = self.count(world, *server, cut).unless_diverged(
                        &self.op,
                        *server,
                        plan.writer,
                    );
                    trace!(world, "  s{at}: {counted:?}");
                    self.check_count(world, plan, at, counted);
                    if counted.is_nothing() || self.op.redis {
                        self.follow(world, plan, *server);
                    }
                }
            }
            Step::Follow(server) => self.follow(world, plan, *server),
            Step::Provider(id, change) => self.ask_operator(world, plan, *id, change)?,
            Step::Checkpoint(_) => {}
            Step::Announce(terms) => self.ask_cloud(world, writer()?, terms, false)?,
            Step::Request(terms) => self.ask_cloud(world, writer()?, terms, true)?,
            Step::Retire(id) => self.retire(world, *id),
            Step::Switchover { .. } => return Err(End::NotApplied),
        }

        Ok(())
    }

    /// Shuts the fenced writer down, after which it can only start as a standby.
    fn retire(&mut self, world: &mut World, id: ServerId) {
        let Ok(at) = self.session(world, id) else {
            return;
        };
        if world.cluster.servers[at].role() == WriteRole::Fenced {
            world.reach("move: the writer is shut down");
            world.pass(1);
            let server = &mut world.cluster.servers[at];
            server.stop(server::Power::Stopped);
            server.is_detached = true;
            self.retired = Some(id);
        }
    }

    /// The server, if the session of the last snapshot is still open.
    pub fn session(&self, world: &World, id: ServerId) -> Result<usize, End> {
        let at = self.server(id);
        let seen = self.sight.servers[at];
        let is_open = seen.answers
            && world.cluster.answers(at)
            && world.cluster.servers[at].starts == seen.starts;
        if is_open {
            Ok(at)
        } else {
            Err(End::NotApplied)
        }
    }

    /// Observes one server again.
    fn observe_server(&mut self, world: &World, id: ServerId) {
        let at = self.server(id);
        self.snapshot.servers[id] = Server::Answers(world.cluster.state(at));
        self.sight.servers[at] = Glimpse::of(world, at, true);
    }

    fn set_barred(&self, world: &mut World, id: ServerId, is_barred: bool) {
        let region = world.cluster.servers[self.server(id)].region;
        world.cluster.regions[region].is_barred = is_barred;
        world.cluster.run_guards();
    }

    /// Waits until a standby has replayed a log. PostgreSQL compares only positions.
    fn replay(&self, world: &mut World, standby: ServerId, of: ServerId) -> Result<(), End> {
        let Some(target) = self.snapshot.state(of) else {
            return Ok(());
        };

        for _ in 0..CATCH_UP {
            let server = &world.cluster.servers[self.session(world, standby)?];
            let is_done = match &target.log {
                Log::Wal { received, .. } => {
                    !server.is_primary() && server.applied().position >= *received
                }
                Log::Gtids { received, .. } => {
                    server.applied().gtid_set(server.product).lacks(received) == 0
                }
                Log::Offsets(offsets) => server.offsets().lacks(offsets) == Some(0),
            };

            if is_done {
                return Ok(());
            }
            if server.is_primary() || server.is_paused {
                break;
            }

            world.pass(1);
        }

        Err(End::NotApplied)
    }

    fn fence(
        &mut self,
        world: &mut World,
        id: ServerId,
        record: bool,
        was_writer: bool,
    ) -> Result<(), End> {
        let at = self.server(id);
        let is_postgres = world.cluster.product == Product::Postgres;
        let is_recorded =
            record || (is_postgres && world.cluster.servers[at].role() != WriteRole::Fenced);
        let notes = Notes {
            was_writer: Some(was_writer),
            ..Notes::default()
        };

        // A fenced Valkey server accepts no record.
        if is_recorded && (!self.op.redis || world.cluster.servers[at].is_open()) {
            self.write_record(world, id, RejoinStage::Fencing, None, notes.clone())?;
        }

        self.has_shut_out |= was_writer;
        world.cluster.servers[at].is_read_only = true;
        world.interfere()?;
        self.session(world, id)?;
        if world.cluster.servers[at].is_open() {
            return Err(End::NotApplied);
        }
        if is_recorded && !self.op.redis {
            self.write_record(world, id, RejoinStage::Fenced, None, notes)?;
        }

        world
            .truth
            .promotions
            .iter_mut()
            .for_each(|promotion| promotion.unfenced.retain(|other| *other != at));
        self.observe_server(world, id);
        self.fenced
            .extend(self.snapshot.state(id).map(|state| (id, state.clone())));
        Ok(())
    }

    fn admit(
        &mut self,
        world: &mut World,
        id: ServerId,
        plan: &AttemptPlan,
        admission: Admission,
    ) -> Result<(), End> {
        let at = self.session(world, id)?;
        let unfenced = plan
            .unfenced
            .iter()
            .map(|id| self.op.nodes[*id].target.address.to_string());
        let mut notes = Notes {
            loss: plan.loss,
            unfenced: Some(unfenced.collect()),
            ..Notes::default()
        };
        let mut new_number = None;
        if let Admission::New { number, after } = admission {
            if !self.has_promoted {
                self.check_promotion(world, plan, at);
            }

            let accepted_writes = self
                .snapshot
                .state(id)
                .is_some_and(ReportedState::may_have_own_commits);
            let cut = self.took_over.take().unwrap_or_else(|| {
                let cut = cut(world, at);
                let server = &world.cluster.servers[at];
                let late = accepted_writes && server.product == Product::Postgres;
                let record = server.applied().record.as_ref();
                let is_recorded = record.is_some_and(|record| {
                    !record.is_fence() && record.timeline == server.timeline()
                });
                let fork = if is_recorded { None } else { server.forked_at };
                let timeline = cut
                    .timeline
                    .map(|timeline| timeline - u32::from(fork.is_some()));
                TookOver {
                    position: fork.unwrap_or(cut.position),
                    timeline,
                    late,
                    ..cut
                }
            });
            self.took_over = Some(TookOver { after, ..cut });
            notes.promoted = Some(self.token);
            notes.took_over = self.took_over.clone();
            new_number = Some(number);
        }

        self.has_promoted = true;
        self.let_applications_in(world, id, new_number, notes.clone())?;
        if new_number.is_some() {
            self.note_promotion(world, at);
        }

        world.interfere()?;
        self.session(world, id)?;
        if world.cluster.product == Product::Postgres {
            world.cluster.write(at, Change::Proof);
        }

        self.write_record(
            world,
            id,
            RejoinStage::Writer,
            new_number,
            Notes {
                written: true,
                ..notes
            },
        )?;
        self.observe_server(world, id);
        Ok(())
    }

    pub fn let_applications_in(
        &self,
        world: &mut World,
        id: ServerId,
        number: Option<u32>,
        notes: Notes,
    ) -> Result<(), End> {
        let at = self.server(id);
        // Valkey's record is the first write of the new stream.
        if self.op.redis && world.cluster.servers[at].is_primary() {
            world.cluster.make_writable(at);
        }
        self.write_record(world, id, RejoinStage::Writer, number, notes)?;
        world.cluster.make_writable(at);
        Ok(())
    }

    fn write_record(
        &self,
        world: &mut World,
        id: ServerId,
        stage: RejoinStage,
        number: Option<u32>,
        notes: Notes,
    ) -> Result<(), End> {
        let at = self.server(id);
        let server = &world.cluster.servers[at];
        let known = server.applied().record.as_deref();
        if !server.is_primary()
            || server.is_stuck
            || known.is_some_and(|known| known.token > self.token)
        {
            return Err(End::NotApplied);
        }

        let earlier = known
            .filter(|known| known.is_of(&self.key))
            .map(|known| known.notes.clone());
        let promoted = known.map_or(Some(Token::default()), FenceRecord::promotion);
        let earlier = Notes {
            promoted,
            ..earlier.unwrap_or_default()
        };
        let mut own = earlier.own.clone();
        own.push(server.applied().transactions.cast_signed() + 1);
        let timeline = if server.product == Product::Postgres {
            None
        } else {
            number
        };
        let record = FenceRecord {
            token: self.token,
            key: self.key.clone(),
            stage,
            region: self.op.nodes[id].region.clone(),
            timeline: timeline.unwrap_or(server.timeline()),
            owed: None,
            // Two servers do not write their records in the same microsecond.
            since: wall(world.cluster.now) + Duration::from_micros(at as u64),
            notes: Notes {
                of: execution_of(&self.key).to_owned(),
                own,
                ..notes
            }
            .over(earlier),
        };
        world.cluster.write(
            at,
            Change::Record {
                record: Arc::new(record),
                can_login: stage == RejoinStage::Writer,
            },
        );
        Ok(())
    }

    fn count(&self, world: &World, id: ServerId, cut: &TookOver) -> Counted {
        let server = &world.cluster.servers[self.server(id)];
        if let Some(Log::Gtids { received, .. }) = self.snapshot.state(id).map(|state| &state.log) {
            let read = if server.product == Product::Mysql {
                GtidSet::mysql
            } else {
                GtidSet::mariadb
            };
            let transactions = read(&cut.snapshot).map_or(u64::MAX, |cut| cut.lacks(received));
            return Counted {
                transactions,
                bytes: None,
                exact: !cut.late,
            };
        }

        if let Some((state, cut)) = self.snapshot.state(id).zip(Offsets::parse(&cut.snapshot))
            && let Log::Offsets(own) = &state.log
        {
            return Counted::by_offsets(own, state.is_primary(), &cut);
        }

        count_by_ids(server, cut)
    }

    /// Repoints a MySQL server if a user for replication is configured. Otherwise the agent only
    /// gives advice.
    fn follow(&mut self, world: &mut World, plan: &AttemptPlan, id: ServerId) {
        let (Some(writer), Ok(at), Act::Apply) = (plan.writer, self.session(world, id), self.act)
        else {
            return;
        };
        if let Some(change) = provider::repointing(&self.snapshot, id, writer) {
            let _ = self.ask_operator(world, plan, id, &change);
        }

        if self.op.redis
            && let Some(state) = self.snapshot.state(writer)
        {
            return self.follow_if_contained(world, at, (self.server(writer), &state.log));
        }

        let writer = self.server(writer);
        self.check_overwrite(world, at, writer);
        let server = &mut world.cluster.servers[at];
        let follows = server.source == Some(writer) && server.connection.is_some();
        if !follows
            && self
                .op
                .mysql
                .as_ref()
                .is_some_and(|mysql| mysql.replication.is_some())
        {
            // RESET REPLICA discards the relay log.
            server.truncate(server.replayed);
            world.cluster.repoint(at, writer);
        }
    }
}

/// The transactions that a server has now.
pub(super) fn cut(world: &World, at: usize) -> TookOver {
    let applied = world.cluster.servers[at].applied();
    let snapshot = match world.cluster.product {
        Product::Postgres => applied.transactions.to_string(),
        Product::Valkey => world.cluster.servers[at].offsets().to_string(),
        product => applied.gtid_set(product).to_string(),
    };
    let timeline = (world.cluster.product == Product::Postgres).then_some(1 + applied.forks);
    TookOver {
        position: applied.position,
        snapshot,
        timeline,
        ..TookOver::default()
    }
}

/// Counts what a PostgreSQL server has committed beyond a cut.
pub(super) fn count_by_ids(server: &server::Server, cut: &TookOver) -> Counted {
    let applied = server.applied();
    let own = applied
        .record
        .as_ref()
        .map_or(&[][..], |record| &record.notes.own);
    let last: i64 = cut.snapshot.parse().unwrap_or_default();
    let beyond = last + 1..=applied.transactions.cast_signed();
    let counted = Counted {
        transactions: beyond
            .filter(|transaction| !own.contains(transaction))
            .count() as u64,
        bytes: Some(server.log.end().position.saturating_sub(cut.position)),
        exact: server.replayed == server.log.len() && !cut.late,
    };
    counted.by_ids(
        cut,
        server.timeline(),
        server.is_primary(),
        applied.transactions.cast_signed() >= last,
    )
}
