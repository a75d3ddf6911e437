//! Revoking credentials and persons.

use std::net::TcpStream;

use pointsman_workflow::State;
use serde_json::{Value, json};

use super::site::{PATIENCE, SHOP, Site, issue};
use crate::common::etcd::Etcd;
use crate::common::until;
use crate::sites::link::{Link, LinkState};

const ROLES: [(&str, &str); 3] = [
    ("alice", "{allow: [read, approve]}"),
    ("bob", "{allow: [dial]}"),
    ("chief", "{allow: [read, revoke]}"),
];

#[test]
fn a_revocation_needs_no_valid_files_and_survives_restarts_and_renaming() {
    let mut site = Site::start("revoke", &ROLES, "");
    let [token, session, idle] = [
        site.bearer("alice"),
        site.session("alice"),
        site.session("alice"),
    ];
    site.daemon
        .edit("    alice: {person: alice", "    renamed: {person: alicia");
    site.daemon.edit("move.yaml", "missing.yaml");
    let refused = site.daemon.cli(&["reload"]).to_string();
    assert!(
        refused.contains("alice") && refused.contains("api revoke"),
        "{refused}"
    );
    let mut open = site.connect();
    assert_eq!(open.ask("GET /v1/status", &token, "").status, 200);
    assert_eq!(
        site.order("chief", &json!({"revoke": {"credential": "alice"}}))
            .status,
        200
    );
    assert_eq!(open.ask("GET /v1/status", &token, "").status, 401);
    assert_eq!(site.access(&session), 401);
    assert_eq!(site.daemon.event("api.denied")["person"], "alice");

    site.daemon
        .order(&["api", "reinstate", "--credential", "alice"]);
    assert_eq!([site.access(&token), site.access(&idle)], [200, 401]);

    let valid = site.config().replace("missing.yaml", "move.yaml");
    site.daemon.write("pointsman.yaml", "{");
    site.daemon.order(&["api", "revoke", "--person", "Alice"]);
    site.daemon.kill();
    site.daemon.write("pointsman.yaml", &valid);
    site.add_credential("card: {person: alice, certificate_name: alice.test, roles: [alice]}");
    site.daemon.start();
    let card = issue(&site.ca, &["alice.test"], 2090);
    for upgrades in [true, false] {
        assert_eq!(
            [site.access(&token), site.access(&site.bearer("chief"))],
            [401, 200]
        );
        assert_eq!(
            site.connect_to(&site.api, Some(&card))
                .ask("GET /v1/status", "", "")
                .status,
            401
        );
        if upgrades {
            site.daemon.run(&["upgrade"]);
        }
    }

    site.daemon
        .order(&["dial", "shop", "us=1", "--owner", "alice"]);
    assert_eq!(
        site.daemon.cli_json::<Value>(&["api", "revoked"])[0]["target"],
        json!({"person": "Alice"})
    );

    // The upgraded daemon must end with the test.
    let address = site.api.clone();
    drop(site);
    until("the API's port to close", PATIENCE, || {
        TcpStream::connect(&address).is_err()
    });
}

#[test]
fn the_reply_names_an_open_approval_of_the_revoked_person() {
    let site = Site::start("revoke-approver", &ROLES, "");
    site.daemon
        .order(&["workflow", "run", "move", "--from", "eu", "--to", "us"]);
    let mut execution = site.daemon.until_execution(State::Paused);
    let id = execution.id.0;
    let question = execution.decisions.remove(0).question.unwrap().0;
    assert!(
        site.remote(
            &site.api,
            "alice",
            &[
                "workflow",
                "approve",
                "--question",
                &question,
                "--reason",
                "test"
            ]
        )
        .succeeded()
    );
    assert!(
        !site
            .daemon
            .order(&["api", "revoke", "--person", "chief"])
            .out
            .contains(&id)
    );
    assert!(
        site.daemon
            .order(&["api", "revoke", "--person", "alice"])
            .out
            .contains(&id)
    );
}

