//! An order with an idempotency key is carried out once.

use std::time::Duration;

use pointsman_decide::{AcceptedKind, RefusedKind};
use serde_json::json;

use super::sites::{ALICE, BOB, Sites, assert_refused, dial, release, request, run};

const KEY: Option<&str> = Some("k1");

fn executions(sites: &Sites) -> usize {
    sites.processes[0].daemon.executions(sites.now, 9).len()
}

#[test]
fn a_repeated_order_returns_the_first_answer_and_does_nothing() {
    let mut sites = Sites::single("", 0);
    let drain = sites.overriding("drain", "eu", 1);
    let first = sites.give(0, ALICE, KEY, &drain).unwrap();
    sites
        .give(0, BOB, KEY, &release("eu"))
        .expect("each owner has keys of their own");
    sites.pass(120);
    sites.restart_after(usize::MAX);

    // A client sends the same expiry again, and a command that is run again computes a later one.
    for again in [drain, sites.overriding("drain", "eu", 1)] {
        assert_eq!(sites.give(0, ALICE, KEY, &again).unwrap(), first);
        assert_eq!(sites.regions(0)["www"], "eu");
    }

    for other in [
        sites.overriding("drain", "eu", 2),
        sites.overriding("drain", "us", 1),
        run(),
    ] {
        assert_refused(
            &sites.reply(0, ALICE, KEY, &other),
            RefusedKind::KeyReused,
            "k1",
        );
    }
}

#[test]
fn a_start_and_its_key_are_stored_together_wherever_the_process_dies() {
    for lost in 0..4 {
        let mut sites = Sites::single("", 0);
        let before = sites.writes.len();
        (0..3).for_each(|_| sites.submit(0, request(ALICE, KEY, &run())));
        let answers = sites.answers();
        assert!(
            answers[0].is_ok() && answers.iter().all(|answer| *answer == answers[0]),
            "{answers:?}"
        );
        sites.restart_after(before + lost);
        let again = sites.give(0, ALICE, KEY, &run());
        assert!(
            again.is_ok() && (lost == 0 || again == answers[0]),
            "{lost}: {again:?}, {answers:?}"
        );
        assert_eq!(executions(&sites), 1);
    }
}

#[test]
fn an_order_that_was_refused_or_not_stored_leaves_its_key_free() {
    let mut sites = Sites::single("", 0);
    sites.give(0, ALICE, KEY, &release("eu")).unwrap_err();
    sites.fails_once = true;
    (0..2).for_each(|_| sites.submit(0, request(ALICE, KEY, &run())));
    assert!(
        sites
            .answers()
            .iter()
            .all(|answer| answer.as_ref().is_err_and(|why| why.contains("disk full")))
    );
    sites.pass(10);
    sites.restart_after(usize::MAX);
    sites.give(0, ALICE, KEY, &run()).unwrap();
    assert_eq!(executions(&sites), 1);
}

#[test]
fn keys_are_bounded_in_length_number_and_age() {
    for key in [String::new(), "a/b".to_owned(), "x".repeat(129)] {
        assert!(
            key.parse::<pointsman_decide::IdempotencyKey>().is_err(),
            "{key}"
        );
    }

    let mut sites = Sites::single("", 0);
    sites.give(0, ALICE, KEY, &dial("www", "us")).unwrap();
    sites.pass(1);
    (0..1010).for_each(|nth| {
        sites.submit(
            0,
            request(BOB, Some(&format!("b{nth}")), &dial("www", "eu")),
        );
    });
    assert!(sites.answers().iter().all(Result::is_ok));
    let values = sites.writes.iter().flat_map(|write| write.state.clone());
    let stored: std::collections::BTreeMap<_, _> = values
        .filter(|(key, _)| key.starts_with("answered/"))
        .collect();
    assert_eq!(stored.values().flatten().count(), 1000);
    sites.give(0, ALICE, KEY, &dial("www", "us")).unwrap();
    assert_eq!(
        sites.regions(0)["www"],
        "eu",
        "a busy owner displaces only their own keys"
    );
    sites.now = sites.now.after(Duration::from_secs(25 * 3600));
    sites.pass(5);
    sites.give(0, ALICE, KEY, &dial("www", "us")).unwrap();
    assert_eq!(sites.regions(0)["www"], "us");
}

#[test]
fn a_key_counts_at_every_site_and_under_the_next_leader() {
    let mut sites = Sites::pair(0);
    [1, 0, 1]
        .into_iter()
        .for_each(|site| sites.submit(site, request(ALICE, KEY, &run())));
    let answers = sites.answers();
    assert!(
        answers[0].is_ok() && answers.iter().all(|answer| *answer == answers[0]),
        "{answers:?}"
    );
    let first = sites.give(1, BOB, KEY, &dial("www", "us")).unwrap();
    sites.give(0, BOB, None, &dial("www", "eu")).unwrap();
    sites.lead(1, 2);
    for site in [0, 1] {
        assert_eq!(sites.give(site, ALICE, KEY, &run()), answers[0]);
        assert_eq!(
            sites.give(site, BOB, KEY, &dial("www", "us")).unwrap(),
            first
        );
    }

    assert_eq!((executions(&sites), &*sites.regions(0)["www"]), (1, "eu"));
}

