//! Shuts the fenced writer of a planned move down before the promotion, so that its log ends where
//! the new writer's begins.
//!
//! ```text
//!  fenced ──retire──► standby.signal, stopped ──another server is the writer──► started as a standby of no server
//!     ▲                         │
//!     └─────────resume──────────┘
//! ```
//! The server stays stopped until the promotion is seen, because a start as a standby empties its
//! unlogged tables. The agent then starts it without any call, so that a daemon which fails after
//! the promotion does not leave it down.

use std::fs::File;
use std::io;
use std::time::Duration;

use pointsman_base::{Timestamp, Token};
use pointsman_config::HostProduct;
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::rejoin::Installation;
use pointsman_promotion::{ServerId, WriteRole};
use pointsman_workflow::{DatabaseOp, Outcome};
use serde::{Deserialize, Serialize};

use super::attempt::start_as_standby;
use super::directory::{self, Directory, at};
use super::replace::{self, Connection};
use super::tools::Source;
use super::{Host, aside, blockers, facts, is_local, local_server};
use crate::Agents;
use crate::database::host;
use crate::database::postgres::node::Node;
use crate::database::task::{Task, inspection, pause};
use crate::pg_control;
use pointsman_attempt::ServerSession;
use pointsman_attempt::Survey;
use pointsman_attempt::{Description, HostAnswer, HostFailure, HostOrder, HostRequest};

const FILE: &str = "retired.json";
/// Time limit of a shutdown or a start. They continue when the promotion has stopped waiting.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(3600);
/// For this long after a shutdown, the agent looks for the new writer often.
const EAGER_FOR: Duration = Duration::from_secs(60);
const EAGER_PAUSE: Duration = Duration::from_millis(100);

/// The content of [`FILE`].
#[derive(Default, Serialize, Deserialize)]
struct Marker {
    /// No request with this token or an older one shuts the server down any more.
    spent: Token,
    retirement: Option<Retirement>,
}

#[derive(Serialize, Deserialize)]
struct Retirement {
    execution: String,
    since: Timestamp,
    op: DatabaseOp,
}

impl Marker {
    fn read(directory: Directory<'_>) -> io::Result<Self> {
        let path = directory.work.join(FILE);
        let Some(bytes) = directory::read_start(&path, u64::MAX)? else {
            return Ok(Self::default());
        };
        at(
            &path,
            serde_json::from_slice(&bytes).map_err(io::Error::from),
        )
    }

    fn write(&self, directory: Directory<'_>) -> io::Result<()> {
        directory::write(&directory.work.join(FILE), &serde_json::to_string(self)?)
    }
}

fn failure(why: &impl ToString, may_take_effect: bool) -> HostFailure {
    HostFailure {
        why: why.to_string(),
        may_take_effect,
    }
}

fn text(outcome: &Outcome) -> &str {
    outcome.kind_and_text().1
}

async fn lock(directory: Directory<'_>, until: Deadline) -> io::Result<File> {
    loop {
        if let Some(alone) = host::directory::lock(directory.work)? {
            return Ok(alone);
        }
        if !pause(until).await {
            return Err(io::Error::other(format!(
                "another stage is working on {}",
                directory.data.display()
            )));
        }
    }
}

