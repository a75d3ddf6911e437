//! The I/O of the stages that change a database. [`pointsman_attempt`] has the order of a
//! promotion's steps, and performs them through each product's [`ServerSession`] and through
//! `platform`.
//!
//! [`ServerSession`]: pointsman_attempt::ServerSession

mod bootstrap;
mod cloud;
mod host;
mod mysql;
mod patroni;
mod platform;
mod postgres;
mod provider;
mod redis;
mod rejoin;
mod rejoin_provided;
mod task;

use std::io;
use std::path::Path;
use std::time::Duration;

use pointsman_attempt::{self as attempt, Platform as _, SessionShelf};
use pointsman_config::{DatabaseHost, DatabaseKind, HostProduct};
use pointsman_io::Deadline;
use pointsman_promotion::{MissedWriter, WriterHistory};
use pointsman_workflow::{Call, DatabaseOp, NodeFenceRecord, Outcome, ReadinessFinding, RejoinOp};

use self::host::directory::{Directory, Layout};
use self::host::space::DiskSpace;
use self::mysql::rejoin::installation::Mysql;
use self::postgres::rejoin::directory::Postgres;
use self::task::{Task, inspection};
use super::Agents;

pub(super) use bootstrap::{perform as bootstrap, ready as bootstrap_ready};
pub(super) use postgres::rejoin::moves::{HostChores, serve as serve_host};
pub use postgres::rejoin::outside_directories;

/// Evaluates an expression in which `$product` is the module of an operation's product.
///
/// Each of these modules has `Node`, `perform`, `rejoin::perform`, `rejoin::ready` and
/// `returned_sessions::end`. A trait cannot do this job: the compiler knows that an attempt's
/// future is `Send` only for a concrete `Node`.
macro_rules! with_product {
    ($op:expr, $product:ident => $body:expr) => {
        match $op.product.kind() {
            DatabaseKind::Postgres => {
                use self::postgres as $product;
                $body
            }
            DatabaseKind::Mysql => {
                use self::mysql as $product;
                $body
            }
            DatabaseKind::Redis => {
                use self::redis as $product;
                $body
            }
        }
    };
}

/// Time limit for ending the sessions at one server.
const END_SESSIONS_TIME_MAX: Duration = Duration::from_secs(30);

/// The sessions that were opened ahead of a promotion. A login at Redis is too quick to need that.
#[derive(Debug, Default)]
pub(super) struct Shelves {
    postgres: SessionShelf<postgres::Node>,
    mysql: SessionShelf<mysql::Node>,
}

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
    if let Some(reopening) = op.reopening() {
        return Box::pin(attempt::reopen::<mysql::Node>(task, reopening)).await;
    }

    with_product!(op, product => Box::pin(product::perform(task)).await)
}

/// Makes the server on this host, or all servers of a region, follow the writer.
pub(super) async fn rejoin(
    agents: &Agents,
    call: &Call,
    op: &RejoinOp,
    deadline: Deadline,
) -> Outcome {
    if op.database.provider().is_some() {
        return Box::pin(rejoin_provided::perform(agents, call, op, deadline))
            .await
            .unwrap_or_else(|ended| ended);
    }
    if op.database.cloud().is_some() {
        return Box::pin(cloud::rejoin(agents, call, op, deadline)).await;
    }

    with_product!(op.database, product => {
        Box::pin(product::rejoin::perform(agents, call, op, deadline)).await
    })
}

/// Tests whether a rejoin could be performed now. Changes nothing.
pub(super) async fn rejoin_ready(
    agents: &Agents,
    op: &RejoinOp,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    if op.database.provider().is_some() {
        return Box::pin(rejoin_provided::ready(agents, op, deadline)).await;
    }
    if op.database.cloud().is_some() {
        return vec![ReadinessFinding::advice(
            "a replaced instance cannot rejoin: the stage prints how to create a new replica",
        )];
    }

    with_product!(op.database, product => {
        Box::pin(product::rejoin::ready(agents, op, deadline)).await
    })
}

/// Completes an interrupted change of the server's data. Removes the spare copies on this host that
/// have expired, or whose space the server needs.
pub(super) async fn tidy(host: &DatabaseHost) {
    // This fails only if the agent is stopping.
    let _ = match host.product {
        HostProduct::Postgres(_) => {
            postgres::rejoin::complete_interrupted(host).await;
            Directory::<Postgres>::of(host)
                .blocking(|own| own.tidy(&DiskSpace::default()))
                .await
        }
        HostProduct::Mysql(_) => {
            if let Err(error) = mysql::rejoin::settle_exchange(Directory::of(host)).await {
                pointsman_log::warn!(%error, "an exchange of the data is still unfinished");
            }

            Directory::<Mysql>::of(host)
                .blocking(|own| own.tidy(&DiskSpace::default()))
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
    with_product!(op, product => {
        Box::pin(attempt::readiness::<product::Node>(agents, op, deadline)).await
    })
}

/// Reads the fence records of all servers.
pub(super) async fn remembered(
    agents: &Agents,
    op: &DatabaseOp,
    patience: Duration,
) -> Vec<NodeFenceRecord> {
    with_product!(op, product => {
        Box::pin(attempt::read_fence_records::<product::Node>(agents, op, patience)).await
    })
}

/// Ends the sessions of applications at a server that accepts no writes, and returns their number.
pub(super) async fn end_application_sessions(
    agents: &Agents,
    op: &DatabaseOp,
    server: usize,
) -> Result<usize, String> {
    let deadline = Deadline::after(
        agents.timer(),
        END_SESSIONS_TIME_MAX.max(op.context.timeout * 7),
    );
    let call = inspection("sessions", op, deadline);
    let task = Task {
        agents,
        call: &call,
        op,
        deadline,
    };

    let node = &op.nodes[server];
    with_product!(op, product => {
        Box::pin(product::returned_sessions::end(task, node))
            .await
            .map_err(|error| error.to_string())
    })
}

/// Reads the fence records, and rebuilds the bars if there is a `history`.
pub(super) async fn read_fences(
    agents: &Agents,
    op: &DatabaseOp,
    history: Option<&WriterHistory>,
    site: &str,
) -> Result<Vec<NodeFenceRecord>, String> {
    with_product!(op, product => {
        Box::pin(attempt::read_fences::<product::Node>(agents, op, history, site)).await
    })
}

/// Prepares the replacement of a writer. Changes nothing.
pub(super) async fn prepare(agents: &Agents, op: &DatabaseOp, missed: &MissedWriter) {
    with_product!(op, product => {
        Box::pin(attempt::prepare::<product::Node>(agents, op, missed)).await;
    });
}

/// Removes the bar of a region whose servers all follow the writer.
pub(super) async fn lift_unneeded_bar(
    agents: &Agents,
    op: &DatabaseOp,
    region: &str,
    site: &str,
) -> Result<(), String> {
    with_product!(op, product => {
        Box::pin(attempt::lift_unneeded_bar::<product::Node>(agents, op, region, site)).await
    })
}

/// Keeps the replication of a PostgreSQL database synchronous.
pub(super) async fn keep_replication(agents: &Agents, keeper: attempt::ReplicationKeeper) {
    attempt::keep_replication::<postgres::Node>(agents, keeper).await;
}
