//! The guard decides whether a primary may run, so the code behind it must stay small enough to
//! audit.

use std::collections::BTreeSet;

use super::dependencies;

#[test]
fn the_rules_of_the_guard_depend_on_three_of_our_crates() {
    let packages = dependencies("guard");
    let own = packages
        .iter()
        .filter_map(|it| it.strip_prefix("pointsman-"));

    assert_eq!(
        BTreeSet::from_iter(own),
        BTreeSet::from(["base", "etcd-protocol", "stored-state"])
    );
}
