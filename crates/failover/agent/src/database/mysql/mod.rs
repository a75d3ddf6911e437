//! The steps of a promotion for MySQL and MariaDB.
//!
//! **The fence** is `read_only`. It refuses the writes of all applications, including open
//! transactions, and takes effect once no commit is in progress. With MySQL, `super_read_only` also
//! blocks administrators and survives restarts (`SET PERSIST`). With MariaDB, the configuration
//! file must set `read_only = ON`. An old writer therefore restarts read-only, even if it was lost
//! before it could be fenced.
//!
//! **The fence record** (`pointsman.fence`) is written before and after the fence, and is
//! replicated like other data. A server that a promotion has replaced gets no record, because a
//! transaction that only this server has would keep it from following the new writer.
//!
//! **Catching up** uses GTIDs: the new writer must have every transaction that the old writer had
//! when it was fenced.
//!
//! **The promotion** resets the source, writes the record, and then switches `read_only` off. A
//! server that stops in between accepts no writes, and the next attempt continues from there.

mod changes;
mod commits;
mod fence;
mod follow;
mod inspect;
mod lock;
mod node;
mod privileges;
mod proof;
mod record;
pub(super) mod rejoin;
pub(super) mod returned_sessions;
mod role;
mod settings;
mod writers;

use std::time::Duration;

pub(super) use node::Node;

use pointsman_io::mysql::{MysqlFailure, Product, ServerRole, Source};
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::{
    ConfiguredSource, Counted, Defect, FenceRecord, Log, ReportedState, Stream, Stuck, WriteRole,
};
use pointsman_workflow::{Act, DatabaseNode, Outcome, TookOver};

use self::settings::Settings;
use super::task::Task;
use crate::CallResult;
use pointsman_attempt::Pulse;
use pointsman_attempt::{
    Depth, Fencing, NoAnswer, ProvenFence, ServerSession, SessionShelf, WriterEntry,
};

/// Too many connections, of all users or of this one.
const NO_ROOM: [u16; 3] = [1040, 1203, 1226];

pub(super) fn perform(task: Task<'_>) -> impl Future<Output = Outcome> {
    pointsman_attempt::perform::<Node>(task)
}

fn no_answer(error: MysqlFailure) -> NoAnswer {
    NoAnswer {
        soon: error.code.is_some_and(|code| NO_ROOM.contains(&code)),
        failure: error.failure,
    }
}

impl Node {
    fn log(&self) -> Log {
        Log::Gtids {
            executed: self.state.executed.clone(),
            received: self.state.received.clone(),
        }
    }

    /// The source of a server that has exactly one.
    fn only_source(&self) -> Option<ConfiguredSource> {
        let source = self.state.source.as_ref()?;
        (self.state.sources == 1).then(|| ConfiguredSource {
            address: source.address.clone(),
            name: source.id.clone(),
        })
    }

    /// The connection to the source, if there is one.
    async fn stream(&mut self, task: Task<'_>) -> Result<Option<(Stream, Pulse)>, MysqlFailure> {
        const HEARTBEATS: &str = "SELECT SUM(count_received_heartbeats) FROM \
                                  performance_schema.replication_connection_status";
        let Some(source) = self.state.source.clone().filter(|source| source.connected) else {
            return Ok(None);
        };

        let heartbeats = match self.state.product {
            Product::Mariadb => 0.0,
            // The missing privilege is reported as a defect.
            Product::Mysql => self
                .value(task, HEARTBEATS)
                .await
                .unwrap_or_default()
                .parse()
                .unwrap_or_default(),
        };

        let (setting, timeout) = Settings::of(self, task).await?.receiver_timeout();
        let stream = Stream {
            from: Some(source.id),
            position: None,
            silent_for: None,
            active: false,
            timeout,
            setting,
        };
        Ok(Some((
            stream,
            Pulse {
                connection: 0,
                counter: Some(heartbeats + source.read as f64),
            },
        )))
    }
}

impl ServerSession for Node {
    type Platform = crate::Agents;

    async fn open(task: Task<'_>, spec: &DatabaseNode, budget: Duration) -> Result<Self, NoAnswer> {
        let mut node = Self::connect(task, spec, budget).await.map_err(no_answer)?;
        node.record = record::read(&mut node, task).await.map_err(no_answer)?;
        Ok(node)
    }

    fn shelf(agents: &crate::Agents) -> Option<&SessionShelf<Self>> {
        Some(&agents.shelves.mysql)
    }

    async fn adopt(&mut self, task: Task<'_>) -> Result<(), NoAnswer> {
        let settings = node::session_settings(task);
        self.sql(task, &settings).await.map(drop).map_err(no_answer)
    }

    async fn record(&mut self, task: Task<'_>) -> Result<Option<FenceRecord>, NoAnswer> {
        self.record = record::read(self, task).await.map_err(no_answer)?;
        Ok(self.record.clone())
    }

