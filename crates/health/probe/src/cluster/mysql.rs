//! MySQL and MariaDB with one writer and its replicas: one short session per member and round, with
//! a few queries.
//!
//! `read_only` is decisive: only a server without it accepts writes from applications. A read-only
//! server without a replication source was fenced or has restarted. A correctly configured server
//! starts read-only, so that an old writer that returns cannot write alongside the new one.
//!
//! The fence record of workflows (`pointsman.fence`) counts the promotions. The count is zero if
//! the user may not read the record, or if no workflow has moved the writer yet.

use std::time::Duration;

use pointsman_cluster::{DatabaseFacts, Facts, SemiSync};
use pointsman_config::{HostPort, MysqlLogin, MysqlOptions, RestartedWriter};
use pointsman_io::mysql::{MysqlFailure, ServerRole, ServerState, Session, Source};
use pointsman_io::{Contact, Failure, Net};

use super::mysql_session::open;

const FENCE: &str = "SELECT timeline, stage FROM pointsman.fence ORDER BY timeline DESC LIMIT 1";
/// There is no such database or table, or this user may not read it.
const NO_RECORD: [u16; 4] = [1044, 1049, 1142, 1146];
const TOO_MANY_CONNECTIONS: u16 = 1040;

/// Reads a server's own state.
pub(super) async fn status(
    net: &Net,
    options: &MysqlOptions,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let mut contact = Contact::for_login(timeout);
    let asked = async {
        let mut session = log_in(&mut contact, net, options, address).await?;
        let state = session.state(&contact).await?;
        let last_move = last_move(&mut session, &contact).await?;
        let is_unwritten =
            state.role() == ServerRole::Idle && has_logged_nothing(&mut session, &contact).await?;
        let resumed_at = is_unwritten.then(|| state.received.count());

        // The role is known by now, so a failure of these queries must not fail the check.
        let semi_sync = match state.role() {
            ServerRole::Writer => session.semi_sync(&contact).await.map(Some),
            _ => Ok(None),
        };
        let needs_uptime = options.restarted_writer == RestartedWriter::Reopen
            && state.role() != ServerRole::Replica;
        let uptime = if needs_uptime && semi_sync.is_ok() {
            uptime(&mut session, &contact).await
        } else {
            Ok(None)
        };
        if semi_sync.is_ok() && uptime.is_ok() {
            session.finish(&contact, net);
        }

        let semi_sync = semi_sync.unwrap_or_default();
        Ok::<_, MysqlFailure>(DatabaseFacts {
            awaited_beyond: semi_sync.as_ref().and_then(SemiSync::awaited_beyond),
            semi_sync,
            uptime: uptime.unwrap_or_default(),
            resumed_at,
            ..facts(state, last_move.as_ref())
        })
    };

    asked
        .await
        .map(Facts::Database)
        .map_err(|error| error.failure)
}

async fn log_in(
    contact: &mut Contact,
    net: &Net,
    options: &MysqlOptions,
    address: &HostPort,
) -> Result<Session, MysqlFailure> {
    let Some(monitor) = &options.monitor else {
        return open(contact, net, &options.login, address).await;
    };

    let login = MysqlLogin {
        user: monitor.user.clone(),
        password: monitor.password.clone(),
        ..options.login.clone()
    };
    match open(contact, net, &login, address).await {
        // A full server keeps one connection for administrators, such as the workflows' user.
        Err(error) if error.code == Some(TOO_MANY_CONNECTIONS) && monitor.has_workflow_login => {
            Box::pin(open(contact, net, &options.login, address)).await
        }
        opened => opened,
    }
}

/// How long a server has been running.
async fn uptime(
    session: &mut Session,
    contact: &Contact,
) -> Result<Option<Duration>, MysqlFailure> {
    let rows = session
        .query(contact, "SHOW GLOBAL STATUS LIKE 'Uptime'")
        .await?;
    let seconds = rows
        .first()
        .and_then(|row| row.get(1)?.as_ref()?.parse().ok());
    Ok(seconds.map(Duration::from_secs))
}

/// Whether a server has written no transaction to its binary log since it started.
async fn has_logged_nothing(
    session: &mut Session,
    contact: &Contact,
) -> Result<bool, MysqlFailure> {
    match session
        .query(contact, "SHOW GLOBAL STATUS LIKE 'Binlog%cache_use'")
        .await
    {
        Err(MysqlFailure { code: Some(_), .. }) => Ok(false),
        rows => Ok(rows?
            .iter()
            .all(|row| matches!(row.get(1), Some(Some(count)) if count == "0"))),
    }
}

/// The number of the last promotion, and the stage that the promotion or a later fence has reached.
async fn last_move(
    session: &mut Session,
    contact: &Contact,
) -> Result<Option<(u32, String)>, MysqlFailure> {
    let rows = match session.query(contact, FENCE).await {
        Err(MysqlFailure {
            code: Some(code), ..
        }) if NO_RECORD.contains(&code) => return Ok(None),
        rows => rows?,
    };
    let row = rows.into_iter().next();
    Ok(row.and_then(|row| {
        let mut cells = row.into_iter();
        Some((cells.next()??.parse().ok()?, cells.next()??))
    }))
}

fn facts(state: ServerState, last_move: Option<&(u32, String)>) -> DatabaseFacts {
    let role = state.role();
    let by_workflow = last_move.is_some_and(|(_, stage)| stage != "writer");
    let trouble = match role {
        ServerRole::Replica => state.source.as_ref().and_then(Source::trouble),
        ServerRole::Idle if !by_workflow => Some(
            "accepts no writes and has no replication source (read_only is ON, as after a restart)"
                .to_owned(),
        ),
        ServerRole::Idle | ServerRole::Writer | ServerRole::WritableReplica => None,
    };

    DatabaseFacts {
        name: state.id,
        host: state.host,
        standby: role == ServerRole::Replica,
        fenced: role == ServerRole::Idle,
        timeline: last_move.map_or(0, |(timeline, _)| *timeline),
        received: state.received.count(),
        replayed: state.executed.count(),
        streaming: state.source.as_ref().is_some_and(Source::runs),
        only_receives: state
            .source
            .as_ref()
            .is_some_and(|source| source.connected && !source.applies),
        replays_late: state
            .source
            .as_ref()
            .is_some_and(|source| source.delay > 0 || !source.filters.is_empty()),
        source: if role == ServerRole::Writer {
            None
        } else {
            state.source.map(|source| source.id)
        },
        trouble,
        gtids: Some(state.received),
        ..DatabaseFacts::default()
    }
}
