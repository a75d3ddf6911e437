//! With `POINTSMAN_TEST_NEWEST`, the tests run the newest versions of the clustered systems instead
//! of their usual ones. `tests/install-tools-long.sh` fetches them.

use std::path::{Path, PathBuf};

use super::lacks;

const DIRECTORY: &str = "/var/cache/pointsman-tests/newest";

pub fn is_wanted() -> bool {
    std::env::var_os("POINTSMAN_TEST_NEWEST").is_some()
}

/// The usual version of something, or its newest one.
pub fn choose<T>(usual: T, newest: T) -> T {
    if is_wanted() { newest } else { usual }
}

/// The newest version of a program, if that is wanted and differs from the usual one.
pub fn program(name: &str) -> Option<PathBuf> {
    if !is_wanted() {
        return None;
    }
    // The links are made even if a download fails, so that no test silently runs the usual version.
    let path = file("bin").join(name);
    path.symlink_metadata()
        .is_ok()
        .then(|| file(&format!("bin/{name}")))
}

/// A file among the newest versions.
pub fn file(relative: &str) -> PathBuf {
    let path = Path::new(DIRECTORY).join(relative);
    if !path.exists() {
        lacks(&format!(
            "{} (run tests/install-tools-long.sh)",
            path.display()
        ));
    }
    path
}
