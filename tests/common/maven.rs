//! Java libraries of systems that Maven Central has and Debian 12 does not; downloaded once and cached.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{cache, find, lacks, shared};

/// The libraries that `tests/POM` asks for, in the cache's directory `name`.
pub fn jars(pom: &str, name: &str) -> PathBuf {
    let jars = cache().join(name);
    shared::fill_once(&jars, || fetch(pom, &jars));
    jars
}

/// Downloads the libraries into a directory.
pub fn fetch(pom: &str, into: &Path) {
    let maven = find("mvn", "maven", &[]);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(pom);
    // Maven does not lock its local repository.
    let _lock = shared::lock_beside(&cache().join("maven"));
    let fetched = Command::new(maven)
        .env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
        .current_dir(std::env::temp_dir())
        .args(["-q", "-B", "-f", path.to_str().unwrap(), "dependency:copy-dependencies"])
        .arg(format!("-DoutputDirectory={}", into.display()))
        .output()
        .unwrap();
    if !fetched.status.success() {
        let why = String::from_utf8_lossy(&fetched.stdout);
        lacks(&format!("what tests/{pom} names, which Maven could not fetch: {why}"));
    }
}
