//! Finds the hosts of an installation, and what runs on each.

use std::collections::BTreeSet;
use std::net::IpAddr;

use pointsman_base::ClusterId;
use pointsman_config::{ClusterKind, Config, DatabaseKind, Endpoint, HostPort, Reached};
use pointsman_scaffold::{CA, INVENTORY};

use crate::inventory::HostInventory;
use crate::manifest::{EtcdPart, GuardPart, HostPlan, SentinelPart, ServerPart};

/// The product of a database whose hosts get bundles; `None` if no workflow moves this cluster, or
/// a provider runs its servers.
pub fn self_hosted_database(kind: &ClusterKind) -> Option<DatabaseKind> {
    if kind.has_provider() {
        return None;
    }

    Some(kind.database()?.kind())
}

/// The hosts of an installation: first the sites, then the others.
#[derive(Debug)]
pub struct PlannedHosts(pub Vec<HostPlan>);

/// `sites`: the configuration as each site reads it. `api_certificate`: the file that verifies the
/// sites, unless their certificates are issued with the bundles.
///
/// # Errors
/// The inventory does not fit the configuration.
pub fn plan_hosts(
    inventory: &HostInventory,
    sites: &[&Config],
    api_certificate: Option<&str>,
) -> Result<PlannedHosts, String> {
    let mut hosts = plan_sites(inventory, sites)?;
    let config = sites.first().ok_or("the configuration has no site")?;
    if inventory.has_own_etcd() {
        place_etcd(inventory, config, &mut hosts)?;
    }

    let guard = if inventory.has_guards() {
        let issued_by = inventory.issue_certificates.then_some(CA);
        Some(guard_options(sites, &hosts, issued_by.or(api_certificate))?)
    } else {
        None
    };

    let mut planned = PlannedHosts(hosts);
    for id in config.clusters.ids() {
        planned.add_database(config, id, guard.as_ref());
    }
    Ok(planned)
}

fn plan_sites(inventory: &HostInventory, sites: &[&Config]) -> Result<Vec<HostPlan>, String> {
    let is_configured = |name: &&String| sites.iter().any(|it| it.site.name == **name);
    if let Some(name) = inventory.sites.keys().find(|it| !is_configured(it)) {
        return Err(format!(
            "{INVENTORY} has the site `{name}`, and the configuration does not: add it to `sites` \
             there, or remove it from {INVENTORY}"
        ));
    }

    let mut seen = BTreeSet::new();
    let mut hosts = Vec::new();
    for config in sites {
        let name = &config.site.name;
        let addresses = inventory.sites.get(name).filter(|it| !it.is_empty());
        let addresses = addresses.ok_or_else(|| {
            format!(
                "{INVENTORY} has no address for the site `{name}`: add `{name}: [ADDRESS]` to its \
                 `sites`"
            )
        })?;
        if let Some(address) = addresses.iter().find(|it| !seen.insert(*it)) {
            return Err(format!(
                "{INVENTORY} has the address {address} twice: each site needs a host of its own"
            ));
        }

        hosts.push(HostPlan {
            name: name.clone(),
            addresses: addresses.clone(),
            site: Some(name.clone()),
            is_witness: config.is_witness(),
            api_port: config.listen.api.map(|it| it.port()),
            ..HostPlan::default()
        });
    }
    Ok(hosts)
}

/// Each endpoint of the store becomes a member at the site that has its address.
fn place_etcd(
    inventory: &HostInventory,
    config: &Config,
    hosts: &mut [HostPlan],
) -> Result<(), String> {
    let store = config.store.etcd.as_ref().ok_or_else(|| {
        format!("{INVENTORY} has `etcd_founders`, but the configuration has no `store.etcd`")
    })?;

    let mut members = Vec::new();
    for url in &store.endpoints {
        let client = match url.scheme() {
            "https" => HostPort::of_url(url.as_str()),
            _ => None,
        };
        let place = client.and_then(|client| {
            let at = hosts.iter().position(|it| it.address() == client.host)?;
            let port = client.port.checked_add(1)?;
            let host = client.host.clone();
            Some((at, client, HostPort { host, port }))
        });
        members.push(place.ok_or_else(|| {
            format!(
                "`store.etcd.endpoints` has {url}: write `https://`, the first address of a site \
                 in {INVENTORY}, and a port"
            )
        })?);
    }

    // After a change of the members, a host that reaches none of them must not create a second
    // cluster.
    let names = BTreeSet::from_iter(members.iter().map(|(at, ..)| hosts[*at].name.clone()));
    let may_found = names == BTreeSet::from_iter(inventory.etcd_founders.iter().cloned());
    let cluster = format!("{}-{}", inventory.installation, inventory.etcd_generation);

    // Some member's host must be able to give etcd its roles.
    let has_member_at_site = members.iter().any(|(at, ..)| !hosts[*at].is_witness);
    for (at, client, peer) in members {
        hosts[at].etcd = Some(EtcdPart {
            client,
            peer,
            may_found,
            cluster: cluster.clone(),
            is_delegated: hosts[at].is_witness && has_member_at_site,
            has_divided_logins: true,
        });
    }
    Ok(())
}

