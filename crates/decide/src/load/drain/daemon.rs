//! Starts, advances and ends measurements as drains, losses and dials come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Health, Now, RegionId, Timestamp};
use pointsman_region::OverrideKind;
use pointsman_workflow::{ExecutionId, ExecutionView};

use super::measurement::{Drain, DrainCause, DrainEnd, Loads};
use crate::daemon::Daemon;

/// If a site learns of a cause later than this, the load that it sees is not the load at the start.
const LATE: Duration = Duration::from_secs(60);
/// A drain that follows an execution within this time, as in `region drain --move`, keeps its baseline. Otherwise the
/// baseline would be only the clients that are slowest to leave.
const SAME_MOVE: Duration = Duration::from_secs(30 * 60);

/// The regions to which each execution's dials send clients.
type Dials = BTreeMap<ExecutionId, BTreeSet<RegionId>>;

impl Daemon {
    /// How load has left the region that an execution moves away from; `None` if that was not measured.
    pub fn drain_of(&self, execution: &ExecutionView) -> Option<Drain> {
        self.drains.of(execution).cloned()
    }

    /// Brings the measurements up to date with the last conclusion.
    pub(crate) fn measure_drains(&mut self, now: Now) {
        let config = Arc::clone(&self.setup.config);
        let measured: Vec<_> = config.regions.ids().filter(|id| config.regions[*id].load.is_some()).collect();
        if measured.is_empty() && self.drains.is_empty() {
            return;
        }
        self.readings.expect(&config, now.mono);
        let fresh =
            |id: &RegionId| Some((&**config.regions.name(*id), self.readings.fresh(&config, *id, now.mono)?));
        let loads: Loads<'_> = measured.iter().filter_map(fresh).collect();
        let dials = self.dials_of_executions();
        for region in measured {
            self.begin_for_loss(region, &loads, now);
            self.begin_for_drain(region, &loads, now);
        }
        self.begin_for_dials(&dials, &loads, now);
        for drain in self.drains.current_mut() {
            let region = config.regions.id(&drain.region).filter(|id| config.regions[*id].load.is_some());
            let Some(region) = region else {
                drain.close(DrainEnd::Unconfigured, now.wall);
                continue;
            };
            let health = self.senses.regions[region].known_health();
            let lasts = match &drain.cause {
                DrainCause::Drained => {
                    self.traffic.override_of(region).is_some_and(|it| it.kind == OverrideKind::Drain)
                }
                DrainCause::Lost => health.is_some_and(Health::is_bad),
                DrainCause::Dialled(execution) => moves_away(&dials, execution, region),
            };
            match lasts {
                true => drain.advance(&loads, health, now.wall),
                false => drain.close(DrainEnd::CauseEnded, now.wall),
            }
        }
        self.drains.keep(now.mono, &mut self.outbox);
    }

    fn is_measuring(&self, region: &str, cause: &DrainCause) -> bool {
        self.drains.current(region).any(|drain| drain.cause == *cause)
    }

    fn begin_for_loss(&mut self, region: RegionId, loads: &Loads<'_>, now: Now) {
        let config = &self.setup.config;
        let name = config.regions.name(region);
        let Some(known) = self.senses.regions[region].known().filter(|known| known.health.is_bad()) else {
            return;
        };
        if !self.is_measuring(name, &DrainCause::Lost) {
            let baseline = self.readings.before_loss(config, region, now.mono);
            let baseline = baseline.filter(|_| is_within(LATE, known.since, now));
            self.drains
                .add(Drain::begin(name, DrainCause::Lost, known.since, baseline, loads), &mut self.outbox);
        }
    }

    fn begin_for_drain(&mut self, region: RegionId, loads: &Loads<'_>, now: Now) {
        let name: &str = self.setup.config.regions.name(region);
        let Some(order) = self.traffic.override_of(region).filter(|it| it.kind == OverrideKind::Drain) else {
            return;
        };
        if self.is_measuring(name, &DrainCause::Drained) {
            return;
        }
        let dials = self.drains.current(name).filter(|drain| {
            matches!(drain.cause, DrainCause::Dialled(_)) && is_within(SAME_MOVE, drain.began, now)
        });
        let own = loads.get(name).map(|load| load.value);
        let highest = dials.filter_map(|drain| drain.baseline).chain(own).reduce(f64::max);
        // The order's own time is that of another site's clock, so it counts only if the difference is large.
        let (began, baseline) = match is_within(LATE, order.since, now) {
            true => (now.wall, highest),
            false => (order.since, None),
        };
        self.drains.add(Drain::begin(name, DrainCause::Drained, began, baseline, loads), &mut self.outbox);
    }

    fn begin_for_dials(&mut self, dials: &Dials, loads: &Loads<'_>, now: Now) {
        let config = &self.setup.config;
        self.drains.dialling.retain(|execution, _| dials.contains_key(execution));
        for execution in dials.keys() {
            if !self.drains.dialling.contains_key(execution) {
                // A dial stays in force for months after its execution.
                let view = self.engine.execution(&execution.0, now).filter(|view| view.id == *execution);
                let recent = view.filter(|view| view.ended.is_none_or(|ended| is_within(LATE, ended, now)));
                self.drains.dialling.insert(execution.clone(), recent.map(|view| view.deactivate));
            }
            let has_left = |name: &mut String| {
                let region = config.regions.id(name).filter(|id| config.regions[*id].load.is_some());
                region.is_some_and(|region| moves_away(dials, execution, region))
            };
            let waiting = self.drains.dialling.get_mut(execution);
            let Some(name) = waiting.and_then(|source| source.take_if(has_left)) else { continue };
            let cause = DrainCause::Dialled(execution.clone());
            // After a loss, only the measurement of the loss knows the load that the region had.
            if !self.is_measuring(&name, &cause) && !self.is_measuring(&name, &DrainCause::Lost) {
                let baseline = loads.get(name.as_str()).map(|load| load.value);
                self.drains.add(Drain::begin(&name, cause, now.wall, baseline, loads), &mut self.outbox);
            }
        }
    }

    fn dials_of_executions(&self) -> Dials {
        let config = &self.setup.config;
        let mut dials = Dials::new();
        for dial in config.services.ids().filter_map(|service| self.traffic.dial(service)) {
            // A stage signs its dial as `EXECUTION/STAGE`.
            let execution = dial.by.split_once('/').map(|(execution, _)| ExecutionId(execution.to_owned()));
            let Some(execution) = execution.filter(|id| id.number().is_some()) else { continue };
            let targets = dial.shares.iter().filter(|(_, share)| **share > 0);
            dials
                .entry(execution)
                .or_default()
                .extend(targets.filter_map(|(name, _)| config.regions.id(name)));
        }
        dials
    }
}

/// Whether an execution's dials send any clients to another region than this one.
fn moves_away(dials: &Dials, execution: &ExecutionId, from: RegionId) -> bool {
    dials.get(execution).is_some_and(|targets| targets.iter().any(|target| *target != from))
}

fn is_within(span: Duration, then: Timestamp, now: Now) -> bool {
    now.wall.duration_since(then).as_secs_f64() <= span.as_secs_f64()
}
