//! Runs programs, and manages users and units.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use pointsman_io::Clock;

use super::plan::InstallPlan;
use crate::cli::account::Account;
use crate::cli::systemd::{DIRECTORY, property, systemctl, write_public};

const POLL_EVERY: Duration = Duration::from_millis(250);

/// Runs a program with this standard input. The error has what the program has said.
pub(super) fn output_of(command: &mut Command, input: &str) -> Result<String, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let unusable = |why| format!("cannot run {name}: {why}");

    // The user of a database may not enter root's working directory.
    command.current_dir("/").stdin(Stdio::piped());
    let started = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = started.map_err(unusable)?;
    let output = thread::scope(|scope| {
        let stdin = child.stdin.take();
        // A program that fails does not read its input, and its error says more.
        scope.spawn(move || stdin.map(|mut it| it.write_all(input.as_bytes())));
        child.wait_with_output()
    });
    let output = output.map_err(unusable)?;

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else if output.stderr.is_empty() {
        Err(format!(
            "{name} has failed ({}): {}",
            output.status,
            text(&output.stdout)
        ))
    } else {
        Err(text(&output.stderr))
    }
}

/// Repeats a test until it passes, and otherwise returns its last error.
pub(super) fn within<T, E>(
    limit: Duration,
    mut test: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let deadline = Clock.deadline(limit);
    loop {
        match test() {
            Err(_) if !deadline.over() => thread::sleep(POLL_EVERY),
            result => return result,
        }
    }
}

pub(super) fn plan_user(plan: &mut InstallPlan<'_>, name: &'static str) {
    if Account::named(name).is_some() {
        return;
    }

    plan.add(format!("create the system user {name}"), move || {
        let mut useradd = Command::new("/usr/sbin/useradd");
        useradd.args(["--system", "--user-group", "--no-create-home"]);
        useradd.args(["--home-dir", "/", "--shell", "/sbin/nologin", name]);
        output_of(&mut useradd, "")?;
        Ok(())
    });
}

/// Whether a unit runs, or is about to be restarted.
pub(super) fn is_running(unit: &str) -> bool {
    let state = property(unit, "ActiveState").unwrap_or_default();
    matches!(state.as_str(), "active" | "activating" | "reloading")
}

pub(super) fn is_enabled(unit: &str) -> bool {
    property(unit, "UnitFileState").is_ok_and(|state| state == "enabled")
}

/// Whether a file below /etc/systemd/system has this text.
pub(super) fn unit_has(name: &str, text: &str) -> bool {
    fs::read_to_string(Path::new(DIRECTORY).join(name)).is_ok_and(|it| it == text)
}

pub(super) fn write_unit(name: &str, text: &str) -> Result<(), String> {
    if unit_has(name, text) {
        return Ok(());
    }
    write_public(&Path::new(DIRECTORY).join(name), text)?;
    systemctl(&["daemon-reload"]).map(drop)
}

/// Stops a unit, and removes it and these further files.
pub(super) fn remove_unit(name: &str, files: &[impl AsRef<Path>]) -> Result<(), String> {
    let own = Path::new(DIRECTORY).join(name);
    if own.exists() {
        systemctl(&["disable", "--now", name])?;
    }

    let files = files.iter().map(AsRef::as_ref).chain([own.as_path()]);
    for path in files.filter(|path| path.exists()) {
        fs::remove_file(path).map_err(|why| format!("cannot remove {}: {why}", path.display()))?;
    }
    systemctl(&["daemon-reload"]).map(drop)
}

pub(super) fn has_failed(unit: &str) -> String {
    format!("{unit} does not run, and `journalctl -u {unit}` says why")
}
