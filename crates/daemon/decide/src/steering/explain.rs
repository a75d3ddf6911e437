//! Explains ramp, floor and spill, with their numbers.

use std::time::Duration;

use pointsman_base::{Index as _, Mono, Now, Prefix, RegionId, ServiceId, listed, rounded_up_span};
use pointsman_policy::{Pick, Portion, Reason, Rule};
use pointsman_routing::{Setup, Traffic};
use pointsman_table::rank_of;

use super::SteeringView;
use crate::situation::Situation;
use crate::situation::load::{Readings, show_load};
use crate::steering::Balancer;

impl Balancer {
    /// The steering of each region, in their order; empty if no service has a ramp, a floor or
    /// spill.
    pub fn steering_views(&self, setup: &Setup, traffic: &Traffic) -> Vec<SteeringView> {
        let config = &setup.config;
        let steered = config
            .services
            .iter()
            .filter(|(_, service)| service.steering.moves_clients());
        let mut steered = steered.map(|(id, _)| traffic.steer(config, id)).peekable();
        if steered.peek().is_none() {
            return Vec::new();
        }

        let views = config.regions.names().map(|region| SteeringView {
            keep: self.spill().keep(region).fraction(),
            frozen: self.spill().is_frozen(region),
            ramps: 0,
            readmissions: 0,
        });
        let mut views: Vec<SteeringView> = views.collect();
        for steer in steered {
            for (region, _) in steer
                .returns
                .iter()
                .filter(|(id, _)| steer.returns.portion(*id) < Portion::ALL)
            {
                views[region.position()].ramps += 1;
            }
            steer
                .readmitted
                .iter()
                .for_each(|region| views[region.position()].readmissions += 1);
        }

        views
    }

    /// Adds the numbers of ramp and spill to the reasons of a service's regions.
    pub fn explain_steering(
        &self,
        setup: &Setup,
        readings: &Readings,
        traffic: &Traffic,
        id: ServiceId,
        reasons: &mut [Reason],
        now: Now,
    ) {
        let config = &setup.config;
        let service = &config.services[id];
        let steer = traffic.steer(config, id);
        let outcomes = traffic
            .choice(id)
            .into_iter()
            .flat_map(|choice| &choice.outcomes);
        let mut rules = outcomes.map(|outcome| outcome.rule);
        if !service.steering.moves_clients()
            || !rules.any(|rule| matches!(rule, Rule::Policy { dialled: false, .. }))
        {
            return;
        }

        for (region, reason) in service.regions.iter().zip(reasons) {
            if let Some(end) = steer.returns.ramp_ends(*region, &service.steering) {
                let left = rounded_up_span(
                    Duration::try_from(end.duration_since(now.wall)).unwrap_or_default(),
                );
                let portion = steer.returns.portion(*region);
                reason.description += &format!(
                    "; it has {portion} of its clients back, and gets all of them in {left}"
                );
            }
            if service.steering.spill {
                let keep = steer.keep(*region);
                let keeps = if keep < Portion::ALL {
                    format!("it keeps {keep} of its clients: ")
                } else {
                    String::new()
                };
                reason.description += &format!(
                    "; {keeps}{}",
                    self.describe_load(setup, readings, *region, now.mono)
                );
            }
        }
    }

    pub(super) fn describe_load(
        &self,
        setup: &Setup,
        readings: &Readings,
        region: RegionId,
        now: Mono,
    ) -> String {
        let config = &setup.config;
        let settings = &config.regions[region];
        let load = match (
            readings.fresh(config, region, now),
            settings.capacity,
            &settings.load,
        ) {
            (Some(reading), Some(capacity), Some(load)) => {
                let value = show_load(reading.value);
                let target = show_load(load.target * f64::from(capacity));
                format!("its load is {value} of {capacity}, with a target of {target}")
            }
            _ => "its load is not known".to_owned(),
        };

        match self.sources.get(&**config.regions.name(region)) {
            Some(site) => format!("{load}; the site {site} sets its keep"),
            None => load,
        }
    }
}

impl Situation<'_> {
    /// Which part of a ramp or of spill a client is in; `None` if neither divides its class.
    pub fn explain_rank(&self, id: ServiceId, client: &Prefix) -> Option<String> {
        let class = self.setup.audiences[id.position()].class_of(client).number;
        let Pick::Ranked(parts) = &self.traffic.choice(id)?.outcome(class)?.pick else {
            return None;
        };

        let rank = rank_of(client);
        let position = parts.iter().position(|(end, _)| rank < end.ranks())?;
        let start = position
            .checked_sub(1)
            .map_or(0, |before| parts[before].0.ranks());
        let (end, pick) = &parts[position];
        let regions: Vec<_> = pick
            .regions()
            .into_iter()
            .map(|id| &**self.setup.config.regions.name(id))
            .collect();
        let all = Portion::ALL.ranks();
        let last = end.ranks() - 1;
        Some(format!(
            "its network has rank {rank} of {all}; ranks {start} to {last} get {}",
            listed(&regions)
        ))
    }
}
