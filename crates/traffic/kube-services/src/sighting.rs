//! What a cluster says about the target of an object: its addresses, and whether it can serve
//! clients.

use std::collections::BTreeSet;

use pointsman_config::GlobalServices;
use pointsman_wire::Name;

use super::attachment::{Attachment, Unattached, attach};
use super::cluster::{ClusterObjects, Unreadable};
use super::kind::ObjectKind;
use super::object::{ObjectKey, Target};
use super::resource::{ADDRESSES_MAX, Resource};

/// From best to worst. The texts are for the object's owner.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Readiness {
    Ready,
    /// No backend has endpoints of its own, so the region's checks decide.
    Unmeasured,
    Unreadable(ObjectKind),
    /// No gateway passes clients on to the target.
    Detached(String),
    Unready(String),
    NoTarget,
}

impl From<Unreadable> for Readiness {
    fn from(Unreadable(kind): Unreadable) -> Self {
        Self::Unreadable(kind)
    }
}

pub(crate) struct Sighting {
    pub readiness: Readiness,
    /// Sorted. Empty if the cluster gives none at present.
    pub addresses: Vec<String>,
    /// `None`: as before.
    pub attachments: Option<Vec<Attachment>>,
}

impl Sighting {
    fn new<'a>(readiness: Readiness, addresses: impl IntoIterator<Item = &'a String>) -> Self {
        let addresses = BTreeSet::from_iter(addresses)
            .into_iter()
            .take(ADDRESSES_MAX)
            .cloned()
            .collect();
        Self {
            readiness,
            addresses,
            attachments: None,
        }
    }
}

/// What remains of the earlier sightings.
#[derive(Clone, Copy, Default)]
pub(crate) struct Earlier<'a> {
    pub addresses: &'a [String],
    pub attachments: Option<&'a [Attachment]>,
}

/// An object's view of its cluster.
pub(crate) struct Observer<'a> {
    pub cluster: &'a ClusterObjects,
    pub section: &'a GlobalServices,
    pub namespace: &'a str,
    pub names: &'a [Name],
}

impl Observer<'_> {
    pub fn sight(&self, target: &Target, known: Earlier<'_>) -> Sighting {
        let kind = target.kind.watched();
        let resource = match self
            .cluster
            .resource(kind, &ObjectKey::new(self.namespace, &target.name))
        {
            Ok(Some(resource)) => resource,
            Ok(None) => {
                return Sighting {
                    attachments: kind.is_route().then(Vec::new),
                    ..Sighting::new(Readiness::NoTarget, [])
                };
            }
            Err(unreadable) => return Sighting::new(unreadable.into(), []),
        };

        let entrance = match &target.gateway {
            Some(name) => self
                .shared_gateway(name)
                .unwrap_or_else(|readiness| Sighting::new(readiness, [])),
            None if kind.is_route() => self.parents(resource, known),
            None => Sighting::new(Readiness::Ready, &resource.addresses),
        };

        Sighting {
            readiness: entrance.readiness.max(self.backends(target, resource)),
            ..entrance
        }
    }

    fn shared_gateway(&self, name: &str) -> Result<Sighting, Readiness> {
        let detached = |why: &str| Readiness::Detached(format!("gateway {name}: {why}"));
        let gateway = self
            .section
            .gateway_for(self.namespace, name)
            .ok_or_else(|| detached("not allowed"))?;
        let key = ObjectKey::new(&gateway.namespace, &gateway.service);
        let service = self.cluster.resource(ObjectKind::Service, &key)?;
        let service = service.ok_or_else(|| detached(&format!("Service {key} does not exist")))?;
        let readiness = match self.service(&key) {
            Readiness::Unready(why) => detached(&why),
            other => other,
        };
        Ok(Sighting::new(readiness, &service.addresses))
    }

    fn parents(&self, route: &Resource, known: Earlier<'_>) -> Sighting {
        let before = known.attachments.unwrap_or_default();
        let mut attachments = Vec::new();
        let mut troubles = BTreeSet::new();
        let mut is_attached = false;
        for parent in &route.parents {
            match attach(self.cluster, parent, before) {
                Ok(attachment) => {
                    attachments.push(attachment);
                    is_attached = true;
                }
                Err(why) => {
                    let is_unknown = matches!(why, Unattached::Unreadable(_));
                    attachments.extend(
                        before
                            .iter()
                            .find(|it| is_unknown && it.is_through(parent))
                            .cloned(),
                    );
                    troubles.insert(why);
                }
            }
        }

        // Earlier releases saved addresses without their Gateways.
        let is_inherited = known.attachments.is_none() && !known.addresses.is_empty();
        let readiness = match troubles.pop_first() {
            _ if is_attached => Readiness::Ready,
            Some(Unattached::Pending(_)) if is_inherited => {
                return Sighting::new(Readiness::Ready, known.addresses);
            }
            Some(Unattached::Unreadable(kind)) if is_inherited => {
                return Sighting::new(Readiness::Unreadable(kind), []);
            }
            Some(Unattached::Unreadable(kind))
                if attachments.is_empty() && !known.addresses.is_empty() =>
            {
                Readiness::Detached(format!(
                    "the route has left its Gateway, and no {} can be read",
                    kind.as_str()
                ))
            }
            Some(Unattached::Unreadable(kind)) => Readiness::Unreadable(kind),
            Some(Unattached::Pending(why) | Unattached::Lost(why)) => Readiness::Detached(why),
            None => Readiness::Detached(
                "the route has no Gateway or ListenerSet in `parentRefs`".to_owned(),
            ),
        };

        let sighting = Sighting::new(readiness, attachments.iter().flat_map(|it| &it.addresses));
        Sighting {
            attachments: Some(attachments),
            ..sighting
        }
    }

    /// Backends without endpoints are ignored: next to an application, they are usually redirects
    /// or static files.
    fn backends(&self, target: &Target, resource: &Resource) -> Readiness {
        if resource.forwards_nothing {
            return Readiness::Unready("all backends of the route have weight 0".to_owned());
        }

        let measure = |name: &String| {
            Some(self.service(&ObjectKey::new(self.namespace, name)))
                .filter(|it| *it != Readiness::Unmeasured)
        };
        let found = if target.required.is_empty() {
            resource
                .services_for(self.names)
                .into_iter()
                .filter_map(measure)
                .min()
        } else {
            target.required.iter().filter_map(measure).max()
        };

        found.unwrap_or(Readiness::Unmeasured)
    }

    fn service(&self, key: &ObjectKey) -> Readiness {
        match (
            self.cluster.resource(ObjectKind::Service, key),
            self.cluster.has_ready_endpoint(key),
        ) {
            (Ok(Some(service)), _) if service.is_external_name => Readiness::Unmeasured,
            (_, Ok(true)) => Readiness::Ready,
            (Err(unreadable), _) | (_, Err(unreadable)) => unreadable.into(),
            (Ok(_), Ok(false)) => {
                Readiness::Unready(format!("Service {} has no ready endpoint", key.name()))
            }
        }
    }
}
