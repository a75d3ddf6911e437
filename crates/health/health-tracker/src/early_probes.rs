//! Decides which targets are probed ahead of schedule: those whose newest results contradict their
//! known state, and those that show whether a timeout is caused by the target or by this site's
//! network.

use std::time::Duration;

use pointsman_base::{CheckId, Mono};
use pointsman_check::{EarlyProbe, Target};
use pointsman_cluster::{Facts, Judgement, NodeView, Round, Standing};
use pointsman_config::{Config, Schedule};
use pointsman_region::{ConfirmationRequest, ProbeSource};

use super::HealthTracker;
use super::cluster_checks::checks_of_group;

/// The time between rounds while the remaining members of a group are about to report its loss.
const SURVIVORS_INTERVAL: Duration = Duration::from_secs(1);

/// The time between rounds while a writer restarts, and for how long. The writer is reopened only
/// after a round has seen it again, and clients wait meanwhile.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_TIME_MAX: Duration = Duration::from_secs(300);

/// A round at the end of a time span is judged this much later, so that the span is certainly over.
const DEADLINE_MARGIN: Duration = Duration::from_millis(10);

impl HealthTracker {
    /// The early probes that were requested since the last call. Targets whose schedule is not
    /// eager keep their regular interval.
    pub fn take_early_probes(&mut self, config: &Config) -> Vec<EarlyProbe> {
        self.early_probes
            .take()
            .filter(|probe| schedule_of(config, probe.target).is_eager())
            .collect()
    }

    /// Schedules the probes for a check whose failure is pending: a retry of the check, and probes
    /// of the targets whose answers decide whether the failure counts.
    pub(super) fn schedule_confirmation(
        &mut self,
        check: CheckId,
        request: ConfirmationRequest,
        now: Mono,
    ) {
        for source in request.targets_to_probe {
            self.early_probes.add_confirmation(source, now);
        }

        let window = self.checks[check].window();
        if let Some(gap) = window.retry_gap_with_pending(request.pending_failures) {
            self.early_probes.add_retry(Target::Check(check), now + gap);
        }
    }

    /// Schedules probes of the targets whose answers decide whether the results of a round count.
    pub(super) fn schedule_round_confirmation(
        &mut self,
        config: &Config,
        round: &Round,
        sources: &[ProbeSource],
        now: Mono,
    ) {
        let gap = schedule_of(config, Target::Group(round.group)).falling();

        for &source in sources {
            // The group's own members in another region may be among these targets. Without a gap,
            // each round would then request the next one at once.
            let at = match source {
                ProbeSource::Voters(group, _) if group == round.group => {
                    now.max(now - round.took + gap)
                }
                _ => now,
            };
            self.early_probes.add_confirmation(source, at);
        }
    }

    /// Schedules an early round of a group, if its state is changing or its time to truth is
    /// running. The group's state must still hold the previous judgement.
    pub(super) fn schedule_early_round(
        &mut self,
        config: &Config,
        round: &Round,
        judgement: &Judgement,
        now: Mono,
    ) {
        let target = Target::Group(round.group);
        let gap = schedule_of(config, target).falling();
        let state = &self.groups[round.group];

        // Probe again soon if a few more rounds would change a verdict, or the group has changed.
        let shortest_retry_gap = checks_of_group(config, round.group)
            .filter_map(|(check, _)| self.checks[check].retry_gap())
            .min();
        if let Some(retry_gap) = shortest_retry_gap {
            self.early_probes.add_retry(target, now + retry_gap);
        } else if let Some((previous, _)) = &state.judgement
            && has_changed(previous, judgement)
            && judgement.verdict != Standing::Unreachable
        {
            self.early_probes.add_retry(target, now + gap);
        }

        // Start a round early enough that the members answer just when the time to truth ends.
        // They may answer sooner than last time, and a round that ends too early costs another one.
        if let Some(deadline) = state.memory.decides_at() {
            let answer_time = round.took.saturating_sub(round.waited);
            let start = (deadline - answer_time * 2 / 3).max(now + gap);
            self.early_probes.add_retry(target, start + DEADLINE_MARGIN);
        }

        self.track_outnumbered(round, now);
        if self.awaits_survivors(config, round, judgement, now) {
            let round_started = now - round.took;
            let start = (round_started + SURVIVORS_INTERVAL).max(now + gap);
            self.early_probes.add_hint(target, start);
        }

        if self.track_restart(config, round, now) {
            let round_started = now - round.took;
            let start = (round_started + RESTART_INTERVAL).max(now + gap);
            self.early_probes.add_hint(target, start);
        }
    }

    /// Records since when the writer of a database may be restarting. Returns whether it may soon
    /// be ready to be reopened.
    fn track_restart(&mut self, config: &Config, round: &Round, now: Mono) -> bool {
        let cluster = &config.clusters[config.groups[round.group].cluster];
        let reopens = cluster.kind.reopens_restarted_writer();

        let state = &mut self.groups[round.group];
        if !reopens || round.views.iter().any(is_writer) {
            state.restarting_since = None;
            return false;
        }

        round.views.iter().any(may_be_restarting)
            && now.since(*state.restarting_since.get_or_insert(now)) < RESTART_TIME_MAX
    }

    /// Records since when most members of a group are gone while at least one still answers.
    fn track_outnumbered(&mut self, round: &Round, now: Mono) {
        let gone = round
            .views
            .iter()
            .filter(|view| matches!(view, NodeView::Silent(_) | NodeView::Refused(_)))
            .count();
        let has_survivor = round
            .views
            .iter()
            .any(|view| matches!(view, NodeView::Answered(_)));

        let state = &mut self.groups[round.group];
        if gone * 2 > round.views.len() && has_survivor {
            state.outnumbered_since.get_or_insert(now);
        } else {
            state.outnumbered_since = None;
        }
    }

    /// Whether most members of a group are gone, and the others may still be about to report the
    /// loss of their quorum.
    ///
    /// The survivors notice such a loss within the time to truth, and it must then last as long
    /// again. If no loss is reported by then, the other members are unreachable only for this site.
    fn awaits_survivors(
        &self,
        config: &Config,
        round: &Round,
        judgement: &Judgement,
        now: Mono,
    ) -> bool {
        let Some(since) = self.groups[round.group].outnumbered_since else {
            return false;
        };

        let cluster = &config.clusters[config.groups[round.group].cluster];
        judgement.verdict != Standing::NoQuorum && now.since(since) < cluster.time_to_truth * 2
    }
}

fn is_writer(view: &NodeView) -> bool {
    matches!(view, NodeView::Answered(Facts::Database(facts)) if !facts.standby && !facts.fenced)
}

/// Whether a server refuses connections, or is a read-only primary.
fn may_be_restarting(view: &NodeView) -> bool {
    match view {
        NodeView::Answered(Facts::Database(facts)) => facts.fenced,
        NodeView::Refused(_) => true,
        _ => false,
    }
}

/// Whether a group has another standing, another leader or another number of reachable voters.
fn has_changed(previous: &Judgement, current: &Judgement) -> bool {
    previous.verdict != current.verdict
        || previous.evidence.leader != current.evidence.leader
        || previous.evidence.reached != current.evidence.reached
}

fn schedule_of(config: &Config, target: Target) -> Schedule {
    match target {
        Target::Check(check) => config.checks[check].schedule,
        Target::Group(group) => config.clusters[config.groups[group].cluster].schedule,
    }
}
