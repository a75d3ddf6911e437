//! Root runs no program that another user can change.

use super::machine::Machine;
use super::{OPERATOR, assert_refused, install_edited, with_mariadb};

/// Puts programs into a directory of the user `daemon`. They record who has run them.
fn plant(machine: &Machine, names: &str) {
    machine.succeed(&format!(
        "install -d -o daemon /srv/bin
         install -m 666 /dev/null /srv/ran
         for name in {names}; do
             printf '#!/bin/sh\\necho %s $(/usr/bin/id -u) >>/srv/ran\\necho etcd Version: 3.5.99\\n' \
               $name >/srv/bin/$name
             chmod 755 /srv/bin/$name
         done"
    ));
}

#[test]
fn programs_in_the_directory_of_another_user_are_passed_over_or_run_without_privileges() {
    let machine = Machine::boot();
    plant(&machine, "etcd systemctl useradd");
    machine.succeed(&format!(
        "mkdir {OPERATOR}
         cd {OPERATOR}
         pointsman init database --name shop.example.com --check http://shop.example.com:8080/ \
           --region eu=192.0.2.3 --region us=192.0.2.2 --offline --system postgres \
           --database eu=192.0.2.3:5432 --database us=192.0.2.2:5432 --resolver 127.0.0.1:1 \
           --name-server fra1=192.0.2.1@eu --name-server nyc1=192.0.2.4@us --witness lon1=192.0.2.5"
    ));
    let install =
        format!("PATH=/srv/bin:$PATH pointsman install --dry-run {OPERATOR}/hosts/fra1.tar");

    let output = machine.run(&install);
    assert_eq!(machine.succeed("cat /srv/ran"), "", "{output}");

    machine.succeed(&format!("{install} --etcd-program /srv/bin/etcd"));
    assert_eq!(machine.succeed("cat /srv/ran"), "etcd 65534");

    // The services and the later steps run this file as root.
    let plan = machine.succeed(&format!(
        "install -o daemon /usr/bin/pointsman /srv/bin
         umount /usr/bin/pointsman || true
         mv /srv/bin/pointsman /usr/bin
         rm -f /lib/systemd/system/pointsman.service
         {install} --etcd-program /srv/bin/etcd"
    ));
    assert!(plan.contains("copy this program to /usr/bin"), "{plan}");
}

#[test]
fn the_client_of_mariadb_reaches_only_the_server_that_was_found() {
    let machine = with_mariadb();

    machine.succeed("chown daemon /usr/bin/mariadb");
    assert_refused(&machine, "another user can change /usr/bin/mariadb");
    machine.succeed("chown root /usr/bin/mariadb");

    machine.succeed("cp /run/mysqld/mysqld.pid /srv; echo 1 >/run/mysqld/mysqld.pid");
    assert_refused(&machine, "another server than process");
    machine.succeed("cat /srv/mysqld.pid >/run/mysqld/mysqld.pid");

    install_edited(
        &machine,
        "printf '[client]\\nhost = 127.0.0.1\\nport = 1\\n' >/root/.my.cnf",
    );
}
