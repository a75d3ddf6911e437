//! Notifies the channels of a stalled failover.

use std::time::Duration;

use pointsman_base::Now;

use super::{CHECK_EVERY, STALLED_AFTER};
use crate::incidents::{Condition, Finding, Incidents, Message, Opening, Reporter, Source};
use crate::triggers::{Triggers, Watch};
use crate::view::IncidentChoice;
use crate::workflows::planner::Planner;

/// Reports the stalls for which this site has advice.
pub(crate) struct StalledFailovers<'a> {
    pub triggers: &'a Triggers,
    pub planner: Planner<'a>,
    pub now: Now,
}

impl Reporter for StalledFailovers<'_> {
    /// The position of the trigger.
    type Detail = usize;

    const SOURCE: Source = Source::Stalls;

    fn findings(&self, _: &Incidents) -> Vec<Finding<usize>> {
        let mut findings = Vec::new();
        for (position, watch) in self.triggers.all().iter().enumerate() {
            let Some(advice) = watch.outage.as_ref().and_then(|outage| outage.advice) else {
                continue;
            };

            let (workflow, region) = watch.names(self.planner.situation.setup);
            let condition = Condition::Stall(workflow.to_owned(), region.to_owned());
            findings.push(Finding {
                revision: advice.order.into(),
                ..Finding::new(condition, Duration::ZERO, position)
            });
        }
        findings
    }

    /// After a restart, the hold-down passes again before the stall shows.
    fn is_undecided(&self, condition: &Condition) -> bool {
        let Condition::Stall(workflow, region) = condition else {
            return false;
        };

        let setup = self.planner.situation.setup;
        let may_be_stalled = |watch: &Watch| {
            let shows_within = watch.trigger(setup).hold + STALLED_AFTER + CHECK_EVERY;
            watch.outage.as_ref().is_some_and(|outage| {
                outage.stalled.is_some() || self.now.mono.since(outage.since) <= shows_within
            })
        };
        self.triggers
            .watches_named(setup, workflow, region)
            .any(may_be_stalled)
    }

    fn describe(&self, due: &[Finding<usize>]) -> Option<Opening> {
        let watch = &self.triggers.all()[due.first()?.detail];
        let (workflow, region) = watch.names(self.planner.situation.setup);
        let since = watch.stalled_since()?;
        let situation = self.planner.situation;
        let stall = self.triggers.stall_view(situation, watch, since, self.now);

        let site = &situation.setup.config.site.name;
        let mut text = watch.describe_fault(self.planner);
        text.actions.push(format!(
            "{site} sees {region} lost, and {workflow} has not failed over: {}.",
            stall.why
        ));
        text.choices
            .push(IncidentChoice::with_command("To override:", stall.command));

        Some(Opening {
            incident: format!("{workflow}-stalled-{}", region.replace('-', "_")),
            since,
            message: Message::new("stalled", text.to_string()),
        })
    }

    fn describe_end(&self, ended: &[Condition]) -> Message {
        let mut text = String::new();
        for condition in ended {
            if let Condition::Stall(workflow, region) = condition {
                text += &format!("{workflow} is no longer stalled for {region}.");
            }
        }
        Message::resolved(text)
    }
}
