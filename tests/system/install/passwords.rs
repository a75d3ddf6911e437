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

/// The site has the passwords that the second round installs. The server has the earlier ones, as if
/// it ran on a host whose turn has not come.
#[test]
fn a_site_logs_in_whether_it_is_behind_the_server_or_ahead_of_it() {
    let machine = with_postgres();
    let give_server = |password: &str| {
        machine.succeed(&format!(
            "{SQL}; sql -c \"ALTER ROLE pointsman_monitor PASSWORD '{password}'\""
        ));
    };
    let logs_in = || {
        machine
            .run("pointsman probe eu | grep 'is the primary'")
            .succeeded()
    };

    install_edited(
        &machine,
        "echo first-secret >monitor.password; printf 'second-secret\\n\\n' >monitor.password.next",
    );
    give_server("second-secret");
    assert!(logs_in());

    give_server("first-secret");
    install_edited(&machine, "mv monitor.password.next monitor.password");
    machine
        .succeed("PGPASSWORD=second-secret psql -h 127.0.0.1 -U pointsman_monitor postgres -c ''");

    give_server("first-secret");
    assert!(logs_in());
    give_server("third-secret");
    assert!(!logs_in());

    give_server("second-secret");
    let repeated = machine.succeed("pointsman install --yes");
    assert!(repeated.contains("Nothing needs to change"), "{repeated}");
}
