//! Which workloads have to be scaled, and to what size: a pure decision from the autoscalers of a
//! namespace.

use std::collections::BTreeMap;

use serde_json::Value;

use super::note::{Note, ScaleBlocker};
use super::resource::{Kind, Resource};

/// A workload, and the pods that it must have at least.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Goal {
    pub workload: Resource,
    pub pods: u32,
    /// The object that would scale it down again.
    pub scaler: Option<Resource>,
}

/// A horizontal pod autoscaler or a `ScaledObject`.
#[derive(Debug)]
pub(super) struct Scaler {
    pub resource: Resource,
    /// See [`Resource::target_of`].
    pub target: Result<Resource, String>,
    /// An autoscaler that KEDA keeps equal to a `ScaledObject`, including the annotations.
    pub is_derived: bool,
    pub has_record: bool,
    maximum: Option<u32>,
    pause: Option<&'static str>,
}

impl Scaler {
    pub fn read(kind: Kind, object: &Value) -> Self {
        let metadata = &object["metadata"];
        let spec = &object["spec"];
        let mut owners = metadata["ownerReferences"].as_array().into_iter().flatten();
        let maximum = spec["maxReplicas"]
            .as_u64()
            .or(spec["maxReplicaCount"].as_u64());
        Self {
            resource: Resource::of(kind, object),
            target: Resource::target_of(object),
            is_derived: owners.any(|owner| owner["kind"] == "ScaledObject"),
            has_record: super::edit::has_record(object),
            maximum: maximum.and_then(|it| u32::try_from(it).ok()),
            pause: if kind == Kind::ScaledObject {
                pause(&metadata["annotations"])
            } else {
                None
            },
        }
    }

    /// Why a higher minimum would have no effect.
    fn blocker(&self) -> Option<ScaleBlocker> {
        if self.is_derived {
            Some(ScaleBlocker::NoAccess(
                "its ScaledObject cannot be read".to_owned(),
            ))
        } else {
            self.pause.map(ScaleBlocker::Paused)
        }
    }
}

/// The annotation that keeps KEDA from adding pods.
fn pause(annotations: &Value) -> Option<&'static str> {
    let is_on = |key: &&str| {
        annotations[*key]
            .as_str()
            .is_some_and(|it| !["0", "f", "false"].contains(&&*it.to_ascii_lowercase()))
    };
    let fixed =
        Some("autoscaling.keda.sh/paused-replicas").filter(|key| annotations[*key].is_string());
    fixed.or([
        "autoscaling.keda.sh/paused",
        "autoscaling.keda.sh/paused-scale-out",
    ]
    .into_iter()
    .find(is_on))
}

