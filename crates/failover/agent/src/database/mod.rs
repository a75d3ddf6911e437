//! Gives the writer role of a database to a region, or takes it away.
//!
//! This module decides nothing. [`survey`] observes the servers, [`pointsman_promotion::assess`]
//! decides, and [`driver`] performs the steps through the product's [`server::Server`].
//!
//! Every step is idempotent. A later attempt finds what an earlier attempt has done and continues
//! from there. An attempt with a newer token first ends the sessions of an older attempt.

mod bootstrap;
mod cloud;
mod driver;
mod host;
mod hosts;
mod mysql;
mod patroni;
mod postgres;
mod provider;
mod pulse;
mod redis;
mod rejoin;
mod rejoin_provided;
mod report;
mod server;
mod survey;
mod task;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_config::{DatabaseHost, HostProduct};
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::{self as promotion, ObservedServer, RegionGuards, WriteRole};
use pointsman_workflow::{
    Call, DatabaseOp, Fence, NodeFenceRecord, Outcome, ReadinessFinding, RejoinOp,
};

use self::host::directory::{Directory, Layout};
use self::mysql::rejoin::installation::Mysql;
use self::postgres::rejoin::directory::Postgres;
use self::server::{Depth, Server};
use self::survey::Survey;
use self::task::Task;
use super::Agents;

pub(super) use bootstrap::{perform as bootstrap, ready as bootstrap_ready};
pub(super) use postgres::rejoin::retire::{serve as serve_host, tend as tend_retired};
pub(super) use pulse::Pulses;
pub(super) use redis::rejoin::{perform as rejoin_redis, ready as rejoin_redis_ready};
pub(super) use survey::LatePositions;

pub(super) async fn perform(
    agents: &Agents,
    call: &Call,
    op: &DatabaseOp,
    deadline: Deadline,
) -> Outcome {
    let task = Task {
        agents,
        call,
        op,
        deadline,
    };
    if let Some((server, lowered)) = op.owed.as_ref().and_then(|owed| owed.restores.as_ref()) {
        return Box::pin(postgres::durability::restore(task, server, lowered))
            .await
            .unwrap_or_else(|ended| ended);
    }

    match op.mysql {
        Some(_) => Box::pin(driver::perform::<mysql::Node>(task)).await,
        None if op.redis => Box::pin(redis::perform(task)).await,
        None => Box::pin(driver::perform::<postgres::Node>(task)).await,
    }
}

/// Makes the server on this host follow the writer.
pub(super) async fn rejoin(
    agents: &Agents,
    call: &Call,
    op: &RejoinOp,
    deadline: Deadline,
) -> Outcome {
    match op.database.mysql {
        Some(_) => mysql::rejoin::perform(agents, call, op, deadline).await,
        None if op.database.provider.is_some() => {
            Box::pin(rejoin_provided::perform(agents, call, op, deadline))
                .await
                .unwrap_or_else(|ended| ended)
        }
        None if op.database.cloud.is_some() => {
            Box::pin(cloud::rejoin(agents, call, op, deadline)).await
        }
        None => postgres::rejoin::perform(agents, call, op, deadline).await,
    }
}

/// Tests whether the server on this host could rejoin. Changes nothing.
pub(super) async fn rejoin_ready(
    agents: &Agents,
    op: &RejoinOp,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    match op.database.mysql {
        Some(_) => Box::pin(mysql::rejoin::ready(agents, op, deadline)).await,
        None if op.database.provider.is_some() => {
            Box::pin(rejoin_provided::ready(agents, op, deadline)).await
        }
        None if op.database.cloud.is_some() => vec![ReadinessFinding::advice(
            "a replaced instance cannot rejoin: the stage prints how to create a new replica",
        )],
        None => Box::pin(postgres::rejoin::ready(agents, op, deadline)).await,
    }
}

/// Removes the spare copies on this host that have expired, or whose space the server needs.
pub(super) async fn tidy(host: &DatabaseHost) {
    // This fails only if the agent is stopping.
    let _ = match host.product {
        HostProduct::Postgres(_) => {
            Directory::<Postgres>::of(host)
                .blocking(|own| own.tidy(0))
                .await
        }
        HostProduct::Mysql(_) => {
            Directory::<Mysql>::of(host)
                .blocking(|own| own.tidy(0))
                .await
        }
    };
}

/// Removes a copy that a rejoin has kept on this host.
///
/// # Errors
/// The path is not such a copy, a server runs on it, or a rejoin is working next to it.
pub fn discard(copy: &Path) -> io::Result<()> {
    host::kept::discard(copy, |copy| {
        Postgres::is_in_use(copy) || (copy.join(Mysql::MARKER).exists() && Mysql::is_in_use(copy))
    })
}

