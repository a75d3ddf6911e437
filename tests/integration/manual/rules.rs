//! What the pages of the user manual may mention.

use std::collections::BTreeMap;

use regex::Regex;

use super::{files_below, pages, read, root};

fn user_pages() -> BTreeMap<String, String> {
    let mut pages = pages();
    pages.retain(|name, _| name.starts_with("docs/") && !name.starts_with("docs/development/"));
    pages
}

/// Each match of a pattern in the user manual and the changelog, after the name of its page.
fn mentions(pattern: &str) -> Vec<(String, String)> {
    let pattern = Regex::new(pattern).unwrap();
    let mut found = Vec::new();
    for (name, text) in user_pages()
        .into_iter()
        .chain([("CHANGELOG.md".to_owned(), read("CHANGELOG.md"))])
    {
        // The comment of a generated page tells developers how to regenerate it.
        let shown = String::from_iter(
            text.split_inclusive('\n')
                .filter(|line| !line.starts_with("<!--")),
        );
        found.extend(
            pattern
                .find_iter(&shown)
                .map(|it| (name.clone(), it.as_str().to_owned())),
        );
    }

    found
}

#[test]
fn no_page_names_a_commit_a_seed_or_a_test() {
    let mut found = mentions(r"\b([0-9a-f]{7,10}|[0-9a-f]{40})\b");
    found.retain(|(_, hash)| hash.contains(char::is_alphabetic) && hash.contains(char::is_numeric));
    found.retain(|(_, hash)| hash != "ed25519");

    // The changelog names each release as `--version` does.
    found.retain(|(page, _)| page != "CHANGELOG.md");
    found.extend(mentions(
        r"(?i)\bseeds?\b|\btests/|\w\.rs\b|POINTSMAN_TEST|(make|cargo) test",
    ));
    assert!(
        found.is_empty(),
        "move these to docs/development: {found:#?}"
    );
}

#[test]
fn only_the_upgrade_page_and_the_changelog_mention_earlier_releases() {
    let mut found = mentions(r"(?i)\b(earlier|older|previous)\s+releases?\b|\brelease\s+0\.\d");
    found.retain(|(page, _)| !matches!(page.as_str(), "docs/how-to/upgrade.md" | "CHANGELOG.md"));
    assert!(
        found.is_empty(),
        "move these to docs/how-to/upgrade.md: {found:#?}"
    );
}

#[test]
fn each_page_is_in_one_table_of_contents() {
    let users = read("docs/SUMMARY.md");
    let developers = read("docs/development/README.md");

    let mut missing = Vec::from_iter(pages().into_keys());
    missing.retain(|path| {
        let (contents, name) = match path.strip_prefix("docs/development/") {
            Some(name) => (&developers, name),
            None => (&users, path.trim_start_matches("docs/")),
        };
        !contents.contains(&format!("]({name})"))
    });

    assert_eq!(missing, ["docs/SUMMARY.md", "docs/development/README.md"]);
}

/// The book does not have them, so such a link would be broken there.
#[test]
fn no_user_page_links_to_a_developers_page() {
    let found = mentions(r"\]\([^)]*(development/|ARCHITECTURE|CONTRIBUTING)[^)]*\)");
    assert!(found.is_empty(), "{found:#?}");
}

/// An agent or a site of the last release can print these after the manual was upgraded.
#[test]
fn the_pages_that_released_messages_name_exist() {
    for page in [
        "how-to/fail-back.md",
        "how-to/fail-over-mysql.md",
        "how-to/guard-a-database.md",
        "how-to/migrate-from-gdnsd.md",
        "how-to/run-remote-agents.md",
        "reference/checks.md",
        "reference/databases.md",
        "reference/sensing.md",
    ] {
        assert!(root().join("docs").join(page).exists(), "{page}");
    }
}

#[test]
fn the_pages_that_messages_and_examples_name_exist() {
    let page = Regex::new(r"\bdocs/[a-z/-]+\.md").unwrap();
    for (directory, extension) in [
        ("src", "rs"),
        ("crates", "rs"),
        ("config", "yaml"),
        ("deploy", "yaml"),
        ("systemd", "service"),
    ] {
        for file in files_below(&root().join(directory), extension) {
            let text = read(&file);
            let lines = text.lines().filter(|line| line.contains("docs/"));
            for name in lines
                .flat_map(|line| page.find_iter(line))
                .map(|it| it.as_str())
            {
                assert!(
                    root().join(name).exists(),
                    "{} names {name}, which does not exist",
                    file.display()
                );
            }
        }
    }
}
