//! Finds a program for the etcd member.
//!
//! Pointsman ships etcd as `pointsman-etcd`, beside its own program. The member runs a copy of that
//! file, so that its version changes only when `install` has tested the step, and not when a host
//! reboots after the upgrade of a package.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use pointsman_bundle::{EtcdVersion, UnsupportedStep};

use super::plan::InstallPlan;
use super::program::{copy_program, has_same_content, runs_other_program};
use super::system::is_running;
use crate::error::{Result, refusal};
use crate::programs::{self, output_of, own_program};

const SHIPPED: &str = "pointsman-etcd";
/// The member's copy of the shipped program.
pub(super) const ETCD_COPY: &str = "/usr/local/lib/pointsman/etcd";
const SUPPLY: &str = "Pointsman's package and archive have a suitable etcd: put `pointsman-etcd` \
                      into the directory of `pointsman`, and name it with --etcd-program if the \
                      member has run another program. An etcd that already runs on this host is \
                      left alone";

pub(super) struct EtcdProgram {
    /// What the member runs.
    pub path: PathBuf,
    pub version: EtcdVersion,
    /// The shipped program, if it must first be copied there.
    source: Option<PathBuf>,
}

impl EtcdProgram {
    /// `named`: the program of `--etcd-program`, or the one that the member of `unit` already runs.
    /// `members` asks the cluster for the versions of its members.
    pub fn find(
        named: Option<&Path>,
        has_guards: bool,
        unit: &str,
        members: impl FnOnce() -> Vec<EtcdVersion>,
    ) -> Result<Self> {
        let candidates = match named {
            None => Self::unnamed(),
            Some(path) if path == Path::new(ETCD_COPY) => {
                let candidates = [Self::beside_own_program(), Self::at(path).ok()];
                candidates.into_iter().flatten().collect()
            }
            Some(path) if path.ends_with(SHIPPED) => vec![Self::shipped(path)?],
            Some(path) => vec![Self::at(path)?],
        };

        // A member that continues with its program takes no step.
        let is_unchanged = candidates.first().is_some_and(|it| it.is_run_by(unit));
        let members = if is_unchanged { Vec::new() } else { members() };

        let mut first_refusal = None;
        for program in candidates {
            match program.examine(has_guards, &members) {
                Ok(()) => return Ok(program),
                Err(why) => first_refusal = first_refusal.or(Some(why)),
            }
        }
        Err(first_refusal.unwrap_or_else(|| {
            refusal!(
                "this host runs a member of etcd, but has no `etcd` that only root can change. \
                 {SUPPLY}"
            )
        }))
    }

    /// Whether the unit's process runs this program, and not an earlier file of that name.
    pub fn is_run_by(&self, unit: &str) -> bool {
        self.source.is_none() && is_running(unit) && !runs_other_program(unit, &self.path)
    }

    pub fn plan<'a>(&'a self, plan: &mut InstallPlan<'a>) {
        let Some(source) = &self.source else {
            return;
        };

        let description = format!("copy etcd {} to {ETCD_COPY}", self.version);
        plan.add(description, move || Ok(copy_program(source, &self.path)?));
    }

    /// The shipped program comes first, and then the host's own, from the latest to the oldest.
    fn unnamed() -> Vec<Self> {
        // Whoever can change the member's program controls the store.
        let protected = programs::all_named("etcd")
            .into_iter()
            .filter(|it| programs::ensure_protected(it).is_ok());
        let found = protected.filter_map(|it| Self::at(&it).ok());
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|it| Reverse((it.version.suits_guards(), it.version)));
        Self::beside_own_program()
            .into_iter()
            .chain(found)
            .collect()
    }

    fn beside_own_program() -> Option<Self> {
        let path = own_program().ok()?.with_file_name(SHIPPED);
        programs::ensure_trusted(&path).ok()?;
        Self::shipped(&path).ok()
    }

    fn shipped(path: &Path) -> Result<Self> {
        let is_copied = has_same_content(path, Path::new(ETCD_COPY));
        Ok(Self {
            path: ETCD_COPY.into(),
            version: Self::at(path)?.version,
            source: (!is_copied).then(|| path.to_owned()),
        })
    }

    fn at(path: &Path) -> Result<Self> {
        let output = output_of(programs::harmless_command(path).arg("--version"), "")?;
        let version = EtcdVersion::of_output(&output)
            .ok_or_else(|| refusal!("{} does not print a version of etcd", path.display()))?;
        Ok(Self {
            path: path.to_owned(),
            version,
            source: None,
        })
    }

    fn examine(&self, has_guards: bool, members: &[EtcdVersion]) -> Result<()> {
        let file = self.source.as_ref().unwrap_or(&self.path).display();
        let refuse = |why: String| Err(refusal!("{file} is etcd {}, but {why}", self.version));

        if has_guards && !self.version.suits_guards() {
            return refuse(format!("guards need 3.4.31, 3.5.13 or later. {SUPPLY}"));
        }
        if self.version < EtcdVersion::OLDEST {
            return refuse(format!("Pointsman needs 3.4 or later. {SUPPLY}"));
        }

        match self.version.may_join(members) {
            Ok(()) => {}
            Err(UnsupportedStep::Downgrade { from }) => {
                return refuse(format!(
                    "the cluster runs {from}, and a member cannot go back from that. Name the \
                     program of the other members with --etcd-program"
                ));
            }
            Err(UnsupportedStep::TooFar { from, by_way_of }) => {
                return refuse(format!(
                    "a member runs {from}, and etcd does not support that step. First give every \
                     member {by_way_of}, or a later patch release, with --etcd-program"
                ));
            }
        }

        let hidden = ["/home", "/root", "/tmp", "/var/tmp"];
        if hidden.iter().any(|it| self.path.starts_with(it)) {
            return Err(refusal!(
                "a service cannot run {file}: copy it to /usr/local/bin"
            ));
        }
        Ok(())
    }
}
