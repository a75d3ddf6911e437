//! A canary over the PostgreSQL protocol: PostgreSQL itself, CockroachDB, YugabyteDB, Aurora, or a
//! pooler in front of any of them.
//!
//! Each site has one row, which is upserted and read back in two transactions. All statements are
//! simple queries with `SET LOCAL`, so that this also works through a pooler that assigns a session
//! for one transaction at a time. A commit that waits for other servers continues after we
//! disconnect; the next canary then waits for the lock on the row, and the server itself ends that
//! wait (`lock_timeout`). So at most one commit is left behind.

use std::time::Duration;

use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::{DatabaseTarget, PostgresCanary};
use pointsman_io::postgres::{Login, Session, SqlFailure, literal};
use pointsman_io::{Clock, Contact, Failure, Net};

use super::result::{check_freshness, outcome};

/// Writes the value and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    canary: &PostgresCanary,
    target: &DatabaseTarget,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, canary, target, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    canary: &PostgresCanary,
    target: &DatabaseTarget,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let login = Login {
        address: &target.address,
        pinned: None,
        user: &target.user,
        database: &target.database,
        tls: target.tls,
        ca: canary.ca.as_deref(),
        identity: canary.identity.as_ref(),
        password: canary.password.as_ref(),
        application_name: "pointsman canary",
    };
    let session = Session::open(contact, net, &login)
        .await
        .map_err(|failed| failed.failure)?;
    let table = &canary.row.table;
    let site = literal(&canary.row.site);
    let now = Clock.now().wall.as_millisecond();

    // Shorter than our own deadline, so that the server gives up first and reports why.
    let server_timeout = contact.deadline().left().as_millis() * 3 / 4;
    let upsert = format!(
        "BEGIN; SET LOCAL lock_timeout = {server_timeout}; SET LOCAL statement_timeout = \
         {server_timeout}; INSERT INTO {table} (site, written_at_ms) VALUES ({site}, {now}) ON \
         CONFLICT (site) DO UPDATE SET written_at_ms = excluded.written_at_ms; COMMIT"
    );
    if let Err(failed) = session.simple(&upsert, contact.deadline()).await {
        return judge_error(failed, "the write");
    }

    // The key is unique: there is one row at most.
    let select = format!("SELECT written_at_ms FROM {table} WHERE site = {site}");
    let rows = match session.simple(&select, contact.deadline()).await {
        Ok(rows) => rows,
        Err(failed) => return judge_error(failed, "the read"),
    };
    let read = rows
        .first()
        .and_then(|row| row.try_get(0).ok()??.parse().ok());
    Ok(check_freshness(
        &target.address.to_string(),
        now,
        read,
        contact.budget() / 2,
    ))
}

/// Judges an error of the server (PostgreSQL, appendix A).
fn judge_error(failed: SqlFailure, what: &str) -> Result<CanaryFacts, Failure> {
    let description = format!("{what} fails: {}", failed.failure.description);
    match failed.state.as_ref().map(|state| state.code()) {
        // A standby, or a server whose transactions are read-only by default.
        Some("25006") => Ok(CanaryFacts::ReadOnly(description)),
        // The disk is full, or the operating system or the server itself fails. (CockroachDB also
        // uses 58000 and 58C00 for ranges that lack a majority.)
        Some(code) if code == "53100" || code.starts_with("58") || code.starts_with("XX") => {
            Ok(CanaryFacts::Failed(description))
        }
        // A conflict with another transaction, which says nothing about the health of the system.
        Some(code) if code.starts_with("40") => Err(Failure::denied(description)),
        _ => Err(failed.failure),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;
    use tokio_postgres::error::SqlState;

    use super::*;

    #[test]
    fn codes_tell_read_only_from_lost_from_unknown() {
        let refused = |code: &str| {
            let failure = Failure::malformed("db says: m");
            let failed = SqlFailure {
                failure,
                state: Some(SqlState::from_code(code)),
                routine: None,
            };
            judge_error(failed, "the write").map_err(|failure| failure.class)
        };

        let description = || "the write fails: db says: m".to_owned();
        assert_eq!(refused("25006"), Ok(CanaryFacts::ReadOnly(description())));
        for code in ["53100", "58030", "58C00", "XX000", "XXUUU"] {
            assert_eq!(
                refused(code),
                Ok(CanaryFacts::Failed(description())),
                "{code}"
            );
        }

        for code in ["40001", "40P01"] {
            assert_eq!(refused(code), Err(FailureClass::Denied), "{code}");
        }

        // The table, a column or the unique key is missing: a configuration error.
        for code in ["42P01", "42P10", "42703"] {
            assert_eq!(refused(code), Err(FailureClass::Malformed), "{code}");
        }
    }

    #[test]
    fn a_name_cannot_break_out_of_its_quotes() {
        assert_eq!(literal("fra1"), "'fra1'");
        assert_eq!(literal("o'hare"), "'o''hare'");
    }
}
