//! Patroni, over its REST API: each member reports its own state, and those of the others as
//! recorded in the store that holds the leader's lease.
//!
//! `GET /patroni` is answered from memory and always with 200. `GET /cluster` tells which members
//! have a key in the store, and which one holds the lease. `GET /config` tells whether commits must
//! wait for a synchronous standby; it is requested only while there is none. Not used, because they
//! keep reporting success: `/replica`, `/read-only`, `/health`, `/liveness` and `/readiness` of a
//! replica that is cut off or whose primary is dead; `/primary` and `/leader` of a primary that is
//! shutting down because it lost its lease (200 for nine seconds longer than PostgreSQL accepts
//! connections). `dcs_last_seen` advances although the store has no leader (3.0.2 with etcd's v3
//! API).

use std::time::Duration;

use pointsman_cluster::{Facts, PatroniFacts, PatroniMember};
use pointsman_config::PatroniOptions;
use pointsman_io::http::authority;
use pointsman_io::{Contact, Failure, Net};
use reqwest::Url;
use serde::Deserialize;

use super::api::Api;

/// The status of a leader lists its standbys, with some 200 bytes each.
const BODY_BYTES_MAX: usize = 128 * 1024;
/// Members of a cluster that are read.
const MEMBERS_MAX: usize = 64;
/// The default application name of a base backup that is being taken.
const COPYING: &str = "pg_basebackup";
/// The role of a member that leads a standby cluster, whose writer is in another cluster.
const STANDBY_LEADER: &str = "standby_leader";

/// Reads a member's own state and, from the leader, those of the others.
pub(super) async fn status(
    net: &Net,
    options: &PatroniOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let api = Api {
        net,
        access: &options.access,
        base: url,
        system: "Patroni",
        body_bytes_max: BODY_BYTES_MAX,
    };
    let mut contact = Contact::new(timeout);
    let answer = api.get(&mut contact, "/patroni").await?;
    let own: Own = api.json(&answer)?;
    let leads = own.is_primary() && own.is_running();

    // `/config` is answered from memory, unlike `/cluster`: request it first, so that a slow store
    // does not hide it.
    let config = if own.lacks_synchronous_standby() {
        api.get(&mut contact, "/config")
            .await
            .ok()
            .and_then(|answer| api.json(&answer).ok())
    } else {
        None
    };

    let cluster = if leads || !own.cluster_unlocked {
        // Only from members that can reach the store: without it the answer is an error, comes too
        // late, or is outdated.
        api.get(&mut contact, "/cluster")
            .await
            .ok()
            .and_then(|answer| api.json(&answer).ok())
    } else {
        None
    };

    facts(own, cluster, config)
        .map(Facts::Patroni)
        .ok_or_else(|| api.invalid_response(&answer))
}

/// Combines the answers. `config` is present only for a primary without a synchronous standby.
fn facts(own: Own, cluster: Option<Cluster>, config: Option<Config>) -> Option<PatroniFacts> {
    let primary = own.is_primary();
    let running = own.is_running();
    let commits_may_wait = own.lacks_synchronous_standby() && config.is_none();
    let Own {
        state,
        timeline,
        xlog,
        replication,
        pause,
        ..
    } = own;

    // Without the `patroni` block this is some other JSON API.
    own.patroni?;
    let listed = cluster.map_or_else(Vec::new, |cluster| cluster.members);

    // While a replica is being created, its base backup streams as well, but it cannot take over
    // yet and may never be able to.
    let copied = |name: &str| {
        listed
            .iter()
            .any(|member| member.name == name && !member.is_running())
    };
    let streaming = replication.iter().filter(|standby| {
        standby.state == "streaming"
            && standby.application_name != COPYING
            && !copied(&standby.application_name)
    });
    Some(PatroniFacts {
        primary,
        running,
        state,
        unlocked: own.cluster_unlocked,
        holder: listed
            .iter()
            .find(|member| member.role.ends_with("leader"))
            .and_then(Listed::place),
        failsafe: own.failsafe_mode_is_active,
        paused: pause,
        system: own.database_system_identifier.unwrap_or_default(),
        started: own.postmaster_start_time.unwrap_or_default(),
        timeline: timeline.unwrap_or(0),
        streaming: streaming.count(),
        // A standby cluster commits nothing, and Patroni does not manage its synchronous mode.
        commits_wait: own.role != STANDBY_LEADER && config.is_some_and(|config| config.must_wait()),
        commits_may_wait,
        position: xlog.map_or(0, |xlog| {
            xlog.location.or(xlog.replayed_location).unwrap_or(0)
        }),
        members: listed
            .iter()
            .take(MEMBERS_MAX)
            .filter_map(Listed::member)
            .collect(),
    })
}

