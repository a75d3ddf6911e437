//! The rules of the architecture that Cargo cannot enforce: which dependencies a crate may declare,
//! and which parts of the standard library the pure crates may use.
#![allow(
    clippy::unwrap_used,
    reason = "a test that cannot read the sources has failed"
)]

mod guard;
mod idioms;
mod modules;
mod privileged;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use pointsman_test_support::repository;
use regex::Regex;

/// Crates that act on the outside world. They share `io`, and do not depend on each other.
const ADAPTERS: [&str; 6] = ["probe", "agent", "serve", "dns-notify", "store", "sys"];
/// All other crates that are not pure. A new crate is pure unless it is listed.
const IMPURE: [&str; 9] = [
    "io",
    "external-zone",
    "log",
    "update-eval",
    "control",
    "admin",
    "demo",
    "install",
    "test-support",
];
const IO_LIBRARIES: [&str; 9] = [
    "tokio",
    "mio",
    "socket2",
    "rustix",
    "reqwest",
    "hyper",
    "redb",
    "metrics",
    "tracing-subscriber",
];
const UNSAFE_FILE: &str = "crates/dns/serve/src/mmsg.rs";

/// Text that pure code must not contain. Clippy finds the calls that read a clock (`clippy.toml`).
const EFFECTS: [&str; 8] = [
    "std::fs",
    "std::env",
    "std::thread",
    "std::process",
    "UdpSocket",
    "TcpStream",
    "Rng::new",
    "ZonedDateTime::now",
];

/// The directory of each crate, by its name.
fn crates() -> BTreeMap<String, PathBuf> {
    let entries = |directory: PathBuf| {
        fs::read_dir(directory)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let all = entries(repository().join("crates")).flat_map(entries);
    all.map(|path| {
        (
            path.file_name().unwrap().to_string_lossy().into_owned(),
            path,
        )
    })
    .collect()
}

fn pure_crates() -> Vec<String> {
    let all = crates().into_keys();
    let pure: Vec<_> = all
        .filter(|name| !ADAPTERS.iter().chain(&IMPURE).any(|other| other == name))
        .collect();
    assert!(
        ["decide", "latency"]
            .iter()
            .all(|known| pure.iter().any(|name| name == known)),
        "{pure:?}"
    );
    pure
}

/// The packages that a crate depends on, directly or not, outside its tests.
fn dependencies(name: &str) -> Vec<String> {
    dependencies_of(&format!("pointsman-{name}"))
}

fn dependencies_of(package: &str) -> Vec<String> {
    let tree = cargo_tree(&["--edges", "normal", "--package", package]);
    tree.lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next())
        .map(str::to_owned)
        .collect()
}

fn cargo_tree(arguments: &[&str]) -> String {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--prefix", "none"])
        .args(arguments)
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(
        tree.status.success(),
        "{}",
        String::from_utf8_lossy(&tree.stderr)
    );
    String::from_utf8(tree.stdout).unwrap()
}

fn source_files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let files = entries.flat_map(|path| {
        if path.is_dir() {
            source_files(&path)
        } else {
            vec![path]
        }
    });
    files
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// The numbered lines of a source file, without comments and without its module of unit tests.
fn code(text: &str) -> Vec<(usize, &str)> {
    let mut in_tests = false;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| {
        in_tests = *line == "mod tests {" || (in_tests && *line != "}");
        !in_tests
    });
    lines
        .map(|(number, line)| (number, line.split("//").next().unwrap_or_default()))
        .collect()
}

#[test]
fn pure_crates_depend_on_no_io_library() {
    let pure = pure_crates();
    let packages = pure
        .iter()
        .map(|name| format!("--package=pointsman-{name}"));
    let arguments: Vec<String> = packages.chain(["--edges=normal".to_owned()]).collect();
    let trees = cargo_tree(&Vec::from_iter(arguments.iter().map(String::as_str)));
    for package in trees.lines().filter_map(|line| line.split(' ').next()) {
        let is_impure = package
            .strip_prefix("pointsman-")
            .is_some_and(|own| !pure.iter().any(|it| it == own));
        assert!(
            !is_impure && !IO_LIBRARIES.contains(&package),
            "a pure crate depends on {package}; see `cargo tree --invert {package}`"
        );
    }

    assert!(dependencies("io").iter().any(|package| package == "tokio"));
}

#[test]
fn adapters_do_not_depend_on_each_other() {
    for name in ADAPTERS {
        for package in dependencies(name) {
            let own = package.strip_prefix("pointsman-");
            assert!(
                !own.is_some_and(|own| ADAPTERS.contains(&own)),
                "{name} depends on {package}"
            );
        }
    }
}

#[test]
fn pure_crates_have_no_effects() {
    let mut findings = Vec::new();
    for name in pure_crates() {
        let files = source_files(&crates()[&name].join("src"));
        for path in files.iter().filter(|path| !path.ends_with("tests.rs")) {
            for (number, line) in code(&fs::read_to_string(path).unwrap()) {
                let found = EFFECTS.iter().filter(|effect| line.contains(*effect));
                findings
                    .extend(found.map(|effect| format!("{}:{number}: `{effect}`", path.display())));
            }
        }
    }

    assert!(
        findings.is_empty(),
        "pure code gets these from its caller:\n{}",
        findings.join("\n")
    );
}

