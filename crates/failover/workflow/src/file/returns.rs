//! Checks a workflow that the return of a replaced writer starts.
//!
//! Such a start ignores the region's health, cooldown and quarantine. That is safe only because the
//! workflow moves neither a writer nor clients.

use pointsman_base::Diagnostics;
use pointsman_config::{Config, ReturnTrigger};

use crate::{Direction, Workflow};

pub(super) fn lint(
    workflow: &Workflow,
    trigger: &ReturnTrigger,
    config: &Config,
    diagnostics: &mut Diagnostics,
) {
    let cluster = config.clusters.name(trigger.cluster);
    let region = config.regions.name(trigger.region);
    let writers = trigger.other_regions(config);
    if writers.is_empty() {
        let message =
            format!("`returns` needs servers of `{cluster}` in {region} and in another region");
        diagnostics
            .error(&trigger.place, message)
            .help("list them under the cluster's `across`");
    }

    for deactivate in writers {
        let plan = match workflow.plan(
            config,
            Direction {
                activate: trigger.region,
                deactivate,
            },
        ) {
            Ok(plan) => plan,
            Err(why) => {
                let place = why
                    .stage
                    .map_or(&trigger.place, |stage| &workflow.stages[stage].place);
                diagnostics.error(place, why.message).maybe_help(why.help);
                return;
            }
        };
        if let Some(stage) = plan.moving_stage() {
            let name = &stage.name;
            let workflow = &workflow.name;
            let message = format!(
                "`returns` cannot start `{workflow}`, because its stage `{name}` moves a writer or \
                 clients"
            );
            diagnostics.error(&trigger.place, message).help(
                "fail back with a separate workflow, which a `schedule` or an operator starts",
            );
            return;
        }
    }
}
