//! Makes sure that a Redis, a Valkey or a Sentinel can write its own files.
//!
//! The server saves its users and settings there, and in every failover its role. It replaces the
//! file, so it must be able to write in that file's directory.

use std::path::{Path, PathBuf};

use rustix::fs::{Access, StatVfsMountFlags, access, statvfs};

use super::plan::InstallPlan;
use crate::account::UserAccount;
use crate::disk;
use crate::error::{Result, refusal};
use crate::paths::Route;
use crate::systemd::{property, unit_of_process};

/// The names of the directories that packages give to the server's user.
const OWN_DIRECTORIES: [&str; 2] = ["redis", "valkey"];

/// A server's process and files, as the server itself names them.
pub(super) struct ServerFiles {
    pub process: i32,
    pub configuration: PathBuf,
    pub users: Option<PathBuf>,
}

impl ServerFiles {
    /// Gives the server the directory of its configuration, if that is root's. Refuses any other
    /// file that it cannot replace.
    pub fn plan_access(&self, plan: &mut InstallPlan<'_>) -> Result<()> {
        let Some(account) = UserAccount::of_process(self.process) else {
            return Ok(());
        };

        let own = self.configuration.with_file_name("");
        let mut is_given = false;
        for file in [&self.configuration].into_iter().chain(&self.users) {
            let directory = file.with_file_name("");
            let refuse = |fix: &str| {
                Err(refusal!(
                    "the server cannot write {}, in which it must save its users and its role: {fix}",
                    file.display()
                ))
            };

            // A server in a container names a process and files that mean nothing here.
            let seen = PathBuf::from(format!(
                "/proc/{}/root{}",
                self.process,
                directory.display()
            ));
            let Ok(volume) = statvfs(&seen) else {
                continue;
            };

            if volume.f_flag.contains(StatVfsMountFlags::RDONLY) {
                return refuse("add its directory to `ReadWritePaths` in the server's unit");
            }
            let tested = account.run(|| access(&directory, Access::WRITE_OK));
            if matches!(tested, Ok(Ok(()))) {
                continue;
            }
            if directory != own || !self.may_get(&own) {
                return refuse(&format!(
                    "move it to a directory that belongs to the user {}",
                    account.user()
                ));
            }
            is_given = true;
        }

        if is_given {
            let description = format!(
                "give {} to the user {}, so that the server can save its users and its role",
                own.display(),
                account.user()
            );
            plan.add(description, move || {
                Ok(disk::give_directory(&own, account.uid())?)
            });
        }
        Ok(())
    }

    /// The server can name any file, so root's own unit must confirm it.
    fn may_get(&self, directory: &Path) -> bool {
        let name = directory.file_name().unwrap_or_default().to_string_lossy();
        let is_dedicated = OWN_DIRECTORIES.iter().any(|it| name.starts_with(it));
        let is_roots = Route::along(directory).is_ok_and(|it| it.foreign_part.is_none());

        let unit = unit_of_process(self.process);
        let command = unit.and_then(|unit| property(&unit, "ExecStart").ok());
        let command = command.unwrap_or_default();
        let mut words = command.split_whitespace();
        is_dedicated && is_roots && words.any(|it| Path::new(it) == self.configuration)
    }
}