/// Performs a request of a promotion.
pub(crate) async fn serve(agents: &Agents, order: &HostOrder) -> Result<HostAnswer, HostFailure> {
    let op = &order.op;
    let (host, id) = local_server(agents, op).map_err(|outcome| failure(&text(&outcome), false))?;
    if let Some(why) = blockers(&host, op).into_iter().next() {
        return Err(failure(&why, false));
    }

    let deadline =
        Clock.deadline(Duration::try_from_secs_f64(order.timeout_seconds).unwrap_or_default());
    let observing = inspection("retire", op, deadline);
    let task = Task {
        agents,
        call: &observing,
        op,
        deadline,
    };
    let host = &host;
    match order.request {
        HostRequest::Describe => {
            let marker = Marker::read(Directory::of(host)).map_err(|why| failure(&why, false))?;
            Ok(HostAnswer::Described(Description {
                server: host.server.clone(),
                standby_name: own_server(task, host, id)
                    .await
                    .ok()
                    .map(|(_, settings)| Connection::standby_name(host, &settings)),
                retired_by: marker.retirement.map(|retirement| retirement.execution),
            }))
        }
        HostRequest::Checkpoint => {
            let checkpoint = Source {
                host,
                address: &host.server,
                deadline,
            }
            .checkpoint()
            .await;
            checkpoint
                .map(|()| HostAnswer::Done)
                .map_err(|why| failure(&why, false))
        }
        HostRequest::Retire => retire(task, host, id, order).await.map(HostAnswer::Retired),
        HostRequest::Resume => resume(task, host, id, order)
            .await
            .map(|()| HostAnswer::Done)
            .map_err(|why| failure(&why, true)),
    }
}

async fn own_server(
    task: Task<'_>,
    host: &Host,
    id: ServerId,
) -> io::Result<(Node, facts::Settings)> {
    let node = Node::connect(task, &task.op.nodes[id], task.deadline.left()).await;
    let node = node.map_err(|error| io::Error::other(error.to_string()))?;
    let settings = facts::settings(&node, task).await?;
    is_local(host, &settings).map_err(io::Error::other)?;
    Ok((node, settings))
}

async fn retire(
    task: Task<'_>,
    host: &Host,
    id: ServerId,
    order: &HostOrder,
) -> Result<u64, HostFailure> {
    let directory = Directory::of(host);
    let name = task.op.name_of(&task.op.nodes[id]);
    let prepared = async {
        let alone = lock(directory, task.deadline.within(Duration::from_secs(1))).await?;
        let (mut node, settings) = own_server(task, host, id).await?;
        let (state, _) = node
            .read_state(task)
            .await
            .map_err(|error| io::Error::other(error.failure.description))?;
        let is_own = |key: &str| pointsman_promotion::execution_of(key) == order.execution;
        let is_fenced = state.role == WriteRole::Fenced
            && state
                .record
                .is_some_and(|it| is_own(&it.key) && it.token <= order.token);

        // Tokens start again if the daemon has lost its state, but then another execution has
        // written the fence.
        let marker = Marker::read(directory)?;
        if !is_fenced || marker.spent == order.token {
            return Err(io::Error::other(format!(
                "this attempt has not fenced {name}"
            )));
        }

        settings.can_follow(&name).map_err(io::Error::other)?;
        directory.check_space(aside::space(&host.data)?).await?;
        Connection::keep(directory, &settings)?;
        Ok(alone)
    };

    let _alone = prepared.await.map_err(|why| failure(&why, false))?;
    let retirement = Retirement {
        execution: order.execution.clone(),
        since: Clock.now().wall,
        op: order.op.clone(),
    };
    let changed = |why: io::Error| failure(&why, true);
    Marker {
        spent: order.token,
        retirement: Some(retirement),
    }
    .write(directory)
    .map_err(changed)?;
    directory::forbid_primary(&host.data).map_err(changed)?;
    let stopped = host::stop(host, directory, &name, Clock.deadline(CHANGE_TIME_MAX)).await;
    stopped.map_err(|outcome| failure(&text(&outcome), true))?;
    let last_record = pg_control::last_record(&directory.control_file().map_err(changed)?);
    last_record.ok_or_else(|| failure(&"its `stop` command does not shut it down cleanly", true))
}

