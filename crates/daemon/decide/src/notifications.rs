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
pub(crate) mod disarmed;
mod execution_texts;
pub(crate) mod outages;
mod queue;
pub(crate) mod site_blockers;
pub(crate) mod store_recovery;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Config;
use pointsman_routing::Setup;
use pointsman_workflow::{ExecutionId, RetryJitter, RetryPolicy};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::audience::channels_for;
use self::channels::ChannelHealth;
pub use self::channels::ChannelTest;
use crate::events::notice::{Keeper, Notice};
use crate::storage::Storage;
use crate::view::SiteFault;
use crate::view::reported::ReportedFacts;

/// Prefix of the state keys that hold which messages were sent; the execution follows.
const KEY: &str = "told/";
/// Prefix of the state keys that hold announcements until every channel has accepted them; the
/// incident follows.
const ANNOUNCED: &str = "announcement/";
/// The same in a site's own store, for the announcements that it sends without a leader.
const ANNOUNCED_BY_SITE: &str = "site-announcement/";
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
/// How often a message is sent again, and after how long. A question, or a condition that lasts, is
/// sent again for as long as it is open, whatever `max_attempts` says.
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
    /// Those of them that the leader has stored.
    announced: BTreeSet<String>,
    /// Those of them that this site has stored for itself.
    announced_by_site: BTreeSet<String>,
    /// Those of them that are about a condition whose end will replace them.
    lasting: BTreeSet<String>,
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
    /// `None` for the general channels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    channels: Option<BTreeSet<String>>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lasts: bool,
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

        for (key, value) in state {
            let (incident, stored) = if let Some(incident) = key.strip_prefix(ANNOUNCED) {
                (incident, &mut notices.announced)
            } else if let Some(incident) = key.strip_prefix(ANNOUNCED_BY_SITE) {
                (incident, &mut notices.announced_by_site)
            } else {
                continue;
            };

            if let Ok(announcement) = Announcement::deserialize(value) {
                stored.insert(incident.to_owned());
                notices.queue_message(incident, announcement);
            }
        }
        notices
    }

    /// Continues from the last leader's messages. Those that only this site knows of are kept.
    pub(super) fn reread(&mut self, state: &BTreeMap<String, Value>) {
        let before = std::mem::replace(self, Self::new(state));
        let own = before
            .messages
            .into_iter()
            .filter(|((about, _), _)| !before.announced.contains(about));
        self.messages.extend(own);
        let is_own = |about: &str| is_own_message(&self.messages, &self.announced, about);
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
        self.announced_by_site = before.announced_by_site;
        for about in before.lasting {
            if is_own_message(&self.messages, &self.announced, &about) {
                self.lasting.insert(about);
            }
        }
        for (about, channels) in before.audiences {
            if is_own_message(&self.messages, &self.announced, &about) {
                self.audiences.insert(about, channels);
            }
        }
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
        let incident = &notice.incident;
        let announcement = Announcement {
            state: notice.state,
            message: notice.message,
            settled: notice.is_settled,
            channels: channels_for(setup, &notice.recipients),
            lasts: notice.lasts,
        };

        self.forget_message(storage, incident);
        self.stale = true;

        let has_no_channel = match &announcement.channels {
            Some(channels) => channels.is_empty(),
            None => setup.config.channels.is_empty(),
        };
        if has_no_channel {
            return;
        }

        match notice.keeper {
            Some(Keeper::Leader) => {
                self.announced.insert(incident.clone());
                storage.remember(format!("{ANNOUNCED}{incident}"), Some(&announcement));
            }
            Some(Keeper::Site) => {
                self.announced_by_site.insert(incident.clone());
                storage.put_local(format!("{ANNOUNCED_BY_SITE}{incident}"), &announcement);
            }
            None => {}
        }
        self.queue_message(incident, announcement);
    }

    fn queue_message(&mut self, incident: &str, announcement: Announcement) {
        if announcement.lasts {
            self.lasting.insert(incident.to_owned());
        }
        if let Some(channels) = announcement.channels {
            self.audiences.insert(incident.to_owned(), channels);
        }
        self.messages.insert(
            (incident.to_owned(), announcement.state),
            (announcement.message, announcement.settled),
        );
    }

    /// Stores a message again for the channels that still lack it. While one channel is broken,
    /// every restart would otherwise repeat the message on the others.
    fn store_for(&self, storage: &mut Storage, key: &(String, String), channels: BTreeSet<String>) {
        let (incident, state) = key;
        let (message, settled) = self.messages[key].clone();
        let announcement = Announcement {
            state: state.clone(),
            message,
            settled,
            channels: Some(channels),
            lasts: self.lasting.contains(incident),
        };

        if self.announced.contains(incident) {
            storage.remember(format!("{ANNOUNCED}{incident}"), Some(&announcement));
        }
        if self.announced_by_site.contains(incident) {
            storage.put_local(format!("{ANNOUNCED_BY_SITE}{incident}"), &announcement);
        }
    }

    /// Removes the message about an incident, because every channel has it or a newer one follows.
    fn forget_message(&mut self, storage: &mut Storage, incident: &str) {
        if !self.is_message(incident) {
            return;
        }

        self.messages.retain(|(of, _), _| of != incident);
        self.audiences.remove(incident);
        self.delivered.remove(incident);
        self.lasting.remove(incident);
        if self.announced.remove(incident) {
            storage.remember(format!("{ANNOUNCED}{incident}"), None::<&()>);
        }
        if self.announced_by_site.remove(incident) {
            storage.remove_local(format!("{ANNOUNCED_BY_SITE}{incident}"));
        }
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

/// Whether there is a message about a subject that no leader has stored.
fn is_own_message<T>(
    messages: &BTreeMap<(String, String), T>,
    announced: &BTreeSet<String>,
    about: &str,
) -> bool {
    messages.keys().any(|(of, _)| of == about) && !announced.contains(about)
}
