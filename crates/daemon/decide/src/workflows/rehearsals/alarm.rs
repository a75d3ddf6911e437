//! Notifies the channels when rehearsals show that the next outage would go worse than usual, and
//! when that risk has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_routing::Setup;
use pointsman_workflow::{Rehearsal, Rehearsals, Survival};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::events::notice::Notice;
use crate::storage::Storage;

/// The state key of [`RehearsalAlarm::notified`].
const KEY: &str = "unready";
/// Longer than a restart of a server, or a rejoin after a planned move.
const WORSE_FOR: Duration = Duration::from_secs(180);
/// An unknown result is less urgent, because the failover may well work.
const UNKNOWN_FOR: Duration = Duration::from_secs(900);
/// Longer than the time between two tests, so that one good test does not end an incident.
const BETTER_FOR: Duration = Duration::from_secs(70);
const REVIEW_EVERY: Duration = Duration::from_secs(10);
/// Maximum number of different reasons in one message.
const REASONS_MAX: usize = 5;

/// What the channels know about each workflow, and since when its result has differed from that.
#[derive(Debug, Default)]
pub(crate) struct RehearsalAlarm {
    /// The workflows that the channels know to be at risk. This is stored, so that a restart or
    /// another leader neither repeats a message nor forgets the recovery.
    notified: BTreeMap<String, Notified>,
    /// The workflows that have been seen to recover unattended. For the others a question is
    /// normal.
    unattended: BTreeSet<String>,
    /// The workflows whose result differs from what the channels know.
    pending: BTreeMap<String, PendingChange>,
    next_review: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Notified {
    result: Survival,
    was_unattended: bool,
    /// Workflows that become worse together share an incident.
    incidents: Vec<String>,
}

#[derive(Debug)]
struct PendingChange {
    kind: ChangeKind,
    since: Mono,
}

/// How a result differs from what the channels know.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChangeKind {
    Worse,
    Unknown,
    Better,
}

impl ChangeKind {
    /// How long the change must last before the channels are notified.
    fn delay(self) -> Duration {
        match self {
            Self::Worse => WORSE_FOR,
            Self::Unknown => UNKNOWN_FOR,
            Self::Better => BETTER_FOR,
        }
    }
}

/// The changes that have lasted long enough to be reported.
#[derive(Default)]
struct LastingChanges<'a> {
    /// Workflows with their worst result.
    worse: Vec<(&'a str, &'a Rehearsal)>,
    /// Workflows that are normal again, or are no longer rehearsed.
    better: Vec<String>,
}

impl RehearsalAlarm {
    pub(crate) fn new(state: &BTreeMap<String, Value>) -> Self {
        let mut alarm = Self::default();
        alarm.reread(state);
        alarm
    }

    /// Continues from the messages of the last leader.
    pub(crate) fn reread(&mut self, state: &BTreeMap<String, Value>) {
        self.notified = state
            .get(KEY)
            .and_then(|value| BTreeMap::deserialize(value).ok())
            .unwrap_or_default();

        for (workflow, notified) in &self.notified {
            if notified.was_unattended {
                self.unattended.insert(workflow.clone());
            }
        }
    }

    /// Compares the results with what the channels know, and returns the notices that are due.
    /// Every site keeps the times, but only the leader site notifies.
    #[must_use]
    pub(crate) fn review(
        &mut self,
        results: &Rehearsals,
        setup: &Setup,
        storage: &mut Storage,
        now: Now,
    ) -> Vec<Notice> {
        if now.mono < self.next_review || setup.config.channels.is_empty() {
            return Vec::new();
        }
        self.next_review = now.mono + REVIEW_EVERY;

        let LastingChanges { worse, better } = self.lasting_changes(results, now.mono);
        if !storage.decides() || (worse.is_empty() && better.is_empty()) {
            return Vec::new();
        }

        let mut notices = self.end_risks(&better, results, now);
        if !worse.is_empty() {
            notices.push(self.raise_risks(&worse, now));
        }

        let stored = (!self.notified.is_empty()).then_some(&self.notified);
        storage.remember(KEY, stored);
        notices
    }

    /// Removes workflows from their incidents, and returns one notice for each of these incidents.
    /// An incident is resolved once it has no workflow left.
    fn end_risks(&mut self, better: &[String], results: &Rehearsals, now: Now) -> Vec<Notice> {
        let mut by_incident: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for workflow in better {
            let Some(notified) = self.notified.remove(workflow) else {
                continue;
            };
            for incident in notified.incidents {
                by_incident.entry(incident).or_default().push(workflow);
            }
        }

        let mut notices = Vec::new();
        for (incident, workflows) in by_incident {
            let is_resolved = !self
                .notified
                .values()
                .any(|notified| notified.incidents.contains(&incident));
            let state = if is_resolved {
                "resolved".to_owned()
            } else {
                format!("improved-{}", now.wall.as_second())
            };

            let current_results = workflows.iter().filter_map(|&workflow| {
                let worst = Rehearsal::worst(results.get(workflow)?)?;
                Some((workflow, worst))
            });
            let message = format!(
                "The risk to the failover of {} has ended.{}",
                listed(&workflows),
                describe_results(current_results)
            );
            notices.push(Notice::new(&incident, &state, &message, is_resolved).stored());
        }

        notices
    }

