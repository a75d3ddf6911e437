//! Checks objects against the files, and turns those in the ledger into services.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::IpAddr;

use pointsman_base::{SourceSpan, SourceText, legible, show_span, stable_hash};
use pointsman_config::{Config, GlobalServices, Service, declared_service};
use pointsman_table::{Found, Image, Node};
use pointsman_wire::{Name, RecordType};

use super::ledger::{AcceptedObjects, Entry};
use super::object::{Object, ObjectKey, Spec, host_name};
use super::resource::ADDRESSES_MAX;

/// Why an object is not served as it is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatusReason {
    /// Its spec has an error.
    Invalid,
    /// Its namespace may not claim one of its names.
    NameNotAllowed,
    /// A file, a dynamic update or another object has one of its names.
    NameTaken,
    /// Its namespace may not use its `gateway`.
    GatewayNotAllowed,
    /// Its namespace has too many objects.
    TooManyObjects,
    /// Another cluster has another spec.
    ClustersDisagree,
}

impl StatusReason {
    /// As in conditions and events.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "Invalid",
            Self::NameNotAllowed => "NameNotAllowed",
            Self::NameTaken => "NameTaken",
            Self::GatewayNotAllowed => "GatewayNotAllowed",
            Self::TooManyObjects => "TooManyObjects",
            Self::ClustersDisagree => "ClustersDisagree",
        }
    }

    pub(crate) fn with(self, message: &str) -> Rejection {
        Rejection {
            reason: self,
            message: legible(message).into_owned(),
        }
    }
}

/// A [`StatusReason`] with its explanation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// For programs.
    pub reason: StatusReason,
    /// For the object's owner: one line without control characters.
    pub message: String,
}

/// What the files allow.
pub(crate) struct Rules<'a> {
    config: &'a Config,
    pub section: &'a GlobalServices,
    image: &'a Image,
    /// The names of the files' services and ALIAS records.
    taken: HashSet<&'a Name>,
    /// By `Spec::routing`. Most objects share theirs with others.
    templates: HashMap<String, Result<Service, String>>,
}

impl<'a> Rules<'a> {
    /// `config`: without the services of objects. `None` if it admits no objects.
    pub fn of(config: &'a Config, image: &'a Image) -> Option<Self> {
        let services = config
            .services
            .values()
            .flat_map(|service| &service.names)
            .map(|(name, _)| name);
        let taken = services
            .chain(image.aliases().iter().map(|alias| &alias.name))
            .collect();
        Some(Self {
            config,
            section: config.global_services.as_ref()?,
            image,
            taken,
            templates: HashMap::new(),
        })
    }

    /// Checks everything that does not depend on other objects.
    pub fn check(&mut self, key: &ObjectKey, spec: &Spec) -> Result<(), Rejection> {
        let ttl = self.template(key, spec)?.ttl.max;
        spec.names
            .iter()
            .try_for_each(|name| self.check_name(key, name, ttl))
    }

    fn template(&mut self, key: &ObjectKey, spec: &Spec) -> Result<&Service, Rejection> {
        if self.config.services.id(key.service()).is_some() {
            let message = format!(
                "the configuration has a service `{}`: rename the object",
                key.service()
            );
            return Err(StatusReason::NameTaken.with(&message));
        }

        if !self.templates.contains_key(&spec.routing) {
            let routing = serde_json::from_str(&spec.routing).map_err(|why| why.to_string());
            let service = routing.and_then(|routing| declared_service(self.config, &routing));
            self.templates.insert(spec.routing.clone(), service);
        }

        self.templates[&spec.routing]
            .as_ref()
            .map_err(|why| StatusReason::Invalid.with(why))
    }

    fn check_name(
        &self,
        key: &ObjectKey,
        name: &Name,
        ttl: std::time::Duration,
    ) -> Result<(), Rejection> {
        if !self.section.allows(key.namespace(), name) {
            let namespace = key.namespace();
            let message =
                format!("namespace {namespace} may not claim {name}: see `global_services.claims`");
            return Err(StatusReason::NameNotAllowed.with(&message));
        }

        let taken = |by: &str| Err(StatusReason::NameTaken.with(&format!("{name} {by}")));
        if self.taken.contains(name) {
            return taken("belongs to a service or alias in Pointsman's files");
        }

        match self.image.locate(name.as_wire(), false) {
            Found::Node(node) if node.name() == name.as_wire() => {
                if let Some(rtype) = address_type(&node) {
                    return taken(&format!("has a record of type {rtype} in its zone"));
                }
            }
            Found::Cut(_) | Found::Dname(_) | Found::Elsewhere => {
                return taken("is delegated or redirected to another zone");
            }
            Found::Node(_) | Found::Missing(_) | Found::Vacant => {}
        }

        let zones = self
            .config
            .zones
            .iter()
            .filter(|zone| name.is_at_or_under(&zone.name));
        let dnssec = zones
            .max_by_key(|zone| zone.name.as_wire().len())
            .and_then(|zone| zone.dnssec.as_ref());
        match dnssec
            .map(|dnssec| dnssec.policy.timing.max_ttl)
            .filter(|max| ttl > *max)
        {
            Some(max) => {
                let message = format!(
                    "the zone of {name} is signed: `ttl.max` can be at most {}",
                    show_span(max)
                );
                Err(StatusReason::Invalid.with(&message))
            }
            None => Ok(()),
        }
    }

