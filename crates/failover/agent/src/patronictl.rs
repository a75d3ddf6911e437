//! Reads and changes Patroni's dynamic configuration while Patroni is stopped.
//!
//! `patronictl` asks Patroni's distributed configuration store (DCS) directly. It finds the DCS in
//! Patroni's configuration file, which the command of Patroni's systemd unit names.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_io::program::{self, NotRun};
use pointsman_io::{Clock, Deadline};
use pointsman_promotion::is_true_in_python;
use serde_json::Value;

use crate::executable::can_run;

/// Time limit of one command. `patronictl` may retry for ever if the DCS does not answer.
const RUN_TIME_MAX: Duration = Duration::from_secs(20);
/// The longest output that is read.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Patroni's copy of the dynamic configuration, in the data directory.
const REMEMBERED_CONFIGURATION: &str = "patroni.dynamic.json";

/// The `patronictl` command for the cluster of one Patroni on this host.
#[derive(Clone, Debug)]
pub struct Patronictl {
    program: String,
    /// Patroni's configuration file or directory; `None` if its command names no absolute path.
    configuration: Option<PathBuf>,
}

impl Patronictl {
    /// Takes the output of `systemctl show --value --property=ExecStart UNIT`. Returns `None` if the
    /// unit does not run Patroni.
    pub fn of_command(exec_start: &str) -> Option<Self> {
        exec_start.lines().find_map(Self::of_line)
    }

    /// Parses `{ path=/usr/bin/patroni ; argv[]=/usr/bin/patroni /etc/patroni.yml ; … }`.
    fn of_line(line: &str) -> Option<Self> {
        let field = |name: &str| line.split_once(name)?.1.split(" ; ").next();

        // `path` replaces the first argument, which may be a bare name.
        let arguments = field("argv[]=")?.split_whitespace().skip(1);
        let mut words = [field("path=")?]
            .into_iter()
            .chain(arguments)
            .filter(|word| !word.starts_with('-'))
            .skip_while(|word| precedes_program(word));

        let patroni = Path::new(words.next()?);
        if !matches!(patroni.file_name()?.to_str()?, "patroni" | "patroni.py") {
            return None;
        }

        // With `python3 -m patroni`, the interpreter's directory has the scripts.
        let installed = if patroni.is_absolute() {
            patroni
        } else {
            Path::new(field("path=")?)
        };
        let program = ["patronictl", "patronictl.py"]
            .map(|name| installed.with_file_name(name).display().to_string())
            .into_iter()
            .find(|path| can_run(path));

        Some(Self {
            program: program.unwrap_or_else(|| "patronictl".to_owned()),
            configuration: words
                .next()
                .map(PathBuf::from)
                .filter(|path| path.is_absolute()),
        })
    }

    /// Finds the systemd unit whose Patroni manages this data directory. A host may run members of
    /// several clusters, so the name of a unit proves nothing.
    pub(crate) async fn of_data(data: &Path, deadline: Deadline) -> Result<Self, String> {
        // Without `--all`, a pattern does not match stopped units.
        let arguments = [
            "show",
            "--all",
            "--value",
            "--property=ExecStart",
            "*.service",
        ];
        let commands = run("systemctl", &arguments.map(str::to_owned), deadline).await?;

        commands
            .lines()
            .filter_map(Self::of_line)
            .find(|patronictl| patronictl.manages(data))
            .ok_or_else(|| {
                format!(
                    "no systemd unit runs Patroni with a readable configuration file in which \
                     `postgresql.data_dir` is {}",
                    data.display()
                )
            })
    }

    fn manages(&self, data: &Path) -> bool {
        let configured = self.configuration.as_deref().and_then(configured_data);
        match (configured.map(fs::canonicalize), fs::canonicalize(data)) {
            (Some(Ok(configured)), Ok(data)) => configured == data,
            _ => false,
        }
    }

    /// Whether the dynamic configuration in the DCS makes the cluster a standby cluster, whose
    /// members Patroni never promotes. It does not if the DCS has no configuration.
    ///
    /// # Errors
    /// `patronictl` cannot be run, fails, or does not end within 20 s.
    pub async fn is_standby_cluster(&self) -> Result<bool, String> {
        let configuration = self.show_config(Clock.deadline(RUN_TIME_MAX)).await?;
        Ok(is_standby_cluster(&configuration))
    }

    /// Whether the cluster was a standby cluster when Patroni last saved its dynamic configuration
    /// in this data directory. `false` if that file cannot be read.
    pub fn remembers_standby_cluster(data: &Path) -> bool {
        fs::read(data.join(REMEMBERED_CONFIGURATION))
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .is_some_and(|configuration| is_standby_cluster(&configuration))
    }

