//! Resolves a workflow, the configuration and two regions into a [`Plan`].

use std::collections::BTreeSet;

use pointsman_base::{ClusterId, RegionId};
use pointsman_config::Config;

use super::agents::database;
use super::agents::remote::named_agents;
use super::direction::{Direction, RequestedDirection, other};
use super::plan::{Plan, PlannedStage, Undo};
use super::{
    DatabaseOp, DatabaseRole, OnFailure, Op, PlannedAgent, RemoteOp, Spec, Stage, StagePolicy,
    TargetChoice, Unplannable, Workflow, template,
};

impl Workflow {
    /// Completes the source and the target of a move. Regions that `requested` names take
    /// precedence. A default that equals the opposite end is ignored, so that the same file can
    /// also move back. `fit` returns whether a region may be the target.
    ///
    /// # Errors
    /// An end cannot be determined, or both ends are the same region.
    pub fn direction(
        &self,
        config: &Config,
        requested: RequestedDirection,
        fit: &dyn Fn(RegionId) -> bool,
    ) -> Result<Direction, Unplannable> {
        let named = match &self.activate {
            TargetChoice::Named(region) => {
                Some(*region).filter(|region| Some(*region) != requested.deactivate)
            }
            _ => None,
        };
        let activate = requested.activate.or(named);
        let deactivate = requested
            .deactivate
            .or(self.deactivate.filter(|region| Some(*region) != activate))
            .or(activate.and_then(|to| other(config, to)));
        let deactivate = deactivate.ok_or_else(|| {
            Unplannable::new("the source region is not known").help("name it with `deactivate`")
        })?;
        let activate = match (activate, &self.activate) {
            (Some(region), _) => region,
            (None, TargetChoice::FirstFit(order)) => {
                let mut candidates = order.iter().copied().filter(|region| *region != deactivate);
                candidates.find(|region| fit(*region)).ok_or_else(|| {
                    Unplannable::new("no possible target region is healthy")
                        .help("to move anyway, name the target with `activate`")
                })?
            }
            (None, _) => other(config, deactivate).ok_or_else(|| {
                Unplannable::new("the target region is not known").help("name it with `activate`")
            })?,
        };

        if activate == deactivate {
            let name = config.regions.name(activate);
            return Err(Unplannable::new(format!(
                "`{name}` cannot be both the source and the target"
            )));
        }

        Ok(Direction {
            activate,
            deactivate,
        })
    }

    /// Resolves every stage for a move.
    ///
    /// # Errors
    /// What the configuration lacks for it.
    pub fn plan(&self, config: &Config, direction: Direction) -> Result<Plan, Unplannable> {
        let planned = |stage: &Stage| -> Result<PlannedStage, Unplannable> {
            let op = self.op(config, stage, &stage.spec, direction)?;
            let left_out = stage.when.left_out(config, direction);
            let only = stage.when.only.clone();
            let name = stage.name.clone();
            let needs = stage.needs.clone();
            Ok(PlannedStage {
                left_out,
                only,
                ..PlannedStage::new(name, needs, stage.policy, op)
            })
        };

        let each = self.stages.iter().enumerate();
        let stages: Vec<PlannedStage> = each
            .map(|(at, stage)| {
                planned(stage).map_err(|why| Unplannable {
                    stage: Some(at),
                    ..why
                })
            })
            .collect::<Result<_, _>>()?;
        let finally = self.finally.iter().map(planned).collect::<Result<_, _>>()?;
        let rollback = self.rollback(config, direction, &stages)?;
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
            ties: Default::default(),
        })
    }

    /// The rollback stages, in reverse order. Empty if no stage has `on_failure: rollback`.
    fn rollback(
        &self,
        config: &Config,
        direction: Direction,
        planned: &[PlannedStage],
    ) -> Result<Vec<Undo>, Unplannable> {
        if self
            .stages
            .iter()
            .all(|stage| stage.policy.on_failure != OnFailure::Rollback)
        {
            return Ok(Vec::new());
        }

        let mut undos = Vec::new();
        for of in self.in_order().into_iter().rev() {
            let stage = &self.stages[of];
            let op = match (&stage.rollback, &planned[of].op) {
                (Some(spec), _) => {
                    self.op(config, stage, spec, direction)
                        .map_err(|why| Unplannable {
                            stage: Some(of),
                            ..why
                        })?
                }
                (None, op) => {
                    match op
                        .operation()
                        .undone(&stage.name, config.regions.name(direction.deactivate))
                    {
                        Some(op) => op,
                        None => continue,
                    }
                }
            };

            // A failed rollback must not go unnoticed.
            let policy = StagePolicy {
                on_failure: OnFailure::Pause,
                ..stage.policy
            };
            undos.push(Undo {
                of,
                stage: PlannedStage::new(stage.undone_by(), Vec::new(), policy, op),
            });
        }

        Ok(undos)
    }

    fn op(
        &self,
        config: &Config,
        stage: &Stage,
        spec: &Spec,
        direction: Direction,
    ) -> Result<Op, Unplannable> {
        let mut op = spec.plan(config, direction, stage.runs_on.as_deref())?;
        let value = |placeholder: &str| match placeholder {
            "activate" => Some(config.regions.name(direction.activate).to_string()),
            "deactivate" => Some(config.regions.name(direction.deactivate).to_string()),
            "stage" => Some(stage.name.clone()),
            "workflow" => Some(self.name.clone()),
            _ => None,
        };

        op.operation_mut()
            .each_text(&mut |text| *text = template::fill(text, &value));
        op.operation().check_filled()?;
        let Some(agent) = stage
            .runs_on
            .as_deref()
            .or_else(|| config.carrier(op.agent()))
        else {
            return Ok(op);
        };

        let agent = template::fill(agent, &value);
        let mut agents = named_agents(config, &agent);
        let Some(PlannedAgent { name, reached }) = agents.next() else {
            let names: Vec<&str> = config.agents.keys().map(String::as_str).collect();
            let there_are = if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            };
            return Err(
                Unplannable::new(format!("there is no agent `{agent}`")).help(format!(
                    "`agents` in the configuration lists them; there are {there_are}"
                )),
            );
        };

        Ok(Op::Remote(RemoteOp {
            agent: name,
            reached,
            op: Box::new(op),
            also: agents.collect(),
        }))
    }
}

/// The databases whose writer these workflows move, each with all its nodes.
pub fn databases(config: &Config, workflows: &[Workflow]) -> Vec<DatabaseOp> {
    let clusters: BTreeSet<ClusterId> = workflows.iter().flat_map(Workflow::clusters).collect();
    let ops = clusters.into_iter().filter_map(|id| {
        let groups = config.clusters[id]
            .groups
            .iter()
            .map(|group| &config.groups[*group]);
        let region = groups.flat_map(|group| &group.members).next()?.region;
        database::plan(config, id, DatabaseRole::Reader, region).ok()
    });
    ops.collect()
}
