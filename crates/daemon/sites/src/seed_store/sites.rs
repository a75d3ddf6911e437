//! Starts and continues the fill when it is this site's turn.

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_store_protocol::{LeaderWrite, StateKey, Unverified};

use super::Fill;
use crate::Sites;
use crate::content::Content;

impl Sites {
    /// The next write of this site's copy, if it is this site's turn and it holds the key `leader`.
    pub fn continue_fill(
        &mut self,
        setup: &Setup,
        rng: &mut fastrand::Rng,
        now: Now,
    ) -> Option<LeaderWrite> {
        let term = self.term?;
        let recovery = self.recovery.as_ref()?;
        if recovery.fill.is_none() && self.should_fill(&setup.config, now.mono) {
            let fill = self.plan_fill(setup, &recovery.store, term, rng);
            self.recovery.as_mut()?.fill = Some(fill);
        }

        let recovery = self.recovery.as_mut()?;
        let fill = recovery.fill.as_mut()?;
        let changes = fill.next(&self.name, &recovery.store, now)?;
        Some(LeaderWrite { term, changes })
    }

    fn plan_fill(
        &self,
        setup: &Setup,
        store: &Content,
        term: u64,
        rng: &mut fastrand::Rng,
    ) -> Fill {
        let reported = if self.is_recovering() {
            self.reported_copies(&setup.config).into_values().collect()
        } else {
            Vec::new()
        };
        let head = self.head().unwrap_or(self.embedded_head);
        let mut fill = Fill::new(&self.copy, head, &reported, store, term, rng.u64(..));

        // A site that started without any state cannot tell a first installation from the loss of
        // all state. The leader must first ask the databases whether they record a promotion.
        let moves_writers = setup
            .workflows
            .iter()
            .any(|workflow| !workflow.clusters().is_empty());
        if self.knowledge_tracker.start().is_some() && moves_writers {
            fill.target.set(StateKey::Unverified, &Unverified::Empty);
        }

        fill
    }
}
