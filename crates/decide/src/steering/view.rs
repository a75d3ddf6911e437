//! Ramp, floor and spill, as shown to operators.

use std::time::Duration;

use pointsman_base::{Mono, Now, Prefix, RegionId, ServiceId, listed, rounded_up_span};
use pointsman_region::{Outcome, Pick, Portion, Reason};
use pointsman_table::rank_of;
use serde::{Deserialize, Serialize};

use crate::Daemon;
use crate::load::show_load;

/// How steering changes the clients of one region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SteeringView {
    /// The fraction of its clients that it keeps in services that spill.
    pub keep: f64,
    /// Its load is stale, so `keep` does not follow it.
    pub frozen: bool,
    /// The number of services in which its clients return gradually.
    pub ramps: usize,
    /// The number of services whose floor has re-admitted it.
    pub readmissions: usize,
}

impl SteeringView {
    /// What steering does to the region; empty if it does nothing.
    pub fn describe(&self) -> Vec<String> {
        let services = |count: usize| format!("{count} service{}", if count == 1 { "" } else { "s" });
        let frozen = if self.frozen { " (frozen)" } else { "" };
        let parts = [
            (self.keep < 1.0).then(|| format!("keeps {} of its clients{frozen}", Portion::of(self.keep))),
            (self.ramps > 0).then(|| format!("clients return gradually in {}", services(self.ramps))),
            (self.readmissions > 0).then(|| format!("re-admitted in {}", services(self.readmissions))),
        ];
        parts.into_iter().flatten().collect()
    }
}

impl Daemon {
    /// The steering of each region, in their order; empty if no service has a ramp, a floor or spill.
    pub fn steering_views(&self) -> Vec<SteeringView> {
        let config = &self.setup.config;
        let steered = config.services.iter().filter(|(_, service)| service.steering.moves_clients());
        let mut steered = steered.map(|(id, _)| self.traffic.steer(config, id)).peekable();
        if steered.peek().is_none() {
            return Vec::new();
        }
        let views = config.regions.ids().map(|id| self.intake(id)).map(|intake| SteeringView {
            keep: intake.keep.fraction(),
            frozen: intake.is_stale,
            ramps: 0,
            readmissions: 0,
        });
        let mut views: Vec<SteeringView> = views.collect();
        for steer in steered {
            for (region, _) in steer.returns.iter().filter(|(id, _)| steer.returns.portion(*id) < Portion::ALL) {
                views[usize::from(region.0)].ramps += 1;
            }
            steer.readmitted.iter().for_each(|region| views[usize::from(region.0)].readmissions += 1);
        }
        views
    }

    /// Adds the numbers of ramp and spill to the reasons of a service's regions.
    pub(crate) fn explain_steering(&self, id: ServiceId, reasons: &mut [Reason], now: Now) {
        let config = &self.setup.config;
        let (service, steer) = (&config.services[id], self.traffic.steer(config, id));
        for (region, reason) in service.regions.iter().zip(reasons) {
            if let Some(end) = steer.returns.ramp_ends(*region, &service.steering) {
                let left = rounded_up_span(Duration::try_from(end.duration_since(now.wall)).unwrap_or_default());
                let portion = steer.returns.portion(*region);
                reason.words += &format!("; it has {portion} of its clients back, and gets all of them in {left}");
            }
            if service.steering.spill {
                let keep = steer.intake(*region).keep;
                let keeps = if keep < Portion::ALL { format!("it keeps {keep} of its clients: ") } else { String::new() };
                reason.words += &format!("; {keeps}{}", self.describe_load(*region, now.mono));
            }
        }
    }

    /// Which part of a ramp or of spill a client is in; `None` if neither divides its class.
    pub(crate) fn explain_rank(&self, outcome: &Outcome, client: &Prefix) -> Option<String> {
        let Pick::Ranked(parts) = &outcome.pick else { return None };
        let rank = rank_of(client);
        let position = parts.iter().position(|(end, _)| rank < end.ranks())?;
        let start = position.checked_sub(1).map_or(0, |before| parts[before].0.ranks());
        let (end, pick) = &parts[position];
        let regions: Vec<_> = pick.regions().into_iter().map(|id| &**self.setup.config.regions.name(id)).collect();
        let (all, last) = (Portion::ALL.ranks(), end.ranks() - 1);
        Some(format!("its network has rank {rank} of {all}; ranks {start} to {last} get {}", listed(&regions)))
    }

    pub(super) fn describe_load(&self, region: RegionId, now: Mono) -> String {
        let config = &self.setup.config;
        let settings = &config.regions[region];
        match (self.readings.fresh(config, region, now), settings.capacity, &settings.load) {
            (Some(reading), Some(capacity), Some(load)) => {
                let (value, target) = (show_load(reading.value), show_load(load.target * f64::from(capacity)));
                format!("its load is {value} of {capacity}, with a target of {target}")
            }
            _ => "its load is not known".to_owned(),
        }
    }
}
