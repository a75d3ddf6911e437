//! The changes that a command is about to make. All are shown before the first is made.

use serde::{Serialize, Serializer};

use crate::error::InstallError;

/// Why a change was not completed.
#[derive(Debug)]
pub(super) enum Halt {
    /// It needs something on another host, and is tried again.
    Waits(String),
    /// It has failed, so no further change is made.
    Fails(InstallError),
}

impl From<InstallError> for Halt {
    fn from(why: InstallError) -> Self {
        Self::Fails(why)
    }
}

pub(super) type Applied = Result<(), Halt>;

struct Change<'a> {
    description: String,
    apply: Box<dyn FnOnce() -> Applied + 'a>,
}

#[derive(Default)]
pub(super) struct InstallPlan<'a> {
    changes: Vec<Change<'a>>,
    notes: Vec<String>,
}

/// What a command has done, and what remains.
#[derive(Default, Serialize)]
pub struct InstallReport {
    /// The name of this host in its bundle.
    pub host: String,
    /// The changes that were planned.
    pub changes: Vec<String>,
    /// What this host completes in the background.
    pub waiting: Vec<String>,
    /// What this host cannot reach yet.
    pub missing: Vec<String>,
    /// What only the operator can do or decide.
    pub notes: Vec<String>,
    /// The error that has kept the later changes from being made.
    #[serde(serialize_with = "as_message")]
    pub failure: Option<InstallError>,
}

impl<'a> InstallPlan<'a> {
    /// Further lines of the description are details, such as statements.
    pub fn add(&mut self, description: impl Into<String>, apply: impl FnOnce() -> Applied + 'a) {
        self.changes.push(Change {
            description: description.into(),
            apply: Box::new(apply),
        });
    }

    pub fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    /// The report of a command that changes nothing.
    pub fn report(&self, host: &str) -> InstallReport {
        InstallReport {
            host: host.to_owned(),
            changes: self
                .changes
                .iter()
                .map(|it| it.description.clone())
                .collect(),
            notes: self.notes.clone(),
            ..InstallReport::default()
        }
    }

    pub fn apply(self, host: &str) -> InstallReport {
        let mut report = self.report(host);
        for change in self.changes {
            match (change.apply)() {
                Ok(()) => {}
                Err(Halt::Waits(why)) if report.waiting.contains(&why) => {}
                Err(Halt::Waits(why)) => report.waiting.push(why),
                Err(Halt::Fails(why)) => {
                    let what = change.description.lines().next().unwrap_or_default();
                    let what = what.trim_end_matches(':');
                    report.failure = Some(why.during(format_args!("could not {what}")));
                    break;
                }
            }
        }
        report
    }
}

fn as_message<S: Serializer>(failure: &Option<InstallError>, out: S) -> Result<S::Ok, S::Error> {
    failure.as_ref().map(ToString::to_string).serialize(out)
}

/// A heading, and an indented entry for each item.
pub fn list(heading: &str, items: &[String]) -> String {
    let items = items
        .iter()
        .map(|item| format!("  - {}\n", item.trim_end().replace('\n', "\n      ")));
    format!("{heading}\n{}", String::from_iter(items))
}
