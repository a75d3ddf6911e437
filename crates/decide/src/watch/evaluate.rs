//! Evaluates the triggers, starts the workflows that are due, and reports blocked starts.

use std::time::Duration;

use pointsman_base::{Mono, Now, RegionId, ServiceId, Timestamp};
use pointsman_order::{EvenIf, OrderKind, command};
use pointsman_routing::Setup;
use pointsman_routing::trigger::{TriggerState, objection};
use pointsman_sites::trigger_name;
use pointsman_workflow::{Approach, Cause, Engine, Plan, Receipt, Refusal, Wish};

use super::{NOTIFY_BLOCKED_AFTER, Watch};
use crate::Event;
use crate::admit::Initiator;
use crate::guard::Stages;
use crate::notices::Notices;
use crate::objection::{Objection, Obstacle};
use crate::planner::Planner;
use crate::situation::Situation;
use crate::watch::Triggers;

/// What will happen when a trigger's hold-down is over.
enum TriggerForecast {
    /// The workflow starts when it is due.
    Starts,
    /// Nothing that the workflow moves is in this region, which it would leave.
    Left(String),
    /// The workflow starts at this time. The region that it leaves still serves, so no client suffers until then.
    Later(Timestamp),
    /// The region was already failing when the workflow moved things there, and may recover because of that move.
    Arrived,
    /// An operator must decide, and gets this text.
    Asks(String),
}

/// How long a forecast is reused. Thousands of triggers may wait for one region, and what a forecast depends on
/// seldom changes.
const FORECAST_EVERY: Duration = Duration::from_secs(1);

impl Triggers {
    /// The triggers of one workflow.
    pub(crate) fn watches_of(&self, workflow: usize) -> &[Watch] {
        let first = self.watches.partition_point(|watch| watch.workflow < workflow);
        let after = self.watches.partition_point(|watch| watch.workflow <= workflow);
        &self.watches[first..after]
    }

    /// The names of the triggers that have not started their workflow for the current turn of their region.
    pub(crate) fn waiting_triggers(&self, setup: &Setup, engine: &Engine) -> impl Iterator<Item = String> {
        let names = self.unstarted(setup, engine).map(|watch| watch.names(setup));
        names.map(|(workflow, region)| trigger_name(workflow, region))
    }

    /// The regions that the waiting triggers would move something to.
    pub(crate) fn targets(&self, situation: Situation<'_>) -> impl Iterator<Item = RegionId> {
        let setup = situation.setup;
        self.unstarted(setup, situation.engine).filter_map(move |watch| {
            let workflow = &setup.workflows[watch.workflow];
            let ends = situation.ends(workflow, Wish::of(watch.trigger(setup)), &|_| true).ok()?;
            situation
                .still_in(workflow, ends.deactivate)
                .is_none_or(|it| !it.is_empty())
                .then_some(ends.activate)
        })
    }

    fn unstarted(&self, setup: &Setup, engine: &Engine) -> impl Iterator<Item = &Watch> {
        self.watches.iter().filter(|watch| watch.state.waits()).filter(|watch| {
            let (workflow, region) = watch.names(setup);
            watch.state.turn() > Some(engine.ran(workflow, region).unwrap_or_default())
        })
    }

    /// Makes the forecast for a trigger, so that operators learn before its hold-down is over what will prevent the
    /// start. Returns whether the workflow may start.
    fn update_forecast(&mut self, situation: Situation<'_>, position: usize, is_due: bool, now: Now) -> bool {
        let watch = &mut self.watches[position];
        let Some(turn) = watch.state.turn() else {
            (watch.asks, watch.has_arrived, watch.not_before) = (false, false, None);
            return true;
        };
        if let Some((last_forecast, at, may_start)) = watch.last_forecast
            && last_forecast == turn
            && !is_due
            && now.mono.since(at) < FORECAST_EVERY
        {
            return may_start;
        }
        let forecast = situation.forecast(&self.watches[position], turn, now);
        let watch = &mut self.watches[position];
        let may_start = matches!(forecast, TriggerForecast::Starts);
        watch.last_forecast = Some((turn, now.mono, may_start));
        watch.not_before = None;
        let asked = std::mem::replace(&mut watch.asks, matches!(forecast, TriggerForecast::Asks(_)));
        let had_arrived =
            std::mem::replace(&mut watch.has_arrived, matches!(forecast, TriggerForecast::Arrived));
        match forecast {
            TriggerForecast::Arrived if had_arrived => {}
            TriggerForecast::Arrived => {
                watch.state = TriggerState::Holding { occasion: turn, since: now.mono }
            }
            TriggerForecast::Starts => {
                if asked || matches!(watch.state, TriggerState::Left { .. }) {
                    watch.state.hold(now.mono);
                }
            }
            TriggerForecast::Left(from) => watch.state.leave(&from),
            TriggerForecast::Later(at) => {
                watch.state.hold(now.mono);
                watch.not_before = Some(at);
            }
            TriggerForecast::Asks(why) => {
                watch.state.hold(now.mono);
                watch.state.block(why);
            }
        }
        may_start
    }

