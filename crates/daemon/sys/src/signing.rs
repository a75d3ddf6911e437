//! Checks of zone files that depend on whether the zone is signed here.

use std::time::Duration;

use pointsman_base::{Diagnostics, show_span};
use pointsman_config::{Config, Dnssec};
use pointsman_wire::{Name, RecordType};
use pointsman_zone::Zone;

/// Types that signing creates to prove answers. Those from a zone file are never sent.
const PROOFS: [RecordType; 4] = [
    RecordType::RRSIG,
    RecordType::NSEC,
    RecordType::NSEC3,
    RecordType::NSEC3PARAM,
];
/// Types that publish the keys of a zone.
const KEYS: [RecordType; 3] = [RecordType::DNSKEY, RecordType::CDS, RecordType::CDNSKEY];

/// Checks zones for records that only signing may create, and signed zones for TTLs that are too
/// long.
pub(super) fn check_signing(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    check_records(zones, config, diagnostics);
    check_ttls(zones, config, diagnostics);
}

/// A zone that is signed here must not contain signatures, nor the keys that made them. One that is
/// not signed here must not contain signatures either: they would be left out of answers, and
/// validators that follow the parent to the zone's keys would take every answer for a forged one.
fn check_records(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    for zone in zones {
        let apex = zone.apex();
        let is_signed = config
            .zones
            .iter()
            .any(|file| file.name == *apex && file.dnssec.is_some());
        let mut sets = zone.owners().flat_map(|owner| owner.sets());
        let is_odd =
            |rtype: RecordType| PROOFS.contains(&rtype) || (is_signed && KEYS.contains(&rtype));
        let Some(set) = sets.find(|set| is_odd(set.rtype())) else {
            continue;
        };

        let rtype = set.rtype();
        let keys = format!(
            "if the parent has a DS record for the zone's keys, import them first: `pointsman keys \
             import {apex}`"
        );
        let (message, help) = if is_signed {
            (
                format!("a record of type {rtype} in a zone that is signed here"),
                format!(
                    "leave out all records that signing makes (RRSIG, NSEC, NSEC3, NSEC3PARAM, \
                     DNSKEY, CDS, CDNSKEY); {keys}"
                ),
            )
        } else {
            (
                format!(
                    "a record of type {rtype} in a zone without `dnssec:`: signatures from zone \
                     files are never served"
                ),
                format!(
                    "provide the unsigned file, and write `dnssec: {{}}` to have it signed here; \
                     {keys}. Without RRSIG, NSEC, NSEC3 and NSEC3PARAM the zone is served \
                     unsigned, which is safe only if the parent has no DS record for it"
                ),
            )
        };

        diagnostics.error(&set.place(0), message).help(help);
    }
}

/// A rollover waits until no cache needs the old key. That time is computed from `max_ttl`, so no
/// record set of a signed zone may have a longer TTL.
fn check_ttls(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    let signed = |name: &Name| {
        let zone = config
            .zones
            .iter()
            .filter(|zone| name.is_at_or_under(&zone.name));
        zone.max_by_key(|zone| zone.name.as_wire().len())?
            .dnssec
            .as_ref()
    };

    let too_long = |ttl: Duration, dnssec: &Dnssec| ttl > dnssec.policy.timing.max_ttl;
    let seconds = |ttl: u32| Duration::from_secs(ttl.into());
    let help =
        "lower that TTL, or raise `max_ttl` under `dnssec:`; rollovers take that much longer then";
    for zone in zones {
        let Some(dnssec) = signed(zone.apex()) else {
            continue;
        };

        let sets = zone.owners().flat_map(|owner| owner.sets());

        // One report is enough: the others are as easily found.
        if let Some(set) = sets
            .into_iter()
            .find(|set| too_long(seconds(set.ttl()), dnssec))
        {
            let max = show_span(dnssec.policy.timing.max_ttl);
            diagnostics
                .error(
                    &set.place(0),
                    format!(
                        "a TTL of {} in a signed zone whose `max_ttl` is {max}",
                        show_span(seconds(set.ttl()))
                    ),
                )
                .help(help);
        }
    }

    for service in config.services.values() {
        for (name, place) in &service.names {
            let Some(dnssec) = signed(name).filter(|dnssec| too_long(service.ttl.max, dnssec))
            else {
                continue;
            };

            let max = show_span(dnssec.policy.timing.max_ttl);
            diagnostics
                .error(
                    place,
                    format!(
                        "a `ttl: max` of {} in a signed zone whose `max_ttl` is {max}",
                        show_span(service.ttl.max)
                    ),
                )
                .help(help);
        }
    }
}
