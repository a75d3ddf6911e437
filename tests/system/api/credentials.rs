//! Tokens and client certificates, and what the journal records of them.

use serde_json::{Value, json};

use super::site::{PATIENCE, Site, issue, new_ca};
use crate::common::until;

const OPERATOR: &str = "{allow: [read, dial, run, approve]}";
const WHOAMI: &str = "GET /v1/whoami";

#[test]
fn the_credential_decides_the_owner() {
    let site = Site::start("api-owner", &[("alice", OPERATOR), ("ci", OPERATOR)], "");
    site.daemon.edit("person: ci", "program: deploy");
    site.daemon.run(&["reload"]);
    let dial = json!({"dial": {"service": "shop", "shares": {"eu": 1}}});
    let claiming =
        |owner: &str| json!({"owner": owner, "reason": "test", "what": dial}).to_string();
    let status = || site.daemon.get("/v1/status").to_string();
    for (owner, code) in [
        ("bob", 403),
        ("bob (credential alice)", 403),
        ("alice", 200),
    ] {
        assert_eq!(
            site.connect()
                .ask("POST /v1/orders", &site.bearer("alice"), &claiming(owner))
                .status,
            code
        );
    }

    assert!(
        status().contains("alice (credential alice)"),
        "{}",
        status()
    );
    assert_eq!(site.order("ci", &dial).status, 200);
    assert!(
        status().contains("deploy (program, credential ci)"),
        "{}",
        status()
    );
    let local =
        site.daemon
            .control_request("POST", "/v1/orders", &claiming("alice (credential alice)"));
    assert_eq!(local.unwrap().0, 200);
    assert!(
        status().contains("alice [credential alice] (uid "),
        "{}",
        status()
    );
    let denied = site.daemon.event("api.denied");
    assert_eq!(
        (&denied["why"], &denied["owner"]),
        (&json!("forbidden"), &json!("alice (credential alice)"))
    );

    let mut body: Value = serde_json::from_str(&claiming("")).unwrap();
    body["idempotency_key"] = "one".into();
    for (key, code) in [("two", 400), ("a b", 400), ("one", 200)] {
        let headers = format!("{}idempotency-key: {key}\r\n", site.bearer("alice"));
        assert_eq!(
            site.connect()
                .ask("POST /v1/orders", &headers, &body.to_string())
                .status,
            code,
            "{key}"
        );
    }
}