/// Tests whether the writer could be moved now. Changes nothing.
pub(super) async fn ready(
    agents: &Agents,
    op: &DatabaseOp,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let call = task::inspection("ready", op, deadline);
    let task = Task {
        agents,
        call: &call,
        op,
        deadline,
    };
    match op.mysql {
        Some(_) => Box::pin(readiness::<mysql::Node>(task)).await,
        None if op.redis => Box::pin(readiness::<redis::Node>(task)).await,
        None => Box::pin(readiness::<postgres::Node>(task)).await,
    }
}

async fn readiness<S: Server>(task: Task<'_>) -> Vec<ReadinessFinding> {
    let mut survey = Survey::<S>::open(task, |_| true).await;
    let earlier = survey.snapshot().clone();
    survey.refresh(Depth::Notes).await;
    let mut findings = promotion::readiness(survey.snapshot(), &earlier, task.op);
    for (id, state) in survey.snapshot().reachable() {
        let region = &task.op.nodes[id].region;
        let writes = state.role != WriteRole::Standby;
        findings.extend(
            task.agents
                .guards
                .trouble(&task.op.cluster, region, writes)
                .await,
        );
    }

    findings
        .extend(crate::pooler::client::ready(task.net(), &task.op.poolers, task.statement()).await);
    if task.op.context.wants_takeovers {
        let takeovers =
            promotion::takeovers(survey.snapshot(), task.op, &guards_by_region(task).await);
        findings.push(ReadinessFinding {
            takeovers: Some(Box::new(takeovers)),
            ..ReadinessFinding::advice("")
        });
    }

    findings
}

async fn guards_by_region(Task { agents, op, .. }: Task<'_>) -> BTreeMap<String, RegionGuards> {
    let mut servers = BTreeMap::<&str, usize>::new();
    op.nodes
        .iter()
        .for_each(|node| *servers.entry(&node.region).or_default() += 1);
    let mut guards = BTreeMap::new();
    for (region, servers) in servers {
        guards.insert(
            region.to_owned(),
            agents.guards.of_region(&op.cluster, region, servers).await,
        );
    }

    guards
}

/// Asks all servers for their role. One that cannot be the writer because of Patroni is left out.
pub(super) async fn observed(
    agents: &Agents,
    op: &DatabaseOp,
    patience: Duration,
) -> Vec<ObservedServer> {
    // A survey gives each server a quarter of the time. A server that misses it may get a bar, so
    // the limit is generous.
    let deadline = Clock.deadline(patience * 4);
    let call = task::inspection("roles", op, deadline);
    let task = Task {
        agents,
        call: &call,
        op,
        deadline: Clock.deadline(patience.max(op.context.timeout) * 4),
    };
    let snapshot = match op.mysql {
        Some(_) => Box::pin(Survey::<mysql::Node>::open(task, |_| false))
            .await
            .snapshot()
            .clone(),
        None if op.redis => Box::pin(Survey::<redis::Node>::open(task, |_| false))
            .await
            .snapshot()
            .clone(),
        None => Box::pin(Survey::<postgres::Node>::open(task, |_| false))
            .await
            .snapshot()
            .clone(),
    };

    let answering = snapshot
        .reachable()
        .map(|(id, state)| (id, Some(state.role)));
    let roles = answering.chain(snapshot.absent().map(|(id, _)| (id, None)));
    roles
        .map(|(id, role)| ObservedServer {
            region: op.nodes[id].region.clone(),
            role,
        })
        .collect()
}

/// Reads the fence records of all servers, for a daemon whose own state may be older.
pub(super) async fn remembered(
    agents: &Agents,
    op: &DatabaseOp,
    patience: Duration,
) -> Vec<NodeFenceRecord> {
    let deadline = Clock.deadline(patience.max(op.context.timeout * 3 / 2));
    let call = task::inspection("memory", op, deadline);
    let task = Task {
        agents,
        call: &call,
        op,
        deadline,
    };
    let login = patience.max(op.context.timeout);
    let mut memories = match op.mysql {
        Some(_) => {
            join_all((0..op.nodes.len()).map(|id| memory::<mysql::Node>(task, id, login))).await
        }
        None if op.redis => {
            join_all((0..op.nodes.len()).map(|id| memory::<redis::Node>(task, id, login))).await
        }
        None => {
            join_all((0..op.nodes.len()).map(|id| memory::<postgres::Node>(task, id, login))).await
        }
    };

    memories.sort_by(|one, other| one.region.cmp(&other.region));
    memories
}

async fn memory<S: Server>(task: Task<'_>, id: usize, login: Duration) -> NodeFenceRecord {
    let spec = &task.op.nodes[id];
    let record = async { S::open(task, spec, login).await?.record(task).await };
    let last_move = record
        .await
        .map(|record| record.map(Fence::from))
        .map_err(|error| error.failure.description);
    NodeFenceRecord {
        cluster: task.op.cluster.clone(),
        region: spec.region.clone(),
        last_move,
    }
}
