//! Finds the services that a changed policy does not move.

use std::fmt;

use pointsman_base::{Index as _, listed};
use pointsman_decide::{Outlook, Setup, TrafficConditions};
use pointsman_policy::Assignment;
use serde::{Deserialize, Serialize};

/// A service that stays, because `dial` would refuse the move that its new policy asks for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Staying {
    /// Its name.
    pub service: String,
    /// Where its clients are.
    pub regions: Vec<String>,
    /// Where its new policy would send them.
    pub preferred: Vec<String>,
}

pub(crate) fn changes(old: &Setup, new: &Setup, conditions: &TrafficConditions) -> Vec<Staying> {
    let outlook = Outlook::new(&new.config, conditions, None);
    let staying = new.config.services.iter().filter_map(|(id, service)| {
        let trees = new.audiences[id.position()].trees();
        let assignment = outlook.stays_in(id, trees)?;
        let preferred = Assignment::of(trees, &new.config.regions);
        let before = service
            .names
            .iter()
            .find_map(|(name, _)| old.service_of(name))?;
        (Assignment::of(
            old.audiences[before.position()].trees(),
            &old.config.regions,
        ) != preferred)
            .then(|| Staying {
                service: new.config.services.name(id).to_string(),
                regions: assignment.regions(),
                preferred: preferred.regions(),
            })
    });
    staying.collect()
}

impl fmt::Display for Staying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} stays in {}, because a dial to {} would be refused or the leader has not moved it; \
             after the reload, `pointsman status` shows how to move it",
            self.service,
            listed(&self.regions),
            listed(&self.preferred)
        )
    }
}
