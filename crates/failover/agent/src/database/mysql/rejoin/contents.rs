//! Replaces the contents of a data directory that cannot be renamed, such as /var/lib/mysql.
//!
//! That takes one rename for each entry, and the host may start the server at any time, for example
//! after a power cut. So an empty directory takes the place of InnoDB's system tablespace first,
//! and gives it up last. The server then refuses to start, and never opens mixed data.
//!
//! The work directory has the journal `exchange`, with the subdirectories `old` and `new`. No
//! release takes it for a scratch directory or for a kept copy, so none removes it.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use pointsman_promotion::CopyNote;
use rustix::fs::{Access, CWD, RenameFlags, access, renameat_with};
use serde::{Deserialize, Serialize};

use crate::database::host::directory::{self, Directory, Layout, at, read_start, sync};

const JOURNAL: &str = "exchange";
const PLAN: &str = "plan.json";
const OLD: &str = "old";
const NEW: &str = "new";
/// Below `old`, for the files that a server has created before it has refused to start.
const STRAYS: &str = "pointsman-strays";
/// MariaDB starts Aria even if InnoDB fails, so this file is blocked too.
const ARIA_CONTROL: &str = "aria_log_control";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    /// A server may still have opened the old data, so an interrupted exchange is undone.
    Blocking,
    /// The old entries leave. From here on, an interrupted exchange is completed.
    Emptying,
    /// The new entries arrive.
    Filling,
    /// The new files replace the blocking directories, and the old data becomes a kept copy.
    Opening,
}

#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    phase: Phase,
    execution: String,
    note: CopyNote,
    /// The files without which the server does not start. InnoDB's comes first.
    gates: Vec<String>,
    /// The entries of the new data.
    arriving: BTreeSet<OsString>,
}

struct Exchange<'a, L> {
    directory: Directory<'a, L>,
    journal: PathBuf,
    plan: Plan,
}

/// Puts the data in `new` in place of the old data, which is kept for `execution`. `tablespace` is
/// the first file of `innodb_data_file_path`. The caller has the lock.
pub(super) fn replace(
    directory: Directory<'_, impl Layout>,
    new: &Path,
    tablespace: &str,
    execution: &str,
    note: &CopyNote,
) -> io::Result<()> {
    let mut exchange = Exchange::prepare(directory, new, tablespace, execution, note)?;
    if let Err(why) = exchange.block() {
        return exchange.undo().and(Err(why));
    }
    exchange.enter(Phase::Emptying)?;
    exchange.complete()
}

/// Whether an exchange was begun, and has not ended.
pub(super) fn is_unfinished(work: &Path) -> bool {
    work.join(JOURNAL).exists()
}

/// Completes or undoes an exchange that was interrupted. The caller has the lock.
pub(super) fn settle(directory: Directory<'_, impl Layout>) -> io::Result<()> {
    match Exchange::read(directory)? {
        None => Ok(()),
        Some(exchange) if exchange.plan.phase == Phase::Blocking => exchange.undo(),
        Some(exchange) => exchange.complete(),
    }
}

/// Refuses an entry that could not leave the data directory. To move a directory, Linux must update
/// its link to its parent.
pub(super) fn ensure_movable(data: &Path) -> io::Result<()> {
    for name in database_entries(data)? {
        let path = data.join(name);
        if is_directory(&path) && access(&path, Access::WRITE_OK).is_err() {
            return Err(io::Error::other(format!(
                "the server's user cannot move {}, which stops a copy: give it to that user, or \
                 move it away",
                path.display()
            )));
        }
    }
    Ok(())
}

impl<'a, L: Layout> Exchange<'a, L> {
    fn prepare(
        directory: Directory<'a, L>,
        new: &Path,
        tablespace: &str,
        execution: &str,
        note: &CopyNote,
    ) -> io::Result<Self> {
        ensure_movable(directory.data)?;
        let is_in_both = |name: &str| {
            [directory.data, new]
                .iter()
                .all(|it| it.join(name).is_file())
        };
        if !is_in_both(tablespace) {
            return Err(io::Error::other(format!(
                "the data or its new copy lacks InnoDB's system tablespace `{tablespace}`"
            )));
        }

        let mut gates = vec![tablespace.to_owned()];
        gates.extend(is_in_both(ARIA_CONTROL).then(|| ARIA_CONTROL.to_owned()));
        let mut exchange = Self {
            directory,
            journal: directory.scratch(),
            plan: Plan {
                phase: Phase::Blocking,
                execution: execution.to_owned(),
                note: note.clone(),
                gates,
                arriving: database_entries(new)?,
            },
        };

        // The journal gets its name only when it is complete.
        for gate in &exchange.plan.gates {
            create_directory(&exchange.old().join(gate))?;
        }
        rename(new, &exchange.new_data(), RenameFlags::NOREPLACE)?;
        exchange.enter(Phase::Blocking)?;

        let journal = directory.work.join(JOURNAL);
        rename(&exchange.journal, &journal, RenameFlags::NOREPLACE)?;
        exchange.journal = journal;
        sync(directory.work)?;
        Ok(exchange)
    }

    fn read(directory: Directory<'a, L>) -> io::Result<Option<Self>> {
        let journal = directory.work.join(JOURNAL);
        let path = journal.join(PLAN);
        let Some(text) = read_start(&path, u64::MAX)? else {
            return Ok(None);
        };

        let plan = serde_json::from_slice(&text).map_err(io::Error::from);
        Ok(Some(Self {
            directory,
            journal,
            plan: at(&path, plan)?,
        }))
    }

