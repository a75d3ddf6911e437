//! The part of the daemon's state that decides answers, by name, so that it can be applied to
//! another configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, Index as _, Mono, RegionId, ServiceId, Timestamp, listed};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::{
    Allowance, Assignment, Dial, Eligibility, EndpointReadiness, Membership, Portion,
};
use pointsman_policy::{DrainTarget, PoolHealth};
use pointsman_region::Fault;
use serde::{Deserialize, Serialize};

use super::service::ServiceState;
use super::{ServiceMemory, Traffic};
use crate::Setup;
use crate::dial_book::displaced;
use pointsman_health_tracker::HealthTracker;

fn is_usual<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Health, orders, waits, ramps, floors and spill. Only what is unusual is listed, so the default
/// is a good day.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficConditions {
    /// By the region's name.
    pub regions: BTreeMap<String, RegionCondition>,
    /// By the service's name.
    pub services: BTreeMap<String, ServiceCondition>,
    /// By DNS name: the services that a changed policy cannot move freely.
    #[serde(rename = "homes", skip_serializing_if = "is_usual")]
    pub assignments: BTreeMap<String, AssignmentCondition>,
    /// By the pool's name.
    #[serde(skip_serializing_if = "is_usual")]
    pub pools: BTreeMap<String, PoolHealth>,
    /// The drained addresses, and the regions that are drained for one service.
    #[serde(skip_serializing_if = "is_usual")]
    pub drains: Vec<DrainTarget>,
    /// The keep of each region that spills.
    #[serde(skip_serializing_if = "is_usual")]
    pub keeps: BTreeMap<String, Portion>,
    /// See [`Allowance::frozen`].
    #[serde(skip_serializing_if = "is_usual")]
    pub frozen: BTreeMap<String, BTreeMap<String, Portion>>,
    /// When they were observed, if any service has a history.
    #[serde(skip_serializing_if = "is_usual")]
    pub at: Option<Timestamp>,
}

/// What is unusual about a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionCondition {
    /// `None`: healthy, or not known yet.
    pub health: Option<Health>,
    /// An operator keeps traffic off the region.
    pub drained: bool,
    /// An operator keeps traffic on the region.
    pub forced: bool,
    /// The region has an open obligation.
    pub quarantined: bool,
    /// An operator holds the region out.
    #[serde(skip_serializing_if = "is_usual")]
    pub held: bool,
    /// `health` is the last known one.
    #[serde(skip_serializing_if = "is_usual")]
    pub unmeasured: bool,
    /// How it fails.
    #[serde(skip_serializing_if = "is_usual")]
    pub fault: Fault,
}

/// What is unusual about a service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceCondition {
    /// The regions that are worse for this service than for others, because of its own checks.
    pub health: BTreeMap<String, Health>,
    /// The regions that are fit again and wait for failback.
    pub waiting: Vec<String>,
    /// The regions that are answered, if anything but its dial is unusual.
    pub answered: Vec<String>,
    /// The shares of its dial; empty if the policy decides.
    pub dial: BTreeMap<String, u32>,
    /// A workflow switches it, and the site has no shared state.
    #[serde(skip_serializing_if = "is_usual")]
    pub lacks_orders: bool,
    /// The regions that differ for this service in more than their health.
    #[serde(skip_serializing_if = "is_usual")]
    pub places: BTreeMap<String, PlaceCondition>,
    /// The regions that are not members.
    #[serde(skip_serializing_if = "is_usual")]
    pub absent: BTreeMap<String, StoredAbsence>,
    /// Its stored state, without orders.
    #[serde(skip_serializing_if = "is_usual")]
    pub history: ServiceMemory,
}

/// Where a service that a workflow switches is before its first dial, and where it may go.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AssignmentCondition {
    /// Where the service is.
    #[serde(rename = "home")]
    pub assignment: Assignment,
    /// The regions to which a dial would be accepted.
    pub allowed: Vec<String>,
    /// The move that was refused.
    pub refused: Option<Assignment>,
    /// The regions that take no writes, each with the reason.
    pub standbys: BTreeMap<String, String>,
    /// Where the leader has the service.
    pub shared: Option<Assignment>,
}

/// A region, as one service sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PlaceCondition {
    pub(super) unmeasured: bool,
    pub(super) fault: Fault,
    pub(super) readiness: EndpointReadiness,
}

