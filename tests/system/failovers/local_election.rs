//! With a Patroni cluster in each region, Patroni replaces a lost leader before a failover can
//! begin.

use std::time::Duration;

use crate::common::patroni::Region;
use crate::common::postgres::ROLES;
use crate::common::replicated::{Replicated, Setup};
use crate::common::until;
use crate::database_patroni::follows;

fn stays_in_its_region(lose_leader: fn(&mut Region)) {
    let mut fra = Region::start("fra", None);
    fra.sql(ROLES);
    fra.wait_for_standby();
    let first = fra.wait_for_leader();
    let ams = Region::start("ams", Some(&format!("\"{}\"", fra.addresses.join(","))));
    let servers = [&fra, &ams].map(|it| {
        it.addresses
            .each_ref()
            .map(|host| format!("host={host} user=pointsman"))
    });

    // The fixture's own cluster has a short `time_to_truth`, and this test is about the default.
    let cluster = format!(
        "clusters: {{db: {{postgres: {{across: {{fra: {:?}, ams: {:?}}}, password: {{file: \
         password}}, patroni: {{}}, silent_means: no_quorum, unreachable_writer: promote}}}}}}\n",
        servers[0], servers[1]
    );
    let setup = Setup {
        triggers: &["fra"],
        more: &cluster,
        ..Setup::default()
    };
    let site = Replicated::with_members("postgres", &servers.map(|it| it.join(";")), "", setup);

    lose_leader(&mut fra);
    until(
        "Patroni to elect the other server",
        Duration::from_secs(90),
        || {
            assert!(site.execution().is_null(), "{:#}", site.execution());
            fra.leader().is_some_and(|leader| leader != first)
                && fra
                    .try_sql("INSERT INTO orders (note) VALUES ('after')")
                    .is_ok()
        },
    );
    site.daemon.until_health("fra", "healthy");
    assert!(site.execution().is_null() && follows(&ams));
    assert_eq!(site.answer(), "fra");
}

#[test]
#[ignore = "long: waits for Patroni's lease"]
fn a_crashed_leader_is_left_to_patroni() {
    stays_in_its_region(Region::kill_leader);
}

#[test]
#[ignore = "long: waits for Patroni's lease"]
fn a_frozen_leader_is_left_to_patroni() {
    stays_in_its_region(|region| region.freeze_leader());
}
