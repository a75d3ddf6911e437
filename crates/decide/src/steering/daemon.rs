//! Runs the controller of spill, and answers questions about the forecast.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_config::Config;
use pointsman_region::SPILL_ROUND;
use pointsman_workflow::{CapacityNeed, Op, Plan};

use super::LossForecast;
use super::balancer::{KEY, Stored};
use super::flows::{Departure, Routes};
use super::spill::Member;
use crate::{Daemon, Event};

impl Daemon {
    /// Corrects spill if a round is due, or at once if a region has gone out of service. It follows each step of
    /// `Traffic`. Returns whether another step is needed.
    pub(crate) fn balance(&mut self, now: Mono) -> bool {
        let config = Arc::clone(&self.setup.config);
        self.balancer.concluded = now;
        let is_changed = self.balancer.losses.0 != self.traffic.revision();
        if is_changed {
            self.balancer.losses = (self.traffic.revision(), OnceLock::new());
        }
        if config.regions.values().all(|region| region.load.is_none())
            && self.balancer.stored == Stored::default()
        {
            return false;
        }
        let before = self.balancer.stored.clone();
        self.note_loads(&config, now);
        let gone = if is_changed && self.traffic.spills() { self.departures(&config) } else { Vec::new() };
        let is_forced = |name: &str| {
            config.regions.id(name).and_then(|id| self.traffic.eligibility_of(id)).is_some_and(|it| it.forced)
        };
        // A forced region keeps its clients, so its keep has no effect.
        let forced: Vec<&str> = config.regions.names().filter(|name| is_forced(name)).collect();
        let is_due = *self.balancer.next_round.get_or_insert(now + SPILL_ROUND) <= now;
        // A blind site cannot tell which regions could take clients.
        if (is_due || !gone.is_empty()) && self.senses.self_check.blind().is_none() {
            self.control(&config, &gone, now);
            self.balancer.next_round = Some(now + self.round_span(&config, now));
        }
        self.balancer.stored.spill.forget(|name| forced.contains(&name) || !self.traffic.spills());
        if self.balancer.stored == before {
            return false;
        }
        match self.balancer.state() {
            Some(state) => self.outbox.put(KEY.to_owned(), &state),
            None => self.outbox.remove(KEY.to_owned()),
        }
        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let keep = self.balancer.stored.spill.keep(name);
            if keep != before.spill.keep(name) {
                let why = match gone.iter().map(|id| &**config.regions.name(*id)).collect::<Vec<_>>() {
                    gone if gone.is_empty() => self.describe_load(id, now),
                    gone => format!("it expects the load of {}", pointsman_base::listed(&gone)),
                };
                self.events.push(Event::Spill { region: name.to_owned(), keep, why });
            }
        }
        self.traffic.set_allowances(self.balancer.allowances(&config))
    }

    fn note_loads(&mut self, config: &Config, now: Mono) {
        let mut out = Vec::new();
        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let Some(eligibility) =
                self.traffic.eligibility_of(id).filter(|_| config.regions[id].load.is_some())
            else {
                continue;
            };
            // Before its first probe, a region may have failed while no daemon ran.
            let is_working =
                eligibility.fit() && (!eligibility.unmeasured || config.regions[id].layers.is_empty());
            if let Some(reading) = self.readings.fresh(config, id, now).filter(|_| is_working) {
                self.balancer.peaks.note(name, reading.value, now);
            }
            out.extend((!eligibility.fit()).then_some(name));
        }
        self.balancer.stored.before_loss.update(&out, &mut self.balancer.peaks, now);
    }

    /// The regions that have left all answers since the last call, because they are no longer fit.
    fn departures(&mut self, config: &Config) -> Vec<RegionId> {
        let before = std::mem::replace(&mut self.balancer.answered, self.traffic.answered(config));
        let is_unfit = |id: RegionId| self.traffic.eligibility_of(id).is_some_and(|it| !it.fit());
        before.iter().filter(|id| !self.balancer.answered.contains(*id) && is_unfit(*id)).collect()
    }

    fn control(&mut self, config: &Config, gone: &[RegionId], now: Mono) {
        let routes = || Routes::new(&self.setup, &self.traffic, now);
        let layout = self.traffic.layout();
        let pools = match self.balancer.pools.take() {
            Some((known, pools)) if known == layout => pools,
            _ if self.traffic.spills() => routes().pools(),
            _ => Vec::new(),
        };
        let mut gains: BTreeMap<RegionId, f64> = BTreeMap::new();
        let mut expected = std::mem::take(&mut self.balancer.expected);
        expected.retain(|_, _| !gone.is_empty());
        let at_least = |id: RegionId, load: f64| expected.get(&id).map_or(load, |it| it.max(load));
        if !gone.is_empty() && !pools.is_empty() {
            for (from, flows) in routes().flows(gone, Departure::Past) {
                let load = at_least(from, self.readings.before_loss(config, from, now).unwrap_or_default());
                flows.iter().for_each(|(to, flow)| *gains.entry(*to).or_default() += load * flow.likely);
            }
        }
        let member = |id: &RegionId| {
            let (region, gain) = (&config.regions[*id], gains.get(id).copied().unwrap_or_default());
            Some(Member {
                name: config.regions.name(*id),
                capacity: region.capacity?.into(),
                target: region.load.as_ref()?.target,
                load: self
                    .readings
                    .fresh(config, *id, now)
                    .map(|reading| at_least(*id, reading.value) + gain),
            })
        };
        let spill = &mut self.balancer.stored.spill;
        let is_pooled = |id: RegionId| pools.iter().any(|pool| pool.contains(&id));
        spill.expire(|name| config.regions.id(name).is_some_and(is_pooled), now);
        for pool in &pools {
            let members: Vec<Member<'_>> = pool.iter().filter_map(member).collect();
            if gone.is_empty() {
                spill.correct(&members, now);
            } else if pool.iter().any(|id| gains.get(id).is_some_and(|gain| *gain > 0.0)) {
                let keeps: Vec<f64> = members.iter().map(|it| spill.keep(it.name).fraction()).collect();
                spill.anticipate(&members, now);
                for (member, before) in members.iter().zip(keeps) {
                    let load = member.load.map(|load| load * spill.keep(member.name).fraction() / before);
                    self.balancer.expected.extend(config.regions.id(member.name).zip(load));
                }
            }
        }
        self.balancer.pools = Some((layout, pools));
    }

    /// A correction must show in the load before the next one is made.
    fn round_span(&self, config: &Config, now: Mono) -> Duration {
        let ttls = config.services.values().filter(|it| it.steering.spill).map(|it| it.ttl.min);
        let ages = config.regions.ids().filter_map(|id| Some(self.readings.fresh(config, id, now)?.age));
        ttls.chain(ages).fold(SPILL_ROUND, Duration::max)
    }

    /// The forecast for the loss of each region that has `load` and clients.
    pub fn loss_forecasts(&self, now: Mono) -> Vec<LossForecast> {
        let config = &self.setup.config;
        let losses = self.balancer.losses.1.get_or_init(|| {
            let measured: Vec<_> =
                config.regions.iter().filter(|(_, region)| region.load.is_some()).collect();
            let routes = (!measured.is_empty()).then(|| Routes::new(&self.setup, &self.traffic, now));
            let each = |routes: Routes<'_>| {
                measured.iter().map(|(id, _)| routes.flows(&[*id], Departure::Loss)).collect()
            };
            routes.map(each).unwrap_or_default()
        });
        let load = |id| self.readings.fresh(config, id, now).map(|reading| reading.value);
        let forecasts = losses.iter().map(|flows| LossForecast::new(config, flows, &load));
        forecasts.filter(|forecast| !forecast.destinations.is_empty()).collect()
    }

    /// The forecast for the loss of these regions together, with these loads by region; `None` if no load would move.
    pub fn loss_forecast(
        &self,
        lost: &[RegionId],
        loads: &BTreeMap<String, f64>,
        now: Mono,
    ) -> Option<LossForecast> {
        let config = &self.setup.config;
        let flows = Routes::new(&self.setup, &self.traffic, now).flows(lost, Departure::Loss);
        let forecast =
            LossForecast::new(config, &flows, &|id| loads.get(&**config.regions.name(id)).copied());
        (!forecast.destinations.is_empty()).then_some(forecast)
    }

    /// The fresh load of each region, by its name.
    pub(crate) fn loads(&self, now: Mono) -> BTreeMap<String, f64> {
        let config = &self.setup.config;
        let load =
            |id| Some((config.regions.name(id).to_string(), self.readings.fresh(config, id, now)?.value));
        config.regions.ids().filter_map(load).collect()
    }

    /// Tells the `capacity` stages for a plan's target region how much load to expect. A workflow moves its services to
    /// one region, so the whole load of the regions that they leave is expected there.
    pub(crate) fn add_capacity_needs(&self, plan: &mut Plan) {
        let (config, present) = (&self.setup.config, self.loads(self.balancer.concluded));
        let Some(target) = config.regions.get(&plan.activate) else { return };
        let Some((capacity, settings)) = target.capacity.map(f64::from).zip(target.load.as_ref()) else {
            return;
        };
        let loads = self.balancer.stored.before_loss.of(&plan.deactivate).unwrap_or(&present);
        // A source without load has more likely lost its clients already than never had any.
        let Some((from, to)) =
            loads.get(&plan.deactivate).filter(|load| **load > 0.0).zip(loads.get(&plan.activate))
        else {
            return;
        };
        let others = self
            .view()
            .other_sources(plan)
            .into_iter()
            .filter_map(|id| loads.get(&**config.regions.name(id)));
        let load =
            (from + to + others.sum::<f64>()).max(present.get(&plan.activate).copied().unwrap_or_default());
        let need = CapacityNeed { load, shortfall: (load - capacity).max(0.0) };
        for stage in &mut plan.stages {
            if let Op::Capacity(op) = stage.op.inner_mut()
                && op.region == plan.activate
            {
                op.expect(need, load / (capacity * settings.target));
            }
        }
    }
}
