//! The systemd units that `--install` writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::systemd::{DIRECTORY, is_plain, quoted};

pub(super) const WATCHDOG: Duration = Duration::from_secs(3);
/// Takes the place of the watchdog while the guard stops.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// A file in the guard's runtime directory. It exists only while etcd is known to have no record of
/// the guard, so a reboot errs on the safe side.
pub(super) const MARKER: &str = "withdrawn";
/// A file in the same directory, with which the guard asks for a start of the server.
pub(super) const START_REQUEST: &str = "start";

/// A symbolic link in the same directory. While it exists, the server starts only if its target does.
/// systemd tests that at the start itself, because a guard would notice replaced data too late.
pub(super) const START_CONDITION: &str = "needs";

/// The name of a guard's service, without the suffix.
pub(super) struct GuardUnit(String);

impl GuardUnit {
    pub(super) fn new(cluster: &str, name: &str) -> Self {
        let suffix = if name == "server" {
            String::new()
        } else {
            format!("-{name}")
        };
        Self(format!("pointsman-guard-{cluster}{suffix}").replace(|c| !is_plain(c), "_"))
    }

    pub(super) fn name(&self) -> String {
        format!("{}.service", self.0)
    }

    pub(super) fn path(&self) -> PathBuf {
        Path::new(DIRECTORY).join(self.name())
    }

    /// Whether the installed service has this option with another value. The value of a guard that
    /// is not installed, or lacks the option, does not differ.
    pub(super) fn has_other(&self, option: &str, value: &str) -> bool {
        let text = fs::read_to_string(self.path()).unwrap_or_default();
        let mut commands = text.lines().filter_map(|it| it.strip_prefix("ExecStart="));
        commands.any(|command| has_other(command, option, value))
    }

    pub(super) fn drop_in_name(&self) -> String {
        format!("{}.conf", self.0)
    }

    pub(super) fn marker(&self) -> PathBuf {
        Path::new("/run").join(&self.0).join(MARKER)
    }

    fn start_condition(&self) -> PathBuf {
        self.marker().with_file_name(START_CONDITION)
    }

    /// The name of the two units that start the server for the guard, without the suffix.
    fn starter(&self) -> String {
        format!("{}-start", self.0)
    }

    /// The unit that waits for the guard's requests.
    pub(super) fn starter_name(&self) -> String {
        format!("{}.path", self.starter())
    }

    pub(super) fn starter_paths(&self) -> [PathBuf; 2] {
        ["path", "service"]
            .map(|kind| Path::new(DIRECTORY).join(format!("{}.{kind}", self.starter())))
    }

    /// The texts of the files in [`Self::starter_paths`].
    pub(super) fn starter_units(&self, server: &str) -> [String; 2] {
        let request = self.marker().with_file_name(START_REQUEST);
        [
            format!(
                include_str!("start.path"),
                server = server,
                request = request.display()
            ),
            format!(
                include_str!("start.service"),
                server = server,
                request = request.display()
            ),
        ]
    }

    /// Root writes this file, so it is not in the directory that the server's user owns.
    fn exit_file(&self) -> String {
        format!("/run/{}.exit", self.0)
    }

    pub(super) fn service(&self, server: &str, user: &str, command: &[String]) -> String {
        format!(
            include_str!("guard.service"),
            server = server,
            user = user,
            command = command
                .iter()
                .map(|word| quoted(word))
                .collect::<Vec<_>>()
                .join(" "),
            directory = self.0,
            condition = self.start_condition().display(),
            starter = self.starter(),
            exit_file = self.exit_file(),
            marker = self.marker().display(),
            watchdog = WATCHDOG.as_secs(),
            stop_timeout = STOP_TIMEOUT.as_secs(),
        )
    }

    pub(super) fn drop_in(&self, cluster: &str, region: &str) -> String {
        let plain = |name: &str| name.replace(|c| !is_plain(c), "_");
        format!(
            include_str!("server.conf"),
            cluster = plain(cluster),
            region = plain(region),
            condition = self.start_condition().display(),
            guard = self.name(),
            exit_file = self.exit_file()
        )
    }
}

fn has_other(command: &str, option: &str, value: &str) -> bool {
    let start = format!("--{option}=");
    let word = quoted(&format!("{start}{value}"));
    command.contains(&start) && !format!("{command} ").contains(&format!(" {word} "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_is_compared_as_a_whole() {
        let command = r#"pointsman guard --unit=db.service "--data=/srv/a b" --name=main"#;
        for (option, value, differs) in [
            ("unit", "db.service", false),
            ("unit", "db2.service", true),
            ("data", "/srv/a b", false),
            ("data", "/srv/a", true),
            ("name", "main", false),
            ("name", "mai", true),
            ("site", "fra1", false),
        ] {
            assert_eq!(has_other(command, option, value), differs, "{value}");
        }
    }

    #[test]
    fn names_and_paths_stay_text() {
        let unit = GuardUnit::new("shop-db", "db1:3306");
        assert_eq!(unit.name(), "pointsman-guard-shop-db-db1_3306.service");
        let text = unit.service(
            "db.service",
            "5",
            &["guard".to_owned(), "--data=/a \"b\"\n%n$c".to_owned()],
        );
        assert!(
            text.contains(r#"ExecStart=guard "--data=/a \"b\"\n%%n$$c""#),
            "{text}"
        );
    }
}
