//! Notes when regions recover while a trigger waits, so that the hold-down can begin again.

use std::collections::BTreeMap;

use pointsman_base::Mono;

use crate::situation::Situation;
use crate::watch::Triggers;

/// The regions that have failed while a trigger waited, each with the end of that outage if it is over.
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
        if !self.watches.iter().any(|watch| watch.state.waits()) {
            return outages.clear();
        }
        let regions = &situation.setup.config.regions;
        for region in regions.ids() {
            let name = &**regions.name(region);
            if situation.agreement().health(region).is_bad() {
                outages.insert(name.to_owned(), None);
            } else if let Some(end) = outages.get_mut(name) {
                end.get_or_insert(now);
            }
        }
    }
}
