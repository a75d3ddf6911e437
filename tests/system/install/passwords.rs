//! PostgreSQL does not get to see the new passwords, and runs no other role's code as a superuser.

use super::machine::Machine;
use super::{OPERATOR, SQL, install_edited, with_postgres};

/// Records all statements, and puts functions that fail before the built-in ones.
fn prepare(machine: &Machine) {
    machine.succeed(&format!(
        "{SQL}
         sql <<'END'
           CREATE EXTENSION pg_stat_statements;
           CREATE FUNCTION public.current_setting(text) RETURNS text
             LANGUAGE plpgsql AS 'BEGIN RAISE ''the wrong function has run''; END';
           ALTER ROLE postgres SET search_path = public, pg_catalog;\nEND"
    ));
}

/// The roles can log in with the passwords, which no statement has.
#[track_caller]
fn assert_passwords_work_and_are_hidden(machine: &Machine) {
    let statements = machine.succeed(&format!("{SQL}; sql -c 'TABLE pg_stat_statements'"));
    assert!(statements.contains("CREATE FUNCTION"), "{statements}");

    for (role, file) in [
        ("pointsman", "db.password"),
        ("pointsman_monitor", "monitor.password"),
        ("pointsman_heartbeat", "heartbeat.password"),
        ("pointsman_rejoin", "rejoin.password"),
    ] {
        let password = machine.succeed(&format!("cat {OPERATOR}/{file}"));
        assert!(!statements.contains(&password), "{statements}");
        machine.succeed(&format!(
            "PGPASSWORD=$(cat {OPERATOR}/{file}) psql -h 127.0.0.1 -U {role} postgres -c ''"
        ));
    }
}

#[test]
fn install_sends_verifiers() {
    let machine = with_postgres();
    prepare(&machine);

    // SASLprep changes the ligature, and SQL would need an escape for the quotation mark. The
    // extension `passwordcheck` refuses such a short password if it can see it.
    install_edited(&machine, "echo \"o\u{fb03}'s\" >db.password");
    assert_passwords_work_and_are_hidden(&machine);
    machine.succeed("pointsman probe eu | grep 'is the primary'");

    let repeated = machine.succeed("pointsman install --yes");
    assert!(repeated.contains("Nothing needs to change"), "{repeated}");
}

#[test]
fn the_statements_of_init_have_verifiers_that_serve_md5_rules() {
    let machine = with_postgres();
    prepare(&machine);

    machine.succeed(&format!(
        "{SQL}
         sed -i s/scram-sha-256/md5/ /etc/postgresql/*/old/pg_hba.conf
         sql -c 'SELECT pg_reload_conf()'
         sql -1 -f - <{OPERATOR}/create-user.sql"
    ));
    assert_passwords_work_and_are_hidden(&machine);
}
