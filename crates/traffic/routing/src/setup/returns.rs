//! The triggers for the return of a region.

use pointsman_base::{ClusterId, Diagnostics, SourceSpan};
use pointsman_config::ReturnTrigger;
use pointsman_workflow::{Plan, Workflow};

use super::Setup;

/// Each trigger for a return, with its workflow.
pub fn return_triggers(setup: &Setup) -> impl Iterator<Item = (&Workflow, &ReturnTrigger)> {
    setup
        .workflows
        .iter()
        .zip(&setup.config.workflows)
        .flat_map(|(workflow, entry)| entry.returns.iter().map(move |trigger| (workflow, trigger)))
}

impl Setup {
    /// The trigger with `returns` that could have made this plan, whoever has started it.
    pub fn return_trigger_of(&self, plan: &Plan) -> Option<&ReturnTrigger> {
        let (_, trigger) = return_triggers(self).find(|(workflow, trigger)| {
            let region = self.config.regions.name(trigger.region);
            workflow.name == plan.workflow && **region == *plan.activate
        })?;

        plan.moving_stage().is_none().then_some(trigger)
    }

    /// Errors for triggers and schedules that depend on the writer of a cluster which no workflow
    /// moves. Only moved clusters are watched.
    pub fn starts_without_promotion(&self) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        for (_, trigger) in return_triggers(self) {
            self.require_moving_workflow(
                trigger.cluster,
                "trigger",
                &trigger.place,
                &mut diagnostics,
            );
        }

        let entries = &self.config.workflows;
        for schedule in entries.iter().flat_map(|entry| &entry.schedules) {
            if let Some(cluster) = schedule.if_writer_of {
                self.require_moving_workflow(
                    cluster,
                    "schedule",
                    &schedule.place,
                    &mut diagnostics,
                );
            }
        }

        diagnostics
    }

    /// Reports an error at `place` unless a workflow moves the cluster. `kind` says what is
    /// configured there.
    fn require_moving_workflow(
        &self,
        cluster: ClusterId,
        kind: &str,
        place: &SourceSpan,
        diagnostics: &mut Diagnostics,
    ) {
        let is_moved = self
            .workflows
            .iter()
            .any(|workflow| workflow.clusters().contains(&cluster));
        if is_moved {
            return;
        }

        let cluster = self.config.clusters.name(cluster);
        let message = format!("this {kind} never fires: no workflow moves `{cluster}`");
        diagnostics
            .error(place, message)
            .help("add a workflow that has a `database` stage for this cluster");
    }
}
