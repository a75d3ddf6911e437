//! Chooses the database server that a workflow promotes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Now;
use pointsman_cluster::{DatabaseFacts, NodeView};
use pointsman_workflow::{DatabaseOp, DatabaseRole, ExecutionId};

use crate::safety::harmful_orders::Stages;
use crate::situation::Situation;
use crate::situation::nodes::facts;
use crate::workflows::planner::Planner;

impl Situation<'_> {
    /// Makes the best server of the stage's region its [`DatabaseOp::candidate`], as of the newest
    /// round.
    pub(crate) fn choose_candidate(&self, op: &mut DatabaseOp) {
        let group = self
            .setup
            .config
            .clusters
            .id(&op.cluster)
            .and_then(|cluster| self.servers(cluster));
        let round = group.and_then(|group| self.health_tracker.groups[group].round.as_ref());
        let Some(round) = round else {
            return;
        };
        if op.role != DatabaseRole::Writer || op.patroni.is_some() {
            return;
        }

        // Plan and round list the servers in the order of the configuration.
        let own: Vec<usize> = (0..op.nodes.len())
            .filter(|at| op.nodes[*at].region == op.region)
            .collect();
        let has_diverged = |at: &usize| {
            self.positions
                .has_diverged(&op.cluster, &op.nodes[*at].target.address.to_string())
        };
        let trusted: Vec<usize> = own.iter().copied().filter(|at| !has_diverged(at)).collect();
        if let Some(best) = best(&round.views, &trusted).or_else(|| best(&round.views, &own)) {
            op.nodes.swap(own[0], best);
        }
    }
}

impl Planner<'_> {
    /// The regions of a database to which an execution's workflow could not be run instead.
    pub(crate) fn closed_regions(
        &self,
        execution: &ExecutionId,
        op: &DatabaseOp,
        now: Now,
    ) -> Vec<String> {
        let own = if op.role == DatabaseRole::Writer && op.nodes.len() > 2 {
            self.situation.engine.plan(execution)
        } else {
            None
        };
        let Some(own) = own else { return Vec::new() };
        let is_open = |region: &str| {
            self.plan(
                &own.workflow,
                Some(region),
                &own.deactivate,
                &BTreeMap::new(),
            )
            .is_ok_and(|plan| {
                plan.writer_target() == region
                    && self
                        .situation
                        .against_plan(&Stages::of(&plan), now)
                        .is_empty()
            })
        };

        let others: BTreeSet<&String> = op
            .nodes
            .iter()
            .map(|node| &node.region)
            .filter(|it| **it != op.region)
            .collect();
        others
            .into_iter()
            .filter(|region| !is_open(region))
            .cloned()
            .collect()
    }
}

/// The best of the servers at the positions `own`; `None` if none of them responds.
fn best(views: &[NodeView], own: &[usize]) -> Option<usize> {
    let newest = views
        .iter()
        .filter_map(facts)
        .map(|facts| facts.timeline)
        .max();
    let has_role = |facts: &DatabaseFacts| !facts.standby && Some(facts.timeline) == newest;

    // While a writer responds, every standby can catch up, and positions differ only because of
    // when each was probed.
    let log_is_final = !views.iter().filter_map(facts).any(has_role);
    let answering = own
        .iter()
        .filter_map(|at| Some((*at, facts(views.get(*at)?)?)));
    let best = answering.max_by_key(|(at, facts)| {
        let progress = if log_is_final {
            facts.received
        } else {
            u64::from(facts.streaming)
        };
        (
            has_role(facts),
            facts.standby,
            !facts.no_failover,
            !facts.replays_late,
            progress,
            Reverse(*at),
        )
    });
    best.map(|(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pointsman_cluster::Facts;

    #[test]
    fn prefers_the_first_streaming_standby_or_the_most_advanced_one() {
        let view = |facts| NodeView::Answered(Facts::Database(facts));
        let primary = |timeline| {
            view(DatabaseFacts {
                timeline,
                received: 99,
                ..DatabaseFacts::default()
            })
        };

        let standby = |received, streaming| {
            view(DatabaseFacts {
                standby: true,
                timeline: 2,
                received,
                streaming,
                ..DatabaseFacts::default()
            })
        };

        let late = || {
            view(DatabaseFacts {
                standby: true,
                received: 9,
                replays_late: true,
                ..DatabaseFacts::default()
            })
        };

        let marked = || {
            view(DatabaseFacts {
                standby: true,
                received: 9,
                no_failover: true,
                ..DatabaseFacts::default()
            })
        };

        let gone = || NodeView::Silent(String::new());

        // A server elsewhere, then the region's two → which is promoted.
        let table = [
            ([primary(2), standby(5, true), standby(7, true)], Some(1)),
            ([primary(2), standby(5, false), standby(5, true)], Some(2)),
            ([primary(2), gone(), standby(5, true)], Some(2)),
            ([gone(), standby(5, false), standby(7, false)], Some(2)),
            // The second one follows the first.
            ([gone(), standby(7, false), standby(7, true)], Some(1)),
            ([gone(), late(), standby(5, false)], Some(2)),
            ([gone(), marked(), standby(5, false)], Some(2)),
            // An earlier promotion has left the first one behind.
            ([gone(), primary(1), standby(5, false)], Some(2)),
            ([gone(), standby(99, true), primary(2)], Some(2)),
            ([primary(2), gone(), gone()], None),
        ];
        for (views, promoted) in table {
            assert_eq!(best(&views, &[1, 2]), promoted, "{views:?}");
        }
    }
}
