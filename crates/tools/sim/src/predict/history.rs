//! Records what the daemons decide after the loss: as facts over time, and as a timeline for
//! people.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Mono, Named, Now, RegionId, ServiceId};
use pointsman_config::{Config, Service};
use pointsman_decide::{Daemon, Event, view};
use pointsman_policy::{Choice, Pick, UNKNOWN};
use pointsman_workflow::{ExecutionId, ExecutionView, OrderVerb, StageState, State};
use serde::{Serialize, Serializer};

use crate::simulation::{Happening, Simulation};

/// The values of something, each with the time from which it applies. The first applies from the
/// start.
#[derive(Debug)]
pub(crate) struct Track<T>(pub Vec<(Duration, T)>);

impl<T: PartialEq> Track<T> {
    fn new(first: T) -> Self {
        Self(vec![(Duration::ZERO, first)])
    }

    pub fn first(&self) -> &T {
        &self.0[0].1
    }

    pub fn last(&self) -> &T {
        &self.0[self.0.len() - 1].1
    }

    /// Returns whether the value is new.
    fn set(&mut self, at: Duration, value: T) -> bool {
        let is_new = *self.last() != value;
        self.0.extend(is_new.then_some((at, value)));
        is_new
    }

    /// Each value with its start and its end; the last one has no end.
    pub fn spans(&self) -> impl Iterator<Item = (Duration, Option<Duration>, &T)> {
        let ends = self.0.iter().skip(1).map(|(at, _)| Some(*at)).chain([None]);
        self.0
            .iter()
            .zip(ends)
            .map(|((at, value), end)| (*at, end, value))
    }
}

/// What a workflow does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkflowState {
    /// No trigger wants to start it.
    Idle,
    /// A trigger waits for its hold-down.
    Holding,
    /// A trigger wants to start it, and may not.
    Blocked,
    /// It runs.
    Running,
    /// It has started, and waits for approval.
    WaitingForApproval,
    /// It has started, and cannot continue for another reason.
    Paused,
    /// It has ended, perhaps with skipped or deferred stages.
    Succeeded,
    /// It has failed or was cancelled.
    Failed,
}

impl WorkflowState {
    /// The state as written in JSON and tables.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Holding => "holding",
            Self::Blocked => "blocked",
            Self::Running => "running",
            Self::WaitingForApproval => "waiting_for_approval",
            Self::Paused => "paused",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }

    /// Whether an execution has begun.
    pub fn has_started(self) -> bool {
        !matches!(self, Self::Idle | Self::Holding | Self::Blocked)
    }

    fn of(view: &ExecutionView) -> (Self, String) {
        let question = view
            .decisions
            .iter()
            .find(|decision| decision.choices.contains(&OrderVerb::Approve));
        let why = view
            .decisions
            .first()
            .map(|decision| &decision.what)
            .or(view.why.as_ref());
        let state = match (view.state, question) {
            (State::Succeeded | State::SucceededWithExceptions, _) => Self::Succeeded,
            (State::Failed | State::Cancelled, _) => Self::Failed,
            (State::Paused, Some(question)) => {
                return (Self::WaitingForApproval, question.what.clone());
            }
            (State::Paused, None) => Self::Paused,
            (State::Running | State::Failing | State::Cancelling, _) => Self::Running,
        };

        (state, why.cloned().unwrap_or_default())
    }
}

/// A line of the timeline.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Entry {
    /// Time since the loss.
    #[serde(serialize_with = "seconds")]
    pub at: Duration,
    /// What kind of thing has changed.
    pub kind: EntryKind,
    /// The things that have changed alike.
    pub names: Vec<String>,
    /// Their new state or answer.
    pub state: String,
    /// The reason, for people.
    pub why: String,
}

