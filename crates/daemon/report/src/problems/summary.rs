//! Merges equal problems, and counts the result. `status`, `top` and the console all show these
//! items and numbers.

use std::collections::HashMap;
use std::fmt;

use pointsman_base::listed;
use serde::Serialize;

use super::entry::Severity;
use super::problem::{Problem, Subject};

/// Two problems take no more room than a summary of them, and show their reasons.
const MERGED_MIN: usize = 3;
/// Most commands of merged problems.
const COMMANDS_MAX: usize = 3;

/// Replaces equal problems by one, in the place of the first.
pub fn merged(problems: Vec<Problem>) -> Vec<Problem> {
    let mut groups: Vec<Vec<Problem>> = Vec::new();
    let mut positions = HashMap::new();
    for problem in problems {
        let key = problem
            .plural
            .clone()
            .map(|plural| (plural, problem.severity, problem.needs_operator));
        let position = key.map_or(groups.len(), |key| {
            *positions.entry(key).or_insert(groups.len())
        });
        match groups.get_mut(position) {
            Some(group) => group.push(problem),
            None => groups.push(vec![problem]),
        }
    }

    groups
        .into_iter()
        .flat_map(|group| {
            if group.len() < MERGED_MIN {
                group
            } else {
                vec![merge(group)]
            }
        })
        .collect()
}

fn merge(members: Vec<Problem>) -> Problem {
    let first = members[0].clone();
    let mut names: Vec<_> = members
        .iter()
        .filter_map(|member| member.about.name())
        .collect();
    names.dedup();
    Problem {
        about: Subject::Daemon,
        summary: format!(
            "{} {}",
            members.len(),
            first.plural.as_deref().unwrap_or_default()
        ),
        detail: listed(&names),
        commands: members
            .iter()
            .filter_map(|it| it.commands.first().cloned())
            .take(COMMANDS_MAX)
            .collect(),
        affects_clients: members.iter().any(|member| member.affects_clients),
        members,
        ..first
    }
}

/// How many problems there are. Notices do not count.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Tally {
    /// Those that are critical.
    pub critical: usize,
    /// Those that are warnings.
    pub warnings: usize,
    /// Those of both kinds that wait for an operator.
    pub needs_operator: usize,
}

impl Tally {
    /// Counts the result of [`grouped`](super::grouped).
    pub fn of(problems: &[Problem]) -> Self {
        let count = |severity| {
            problems
                .iter()
                .filter(|problem| problem.severity == severity)
                .count()
        };
        Self {
            critical: count(Severity::Critical),
            warnings: count(Severity::Warning),
            needs_operator: problems.iter().filter(|it| it.needs_operator).count(),
        }
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} critical, {} warning{}",
            self.critical,
            self.warnings,
            if self.warnings == 1 { "" } else { "s" }
        )?;
        match self.needs_operator {
            0 => Ok(()),
            1 => f.write_str("; 1 needs an operator"),
            count => write!(f, "; {count} need an operator"),
        }
    }
}
