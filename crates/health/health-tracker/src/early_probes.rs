//! Decides which targets are probed ahead of schedule: those whose newest results contradict their
//! known state, and those that show whether a timeout is caused by the target or by this site's
//! network.

use std::time::Duration;

use pointsman_base::{CheckId, Mono};
use pointsman_check::{EarlyProbe, Target};
use pointsman_cluster::{Judgement, NodeView, Round, Standing};
use pointsman_config::{CheckKind, Config, Schedule};
use pointsman_region::Doubt;

use super::HealthTracker;

impl HealthTracker {
    /// The early probes that were asked for since the last call. Targets whose schedule is not
    /// eager keep their regular interval.
    pub fn take_early_probes(&mut self, config: &Config) -> Vec<EarlyProbe> {
        let wanted = std::mem::take(&mut self.again.0).into_iter();
        let eager = wanted.filter(|(target, _)| schedule(config, *target).is_eager());
        eager
            .map(|(target, (at, cause))| EarlyProbe { target, at, cause })
            .collect()
    }

    /// Records that a check's failure is pending: the check is probed again soon, and so are the
    /// targets whose answers decide whether it counts.
    pub(super) fn doubted(&mut self, check: CheckId, doubt: Doubt, now: Mono) {
        self.again.ask(doubt.ask, now);
        if let Some(gap) = self.checks[check].window().doubted_in(doubt.pending) {
            self.again.want(Target::Check(check), now + gap);
        }
    }

    /// Schedules an early round of a group: soon if it has changed or a few more rounds would
    /// settle its verdict, and exactly when its time to truth expires.
    pub(super) fn unsettled(
        &mut self,
        config: &Config,
        round: &Round,
        judgement: &Judgement,
        now: Mono,
    ) {
        let state = &self.groups[round.group];
        let group = &config.groups[round.group];
        let of_group =
            |kind: &CheckKind| matches!(kind, CheckKind::Cluster(of) if *of == group.cluster);
        let checks = config.checks.iter().filter(|(_, check)| {
            of_group(&check.kind)
                && group
                    .inside
                    .is_none_or(|inside| check.region == Some(inside))
        });
        let counted = checks
            .filter_map(|(check, _)| self.checks[check].again_in())
            .min();
        let turned = state.judgement.as_ref().is_some_and(|(before, _)| {
            let facts = |judgement: &Judgement| {
                let evidence = &judgement.evidence;
                (judgement.verdict, evidence.leader.clone(), evidence.reached)
            };
            facts(before) != facts(judgement) && judgement.verdict != Standing::Unreachable
        });
        let gap = config.clusters[group.cluster].schedule.falling();
        let soon = counted.or(turned.then_some(gap)).map(|gap| now + gap);

        // Planned so that the members answer when the time is up, however long they take.
        let answers_in = round.took.saturating_sub(round.waited);
        let then = state
            .memory
            .decides_at()
            .map(|at| (at - answers_in).max(now + gap) + JUST_AFTER);
        if let Some(at) = soon.into_iter().chain(then).min() {
            self.again.want(Target::Group(round.group), at);
        }

        if self.awaits_survivors(config, round, judgement, now) {
            self.again.hint(
                Target::Group(round.group),
                (now - round.took + SURVIVORS_EVERY).max(now + gap),
            );
        }
    }

    /// Whether most members of a group are gone, and the others have not reported the loss yet.
    /// They notice it within the time to truth, and it lasts as long again; after that, only this
    /// site cannot reach the rest.
    fn awaits_survivors(
        &mut self,
        config: &Config,
        round: &Round,
        judgement: &Judgement,
        now: Mono,
    ) -> bool {
        let count = |is: fn(&NodeView) -> bool| round.views.iter().filter(|view| is(view)).count();
        let gone = count(|view| matches!(view, NodeView::Silent(_) | NodeView::Refused(_)));
        let is_outnumbered =
            gone * 2 > round.views.len() && count(|view| matches!(view, NodeView::Answered(_))) > 0;
        let since = &mut self.groups[round.group].outnumbered_since;
        *since = is_outnumbered.then(|| since.unwrap_or(now));
        let patience = config.clusters[config.groups[round.group].cluster].time_to_truth * 2;
        judgement.verdict != Standing::NoQuorum
            && since.is_some_and(|since| now.since(since) < patience)
    }
}

/// The time between rounds while the remaining members of a group are about to report its loss.
const SURVIVORS_EVERY: Duration = Duration::from_secs(1);

/// A round at the end of a time span is judged this much later, so that the span is certainly over.
const JUST_AFTER: Duration = Duration::from_millis(10);

fn schedule(config: &Config, target: Target) -> Schedule {
    match target {
        Target::Check(check) => config.checks[check].schedule,
        Target::Group(group) => config.clusters[config.groups[group].cluster].schedule,
    }
}
