//! From nothing to a failover that a resolver sees, in at most ten commands and with no file
//! edited.

use rustix::process::Signal;

use super::world::{EU, US, World};

fn assert_us_has_taken_over(world: &World) {
    world.until_resolved(US);
    world
        .standby
        .sql("INSERT INTO orders (note) VALUES ('after')");
    assert_eq!(world.standby.sql("SELECT count(*) FROM orders"), "2");
    assert!(world.commands <= 10, "{} commands", world.commands);
}

#[test]
#[ignore = "long"]
fn one_site_moves_the_writer_and_the_clients() {
    let mut world = World::new();
    let fail_over = world.install("lon1", "--name-server lon1=10.77.0.3");
    world.until_only("lon1", &["single_server", "needs_approval"]);
    world.until_resolved(EU);

    world.type_in("lon1", &fail_over);
    assert_us_has_taken_over(&world);
    assert_eq!(
        world
            .writer
            .sql("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'app'"),
        "f"
    );
}

#[test]
fn two_data_centres_and_a_witness_survive_the_loss_of_one() {
    let mut world = World::new();
    let sites = world.two_data_centres();
    world.install("fra1", &sites);
    world.until_only("nyc1", &["not_compacted", "needs_approval"]);
    world.until_only("lon1", &["not_compacted"]);
    world.until_resolved(EU);

    // The writer, the web server, a site and an etcd member disappear together.
    (1..4).for_each(|other| world.net.cut(0, other));
    world.net.signal(0, Signal::KILL);
    world.until_output("nyc1", "pointsman -c pointsman.yaml workflow show", |it| {
        it.out.contains("workflow approve")
    });
    assert_eq!(world.standby.sql("SELECT pg_is_in_recovery()"), "t");
    world.type_in(
        "nyc1",
        "pointsman -c pointsman.yaml workflow approve --reason 'eu is gone'",
    );
    assert_us_has_taken_over(&world);
}