#[test]
fn a_restore_names_the_revocations_that_it_loses() {
    let mut site = Site::start("revoke-restore", &ROLES, "");
    site.daemon.order(&["api", "revoke", "--person", "chief"]);
    site.daemon.run(&["backup", &site.path("backup")]);
    site.daemon.order(&["api", "revoke", "--person", "alice"]);
    site.daemon.stop();
    let output = site.daemon.run(&["restore", &site.path("backup")]).out;
    assert!(
        output.contains("api revoke --person alice") && !output.contains("chief"),
        "{output}"
    );
    site.daemon.start();
    assert_eq!(site.access(&site.bearer("chief")), 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_reaches_every_site_through_partitions_and_a_restored_store() {
    let mut etcd = Etcd::start(1);
    let links = [(); 2].map(|()| Link::to(&etcd.url(0)));
    let mut sites = [0, 1].map(|n| {
        let mut site = Site::prepare(&format!("revoke-{n}"), &ROLES, "");
        let store =
            json!({"embedded": {"path": "state"}, "etcd": {"endpoints": [links[n].url()], "lease": "3s"}});
        let mut config: Value = serde_yaml::from_str(&site.config()).unwrap();
        config["site"] = json!({"name": format!("s{n}")});
        config["sites"] = json!(["s0", "s1"]);
        config["store"] = store;
        site.daemon.write("pointsman.yaml", &config.to_string());
        site.daemon.start();
        site
    });
    let is_admitted = |site: &Site| site.access(&site.bearer("alice")) == 200;
    let order = |site: &Site, verb: &str| {
        site.order("chief", &json!({verb: {"person": "alice"}}))
            .json()
    };
    let until_both = |admits: bool| {
        until("both sites to agree", PATIENCE, || {
            sites.iter().all(|it| is_admitted(it) == admits)
        });
    };
    until("a leader", PATIENCE, || {
        sites.iter().all(|site| {
            let views = site.daemon.status().sites;
            views.iter().all(|it| it.connected) && views.iter().any(|it| it.leads)
        })
    });
    let snapshot = etcd.snapshot();
    for site in &sites {
        // On a busy machine the other site may be late, but the reply must say so.
        let reply = order(site, "revoke");
        assert!(
            reply["kind"] == "local" || !sites.iter().any(is_admitted),
            "{reply}"
        );
        until_both(false);
        order(site, "reinstate");
        until_both(true);
    }

    links[1].set(LinkState::Cut);
    until("s0 to lead alone", PATIENCE, || {
        sites[0]
            .daemon
            .status()
            .sites
            .iter()
            .any(|it| it.name == "s0" && it.leads)
            && sites[1]
                .daemon
                .request("GET", "/v1/alone", "")
                .is_some_and(|(status, _)| status == 200)
    });
    let dial = json!({"dial": {"service": "shop", "shares": {"us": 1}}});
    sites[0].daemon.order(&["api", "revoke", "--person", "bob"]);
    assert_eq!(sites[1].order("bob", &dial).json()["kind"], "local");
    let reply = order(&sites[1], "revoke");
    assert!(
        reply["kind"] == "local"
            && reply["said"]
                .as_str()
                .unwrap()
                .contains("not applied at s0"),
        "{reply}"
    );
    order(&sites[0], "revoke");
    order(&sites[0], "reinstate");
    assert_eq!(sites.each_ref().map(is_admitted), [true, false]);
    links[1].set(LinkState::Open);

    // The reinstatement is later, but its operator did not know the isolated site's revocation.
    until_both(false);
    until(
        "the dial of the revoked person to be dropped",
        PATIENCE,
        || {
            sites
                .iter()
                .all(|site| site.daemon.addresses(SHOP) == ["192.0.2.1"])
        },
    );

    let stored = |etcd: &Etcd| {
        etcd.ctl(0, &["get", "", "--prefix", "--keys-only"])
            .1
            .matches("state/access/")
            .count()
    };
    until("the store to have all records", PATIENCE, || {
        stored(&etcd) == 8
    });
    etcd.replace_data(Some(&snapshot));
    until("the records to return", PATIENCE * 2, || {
        assert!(!sites.iter().any(is_admitted));
        stored(&etcd) == 8
    });

    sites.iter_mut().for_each(|site| site.daemon.stop());
    std::fs::remove_dir_all(sites[0].path("state")).unwrap();
    sites[0].daemon.start();
    until("an emptied site to read the store", PATIENCE, || {
        !is_admitted(&sites[0])
    });
}
