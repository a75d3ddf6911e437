//! The heartbeat of MySQL and MariaDB.
//!
//! It stays out of the binary log, because one GTID that the new writer lacks would cost the old writer a full copy. Instead
//! it reads the log's position, which waits for the lock that a commit holds while it cannot write to that log.

use std::time::Duration;

use pointsman_base::stable_hash;
use pointsman_cluster::LinearizableResult;
use pointsman_config::{Heartbeat, HostPort, MysqlLogin, MysqlOptions};
use pointsman_io::mysql::{DISK_FAILS, MysqlFailure, Product, SEMI_SYNC_WAITS, Session, quoted};
use pointsman_io::{Contact, Net};

use super::{Beat, Unfinished, inconclusive};
use crate::cluster::mysql_session::open;

const SETTINGS: &str =
    "SET SESSION sql_log_bin = 0, autocommit = 1, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1";

pub(super) async fn commit(
    contact: &mut Contact,
    net: &Net,
    options: &MysqlOptions,
    address: &HostPort,
    Heartbeat { user, password }: &Heartbeat,
    beat: Beat<'_>,
) -> LinearizableResult {
    let login = MysqlLogin { user: user.clone(), password: password.clone(), ..options.login.clone() };
    let committed = async {
        let mut session = open(contact, net, &login, address).await?;
        let result = write(&mut session, contact, beat).await?;
        session.finish(contact, net);
        Ok(result)
    };
    committed.await.unwrap_or_else(|error: MysqlFailure| match error.code {
        Some(code) if DISK_FAILS.contains(&code) => LinearizableResult::NoQuorum(error.failure.description),
        _ => inconclusive(error),
    })
}

async fn write(
    session: &mut Session,
    contact: &Contact,
    beat: Beat<'_>,
) -> Result<LinearizableResult, MysqlFailure> {
    let mark = format!("/* heartbeat {:x} */", stable_hash(beat.site.as_bytes()));
    let earlier = unfinished(session, contact, &mark).await?;
    if let Some(result) = beat.judge_unfinished(&earlier) {
        return Ok(result);
    }
    session.query(contact, SETTINGS).await?;
    // An unfinished heartbeat may hold the lock of its row.
    let (site, slot) = (quoted(beat.site), earlier.len());
    let upsert = format!(
        "{mark} INSERT INTO pointsman.heartbeat (site, slot, written_at) VALUES ({site}, {slot}, NOW(6)) \
         ON DUPLICATE KEY UPDATE written_at = NOW(6)"
    );
    session.query(contact, &upsert).await?;
    let is_renamed = session.product() == Product::Mysql && session.version_number() >= (8, 2, 0);
    session
        .query(contact, &format!("{mark} SHOW {} STATUS", if is_renamed { "BINARY LOG" } else { "MASTER" }))
        .await?;
    Ok(LinearizableResult::Passed)
}

async fn unfinished(
    session: &mut Session,
    contact: &Contact,
    mark: &str,
) -> Result<Vec<Unfinished>, MysqlFailure> {
    let sessions = format!(
        "SELECT time, state LIKE 'Waiting for%lock' FROM information_schema.processlist WHERE info LIKE '{mark}%'"
    );
    let rows = session.query(contact, &sessions).await?;
    let waits_for_replica = !rows.is_empty() && !session.query(contact, SEMI_SYNC_WAITS).await?.is_empty();
    let each = rows.iter().filter_map(|row| {
        let age = Duration::from_secs(row.first()?.as_ref()?.parse().ok()?);
        Some(Unfinished { age, is_blocked: waits_for_replica || row.get(1)?.as_deref() == Some("1") })
    });
    Ok(each.collect())
}
