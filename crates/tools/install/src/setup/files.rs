//! Installs the bundle's files in /etc/pointsman, all or none.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use pointsman_bundle::{FileChange, FileReader, PackedFile, sha256};
use pointsman_io::{Clock, OtherPassword};

use super::host::{FILES, Host};
use super::record::STATE;
use crate::account::{SERVICE_USER, UserAccount};
use crate::disk::{self, FileAccess, OPEN_DIRECTORY};
use crate::error::{FileOperation, InstallError, Result, refusal};
use crate::systemd::PACKAGED;

pub(super) const ETCD_USER: &str = "pointsman-etcd";
const NAMES_PER_LINE: usize = 4;

/// A file's content, and who may use it.
#[derive(Clone, PartialEq, Eq)]
struct Version {
    content: Vec<u8>,
    uid: u32,
    gid: u32,
    mode: u32,
}

/// What happens to each file.
pub(super) struct FilePlan {
    changes: Vec<(String, FileChange)>,
    /// The user of the agent and the guard.
    database_user: Option<String>,
}

/// The earlier versions of the files that were changed.
#[must_use]
pub(super) struct Undo(Vec<(PathBuf, Option<Version>)>);

fn installed_files(host: &Host) -> impl Iterator<Item = (&String, &PackedFile)> {
    let all = host.manifest().files.iter();
    all.filter(|(_, file)| file.reader != FileReader::Installer)
}

impl FilePlan {
    pub fn new(host: &Host, database_user: Option<String>) -> Result<Self> {
        let record = host.record();
        let new = Vec::from_iter(installed_files(host));
        let names =
            BTreeSet::from_iter(new.iter().map(|(name, _)| *name).chain(record.files.keys()));

        let mut changes = Vec::new();
        for name in names {
            let present = read(&checked_path(name)?)?;
            let present = present.filter(|it| it.content != PACKAGED.as_bytes());
            let wanted = new.iter().find(|(known, _)| *known == name);
            let change = FileChange::decide(
                present.map(|it| sha256(&it.content)).as_deref(),
                record.files.get(name).map(String::as_str),
                wanted.map(|(_, file)| file.sha256.as_str()),
            );
            changes.push((name.clone(), change));
        }
        for name in &host.manifest().directories {
            checked_path(name)?;
        }

        Ok(Self {
            changes,
            database_user,
        })
    }

    /// The names of the files with this change.
    pub fn with(&self, change: FileChange) -> Vec<&str> {
        let chosen = self.changes.iter().filter(|(_, it)| *it == change);
        chosen.map(|(name, _)| name.as_str()).collect()
    }

    /// One line for each kind of change.
    pub fn describe(&self, host: &Host) -> Vec<String> {
        let line = |verb, names: Vec<&str>| {
            let rows = Vec::from_iter(names.chunks(NAMES_PER_LINE).map(|it| it.join(", ")));
            (!names.is_empty()).then(|| format!("{verb} {}", rows.join(",\n  ")))
        };

        let mut unchanged = self.with(FileChange::None);
        unchanged.retain(|name| self.lacks_permissions(host, name));
        let lines = [
            line("write", self.with(FileChange::Write)),
            line("replace the edited", self.with(FileChange::ReplaceEdit)),
            line("remove", self.with(FileChange::Remove)),
            line("set the permissions of", unchanged),
        ];
        lines.into_iter().flatten().collect()
    }

    fn lacks_permissions(&self, host: &Host, name: &str) -> bool {
        let present = read(&Path::new(FILES).join(name)).ok().flatten();
        self.wanted(host, name)
            .map_or(true, |wanted| wanted != present)
    }

    /// The version in the bundle; `None` if the bundle has no such file.
    fn wanted(&self, host: &Host, name: &str) -> Result<Option<Version>> {
        let Some((_, file)) = installed_files(host).find(|(known, _)| *known == name) else {
            return Ok(None);
        };

        let account =
            |name: &str| UserAccount::find(name).ok_or_else(|| refusal!("there is no user {name}"));
        let database = || account(self.database_user.as_deref().unwrap_or_default());
        let (uid, gid, mode) = match file.reader {
            FileReader::Everyone => (0, 0, 0o644),
            FileReader::Daemon => (0, account(SERVICE_USER)?.gid(), 0o640),
            FileReader::Etcd => (0, account(ETCD_USER)?.gid(), 0o640),
            FileReader::Database => (database()?.uid(), 0, 0o600),
            FileReader::DaemonAndDatabase => {
                (database()?.uid(), account(SERVICE_USER)?.gid(), 0o640)
            }
            FileReader::Root | FileReader::Installer => (0, 0, 0o600),
        };

        let executable = if file.is_executable {
            (mode & 0o444) >> 2
        } else {
            0
        };
        Ok(Some(Version {
            content: host.bundle.contents[name].clone(),
            uid,
            gid,
            mode: mode | executable,
        }))
    }

    /// Makes the changes that precede the site's reload. After an error, the files are as they were.
    pub fn apply(&self, host: &Host) -> Result<Undo> {
        let mut undo = Undo(Vec::new());
        match self.change_all(host, &mut undo) {
            Ok(()) => Ok(undo),
            Err(why) => Err(undo.after(why)),
        }
    }

