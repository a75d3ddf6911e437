//! A Service, Ingress, route, `ListenerSet` or Gateway, reduced to what Pointsman needs.

use pointsman_wire::Name;
use serde_json::Value;

use super::kind::{GATEWAY_GROUP, ObjectKind};
use super::object::ObjectKey;

/// As many as a region may list in a file.
pub(crate) const ADDRESSES_MAX: usize = 32;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Resource {
    /// IP addresses and host names. They come only from the status, which controllers write and the
    /// owners of a namespace normally cannot.
    pub addresses: Vec<String>,
    /// Those that the spec names. Controllers leave earlier parents in the status.
    pub parents: Vec<Parent>,
    /// Of a Gateway or `ListenerSet`.
    pub acceptance: Acceptance,
    /// `acceptance` is about the present spec.
    pub is_current: bool,
    pub is_external_name: bool,
    /// A route that has backends, all with weight 0.
    pub forwards_nothing: bool,
    backends: Vec<Backend>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Parent {
    /// Gateway or `ListenerSet`.
    pub kind: ObjectKind,
    pub key: ObjectKey,
    /// Whether it has accepted the route.
    pub acceptance: Acceptance,
}

/// The condition `Accepted`, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Acceptance {
    /// For the present spec.
    Refused,
    Unknown,
    /// Possibly for an earlier spec, which the proxies serve until the controller has caught up.
    Accepted,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Backend {
    /// The host of its rule in an Ingress.
    host: Option<String>,
    /// `None` unless it is a Service of the same namespace.
    service: Option<String>,
}

/// From worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HostMatch {
    Wildcard,
    Exact,
}

pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> Option<String> {
    value
        .as_str()
        .filter(|text| !text.is_empty())
        .map(str::to_owned)
}

impl Resource {
    pub fn read(
        kind: ObjectKind,
        key: &ObjectKey,
        generation: i64,
        spec: &Value,
        status: &Value,
    ) -> Self {
        let balancers = items(&status["loadBalancer"]["ingress"]);
        let balancers =
            balancers.filter_map(|it| text(&it["ip"]).or_else(|| text(&it["hostname"])));
        let of_gateway = items(&status["addresses"])
            .filter(|it| matches!(it["type"].as_str(), None | Some("IPAddress" | "Hostname")))
            .filter_map(|it| text(&it["value"]));
        let references = items(&spec["parentRefs"]).chain(spec.get("parentRef"));
        Self {
            addresses: balancers.chain(of_gateway).take(ADDRESSES_MAX).collect(),
            parents: references
                .filter_map(|it| Parent::read(it, key, generation, status))
                .collect(),
            acceptance: Acceptance::read(status, generation),
            is_current: is_current(status, generation),
            is_external_name: spec["type"] == "ExternalName",
            forwards_nothing: backend_references(spec).next().is_some()
                && backend_references(spec).all(|it| it["weight"] == 0),
            backends: match kind {
                ObjectKind::Service => vec![Backend {
                    host: None,
                    service: Some(key.name().to_owned()),
                }],
                ObjectKind::Ingress => ingress_backends(spec),
                _ => route_backends(spec, key.namespace()),
            },
        }
    }

    /// The Services of the rules for these names, or else of the wildcards that cover them. If
    /// there is no such rule, clients come through a CNAME record, and all rules count.
    pub fn services_for(&self, names: &[Name]) -> Vec<&String> {
        let precision = |it: &Backend| {
            let host = Name::parse(it.host.as_ref()?).ok()?;
            let covers =
                host.is_wildcard() && names.iter().any(|name| name.parent() == host.parent());
            names
                .contains(&host)
                .then_some(HostMatch::Exact)
                .or(covers.then_some(HostMatch::Wildcard))
        };

        let best = self.backends.iter().filter_map(precision).max();
        self.backends
            .iter()
            .filter(|it| precision(it) == best)
            .filter_map(|it| it.service.as_ref())
            .collect()
    }
}

impl Parent {
    fn read(reference: &Value, child: &ObjectKey, generation: i64, status: &Value) -> Option<Self> {
        let identify = |reference: &Value| {
            let kind = match (reference["group"].as_str(), reference["kind"].as_str()) {
                (None | Some(GATEWAY_GROUP), None | Some("Gateway")) => ObjectKind::Gateway,
                (None | Some(GATEWAY_GROUP), Some("ListenerSet")) => ObjectKind::ListenerSet,
                _ => return None,
            };
            let namespace = reference["namespace"].as_str().unwrap_or(child.namespace());
            Some((kind, ObjectKey::new(namespace, reference["name"].as_str()?)))
        };

        let identity = identify(reference)?;
        let entries = items(&status["parents"])
            .filter(|it| identify(&it["parentRef"]).as_ref() == Some(&identity));

        // There is an entry for each listener that the route names, or once named. Only the newest
        // entries count.
        let verdicts = entries.map(|entry| {
            (
                observed(entry).unwrap_or(generation),
                Acceptance::read(entry, generation),
            )
        });
        let acceptance = verdicts
            .max()
            .map_or(Acceptance::Unknown, |(_, acceptance)| acceptance);
        Some(Self {
            kind: identity.0,
            key: identity.1,
            acceptance,
        })
    }
}

fn accepted(status: &Value) -> &Value {
    items(&status["conditions"])
        .find(|it| it["type"] == "Accepted")
        .unwrap_or(&Value::Null)
}

/// The generation that a status is about, if it says so.
fn observed(status: &Value) -> Option<i64> {
    accepted(status)["observedGeneration"]
        .as_i64()
        .filter(|generation| *generation > 0)
}

fn is_current(status: &Value, generation: i64) -> bool {
    observed(status).is_none_or(|it| it >= generation)
}

impl Acceptance {
    fn read(status: &Value, generation: i64) -> Self {
        let condition = accepted(status);
        match condition["status"].as_str() {
            Some("True") => Self::Accepted,
            Some("False") if is_current(status, generation) && condition["reason"] != "Pending" => {
                Self::Refused
            }
            _ => Self::Unknown,
        }
    }
}

fn ingress_backends(spec: &Value) -> Vec<Backend> {
    let backend = |host: &Value, backend: &Value| {
        // With this port, the name is that of an action of an AWS load balancer.
        let is_action = backend["service"]["port"]["name"] == "use-annotation";
        Backend {
            host: text(host),
            service: if is_action {
                None
            } else {
                text(&backend["service"]["name"])
            },
        }
    };

    let paths = items(&spec["rules"]).flat_map(|rule| {
        items(&rule["http"]["paths"]).map(move |path| backend(&rule["host"], &path["backend"]))
    });
    let paths: Vec<_> = paths.collect();

    // Next to rules, a default backend is usually an error page, which is always ready.
    if paths.is_empty() {
        vec![backend(&Value::Null, &spec["defaultBackend"])]
    } else {
        paths
    }
}

fn backend_references(spec: &Value) -> impl Iterator<Item = &Value> {
    items(&spec["rules"]).flat_map(|rule| items(&rule["backendRefs"]))
}

fn route_backends(spec: &Value, namespace: &str) -> Vec<Backend> {
    let used = backend_references(spec).filter(|it| {
        matches!(it["group"].as_str(), None | Some("" | "core"))
            && it["kind"].as_str().is_none_or(|kind| kind == "Service")
            && it["namespace"]
                .as_str()
                .is_none_or(|other| other == namespace)
            && it["weight"] != 0
    });
    used.map(|it| Backend {
        host: None,
        service: text(&it["name"]),
    })
    .collect()
}
