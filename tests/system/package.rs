//! The Debian package in a fresh Debian 12: it installs, starts as it is, upgrades, and leaves
//! nothing behind.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::common::{Program, Scratch, find, until};

/// A Debian system in a directory.
struct Debian(PathBuf);

impl Debian {
    /// Runs a command in it, which must succeed, and returns its output.
    fn run(&self, line: &str) -> String {
        let mut command = Command::new("chroot");
        command.arg(&self.0).args(["sh", "-c", line]).env_clear();
        command
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("DEBIAN_FRONTEND", "noninteractive");
        let output = command.output().unwrap();
        let printed = [output.stdout, output.stderr]
            .map(|printed| String::from_utf8_lossy(&printed).into_owned());
        assert!(output.status.success(), "{line}: {}", printed.concat());
        printed.concat()
    }

    fn has(&self, path: &str) -> bool {
        self.0
            .join(path.trim_start_matches('/'))
            .symlink_metadata()
            .is_ok()
    }
}

impl Drop for Debian {
    /// Runs before the directory is removed.
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .arg("--lazy")
            .arg(self.0.join("proc"))
            .output();
    }
}

/// The packages that `make package` builds.
fn built() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new("make")
        .arg("package")
        .current_dir(root)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let files = std::fs::read_dir(target.join("package"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|extension| extension == "deb"))
        .collect()
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn the_package_installs_upgrades_and_removes_cleanly() {
    let debootstrap = find("debootstrap", "debootstrap", &["/usr/sbin"]);
    find("dh", "debhelper", &[]);
    let packages = built();
    let is_debug = |path: &&PathBuf| path.to_string_lossy().contains("dbgsym");
    let package = packages
        .iter()
        .find(|path| !is_debug(path))
        .expect("a package");
    assert!(
        packages.iter().any(|path| is_debug(&path)),
        "symbols have a package of their own"
    );

    let scratch = Scratch::new("debian");
    let debian = Debian(scratch.path().join("root"));
    let made = Command::new(debootstrap)
        .args(["--variant=minbase", "--include=ca-certificates", "bookworm"])
        .arg(&debian.0)
        .output()
        .unwrap();
    assert!(
        made.status.success(),
        "{}",
        String::from_utf8_lossy(&made.stdout)
    );
    std::fs::copy(package, debian.0.join("pointsman.deb")).unwrap();

    debian.run("apt-get update -q && apt-get install -qy ./pointsman.deb");
    let sound = debian.run("pointsman check");
    assert!(sound.contains("is valid"), "{sound}");
    assert!(
        debian
            .run("pointsman --version")
            .contains(env!("CARGO_PKG_VERSION"))
    );
    for path in [
        "/usr/bin/pointsman-etcd",
        "/usr/share/doc/pointsman/LICENSE-etcd",
        "/usr/share/man/man1/pointsman-region-drain.1.gz",
        "/usr/share/bash-completion/completions/pointsman",
        "/usr/share/zsh/vendor-completions/_pointsman",
        "/usr/share/fish/vendor_completions.d/pointsman.fish",
        "/usr/share/doc/pointsman/examples/reference.yaml",
        "/lib/systemd/system/pointsman.service",
    ] {
        assert!(debian.has(path), "{path}");
    }

    assert!(
        debian.run("getent group pointsman").contains("pointsman"),
        "whose members may give orders"
    );

    // The daemon starts with the packaged configuration, and answers `pointsman status`.
    let mut command = Command::new("chroot");
    command
        .arg(&debian.0)
        .args(["/usr/bin/pointsman", "serve"])
        .env("STATE_DIRECTORY", "/var/lib/pointsman");
    debian.run("mkdir -p /run/pointsman /var/lib/pointsman; mount -t proc proc /proc");
    let daemon = Program::start(
        command.env("RUNTIME_DIRECTORY", "/run/pointsman"),
        "pointsman",
        &scratch.path().join("log"),
    );
    until("the daemon to answer", Duration::from_secs(20), || {
        let mut status = Command::new("chroot");
        status
            .arg(&debian.0)
            .args(["pointsman", "status"])
            .env("RUNTIME_DIRECTORY", "/run/pointsman");
        status
            .output()
            .is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("site1"))
    });
    drop(daemon);

    // A modified configuration survives an upgrade.
    debian.run("echo '# mine' >> /etc/pointsman/pointsman.yaml");
    debian.run("apt-get install -qy --reinstall ./pointsman.deb");
    assert!(
        debian
            .run("tail -1 /etc/pointsman/pointsman.yaml")
            .contains("# mine")
    );
    debian.run("mkdir -p /var/lib/pointsman/keys && touch /var/lib/pointsman/keys/zone");
    assert!(
        debian
            .run("apt-get purge -qy pointsman 2>&1")
            .contains("/var/lib/pointsman is kept")
    );
    assert!(debian.has("/var/lib/pointsman/keys/zone"));
    for path in [
        "/etc/pointsman",
        "/usr/bin/pointsman",
        "/usr/share/doc/pointsman",
    ] {
        assert!(!debian.has(path), "{path} is left behind");
    }
}
