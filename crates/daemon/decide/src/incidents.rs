//! Turns the conditions that other parts report into incidents at the channels.
//!
//! ```text
//!  not reported ──found──► waiting ──its delay is over──► open ──stays away──► resolved
//!        ▲                    │                         (stored)                  │
//!        └────────gone────────┴───────────────────────────────────────────────────┘
//! ```
//! A part implements [`Reporter`]: it says which conditions hold now, and writes their texts. It
//! remembers nothing about the channels. The tracker compares the report with the open conditions,
//! and returns a notice for each difference. Open conditions are stored, so a later process or
//! another leader site resolves them, and does not announce them again.

mod condition;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use serde_json::Value;

use self::condition::Owner;
pub(crate) use self::condition::{Condition, Source};
use self::stored::StoredValues;
use crate::events::notice::{Keeper, Notice, Recipients};

/// How long a site is without a leader before it sends messages in the leader's place. An election
/// takes less, and every site would otherwise announce the outage that has killed the leader.
const ALONE_AFTER: Duration = Duration::from_secs(30);

/// A part that watches the conditions of one [`Source`].
pub(crate) trait Reporter {
    /// What the part needs to describe a finding.
    type Detail;

    const SOURCE: Source;

    /// The conditions that hold now.
    fn findings(&self, incidents: &Incidents) -> Vec<Finding<Self::Detail>>;

    /// Whether it is too early to say that a condition without a finding has ended.
    fn is_undecided(&self, _condition: &Condition) -> bool {
        false
    }

    /// The message about findings that are due. There are several only if the source groups them.
    fn describe(&self, due: &[Finding<Self::Detail>]) -> Option<Opening>;

    /// The message about the conditions of one incident that have ended.
    fn describe_end(&self, ended: &[Condition]) -> Message;
}

/// A condition that holds now.
#[derive(Debug)]
pub(crate) struct Finding<D> {
    pub condition: Condition,
    /// How long it must last before the channels are notified.
    pub delay: Duration,
    /// The channels are notified again when this changes.
    pub revision: Value,
    pub detail: D,
}

impl<D> Finding<D> {
    pub fn new(condition: Condition, delay: Duration, detail: D) -> Self {
        Self {
            condition,
            delay,
            revision: Value::Null,
            detail,
        }
    }
}

/// The text of a notification.
#[derive(Debug)]
pub(crate) struct Message {
    /// The state of the incident, in one word.
    pub state: String,
    pub text: String,
}

impl Message {
    pub fn new(state: &str, text: String) -> Self {
        Self {
            state: state.to_owned(),
            text,
        }
    }

    pub fn raised(text: String) -> Self {
        Self::new("raised", text)
    }

    pub fn resolved(text: String) -> Self {
        Self::new("resolved", text)
    }
}

/// The first message of an incident, or a later one about an incident that is open.
#[derive(Debug)]
pub(crate) struct Opening {
    /// The key by which a channel matches the end of the incident with its beginning.
    pub incident: String,
    pub since: Timestamp,
    pub message: Message,
}

/// This site's place among the sites that share a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SiteRole {
    /// It is the leader, or it shares no store.
    Decides,
    Follows,
    /// It knows of no leader.
    Alone,
}

/// A condition that the channels know of.
#[derive(Clone, Debug)]
struct Open {
    /// A condition that gets worse can be part of several incidents.
    incidents: Vec<String>,
    revision: Value,
    since: Timestamp,
    keeper: Keeper,
    /// Another process has opened it, and this one has not found it yet.
    is_inherited: bool,
    absent_since: Option<Mono>,
}

/// A finding whose delay is not over.
#[derive(Clone, Copy, Debug)]
struct Waiting {
    since: Mono,
    delay: Duration,
}

/// The conditions that the channels know of, and those that they may soon hear of.
#[derive(Debug, Default)]
pub(crate) struct Incidents {
    open: BTreeMap<Condition, Open>,
    waiting: BTreeMap<Condition, Waiting>,
    /// The channels of the incidents that have not gone to the general ones.
    audiences: BTreeMap<String, BTreeSet<String>>,
    alone_since: Option<Mono>,
    reviewed_at: BTreeMap<Source, Mono>,
    stored: StoredValues,
}

impl Incidents {
    /// The revision that the channels know; `None` if the condition is not open.
    pub fn revision(&self, condition: &Condition) -> Option<&Value> {
        self.open.get(condition).map(|open| &open.revision)
    }

