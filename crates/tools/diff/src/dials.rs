//! Finds the dials that a change gives another meaning.

use pointsman_base::{ServiceId, listed};
use pointsman_config::{Config, SwitchedBy};
use pointsman_decide::TrafficConditions;
use serde::{Deserialize, Serialize};

use super::routing::Shares;

/// A dial that no longer does what it did.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DialChange {
    /// The service that was dialled.
    pub service: String,
    /// The dial's shares.
    pub shares: Shares,
    /// The regions with a share that the service no longer has; all of them if it is removed.
    pub lost_regions: Vec<String>,
    /// The dial used to decide alone. Afterwards the service leaves an unhealthy region regardless
    /// of the dial.
    pub follows_health: bool,
}

/// The dials that lose effect.
pub fn dial_changes(old: &Config, new: &Config, conditions: &TrafficConditions) -> Vec<DialChange> {
    let has = |config: &Config, service: ServiceId, region: &str| {
        config
            .regions
            .id(region)
            .is_some_and(|region| config.services[service].regions.contains(&region))
    };
    let owners = new
        .services
        .iter()
        .flat_map(|(id, it)| it.names.iter().map(move |(name, _)| (name, id)));
    let owners: std::collections::HashMap<_, _> = owners.collect();
    let dialled = conditions
        .services
        .iter()
        .filter(|(_, service)| !service.dial.is_empty());
    let changes = dialled.filter_map(|(name, condition)| {
        let was = old.services.id(name)?;
        let renamed = || {
            old.services[was]
                .names
                .iter()
                .find_map(|(name, _)| owners.get(name).copied())
        };
        let is = new.services.id(name).or_else(renamed);
        let used = condition
            .dial
            .iter()
            .filter(|(_, share)| **share > 0)
            .map(|(region, _)| region);
        let lost = used
            .filter(|region| has(old, was, region) && !is.is_some_and(|is| has(new, is, region)));
        Some(DialChange {
            service: name.clone(),
            shares: condition.dial.clone(),
            lost_regions: lost.cloned().collect(),
            follows_health: old.services[was].switched_by == SwitchedBy::Workflow
                && is.is_some_and(|is| new.services[is].switched_by == SwitchedBy::Health),
        })
    });
    changes
        .filter(|change| change.follows_health || !change.lost_regions.is_empty())
        .collect()
}

impl std::fmt::Display for DialChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let shares: Vec<_> = self
            .shares
            .iter()
            .map(|(region, share)| format!("{region}={share}"))
            .collect();
        write!(
            f,
            "{} is dialled to {}, but would ",
            self.service,
            shares.join(" ")
        )?;
        match self.lost_regions.as_slice() {
            [] => f.write_str("follow health instead of the dial alone"),
            lost => write!(f, "no longer answer {}", listed(lost)),
        }
    }
}
