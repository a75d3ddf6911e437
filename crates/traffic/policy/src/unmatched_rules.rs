//! Warns about policy rules that can never match, and about distances that cannot be measured.

use std::collections::HashSet;

use pointsman_base::{Diagnostics, nearest};
use pointsman_config::{Config, Country, Who};
use pointsman_geo::{Code, GeoWorld};

/// Every value that the geo data and network lists have for any client.
#[derive(Default)]
struct Known<'w> {
    continents: HashSet<Code>,
    countries: HashSet<Code>,
    parts: HashSet<(Code, &'w str)>,
    asns: HashSet<u32>,
    labels: HashSet<&'w str>,
    has_locations: bool,
}

impl<'w> Known<'w> {
    fn of(world: &'w GeoWorld) -> Self {
        let mut known = Self::default();
        for facts in world.facts() {
            known.continents.extend(facts.continent);
            known.countries.extend(facts.country);
            known.parts.extend(
                facts
                    .country
                    .zip(facts.subdivision.as_ref().map(|part| part.as_str())),
            );
            known.asns.extend(facts.asn);
            known.has_locations |= facts.location.is_some();
            known
                .labels
                .extend(facts.networks.iter().map(|label| &**label));
        }

        known
    }

    /// The values in a rule that no client network has, as text.
    fn lacks(&self, who: &Who) -> Vec<String> {
        let has_country = |country: &&Country| match &country.part {
            Some(part) => self.parts.contains(&(country.code, part.as_str())),
            None => self.countries.contains(&country.code),
        };
        let texts = |values: &mut dyn Iterator<Item = String>| values.collect();
        match who {
            Who::Networks(labels) => texts(
                &mut labels
                    .iter()
                    .filter(|label| !self.labels.contains(label.as_str()))
                    .cloned(),
            ),
            Who::Asns(numbers) => texts(
                &mut numbers
                    .iter()
                    .filter(|asn| !self.asns.contains(asn))
                    .map(|asn| format!("AS{asn}")),
            ),
            Who::Countries(countries) => texts(
                &mut countries
                    .iter()
                    .filter(|country| !has_country(country))
                    .map(Country::to_string),
            ),
            Who::Continents(codes) => texts(
                &mut codes
                    .iter()
                    .filter(|code| !self.continents.contains(*code))
                    .map(|code| code.escape_ascii().to_string()),
            ),
        }
    }
}

/// Warns about each policy rule and view that can never match because no client network has its
/// value, and about each `nearest` policy if there is no location data.
pub fn idle_rules(config: &Config, world: &GeoWorld) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    let services = &config.services;
    let views = config.zones.iter().flat_map(|zone| &zone.views);
    let views: Vec<_> = views
        .map(|view| (Who::Networks(vec![view.label.clone()]), view.place.clone()))
        .collect();
    if views.is_empty()
        && services
            .values()
            .all(|service| service.rules.is_empty() && service.nearest.is_empty())
    {
        return diagnostics;
    }

    let known = Known::of(world);
    for (who, place) in services
        .values()
        .flat_map(|service| &service.rules)
        .chain(&views)
    {
        let lacks = known.lacks(who);
        if !lacks.is_empty() {
            let message = format!("no geo data or network list contains {}", lacks.join(", "));
            let meant = match who {
                Who::Networks(_) => lacks
                    .iter()
                    .find_map(|label| nearest(label, known.labels.iter().copied())),
                _ => None,
            };
            diagnostics.warn(place, message).help(match meant {
                Some(meant) => format!("did you mean `{meant}`?"),
                None => {
                    "add a database or a list of networks that contains it under `geo:`, or remove \
                     it here"
                        .to_owned()
                }
            });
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
