//! Finds the services that this site must not send to its own region, because it is cut off there
//! and the region has lost its database.
//!
//! Three things must come together: the site has lost the shared store, the service's other regions
//! are silent, and the site's own region has lost a quorum or its writer. None of them changes an
//! answer alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, Mono, RegionId, ServiceId, listed};
use pointsman_check::Verdict;
use pointsman_cluster::{Facts, NodeView};
use pointsman_config::{CheckKind, Config, Group, Layer, Layers, SwitchedBy};
use pointsman_policy::{Isolation, Rule};
use pointsman_region::Tally;
use pointsman_sites::Knowledge;

use crate::situation::Situation;

/// A region that had failed this long before the others was not lost in the same partition.
const TOGETHER: Duration = Duration::from_secs(120);

/// What this site hears of another region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Contact {
    /// The site sends no probes there.
    NotProbed,
    Responds,
    /// Nothing has responded since this time.
    Silent(Option<Mono>),
    /// The members of clusters have not responded since this time, but other targets do. The link
    /// between the regions often carries only replication, while web checks take the clients'
    /// route.
    MembersSilent(Option<Mono>),
}

/// The facts that all services share.
struct Partition<'a> {
    situation: Situation<'a>,
    home: RegionId,
    /// The databases that have lost their quorum or their writer in `home`.
    lost: BTreeSet<ClusterId>,
    contacts: BTreeMap<RegionId, Contact>,
}

impl Situation<'_> {
    /// The next value of `Outside::isolated`.
    pub(crate) fn isolated_services(self) -> BTreeMap<ServiceId, Isolation> {
        let Some(partition) = Partition::find(self) else {
            return BTreeMap::new();
        };

        let may_fail_names = has_site_to_fall_back_on(&self.setup.config, partition.home);

        let mut isolated = BTreeMap::new();
        for (id, service) in self.setup.config.services.iter() {
            let isolation = match service.switched_by {
                _ if !service.regions.contains(&partition.home) => None,
                SwitchedBy::Health => partition.of_following_service(id),
                SwitchedBy::Workflow if may_fail_names => partition.of_switched_service(id),
                SwitchedBy::Workflow => None,
            };
            isolated.extend(isolation.map(|isolation| (id, isolation)));
        }

        isolated
    }

    /// The services that answer SERVFAIL because this site is isolated, each with the site's
    /// region.
    pub(crate) fn withheld_services(&self) -> impl Iterator<Item = (ServiceId, RegionId)> {
        self.outside.isolated.keys().filter_map(|&id| {
            self.traffic
                .choice(id)?
                .outcomes
                .iter()
                .find_map(|outcome| match outcome.rule {
                    Rule::Isolated { home } => Some((id, home)),
                    _ => None,
                })
        })
    }

    /// Names those services, and says how their answers return.
    pub(crate) fn describe_withheld_services(&self) -> Option<String> {
        let config = &self.setup.config;
        let (_, home) = self.withheld_services().next()?;
        let home = config.regions.name(home);
        let names = Vec::from_iter(
            self.withheld_services()
                .map(|(id, _)| &**config.services.name(id)),
        );
        Some(format!(
            "it sends no clients of {} to {home}, because {home} has lost its database and is cut \
             off from etcd and from the other regions. It answers SERVFAIL instead, so that \
             resolvers ask another site. This ends when the site reconnects; `pointsman status` at \
             another site shows whether the failover has happened",
            listed(&names)
        ))
    }
}

/// Whether another site answers for a name that this site fails.
///
/// If all other sites are in one region, the power failure of that region looks just like a
/// partition, and this site is then the last one.
fn has_site_to_fall_back_on(config: &Config, home: RegionId) -> bool {
    let region_of = |site: &String| config.site_regions.get(site).copied();
    let outside: Vec<&String> = config
        .sites
        .iter()
        .filter(|site| region_of(site) != Some(home))
        .collect();

    let places: BTreeSet<Option<RegionId>> = outside.iter().map(|site| region_of(site)).collect();
    let share_one_region = places.len() == 1 && !places.contains(&None);
    !share_one_region && outside.iter().any(|site| !config.observers.contains(site))
}

