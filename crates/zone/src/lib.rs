//! Parses master files into a [`Zone`] (RFC 1035 §5).
//!
//! `lex` splits the text into entries and words, `read` turns these into records, `group` brings the records
//! of a name together, and `check` examines the whole zone. All mistakes are reported at once, each with its
//! file, line and column. Nothing here reads a file: the caller provides the texts.

mod characters;
mod check;
mod hints;
mod generate;
mod group;
mod lex;
mod model;
mod notes;
mod read;
mod single;

use std::sync::Arc;

pub use check::SET_OCTETS_MAX;
pub use model::{Owner, RecordSet, Zone, ZoneView};
pub use read::Include;
pub use single::parse_rdata;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use pointsman_wire::{Name, RecordType};

/// Parses a zone from its master file. `origin` is the zone's apex, and the first relative names are relative
/// to it. `include` provides the files that `$INCLUDE` names. It is called only for paths below the zone's
/// directory, never for absolute ones or those with `..`.
///
/// The zone and its warnings keep the texts in memory, because they refer to places in them.
///
/// # Errors
/// All mistakes in the file. If there are only warnings, they are returned with the zone.
pub fn parse(
    source: &Arc<SourceText>,
    origin: &Name,
    include: &mut Include<'_>,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    parse_with(source, origin, include, |zone, notes| check::check(zone, &SourceSpan::whole(source), notes))
}

/// Parses the file of a view: the record sets of a zone that differ for some clients. Otherwise like [`parse`].
///
/// # Errors
/// All mistakes in the file. If there are only warnings, they are returned with the records.
pub fn parse_view(
    source: &Arc<SourceText>,
    origin: &Name,
    include: &mut Include<'_>,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    parse_with(source, origin, include, check::check_view)
}

fn parse_with(
    source: &Arc<SourceText>,
    origin: &Name,
    include: &mut Include<'_>,
    check: impl FnOnce(&Zone, &mut notes::ZoneFindings),
) -> Result<(Zone, Diagnostics), Diagnostics> {
    let mut reader = read::Reader::new(origin, include);
    reader.file(source, origin.as_wire().to_vec());
    let read::Reader { gathered, mut notes, .. } = reader;
    let mut zone = None;
    if !notes.are_fatal() {
        let grouped = gathered.group(&mut notes);
        check(&grouped, &mut notes);
        zone = Some(grouped);
    }
    notes.into_diagnostics().unless_fatal(zone)
}

/// Builds a zone from records that were parsed before. They must be valid, and none may occur twice.
pub fn restore<'r>(
    origin: &Name,
    records: impl Iterator<Item = (&'r [u8], RecordType, u32, &'r [u8])>,
) -> Zone {
    let mut gathered = group::Gathered::new(origin);
    gathered.start_file(&SourceText::new(format!("{origin} as it is served"), ""));
    for (owner, rtype, ttl, rdata) in records {
        let (name_at, data_at) = (gathered.names.len(), gathered.data.len());
        gathered.names.extend_from_slice(owner);
        gathered.data.extend_from_slice(rdata);
        // This cannot fail: the zone was no smaller when it was first read.
        if let Ok(owner) = gathered.intern(name_at) {
            let _ = gathered.push(owner, rtype, ttl, data_at, 0, 0);
        }
    }
    gathered.group(&mut notes::ZoneFindings::default())
}

/// A vacant zone: it is ours but could not be loaded, and so has no records.
pub fn vacant(origin: &Name) -> Zone {
    restore(origin, std::iter::empty())
}

#[cfg(test)]
mod tests;
