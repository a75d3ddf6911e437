//! The state of one Alertmanager: which alerts fire, and whether it is alive at all.
//!
//! Alertmanager sends a notification when alerts begin, when they end, and again every
//! `repeat_interval` while they fire. While nothing fires it is silent, so silence alone says
//! nothing. What shows that it is alive is an alert that always fires (a watchdog) and is routed
//! here like the others.
//!
//! ```text
//!   a matching alert fires, sent within `alert_ttl` ───────────────► fail
//!   it fired, and was neither repeated nor resolved ───────────────► unknown: silenced, or its end was lost
//!   no notification at all within `alert_ttl` ─────────────────────► unknown
//!   alerts were cut off or refused that may have matched ──────────► unknown, for a `round`
//!   notifications arrive, but not yet for a `round` without a gap ─► unknown: until all firing alerts are repeated
//!   else ──────────────────────────────────────────────────────────► pass
//! ```
//! Alertmanager checks only once per `group_interval` whether a repetition is due, so a firing
//! alert is repeated within `repeat_interval` plus `group_interval`. A `round` also allows for one
//! delivery that is late, and `alert_ttl` for one more that is lost.
//!
//! The latest status of an alert counts. A resend changes nothing, and an outdated status from a
//! late delivery is corrected by the next notification.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, show_span};
use pointsman_check::Finding;
use pointsman_config::{Alertmanager, LabelMatcher};
use serde::Deserialize;

use super::push::single_line;
use super::refused::{Refusals, show_age};

/// Supported version of the message (Alertmanager, "Configuration", `<webhook_config>`).
const VERSION: &str = "4";
/// Firing alerts that are kept; only those count that a check uses.
const FIRING_MAX: usize = 2000;
/// Groups with truncated alerts that are kept.
const CUT_MAX: usize = 1000;

type Labels = BTreeMap<String, String>;

/// A notification from Alertmanager's webhook.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Notification {
    version: String,
    group_key: String,
    #[serde(default)]
    group_labels: Labels,
    /// Alerts of the group that Alertmanager left out (`max_alerts`).
    #[serde(default)]
    truncated_alerts: u64,
    alerts: Vec<Alert>,
}

#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
struct Alert {
    status: Status,
    labels: Labels,
    #[serde(default)]
    annotations: Labels,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Firing,
    Resolved,
}

impl Notification {
    /// Reads the body of a webhook request.
    ///
    /// # Errors
    /// The body is not a supported notification; the message says why.
    pub fn read(body: &[u8]) -> Result<Self, String> {
        let read: Self = serde_json::from_slice(body)
            .map_err(|why| format!("not a notification of Alertmanager's webhook: {why}"))?;
        match read.version.as_str() {
            VERSION => Ok(read),
            other => Err(format!(
                "version {} of Alertmanager's webhook, wanted {VERSION}",
                single_line(other)
            )),
        }
    }
}

/// What is known of one Alertmanager.
#[derive(Clone, Default, Debug)]
pub(super) struct Alerts {
    responded: Option<Heard>,
    firing: BTreeMap<Labels, Firing>,
    cut: BTreeMap<String, Cut>,
    /// When a notification was last lost, and why; it may have contained any alert.
    missed: Option<(Mono, String)>,
    /// Notifications under its name that did not present its token.
    pub(super) refused: Refusals,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    at: Mono,
    /// Since when notifications have arrived without a gap.
    steady: Mono,
}

#[derive(Clone, Debug)]
struct Firing {
    at: Mono,
    summary: String,
}

/// A group of which only a part of the alerts was sent.
#[derive(Clone, Debug)]
struct Cut {
    at: Mono,
    count: u64,
    labels: Labels,
}

/// The time within which every firing alert is repeated if no delivery is lost.
fn round(rule: &Alertmanager) -> Duration {
    rule.repeat_interval + rule.group_interval * 2
}

/// How long the last status of an alert counts without a repetition.
fn alert_ttl(rule: &Alertmanager) -> Duration {
    round(rule) + rule.repeat_interval + rule.group_interval
}

