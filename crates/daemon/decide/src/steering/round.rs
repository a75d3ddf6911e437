//! Decides when keeps change: in a regular round, when a region leaves, when its outage is
//! forgiven, and when another site has changed them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_check::Reading;
use pointsman_config::Config;
use pointsman_policy::{OutageState, SPILL_ROUND};
use pointsman_routing::spill::{Member, Spill};
use pointsman_routing::{Setup, Traffic};
use pointsman_sites::{PeerPools, PoolReport};

use super::balancer::{Balancer, BeforeOutage, CachedLosses, CachedPools, Stored};
use super::flows::{Departure, Routes};
use crate::situation::load::Readings;

/// The state from which keeps are decided.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub setup: &'a Setup,
    pub traffic: &'a Traffic,
    pub readings: &'a Readings,
    /// A blind site cannot tell which regions could take clients.
    pub is_blind: bool,
    /// `None` if this site is on its own.
    pub peers: Option<&'a PeerPools<'a>>,
    pub now: Mono,
}

impl<'a> Inputs<'a> {
    fn config(&self) -> &'a Config {
        &self.setup.config
    }

    fn fresh_reading(&self, region: RegionId) -> Option<Reading> {
        self.readings.fresh(self.config(), region, self.now)
    }

    fn routes(&self) -> Routes<'a> {
        Routes::new(self.setup, self.traffic, self.now)
    }
}

/// A change of the stored state.
pub(super) struct Rebalanced {
    /// The keeps before the change.
    pub before: Spill,
    /// The regions that have left, and whose load the others now expect.
    pub gone: Vec<RegionId>,
    /// The regions whose outage was forgiven, so that the earlier keeps were restored.
    pub forgiven: Vec<RegionId>,
}

impl Balancer {
    /// Updates the keeps after a step of `Traffic`. Returns `None` if the stored state is
    /// unchanged.
    pub(super) fn step(&mut self, inputs: Inputs<'_>) -> Option<Rebalanced> {
        let Inputs { traffic, now, .. } = inputs;
        let config = inputs.config();
        self.concluded_at = now;

        let has_traffic_changed = self.cached_losses.revision != traffic.revision();
        if has_traffic_changed {
            self.cached_losses = CachedLosses {
                revision: traffic.revision(),
                flows: OnceLock::new(),
            };
        }

        let has_loads = config.regions.values().any(|region| region.load.is_some());
        if !has_loads && self.stored == Stored::default() && self.reports.is_empty() {
            return None;
        }

        let before = self.stored.clone();
        self.record_peak_loads(inputs);

        let mut gone = Vec::new();
        let mut forgiven = Vec::new();
        if has_traffic_changed {
            if traffic.spills() {
                gone = self.take_departures(config, traffic);
            }
            forgiven = self.undo_forgiven(config, traffic, &mut gone);
        }

        self.run_round_if_due(inputs, &gone, &forgiven);
        self.follow_peers(inputs);
        self.forget_ineffective_keeps(config, traffic);
        for report in &mut self.reports {
            report.keeps = self.stored.spill.part(&report.regions);
        }

        if self.stored == before {
            return None;
        }

        Some(Rebalanced {
            before: before.spill,
            gone,
            forgiven,
        })
    }

    /// Runs the controller when regions have left or a regular round is due, and schedules the next
    /// round.
    fn run_round_if_due(&mut self, inputs: Inputs<'_>, gone: &[RegionId], forgiven: &[RegionId]) {
        let now = inputs.now;
        let next_round = *self.next_round.get_or_insert(now + SPILL_ROUND);
        if inputs.is_blind {
            return;
        }

        if !gone.is_empty() {
            self.anticipate_departures(inputs, gone);
        } else if !forgiven.is_empty() {
            // Just after an outage, the loads still show it. Only postpone the next round.
        } else if next_round <= now && !self.is_simulated {
            self.correct_keeps(inputs);
        } else {
            return;
        }

        self.next_round = Some(now + round_interval(inputs));
    }

    /// Forgets the keeps of forced regions, which keep all their clients anyway. If no service
    /// spills, it forgets all keeps.
    fn forget_ineffective_keeps(&mut self, config: &Config, traffic: &Traffic) {
        let is_forced = |name: &str| {
            config
                .regions
                .id(name)
                .and_then(|id| traffic.eligibility_of(id))
                .is_some_and(|eligibility| eligibility.forced)
        };
        self.stored
            .spill
            .forget(|name| is_forced(name) || !traffic.spills());
    }

