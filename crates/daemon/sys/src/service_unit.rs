//! Reads the site's name from the daemon's systemd unit.
//!
//! The files are read directly, because commands must also work while systemd does not answer.

use std::fs;
use std::path::PathBuf;

/// The configuration with which the unit starts the daemon.
pub(crate) const CONFIGURATION: &str = "/etc/pointsman/pointsman.yaml";
const UNIT: &str = "/etc/systemd/system/pointsman.service";
const ASSIGNMENT: &str = "POINTSMAN_SITE=";

/// The name that `install` or an operator has put into the unit or one of its drop-ins.
pub(crate) fn site() -> Option<String> {
    let entries = fs::read_dir(format!("{UNIT}.d")).into_iter().flatten();
    let mut files = Vec::from_iter(entries.flatten().map(|it| it.path()));
    files.retain(|it| it.extension().is_some_and(|it| it == "conf"));
    files.sort();
    files.insert(0, PathBuf::from(UNIT));

    let texts = files.iter().flat_map(fs::read_to_string);
    site_in(&Vec::from_iter(texts).join("\n"))
}

/// The last assignment counts, and an empty `Environment=` clears the earlier ones.
fn site_in(settings: &str) -> Option<String> {
    let mut site = None;
    for line in settings.replace("\\\n", " ").lines() {
        let Some((key, value)) = line.split_once('=') else {
            continue;
        };
        if key.trim() != "Environment" {
            continue;
        }

        if value.trim().is_empty() {
            site = None;
        }
        for word in value.replace(['"', '\''], "").split_whitespace() {
            if let Some(name) = word.strip_prefix(ASSIGNMENT) {
                site = Some(name.to_owned());
            }
        }
    }

    // Only systemd can expand a specifier such as `%H`.
    site.filter(|name| !name.is_empty() && !name.contains('%'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_assignment_names_the_site() {
        let first = "[Service]\nEnvironment=POINTSMAN_SITE=fra1\n";
        for (later, site) in [
            ("", Some("fra1")),
            ("#Environment=POINTSMAN_SITE=ams1", Some("fra1")),
            ("Environment=OLD_POINTSMAN_SITE=ams1", Some("fra1")),
            (
                "Environment = A=b \\\n \"POINTSMAN_SITE=ams1\"",
                Some("ams1"),
            ),
            ("Environment=", None),
            ("Environment=POINTSMAN_SITE=%H", None),
        ] {
            let found = site_in(&format!("{first}{later}"));
            assert_eq!(found.as_deref(), site, "{later}");
        }
    }
}
