//! A region's Kubernetes cluster and the objects that it exposes.

use std::collections::BTreeMap;

use pointsman_base::{RegionId, SecretRef};

/// A region's Kubernetes cluster, and what can be scaled in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Kubernetes {
    /// Where the kubeconfig file is kept; `None`: the service account of the pod that the daemon
    /// runs in.
    pub kubeconfig: Option<SecretRef>,
    /// The context in that file; `None`: its current one.
    pub context: Option<String>,
    /// The workloads' namespace; `None`: that of the context.
    pub namespace: Option<String>,
    /// How many pods each workload has at 100 %. Empty: all that have an autoscaler, at its
    /// maximum.
    pub replicas: BTreeMap<String, u32>,
}

/// An object of a region's Kubernetes cluster that has addresses outside the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exposed {
    /// What kind of object it is.
    pub kind: ExposedKind,
    /// The namespace that it lies in.
    pub namespace: String,
    /// The object's name in that namespace.
    pub name: String,
    /// The region whose cluster has it.
    pub region: RegionId,
}

/// The kinds of objects that have addresses outside their cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExposedKind {
    /// A gateway of the Gateway API.
    Gateway,
    /// An ingress, with the load balancer of its controller.
    Ingress,
    /// A service of type `LoadBalancer`.
    Service,
}

impl ExposedKind {
    /// The kind as users write it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Gateway => "gateway",
            Self::Ingress => "ingress",
            Self::Service => "service",
        }
    }
}

/// Whether a text names a workload that can be scaled: `deployment/web`, `statefulset/cart` or
/// `rollout/api`.
pub fn is_workload(text: &str) -> bool {
    let name = ["deployment/", "statefulset/", "rollout/"]
        .into_iter()
        .find_map(|kind| text.strip_prefix(kind));
    // Names are those of DNS (RFC 1123), and become part of a URL.
    let fits = |byte: u8| {
        byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.')
    };
    name.is_some_and(|name| !name.is_empty() && name.len() <= 253 && name.bytes().all(fits))
}
