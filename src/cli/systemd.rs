//! Runs `systemctl`, and writes units.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use pointsman_agent::ServerProcess;
use pointsman_config::Config;
use pointsman_decide::view::Status;
use pointsman_io::replace_file;

use super::args::{CONFIG, Common};
use super::client;

pub(super) const DIRECTORY: &str = "/etc/systemd/system";
/// The configuration with which the package starts the daemon. It checks and serves nothing.
pub(super) const PACKAGED: &str = include_str!("../../debian/pointsman.yaml");

/// Returns what the command has printed.
pub(super) fn systemctl(arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new("systemctl");
    if std::env::var("MANAGERPID").is_ok_and(|manager| manager != "1") {
        command.arg("--user");
    }

    // Recent versions would send their exit status to the guard's socket.
    let output = command.env_remove("NOTIFY_SOCKET").args(arguments).output();
    let output = output.map_err(|why| format!("systemctl cannot be run: {why}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(format!(
            "`systemctl {}` failed: {}",
            arguments.join(" "),
            text(&output.stderr)
        ))
    }
}

/// A property of a unit; empty if it is not set.
pub(super) fn property(unit: &str, name: &str) -> Result<String, String> {
    systemctl(&["show", &format!("--property={name}"), "--value", "--", unit])
}

/// The innermost service that contains the process.
pub(super) fn unit_of(process: &ServerProcess) -> Option<String> {
    let group = process.control_group()?;
    group
        .iter()
        .filter_map(|it| it.to_str())
        .rfind(|it| it.ends_with(".service"))
        .map(str::to_owned)
}

/// The name of the socket that would start a service. Most services have none.
pub(super) fn socket_of(service: &str) -> String {
    format!("{}.socket", service.trim_end_matches(".service"))
}

pub(super) fn is_main_process(unit: &str, process: &ServerProcess) -> bool {
    property(unit, "MainPID") == Ok(process.id().to_string())
}

/// Writes a file that every user can read, under any umask.
///
/// A link at that path is replaced and not followed, because the directory may belong to a
/// database's user. The file survives a power cut: a server without its guard's drop-in would start
/// although it was replaced.
pub(super) fn write_public(path: &Path, text: &str) -> Result<(), String> {
    let write = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let draft = path.with_file_name(format!(".pointsman-draft-{}", std::process::id()));
        replace_file(path, &draft, 0o600, |file| {
            file.get_ref()
                .set_permissions(Permissions::from_mode(0o644))?;
            file.write_all(text.as_bytes())
        })
    };
    write().map_err(|why| {
        format!(
            "cannot write {}: {why}; run this command as root",
            path.display()
        )
    })
}

/// The package enables the daemon, which would take a site's name from the copied configuration at
/// its next start.
pub(super) fn ensure_no_second_site(common: &Common, config: &Config) -> Result<(), String> {
    if common.config != Path::new(CONFIG)
        || property("pointsman.service", "UnitFileState")? != "enabled"
    {
        return Ok(());
    }
    match client::get::<Status>(&common.local(), "/v1/status", &[]) {
        Ok(status) if status.site == config.site.name || config.sites.contains(&status.site) => {
            Ok(())
        }
        _ => Err(
            "at its next start, pointsman.service would run as a site on this host. Run \
             `systemctl disable --now pointsman`; or, if this host is a site, restart that service"
                .to_owned(),
        ),
    }
}

/// The path of the running program, for units.
pub(super) fn own_program() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|why| format!("cannot find this program: {why}"))
}

/// Refuses the name of a unit that could not be written into a shell's command line.
pub(super) fn ensure_plain_unit(unit: &str) -> Result<(), String> {
    if unit.chars().all(|c| is_plain(c) || "@:".contains(c)) {
        Ok(())
    } else {
        Err(format!(
            "the name {unit} has special characters: rename the unit"
        ))
    }
}

/// A string in YAML and JavaScript.
pub(super) fn literal(text: impl AsRef<OsStr>) -> String {
    serde_json::Value::from(text.as_ref().to_string_lossy()).to_string()
}

/// Whether a character means nothing to systemd or the shell.
pub(super) fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.".contains(c)
}

/// A word of a command line, as in systemd.service(5).
pub(super) fn quoted(word: &str) -> String {
    if word.chars().all(|c| is_plain(c) || "/=:@".contains(c)) {
        return word.to_owned();
    }

    let escapes = [
        ('\\', r"\\"),
        ('"', "\\\""),
        ('\n', r"\n"),
        ('\r', r"\r"),
        ('%', "%%"),
        ('$', "$$"),
    ];
    format!(
        "\"{}\"",
        escapes
            .iter()
            .fold(word.to_owned(), |word, (from, to)| word.replace(*from, to))
    )
}

/// The words of a command line that was written with [`quoted`].
pub(super) fn unquoted(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut is_in_quotes = false;

    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => is_in_quotes = !is_in_quotes,
            ' ' if !is_in_quotes => words.push(std::mem::take(&mut word)),
            '\\' | '%' | '$' => word.extend(characters.next().map(|escaped| match escaped {
                'n' => '\n',
                'r' => '\r',
                other => other,
            })),
            other => word.push(other),
        }
    }

    words.push(word);
    words
}
