//! Reads the values that the keys of several agents have: texts, secrets, and names from the
//! configuration.

use std::collections::BTreeMap;
use std::path::Path;

use pointsman_base::{
    ClusterId, Diagnostics, Index, Named, RegionId, SecretRef, ServiceId, nearest,
};
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{Alias, Config, InvalidValue, parse_status};

use super::text::Text;
use crate::template;

const SUCCESS: (u16, u16) = (200, 299);

/// Reads specs, with names resolved in the configuration.
pub(crate) struct Reader<'a> {
    pub config: &'a Config,
    /// Directory of the workflow file, which relative paths of secrets start from.
    pub directory: &'a Path,
    pub diagnostics: &'a mut Diagnostics,
}

impl Reader<'_> {
    pub fn statuses(&mut self, written: Option<&[Node]>) -> Vec<(u16, u16)> {
        let Some(nodes) = written else {
            return vec![SUCCESS];
        };

        let mut ranges = Vec::new();
        for node in nodes {
            match parse_status(node) {
                Ok(range) => ranges.push((range.first, range.last)),
                Err(unfit) => unfit.note(&node.place, self.diagnostics),
            }
        }

        ranges
    }

    // ── texts ──

    pub fn template(&mut self, text: &Placed<String>) {
        if let Some(fault) = template::fault(&text.value) {
            self.diagnostics.error(&text.place, fault).help(format!(
                "one of {}",
                template::PLACEHOLDERS
                    .map(|word| format!("`${{{word}}}`"))
                    .join(", ")
            ));
        }
    }

    pub fn value<T>(
        &mut self,
        text: &Placed<String>,
        parse: fn(&str) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        parse(&text.value)
            .map_err(|unfit| unfit.note(&text.place, self.diagnostics))
            .ok()
    }

    pub fn headers(&mut self, headers: &BTreeMap<String, Node>) -> BTreeMap<String, Text> {
        let mut bound = BTreeMap::new();
        for (name, node) in headers {
            if http::header::HeaderName::from_bytes(name.as_bytes()).is_err() {
                self.diagnostics
                    .error(&node.place, format!("`{name}` cannot name a header"));
            }

            let text = self.text(node);
            if let Some(Text::Plain(value)) = &text
                && http::header::HeaderValue::from_str(value).is_err()
            {
                self.diagnostics.error(
                    &node.place,
                    "a header holds no line breaks or control characters",
                );
            }

            bound.extend(text.map(|text| (name.to_ascii_lowercase(), text)));
        }

        bound
    }

    /// A text, or a reference to a secret.
    pub fn text(&mut self, node: &Node) -> Option<Text> {
        match &node.value {
            Value::Text(text) => {
                self.template(&Placed {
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
        self.named(name, "region", "regions", &config.regions, |alias| {
            alias.region
        })
    }

    pub fn service(&mut self, name: &Placed<String>) -> Option<ServiceId> {
        let config = self.config;
        self.named(name, "service", "services", &config.services, |alias| {
            alias.service
        })
    }

    /// A cluster, and the region if the name is an alias that stands for one.
    pub fn cluster(&mut self, name: &Placed<String>) -> Option<(ClusterId, Option<RegionId>)> {
        let config = self.config;
        let cluster = self.named(name, "cluster", "clusters", &config.clusters, |alias| {
            alias.cluster
        })?;
        let direct = config.clusters.id(&name.value).is_some();
        let alias = if direct {
            None
        } else {
            config.aliases.get(&name.value)
        };
        Some((cluster, alias.and_then(|alias| alias.region)))
    }

    fn named<I: Index, T>(
        &mut self,
        name: &Placed<String>,
        kind: &str,
        section: &str,
        things: &Named<I, T>,
        by_alias: impl Fn(&Alias) -> Option<I>,
    ) -> Option<I> {
        let alias = self.config.aliases.get(&name.value);
        if let Some(id) = things.id(&name.value).or_else(|| by_alias(alias?)) {
            return Some(id);
        }

        if alias.is_some() {
            self.diagnostics
                .error(
                    &name.place,
                    format!("alias `{}` stands for no {kind}", name.value),
                )
                .help(format!(
                    "give it a `{kind}` under `aliases:` in the configuration"
                ));
            return None;
        }

        let aliases = self
            .config
            .aliases
            .iter()
            .filter(|(_, alias)| by_alias(alias).is_some());
        let known = things.names().chain(aliases.map(|(name, _)| name.as_str()));
        let help = match nearest(&name.value, known) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!(
                "declare it under `{section}:`, or as one of `aliases:`, in the configuration"
            ),
        };
        self.diagnostics
            .error(&name.place, format!("there is no {kind} `{}`", name.value))
            .help(help);
        None
    }
}
