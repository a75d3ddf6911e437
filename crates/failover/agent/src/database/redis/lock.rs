//! Lets one attempt at a time act on a server. The lock is the name of a connection, so it ends
//! with the session.
//!
//! An attempt names its connection, and then lists the others. Of two attempts, at least one
//! therefore sees the other. The attempt with the newer token closes the older one's connection,
//! and an older attempt stops. A rejoin has the lowest token, so it never interrupts a move.

use pointsman_base::Token;
use pointsman_io::Failure;
use pointsman_io::redis::Reply;
use pointsman_workflow::RetryAdvice;

use super::node::Node;
use super::record;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};

/// The start of a connection's name. The attempt's token follows.
const PREFIX: &str = "pointsman-lock-";

/// A connection that claims the lock. Later claims are greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Holder {
    token: Token,
    connection: i64,
}

pub(super) async fn take(node: &mut Node, task: Task<'_>) -> CallResult<()> {
    let name = node.name(task);
    let token = task.call.token;
    let failed = |failure: Failure| stopped(&format!("cannot lock {name}"), &failure);
    let claim = format!("{PREFIX}{token}");
    let id = ["CLIENT", "ID"];
    let Reply::Number(connection) = node
        .run(task, &[&["CLIENT", "SETNAME", &claim], &id])
        .await
        .map_err(failed)?
    else {
        return Err(failed(node.unexpected(&id)));
    };

    let own = Holder { token, connection };
    let holders = holders(node, task).await.map_err(failed)?;
    if holders.iter().any(|holder| *holder > own) {
        let why = format!(
            "{name}: a later attempt is running on `{}`",
            task.op.cluster
        );
        return Err(not_applied(why, RetryAdvice::Backoff));
    }

    for holder in holders.into_iter().filter(|holder| *holder != own) {
        node.run(
            task,
            &[&["CLIENT", "KILL", "ID", &holder.connection.to_string()]],
        )
        .await
        .map_err(failed)?;
    }

    // A rejoin writes no record.
    if token != Token::default() {
        record::not_stale(node, task).await?;
    }

    node.locked = true;
    Ok(())
}

/// Gives the lock up while the session continues. A session that has failed holds no lock either.
pub(super) async fn release(node: &mut Node, task: Task<'_>) {
    node.locked = false;
    drop(node.run(task, &[&["CLIENT", "SETNAME", ""]]).await);
}

/// The connections that claim the lock.
pub(super) async fn holders(node: &mut Node, task: Task<'_>) -> Result<Vec<Holder>, Failure> {
    Ok(node
        .text(task, &["CLIENT", "LIST", "TYPE", "normal"])
        .await?
        .lines()
        .filter_map(holder)
        .collect())
}

fn holder(client: &str) -> Option<Holder> {
    let field = |name: &str| client.split(' ').find_map(|field| field.strip_prefix(name));
    let (epoch, index) = field("name=")?.strip_prefix(PREFIX)?.split_once('.')?;
    let token = Token {
        epoch: epoch.parse().ok()?,
        index: index.parse().ok()?,
    };
    Some(Holder {
        token,
        connection: field("id=")?.parse().ok()?,
    })
}
