//! Notices a failover that does not start.
//!
//! Each site watches the outcome, whatever the cause: it sees a trigger's region lost, the
//! hold-down is over, and no execution runs. It needs neither a leader nor a store for that. The
//! cause is determined only for the message. A site that most others contradict reports no stall,
//! because its command would move a writer that works.

mod notify;

use std::time::Duration;

use pointsman_base::{Mono, Now, RegionId, Timestamp};
use pointsman_config::{Mode, SwitchedBy};
use pointsman_failover::{MoveDecision, Precedent, TriggerState, Wait};
use pointsman_incident::findings::SuggestedOrder;
use pointsman_order::{EvenIf, OrderKind};
use pointsman_routing::Setup;
use pointsman_sites::trigger_name;
use pointsman_workflow::{ExecutionView, RequestedDirection, State, Workflow};

pub(crate) use self::notify::StalledFailovers;
use crate::Event;
use crate::events::SitesEvent;
use crate::safety::refusal::{BlockerKind, overriding_all};
use crate::safety::target_region::workflow_direction;
use crate::safety::workflow_start::{Initiator, blockers_to_start};
use crate::situation::Situation;
use crate::triggers::Triggers;
use crate::triggers::describe::describe_watch;
use crate::triggers::summary::TriggerPhase;
use crate::triggers::{NOTIFY_BLOCKED_AFTER, Outage, StallAdvice, Watch};
use crate::view::StallView;
use crate::workflows::left_in_region::order_to_dial_out_of;

/// How long after the hold-down a failover counts as stalled. With [`CHECK_EVERY`] it shows within
/// 10 s.
const STALLED_AFTER: Duration = Duration::from_secs(8);
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a stall lasts before the channels are notified. A change of leader takes less.
const NOTIFY_AFTER: Duration = Duration::from_secs(15);

/// With this many executions open, a site that does not lead assumes that further starts may be
/// queued at the leader.
const BACKLOG_MIN: usize = 20;

/// When the journal has last grown.
#[derive(Debug, Default)]
pub(super) struct JournalProgress {
    head: u64,
    grew_at: Mono,
}

impl JournalProgress {
    /// Records the newest index, and returns whether it has changed recently.
    fn is_moving(&mut self, head: u64, now: Mono) -> bool {
        if head != self.head {
            self.head = head;
            self.grew_at = now;
        }
        now.since(self.grew_at) < STALLED_AFTER
    }
}

impl Triggers {
    /// Updates the outages of all triggers, and returns an event for each that begins to stall.
    #[must_use]
    pub(crate) fn watch_for_stalls(&mut self, situation: Situation<'_>, now: Now) -> Vec<Event> {
        let is_journal_moving = self.journal.is_moving(situation.storage.head(), now.mono);

        let mut outputs = Vec::new();
        for position in 0..self.all().len() {
            let watch = &self.all()[position];
            let trigger = watch.trigger(situation.setup);
            let situation = watch.narrow(situation);
            let health = situation.local_region_state(trigger.region).known_health();
            let is_lost = health
                .is_some_and(|health| health.is_bad() && trigger.turns.contains(&health))
                && trigger.leaves()
                && situation.setup.config.mode != Mode::Observe;
            let before = watch.outage.clone();
            let patience = trigger.hold + STALLED_AFTER;
            let mut outage = match &before {
                None if !is_lost => continue,
                None => {
                    // Clients may arrive at an empty region at any time, so it is watched from the
                    // start.
                    let empty_at = has_nothing_to_move(situation, watch).then_some(now.mono);
                    let due = now.mono
                        + if empty_at.is_some() {
                            CHECK_EVERY
                        } else {
                            patience
                        };
                    Outage {
                        since: now.mono,
                        due,
                        empty_at,
                        stalled: None,
                        reporter: None,
                        advice: None,
                    }
                }
                Some(outage) if is_lost && now.mono < outage.due => continue,
                Some(outage) => {
                    // The workflow that comes first reports its own stall.
                    let is_behind = || {
                        let precedent = self.precedent(situation, watch);
                        matches!(precedent, Some(Precedent::Awaited(_)))
                    };
                    let is_restarting = || {
                        let action = self.forecast(situation, watch, now).action;
                        matches!(action, MoveDecision::Wait(Wait::WriterRecovers(_)))
                    };
                    let is_empty =
                        has_nothing_to_move(situation, watch) || is_behind() || is_restarting();
                    let empty_at = is_empty.then_some(now.mono).or(outage.empty_at);
                    let is_overdue = empty_at.is_none_or(|at| now.mono.since(at) >= patience);
                    let is_queued = is_journal_moving && may_be_queued(situation, watch);
                    let is_stalled =
                        is_lost && is_overdue && !is_queued && is_stalled(situation, watch);
                    let stalled = is_stalled.then(|| outage.stalled.unwrap_or(now));
                    Outage {
                        due: now.mono + CHECK_EVERY,
                        empty_at,
                        stalled,
                        ..*outage
                    }
                }
            };

            outputs.extend(self.report_stall(situation, position, &mut outage, now));
            self.get_mut(position).outage = if is_lost { Some(outage) } else { None };
        }

        outputs
    }

