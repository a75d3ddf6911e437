//! What a configuration depends on besides its file.

use std::path::{Component, Path, PathBuf};

/// The directories and the site of a process.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The directory that relative paths start from: that of the file.
    pub directory: PathBuf,
    /// Where state goes if the file does not say: `$STATE_DIRECTORY` under systemd.
    pub state: Option<PathBuf>,
    /// Where the control socket goes if the file does not say: `$RUNTIME_DIRECTORY` under systemd.
    pub runtime: Option<PathBuf>,
    /// How many processors there are, for the default number of threads.
    pub processors: usize,
    /// The site's name from the command line or the environment; `None` uses the name in the file.
    pub site: Option<String>,
}

impl Environment {
    pub(super) fn path(&self, path: &Path) -> PathBuf {
        normal(&self.directory.join(path))
    }

    /// The state directory of a file that names none.
    pub fn default_state(&self) -> PathBuf {
        self.state
            .clone()
            .unwrap_or_else(|| self.path(Path::new("state")))
    }

    /// Where the control socket is, given what the file says.
    pub(super) fn control(&self, named: Option<&Path>) -> PathBuf {
        match (named, &self.runtime) {
            (Some(path), _) => self.path(path),
            (None, Some(runtime)) => runtime.join("control.sock"),
            (None, None) => self.path(Path::new("control.sock")),
        }
    }
}

/// Removes `.` and `..` from a path without asking the file system, so that the path reads well in
/// messages.
pub(super) fn normal(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir => match out.components().next_back() {
                Some(Component::Normal(_)) => drop(out.pop()),
                Some(Component::RootDir) => {}
                _ => out.push(".."),
            },
            part => out.push(part),
        }
    }

    if out.as_os_str().is_empty() {
        PathBuf::from(".")
    } else {
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_read_well() {
        assert_eq!(
            normal(Path::new("config/../zones/./a.zone")),
            Path::new("zones/a.zone")
        );
        assert_eq!(normal(Path::new("../a")), Path::new("../a"));
        assert_eq!(normal(Path::new("/../a")), Path::new("/a"));
        assert_eq!(normal(Path::new("a/..")), Path::new("."));
    }
}
