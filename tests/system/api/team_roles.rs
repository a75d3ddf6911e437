//! What a role with `team` may do: every order, given in every way, by the owning team, by a team
//! that shares its database, and by another team.

use pointsman_io::Clock;
use serde_json::{Value, json};

use super::site::{PATIENCE, Site};
use crate::common::replicated::postgres;
use crate::common::until;

const OWNER: &str = "payments";
/// Its service `cart` uses the database of [`OWNER`].
const SHARER: &str = "carts";
const OTHER: &str = "search";
const TEAMS: [&str; 3] = [OWNER, SHARER, OTHER];

/// Every action that a team's role can have.
const ACTIONS: &str = "read, drain, release, dial, run, drill, approve, steer, resolve, \
                       test_readiness, automation, override_guards";

const WORKFLOW: &str = "\
version: 1
parameters: {service: billing, database: orders}
stages:
  ask: {agent: approval, spec: {question: Move}}
  promote: {agent: database, spec: {cluster: '${database}', role: writer}}
  dial: {agent: dial, spec: {service: '${service}'}}
";

/// The entry has no `name`, so only this file knows it.
const SEARCH_WORKFLOW: &str = "\
version: 1
name: reindex
stages:
  dial: {agent: dial, spec: {service: index}}
";

fn service(name: &str, switched_by: &str) -> String {
    format!(
        "  {name}: {{names: {name}.gtm.example.com, policy: {{failover: [eu, us]}}, \
         switched_by: {switched_by}, answers: {{eu: 192.0.2.1, us: 192.0.2.2}}}}\n"
    )
}

fn channel(team: &str) -> String {
    format!("channels: {{{team}: {{webhook: 'http://127.0.0.1:1/'}}}}\n")
}

fn database(name: &str, [eu, us]: [&str; 2]) -> String {
    format!(
        "  {name}: {{postgres: {{password: {{file: ../password}}, across: \
         {{eu: ['{eu} user=pointsman'], us: ['{us} user=pointsman']}}}}}}\n"
    )
}

/// `orders`: the servers of that database. No service uses the database `archive`.
fn prepare(name: &str, orders: [&str; 2]) -> Site {
    let roles = TEAMS.map(|team| format!("{{allow: [{ACTIONS}], team: {team}}}"));
    let roles = Vec::from_iter(TEAMS.into_iter().zip(roles.iter().map(String::as_str)));
    let site = Site::prepare(name, &roles, "");
    site.edit(
        "workflows: [{file: move",
        "include: conf.d\nworkflows: [{file: move",
    );

    let daemon = &site.daemon;
    std::fs::create_dir(daemon.directory().join("conf.d")).unwrap();
    daemon.write("password", "points\n");
    daemon.write("team.yaml", WORKFLOW);
    daemon.write("search.yaml", SEARCH_WORKFLOW);

    let payments = [
        &channel(OWNER),
        "workflows: [{name: billing, file: ../team.yaml}]\nservices:\n",
        &service("billing", "workflow"),
        &service("prices", "health"),
        "clusters:\n",
        &database("orders", orders),
        &database(
            "archive",
            ["host=127.0.0.1 port=1", "host=127.0.0.1 port=2"],
        ),
    ];
    let carts = [
        &channel(SHARER),
        "workflows: [{name: cart, file: ../team.yaml, parameters: {service: cart}}]\nservices:\n",
        &service("cart", "workflow"),
    ];
    let search = [
        &channel(OTHER),
        "workflows: [{file: ../search.yaml}]\nservices:\n",
        &service("index", "workflow"),
    ];
    daemon.write("conf.d/payments.yaml", &payments.concat());
    daemon.write("conf.d/carts.yaml", &carts.concat());
    daemon.write("conf.d/search.yaml", &search.concat());
    site
}

fn without_databases(name: &str) -> Site {
    let mut site = prepare(name, ["host=127.0.0.1 port=3", "host=127.0.0.1 port=4"]);
    site.start();
    site
}

fn later() -> String {
    Clock.now().after(PATIENCE * 100).wall.to_string()
}

fn run(workflow: &str, parameters: &Value) -> Value {
    json!({"run": {"workflow": workflow, "activate": "us", "deactivate": "eu", "parameters": parameters}})
}

