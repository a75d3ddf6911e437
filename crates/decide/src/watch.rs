//! Runs the triggers of all workflows: works out which workflows start by themselves, and what prevents others from
//! starting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Health, Mono, Now, RegionId, Timestamp};
use pointsman_config::Trigger;
use pointsman_workflow::{Cause, Receipt, Refusal, Wish};

use super::admit::{Initiator, Objection, Obstacle};
use super::command::command;
use super::daemon::Daemon;
use super::guard::Stages;
use super::sites::trigger_name;
use super::stall::Outage;
use super::trigger::{TriggerState, objection};
use super::{EvenIf, Event, OrderKind, Setup};

/// The triggers of all workflows, and the starts that they have asked for.
#[derive(Debug, Default)]
pub(super) struct Triggers {
    /// In the order of the configuration.
    watches: Vec<Watch>,
    /// Starts that are not written yet: the trigger's position, and the occasion.
    asked: BTreeMap<Receipt, (usize, u64)>,
    /// For each workflow, the last scheduled order whose refusal the channels were notified of.
    refusals_told: BTreeMap<String, String>,
}

impl Triggers {
    pub(super) fn new(setup: &Setup) -> Self {
        Self { watches: Watch::all(setup), ..Self::default() }
    }

    /// Applies another configuration. A trigger that waits for other turns, or for another region, starts again.
    pub(super) fn reconfigure(&mut self, old: &Setup, new: &Setup) {
        let before = self.watches.iter().enumerate();
        let before: BTreeMap<_, _> =
            before.map(|(position, watch)| (watch.waits_for(old), position)).collect();
        let mut moved = BTreeMap::new();
        let mut watches = Watch::all(new);
        for (position, watch) in watches.iter_mut().enumerate() {
            if let Some(before) = before.get(&watch.waits_for(new)) {
                watch.resume(&self.watches[*before]);
                moved.insert(*before, position);
            }
        }
        self.watches = watches;
        // Starts that are not written yet keep their trigger, whose position may have changed.
        for (watch, _) in self.asked.values_mut() {
            *watch = moved.get(watch).copied().unwrap_or(usize::MAX);
        }
    }

    pub(super) fn all(&self) -> &[Watch] {
        &self.watches
    }

    pub(super) fn get_mut(&mut self, position: usize) -> &mut Watch {
        &mut self.watches[position]
    }

    /// Takes in that a request is written or refused. Returns whether it was a trigger's.
    pub(super) fn settle(&mut self, receipt: Receipt, result: Result<(), &Refusal>) -> bool {
        let Some((position, occasion)) = self.asked.remove(&receipt) else { return false };
        if let Some(watch) = self.watches.get_mut(position) {
            watch.starting = None;
            match result {
                Ok(()) => watch.state.ran(occasion),
                Err(refusal) => watch.state.block(refusal.to_string()),
            }
        }
        true
    }

    /// Forgets the starts that are not written, because this site no longer leads.
    pub(super) fn abandon_starts(&mut self) {
        self.asked.clear();
        self.watches.iter_mut().for_each(|watch| watch.starting = None);
    }

    /// Whether the refusal of a repeated order is the first one about this subject.
    pub(super) fn is_new_refusal(&mut self, workflow: &str, about: &str) -> bool {
        self.refusals_told.insert(workflow.to_owned(), about.to_owned()).as_deref() != Some(about)
    }
}

/// A trigger of a workflow, with its state.
#[derive(Clone, Debug)]
pub(super) struct Watch {
    /// The position of its workflow in the configuration.
    pub(super) workflow: usize,
    /// The position of the trigger among those of its workflow.
    trigger: usize,
    pub(super) state: TriggerState,
    pub(super) starting: Option<Receipt>,
    /// The turn for which the forecast was last made, when that was, and whether the workflow may start.
    looked: Option<(u64, Mono, bool)>,
    /// It is blocked only because an operator must decide.
    asks: bool,
    /// When the cooldown of the region to move to is over; `None` if it has none.
    pub(super) not_before: Option<Timestamp>,
    /// Since when it is blocked; reset once the channels were told.
    blocked: Option<Mono>,
    /// The subject under which the channels were told that it is blocked; `None` if they were not.
    told: Option<String>,
    /// Set while this site sees the trigger's region lost.
    pub(super) outage: Option<Outage>,
}

