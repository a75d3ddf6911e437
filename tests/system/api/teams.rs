//! Teams that share one workflow file cannot reach each other's services and databases through its
//! parameters.

use serde_json::{Value, json};

use super::site::{PATIENCE, Site};
use crate::common::replicated::postgres;
use crate::common::until;

const WORKFLOW: &str = "\
version: 1
parameters: {service: shop, database: orders, question: Move}
stages:
  ask: {agent: approval, spec: {question: '${question}'}}
  promote: {agent: database, spec: {cluster: '${database}', role: writer}}
  dial: {agent: dial, spec: {service: '${service}'}}
";

/// `shop` uses `orders`, `blog` uses `ledger`, and no service uses `archive`. The entry `any` sets
/// no parameters.
const ENTRIES: &str = "\
clusters:
  orders: {postgres: {password: {file: password}, across: {eu: ['host=127.0.0.1 port=1 user=p'], us: ['host=127.0.0.1 port=2 user=p']}}}
  ledger: {postgres: {password: {file: password}, across: {eu: ['host=127.0.0.1 port=3 user=p'], us: ['host=127.0.0.1 port=4 user=p']}}}
  archive: {postgres: {password: {file: password}, across: {eu: ['host=127.0.0.1 port=5 user=p'], us: ['host=127.0.0.1 port=6 user=p']}}}
workflows:
  - {name: shop, file: team.yaml, parameters: {service: shop, database: orders, question: Go}, webhook: {token: {file: hook}}}
  - {name: blog, file: team.yaml, parameters: {service: blog, database: ledger}}
  - {name: any, file: team.yaml, webhook: {token: {file: hook}}}
";

const ROLES: [(&str, &str); 5] = [
    (
        "team",
        "{allow: [read, run, steer], services: [shop], workflows: [shop, any]}",
    ),
    (
        "entry",
        "{allow: [read, run, steer], workflows: [shop, any]}",
    ),
    (
        "both-teams",
        "{allow: [read, run, steer], services: [shop, blog], workflows: [shop, any]}",
    ),
    (
        "other-team",
        "{allow: [read, run, steer], services: [blog], workflows: [blog, any]}",
    ),
    ("all", "{allow: [read, run, steer, override_guards]}"),
];

fn prepare(name: &str) -> Site {
    let site = Site::prepare(name, &ROLES, "");
    site.daemon.write("team.yaml", WORKFLOW);
    site.daemon.write("password", "points\n");
    site.daemon.write("hook", "hunter2");
    site.edit(
        "workflows: [{file: move.yaml}, {file: other.yaml}]\n",
        ENTRIES,
    );
    site.edit(
        "policy: {failover: [eu, us]},",
        "policy: {failover: [eu, us]}, switched_by: workflow,",
    );
    site.edit(
        "    policy: {failover: [eu, us, ap]}",
        "    switched_by: workflow\n    policy: {failover: [eu, us]}",
    );
    site.edit(", ap: 192.0.2.3", "");
    site
}

fn run(workflow: &str, parameters: &Value) -> Value {
    json!({"run": {"workflow": workflow, "activate": "us", "deactivate": "eu", "parameters": parameters}})
}

#[test]
fn a_role_must_cover_what_the_callers_parameters_add() {
    let mut site = prepare("api-teams-roles");
    site.start();
    let own = ["team", "entry", "both-teams", "all"];

    for (workflow, parameters, permitted) in [
        ("shop", json!({}), &own[..]),
        (
            "shop",
            json!({"database": "orders", "question": "Now"}),
            &own,
        ),
        (
            "shop",
            json!({"database": "ledger"}),
            &["both-teams", "all"],
        ),
        ("shop", json!({"service": "blog"}), &["both-teams", "all"]),
        ("shop", json!({"database": "archive"}), &["all"]),
        (
            "any",
            json!({"service": "blog", "database": "ledger"}),
            &["entry", "both-teams", "other-team", "all"],
        ),
        ("any", json!({"database": "archive"}), &["all"]),
    ] {
        let what = run(workflow, &parameters);
        let body = json!({"reason": "test", "what": what}).to_string();
        for (role, _) in ROLES {
            let is_permitted = permitted.contains(&role);
            let preview = site
                .connect()
                .ask("POST /v1/orders/preview", &site.bearer(role), &body);
            assert_eq!(
                preview.status != 403,
                is_permitted,
                "{role}: {what}: {preview:?}"
            );
            if !is_permitted {
                assert_eq!(site.order(role, &what).status, 403, "{role}: {what}");
            }
        }
    }

    assert!(site.daemon.executions().is_empty());
}

#[test]
fn a_team_cannot_steer_a_move_of_another_teams_database() {
    // No execution starts until the site has read the databases.
    let mut site = prepare("api-teams-steer");
    let pairs = [postgres::<2>(&[]), postgres(&[])];
    for (server, port) in pairs.iter().flatten().zip(1..) {
        site.edit(
            &format!("host=127.0.0.1 port={port} user=p'"),
            &format!("{} user=pointsman'", server.place()),
        );
    }

    site.start();
    until("role changes to be armed", PATIENCE, || {
        site.daemon.get("/v1/status")["disarmed"].is_null()
    });

    let mut what = run("shop", &json!({"database": "ledger"}));
    what["run"]["even_if_unfit"] = json!(true);
    what["run"]["even_if_standby"] = json!(true);
    let started = site.order("all", &what);
    assert!(started.status < 300, "{started:?}");

    let execution = site.daemon.executions().remove(0).id;
    let cancel = json!({"steer": {"of": {"execution": execution}, "word": "cancel"}});
    assert_eq!(site.order("team", &cancel).status, 403);
    assert!(site.order("both-teams", &cancel).status < 300);
}

#[test]
fn a_token_cannot_replace_what_its_entry_sets() {
    let mut site = prepare("api-teams-token");
    site.start();

    for (workflow, parameters, refusal) in [
        (
            "shop",
            json!({"database": "ledger"}),
            Some("leave out `database`"),
        ),
        (
            "shop",
            json!({"service": "blog"}),
            Some("leave out `service`"),
        ),
        (
            "any",
            json!({"database": "archive"}),
            Some("no service uses that database"),
        ),
        (
            "shop",
            json!({"database": "orders", "question": "Now"}),
            None,
        ),
        (
            "any",
            json!({"service": "blog", "database": "ledger"}),
            None,
        ),
    ] {
        let body = json!({"from": "eu", "to": "us", "reason": "test", "parameters": parameters})
            .to_string();
        let route = format!("POST /v1/workflows/{workflow}/run");
        let answer = site
            .connect()
            .ask(&route, "authorization: Bearer hunter2\r\n", &body);

        assert_eq!(
            answer.status == 403,
            refusal.is_some(),
            "{workflow}: {parameters}: {answer:?}"
        );
        assert!(
            answer.status != 401 && answer.body.contains(refusal.unwrap_or_default()),
            "{answer:?}"
        );
    }
}
