//! How one object is raised or restored: a pure decision from the object as it was read.
//!
//! The previous values are kept in an annotation of the object. One patch writes both, so a crash
//! cannot separate them, and any site or agent can restore them.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::note::Note;
use super::resource::{Kind, Resource};

const ANNOTATION: &str = "pointsman.io/previous-capacity";
/// While this is set and no trigger is active, KEDA ignores the minimum. A region without clients
/// has no active trigger.
const IDLE: &str = "idleReplicaCount";

/// `None`: the field is not set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Change {
    from: Option<u64>,
    to: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// When a stage last asked for the capacity.
    at: Timestamp,
    fields: BTreeMap<String, Change>,
}

impl Record {
    fn of(object: &Value) -> Option<Self> {
        serde_json::from_str(object["metadata"]["annotations"][ANNOTATION].as_str()?).ok()
    }
}

pub(super) fn has_record(object: &Value) -> bool {
    Record::of(object).is_some()
}

/// The fields that must allow a number of pods, with their defaults. None may exceed the next.
fn bounds(kind: Kind) -> &'static [(&'static str, u64)] {
    match kind {
        Kind::Deployment | Kind::StatefulSet | Kind::Rollout => &[("replicas", 1)],
        Kind::Autoscaler => &[("minReplicas", 1), ("maxReplicas", 1)],
        Kind::ScaledObject => &[("minReplicaCount", 0), ("maxReplicaCount", 100)],
    }
}

#[derive(Debug, Default)]
enum Annotation {
    #[default]
    Keep,
    Write(Record),
    Remove,
}

/// The changes of one object.
#[derive(Debug, Default)]
pub(super) struct Edit {
    changes: BTreeMap<String, Change>,
    annotation: Annotation,
    notes: Vec<Note>,
}

impl Edit {
    /// Makes an object allow no fewer than `pods`.
    pub fn raise(kind: Kind, object: &Value, pods: u32) -> Self {
        let value = |field: &str| object["spec"][field].as_u64();
        let pods = u64::from(pods);
        let low = bounds(kind)
            .iter()
            .filter(|(field, default)| value(field).unwrap_or(*default) < pods);
        let wanted = low
            .map(|(field, _)| (*field, Some(pods)))
            .chain(value(IDLE).map(|_| (IDLE, None)));
        let changes = wanted.map(|(field, to)| {
            (
                field.to_owned(),
                Change {
                    from: value(field),
                    to,
                },
            )
        });
        Self {
            changes: changes.collect(),
            ..Self::default()
        }
    }

    /// Also records the previous values. After several stages in a row, those are the values before
    /// the first.
    pub fn recorded(mut self, object: &Value, now: Timestamp) -> Self {
        let mut fields = Record::of(object)
            .map(|record| record.fields)
            .unwrap_or_default();
        for (field, change) in &self.changes {
            let first = fields
                .get(field)
                .filter(|earlier| earlier.to == change.from)
                .unwrap_or(change);
            fields.insert(
                field.clone(),
                Change {
                    from: first.from,
                    to: change.to,
                },
            );
        }

        if !fields.is_empty() {
            self.annotation = Annotation::Write(Record { at: now, fields });
        }

        self
    }

