//! Limits a saved configuration to the access that the files on disk still grant. The edit that
//! made those files invalid may also have revoked a key, and a restart must not bring that key
//! back.
//!
//! Grants are compared as they are written. A misspelt restriction would be missing from the bound
//! configuration, so that the grant would seem unchanged.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_wire::Name;

use super::{Environment, ReadDirectory, include, parse_edited, readable_part, sites};
use crate::model::{ApiProof, Config};
use crate::yaml::{self, Key, Node, Value};

/// The TSIG key of a suspended rule. The rule itself stays, because it also decides how serials are
/// counted and whether stored updates are served.
const NO_KEY: &str = "suspended.invalid";
/// The file of a suspended token. It cannot exist.
const NO_FILE: &str = "/dev/null/suspended-until-the-configuration-is-valid";

/// What can be read of the files on disk, for this site.
#[derive(Debug)]
pub struct CurrentFiles(Node);

impl CurrentFiles {
    /// Reads a configuration file and the directories that it includes, whatever errors they have.
    pub fn read(
        source: &Arc<SourceText>,
        environment: &Environment,
        read_directory: &mut ReadDirectory<'_>,
    ) -> Self {
        let mut tree =
            yaml::parse(&readable_part(source)).unwrap_or_else(|_| Node::nowhere(Value::Null));
        let mut ignored = Diagnostics::default();
        let mut readable = |directory: &Path| {
            Ok(read_directory(directory)?
                .iter()
                .map(readable_part)
                .collect())
        };
        include::merge(&mut tree, environment, &mut readable, &mut ignored);
        sites::choose(&mut tree, environment.site.as_deref(), &mut ignored);
        Self(tree)
    }
}

/// [`parse_with`](super::parse_with) for saved files. [`Config::suspended`] lists what `current`
/// does not confirm.
///
/// # Errors
/// All errors in the saved files.
pub fn parse_confirmed(
    source: &Arc<SourceText>,
    environment: &Environment,
    read_directory: &mut ReadDirectory<'_>,
    CurrentFiles(current): &CurrentFiles,
) -> Result<(Config, Diagnostics), Diagnostics> {
    let mut saved = Node::nowhere(Value::Null);
    let mut tokens = Vec::new();
    let (mut config, warnings) = parse_edited(source, environment, read_directory, |tree| {
        tokens = suspend_tokens(tree, current.clone());
        saved = tree.clone();
    })?;
    suspend_credentials(&mut config, [&saved, current]);
    suspend_keys(&mut config, [&saved, current]);
    suspend_rules(&mut config, [&saved, current]);
    config.suspended.extend(tokens);
    Ok((config, warnings))
}

/// Whether both trees have the same value at a path, or neither has one.
fn agree([saved, current]: [&Node; 2], path: &[&str]) -> bool {
    match (saved.at(path), current.at(path)) {
        (Some(saved), Some(current)) => saved.is_like(current),
        (saved, current) => saved.is_none() && current.is_none(),
    }
}

fn suspend_credentials(Config { api, suspended, .. }: &mut Config, trees: [&Node; 2]) {
    let login = trees[1].at(&["api", "http", "require_login"]);
    api.http_requires_login |= login.is_some_and(|node| node.value == Value::Bool(true));
    api.credentials.retain(|name, credential| {
        let is_confirmed = agree(trees, &["api", "credentials", name])
            && credential
                .roles
                .iter()
                .all(|role| agree(trees, &["api", "roles", role]))
            && (matches!(credential.proof, ApiProof::Token(_))
                || agree(trees, &["api", "client_ca"]));
        suspended.extend((!is_confirmed).then(|| format!("the API credential {name}")));
        is_confirmed
    });
}

fn suspend_keys(config: &mut Config, trees: [&Node; 2]) {
    let written = trees[0].get("keys").into_iter().flat_map(Node::keys);
    let confirmed = written.filter(|key| agree(trees, &["keys", &key.text]));
    let confirmed: Vec<Name> = confirmed
        .filter_map(|key| Name::parse(&key.text).ok())
        .collect();
    config.suspend_keys_except(&confirmed);
}

