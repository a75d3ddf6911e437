//! Groups the probed targets by which of them can fail together.
//!
//! A site can detect that it is cut off only by comparing targets that share nothing but its own
//! uplink. The targets of one region can fail together, and so can regions that are probed at the
//! same address. Each such group is a *failure domain*. The anchors that the operator configures
//! for this purpose form a separate group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{CheckId, Diagnostics, GroupId, Index, Named, RegionId, show_span};
use pointsman_config::{CheckKind, Config, Endpoint, Schedule};

/// Intervals are stretched by up to this share, so that probes of many sites drift apart.
pub const JITTER: f64 = 0.05;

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
        matches!(self, Self::FailureDomain(of) | Self::Indirect(of) if of == domain)
    }
}

/// A target that is probed regularly.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Target {
    /// What it belongs to.
    pub who: TargetOwner,
    /// The longest time from one result to the next.
    pub pace: Duration,
    /// The longest time until the result of an early probe. If the schedule is not eager, the
    /// target is probed only at its next regular turn.
    pub confirmation_time: Duration,
    /// The longest time from an outage until there are enough results for a verdict.
    pub confirm_within: Duration,
    /// The number of consecutive timeouts that make the target fail.
    pub fall: u32,
    /// A third party reports on the target. A bad report does not count as a response, because the
    /// reporter may have lost contact together with this site.
    pub by_others: bool,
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
    pub asked: BTreeSet<usize>,
    /// How many anchors there are, and how many must answer; `None` if none are configured.
    pub anchors: Option<(usize, usize)>,
}

impl ProbeTargets {
    /// Groups the targets of a configuration.
    pub fn of(config: &Config) -> Self {
        let mut hosts: Vec<BTreeSet<String>> = vec![BTreeSet::new(); config.regions.len()];
        for check in config.checks.values() {
            if let (Some(region), Some(host)) = (check.region, host_of(&check.kind)) {
                hosts[region.position()].insert(normalize_host(host));
            }
        }

        for group in config.groups.values() {
            for member in &group.members {
                let host = host_of_member(&member.endpoint).map(normalize_host);
                hosts[member.region.position()].extend(host);
            }
        }

        // Regions that are probed at one address form one failure domain, and so do chains of such
        // regions.
        let mut components: Vec<usize> = (0..hosts.len()).collect();
        for a in 0..hosts.len() {
            for b in 0..a {
                if components[a] != components[b] && !hosts[a].is_disjoint(&hosts[b]) {
                    let old = components[a];
                    let new = components[b];
                    components
                        .iter_mut()
                        .filter(|component| **component == old)
                        .for_each(|component| *component = new);
                }
            }
        }

        let checks = config
            .checks
            .values()
            .filter(|check| indirect(&check.kind).is_some());
        let members = config.groups.values().flat_map(|group| &group.members);
        let members = members.filter(|member| host_of_member(&member.endpoint).is_none());
        let reported: BTreeSet<RegionId> = checks
            .filter_map(|check| check.region)
            .chain(members.map(|member| member.region))
            .collect();
        let (mut domains, mut asked): (Vec<Vec<RegionId>>, BTreeSet<usize>) = Default::default();
        let mut of_region = Vec::new();
        let mut numbers: BTreeMap<usize, usize> = BTreeMap::new();
        for region in config.regions.ids() {
            let component = components[region.position()];
            let probed = hosts
                .iter()
                .zip(&components)
                .any(|(hosts, other)| *other == component && !hosts.is_empty());

            // A region without any probes or reports is not a failure domain.
            let number = (probed || reported.contains(&region)).then(|| {
                *numbers.entry(component).or_insert_with(|| {
                    domains.push(Vec::new());
                    let number = domains.len() - 1;
                    asked.extend(probed.then_some(number));
                    number
                })
            });
            if let Some(number) = number {
                domains[number].push(region);
            }

            of_region.push(number);
        }

        let indirect_owner = |domain: usize| {
            if asked.contains(&domain) {
                TargetOwner::Indirect(domain)
            } else {
                TargetOwner::FailureDomain(domain)
            }
        };

        let checks = config.checks.map(|id, check| {
            let mut by_others = false;
            let who = match check.region {
                Some(region) => match indirect(&check.kind) {
                    Some(others) => {
                        by_others = others;
                        indirect_owner(of_region[region.position()]?)
                    }
                    None => {
                        host_of(&check.kind)?;
                        TargetOwner::FailureDomain(of_region[region.position()]?)
                    }
                },
                None => config
                    .self_check
                    .as_ref()
                    .filter(|own| own.anchors.contains(&id))
                    .map(|_| TargetOwner::Anchor)?,
            };

            let Target {
                pace,
                confirm_within,
                ..
            } = target(who, &check.schedule);

            // A `push` target is missed only after its last report has expired.
            let ttl = if let CheckKind::Push(push) = &check.kind {
                push.ttl
            } else {
                Duration::ZERO
            };
            let pace = pace + ttl;
            let confirm_within = confirm_within + ttl;
            let confirmation_time = if check.schedule.is_eager() {
                check.schedule.timeout
            } else {
                pace
            };
            Some(Target {
                who,
                pace,
                confirmation_time,
                confirm_within,
                fall: check.schedule.fall,
                by_others,
            })
        });
        let mut groups = BTreeMap::new();
        for (id, group) in config.groups.iter() {
            for member in &group.members {
                let Some(number) = of_region[member.region.position()] else {
                    continue;
                };

                let by_others = host_of_member(&member.endpoint).is_none();
                let who = if by_others {
                    indirect_owner(number)
                } else {
                    TargetOwner::FailureDomain(number)
                };
                let schedule = &config.clusters[group.cluster].schedule;
                groups.insert(
                    (id, member.region),
                    Target {
                        by_others,
                        ..target(who, schedule)
                    },
                );
            }
        }

        let anchors = config
            .self_check
            .as_ref()
            .map(|own| (own.anchors.len(), own.at_least as usize));
        Self {
            checks,
            groups,
            domains,
            asked,
            anchors,
        }
    }

