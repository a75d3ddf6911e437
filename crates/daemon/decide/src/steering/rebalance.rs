//! Runs the controller of spill on the daemon's state, and reports the keeps that it changes.

use pointsman_base::{Mono, RegionId, listed};
use pointsman_config::Mode;
use pointsman_routing::Traffic;
use pointsman_sites::Sites;

use super::round::{Inputs, Rebalanced};
use crate::Event;
use crate::situation::Situation;
use crate::steering::Balancer;

impl Balancer {
    /// Advances spill. Returns an event for each keep that has changed, or `None` if the stored
    /// state is unchanged.
    #[must_use]
    pub(crate) fn rebalance(&mut self, situation: Situation<'_>, now: Mono) -> Option<Vec<Event>> {
        let config = &situation.setup.config;

        // A site that only observes has no clients, and must not steer those of the others.
        let peers = if config.mode == Mode::Observe {
            None
        } else {
            situation.sites.and_then(Sites::peer_pools)
        };

        let change = self.step(Inputs {
            setup: situation.setup,
            traffic: situation.traffic,
            readings: situation.readings,
            is_blind: situation.health_tracker.self_check.blind().is_some(),
            peers: peers.as_deref(),
            now,
        })?;

        let mut events = Vec::new();
        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let keep = self.spill().keep(name);
            if keep != change.before.keep(name) {
                events.push(Event::Spill {
                    region: name.to_owned(),
                    keep,
                    why: self.describe_cause(situation, &change, id, now),
                });
            }
        }

        Some(events)
    }

    /// Why the keep of a region has changed.
    fn describe_cause(
        &self,
        situation: Situation<'_>,
        change: &Rebalanced,
        region: RegionId,
        now: Mono,
    ) -> String {
        let regions = &situation.setup.config.regions;
        let names = |ids: &[RegionId]| {
            let names: Vec<&str> = ids.iter().map(|id| &**regions.name(*id)).collect();
            listed(&names)
        };

        if !change.gone.is_empty() {
            format!("it expects the load of {}", names(&change.gone))
        } else if !change.forgiven.is_empty() {
            format!("the brief outage of {} is over", names(&change.forgiven))
        } else {
            self.describe_load(situation.setup, situation.readings, region, now)
        }
    }

    /// Like [`Self::rebalance`], for the copy of the traffic state that a preview has changed. The
    /// balancer itself stays as it is. Returns whether the allowances in `traffic` have changed.
    pub(crate) fn balance_copy(
        &self,
        situation: Situation<'_>,
        traffic: &mut Traffic,
        now: Mono,
    ) -> bool {
        let mut balancer = self.clone().without_rounds();
        balancer.step(Inputs {
            setup: situation.setup,
            traffic,
            readings: situation.readings,
            is_blind: situation.health_tracker.self_check.blind().is_some(),
            peers: None,
            now,
        });

        traffic.set_allowances(balancer.allowances(&situation.setup.config))
    }
}
