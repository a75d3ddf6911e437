//! PostgreSQL: one new session per member and round, with a single round trip for its queries. At a
//! standby, the newest session stays open, and answers when the server has no free connection.
//!
//! The monitoring role needs no permissions beyond logging in. With `pg_read_all_stats` it also sees
//! the state of replication connections, and which commits wait for them.

mod attachments;
mod promotion_reserve;

use std::time::Duration;

use pointsman_cluster::{DatabaseFacts, Facts, LogEnd};
use pointsman_config::{DatabaseTarget, MONITOR_USER, PostgresOptions};
use pointsman_io::postgres::{Login, Session, SqlFailure};
use pointsman_io::{Contact, Failure, FailureClass, Net};
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, ToSql};

/// The timeline of a primary is the one that it writes (the first eight digits of the segment's
/// name); `pg_control_checkpoint` lags behind it until the first checkpoint after a promotion. The
/// timeline of a standby is the newest one that it knows of.
///
/// Commits wait for as many synchronous standbys as `synchronous_standby_names` demands, or one if
/// it gives no number. Connections whose state we may not see count as synchronous standbys.
/// A commit is released once that many have confirmed it, so the last of them decides.
///
/// A primary resumes its log where recovery ended. After a clean start that is the end of the
/// shutdown checkpoint, which has at most 160 bytes.
///
/// PostgreSQL 10 has no columns for the sender, and 11 no setting for the delay: they are read so
/// that they may be missing.
const STATUS_QUERY: &str = "
SELECT (SELECT system_identifier FROM pg_control_system()) AS system,
       (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint AS started,
       pg_is_in_recovery() AS in_recovery,
       current_setting('default_transaction_read_only') = 'on' AS read_only,
       CASE WHEN pg_is_in_recovery()
            THEN greatest((SELECT timeline_id FROM pg_control_checkpoint()),
                          (SELECT min_recovery_end_timeline FROM pg_control_recovery()),
                          (SELECT max(received_tli) FROM pg_stat_wal_receiver))::bigint
            ELSE ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::bigint
       END AS timeline,
       (CASE WHEN pg_is_in_recovery()
             THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0'::pg_lsn)
             ELSE pg_current_wal_lsn() END - '0/0'::pg_lsn)::text AS received,
       (CASE WHEN pg_is_in_recovery()
             THEN coalesce(pg_last_wal_replay_lsn(), '0/0'::pg_lsn)
             ELSE pg_current_wal_lsn() END - '0/0'::pg_lsn)::text AS replayed,
       CASE WHEN pg_is_in_recovery()
            THEN EXISTS (SELECT FROM pg_stat_wal_receiver WHERE coalesce(status, 'streaming') = 'streaming')
            ELSE EXISTS (SELECT FROM pg_stat_replication WHERE coalesce(state, 'streaming') = 'streaming')
       END AS streaming,
       (SELECT (latest_end_lsn - '0/0'::pg_lsn)::text FROM pg_stat_wal_receiver) AS writer_end,
       (SELECT extract(epoch FROM clock_timestamp() - last_msg_receipt_time)::float8 FROM pg_stat_wal_receiver)
           AS writer_end_ago,
       (SELECT to_jsonb(receiver) ->> 'sender_host' FROM pg_stat_wal_receiver AS receiver) AS sender_host,
       (SELECT (to_jsonb(receiver) ->> 'sender_port')::int FROM pg_stat_wal_receiver AS receiver) AS sender_port,
       CASE WHEN pg_is_in_recovery()
            THEN pg_is_wal_replay_paused() OR current_setting('recovery_min_apply_delay', true) <> '0'
            ELSE false END AS replays_late,
       NOT pg_is_in_recovery()
           AND current_setting('synchronous_standby_names') <> ''
           AND current_setting('synchronous_commit') NOT IN ('off', 'local')
           AND (SELECT count(*) FROM pg_stat_replication
                WHERE coalesce(state, 'streaming') = 'streaming'
                  AND coalesce(sync_state, 'sync') IN ('sync', 'quorum'))
               < needed.standbys
           AS commits_wait,
       CASE WHEN EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')
            THEN coalesce((SELECT CASE current_setting('synchronous_commit')
                                       WHEN 'remote_apply' THEN replay_lsn
                                       WHEN 'remote_write' THEN write_lsn
                                       ELSE flush_lsn END - '0/0'::pg_lsn
                             FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')
                            ORDER BY 1 DESC NULLS LAST OFFSET greatest(needed.standbys - 1, 0) LIMIT 1), 0)::text
       END AS awaited_beyond,
       (SELECT min(backend_xid::text::bigint)::text FROM pg_stat_activity WHERE wait_event = 'SyncRep') AS oldest_waiting_commit,
       (SELECT count(*) FROM pg_roles WHERE rolname = ANY ($1::text[])) AS listed,
       (SELECT count(*) FROM pg_roles WHERE rolcanlogin
           AND CASE WHEN cardinality($1::text[]) > 0 THEN rolname = ANY ($1::text[])
                    ELSE NOT rolsuper AND NOT rolreplication AND rolname NOT IN (session_user, $3::text)
                         AND rolname <> ALL ($2::text[]) END) AS free,
       to_regclass('pointsman.fenced_role') IS NOT NULL AS has_fence,
       (SELECT bool_or(rolconnlimit >= 0) FROM pg_roles WHERE rolname IN (session_user, $3::text))
           AS has_connection_limit,
       CASE WHEN NOT pg_is_in_recovery() THEN (pg_current_wal_flush_lsn() - '0/0'::pg_lsn)::text END AS flushed,
       CASE WHEN NOT pg_is_in_recovery()
            THEN coalesce(pg_last_wal_replay_lsn() - '0/0'::pg_lsn,
                          (SELECT checkpoint_lsn - '0/0'::pg_lsn + 160 FROM pg_control_checkpoint()
                           WHERE checkpoint_time <= pg_postmaster_start_time()))::text END AS resumed_at,
       ARRAY(SELECT slot_name::text FROM pg_replication_slots AS slot
             WHERE pg_is_in_recovery() AND NOT active AND restart_lsn IS NOT NULL
               AND (to_jsonb(slot) ->> 'synced' = 'true' AND current_setting('sync_replication_slots', true) = 'on') IS NOT TRUE
             ORDER BY 1 LIMIT 20) AS idle_slots
  FROM (SELECT coalesce(substring(lower(current_setting('synchronous_standby_names'))
                                  FROM '^ *(?:(?:first|any) +)?([0-9]{1,4}) *\\('), '1')::int AS standbys) AS needed";

/// Reads a server's own state.
pub(super) async fn status(
    net: &Net,
    options: &PostgresOptions,
    target: &DatabaseTarget,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let mut contact = Contact::for_login(timeout);
    let asked = ask(net, options, target, &mut contact).await;
    asked.map(Facts::Database).map_err(|error| error.failure)
}

pub(super) fn login<'a>(options: &'a PostgresOptions, target: &'a DatabaseTarget) -> Login<'a> {
    let (user, password) = match &options.monitor {
        Some(monitor) => (&monitor.user, &monitor.password),
        None => (&target.user, &options.password),
    };
    Login {
        address: &target.address,
        pinned: None,
        user,
        database: &target.database,
        tls: target.tls,
        ca: options.ca.as_deref(),
        identity: options.identity.as_ref(),
        password: password.as_ref(),
        application_name: "pointsman watch",
    }
}

async fn ask(
    net: &Net,
    options: &PostgresOptions,
    target: &DatabaseTarget,
    contact: &mut Contact,
) -> Result<DatabaseFacts, SqlFailure> {
    let login = login(options, target);

    let session = match Session::open(contact, net, &login).await {
        Ok(session) => session,
        Err(error) if error.is(&SqlState::TOO_MANY_CONNECTIONS) => {
            let Some(reserved) = login.reserved(net) else {
                return Err(error);
            };
            let asked = read(&reserved, options, target, contact).await;
            let (facts, _) = asked.map_err(|_| error)?;
            if facts.standby {
                promotion_reserve::keep(net, options, target, contact.budget());
            }
            return Ok(facts);
        }
        Err(error) => {
            // A server that shuts down may be waiting for its sessions to end.
            if error.failure.class != FailureClass::Silent {
                login.end_reserved(net);
                promotion_reserve::end(net, options, target);
            }
            return Err(error);
        }
    };

    let (facts, row) = read(&session, options, target, contact).await?;

    let unneeded = if get(&row, "has_connection_limit") != Some(false) {
        // A reserved session would take one of the role's connections from a promotion.
        login.end_reserved(net);
        promotion_reserve::end(net, options, target);
        Some(session)
    } else if facts.standby {
        promotion_reserve::keep(net, options, target, contact.budget());
        login.reserve(net, session)
    } else {
        // If the server has just been promoted, the rest of the promotion may need the reserve.
        Some(session)
    };
    if let Some(session) = unneeded {
        session.finish(net);
    }
    Ok(facts)
}

async fn read(
    session: &Session,
    options: &PostgresOptions,
    target: &DatabaseTarget,
    contact: &Contact,
) -> Result<(DatabaseFacts, Row), SqlFailure> {
    let roles = &options.application.roles;
    let mut unfenced = options.application.readers.clone();
    unfenced.push(MONITOR_USER.to_owned());
    let parameters: [&(dyn ToSql + Sync); _] = [roles, &unfenced, &target.user];
    let status = async {
        session
            .row(STATUS_QUERY, &parameters, contact.deadline())
            .await
    };

    // The server answers in order, so a slow second answer must not use up the time of the probe.
    let soon = contact.deadline().less(contact.deadline().left() / 2);
    let (status, attachments) = tokio::join!(biased; status, attachments::read(session, soon));

    let row = match status {
        // The server was promoted while the query ran, so repeat it.
        Err(error) if error.is(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) => {
            session
                .row(STATUS_QUERY, &parameters, contact.deadline())
                .await?
        }
        asked => asked?,
    };

    let fenced = fenced(session, &row, !roles.is_empty(), contact).await?;
    let facts = DatabaseFacts {
        attachments,
        ..facts(&row, fenced).ok_or_else(|| invalid_response(target))?
    };
    Ok((facts, row))
}

/// The failure for a server that speaks the protocol but is not PostgreSQL.
fn invalid_response(target: &DatabaseTarget) -> Failure {
    Failure::malformed(format!(
        "{} does not answer like PostgreSQL",
        target.address
    ))
}

/// Whether no application role may log in. These are the configured roles; if there are none, all
/// ordinary roles count, and `pointsman.fenced_role` must show that a fence has shut some out.
async fn fenced(
    session: &Session,
    row: &Row,
    listed: bool,
    contact: &Contact,
) -> Result<Option<bool>, SqlFailure> {
    let (Some(free), Some(in_recovery), Some(found), Some(has_fence)) = (
        get::<i64>(row, "free"),
        get::<bool>(row, "in_recovery"),
        get::<i64>(row, "listed"),
        get::<bool>(row, "has_fence"),
    ) else {
        return Ok(None);
    };

    if free > 0 || in_recovery {
        return Ok(Some(false));
    }
    if listed || !has_fence {
        return Ok(Some(listed && found > 0));
    }

    let asked = session
        .row(
            "SELECT EXISTS (SELECT FROM pointsman.fenced_role) AS any",
            &[],
            contact.deadline(),
        )
        .await;
    match asked {
        Ok(row) => Ok(get(&row, "any")),
        // The monitoring role may not be the one that fences, and then may not read this table.
        Err(error) if error.is(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(Some(false)),
        Err(error) => Err(error),
    }
}

fn facts(row: &Row, fenced: Option<bool>) -> Option<DatabaseFacts> {
    let position = |column: &str| get::<&str>(row, column)?.parse::<u64>().ok();
    let received = position("received")?;
    Some(DatabaseFacts {
        // The server returns this unsigned number as a signed one.
        system: get::<i64>(row, "system")?.cast_unsigned(),
        started: get::<i64>(row, "started")?.unsigned_abs(),
        standby: get(row, "in_recovery")?,
        read_only: get(row, "read_only")?,
        fenced: fenced?,
        commits_wait: get(row, "commits_wait")?,
        awaited_beyond: position("awaited_beyond"),
        oldest_waiting_commit: position("oldest_waiting_commit"),
        timeline: u32::try_from(get::<i64>(row, "timeline")?).ok()?,
        received,
        unflushed: position("flushed").map_or(0, |flushed| received.saturating_sub(flushed)),
        resumed_at: position("resumed_at").map(|at| at.min(received)),
        idle_slots: get(row, "idle_slots").unwrap_or_default(),
        replayed: position("replayed")?,
        streaming: get(row, "streaming")?,
        sender: get(row, "sender_host")
            .zip(get::<i32>(row, "sender_port").and_then(|port| port.try_into().ok())),
        replays_late: get(row, "replays_late").unwrap_or_default(),
        writer_end: position("writer_end")
            .zip(get::<f64>(row, "writer_end_ago"))
            .map(|(position, ago)| LogEnd {
                position,
                ago: Duration::try_from_secs_f64(ago).unwrap_or_default(),
            }),
        ..DatabaseFacts::default()
    })
}

fn get<'a, T: FromSql<'a>>(row: &'a Row, column: &str) -> Option<T> {
    row.try_get(column).ok()
}
