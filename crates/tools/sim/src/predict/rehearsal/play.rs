//! Plays one outage until nothing more happens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_decide::{Daemon, EvenIf, MemberState, Order, OrderKind, Setup, TriggerBlocker};
use pointsman_workflow::{Rehearsal, State, Survival};

use super::super::members::REPLACED_AFTER;
use super::super::{HORIZON, QUIET_MIN, STEPS_MAX, quiet_span};
use super::calls::{Remark, TestedWorld};
use super::scope::Scope;
use super::verdict::{Course, Ending};
use super::{Evidence, Outage};
use crate::kept::SimulatedStore;
use crate::simulation::{Happening, Simulation};

const SECOND: Duration = Duration::from_secs(1);
/// The rounds of probes before the loss. Some verdicts need several.
const WARM_UP_ROUNDS: std::ops::Range<usize> = 3..30;
/// A blocked trigger may start when an execution has ended.
const IDLE_MIN: Duration = Duration::from_secs(5);

pub(super) struct Play<'a> {
    simulation: Simulation,
    world: TestedWorld<'a>,
    evidence: Option<Evidence<'a>>,
    is_cancelled: &'a AtomicBool,
}

impl<'a> Play<'a> {
    /// Starts a daemon, and lets it measure the present state.
    pub fn begin(
        setup: &Arc<Setup>,
        evidence: Option<Evidence<'a>>,
        is_cancelled: &'a AtomicBool,
    ) -> Self {
        let state = evidence.map(|it| it.state);
        let mut simulation = Simulation::new(state.map_or(Timestamp::UNIX_EPOCH, |it| it.at));
        simulation.add_site(
            setup,
            SimulatedStore::with_state(state.map(|it| it.state.clone()).unwrap_or_default()),
        );
        if let Some(state) = state {
            simulation.sites[0]
                .process
                .daemon
                .assume(state, &state.loads, simulation.now);
        }

        let mut play = Self {
            simulation,
            world: TestedWorld::new(setup, state, evidence.map(|it| it.tests)),
            evidence,
            is_cancelled,
        };
        play.replay_attached_standbys();
        for round in 1..WARM_UP_ROUNDS.end {
            play.simulation.probe_everything(0);
            play.run_for(SECOND);
            if round >= WARM_UP_ROUNDS.start
                && play.daemon().health_tracker().first_round_over()
                && play.mismatch().is_none()
            {
                break;
            }
        }

        play
    }

    /// A standby that has stopped replicating leaves its region's health as it was, so it must have
    /// been seen to follow.
    fn replay_attached_standbys(&mut self) {
        let Some(evidence) = self.evidence else {
            return;
        };

        let config = Arc::clone(&self.daemon().setup().config);
        let mut detached = Vec::new();
        for (id, members) in self.world.damaged.groups.iter_mut() {
            for (at, state) in members.states.iter_mut().enumerate() {
                let region = config.regions.name(config.groups[id].members[at].region);
                if *state == MemberState::Detached
                    && evidence
                        .state
                        .health
                        .get(&**region)
                        .is_some_and(|it| it.serves())
                {
                    *state = MemberState::Follows;
                    detached.push((id, at));
                }
            }
        }

        if !detached.is_empty() {
            for _ in 0..WARM_UP_ROUNDS.start {
                self.simulation.probe_everything(0);
                self.run_for(SECOND);
            }
        }

        for (id, at) in detached {
            self.world.damaged.groups[id].states[at] = MemberState::Detached;
        }
    }

    pub fn daemon(&self) -> &Daemon {
        &self.simulation.sites[0].process.daemon
    }

    /// A region that serves only in the model, or only in reality.
    fn mismatch(&self) -> Option<String> {
        let daemon = self.daemon();
        let real = &self.evidence?.state.health;
        daemon
            .health_tracker()
            .regions
            .iter()
            .find_map(|(id, state)| {
                let name = daemon.setup().config.regions.name(id);
                let real = real
                    .get(&**name)
                    .filter(|real| real.serves() != state.health().serves())?;
                Some(format!(
                    "{name} is {real}, which the simulation cannot reproduce"
                ))
            })
    }

    fn run_for(&mut self, span: Duration) {
        let end = self.simulation.now.mono + span;
        for _ in 0..STEPS_MAX {
            let Some(happenings) = self.simulation.step(end, &mut self.world) else {
                return;
            };

            let now = self.simulation.now;
            for (site, happening) in happenings {
                if let Happening::Call(call) = happening
                    && let Some((takes, outcome)) =
                        self.world
                            .answer(&self.simulation.sites[site].process.daemon, &call, now)
                {
                    self.simulation.end_call(site, call, takes, outcome);
                }
            }

            if self.daemon().wants_fences() {
                self.simulation.sites[0]
                    .process
                    .daemon
                    .fences_read(&[], now);
            }
        }
    }

