//! Finds credentials that are written out in a `spec`. The journal stores each spec and the API
//! shows it, so they would leak.

use pointsman_base::{Diagnostics, SECRET_STARTS, is_secret_key};
use pointsman_config::yaml::{Key, Node, Value};

use crate::file::encode::SECRET_KEYS;

/// Reports each text at or below `node` that looks like a credential. `key` is the nearest key
/// above the node.
pub(super) fn check_no_credentials(key: Option<&Key>, node: &Node, diagnostics: &mut Diagnostics) {
    match &node.value {
        Value::Text(text) if looks_like_credential(key, text) => {
            diagnostics
                .error(
                    &node.place,
                    "this looks like a credential, and specs are kept in the journal",
                )
                .secret()
                .help(
                    "write a reference instead: `{file: …}`, `{env: …}` or `{credential: …}`, in \
                     `headers` or `env`",
                );
        }
        Value::Map(entries) if !is_secret_reference(entries) => {
            for (key, value) in entries {
                check_no_credentials(Some(key), value, diagnostics);
            }
        }
        Value::List(items) => {
            for item in items {
                check_no_credentials(key, item, diagnostics);
            }
        }
        _ => {}
    }
}

/// Whether a mapping such as `{file: …}` only says where a secret is stored.
fn is_secret_reference(entries: &[(Key, Node)]) -> bool {
    matches!(entries, [(key, _)] if SECRET_KEYS.contains(&key.text.as_str()))
}

fn looks_like_credential(key: Option<&Key>, text: &str) -> bool {
    let text = text.trim();

    // `${…}` is filled in at admission, with values that are not secret.
    if text.is_empty() || text.contains("${") {
        return false;
    }

    let has_secret_key = key.is_some_and(|key| is_secret_key(&key.text));

    // A message may begin with the same word as a token, but a token has no spaces after it.
    let is_token = SECRET_STARTS
        .iter()
        .filter_map(|prefix| text.strip_prefix(prefix))
        .any(|rest| rest.len() >= 8 && !rest.contains(char::is_whitespace));

    // For example `--password=…` or `token=…`.
    let is_secret_argument = text
        .split_once('=')
        .is_some_and(|(name, value)| !value.is_empty() && is_secret_key(name));

    let is_pem = text.starts_with("-----BEGIN");
    has_secret_key || is_token || is_secret_argument || is_pem
}
