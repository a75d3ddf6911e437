//! The data directory of the server on this host, and the work directory next to it.
//!
//! New data is prepared in a scratch directory, which no later attempt reuses. A complete copy is
//! then exchanged with the data directory atomically, so that directory always holds either the old
//! data or the new. PostgreSQL's rejoin can also change it in place, with a journal. So can
//! MySQL's, for a directory that the agent may not rename.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::marker::PhantomData;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_config::{DatabaseHost, Lag};
use pointsman_io::replace_file;
use pointsman_promotion::CopyNote;
use rustix::fs::{CWD, RenameFlags};

use super::annex;
use super::space::{DiskSpace, Shortage};

/// Unfinished data, which never has the only copy of a commit.
const SCRATCH: &str = "scratch-";
/// The file in the work directory that an attempt locks.
pub(super) const LOCK: &str = "lock";

/// What differs between the data directories of database products.
pub(in crate::database) trait Layout: Copy + Send + 'static {
    /// The product's name.
    const PRODUCT: &'static str;
    /// An entry that every data directory has.
    const MARKER: &'static str;
    /// Whether a subdirectory whose name ends with `log` holds the server's log, and not a
    /// database.
    const HAS_LOG_DIRECTORY: bool;
    /// Whether a rejoin can replace the contents of a data directory that it may not rename.
    const MAY_STAY_IN_PLACE: bool;

    /// Whether a server runs on this data, or may do so.
    fn is_in_use(data: &Path) -> bool;

    /// Whether an entry of a data directory belongs to the host, and not to the database.
    fn is_local(name: &str) -> bool;
}

#[derive(Clone, Copy, Debug)]
pub(in crate::database) struct Directory<'a, L> {
    pub data: &'a Path,
    pub work: &'a Path,
    /// How long a spare copy is kept.
    pub(super) keep_for: Duration,
    layout: PhantomData<L>,
}

impl<'a, L: Layout> Directory<'a, L> {
    pub fn of<P>(host: &'a DatabaseHost<P>) -> Self {
        Self {
            data: &host.data,
            work: &host.work,
            keep_for: host.keep_for,
            layout: PhantomData,
        }
    }

    #[cfg(test)]
    pub fn at(data: &'a Path, work: &'a Path) -> Self {
        Self {
            data,
            work,
            keep_for: Duration::MAX,
            layout: PhantomData,
        }
    }

    /// Runs work that reads or removes whole trees, on a thread that may block.
    pub async fn blocking<T: Send + 'static>(
        self,
        work: impl FnOnce(Directory<'_, L>) -> T + Send + 'static,
    ) -> io::Result<T> {
        let data = self.data.to_owned();
        let place = self.work.to_owned();
        let keep_for = self.keep_for;
        let run = move || {
            work(Directory {
                data: &data,
                work: &place,
                keep_for,
                layout: PhantomData,
            })
        };

        Ok(tokio::task::spawn_blocking(run).await?)
    }

    /// Tests what an exchange of directories needs.
    pub fn check(self) -> io::Result<()> {
        let refuse =
            |path: &Path, why: &str| Err(io::Error::other(format!("{} {why}", path.display())));
        let parent = self.data.parent().unwrap_or(self.data);
        let read = |key: &str, path: &Path| {
            let hint = format!("create it, or correct `{key}` in the agent's file");
            fs::metadata(path)
                .map_err(|why| io::Error::other(format!("{}: {why}: {hint}", path.display())))
        };
        let data = read("data", self.data)?;
        let work = read("work", self.work)?;
        let above = read("data", parent)?;
        if self.data.is_symlink() {
            return refuse(
                self.data,
                "is a symbolic link: configure the directory that it points to",
            );
        }

        if !self.data.join(L::MARKER).exists() {
            return refuse(
                self.data,
                &format!("is not a readable data directory of {}", L::PRODUCT),
            );
        }

        if data.uid() != rustix::process::geteuid().as_raw() {
            return refuse(
                self.data,
                "belongs to another user: run the agent as that user",
            );
        }

        if above.dev() != data.dev() {
            return refuse(
                self.data,
                "is a mount point, which cannot be renamed: move the data into a subdirectory",
            );
        }

        if work.dev() != data.dev() {
            return refuse(self.work, "is not on the file system of the data directory");
        }

        let changed = if L::MAY_STAY_IN_PLACE {
            self.data
        } else {
            parent
        };
        for path in [self.work, changed] {
            at(
                path,
                rustix::fs::access(path, rustix::fs::Access::WRITE_OK).map_err(io::Error::from),
            )?;
        }

        Ok(())
    }

