//! Plans what each workflow would do if it started now, for readiness tests, and keeps the results.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Now;
use pointsman_config::WorkflowUse;
use pointsman_workflow::{
    DatabaseRole, Op, Plan, Readiness, ReadinessFinding, RequestedDirection, Workflow,
};

use crate::databases::add_rejoins;
use crate::safety::workflow_start::Initiator;
use crate::situation::Situation;
use crate::view::reported::ReportedFacts;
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
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadinessBasis {
    newest_ended: Option<u64>,
    open: usize,
    moving: usize,
    role_changes: u64,
}

impl Planner<'_> {
    /// What the workflow at this position would do if it started now. `None` while its database is
    /// being moved: a test would disturb the move, and show only its intermediate state.
    pub fn prospect(&self, position: usize) -> Option<Prospect> {
        let Situation {
            setup,
            engine,
            positions,
            ..
        } = self.situation;
        let workflow = setup.workflows.get(position)?;
        let use_ = &setup.config.workflows[position];
        if self.situation.postponed(workflow).is_some() {
            return None;
        }

        let mut plans = self.plans(workflow, use_);
        let mut alternatives = self.alternatives(workflow, use_);
        for plan in plans.iter_mut().flatten().chain(&mut alternatives) {
            for stage in &mut plan.stages {
                match stage.op.inner_mut() {
                    Op::Database(op) => {
                        positions.add_context(&setup.config, op);
                        op.context.wants_takeovers = true;
                        add_rejoins(setup, engine, op, None);
                    }
                    Op::Rejoin(op) => positions.add_context(&setup.config, &mut op.database),
                    _ => {}
                }
            }
        }

        let targets = self
            .situation
            .targets(workflow, use_, plans.as_deref().unwrap_or_default());
        Some(Prospect {
            workflow: workflow.name.clone(),
            plans,
            targets,
            alternatives,
        })
    }

    fn alternatives(&self, workflow: &Workflow, use_: &WorkflowUse) -> Vec<Plan> {
        let config = &self.situation.setup.config;
        let mut all = BTreeSet::new();
        for requested in use_
            .when
            .iter()
            .filter(|trigger| trigger.is_for_loss())
            .map(RequestedDirection::of)
        {
            let first = workflow.direction(config, requested, &|_| true).ok();
            let each = config
                .regions
                .ids()
                .filter_map(|fit| workflow.direction(config, requested, &|it| it == fit).ok());
            all.extend(each.filter(|direction| Some(*direction) != first));
        }

        all.into_iter()
            .filter_map(|direction| Some(self.informed(workflow.plan(config, direction).ok()?)))
            .collect()
    }

    /// The current basis of readiness tests.
    pub fn readiness_basis(&self) -> ReadinessBasis {
        let moving = self
            .oversight
            .watched_databases()
            .filter_map(|cluster| self.situation.engine.holder(cluster));
        ReadinessBasis {
            newest_ended: self
                .situation
                .engine
                .settled()
                .next_back()
                .and_then(|view| view.id.number()),
            open: self.situation.engine.len(),
            moving: moving.filter(|holder| holder.changes_roles).count(),
            role_changes: self.oversight.role_changes(),
        }
    }

    /// A plan for each direction of the workflow.
    fn plans(&self, workflow: &Workflow, use_: &WorkflowUse) -> Result<Vec<Plan>, String> {
        let config = &self.situation.setup.config;
        let plans = self
            .situation
            .requested_directions(use_)
            .into_iter()
            .map(|requested| {
                // Fitness is not checked here, because region health shows it already.
                let direction = workflow.direction(config, requested, &|_| true)?;
                workflow
                    .plan(config, direction)
                    .map(|plan| self.informed(plan))
            });
        let (plans, why): (Vec<_>, Vec<_>) = plans.partition(Result::is_ok);
        match why.into_iter().find_map(Result::err) {
            Some(why) if plans.is_empty() => Err(why.to_string()),
            _ => Ok(plans.into_iter().flatten().collect()),
        }
    }

    /// What would keep an operator from running a workflow now, or stop it halfway. Changes
    /// nothing.
    ///
    /// # Errors
    /// The workflow has no plan for this move.
    pub fn blockers(
        &self,
        reported: &ReportedFacts,
        workflow: &str,
        (from, to): (&str, Option<&str>),
        parameters: &BTreeMap<String, String>,
        now: Now,
    ) -> Result<Vec<String>, String> {
        let plan = self.plan(workflow, to, from, parameters)?;
        let blockers = self
            .situation
            .against_start(&plan, Initiator::Inquiry, now)
            .into_iter()
            .map(|blocker| blocker.why);
        let tested = reported.tested(workflow);
        let untested = tested
            .is_none()
            .then(|| "its agents have not been tested yet".to_owned());
        let found = tested
            .iter()
            .flat_map(|readiness| readiness.towards(plan.writer_target()));
        let found = found.filter(|finding| finding.stops);
        let found = found.map(|finding| format!("{}: {}", finding.stage, finding.what));
        Ok(blockers
            .chain(self.situation.warn_of_stranding(&plan, now))
            .chain(untested)
            .chain(found)
            .collect())
    }
}

