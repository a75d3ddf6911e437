//! The statements that prepare PostgreSQL, run by an administrator who is not a superuser, as at a
//! cloud provider.

use std::process::Command;

use crate::common::daemon::tested;
use crate::common::postgres::{Postgres, query};
use crate::common::replicated::{Replicated, Setup, postgres};
use crate::common::{PATIENCE, Scratch, until};

/// The first block of SQL in the guide that has this text.
pub(super) fn guide_statements(text: &str) -> String {
    let guide = include_str!("../../../docs/how-to/fail-over-postgresql.md");
    let mut blocks = guide
        .split("```")
        .filter_map(|block| block.strip_prefix("sql"));
    blocks
        .find(|block| block.contains(text))
        .unwrap()
        .replace('…', "points")
}

fn has_admin_options(server: &Postgres) -> bool {
    server.sql("SELECT current_setting('server_version_num')::int >= 160000") == "t"
}

/// Replaces the fixture's role `pointsman` with an administrator, and returns its login.
fn create_administrator(server: &Postgres) -> String {
    server.sql(
        "ALTER ROLE pointsman RENAME TO unused;
         CREATE ROLE administrator LOGIN CREATEROLE CREATEDB PASSWORD 'a';
         ALTER DATABASE postgres OWNER TO administrator;
         GRANT pg_monitor, pg_signal_backend TO administrator WITH ADMIN OPTION",
    );
    if has_admin_options(server) {
        server.sql("GRANT app TO administrator WITH ADMIN OPTION");
    }

    format!(
        "{} user=administrator password=a dbname=postgres",
        server.place()
    )
}

/// Heartbeats are committed, and nothing but the promotion needs a further grant.
fn assert_is_prepared(fra: &Postgres, ams: &Postgres) {
    assert_eq!(
        fra.sql("SELECT pg_has_role('administrator', 'pointsman', 'USAGE')"),
        "f"
    );
    fra.wait_for(ams);
    let options = "heartbeat: {user: pointsman_heartbeat, password: {file: password}}, \
                   promote_with: ['true'], provider_roles: [postgres], application: {roles: [app, \
                   pointsman_heartbeat]}";
    let world = Replicated::postgres(
        &[fra, ams],
        Setup {
            options,
            ..Setup::default()
        },
    );
    until("a heartbeat", PATIENCE, || {
        !fra.sql("TABLE pointsman.heartbeat").is_empty()
    });
    world.ready(0);
}

#[test]
fn the_statements_of_the_guide_need_no_superuser() {
    let [fra, ams] = postgres(&[]);
    let login = create_administrator(&fra);

    let statements =
        guide_statements("CREATE ROLE pointsman ") + &guide_statements("pointsman_heartbeat");
    for statement in statements.lines() {
        let needs_version_16 = statement.contains("INHERIT FALSE");
        if !statement.contains("pg_promote") && (!needs_version_16 || has_admin_options(&fra)) {
            query(&login, statement).unwrap_or_else(|why| panic!("{statement}: {why}"));
        }
    }

    assert_is_prepared(&fra, &ams);
}

#[test]
fn the_statements_of_init_need_no_superuser() {
    let [fra, ams] = postgres(&[]);
    let scratch = Scratch::new("administrator");
    let arguments = format!(
        "init database --no-rejoin --name shop.gtm.example.com --region eu=127.0.0.1 --region \
         us=127.0.0.2 --check http://127.0.0.1:1/ --name-server a=127.0.0.1 --resolver 127.0.0.1:1 \
         --login web --database eu=127.0.0.1:{} --database us=127.0.0.1:{}",
        fra.port, ams.port
    );
    let output = Command::new(tested())
        .args(arguments.split_whitespace())
        .current_dir(scratch.path())
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");

    let login = create_administrator(&fra);
    query(
        &login,
        &std::fs::read_to_string(scratch.path().join("create-user.sql")).unwrap(),
    )
    .unwrap();
    fra.sql(
        "ALTER ROLE pointsman PASSWORD 'points'; ALTER ROLE pointsman_heartbeat PASSWORD 'points'",
    );
    assert_is_prepared(&fra, &ams);
}