    /// Saves the keeps when regions leave, and restores them when an outage is forgiven. Returns
    /// the forgiven regions.
    ///
    /// `gone` has the regions that have just left. The restored keeps account for no departure, so
    /// `gone` is then replaced by all regions that are still away.
    fn undo_forgiven(
        &mut self,
        config: &Config,
        traffic: &Traffic,
        gone: &mut Vec<RegionId>,
    ) -> Vec<RegionId> {
        let saved = self
            .stored
            .before_outage
            .take()
            .unwrap_or_else(|| BeforeOutage {
                spill: self.stored.spill.clone(),
                gone: BTreeSet::new(),
            });

        let mut departed: BTreeSet<RegionId> = saved
            .gone
            .iter()
            .filter_map(|name| config.regions.id(name))
            .collect();
        departed.extend(gone.iter().copied());

        let mut forgiven = Vec::new();
        let mut unforgiven = Vec::new();
        let mut may_be_forgiven_later = false;
        for region in departed {
            let outage = traffic.outage(config, region);
            if outage == OutageState::Forgiven {
                forgiven.push(region);
            } else {
                unforgiven.push(region);
                may_be_forgiven_later |= outage == OutageState::Brief;
            }
        }

        if !forgiven.is_empty() {
            self.stored.spill.clone_from(&saved.spill);
            self.expected.clear();
            gone.clone_from(&unforgiven);
            gone.retain(|region| !self.answered.contains(*region));
        }

        if may_be_forgiven_later {
            let names = unforgiven
                .iter()
                .map(|id| config.regions.name(*id).to_string());
            self.stored.before_outage = Some(BeforeOutage {
                spill: saved.spill,
                gone: names.collect(),
            });
        }

        forgiven
    }

    /// Rebuilds this site's reports, and copies the keeps of each pool that another site steers.
    fn follow_peers(&mut self, inputs: Inputs<'_>) {
        let config = inputs.config();
        let previous_reports = std::mem::take(&mut self.reports);
        self.steering_sites.clear();

        let Some(peers) = inputs.peers else { return };
        if inputs.is_blind || self.is_simulated {
            return;
        }

        for pool in self.pools(inputs) {
            let known_loads = pool
                .iter()
                .filter(|id| inputs.fresh_reading(**id).is_some())
                .count();
            let regions = pool
                .iter()
                .map(|id| config.regions.name(*id).to_string())
                .collect();
            let report = PoolReport::new(regions, known_loads, &previous_reports, peers);

            if let Some((site, source)) = report.source(&config.site.name, peers) {
                self.stored.spill.adopt(&report.regions, &source.keeps);
                for region in &report.regions {
                    self.steering_sites.insert(region.clone(), site.to_owned());
                }
            }

            self.reports.push(report);
        }
    }

    /// The groups of regions between which spill can move clients now.
    fn pools(&mut self, inputs: Inputs<'_>) -> Vec<BTreeSet<RegionId>> {
        let layout = inputs.traffic.layout();
        if let Some(cached) = &self.cached_pools
            && cached.layout == layout
        {
            return cached.pools.clone();
        }

        let pools = if inputs.traffic.spills() {
            inputs.routes().pools()
        } else {
            Vec::new()
        };
        self.cached_pools = Some(CachedPools {
            layout,
            pools: pools.clone(),
        });
        pools
    }

    /// Records the loads of the working regions, and saves their peaks when a region goes out of
    /// service.
    fn record_peak_loads(&mut self, inputs: Inputs<'_>) {
        let config = inputs.config();
        let mut out_of_service = Vec::new();
        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let Some(eligibility) = inputs.traffic.eligibility_of(id) else {
                continue;
            };
            if config.regions[id].load.is_none() {
                continue;
            }
            if !eligibility.fit() {
                out_of_service.push(name);
                continue;
            }

            // Before its first probe, a region may have failed while no daemon ran.
            let is_known_to_work = !eligibility.unmeasured || config.regions[id].layers.is_empty();
            if is_known_to_work && let Some(reading) = inputs.fresh_reading(id) {
                self.peaks.record(name, reading.value, inputs.now);
            }
        }

