//! This site's connection to the shared store, and whether the store can be used.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_config::Config;
use pointsman_store_protocol::{Changes, Key, SharedEvent, StateKey, StoreUsage};

use crate::Sites;
use crate::content::Content;
use crate::databases::GuardKeys;

/// The state of this site's connection to the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Link {
    /// The first attempt to reach the store has not ended.
    Connecting,
    /// The store cannot be reached.
    Alone { why: String },
    /// Another site leads, or none does.
    Follows,
    /// This site leads.
    Leads,
}

/// Changes of the store, by where they are applied.
#[derive(Debug)]
pub struct SplitChanges {
    /// The changes for this site's copy.
    pub durable: Changes,
    /// The changes for [`Sites::apply_site_key`].
    pub site_keys: Changes,
}

impl Sites {
    /// Whether this site leads.
    pub fn leads(&self) -> bool {
        self.link == Link::Leads
    }

    /// The leader site; `None` if there is none, or if this site cannot use the store.
    pub fn leader(&self) -> Option<String> {
        if self.cut_off().is_some() {
            return None;
        }
        self.leader.clone()
    }

    /// Why this site runs no workflows; `None` if it leads.
    pub fn passive_reason(&self) -> Option<String> {
        if self.leads() {
            return None;
        }
        if let Some(why) = self.alone() {
            return Some(format!("the shared store cannot be reached: {why}"));
        }
        if let Some(why) = self.cut_off() {
            return Some(why.to_owned());
        }

        Some(match &self.leader {
            Some(leader) => format!("{leader} is the leader"),
            None => "no site is the leader yet".to_owned(),
        })
    }

    /// Why the store cannot be reached; `None` if it can.
    pub fn alone(&self) -> Option<&str> {
        match &self.link {
            Link::Connecting => Some("the first connection is not established yet"),
            Link::Alone { why } => Some(why),
            Link::Follows | Link::Leads => None,
        }
    }

    /// Why this site cannot use the store: the store cannot be reached, has lost content, or has a
    /// value that this release cannot read.
    pub fn cut_off(&self) -> Option<&str> {
        if let Some(why) = self.alone() {
            return Some(why);
        }
        if let Some(recovery) = &self.recovery
            && let Some(description) = recovery.alarm_description()
        {
            return Some(description);
        }
        self.unreadable.values().next().map(String::as_str)
    }

    /// Why nothing can be written to the store, for operators. Waiting for the first connection is
    /// not reported as an error.
    pub fn trouble(&self) -> Option<&str> {
        if self.is_connecting() {
            return self.outbox.failing();
        }
        self.cut_off().or(self.outbox.failing())
    }

    /// Whether the first attempt to reach the store is still under way.
    pub fn is_connecting(&self) -> bool {
        self.link == Link::Connecting
    }

    /// Whether the store has responded, and its content is being read.
    pub fn is_reading(&self) -> bool {
        self.is_reading
    }

    /// Whether the shared store has been read.
    pub fn has_joined(&self) -> bool {
        self.alone().is_none() && !self.awaits_first_copy()
    }

    /// How much space etcd uses; `None` if that is not known.
    pub fn store_usage(&self) -> Option<StoreUsage> {
        self.usage
    }

    /// Whether etcd has refused writes for lack of space, and has not been seen to recover.
    pub fn is_store_full(&self) -> bool {
        self.is_store_full
    }

    /// Records what an event of the store means for the connection.
    pub fn note_event(&mut self, event: &SharedEvent) {
        self.is_reading = *event == SharedEvent::Reading;
        match event {
            SharedEvent::Elected { epoch, .. } => self.term = Some(*epoch),
            SharedEvent::Resuming => self.is_resuming = true,
            SharedEvent::Usage(usage) => {
                self.usage = Some(*usage);
                self.is_store_full = false;
            }
            SharedEvent::Full => self.is_store_full = true,
            SharedEvent::Trouble(why) => self.outbox.trouble(why.clone()),
            _ => {}
        }
    }

    /// Notes that the store cannot be reached.
    pub fn lose_store(&mut self, why: String) {
        // Old reports would be shown as the current state of the other sites.
        self.peers.reports.clear();
        self.was_disconnected = true;
        self.link = Link::Alone { why };
        self.usage = None;
    }

    /// Starts a new connection from the store's whole content. The durable keys are set aside to be
    /// compared with the copy. The other keys are returned, for [`Self::apply_site_key`].
    pub fn join(
        &mut self,
        config: &Config,
        content: BTreeMap<String, String>,
        now: Now,
    ) -> Changes {
        self.link = Link::Follows;

        // The loss of a region often causes an election of etcd, and its failover must still rely on
        // a synchronous standby. Nobody empties that setting by hand within seconds, and a restore
        // that matters would change a record.
        let is_resumed = std::mem::take(&mut self.is_resuming) && self.has_same_records(&content);
        if !is_resumed || self.joined_at.is_none() {
            self.joined_at = Some(now.wall);
        }
        self.forget_previous_connection();
        self.clocks.start_measuring(now.mono);

        let known_sites = self.peers.reports.keys().chain(&config.sites);
        let disconnected: Vec<String> = known_sites
            .filter(|site| !content.contains_key(&format!("sites/{site}")))
            .cloned()
            .collect();
        for site in &disconnected {
            self.note_disconnected(site, now.wall);
        }

        let mut durable = Vec::new();
        let mut site_keys = Changes::new();
        for (key, text) in content {
            match Key::parse(&key) {
                kind if kind.is_durable() => durable.push((key, text)),
                // A clock reading that was already in the store is of unknown age.
                Key::Clock(_) => {}
                _ => site_keys.push((key, Some(text))),
            }
        }

        self.begin_comparison(Content::of(durable), now.mono);
        site_keys
    }

    /// Forgets the keys that the store will report again, and makes this site publish its own keys
    /// again.
    fn forget_previous_connection(&mut self) {
        self.leader = None;
        self.last_report = None;
        self.guards = GuardKeys::default();
        self.peers.applied.clear();
        self.peers.offers.clear();
        self.peers.test_results.clear();
        self.peers.served_keys.clear();
        self.outcomes.note_rejoined();
        self.orders.clear_mailbox();
    }

    /// Splits changes of the store into those for this site's copy, and those for
    /// [`Self::apply_site_key`]. During a recovery, the copy gets no changes.
    pub fn split_store_changes(&mut self, changes: Changes, now: Now) -> SplitChanges {
        let (mut durable, site_keys): (Changes, Changes) = changes
            .into_iter()
            .partition(|(key, _)| Key::parse(key).is_durable());

        // While a site writes its copy to the store, the store's content is incomplete, and must
        // not reach this site's copy.
        let is_fill_marker = |key: &str| Key::parse(key) == Key::State(StateKey::Filling);
        if self.recovery.is_none() && durable.iter().any(|(key, _)| is_fill_marker(key)) {
            self.begin_comparison(self.copy.clone(), now.mono);
        }

        if let Some(recovery) = &mut self.recovery {
            recovery.store.apply(&durable);
            durable.clear();
        }

        SplitChanges { durable, site_keys }
    }
}
