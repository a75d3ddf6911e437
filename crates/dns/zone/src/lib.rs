//! Parses master files into a [`Zone`] (RFC 1035 §5).
//!
//! `lex` splits the text into entries and words, `read` turns these into records, `group` brings
//! the records of a name together, and `check` examines the whole zone. All errors are reported at
//! once, each with its file, line and column. The crate does no I/O: the caller provides the texts.
//! A zone is returned only if it has no errors, and its names are in lower case.

mod characters;
mod check;
mod generate;
mod group;
mod hints;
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

/// Parses a zone from its master file. `origin` is the zone's apex, and the first relative names
/// are relative to it. `include` provides the files that `$INCLUDE` names. It is called only for
/// paths below the zone's directory, never for absolute ones or those with `..`.
///
/// The zone and its warnings keep the texts in memory, because they refer to places in them.
///
/// # Errors
/// All diagnostics for the file. If there are only warnings, they are returned with the zone.
pub fn parse(
    source: &Arc<SourceText>,
    origin: &Name,
    include: &mut Include<'_>,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    parse_with(source, origin, include, |zone, notes| {
        check::check(zone, &SourceSpan::whole(source), notes);
    })
}

/// Parses the file of a view: the record sets of a zone that differ for some clients. Otherwise
/// like [`parse`].
///
/// # Errors
/// All diagnostics for the file. If there are only warnings, they are returned with the records.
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
    let read::Reader {
        builder, mut notes, ..
    } = reader;
    let mut zone = None;
    if !notes.has_errors() {
        let grouped = builder.group(&mut notes);
        check(&grouped, &mut notes);
        zone = Some(grouped);
    }

    notes.into_diagnostics().unless_fatal(zone)
}

/// Builds a zone from records that were parsed before. They must be valid, and none may occur
/// twice.
pub fn restore<'r>(
    origin: &Name,
    records: impl Iterator<Item = (&'r [u8], RecordType, u32, &'r [u8])>,
) -> Zone {
    let mut builder = group::ZoneBuilder::new(origin);
    builder.start_file(&SourceText::new(format!("{origin} as it is served"), ""));
    for (owner, rtype, ttl, rdata) in records {
        let name_at = builder.names.len();
        let data_at = builder.data.len();
        builder.names.extend_from_slice(owner);
        builder.data.extend_from_slice(rdata);
        // This cannot fail: the zone was no smaller when it was first read.
        if let Ok(owner) = builder.intern(name_at) {
            let _ = builder.push(owner, rtype, ttl, data_at, 0, 0);
        }
    }

    builder.group(&mut notes::ZoneFindings::default())
}

/// A placeholder without records for a configured zone that could not be loaded (a vacant zone).
pub fn vacant(origin: &Name) -> Zone {
    restore(origin, std::iter::empty())
}

#[cfg(test)]
mod tests;
