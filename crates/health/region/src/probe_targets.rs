//! Groups the probed targets by which of them can fail together.
//!
//! A site can detect that it is cut off only by comparing targets that share nothing but its own
//! uplink. The targets of one region can fail together, and so can regions that are probed at the
//! same address. Each such group is a *failure domain*. The anchors that the operator configures
//! for this purpose form a separate group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Index, Named, RegionId};
use pointsman_config::{CheckKind, Config, Endpoint, Schedule};

/// Intervals are stretched by up to this share, so that probes of many sites drift apart.
pub const JITTER: f64 = 0.05;

/// The longest time that a silence waits for confirmation by other targets.
pub(super) const CONFIRM_MAX: Duration = Duration::from_secs(60);

/// The interval of a schedule, stretched by the whole [`JITTER`].
pub(super) fn longest_interval(schedule: &Schedule) -> Duration {
    schedule.interval.mul_f64(1.0 + JITTER)
}

/// What a target belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TargetOwner {
    /// The failure domain with this number.
    FailureDomain(usize),
    /// The site's own anchors.
    Anchor,
    /// Indirect reports on the failure domain with this number, which is also probed directly. They
    /// come from the target itself (`push`), a program, Prometheus or Alertmanager. Like a timeout,
    /// a bad report may be caused by this site's own network. A good report confirms no timeout of
    /// another target, because it may be old or have taken another route.
    Indirect(usize),
}

impl TargetOwner {
    /// Whether the target belongs to this failure domain.
    pub fn is_of(self, domain: usize) -> bool {
        matches!(self, Self::FailureDomain(id) | Self::Indirect(id) if id == domain)
    }
}

/// A target that is probed regularly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Target {
    /// What the target belongs to.
    pub owner: TargetOwner,
    /// The longest time from one result to the next.
    pub result_interval: Duration,
    /// The longest time until the result of an early probe. If the schedule is not eager, the
    /// target is probed only at its next regular time.
    pub early_result_within: Duration,
    /// The longest time from an outage until there are enough results for a verdict.
    pub time_to_fail: Duration,
    /// The number of consecutive timeouts that make the target fail.
    pub fall: u32,
    /// A third party reports on the target. A bad report does not count as a response, because the
    /// reporter may have lost contact together with this site.
    pub is_reported_by_third_party: bool,
}

impl Target {
    /// `report_ttl` is zero except for a `push` target, which is missed only after its last report
    /// has expired.
    fn new(
        owner: TargetOwner,
        reporter: Option<Reporter>,
        schedule: &Schedule,
        report_ttl: Duration,
    ) -> Self {
        let interval = longest_interval(schedule);
        let result_interval = interval + schedule.timeout + report_ttl;
        let early_result_within = if schedule.is_eager() {
            schedule.timeout
        } else {
            result_interval
        };

        Self {
            owner,
            result_interval,
            early_result_within,
            time_to_fail: interval * schedule.fall + schedule.timeout + report_ttl,
            fall: schedule.fall,
            is_reported_by_third_party: reporter == Some(Reporter::ThirdParty),
        }
    }
}

/// Who reports on a target that this site does not probe directly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reporter {
    /// The target pushes its own reports.
    Target,
    /// A program, Prometheus, Kubernetes or Alertmanager.
    ThirdParty,
}

/// The size and the quorum of the anchors.
#[derive(Clone, Copy, Debug)]
pub struct AnchorQuorum {
    /// How many anchors there are.
    pub count: usize,
    /// How many anchors must pass.
    pub at_least: usize,
}

/// All targets of a configuration, and what each belongs to.
#[derive(Clone, Debug, Default)]
pub struct ProbeTargets {
    /// The targets of checks; `None` for checks that say nothing about the route to their region.
    pub checks: Named<CheckId, Option<Target>>,
    /// The targets of voter groups: one for each region in which a group has members.
    pub groups: BTreeMap<(GroupId, RegionId), Target>,
    /// The regions of each failure domain.
    pub domains: Vec<Vec<RegionId>>,
    /// The failure domains that are probed directly. For the others there are only indirect
    /// reports.
    pub direct_domains: BTreeSet<usize>,
    /// `None` if no anchors are configured.
    pub anchors: Option<AnchorQuorum>,
}

impl ProbeTargets {
    /// Groups the targets of a configuration.
    pub fn of(config: &Config) -> Self {
        let domains = Domains::of(config);
        let anchors = config.self_check.as_ref().map(|self_check| AnchorQuorum {
            count: self_check.anchors.len(),
            at_least: self_check.at_least as usize,
        });

        Self {
            checks: config
                .checks
                .map(|id, _| check_target(config, &domains, id)),
            groups: group_targets(config, &domains),
            domains: domains.regions,
            direct_domains: domains.direct,
            anchors,
        }
    }