    /// Restores the recorded fields that nobody has changed since. `began`: when the restoring
    /// stage began.
    pub fn restore(resource: &Resource, object: &Value, began: Timestamp) -> Self {
        let Some(record) = Record::of(object) else {
            return Self::default();
        };

        if record.at > began {
            return Self {
                notes: vec![Note::NeededAgain(resource.clone())],
                ..Self::default()
            };
        }

        let value = |field: &str| object["spec"][field].as_u64();
        let known = bounds(resource.kind)
            .iter()
            .map(|(field, _)| *field)
            .chain([IDLE]);
        let raised = known.filter_map(|field| Some((field, *record.fields.get(field)?)));
        let raised: Vec<_> = raised
            .filter(|(field, change)| value(field) != change.from)
            .collect();
        let untouched = raised
            .iter()
            .filter(|(field, change)| value(field) == change.to);
        let mut changes: BTreeMap<_, _> = untouched
            .map(|(field, it)| {
                (
                    (*field).to_owned(),
                    Change {
                        from: it.to,
                        to: it.from,
                    },
                )
            })
            .collect();

        // An old maximum or idle count must not defeat a minimum that somebody has chosen since.
        let after = |(field, default): &(&str, u64)| {
            changes
                .get(*field)
                .map_or(value(field), |it| it.to)
                .unwrap_or(*default)
        };
        let (minimum, _) = bounds(resource.kind)[0];
        let has_new_minimum = raised
            .iter()
            .any(|(field, it)| *field == minimum && value(field) != it.to);
        if has_new_minimum || !bounds(resource.kind).iter().map(after).is_sorted() {
            changes.clear();
        }

        let kept = raised
            .iter()
            .filter(|(field, _)| !changes.contains_key(*field));
        let notes = kept
            .map(|(field, _)| Note::ChangedSince(resource.clone(), (*field).to_owned()))
            .collect();
        Self {
            changes,
            annotation: Annotation::Remove,
            notes,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && matches!(self.annotation, Annotation::Keep)
    }

    /// The merge patch. It fails if the object has changed since it was read.
    pub fn patch(&self, object: &Value) -> Value {
        let spec: BTreeMap<_, _> = self
            .changes
            .iter()
            .map(|(field, change)| (field, change.to))
            .collect();
        let mut metadata = json!({"resourceVersion": object["metadata"]["resourceVersion"]});
        match &self.annotation {
            Annotation::Keep => {}
            Annotation::Write(record) => {
                metadata["annotations"] = json!({ANNOTATION: json!(record).to_string()});
            }
            Annotation::Remove => metadata["annotations"] = json!({ANNOTATION: null}),
        }

        json!({"metadata": metadata, "spec": spec})
    }

    pub fn describe(&self) -> impl Iterator<Item = String> {
        let show =
            |value: Option<u64>| value.map_or_else(|| "unset".to_owned(), |it| it.to_string());
        self.changes
            .iter()
            .map(move |(field, it)| format!("{field} {} → {}", show(it.from), show(it.to)))
    }

    pub fn into_notes(self) -> Vec<Note> {
        self.notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn apply(edit: Edit, object: &mut Value) -> Vec<Note> {
        if !edit.is_empty() {
            let patch = edit.patch(object);
            object["metadata"] = patch["metadata"].clone();
            let spec = object["spec"].as_object_mut().unwrap();
            spec.extend(patch["spec"].as_object().unwrap().clone());
            spec.retain(|_, value| !value.is_null());
        }
        edit.into_notes()
    }

    fn raise(object: &mut Value, pods: u32, second: i64) {
        apply(
            Edit::raise(Kind::ScaledObject, object, pods).recorded(object, at(second)),
            object,
        );
    }

    fn restore(object: &mut Value, second: i64) -> Vec<Note> {
        apply(
            Edit::restore(
                &Resource::of(Kind::ScaledObject, object),
                object,
                at(second),
            ),
            object,
        )
    }

    fn between(least: u32, most: u32) -> Value {
        json!({"minReplicaCount": least, "maxReplicaCount": most})
    }

    #[test]
    fn the_values_before_the_first_of_several_stages_return() {
        for spec in [
            json!({"maxReplicaCount": 6}),
            json!({IDLE: 0, "minReplicaCount": 2, "maxReplicaCount": 6}),
        ] {
            let mut object = json!({"spec": spec});
            [4, 8, 3]
                .into_iter()
                .for_each(|pods| raise(&mut object, pods, 1));
            assert_eq!(object["spec"], between(8, 8));
            assert_eq!(restore(&mut object, 2), []);
            assert!(object["spec"] == spec && !has_record(&object), "{object}");
        }
    }

    #[test]
    fn what_somebody_has_changed_stays() {
        for (changed, restored, notes) in [
            (between(8, 20), between(2, 20), 1),
            (between(5, 8), between(5, 8), 2),
            (between(2, 6), between(2, 6), 0),
        ] {
            let mut object = json!({"spec": between(2, 6)});
            raise(&mut object, 8, 1);
            object["spec"] = changed;
            assert_eq!(
                (restore(&mut object, 2).len(), &object["spec"]),
                (notes, &restored)
            );
        }
    }

    #[test]
    fn a_change_between_two_stages_becomes_the_previous_value() {
        let mut object = json!({"spec": between(2, 9)});
        raise(&mut object, 8, 1);
        object["spec"] = between(3, 9);
        raise(&mut object, 8, 2);
        restore(&mut object, 3);
        assert_eq!(object["spec"], between(3, 9));
    }

    #[test]
    fn a_late_restore_leaves_capacity_that_is_needed_again() {
        let mut object = json!({"spec": between(2, 8)});
        raise(&mut object, 8, 1);
        raise(&mut object, 8, 3);
        assert!(matches!(
            restore(&mut object, 2)[..],
            [Note::NeededAgain(_)]
        ));
        assert_eq!(object["spec"], between(8, 8));
        restore(&mut object, 4);
        assert_eq!(object["spec"], between(2, 8));
    }
}