/// The answer of `GET /patroni`.
#[derive(Deserialize, Debug)]
struct Own {
    state: String,
    role: String,
    timeline: Option<u64>,
    xlog: Option<Xlog>,
    #[serde(default)]
    replication: Vec<Standby>,
    #[serde(default)]
    cluster_unlocked: bool,
    #[serde(default)]
    failsafe_mode_is_active: bool,
    #[serde(default)]
    pause: bool,
    database_system_identifier: Option<String>,
    postmaster_start_time: Option<String>,
    patroni: Option<serde_json::Value>,
}

impl Own {
    fn is_primary(&self) -> bool {
        matches!(
            self.role.as_str(),
            "master" | "primary" | "leader" | STANDBY_LEADER
        )
    }

    fn is_running(&self) -> bool {
        self.state == "running"
    }

    fn lacks_synchronous_standby(&self) -> bool {
        self.is_primary()
            && self.is_running()
            && !self.replication.iter().any(Standby::is_synchronous)
    }
}

#[derive(Deserialize, Debug)]
struct Xlog {
    location: Option<u64>,
    replayed_location: Option<u64>,
}

#[derive(Deserialize, Debug)]
struct Standby {
    #[serde(default)]
    application_name: String,
    #[serde(default)]
    state: String,
    #[serde(default)]
    sync_state: String,
}

impl Standby {
    /// Whether commits wait for this standby, alone or as part of a quorum.
    fn is_synchronous(&self) -> bool {
        matches!(self.sync_state.as_str(), "sync" | "quorum")
    }
}

/// The answer of `GET /config`. Values are interpreted as Patroni does, including `on` and
/// `quorum`.
#[derive(Deserialize, Debug)]
struct Config {
    #[serde(default)]
    synchronous_mode: serde_json::Value,
    #[serde(default)]
    synchronous_mode_strict: serde_json::Value,
}

impl Config {
    /// Whether commits must wait. Without `synchronous_mode_strict` Patroni commits without a
    /// standby if there is none.
    fn must_wait(&self) -> bool {
        let on = |value: &serde_json::Value| match value {
            serde_json::Value::Bool(on) => *on,
            serde_json::Value::String(word) => {
                matches!(
                    word.to_ascii_lowercase().as_str(),
                    "on" | "true" | "yes" | "1" | "quorum"
                )
            }
            serde_json::Value::Number(number) => number.as_i64() == Some(1),
            _ => false,
        };
        on(&self.synchronous_mode) && on(&self.synchronous_mode_strict)
    }
}

/// The answer of `GET /cluster`.
#[derive(Deserialize, Debug)]
struct Cluster {
    members: Vec<Listed>,
}

#[derive(Deserialize, Debug)]
struct Listed {
    #[serde(default)]
    name: String,
    #[serde(default)]
    role: String,
    #[serde(default)]
    state: String,
    #[serde(default)]
    api_url: String,
}

impl Listed {
    /// Since 3.0.4 the state of a running replica tells where its log comes from: its primary, or
    /// the archive.
    fn is_running(&self) -> bool {
        matches!(
            self.state.as_str(),
            "running" | "streaming" | "in archive recovery"
        )
    }

    fn place(&self) -> Option<String> {
        Some(authority(&self.api_url.parse().ok()?)?.to_string())
    }

