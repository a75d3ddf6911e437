//! Which workflows are due by the clock, and which drills are over.

use std::time::Duration;

use super::daemon::Daemon;
use super::show::moment;
use super::{EvenIf, Order, What};
use crate::base::Timestamp;
use crate::config::{Mode, Scheduled, WorkflowUse};

/// How late something may still begin, for example because the machine was suspended.
const LATE_MAX: Duration = Duration::from_secs(300);

/// The owner of the orders that schedules give.
const SCHEDULE: &str = "schedule";

impl Daemon {
    /// The orders that schedules and the ends of drills give between two moments, each with the name of its workflow.
    pub fn due_by_schedule(&self, after: Timestamp, now: Timestamp) -> Vec<(String, Order)> {
        let config = &self.setup.config;
        if config.mode != Mode::Act || !self.decides() {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (workflow, use_) in self.setup.workflows.iter().zip(&config.workflows) {
            for scheduled in &use_.schedules {
                let Some(at) = scheduled.when.next(after).filter(|at| *at <= now) else { continue };
                if Duration::try_from(now.duration_since(at)).is_ok_and(|late| late <= LATE_MAX) {
                    let what = self.scheduled(&workflow.name, scheduled, now);
                    let (owner, reason) =
                        (SCHEDULE.to_owned(), format!("its schedule says {}", scheduled.when));
                    due.push((workflow.name.clone(), Order { owner, reason, what }));
                }
            }
        }
        due.extend(self.drills_to_end(after, now));
        due
    }

    /// Tells the channels why an order of the clock was refused: nobody waits for its answer. The way back of a drill is
    /// ordered again and again, and told of once.
    pub(super) fn tell_refusal(&mut self, order: &Order, why: Option<&String>) {
        let (workflow, message) = match (&order.what, why) {
            (What::EndDrill { execution, workflow, .. }, Some(why)) => {
                if !self.refused_ways_back.insert(execution.clone()) {
                    return;
                }
                (workflow, format!("{workflow} does not run back after its drill, and is tried again: {why}"))
            }
            (What::Run { workflow, .. } | What::Drill { workflow, .. }, Some(why))
                if order.owner == SCHEDULE =>
            {
                (workflow, format!("{workflow} was due by its schedule, and did not start: {why}"))
            }
            _ => return,
        };
        self.notices.tell(&format!("{workflow}-schedule"), "refused", &message);
    }

    /// What starts a workflow beside flips and operators, for people.
    pub(super) fn other_starts(use_: &WorkflowUse, now: Timestamp) -> impl Iterator<Item = String> {
        let schedules = use_.schedules.iter().map(move |scheduled| {
            let what = if scheduled.drill.is_some() { "a drill " } else { "" };
            let next = scheduled.when.next(now).map(|next| format!(" (next: {})", moment(next)));
            format!("{what}{}{}", scheduled.when, next.unwrap_or_default())
        });
        schedules.chain(use_.token.as_ref().map(|_| "a webhook".to_owned()))
    }

    fn scheduled(&self, workflow: &str, scheduled: &Scheduled, now: Timestamp) -> What {
        let name = |region| self.setup.config.regions.name(region).to_string();
        let (workflow, deactivate) = (workflow.to_owned(), name(scheduled.from));
        let activate = scheduled.to.map(name);
        match scheduled.drill {
            Some(drill) => {
                let (percent, whole, expires) = (drill.percent, drill.whole, now + drill.lasts);
                What::Drill { workflow, activate, deactivate, percent, whole, expires }
            }
            None => {
                let (parameters, even_if) = (Default::default(), EvenIf::default());
                What::Run { workflow, activate, deactivate, parameters, even_if }
            }
        }
    }
}
