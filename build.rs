//! Identifies the build for `pointsman --version`.
//!
//! Cargo recompiles all targets of this package, its tests included, whenever this script runs
//! again. So only release builds follow the git commit. Packagers can set `POINTSMAN_BUILD` to name
//! the build themselves.

use std::path::{Path, PathBuf};
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=POINTSMAN_BUILD");
    let id = match std::env::var("POINTSMAN_BUILD") {
        Ok(id) if !id.trim().is_empty() => id.trim().to_owned(),
        _ if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") => {
            link_at_fixed_address();
            "debug build".to_owned()
        }
        _ => {
            let (id, watched) = identify(Path::new("."));
            for file in watched {
                println!("cargo::rerun-if-changed={}", file.display());
            }
            id
        }
    };

    println!("cargo::rustc-env=POINTSMAN_BUILD_ID={id}");
}

/// An unoptimised program has half a million addresses that the loader would adjust at each start,
/// and the tests start it many thousand times. Release builds keep their random address.
fn link_at_fixed_address() {
    if std::env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        println!("cargo::rustc-link-arg=-no-pie");
    }
}

/// The commit that the sources in `root` come from, and the files that change with it.
pub fn identify(root: &Path) -> (String, Vec<PathBuf>) {
    let packaged = || packaged_commit(root).map(|id| (id, Vec::new()));
    checked_out_commit(root)
        .or_else(packaged)
        .unwrap_or_else(|| ("unknown commit".to_owned(), Vec::new()))
}

fn checked_out_commit(root: &Path) -> Option<(String, Vec<PathBuf>)> {
    // Otherwise git would find a repository that merely contains the unpacked sources.
    if !root.join(".git").exists() {
        return None;
    }

    let git = |arguments: &[&str]| {
        let output = Command::new("git")
            .args(arguments)
            .current_dir(root)
            .output()
            .ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };

    let id = git(&[
        "log",
        "-1",
        "--no-show-signature",
        "--abbrev=8",
        "--format=%h %cs",
    ])?;

    // A branch has no file of its own once git has packed it. The reflog still changes with every
    // commit.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    let files = names
        .filter_map(|name| git(&["rev-parse", "--git-path", name]))
        .map(|file| root.join(file));

    // Cargo would run this script on every build if a watched file did not exist.
    Some((id, files.filter(|file| file.exists()).collect()))
}

/// The commit that `cargo package` has recorded.
fn packaged_commit(root: &Path) -> Option<String> {
    let info = std::fs::read_to_string(root.join(".cargo_vcs_info.json")).ok()?;
    let hash = info.split_once("\"sha1\"")?.1.split('"').nth(1)?;
    hash.get(..8).map(str::to_owned)
}