    fn report_stall(
        &self,
        situation: Situation<'_>,
        position: usize,
        outage: &mut Outage,
        now: Now,
    ) -> Option<Event> {
        let Some(since) = outage.stalled else {
            outage.advice = None;
            return None;
        };

        let was_stalled = self.all()[position].stalled_since().is_some();
        let watch = self.all()[position].clone();
        let (workflow, region) = watch.names(situation.setup);
        let name = trigger_name(workflow, region);

        let reporter = if self.is_reported_by_leader(situation, &watch) {
            Some(situation.storage.epoch())
        } else {
            None
        };
        let age = now.mono.since(since.mono);

        // The leader has sent its notification once the trigger has been blocked for long enough.
        if !was_stalled || (reporter != outage.reporter && age < NOTIFY_BLOCKED_AFTER) {
            outage.reporter = if was_stalled { None } else { reporter };
        }

        // A trigger that ceases to be blocked is about to start.
        let is_starting = age < NOTIFY_BLOCKED_AFTER
            && (watch.starting.is_some() || self.is_held_down_again(situation, &watch, now));
        let may_notify = age >= NOTIFY_AFTER
            && !is_starting
            && outage.reporter.is_none()
            && situation
                .sites
                .is_none_or(|sites| sites.is_first_to_report_stall(&name));
        if may_notify {
            renew_advice(situation, &watch, &mut outage.advice, now);
        }

        (!was_stalled).then(|| Event::Sites {
            what: SitesEvent::Stalled,
            description: self.describe_stall(situation, &watch, since.wall, now),
        })
    }

    fn describe_stall(
        &self,
        situation: Situation<'_>,
        watch: &Watch,
        since: Timestamp,
        now: Now,
    ) -> String {
        let StallView {
            workflow,
            region,
            why,
            command,
            ..
        } = self.stall_view(situation, watch, since, now);
        let site = &situation.setup.config.site.name;
        format!(
            "{site} sees {region} lost, and {workflow} has not failed over: {why}. To override:\n\
             {command}"
        )
    }

    /// Whether the decision gives the source time to recover as its target has. The command would
    /// cut that short.
    fn is_held_down_again(&self, situation: Situation<'_>, watch: &Watch, now: Now) -> bool {
        matches!(
            self.forecast(situation, watch, now).action,
            MoveDecision::Wait(Wait::TargetRecovered(_))
        )
    }