/// What an [`Entry`] is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    /// The standing of a group of voters.
    Cluster,
    /// The health or duty of a region.
    Region,
    /// The addresses of a pool.
    Pool,
    /// The answers of services.
    Answers,
    /// A workflow.
    Workflow,
    /// A stage, named `WORKFLOW/STAGE`.
    Stage,
    /// A site or its store.
    Site,
}

pub(super) fn seconds<S: Serializer>(span: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(span.as_secs_f64())
}

/// Whether all clients get the same regions, shares and addresses from both choices.
pub(super) fn same_picks(service: &Service, one: &Choice, other: &Choice) -> bool {
    one.classes == other.classes
        && one
            .outcomes
            .iter()
            .map(|it| &it.pick)
            .eq(other.outcomes.iter().map(|it| &it.pick))
        && service
            .pools
            .values()
            .filter(|pool| one.has(pool.region))
            .all(|pool| {
                let addresses =
                    |choice: &Choice| choice.addresses.members(pool).map(|member| member.address);
                addresses(one).eq(addresses(other))
            })
}

/// The regions of a choice with their shares, then those for other classes of clients.
pub(super) fn describe_choice(config: &Config, service: &Service, choice: &Choice) -> String {
    let describe = |regions: Vec<(String, Option<u32>)>| {
        let is_shared = regions.len() > 1;
        let each = regions.into_iter().map(|(region, share)| match share {
            Some(share) if is_shared => format!("{region} {share}"),
            _ => region,
        });
        let is_error = choice
            .outcomes
            .iter()
            .any(|outcome| outcome.pick == Pick::Servfail);
        let text = each.collect::<Vec<_>>().join(" + ");
        if text.is_empty() {
            if is_error { "SERVFAIL" } else { "no records" }.to_owned()
        } else {
            text
        }
    };

    let usual = describe(view::answers(config, Some(choice), UNKNOWN));
    let mut others: Vec<_> = view::elsewhere(config, Some(choice), UNKNOWN)
        .into_iter()
        .map(|it| describe(it.answers))
        .collect();
    others.sort();
    others.dedup();
    others.retain(|other| *other != usual);
    let regions = if others.is_empty() {
        usual
    } else {
        format!("{usual}, for some clients {}", others.join(" or "))
    };
    let pools = service
        .pools
        .values()
        .filter(|pool| choice.has(pool.region));
    let (answered, all) = pools.fold((0, 0), |(answered, all), pool| {
        (
            answered + choice.addresses.members(pool).count(),
            all + pool.members.len(),
        )
    });
    if answered == all {
        regions
    } else {
        format!("{regions} ({answered} of {all} addresses)")
    }
}

#[derive(Debug)]
pub(crate) struct History {
    pub regions: Named<RegionId, Track<Health>>,
    pub services: Named<ServiceId, Track<Choice>>,
    /// In the order of the setup, each with the newest reason.
    pub workflows: Vec<(Track<WorkflowState>, String)>,
    pub timeline: Vec<Entry>,
    /// By execution and stage.
    stages: BTreeMap<(String, String), StageState>,
    /// The newest execution of each workflow.
    executions: BTreeMap<String, (WorkflowState, String)>,
    /// The executions whose end is recorded.
    ended: BTreeSet<ExecutionId>,
    observer: usize,
    zero: Mono,
    at: Duration,
}

fn choice_of(daemon: &Daemon, service: ServiceId) -> Choice {
    daemon
        .traffic()
        .choice(service)
        .cloned()
        .unwrap_or_else(|| Choice::of(Pick::Nodata, 0))
}

fn trigger_of(daemon: &Daemon, workflow: usize, now: Mono) -> (WorkflowState, String) {
    let (label, why) = daemon
        .triggers()
        .describe_triggers(daemon.situation(), workflow, now);
    let state = match label.as_str() {
        "holding" => WorkflowState::Holding,
        "blocked" => WorkflowState::Blocked,
        "ran" => WorkflowState::Running,
        _ => WorkflowState::Idle,
    };
    (state, why)
}

