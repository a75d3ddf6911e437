//! Terms of leadership, and the writes of a leader.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_sites::SiteReport;
use pointsman_store_protocol::{SharedWork, StateKey};
use pointsman_workflow::{Engine, ExecutionView};
use serde_json::Value;

use crate::storage::update_log::UpdateLog;
use crate::{Event, Storage};

impl Storage {
    /// Makes this site the leader, with the engine of the shared journal. Returns the shared state.
    #[must_use]
    pub(crate) fn begin_term(
        &mut self,
        engine: &mut Engine,
        rng: &mut fastrand::Rng,
        resumed: bool,
        now: Now,
    ) -> Option<(BTreeMap<String, Value>, Option<Event>)> {
        let term = self.sites_mut()?.begin_term(rng, resumed, now)?;
        self.epoch = term.epoch;
        self.head = term.head;
        Some((term.state, super::replace_engine(engine, term.engine)))
    }

    /// Makes this site a follower. Returns the shared state.
    pub(crate) fn end_term(&mut self, why: &str, now: Now) -> Option<BTreeMap<String, Value>> {
        let sites = self.sites.as_mut()?;
        self.outbox.extend([sites.end_term(self.epoch, why, now)]);
        Some(sites.state())
    }

    /// Takes the leader's write once it is durable. If it has records of the engine, returns the
    /// index of the first one, and the executions that have ended.
    pub(crate) fn shared_written(
        &mut self,
        updates: &mut UpdateLog,
        now: Now,
    ) -> Option<(u64, Vec<ExecutionView>)> {
        let sites = self.sites.as_mut()?;
        let written = sites.take_written()?;
        updates.written();
        sites.note_written(updates.durable(), now.mono);
        let first = self.head + 1;
        self.head += written.entries;
        written.engine.then_some((first, written.settled))
    }

    /// Notifies all sites that a region is released, also those where it waits for failback.
    pub(crate) fn share_release(&mut self, region: &str, now: Now) {
        if let Some(sites) = self.leader_mut() {
            sites.share(StateKey::Release(region), Some(&now.wall));
        }
    }

    /// Passes the outcomes of late calls on.
    pub(crate) fn settle_outcomes(&mut self, setup: &Setup, engine: &mut Engine) {
        let Some(sites) = &mut self.sites else { return };
        self.outbox.extend(sites.settle_outcomes(setup, engine));
        sites
            .late_outcomes()
            .for_each(|outcome| engine.accept_late(outcome));
    }

    /// What to write to the shared store. `stands`: this site wants to lead.
    pub(crate) fn next_shared_work(
        &mut self,
        setup: &Setup,
        updates: &mut UpdateLog,
        rng: &mut fastrand::Rng,
        report: SiteReport,
        stands: bool,
        now: Now,
    ) -> Option<SharedWork> {
        let sites = self.sites.as_mut()?;
        let write = if sites.leads() {
            self.outbox.extend(sites.tidy_orders());
            let has_updates = updates.waiting() > 0;
            sites.next_write(
                self.epoch,
                has_updates,
                |until, room| updates.next_write(until, Some(room)).into_iter().collect(),
                now,
            )
        } else {
            let fill = sites.continue_fill(setup, rng, now);
            if stands { fill } else { None }
        };

        let own = sites.take_own(report, updates.served.head, now);
        Some(SharedWork { write, own, stands })
    }
}
