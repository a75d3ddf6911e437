//! Where a service sends its clients, and whether they are served there.

use std::collections::BTreeMap;

use pointsman_base::Health;
use pointsman_decide::view::{PartView, PlaceView, RegionView, ServiceView};
use pointsman_policy::Duty;
use serde::{Deserialize, Serialize};

use super::entry::{Entry, Severity};

/// Whether clients are served. The worst condition sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// Some clients get no region.
    NoAnswer,
    /// Some clients are sent to a region that is unreachable or has no quorum.
    UnhealthyRegion,
    /// Some clients are sent to a pool that is below its minimum.
    ShortPool,
    /// Some clients are sent to a region that is drained or quarantined.
    DrainedRegion,
    /// The service's own checks do not pass in some region.
    OwnChecks,
    /// Some clients are sent to a degraded region.
    DegradedRegion,
    /// Some clients are sent to a region whose health is unknown, or the service has no answer yet.
    Unknown,
    /// All clients are sent to healthy regions.
    Served,
}

impl Entry for Condition {
    fn severity(&self) -> Option<Severity> {
        match self {
            Self::NoAnswer | Self::UnhealthyRegion | Self::ShortPool => Some(Severity::Critical),
            Self::DrainedRegion | Self::OwnChecks => Some(Severity::Warning),
            // The region has the problem, and nothing can be done about it in the service.
            Self::DegradedRegion | Self::Unknown | Self::Served => None,
        }
    }
}

/// The regions of a status, by name.
#[derive(Debug)]
pub struct Regions<'a>(BTreeMap<&'a str, &'a RegionView>);

impl<'a> Regions<'a> {
    /// Indexes the regions.
    pub fn new(regions: &'a [RegionView]) -> Self {
        Self(
            regions
                .iter()
                .map(|region| (region.name.as_str(), region))
                .collect(),
        )
    }

    /// The condition of clients that are sent to a region. `place`: what the service's own checks
    /// say about it.
    fn condition(&self, name: &str, place: Option<&Place>, part: Option<&PartView>) -> Condition {
        let region = self.0.get(name);
        let pool = part.filter(|part| part.pool.is_some());

        // A region without checks has the health that the service's own checks and its pool report.
        let measured = region
            .filter(|region| (place.is_none() && pool.is_none()) || !region.checks.is_empty());
        let of_health = |health: Health, last_known: Option<Health>| match health {
            _ if last_known.unwrap_or(health).is_bad() => Condition::UnhealthyRegion,
            Health::Healthy => Condition::Served,
            Health::Degraded => Condition::DegradedRegion,
            _ => Condition::Unknown,
        };
        let is_drained =
            region.is_some_and(|region| matches!(region.duty, Duty::Drained | Duty::Quarantined));
        let conditions = [
            measured.map(|region| of_health(region.health, region.last_known)),
            place.map(|place| of_health(place.health, place.last_known)),
            pool.map(|it| {
                if it.below_minimum {
                    Condition::ShortPool
                } else {
                    Condition::Served
                }
            }),
            (is_drained || part.is_some_and(|part| part.drained))
                .then_some(Condition::DrainedRegion),
        ];
        conditions
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(Condition::Unknown)
    }
}

/// What a service's own checks say about a region.
#[derive(Debug)]
pub(crate) struct Place {
    pub region: String,
    pub health: Health,
    pub last_known: Option<Health>,
    /// Names of the checks that do not pass.
    pub failing_checks: Vec<String>,
}

impl Place {
    fn of(view: &PlaceView) -> Self {
        let failing = view.checks.iter().filter(|check| check.has_problem());
        Self {
            region: view.region.clone(),
            health: view.health,
            last_known: view.last_known,
            failing_checks: failing.map(|check| check.name.clone()).collect(),
        }
    }
}

/// A region that a service sends clients to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Target {
    /// Name of the region.
    pub region: String,
    /// Its share of the clients about whom nothing is known, if they are split.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent: Option<u64>,
    /// Only clients from certain locations or networks are sent there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_location: bool,
    /// Whether clients are served there.
    pub condition: Condition,
}

/// Where a service sends its clients, and whether they are served there.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Routing {
    /// Name of the service.
    pub name: String,
    /// The worst condition of any of its clients.
    pub condition: Condition,
    /// Each region that some client is sent to.
    pub targets: Vec<Target>,
    /// Names of the service's own checks that do not pass.
    #[serde(skip)]
    pub(super) failing_checks: Vec<String>,
}

/// The regions that one class of clients gets, with their shares.
type Answer = [(String, Option<u32>)];

impl Routing {
    /// The routing of a service in the status.
    pub fn of(service: &ServiceView, regions: &Regions<'_>) -> Self {
        let elsewhere = service
            .elsewhere
            .iter()
            .map(|other| other.answers.as_slice());
        let answers = std::iter::once(service.answers.as_slice()).chain(elsewhere);

        // Before the first conclusion, a view has no reasons.
        let answers = if service.regions.is_empty() {
            Vec::new()
        } else {
            answers.collect()
        };
        Self::new(
            service.name.clone(),
            answers.into_iter(),
            service.places.iter().map(Place::of).collect(),
            &service.parts,
            regions,
        )
    }