/// Gives an order as each team: as a preview and in earnest, with a token and from a browser.
#[track_caller]
fn assert_only(site: &Site, permitted: &[&str], what: &Value) {
    let body = json!({"reason": "test", "what": what}).to_string();
    for team in TEAMS {
        for route in ["POST /v1/orders/preview", "POST /v1/orders"] {
            for login in [site.bearer(team), site.session(team)] {
                let answer = site.connect().ask(route, &login, &body);
                let is_expected = if permitted.contains(&team) {
                    [200, 409].contains(&answer.status) || answer.body.contains("has no preview")
                } else {
                    answer.status == 403
                };
                assert!(is_expected, "{team}: {route}: {what}: {answer:?}");
            }
        }
    }
}

#[test]
fn an_order_is_permitted_only_to_the_team_that_owns_all_it_affects() {
    let site = without_databases("api-team-orders");
    let at = later();
    let none = json!({});
    let region = |kind| json!({"override": {"region": "eu", "kind": kind, "expires": at}});
    let drain = |target| json!({"drain_part": {"target": target, "expires": at}});
    let drill = |workflow, whole| json!({"drill": {"workflow": workflow, "activate": "us", "deactivate": "eu", "percent": 1, "whole": whole, "expires": at}});
    let confirm = |cluster| json!({"confirm_standby": {"cluster": cluster, "server": "x"}});
    let evacuate = |goal| json!({"evacuate": {"region": "eu", "goal": goal, "parallel": 1}});

    let table: Vec<(&[&str], Value)> = vec![
        (&[], evacuate(json!({"drain_for": 60}))),
        (&[OWNER], drain("prices/eu")),
        (&[OWNER], json!({"release_part": {"target": "prices/eu"}})),
        (&[], drain("shop/eu")),
        (&[], drain("192.0.2.99")),
        (&[], json!({"release_part": {"target": "shop/eu"}})),
        (&[], region("drain")),
        (&[], region("hold")),
        (&[], region("force")),
        (&[], json!({"release": {"region": "eu"}})),
        (
            &[OWNER],
            json!({"dial": {"service": "billing", "shares": {"us": 1}, "even_if_standby": true}}),
        ),
        (&[OWNER], json!({"release_dial": {"service": "billing"}})),
        (
            &[SHARER],
            json!({"dial": {"service": "cart", "shares": {"us": 1}}}),
        ),
        (
            &[],
            json!({"dial": {"service": "shop", "shares": {"us": 1}}}),
        ),
        (&[OWNER], run("billing", &none)),
        (&[SHARER], run("cart", &none)),
        (&[OTHER], run("reindex", &none)),
        (&[], run("move", &none)),
        (&[], run("billing", &json!({"service": "cart"}))),
        (&[], run("cart", &json!({"service": "billing"}))),
        (&[OWNER], run("billing", &json!({"database": "archive"}))),
        (&[], run("cart", &json!({"database": "archive"}))),
        (&[OWNER], drill("billing", false)),
        (&[OWNER], drill("billing", true)),
        (&[SHARER], drill("cart", true)),
        (&[OWNER], confirm("orders")),
        (&[], confirm("unknown")),
        (&[], json!({"automation_off": {"expires": at}})),
        (&[], json!("automation_on")),
        (&[], json!({"drain_site": {"site": "x", "expires": at}})),
        (&[], json!({"release_site": {"site": "x"}})),
        (&[], json!({"revoke": {"person": "x"}})),
        (&[], json!({"reinstate": {"person": "x"}})),
        (&[], json!("adopt")),
        (&[], json!({"adopt_copy": {"site": "x"}})),
        (&[], json!("start_empty")),
        (&[], json!({"roll_without": {"site": "x"}})),
        (&[], json!({"reset_updates": {"zone": "x"}})),
    ];
    for (permitted, what) in &table {
        assert_only(&site, permitted, what);
    }
}

#[test]
fn a_team_that_shares_a_database_acts_only_through_its_own_entry() {
    let [eu, us] = postgres(&[]);
    let mut site = prepare("api-team-shared", [&eu.place(), &us.place()]);
    site.start();
    until("the move of the database to be possible", PATIENCE, || {
        let line = "database move orders --from eu --reason test --dry-run";
        let preview = site.daemon.cli(&Vec::from_iter(line.split(' ')));
        preview.succeeded() && site.daemon.get("/v1/status")["disarmed"].is_null()
    });

    // This move would run the entries of both teams.
    let move_database =
        json!({"evacuate": {"region": "eu", "goal": {"database": "orders"}, "parallel": 1}});
    assert_only(&site, &[], &move_database);

    for (team, workflow) in [(SHARER, "cart"), (OWNER, "billing")] {
        until("the start of the team's own entry", PATIENCE, || {
            site.order(team, &run(workflow, &json!({}))).status == 200
        });
        let mut executions = site.daemon.executions().into_iter();
        let execution = executions.find(|it| it.workflow == workflow).unwrap().id;

        let whole = json!({"execution": execution});
        for word in ["pause", "resume", "retry", "cancel"] {
            assert_only(
                &site,
                &[team],
                &json!({"steer": {"of": whole, "word": word}}),
            );
        }
        let stage = json!({"stage": {"execution": execution, "stage": "ask"}});
        for word in ["approve", "decline", "skip", "applied", "not_applied"] {
            assert_only(
                &site,
                &[team],
                &json!({"steer": {"of": stage, "word": word}}),
            );
        }
    }
}

