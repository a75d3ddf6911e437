//! Warns of records and services that point to names that do not exist in zones served here.
//!
//! A client that follows such a record gets NXDOMAIN. The most frequent cause is a full
//! name written without its final dot.

use std::collections::HashSet;

use pointsman_base::Diagnostics;
use pointsman_config::Config;
use pointsman_wire::{
    Name, RecordType, ShowName, is_at_or_under, is_wildcard, parent, split_rdata, suffixes,
};
use pointsman_zone::Zone;

/// Record types that point clients to another name. Name servers are checked with their zone.
const LEADING: [RecordType; 5] = [
    RecordType::CNAME,
    RecordType::MX,
    RecordType::SRV,
    RecordType::SVCB,
    RecordType::HTTPS,
];
/// Most missing targets that are reported per zone.
const REPORTED_MAX: usize = 100;

/// Checks the targets of all records in zones and in the answers of services.
pub(super) fn check_targets(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    let known = Known::of(zones, config);
    for zone in zones {
        let mut reported = 0;
        let apex = zone.apex().as_wire();
        let twice = [&apex[..apex.len() - 1], apex].concat();
        let sets = zone
            .owners()
            .flat_map(|owner| owner.sets())
            .filter(|set| LEADING.contains(&set.rtype()));
        for set in sets {
            for (nth, rdata) in set.rdatas().enumerate() {
                let missing = target(set.rtype(), rdata)
                    .filter(|target| reported < REPORTED_MAX && known.lacks(target));

                // For a target that ends in the zone's name twice, the cause was already reported.
                let Some(missing) = missing.filter(|target| !is_at_or_under(target, &twice)) else {
                    continue;
                };

                reported += 1;
                let message = format!(
                    "this {} record leads to {}, which does not exist",
                    set.rtype(),
                    ShowName(missing)
                );
                diagnostics
                    .warn(&set.place(nth), message)
                    .help(hint(missing, apex));
            }
        }
    }

    for service in config.services.values() {
        let mut reported: HashSet<&[u8]> = HashSet::new();
        for (rtype, rdatas) in service.answers.values().flat_map(|records| records.sets()) {
            for missing in rdatas
                .iter()
                .filter_map(|rdata| target(rtype, rdata))
                .filter(|name| known.lacks(name))
            {
                if !reported.insert(missing) {
                    continue;
                }

                let message = format!(
                    "its {rtype} record leads to {}, which does not exist",
                    ShowName(missing)
                );
                let apex = zones
                    .iter()
                    .map(|zone| zone.apex().as_wire())
                    .filter(|apex| is_at_or_under(missing, apex));
                let hint = hint(missing, apex.max_by_key(|apex| apex.len()).unwrap_or(&[0]));
                diagnostics.warn(&service.place, message).help(hint);
            }
        }
    }
}

fn hint(missing: &[u8], apex: &[u8]) -> String {
    let full = [&missing[..missing.len() - apex.len()], &[0]].concat();
    format!(
        "add it; or, if `{}` is meant, end it with a dot",
        ShowName(&full)
    )
}

/// The name that a record points to; `None` for the root, which means that there is no target.
fn target(rtype: RecordType, rdata: &[u8]) -> Option<&[u8]> {
    let parts = split_rdata(rtype, rdata)?;
    parts
        .into_iter()
        .find(|(field, _)| field.is_name())
        .map(|(_, name)| name)
        .filter(|name| name.len() > 1)
}

/// The names that exist in zones served here.
struct Known<'z> {
    zones: &'z [Zone],
    services: HashSet<&'z [u8]>,
    /// Names above those of services: they exist even without records.
    inner: HashSet<&'z [u8]>,
}

impl<'z> Known<'z> {
    fn of(zones: &'z [Zone], config: &'z Config) -> Self {
        let names = || config.services.values().flat_map(|service| &service.names);
        let services = names()
            .map(|(name, _): &(Name, _)| name.as_wire())
            .collect();
        let inner = names()
            .flat_map(|(name, _)| suffixes(name.as_wire()).skip(1))
            .collect();
        Self {
            zones,
            services,
            inner,
        }
    }

