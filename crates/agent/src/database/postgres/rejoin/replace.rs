//! Changes the files of the stopped server: points it at the writer, and replaces its data.

use std::fs;
use std::io;
use std::path::Path;

use pointsman_config::{Conninfo, Lag};
use pointsman_promotion::Timelines;
use pointsman_promotion::rejoin::{Method, Replacement};
use serde::{Deserialize, Serialize};

use super::directory::{self, Directory, at};
use super::facts::{Settings, WriterFiles};
use super::tools::{self, Source};

/// One part in this many is added to an estimate of disk space, because the writer keeps writing.
const MARGIN: u64 = 10;

/// How the server connects to its source. This is kept in the work directory, because a detached server has no source.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Connection {
    conninfo: String,
    slot: String,
}

impl Connection {
    const FILE: &'static str = "connection.json";

    fn read(directory: Directory<'_>) -> io::Result<Self> {
        let path = directory.work.join(Self::FILE);
        let Some(bytes) = directory::read_start(&path, u64::MAX)? else { return Ok(Self::default()) };
        at(&path, serde_json::from_slice(&bytes).map_err(io::Error::from))
    }

    /// Keeps the settings of the running server.
    pub fn keep(directory: Directory<'_>, settings: &Settings) -> io::Result<()> {
        let conninfo = match settings.primary_conninfo.is_empty() {
            true => Self::read(directory)?.conninfo,
            false => settings.primary_conninfo.clone(),
        };
        let kept = Self { conninfo, slot: settings.primary_slot_name.clone() };
        directory::write(&directory.work.join(Self::FILE), &serde_json::to_string(&kept)?)
    }

    /// The settings with which the server follows the writer. Creates the slot that they name.
    pub async fn to(source: Source<'_>) -> io::Result<Self> {
        let Self { conninfo, slot } = Self::read(Directory::of(source.host))?;
        let own = Conninfo::parse(&conninfo).filter(|_| !conninfo.is_empty());
        let conninfo = own.unwrap_or_else(|| source.host.login.clone()).at(source.address).reveal();
        let slot = Some(slot).filter(|slot| !slot.is_empty()).or_else(|| source.host.slot.clone());
        if let Some(slot) = &slot {
            source.create_slot(slot).await?;
        }
        Ok(Self { conninfo, slot: slot.unwrap_or_default() })
    }

    /// Makes the data in a directory follow the writer.
    pub fn apply(&self, data: &Path, writer: &Timelines) -> io::Result<()> {
        // Without these, the server would replay what is left of the old timeline before it learns of the fork.
        for (name, content) in writer.history_files_after(1) {
            let path = data.join("pg_wal").join(name);
            let is_same = |old: &str| Timelines::parse(u32::MAX, old) == Timelines::parse(u32::MAX, &content);
            if !fs::read_to_string(&path).is_ok_and(|old| is_same(&old)) {
                directory::write(&path, &content)?;
            }
        }
        let settings = [
            ("primary_conninfo", self.conninfo.as_str()),
            ("primary_slot_name", &self.slot),
            ("recovery_target_timeline", "latest"),
        ];
        directory::make_standby(data, &settings)
    }
}

/// Makes the server start as a standby of no server.
pub(super) fn detach(data: &Path) -> io::Result<()> {
    directory::make_standby(data, &[("primary_conninfo", ""), ("recovery_target_timeline", "current")])
}

/// Tests whether the layout and the free space allow a replacement.
pub(super) async fn check(
    directory: Directory<'_>,
    plan: Replacement,
    writer: WriterFiles,
) -> io::Result<()> {
    if directory.has_outside_parts() || writer.has_tablespaces {
        return Err(io::Error::other(
            "data in tablespaces or behind a link `pg_wal` cannot be replaced atomically: rebuild this server by hand",
        ));
    }
    let data = directory.data.to_owned();
    let own = tokio::task::spawn_blocking(move || directory::size(&data)).await?;
    let (needed, free) = (space(plan, own, writer), directory.free_space()?);
    if needed > free {
        let (work, needed, free) = (directory.work.display(), Lag::Bytes(needed), Lag::Bytes(free));
        return Err(io::Error::other(format!(
            "{work} has {free} free, and {needed} are needed: remove old `saved-*` directories there, or add space"
        )));
    }
    Ok(())
}

