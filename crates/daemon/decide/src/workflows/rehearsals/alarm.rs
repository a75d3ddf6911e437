//! Decides when the channels hear that the next outage would go worse, and that it no longer would.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_routing::Setup;
use pointsman_workflow::{Rehearsal, Rehearsals, Survival};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::events::notice::Notice;
use crate::storage::Storage;

const KEY: &str = "unready";
/// Longer than a restart of a server, or a rejoin after a planned move.
const WORSE_FOR: Duration = Duration::from_secs(180);
/// An unknown result is less urgent, because the failover may well work.
const UNKNOWN_FOR: Duration = Duration::from_secs(900);
/// Longer than the time between two tests, so that one good test does not end an incident.
const BETTER_FOR: Duration = Duration::from_secs(70);
const REVIEW_EVERY: Duration = Duration::from_secs(10);
/// Most different reasons in one message.
const REASONS_MAX: usize = 5;

/// What the channels know about each workflow, and since when its result has differed from that.
#[derive(Debug, Default)]
pub(crate) struct RehearsalAlarm {
    /// Stored, so that a restart or another leader neither repeats a message nor forgets the
    /// recovery.
    notified: BTreeMap<String, Notified>,
    /// The workflows that have been seen to recover unattended. For the others a question is
    /// normal.
    unattended: BTreeSet<String>,
    /// For each result that the channels do not know: how long it must last, and when it began.
    changed: BTreeMap<String, (Duration, Mono)>,
    next_review: Mono,
}

#[derive(Debug, Serialize, Deserialize)]
struct Notified {
    result: Survival,
    was_unattended: bool,
    /// Workflows that become worse together share an incident.
    incidents: Vec<String>,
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
            .and_then(|it| BTreeMap::deserialize(it).ok())
            .unwrap_or_default();
        self.unattended.extend(
            self.notified
                .iter()
                .filter(|(_, it)| it.was_unattended)
                .map(|(name, _)| name.clone()),
        );
    }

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
        let (worse, better) = self.lasting_changes(results, now.mono);
        if !storage.decides() || (worse.is_empty() && better.is_empty()) {
            return Vec::new();
        }

        let mut notices = Vec::new();
        let mut ended: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for workflow in &better {
            let incidents = self
                .notified
                .remove(workflow)
                .into_iter()
                .flat_map(|it| it.incidents);
            incidents.for_each(|incident| ended.entry(incident).or_default().push(workflow));
        }

        for (incident, workflows) in ended {
            let is_settled = !self
                .notified
                .values()
                .any(|it| it.incidents.contains(&incident));
            let present = workflows
                .iter()
                .filter_map(|name| Some((*name, Rehearsal::worst(results.get(*name)?)?)));
            let message = format!(
                "The risk to the failover of {} has ended.{}",
                listed(&workflows),
                reasons(present)
            );
            let state = if is_settled {
                "resolved".to_owned()
            } else {
                format!("improved-{}", now.wall.as_second())
            };
            notices.push(Notice::new(&incident, &state, &message, is_settled).stored());
        }

        let incident = format!("unready-{}", now.wall.as_second());
        for (workflow, rehearsal) in &worse {
            let mut incidents = self
                .notified
                .remove(*workflow)
                .map(|it| it.incidents)
                .unwrap_or_default();
            incidents.push(incident.clone());
            let was_unattended = self.unattended.contains(*workflow);
            self.notified.insert(
                (*workflow).to_owned(),
                Notified {
                    result: rehearsal.result,
                    was_unattended,
                    incidents,
                },
            );
        }

        if !worse.is_empty() {
            let message = format!(
                "Clients of {} are at risk in the next outage.{}\n\
                 For details: pointsman workflow ready",
                listed(&Vec::from_iter(worse.iter().map(|(workflow, _)| workflow))),
                reasons(worse.into_iter())
            );
            notices.push(Notice::new(&incident, "raised", &message, false).stored());
        }

        storage.remember(KEY, Some(&self.notified).filter(|it| !it.is_empty()));
        notices
    }

    /// The workflows that have been worse for long enough, and those that have been normal for long
    /// enough.
    fn lasting_changes<'a>(
        &mut self,
        results: &'a Rehearsals,
        now: Mono,
    ) -> (Vec<(&'a str, &'a Rehearsal)>, Vec<String>) {
        let mut better = Vec::from_iter(
            self.notified
                .keys()
                .filter(|name| !results.contains_key(*name))
                .cloned(),
        );
        let mut worse = Vec::new();
        let earlier = std::mem::take(&mut self.changed);
        self.unattended.retain(|name| results.contains_key(name));
        for (workflow, all) in results {
            let worst = Rehearsal::worst(all.iter().filter(|it| !it.by_design && !it.pending));
            if worst.is_some_and(|it| it.result == Survival::Recovers)
                && !self.unattended.contains(workflow)
            {
                self.unattended.insert(workflow.clone());
            }

            let normal = if self.unattended.contains(workflow) {
                Survival::Recovers
            } else {
                Survival::Asks
            };
            let bad = worst.filter(|it| it.result > normal);
            let wait = match (bad, self.notified.get(workflow)) {
                (None, None) => continue,
                (None, Some(_))
                    if all.iter().any(|it| {
                        it.pending || (it.result == Survival::Fails && it.lost.writer_of.is_none())
                    }) =>
                {
                    continue;
                }
                (Some(bad), Some(notified)) if bad.result <= notified.result => continue,
                (Some(bad), _) if bad.result == Survival::Unknown => UNKNOWN_FOR,
                (Some(_), _) => WORSE_FOR,
                (None, Some(_)) => BETTER_FOR,
            };

            let since = earlier
                .get(workflow)
                .filter(|(before, _)| *before == wait)
                .map_or(now, |(_, since)| *since);
            self.changed.insert(workflow.clone(), (wait, since));
            match bad {
                _ if now.since(since) < wait => {}
                Some(bad) => worse.push((workflow.as_str(), bad)),
                None => better.push(workflow.clone()),
            }
        }

        (worse, better)
    }
}

/// One line for each of the first different results.
fn reasons<'a>(results: impl Iterator<Item = (&'a str, &'a Rehearsal)>) -> String {
    let mut alike: BTreeMap<&Rehearsal, Vec<&str>> = BTreeMap::new();
    results.for_each(|(workflow, rehearsal)| alike.entry(rehearsal).or_default().push(workflow));
    alike
        .iter()
        .take(REASONS_MAX)
        .map(|(rehearsal, workflows)| format!("\n{}, {rehearsal}", listed(workflows)))
        .collect()
}
