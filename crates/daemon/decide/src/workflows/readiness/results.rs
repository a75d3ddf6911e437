//! Combines the results of readiness tests with the current state of the daemon and the sites.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Now;
use pointsman_config::WorkflowUse;
use pointsman_workflow::{Readiness, ReadinessFinding};

use crate::safety::workflow_start::Initiator;
use crate::situation::Situation;
use crate::view::reported::ReportedFacts;
use crate::workflows::planner::Planner;

impl Planner<'_> {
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

        let mut blockers: Vec<String> = self
            .situation
            .blockers_to_start(&plan, Initiator::Inquiry, now)
            .into_iter()
            .map(|blocker| blocker.why)
            .collect();
        blockers.extend(self.situation.warn_of_stranding(&plan, now));

        let Some(readiness) = reported.tested(workflow) else {
            blockers.push("its agents have not been tested yet".to_owned());
            return Ok(blockers);
        };
        for finding in readiness.towards(plan.writer_target()) {
            if finding.stops {
                blockers.push(format!("{}: {}", finding.stage, finding.what));
            }
        }

        Ok(blockers)
    }
}

impl Situation<'_> {
    /// The newest results for the workflows of the current configuration.
    pub fn readiness(&self, reported: &ReportedFacts) -> impl Iterator<Item = Readiness> {
        let workflows = self
            .setup
            .workflows
            .iter()
            .zip(&self.setup.config.workflows);
        workflows.filter_map(|(workflow, settings)| {
            let tested = reported.tested(&workflow.name)?.clone();
            let mut findings = self.findings_about_sites(settings);
            findings.extend(tested.findings);

            Some(Readiness {
                postponed: self.blocker_to_test(workflow),
                findings,
                rehearsals: reported.rehearsals(&workflow.name).to_vec(),
                ..tested
            })
        })
    }

    /// What the current state of the sites means for a workflow's triggers.
    fn findings_about_sites(&self, settings: &WorkflowUse) -> Vec<ReadinessFinding> {
        let Some(sites) = self.sites else {
            return Vec::new();
        };

        let mut findings = Vec::new();
        if let Some(why) = sites.trouble() {
            let text = format!("the shared store cannot be used: {why}");
            findings.push(ReadinessFinding::stops(text));
        }

        let regions: BTreeSet<_> = settings.when.iter().map(|trigger| trigger.region).collect();
        for region in regions {
            if let Some(why) = self.too_few_voting_sites(region) {
                let text = format!("an operator must start it: {why}");
                findings.push(ReadinessFinding::advice(text));
            } else if let Some(why) = sites.voter_shortage(&self.setup.config, region) {
                findings.push(ReadinessFinding::stops(why));
            }
        }

        findings.extend(self.disconnected_sites().map(ReadinessFinding::advice));

        // These findings concern the start of the workflow, and none of its stages.
        for finding in &mut findings {
            finding.stage = "(start)".to_owned();
        }

        findings
    }
}
