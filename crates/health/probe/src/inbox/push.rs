//! A target's report about itself: JSON with its status, a reason and measured values.

use std::collections::BTreeMap;

use pointsman_check::Finding;
use serde::Deserialize;

/// Characters of a reason that are kept.
const REASON_CHARS_MAX: usize = 256;
/// Facts that one report may have.
const FACTS_MAX: usize = 16;
/// Octets that the name of a fact may have.
const FACT_NAME_MAX: usize = 64;

/// A report.
#[derive(Clone, PartialEq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PushReport {
    /// The status that the target reports.
    #[serde(rename = "status")]
    pub says: PushStatus,
    /// The reason, for people.
    #[serde(default)]
    pub reason: String,
    /// Measured values by name.
    #[serde(default)]
    pub facts: BTreeMap<String, f64>,
    /// Sequence number that grows with each report, so that a delayed old report is recognized.
    #[serde(default)]
    pub sequence: Option<u64>,
}

/// The status that a target reports of itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PushStatus {
    /// The target works.
    Pass,
    /// The target does not work.
    Fail,
    /// The target does not know.
    Unknown,
}

impl PushStatus {
    /// The status as it is written in metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::Unknown => "unknown",
        }
    }
}

impl PushReport {
    /// Reads a report.
    ///
    /// # Errors
    /// The body is not a valid report; the message says why.
    pub fn read(body: &[u8]) -> Result<Self, String> {
        let message: Self = serde_json::from_slice(body).map_err(|why| {
            format!(
                "not a report: {why}; a report looks like {{\"status\": \"pass\", \"reason\": \
                 \"…\", \"facts\": {{\"lag_seconds\": 0.4}}}}"
            )
        })?;
        if message.facts.len() > FACTS_MAX {
            return Err(format!(
                "{} facts: at most {FACTS_MAX} are allowed",
                message.facts.len()
            ));
        }

        let fine = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let is_name =
            |name: &str| !name.is_empty() && name.len() <= FACT_NAME_MAX && name.bytes().all(fine);
        match message.facts.keys().find(|name| !is_name(name)) {
            None => Ok(message),
            Some(_) => Err(format!(
                "a fact's name has up to {FACT_NAME_MAX} letters, digits and `_`, such as \
                 lag_seconds"
            )),
        }
    }

    /// The finding that the report means for its check.
    pub(super) fn finding(&self) -> Finding {
        let verdict = self.says.as_str();
        let mut description = match single_line(&self.reason) {
            reason if reason.is_empty() => format!("says {verdict}"),
            reason => format!("says {verdict}: {reason}"),
        };
        if !self.facts.is_empty() {
            let facts: Vec<_> = self
                .facts
                .iter()
                .map(|(name, value)| format!("{name} {value}"))
                .collect();
            description.push_str(&format!(" ({})", facts.join(", ")));
        }

        match self.says {
            PushStatus::Pass => Finding::Pass(description),
            PushStatus::Fail => Finding::Fail(description),
            PushStatus::Unknown => Finding::Unknown(description),
        }
    }
}

/// Puts a text on one line and shortens it, because it goes into logs and terminals.
pub(super) fn single_line(text: &str) -> String {
    let mut chars = text
        .trim()
        .chars()
        .map(|char| if char.is_control() { ' ' } else { char });
    let mut out: String = chars.by_ref().take(REASON_CHARS_MAX).collect();
    if chars.next().is_some() {
        out.push('…');
    }

    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<String, String> {
        PushReport::read(text.as_bytes()).map(|message| {
            let finding = message.finding();
            format!("{}: {}", finding.as_str(), finding.describe())
        })
    }

    #[test]
    fn reports_become_findings() {
        assert_eq!(read(r#"{"status": "pass"}"#).unwrap(), "pass: says pass");
        assert_eq!(
            read(r#"{"status":"fail","reason":"disk\nfull\u001b[2J","facts":{"free_bytes":0,"lag_seconds":1.5}}"#).unwrap(),
            "fail: says fail: disk full [2J (free_bytes 0, lag_seconds 1.5)"
        );
        assert_eq!(
            read(r#"{"status":"unknown","sequence":7}"#).unwrap(),
            "unknown: says unknown"
        );
        let long = read(&format!(
            r#"{{"status":"pass","reason":"{}"}}"#,
            "x".repeat(5000)
        ))
        .unwrap();
        assert!(
            long.ends_with("xx…") && long.chars().count() < 300,
            "{long}"
        );
    }

    #[test]
    fn an_invalid_report_is_refused_with_a_hint() {
        let many: Vec<_> = (0..17).map(|n| format!("\"f{n}\":1")).collect();
        let many = format!(r#"{{"status":"pass","facts":{{{}}}}}"#, many.join(","));
        for (text, description) in [
            ("", "not a report"),
            ("pass", "a report looks like {\"status\": \"pass\""),
            (r#"{"status":"ok"}"#, "unknown variant `ok`"),
            (r#"{"reason":"x"}"#, "missing field `status`"),
            (r#"{"status":"pass","ttl":"5s"}"#, "unknown field `ttl`"),
            (r#"{"status":"pass","facts":{"a b":1}}"#, "a fact's name"),
            (r#"{"status":"pass","facts":{"a":"1"}}"#, "not a report"),
            (&many, "17 facts"),
        ] {
            let why = read(text).unwrap_err();
            assert!(why.contains(description), "{text}: {why}");
        }
    }
}
