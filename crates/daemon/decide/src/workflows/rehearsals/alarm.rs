//! Notifies the channels when rehearsals show that the next outage would go worse than usual, and
//! when that risk has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Now, listed};
use pointsman_routing::Setup;
use pointsman_workflow::{Rehearsal, Rehearsals, Survival};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::incidents::{Condition, Finding, Incidents, Message, Opening, Reporter, Source};
use crate::view::{IncidentChoice, IncidentText};

/// Longer than a restart of a server, or a rejoin after a planned move.
const WORSE_FOR: Duration = Duration::from_secs(180);
/// An unknown result is less urgent, because the failover may well work.
const UNKNOWN_FOR: Duration = Duration::from_secs(900);
/// Maximum number of different reasons in one message.
const REASONS_MAX: usize = 5;

/// The workflows that have been seen to recover unattended. For the others a question is normal.
#[derive(Debug, Default)]
pub(crate) struct UnattendedWorkflows(BTreeSet<String>);

impl UnattendedWorkflows {
    /// Records new results.
    pub fn update(&mut self, results: &Rehearsals) {
        self.0.retain(|workflow| results.contains_key(workflow));
        for (workflow, rehearsals) in results {
            if worst_result(rehearsals).is_some_and(|it| it.result == Survival::Recovers) {
                self.0.insert(workflow.clone());
            }
        }
    }
}

/// What the channels know about a workflow. It is stored.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct KnownRisk {
    result: Survival,
    was_unattended: bool,
}

/// Reports the workflows whose rehearsals end worse than usual.
pub(crate) struct RehearsalAlarm<'a> {
    pub setup: &'a Setup,
    pub results: &'a Rehearsals,
    pub unattended: &'a UnattendedWorkflows,
    pub now: Now,
}

impl<'a> RehearsalAlarm<'a> {
    /// The subject of a sentence about the clients that these workflows move.
    fn clients_of(&self, workflows: &[&str]) -> String {
        let members = workflows.iter().filter_map(|it| self.setup.fleet.get(it));
        let services = BTreeSet::from_iter(members.flat_map(|member| &member.services));
        let names = services
            .into_iter()
            .map(|id| self.setup.config.services.name(*id));

        let names = Vec::from_iter(names);
        if names.is_empty() {
            format!("The applications that {} protects", listed(workflows))
        } else {
            format!("Clients of {}", listed(&names))
        }
    }

    fn finding(
        &self,
        incidents: &Incidents,
        workflow: &'a str,
        rehearsals: &'a [Rehearsal],
    ) -> Option<Finding<(&'a str, &'a Rehearsal)>> {
        let worst = worst_result(rehearsals)?;
        let condition = Condition::Unready(workflow.to_owned());
        let known = incidents
            .revision(&condition)
            .and_then(|revision| KnownRisk::deserialize(revision).ok());

        let was_unattended =
            self.unattended.0.contains(workflow) || known.is_some_and(|it| it.was_unattended);
        let normal = if was_unattended {
            Survival::Recovers
        } else {
            Survival::Asks
        };
        if worst.result <= normal {
            return None;
        }

        // Only a worse result is worth another message.
        let risk = match known {
            Some(known) if worst.result <= known.result => known,
            _ => KnownRisk {
                result: worst.result,
                was_unattended,
            },
        };
        let delay = if worst.result == Survival::Unknown {
            UNKNOWN_FOR
        } else {
            WORSE_FOR
        };
        Some(Finding {
            revision: json!(risk),
            ..Finding::new(condition, delay, (workflow, worst))
        })
    }
}

impl<'a> Reporter for RehearsalAlarm<'a> {
    /// The workflow, and its worst result.
    type Detail = (&'a str, &'a Rehearsal);

    const SOURCE: Source = Source::Rehearsals;

    fn findings(&self, incidents: &Incidents) -> Vec<Finding<Self::Detail>> {
        self.results
            .iter()
            .filter_map(|(workflow, rehearsals)| self.finding(incidents, workflow, rehearsals))
            .collect()
    }

    fn is_undecided(&self, condition: &Condition) -> bool {
        let Condition::Unready(workflow) = condition else {
            return false;
        };

        self.results
            .get(workflow)
            .is_some_and(|rehearsals| rehearsals.iter().any(keeps_incident_open))
    }

    fn describe(&self, due: &[Finding<Self::Detail>]) -> Option<Opening> {
        let workflows: Vec<&str> = due.iter().map(|finding| finding.detail.0).collect();
        let text = IncidentText {
            causes: describe_results(due.iter().map(|finding| finding.detail)),
            choices: vec![IncidentChoice::with_command(
                "Remove that cause. To test again:",
                "pointsman workflow ready",
            )],
            ..IncidentText::new(format!(
                "{} are at risk in the next outage.",
                self.clients_of(&workflows)
            ))
        };

        Some(Opening {
            incident: format!("unready-{}", self.now.wall.as_second()),
            since: self.now.wall,
            message: Message::raised(text.to_string()),
        })
    }

    fn describe_end(&self, ended: &[Condition]) -> Message {
        let mut workflows = Vec::new();
        for condition in ended {
            if let Condition::Unready(workflow) = condition {
                workflows.push(workflow.as_str());
            }
        }

        let current_results = workflows.iter().filter_map(|&workflow| {
            let worst = Rehearsal::worst(self.results.get(workflow)?)?;
            Some((workflow, worst))
        });
        let mut lines = describe_results(current_results);
        let ended = format!(
            "The risk to the failover of {} has ended.",
            listed(&workflows)
        );
        lines.insert(0, ended);
        Message::resolved(lines.join("\n"))
    }
}

/// Results that are intended or pending do not count.
fn worst_result(rehearsals: &[Rehearsal]) -> Option<&Rehearsal> {
    let relevant = rehearsals
        .iter()
        .filter(|rehearsal| !rehearsal.by_design && !rehearsal.pending);
    Rehearsal::worst(relevant)
}

/// A risk has not ended while a result is pending, or while clients would not recover from the loss
/// of a whole region, even if that is by design.
fn keeps_incident_open(rehearsal: &Rehearsal) -> bool {
    let is_loss_of_region = rehearsal.lost.writer_of.is_none();
    rehearsal.pending || (rehearsal.result == Survival::Fails && is_loss_of_region)
}

/// One line for each of the first different results, with the workflows that have it.
fn describe_results<'a>(results: impl Iterator<Item = (&'a str, &'a Rehearsal)>) -> Vec<String> {
    let mut by_result: BTreeMap<&Rehearsal, Vec<&str>> = BTreeMap::new();
    for (workflow, rehearsal) in results {
        by_result.entry(rehearsal).or_default().push(workflow);
    }

    by_result
        .iter()
        .take(REASONS_MAX)
        .map(|(rehearsal, workflows)| format!("{}, {rehearsal}", listed(workflows)))
        .collect()
}
