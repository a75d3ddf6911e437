//! Any one site can say whether all are ready, and what has happened.

use pointsman_workflow::State;
use serde_json::Value;

use super::trio::Trio;
use super::world::PATIENCE;
use crate::common::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_site_shows_what_only_another_one_cannot_do() {
    let mut trio = Trio::prepare();
    let workflow = trio.sites[2].read("move.yaml");
    trio.sites[2].write("move.yaml", &workflow.replace("/bin/sh", "/bin/missing"));
    trio.start_all();
    let says = |code, words: &[&str]| {
        until("the result", PATIENCE, || {
            let ready = trio.sites[1].cli(&["workflow", "ready"]);
            ready.code == Some(code) && words.iter().all(|it| ready.out.contains(it))
        });
    };
    says(1, &["/bin/missing", "nyc1"]);

    trio.sites[2].write("move.yaml", "stages: [");
    trio.sites[2].cli(&["reload"]);
    until("the failed reload", PATIENCE, || {
        trio.sites[1]
            .status()
            .site_faults
            .iter()
            .any(|it| it.site == "nyc1")
    });
    trio.sites[2].write("move.yaml", &workflow);
    trio.sites[2].run(&["reload"]);
    says(0, &["recovers unattended", "`program`"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_site_that_was_down_gives_the_same_report() {
    let mut trio = Trio::prepare();
    let stages = format!(
        "version: 1\nstages:\n  sure: {{agent: approval, spec: {{question: Go}}}}\n  \
         hook: {{agent: http, on_failure: continue, spec: {{url: '{}'}}}}\n",
        trio.us.url("/missing")
    );
    trio.sites
        .iter()
        .for_each(|site| site.write("move.yaml", &stages));
    trio.start_all();
    trio.sites[2].stop();
    trio.eu.set_healthy(false);
    trio.sites[0].until_execution(State::Paused);
    trio.sites[0].order(&["workflow", "approve", "--owner", "alice"]);
    trio.sites[0].until_execution(State::SucceededWithExceptions);
    trio.sites[2].start();

    let reports = trio.sites.each_ref().map(|site| {
        site.until_execution(State::SucceededWithExceptions);
        site.run(&["workflow", "report"]).out
    });
    assert!(
        reports.iter().all(|it| *it == reports[0]),
        "{}",
        reports.concat()
    );
    assert!(
        ["approved by", "alice", "not applied"]
            .iter()
            .all(|it| reports[2].contains(it)),
        "{}",
        reports[2]
    );
    assert!(trio.sites[2].cli_json::<Value>(&["workflow", "report"])["broke"].is_string());
}
