//! Turns the conditions that other parts report into incidents at the channels.
//!
//! ```text
//!  not reported ──found──► waiting ──its delay is over──► open ──stays away──► resolved
//!        ▲                    │                         (stored)                  │
//!        └────────gone────────┴───────────────────────────────────────────────────┘
//! ```
//! A part implements [`Reporter`]: it says which conditions hold now. It writes no text, and
//! remembers nothing about the channels. The tracker compares the report with the open conditions,
//! and `announce` turns the differences into notices with the texts that `status` shows. Open
//! conditions are stored, so a later process or another leader site resolves them, and does not
//! announce them again.

mod announce;
mod resolve;
mod source;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_incident::condition::Condition;
use pointsman_incident::{IncidentText, IncidentTopic, TracedIncident};
use serde_json::Value;

pub(crate) use self::announce::FailoverStory;
use self::source::{Owner, owner_of};
pub(crate) use self::source::{Source, key_of_alert, key_of_blocker, recipients_of};
use self::stored::StoredValues;
use crate::events::notice::{Keeper, Notice};

/// How long a site is without a leader before it sends messages in the leader's place. An election
/// takes less, and every site would otherwise announce the outage that has killed the leader.
const ALONE_AFTER: Duration = Duration::from_secs(30);

type Channels = BTreeSet<String>;

/// A part that watches the conditions of one [`Source`].
pub(crate) trait Reporter {
    const SOURCE: Source;

    /// The conditions that hold now.
    fn conditions(&self, incidents: &Incidents) -> Vec<Present>;

    /// Whether it is too early to say that a condition which was not reported has ended.
    fn is_undecided(&self, _condition: &Condition) -> bool {
        false
    }
}

/// Supplies the texts and the channels. It is asked only when a message is due.
pub(crate) trait Narrator {
    /// The channels that must hear of a condition; `None` for the general ones.
    fn channels(&self, condition: &Condition) -> Option<Channels>;

    fn general_channels(&self) -> &Channels;

    /// Whether a channel hears only of the workflows that name it, and of its own team.
    fn is_team_channel(&self, channel: &str) -> bool;

    /// The incidents that `status` shows, or the part of them that concerns a team's channel.
    fn incidents(&self, team_channel: Option<&str>) -> Vec<TracedIncident>;

    /// The message about an incident.
    fn page(&self, text: &IncidentText) -> String;

    /// The message about conditions of one incident that have ended.
    fn ending(&self, ended: &[Condition]) -> Option<Ending>;
}

/// A condition that holds now.
#[derive(Debug)]
pub(crate) struct Present {
    pub condition: Condition,
    /// The key of its incident at the channels, unless it joins an open one. A channel matches the
    /// end of an incident with its beginning by that key.
    pub key: String,
    /// How long it must last before the channels are notified.
    pub delay: Duration,
    /// The state of the incident, in one word.
    pub state: String,
    /// The channels are notified again when this changes.
    pub revision: Value,
    /// When it began, if the reporter knows.
    pub since: Option<Timestamp>,
}

impl Present {
    pub fn new(condition: Condition, key: String, delay: Duration) -> Self {
        Self {
            condition,
            key,
            delay,
            state: "raised".to_owned(),
            revision: Value::Null,
            since: None,
        }
    }

    pub fn in_state(self, state: &str) -> Self {
        Self {
            state: state.to_owned(),
            ..self
        }
    }
}

/// The message about the end of an incident.
#[derive(Debug)]
pub(crate) struct Ending {
    /// The state of the incident, in one word.
    pub state: String,
    pub text: String,
}

/// What the reviews of one moment have found. The conditions of one fault come from several
/// sources, and get one message.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    due: Vec<(Present, Keeper)>,
    ended: Vec<(Condition, Open)>,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.due.is_empty() && self.ended.is_empty()
    }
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

/// What the messages of an incident have said. Only a few topics are stored, so a later process may
/// send one update that has no news.
#[derive(Debug, Default)]
struct Sent {
    topics: BTreeSet<IncidentTopic>,
    /// The outages that they have covered; `None` if another process has sent them.
    outages: Option<BTreeSet<Condition>>,
    /// When a message last said that clients fail.
    outage_at: Option<Mono>,
}