    /// Whether the leader notifies the channels itself: of a blocked trigger, or of an execution
    /// that has failed.
    fn is_reported_by_leader(&self, situation: Situation<'_>, watch: &Watch) -> bool {
        let workflow = &situation.setup.workflows[watch.workflow];
        let region = watch.trigger(situation.setup).region;
        let is_blocked = if situation.storage.decides() {
            matches!(watch.state, TriggerState::Blocked { .. })
        } else {
            let summary = self.describe_leader_triggers(situation, watch.workflow, Mono::default());
            summary.phase == TriggerPhase::Blocked
        };

        let has_failed = run_for_outage(situation, workflow, region)
            .is_some_and(|view| view.state == State::Failed);
        has_failed
            || (is_blocked
                && watch.state.turn().is_some_and(|turn| turn > 0)
                && situation.has_leader())
    }

    /// The names of the stalled triggers that this site would notify the channels of.
    pub(crate) fn stalled_triggers(&self, setup: &Setup) -> impl Iterator<Item = String> {
        let is_own = |outage: &Outage| outage.stalled.is_some() && outage.reporter.is_none();
        let stalled = self
            .all()
            .iter()
            .filter(move |watch| watch.outage.as_ref().is_some_and(is_own));
        stalled
            .map(|watch| watch.names(setup))
            .map(|(workflow, region)| trigger_name(workflow, region))
    }

    /// For the workflow and the region of each trigger, whether its failover is stalled.
    pub fn stall_states<'a>(
        &'a self,
        setup: &'a Setup,
    ) -> impl Iterator<Item = ((&'a str, &'a str), bool)> {
        self.all()
            .iter()
            .map(|watch| (watch.names(setup), watch.stalled_since().is_some()))
    }

    /// The failovers that should have started and have not.
    pub fn stalls(&self, situation: Situation<'_>, now: Now) -> Vec<StallView> {
        let view = |watch: &Watch| {
            let since = watch.stalled_since()?;

            // Stalls are updated once a second. If the workflow has started meanwhile, the stall's
            // command would compete with the execution's own question.
            let is_current = is_stalled(watch.narrow(situation), watch);
            is_current.then(|| self.stall_view(situation, watch, since, now))
        };
        self.all().iter().filter_map(view).collect()
    }

    pub(super) fn stall_view(
        &self,
        situation: Situation<'_>,
        watch: &Watch,
        since: Timestamp,
        now: Now,
    ) -> StallView {
        let (workflow, region) = watch.names(situation.setup);
        let (why, order) = self.explain_stall(situation, watch, now);
        StallView {
            workflow: workflow.to_owned(),
            region: region.to_owned(),
            since,
            why,
            command: order.command(now.wall),
        }
    }

    /// Why a trigger has not started its workflow, and the order that overrides that.
    pub(super) fn explain_stall(
        &self,
        situation: Situation<'_>,
        watch: &Watch,
        now: Now,
    ) -> (String, SuggestedOrder) {
        let region = watch.names(situation.setup).1;
        let situation = watch.narrow(situation);
        let (order, is_possible) = stall_override(situation, watch, now);
        let remark = match order {
            _ if !is_possible => "; an override is refused too, until that is repaired",
            OrderKind::Steer { .. } => {
                "; the command gives up an open fence, so first make sure that it is not needed"
            }
            OrderKind::Dial { .. }
                if situation
                    .sites
                    .is_some_and(|sites| sites.cut_off().is_some()) =>
            {
                "; give the command at every site, because it applies only where it is given"
            }
            _ => "",
        };

        let mut why = self.stall_cause(situation, watch, now.mono) + remark;
        why.extend(
            situation
                .agreement()
                .disagreement(region)
                .map(|it| format!(". {it}")),
        );
        (
            why,
            SuggestedOrder::because(order, format!("{region} is lost")),
        )
    }

    /// Why a trigger has not started its workflow.
    pub(crate) fn stall_cause(&self, situation: Situation<'_>, watch: &Watch, now: Mono) -> String {
        let situation = watch.narrow(situation);
        let workflow = &situation.setup.workflows[watch.workflow];
        let trigger = watch.trigger(situation.setup);
        if let Some(why) = situation
            .sites
            .and_then(|sites| sites.blocker(situation.setup, &workflow.name, trigger))
        {
            return why;
        }

        if let Some(why) = situation.storage.store_trouble()
            && situation.engine.has_open(&workflow.name)
        {
            return format!("its execution is paused, because the store fails: {why}");
        }

        if watch.starting.is_some()
            && let Some(why) = situation.storage.store_trouble()
        {
            return format!("its start cannot be stored: {why}");
        }

        if let Some(view) = run_for_outage(situation, workflow, trigger.region) {
            return format!(
                "{} has ended ({}), and a trigger starts once per outage",
                view.id,
                view.state.describe()
            );
        }

        let description = if situation.storage.decides() {
            describe_watch(situation.setup, watch, now).description
        } else {
            self.describe_leader_triggers(situation, watch.workflow, now)
                .description
        };
        let health = situation.agreed(trigger.region).last_health();
        if description.is_empty() {
            format!("the region counts as {health}, which does not trigger the workflow")
        } else {
            description
        }
    }
}

