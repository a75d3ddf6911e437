//! Checks that the links and file names in the documentation lead somewhere.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::path::Path;

/// The lines of a page that are outside fenced code blocks.
fn prose(page: &str) -> Vec<&str> {
    let mut fenced = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        } else if !fenced {
            lines.push(line);
        }
    }

    lines
}

/// The targets of a page's links and images, except those on other hosts.
fn relative_links(page: &str) -> Vec<&str> {
    let starts = prose(page)
        .into_iter()
        .flat_map(|line| line.split("](").skip(1));
    let targets = starts
        .filter_map(|rest| rest.split_once(')'))
        .map(|(target, _)| target);
    targets.filter(|target| !target.contains("://")).collect()
}

/// The anchors that GitHub gives a page's headings. A repeated heading gets a number.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(page).into_iter().filter(|line| line.starts_with('#')) {
        let mut slug = heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let mut anchor = slug.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }

    anchors
}

#[test]
fn links_lead_to_files_and_headings() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = crate::manual::pages();
    for name in [
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
    ] {
        pages.insert(
            name.to_owned(),
            std::fs::read_to_string(root.join(name)).unwrap(),
        );
    }

    let mut checked = 0;
    let mut broken = Vec::new();
    for (name, text) in &pages {
        let page = root.join(name);
        for link in relative_links(text) {
            checked += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                page.parent().unwrap().join(file)
            };
            let found = if anchor.is_empty() {
                target.exists()
            } else {
                std::fs::read_to_string(&target)
                    .is_ok_and(|linked| anchors(&linked).contains(anchor))
            };
            if !found {
                broken.push(format!("{name}: {link}"));
            }
        }
    }

    assert!(
        checked > 100,
        "only {checked} links found: does this test still read the manual?"
    );
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn the_files_listed_for_extensions_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = "docs/development/extending.md";
    let text = std::fs::read_to_string(root.join(page)).unwrap();
    let named: Vec<&str> = text
        .split('`')
        .skip(1)
        .step_by(2)
        .filter(|word| word.contains('/'))
        .collect();
    assert!(
        named.len() > 40,
        "only {} files found: does this test still read them?",
        named.len()
    );
    for file in named {
        assert!(
            root.join(file).exists(),
            "{page} names {file}, which is not there"
        );
    }
}
