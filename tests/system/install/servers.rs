//! `install` works with servers as distributions and operators have set them up.

use super::machine::Machine;
use super::{
    GUARD, OPERATOR, SQL, assert_refused, init, install, install_edited, postgres_version,
    with_mariadb, with_postgres,
};
use crate::common::find;

#[test]
fn mariadb_may_have_its_data_in_var_lib_mysql() {
    let machine = with_mariadb();
    machine.succeed("printf '# Gr\\366\\337e\\n' >>/etc/mysql/my.cnf");
    install(&machine);

    machine.succeed(&format!("systemctl is-active {GUARD}"));
    let work = machine.succeed("stat -c '%U %a' /var/lib/mysql-pointsman");
    assert_eq!(work, "mysql 700");
    let repeated = machine.succeed("pointsman install --yes");
    assert!(repeated.contains("Nothing needs to change"), "{repeated}");

    let read_only = machine.succeed(
        "grep -r '^read_only = ON' /etc/mysql >&2
         pointsman uninstall --yes >&2
         systemctl restart db
         mariadb -N -e 'SELECT @@read_only'",
    );
    assert_eq!(read_only, "0");
}

#[test]
fn the_rules_may_have_latin_1_and_warnings_and_the_passwords_blank_lines() {
    let machine = with_postgres();
    let rules = format!("/etc/postgresql/{}/old/pg_hba.conf", postgres_version());
    machine.succeed(&format!(
        "{SQL}
         sql -c 'ALTER SYSTEM SET ssl = off' -c 'SELECT pg_reload_conf()'
         printf '# Gr\\366\\337e\\nhostssl all all 192.0.2.9/32 md5\\n' >>{rules}
         cp {rules} /srv/earlier"
    ));
    install_edited(
        &machine,
        "echo >>db.password; printf '\\r\\n' >>rejoin.password",
    );

    machine.succeed(&format!(
        "tail -c $(stat -c %s /srv/earlier) {rules} | cmp - /srv/earlier
         grep -q pointsman_rejoin {rules}
         pointsman probe eu | grep 'is the primary'
         PGPASSWORD=$(head -n 1 {OPERATOR}/db.password) psql -h 127.0.0.1 -U pointsman postgres -c ''
         runuser -u postgres -- env PGPASSFILE=$(echo /etc/pointsman/*.pgpass) \
           psql -w -h 127.0.0.1 -U pointsman_rejoin postgres -c ''"
    ));
    let repeated = machine.succeed(&format!(
        "pointsman install --yes {OPERATOR}/hosts/fra1.tar"
    ));
    assert!(repeated.contains("Nothing needs to change"), "{repeated}");
}

/// Debian 12 has no PostgreSQL 17, so a wrapper of `psql` adds the setting to `pg_settings`.
#[test]
fn settings_are_only_printed_if_alter_system_is_forbidden() {
    let machine = with_postgres();
    let psql = format!("/usr/lib/postgresql/{}/bin/psql", postgres_version());
    machine.succeed(&format!(
        r#"mv {psql} {psql}.real
cat >{psql} <<'END'
#!/bin/sh
sed "s/FROM pg_settings/FROM (SELECT name, setting FROM pg_settings UNION VALUES ('allow_alter_system', 'off')) s/" |
    {psql}.real "$@"
END
chmod 755 {psql}"#
    ));

    let plan = machine.succeed(&format!(
        "pointsman install --dry-run {OPERATOR}/hosts/fra1.tar"
    ));
    assert!(!plan.contains("ALTER SYSTEM SET"), "{plan}");
    assert!(
        plan.contains("`allow_alter_system = off`") && plan.contains("wal_keep_size = '2GB'"),
        "{plan}"
    );
}

#[test]
fn redis_gets_the_directory_of_its_configuration_but_no_other() {
    find("redis-server", "redis-server", &[]);
    let machine = Machine::boot();
    let start = |file: &str| {
        machine.succeed(&format!(
            "printf '%s\\n' 'protected-mode no' 'dir /var/lib/cache' >{file}
             printf '%s\\n' '[Service]' Type=notify User=daemon StateDirectory=cache \
               'ExecStart=/usr/bin/redis-server {file} --supervised systemd' \
               >/run/systemd/system/cache.service
             systemctl daemon-reload
             systemctl restart cache"
        ));
    };

    start("/etc/redis.conf");
    init(&machine, "redis", 6379);
    assert_refused(
        &machine,
        "move it to a directory that belongs to the user daemon",
    );

    machine.succeed("mkdir -m 755 /etc/valkey-cache");
    start("/etc/valkey-cache/valkey.conf");
    install(&machine);
    machine.succeed("systemctl restart cache; redis-cli acl users | grep -x pointsman");
}
