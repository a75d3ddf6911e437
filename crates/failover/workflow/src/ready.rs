//! Readiness: whether a workflow could run now. Everything that it needs is checked continuously,
//! without changing anything, so that problems are found before an outage.

use std::collections::BTreeSet;

use pointsman_base::Timestamp;
use pointsman_config::Lag;
use serde::{Deserialize, Serialize};

use super::rehearsal::{Rehearsal, Takeovers};
use super::seen::moment;
use crate::command_lines::quoted;

/// How ready a workflow is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Readiness {
    /// The workflow's name.
    pub workflow: String,
    /// When it was checked.
    pub at: Timestamp,
    /// What was found; empty if it is ready and nothing can be improved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<ReadinessFinding>,
    /// Findings about regions that the workflow's configuration never moves to. They concern only a
    /// move that an operator directs there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_targets: Vec<ReadinessFinding>,
    /// Why the check cannot be repeated now, so that the findings may be out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postponed: Option<String>,
    /// What would happen in each outage; empty for a workflow without a trigger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rehearsals: Vec<Rehearsal>,
}

/// A problem that would stop a workflow, or make it slower or less reliable.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReadinessFinding {
    /// Whether the stage would fail or need an operator; otherwise this is advice.
    pub stops: bool,
    /// Name of the stage.
    pub stage: String,
    /// What was found.
    pub what: String,
    /// SQL statements that fix it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cure: Vec<Statement>,
    /// The only target region that it concerns; `None`: it concerns every direction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The copy of old data that the finding is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<Box<KeptCopy>>,
    /// Set if this entry only carries facts for a rehearsal. It is then not shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeovers: Option<Box<Takeovers>>,
}

/// Data that a rejoin has set aside on a server's host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct KeptCopy {
    /// What operators call the server.
    pub server: String,
    /// The directory on its host.
    pub path: String,
    /// The size of its files.
    pub bytes: u64,
    /// What exists only there; `None` if nothing was found.
    pub contents: Option<String>,
    /// When it is removed at the latest; `None` if only an operator removes it.
    pub expires: Option<Timestamp>,
}

/// An SQL statement, and the server that it is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Statement {
    /// The region of the server. Without an address, a description of the servers.
    pub region: String,
    /// Address of the server; empty for logical subscribers, whose addresses are unknown.
    pub address: String,
    /// The database; empty for MySQL.
    pub database: String,
    /// The SQL, with its semicolon.
    pub sql: String,
    /// Whether `sql` is a command for Redis or Valkey.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub redis: bool,
}

impl Statement {
    /// A statement to run on each logical subscriber of a database.
    ///
    /// The subscribers are described in `region`, and not in a new field. An earlier release would
    /// ignore a new field, and tell the operator to run the statement on the publisher.
    pub fn on_subscribers(published_database: &str, sql: &str) -> Self {
        Self {
            region: format!("each subscriber of database {published_database}"),
            address: String::new(),
            database: String::new(),
            sql: sql.to_owned(),
            redis: false,
        }
    }

    /// The comment that tells the operator where to run the statement.
    fn heading(&self) -> String {
        let Self {
            region,
            address,
            database,
            ..
        } = self;
        if self.redis {
            return format!("# {region}, in a shell; add your login\n");
        }
        if address.is_empty() {
            return format!("-- {region}, as the owner of its subscription\n");
        }

        let database = if database.is_empty() {
            String::new()
        } else {
            format!(", database {database}")
        };
        format!("-- {region}, {address}{database}, as a superuser\n")
    }

    /// The statement as a line of the script. For Redis this is a shell command, because
    /// `redis-cli` accepts neither comments nor semicolons.
    fn line(&self) -> String {
        if self.redis {
            format!(
                "redis-cli -u redis://{} {}\n",
                self.address,
                self.sql.trim_end_matches(';')
            )
        } else {
            format!("{}\n", self.sql)
        }
    }
}

impl Readiness {
    /// The result of a check. `targets`: the regions that the workflow can move to.
    pub fn new(
        workflow: String,
        at: Timestamp,
        mut findings: Vec<ReadinessFinding>,
        targets: &BTreeSet<String>,
    ) -> Self {
        // Blockers come before advice.
        findings.sort_by_key(|finding| !finding.stops);

        let concerns_a_target =
            |finding: &ReadinessFinding| finding.to.as_ref().is_none_or(|to| targets.contains(to));
        let (findings, other_targets) = findings.into_iter().partition(concerns_a_target);

        Self {
            workflow,
            at,
            findings,
            other_targets,
            postponed: None,
            rehearsals: Vec::new(),
        }
    }

    /// The findings that concern a move to this region.
    pub fn towards<'a>(&'a self, region: &'a str) -> impl Iterator<Item = &'a ReadinessFinding> {
        let all = self.findings.iter().chain(&self.other_targets);
        all.filter(move |finding| finding.to.as_deref().is_none_or(|to| to == region))
    }