/// Records the present advice, and returns whether the channels have yet to get it.
///
/// Suppose that a lost store and too few voting sites both prevent a failover. The operator follows
/// the first notification and restores the store. Without a second one, nothing would say that
/// clients are still waiting, or which command helps now.
fn renew_advice(
    situation: Situation<'_>,
    watch: &Watch,
    advice: &mut Option<StallAdvice>,
    now: Now,
) {
    if advice.is_some_and(|advice| now.mono.since(advice.checked) < NOTIFY_AFTER) {
        return;
    }

    let (order, is_possible) = stall_override(situation, watch, now);
    let order = match *advice {
        // A command that would be refused is not worth another notification.
        Some(earlier) if !is_possible || watch.starting.is_some() => earlier.order,
        _ => kind_of(&order),
    };
    *advice = Some(StallAdvice {
        order,
        checked: now.mono,
    });
}

/// Whether the start may only be waiting for its turn in the journal, behind those of other
/// workflows. The command of a stall would wait in the same queue.
fn may_be_queued(situation: Situation<'_>, watch: &Watch) -> bool {
    let has_backlog = situation.engine.len() >= BACKLOG_MIN && situation.has_leader();
    has_backlog && (watch.starting.is_some() || !situation.storage.decides())
}

pub(super) fn is_stalled(situation: Situation<'_>, watch: &Watch) -> bool {
    let workflow = &situation.setup.workflows[watch.workflow];
    let region = watch.trigger(situation.setup).region;
    if situation.agreement().outvotes_this_site(region) {
        return false;
    }
    if situation.engine.has_open(&workflow.name) {
        // An open execution reports its own problems, but only while some site runs it.
        return !situation.has_leader() || situation.storage.store_trouble().is_some();
    }

    let is_done = |view: &ExecutionView| {
        matches!(
            view.state,
            State::Succeeded | State::SucceededWithExceptions
        )
    };

    // The journal keeps a limited number of ended executions.
    match run_for_outage(situation, workflow, region) {
        Some(view) => !is_done(view),
        None => !has_run_for_outage(situation, workflow, region),
    }
}

pub(super) fn has_nothing_to_move(situation: Situation<'_>, watch: &Watch) -> bool {
    let trigger = watch.trigger(situation.setup);
    let from = trigger.deactivate.unwrap_or(trigger.region);
    situation
        .still_in(&situation.setup.workflows[watch.workflow], from)
        .is_some_and(|still| still.is_empty())
}

/// Whether the trigger has started the workflow for the loss of the region that the sites agree on.
fn has_run_for_outage(situation: Situation<'_>, workflow: &Workflow, region: RegionId) -> bool {
    let episode = situation
        .agreed(region)
        .known()
        .and_then(|known| known.episode);
    episode.is_some() && situation.ran(&workflow.name, region) >= episode
}

