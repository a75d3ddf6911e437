//! Describes updated zones to operators.

use std::fmt::Write as _;

use pointsman_table::{Image, Table, lines};
use pointsman_transfer::soa_with_serial;
use pointsman_update::UpdatedSet;
use pointsman_wire::{Name, RecordType, ShowName};

/// Maximum number of sets of one zone that are named.
const NAMED_MAX: usize = 10;

/// A line for each updated set of a zone that is not served as it is stored.
pub fn conflicts(image: &Image, zone: u16) -> Vec<String> {
    let Some(apex) = image.apexes().nth(zone.into()).map(ShowName) else {
        return Vec::new();
    };

    let each = image.conflicts(zone).map(|(name, conflict)| {
        let name = ShowName(name);
        let rtype = conflict.rtype;
        let reason = &conflict.reason;
        let effect = if conflict.is_served() {
            "is served with a lower TTL"
        } else {
            "is stored but not served"
        };
        format!(
            "the update of {name} {rtype} {effect}: {reason}; `pointsman zone reset {apex} {name} \
             {rtype}` removes it"
        )
    });
    let mut lines: Vec<String> = each.take(NAMED_MAX + 1).collect();
    if lines.len() > NAMED_MAX {
        let names = image.names_in_conflict(zone);
        lines[NAMED_MAX] = format!(
            "updates conflict at {names} names of {apex}; `pointsman zone export {apex}` lists all"
        );
    }

    lines
}

/// A line for each set of a zone's file that is not served because an update has changed it. This
/// reads all updated sets.
pub fn overridden(image: &Image, zone: u16) -> Vec<String> {
    let Some((apex, updates)) = image
        .apexes()
        .nth(zone.into())
        .map(ShowName)
        .zip(image.updates_of(zone))
    else {
        return Vec::new();
    };

    let differs = |(name, updated): &(&[u8], &UpdatedSet)| {
        let rtype = updated.set.rtype;
        let file = image
            .file_sets(zone, name)
            .into_iter()
            .find(|set| set.rtype == rtype && rtype != RecordType::SOA);
        file.is_some_and(|file| {
            !image
                .merge(zone, name, updates.at(name))
                .sets
                .iter()
                .any(|set| set.is_equivalent(&file))
        })
    };

    let mut sets = updates.iter().filter(differs);
    let each = sets
        .by_ref()
        .take(NAMED_MAX)
        .map(|(name, UpdatedSet { set, by, .. })| {
            let name = ShowName(name);
            let rtype = set.rtype;
            format!(
                "{name} {rtype} was changed by an update {}, and is not answered as the file says; \
                 `pointsman zone reset {apex} {name} {rtype}` restores the records of the file",
                if by.ends_with('.') {
                    format!("with the key {by}")
                } else {
                    format!("from {by}")
                }
            )
        });
    let mut lines: Vec<String> = each.collect();
    lines.extend(
        Some(sets.count())
            .filter(|more| *more > 0)
            .map(|more| format!("updates replace {more} more sets in the file of {apex}")),
    );
    lines
}

/// A zone as a master file, with notes on what dynamic updates have changed.
///
/// # Errors
/// There is no such zone.
pub fn zone_text(table: &Table, name: &str) -> Result<String, String> {
    let image = table.image();
    let zone = Name::parse(name)
        .ok()
        .and_then(|apex| image.zone(apex.as_wire()));
    let zone = zone.ok_or_else(|| format!("there is no zone `{name}`"))?;
    if image.is_withheld(zone) {
        return Err(format!(
            "this site lacks the updates or the keys of `{name}`: export it at another site"
        ));
    }

    let soa = soa_with_serial(&image.soa(zone), table.serial(zone).unwrap_or_default());
    let mut text: String = lines(&soa)
        .into_iter()
        .map(|line| line + "\n")
        .chain(image.texts(zone).skip(1))
        .collect();
    let mut notes = Vec::new();
    for (name, UpdatedSet { set, by, at }) in image
        .updates_of(zone)
        .into_iter()
        .flat_map(|updates| updates.iter())
    {
        let what = if set.records.is_empty() {
            "was deleted"
        } else {
            "was set"
        };
        let by = if by.ends_with('.') {
            format!("the key {by}")
        } else {
            by.to_string()
        };
        notes.push(format!(
            "; {} {} {what} by {by} at {at}\n",
            ShowName(name),
            set.rtype
        ));
    }

    notes.sort_unstable();
    text.extend(notes);
    for (name, conflict) in image.conflicts(zone) {
        let _ = writeln!(
            text,
            "; conflict: {} {}: {}",
            ShowName(name),
            conflict.rtype,
            conflict.reason
        );
        let stored = image
            .updates_of(zone)
            .and_then(|updates| updates.get(name, conflict.rtype));
        for (set, rdata) in stored.iter().flat_map(|updated| {
            updated
                .set
                .records
                .iter()
                .map(|rdata| (&updated.set, rdata))
        }) {
            let rdata = pointsman_wire::ShowRdata {
                rtype: set.rtype,
                rdata,
            };
            let _ = writeln!(
                text,
                ";   {} {} {} {rdata}",
                ShowName(name),
                set.ttl,
                set.rtype
            );
        }
    }

    Ok(text)
}
