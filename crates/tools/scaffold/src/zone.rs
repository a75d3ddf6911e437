//! Writes the zone, and its delegation for the parent zone.

use crate::blueprint::Blueprint;

pub(crate) fn own(plan: &Blueprint) -> String {
    let zone = &plan.zone;
    let name = &plan.service;
    let primary = &plan.answers.name_servers[0].site;
    format!(
        "; The static records. {name} is a service in the configuration, and must not be listed \
         here.\n\
         ; The numbers are the serial, refresh, retry, expiry, and the TTL of negative answers.\n\
         $ORIGIN {zone}.\n$TTL 3600\n@ IN SOA {primary} hostmaster 1 1h 15m 14d 30\n{}",
        name_servers(plan)
    )
}

pub(crate) fn delegation(plan: &Blueprint) -> String {
    format!(
        "; Add these records to the parent zone of {}. Pointsman does not read this file.\n{}",
        plan.zone,
        name_servers(plan)
    )
}

/// The NS records and their addresses, which must be the same in both zones.
pub(crate) fn name_servers(plan: &Blueprint) -> String {
    let zone = &plan.zone;
    let servers = &plan.answers.name_servers;
    let names = servers
        .iter()
        .map(|it| format!("{zone}. 3600 IN NS {}.{zone}.\n", it.site));
    let addresses = servers.iter().map(|it| {
        let rtype = if it.address.is_ipv4() { "A" } else { "AAAA" };
        format!("{}.{zone}. 3600 IN {rtype} {}\n", it.site, it.address)
    });
    names.chain(addresses).collect()
}