#[test]
fn of_equal_requests_that_arrive_together_all_but_one_are_repetitions() {
    for what in [run(), dial("www", "us")] {
        for (mut sites, at) in [
            (Sites::single("", 0), [0, 0, 0]),
            (Sites::pair(0), [1, 0, 1]),
            (Sites::pair(0), [1, 1, 1]),
        ] {
            let requests = [0, 1, 2].map(|nth| {
                let received = Some(sites.now.after(Duration::from_nanos(nth)).wall);
                pointsman_decide::OrderRequest {
                    received,
                    ..request(ALICE, KEY, &what)
                }
            });
            at.iter()
                .zip(&requests)
                .for_each(|(site, request)| sites.submit(*site, request.clone()));
            let marked = sites
                .replies()
                .into_iter()
                .map(Result::unwrap)
                .filter(|accepted| accepted.repeated);
            assert_eq!(marked.count(), 2, "{what} at {at:?}");
        }
    }
}

#[test]
fn the_limit_on_a_shared_write_never_separates_a_key_from_its_effect() {
    let mut sites = Sites::pair(40);
    for nth in 0..40 {
        sites.submit(
            0,
            request(
                ALICE,
                Some(&format!("s{nth}")),
                &dial(&format!("s{nth}"), "us"),
            ),
        );
    }

    assert!(sites.answers().iter().all(Result::is_ok));
    let mut found = 0;
    for write in &sites.shared_writes {
        let services = |prefix: &str| {
            let keys = write.iter().filter(|(key, _)| key.starts_with(prefix));
            keys.map(|(key, _)| key.rsplit('/').next().unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(services("state/answered/"), services("state/dial/"));
        found += services("state/answered/").len();
    }

    assert_eq!(found, 40);
    (0..200).for_each(|nth| {
        sites.submit(
            0,
            request(BOB, Some(&format!("b{nth}")), &dial("www", "us")),
        );
    });
    assert_eq!(
        sites.replies().remove(199).unwrap_err().kind,
        RefusedKind::Unavailable
    );
    assert!(
        sites.shared_writes.iter().all(|write| write.len() <= 128),
        "the limit of etcd"
    );
}

#[test]
fn an_isolated_site_says_that_it_is_alone_and_its_repetition_is_undone() {
    let mut sites = Sites::pair(0);
    sites.cut_off(1);
    sites.give(0, ALICE, KEY, &dial("www", "us")).unwrap();
    sites.give(0, BOB, None, &dial("www", "eu")).unwrap();
    sites.pass(5);
    let alone = sites.reply(1, ALICE, KEY, &dial("www", "us")).unwrap();
    assert!(
        alone.kind == AcceptedKind::Local && alone.message.contains("idempotency key"),
        "{alone:?}"
    );
    assert_eq!(
        sites.give(1, ALICE, KEY, &dial("www", "us")).unwrap(),
        alone.message
    );
    sites
        .give(1, ALICE, Some("k2"), &dial("shop", "us"))
        .unwrap();
    sites.reconnect();
    for site in [0, 1] {
        assert_eq!(
            (&*sites.regions(site)["www"], &*sites.regions(site)["shop"]),
            ("eu", "us")
        );
    }

    sites.give(0, BOB, None, &dial("shop", "eu")).unwrap();
    sites
        .give(0, ALICE, Some("k2"), &dial("shop", "us"))
        .unwrap();
    assert_eq!(
        sites.regions(0)["shop"],
        "eu",
        "the leader has got the key with the order"
    );
}

#[test]
fn a_key_that_cannot_be_honoured_is_refused() {
    let mut sites = Sites::single("sites: [a, b]\n", 0);
    for what in [run(), json!("adopt")] {
        assert_refused(
            &sites.reply(0, ALICE, KEY, &what),
            RefusedKind::Invalid,
            "idempotency key",
        );
    }

    let mut sites = Sites::pair(0);
    sites.give(1, ALICE, KEY, &dial("www", "us")).unwrap();
    sites.age_reports();

    // An earlier release needs the field `order`, so it refuses this even if the sender misjudges
    // the leader.
    assert!(
        sites.handed[0].starts_with(r#"{"strict":"#),
        "{:?}",
        sites.handed
    );
    let reply = sites.reply(1, ALICE, Some("k2"), &dial("www", "eu"));
    assert_refused(&reply, RefusedKind::Unavailable, "idempotency key");
    sites
        .give(1, ALICE, KEY, &dial("www", "us"))
        .expect("the site's copy has the answer");
    sites.give(1, ALICE, None, &dial("www", "eu")).unwrap();
    assert!(
        sites.handed[1].starts_with(r#"{"order":"#),
        "{:?}",
        sites.handed
    );
}
