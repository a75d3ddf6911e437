//! Stores evacuations, and reads the progress of their steps from the journal. The crate
//! `evacuation` has the rules.

mod plan;

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_evacuation::{
    Evacuation, EvacuationState, EvacuationStep, EvacuationView, StepState,
};
use pointsman_order::{
    EvacuationVerb, Goal, OVERRIDE_SPAN_MAX, Order, OrderKind, Refused, RefusedKind,
};
use pointsman_store_protocol::EVACUATIONS;
use pointsman_workflow::{Direction, Mark, State};
use serde_json::Value;

use crate::events::notice::{Notice, Output};
use crate::storage::map::Stored;
use crate::{Event, Planner, Remark, SitesEvent, Storage};

/// A target's checks may fail for a while after a promotion or a release, so a refused start is not
/// final at once.
const REFUSED_MAX: Duration = Duration::from_secs(60);
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The last evacuation of each region. At most one is open, so that two cannot move services
/// towards each other.
#[derive(Debug)]
pub struct Evacuations {
    stored: Stored<Evacuation>,
    /// By the position of the step.
    refusals: BTreeMap<usize, Refusal>,
    /// When the steps were last reviewed, and the journal's index then.
    reviewed: Option<(Mono, u64)>,
    news: Vec<News>,
}

#[derive(Debug)]
struct Refusal {
    first: Mono,
    last: Mono,
    why: String,
}

#[derive(Debug)]
enum News {
    Ordered(String, Order),
    Ended(EvacuationView),
}

/// What the open evacuation needs now.
pub(crate) enum Due {
    /// Steps by their position, each with the mark that keeps it from starting twice.
    Steps(Vec<(usize, Order, Mark)>),
    /// It is over, after this drain.
    End(Option<Order>),
}

impl Evacuations {
    pub(crate) fn read(state: &BTreeMap<String, Value>) -> Self {
        Self {
            stored: Stored::read(EVACUATIONS, state),
            refusals: BTreeMap::new(),
            reviewed: None,
            news: Vec::new(),
        }
    }

    /// Applies a change that the leader site has written.
    pub(crate) fn follow(&mut self, key: &str, text: Option<&str>) {
        self.stored.follow(key, text);
    }

    pub(crate) fn open(&self) -> Option<&Evacuation> {
        self.stored
            .iter()
            .map(|(_, it)| it)
            .find(|it| it.end.is_none())
    }

    /// The open evacuation, if it runs this workflow out of this region.
    pub(crate) fn moving(&self, region: &str, workflow: &str) -> Option<&Evacuation> {
        self.open().filter(|it| {
            it.steps
                .iter()
                .any(|it| it.name == workflow && it.from == region)
        })
    }

    /// Begins an evacuation. A repeated order changes only the options of the open one. Returns the
    /// reply.
    pub(crate) fn begin(&mut self, new: Evacuation, order: Order) -> String {
        let evacuation = match self.open().cloned() {
            Some(Evacuation {
                started,
                first_index,
                steps,
                is_paused,
                ..
            }) => Evacuation {
                started,
                first_index,
                steps,
                is_paused,
                ..new
            },
            None => new,
        };

        let what = format!(
            "{} is ordered: {} to move, {} at a time",
            evacuation.title(),
            evacuation.steps.len(),
            evacuation.parallel
        );
        let reply = evacuation
            .warnings()
            .fold(what.clone(), |text, it| format!("{text}\nwarning: {it}"));
        self.news.push(News::Ordered(what, order));
        self.refusals.clear();
        self.replace(evacuation);
        reply
    }

