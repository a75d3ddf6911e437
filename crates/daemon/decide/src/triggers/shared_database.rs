//! Sends the services of a shared database after its writer, when another workflow has promoted it.
//!
//! The health of regions does not matter here, because the old writer's region passes its checks as
//! a standby.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, Mono, Now, RegionId, ServiceId};
use pointsman_failover::Precedent;
use pointsman_order::OrderGuard;
use pointsman_routing::Setup;
use pointsman_workflow::{
    Approach, By, Cause, Direction, Engine, Mark, Occasion, Plan, Promotion, RequestedDirection,
};

use super::Triggers;
use super::summary::{TriggerPhase, TriggerSummary};
use crate::safety::refusal::BlockerKind;
use crate::safety::workflow_start::Initiator;
use crate::{Planner, Situation, Storage};

/// Unless the journal has grown.
const REVIEW_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Followers {
    /// The workflows that will follow without an operator.
    due: BTreeSet<usize>,
    /// Those that will not, by their database and the region of their clients, with the reason for
    /// the first one.
    stranded: BTreeMap<(ClusterId, RegionId), (Vec<usize>, String)>,
    /// The state of each that has not started, as for a trigger, and the reason.
    waits: BTreeMap<usize, (TriggerPhase, String)>,
    /// For each database, the promotion that has no followers left.
    completed: BTreeMap<ClusterId, u64>,
    /// The time of the last review, and the journal's index then.
    reviewed: Option<(Mono, u64)>,
}

impl Followers {
    pub(super) fn is_due(&self, workflow: usize) -> bool {
        self.due.contains(&workflow)
    }

    fn strand(&mut self, follower: &Follower<'_>, why: &str) {
        self.due.remove(&follower.workflow);
        self.report(follower, why);
    }

    pub(super) fn describe(&self, workflow: usize) -> Option<TriggerSummary> {
        let (phase, why) = self.waits.get(&workflow)?;
        Some(TriggerSummary {
            phase: phase.clone(),
            description: format!("its writer has moved, but {why}"),
        })
    }

    fn report(&mut self, follower: &Follower<'_>, why: &str) {
        self.waits
            .insert(follower.workflow, (TriggerPhase::Blocked, why.to_owned()));
        let entry = self
            .stranded
            .entry((follower.cluster, follower.direction.deactivate));
        entry
            .or_insert_with(|| (Vec::new(), why.to_owned()))
            .0
            .push(follower.workflow);
    }
}

/// A workflow whose clients are not at their writer.
struct Follower<'a> {
    workflow: usize,
    cluster: ClusterId,
    promotion: &'a Promotion,
    direction: Direction,
    mark: Mark,
}

/// What the daemon must do for the followers.
#[derive(Default)]
pub(crate) struct FollowerWork {
    /// These need not follow, so a later dial away from the writer is deliberate.
    pub marks: Vec<Mark>,
    /// Each with its workflow and source region.
    pub starts: Vec<((usize, RegionId), Plan, Cause)>,
}

impl Triggers {
    pub(crate) fn review_followers(&mut self, planner: Planner<'_>, now: Now) -> FollowerWork {
        let situation = planner.situation;
        let mut work = FollowerWork::default();
        let head = situation.storage.head();
        if !situation.storage.decides() {
            self.followers = Followers::default();
            return work;
        }

        if self
            .followers
            .reviewed
            .is_some_and(|(at, seen)| seen == head && now.mono.since(at) < REVIEW_EVERY)
        {
            return work;
        }

        let completed = std::mem::take(&mut self.followers.completed);
        self.followers = Followers {
            completed,
            reviewed: Some((now.mono, head)),
            ..Followers::default()
        };
        let mut due = Vec::new();
        for cluster in situation.setup.fleet.shared_databases() {
            for follower in self
                .followers_of(planner, cluster, &mut work.marks)
                .unwrap_or_default()
            {
                match planner.reason_to_ask(&follower) {
                    Some(why) => self.followers.strand(&follower, &why),
                    None if self.followers.due.insert(follower.workflow) => due.push(follower),
                    None => {}
                }
            }
        }

        for follower in due {
            let from = follower.direction.deactivate;
            let plan = match self.dependency(situation, follower.workflow, from, Some(from)) {
                Some(Precedent::Awaited(why)) => {
                    match situation.asking_dependency(follower.workflow) {
                        Some(why) => self.followers.report(&follower, &why),
                        None => drop(
                            self.followers
                                .waits
                                .insert(follower.workflow, (TriggerPhase::Holding, why)),
                        ),
                    }
                    continue;
                }
                Some(Precedent::Stuck(why)) => Err(why),
                None => planner.plan_follower(&follower, now),
            };

            match plan {
                Ok((plan, cause)) => work.starts.push(((follower.workflow, from), plan, cause)),
                Err(why) => self.followers.strand(&follower, &why),
            }
        }

        work
    }

