//! The answers to orders with an idempotency key, in the shared store.

use std::collections::BTreeMap;

use pointsman_base::Now;

use super::Sites;
use super::content::read;
use super::late::subject;
use crate::idempotency::{Answered, Claim, PREFIX};
use crate::keys::StateKey;
use crate::{Daemon, OrderKind};

/// The most values that must be written together. Etcd takes 128 operations in one request.
const TIED_MAX: usize = 80;

impl Sites {
    pub(crate) fn answered(&self, key: &str) -> Option<Answered> {
        self.current().get(StateKey::Other(key))
    }

    pub(crate) fn all_answered(&self) -> BTreeMap<String, Answered> {
        let answered = self.current().states().filter_map(|(key, text)| match key {
            StateKey::Other(key) if key.starts_with(PREFIX) => Some((key.to_owned(), read(text)?)),
            _ => None,
        });
        answered.collect()
    }

    pub(crate) fn share_answered(&mut self, key: &str, answered: Option<&Answered>) {
        self.share(StateKey::Other(key), answered);
    }

    /// The claim to this key of an order that the leader does not have yet.
    pub(crate) fn owed_claim(&self, key: &str) -> Option<&Claim> {
        self.orders.owed_claims().find(|claim| claim.key == key)
    }

    /// The leader, if its release ignores idempotency keys, questions and credentials.
    pub(crate) fn outdated_leader(&self) -> Option<String> {
        let is_outdated =
            |site: &String| self.peers.reports.get(site).is_some_and(|it| !it.reads_strict_orders);
        self.leader().filter(|site| *site != self.name && is_outdated(site))
    }
}

impl Daemon {
    /// Checks that one write can hold another answer together with its order's effect.
    pub(crate) fn check_room_for_answer(&self) -> Result<(), String> {
        match self.sites.as_ref().is_some_and(|sites| sites.outbox.longest_tie() >= TIED_MAX) {
            true => {
                Err("too many orders wait for the shared store: give this one again in a moment".to_owned())
            }
            false => Ok(()),
        }
    }

    /// Makes the leader write an answer together with what its order has changed.
    pub(crate) fn tie_to_effect(&mut self, key: &str, what: &OrderKind, now: Now) {
        let Some(subject) = subject(what).filter(|_| self.sites.as_ref().is_some_and(Sites::leads)) else {
            return;
        };
        self.share_state(now);
        let name = subject.to_string();
        let release =
            if let StateKey::Override(region) = subject { Some(StateKey::Release(region)) } else { None };
        let keys = [StateKey::Other(key), subject, StateKey::Ordered(&name)].into_iter().chain(release);
        if let Some(sites) = &mut self.sites {
            sites.outbox.tie(keys.map(StateKey::shared));
        }
    }
}
