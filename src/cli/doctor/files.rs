//! Tests the service's access to its files, without opening them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf, absolute};

use pointsman_base::SecretRef;
use pointsman_config::Config;
use pointsman_decide::Setup;
use pointsman_doctor::Diagnosis;
use pointsman_doctor::files::{Defect, finding, possible_pem_files};
use pointsman_install::UserAccount;
use pointsman_sys::ConfigFiles;
use rustix::fs::{Access, AtFlags, access, accessat};
use rustix::io::Errno;

pub(super) fn examine(file: &Path, setup: &Setup, account: &UserAccount) -> Vec<Diagnosis> {
    let secrets = setup
        .config
        .secrets
        .iter()
        .filter_map(|secret| match secret {
            SecretRef::File(path) => Some(path.clone()),
            SecretRef::Env(_) | SecretRef::Credential(_) => None,
        });
    let pem = possible_pem_files(setup)
        .into_iter()
        .filter(|path| path.is_file());
    let read: BTreeSet<_> = ConfigFiles::find(file)
        .all()
        .into_iter()
        .chain(secrets.clone())
        .chain(pem)
        .flat_map(absolute)
        .collect();
    let view = View {
        root: account.root(),
    };

    // Under `DynamicUser` the directory is a link that only the running service can follow.
    let is_hidden = view.root.is_none() && setup.config.state_directory().is_symlink();
    let written = if is_hidden {
        Vec::new()
    } else {
        state(&setup.config)
    };

    let tested = account.run(|| {
        let read = read
            .iter()
            .filter_map(|path| view.defect(path, Access::READ_OK, Defect::Unreadable));
        let written = written
            .iter()
            .filter_map(|path| view.defect(path, Access::WRITE_OK, Defect::Unwritable));

        // The daemon removes its temporary files at any time.
        Vec::from_iter(
            read.chain(written.filter(|(_, defect)| !matches!(defect, Defect::Missing(_)))),
        )
    });
    let user = account.user();
    let group = account.group();
    let Ok(mut defects) = tested else {
        return vec![Diagnosis::unchecked(
            format!("only root can test the permissions of the user {user}"),
            "run `pointsman doctor` as root",
        )];
    };

    // The bundle of a witness lacks the secrets that only the other sites use.
    let config = &setup.config;
    if config.observers.contains(&config.site.name) && config.observers.len() < config.sites.len() {
        let is_withheld = |path: &PathBuf| secrets.clone().any(|it| it == *path) && !path.exists();
        defects.retain(|(path, _)| !is_withheld(path));
    }

    defects.extend(
        secrets
            .filter(|path| is_exposed(path))
            .map(|path| (path, Defect::Exposed)),
    );
    defects
        .iter()
        .map(|(path, defect)| finding(path, defect, &user, &group))
        .collect()
}

/// The directories that the daemon writes, with their entries. A command that root has run may own
/// some.
fn state(config: &Config) -> Vec<PathBuf> {
    let keys = config
        .zones
        .iter()
        .filter_map(|zone| Some(zone.dnssec.as_ref()?.directory.as_path()));
    let own = keys
        .filter(|it| it.starts_with(config.state_directory()))
        .chain([config.state_directory()]);
    let entries = |directory| {
        fs::read_dir(directory)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };

    let all = own.flat_map(|directory| entries(directory).chain([directory.to_owned()]));

    // The directory may be the root of a volume.
    all.filter(|path| !path.ends_with("lost+found"))
        .flat_map(absolute)
        .collect()
}

fn is_exposed(path: &Path) -> bool {
    let others_may = |path: &Path, bit| {
        path.metadata()
            .is_ok_and(|it| it.permissions().mode() & bit != 0)
    };
    path.canonicalize().is_ok_and(|path| {
        others_may(&path, 0o4) && path.ancestors().skip(1).all(|it| others_may(it, 0o1))
    })
}

/// The file system as the daemon sees it, or else as this process does.
struct View {
    root: Option<fs::File>,
}

impl View {
    fn test(&self, path: &Path, wanted: Access) -> Result<(), Errno> {
        match (&self.root, path.strip_prefix("/")) {
            (Some(root), Ok(below)) => {
                accessat(root, Path::new(".").join(below), wanted, AtFlags::empty())
            }
            _ => access(path, wanted),
        }
    }

    /// The file or directory that is in the way, if any.
    fn defect(&self, path: &Path, wanted: Access, denied: Defect) -> Option<(PathBuf, Defect)> {
        let error = self.test(path, wanted).err()?;
        if ![Errno::ACCESS, Errno::PERM, Errno::ROFS].contains(&error) {
            return Some((path.to_owned(), Defect::Missing(error.to_string())));
        }

        let target = fs::read_link(path)
            .map_or_else(|_| path.to_owned(), |target| path.with_file_name(target));
        let closed = target
            .ancestors()
            .skip(1)
            .filter(|it| self.test(it, Access::EXEC_OK).is_err())
            .last();
        Some(closed.map_or((path.to_owned(), denied), |directory| {
            (directory.to_owned(), Defect::Closed)
        }))
    }
}