/// The options that all guards share.
fn guard_options(
    sites: &[&Config],
    hosts: &[HostPlan],
    ca: Option<&str>,
) -> Result<GuardPart, String> {
    let mut asks = Vec::new();
    for (config, plan) in sites.iter().zip(hosts) {
        if config.store.etcd.is_none() {
            return Err(format!(
                "guards need `store.etcd` in the configuration: add it, or set `guards: false` in \
                 {INVENTORY}"
            ));
        }

        let plain = if config.api.http_has_tls {
            "https"
        } else {
            "http"
        };
        let api = config.listen.api.map(|address| ("https", address));
        let http = config.listen.http.map(|address| (plain, address));
        let (scheme, address) = api.or(http).ok_or_else(|| {
            format!(
                "guards must ask the site {}: give it `listen.api`",
                plan.name
            )
        })?;

        let host = plan.address().to_owned();
        let port = address.port();
        asks.push(format!("{scheme}://{}", HostPort { host, port }));
    }

    Ok(GuardPart {
        name: "server".to_owned(),
        asks,
        ask_ca: ca.map(str::to_owned),
    })
}

impl PlannedHosts {
    fn add_database(&mut self, config: &Config, id: ClusterId, guard: Option<&GuardPart>) {
        let cluster = &config.clusters[id];
        let Some(kind) = self_hosted_database(&cluster.kind) else {
            return;
        };
        let name = config.clusters.name(id);
        let product = kind.properties();
        let can_guard = cluster.kind.supports_guards();

        let groups = cluster.groups.iter().map(|group| &config.groups[*group]);
        let members = Vec::from_iter(groups.flat_map(|group| &group.members));
        for member in &members {
            let address = match &member.endpoint {
                Endpoint::Postgres(target) => &target.address,
                Endpoint::Redis(target) => &target.address,
                Endpoint::Port(address) => address,
                Endpoint::Http(_) | Endpoint::Named(_) => continue,
            };
            let region = config.regions.name(member.region);

            let mut guard = if can_guard { guard.cloned() } else { None };
            let in_region = members.iter().filter(|it| it.region == member.region);
            if let Some(guard) = &mut guard
                && in_region.count() > 1
            {
                guard.name = address.to_string();
            }

            let host = self.at(&address.host);
            let agent = free_agent(config, host, &format!("{name}-{region}"))
                .or_else(|| free_agent(config, host, &format!("db-{region}")));
            host.servers.push(ServerPart {
                cluster: name.to_string(),
                region: region.to_string(),
                address: address.clone(),
                agent: if product.rejoins_by_region {
                    None
                } else {
                    agent
                },
                guard,
            });
        }

        let ClusterKind::Redis(options) = &cluster.kind else {
            return;
        };
        for (region, group) in options.sentinels.iter().flat_map(|it| &it.groups) {
            for address in &group.addresses {
                self.at(&address.host).sentinels.push(SentinelPart {
                    cluster: name.to_string(),
                    region: region.clone(),
                    address: address.clone(),
                });
            }
        }
    }

    /// The host that has this name or address. It is added if there is none.
    fn at(&mut self, address: &str) -> &mut HostPlan {
        let has_address = |host: &HostPlan| host.addresses.iter().any(|it| it == address);
        let at = self.0.iter().position(has_address).unwrap_or_else(|| {
            self.0.push(HostPlan {
                name: self.unused_name(address),
                addresses: vec![address.to_owned()],
                ..HostPlan::default()
            });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// `db1` for db1.example.com, unless another host has that name.
    fn unused_name(&self, address: &str) -> String {
        let whole = address.replace(':', "_");
        let short = match address.split_once('.') {
            Some((label, _)) if address.parse::<IpAddr>().is_err() => label.to_owned(),
            _ => whole.clone(),
        };

        let is_unused = |name: &String| self.0.iter().all(|host| host.name != *name);
        let fallback = format!("{whole}-database");
        [short, whole]
            .into_iter()
            .find(is_unused)
            .unwrap_or(fallback)
    }
}

/// The first agent on this host that has no server yet, and whose name is `prefix` with or without a
/// suffix such as `_1`.
fn free_agent(config: &Config, host: &HostPlan, prefix: &str) -> Option<String> {
    let mut candidates = free_agents(config, host).filter(|name| {
        let suffix = name.strip_prefix(prefix);
        suffix.is_some_and(|it| it.is_empty() || it.starts_with('_'))
    });
    candidates.next().cloned()
}

/// The agents whose `url` names this host, and that belong to none of its servers.
pub fn free_agents<'a>(config: &'a Config, host: &'a HostPlan) -> impl Iterator<Item = &'a String> {
    let free = config.agents.iter().filter(|(name, agent)| {
        let Reached::Http { url, .. } = &agent.reached else {
            return false;
        };

        let is_here = HostPort::of_url(url).is_some_and(|it| host.addresses.contains(&it.host));
        is_here
            && host
                .servers
                .iter()
                .all(|it| it.agent.as_ref() != Some(name))
    });
    free.map(|(name, _)| name)
}
