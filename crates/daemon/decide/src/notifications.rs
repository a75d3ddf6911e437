//! Sends messages to the notification channels when an operator must decide something, each
//! question once even across restarts, and a message when the execution is over.
//!
//! ```text
//!  a stage begins to wait ─► pending ─► sent ──accepted──► stored: never sent again
//!                              ▲        │
//!                              └─ later ┘ not accepted ──after a day──► given up, and reported
//! ```
//! Each channel is served on its own, so that one that hangs delays no other.

mod announcements;
mod audience;
pub(crate) mod certificates;
mod channels;
mod deliver;
pub(crate) mod disarmed;
mod execution_texts;
pub(crate) mod failovers;
pub(crate) mod outages;
mod outcomes;
pub(crate) mod partial_faults;
mod questions;
mod queue;
pub(crate) mod site_blockers;
pub(crate) mod store_recovery;
pub(crate) mod store_space;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_config::Config;
use pointsman_workflow::{ExecutionId, NotifySeverity, RetryJitter, RetryPolicy};
use serde::Deserialize;
use serde_json::Value;

use self::announcements::Announcement;
pub(crate) use self::audience::channels_for;
use self::channels::ChannelHealth;
pub use self::channels::ChannelTest;
pub(crate) use self::deliver::{failover_conditions, failover_incident, failure_incident};
use crate::events::Event;
use crate::view::SiteFault;
use crate::view::reported::ReportedFacts;

/// Prefix of the state keys that hold which messages were sent; the execution follows.
const KEY: &str = "told/";
/// Subject of the last message about an execution: it is over.
const OVER: &str = "over";
/// Separates the stage from the identity of a question in its subject.
const QUESTION: &str = "/asked-";
/// Subject of an execution's trace, which goes to no channel but to the collector of traces.
const TRACE: &str = "trace";
/// The collector's place among the names of channels, none of which is empty.
const COLLECTOR: &str = "";
/// The longest that a channel may take to accept a message.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The waits between the attempts of a message. `max_attempts` limits only traces.
const RETRY: RetryPolicy = RetryPolicy {
    max_attempts: 20,
    initial_interval: Duration::from_secs(1),
    multiplier: 2.0,
    max_interval: Duration::from_secs(60),
    jitter: RetryJitter::None,
};

/// The messages sent about one execution: for each subject, the channels that have accepted it.
type SentNotice = BTreeMap<String, BTreeSet<String>>;
/// One message: the execution, the subject, and the channel.
type Which = (String, String, String);

/// The notifications that were delivered, and those that are still pending.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    delivered: BTreeMap<String, SentNotice>,
    pending: BTreeMap<Which, Pending>,
    /// The messages about executions that this process has given up. Another process tries them
    /// once more, because nothing is stored about them.
    given_up: BTreeSet<Which>,
    /// The events about given-up messages that the daemon has not taken yet.
    events: Vec<Event>,
    /// Messages that are not about an execution, such as a blocked trigger, by their incident.
    messages: BTreeMap<String, Announcement>,
    /// Those of them that the leader has stored.
    announced: BTreeSet<String>,
    /// Those of them that this site has stored for itself.
    announced_by_site: BTreeSet<String>,
    /// Those of them that were posted since the daemon has last supplied the time.
    undated: BTreeSet<String>,
    /// Executions or messages have changed since the pending notifications were last computed.
    pub(super) stale: bool,
    pub(super) channels: ChannelHealth,
    /// By channel.
    paces: BTreeMap<String, queue::Pace>,
}

/// What a message says, whichever channel gets it.
#[derive(Clone, Debug, Default)]
struct Content {
    text: String,
    /// The incident is resolved.
    settled: bool,
    severity: Option<NotifySeverity>,
    /// When the reported event has happened. `None` for a question or a condition that lasts,
    /// which is tried for as long as it is open.
    happened: Option<Timestamp>,
    /// See [`NotifyOp::occurrence`](pointsman_workflow::NotifyOp::occurrence).
    occurrence: Option<String>,
}

