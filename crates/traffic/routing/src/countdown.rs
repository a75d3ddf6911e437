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
use pointsman_database::role;
use pointsman_health_tracker::{GroupState, HealthTracker};
use pointsman_workflow::{Approach, NodeRole, Plan};

use crate::Traffic;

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
    /// In the last step, the move waited only for cached answers to expire.
    is_awaited: bool,
    /// From this time on, no cached answer outlives an answer with the shortest TTL.
    caches_expire: Mono,
}

impl Countdowns {
    /// Advances the countdowns of the services in `ahead`, and returns the value for
    /// [`Outside::dialling`](crate::Outside::dialling). `traffic` must still have the TTLs that are
    /// being served.
    pub fn step(
        &mut self,
        config: &Config,
        traffic: &Traffic,
        ahead: impl Iterator<Item = (ServiceId, Approach)>,
        now: Mono,
    ) -> BTreeMap<ServiceId, Duration> {
        // Several workflows may be about to dial one service.
        let mut nearest = BTreeMap::new();
        for (id, approach) in ahead {
            let earliest = nearest.entry(id).or_insert(approach);
            *earliest = approach.min(*earliest);
        }

        let previous = std::mem::take(&mut self.0);
        let mut ttls = BTreeMap::new();
        for (id, approach) in nearest {
            let name = config.services.name(id);
            let bounds = config.services[id].ttl;
            if !counts_down(config, name) {
                ttls.insert(id, bounds.min);
                continue;
            }

            // A restart or a reload drops the choice. A running countdown has already counted the
            // TTLs that were served, but a new one must assume the longest.
            let served_ttl = match traffic.choice(id) {
                Some(choice) => Duration::from_secs(choice.ttl.into()),
                None if previous.contains_key(name) => Duration::ZERO,
                None => bounds.max,
            };

            let mut countdown = previous.get(name).copied().unwrap_or_default();
            let caches_expire = now + served_ttl.saturating_sub(bounds.before_move);
            countdown.caches_expire = countdown.caches_expire.max(caches_expire);

            ttls.insert(id, countdown.step(approach, bounds.min, now));
            self.0.insert(Arc::clone(name), countdown);
        }

        ttls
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
        // While a writer may only be restarting, the plan waits. It would otherwise replace that
        // writer, and lose commits that a trigger would keep.
        if databases(config, health_tracker, plan).any(may_be_restarting) {
            return Mono(Duration::MAX);
        }

        let caches_expire = plan
            .dialled()
            .filter_map(|service| self.0.get(service))
            .map(|countdown| countdown.caches_expire)
            .max();
        match caches_expire {
            Some(end) if !has_outage(config, health_tracker, plan) => end,
            _ => Mono::default(),
        }
    }
}

impl Countdown {
    /// Returns the TTL for this moment, at most `usual_ttl`. It is in whole seconds, so that the
    /// service is decided again only when its TTL changes.
    fn step(&mut self, approach: Approach, usual_ttl: Duration, now: Mono) -> Duration {
        let until_move = match approach {
            Approach::Awaited => Duration::ZERO,
            Approach::In(span) => Duration::from_secs(span.saturating_sub(TICK).as_secs()),
            Approach::Held => usual_ttl,
        };

        // The countdown begins again when the move starts to wait for caches. Earlier stages may
        // have used up `COUNTDOWN_MAX`, and the wait would then achieve nothing.
        let is_awaited = approach == Approach::Awaited;
        let starts_waiting = is_awaited && !self.is_awaited;
        let began = if starts_waiting {
            now
        } else {
            self.began.unwrap_or(now)
        };
        self.is_awaited = is_awaited;
        self.began = (until_move < usual_ttl).then_some(began);

        if now.since(began) < COUNTDOWN_MAX {
            until_move.min(usual_ttl)
        } else {
            usual_ttl
        }
    }
}

/// Whether a service lowers its TTL before a move.
fn counts_down(config: &Config, service: &str) -> bool {
    config
        .services
        .get(service)
        .is_some_and(|service| service.ttl.counts_down() && service.publish.has_dns())
}

/// Whether the source region has failed, or a database has no writer. A wait would prolong that
/// outage.
fn has_outage(config: &Config, health_tracker: &HealthTracker, plan: &Plan) -> bool {
    let source_health = config
        .regions
        .id(&plan.deactivate)
        .and_then(|id| health_tracker.regions[id].known_health());
    let mut rounds =
        databases(config, health_tracker, plan).filter_map(|group| group.round.as_ref());

    source_health.is_some_and(Health::is_bad) || rounds.any(lacks_writer)
}

fn databases<'a>(
    config: &'a Config,
    health_tracker: &'a HealthTracker,
    plan: &'a Plan,
) -> impl Iterator<Item = &'a GroupState> {
    plan.clusters()
        .filter_map(|name| config.clusters.get(name))
        .flat_map(|cluster| &cluster.groups)
        .map(|group| &health_tracker.groups[*group])
}

fn lacks_writer(round: &Round) -> bool {
    !round.views.iter().any(may_accept_writes)
}

/// Whether the writer is unreachable, but for less than `time_to_truth` so far.
fn may_be_restarting(database: &GroupState) -> bool {
    let (Some((judgement, _)), Some(round)) = (&database.judgement, &database.round) else {
        return false;
    };

    let is_absent = |server: &NodeView| !matches!(server, NodeView::Answered(_));
    judgement.verdict == Standing::Electing
        && lacks_writer(round)
        && round.views.iter().any(is_absent)
}

fn may_accept_writes(server: &NodeView) -> bool {
    match server {
        NodeView::Answered(Facts::Database(_)) => role(server) == NodeRole::Writer,
        NodeView::Answered(_) => true,
        _ => false,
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
