//! Reads the values that the keys of several agents have: texts, secrets, and names from the
//! configuration.

use std::collections::BTreeMap;
use std::path::Path;

use pointsman_base::{
    ClusterId, Diagnostics, Index, Named, RegionId, SecretRef, ServiceId, SourceSpan, nearest,
};
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{Alias, Config, InvalidValue, parse_status};

use super::text::Text;
use crate::template;

/// The first and the last HTTP status code that count as success by default.
const SUCCESS: (u16, u16) = (200, 299);

/// The cluster that a stage names.
pub(crate) struct NamedCluster {
    pub id: ClusterId,
    /// The region that the name also stands for, if the name is an alias.
    pub alias_region: Option<RegionId>,
}

/// Reads specs, with names resolved in the configuration.
pub(crate) struct Reader<'a> {
    pub config: &'a Config,
    /// Directory of the workflow file, which relative paths of secrets start from.
    pub directory: &'a Path,
    pub diagnostics: &'a mut Diagnostics,
}

impl Reader<'_> {
    /// Reads HTTP status codes as inclusive ranges. The default is all 2xx codes.
    pub fn statuses(&mut self, written: Option<&[Node]>) -> Vec<(u16, u16)> {
        let Some(nodes) = written else {
            return vec![SUCCESS];
        };

        let mut ranges = Vec::new();
        for node in nodes {
            match parse_status(node) {
                Ok(range) => ranges.push((range.first, range.last)),
                Err(invalid) => invalid.note(&node.place, self.diagnostics),
            }
        }

        ranges
    }

    // ── texts ──

    /// Reports a `${…}` that is unclosed or unknown.
    pub fn check_template(&mut self, text: &Placed<String>) {
        let Some(error) = template::find_error(&text.value) else {
            return;
        };

        let known = template::PLACEHOLDERS.map(|name| format!("`${{{name}}}`"));
        self.diagnostics
            .error(&text.place, error)
            .help(format!("one of {}", known.join(", ")));
    }

    /// Parses a text, and reports an error at its place in the file.
    pub fn parse_value<T>(
        &mut self,
        text: &Placed<String>,
        parse: fn(&str) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        parse(&text.value)
            .map_err(|invalid| invalid.note(&text.place, self.diagnostics))
            .ok()
    }

    /// Validates HTTP headers, and converts their names to lower case.
    pub fn headers(&mut self, written: &BTreeMap<String, Node>) -> BTreeMap<String, Text> {
        let mut headers = BTreeMap::new();
        for (name, node) in written {
            if http::header::HeaderName::from_bytes(name.as_bytes()).is_err() {
                self.diagnostics
                    .error(&node.place, format!("`{name}` cannot name a header"));
            }

            let Some(text) = self.text(node) else {
                continue;
            };
            if let Text::Plain(value) = &text
                && http::header::HeaderValue::from_bytes(value.as_bytes()).is_err()
            {
                self.diagnostics.error(
                    &node.place,
                    "a header holds no line breaks or control characters",
                );
            }

            headers.insert(name.to_ascii_lowercase(), text);
        }

        headers
    }

    /// A text, or a reference to a secret.
    pub fn text(&mut self, node: &Node) -> Option<Text> {
        match &node.value {
            Value::Text(text) => {
                self.check_template(&Placed {
                    value: text.clone(),
                    place: node.place.clone(),
                });
                Some(Text::Plain(text.clone()))
            }
            Value::Int(_) | Value::Float(_) | Value::Bool(_) => {
                Some(Text::Plain(node.place.text().to_owned()))
            }
            _ => {
                let secret = read(node, self.diagnostics)?;
                Some(Text::Secret(self.secret(secret)))
            }
        }
    }

    /// A reference to a secret, with its path resolved relative to the workflow file.
    pub fn secret(&self, secret: SecretRef) -> SecretRef {
        match secret {
            SecretRef::File(path) => SecretRef::File(self.directory.join(path)),
            other => other,
        }
    }

    // ── names ──

    pub fn region(&mut self, name: &Placed<String>) -> Option<RegionId> {
        let config = self.config;
        self.resolve(name, "region", "regions", &config.regions, |alias| {
            alias.region
        })
    }

    pub fn service(&mut self, name: &Placed<String>) -> Option<ServiceId> {
        let config = self.config;
        self.resolve(name, "service", "services", &config.services, |alias| {
            alias.service
        })
    }

    pub fn cluster(&mut self, name: &Placed<String>) -> Option<NamedCluster> {
        let config = self.config;
        let id = self.resolve(name, "cluster", "clusters", &config.clusters, |alias| {
            alias.cluster
        })?;

        // A cluster's own name takes precedence over an alias.
        let alias_region = if config.clusters.id(&name.value).is_some() {
            None
        } else {
            config
                .aliases
                .get(&name.value)
                .and_then(|alias| alias.region)
        };
        Some(NamedCluster { id, alias_region })
    }

    /// Reports a stage whose `cluster` is an alias for another region than its `region` names.
    pub fn report_region_mismatch(
        &mut self,
        place: &SourceSpan,
        by_alias: RegionId,
        named: RegionId,
    ) {
        let by_alias = self.config.regions.name(by_alias);
        let named = self.config.regions.name(named);
        self.diagnostics.error(
            place,
            format!("`cluster` stands for region `{by_alias}`, and `region` says `{named}`"),
        );
    }

    /// Looks up a name among the `declared` items of one `section` of the configuration, and then
    /// among the aliases. `by_alias` selects the item of this `kind` from an alias.
    fn resolve<I: Index, T>(
        &mut self,
        name: &Placed<String>,
        kind: &str,
        section: &str,
        declared: &Named<I, T>,
        by_alias: impl Fn(&Alias) -> Option<I>,
    ) -> Option<I> {
        if let Some(id) = declared.id(&name.value) {
            return Some(id);
        }

        let aliases = &self.config.aliases;
        if let Some(alias) = aliases.get(&name.value) {
            let id = by_alias(alias);
            if id.is_none() {
                self.diagnostics
                    .error(
                        &name.place,
                        format!("alias `{}` stands for no {kind}", name.value),
                    )
                    .help(format!(
                        "give it a `{kind}` under `aliases:` in the configuration"
                    ));
            }
            return id;
        }

        let alias_names = aliases
            .iter()
            .filter(|(_, alias)| by_alias(alias).is_some())
            .map(|(alias_name, _)| alias_name.as_str());
        let help =
            did_you_mean(&name.value, declared.names().chain(alias_names)).unwrap_or_else(|| {
                format!(
                    "declare it under `{section}:`, or as one of `aliases:`, in the configuration"
                )
            });
        self.diagnostics
            .error(&name.place, format!("there is no {kind} `{}`", name.value))
            .help(help);
        None
    }
}

/// A hint with the known name that is most similar to a misspelt one, if any is similar enough.
pub(crate) fn did_you_mean<'a>(
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<String> {
    nearest(name, known).map(|near| format!("did you mean `{near}`?"))
}
