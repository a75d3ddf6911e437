//! Texts and URLs in the operations of several agents.

use std::collections::BTreeMap;

use pointsman_base::SecretRef;
use pointsman_config::{HeaderValue, parse_url};
use serde::{Deserialize, Serialize};

use crate::unplannable::Unplannable;

/// A text, written out or kept as a reference to a secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Text {
    /// The text itself.
    Plain(String),
    /// A reference that is resolved whenever the text is needed.
    Secret(SecretRef),
}

impl Text {
    /// Visits the text, unless it is a secret.
    pub(super) fn visit_plain(&mut self, visit: &mut dyn FnMut(&mut String)) {
        if let Self::Plain(text) = self {
            visit(text);
        }
    }
}

impl From<&HeaderValue> for Text {
    fn from(value: &HeaderValue) -> Self {
        match value {
            HeaderValue::Plain(text) => Self::Plain(text.clone()),
            HeaderValue::Secret(secret) => Self::Secret(secret.clone()),
        }
    }
}

/// Converts headers from the configuration into the form that the journal stores.
pub(super) fn planned_headers(headers: &BTreeMap<String, HeaderValue>) -> BTreeMap<String, Text> {
    headers
        .iter()
        .map(|(name, value)| (name.clone(), Text::from(value)))
        .collect()
}

/// A URL without its query, which may contain a secret.
pub(super) fn without_query(url: &str) -> &str {
    url.split('?').next().unwrap_or_default()
}

/// Validates a URL whose placeholders are filled in.
pub(super) fn check_url(url: &str) -> Result<(), Unplannable> {
    parse_url(url)
        .map(drop)
        .map_err(|invalid| Unplannable::new(invalid.message))
}
