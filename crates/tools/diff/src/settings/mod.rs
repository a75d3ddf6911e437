//! Compares everything besides answers and records: checks, triggers, workflows and other settings.

mod inventory;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::path::{Path, PathBuf};

use pointsman_decide::Setup;
use pointsman_geo::NetworkFacts;
use serde::{Deserialize, Serialize};

use super::answers::AnswerChange;
use super::clients::Groups;
pub use inventory::Section;
use inventory::{Field, Inventory, Shown};

/// What happens to a thing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    /// Only the new configuration has it.
    Added,
    /// Only the old configuration has it.
    Removed,
    /// Both have it, with different settings.
    Changed,
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Added => "added",
            Self::Removed => "removed",
            Self::Changed => "changed",
        })
    }
}

/// A thing that is added, removed or changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SettingChange {
    /// The kind of thing.
    pub section: Section,
    /// Its name.
    pub name: String,
    /// What happens to it.
    pub edit: Edit,
    /// What is changed, for people.
    pub details: Vec<String>,
}

pub(crate) fn changes(
    old: &Setup,
    new: &Setup,
    answers: &[AnswerChange],
    groups: &Groups<'_>,
) -> Vec<SettingChange> {
    let before = Inventory::of(old, new).items;
    let after = Inventory::of(new, old).items;
    let mut visible: HashMap<&str, BTreeSet<&str>> = HashMap::new();
    for change in answers {
        let variants = change
            .before
            .variants()
            .iter()
            .chain(change.after.variants());
        let regions = variants
            .flat_map(|variant| &variant.regions)
            .map(String::as_str);
        visible.entry(&change.service).or_default().extend(regions);
    }

    let files = [old, new].map(|setup| setup.sources.path.as_path());
    let mut changes = Vec::new();
    for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let (section, name) = key;
        let (edit, details) = match (before.get(key), after.get(key)) {
            (Some(before), Some(after)) => {
                let visible = if *section == Section::Service {
                    visible.get(name.as_str())
                } else {
                    None
                };
                (Edit::Changed, details(before, after, visible, files))
            }
            (Some(_), None) => (Edit::Removed, Vec::new()),
            (None, _) => (Edit::Added, Vec::new()),
        };

        if edit != Edit::Changed || !details.is_empty() {
            changes.push(SettingChange {
                section: *section,
                name: name.clone(),
                edit,
                details,
            });
        }
    }

    changes.extend(viewers(old, new, groups));
    changes.sort_by_key(|change| change.section);
    changes
}

/// `visible`: the regions that the changed answers of this service show. What the answers show is
/// not repeated.
fn details(
    before: &[Field],
    after: &[Field],
    visible: Option<&BTreeSet<&str>>,
    files: [&Path; 2],
) -> Vec<String> {
    let changed = after.iter().filter_map(|new| {
        let old = before
            .iter()
            .find(|old| old.label == new.label && !is_same([&old.value, &new.value], files))?;
        if new.origin.is_some() && new.origin == old.origin {
            return None;
        }

        let label = &new.label;
        match &new.shown {
            Shown::Value => Some(format!("{label} {} → {}", old.value, new.value)),
            Shown::Label => Some(label.clone()),
            Shown::Policy => visible
                .is_none()
                .then(|| format!("{label} (no answer changes yet)")),
            Shown::Records(region) => (!visible
                .is_some_and(|regions| regions.contains(region.as_str())))
            .then(|| format!("{label} {} → {} (not answered yet)", old.value, new.value)),
        }
    });
    changed.collect()
}

/// Whether two values are equal, apart from quoted paths that lead to the same place from each
/// configuration file.
pub(crate) fn is_same([old, new]: [&str; 2], files: [&Path; 2]) -> bool {
    let same = |(old, new): (&str, &str)| {
        old == new || (old.starts_with('/') && relative(old, files[0]) == relative(new, files[1]))
    };
    old == new
        || (old.split('"').count() == new.split('"').count()
            && old.split('"').zip(new.split('"')).all(same))
}

/// How many levels above a file a path branches off, and its rest.
fn relative(path: &str, file: &Path) -> Option<(usize, PathBuf)> {
    file.ancestors().enumerate().find_map(|(levels, above)| {
        Some((levels, Path::new(path).strip_prefix(above).ok()?.to_owned()))
    })
}

/// The clients that see another view of a zone.
fn viewers(old: &Setup, new: &Setup, groups: &Groups<'_>) -> Vec<SettingChange> {
    let zones = new.config.zones.iter().filter_map(|zone| {
        let before = old
            .config
            .zones
            .iter()
            .find(|before| before.name == zone.name)?;
        (!before.views.is_empty() || !zone.views.is_empty()).then_some([before, zone])
    });
    let changes = zones.map(|zones| {
        let view = |side: usize, facts: &NetworkFacts| {
            let view = zones[side]
                .views
                .iter()
                .find(|view| facts.has_label(&view.label));
            view.map_or_else(
                || "no view".to_owned(),
                |view| format!("the view {}", view.label),
            )
        };

        let groups = groups
            .by(|_, [old, new]| (view(0, old), view(1, new)))
            .into_iter();
        let moved = groups.filter(|((before, after), _)| before != after);
        let details = moved
            .map(|((before, after), clients)| format!("{clients} see {after} instead of {before}"));
        let name = zones[1].name.to_string();
        SettingChange {
            section: Section::Zone,
            name,
            edit: Edit::Changed,
            details: details.collect(),
        }
    });
    changes
        .filter(|change| !change.details.is_empty())
        .collect()
}