impl Alerts {
    /// Records a notification. Of the firing alerts only those are kept that a check uses
    /// (`wanted`).
    pub(super) fn take(
        &mut self,
        rule: &Alertmanager,
        notification: Notification,
        wanted: impl Fn(&Labels) -> bool,
        now: Mono,
    ) {
        let alert_ttl = alert_ttl(rule);
        let responded = self
            .responded
            .filter(|responded| now.since(responded.at) <= alert_ttl);
        self.refused.forget();
        self.responded = Some(Heard {
            at: now,
            steady: responded.map_or(now, |responded| responded.steady),
        });
        for Alert {
            status,
            labels,
            annotations,
        } in notification.alerts
        {
            match status {
                Status::Resolved => drop(self.firing.remove(&labels)),
                Status::Firing if !wanted(&labels) => {}
                Status::Firing
                    if self.firing.len() >= FIRING_MAX && !self.firing.contains_key(&labels) =>
                {
                    self.miss(format!("more than {FIRING_MAX} matching alerts fire"), now);
                }
                Status::Firing => {
                    let summary = annotations
                        .get("summary")
                        .map(|text| single_line(text))
                        .unwrap_or_default();
                    self.firing.insert(labels, Firing { at: now, summary });
                }
            }
        }

        self.cut.retain(|_, cut| now.since(cut.at) <= round(rule));
        match notification.truncated_alerts {
            0 => drop(self.cut.remove(&notification.group_key)),
            count if self.cut.len() < CUT_MAX || self.cut.contains_key(&notification.group_key) => {
                self.cut.insert(
                    notification.group_key,
                    Cut {
                        at: now,
                        count,
                        labels: notification.group_labels,
                    },
                );
            }
            _ => self.miss(
                "alerts of many groups were cut off (`max_alerts`)".to_owned(),
                now,
            ),
        }
    }

    /// Records that a notification could not be processed; Alertmanager will not send it again.
    pub(super) fn miss(&mut self, description: String, now: Mono) {
        self.missed = Some((now, description));
    }

    /// Forgets alerts that no check uses any more.
    pub(super) fn prune(&mut self, wanted: impl Fn(&Labels) -> bool) {
        self.firing.retain(|labels, _| wanted(labels));
    }

    /// How long ago the last notification arrived; `None` if there was none.
    pub(super) fn age(&self, now: Mono) -> Option<Duration> {
        self.responded.map(|responded| now.since(responded.at))
    }