    pub fn is_open(&self, condition: &Condition) -> bool {
        self.open.contains_key(condition)
    }

    /// The keys of the open incidents that the leader is responsible for.
    pub fn of_leader(&self) -> impl Iterator<Item = &String> {
        let open = self.open.values().filter(|it| it.keeper == Keeper::Leader);
        open.flat_map(|it| &it.incidents)
    }

    /// Records which channels get the message that has just opened an incident. They get its end
    /// too, even if a reload removes the workflow or the subscription that has selected them.
    pub fn note_audience(&mut self, incident: &str, channels: BTreeSet<String>) {
        let audience = self.audiences.entry(incident.to_owned()).or_default();
        audience.extend(channels);
    }

    /// Compares a part's report with what the channels know, and returns the notices that are due.
    #[must_use]
    pub fn review<R: Reporter>(&mut self, reporter: &R, role: SiteRole, now: Now) -> Vec<Notice> {
        if role == SiteRole::Alone {
            self.alone_since.get_or_insert(now.mono);
        } else {
            self.alone_since = None;
        }

        let last_review = self.reviewed_at.get(&R::SOURCE);
        if last_review.is_some_and(|at| now.mono.since(*at) < R::SOURCE.review_every()) {
            return Vec::new();
        }
        self.reviewed_at.insert(R::SOURCE, now.mono);

        // Two triggers can report the same condition.
        let mut found = BTreeSet::new();
        let mut findings = reporter.findings(self);
        findings.retain(|finding| found.insert(finding.condition.clone()));

        self.waiting.retain(|condition, _| {
            condition.source() != R::SOURCE
                || found.contains(condition)
                || (R::SOURCE.waits_while_undecided() && reporter.is_undecided(condition))
        });

        let ended = self.take_ended(reporter, &found, role, now.mono);
        let mut notices = self.announce_ends(reporter, ended, now);
        for group in self.due_groups(R::SOURCE, findings, role, now.mono) {
            notices.extend(self.announce(reporter, &group, role, now.mono));
        }
        notices
    }

    /// Where this site would store a condition that it opens; `None` if that is another site's job.
    fn keeper_of(&self, condition: &Condition, role: SiteRole, now: Mono) -> Option<Keeper> {
        let is_alone = self
            .alone_since
            .is_some_and(|since| now.since(since) >= ALONE_AFTER);

        match condition.owner() {
            Owner::EachSite => Some(Keeper::Site),
            Owner::Leader | Owner::LeaderOrLoneSite if role == SiteRole::Decides => {
                Some(Keeper::Leader)
            }
            Owner::LeaderOrLoneSite if is_alone => Some(Keeper::Site),
            Owner::Leader | Owner::LeaderOrLoneSite => None,
        }
    }

    /// Removes the open conditions that have stayed away for long enough.
    fn take_ended<R: Reporter>(
        &mut self,
        reporter: &R,
        found: &BTreeSet<Condition>,
        role: SiteRole,
        now: Mono,
    ) -> Vec<(Condition, Open)> {
        let mut ended = Vec::new();
        for (condition, open) in &mut self.open {
            if condition.source() != R::SOURCE {
                continue;
            }

            let is_own = open.keeper == Keeper::Site || role == SiteRole::Decides;
            let is_found = found.contains(condition);
            if is_own && is_found {
                open.is_inherited = false;
            }
            if !is_own || is_found || reporter.is_undecided(condition) {
                open.absent_since = None;
                continue;
            }

            let absent_since = *open.absent_since.get_or_insert(now);
            if now.since(absent_since) >= R::SOURCE.resolves_after(open.is_inherited) {
                ended.push((condition.clone(), open.clone()));
            }
        }

        for (condition, open) in &ended {
            self.open.remove(condition);
            self.waiting.remove(condition);
            self.stored.note_change(open.keeper);
        }
        ended
    }

