//! The rules of the architecture that Cargo cannot enforce: which dependencies a crate may declare, and which parts of
//! the standard library the pure crates may use.
#![allow(clippy::unwrap_used, reason = "a test that cannot read the sources has failed")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use pointsman_test_support::repository;

/// Crates that act on the outside world. They share `io`, and do not depend on each other.
const ADAPTERS: [&str; 6] = ["probe", "agent", "serve", "notify", "store", "sys"];
/// All other crates that are not pure. A new crate is pure unless it is listed.
const IMPURE: [&str; 7] = ["io", "log", "rfc2136", "control", "admin", "demo", "test-support"];
const IO_LIBRARIES: [&str; 9] =
    ["tokio", "mio", "socket2", "rustix", "reqwest", "hyper", "redb", "metrics", "tracing-subscriber"];
const UNSAFE_FILE: &str = "crates/serve/src/mmsg.rs";

/// Text that pure code must not contain. Clippy finds the calls that read a clock (`clippy.toml`).
const EFFECTS: [&str; 8] = [
    "std::fs",
    "std::env",
    "std::thread",
    "std::process",
    "UdpSocket",
    "TcpStream",
    "Rng::new",
    "Zoned::now",
];

fn pure_crates() -> Vec<String> {
    let all = fs::read_dir(repository().join("crates")).unwrap();
    let all = all.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let pure: Vec<_> =
        all.filter(|name| !ADAPTERS.iter().chain(&IMPURE).any(|other| other == name)).collect();
    assert!(["decide", "latency"].iter().all(|known| pure.iter().any(|name| name == known)), "{pure:?}");
    pure
}

/// The packages that a crate depends on, directly or not, outside its tests.
fn dependencies(name: &str) -> Vec<String> {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--edges", "normal", "--prefix", "none", "--package"])
        .arg(format!("pointsman-{name}"))
        .current_dir(repository())
        .output()
        .unwrap();
    assert!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let tree = String::from_utf8(tree.stdout).unwrap();
    tree.lines().skip(1).filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

fn source_files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files = entries.flat_map(|path| if path.is_dir() { source_files(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

/// The numbered lines of a source file, without comments and without its module of unit tests.
fn code(text: &str) -> Vec<(usize, &str)> {
    let mut in_tests = false;
    let lines = (1..).zip(text.lines()).filter(|(_, line)| {
        in_tests = *line == "mod tests {" || (in_tests && *line != "}");
        !in_tests
    });
    lines.map(|(number, line)| (number, line.split("//").next().unwrap_or_default())).collect()
}

#[test]
fn pure_crates_depend_on_no_io_library() {
    let pure = pure_crates();
    for name in &pure {
        for package in dependencies(name) {
            let is_impure =
                package.strip_prefix("pointsman-").is_some_and(|own| !pure.iter().any(|it| it == own));
            assert!(
                !is_impure && !IO_LIBRARIES.contains(&&*package),
                "{name} is pure, but depends on {package}"
            );
        }
    }
    assert!(dependencies("io").iter().any(|package| package == "tokio"));
}

#[test]
fn adapters_do_not_depend_on_each_other() {
    for name in ADAPTERS {
        for package in dependencies(name) {
            let own = package.strip_prefix("pointsman-");
            assert!(!own.is_some_and(|own| ADAPTERS.contains(&own)), "{name} depends on {package}");
        }
    }
}

#[test]
fn pure_crates_have_no_effects() {
    let mut findings = Vec::new();
    for name in pure_crates() {
        let files = source_files(&repository().join("crates").join(name));
        for path in files.iter().filter(|path| !path.ends_with("tests.rs")) {
            for (number, line) in code(&fs::read_to_string(path).unwrap()) {
                let found = EFFECTS.iter().filter(|effect| line.contains(*effect));
                findings.extend(found.map(|effect| format!("{}:{number}: `{effect}`", path.display())));
            }
        }
    }
    assert!(findings.is_empty(), "pure code gets these from its caller:\n{}", findings.join("\n"));
}

#[test]
fn only_one_file_allows_unsafe_code() {
    let files = ["crates", "src"].into_iter().flat_map(|folder| source_files(&repository().join(folder)));
    let allowing: Vec<_> =
        files.filter(|path| fs::read_to_string(path).unwrap().contains("unsafe_code")).collect();
    assert_eq!(allowing, [repository().join(UNSAFE_FILE)]);
}

#[test]
fn the_scan_skips_unit_tests_only() {
    let text =
        "#[cfg(test)]\nmod tests;\nuse std::fs; // why\nmod tests {\n    use std::env;\n}\nuse std::thread;";
    let found: Vec<_> = code(text).into_iter().filter(|(_, line)| line.contains("std")).collect();
    assert_eq!(found, [(3, "use std::fs; "), (7, "use std::thread;")]);
}
