//! Plans what each workflow would do if it started now, so that readiness tests can check it.

pub(crate) mod results;

use std::collections::BTreeSet;

use pointsman_config::{Config, WorkflowUse};
use pointsman_routing::Setup;
use pointsman_workflow::{DatabaseRole, Direction, Engine, Op, Plan, RequestedDirection, Workflow};

use crate::databases::{AlertKind, add_rejoins};
use crate::situation::Situation;
use crate::workflows::planner::Planner;

/// What a workflow would do if it started now.
#[derive(Clone, Debug)]
pub struct Prospect {
    /// The workflow's name.
    pub workflow: String,
    /// A plan for each direction that it can take, or why there is none.
    pub plans: Result<Vec<Plan>, String>,
    /// The regions that it can move a database to.
    pub targets: BTreeSet<String>,
    /// The plans towards the other regions that its triggers may choose. Only rehearsals use their
    /// tests.
    pub alternatives: Vec<Plan>,
}

/// The state that the result of a readiness test depends on. When it changes, the test is repeated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReadinessBasis {
    /// The number of the execution that has ended last.
    newest_ended: Option<u64>,
    /// How many executions are open.
    open: usize,
    /// In how many databases an execution is changing roles.
    moving: usize,
    /// How many rounds have shown a change of roles or replication.
    role_changes: u64,
    /// How many databases commit without their synchronous standby.
    committing_alone: usize,
}

impl Planner<'_> {
    /// What the workflow at this position would do if it started now. `None` while its database is
    /// being moved: a test would disturb the move, and show only its intermediate state.
    pub fn prospect(&self, position: usize) -> Option<Prospect> {
        let setup = self.situation.setup;
        let workflow = setup.workflows.get(position)?;
        let settings = &setup.config.workflows[position];
        if blocker_to_test(setup, self.situation.engine, workflow).is_some() {
            return None;
        }

        let mut plans = self.plans_to_test(workflow, settings);
        let mut alternatives = self.alternative_plans(workflow, settings);
        for plan in plans.iter_mut().flatten().chain(&mut alternatives) {
            self.add_test_context(plan);
        }

        let planned = plans.as_deref().unwrap_or_default();
        let targets = database_targets(&setup.config, workflow, settings, planned);
        Some(Prospect {
            workflow: workflow.name.clone(),
            plans,
            targets,
            alternatives,
        })
    }

    /// The current basis of readiness tests.
    pub fn readiness_basis(&self) -> ReadinessBasis {
        let engine = self.situation.engine;
        let moving = self
            .oversight
            .watched_databases()
            .filter_map(|cluster| engine.holder(cluster))
            .filter(|holder| holder.changes_roles)
            .count();
        let committing_alone = self
            .oversight
            .watched_databases()
            .filter_map(|cluster| self.oversight.database(cluster))
            .filter(|database| database.alerts.is_present(AlertKind::LoweredDurability))
            .count();

        ReadinessBasis {
            newest_ended: engine
                .settled()
                .next_back()
                .and_then(|view| view.id.number()),
            open: engine.len(),
            moving,
            role_changes: self.situation.databases.role_changes(),
            committing_alone,
        }
    }

    /// A plan for each direction that the workflow can take.
    ///
    /// # Errors
    /// No direction has a plan. The error is that of the first direction.
    fn plans_to_test(
        &self,
        workflow: &Workflow,
        settings: &WorkflowUse,
    ) -> Result<Vec<Plan>, String> {
        let config = &self.situation.setup.config;
        let mut plans = Vec::new();
        let mut first_error = None;

        for requested in requested_directions(config, settings) {
            // Fitness is not checked here, because region health shows it already.
            let planned = workflow
                .direction(config, requested, &|_| true)
                .and_then(|direction| workflow.plan(config, direction));
            match planned {
                Ok(plan) => plans.push(self.informed(plan)),
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }

        match first_error {
            Some(why) if plans.is_empty() => Err(why.to_string()),
            _ => Ok(plans),
        }
    }

    /// The plans that the triggers for a loss would use if their first choice were unfit.
    fn alternative_plans(&self, workflow: &Workflow, settings: &WorkflowUse) -> Vec<Plan> {
        let config = &self.situation.setup.config;

        let mut directions = BTreeSet::new();
        for trigger in settings.when.iter().filter(|trigger| trigger.is_for_loss()) {
            let requested = RequestedDirection::of(trigger);
            let first_choice = workflow.direction(config, requested, &|_| true).ok();
            for direction in possible_directions(config, workflow, requested) {
                if Some(direction) != first_choice {
                    directions.insert(direction);
                }
            }
        }

        directions
            .into_iter()
            .filter_map(|direction| workflow.plan(config, direction).ok())
            .map(|plan| self.informed(plan))
            .collect()
    }

    /// Adds to the database stages of a plan the facts that their agents need for a test.
    fn add_test_context(&self, plan: &mut Plan) {
        let Situation {
            setup,
            engine,
            databases,
            ..
        } = self.situation;

        for stage in &mut plan.stages {
            match stage.op.inner_mut() {
                Op::Database(op) => {
                    databases.add_context(&setup.config, op);
                    databases.add_last_promotion(engine, op);
                    self.oversight.add_replication(self.situation.sites, op);
                    op.context.wants_takeovers = true;
                    add_rejoins(setup, engine, op, None);
                }
                Op::Rejoin(op) => databases.add_context(&setup.config, &mut op.database),
                _ => {}
            }
        }
    }
}