impl History {
    pub fn new(simulation: &Simulation, observer: usize) -> Self {
        let daemon = &simulation.sites[observer].process.daemon;
        let setup = daemon.setup();
        let zero = simulation.now.mono;
        let workflows =
            (0..setup.workflows.len()).map(|workflow| trigger_of(daemon, workflow, zero));
        Self {
            regions: daemon
                .health_tracker()
                .regions
                .map(|_, state| Track::new(state.health())),
            services: setup
                .config
                .services
                .map(|id, _| Track::new(choice_of(daemon, id))),
            workflows: workflows
                .map(|(state, why)| (Track::new(state), why))
                .collect(),
            timeline: Vec::new(),
            stages: BTreeMap::new(),
            executions: BTreeMap::new(),
            ended: BTreeSet::new(),
            observer,
            zero,
            at: Duration::ZERO,
        }
    }

    /// Whether a workflow will do more without an operator.
    pub fn is_busy(&self) -> bool {
        self.workflows.iter().any(|(track, _)| {
            matches!(
                track.last(),
                WorkflowState::Holding | WorkflowState::Running
            )
        })
    }

    pub fn last_change(&self) -> Duration {
        self.timeline
            .last()
            .map_or(Duration::ZERO, |entry| entry.at)
    }

    /// The time since the loss or the last change.
    pub fn quiet_for(&self) -> Duration {
        self.at.saturating_sub(self.last_change())
    }

    /// Records one step of the simulation.
    pub fn record(&mut self, simulation: &Simulation, happenings: Vec<(usize, Happening)>) {
        self.at = simulation.now.mono.since(self.zero);
        let daemon = &simulation.sites[self.observer].process.daemon;
        let has_news = !happenings.is_empty();
        let config = &daemon.setup().config;

        // A change of its addresses causes no event for the service.
        let pooled = config
            .services
            .iter()
            .filter(|(_, service)| !service.pools.is_empty());
        let mut answered: BTreeSet<_> = if has_news {
            pooled.map(|(id, _)| id).collect()
        } else {
            BTreeSet::new()
        };
        for (site, happening) in happenings {
            let Happening::Event(event) = happening else {
                continue;
            };
            match *event {
                Event::Leader {
                    leads: true, site, ..
                } => self.add(EntryKind::Site, &site, "leader", ""),
                _ if site != self.observer => {}
                Event::Answers { services, .. } => {
                    answered.extend(
                        services
                            .iter()
                            .filter_map(|it| config.services.id(&it.service)),
                    );
                }
                // A new keep changes shares without an event for each service.
                Event::Spill { .. } => answered.extend(config.services.ids()),
                event => self.record_event(daemon, &event),
            }
        }

        for (id, state) in daemon.health_tracker().regions.iter() {
            if self.regions[id].set(self.at, state.health()) {
                let why = state.why().to_string();
                self.add(
                    EntryKind::Region,
                    config.regions.name(id),
                    state.health().as_str(),
                    &why,
                );
            }
        }

        if has_news {
            self.record_workflows(simulation);
        }

        let mut moved: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for id in answered {
            let choice = choice_of(daemon, id);
            if !same_picks(&config.services[id], self.services[id].last(), &choice) {
                moved
                    .entry(describe_choice(config, &config.services[id], &choice))
                    .or_default()
                    .push(config.services.name(id).to_string());
            }
            self.services[id].set(self.at, choice);
        }

        for (state, names) in moved {
            self.timeline.push(Entry {
                at: self.at,
                kind: EntryKind::Answers,
                names,
                state,
                why: String::new(),
            });
        }
    }

