//! Starts, advances and ends measurements as drains, losses and dials come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Now, RegionId, Timestamp};
use pointsman_config::Config;
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::{Override, OverrideKind};
use pointsman_routing::{Setup, Traffic};
use pointsman_workflow::{Engine, ExecutionId, ExecutionView};

use super::measurement::{Drain, DrainCause, DrainEnd, Loads};
use crate::situation::load::{Drains, Readings};
use crate::storage::Storage;

/// If a site learns of a cause later than this, the load that it sees is not the load at the start.
const BASELINE_DELAY_MAX: Duration = Duration::from_secs(60);
/// A drain that follows an execution within this time, as in `region drain --move`, keeps the
/// execution's baseline. Otherwise the baseline would be only the clients that are slowest to
/// leave.
const SAME_MOVE_WINDOW: Duration = Duration::from_secs(30 * 60);

/// The regions to which each execution's dials send clients.
type Dials = BTreeMap<ExecutionId, BTreeSet<RegionId>>;

/// What decides whether load should leave a region.
pub(crate) struct DrainInputs<'a> {
    pub setup: &'a Setup,
    pub health_tracker: &'a HealthTracker,
    pub traffic: &'a Traffic,
    pub engine: &'a Engine,
}

impl DrainInputs<'_> {
    /// The operator's order that drains a region, if there is one.
    fn drain_order(&self, region: RegionId) -> Option<&Override> {
        self.traffic
            .override_of(region)
            .filter(|order| order.kind == OverrideKind::Drain)
    }

    /// The source region of an execution that is running or has only just ended. A dial stays in
    /// force for months after its execution, and is too old to be measured then.
    fn source_of_recent(&self, execution: &ExecutionId, now: Now) -> Option<String> {
        let view = self.engine.execution(&execution.0, now)?;
        let is_recent = view
            .ended
            .is_none_or(|ended| is_within(BASELINE_DELAY_MAX, ended, now));
        (view.id == *execution && is_recent).then_some(view.deactivate)
    }
}

impl Drains {
    /// How load has left the region that an execution moves away from; `None` if that was not
    /// measured.
    pub fn drain_of(&self, execution: &ExecutionView) -> Option<Drain> {
        self.for_execution(execution).cloned()
    }

    /// Brings the measurements up to date with the last conclusion.
    pub(crate) fn measure_drains(
        &mut self,
        inputs: &DrainInputs<'_>,
        readings: &mut Readings,
        storage: &mut Storage,
        now: Now,
    ) {
        let config = &*inputs.setup.config;
        let measured: Vec<_> = config
            .regions
            .ids()
            .filter(|id| config.regions[*id].load.is_some())
            .collect();
        if measured.is_empty() && self.is_empty() {
            return;
        }

        readings.start_expecting(config, now.mono);
        let mut loads = Loads::new();
        for &region in &measured {
            if let Some(reading) = readings.fresh(config, region, now.mono) {
                loads.insert(config.regions.name(region), reading);
            }
        }
        let dials = dials_of_executions(inputs.setup, inputs.traffic);

        for region in measured {
            self.begin_for_loss(inputs, readings, storage, region, &loads, now);
            self.begin_for_drain(inputs, storage, region, &loads, now);
        }
        self.begin_for_dials(inputs, storage, &dials, &loads, now);

        self.advance_or_close(inputs, &dials, &loads, now);
        self.store_changes(now.mono, storage);
    }

    /// Advances the measurements whose cause lasts, and closes the others.
    fn advance_or_close(
        &mut self,
        inputs: &DrainInputs<'_>,
        dials: &Dials,
        loads: &Loads<'_>,
        now: Now,
    ) {
        for drain in self.current_mut() {
            let Some(region) = region_with_load(&inputs.setup.config, &drain.region) else {
                drain.close(DrainEnd::Unconfigured, now.wall);
                continue;
            };

            let health = inputs.health_tracker.regions[region].known_health();
            let cause_lasts = match &drain.cause {
                DrainCause::Drained => inputs.drain_order(region).is_some(),
                DrainCause::Lost => health.is_some_and(Health::is_bad),
                DrainCause::Dialled(execution) => moves_away(dials, execution, region),
            };

            if cause_lasts {
                drain.advance(loads, health, now.wall);
            } else {
                drain.close(DrainEnd::CauseEnded, now.wall);
            }
        }
    }

    fn is_measuring(&self, region: &str, cause: &DrainCause) -> bool {
        self.current(region).any(|drain| drain.cause == *cause)
    }

