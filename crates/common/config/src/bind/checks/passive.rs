//! Passive checks: the target or an Alertmanager sends reports to Pointsman.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{SourceSpan, nearest, show_span};
use regex::Regex;

use crate::bind::Binder;
use crate::bind::layers::CheckScope;
use crate::model::{
    Alertmanager, AlertmanagerCheck, CheckKind, LabelMatcher, LabelTest, PushCheck,
};
use crate::read::{Entries, Placed};
use crate::spec;

/// The accepted range of a route's intervals. Alertmanager itself has no limits.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Alertmanager's own default of `group_interval`.
const GROUP_INTERVAL: Duration = Duration::from_secs(300);

impl Binder<'_> {
    pub(super) fn push(
        &mut self,
        scope: CheckScope<'_>,
        own: spec::PushCheck,
        shared: &spec::Schedule,
        place: &SourceSpan,
    ) -> Option<PushCheck> {
        self.reject_probe_settings(scope, shared, place);
        self.validate_name(&own.name, "a push check");
        let name = own.name.value;
        let is_taken =
            |kind: &CheckKind| matches!(kind, CheckKind::Push(other) if other.name == name);
        if self.checks.iter().any(|(_, check)| is_taken(&check.kind)) {
            self.diagnostics
                .error(
                    &own.name.place,
                    format!("two push checks are named `{name}`"),
                )
                .help("reports go to /v1/push/NAME: each needs a name of its own");
        }

        let ttl = own.ttl.value.0;
        let least = PushCheck::TTL_MIN;
        let most = PushCheck::TTL_MAX;
        if !(least..=most).contains(&ttl) {
            let ttl = show_span(ttl);
            let least = show_span(least);
            let most = show_span(most);
            self.diagnostics.error(
                &own.ttl.place,
                format!("a ttl of {ttl} is not between {least} and {most}"),
            );
        }

        Some(PushCheck {
            token: self.secret(own.token),
            name,
            ttl,
            silence: own.silence,
        })
    }

    /// Reads `alertmanagers`. Returns their names with their locations.
    pub(in crate::bind) fn alertmanagers(
        &mut self,
        specs: Entries<spec::Alertmanager>,
    ) -> Vec<Placed<String>> {
        let mut named = Vec::new();
        for (name, spec) in specs.0 {
            self.validate_name(&name, "an Alertmanager");
            let mut interval = |span: &Placed<spec::Span>, key: &str| {
                if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&span.value.0) {
                    let least = show_span(INTERVAL_MIN);
                    let most = show_span(INTERVAL_MAX);
                    self.diagnostics.error(
                        &span.place,
                        format!("`{key}` is not between {least} and {most}"),
                    );
                }
                span.value.0
            };

            let repeat_interval = interval(&spec.repeat_interval, "repeat_interval");
            let group_interval = spec
                .group_interval
                .as_ref()
                .map_or(GROUP_INTERVAL, |span| interval(span, "group_interval"));
            let token = self.secret(spec.token);
            let alertmanager = Alertmanager {
                token,
                repeat_interval,
                group_interval,
            };
            self.alertmanagers.insert(name.value.clone(), alertmanager);
            named.push(name);
        }

        named
    }

    /// Warns of Alertmanagers that no check uses.
    pub(in crate::bind) fn warn_of_unused_alertmanagers(&mut self, named: &[Placed<String>]) {
        for name in named {
            let uses = |kind: &CheckKind| matches!(kind, CheckKind::Alertmanager(own) if own.from == name.value);
            if !self.checks.iter().any(|(_, check)| uses(&check.kind)) {
                self.diagnostics
                    .warn(
                        &name.place,
                        format!("no check uses the alerts of `{}`", name.value),
                    )
                    .help(format!(
                        "write `- alertmanager: {{from: {}, matchers: […]}}` into a layer",
                        name.value
                    ));
            }
        }
    }

    pub(super) fn alertmanager(
        &mut self,
        scope: CheckScope<'_>,
        own: spec::AlertmanagerCheck,
        shared: &spec::Schedule,
        place: &SourceSpan,
    ) -> Option<AlertmanagerCheck> {
        self.reject_probe_settings(scope, shared, place);
        let found = self
            .alertmanagers
            .contains_key(&own.from.value)
            .then_some(());
        if found.is_none()
            && !self
                .declared
                .contains(&("alertmanagers", own.from.value.clone()))
        {
            let meant = nearest(
                &own.from.value,
                self.alertmanagers.keys().map(String::as_str),
            );
            let help = meant.map_or("name it under `alertmanagers`".to_owned(), |meant| {
                format!("did you mean `{meant}`?")
            });
            self.diagnostics
                .error(
                    &own.from.place,
                    format!("there is no Alertmanager `{}`", own.from.value),
                )
                .help(help);
        }

        let mut matchers = Vec::new();
        for text in &own.matchers.value {
            match matcher(&text.value) {
                Ok(matcher) => matchers.push(matcher),
                Err(why) => {
                    self.diagnostics
                        .error(
                            &text.place,
                            format!("`{}` is not a matcher: {why}", text.value),
                        )
                        .help(
                            "write it as in Alertmanager: 'alertname=\"Down\"', \
                             'severity=~\"page|critical\"'; also != and !~",
                        );
                }
            }
        }

        let is_valid = matchers.len() == own.matchers.value.len();
        if is_valid
            && matchers
                .iter()
                .all(|matcher| matcher.holds(&BTreeMap::new()))
        {
            self.diagnostics
                .error(
                    &own.matchers.place,
                    "these matchers match every alert, including alerts that always fire",
                )
                .help("name the alerts that mean a failure, such as 'alertname=\"RegionDown\"'");
        }

        found?;
        is_valid.then_some(AlertmanagerCheck {
            from: own.from.value,
            matchers,
        })
    }

    /// Rejects settings that do not apply to a passive check.
    fn reject_probe_settings(
        &mut self,
        scope: CheckScope<'_>,
        shared: &spec::Schedule,
        place: &SourceSpan,
    ) {
        if scope.region.is_none() {
            self.diagnostics
                .error(
                    place,
                    "a check that only receives reports cannot be an anchor: it does not show that \
                     this site can reach others",
                )
                .help("use a check of a target outside all regions");
        }
        for (given, key) in [
            (shared.timeout.is_some(), "timeout"),
            (shared.source.is_some(), "source"),
        ] {
            if given {
                self.diagnostics.error(
                    place,
                    format!("`{key}` has no effect here: this check sends no probes"),
                );
            }
        }
    }
}

