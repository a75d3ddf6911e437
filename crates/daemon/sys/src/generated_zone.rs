//! The records of a zone that the configuration declares by its name servers.

use std::path::Path;

use pointsman_base::{Diagnostics, SourceText};
use pointsman_config::{Config, SerialPolicy, ZoneFile, ZoneServer};
use pointsman_wire::RecordType;
use pointsman_zone::{self as zone, Zone};

use crate::previous_zone::Older;

/// The SOA record's MINIMUM, in seconds. Resolvers keep an empty answer for this long.
pub(super) const NEGATIVE_TTL: u32 = 30;

/// Generates the SOA record, the NS records and the addresses of the name servers.
pub(super) fn generated_zone(
    config: &Config,
    zone: &ZoneFile,
    servers: &[ZoneServer],
    older: Older<'_>,
) -> Result<(Zone, Diagnostics), Diagnostics> {
    // The counter starts above this serial. If the zone has had a file, secondary servers have that
    // file's serial, and would ignore lower ones. A serial that is not counted is served as it is,
    // and so must not depend on the history of a site.
    let serial = if zone.serial == SerialPolicy::Keep {
        None
    } else {
        older.version(config, &zone.name).as_ref().and_then(serial)
    };
    let serial = serial.unwrap_or(1);

    let mut text = String::from("$TTL 1h\n");
    if let Some(ZoneServer { name, .. }) = servers.first() {
        text += &format!("@ SOA {name} hostmaster {serial} 1h 15m 14d {NEGATIVE_TTL}\n");
    }
    for ZoneServer { name, addresses } in servers {
        text += &format!("@ NS {name}\n");
        for address in addresses {
            let rtype = if address.is_ipv4() { "A" } else { "AAAA" };
            text += &format!("{name} {rtype} {address}\n");
        }
    }

    let source = SourceText::new(zone.describe_source(), text);
    zone::parse(&source, &zone.name, &mut |_: &Path| {
        Err("a generated zone includes no files".to_owned())
    })
}

fn serial(zone: &Zone) -> Option<u32> {
    let soa = zone.set(zone.apex().as_wire(), RecordType::SOA)?;

    // The serial is the first of the five numbers at the end of the record.
    let numbers: &[u8; 20] = soa.rdatas().next()?.last_chunk()?;
    Some(u32::from_be_bytes(*numbers.first_chunk()?))
}