/// The workflows that cannot start before an open execution has ended.
pub fn busy_workflows(setup: &Setup, engine: &Engine) -> BTreeSet<String> {
    if engine.is_empty() {
        return BTreeSet::new();
    }

    let is_busy = |workflow: &&Workflow| {
        engine.has_open(&workflow.name) || blocker_to_test(setup, engine, workflow).is_some()
    };
    setup
        .workflows
        .iter()
        .filter(is_busy)
        .map(|workflow| workflow.name.clone())
        .collect()
}

/// Why a workflow cannot be tested now.
fn blocker_to_test(setup: &Setup, engine: &Engine, workflow: &Workflow) -> Option<String> {
    for id in workflow.clusters() {
        let cluster = setup.config.clusters.name(id);
        if let Some(holder) = engine.holder(cluster)
            && holder.changes_roles
        {
            return Some(format!("{} is changing roles in `{cluster}`", holder.id));
        }
    }

    None
}

/// The directions of a workflow's triggers. A workflow that only operators start may leave any
/// region, unless its configuration names the source.
fn requested_directions(config: &Config, settings: &WorkflowUse) -> Vec<RequestedDirection> {
    if !settings.when.is_empty() {
        return settings.when.iter().map(RequestedDirection::of).collect();
    }

    if !settings.returns.is_empty() {
        let mut directions = Vec::new();
        for trigger in &settings.returns {
            for writer_region in trigger.other_regions(config) {
                directions.push(RequestedDirection {
                    activate: Some(trigger.region),
                    deactivate: Some(writer_region),
                });
            }
        }
        return directions;
    }

    config
        .regions
        .ids()
        .filter(|&region| settings.deactivate.is_none_or(|source| source == region))
        .map(|region| RequestedDirection {
            activate: settings.activate,
            deactivate: Some(region),
        })
        .collect()
}

/// For each region, the direction that a workflow would take if only that region were fit.
fn possible_directions(
    config: &Config,
    workflow: &Workflow,
    requested: RequestedDirection,
) -> impl Iterator<Item = Direction> {
    config.regions.ids().filter_map(move |fit_region| {
        workflow
            .direction(config, requested, &|region| region == fit_region)
            .ok()
    })
}

/// The regions that a workflow can move a database to: those that these plans promote, and those
/// that the workflow would choose if they alone were fit.
fn database_targets(
    config: &Config,
    workflow: &Workflow,
    settings: &WorkflowUse,
    plans: &[Plan],
) -> BTreeSet<String> {
    let mut targets: BTreeSet<String> = plans
        .iter()
        .flat_map(|plan| &plan.stages)
        .filter_map(|stage| stage.op.database())
        .filter(|op| op.role == DatabaseRole::Writer)
        .map(|op| op.region.clone())
        .collect();
    if workflow.clusters().is_empty() {
        return targets;
    }

    for requested in requested_directions(config, settings) {
        for direction in possible_directions(config, workflow, requested) {
            targets.insert(config.regions.name(direction.activate).to_string());
        }
    }

    targets
}
