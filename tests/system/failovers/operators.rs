//! A move by SQL is refused if a Kubernetes operator would undo it. The servers only carry the
//! operators' marks.

use crate::common::replicated::{
    Replicated, Setup, has_succeeded, insert, is_standby, names, postgres,
};

#[test]
fn a_move_that_an_operator_would_undo_is_refused_before_the_fence() {
    for (operator, setting) in [
        ("CloudNativePG", "cnpg.config_sha256 = '0'"),
        ("Crunchy", "cluster_name = 'shop-ha'"),
        ("Zalando", "bg_mon.listen_address = '127.0.0.1'"),
    ] {
        let [fra, ams] = postgres(&[setting]);
        fra.sql("CREATE ROLE _crunchyrepl; CREATE ROLE robot_zmon");
        let site = Replicated::postgres(&[&fra, &ams], Setup::default());
        assert!(names(&site.ready(1), operator));
        site.start_move();
        assert!(!has_succeeded(&site.settled()));
        assert!(insert(&fra, 1).is_ok() && is_standby(&ams));
        assert_eq!(
            fra.sql("SELECT to_regclass('pointsman.fence') IS NULL"),
            "t"
        );
    }
}

#[test]
fn a_named_key_allows_that_move() {
    let [fra, ams] = postgres(&["cnpg.config_sha256 = '0'"]);
    let site = Replicated::postgres(
        &[&fra, &ams],
        Setup {
            options: "ignore_operator: true",
            ..Setup::default()
        },
    );
    assert!(names(&site.ready(0), "CloudNativePG"));
    site.move_to_ams();
}

#[test]
fn roles_that_an_operator_has_left_behind_stop_nothing() {
    let [fra, ams] = postgres(&[]);
    fra.sql("CREATE ROLE _crunchyrepl; CREATE ROLE robot_zmon");
    Replicated::postgres(&[&fra, &ams], Setup::default()).move_to_ams();
}