impl<'a> Partition<'a> {
    fn find(situation: Situation<'a>) -> Option<Self> {
        let config = &situation.setup.config;
        if *situation.storage.knowledge()? == Knowledge::Current
            || situation.health_tracker.self_check.blind().is_some()
        {
            return None;
        }

        let home = *config.site_regions.get(&config.site.name)?;
        let lost = lost_databases(situation, home);
        if lost.is_empty() && situation.outside.isolated.is_empty() {
            return None;
        }

        let others = config.regions.ids().filter(|region| *region != home);
        let contacts = others
            .map(|region| (region, contact(situation, region)))
            .collect();
        Some(Self {
            situation,
            home,
            lost,
            contacts,
        })
    }

    fn of_switched_service(&self, service: ServiceId) -> Option<Isolation> {
        let is_forced = self
            .situation
            .traffic
            .eligibility_of(self.home)
            .is_some_and(|home| home.forced);
        if is_forced {
            return None;
        }

        let isolation = Isolation::MayHaveMoved { home: self.home };
        let was_isolated = self.situation.outside.isolated.get(&service) == Some(&isolation);
        let databases = self.databases_of(service);
        let has_lost_database = !databases.is_disjoint(&self.lost);

        // When the partition ends, the other regions respond, and show their new writer, some
        // seconds before this site has read the new dial or the record of the promotion.
        let is_isolated = if was_isolated {
            let has_moved = |id: &ClusterId| {
                self.situation
                    .writer_of(*id)
                    .is_some_and(|it| it != self.home)
            };
            has_lost_database || databases.iter().any(has_moved)
        } else {
            has_lost_database && self.silent_regions(service).is_some()
        };

        is_isolated.then_some(isolation)
    }

    fn of_following_service(&self, service: ServiceId) -> Option<Isolation> {
        if self.lost.is_empty() {
            return None;
        }

        let mut silent = self.silent_regions(service)?;

        // Unlike the time of the last response, that of a region's flip is known after a restart
        // too.
        let failed_at = |region: RegionId| {
            let known = self.situation.health_tracker.regions[region].known()?;
            known.health.is_bad().then_some(known.since)
        };
        let newest = silent
            .iter()
            .filter_map(|(region, _)| failed_at(*region))
            .max();
        let is_older_outage = |region: RegionId| {
            newest
                .zip(failed_at(region))
                .is_some_and(|(newest, own)| newest.duration_since(own).unsigned_abs() > TOGETHER)
        };

        silent.retain(|(region, _)| {
            !is_older_outage(*region) && !self.is_seen_to_fail(service, *region)
        });
        Some(Isolation::OthersAreSilent {
            home: self.home,
            silent,
        })
    }

    /// The service's other regions with the times of their last responses, if all that are probed
    /// are silent.
    fn silent_regions(&self, service: ServiceId) -> Option<Vec<(RegionId, Option<Mono>)>> {
        let mut silent = Vec::new();
        for region in &self.situation.setup.config.services[service].regions {
            match self.contacts.get(region) {
                None | Some(Contact::NotProbed) => {}
                Some(Contact::Responds) => return None,
                Some(Contact::Silent(last) | Contact::MembersSilent(last)) => {
                    silent.push((*region, *last))
                }
            }
        }

        (!silent.is_empty()).then_some(silent)
    }

    /// Whether a region fails a check whose route the partition has not cut.
    fn is_seen_to_fail(&self, service: ServiceId, region: RegionId) -> bool {
        if !matches!(self.contacts.get(&region), Some(Contact::MembersSilent(_))) {
            return false;
        }

        let config = &self.situation.setup.config;
        let health_tracker = self.situation.health_tracker;
        let own_layers = config.services[service].layers.get(&region);
        let all_layers = own_layers
            .into_iter()
            .chain([&config.regions[region].layers]);
        let mut applications = all_layers.filter_map(|layers| layers.get(&Layer::Service));
        applications.any(|checks| {
            Tally::of(checks, |id| health_tracker.checks[id].verdict()).verdict() == Verdict::Fail
        })
    }

