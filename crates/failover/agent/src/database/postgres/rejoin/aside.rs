//! Keeps what a primary would lose by starting as a standby: recovery empties its unlogged tables,
//! and a standby removes log files without archiving them.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};

use pointsman_base::stable_hash;
use pointsman_io::Deadline;
use pointsman_promotion::{CopyNote, Unique};

use super::directory::{self, Directory, at};
use super::inventory::{entries, gap, unarchived, unlogged_tables};
use crate::database::host::command;
use crate::pg_control;

/// The disk space that [`keep`] would need after a clean shutdown. Fails if it could not read what
/// it has to copy.
pub(super) fn space(data: &Path) -> io::Result<u64> {
    if unlogged_tables(data)? > 0 {
        directory::readable(data)?;
        return Ok(links(data)?
            .iter()
            .map(|link| directory::size(link))
            .sum::<u64>()
            + directory::size(data));
    }

    let size = |name: &String| {
        data.join("pg_wal")
            .join(name)
            .metadata()
            .map_or(0, |file| file.len())
    };
    Ok(unarchived(data)?.iter().map(size).sum())
}

/// The files of the log that wait for the archiver, and that no kept copy has. A standby has some
/// if an operator has made it from a primary.
pub(super) fn log_at_risk(directory: Directory<'_>) -> io::Result<Vec<String>> {
    let mut log = unarchived(directory.data)?;
    let kept = directory.kept();
    log.retain(|name| {
        !kept
            .iter()
            .any(|copy| copy.path.join("pg_wal").join(name).exists())
    });
    Ok(log)
}

/// Keeps a copy for `execution`, if the stopped server has anything to lose.
pub(super) async fn keep(
    directory: Directory<'_>,
    execution: &str,
    deadline: Deadline,
) -> io::Result<()> {
    let data = directory.data;
    let control = directory.control_file()?;
    let origin = Some(stable_hash(&control));
    let is_kept = directory
        .kept()
        .iter()
        .any(|copy| copy.note.as_ref().is_some_and(|note| note.origin == origin));

    // A new copy of the writer has the writer's control file.
    if is_kept || data.join("backup_label").exists() {
        return Ok(());
    }

    // After a crash, unlogged tables are empty however the server starts.
    let tables = if pg_control::last_record(&control).is_some() {
        unlogged_tables(data)?
    } else {
        0
    };
    let is_standby = pg_control::is_of_standby(&control);
    let log = if is_standby {
        log_at_risk(directory)?
    } else {
        unarchived(data)?
    };
    let copy = directory.scratch();
    let inventory = Vec::from_iter(
        (tables > 0)
            .then_some(Unique::UnloggedTables(tables))
            .into_iter()
            .chain(gap(&log)),
    );
    if tables > 0 {
        directory.check_space(space(data)?).await?;
        copy_all(data, &copy, deadline).await?;
    } else if !log.is_empty() {
        let files: Vec<PathBuf> = log
            .iter()
            .map(|name| data.join("pg_wal").join(name))
            .collect();
        directory
            .check_space(
                files
                    .iter()
                    .filter_map(|file| Some(file.metadata().ok()?.len()))
                    .sum(),
            )
            .await?;
        at(
            &copy,
            DirBuilder::new()
                .mode(0o700)
                .recursive(true)
                .create(copy.join("pg_wal")),
        )?;

        // A command line has a limited length.
        for some in files.chunks(500) {
            command::copy(some, &copy.join("pg_wal"), deadline).await?;
        }
    } else {
        return Ok(());
    }

    command::flush(&copy, deadline).await?;
    if directory.is_in_use() || directory.control_file()? != control {
        return Err(io::Error::other("the server was started meanwhile"));
    }

    directory
        .keep(
            &copy,
            execution,
            &CopyNote {
                inventory,
                origin,
                ..CopyNote::default()
            },
        )
        .map(drop)
}

/// The links to the parts of the data that are elsewhere.
fn links(data: &Path) -> io::Result<Vec<PathBuf>> {
    let all = entries(&data.join("pg_tblspc"))?
        .into_iter()
        .chain([data.join("pg_wal")]);
    Ok(all.filter(|path| path.is_symlink()).collect())
}

/// Makes a data directory that shares no file with the original, and starts as a primary that
/// affects nothing else.
async fn copy_all(data: &Path, copy: &Path, deadline: Deadline) -> io::Result<()> {
    command::copy(&[data], copy, deadline).await?;
    for link in links(copy)? {
        let name = format!(
            "pointsman-{}",
            link.file_name().unwrap_or_default().display()
        );
        let original = data.join(link.strip_prefix(copy).unwrap_or(&link));
        command::copy(
            &[at(&original, original.canonicalize())?],
            &copy.join(&name),
            deadline,
        )
        .await?;
        let up = if link.parent() == Some(copy) {
            "."
        } else {
            ".."
        };
        at(
            &link,
            fs::remove_file(&link).and_then(|()| symlink(Path::new(up).join(name), &link)),
        )?;
    }

    let settings = [
        ("archive_mode", "off"),
        ("default_transaction_read_only", "on"),
        ("max_logical_replication_workers", "0"),
        ("synchronous_standby_names", ""),
    ];
    directory::make_primary(copy, &settings)
}
