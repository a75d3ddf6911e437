//! Warns of an SOA record that makes caches keep a service's empty answer after a recovery.
//!
//! Pointsman gives such an answer the service's short TTL. But Unbound keeps one copy of a zone's
//! SOA record for all negative answers, and passes on that copy's TTL. A cache behind it then has
//! no address for as long as the zone's negative TTL.

use pointsman_base::{Diagnostics, show_span};
use pointsman_config::{AllDown, Config, Service};
use pointsman_wire::{Name, RecordType, ShowRdata};
use pointsman_zone::Zone;

use crate::generated_zone::NEGATIVE_TTL;

/// Checks the SOA record of every zone that has such a service.
pub(super) fn check_negative_ttls(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    let mut is_reported = vec![false; zones.len()];
    for service in config.services.values().filter(|it| may_be_empty(it)) {
        for (name, _) in &service.names {
            let above = zones.iter().enumerate();
            let above = above.filter(|(_, zone)| name.is_at_or_under(zone.apex()));
            if let Some((position, zone)) = above.max_by_key(|(_, it)| it.apex().as_wire().len())
                && !is_reported[position]
            {
                is_reported[position] = warn(zone, name, service, diagnostics).is_some();
            }
        }
    }
}

/// Whether a type of records comes and goes with the health of the regions.
fn may_be_empty(service: &Service) -> bool {
    // The families of an alias target are not known here.
    let is_known = |rtype: &RecordType| {
        service.aliases.is_empty() || !matches!(*rtype, RecordType::A | RecordType::AAAA)
    };
    let mut types = service.answers.values().map(|records| {
        let types = records.sets().map(|(rtype, _)| rtype);
        Vec::from_iter(types.filter(is_known))
    });
    let first = types.next();

    service.all_down == AllDown::Nodata || types.any(|other| Some(other) != first)
}

/// `None` if the zone's negative TTL is short enough.
fn warn(zone: &Zone, name: &Name, service: &Service, diagnostics: &mut Diagnostics) -> Option<()> {
    let apex = zone.apex();
    let soa = zone.set(apex.as_wire(), RecordType::SOA)?;
    let (others, minimum) = soa.rdatas().next()?.split_last_chunk()?;

    let seconds = u32::from_be_bytes(*minimum).min(soa.ttl());
    let kept = std::time::Duration::from_secs(seconds.into());
    if seconds <= NEGATIVE_TTL || kept <= service.ttl.max {
        return None;
    }

    let corrected = ShowRdata {
        rtype: RecordType::SOA,
        rdata: &[others, &NEGATIVE_TTL.to_be_bytes()].concat(),
    };
    diagnostics
        .warn(
            &soa.place(0),
            format!(
                "{name} can have an empty answer during an outage, and this SOA record lets caches \
                 keep that answer for {}",
                show_span(kept)
            ),
        )
        .help(format!(
            "lower its last number (MINIMUM), and raise the serial: `{apex} {} IN SOA {corrected}`",
            soa.ttl()
        ));
    Some(())
}