/// The disk space that a replacement of `own` bytes needs. A copy saves the old data by renaming it.
fn space(plan: Replacement, own: u64, writer: WriterFiles) -> u64 {
    let bytes = match plan.method {
        Method::Rewind => {
            writer.data_bytes.saturating_sub(own) + writer.log_bytes + if plan.save { own } else { 0 }
        }
        Method::Copy => writer.data_bytes,
    };
    bytes + bytes / MARGIN
}

/// One replacement of the stopped server's data.
pub(super) struct Replacer<'a> {
    pub source: Source<'a>,
    pub timelines: &'a Timelines,
    pub connection: &'a Connection,
    pub execution: &'a str,
}

impl Replacer<'_> {
    fn directory(&self) -> Directory<'_> {
        Directory::of(self.source.host)
    }

    /// Saves a copy of the data.
    pub async fn save(&self) -> io::Result<()> {
        let (directory, text) = (self.directory(), |path: &Path| path.to_string_lossy().into_owned());
        let (scratch, saved) = (directory.scratch(), directory.next_saved(self.execution));
        let copy = ["cp", "-a", "--reflink=auto", "--", &text(directory.data), &text(&scratch)];
        tools::run(&copy.map(str::to_owned), self.source.deadline).await?;
        tools::run(&["sync", "-f", "--", &text(&scratch)].map(str::to_owned), self.source.deadline).await?;
        at(&saved, fs::rename(&scratch, &saved))?;
        directory::sync(directory.work)
    }

    /// Rewinds the data. After a failure, the data directory may be a placeholder.
    pub async fn rewind(&self) -> io::Result<()> {
        let directory = self.directory();
        let data = directory.take_out()?;
        self.source.rewind(&data).await?;
        if !has_first_log_file(&data)? {
            return Err(io::Error::other(
                "the writer no longer has the log since the last common checkpoint",
            ));
        }
        self.complete(&data)?;
        directory.exchange(&data)
    }

    /// Makes a new copy in a scratch directory, and returns that. The old data is not changed.
    pub async fn copy(&self) -> io::Result<std::path::PathBuf> {
        let new = self.directory().scratch();
        self.source.copy(&new).await?;
        self.complete(&new).map(|()| new)
    }

    /// Puts a new copy in place of the old data.
    pub fn install(&self, new: &Path, save: bool) -> io::Result<()> {
        let directory = self.directory();
        if !save {
            return directory.exchange(new);
        }
        // The old data must never have the name of a scratch directory, which the next attempt would remove.
        let saved = directory.next_saved(self.execution);
        at(&saved, fs::rename(new, &saved))?;
        directory::sync(directory.work)?;
        directory.exchange(&saved)
    }

    fn complete(&self, data: &Path) -> io::Result<()> {
        self.directory().copy_local_files(data)?;
        self.connection.apply(data, self.timelines)
    }
}

/// Whether rewound data has the log file at which its recovery begins. `pg_rewind` does not check that.
fn has_first_log_file(data: &Path) -> io::Result<bool> {
    // There is no label if there was nothing to rewind.
    let Some(label) = directory::read_start(&data.join("backup_label"), u64::MAX)? else { return Ok(true) };
    let label = String::from_utf8_lossy(&label);
    // `START WAL LOCATION: 0/2000028 (file 000000010000000000000002)`. A later timeline's copy of that file is as good.
    let number = label.split_once("(file ").and_then(|(_, name)| name.get(8..24));
    let mut files = at(data, fs::read_dir(data.join("pg_wal")))?.flatten();
    Ok(number
        .is_some_and(|number| files.any(|file| file.file_name().to_string_lossy().get(8..) == Some(number))))
}

#[cfg(test)]
mod tests {
    use pointsman_promotion::Counted;

    use super::*;

    #[test]
    fn a_saved_rewind_needs_room_for_the_old_data_and_a_copy_for_the_new() {
        let writer =
            WriterFiles { data_bytes: 1200, log_bytes: 100, has_tablespaces: false, is_checkpointed: true };
        let lost = Counted { transactions: 0, bytes: None, exact: true };
        let needed = |method, save| space(Replacement { method, save, lost }, 1000, writer);
        assert_eq!([needed(Method::Rewind, false), needed(Method::Rewind, true)], [330, 1430]);
        assert_eq!([needed(Method::Copy, false), needed(Method::Copy, true)], [1320, 1320]);
    }
}
