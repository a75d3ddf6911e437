//! Reports the clients that fail while their workflow waits, runs or is blocked.

use std::time::Duration;

use pointsman_base::{Mono, RegionId};
use pointsman_config::Mode;
use pointsman_failover::TriggerState;
use pointsman_incident::condition::Condition;
use pointsman_workflow::{ExecutionId, State};

use super::stall::run_for_outage;
use super::{Triggers, Watch};
use crate::databases::AlertKind;
use crate::incidents::{Incidents, Present, Reporter, Source};
use crate::workflows::planner::Planner;

/// With a review each second, the channels hear of an outage within 15 s. Most failovers end
/// sooner, and their own message is then the only one.
const NOTIFY_AFTER: Duration = Duration::from_secs(13);

/// Reports the outages that a trigger is responsible for.
pub(crate) struct UnmovedClients<'a> {
    pub triggers: &'a Triggers,
    pub planner: Planner<'a>,
    /// Whether an execution has sent a question to the channels.
    pub has_asked: &'a dyn Fn(&ExecutionId) -> bool,
    pub now: Mono,
}

impl UnmovedClients<'_> {
    /// Whether a trigger's region has failed. One that has never been healthy may only have wrong
    /// checks.
    fn has_turned(&self, watch: &Watch) -> bool {
        if watch.state != TriggerState::Idle {
            return !watch.state.was_bad_from_start();
        }

        // The trigger stays idle while too few sites can vote, and no failover will end that
        // outage. The leader reaches etcd's quorum, so its own checks are reason enough to page.
        let situation = watch.narrow(self.planner.situation);
        let region = situation.local_region_state(watch.trigger(situation.setup).region);
        watch.outage.is_some()
            && situation.storage.decides()
            && region.known().is_some_and(|known| known.armed)
    }

    fn do_clients_fail(&self, workflow: usize, region: RegionId) -> bool {
        let Planner {
            situation,
            oversight,
            ..
        } = self.planner;
        let member = &situation.setup.fleet[workflow];

        // An application can pass its checks although its primary has left.
        let mut writers = member
            .promoted
            .iter()
            .filter_map(|it| situation.writer_of(*it));
        let has_writer_left = writers.any(|writer| writer != region);
        let is_stuck = member.services.iter().any(|service| {
            (has_writer_left || situation.fails_in(*service, region))
                && situation.answered(*service).contains(&region)
        });
        is_stuck
            || member.promoted.iter().any(|cluster| {
                let database = oversight.database(situation.setup.config.clusters.name(*cluster));
                situation.writer_of(*cluster) == Some(region)
                    && database.is_some_and(|it| it.alerts.is_present(AlertKind::NoWriter))
            })
    }

    /// Whether a service has no region left although its databases work. An earlier question
    /// offers a move that no longer helps.
    fn has_lost_all_regions(&self, workflow: usize) -> bool {
        let situation = self.planner.situation;
        let member = &situation.setup.fleet[workflow];
        member.promoted.iter().all(|it| {
            situation.sole_writer(*it).is_some()
                && situation
                    .engine
                    .holder(situation.setup.config.clusters.name(*it))
                    .is_none_or(|holder| !holder.changes_roles)
        }) && member
            .services
            .iter()
            .any(|it| situation.fit_regions(*it) == 0)
    }

    /// Whether the clients of a workflow get a region in which they fail, whichever that is.
    fn do_clients_fail_anywhere(&self, workflow: usize) -> bool {
        let situation = self.planner.situation;
        situation.setup.fleet[workflow]
            .services
            .iter()
            .any(|service| {
                let answered = situation.answered(*service);
                !answered.is_empty() && answered.iter().all(|it| situation.fails_in(*service, *it))
            })
    }

    /// Whether the question or the failure of an execution has already reported the outage.
    fn is_reported_by_execution(&self, watch: &Watch, asking: &[ExecutionId]) -> bool {
        let situation = watch.narrow(self.planner.situation);
        let workflow = &situation.setup.workflows[watch.workflow];
        let region = watch.trigger(situation.setup).region;

        // The question about a shared database speaks for all workflows that wait for it.
        let mut databases = situation.setup.fleet[watch.workflow].promoted.iter();
        let waits_for_answer = databases.any(|id| {
            let holder = situation
                .engine
                .holder(situation.setup.config.clusters.name(*id));
            holder.is_some_and(|holder| !holder.is_for_return && asking.contains(holder.id))
        });

        waits_for_answer
            || asking
                .iter()
                .any(|id| id.workflow() == Some(&workflow.name))
            || run_for_outage(situation, workflow, region)
                .is_some_and(|it| it.state == State::Failed)
    }
}

impl Reporter for UnmovedClients<'_> {
    const SOURCE: Source = Source::Outages;

    fn conditions(&self, _: &Incidents) -> Vec<Present> {
        let situation = self.planner.situation;
        let setup = situation.setup;
        if setup.config.mode == Mode::Observe {
            return Vec::new();
        }

        let mut asking = situation.engine.open();
        asking.retain(self.has_asked);

        let mut conditions = Vec::new();
        for watch in self.triggers.all() {
            let trigger = watch.trigger(setup);

            if !self.has_turned(watch)
                || !trigger.leaves()
                || !watch.narrow(situation).is_region_lost(trigger.region)
                || !self.do_clients_fail(watch.workflow, trigger.region)
                || situation.awaits_shutdown(
                    &setup.workflows[watch.workflow],
                    trigger.region,
                    self.now,
                )
                || (self.is_reported_by_execution(watch, &asking)
                    && !self.has_lost_all_regions(watch.workflow))
            {
                continue;
            }

            let (workflow, region) = watch.names(setup);
            conditions.push(Present::new(
                Condition::Outage(workflow.to_owned(), region.to_owned()),
                format!("{workflow}-outage-{}", region.replace('-', "_")),
                NOTIFY_AFTER,
            ));
        }
        conditions
    }

    /// An outage has not ended because a question has changed who reports it, or because the
    /// clients were moved to a region that fails too.
    fn is_undecided(&self, condition: &Condition) -> bool {
        let Condition::Outage(workflow, region) = condition else {
            return false;
        };

        let setup = self.planner.situation.setup;
        let place = setup
            .fleet
            .position(workflow)
            .zip(setup.config.regions.id(region));
        place.is_some_and(|(workflow, region)| {
            self.do_clients_fail(workflow, region) || self.do_clients_fail_anywhere(workflow)
        })
    }
}
