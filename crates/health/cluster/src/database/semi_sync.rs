//! Semi-synchronous replication of MySQL and MariaDB. Its settings belong to the writer's role, and
//! are not replicated.

use serde::{Deserialize, Serialize};

use crate::facts::{SemiSync, accepts_writes};
use crate::{Facts, Round};

/// The settings of the source side, in the order in which they are applied.
const SOURCE_SETTINGS: [&str; 5] = [
    "source_timeout",
    "source_wait_point",
    "source_wait_for_replica_count",
    "source_wait_no_replica",
    "source_enabled",
];

impl FromIterator<(String, String)> for SemiSync {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(variables: T) -> Self {
        let lowercase = variables
            .into_iter()
            .map(|(name, value)| (name.to_ascii_lowercase(), value));
        Self(lowercase.collect())
    }
}

/// A variable as one server reports it.
struct Variable<'a> {
    /// The full name, which may use the older terms `master` and `slave`.
    name: &'a str,
    value: &'a str,
}

impl SemiSync {
    /// Finds a variable by its modern name without the prefix, such as `source_enabled`.
    ///
    /// The value becomes part of SQL statements, so it is ignored unless it is a plain word.
    fn get(&self, setting: &str) -> Option<Variable<'_>> {
        for (name, value) in &self.0 {
            let modern_name = name.replace("master", "source").replace("slave", "replica");
            if modern_name.strip_prefix("rpl_semi_sync_") == Some(setting) && is_plain_word(value) {
                return Some(Variable { name, value });
            }
        }

        None
    }

    fn is_on(&self, setting: &str) -> bool {
        self.get(setting)
            .is_some_and(|variable| variable.value == "ON")
    }

    fn number(&self, setting: &str) -> Option<u64> {
        self.get(setting)?.value.parse().ok()
    }

    /// The statement that changes a setting; `None` if the server lacks the setting or already has
    /// this value.
    fn statement_to_set(&self, setting: &str, wanted: &str) -> Option<String> {
        let Variable { name, value } = self.get(setting)?;
        (value != wanted).then(|| format!("SET GLOBAL {name} = {wanted}"))
    }

    /// Whether the server's commits are meant to wait for replicas.
    pub fn is_enabled(&self) -> bool {
        self.is_on("source_enabled")
    }

    /// Whether the server has the plug-ins of both sides.
    pub fn has_both_sides(&self) -> bool {
        self.get("source_enabled").is_some() && self.get("replica_enabled").is_some()
    }

    /// Whether as many replicas are connected as the commits of `writer` wait for.
    pub fn has_replicas_for(&self, writer: &Self) -> bool {
        let needed = writer.number("source_wait_for_replica_count").unwrap_or(1);
        self.number("source_clients")
            .is_some_and(|connected| connected >= needed)
    }

    /// Whether more replicas are connected than the commits of `writer` wait for.
    pub fn has_spare_replica_for(&self, writer: &Self) -> bool {
        let needed = writer.number("source_wait_for_replica_count").unwrap_or(1);
        self.number("source_clients")
            .is_some_and(|connected| connected > needed)
    }

    /// Whether the server confirms the commits of its source.
    pub fn confirms_commits(&self) -> bool {
        self.is_on("replica_enabled")
    }

    /// Whether the server's commits are on a replica when they are acknowledged.
    pub fn is_active(&self) -> bool {
        self.is_enabled() && self.is_on("source_status")
    }

    /// The number of confirmed commits; `None` unless a commit waits for a replica right now.
    pub fn awaited_beyond(&self) -> Option<u64> {
        if self.number("source_wait_sessions")? == 0 {
            return None;
        }
        self.number("source_yes_tx")
    }

    /// The statement that lets the server commit without replicas; `None` if it does already.
    pub fn statement_to_disable(&self) -> Option<String> {
        self.statement_to_set("source_enabled", "OFF")
    }

    /// The statements that give this server the settings of `writer`.
    pub fn as_writer(&self, writer: &Self) -> Vec<String> {
        SOURCE_SETTINGS
            .iter()
            .filter_map(|setting| self.statement_to_set(setting, writer.get(setting)?.value))
            .collect()
    }

    /// The statements that make a former writer confirm commits. With the source side on, its
    /// applier would wait for replicas of its own.
    pub fn as_replica(&self) -> Vec<String> {
        let mut statements = Vec::new();
        statements.extend(self.statement_to_disable());
        statements.extend(self.statement_to_set("replica_enabled", "ON"));
        statements
    }

    /// A copy with only the settings that a new writer takes over.
    fn source_settings(&self) -> Self {
        SOURCE_SETTINGS
            .iter()
            .filter_map(|setting| self.get(setting))
            .map(|variable| (variable.name.to_owned(), variable.value.to_owned()))
            .collect()
    }
}

