//! Reports each error of a workflow file once, however many entries share the file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pointsman_base::{Diagnostic, Diagnostics, listed};
use pointsman_config::WorkflowUse;

/// The findings in the workflow files that could not be loaded.
#[derive(Default)]
pub(super) struct WorkflowErrors<'a> {
    /// Each with the entries that have it.
    found: BTreeMap<Cause<'a>, (Diagnostic, Vec<&'a WorkflowUse>)>,
}

/// What makes the findings of two entries the same.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cause<'a> {
    file: &'a Path,
    /// Where it is in the workflow file; `None` if it is reported at the entry.
    offset: Option<usize>,
    message: String,
}

impl<'a> WorkflowErrors<'a> {
    pub(super) fn add(&mut self, entry: &'a WorkflowUse, diagnostics: &Diagnostics) {
        for diagnostic in diagnostics.iter() {
            let is_at_entry = diagnostic.place.source().name() == entry.place.source().name();
            let cause = Cause {
                file: &entry.file,
                offset: (!is_at_entry).then(|| diagnostic.place.span().start),
                message: diagnostic.message.clone(),
            };

            let first = || (diagnostic.clone(), Vec::new());
            self.found.entry(cause).or_insert_with(first).1.push(entry);
        }
    }

    /// Reports the findings. One that only some entries of a file have names those entries, because
    /// their parameters are the likely cause.
    pub(super) fn report(self, all: &[WorkflowUse], diagnostics: &mut Diagnostics) {
        let mut users: BTreeMap<&Path, usize> = BTreeMap::new();
        for entry in all {
            *users.entry(&entry.file).or_default() += 1;
        }

        // A wrong text around a parameter gives each entry another message at the same place.
        let mut failing: BTreeMap<(&Path, Option<usize>), usize> = BTreeMap::new();
        for (cause, (_, entries)) in &self.found {
            *failing.entry((cause.file, cause.offset)).or_default() += entries.len();
        }

        let mut reported = BTreeSet::new();
        for (cause, (mut diagnostic, entries)) in self.found {
            let place = (cause.file, cause.offset);
            let all_users = users[cause.file];
            if cause.offset.is_some() && failing[&place] == all_users && entries.len() < all_users {
                if reported.insert(place) {
                    let entries = describe(&entries);
                    diagnostic.message +=
                        &format!(" (for {entries}; all other entries fail here too)");
                    diagnostics.push(diagnostic);
                }
                continue;
            }

            match (cause.offset, &entries[..]) {
                (None, [_, others @ ..]) if !others.is_empty() => {
                    diagnostic.message += &format!(" (also for {})", describe(others));
                }
                (Some(_), _) if entries.len() < all_users => {
                    diagnostic.message += &format!(" (for {})", describe(&entries));
                }
                _ => {}
            }
            diagnostics.push(diagnostic);
        }
    }
}

fn describe(entries: &[&WorkflowUse]) -> String {
    let name_of = |entry: &&WorkflowUse| match &entry.name {
        Some(name) => format!("`{name}` at {}", entry.place),
        None => format!("at {}", entry.place),
    };
    match entries {
        [entry] => format!("the entry {}", name_of(entry)),
        _ => {
            let short_name = |entry: &&WorkflowUse| match &entry.name {
                Some(name) => format!("`{name}`"),
                None => entry.place.to_string(),
            };
            let names = Vec::from_iter(entries.iter().map(short_name));
            format!("the entries {}", listed(&names))
        }
    }
}
