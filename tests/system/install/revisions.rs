//! An outdated copy of the operator's directory does not undo a colleague's work.

use super::{OPERATOR, assert_refused, install, install_edited, with_postgres};

const ADD_BLOG: &str = "sed -i '/^services:/a\\  blog: {names: [blog.gtm.example.com], \
    policy: {failover: [eu, us]}, answers: {eu: 192.0.2.1, us: 192.0.2.2}}' pointsman.yaml";

#[test]
fn a_copy_that_has_never_had_a_service_removes_it_only_with_the_flag() {
    let machine = with_postgres();
    let has_blog = || {
        machine
            .run("grep blog /etc/pointsman/pointsman.yaml")
            .succeeded()
    };
    install_edited(
        &machine,
        &format!(
            "mkdir ../outdated; cp pointsman.yaml pointsman-revisions.txt ../outdated; {ADD_BLOG}"
        ),
    );

    machine.succeed(&format!(
        "cd {OPERATOR}; cp ../outdated/* .; pointsman bundle"
    ));
    assert_refused(&machine, "would remove the service blog");

    let allowed = machine.succeed(&format!(
        "pointsman install --dry-run --allow-removals {OPERATOR}/hosts/fra1.tar"
    ));
    assert!(allowed.contains("removes the service blog"), "{allowed}");

    // A copy that removes nothing needs no flag.
    machine.succeed(&format!("cd {OPERATOR}; {ADD_BLOG}; pointsman bundle"));
    install(&machine);
    assert!(has_blog());
}
