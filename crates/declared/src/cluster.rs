//! What one cluster has: its objects, their targets' addresses, and which Services have ready endpoints.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use pointsman_wire::Name;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::object::{Key, Metadata, Object, Target, TargetKind};

/// As many as a region may list in a file.
const ADDRESSES_MAX: usize = 32;

/// A kind of object that is watched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[allow(missing_docs, reason = "Kubernetes names them")]
pub enum Kind {
    GlobalService,
    Service,
    Ingress,
    Gateway,
    HttpRoute,
    GrpcRoute,
    EndpointSlice,
}

impl Kind {
    /// In the order to list them in: a target that is listed later is not older than the object that refers to it.
    pub const ALL: [Self; 7] = [
        Self::GlobalService,
        Self::Service,
        Self::Ingress,
        Self::HttpRoute,
        Self::GrpcRoute,
        Self::Gateway,
        Self::EndpointSlice,
    ];

    /// The path of the objects in all namespaces.
    pub fn path(self) -> &'static str {
        match self {
            Self::GlobalService => "/apis/pointsman.io/v1alpha1/globalservices",
            Self::Service => "/api/v1/services",
            Self::Ingress => "/apis/networking.k8s.io/v1/ingresses",
            Self::Gateway => "/apis/gateway.networking.k8s.io/v1/gateways",
            Self::HttpRoute => "/apis/gateway.networking.k8s.io/v1/httproutes",
            Self::GrpcRoute => "/apis/gateway.networking.k8s.io/v1/grpcroutes",
            Self::EndpointSlice => "/apis/discovery.k8s.io/v1/endpointslices",
        }
    }

    /// Whether a cluster may lack it. The Gateway API is not built in.
    pub fn is_optional(self) -> bool {
        matches!(self, Self::Gateway | Self::HttpRoute | Self::GrpcRoute)
    }
}

/// What an event has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Update {
    /// Nothing that Pointsman uses.
    Nothing,
    /// Only the status of a `GlobalService`.
    Status,
    /// Something that may change an answer.
    Content,
}

/// A Service, Ingress, Gateway or route.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Route {
    /// IP addresses and host names.
    addresses: Vec<String>,
    /// The Gateways that have accepted it.
    gateways: Vec<Key>,
    /// Services in its namespace, each with the host of its rule.
    backends: Vec<(String, String)>,
}

/// The content of a cluster, from complete lists and the events since.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub(crate) objects: BTreeMap<Key, Arc<Object>>,
    /// Objects whose deletion was reported. Others may be missing because the server has lost its data.
    pub(crate) deleted: BTreeSet<Key>,
    routes: HashMap<(Kind, Key), Arc<Route>>,
    /// The slices that have a ready endpoint, with their Service.
    ready_slices: HashMap<Key, Key>,
    /// The number of those slices, by Service.
    ready: HashMap<Key, usize>,
    unavailable: BTreeSet<Kind>,
}

/// What a cluster says about a target.
pub(crate) struct Sighting {
    pub exists: bool,
    /// Sorted.
    pub addresses: Vec<String>,
    /// `None`: unknown.
    pub is_ready: Option<bool>,
    /// What is wrong, for the object's owner; empty if nothing is.
    pub trouble: String,
}

/// The parts stay text at first, so that a part that cannot be read does not hide whose it is.
#[derive(Deserialize)]
struct Item<'a> {
    metadata: Metadata,
    #[serde(borrow)]
    spec: Option<&'a RawValue>,
    #[serde(borrow)]
    status: Option<&'a RawValue>,
    #[serde(borrow)]
    endpoints: Option<&'a RawValue>,
}

impl Cluster {
    /// The number of `GlobalService` objects.
    pub fn object_count(&self) -> usize {
        self.objects.len()
    }

    /// Records that an optional kind is not installed, or may not be read.
    pub fn lacks(&mut self, kind: Kind) {
        self.unavailable.insert(kind);
    }

    /// Adds, replaces or deletes an object, given as JSON.
    pub fn apply(&mut self, kind: Kind, json: &str, is_deleted: bool) -> Update {
        let Ok(item) = serde_json::from_str::<Item<'_>>(json) else { return Update::Nothing };
        let key = Key::new(&item.metadata.namespace, &item.metadata.name);
        let value = |raw: Option<&RawValue>| -> Value {
            raw.and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default()
        };
        let has_changed = match kind {
            Kind::GlobalService if is_deleted => {
                self.objects.remove(&key);
                self.deleted.insert(key);
                true
            }
            Kind::GlobalService => {
                let new = Arc::new(Object::read(item.metadata, item.spec, item.status));
                let old = self.objects.insert(key, Arc::clone(&new));
                if old.is_some_and(|old| (&old.uid, old.generation) == (&new.uid, new.generation)) {
                    return Update::Status;
                }
                true
            }
            Kind::EndpointSlice => {
                // An endpoint that does not say is ready, as the API defines.
                let is_ready =
                    !is_deleted && items(&value(item.endpoints)).any(|it| it["conditions"]["ready"] != false);
                let service = item.metadata.labels.service.filter(|_| is_ready);
                let service = service.map(|name| Key::new(key.namespace(), &name));
                self.set_slice(key, service)
            }
            _ if is_deleted => self.routes.remove(&(kind, key)).is_some(),
            _ => {
                let route = Arc::new(Route::read(kind, &key, &value(item.spec), &value(item.status)));
                self.routes.insert((kind, key), Arc::clone(&route)) != Some(route)
            }
        };
        if has_changed { Update::Content } else { Update::Nothing }
    }

