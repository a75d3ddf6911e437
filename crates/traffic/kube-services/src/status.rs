//! The status and the events of objects: where their names point, and why.

use std::collections::HashMap;

use pointsman_base::{Timestamp, legible};
use serde_json::{Value, json};

use super::cluster::ClusterObjects;
use super::ledger::LastKnown;
use super::object::{Object, ObjectKey, Target};
use super::reconcile::Reconciled;
use super::rules::{StatusReason, public_addresses};
use super::sighting::{Observer, Readiness, Sighting};
use super::status_fields::{ACCEPTED, Condition, Status};

/// Where the names of an object point.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pointing {
    /// The regions that any client may get.
    pub regions: Vec<String>,
    /// Why others are not answered.
    pub why: String,
}

/// A status that differs from the one in the cluster.
#[derive(Clone, Debug)]
pub struct StatusWrite {
    /// The object.
    pub key: ObjectKey,
    /// The version that it was decided for. The patch fails on any other.
    pub version: String,
    /// The merge patch of the status.
    pub patch: Value,
    /// The event to create once the patch has succeeded.
    pub event: Option<Value>,
}

impl StatusWrite {
    /// Where the patch goes.
    pub fn path(&self) -> String {
        let namespace = self.key.namespace();
        let name = self.key.name();
        format!("/apis/pointsman.io/v1alpha1/namespaces/{namespace}/globalservices/{name}/status")
    }

    /// Where the event goes.
    pub fn event_path(&self) -> String {
        format!("/api/v1/namespaces/{}/events", self.key.namespace())
    }
}

/// The statuses to write in a region's cluster, the newest objects first: their owners are waiting.
/// `pointing`: by service. `is_due` is given each object and its version.
pub fn status_writes<'a, S: std::hash::BuildHasher>(
    (region, cluster): (&'a str, &'a ClusterObjects),
    outcome: &'a Reconciled,
    pointing: &'a HashMap<String, Pointing, S>,
    is_due: impl Fn(&ObjectKey, &str) -> bool,
    now: Timestamp,
) -> impl Iterator<Item = StatusWrite> {
    let mut objects: Vec<_> = cluster
        .objects
        .iter()
        .filter(|(key, it)| is_due(key, &it.version))
        .collect();
    objects.sort_by_key(|(_, object)| std::cmp::Reverse(object.created));
    let now = now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    objects.into_iter().filter_map(move |(key, object)| {
        let status = status(
            (region, cluster),
            (key, object),
            outcome,
            pointing.get(key.service()),
            &now,
        );
        (status != object.status).then(|| StatusWrite {
            key: key.clone(),
            version: object.version.clone(),
            event: event(key, object, &status, &now),
            patch: json!({"metadata": {"resourceVersion": object.version}, "status": status}),
        })
    })
}