#[test]
fn a_reload_revokes_on_open_connections_and_cannot_be_rolled_back() {
    let site = Site::start("api-revoke", &[("alice", OPERATOR), ("bob", OPERATOR)], "");
    let made: Value = site
        .daemon
        .cli_json(&["api", "token", "phone", "--person", "bob", "--role", "bob"]);
    let phone = format!(
        "authorization: Bearer {}\r\n",
        made["token"].as_str().unwrap()
    );
    let mut client = site.connect();
    assert_eq!(client.ask(WHOAMI, &phone, "").status, 401);
    let without = site.config();
    site.add_credential(&format!("phone: {}", made["credential"]));
    assert!(
        site.daemon
            .cli(&["reload", "--confirm-within", "5m"])
            .succeeded()
    );
    assert_eq!(
        client.ask(WHOAMI, &phone, "").json()["owner"],
        "bob (credential phone)"
    );
    assert!(site.daemon.cli(&["reload", "--roll-back"]).succeeded());
    assert_eq!(client.ask(WHOAMI, &phone, "").status, 401);
    site.daemon.run(&["reload"]);
    assert!(
        site.daemon
            .metrics()
            .contains("pointsman_api_credential_expiry_timestamp_seconds{credential=\"phone\"}")
    );

    // This request has begun before the revocation.
    let mut slow = site.connect();
    let body = r#"{"reason": "test", "what": {"release_dial": {"service": "shop"}}}"#;
    slow.send(&format!(
        "POST /v1/orders HTTP/1.1\r\nhost: a\r\n{phone}content-type: application/json\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    ));
    let refuses_a_trial = |what: &str| {
        let output = site.daemon.cli(&["reload", "--confirm-within", "5m"]);
        assert!(
            !output.succeeded() && output.to_string().contains(what),
            "{output}"
        );
        site.daemon.run(&["reload"]);
    };

    site.daemon.write("pointsman.yaml", &without);
    refuses_a_trial("the API credential phone");
    slow.send(body);
    assert!(
        slow.answer()
            .is_none_or(|answer| [401, 408].contains(&answer.status))
    );
    let mut client = site.connect();
    assert_eq!(client.ask(WHOAMI, &phone, "").status, 401);

    assert_eq!(
        client
            .ask("GET /v1/status", &site.bearer("alice"), "")
            .status,
        200
    );
    site.daemon
        .edit("alice: {allow: [read, ", "alice: {allow: [");
    refuses_a_trial("the permission `read` of alice");
    assert_eq!(
        client
            .ask("GET /v1/status", &site.bearer("alice"), "")
            .status,
        403
    );
    site.daemon
        .edit("2090-01-01, roles: [alice]", "2020-01-01, roles: [alice]");
    refuses_a_trial("the later expiry");
    let expired = client.ask(WHOAMI, &site.bearer("alice"), "");
    assert!(
        expired.status == 401 && expired.body.contains("2020"),
        "{expired:?}"
    );
}

#[test]
fn client_certificates_are_verified_for_each_request() {
    let site = Site::start("api-certificates", &[("alice", OPERATOR)], "");
    for name in ["carol", "dave"] {
        site.add_credential(&format!(
            "{name}: {{person: {name}, certificate_name: {name}.test, roles: [alice]}}"
        ));
    }

    site.daemon.run(&["reload"]);
    let connect = |pem: &str| site.connect_to(&site.api, Some(pem));
    for (pem, why) in [
        (issue(&new_ca(), &["carol.test"], 2090), "is refused"),
        (issue(&site.ca, &["carol.test"], 2020), "is refused"),
        (issue(&site.ca, &["erin.test"], 2090), "matches no entry"),
        (
            issue(&site.ca, &["carol.test", "dave.test"], 2090),
            "matches several",
        ),
    ] {
        let answer = connect(&pem).ask(WHOAMI, "", "");
        assert!(
            answer.status == 401 && answer.body.contains(why),
            "{answer:?}"
        );
    }

    let carol = issue(&site.ca, &["carol.test"], 2090);
    let mut client = connect(&carol);
    assert_eq!(client.ask(WHOAMI, "", "").json()["name"], "carol");
    assert_eq!(
        client
            .ask(WHOAMI, "authorization: Bearer wrong\r\n", "")
            .status,
        401
    );
    let dial =
        json!({"reason": "test", "what": {"dial": {"service": "shop", "shares": {"eu": 1}}}})
            .to_string();
    for (headers, status) in [
        ("origin: https://other.example\r\n", 403),
        ("origin: null\r\n", 403),
        ("sec-fetch-site: cross-site\r\n", 403),
        ("sec-fetch-site: same-site\r\n", 403),
        (
            "origin: https://api.example.com\r\nsec-fetch-site: same-origin\r\n",
            200,
        ),
    ] {
        assert_eq!(
            connect(&carol)
                .ask("POST /v1/orders", headers, &dial)
                .status,
            status,
            "{headers}"
        );
    }

    site.daemon.write("carol.pem", &carol);
    let ca = site.path("ca.pem");
    let pem = site.path("carol.pem");
    let output = site.daemon.cli(&[
        "api",
        "whoami",
        "--server",
        &site.api,
        "--server-ca",
        &ca,
        "--client-certificate",
        &pem,
    ]);
    assert!(
        ["carol (credential carol)", "alice", "read"]
            .iter()
            .all(|it| output.out.contains(it)),
        "{output}"
    );

    let mut client = connect(&carol);
    assert_eq!(client.ask(WHOAMI, "", "").status, 200);
    site.daemon.write("clients.pem", &new_ca().pem());
    site.daemon.run(&["reload"]);
    assert_eq!(client.ask(WHOAMI, "", "").status, 401);
}

#[test]
fn a_renewed_certificate_is_used_without_a_reload() {
    let site = Site::start("api-renewal", &[("alice", OPERATOR)], "");
    let by_name = || {
        site.remote(
            &site.api,
            "alice",
            &["api", "whoami", "--server-name", "new.example.com"],
        )
    };

    assert_eq!(by_name().code, Some(3));
    site.daemon
        .write("api.pem", &issue(&site.ca, &["new.example.com"], 2091));
    until("the renewal", PATIENCE, || {
        !site.daemon.event("certificate.renewed").is_null()
    });
    assert!(by_name().succeeded());
}

#[test]
fn the_http_port_can_have_tls_and_require_a_login() {
    let roles = [("alice", OPERATOR), ("bob", "{allow: [dial]}")];
    let site = Site::start("api-http", &roles, "http: {tls: true, require_login: true}");
    let ask = |request: &str, headers: &str| {
        site.connect_to(&site.http, None)
            .ask(request, headers, "")
            .status
    };
    for (request, status) in [
        ("GET /healthz", 200),
        ("GET /readyz", 200),
        ("GET /v1/alone", 409),
        ("GET /v1/status", 401),
        ("GET /metrics", 401),
    ] {
        assert_eq!(ask(request, ""), status, "{request}");
    }

    assert_eq!(ask("GET /metrics", &site.bearer("alice")), 200);
    assert_eq!(ask("GET /metrics", &site.bearer("bob")), 403);
    assert_eq!(ask("POST /v1/orders", &site.bearer("bob")), 404);
    assert_eq!(ask("GET /v1/backup", &site.bearer("alice")), 404);
    assert_eq!(
        site.connect()
            .ask("GET /v1/backup", &site.bearer("alice"), "")
            .status,
        404
    );
}
