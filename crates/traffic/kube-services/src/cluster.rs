//! What one cluster has: its objects, their targets' addresses, and which Services have ready
//! endpoints.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::kind::ObjectKind;
use super::object::{Metadata, Object, ObjectKey};
use super::resource::{Resource, items};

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

/// The content of a cluster, from complete lists and the events since.
#[derive(Clone, Debug, Default)]
pub struct ClusterObjects {
    pub(crate) objects: BTreeMap<ObjectKey, Arc<Object>>,
    /// Objects whose deletion was reported. Others may be missing because the server has lost its
    /// data.
    pub(crate) deleted: BTreeSet<ObjectKey>,
    resources: HashMap<(ObjectKind, ObjectKey), Arc<Resource>>,
    /// The slices that have a ready endpoint, with their Service.
    ready_slices: HashMap<ObjectKey, ObjectKey>,
    /// The number of those slices, by Service.
    ready: HashMap<ObjectKey, usize>,
    /// With the reason.
    unreadable: BTreeMap<ObjectKind, String>,
}

/// The objects of this kind are unknown at present.
pub(crate) struct Unreadable(pub ObjectKind);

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

impl ClusterObjects {
    /// The number of `GlobalService` objects.
    pub fn object_count(&self) -> usize {
        self.objects.len()
    }

    /// Records that the objects of a kind are unknown, and why.
    pub fn cannot_read(&mut self, kind: ObjectKind, why: String) {
        self.unreadable.insert(kind, why);
    }

    /// Adds, replaces or deletes an object, given as JSON.
    pub fn apply(&mut self, kind: ObjectKind, json: &str, is_deleted: bool) -> Update {
        let Ok(item) = serde_json::from_str::<Item<'_>>(json) else {
            return Update::Nothing;
        };

        let key = ObjectKey::new(&item.metadata.namespace, &item.metadata.name);
        let value = |raw: Option<&RawValue>| -> Value {
            raw.and_then(|raw| serde_json::from_str(raw.get()).ok())
                .unwrap_or_default()
        };
        let has_changed = match kind {
            ObjectKind::GlobalService if is_deleted => {
                self.objects.remove(&key);
                self.deleted.insert(key);
                true
            }
            ObjectKind::GlobalService => {
                let new = Arc::new(Object::read(item.metadata, item.spec, item.status));
                let old = self.objects.insert(key, Arc::clone(&new));
                if old.is_some_and(|old| (&old.uid, old.generation) == (&new.uid, new.generation)) {
                    return Update::Status;
                }
                true
            }
            ObjectKind::EndpointSlice => {
                // An endpoint that does not say is ready, as the API defines.
                let is_ready = !is_deleted
                    && items(&value(item.endpoints)).any(|it| it["conditions"]["ready"] != false);
                let service = if is_ready {
                    item.metadata.labels.service
                } else {
                    None
                };
                let service = service.map(|name| ObjectKey::new(key.namespace(), &name));
                self.set_slice(key, service)
            }
            _ if is_deleted => self.resources.remove(&(kind, key)).is_some(),
            _ => {
                let spec = value(item.spec);
                let status = value(item.status);
                let new = Arc::new(Resource::read(
                    kind,
                    &key,
                    item.metadata.generation,
                    &spec,
                    &status,
                ));
                self.resources.insert((kind, key), Arc::clone(&new)) != Some(new)
            }
        };

        if has_changed {
            Update::Content
        } else {
            Update::Nothing
        }
    }

    /// `service`: `None` unless the slice has a ready endpoint.
    fn set_slice(&mut self, slice: ObjectKey, service: Option<ObjectKey>) -> bool {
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

    pub(crate) fn resource(
        &self,
        kind: ObjectKind,
        key: &ObjectKey,
    ) -> Result<Option<&Resource>, Unreadable> {
        self.ensure_readable(kind)?;
        Ok(self.resources.get(&(kind, key.clone())).map(|it| &**it))
    }

    pub(crate) fn has_ready_endpoint(&self, service: &ObjectKey) -> Result<bool, Unreadable> {
        self.ensure_readable(ObjectKind::EndpointSlice)?;
        Ok(self.ready.contains_key(service))
    }

    fn ensure_readable(&self, kind: ObjectKind) -> Result<(), Unreadable> {
        if self.unreadable.contains_key(&kind) {
            Err(Unreadable(kind))
        } else {
            Ok(())
        }
    }

    pub(crate) fn why_unreadable(&self, kind: ObjectKind) -> &str {
        self.unreadable.get(&kind).map_or("", String::as_str)
    }
}