    pub(crate) fn steer(
        &mut self,
        planner: Planner<'_>,
        (region, verb): (&str, EvacuationVerb),
        order: Order,
        now: Now,
    ) -> Result<String, Refused> {
        let open = self.open().filter(|it| it.region == region).cloned();
        let open = open.ok_or_else(|| {
            RefusedKind::NotFound.because(format!("`{region}` has no open evacuation"))
        })?;
        let what = format!(
            "{} {}",
            open.title(),
            match verb {
                EvacuationVerb::Pause if open.steps.iter().any(|it| it.group.is_some()) =>
                    "is paused; its running executions continue, and the remaining services of a \
                     database that has moved cannot write until you resume",
                EvacuationVerb::Pause => "is paused; its running executions continue",
                EvacuationVerb::Resume => "continues",
                EvacuationVerb::Cancel =>
                    "is cancelled; its running executions continue, and nothing is moved back",
            }
        );
        let by = format!("{}: {}", order.owner, order.reason);
        self.news.push(News::Ordered(what.clone(), order));
        match verb {
            EvacuationVerb::Cancel => {
                self.finish(planner, open, EvacuationState::Cancelled, by, now)
            }
            _ => self.replace(Evacuation {
                is_paused: verb == EvacuationVerb::Pause,
                ..open
            }),
        }

        Ok(what)
    }

    fn replace(&mut self, evacuation: Evacuation) {
        self.stored
            .set(&evacuation.region.clone(), Some(evacuation));
        self.reviewed = None;
    }

    pub(crate) fn due(&mut self, planner: Planner<'_>, now: Now) -> Option<Due> {
        let head = planner.situation.storage.head();
        if !planner.situation.storage.decides()
            || self
                .reviewed
                .is_some_and(|(at, seen)| seen == head && now.mono.since(at) < RETRY_EVERY / 2)
        {
            return None;
        }

        self.reviewed = Some((now.mono, head));
        let open = self.open()?;
        let mut states = self.states(planner, open);
        if now.wall >= open.started + OVERRIDE_SPAN_MAX {
            return Some(Due::End(None));
        }

        if !open.is_paused && states.iter().all(StepState::is_final) {
            let drains = open.goal != Goal::Return
                && states.iter().all(|it| *it == StepState::Moved)
                && planner.latecomers(open).is_empty();
            let order = if drains {
                open.region_order(now.wall)
            } else {
                None
            };
            return Some(Due::End(order.map(|it| open.signed(it))));
        }

        if planner.situation.blocker_to_steps(open).is_some() {
            return None;
        }

        for (&at, _) in self
            .refusals
            .iter()
            .filter(|(_, it)| now.mono.since(it.last) >= RETRY_EVERY)
        {
            if let StepState::Refused(_) = states[at] {
                states[at] = planner.observe(open, &open.steps[at]);
            }
        }

        let start = |at: usize| {
            (
                at,
                open.signed(open.steps[at].order()),
                mark(open, &open.steps[at]),
            )
        };

        Some(Due::Steps(
            open.next(&states).into_iter().map(start).collect(),
        ))
    }

    pub(crate) fn note_start(&mut self, step: usize, refused: Option<Refused>, now: Mono) {
        let first = self.refusals.remove(&step).map_or(now, |it| it.first);
        self.refusals.extend(refused.map(|it| {
            (
                step,
                Refusal {
                    first,
                    last: now,
                    why: it.message,
                },
            )
        }));
        self.reviewed = None;
    }

    /// Ends the open evacuation. `drained`: the reply to its drain.
    pub(crate) fn end(
        &mut self,
        planner: Planner<'_>,
        drained: Option<Result<String, Refused>>,
        now: Now,
    ) {
        let Some(open) = self.open().cloned() else {
            return;
        };

        let states = self.states(planner, &open);
        let failed = open
            .steps
            .iter()
            .zip(&states)
            .filter(|(_, it)| matches!(it, StepState::Failed(_)));
        let failed = Vec::from_iter(failed.map(|(it, _)| &it.name));
        let latecomers = planner.latecomers(&open);
        let (state, result) = match drained {
            Some(Ok(reply)) => (EvacuationState::Succeeded, reply),
            Some(Err(refused)) => (EvacuationState::Failed, refused.message),
            None if now.wall >= open.started + OVERRIDE_SPAN_MAX => {
                (EvacuationState::Cancelled, "it has expired".to_owned())
            }
            None if failed.is_empty() && !latecomers.is_empty() => (
                EvacuationState::Failed,
                format!(
                    "clients of {} are still sent there: repeat the order",
                    listed(&latecomers)
                ),
            ),
            None if failed.is_empty() => (EvacuationState::Succeeded, String::new()),
            None => (
                EvacuationState::Failed,
                format!(
                    "{} did not succeed; fix that and repeat the order, which moves what is left",
                    listed(&failed)
                ),
            ),
        };

        self.finish(planner, open, state, result, now);
    }

