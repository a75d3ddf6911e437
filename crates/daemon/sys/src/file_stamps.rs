//! Stamps of files, by which a change is noticed.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use pointsman_base::FileStamp;
use pointsman_config::ZoneFile;

use super::read::regular;

/// The stamp of a file now.
pub(super) fn stamp(path: &Path) -> io::Result<FileStamp> {
    let about = std::fs::metadata(path)?;
    let modified = i128::from(about.mtime()) * 1_000_000_000 + i128::from(about.mtime_nsec());
    Ok(FileStamp {
        modified,
        size: about.len(),
        inode: about.ino(),
    })
}

/// The stamp of each of these files now; `None` for a missing one.
pub fn stamps(files: &[PathBuf]) -> Vec<Option<FileStamp>> {
    files.iter().map(|file| stamp(file).ok()).collect()
}

/// The file of a zone, the files of its views, and all files that they include. Errors in the files
/// are ignored, and paths that a zone file may not include are left out.
pub fn files_of(zone: &ZoneFile) -> Vec<PathBuf> {
    zone.files().flat_map(|file| with_included(file)).collect()
}

/// A master file, and those that it includes.
fn with_included(zone: &Path) -> Vec<PathBuf> {
    let home = zone.parent().unwrap_or(Path::new(""));
    let mut files = vec![zone.to_owned()];
    let mut known = BTreeSet::from([zone.to_owned()]);
    let mut next = 0;
    while let Some(text) = files.get(next).map(|file| regular(file)) {
        // Paths in included files are relative to the zone's file too.
        for path in text
            .iter()
            .flat_map(|text| included(text))
            .map(|path| home.join(path))
        {
            if known.insert(path.clone()) {
                files.push(path);
            }
        }
        next += 1;
    }

    files
}

/// The files that `$INCLUDE` names in a master file.
fn included(text: &[u8]) -> impl Iterator<Item = PathBuf> {
    text.split(|octet| *octet == b'\n')
        .filter(|line| line.first() == Some(&b'$'))
        .filter_map(|line| {
            let line = String::from_utf8_lossy(line);
            let mut words = line.split_ascii_whitespace();
            let path = words
                .next()
                .filter(|word| word.eq_ignore_ascii_case("$INCLUDE"))
                .and_then(|_| words.next())?;
            let path = PathBuf::from(path.trim_matches('"'));
            path.components()
                .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
                .then_some(path)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_that_a_zone_can_include_are_read() {
        let home = std::env::temp_dir().join(format!("pointsman-files-{}", std::process::id()));
        std::fs::create_dir_all(&home).unwrap();
        let zone = "$INCLUDE more\n$include \"pipe\"\n$INCLUDE /dev/zero\n$INCLUDE ../other\n\
                    www TXT $INCLUDE\n";
        std::fs::write(home.join("zone"), zone).unwrap();
        std::fs::write(home.join("more"), "$INCLUDE zone\n$INCLUDE deeper\n").unwrap();

        // Reading a pipe that nobody writes to would never end.
        assert!(
            std::process::Command::new("mkfifo")
                .arg(home.join("pipe"))
                .status()
                .unwrap()
                .success()
        );
        let files = with_included(&home.join("zone"));
        assert_eq!(
            files,
            ["zone", "more", "pipe", "deeper"].map(|file| home.join(file))
        );
        std::fs::remove_dir_all(home).unwrap();
    }
}