    /// The finding for a check that has used these matchers since `since`.
    pub(super) fn level(
        &self,
        rule: &Alertmanager,
        name: &str,
        matchers: &[LabelMatcher],
        since: Mono,
        now: Mono,
    ) -> Finding {
        let round = round(rule);
        let alert_ttl = alert_ttl(rule);
        let stands = |at: Mono| now.since(at) <= alert_ttl;
        let is_recent = |at: Mono| now.since(at) <= round;
        let matches = |labels: &Labels| matchers.iter().all(|matcher| matcher.holds(labels));
        let mut firing: Vec<_> = self
            .firing
            .iter()
            .filter(|(labels, _)| matches(labels))
            .collect();

        // Latest first: an alert that was not repeated in time is weaker evidence.
        firing.sort_by_key(|(_, firing)| std::cmp::Reverse(firing.at));
        let fresh = firing
            .iter()
            .filter(|(_, firing)| stands(firing.at))
            .count();
        if let Some((labels, first)) = firing.first()
            && fresh > 0
        {
            let more = if fresh > 1 {
                format!(" (and {} more)", fresh - 1)
            } else {
                String::new()
            };
            return Finding::Fail(format!("{} fires{}{more}", shown(labels), first.describe()));
        }

        let Some(responded) = self.responded else {
            let waited = show_age(now.since(since));
            return Finding::Unknown(format!(
                "Alertmanager `{name}` has sent nothing yet, for {waited}; route an always-firing \
                 alert (a watchdog) here to show that it is alive{}",
                self.refused.describe(now)
            ));
        };

        if !stands(responded.at) {
            let silent = show_age(now.since(responded.at));
            let alert_ttl = show_span(alert_ttl);
            let fired = firing.first().map_or(String::new(), |(labels, _)| {
                format!("; {} fired then", shown(labels))
            });
            return Finding::Unknown(format!(
                "Alertmanager `{name}` has sent nothing for {silent} (wanted within \
                 {alert_ttl}){fired}{}",
                self.refused.describe(now)
            ));
        }

        if let Some((labels, lapsed)) = firing.first() {
            let silent = show_age(now.since(lapsed.at));
            return Finding::Unknown(format!(
                "{} fired, and was neither repeated nor resolved for {silent}: it is silenced, or \
                 its end was lost",
                shown(labels)
            ));
        }

        let may_match = |group: &Labels| {
            matchers
                .iter()
                .all(|matcher| !group.contains_key(&matcher.label) || matcher.holds(group))
        };
        if let Some(cut) = self
            .cut
            .values()
            .find(|cut| is_recent(cut.at) && may_match(&cut.labels))
        {
            return Finding::Unknown(format!(
                "{} alerts of a group {} were cut off: raise `max_alerts` of the webhook",
                cut.count,
                shown(&cut.labels)
            ));
        }

        if let Some((_, description)) = self.missed.as_ref().filter(|(at, _)| is_recent(*at)) {
            return Finding::Unknown(format!(
                "Alertmanager `{name}` sent a notification that could not be processed: \
                 {description}"
            ));
        }

        let listened = now.since(since.max(responded.steady));
        if listened < round {
            let listened = show_age(listened);
            let round = show_span(round);
            return Finding::Unknown(format!(
                "Alertmanager `{name}` has reported no such alert in {listened}; one that fired \
                 before is repeated within {round}"
            ));
        }

        let ago = show_age(now.since(responded.at));
        Finding::Pass(format!(
            "no such alert fires (Alertmanager `{name}` was heard {ago} ago)"
        ))
    }
}

impl Firing {
    fn describe(&self) -> String {
        if self.summary.is_empty() {
            String::new()
        } else {
            format!(": {}", self.summary)
        }
    }
}