    /// `answers`: the different answers, first the one for clients about whom nothing is known.
    pub(crate) fn new<'a>(
        name: String,
        answers: impl Iterator<Item = &'a Answer>,
        places: Vec<Place>,
        parts: &[PartView],
        regions: &Regions<'_>,
    ) -> Self {
        let mut targets: Vec<Target> = Vec::new();
        let mut has_empty_answer = false;
        for (position, answer) in answers.enumerate() {
            has_empty_answer |= answer.is_empty();
            let whole: u64 = answer
                .iter()
                .filter_map(|(_, share)| share.map(u64::from))
                .sum();
            for (region, share) in answer {
                if targets.iter().any(|target| target.region == *region) {
                    continue;
                }

                let share = if position == 0 && answer.len() > 1 && whole > 0 {
                    *share
                } else {
                    None
                };
                targets.push(Target {
                    region: region.clone(),
                    percent: share
                        .map(|share| ((u64::from(share) * 100 + whole / 2) / whole).max(1)),
                    by_location: position > 0,
                    condition: regions.condition(
                        region,
                        places.iter().find(|place| place.region == *region),
                        parts.iter().find(|part| part.region == *region),
                    ),
                });
            }
        }

        let own = places
            .iter()
            .any(|place| place.health != Health::Healthy)
            .then_some(Condition::OwnChecks);
        let conditions = targets.iter().map(|target| target.condition).chain(own);
        let condition = if has_empty_answer {
            Condition::NoAnswer
        } else {
            conditions.min().unwrap_or(Condition::Unknown)
        };
        let failing_checks = places
            .into_iter()
            .flat_map(|place| place.failing_checks)
            .collect();
        Self {
            name,
            condition,
            targets,
            failing_checks,
        }
    }

    /// Whether some clients are sent to this region.
    pub fn sends_to(&self, region: &str) -> bool {
        self.targets.iter().any(|target| target.region == region)
    }
}

impl Entry for Routing {
    fn severity(&self) -> Option<Severity> {
        self.condition.severity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn region(name: &str, health: Health, last_known: Option<Health>, duty: Duty) -> RegionView {
        RegionView {
            load: None,
            steering: None,
            forecast: None,
            name: name.to_owned(),
            location: None,
            health,
            last_known,
            since: None,
            why: String::new(),
            duty,
            duty_why: None,
            generation: 0,
            armed: true,
            together: None,
            measured: true,
            obligations: Vec::new(),
            checks: Vec::new(),
        }
    }

    fn condition(answers: &[&[&str]], own: &[(&str, Health)]) -> Condition {
        let regions = [
            region("fine", Health::Healthy, None, Duty::Active),
            region("dead", Health::Unreachable, None, Duty::Active),
            region("forced", Health::NoQuorum, None, Duty::Forced),
            region(
                "last-seen-dead",
                Health::Unknown,
                Some(Health::Unreachable),
                Duty::Active,
            ),
            region("drained", Health::Healthy, None, Duty::Drained),
            region("degraded", Health::Degraded, None, Duty::Active),
            region("unchecked", Health::Unknown, None, Duty::Active),
        ];
        let answer = |names: &&[&str]| {
            names
                .iter()
                .map(|name| ((*name).to_owned(), None))
                .collect()
        };
        let answers: Vec<Vec<_>> = answers.iter().map(answer).collect();
        let place = |(region, health): &(&str, Health)| Place {
            region: (*region).to_owned(),
            health: *health,
            last_known: None,
            failing_checks: Vec::new(),
        };
        let answers = answers.iter().map(Vec::as_slice);
        let places = own.iter().map(place).collect();
        Routing::new(
            "www".to_owned(),
            answers,
            places,
            &[],
            &Regions::new(&regions),
        )
        .condition
    }

    #[test]
    fn a_service_has_the_condition_of_its_worst_served_clients() {
        assert_eq!(condition(&[&["fine"]], &[]), Condition::Served);
        for bad in ["dead", "forced", "last-seen-dead"] {
            assert_eq!(
                condition(&[&["fine", bad]], &[]),
                Condition::UnhealthyRegion
            );
            assert_eq!(
                condition(&[&["fine"], &[bad]], &[]),
                Condition::UnhealthyRegion
            );
        }

        assert_eq!(condition(&[&["fine"], &[]], &[]), Condition::NoAnswer);
        assert_eq!(
            condition(&[&["drained", "degraded"]], &[]),
            Condition::DrainedRegion
        );
        assert_eq!(condition(&[&["degraded"]], &[]), Condition::DegradedRegion);
        assert_eq!(condition(&[&["unchecked"]], &[]), Condition::Unknown);
        assert_eq!(condition(&[], &[]), Condition::Unknown);
    }

    #[test]
    fn a_services_own_checks_count() {
        assert_eq!(
            condition(&[&["unchecked"]], &[("unchecked", Health::Healthy)]),
            Condition::Served
        );
        assert_eq!(
            condition(&[&["fine"]], &[("fine", Health::Unreachable)]),
            Condition::UnhealthyRegion
        );
        assert_eq!(
            condition(&[&["fine"]], &[("unchecked", Health::Unreachable)]),
            Condition::OwnChecks
        );
    }
}
