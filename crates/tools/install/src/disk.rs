//! All changes of files and directories.
//!
//! The owner of a directory can replace any name in it with a link, even between two system calls.
//! So root first resolves the links that only root can have made, such as /var/run. It then opens
//! one directory after the other without following any link, and works through the last descriptor.
//! A link in the place of the file itself is replaced or removed, and never followed.
//!
//! Another user, as in `UserAccount::run`, gains nothing from a link, and uses the path as it is.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _, fchown, symlink};
use std::path::{Path, PathBuf};

use pointsman_io::replace_file;
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, fchmod, mkdirat, openat, renameat_with};
use rustix::io::Errno;
use rustix::process::geteuid;

use crate::error::{FileOperation, InstallError, Result, refusal};
use crate::paths::Route;

/// The mode of a directory that the services can enter.
pub(crate) const OPEN_DIRECTORY: u32 = 0o755;
/// The mode of a directory that only its owner can enter.
pub(crate) const PRIVATE_DIRECTORY: u32 = 0o700;

/// Who may use a file. The umask has no effect on that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FileAccess {
    /// `None` for the user who writes the file.
    pub uid: Option<u32>,
    /// `None` for that user's group.
    pub gid: Option<u32>,
    pub mode: u32,
}

impl FileAccess {
    pub const fn with_mode(mode: u32) -> Self {
        Self {
            uid: None,
            gid: None,
            mode,
        }
    }
}

/// Replaces a file. After an error or a power cut it is either complete or unchanged. Every user
/// can enter the directories that this creates.
pub(crate) fn write(path: &Path, access: FileAccess, mut content: impl Read) -> Result<()> {
    let (directory, name) = Directory::above(path, Some(OPEN_DIRECTORY))?;
    let draft = format!(".{}.pointsman-draft", name.display());

    let written = replace_file(
        &directory.entry(name),
        &directory.entry(draft.as_ref()),
        0o600,
        |file| {
            // A user can give a file only to a group of its own.
            let given = fchown(file.get_ref(), access.uid, access.gid);
            if geteuid().is_root() || access.uid.is_some() {
                given?;
            }

            file.get_ref()
                .set_permissions(Permissions::from_mode(access.mode))?;
            io::copy(&mut content, file).map(drop)
        },
    );
    written.map_err(FileOperation::Write.failed_on(path))
}

/// Writes a file that every user can read, such as a unit.
pub(crate) fn write_public(path: &Path, text: &str) -> Result<()> {
    write(path, FileAccess::with_mode(0o644), text.as_bytes())
}

/// Writes a file that only root can read, in directories that only root can enter.
pub(crate) fn write_private(path: &Path, content: &[u8]) -> Result<()> {
    Directory::above(path, Some(PRIVATE_DIRECTORY))?;
    write(path, FileAccess::with_mode(0o600), content)
}

/// Creates a directory and its parents. Those that exist keep their mode.
pub(crate) fn create_directory(path: &Path, mode: u32) -> Result<()> {
    Directory::open(path, Some(mode)).map(drop)
}

/// Gives a directory to a user, but none of its entries.
pub(crate) fn give_directory(path: &Path, uid: u32) -> Result<()> {
    let real = resolve(path)?;
    let given = || {
        let directory = File::from(open_without_links(&real, None)?);
        let mode = directory.metadata()?.permissions().mode() | PRIVATE_DIRECTORY;
        fchown(&directory, Some(uid), None)?;
        directory.set_permissions(Permissions::from_mode(mode))
    };
    given().map_err(FileOperation::Write.failed_on(path))
}

/// Gives a file or a directory another name in the same directory.
pub(crate) fn rename(path: &Path, new_name: &str) -> Result<()> {
    let (directory, name) = Directory::above(path, None)?;
    fs::rename(directory.entry(name), directory.entry(new_name.as_ref()))
        .map_err(FileOperation::Rename.failed_on(path))
}

/// Exchanges two directories of one file system. After an error or a power cut, both have moved or
/// neither has.
pub(crate) fn exchange(one: &Path, other: &Path) -> Result<()> {
    let entry = |path| {
        let (directory, name) = Directory::above(path, None)?;
        Ok::<_, InstallError>((directory.entry(name), directory))
    };
    let (first, _first_parent) = entry(one)?;
    let (second, _second_parent) = entry(other)?;

    let exchanged = || {
        renameat_with(CWD, &first, CWD, &second, RenameFlags::EXCHANGE)?;
        File::open(first.with_file_name(""))?.sync_all()?;
        File::open(second.with_file_name(""))?.sync_all()
    };
    exchanged().map_err(FileOperation::Rename.failed_on(one))
}

