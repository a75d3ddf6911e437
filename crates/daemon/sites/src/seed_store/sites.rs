//! Starts and continues the fill when it is this site's turn.

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_store_protocol::{LeaderWrite, StateKey, Unverified};

use super::Fill;
use crate::Sites;

impl Sites {
    /// The next write of this site's copy, if it is this site's turn and it holds the key `leader`.
    pub fn continue_fill(
        &mut self,
        setup: &Setup,
        rng: &mut fastrand::Rng,
        now: Now,
    ) -> Option<LeaderWrite> {
        let config = &*setup.config;
        let (term, recovery) = self.term.zip(self.recovery.as_ref())?;
        let new = (recovery.fill.is_none() && self.should_fill(config, now.mono)).then(|| {
            let others: Vec<_> = if recovery.alarm().is_some() {
                self.copies(config).into_values().collect()
            } else {
                Vec::new()
            };
            let mut fill = Fill::new(
                &self.copy,
                self.head().unwrap_or(self.embedded),
                &others,
                &recovery.store,
                term,
                rng.u64(..),
            );
            let moves_writers = setup
                .workflows
                .iter()
                .any(|workflow| !workflow.clusters().is_empty());
            if self.assessment.start().is_some() && moves_writers {
                fill.target.set(StateKey::Unverified, &Unverified::Empty);
            }

            fill
        });
        let recovery = self.recovery.as_mut()?;
        recovery.fill = recovery.fill.take().or(new);
        let changes = recovery
            .fill
            .as_mut()?
            .next(&self.name, &recovery.store, now)?;
        Some(LeaderWrite { term, changes })
    }
}
