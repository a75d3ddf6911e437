//! Starts, advances and ends measurements as drains, losses and dials come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Now, RegionId, Timestamp};
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::OverrideKind;
use pointsman_routing::{Setup, Traffic};
use pointsman_workflow::{Engine, ExecutionId, ExecutionView};

use super::measurement::{Drain, DrainCause, DrainEnd, Loads};
use crate::situation::load::{Drains, Readings};
use crate::storage::Storage;

/// If a site learns of a cause later than this, the load that it sees is not the load at the start.
const LATE: Duration = Duration::from_secs(60);
/// A drain that follows an execution within this time, as in `region drain --move`, keeps its
/// baseline. Otherwise the baseline would be only the clients that are slowest to leave.
const SAME_MOVE: Duration = Duration::from_secs(30 * 60);

/// The regions to which each execution's dials send clients.
type Dials = BTreeMap<ExecutionId, BTreeSet<RegionId>>;

/// What decides whether load should leave a region.
pub(crate) struct DrainInputs<'a> {
    pub setup: &'a Setup,
    pub health_tracker: &'a HealthTracker,
    pub traffic: &'a Traffic,
    pub engine: &'a Engine,
}

impl Drains {
    /// How load has left the region that an execution moves away from; `None` if that was not
    /// measured.
    pub fn drain_of(&self, execution: &ExecutionView) -> Option<Drain> {
        self.of(execution).cloned()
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

        readings.expect(config, now.mono);
        let fresh = |id: &RegionId| {
            Some((
                &**config.regions.name(*id),
                readings.fresh(config, *id, now.mono)?,
            ))
        };
        let loads: Loads<'_> = measured.iter().filter_map(fresh).collect();
        let dials = dials_of_executions(inputs.setup, inputs.traffic);
        for region in measured {
            self.begin_for_loss(inputs, readings, storage, region, &loads, now);
            self.begin_for_drain(inputs, storage, region, &loads, now);
        }

        self.begin_for_dials(inputs, storage, &dials, &loads, now);
        for drain in self.current_mut() {
            let region = config
                .regions
                .id(&drain.region)
                .filter(|id| config.regions[*id].load.is_some());
            let Some(region) = region else {
                drain.close(DrainEnd::Unconfigured, now.wall);
                continue;
            };

            let health = inputs.health_tracker.regions[region].known_health();
            let lasts = match &drain.cause {
                DrainCause::Drained => inputs
                    .traffic
                    .override_of(region)
                    .is_some_and(|it| it.kind == OverrideKind::Drain),
                DrainCause::Lost => health.is_some_and(Health::is_bad),
                DrainCause::Dialled(execution) => moves_away(&dials, execution, region),
            };

            if lasts {
                drain.advance(&loads, health, now.wall);
            } else {
                drain.close(DrainEnd::CauseEnded, now.wall);
            }
        }

        self.keep(now.mono, storage);
    }

    fn is_measuring(&self, region: &str, cause: &DrainCause) -> bool {
        self.current(region).any(|drain| drain.cause == *cause)
    }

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
        let Some(known) = inputs.health_tracker.regions[region]
            .known()
            .filter(|known| known.health.is_bad())
        else {
            return;
        };

        if !self.is_measuring(name, &DrainCause::Lost) {
            let baseline = readings.before_loss(config, region, now.mono);
            let baseline = if is_within(LATE, known.since, now) {
                baseline
            } else {
                None
            };
            self.add(
                Drain::begin(name, DrainCause::Lost, known.since, baseline, loads),
                storage,
            );
        }
    }

    fn begin_for_drain(
        &mut self,
        inputs: &DrainInputs<'_>,
        storage: &mut Storage,
        region: RegionId,
        loads: &Loads<'_>,
        now: Now,
    ) {
        let name: &str = inputs.setup.config.regions.name(region);
        let Some(order) = inputs
            .traffic
            .override_of(region)
            .filter(|it| it.kind == OverrideKind::Drain)
        else {
            return;
        };

        if self.is_measuring(name, &DrainCause::Drained) {
            return;
        }

        let dials = self.current(name).filter(|drain| {
            matches!(drain.cause, DrainCause::Dialled(_)) && is_within(SAME_MOVE, drain.began, now)
        });
        let own = loads.get(name).map(|load| load.value);
        let highest = dials
            .filter_map(|drain| drain.baseline)
            .chain(own)
            .reduce(f64::max);

        // The order's own time is that of another site's clock, so it counts only if the difference
        // is large.
        let (began, baseline) = if is_within(LATE, order.since, now) {
            (now.wall, highest)
        } else {
            (order.since, None)
        };
        self.add(
            Drain::begin(name, DrainCause::Drained, began, baseline, loads),
            storage,
        );
    }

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
                // A dial stays in force for months after its execution.
                let view = inputs
                    .engine
                    .execution(&execution.0, now)
                    .filter(|view| view.id == *execution);
                let recent =
                    view.filter(|view| view.ended.is_none_or(|ended| is_within(LATE, ended, now)));
                self.dialling
                    .insert(execution.clone(), recent.map(|view| view.deactivate));
            }

            let has_left = |name: &mut String| {
                let region = config
                    .regions
                    .id(name)
                    .filter(|id| config.regions[*id].load.is_some());
                region.is_some_and(|region| moves_away(dials, execution, region))
            };

            let waiting = self.dialling.get_mut(execution);
            let Some(name) = waiting.and_then(|source| source.take_if(has_left)) else {
                continue;
            };

            let cause = DrainCause::Dialled(execution.clone());

            // After a loss, only the measurement of the loss knows the load that the region had.
            if !self.is_measuring(&name, &cause) && !self.is_measuring(&name, &DrainCause::Lost) {
                let baseline = loads.get(name.as_str()).map(|load| load.value);
                self.add(
                    Drain::begin(&name, cause, now.wall, baseline, loads),
                    storage,
                );
            }
        }
    }
}

fn dials_of_executions(setup: &Setup, traffic: &Traffic) -> Dials {
    let config = &setup.config;
    let mut dials = Dials::new();
    for dial in config
        .services
        .ids()
        .filter_map(|service| traffic.dial(service))
    {
        // A stage signs its dial as `EXECUTION/STAGE`.
        let execution = dial
            .by
            .split_once('/')
            .map(|(execution, _)| ExecutionId(execution.to_owned()));
        let Some(execution) = execution.filter(|id| id.number().is_some()) else {
            continue;
        };

        let targets = dial.shares.iter().filter(|(_, share)| **share > 0);
        dials
            .entry(execution)
            .or_default()
            .extend(targets.filter_map(|(name, _)| config.regions.id(name)));
    }

    dials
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
