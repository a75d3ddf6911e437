//! The time bounds that a configuration guarantees, computed before anything runs.
//! `pointsman check` prints them, and the end-to-end test holds the daemon to them.

use std::time::Duration;

use pointsman_base::{CheckId, Named, RegionId, ScopeId};
use pointsman_check::Verdict;
use pointsman_config::{
    CheckKind, ClusterKind, Config, Failback, Layer, LayerChecks, RETRIES_PER_SECOND, Schedule,
    Service, SwitchedBy, SystemFamily,
};

use super::{JITTER, ProbeTargets, breaks_in};

/// A target that answers or refuses a connection is assumed to do so within this.
const ANSWER: Duration = Duration::from_millis(100);
/// A round whose members all answer is over within this, which includes the wait for the proof of a
/// quorum.
const ROUND: Duration = Duration::from_millis(350);

/// The longest time from the moment a target breaks to the verdict `fail`.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct Detection {
    /// Name of the slowest check.
    pub check: String,
    /// The longest time until it fails, whichever way the target breaks.
    pub within: Duration,
    /// The same if the target, or a majority of a cluster, refuses connections.
    pub refused: Duration,
    /// The part of `within` that the members of a cluster may need to notice the failure
    /// themselves.
    #[serde(skip)]
    pub unnoticed: Duration,
}

/// The time bounds of one service.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize)]
pub struct Guarantee {
    /// Name of the service.
    pub service: String,
    /// Whether health or a workflow moves its traffic.
    pub switched_by: SwitchedBy,
    /// For each region, the longest time from its failure to new answers.
    pub detection: Vec<(String, Detection)>,
    /// The longest of these times.
    pub detection_max: Duration,
    /// The longest hold-down before a workflow starts; `None` if no workflow with a trigger moves
    /// the service.
    pub hold: Option<Duration>,
    /// The highest TTL of an answer while all checks pass.
    pub ttl: Duration,
    /// The longest time from a region's failure until the last client that honours TTLs has left
    /// it. For a service that a workflow switches, the workflow's own run time comes on top.
    pub staleness_max: Duration,
    /// How long a region that was out stays out at least; `None` if an operator must let it back.
    pub dwell_min: Option<Duration>,
}

/// The longest time in which a check notices that its target has broken: if the target falls
/// silent, and if it refuses connections.
///
/// The target breaks right after a probe passed. The next probe starts up to one stretched interval
/// later. The others that must fail as well follow at their turns or, where the schedule is eager,
/// at once. The last one may take its whole timeout. A cluster also has its time to truth, which
/// starts with the first round that sees no leader; a round is made when it is over. A target that
/// reports itself may do so as seldom as once per ttl.
pub fn detection(config: &Config, check: CheckId) -> (Duration, Duration) {
    let spec = &config.checks[check];
    let schedule = match spec.kind {
        CheckKind::Cluster(cluster) => config.clusters[cluster].schedule,
        _ => spec.schedule,
    };
    let turn = schedule.interval.mul_f64(1.0 + JITTER);

    // From the start of one probe that fails to the start of the next.
    let gap = |takes: Duration| {
        if schedule.is_eager() {
            (takes + schedule.falling()).min(turn)
        } else {
            turn
        }
    };

    let falling = |takes: Duration| turn + gap(takes) * (schedule.fall - 1) + takes;
    match spec.kind {
        CheckKind::Cluster(cluster) => {
            let truth = config.clusters[cluster].time_to_truth_max();
            let lost = |takes: Duration| {
                if schedule.is_eager() {
                    turn + takes + truth.max(gap(takes)) + gap(takes) * (schedule.fall - 1)
                } else {
                    turn + takes + truth + falling(takes)
                }
            };

            (
                unnoticed(config, check) + lost(schedule.timeout),
                lost(ROUND.min(schedule.timeout)),
            )
        }
        // Counted from the moment the alert fires.
        CheckKind::Alertmanager(ref alerts) => {
            let from = config.alertmanagers.get(&alerts.from);
            let within =
                from.map_or(Duration::ZERO, |from| from.group_interval) + falling(schedule.timeout);
            (within, within)
        }
        // A target that still reports does so at least once per ttl; one that falls silent is
        // noticed after its ttl.
        CheckKind::Push(ref push) => {
            let within = (push.ttl * schedule.fall).max(push.ttl + turn * schedule.fall);
            (within, within)
        }
        CheckKind::Tcp(_)
        | CheckKind::Tls(_)
        | CheckKind::Http(_)
        | CheckKind::Grpc(_)
        | CheckKind::Dns(_)
        | CheckKind::Icmp(_)
        | CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_) => (
            falling(schedule.timeout),
            falling(ANSWER.min(schedule.timeout)),
        ),
    }
}

/// How long the members of a cluster may still report a quorum after they have lost it. They must
/// notice the loss within `time_to_truth`; the same time is then allowed for an election.
fn unnoticed(config: &Config, check: CheckId) -> Duration {
    let CheckKind::Cluster(cluster) = config.checks[check].kind else {
        return Duration::ZERO;
    };

    let cluster = &config.clusters[cluster];
    let profile = cluster.kind.profile();
    match (profile.family, &cluster.kind) {
        (SystemFamily::Database | SystemFamily::Canary, _) => Duration::ZERO,
        // An active node that is cut off never notices. Only quorum probes expose it, and the first
        // and the last of those may hang.
        (_, ClusterKind::Vault(_)) => {
            cluster.time_to_truth + profile.linearizable_timeout.unwrap_or_default() * 2
        }
        _ => cluster.time_to_truth_max(),
    }
}

