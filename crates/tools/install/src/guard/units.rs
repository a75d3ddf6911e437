//! The systemd units that `--install` writes.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::systemd::{DIRECTORY, is_plain, quoted, unquoted};

/// How long a guard may hang before systemd kills it.
pub const WATCHDOG: Duration = Duration::from_secs(3);
/// Takes the place of the watchdog while the guard stops.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(2);
/// A file in the guard's runtime directory. It exists only while etcd is known to have no record of
/// the guard, so a reboot errs on the safe side.
pub const MARKER: &str = "withdrawn";
/// A file in the same directory, with which the guard asks for a start of the server.
pub const START_REQUEST: &str = "start";

/// A symbolic link in the same directory. While it exists, the server starts only if its target does.
/// systemd tests that at the start itself, because a guard would notice replaced data too late.
pub const START_CONDITION: &str = "needs";

/// A file in the guard's state directory, with the order of `--force-primary`.
pub const ORDER: &str = "forced-primary.json";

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
        self.values_of(option).first().is_some_and(|it| it != value)
    }

    /// The values that the installed service gives an option.
    pub(super) fn values_of(&self, option: &str) -> Vec<String> {
        values_of(&self.installed_command(), option)
    }

    /// Whether the command of the installed service has this argument.
    pub(super) fn has_word(&self, word: &str) -> bool {
        unquoted(&self.installed_command())
            .iter()
            .any(|it| it == word)
    }

    /// Empty if the guard is not installed.
    fn installed_command(&self) -> String {
        let text = fs::read_to_string(self.path()).unwrap_or_default();
        let command = text.lines().find_map(|it| it.strip_prefix("ExecStart="));
        command.unwrap_or_default().to_owned()
    }

    pub(super) fn order_file(&self) -> PathBuf {
        Path::new("/var/lib").join(&self.0).join(ORDER)
    }

    /// The path and the text of the drop-in that lets the guard read and delete
    /// [`Self::order_file`]. It has the name of the server's drop-in, and so is removed with that.
    pub(super) fn order_drop_in(&self) -> (PathBuf, String) {
        let directory = Path::new(DIRECTORY).join(format!("{}.d", self.name()));
        let text = format!(
            "# Written by `pointsman guard --force-primary`.\n[Service]\nStateDirectory={}\n",
            self.0
        );
        (directory.join(self.drop_in_name()), text)
    }

    pub(super) fn drop_in_name(&self) -> String {
        format!("{}.conf", self.0)
    }

    pub(super) fn runtime_directory(&self) -> PathBuf {
        Path::new("/run").join(&self.0)
    }

    pub(super) fn marker(&self) -> PathBuf {
        self.runtime_directory().join(MARKER)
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

fn values_of(command: &str, option: &str) -> Vec<String> {
    let start = format!("--{option}=");
    let words = unquoted(command);
    let values = words.iter().filter_map(|word| word.strip_prefix(&start));
    values.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_back_as_they_were_written() {
        let data = "/srv/a \"b\" \\n\n%%$c";
        let words = [
            "guard",
            &format!("--data={data}"),
            "--ask=http://a:1/",
            "--ask-ca=/ca",
            "--ask=http://[::1]:2/",
        ];
        let command = words.map(quoted).join(" ");

        assert_eq!(values_of(&command, "data"), [data]);
        assert_eq!(
            values_of(&command, "ask"),
            ["http://a:1/", "http://[::1]:2/"]
        );
        assert!(values_of(&command, "site").is_empty());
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
