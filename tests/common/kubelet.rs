//! What a kubelet does to the volumes of a pod.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;

/// The mode of the files of a `ConfigMap`.
pub const CONFIG_MAP_MODE: u32 = 0o644;

/// Lays out or updates a `ConfigMap` or Secret. The files go into a new hidden directory, and the
/// link `..data` is replaced to point there. Only then do new names get their links, and are old
/// names and files removed.
pub fn project(volume: &Path, files: &[(&str, &str)], mode: u32) {
    fs::create_dir_all(volume).unwrap();
    let old = fs::read_link(volume.join("..data")).ok();
    let version = old.as_ref().map_or(0, |old| {
        old.to_str().unwrap()[2..].parse::<u32>().unwrap() + 1
    });
    let new = format!("..{version}");
    for (name, text) in files {
        let path = volume.join(&new).join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    }

    symlink(&new, volume.join("..data_tmp")).unwrap();
    fs::rename(volume.join("..data_tmp"), volume.join("..data")).unwrap();
    for entry in fs::read_dir(volume.join(&new)).unwrap() {
        let name = entry.unwrap().file_name();
        if !volume.join(&name).is_symlink() {
            // A file that the test's daemon was prepared with.
            let _ = fs::remove_file(volume.join(&name));
            symlink(Path::new("..data").join(&name), volume.join(&name)).unwrap();
        }
    }

    for link in fs::read_dir(volume)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if link.is_symlink() && !link.exists() {
            fs::remove_file(link).unwrap();
        }
    }

    if let Some(old) = old {
        fs::remove_dir_all(volume.join(old)).unwrap();
    }
}

/// Changes the modes on a writable volume as `fsGroup` does at each mount. The group stays that of
/// the test.
pub fn apply_fs_group(path: &Path) {
    let about = fs::symlink_metadata(path).unwrap();
    let added = if about.is_dir() { 0o2770 } else { 0o660 };
    fs::set_permissions(path, Permissions::from_mode(about.mode() | added)).unwrap();
    if about.is_dir() {
        fs::read_dir(path)
            .unwrap()
            .for_each(|entry| apply_fs_group(&entry.unwrap().path()));
    }
}
