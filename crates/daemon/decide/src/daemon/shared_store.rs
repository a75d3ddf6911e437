//! Follows the shared store: applies its changes, and notices when it has lost state.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_order::OrderKind;
use pointsman_sites::{ChosenBy, SitesChange, subject};
use pointsman_store_protocol::{Changes, Key, SharedEvent, StateKey};

use crate::daemon::Daemon;
use crate::events::notice::Notice;
use crate::events::remark::Remark;
use crate::events::{Event, SitesEvent};
use crate::storage::Pending;

impl Daemon {
    /// Handles an event of the shared store.
    pub fn shared(&mut self, event: SharedEvent, now: Now) {
        self.storage.watch_clock(now);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        sites.note_event(&event);
        if !matches!(event, SharedEvent::Changed(_)) {
            self.surveys.hasten();
        }

        match event {
            SharedEvent::Reading
            | SharedEvent::Resuming
            | SharedEvent::Usage(_)
            | SharedEvent::Full
            | SharedEvent::Trouble(_) => {}
            SharedEvent::Joined(content) => self.join_store(content, now),
            SharedEvent::Changed(changes) => self.follow_store(changes, now),
            SharedEvent::Elected { resumed, .. } => self.begin_to_lead(resumed, now),
            SharedEvent::Deposed(why) => self.lose_leader_key(&why, now),
            SharedEvent::Away(why) => {
                self.lose_leader_key(&why, now);
                if let Some(sites) = self.storage.sites_mut() {
                    sites.lose_store(why);
                }
                self.withdraw_all_orders(now);
            }
        }
    }

    /// Starts from the whole content of the shared store, after this site has connected to it.
    fn join_store(&mut self, content: BTreeMap<String, String>, now: Now) {
        self.lose_leader_key("this site has to read the shared store again", now);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let leased = sites.join(&self.setup.config, content, now);
        let earlier_tables = sites.peer_tables();
        self.apply_leased_keys(&leased, now);
        if let Some(sites) = self.storage.sites_mut() {
            sites.drop_outdated_spill(earlier_tables);
        }

        self.review_store(true, now);
    }

    /// Applies changes of the shared store. The leader also carries out the new orders among them.
    fn follow_store(&mut self, changes: Changes, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let changes = sites.split_store_changes(changes, now);
        self.apply_durable_keys(&changes.durable, now);
        self.apply_leased_keys(&changes.site_keys, now);
        self.review_store(false, now);

        if self.storage.is_leader() {
            for (key, text) in changes.site_keys {
                if let Some(text) = text
                    && matches!(Key::parse(&key), Key::Order(_))
                {
                    self.receive_forwarded_order(key, &text, now);
                }
            }
        }
    }

    /// Applies the keys that are bound to a site's lease, such as its report.
    fn apply_leased_keys(&mut self, keys: &Changes, now: Now) {
        for (key, text) in keys {
            if let Some(sites) = self.storage.sites_mut() {
                let changes = sites.apply_site_key(key, text.as_deref(), now);
                self.apply_sites_changes(changes, now);
            }
        }
    }

    /// Applies changes of the durable keys to this site's copy, and to what is in force here.
    fn apply_durable_keys(&mut self, changes: &Changes, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        if changes.is_empty() {
            return;
        }

        let consequences = sites.update_copy(changes);
        let is_follower = !sites.leads();
        if is_follower {
            self.updates.follow_copy(sites, changes);
            self.storage.follow_head();
        }
        self.apply_sites_changes(consequences, now);

        for (key, text) in changes {
            let Key::State(key) = Key::parse(key) else {
                continue;
            };
            if is_follower && let StateKey::Other(key) = key {
                self.evacuations.follow(key, text.as_deref());
            }

            // The leader has applied its own changes already, except for the versions of zones.
            // Like every site, it publishes a version only once that is written.
            if is_follower || matches!(key, StateKey::Zone(_)) {
                self.apply_shared_value(key, now);
            }
        }

        if let Some(write) = self.storage.shared_written(&mut self.updates, now) {
            self.engine_stored(write, now);
        }

        if is_follower
            && let Some(sites) = self.storage.sites()
            && let Err(reason) = sites.update_engine(&mut self.engine, changes, now)
        {
            self.events.push(Event::store_failure(reason));
        }
    }