    /// Lets these outages begin together, and returns the result of each case; `None` if the
    /// rehearsal is cancelled.
    pub fn lose(mut self, cases: &[(&Scope, Outage)]) -> Option<Vec<Rehearsal>> {
        let began = self.simulation.now.mono;
        let mismatch = self.mismatch();
        let mut courses: Vec<Course<'_>> = cases
            .iter()
            .map(|(scope, outage)| Course::new(self.daemon(), scope, *outage))
            .collect();
        for (_, outage) in cases {
            self.world
                .lose(&self.simulation.sites[0].process.daemon, *outage, began);
        }

        let noticed = began + self.time_to_notice(began);
        let mut busy_at = began;
        let is_complete = loop {
            if self.is_cancelled.load(Ordering::Relaxed) {
                return None;
            }

            self.run_for(SECOND);
            let now = self.simulation.now;
            self.world.damaged.change_roles(now.mono);
            self.observe(&mut courses);
            let daemon = self.daemon();
            let has_recovered = courses.iter().all(|it| it.recovered.is_some());
            let waits =
                !has_recovered && (now.mono < noticed || daemon.triggers().is_any_holding());
            if waits
                || daemon
                    .engine()
                    .executions(now)
                    .any(|view| view.state != State::Paused)
            {
                busy_at = now.mono;
            } else if has_recovered || now.mono.since(busy_at) >= IDLE_MIN {
                break true;
            }

            if now.mono.since(began) >= HORIZON {
                break false;
            }
        };

        let ending = Ending::new(
            self.daemon(),
            &self.world,
            self.evidence,
            (began, self.simulation.now),
            is_complete,
        );
        let judge = |course: &Course<'_>| {
            let mut rehearsal = ending.judge(course);
            mismatch
                .as_ref()
                .inspect(|why| rehearsal.limit_to(Survival::Unknown, why));
            rehearsal
        };

        Some(courses.iter().map(judge).collect())
    }

    /// The time within which every verdict follows the loss.
    fn time_to_notice(&self, now: Mono) -> Duration {
        let hit = self
            .world
            .damaged
            .groups
            .values()
            .filter(|members| members.leader_lost.is_some());
        let of_writers = hit
            .map(|members| members.promotion_waits(now).max(REPLACED_AFTER))
            .max();
        quiet_span(self.daemon().setup()) - QUIET_MIN + of_writers.unwrap_or_default()
    }

    fn observe(&mut self, courses: &mut [Course<'_>]) {
        let daemon = self.daemon();
        let now = self.simulation.now;
        let ended: BTreeMap<_, _> = daemon
            .engine()
            .settled()
            .map(|view| (view.workflow.as_str(), view))
            .collect();
        courses
            .iter_mut()
            .for_each(|course| course.observe(daemon, &self.world.damaged, &ended, now.mono));
        for course in courses
            .iter_mut()
            .filter(|it| it.recovered.is_none() && !it.was_ordered)
        {
            self.answer_trigger(course);
        }
    }

    /// Runs the workflow as an operator would, if its trigger asks for that.
    fn answer_trigger(&mut self, course: &mut Course<'_>) {
        let daemon = &mut self.simulation.sites[0].process.daemon;
        let now = self.simulation.now;
        let (why, by_design) = match daemon.triggers().blocker(
            daemon.situation(),
            course.scope.workflow,
            course.outage.region,
            now,
        ) {
            Some(TriggerBlocker::Cooldown(why)) => (why, true),
            Some(TriggerBlocker::Question(why)) => (why, false),
            Some(TriggerBlocker::Blocked(_)) | None => return,
        };

        let setup = Arc::clone(daemon.setup());
        let workflow = &setup.workflows[course.scope.workflow].name;
        let regions = &setup.config.regions;
        let trigger = setup.config.workflows[course.scope.workflow]
            .when
            .iter()
            .find(|it| it.region == course.outage.region);
        let what = OrderKind::Run {
            workflow: workflow.clone(),
            activate: trigger
                .and_then(|it| it.activate)
                .map(|id| regions.name(id).to_string()),
            deactivate: regions
                .name(
                    trigger
                        .and_then(|it| it.deactivate)
                        .unwrap_or(course.outage.region),
                )
                .to_string(),
            parameters: BTreeMap::new(),
            even_if: EvenIf::default(),
        };
        let order = Order {
            owner: "rehearsal".to_owned(),
            reason: why.clone(),
            what,
        };

        // The other lines advise a command, which nobody should give before the outage.
        course.refusal = daemon
            .order(order, now)
            .err()
            .and_then(|it| it.message.lines().next().map(str::to_owned));
        course.was_ordered = course.refusal.is_none();
        if course.was_ordered {
            // Remarks of the last second before the recovery do not count, and a workflow that only
            // dials ends sooner.
            let remark = Remark::Limit {
                result: Survival::Asks,
                why,
                by_design,
            };
            self.world.remark(workflow, Mono::default(), remark);
        }
    }
}
