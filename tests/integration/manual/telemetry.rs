//! Generates the lists of metrics and log events from the source.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use super::generated::assert_current;
use super::{files_below, read, root};

/// The program's source files that contain this text, with continued string literals joined.
///
/// Unoptimised regular expressions take seconds for each pass over all files.
fn source_with(text: &str) -> String {
    let files = ["src", "crates"]
        .into_iter()
        .flat_map(|directory| files_below(&root().join(directory), "rs"));
    let source = String::from_iter(files.map(read).filter(|file| file.contains(text)));
    source.split("\\\n").map(str::trim_start).collect()
}

/// The `N` groups of each match of a pattern.
fn find_all<'a, const N: usize>(pattern: &str, text: &'a str) -> Vec<[&'a str; N]> {
    Regex::new(pattern)
        .unwrap()
        .captures_iter(text)
        .map(|found| found.extract().1)
        .collect()
}

/// The remaining arguments of a call: the text up to the first parenthesis that it has not opened.
fn rest_of_call(text: &str) -> &str {
    let mut depth = 0;
    let end = text.find(|letter| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        depth < 0
    });
    &text[..end.unwrap_or(0)]
}

/// The labels in all calls that set a metric. They are written in the call, or in a variable before
/// it.
fn labels<'a>(metric: &str, source: &'a str) -> BTreeSet<&'a str> {
    let mut labels = BTreeSet::new();
    let mut names_all_labels = Vec::new();
    for (start, name) in source.match_indices(&format!("\"{metric}\",")) {
        let before = &source[..start];
        if !before.trim_end().ends_with('(')
            || before
                .split_whitespace()
                .next_back()
                .unwrap()
                .contains("describe_")
        {
            continue;
        }

        let mut arguments = rest_of_call(source[start + name.len()..].trim_start());
        if let [[variable]] = find_all(r"^&([a-z_]+)", arguments)[..] {
            let (_, definition) = before.rsplit_once(&format!("let {variable} =")).unwrap();
            arguments = definition.split(';').next().unwrap();
        }

        names_all_labels.push(find_all::<0>(r"^\s*&?\[\s*[a-z]", arguments).is_empty());
        labels.extend(find_all::<1>(r#""([a-z_]+)" =>|\("([a-z_]+)","#, arguments).concat());
    }

    let is_complete = names_all_labels.is_empty() || names_all_labels.contains(&true);
    assert!(
        is_complete,
        "spell out the labels of {metric} in at least one call"
    );
    labels
}

/// The rows of the metrics that bypass the recorder, and write Prometheus's text format themselves.
fn answer_metrics() -> Vec<[String; 4]> {
    let source = read("crates/daemon/control/src/telemetry/answers.rs");
    let source = Vec::from_iter(source.split(" \\\n").map(str::trim_start)).join(" ");
    let constants = find_all(r#"const (\w+): &str = "(.*)";"#, &source);
    let text = constants
        .iter()
        .fold(source.clone(), |text, [name, value]| {
            text.replace(&format!("{{{name}}}"), value)
        });
    let metrics = find_all(r"# HELP (\w+) (.*)\\n\\\s*# TYPE \w+ (\w+)", &text);
    assert!(!metrics.is_empty(), "the metrics of answers were not found");
    Vec::from_iter(metrics.into_iter().map(|[name, help, kind]| {
        let series = text
            .lines()
            .find(|line| line.contains(&format!("{name}{{")))
            .unwrap_or_default();
        [
            name.to_owned(),
            kind.to_owned(),
            find_all::<1>(r"(\w+)=", series).concat().join(", "),
            help.to_owned(),
        ]
    }))
}

#[test]
fn the_list_of_metrics_is_current() {
    let source = source_with("\"pointsman_");
    let call = r#"describe_(gauge|counter|histogram)!\(\s*"(pointsman_\w+)""#;
    let metrics = find_all(&format!(r#"{call},[^";]*"((?:[^"\\]|\\.)*)""#), &source);
    assert!(metrics.len() > 60, "only {} metrics found", metrics.len());
    assert_eq!(
        metrics.len(),
        find_all::<2>(call, &source).len(),
        "a help text is not a string literal"
    );
    let rows = metrics.into_iter().map(|[kind, name, help]| {
        [
            name.to_owned(),
            kind.to_owned(),
            Vec::from_iter(labels(name, &source)).join(", "),
            help.replace("\\\"", "\""),
        ]
    });
    let introduction = "`GET /metrics` serves these metrics, with the labels in braces. See \
                        [Monitoring](../operations/monitoring.md) for the setup.";
    let rows = BTreeSet::from_iter(rows.chain(answer_metrics()));
    let list = String::from_iter(rows.into_iter().map(|[name, kind, labels, help]| {
        if labels.is_empty() {
            format!("- `{name}` ({kind}): {help}\n")
        } else {
            format!("- `{name}{{{labels}}}` ({kind}): {help}\n")
        }
    }));
    assert_current(
        "reference/metrics.md",
        "Metrics",
        &format!("{introduction}\n\n{list}"),
    );
}

/// The code has no description of an event, so each line keeps the meaning that is written on the
/// page.
#[test]
fn the_list_of_log_events_is_current() {
    let source = source_with("event = ");
    let literals = source
        .split("event = \"")
        .skip(1)
        .filter_map(|rest| rest.split('"').next());
    let mut events = BTreeSet::from_iter(literals);
    let enums = [
        "crates/daemon/decide/src/events.rs",
        "crates/daemon/decide/src/events/database.rs",
    ]
    .map(read);
    for file in &enums {
        let names = file
            .split("fn kind")
            .nth(1)
            .unwrap()
            .split("\n    }\n")
            .next()
            .unwrap();
        events.extend(names.split('"').skip(1).step_by(2));
    }

    assert!(events.len() > 50, "only {} events found", events.len());

    let page = read("docs/reference/log-events.md");
    let written = find_all(r"(?m)^- `([a-z._]+)`: (.+)$", &page);
    let meanings =
        BTreeMap::from_iter(written.into_iter().map(|[event, meaning]| (event, meaning)));
    let missing = Vec::from_iter(events.iter().filter(|event| !meanings.contains_key(*event)));
    assert!(
        missing.is_empty(),
        "add a line to docs/reference/log-events.md for {missing:?}"
    );

    let introduction = "Most [log lines](../operations/monitoring.md#logs) have one of these names \
         in the field `event`.";
    let list = String::from_iter(
        events
            .iter()
            .map(|it| format!("- `{it}`: {}\n", meanings[it])),
    );
    assert_current(
        "reference/log-events.md",
        "Log events",
        &format!("{introduction}\n\n{list}"),
    );
}
