//! Decides which files of the operator's directory a host gets.
//!
//! A file counts as needed if a value in the configuration names it. The keys that lead to that
//! value tell which hosts need it. So a new key with a file needs no change here to reach the
//! sites that serve. A witness and a database host get only the files of the keys that are listed
//! here.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::SourceText;
use pointsman_config::yaml::{Node, Value};
use pointsman_config::{CheckKind, Config, literal_secrets};

use crate::manifest::{FileReader, HostPlan, ServerPart};

/// The keys of a database whose files its agents and guards use.
const OF_DATABASE_HOSTS: [&str; 12] = [
    "across",
    "application",
    "ca",
    "cert",
    "inside",
    "key",
    "password",
    "patroni",
    "proof",
    "replication",
    "sentinels",
    "tls",
];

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
    config: &Config,
    mentions: &[Mention],
    has_guard_identity: impl Fn(&ServerPart) -> bool,
) -> BTreeMap<String, FileReader> {
    let mut files = BTreeMap::new();
    for mention in mentions {
        let keys = Vec::from_iter(mention.keys.iter().map(String::as_str));
        let for_daemon = is_for_daemon(host, config, &keys, mention.is_in_workflow);
        let database_reader = if mention.is_in_workflow {
            None
        } else {
            reader_on_database_host(host, &keys, &has_guard_identity)
        };

        let reader = match (for_daemon, database_reader) {
            (true, Some(FileReader::Database)) => FileReader::DaemonAndDatabase,
            (true, _) => FileReader::Daemon,
            (false, Some(reader)) => reader,
            (false, None) => continue,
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

fn is_for_daemon(host: &HostPlan, config: &Config, keys: &[&str], is_in_workflow: bool) -> bool {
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
    !host.is_witness || is_for_witness(config, keys)
}

/// A witness checks, votes and answers guards. It serves no DNS, notifies nobody and runs no workflow.
fn is_for_witness(config: &Config, keys: &[&str]) -> bool {
    match keys {
        [.., "ca" | "client_ca"] => true,
        ["api", "tls", ..] | ["store", "etcd", "tls" | "password", ..] => true,
        ["alertmanagers" | "defaults" | "pools" | "self_check", ..] => true,
        ["services", _, "layers", ..] | ["regions", _, "layers" | "load", ..] => true,
        ["regions", _, "kubernetes", ..] | ["global_services", ..] => reads_kubernetes(config),
        ["clusters", name, "postgres" | "mysql" | "redis", key, ..] => match *key {
            "across" | "inside" | "cert" | "key" | "tls" | "monitor" | "heartbeat" => true,
            "password" => !has_monitor(config, name),
            _ => false,
        },
        // No workflow changes the other systems, so all their logins are those of checks.
        ["clusters", ..] => true,
        _ => false,
    }
}

fn reads_kubernetes(config: &Config) -> bool {
    let mut kinds = config.checks.values().map(|check| &check.kind);
    config.global_services.is_some() || kinds.any(|it| matches!(it, CheckKind::Kubernetes(_)))
}

fn has_monitor(config: &Config, cluster: &str) -> bool {
    let cluster = config.clusters.get(cluster);
    cluster.is_some_and(|it| it.kind.monitor().is_some())
}

/// `None` unless an agent, a guard or the installation of a server needs the file.
fn reader_on_database_host(
    host: &HostPlan,
    keys: &[&str],
    has_guard_identity: impl Fn(&ServerPart) -> bool,
) -> Option<FileReader> {
    let mut servers = host.servers.iter();
    let mut guarded = host.servers.iter().filter(|it| it.guard.is_some());
    let has_cluster = |name: &str| {
        host.servers.iter().any(|it| it.cluster == name)
            || host.sentinels.iter().any(|it| it.cluster == name)
    };

    let is_needed = match keys {
        // `install` creates these users, and no service on the host logs in as them.
        ["clusters", name, _, "monitor" | "heartbeat", ..] if has_cluster(name) => {
            return Some(FileReader::Installer);
        }
        ["clusters", name, _, key, ..] => has_cluster(name) && OF_DATABASE_HOSTS.contains(key),
        ["agents", name, "token", ..] => servers.any(|it| it.agent.as_deref() == Some(name)),
        ["store", "etcd", "tls", "ca"] => guarded.next().is_some(),
        ["store", "etcd", "tls" | "password", ..] => guarded.any(|it| !has_guard_identity(it)),
        _ => false,
    };

    let reader = if host.has_database_services() {
        FileReader::Database
    } else {
        FileReader::Installer
    };
    is_needed.then_some(reader)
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
