//! Runs the controller of spill, and answers questions about the forecast.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, RegionId, listed};
use pointsman_config::Mode;
use pointsman_policy::Choice;
use pointsman_routing::Traffic;
use pointsman_sites::Sites;
use pointsman_workflow::{CapacityNeed, Op, Plan};

use super::LossForecast;
use super::flows::{Departure, Routes};
use super::round::{Inputs, Rebalanced};
use crate::Event;
use crate::situation::Situation;
use crate::steering::Balancer;

impl Balancer {
    /// Like [`Self::rebalance`], for the copy of the traffic state that a preview has changed.
    pub(crate) fn balance_copy(
        &self,
        situation: Situation<'_>,
        traffic: &mut Traffic,
        now: Mono,
    ) -> bool {
        let Situation {
            setup, readings, ..
        } = situation;
        let mut balancer = self.clone().without_rounds();
        let is_blind = situation.health_tracker.self_check.blind().is_some();
        balancer.step(Inputs {
            setup,
            traffic,
            readings,
            is_blind,
            peers: None,
            now,
        });
        traffic.set_allowances(balancer.allowances(&setup.config))
    }

    /// Tells the `capacity` stages for a plan's target region how much load to expect. A workflow
    /// moves its services to one region, so the whole load of the regions that they leave is
    /// expected there.
    pub(crate) fn add_capacity_needs(&self, situation: Situation<'_>, plan: &mut Plan) {
        let config = &situation.setup.config;
        let present = situation.loads(self.concluded);
        let Some(target) = config.regions.get(&plan.activate) else {
            return;
        };
        let Some((capacity, settings)) = target.capacity.map(f64::from).zip(target.load.as_ref())
        else {
            return;
        };

        let loads = self
            .stored
            .before_loss
            .of(&plan.deactivate)
            .unwrap_or(&present);

        // A source without load has more likely lost its clients already than never had any.
        let Some((from, to)) = loads
            .get(&plan.deactivate)
            .filter(|load| **load > 0.0)
            .zip(loads.get(&plan.activate))
        else {
            return;
        };

        let others = situation
            .other_sources(plan)
            .into_iter()
            .filter_map(|id| loads.get(&**config.regions.name(id)));
        let load = (from + to + others.sum::<f64>())
            .max(present.get(&plan.activate).copied().unwrap_or_default());
        let need = CapacityNeed {
            load,
            shortfall: (load - capacity).max(0.0),
        };
        for stage in &mut plan.stages {
            if let Op::Capacity(op) = stage.op.inner_mut()
                && op.region == plan.activate
            {
                op.expect(need, load / (capacity * settings.target));
            }
        }
    }

    /// The forecast for the loss of each region that has `load` and clients.
    pub fn loss_forecasts(&self, situation: Situation<'_>, now: Mono) -> Vec<LossForecast> {
        let config = &situation.setup.config;
        let losses = self.losses.1.get_or_init(|| {
            let measured: Vec<_> = config
                .regions
                .iter()
                .filter(|(_, region)| region.load.is_some())
                .collect();
            let routes = (!measured.is_empty())
                .then(|| Routes::new(situation.setup, situation.traffic, now));
            let each = |routes: Routes<'_>| {
                measured
                    .iter()
                    .map(|(id, _)| routes.flows(&[*id], Departure::Loss))
                    .collect()
            };
            routes.map(each).unwrap_or_default()
        });
        let load = |id| {
            situation
                .readings
                .fresh(config, id, now)
                .map(|reading| reading.value)
        };
        let forecasts = losses
            .iter()
            .map(|flows| LossForecast::new(config, flows, &load));
        forecasts
            .filter(|forecast| !forecast.destinations.is_empty())
            .collect()
    }

    /// Advances spill. Returns whether its state has changed.
    #[must_use]
    pub(crate) fn rebalance(&mut self, situation: Situation<'_>, now: Mono) -> Option<Vec<Event>> {
        // A site that only observes has no clients, and must not steer those of the others.
        let peers = if situation.setup.config.mode == Mode::Observe {
            None
        } else {
            situation.sites.and_then(Sites::peer_pools)
        };

        let inputs = Inputs {
            setup: situation.setup,
            traffic: situation.traffic,
            readings: situation.readings,
            is_blind: situation.health_tracker.self_check.blind().is_some(),
            peers: peers.as_deref(),
            now,
        };
        let Rebalanced {
            before,
            gone,
            forgiven,
        } = self.step(inputs)?;
        let mut events = Vec::new();

        let config = &situation.setup.config;
        let names = |ids: &[RegionId]| {
            listed(
                &ids.iter()
                    .map(|id| &**config.regions.name(*id))
                    .collect::<Vec<_>>(),
            )
        };

        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let keep = self.spill().keep(name);
            if keep != before.keep(name) {
                let why = match (gone.as_slice(), forgiven.as_slice()) {
                    ([], []) => self.describe_load(situation.setup, situation.readings, id, now),
                    ([], forgiven) => format!("the brief outage of {} is over", names(forgiven)),
                    (gone, _) => format!("it expects the load of {}", names(gone)),
                };
                events.push(Event::Spill {
                    region: name.to_owned(),
                    keep,
                    why,
                });
            }
        }

        Some(events)
    }
}

impl Situation<'_> {
    /// The forecast for the loss of these regions together, with these loads by region; `None` if
    /// no load would move.
    pub fn loss_forecast(
        &self,
        lost: &[RegionId],
        loads: &BTreeMap<String, f64>,
        now: Mono,
    ) -> Option<LossForecast> {
        let config = &self.setup.config;
        let flows = Routes::new(self.setup, self.traffic, now).flows(lost, Departure::Loss);
        let forecast = LossForecast::new(config, &flows, &|id| {
            loads.get(&**config.regions.name(id)).copied()
        });
        (!forecast.destinations.is_empty()).then_some(forecast)
    }

    /// The fresh load of each region, by its name.
    pub fn loads(&self, now: Mono) -> BTreeMap<String, f64> {
        let config = &self.setup.config;
        let load = |id| {
            Some((
                config.regions.name(id).to_string(),
                self.readings.fresh(config, id, now)?.value,
            ))
        };
        config.regions.ids().filter_map(load).collect()
    }

    /// The regions besides its source that a plan's dials take all clients of a service from.
    pub(crate) fn other_sources(&self, plan: &Plan) -> BTreeSet<RegionId> {
        let config = &self.setup.config;
        let mut sources = BTreeSet::new();
        for dial in plan.stages.iter().filter_map(|stage| {
            if let Op::Dial(it) = &stage.op {
                Some(it)
            } else {
                None
            }
        }) {
            let choices = dial
                .services()
                .filter_map(|name| self.traffic.choice(config.services.id(name)?));
            sources.extend(choices.flat_map(Choice::regions).filter(|region| {
                let name = &**config.regions.name(*region);
                name != plan.activate
                    && name != plan.deactivate
                    && dial.shares.get(name).is_none_or(|share| *share == 0)
            }));
        }

        sources
    }
}