fn status(
    (region, cluster): (&str, &ClusterObjects),
    (key, object): (&ObjectKey, &Object),
    outcome: &Reconciled,
    pointing: Option<&Pointing>,
    now: &str,
) -> Status {
    let entry = outcome.ledger.entries.get(key);
    let condition = |kind: &str, status: &str, reason: &str, message: &str| {
        let same = object
            .status
            .conditions
            .iter()
            .find(|old| old.r#type == kind && old.status == status);
        Condition {
            r#type: kind.to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: legible(message).into_owned(),
            observed_generation: object.generation,
            last_transition_time: same
                .map_or(now, |old| old.last_transition_time.as_str())
                .to_owned(),
        }
    };

    let rejection = outcome
        .rejected
        .get(key)
        .and_then(|by_region| by_region.get(region));
    let accepted = rejection.map_or_else(
        || condition(ACCEPTED, "True", ACCEPTED, "the spec is in effect"),
        |it| {
            let rest = if pointing.is_some() {
                "; the last accepted spec stays in effect"
            } else {
                ""
            };
            condition(
                ACCEPTED,
                "False",
                it.reason.as_str(),
                &format!("{}{rest}", it.message),
            )
        },
    );
    let names = entry.map_or(&[][..], |entry| entry.spec.names.as_slice());
    let regions = pointing.map_or(&[][..], |it| it.regions.as_slice());
    let why = match pointing {
        _ if rejection.is_some() => accepted.message.clone(),
        Some(pointing) => pointing.why.clone(),
        None => "not served: no region of the policy has a load balancer address".to_owned(),
    };
    let is_served = !regions.is_empty()
        && object
            .spec
            .iter()
            .flat_map(|spec| &spec.names)
            .all(|name| names.contains(name))
        && !rejection.is_some_and(|it| {
            matches!(
                it.reason,
                StatusReason::NameTaken | StatusReason::NameNotAllowed
            )
        });
    let copy = |region: &str| entry?.copies.get(region);
    let local = object
        .target
        .as_ref()
        .zip(outcome.section.as_ref())
        .map(|(target, section)| {
            let observer = Observer {
                cluster,
                section,
                namespace: key.namespace(),
                names,
            };
            readiness(
                cluster,
                target,
                observer.sight(
                    target,
                    copy(region).map(LastKnown::earlier).unwrap_or_default(),
                ),
            )
        });
    let ready = match local.unwrap_or((None, "Unknown", "the spec cannot be read".to_owned())) {
        (Some(false), reason, message) => condition("Ready", "False", reason, &message),
        (_, _, message) if !is_served => {
            condition("Ready", "False", "NotServed", &format!("{why}; {message}"))
        }
        (Some(true), reason, message) => condition("Ready", "True", reason, &message),
        (None, reason, message) => condition("Ready", "Unknown", reason, &message),
    };

    let addresses = regions.iter().filter_map(|region| {
        let reported = &copy(region)?.addresses;
        let public = public_addresses(outcome.section.as_ref()?, region, reported);
        Some(if public.is_empty() {
            reported.clone()
        } else {
            public.iter().map(ToString::to_string).collect()
        })
    });
    Status {
        observed_generation: object.generation,
        regions: regions.join(","),
        addresses: addresses.flatten().collect::<Vec<_>>().join(","),
        why,
        served: entry.map(|entry| entry.spec.json()).unwrap_or_default(),
        conditions: vec![accepted, ready],
    }
}

/// Whether this cluster can serve clients, with the reason and the message of the condition.
fn readiness(
    cluster: &ClusterObjects,
    target: &Target,
    sighting: Sighting,
) -> (Option<bool>, &'static str, String) {
    match sighting.readiness {
        Readiness::NoTarget => (
            Some(false),
            "NoReadyEndpoints",
            format!("{target} does not exist"),
        ),
        Readiness::Unready(why) => (Some(false), "NoReadyEndpoints", why),
        Readiness::Detached(why) => (Some(false), "NoGateway", why),
        Readiness::Unreadable(kind) => (
            None,
            "Unknown",
            format!(
                "no {} can be read: {}",
                kind.as_str(),
                cluster.why_unreadable(kind)
            ),
        ),
        _ if sighting.addresses.is_empty() => {
            let source = target
                .gateway
                .as_ref()
                .map_or_else(|| target.to_string(), |it| format!("gateway {it}"));
            (
                Some(false),
                "NoAddress",
                format!("{source} has no load balancer address"),
            )
        }
        Readiness::Unmeasured => {
            let hint = "the region's checks decide, unless you set `requiredServices`";
            (
                None,
                "NoOwnEndpoints",
                format!("{target} has no backend with endpoints in this namespace: {hint}"),
            )
        }
        Readiness::Ready => (
            Some(true),
            "Ready",
            "this cluster has ready endpoints".to_owned(),
        ),
    }
}

/// The event for a new status; `None` if it has no news.
fn event(key: &ObjectKey, object: &Object, new: &Status, now: &str) -> Option<Value> {
    let old = &object.status;
    let accepted = new.conditions.first()?;
    let before = old.accepted();
    let (kind, reason, message) =
        if accepted.reason != ACCEPTED && before.is_none_or(|it| it.message != accepted.message) {
            (
                "Warning",
                accepted.reason.as_str(),
                accepted.message.clone(),
            )
        } else if old.regions != new.regions && !old.regions.is_empty() && !new.regions.is_empty() {
            (
                "Normal",
                "AnswerChanged",
                format!("from {} to {}: {}", old.regions, new.regions, new.why),
            )
        } else {
            return None;
        };

    let namespace = key.namespace();
    let name = key.name();
    Some(json!({
        "metadata": {"generateName": "pointsman-", "namespace": namespace},
        "involvedObject": {
            "apiVersion": "pointsman.io/v1alpha1", "kind": "GlobalService",
            "namespace": namespace, "name": name, "uid": object.uid,
        },
        "type": kind, "reason": reason, "message": message,
        "source": {"component": "pointsman"}, "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    }))
}
