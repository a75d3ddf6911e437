//! The file with the password of a PostgreSQL agent. Its server may replicate with it too.

use std::path::{Path, PathBuf};

use crate::account::UserAccount;
use crate::disk::{self, FileAccess};
use crate::error::Result;

/// `directory` is that of the configuration.
pub(crate) fn path_of(directory: &Path, agent: &str) -> PathBuf {
    directory.join(format!("agent-{agent}.pgpass"))
}

/// The name under which `uninstall` leaves a file of the configuration in the data directory.
pub(crate) fn name_in_data(file: &Path) -> String {
    format!(
        "pointsman-{}",
        file.file_name().unwrap_or_default().display()
    )
}

/// Also updates the copy that an earlier `uninstall` has left in `data`.
pub(crate) fn write(
    path: &Path,
    account: &UserAccount,
    data: &Path,
    user: &str,
    password: &str,
) -> Result<()> {
    let [user, password] = [user, password].map(|it| it.replace('\\', r"\\").replace(':', r"\:"));
    let line = format!("*:*:*:{user}:{password}\n");

    let access = FileAccess {
        uid: Some(account.uid()),
        gid: Some(account.gid()),
        mode: 0o600,
    };
    disk::write(path, access, line.as_bytes())?;

    let copy = data.join(name_in_data(path));
    if copy.exists() {
        account.act(|| disk::write(&copy, FileAccess::with_mode(0o600), line.as_bytes()))?;
    }
    Ok(())
}
