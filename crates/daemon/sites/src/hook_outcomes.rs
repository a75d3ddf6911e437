//! Keeps the outcomes of hooks until a leader has journaled them.
//!
//! A hook can end while its site cannot write to the store, and its outcome may be the only
//! evidence of whether it took effect. The site therefore publishes the outcome once it is
//! connected again. The leader's engine accepts the outcome only if it still awaits that attempt.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_routing::Setup;
use pointsman_store_protocol::Changes;
use pointsman_workflow::{Engine, LateOutcome};

use crate::Sites;
use crate::change::{LocalWrite, local_list_write};
use crate::content::{from_json, to_json};

/// Local state key of the outcomes that this site could not write as the leader.
pub(super) const OUTCOMES_KEY: &str = "shared-outcomes";

/// The outcomes that are not in the journal yet.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The outcomes of this site's calls.
    local: Vec<LateOutcome>,
    /// The keys under which this site has published its outcomes.
    published: BTreeSet<String>,
    /// The outcomes of all sites in the store, by their key.
    stored: BTreeMap<String, LateOutcome>,
    /// The store may have lost the published outcomes.
    must_republish: bool,
}

impl Outcomes {
    pub(super) fn restored(local: Vec<LateOutcome>) -> Self {
        Self {
            must_republish: !local.is_empty(),
            local,
            ..Self::default()
        }
    }

    pub(super) fn note_stored(&mut self, key: String, text: Option<&str>) {
        match text.and_then(from_json) {
            Some(outcome) => self.stored.insert(key, outcome),
            None => self.stored.remove(&key),
        };
    }

    pub(super) fn note_rejoined(&mut self) {
        self.stored.clear();
        self.must_republish |= !self.local.is_empty();
    }

    /// Forgets the outcomes that the engine no longer awaits, and publishes the others. Returns the
    /// changes of this site's keys; `None` if neither those keys nor the list on disk must change.
    fn settle(&mut self, site: &str, engine: &Engine, leads: bool) -> Option<Changes> {
        self.local.retain(|outcome| engine.awaits(outcome));

        // The leader passes its outcomes directly to its engine, so it publishes no new ones.
        let mut to_publish = BTreeMap::new();
        for outcome in &self.local {
            let key = format!("outcomes/{site}/{}", outcome.token());
            if !leads || self.published.contains(&key) {
                to_publish.insert(key, outcome);
            }
        }

        let must_republish = std::mem::take(&mut self.must_republish);
        if !must_republish && to_publish.keys().eq(&self.published) {
            return None;
        }

        let mut changes = Changes::new();
        for key in std::mem::take(&mut self.published) {
            if !to_publish.contains_key(&key) {
                changes.push((key, None));
            }
        }
        for (key, outcome) in to_publish {
            self.published.insert(key.clone());
            changes.push((key, Some(to_json(outcome))));
        }
        Some(changes)
    }
}

impl Sites {
    /// Keeps the outcome of a call until it is in the journal.
    pub fn keep_outcome(&mut self, outcome: LateOutcome) {
        self.outcomes.local.push(outcome);
    }

    /// Publishes the outcomes of late calls that the engine still awaits, and returns the write
    /// that keeps them on disk. The leader also reviews which sites DNSSEC rollovers wait for.
    #[must_use]
    pub fn settle_outcomes(&mut self, setup: &Setup, engine: &Engine) -> Option<LocalWrite> {
        let leads = self.leads();
        if leads {
            self.review_exemptions(&setup.config.sites);
        }

        let changes = self.outcomes.settle(&self.name, engine, leads)?;
        self.site_writes.extend(changes);
        Some(local_list_write(OUTCOMES_KEY, &self.outcomes.local))
    }

    /// The outcomes of calls that earlier leaders could not journal. Only the leader gets any.
    pub fn late_outcomes(&self) -> impl Iterator<Item = &LateOutcome> {
        let Outcomes { local, stored, .. } = &self.outcomes;
        let all = local.iter().chain(stored.values());
        self.leads().then_some(all).into_iter().flatten()
    }
}
