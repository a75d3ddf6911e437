//! TiKV, monitored through its placement drivers (PD).
//!
//! A PD is a member of an embedded etcd, with an API of its own on the same port. So it is queried
//! like etcd: its status, and separately a read through the leader and a majority. Without PD's
//! quorum there are no timestamps, so no transaction can begin.
//!
//! The leader is also asked for the state of the stores and, because PD knows where each replica
//! is, of their data. While its etcd has a leader but PD has none, it answers 503; since 8.2 only
//! after waiting 3 s for one, so a missing answer may also mean that there are no timestamps. A
//! store is `Disconnected` after 20 s without a heartbeat and `Down` after 30 minutes. If no more
//! stores are gone than the replication can spare, no region is lost. If more are, their regions
//! are listed, and those without a majority of voters on other stores are lost. A region that has
//! lost its majority no longer reports to PD, whereas `down-peer` and `pending-peer` in PD's counts
//! are reported by leaders; so the lost regions are those without a report. TiFlash stores hold
//! only learners.
//!
//! Not used, because they keep reporting success: PD's `/pd/api/v1/ping` (an empty handler), its
//! `/pd/api/v1/health` (one member's view of the others), and TiKV's own `/status` (only shows that
//! the process is alive).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyper::StatusCode;
use pointsman_base::Timestamp;
use pointsman_cluster::{Facts, Part, ShardScope, Shards};
use pointsman_config::TikvOptions;
use pointsman_io::{Contact, Failure, FailureClass, Net};
use reqwest::Url;
use serde::Deserialize;

use super::api::{Api, excerpt};
use super::etcd;

/// A region takes some 500 bytes of the longest answer, so this is enough for 60 000 regions of one
/// store.
const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Stores without a heartbeat whose regions are listed.
const STORES_MAX: usize = 16;
/// The silence after which PD calls a store `Disconnected`.
const DISCONNECTED_AFTER: Duration = Duration::from_secs(20);

/// Reads the state of a PD member and, from the leader, of the stores.
pub(super) async fn status(
    net: &Net,
    options: &TikvOptions,
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let api = Api {
        net,
        access: &options.pd.access,
        base: url,
        system: "PD",
        body_bytes_max: BODY_BYTES_MAX,
    };
    let contact = &mut Contact::new(timeout);
    let mut facts = etcd::facts(&api, None, &[], contact).await?;
    if facts.leader.as_ref() == Some(&facts.member) {
        match data(&api, contact, &mut facts.errors).await {
            Ok(shards) => facts.shards = Some(shards),
            // The status of its etcd is valid all the same.
            Err(failure) => facts.errors.push(failure.description),
        }
    }

    Ok(Facts::Raft(facts))
}

/// Reads the state of the stores from the leader.
async fn data(
    api: &Api<'_>,
    contact: &mut Contact,
    errors: &mut Vec<String>,
) -> Result<Shards, Failure> {
    let answer = match api.get(contact, "/pd/api/v1/stores").await {
        Err(Failure {
            class: FailureClass::Silent,
            description: detail,
        }) => {
            errors.push(detail);
            return Ok(Shards::unknown("it is unknown whether PD has a leader"));
        }
        answer => answer?,
    };

    if answer.status == StatusCode::SERVICE_UNAVAILABLE {
        // Its etcd has a leader, but PD has none or has just lost it: there are no timestamps.
        errors.push(api.complaint(&answer, &excerpt(&answer)).description);
        return Ok(Shards::count(
            ShardScope::Whole,
            [("all, because PD has no leader", Part::Lost)],
        ));
    }

    let stores: Stores = api.json(&answer)?;

    // Without `count` the request examines every region, as older versions always do.
    let total: Count = api.json(&api.get(contact, "/pd/api/v1/stats/region?count").await?)?;
    let replication: Replication =
        api.json(&api.get(contact, "/pd/api/v1/config/replicate").await?)?;
    let down = DownStores::of(&stores);
    if !down.ids.is_empty() {
        errors.push(format!("{} stores send no heartbeat", down.ids.len()));
    }

    let mut listed = BTreeMap::new();
    let mut is_complete = true;
    if down.ids.len() > replication.tolerated_losses() {
        if down.ids.len() > STORES_MAX {
            is_complete = false;
            errors.push(format!(
                "lost regions are counted on {STORES_MAX} of them only"
            ));
        }
        for id in down.ids.iter().take(STORES_MAX) {
            let path = format!("/pd/api/v1/regions/store/{id}");
            let answer = api.get(contact, &path).await?;
            if answer.cut {
                // Do not guess: if all stores that are gone are in one zone, no region may be lost.
                errors.push("their regions are too many to count the lost ones".to_owned());
                is_complete = false;
                listed.clear();
                break;
            }

            let regions: Regions = api.json(&answer)?;
            listed.extend(
                regions
                    .regions
                    .into_iter()
                    .map(|region| (region.id, region)),
            );
        }
    }

    let mut shards = shards(total.count, &replication, &down, &listed);
    if !is_complete {
        shards.doubtful = down.replicas.min(shards.total).saturating_sub(shards.lost);
    }

    Ok(shards)
}

