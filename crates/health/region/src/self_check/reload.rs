//! Carries the state of the self-check over a reload of the configuration.

use super::target::{ProbeSource, TargetState};
use super::{Blindness, SelfCheckState};
use crate::probe_targets::TargetOwner;

impl SelfCheckState {
    /// Copies the results from the state before a reload. `old_source` maps a source to its id in
    /// the old configuration. Pending failures are dropped, because their targets are probed again
    /// soon.
    pub fn resumed(
        mut self,
        old: &Self,
        old_source: impl Fn(ProbeSource) -> Option<ProbeSource>,
    ) -> Self {
        for (&source, state) in &mut self.states {
            let Some(old_state) = old_source(source).and_then(|id| old.states.get(&id)) else {
                continue;
            };

            *state = TargetState {
                target: state.target,
                ..*old_state
            };
            if let Some(failures) = state.disputed_failures() {
                self.disputed_failures.insert((failures.since, source));
            }

            // The reload may have regrouped the regions, so the state of each failure domain is
            // rebuilt from its targets.
            let TargetOwner::FailureDomain(id) = state.target.owner else {
                continue;
            };
            self.domains[id].inherit(source, old_state);

            // If one target has answered every probe since some time, so has its failure domain.
            if let Some(target_since) = old_state.answering_since
                && let TargetOwner::FailureDomain(old_id) = old_state.target.owner
                && let Some(old_domain_since) = old.answering_domains.get(&old_id)
            {
                let since = target_since.max(*old_domain_since);
                let earliest = self.answering_domains.entry(id).or_insert(since);
                *earliest = since.min(*earliest);
            }
        }

        for domain in &mut self.domains {
            domain.dark_since = domain
                .silent_targets
                .iter()
                .filter_map(|source| self.states.get(source))
                .filter_map(|state| state.shows_dark_since(domain.last_answer))
                .min();
        }

        self.blindness = self.inherited_blindness(old);
        self
    }

    fn inherited_blindness(&self, old: &Self) -> Option<Blindness> {
        // A site with nothing left to compare with is not blind.
        if self.targets.anchors.is_none() && self.domains.len() < 2 {
            return None;
        }

        // If no target is probed directly any more, indirect reports must be able to end the
        // blindness.
        let mut blindness = old.blindness.clone()?;
        blindness.includes_indirect |= self.targets.direct_domains.is_empty();
        Some(blindness)
    }
}
