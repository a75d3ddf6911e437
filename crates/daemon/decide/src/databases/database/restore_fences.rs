//! Decides when an undone fence is restored, and when the last promotion is no longer enforced.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_workflow::{DatabaseOp, DatabaseRole, Owed, OwedFence, Promotion};

use super::Database;
use crate::databases::Assessment;

/// Time before a second obligation is opened for a server that still accepts writes. It doubles up
/// to the maximum.
const REOPEN_AFTER: Duration = Duration::from_secs(30);
const REOPEN_AFTER_MAX: Duration = Duration::from_secs(600);
/// How long another server must be the only writer before the recorded promotion is dropped.
const SUPERSEDED_AFTER: Duration = Duration::from_secs(30);

/// When the last obligation for a server was opened, and how long the next one has to wait.
#[derive(Debug)]
pub(super) struct Backoff {
    opened: Mono,
    wait: Duration,
}

impl Database {
    /// The servers for which an obligation is to be opened now. An agent may settle an obligation
    /// without fencing, so a server that keeps accepting writes gets the next one only after a
    /// wait.
    pub(in crate::databases) fn take_servers_to_fence(
        &mut self,
        promotion: &Promotion,
        assessment: &Assessment,
        now: Mono,
    ) -> Vec<usize> {
        let successor_timeline = self
            .successor(promotion)
            .servers
            .iter()
            .map(|&server| self.probed[server].progress.timeline)
            .max();

        self.fence_backoffs.retain(|&server, _| {
            assessment.may_restore && !self.probed[server].is_fenced_or_standby()
        });

        let mut due = Vec::new();
        for &server in &assessment.restore {
            // A server that has followed the successor and was then promoted by hand had no fence.
            // Its agent would decline every obligation to restore one.
            if self.has_followed_successor(server, successor_timeline) {
                continue;
            }

            let wait = match self.fence_backoffs.get(&server) {
                Some(backoff) if now.since(backoff.opened) < backoff.wait => continue,
                Some(backoff) => (backoff.wait * 2).min(REOPEN_AFTER_MAX),
                None => REOPEN_AFTER,
            };
            self.fence_backoffs
                .insert(server, Backoff { opened: now, wait });
            due.push(server);
        }

        due
    }

    /// Whether a server's timeline shows that it has followed the promoted server.
    fn has_followed_successor(&self, server: usize, successor_timeline: Option<u32>) -> bool {
        let op = &self.scope.op;
        let timeline = Some(self.probed[server].progress.timeline);

        if op.properties().timelines_count_promotions {
            timeline >= successor_timeline
        } else if op.elects_locally() {
            // Patroni also begins timelines in a region that was replaced, so only the agent can
            // tell.
            false
        } else {
            timeline > successor_timeline
        }
    }

    /// Whether another server has been the only writer for long enough to drop the recorded
    /// promotion. Call it once for each assessment, because it keeps the time.
    pub(in crate::databases) fn stays_superseded(
        &mut self,
        assessment: &Assessment,
        now: Mono,
    ) -> bool {
        if !assessment.superseded {
            self.superseded_since = None;
            return false;
        }

        let since = *self.superseded_since.get_or_insert(now);
        now.since(since) >= SUPERSEDED_AFTER
    }

    /// The obligation that restores the fence of a server.
    pub(in crate::databases) fn fence_obligation(
        &self,
        promotion: &Promotion,
        server: usize,
    ) -> Owed {
        let nodes = &self.scope.op.nodes;
        let mut op = DatabaseOp {
            role: DatabaseRole::Writer,
            region: promotion.region.clone(),
            ..self.scope.op.clone()
        };

        // An operation promotes the first server of its region, so the successor must come first.
        let first_in_region = nodes
            .iter()
            .position(|node| node.region == promotion.region);
        if let Some(first) = first_in_region
            && let Some(&promoted) = self.successor(promotion).servers.first()
        {
            op.nodes.swap(first, promoted);
        }

        let fence = OwedFence {
            undone: true,
            promotion: promotion.token,
            ..OwedFence::default()
        };
        Owed::fence_of(&op, &nodes[server], fence)
    }
}
