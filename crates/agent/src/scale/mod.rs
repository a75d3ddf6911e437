//! Provides capacity in a region's Kubernetes cluster: gives workloads more pods, and waits until these are available.
//!
//! Nothing is ever scaled down: a call that comes late or twice does no harm. An autoscaler would undo a larger number
//! of pods, so its minimum is raised first.

mod goal;

use std::time::Duration;

use hyper::StatusCode;
use pointsman_io::kubernetes::{Api, ApiError};
use pointsman_io::{Deadline, Net};
use pointsman_workflow::{Act, Call, CapacityOp, Outcome, Retry, Workloads};
use serde_json::{Value, json};

use self::goal::{Goal, goals, pending};
use super::{CallResult, applied, not_applied};

/// The time between two checks of the pods.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time that is reserved for finding out why pods are missing.
const REASONS_TIME: Duration = Duration::from_secs(3);
/// How often a change is tried again because somebody else changed the same object.
const CONFLICTS_MAX: u32 = 10;

pub(super) async fn perform(
    net: &Net,
    call: &Call,
    op: &CapacityOp,
    wanted: &Workloads,
    deadline: Deadline,
) -> Outcome {
    let mut done = Vec::new();
    let performed = async {
        let cluster = Cluster::open(net, wanted, deadline).await?;
        let (goals, passed_over) = cluster.goals(wanted, op.percent).await?;
        if call.act == Act::Apply {
            for goal in &goals {
                done.extend(cluster.scale(goal, false).await?);
            }
        }
        Ok((cluster.wait(&goals).await?, passed_over))
    };
    match performed.await {
        Ok((sizes, passed_over)) => {
            let done = if done.is_empty() { "as before".to_owned() } else { done.join(", ") };
            let sizes = [sizes, passed_over].concat().join(", ");
            applied(format!("{} is at {} % of its capacity: {sizes} ({done})", op.region, op.percent))
        }
        // The next attempt sees only the new numbers, so this attempt must report the old ones.
        Err(Outcome::NotApplied { reason, retry, .. }) if !done.is_empty() => {
            not_applied(format!("{reason}; changed so far: {}", done.join(", ")), retry)
        }
        Err(outcome) => outcome,
    }
}

/// Tests whether the workloads could be scaled now, with a dry run of each change.
pub(super) async fn ready(
    net: &Net,
    op: &CapacityOp,
    wanted: &Workloads,
    deadline: Deadline,
) -> CallResult<()> {
    let cluster = Cluster::open(net, wanted, deadline).await?;
    for goal in cluster.goals(wanted, op.percent).await?.0 {
        cluster.scale(&goal, true).await?;
    }
    Ok(())
}

/// A namespace of a Kubernetes cluster.
struct Cluster<'n> {
    net: &'n Net,
    api: Api,
    namespace: String,
    deadline: Deadline,
}

impl<'n> Cluster<'n> {
    async fn open(net: &'n Net, wanted: &Workloads, deadline: Deadline) -> CallResult<Self> {
        let api = Api::open(wanted.kubeconfig.as_ref(), wanted.context.as_deref(), deadline);
        let api = api.await.map_err(|failure| not_applied(failure.description, Retry::Backoff))?;
        let namespace = wanted.namespace.clone().unwrap_or_else(|| api.namespace.clone());
        let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if namespace.is_empty() || !namespace.bytes().all(fits) {
            return Err(not_applied(format!("`{namespace}` cannot name a namespace"), Retry::Never));
        }
        Ok(Self { net, api, namespace, deadline })
    }

    /// The workloads to scale, and descriptions of the autoscaled workloads that are skipped.
    async fn goals(&self, wanted: &Workloads, percent: u32) -> CallResult<(Vec<Goal>, Vec<String>)> {
        let path = format!("/apis/autoscaling/v2/namespaces/{}/horizontalpodautoscalers", self.namespace);
        let list = self.get(&path, "the autoscalers").await?;
        let never = |why: String| not_applied(format!("namespace {}: {why}", self.namespace), Retry::Never);
        let found = goals(wanted, percent, &list["items"]).map_err(never)?;
        if !wanted.replicas.is_empty() {
            return Ok((found, Vec::new()));
        }
        let (mut goals, mut passed_over) = (Vec::new(), Vec::new());
        for goal in found {
            match self.api.get(self.net, &self.path(&goal.name), self.deadline).await {
                // An autoscaler also ignores a workload with zero replicas.
                Ok(workload) if workload["spec"]["replicas"] == 0 => {
                    passed_over.push(format!("{} is switched off", goal.name));
                }
                Ok(_) => goals.push(goal),
                Err(trouble) if trouble.is(StatusCode::NOT_FOUND) => {
                    passed_over.push(format!("{} does not exist", goal.name));
                }
                Err(trouble) => return Err(self.outcome(&goal.name, &trouble)),
            }
        }
        match goals.is_empty() {
            true => {
                Err(never(format!("{}: name what is to be scaled under `replicas`", passed_over.join(", "))))
            }
            false => Ok((goals, passed_over)),
        }
    }

    async fn get(&self, path: &str, what: &str) -> CallResult<Value> {
        self.api.get(self.net, path, self.deadline).await.map_err(|trouble| self.outcome(what, &trouble))
    }

    fn outcome(&self, what: &str, trouble: &ApiError) -> Outcome {
        let retry = match trouble {
            // Missing permissions and missing workloads do not go away on a retry.
            ApiError::Refused { status: 403 | 404 | 422, .. } => Retry::Never,
            ApiError::Refused { .. } | ApiError::Unreachable(_) => Retry::Backoff,
        };
        not_applied(format!("{what} in namespace {}: {trouble}", self.namespace), retry)
    }

