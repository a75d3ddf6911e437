//! Compares the records of zone files and views. Dynamic updates are not part of a configuration.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_decide::Setup;
use pointsman_table::{Image, ZoneDifference, lines};
use pointsman_transfer::difference;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

/// How the records of a zone, or of one of its views, differ.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecordChange {
    /// The zone.
    pub zone: String,
    /// The label of the view.
    pub view: Option<String>,
    /// Lines of a zone file.
    pub removed: Vec<String>,
    /// Lines of a zone file.
    pub added: Vec<String>,
    /// The number of records before and after, if the zone is added or removed or has too many
    /// changes to list.
    pub unlisted: Option<[usize; 2]>,
}

impl RecordChange {
    pub(crate) fn empty(zone: &Name) -> Self {
        Self {
            zone: zone.to_string(),
            view: None,
            removed: Vec::new(),
            added: Vec::new(),
            unlisted: None,
        }
    }
}

pub(crate) fn changes(old: &Setup, new: &Setup) -> Vec<RecordChange> {
    let empty = RecordChange::empty;
    let count = |image: &Image, zone: &Name| {
        image
            .zone(zone.as_wire())
            .map_or(0, |zone| image.records(zone))
    };
    let whole = |zone: &Name| RecordChange {
        unlisted: Some([count(&old.image, zone), count(&new.image, zone)]),
        ..empty(zone)
    };
    let mut changes = Vec::new();
    for (zone, change) in new
        .config
        .zones
        .iter()
        .map(|zone| &zone.name)
        .zip(&new.changes)
    {
        let numbers = old
            .image
            .zone(zone.as_wire())
            .zip(new.image.zone(zone.as_wire()));
        let Some((was, is)) = numbers else {
            changes.push(whole(zone));
            continue;
        };
        if *change == ZoneDifference::Whole {
            changes.push(whole(zone));
            continue;
        }

        let others = |image: &Image, zone| [image.soa(zone), image.alias_records(zone)].concat();
        let (mut gone, mut come) = difference(&others(&old.image, was), &others(&new.image, is));
        if let ZoneDifference::Records { deleted, added } = change {
            gone.extend(deleted);
            come.extend(added);
        }

        changes.push(RecordChange {
            removed: lines(&gone),
            added: lines(&come),
            ..empty(zone)
        });
        let before = views(&old.image, was);
        let after = views(&new.image, is);
        for label in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let only_in = |one: &Views, other: &Views| {
                let lines = one.get(label).into_iter().flatten();
                lines
                    .filter(|line| !other.get(label).is_some_and(|it| it.contains(*line)))
                    .cloned()
                    .collect()
            };

            let removed = only_in(&before, &after);
            let added = only_in(&after, &before);
            changes.push(RecordChange {
                view: Some(label.clone()),
                removed,
                added,
                ..empty(zone)
            });
        }
    }

    let gone = old
        .config
        .zones
        .iter()
        .filter(|zone| new.image.zone(zone.name.as_wire()).is_none());
    changes.extend(gone.map(|zone| whole(&zone.name)));
    changes.retain(|it| it.unlisted.is_some() || !it.removed.is_empty() || !it.added.is_empty());
    changes
}

/// The lines of each view, by its label.
type Views = BTreeMap<String, BTreeSet<String>>;

fn views(image: &Image, zone: u16) -> Views {
    let lines = |text: String| text.lines().map(str::to_owned).collect();
    image
        .views(zone)
        .map(|view| (view.label.to_string(), lines(view.records.text())))
        .collect()
}