/// What will happen when a trigger's hold-down is over.
enum TriggerForecast {
    /// The workflow starts when it is due.
    Starts,
    /// Nothing that the workflow moves is in this region, which it would leave.
    Left(String),
    /// The workflow starts at this time. The region that it leaves still serves, so no client suffers until then.
    Later(Timestamp),
    /// An operator must decide, and gets this text.
    Asks(String),
}

/// How long a forecast is reused. Thousands of triggers may wait for one region, and what a forecast depends on
/// seldom changes.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// After this long, channels are told about a blocked trigger, as the alert `PointsmanWorkflowBlocked` does.
pub(super) const TOLD_AFTER: Duration = Duration::from_secs(60);

impl Watch {
    /// A watch for each trigger, in the order of the configuration.
    fn all(setup: &Setup) -> Vec<Self> {
        let uses = setup.config.workflows.iter().enumerate();
        let triggers = uses.flat_map(|(workflow, use_)| (0..use_.when.len()).map(move |at| (workflow, at)));
        let new = |(workflow, trigger)| Self {
            workflow,
            trigger,
            state: TriggerState::default(),
            starting: None,
            looked: None,
            asks: false,
            not_before: None,
            blocked: None,
            told: None,
            outage: None,
        };
        triggers.map(new).collect()
    }

    pub(super) fn trigger<'a>(&self, setup: &'a Setup) -> &'a Trigger {
        &setup.config.workflows[self.workflow].when[self.trigger]
    }

    /// The names of its workflow and of its region.
    pub(super) fn names<'a>(&self, setup: &'a Setup) -> (&'a str, &'a str) {
        (&setup.workflows[self.workflow].name, setup.config.regions.name(self.trigger(setup).region))
    }

    /// Goes on with the state of the trigger that waited for the same under another configuration.
    fn resume(&mut self, before: &Self) {
        *self = Self { workflow: self.workflow, trigger: self.trigger, ..before.clone() };
    }

    /// What identifies the trigger over configurations: its workflow, the region's name, and the health that it waits
    /// for.
    fn waits_for(&self, setup: &Setup) -> (String, String, Vec<Health>) {
        let trigger = self.trigger(setup);
        let region = setup.config.regions.name(trigger.region).to_string();
        (setup.workflows[self.workflow].name.clone(), region, trigger.turns.clone())
    }
}

impl Daemon {
    /// The triggers of one workflow.
    pub(super) fn watches_of(&self, workflow: usize) -> &[Watch] {
        let first = self.triggers.watches.partition_point(|watch| watch.workflow < workflow);
        let after = self.triggers.watches.partition_point(|watch| watch.workflow <= workflow);
        &self.triggers.watches[first..after]
    }

    /// The names of the triggers that have not started their workflow for the present turn of their region.
    pub(super) fn waiting_triggers(&self) -> impl Iterator<Item = String> {
        self.triggers.watches.iter().filter(|watch| watch.state.waits()).filter_map(|watch| {
            let (workflow, region) = watch.names(&self.setup);
            let ran = self.engine.ran(workflow, region).unwrap_or_default();
            (watch.state.turn()? > ran).then(|| trigger_name(workflow, region))
        })
    }

