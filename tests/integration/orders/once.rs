//! An order takes effect once, and keeps its time, whenever its leader ends.

use pointsman_decide::{AcceptedKind, RefusedKind};
use serde_json::json;

use super::sites::{ALICE, BOB, Sites, dial, release, request, run};

#[test]
fn an_unanswered_order_never_replaces_a_later_one() {
    for turns in 0..8 {
        // Either the leader ends, or the order's site loses its link.
        for (lost, remaining) in [(0, 1), (1, 0)] {
            let mut sites = Sites::pair(0);
            sites.submit(1, request(ALICE, None, &dial("www", "us")));
            sites.take_turns(turns);
            sites.skip(2);
            if lost == 0 {
                sites.cut_off(0);
                sites.lead(1, 2);
            }

            sites.submit(remaining, request(BOB, None, &dial("www", "eu")));
            sites.skip(3);
            sites.cut_off(lost);
            sites.pass(20);
            sites.reconnect();
            let replies = sites.replies();
            let case = format!("{turns} turns, site {lost} lost: {replies:?}");
            assert!(replies.iter().all(Result::is_ok), "{case}");
            assert_eq!(
                [&sites.regions(0)["www"], &sites.regions(1)["www"]],
                ["eu", "eu"],
                "{case}"
            );
        }
    }
}

#[test]
fn the_start_of_a_workflow_is_reported_although_its_leader_has_not_answered() {
    let mut sites = Sites::pair(0);
    sites.submit(1, request(ALICE, None, &run()));
    sites.take_turns(3);
    sites.cut_off(0);
    sites.lead(1, 2);
    let started = sites.processes[1]
        .daemon
        .executions(sites.now, 10)
        .into_iter()
        .map(|it| Ok(it.id.0))
        .collect::<Vec<_>>();
    assert_eq!(sites.answers(), started);
}

#[test]
fn an_order_that_is_overtaken_on_its_way_is_refused() {
    let mut sites = Sites::pair(0);
    sites.submit(1, request(ALICE, None, &dial("www", "us")));
    sites.skip(3);
    sites.submit(0, request(BOB, None, &dial("www", "eu")));
    assert_eq!(
        sites.replies().remove(0).unwrap_err().kind,
        RefusedKind::Superseded
    );
    assert_eq!(sites.regions(1)["www"], "eu");
}

#[test]
fn replies_have_the_same_kinds_at_every_site() {
    for site in [0, 1] {
        let mut sites = Sites::pair(0);
        sites.set_health("us", "fail: refused");
        let too_long = sites.overriding("hold", "eu", 100);
        let kind = |sites: &mut Sites, key, what| {
            sites.submit(site, request(ALICE, key, &what));
            sites
                .replies()
                .remove(0)
                .map(|accepted| accepted.kind)
                .map_err(|refused| refused.kind)
        };

        for (key, what, expected) in [
            (Some("k"), dial("www", "eu"), Ok(AcceptedKind::Stored)),
            (Some("k"), dial("shop", "eu"), Err(RefusedKind::KeyReused)),
            (None, dial("shop", "us"), Err(RefusedKind::Guard)),
            (None, dial("nothing", "eu"), Err(RefusedKind::NotFound)),
            (None, release("nowhere"), Err(RefusedKind::NotFound)),
            (None, too_long, Err(RefusedKind::Invalid)),
            (None, json!("automation_on"), Err(RefusedKind::Conflict)),
        ] {
            assert_eq!(kind(&mut sites, key, what), expected, "site {site}");
        }

        sites.cut_off(site);
        assert_eq!(
            kind(&mut sites, None, dial("www", "eu")),
            Ok(AcceptedKind::Local)
        );
        assert_eq!(kind(&mut sites, None, run()), Err(RefusedKind::Unavailable));
    }
}

#[test]
fn a_site_of_an_earlier_release_gets_its_answer_as_text() {
    let mut sites = Sites::pair(0);
    let handed = json!({"order": request(ALICE, None, &dial("www", "us"))});
    sites.change(&vec![("orders/b/1-1".to_owned(), Some(handed.to_string()))]);
    sites.pass(1);
    let (_, answer) = sites
        .shared_writes
        .iter()
        .flatten()
        .find(|(key, _)| key == "answers/b/1-1")
        .unwrap();
    serde_json::from_str::<Result<String, String>>(answer.as_ref().unwrap())
        .unwrap()
        .unwrap();
}