    /// The dynamic configuration, or null if the DCS has none.
    pub(crate) async fn show_config(&self, deadline: Deadline) -> Result<Value, String> {
        parse_configuration(&self.run(vec!["show-config".to_owned()], deadline).await?)
    }

    /// Applies a change in the format of Patroni's `PATCH /config`, in one write to the DCS.
    pub(crate) async fn edit_config(
        &self,
        change: &Value,
        deadline: Deadline,
    ) -> Result<(), String> {
        let mut arguments = Vec::from(["edit-config", "--quiet", "--force"].map(str::to_owned));
        for assignment in assignments(change) {
            arguments.extend(["--set".to_owned(), assignment]);
        }

        self.run(arguments, deadline).await.map(drop)
    }

    /// The shell command with which an operator makes the same change as [`Self::edit_config`].
    pub(crate) fn manual_edit(change: &Value) -> String {
        let options: Vec<String> = assignments(change)
            .iter()
            .map(|assignment| format!("--set '{}'", assignment.replace('\'', r"'\''")))
            .collect();
        format!("patronictl edit-config {}", options.join(" "))
    }

    async fn run(&self, command: Vec<String>, deadline: Deadline) -> Result<String, String> {
        // The default file of `patronictl` may describe another cluster.
        let configuration = self.configuration.as_ref().ok_or(
            "the command of Patroni's unit does not name its configuration file by an absolute \
             path, which patronictl needs",
        )?;

        let mut arguments = vec!["-c".to_owned(), configuration.display().to_string()];
        arguments.extend(command);
        run(&self.program, &arguments, deadline).await
    }
}

/// Patroni's own rule: one of these keys of `standby_cluster` has a value.
pub(crate) fn is_standby_cluster(configuration: &Value) -> bool {
    ["host", "port", "restore_command"]
        .iter()
        .any(|key| is_true_in_python(&configuration["standby_cluster"][key]))
}

/// Whether a word of a command only starts the program that follows it.
fn precedes_program(word: &str) -> bool {
    let name = word.rsplit('/').next().unwrap_or(word);
    word.contains('=')
        || name.starts_with("python")
        || matches!(name, "env" | "sh" | "bash" | "exec")
}

/// `postgresql.data_dir` in Patroni's configuration file or directory. In a directory, later files
/// override earlier ones.
fn configured_data(configuration: &Path) -> Option<PathBuf> {
    let is_yaml = |path: &PathBuf| {
        path.extension()
            .is_some_and(|extension| extension == "yml" || extension == "yaml")
    };
    let mut files: Vec<PathBuf> = match fs::read_dir(configuration) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| entry.path())
            .filter(is_yaml)
            .collect(),
        Err(_) => vec![configuration.to_owned()],
    };
    files.sort();

    files.iter().rev().find_map(|file| {
        let settings: Value = serde_yaml::from_str(&fs::read_to_string(file).ok()?).ok()?;
        settings["postgresql"]["data_dir"]
            .as_str()
            .map(PathBuf::from)
    })
}

fn parse_configuration(output: &str) -> Result<Value, String> {
    if output.trim().is_empty() {
        return Ok(Value::Null);
    }

    // The parser's message would quote the configuration, which may contain passwords.
    serde_yaml::from_str(output)
        .ok()
        .filter(Value::is_object)
        .ok_or_else(|| "the output of `patronictl show-config` is not a YAML mapping".to_owned())
}

/// The values of `--set` for a change. `patronictl` reads each value as YAML, which includes JSON.
fn assignments(change: &Value) -> Vec<String> {
    let mut all = Vec::new();
    for (key, value) in change.as_object().into_iter().flatten() {
        if value.is_object() {
            all.extend(
                assignments(value)
                    .iter()
                    .map(|inner| format!("{key}.{inner}")),
            );
        } else {
            all.push(format!("{key}={value}"));
        }
    }

    all
}

