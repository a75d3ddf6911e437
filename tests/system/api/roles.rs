//! What each role may do.

use std::collections::BTreeSet;

use pointsman_decide::OrderKind;
use pointsman_io::Clock;
use serde_json::{Value, json};

use super::site::{PATIENCE, Site};
use crate::common::{http, until};

/// The permission of each route that needs more or less than `read`. A new route with another
/// permission fails the test until it is listed here.
const PERMISSIONS: &[(&str, &str)] = &[
    ("GET /", "none"),
    ("GET /healthz", "none"),
    ("GET /readyz", "none"),
    ("GET /v1/anycast", "none"),
    ("GET /v1/alone", "none"),
    ("POST /v1/push/{name}", "own_token"),
    ("POST /v1/load/{region}", "own_token"),
    ("POST /v1/alertmanager/{name}", "own_token"),
    ("POST /v1/workflows/{name}/run", "own_token"),
    ("GET /v1/whoami", "login"),
    ("GET /v1/revocations", "revoke"),
    ("GET /v1/sign-in", "none"),
    ("POST /v1/sign-in", "read"),
    ("POST /v1/sign-in/start", "none"),
    ("POST /v1/sign-in/finish", "none"),
    ("POST /v1/sign-out", "none"),
    ("POST /v1/orders", "by_order"),
    ("POST /v1/orders/preview", "by_order"),
    ("GET /v1/orders/features", "login"),
    ("GET /v1/present", "read_config"),
    ("POST /v1/channels/test", "automation"),
    ("POST /v1/readiness", "test_readiness"),
    ("GET /v1/zone", "export_zones"),
    ("GET /v1/updates", "export_zones"),
    ("GET /v1/configuration", "read_config"),
    ("POST /v1/reload", "reload"),
    ("POST /v1/reload/preview", "reload"),
    ("POST /v1/reload/trial", "reload"),
    ("POST /v1/reload/confirm", "reload"),
    ("POST /v1/reload/rollback", "reload"),
    ("GET /v1/upgrade", "upgrade"),
    ("POST /v1/upgrade", "upgrade"),
];

fn expected_permission(route: &str) -> &'static str {
    match PERMISSIONS.iter().find(|(known, _)| *known == route) {
        Some((_, permission)) => permission,
        None if !route.contains("/v1/")
            && [".css", ".js"].iter().any(|end| route.ends_with(end)) =>
        {
            "none"
        }
        None if route.starts_with("GET ") => "read",
        None => panic!("{route} has no expected permission"),
    }
}

fn actions() -> Vec<String> {
    let names = &pointsman_admin::openapi()["components"]["schemas"]["Role"]["properties"]["allow"]
        ["items"]["enum"];
    serde_json::from_value(names.clone()).unwrap()
}

/// A site with a role `only-X` and a role `not-X` for each action. Also returns the actions of each
/// role.
fn site_with_all_roles(name: &str) -> (Site, Vec<(String, Vec<String>)>) {
    let all = actions();
    let mut roles = vec![
        ("nothing".to_owned(), Vec::new()),
        ("all".to_owned(), all.clone()),
    ];
    for action in &all {
        roles.push((format!("only-{action}"), vec![action.clone()]));
        roles.push((
            format!("not-{action}"),
            all.iter()
                .filter(|other| *other != action)
                .cloned()
                .collect(),
        ));
    }

    let texts: Vec<_> = roles
        .iter()
        .map(|(_, allow)| format!("{{allow: [{}]}}", allow.join(", ")))
        .collect();
    let entries: Vec<_> = roles
        .iter()
        .zip(&texts)
        .map(|((name, _), text)| (name.as_str(), text.as_str()))
        .collect();
    (Site::start(name, &entries, ""), roles)
}

fn soon() -> String {
    Clock.now().after(PATIENCE * 100).wall.to_string()
}