        self.stored
            .before_loss
            .update(&out_of_service, &mut self.peaks, inputs.now);
    }

    /// The regions that have left all answers since the last call, because they are no longer fit.
    fn take_departures(&mut self, config: &Config, traffic: &Traffic) -> Vec<RegionId> {
        let answered_before = std::mem::replace(&mut self.answered, traffic.answered(config));
        let is_unfit = |region: RegionId| {
            traffic
                .eligibility_of(region)
                .is_some_and(|eligibility| !eligibility.fit())
        };

        answered_before
            .iter()
            .filter(|region| !self.answered.contains(*region) && is_unfit(*region))
            .collect()
    }

    /// A regular round: corrects the keeps of each pool by the measured loads.
    fn correct_keeps(&mut self, inputs: Inputs<'_>) {
        let pools = self.pools(inputs);
        self.expected.clear();
        self.expire_keeps_outside(&pools, inputs);

        for pool in &pools {
            let members = pool_members(pool, inputs, |_, measured| measured);
            self.stored.spill.correct(&members, inputs.now);
        }
    }

    /// Sets the keeps for the load that the remaining regions will get from the regions that have
    /// just left, before that load can be measured.
    fn anticipate_departures(&mut self, inputs: Inputs<'_>, gone: &[RegionId]) {
        let Inputs { readings, now, .. } = inputs;
        let config = inputs.config();
        let pools = self.pools(inputs);

        // The load from an earlier departure may not show in the measurements yet.
        let expected = std::mem::take(&mut self.expected);
        let at_least_expected = |region: RegionId, measured: f64| {
            expected
                .get(&region)
                .map_or(measured, |expected| expected.max(measured))
        };

        let mut gains: BTreeMap<RegionId, f64> = BTreeMap::new();
        if !pools.is_empty() {
            for (from, flows) in inputs.routes().flows(gone, Departure::Past) {
                let measured = readings.before_loss(config, from, now).unwrap_or_default();
                let load = at_least_expected(from, measured);
                for (to, flow) in flows {
                    *gains.entry(to).or_default() += load * flow.likely;
                }
            }
        }
        let gain = |region: RegionId| gains.get(&region).copied().unwrap_or_default();

        self.expire_keeps_outside(&pools, inputs);
        for pool in &pools {
            if pool.iter().any(|region| gain(*region) > 0.0) {
                let members = pool_members(pool, inputs, |region, measured| {
                    at_least_expected(region, measured) + gain(region)
                });
                self.anticipate_in_pool(config, &members, now);
            }
        }
    }

    /// Sets the keeps of one pool, and records the load that each member should have with its new
    /// keep.
    fn anticipate_in_pool(&mut self, config: &Config, members: &[Member<'_>], now: Mono) {
        let spill = &mut self.stored.spill;
        let keeps_before: Vec<f64> = members
            .iter()
            .map(|member| spill.keep(member.name).fraction())
            .collect();
        spill.anticipate(members, now);

        for (member, keep_before) in members.iter().zip(keeps_before) {
            if let Some(region) = config.regions.id(member.name)
                && let Some(load) = member.load
            {
                let keep = spill.keep(member.name).fraction();
                self.expected.insert(region, load * keep / keep_before);
            }
        }
    }

    /// Lets the keeps of regions that are in no pool expire, because they have no effect.
    fn expire_keeps_outside(&mut self, pools: &[BTreeSet<RegionId>], inputs: Inputs<'_>) {
        let is_in_pool = |name: &str| {
            let region = inputs.config().regions.id(name);
            region.is_some_and(|region| pools.iter().any(|pool| pool.contains(&region)))
        };
        self.stored.spill.expire(is_in_pool, inputs.now);
    }
}

/// The regions of a pool as the controller needs them. `adjust_load` turns a region's measured load
/// into the load that the controller should assume.
fn pool_members<'a>(
    pool: &BTreeSet<RegionId>,
    inputs: Inputs<'a>,
    adjust_load: impl Fn(RegionId, f64) -> f64,
) -> Vec<Member<'a>> {
    let regions = &inputs.config().regions;
    let mut members = Vec::new();
    for &id in pool {
        if let Some(capacity) = regions[id].capacity
            && let Some(settings) = &regions[id].load
        {
            members.push(Member {
                name: regions.name(id),
                capacity: capacity.into(),
                target: settings.target,
                load: inputs
                    .fresh_reading(id)
                    .map(|reading| adjust_load(id, reading.value)),
            });
        }
    }

    members
}

/// The time until the next round. A correction must show in the load before the next one is made,
/// so the interval covers the TTLs of the services that spill and the age of each load.
fn round_interval(inputs: Inputs<'_>) -> Duration {
    let config = inputs.config();
    let ttls = config
        .services
        .values()
        .filter(|service| service.steering.spill)
        .map(|service| service.ttl.min);
    let ages = config
        .regions
        .ids()
        .filter_map(|region| inputs.fresh_reading(region))
        .map(|reading| reading.age);

    ttls.chain(ages).fold(SPILL_ROUND, Duration::max)
}