    /// Puts one value of this site's copy into force.
    fn apply_shared_value(&mut self, key: StateKey<'_>, now: Now) {
        edit_traffic!(
            self,
            apply_shared_value(&mut self.oversight, &mut self.publisher, key, now)
        );
        self.follow_incident(key);
    }

    /// Replaces the orders and executions at this site by those in its copy of the shared state.
    pub(super) fn resync_with_copy(&mut self, now: Now) {
        edit_traffic!(self, resync(&mut self.oversight, &mut self.publisher, now));
        self.reread_incidents();
        let replay_failure = self.storage.follow_engine(&mut self.engine, now);
        self.events.extend(replay_failure);
    }

    /// Passes the changes that `Sites` has returned to the parts that they concern.
    pub(super) fn apply_sites_changes(&mut self, changes: Vec<SitesChange>, now: Now) {
        for change in changes {
            self.apply_sites_change(change, now);
        }
    }

    fn apply_sites_change(&mut self, change: SitesChange, now: Now) {
        match change {
            SitesChange::Store(write) => self.storage.write_local(write),
            SitesChange::Steered(given_at, order) => {
                if self.storage.storeless().is_none() {
                    self.storage.remark(given_at, Remark::Steered { order });
                }
            }
            SitesChange::RegionSuspected(name) => {
                let config = &self.setup.config;
                if let Some(region) = config.regions.id(&name) {
                    self.health_tracker.suspect_region(config, region, now.mono);
                }
            }
            SitesChange::Reply(key, reply) => {
                self.replies.end_leader_wait(&key, Pending::Ready(reply));
            }
            SitesChange::OwedOrderSettled(kind, refusal) => {
                self.settle_owed_order(&kind, refusal, now);
            }
            SitesChange::Notice {
                incident,
                state,
                message,
                is_settled,
            } => {
                self.emit([Notice::new(&incident, state, &message, is_settled)]);
            }
            SitesChange::Restored {
                description,
                chosen_by,
            } => {
                let event = match chosen_by {
                    Some(ChosenBy { owner, reason }) => Event::Adopted {
                        epoch: self.storage.epoch(),
                        owner,
                        reason,
                        description,
                    },
                    None => Event::Sites {
                        what: SitesEvent::Restored,
                        description,
                    },
                };
                self.events.push(event);
            }
            SitesChange::ClockSkew(description) => {
                self.events.push(Event::Sites {
                    what: SitesEvent::ClockSkew,
                    description,
                });
            }
            SitesChange::CopyDiscarded(description) => {
                self.incidents.keep_at_site();
                self.events.push(Event::Sites {
                    what: SitesEvent::CopyDiscarded,
                    description,
                });
            }
        }
    }

    /// Handles the leader's decision on an order that this site had applied alone.
    fn settle_owed_order(&mut self, kind: &OrderKind, refusal: Option<String>, now: Now) {
        if let Some(reason) = refusal {
            self.events.push(Event::OrderDropped { reason });
        }

        // While the order was owed, this site ignored the shared value of the order's subject. That
        // value applies again now.
        if let Some(subject) = subject(kind)
            && !self.storage.decides()
        {
            self.apply_shared_value(subject, now);
        }
    }

    /// Compares the store with this site's copy and with those of other sites, and begins or ends
    /// recovery. `has_just_joined` says that the store's whole content has just been read.
    fn review_store(&mut self, has_just_joined: bool, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        let Some(review) = sites.judge_store(&self.setup.config, has_just_joined, now) else {
            return;
        };

        if review.replaces_copy {
            self.replace_copy_with_store(now);
        }

        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        if review.replaces_copy && review.is_over {
            let changes = sites.end_recovery(now);
            self.apply_sites_changes(changes, now);
        } else if review.is_alarming && sites.raise_alarm(&self.setup, review.replaces_copy, now) {
            self.cease_to_lead("the store has lost shared state", now);
            self.withdraw_all_orders(now);
        }
    }

    fn replace_copy_with_store(&mut self, now: Now) {
        self.cease_to_lead("the store has lost shared state", now);
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        let Some((changes, losses)) = sites.discard_copy(now) else {
            return;
        };

        self.apply_sites_changes(losses, now);
        self.apply_durable_keys(&changes, now);
        self.resync_with_copy(now);
    }
}