/// A [`Membership::Out`] that does not depend on the clock of a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredAbsence {
    was_member: bool,
    fit_for: Option<Duration>,
    released: bool,
}

impl PlaceCondition {
    fn of(
        &Eligibility {
            unmeasured,
            fault,
            readiness,
            ..
        }: &Eligibility,
    ) -> Self {
        Self {
            unmeasured,
            fault,
            readiness,
        }
    }
}

impl TrafficConditions {
    /// Why a daemon would refuse a configuration because it would move a service that a workflow
    /// switches.
    pub fn displaced(&self, old: &Config, new: &Setup) -> Option<String> {
        let dialled = self
            .services
            .iter()
            .filter(|(_, service)| !service.dial.is_empty());
        let dials: BTreeMap<&str, Dial> = dialled
            .map(|(name, it)| {
                (
                    name.as_str(),
                    Dial {
                        shares: it.dial.clone(),
                        ..Dial::default()
                    },
                )
            })
            .collect();
        displaced(old, &new.config, |id| dials.get(&**old.services.name(id)))
            .or_else(|| self.homeless(new))
    }

    /// Describes a service that could neither stay nor move.
    pub fn homeless(&self, new: &Setup) -> Option<String> {
        let config = &*new.config;
        let mut switched = config
            .services
            .iter()
            .filter(|(_, it)| it.switched_by == SwitchedBy::Workflow);
        switched.find_map(|(id, service)| {
            let condition = service
                .names
                .iter()
                .find_map(|(name, _)| self.assignments.get(&name.to_string()));
            let AssignmentCondition {
                assignment,
                standbys,
                refused,
                ..
            } = condition.filter(|it| !it.assignment.is_usable(service, &config.regions))?;
            let to = Assignment::of(new.audiences[id.position()].trees(), &config.regions);
            let standby = to
                .gains(assignment)
                .find_map(|region| standbys.get(region))
                .map(String::as_str);
            let why =
                standby.or((refused.as_ref() == Some(&to)).then_some("its move was refused"))?;
            Some(format!(
                "{} is in {}, which its new policy does not name, and {why}: move the service \
                 first, or keep the region",
                config.services.name(id),
                listed(&assignment.regions())
            ))
        })
    }

    /// The state of a service under these conditions, without its dial.
    pub(super) fn state_of(&self, config: &Config, id: ServiceId, now: Mono) -> ServiceState {
        let Some(service) = self.services.get(&**config.services.name(id)) else {
            return ServiceState::default();
        };

        let answered = service
            .answered
            .iter()
            .map(|name| (name.as_str(), Membership::In));

        // An earlier release lists only these.
        let waiting = service
            .waiting
            .iter()
            .map(|name| (name.as_str(), Membership::restored_out()));
        let absent = service.absent.iter().map(
            |(
                name,
                &StoredAbsence {
                    was_member,
                    fit_for,
                    released,
                },
            )| {
                (
                    name.as_str(),
                    Membership::Out {
                        was_member,
                        fit_since: fit_for.map(|span| now - span),
                        released,
                    },
                )
            },
        );
        let members = answered.chain(waiting).chain(absent);
        let mut state = ServiceState::resumed(config, id, service.history.clone(), members);
        state.lacks_orders = service.lacks_orders;
        state.reclassify(
            service
                .answered
                .iter()
                .filter_map(|name| config.regions.id(name))
                .collect(),
        );
        state
    }

    /// The allowance of each region; empty if all of them keep all of their clients.
    pub(super) fn allowances(&self, config: &Config) -> Vec<Allowance> {
        let keep = |keeps: &BTreeMap<String, Portion>, name: &str| {
            keeps.get(name).copied().unwrap_or(Portion::ALL)
        };
        let all = |keeps| {
            config
                .regions
                .names()
                .map(|name| keep(keeps, name))
                .collect()
        };

        if self.keeps.is_empty() {
            return Default::default();
        }

        config
            .regions
            .names()
            .map(|name| Allowance {
                keep: keep(&self.keeps, name),
                frozen: self.frozen.get(name).map(all),
            })
            .collect()
    }
}