    fn finish(
        &mut self,
        planner: Planner<'_>,
        mut open: Evacuation,
        state: EvacuationState,
        result: String,
        now: Now,
    ) {
        let states = self.states(planner, &open);
        open.finish(state, result, states.clone(), now.wall);
        self.news.push(News::Ended(open.view(states, None)));
        self.refusals.clear();
        self.replace(open);
    }

    /// Queues what has changed for the store, the history, the log and the channels.
    #[must_use]
    pub(crate) fn flush(&mut self, storage: &mut Storage, now: Now) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.stored
            .take_changes()
            .into_iter()
            .for_each(|(key, value)| storage.remember(key, value.as_ref()));
        for news in self.news.drain(..) {
            let (what, owner, reason) = match news {
                News::Ordered(what, Order { owner, reason, .. }) => (what, owner, reason),
                News::Ended(EvacuationView {
                    region,
                    state,
                    progress,
                    why,
                    owner,
                    reason,
                    ..
                }) => {
                    let message = format!("{progress}. {owner} had ordered it: {reason}\n{why}");
                    let notice = Notice::new(
                        &format!("evacuation-{region}"),
                        &format!("ended-{}", now.wall.as_second()),
                        message.trim_end(),
                        state != EvacuationState::Failed,
                    );
                    outputs.push(notice.stored().into());
                    (progress, owner, reason)
                }
            };

            outputs.push(Output::Event(Event::Sites {
                what: SitesEvent::Evacuation,
                description: format!("{what} ({owner}: {reason})"),
            }));
            storage.remark(
                now.wall,
                Remark::Evacuation {
                    what,
                    owner,
                    reason,
                },
            );
        }

        outputs
    }

    fn states(&self, planner: Planner<'_>, evacuation: &Evacuation) -> Vec<StepState> {
        evacuation.states(|at, step| {
            match (planner.observe(evacuation, step), self.refusals.get(&at)) {
                (state, Some(it))
                    if state.is_unstarted() && it.last.since(it.first) >= REFUSED_MAX =>
                {
                    StepState::Failed(it.why.clone())
                }
                (state, Some(it)) if state.is_unstarted() => StepState::Refused(it.why.clone()),
                (state, _) => state,
            }
        })
    }

    /// The last evacuation of each region, the oldest first.
    pub fn views(&self, planner: Planner<'_>) -> Vec<EvacuationView> {
        let situation = planner.situation;

        // A change of leader takes seconds, and needs no operator.
        let older = situation.sites.and_then(|it| {
            it.site_without_evacuations()
                .filter(|site| it.leader().as_deref() == Some(site))
        });
        let blocker = |it| {
            older.and(situation.blocker_to_evacuations()).or_else(|| {
                if situation.is_switched_off() {
                    situation.blocker_to_steps(it)
                } else {
                    None
                }
            })
        };

        let mut views = Vec::from_iter(
            self.stored
                .iter()
                .map(|(_, it)| it.view(self.states(planner, it), blocker(it))),
        );
        views.sort_by_key(|it| it.started);
        views
    }

    /// The orders that an order to begin or steer an evacuation stands for, and the digest of their
    /// moves.
    ///
    /// # Errors
    /// The order would be refused.
    pub fn parts_of(
        &self,
        planner: Planner<'_>,
        order: &Order,
        now: Now,
    ) -> Result<(Vec<OrderKind>, String), Refused> {
        let evacuation = match self.open() {
            Some(open) if matches!(order.what, OrderKind::SteerEvacuation { .. }) => open.clone(),
            _ => self.plan(planner.situation, order, now)?,
        };
        Ok((
            evacuation
                .steps
                .iter()
                .map(EvacuationStep::order)
                .chain(evacuation.region_order(now.wall))
                .collect(),
            evacuation.digest(),
        ))
    }
}

