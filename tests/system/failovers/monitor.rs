//! Checks that log in with a role that can only monitor.

use crate::common::replicated::{Replicated, Setup, is_fenced, postgres};
use crate::common::{PATIENCE, until};

#[test]
fn a_role_without_grants_gets_advice_and_still_recognises_a_fenced_server() {
    let [fra, ams] = postgres(&[]);
    fra.sql("CREATE ROLE watcher LOGIN PASSWORD 'points'");
    fra.wait_for(&ams);

    let setup = Setup {
        options: "monitor: {user: watcher, password: {file: password}}",
        ..Setup::default()
    };
    let site = Replicated::postgres(&[&fra, &ams], setup);
    let report = site.cli(&["workflow", "ready"]);
    assert!(
        report
            .out
            .contains("GRANT pg_read_all_stats TO \"watcher\";"),
        "{report}"
    );

    site.order(&["switchover", "--to", "ams"]);
    assert!(is_fenced(&fra));
    until("the checks to see the fence", PATIENCE, || {
        let shown = site.cli(&["database", "status"]).out;
        shown
            .lines()
            .any(|line| line.contains("fra") && line.contains("fenced"))
    });
}
