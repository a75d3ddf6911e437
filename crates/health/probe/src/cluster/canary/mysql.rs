//! A canary over the MySQL protocol: MySQL, MariaDB, Galera, TiDB, Aurora.
//!
//! Each site has one row, which is upserted and read back. A commit that waits for the group
//! continues in the server after we disconnect; the next canary then waits for the lock on the row,
//! and the server itself ends that wait (`innodb_lock_wait_timeout`). So at most one commit is left
//! behind.

use std::time::Duration;

use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::{HostPort, MysqlCanary};
use pointsman_io::mysql::{MysqlFailure, quoted};
use pointsman_io::{Clock, Contact, Failure, Net};

use super::result::{check_freshness, outcome};
use crate::cluster::mysql_session::open;

/// Writes the value and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    canary: &MysqlCanary,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, canary, address, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    canary: &MysqlCanary,
    address: &HostPort,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let mut session = open(contact, net, &canary.login, address)
        .await
        .map_err(|failed| failed.failure)?;
    let table = &canary.row.table;
    let site = quoted(&canary.row.site);
    let now = Clock.now().wall.as_millisecond();

    // These settings take whole seconds, and at least one.
    let server_timeout = (contact.deadline().left().as_secs() * 3 / 4).max(1);
    let settings = format!(
        "SET SESSION autocommit = 1, innodb_lock_wait_timeout = {server_timeout}, \
         lock_wait_timeout = {server_timeout}"
    );
    let upsert = format!(
        "INSERT INTO {table} (site, written_at_ms) VALUES ({site}, {now}) \
         ON DUPLICATE KEY UPDATE written_at_ms = {now}"
    );
    for statement in [settings, upsert] {
        if let Err(failed) = session.query(contact, &statement).await {
            return judge_error(failed, "the write");
        }
    }

    // The key is unique: there is one row at most.
    let select = format!("SELECT written_at_ms FROM {table} WHERE site = {site} LIMIT 1");
    let rows = match session.query(contact, &select).await {
        Ok(rows) => rows,
        Err(failed) => return judge_error(failed, "the read"),
    };
    let read = rows
        .first()
        .and_then(|row| row.first()?.as_ref()?.parse().ok());
    Ok(check_freshness(
        &address.to_string(),
        now,
        read,
        contact.budget() / 2,
    ))
}

/// Judges an error of the server (MySQL, "Server Error Message Reference"; TiDB, "Error Codes and
/// Troubleshooting").
fn judge_error(failed: MysqlFailure, what: &str) -> Result<CanaryFacts, Failure> {
    let description = format!("{what} fails: {}", failed.failure.description);
    match failed.code {
        // Read-only by setting of the server, of the transaction, or of InnoDB.
        Some(1290 | 1792 | 1836) => Ok(CanaryFacts::ReadOnly(description)),
        // Group Replication could not bring the write to a majority (3100); the Galera node is not
        // part of one (1047); the disk is full or fails.
        Some(3100 | 1047 | 1021 | 1026 | 1030 | 1114 | 1180)
        // Because PD is not available, TiDB gets no timestamp, or its schema is outdated.
        | Some(9001 | 8120 | 8027)
        // The row's region does not answer, or has no leader.
        | Some(9002 | 9005 | 9010 | 9011) => Ok(CanaryFacts::Failed(description)),
        // A conflict with another transaction or a schema change, which says nothing about the
        // health of the system.
        Some(1213 | 3101)
        | Some(8002 | 8005 | 8022 | 8028 | 9004 | 9007)
        // TiKV is overloaded.
        | Some(9003 | 9008) => Err(Failure::denied(description)),
        _ => Err(failed.failure),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;

    use super::*;

    #[test]
    fn codes_tell_read_only_from_lost_from_unknown() {
        let refused = |code| {
            let failed = MysqlFailure {
                failure: Failure::malformed("db says: m"),
                code: Some(code),
            };
            judge_error(failed, "the write").map_err(|failure| failure.class)
        };

        let description = || "the write fails: db says: m".to_owned();
        for code in [1290, 1792, 1836] {
            assert_eq!(
                refused(code),
                Ok(CanaryFacts::ReadOnly(description())),
                "{code}"
            );
        }

        for code in [3100, 1047, 1021, 1114, 9001, 9002, 9005, 8027] {
            assert_eq!(
                refused(code),
                Ok(CanaryFacts::Failed(description())),
                "{code}"
            );
        }

        for code in [1213, 9003, 9004, 9007, 8028] {
            assert_eq!(refused(code), Err(FailureClass::Denied), "{code}");
        }

        // The table or a column is missing: a configuration error.
        assert_eq!(refused(1146), Err(FailureClass::Malformed));
        assert_eq!(refused(1054), Err(FailureClass::Malformed));
    }
}
