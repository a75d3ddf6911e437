//! Creates the agent's directory for saved and unfinished data.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Access, access};

use super::local_server::LocalServer;
use crate::disk::{self, PRIVATE_DIRECTORY};
use crate::error::{Result, refusal};
use crate::paths::Route;

/// Who creates the directory.
pub(super) enum Creator {
    /// The server's user, because root must not follow that user's links. The directory may exist.
    User,
    /// Root, beside a data directory such as /var/lib/mysql.
    Root,
}

impl Creator {
    /// Changes nothing.
    pub fn choose(server: &LocalServer<'_>, work: &Path) -> Result<Self> {
        let nearest = work.ancestors().find(|it| it.exists()).unwrap_or(work);
        let tested = server.account.run(|| access(nearest, Access::WRITE_OK));
        if matches!(tested, Ok(Ok(()))) {
            return Ok(Self::User);
        }

        // Only the rejoin of MySQL and MariaDB works without renaming the data directory.
        if server.configured.postgres.is_none() && may_give(server, work) {
            return Ok(Self::Root);
        }
        Err(refusal!(
            "{} cannot create {}. A rejoin renames the data directory, so move the data to a \
             directory whose parent that user can write, or do without the agent (`pointsman init \
             --no-rejoin`)",
            server.account.user(),
            work.display()
        ))
    }

    pub fn create(self, server: &LocalServer<'_>, work: &Path) -> Result<()> {
        let create = || disk::create_directory(work, PRIVATE_DIRECTORY);
        match self {
            Self::User => server.account.act(create),
            Self::Root => {
                create()?;
                disk::give_directory(work, server.account.uid())
            }
        }
    }
}

/// The server's user chooses its data directory, and so the name of this one. It therefore gets
/// only a new or empty directory, beside one that root has already given to it.
fn may_give(server: &LocalServer<'_>, work: &Path) -> bool {
    let owner = server.data.symlink_metadata().map(|it| it.uid());
    let has_data = owner.is_ok_and(|uid| uid == server.account.uid());
    let is_roots = Route::along(work).is_ok_and(|it| it.foreign_part.is_none() && it.real == work);
    let is_unused = !work.exists() || work.read_dir().is_ok_and(|mut it| it.next().is_none());
    has_data && is_roots && is_unused && work.parent() == server.data.parent()
}
