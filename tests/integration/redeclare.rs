//! What a change of `GlobalService` objects leaves alone at sites that share a store.

use std::sync::Arc;

use crate::orders::sites::Sites;

#[test]
fn the_leader_still_knows_that_too_few_sites_see_a_region() {
    let mut sites = Sites::pair(0);
    sites.cut_off(1);
    sites.pass(5);
    let together = |sites: &Sites| {
        pointsman_report::status(&sites.processes[0].daemon, true, sites.now)
            .regions
            .remove(0)
            .together
    };
    let before = together(&sites);
    assert!(
        before
            .as_ref()
            .is_some_and(|it| it.contains("no report from b")),
        "{before:?}"
    );
    let setup = sites.setups[0].redeclared(Arc::default());
    sites.processes[0]
        .daemon
        .redeclare(Arc::clone(&setup), &setup.image);
    assert_eq!(together(&sites), before);
}
