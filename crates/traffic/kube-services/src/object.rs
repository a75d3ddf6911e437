//! A `GlobalService` object, reduced to what Pointsman needs and limited in size.

use std::fmt;
use std::sync::Arc;

use pointsman_base::{Timestamp, stable_hash};
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::kind::ObjectKind;
use super::status_fields::Status;

const SPEC_BYTES_MAX: usize = 16 * 1024;
/// Most names, and most required Services.
const LIST_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 63;

/// Identifies an object in all clusters. It is written `NAME.NAMESPACE`, which is also the name of
/// its service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ObjectKey(Arc<str>);

impl ObjectKey {
    /// The key of an object.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self(format!("{name}.{namespace}").into())
    }

    /// The name of its service.
    pub fn service(&self) -> &str {
        &self.0
    }

    /// The object's namespace, which has no dots.
    pub fn namespace(&self) -> &str {
        self.0.rsplit_once('.').unwrap_or_default().1
    }

    /// The object's name.
    pub fn name(&self) -> &str {
        self.0.rsplit_once('.').unwrap_or_default().0
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace(), self.name())
    }
}

/// The part of an object that all clusters must agree on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Spec {
    /// Sorted.
    pub names: Vec<Name>,
    /// `policy`, `ttl` and `failbackAfter`, as JSON.
    pub routing: String,
}

/// Where an object's addresses and readiness come from. Clusters may differ in this.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Target {
    pub kind: TargetKind,
    pub name: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub required: Vec<String>,
    /// The entry of `global_services.gateways` that gives the addresses instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum TargetKind {
    Ingress,
    #[serde(rename = "HTTPRoute")]
    HttpRoute,
    #[serde(rename = "GRPCRoute")]
    GrpcRoute,
    #[serde(rename = "TCPRoute")]
    TcpRoute,
    #[serde(rename = "TLSRoute")]
    TlsRoute,
    Service,
}

impl TargetKind {
    pub fn watched(self) -> ObjectKind {
        match self {
            Self::Ingress => ObjectKind::Ingress,
            Self::HttpRoute => ObjectKind::HttpRoute,
            Self::GrpcRoute => ObjectKind::GrpcRoute,
            Self::TcpRoute => ObjectKind::TcpRoute,
            Self::TlsRoute => ObjectKind::TlsRoute,
            Self::Service => ObjectKind::Service,
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind.watched().as_str(), self.name)
    }
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub name: String,
    pub namespace: String,
    uid: String,
    resource_version: String,
    pub generation: i64,
    creation_timestamp: Option<Timestamp>,
    pub labels: Labels,
}

#[derive(Deserialize, Default)]
pub(crate) struct Labels {
    #[serde(rename = "kubernetes.io/service-name")]
    pub service: Option<String>,
}

/// One cluster's copy of an object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    pub(crate) uid: String,
    pub(crate) version: String,
    pub(crate) generation: i64,
    pub(crate) created: Option<Timestamp>,
    /// The error says why it cannot be read.
    pub(crate) spec: Result<Arc<Spec>, String>,
    /// Equal in clusters that agree.
    pub(crate) digest: u64,
    pub(crate) target: Option<Target>,
    pub(crate) status: Status,
    /// What the leader site served when it wrote the status.
    pub(crate) served: Option<Arc<Spec>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Written {
    names: Vec<String>,
    policy: Value,
    ttl: Option<Value>,
    failback_after: Option<Value>,
    target_ref: TargetRef,
    gateway: Option<String>,
    #[serde(default)]
    required_services: Vec<String>,
}

#[derive(Deserialize)]
struct TargetRef {
    kind: TargetKind,
    name: String,
}

impl Object {
    pub(crate) fn read(
        metadata: Metadata,
        spec: Option<&RawValue>,
        status: Option<&RawValue>,
    ) -> Self {
        let (spec, target) = match written(&metadata.name, spec.map_or("{}", RawValue::get)) {
            Ok((spec, target)) => (Ok(Arc::new(spec)), Some(target)),
            Err(why) => (Err(why), None),
        };
        let status = status
            .map(RawValue::get)
            .filter(|text| text.len() <= 4 * SPEC_BYTES_MAX);
        let status: Status = status
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let served = serde_json::from_str::<Spec>(&status.served)
            .ok()
            .filter(Spec::is_within_limits);
        Self {
            uid: metadata.uid,
            version: metadata.resource_version,
            generation: metadata.generation,
            created: metadata.creation_timestamp,
            digest: spec
                .as_ref()
                .map_or(0, |spec| stable_hash(spec.json().as_bytes())),
            spec,
            target,
            status,
            served: served.map(Arc::new),
        }
    }

    /// Whether the leader site has given a name to this object as it is now; `None` if it has not
    /// said.
    pub(crate) fn was_given(&self, name: &Name) -> Option<bool> {
        let has = self
            .served
            .as_ref()
            .is_some_and(|spec| spec.names.contains(name));
        (self.status.observed_generation == self.generation).then_some(has)
    }

    /// The reason in the condition `Accepted`, if that was written for the object as it is now.
    pub(crate) fn verdict(&self) -> Option<&str> {
        let accepted = self
            .status
            .accepted()
            .filter(|it| it.observed_generation == self.generation);
        accepted.map(|condition| condition.reason.as_str())
    }
}

impl Spec {
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("it consists of strings")
    }

    fn is_within_limits(&self) -> bool {
        (1..=LIST_MAX).contains(&self.names.len())
            && self.names.is_sorted_by(|one, next| one < next)
            && self
                .names
                .iter()
                .all(|name| host_name(&name.to_string()).is_ok())
            && self.routing.len() <= SPEC_BYTES_MAX
    }
}

fn written(name: &str, text: &str) -> Result<(Spec, Target), String> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!(
            "the object's name has more than {NAME_BYTES_MAX} characters"
        ));
    }

    if text.len() > SPEC_BYTES_MAX {
        return Err(format!(
            "the spec is larger than {} KiB",
            SPEC_BYTES_MAX / 1024
        ));
    }

    let written: Written =
        serde_json::from_str(text).map_err(|why| format!("the spec cannot be read: {why}"))?;
    if !(1..=LIST_MAX).contains(&written.names.len()) || written.required_services.len() > LIST_MAX
    {
        return Err(format!(
            "list 1 to {LIST_MAX} `names`, and at most {LIST_MAX} `requiredServices`"
        ));
    }

    let mut names = written
        .names
        .iter()
        .map(|name| host_name(name))
        .collect::<Result<Vec<_>, _>>()?;
    names.sort();
    names.dedup();
    let keys = [
        ("policy", Some(written.policy)),
        ("ttl", written.ttl),
        ("failbackAfter", written.failback_after),
    ];
    let mut routing = Value::Object(
        keys.into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)))
            .collect(),
    );
    routing.sort_all_objects();
    let TargetRef { kind, name } = written.target_ref;
    Ok((
        Spec {
            names,
            routing: routing.to_string(),
        },
        Target {
            kind,
            name,
            required: written.required_services,
            gateway: written.gateway,
        },
    ))
}

/// Reads the name of a host, which may begin with a wildcard.
pub(crate) fn host_name(text: &str) -> Result<Name, String> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !text.strip_prefix("*.").unwrap_or(text).bytes().all(fits) {
        return Err(format!(
            "`{text}` is not a host name: use letters, digits, `-` and `_`"
        ));
    }
    Name::parse(&text.to_ascii_lowercase())
        .map_err(|why| format!("`{text}` is not a host name: {why}"))
}
