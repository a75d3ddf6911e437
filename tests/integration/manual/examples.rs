//! Generates the worked incidents from `examples.md`, and the tested texts in `tests/pages`.

use regex::{Captures, Regex};

use super::generated::assert_current;
use super::read;

/// The `number`th page or status of a transcript, without the details.
fn entry(transcript: &str, number: usize) -> String {
    let text = read(format!("tests/pages/{transcript}.txt"));
    let entry = text.split("--- ").nth(number);
    let entry = entry.unwrap_or_else(|| panic!("{transcript}.txt has no entry {number}"));

    let lines = entry.lines().skip(1);
    let lines = Vec::from_iter(lines.take_while(|line| !line.starts_with("Details:")));
    format!("```text\n{}\n```", lines.join("\n").trim_end())
}

#[test]
fn the_worked_incidents_are_current() {
    let template = read("tests/integration/manual/examples.md");
    let (title, body) = template.split_once("\n\n").unwrap();
    let placeholder = Regex::new(r"\{\{([a-z-]+) (\d+)\}\}").unwrap();
    let body = placeholder.replace_all(body, |found: &Captures<'_>| {
        entry(&found[1], found[2].parse().unwrap())
    });

    assert_current(
        "operations/examples.md",
        title.trim_start_matches("# "),
        &body,
    );
}
