//! Drills: for a while, a small share of the clients goes where a workflow would send all of them,
//! or everything moves.
//!
//! A partial drill is a separate execution, with two stages: `send` sets the shares, `watch` waits.
//! It moves no database and runs no program. Its shares expire (`Dial::expires`) even if the daemon
//! restarts. If the tested region fails, clients leave it at once, and the drill fails.
//!
//! A whole drill runs the workflow itself. When its time is over, or the tested region fails, the
//! daemon runs the workflow in reverse. The need for that is derived from the stored executions, so
//! it survives restarts and changes of leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Now, RegionId, ServiceId, Timestamp, Token, listed};
use pointsman_config::{DRILL_PERCENT_MAX, SwitchedBy};
use pointsman_order::{EvenIf, OVERRIDE_SPAN_MAX, Order, OrderKind};
use pointsman_policy::{Dial, Pick, PolicyOutcome};
use pointsman_workflow::{
    By, DialOp, Drill, Engine, ExecutionId, ExecutionView, Moved, OnFailure, Op, OrderVerb, Plan,
    PlannedStage, RetryPolicy, StagePolicy, State, Subject, Until, WaitOp,
};

use super::schedule::is_due;
use crate::Event;
use crate::situation::Situation;
use crate::traffic::editor::TrafficEditor;
use crate::workflows::planner::Planner;

const DRILL: &str = Drill::SUFFIX;
/// Retry intervals for a refused move back: normally, and while the tested region is unhealthy.
const BACK_EVERY: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(5)];
const SEND: &str = Drill::STAGES[0];
const WATCH: &str = Drill::STAGES[1];
/// How much later than its end a drill counts as stuck.
const GRACE: Duration = Duration::from_secs(60);

