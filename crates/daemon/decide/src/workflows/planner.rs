//! Makes the plans of workflows from what the daemon has measured.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, Now, no_such};
use pointsman_order::{Order, OrderKind, Refused, RefusedKind};
use pointsman_policy::OverrideKind;
use pointsman_workflow::{Op, Plan, RequestedDirection};

use crate::databases::Oversight;
use crate::situation::Situation;
use crate::steering::Balancer;

/// The situation, and the measurements that only plans need.
#[derive(Clone, Copy, Debug)]
pub struct Planner<'a> {
    pub(crate) situation: Situation<'a>,
    pub(crate) balancer: &'a Balancer,
    pub(crate) oversight: &'a Oversight,
}

impl Planner<'_> {
    /// Applies the guard against overload, which a leader of an earlier release does not have.
    pub(crate) fn check_overload_here(&self, order: &Order, now: Now) -> Result<(), Refused> {
        let view = self.situation;
        let blocker = match &order.what {
            OrderKind::Override {
                region,
                kind: OverrideKind::Drain,
                ..
            } => view.against_overload_by_drain(view.region(region)?, now.mono),
            OrderKind::Drill {
                workflow,
                activate,
                deactivate,
                percent,
                whole,
                ..
            } => {
                let real_plan =
                    self.plan(workflow, activate.as_deref(), deactivate, &BTreeMap::new())?;
                let plan = if *whole {
                    real_plan
                } else {
                    self.situation
                        .drill(&real_plan, *percent, Duration::ZERO)
                        .map_err(Refused::conflict)?
                };

                view.against_overload_by_drill(&plan, (!whole).then_some(*percent), now.mono)
            }
            _ => None,
        };

        view.pass(
            &order.what,
            blocker.into_iter().collect(),
            &order.reason,
            now,
        )
        .map(drop)
    }

    /// The plan of a workflow that moves between two regions.
    pub(crate) fn plan(
        &self,
        name: &str,
        activate: Option<&str>,
        deactivate: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<Plan, Refused> {
        let setup = self.situation.setup;
        let position = setup.fleet.position(name).ok_or_else(|| {
            let names: Vec<_> = setup
                .workflows
                .iter()
                .map(|workflow| workflow.name.as_str())
                .collect();
            RefusedKind::NotFound.because(no_such("workflow", name, &names))
        })?;
        let requested = RequestedDirection {
            activate: activate
                .map(|name| self.situation.region(name))
                .transpose()?,
            deactivate: Some(self.situation.region(deactivate)?),
        };
        let workflow = setup.workflows[position]
            .with(parameters, &setup.config.workflows[position], &setup.config)
            .map_err(Refused::conflict)?;
        let direction = self
            .situation
            .direction(&workflow, requested, &|_| true)
            .map_err(Refused::conflict)?;
        let plan = workflow
            .plan(&setup.config, direction)
            .map_err(|why| Refused::conflict(why.to_string()))?;
        Ok(self.informed(plan))
    }

    /// Adds the current state to a plan: the log positions of databases, the health of the source
    /// region, and the dials of the services that the plan moves.
    pub(crate) fn informed(&self, mut plan: Plan) -> Plan {
        self.leave_out_promoted(&mut plan);
        let scoped = self.situation.for_triggers_of(&plan.workflow);
        plan.ties.scope = scoped
            .scope
            .map(|id| scoped.setup.config.scopes.all.name(id).to_string());
        let mut plan = self.situation.positions.informed(plan);
        for database in plan.databases_mut() {
            self.oversight
                .add_last_promotion(self.situation.engine, database);
            self.situation.choose_candidate(database);
        }

        self.balancer.add_capacity_needs(self.situation, &mut plan);
        let region = self.situation.setup.config.regions.id(&plan.deactivate);

        plan.note_health(
            region.map_or(Health::Unknown, |region| scoped.agreement().health(region)),
        );

        // An execution that starts despite a blocker was overridden by an operator, so its dials
        // may proceed too.
        for stage in &mut plan.stages {
            if let Op::Dial(dial) = &mut stage.op {
                dial.even_if_unfit = self.situation.worsens(dial).is_some();
            }
        }

        for undo in &mut plan.rollback {
            let Op::Dial(dial) = &mut undo.stage.op else {
                continue;
            };

            let names: Vec<String> = dial.services().map(str::to_owned).collect();
            let Some(undone) = &mut dial.undoes else {
                continue;
            };

            let before = names
                .into_iter()
                .filter_map(|name| Some((name.clone(), self.situation.dialled_at_present(&name)?)));
            undone.before = before.collect();
        }

        plan
    }
}
