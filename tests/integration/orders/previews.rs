//! A preview changes nothing, and shows what the order then does.

use std::collections::BTreeMap;

use pointsman_decide::{OrderGuard, OrderKind};
use pointsman_diff::{ClientAnswer, Preview};
use serde_json::{Value, json};

use super::sites::{ALICE, BOB, Sites, dial, release, request, run};

fn preview(sites: &Sites, owner: &str, what: &Value) -> Preview {
    sites.processes[0]
        .daemon
        .forecast_order(&request(owner, None, what), sites.now)
        .unwrap()
        .into()
}

fn regions(answer: &ClientAnswer) -> String {
    answer
        .variants()
        .iter()
        .flat_map(|variant| variant.regions.clone())
        .collect::<Vec<_>>()
        .join("+")
}

/// Previews an order, gives it with the flags that the preview names, and compares the two.
fn assert_foreseen(sites: &mut Sites, owner: &str, what: &Value) -> Preview {
    let mut expected: BTreeMap<String, String> = sites.regions(0);
    let preview = preview(sites, owner, what);
    assert_eq!(
        (sites.answers(), sites.regions(0)),
        (Vec::new(), expected.clone())
    );
    let output = sites.give(0, owner, None, what);
    assert_eq!(
        output.is_err(),
        preview.refusal.is_some(),
        "{what}: {output:?}, {preview:?}"
    );
    if output.is_err() && !preview.guards.is_empty() {
        assert_eq!(output.err(), preview.refusal);
        let named = OrderGuard::ALL
            .into_iter()
            .filter(|guard| preview.guards.iter().any(|it| it.flag == guard.flag()));
        let forced = named.fold(request(owner, None, what).order.what, OrderKind::overriding);
        sites.give(0, owner, None, &json!(forced)).unwrap();
    }

    for change in &preview.answers {
        let before = expected.insert(change.service.clone(), regions(&change.after));
        assert_eq!(before, Some(regions(&change.before)), "{what}");
    }

    assert_eq!(sites.regions(0), expected, "{what}: {preview:?}");
    preview
}

#[test]
fn random_orders_do_what_their_previews_say() {
    let mut changes = 0;
    let mut guarded = 0;
    let mut refused = 0;
    for seed in 0..8 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut sites = Sites::single("", 0);
        for _ in 0..60 {
            let region = ["eu", "us"][rng.usize(..2)];
            let service = ["www", "shop"][rng.usize(..2)];
            let what = match rng.usize(..10) {
                kind @ 0..3 => sites.overriding(["drain", "force", "hold"][kind], region, 1),
                3..6 => release(region),
                6 => json!({"release_dial": {"service": service}}),
                7 => dial(service, region),
                _ => {
                    sites.set_health(region, ["pass", "fail"][rng.usize(..2)]);
                    continue;
                }
            };

            let preview = assert_foreseen(&mut sites, BOB, &what);
            changes += preview.answers.len();
            guarded += preview.guards.len();
            refused += usize::from(preview.refusal.is_some());
        }
    }

    assert!(
        changes > 20 && guarded > 5 && refused > guarded,
        "{changes}, {guarded}, {refused}"
    );
}

#[test]
fn an_approval_shows_where_the_workflow_leads() {
    let mut sites = Sites::single("", 0);
    assert_eq!(
        preview(&sites, BOB, &run()).answers[0].names,
        ["shop.gtm.example.com."]
    );
    sites.give(0, BOB, None, &run()).unwrap();
    assert!(assert_foreseen(&mut sites, BOB, &run()).refusal.is_some());
    let approve = sites.answering("approve", Some(&sites.question(0)));
    assert_eq!(
        preview(&sites, ALICE, &approve).notes[0],
        "nothing changes yet: 1 more must approve"
    );
    sites.give(0, ALICE, None, &approve).unwrap();
    assert!(
        assert_foreseen(&mut sites, ALICE, &approve)
            .refusal
            .is_some()
    );
    let stale = sites.answering("approve", Some("0"));
    assert!(assert_foreseen(&mut sites, BOB, &stale).refusal.is_some());
    assert_eq!(
        assert_foreseen(&mut sites, BOB, &approve).answers[0].names,
        ["shop.gtm.example.com."]
    );
    assert!(
        sites.processes[0]
            .daemon
            .forecast_order(&request(BOB, None, &json!("adopt")), sites.now)
            .is_none()
    );
}

#[test]
fn an_approval_shows_that_its_flag_sends_no_clients_to_a_failed_region() {
    let mut sites = Sites::single("", 0);
    sites.give(0, BOB, None, &run()).unwrap();
    let approve = sites.answering("approve", None);
    sites.give(0, ALICE, None, &approve).unwrap();
    sites.set_health("us", "fail");
    let preview = assert_foreseen(&mut sites, BOB, &approve);
    assert_eq!(preview.guards[0].flag, "--even-if-unfit");
    assert!(
        preview.notes[0].starts_with("stage `dial` will not move clients"),
        "{preview:?}"
    );
}

#[test]
fn a_preview_of_many_services_is_small() {
    let sites = Sites::single("", 500);
    let preview = preview(&sites, BOB, &sites.overriding("drain", "eu", 1));
    assert_eq!(
        (
            preview.services_changed,
            preview.answers.len(),
            preview.truncated
        ),
        (501, 100, true)
    );
}