    /// Refuses a name that is below a wildcard of the files or of another namespace, unless a
    /// narrower claim allows it. `owner_of` returns the object that has a wildcard.
    pub fn check_wildcards<'k>(
        &self,
        key: &ObjectKey,
        name: &Name,
        owner_of: impl Fn(&Name) -> Option<&'k ObjectKey>,
    ) -> Result<(), Rejection> {
        let zone = self.image.zone_number_of(name);
        let parents = std::iter::successors(name.parent(), Name::parent);
        for parent in parents.take_while(|parent| self.image.zone_number_of(parent) == zone) {
            let Some(wildcard) = parent.child(b"*").ok().filter(|wildcard| wildcard != name) else {
                continue;
            };

            let claims = self.section.claims_for(key.namespace(), name);
            let mut claims = claims.filter(|claim| claim.is_at_or_under(&parent));
            let has_record = matches!(
                self.image.locate(wildcard.as_wire(), false),
                Found::Node(node) if node.name() == wildcard.as_wire() && address_type(&node).is_some()
            );
            let (owner, is_allowed) = match owner_of(&wildcard) {
                _ if has_record || self.taken.contains(&wildcard) => (
                    "Pointsman's files or zones".to_owned(),
                    claims.any(|claim| *claim != wildcard),
                ),
                // An object must not close the whole range of a claim to the other namespaces that
                // share it.
                Some(owner) => (
                    format!("the GlobalService {owner}"),
                    owner.namespace() == key.namespace()
                        || claims.next().is_some()
                        || !self.section.allows(owner.namespace(), &wildcard),
                ),
                None => continue,
            };

            if is_allowed {
                break;
            }

            return Err(StatusReason::NameTaken.with(&format!(
                "{name} is answered by {wildcard} of {owner}: list the name in \
                 `global_services.claims`"
            )));
        }

        Ok(())
    }

    /// The service of an entry, with the names that the files leave to it. `None` without names or
    /// addresses.
    fn service(&mut self, key: &ObjectKey, entry: &Entry) -> Option<Service> {
        let mut service = self.template(key, &entry.spec).ok()?.clone();
        let place = SourceSpan::whole(&SourceText::new(format!("GlobalService {key}"), ""));
        let names = entry
            .spec
            .names
            .iter()
            .filter(|name| self.check_name(key, name, service.ttl.max).is_ok());
        service.names = names.map(|name| (name.clone(), place.clone())).collect();
        for (region, records) in service
            .answers
            .iter_mut()
            .filter(|(id, _)| self.section.regions.contains(id))
        {
            let name = &**self.config.regions.name(*region);
            let Some(copy) = entry.copies.get(name) else {
                continue;
            };

            for address in public_addresses(self.section, name, &copy.addresses) {
                match address {
                    IpAddr::V4(address) => records.add(RecordType::A, &address.octets()),
                    IpAddr::V6(address) => records.add(RecordType::AAAA, &address.octets()),
                };
            }

            if records.is_empty() {
                // A target in our own zones would let an object block changes to their files.
                let mut hosts = copy
                    .addresses
                    .iter()
                    .filter_map(|host| host_name(host).ok());
                let host =
                    hosts.find(|host| !host.is_wildcard() && !self.image.is_authoritative(host));
                service
                    .aliases
                    .extend(host.map(|host| (*region, (host, place.clone()))));
            }
        }

        let has_address =
            !service.aliases.is_empty() || service.answers.values().any(|it| !it.is_empty());
        let salt = stable_hash(key.service().as_bytes());
        (has_address && !service.names.is_empty()).then_some(Service {
            salt,
            place,
            ..service
        })
    }
}

/// The IP addresses that are answered for those that a region's cluster reports.
pub(crate) fn public_addresses(
    section: &GlobalServices,
    region: &str,
    reported: &[String],
) -> Vec<IpAddr> {
    let public = reported
        .iter()
        .filter_map(|it| it.parse().ok())
        .flat_map(|it| section.public(region, it));
    let mut seen = BTreeSet::new();
    public
        .filter(|address| seen.insert(*address))
        .take(ADDRESSES_MAX)
        .collect()
}

pub(crate) fn check_gateway(
    section: &GlobalServices,
    key: &ObjectKey,
    object: &Object,
) -> Result<(), Rejection> {
    let namespace = key.namespace();
    match object
        .target
        .as_ref()
        .and_then(|target| target.gateway.as_ref())
    {
        Some(name) if section.gateway_for(namespace, name).is_none() => {
            Err(StatusReason::GatewayNotAllowed.with(&format!(
                "namespace {namespace} may not use a gateway `{name}`: see \
                 `global_services.gateways`"
            )))
        }
        _ => Ok(()),
    }
}

/// The type of a record at this node that a service would hide.
fn address_type(node: &Node<'_>) -> Option<RecordType> {
    [RecordType::A, RecordType::AAAA, RecordType::CNAME]
        .into_iter()
        .find(|rtype| node.set(*rtype).is_some())
}

/// The services of the objects in a ledger, as far as a configuration allows them. `config` has no
/// such services.
pub fn services(
    config: &Config,
    image: &Image,
    ledger: &AcceptedObjects,
) -> Vec<(ObjectKey, Service)> {
    let Some(mut rules) = Rules::of(config, image) else {
        return Vec::new();
    };
    ledger
        .entries
        .iter()
        .filter_map(|(key, entry)| Some((key.clone(), rules.service(key, entry)?)))
        .collect()
}
