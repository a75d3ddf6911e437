//! Tells a removal that an operator intends from an outdated copy of the directory.
//!
//! The directory has a file with one line for each time that its services, databases or workflows
//! have changed. A copy that lacks the line of the installed bundle has never seen that bundle's
//! configuration.

use std::collections::BTreeSet;

use pointsman_base::Timestamp;
use pointsman_config::Config;
use serde::{Deserialize, Serialize};

use crate::checksum::sha256;

const CHECKSUM_DIGITS: usize = 12;

/// The state of the directory from which a bundle was written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Revision {
    /// The time at which it was first seen, and the checksum of `parts`.
    name: String,
    /// The revisions from which it descends.
    ancestors: Vec<String>,
    /// Each is a phrase such as "the service shop".
    parts: BTreeSet<String>,
}

impl Revision {
    /// `history`: the text of the directory's file, which [`Self::history`] has written.
    pub fn of(config: &Config, history: &str, now: Timestamp) -> Self {
        Self::with_parts(parts_of(config), history, now)
    }

    fn with_parts(parts: BTreeSet<String>, history: &str, now: Timestamp) -> Self {
        let listed = String::from_iter(parts.iter().map(|it| format!("{it}\n")));
        let checksum = &sha256(listed.as_bytes())[..CHECKSUM_DIGITS];

        // The markers of a conflict in Git are no revisions, and the lines of both sides count.
        let is_revision = |line: &&str| {
            line.split_once(' ')
                .is_some_and(|(time, _)| time.parse::<Timestamp>().is_ok())
        };
        let lines = history.lines().map(str::trim).filter(is_revision);
        let mut ancestors = Vec::from_iter(lines.map(str::to_owned));

        let unchanged = ancestors.pop_if(|last| last.ends_with(checksum));
        Self {
            name: unchanged.unwrap_or_else(|| format!("{now:.0} {checksum}")),
            ancestors,
            parts,
        }
    }

    /// The new text of the directory's file.
    pub fn history(&self) -> String {
        let lines = self.ancestors.iter().chain([&self.name]);
        format!(
            "# `pointsman bundle` adds a line when services, databases or workflows come or go.\n\
             # Share this file with the configuration. In a merge, keep the lines of both sides.\n{}",
            String::from_iter(lines.map(|it| format!("{it}\n")))
        )
    }

    /// What this revision would remove from the installed one, unless it descends from that.
    pub fn unintended_removals<'a>(&'a self, installed: &'a Self) -> Vec<&'a str> {
        if self.ancestors.contains(&installed.name) {
            return Vec::new();
        }
        installed
            .parts
            .difference(&self.parts)
            .map(String::as_str)
            .collect()
    }
}

fn parts_of(config: &Config) -> BTreeSet<String> {
    let mut parts = BTreeSet::new();
    for id in config.services.ids() {
        parts.insert(format!("the service {}", config.services.name(id)));
    }
    for (id, cluster) in config.clusters.iter() {
        if cluster.kind.database().is_some() {
            parts.insert(format!("the database {}", config.clusters.name(id)));
        }
    }
    for workflow in &config.workflows {
        let file = workflow
            .file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        parts.insert(format!(
            "the workflow {}",
            workflow.name.as_deref().unwrap_or(&file)
        ));
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(parts: &[&str], history: &str, second: i64) -> Revision {
        let parts = parts.iter().map(|it| (*it).to_owned()).collect();
        Revision::with_parts(parts, history, Timestamp::from_second(second).unwrap())
    }

    #[test]
    fn only_a_copy_that_has_seen_a_part_may_remove_it() {
        let first = revision(&["shop"], "", 1);
        let added = revision(&["shop", "blog"], &first.history(), 2);
        let removed = revision(&["shop"], &added.history(), 3);
        assert!(added.unintended_removals(&first).is_empty());
        assert!(removed.unintended_removals(&added).is_empty());

        let outdated = revision(&["shop"], &first.history(), 4);
        assert_eq!(outdated, first);
        assert_eq!(outdated.unintended_removals(&added), ["blog"]);
        assert!(outdated.unintended_removals(&removed).is_empty());

        let added_again = revision(&["shop", "blog"], &removed.history(), 5);
        assert_eq!(removed.unintended_removals(&added_again), ["blog"]);
    }

    #[test]
    fn a_merge_descends_from_both_sides() {
        let first = revision(&["shop"], "", 1);
        let ours = revision(&["shop", "blog"], &first.history(), 2);
        let theirs = revision(&["shop", "crm"], &first.history(), 3);
        assert_eq!(ours.unintended_removals(&theirs), ["crm"]);

        let conflict = format!(
            "{}<<<<<<< HEAD\r\n{}\r\n=======\r\n{}\r\n>>>>>>> main\r\n",
            first.history(),
            ours.name,
            theirs.name
        );
        let merged = revision(&["shop"], &conflict, 4);
        assert!(merged.unintended_removals(&ours).is_empty());
        assert!(merged.unintended_removals(&theirs).is_empty());
        assert!(!merged.history().contains("HEAD"));
    }
}