    /// Whether the agent may rename the data directory, as [`Self::install`] does.
    pub fn is_renamable(self) -> bool {
        let parent = self.data.parent().unwrap_or(self.data);
        rustix::fs::access(parent, rustix::fs::Access::WRITE_OK).is_ok()
    }

    /// Whether a server runs on the data.
    pub fn is_in_use(self) -> bool {
        L::is_in_use(self.data)
    }

    /// Makes sure that the work directory has room for new data of this size.
    pub async fn check_space(self, bytes: u64) -> io::Result<()> {
        self.check_volumes(DiskSpace::at(self.work, bytes)).await
    }

    /// Makes sure that each file system has the space that is needed there. Spare copies are
    /// removed for it.
    pub async fn check_volumes(self, needs: DiskSpace) -> io::Result<()> {
        let shortage = self.blocking(move |own| {
            own.tidy(&needs);
            needs.shortage(&DiskSpace::default())
        });
        let Some(Shortage {
            directory,
            free,
            needed,
        }) = shortage.await??
        else {
            return Ok(());
        };

        Err(io::Error::other(format!(
            "{} has {} free, and {} are needed: add space, or remove the copies that `pointsman \
             status` lists with `pointsman agent discard`",
            directory.display(),
            Lag::Bytes(free),
            Lag::Bytes(needed)
        )))
    }

    /// The path of a scratch directory that does not exist yet.
    pub fn scratch(self) -> PathBuf {
        scratch(self.work)
    }

    pub async fn remove_scratch(self) {
        let entries = fs::read_dir(self.work).into_iter().flatten().flatten();
        for entry in
            entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(SCRATCH))
        {
            let path = entry.path();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || remove_scratch(&path)).await
            {
                pointsman_log::warn!(
                    %error,
                    path = %entry.path().display(),
                    "a directory was not removed"
                );
            }
        }
    }

    /// Puts new data in place of the old data, which is kept for `execution`.
    pub fn install(self, new: &Path, execution: &str, note: &CopyNote) -> io::Result<()> {
        // After the rename, a refused exchange would leave the new data under the name of saved
        // data.
        if self.is_in_use() {
            return started();
        }
        // The old data must never have the name of a scratch directory, which the next attempt
        // would remove.
        self.exchange(&self.keep(new, execution, note)?)
    }

    /// Swaps the data directory and `other`, unless a server runs on the data.
    fn exchange(self, other: &Path) -> io::Result<()> {
        let swap = || rustix::fs::renameat_with(CWD, self.data, CWD, other, RenameFlags::EXCHANGE);
        if L::is_in_use(self.data) {
            return started();
        }

        at(self.data, swap().map_err(io::Error::from))?;
        if L::is_in_use(other) {
            at(self.data, swap().map_err(io::Error::from))?;
            return started();
        }

        sync(self.work)?;
        sync(self.data.parent().unwrap_or(self.data))
    }

    /// Copies what belongs to this host, such as settings and certificates, over the writer's.
    pub fn copy_local_files(self, to: &Path) -> io::Result<()> {
        for entry in at(self.data, fs::read_dir(self.data))? {
            let name = entry?.file_name();
            if L::is_local(&name.to_string_lossy()) {
                copy(&self.data.join(&name), &to.join(&name))?;
            } else if name.to_string_lossy().ends_with("log")
                && self.data.join(&name).is_dir()
                && L::HAS_LOG_DIRECTORY
            {
                // The `start` command may write there, and the writer may log elsewhere.
                at(
                    to,
                    DirBuilder::new()
                        .mode(0o700)
                        .recursive(true)
                        .create(to.join(&name)),
                )?;
            }
        }

        at(
            to,
            fs::set_permissions(to, fs::metadata(self.data)?.permissions()),
        )?;
        sync(to)
    }
}