    fn record_event(&mut self, daemon: &Daemon, event: &Event) {
        let site = &daemon.setup().config.site.name;
        match event {
            Event::Standing {
                group, to, reason, ..
            } => {
                self.add(EntryKind::Cluster, group, to.as_str(), reason);
            }
            Event::Pool { pool, description } => {
                let verdict = daemon
                    .setup()
                    .config
                    .pools
                    .id(pool)
                    .and_then(|id| daemon.traffic().pool(id));
                let state = if verdict.is_some_and(|it| it.is_short()) {
                    "below_minimum"
                } else {
                    "sufficient"
                };
                self.add(EntryKind::Pool, pool, state, description);
            }
            Event::Duty { region, to, .. } => self.add(EntryKind::Region, region, to.as_str(), ""),
            Event::Blind { blind, description } => {
                self.add(
                    EntryKind::Site,
                    site,
                    if *blind { "blind" } else { "not_blind" },
                    description,
                );
            }
            Event::Store { healthy, reason } => {
                self.add(
                    EntryKind::Site,
                    site,
                    if *healthy {
                        "store_works"
                    } else {
                        "store_fails"
                    },
                    reason,
                );
            }
            _ => {}
        }
    }

    fn record_workflows(&mut self, simulation: &Simulation) {
        let observer = &simulation.sites[self.observer].process.daemon;
        let mut running = simulation
            .sites
            .iter()
            .filter(|site| !site.is_stopped)
            .map(|site| &site.process.daemon);
        let leader = Some(observer)
            .filter(|it| it.decides())
            .or_else(|| running.find(|it| it.decides()));
        if let Some(leader) = leader {
            self.record_executions(leader, simulation.now);
        }

        for (position, workflow) in observer.setup().workflows.iter().enumerate() {
            let execution = self.executions.get(&workflow.name);
            let (track, why) = &self.workflows[position];
            if execution.is_some_and(|it| it.0 == *track.last() && it.1 == *why) {
                continue;
            }

            let (state, why) = execution.cloned().unwrap_or_else(|| {
                trigger_of(leader.unwrap_or(observer), position, simulation.now.mono)
            });
            if self.workflows[position].0.set(self.at, state) {
                self.add(EntryKind::Workflow, &workflow.name, state.as_str(), &why);
            }
            self.workflows[position].1 = why;
        }
    }

    fn record_executions(&mut self, leader: &Daemon, now: Now) {
        // The engine's own views lack the headlines, which take long to make and are not shown.
        let engine = leader.engine();
        let settled = engine
            .settled()
            .filter(|view| !self.ended.contains(&view.id));
        let views = Vec::from_iter(settled.cloned().chain(engine.executions(now)));

        for view in views {
            if view.ended.is_some() {
                self.ended.insert(view.id.clone());
            }

            for stage in &view.stages {
                use StageState::{Applied, Asking, Deferred, Failed, Skipped, Unresolved};
                let is_shown = matches!(
                    stage.state,
                    Applied | Asking | Deferred | Failed | Skipped | Unresolved
                );
                let key = (view.id.to_string(), stage.name.clone());
                if is_shown && self.stages.insert(key, stage.state) != Some(stage.state) {
                    // A question is shown with its workflow.
                    let why = if matches!(stage.state, Applied | Asking) {
                        ""
                    } else {
                        &stage.why
                    };
                    let name = format!("{}/{}", view.workflow, stage.name);
                    self.add(EntryKind::Stage, &name, stage.state.as_str(), why);
                }
            }
            self.executions
                .insert(view.workflow.clone(), WorkflowState::of(&view));
        }
    }

    fn add(&mut self, kind: EntryKind, name: &str, state: &str, why: &str) {
        match self.timeline.last_mut() {
            Some(last)
                if (last.at, last.kind, &*last.state, &*last.why)
                    == (self.at, kind, state, why) =>
            {
                last.names.push(name.to_owned());
            }
            _ => {
                let names = vec![name.to_owned()];
                let state = state.to_owned();
                let why = why.to_owned();
                self.timeline.push(Entry {
                    at: self.at,
                    kind,
                    names,
                    state,
                    why,
                });
            }
        }
    }
}