#[test]
fn every_route_is_tried_with_every_role() {
    let (site, roles) = site_with_all_roles("api-routes");
    let document = pointsman_admin::openapi();
    let mut client = site.connect();
    let mut seen = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let method = method.to_uppercase();
            let route = format!("{method} {path}");
            let permission = expected_permission(&route);
            assert_eq!(operation["x-permission"], permission, "{route}");

            // The query is invalid for reloads and upgrades, so a permitted request changes
            // nothing.
            let target = format!(
                "{}?wait=x&seconds=x&workflow=x",
                path.replace(['{', '}'], "")
            );
            let request = format!("{method} {target}");
            let body = match permission {
                "by_order" => r#"{"reason": "test", "what": "automation_on"}"#,
                _ => "",
            };
            let anonymous = site.connect().ask(&request, "", "").status;
            assert_eq!(
                anonymous == 401,
                permission != "none",
                "{route} without a credential: {anonymous}"
            );
            for (role, allowed) in &roles {
                let allows = |action: &str| allowed.iter().any(|it| it == action);
                let denial = match permission {
                    "none" | "login" => None,
                    "own_token" => Some(401),
                    "by_order" => (!allows("automation")).then_some(403),
                    action => (!allows(action)).then_some(403),
                };
                let answer = client.ask(&request, &site.bearer(role), body);
                let status = Some(answer.status).filter(|status| [401, 403, 429].contains(status));
                assert_eq!(status, denial, "{route} as {role}: {answer:?}");
                assert!(
                    answer.status < 400 || answer.head.contains("application/problem+json"),
                    "{route}: {answer:?}"
                );
                assert!(
                    answer.head.contains("x-frame-options: DENY"),
                    "{route}: {answer:?}"
                );
            }

            // The HTTP port has only the routes that change nothing without a token of their own.
            let open =
                http::request(&site.http, &method, &target, &site.bearer("all"), "").unwrap();
            let is_missing = [404, 405].contains(&open.0) && open.1.contains("unknown_route");
            assert_eq!(
                is_missing,
                !["none", "read", "own_token"].contains(&permission),
                "{route}: {open:?}"
            );
            seen.insert(route);
        }
    }

    assert!(
        PERMISSIONS.iter().all(|(route, _)| seen.contains(*route)),
        "{seen:?}"
    );
    let manual = include_str!("../../../docs/how-to/operate-remotely.md");
    assert!(
        actions()
            .iter()
            .all(|action| manual.contains(&format!("| `{action}` |")))
    );
}