#[test]
fn commands_have_the_same_limits() {
    let site = without_databases("api-team-commands");
    let drain = "region drain eu --expires 1h --reason test";

    let table: [(&[&str], &str); 8] = [
        (&[OWNER], &format!("{drain} --service prices")),
        (&[OWNER], "region release eu --service prices --reason test"),
        (&[], drain),
        (&[], "automation off --expires 1h --reason test"),
        (
            &[OTHER],
            "workflow run reindex --from eu --to us --reason test",
        ),
        (&[OWNER], "workflow ready billing"),
        (&[OWNER], "channel test payments"),
        (&[SHARER], "channel test carts"),
    ];
    for (permitted, line) in table {
        for team in TEAMS {
            let output = site.remote(&site.api, team, &Vec::from_iter(line.split(' ')));
            let is_denied = output.to_string().contains("has no role that allows");
            assert_eq!(
                is_denied,
                !permitted.contains(&team),
                "{team}: {line}: {output}"
            );
        }
    }

    let tested = site.remote(&site.api, OWNER, &["channel", "test"]);
    assert!(
        tested.out.contains(OWNER) && !tested.out.contains(OTHER),
        "{tested}"
    );
}

#[test]
fn a_drain_of_its_service_moves_only_that_service_and_only_release_ends_it_early() {
    let site = without_databases("api-team-drain");
    let drain = |expires: &str| json!({"drain_part": {"target": "prices/eu", "expires": expires}});
    until("the drain", PATIENCE, || {
        site.order(OWNER, &drain(&later())).status == 200
    });
    assert_eq!(
        site.daemon.addresses("prices.gtm.example.com"),
        ["192.0.2.2"]
    );
    assert_eq!(site.daemon.addresses("blog.gtm.example.com"), ["192.0.2.1"]);

    site.edit(
        &format!("{ACTIONS}], team: {OWNER}"),
        &format!("drain], team: {OWNER}"),
    );
    site.reload();
    let sooner = Clock.now().after(PATIENCE).wall.to_string();
    let shortened = site.order(OWNER, &drain(&sooner));
    assert!(
        shortened.status == 403 && shortened.body.contains("needs `release`"),
        "{shortened:?}"
    );
}

#[test]
fn a_role_follows_the_file_of_its_team() {
    let site = without_databases("api-team-reload");
    let release = json!({"release_dial": {"service": "prices"}});
    assert_only(&site, &[OWNER], &release);

    let prices = service("prices", "health");
    let payments = site.daemon.read("conf.d/payments.yaml");
    let search = site.daemon.read("conf.d/search.yaml");
    site.daemon
        .write("conf.d/payments.yaml", &payments.replace(&prices, ""));
    site.daemon.write("conf.d/search.yaml", &(search + &prices));
    site.reload();
    assert_only(&site, &[OTHER], &release);
}

#[test]
fn a_wrong_team_never_lifts_the_limits_of_a_role() {
    let mut site = prepare(
        "api-team-wrong",
        ["host=127.0.0.1 port=3", "host=127.0.0.1 port=4"],
    );
    let valid = site.config();
    for (written, error) in [
        ("team: ", "expected"),
        ("team: search, services: [shop]", "lists none"),
    ] {
        site.daemon
            .write("pointsman.yaml", &valid.replace("team: search", written));
        let checked = site.daemon.cli(&["check"]);
        assert!(
            !checked.succeeded() && checked.to_string().contains(error),
            "{written}: {checked}"
        );
    }

    site.daemon.write(
        "pointsman.yaml",
        &valid.replace("team: search", "team: serch"),
    );
    let checked = site.daemon.cli(&["check"]);
    assert!(
        checked.to_string().contains("this role covers nothing"),
        "{checked}"
    );
    site.start();
    assert_only(&site, &[], &run("reindex", &json!({})));
}