/// A message that a channel has not accepted yet.
#[derive(Debug, Default)]
struct Pending {
    content: Content,
    attempts: u32,
    /// When the last attempt began.
    tried_at: Option<Mono>,
    until: Mono,
    under_way: bool,
    /// For a success that people need not read in full: its move, by which it is merged with
    /// others.
    routine: Option<String>,
    /// See [`NotifyOp::opens`](pointsman_workflow::NotifyOp::opens).
    opens: Option<String>,
    /// The executions whose successes were merged into this attempt.
    merged: Vec<String>,
}

impl Notices {
    /// Starts from the messages that an earlier process has sent.
    pub(super) fn new(state: &BTreeMap<String, Value>) -> Self {
        let notified = state.iter().filter_map(|(key, value)| {
            Some((
                key.strip_prefix(KEY)?.to_owned(),
                SentNotice::deserialize(value).ok()?,
            ))
        });
        let mut notices = Self {
            delivered: notified.collect(),
            stale: true,
            ..Self::default()
        };

        notices.read_announcements(state);
        notices
    }

    /// Continues from the last leader's messages. Those that only this site knows of are kept.
    pub(super) fn reread(&mut self, state: &BTreeMap<String, Value>) {
        let before = std::mem::replace(self, Self::new(state));

        for (incident, message) in before.messages {
            if before.announced.contains(&incident) {
                continue;
            }

            if before.undated.contains(&incident) {
                self.undated.insert(incident.clone());
                self.messages.insert(incident, message);
            } else {
                self.keep_newer(incident, message);
            }
        }

        self.pending = before.pending;
        self.pending.retain(|(about, ..), _| {
            self.messages.contains_key(about) && !self.announced.contains(about)
        });
        self.announced_by_site = before.announced_by_site;
        self.channels = before.channels;
        self.events = before.events;
        self.paces = before.paces;
    }

    /// The events about the messages that were given up since the last call.
    pub(super) fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    /// Whether a message about an execution was sent, or is being sent.
    pub(super) fn has_asked(&self, execution: &ExecutionId) -> bool {
        self.delivered.contains_key(&execution.0) || self.pending_of(&execution.0).next().is_some()
    }

    fn pending_of<'a>(
        &'a self,
        execution: &'a str,
    ) -> impl Iterator<Item = (&'a Which, &'a Pending)> {
        self.pending
            .range((execution.to_owned(), String::new(), String::new())..)
            .take_while(move |((of, ..), _)| of == execution)
    }

    /// This site's failing channels, and the faults of the other sites.
    pub(super) fn site_faults(&self, config: &Config, reported: &ReportedFacts) -> Vec<SiteFault> {
        let others = reported.rehearsed.iter().flat_map(|it| &it.faults).cloned();
        self.channels
            .faults(config)
            .into_iter()
            .chain(others)
            .collect()
    }

    /// Queues a message for a channel, unless that channel is done with it.
    fn want(&mut self, which: Which, content: &Content, now: Mono) {
        if self.is_done(&which) {
            return;
        }

        let fresh = || Pending {
            until: now,
            ..Pending::default()
        };
        let pending = self.pending.entry(which).or_insert_with(fresh);

        // A message that replaces one with the same subject does not inherit its failures.
        if pending.content.occurrence != content.occurrence {
            *pending = Pending {
                under_way: pending.under_way,
                ..fresh()
            };
        }
        pending.content.clone_from(content);
    }

    /// Whether a message about an execution was accepted or given up.
    fn is_done(&self, which @ (execution, about, channel): &Which) -> bool {
        let accepted = self.delivered.get(execution).and_then(|it| it.get(about));
        accepted.is_some_and(|channels| channels.contains(channel)) || self.given_up.contains(which)
    }
}
