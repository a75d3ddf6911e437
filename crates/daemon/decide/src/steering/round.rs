//! Decides when keeps change: in a regular round, when a region leaves, when its outage is
//! forgiven, and when another site has changed them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_config::Config;
use pointsman_policy::{OutageState, SPILL_ROUND};
use pointsman_routing::spill::{Member, Spill};
use pointsman_routing::{Setup, Traffic};
use pointsman_sites::{PeerPools, PoolReport};

use super::balancer::{Balancer, BeforeOutage, Stored};
use super::flows::{Departure, Routes};
use crate::situation::load::Readings;

/// What keeps are decided from.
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

/// A change of the stored state.
pub(super) struct Rebalanced {
    pub before: Spill,
    /// The regions whose load was anticipated.
    pub gone: Vec<RegionId>,
    /// The regions whose outage was undone.
    pub forgiven: Vec<RegionId>,
}

impl Balancer {
    /// Follows each step of `Traffic`.
    pub(super) fn step(&mut self, inputs: Inputs<'_>) -> Option<Rebalanced> {
        let Inputs {
            setup,
            traffic,
            is_blind,
            now,
            ..
        } = inputs;
        let config = &*setup.config;
        self.concluded = now;
        let is_changed = self.losses.0 != traffic.revision();
        if is_changed {
            self.losses = (traffic.revision(), OnceLock::new());
        }

        let has_loads = config.regions.values().any(|region| region.load.is_some());
        if !has_loads && self.stored == Stored::default() && self.reports.is_empty() {
            return None;
        }

        let before = self.stored.clone();
        self.note_loads(inputs);
        let mut gone = if is_changed && traffic.spills() {
            self.departures(config, traffic)
        } else {
            Vec::new()
        };
        let forgiven = if is_changed {
            self.undo_forgiven(config, traffic, &mut gone)
        } else {
            Vec::new()
        };
        let is_due =
            *self.next_round.get_or_insert(now + SPILL_ROUND) <= now && !self.has_no_rounds;
        if !is_blind && (is_due || !gone.is_empty() || !forgiven.is_empty()) {
            // Just after an outage, the loads still show it.
            if forgiven.is_empty() || !gone.is_empty() {
                self.control(inputs, &gone);
            }
            self.next_round = Some(now + round_span(inputs));
        }

        self.follow_peers(inputs);

        // A forced region keeps its clients, so its keep has no effect.
        let is_forced = |name: &str| {
            config
                .regions
                .id(name)
                .and_then(|id| traffic.eligibility_of(id))
                .is_some_and(|it| it.forced)
        };

        self.stored
            .spill
            .forget(|name| is_forced(name) || !traffic.spills());
        for report in &mut self.reports {
            report.keeps = self.stored.spill.part(&report.regions);
        }

        (self.stored != before).then_some(Rebalanced {
            before: before.spill,
            gone,
            forgiven,
        })
    }

    /// Remembers the keeps when regions leave, and returns to them when an outage is forgiven.
    /// `gone` then also gets the regions that are still away, whose load must be anticipated again.
    /// Returns the forgiven regions.
    fn undo_forgiven(
        &mut self,
        config: &Config,
        traffic: &Traffic,
        gone: &mut Vec<RegionId>,
    ) -> Vec<RegionId> {
        let unchanged = || BeforeOutage {
            spill: self.stored.spill.clone(),
            gone: BTreeSet::new(),
        };
        let earlier = self.stored.before_outage.take().unwrap_or_else(unchanged);
        let left = earlier
            .gone
            .iter()
            .filter_map(|name| config.regions.id(name))
            .chain(gone.iter().copied());
        let mut states: BTreeMap<_, _> = left.map(|id| (id, traffic.outage(config, id))).collect();
        let forgiven: Vec<_> = states
            .keys()
            .copied()
            .filter(|id| states[id] == OutageState::Forgiven)
            .collect();
        states.retain(|id, _| !forgiven.contains(id));
        if !forgiven.is_empty() {
            self.stored.spill.clone_from(&earlier.spill);
            self.expected.clear();
            *gone = states
                .keys()
                .copied()
                .filter(|id| !self.answered.contains(*id))
                .collect();
        }

        if states.values().any(|state| *state == OutageState::Brief) {
            let gone = states
                .keys()
                .map(|id| config.regions.name(*id).to_string())
                .collect();
            self.stored.before_outage = Some(BeforeOutage { gone, ..earlier });
        }

        forgiven
    }

    /// Copies the keeps of each pool that another site steers.
    fn follow_peers(&mut self, inputs: Inputs<'_>) {
        let Inputs {
            setup,
            readings,
            is_blind,
            peers,
            now,
            ..
        } = inputs;
        let config = &*setup.config;
        let earlier = std::mem::take(&mut self.reports);
        self.sources.clear();
        let Some(peers) = peers else { return };
        if is_blind || self.has_no_rounds {
            return;
        }

        for pool in self.pools(inputs) {
            let loads = pool
                .iter()
                .filter(|id| readings.fresh(config, **id, now).is_some())
                .count();
            let regions = pool
                .iter()
                .map(|id| config.regions.name(*id).to_string())
                .collect();
            let report = PoolReport::new(regions, loads, &earlier, peers);
            if let Some((site, source)) = report.source(&config.site.name, peers) {
                self.stored.spill.adopt(&report.regions, &source.keeps);
                self.sources.extend(
                    report
                        .regions
                        .iter()
                        .map(|region| (region.clone(), site.to_owned())),
                );
            }

            self.reports.push(report);
        }
    }