    /// Begins a measurement if a region is lost, and that loss has none yet.
    fn begin_for_loss(
        &mut self,
        inputs: &DrainInputs<'_>,
        readings: &Readings,
        storage: &mut Storage,
        region: RegionId,
        loads: &Loads<'_>,
        now: Now,
    ) {
        let config = &inputs.setup.config;
        let name = config.regions.name(region);
        let Some(known) = inputs.health_tracker.regions[region].known() else {
            return;
        };
        if !known.health.is_bad() || self.is_measuring(name, &DrainCause::Lost) {
            return;
        }

        let baseline = if is_within(BASELINE_DELAY_MAX, known.since, now) {
            readings.before_loss(config, region, now.mono)
        } else {
            None
        };
        let drain = Drain::begin(name, DrainCause::Lost, known.since, baseline, loads);
        self.add(drain, storage);
    }

    /// Begins a measurement if an operator has drained a region, and that drain has none yet.
    fn begin_for_drain(
        &mut self,
        inputs: &DrainInputs<'_>,
        storage: &mut Storage,
        region: RegionId,
        loads: &Loads<'_>,
        now: Now,
    ) {
        let name: &str = inputs.setup.config.regions.name(region);
        let Some(order) = inputs.drain_order(region) else {
            return;
        };
        if self.is_measuring(name, &DrainCause::Drained) {
            return;
        }

        let baselines_of_same_move = self
            .current(name)
            .filter(|drain| matches!(drain.cause, DrainCause::Dialled(_)))
            .filter(|drain| is_within(SAME_MOVE_WINDOW, drain.began, now))
            .filter_map(|drain| drain.baseline);
        let current_load = loads.get(name).map(|load| load.value);
        let baseline = baselines_of_same_move.chain(current_load).reduce(f64::max);

        // The order's time may come from another site's clock, so it counts as the start only if it
        // is long ago.
        let drain = if is_within(BASELINE_DELAY_MAX, order.since, now) {
            Drain::begin(name, DrainCause::Drained, now.wall, baseline, loads)
        } else {
            Drain::begin(name, DrainCause::Drained, order.since, None, loads)
        };
        self.add(drain, storage);
    }

    /// Begins a measurement for each execution whose dials have started to move clients out of its
    /// source region.
    fn begin_for_dials(
        &mut self,
        inputs: &DrainInputs<'_>,
        storage: &mut Storage,
        dials: &Dials,
        loads: &Loads<'_>,
        now: Now,
    ) {
        let config = &inputs.setup.config;
        self.dialling
            .retain(|execution, _| dials.contains_key(execution));

        for execution in dials.keys() {
            if !self.dialling.contains_key(execution) {
                let source = inputs.source_of_recent(execution, now);
                self.dialling.insert(execution.clone(), source);
            }
            let Some(unmeasured_source) = self.dialling.get_mut(execution) else {
                continue;
            };

            let is_being_left = |source: &mut String| {
                region_with_load(config, source)
                    .is_some_and(|region| moves_away(dials, execution, region))
            };
            let Some(source) = unmeasured_source.take_if(is_being_left) else {
                continue;
            };

            // After a loss, only the measurement of the loss knows the load that the region had.
            let cause = DrainCause::Dialled(execution.clone());
            if self.is_measuring(&source, &cause) || self.is_measuring(&source, &DrainCause::Lost) {
                continue;
            }

            let baseline = loads.get(source.as_str()).map(|load| load.value);
            let drain = Drain::begin(&source, cause, now.wall, baseline, loads);
            self.add(drain, storage);
        }
    }
}

/// The region of this name, if it has `load` in the configuration.
fn region_with_load(config: &Config, name: &str) -> Option<RegionId> {
    let region = config.regions.id(name)?;
    config.regions[region].load.is_some().then_some(region)
}

fn dials_of_executions(setup: &Setup, traffic: &Traffic) -> Dials {
    let config = &setup.config;
    let mut dials = Dials::new();
    for service in config.services.ids() {
        if let Some(dial) = traffic.dial(service)
            && let Some(execution) = execution_of_author(&dial.by)
        {
            let targets = dial
                .shares
                .iter()
                .filter(|(_, share)| **share > 0)
                .filter_map(|(name, _)| config.regions.id(name));
            dials.entry(execution).or_default().extend(targets);
        }
    }

    dials
}

/// The execution that has set a dial. A stage records itself as the author `EXECUTION/STAGE`.
fn execution_of_author(author: &str) -> Option<ExecutionId> {
    let (execution, _stage) = author.split_once('/')?;
    let execution = ExecutionId(execution.to_owned());
    execution.number().is_some().then_some(execution)
}

/// Whether an execution's dials send any clients to another region than this one.
fn moves_away(dials: &Dials, execution: &ExecutionId, from: RegionId) -> bool {
    dials
        .get(execution)
        .is_some_and(|targets| targets.iter().any(|target| *target != from))
}

fn is_within(span: Duration, then: Timestamp, now: Now) -> bool {
    now.wall.duration_since(then).as_secs_f64() <= span.as_secs_f64()
}
