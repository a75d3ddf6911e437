//! The hash that identifies the content of a workflow. Journals store it, so the hashed form must
//! not change.

use std::time::Duration;

use pointsman_base::{RegionId, hex};
use pointsman_config::Config;
use serde::Serialize;

use crate::{Condition, Form, Spec, Stage, StagePolicy, TargetChoice, Workflow};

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

    let name = |region: &RegionId| config.regions.name(*region).to_string();
    let spec = |spec: &Spec| spec.hashed(config);
    let stage = |stage: &'w Stage| StageContent {
        name: &stage.name,
        needs: &stage.needs,
        policy: &stage.policy,
        agent: stage.spec.agent(),
        spec: spec(&stage.spec),
        runs_on: stage
            .runs_on
            .as_deref()
            .or_else(|| config.carrier(stage.spec.agent())),
        when: (stage.when != Condition::default()).then(|| format!("{:?}", stage.when)),
        rollback: stage.rollback.as_ref().map(spec),
    };

    let content = Content {
        name: &workflow.name,
        form: workflow.form,
        timeout: workflow.timeout,
        activate: match &workflow.activate {
            TargetChoice::Named(region) => name(region),
            TargetChoice::Other => "other".to_owned(),
            TargetChoice::FirstFit(order) => order.iter().map(name).collect::<Vec<_>>().join(" "),
            TargetChoice::Asked => "asked".to_owned(),
        },
        deactivate: workflow
            .deactivate
            .map(|region| &**config.regions.name(region)),
        stages: workflow.stages.iter().map(stage).collect(),
        finally: workflow.finally.iter().map(stage).collect(),
    };
    let bytes = serde_json::to_vec(&content).expect("texts, numbers and lists always serialise");
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    hex(digest.as_ref())
}
