//! Receives the daemon's trace events, and logs those that concern the failover.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pointsman_base::Health;
use pointsman_control::TraceEvent;
use pointsman_decide::Event;
use tokio::sync::mpsc::UnboundedReceiver;

use super::timeline::{Timeline, Who};

/// State shared by the story and the listener. Clones share it.
#[derive(Clone, Default, Debug)]
pub struct Shared {
    acts: Arc<AtomicU32>,
    printed: Arc<Mutex<Printed>>,
}

/// The latest health and answers that the listener has printed.
#[derive(Default, Debug)]
struct Printed {
    health: BTreeMap<String, Health>,
    answers: BTreeMap<String, Vec<String>>,
}

impl Shared {
    /// Starts a new act: everything printed before counts as new again.
    pub fn new_act(&self) {
        self.acts.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a region's latest flip was to this health. There may have been others before.
    pub fn has_become(&self, region: &str, health: Health) -> bool {
        self.printed().health.get(region) == Some(&health)
    }

    /// Whether the service's answers contain this region only.
    pub fn answers(&self, service: &str, region: &str) -> bool {
        self.printed()
            .answers
            .get(service)
            .is_some_and(|regions| regions == &[region])
    }

    fn printed(&self) -> MutexGuard<'_, Printed> {
        self.printed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, event: &Event) {
        let mut printed = self.printed();
        match event {
            Event::Flip { region, to, .. } => drop(printed.health.insert(region.clone(), *to)),
            Event::Answers { services, .. } => {
                for answer in services {
                    let regions = answer
                        .regions
                        .iter()
                        .map(|(region, _)| region.clone())
                        .collect();
                    printed.answers.insert(answer.service.clone(), regions);
                }
            }
            _ => {}
        }
    }
}

/// Prints the daemon's trace events. A check's result is printed only if it has changed, and once
/// more after each act, so that results that stayed the same show as well.
pub async fn listen(timeline: Timeline, mut events: UnboundedReceiver<TraceEvent>, shared: Shared) {
    let mut last: BTreeMap<String, String> = BTreeMap::new();
    let mut act = 0;
    let mut running = String::new();
    while let Some(traced) = events.recv().await {
        let now = shared.acts.load(Ordering::Relaxed);
        if std::mem::replace(&mut act, now) != now {
            last.clear();
        }

        let mut new = |what: &str, says: &str| {
            last.insert(what.to_owned(), says.to_owned())
                .is_none_or(|was| was != says)
        };
        match traced {
            TraceEvent::Sample { check, finding } => {
                if check.starts_with("eu-west") && new(&check, finding.as_str()) {
                    let description =
                        format!("{check}: {}: {}", finding.as_str(), finding.describe());
                    timeline.line(Who::Sample, "sample", &description);
                }
            }
            TraceEvent::Round { group, voters } => {
                let voters = voters.join(", ");
                if group.contains("eu-west") && new(&group, &voters) {
                    timeline.line(Who::Sample, "sample", &format!("{group}: {voters}"));
                }
            }
            TraceEvent::Event(event) => {
                timeline.event(&event);
                shared.record(&event);
            }
            TraceEvent::Call {
                execution,
                stage,
                agent,
                outcome,
            } => {
                if execution != running {
                    timeline.line(Who::Workflow, "workflow", &format!("{execution} runs"));
                    running.clone_from(&execution);
                }

                let description = match outcome {
                    None => format!("{stage} ({agent}) begins"),
                    Some(outcome) => format!("{stage} ({agent}) {outcome}"),
                };

                // An obligation is retried until its server is back.
                if new(&format!("{execution} {description}"), "") {
                    timeline.line(Who::Workflow, "stage", &description);
                }
            }
        }
    }
}
