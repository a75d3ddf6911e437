//! Finds the workflows that are due because of a schedule, the end of a drill or a moved writer.

use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::{Mode, Scheduled, WorkflowUse};
use pointsman_order::{EvenIf, Order, OrderKind};

use crate::events::text::moment;
use crate::situation::Situation;
use crate::workflows::planner::Planner;

/// How late a scheduled run may still begin, for example after the machine was suspended.
const LATE_MAX: Duration = Duration::from_secs(300);

/// The owner of the orders that schedules give.
pub(crate) const SCHEDULE: &str = "schedule";

impl Planner<'_> {
    /// The orders that schedules, the ends of drills and moved writers give between two moments,
    /// each with the name of its workflow.
    pub fn due_by_schedule(&self, after: Timestamp, now: Timestamp) -> Vec<(String, Order)> {
        let config = &self.situation.setup.config;
        if config.mode != Mode::Act || !self.situation.storage.decides() {
            return Vec::new();
        }

        let mut due = Vec::new();
        for (workflow, use_) in self.situation.setup.workflows.iter().zip(&config.workflows) {
            for scheduled in &use_.schedules {
                let Some(at) = scheduled.when.next(after).filter(|at| *at <= now) else {
                    continue;
                };

                let is_in_time =
                    Duration::try_from(now.duration_since(at)).is_ok_and(|late| late <= LATE_MAX);
                let has_writer = |id| {
                    self.oversight.has_writer(
                        config.clusters.name(id),
                        config.regions.name(scheduled.from),
                    )
                };
                if is_in_time && scheduled.if_writer_of.is_none_or(has_writer) {
                    let what = self.situation.scheduled(&workflow.name, scheduled, now);
                    let owner = SCHEDULE.to_owned();
                    let reason = format!("its schedule says {}", scheduled.when);
                    due.push((
                        workflow.name.clone(),
                        Order {
                            owner,
                            reason,
                            what,
                        },
                    ));
                }
            }
        }

        due.extend(self.situation.drills_to_end(after, now));
        due.extend(self.situation.writers_to_follow(after, now));
        due
    }
}

impl Situation<'_> {
    fn scheduled(&self, workflow: &str, scheduled: &Scheduled, now: Timestamp) -> OrderKind {
        let name = |region| self.setup.config.regions.name(region).to_string();
        let workflow = workflow.to_owned();
        let deactivate = name(scheduled.from);
        let activate = scheduled.to.map(name);
        match scheduled.drill {
            Some(drill) => {
                let percent = drill.percent;
                let whole = drill.whole;
                let expires = now + drill.lasts;
                OrderKind::Drill {
                    workflow,
                    activate,
                    deactivate,
                    percent,
                    whole,
                    expires,
                    even_if_overloaded: false,
                }
            }
            None => {
                let parameters = Default::default();
                let even_if = EvenIf::default();
                OrderKind::Run {
                    workflow,
                    activate,
                    deactivate,
                    parameters,
                    even_if,
                }
            }
        }
    }
}

/// Describes what starts a workflow other than flips and operators.
pub fn other_starts(use_: &WorkflowUse, now: Timestamp) -> impl Iterator<Item = String> {
    let schedules = use_.schedules.iter().map(move |scheduled| {
        let what = if scheduled.drill.is_some() {
            "a drill "
        } else {
            ""
        };
        let next = scheduled
            .when
            .next(now)
            .map(|next| format!(" (next: {})", moment(next)));
        let condition = if scheduled.if_writer_of.is_some() {
            " if its `from` has the writer"
        } else {
            ""
        };
        format!(
            "{what}{}{condition}{}",
            scheduled.when,
            next.unwrap_or_default()
        )
    });
    schedules.chain(use_.token.as_ref().map(|_| "a webhook".to_owned()))
}

/// Whether any of the times `first + n * every` is after `after` and not after `now`.
pub(crate) fn is_due(first: Timestamp, every: Duration, after: Timestamp, now: Timestamp) -> bool {
    let passed = |at: Timestamp| {
        let span = Duration::try_from(at.duration_since(first)).ok()?;
        Some(span.as_millis() / every.as_millis())
    };
    passed(now).is_some() && passed(now) != passed(after)
}

/// The owner of the orders that send clients to a writer which Patroni has moved.
pub(crate) const PATRONI: &str = "patroni";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_order_is_due_again_at_each_interval() {
        let at = |seconds: i64| Timestamp::from_second(seconds).unwrap();
        let due = |after, now| is_due(at(100), Duration::from_secs(60), at(after), at(now));
        let seconds: Vec<i64> = (0..300).filter(|second| due(second - 1, *second)).collect();
        assert_eq!(seconds, [100, 160, 220, 280]);
        assert!(due(90, 170) && !due(101, 159));
    }
}
