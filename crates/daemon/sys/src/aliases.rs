//! Warns of ALIAS records whose addresses secondary servers do not get.

use pointsman_base::Diagnostics;
use pointsman_config::{Config, DynamicNames};
use pointsman_wire::{RecordType, ShowName};
use pointsman_zone::Zone;

/// Checks the zones that others may fetch.
pub(super) fn check_aliases(zones: &[Zone], config: &Config, diagnostics: &mut Diagnostics) {
    for file in config
        .zones
        .iter()
        .filter(|file| !file.transfer.allow.is_empty())
    {
        if file.transfer.dynamic_names == DynamicNames::CurrentAnswer {
            continue;
        }
        let Some(zone) = zones.iter().find(|zone| *zone.apex() == file.name) else {
            continue;
        };

        let mut aliases = zone
            .owners()
            .filter_map(|owner| Some((owner.name(), owner.set(RecordType::ALIAS)?)));
        let Some((name, alias)) = aliases.next() else {
            continue;
        };

        let more = match aliases.count() {
            0 => String::new(),
            more => format!(" and of {more} more"),
        };
        let hint = match file.dnssec {
            Some(_) => {
                "secondary servers do not get the ALIAS record either: add A and AAAA records if \
                 they must answer for the name"
            }
            None => {
                "set `serial: increment` and `dynamic_names: current_answer` to transfer the \
                 current addresses"
            }
        };

        diagnostics
            .warn(
                &alias.place(0),
                format!(
                    "secondary servers of {} do not have the addresses of {}{more}",
                    file.name,
                    ShowName(name)
                ),
            )
            .help(hint);
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;
    use pointsman_config::{Environment, parse};
    use pointsman_wire::Name;

    use super::*;

    fn messages(rules: &str) -> Vec<String> {
        let around = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "version: 1\nmode: answer\nsite: {{name: a}}\nlisten: {{dns: []}}\n\
             zones: [{{name: x.test, file: x{rules}}}]\n"
        );
        let (config, _) =
            parse(&SourceText::new("c.yaml", text), &around).unwrap_or_else(|why| panic!("{why}"));
        let text = "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns.other.\n@ ALIAS lb.other.\n\
                    www ALIAS lb.other.\n";
        let apex = Name::parse("x.test").unwrap();
        let zone = pointsman_zone::parse(&SourceText::new("x", text), &apex, &mut |_| {
            Err(String::new())
        })
        .unwrap()
        .0;
        let mut diagnostics = Diagnostics::default();
        check_aliases(&[zone], &config, &mut diagnostics);
        diagnostics.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn aliases_that_secondaries_lack_cause_warnings() {
        assert_eq!(messages(""), [""; 0]);
        let allowed = "transfer: {allow: [{prefix: 127.0.0.0/8}]";
        let found = messages(&format!(", {allowed}}}"));
        assert!(
            found[0].starts_with(
                "x:4:1: secondary servers of x.test. do not have the addresses of x.test. and of 1 \
                 more"
            ),
            "{found:?}"
        );
        assert!(found[0].contains("serial: increment"), "{found:?}");
        assert_eq!(
            messages(&format!(
                ", serial: increment, {allowed}, dynamic_names: current_answer}}"
            )),
            [""; 0]
        );
    }
}