/// The goals for a percentage of the full capacity. `named`: the pods at 100 %; if it is empty, the
/// scalers decide.
pub(super) fn goals(
    named: &BTreeMap<Resource, u32>,
    percent: u32,
    scalers: &[Scaler],
    notes: &mut Vec<Note>,
) -> Vec<Goal> {
    let part = |full: u32| {
        let pods = (u64::from(full) * u64::from(percent)).div_ceil(100);
        u32::try_from(pods).unwrap_or(u32::MAX).max(1)
    };
    let mut by_target = BTreeMap::new();
    for scaler in scalers {
        let chosen = by_target.entry(scaler.target.as_ref()).or_insert(scaler);
        if scaler.resource.kind == Kind::ScaledObject {
            *chosen = scaler;
        }
    }

    let mut goals = Vec::new();
    for (workload, full) in named {
        let scaler = by_target.get(&Ok(workload));
        let blocker = scaler.and_then(|it| it.blocker());
        let scaler = if blocker.is_none() {
            scaler.map(|it| it.resource.clone())
        } else {
            None
        };
        notes.extend(blocker.map(|why| Note::Unprotected(workload.clone(), why)));
        goals.push(Goal {
            workload: workload.clone(),
            pods: part(*full),
            scaler,
        });
    }

    for scaler in by_target.into_values() {
        match (scaler.target.clone(), scaler.blocker(), scaler.maximum) {
            (Err(name), ..) => notes.push(Note::UnknownKind(name)),
            _ if !named.is_empty() => {}
            (Ok(workload), Some(why), _) => notes.push(Note::LeftOut(workload, why)),
            // KEDA's default of 100 pods says nothing about the workload.
            (Ok(workload), None, None) => {
                notes.push(Note::LeftOut(workload, ScaleBlocker::NoMaximum));
            }
            (Ok(workload), None, Some(0)) => notes.push(Note::SwitchedOff(workload)),
            // A maximum is raised only for workloads that the configuration names.
            (Ok(workload), None, Some(most)) => {
                goals.push(Goal {
                    workload,
                    pods: part(most).min(most),
                    scaler: Some(scaler.resource.clone()),
                });
            }
        }
    }

    goals
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn scaler(kind: Kind, metadata: Value, target: Value, most: Option<u32>) -> Scaler {
        let key = if kind == Kind::Autoscaler {
            "maxReplicas"
        } else {
            "maxReplicaCount"
        };
        Scaler::read(
            kind,
            &json!({"metadata": metadata, "spec": {"scaleTargetRef": target, key: most}}),
        )
    }

    fn web() -> Resource {
        Resource::workload("deployment/web").unwrap()
    }

    /// The pods and the scaler of each goal. `named`: the entry of `deployment/web` in `replicas`.
    fn plan(
        named: Option<u32>,
        percent: u32,
        scalers: &[Scaler],
    ) -> (Vec<(u32, Option<Kind>)>, Vec<Note>) {
        let named = named.map(|pods| (web(), pods)).into_iter().collect();
        let mut notes = Vec::new();
        let goals = goals(&named, percent, scalers, &mut notes);
        (
            goals
                .into_iter()
                .map(|goal| (goal.pods, goal.scaler.map(|it| it.kind)))
                .collect(),
            notes,
        )
    }

    #[test]
    fn only_a_named_workload_exceeds_its_maximum() {
        let scalers = [scaler(
            Kind::Autoscaler,
            json!({}),
            json!({"name": "web"}),
            Some(3),
        )];
        for (named, percent, pods) in [
            (None, 100, 3),
            (None, 50, 2),
            (None, 300, 3),
            (Some(20), 50, 10),
        ] {
            assert_eq!(
                plan(named, percent, &scalers),
                (vec![(pods, Some(Kind::Autoscaler))], vec![])
            );
        }

        assert_eq!(plan(Some(4), 50, &[]).0, [(2, None)]);
    }

    #[test]
    fn a_kind_is_known_by_its_group_too() {
        for (version, count) in [
            ("argoproj.io/v1alpha1", 1),
            ("rollouts.kruise.io/v1beta1", 0),
        ] {
            let target = json!({"apiVersion": version, "kind": "Rollout", "name": "api"});
            let (goals, notes) = plan(
                None,
                100,
                &[scaler(Kind::Autoscaler, json!({}), target, Some(3))],
            );
            assert_eq!((goals.len(), notes.len()), (count, 1 - count));
        }
    }

    #[test]
    fn the_autoscaler_of_keda_is_never_changed() {
        let owned = json!({"ownerReferences": [{"kind": "ScaledObject"}]});
        let both = [
            scaler(Kind::Autoscaler, owned, json!({"name": "web"}), Some(3)),
            scaler(
                Kind::ScaledObject,
                json!({}),
                json!({"name": "web"}),
                Some(3),
            ),
        ];
        assert_eq!(
            plan(None, 100, &both),
            (vec![(3, Some(Kind::ScaledObject))], vec![])
        );
        assert_eq!(plan(Some(5), 100, &both[..1]).0, [(5, None)]);
        let (goals, notes) = plan(None, 100, &both[..1]);
        assert!(goals.is_empty() && notes[0].is_beyond_reach());
    }

    #[test]
    fn a_paused_or_unbounded_scaled_object_is_reported() {
        for (annotation, value, most, count) in [
            ("paused-replicas", "0", Some(3), 0),
            ("paused", "true", Some(3), 0),
            ("paused", "False", Some(3), 1),
            ("paused-scale-in", "true", Some(3), 1),
            ("paused", "false", None, 0),
            ("paused", "false", Some(0), 0),
        ] {
            let metadata =
                json!({"annotations": {format!("autoscaling.keda.sh/{annotation}"): value}});
            let (goals, notes) = plan(
                None,
                100,
                &[scaler(
                    Kind::ScaledObject,
                    metadata,
                    json!({"name": "web"}),
                    most,
                )],
            );
            assert_eq!(
                (goals.len(), notes.len()),
                (count, 1 - count),
                "{annotation}: {value}"
            );
        }
    }
}
