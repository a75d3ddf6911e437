//! Lets root change a directory of another user with only that user's permissions.
//!
//! The owner of a directory can replace any name in it with a link, even between two system calls.
//! Root would follow that link, and write, remove or give away a file that the owner cannot reach.

use std::fs::{File, Metadata};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf, absolute};
use std::{io, panic, thread};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, openat, readlinkat, statat};
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{set_thread_gid, set_thread_groups, set_thread_uid};

/// The kernel's limit for the links in one path.
const LINKS_MAX: usize = 40;

/// How far a path leads without passing a link that another user than root could have made.
struct Walk {
    /// The last directory that was reached.
    directory: File,
    about: Metadata,
    /// The rest of the path, which does not exist or begins with such a link.
    rest: PathBuf,
    /// Whether every directory on the way belongs to root.
    is_roots: bool,
}

impl Walk {
    fn along(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory = File::from(openat(CWD, "/", flags, Mode::empty())?);
        let mut walk = Self {
            about: directory.metadata()?,
            directory,
            rest: absolute(Path::new(".").join(path))?,
            is_roots: true,
        };

        let mut links = 0;
        loop {
            let mut parts = walk.rest.iter();
            let Some(name) = parts.next() else {
                return Ok(walk);
            };
            let after = parts.as_path().to_owned();

            if let Ok(next) = openat(&walk.directory, name, flags, Mode::empty()) {
                walk.directory = File::from(next);
                walk.about = walk.directory.metadata()?;
                walk.is_roots &= walk.about.uid() == 0;
                walk.rest = after;
            } else if links < LINKS_MAX
                && let Some(target) = walk.link_of_root(Path::new(name))
            {
                links += 1;
                walk.rest = target.join(after);
            } else {
                return Ok(walk);
            }
        }
    }

    /// The target of a link in the directory, if both belong to root.
    fn link_of_root(&self, name: &Path) -> Option<PathBuf> {
        let link = statat(&self.directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
        if self.about.uid() != 0 || link.st_uid != 0 {
            return None;
        }

        let target = readlinkat(&self.directory, name, Vec::new()).ok()?;
        Some(target.into_string().ok()?.into())
    }
}

/// The metadata whose user decides what is in a directory. It is that of a directory further up if
/// the path does not exist, or passes a link in another user's directory.
///
/// # Errors
/// The path cannot be examined.
pub fn owner_of(directory: &Path) -> io::Result<Metadata> {
    Ok(Walk::along(directory)?.about)
}

/// Runs `work`, for root with the permissions of [`owner_of`] the directory. New files then belong
/// to that user. `work` must reach the directory through the path that it gets.
///
/// # Errors
/// Those of `work`, or the user cannot be changed.
pub fn as_owner<T: Send>(
    directory: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send,
) -> io::Result<T> {
    if !geteuid().is_root() {
        return work(directory);
    }

    let walk = Walk::along(directory)?;
    if walk.is_roots {
        return work(directory);
    }

    // This path cannot be redirected. It also skips the directories above, which the owner may be
    // unable to enter: systemd keeps the daemon's state below /var/lib/private.
    let opened = format!("/proc/self/fd/{}", walk.directory.as_raw_fd());
    let directory = Path::new(&opened).join(&walk.rest);
    let user = walk.about.uid();
    if user == 0 {
        return work(&directory);
    }

    let as_user = || {
        set_thread_groups(&[])?;
        set_thread_gid(Gid::from_raw(walk.about.gid()))?;
        set_thread_uid(Uid::from_raw(user))?;
        work(&directory)
    };
    let ended = thread::scope(|scope| scope.spawn(as_user).join());
    ended
        .unwrap_or_else(|cause| panic::resume_unwind(cause))
        .map_err(|why| {
            let message = format!("{why}, with the permissions of the directory's user {user}");
            io::Error::new(why.kind(), message)
        })
}

/// Like [`as_owner`] for the directory of a file. `work` gets the path of the file.
pub(crate) fn as_owner_above<T: Send>(
    file: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send,
) -> io::Result<T> {
    let (Some(directory), Some(name)) = (file.parent(), file.file_name()) else {
        return Err(io::Error::other("it is not a file's name"));
    };
    as_owner(directory, |directory| work(&directory.join(name)))
}