    /// Steps all triggers and starts the workflows that are due. Returns whether a trigger has begun or ceased to
    /// wait.
    pub(super) fn pull_triggers(&mut self, now: Now) -> bool {
        let mut others_wait = false;
        let setup = Arc::clone(&self.setup);
        for position in 0..self.triggers.watches.len() {
            let before = self.triggers.watches[position].state.clone();
            let trigger = self.triggers.watches[position].trigger(&setup);
            // Sites that share a store do not vouch for a region whose newest results contradict its known health.
            let wavers = self.sites.is_none()
                && (self.senses.mends(&setup.config, trigger.region)
                    || self.senses.may_be_deaf(trigger.region));
            let region = self.view().turned(trigger.region).clone();
            let due = self.triggers.watches[position].state.step(trigger, &region, wavers, now.mono);
            if self.sites.as_ref().is_some_and(|sites| !sites.leads()) {
                // The site that leads starts it, and says what prevents that.
                others_wait |= self.triggers.watches[position].state.waits() != before.waits();
                continue;
            }
            if self.triggers.watches[position].state.is_of_turn_0()
                && let Some(why) = objection(&setup.config, trigger, &region)
            {
                self.triggers.watches[position].state.block(why);
            }
            let may_start = self.look_ahead(position, due.is_some(), now);
            if let Some(occasion) =
                due.filter(|_| may_start && self.triggers.watches[position].starting.is_none())
            {
                match self.start(position, occasion, now) {
                    Ok(receipt) => {
                        self.triggers.asked.insert(receipt, (position, occasion));
                        self.triggers.watches[position].starting = Some(receipt);
                    }
                    Err(Refusal::AlreadyRan { .. }) => self.triggers.watches[position].state.ran(occasion),
                    Err(refusal) => self.triggers.watches[position].state.block(refusal.to_string()),
                }
            }
            let watch = &self.triggers.watches[position];
            others_wait |= watch.state.waits() != before.waits();
            if watch.state != before {
                let (state, mut words) = self.watch_words(watch, now.mono);
                if words.is_empty() && self.watches_of(watch.workflow).len() > 1 {
                    words = self.health_words(trigger.region);
                }
                let workflow = setup.workflows[watch.workflow].name.clone();
                self.events.push(Event::Trigger { workflow, state, words });
            }
            self.tell_of(position, now);
        }
        others_wait
    }