/// The newest ended execution of a workflow, if it belongs to the current loss of a region.
pub(super) fn run_for_outage<'a>(
    situation: Situation<'a>,
    workflow: &Workflow,
    region: RegionId,
) -> Option<&'a ExecutionView> {
    let newest = situation.engine.last_ended(&workflow.name)?;
    let is_since = situation
        .local_region_state(region)
        .known()
        .is_some_and(|known| newest.started >= known.since);
    let is_from_there = newest.deactivate == **situation.setup.config.regions.name(region);
    (is_from_there && (is_since || has_run_for_outage(situation, workflow, region)))
        .then_some(newest)
}

/// The order that comes first in getting clients out of the region, and whether it would be
/// accepted now.
pub(super) fn stall_override(
    situation: Situation<'_>,
    watch: &Watch,
    now: Now,
) -> (OrderKind, bool) {
    let config = &situation.setup.config;
    let workflow = &situation.setup.workflows[watch.workflow];
    let trigger = watch.trigger(situation.setup);
    let direction = workflow_direction(situation, workflow, RequestedDirection::of(trigger));
    let direction = direction
        .or_else(|_| workflow.direction(config, RequestedDirection::of(trigger), &|_| true))
        .ok();
    let from = direction.map_or(trigger.region, |direction| direction.deactivate);
    let plan = direction.and_then(|direction| workflow.plan(config, direction).ok());
    let blockers = plan
        .as_ref()
        .map(|plan| blockers_to_start(situation, plan, Initiator::Inquiry, now))
        .unwrap_or_default();
    let is_closed = blockers
        .iter()
        .any(|blocker| blocker.kind == BlockerKind::Closed)
        || situation
            .sites
            .is_some_and(|sites| sites.leader_lacks(&workflow.name));

    // A dial needs no store, but it is refused where the database would have to move first.
    let switched = workflow.services().into_iter().filter(|service| {
        config.services[*service].switched_by == SwitchedBy::Workflow
            && situation.traffic.is_dialled_to(config, *service, from)
    });
    let dial = || {
        switched
            .into_iter()
            .find_map(|service| order_to_dial_out_of(situation, service, from, now).ok())
    };
    let first = match () {
        () if situation.storage.is_recovering() => Some(OrderKind::AdoptCopy {
            site: "SITE".to_owned(),
        }),
        () if situation.off.is_some() && situation.has_leader() => Some(OrderKind::AutomationOn),
        () if is_closed && situation.arming.disarmed().is_some() => Some(OrderKind::Adopt),
        () if is_closed => dial(),
        () => None,
    };

    let run = OrderKind::Run {
        workflow: workflow.name.clone(),
        activate: plan.map(|plan| plan.activate),
        deactivate: config.regions.name(from).to_string(),
        parameters: Default::default(),
        even_if: EvenIf::default(),
    };
    let is_possible = first.is_some() || !is_closed;
    (
        first.unwrap_or_else(|| overriding_all(run, blockers).unwrap_or_else(OrderKind::resolve)),
        is_possible,
    )
}

impl Watch {
    /// Since when this trigger's failover has been stalled; `None` if it is not.
    pub(crate) fn stalled_since(&self) -> Option<Timestamp> {
        Some(self.outage.as_ref()?.stalled?.wall)
    }
}

/// The kind of order that a stall's notification recommends.
fn kind_of(order: &OrderKind) -> &'static str {
    match order {
        OrderKind::AdoptCopy { .. } => "adopt_copy",
        OrderKind::Adopt => "adopt",
        OrderKind::AutomationOn => "automation_on",
        OrderKind::Dial { .. } => "dial",
        OrderKind::Run { .. } => "run",
        OrderKind::Steer { .. } => "steer",
        _ => "other",
    }
}