/// Runs a program, which must succeed, and returns its output. The program does not inherit
/// `NOTIFY_SOCKET`, so it cannot speak to systemd in the name of a guard.
async fn run(name: &str, arguments: &[String], deadline: Deadline) -> Result<String, String> {
    let deadline = deadline.within(RUN_TIME_MAX);
    let limit = deadline.left();
    match program::run_for(OUTPUT_BYTES_MAX, name, arguments, None, deadline).await {
        Ok(ended) if ended.status.is_some_and(|status| status.success()) => Ok(ended.stdout),
        Ok(mut ended) => {
            // The last line of a Python traceback names the cause.
            ended.stderr = ended.stderr.lines().last().unwrap_or_default().to_owned();
            ended.stdout.clear();
            Err(ended.describe(limit))
        }
        Err(NotRun::Start(why) | NotRun::Wait(why)) => Err(format!("cannot run `{name}`: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use serde_json::json;

    use super::*;

    fn of(command: &str) -> Option<Patronictl> {
        let path = command.split(' ').next().unwrap();
        Patronictl::of_command(&format!(
            "{{ path={path} ; argv[]={command} ; ignore_errors=no ; start_time=[n/a] ; \
             stop_time=[n/a] ; pid=0 ; code=(null) ; status=0/0 }}\n"
        ))
    }

    fn scratch(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("pointsman-{name}-{}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        path
    }

    #[test]
    fn the_configuration_is_found_however_patroni_is_started() {
        for start in [
            "/usr/bin/patroni",
            "/usr/bin/python3 /usr/local/bin/patroni",
            "/usr/bin/python3.11 -u /opt/patroni/patroni.py",
            "/opt/venv/bin/python -m patroni",
            "/usr/bin/env LANG=C patroni",
            "/bin/sh -c exec /usr/bin/patroni",
        ] {
            let found = of(&format!("{start} /etc/patroni/config.yml")).unwrap();
            assert_eq!(
                found.configuration,
                Some("/etc/patroni/config.yml".into()),
                "{start}"
            );
        }

        for command in ["/usr/bin/patroni", "/usr/bin/patroni ${CONFIGURATION}"] {
            assert_eq!(of(command).unwrap().configuration, None);
        }
    }

    #[test]
    fn a_command_that_only_mentions_patroni_does_not_run_it() {
        for command in [
            "/usr/lib/postgresql/15/bin/postgres -D /var/lib/patroni",
            "/usr/bin/pointsman guard shop-db eu-west --unit patroni",
            "/usr/bin/python3 /opt/exporter.py patroni",
        ] {
            assert!(of(command).is_none(), "{command}");
        }

        assert!(Patronictl::of_command("").is_none());
    }

    #[test]
    fn the_patronictl_of_the_same_installation_is_preferred() {
        let directory = scratch("patroni-programs");
        let program = || {
            let command = format!("{}/patroni /etc/patroni.yml", directory.display());
            of(&command).unwrap().program
        };
        assert_eq!(program(), "patronictl");

        let own = directory.join("patronictl");
        fs::write(&own, "").unwrap();
        fs::set_permissions(&own, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(Path::new(&program()), own);

        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn the_last_file_of_a_directory_decides_which_data_patroni_manages() {
        let directory = scratch("patroni-configuration");
        let settings = |data: &Path| format!("postgresql:\n  data_dir: {}\n", data.display());
        fs::write(directory.join("1.yml"), settings(Path::new("/"))).unwrap();
        fs::write(directory.join("2.yaml"), settings(&directory)).unwrap();
        fs::write(directory.join("3.yml"), "scope: shop").unwrap();
        fs::write(directory.join("4.yml.in"), settings(Path::new("/"))).unwrap();

        let manages = |configuration: &Path| {
            let command = format!("/usr/bin/patroni {}", configuration.display());
            of(&command).unwrap().manages(&directory)
        };
        assert!(manages(&directory));
        assert!(manages(&directory.join("2.yaml")));
        assert!(!manages(&directory.join("1.yml")));
        assert!(!manages(&directory.join("missing.yml")));

        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn a_standby_cluster_is_recognised_as_patroni_does() {
        let shows = |output: &str| parse_configuration(output).map(|it| is_standby_cluster(&it));
        for (output, expected) in [
            ("standby_cluster:\n  restore_command: 'false'\n", true),
            ("standby_cluster:\n  host: db3\nttl: 30\n", true),
            ("standby_cluster:\n  restore_command: false\n", false),
            ("standby_cluster:\n  host: ''\n  port: null\n", false),
            ("standby_cluster: null\n", false),
            ("ttl: 30\n", false),
            ("", false),
        ] {
            assert_eq!(shows(output), Ok(expected), "{output}");
        }

        assert!(shows("Usage").is_err());
    }

    #[test]
    fn a_missing_or_damaged_copy_of_the_configuration_is_no_standby_cluster() {
        let data = scratch("patroni-data");
        assert!(!Patronictl::remembers_standby_cluster(&data));

        for (text, expected) in [
            (r#"{"standby_cluster": {"port": 5432}}"#, true),
            (r#"{"standby_cluster": {"port": 5432"#, false),
            (r#"{"ttl": 30}"#, false),
        ] {
            fs::write(data.join(REMEMBERED_CONFIGURATION), text).unwrap();
            assert_eq!(Patronictl::remembers_standby_cluster(&data), expected);
        }

        fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn a_change_keeps_the_types_of_its_values() {
        let change = json!({"standby_cluster": {"host": null, "restore_command": "false"}});
        assert_eq!(
            Patronictl::manual_edit(&change),
            "patronictl edit-config --set 'standby_cluster.host=null' \
             --set 'standby_cluster.restore_command=\"false\"'"
        );
    }
}
