//! Passive checks: the target or an Alertmanager sends reports to Pointsman.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::SecretRef;
use regex::Regex;

/// A check of a target that reports its own health.
#[derive(Clone, PartialEq, Debug)]
pub struct PushCheck {
    /// The name that the target reports under. No two checks have the same.
    pub name: String,
    /// The token that a report must carry.
    pub token: SecretRef,
    /// How long a report stays valid.
    pub ttl: Duration,
    /// What it means that there is no valid report.
    pub silence: Silence,
}

impl PushCheck {
    /// The shortest `ttl`: with less, one retry on the way would use it up.
    pub const TTL_MIN: Duration = Duration::from_secs(1);
    /// The longest `ttl`: an older report says nothing about the present.
    pub const TTL_MAX: Duration = Duration::from_secs(24 * 3600);
}

/// What it means that a target no longer reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Silence {
    /// The target's health is unknown. The reporting program may have died, its token may have
    /// changed, or its network path may be blocked, and Pointsman cannot tell which.
    #[default]
    Unknown,
    /// The check fails, unless this site may be the reason for the silence.
    Fail,
}

/// An Alertmanager that sends alerts to Pointsman.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alertmanager {
    /// The token that its notifications must carry.
    pub token: SecretRef,
    /// How often it repeats alerts that still fire: `repeat_interval` of the route that leads here.
    pub repeat_interval: Duration,
    /// How often it checks whether a group of alerts has changed: `group_interval` of that route.
    pub group_interval: Duration,
}

/// A check that fails while certain alerts fire.
#[derive(Clone, PartialEq, Debug)]
pub struct AlertmanagerCheck {
    /// The name of the Alertmanager that sends them.
    pub from: String,
    /// An alert counts if all of these hold for it.
    pub matchers: Vec<LabelMatcher>,
}

/// A test of one label of an alert. A missing label counts as empty (Prometheus, "Querying
/// basics").
#[derive(Clone, PartialEq, Debug)]
pub struct LabelMatcher {
    /// The name of the label.
    pub label: String,
    /// What its value is tested for.
    pub test: LabelTest,
    /// Whether the test must hold (`=`, `=~`) or must not (`!=`, `!~`).
    pub wanted: bool,
}

/// What the value of a label is tested for.
#[derive(Clone, Debug)]
pub enum LabelTest {
    /// It is this text.
    Is(String),
    /// This regular expression matches the whole value.
    Matches(Box<Regex>),
}

/// Regular expressions are equal if their patterns are.
impl PartialEq for LabelTest {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Is(left), Self::Is(right)) => left == right,
            (Self::Matches(left), Self::Matches(right)) => left.as_str() == right.as_str(),
            (Self::Is(_) | Self::Matches(_), _) => false,
        }
    }
}

impl LabelMatcher {
    /// Whether the matcher holds for these labels.
    pub fn holds(&self, labels: &BTreeMap<String, String>) -> bool {
        let value = labels.get(&self.label).map_or("", String::as_str);
        let is = match &self.test {
            LabelTest::Is(text) => value == text,
            LabelTest::Matches(regex) => regex.is_match(value),
        };
        is == self.wanted
    }
}
