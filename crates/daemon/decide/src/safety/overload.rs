//! The guard against drains and drills that would overload a region. It applies only to regions
//! with `load`.

use std::collections::BTreeMap;

use pointsman_base::{Mono, RegionId, listed};
use pointsman_order::OrderGuard;
use pointsman_policy::OverrideKind;
use pointsman_workflow::{Op, Plan};

use crate::safety::refusal::{BlockerKind, OrderBlocker};
use crate::situation::Situation;
use crate::situation::load::show_load;
use crate::steering::LossForecast;
use crate::steering::flows::{Departure, Routes};

impl Situation<'_> {
    pub(crate) fn against_overload_by_drain(
        &self,
        region: RegionId,
        now: Mono,
    ) -> Option<OrderBlocker> {
        let config = &self.setup.config;
        config.regions[region].load.as_ref()?;
        if !self.traffic.answered(config).contains(region) || self.load(region, now) == Some(0.0) {
            return None;
        }

        // The load of a region that was drained a moment ago has not arrived anywhere yet.
        let is_draining = |id: RegionId| {
            let is_drained = self
                .traffic
                .override_of(id)
                .is_some_and(|order| order.kind == OverrideKind::Drain);
            is_drained && self.load(id, now).is_some()
        };

        let is_leaving = |id: &RegionId| *id == region || is_draining(*id);
        let gone: Vec<RegionId> = config.regions.ids().filter(is_leaving).collect();
        let flows = Routes::new(self.setup, self.traffic, now).flows(&gone, Departure::Drain);
        let targets = flows
            .get(&region)?
            .keys()
            .copied()
            .filter(|id| config.regions[*id].load.is_some());
        let targets: Vec<RegionId> = targets.collect();
        let forecast = LossForecast::new(config, &flows, &|id| self.load(id, now));
        if forecast.overloads() {
            let lost = listed(&forecast.lost);
            let to = forecast.describe_destinations();
            return Some(blocker(format!(
                "without {lost} there would be {to}: {}",
                forecast.verdict()
            )));
        }

        targets
            .first()
            .and_then(|_| self.against_unknown_load(targets.iter().copied().chain([region]), now))
    }

    /// `percent`: the percentage of all clients that the drill moves; `None` for a whole drill.
    pub(crate) fn against_overload_by_drill(
        &self,
        plan: &Plan,
        percent: Option<u32>,
        now: Mono,
    ) -> Option<OrderBlocker> {
        let regions = &self.setup.config.regions;
        let measured = |name: &str| regions.id(name).filter(|id| regions[*id].load.is_some());
        let from = measured(&plan.deactivate)?;
        let to = measured(&plan.activate)?;
        let Some((leaving, own)) = self.load(from, now).zip(self.load(to, now)) else {
            return self.against_unknown_load([from, to].into_iter(), now);
        };

        let mut remaining: Option<&BTreeMap<String, u32>> = None;
        let mut scale: u32 = 100;
        for stage in &plan.stages {
            match stage.op.inner() {
                Op::Dial(dial) => remaining = Some(&dial.shares),
                Op::Capacity(op) if op.region == plan.activate => scale = scale.max(op.percent),
                _ => {}
            }
        }

        let remaining = remaining
            .and_then(|shares| shares.get(&plan.deactivate))
            .copied()
            .unwrap_or_default();
        let own = own
            + self
                .other_sources(plan)
                .into_iter()
                .filter_map(|id| self.load(id, now))
                .sum::<f64>();
        let fraction = percent.map_or(1.0, |percent| {
            f64::from(percent) / f64::from(percent + remaining)
        });
        let load = own + leaving * fraction;
        let capacity = f64::from(regions[to].capacity?) * f64::from(scale) / 100.0;
        (load > capacity).then(|| {
            let load = show_load(load);
            let capacity = show_load(capacity);
            blocker(format!(
                "the drill could bring {} to a load of {load}, above its capacity of {capacity}",
                plan.activate
            ))
        })
    }

    fn against_unknown_load(
        &self,
        regions: impl Iterator<Item = RegionId>,
        now: Mono,
    ) -> Option<OrderBlocker> {
        let unknown = regions.filter(|id| self.load(*id, now).is_none());
        let unknown: Vec<&str> = unknown
            .map(|id| &**self.setup.config.regions.name(id))
            .collect();
        (!unknown.is_empty()).then(|| {
            blocker(format!(
                "the load of {} is not known, so a region may be overloaded",
                listed(&unknown)
            ))
        })
    }

    fn load(&self, region: RegionId, now: Mono) -> Option<f64> {
        self.readings
            .fresh(&self.setup.config, region, now)
            .map(|reading| reading.value)
    }
}

fn blocker(why: String) -> OrderBlocker {
    OrderBlocker::new(BlockerKind::Guard(OrderGuard::Overloaded), why)
}
