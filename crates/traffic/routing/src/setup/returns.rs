//! The triggers for the return of a region.

use pointsman_base::Diagnostics;
use pointsman_config::ReturnTrigger;
use pointsman_workflow::{Plan, Workflow};

use super::Setup;

/// Each trigger for a return, with its workflow.
pub fn return_triggers(setup: &Setup) -> impl Iterator<Item = (&Workflow, &ReturnTrigger)> {
    let uses = setup.workflows.iter().zip(&setup.config.workflows);
    uses.flat_map(|(workflow, use_)| use_.returns.iter().map(move |trigger| (workflow, trigger)))
}

impl Setup {
    /// The trigger with `returns` that could have made this plan, whoever has started it.
    pub fn return_trigger_of(&self, plan: &Plan) -> Option<&ReturnTrigger> {
        let mut own = return_triggers(self).filter(|(workflow, _)| workflow.name == plan.workflow);
        let (_, trigger) =
            own.find(|(_, it)| **self.config.regions.name(it.region) == *plan.activate)?;
        plan.moving_stage().is_none().then_some(trigger)
    }

    /// Errors for triggers and schedules that depend on the writer of a cluster which no workflow
    /// moves. Only moved clusters are watched.
    pub fn starts_without_promotion(&self) -> Diagnostics {
        let returns =
            return_triggers(self).map(|(_, trigger)| ("trigger", trigger.cluster, &trigger.place));
        let schedules = self
            .config
            .workflows
            .iter()
            .flat_map(|use_| &use_.schedules);
        let schedules = schedules.filter_map(|it| Some(("schedule", it.if_writer_of?, &it.place)));
        let mut diagnostics = Diagnostics::default();
        for (what, cluster, place) in returns.chain(schedules) {
            if !self
                .workflows
                .iter()
                .any(|workflow| workflow.clusters().contains(&cluster))
            {
                let cluster = self.config.clusters.name(cluster);
                diagnostics
                    .error(
                        place,
                        format!("this {what} never fires: no workflow moves `{cluster}`"),
                    )
                    .help("add a workflow that has a `database` stage for this cluster");
            }
        }

        diagnostics
    }
}
