//! Knows which files are being written: a program has changed them and not closed them since.
//!
//! The kernel reports that for whole directories (inotify(7)), without privileges. It does not see
//! writers on other hosts of a network file system, nor changes from before a directory was
//! watched.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

/// Most events that one call reads, so that a busy directory cannot hold it up. The kernel queues
/// as many by default.
const EVENTS_MAX: usize = 16_384;

/// The files in some directories that a writer has open.
#[derive(Debug)]
pub struct OpenFiles {
    inotify: OwnedFd,
    /// The descriptor of each watched directory.
    watches: HashMap<PathBuf, i32>,
    open: HashSet<(i32, OsString)>,
}

impl OpenFiles {
    /// Watches nothing yet.
    ///
    /// # Errors
    /// The kernel's limit on inotify instances is reached.
    pub fn new() -> io::Result<Self> {
        let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        Ok(Self {
            inotify,
            watches: HashMap::new(),
            open: HashSet::new(),
        })
    }

    /// Watches the directories of these files from now on, and no others. Returns the files that
    /// are open.
    pub fn among<'f>(&mut self, files: impl Iterator<Item = &'f PathBuf>) -> BTreeSet<&'f Path> {
        let files: Vec<(&Path, PathBuf)> = files.map(|file| (&**file, real(file))).collect();
        let directories: HashSet<&Path> =
            files.iter().filter_map(|(_, real)| real.parent()).collect();
        let events =
            WatchFlags::MODIFY | WatchFlags::CLOSE_WRITE | WatchFlags::DELETE | WatchFlags::MOVE;

        // Adding a watch again costs little, and follows a directory that was replaced.
        let watches = directories.into_iter().filter_map(|directory| {
            let watch =
                inotify::add_watch(&self.inotify, directory, events | WatchFlags::EXCL_UNLINK);
            Some((directory.to_owned(), watch.ok()?))
        });
        let watches: HashMap<PathBuf, i32> = watches.collect();
        let kept: HashSet<i32> = watches.values().copied().collect();
        for old in self.watches.values().filter(|old| !kept.contains(old)) {
            // The kernel has removed the watch of a deleted directory already.
            let _ = inotify::remove_watch(&self.inotify, *old);
        }

        self.watches = watches;
        self.read_events();
        self.open.retain(|(watch, _)| kept.contains(watch));
        let key = |real: &Path| {
            Some((
                *self.watches.get(real.parent()?)?,
                real.file_name()?.to_owned(),
            ))
        };
        let open = files
            .iter()
            .filter(|(_, real)| key(real).is_some_and(|key| self.open.contains(&key)));
        open.map(|(file, _)| *file).collect()
    }

    fn read_events(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(&self.inotify, &mut buffer);
        for count in 0.. {
            if count >= EVENTS_MAX && reader.is_buffer_empty() {
                break;
            }
            let Ok(event) = reader.next() else { break };
            let name = event
                .file_name()
                .map(|name| OsStr::from_bytes(name.to_bytes()).to_owned());
            match name {
                Some(name) if event.events().contains(ReadFlags::MODIFY) => {
                    _ = self.open.insert((event.wd(), name));
                }
                Some(name) => _ = self.open.remove(&(event.wd(), name)),
                // A file whose closing was lost would never be read.
                None if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => self.open.clear(),
                None => {}
            }
        }
    }
}

/// The path of a file without symbolic links.
fn real(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}
