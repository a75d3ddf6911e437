//! Runs the triggers that wait for a replaced writer to return.
//!
//! ```text
//!  idle ──returned and fenced──► holding ──hold-down over──► ran
//!                                   └──► blocked ─────────────┘
//! ```
//! The state is derived again after each round of probes. Only the mark of the last start is
//! stored, together with the start itself. So a restart or another leader repeats the hold-down,
//! but never the execution.

mod blocked;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, Now, Timestamp, show_span};
use pointsman_config::{Config, ReturnTrigger};
use pointsman_incident::findings::{NextStep, SuggestedOrder, TriggerKind, TriggerOutlook};
use pointsman_order::{EvenIf, OrderKind, command};
use pointsman_routing::{Setup, return_triggers};
use pointsman_workflow::{Direction, Engine, Plan, Receipt, Refusal, Return, Workflow};

pub(crate) use self::blocked::BlockedReturns;
use crate::Event;
use crate::databases::AfterPromotion;
use crate::situation::Situation;
use crate::storage::Storage;
use crate::triggers::Triggers;
use crate::triggers::summary::{TriggerPhase, TriggerSummary};
use crate::workflows::planner::Planner;

/// The `--reason` of a suggested rejoin.
const REJOIN_REASON: &str = "rejoin";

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
    state: ReturnState,
    /// The promotion after which the region has returned, and when this process first saw that.
    seen: Option<(u64, Mono)>,
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) enum ReturnState {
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
    /// The execution has ended or was not needed, but the region does not follow the writer. This
    /// order runs the workflow again.
    Spent(Box<OrderKind>),
}

impl ReturnState {
    fn phase(&self) -> TriggerPhase {
        match self {
            Self::Idle => TriggerPhase::Idle,
            Self::Holding | Self::Queued(_) => TriggerPhase::Holding,
            Self::Blocked(_) => TriggerPhase::Blocked,
            Self::Started | Self::Spent(_) => TriggerPhase::Ran,
        }
    }

    fn describe(
        &self,
        Key {
            cluster, region, ..
        }: &Key,
    ) -> String {
        let returned = format!("{region} has to follow the primary of `{cluster}`");
        match self {
            Self::Idle => String::new(),
            Self::Holding => {
                format!("{returned}; the workflow starts when its waiting time is over")
            }
            Self::Queued(execution) => {
                format!("{returned}; the workflow starts when {execution} has ended")
            }
            Self::Blocked(why) => format!("{returned}, but {why}"),
            Self::Started => format!("{returned}; the workflow has started"),
            Self::Spent(order) => format!(
                "{region} does not follow the primary of `{cluster}`, and the workflow starts at \
                 most once for each promotion; to run it: `{}`",
                // The order has no expiry, so the time does not show.
                command(order, REJOIN_REASON, Timestamp::UNIX_EPOCH)
            ),
        }
    }
}

impl Returns {
    /// Forgets the triggers that a new configuration does not have.
    pub(super) fn reconfigure(&mut self, setup: &Setup) {
        let keys: BTreeSet<Key> = return_triggers(setup)
            .map(|(of, it)| Key::of(of, it, &setup.config))
            .collect();
        self.watches.retain(|key, _| keys.contains(key));
    }
}

/// What a trigger for a return needs after a round.
pub(crate) enum ReturnStep {
    /// Only its state changes.
    Becomes(ReturnState),
    /// The region follows the writer already.
    Skip(Return),
    /// Its workflow starts.
    Start(Box<Plan>, Return),
}