    /// Whether a name lies in a zone served here and does not exist, not even by a wildcard, a
    /// delegation or a DNAME.
    fn lacks(&self, name: &[u8]) -> bool {
        let above = self
            .zones
            .iter()
            .filter(|zone| is_at_or_under(name, zone.apex().as_wire()));
        let Some(zone) = above.max_by_key(|zone| zone.apex().as_wire().len()) else {
            return false;
        };

        if zone.is_empty()
            || zone.find(name).is_some()
            || self.services.contains(name)
            || self.inner.contains(name)
        {
            return false;
        }

        let apex = zone.apex().as_wire();
        let above = suffixes(name)
            .skip(1)
            .take_while(|above| above.len() >= apex.len());
        let leads_away = |above: &[u8]| {
            zone.find(above).is_some_and(|owner| {
                owner.set(RecordType::DNAME).is_some()
                    || (above != apex && owner.set(RecordType::NS).is_some())
            }) || zone.find(&[b"\x01*", above].concat()).is_some()
        };

        // A name exists without records if there is a name below it.
        let has_below = || {
            zone.owners().any(|owner| {
                parent(owner.name()).is_some()
                    && !is_wildcard(name)
                    && is_at_or_under(owner.name(), name)
            })
        };

        !above.clone().any(leads_away) && !has_below()
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Severity, SourceText};
    use pointsman_config::{Environment, parse};

    use super::*;

    fn messages(records: &str, answers: &str) -> Vec<(Severity, String)> {
        let around = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "\
version: 1
mode: answer
site: {{name: a}}
listen: {{dns: [\"127.0.0.1:53\"]}}
zones: [{{name: shop.test, file: x.zone}}, {{name: other.test, file: y.zone}}]
regions: {{eu: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:1\"}}}}]}}}}}}
services: {{web: {{names: [web.shop.test], policy: {{failover: [eu]}}, answers: {{eu: {answers}}}}}}}
"
        );
        let read = parse(&SourceText::new("c.yaml", text), &around);
        let (config, _) =
            read.unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        let zone = |name: &str, more: &str| {
            let text = format!(
                "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n{more}"
            );
            let apex = Name::parse(name).unwrap();
            let read = pointsman_zone::parse(&SourceText::new(name, text), &apex, &mut |_| {
                Err(String::new())
            });
            read.unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)))
                .0
        };

        let mut diagnostics = Diagnostics::default();
        let zones = [
            zone("shop.test", records),
            zone("other.test", "www A 192.0.2.2\n"),
        ];
        check_targets(&zones, &config, &mut diagnostics);
        diagnostics
            .iter()
            .map(|diagnostic| (diagnostic.severity, diagnostic.to_string()))
            .collect()
    }

    const FINE: &str = "{a: [192.0.2.1]}";

    #[test]
    fn missing_targets_cause_warnings() {
        for record in [
            "@ MX 10 mial",
            "old CNAME wwww.other.test.",
            "_sip._tcp SRV 0 0 5060 sip",
            "a HTTPS 1 b",
        ] {
            let messages = messages(record, FINE);
            let [(Severity::Warning, text)] = &messages[..] else {
                panic!("{record}: {messages:?}")
            };
            assert!(
                text.starts_with("shop.test:5:") && text.contains("does not exist"),
                "{text}"
            );
        }

        let messages = messages("", "{cname: shop.cdn.example.net}");
        let [(Severity::Warning, text)] = &messages[..] else {
            panic!("{messages:?}")
        };

        assert!(
            text.contains("shop.cdn.example.net.shop.test.")
                && text.contains("`shop.cdn.example.net.`"),
            "{text}"
        );
    }

    #[test]
    fn what_leads_somewhere_is_fine() {
        for record in [
            "@ MX 0 .",
            "@ MX 10 web",
            "@ MX 10 mail.example.net.",
            "@ MX 10 www.other.test.",
            "@ MX 10 a.b.wild\n*.wild A 192.0.2.3",
            "@ MX 10 mail.lab\nlab NS ns.lab\nns.lab A 192.0.2.3",
            "a CNAME b\nx.b A 192.0.2.3",
        ] {
            assert_eq!(messages(record, FINE), [], "{record}");
        }
        assert_eq!(messages("", "{cname: \"shop.cdn.example.net.\"}"), []);
    }
}
