//! Settings of a server that decide whether it can take over, and whether it comes back read-only.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_io::mysql::{MysqlFailure, Product};

use super::node::Node;
use crate::database::task::Task;

/// Old and new names; each server knows some of them.
const QUESTION: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('log_bin', \
     'log_slave_updates', 'log_replica_updates', 'datadir', 'log_bin_basename', 'gtid_mode', \
     'event_scheduler', 'slave_net_timeout', 'replica_net_timeout', \
     'rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled', \
     'rpl_semi_sync_master_timeout', 'rpl_semi_sync_source_timeout', 'transaction_read_only', \
     'tx_read_only', 'sync_binlog', 'innodb_flush_log_at_trx_commit')";
/// A commit that waits longer than this for a missing standby counts as hanging.
const COMMIT_TIME_MAX: Duration = Duration::from_secs(10);

/// Settings by name, with "source" and "replica" in place of "master" and "slave".
pub(super) struct Settings {
    product: Product,
    values: BTreeMap<String, String>,
}

impl Settings {
    pub(super) async fn of(node: &mut Node, task: Task<'_>) -> Result<Self, MysqlFailure> {
        let rows = node.sql(task, QUESTION).await?;
        let pair = |row: Vec<Option<String>>| {
            let mut cells = row.into_iter().flatten();
            let name = cells.next()?.to_ascii_lowercase();
            Some((
                name.replace("master", "source").replace("slave", "replica"),
                cells.next()?,
            ))
        };

        Ok(Self {
            product: node.state.product,
            values: rows.into_iter().filter_map(pair).collect(),
        })
    }

    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        self.values
            .get(name)
            .is_some_and(|known| known.eq_ignore_ascii_case(value))
    }

    fn number(&self, name: &str) -> u64 {
        self.values
            .get(name)
            .and_then(|value| value.parse().ok())
            .unwrap_or_default()
    }

    /// The setting without which no other server could follow this one, as it has to be written.
    pub(super) fn not_followable(&self) -> Option<&'static str> {
        if !self.is("log_bin", "ON") {
            return Some("log_bin");
        }

        if !self.is("log_replica_updates", "ON") {
            return Some(match self.product {
                Product::Mysql => "log_replica_updates = ON",
                Product::Mariadb => "log_slave_updates = ON",
            });
        }

        (self.product == Product::Mysql && !self.is("gtid_mode", "ON")).then_some("gtid_mode = ON")
    }

    /// The name of the setting that limits how long a standby waits for a silent writer, and its
    /// value.
    pub(super) fn receiver_timeout(&self) -> (&'static str, Duration) {
        let name = match self.product {
            Product::Mysql => "replica_net_timeout",
            Product::Mariadb => "slave_net_timeout",
        };
        (
            name,
            Duration::from_secs(self.number("replica_net_timeout")),
        )
    }

    /// Whether the binary log may be on another volume than the tables.
    pub(super) fn logs_elsewhere(&self) -> bool {
        let places = self
            .values
            .get("log_bin_basename")
            .zip(self.values.get("datadir"));
        places.is_some_and(|(log, data)| log.starts_with('/') && !log.starts_with(data))
    }

    /// The setting that makes transactions read-only by default, if it is on.
    pub(super) fn read_only_by_default(&self) -> Option<&'static str> {
        ["transaction_read_only", "tx_read_only"]
            .into_iter()
            .find(|setting| self.is(setting, "ON"))
    }

    /// The setting that limits how long commits wait for a missing standby, and its value; `None`
    /// if the wait is short.
    pub(super) fn would_hang(&self) -> Option<(&'static str, Duration)> {
        let name = match self.product {
            Product::Mysql => "rpl_semi_sync_source_timeout",
            Product::Mariadb => "rpl_semi_sync_master_timeout",
        };
        let timeout = Duration::from_millis(self.number("rpl_semi_sync_source_timeout"));
        (self.is("rpl_semi_sync_source_enabled", "ON") && timeout > COMMIT_TIME_MAX)
            .then_some((name, timeout))
    }
}

/// Whether a server restarts read-only; `None` if that is unknown because the value was changed at
/// runtime.
pub(super) async fn starts_read_only(
    node: &mut Node,
    task: Task<'_>,
) -> Result<Option<bool>, MysqlFailure> {
    let question = match node.state.product {
        Product::Mariadb => {
            "SELECT global_value_origin, global_value FROM information_schema.system_variables \
             WHERE variable_name = 'READ_ONLY'"
        }
        Product::Mysql => {
            "SELECT IF(EXISTS (SELECT 1 FROM performance_schema.persisted_variables \
             WHERE variable_name IN ('read_only', 'super_read_only') AND variable_value = 'ON'), \
             'PERSISTED', variable_source), \
             IF(@@global.read_only, 'ON', 'OFF') \
             FROM performance_schema.variables_info WHERE variable_name = 'read_only'"
        }
    };

    let mut cells = node
        .sql(task, question)
        .await?
        .into_iter()
        .flatten()
        .flatten();
    let origin = cells.next().unwrap_or_default();
    let value = cells.next().unwrap_or_default();
    Ok(comes_back(&origin, &value))
}

/// `origin`: where the value in force comes from.
fn comes_back(origin: &str, value: &str) -> Option<bool> {
    match origin {
        "PERSISTED" => Some(true),
        "COMPILED" | "COMPILE-TIME" => Some(false),
        // Set by a statement.
        "" | "DYNAMIC" | "SQL" => None,
        _ => Some(means_read_only(value)),
    }
}

/// Whether a value of `read_only` keeps applications from writing. MariaDB 12 adds the `NO_LOCK`
/// values.
pub(super) fn means_read_only(value: &str) -> bool {
    ["1", "ON", "TRUE", "NO_LOCK", "NO_LOCK_NO_ADMIN"]
        .iter()
        .any(|known| known.eq_ignore_ascii_case(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_configured_outlives_a_restart() {
        for (origin, value, expected) in [
            ("CONFIG", "ON", Some(true)),
            ("CONFIG", "NO_LOCK", Some(true)),
            ("CONFIG", "NO_LOCK_NO_ADMIN", Some(true)),
            ("CONFIG", "OFF", Some(false)),
            ("COMPILE-TIME", "OFF", Some(false)),
            ("SQL", "OFF", None),
            ("PERSISTED", "OFF", Some(true)),
            ("COMMAND_LINE", "ON", Some(true)),
            ("GLOBAL", "OFF", Some(false)),
            ("COMPILED", "OFF", Some(false)),
            ("DYNAMIC", "ON", None),
        ] {
            assert_eq!(comes_back(origin, value), expected, "{origin} {value}");
        }
    }
}
