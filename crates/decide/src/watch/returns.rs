//! Runs the triggers that wait for a replaced writer to return.
//!
//! ```text
//!  idle ──returned and fenced──► holding ──hold-down over──► ran
//!                                   └──► blocked ─────────────┘
//! ```
//! The state is derived again after each round of probes. Only the mark of the last start is stored, together with
//! the start itself. So a restart or another leader repeats the hold-down, but never the execution.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::{Diagnostics, Mono, Now, show_span};
use pointsman_config::{Config, ReturnTrigger};
use pointsman_workflow::{Ends, Plan, Receipt, Refusal, Return, Workflow};

use super::NOTIFY_BLOCKED_AFTER;
use crate::oversight::AfterPromotion;
use crate::{Daemon, EvenIf, Event, OrderKind, Setup, command};

/// The triggers with `returns` of all workflows.
#[derive(Debug, Default)]
pub(crate) struct Returns {
    watches: BTreeMap<Key, Watch>,
    /// Starts that are not written yet.
    pub(super) asked: BTreeSet<Receipt>,
}

/// Identifies a trigger across configurations.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Key {
    workflow: String,
    cluster: String,
    region: String,
}

impl Key {
    fn of(workflow: &Workflow, trigger: &ReturnTrigger, config: &Config) -> Self {
        Self {
            workflow: workflow.name.clone(),
            cluster: config.clusters.name(trigger.cluster).to_string(),
            region: config.regions.name(trigger.region).to_string(),
        }
    }
}

#[derive(Debug, Default)]
struct Watch {
    state: State,
    /// The promotion after which the region has returned, and when this process first saw that.
    seen: Option<(u64, Mono)>,
    blocked_since: Option<Mono>,
    /// The subject under which the channels were notified that it is blocked.
    notified_as: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
enum State {
    #[default]
    Idle,
    /// The hold-down is not over.
    Holding,
    /// It is due, and waits for this execution, which needs no operator.
    Queued(String),
    /// It is due, and must not start for this reason.
    Blocked(String),
    /// The start is accepted, or its execution is open.
    Started,
    /// The execution has ended or was not needed, but the region does not follow the writer. This command runs the
    /// workflow again.
    Spent(String),
}

impl State {
    fn as_str(&self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Holding | Self::Queued(_) => "holding",
            Self::Blocked(_) => "blocked",
            Self::Started | Self::Spent(_) => "ran",
        }
    }

    fn describe(&self, Key { cluster, region, .. }: &Key) -> String {
        let returned = format!("{region} has to follow the writer of `{cluster}`");
        match self {
            Self::Idle => String::new(),
            Self::Holding => format!("{returned}; the workflow starts when its hold-down is over"),
            Self::Queued(execution) => format!("{returned}; the workflow starts when {execution} has ended"),
            Self::Blocked(why) => format!("{returned}, but {why}"),
            Self::Started => format!("{returned}; the workflow has started"),
            Self::Spent(command) => format!(
                "{region} does not follow the writer of `{cluster}`, and the workflow starts at most once for each promotion; to run it: `{command}`"
            ),
        }
    }
}

impl Returns {
    /// Forgets the triggers that a new configuration does not have.
    pub(super) fn reconfigure(&mut self, setup: &Setup) {
        let keys: BTreeSet<Key> = triggers(setup).map(|(of, it)| Key::of(of, it, &setup.config)).collect();
        self.watches.retain(|key, _| keys.contains(key));
    }
}

fn triggers(setup: &Setup) -> impl Iterator<Item = (&Workflow, &ReturnTrigger)> {
    let uses = setup.workflows.iter().zip(&setup.config.workflows);
    uses.flat_map(|(workflow, use_)| use_.returns.iter().map(move |trigger| (workflow, trigger)))
}

impl Setup {
    /// The trigger with `returns` that could have made this plan, whoever has started it.
    pub(crate) fn return_trigger_of(&self, plan: &Plan) -> Option<&ReturnTrigger> {
        let mut own = triggers(self).filter(|(workflow, _)| workflow.name == plan.workflow);
        let (_, trigger) = own.find(|(_, it)| **self.config.regions.name(it.region) == *plan.activate)?;
        plan.moving_stage().is_none().then_some(trigger)
    }

