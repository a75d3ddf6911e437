//! Decides which settings and access rules a database server lacks.
//!
//! A setting is changed only if its value would delay or prevent a failover or a rejoin, so a
//! stricter value of the operator stays.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use pointsman_scaffold::grants::{HEARTBEAT_USER, MONITOR_USER, REJOIN_USER, USER};

/// A server's settings, as it reports them.
pub type ReportedSettings = BTreeMap<String, String>;

/// A setting that a server should get.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WantedSetting {
    /// Its name.
    pub name: &'static str,
    /// Its new value.
    pub value: Cow<'static, str>,
    /// What the value is for.
    pub reason: &'static str,
}

const fn wanted(name: &'static str, value: &'static str, reason: &'static str) -> WantedSetting {
    WantedSetting {
        name,
        value: Cow::Borrowed(value),
        reason,
    }
}

const RECEIVER_TIMEOUT: Duration = Duration::from_secs(10);
const PROMOTION_WAITS: &str = "a promotion can wait this long";
const KEEPS_WAL: &str = "a rejoin needs the recent WAL; this takes 2 GB of disk";

/// The setting that takes effect only when PostgreSQL restarts.
pub const WAL_LOG_HINTS: WantedSetting = wanted(
    "wal_log_hints",
    "on",
    "a rejoin can then rewind the data instead of copying all of it",
);

fn number(settings: &ReportedSettings, name: &str) -> Option<u64> {
    settings.get(name)?.parse().ok()
}

fn select<const N: usize>(rules: [(bool, WantedSetting); N]) -> Vec<WantedSetting> {
    let lacking = rules.into_iter().filter(|(is_lacking, _)| *is_lacking);
    lacking.map(|(_, setting)| setting).collect()
}

/// `settings`: the column `setting` of `pg_settings`. `rejoins`: the database has agents.
/// `fast_fence`: its `failover_after`, if that is too short for the guards.
pub fn of_postgres(
    settings: &ReportedSettings,
    rejoins: bool,
    fast_fence: Option<Duration>,
) -> Vec<WantedSetting> {
    let timeout = fast_fence.unwrap_or(RECEIVER_TIMEOUT).min(RECEIVER_TIMEOUT);
    let is_patient = number(settings, "wal_receiver_timeout")
        .is_some_and(|millis| millis == 0 || Duration::from_millis(millis) > timeout);
    let timeout = WantedSetting {
        name: "wal_receiver_timeout",
        value: format!("{}s", timeout.as_secs_f64()).into(),
        reason: PROMOTION_WAITS,
    };

    let is = |name, test: fn(u64) -> bool| number(settings, name).is_some_and(test);
    let is_off = |name: &str| settings.get(name).is_some_and(|it| it == "off");
    select([
        (is_patient, timeout),
        (
            is("wal_retrieve_retry_interval", |millis| millis > 1000),
            wanted(
                "wal_retrieve_retry_interval",
                "1s",
                "a standby follows a restarted primary this soon",
            ),
        ),
        (
            rejoins && is("wal_keep_size", |megabytes| megabytes < 2048),
            wanted("wal_keep_size", "2GB", KEEPS_WAL),
        ),
        (
            rejoins && is("wal_keep_segments", |segments| segments < 128),
            wanted("wal_keep_segments", "128", KEEPS_WAL),
        ),
        (
            rejoins && is_off("wal_log_hints") && is_off("data_checksums"),
            WAL_LOG_HINTS,
        ),
    ])
}

/// `settings`: the result of `CONFIG GET`.
pub fn of_redis(settings: &ReportedSettings) -> Vec<WantedSetting> {
    let exceeds = |name, limit| number(settings, name).is_some_and(|it| it > limit);

    // The pings come first, because a replica would otherwise time out between two of them.
    select([
        (
            exceeds("repl-ping-replica-period", 1),
            wanted(
                "repl-ping-replica-period",
                "1",
                "it must be below the timeout",
            ),
        ),
        (
            exceeds("repl-timeout", 10),
            wanted("repl-timeout", "10", PROMOTION_WAITS),
        ),
        (
            settings.get("appendonly").is_some_and(|it| it == "no"),
            wanted("appendonly", "yes", "a restarted server keeps its writes"),
        ),
    ])
}

/// The addresses that a database server admits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AdmittedHosts {
    /// The addresses of the sites and of the database's servers.
    pub all: BTreeSet<IpAddr>,
    /// The addresses that may copy the data; empty if the database has no agents.
    pub servers: BTreeSet<IpAddr>,
}

impl AdmittedHosts {
    /// The lines for `pg_hba.conf`. `kind` is `host` or `hostssl`. `has_monitor`: the checks have a
    /// role of their own.
    pub fn postgres_rules(&self, kind: &str, method: &str, has_monitor: bool) -> String {
        let rule = |database: &str, users: &str, address: &IpAddr| {
            let length = if address.is_ipv4() { 32 } else { 128 };
            format!("{kind} {database} {users} {address}/{length} {method}\n")
        };

        let users = if has_monitor {
            format!("{USER},{MONITOR_USER},{HEARTBEAT_USER}")
        } else {
            format!("{USER},{HEARTBEAT_USER}")
        };
        let checks = self.all.iter().map(|it| rule("all", &users, it));
        let copies = self.servers.iter().flat_map(|address| {
            ["all", "replication"].map(|database| rule(database, REJOIN_USER, address))
        });
        checks.chain(copies).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lacking(settings: &[(&str, &str)], rejoins: bool) -> Vec<&'static str> {
        let settings = settings.iter();
        let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let wanted = of_postgres(&settings.collect(), rejoins, None);
        wanted.iter().map(|it| it.name).collect()
    }

    #[test]
    fn a_stricter_setting_of_the_operator_stays() {
        let strict = [
            ("wal_receiver_timeout", "5000"),
            ("wal_keep_size", "8192"),
            ("wal_log_hints", "off"),
            ("data_checksums", "on"),
        ];
        assert_eq!(lacking(&strict, true), [""; 0]);

        let lax = [("wal_receiver_timeout", "0"), ("wal_keep_size", "0")];
        assert_eq!(
            lacking(&lax, true),
            ["wal_receiver_timeout", "wal_keep_size"]
        );
        assert_eq!(lacking(&lax, false), ["wal_receiver_timeout"]);
    }

    #[test]
    fn a_fast_fence_shortens_the_timeout_of_the_standby() {
        let usual = [("wal_receiver_timeout".to_owned(), "10000".to_owned())].into();
        assert_eq!(of_postgres(&usual, false, None), []);

        let wanted = of_postgres(&usual, false, Some(Duration::from_secs(3)));
        assert_eq!(wanted[0].value, "3s");
    }

    #[test]
    fn only_a_database_host_may_copy_the_data() {
        let [site, server] = ["2001:db8::1", "192.0.2.1"].map(|it| it.parse().unwrap());
        let admitted = AdmittedHosts {
            all: [site, server].into(),
            servers: [server].into(),
        };
        assert_eq!(
            admitted.postgres_rules("host", "scram-sha-256", false),
            "host all pointsman,pointsman_heartbeat 192.0.2.1/32 scram-sha-256\n\
             host all pointsman,pointsman_heartbeat 2001:db8::1/128 scram-sha-256\n\
             host all pointsman_rejoin 192.0.2.1/32 scram-sha-256\n\
             host replication pointsman_rejoin 192.0.2.1/32 scram-sha-256\n"
        );
    }
}