    fn followers_of<'a>(
        &mut self,
        planner: Planner<'a>,
        cluster: ClusterId,
        marks: &mut Vec<Mark>,
    ) -> Option<Vec<Follower<'a>>> {
        let Situation { setup, engine, .. } = planner.situation;
        let (promotion, writer) = planner
            .finished_promotion(cluster)
            .filter(|(it, _)| it.occasion.is_some())?;
        let generation = promotion
            .execution
            .number()
            .filter(|it| self.followers.completed.get(&cluster) != Some(it))?;
        let mut found = Vec::new();
        let mut is_complete = true;
        for &workflow in setup.fleet.promoters(cluster) {
            let name = &setup.workflows[workflow].name;
            let mark = Mark {
                workflow: name.clone(),
                region: format!("follows:{}", setup.config.clusters.name(cluster)),
                generation,
            };
            if engine.has_mark(&mark) {
                continue;
            }

            is_complete = false;
            let has_tried = engine
                .last_ended(name)
                .is_some_and(|it| it.id.number() >= Some(generation));
            let way = if has_tried {
                None
            } else {
                planner.situation.way_to_writer(workflow, promotion, writer)
            };
            match way {
                _ if engine.runs(name) => {}
                Some(direction) => found.push(Follower {
                    workflow,
                    cluster,
                    promotion,
                    direction,
                    mark,
                }),
                None => marks.push(mark),
            }
        }

        if is_complete {
            self.followers.completed.insert(cluster, generation);
        }

        Some(found)
    }

    /// The workflow has started for this outage, so its own triggers must not start it again.
    pub(crate) fn note_follower_start(
        &mut self,
        setup: &Setup,
        (workflow, source): (usize, RegionId),
        engine: &mut Engine,
        storage: &mut Storage,
    ) {
        let first = self
            .watches
            .partition_point(|watch| watch.workflow < workflow);

        for watch in self.watches[first..]
            .iter_mut()
            .take_while(|it| it.workflow == workflow)
        {
            if watch.trigger(setup).region == source {
                watch.skip_turn(setup, engine, storage);
            }
        }
    }

    pub(crate) fn has_yet_to_follow(&self, workflow: usize) -> bool {
        self.followers.waits.contains_key(&workflow)
    }

    /// The workflows that do not follow their database without an operator, by that database and
    /// the region of their clients, with a reason.
    pub(crate) fn stranded(&self) -> &BTreeMap<(ClusterId, RegionId), (Vec<usize>, String)> {
        &self.followers.stranded
    }
}

impl Planner<'_> {
    fn reason_to_ask(&self, follower: &Follower<'_>) -> Option<String> {
        let Setup { config, fleet, .. } = &**self.situation.setup;
        if follower.promotion.occasion != Some(Occasion::Failover) {
            return Some(format!(
                "{} was a planned move",
                follower.promotion.execution
            ));
        }

        let mut further = fleet[follower.workflow]
            .promoted
            .iter()
            .filter(|it| self.situation.sole_writer(**it) != Some(follower.direction.activate));
        further
            .next()
            .map(|it| format!("`{}` would have to move too", config.clusters.name(*it)))
            .or_else(|| self.situation.gate().reason())
    }

    fn plan_follower(&self, follower: &Follower<'_>, now: Now) -> Result<(Plan, Cause), String> {
        let Setup {
            config, workflows, ..
        } = &**self.situation.setup;
        let mut plan = self.informed(
            workflows[follower.workflow]
                .plan(config, follower.direction)
                .map_err(|why| why.to_string())?,
        );
        let cluster = config.clusters.name(follower.cluster);
        if !plan.ties.follows.contains_key(&**cluster) {
            return Err(format!("{} promotes another region", plan.workflow));
        }

        // Clients can write nowhere else, and the target's health may date from before the
        // promotion.
        let mut blockers = self
            .situation
            .blockers_to_start(&plan, Initiator::Order, now)
            .into_iter();
        if let Some(blocker) = blockers.find(|it| it.kind != BlockerKind::Guard(OrderGuard::Unfit))
        {
            return Err(blocker.why);
        }

        plan.start_once(follower.mark.clone());
        self.situation.add_incident(&mut plan);
        let why = format!(
            "{} has moved the writer of `{cluster}` to {}",
            follower.promotion.execution, plan.activate
        );
        Ok((plan, Cause::Person(By::trigger(why))))
    }
}

impl Situation<'_> {
    fn asking_dependency(&self, workflow: usize) -> Option<String> {
        let asking = |other: usize| {
            self.engine
                .open_execution_of(&self.setup.workflows[other].name)
                .filter(|open| open.needs_operator)
                .map(|open| open.id)
        };
        let id = self.setup.fleet.dependencies(workflow, asking).pop()?;
        Some(format!("{id} must end first, and needs an operator"))
    }

    /// The move to the writer, if a trigger of the workflow could make it.
    fn way_to_writer(
        &self,
        workflow: usize,
        promotion: &Promotion,
        writer: RegionId,
    ) -> Option<Direction> {
        let requested_directions = self.setup.config.workflows[workflow]
            .when
            .iter()
            .filter(|it| it.leaves())
            .map(RequestedDirection::of);
        let mut sources = requested_directions
            .filter(|it| it.activate.is_none_or(|it| it == writer))
            .filter_map(|it| it.deactivate);
        let deactivate = sources
            .find(|from| *from != writer && self.has_clients_left_in(workflow, promotion, *from))?;
        Some(Direction {
            activate: writer,
            deactivate,
        })
    }
}

/// The services of the shared databases that are being promoted. Their TTLs must fall like those of
/// the first service.
pub(crate) fn sharers_ahead(
    setup: &Setup,
    engine: &Engine,
) -> impl Iterator<Item = (ServiceId, Approach)> {
    let is_moving = |name: &str| {
        engine.promoter(name).is_some() && engine.holder(name).is_some_and(|it| it.runs)
    };
    let moving = setup
        .fleet
        .shared_databases()
        .take_while(|_| !engine.is_empty())
        .filter(move |id| is_moving(setup.config.clusters.name(*id)));
    moving
        .flat_map(|id| setup.fleet.users(id))
        .map(|id| (id, Approach::In(Duration::ZERO)))
}