    /// The failure domain that a region belongs to.
    pub(crate) fn domain_of(&self, region: RegionId) -> Option<usize> {
        self.domains
            .iter()
            .position(|regions| regions.contains(&region))
    }

    /// Whether an answer from `domain` can confirm the silence of a target that belongs to
    /// `silent`. No domain confirms its own silence. A domain with only indirect reports counts
    /// only if no directly probed domain can be used instead.
    pub(crate) fn can_confirm(&self, domain: usize, silent: TargetOwner) -> bool {
        if silent.is_of(domain) {
            return false;
        }

        self.direct_domains.contains(&domain)
            || self
                .direct_domains
                .iter()
                .all(|direct| silent.is_of(*direct))
    }

    /// Whether `can_confirm` can be true for this failure domain and any silent target.
    pub fn can_ever_confirm(&self, domain: usize) -> bool {
        self.direct_domains.contains(&domain) || self.direct_domains.len() < 2
    }

    /// All targets.
    pub fn targets(&self) -> impl Iterator<Item = Target> + '_ {
        self.checks
            .values()
            .flatten()
            .chain(self.groups.values())
            .copied()
    }

    /// The longest time that a silence of this failure domain waits for confirmation, if the other
    /// targets answer slowly; zero if no target can confirm it.
    pub fn confirmation_wait(&self, silent_domain: usize) -> Duration {
        // If there are anchors, their quorum must answer. Otherwise, one answer from another
        // failure domain is enough.
        let answers_needed = self.anchors.map_or(1, |quorum| quorum.at_least);
        let can_confirm = |target: &Target| match target.owner {
            TargetOwner::Anchor => self.anchors.is_some(),
            TargetOwner::FailureDomain(domain) => {
                self.anchors.is_none()
                    && self.can_confirm(domain, TargetOwner::FailureDomain(silent_domain))
            }
            TargetOwner::Indirect(_) => false,
        };

        let mut answer_times: Vec<Duration> = self
            .targets()
            .filter(can_confirm)
            .map(|target| target.early_result_within)
            .collect();
        answer_times.sort_unstable();

        match answer_times.get(answers_needed.saturating_sub(1)) {
            Some(last_needed_answer) => CONFIRM_MAX.min(*last_needed_answer),
            None => Duration::ZERO,
        }
    }
}

/// The failure domains of a configuration, numbered in the order of their first regions.
#[derive(Default)]
struct Domains {
    /// The regions of each failure domain.
    regions: Vec<Vec<RegionId>>,
    /// The failure domains that are probed directly.
    direct: BTreeSet<usize>,
    /// The failure domain of each region. A region without probes or reports has none.
    by_region: BTreeMap<RegionId, usize>,
}

impl Domains {
    fn of(config: &Config) -> Self {
        let hosts = probed_hosts(config);
        let components = connected_components(&hosts);
        let reported = regions_with_reports(config);

        let mut domains = Self::default();
        let mut domain_of_component = BTreeMap::new();
        for region in config.regions.ids() {
            let is_probed = !hosts[region.position()].is_empty();
            if !is_probed && !reported.contains(&region) {
                continue;
            }

            let component = components[region.position()];
            let domain = *domain_of_component.entry(component).or_insert_with(|| {
                domains.regions.push(Vec::new());
                domains.regions.len() - 1
            });

            domains.regions[domain].push(region);
            domains.by_region.insert(region, domain);
            if is_probed {
                domains.direct.insert(domain);
            }
        }

        domains
    }

    /// The owner of a target in this region. If a failure domain has only indirect reports, they
    /// take the place of its probes.
    fn owner(&self, region: RegionId, reporter: Option<Reporter>) -> Option<TargetOwner> {
        let domain = *self.by_region.get(&region)?;
        if reporter.is_some() && self.direct.contains(&domain) {
            Some(TargetOwner::Indirect(domain))
        } else {
            Some(TargetOwner::FailureDomain(domain))
        }
    }
}

/// The hosts that this site connects to in each region, indexed by the region's position.
fn probed_hosts(config: &Config) -> Vec<BTreeSet<String>> {
    let mut hosts = vec![BTreeSet::new(); config.regions.len()];

    for check in config.checks.values() {
        if let Some(region) = check.region
            && let Some(host) = host_of(&check.kind)
        {
            hosts[region.position()].insert(normalize_host(host));
        }
    }

    for member in config.groups.values().flat_map(|group| &group.members) {
        if let Some(host) = host_of_member(&member.endpoint) {
            hosts[member.region.position()].insert(normalize_host(host));
        }
    }

    hosts
}

/// Gives each region a label. Regions that share a host get the same label, and so do chains of
/// such regions.
fn connected_components(hosts: &[BTreeSet<String>]) -> Vec<usize> {
    let mut labels: Vec<usize> = (0..hosts.len()).collect();

    for region in 0..hosts.len() {
        for earlier in 0..region {
            let old_label = labels[region];
            let new_label = labels[earlier];
            if old_label == new_label || hosts[region].is_disjoint(&hosts[earlier]) {
                continue;
            }

            for label in &mut labels {
                if *label == old_label {
                    *label = new_label;
                }
            }
        }
    }

    labels
}

