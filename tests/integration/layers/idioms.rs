//! Finds two idioms that make code hard to read, and for which Clippy has no lint.

use std::fs;

use pointsman_test_support::repository;

use super::source_files;

/// The text up to the bracket that closes a list, and the text after that bracket. `text` begins
/// inside the list. The flag says whether the list has more than one item.
fn split_list(text: &str) -> Option<(&str, &str, bool)> {
    let mut depth = 0;
    let mut has_comma = false;
    for (at, character) in text.char_indices() {
        match character {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth == 0 => {
                return Some((&text[..at], &text[at + 1..], has_comma));
            }
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 0 => has_comma = true,
            _ => {}
        }
    }

    None
}

/// Whether the statement at the start of `text` assigns a tuple of values to a tuple of names.
/// Matching several values at once, as `let (Some(a), Some(b)) = (x, y) else` does, is allowed.
fn assigns_tuple(text: &str) -> bool {
    let statement = text.strip_prefix("let ").unwrap_or(text);
    let Some((_, rest, true)) = statement.strip_prefix('(').and_then(split_list) else {
        return false;
    };
    let Some(value) = rest.strip_prefix(" =") else {
        return false;
    };

    let list = value.trim_start().strip_prefix('(').and_then(split_list);
    matches!(list, Some((_, rest, true)) if rest.starts_with(';'))
}

/// Whether a line filters by a condition that does not depend on the item. Tests may do that to
/// draw a random subset.
fn ignores_item(line: &str) -> bool {
    let condition = line.split_once(concat!(".filter(", "|_|"));
    condition.is_some_and(|(_, it)| !it.contains("rng.") && !it.contains("random."))
}

/// The line numbers at which a source file has one of the idioms, each with its fix.
fn find_idioms(source: &str) -> Vec<(usize, &'static str)> {
    let mut findings = Vec::new();
    let mut rest = source;
    for (number, line) in (1..).zip(source.split_inclusive('\n')) {
        if assigns_tuple(rest.trim_start_matches(' ')) {
            findings.push((number, "assign each value in a statement of its own"));
        }
        if ignores_item(line) {
            findings.push((number, "write this condition with `if`"));
        }
        rest = &rest[line.len()..];
    }

    findings
}

#[test]
fn no_source_file_has_the_idioms() {
    let mut findings = Vec::new();
    for folder in ["benches", "crates", "src", "tests"] {
        for path in source_files(&repository().join(folder)) {
            // Fuzzing builds its libraries below `tests`.
            if path.starts_with(repository().join("tests/fuzz/target")) {
                continue;
            }

            for (number, fix) in find_idioms(&fs::read_to_string(&path).unwrap()) {
                findings.push(format!("{}:{number}: {fix}", path.display()));
            }
        }
    }

    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn the_scan_tells_the_idioms_from_ordinary_code() {
    let idioms = [
        "    let (a, mut b) = (f(1, 2), [3, 4]);",
        "let (a, b) =\n    (x, y);",
        "(self.a, self.b) = (\n    x,\n    y,\n);",
        concat!("let a = b.filter(", "|_| is_due);"),
    ];
    for source in idioms {
        assert_eq!(find_idioms(source).len(), 1, "{source}");
    }

    let ordinary = [
        "let (a, b) = pair;",
        "let (a, b) = (x + y).split(1, 2);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "(a, b) => (x, y),",
        concat!("let some = all.filter(", "|_| rng.bool());"),
    ];
    for source in ordinary {
        assert_eq!(find_idioms(source), [], "{source}");
    }
}