    /// The failure domain that a region belongs to.
    pub(crate) fn domain_of(&self, region: RegionId) -> Option<usize> {
        self.domains
            .iter()
            .position(|regions| regions.contains(&region))
    }

    /// Whether an answer of a failure domain can confirm the silence of a target: it must be
    /// another domain, and one with only indirect reports counts only if no other domain is probed
    /// directly.
    pub(crate) fn can_confirm(&self, domain: usize, about: TargetOwner) -> bool {
        let is_other = |domain: &usize| !about.is_of(*domain);
        is_other(&domain) && (self.asked.contains(&domain) || !self.asked.iter().any(is_other))
    }

    /// Whether answers of a failure domain can ever confirm a silence.
    pub fn is_needed(&self, domain: usize) -> bool {
        self.asked.contains(&domain) || self.asked.len() < 2
    }

    /// All targets.
    pub fn targets(&self) -> impl Iterator<Item = Target> + '_ {
        self.checks
            .values()
            .flatten()
            .chain(self.groups.values())
            .copied()
    }

    /// The longest that a silence of this failure domain waits for confirmation while one of the
    /// others answers slowly; zero if there are no others.
    pub fn confirmation(&self, domain: usize) -> Duration {
        let confirmation_times = |who: &dyn Fn(TargetOwner) -> bool| {
            let mut confirmation_times: Vec<Duration> = self
                .targets()
                .filter(|target| who(target.who))
                .map(|target| target.confirmation_time)
                .collect();
            confirmation_times.sort_unstable();
            confirmation_times
        };

        let confirmation_time = match self.anchors {
            Some((_, at_least)) => confirmation_times(&|who| who == TargetOwner::Anchor)
                .get(at_least.saturating_sub(1))
                .copied(),
            None => {
                let can_confirm = |who| match who {
                    TargetOwner::FailureDomain(other) => {
                        self.can_confirm(other, TargetOwner::FailureDomain(domain))
                    }
                    TargetOwner::Anchor | TargetOwner::Indirect(_) => false,
                };
                confirmation_times(&can_confirm).first().copied()
            }
        };

        confirmation_time.unwrap_or_default().min(CONFIRM_MAX)
    }
}

/// A silence waits for confirmation by others no longer than this.
pub(super) const CONFIRM_MAX: Duration = Duration::from_secs(60);

/// A warning for each region whose silence would be noticed too late to show that this site is cut
/// off.
pub fn late_domains(config: &Config) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    let targets = ProbeTargets::of(config);
    if targets.anchors.is_some() || targets.domains.len() < 2 {
        return diagnostics;
    }

    for (domain, regions) in targets
        .domains
        .iter()
        .enumerate()
        .filter(|(one, _)| targets.is_needed(*one))
    {
        let own = targets
            .targets()
            .filter(|target| target.who == TargetOwner::FailureDomain(domain));
        let soonest = own
            .map(|target| target.confirm_within)
            .min()
            .unwrap_or_default();
        if soonest <= CONFIRM_MAX {
            continue;
        }

        for region in regions {
            let name = config.regions.name(*region);
            let soonest = show_span(soonest);
            let most = show_span(CONFIRM_MAX);
            let message = format!(
                "if this site is cut off, it notices that for `{name}` only after {soonest}, but \
                 withdraws other regions after {most}"
            );
            diagnostics
                .warn(&config.regions[*region].place, message)
                .help(
                    "give it a check with a shorter `interval` or `ttl`, or name anchors in \
                     `self_check`",
                );
        }
    }

    diagnostics
}

fn target(who: TargetOwner, schedule: &Schedule) -> Target {
    let interval = schedule.interval.mul_f64(1.0 + JITTER);
    let pace = interval + schedule.timeout;
    Target {
        who,
        pace,
        confirmation_time: if schedule.is_eager() {
            schedule.timeout
        } else {
            pace
        },
        confirm_within: interval * schedule.fall + schedule.timeout,
        fall: schedule.fall,
        by_others: false,
    }
}

/// Whether a check gives indirect reports: `Some(true)` if a third party reports on the target,
/// `Some(false)` if the target pushes its own reports, `None` if it is probed directly.
fn indirect(kind: &CheckKind) -> Option<bool> {
    match kind {
        CheckKind::Push(_) => Some(false),
        CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_)
        | CheckKind::Alertmanager(_) => Some(true),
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
        Endpoint::Port(at) => Some(&at.host),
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
    let own =
        host == "localhost" || host == "::1" || host.strip_prefix("127.").is_some_and(is_rest);
    if own { "localhost".to_owned() } else { host }
}

fn is_rest(rest: &str) -> bool {
    rest.split('.').count() == 3 && rest.split('.').all(|part| part.parse::<u8>().is_ok())
}
