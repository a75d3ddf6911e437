//! Keeps the outcomes of hooks until a leader has journaled them.
//!
//! A hook can end while its site cannot write, and nothing else may be able to tell whether it took
//! effect. So the site publishes the outcome once it is connected again. The leader's engine takes
//! it only if it still awaits that attempt.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_store_protocol::Changes;
use pointsman_workflow::{Engine, LateOutcome};

use super::content::{read, text};

/// Local state key of the outcomes that this site could not write as the leader.
pub(super) const UNRECORDED: &str = "shared-outcomes";

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Those of this site's calls.
    own: Vec<LateOutcome>,
    /// The keys under which this site has published them.
    published: BTreeSet<String>,
    /// Those in the store, by their key.
    stored: BTreeMap<String, LateOutcome>,
    /// The store may have lost the published ones.
    has_rejoined: bool,
}

impl Outcomes {
    pub(super) fn restored(own: Vec<LateOutcome>) -> Self {
        Self {
            has_rejoined: !own.is_empty(),
            own,
            ..Self::default()
        }
    }

    pub(super) fn keep(&mut self, outcome: LateOutcome) {
        self.own.push(outcome);
    }

    pub(super) fn own(&self) -> &[LateOutcome] {
        &self.own
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &LateOutcome> {
        self.own.iter().chain(self.stored.values())
    }

    pub(super) fn note_stored(&mut self, key: String, text: Option<&str>) {
        match text.and_then(read) {
            Some(outcome) => self.stored.insert(key, outcome),
            None => self.stored.remove(&key),
        };
    }

    pub(super) fn note_rejoined(&mut self) {
        self.stored.clear();
        self.has_rejoined |= !self.own.is_empty();
    }

    /// Forgets the outcomes that the journal no longer awaits. Returns the
    /// changes of this site's keys; `None` if neither they nor the list on disk must change.
    pub(super) fn settle(&mut self, site: &str, engine: &Engine, leads: bool) -> Option<Changes> {
        self.own.retain(|outcome| engine.awaits(outcome));

        let keyed = self
            .own
            .iter()
            .map(|outcome| (format!("outcomes/{site}/{}", outcome.token()), outcome));
        let wanted: BTreeMap<_, _> = keyed
            .filter(|(key, _)| !leads || self.published.contains(key))
            .collect();
        if !std::mem::take(&mut self.has_rejoined) && wanted.keys().eq(&self.published) {
            return None;
        }

        let before = std::mem::replace(&mut self.published, wanted.keys().cloned().collect());
        let gone = before
            .difference(&self.published)
            .map(|key| (key.clone(), None));
        Some(
            gone.chain(
                wanted
                    .into_iter()
                    .map(|(key, outcome)| (key, Some(text(outcome)))),
            )
            .collect(),
        )
    }
}