impl Situation<'_> {
    /// Orders for whole drills that became due between two moments, each with the name of its
    /// workflow: to stop a drill that is still moving things, and to move back what it has moved.
    pub(crate) fn drills_to_end(&self, after: Timestamp, now: Timestamp) -> Vec<(String, Order)> {
        let order = |workflow: &str, reason: String, what: OrderKind| {
            (
                workflow.to_owned(),
                Order {
                    owner: "drill".to_owned(),
                    reason,
                    what,
                },
            )
        };

        let open = self.engine.whole_drills().filter_map(|(id, plan, until)| {
            let why = self.is_over(&plan.activate, until, now)?;
            let from = until.min(now);
            is_due(from, BACK_EVERY[0], after, now).then(|| {
                let of = Subject::Execution(id.clone());
                let verb = OrderVerb::Cancel;
                let even_if = EvenIf::default();
                order(
                    &plan.workflow,
                    why,
                    OrderKind::Steer {
                        of,
                        verb,
                        question: None,
                        even_if,
                    },
                )
            })
        });
        let mut due: Vec<_> = open.collect();
        for (view, until) in self.unreturned(now) {
            let whole = view.state == State::Succeeded;
            let why = match self.is_over(&view.activate, until, now) {
                Some(why) => why,
                None if !whole => format!("the drill has {}", view.state.describe()),
                None => continue,
            };
            let is_bad = self.is_bad(&view.activate);
            let ended = view.ended.unwrap_or(until);
            let from = if whole && !is_bad {
                ended.max(until)
            } else {
                ended
            };
            if is_due(from, BACK_EVERY[usize::from(is_bad)], after, now) {
                due.push(order(
                    &view.workflow,
                    why,
                    OrderKind::EndDrill {
                        execution: view.id.clone(),
                        workflow: view.workflow.clone(),
                        activate: view.deactivate.clone(),
                        deactivate: view.activate.clone(),
                    },
                ));
            }
        }

        due
    }

    /// Why a whole drill must end; `None` if it may continue.
    fn is_over(&self, region: &str, until: Timestamp, now: Timestamp) -> Option<String> {
        if self.is_bad(region) {
            Some(format!("{region} has failed during the drill"))
        } else {
            (until <= now).then(|| "the time of the drill is over".to_owned())
        }
    }

    fn is_bad(&self, region: &str) -> bool {
        let region = self.setup.config.regions.id(region);
        region.is_some_and(|region| self.agreement().health(region).is_bad())
    }

    /// Turns the plan of a move into that of its drill.
    ///
    /// # Errors
    /// Why no drill is possible.
    pub(crate) fn drill(&self, plan: &Plan, percent: u32, lasts: Duration) -> Result<Plan, String> {
        if !(1..=DRILL_PERCENT_MAX).contains(&percent) {
            return Err(format!(
                "a drill takes 1 to {DRILL_PERCENT_MAX} percent of the clients, not {percent}"
            ));
        }

        let services = dialled(plan);
        let [first, rest @ ..] = &services.iter().copied().collect::<Vec<_>>()[..] else {
            return Err(format!(
                "`{}` has no `dial` stage, so there is nothing to drill",
                plan.workflow
            ));
        };

        let from = self.region(&plan.deactivate)?;
        let refused: Vec<String> = services
            .iter()
            .filter_map(|service| self.may_not_drill(service, &plan.activate))
            .collect();
        if !refused.is_empty() {
            return Err(refused.join("\n"));
        }

        let mut shares = self.percentages(first, from, percent)?;
        for other in rest {
            if self.percentages(other, from, percent)? != shares {
                return Err(format!(
                    "`{first}` and `{other}` have different shares, but a drill sets the same \
                     shares for all services"
                ));
            }
        }

        shares
            .entry(plan.deactivate.clone())
            .and_modify(|share| *share -= percent);
        *shares.entry(plan.activate.clone()).or_default() += percent;
        let with = rest.iter().map(|service| (*service).to_owned()).collect();
        let dial = DialOp {
            with,
            lasts: Some(lasts),
            ..DialOp::of(first, shares)
        };
        let wait = WaitOp {
            until: Until::Elapsed(lasts),
            holds: None,
            interval: GRACE,
            consecutive: 1,
            step: false,
        };
        let policy = |timeout: Duration| StagePolicy {
            timeout,
            attempt_timeout: timeout,
            retry: RetryPolicy {
                max_attempts: 1,
                ..RetryPolicy::DEFAULT
            },
            on_failure: OnFailure::Abort,
        };

        let stage = |name: &str, needs: Vec<usize>, timeout: Duration, op: Op| {
            PlannedStage::new(name, needs, policy(timeout), op)
        };
        Ok(Plan {
            workflow: format!("{}{DRILL}", plan.workflow),
            timeout: lasts + 2 * GRACE,
            stages: vec![
                stage(SEND, Vec::new(), GRACE, Op::Dial(dial)),
                stage(WATCH, vec![0], lasts + GRACE, Op::Wait(wait)),
            ],
            rollback: Vec::new(),
            finally: Vec::new(),
            drill: None,
            ..plan.clone()
        })
    }

    /// The configured workflow that an execution runs or drills.
    pub(crate) fn workflow_of<'a>(&self, view: &'a ExecutionView) -> &'a str {
        // The name of a real workflow can have the suffix too.
        let is_configured = self
            .setup
            .workflows
            .iter()
            .any(|workflow| workflow.name == view.workflow);
        let is_drill = !is_configured && view.is_partial_drill();
        match view.workflow.strip_suffix(DRILL) {
            Some(name) if is_drill => name,
            _ => &view.workflow,
        }
    }

    /// Why clients of a service cannot try another region; `None` if they can.
    fn may_not_drill(&self, name: &str, to: &str) -> Option<String> {
        let config = &self.setup.config;
        let id = config.services.id(name)?;
        if config.services[id].switched_by == SwitchedBy::Workflow {
            return Some(if self.clusters_of(id).is_empty() {
                format!(
                    "`{name}` has `switched_by: workflow`, so {to} may need the workflow's other \
                     stages to serve it: run the drill with `--whole`"
                )
            } else {
                format!(
                    "`{name}` moves with its database, which a drill leaves where it is: clients \
                     in {to} could not write"
                )
            });
        }

        self.conflicting_dial(id)
    }

    /// The percentage of a service's clients that each region has now.
    ///
    /// # Errors
    /// A dial cannot reproduce the service's answers, or `from` has less than `percent` to give.
    fn percentages(
        &self,
        name: &str,
        from: RegionId,
        percent: u32,
    ) -> Result<BTreeMap<String, u32>, String> {
        let config = &self.setup.config;
        let choice = config
            .services
            .id(name)
            .and_then(|id| self.traffic.choice(id));
        let served = choice.map(|choice| choice.regions()).unwrap_or_default();
        let shares = match choice.map(|choice| choice.outcomes.as_slice()) {
            _ if served == [from] => vec![(from, 1.0)],
            Some(
                [
                    PolicyOutcome {
                        pick: pick @ Pick::One(_),
                        ..
                    },
                ],
            ) => pick.shares(),
            _ => Vec::new(),
        };

        // Rounded up to 1, so that a region with a small weight keeps some clients.
        let whole = |share: f64| ((share * 100.0).round() as u32).max(1);
        if !shares
            .iter()
            .any(|(region, share)| *region == from && whole(*share) >= percent)
        {
            let names: Vec<&str> = served
                .iter()
                .map(|region| &**config.regions.name(*region))
                .collect();
            let now = if names.is_empty() {
                "nowhere".to_owned()
            } else {
                listed(&names)
            };
            return Err(format!(
                "clients of `{name}` are sent to {now}: a drill needs {} to have all of them, or \
                 {percent} percent by weight",
                config.regions.name(from)
            ));
        }

        Ok(shares
            .iter()
            .map(|(region, share)| (config.regions.name(*region).to_string(), whole(*share)))
            .collect())
    }

    /// Why an existing dial prevents a drill. A service that follows health returns to its policy
    /// after the drill, so the dial would be lost.
    fn conflicting_dial(&self, service: ServiceId) -> Option<String> {
        let services = &self.setup.config.services;
        let dial = self.traffic.dial(service)?;
        if services[service].switched_by != SwitchedBy::Health {
            return None;
        }

        Some(format!(
            "`{}` is dialled by {}: release it first",
            services.name(service),
            dial.by
        ))
    }

    /// Turns the plan of a move into that of a whole drill.
    ///
    /// # Errors
    /// Why no drill is possible.
    pub(crate) fn whole_drill(&self, plan: Plan, until: Timestamp) -> Result<Plan, String> {
        let services = dialled(&plan)
            .into_iter()
            .filter_map(|name| self.setup.config.services.id(name));
        let refused: Vec<String> = services
            .filter_map(|id| self.conflicting_dial(id))
            .collect();
        if refused.is_empty() {
            Ok(Plan {
                drill: Some(Drill::There { until }),
                ..plan
            })
        } else {
            Err(refused.join("\n"))
        }
    }

    /// The workflows that a whole drill has moved and that have not run since, each with the tested
    /// region and the end of the drill.
    pub fn drilled(&self, now: Timestamp) -> BTreeMap<&str, (&str, Timestamp)> {
        let each = self
            .unreturned(now)
            .map(|(view, until)| (&*view.workflow, (&*view.activate, until)));
        each.collect()
    }

    /// Executions that have moved something for a whole drill, each with its end. A workflow that
    /// has run since then, for a real failover or in reverse, leaves nothing to move back.
    fn unreturned(&self, now: Timestamp) -> impl Iterator<Item = (&ExecutionView, Timestamp)> {
        let oldest = now - 2 * OVERRIDE_SPAN_MAX;
        let mut later = BTreeSet::new();
        self.engine
            .settled()
            .rev()
            .take_while(move |view| view.started > oldest)
            .filter_map(move |view| {
                let is_last = later.insert(view.workflow.as_str());
                let Some(Drill::There { until }) = view.drill else {
                    return None;
                };
                let moved = view.moves.iter().any(|moved| moved.done.is_some());
                (is_last && moved && !self.engine.runs(&view.workflow)).then_some((view, until))
            })
    }

    /// When the last drill of each workflow has passed.
    pub fn passed_drills(&self) -> BTreeMap<String, Timestamp> {
        let passed = self
            .engine
            .settled()
            .filter(|view| view.state == State::Succeeded);
        let drills = passed.filter_map(|view| {
            let workflow = match &view.drill {
                Some(Drill::Back { passed: true, .. }) => &view.workflow,
                _ => view.workflow.strip_suffix(DRILL)?,
            };
            Some((workflow.to_owned(), view.ended?))
        });
        drills.collect()
    }
}

