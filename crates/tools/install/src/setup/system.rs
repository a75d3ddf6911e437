//! Manages users and units.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use pointsman_io::Clock;

use super::plan::InstallPlan;
use crate::account::UserAccount;
use crate::disk::{self, write_public};
use crate::error::{InstallError, Result, failure};
use crate::programs::{self, output_of};
use crate::systemd::{DIRECTORY, property, systemctl};

const POLL_EVERY: Duration = Duration::from_millis(250);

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

pub(super) fn plan_user(plan: &mut InstallPlan<'_>, name: &'static str) -> Result<()> {
    if UserAccount::named(name).is_some() {
        return Ok(());
    }

    let mut useradd = programs::command(&programs::find("useradd")?)?;

    plan.add(format!("create the system user {name}"), move || {
        useradd.args(["--system", "--user-group", "--no-create-home"]);
        useradd.args(["--home-dir", "/", "--shell", "/sbin/nologin", name]);
        output_of(&mut useradd, "")?;
        Ok(())
    });
    Ok(())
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

pub(super) fn write_unit(name: &str, text: &str) -> Result<()> {
    if unit_has(name, text) {
        return Ok(());
    }
    write_public(&Path::new(DIRECTORY).join(name), text)?;
    systemctl(&["daemon-reload"]).map(drop)
}

/// Stops a unit, and removes it and these further files.
pub(super) fn remove_unit(name: &str, files: &[impl AsRef<Path>]) -> Result<()> {
    let own = Path::new(DIRECTORY).join(name);
    if own.exists() {
        systemctl(&["disable", "--now", name])?;
    }

    let files = files.iter().map(AsRef::as_ref).chain([own.as_path()]);
    for path in files {
        disk::remove_file(path)?;
    }
    systemctl(&["daemon-reload"]).map(drop)
}

pub(super) fn has_failed(unit: &str) -> InstallError {
    failure!("{unit} does not run, and `journalctl -u {unit}` says why")
}
