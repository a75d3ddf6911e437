//! Finds where a database that works is not what it was: other data, lower durability, or slots
//! that a move has left.

use super::Problem;
use crate::databases::replication::Replication;
use crate::situation::log_positions::Positions;
use crate::situation::nodes::facts;

impl Replication<'_> {
    /// `has_moved`: a promotion is on record. Before that, slots on a standby are the operator's
    /// own. `is_alerting`: diverged standbys are reported already. One that stops answering has not
    /// been repaired.
    pub(super) fn differences(
        self,
        positions: &Positions,
        has_moved: bool,
        is_alerting: bool,
    ) -> Vec<Problem> {
        let Some(writer) = self.only_writer() else {
            return Vec::new();
        };

        let standbys = || {
            self.views
                .iter()
                .enumerate()
                .filter_map(|(at, view)| Some((at, facts(view).filter(|it| it.standby)?)))
        };
        let mut problems = Vec::new();

        let diverged: Vec<usize> = (0..self.views.len())
            .filter(|at| {
                facts(&self.views[*at]).map_or(is_alerting, |it| it.standby)
                    && self.has_diverged(positions, *at, writer)
            })
            .collect();
        problems.extend((!diverged.is_empty()).then_some(Problem::DivergedStandbys(diverged)));

        let own = facts(&self.views[writer])
            .and_then(|it| it.semi_sync.as_ref())
            .filter(|it| !it.is_active());
        let lowered = own.zip(positions.semi_sync(&self.op.cluster));
        problems.extend(
            lowered.map(|(own, wanted)| Problem::Asynchronous(writer, own.as_writer(wanted))),
        );

        // A manager keeps slots on its standbys, and advances them.
        let idle = standbys()
            .filter(|(_, it)| has_moved && !self.op.is_managed() && !it.idle_slots.is_empty());
        let idle: Vec<_> = idle.map(|(at, it)| (at, it.idle_slots.clone())).collect();
        problems.extend((!idle.is_empty()).then_some(Problem::IdleSlots(idle)));
        problems
    }
}