#[test]
fn only_one_file_allows_unsafe_code() {
    let files = ["crates", "src"]
        .into_iter()
        .flat_map(|folder| source_files(&repository().join(folder)));
    let allowing: Vec<_> = files
        .filter(|path| fs::read_to_string(path).unwrap().contains("unsafe_code"))
        .collect();
    assert_eq!(allowing, [repository().join(UNSAFE_FILE)]);
}

#[test]
fn the_scan_skips_unit_tests_only() {
    let text = "#[cfg(test)]\nmod tests;\nuse std::fs; // why\nmod tests {\n    use std::env;\n}\n\
                use std::thread;";
    let found: Vec<_> = code(text)
        .into_iter()
        .filter(|(_, line)| line.contains("std"))
        .collect();
    assert_eq!(found, [(3, "use std::fs; "), (7, "use std::thread;")]);
}

#[test]
fn stores_and_agents_do_not_depend_on_decisions() {
    for name in ["store", "agent"] {
        assert!(
            !dependencies(name).contains(&"pointsman-decide".to_owned()),
            "{name} depends on decide"
        );
    }
}

#[test]
fn the_model_of_a_database_does_not_depend_on_the_workflow_engine() {
    let packages = dependencies("database");
    let has = |name| packages.contains(&format!("pointsman-{name}"));
    assert_eq!(["database-types", "workflow"].map(has), [true, false]);
}

#[test]
fn the_release_has_no_code_for_tests() {
    let packages = dependencies_of("pointsman");
    let has = |name| packages.contains(&format!("pointsman-{name}"));
    assert_eq!(
        ["sim", "testbed", "test-support"].map(has),
        [true, false, false]
    );
}

#[test]
fn tests_enable_no_feature_that_the_release_lacks() {
    let libraries = |arguments: &[&str]| -> BTreeSet<String> {
        let tree = cargo_tree(&[&["--format", "{p} with {f}"], arguments].concat());
        tree.lines()
            .map(|line| line.trim_end_matches(" (*)").to_owned())
            .collect()
    };
    let released = libraries(&["--edges", "normal,build", "--package", "pointsman"]);
    let tested = libraries(&["--edges", "normal,build,dev", "--workspace"]);
    let differing: Vec<_> = released.difference(&tested).collect();
    assert!(released.len() > 100, "{released:#?}");
    assert!(
        differing.is_empty(),
        "tests add features to these; enable them in Cargo.toml: {differing:#?}"
    );
}

#[test]
fn debug_assertions_are_enabled_wherever_they_are_written() {
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).unwrap();
    for name in pure_crates()
        .iter()
        .map(String::as_str)
        .chain(ADAPTERS)
        .chain(IMPURE)
    {
        let has_some = product_code(name)
            .iter()
            .flat_map(|(_, lines)| lines)
            .any(|it| it.contains("debug_assert"));
        let line = format!("pointsman-{name}.debug-assertions = true");
        assert_eq!(
            manifest.contains(&line),
            has_some,
            "`{line}` in [profile.dev.package]"
        );
    }
}

/// The files of a crate without its tests, each with its lines of code.
fn product_code(name: &str) -> Vec<(PathBuf, Vec<String>)> {
    let files = source_files(&crates()[name]).into_iter();
    let files = files
        .filter(|path| !path.ends_with("tests.rs"))
        .map(|path| {
            let text = fs::read_to_string(&path).unwrap();
            let lines = code(&text).into_iter().map(|(_, line)| line.to_owned());
            (path, lines.filter(|line| !line.trim().is_empty()).collect())
        });
    files.collect()
}

#[test]
fn the_daemon_only_sequences_its_parts() {
    let names_daemon = |line: &String| {
        line.split(|c: char| !c.is_alphanumeric())
            .any(|token| token == "Daemon")
    };
    let mut paths = Vec::new();
    for (path, lines) in product_code("decide") {
        if lines.iter().any(names_daemon) {
            paths.push(path);
        }
    }

    let source = crates()["decide"].join("src");
    assert!(paths.contains(&source.join("daemon.rs")), "{paths:#?}");

    // lib.rs only exports the type.
    paths.retain(|path| {
        *path != source.join("lib.rs")
            && *path != source.join("daemon.rs")
            && !path.starts_with(source.join("daemon"))
    });
    assert!(
        paths.is_empty(),
        "a part takes what it reads as arguments, never the daemon: {paths:#?}"
    );
}

#[test]
fn only_its_own_module_defines_methods_of_the_situation() {
    let inherent_impl = Regex::new(r"^\s*impl(<[^>]*>)? (\w+::)*Situation<").unwrap();
    let mut paths = Vec::new();
    for (path, lines) in product_code("decide") {
        if lines.iter().any(|line| inherent_impl.is_match(line)) {
            paths.push(path);
        }
    }

    let source = crates()["decide"].join("src");
    assert!(paths.contains(&source.join("situation.rs")), "{paths:#?}");

    paths.retain(|path| {
        *path != source.join("situation.rs") && !path.starts_with(source.join("situation"))
    });
    assert!(
        paths.is_empty(),
        "write functions that take the parts of `Situation` that they read: {paths:#?}"
    );
}
