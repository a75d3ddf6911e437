//! Decides the answers of any configuration under a daemon's conditions, as that daemon would after
//! a reload.

use std::borrow::Cow;
use std::time::Duration;

use pointsman_base::{Health, Mono, Named, Now, RegionId, ServiceId};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::PoolHealth;
use pointsman_policy::{Allowance, Assignment, Choice, Dial, Eligibility, Tree, has_records};
use pointsman_region::Fault;

use super::service::Inputs;
use super::verdicts::Verdicts;
use super::{AssignmentCondition, RegionCondition, TrafficConditions};

/// The present on a clock that is older than any wait.
const NOW: Mono = Mono(Duration::from_secs(u32::MAX as u64));

/// One configuration under some conditions.
#[derive(Debug)]
pub struct Outlook<'a> {
    config: &'a Config,
    conditions: &'a TrafficConditions,
    eligibility: Named<RegionId, Eligibility>,
    allowances: Vec<Allowance>,
    verdicts: Verdicts,
}

impl<'a> Outlook<'a> {
    /// `lost`: the name of one more region that has just failed.
    pub fn new(config: &'a Config, conditions: &'a TrafficConditions, lost: Option<&str>) -> Self {
        let eligibility = config.regions.map(|id, _| {
            let name = &**config.regions.name(id);
            let mut region = conditions.regions.get(name).copied().unwrap_or_default();
            if lost == Some(name) {
                region = RegionCondition {
                    health: Some(Health::Unreachable),
                    fault: Fault::Other,
                    ..region
                };
            }

            let RegionCondition {
                health,
                drained,
                forced,
                quarantined,
                held,
                unmeasured,
                fault,
            } = region;
            let known = health.or(Some(Health::Healthy));
            Eligibility {
                known,
                drained,
                forced,
                quarantined,
                held,
                unmeasured,
                fault,
                ..Eligibility::HEALTHY
            }
        });
        let pools = config.pools.map(|id, pool| {
            if lost == Some(config.regions.name(pool.region)) {
                PoolHealth::with_failed(pool.members.iter().map(|member| member.address).collect())
            } else {
                conditions
                    .pools
                    .get(&**config.pools.name(id))
                    .cloned()
                    .unwrap_or_default()
            }
        });
        let verdicts = Verdicts::new(config, |id| &pools[id], conditions.drains.iter());
        Self {
            config,
            conditions,
            verdicts,
            eligibility,
            allowances: conditions.allowances(config),
        }
    }

    /// What decides for each region whether it may serve a service.
    pub fn eligibility(&self, id: ServiceId) -> Cow<'_, Named<RegionId, Eligibility>> {
        let service = &self.config.services[id];
        let condition = self
            .conditions
            .services
            .get(&**self.config.services.name(id));
        let mut all = Cow::Borrowed(&self.eligibility);
        for &region in &service.regions {
            let name = &**self.config.regions.name(region);
            let place = condition.and_then(|it| it.places.get(name));
            let mut own = all[region];
            own.readiness = place.map(|place| place.readiness).unwrap_or_default();

            // A check that the change removes no longer counts.
            if service.layers.contains_key(&region) || service.aliases.contains_key(&region) {
                own.known = own
                    .known
                    .max(condition.and_then(|it| it.health.get(name)).copied());
                own.fault = place.map_or(own.fault, |place| own.fault.max(place.fault));
                own.unmeasured = place.map_or(own.unmeasured, |place| place.unmeasured);
            }

            if !has_records(service, region) {
                own = own.without_address();
            }

            self.verdicts.apply(self.config, id, region, &mut own);
            if own != all[region] {
                all.to_mut()[region] = own;
            }
        }

        all
    }

    /// Where a service would stay, because a dial to its policy's first choice would be refused.
    pub fn stays_in(&self, id: ServiceId, trees: &[Tree]) -> Option<&'a Assignment> {
        let regions = &self.config.regions;
        let service =
            Some(&self.config.services[id]).filter(|it| it.switched_by == SwitchedBy::Workflow)?;
        let AssignmentCondition {
            assignment,
            allowed,
            refused,
            shared,
            ..
        } = service
            .names
            .iter()
            .find_map(|(name, _)| self.conditions.assignments.get(&name.to_string()))?;
        let to = Assignment::of(trees, regions);
        let is_refused = refused.as_ref() == Some(&to)
            || to
                .gains(assignment)
                .any(|region| allowed.iter().all(|it| it != region));
        (is_refused && shared.as_ref() != Some(&to) && assignment.is_usable(service, regions))
            .then_some(assignment)
    }

    /// What a service answers. `trees`: its policy for each class of clients.
    pub fn choice(&self, id: ServiceId, trees: &[Tree], dial: Option<Dial>) -> Choice {
        let Self {
            config,
            conditions,
            allowances,
            ..
        } = self;
        let now = Now {
            mono: NOW,
            wall: conditions.at.unwrap_or_default(),
        };
        let service = &config.services[id];
        let mut state = conditions.state_of(config, id, NOW);
        state.dial = dial;
        state.stays_in = self.stays_in(id, trees).cloned();
        state.roster.advance(service, now.wall);
        state
            .decide(&Inputs {
                config,
                service,
                trees,
                eligibility: &self.eligibility(id),
                verdicts: &self.verdicts,
                allowances,
                now,
            })
            .0
    }
}
