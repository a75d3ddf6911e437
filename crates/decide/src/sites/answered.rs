//! The answers to orders, in the shared store.

use std::collections::BTreeMap;

use pointsman_order::{OrderKind, Refused, RefusedKind};
use pointsman_stored::{STATE, StateKey};

use super::Sites;
use super::content::read;
use super::late::subject;
use crate::idempotency::{Answered, Claim};
use crate::storage::Storage;

/// The most values that must be written together. Etcd takes 128 operations in one request.
const TIED_MAX: usize = 80;

impl Sites {
    pub(crate) fn answered(&self, key: &str) -> Option<Answered> {
        self.current().get(StateKey::Other(key))
    }

    pub(crate) fn all_answered(&self, prefix: &str) -> BTreeMap<String, Answered> {
        let stored = self.current().below(StateKey::Other(prefix).shared());
        stored.filter_map(|(key, text)| Some((key.strip_prefix(STATE)?.to_owned(), read(text)?))).collect()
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

/// The state key that holds the effect of an order.
pub(crate) fn tied_subject(what: &OrderKind) -> Option<StateKey<'_>> {
    match what {
        OrderKind::DrainSite { site, .. } | OrderKind::ReleaseSite { site } => {
            Some(StateKey::SiteDrain(site))
        }
        OrderKind::RollWithout { site } => Some(StateKey::Exempt(site)),
        OrderKind::Override { .. }
        | OrderKind::DrainPart { .. }
        | OrderKind::ReleasePart { .. }
        | OrderKind::Release { .. }
        | OrderKind::Dial { .. }
        | OrderKind::ReleaseDial { .. }
        | OrderKind::AutomationOff { .. }
        | OrderKind::AutomationOn
        | OrderKind::Run { .. }
        | OrderKind::Drill { .. }
        | OrderKind::EndDrill { .. }
        | OrderKind::Adopt
        | OrderKind::AdoptCopy { .. }
        | OrderKind::Revoke(_)
        | OrderKind::Reinstate(_)
        | OrderKind::StartEmpty
        | OrderKind::Update { .. }
        | OrderKind::ResetUpdates { .. }
        | OrderKind::ShareKeys { .. }
        | OrderKind::Steer { .. } => subject(what),
    }
}

impl Storage {
    /// Whether one write can hold another answer together with its order's effect.
    pub(crate) fn has_room_for_answer(&self) -> bool {
        self.sites.as_ref().is_none_or(|sites| sites.outbox.longest_tie() < TIED_MAX)
    }

    /// Refuses an order whose client relies on an answer that cannot be stored.
    pub(crate) fn check_room_for_answer(&self, claim: &Claim) -> Result<(), Refused> {
        if claim.is_chosen() && !self.has_room_for_answer() {
            let why = "too many orders wait for the shared store: give this one again in a moment";
            return Err(RefusedKind::Unavailable.because(why));
        }
        Ok(())
    }

    /// Makes the leader write an answer together with what its order has changed.
    pub(crate) fn tie_to_effect(&mut self, key: &str, subject: StateKey<'_>) {
        let name = subject.to_string();
        let release =
            if let StateKey::Override(region) = subject { Some(StateKey::Release(region)) } else { None };
        let keys = [StateKey::Other(key), subject, StateKey::Ordered(&name)].into_iter().chain(release);
        if let Some(sites) = &mut self.sites {
            sites.outbox.tie(keys.map(StateKey::shared));
        }
    }
}
