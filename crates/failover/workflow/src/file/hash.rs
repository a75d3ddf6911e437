//! The hash that identifies the content of a workflow. Journals store it, so the hashed form must
//! not change.

use std::time::Duration;

use pointsman_base::{RegionId, hex};
use pointsman_config::Config;
use serde::Serialize;

use crate::{Condition, Form, Stage, StagePolicy, TargetChoice, Workflow};

/// The hashed form of a workflow.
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

/// The hashed form of a stage.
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

/// SHA-256, in hexadecimal, over everything that has an effect, in the order of the file.
pub(super) fn hash(workflow: &Workflow, config: &Config) -> String {
    let content = Content {
        name: &workflow.name,
        form: workflow.form,
        timeout: workflow.timeout,
        activate: target_content(&workflow.activate, config),
        deactivate: workflow
            .deactivate
            .map(|region| &**config.regions.name(region)),
        stages: workflow
            .stages
            .iter()
            .map(|stage| stage_content(stage, config))
            .collect(),
        finally: workflow
            .finally
            .iter()
            .map(|stage| stage_content(stage, config))
            .collect(),
    };

    let bytes = serde_json::to_vec(&content).expect("texts, numbers and lists always serialise");
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    hex(digest.as_ref())
}

fn target_content(target: &TargetChoice, config: &Config) -> String {
    let name = |region: &RegionId| config.regions.name(*region).to_string();
    match target {
        TargetChoice::Named(region) => name(region),
        TargetChoice::Other => "other".to_owned(),
        TargetChoice::FirstFit(order) => order.iter().map(name).collect::<Vec<_>>().join(" "),
        TargetChoice::Asked => "asked".to_owned(),
    }
}

fn stage_content<'a>(stage: &'a Stage, config: &'a Config) -> StageContent<'a> {
    let agent = stage.spec.agent();
    let has_condition = stage.when != Condition::default();

    StageContent {
        name: &stage.name,
        needs: &stage.needs,
        policy: &stage.policy,
        agent,
        spec: stage.spec.hashed(config),
        runs_on: stage.runs_on.as_deref().or_else(|| config.carrier(agent)),
        when: has_condition.then(|| format!("{:?}", stage.when)),
        rollback: stage.rollback.as_ref().map(|spec| spec.hashed(config)),
    }
}
