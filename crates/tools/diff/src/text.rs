//! A comparison as text for people.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::listed;

use super::answers::AnswerChange;
use super::records::RecordChange;
use super::report::Diff;
use super::settings::{Edit, SettingChange};

/// The most names that a part of the headline lists.
const HEADLINE_NAMES: usize = 3;

impl Diff {
    /// How many entries of each section a summary lists.
    pub const SUMMARY_ENTRIES: usize = 10;

    /// One line, for the journal and the log.
    pub fn headline(&self) -> String {
        let names = |later: bool| -> BTreeSet<&String> {
            self.answers
                .iter()
                .filter(|it| it.if_lost.is_some() == later)
                .flat_map(|it| &it.names)
                .collect()
        };

        let now = names(false);
        let later = names(true);
        let mut parts = Vec::new();
        let mut list = |what: &str, names: Vec<&String>| {
            parts.extend(match names.len() {
                0 => None,
                1..=HEADLINE_NAMES => Some(format!("{what}: {}", listed(&names))),
                count => Some(format!("{what}: {} and {} more", names[0], count - 1)),
            });
        };

        list("answers changed", now.iter().copied().collect());
        list(
            "answers changed if a region is lost",
            later.difference(&now).copied().collect(),
        );
        let zones: BTreeSet<_> = self.records.iter().map(|change| &change.zone).collect();
        list("records changed", zones.into_iter().collect());
        list(
            "dials affected",
            self.dials.iter().map(|dial| &dial.service).collect(),
        );
        list(
            "not moved",
            self.staying.iter().map(|it| &it.service).collect(),
        );
        let mut settings: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for SettingChange {
            section,
            edit,
            name,
            ..
        } in &self.settings
        {
            settings.entry((*section, *edit)).or_default().push(name);
        }

        for ((section, edit), mut names) in settings {
            names.dedup();
            list(&format!("{}s {edit}", section.as_str()), names);
        }

        if parts.is_empty() {
            "no answer, record or setting changes".to_owned()
        } else {
            parts.join("; ")
        }
    }

    /// The changes in sections, each with at most this many entries. Empty if nothing changes.
    pub fn details(&self, entries_max: usize) -> String {
        let mut sections = Vec::new();
        for changes in self.answers.chunk_by(|a, b| a.if_lost == b.if_lost) {
            let title = match &changes[0].if_lost {
                None => "Answers now".to_owned(),
                Some(region) => format!("Answers if {region} is lost"),
            };
            sections.push(section(&title, changes.iter().map(answer), entries_max));
        }

        if !self.staying.is_empty() {
            sections.push(section(
                "Not moved",
                self.staying.iter().map(ToString::to_string),
                entries_max,
            ));
        }

        if !self.dials.is_empty() {
            sections.push(section(
                "Dials",
                self.dials.iter().map(ToString::to_string),
                entries_max,
            ));
        }

        sections.extend(
            self.records
                .iter()
                .take(entries_max)
                .map(|change| records(change, entries_max)),
        );
        if self.records.len() > entries_max {
            sections.push(format!(
                "… and the records of {} more zones\n",
                self.records.len() - entries_max
            ));
        }

        for changes in self.settings.chunk_by(|a, b| a.section == b.section) {
            let (first, rest) = changes[0].section.as_str().split_at(1);
            let title = format!("{}{rest}s", first.to_uppercase());
            sections.push(section(&title, changes.iter().map(setting), entries_max));
        }

        sections.join("\n")
    }
}

fn section(
    title: &str,
    entries: impl ExactSizeIterator<Item = String>,
    entries_max: usize,
) -> String {
    format!("{title}\n{}", indented(entries, entries_max))
}

fn indented(entries: impl ExactSizeIterator<Item = String>, entries_max: usize) -> String {
    let more = entries.len().saturating_sub(entries_max);
    let entries = entries
        .take(entries_max)
        .chain((more > 0).then(|| format!("… and {more} more")));
    entries
        .map(|entry| format!("  {}\n", entry.replace('\n', "\n    ")))
        .collect()
}

pub(crate) fn answer(
    AnswerChange {
        service,
        names,
        clients,
        before,
        after,
        if_lost: _,
    }: &AnswerChange,
) -> String {
    let clients = clients
        .as_ref()
        .map_or(String::new(), |clients| format!(", for {clients}"));
    let rebound = if before.has_shares_of(after) {
        "; the same shares, but for other clients"
    } else {
        ""
    };
    format!(
        "{} (service {service}){clients}\n- {before}\n+ {after}{rebound}",
        listed(names)
    )
}

fn records(
    RecordChange {
        zone,
        view,
        removed,
        added,
        unlisted,
    }: &RecordChange,
    entries_max: usize,
) -> String {
    let view = view
        .as_ref()
        .map_or(String::new(), |view| format!(" in the view {view}"));
    let lines = |sign: char, lines: &[String]| {
        indented(lines.iter().map(|it| format!("{sign} {it}")), entries_max)
    };
    let body = match unlisted {
        Some([before, after]) => format!("  {before} → {after} records\n"),
        None => lines('-', removed) + &lines('+', added),
    };
    format!("Records of {zone}{view}\n{body}")
}

fn setting(
    SettingChange {
        name,
        edit,
        details,
        section: _,
    }: &SettingChange,
) -> String {
    match edit {
        Edit::Added => format!("+ {name}"),
        Edit::Removed => format!("- {name}"),
        Edit::Changed => format!("~ {name}: {}", details.join("; ")),
    }
}
