//! What tests share although they run in different processes: locks, and directories that are
//! expensive to make.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

/// Waits until no other test holds the lock of this name, and holds it until the file is dropped.
pub fn lock(name: &str) -> File {
    lock_beside(&Path::new(env!("CARGO_TARGET_TMPDIR")).join(name))
}

/// The same for a path that tests of other checkouts may use too.
pub fn lock_beside(path: &Path) -> File {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    let file = File::create(format!("{}.lock", path.display())).unwrap();
    file.lock().unwrap();
    file
}

/// A directory that the first test fills with `make`, and that later tests and runs only read. A
/// new one is made when the `program` that writes it or the `recipe`, the source code of `make`,
/// changes.
pub fn directory(name: &str, program: &Path, recipe: &str, make: impl FnOnce(&Path)) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    let installed = std::fs::metadata(program).unwrap().modified().unwrap();
    (
        program,
        installed,
        recipe,
        rustix::process::geteuid().as_raw(),
    )
        .hash(&mut hasher);
    let path =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{:016x}", hasher.finish()));
    fill_once(&path, || make(&path));
    path
}

/// Calls `fill` with an empty directory at `path`, unless an earlier call has succeeded.
pub fn fill_once(path: &Path, fill: impl FnOnce()) {
    let _lock = lock_beside(path);
    let complete = path.join("complete");
    if !complete.exists() {
        let _ = std::fs::remove_dir_all(path);
        std::fs::create_dir_all(path).unwrap();
        fill();
        std::fs::write(complete, "").unwrap();
    }
}
