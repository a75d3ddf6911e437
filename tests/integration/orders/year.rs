//! A year of use must leave no more state than half a year.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use super::sites::{ALICE, Sites, dial, release};

const DAY: u64 = 24 * 3600;

/// Every four days there is a new service, which gets orders and loses a region.
fn use_a_service(sites: &mut Sites, round: usize) {
    (0..2).for_each(|site| sites.replace_services(site, &[round]));
    let service = format!("s{round}");
    let expires = sites.now.after(Duration::from_secs(DAY * 2)).wall;
    let orders = [
        release("eu"),
        json!({"drain_part": {"target": format!("{service}/us"), "expires": expires, "even_if_empty": true}}),
        json!({"dial": {"service": service, "shares": {"eu": 1}, "expires": expires}}),
        json!({"release_dial": {"service": service}}),
    ];
    for (nth, order) in orders.iter().take(3 + round % 2).enumerate() {
        sites
            .give(round % 2, ALICE, Some(&format!("{round}-{nth}")), order)
            .unwrap();
    }

    if round.is_multiple_of(6) {
        sites.set_health("eu", "fail");
        sites.set_health("eu", "pass");
        sites.lead(round / 6 % 2, round as u64);
    }

    sites.skip(4 * DAY);
    sites.pass(1);
}

/// The number of stored keys of each kind, and the size of each daemon's state in memory.
fn sizes(sites: &Sites) -> BTreeMap<String, usize> {
    let local: BTreeMap<_, _> = sites
        .writes
        .iter()
        .flat_map(|write| &write.state)
        .map(|(key, value)| (key, value))
        .collect();
    let mut sizes = BTreeMap::new();
    for key in local
        .into_iter()
        .filter(|(_, value)| value.is_some())
        .map(|(key, _)| key)
        .chain(sites.store.keys())
    {
        let kind = key
            .split('/')
            .take_while(|part| !part.contains(|char: char| char.is_ascii_digit()));
        *sizes.entry(Vec::from_iter(kind).join("/")).or_default() += 1;
    }

    sizes.extend(
        sites
            .processes
            .iter()
            .map(|process| &process.daemon)
            .enumerate()
            .map(|(site, it)| (format!("memory {site}"), format!("{it:?}").len())),
    );
    sizes
}

#[test]
fn nothing_only_grows_and_a_dial_in_force_is_never_forgotten() {
    let mut sites = Sites::pair(1);
    sites.give(0, ALICE, None, &dial("s0", "us")).unwrap();
    let [half, whole] = [1..49, 49..97].map(|rounds| {
        rounds.for_each(|round| use_a_service(&mut sites, round));
        sizes(&sites)
    });
    let grown = whole
        .iter()
        .filter(|(kind, size)| **size > half.get(*kind).unwrap_or(&0) * 103 / 100 + 1);
    assert_eq!(Vec::from_iter(grown), [], "{half:#?}");
    (0..2).for_each(|site| sites.replace_services(site, &[0]));
    assert_eq!(
        [0, 1].map(|site| sites.regions(site)["s0"].clone()),
        ["us", "us"]
    );
}

#[test]
fn an_ended_dial_is_kept_while_a_site_is_away() {
    let mut sites = Sites::pair(1);
    sites.give(0, ALICE, None, &dial("s0", "us")).unwrap();
    sites
        .give(0, ALICE, None, &json!({"release_dial": {"service": "s0"}}))
        .unwrap();
    (0..2).for_each(|site| sites.replace_services(site, &[]));
    for is_away in [true, false] {
        if is_away {
            sites.cut_off(1);
        } else {
            sites.reconnect();
        }

        for _ in 0..3 {
            sites.skip(20 * DAY);
            sites.pass(1);
        }

        assert_eq!(sites.store.contains_key("state/dial/s0"), is_away);
    }
}
