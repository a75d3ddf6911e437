//! Explains the order that `fastest` gives a client, and warns if the policy lacks its data.

use std::net::IpAddr;

use pointsman_base::Diagnostics;
use pointsman_config::{Config, Fastest, Policy};
use pointsman_geo::{GeoWorld, NetworkFacts};

use crate::proximity::{by_latency, distance_km};
use crate::tree::matching_rules;

/// One line for each `fastest` that applies to a client: its regions in order, with the numbers
/// that decided.
pub fn explain_fastest(policy: &Policy, world: &GeoWorld, client: IpAddr) -> Vec<String> {
    let explain_part = |part: &Policy| explain_fastest(part, world, client);
    let facts = world.lookup(client).facts;

    match policy {
        Policy::Fastest(fastest) => vec![describe_order(fastest, world, client, facts)],
        Policy::Geo(geo) => {
            let rules = matching_rules(geo, facts)
                .into_iter()
                .map(|position| &geo.rules[position].to);
            rules
                .chain([&*geo.default])
                .flat_map(explain_part)
                .collect()
        }
        Policy::Region(_)
        | Policy::Failover(_)
        | Policy::Weighted(_)
        | Policy::All(_)
        | Policy::Several { .. }
        | Policy::Nearest(_)
        | Policy::Sticky(_) => policy.parts().flat_map(explain_part).collect(),
    }
}

/// Lists the regions in the order that a client gets, each with its round-trip time or distance,
/// and says where that order comes from.
fn describe_order(
    policy: &Fastest,
    world: &GeoWorld,
    client: IpAddr,
    facts: &NetworkFacts,
) -> String {
    let entry = world.measured(client);
    let latency_order = facts.by_latency.as_deref().unwrap_or_default();
    let is_measured = !policy.measured(latency_order).is_empty();

    let mut times = Vec::new();
    let mut regions = Vec::new();
    for region in by_latency(policy, facts) {
        let position = policy
            .regions
            .iter()
            .position(|(id, _)| *id == region)
            .unwrap_or_default();
        let name = &policy.names[position];
        let (_, location) = policy.regions[position];

        if is_measured
            && let Some(entry) = entry
            && let Some((_, time)) = entry.times().find(|(other, _)| other == name)
        {
            times.push(time);
            regions.push(format!("{name} {time} ms"));
        } else if let Some(client) = facts.location {
            regions.push(format!("{name} {:.0} km", distance_km(client, location)));
        } else if is_measured {
            regions.push(format!("{name} not measured"));
        } else {
            regions.push(name.clone());
        }
    }

    let fallback = match facts.location {
        Some(_) => "by distance",
        None => "as listed, because the client's location is unknown",
    };
    let reason = match (entry, world.latency()) {
        (Some(entry), _) if is_measured => {
            let note = if times.is_sorted() {
                ""
            } else {
                "; small gains do not change the order, and the last regions follow by distance"
            };
            format!(
                "medians of {} samples for {}{note}",
                entry.samples, entry.group
            )
        }
        (Some(entry), _) => {
            format!(
                "{} has fewer than two of these regions measured; {fallback}",
                entry.group
            )
        }
        (None, None) => format!("`geo.latency` is not set; {fallback}"),
        (None, Some(latency)) if latency.map.is_none() => {
            format!("no latency map is loaded; {fallback}")
        }
        (None, Some(_)) => format!("the latency map has no group for this client; {fallback}"),
    };

    format!("fastest: {} ({reason})", regions.join(", "))
}

/// Warns about each service with `fastest` that has no map to follow, or no locations to fall back
/// on.
pub fn fastest_warnings(config: &Config, world: &GeoWorld) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    let mut has_locations = None;

    for service in config.services.values() {
        if !service.policy.uses_latency() {
            continue;
        }

        if config.geo.latency.is_none() {
            diagnostics
                .warn(
                    &service.place,
                    "there is no latency map, so `fastest` works like `nearest`",
                )
                .help(
                    "set `geo: {latency: FILE}`, and write that file with `pointsman latency \
                     build`",
                );
        }

        // The search is costly, so it is done at most once, and only if a service needs it.
        let has_locations =
            *has_locations.get_or_insert_with(|| world.any_facts(|facts| facts.location.is_some()));
        if !has_locations {
            diagnostics
                .warn(
                    &service.place,
                    "there is no location data, so `fastest` sends unmeasured clients to the first \
                     fit region",
                )
                .help("list a database with locations under `geo:`, such as GeoLite2-City");
        }
    }

    diagnostics
}
