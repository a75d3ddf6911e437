//! An etcd that fills up is an incident before it stops the failovers.

use pointsman_incident::ObstacleKind;
use pointsman_testbed::installation::Layout::TwoDataCentres;
use pointsman_testbed::installation::{Conditions, Installation, NYC};

const MIB: i64 = 1 << 20;

fn is_shown(it: &Installation) -> bool {
    let incidents = it.daemon().incidents(it.clock_of(NYC));
    let mut obstacles = incidents.iter().flat_map(|it| &it.obstacles);
    obstacles.any(|it| *it == ObstacleKind::StoreSpace)
}

#[test]
fn three_quarters_of_the_quota_are_paged_once_and_resolved() {
    let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);
    it.store().store.report_size(1500 * MIB);
    it.pass(30);
    assert!(!is_shown(&it) && it.pages.is_empty(), "{:#?}", it.pages);

    for size in [1600, 1700] {
        it.store().store.report_size(size * MIB);
        it.pass(30);
    }
    assert!(is_shown(&it) && it.pages.len() == 1, "{:#?}", it.pages);
    assert!(it.was_paged("etcd uses 1600 MiB, and refuses writes at 2048 MiB"));

    it.store().store.report_size(10 * MIB);
    it.within(30, |it| it.was_paged("etcd has enough space again"));
    assert!(!is_shown(&it));
}

#[test]
fn an_etcd_that_has_outgrown_the_default_quota_is_known_to_have_another() {
    let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);
    it.store().store.report_size(3000 * MIB);
    it.pass(30);
    assert!(!is_shown(&it) && it.pages.is_empty(), "{:#?}", it.pages);
}
