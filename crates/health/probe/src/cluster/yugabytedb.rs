//! YugabyteDB: the masters are one raft group, and each tablet is another.
//!
//! Each master is asked two things at its web port:
//! - `/api/v1/is-leader`: 200 from the leader that holds its lease, which a majority grants for
//!   2 s, and 503 from all others. Answered from memory.
//! - `/api/v1/masters`: all masters with their roles. The master asks each of the others for its
//!   role, so a leader that it cannot reach is missing from the answer; and the answer is delayed
//!   while one of them hangs.
//!
//! A leader that is cut off still calls itself `LEADER` in the second answer (nothing ends the role
//! until it learns of a later term); without its lease it does not count as the leader. Neither
//! answer contains a term.
//!
//! The leader is also asked for its tablets: `/api/v1/tablet-replication` lists those without a
//! leader (after `leaderless_tablet_alert_delay_secs`), `/api/v1/tablet-under-replication` those
//! with fewer replicas than their table demands, and `/api/v1/tablet-servers` the number of
//! leaders. Other masters forward these requests to the leader, or answer with an HTML page.
//!
//! Replicas on a dead server are still counted until their group has replaced them (after 15
//! minutes by default). Only `/api/v1/health-check` reports them as missing, but it measures every
//! table by the replication factor of the cluster. So its list is used only while a server is dead;
//! otherwise it has only tablets of tables that demand fewer replicas, or that are on the other
//! list, too.
//!
//! Not used, because they keep reporting success: the pages `/` of masters and tablet servers,
//! `SELECT 1`, reads from followers (`yb_read_from_followers`), and the state `RUNNING` of a
//! replica.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use pointsman_cluster::{Facts, Part, RaftFacts, ShardScope, Shards};
use pointsman_config::YugabytedbOptions;
use pointsman_io::http::authority;
use pointsman_io::{Contact, Failure, Net};
use reqwest::Url;
use serde::Deserialize;

use super::api::Api;

/// A tablet takes some 120 bytes of the longest answer, so this is enough for 30 000 tablets in
/// trouble.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Reads a master's state and, from the leader, that of the tablets.
pub(super) async fn status(
    net: &Net,
    options: &YugabytedbOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let api = Api {
        net,
        access: &options.access,
        base: url,
        system: "YugabyteDB",
        body_bytes_max: BODY_BYTES_MAX,
    };
    let contact = &mut Contact::new(timeout);
    let answer = api.get(contact, "/api/v1/is-leader").await?;
    let leads = match answer.status {
        StatusCode::OK => true,
        StatusCode::SERVICE_UNAVAILABLE => false,
        _ => return Err(api.complaint(&answer, "is this a YugabyteDB master?")),
    };
    let masters: Masters = api.json(&api.get(contact, "/api/v1/masters").await?)?;
    let itself = authority(url)
        .map(|place| place.to_string())
        .unwrap_or_default();
    let mut facts = facts(&itself, leads, &masters).ok_or_else(|| {
        Failure::malformed(format!(
            "{} lists no masters: is it a YugabyteDB master?",
            api.place()
        ))
    })?;
    if facts.leader.is_some() && leads {
        let lost: Replication = api.json(&api.get(contact, "/api/v1/tablet-replication").await?)?;
        let health: Health = api.json(&api.get(contact, "/api/v1/health-check").await?)?;
        let servers: Servers = api.json(&api.get(contact, "/api/v1/tablet-servers").await?)?;

        // Before 2.13 this list does not exist; then the replication factor of the cluster is used.
        let under_replicated = api.get(contact, "/api/v1/tablet-under-replication").await?;
        let mut under_replicated: Option<UnderReplicated> = api.json(&under_replicated).ok();
        if let Some(under_replicated) = under_replicated
            .as_mut()
            .filter(|under_replicated| servers.len() > 1 && !under_replicated.is_empty())
        {
            let config: ClusterConfig =
                api.json(&api.get(contact, "/api/v1/cluster-config").await?)?;
            under_replicated.retain_voters(&config);
        }

        facts.shards = Some(shards(&lost, &health, under_replicated.as_ref(), &servers));
        if !health.dead_nodes.is_empty() {
            facts.errors.push(format!(
                "{} tablet servers are dead",
                health.dead_nodes.len()
            ));
        }
    }

    Ok(Facts::Raft(facts))
}

