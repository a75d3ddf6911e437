//! Semi-synchronous replication of MySQL and MariaDB. Its settings belong to the writer's role, and
//! are not replicated.

use serde::{Deserialize, Serialize};

use crate::facts::{SemiSync, accepts_writes};
use crate::{Facts, NodeView, Round};

/// The settings of the source side, in the order in which they are applied.
const CARRIED: [&str; 5] = [
    "source_timeout",
    "source_wait_point",
    "source_wait_for_replica_count",
    "source_wait_no_replica",
    "source_enabled",
];

impl FromIterator<(String, String)> for SemiSync {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(variables: T) -> Self {
        Self(
            variables
                .into_iter()
                .map(|(name, value)| (name.to_ascii_lowercase(), value))
                .collect(),
        )
    }
}

impl SemiSync {
    /// The server's own name of a variable, and its value. Both become part of statements, so they
    /// must be plain words.
    fn get(&self, variable: &str) -> Option<(&str, &str)> {
        let is_word = |text: &str| {
            !text.is_empty()
                && text
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'_')
        };
        let mut all = self
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        all.find(|(name, value)| {
            let modern = name.replace("master", "source").replace("slave", "replica");
            modern.strip_prefix("rpl_semi_sync_") == Some(variable) && is_word(value)
        })
    }

    fn is_on(&self, variable: &str) -> bool {
        self.get(variable).is_some_and(|(_, value)| value == "ON")
    }

    fn number(&self, variable: &str) -> Option<u64> {
        self.get(variable)?.1.parse().ok()
    }

    fn change(&self, variable: &str, to: &str) -> Option<String> {
        self.get(variable)
            .filter(|(_, value)| *value != to)
            .map(|(name, _)| format!("SET GLOBAL {name} = {to}"))
    }

    /// Whether the server's commits are meant to wait for replicas.
    pub fn is_enabled(&self) -> bool {
        self.is_on("source_enabled")
    }

    /// Whether the server has the plug-ins of both sides.
    pub fn has_both_sides(&self) -> bool {
        self.get("source_enabled")
            .and(self.get("replica_enabled"))
            .is_some()
    }

    /// Whether as many replicas are connected as the commits of `writer` wait for.
    pub fn has_replicas_for(&self, writer: &Self) -> bool {
        self.number("source_clients") >= writer.number("source_wait_for_replica_count").or(Some(1))
    }

    /// Whether the server's commits are on a replica when they are acknowledged.
    pub fn is_active(&self) -> bool {
        self.is_enabled() && self.is_on("source_status")
    }

    /// The statements that give this server the settings of `writer`.
    pub fn as_writer(&self, writer: &Self) -> Vec<String> {
        CARRIED
            .iter()
            .filter_map(|variable| self.change(variable, writer.get(variable)?.1))
            .collect()
    }

    /// The statements that make a former writer confirm commits. With the source side on, its
    /// applier would wait for replicas of its own.
    pub fn as_replica(&self) -> Vec<String> {
        [
            self.change("source_enabled", "OFF"),
            self.change("replica_enabled", "ON"),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    fn settings(&self) -> Self {
        CARRIED
            .iter()
            .filter_map(|it| self.get(it))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }
}

/// The semi-synchronous replication that a database's writer is meant to have.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Durability {
    wanted: Option<SemiSync>,
    /// The name and the timeline of the writer that has it.
    holder: Option<(String, u32)>,
}

impl Durability {
    /// The settings of the last writer that had it, unless an operator has switched it off there.
    pub fn wanted(&self) -> Option<&SemiSync> {
        self.wanted.as_ref()
    }

    /// Processes a round of probes.
    pub fn hear(&mut self, round: &Round) {
        let answers = round.views.iter().filter_map(|view| match view {
            NodeView::Answered(Facts::Database(facts)) => Some(facts),
            _ => None,
        });

        // A setting that a writer loses in a restart is no operator's choice.
        self.holder.take_if(|(name, _)| {
            !answers
                .clone()
                .any(|it| it.name == *name && accepts_writes(it))
        });
        let mut writers = answers.filter(|facts| accepts_writes(facts));
        let (Some(writer), None) = (writers.next(), writers.next()) else {
            return;
        };

        let holder = Some((writer.name.clone(), writer.timeline));
        match &writer.semi_sync {
            Some(own) if own.is_enabled() => {
                *self = Self {
                    wanted: Some(own.settings()),
                    holder,
                }
            }
            Some(_) if self.holder == holder => *self = Self::default(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::GroupId;

    use super::*;
    use crate::DatabaseFacts;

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
                durability.hear(&Round::of(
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
