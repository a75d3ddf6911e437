//! `pointsman --version` tells builds apart.
#![allow(clippy::unwrap_used, reason = "tests")]

#[path = "../../build.rs"]
#[allow(dead_code, clippy::print_stdout, reason = "only Cargo calls `main`")]
mod build_script;

use std::fs;
use std::process::Command;

use build_script::identify;

#[test]
fn the_long_version_names_the_build() {
    let version = |flag| {
        let output = Command::new(env!("CARGO_BIN_EXE_pointsman"))
            .arg(flag)
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap()
    };

    let short = concat!("pointsman ", env!("CARGO_PKG_VERSION"));
    assert_eq!(version("-V"), format!("{short}\n"));
    assert_eq!(
        version("--version"),
        format!("{short} ({})\n", env!("POINTSMAN_BUILD_ID"))
    );
}

#[test]
fn the_commit_comes_from_git_or_from_the_package() {
    let root = std::env::temp_dir().join(format!("pointsman-version-{}", std::process::id()));
    let unpacked = root.join("unpacked");
    fs::create_dir_all(&unpacked).unwrap();
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"])
            .args(arguments);
        git.env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("GIT_COMMITTER_DATE", "2026-01-02T12:00:00Z");
        git.current_dir(&root)
            .output()
            .is_ok_and(|output| output.status.success())
    };

    assert!(git(&["init"]), "this test needs git");
    assert!(git(&["commit", "--allow-empty", "-m", "one"]) && git(&["pack-refs", "--all"]));
    let (first, watched) = identify(&root);
    assert!(first.ends_with(" 2026-01-02"), "{first}");
    let contents = || {
        watched
            .iter()
            .map(|file| fs::read(file).unwrap())
            .collect::<Vec<_>>()
    };
    let before = contents();
    assert!(git(&["commit", "--allow-empty", "-m", "two"]));
    assert_ne!(identify(&root).0, first);
    assert_ne!(contents(), before, "Cargo would not notice the commit");
    assert_eq!(
        identify(&unpacked),
        ("unknown commit".to_owned(), Vec::new())
    );
    fs::write(
        unpacked.join(".cargo_vcs_info.json"),
        r#"{"git": {"sha1": "0123456789abcdef"}}"#,
    )
    .unwrap();
    assert_eq!(identify(&unpacked), ("01234567".to_owned(), Vec::new()));
    fs::remove_dir_all(&root).unwrap();
}