    fn pools(
        &mut self,
        Inputs {
            setup,
            traffic,
            now,
            ..
        }: Inputs<'_>,
    ) -> Vec<BTreeSet<RegionId>> {
        self.pools
            .take_if(|(layout, _)| *layout != traffic.layout());
        let find = || {
            if traffic.spills() {
                Routes::new(setup, traffic, now).pools()
            } else {
                Vec::new()
            }
        };

        self.pools
            .get_or_insert_with(|| (traffic.layout(), find()))
            .1
            .clone()
    }

    fn note_loads(
        &mut self,
        Inputs {
            setup,
            traffic,
            readings,
            now,
            ..
        }: Inputs<'_>,
    ) {
        let config = &*setup.config;
        let mut out = Vec::new();
        for (id, name) in config.regions.ids().zip(config.regions.names()) {
            let Some(eligibility) = traffic.eligibility_of(id) else {
                continue;
            };
            if config.regions[id].load.is_none() {
                continue;
            }

            // Before its first probe, a region may have failed while no daemon ran.
            let is_working = eligibility.fit()
                && (!eligibility.unmeasured || config.regions[id].layers.is_empty());
            if is_working && let Some(reading) = readings.fresh(config, id, now) {
                self.peaks.note(name, reading.value, now);
            }

            out.extend((!eligibility.fit()).then_some(name));
        }

        self.stored.before_loss.update(&out, &mut self.peaks, now);
    }

    /// The regions that have left all answers since the last call, because they are no longer fit.
    fn departures(&mut self, config: &Config, traffic: &Traffic) -> Vec<RegionId> {
        let before = std::mem::replace(&mut self.answered, traffic.answered(config));
        let is_unfit = |id: RegionId| traffic.eligibility_of(id).is_some_and(|it| !it.fit());
        before
            .iter()
            .filter(|id| !self.answered.contains(*id) && is_unfit(*id))
            .collect()
    }

    fn control(&mut self, inputs: Inputs<'_>, gone: &[RegionId]) {
        let Inputs {
            setup,
            traffic,
            readings,
            now,
            ..
        } = inputs;
        let config = &*setup.config;
        let pools = self.pools(inputs);
        let mut gains: BTreeMap<RegionId, f64> = BTreeMap::new();
        let mut expected = std::mem::take(&mut self.expected);
        expected.retain(|_, _| !gone.is_empty());
        let at_least = |id: RegionId, load: f64| expected.get(&id).map_or(load, |it| it.max(load));
        if !gone.is_empty() && !pools.is_empty() {
            for (from, flows) in Routes::new(setup, traffic, now).flows(gone, Departure::Past) {
                let load = at_least(
                    from,
                    readings.before_loss(config, from, now).unwrap_or_default(),
                );
                flows
                    .iter()
                    .for_each(|(to, flow)| *gains.entry(*to).or_default() += load * flow.likely);
            }
        }

        let member = |id: &RegionId| {
            let region = &config.regions[*id];
            let gain = gains.get(id).copied().unwrap_or_default();
            Some(Member {
                name: config.regions.name(*id),
                capacity: region.capacity?.into(),
                target: region.load.as_ref()?.target,
                load: readings
                    .fresh(config, *id, now)
                    .map(|reading| at_least(*id, reading.value) + gain),
            })
        };

        let spill = &mut self.stored.spill;
        let is_pooled = |id: RegionId| pools.iter().any(|pool| pool.contains(&id));
        spill.expire(|name| config.regions.id(name).is_some_and(is_pooled), now);
        for pool in &pools {
            let members: Vec<Member<'_>> = pool.iter().filter_map(member).collect();
            if gone.is_empty() {
                spill.correct(&members, now);
            } else if pool
                .iter()
                .any(|id| gains.get(id).is_some_and(|gain| *gain > 0.0))
            {
                let keeps: Vec<f64> = members
                    .iter()
                    .map(|it| spill.keep(it.name).fraction())
                    .collect();
                spill.anticipate(&members, now);
                for (member, before) in members.iter().zip(keeps) {
                    let load = member
                        .load
                        .map(|load| load * spill.keep(member.name).fraction() / before);
                    self.expected
                        .extend(config.regions.id(member.name).zip(load));
                }
            }
        }
    }
}

/// A correction must show in the load before the next one is made.
fn round_span(
    Inputs {
        setup,
        readings,
        now,
        ..
    }: Inputs<'_>,
) -> Duration {
    let config = &*setup.config;
    let ttls = config
        .services
        .values()
        .filter(|it| it.steering.spill)
        .map(|it| it.ttl.min);
    let ages = config
        .regions
        .ids()
        .filter_map(|id| Some(readings.fresh(config, id, now)?.age));
    ttls.chain(ages).fold(SPILL_ROUND, Duration::max)
}
