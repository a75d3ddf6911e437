//! Compares the NS records and the glue at the parent with the zone.

use std::net::IpAddr;

use pointsman_wire::{Name, Rcode};

use super::{Expected, Response, Survey};
use crate::Urgency::{Error, Note, Warning};
use crate::{Diagnosis, Kind};

/// Whether the parent leads resolvers to the zone's servers.
pub fn delegation(survey: &Survey) -> Vec<Diagnosis> {
    let zone = &survey.expected.zone;
    let mut found = survey.at_each_parent(
        |parent| &parent.referral,
        |response| referral(&survey.expected, response),
    );
    let failure = match &survey.resolved {
        Some(Ok(response)) if response.rcode() != Rcode::NOERROR => {
            Some(response.rcode().to_string())
        }
        Some(Err(why)) => Some(why.to_string()),
        Some(Ok(_)) | None => None,
    };

    let fix = "fix the other findings, and open port 53 to all clients; then wait for the \
               resolver's cache to expire, or flush it";
    found.extend(failure.map(|why| {
        Diagnosis::new(
            Error,
            Kind::Unresolvable,
            format!("the resolver cannot resolve {zone}: {why}"),
            fix,
        )
    }));
    found
}

fn referral(expected: &Expected, response: &Response) -> Option<Vec<Diagnosis>> {
    let zone = &expected.zone;
    let listed = response.name_servers(zone);
    let own = &expected.name_servers;
    match (listed.is_empty(), response.is_authoritative()) {
        (true, false) => return None,
        (true, true) => {
            let fix = add(own.keys().flat_map(|host| records(expected, host)));
            return Some(vec![Diagnosis::new(
                Error,
                Kind::NotDelegated,
                format!("the parent does not delegate {zone}"),
                fix,
            )]);
        }
        (false, true) => {
            let message = format!(
                "the parent's server also serves {zone}, so it does not show the delegation"
            );
            return Some(vec![Diagnosis::new(
                Note,
                Kind::NotChecked,
                message,
                "compare the NS records in both zone files",
            )]);
        }
        (false, false) => {}
    }

    let mut found = Vec::new();
    for host in listed.iter().filter(|host| !own.contains_key(host)) {
        let message =
            format!("the parent delegates {zone} to {host}, which the zone does not list");
        found.push(Diagnosis::new(
            Error,
            Kind::NsDiffers,
            message,
            "remove that NS record from the parent zone, or add it to the zone file",
        ));
    }

    for host in own.keys() {
        if listed.contains(host) {
            found.extend(glue(expected, host, response));
        } else {
            let message = format!("the parent does not list {host} as a name server of {zone}");
            found.push(Diagnosis::new(
                Warning,
                Kind::NsDiffers,
                message,
                add(records(expected, host)),
            ));
        }
    }

    Some(found)
}

fn glue(expected: &Expected, host: &Name, response: &Response) -> Vec<Diagnosis> {
    let Some(Some(own)) = expected.name_servers.get(host) else {
        return Vec::new();
    };

    let glue = response.addresses(host);
    let stale = glue.difference(own).map(|address| {
        let message =
            format!("the parent has the address {address} for {host}, but the zone does not");
        Diagnosis::new(
            Error,
            Kind::GlueDiffers,
            message,
            format!(
                "correct the zone file, or remove from the parent zone:\n{}",
                address_record(host, address)
            ),
        )
    });
    let needed = if host.is_at_or_under(&expected.zone) {
        own.difference(&glue).collect()
    } else {
        Vec::new()
    };
    let missing = needed.into_iter().map(|address| {
        let message = format!("the parent lacks the glue {address} for {host}");
        Diagnosis::new(
            if glue.is_empty() { Error } else { Warning },
            Kind::GlueMissing,
            message,
            add([address_record(host, address)]),
        )
    });
    stale.chain(missing).collect()
}

/// The records that delegate the zone to one server.
fn records(expected: &Expected, host: &Name) -> Vec<String> {
    let glue = if host.is_at_or_under(&expected.zone) {
        expected.name_servers[host].as_ref()
    } else {
        None
    };
    std::iter::once(format!("{} NS {host}", expected.zone))
        .chain(
            glue.into_iter()
                .flatten()
                .map(|address| address_record(host, address)),
        )
        .collect()
}

fn address_record(host: &Name, address: &IpAddr) -> String {
    format!(
        "{host} {} {address}",
        if address.is_ipv4() { "A" } else { "AAAA" }
    )
}

fn add(records: impl IntoIterator<Item = String>) -> String {
    format!(
        "add to the parent zone:\n{}",
        Vec::from_iter(records).join("\n")
    )
}
