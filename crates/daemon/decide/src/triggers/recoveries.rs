//! Notes when regions recover while a trigger waits, so that the hold-down can begin again.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Mono;

use crate::situation::Situation;
use crate::triggers::Triggers;

/// The regions that have failed while a trigger waited, each with the end of that outage if it is
/// over.
#[derive(Debug, Default)]
pub(super) struct Recoveries(BTreeMap<String, Option<Mono>>);

impl Recoveries {
    pub(super) fn of(&self, region: &str) -> Option<Mono> {
        *self.0.get(region)?
    }
}

impl Triggers {
    /// Every site does this, because any may be the leader when a trigger is due.
    pub(crate) fn note_recoveries(&mut self, situation: Situation<'_>, now: Mono) {
        let outages = &mut self.recoveries.0;
        let waiting = self
            .watches
            .iter()
            .filter(|it| it.state.waits())
            .map(|it| &situation.setup.fleet[it.workflow]);
        let scopes =
            BTreeSet::from_iter(waiting.flat_map(|it| [it.trigger_scope(), it.database_scope]));
        if scopes.is_empty() {
            return outages.clear();
        }

        let config = &situation.setup.config;
        for (scope, region) in scopes
            .into_iter()
            .flat_map(|scope| config.regions.ids().map(move |id| (scope, id)))
        {
            let name = config.health_key(scope, region);
            let health = match scope {
                None => situation.agreement().health(region),
                Some(_) => situation.in_scope(scope).agreed(region).last_health(),
            };
            if health.is_bad() {
                outages.insert(name, None);
            } else if let Some(end) = outages.get_mut(&name) {
                end.get_or_insert(now);
            }
        }
    }
}