fn mark(evacuation: &Evacuation, step: &EvacuationStep) -> Mark {
    Mark {
        workflow: step.name.clone(),
        region: format!("evacuation:{}", step.from),
        generation: evacuation.first_index,
    }
}

impl Planner<'_> {
    /// The services that a drain would leave behind after all steps, because they were added or
    /// dialled back meanwhile.
    fn latecomers(&self, evacuation: &Evacuation) -> Vec<&str> {
        let config = &self.situation.setup.config;
        let drained = if matches!(evacuation.goal, Goal::DrainFor(_)) {
            config.regions.id(&evacuation.region)
        } else {
            None
        };
        let services = drained
            .into_iter()
            .flat_map(|id| self.situation.staying(id).services);
        services.map(|id| &**config.services.name(id)).collect()
    }

    /// How far a step has come. An execution that a trigger or an operator has started counts like
    /// its own.
    fn observe(&self, evacuation: &Evacuation, step: &EvacuationStep) -> StepState {
        let crate::Situation {
            setup,
            engine,
            traffic,
            ..
        } = self.situation;
        let config = &setup.config;
        if let Some(shares) = &step.shares {
            let is_done = config.services.id(&step.name).is_none_or(|id| {
                traffic.dial(id).is_some_and(|it| it.shares == *shares)
                    || config
                        .regions
                        .id(&step.from)
                        .is_some_and(|from| !traffic.is_dialled_to(config, id, from))
            });
            return if is_done {
                StepState::Moved
            } else {
                StepState::Pending
            };
        }

        match engine.open_of(&step.name) {
            Some((id, true)) => return StepState::Waiting(id.to_string()),
            _ if engine.runs(&step.name) => return StepState::Running,
            _ => {}
        }

        let direction = config
            .regions
            .id(&step.to)
            .zip(config.regions.id(&step.from));
        let Some((workflow, (activate, deactivate))) =
            setup.fleet.position(&step.name).zip(direction)
        else {
            return StepState::Failed(
                "the workflow or one of its regions was removed from the configuration".to_owned(),
            );
        };

        match engine
            .last_ended(&step.name)
            .filter(|it| it.id.number() >= Some(evacuation.first_index))
        {
            Some(it) if it.activate == step.from => {
                StepState::Failed(format!("{} has run in the opposite direction", it.id))
            }
            Some(it) if matches!(it.state, State::Succeeded | State::SucceededWithExceptions) => {
                StepState::Moved
            }
            Some(it) => StepState::Failed(format!(
                "{} has not succeeded: {}",
                it.id,
                it.why.as_deref().unwrap_or(it.state.describe())
            )),
            // The journal keeps a limited number of ended executions.
            None if self
                .situation
                .still_in(&setup.workflows[workflow], deactivate)
                .is_some_and(|it| it.is_empty()) =>
            {
                StepState::Moved
            }
            None if engine.has_mark(&mark(evacuation, step)) => {
                StepState::Failed("its execution has not moved everything".to_owned())
            }
            None if self
                .promotions_for(
                    workflow,
                    Direction {
                        activate,
                        deactivate,
                    },
                )
                .count()
                == setup.fleet[workflow].promoted.len().max(1) =>
            {
                StepState::Stranded
            }
            None => StepState::Pending,
        }
    }
}
