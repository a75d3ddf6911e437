//! Resolves a workflow, the configuration and two regions into a [`Plan`].

use std::collections::BTreeSet;

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::Config;

use super::agents::remote::named_agents;
use super::direction::{Direction, RequestedDirection, other_region};
use super::plan::{Plan, PlannedStage, Ties, Undo};
use super::{
    DatabaseOp, OnFailure, Op, PlannedAgent, RemoteOp, Spec, Stage, StagePolicy, TargetChoice,
    Unplannable, Workflow, template,
};

impl Workflow {
    /// Completes the source and the target of a move. Regions that `requested` names take
    /// precedence. A default that equals the opposite end is ignored, so that the same file can
    /// also move back. `is_fit` returns whether a region may be the target.
    ///
    /// # Errors
    /// An end cannot be determined, or both ends are the same region.
    pub fn direction(
        &self,
        config: &Config,
        requested: RequestedDirection,
        is_fit: &dyn Fn(RegionId) -> bool,
    ) -> Result<Direction, Unplannable> {
        let default_target = match self.activate {
            TargetChoice::Named(region) if Some(region) != requested.deactivate => Some(region),
            _ => None,
        };
        let named_target = requested.activate.or(default_target);

        let default_source = self
            .deactivate
            .filter(|region| Some(*region) != named_target);
        let opposite_of_target = named_target.and_then(|target| other_region(config, target));
        let Some(source) = requested
            .deactivate
            .or(default_source)
            .or(opposite_of_target)
        else {
            return Err(Unplannable::new("the source region is not known")
                .help("name it with `deactivate`"));
        };

        let target = match named_target {
            Some(region) => region,
            None => self.choose_target(config, source, is_fit)?,
        };
        if target == source {
            let name = config.regions.name(target);
            return Err(Unplannable::new(format!(
                "`{name}` cannot be both the source and the target"
            )));
        }

        Ok(Direction {
            activate: target,
            deactivate: source,
        })
    }

    /// Chooses the target of a move from `source`, if nobody has named a target.
    fn choose_target(
        &self,
        config: &Config,
        source: RegionId,
        is_fit: &dyn Fn(RegionId) -> bool,
    ) -> Result<RegionId, Unplannable> {
        let TargetChoice::FirstFit(order) = &self.activate else {
            return other_region(config, source).ok_or_else(|| {
                Unplannable::new("the target region is not known").help("name it with `activate`")
            });
        };

        let first_fit = order
            .iter()
            .copied()
            .find(|region| *region != source && is_fit(*region));
        first_fit.ok_or_else(|| {
            Unplannable::new("no possible target region is healthy")
                .help("to move anyway, name the target with `activate`")
        })
    }

    /// Resolves every stage for a move.
    ///
    /// # Errors
    /// What the configuration lacks for it.
    pub fn plan(&self, config: &Config, direction: Direction) -> Result<Plan, Unplannable> {
        let mut stages = Vec::with_capacity(self.stages.len());
        for (position, stage) in self.stages.iter().enumerate() {
            let planned = self.plan_stage(config, stage, direction);
            stages.push(planned.map_err(|error| error.in_stage(position))?);
        }

        let finally = self
            .finally
            .iter()
            .map(|stage| self.plan_stage(config, stage, direction))
            .collect::<Result<_, _>>()?;
        let rollback = self.plan_rollback(config, direction, &stages)?;

        Ok(Plan {
            workflow: self.name.clone(),
            hash: self.hash.clone(),
            activate: config.regions.name(direction.activate).to_string(),
            deactivate: config.regions.name(direction.deactivate).to_string(),
            timeout: self.timeout,
            stages,
            rollback,
            finally,
            drill: None,
            incident: None,
            ties: Ties::default(),
        })
    }

    fn plan_stage(
        &self,
        config: &Config,
        stage: &Stage,
        direction: Direction,
    ) -> Result<PlannedStage, Unplannable> {
        let op = self.plan_op(config, stage, &stage.spec, direction)?;
        Ok(PlannedStage {
            left_out: stage.when.left_out(config, direction),
            only: stage.when.only.clone(),
            ..PlannedStage::new(&stage.name, stage.needs.clone(), stage.policy, op)
        })
    }

    /// The rollback stages, in reverse order. Empty if no stage has `on_failure: rollback`.
    fn plan_rollback(
        &self,
        config: &Config,
        direction: Direction,
        planned: &[PlannedStage],
    ) -> Result<Vec<Undo>, Unplannable> {
        if !self.can_roll_back() {
            return Ok(Vec::new());
        }

        let source = config.regions.name(direction.deactivate);
        let mut undos = Vec::new();
        for position in self.dependency_order().into_iter().rev() {
            let stage = &self.stages[position];
            let operation = planned[position].op.operation();
            let op = if let Some(spec) = &stage.rollback {
                self.plan_op(config, stage, spec, direction)
                    .map_err(|error| error.in_stage(position))?
            } else if let Some(op) = operation.built_in_rollback(&stage.name, source) {
                op
            } else {
                continue;
            };

            // A failed rollback must not go unnoticed.
            let policy = StagePolicy {
                on_failure: OnFailure::Pause,
                ..stage.policy
            };
            undos.push(Undo {
                of: position,
                stage: PlannedStage::new(stage.rollback_name(), Vec::new(), policy, op),
            });
        }

        Ok(undos)
    }

    /// Resolves the `spec` of a stage or of its rollback, fills in its placeholders, and delegates
    /// it to a remote agent if the stage or the configuration asks for that.
    fn plan_op(
        &self,
        config: &Config,
        stage: &Stage,
        spec: &Spec,
        direction: Direction,
    ) -> Result<Op, Unplannable> {
        let value_of = |placeholder: &str| match placeholder {
            "activate" => Some(config.regions.name(direction.activate).to_string()),
            "deactivate" => Some(config.regions.name(direction.deactivate).to_string()),
            "stage" => Some(stage.name.clone()),
            "workflow" => Some(self.name.clone()),
            _ => None,
        };

        let runs_on = stage.runs_on.as_deref();
        let mut op = spec.plan(config, direction, runs_on)?;
        op.operation_mut()
            .visit_texts(&mut |text| *text = template::fill(text, &value_of));
        op.operation().check_filled()?;

        match runs_on.or_else(|| config.carrier(op.agent())) {
            Some(pattern) => delegate(config, op, &template::fill(pattern, &value_of)),
            None => Ok(op),
        }
    }
}

/// Delegates an operation to the remote agents whose names match `pattern`.
fn delegate(config: &Config, op: Op, pattern: &str) -> Result<Op, Unplannable> {
    let mut agents = named_agents(config, pattern);
    let Some(PlannedAgent { name, reached }) = agents.next() else {
        return Err(unknown_agent(config, pattern));
    };

    Ok(Op::Remote(RemoteOp {
        agent: name,
        reached,
        op: Box::new(op),
        also: agents.collect(),
    }))
}

fn unknown_agent(config: &Config, agent: &str) -> Unplannable {
    let names: Vec<&str> = config.agents.keys().map(String::as_str).collect();
    let known = if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    };

    Unplannable::new(format!("there is no agent `{agent}`")).help(format!(
        "`agents` in the configuration lists them; there are {known}"
    ))
}

/// The databases whose writer these workflows move, each with all its nodes.
pub fn databases(config: &Config, workflows: &[Workflow]) -> Vec<DatabaseOp> {
    let clusters: BTreeSet<ClusterId> = workflows.iter().flat_map(Workflow::clusters).collect();
    clusters
        .into_iter()
        .filter_map(|cluster| DatabaseOp::for_inspection(config, cluster))
        .collect()
}
