//! The steps of a promotion for Redis and Valkey.
//!
//! **The fence** makes the server a read-only replica of an address at which nothing can listen,
//! and `CONFIG REWRITE` keeps that over restarts. Such a server expires no keys and sends no pings,
//! so its offset is final. Its replicas stay connected and receive the rest of its stream.
//!
//! **The fence record** is a comment in a function library, and is replicated like other data. It
//! is written before the fence, because a replica accepts no writes.
//!
//! **Catching up** uses replication IDs and offsets: the new primary must have the old one's stream
//! up to its end.
//!
//! **The promotion** first detaches the replica in the same way as a fence, and then lets it accept
//! writes. A server that stops in between accepts no writes, and the next attempt continues from
//! there.
//!
//! **Other servers** follow the new primary only if it has all of their data, because a
//! resynchronisation discards the rest. Otherwise they stay fenced, and save an RDB file.
//!
//! **Sentinels** stop monitoring before the fence, and those of the new region start after the
//! promotion.

mod changes;
mod follow;
mod inspect;
mod lock;
mod node;
mod record;
pub(super) mod rejoin;
pub(super) mod returned_sessions;
mod save;
mod sentinels;

use std::time::Duration;

pub(super) use node::Node;

use pointsman_cluster::Offsets;
use pointsman_io::redis::{ServerRole, Source};
use pointsman_io::{Deadline, Failure, FailureClass};
use pointsman_promotion::{
    Counted, Defect, FenceRecord, Log, RedisMemory, ReportedState, ServerProfile, Stream, WriteRole,
};
use pointsman_workflow::{Act, DatabaseNode, Outcome, TookOver};

use super::task::Task;
use crate::CallResult;
use pointsman_attempt::Pulse;
use pointsman_attempt::{Depth, Fencing, NoAnswer, ProvenFence, ServerSession, WriterEntry};

/// The setting that limits how long a replica waits for a silent primary.
const TIMEOUT: &str = "repl-timeout";

pub(super) async fn perform(task: Task<'_>) -> Outcome {
    let outcome = pointsman_attempt::perform::<Node>(Task {
        deadline: sentinels::steps_deadline(task),
        ..task
    })
    .await;
    // After a failed move, starting the writer's Sentinels again is part of undoing the fence.
    sentinels::settle(
        Task {
            deadline: task.deadline.plus(task.call.undo_time()),
            ..task
        },
        outcome,
    )
    .await
}

fn no_answer(failure: Failure) -> NoAnswer {
    NoAnswer {
        failure,
        soon: false,
    }
}

impl Node {
    fn log(&self) -> Log {
        Log::Offsets(self.state.offsets.clone())
    }

    /// The connection to the source, if there is one.
    async fn stream(&mut self, task: Task<'_>) -> Result<Option<(Stream, Pulse)>, Failure> {
        let Some(Source {
            address,
            silent_for: Some(silent_for),
            ..
        }) = self.state.source.clone()
        else {
            return Ok(None);
        };

        let timeout = Duration::from_secs(
            self.setting(task, TIMEOUT)
                .await?
                .parse()
                .unwrap_or_default(),
        );
        let end = &self.state.offsets.current;

        // A replica may know its source by another address. The replication ID then still names the
        // primary.
        let is_known = task
            .op
            .nodes
            .iter()
            .any(|node| node.target.address == address);
        let stream = Stream {
            from: Some(if is_known {
                address.to_string()
            } else {
                end.id.clone()
            }),
            position: None,
            silent_for: Some(silent_for),
            active: false,
            timeout,
            setting: TIMEOUT,
        };

        // The primary's pings are part of the stream.
        Ok(Some((
            stream,
            Pulse {
                connection: 0,
                counter: Some(end.offset as f64),
            },
        )))
    }
}

impl ServerSession for Node {
    type Platform = crate::Agents;

    async fn open(task: Task<'_>, spec: &DatabaseNode, budget: Duration) -> Result<Self, NoAnswer> {
        Self::connect(task, spec, budget).await.map_err(no_answer)
    }

    async fn record(&mut self, task: Task<'_>) -> Result<Option<FenceRecord>, NoAnswer> {
        self.refresh(task).await.map_err(no_answer)?;
        record::read(self).map_err(no_answer)
    }

