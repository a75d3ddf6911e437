//! Whether this site is blind: cut off from everything that it probes.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;

use super::SelfCheckState;
use super::domain::FailureDomain;
use crate::probe_targets::TargetOwner;

/// Why this site assumes that its own network has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Blindness {
    /// When the site became blind.
    pub since: Mono,
    /// Describes which failure domains fell silent together.
    pub description: String,
    /// Since when enough targets have been answering again.
    recovering_since: Option<Mono>,
    /// Failure domains that have only indirect reports count when the end of the blindness is
    /// decided. If they never went dark, their good reports show no recovery.
    pub(super) includes_indirect: bool,
}

impl SelfCheckState {
    /// Re-evaluates whether this site is blind, and returns whether that has changed.
    pub fn update_blindness(&mut self, now: Mono) -> bool {
        let Some(mut blindness) = self.blindness.take() else {
            self.blindness = self
                .blindness_by_anchors(now)
                .or_else(|| self.blindness_by_domains(now));
            return self.blindness.is_some();
        };

        if self.enough_targets_answer(&blindness) {
            // The targets must keep answering for as long as it takes to probe each of them once.
            let recovering_since = *blindness.recovering_since.get_or_insert(now);
            if now.since(recovering_since) >= self.together_within {
                return true;
            }
        } else {
            blindness.recovering_since = None;
        }

        self.blindness = Some(blindness);
        false
    }

    /// Why this site assumes that its own network has failed; `None` if it does not.
    pub fn blind(&self) -> Option<&Blindness> {
        self.blindness.as_ref()
    }

    /// The site is blind if a failure domain went dark, or began to fail, together with the
    /// anchors' quorum.
    fn blindness_by_anchors(&self, now: Mono) -> Option<Blindness> {
        let anchors_dark_since = self.anchors_dark_since()?;

        let from = anchors_dark_since - self.together_within;
        let to = anchors_dark_since + self.together_within;
        let mut affected: BTreeSet<usize> = self.domains_with_disputed_failures(from, to).collect();
        for (id, domain) in self.domains.iter().enumerate() {
            if self.went_dark_around(domain, anchors_dark_since) {
                affected.insert(id);
            }
        }
        if affected.is_empty() {
            return None;
        }

        let names: Vec<&str> = affected
            .iter()
            .map(|id| self.domains[*id].name.as_str())
            .collect();
        Some(Blindness {
            since: now,
            description: format!(
                "{} failed together with the anchors of `self_check`",
                names.join(", ")
            ),
            recovering_since: None,
            includes_indirect: true,
        })
    }

    /// Unless the anchors decide, the site is blind if all directly probed failure domains are dark
    /// and the last two domains went dark together.
    fn blindness_by_domains(&self, now: Mono) -> Option<Blindness> {
        // A good indirect report may be old or have taken another route, so it does not keep the
        // site from being blind. Domains with only such reports count once all domains are dark.
        let includes_indirect = self
            .domains
            .iter()
            .all(|domain| domain.dark_since.is_some());
        let domains = self.counted_domains(includes_indirect);
        if domains.clone().any(|domain| domain.dark_since.is_none()) {
            return None;
        }

        let latest = domains
            .clone()
            .filter_map(|domain| domain.dark_since)
            .max()?;
        if self.anchors_decide(latest) {
            return None;
        }

        let names: Vec<&str> = domains
            .filter(|domain| self.went_dark_around(domain, latest))
            .map(|domain| domain.name.as_str())
            .collect();
        if names.len() < 2 {
            return None;
        }

        Some(Blindness {
            since: now,
            description: format!(
                "{} stopped responding together, and no other target responds",
                names.join(", ")
            ),
            recovering_since: None,
            includes_indirect,
        })
    }

    /// Whether enough targets answer again to end the blindness.
    fn enough_targets_answer(&self, blindness: &Blindness) -> bool {
        let since = blindness.since;
        let mut domains = self.counted_domains(blindness.includes_indirect);
        if self.targets.anchors.is_none() {
            return domains.any(|domain| domain.has_recovered_since(since));
        }

        if self.anchor_quorum(|anchor| anchor.silences == 0 && anchor.last_answer > Some(since)) {
            return true;
        }

        // Without the anchors' quorum, every failure domain must answer again, and none of them
        // with failures that may come from a middlebox.
        let from = self.anchors_dark_since().unwrap_or(since) - self.together_within;
        let mut disputed = self.domains_with_disputed_failures(from, Mono(Duration::MAX));
        domains.all(|domain| domain.has_recovered_since(since)) && disputed.next().is_none()
    }

    /// The directly probed failure domains, or all of them with `includes_indirect`.
    fn counted_domains(
        &self,
        includes_indirect: bool,
    ) -> impl Iterator<Item = &FailureDomain> + Clone {
        self.domains
            .iter()
            .enumerate()
            .filter(move |(id, _)| includes_indirect || self.targets.direct_domains.contains(id))
            .map(|(_, domain)| domain)
    }

    fn went_dark_around(&self, domain: &FailureDomain, moment: Mono) -> bool {
        domain
            .dark_since
            .is_some_and(|dark_since| self.began_together(dark_since, moment))
    }

    /// The failure domains with answered failures that began between `from` and `to`. These
    /// failures may come from a middlebox, because no probe of the domain has passed since.
    fn domains_with_disputed_failures(&self, from: Mono, to: Mono) -> impl Iterator<Item = usize> {
        self.disputed_failures
            .iter()
            .skip_while(move |(since, _)| *since < from)
            .take_while(move |(since, _)| *since <= to)
            .filter_map(|&(since, source)| match self.owner_of(source)? {
                TargetOwner::FailureDomain(id) | TargetOwner::Indirect(id) => {
                    (self.domains[id].last_passed_probe <= Some(since)).then_some(id)
                }
                TargetOwner::Anchor => None,
            })
    }
}
