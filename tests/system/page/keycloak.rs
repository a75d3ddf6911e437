//! Single sign-on with a real Keycloak, in a real browser.

use std::process::Command;
use std::time::Duration;

use reqwest::Method;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::chromium::{Browser, PHONE};
use super::operator::{OPERATOR, ask};
use crate::api::provider::{SECRET, configure};
use crate::api::site::Site;
use crate::common::{Program, cache, http, maven, ports, shared, until};

const RELEASE: &str = "26.7.3";
const JAVA: &str =
    "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx768m -Djava.net.preferIPv4Stack=true";

struct Keycloak {
    program: Program,
    admin: String,
    issuer: String,
}

impl Keycloak {
    fn start(site: &Site) -> Self {
        let home = cache().join(format!("keycloak-{RELEASE}"));
        let script = || {
            let mut command = Command::new(home.join("bin/kc.sh"));
            command.env("JAVA_OPTS", JAVA);
            command
        };
        shared::fill_once(&home, || {
            maven::fetch("keycloak/pom.xml", &home);
            let archive = format!("keycloak-quarkus-dist-{RELEASE}.tar.gz");
            assert!(
                Command::new("tar")
                    .current_dir(&home)
                    .args(["--strip-components=1", "-xf", &archive])
                    .status()
                    .unwrap()
                    .success()
            );
            assert!(
                script()
                    .args(["build", "--db=dev-mem"])
                    .status()
                    .unwrap()
                    .success()
            );
        });
        let [plain, secure] = [(); 2].map(|()| ports::free());
        let mut command = script();
        command
            .args([
                "start",
                "--optimized",
                "--cache=local",
                "--hostname-strict=false",
                "--http-enabled=true",
                "--http-host=127.0.0.1",
            ])
            .args([
                format!("--http-port={plain}"),
                format!("--https-port={secure}"),
            ])
            .envs(
                ["KC_HTTPS_CERTIFICATE_FILE", "KC_HTTPS_CERTIFICATE_KEY_FILE"]
                    .map(|key| (key, site.path("api.pem"))),
            )
            .envs(
                ["KC_BOOTSTRAP_ADMIN_USERNAME", "KC_BOOTSTRAP_ADMIN_PASSWORD"]
                    .map(|key| (key, "admin")),
            );
        let program = Program::start(&mut command, "Keycloak", site.path("keycloak.log").as_ref());
        let admin = format!("127.0.0.1:{plain}");
        until("Keycloak to start", Duration::from_secs(400), || {
            http::request(&admin, "GET", "/realms/master", "", "")
                .is_some_and(|(status, _)| status == 200)
        });
        Self {
            program,
            admin,
            issuer: format!("https://127.0.0.1:{secure}/realms/staff"),
        }
    }

    async fn change(&self, method: Method, path: &str, body: Value) {
        let _ = pointsman_io::crypto_provider().install_default();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let login = client
            .post(format!(
                "http://{}/realms/master/protocol/openid-connect/token",
                self.admin
            ))
            .header("content-type", "application/x-www-form-urlencoded")
            .body("grant_type=password&client_id=admin-cli&username=admin&password=admin");
        let login: Value = login.send().await.unwrap().json().await.unwrap();
        let request = client
            .request(method, format!("http://{}/admin/realms{path}", self.admin))
            .json(&body);
        let response = request
            .bearer_auth(login["access_token"].as_str().unwrap())
            .send()
            .await
            .unwrap();
        assert!(
            response.status().is_success(),
            "{path}: {:?}",
            response.text().await
        );
    }
}

impl Drop for Keycloak {
    fn drop(&mut self) {
        self.program.expect_exit();
        self.program.signal_group(Signal::KILL);
    }
}

/// The settings that the manual asks for.
fn realm(site: &Site) -> Value {
    let groups = json!({"claim.name": "groups", "full.path": "false", "id.token.claim": "true"});
    json!({
        "realm": "staff", "enabled": true, "revokeRefreshToken": true,
        "groups": [{"id": "group", "name": "sre"}],
        "users": [{
            "id": "subject", "username": "asmith", "enabled": true, "groups": ["/sre"],
            "firstName": "A", "lastName": "Smith", "email": "a@example.com",
            "credentials": [{"type": "password", "value": "password"}],
        }],
        "clients": [{
            "id": "client", "clientId": "pointsman", "secret": SECRET,
            "redirectUris": [format!("https://{}/", site.api)],
            "attributes": {"pkce.code.challenge.method": "S256"},
            "protocolMappers": [mapper("group-membership", &groups)],
        }],
    })
}