    /// Errors for triggers and schedules that depend on the writer of a cluster which no workflow moves. Only moved
    /// clusters are watched.
    pub fn starts_without_promotion(&self) -> Diagnostics {
        let returns = triggers(self).map(|(_, trigger)| ("trigger", trigger.cluster, &trigger.place));
        let schedules = self.config.workflows.iter().flat_map(|use_| &use_.schedules);
        let schedules = schedules.filter_map(|it| Some(("schedule", it.if_writer_of?, &it.place)));
        let mut diagnostics = Diagnostics::default();
        for (what, cluster, place) in returns.chain(schedules) {
            if !self.workflows.iter().any(|workflow| workflow.clusters().contains(&cluster)) {
                let cluster = self.config.clusters.name(cluster);
                diagnostics
                    .error(place, format!("this {what} never fires: no workflow moves `{cluster}`"))
                    .help("add a workflow that has a `database` stage for this cluster");
            }
        }
        diagnostics
    }
}

impl Daemon {
    /// Evaluates the triggers of a cluster after a round of its probes, and starts the workflows that are due.
    pub(crate) fn evaluate_returns(&mut self, cluster: &str, now: Now) {
        let setup = Arc::clone(&self.setup);
        let cluster = setup.config.clusters.id(cluster);
        for (workflow, trigger) in triggers(&setup).filter(|(_, trigger)| Some(trigger.cluster) == cluster) {
            let key = Key::of(workflow, trigger, &setup.config);
            let mut watch = self.triggers.returns.watches.remove(&key).unwrap_or_default();
            let state = match self.step_return(workflow, trigger, &key, &mut watch.seen, now) {
                // The execution restarts the server.
                State::Idle
                    if watch.state == State::Started && self.engine.runs_for(&workflow.name, &key.region) =>
                {
                    State::Started
                }
                state => state,
            };
            let has_changed = state != watch.state;
            watch.state = state;
            if self.decides() {
                if has_changed {
                    let (state, words) = (watch.state.as_str().to_owned(), watch.state.describe(&key));
                    self.events.push(Event::Trigger { workflow: key.workflow.clone(), state, words });
                }
                self.notify_blocked_return(&key, &mut watch, now.mono);
            }
            self.triggers.returns.watches.insert(key, watch);
        }
    }

    fn step_return(
        &mut self,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        key: &Key,
        seen: &mut Option<(u64, Mono)>,
        now: Now,
    ) -> State {
        let before = seen.take();
        let (returned, writer, unfenced, is_awaited) =
            match self.after_promotion(&key.cluster, &key.region, trigger.even_if_stopped) {
                None => return State::Idle,
                Some(AfterPromotion::Follows(returned)) => {
                    self.skip_return(&workflow.name, &returned);
                    return State::Idle;
                }
                Some(AfterPromotion::Returned { returned, writer, unfenced, is_awaited }) => {
                    (returned, writer, unfenced, is_awaited)
                }
            };
        let before = before.filter(|(promotion, _)| *promotion == returned.promotion);
        let (_, since) = *seen.insert(before.unwrap_or((returned.promotion, now.mono)));
        if self.engine.has_handled(&workflow.name, &returned) {
            if self.engine.runs_for(&workflow.name, &key.region) {
                return State::Started;
            }
            let run = OrderKind::Run {
                workflow: workflow.name.clone(),
                activate: Some(returned.region),
                deactivate: writer,
                parameters: BTreeMap::new(),
                even_if: EvenIf::default(),
            };
            return State::Spent(command(&run, "rejoin", now.wall));
        }
        // The leader starts the workflow, and reports what prevents it. While commits wait, a hold-down is an outage.
        if (now.mono.since(since) < trigger.hold && !is_awaited) || !self.decides() {
            return State::Holding;
        }
        if let Some(obligation) = unfenced {
            return State::Blocked(format!("one of its servers is not fenced yet (obligation {obligation})"));
        }
        match self.start_for_return(workflow, trigger, returned, &writer) {
            Ok(receipt) => {
                self.triggers.returns.asked.insert(receipt);
                State::Started
            }
            Err(Refusal::Busy { execution, waits: false, .. }) => State::Queued(execution),
            Err(refusal) => State::Blocked(refusal.to_string()),
        }
    }