    fn change_all(&self, host: &Host, undo: &mut Undo) -> Result<()> {
        let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ");
        let kept = Path::new(STATE).join(format!("replaced/{time}"));
        for name in &host.manifest().directories {
            disk::create_directory(&checked_path(name)?, OPEN_DIRECTORY)?;
        }

        // The main file comes last, because a daemon with `follow: true` reloads when it changes.
        let mut changes = Vec::from_iter(&self.changes);
        changes.sort_by_key(|(name, _)| name == pointsman_scaffold::CONFIGURATION);
        for (name, change) in changes {
            let path = checked_path(name)?;
            let earlier = read(&path)?;
            let wanted = self.wanted(host, name)?;
            if *change == FileChange::KeepEdit || earlier == wanted {
                continue;
            }
            if wanted.is_none() && host.manifest().withheld.contains(name) {
                continue;
            }

            if let Some(earlier) = &earlier
                && *change != FileChange::None
            {
                disk::write_private(&kept.join(name), &earlier.content)?;
            }
            if let (Some(earlier), Some(wanted)) = (&earlier, &wanted) {
                keep_previous_password(name, earlier, wanted, undo)?;
            }
            undo.0.push((path.clone(), earlier));
            put(&path, wanted.as_ref())?;
        }
        Ok(())
    }

    /// Deletes the secrets that the site has needed until its reload, and records that the bundle's
    /// files are in use.
    pub fn commit(&self, host: &Host) -> Result<()> {
        for name in self.with(FileChange::Remove) {
            let path = checked_path(name)?;
            disk::remove_file(&OtherPassword::Previous.beside(&path))?;
            disk::remove_file(&path)?;
        }

        let files = installed_files(host).map(|(name, file)| (name.clone(), file.sha256.clone()));
        host.update_record(|record| {
            record.files = files.collect();
            record.database_user.clone_from(&self.database_user);
        })
    }

    /// Whether the last run was interrupted before it had applied these files.
    pub fn is_uncommitted(host: &Host) -> bool {
        let new = installed_files(host).map(|(name, file)| (name, &file.sha256));
        !new.eq(&host.record().files)
    }
}

impl Undo {
    /// Restores the earlier files, and adds that to the message of the failure.
    pub fn after(self, why: InstallError) -> InstallError {
        // On a full disk, the file that could not be replaced cannot be written again either.
        let changed = self
            .0
            .iter()
            .filter(|(path, earlier)| !read(path).is_ok_and(|it| it == *earlier));
        let each = changed.map(|(path, earlier)| put(path, earlier.as_ref()));
        let failures = Vec::from_iter(each.filter_map(Result::err).map(|it| it.to_string()));
        if failures.is_empty() {
            why.followed_by("The earlier files were restored.")
        } else {
            why.followed_by(format_args!(
                "The earlier files are in {STATE}/replaced: {}",
                failures.join("; ")
            ))
        }
    }
}

/// If a password is replaced by the announced one, the server may get that only later.
fn keep_previous_password(
    name: &str,
    earlier: &Version,
    wanted: &Version,
    undo: &mut Undo,
) -> Result<()> {
    let beside = |other: OtherPassword| checked_path(&format!("{name}{}", other.suffix()));
    let announced = read(&beside(OtherPassword::Next)?)?;
    if earlier.content == wanted.content || announced.is_none_or(|it| it.content != wanted.content)
    {
        return Ok(());
    }

    let path = beside(OtherPassword::Previous)?;
    let previous = Version {
        content: earlier.content.clone(),
        ..*wanted
    };
    undo.0.push((path.clone(), read(&path)?));
    put(&path, Some(&previous))
}

/// The path of a file. A link could lead anywhere, and root must not write there.
fn checked_path(name: &str) -> Result<PathBuf> {
    let path = Path::new(FILES).join(name);
    let mut inside = path.ancestors().take_while(|it| *it != Path::new(FILES));
    match inside.find(|it| it.is_symlink()) {
        Some(link) => Err(refusal!(
            "{} is a symbolic link, which could lead outside {FILES}: replace it with what it leads \
             to",
            link.display()
        )),
        None => Ok(path),
    }
}

fn read(path: &Path) -> Result<Option<Version>> {
    let found = path.metadata().and_then(|about| {
        Ok(Version {
            content: fs::read(path)?,
            uid: about.uid(),
            gid: about.gid(),
            mode: about.mode() & 0o777,
        })
    });
    match found {
        Ok(version) => Ok(Some(version)),
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(why) => Err(FileOperation::Read.failed_on(path)(why)),
    }
}

/// Writes a file, or removes it for `None`.
fn put(path: &Path, version: Option<&Version>) -> Result<()> {
    let Some(version) = version else {
        return disk::remove_file(path);
    };

    let access = FileAccess {
        uid: Some(version.uid),
        gid: Some(version.gid),
        mode: version.mode,
    };
    disk::write(path, access, version.content.as_slice())
}