impl Triggers {
    pub(crate) fn step_return(
        &mut self,
        planner: Planner<'_>,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        now: Now,
    ) -> ReturnStep {
        let key = Key::of(workflow, trigger, &planner.situation.setup.config);
        let seen = &mut self.returns.watches.entry(key.clone()).or_default().seen;
        let before = seen.take();
        let (repair, careful_plan) = planner.careful_repair(workflow, trigger, &key).unzip();
        let after_move = repair.or_else(|| planner.after_promotion(trigger, &key));
        let (returned, writer, unfenced, is_awaited) = match after_move {
            None => return ReturnStep::Becomes(ReturnState::Idle),
            Some(AfterPromotion::Follows(returned)) => {
                return ReturnStep::Skip(returned);
            }
            Some(AfterPromotion::Returned {
                returned,
                writer,
                unfenced,
                is_awaited,
            }) => (returned, writer, unfenced, is_awaited),
        };

        let before = before.filter(|(promotion, _)| *promotion == returned.promotion);
        let (_, since) = *seen.insert(before.unwrap_or((returned.promotion, now.mono)));
        if planner
            .situation
            .engine
            .has_handled(&workflow.name, &returned)
        {
            if planner
                .situation
                .engine
                .runs_for(&workflow.name, &key.region)
            {
                return ReturnStep::Becomes(ReturnState::Started);
            }

            let run = OrderKind::Run {
                workflow: workflow.name.clone(),
                activate: Some(returned.region),
                deactivate: writer,
                parameters: BTreeMap::new(),
                even_if: EvenIf::default(),
            };
            return ReturnStep::Becomes(ReturnState::Spent(Box::new(run)));
        }

        // The leader starts the workflow, and reports what prevents it. While commits wait, a
        // hold-down is an outage.
        if (now.mono.since(since) < trigger.hold && !is_awaited)
            || !planner.situation.storage.decides()
        {
            return ReturnStep::Becomes(ReturnState::Holding);
        }

        if let Some(obligation) = unfenced {
            return ReturnStep::Becomes(ReturnState::Blocked(format!(
                "one of its servers is not fenced yet (task {obligation})"
            )));
        }

        if let Some(plan) = careful_plan {
            return ReturnStep::Start(Box::new(plan), returned);
        }
        match planner.plan_return(workflow, trigger, &writer) {
            Ok(plan) => ReturnStep::Start(Box::new(plan), returned),
            Err(refusal) => ReturnStep::Becomes(ReturnState::Blocked(refusal.to_string())),
        }
    }

    /// The state of each of a workflow's triggers with `returns`, and a text about it.
    pub(crate) fn describe_returns(
        &self,
        setup: &Setup,
        workflow: usize,
    ) -> impl Iterator<Item = TriggerSummary> {
        let config = &setup.config;
        config.workflows[workflow]
            .returns
            .iter()
            .map(move |trigger| {
                let key = Key::of(&setup.workflows[workflow], trigger, config);
                let state = self
                    .returns
                    .watches
                    .get(&key)
                    .map_or(&ReturnState::Idle, |watch| &watch.state);
                TriggerSummary {
                    phase: state.phase(),
                    description: state.describe(&key),
                }
            })
    }

    /// What a workflow's triggers with `returns` do next. Only the leader knows whether they are
    /// blocked, and `leader_blocker` is its reason.
    pub(super) fn return_outlooks(
        &self,
        setup: &Setup,
        workflow: usize,
        leader_blocker: Option<&str>,
    ) -> Vec<TriggerOutlook> {
        let mut outlooks = Vec::new();
        for trigger in &setup.config.workflows[workflow].returns {
            let key = Key::of(&setup.workflows[workflow], trigger, &setup.config);
            let Some(Watch { state, .. }) = self.returns.watches.get(&key) else {
                continue;
            };

            let next = match (state, leader_blocker) {
                (ReturnState::Idle, _) => continue,
                (ReturnState::Started, _) => NextStep::None,
                (ReturnState::Spent(order), _) => {
                    NextStep::Spent(SuggestedOrder::because((**order).clone(), REJOIN_REASON))
                }
                (ReturnState::Blocked(_), _) | (_, Some(_)) => NextStep::Blocked {
                    why: leader_blocker.map_or_else(|| state.describe(&key), str::to_owned),
                    order: None,
                    last_resort: None,
                },
                (ReturnState::Holding | ReturnState::Queued(_), None) => {
                    NextStep::Waits(state.describe(&key))
                }
            };
            outlooks.push(TriggerOutlook {
                region: key.region,
                kind: TriggerKind::Return(key.cluster),
                next,
            });
        }
        outlooks
    }

    /// Whether a trigger has started a workflow for the return of a region, or is about to.
    pub(crate) fn is_rejoining(&self, cluster: &str, region: &str) -> bool {
        self.returns.watches.iter().any(|(key, watch)| {
            (key.cluster.as_str(), key.region.as_str()) == (cluster, region)
                && matches!(
                    watch.state,
                    ReturnState::Holding | ReturnState::Queued(_) | ReturnState::Started
                )
        })
    }

    /// Whether one of a workflow's triggers with `returns` is not idle.
    pub(crate) fn has_active_return(&self, workflow: &str) -> bool {
        let mut watches = self.returns.watches.iter();
        watches.any(|(key, watch)| key.workflow == workflow && watch.state != ReturnState::Idle)
    }

    /// Sets and reports the state of a trigger for a return.
    #[must_use]
    pub(crate) fn set_return_state(
        &mut self,
        situation: Situation<'_>,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        state: ReturnState,
    ) -> Option<Event> {
        let key = Key::of(workflow, trigger, &situation.setup.config);
        let mut watch = self.returns.watches.remove(&key).unwrap_or_default();
        let state = match state {
            // The execution restarts the server.
            ReturnState::Idle
                if watch.state == ReturnState::Started
                    && situation.engine.runs_for(&workflow.name, &key.region) =>
            {
                ReturnState::Started
            }
            state => state,
        };

        let has_changed = state != watch.state;
        watch.state = state;
        let event = (has_changed && situation.storage.decides()).then(|| Event::Trigger {
            workflow: key.workflow.clone(),
            state: watch.state.phase().label().to_owned(),
            description: watch.state.describe(&key),
        });

        self.returns.watches.insert(key, watch);
        event
    }

