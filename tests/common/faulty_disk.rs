//! Makes the disk of one database server hang or run out of space, without privileges.

use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "faulty_disk.so";

/// Prepares a data directory. This applies from the server's next start.
pub fn install(data: &Path) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/common/faulty_disk.c");
    let options = [
        "-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", source, "-o",
    ];
    assert!(
        Command::new("cc")
            .arg("-std=gnu2x")
            .args(options)
            .arg(data.join(LIBRARY))
            .status()
            .unwrap()
            .success()
    );
}

/// What a server needs in its environment.
pub fn environment(data: &Path) -> Option<(&'static str, PathBuf)> {
    Some(("LD_PRELOAD", data.join(LIBRARY))).filter(|(_, library)| library.exists())
}

/// A fault, which lasts until this is dropped.
pub struct DiskFault(PathBuf);

impl DiskFault {
    pub fn hangs(data: &Path) -> Self {
        Self::begin(data.join("disk.hangs"))
    }

    pub fn full(data: &Path) -> Self {
        Self::begin(data.join("disk.full"))
    }

    fn begin(flag: PathBuf) -> Self {
        std::fs::write(&flag, "").unwrap();
        Self(flag)
    }
}

impl Drop for DiskFault {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