/// Copies a file, a link or a directory with its contents. It replaces what has the same name.
pub(crate) fn copy_tree(from: &Path, to: &Path) -> Result<()> {
    let unreadable = FileOperation::Read.failed_on(from);
    let about = from.symlink_metadata().map_err(&unreadable)?;
    let mode = about.permissions().mode() & 0o777;

    if about.is_symlink() {
        let target = fs::read_link(from).map_err(&unreadable)?;
        remove_file(to)?;
        let (directory, name) = Directory::above(to, None)?;
        return symlink(target, directory.entry(name)).map_err(FileOperation::Write.failed_on(to));
    }
    if !about.is_dir() {
        let content = File::open(from).map_err(&unreadable)?;
        return write(to, FileAccess::with_mode(mode), content);
    }

    create_directory(to, mode)?;
    for entry in from.read_dir().map_err(&unreadable)? {
        let name = entry.map_err(&unreadable)?.file_name();
        copy_tree(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Removes a file, if it exists.
pub(crate) fn remove_file(path: &Path) -> Result<()> {
    remove(path, fs::remove_file)
}

/// Removes a directory, if it exists. It must be empty.
pub(crate) fn remove_empty_directory(path: &Path) -> Result<()> {
    remove(path, fs::remove_dir)
}

/// Removes a directory with its contents, if it exists.
pub(crate) fn remove_tree(path: &Path) -> Result<()> {
    remove(path, fs::remove_dir_all)
}

/// Waits for the lock of a file, which this creates. The lock ends with the returned file.
pub(crate) fn lock(path: &Path) -> Result<File> {
    let (directory, name) = Directory::above(path, None)?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let locked = || {
        let file = openat(CWD, directory.entry(name), flags, Mode::RUSR | Mode::WUSR)?;
        let file = File::from(file);
        file.lock().map(|()| file)
    };
    locked().map_err(FileOperation::Lock.failed_on(path))
}

/// The place that a path leads to, for a caller that wants to change the target of a link.
pub(crate) fn resolve(path: &Path) -> Result<PathBuf> {
    let route = Route::along(path).map_err(FileOperation::Read.failed_on(path))?;
    match route.foreign_link {
        Some(link) if geteuid().is_root() => Err(InstallError::ForeignLink { link }),
        _ => Ok(route.real),
    }
}

fn remove(path: &Path, operation: fn(PathBuf) -> io::Result<()>) -> Result<()> {
    let is_missing = path
        .symlink_metadata()
        .is_err_and(|why| why.kind() == io::ErrorKind::NotFound);
    if is_missing {
        return Ok(());
    }

    let (directory, name) = Directory::above(path, None)?;
    operation(directory.entry(name)).map_err(FileOperation::Remove.failed_on(path))
}

enum Directory {
    /// Root's way to a directory, which no link can redirect.
    Opened(OwnedFd),
    Named(PathBuf),
}

impl Directory {
    /// The directory of a file, and the file's name.
    fn above(path: &Path, new_mode: Option<u32>) -> Result<(Self, &OsStr)> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(refusal!("{} is not the name of a file", path.display()));
        };
        Ok((Self::open(parent, new_mode)?, name))
    }

    /// `new_mode`: that of the directories to create; `None` to create none.
    fn open(path: &Path, new_mode: Option<u32>) -> Result<Self> {
        let failed = match new_mode {
            Some(_) => FileOperation::Create.failed_on(path),
            None => FileOperation::Read.failed_on(path),
        };

        if geteuid().is_root() {
            let opened = open_without_links(&resolve(path)?, new_mode);
            return opened.map(Self::Opened).map_err(failed);
        }

        if let Some(mode) = new_mode {
            let created = DirBuilder::new().recursive(true).mode(mode).create(path);
            created.map_err(failed)?;
        }
        Ok(Self::Named(path.to_owned()))
    }

    fn entry(&self, name: &OsStr) -> PathBuf {
        match self {
            Self::Opened(opened) => {
                Path::new(&format!("/proc/self/fd/{}", opened.as_raw_fd())).join(name)
            }
            Self::Named(path) => path.join(name),
        }
    }
}

fn open_without_links(path: &Path, new_mode: Option<u32>) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut directory = openat(CWD, "/", flags, Mode::empty())?;

    for name in path.iter().skip(1) {
        let opened = openat(&directory, name, flags, Mode::empty());
        directory = match (opened, new_mode.map(Mode::from_raw_mode)) {
            (Err(Errno::NOENT), Some(mode)) => {
                mkdirat(&directory, name, mode)?;
                let created = openat(&directory, name, flags, Mode::empty())?;
                fchmod(&created, mode)?;

                // A server whose guard's drop-in was lost in a power cut would start unguarded.
                rustix::fs::fsync(&directory)?;
                created
            }
            (opened, _) => opened?,
        };
    }
    Ok(directory)
}
