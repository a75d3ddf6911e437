//! Judges what a change does to a group of names, whether a zone file or services provide them.

use std::collections::BTreeSet;

use pointsman_base::{SourceSpan, stable_hash};
use pointsman_config::{ReloadGuard, Service};
use pointsman_table::{Found, Image};
use pointsman_wire::{RecordType, ShowName};

use super::{ChangeHazard, HazardKind};

/// How many names a message lists.
const NAMES_SHOWN: usize = 3;
/// A server that moves changes two addresses, however many names have them.
const ORDINARY_VALUES_MAX: usize = 2;

/// In wire form.
type Names = BTreeSet<Vec<u8>>;

/// What happens to the names of a group.
#[derive(Default)]
pub(super) struct Effects {
    /// The number of names before the change.
    pub before: usize,
    removed: Names,
    /// Includes `removed`.
    lost_types: Names,
    changed: Names,
    /// The hashes of the values that `changed` have lost.
    old_values: BTreeSet<u64>,
    /// The sum of the hashes of the values that they have now.
    new_values: u64,
}

/// A group of names, for messages.
pub(super) struct Group<'a> {
    /// What changes them, such as a file.
    pub cause: &'a str,
    /// Whose names they are, such as "the zone's".
    pub whose: &'a str,
    pub place: &'a SourceSpan,
}

impl Effects {
    pub fn remove(&mut self, name: &[u8]) {
        self.removed.insert(name.to_vec());
        self.lose_type(name);
    }

    pub fn lose_type(&mut self, name: &[u8]) {
        self.lost_types.insert(name.to_vec());
    }

    pub fn change<'v>(&mut self, name: &[u8], old: &[u8], new: impl Iterator<Item = &'v [u8]>) {
        self.changed.insert(name.to_vec());
        self.old_values.insert(stable_hash(old));
        self.new_values = new
            .map(stable_hash)
            .fold(self.new_values, u64::wrapping_add);
    }

    pub fn removes_all(&self) -> bool {
        self.removed.len() == self.before
    }

    /// The most serious hazard. `removal`: the kind for removed names.
    pub fn hazard(
        &self,
        removal: HazardKind,
        limits: ReloadGuard,
        group: &Group<'_>,
    ) -> Option<ChangeHazard> {
        let judge = |kind, verb: &str, names: &Names, values: &[u8]| {
            limits.is_exceeded(names.len(), self.before).then(|| {
                let Group {
                    cause,
                    whose,
                    place,
                } = group;
                let description = format!(
                    "{cause} {verb} {} of {whose} {} names, such as {}",
                    names.len(),
                    self.before,
                    examples(names)
                );
                ChangeHazard::new(
                    kind,
                    description,
                    &[&identity(names), values].concat(),
                    place,
                )
            })
        };
        judge(removal, "removes", &self.removed, &[])
            .or_else(|| {
                judge(
                    HazardKind::LostTypes,
                    "removes record types from",
                    &self.lost_types,
                    &[],
                )
            })
            .or_else(|| {
                let names = Some(&self.changed)?;
                if self.old_values.len() <= ORDINARY_VALUES_MAX {
                    return None;
                }

                judge(
                    HazardKind::ChangedRecords,
                    "replaces records of",
                    names,
                    &self.new_values.to_be_bytes(),
                )
            })
    }

    /// The hazard of a file that is empty now, however few names it had.
    pub fn emptied(&self, file: &str, place: &SourceSpan) -> Option<ChangeHazard> {
        let names = Some(&self.lost_types).filter(|names| !names.is_empty())?;
        let description = format!(
            "{file} is empty, and names such as {} lose records",
            examples(names)
        );
        Some(ChangeHazard::new(
            HazardKind::OwnerLosesNames,
            description,
            &identity(names),
            place,
        ))
    }

    /// A wildcard counts as one name, but answers for any number.
    pub fn lost_wildcard(&self, Group { cause, place, .. }: &Group<'_>) -> Option<ChangeHazard> {
        let names: Names = self
            .lost_types
            .iter()
            .filter(|name| name.starts_with(b"\x01*"))
            .cloned()
            .collect();
        let description = format!(
            "{cause} removes records of the wildcard {}",
            examples(&names)
        );
        (!names.is_empty()).then(|| {
            ChangeHazard::new(
                HazardKind::LostWildcard,
                description,
                &identity(&names),
                place,
            )
        })
    }
}

fn examples(names: &Names) -> String {
    names
        .iter()
        .take(NAMES_SHOWN)
        .map(|name| ShowName(name).to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

fn identity(names: &Names) -> Vec<u8> {
    names.iter().flatten().copied().collect()
}

/// Whether a name with the types `now` answers the queries that a record of type `old` has
/// answered.
pub(super) fn still_answers(old: RecordType, now: &[RecordType]) -> bool {
    use RecordType as T;
    now.iter().any(|new| match (old, *new) {
        (_, T::CNAME)
        | (T::A | T::AAAA | T::CNAME, T::ALIAS)
        | (T::CNAME | T::ALIAS, T::A | T::AAAA) => true,
        (old, new) => old == new,
    })
}

/// The types that any region of a service answers.
pub(super) fn types_of(service: &Service) -> Vec<RecordType> {
    let given = service
        .answers
        .values()
        .flat_map(|records| records.sets().map(|(rtype, _)| rtype));
    given
        .chain(service.aliases.values().map(|_| RecordType::ALIAS))
        .collect()
}

/// The types that a zone file has for exactly this name.
pub(super) fn types_in(image: &Image, name: &[u8]) -> Vec<RecordType> {
    match image.locate(name, false) {
        Found::Node(node) => image
            .file_sets(node.zone(), name)
            .iter()
            .map(|set| set.rtype)
            .collect(),
        _ => Vec::new(),
    }
}