    /// Notifies the channels that a start is blocked: at once if only an operator can decide, otherwise after
    /// [`NOTIFY_BLOCKED_AFTER`]. Also notifies them when the block ends.
    fn notify_blocked(&mut self, situation: Situation<'_>, notices: &mut Notices, position: usize, now: Now) {
        let watch = &mut self.watches[position];
        let blocked = match watch.state {
            TriggerState::Blocked { occasion: 1.., .. } => *watch.blocked.get_or_insert(now.mono),
            TriggerState::Holding { .. } => return,
            _ if watch.notified_as.is_none() => {
                watch.blocked = None;
                return;
            }
            _ => Mono::default(),
        };
        let is_over = !matches!(watch.state, TriggerState::Blocked { .. });
        if !is_over
            && (watch.notified_as.is_some()
                || !(watch.asks || now.mono.since(blocked) >= NOTIFY_BLOCKED_AFTER))
        {
            return;
        }
        let (watch, config) = (&self.watches[position], &situation.setup.config);
        let (state, description) = situation.describe_watch(watch, now.mono);
        let workflow = &situation.setup.workflows[watch.workflow].name;
        let region = config.regions.name(watch.trigger(situation.setup).region);
        let about = watch.notified_as.clone().unwrap_or_else(|| {
            format!("{workflow}-{}-{}", watch.state.turn().unwrap_or_default(), region.replace('-', "_"))
        });
        let message = match is_over {
            true if description.is_empty() => {
                let description = situation.describe_health(watch.trigger(situation.setup).region);
                format!("{workflow} is no longer blocked: {description}")
            }
            true => format!("{workflow} is no longer blocked: {description}"),
            false => {
                let disagreement = situation.agreement().disagreement(region).map(|it| format!("\n{it}."));
                format!(
                    "{workflow} cannot start automatically: {description}{}",
                    disagreement.unwrap_or_default()
                )
            }
        };
        notices.notify(&about, &state, &message, is_over);
        let watch = &mut self.watches[position];
        (watch.notified_as, watch.blocked) = (Some(about).filter(|_| !is_over), None);
    }

    /// Advances one trigger. Returns the occasion for which its workflow must start now.
    pub(crate) fn step(&mut self, situation: Situation<'_>, position: usize, now: Now) -> Option<u64> {
        let setup = situation.setup;
        let trigger = self.watches[position].trigger(setup);
        let region = situation.agreed(trigger.region);
        let due = self.watches[position].state.step(trigger, region, now.mono);
        if situation.sites.is_some_and(|sites| !sites.leads()) {
            // The leader starts the workflow, and reports what prevents it.
            return None;
        }
        if self.watches[position].state.is_of_turn_0()
            && let Some(why) = objection(&setup.config, trigger, region)
        {
            self.watches[position].state.block(why);
        }
        let may_start = self.update_forecast(situation, position, due.is_some(), now);
        due.filter(|_| may_start && self.watches[position].starting.is_none())
    }

    /// The services of the workflows that are about to start.
    pub(crate) fn dials_ahead(
        &self,
        setup: &Setup,
        now: Mono,
    ) -> impl Iterator<Item = (ServiceId, Approach)> {
        self.watches.iter().filter(|watch| watch.state.waits()).flat_map(move |watch| {
            let may_start = watch.not_before.is_none() && !watch.state.is_of_turn_0();
            let due = watch.state.due_in(watch.trigger(setup), now).filter(|_| may_start);
            let services =
                setup.workflows[watch.workflow].stages.iter().flat_map(|stage| stage.spec.services());
            services.map(move |id| (*id, due.map_or(Approach::Held, Approach::In)))
        })
    }

    /// Takes the engine's reply to a start.
    pub(crate) fn note_start(&mut self, position: usize, occasion: u64, started: Result<Receipt, Refusal>) {
        match started {
            Ok(receipt) => {
                self.asked.insert(receipt, (position, occasion));
                self.watches[position].starting = Some(receipt);
            }
            Err(Refusal::AlreadyRan { .. }) => self.watches[position].state.ran(occasion),
            Err(refusal) => self.watches[position].state.block(refusal.to_string()),
        }
    }

    /// Logs a changed trigger, and notifies the channels of a blocked one.
    pub(crate) fn report_step(
        &mut self,
        situation: Situation<'_>,
        notices: &mut Notices,
        events: &mut Vec<Event>,
        position: usize,
        before: &TriggerState,
        now: Now,
    ) {
        let setup = situation.setup;
        let watch = &self.watches[position];
        if watch.state != *before {
            let (state, mut description) = situation.describe_watch(watch, now.mono);
            if description.is_empty() && self.watches_of(watch.workflow).len() > 1 {
                description = situation.describe_health(watch.trigger(setup).region);
            }
            let workflow = setup.workflows[watch.workflow].name.clone();
            events.push(Event::Trigger { workflow, state, description });
        }
        self.notify_blocked(situation, notices, position, now);
    }