    fn old(&self) -> PathBuf {
        self.journal.join(OLD)
    }

    fn new_data(&self) -> PathBuf {
        self.journal.join(NEW)
    }

    /// Records a phase, after all renames of the last one have reached the disk.
    fn enter(&mut self, phase: Phase) -> io::Result<()> {
        for directory in [self.directory.data, &self.old(), &self.new_data()] {
            sync(directory)?;
        }

        self.plan.phase = phase;
        interruption_point()?;
        directory::write(
            &self.journal.join(PLAN),
            &serde_json::to_string(&self.plan)?,
        )
    }

    fn block(&self) -> io::Result<()> {
        self.ensure_stopped()?;
        for gate in &self.plan.gates {
            self.swap(gate, &self.old())?;
        }

        // A server that has started just before the swap has the old tablespace open.
        self.ensure_stopped()
    }

    fn undo(self) -> io::Result<()> {
        self.unblock(&self.old())?;

        // Somebody may have removed a blocking directory, so that its file was not put back.
        let mut files = self.plan.gates.iter().map(|gate| self.old().join(gate));
        if let Some(file) = files.find(|it| it.is_file()) {
            return Err(io::Error::other(format!(
                "{} is the server's own file: stop the server, and move it back to {}",
                file.display(),
                self.directory.data.display()
            )));
        }

        self.discard_journal()
    }

    fn complete(mut self) -> io::Result<()> {
        if self.plan.phase == Phase::Emptying {
            self.move_out()?;
            self.enter(Phase::Filling)?;
        }
        if self.plan.phase == Phase::Filling {
            self.move_in()?;
            self.enter(Phase::Opening)?;
        }

        self.unblock(&self.new_data())?;
        if self.old().exists() {
            interruption_point()?;
            self.directory
                .keep(&self.old(), &self.plan.execution, &self.plan.note)?;
        }
        self.discard_journal()
    }

    fn move_out(&self) -> io::Result<()> {
        for name in self.without_gates(self.directory.data)? {
            let target = self.old().join(&name);
            if exists(&target) {
                self.set_aside(&name)?;
            } else {
                let source = self.directory.data.join(&name);
                rename(&source, &target, RenameFlags::NOREPLACE)?;
            }
        }
        Ok(())
    }

    fn move_in(&self) -> io::Result<()> {
        let new = self.new_data();
        for name in self.without_gates(self.directory.data)? {
            let has_arrived = self.plan.arriving.contains(&name) && !exists(&new.join(&name));
            if !has_arrived {
                self.set_aside(&name)?;
            }
        }

        for name in self.without_gates(&new)? {
            let target = self.directory.data.join(&name);
            rename(&new.join(&name), &target, RenameFlags::NOREPLACE)?;
        }
        Ok(())
    }

    /// Gives the data directory the gates' files from `source`, InnoDB's last.
    fn unblock(&self, source: &Path) -> io::Result<()> {
        for gate in self.plan.gates.iter().rev() {
            if is_directory(&self.directory.data.join(gate)) {
                self.swap(gate, source)?;
                sync(self.directory.data)?;
            }
        }
        Ok(())
    }

    /// Nothing in the data directory is ever deleted, because only the server knows what it is.
    fn set_aside(&self, name: &OsStr) -> io::Result<()> {
        let place = self.old().join(STRAYS);
        create_directory(&place)?;

        let target = place.join(format!("{}.{:08x}", name.display(), fastrand::u32(..)));
        let source = self.directory.data.join(name);
        rename(&source, &target, RenameFlags::NOREPLACE)
    }

    /// By now the journal has only the empty directories, or a copy of another server.
    fn discard_journal(self) -> io::Result<()> {
        let doomed = self.directory.scratch();
        rename(&self.journal, &doomed, RenameFlags::NOREPLACE)?;
        sync(self.directory.work)?;
        directory::remove_scratch(&doomed)
    }

    fn swap(&self, gate: &str, other: &Path) -> io::Result<()> {
        let own = self.directory.data.join(gate);
        rename(&own, &other.join(gate), RenameFlags::EXCHANGE)
    }

    fn without_gates(&self, directory: &Path) -> io::Result<BTreeSet<OsString>> {
        let mut names = database_entries(directory)?;
        names.retain(|name| !self.plan.gates.iter().any(|gate| name == gate.as_str()));
        Ok(names)
    }

    fn ensure_stopped(&self) -> io::Result<()> {
        if self.directory.is_in_use() {
            return directory::started();
        }
        Ok(())
    }
}

/// The entries that are exchanged. The directory may also be the home of the server's user, whose
/// `.ssh` the next copy needs. Only MyRocks has data with such a name.
fn database_entries(directory: &Path) -> io::Result<BTreeSet<OsString>> {
    let mut names = BTreeSet::new();
    for entry in at(directory, fs::read_dir(directory))? {
        let name = at(directory, entry)?.file_name();
        let is_hidden = name.as_encoded_bytes().starts_with(b".") && name != ".rocksdb";
        if !is_hidden && name != "lost+found" {
            names.insert(name);
        }
    }
    Ok(names)
}

fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

fn create_directory(path: &Path) -> io::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    at(path, created)
}

fn rename(from: &Path, to: &Path, flags: RenameFlags) -> io::Result<()> {
    interruption_point()?;
    let renamed = renameat_with(CWD, from, CWD, to, flags);
    at(from, renamed.map_err(io::Error::from))
}

/// Where the tests end the process.
#[cfg(not(test))]
fn interruption_point() -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
use tests::interruption_point;

#[cfg(test)]
mod tests;