    fn member(&self) -> Option<PatroniMember> {
        Some(PatroniMember {
            place: self.place()?,
            running: self.is_running(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> PatroniFacts {
        facts(serde_json::from_str(text).unwrap(), None, None).unwrap()
    }

    #[test]
    fn a_replica_without_a_primary_says_all_is_well() {
        // Captured from Patroni 3.0.2, 40 s after its primary and the majority of etcd were killed:
        // `/replica`, `/health`, `/liveness` and `/readiness` returned 200, and this answer did not
        // mention it either.
        let facts = parse(
            r#"{"state": "running", "postmaster_start_time": "2026-11-21 07:49:10.256907+00:00",
                "role": "replica", "server_version": 150018, "xlog": {"received_location": 67249800,
                "replayed_location": 67249800, "replayed_timestamp": "2026-11-21 07:49:08.842150+00:00",
                "paused": false}, "timeline": 1, "dcs_last_seen": 1795247349,
                "database_system_identifier": "7710528514042048283",
                "patroni": {"version": "3.0.2", "scope": "q"}}"#,
        );
        assert_eq!(
            (facts.primary, facts.running, facts.unlocked),
            (false, true, false)
        );
        assert_eq!((facts.position, facts.timeline), (67_249_800, 1));
        assert_eq!(facts.started, "2026-11-21 07:49:10.256907+00:00");
    }

    #[test]
    fn a_primary_that_lost_its_lease_is_stopping_while_leader_is_200() {
        let facts = parse(
            r#"{"state": "stopping", "role": "master", "cluster_unlocked": true,
                "dcs_last_seen": 1795247470, "database_system_identifier": "7710528514042048283",
                "patroni": {"version": "3.0.2", "scope": "q"}}"#,
        );
        assert!(facts.primary && !facts.running && facts.unlocked);
    }

    #[test]
    fn a_leader_reports_replicas_and_failsafe_mode() {
        let text = r#"{"state": "running", "role": "master", "server_version": 150018,
                "xlog": {"location": 67249200}, "timeline": 1, "pause": true,
                "failsafe_mode_is_active": true, "dcs_last_seen": 1795247349,
                "replication": [{"usename": "repl", "application_name": "n3", "state": "streaming"},
                                {"usename": "repl", "application_name": "n1", "state": "startup"}],
                "patroni": {"version": "3.0.2", "scope": "q"}}"#;
        let facts = parse(text);
        assert!(facts.primary && facts.running && facts.failsafe && facts.paused);
        assert_eq!((facts.streaming, facts.position), (1, 67_249_200));
        let other: Own = serde_json::from_str(r#"{"state": "running", "role": "master"}"#).unwrap();
        assert!(super::facts(other, None, None).is_none(), "some other API");
    }

    #[test]
    fn an_isolated_replica_reports_the_old_lease_holder() {
        // Captured from 3.0.2, a minute after the leader that it names had lost its lease.
        let own = r#"{"state": "running", "role": "replica", "timeline": 4, "patroni": {"version": "3.0.2", "scope": "shop"}}"#;
        let cluster = r#"{"members": [
            {"name": "n2", "role": "replica", "state": "running", "api_url": "http://10.77.0.3:8008/patroni", "host": "10.77.0.3", "port": 5432, "timeline": 4, "lag": 0},
            {"name": "n3", "role": "leader", "state": "running", "api_url": "http://10.77.0.4:8008/patroni", "host": "10.77.0.4", "port": 5432, "timeline": 4}]}"#;
        let cluster = serde_json::from_str(cluster).unwrap();
        let facts = facts(serde_json::from_str(own).unwrap(), Some(cluster), None).unwrap();
        assert_eq!(
            (facts.unlocked, facts.holder.as_deref()),
            (false, Some("10.77.0.4:8008"))
        );
    }

    #[test]
    fn a_copy_that_is_being_made_is_no_replica() {
        let text = r#"{"state": "running", "role": "master", "timeline": 1, "patroni": {},
            "replication": [{"application_name": "n1", "state": "backup"},
                            {"application_name": "n1", "state": "streaming"},
                            {"application_name": "pg_basebackup", "state": "streaming"},
                            {"application_name": "n3", "state": "streaming"}]}"#;
        let cluster = |state: &str| {
            let text = format!(
                r#"{{"members": [{{"name": "n1", "state": "{state}", "api_url": "http://10.0.0.1:8008/patroni"}},
                                {{"name": "n2", "state": "running", "api_url": "http://10.0.0.2:8008/patroni"}}]}}"#
            );
            serde_json::from_str(&text).unwrap()
        };

        let facts = |state| {
            facts(
                serde_json::from_str(text).unwrap(),
                Some(cluster(state)),
                None,
            )
            .unwrap()
        };

        let copying = facts("creating replica");
        assert_eq!((copying.streaming, copying.members[0].running), (1, false));
        for runs in ["running", "streaming", "in archive recovery"] {
            assert_eq!(
                (facts(runs).streaming, facts(runs).members[0].running),
                (2, true),
                "{runs}"
            );
        }

        // Without the member list of the store, only the name reveals a base backup.
        assert_eq!(parse(text).streaming, 2);
    }

    #[test]
    fn commits_wait_where_they_must_and_nobody_is_synchronous() {
        let waits_as = |role: &str, config: &str| {
            let own = format!(
                r#"{{"state": "running", "role": "{role}", "timeline": 1, "patroni": {{}}}}"#
            );
            let config = serde_json::from_str(config).unwrap();
            facts(serde_json::from_str(&own).unwrap(), None, Some(config))
                .unwrap()
                .commits_wait
        };

        let waits = |config: &str| waits_as("master", config);
        let strict = r#"{"ttl": 30, "synchronous_mode": true, "synchronous_mode_strict": true}"#;
        assert!(waits(strict) && !waits_as("standby_leader", strict));
        assert!(waits(
            r#"{"synchronous_mode": "quorum", "synchronous_mode_strict": "on"}"#
        ));
        for goes_on in [
            r#"{"ttl": 30}"#,
            r#"{"synchronous_mode": true}"#,
            r#"{"synchronous_mode": false, "synchronous_mode_strict": true}"#,
            r#"{"synchronous_mode": true, "synchronous_mode_strict": null}"#,
        ] {
            assert!(!waits(goes_on), "{goes_on}");
        }

        let standby = |state: &str| {
            serde_json::from_str::<Standby>(&format!(r#"{{"sync_state": "{state}"}}"#))
        };
        assert!(
            standby("sync").unwrap().is_synchronous()
                && standby("quorum").unwrap().is_synchronous()
        );
        assert!(
            !standby("async").unwrap().is_synchronous()
                && !standby("potential").unwrap().is_synchronous()
        );
    }
}
