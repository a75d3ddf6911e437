//! Warns about policy rules that can never match, and about distances that cannot be measured.

use std::collections::HashSet;

use pointsman_base::{Diagnostics, nearest};
use pointsman_config::{Config, Country, Who};
use pointsman_geo::{Code, GeoWorld};

/// Every value that the geo data and network lists have for any client.
#[derive(Default)]
struct KnownValues<'w> {
    continents: HashSet<Code>,
    countries: HashSet<Code>,
    /// Each with the code of its country.
    subdivisions: HashSet<(Code, &'w str)>,
    asns: HashSet<u32>,
    labels: HashSet<&'w str>,
    has_locations: bool,
}

impl<'w> KnownValues<'w> {
    fn of(world: &'w GeoWorld) -> Self {
        let mut known = Self::default();
        for facts in world.facts() {
            known.continents.extend(facts.continent);
            known.countries.extend(facts.country);
            known.asns.extend(facts.asn);
            known
                .labels
                .extend(facts.networks.iter().map(|label| &**label));
            known.has_locations |= facts.location.is_some();

            if let Some(country) = facts.country
                && let Some(subdivision) = &facts.subdivision
            {
                known.subdivisions.insert((country, subdivision.as_str()));
            }
        }

        known
    }

    /// The values in a rule that no client network has, as text.
    fn missing_values(&self, clients: &Who) -> Vec<String> {
        match clients {
            Who::Networks(labels) => labels
                .iter()
                .filter(|label| !self.labels.contains(label.as_str()))
                .cloned()
                .collect(),
            Who::Asns(numbers) => numbers
                .iter()
                .filter(|asn| !self.asns.contains(asn))
                .map(|asn| format!("AS{asn}"))
                .collect(),
            Who::Countries(countries) => countries
                .iter()
                .filter(|country| !self.has_country(country))
                .map(Country::to_string)
                .collect(),
            Who::Continents(codes) => codes
                .iter()
                .filter(|code| !self.continents.contains(*code))
                .map(|code| code.escape_ascii().to_string())
                .collect(),
        }
    }

    fn has_country(&self, country: &Country) -> bool {
        match &country.part {
            Some(subdivision) => self
                .subdivisions
                .contains(&(country.code, subdivision.as_str())),
            None => self.countries.contains(&country.code),
        }
    }

    /// Advice for a rule with missing values. It suggests a similar network label if there is one.
    fn help(&self, clients: &Who, missing: &[String]) -> String {
        if matches!(clients, Who::Networks(_)) {
            for label in missing {
                if let Some(meant) = nearest(label, self.labels.iter().copied()) {
                    return format!("did you mean `{meant}`?");
                }
            }
        }

        "add a database or a list of networks that contains it under `geo:`, or remove it here"
            .to_owned()
    }
}

/// Warns about each policy rule and view that can never match because no client network has its
/// value, and about each `nearest` policy if there is no location data.
pub fn unmatched_rule_warnings(config: &Config, world: &GeoWorld) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    let services = &config.services;
    let view_rules: Vec<_> = config
        .zones
        .iter()
        .flat_map(|zone| &zone.views)
        .map(|view| (Who::Networks(vec![view.label.clone()]), view.place.clone()))
        .collect();

    let has_geo_policies = services
        .values()
        .any(|service| !service.rules.is_empty() || !service.nearest.is_empty());
    if !has_geo_policies && view_rules.is_empty() {
        return diagnostics;
    }

    let known = KnownValues::of(world);
    let policy_rules = services.values().flat_map(|service| &service.rules);
    for (clients, place) in policy_rules.chain(&view_rules) {
        let missing = known.missing_values(clients);
        if !missing.is_empty() {
            let message = format!(
                "no geo data or network list contains {}",
                missing.join(", ")
            );
            diagnostics
                .warn(place, message)
                .help(known.help(clients, &missing));
        }
    }

    if !known.has_locations {
        for place in services.values().flat_map(|service| &service.nearest) {
            diagnostics
                .warn(
                    place,
                    "there is no location data, so `nearest` sends all clients to the first fit \
                     region",
                )
                .help(
                    "list a database with locations under `geo:`, such as GeoLite2-City, or write \
                     `failover`",
                );
        }
    }

    diagnostics
}