    fn databases_of(&self, service: ServiceId) -> BTreeSet<ClusterId> {
        let setup = self.situation.setup;
        let own_layers = setup.config.services[service].layers.get(&self.home);
        let checked = own_layers
            .into_iter()
            .flat_map(|layers| clusters_in(&setup.config, layers));

        // A database in the region's layers is everybody's, unless a workflow says whose it is.
        let regional = clusters_in(&setup.config, &setup.config.regions[self.home].layers);
        let common = regional.filter(|cluster| setup.fleet.users(*cluster).next().is_none());

        self.situation
            .clusters_of(service)
            .into_iter()
            .chain(checked)
            .chain(common)
            .collect()
    }
}

fn clusters_in<'a>(config: &'a Config, layers: &'a Layers) -> impl Iterator<Item = ClusterId> + 'a {
    let checks = layers
        .get(&Layer::Quorum)
        .into_iter()
        .flat_map(|layer| layer.deciding());
    checks.filter_map(|check| match config.checks[check].kind {
        CheckKind::Cluster(cluster) => Some(cluster),
        _ => None,
    })
}

fn lost_databases(situation: Situation<'_>, home: RegionId) -> BTreeSet<ClusterId> {
    let config = &situation.setup.config;

    // A standby has nothing to lose, so the checks count only for clusters without a writer that
    // can move.
    let without_quorum = config.checks.iter().filter_map(|(id, check)| {
        let CheckKind::Cluster(cluster) = check.kind else {
            return None;
        };

        let has_failed = check.region == Some(home)
            && check.layer == Layer::Quorum
            && situation.health_tracker.checks[id].verdict() == Verdict::Fail;
        (has_failed
            && situation
                .writer_of(cluster)
                .is_none_or(|writer| writer == home))
        .then_some(cluster)
    });

    let without_writer = config
        .clusters
        .ids()
        .filter(|cluster| has_lost_writer(situation, *cluster, home));
    without_quorum.chain(without_writer).collect()
}

/// A check would wait for `time_to_truth` and for a standby to confirm the loss, and the standby is
/// out of reach.
fn has_lost_writer(situation: Situation<'_>, cluster: ClusterId, home: RegionId) -> bool {
    let Some(group) = situation.servers(cluster) else {
        return false;
    };
    if situation.writer_of(cluster) != Some(home) {
        return false;
    }
    let Some(round) = &situation.health_tracker.groups[group].round else {
        return false;
    };

    let members = situation.setup.config.groups[group]
        .members
        .iter()
        .zip(&round.views);
    members
        .filter(|(member, _)| member.region == home)
        .all(|(_, view)| match view {
            NodeView::Answered(Facts::Database(facts)) => facts.standby || facts.fenced,
            NodeView::Refused(_) | NodeView::Silent(_) => true,
            NodeView::Answered(_)
            | NodeView::Denied(_)
            | NodeView::Malformed(_)
            | NodeView::Unmeasured(_) => false,
        })
}

fn contact(situation: Situation<'_>, region: RegionId) -> Contact {
    let config = &situation.setup.config;
    let probes = &situation.health_tracker.self_check;
    let Some(whole) = probes.contact_with(region) else {
        return Contact::NotProbed;
    };
    if whole.is_silent {
        return Contact::Silent(whole.last_response);
    }

    let spanning = config
        .groups
        .iter()
        .filter(|(_, group)| group.inside.is_none() && !is_store(config, group));
    let members: Vec<_> = spanning
        .filter_map(|(id, _)| probes.contact_with_members(id, region))
        .collect();
    if members.is_empty() || members.iter().any(|contact| !contact.is_silent) {
        return Contact::Responds;
    }

    Contact::MembersSilent(
        members
            .iter()
            .filter_map(|contact| contact.last_response)
            .max(),
    )
}

/// The silence of the store's own members is no further evidence: an outage of etcd alone must
/// change no answer.
fn is_store(config: &Config, group: &Group) -> bool {
    let mut endpoints = config.store.etcd.iter().flat_map(|etcd| &etcd.endpoints);
    endpoints.any(|url| {
        let mut addresses = group
            .members
            .iter()
            .filter_map(|member| member.endpoint.address());
        addresses.any(|address| {
            url.host_str()
                .is_some_and(|host| host.trim_matches(['[', ']']) == address.host)
                && url.port_or_known_default() == Some(address.port)
        })
    })
}
