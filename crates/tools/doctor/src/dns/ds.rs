//! Compares the parent's DS records with the keys that each server publishes. The daemon compares
//! them only with its own keys, and only for zones that it signs.

use std::collections::BTreeSet;

use pointsman_base::listed;
use pointsman_wire::{Name, RecordType};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, digest};

use super::Survey;
use crate::Urgency::{Error, Warning};
use crate::{Diagnosis, Kind};

/// Whether the DS records name a key of every server.
pub fn ds_records(survey: &Survey) -> Vec<Diagnosis> {
    survey.at_each_parent(
        |parent| &parent.ds,
        |response| {
            response.is_authoritative().then(|| {
                compare(
                    survey,
                    &response.data(&survey.expected.zone, RecordType::DS),
                )
            })
        },
    )
}

fn compare(survey: &Survey, records: &BTreeSet<&[u8]>) -> Vec<Diagnosis> {
    let zone = &survey.expected.zone;
    let served: Vec<_> = survey
        .servers
        .iter()
        .filter_map(|it| Some((it, it.dnskeys(zone)?)))
        .collect();
    if served.is_empty() {
        return survey.nothing_to_compare();
    }

    let is_signed = served.iter().any(|(_, keys)| !keys.is_empty());
    if records.is_empty() {
        let fix = format!(
            "wait as long as `pointsman keys status {zone}` says, then give the parent the output \
             of `pointsman keys ds {zone}`"
        );
        return Vec::from_iter(is_signed.then(|| {
            Diagnosis::new(
                Warning,
                Kind::DsMissing,
                format!("{zone} is signed, but the parent has no DS record"),
                fix,
            )
        }));
    }

    let records = used_by_resolvers(records);
    if records.is_empty() {
        let what = format!(
            "resolvers treat {zone} as unsigned, because they support none of its DS records"
        );
        let fix = format!(
            "remove the DS records, or replace them with the output of `pointsman keys ds {zone}`"
        );
        return vec![Diagnosis::new(Warning, Kind::DsDiffers, what, fix)];
    }

    let unmatched = served.iter().filter(|(_, keys)| {
        !keys
            .iter()
            .any(|key| records.iter().any(|ds| names(ds, zone, key)))
    });
    let unmatched: Vec<_> = unmatched.map(|(server, _)| server.to_string()).collect();
    let fix = match unmatched.len() {
        0 => return Vec::new(),
        some if some < served.len() => "give those servers the keys of the others".to_owned(),
        _ if is_signed => format!(
            "restore the keys, or replace the DS records with the output of `pointsman keys ds \
             {zone}`"
        ),
        _ => "remove the DS records from the parent zone, or restore the keys and `dnssec`"
            .to_owned(),
    };

    vec![Diagnosis::new(
        Error,
        Kind::DsDiffers,
        format!(
            "validating resolvers reject {zone}: no DS record matches a key of {}",
            listed(&unmatched)
        ),
        fix,
    )]
}

/// Resolvers ignore unknown algorithms (RFC 4035 §5.2), and SHA-1 next to a stronger digest (RFC
/// 4509 §3).
fn used_by_resolvers<'a>(records: &BTreeSet<&'a [u8]>) -> Vec<&'a [u8]> {
    let is_supported = |ds: &&[u8]| matches!(ds, [_, _, 5 | 7 | 8 | 10 | 13..=16, 1 | 2 | 4, ..]);
    let (sha1, stronger): (Vec<_>, Vec<_>) = records
        .iter()
        .copied()
        .filter(is_supported)
        .partition(|ds| ds[3] == 1);
    if stronger.is_empty() { sha1 } else { stronger }
}

/// Whether a DS record refers to a DNSKEY record (RFC 4034 §5.1).
fn names(ds: &[u8], zone: &Name, key: &[u8]) -> bool {
    let [high, low, algorithm, kind, hash @ ..] = ds else {
        return false;
    };

    let kind = match kind {
        1 => &SHA1_FOR_LEGACY_USE_ONLY,
        2 => &SHA256,
        4 => &SHA384,
        _ => return false,
    };
    u16::from_be_bytes([*high, *low]) == tag(key)
        && key.get(3) == Some(algorithm)
        && digest(kind, &[zone.as_wire(), key].concat()).as_ref() == hash
}

/// RFC 4034, appendix B.
fn tag(key: &[u8]) -> u16 {
    let sum: u32 = key
        .iter()
        .zip([8, 0].into_iter().cycle())
        .map(|(byte, shift)| u32::from(*byte) << shift)
        .sum();
    (sum + (sum >> 16)) as u16
}

pub(super) fn describe_keys(keys: &BTreeSet<&[u8]>) -> String {
    let tags: Vec<_> = keys.iter().map(|key| tag(key).to_string()).collect();
    if tags.is_empty() {
        "none".to_owned()
    } else {
        tags.join(" and ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_records_that_resolvers_use_count() {
        let [sha1, sha256, unknown]: [&[u8]; 3] =
            [&[0, 1, 13, 1, 9], &[0, 1, 13, 2, 9], &[0, 1, 200, 2, 9]];
        assert_eq!(used_by_resolvers(&[sha1, sha256].into()), [sha256]);
        assert_eq!(used_by_resolvers(&[sha1, unknown].into()), [sha1]);
        assert!(used_by_resolvers(&[unknown].into()).is_empty());
    }
}