#[test]
fn every_order_is_tried_with_every_role() {
    let (site, roles) = site_with_all_roles("api-orders");

    // The names do not exist, so a permitted order is refused with 409.
    let at = soon();
    let past = "2001-01-01T00:00:00Z";
    let over = |kind: &str, empty: bool| json!({"override": {"region": "x", "kind": kind, "expires": at, "even_if_empty": empty}});
    let drill = |whole: bool| json!({"drill": {"workflow": "x", "deactivate": "x", "percent": 1, "whole": whole, "expires": at}});
    let steer = |word: &str| json!({"steer": {"of": {"execution": "x"}, "word": word}});
    let mut orders: Vec<(Value, &[&str])> = vec![
        (over("drain", false), &["drain"]),
        (over("hold", false), &["drain"]),
        (over("force", false), &["force"]),
        (over("drain", true), &["drain", "override_guards"]),
        (json!({"release": {"region": "x"}}), &["release"]),
        (
            json!({"drain_part": {"target": "x/x", "expires": at}}),
            &["drain"],
        ),
        (
            json!({"drain_part": {"target": "192.0.2.99", "expires": at, "even_if_empty": true}}),
            &["drain", "override_guards"],
        ),
        (json!({"release_part": {"target": "x/x"}}), &["release"]),
        (json!({"dial": {"service": "x", "shares": {}}}), &["dial"]),
        (
            json!({"dial": {"service": "x", "shares": {}, "even_if_standby": true}}),
            &["dial", "override_guards"],
        ),
        (json!({"release_dial": {"service": "x"}}), &["dial"]),
        (
            json!({"automation_off": {"expires": past}}),
            &["automation"],
        ),
        (json!("automation_on"), &["automation"]),
        (
            json!({"run": {"workflow": "x", "deactivate": "x"}}),
            &["run"],
        ),
        (
            json!({"run": {"workflow": "x", "deactivate": "x", "even_if_contradictory": true}}),
            &["run", "override_guards"],
        ),
        (drill(false), &["drill"]),
        (drill(true), &["drill", "run"]),
        (
            json!({"drain_site": {"site": "x", "expires": at}}),
            &["drain_site"],
        ),
        (
            json!({"drain_site": {"site": "x", "expires": at, "even_if_last": true}}),
            &["drain_site", "override_guards"],
        ),
        (json!({"release_site": {"site": "x"}}), &["drain_site"]),
        (json!({"revoke": {"person": "x"}}), &["revoke"]),
        (json!({"reinstate": {"credential": "x"}}), &["revoke"]),
        (
            json!({"dial": {"service": "x", "shares": {}, "even_if_unapproved": true}}),
            &["dial", "override_guards"],
        ),
        (json!("adopt"), &["adopt"]),
        (
            json!({"steer_evacuation": {"region": "x", "action": "pause"}}),
            &["steer"],
        ),
        // The others depend on its parts; see
        // `an_evacuation_needs_the_permission_for_each_of_its_parts`.
        (
            json!({"evacuate": {"region": "x", "goal": "return", "parallel": 1}}),
            &["release"],
        ),
        (
            json!({"evacuate": {"region": "x", "goal": {"drain_for": 60}, "parallel": 1}}),
            &["drain"],
        ),
        (
            json!({"evacuate": {"region": "x", "goal": {"database": "x"}, "parallel": 1}}),
            &["run"],
        ),
        (json!({"adopt_copy": {"site": "x"}}), &["adopt"]),
        (json!("start_empty"), &["adopt"]),
        (
            json!({"confirm_standby": {"cluster": "x", "server": "x"}}),
            &["resolve"],
        ),
        (json!({"roll_without": {"site": "x"}}), &["adopt"]),
        (json!({"reset_updates": {"zone": "x"}}), &["reset_updates"]),
        (
            json!({"steer": {"of": {"obligation": 9}, "word": "approve", "even_if_unfit": true}}),
            &["approve", "override_guards"],
        ),
        (
            json!({"end_drill": {"execution": "x", "workflow": "x", "activate": "x", "deactivate": "x"}}),
            &["never"],
        ),
        (
            json!({"update": {"zone": "gtm.example.com", "message": ""}}),
            &["never"],
        ),
        (
            json!({"share_keys": {"zone": "x", "before": null, "keys": {"sealed": "", "digest": "", "version": 1}}}),
            &["never"],
        ),
    ];
    orders.extend(["approve", "decline"].map(|word| (steer(word), &["approve"][..])));
    orders.extend(["pause", "resume", "cancel", "retry"].map(|word| (steer(word), &["steer"][..])));
    orders.extend(["skip", "applied", "not_applied"].map(|word| (steer(word), &["resolve"][..])));
    let mut client = site.connect();
    for (what, needs) in &orders {
        let body = json!({"reason": "test", "what": what}).to_string();
        for (role, allowed) in &roles {
            let answer = client.ask("POST /v1/orders", &site.bearer(role), &body);
            let expected: &[u16] = if needs.iter().all(|need| allowed.iter().any(|it| it == need)) {
                &[200, 409]
            } else {
                &[403]
            };
            assert!(
                expected.contains(&answer.status),
                "{what} as {role}: {answer:?}"
            );
        }
    }

    let logged = |events: &[&str]| -> BTreeSet<String> {
        let events = events.iter().flat_map(|event| site.daemon.events(event));
        events
            .map(|it| {
                json!([
                    it["what"],
                    it["person"],
                    it["credential"],
                    it["client"],
                    it["site"]
                ])
                .to_string()
            })
            .collect()
    };

    let as_logged = |what: &Value| {
        json!(serde_json::from_value::<OrderKind>(what.clone()).unwrap()).to_string()
    };
    let name = site.daemon.status().site;
    let given = orders.iter().flat_map(|(what, _)| {
        roles
            .iter()
            .map(|(role, _)| json!([as_logged(what), role, role, "127.0.0.1", name]).to_string())
    });
    let given: BTreeSet<_> = given.collect();
    for events in [&["audit.request"][..], &["audit.accepted", "audit.refused"]] {
        assert_eq!(
            given.difference(&logged(events)).next(),
            None,
            "every order is in {events:?}"
        );
    }

    // Serde lists all kinds of orders. Each must be tried here, and be in the OpenAPI document if a
    // role can allow it.
    let unknown = serde_json::from_str::<OrderKind>("\"?\"")
        .unwrap_err()
        .to_string();
    let document = pointsman_admin::openapi()["components"]["schemas"].to_string();
    for kind in unknown.split('`').skip(3).step_by(2) {
        let tried = orders
            .iter()
            .find(|(what, _)| what == kind || what.get(kind).is_some());
        let (_, needs) = tried.unwrap_or_else(|| panic!("`{kind}` is not tried"));
        assert_eq!(
            document.contains(&format!("\"{kind}\"")),
            *needs != ["never"],
            "{kind}"
        );
    }

    for (role, status) in [
        ("only-reload", 403),
        ("only-override_guards", 403),
        ("all", 200),
    ] {
        assert_eq!(
            client
                .ask("POST /v1/reload?accept=abc", &site.bearer(role), "")
                .status,
            status,
            "{role}"
        );
    }
}

