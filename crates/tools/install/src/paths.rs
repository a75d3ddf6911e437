//! Finds out where a path leads, and whether another user than root has a say in that.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf, absolute};

/// The kernel's limit for the links in one path.
const LINKS_MAX: usize = 40;
const WRITABLE_BY_OTHERS: u32 = 0o022;
/// In such a directory, as in /tmp, a user can remove and rename only its own files.
const STICKY: u32 = 0o1000;

/// The way that the kernel takes along a path.
pub(crate) struct Route {
    /// The same place without links. Its end may not exist.
    pub real: PathBuf,
    /// The first file or directory on the way that another user can change.
    pub foreign_part: Option<PathBuf>,
    /// The first link on the way that another user can have made.
    pub foreign_link: Option<PathBuf>,
}

impl Route {
    pub fn along(path: &Path) -> io::Result<Self> {
        let mut route = Self {
            real: PathBuf::from("/"),
            foreign_part: None,
            foreign_link: None,
        };
        let mut links = 0;
        route.follow(&absolute(Path::new(".").join(path))?, &mut links)?;
        Ok(route)
    }

    fn follow(&mut self, path: &Path, links: &mut usize) -> io::Result<()> {
        for part in path.components() {
            match part {
                Component::RootDir => self.real = PathBuf::from("/"),
                Component::ParentDir => {
                    // Another user could still create a missing directory, as a link.
                    self.real.symlink_metadata()?;
                    self.real.pop();
                }
                Component::Normal(name) => self.enter(self.real.join(name), links)?,
                Component::CurDir | Component::Prefix(_) => {}
            }
        }
        Ok(())
    }

    fn enter(&mut self, next: PathBuf, links: &mut usize) -> io::Result<()> {
        let about = match next.symlink_metadata() {
            Ok(about) => about,
            Err(why) if why.kind() == io::ErrorKind::NotFound => {
                self.real = next;
                return Ok(());
            }
            Err(why) => return Err(why),
        };

        if !is_protected(&about) {
            self.foreign_part.get_or_insert_with(|| next.clone());
        }
        if !about.is_symlink() {
            self.real = next;
            return Ok(());
        }

        if !is_protected(&about) || !is_protected(&self.real.metadata()?) {
            self.foreign_link.get_or_insert_with(|| next.clone());
        }
        *links += 1;
        if *links > LINKS_MAX {
            return Err(rustix::io::Errno::LOOP.into());
        }
        self.follow(&fs::read_link(next)?, links)
    }
}

/// Whether only root can change a file or a link, or root's entries of a directory.
fn is_protected(about: &Metadata) -> bool {
    let is_sticky = about.is_dir() && about.mode() & STICKY != 0;
    let is_closed = about.is_symlink() || is_sticky || about.mode() & WRITABLE_BY_OTHERS == 0;
    about.uid() == 0 && is_closed
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{lchown, symlink};

    use super::*;
    use crate::disk;
    use crate::error::InstallError;

    #[test]
    fn root_writes_through_its_own_links_and_through_no_others() {
        let name = format!("pointsman-links-{}", std::process::id());
        let top = std::env::temp_dir().canonicalize().unwrap().join(name);
        let [real, link] = ["real", "link"].map(|it| top.join(it));
        disk::create_directory(&real, disk::PRIVATE_DIRECTORY).unwrap();
        symlink("real", &link).unwrap();

        disk::write_public(&link.join("first"), "").unwrap();
        assert!(real.join("first").exists());

        // For any other user, the link is foreign already.
        let is_root = lchown(&link, Some(1), None).is_ok();
        let route = Route::along(&link.join("second")).unwrap();
        assert_eq!(route.real, real.join("second"));
        assert_eq!(route.foreign_link.as_ref(), Some(&link));

        if is_root {
            let written = disk::write_public(&link.join("second"), "");
            let removed = disk::remove_file(&link.join("first"));
            for refused in [written, removed] {
                assert!(matches!(refused, Err(InstallError::ForeignLink { .. })));
            }
        }
        disk::remove_tree(&top).unwrap();
    }
}
