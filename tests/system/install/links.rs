//! Root follows no link that another user has put into a directory of its own.

use super::machine::Machine;
use super::{GUARD, install, install_edited, with_postgres};

const KEYS: &str = "/var/lib/pointsman/keys/gtm.example.com";

/// Creates a directory of root with one file.
fn create_private_files(machine: &Machine) {
    machine.succeed("umask 077; mkdir /srv/private; echo 'only for root' >/srv/private/file");
}

#[track_caller]
fn assert_private_files_are_unchanged(machine: &Machine) {
    let files = machine.succeed("find /srv/private -mindepth 1 -printf '%f %u %m %s\\n'");
    assert_eq!(files, "file root 600 14");
}

#[test]
fn a_link_in_the_directory_of_the_guard_is_replaced() {
    let machine = with_postgres();
    install(&machine);
    create_private_files(&machine);

    machine.succeed(&format!(
        "systemctl stop {GUARD}
         runuser -u postgres -- ln -sf /srv/private/file /run/{GUARD}/withdrawn
         pointsman install --yes
         systemctl is-active {GUARD}"
    ));
    assert_private_files_are_unchanged(&machine);
}

#[test]
fn keys_and_restore_have_only_the_permissions_of_the_daemon() {
    let machine = with_postgres();
    install_edited(
        &machine,
        "sed -i 's/\\.zone}/.zone, dnssec: {}}/' pointsman.yaml",
    );
    create_private_files(&machine);
    machine.succeed("pointsman backup /srv/backup; systemctl stop pointsman");

    let link = |target: &str, name: &str| {
        machine.succeed(&format!(
            "rm -rf {name}; ln -s {target} {name}; chown -h pointsman {name}"
        ));
    };
    let change = "pointsman keys unsign gtm.example.com";
    let restore = "pointsman restore /srv/backup";

    for (target, name, command) in [
        ("/srv/private/file", format!("{KEYS}/lock"), change),
        ("/srv/private/new", format!("{KEYS}/lock"), change),
        ("/srv/private", KEYS.to_owned(), restore),
        ("/srv/private/file", format!("{KEYS}/1.pem"), restore),
    ] {
        // `restore` replaces the keys only if their state is lost or older.
        machine.succeed(&format!("rm -f {KEYS}/keys.json"));
        link(target, &name);
        machine.run(command);
        assert_private_files_are_unchanged(&machine);
        let copies = machine.run("grep -r 'only for root' /var/lib/pointsman/");
        assert_eq!(copies.out, "", "{name}");

        machine.succeed(&format!("rm -f {name}; {restore}"));
    }

    // The daemon can use what root has written.
    machine.succeed(change);
    let foreign = machine.succeed("find /var/lib/pointsman/ ! -user pointsman");
    assert_eq!(foreign, "");
    machine.succeed("systemctl start pointsman");
}
