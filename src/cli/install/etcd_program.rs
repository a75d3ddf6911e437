//! Finds a program for the etcd member.

use std::path::{Path, PathBuf};
use std::process::Command;

use pointsman_bundle::membership::{parse_version, suits_guards};

use super::system::output_of;

const SUPPLY: &str = "Download etcd from https://github.com/etcd-io/etcd/releases, and copy the \
                      program `etcd` to /usr/local/bin, or name it with --etcd-program. An etcd \
                      that already runs on this host is left alone";
/// The oldest version that has learners.
const OLDEST: [u32; 3] = [3, 4, 0];

pub(super) struct EtcdProgram {
    pub path: PathBuf,
    pub version: [u32; 3],
}

impl EtcdProgram {
    /// `named`: the program of `--etcd-program`, or the one that the member already runs.
    pub fn find(named: Option<&Path>, has_guards: bool) -> Result<Self, String> {
        let program = match named {
            Some(path) => Self::at(path)?,
            None => Self::latest().ok_or_else(|| {
                format!("this host runs a member of etcd, but has no `etcd`. {SUPPLY}")
            })?,
        };

        let needed = match program.version {
            version if has_guards && !suits_guards(version) => {
                "guards need 3.4.31, 3.5.13 or later"
            }
            version if version < OLDEST => "Pointsman needs 3.4 or later",
            _ => return program.usable_by_service(),
        };
        let [major, minor, patch] = program.version;
        Err(format!(
            "{} is etcd {major}.{minor}.{patch}, but {needed}. {SUPPLY}",
            program.path.display()
        ))
    }

    fn latest() -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let usual = ["/usr/local/bin", "/usr/bin"].map(PathBuf::from);
        let directories = std::env::split_paths(&path).chain(usual);
        let found = directories.filter_map(|it| Self::at(&it.join("etcd")).ok());
        found.max_by_key(|it| (suits_guards(it.version), it.version))
    }

    fn at(path: &Path) -> Result<Self, String> {
        let output = output_of(Command::new(path).arg("--version"), "")?;
        let version = parse_version(&output)
            .ok_or_else(|| format!("{} does not print a version of etcd", path.display()))?;
        Ok(Self {
            path: path.to_owned(),
            version,
        })
    }

    fn usable_by_service(self) -> Result<Self, String> {
        let hidden = ["/home", "/root", "/tmp", "/var/tmp"];
        if hidden.iter().any(|it| self.path.starts_with(it)) {
            return Err(format!(
                "a service cannot run {}: copy it to /usr/local/bin",
                self.path.display()
            ));
        }
        Ok(self)
    }
}
