//! Lowers the TTL of services that a workflow is about to move, and knows when their longer TTLs
//! have expired.
//!
//! Nothing here is stored. After a restart, answers with the longest TTL are assumed to be cached.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Health, Mono, ServiceId};
use pointsman_cluster::{Facts, NodeView, Round, Standing};
use pointsman_config::Config;
use pointsman_workflow::{Approach, Plan};

use crate::Traffic;
use pointsman_health_tracker::GroupState;
use pointsman_health_tracker::HealthTracker;

/// The longest countdown. A workflow that is stuck must not multiply the queries for ever.
const COUNTDOWN_MAX: Duration = Duration::from_secs(120);
/// A table may be served for this long before the TTL is computed again.
const TICK: Duration = Duration::from_secs(1);

/// The services that a workflow will dial, by name.
#[derive(Debug, Default)]
pub struct Countdowns(BTreeMap<Arc<str>, Countdown>);

#[derive(Clone, Copy, Debug, Default)]
struct Countdown {
    /// When the TTL fell below the service's usual minimum.
    began: Option<Mono>,
    is_awaited: bool,
    /// From then on, no cached answer outlives one with the shortest TTL.
    caches_expire: Mono,
}

impl Countdowns {
    /// Returns [`Outside::dialling`](crate::Outside::dialling). `traffic` must still have the TTLs
    /// that are served.
    pub fn step(
        &mut self,
        config: &Config,
        traffic: &Traffic,
        ahead: impl Iterator<Item = (ServiceId, Approach)>,
        now: Mono,
    ) -> BTreeMap<ServiceId, Duration> {
        let mut nearest = BTreeMap::new();
        for (id, approach) in ahead {
            nearest
                .entry(id)
                .and_modify(|other| *other = approach.min(*other))
                .or_insert(approach);
        }

        let earlier = std::mem::take(&mut self.0);
        let each = nearest.into_iter().map(|(id, approach)| {
            let name = config.services.name(id);
            let bounds = config.services[id].ttl;
            if !counts_down(config, name) {
                return (id, bounds.min);
            }

            let mut countdown = earlier.get(name).copied().unwrap_or_default();

            // A restart or a reload drops the choice.
            let unknown = if earlier.contains_key(name) {
                Duration::ZERO
            } else {
                bounds.max
            };
            let served = traffic
                .choice(id)
                .map_or(unknown, |choice| Duration::from_secs(choice.ttl.into()));
            countdown.caches_expire = countdown
                .caches_expire
                .max(now + served.saturating_sub(bounds.before_move));
            let ttl = countdown.step(approach, bounds.min, now);
            self.0.insert(Arc::clone(name), countdown);
            (id, ttl)
        });
        each.collect()
    }

    /// Makes an operator's plan wait for longer TTLs before it fences, if clients gain from that.
    pub fn prepare(config: &Config, health_tracker: &HealthTracker, plan: &mut Plan) {
        if plan.dialled().any(|service| counts_down(config, service))
            && !has_outage(config, health_tracker, plan)
        {
            plan.add_ttl_waits();
        }
    }

    /// Until when a plan should wait before it fences.
    pub fn wait_ends(&self, config: &Config, health_tracker: &HealthTracker, plan: &Plan) -> Mono {
        // The move would otherwise replace a writer that is only restarting, and lose commits that
        // a trigger would keep.
        if databases(config, health_tracker, plan).any(may_be_restarting) {
            return Mono(Duration::MAX);
        }

        let ends = plan
            .dialled()
            .filter_map(|service| Some(self.0.get(service)?.caches_expire));
        match ends.max() {
            Some(end) if !has_outage(config, health_tracker, plan) => end,
            _ => Default::default(),
        }
    }
}

impl Countdown {
    /// Returns whole seconds, so that the service is decided again only when its TTL changes.
    fn step(&mut self, approach: Approach, usual: Duration, now: Mono) -> Duration {
        let left = match approach {
            Approach::Awaited => Duration::ZERO,
            Approach::In(left) => Duration::from_secs(left.saturating_sub(TICK).as_secs()),
            Approach::Held => usual,
        };

        // Earlier stages may have used up the time, and the wait would then achieve nothing.
        let was_awaited = std::mem::replace(&mut self.is_awaited, approach == Approach::Awaited);
        let began = if was_awaited || !self.is_awaited {
            self.began.unwrap_or(now)
        } else {
            now
        };
        self.began = (left < usual).then_some(began);
        if now.since(began) < COUNTDOWN_MAX {
            left.min(usual)
        } else {
            usual
        }
    }
}

fn counts_down(config: &Config, service: &str) -> bool {
    config
        .services
        .get(service)
        .is_some_and(|it| it.ttl.counts_down() && it.publish.has_dns())
}

/// Whether the source region has failed, or a database has no writer. A wait would prolong that
/// outage.
fn has_outage(config: &Config, health_tracker: &HealthTracker, plan: &Plan) -> bool {
    let source = config
        .regions
        .id(&plan.deactivate)
        .and_then(|id| health_tracker.regions[id].known_health());
    let mut rounds =
        databases(config, health_tracker, plan).filter_map(|group| group.round.as_ref());
    source.is_some_and(Health::is_bad) || rounds.any(lacks_writer)
}

fn databases<'a>(
    config: &'a Config,
    health_tracker: &'a HealthTracker,
    plan: &'a Plan,
) -> impl Iterator<Item = &'a GroupState> {
    let groups = plan
        .clusters()
        .filter_map(|name| config.clusters.get(name))
        .flat_map(|it| &it.groups);
    groups.map(|group| &health_tracker.groups[*group])
}

fn lacks_writer(round: &Round) -> bool {
    !round.views.iter().any(may_accept_writes)
}

/// Whether the writer has not answered for less than `time_to_truth`.
fn may_be_restarting(database: &GroupState) -> bool {
    let is_absent = |server: &NodeView| !matches!(server, NodeView::Answered(_));
    database
        .judgement
        .as_ref()
        .is_some_and(|(it, _)| it.verdict == Standing::Electing)
        && database
            .round
            .as_ref()
            .is_some_and(|it| lacks_writer(it) && it.views.iter().any(is_absent))
}

fn may_accept_writes(server: &NodeView) -> bool {
    match server {
        NodeView::Answered(Facts::Database(it)) => !(it.standby || it.read_only || it.fenced),
        other => matches!(other, NodeView::Answered(_)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_countdown_is_limited_and_begins_again_after_an_operator_or_for_a_fence() {
        let seconds = Duration::from_secs;
        let soon = |left| Approach::In(seconds(left));
        let mut countdown = Countdown::default();
        for (now, approach, expected) in [
            (0, soon(600), 5),
            (596, soon(4), 3),
            (600, soon(0), 0),
            (715, soon(0), 0),
            (716, soon(0), 5),
            (900, soon(0), 5),
            (901, Approach::Held, 5),
            (902, soon(0), 0),
            (1100, soon(0), 5),
            (1101, Approach::Awaited, 0),
            (1102, Approach::Awaited, 0),
            (1221, soon(0), 5),
        ] {
            assert_eq!(
                countdown.step(approach, seconds(5), Mono(seconds(now))),
                seconds(expected),
                "at {now}"
            );
        }
    }
}
