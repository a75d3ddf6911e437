//! Runs `systemctl`, and quotes the words of units.

use std::ffi::OsStr;
use std::path::Path;

use pointsman_agent::ServerProcess;

use crate::error::{FileOperation, InstallError, Result, refusal};
use crate::programs;

pub(crate) const DIRECTORY: &str = "/etc/systemd/system";
/// The configuration with which the package starts the daemon. It checks and serves nothing.
pub const PACKAGED: &str = include_str!("../../../../debian/pointsman.yaml");

/// Whether systemd manages this host.
pub(crate) fn is_booted() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Returns what the command has printed.
///
/// # Errors
/// It cannot be run, or has failed.
pub fn systemctl(arguments: &[&str]) -> Result<String> {
    let mut command = programs::command(&programs::find("systemctl")?)?;
    if std::env::var("MANAGERPID").is_ok_and(|manager| manager != "1") {
        command.arg("--user");
    }

    // Recent versions would send their exit status to the guard's socket.
    let output = command.env_remove("NOTIFY_SOCKET").args(arguments).output();
    let output = output.map_err(FileOperation::Run.failed_on("systemctl"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(InstallError::Systemctl {
            arguments: arguments.join(" "),
            errors: text(&output.stderr),
        })
    }
}

/// A property of a unit; empty if it is not set.
///
/// # Errors
/// systemd does not answer.
pub fn property(unit: &str, name: &str) -> Result<String> {
    systemctl(&["show", &format!("--property={name}"), "--value", "--", unit])
}

/// The innermost service that contains the process.
pub(crate) fn unit_of(process: &ServerProcess) -> Option<String> {
    let group = process.control_group()?;
    group
        .iter()
        .filter_map(|it| it.to_str())
        .rfind(|it| it.ends_with(".service"))
        .map(str::to_owned)
}

/// The name of the socket that would start a service. Most services have none.
pub(crate) fn socket_of(service: &str) -> String {
    format!("{}.socket", service.trim_end_matches(".service"))
}

pub(crate) fn is_main_process(unit: &str, process: &ServerProcess) -> bool {
    property(unit, "MainPID").is_ok_and(|id| id == process.id().to_string())
}

/// Refuses the name of a unit that could not be written into a shell's command line.
pub(crate) fn ensure_plain_unit(unit: &str) -> Result<()> {
    if unit.chars().all(|c| is_plain(c) || "@:".contains(c)) {
        Ok(())
    } else {
        Err(refusal!(
            "the name {unit} has special characters: rename the unit"
        ))
    }
}

/// A string in YAML and JavaScript.
pub(crate) fn literal(text: impl AsRef<OsStr>) -> String {
    serde_json::Value::from(text.as_ref().to_string_lossy()).to_string()
}

/// Whether a character means nothing to systemd or the shell.
pub(crate) fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.".contains(c)
}

/// A word of a command line, as in systemd.service(5).
pub(crate) fn quoted(word: &str) -> String {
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
pub(crate) fn unquoted(line: &str) -> Vec<String> {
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
