//! Orders and hooks that are under way when the leader ends or loses etcd.

use super::link::LinkState;
use super::trio::{EU, Trio, US, answer};
use super::world::PATIENCE;
use crate::common::daemon::{CommandOutput, pointsman};
use crate::common::until;

/// Kills the leader between storing and answering an order of site 1, and gives a later order.
/// Returns the reply to the first one.
pub fn overtake_unanswered_order(trio: &mut Trio) -> CommandOutput {
    let config = trio.sites[1].config();

    // The leader waits a second for this site before it answers.
    trio.sites[2].pause();
    let first = std::thread::spawn(move || {
        pointsman(
            &config,
            &["-o", "json", "dial", "www", "us=1", "--reason", "first"],
        )
    });
    until("the first order to be stored", PATIENCE, || {
        answer(&trio.sites[1], "www") == US
    });
    trio.sites[0].kill();
    trio.sites[2].resume();
    trio.until_connected();
    trio.order(2, "dial www eu=1");
    let first = first.join().unwrap();
    trio.until_in_step();
    trio.assert_answers(&[("www", EU)]);
    first
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_returns_its_stored_result_after_its_leader_has_ended() {
    let mut trio = Trio::with_three_members();
    trio.start_all();
    let kind = |output: CommandOutput| {
        serde_json::from_str::<serde_json::Value>(&output.out).unwrap()["kind"].clone()
    };
    assert_eq!(kind(overtake_unanswered_order(&mut trio)), "stored");
    assert_eq!(
        kind(trio.sites[1].cli(&["-o", "json", "dial", "nothing", "us=1", "--reason", "test"])),
        "not_found"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_ends_while_etcd_is_away_needs_no_operator() {
    let mut trio = Trio::with_three_members();
    let gate = trio.sites[0].directory().join("gate");
    let workflow = std::fs::read_to_string(trio.sites[0].directory().join("move.yaml")).unwrap();
    let waiting = workflow.replace(
        "runs\"",
        &format!(
            "runs; until test -e {}; do sleep 0.1; done\"",
            gate.display()
        ),
    );
    trio.sites
        .iter()
        .for_each(|site| site.write("move.yaml", &waiting));
    trio.start_all();
    trio.order(1, "workflow run move --from eu --to us");
    until("the program to start", PATIENCE, || {
        trio.program_runs() == 1
    });
    trio.links.iter().for_each(|link| link.set(LinkState::Cut));
    trio.until_alone();
    std::fs::write(gate, "").unwrap();
    until("the program to end", PATIENCE, || {
        !trio.sites[0].event("workflow.outcome").is_null()
    });

    // The outcome survives a restart, too.
    trio.sites[0].stop();
    trio.links.iter().for_each(|link| link.set(LinkState::Open));
    trio.sites[0].start();
    trio.until_succeeded(1);
    assert_eq!(trio.program_runs(), 1);
}