    /// One notice for each incident of the ended conditions. An incident is resolved once it has no
    /// condition left.
    fn announce_ends<R: Reporter>(
        &mut self,
        reporter: &R,
        ended: Vec<(Condition, Open)>,
        now: Now,
    ) -> Vec<Notice> {
        if ended.is_empty() {
            return Vec::new();
        }

        let mut by_incident: BTreeMap<String, (Keeper, Vec<Condition>)> = BTreeMap::new();
        for (condition, open) in ended {
            for incident in open.incidents {
                let entry = by_incident.entry(incident);
                let (_, conditions) = entry.or_insert((open.keeper, Vec::new()));
                conditions.push(condition.clone());
            }
        }

        let still_open: BTreeSet<&String> =
            self.open.values().flat_map(|it| &it.incidents).collect();
        let mut notices = Vec::new();
        for (incident, (keeper, conditions)) in by_incident {
            let is_resolved = !still_open.contains(&incident);
            if !is_resolved && !R::SOURCE.announces_improvements() {
                continue;
            }

            let message = reporter.describe_end(&conditions);
            let state = if is_resolved {
                message.state
            } else {
                format!("improved-{}", now.wall.as_second())
            };
            let recipients = match self.audiences.get(&incident) {
                Some(channels) => Recipients::Named(channels.clone()),
                None => conditions[0].recipients(),
            };
            if is_resolved {
                self.audiences.remove(&incident);
            }

            notices.push(Notice {
                recipients,
                keeper,
                ..Notice::new(&incident, &state, &message.text, is_resolved)
            });
        }
        notices
    }

    /// The findings that this site must announce now. Each group gets one message.
    fn due_groups<D>(
        &mut self,
        source: Source,
        findings: Vec<Finding<D>>,
        role: SiteRole,
        now: Mono,
    ) -> Vec<Vec<Finding<D>>> {
        // Every site keeps the times, so that a new leader need not wait again.
        let mut news = Vec::new();
        for finding in findings {
            let left = self.delay_left(&finding, now);
            if let Some(left) = left
                && self.keeper_of(&finding.condition, role, now).is_some()
            {
                news.push((finding, left));
            }
        }

        let Some(window) = source.group_window() else {
            let due = news.into_iter().filter(|(_, left)| left.is_zero());
            return due.map(|(finding, _)| vec![finding]).collect();
        };
        if !news.iter().any(|(_, left)| left.is_zero()) {
            return Vec::new();
        }

        let together = news.into_iter().filter(|(_, left)| *left <= window);
        vec![together.map(|(finding, _)| finding).collect()]
    }

    /// How long a finding must still last before it is due; `None` if the channels know of it.
    fn delay_left<D>(&mut self, finding: &Finding<D>, now: Mono) -> Option<Duration> {
        if self.revision(&finding.condition) == Some(&finding.revision) {
            self.waiting.remove(&finding.condition);
            return None;
        }

        let begins = Waiting {
            since: now,
            delay: finding.delay,
        };
        let waiting = self
            .waiting
            .entry(finding.condition.clone())
            .or_insert(begins);
        if waiting.delay != finding.delay {
            *waiting = begins;
        }

        Some((waiting.since + waiting.delay).since(now))
    }

    /// Opens the conditions of a group, and returns their notice.
    fn announce<R: Reporter>(
        &mut self,
        reporter: &R,
        group: &[Finding<R::Detail>],
        role: SiteRole,
        now: Mono,
    ) -> Option<Notice> {
        let first = &group.first()?.condition;
        let keeper = self.keeper_of(first, role, now)?;
        let mut opening = reporter.describe(group)?;
        if R::SOURCE.group_window().is_some() {
            opening.incident = self.unused_key(&opening.incident);
        }

        for finding in group {
            let mut incidents = Vec::new();
            if let Some(earlier) = self.open.remove(&finding.condition) {
                self.stored.note_change(earlier.keeper);
                incidents = earlier.incidents;
            }
            if !incidents.contains(&opening.incident) {
                incidents.push(opening.incident.clone());
            }

            let open = Open {
                incidents,
                revision: finding.revision.clone(),
                since: opening.since,
                keeper,
                is_inherited: false,
                absent_since: None,
            };
            self.waiting.remove(&finding.condition);
            self.open.insert(finding.condition.clone(), open);
        }
        self.stored.note_change(keeper);

        let Message { state, text } = &opening.message;
        Some(Notice {
            recipients: first.recipients(),
            keeper,
            lasts: true,
            ..Notice::new(&opening.incident, state, text, false)
        })
    }

    /// A group's incident is named after one member, and can outlast it. If that member fails
    /// again, a pager would add the message to the acknowledged incident, and wake nobody.
    fn unused_key(&self, wanted: &str) -> String {
        let is_used = |key: &String| self.open.values().any(|it| it.incidents.contains(key));

        let mut key = wanted.to_owned();
        let mut number = 1;
        while is_used(&key) {
            number += 1;
            key = format!("{wanted}-{number}");
        }
        key
    }
}
