//! Reads from the status of workloads and pods how many pods are available, and why others are not.

use serde_json::Value;

/// The pods of a workload that can serve its clients.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Available {
    /// A lower bound if there is a `stable_set`.
    pub pods: u64,
    /// The controller has seen the present spec.
    pub is_current: bool,
    /// The `ReplicaSet` that alone counts, because it must be able to take all traffic back from a
    /// canary.
    pub stable_set: Option<String>,
}

impl Available {
    pub fn of(workload: &Value) -> Self {
        let status = &workload["status"];
        let canary = &workload["spec"]["strategy"]["canary"];

        // A Rollout has the number in a string.
        let observed = &status["observedGeneration"];
        let observed = observed
            .as_u64()
            .or_else(|| observed.as_str()?.parse().ok());
        let has_extra_pods = canary["trafficRouting"].is_object()
            && canary["dynamicStableScale"] != true
            && status["stableRS"] != status["currentPodHash"];
        let stable = workload["metadata"]["name"]
            .as_str()
            .zip(status["stableRS"].as_str());
        let stable_set = if has_extra_pods {
            stable.map(|(name, hash)| format!("{name}-{hash}"))
        } else {
            None
        };
        let count = |field: &str| status[field].as_u64().unwrap_or(0);
        let extra = if stable_set.is_some() {
            count("updatedReplicas")
        } else {
            0
        };
        Self {
            pods: count("availableReplicas").saturating_sub(extra),
            is_current: observed >= workload["metadata"]["generation"].as_u64(),
            stable_set,
        }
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
    let describe = reasons
        .iter()
        .take(2)
        .map(|(count, reason)| format!("{count} × {reason}"));
    describe.collect::<Vec<_>>().join("; ")
}

/// Why the controller cannot create pods, for example because of a quota.
pub(super) fn not_created(workload: &Value) -> Option<&str> {
    let mut conditions = workload["status"]["conditions"].as_array()?.iter();
    let failure = conditions.find(|it| it["type"] == "ReplicaFailure" && it["status"] == "True")?;
    failure["message"].as_str()
}

/// Why a pod is not ready; `None` if it is.
fn reason(pod: &Value) -> Option<String> {
    let condition = |kind: &str| {
        let all = pod["status"]["conditions"].as_array().into_iter().flatten();
        all.into_iter().find(|condition| condition["type"] == kind)
    };
    let describe = |about: &Value| {
        let texts = ["reason", "message"].map(|key| about[key].as_str().unwrap_or_default());
        let text = texts
            .iter()
            .filter(|text| !text.is_empty())
            .copied()
            .collect::<Vec<_>>()
            .join(": ");
        text.chars().take(200).collect::<String>()
    };

    if condition("Ready").is_some_and(|ready| ready["status"] == "True") {
        return None;
    }

    if let Some(scheduled) =
        condition("PodScheduled").filter(|scheduled| scheduled["status"] == "False")
    {
        return Some(describe(scheduled));
    }

    let containers = pod["status"]["containerStatuses"]
        .as_array()
        .into_iter()
        .flatten();
    let waiting = containers
        .map(|container| &container["state"]["waiting"])
        .find(|waiting| !waiting.is_null());
    Some(match waiting {
        Some(waiting) => describe(waiting),
        None => pod["status"]["phase"]
            .as_str()
            .unwrap_or("not created")
            .to_lowercase(),
    })
}

/// Whether Argo Rollouts leaves the ReplicaSets of a canary as they are (`haltProgress`). A pause
/// step does not do that.
pub(super) fn is_halted(workload: &Value) -> bool {
    let mut pauses = workload["status"]["pauseConditions"]
        .as_array()
        .into_iter()
        .flatten();
    workload["spec"]["strategy"]["canary"].is_object()
        && (workload["spec"]["paused"] == true
            || pauses.any(|it| it["reason"] == "InconclusiveAnalysisRun"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_extra_pods_of_a_canary_do_not_count() {
        for (canary, current, pods) in [
            (json!({"trafficRouting": {}}), "new", 4),
            (json!({"trafficRouting": {}}), "old", 6),
            (
                json!({"trafficRouting": {}, "dynamicStableScale": true}),
                "new",
                6,
            ),
            (json!({}), "new", 6),
        ] {
            let rollout = json!({
                "metadata": {"name": "api", "generation": 10}, "spec": {"strategy": {"canary": canary}},
                "status": {"observedGeneration": "10", "availableReplicas": 6, "updatedReplicas": 2,
                    "stableRS": "old", "currentPodHash": current},
            });
            let stable_set = (pods == 4).then(|| "api-old".to_owned());
            assert_eq!(
                Available::of(&rollout),
                Available {
                    pods,
                    is_current: true,
                    stable_set
                }
            );
        }
    }

    #[test]
    fn reports_why_pods_are_not_ready() {
        let unscheduled = json!({"status": {"phase": "Pending", "conditions": [
            {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "no room"}]}});
        let pulling = json!({"status": {"phase": "Pending", "containerStatuses": [
            {"state": {"waiting": {"reason": "ImagePullBackOff"}}}]}});
        let ready = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
        let pods = json!([pulling, unscheduled, unscheduled, ready]);
        assert_eq!(
            pending(&pods),
            "2 × Unschedulable: no room; 1 × ImagePullBackOff"
        );
    }

    #[test]
    fn a_canary_gets_pods_at_a_pause_step_but_not_while_it_is_paused() {
        let halts = |strategy: &str, paused: bool, reason: &str| {
            let spec = json!({"paused": paused, "strategy": {strategy: {}}});
            is_halted(&json!({"spec": spec, "status": {"pauseConditions": [{"reason": reason}]}}))
        };
        assert!(halts("canary", true, "") && halts("canary", false, "InconclusiveAnalysisRun"));
        assert!(!halts("canary", false, "CanaryPauseStep") && !halts("blueGreen", true, ""));
    }
}
