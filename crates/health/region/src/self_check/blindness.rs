//! Whether this site is blind: cut off from everything that it probes.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;

use super::{Blindness, SelfCheckState};
use crate::probe_targets::TargetOwner;

impl SelfCheckState {
    /// Re-evaluates whether this site is blind; returns whether that has changed.
    pub fn update_blindness(&mut self, now: Mono) -> bool {
        match self.blind.take() {
            None => {
                let dark = self.darkness();
                self.blind = dark.map(|(detail, all)| Blindness {
                    since: now,
                    description: detail,
                    back: None,
                    all,
                });
                self.blind.is_some()
            }
            Some(mut blind) => {
                blind.back = if self.sees_enough(blind.since, blind.all) {
                    blind.back.or(Some(now))
                } else {
                    None
                };

                // Enough must answer for as long as it takes to probe every target once.
                let over = blind
                    .back
                    .is_some_and(|back| now.since(back) >= self.together);
                if !over {
                    self.blind = Some(blind);
                }

                over
            }
        }
    }

    /// Why this site assumes that its own network has failed; `None` if it does not.
    pub fn blind(&self) -> Option<&Blindness> {
        self.blind.as_ref()
    }

    /// The reason why this site is blind, and whether failure domains that have only indirect
    /// reports are dark too; `None` if it is not blind.
    fn darkness(&self) -> Option<(String, bool)> {
        let dark = self.domains.iter().enumerate();
        let dark: Vec<(usize, Mono)> = dark
            .filter_map(|(id, domain)| Some((id, domain.dark?)))
            .collect();
        if let Some(anchors) = self.anchors_dark() {
            let silent = dark
                .iter()
                .filter(|(_, since)| apart(*since, anchors) <= self.together);
            let from = anchors - self.together;
            let with: BTreeSet<usize> = silent
                .map(|(domain, _)| *domain)
                .chain(self.failing_since(from, anchors + self.together))
                .collect();
            if !with.is_empty() {
                let with: Vec<&str> = with
                    .iter()
                    .map(|domain| self.domains[*domain].name.as_str())
                    .collect();
                let description = format!(
                    "{} failed together with the anchors of `self_check`",
                    with.join(", ")
                );
                return Some((description, true));
            }
        }

        let all = dark.len() == self.domains.len();
        let dark: Vec<_> = dark
            .into_iter()
            .filter(|(domain, _)| all || self.targets.asked.contains(domain))
            .collect();
        let newest = dark.iter().map(|(_, since)| *since).max()?;
        if self.anchors_decide(newest) || !(all || dark.len() == self.targets.asked.len()) {
            return None;
        }

        let with: Vec<&str> = dark
            .iter()
            .filter(|(_, since)| apart(*since, newest) <= self.together)
            .map(|(domain, _)| self.domains[*domain].name.as_str())
            .collect();
        (with.len() >= 2).then(|| {
            (
                format!(
                    "{} stopped responding together, and no other target responds",
                    with.join(", ")
                ),
                all,
            )
        })
    }

    /// Failure domains whose answered failures began in this period and may come from a middlebox,
    /// because no probe of the domain has passed since.
    fn failing_since(&self, from: Mono, to: Mono) -> impl Iterator<Item = usize> {
        let failing = self
            .failing
            .iter()
            .skip_while(move |(since, _)| *since < from);
        failing
            .take_while(move |(since, _)| *since <= to)
            .filter_map(|(since, source)| match self.owner_of(*source) {
                Some(TargetOwner::FailureDomain(domain) | TargetOwner::Indirect(domain)) => {
                    (self.domains[domain].passed <= Some(*since)).then_some(domain)
                }
                _ => None,
            })
    }

    /// Whether enough targets answer again to end the blindness that began at `since`. With `all`,
    /// failure domains that have only indirect reports were dark too, and so they count.
    fn sees_enough(&self, since: Mono, all: bool) -> bool {
        let domains = self.domains.iter().enumerate();
        let counted = domains.filter(|(id, _)| all || self.targets.asked.contains(id));
        let mut clear = counted.map(|(_, domain)| domain.is_clear(since));
        match self.targets.anchors {
            Some((_, at_least)) => {
                let passing = self
                    .anchors()
                    .filter(|state| state.silences == 0 && state.answered > Some(since));
                let from = self.anchors_dark().unwrap_or(since) - self.together;
                passing.count() >= at_least
                    || (clear.all(|clear| clear)
                        && self
                            .failing_since(from, Mono(Duration::MAX))
                            .next()
                            .is_none())
            }
            None => clear.any(|clear| clear),
        }
    }
}

pub(super) fn apart(a: Mono, b: Mono) -> Duration {
    a.since(b).max(b.since(a))
}