    /// Whether nothing would stop the workflow.
    pub fn is_ready(&self) -> bool {
        !self.findings.iter().any(|finding| finding.stops)
    }

    /// Everything that would stop the workflow, in one line.
    pub fn describe_blockers(&self) -> String {
        let blockers: Vec<String> = self
            .findings
            .iter()
            .filter(|finding| finding.stops)
            .map(|finding| match finding.stage.as_str() {
                "" => finding.what.clone(),
                stage => format!("{stage}: {}", finding.what),
            })
            .collect();
        blockers.join("; ")
    }
}

impl ReadinessFinding {
    /// A finding that would stop the stage.
    pub fn stops(what: impl Into<String>) -> Self {
        Self {
            stops: true,
            stage: String::new(),
            what: what.into(),
            cure: Vec::new(),
            to: None,
            kept: None,
            takeovers: None,
        }
    }

    /// A finding that is only advice.
    pub fn advice(what: impl Into<String>) -> Self {
        Self {
            stops: false,
            ..Self::stops(what)
        }
    }

    /// The advice about a kept copy.
    pub fn for_kept_copy(copy: KeptCopy) -> Self {
        let KeptCopy {
            server,
            path,
            bytes,
            contents,
            expires,
        } = &copy;

        let contents = match contents {
            Some(contents) => format!(", which alone has {contents}"),
            None => String::new(),
        };
        let removal = match expires {
            Some(at) => format!("It is removed by {}", moment(*at)),
            None => format!(
                "To remove it, run on that host: pointsman agent discard {}",
                quoted(path)
            ),
        };

        let what = format!(
            "{server} keeps {} of old data in {path}{contents}. {removal}",
            Lag::Bytes(*bytes)
        );
        Self {
            kept: Some(Box::new(copy)),
            ..Self::advice(what)
        }
    }

    /// Adds statements that fix it.
    #[must_use]
    pub fn with_fix(mut self, statements: impl IntoIterator<Item = Statement>) -> Self {
        self.cure.extend(statements);
        self
    }
}

/// All statements that fix the findings, each once, grouped by database and ready to paste.
pub fn script<'a>(findings: impl IntoIterator<Item = &'a ReadinessFinding>) -> String {
    let mut statements: Vec<&Statement> = Vec::new();
    for statement in findings.into_iter().flat_map(|finding| &finding.cure) {
        if !statements.contains(&statement) {
            statements.push(statement);
        }
    }

    // Each database gets one heading, in the order of appearance.
    let mut headings: Vec<String> = Vec::new();
    for statement in &statements {
        let heading = statement.heading();
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }

    let mut script = String::new();
    for heading in headings {
        script.push_str(&heading);
        for statement in &statements {
            if statement.heading() == heading {
                script.push_str(&statement.line());
            }
        }
    }

    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_gathered_where_they_belong() {
        let say = |region: &str, sql: &str| Statement {
            region: region.into(),
            address: "db:5432".into(),
            database: "shop".into(),
            sql: sql.into(),
            redis: false,
        };

        let of_redis = ReadinessFinding::stops("memory").with_fix([Statement {
            redis: true,
            ..say("eu", "CONFIG REWRITE;")
        }]);
        assert!(script([&of_redis]).ends_with("\nredis-cli -u redis://db:5432 CONFIG REWRITE\n"));
        let findings = [
            ReadinessFinding::stops("privileges")
                .with_fix([say("eu", "GRANT a;"), say("eu", "GRANT b;")]),
            ReadinessFinding::advice("slow")
                .with_fix([say("us", "ALTER c;"), say("eu", "GRANT a;")]),
        ];
        assert_eq!(
            script(&findings),
            "-- eu, db:5432, database shop, as a superuser\nGRANT a;\nGRANT b;\n\
             -- us, db:5432, database shop, as a superuser\nALTER c;\n"
        );
        let at = Timestamp::UNIX_EPOCH;
        let all = Readiness::new("w".into(), at, findings.to_vec(), &BTreeSet::new());
        assert!(!all.is_ready() && all.describe_blockers() == "privileges");
        assert!(
            Readiness {
                findings: findings[1..].to_vec(),
                ..all
            }
            .is_ready()
        );
    }

    #[test]
    fn a_finding_about_one_target_concerns_only_moves_there() {
        let only = |to: &str| ReadinessFinding {
            to: Some(to.to_owned()),
            ..ReadinessFinding::stops(to)
        };
        let findings = vec![only("eu"), only("asia"), ReadinessFinding::advice("all")];
        let of = |target: &str| {
            Readiness::new(
                "w".into(),
                Timestamp::UNIX_EPOCH,
                findings.clone(),
                &[target.to_owned()].into(),
            )
        };

        assert!(of("us").is_ready() && !of("eu").is_ready());
        let towards = |region| {
            of("eu")
                .towards(region)
                .map(|it| it.what.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            (towards("us"), towards("asia")),
            (vec!["all".into()], vec!["all".into(), "asia".into()])
        );
    }
}
