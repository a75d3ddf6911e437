//! Turns changed verdicts and answers into events.

use pointsman_base::{IdSet, Index as _, Now, ServiceId};
use pointsman_health_tracker::{HealthChange, HealthTracker};
use pointsman_policy::UNKNOWN;
use pointsman_routing::{MovedServices, Setup};

use crate::events::{Event, ServiceAnswer};
use crate::situation::Situation;
use crate::view;
use crate::zones::aliases::Aliases;
use crate::zones::publisher::Publisher;

/// An event lists at most this many different answers of one service for other classes of clients.
const ELSEWHERE_MAX: usize = 16;

impl Situation<'_> {
    #[must_use]
    pub(crate) fn report_answers(
        &self,
        aliases: &Aliases,
        publisher: &Publisher,
        moved: &MovedServices,
        now: Now,
    ) -> Option<Event> {
        // Each step of a ramp or of spill would otherwise report thousands of services.
        let mut services: IdSet<ServiceId> = moved
            .answers
            .iter()
            .filter(|id| !moved.portions.contains(*id) && !moved.addresses.contains(*id))
            .collect();
        services.extend(&moved.picks);
        if services.is_empty() {
            return None;
        }

        let config = &self.setup.config;
        let services = services.iter().map(|id| {
            let audience = &self.setup.audiences[id.position()];
            let (rule, _) = self
                .traffic
                .explain(config, self.health_tracker, id, audience, UNKNOWN, now.mono)
                .unwrap_or_default();
            let choice = self.traffic.choice(id);
            ServiceAnswer {
                service: config.services.name(id).to_string(),
                regions: view::answers(config, choice, UNKNOWN),
                elsewhere: view::elsewhere(config, choice, UNKNOWN)
                    .into_iter()
                    .take(ELSEWHERE_MAX)
                    .map(|elsewhere| elsewhere.answers)
                    .collect(),
                rule,
                ttl: aliases.answer_ttl(self.setup, self.traffic, id),
                only_ttl: !moved.picks.contains(id),
            }
        });
        Some(Event::Answers {
            table: publisher.generation,
            services: services.collect(),
        })
    }
}

#[must_use]
pub(crate) fn report_changes(
    setup: &Setup,
    health_tracker: &HealthTracker,
    changes: impl IntoIterator<Item = HealthChange>,
) -> Vec<Event> {
    let mut events = Vec::new();
    let config = &setup.config;
    for change in changes {
        events.push(match change {
            // The pool reports its addresses together.
            HealthChange::Verdict { check, .. } if config.checks[check].pool.is_some() => continue,
            HealthChange::Verdict { check, from, to } => Event::Verdict {
                check: config.checks.name(check).to_string(),
                from,
                to,
                reason: health_tracker.checks[check].reason().to_owned(),
            },
            HealthChange::Standing { group, from, to } => {
                let judgement = health_tracker.groups[group]
                    .judgement
                    .as_ref()
                    .map(|(judgement, _)| judgement);
                Event::Standing {
                    group: config.groups.name(group).to_string(),
                    from,
                    to,
                    reason: judgement.map_or(String::new(), |judgement| judgement.reason.clone()),
                    evidence: health_tracker.evidence(config, group).unwrap_or_default(),
                }
            }
        });
    }

    events
}