    /// Opens one incident for workflows that have become worse together.
    fn raise_risks(&mut self, worse: &[(&str, &Rehearsal)], now: Now) -> Notice {
        let incident = format!("unready-{}", now.wall.as_second());
        for &(workflow, rehearsal) in worse {
            let earlier = self.notified.remove(workflow);
            let mut incidents = earlier.map(|earlier| earlier.incidents).unwrap_or_default();
            incidents.push(incident.clone());

            let notified = Notified {
                result: rehearsal.result,
                was_unattended: self.unattended.contains(workflow),
                incidents,
            };
            self.notified.insert(workflow.to_owned(), notified);
        }

        let workflows: Vec<&str> = worse.iter().map(|&(workflow, _)| workflow).collect();
        let message = format!(
            "Clients of {} are at risk in the next outage.{}\n\
             For details: pointsman workflow ready",
            listed(&workflows),
            describe_results(worse.iter().copied())
        );
        Notice::new(&incident, "raised", &message, false).stored()
    }

    /// Updates since when each result has differed from what the channels know, and returns the
    /// changes that have lasted long enough.
    fn lasting_changes<'a>(&mut self, results: &'a Rehearsals, now: Mono) -> LastingChanges<'a> {
        let mut lasting = LastingChanges::default();
        for workflow in self.notified.keys() {
            if !results.contains_key(workflow) {
                lasting.better.push(workflow.clone());
            }
        }
        self.unattended
            .retain(|workflow| results.contains_key(workflow));

        let previously_pending = std::mem::take(&mut self.pending);
        for (workflow, rehearsals) in results {
            let abnormal = self.abnormal_result(workflow, rehearsals);
            let Some(kind) = self.change_of(workflow, abnormal, rehearsals) else {
                continue;
            };

            let since = match previously_pending.get(workflow) {
                Some(previous) if previous.kind == kind => previous.since,
                _ => now,
            };
            self.pending
                .insert(workflow.clone(), PendingChange { kind, since });
            if now.since(since) < kind.delay() {
                continue;
            }

            match abnormal {
                Some(rehearsal) => lasting.worse.push((workflow, rehearsal)),
                None => lasting.better.push(workflow.clone()),
            }
        }

        lasting
    }

    /// The worst result of a workflow, if it is worse than normal for that workflow. Results that
    /// are intended or pending do not count. Also records a workflow that recovers unattended.
    fn abnormal_result<'a>(
        &mut self,
        workflow: &str,
        rehearsals: &'a [Rehearsal],
    ) -> Option<&'a Rehearsal> {
        let relevant = rehearsals
            .iter()
            .filter(|rehearsal| !rehearsal.by_design && !rehearsal.pending);
        let worst = Rehearsal::worst(relevant)?;
        if worst.result == Survival::Recovers && !self.unattended.contains(workflow) {
            self.unattended.insert(workflow.to_owned());
        }

        let normal = if self.unattended.contains(workflow) {
            Survival::Recovers
        } else {
            Survival::Asks
        };
        (worst.result > normal).then_some(worst)
    }

    /// How a workflow's result differs from what the channels know; `None` if there is nothing to
    /// report.
    fn change_of(
        &self,
        workflow: &str,
        abnormal: Option<&Rehearsal>,
        rehearsals: &[Rehearsal],
    ) -> Option<ChangeKind> {
        let notified = self.notified.get(workflow);
        let Some(abnormal) = abnormal else {
            let has_ended = notified.is_some() && !rehearsals.iter().any(keeps_incident_open);
            return has_ended.then_some(ChangeKind::Better);
        };

        if notified.is_some_and(|notified| abnormal.result <= notified.result) {
            None
        } else if abnormal.result == Survival::Unknown {
            Some(ChangeKind::Unknown)
        } else {
            Some(ChangeKind::Worse)
        }
    }
}

/// A risk has not ended while a result is pending, or while clients would not recover from the loss
/// of a whole region, even if that is by design.
fn keeps_incident_open(rehearsal: &Rehearsal) -> bool {
    let is_loss_of_region = rehearsal.lost.writer_of.is_none();
    rehearsal.pending || (rehearsal.result == Survival::Fails && is_loss_of_region)
}

/// One line for each of the first different results, with the workflows that have it.
fn describe_results<'a>(results: impl Iterator<Item = (&'a str, &'a Rehearsal)>) -> String {
    let mut by_result: BTreeMap<&Rehearsal, Vec<&str>> = BTreeMap::new();
    for (workflow, rehearsal) in results {
        by_result.entry(rehearsal).or_default().push(workflow);
    }

    by_result
        .iter()
        .take(REASONS_MAX)
        .map(|(rehearsal, workflows)| format!("\n{}, {rehearsal}", listed(workflows)))
        .collect()
}