#[test]
fn limits_apply_to_everything_that_an_order_reaches() {
    let roles = [
        (
            "shop",
            "{allow: [dial, run, steer, test_readiness], services: [shop], workflows: [move, \
             other]}",
        ),
        (
            "west",
            "{allow: [dial, drain, run, steer], regions: [eu, us]}",
        ),
        ("east", "{allow: [dial, steer], regions: [ap]}"),
        (
            "mover",
            "{allow: [run, steer, override_guards, test_readiness], workflows: [move]}",
        ),
        ("others", "{allow: [run, steer], workflows: [other]}"),
        ("both", "{allow: [read]}"),
    ];
    let site = Site::start("api-limited", &roles, "");
    site.daemon
        .edit("roles: [both]", "roles: [west, east, mover]");
    site.daemon.run(&["reload"]);
    let dial = |service: &str| json!({"dial": {"service": service, "shares": {"eu": 1}}});
    let drain =
        |region: &str| json!({"override": {"region": region, "kind": "hold", "expires": soon()}});
    let run = |workflow: &str, to: Value| json!({"run": {"workflow": workflow, "deactivate": "eu", "activate": to}});
    for (role, what, status) in [
        ("shop", dial("shop"), 200),
        ("shop", dial("blog"), 403),
        ("west", dial("shop"), 200),
        // It would take clients from `ap`.
        ("west", dial("blog"), 403),
        // The limits of two roles do not add up.
        ("both", dial("blog"), 403),
        // Its `override_guards` is for one workflow.
        (
            "both",
            json!({"dial": {"service": "shop", "shares": {"eu": 1}, "even_if_unfit": true}}),
            403,
        ),
        ("west", drain("ap"), 403),
        // The workflow dials `blog`.
        ("shop", run("other", json!("us")), 403),
        ("west", run("other", json!("us")), 403),
        // The workflow would choose the target.
        ("west", run("move", Value::Null), 403),
        ("others", run("move", json!("us")), 403),
    ] {
        let answer = site.order(role, &what);
        assert_eq!(answer.status, status, "{what} as {role}: {answer:?}");
    }

    let started = site.order("west", &run("move", json!("us")));
    assert_eq!(started.status, 200, "{started:?}");
    until("the execution to start", PATIENCE, || {
        !site.daemon.executions().is_empty()
    });
    let id = site.daemon.executions().remove(0).id;
    let steer = |word: &str| json!({"steer": {"of": {"execution": id}, "word": word}});
    for (role, word, status) in [
        ("others", "cancel", 403),
        ("east", "cancel", 403),
        ("shop", "pause", 200),
        ("mover", "cancel", 200),
    ] {
        let answer = site.order(role, &steer(word));
        assert_eq!(answer.status, status, "{word} as {role}: {answer:?}");
    }

    assert_eq!(site.order("west", &drain("eu")).status, 200);
    for (query, status) in [("?workflow=move", 200), ("?workflow=other", 403), ("", 403)] {
        let answer = site.connect().ask(
            &format!("POST /v1/readiness{query}"),
            &site.bearer("mover"),
            "",
        );
        assert_eq!(answer.status, status, "{query}: {answer:?}");
    }
}

#[test]
fn shortening_an_override_needs_release() {
    let roles = [
        ("alice", "{allow: [drain, force, release]}"),
        ("bob", "{allow: [drain, force]}"),
        ("west", "{allow: [drain, force, release], regions: [eu]}"),
    ];
    let site = Site::start("api-shorten", &roles, "");
    let now = Clock.now();
    for (region, kind) in [("ap", "drain"), ("eu", "force")] {
        let order = |role: &str, hours: u64, key: Option<String>| {
            let expires = now.after(std::time::Duration::from_secs(hours * 3600)).wall;
            let what = json!({"override": {"region": region, "kind": kind, "expires": expires}});
            let body = json!({"reason": "test", "what": what, "idempotency_key": key});
            site.connect()
                .ask("POST /v1/orders", &site.bearer(role), &body.to_string())
        };

        let key = || Some(kind.to_owned());
        assert_eq!(order("bob", 2, key()).json()["repeated"], Value::Null);
        assert_eq!(order("alice", 3, None).status, 200);
        let denied = order("bob", 1, None);
        assert!(
            denied.status == 403 && denied.body.contains("would shorten"),
            "{denied:?}"
        );
        assert_eq!(
            order("bob", 2, key()).json()["repeated"],
            true,
            "a repetition shortens nothing"
        );
        assert_eq!(order("bob", 4, None).status, 200);
        assert_eq!(
            order("bob", 1, None).status,
            403,
            "becoming the owner does not help"
        );
        assert_eq!(
            order("west", 2, None).status,
            if region == "eu" { 200 } else { 403 }
        );
        assert_eq!(order("alice", 1, None).status, 200);
    }
}