    async fn read_state(
        &mut self,
        task: Task<'_>,
    ) -> Result<(ReportedState, Option<Pulse>), NoAnswer> {
        let record = self.record(task).await?;
        let role = match self.refresh(task).await.map_err(no_answer)?.role() {
            ServerRole::Writer | ServerRole::WritableReplica => WriteRole::Writer,
            ServerRole::Idle => WriteRole::Fenced,
            ServerRole::Replica => WriteRole::Standby,
        };
        let measured = self.stream(task).await.map_err(no_answer)?;
        let (stream, pulse) = if role == WriteRole::Standby {
            measured.unzip()
        } else {
            (None, None)
        };
        let state = ReportedState {
            names: vec![self.state.id.clone()],
            record,
            stream,
            source: self.only_source(),
            stalled: if role == WriteRole::Standby {
                self.state.source.as_ref().and_then(Source::trouble)
            } else {
                None
            },
            late_commits: self
                .fenced_at
                .as_ref()
                .map_or(0, |fenced| fenced.lacks(&self.state.executed)),
            busy: task.call.act == Act::Observe
                && self.is_locked_by_another(task).await.map_err(no_answer)?,
            ..ReportedState::new(role, self.log())
        };
        Ok((state, pulse))
    }

    async fn inspect(
        &mut self,
        task: Task<'_>,
        _: &ReportedState,
        depth: Depth,
    ) -> Result<Vec<Defect>, NoAnswer> {
        inspect::defects(self, task, depth).await.map_err(no_answer)
    }

    async fn waiting_commit(&mut self, task: Task<'_>) -> Result<Option<Stuck>, NoAnswer> {
        Ok(self
            .commits_wait_for_disk(task)
            .await
            .map_err(no_answer)?
            .then_some(Stuck::Hangs))
    }

    async fn disk_fails(&mut self, _: Task<'_>) -> bool {
        self.disk_fails
    }

    async fn lock(&mut self, task: Task<'_>) -> CallResult<()> {
        self.take_lock(task).await
    }

    async fn reconnect(&mut self, task: Task<'_>) -> CallResult<()> {
        changes::connect(self, task).await
    }

    async fn renew_stream(&mut self, task: Task<'_>) -> CallResult<bool> {
        changes::renew_stream(self, task).await
    }

    async fn fence(
        &mut self,
        task: Task<'_>,
        fencing: Fencing,
        shut: &mut Option<Vec<String>>,
    ) -> CallResult<ProvenFence> {
        fence::fence(self, task, fencing, shut).await
    }

    async fn replay(&mut self, task: Task<'_>, log: &Log, until: Deadline) -> CallResult<()> {
        let Log::Gtids { received, .. } = log else {
            return Ok(());
        };
        changes::replay(self, task, received, until).await
    }

    async fn promote(&mut self, task: Task<'_>, requested: &mut bool) -> CallResult<TookOver> {
        changes::promote(self, task, requested).await?;
        self.cut(task)
            .await
            .map_err(|outcome| changes::half(self.region(), outcome))
    }

    async fn cut(&mut self, task: Task<'_>) -> CallResult<TookOver> {
        self.current(task).await?;
        Ok(TookOver {
            written_until: Some(Clock.now().wall.as_microsecond()),
            ..self.log().as_cut().unwrap_or_default()
        })
    }

    async fn admit(&mut self, task: Task<'_>, entry: &WriterEntry<'_>) -> CallResult<Vec<String>> {
        match self.role() {
            ServerRole::Writer => {
                record::write(self, task, pointsman_promotion::RejoinStage::Writer, entry).await?;
            }
            _ => changes::accept_writes(self, task, entry)
                .await
                .map_err(|outcome| changes::half(self.region(), outcome))?,
        }
        Ok(Vec::new())
    }

    async fn prove(&mut self, task: Task<'_>, entry: &WriterEntry<'_>) -> CallResult<String> {
        changes::prove(self, task, entry).await
    }

    async fn count(&mut self, task: Task<'_>, cut: &TookOver) -> Result<Counted, NoAnswer> {
        commits::beyond(self, task, cut).await.map_err(no_answer)
    }

    async fn follow(
        &mut self,
        task: Task<'_>,
        (writer, state): (&DatabaseNode, &ReportedState),
    ) -> Option<String> {
        let own = &self.state;
        if matches!(&state.log, Log::Gtids { executed, .. } if own.executed.lacks_own(&own.id, executed))
        {
            let name = task.op.name_of(&self.spec);
            let writer = task.op.name_of(writer);
            return Some(format!(
                "{name} has lost transactions of its own that {writer} has, and replication would \
                 skip them: rebuild {name} as a copy of {writer}, which a stage with `role: \
                 standby` does"
            ));
        }

        let follows = self
            .state
            .source
            .as_ref()
            .is_some_and(|source| source.runs() && state.names.contains(&source.id));
        if follows {
            None
        } else {
            Some(follow::follow(self, task, writer).await)
        }
    }

    async fn syncs_commits(&mut self, task: Task<'_>) -> bool {
        let settings = settings::Settings::of(self, task).await;
        settings.is_ok_and(|it| {
            it.is("sync_binlog", "1") && it.is("innodb_flush_log_at_trx_commit", "1")
        })
    }

    async fn assume_role(&mut self, task: Task<'_>, expects_standby: bool) -> Option<String> {
        role::assume(self, task, expects_standby).await
    }

    fn unfence(_: &[String]) -> String {
        "SET GLOBAL read_only = OFF".to_owned()
    }
}