    async fn read_state(
        &mut self,
        task: Task<'_>,
    ) -> Result<(ReportedState, Option<Pulse>), NoAnswer> {
        let record = self.record(task).await?;
        let role = match self.state.role {
            ServerRole::Primary | ServerRole::WritableReplica => WriteRole::Writer,
            ServerRole::Fenced => WriteRole::Fenced,
            ServerRole::Replica => WriteRole::Standby,
        };
        let measured = self.stream(task).await.map_err(no_answer)?;
        let (stream, pulse) = if role == WriteRole::Standby {
            measured.unzip()
        } else {
            (None, None)
        };
        let mut names = vec![
            self.state.run_id.clone(),
            self.spec.target.address.to_string(),
        ];
        names.extend(
            self.state
                .source
                .is_none()
                .then(|| self.state.offsets.current.id.clone()),
        );
        let busy = match task.call.act {
            Act::Apply => false,
            Act::Observe => match lock::holders(self, task).await {
                Ok(holders) => !holders.is_empty(),
                // Such a user cannot take the lock either, and the missing permission is reported
                // as a defect.
                Err(failure) if failure.class == FailureClass::Denied => false,
                Err(failure) => return Err(no_answer(failure)),
            },
        };

        let stalled = if role == WriteRole::Standby {
            self.state.source.as_ref().and_then(Source::trouble)
        } else {
            None
        };
        let backlog_from = self.state.backlog_from;
        Ok((
            ReportedState {
                names,
                record,
                stream,
                stalled,
                busy,
                backlog_from,
                ..ReportedState::new(role, self.log())
            },
            pulse,
        ))
    }

    async fn inspect(
        &mut self,
        task: Task<'_>,
        state: &ReportedState,
        depth: Depth,
    ) -> Result<Vec<Defect>, NoAnswer> {
        inspect::defects(self, task, state, depth)
            .await
            .map_err(no_answer)
    }

    async fn profile(&mut self, _: Task<'_>) -> Result<ServerProfile, NoAnswer> {
        let memory = RedisMemory {
            used: self.state.used_memory,
            limit: Some(self.state.maxmemory).filter(|it| *it > 0),
        };
        Ok(ServerProfile {
            memory: Some(memory),
            is_last_choice: self.state.no_failover,
            ..ServerProfile::default()
        })
    }

    async fn lock(&mut self, task: Task<'_>) -> CallResult<()> {
        lock::take(self, task).await
    }

    async fn fence(
        &mut self,
        task: Task<'_>,
        fencing: Fencing,
        shut: &mut Option<Vec<String>>,
    ) -> CallResult<ProvenFence> {
        changes::fence(self, task, fencing, shut).await
    }

    async fn bar(task: Task<'_>, region: &str) -> CallResult<()> {
        sentinels::bar(task, region).await
    }

    async fn replay(&mut self, task: Task<'_>, log: &Log, until: Deadline) -> CallResult<()> {
        let Log::Offsets(offsets) = log else {
            return Ok(());
        };
        changes::replay(self, task, offsets, until).await
    }

    async fn promote(&mut self, task: Task<'_>, requested: &mut bool) -> CallResult<TookOver> {
        changes::promote(self, task, requested).await?;
        Ok(self.log().as_cut().unwrap_or_default())
    }

    async fn cut(&mut self, task: Task<'_>) -> CallResult<TookOver> {
        self.current(task).await?;
        Ok(self.log().as_cut().unwrap_or_default())
    }

    async fn admit(&mut self, task: Task<'_>, entry: &WriterEntry<'_>) -> CallResult<Vec<String>> {
        changes::accept_writes(self, task, entry)
            .await
            .map(|()| Vec::new())
    }

    async fn prove(&mut self, task: Task<'_>, entry: &WriterEntry<'_>) -> CallResult<String> {
        changes::prove(self, task, entry).await
    }

    async fn count(&mut self, _: Task<'_>, cut: &TookOver) -> Result<Counted, NoAnswer> {
        let odd = || {
            no_answer(Failure::malformed(
                "the record of the promotion has no valid offsets",
            ))
        };

        // The server is not read again: a replica may have got more from the writer since the cut.
        let cut = Offsets::parse(&cut.snapshot).ok_or_else(odd)?;
        Ok(Counted::by_offsets(
            &self.state.offsets,
            self.state.role != ServerRole::Replica,
            &cut,
        ))
    }

    async fn follow(
        &mut self,
        task: Task<'_>,
        (writer, state): (&DatabaseNode, &ReportedState),
    ) -> Option<String> {
        follow::follow(self, task, writer, state)
            .await
            .unwrap_or_else(|failure| {
                let name = task.op.name_of(&self.spec);
                let writer = task.op.name_of(writer);
                Some(format!(
                    "{name} does not follow {writer} yet: {}",
                    failure.description
                ))
            })
    }

    fn unfence(_: &[String]) -> String {
        "REPLICAOF NO ONE; CONFIG REWRITE".to_owned()
    }
}
