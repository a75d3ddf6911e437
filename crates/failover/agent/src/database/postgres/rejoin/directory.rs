//! What is particular to PostgreSQL's data directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pointsman_promotion::rejoin::Installation;

use crate::database::host::directory::{self, Layout};
pub(super) use crate::database::host::directory::{at, has_process, read_start, readable, write};
use crate::pg_control;

pub(super) const STANDBY_SIGNAL: &str = "standby.signal";
pub(super) const SETTINGS: &str = "postgresql.auto.conf";
const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

pub(in crate::database) type Directory<'a> = directory::Directory<'a, Postgres>;

#[derive(Clone, Copy, Debug)]
pub(in crate::database) struct Postgres;

impl Layout for Postgres {
    const PRODUCT: &'static str = "PostgreSQL";
    const MARKER: &'static str = "PG_VERSION";
    const HAS_LOG_DIRECTORY: bool = true;
    const MAY_STAY_IN_PLACE: bool = false;

    fn is_in_use(data: &Path) -> bool {
        is_in_use(data)
    }

    fn is_local(name: &str) -> bool {
        is_local(name)
    }
}

impl Directory<'_> {
    pub(super) fn installation(self) -> Installation {
        match (
            is_in_use(self.data),
            self.data.join(STANDBY_SIGNAL).exists(),
        ) {
            (true, _) => Installation::Running,
            (false, true) => Installation::StoppedStandby,
            (false, false) => Installation::StoppedPrimary,
        }
    }

    /// The content of `pg_control`, which changes whenever the server starts or is promoted.
    pub fn control_file(self) -> io::Result<Vec<u8>> {
        let path = self.data.join("global/pg_control");
        at(&path, fs::read(&path))
    }

    /// Whether a stopped server last ran on this data as a primary. A base backup and the result of
    /// a rewind have the control file of a primary too, so their label rules them out.
    pub(super) fn has_data_of_primary(self) -> io::Result<bool> {
        let is_backup = ["backup_label", "recovery.signal"]
            .iter()
            .any(|name| self.data.join(name).exists());
        Ok(!is_backup && !pg_control::is_of_standby(&self.control_file()?))
    }
}

/// Whether an entry of a data directory is not part of the database.
pub(super) fn is_local(name: &str) -> bool {
    const DATA: [&str; 5] = [
        "pg_",
        "postmaster.",
        "backup_",
        "tablespace_map",
        "current_logfiles",
    ];
    let is_data = ["base", "global", "log", "PG_VERSION"].contains(&name)
        || name.ends_with(".signal")
        || DATA.iter().any(|start| name.starts_with(start));
    !is_data || name.ends_with(".conf")
}

fn is_in_use(data: &Path) -> bool {
    let file = fs::read_to_string(data.join("postmaster.pid")).unwrap_or_default();

    // A server in single-user mode writes a negative number.
    let Some(pid) = file
        .lines()
        .next()
        .and_then(|pid| pid.parse().ok())
        .map(i32::saturating_abs)
    else {
        return false;
    };

    has_process(data, pid).unwrap_or_else(|why| {
        // After a reboot, the number may belong to another user's process.
        let owner = fs::metadata(format!("/proc/{pid}")).map(|process| process.uid());
        why.kind() != io::ErrorKind::NotFound
            && owner.is_ok_and(|uid| uid == rustix::process::geteuid().as_raw())
    })
}

/// Makes a data directory start as a standby with these settings.
pub(super) fn make_standby(data: &Path, settings: &[(&str, &str)]) -> io::Result<()> {
    // In this order, an interruption cannot leave a standby that follows a former source.
    configure(data, settings)?;
    forbid_primary(data)
}

/// Makes a data directory start as a standby, and leaves its source as it is.
///
/// A point-in-time restore leaves its recovery target behind. A primary ignores it, but a standby
/// would promote itself there, and archive a timeline that every later restore follows. The target
/// is removed instead of emptied, because an empty value would override that of a later restore.
/// For a target in another file, the server pauses.
pub(super) fn forbid_primary(data: &Path) -> io::Result<()> {
    edit(data, |old| {
        with_settings(
            &without(old, &RECOVERY_TARGETS),
            &[("recovery_target_action", "pause")],
        )
    })?;
    write(&data.join(STANDBY_SIGNAL), "")
}

/// Makes a data directory start as a primary with these settings.
pub(super) fn make_primary(data: &Path, settings: &[(&str, &str)]) -> io::Result<()> {
    match fs::remove_file(data.join(STANDBY_SIGNAL)) {
        Err(why) if why.kind() != io::ErrorKind::NotFound => at(data, Err(why)),
        // This also flushes the directory.
        _ => configure(data, settings),
    }
}

pub(super) fn configure(data: &Path, settings: &[(&str, &str)]) -> io::Result<()> {
    edit(data, |old| with_settings(old, settings))
}

fn edit(data: &Path, change: impl FnOnce(&str) -> String) -> io::Result<()> {
    let path = data.join(SETTINGS);
    let old = match fs::read_to_string(&path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => String::new(),
        read => at(&path, read)?,
    };
    write(&path, &change(&old))
}

fn without(old: &str, names: &[&str]) -> String {
    let is_kept = |line: &&str| {
        let name = line
            .trim_start()
            .split(['=', ' ', '\t'])
            .next()
            .unwrap_or_default();
        !names
            .iter()
            .any(|removed| removed.eq_ignore_ascii_case(name))
    };
    old.lines()
        .filter(is_kept)
        .map(|line| format!("{line}\n"))
        .collect()
}

fn with_settings(old: &str, settings: &[(&str, &str)]) -> String {
    let quoted = |value: &str| {
        value
            .replace('\\', "\\\\")
            .replace('\'', "''")
            .replace('\n', "\\n")
    };
    let new = settings
        .iter()
        .map(|(name, value)| format!("{name} = '{}'\n", quoted(value)));
    without(old, &Vec::from_iter(settings.iter().map(|(name, _)| *name))) + &String::from_iter(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_replaced_and_stay_text() {
        let old = "# comment\nPrimary_Conninfo='old'\nprimary_conninfo_2 = 'kept'\nport 5433";
        assert_eq!(
            with_settings(old, &[("primary_conninfo", "host='a\\'\nfsync = off")]),
            "# comment\nprimary_conninfo_2 = 'kept'\nport 5433\n\
             primary_conninfo = 'host=''a\\\\''\\nfsync = off'\n"
        );
    }

    #[test]
    fn settings_and_certificates_are_local_and_data_is_not() {
        for name in ["postgresql.conf", "pg_hba.conf", "conf.d", "server.key"] {
            assert!(is_local(name), "{name}");
        }
        for name in [
            "base",
            "pg_wal",
            "backup_label.old",
            "postmaster.pid",
            "recovery.signal",
            "PG_VERSION",
        ] {
            assert!(!is_local(name), "{name}");
        }
    }
}
