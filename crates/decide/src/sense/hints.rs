//! Turns hints into early probes. A hint is no evidence: it changes no verdict, and only the probes count.

use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, RegionId};
use pointsman_config::{CheckKind, Config, Layer, LayerChecks, SystemFamily};
use pointsman_health::{Hint, Target, Verdict};

use super::HealthTracker;

/// For how long after a hint a failed check is probed at the gap of its retries.
const RECOVERY_WATCH: Duration = Duration::from_secs(5);

impl HealthTracker {
    /// Probes a target early, because something suggests that it has failed.
    pub fn hint(&mut self, config: &Config, hint: Hint, now: Mono) {
        match hint {
            Hint::Check(check) => self.suspect(config, check, now),
            Hint::Member(group) if self.can_spare_member(config, group) => return,
            Hint::Member(group) | Hint::Leader(group) => self.again.hint(Target::Group(group), now),
        }
        self.news = true;
    }

    /// Probes a region early, because another site has seen it fail.
    pub(crate) fn suspect_region(&mut self, config: &Config, region: RegionId, now: Mono) {
        for check in config.regions[region].layers.values().flat_map(LayerChecks::deciding) {
            if config.checks[check].layer < Layer::Replication {
                self.hint(config, Hint::Check(check), now);
            }
        }
    }

    /// Counts a closed connection, and tells whether the group still has a majority without those members. A rolling
    /// restart then causes no more probes and no more changes of health than it would without hints.
    fn can_spare_member(&mut self, config: &Config, group: GroupId) -> bool {
        let family = config.clusters[config.groups[group].cluster].kind.profile().family;
        let closed = self.hints.closed.entry(group).or_default();
        *closed += 1;
        let margin =
            self.groups[group].judgement.as_ref().map_or(0, |(judgement, _)| judgement.evidence.margin);
        matches!(family, SystemFamily::Raft | SystemFamily::Component | SystemFamily::Peers)
            && *closed <= margin
    }

    fn suspect(&mut self, config: &Config, check: CheckId, now: Mono) {
        // More probes of a failed check would shorten its `rise`.
        if self.checks[check].verdict() != Verdict::Pass {
            return;
        }
        // In a rolling restart, the previous server is back although its check still fails. Those checks get the time
        // to pass first, or the layer would fail with a working server in it.
        let alternatives = self.hints.alternatives.get(&check).into_iter().flat_map(|checks| checks.iter());
        let failed: Vec<CheckId> =
            alternatives.copied().filter(|other| self.checks[*other].verdict() == Verdict::Fail).collect();
        let rises_in =
            |other: &CheckId| config.checks[*other].schedule.rising() * config.checks[*other].schedule.rise;
        let delay = failed.iter().map(rises_in).max().unwrap_or_default();
        let schedule = config.checks[check].schedule;
        if delay >= schedule.interval {
            return;
        }
        for (check, at) in failed.into_iter().map(|other| (other, now)).chain([(check, now + delay)]) {
            targets(config, check).into_iter().for_each(|target| self.again.hint(target, at));
        }
        if schedule.rising() < schedule.interval {
            self.hints.followed.insert(check, (now + delay + RECOVERY_WATCH, schedule.rising()));
        }
    }
}

/// The targets whose probes give a check its results.
fn targets(config: &Config, check: CheckId) -> Vec<Target> {
    let CheckKind::Cluster(cluster) = config.checks[check].kind else { return vec![Target::Check(check)] };
    let is_its = |group: &&GroupId| {
        config.groups[**group].inside.is_none_or(|inside| config.checks[check].region == Some(inside))
    };
    config.clusters[cluster].groups.iter().filter(is_its).map(|group| Target::Group(*group)).collect()
}
