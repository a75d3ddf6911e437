//! The libraries of ZooKeeper: Debian's, or the newest from Maven Central.

use std::path::Path;

use super::{lacks, maven, newest};

const NEWEST: &str = "3.9.6";

/// The class path of a server. `more` names further libraries of Debian's that it needs.
pub fn class_path(more: &[&str]) -> String {
    if newest::is_wanted() {
        return format!(
            "{}/*",
            maven::jars("zookeeper/pom.xml", "zookeeper", NEWEST).display()
        );
    }

    let names = ["zookeeper", "slf4j-simple"].iter().chain(more);
    let jars: Vec<String> = names
        .map(|name| format!("/usr/share/java/{name}.jar"))
        .collect();
    if !jars.iter().all(|jar| Path::new(jar).is_file()) {
        lacks("zookeeper");
    }

    jars.join(":")
}
