//! Prints the commands that install the bundles.

use std::path::Path;

use pointsman_scaffold::{BUNDLES, Blueprint, BundleTarget, CA};
use pointsman_workflow::quoted;
use serde_json::{Value, json};

use super::WrittenBundles;
use super::transition::STEPS;

const MARK_INSTALLED: &str = "pointsman bundle --mark-installed";

/// The commands in their order; empty if all hosts are up to date.
fn commands(written: &WrittenBundles, is_for_all: bool) -> Vec<String> {
    let mut commands = Vec::new();
    if written.changes_cas {
        // A step must be complete on all hosts before the next begins.
        let directories = STEPS.map(|it| format!("{BUNDLES}/{it}"));
        for directory in directories.iter().map(String::as_str).chain([BUNDLES]) {
            commands.extend(written.targets.iter().map(|target| {
                format!(
                    "ssh {} sudo pointsman install --yes --wait - < {directory}/{}.tar",
                    quoted(&target.address),
                    target.name
                )
            }));
        }
    } else {
        let targets = written.targets.iter();
        let needed = targets.filter(|it| is_for_all || written.outdated.contains(&it.name));
        commands.extend(needed.map(BundleTarget::command));
    }

    if !commands.is_empty() {
        commands.push(MARK_INSTALLED.to_owned());
    }
    commands
}

pub(super) fn as_json(written: &WrittenBundles, is_for_all: bool) -> Value {
    let bundles = written.targets.iter().map(|it| {
        json!({
            "name": it.name,
            "host": it.address,
            "command": it.command(),
            "changed": written.outdated.contains(&it.name),
        })
    });
    json!({
        "bundles": Vec::from_iter(bundles),
        "commands": commands(written, is_for_all),
        "certificates_expire": written.certificates_end,
        "new_console_ca": written.has_new_console_ca.then_some(Blueprint::CONSOLE_CA),
    })
}

pub(super) fn as_text(written: &WrittenBundles, is_for_all: bool, directory: &Path) -> String {
    let commands = commands(written, is_for_all);
    let mut text = if commands.is_empty() {
        "Wrote the bundles. No host needs a new one; --all prints the commands anyway.\n".to_owned()
    } else {
        format!(
            "Wrote the bundles. Paste these commands in {}. They stop at the first failure.\n\n    \
             {}\n",
            directory.display(),
            commands.join(" &&\n    ")
        )
    };

    if written.changes_cas {
        text += "\nThe hosts change to new CAs in three rounds. After a failure, paste all commands \
                 again.\n";
    }
    if let Some(ends) = written.certificates_end {
        let date = ends.strftime("%Y-%m-%d");
        text += &format!("\nThe certificates are valid until {date}.\n");
    }
    if written.has_new_console_ca {
        text += &format!(
            "\nThen import {} into your browser. It is valid only for the present addresses of the \
             sites.\nIf the browser has {CA}, remove that, because it is valid for any website.\n",
            Blueprint::CONSOLE_CA
        );
    }
    text
}
