//! PostgreSQL's heartbeat. Each row names its transaction, so that a count of lost commits can
//! leave it out.

use std::time::Duration;

use pointsman_base::stable_hash;
use pointsman_cluster::LinearizableResult;
use pointsman_config::{DatabaseTarget, Heartbeat, PostgresOptions};
use pointsman_io::postgres::{Login, NEEDS_DISK_SPACE, Session, SqlFailure, literal};
use pointsman_io::{Contact, Net};
use tokio_postgres::error::SqlState;

use super::{Beat, Unfinished, inconclusive};

/// One row for each unfinished heartbeat, or one without an age. A role sees the state of its own
/// sessions.
const EARLIER: &str = "
SELECT rolsuper OR rolreplication, extract(epoch FROM clock_timestamp() - query_start)::bigint,
       wait_event_type IN ('Lock', 'Client')
  FROM pg_roles LEFT JOIN pg_stat_activity
    ON usename = rolname AND application_name = current_setting('application_name')
   AND state = 'active' AND pid <> pg_backend_pid()
 WHERE rolname = session_user";

pub(super) async fn commit(
    contact: &mut Contact,
    net: &Net,
    options: &PostgresOptions,
    target: &DatabaseTarget,
    Heartbeat { user, password }: &Heartbeat,
    beat: Beat<'_>,
) -> LinearizableResult {
    let login = Login {
        user,
        password: password.as_ref(),
        // The server cuts long names short.
        application_name: &format!(
            "pointsman heartbeat {:x}",
            stable_hash(beat.site.as_bytes())
        ),
        ..crate::cluster::postgres::login(options, target)
    };
    let committed = async {
        let session = Session::open(contact, net, &login).await?;
        let rows = session.simple(EARLIER, contact.deadline()).await?;
        if *user == target.user
            || rows
                .iter()
                .any(|row| matches!(row.try_get(0), Ok(Some("t"))))
        {
            return Ok(inconclusive(format!(
                "a fence would not stop `{user}`; use an ordinary role"
            )));
        }

        let earlier = rows.iter().filter_map(|row| {
            let age = Duration::from_secs(row.try_get(1).ok()??.parse().ok()?);
            Some(Unfinished {
                age,
                is_blocked: row.try_get(2).ok()? == Some("t"),
            })
        });
        if let Some(result) = beat.judge_unfinished(&Vec::from_iter(earlier)) {
            return Ok(result);
        }

        session
            .simple(&transaction(beat.site), contact.deadline())
            .await?;
        Ok::<_, SqlFailure>(LinearizableResult::Passed)
    };

    committed.await.unwrap_or_else(|error| {
        if error.is(&SqlState::DISK_FULL) || error.is(&SqlState::IO_ERROR) {
            LinearizableResult::NoQuorum(error.failure.description)
        } else {
            inconclusive(error)
        }
    })
}

/// A promotion cannot repair a missing synchronous standby, so the commit waits for none.
fn transaction(site: &str) -> String {
    let site = literal(site);
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL synchronous_commit = local; SET LOCAL lock_timeout = '500ms';
         {NEEDS_DISK_SPACE};
         INSERT INTO pointsman.heartbeat (site, written_at, transaction_id) VALUES ({site}, now(), txid_current());
         DELETE FROM pointsman.heartbeat WHERE ctid = ANY (ARRAY(
             SELECT ctid FROM pointsman.heartbeat WHERE written_at < now() - interval '1 hour' FOR UPDATE SKIP LOCKED));
         COMMIT"
    )
}
