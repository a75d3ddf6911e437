//! Java libraries of systems that Maven Central has and Debian 12 does not; downloaded once and
//! cached.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{cache, find, lacks, shared};

/// The libraries that `tests/POM` asks for in this version of a system, in a directory of the
/// cache.
pub fn jars(pom: &str, system: &str, version: &str) -> PathBuf {
    let jars = cache().join(format!("{system}-{version}"));
    shared::fill_once(&jars, || fetch_version(pom, version, &jars));
    jars
}

/// Downloads the libraries into a directory.
pub fn fetch(pom: &str, into: &Path) {
    fetch_version(pom, "", into);
}

/// The same for a POM that leaves the property `system.version` open.
pub fn fetch_version(pom: &str, version: &str, into: &Path) {
    let maven = find("mvn", "maven", &[]);
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests")
        .join(pom);

    // Maven does not lock its local repository.
    let _lock = shared::lock_beside(&cache().join("maven"));
    let fetched = Command::new(maven)
        .env(
            "JAVA_TOOL_OPTIONS",
            "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        )
        .current_dir(std::env::temp_dir())
        .args([
            "-q",
            "-B",
            "-f",
            path.to_str().unwrap(),
            "dependency:copy-dependencies",
        ])
        .arg(format!("-Dsystem.version={version}"))
        .arg(format!("-DoutputDirectory={}", into.display()))
        .output()
        .unwrap();
    if !fetched.status.success() {
        let why = String::from_utf8_lossy(&fetched.stdout);
        lacks(&format!(
            "what tests/{pom} names, which Maven could not fetch: {why}"
        ));
    }
}
