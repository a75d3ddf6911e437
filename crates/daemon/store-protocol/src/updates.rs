//! How updates are stored.
//!
//! | key | value |
//! |---|---|
//! | `update/ZONE` | the zone's [`ZoneHead`] |
//! | `records/ZONE/NAME/TYPE` | one set, as a JSON string: a line `TTL TIME KEY`, then a line for each record |
//!
//! A set that is listed in the head takes precedence over its own key. Earlier releases list all
//! sets there and know no other keys. This release lists the sets of a message that is too large
//! for one transaction, and moves them to their own keys later. So one mechanism migrates a zone
//! and keeps large messages atomic.

use std::sync::Arc;

use crate::{SETS, StateKey};
use pointsman_base::Timestamp;
use pointsman_transfer::Serial;
use pointsman_update::{Format, Rrset, UpdatedSet, ZoneUpdates};
use pointsman_wire::{Name, RecordType, ShowName, ShowRdata};
use pointsman_zone::parse_rdata;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Identifies a set within its zone: the name in wire form, and the type.
pub type SetKey = (Vec<u8>, RecordType);

/// The stored value of a zone.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ZoneHead {
    /// The serial of its last update.
    pub serial: Serial,
    sets: Vec<ListedSet>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
    /// Whether sets have keys of their own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    split: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ListedSet {
    name: Name,
    #[serde(rename = "type")]
    rtype: String,
    ttl: u32,
    /// The data of each record, as a zone file has it. Empty: the set was deleted.
    records: Vec<String>,
    by: String,
    at: Timestamp,
    /// The set was reset to the zone file, regardless of its own key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    reset: bool,
}

impl ZoneHead {
    /// The head of a zone that lists these sets.
    pub fn of<'k>(zone: &ZoneUpdates, listed: impl IntoIterator<Item = &'k SetKey>) -> Self {
        let sets = listed.into_iter().filter_map(|(name, rtype)| {
            let updated = zone.get(name, *rtype);
            Some(ListedSet {
                name: Name::from_wire(name).ok()?,
                rtype: rtype.to_string(),
                ttl: updated.map_or(0, |updated| updated.set.ttl),
                records: updated
                    .into_iter()
                    .flat_map(|updated| texts(&updated.set))
                    .collect(),
                by: updated.map_or_else(String::new, |updated| updated.by.to_string()),
                at: updated.map(|updated| updated.at).unwrap_or_default(),
                reset: updated.is_none(),
            })
        });
        Self {
            serial: zone.serial,
            sets: sets.collect(),
            at: zone.at,
            split: zone.format == Format::KeyPerSet,
        }
    }

    /// When the zone's last update was accepted.
    pub fn last_update(&self) -> Option<Timestamp> {
        self.sets.iter().map(|set| set.at).chain(self.at).max()
    }

    /// Applies everything but the listed sets to a zone.
    pub fn describe(&self, zone: &mut ZoneUpdates) {
        zone.serial = self.serial;
        zone.at = self.at;
        zone.format = if self.split {
            Format::KeyPerSet
        } else {
            Format::OneValue
        };
    }

    /// The listed sets; `None` for one that the zone's file decides on.
    pub fn listed(self) -> impl Iterator<Item = (SetKey, Option<UpdatedSet>)> {
        self.sets.into_iter().filter_map(
            |ListedSet {
                 name,
                 rtype,
                 ttl,
                 records,
                 by,
                 at,
                 reset,
             }| {
                let rtype = RecordType::parse(rtype.as_bytes())?;
                let records = records
                    .iter()
                    .filter_map(|text| parse_rdata(rtype, text, &[0]).ok())
                    .collect();
                let updated = UpdatedSet {
                    set: Rrset {
                        rtype,
                        ttl,
                        records,
                    },
                    by: by.into(),
                    at,
                };
                Some((
                    (name.as_wire().to_vec(), rtype),
                    (!reset).then_some(updated),
                ))
            },
        )
    }

    /// The state key and the value.
    pub fn entry(&self, apex: &[u8]) -> (String, Option<Value>) {
        let value = serde_json::to_value(self).expect("names and records are strings");
        (
            StateKey::Update(&ShowName(apex).to_string()).to_string(),
            Some(value),
        )
    }
}

fn texts(set: &Rrset) -> impl Iterator<Item = String> {
    set.records.iter().map(|rdata| {
        ShowRdata {
            rtype: set.rtype,
            rdata,
        }
        .to_string()
    })
}

/// The state key of a set.
pub fn set_key(apex: &[u8], (name, rtype): &SetKey) -> String {
    // Names of classless reverse zones have slashes (RFC 2317).
    let part = |name: &[u8]| ShowName(name).to_string().replace('/', "\\047");
    format!("{SETS}{}/{}/{rtype}", part(apex), part(name))
}

/// The state key of a set, and its value in a version of its zone.
pub fn set_entry(apex: &[u8], zone: &ZoneUpdates, key: &SetKey) -> (String, Option<Value>) {
    let value = zone.get(&key.0, key.1).map(|UpdatedSet { set, by, at }| {
        let lines: Vec<String> = std::iter::once(format!("{} {at} {by}", set.ttl))
            .chain(texts(set))
            .collect();
        Value::String(lines.join("\n"))
    });
    (set_key(apex, key), value)
}

/// Reads what follows [`SETS`] in a state key, and the key's value. Returns the zone's apex and the
/// set.
///
/// # Errors
/// What cannot be read.
pub fn read_set(
    key: &str,
    text: Option<&str>,
) -> Result<(Name, SetKey, Option<UpdatedSet>), String> {
    let mut parts = key.splitn(3, '/');
    let mut name = || Name::parse(parts.next().unwrap_or_default()).map_err(|why| why.to_string());
    let apex = name()?;
    let name = name()?;
    let rtype = parts
        .next()
        .and_then(|rtype| RecordType::parse(rtype.as_bytes()))
        .ok_or("the key has no type")?;
    let updated = text.map(|text| {
        let text: String = serde_json::from_str(text).map_err(|why| why.to_string())?;
        let mut lines = text.split('\n');
        let mut fields = lines.next().unwrap_or_default().split(' ');
        let ttl = fields
            .next()
            .and_then(|ttl| ttl.parse().ok())
            .ok_or("it has no TTL")?;
        let at = fields
            .next()
            .and_then(|at| at.parse().ok())
            .ok_or("it has no time")?;
        let by = Arc::from(fields.next().unwrap_or_default());
        let records = lines
            .map(|line| parse_rdata(rtype, line, &[0]))
            .collect::<Result<_, _>>()?;
        Ok::<_, String>(UpdatedSet {
            set: Rrset {
                rtype,
                ttl,
                records,
            },
            by,
            at,
        })
    });
    Ok((apex, (name.as_wire().to_vec(), rtype), updated.transpose()?))
}
