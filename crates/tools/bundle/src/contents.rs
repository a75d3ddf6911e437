//! Decides which files of the operator's directory a host gets.
//!
//! A file counts as needed if a value in the configuration names it. The keys that lead to that
//! value tell which hosts need it. So a new key with a file needs no change here to reach the
//! sites, and reaches no database host unless it is part of the host's own database.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::SourceText;
use pointsman_config::literal_secrets;
use pointsman_config::yaml::{Node, Value};

use crate::manifest::{FileReader, HostPlan, ServerPart};

/// A value that may be the name of a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mention {
    /// The keys that lead to it.
    pub keys: Vec<String>,
    /// The value, or a word of it.
    pub file: String,
    /// It is in a workflow file.
    pub is_in_workflow: bool,
}

/// All texts in a file, and the words of connection strings and command lines.
pub fn mentions(tree: &Node, is_in_workflow: bool) -> Vec<Mention> {
    let mut found = Vec::new();
    let mut open = vec![(Vec::new(), tree)];
    while let Some((keys, node)) = open.pop() {
        match &node.value {
            Value::Text(text) => {
                let words = text.split([' ', '=']).filter(|word| word != text);
                found.extend(words.chain([text.as_str()]).map(|file| Mention {
                    keys: keys.clone(),
                    file: file.to_owned(),
                    is_in_workflow,
                }));
            }
            Value::List(items) => open.extend(items.iter().map(|item| (keys.clone(), item))),
            Value::Map(entries) => {
                for (key, inner) in entries {
                    open.push(([&keys[..], std::slice::from_ref(&key.text)].concat(), inner));
                }
            }
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => {}
        }
    }
    found
}

/// The files that a host needs, each with its reader if it is a secret.
///
/// `has_guard_identity`: whether a server's guard has a certificate of its own for etcd. Otherwise
/// it needs the login of the sites.
pub fn files_of_host(
    host: &HostPlan,
    mentions: &[Mention],
    has_guard_identity: impl Fn(&ServerPart) -> bool,
) -> BTreeMap<String, FileReader> {
    let mut files = BTreeMap::new();
    for mention in mentions {
        let keys = Vec::from_iter(mention.keys.iter().map(String::as_str));
        let for_daemon = is_for_daemon(host, &keys, mention.is_in_workflow);
        let for_database =
            !mention.is_in_workflow && is_for_database(host, &keys, &has_guard_identity);

        let reader = match (for_daemon, for_database) {
            (true, true) if host.has_database_services() => FileReader::DaemonAndDatabase,
            (true, _) => FileReader::Daemon,
            (false, true) if host.has_database_services() => FileReader::Database,
            (false, true) => FileReader::Installer,
            (false, false) => continue,
        };
        let known = files.entry(mention.file.clone()).or_insert(reader);
        *known = match (*known, reader) {
            (FileReader::Installer, other) | (other, FileReader::Installer) => other,
            (one, other) if one == other => one,
            _ => FileReader::DaemonAndDatabase,
        };
    }
    files
}

fn is_for_daemon(host: &HostPlan, keys: &[&str], is_in_workflow: bool) -> bool {
    let Some(site) = &host.site else {
        return false;
    };
    if is_in_workflow {
        return !host.is_witness;
    }

    let keys = match keys {
        ["sites", other, ..] if other != site => return false,
        ["sites", _, own @ ..] => own,
        _ => keys,
    };

    // A witness checks and votes. It notifies nobody, changes no database, and signs no zone.
    let is_for_acting = matches!(
        keys,
        ["agents" | "channels", ..]
            | ["store", "etcd", "secret", ..]
            | [
                "clusters",
                _,
                _,
                "replication" | "proof" | "application",
                ..
            ]
            | ["clusters", .., "auth_pass", _]
    );
    !(host.is_witness && is_for_acting)
}

fn is_for_database(
    host: &HostPlan,
    keys: &[&str],
    has_guard_identity: impl Fn(&ServerPart) -> bool,
) -> bool {
    let mut servers = host.servers.iter();
    let mut guarded = host.servers.iter().filter(|it| it.guard.is_some());
    match keys {
        ["clusters", name, ..] => {
            servers.any(|it| it.cluster == *name)
                || host.sentinels.iter().any(|it| it.cluster == *name)
        }
        ["agents", name, "token", ..] => servers.any(|it| it.agent.as_deref() == Some(name)),
        ["store", "etcd", "tls", "ca"] => guarded.next().is_some(),
        ["store", "etcd", "tls" | "password", ..] => guarded.any(|it| !has_guard_identity(it)),
        _ => false,
    }
}

/// A configuration file with placeholders instead of the secrets that are written in it, such as
/// the URL of a webhook. Agents and guards use none of those.
pub fn without_secrets(source: &Arc<SourceText>) -> String {
    let whole = source.text();
    let mut text = String::new();
    let mut copied = 0;
    for secret in literal_secrets(source) {
        text += &whole[copied..secret.range.start];
        copied = secret.range.end;

        let is_url = whole[secret.range].contains("://");
        text += if is_url {
            "https://secret.invalid/"
        } else {
            "secret"
        };
    }
    text + &whole[copied..]
}
