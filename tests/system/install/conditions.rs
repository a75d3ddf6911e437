//! `install` finds out before its first change whether a later step would fail, and says when a
//! step keeps waiting.

use super::machine::PATIENCE;
use super::{
    OPERATOR, SQL, assert_refused, install_edited, postgres_version, until_installed, with_postgres,
};
use crate::common::until;

#[test]
fn the_conditions_of_the_guard_the_agent_and_the_rules_are_tested_first() {
    let machine = with_postgres();
    let version = postgres_version();

    machine.succeed("mv /run/dbus /run/no-dbus");
    assert_refused(&machine, "the guard needs D-Bus");
    machine.succeed("mv /run/no-dbus /run/dbus");

    machine.succeed(&format!("chown root /var/lib/postgresql/{version}"));
    assert_refused(&machine, "old-pointsman");
    machine.succeed(&format!("chown postgres /var/lib/postgresql/{version}"));

    machine.succeed(
        "systemd-run --unit=other --socket-property=ListenStream=192.0.2.1:8055 /bin/true",
    );
    assert_refused(&machine, "another program uses the port of 192.0.2.1:8055");
    machine.succeed("systemctl stop other.socket");

    machine.succeed(&format!(
        "echo 'host all all 192.0.2.9/32 nonsense' >>/etc/postgresql/{version}/old/pg_hba.conf"
    ));
    assert_refused(&machine, "invalid authentication method");

    let roles = "SELECT rolname FROM pg_roles WHERE rolname ~ 'pointsman'";
    assert_eq!(machine.succeed(&format!("{SQL}; sql -c \"{roles}\"")), "");
}

#[test]
fn a_bundle_may_be_larger_than_the_free_part_of_run() {
    let machine = with_postgres();
    install_edited(
        &machine,
        "mount -o remount,size=$(($(df --output=used /run | tail -n 1) + 30000))k /run
         yes \"; $(printf %0999d 0)\" | head -n 34000 >>$(find . -name '*.zone')",
    );

    let large = machine.succeed("find /etc/pointsman -size +30M; find /var/lib -name '*.staged'");
    assert!(large.ends_with(".zone"), "{large}");
}

#[test]
fn doctor_and_status_show_a_step_that_waits() {
    let machine = with_postgres();
    let doctor = "pointsman doctor -o json \
                  --skip delegation,servers,consistency,dnssec,addresses,workflows,survival";
    machine.succeed(&format!(
        "systemctl kill --signal=STOP store
         pointsman install --yes {OPERATOR}/hosts/fra1.tar"
    ));

    let findings = machine.run(doctor).out;
    assert!(findings.contains("installation_waits"), "{findings}");
    let status = machine.run("pointsman status").out;
    assert!(status.contains("the guard is set up once"), "{status}");

    // A database host has no daemon.
    let alone = machine.run(
        "unshare --mount sh -c 'mount -t tmpfs tmpfs /etc/systemd/system
           mount -t tmpfs tmpfs /run/pointsman; pointsman doctor'",
    );
    assert!(alone.out.contains("the guard is set up once"), "{alone}");

    machine.succeed("systemctl kill --signal=CONT store");
    until_installed(&machine);
    until("the finding to end", PATIENCE, || {
        !machine.run(doctor).out.contains("installation_waits")
    });
}
