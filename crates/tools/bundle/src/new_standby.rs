//! Decides which of the primary's settings and access rules a new PostgreSQL standby gets.
//!
//! Debian keeps both outside the data directory, so a copy of the data lacks them. The standby might
//! then not start, or would refuse the application after a failover.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::edits::without_block;

/// A standby does not start if one of these is lower than on its primary.
const LIMITS: [&str; 5] = [
    "max_connections",
    "max_locks_per_transaction",
    "max_prepared_transactions",
    "max_wal_senders",
    "max_worker_processes",
];
/// The beginnings of the names of settings that describe one host, or one role of a server.
const NOT_SHARED: [&str; 14] = [
    "cluster_name",
    "config_file",
    "data_directory",
    "dynamic_shared_memory_type",
    "external_pid_file",
    "hba_file",
    "ident_file",
    "listen_addresses",
    "primary_",
    "recovery_",
    "ssl",
    "stats_temp_directory",
    "synchronous_standby_names",
    "unix_socket_",
];

/// A row of `pg_settings`.
#[derive(Clone, Debug, Deserialize)]
pub struct ServerSetting {
    /// The value, as a configuration file would have it.
    pub value: String,
    /// A configuration file sets it.
    pub is_configured: bool,
}

/// The settings of a server, by their names.
pub type ServerSettings = BTreeMap<String, ServerSetting>;

/// The primary's settings in which a new standby differs.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct SettingDifferences {
    /// The standby gets these values.
    pub adopted: BTreeMap<String, String>,
    /// The standby has a value of its own for these, which stays.
    pub kept: BTreeMap<String, String>,
}

impl SettingDifferences {
    /// Compares the standby's settings with the primary's.
    pub fn between(own: &ServerSettings, primary: &ServerSettings) -> Self {
        let mut differences = Self::default();
        for (name, theirs) in primary {
            let ours = own.get(name);
            if !is_shared(name) || ours.is_some_and(|it| it.value == theirs.value) {
                continue;
            }

            let number = |setting: &ServerSetting| setting.value.parse::<u64>().ok();
            let is_too_low =
                LIMITS.contains(&name.as_str()) && ours.and_then(number) < number(theirs);
            let has_own_value = ours.is_some_and(|it| it.is_configured);

            let entry = [(name.clone(), theirs.value.clone())];
            if is_too_low || (theirs.is_configured && !has_own_value) {
                differences.adopted.extend(entry);
            } else if theirs.is_configured {
                differences.kept.extend(entry);
            }
        }
        differences
    }
}

fn is_shared(name: &str) -> bool {
    name != "port" && !NOT_SHARED.iter().any(|start| name.starts_with(start))
}

/// A line of a configuration file.
pub fn setting_line(name: &str, value: &str) -> String {
    let escaped = value
        .replace('\\', "\\\\")
        .replace('\'', "''")
        .replace('\n', "\\n");
    format!("{name} = '{escaped}'\n")
}

/// The `postgresql.auto.conf` of a standby that follows `conninfo`. The earlier text may be the
/// primary's. A recovery target that a restore has left there would make the standby promote itself.
pub fn following(earlier: &str, conninfo: &str) -> String {
    let is_kept = |line: &&str| {
        let line = line.trim_start().to_ascii_lowercase();
        let of_role = ["primary_", "recovery_target", "synchronous_standby_names"];
        !of_role.iter().any(|start| line.starts_with(start))
    };
    let kept = earlier.lines().filter(is_kept).map(|it| format!("{it}\n"));
    String::from_iter(kept) + &setting_line("primary_conninfo", conninfo)
}

/// The `pg_hba.conf` or `pg_ident.conf` of a new standby; `None` if its own has all of the primary's
/// rules. The first rule that matches decides, so those of the primary come first.
pub fn with_rules_of_primary(own: &str, primary: &str) -> Option<String> {
    let own_rules = rules(own);
    let primarys_rules = rules(primary);
    let mut wanted = rules(&without_block(primary)).into_iter();
    if wanted.all(|it| own_rules.contains(&it)) {
        return None;
    }

    let mut text = format!("{}\n", primary.trim_ascii_end());
    let mut further = rules(&without_block(own));
    further.retain(|it| !primarys_rules.contains(it));
    if !further.is_empty() {
        text += "\n# The further rules that this server had before it became a standby.\n";
        text.extend(further.iter().map(|it| format!("{it}\n")));
    }
    Some(text)
}

/// One line for each rule. Quotation marks can enclose spaces, so only other rules are compacted.
fn rules(text: &str) -> Vec<String> {
    let joined = text.replace("\r\n", "\n").replace("\\\n", "");
    let lines = joined.lines().map(str::trim_ascii);
    let rules = lines.filter(|it| !it.is_empty() && !it.starts_with('#'));
    let compacted = rules.map(|rule| {
        if rule.contains('"') {
            rule.to_owned()
        } else {
            Vec::from_iter(rule.split_ascii_whitespace()).join(" ")
        }
    });
    compacted.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::with_block;

    fn settings(rows: &[(&str, &str, bool)]) -> ServerSettings {
        let rows = rows.iter().map(|&(name, value, is_configured)| {
            let value = value.to_owned();
            let setting = ServerSetting {
                value,
                is_configured,
            };
            (name.to_owned(), setting)
        });
        rows.collect()
    }

    #[test]
    fn a_value_of_the_standby_stays_unless_the_server_could_not_start_with_it() {
        let own = settings(&[
            ("max_connections", "100", true),
            ("max_wal_senders", "5", true),
            ("max_worker_processes", "16", true),
            ("shared_buffers", "128MB", true),
            ("wal_level", "replica", false),
        ]);
        let primary = settings(&[
            ("max_connections", "1000", true),
            ("max_wal_senders", "10", false),
            ("max_worker_processes", "8", false),
            ("shared_buffers", "8GB", true),
            ("wal_level", "logical", true),
            ("pg_stat_statements.max", "9", true),
            ("ssl_key_file", "/etc/db1.key", true),
            ("recovery_target_time", "2026-01-01", true),
        ]);

        let differences = SettingDifferences::between(&own, &primary);
        assert_eq!(
            Vec::from_iter(differences.adopted.keys()),
            [
                "max_connections",
                "max_wal_senders",
                "pg_stat_statements.max",
                "wal_level"
            ]
        );
        assert_eq!(Vec::from_iter(differences.kept.keys()), ["shared_buffers"]);
    }

    #[test]
    fn a_standby_has_no_recovery_target_and_no_slot_of_its_primary() {
        let earlier = "work_mem = '8MB'\nRecovery_Target_Time = 'now'\nprimary_slot_name = 'a'";
        assert_eq!(
            following(earlier, "passfile='/a\\b'"),
            "work_mem = '8MB'\nprimary_conninfo = 'passfile=''/a\\\\b'''\n"
        );
    }

    #[test]
    fn the_rules_of_the_primary_come_first_and_no_rule_is_lost() {
        let own = "# Debian\nlocal   all all   peer\nhost \"a  b\" \\\n all ::1/128 md5\n";
        let primary = "local shop app md5\nlocal all all peer";

        let text = with_rules_of_primary(own, primary).unwrap();
        assert_eq!(
            rules(&text),
            [
                "local shop app md5",
                "local all all peer",
                "host \"a  b\"  all ::1/128 md5"
            ]
        );

        let with_ours = with_block(primary, "host all pointsman ::1/128 md5\n", true).unwrap();
        assert_eq!(with_rules_of_primary(&text, &with_ours), None);
    }
}
