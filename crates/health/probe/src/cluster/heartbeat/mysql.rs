//! The heartbeat of MySQL and MariaDB.
//!
//! It stays out of the binary log, because one GTID that the new writer lacks would cost the old
//! writer a full copy. Instead it reads the log's position, which waits for the lock that a commit
//! holds while it cannot write to that log.

use pointsman_base::stable_hash;
use pointsman_cluster::LinearizableResult;
use pointsman_config::{Heartbeat, HostPort, MysqlLogin, MysqlOptions};
use pointsman_io::mysql::{MysqlFailure, Product, Session, quoted};
use pointsman_io::{Contact, Net};

use super::{Beat, Unfinished, inconclusive};
use crate::cluster::mysql_session::open;

const SETTINGS: &str = "SET SESSION sql_log_bin = 0, autocommit = 1, innodb_lock_wait_timeout = 1, \
     lock_wait_timeout = 1";

pub(super) async fn commit(
    contact: &mut Contact,
    net: &Net,
    options: &MysqlOptions,
    address: &HostPort,
    Heartbeat { user, password }: &Heartbeat,
    beat: Beat<'_>,
) -> LinearizableResult {
    let login = MysqlLogin {
        user: user.clone(),
        password: password.clone(),
        ..options.login.clone()
    };
    let committed = async {
        let mut session = open(contact, net, &login, address).await?;
        let result = write(&mut session, contact, beat).await?;
        session.finish(contact, net);
        Ok(result)
    };
    committed.await.unwrap_or_else(|error: MysqlFailure| {
        if error.is_of_disk() {
            LinearizableResult::NoQuorum(error.failure.description)
        } else {
            inconclusive(error)
        }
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
    let site = quoted(beat.site);
    let slot = earlier.len();
    let upsert = format!(
        "{mark} INSERT INTO pointsman.heartbeat (site, slot, written_at) VALUES ({site}, {slot}, \
         NOW(6)) ON DUPLICATE KEY UPDATE written_at = NOW(6)"
    );
    session.query(contact, &upsert).await?;
    let is_renamed = session.product() == Product::Mysql && session.version_number() >= (8, 2, 0);
    session
        .query(
            contact,
            &format!(
                "{mark} SHOW {} STATUS",
                if is_renamed { "BINARY LOG" } else { "MASTER" }
            ),
        )
        .await?;

    // The heartbeat is not replicated, so it does not wait as the applications do.
    if session.waits_for_absent_replica(contact).await? {
        let why = "commits wait for a semi-synchronous replica, and none is connected";
        return Ok(LinearizableResult::Unmeasured(why.to_owned()));
    }

    Ok(LinearizableResult::Passed)
}

async fn unfinished(
    session: &mut Session,
    contact: &Contact,
    mark: &str,
) -> Result<Vec<Unfinished>, MysqlFailure> {
    let mut own = session.running(contact).await?;
    own.retain(|it| it.text.starts_with(mark));
    let waits_for_replica = !own.is_empty() && session.waits_for_replica(contact).await?;
    Ok(own
        .iter()
        .map(|it| Unfinished {
            age: it.age,
            is_blocked: waits_for_replica || it.waits_for_lock(),
        })
        .collect())
}
