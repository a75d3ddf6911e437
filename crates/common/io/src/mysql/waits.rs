//! What a server's statements wait for.

use std::time::Duration;

use pointsman_cluster::SemiSync;

use super::{MysqlFailure, Session};
use crate::Contact;

/// A statement that has not ended.
#[derive(Debug)]
pub struct Running {
    /// Its first 100 characters.
    pub text: String,
    /// How long it has been running.
    pub age: Duration,
    state: String,
}

impl Running {
    /// Whether it waits for a lock on a table or on the server.
    pub fn waits_for_lock(&self) -> bool {
        self.state.starts_with("Waiting for") && self.state.ends_with("lock")
    }

    /// Whether it is writing its transaction to the logs.
    pub fn is_committing(&self) -> bool {
        matches!(
            self.state.as_str(),
            "Commit" | "query end" | "waiting for handler commit"
        ) || self.state.ends_with("free space")
            || (self.text.eq_ignore_ascii_case("commit") && !self.waits_for_lock())
    }
}

impl MysqlFailure {
    /// Whether the server says that its disk is full or fails.
    pub fn is_of_disk(&self) -> bool {
        matches!(self.code, Some(3 | 1021 | 1026 | 1030 | 1114 | 3675))
    }
}

impl Session {
    /// The statements that this user may see. A query of `information_schema` would need the disk.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn running(&mut self, contact: &Contact) -> Result<Vec<Running>, MysqlFailure> {
        let rows = self.named(contact, "SHOW PROCESSLIST").await?;
        let each = rows.into_iter().filter_map(|mut row| {
            let age = Duration::from_secs(row.get("time")?.parse().ok()?);
            Some(Running {
                text: row.remove("info")?,
                age,
                state: row.remove("state").unwrap_or_default(),
            })
        });
        Ok(each.collect())
    }

    /// The settings and the state of semi-synchronous replication.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn semi_sync(&mut self, contact: &Contact) -> Result<SemiSync, MysqlFailure> {
        let mut rows = self
            .query(contact, "SHOW GLOBAL VARIABLES LIKE 'rpl_semi_sync%'")
            .await?;
        if !rows.is_empty() {
            rows.extend(
                self.query(contact, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%'")
                    .await?,
            );
        }

        Ok(rows
            .iter()
            .filter_map(|row| row.first()?.clone().zip(row.get(1)?.clone()))
            .collect())
    }

    /// Whether any commit waits for a semi-synchronous replica. The commits behind it look as if
    /// they waited for the disk.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn waits_for_replica(&mut self, contact: &Contact) -> Result<bool, MysqlFailure> {
        let rows = self
            .named(
                contact,
                "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%wait_sessions'",
            )
            .await?;
        Ok(rows
            .iter()
            .any(|row| row.get("value").is_some_and(|count| count != "0")))
    }

    /// Whether commits wait for a semi-synchronous replica although none is connected.
    ///
    /// # Errors
    /// The server does not answer.
    pub async fn waits_for_absent_replica(
        &mut self,
        contact: &Contact,
    ) -> Result<bool, MysqlFailure> {
        if !self.waits_for_replica(contact).await? {
            return Ok(false);
        }

        let rows = self
            .named(contact, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync%clients'")
            .await?;
        Ok(rows
            .iter()
            .all(|row| row.get("value").is_some_and(|count| count == "0")))
    }
}