#[derive(Deserialize)]
struct Stores {
    stores: Vec<Store>,
}

#[derive(Deserialize)]
struct Store {
    store: Meta,
    #[serde(default)]
    status: StoreStatus,
}

#[derive(Deserialize)]
struct Meta {
    id: u64,
    state_name: String,
    #[serde(default)]
    labels: Vec<Label>,
}

#[derive(Deserialize)]
struct Label {
    key: String,
    value: String,
}

impl Meta {
    /// Whether this is a TiFlash store, whose replicas have no vote.
    fn has_only_learners(&self) -> bool {
        self.labels
            .iter()
            .any(|label| label.key == "engine" && label.value.starts_with("tiflash"))
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct StoreStatus {
    region_count: u64,
    last_heartbeat_ts: Option<String>,
}

impl Store {
    fn last_heartbeat(&self) -> Option<Timestamp> {
        self.status.last_heartbeat_ts.as_ref()?.parse().ok()
    }

    /// `newest`: the last heartbeat of any store, which avoids comparing PD's clock with ours.
    fn is_down(&self, newest: Option<Timestamp>) -> bool {
        match &*self.store.state_name {
            "Disconnected" | "Down" => true,
            // A store that is being removed keeps this state, whether it runs or not.
            "Offline" if self.status.region_count > 0 => newest
                .zip(self.last_heartbeat())
                .is_some_and(|(newest, own)| {
                    newest.duration_since(own).unsigned_abs() > DISCONNECTED_AFTER
                }),
            _ => false,
        }
    }
}

#[derive(Deserialize)]
struct Count {
    count: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Replication {
    max_replicas: usize,
}

impl Replication {
    /// Number of stores that every region can lose without losing its majority.
    fn tolerated_losses(&self) -> usize {
        self.max_replicas.saturating_sub(1) / 2
    }
}

#[derive(Deserialize)]
struct Regions {
    regions: Vec<Region>,
}

#[derive(Deserialize)]
struct Region {
    id: u64,
    #[serde(default)]
    peers: Vec<Peer>,
}

#[derive(Deserialize)]
struct Peer {
    store_id: u64,
    #[serde(default)]
    is_learner: bool,
}

/// Stores that send no heartbeat.
struct DownStores {
    ids: BTreeSet<u64>,
    /// Number of replicas on these stores.
    replicas: u64,
}

impl DownStores {
    fn of(stores: &Stores) -> Self {
        let voting = || {
            stores
                .stores
                .iter()
                .filter(|store| !store.store.has_only_learners())
        };
        let newest = stores.stores.iter().filter_map(Store::last_heartbeat).max();
        let down = || voting().filter(|store| store.is_down(newest));
        Self {
            ids: down().map(|store| store.store.id).collect(),
            replicas: down().map(|store| store.status.region_count).sum(),
        }
    }
}

/// Counts lost and critical regions. `listed`: the regions of the stores that are gone, if these
/// are more than the replication can spare.
fn shards(
    total: u64,
    replication: &Replication,
    down: &DownStores,
    listed: &BTreeMap<u64, Region>,
) -> Shards {
    if listed.is_empty() {
        // Each region on these stores has lost one of the replicas that it can spare.
        let critical = if !down.ids.is_empty() && down.ids.len() >= replication.tolerated_losses() {
            down.replicas.min(total)
        } else {
            0
        };
        return Shards {
            scope: ShardScope::Whole,
            total,
            critical,
            ..Shards::default()
        };
    }

    let parts = listed.values().map(|region| {
        let voters: Vec<_> = region
            .peers
            .iter()
            .filter(|peer| !peer.is_learner)
            .collect();
        let majority = voters.len() / 2 + 1;
        let left = voters
            .iter()
            .filter(|peer| !down.ids.contains(&peer.store_id))
            .count();
        let part = match left {
            left if left < majority => Part::Lost,
            left if left == majority => Part::Critical,
            _ => Part::Safe,
        };
        (format!("region {}", region.id), part)
    });
    let counted = Shards::count(ShardScope::Whole, parts);
    Shards {
        total: counted.total.max(total),
        ..counted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In the format of PD's `server/api` (`StoresInfo`, `RegionsInfo`): stores by state and number
    /// of regions, and regions by the stores of their replicas, where a negative number is a
    /// learner.
    fn stores(states: &[(&str, u64)]) -> Stores {
        let entry = |(n, (state, regions)): (usize, &(&str, u64))| {
            serde_json::json!({
                "store": {"id": n + 1, "address": format!("tikv-{n}:20160"), "labels": [{"key": "zone", "value": "z1"}],
                          "version": "7.5.0", "state_name": state},
                "status": {"capacity": "100GiB", "available": "90GiB", "leader_count": 1, "region_count": regions,
                           "last_heartbeat_ts": "2024-01-01T00:00:00Z", "uptime": "1h0m0s"}})
        };

        let entries: Vec<_> = states.iter().enumerate().map(entry).collect();
        serde_json::from_value(serde_json::json!({"count": entries.len(), "stores": entries}))
            .unwrap()
    }

    fn listed(regions: &[&[i64]]) -> BTreeMap<u64, Region> {
        let peer = |(n, store): (usize, &i64)| {
            serde_json::json!({"id": n + 100, "store_id": store.unsigned_abs(), "is_learner": *store < 0,
                               "role_name": if *store < 0 { "Learner" } else { "Voter" }})
        };
        let region = |(n, stores): (usize, &&[i64])| {
            let peers: Vec<_> = stores.iter().enumerate().map(peer).collect();
            serde_json::json!({"id": n + 1, "start_key": "", "end_key": "", "epoch": {"conf_ver": 5, "version": 1},
                               "peers": peers, "leader": {"role_name": "Voter"}, "approximate_size": 1})
        };
        let regions: Vec<_> = regions.iter().enumerate().map(region).collect();
        let body = serde_json::json!({"count": regions.len(), "regions": regions});
        let regions: Regions = serde_json::from_value(body).unwrap();
        regions
            .regions
            .into_iter()
            .map(|region| (region.id, region))
            .collect()
    }

    fn counted(replicas: usize, states: &[(&str, u64)], regions: &[&[i64]]) -> (u64, u64, u64) {
        let replication: Replication = serde_json::from_value(serde_json::json!({
            "max-replicas": replicas, "location-labels": "", "strictly-match-label": "false"}))
        .unwrap();
        let down = DownStores::of(&stores(states));
        let shards = shards(90, &replication, &down, &listed(regions));
        (shards.total, shards.lost, shards.critical)
    }

    #[test]
    fn fewer_stores_than_replicas_can_be_spared_end_nothing() {
        assert_eq!(
            counted(3, &[("Up", 90), ("Up", 90), ("Up", 90)], &[]),
            (90, 0, 0)
        );
        assert_eq!(
            counted(3, &[("Up", 90), ("Disconnected", 70), ("Up", 90)], &[]),
            (90, 0, 70)
        );
        assert_eq!(
            counted(
                5,
                &[("Up", 90), ("Down", 90), ("Up", 90), ("Up", 90), ("Up", 90)],
                &[]
            )
            .2,
            0
        );

        // A store that is being removed, or was removed, is not a loss.
        assert_eq!(
            counted(3, &[("Up", 90), ("Offline", 70), ("Tombstone", 0)], &[]),
            (90, 0, 0)
        );

        // With a single replica, all regions of a lost store are lost.
        assert_eq!(
            counted(1, &[("Up", 45), ("Down", 45)], &[&[2], &[2]]),
            (90, 2, 0)
        );
    }

    #[test]
    fn a_store_that_is_being_removed_is_down_if_it_is_silent_and_has_replicas() {
        let mut stores = stores(&[("Up", 90), ("Offline", 70), ("Offline", 70), ("Offline", 0)]);
        for (store, second) in stores.stores[1..].iter_mut().zip([50, 30, 30]) {
            store.status.last_heartbeat_ts =
                Some(format!("2024-01-01T07:59:{second}.123456789+08:00"));
        }
        assert_eq!(DownStores::of(&stores).ids, BTreeSet::from([3]));
    }

    #[test]
    fn stores_of_tiflash_are_no_voters() {
        let mut stores = stores(&[
            ("Up", 90),
            ("Up", 90),
            ("Disconnected", 70),
            ("Down", 90),
            ("Down", 90),
        ]);
        for store in &mut stores.stores[3..] {
            store.store.labels.push(Label {
                key: "engine".to_owned(),
                value: "tiflash".to_owned(),
            });
        }

        let down = DownStores::of(&stores);
        assert_eq!((down.ids, down.replicas), (BTreeSet::from([3]), 70));
    }

    #[test]
    fn a_region_is_lost_without_a_majority_of_its_voters() {
        let states = [
            ("Up", 60),
            ("Down", 60),
            ("Disconnected", 60),
            ("Up", 60),
            ("Up", 60),
        ];

        // In turn: two of three voters are gone; one is; only a learner is; two of five voters are,
        // and in another region both voters.
        assert_eq!(counted(3, &states, &[&[1, 2, 3]]).1, 1);
        assert_eq!(counted(3, &states, &[&[1, 2, 4]]), (90, 0, 1));
        assert_eq!(counted(3, &states, &[&[1, 4, 5, -2]]), (90, 0, 0));
        assert_eq!(
            counted(3, &states, &[&[1, 2, 3, 4, 5], &[2, 3, -1]]),
            (90, 1, 1)
        );

        // While members are being exchanged a region may have four voters: two are no majority.
        assert_eq!(counted(3, &states, &[&[1, 2, 3, 4]]).1, 1);
    }

    #[test]
    fn rejects_invalid_lists() {
        assert!(serde_json::from_str::<Stores>(r#"{"error":"no leader"}"#).is_err());
        assert!(serde_json::from_str::<Count>("null").is_err());
        assert!(serde_json::from_str::<Replication>("{}").is_err());
    }
}