async fn resume(task: Task<'_>, host: &Host, id: ServerId, order: &HostOrder) -> io::Result<()> {
    let directory = Directory::of(host);
    let name = task.op.name_of(&task.op.nodes[id]);
    let _alone = lock(directory, task.deadline).await?;
    let failed = |outcome: Outcome| io::Error::other(text(&outcome).to_owned());
    let retirement = Marker::read(directory)?.retirement;
    if retirement
        .as_ref()
        .is_some_and(|retirement| retirement.execution != order.execution)
    {
        return Err(io::Error::other(format!(
            "another execution has shut {name} down"
        )));
    }

    if retirement.is_some() {
        let is_primary = own_server(task, host, id)
            .await
            .is_ok_and(|(node, _)| !node.facts.in_recovery);
        let deadline = Clock.deadline(CHANGE_TIME_MAX);
        if directory.is_in_use() && !is_primary {
            host::stop(host, directory, &name, deadline)
                .await
                .map_err(failed)?;
        }

        directory::make_primary(&host.data, &[])?;
        if !is_primary {
            host::start(host, &name, deadline).await.map_err(failed)?;
        }
    }

    Marker {
        spent: order.token,
        retirement: None,
    }
    .write(directory)
}

/// Starts a retired server as a standby once another server is the writer. Returns when to check
/// again; `None` if there is no hurry.
pub(crate) async fn tend(agents: &Agents) -> Option<Duration> {
    let any = agents
        .host
        .as_deref()
        .filter(|host| matches!(host.product, HostProduct::Postgres(_)))?;
    let Retirement { op, since, .. } = Marker::read(Directory::of(any)).ok()?.retirement?;
    let (host, id) = local_server(agents, &op).ok()?;
    if let Err(error) = settle(agents, &host, id, &op).await {
        pointsman_log::warn!(%error, "the server that a move has shut down is not started");
        return None;
    }

    let age = Duration::try_from(Clock.now().wall.duration_since(since)).unwrap_or_default();
    (age < EAGER_FOR).then_some(EAGER_PAUSE)
}

async fn settle(agents: &Agents, host: &Host, id: ServerId, op: &DatabaseOp) -> io::Result<()> {
    let directory = Directory::of(host);
    let deadline = Clock.deadline(CHANGE_TIME_MAX);
    let observing = inspection("retire", op, deadline);
    let task = Task {
        agents,
        call: &observing,
        op,
        deadline,
    };

    // A login to a distant successor can take longer than a quick try, and this server would then
    // stay down.
    let snapshot = Survey::<Node>::open(task, |other| other != id)
        .await
        .snapshot()
        .clone();
    let has_successor = snapshot
        .reachable()
        .any(|(other, state)| other != id && state.role == WriteRole::Writer);
    let own = snapshot.state(id).map(|state| state.role);
    if !has_successor && own != Some(WriteRole::Writer) {
        return Ok(());
    }
    let Some(_alone) = host::directory::lock(directory.work)? else {
        return Ok(());
    };

    let marker = Marker::read(directory)?;
    let Some(Retirement { execution, .. }) = &marker.retirement else {
        return Ok(());
    };

    let done = Marker {
        spent: marker.spent,
        retirement: None,
    };
    match (own, directory.installation()) {
        // It is still shutting down.
        (None, Installation::Running) => Ok(()),
        (None, Installation::StoppedStandby) => {
            replace::detach(&host.data)?;
            let started = start_as_standby(host, &op.name_of(&op.nodes[id]), execution, task).await;
            // After a failure it is left to a rejoin, which reports the reason.
            done.write(directory)
                .and(started.map_err(|outcome| io::Error::other(text(&outcome).to_owned())))
        }
        // The shutdown has failed, and an operator has let applications in again.
        (Some(WriteRole::Writer), _) if !has_successor => {
            directory::make_primary(&host.data, &[])?;
            done.write(directory)
        }
        _ => done.write(directory),
    }
}

/// Lets the start of a retired server end before a rejoin begins.
pub(super) async fn await_start(directory: Directory<'_>, deadline: Deadline) {
    let until = deadline.within(deadline.left().min(EAGER_FOR) / 2);
    while Marker::read(directory).is_ok_and(|marker| marker.retirement.is_some())
        && pause(until).await
    {}
    // The marker is removed just before the lock is released.
    let _ = lock(directory, until.within(Duration::from_secs(1))).await;
}
