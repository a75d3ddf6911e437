//! Digests of services, by which a reload recognizes those that it does not change.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use crate::model::ServiceDigest;
use crate::yaml::{Key, Node, Value};

/// By name. Each digest covers the service's entry and everything outside `services`, so no key can
/// be forgotten.
pub(super) fn of_services(tree: &Node) -> HashMap<String, ServiceDigest> {
    let mut context = DefaultHasher::new();
    let others = entries(tree)
        .iter()
        .filter(|(key, _)| key.text != "services");
    others.for_each(|entry| hash_entry(entry, &mut context));
    let services = tree.get("services").map(entries).unwrap_or_default();
    let digests = services.iter().map(|entry| {
        let mut hasher = context.clone();
        hash_entry(entry, &mut hasher);
        (entry.0.text.clone(), ServiceDigest(hasher.finish()))
    });
    digests.collect()
}

fn entries(node: &Node) -> &[(Key, Node)] {
    match &node.value {
        Value::Map(entries) => entries,
        _ => &[],
    }
}

fn hash_entry((key, value): &(Key, Node), hasher: &mut DefaultHasher) {
    key.text.hash(hasher);
    hash(value, hasher);
}

fn hash(node: &Node, hasher: &mut DefaultHasher) {
    std::mem::discriminant(&node.value).hash(hasher);
    match &node.value {
        Value::Null => {}
        Value::Text(text) => text.hash(hasher),
        // Where a text is expected, `1.10` is not `1.1`.
        Value::Bool(value) => (value, node.place.text()).hash(hasher),
        Value::Int(value) => (value, node.place.text()).hash(hasher),
        Value::Float(value) => (value.to_bits(), node.place.text()).hash(hasher),
        Value::List(items) => {
            items.len().hash(hasher);
            items.iter().for_each(|item| hash(item, hasher));
        }
        Value::Map(entries) => {
            entries.len().hash(hasher);
            entries.iter().for_each(|entry| hash_entry(entry, hasher));
        }
    }
}
