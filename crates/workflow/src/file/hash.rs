//! The hash that identifies the content of a workflow. Journals store it, so the hashed form must not change.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{RegionId, hex};
use pointsman_config::Config;
use serde::Serialize;

use crate::{Condition, Form, Shares, Side, Spec, Stage, StagePolicy, Target, Workflow};

/// SHA-256, in hexadecimal, over everything that has an effect, in the order of the file.
pub(super) fn hash<'w>(workflow: &'w Workflow, config: &Config) -> String {
    #[derive(Serialize)]
    struct Content<'a> {
        name: &'a str,
        form: Form,
        timeout: Duration,
        activate: String,
        deactivate: Option<&'a str>,
        stages: Vec<StageContent<'a>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        finally: Vec<StageContent<'a>>,
    }
    #[derive(Serialize)]
    struct StageContent<'a> {
        name: &'a str,
        needs: &'a [usize],
        #[serde(rename = "care")]
        policy: &'a StagePolicy,
        agent: &'static str,
        spec: serde_json::Value,
        #[serde(skip_serializing_if = "Option::is_none")]
        runs_on: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        when: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        rollback: Option<serde_json::Value>,
    }
    let region = |side: &Side| match side {
        Side::Activated => "activated".to_owned(),
        Side::Deactivated => "deactivated".to_owned(),
        Side::Region(region) => format!("region {}", config.regions.name(*region)),
    };
    let name = |region: &RegionId| config.regions.name(*region).to_string();
    let spec = |spec: &Spec| match spec {
        Spec::Capacity { region: side, percent, hook, extra } => serde_json::json!({
            "region": region(side), "percent": percent, "hook": hook, "extra": extra,
        }),
        Spec::Database { cluster, role, region: side } => serde_json::json!({
            "cluster": **config.clusters.name(*cluster), "role": role, "region": region(side),
        }),
        Spec::Rejoin { cluster, lost_commits } => serde_json::json!({
            "rejoin": **config.clusters.name(*cluster), "lost_commits": lost_commits,
        }),
        Spec::Bootstrap(cluster) => serde_json::json!({ "bootstrap": **config.clusters.name(*cluster) }),
        Spec::Dial { services, shares } => {
            let shares: BTreeMap<String, u32> = match shares {
                Shares::All(side) => [(region(side), 100)].into(),
                Shares::Part(side, percent) => [(region(side), *percent)].into(),
                Shares::Percent(shares) => {
                    shares.iter().map(|(region, share)| (name(region), *share)).collect()
                }
            };
            let names: Vec<&str> = services.iter().map(|id| &**config.services.name(*id)).collect();
            match names.as_slice() {
                [service] => serde_json::json!({ "service": service, "shares": shares }),
                services => serde_json::json!({ "services": services, "shares": shares }),
            }
        }
        Spec::Fixed(op) => serde_json::json!(op),
    };
    let stage = |stage: &'w Stage| StageContent {
        name: &stage.name,
        needs: &stage.needs,
        policy: &stage.policy,
        agent: stage.spec.agent(),
        spec: spec(&stage.spec),
        runs_on: stage.runs_on.as_deref().or_else(|| config.carrier(stage.spec.agent())),
        when: (stage.when != Condition::default()).then(|| format!("{:?}", stage.when)),
        rollback: stage.rollback.as_ref().map(spec),
    };
    let content = Content {
        name: &workflow.name,
        form: workflow.form,
        timeout: workflow.timeout,
        activate: match &workflow.activate {
            Target::Named(region) => name(region),
            Target::Other => "other".to_owned(),
            Target::FirstFit(order) => order.iter().map(name).collect::<Vec<_>>().join(" "),
            Target::Asked => "asked".to_owned(),
        },
        deactivate: workflow.deactivate.map(|region| &**config.regions.name(region)),
        stages: workflow.stages.iter().map(stage).collect(),
        finally: workflow.finally.iter().map(stage).collect(),
    };
    let bytes = serde_json::to_vec(&content).expect("texts, numbers and lists always serialise");
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    hex(digest.as_ref())
}