/// How many targets may break at the same moment and still be detected in time, since early probes
/// are rate-limited. `None` if no schedule is eager.
pub fn together_max(config: &Config) -> Option<u32> {
    let checks = config
        .checks
        .values()
        .filter(|check| !matches!(check.kind, CheckKind::Cluster(_)));
    let schedules = checks
        .map(|check| check.schedule)
        .chain(config.clusters.values().map(|it| it.schedule));
    let each = schedules.filter(Schedule::is_eager).map(|schedule| {
        // The failures are first seen spread over one interval, and each needs `fall - 1` more
        // probes.
        schedule
            .interval
            .mul_f64(f64::from(RETRIES_PER_SECOND) / f64::from((schedule.fall - 1).max(1)))
    });
    each.min().map(|targets| targets.as_secs_f64() as u32)
}

/// How long a silence in each region may wait until another failure domain confirms it.
pub struct Waits {
    of: Named<RegionId, Duration>,
    /// With anchors, answered failures wait for confirmation too.
    anchored: bool,
}

impl Waits {
    /// The waits of a configuration.
    pub fn of(config: &Config) -> Self {
        let targets = ProbeTargets::of(config);
        let each: Vec<_> = (0..targets.domains.len())
            .map(|domain| targets.confirmation(domain))
            .collect();
        let of = config.regions.map(|region, _| {
            targets
                .domain_of(region)
                .map_or(Duration::ZERO, |of| each[of])
        });
        Self {
            of,
            anchored: targets.anchors.is_some(),
        }
    }
}

/// The slowest check that can take a service out of a region, up to the quorum layer: one of the
/// region's, or one that the service has there. If a layer needs only some of its checks, it is the
/// slowest of all that may have to fail. A silence also waits until another failure domain confirms
/// it (see `self_check`), which is asked when the first silent probe is over.
pub fn place_detection(
    config: &Config,
    waits: &Waits,
    (service, scope): (&Service, Option<ScopeId>),
    region: RegionId,
) -> Option<Detection> {
    let wait = waits.of[region];
    let deciding = config
        .layers_of(service, region)
        .chain(
            scope
                .into_iter()
                .flat_map(|id| config.layers_in(Some(id), region))
                .map(|(_, it)| it),
        )
        .flat_map(LayerChecks::deciding)
        .filter(|check| config.checks[*check].layer < Layer::Replication);
    let each = deciding.map(|check| {
        let schedule = config.checks[check].schedule;
        let meanwhile = if schedule.is_eager() {
            (schedule.timeout + schedule.falling()) * (schedule.fall - 1)
        } else {
            Duration::ZERO
        };
        let (silent, refused) = detection(config, check);
        let anchored = if waits.anchored { wait } else { Duration::ZERO };
        let within = silent + wait.saturating_sub(meanwhile);
        Detection {
            check: config.checks.name(check).to_string(),
            within,
            refused: refused + anchored,
            unnoticed: unnoticed(config, check),
        }
    });
    each.reduce(|one, other| {
        let refused = one.refused.max(other.refused);
        let slowest = if other.within > one.within {
            other
        } else {
            one
        };
        Detection { refused, ..slowest }
    })
}

/// The time bounds of one service. `hold`: the longest hold-down of the workflows that move it.
pub fn guarantee(
    config: &Config,
    waits: &Waits,
    name: &str,
    service: &Service,
    hold: Option<Duration>,
    scope: Option<ScopeId>,
) -> Guarantee {
    let regions = &service.regions;
    let detection: Vec<(String, Detection)> = regions
        .iter()
        .filter_map(|region| {
            Some((
                config.regions.name(*region).to_string(),
                place_detection(config, waits, (service, scope), *region)?,
            ))
        })
        .collect();
    let detection_max = detection
        .iter()
        .map(|(_, detection)| detection.within)
        .max()
        .unwrap_or_default();

    // While every check passes, the answer cannot change before the fastest check has failed `fall`
    // times.
    let ttl = regions
        .iter()
        .filter_map(|region| {
            let span = |check: CheckId| {
                let schedule = config.checks[check].schedule;
                schedule.interval * schedule.fall
            };
            let layers = config.layers_of(service, *region);
            layers
                .map(|layer| breaks_in(layer, |_| Verdict::Pass, span))
                .min()
        })
        .max()
        .unwrap_or(Duration::MAX)
        .clamp(service.ttl.min, service.ttl.max);
    let rise = regions
        .iter()
        .filter_map(|region| {
            let checks = config
                .layers_of(service, *region)
                .flat_map(LayerChecks::deciding);
            checks
                .map(|check| config.checks[check].schedule)
                .map(|schedule| schedule.rising() * (schedule.rise - 1))
                .max()
        })
        .min()
        .unwrap_or_default();
    let dwell_min = match service.failback {
        Failback::Auto { after } => Some(rise + after),
        Failback::Manual => None,
    };
    let hold = if service.switched_by == SwitchedBy::Workflow {
        hold
    } else {
        None
    };
    Guarantee {
        service: name.to_owned(),
        switched_by: service.switched_by,
        detection,
        detection_max,
        hold,
        ttl,
        staleness_max: detection_max + hold.unwrap_or_default() + ttl,
        dwell_min,
    }
}