impl Traffic {
    /// The conditions as of the last step.
    pub fn conditions(&self, config: &Config, health_tracker: &HealthTracker) -> TrafficConditions {
        let mut conditions = TrafficConditions::default();
        let Some(now) = self.stepped else {
            return conditions;
        };

        let pools = health_tracker
            .pools
            .iter()
            .filter(|(_, it)| !it.failed.is_empty() || !it.unknown.is_empty());
        conditions.pools = pools
            .map(|(id, it)| (config.pools.name(id).to_string(), it.clone()))
            .collect();
        conditions.drains = self.drains.keys().cloned().collect();
        for (id, region) in self.eligibility.iter() {
            let name = || config.regions.name(id).to_string();
            let Eligibility {
                known,
                drained,
                forced,
                quarantined,
                held,
                unmeasured,
                fault,
                ..
            } = *region;
            let health = known.filter(|health| *health != Health::Healthy);
            let unmeasured = unmeasured && known.is_some();
            let condition = RegionCondition {
                health,
                drained,
                forced,
                quarantined,
                held,
                unmeasured,
                fault,
            };
            conditions
                .regions
                .extend((!is_usual(&condition)).then(|| (name(), condition)));
            let Some(Allowance { keep, frozen }) = self.allowances.get(id.position()) else {
                continue;
            };

            conditions
                .keeps
                .extend((*keep < Portion::ALL).then(|| (name(), *keep)));
            let named = |keeps: Vec<Portion>| {
                config
                    .regions
                    .names()
                    .map(str::to_owned)
                    .zip(keeps)
                    .collect()
            };

            conditions
                .frozen
                .extend(frozen.clone().map(|keeps| (name(), named(keeps))));
        }

        for id in config.services.ids() {
            let condition = self.service_condition(config, id, now.mono);
            if !is_usual(&condition.history) {
                conditions.at = Some(now.wall);
            }

            if !is_usual(&condition) {
                conditions
                    .services
                    .insert(config.services.name(id).to_string(), condition);
            }
        }

        conditions
    }

    fn service_condition(&self, config: &Config, id: ServiceId, now: Mono) -> ServiceCondition {
        let name = |region: RegionId| config.regions.name(region).to_string();
        let state = &self.services[id];
        let follows_health = config.services[id].switched_by == SwitchedBy::Health;
        let mut condition = ServiceCondition::default();
        for (&region, member) in state.roster.members() {
            let general = &self.eligibility[region];
            let own = &self.eligibility_in(id)[region];
            let worse = own
                .known
                .filter(|health| *health != Health::Healthy && own.known > general.known);

            // What only a pool causes follows from `pools`.
            let worse = if own.pool_grade.is_none() {
                worse
            } else {
                None
            };
            condition
                .health
                .extend(worse.map(|health| (name(region), health)));
            if own.known.is_some() && PlaceCondition::of(own) != PlaceCondition::of(general)
                || own.readiness != EndpointReadiness::Ready
            {
                condition
                    .places
                    .insert(name(region), PlaceCondition::of(own));
            }

            if let Membership::Out {
                was_member,
                fit_since,
                released,
            } = *member
            {
                let absence = StoredAbsence {
                    was_member,
                    fit_for: fit_since.map(|since| now.since(since)),
                    released,
                };
                condition
                    .absent
                    .extend(follows_health.then(|| (name(region), absence)));
                condition
                    .waiting
                    .extend((was_member && own.fit()).then(|| name(region)));
            }
        }

        if follows_health {
            condition.history = state.history(config);
        }

        let is_degraded =
            |region: &RegionId| self.eligibility[*region].known == Some(Health::Degraded);
        if !is_usual(&condition) || state.roster.members().keys().any(is_degraded) {
            condition.answered = state.answered().into_iter().map(name).collect();
        }

        condition.lacks_orders = state.lacks_orders && !follows_health;
        condition.dial = state
            .dial()
            .map(|dial| dial.shares.clone())
            .unwrap_or_default();
        condition
    }

    /// Replaces the waits, ramps and floors by those of another daemon.
    pub fn assume(&mut self, config: &Config, conditions: &TrafficConditions, now: Mono) {
        for (id, state) in self.services.iter_mut() {
            if config.services[id].switched_by == SwitchedBy::Health {
                *state = ServiceState {
                    dial: state.dial.take(),
                    ..conditions.state_of(config, id, now)
                };
            }
        }
        self.touched = true;
    }
}
