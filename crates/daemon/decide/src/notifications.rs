//! Sends messages to the notification channels when an operator must decide something, each
//! question once even across restarts, and a message when the execution is over.
//!
//! ```text
//!  a stage begins to wait ─► pending ─► sent ──accepted──► stored: never sent again
//!                              ▲        │
//!                              └─ later ┘ not accepted
//! ```
//! Each channel is served on its own, so that one that hangs delays no other.

mod audience;
mod channels;
mod deliver;
mod queue;
pub(crate) mod site_blockers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Config;
use pointsman_routing::Setup;
use pointsman_workflow::{ExecutionId, RetryJitter, RetryPolicy};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::channels::ChannelHealth;
pub use self::channels::ChannelTest;
use crate::events::notice::Notice;
use crate::storage::Storage;
use crate::view::SiteFault;
use crate::view::reported::ReportedFacts;

/// Prefix of the state keys that hold which messages were sent; the execution follows.
const KEY: &str = "told/";
/// Prefix of the state keys that hold announcements until every channel has accepted them; the
/// incident follows.
const ANNOUNCED: &str = "announcement/";
/// Used in place of an execution's id when the state directory itself needs an operator.
const STATE: &str = "state directory";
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
/// How often a message is sent again, and after how long. A question is sent again for as long as
/// it is open, whatever `max_attempts` says.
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
    /// Messages that are not about an execution, such as a blocked trigger. The key is the subject
    /// and its state. The value is the text, and whether the incident is resolved.
    messages: BTreeMap<(String, String), (String, bool)>,
    /// Those of them that are stored.
    announced: BTreeSet<String>,
    /// Executions or messages have changed since the pending notifications were last computed.
    pub(super) stale: bool,
    pub(super) channels: ChannelHealth,
    /// The channels for those of the messages that do not go to the general ones, by subject.
    audiences: BTreeMap<String, BTreeSet<String>>,
    /// By channel.
    paces: BTreeMap<String, queue::Pace>,
}

/// A stored message about something other than an execution.
#[derive(Serialize, Deserialize)]
struct Announcement {
    state: String,
    message: String,
    settled: bool,
}

/// A message that a channel has not accepted yet.
#[derive(Debug, Default)]
struct Pending {
    text: String,
    /// The incident is resolved.
    settled: bool,
    attempts: u32,
    until: Mono,
    under_way: bool,
    /// For a success that people need not read in full: its move, by which it is merged with
    /// others.
    routine: Option<String>,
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
        let reported = state.iter().filter_map(|(key, value)| {
            let incident = key.strip_prefix(ANNOUNCED)?.to_owned();
            let Announcement {
                state,
                message,
                settled,
            } = Announcement::deserialize(value).ok()?;
            Some(((incident, state), (message, settled)))
        });
        let reported: BTreeMap<(String, String), _> = reported.collect();
        let announced = reported
            .keys()
            .map(|(incident, _)| incident.clone())
            .collect();
        Self {
            delivered: notified.collect(),
            pending: BTreeMap::new(),
            messages: reported,
            announced,
            stale: true,
            channels: ChannelHealth::default(),
            audiences: BTreeMap::new(),
            paces: BTreeMap::new(),
        }
    }

    /// Continues from the last leader's messages. Those that only this site knows of are kept.
    pub(super) fn reread(&mut self, state: &BTreeMap<String, Value>) {
        let before = std::mem::replace(self, Self::new(state));
        let own = before
            .messages
            .into_iter()
            .filter(|((about, _), _)| !before.announced.contains(about));
        self.messages.extend(own);
        let is_own = |about: &String| {
            self.messages.keys().any(|(of, _)| of == about) && !self.announced.contains(about)
        };
        let notified: Vec<_> = before
            .delivered
            .into_iter()
            .filter(|(about, _)| is_own(about))
            .collect();
        self.pending = before
            .pending
            .into_iter()
            .filter(|((about, ..), _)| is_own(about))
            .collect();
        self.delivered.extend(notified);
        self.channels = before.channels;
        self.audiences = before.audiences;
        self.paces = before.paces;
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

    /// Queues a notice for its channels.
    pub(super) fn post(&mut self, setup: &Setup, storage: &mut Storage, notice: Notice) {
        self.direct(setup, &notice);
        let Notice {
            incident,
            state,
            message,
            is_settled: settled,
            is_stored,
            ..
        } = notice;
        if is_stored {
            if setup.config.channels.is_empty() {
                return;
            }

            self.announced.insert(incident.clone());
            let announcement = Announcement {
                state: state.clone(),
                message: message.clone(),
                settled,
            };
            storage.remember(format!("{ANNOUNCED}{incident}"), Some(&announcement));
        }

        self.messages.retain(|(of, _), _| *of != incident);
        self.messages.insert((incident, state), (message, settled));
        self.stale = true;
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

    fn want(
        &mut self,
        execution: &str,
        about: &str,
        channel: &str,
        (text, settled): (&str, bool),
        now: Mono,
    ) {
        let notified = self
            .delivered
            .get(execution)
            .and_then(|notified| notified.get(about));
        if notified.is_some_and(|channels| channels.contains(channel)) {
            return;
        }

        let which = (execution.to_owned(), about.to_owned(), channel.to_owned());
        let fresh = || Pending {
            until: now,
            ..Pending::default()
        };
        let pending = self.pending.entry(which).or_insert_with(fresh);
        text.clone_into(&mut pending.text);
        pending.settled = settled;
    }
}