/// Excludes other stages and other agents until the file is dropped; `None` if one of them has the
/// lock.
pub(in crate::database) fn lock(work: &Path) -> io::Result<Option<File>> {
    let path = work.join(LOCK);
    let file = at(&path, File::create(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Ok(None),
        Err(fs::TryLockError::Error(why)) => at(&path, Err(why)),
    }
}

pub(super) fn scratch(work: &Path) -> PathBuf {
    work.join(format!("{SCRATCH}{:016x}", fastrand::u64(..)))
}

/// Removes a scratch directory with its annexes.
pub(in crate::database) fn remove_scratch(scratch: &Path) -> io::Result<()> {
    for annex in annex::all(scratch) {
        annex::remove(&annex)?;
    }

    match fs::remove_dir_all(scratch) {
        // A kept copy can have a read-only directory.
        Err(why) if why.kind() == io::ErrorKind::PermissionDenied => {
            make_writable(scratch)?;
            fs::remove_dir_all(scratch)
        }
        removed => removed,
    }
}

fn make_writable(directory: &Path) -> io::Result<()> {
    fs::set_permissions(directory, fs::Permissions::from_mode(0o700))?;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            make_writable(&entry.path())?;
        }
    }
    Ok(())
}

/// Makes sure that everything below a directory can be copied, by this agent or for another server.
pub(in crate::database) fn readable(directory: &Path) -> io::Result<()> {
    for entry in at(directory, fs::read_dir(directory))?.flatten() {
        let (path, Ok(kind)) = (entry.path(), entry.file_type()) else {
            continue;
        };

        if !kind.is_symlink()
            && rustix::fs::access(&path, rustix::fs::Access::READ_OK)
                == Err(rustix::io::Errno::ACCESS)
        {
            return Err(io::Error::other(format!(
                "the server's user cannot read {}, which stops a rewind or a copy: give it to that \
                 user, or move it away",
                path.display()
            )));
        }

        // A database may be dropped meanwhile.
        match kind.is_dir().then(|| readable(&path)) {
            Some(Err(why)) if why.kind() != io::ErrorKind::NotFound => return Err(why),
            _ => {}
        }
    }
    Ok(())
}

pub(in crate::database) fn started() -> io::Result<()> {
    Err(io::Error::other("the server was started meanwhile"))
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let found = at(from, fs::symlink_metadata(from))?;

    // The writer's entry may be a link, which must not be written through.
    match fs::symlink_metadata(to) {
        Ok(old) if old.is_dir() => at(to, fs::remove_dir_all(to))?,
        Ok(_) => at(to, fs::remove_file(to))?,
        Err(_) => {}
    }

    if found.is_symlink() {
        return at(to, symlink(fs::read_link(from)?, to));
    } else if found.is_dir() {
        at(to, DirBuilder::new().mode(found.mode()).create(to))?;
        for entry in at(from, fs::read_dir(from))? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else if found.is_file() {
        at(from, fs::copy(from, to))?;
    } else {
        return Ok(());
    }

    sync(to)
}

/// Whether a process works in this data directory, as every process of its server does.
pub(in crate::database) fn has_process(data: &Path, pid: i32) -> io::Result<bool> {
    let own = fs::metadata(data)?;
    let other = fs::metadata(format!("/proc/{pid}/cwd"))?;
    Ok((own.dev(), own.ino()) == (other.dev(), other.ino()))
}

/// Replaces a file atomically. It is on disk when this returns.
pub(in crate::database) fn write(path: &Path, text: &str) -> io::Result<()> {
    // PostgreSQL leaves files with this prefix out of copies.
    let beside = path.with_file_name("pgsql_tmp.pointsman");
    at(
        path,
        replace_file(path, &beside, 0o600, |file| file.write_all(text.as_bytes())),
    )
}

pub(in crate::database) fn sync(path: &Path) -> io::Result<()> {
    at(path, File::open(path).and_then(|file| file.sync_all()))
}

/// The first bytes of a file; `None` if there is no such file.
pub(in crate::database) fn read_start(path: &Path, length: u64) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        file => at(
            path,
            file.and_then(|file| file.take(length).read_to_end(&mut bytes)),
        )
        .map(|_| Some(bytes)),
    }
}

/// The bytes in all files below a directory. Files that vanish meanwhile do not count.
pub(in crate::database) fn size(directory: &Path) -> u64 {
    let of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => size(&entry.path()),
        found => found.map_or(0, |found| found.len()),
    };
    fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(of)
        .sum()
}

/// Treats a missing file as a success, for a step that may have been done before.
pub(in crate::database) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Adds the path to an error.
pub(in crate::database) fn at<T>(path: &Path, result: io::Result<T>) -> io::Result<T> {
    result.map_err(|why| io::Error::new(why.kind(), format!("{}: {why}", path.display())))
}
