//! Generates the runbooks from the alert rules, each of which has its advice in the comments above it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use regex::Regex;
use serde_json::Value;

use super::generated::assert_current;
use super::read;

const INTRODUCTION: &str = "\
Each rule in [alerts.yml](../../config/prometheus/alerts.yml) has a section here, with its severity and the time for which its
condition must last. **Run `pointsman status` first:** it names the cause of most alerts, and often prints the command that fixes it.
Run commands as root or as a member of the group `pointsman`. If no alert has fired, see [Troubleshooting](troubleshooting.md).
Replace `eu-west`, `gtm.example.com` and the words in capitals with your own names.

## Alerts
";

/// The lines that begin with `##` before each alert, by the alert's name.
fn advice(rules: &str) -> BTreeMap<&str, String> {
    let mut advice = BTreeMap::new();
    let mut text = String::new();
    for line in rules.lines().map(str::trim_start) {
        if let Some(comment) = line.strip_prefix("##") {
            writeln!(text, "{}", comment.trim_start()).unwrap();
        } else if let Some(name) = line.strip_prefix("- alert: ") {
            advice.insert(name, std::mem::take(&mut text));
        }
    }

    advice
}

#[test]
fn the_runbooks_are_current() {
    let text = read("config/prometheus/alerts.yml");
    let advice = advice(&text);
    let file: Value = serde_yaml::from_str(&text).unwrap();
    let groups = file["groups"].as_array().unwrap();
    let rules = groups.iter().flat_map(|it| it["rules"].as_array().unwrap());
    let alerts: BTreeMap<&str, &Value> = rules
        .filter_map(|rule| Some((rule["alert"].as_str()?, rule)))
        .collect();
    let placeholder = Regex::new(r"\{\{ *\$(?:labels\.)?(\w+)[^}]*\}\}").unwrap();

    let mut page = INTRODUCTION.to_owned();
    for (name, rule) in alerts {
        let advice = &advice[name];
        assert!(
            !advice.is_empty(),
            "write the runbook of {name} above its rule, in lines that begin with `## `"
        );

        let summary = rule["annotations"]["summary"].as_str().unwrap();
        let summary = placeholder.replace_all(summary, "*${1}*");
        let severity = rule["labels"]["severity"].as_str().unwrap();
        let urgency = match rule["for"].as_str() {
            Some(delay) => format!("{severity}, {delay}"),
            None => severity.to_owned(),
        };
        write!(page, "\n### {name}\n\n{summary} ({urgency}).\n\n{advice}").unwrap();
    }

    assert_current("operations/runbooks.md", "Runbooks", &page);
}
