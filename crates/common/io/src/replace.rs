//! Replaces a file atomically.

use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{self, Path};

/// Fills `draft`, which gets the permissions `mode`, and renames it to `path`. The file is on disk
/// when this returns. After an error or a crash it is either complete or unchanged.
///
/// The caller names the draft, because it knows which processes may write at once, and which names
/// backups omit.
///
/// # Errors
/// `fill` or the file system fails.
pub fn replace_file(
    path: &Path,
    draft: &Path,
    mode: u32,
    fill: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> io::Result<()> {
    // A draft that a crash has left may have other permissions.
    let _ = fs::remove_file(draft);
    let mut file = BufWriter::new(
        File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(draft)?,
    );
    let replaced = fill(&mut file)
        .and_then(|()| file.into_inner()?.sync_all())
        .and_then(|()| fs::rename(draft, path));

    // On a full disk the draft would take space from others.
    replaced.inspect_err(|_| drop(fs::remove_file(draft)))?;
    path::absolute(path)?
        .parent()
        .map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_failure_keeps_the_file_and_leaves_no_draft() {
        let path = std::env::temp_dir().join(format!("pointsman-replace-{}", std::process::id()));
        let draft = path.with_extension("new");
        fs::write(&draft, "left by a crash").unwrap();
        replace_file(&path, &draft, 0o600, |file| write!(file, "one")).unwrap();
        replace_file(&path, &draft, 0o600, |file| {
            write!(file, "two").and(Err(io::ErrorKind::StorageFull.into()))
        })
        .unwrap_err();
        assert_eq!(
            (fs::read(&path).unwrap(), draft.exists()),
            (b"one".to_vec(), false)
        );
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        fs::remove_file(path).unwrap();
    }
}