/// All masters, as one of them sees them.
#[derive(Deserialize)]
struct Masters {
    masters: Vec<Master>,
}

#[derive(Deserialize)]
struct Master {
    #[serde(default)]
    registration: Registration,
    /// Absent for a master that could not be reached.
    role: Option<String>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Registration {
    http_addresses: Vec<Place>,
}

#[derive(Deserialize)]
struct Place {
    host: String,
    port: u16,
}

impl Master {
    /// Host and port of its web server: the name that all masters use for it.
    fn name(&self) -> Option<String> {
        self.registration
            .http_addresses
            .first()
            .map(|place| format!("{}:{}", place.host, place.port))
    }
}

/// `itself`: the host and port at which the master was asked. `None` if it lists no masters.
fn facts(itself: &str, leads: bool, masters: &Masters) -> Option<RaftFacts> {
    if masters.masters.is_empty() {
        return None;
    }

    let leaders: Vec<String> = masters
        .masters
        .iter()
        .filter(|master| master.role.as_deref() == Some("LEADER"))
        .filter_map(Master::name)
        .collect();
    let own = masters
        .masters
        .iter()
        .find(|master| master.name().as_deref() == Some(itself));
    let mut errors = Vec::new();
    let (member, leader) = match (leads, leaders.as_slice()) {
        // The configured address is not one that the masters use: take the name by which the others
        // know this leader.
        (true, [one]) if own.is_none() => (one.clone(), Some(one.clone())),
        (true, _) => (itself.to_owned(), Some(itself.to_owned())),
        (false, [one]) if one == itself => {
            errors.push("calls itself the leader, and has no lease".to_owned());
            (itself.to_owned(), None)
        }
        (false, [one]) => (itself.to_owned(), Some(one.clone())),
        (false, []) => (itself.to_owned(), None),
        (false, several) => {
            errors.push(format!(
                "{} call themselves the leader",
                several.join(" and ")
            ));
            (itself.to_owned(), None)
        }
    };

    let learner = own
        .and_then(|own| own.role.as_deref())
        .is_some_and(|role| matches!(role, "LEARNER" | "NON_PARTICIPANT" | "READ_REPLICA"));
    Some(RaftFacts {
        member,
        leader,
        learner,
        errors,
        ..RaftFacts::default()
    })
}

/// Tablets without a leader.
#[derive(Deserialize)]
struct Replication {
    leaderless_tablets: Vec<Leaderless>,
}

#[derive(Deserialize)]
struct Leaderless {
    tablet_uuid: String,
}

/// Tablets with fewer replicas on live servers than the replication factor of the cluster, and the
/// dead servers.
#[derive(Deserialize)]
struct Health {
    dead_nodes: Vec<String>,
    under_replicated_tablets: Vec<String>,
}

/// Tablets with fewer replicas than their own table demands.
#[derive(Deserialize)]
struct UnderReplicated {
    underreplicated_tablets: Vec<UnderReplicatedTablet>,
}

#[derive(Deserialize)]
struct UnderReplicatedTablet {
    tablet_uuid: String,
    /// Placements that lack replicas: that of the voters, or those of read replicas.
    #[serde(default)]
    underreplicated_placements: Vec<String>,
}

impl UnderReplicated {
    fn is_empty(&self) -> bool {
        self.underreplicated_tablets.is_empty()
    }

