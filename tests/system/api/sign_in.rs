//! Sessions, and single sign-on against a provider that misbehaves. `page/keycloak.rs` has a real
//! one.

use pointsman_workflow::State;
use serde_json::json;

use super::provider::Provider;
use super::site::{PATIENCE, SHOP, Site};
use crate::common::until;

const ROLE: &str = "{allow: [read, dial, approve]}";
const ROLES: [(&str, &str); 2] = [("alice", ROLE), ("bob", ROLE)];

fn dial(site: &Site, headers: &str) -> u16 {
    let order =
        json!({"reason": "test", "what": {"dial": {"service": "blog", "shares": {"us": 1}}}});
    site.connect()
        .ask("POST /v1/orders", headers, &order.to_string())
        .status
}

#[test]
fn a_session_is_limited_in_time_and_to_its_own_page() {
    let site = Site::start("sign-in-session", &ROLES, "sign_in_for: 1h");
    let answer = site
        .connect()
        .ask("POST /v1/sign-in", &site.bearer("alice"), "");
    assert!(
        answer
            .head
            .contains("Max-Age=3600; HttpOnly; SameSite=Strict; Secure"),
        "{answer:?}"
    );
    let session = answer.cookie();
    for foreign in [
        "origin: https://blog.example.com",
        "origin: http://api.example.com",
        "sec-fetch-site: same-site",
    ] {
        let headers = format!("{session}{foreign}\r\n");
        assert_eq!(
            [
                dial(&site, &headers),
                site.connect().ask("POST /v1/sign-out", &headers, "").status
            ],
            [403; 2]
        );
    }

    assert_eq!(dial(&site, &session), 200);
    assert_eq!(
        site.connect().ask("POST /v1/sign-in", &session, "").status,
        400,
        "it cannot prolong itself"
    );
    site.connect().ask("POST /v1/sign-out", &session, "");
    assert_eq!(site.access(&session), 401);
    assert_eq!(site.daemon.event("audit.sign_out")["person"], "alice");

    let [other, oldest] = ["bob", "alice"].map(|role| site.session(role));
    (0..16).for_each(|_| drop(site.session("alice")));
    assert_eq!([site.access(&other), site.access(&oldest)], [200, 401]);
    site.daemon.edit("sign_in_for: 1h", "sign_in_for: 1s");
    site.daemon.run(&["reload"]);
    until("the session to end", PATIENCE, || {
        site.access(&other) == 401
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_valid_id_token_with_a_known_group_signs_in() {
    let site = Site::start("sign-in-tokens", &ROLES, "");
    let provider = Provider::start(&site).await;
    for (claims, status) in [
        (json!({}), 200),
        (json!({"groups": "sre"}), 200),
        (json!({"forged": true}), 401),
        (json!({"alg": "none"}), 401),
        (json!({"alg": "HS256"}), 401),
        (json!({"aud": "other"}), 401),
        (json!({"aud": ["pointsman", "other"], "azp": "other"}), 401),
        (json!({"iss": "https://127.0.0.1/"}), 401),
        (json!({"exp": 1}), 401),
        (json!({"alg": "PS256"}), 200),
        (json!({"alg": "PS256", "forged": true}), 401),
        (json!({"groups": null}), 403),
        (
            json!({"groups": null, "userinfo": {"sub": "2", "groups": ["sre"]}}),
            401,
        ),
        (json!({"nonce": "earlier"}), 401),
        (json!({"sub": ""}), 401),
        (json!({"state": "of another tab"}), 403),
        (json!({"groups": ["SRE", "sales"]}), 403),
    ] {
        let answer = provider.sign_in(&site, claims.clone());
        assert_eq!(
            (answer.status, answer.head.contains("set-cookie")),
            (status, status == 200),
            "{claims}: {answer:?}"
        );
    }

    let session = provider.sign_in(&site, json!({})).cookie();
    site.daemon.edit(
        "\"groups\":",
        "\"groups_claim\": \"realm.roles\", \"groups\":",
    );
    site.daemon.run(&["reload"]);
    assert_eq!(
        [
            site.access(&session),
            provider.sign_in(&site, json!({})).status
        ],
        [401, 403]
    );
    assert_eq!(
        provider
            .sign_in(&site, json!({"realm": {"roles": ["sre"]}}))
            .status,
        200
    );

    let valid = site.config();
    for (from, to, message) in [
        ("https://", "http://", "an issuer is"),
        ("[\"alice\"]", "[\"x\"]", "no role `x`"),
        ("\"sre\":[\"alice\"]", "", "nobody can sign in"),
        (":\"1\"", ":\"1\", bob: \"1\"", "has this subject too"),
    ] {
        site.daemon
            .write("pointsman.yaml", &valid.replace(from, to));
        let output = site.daemon.cli(&["check"]);
        assert!(
            !output.succeeded() && output.to_string().contains(message),
            "{output}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_subject_identifies_a_person() {
    let site = Site::start("sign-in-persons", &ROLES, "");
    let provider = Provider::start(&site).await;
    site.daemon
        .order(&["workflow", "run", "move", "--from", "eu", "--to", "us"]);
    let approve = |headers: &str| {
        let view = site.daemon.until_execution(State::Paused);
        let steer = json!({"of": {"execution": view.id}, "word": "approve", "question": view.decisions[0].question});
        site.connect()
            .ask(
                "POST /v1/orders",
                headers,
                &json!({"reason": "test", "what": {"steer": steer}}).to_string(),
            )
            .status
    };

    let user = |subject: &str, name: &str| {
        provider
            .sign_in(&site, json!({"sub": subject, "preferred_username": name}))
            .cookie()
    };
    assert_eq!(approve(&site.bearer("alice")), 200);
    assert_eq!(
        approve(&user("1", "bob")),
        409,
        "the subject is linked to alice"
    );
    assert_eq!(
        approve(&user("idp|2", "bob (credential bob)")),
        409,
        "an unlinked user could be alice"
    );
    site.daemon.order(&["workflow", "decline"]);
    assert_eq!(approve(&user("idp|2", "alice")), 200);
    assert_eq!(
        site.daemon.events("audit.accepted").pop().unwrap()["person"],
        "sso:idp%7C2"
    );
    assert_eq!(
        [
            approve(&site.bearer("bob")),
            approve(&user("idp|2", "renamed")),
            approve(&user("1", "alice"))
        ],
        [409, 409, 200]
    );
    site.daemon.until_execution(State::Succeeded);

    let sessions = [user("1", "alice"), user("idp|2", "alice")];
    for (kind, name, warns) in [
        ("--credential", "alice", true),
        ("--credential", "sso:alice", true),
        ("--person", "bob", true),
        ("--person", "alice", false),
    ] {
        assert_eq!(
            site.daemon
                .order(&["api", "revoke", kind, name])
                .out
                .contains("warning:"),
            warns,
            "{kind} {name}"
        );
    }

    assert_eq!(sessions.each_ref().map(|it| site.access(it)), [401, 200]);
    site.daemon
        .order(&["api", "revoke", "--credential", "sso:idp|2"]);
    assert_eq!(site.access(&sessions[1]), 401);
    site.daemon.edit("\"alice\":\"1\"", "");
    site.daemon.run(&["reload"]);
    assert_eq!(
        provider.sign_in(&site, json!({})).status,
        401,
        "removing the link restores no access"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_group_ends_a_session_and_a_silent_provider_does_not() {
    let mut site = Site::start("sign-in-provider", &ROLES, "");
    let provider = Provider::start(&site).await;
    let [removed, blocked, kept] = [(); 3].map(|()| provider.sign_in(&site, json!({})).cookie());
    provider.state.lock().unwrap().claims = json!({"groups": []});
    until("the group to be gone", PATIENCE, || {
        dial(&site, &removed) == 403
    });
    provider.state.lock().unwrap().claims = json!({"error": "access_denied"});
    until("the user to be blocked", PATIENCE, || {
        dial(&site, &blocked) == 401
    });
    provider.state.lock().unwrap().hangs = true;
    until("a refresh to fail", PATIENCE * 2, || {
        assert_eq!(dial(&site, &kept), 200);
        !site.daemon.events("api.provider_unavailable").is_empty()
    });
    assert_eq!(dial(&site, &kept), 200);
    site.daemon.stop();
    let contacts = provider.contacts();
    site.daemon.start();
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    assert_eq!(dial(&site, &site.session("bob")), 200);
    assert_eq!(provider.contacts(), contacts);
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_from_userinfo_are_refreshed_and_any_refusal_of_the_user_ends_the_session() {
    let site = Site::start("sign-in-userinfo", &ROLES, "");
    let provider = Provider::start(&site).await;
    provider.state.lock().unwrap().wants_post = true;
    let member_of =
        |group: &str| json!({"groups": null, "userinfo": {"sub": "1", "groups": [group]}});
    let [removed, revoked] = [(); 2].map(|()| provider.sign_in(&site, member_of("sre")).cookie());
    for outage in [
        json!({"groups": null, "userinfo": "down"}),
        json!({"error": "invalid_client"}),
    ] {
        let failures = || site.daemon.events("api.provider_unavailable").len();
        let before = failures();
        provider.state.lock().unwrap().claims = outage;
        until("a refresh to fail", PATIENCE, || {
            assert_eq!(dial(&site, &removed), 200);
            failures() > before
        });
    }

    provider.state.lock().unwrap().claims = member_of("sales");
    until("the group to be gone", PATIENCE, || {
        dial(&site, &removed) == 403
    });

    // As Dex answers for a revoked token.
    provider.state.lock().unwrap().claims = json!({"error": "invalid_request"});
    until("the session to end", PATIENCE, || {
        dial(&site, &revoked) == 401
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn offline_access_is_requested_so_that_a_disabled_user_loses_access() {
    let site = Site::start("sign-in-offline", &ROLES, "");
    let provider = Provider::start(&site).await;
    provider.state.lock().unwrap().wants_access_type = true;
    let session = provider.sign_in(&site, json!({})).cookie();

    // The refreshed ID token has fewer claims than the first one.
    provider.state.lock().unwrap().claims =
        json!({"groups": null, "userinfo": {"sub": "1", "groups": ["sre"]}});
    let contacts = provider.contacts();
    until("a refresh", PATIENCE, || {
        assert_eq!(dial(&site, &session), 200);
        provider.contacts() > contacts
    });
    assert_eq!(dial(&site, &session), 200);

    provider.state.lock().unwrap().claims = json!({"error": "invalid_grant"});
    until("the session to end", PATIENCE, || {
        dial(&site, &session) == 401
    });
    assert!(site.daemon.events("api.no_refresh_token").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_that_cannot_be_checked_again_is_logged_with_the_fix() {
    let site = Site::start("sign-in-unchecked", &ROLES, "");
    let provider = Provider::start(&site).await;
    provider.state.lock().unwrap().wants_offline_scope = true;
    assert_eq!(provider.sign_in(&site, json!({})).status, 200);
    let warnings = || site.daemon.events("api.no_refresh_token");
    until("the warning", PATIENCE, || !warnings().is_empty());
    let warning = warnings()[0].to_string();
    assert!(
        warning.contains("alice") && warning.contains("offline_access"),
        "{warning}"
    );

    site.daemon.edit(
        "\"groups\":",
        "\"scopes\": [\"offline_access\"], \"groups\":",
    );
    site.daemon.run(&["reload"]);
    assert_eq!(provider.sign_in(&site, json!({})).status, 200);
    until("both sign-ins in the log", PATIENCE, || {
        site.daemon.events("audit.sign_in").len() == 2
    });
    assert_eq!(warnings().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_on_passes_the_outbound_proxy() {
    let oidc = "oidc: {issuer: 'https://id.invalid', client_id: a, client_secret: {env: PATH}, \
                groups: {sre: [alice]}}";
    let site = Site::start("sign-in-proxy", &ROLES, oidc);
    let proxy = crate::common::servers::Server::saying(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
    let text = format!(
        "{}\noutbound_proxy: {{url: '{}'}}\n",
        site.daemon.read("pointsman.yaml"),
        proxy.url("/")
    );
    site.daemon.write("pointsman.yaml", &text);
    site.daemon.run(&["reload"]);
    let answer = site.connect().ask(
        "POST /v1/sign-in/start",
        "",
        r#"{"page": "https://api.example.com/"}"#,
    );
    assert_eq!(proxy.connections(), 1, "{answer:?}");
}
