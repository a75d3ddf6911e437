//! Keeps the secrets of the operator's directory private when a team shares that directory.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use pointsman_scaffold::BUNDLES;
use pointsman_workflow::quoted;

use super::authority::AUTHORITY;
use crate::cli::text::complain;

const GITIGNORE: &str = ".gitignore";
const HEADING: &str = "# Pointsman's secrets. Share these files in another way than through Git.\n";
const STATEMENTS: &str = "create-user.sql";
/// The ends of the names that `init` and the manual give to secrets.
const SECRET_ENDINGS: [&str; 6] = [
    ".key",
    ".password",
    ".secret",
    ".token",
    ".next",
    ".previous",
];

/// `configured`: the files that the configuration names as secrets. The bundles are written already,
/// so a failure is only a warning.
pub(super) fn protect(directory: &Path, configured: &BTreeSet<String>) {
    let path = directory.join(GITIGNORE);
    if let Err(why) = append_missing(&path, &patterns(configured)) {
        complain(&format!(
            "warning: cannot add the secrets to {}: {why}",
            path.display()
        ));
    }

    let readable = readable_by_others(directory, configured);
    if !readable.is_empty() {
        let names = Vec::from_iter(readable.iter().map(|it| quoted(it)));
        complain(&format!(
            "warning: other users can read secrets in {}. Run there: chmod -R go-rwx -- {}",
            directory.display(),
            names.join(" ")
        ));
    }
}

fn has_secret_ending(name: &str) -> bool {
    SECRET_ENDINGS.iter().any(|it| name.ends_with(it))
}

fn patterns(configured: &BTreeSet<String>) -> Vec<String> {
    let mut patterns = vec![
        format!("/{AUTHORITY}/"),
        format!("/{BUNDLES}/"),
        format!("/{STATEMENTS}"),
    ];
    patterns.extend(SECRET_ENDINGS.map(|it| format!("*{it}")));

    let others = configured.iter().filter(|it| !has_secret_ending(it));
    patterns.extend(others.map(|name| format!("/{}", escaped(name))));
    patterns
}

/// The pattern that matches only this name.
fn escaped(name: &str) -> String {
    let mut pattern = String::new();
    for letter in name.chars() {
        if r"\*?[ ".contains(letter) {
            pattern.push('\\');
        }
        pattern.push(letter);
    }
    pattern
}

/// The team's own lines stay as they are.
fn append_missing(path: &Path, patterns: &[String]) -> io::Result<()> {
    let earlier = match fs::read(path) {
        Ok(octets) => String::from_utf8_lossy(&octets).into_owned(),
        Err(why) if why.kind() == io::ErrorKind::NotFound => String::new(),
        Err(why) => return Err(why),
    };
    let missing = patterns
        .iter()
        .filter(|it| earlier.lines().all(|line| line != *it));
    let missing = String::from_iter(missing.map(|it| format!("{it}\n")));
    if missing.is_empty() {
        return Ok(());
    }

    let separator = if earlier.is_empty() { "" } else { "\n" };
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    write!(file, "{separator}{HEADING}{missing}")
}

/// The names of the secret files and directories that are open to every user.
fn readable_by_others(directory: &Path, configured: &BTreeSet<String>) -> BTreeSet<String> {
    const OTHERS_READ: u32 = 0o004;
    const OTHERS_ENTER: u32 = 0o001;
    let permits = |path: &Path, mode: u32| {
        path.metadata()
            .is_ok_and(|it| it.permissions().mode() & mode != 0)
    };
    if !permits(directory, OTHERS_ENTER) {
        return BTreeSet::new();
    }

    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let present = entries.map(|it| it.file_name().to_string_lossy().into_owned());

    let mut secrets = configured.clone();
    secrets.extend(present.filter(|it| has_secret_ending(it)));
    secrets.extend([AUTHORITY, BUNDLES, STATEMENTS].map(str::to_owned));
    secrets.retain(|name| permits(&directory.join(name), OTHERS_READ));
    secrets
}