    /// Ignores tablets that lack only read replicas, which have no vote.
    fn retain_voters(&mut self, config: &ClusterConfig) {
        let voters = &config.replication_info.live_replicas.placement_uuid;
        self.underreplicated_tablets
            .retain(|tablet| tablet.underreplicated_placements.contains(voters));
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ClusterConfig {
    replication_info: ReplicationInfo,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ReplicationInfo {
    live_replicas: LiveReplicas,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct LiveReplicas {
    placement_uuid: String,
}

/// Tablet servers, by placement and address.
type Servers = BTreeMap<String, BTreeMap<String, Server>>;

#[derive(Deserialize)]
struct Server {
    status: String,
    #[serde(default)]
    user_tablets_leaders: u64,
    #[serde(default)]
    system_tablets_leaders: u64,
}

fn shards(
    lost: &Replication,
    health: &Health,
    under_replicated: Option<&UnderReplicated>,
    servers: &Servers,
) -> Shards {
    let mut parts: BTreeMap<&str, Part> = BTreeMap::new();
    if under_replicated.is_none() || !health.dead_nodes.is_empty() {
        parts.extend(
            health
                .under_replicated_tablets
                .iter()
                .map(|tablet| (tablet.as_str(), Part::Critical)),
        );
    }

    for tablet in under_replicated
        .into_iter()
        .flat_map(|under_replicated| &under_replicated.underreplicated_tablets)
    {
        parts.insert(&tablet.tablet_uuid, Part::Critical);
    }

    for tablet in &lost.leaderless_tablets {
        parts.insert(&tablet.tablet_uuid, Part::Lost);
    }

    let leaderless = lost.leaderless_tablets.len() as u64;

    // A dead server is still listed with the leaders that it last had.
    let alive = servers
        .values()
        .flat_map(BTreeMap::values)
        .filter(|server| server.status == "ALIVE");
    let led: u64 = alive
        .map(|server| server.user_tablets_leaders + server.system_tablets_leaders)
        .sum();
    let mut shards = Shards::count(ShardScope::Whole, parts);
    shards.total = shards.total.max(led + leaderless);
    shards
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An answer of `/api/v1/masters` with these masters and roles.
    fn masters(roles: &[(u8, Option<&str>)]) -> Masters {
        let entry = |(n, role): &(u8, Option<&str>)| match role {
            Some(role) => serde_json::json!({
                "instance_id": {"permanent_uuid": format!("52cfc19881954ca0b866ea3571abe72{n}"),
                                "instance_seqno": 1674563401730224u64, "start_time_us": 1674563401730224u64},
                "registration": {
                    "private_rpc_addresses": [{"host": format!("yb-{n}.local"), "port": 7100}],
                    "http_addresses": [{"host": format!("yb-{n}.local"), "port": 7000}],
                    "cloud_info": {"placement_cloud": "local", "placement_region": "local", "placement_zone": "local"},
                    "placement_uuid": ""},
                "role": role}),
            // A master that could not be reached.
            None => serde_json::json!({
                "error": {"code": "NETWORK_ERROR", "message": "Unable to get registration information"}}),
        };

        let entries: Vec<_> = roles.iter().map(entry).collect();
        serde_json::from_value(serde_json::json!({"masters": entries})).unwrap()
    }

    fn reported(
        itself: &str,
        leads: bool,
        roles: &[(u8, Option<&str>)],
    ) -> (String, Option<String>, usize) {
        let facts = facts(itself, leads, &masters(roles)).unwrap();
        (facts.member, facts.leader, facts.errors.len())
    }

    const WELL: [(u8, Option<&str>); 3] = [
        (1, Some("LEADER")),
        (2, Some("FOLLOWER")),
        (3, Some("FOLLOWER")),
    ];

    #[test]
    fn a_leader_and_its_followers_name_it_alike() {
        let leader = Some("yb-1.local:7000".to_owned());
        assert_eq!(
            reported("yb-1.local:7000", true, &WELL),
            ("yb-1.local:7000".into(), leader.clone(), 0)
        );
        assert_eq!(
            reported("yb-2.local:7000", false, &WELL),
            ("yb-2.local:7000".into(), leader.clone(), 0)
        );

        // The configuration has an address that the masters do not use.
        assert_eq!(
            reported("10.0.0.1:7000", true, &WELL),
            ("yb-1.local:7000".into(), leader.clone(), 0)
        );
        assert_eq!(
            reported("10.0.0.2:7000", false, &WELL),
            ("10.0.0.2:7000".into(), leader, 0)
        );
    }

    #[test]
    fn a_leader_without_a_lease_leads_nobody() {
        // A leader that is cut off still calls itself the leader, and cannot reach the others.
        let alone = [(1, Some("LEADER")), (2, None), (3, None)];
        assert_eq!(
            reported("yb-1.local:7000", false, &alone),
            ("yb-1.local:7000".into(), None, 1)
        );

        // The others have elected a new leader, and the old one is back and has not noticed yet.
        let both = [
            (1, Some("LEADER")),
            (2, Some("LEADER")),
            (3, Some("FOLLOWER")),
        ];
        assert_eq!(
            reported("yb-3.local:7000", false, &both),
            ("yb-3.local:7000".into(), None, 1)
        );
        assert_eq!(
            reported("yb-2.local:7000", true, &both).1.as_deref(),
            Some("yb-2.local:7000")
        );
    }

    #[test]
    fn without_a_leader() {
        let alone = [(1, None), (2, Some("FOLLOWER")), (3, None)];
        assert_eq!(
            reported("yb-2.local:7000", false, &alone),
            ("yb-2.local:7000".into(), None, 0)
        );
        assert!(facts("x", false, &masters(&[])).is_none());
        let learner = facts(
            "yb-3.local:7000",
            false,
            &masters(&[(1, Some("LEADER")), (3, Some("LEARNER"))]),
        );
        assert!(learner.unwrap().learner);
    }

    #[test]
    fn tablets() {
        let health = |under: &[&str]| Health {
            dead_nodes: Vec::new(),
            under_replicated_tablets: under.iter().map(|tablet| (*tablet).to_owned()).collect(),
        };
        let lost: Replication = serde_json::from_str(
            r#"{"leaderless_tablets":[{"table_uuid":"t","tablet_uuid":"b","reason":"No valid leader reported for 130 seconds"}]}"#,
        )
        .unwrap();
        let none: Replication = serde_json::from_str(r#"{"leaderless_tablets":[]}"#).unwrap();
        let servers: Servers = serde_json::from_str(
            r#"{"":{"yb-1.local:9000":{"time_since_hb":"0.4s","status":"ALIVE","user_tablets_total":9,"user_tablets_leaders":3,"system_tablets_total":12,"system_tablets_leaders":4},
                    "yb-2.local:9000":{"time_since_hb":"90.4s","status":"DEAD","user_tablets_leaders":5,"system_tablets_leaders":4},
                    "yb-3.local:9000":{"status":"ALIVE","user_tablets_leaders":2,"system_tablets_leaders":1}}}"#,
        )
        .unwrap();
        let counts = |shards: Shards| (shards.total, shards.lost, shards.critical, shards.names);
        assert_eq!(
            counts(shards(&none, &health(&[]), None, &servers)),
            (10, 0, 0, vec![])
        );
        let some = shards(&none, &health(&["a", "b"]), None, &servers);
        assert_eq!(
            counts(some),
            (10, 0, 2, vec!["a".to_owned(), "b".to_owned()])
        );

        // A tablet without a leader also has too few replicas, but is counted once.
        let some = shards(&lost, &health(&["a", "b"]), None, &servers);
        assert_eq!(counts(some), (11, 1, 1, vec!["b".to_owned()]));

        // `a` and `b` belong to a table that demands fewer replicas than the cluster's factor, `c`
        // to one that demands more.
        let mut under_replicated: UnderReplicated = serde_json::from_str(
            r#"{"underreplicated_tablets":[{"table_uuid":"t","tablet_uuid":"c","underreplicated_placements":["live"]},
                                           {"table_uuid":"t","tablet_uuid":"d","underreplicated_placements":["reads"]}]}"#,
        )
        .unwrap();
        let config = r#"{"version":3,"replication_info":{"live_replicas":{"num_replicas":3,"placement_uuid":"live"},
                         "read_replicas":[{"num_replicas":1,"placement_uuid":"reads"}]},"cluster_uuid":"u"}"#;
        under_replicated.retain_voters(&serde_json::from_str(config).unwrap());
        let mut health = health(&["a", "b"]);
        let critical =
            |health: &Health| shards(&none, health, Some(&under_replicated), &servers).names;
        assert_eq!(critical(&health), ["c"]);

        // Then a server dies, which only `health-check` reports.
        health.dead_nodes.push("yb-2".to_owned());
        assert_eq!(critical(&health), ["a", "b", "c"]);

        // A truncated answer, or an error, is not taken for a list.
        assert!(serde_json::from_str::<Health>(r#"{"error":"Not found"#).is_err());
        assert!(serde_json::from_str::<Health>(r#"{"error":"Not found"}"#).is_err());
    }
}
