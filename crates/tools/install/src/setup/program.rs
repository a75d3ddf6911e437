//! The copy of Pointsman that the services run.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::plan::InstallPlan;
use crate::disk::{self, FileAccess};
use crate::error::{FileOperation, Result, refusal};
use crate::programs::{ensure_protected, own_program};
use crate::systemd::property;

pub(super) const USUAL_PROGRAM: &str = "/usr/bin/pointsman";
const LOCAL_PROGRAM: &str = "/usr/local/bin/pointsman";
const PACKAGED_UNITS: [&str; 2] = [
    "/lib/systemd/system/pointsman.service",
    "/usr/lib/systemd/system/pointsman.service",
];

pub(super) struct InstalledProgram {
    path: PathBuf,
    /// The running program, if it must first be copied there.
    source: Option<PathBuf>,
}

pub(super) fn has_package() -> bool {
    PACKAGED_UNITS.iter().any(|unit| Path::new(unit).exists())
}

impl InstalledProgram {
    /// A service cannot run a program in a home directory or in /tmp, so that one is copied.
    pub fn find() -> Result<Self> {
        let own = own_program()?;
        let local = Path::new(LOCAL_PROGRAM);
        let is_local = local.exists()
            && !Path::new(USUAL_PROGRAM).exists()
            && ensure_protected(&local.with_file_name("")).is_ok();
        let path = PathBuf::from(if is_local {
            LOCAL_PROGRAM
        } else {
            USUAL_PROGRAM
        });

        let is_same = is_same_file(&own, &path) || has_same_content(&own, &path);
        if !is_same && has_package() {
            return Err(refusal!(
                "the package has installed another program than {}: run {USUAL_PROGRAM} instead, \
                 after upgrading the package if need be",
                own.display()
            ));
        }

        // Root runs it, also later in the background. A file that was moved there still belongs to
        // the user who has downloaded it, so root's own copy replaces it.
        ensure_protected(&path.with_file_name(""))?;
        let is_usable = is_same && ensure_protected(&path).is_ok();
        Ok(Self {
            path,
            source: (!is_usable).then_some(own),
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn plan<'a>(&'a self, plan: &mut InstallPlan<'a>) {
        let Some(source) = &self.source else {
            return;
        };

        let description = format!("copy this program to {}", self.path.display());
        plan.add(description, move || Ok(copy_program(source, &self.path)?));
    }

    /// Whether a running service has an earlier program, or will have after the copy.
    pub fn is_newer_than(&self, unit: &str) -> bool {
        self.source.is_some() || runs_other_program(unit, &self.path)
    }
}

/// Replaces a program at once, so that a process that runs it is not disturbed.
pub(super) fn copy_program(source: &Path, target: &Path) -> Result<()> {
    let content = fs::File::open(source).map_err(FileOperation::Read.failed_on(source))?;
    disk::write(target, FileAccess::with_mode(0o755), content)
}

/// Whether the main process of a unit runs another file than this one.
pub(super) fn runs_other_program(unit: &str, program: &Path) -> bool {
    let process = property(unit, "MainPID").unwrap_or_default();
    let running = PathBuf::from(format!("/proc/{process}/exe"));
    running.metadata().is_ok() && !is_same_file(&running, program)
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    identity(one).is_some() && identity(one) == identity(other)
}

pub(super) fn has_same_content(one: &Path, other: &Path) -> bool {
    fs::read(other).is_ok_and(|content| fs::read(one).is_ok_and(|it| it == content))
}
