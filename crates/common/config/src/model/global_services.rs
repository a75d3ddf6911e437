//! Which Kubernetes namespaces may declare which names, and which addresses they get.

use std::collections::BTreeMap;
use std::net::IpAddr;

use pointsman_base::{Prefix, RegionId};
use pointsman_wire::Name;

/// The rules for services that are declared as `GlobalService` objects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GlobalServices {
    /// The regions whose clusters are watched. Each has `kubernetes`.
    pub regions: Vec<RegionId>,
    /// What namespaces may claim.
    pub claims: Vec<Claim>,
    /// The most objects of one namespace.
    pub per_namespace_max: usize,
    /// By the name that objects use.
    pub gateways: BTreeMap<String, SharedGateway>,
    /// By the region's name: what is answered instead of a cluster's addresses in a network.
    pub public_addresses: BTreeMap<String, BTreeMap<Prefix, Vec<IpAddr>>>,
}

/// The Service of a proxy whose addresses objects of other namespaces may use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedGateway {
    /// The Service's namespace.
    pub namespace: String,
    /// The Service's name.
    pub service: String,
    /// The namespaces that may use it; `*` is every namespace.
    pub users: Vec<String>,
}

/// Names that some namespaces may claim.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// `*` is every namespace.
    pub namespaces: Vec<String>,
    /// A wildcard stands for all names below its parent.
    pub names: Vec<Name>,
}

impl GlobalServices {
    /// The gateway of this name, if the namespace may use it.
    pub fn gateway_for(&self, namespace: &str, name: &str) -> Option<&SharedGateway> {
        self.gateways
            .get(name)
            .filter(|it| it.users.iter().any(|user| user == "*" || user == namespace))
    }

    /// What is answered for an address that a region's cluster reports. The narrowest network
    /// decides.
    pub fn public(&self, region: &str, address: IpAddr) -> Vec<IpAddr> {
        let networks = self.public_addresses.get(region).into_iter().flatten();
        let found = networks
            .filter(|(it, _)| it.contains(address))
            .max_by_key(|(it, _)| it.len());
        found.map_or_else(|| vec![address], |(_, public)| public.clone())
    }

    /// Whether a namespace may claim a name.
    pub fn allows(&self, namespace: &str, name: &Name) -> bool {
        self.claims_for(namespace, name).next().is_some()
    }

    /// The names in `claims` that allow a namespace to claim a name.
    pub fn claims_for(&self, namespace: &str, name: &Name) -> impl Iterator<Item = &Name> {
        let is_below = move |above: Name| *name != above && name.is_at_or_under(&above);
        let is_listed = move |listed: &String| listed == "*" || listed == namespace;
        let own = self
            .claims
            .iter()
            .filter(move |claim| claim.namespaces.iter().any(is_listed));
        own.flat_map(|claim| &claim.names).filter(move |allowed| {
            *allowed == name || (allowed.is_wildcard() && allowed.parent().is_some_and(is_below))
        })
    }
}