/// A condition whose delay is not over.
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
    audiences: BTreeMap<String, Channels>,
    sent: BTreeMap<String, Sent>,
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

    /// Compares a part's report with what the channels know, and adds the differences to `changes`.
    pub fn review<R: Reporter>(
        &mut self,
        reporter: &R,
        role: SiteRole,
        now: Now,
        changes: &mut Changes,
    ) {
        if role == SiteRole::Alone {
            self.alone_since.get_or_insert(now.mono);
        } else {
            self.alone_since = None;
        }

        let last_review = self.reviewed_at.get(&R::SOURCE);
        if last_review.is_some_and(|at| now.mono.since(*at) < R::SOURCE.review_every()) {
            return;
        }
        self.reviewed_at.insert(R::SOURCE, now.mono);

        // Two triggers can report the same condition.
        let mut found = BTreeSet::new();
        let mut present = reporter.conditions(self);
        present.retain(|it| found.insert(it.condition.clone()));

        self.waiting.retain(|condition, _| {
            Source::of(condition) != R::SOURCE
                || found.contains(condition)
                || (R::SOURCE.waits_while_undecided() && reporter.is_undecided(condition))
        });

        changes
            .ended
            .extend(self.take_ended(reporter, &found, role, now.mono));
        changes
            .due
            .extend(self.take_due(R::SOURCE, present, role, now.mono));
    }

    /// The notices about the changes that the reviews have found.
    #[must_use]
    pub fn notices(
        &mut self,
        changes: Changes,
        narrator: &dyn Narrator,
        role: SiteRole,
        now: Now,
    ) -> Vec<Notice> {
        let mut notices = self.resolve(changes.ended, narrator, now);
        notices.extend(self.announce(&changes.due, narrator, role, now));

        // A follower's copy of an incident can go without an end.
        let keys = BTreeSet::from_iter(self.open.values().flat_map(|it| &it.incidents));
        self.sent.retain(|key, _| keys.contains(key));
        notices
    }

    /// The channels that have got an incident of which this is one condition.
    fn audience(&self, key: &str, condition: &Condition, narrator: &dyn Narrator) -> Channels {
        let recorded = self.audiences.get(key).cloned();
        let channels = recorded.or_else(|| narrator.channels(condition));
        channels.unwrap_or_else(|| narrator.general_channels().clone())
    }

    /// Where this site would store a condition that it opens; `None` if that is another site's job.
    fn keeper_of(&self, condition: &Condition, role: SiteRole, now: Mono) -> Option<Keeper> {
        let is_alone = self
            .alone_since
            .is_some_and(|since| now.since(since) >= ALONE_AFTER);

        match owner_of(condition) {
            Owner::EachSite => Some(Keeper::Site),
            _ if role == SiteRole::Decides => Some(Keeper::Leader),
            Owner::LeaderOrLoneSite if is_alone => Some(Keeper::Site),
            Owner::LeaderOrAnySite if role == SiteRole::Alone => Some(Keeper::Site),
            Owner::Leader | Owner::LeaderOrLoneSite | Owner::LeaderOrAnySite => None,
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
            if Source::of(condition) != R::SOURCE {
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

    /// The conditions that this site must announce now.
    fn take_due(
        &mut self,
        source: Source,
        present: Vec<Present>,
        role: SiteRole,
        now: Mono,
    ) -> Vec<(Present, Keeper)> {
        // Every site keeps the times, so that a new leader need not wait again.
        let mut news = Vec::new();
        for present in present {
            if let Some(left) = self.delay_left(&present, now)
                && let Some(keeper) = self.keeper_of(&present.condition, role, now)
            {
                news.push((present, keeper, left));
            }
        }
        if !news.iter().any(|(.., left)| left.is_zero()) {
            return Vec::new();
        }

        let together = news
            .into_iter()
            .filter(|(.., left)| *left <= source.group_window());
        together
            .map(|(present, keeper, _)| (present, keeper))
            .collect()
    }

    /// How long a condition must still last before it is due; `None` if the channels know of it.
    fn delay_left(&mut self, present: &Present, now: Mono) -> Option<Duration> {
        if self.revision(&present.condition) == Some(&present.revision) {
            self.waiting.remove(&present.condition);
            return None;
        }

        let begins = Waiting {
            since: now,
            delay: present.delay,
        };
        let waiting = self
            .waiting
            .entry(present.condition.clone())
            .or_insert(begins);
        if waiting.delay != present.delay {
            *waiting = begins;
        }

        Some((waiting.since + waiting.delay).since(now))
    }
}