fn mapper(kind: &str, config: &Value) -> Value {
    let mapper = format!("oidc-{kind}-mapper");
    json!({"id": kind, "name": kind, "protocol": "openid-connect", "protocolMapper": mapper, "config": config})
}

/// Opens a preview when the daemon asks the provider again before it answers.
fn preview_later(browser: &mut Browser) {
    std::thread::sleep(Duration::from_secs(6));
    browser.tap(".offers button", "Approve");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `make test-long`"]
async fn a_phone_signs_in_with_keycloak() {
    const OWNER: &str = "alice (credential sso:subject)";
    const MAPPERS: &str = "/staff/clients/client/protocol-mappers/models";
    const MEMBERSHIP: &str = "/staff/users/subject/groups/group";
    let site = Site::start(
        "page-keycloak",
        &[("alice", OPERATOR), ("bob", OPERATOR)],
        "",
    );
    let keycloak = Keycloak::start(&site);
    let mut browser = Browser::start("page-keycloak");
    keycloak.change(Method::POST, "", realm(&site)).await;
    configure(&site, &keycloak.issuer, "subject");
    let (id, question) = ask(&site);
    let link = format!("#/executions/{id}?question={question}");
    browser.resize(PHONE);
    browser.open_api(&site, &link);
    browser.shoot_all("sso");
    browser.tap("#sso", "Sign in with");
    browser.wait_until(
        "document.querySelector('#password') !== null && document.readyState === 'complete'",
    );
    browser.fill("#username", "asmith");
    browser.fill("#password", "password");
    browser.type_keys("\r");
    browser.wait_for("body > footer", OWNER);
    assert_eq!(
        browser.evaluate("[location.search, location.hash, sessionStorage.length]"),
        json!(["", link, 0])
    );
    assert_eq!(
        site.daemon.event("audit.sign_in")["method"],
        keycloak.issuer
    );

    let key = json!({
        "name": "next", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider",
        "config": {"priority": ["200"]},
    });
    keycloak
        .change(Method::POST, "/staff/components", key)
        .await;
    preview_later(&mut browser);
    browser.wait_for("dialog .notes", "1 more must approve");
    browser.tap("dialog button", "Back");

    keycloak
        .change(Method::DELETE, MEMBERSHIP, Value::Null)
        .await;
    preview_later(&mut browser);
    browser.tap("#sso", "Sign in with");
    browser.wait_for("#signin .callout", "has no role");
    keycloak.change(Method::PUT, MEMBERSHIP, json!({})).await;

    let audience = json!({"claim.name": "aud", "claim.value": "other", "id.token.claim": "true"});
    keycloak
        .change(Method::POST, MAPPERS, mapper("hardcoded-claim", &audience))
        .await;
    browser.tap("#sso", "Sign in with");
    browser.wait_for("#signin .callout", "its audience is not");
    keycloak
        .change(
            Method::DELETE,
            &format!("{MAPPERS}/hardcoded-claim"),
            Value::Null,
        )
        .await;
    browser.tap("#sso", "Sign in with");
    browser.wait_for("body > footer", OWNER);
    assert!(site.daemon.events("api.provider_unavailable").is_empty());

    drop(keycloak);
    preview_later(&mut browser);
    browser.confirm("Approve", "the provider is down too");
    browser.close_accepted();
    browser.tap("#signout", "Sign out");
    browser.tap("#sso", "Sign in with");
    browser.wait_for("#signin .callout", "tokens and certificates still work");
    browser.shoot_all("sso-down");
    browser.sign_in(&site, "bob");
    browser.tap(".offers button", "Approve");
    browser.confirm("Approve", "agreed");
    browser.close_accepted();
    browser.wait_for("h1", "succeeded");
}