impl Config {
    /// Removes all other TSIG keys, and the notifications that need them.
    pub fn suspend_keys_except(&mut self, kept: &[Name]) {
        let others = self.keys.extract_if(.., |key| !kept.contains(&key.name));
        self.suspended
            .extend(others.map(|key| format!("the TSIG key {}", key.name)));
        for zone in &mut self.zones {
            let notified = &mut Arc::make_mut(&mut zone.transfer).notify;
            notified.retain(|target| target.key.as_ref().is_none_or(|key| kept.contains(key)));
        }
    }
}

fn suspend_rules(config: &mut Config, trees: [&Node; 2]) {
    let no_key = Name::parse(NO_KEY).expect("the name is valid");
    let [saved, current] = trees.map(zones);
    for zone in &mut config.zones {
        let entries = saved.get(&zone.name).zip(current.get(&zone.name));
        let is_confirmed =
            |key| entries.is_some_and(|(saved, current)| agree([saved, current], &[key, "allow"]));
        if !zone.updates.is_empty() && !is_confirmed("updates") {
            zone.updates
                .iter_mut()
                .for_each(|rule| rule.key = Some(no_key.clone()));
            config.suspended.push(format!("updates of {}", zone.name));
        }

        if !zone.transfer.allow.is_empty() && !is_confirmed("transfer") {
            Arc::make_mut(&mut zone.transfer)
                .allow
                .iter_mut()
                .for_each(|rule| rule.key = Some(no_key.clone()));
            config.suspended.push(format!("transfers of {}", zone.name));
        }
    }
}

fn zones(tree: &Node) -> HashMap<Name, &Node> {
    let entries = match tree.get("zones") {
        Some(Node {
            value: Value::List(entries),
            ..
        }) => entries.as_slice(),
        single => single.map_or(&[][..], std::slice::from_ref),
    };
    entries
        .iter()
        .filter_map(|zone| Some((Name::parse(&sites::text(zone.get("name")?)?).ok()?, zone)))
        .collect()
}

/// Makes the tokens unreadable that `current` lacks, and returns their descriptions.
fn suspend_tokens(saved: &mut Node, mut current: Node) -> Vec<String> {
    let mut confirmed: HashMap<String, Vec<Node>> = HashMap::new();
    each_token(&mut current, "", &mut |owner, token| {
        confirmed
            .entry(owner.to_owned())
            .or_default()
            .push(token.clone());
    });
    let mut suspended = Vec::new();
    each_token(saved, "", &mut |owner, token| {
        if !confirmed
            .get(owner)
            .into_iter()
            .flatten()
            .any(|it| it.is_like(token))
        {
            let file = Key {
                place: token.place.clone(),
                text: "file".to_owned(),
            };
            token.value = Value::Map(vec![(file, Node::nowhere(Value::Text(NO_FILE.to_owned())))]);
            suspended.push(format!("the token of `{}`", owner.trim_start_matches('.')));
        }
    });
    suspended
}

/// Visits the tokens that other programs present to the daemon, each with the path of its owner.
fn each_token(node: &mut Node, path: &str, visit: &mut dyn FnMut(&str, &mut Node)) {
    let named = node
        .get("file")
        .or_else(|| node.get("name"))
        .and_then(sites::text);
    let owner = named.map_or_else(|| path.to_owned(), |name| format!("{path}[{name}]"));
    let is_inbound = match path.split(['.', '[']).nth(1) {
        Some("alertmanagers") => true,
        Some("workflows") => path.ends_with(".webhook"),
        Some("regions" | "services" | "self_check") => path.ends_with(".push"),
        _ => false,
    };
    match &mut node.value {
        Value::List(items) => items
            .iter_mut()
            .for_each(|item| each_token(item, path, visit)),
        Value::Map(entries) => {
            for (key, value) in entries {
                if is_inbound && key.text == "token" && value.get("token").is_none() {
                    visit(&owner, value);
                } else {
                    each_token(value, &format!("{owner}.{}", key.text), visit);
                }
            }
        }
        _ => {}
    }
}
