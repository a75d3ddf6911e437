//! The objects that are served, with all that was last known of them. It is kept across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::attachment::Attachment;
use super::object::{ObjectKey, Spec, Target, TargetKind};
use super::sighting::{Earlier, Readiness, Sighting};

/// The accepted objects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AcceptedObjects {
    pub(crate) entries: BTreeMap<ObjectKey, Entry>,
    /// By `REGION` and by `REGION/NAMESPACE`: when copies were removed recently, so that a slow
    /// mass deletion is noticed too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) removed: BTreeMap<String, Vec<Timestamp>>,
    /// The regions whose clusters were listed at least once. Any other cluster may have objects
    /// that are unknown here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) listed: BTreeSet<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The last form that was valid and that all clusters had.
    pub spec: Arc<Spec>,
    /// By region.
    pub copies: BTreeMap<String, LastKnown>,
}

/// What was last known of an object in one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastKnown {
    pub digest: u64,
    target: Option<Target>,
    /// Replaces `target` if earlier releases would refuse the whole ledger for it, or answer other
    /// addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    extended_target: Option<Target>,
    /// As the cluster reports them. They outlast their Gateways, for the case that no region is
    /// better.
    pub addresses: Vec<String>,
    /// `addresses` are those of a load balancer that was deleted or replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_former_addresses: bool,
    /// The Gateways of a route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    attachments: Option<Vec<Attachment>>,
    pub is_ready: Option<bool>,
    /// The cluster does not confirm `is_ready` at present.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_remembered: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lacks_target: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    lacks_gateway: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Missing>,
}

impl LastKnown {
    pub fn earlier(&self) -> Earlier<'_> {
        Earlier {
            addresses: &self.addresses,
            attachments: self.attachments.as_deref(),
        }
    }

    pub fn target(&self) -> Option<&Target> {
        self.extended_target.as_ref().or(self.target.as_ref())
    }

    /// Records what the cluster says now. What it does not say stays as it was.
    pub fn update(
        &mut self,
        Sighting {
            readiness,
            addresses,
            attachments,
        }: Sighting,
    ) {
        let is_detached = matches!(readiness, Readiness::Detached(_));
        self.attachments = attachments.or(self.attachments.take());

        // Controllers clear the status while they restart.
        if addresses.is_empty() {
            self.has_former_addresses |= is_detached || readiness == Readiness::NoTarget;
        } else {
            self.addresses = addresses;
            self.has_former_addresses = false;
        }

        self.is_ready = match readiness {
            Readiness::Unreadable(_) => return,
            // A server that has lost the object has lost its target too, while the pods may still
            // run.
            Readiness::NoTarget if self.missing.is_some_and(|missing| !missing.was_reported) => {
                return;
            }
            _ if self.has_former_addresses => Some(false),
            Readiness::Unmeasured => None,
            Readiness::Ready => Some(true),
            Readiness::Detached(_) | Readiness::Unready(_) | Readiness::NoTarget => Some(false),
        };
        self.is_remembered = false;
        self.lacks_target = readiness == Readiness::NoTarget;
        self.lacks_gateway = is_detached || self.has_former_addresses;
    }

    pub fn set_target(&mut self, target: &Target) {
        if self.target().is_some_and(|old| {
            (old.kind, &old.name, &old.gateway) != (target.kind, &target.name, &target.gateway)
        }) {
            self.has_former_addresses = true;
            self.attachments = target.kind.watched().is_route().then(Vec::new);
        }

        let is_extended = target.gateway.is_some()
            || matches!(target.kind, TargetKind::TcpRoute | TargetKind::TlsRoute);
        let target = Some(target.clone());
        (self.target, self.extended_target) = if is_extended {
            (None, target)
        } else {
            (target, None)
        };
    }
}

/// The cluster no longer has the object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Missing {
    pub since: Timestamp,
    /// The server has reported the deletion.
    pub was_reported: bool,
    /// It stays until it returns, or an operator accepts the deletion.
    pub is_held: bool,
}

impl AcceptedObjects {
    /// Whether it has no object.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether both give the same services. Readiness is not compiled.
    pub fn compiles_like(&self, other: &Self) -> bool {
        fn addresses(entry: &Entry) -> impl Iterator<Item = (&String, &Vec<String>)> {
            entry
                .copies
                .iter()
                .map(|(region, copy)| (region, &copy.addresses))
                .filter(|it| !it.1.is_empty())
        }

        let is_alike = |(one, other): (&Entry, &Entry)| {
            one.spec == other.spec && addresses(one).eq(addresses(other))
        };
        self.entries.keys().eq(other.entries.keys())
            && self
                .entries
                .values()
                .zip(other.entries.values())
                .all(is_alike)
    }

    /// The services and regions that are ready only by memory, and why.
    pub fn remembered(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
        self.entries.iter().flat_map(|(key, entry)| {
            let copies = entry
                .copies
                .iter()
                .filter(|(_, it)| it.is_remembered && it.is_ready != Some(false));
            copies.map(move |(region, copy)| {
                let why = match copy.missing {
                    Some(_) => "the object and its target have disappeared",
                    None => "the target cannot be read",
                };
                (key.service(), region.as_str(), why)
            })
        })
    }

    /// The services and regions that are known to have no ready endpoint, and why.
    pub fn unready(&self) -> impl Iterator<Item = (&str, &str, &'static str)> {
        self.entries.iter().flat_map(|(key, entry)| {
            let unready = entry
                .copies
                .iter()
                .filter(|(_, copy)| copy.is_ready == Some(false));
            unready.map(move |(region, copy)| {
                let why = match (copy.lacks_target, copy.lacks_gateway) {
                    (true, _) => "the target does not exist",
                    (_, true) => "no gateway or load balancer serves the target",
                    _ => "no ready endpoints",
                };
                (key.service(), region.as_str(), why)
            })
        })
    }
}
