//! `--create-standby` replaces only an empty cluster, and the standby outlives `uninstall`.

use super::machine::{Machine, PATIENCE};
use super::{OPERATOR, SQL, assert_refused, postgres_version};
use crate::common::until;

/// The cluster `old` is the primary at 192.0.2.2:5433, and has its own bundle. The cluster `new` is
/// as the package would create it.
fn with_primary_elsewhere() -> Machine {
    let machine = Machine::boot();
    let version = postgres_version();
    machine.succeed(&format!(
        "{SQL}
         ip address add 192.0.2.2/32 dev lo
         ip route replace local 192.0.2.2 dev lo table local src 192.0.2.1
         pg_createcluster {version} old --port 5433 -o listen_addresses='*' -o max_connections=120 \
           -o shared_buffers=16MB -o work_mem=7MB -o app.tenant=acme -- --no-sync
         echo 'host shop app 192.0.2.0/24 trust' >>/etc/postgresql/{version}/old/pg_hba.conf
         systemctl start postgresql@{version}-old
         sql -p 5433 -c 'CREATE ROLE app LOGIN' -c 'CREATE DATABASE shop'

         mkdir {OPERATOR}
         cd {OPERATOR}
         pointsman init database --name shop.example.com --check http://shop.example.com:8080/ \
           --region eu=192.0.2.2 --region us=192.0.2.1 --offline --system postgres \
           --database eu=192.0.2.2:5433 --database us=192.0.2.1:5432 \
           --name-server fra1=192.0.2.1 --resolver 127.0.0.1:1

         pointsman install --yes --host 192.0.2.2 hosts/192.0.2.2.tar
         pointsman uninstall --yes
         rm -r /etc/pointsman/*

         pg_createcluster {version} new --port 5432 -o shared_buffers=8MB -- --no-sync
         systemctl start postgresql@{version}-new"
    ));
    machine
}

#[track_caller]
fn until_streaming(machine: &Machine) {
    until("the standby to stream", PATIENCE, || {
        let status = format!("{SQL}; sql -p 5432 -c 'SELECT status FROM pg_stat_wal_receiver'");
        machine.run(&status).out.trim() == "streaming"
    });
}

#[test]
fn an_empty_cluster_becomes_a_standby_that_admits_the_application_and_outlives_uninstall() {
    let machine = with_primary_elsewhere();
    let create = format!("pointsman install --yes --create-standby {OPERATOR}/hosts/fra1.tar");
    assert_refused(&machine, "add --create-standby");

    let refused = machine.run(&format!(
        "{SQL}; sql -p 5432 -d template1 -c 'CREATE TABLE mine ()'; {create}"
    ));
    assert!(
        refused.err.contains("the relation public.mine"),
        "{refused}"
    );

    // Both servers are on one machine, so the primary's own files are in the way.
    let refused = machine.run(&format!(
        "{SQL}; sql -p 5432 -d template1 -c 'DROP TABLE mine'
         install -d -o postgres /var/lib/postgresql/fast
         sql -p 5433 -c \"CREATE TABLESPACE fast LOCATION '/var/lib/postgresql/fast'\"
         {create}"
    ));
    assert!(refused.err.contains("is not empty here"), "{refused}");

    let created = machine.succeed(&format!(
        "{SQL}; sql -p 5433 -c 'DROP TABLESPACE fast'; {create}"
    ));
    assert!(created.contains("shared_buffers = '16MB'"), "{created}");
    until_streaming(&machine);
    let settings = machine.succeed(
        "psql -At -h 192.0.2.1 -p 5432 -U app shop -c 'SHOW work_mem' -c 'SHOW app.tenant'",
    );
    assert_eq!(settings, "7MB\nacme");
    machine.succeed("test -f /var/lib/postgresql/*/new-pointsman/empty-cluster-*/PG_VERSION");

    let repeated = machine.succeed(&create);
    assert!(repeated.contains("Nothing needs to change"), "{repeated}");

    let removed = machine.succeed(&format!(
        "pointsman uninstall --yes
         rm -r /etc/pointsman/*
         systemctl restart postgresql@{}-new",
        postgres_version()
    ));
    assert!(removed.contains("no other name server"), "{removed}");
    until_streaming(&machine);

    let statements = removed.lines().filter(|it| it.trim().starts_with("DROP "));
    let left = machine.succeed(&format!(
        "{SQL}; sql -p 5433 -c '{}' -c \"SELECT rolname FROM pg_roles WHERE rolname ~ 'pointsman'\"",
        String::from_iter(statements)
    ));
    assert_eq!(left, "pointsman_rejoin");
}
