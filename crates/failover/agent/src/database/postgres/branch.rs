//! Keeps the branch point of a promotion until the fence record has it.
//!
//! A promoted server gives its own commits the ids of the old writer's lost transactions, and
//! PostgreSQL does not store the last id before a promotion. If an attempt ends between the
//! promotion and its record, a later attempt can count the loss only if it finds the branch point
//! elsewhere. It is kept in two places, because either side can fail:
//!
//! | failure | where the branch point is found |
//! |---|---|
//! | the server stops, or the attempt fails | in the memory of this process |
//! | this process ends, or another site continues | in the comment on schema `pointsman`, written by a [`Recorder`] |

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_base::Token;
use pointsman_io::postgres::{Session, SqlFailure};
use pointsman_promotion::FenceRecord;
use pointsman_workflow::TookOver;

use super::commits;
use super::node::Node;
use crate::database::task::Task;

/// The longest time by which a recorder may delay a promotion, and the admission of applications
/// after it.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// The branch point of each server whose promotion was requested and is not recorded, by system
/// identifier and address.
type Unrecorded = BTreeMap<(u64, String), TookOver>;

fn unrecorded() -> MutexGuard<'static, Unrecorded> {
    static UNRECORDED: Mutex<Unrecorded> = Mutex::new(BTreeMap::new());
    UNRECORDED.lock().unwrap_or_else(PoisonError::into_inner)
}

fn key(node: &Node) -> (u64, String) {
    (node.facts.system, node.spec.target.address.to_string())
}

/// The last recorded promotion in the server's history.
pub(super) fn last_promotion(node: &Node) -> Token {
    node.record
        .as_ref()
        .and_then(FenceRecord::promotion)
        .unwrap_or_default()
}

pub(super) fn remember(node: &Node, cut: &TookOver) {
    unrecorded().insert(key(node), cut.clone());
}

pub(super) fn forget(node: &Node) {
    unrecorded().remove(&key(node));
}

/// The branch point of a primary's timeline, if an earlier attempt has kept it and no promotion was
/// recorded since.
pub(super) async fn recall(node: &Node, task: Task<'_>) -> Result<Option<TookOver>, SqlFailure> {
    const COMMENT: &str = "SELECT obj_description(to_regnamespace('pointsman'), 'pg_namespace')";
    let is_current = |cut: &TookOver| {
        cut.timeline
            .is_some_and(|before| before.checked_add(1) == Some(node.facts.timeline))
            && cut.after == last_promotion(node)
            && node
                .facts
                .forked_at
                .is_none_or(|fork| u64::from(fork) == cut.position)
    };

    let comment: Option<String> = node
        .session
        .row(COMMENT, &[], task.statement())
        .await?
        .get(0);
    match comment
        .and_then(|comment| serde_json::from_str(&comment).ok())
        .filter(is_current)
    {
        Some(mut cut) => {
            commits::find_prepared(node, task, &mut cut).await;
            commits::find_open(node, task, &mut cut)
                .await
                .map(|()| Some(cut))
        }
        None => Ok(unrecorded().get(&key(node)).cloned().filter(is_current)),
    }
}

/// A session at a standby that waits for the promotion and then stores the branch point. The server
/// finishes its statement even if the client is gone.
pub(super) struct Recorder(Session);

impl Recorder {
    /// Opens the session, and ends those of earlier attempts. `None` if that fails: the promotion
    /// is more urgent.
    pub(super) async fn open(node: &Node, task: Task<'_>, cut: &TookOver) -> Option<Self> {
        const SETTINGS: &str = "
            SELECT set_config(name, value, false)
              FROM (VALUES ('synchronous_commit', 'local'), ('lock_timeout', '1s'),
                           ('default_transaction_read_only', 'off'), ('client_connection_check_interval', '0'),
                           ('statement_timeout', $1::text), ('application_name', 'pointsman recorder'))
                   AS wanted (name, value)
              JOIN pg_settings USING (name)
            UNION ALL SELECT set_config('pointsman.cut', $2::text, false)";

        // A promotion that was requested at the end of an attempt can take effect after it.
        let longest = format!(
            "{}ms",
            (task.call.timeout + Duration::from_secs(10)).as_millis()
        );
        let cut = serde_json::to_string(&TookOver {
            open: None,
            ..cut.clone()
        })
        .ok()?;
        let task = Task {
            deadline: task.deadline.within(DELAY_MAX),
            ..task
        };
        let ((), session) = tokio::join!(end_recorders(node, task), node.spare_session(task));
        let session = session.ok()?;
        session
            .simple("SET search_path = pg_catalog", task.statement())
            .await
            .ok()?;
        session
            .query(SETTINGS, &[&longest, &cut], task.statement())
            .await
            .ok()?;
        Some(Self(session))
    }

    /// Runs `promotion` while the server waits for it. Returns when the branch point is stored,
    /// because the fence record may have to create the same schema.
    pub(super) async fn during<T, E>(
        &self,
        task: Task<'_>,
        promotion: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        // Each snapshot is taken before the test for recovery, so it has no commit of the new
        // timeline. A comment needs no table, and so runs no trigger of another role.
        const RECORD: &str = "
            DO $$
            DECLARE
                cut jsonb := current_setting('pointsman.cut');
                snapshot text;
            BEGIN
                LOOP
                    snapshot := txid_current_snapshot();
                    EXIT WHEN NOT pg_is_in_recovery();
                    cut := cut || jsonb_build_object('snapshot', snapshot);
                    COMMIT;
                    PERFORM pg_sleep(0.01);
                END LOOP;
                COMMIT;
                IF to_regnamespace('pointsman') IS NULL THEN
                    CREATE SCHEMA pointsman;
                END IF;
                cut := cut || jsonb_build_object('position', pg_last_wal_replay_lsn() - '0/0');
                cut := cut || jsonb_strip_nulls(jsonb_build_object('written_until',
                    (extract(epoch FROM pg_last_xact_replay_timestamp()) * 1000000)::bigint));
                EXECUTE format('COMMENT ON SCHEMA pointsman IS %L', cut);
            END $$";
        let recording = async {
            if let Err(error) = self.0.simple(RECORD, task.deadline).await {
                pointsman_log::info!(
                    %error,
                    "the branch point of the promotion was not stored on the server"
                );
            }
        };

        tokio::pin!(recording, promotion);
        tokio::select! {
            biased;
            () = &mut recording => promotion.await,
            promoted = &mut promotion => {
                if promoted.is_ok() {
                    let _ = tokio::time::timeout(DELAY_MAX, recording).await;
                }
                promoted
            }
        }
    }
}

/// Ends the recorders at a server. A failure is harmless, because they end at their
/// `statement_timeout`.
pub(super) async fn end_recorders(node: &Node, task: Task<'_>) {
    const END: &str = "
        SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE application_name = 'pointsman recorder' AND usename = session_user";
    let _ = node
        .session
        .query(END, &[], task.deadline.within(DELAY_MAX))
        .await;
}