impl Planner<'_> {
    /// The plan that moves back what a whole drill has moved.
    ///
    /// # Errors
    /// There is no such drill, or nothing can move back.
    pub(crate) fn reverse_drill_plan(
        &self,
        drill: &ExecutionId,
        now: Timestamp,
    ) -> Result<Plan, String> {
        let view = self
            .situation
            .engine
            .settled()
            .rev()
            .find(|view| view.id == *drill);
        let view = view.ok_or_else(|| format!("`{drill}` is unknown, or has not ended yet"))?;
        let Some(Drill::There { until }) = view.drill else {
            return Err(format!("`{drill}` was not a drill with `--whole`"));
        };

        let plan = self.plan(
            &view.workflow,
            Some(&view.deactivate),
            &view.activate,
            &BTreeMap::new(),
        )?;
        let passed = view.state == State::Succeeded
            && until <= now
            && !self.situation.is_bad(&view.activate);
        Ok(Plan {
            drill: Some(Drill::Back {
                of: drill.clone(),
                passed,
            }),
            ..plan
        })
    }
}

impl TrafficEditor<'_> {
    /// Ends the cooldown after a whole drill, so that workflows may start automatically in either
    /// direction.
    pub(crate) fn forget_drills(&mut self, ended: &[ExecutionView], now: Now) {
        for view in ended.iter().filter(|view| has_run_back(view)) {
            if let Some(region) = self.setup.config.regions.id(&view.deactivate) {
                self.end_cooldown(region, now.wall);
            }
        }
    }

    /// Lets the policies decide again where a drill has ended before its time, or a whole one has
    /// run back.
    pub(crate) fn release_drills(&mut self, ended: &[ExecutionView], now: Now) {
        for drill in ended
            .iter()
            .filter(|view| view.workflow.ends_with(DRILL) || has_run_back(view))
        {
            let execution = format!("{}/", drill.id);
            for moved in &drill.moves {
                let Moved::Service(service) = &moved.what else {
                    continue;
                };
                let Some(id) = self.setup.config.services.id(service) else {
                    continue;
                };

                let has_policy = self.setup.config.services[id].switched_by == SwitchedBy::Health;
                let ours = self
                    .traffic
                    .dial(id)
                    .filter(|dial| has_policy && dial.by.starts_with(&execution));
                let Some(ours) = ours else { continue };
                let by = Some(ours.by.clone());
                let token = Token {
                    epoch: self.storage.epoch(),
                    index: self.storage.head() + 1,
                };
                let released = Dial {
                    token,
                    ..ours.released()
                };
                let config = &*self.setup.config;
                if self
                    .traffic
                    .set_dial(config, id, released, now.wall)
                    .is_ok()
                {
                    self.keep_service(id);
                    let reason = "the drill is over".to_owned();
                    self.events.push(Event::DialReleased {
                        service: service.clone(),
                        by,
                        reason,
                    });
                }
            }
        }
    }
}

/// Cancels the drills that test a region which can no longer take clients. `why` follows the
/// region's name in the message.
pub(crate) fn stop_drills(engine: &mut Engine, region: &str, why: &str) {
    for id in engine.drills(DRILL, region) {
        let by = By::daemon(&format!("the drill has failed, because {region} {why}"));
        // It may be over already.
        let _ = engine.order(Subject::Execution(id), OrderVerb::Cancel, by);
    }
}

fn has_run_back(view: &ExecutionView) -> bool {
    view.state == State::Succeeded && matches!(view.drill, Some(Drill::Back { .. }))
}

/// The services that a plan dials.
fn dialled(plan: &Plan) -> BTreeSet<&str> {
    let dials = plan.stages.iter().filter_map(|stage| match &stage.op {
        Op::Dial(dial) => Some(dial),
        _ => None,
    });
    dials.flat_map(DialOp::services).collect()
}
