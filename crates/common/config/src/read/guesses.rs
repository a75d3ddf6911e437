//! Hints for unsupported forms that users are likely to try, often because another server has them.

use crate::yaml::Value;

/// What to write instead, if a value that does not fit at these keys is a known guess.
pub(super) fn help(keys: &[&str], found: &Value) -> Option<&'static str> {
    Some(match (keys, found) {
        (["services", _, "fallback"], _) => {
            "for an address of last resort, put a region without checks last in the policy; see \
             also `all_down`"
        }
        (["zones", "views", _], Value::Map(_)) => {
            "write `LABEL: FILE`; the clients of a label are listed in a file under `geo.networks`"
        }
        (["geo", "networks"], Value::Map(_)) => {
            "name files, as in `networks: [networks.txt]`, with lines such as `10.0.0.0/8 inside`"
        }
        (["keys"], Value::List(_)) => {
            "write `keys: {NAME: {algorithm: hmac-sha256, secret: {file: PATH}}}`"
        }
        (["zones", "dnssec"], Value::Bool(_)) => {
            "write `dnssec: {}` to sign the zone, or leave the key out"
        }
        (["zones", name], _) if name.contains('.') => {
            "`zones` is a list: write `- {name: example.com, file: example.com.zone}`"
        }
        _ => return None,
    })
}

/// Whether the value is a text in place of a mapping that holds a secret. It is then most likely
/// that secret.
pub(super) fn is_secret(keys: &[&str], found: &Value) -> bool {
    matches!(
        (keys, found),
        (["keys", _] | ["workflows", "webhook"], Value::Text(_))
    )
}