    /// Makes the forecast for a trigger, so that operators learn before its hold-down is over what will prevent the
    /// start. Returns whether the workflow may start.
    fn look_ahead(&mut self, position: usize, is_due: bool, now: Now) -> bool {
        let watch = &mut self.triggers.watches[position];
        let Some(turn) = watch.state.turn() else {
            (watch.asks, watch.not_before) = (false, None);
            return true;
        };
        if let Some((looked, at, may_start)) = watch.looked
            && looked == turn
            && !is_due
            && now.mono.since(at) < LOOK_EVERY
        {
            return may_start;
        }
        let outlook = self.outlook(&self.triggers.watches[position], turn, now);
        let watch = &mut self.triggers.watches[position];
        let may_start = matches!(outlook, TriggerForecast::Starts);
        watch.looked = Some((turn, now.mono, may_start));
        watch.not_before = None;
        let asked = std::mem::replace(&mut watch.asks, matches!(outlook, TriggerForecast::Asks(_)));
        match outlook {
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

    fn outlook(&self, watch: &Watch, turn: u64, now: Now) -> TriggerForecast {
        let (setup, config) = (&self.setup, &self.setup.config);
        let (workflow, trigger) = (&setup.workflows[watch.workflow], watch.trigger(setup));
        let (region, name) = (self.view().turned(trigger.region), config.regions.name(trigger.region));
        // No question is asked about a workflow that has already started, by itself or by an operator.
        let ran = self.engine.ran(&workflow.name, name);
        if turn == 0
            || ran.is_some_and(|ran| ran >= turn)
            || !region.measured()
            || objection(config, trigger, region).is_some()
            || self.engine.runs(&workflow.name)
            // Without a store the last orders may be unknown. The trigger is blocked when it is due, and says so.
            || self.store_trouble().is_some()
        {
            return TriggerForecast::Starts;
        }
        let left = |region| self.view().left_within(workflow, region, trigger.cooldown, now.wall);
        let Ok(ends) = self.view().ends(workflow, Wish::of(trigger), &|region| left(region).is_none()) else {
            return TriggerForecast::Starts;
        };
        let (from, to) = (config.regions.name(ends.deactivate), config.regions.name(ends.activate));
        if self.view().still_in(workflow, ends.deactivate).is_some_and(|still| still.is_empty()) {
            return TriggerForecast::Left(from.to_string());
        }
        let why = match self.view().question_for_operator(workflow, trigger, ends, now) {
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
        let against =
            workflow.plan(config, ends).map(|plan| self.view().against_plan(&Stages::of(&plan), now));
        let against = against.unwrap_or_default().into_iter().map(|against| format!("; {}", against.why));
        let health = self.senses.regions[ends.deactivate].known_health().unwrap_or(Health::Unknown);
        let run = command(&run, &format!("{from} is {health}"), now.wall);
        TriggerForecast::Asks(format!("{why}{}; if it shall move: `{run}`", String::from_iter(against)))
    }

    /// Tells the channels that a blocked start waits for an operator: at once if only an operator can decide, else
    /// after [`TOLD_AFTER`]. Also tells them when that is over.
    fn tell_of(&mut self, position: usize, now: Now) {
        let watch = &mut self.triggers.watches[position];
        let blocked = match watch.state {
            TriggerState::Blocked { occasion: 1.., .. } => *watch.blocked.get_or_insert(now.mono),
            TriggerState::Holding { .. } => return,
            _ if watch.told.is_none() => return,
            _ => Mono::default(),
        };
        let is_over = !matches!(watch.state, TriggerState::Blocked { .. });
        if !is_over && (watch.told.is_some() || !(watch.asks || now.mono.since(blocked) >= TOLD_AFTER)) {
            return;
        }
        let (watch, config) = (&self.triggers.watches[position], &self.setup.config);
        let (state, words) = self.watch_words(watch, now.mono);
        let workflow = &self.setup.workflows[watch.workflow].name;
        let region = config.regions.name(watch.trigger(&self.setup).region);
        let about = watch.told.clone().unwrap_or_else(|| {
            format!("{workflow}-{}-{}", watch.state.turn().unwrap_or_default(), region.replace('-', "_"))
        });
        let message = match is_over {
            true if words.is_empty() => {
                let words = self.health_words(watch.trigger(&self.setup).region);
                format!("{workflow} waits for nobody any more: {words}")
            }
            true => format!("{workflow} waits for nobody any more: {words}"),
            false => format!("{workflow} does not start by itself: {words}"),
        };
        self.notices.tell(&about, &state, &message, is_over);
        let watch = &mut self.triggers.watches[position];
        (watch.told, watch.blocked) = (Some(about).filter(|_| !is_over), None);
    }

    fn health_words(&self, region: RegionId) -> String {
        let health = self.view().turned(region).known_health().unwrap_or(Health::Unknown);
        format!("{} is {health}", self.setup.config.regions.name(region))
    }

    fn start(&mut self, position: usize, occasion: u64, now: Now) -> Result<Receipt, Refusal> {
        let setup = Arc::clone(&self.setup);
        let watch = &self.triggers.watches[position];
        let (workflow, trigger) = (&setup.workflows[watch.workflow], watch.trigger(&setup));
        let (region, name) = (self.view().turned(trigger.region), setup.config.regions.name(trigger.region));
        if let Some(generation) = self.engine.ran(&workflow.name, name).filter(|ran| *ran >= occasion) {
            return Err(Refusal::AlreadyRan {
                workflow: workflow.name.clone(),
                region: name.to_string(),
                generation,
            });
        }
        // If the region itself is the reason, it does not matter whether there is a target.
        let unfit = |why: String| Refusal::Unfit(objection(&setup.config, trigger, region).unwrap_or(why));
        let fresh = |region| self.view().left_within(workflow, region, trigger.cooldown, now.wall).is_none();
        let ends = self.view().ends(workflow, Wish::of(trigger), &fresh).map_err(unfit)?;
        let plan = self.informed(workflow.plan(&setup.config, ends).map_err(|why| unfit(why.to_string()))?);
        let objections = self.view().admit(&plan, Initiator::Trigger(workflow, trigger, ends), now);
        // The engine refuses a busy workflow itself, and tells the execution that is in the way.
        if let Some(first) = objections.into_iter().next().filter(|first| first.kind != Obstacle::Busy) {
            return Err(Refusal::Unfit(first.why));
        }
        let known = region.known().expect("a region that turned is known");
        let cause = Cause::Flip {
            region: name.to_string(),
            health: known.health,
            generation: occasion,
            why: known.why.to_string(),
        };
        let gate = self.view().gate();
        self.engine.start(plan, cause, &gate, &mut self.rng)
    }
}