/// The regions for which there are indirect reports.
fn regions_with_reports(config: &Config) -> BTreeSet<RegionId> {
    let by_checks = config
        .checks
        .values()
        .filter(|check| reporter_of(&check.kind).is_some())
        .filter_map(|check| check.region);
    let by_members = config
        .groups
        .values()
        .flat_map(|group| &group.members)
        .filter(|member| reporter_of_member(&member.endpoint).is_some())
        .map(|member| member.region);

    by_checks.chain(by_members).collect()
}

/// The target of a check; `None` if its results say nothing about this site's network.
fn check_target(config: &Config, domains: &Domains, id: CheckId) -> Option<Target> {
    let check = &config.checks[id];
    let report_ttl = match &check.kind {
        CheckKind::Push(push) => push.ttl,
        _ => Duration::ZERO,
    };

    let Some(region) = check.region else {
        let is_anchor = config.self_check.as_ref()?.anchors.contains(&id);
        return is_anchor
            .then(|| Target::new(TargetOwner::Anchor, None, &check.schedule, report_ttl));
    };

    let reporter = reporter_of(&check.kind);
    if reporter.is_none() && host_of(&check.kind).is_none() {
        return None;
    }

    let owner = domains.owner(region, reporter)?;
    Some(Target::new(owner, reporter, &check.schedule, report_ttl))
}

/// One target for each region in which a group has members.
fn group_targets(config: &Config, domains: &Domains) -> BTreeMap<(GroupId, RegionId), Target> {
    let mut targets = BTreeMap::new();

    for (id, group) in config.groups.iter() {
        let schedule = &config.clusters[group.cluster].schedule;
        for member in &group.members {
            let reporter = reporter_of_member(&member.endpoint);
            if let Some(owner) = domains.owner(member.region, reporter) {
                let target = Target::new(owner, reporter, schedule, Duration::ZERO);
                targets.insert((id, member.region), target);
            }
        }
    }

    targets
}

/// A program reports on the members that have no host. `None` if the member is probed directly.
fn reporter_of_member(endpoint: &Endpoint) -> Option<Reporter> {
    match host_of_member(endpoint) {
        Some(_) => None,
        None => Some(Reporter::ThirdParty),
    }
}

/// Who reports on the target of a check; `None` if the target is probed directly.
fn reporter_of(kind: &CheckKind) -> Option<Reporter> {
    match kind {
        CheckKind::Push(_) => Some(Reporter::Target),
        CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_)
        | CheckKind::Alertmanager(_) => Some(Reporter::ThirdParty),
        CheckKind::Tcp(_)
        | CheckKind::Tls(_)
        | CheckKind::Http(_)
        | CheckKind::Grpc(_)
        | CheckKind::Dns(_)
        | CheckKind::Icmp(_)
        | CheckKind::Cluster(_) => None,
    }
}

/// The host that a check connects to; `None` if its result says nothing about the route to the
/// region.
fn host_of(kind: &CheckKind) -> Option<&str> {
    match kind {
        CheckKind::Tcp(check) => Some(&check.address.host),
        CheckKind::Tls(check) => Some(&check.address.host),
        CheckKind::Http(check) => match &check.connect {
            Some(connect) => Some(&connect.host),
            None => check.url.host_str(),
        },
        CheckKind::Grpc(check) => match &check.connect {
            Some(connect) => Some(&connect.host),
            None => check.url.host_str(),
        },
        CheckKind::Dns(check) => Some(&check.server.host),
        CheckKind::Icmp(check) => Some(&check.host),
        // Indirect reports take another route. Voters are probed as a group.
        CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_)
        | CheckKind::Push(_)
        | CheckKind::Alertmanager(_)
        | CheckKind::Cluster(_) => None,
    }
}

fn host_of_member(endpoint: &Endpoint) -> Option<&str> {
    match endpoint {
        Endpoint::Http(url) => url.host_str(),
        Endpoint::Postgres(target) => Some(&target.address.host),
        Endpoint::Port(address) => Some(&address.host),
        Endpoint::Redis(target) => Some(&target.address.host),
        // A program's report takes another route.
        Endpoint::Named(_) => None,
    }
}

/// Normalizes a host name. All loopback addresses count as one host.
fn normalize_host(host: &str) -> String {
    let host = host
        .trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase();

    if is_loopback(&host) {
        "localhost".to_owned()
    } else {
        host
    }
}

fn is_loopback(host: &str) -> bool {
    match host.strip_prefix("127.") {
        Some(octets) => {
            octets.split('.').count() == 3
                && octets.split('.').all(|octet| octet.parse::<u8>().is_ok())
        }
        None => host == "localhost" || host == "::1",
    }
}
