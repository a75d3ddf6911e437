//! A standby whose clients have used up its connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::postgres::{Postgres, query};
use crate::common::replicated::{Replicated, Setup, insert, is_standby, orders, postgres};
use crate::common::{PATIENCE, until};

fn log_in(server: &Postgres, sql: &str) -> Result<String, String> {
    let login = format!("{} user=web dbname=postgres", server.place());
    query(&login, sql)
}

/// Each client keeps its connection for five minutes, or until the server ends it.
fn use_up_connections(server: &Postgres) {
    let login = format!("{} user=web dbname=postgres", server.place());
    let mut refusals = 0;

    until("the connections to be used up", PATIENCE * 2, || {
        if log_in(server, "SELECT 1").is_err() {
            refusals += 1;
        } else {
            refusals = 0;
        }
        for login in vec![login.clone(); 3] {
            std::thread::spawn(move || query(&login, "SELECT pg_sleep(300)"));
        }
        refusals >= 5
    });
}

fn triggered() -> Setup<'static> {
    Setup {
        options: "unreachable_writer: promote",
        triggers: &["fra"],
        ..Setup::default()
    }
}

#[test]
fn a_full_standby_replaces_a_lost_writer() {
    assert_full_standby_takes_over(postgres(&[]), triggered());
}

/// The role of the checks may end no session, so the promotion needs a reserved session of its own.
#[test]
fn a_full_standby_takes_over_although_the_checks_can_only_monitor() {
    let [fra, ams] = postgres(&[]);
    fra.sql("CREATE ROLE pointsman_monitor LOGIN PASSWORD 'points' IN ROLE pg_read_all_stats");
    fra.wait_for(&ams);

    let setup = Setup {
        options: "unreachable_writer: promote, monitor: {user: pointsman_monitor, password: {file: password}}",
        ..triggered()
    };
    assert_full_standby_takes_over([fra, ams], setup);
}

fn assert_full_standby_takes_over([mut fra, ams]: [Postgres; 2], setup: Setup) {
    let site = Replicated::postgres(&[&fra, &ams], setup);
    insert(&fra, 3).unwrap();
    fra.wait_for(&ams);
    site.ready(0);

    use_up_connections(&ams);
    let login = format!("{} user=web dbname=postgres", ams.place());
    let is_over = Arc::new(AtomicBool::new(false));
    for _ in 0..12 {
        let login = login.clone();
        let is_over = Arc::clone(&is_over);
        // These clients take every connection that becomes free.
        std::thread::spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                let _ = query(&login, "SELECT pg_sleep(300)");
                std::thread::sleep(Duration::from_millis(200));
            }
        });
    }

    fra.shut_down();
    site.succeeds("ams");
    is_over.store(true, Ordering::Relaxed);

    assert!(!is_standby(&ams));
    assert_eq!(orders(&ams), 3);
    assert!(site.daemon.log().contains("standby_sessions_ended"));
}

#[test]
fn a_test_of_readiness_ends_no_session_at_a_full_standby() {
    let [fra, ams] = postgres(&[]);
    let site = Replicated::postgres(&[&fra, &ams], triggered());
    site.ready(0);

    use_up_connections(&ams);
    site.ready(1);
    assert!(log_in(&ams, "SELECT 1").is_err());
}
