//! Ramp, floor and spill, as shown to operators.

use pointsman_policy::Portion;
use serde::{Deserialize, Serialize};

/// How steering changes the clients of one region.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SteeringView {
    /// The fraction of its clients that the region keeps in services that spill.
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
        let mut effects = Vec::new();
        if self.keep < 1.0 {
            let frozen = if self.frozen { " (frozen)" } else { "" };
            effects.push(format!(
                "keeps {} of its clients{frozen}",
                Portion::of(self.keep)
            ));
        }
        if self.ramps > 0 {
            effects.push(format!(
                "clients return gradually in {}",
                count_services(self.ramps)
            ));
        }
        if self.readmissions > 0 {
            effects.push(format!(
                "re-admitted in {}",
                count_services(self.readmissions)
            ));
        }

        effects
    }
}

fn count_services(count: usize) -> String {
    format!("{count} service{}", if count == 1 { "" } else { "s" })
}