/// Formats an alert as its name, or as its labels if it has none.
fn shown(labels: &Labels) -> String {
    /// Labels that are shown.
    const LABELS_MAX: usize = 6;
    match labels.get("alertname") {
        Some(name) => format!("`{}`", single_line(name)),
        None => {
            let labels = labels.iter().take(LABELS_MAX);
            let labels: Vec<_> = labels
                .map(|(name, value)| format!("{name}={}", single_line(value)))
                .collect();
            format!("{{{}}}", labels.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SecretRef;
    use pointsman_config::LabelTest;

    use super::*;

    fn rule() -> Alertmanager {
        Alertmanager {
            token: SecretRef::Env("T".to_owned()),
            repeat_interval: Duration::from_secs(60),
            group_interval: Duration::from_secs(10),
        }
    }

    fn at(second: u64) -> Mono {
        Mono(Duration::from_secs(1000 + second))
    }

    /// A notification for one group: `name!` fires, `name` is resolved.
    fn message(alerts: &[&str], truncated: u64, group: &str) -> Notification {
        let alerts: Vec<_> = alerts
            .iter()
            .map(|alert| {
                let status = if alert.ends_with('!') {
                    "firing"
                } else {
                    "resolved"
                };
                let name = alert.trim_end_matches('!');
                serde_json::json!({
                    "status": status,
                    "labels": {"alertname": name, "region": "west"},
                    "annotations": {"summary": "it is\nso"},
                    "startsAt": "2026-01-01T00:00:00Z", "endsAt": "0001-01-01T00:00:00Z",
                    "generatorURL": "", "fingerprint": "0123456789abcdef",
                })
            })
            .collect();
        let text = serde_json::json!({
            "version": "4", "groupKey": format!("{{}}:{group}"), "truncatedAlerts": truncated,
            "status": "firing", "receiver": "pointsman", "groupLabels": {"alertname": group},
            "commonLabels": {}, "commonAnnotations": {}, "externalURL": "http://x", "alerts": alerts,
        });
        Notification::read(text.to_string().as_bytes()).unwrap()
    }

    struct Told {
        alerts: Alerts,
    }

    impl Told {
        fn notify(&mut self, second: u64, alerts: &[&str]) {
            self.notify_truncated(second, alerts, 0, "g");
        }

        fn notify_truncated(&mut self, second: u64, alerts: &[&str], truncated: u64, group: &str) {
            let matchers = [down()];
            let wanted = |labels: &Labels| matchers.iter().all(|matcher| matcher.holds(labels));
            self.alerts.take(
                &rule(),
                message(alerts, truncated, group),
                wanted,
                at(second),
            );
        }

        fn level(&self, second: u64) -> String {
            let finding = self
                .alerts
                .level(&rule(), "prod", &[down()], at(0), at(second));
            format!("{}: {}", finding.as_str(), finding.describe())
        }
    }

    fn down() -> LabelMatcher {
        LabelMatcher {
            label: "alertname".to_owned(),
            test: LabelTest::Is("Down".to_owned()),
            wanted: true,
        }
    }

    #[test]
    fn firing_fails_and_resolved_passes() {
        let mut fixture = Told {
            alerts: Alerts::default(),
        };
        assert!(
            fixture
                .level(5)
                .starts_with("unknown: Alertmanager `prod` has sent nothing yet, for 5s")
        );

        // The alert may have fired before we started; it would be repeated within 80 s.
        fixture.notify(10, &["Watchdog!"]);
        assert!(
            fixture
                .level(30)
                .starts_with("unknown: Alertmanager `prod` has reported no such alert"),
            "{}",
            fixture.level(30)
        );
        fixture.notify(70, &["Watchdog!"]);
        assert!(
            fixture
                .level(89)
                .starts_with("unknown: Alertmanager `prod` has reported no such alert")
        );
        assert_eq!(
            fixture.level(91),
            "pass: no such alert fires (Alertmanager `prod` was heard 21s ago)"
        );
        fixture.notify(92, &["Down!"]);
        assert_eq!(fixture.level(92), "fail: `Down` fires: it is so");

        // A resend changes nothing.
        fixture.notify(95, &["Down!"]);
        assert_eq!(fixture.level(96), "fail: `Down` fires: it is so");
        fixture.notify(100, &["Down", "Other!"]);
        assert!(
            fixture.level(101).starts_with("pass: "),
            "{}",
            fixture.level(101)
        );
        fixture.notify(102, &["Down"]);
        assert!(fixture.level(103).starts_with("pass: "));
    }

    #[test]
    fn at_the_start_a_firing_alert_counts_at_once_and_a_resolved_one_does_not() {
        let mut fixture = Told {
            alerts: Alerts::default(),
        };
        fixture.notify(1, &["Down!"]);
        assert!(fixture.level(1).starts_with("fail: "));
        fixture.notify(2, &["Down"]);
        assert!(
            fixture
                .level(3)
                .starts_with("unknown: Alertmanager `prod` has reported no such alert"),
            "another one may: {}",
            fixture.level(3)
        );
    }

    #[test]
    fn silence_is_unknown_and_so_is_what_is_neither_repeated_nor_resolved() {
        let mut fixture = Told {
            alerts: Alerts::default(),
        };
        fixture.notify(0, &["Watchdog!", "Down!"]);
        assert!(fixture.level(150).starts_with("fail: "));
        assert!(
            fixture
                .level(151)
                .contains("sent nothing for 2m31s (wanted within 2m30s); `Down` fired then"),
            "{}",
            fixture.level(151)
        );
        fixture.notify(152, &["Watchdog!"]);
        assert!(
            fixture
                .level(153)
                .contains("neither repeated nor resolved for 2m33s"),
            "{}",
            fixture.level(153)
        );
        for second in [200, 260, 320] {
            fixture.notify(second, &["Watchdog!"]);
        }

        assert!(
            fixture.level(330).starts_with("unknown: `Down` fired"),
            "time heals nothing here"
        );
        fixture.notify(331, &["Down"]);
        assert!(
            fixture.level(332).starts_with("pass: "),
            "{}",
            fixture.level(332)
        );

        // After a gap, alerts that began during it are not known yet.
        fixture.notify(500, &["Watchdog!"]);
        assert!(
            fixture
                .level(501)
                .starts_with("unknown: Alertmanager `prod` has reported no such alert"),
            "{}",
            fixture.level(501)
        );
    }

    /// Alerts are repeated every 70 s: Alertmanager checks every 10 s, and at the sixth check 60 s
    /// are not quite over.
    #[test]
    fn one_delivery_may_be_lost_and_the_next_one_late() {
        for (alerts, level) in [
            (&["Watchdog!"][..], "pass: "),
            (&["Watchdog!", "Down!"], "fail: "),
        ] {
            let mut fixture = Told {
                alerts: Alerts::default(),
            };
            [0, 70, 140]
                .into_iter()
                .for_each(|second| fixture.notify(second, alerts));

            // The delivery at second 210 is lost, and that of second 280 comes ten seconds late.
            assert!((140..=290).all(|second| fixture.level(second).starts_with(level)));
            fixture.notify(290, alerts);
            assert!((290..=440).all(|second| fixture.level(second).starts_with(level)));
            assert!(
                fixture.level(441).starts_with("unknown: "),
                "{}",
                fixture.level(441)
            );
        }
    }

    #[test]
    fn what_was_cut_off_or_missed_may_have_matched() {
        let mut fixture = Told {
            alerts: Alerts::default(),
        };
        for second in [0, 60, 120] {
            fixture.notify(second, &["Watchdog!"]);
        }

        assert!(fixture.level(121).starts_with("pass: "));
        fixture.notify_truncated(122, &["Other!"], 3, "Other");
        assert!(
            fixture.level(122).starts_with("pass: "),
            "none of that group can be ours"
        );
        fixture.notify_truncated(123, &["Down"], 3, "Down");
        assert!(
            fixture
                .level(123)
                .contains("3 alerts of a group `Down` were cut off"),
            "{}",
            fixture.level(123)
        );
        fixture.notify_truncated(124, &["Down"], 0, "Down");
        assert!(fixture.level(124).starts_with("pass: "));
        fixture
            .alerts
            .miss("the body is too large".to_owned(), at(125));
        assert!(
            fixture
                .level(126)
                .contains("could not be processed: the body is too large")
        );
        fixture.notify(180, &["Watchdog!"]);
        assert!(
            fixture.level(206).starts_with("pass: "),
            "{}",
            fixture.level(206)
        );
    }

    #[test]
    fn the_number_of_alerts_is_limited() {
        let mut fixture = Told {
            alerts: Alerts::default(),
        };
        let mut message = message(&[], 0, "g");
        let alert = |n: usize, status| Alert {
            status,
            labels: [("alertname", "Down".to_owned()), ("n", n.to_string())]
                .map(|(k, v)| (k.to_owned(), v))
                .into(),
            annotations: Labels::new(),
        };

        message.alerts = (0..=FIRING_MAX).map(|n| alert(n, Status::Firing)).collect();
        fixture
            .alerts
            .take(&rule(), message.clone(), |_| true, at(0));
        assert!(
            fixture
                .level(1)
                .ends_with(&format!("(and {} more)", FIRING_MAX - 1)),
            "{}",
            fixture.level(1)
        );
        message.alerts = (0..=FIRING_MAX)
            .map(|n| alert(n, Status::Resolved))
            .collect();
        fixture.alerts.take(&rule(), message, |_| true, at(60));
        assert!(
            fixture.level(80).contains("more than 2000 matching alerts"),
            "{}",
            fixture.level(80)
        );
        assert!(fixture.alerts.firing.is_empty());
    }

    #[test]
    fn other_messages_are_none() {
        for (text, description) in [
            ("{}", "not a notification"),
            ("[1]", "not a notification"),
            (
                r#"{"version":"5","groupKey":"x","alerts":[]}"#,
                "version 5 of Alertmanager's webhook, wanted 4",
            ),
            (
                r#"{"version":"4","groupKey":"x","alerts":[{"status":"odd","labels":{}}]}"#,
                "not a notification",
            ),
        ] {
            let why = Notification::read(text.as_bytes()).unwrap_err();
            assert!(why.contains(description), "{text}: {why}");
        }
    }
}
