//! Which workloads have to be scaled, and to what size: a pure decision from what the cluster has.

use pointsman_workflow::Workloads;
use serde::Deserialize;
use serde_json::Value;

/// A workload, and the pods that it must have at least.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Goal {
    /// Its name as users write it: `deployment/web`.
    pub name: String,
    /// Number of pods.
    pub pods: u32,
    /// The autoscaler that would scale it down again.
    pub autoscaler: Option<Autoscaler>,
}

/// A horizontal pod autoscaler, and the bounds that it must have at least.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Autoscaler {
    pub name: String,
    pub least: u32,
    pub most: u32,
}

#[derive(Deserialize)]
struct Scaler {
    metadata: Metadata,
    spec: Spec,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    scale_target_ref: Target,
    max_replicas: u32,
}

#[derive(Deserialize)]
struct Target {
    kind: String,
    name: String,
}

/// The goals for a percentage of the full capacity. `autoscalers`: the items of the namespace's list.
///
/// # Errors
/// There is nothing to scale.
pub(super) fn goals(wanted: &Workloads, percent: u32, autoscalers: &Value) -> Result<Vec<Goal>, String> {
    let items = autoscalers.as_array().into_iter().flatten();
    let scalers = items.filter_map(|item| Scaler::deserialize(item).ok());
    // Other kinds, such as Argo's rollouts, have a different API path.
    let scalers: Vec<(String, Scaler)> = scalers
        .filter(|scaler| matches!(&*scaler.spec.scale_target_ref.kind, "Deployment" | "StatefulSet"))
        .map(|scaler| {
            let Target { kind, name } = &scaler.spec.scale_target_ref;
            (format!("{}/{name}", kind.to_ascii_lowercase()), scaler)
        })
        .collect();
    let part = |full: u32| {
        let pods = (u64::from(full) * u64::from(percent)).div_ceil(100);
        u32::try_from(pods).unwrap_or(u32::MAX).max(1)
    };
    let bound = |scaler: &Scaler, pods: u32| Autoscaler {
        name: scaler.metadata.name.clone(),
        least: pods,
        most: pods,
    };
    let goals: Vec<Goal> = match wanted.replicas.is_empty() {
        false => {
            let goal = |(name, full): (&String, &u32)| {
                let scaler = scalers.iter().find(|(target, _)| target == name);
                let pods = part(*full);
                Goal { name: name.clone(), pods, autoscaler: scaler.map(|(_, scaler)| bound(scaler, pods)) }
            };
            wanted.replicas.iter().map(goal).collect()
        }
        true => {
            let goal = |(name, scaler): &(String, Scaler)| {
                // An autoscaler's maximum is raised only for workloads that the configuration names.
                let pods = part(scaler.spec.max_replicas).min(scaler.spec.max_replicas);
                Goal { name: name.clone(), pods, autoscaler: Some(bound(scaler, pods)) }
            };
            scalers.iter().map(goal).collect()
        }
    };
    match goals.is_empty() {
        true => Err("no workload there has an autoscaler, and `replicas` names none".to_owned()),
        false => Ok(goals),
    }
}

/// Why pods are not ready, the most frequent reason first. `pods`: the items of their list.
pub(super) fn pending(pods: &Value) -> String {
    let mut reasons: Vec<(usize, String)> = Vec::new();
    for pod in pods.as_array().into_iter().flatten() {
        let Some(reason) = reason(pod) else { continue };
        match reasons.iter_mut().find(|(_, known)| *known == reason) {
            Some((count, _)) => *count += 1,
            None => reasons.push((1, reason)),
        }
    }
    reasons.sort_by_key(|(count, _)| std::cmp::Reverse(*count));
    let describe = reasons.iter().take(2).map(|(count, reason)| format!("{count} × {reason}"));
    describe.collect::<Vec<_>>().join("; ")
}

/// Why a pod is not ready; `None` if it is.
fn reason(pod: &Value) -> Option<String> {
    let condition = |kind: &str| {
        let all = pod["status"]["conditions"].as_array().into_iter().flatten();
        all.into_iter().find(|condition| condition["type"] == kind)
    };
    let describe = |about: &Value| {
        let texts = ["reason", "message"].map(|key| about[key].as_str().unwrap_or_default());
        let text = texts.iter().filter(|text| !text.is_empty()).copied().collect::<Vec<_>>().join(": ");
        text.chars().take(200).collect::<String>()
    };
    if condition("Ready").is_some_and(|ready| ready["status"] == "True") {
        return None;
    }
    if let Some(scheduled) = condition("PodScheduled").filter(|scheduled| scheduled["status"] == "False") {
        return Some(describe(scheduled));
    }
    let containers = pod["status"]["containerStatuses"].as_array().into_iter().flatten();
    let waiting =
        containers.map(|container| &container["state"]["waiting"]).find(|waiting| !waiting.is_null());
    Some(match waiting {
        Some(waiting) => describe(waiting),
        None => pod["status"]["phase"].as_str().unwrap_or("not created").to_lowercase(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn scaler(name: &str, kind: &str, target: &str, most: u32) -> Value {
        json!({
            "metadata": {"name": name},
            "spec": {"scaleTargetRef": {"kind": kind, "name": target}, "minReplicas": 2, "maxReplicas": most},
        })
    }

    fn sizes(replicas: &[(&str, u32)], percent: u32) -> Result<Vec<(String, u32, Option<u32>)>, String> {
        let replicas = replicas.iter().map(|(name, pods)| ((*name).to_owned(), *pods)).collect();
        let wanted = Workloads { replicas, ..Workloads::default() };
        let scalers = json!([
            scaler("web-scaler", "Deployment", "web", 12),
            scaler("cart", "StatefulSet", "cart", 3),
            scaler("odd", "Rollout", "odd", 5),
        ]);
        let goals = goals(&wanted, percent, &scalers)?;
        Ok(goals.into_iter().map(|goal| (goal.name, goal.pods, goal.autoscaler.map(|it| it.least))).collect())
    }

    #[test]
    fn an_autoscalers_maximum_is_all_that_a_workload_can_have() {
        let goal = |name: &str, pods| (name.to_owned(), pods, Some(pods));
        assert_eq!(sizes(&[], 100).unwrap(), [goal("deployment/web", 12), goal("statefulset/cart", 3)]);
        assert_eq!(sizes(&[], 50).unwrap(), [goal("deployment/web", 6), goal("statefulset/cart", 2)]);
        assert_eq!(sizes(&[], 300).unwrap(), [goal("deployment/web", 12), goal("statefulset/cart", 3)]);
    }

    #[test]
    fn what_the_configuration_says_counts_first() {
        let named = [("deployment/web", 20), ("deployment/api", 4)];
        let all = sizes(&named, 50).unwrap();
        assert_eq!(
            all,
            [("deployment/api".to_owned(), 2, None), ("deployment/web".to_owned(), 10, Some(10))]
        );
        assert!(goals(&Workloads::default(), 100, &json!([])).unwrap_err().contains("no workload"));
    }

    #[test]
    fn reports_why_pods_are_not_ready() {
        let unscheduled = json!({"status": {"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no room"}]}});
        let pulling = json!({"status": {"phase": "Pending", "containerStatuses": [
            {"state": {"waiting": {"reason": "ImagePullBackOff"}}}]}});
        let ready =
            json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
        let pods = json!([pulling, unscheduled, unscheduled, ready]);
        assert_eq!(pending(&pods), "2 × Unschedulable: no room; 1 × ImagePullBackOff");
    }
}
