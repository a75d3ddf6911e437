//! Logs in at a server that is being promoted and has no free connection.

use std::pin::pin;

use futures_util::future::{Either, select};
use pointsman_io::Contact;
use pointsman_io::postgres::{Login, Session, SqlFailure, literal};
use pointsman_log::warn;
use pointsman_workflow::{Act, DatabaseNode, DatabaseRole};
use tokio_postgres::error::SqlState;

use crate::database::task::Task;

/// Ends as many sessions as it takes to have eight free connections. Idle sessions go first, and the
/// newest before the older ones. Only a superuser may end a superuser's session.
const END_SESSIONS: &str = "
pg_terminate_backend(pid)
  FROM (SELECT pid FROM pg_stat_activity JOIN pg_roles ON pg_roles.oid = usesysid
         WHERE backend_type = 'client backend' AND NOT rolsuper
           AND application_name NOT LIKE 'pointsman%' AND rolname <> session_user
         ORDER BY state <> 'idle' AND backend_start < now(), backend_start DESC
         LIMIT greatest(0, 8 - current_setting('max_connections')::int
                             + current_setting('superuser_reserved_connections')::int
                             + coalesce(current_setting('reserved_connections', true)::int, 0)
                             + (SELECT count(*) FROM pg_stat_activity
                                 WHERE backend_type = 'client backend'))) AS ended";

/// Opens a session. If the task promotes this server and that is full, the session that the check
/// has reserved there makes room.
pub(super) async fn open_session(
    contact: &mut Contact,
    task: Task<'_>,
    spec: &DatabaseNode,
    login: &Login<'_>,
) -> Result<Session, SqlFailure> {
    let net = task.agents.net();
    let refusal = match Session::open(contact, net, login).await {
        Err(error) if is_full(&error) && promotes(task, spec) => error,
        opened => return opened,
    };

    let of_check = Login {
        user: &spec.target.user,
        database: &spec.target.database,
        ..*login
    };
    let reserved = of_check.reserved(net).ok_or(refusal)?;
    warn!(
        event = "database.standby_sessions_ended",
        cluster = task.op.cluster,
        "ending sessions at {}, which has no free connection for its promotion",
        login.address
    );

    let statement = keep_room_for(login);
    let clearing = pin!(reserved.simple(&statement, task.statement()));
    let logins = pin!(async {
        // The first login may arrive before the statement has had an effect.
        match Session::open(contact, net, login).await {
            Err(error) if is_full(&error) => Session::open(contact, net, login).await,
            opened => opened,
        }
    });
    match select(clearing, logins).await {
        Either::Left((_, logins)) => logins.await,
        Either::Right((opened, _)) => opened,
    }
}

fn is_full(error: &SqlFailure) -> bool {
    error.is(&SqlState::TOO_MANY_CONNECTIONS)
}

fn promotes(task: Task<'_>, spec: &DatabaseNode) -> bool {
    task.call.act == Act::Apply
        && task.op.role == DatabaseRole::Writer
        && spec.region == task.op.region
}

/// Clients near the server take a free connection long before a distant site can. So the server
/// itself keeps ending sessions until the login has arrived, for at most a second and a half.
fn keep_room_for(login: &Login<'_>) -> String {
    let name = literal(login.application_name);
    let block = format!(
        "BEGIN
           SET LOCAL search_path = pg_catalog;
           WHILE clock_timestamp() < now() + interval '1.5 s' LOOP
             PERFORM pg_stat_clear_snapshot();
             EXIT WHEN EXISTS (SELECT FROM pg_stat_activity
                                WHERE application_name = {name} AND backend_start > now());
             PERFORM {END_SESSIONS};
             PERFORM pg_sleep(0.005);
           END LOOP;
         END"
    );
    format!("DO {}", literal(&block))
}
