//! Short forms: one value in place of a mapping or a list, where it can only mean one thing.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::yaml::{Key, Node, Value};

/// The mapping that a single value stands for, if there is one. `shape` names the type that is
/// expected.
pub(super) fn mapping(shape: &str, node: &Node) -> Option<Vec<(Key, Node)>> {
    let entry = |key: &str, node: Node| {
        (
            Key {
                place: node.place.clone(),
                text: key.to_owned(),
            },
            node,
        )
    };

    let keys: &[&str] = match (shape, &node.value) {
        ("Records", _) => {
            return addresses(node).map(|all| {
                all.into_iter()
                    .map(|(key, node)| entry(key, node))
                    .collect()
            });
        }
        (_, Value::List(_) | Value::Map(_) | Value::Null) => return None,
        ("Ttl", _) => &["min", "max"],
        ("AutoFailback", _) => &["after"],
        ("HttpCheck" | "GrpcCheck" | "Webhook" | "ChannelWebhook", _) => &["url"],
        ("TcpCheck" | "TlsCheck", _) => &["address"],
        ("IcmpCheck", _) => &["host"],
        _ => return None,
    };

    Some(keys.iter().map(|key| entry(key, node.clone())).collect())
}

/// Sorts the addresses that a region gives for a service into `a` and `aaaa`. `None` if a value is
/// not an address.
fn addresses(node: &Node) -> Option<Vec<(&'static str, Node)>> {
    let items = match &node.value {
        Value::List(items) => items.as_slice(),
        Value::Text(_) => std::slice::from_ref(node),
        _ => return None,
    };
    let mut a = Vec::new();
    let mut aaaa = Vec::new();
    for item in items {
        let Value::Text(text) = &item.value else {
            return None;
        };
        if text.parse::<Ipv4Addr>().is_ok() {
            a.push(item.clone());
        } else if text.parse::<Ipv6Addr>().is_ok() {
            aaaa.push(item.clone());
        } else {
            return None;
        }
    }

    let list = |items| Node {
        place: node.place.clone(),
        value: Value::List(items),
    };
    let given = [("a", a), ("aaaa", aaaa)]
        .into_iter()
        .filter(|(_, items)| !items.is_empty());
    Some(given.map(|(key, items)| (key, list(items))).collect())
}

/// Whether a value may stand for a list of that value alone. A text with blanks may not: it could
/// be meant as several.
pub(super) fn is_list_of_one(value: &Value) -> bool {
    match value {
        Value::Text(text) => !text.is_empty() && !text.contains(char::is_whitespace),
        Value::Int(_) | Value::Float(_) | Value::Map(_) => true,
        Value::Bool(_) | Value::List(_) | Value::Null => false,
    }
}

/// Says what serde expected in the terms of the configuration file.
pub(super) fn plain(expected: &str) -> &str {
    match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" | "u64" | "usize" | "i8" | "i16" | "i32" | "i64" => "a whole number",
        "f32" | "f64" => "a number",
        "a boolean" => "`true` or `false`",
        "a string" | "string" | "path string" | "a borrowed string" => "a text",
        "a sequence" => "a list",
        "a map" => "a mapping",
        "unit" | "unit variant" => "nothing",
        other if other.starts_with("struct ") || other.starts_with("tuple ") => "a mapping",
        other if other.starts_with("enum ") || other.contains("identifier") => "a word",
        other => other,
    }
}
