//! Lets one attempt at a time act on a server, through a named lock that ends with its session.
//!
//! Connection ids increase, so the session of an earlier attempt has a lower id. The later attempt
//! kills that session and finishes its work. The fence record, which is read once the lock is held,
//! decides which attempt has the newer token.
//!
//! A rejoin holds a second lock, which no attempt takes away. A promotion and a rejoin each take
//! their own lock before they inspect the other's, so they never both proceed.

use std::time::Duration;

use pointsman_io::mysql::{MysqlFailure, quoted};
use pointsman_workflow::RetryAdvice;

use super::node::Node;
use super::record;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};

/// How long to wait until an earlier attempt's session has ended, after it was killed.
const LOCK_TIME_MAX: Duration = Duration::from_secs(5);
/// There is no such session any more.
pub(super) const NO_SUCH_SESSION: u16 = 1094;
/// The name of a rejoin's lock, as it is written in SQL.
const REJOIN: &str = "'pointsman rejoin'";

impl Node {
    /// Takes the lock and reads the fence record again, because an earlier read may have seen an
    /// intermediate state.
    pub(super) async fn take_lock(&mut self, task: Task<'_>) -> CallResult<()> {
        let until = task.deadline.within(LOCK_TIME_MAX);
        let region = self.region().to_owned();
        let failed = |error: MysqlFailure| stopped(&format!("cannot lock {region}"), &error);
        let get = format!("SELECT GET_LOCK({}, 0)", name(task));
        while self.value(task, &get).await.map_err(failed)? != "1" {
            if let Some((holder, own)) = self.holder(task).await.map_err(failed)? {
                if holder > own {
                    let why = format!(
                        "{region}: a later attempt is running on `{}`",
                        task.op.cluster
                    );
                    return Err(not_applied(why, RetryAdvice::Backoff));
                }
                match self.sql(task, &format!("KILL {holder}")).await {
                    Err(MysqlFailure {
                        code: Some(NO_SUCH_SESSION),
                        ..
                    })
                    | Ok(_) => {}
                    Err(error) => return Err(failed(error)),
                }
            }
            if until.sleep(Duration::from_millis(50)).await.is_err() {
                let why = format!("{region}: an earlier attempt's session does not end");
                return Err(not_applied(why, RetryAdvice::Backoff));
            }
        }

        self.record = record::read(self, task).await.map_err(failed)?;
        record::not_stale(self, task)
    }

    /// Whether a session of another attempt holds the lock.
    pub(super) async fn is_locked_by_another(
        &mut self,
        task: Task<'_>,
    ) -> Result<bool, MysqlFailure> {
        Ok(self.holder(task).await?.is_some())
    }

    /// Takes the lock of a rejoin if it is free.
    pub(super) async fn lock_for_rejoin(&mut self, task: Task<'_>) -> Result<(), MysqlFailure> {
        self.sql(task, &format!("SELECT GET_LOCK({REJOIN}, 0)"))
            .await
            .map(drop)
    }

    /// Whether this session holds the lock of a rejoin.
    pub(super) async fn has_rejoin_lock(&mut self, task: Task<'_>) -> Result<bool, MysqlFailure> {
        Ok(self
            .value(
                task,
                &format!("SELECT IS_USED_LOCK({REJOIN}) = CONNECTION_ID()"),
            )
            .await?
            == "1")
    }

    pub(super) async fn release_rejoin_lock(&mut self, task: Task<'_>) -> Result<(), MysqlFailure> {
        self.sql(task, &format!("SELECT RELEASE_LOCK({REJOIN})"))
            .await
            .map(drop)
    }

    /// Whether a rejoin is changing the server.
    pub(super) async fn is_rejoining(&mut self, task: Task<'_>) -> Result<bool, MysqlFailure> {
        Ok(!self
            .value(task, &format!("SELECT IS_USED_LOCK({REJOIN})"))
            .await?
            .is_empty())
    }

    /// The number of the session that holds the lock, and that of this one; `None` if no other
    /// session holds it.
    async fn holder(&mut self, task: Task<'_>) -> Result<Option<(u64, u64)>, MysqlFailure> {
        let question = format!("SELECT IS_USED_LOCK({}), CONNECTION_ID()", name(task));
        let rows = self.sql(task, &question).await?;
        let mut cells = rows
            .into_iter()
            .flatten()
            .map(|cell| cell?.parse::<u64>().ok());
        let holder = cells.next().flatten().zip(cells.next().flatten());
        Ok(holder.filter(|(holder, own)| holder != own))
    }
}

/// The lock's name. MySQL allows at most 64 characters.
fn name(task: Task<'_>) -> String {
    let cluster: String = task.op.cluster.chars().take(50).collect();
    quoted(&format!("pointsman/{cluster}"))
}