    /// The plan with which a trigger's workflow starts, if the guards admit it.
    pub(crate) fn plan_start(
        &self,
        planner: Planner<'_>,
        position: usize,
        occasion: u64,
        now: Now,
    ) -> Result<(Plan, Cause), Refusal> {
        let setup = planner.situation.setup;
        let watch = &self.watches[position];
        let (workflow, trigger) = (&setup.workflows[watch.workflow], watch.trigger(setup));
        let (region, name) =
            (planner.situation.agreed(trigger.region), setup.config.regions.name(trigger.region));
        if let Some(generation) =
            planner.situation.engine.ran(&workflow.name, name).filter(|ran| *ran >= occasion)
        {
            return Err(Refusal::AlreadyRan {
                workflow: workflow.name.clone(),
                region: name.to_string(),
                generation,
            });
        }
        // If the region itself is the reason, it does not matter whether there is a target.
        let unfit = |why: String| Refusal::Unfit(objection(&setup.config, trigger, region).unwrap_or(why));
        let fresh =
            |region| planner.situation.left_within(workflow, region, trigger.cooldown, now.wall).is_none();
        let ends = planner.situation.ends(workflow, Wish::of(trigger), &fresh).map_err(unfit)?;
        let mut plan =
            planner.informed(workflow.plan(&setup.config, ends).map_err(|why| unfit(why.to_string()))?);
        let objections = planner.situation.admit(&plan, Initiator::Trigger(workflow, trigger, ends), now);
        // The engine refuses a busy workflow itself, and names the execution that is in the way.
        if let Some(first) = objections.into_iter().next().filter(|first| first.kind != Obstacle::Busy) {
            return Err(Refusal::Unfit(first.why));
        }
        let known = region.known().expect("a region that has flipped has a known health");
        if let Some(why) = planner.oversight.reason_to_wait(&setup.config, &plan, known.since, now) {
            return Err(Refusal::Unfit(why));
        }
        if known.why.presumed {
            plan.add_confirmation(name, &known.why.description);
        }
        let cause = Cause::Flip {
            region: name.to_string(),
            health: known.health,
            generation: occasion,
            why: known.why.to_string(),
        };
        Ok((plan, cause))
    }
}

impl Situation<'_> {
    fn forecast(&self, watch: &Watch, turn: u64, now: Now) -> TriggerForecast {
        let (setup, config) = (self.setup, &self.setup.config);
        let (workflow, trigger) = (&setup.workflows[watch.workflow], watch.trigger(setup));
        let (region, name) = (self.agreed(trigger.region), config.regions.name(trigger.region));
        // No question is asked about a workflow that has already started, automatically or by an operator.
        let ran = self.engine.ran(&workflow.name, name);
        if turn == 0
            || ran.is_some_and(|ran| ran >= turn)
            || !region.was_measured()
            || objection(config, trigger, region).is_some()
            || self.engine.runs(&workflow.name)
            // Without a store the last orders may be unknown. The trigger is blocked when it is due, and says so.
            || self.storage.store_trouble().is_some()
        {
            return TriggerForecast::Starts;
        }
        let left = |region| self.left_within(workflow, region, trigger.cooldown, now.wall);
        let Ok(ends) = self.ends(workflow, Wish::of(trigger), &|region| left(region).is_none()) else {
            return TriggerForecast::Starts;
        };
        let (from, to) = (config.regions.name(ends.deactivate), config.regions.name(ends.activate));
        if self.still_in(workflow, ends.deactivate).is_some_and(|still| still.is_empty()) {
            return TriggerForecast::Left(from.to_string());
        }
        let arrived = self.left_within(workflow, ends.activate, trigger.hold, now.wall);
        if arrived.zip(region.known()).is_some_and(|(at, known)| known.since < at) {
            return TriggerForecast::Arrived;
        }
        let why = match self.question_for_operator(workflow, trigger, ends, now) {
            None => return TriggerForecast::Starts,
            Some(Objection { kind: Obstacle::Cooldown(until), .. }) => return TriggerForecast::Later(until),
            Some(objection) => objection.why,
        };
        let run = OrderKind::Run {
            workflow: workflow.name.clone(),
            activate: Some(to.to_string()),
            deactivate: from.to_string(),
            parameters: Default::default(),
            even_if: EvenIf::default(),
        };
        let against = workflow.plan(config, ends).map(|plan| self.against_plan(&Stages::of(&plan), now));
        let against = against.unwrap_or_default().into_iter().map(|against| format!("; {}", against.why));
        let health = self.agreement().health(ends.deactivate);
        let run = command(&run, &format!("{from} is {health}"), now.wall);
        TriggerForecast::Asks(format!("{why}{}; to move anyway: `{run}`", String::from_iter(against)))
    }

    fn describe_health(&self, region: RegionId) -> String {
        let health = self.agreed(region).last_health();
        format!("{} is {health}", self.setup.config.regions.name(region))
    }
}
