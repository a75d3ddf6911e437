//! The changes that a command is about to make. All are shown before the first is made.

use std::fs::File;
use std::io::{BufRead as _, BufReader, IsTerminal as _, stderr};

use serde::Serialize;

use crate::cli::args::{Consent, Output};
use crate::cli::text::{complain, print, print_json};

/// Why a change was not completed.
#[derive(Debug)]
pub(super) enum Halt {
    /// It needs something on another host, and is tried again.
    Waits(String),
    /// It has failed, so no further change is made.
    Fails(String),
}

impl From<String> for Halt {
    fn from(why: String) -> Self {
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
pub(super) struct InstallReport {
    pub host: String,
    /// The changes that were planned.
    pub changes: Vec<String>,
    /// What this host completes in the background.
    pub waiting: Vec<String>,
    /// What this host cannot reach yet.
    pub missing: Vec<String>,
    /// What only the operator can do or decide.
    pub notes: Vec<String>,
    pub failure: Option<String>,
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

    /// Shows the changes, and returns whether they are to be made.
    pub fn confirm(&self, host: &str, consent: Consent, output: Output) -> Result<bool, String> {
        let changes = self.report(host).changes;
        let asks = !consent.yes && !consent.dry_run && !changes.is_empty();
        let text = if changes.is_empty() {
            format!("Nothing needs to change on {host}.\n")
        } else {
            list(&format!("Changes on {host}:"), &changes)
        };
        match output {
            Output::Text => print(&text),
            Output::Json if asks => complain(&text),
            Output::Json => {}
        }

        if !asks {
            return Ok(!consent.dry_run);
        }
        match ask("Make these changes?") {
            Some(true) => Ok(true),
            Some(false) => Err("nothing was changed".to_owned()),
            None => Err("nothing was changed: without a terminal, add --yes".to_owned()),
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
                    report.failure = Some(format!("could not {what}: {}", why.trim_end()));
                    break;
                }
            }
        }
        report
    }
}

impl InstallReport {
    /// `result`: the last line of the text.
    pub fn show(&self, output: Output, result: &str) {
        if output == Output::Json {
            return print_json(self);
        }

        let sections = [
            ("This host continues in the background:", &self.waiting),
            (
                "Still missing (install these hosts, or open their ports):",
                &self.missing,
            ),
            ("Left to you:", &self.notes),
        ];
        for (heading, items) in sections.iter().filter(|(_, items)| !items.is_empty()) {
            print(&format!("\n{}", list(heading, items)));
        }
        if self.failure.is_none() {
            print(&format!("\n{result}\n"));
        }
    }
}

pub(super) fn list(heading: &str, items: &[String]) -> String {
    let items = items
        .iter()
        .map(|item| format!("  - {}\n", item.trim_end().replace('\n', "\n      ")));
    format!("{heading}\n{}", String::from_iter(items))
}

/// `None` without a terminal. Standard input cannot be used, because it may have the bundle.
pub(super) fn ask(question: &str) -> Option<bool> {
    if !stderr().is_terminal() {
        return None;
    }

    let mut terminal = BufReader::new(File::open("/dev/tty").ok()?);
    complain(&format!("{question} Type yes or no."));
    let mut answer = String::new();
    terminal.read_line(&mut answer).ok()?;
    Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