    fn start_for_return(
        &mut self,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        returned: Return,
        writer: &str,
    ) -> Result<Receipt, Refusal> {
        let ends = Ends {
            activate: trigger.region,
            deactivate: self.view().region(writer).map_err(|why| Refusal::Unfit(why.message))?,
        };
        let plan = workflow.plan(&self.setup.config, ends).map_err(|why| Refusal::Unfit(why.to_string()))?;
        let (plan, gate) = (self.informed(plan), self.view().gate());
        let sites = &self.setup.config.sites;
        self.engine
            .allow_parallel_returns(self.sites.as_ref().is_none_or(|it| it.all_read_parallel_returns(sites)));
        self.engine.start_for_return(plan, returned, &gate, &mut self.rng)
    }

    /// Records that a region follows the writer without the workflow. If an operator stops its replication later, that
    /// is not a return.
    fn skip_return(&mut self, workflow: &str, returned: &Return) {
        if self.decides() && !self.engine.has_handled(workflow, returned) {
            let mark = returned.mark(workflow);
            self.remember(mark.key(), Some(&mark.generation));
            self.engine.has_run(mark);
        }
    }

    /// Notifies the channels of a block that has lasted for [`NOTIFY_BLOCKED_AFTER`], and of its end.
    fn notify_blocked_return(&mut self, key: &Key, watch: &mut Watch, now: Mono) {
        let (Key { workflow, cluster, region }, state) = (key, watch.state.as_str());
        if !matches!(watch.state, State::Blocked(_)) {
            watch.blocked_since = None;
            if let Some(about) = watch.notified_as.take() {
                let message =
                    format!("{workflow} is no longer blocked for the return of {region} to `{cluster}`");
                self.notices.notify(&about, state, &message, true);
            }
        } else if now.since(*watch.blocked_since.get_or_insert(now)) >= NOTIFY_BLOCKED_AFTER
            && watch.notified_as.is_none()
        {
            let promotion = watch.seen.map_or(0, |(promotion, _)| promotion);
            let about = format!("{workflow}-{promotion}-{}", format!("{region}_{cluster}").replace('-', "_"));
            let message = format!("{workflow} cannot start automatically: {}", watch.state.describe(key));
            self.notices.notify(&about, state, &message, false);
            watch.notified_as = Some(about);
        }
    }

    /// The state of each of a workflow's triggers with `returns`, and a text about it.
    pub(crate) fn describe_returns(&self, workflow: usize) -> impl Iterator<Item = (String, String)> {
        let config = &self.setup.config;
        config.workflows[workflow].returns.iter().map(move |trigger| {
            let key = Key::of(&self.setup.workflows[workflow], trigger, config);
            let state = self.triggers.returns.watches.get(&key).map_or(&State::Idle, |watch| &watch.state);
            (state.as_str().to_owned(), state.describe(&key))
        })
    }

    /// Whether a trigger has started a workflow for the return of a region, or is about to.
    pub(crate) fn is_rejoining(&self, cluster: &str, region: &str) -> bool {
        self.triggers.returns.watches.iter().any(|(key, watch)| {
            (key.cluster.as_str(), key.region.as_str()) == (cluster, region)
                && matches!(watch.state, State::Holding | State::Queued(_) | State::Started)
        })
    }

    /// Whether one of a workflow's triggers with `returns` is not idle.
    pub(crate) fn has_active_return(&self, workflow: &str) -> bool {
        let mut watches = self.triggers.returns.watches.iter();
        watches.any(|(key, watch)| key.workflow == workflow && watch.state != State::Idle)
    }

    /// Describes what each of a workflow's triggers with `returns` waits for.
    pub(crate) fn awaited_returns(&self, workflow: usize) -> impl Iterator<Item = String> {
        let config = &self.setup.config;
        config.workflows[workflow].returns.iter().map(|trigger| {
            let (region, cluster) =
                (config.regions.name(trigger.region), config.clusters.name(trigger.cluster));
            format!("{region} returns to {cluster} for {}", show_span(trigger.hold))
        })
    }
}
