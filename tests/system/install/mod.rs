//! `install` on one machine with systemd, which is a site and a database host. `make outages` has
//! installations of several hosts.
#![allow(clippy::unwrap_used, reason = "tests")]

mod conditions;
mod links;
mod machine;
mod moved_server;
mod passwords;
mod programs;
mod revisions;
mod servers;
mod site_name;
mod standby;

use self::machine::Machine;

/// The directory of `init`.
const OPERATOR: &str = "/srv/operator";
const GUARD: &str = "pointsman-guard-db";
/// Defines `sql`, which runs `psql` as the superuser.
const SQL: &str = "sql() { runuser -u postgres -- psql -qAt -v ON_ERROR_STOP=1 \"$@\"; }";

/// A machine on which the PostgreSQL cluster `old` runs, and `init` has written its files.
fn with_postgres() -> Machine {
    let machine = Machine::boot();
    machine.succeed(&format!(
        "pg_createcluster {0} old --port 5432 -o listen_addresses='*' -o shared_buffers=16MB \
           -o shared_preload_libraries=pg_stat_statements,passwordcheck -- --no-sync
         systemctl start postgresql@{0}-old",
        postgres_version()
    ));
    init(&machine, "postgres", 5432);
    machine
}

/// A machine on which MariaDB runs as its package sets it up, and `init` has written its files.
fn with_mariadb() -> Machine {
    let machine = Machine::boot();
    machine.succeed(
        "chown mysql /var/lib/mysql
         printf '[mysqld]\\ninnodb_log_file_size = 8M\\n' >/etc/mysql/conf.d/small.cnf
         mariadb-install-db --user=mysql --skip-test-db
         printf '%s\\n' '[Service]' Type=notify User=mysql RuntimeDirectory=mysqld \
           'ExecStart=/usr/sbin/mariadbd --bind-address=*' >/run/systemd/system/db.service
         systemctl start db",
    );
    init(&machine, "mariadb", 3306);
    machine
}

/// `install` must refuse the bundle with a message that has `reason`, and leave all files alone.
#[track_caller]
fn assert_refused(machine: &Machine, reason: &str) {
    let files = "find /etc /var/lib/pointsman* -printf '%p %u %T@\\n' 2>&1 | sort";
    let before = machine.succeed(files);

    let output = machine.run(&format!(
        "pointsman install --yes {OPERATOR}/hosts/fra1.tar"
    ));
    assert!(
        output.err.contains(reason) && output.err.contains("Nothing was changed"),
        "{output}"
    );
    assert!(machine.succeed(files) == before, "{output}");
}

fn postgres_version() -> &'static str {
    crate::common::postgres_programs()
        .split('/')
        .nth(4)
        .unwrap()
}

/// The machine is 192.0.2.1. It has no route to the other region, or anywhere else.
fn init(machine: &Machine, system: &str, port: u16) {
    machine.succeed(&format!(
        "store=http://192.0.2.1:2379
         systemd-run --unit=store etcd --data-dir /run/store --listen-client-urls $store \
           --advertise-client-urls $store
         mkdir {OPERATOR}
         cd {OPERATOR}
         pointsman init database --name shop.example.com --check http://shop.example.com:8080/ \
           --region eu=192.0.2.1 --region us=192.0.2.2 --offline --system {system} \
           --database eu=192.0.2.1:{port} --database us=192.0.2.2:{port} \
           --name-server fra1=192.0.2.1 --etcd $store --resolver 127.0.0.1:1"
    ));
}

/// Installs the machine's bundle, and waits for the steps that continue in the background.
#[track_caller]
fn install(machine: &Machine) {
    machine.succeed(&format!(
        "pointsman install --yes {OPERATOR}/hosts/fra1.tar"
    ));
    until_installed(machine);
}

#[track_caller]
fn until_installed(machine: &Machine) {
    crate::common::until("the installation", machine::PATIENCE, || {
        !machine
            .run("systemctl is-enabled pointsman-install")
            .succeeded()
    });
}

/// Edits the operator's files, and installs them without a guard, which takes long to register.
#[track_caller]
fn install_edited(machine: &Machine, edit: &str) {
    machine.succeed(&format!(
        "cd {OPERATOR}
         {edit}
         sed -i 's/^guards: true/guards: false/' hosts.yaml
         pointsman bundle"
    ));
    install(machine);
}
