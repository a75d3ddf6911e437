//! Checks a workflow as a whole, and against the configuration.
//!
//! Errors are contradictions that would send clients to a region that cannot serve them, or stages
//! that could never run. A file with warnings still loads.

mod credentials;
mod moves;
mod order;
mod policies;
mod returns;
mod roles;

use pointsman_base::{Diagnostics, SourceSpan};
use pointsman_config::yaml::Node;
use pointsman_config::{Config, SwitchedBy, WorkflowUse};

use super::stage::Written;
use crate::{Stage, Unplannable, Workflow};

/// Runs all checks. `written` has one item for each stage, followed by those of `finally`, and
/// `stages_node` is the value of `stages` in the file.
pub(super) fn lint(
    workflow: &Workflow,
    written: &[Written],
    stages_node: &Node,
    entry: &WorkflowUse,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    check_unique_names(workflow, diagnostics);
    roles::check_single_decider(workflow, entry, config, diagnostics);
    roles::check_services_follow_writer(workflow, config, diagnostics);
    moves::check_moves(workflow, entry, config, diagnostics);
    order::check_dependencies(workflow, written, config, diagnostics);
    order::check_not_sorted(stages_node, diagnostics);
    policies::check_rollbacks_can_run(workflow, diagnostics);
    check_partial_drills(workflow, entry, config, diagnostics);

    for (stage, written) in workflow.stages.iter().chain(&workflow.finally).zip(written) {
        policies::check_recovery(stage, diagnostics);
        policies::check_attempts_fit_timeout(stage, written, diagnostics);
        policies::check_on_failure(stage, diagnostics);
        for spec in &written.specs {
            credentials::check_no_credentials(None, spec, diagnostics);
        }
    }
}

/// Checks that names are unique across `stages`, `finally` and the generated rollback stages.
fn check_unique_names(workflow: &Workflow, diagnostics: &mut Diagnostics) {
    let Workflow {
        stages, finally, ..
    } = workflow;

    if workflow.can_roll_back() {
        let rollback_names: Vec<String> = stages.iter().map(Stage::rollback_name).collect();
        for stage in stages.iter().chain(finally) {
            let name = &stage.name;
            if rollback_names.contains(name) {
                diagnostics
                    .error(
                        &stage.place,
                        format!("`{name}` is reserved for the name of a rollback stage"),
                    )
                    .help("give the stage another name");
            }
        }
    }

    for stage in finally {
        if stages.iter().any(|main| main.name == stage.name) {
            diagnostics.error(
                &stage.place,
                format!("there is already a stage named `{}`", stage.name),
            );
        }
    }
}

/// Warns about a scheduled partial drill that would always be refused.
fn check_partial_drills(
    workflow: &Workflow,
    entry: &WorkflowUse,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    let mut drills = entry
        .schedules
        .iter()
        .filter_map(|scheduled| scheduled.drill);
    let has_partial_drill = drills.any(|drill| !drill.whole);
    if !has_partial_drill {
        return;
    }

    let mut services = workflow.services().into_iter();
    if let Some(service) =
        services.find(|id| config.services[*id].switched_by == SwitchedBy::Workflow)
    {
        let name = config.services.name(service);
        diagnostics
            .warn(
                &entry.place,
                format!("its drill never starts: `{name}` has `switched_by: workflow`"),
            )
            .help("a partial drill needs services with `switched_by: health`; write `whole: true`");
    }
}

/// Where the file defines the stage that could not be planned; `None` if the error names no stage.
fn place_of_error<'a>(workflow: &'a Workflow, error: &Unplannable) -> Option<&'a SourceSpan> {
    error.stage.map(|position| &workflow.stages[position].place)
}
