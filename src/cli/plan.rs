//! `workflow plan`: what a workflow would do for a move, and how long that takes, without doing it.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{RegionId, no_such, rounded_span, show_span};
use pointsman_config::Config;
use pointsman_control as control;
use pointsman_decide::view::Status;
use pointsman_io::Clock;
use pointsman_sys as sys;
use pointsman_workflow::{
    ExecutionView, Plan, PlannedStage, RequestedDirection, StageState, Workflow,
};
use serde_json::json;

use super::args::{Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{colour, complain, print, print_json, table};

/// How long a stage took in earlier executions.
struct Earlier {
    median: Duration,
    runs: usize,
}

pub(super) fn run(
    common: &Common,
    workflow: &str,
    from: &str,
    to: Option<&str>,
    parameters: &BTreeMap<String, String>,
) -> Done {
    let (setup, warnings) = sys::load(&common.config)?;
    complain(&warnings.render(colour(true)));
    let config = &setup.config;
    let known = &setup.workflows;
    let mut uses = known.iter().zip(&config.workflows);
    let (workflow, use_) = uses
        .find(|(known, _)| known.name == workflow)
        .ok_or_else(|| {
            let names: Vec<&str> = known.iter().map(|known| known.name.as_str()).collect();
            Exit::Missing(no_such("workflow", workflow, &names))
        })?;
    let workflow = &workflow.with(parameters, use_, config).map_err(Exit::No)?;
    let plan = plan(config, workflow, from, to).map_err(Exit::No)?;
    let executions = executions(common, config);
    let earlier: Vec<Option<Earlier>> = plan
        .all_stages()
        .map(|stage| earlier(&executions, &workflow.name, &stage.name))
        .collect();
    let total = total(&plan, &earlier);
    super::ready::refresh(common, Some(&plan.workflow));
    let blockers = blockers(common, &plan, parameters);
    let notes = notes(common, &plan);
    if common.output == Output::Json {
        let json =
            |stages: &[PlannedStage], earlier: &[Option<Earlier>]| -> Vec<serde_json::Value> {
                let each = stages.iter().zip(earlier);
                each.map(|(stage, earlier)| as_json(stage, stages, earlier.as_ref()))
                    .collect()
            };
        let (main, rest) = earlier.split_at(plan.stages.len());
        let (undos, last) = rest.split_at(plan.rollback.len());
        let rollback: Vec<PlannedStage> = plan
            .rollback
            .iter()
            .map(|undo| undo.stage.clone())
            .collect();
        print_json(&json!({
            "workflow": plan.workflow, "from": plan.deactivate, "to": plan.activate,
            "stages": json(&plan.stages, main),
            "rollback": json(&rollback, undos),
            "finally": json(&plan.finally, last),
            "median_seconds": total.map(|total| total.as_secs_f64()),
            "timeout_seconds": plan.timeout.as_secs_f64(),
            "obstacles": blockers.ok(),
            "notes": notes,
        }));
    } else {
        print(&text(&plan, &earlier, total));
        print(&match blockers {
            Ok(blockers) if blockers.is_empty() => {
                "It could start now, and its agents are ready.\n".to_owned()
            }
            Ok(blockers) => format!(
                "\nIt could not be carried out now:\n  {}\n",
                blockers.join("\n  ")
            ),
            Err(_) => {
                "Whether it could start now can only be tested by a running daemon that has this \
                 workflow.\n"
                    .to_owned()
            }
        });
        if !notes.is_empty() {
            print(&format!(
                "\nNotes that do not stop it:\n  {}\n",
                notes.join("\n  ")
            ));
        }
    }

    Ok(())
}

fn as_json(
    stage: &PlannedStage,
    stages: &[PlannedStage],
    earlier: Option<&Earlier>,
) -> serde_json::Value {
    json!({
        "name": stage.name,
        "agent": stage.op.agent(),
        "does": stage.op.describe(),
        "needs": stage.needs.iter().map(|need| &stages[*need].name).collect::<Vec<_>>(),
        "left_out": stage.left_out,
        "timeout_seconds": stage.policy.timeout.as_secs_f64(),
        "median_seconds": earlier.map(|earlier| earlier.median.as_secs_f64()),
        "runs": earlier.map_or(0, |earlier| earlier.runs),
    })
}

fn plan(
    config: &Config,
    workflow: &Workflow,
    from: &str,
    to: Option<&str>,
) -> Result<Plan, String> {
    let region = |name: &str| -> Result<RegionId, String> {
        let names: Vec<&str> = config.regions.names().collect();
        config.regions.id(name).ok_or_else(|| {
            format!(
                "there is no region `{name}`; there are {}",
                names.join(", ")
            )
        })
    };

    let requested = RequestedDirection {
        activate: to.map(region).transpose()?,
        deactivate: Some(region(from)?),
    };
    let direction = workflow
        .direction(config, requested, &|_| true)
        .map_err(|why| why.to_string())?;
    workflow
        .plan(config, direction)
        .map_err(|why| why.to_string())
}

/// The current obstacles to the move, according to the daemon.
fn blockers(
    common: &Common,
    plan: &Plan,
    parameters: &BTreeMap<String, String>,
) -> Result<Vec<String>, Exit> {
    let set: Vec<_> = parameters
        .iter()
        .map(|(name, value)| (format!("set.{name}"), value.as_str()))
        .collect();
    let mut query = vec![
        ("from", plan.deactivate.as_str()),
        ("to", plan.activate.as_str()),
    ];
    query.extend(set.iter().map(|(key, value)| (key.as_str(), *value)));
    client::get(
        common,
        &format!("/v1/workflows/{}/obstacles", plan.workflow),
        &query,
    )
}

/// The findings of the last readiness test that concern this move and do not stop it.
fn notes(common: &Common, plan: &Plan) -> Vec<String> {
    let readiness = client::get(common, "/v1/status", &[])
        .map(|status: Status| status.readiness)
        .unwrap_or_default();
    let own = readiness.iter().filter(|of| of.workflow == plan.workflow);
    let notes = own
        .flat_map(|of| of.towards(plan.writer_target()))
        .filter(|finding| !finding.stops);
    notes
        .map(|finding| format!("{}: {}", finding.stage, finding.what))
        .collect()
}

/// Earlier executions, from the daemon or else from its journal. Without either, nothing is known
/// of earlier runs.
fn executions(common: &Common, config: &Config) -> Vec<ExecutionView> {
    let asked: Result<Vec<ExecutionView>, Exit> = client::get(common, "/v1/executions", &[]);
    asked.unwrap_or_else(|_| {
        control::executions_on_disk(config.state_directory(), Clock.now()).unwrap_or_default()
    })
}

fn earlier(executions: &[ExecutionView], workflow: &str, stage: &str) -> Option<Earlier> {
    let of_workflow = executions
        .iter()
        .filter(|execution| execution.workflow == workflow);
    let stages = of_workflow.flat_map(|execution| &execution.stages);
    let done = stages.filter(|known| known.name == stage && known.state == StageState::Applied);
    let took =
        done.filter_map(|known| Duration::try_from(known.ended?.duration_since(known.began?)).ok());
    let mut took: Vec<Duration> = took.collect();
    took.sort_unstable();
    let median = *took.get(took.len() / 2)?;
    Some(Earlier {
        median,
        runs: took.len(),
    })
}

/// The time until the last stage is over, if none fails; `None` unless each has run before.
fn total(plan: &Plan, earlier: &[Option<Earlier>]) -> Option<Duration> {
    let (main, rest) = earlier.split_at(plan.stages.len());
    let last = &rest[plan.rollback.len()..];
    Some(lasts(&plan.stages, main)? + lasts(&plan.finally, last)?)
}

/// How long these stages take together.
fn lasts(stages: &[PlannedStage], earlier: &[Option<Earlier>]) -> Option<Duration> {
    let took = stages
        .iter()
        .zip(earlier)
        .map(|(stage, known)| match stage.left_out {
            Some(_) => Some(Duration::ZERO),
            None => Some(known.as_ref()?.median),
        });
    let took: Vec<Duration> = took.collect::<Option<_>>()?;
    let mut direction = took.clone();

    // A stage may need a later stage in the file. No chain of needs is longer than the number of
    // stages.
    for _ in &took {
        for (at, stage) in stages.iter().enumerate() {
            let begins = stage
                .needs
                .iter()
                .map(|need| direction[*need])
                .max()
                .unwrap_or_default();
            direction[at] = begins + took[at];
        }
    }

    Some(direction.into_iter().max().unwrap_or_default())
}

fn text(plan: &Plan, earlier: &[Option<Earlier>], total: Option<Duration>) -> String {
    let (main, rest) = earlier.split_at(plan.stages.len());
    let (undos, last) = rest.split_at(plan.rollback.len());
    let rollback: Vec<PlannedStage> = plan
        .rollback
        .iter()
        .map(|undo| undo.stage.clone())
        .collect();
    let time = match total {
        Some(total) => format!("It would take about {}, as before.", rounded_span(total)),
        None => "The total time is unknown, because not every stage has run before.".to_owned(),
    };
    let mut text = format!(
        "{} would run from {} to {}. Nothing was changed.\n\n{}\n",
        plan.workflow,
        plan.deactivate,
        plan.activate,
        rows(&plan.stages, main, plan),
    );
    if !plan.finally.is_empty() {
        text.push_str(&format!(
            "At the end, whatever the outcome:\n\n{}\n",
            rows(&plan.finally, last, plan)
        ));
    }

    if !rollback.is_empty() {
        let rows = rows(&rollback, undos, plan);
        text.push_str(&format!(
            "If a failed stage causes a rollback, in this order:\n\n{rows}\n"
        ));
    }

    text.push_str(&format!(
        "{time} If the workflow takes longer than {}, it waits for an operator.\n",
        show_span(plan.timeout)
    ));
    text
}

fn rows(stages: &[PlannedStage], earlier: &[Option<Earlier>], plan: &Plan) -> String {
    let row = |(stage, earlier): (&PlannedStage, &Option<Earlier>)| {
        let needs: Vec<&str> = stage
            .needs
            .iter()
            .map(|need| stages[*need].name.as_str())
            .collect();
        let took = match (&stage.left_out, earlier) {
            (Some(_), _) => "nothing".to_owned(),
            (None, Some(Earlier { median, runs: 1 })) => {
                format!("{} last time", rounded_span(*median))
            }
            (None, Some(Earlier { median, runs })) => {
                format!("{} (median of {runs})", rounded_span(*median))
            }
            (None, None) => format!("at most {}", show_span(stage.policy.timeout)),
        };

        let does = match &stage.left_out {
            Some(why) => format!("is skipped: {why}"),
            None if stage.only.is_empty() => stage.op.describe(),
            None => {
                let only = stage.only.describe(|at| plan.stages[at].name.clone());
                format!("{} ({only})", stage.op.describe())
            }
        };

        vec![
            stage.name.as_str().into(),
            needs.join(", ").into(),
            took.into(),
            does.into(),
        ]
    };

    let rows: Vec<_> = stages.iter().zip(earlier).map(row).collect();
    table(&["STAGE", "AFTER", "TAKES", "WHAT IT DOES"], &rows)
}
