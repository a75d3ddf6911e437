//! What `history` lists, and its filters.

use pointsman_report::history::Topic::{
    Dial, DialRelease, ExecutionEnd, ExecutionStart, Override, RegionFlip, Release, Reload,
    ReloadRefused, Start, Steer,
};
use pointsman_report::history::precise;

use super::{history, owners, run, run_and_approve, start, topics};

#[test]
fn lists_what_happened_and_filters_by_facts() {
    let mut site = start("history");
    site.fail("eu");
    site.recover("eu");

    // The reasons name other regions and services, which must not count.
    run(
        &site.daemon,
        "region hold ap --expires 1h --owner ada --reason eu",
    );
    run(&site.daemon, "region release ap --owner bob --reason www");
    run(&site.daemon, "dial www us=100 --owner cid --reason blog");
    run(
        &site.daemon,
        "dial www --release --owner cid --reason two\nlines\x1b[2J",
    );
    run_and_approve(&site.daemon);
    run(&site.daemon, "reload");
    site.daemon.edit("mode: act", "mode: wrong");
    assert_eq!(site.daemon.cli(&["reload"]).code, Some(1));
    site.daemon.edit("mode: wrong", "mode: act");
    let before = history(&site.daemon, "");
    site.daemon.kill();
    site.daemon.start();

    let daemon = &site.daemon;
    let all = history(daemon, "");
    assert_eq!(all.entries[..before.entries.len()], before.entries);
    assert_eq!(
        (all.recorded_from, all.pruned, all.omitted),
        (Some(all.entries[0].at), false, 0)
    );
    assert_eq!(owners(&all)[..3], ["ada eu", "bob www", "cid blog"]);
    assert_eq!(owners(&all)[4..6], ["dan moving", "eve agreed"]);

    let listed = |options: &str| topics(&history(daemon, options));
    assert_eq!(
        listed("--kind reload,site"),
        [Start, Reload, ReloadRefused, Start]
    );
    assert_eq!(listed("--service blog"), [Override, Release]);
    assert_eq!(
        listed("--service www"),
        [RegionFlip, RegionFlip, Dial, DialRelease]
    );
    assert_eq!(
        listed("--service shop --kind order,execution"),
        [ExecutionStart, Steer, Dial, ExecutionEnd]
    );
    assert_eq!(
        listed("--region eu --kind order"),
        [Dial, DialRelease, Steer, Dial]
    );
    assert_eq!(listed("--region ap --since 1h"), [Override, Release]);
    assert_eq!(listed("--until 1h"), []);
    let held = precise(history(daemon, "--region ap").entries[0].at);
    assert_eq!(
        listed(&format!("--since {held} --until {held} --kind order")),
        [Override]
    );
    let cut = history(daemon, "--limit 2");
    assert_eq!(
        (topics(&cut), cut.omitted),
        (vec![ReloadRefused, Start], all.entries.len() - 2)
    );
    assert_eq!(history(daemon, "--service typo").warnings.len(), 1);

    let text = daemon.cli(&["history"]).out;
    assert!(
        !text.contains('\x1b') && text.lines().count() == all.entries.len() + 3,
        "{text}"
    );
    assert!(
        !text.contains("--limit")
            && daemon
                .cli(&["history", "--limit", "2"])
                .out
                .contains("--limit")
    );
    for (options, code) in [
        ("--since 14:05", 2),
        ("--kind flop", 2),
        ("--limit 0", 1),
        ("--since 1h --until 2h", 1),
    ] {
        let arguments: Vec<_> = std::iter::once("history")
            .chain(options.split(' '))
            .collect();
        assert_eq!(daemon.cli(&arguments).code, Some(code), "{options}");
    }
}