    /// The path of a workload in the API.
    fn path(&self, workload: &str) -> String {
        let (kind, name) = workload.split_once('/').unwrap_or_default();
        format!("/apis/apps/v1/namespaces/{}/{kind}s/{name}", self.namespace)
    }

    /// Scales a workload, and returns the changes. `try_only` makes it a dry run.
    async fn scale(&self, goal: &Goal, try_only: bool) -> CallResult<Vec<String>> {
        let mut changes = Vec::new();
        if let Some(scaler) = &goal.autoscaler {
            let path = format!(
                "/apis/autoscaling/v2/namespaces/{}/horizontalpodautoscalers/{}",
                self.namespace, scaler.name
            );
            let bounds = [("minReplicas", scaler.least), ("maxReplicas", scaler.most)];
            let raised = self.raise(&path, &bounds, try_only).await;
            let raised =
                raised.map_err(|trouble| self.outcome(&format!("autoscaler {}", scaler.name), &trouble))?;
            changes.extend(raised.into_iter().map(|change| format!("autoscaler {}: {change}", scaler.name)));
        }
        let path = format!("{}/scale", self.path(&goal.name));
        let raised = self.raise(&path, &[("replicas", goal.pods)], try_only).await;
        let raised = raised.map_err(|trouble| self.outcome(&goal.name, &trouble))?;
        changes.extend(raised.into_iter().map(|change| format!("{}: {change}", goal.name)));
        Ok(changes)
    }

    /// Raises fields of an object to at least these values.
    async fn raise(
        &self,
        path: &str,
        fields: &[(&str, u32)],
        try_only: bool,
    ) -> Result<Vec<String>, ApiError> {
        let mut conflicts = 0;
        loop {
            let object = self.api.get(self.net, path, self.deadline).await?;
            // A number that is left out is 1, except in the scale of a workload without pods.
            let left_out = u32::from(!path.ends_with("/scale"));
            let (mut spec, mut changes) = (serde_json::Map::new(), Vec::new());
            for (field, least) in fields {
                let now = object["spec"][field].as_u64().and_then(|now| u32::try_from(now).ok());
                let now = now.unwrap_or(left_out);
                if now < *least {
                    changes.push(format!("{field} {now} → {least}"));
                }
                if now < *least || try_only {
                    spec.insert((*field).to_owned(), json!(now.max(*least)));
                }
            }
            if spec.is_empty() {
                return Ok(changes);
            }
            // A concurrent change may have raised the value further, so the version must match.
            let version = &object["metadata"]["resourceVersion"];
            let change = json!({"metadata": {"resourceVersion": version}, "spec": spec});
            match self.api.merge(self.net, path, &change, try_only, self.deadline).await {
                Ok(_) => return Ok(changes),
                Err(trouble) if trouble.is(StatusCode::CONFLICT) && conflicts < CONFLICTS_MAX => {
                    conflicts += 1
                }
                Err(trouble) => return Err(trouble),
            }
        }
    }

    /// Waits until all workloads have their pods, and says how many each has.
    async fn wait(&self, goals: &[Goal]) -> CallResult<Vec<String>> {
        let mut sizes = Vec::new();
        let mut missing: Vec<(&Goal, u64)> = goals.iter().map(|goal| (goal, 0)).collect();
        loop {
            let is_last = self.deadline.left() <= REASONS_TIME + POLL_INTERVAL;
            let mut still = Vec::new();
            for (goal, known) in missing {
                let workload = match self.get(&self.path(&goal.name), &goal.name).await {
                    Ok(workload) => workload,
                    // Pods keep starting while the API is unavailable.
                    Err(Outcome::NotApplied { retry: Retry::Backoff, .. }) if !is_last => {
                        still.push((goal, known));
                        continue;
                    }
                    Err(outcome) => return Err(outcome),
                };
                let seen = workload["status"]["observedGeneration"].as_u64()
                    >= workload["metadata"]["generation"].as_u64();
                let available = workload["status"]["availableReplicas"].as_u64().unwrap_or(0);
                match seen && available >= u64::from(goal.pods) {
                    true => sizes.push(format!("{} has {available} pods", goal.name)),
                    false => still.push((goal, available)),
                }
            }
            missing = still;
            if missing.is_empty() {
                return Ok(sizes);
            }
            if is_last {
                return Err(self.shortage(&missing).await);
            }
            let _ = self.deadline.sleep(POLL_INTERVAL).await;
        }
    }

    /// Says which pods are missing, and why.
    async fn shortage(&self, missing: &[(&Goal, u64)]) -> Outcome {
        let mut description = Vec::new();
        for (goal, available) in missing {
            let mut text = format!("{}: {available} of {} pods are available", goal.name, goal.pods);
            if let Some(why) = self.reasons(goal).await {
                text.push_str(&format!(" ({why})"));
            }
            description.push(text);
        }
        not_applied(description.join(", "), Retry::Backoff)
    }

    async fn reasons(&self, goal: &Goal) -> Option<String> {
        let path = format!("{}/scale", self.path(&goal.name));
        let scale = self.api.get(self.net, &path, self.deadline).await.ok()?;
        let mut url = reqwest::Url::parse("http://pods").ok()?;
        url.query_pairs_mut().append_pair("labelSelector", scale["status"]["selector"].as_str()?);
        let path = format!("/api/v1/namespaces/{}/pods?{}", self.namespace, url.query()?);
        let pods = self.api.get(self.net, &path, self.deadline).await.ok()?;
        Some(pending(&pods["items"])).filter(|why| !why.is_empty())
    }
}
