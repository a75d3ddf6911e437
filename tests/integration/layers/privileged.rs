//! The crate `install` runs as root. One of its files makes all changes on disk, and one starts all
//! programs, so that a reviewer finds the precautions against other users in one place.

use regex::Regex;

use super::product_code;

/// The names by which the libraries change a file, also where they are only imported.
fn writes() -> Regex {
    let patterns = [
        r"\bfs::(\{[^}]*\b)?(write|copy|rename|remove_\w+|create_dir\w*|hard_link|symlink)\b",
        r"\bfs::\*",
        r"\bFile::(create\w*|options)\b",
        r"\b(OpenOptions|DirBuilder|OFlags|replace_file|set_permissions|set_len|UnixListener)\b",
        r"\b([fl]?chown|f?chmod|mkdir|mknod|unlink|rmdir|symlink|link)(at)?\(",
        r"\brenameat",
    ];
    Regex::new(&patterns.join("|")).unwrap()
}

fn starts() -> Regex {
    Regex::new(r"\bCommand::new\b|\bCommand as\b").unwrap()
}

/// The names of the crate's files that match.
fn files_with(pattern: &Regex) -> Vec<String> {
    let files = product_code("install").into_iter();
    let matching = files.filter(|(_, lines)| pattern.is_match(&lines.join("\n")));
    let names = matching.map(|(path, _)| path.file_name().unwrap().display().to_string());
    names.collect()
}

#[test]
fn only_one_file_of_the_installer_changes_files() {
    assert_eq!(files_with(&writes()), ["disk.rs"]);
}

#[test]
fn only_one_file_of_the_installer_starts_programs() {
    assert_eq!(files_with(&starts()), ["programs.rs"]);
}

#[test]
fn the_scan_tells_writing_from_reading() {
    for code in [
        "fs::write(path, text)",
        "use std::fs::{self,\n    remove_file};",
        "File::create(path)",
        "rustix::fs::fchown(file, None, None)",
        "pointsman_io::replace_file(",
    ] {
        assert!(writes().is_match(code), "{code}");
    }

    for code in [
        "fs::read_link(path)",
        "fs::symlink_metadata(path)",
        "path.is_symlink()",
        "disk::remove_file(path)",
        "use std::fs::{self, File};",
    ] {
        assert!(!writes().is_match(code), "{code}");
    }
}