impl Situation<'_> {
    /// The workflows that cannot start before an open execution has ended.
    pub fn busy_workflows(&self) -> BTreeSet<String> {
        if self.engine.is_empty() {
            return BTreeSet::new();
        }
        self.setup
            .workflows
            .iter()
            .filter(|it| self.engine.has_open(&it.name) || self.postponed(it).is_some())
            .map(|it| it.name.clone())
            .collect()
    }

    /// Why a workflow cannot be tested now.
    fn postponed(&self, workflow: &Workflow) -> Option<String> {
        workflow.clusters().into_iter().find_map(|cluster| {
            let cluster = self.setup.config.clusters.name(cluster);
            let holder = self
                .engine
                .holder(cluster)
                .filter(|holder| holder.changes_roles)?;
            Some(format!("{} is changing roles in `{cluster}`", holder.id))
        })
    }

    /// The directions of the workflow's triggers; one that only operators start may leave any
    /// region.
    fn requested_directions(&self, use_: &WorkflowUse) -> Vec<RequestedDirection> {
        if !use_.when.is_empty() {
            return use_.when.iter().map(RequestedDirection::of).collect();
        }

        if !use_.returns.is_empty() {
            let each = use_.returns.iter().flat_map(|trigger| {
                let writers = trigger.other_regions(&self.setup.config).into_iter();
                writers.map(|writer| RequestedDirection {
                    activate: Some(trigger.region),
                    deactivate: Some(writer),
                })
            });
            return each.collect();
        }

        let regions = self
            .setup
            .config
            .regions
            .ids()
            .filter(|region| use_.deactivate.is_none_or(|of| of == *region));
        regions
            .map(|region| RequestedDirection {
                activate: use_.activate,
                deactivate: Some(region),
            })
            .collect()
    }

    /// The regions that these plans promote, and those that the workflow would choose if they alone
    /// were fit.
    fn targets(&self, workflow: &Workflow, use_: &WorkflowUse, plans: &[Plan]) -> BTreeSet<String> {
        let config = &self.setup.config;
        let ops = plans
            .iter()
            .flat_map(|plan| &plan.stages)
            .filter_map(|stage| stage.op.database());
        let mut targets: BTreeSet<String> = ops
            .filter(|op| op.role == DatabaseRole::Writer)
            .map(|op| op.region.clone())
            .collect();
        if !workflow.clusters().is_empty() {
            for requested in self.requested_directions(use_) {
                let direction = config
                    .regions
                    .ids()
                    .filter_map(|fit| workflow.direction(config, requested, &|it| it == fit).ok());
                targets.extend(
                    direction.map(|direction| config.regions.name(direction.activate).to_string()),
                );
            }
        }

        targets
    }

    /// The newest results for the workflows of the current configuration.
    pub fn readiness(&self, reported: &ReportedFacts) -> impl Iterator<Item = Readiness> {
        self.setup
            .workflows
            .iter()
            .zip(&self.setup.config.workflows)
            .filter_map(|(workflow, use_)| {
                let tested = reported.tested(&workflow.name)?.clone();
                let findings = self
                    .findings_about_sites(use_)
                    .into_iter()
                    .chain(tested.findings)
                    .collect();
                Some(Readiness {
                    postponed: self.postponed(workflow),
                    findings,
                    rehearsals: reported.rehearsals(&workflow.name).to_vec(),
                    ..tested
                })
            })
    }

    /// What the current state of the sites means for a workflow's triggers.
    fn findings_about_sites(&self, use_: &WorkflowUse) -> Vec<ReadinessFinding> {
        let Some(sites) = self.sites else {
            return Vec::new();
        };

        let cut_off = sites
            .trouble()
            .map(|why| ReadinessFinding::stops(format!("the shared store cannot be used: {why}")));
        let regions: BTreeSet<_> = use_.when.iter().map(|trigger| trigger.region).collect();
        let voters = regions.into_iter().filter_map(|region| {
            let never = self
                .too_few_voting_sites(region)
                .map(|why| ReadinessFinding::advice(format!("an operator must start it: {why}")));
            never.or_else(|| {
                sites
                    .lacks_voters(&self.setup.config, region)
                    .map(ReadinessFinding::stops)
            })
        });
        cut_off
            .into_iter()
            .chain(voters)
            .chain(self.disconnected_sites().map(ReadinessFinding::advice))
            .map(of_trigger)
            .collect()
    }
}

/// Marks a finding as concerning the start of the workflow, not a stage.
fn of_trigger(finding: ReadinessFinding) -> ReadinessFinding {
    ReadinessFinding {
        stage: "(start)".to_owned(),
        ..finding
    }
}
