//! Decides which targets are probed ahead of schedule: those whose newest results contradict their known state, and
//! those that show whether a timeout is caused by the target or by this site's network.

use pointsman_base::{CheckId, Mono};
use pointsman_cluster::{Judgement, Round, Standing};
use pointsman_config::{CheckKind, Config, Schedule};
use pointsman_health::{EarlyProbe, Target};
use pointsman_region::Doubt;

use super::HealthTracker;

impl HealthTracker {
    /// The early probes that were asked for since the last call. Targets whose schedule is not eager keep their regular
    /// interval.
    pub fn take_early_probes(&mut self, config: &Config) -> Vec<EarlyProbe> {
        let wanted = std::mem::take(&mut self.again.0).into_iter();
        let eager = wanted.filter(|(target, _)| schedule(config, *target).is_eager());
        eager.map(|(target, at)| EarlyProbe { target, at }).collect()
    }

    /// Records that a check's failure is pending: the check is probed again soon, and so are the targets whose answers
    /// decide whether it counts.
    pub(super) fn doubted(&mut self, check: CheckId, doubt: Doubt, now: Mono) {
        self.again.ask(doubt.ask, now);
        if let Some(gap) = self.checks[check].window().doubted_in(doubt.pending) {
            self.again.want(Target::Check(check), now + gap);
        }
    }

    /// Schedules an early round of a group: soon if it has changed or a few more rounds would settle its verdict, and
    /// exactly when its time to truth expires.
    pub(super) fn unsettled(&mut self, config: &Config, round: &Round, judgement: &Judgement, now: Mono) {
        let (state, group) = (&self.groups[round.group], &config.groups[round.group]);
        let of_group = |kind: &CheckKind| matches!(kind, CheckKind::Cluster(of) if *of == group.cluster);
        let checks = config.checks.iter().filter(|(_, check)| {
            of_group(&check.kind) && group.inside.is_none_or(|inside| check.region == Some(inside))
        });
        let counted = checks.filter_map(|(check, _)| self.checks[check].again_in()).min();
        let turned = state.judgement.as_ref().is_some_and(|(before, _)| {
            let facts = |judgement: &Judgement| {
                let evidence = &judgement.evidence;
                (judgement.verdict, evidence.leader.clone(), evidence.reached)
            };
            facts(before) != facts(judgement) && judgement.verdict != Standing::Unreachable
        });
        let gap = config.clusters[group.cluster].schedule.falling();
        let soon = counted.or(turned.then_some(gap)).map(|gap| now + gap);
        // Planned so that the round ends when the time is up, however long its members take.
        let then = state.memory.decides_at().map(|at| (at - round.took).max(now + gap) + JUST_AFTER);
        if let Some(at) = soon.into_iter().chain(then).min() {
            self.again.want(Target::Group(round.group), at);
        }
    }
}

/// A round at the end of a time span is judged this much later, so that the span is certainly over.
const JUST_AFTER: std::time::Duration = std::time::Duration::from_millis(10);

fn schedule(config: &Config, target: Target) -> Schedule {
    match target {
        Target::Check(check) => config.checks[check].schedule,
        Target::Group(group) => config.clusters[config.groups[group].cluster].schedule,
    }
}
