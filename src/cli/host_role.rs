//! What this host is set up for. The files are read directly, because that needs neither root nor a
//! running systemd. In all functions, `root` is the root directory.

use std::fs;
use std::path::Path;

use pointsman_install::SERVICE_USER;

/// Where units are installed by hand and by the package.
const UNIT_DIRECTORIES: [&str; 4] = [
    "etc/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];

/// Whether the host was set up for a database server or an agent, and not for a site.
pub(super) fn runs_no_site(root: &Path) -> bool {
    let units = root.join(UNIT_DIRECTORIES[0]);
    let is_enabled = units
        .join("multi-user.target.wants/pointsman.service")
        .is_symlink();
    let has_drop_in =
        fs::read_dir(units.join("pointsman.service.d")).is_ok_and(|mut it| it.next().is_some());
    if is_enabled || has_drop_in {
        return false;
    }

    let mut entries = fs::read_dir(units).into_iter().flatten().flatten();
    let has_other_service = entries.any(|entry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.starts_with("pointsman-guard-") || name.starts_with("pointsman-agent-")
    });

    // The bundle of a Redis server installs no service.
    has_other_service || root.join("var/lib/pointsman-install").exists()
}

/// What the host lacks to run the daemon as a service, such as "the user `pointsman`".
pub(super) fn missing_for_service(root: &Path) -> Vec<String> {
    let mut missing = Vec::new();

    let users = fs::read_to_string(root.join("etc/passwd")).unwrap_or_default();
    let mut names = users.lines().filter_map(|line| line.split(':').next());
    if !names.any(|name| name == SERVICE_USER) {
        missing.push(format!("the user `{SERVICE_USER}`"));
    }

    let has_unit = |directory: &&str| root.join(directory).join("pointsman.service").exists();
    if !UNIT_DIRECTORIES.iter().any(has_unit) {
        missing.push("the unit pointsman.service".to_owned());
    }
    missing
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    /// A root directory that is removed on drop.
    struct Scratch(PathBuf);

    impl Scratch {
        fn new(test: &str) -> Self {
            let name = format!("pointsman-{test}-{}", std::process::id());
            Self(std::env::temp_dir().join(name))
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).ok();
        }
    }

    fn create(root: &Path, file: &str, text: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn only_a_host_that_was_set_up_without_a_site_runs_none() {
        let scratch = Scratch::new("no-site");
        let root = &scratch.0;
        assert!(!runs_no_site(root), "the daemon may run in a shell");

        create(root, "etc/systemd/system/pointsman-guard-db.service", "");
        assert!(runs_no_site(root));

        create(
            root,
            "etc/systemd/system/pointsman.service.d/install.conf",
            "",
        );
        assert!(!runs_no_site(root), "a site can share a database host");
    }

    #[test]
    fn the_service_needs_its_user_and_its_unit() {
        let scratch = Scratch::new("service");
        let root = &scratch.0;
        create(
            root,
            "etc/passwd",
            "pointsman-etcd:x:998:998::/:/bin/false\n",
        );
        assert_eq!(missing_for_service(root).len(), 2);

        create(root, "etc/passwd", "pointsman:x:999:999::/:/bin/false\n");
        assert_eq!(missing_for_service(root), ["the unit pointsman.service"]);

        create(root, "usr/lib/systemd/system/pointsman.service", "");
        assert!(missing_for_service(root).is_empty());
    }
}
