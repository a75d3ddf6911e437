//! Plans what each workflow would do if it started now, so that it can be tried whether that is possible, and keeps
//! the results.

use std::collections::BTreeMap;

use super::Daemon;
use super::guard::Stages;
use crate::base::Now;
use crate::config::WorkflowUse;
use crate::workflow::{Gate, Plan, Readiness, State, Wish, Workflow};

/// What a workflow would do if it started now.
#[derive(Clone, Debug)]
pub struct Prospect {
    /// The workflow's name.
    pub workflow: String,
    /// A plan for each direction that it can take, or why there is none.
    pub plans: Result<Vec<Plan>, String>,
}

impl Daemon {
    /// What each workflow would do if it started now. `None` while a workflow is running, which must not be
    /// disturbed.
    pub fn prospects(&self, now: Now) -> Option<Vec<Prospect>> {
        if self.engine.executions(now).any(|view| view.state == State::Running) {
            return None;
        }
        let uses = self.setup.workflows.iter().zip(&self.setup.config.workflows);
        let each = uses.map(|(workflow, use_)| Prospect {
            workflow: workflow.name.clone(),
            plans: self.plans(workflow, use_),
        });
        Some(each.collect())
    }

    /// Plans for the directions of the workflow's triggers; one that only operators start may leave any region.
    fn plans(&self, workflow: &Workflow, use_: &WorkflowUse) -> Result<Vec<Plan>, String> {
        let config = &self.setup.config;
        let wishes: Vec<Wish> = match use_.when.is_empty() {
            false => use_.when.iter().map(Wish::of).collect(),
            true => {
                let leaving = |region| Wish { activate: use_.activate, deactivate: Some(region) };
                config
                    .regions
                    .ids()
                    .filter(|region| use_.deactivate.is_none_or(|of| of == *region))
                    .map(leaving)
                    .collect()
            }
        };
        let plans = wishes.into_iter().map(|wish| {
            // Fitness is not checked here, because region health shows it already.
            let ends = workflow.ends(config, wish, &|_| true)?;
            workflow.plan(config, ends).map(|plan| self.informed(plan))
        });
        let (plans, why): (Vec<_>, Vec<_>) = plans.partition(Result::is_ok);
        match why.into_iter().find_map(Result::err) {
            Some(why) if plans.is_empty() => Err(why.to_string()),
            _ => Ok(plans.into_iter().flatten().collect()),
        }
    }

    /// What would keep an operator from running a workflow now, or stop it halfway. Changes nothing.
    ///
    /// # Errors
    /// The workflow has no plan for this move.
    pub fn obstacles(
        &self,
        workflow: &str,
        (from, to): (&str, Option<&str>),
        parameters: &BTreeMap<String, String>,
        now: Now,
    ) -> Result<Vec<String>, String> {
        let plan = self.plan(workflow, to, from, parameters)?;
        // Another site takes the order over.
        let gate = match self.gate() {
            Gate::Elsewhere(_) => Gate::Open,
            gate => gate,
        };
        let refused = self.engine.admits(&plan, &gate).err().map(|refusal| refusal.to_string());
        let objections =
            self.against_plan(&Stages::of(&plan), now).into_iter().map(|objection| objection.why);
        let tested = self.readiness().find(|readiness| readiness.workflow == workflow);
        let untested = tested.is_none().then(|| "its agents have not been tested yet".to_owned());
        let found = tested.iter().flat_map(|readiness| &readiness.findings).filter(|finding| finding.stops);
        let found = found.map(|finding| format!("{}: {}", finding.stage, finding.what));
        Ok(refused.into_iter().chain(objections).chain(untested).chain(found).collect())
    }

    /// Keeps the results of trying whether workflows could be carried out.
    pub fn note_readiness(&mut self, readiness: Vec<Readiness>) {
        self.readiness = readiness;
    }

    /// The newest results for the workflows of the present configuration.
    pub fn readiness(&self) -> impl Iterator<Item = &Readiness> {
        let known =
            |of: &&Readiness| self.setup.workflows.iter().any(|workflow| workflow.name == of.workflow);
        self.readiness.iter().filter(known)
    }
}
