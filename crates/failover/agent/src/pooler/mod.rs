//! Pauses PgBouncer during a planned move, so that applications see a delay instead of errors.
//!
//! ```text
//! promotion (`client`) ──POST /v1/pooler──► agent on PgBouncer's host (`keeper`) ──PAUSE, RESUME──► `console`
//! ```
//!
//! PgBouncer finds the writer through DNS, as it does after a failover, so the agent never tells it
//! where to connect. The agent ends a pause when DNS has changed (`upstream`) or the time is up,
//! and needs no further message for either. The fence protects the data: a pause that fails or ends
//! early costs only errors.

pub(crate) mod client;
mod console;
mod keeper;
mod marker;
mod upstream;

use std::path::Path;

use futures_util::future::BoxFuture;
use pointsman_base::Token;
use pointsman_config::PgBouncer;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use self::keeper::{Keeper, Message};

/// A request about the agent's PgBouncer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PoolerOrder {
    /// Change nothing, and say whether a pause is possible.
    Check,
    /// Pause for the attempt with this token.
    Pause(Token),
    /// The attempt with this token has left the writer where it was. The pause of a later attempt
    /// continues.
    Resume(Token),
}

/// The answer to a [`PoolerOrder`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PoolerAnswer {
    /// The request is done.
    Done,
    /// New transactions wait, but some earlier ones have not ended.
    Busy,
    /// The request is not done, for this reason.
    Refused(String),
}

/// Reaches the task that holds the pauses of one PgBouncer.
#[derive(Clone, Debug)]
pub struct Pooler(mpsc::Sender<Message>);

impl Pooler {
    /// Also returns that task, which first ends a pause that an earlier process has left. `state`:
    /// the agent's directory.
    pub fn new(pgbouncer: PgBouncer, state: &Path) -> (Self, BoxFuture<'static, ()>) {
        let (sender, messages) = mpsc::channel(1);
        (
            Self(sender),
            Box::pin(Keeper::new(pgbouncer, state).run(messages)),
        )
    }

    pub(crate) async fn take(&self, order: PoolerOrder) -> PoolerAnswer {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Message::Order(order, reply)).await;
        answer
            .await
            .unwrap_or_else(|_| PoolerAnswer::Refused("the agent is stopping".to_owned()))
    }

    /// Ends a pause, and the task.
    pub async fn stop(self) {
        let _ = self.0.send(Message::Stop).await;
        self.0.closed().await;
    }
}
