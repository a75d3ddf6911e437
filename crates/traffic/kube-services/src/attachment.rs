//! Which Gateways serve a route.
//!
//! A parent is lost when the spec no longer names it, when it is deleted, or when it refuses. A
//! missing status changes nothing, because controllers clear the status while they restart.

use serde::{Deserialize, Serialize};

use super::cluster::{ClusterObjects, Unreadable};
use super::kind::ObjectKind;
use super::object::ObjectKey;
use super::resource::{Acceptance, Parent};

/// A Gateway that has accepted a route, with its last addresses.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Attachment {
    gateway: ObjectKey,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    listener_set: Option<ObjectKey>,
    pub addresses: Vec<String>,
}

impl Attachment {
    pub fn is_through(&self, parent: &Parent) -> bool {
        match &self.listener_set {
            Some(set) => parent.kind == ObjectKind::ListenerSet && *set == parent.key,
            None => parent.kind == ObjectKind::Gateway && self.gateway == parent.key,
        }
    }
}

/// Why a parent gives no addresses, from the least certain to the most. The texts are for the
/// route's owner.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Unattached {
    Unreadable(ObjectKind),
    Pending(String),
    Lost(String),
}

/// Follows a parent to its Gateway. `known`: the route's attachments so far.
pub(crate) fn attach(
    cluster: &ClusterObjects,
    parent: &Parent,
    known: &[Attachment],
) -> Result<Attachment, Unattached> {
    let about = |it: &Parent, what: &str| format!("{} {} {what}", it.kind.as_str(), it.key);
    let find = |it: &Parent| match cluster.resource(it.kind, &it.key) {
        Ok(None) => Err(Unattached::Lost(about(it, "does not exist"))),
        _ if it.acceptance == Acceptance::Refused => {
            Err(Unattached::Lost(about(it, "refuses the route")))
        }
        Err(Unreadable(kind)) => Err(Unattached::Unreadable(kind)),
        Ok(Some(found)) if found.acceptance == Acceptance::Refused => {
            Err(Unattached::Lost(about(it, "is not accepted")))
        }
        Ok(Some(found)) => Ok(found),
    };

    let (gateway, listener_set, acceptance) = match parent.kind {
        ObjectKind::ListenerSet => {
            let set = find(parent)?;
            let gateway = set.parents.iter().find(|it| it.kind == ObjectKind::Gateway);
            let gateway =
                gateway.ok_or_else(|| Unattached::Lost(about(parent, "names no Gateway")))?;

            // The status of a set does not say which Gateway it is about, so an outdated one proves
            // nothing.
            let of_set = if set.is_current {
                set.acceptance
            } else {
                Acceptance::Unknown
            };
            (
                gateway,
                Some(parent.key.clone()),
                parent.acceptance.min(of_set),
            )
        }
        _ => (parent, None, parent.acceptance),
    };

    let reported = &find(gateway)?.addresses;
    let addresses = match known.iter().find(|it| it.gateway == gateway.key) {
        None if acceptance == Acceptance::Unknown => {
            return Err(Unattached::Pending(about(
                parent,
                "has not accepted the route",
            )));
        }
        None if reported.is_empty() => {
            return Err(Unattached::Pending(about(gateway, "has no address")));
        }
        Some(known) if reported.is_empty() => &known.addresses,
        _ => reported,
    };

    Ok(Attachment {
        gateway: gateway.key.clone(),
        listener_set,
        addresses: addresses.clone(),
    })
}
