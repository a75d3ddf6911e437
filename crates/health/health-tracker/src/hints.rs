//! Turns hints into early probes. A hint is not evidence: it changes no verdict, and only the
//! probes count.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, RegionId};
use pointsman_check::{Hint, ProbeCause, Target, Verdict};
use pointsman_config::{CheckKind, Config, Layer};
use pointsman_region::JITTER;

use super::HealthTracker;
use super::cluster_checks::groups_of_check;
use super::hint_state::{Postponement, RecoveryWatch};

/// For how long after a hint a failed check is probed at the gap of its retries.
const RECOVERY_WATCH: Duration = Duration::from_secs(5);

impl HealthTracker {
    /// Probes a target early, because something suggests that it has failed.
    pub fn hint(&mut self, config: &Config, hint: Hint, now: Mono) {
        match hint {
            Hint::Check(check) => {
                let alternatives = self.hints.alternatives.get(&check).cloned();
                self.probe_suspects(config, &[check], &alternatives.unwrap_or_default(), now);
            }
            Hint::Member(group) => {
                let closed = self.hints.closed_connections.entry(group).or_default();
                *closed += 1;

                // Ignoring the members that the group can spare keeps a rolling restart from
                // causing more probes, or more changes of health, than it would without hints.
                if *closed <= self.groups[group].margin() && decides_by_majority(config, group) {
                    return;
                }
                self.early_probes.add_hint(Target::Group(group), now);
            }
            Hint::Leader(group) => self.early_probes.add_hint(Target::Group(group), now),
        }

        self.has_news = true;
    }

    /// Probes a region early, because another site has seen it fail.
    pub fn suspect_region(&mut self, config: &Config, region: RegionId, now: Mono) {
        for (layer, layer_checks) in &config.regions[region].layers {
            // A region whose replication fails still serves.
            if *layer >= Layer::Replication {
                continue;
            }

            let checks: Vec<CheckId> = layer_checks.deciding().collect();
            let alternatives: &[CheckId] = if layer_checks.needs_all() {
                &[]
            } else {
                &checks
            };
            self.probe_suspects(config, &checks, alternatives, now);
        }

        self.has_news = true;
    }

    /// Schedules early probes of checks that may have failed. `alternatives` are all checks of
    /// their layer if it tolerates failures, and otherwise empty.
    fn probe_suspects(
        &mut self,
        config: &Config,
        suspects: &[CheckId],
        alternatives: &[CheckId],
        now: Mono,
    ) {
        // In a rolling restart, the previous server is already back while its check still fails.
        // That check must get the time to pass before the next server is probed. Otherwise the
        // layer would fail although it has a working server.
        let failed_alternatives = self.with_verdict(alternatives, Verdict::Fail);
        let delay = failed_alternatives
            .iter()
            .map(|check| config.checks[*check].schedule)
            .map(|schedule| schedule.rising() * schedule.rise)
            .max()
            .unwrap_or_default();

        // More probes of a failed check would only shorten its `rise`. After a delay of a whole
        // interval, the regular probe comes first anyway.
        let mut suspects = self.with_verdict(suspects, Verdict::Pass);
        suspects.retain(|check| delay < config.checks[*check].schedule.interval);
        if suspects.is_empty() {
            return;
        }

        for check in failed_alternatives {
            if !self.checks[check].window().may_change_soon() {
                self.probe_check(config, check, now, ProbeCause::Recovery);
            }
        }

        for check in suspects {
            self.probe_suspect_after(config, check, delay, now);
        }
    }

    /// Schedules the probe of one suspect, and remembers how to continue if that probe fails.
    fn probe_suspect_after(&mut self, config: &Config, check: CheckId, delay: Duration, now: Mono) {
        let schedule = config.checks[check].schedule;
        let at = now + delay;
        self.probe_check(config, check, at, ProbeCause::Hint);

        if !delay.is_zero() {
            let postponement = Postponement {
                until: at,
                retry_delay_max: schedule.interval.mul_f64(JITTER),
            };
            self.hints.postponed.insert(check, postponement);
        }

        if schedule.rising() < schedule.interval {
            let watch = RecoveryWatch {
                until: at + RECOVERY_WATCH,
                gap: schedule.rising(),
            };
            self.hints.recovery_watches.insert(check, watch);
        }
    }

    /// Schedules the probes that give a check its results: its own, or the rounds of its groups.
    fn probe_check(&mut self, config: &Config, check: CheckId, at: Mono, cause: ProbeCause) {
        if matches!(config.checks[check].kind, CheckKind::Cluster(_)) {
            for group in groups_of_check(config, check) {
                self.early_probes.add(Target::Group(group), at, cause);
            }
        } else {
            self.early_probes.add(Target::Check(check), at, cause);
        }
    }

    fn with_verdict(&self, checks: &[CheckId], verdict: Verdict) -> Vec<CheckId> {
        checks
            .iter()
            .copied()
            .filter(|check| self.checks[*check].verdict() == verdict)
            .collect()
    }
}

fn decides_by_majority(config: &Config, group: GroupId) -> bool {
    let cluster = &config.clusters[config.groups[group].cluster];
    cluster.kind.profile().family.decides_by_majority()
}
