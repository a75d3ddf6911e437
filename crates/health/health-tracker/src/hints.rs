//! Turns hints into early probes. A hint is no evidence: it changes no verdict, and only the probes
//! count.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, RegionId};
use pointsman_check::{Hint, ProbeCause, Target, Verdict};
use pointsman_config::{CheckKind, Config, Layer};
use pointsman_region::JITTER;

use super::HealthTracker;

/// For how long after a hint a failed check is probed at the gap of its retries.
const RECOVERY_WATCH: Duration = Duration::from_secs(5);

impl HealthTracker {
    /// Probes a target early, because something suggests that it has failed.
    pub fn hint(&mut self, config: &Config, hint: Hint, now: Mono) {
        match hint {
            Hint::Check(check) => {
                let layer = self
                    .hints
                    .alternatives
                    .get(&check)
                    .cloned()
                    .unwrap_or_default();
                self.suspect(config, &[check], &layer, now);
            }
            Hint::Member(group) if self.can_spare_member(config, group) => return,
            Hint::Member(group) | Hint::Leader(group) => self.again.hint(Target::Group(group), now),
        }
        self.news = true;
    }

    /// Probes a region early, because another site has seen it fail.
    pub fn suspect_region(&mut self, config: &Config, region: RegionId, now: Mono) {
        for (_, layer) in config.regions[region]
            .layers
            .iter()
            .filter(|(layer, _)| **layer < Layer::Replication)
        {
            let checks: Vec<CheckId> = layer.deciding().collect();
            self.suspect(
                config,
                &checks,
                if layer.needs_all() { &[] } else { &checks },
                now,
            );
        }
        self.news = true;
    }

    /// Counts a closed connection, and tells whether the group still has a majority without those
    /// members. A rolling restart then causes no more probes and no more changes of health than it
    /// would without hints.
    fn can_spare_member(&mut self, config: &Config, group: GroupId) -> bool {
        let family = config.clusters[config.groups[group].cluster]
            .kind
            .profile()
            .family;
        let closed = self.hints.closed.entry(group).or_default();
        *closed += 1;
        let margin = self.groups[group]
            .judgement
            .as_ref()
            .map_or(0, |(judgement, _)| judgement.evidence.margin);
        family.decides_by_majority() && *closed <= margin
    }

    /// Probes those of the `suspects` that pass; more probes of a failed check would only shorten
    /// its `rise`. `alternatives`: all checks of their layer, if it tolerates failures.
    fn suspect(
        &mut self,
        config: &Config,
        suspects: &[CheckId],
        alternatives: &[CheckId],
        now: Mono,
    ) {
        let having = |checks: &[CheckId], verdict| -> Vec<CheckId> {
            checks
                .iter()
                .copied()
                .filter(|check| self.checks[*check].verdict() == verdict)
                .collect()
        };

        // In a rolling restart, the previous server is back although its check still fails. Those
        // checks get the time to pass first, or the layer would fail with a working server in it.
        let mut suspects = having(suspects, Verdict::Pass);
        let failed = having(alternatives, Verdict::Fail);
        let schedule = |check: &CheckId| config.checks[*check].schedule;
        let delay = failed
            .iter()
            .map(schedule)
            .map(|of| of.rising() * of.rise)
            .max()
            .unwrap_or_default();
        suspects.retain(|check| delay < schedule(check).interval);
        if suspects.is_empty() {
            return;
        }

        for check in failed
            .into_iter()
            .filter(|check| !self.checks[*check].window().may_change_soon())
        {
            targets(config, check)
                .into_iter()
                .for_each(|target| self.again.add(target, now, ProbeCause::Recovery));
        }

        for check in suspects {
            let schedule = schedule(&check);
            targets(config, check)
                .into_iter()
                .for_each(|target| self.again.hint(target, now + delay));
            if !delay.is_zero() {
                self.hints
                    .waiting
                    .insert(check, (now + delay, schedule.interval.mul_f64(JITTER)));
            }

            if schedule.rising() < schedule.interval {
                self.hints
                    .followed
                    .insert(check, (now + delay + RECOVERY_WATCH, schedule.rising()));
            }
        }
    }
}

/// The targets whose probes give a check its results.
fn targets(config: &Config, check: CheckId) -> Vec<Target> {
    let CheckKind::Cluster(cluster) = config.checks[check].kind else {
        return vec![Target::Check(check)];
    };

    let is_its = |group: &&GroupId| {
        config.groups[**group]
            .inside
            .is_none_or(|inside| config.checks[check].region == Some(inside))
    };
    config.clusters[cluster]
        .groups
        .iter()
        .filter(is_its)
        .map(|group| Target::Group(*group))
        .collect()
}
