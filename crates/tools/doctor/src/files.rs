//! Which files the service needs, and what to do if it cannot use them.

use std::path::{Path, PathBuf};

use pointsman_config::yaml::{self, Node, Value};
use pointsman_decide::Setup;
use pointsman_workflow::quoted;

use crate::Urgency::{Error, Warning};
use crate::{Diagnosis, Kind};

/// What is wrong with a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Defect {
    /// It cannot be found, for this reason.
    Missing(String),
    /// The user cannot enter this directory.
    Closed,
    /// The user cannot read it.
    Unreadable,
    /// The user cannot write it.
    Unwritable,
    /// It is a secret that every user can read.
    Exposed,
}

/// Describes a defect. `user` and `group` are the service's.
pub fn finding(path: &Path, defect: &Defect, user: &str, group: &str) -> Diagnosis {
    let path = path.to_string_lossy();
    let argument = quoted(&path);
    let group = quoted(group);
    let denied = |verb, fix: String| {
        Diagnosis::new(
            Error,
            Kind::FileDenied,
            format!("the user {user} cannot {verb} {path}"),
            fix,
        )
    };

    match defect {
        Defect::Missing(why) => Diagnosis::new(
            Error,
            Kind::FileMissing,
            format!("the service cannot find {path}: {why}"),
            "create it, or correct the path; the systemd unit hides /home, /root and /tmp",
        ),
        Defect::Closed => denied(
            "enter",
            format!(
                "move the files to /etc/pointsman, or: chgrp {group} {argument} && chmod g+x \
                 {argument}"
            ),
        ),
        Defect::Unreadable => denied(
            "read",
            format!("chgrp {group} {argument} && chmod g+r {argument}"),
        ),
        Defect::Unwritable => denied(
            "write",
            format!(
                "chown -R {} {argument} && chmod u+rwX {argument}",
                quoted(user)
            ),
        ),
        Defect::Exposed => Diagnosis::new(
            Warning,
            Kind::SecretExposed,
            format!("the secret {path} is readable by every user"),
            format!("chgrp {group} {argument} && chmod 640 {argument}"),
        ),
    }
}

/// The values of all keys that can name a PEM file. A region may be called `ca` too, so a missing
/// file means nothing.
pub fn possible_pem_files(setup: &Setup) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for source in setup.sources.texts.values() {
        if let (Ok(tree), Some(directory)) =
            (yaml::parse(source), Path::new(source.name()).parent())
        {
            collect(&tree, directory, &mut found);
        }
    }

    found
}

fn collect(node: &Node, directory: &Path, found: &mut Vec<PathBuf>) {
    match &node.value {
        Value::List(items) => items
            .iter()
            .for_each(|item| collect(item, directory, found)),
        Value::Map(entries) => {
            for (key, inner) in entries {
                match (key.text.as_str(), &inner.value) {
                    ("ca" | "client_ca" | "cert" | "certificate" | "key", Value::Text(path)) => {
                        found.push(directory.join(path));
                    }
                    _ => collect(inner, directory, found),
                }
            }
        }
        _ => {}
    }
}