fn is_plain_word(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// The semi-synchronous replication that a database's writer is meant to have.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Durability {
    wanted: Option<SemiSync>,
    /// The name and the timeline of the writer that had the `wanted` settings, for as long as that
    /// server keeps accepting writes.
    holder: Option<(String, u32)>,
}

impl Durability {
    /// The settings of the last writer with semi-synchronous replication, unless an operator has
    /// switched it off on that writer.
    pub fn wanted(&self) -> Option<&SemiSync> {
        self.wanted.as_ref()
    }

    /// Records the settings of the writer in a round of probes.
    ///
    /// Semi-synchronous replication stops being wanted only if it is switched off on a running
    /// writer. A setting that a writer loses in a restart, or that a new writer lacks, is not an
    /// operator's choice.
    pub fn record_round(&mut self, round: &Round) {
        let writers = || {
            round
                .answers(Facts::as_database)
                .map(|server| server.facts)
                .filter(|facts| accepts_writes(facts))
        };

        if let Some((name, _)) = &self.holder
            && !writers().any(|writer| writer.name == *name)
        {
            self.holder = None;
        }

        let mut writers = writers();
        let (Some(writer), None) = (writers.next(), writers.next()) else {
            return;
        };
        let Some(semi_sync) = &writer.semi_sync else {
            return;
        };

        let holder = Some((writer.name.clone(), writer.timeline));
        if semi_sync.is_enabled() {
            self.wanted = Some(semi_sync.source_settings());
            self.holder = holder;
        } else if self.holder == holder {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::GroupId;

    use super::*;
    use crate::{DatabaseFacts, NodeView};

    fn variables(text: &str) -> SemiSync {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(name, value)| (format!("Rpl_semi_sync_{name}"), value.to_owned()))
            .collect()
    }

    #[test]
    fn settings_are_carried_over_under_the_names_of_the_new_writer() {
        let old = variables("master_enabled=ON master_timeout=500 master_wait_point=x;DROP");
        let new = variables("source_enabled=OFF source_timeout=10000 source_wait_point=AFTER_SYNC");
        assert_eq!(
            new.as_writer(&old),
            [
                "SET GLOBAL rpl_semi_sync_source_timeout = 500",
                "SET GLOBAL rpl_semi_sync_source_enabled = ON"
            ]
        );
    }

    #[test]
    fn only_a_change_at_the_running_writer_switches_it_off() {
        let is_wanted = |rounds: &[(&str, bool, &str)]| {
            let mut durability = Durability::default();
            for (name, fenced, enabled) in [("a", false, "ON")].iter().chain(rounds) {
                let semi_sync = Some(variables(&format!("source_enabled={enabled}")));
                let facts = DatabaseFacts {
                    name: (*name).to_owned(),
                    fenced: *fenced,
                    semi_sync,
                    ..Default::default()
                };
                durability.record_round(&Round::of(
                    GroupId(0),
                    vec![NodeView::Answered(Facts::Database(facts))],
                ));
            }

            durability.wanted().is_some()
        };

        assert!(!is_wanted(&[("a", false, "OFF")]));
        assert!(is_wanted(&[("b", false, "OFF"), ("b", false, "OFF")]));
        assert!(is_wanted(&[("a", true, "OFF"), ("a", false, "OFF")]));
    }
}
