//! From a failover back to a protected database: the trigger for a return, and what `status` and
//! the metrics say.

use serde_json::Value;

use crate::common::replicated::{
    Replicated, Setup, has_succeeded, insert, is_fenced, obligations, postgres,
};
use crate::common::{PATIENCE, until};

const PROTECTED: &str = "pointsman_database_protected{cluster=\"db\"}";
const SINCE: &str = "pointsman_database_unprotected_timestamp_seconds{cluster=\"db\"}";

/// Adds a workflow that the return of `fra` starts. After an approval it writes its two regions to
/// the file `rejoined`.
pub fn add_rejoin(world: &Replicated) {
    let script = format!(
        "echo ${{activate}} ${{deactivate}} >> {}/rejoined",
        world.daemon.directory().display()
    );
    let workflow = format!(
        "\
version: 1
stages:
  confirm: {{agent: approval, spec: {{question: Rebuild it?}}}}
  rebuild: {{agent: exec, spec: {{command: [/bin/sh, -c, {script:?}]}}}}
"
    );
    world.daemon.write("rejoin.yaml", &workflow);
    let entry = "workflows: [{file: rejoin.yaml, when: {region: fra, returns: db, for: 1s}}, ";
    world.reload(|text| text.replace("workflows: [", entry));
}

#[track_caller]
pub(super) fn until_protection(
    world: &Replicated,
    field: &str,
    expected: impl Into<Value>,
) -> Value {
    let mut view = Value::Null;
    let expected = expected.into();
    until(&format!("`{field}` to be {expected}"), PATIENCE, || {
        view = world.daemon.get("/v1/status")["protection"][0].clone();
        view[field] == expected
    });
    view
}

#[test]
fn a_returned_writer_starts_a_workflow_once_and_protects_the_database_when_it_follows() {
    let [mut fra, ams] = postgres(&[]);
    let mut world = Replicated::postgres(
        &[&fra, &ams],
        Setup {
            triggers: &["fra"],
            ..Setup::default()
        },
    );
    add_rejoin(&world);
    until_protection(&world, "protected", true);
    assert_eq!(world.daemon.metric(PROTECTED), Some(1.0));

    fra.kill();
    world.asks();
    world.order(&["workflow", "approve"]);
    let failover = world.succeeds("ams");
    let since = until_protection(&world, "reason", "no_standby")["since"].clone();
    let seconds = since
        .as_str()
        .unwrap()
        .parse::<pointsman_base::Timestamp>()
        .unwrap()
        .as_second();
    assert_eq!(
        [PROTECTED, SINCE].map(|name| world.daemon.metric(name)),
        [Some(0.0), Some(seconds as f64)]
    );
    assert!(world.daemon.status().protection[0].since.is_some());
    world.daemon.until_problem("unprotected", Some("db"));
    assert_eq!(world.execution()["id"], failover["id"]);

    fra.start();
    let rejoin = world.settled_after(&failover);
    assert_eq!(rejoin["workflow"], "rejoin");
    assert!(is_fenced(&fra) && obligations(&world.daemon).is_empty());

    world.daemon.kill();
    world.daemon.start();
    assert_eq!(until_protection(&world, "protected", false)["since"], since);
    fra.shut_down();
    fra.copy_from(&ams);
    fra.start();
    assert_eq!(
        until_protection(&world, "protected", true)["since"],
        Value::Null
    );
    until("fra to serve again", PATIENCE, || {
        world.daemon.health("fra") == "healthy"
    });
    assert_eq!(world.daemon.metric(PROTECTED), Some(1.0));

    // The question is still open.
    world.order(&["workflow", "approve"]);
    until("the execution to succeed", PATIENCE, || {
        has_succeeded(&world.execution())
    });
    assert_eq!(
        (&world.execution()["id"], world.daemon.executions().len()),
        (&rejoin["id"], 2)
    );
    assert_eq!(
        std::fs::read_to_string(world.daemon.directory().join("rejoined")).unwrap(),
        "fra ams\n"
    );
    assert_eq!(world.answer(), "ams");
}

#[test]
fn cancelling_an_early_failback_lets_the_rejoin_start() {
    let [fra, ams] = postgres(&[]);
    let world = Replicated::postgres(&[&fra, &ams], Setup::default());
    let moved = world.move_to_ams();
    world.until_seen_as_writer(&ams);
    world.order(&[
        "workflow", "run", "failover", "--from", "ams", "--to", "fra",
    ]);
    let failback = world.settled_after(&moved);

    // The trigger is added only now, so that the failback is certain to come first.
    add_rejoin(&world);
    until("the advice", PATIENCE, || {
        world
            .cli(&["workflow", "list"])
            .out
            .contains("too early, cancel it")
    });
    insert(&ams, 1).unwrap();

    world.order(&["workflow", "cancel"]);
    assert_eq!(world.settled_after(&failback)["workflow"], "rejoin");
    insert(&ams, 1).unwrap();
    assert!(is_fenced(&fra));
    assert_eq!(world.answer(), "ams");
}
