//! Writes a file without secrets into the operator's directory.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use pointsman_io::replace_file;

/// Every user can read the file, under any umask.
pub(super) fn write_public(path: &Path, text: &str) -> Result<(), String> {
    let write = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let draft = path.with_file_name(format!(".pointsman-draft-{}", std::process::id()));
        replace_file(path, &draft, 0o600, |file| {
            file.get_ref()
                .set_permissions(Permissions::from_mode(0o644))?;
            file.write_all(text.as_bytes())
        })
    };
    write().map_err(|why| format!("cannot write {}: {why}", path.display()))
}
