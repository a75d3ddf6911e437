//! Judges each round of a group of voters, and passes the result on to the cluster's checks.

use pointsman_base::{GroupId, Mono, Now};
use pointsman_cluster::{
    Evidence, Judgement, Round, Standing, WriterClues, judge, lags, reports_lag,
};
use pointsman_config::{Config, Group, Layer, SilentMeans};
use pointsman_region::{Loss, StandingReport};

use crate::cluster_checks::checks_of_group;
use crate::{HealthChange, HealthTracker};

impl HealthTracker {
    /// Processes one round of a group: judges the group, then hands each region's standing to the
    /// checks of that cluster.
    pub fn round(
        &mut self,
        config: &Config,
        round: &Round,
        clues: WriterClues,
        now: Now,
    ) -> Vec<HealthChange> {
        let group = &config.groups[round.group];
        let cluster = &config.clusters[group.cluster];

        // First find out which results this site's own network may have caused.
        let doubt = self.self_check.round(group, round, now.mono);
        self.schedule_round_confirmation(config, round, &doubt.targets_to_probe, now.mono);
        let silent_means = if doubt.has_unconfirmed_silence {
            SilentMeans::Unknown
        } else {
            cluster.silent_means.unwrap_or_default()
        };

        let state = &mut self.groups[round.group];
        state.memory.set_writer_clues(WriterClues {
            is_doubtful: clues.is_doubtful || doubt.has_unconfirmed_silence,
            ..clues
        });
        let mut judgement = judge(cluster, group, round, &mut state.memory, now.mono);
        if let Some(why) = doubt.why_inconclusive {
            hold_back_losses(&mut judgement, why);
        }

        let mut changes = Vec::new();
        if state.standing() != Some(judgement.verdict) {
            changes.push(HealthChange::Standing {
                group: round.group,
                from: state.standing(),
                to: judgement.verdict,
            });
        }

        let rotation = cluster.schedule.interval * (group.members.len() as u32 + 1);
        state.lags = lags(cluster, group, round);
        state.record_quorum_probe(round.linearizable.as_ref(), rotation, now.mono);
        state.track_unmeasured(judgement.verdict, now.mono);

        changes.extend(self.update_cluster_checks(
            config,
            round,
            &judgement,
            silent_means,
            now.mono,
        ));

        // The new judgement is stored last, because scheduling compares it with the previous one.
        self.hints.forget_closed_connections(round.group);
        self.schedule_early_round(config, round, &judgement, now.mono);
        self.groups[round.group].judgement = Some((judgement, now));
        self.has_news = true;

        changes
    }

    /// Records each region's standing in the checks that follow this group. Returns the verdicts
    /// that have changed.
    fn update_cluster_checks(
        &mut self,
        config: &Config,
        round: &Round,
        judgement: &Judgement,
        silent_means: SilentMeans,
        now: Mono,
    ) -> Vec<HealthChange> {
        let group = &config.groups[round.group];
        let cluster = &config.clusters[group.cluster];
        let loss = if is_whole_group_lost(group, judgement, silent_means) {
            Loss::WholeGroup
        } else if self.groups[round.group].memory.presumes_loss() {
            Loss::Presumed
        } else {
            Loss::Regional
        };

        let mut changes = Vec::new();
        for (id, check) in checks_of_group(config, round.group) {
            let Some(region) = check.region else {
                continue;
            };
            let group_state = &self.groups[round.group];

            // A region without a standing of its own has the standing of the whole group.
            let (standing, reason) = match judgement.regions.get(&region) {
                Some((standing, reason)) => (*standing, reason),
                None => (judgement.verdict, &judgement.reason),
            };
            let judges_lag = check.layer == Layer::Replication && reports_lag(group, round, region);
            let report = StandingReport {
                standing,
                reason,
                silent_means,
                loss,
                is_loss_final: cluster.failover_after.is_some(),
                lag_bound: if judges_lag { cluster.lag } else { None },
                lag: group_state.lags.get(&region).copied(),
            };

            let state = &mut self.checks[id];
            let verdict_before = state.verdict();
            let inputs_before = state.health_inputs();
            state.set_loss_proofs(group_state.memory.loss_proofs(region));
            state.record_standing(&report, now);
            if state.health_inputs() != inputs_before {
                self.note_changed_check(id);
            }

            self.mark_stale(id);
            changes.extend(self.verdict_change(id, verdict_before));
        }

        changes
    }

    /// The evidence behind the newest judgement of a group, with each voter's answer.
    pub fn evidence(&self, config: &Config, id: GroupId) -> Option<Evidence> {
        let state = &self.groups[id];
        let (judgement, judged_at) = state.judgement.as_ref()?;

        let group = &config.groups[id];
        let cluster = &config.clusters[group.cluster];
        let member_reports = state
            .round
            .as_ref()
            .map(|round| {
                state
                    .memory
                    .member_reports(cluster, group, round, judged_at.mono)
            })
            .unwrap_or_default();

        Some(Evidence {
            member_reports,
            ..judgement.evidence.clone()
        })
    }
}

/// Whether a group that spans regions is lost as a whole, so that no single region is to blame.
fn is_whole_group_lost(group: &Group, judgement: &Judgement, silent_means: SilentMeans) -> bool {
    if group.inside.is_some() {
        return false;
    }

    let may_be_lost = match judgement.verdict {
        Standing::NoQuorum | Standing::ReadOnly | Standing::SplitBrain => true,
        // If one region is lost and nothing is known of the others, that may be part of a loss of
        // the whole group.
        Standing::Unknown => true,
        Standing::Unreachable => silent_means == SilentMeans::NoQuorum,
        Standing::Quorum | Standing::Degraded | Standing::Electing | Standing::Recovering => false,
    };

    // As long as the group works in some region, that region can take over.
    let works_somewhere = judgement
        .regions
        .values()
        .any(|(standing, _)| *standing <= Standing::Degraded);

    may_be_lost && !works_somewhere
}

/// Treats each loss in a judgement as unknown, because the network path rather than the group may
/// have caused it. `why` is appended to the reasons.
fn hold_back_losses(judgement: &mut Judgement, why: &str) {
    let hold_back = |standing: &mut Standing, reason: &mut String| {
        if matches!(
            standing,
            Standing::ReadOnly | Standing::NoQuorum | Standing::SplitBrain
        ) {
            *standing = Standing::Unknown;
            reason.push_str("; ");
            reason.push_str(why);
        }
    };

    hold_back(&mut judgement.verdict, &mut judgement.reason);
    for (standing, reason) in judgement.regions.values_mut() {
        hold_back(standing, reason);
    }
}
