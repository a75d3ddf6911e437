//! Idempotency keys, questions and dry runs on the command line, at sites that share a real etcd.

use super::trio::{EU, Trio, US, first_release};
use super::world::PATIENCE;
use crate::common::daemon::{CommandOutput, Daemon, command_of};
use crate::common::until;

const RUN: &str = "workflow run move --from eu --to us";
const ASKS: &str = "\
stages:
  ask: {agent: approval, spec: {question: \"Move the shop?\"}}
  dial: {agent: dial, spec: {service: shop}}
";

fn try_order(site: &Daemon, command: &str) -> CommandOutput {
    site.cli(
        &command
            .split(' ')
            .chain(["--reason", "test"])
            .collect::<Vec<_>>(),
    )
}

#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, why: &str) {
    assert!(
        output.code == Some(code) && output.err.contains(why),
        "{output}"
    );
}

/// Waits until a site shows a question other than `old`.
fn next_question(site: &Daemon, old: &str) -> String {
    let question =
        || Some(site.executions().pop()?.decisions.pop()?.question?.0).filter(|id| id != old);
    until("a question", PATIENCE, || question().is_some());
    question().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_order_runs_once_at_any_site_and_after_restarts() {
    let mut trio = Trio::running();
    let run = format!("{RUN} --idempotency-key change-17");
    let output: Vec<CommandOutput> = std::thread::scope(|scope| {
        let run = &run;
        let each = trio
            .sites
            .iter()
            .cycle()
            .take(6)
            .map(|site| scope.spawn(move || try_order(site, run)));
        each.collect::<Vec<_>>()
            .into_iter()
            .map(|it| it.join().unwrap())
            .collect()
    });
    assert_eq!(
        output
            .iter()
            .filter(|it| it.err.contains("idempotency key"))
            .count(),
        5
    );
    let output: Vec<String> = output.into_iter().map(|it| it.out).collect();
    assert!(
        output[0].starts_with("move-") && output.iter().all(|it| *it == output[0]),
        "{output:?}"
    );
    trio.until_succeeded(1);
    let drain = "region drain eu --expires 1h --idempotency-key change-18";
    assert!(
        !trio
            .order(1, &format!("{drain} -o json"))
            .out
            .contains("repeated")
    );
    trio.order(2, "region release eu");
    trio.sites.iter_mut().for_each(Daemon::kill);
    trio.sites.iter_mut().for_each(Daemon::start);
    trio.until_connected();
    for site in 0..3 {
        assert_eq!(trio.order(site, &run).out, output[0]);
    }

    assert!(
        trio.order(0, &format!("{drain} -o json"))
            .out
            .contains("\"repeated\": true")
    );
    trio.until_answer("www", EU);
    assert_eq!(trio.program_runs(), 1);
    let other = format!("{} --reason test", drain.replace("eu", "us"));
    trio.sites[1].expect_kind(&other.split(' ').collect::<Vec<_>>(), "key_reused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_changes_nothing_and_a_stale_approval_is_refused() {
    let mut trio = Trio::prepare();
    trio.sites
        .iter()
        .for_each(|site| site.write("move.yaml", ASKS));
    trio.start_all();
    let shown = trio.order(1, "region drain eu --expires 1h --dry-run").out;
    assert!(
        shown.contains(&format!("- eu (A {EU})\n    + us (A {US})")),
        "{shown}"
    );
    trio.assert_answers(&[("www", EU)]);
    trio.order(1, "region drain us --expires 1h");
    assert_fails(
        &try_order(&trio.sites[1], "dial shop us=1 --dry-run"),
        1,
        "--even-if-unfit",
    );
    let json = try_order(&trio.sites[1], "dial shop us=1 --dry-run -o json");
    assert!(
        json.code == Some(1) && json.out.contains("\"flag\": \"--even-if-unfit\""),
        "{json}"
    );
    trio.order(1, "region release us");

    trio.order(1, RUN);
    let first = next_question(&trio.sites[1], "");
    for command in [&["workflow", "list"][..], &["workflow", "show", "move"]] {
        let output = trio.sites[1].cli(command);
        assert!(
            output.out.contains(&format!("--question {first}")),
            "{output}"
        );
    }

    trio.order(2, "workflow retry move");
    let second = next_question(&trio.sites[1], &first);
    for site in &trio.sites {
        until("the order in the report", PATIENCE, || {
            site.cli(&["workflow", "report"]).out.contains("retry ask")
        });
        assert_eq!(
            site.cli(&["workflow", "report"])
                .out
                .matches("retry ask: test")
                .count(),
            1
        );
    }

    let stale = try_order(
        &trio.sites[1],
        &format!("workflow approve move --question {first}"),
    );
    assert_fails(&stale, 1, &format!("--question {second}"));
    trio.order(1, &format!("workflow approve move --question {second}"));
    trio.until_answer("shop", US);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: part of `make test-long`"]
async fn a_released_daemon_never_ignores_a_key_or_a_question() {
    let old = first_release();
    let mut trio = Trio::prepare();
    trio.sites
        .iter()
        .for_each(|site| site.write("move.yaml", ASKS));
    trio.start_all_by(|| command_of(&old));
    trio.sites[1].stop();
    trio.sites[1].start();
    trio.until_connected();
    trio.order(1, RUN);
    let approve = format!(
        "workflow approve move --question {}",
        next_question(&trio.sites[1], "")
    );
    let dial = "dial www us=1 --idempotency-key k";
    for command in [dial, &approve] {
        assert_fails(
            &try_order(&trio.sites[0], command),
            3,
            "the daemon is too old",
        );
        assert_fails(
            &try_order(&trio.sites[1], command),
            1,
            "ams1 runs a release that is too old",
        );
    }

    assert_fails(
        &try_order(&trio.sites[0], "dial www us=1 --dry-run"),
        3,
        "the daemon is too old",
    );
    trio.assert_answers(&[("www", EU), ("shop", EU)]);

    // Released sites follow a leader that stores keys, and can lead after it.
    [2, 0].into_iter().for_each(|site| trio.sites[site].stop());
    until("the new release to lead", PATIENCE, || {
        trio.leader() == Some(1)
    });
    trio.sites[0].start_by(command_of(&old));
    trio.until_connected();
    trio.order(1, dial);
    trio.until_answer("www", US);
    trio.sites[1].stop();
    until("the released site to lead", PATIENCE, || {
        trio.leader() == Some(0)
    });
    trio.order(0, "workflow approve move");
    trio.until_answer("shop", US);
}