#[test]
fn a_role_for_a_workflow_steers_its_drill() {
    let roles = [
        ("mover", "{allow: [drill, steer], workflows: [move]}"),
        ("others", "{allow: [run, steer], workflows: [other-drill]}"),
        ("namesake", "{allow: [steer], workflows: [other]}"),
    ];
    let mut site = Site::prepare("api-drill", &roles, "");
    let other = site.daemon.read("other.yaml");
    site.daemon
        .write("real.yaml", &other.replace("other", "other-drill"));
    site.daemon.edit(
        "{file: other.yaml}",
        "{file: other.yaml}, {file: real.yaml}",
    );
    site.daemon.start();
    until("the checks to pass", PATIENCE, || {
        ["eu", "us"]
            .iter()
            .all(|it| site.daemon.health(it) == "healthy")
    });
    let drill = json!({"workflow": "move", "deactivate": "eu", "activate": "us", "percent": 1, "expires": soon()});
    let run = json!({"workflow": "other-drill", "deactivate": "eu", "activate": "us"});
    for (role, start, stranger) in [
        ("mover", json!({"drill": drill}), "others"),
        ("others", json!({"run": run}), "namesake"),
    ] {
        let started = site.order(role, &start);
        assert_eq!(started.status, 200, "{started:?}");
        let cancel =
            json!({"steer": {"of": {"execution": started.json()["said"]}, "word": "cancel"}});
        assert_eq!(site.order(stranger, &cancel).status, 403);
        assert_eq!(site.order(role, &cancel).status, 200);
    }
}

#[test]
fn errors_in_roles_and_credentials_are_reported() {
    let site = Site::prepare("api-errors", &[("alice", "{allow: [read]}")], "");
    let valid = site.config();
    for (from, to, message) in [
        (
            "[read]",
            "[reload], regions: [eu]",
            "`reload` affects everything",
        ),
        (
            "[read]",
            "[force], services: [shop]",
            "`force` affects every service",
        ),
        ("[read]", "[run], services: [shop]", "needs `workflows` too"),
        (
            "[read]",
            "[dial], workflows: [move]",
            "`dial` is not limited by `workflows`",
        ),
        ("[read]", "[dial], services: []", "the list is empty"),
        ("[read]", "[dial], services: null", "pointsman.yaml:"),
        (
            "[read]",
            "[dial], services: [shp]",
            "there is no service `shp`",
        ),
        ("[read]", "[run], workflows: [mov]", "no workflow `mov`"),
        ("roles: [alice]", "roles: [bob]", "no role `bob`"),
        (
            "person: alice",
            "person: alice, program: ci",
            "either `person` or `program`",
        ),
        ("expires: 2090-01-01, ", "", "needs `expires`"),
        ("2090-01-01", "soon", "neither a date nor a time"),
        (
            "token_sha256: \"",
            "token_sha256: \"x",
            "not 64 hexadecimal digits",
        ),
        (
            "  tls: {certificate: api.pem, key: api.pem}\n",
            "",
            "needs a certificate",
        ),
        (
            "  roles:\n",
            "  sign_in_for: 8d\n  roles:\n",
            "is not between",
        ),
        (
            "  roles:\n",
            "  trusted_proxies: [proxy]\n  roles:\n",
            "pointsman.yaml:",
        ),
        ("clients.pem", "move.yaml", "no certificate in it"),
    ] {
        site.daemon
            .write("pointsman.yaml", &valid.replace(from, to));
        let output = site.daemon.cli(&["check"]);
        assert!(
            output.code == Some(1) && output.to_string().contains(message),
            "{to}: {output}"
        );
    }
}

#[test]
fn an_evacuation_needs_the_permission_for_each_of_its_parts() {
    let roles = [
        ("drainer", "{allow: [drain]}"),
        ("runner", "{allow: [run]}"),
        (
            "team",
            "{allow: [drain, run], regions: [eu, us, ap], workflows: [move]}",
        ),
        ("both", "{allow: [drain, run]}"),
    ];
    let mut site = Site::prepare("api-evacuation", &roles, "");
    site.daemon.write(
        "pointsman.yaml",
        &site
            .config()
            .replace("], policy:", "], switched_by: workflow, policy:"),
    );
    site.edit("    policy:", "    switched_by: workflow\n    policy:");
    site.start();
    let what = json!({"evacuate": {"region": "eu", "goal": {"drain_for": 3600}, "parallel": 2}});
    assert_eq!(
        roles.map(|(role, _)| site.order(role, &what).status),
        [403, 403, 403, 200]
    );
    until("both workflows", PATIENCE, || {
        site.daemon.executions().len() == 2
    });
}