/// Reads `label="value"`, `label!="value"`, `label=~"regex"` or `label!~"regex"`; quotes may be
/// left out (Alertmanager, "Configuration", `<matcher>`).
fn matcher(text: &str) -> Result<LabelMatcher, String> {
    let at = text
        .find(['=', '!'])
        .ok_or("there is no =, !=, =~ or !~ in it")?;
    let label = text[..at].trim();
    let rest = &text[at..];
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if label.is_empty()
        || !label.bytes().all(fine)
        || label.starts_with(|first: char| first.is_ascii_digit())
    {
        return Err(format!("`{label}` is not the name of a label"));
    }

    let operators = [
        ("=~", true, true),
        ("!~", false, true),
        ("!=", false, false),
        ("=", true, false),
    ];
    let found = operators
        .into_iter()
        .find_map(|(sign, wanted, regex)| Some((rest.strip_prefix(sign)?.trim(), wanted, regex)));
    let (value, wanted, is_regex) = found.ok_or("there is no =, !=, =~ or !~ in it")?;
    let value = if value.starts_with('"') {
        // Escapes are read as in JSON, which has all that people use.
        serde_json::from_str(value).map_err(|_| "invalid quotes or escapes")?
    } else {
        value.to_owned()
    };
    let test = if is_regex {
        LabelTest::Matches(Box::new(
            Regex::new(&format!("^(?:{value})$"))
                .map_err(|why| format!("not a regular expression: {why}"))?,
        ))
    } else {
        LabelTest::Is(value)
    };

    Ok(LabelMatcher {
        label: label.to_owned(),
        test,
        wanted,
    })
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;

    use crate::{Environment, parse};

    fn messages(layers: &str, more: &str) -> String {
        let environment = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: x}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
             {more}regions:\n  \
             west: {{layers: {{service: {layers}}}}}\n"
        );
        match parse(&SourceText::new("c.yaml", text), &environment) {
            Ok((config, _)) => config
                .checks
                .names()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(" "),
            Err(diagnostics) => diagnostics.render(false),
        }
    }

    #[test]
    fn a_reporter_has_a_name_a_token_and_a_ttl() {
        let push = |more: &str| format!("{{push: {{name: a, token: {{env: T}}, ttl: 30s{more}}}}}");
        assert_eq!(messages(&format!("[{}]", push("")), ""), "west/service/a");
        let anchor = format!("self_check: {{anchors: [{}]}}\n", push(""));
        for (layers, more, message) in [
            (
                format!("[{}, {}]", push(""), push("")),
                "",
                "two push checks are named `a`",
            ),
            (
                format!("[{}]", push(", timeout: 1s")),
                "",
                "`timeout` has no effect",
            ),
            (
                format!("[{}]", push(", source: 192.0.2.1")),
                "",
                "`source` has no effect",
            ),
            (
                format!("[{}]", push(", silence: pass")),
                "",
                "unknown kind `pass`",
            ),
            (
                "[{push: {name: a, token: {env: T}, ttl: 0s}}]".to_owned(),
                "",
                "not between 1s and 24h",
            ),
            (
                "[{push: {name: a, token: {env: T}, ttl: 2d}}]".to_owned(),
                "",
                "not between 1s and 24h",
            ),
            (
                "[{push: {name: a/b, token: {env: T}, ttl: 9s}}]".to_owned(),
                "",
                "`a/b` cannot name",
            ),
            (
                "[{push: {name: a, token: hunter2, ttl: 9s}}]".to_owned(),
                "",
                "error",
            ),
            (
                "[{push: {name: a, ttl: 9s}}]".to_owned(),
                "",
                "`token` is missing",
            ),
            ("[]".to_owned(), anchor.as_str(), "cannot be an anchor"),
        ] {
            let messages = messages(&layers, more);
            assert!(messages.contains(message), "{layers}: {messages}");
        }
    }

    #[test]
    fn matchers_are_alertmanagers() {
        let holds = |text: &str, value: &str| {
            let labels = [("a".to_owned(), value.to_owned())].into();
            super::matcher(text).unwrap().holds(&labels)
        };
        assert!(
            holds("a=x", "x")
                && holds(" a = \"x\" ", "x")
                && !holds("a=x", "xx")
                && holds("a=\"x=~y\"", "x=~y")
        );
        assert!(holds("a!=x", "y") && !holds("a!=\"x\"", "x"));
        assert!(
            holds("a=~\"x|y\"", "y") && !holds("a=~x|y", "xy"),
            "as a whole"
        );
        assert!(holds("a!~x.*", "yx") && !holds("a!~\"x.*\"", "xy"));
        assert!(
            holds("b=\"\"", "x") && holds("b!=x", "x"),
            "a label that is missing is empty"
        );
        for wrong in ["a", "=x", "1a=x", "a b=x", "a=\"x", "a=~(", "a!x", ""] {
            assert!(super::matcher(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn alerts_are_taken_from_one_that_is_named() {
        let named = "alertmanagers: {prod: {token: {env: T}, repeat_interval: 1m}}\n";
        let check = |from: &str, matchers: &str| {
            format!("[{{alertmanager: {{from: {from}, matchers: {matchers}}}}}]")
        };
        let good = check("prod", "[alertname=Down, 'region=~\"west|w.*\"']");
        assert_eq!(messages(&good, named), "west/service/alertmanager");
        for (layers, more, message) in [
            (
                check("prof", "[alertname=Down]"),
                named,
                "did you mean `prod`?",
            ),
            (
                check("prod", "[alertname]"),
                named,
                "`alertname` is not a matcher",
            ),
            (check("prod", "['x!=\"1\"']"), named, "match every alert"),
            (check("prod", "[]"), named, "match every alert"),
            (
                good.clone(),
                &named.replace("1m", "500ms"),
                "`repeat_interval` is not between 1s and 168h",
            ),
        ] {
            let messages = messages(&layers, more);
            assert!(messages.contains(message), "{layers}: {messages}");
        }
    }
}