    /// Takes the engine's reply to a start for a return.
    pub(crate) fn note_return_start(&mut self, started: Result<Receipt, Refusal>) -> ReturnState {
        match started {
            Ok(receipt) => {
                self.returns.asked.insert(receipt);
                ReturnState::Started
            }
            Err(Refusal::Busy {
                execution,
                waits: false,
                ..
            }) => ReturnState::Queued(execution),
            Err(refusal @ Refusal::Busy { .. }) => ReturnState::Blocked(format!(
                "{refusal}. If it is a failback that began too early, cancel it"
            )),
            Err(refusal) => ReturnState::Blocked(refusal.to_string()),
        }
    }
}

/// Describes what each of a workflow's triggers with `returns` waits for.
pub fn awaited_returns(setup: &Setup, workflow: usize) -> impl Iterator<Item = String> {
    let config = &setup.config;
    config.workflows[workflow].returns.iter().map(|trigger| {
        let region = config.regions.name(trigger.region);
        let cluster = config.clusters.name(trigger.cluster);
        format!(
            "{region} returns to {cluster} for {}",
            show_span(trigger.hold)
        )
    })
}

impl Planner<'_> {
    fn after_promotion(&self, trigger: &ReturnTrigger, key: &Key) -> Option<AfterPromotion> {
        self.oversight.after_promotion(
            self.situation,
            &key.cluster,
            &key.region,
            trigger.even_if_stopped,
        )
    }

    /// A reason to run the workflow that is no return, and the plan for it: a move that Pointsman
    /// did not make, or a broken cascade. The workflow may not have been written for these, so the
    /// result is `None` unless it can repair them without discarding data unasked.
    fn careful_repair(
        &self,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        key: &Key,
    ) -> Option<(AfterPromotion, Plan)> {
        let (returned, writer) = self
            .oversight
            .after_outside_move(self.situation, &key.cluster, &key.region)
            .or_else(|| self.replaced_by_hand(trigger, key))
            .or_else(|| self.broken_cascade(trigger, key))?;
        let plan = self
            .plan_return(workflow, trigger, &writer)
            .ok()?
            .asking_before_loss()?;

        let repair = AfterPromotion::Returned {
            returned,
            writer,
            unfenced: None,
            is_awaited: false,
        };
        Some((repair, plan))
    }

    fn replaced_by_hand(&self, trigger: &ReturnTrigger, key: &Key) -> Option<(Return, String)> {
        if !trigger.even_if_stopped {
            return None;
        }
        self.oversight
            .after_promotion_by_hand(self.situation, &key.cluster, &key.region)
    }

    /// A promotion points all MySQL servers that it reaches at the new writer, so no server of the
    /// old region returns later. Also gives the writer's region.
    fn broken_cascade(&self, trigger: &ReturnTrigger, key: &Key) -> Option<(Return, String)> {
        let Situation {
            databases, engine, ..
        } = self.situation;
        let model = databases.get(&key.cluster)?;
        let topology = model.topology()?;
        if !topology.op.properties().rejoins_to_restore_cascades
            || !model.has_broken_cascade(&key.region)
        {
            return None;
        }

        let AfterPromotion::Follows(returned) = self.after_promotion(trigger, key)? else {
            return None;
        };
        if engine.has_handled(&key.workflow, &returned) {
            return None;
        }

        Some((returned, topology.only_writer_region()?.to_owned()))
    }

    fn plan_return(
        &self,
        workflow: &Workflow,
        trigger: &ReturnTrigger,
        writer: &str,
    ) -> Result<Plan, Refusal> {
        let direction = Direction {
            activate: trigger.region,
            deactivate: self
                .situation
                .region(writer)
                .map_err(|why| Refusal::NotApplicable(why.message))?,
        };
        let plan = workflow
            .plan(&self.situation.setup.config, direction)
            .map_err(|why| Refusal::NotApplicable(why.to_string()))?;
        Ok(self.informed(plan))
    }
}

/// Records that a region follows the writer without the workflow. If an operator stops its
/// replication later, that is not a return.
pub(crate) fn skip_return(
    engine: &mut Engine,
    storage: &mut Storage,
    workflow: &str,
    returned: &Return,
) {
    if storage.decides() && !engine.has_handled(workflow, returned) {
        storage.set_mark(engine, returned.mark(workflow));
    }
}
