//! Checks whether a program can be run.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Whether a program exists and is executable.
pub(super) fn can_run(program: &str) -> bool {
    let path = std::env::var("PATH").unwrap_or_default();
    match program.contains('/') {
        true => is_program(Path::new(program)),
        false => path.split(':').any(|directory| is_program(&Path::new(directory).join(program))),
    }
}

fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}