    /// `service`: `None` unless the slice has a ready endpoint.
    fn set_slice(&mut self, slice: Key, service: Option<Key>) -> bool {
        let old = match &service {
            Some(service) => self.ready_slices.insert(slice, service.clone()),
            None => self.ready_slices.remove(&slice),
        };
        let has_changed = old != service;
        if let Some(service) = service {
            *self.ready.entry(service).or_default() += 1;
        }
        if let Some(old) = old {
            match self.ready.get_mut(&old) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.ready.remove(&old)),
            }
        }
        has_changed
    }

    pub(crate) fn sight(&self, namespace: &str, target: &Target, names: &[Name]) -> Sighting {
        let (kind, word) = match target.kind {
            TargetKind::Ingress => (Kind::Ingress, "Ingress"),
            TargetKind::HttpRoute => (Kind::HttpRoute, "HTTPRoute"),
            TargetKind::GrpcRoute => (Kind::GrpcRoute, "GRPCRoute"),
            TargetKind::Service => (Kind::Service, "Service"),
        };
        let about = |trouble: &str| format!("{word} {} {trouble}", target.name);
        let Some(route) = self.routes.get(&(kind, Key::new(namespace, &target.name))) else {
            let (is_ready, trouble) = match self.unavailable.contains(&kind) {
                true => (None, "cannot be read: the Gateway API v1 is not installed, or access is denied"),
                false => (Some(false), "does not exist"),
            };
            return Sighting { exists: false, addresses: Vec::new(), is_ready, trouble: about(trouble) };
        };
        let gateways = route.gateways.iter().filter_map(|key| self.routes.get(&(Kind::Gateway, key.clone())));
        let addresses: BTreeSet<_> = gateways.chain([route]).flat_map(|it| &it.addresses).collect();
        let is_ready = |service: &String| self.ready.contains_key(&Key::new(namespace, service));
        let backends = route.backends_of(names);
        let (is_ready, trouble) = match target.required.iter().find(|service| !is_ready(service)) {
            Some(service) => (Some(false), format!("Service {service} has no ready endpoint")),
            None if target.required.is_empty() && backends.is_empty() => {
                (None, about("has no Service of this namespace as a backend; set `requiredServices`"))
            }
            None if target.required.is_empty() && !backends.into_iter().any(is_ready) => {
                (Some(false), about("has no ready endpoint"))
            }
            None if addresses.is_empty() => (Some(true), about("has no load balancer address")),
            None => (Some(true), String::new()),
        };
        let addresses = addresses.into_iter().take(ADDRESSES_MAX).cloned().collect();
        Sighting { exists: true, addresses, is_ready, trouble }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> Option<String> {
    value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

impl Route {
    /// Addresses come only from the status, which controllers write and the owners of a namespace normally cannot.
    fn read(kind: Kind, key: &Key, spec: &Value, status: &Value) -> Self {
        let balancers = items(&status["loadBalancer"]["ingress"]);
        let balancers = balancers.filter_map(|it| text(&it["ip"]).or_else(|| text(&it["hostname"])));
        let addresses = balancers.chain(items(&status["addresses"]).filter_map(|it| text(&it["value"])));
        let is_accepted = |parent: &&Value| {
            parent["parentRef"]["kind"].as_str().is_none_or(|kind| kind == "Gateway")
                && items(&parent["conditions"]).any(|it| it["type"] == "Accepted" && it["status"] == "True")
        };
        let gateways = items(&status["parents"]).filter(is_accepted).filter_map(|parent| {
            let parent = &parent["parentRef"];
            Some(Key::new(parent["namespace"].as_str().unwrap_or(key.namespace()), parent["name"].as_str()?))
        });
        let rules = items(&spec["rules"]);
        let backends = match kind {
            Kind::Service => vec![(String::new(), key.name().to_owned())],
            Kind::Ingress => {
                let paths = rules.flat_map(|rule| {
                    items(&rule["http"]["paths"]).map(move |path| (&rule["host"], &path["backend"]))
                });
                let mut paths: Vec<_> = paths.collect();
                // Next to rules, a default backend is usually an error page, which is always ready.
                if paths.is_empty() {
                    paths.push((&Value::Null, &spec["defaultBackend"]));
                }
                let named = paths.into_iter().filter_map(|(host, backend)| {
                    Some((text(host).unwrap_or_default(), text(&backend["service"]["name"])?))
                });
                named.collect()
            }
            _ => {
                let used = rules.flat_map(|rule| items(&rule["backendRefs"])).filter(|it| {
                    it["kind"].as_str().is_none_or(|kind| kind == "Service")
                        && it["namespace"].as_str().is_none_or(|namespace| namespace == key.namespace())
                        && it["weight"] != 0
                });
                used.filter_map(|it| Some((String::new(), text(&it["name"])?))).collect()
            }
        };
        Self { addresses: addresses.take(ADDRESSES_MAX).collect(), gateways: gateways.collect(), backends }
    }

    /// The backends of the rules for these names. If there is no such rule, clients come through a CNAME record, and
    /// all backends count.
    fn backends_of(&self, names: &[Name]) -> Vec<&String> {
        let is_ours = |host: &str| Name::parse(host).is_ok_and(|host| names.contains(&host));
        let has_rule = self.backends.iter().any(|(host, _)| is_ours(host));
        self.backends.iter().filter(|(host, _)| !has_rule || is_ours(host)).map(|(_, name)| name).collect()
    }
}
