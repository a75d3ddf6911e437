//! Checks zones below other zones: the upper one must delegate the lower one.
//!
//! A server that has both zones answers from the lower one, whatever the upper one contains. Others
//! notice a missing delegation: secondary servers that have only the upper zone, and validating
//! resolvers. To prove that the lower zone has no DS record, the NSEC record must list NS (RFC 4035
//! §5.2). Without NS it proves that there is no delegation, and the whole lower zone is bogus.

use pointsman_base::Diagnostics;
use pointsman_config::Config;
use pointsman_wire::{Name, RecordType};
use pointsman_zone::Zone;

/// Checks that every zone that lies below another one is delegated in it.
pub(super) fn check_cuts(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    // The content of a vacant zone is unknown, so neither it nor what it delegates can be checked.
    for child in zones.iter().filter(|zone| !zone.is_empty()) {
        let apex = child.apex();
        let above = zones
            .iter()
            .filter(|zone| zone.apex() != apex && apex.is_at_or_under(zone.apex()));
        let Some(parent) = above.max_by_key(|zone| zone.apex().as_wire().len()) else {
            continue;
        };
        if parent.is_empty() || parent.set(apex.as_wire(), RecordType::NS).is_some() {
            continue;
        }
        let Some(file) = config.zones.iter().find(|file| file.name == *apex) else {
            continue;
        };

        let upper = parent.apex();
        let is_signed = config
            .zones
            .iter()
            .any(|file| file.name == *upper && file.dnssec.is_some());
        let message =
            format!("the zone {upper} has no NS record at {apex}, which is a zone here too");
        let diagnostic = if is_signed {
            diagnostics.error(
                &file.place,
                format!(
                    "{message}: {upper} is signed, so validators conclude that the lower zone does \
                     not exist"
                ),
            )
        } else {
            diagnostics.warn(&file.place, message)
        };

        diagnostic.help(format!(
            "delegate it in the file of {upper}, with the NS records of {apex}'s own file"
        ));
        warn_occluded(parent, apex, diagnostics);
    }
}

/// Warns of records that the upper zone has at or below the lower zone's apex: they are never
/// answered.
fn warn_occluded(parent: &Zone, apex: &Name, diagnostics: &mut Diagnostics) {
    let owners = parent
        .owners()
        .filter(|owner| pointsman_wire::is_at_or_under(owner.name(), apex.as_wire()));
    let Some(set) = owners
        .flat_map(|owner| owner.sets())
        .find(|set| set.rtype() != RecordType::DS)
    else {
        return;
    };

    // One warning is enough: the other records are next to this one.
    let message = format!(
        "this record is in the zone {apex}, which is served from its own file, so it is never \
         answered"
    );
    diagnostics
        .warn(&set.place(0), message)
        .help("move it to that file");
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Severity, SourceText};
    use pointsman_config::{Environment, parse};

    use super::*;

    const APEX: &str = "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n";

    /// The diagnostics found if the upper one of two zones has these records.
    fn messages(dnssec: &str, records: &str) -> Vec<(Severity, String)> {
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
zones:
  - {{name: x.test, file: x.zone{dnssec}}}
  - {{name: sub.x.test, file: sub.zone}}
"
        );
        let (config, _) = parse(&SourceText::new("c.yaml", text), &around).unwrap();
        let zone = |name: &str, more: &str| {
            let source = SourceText::new(name, format!("{APEX}{more}"));
            let read = pointsman_zone::parse(&source, &Name::parse(name).unwrap(), &mut |_| {
                Err(String::new())
            });
            read.unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)))
                .0
        };

        let mut diagnostics = Diagnostics::default();
        check_cuts(
            &[zone("x.test", records), zone("sub.x.test", "")],
            &config,
            &mut diagnostics,
        );
        diagnostics
            .iter()
            .map(|diagnostic| (diagnostic.severity, diagnostic.to_string()))
            .collect()
    }

    #[test]
    fn a_cut_is_known_above() {
        let delegated = "sub NS ns.sub\nns.sub A 192.0.2.53\n";
        assert_eq!(messages("", delegated), []);
        assert_eq!(messages(", dnssec: {}", delegated), []);
    }

    #[test]
    fn without_a_delegation_a_signed_zone_denies_the_one_below() {
        for (dnssec, severity) in [("", Severity::Warning), (", dnssec: {}", Severity::Error)] {
            let messages = messages(dnssec, "");
            let [(found, text)] = &messages[..] else {
                panic!("{messages:?}")
            };

            assert_eq!(*found, severity);
            assert!(text.starts_with("c.yaml:7:"), "{text}");
            assert!(
                text.contains("x.test. has no NS record at sub.x.test."),
                "{text}"
            );
        }
    }

    #[test]
    fn what_lies_below_is_never_answered() {
        let messages = messages(
            "",
            "www A 192.0.2.1\na.sub A 192.0.2.2\nb.sub A 192.0.2.3\n",
        );
        let lost: Vec<_> = messages
            .iter()
            .filter(|(_, text)| text.contains("never answered"))
            .collect();
        let [(Severity::Warning, text)] = &lost[..] else {
            panic!("{messages:?}")
        };

        assert!(text.starts_with("x.test:6:"), "{text}");
    }
}
