//! An OpenID Connect provider that issues whatever a test wants, also tokens that no real one
//! would.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use data_encoding::BASE64URL_NOPAD as BASE64;
use hyper::server::conn::http1;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use ring::rsa::{KeyPair, PublicKeyComponents};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};

use super::site::{Answer, Site};
use crate::common::find;
use crate::common::servers::{Server, acceptor};

/// It has characters that must be encoded.
pub const SECRET: &str = "a+b/c%d:e";

pub struct Provider {
    pub state: Arc<Mutex<State>>,
    server: Server,
}

pub struct State {
    /// Claims of the next ID tokens, which replace the valid ones. With `forged`, the signature is
    /// wrong. `userinfo` is the answer of that endpoint.
    pub claims: Value,
    pub hangs: bool,
    /// It takes the secret only in the form.
    pub wants_post: bool,
    /// As at Google, a refresh token needs `access_type=offline`.
    pub wants_access_type: bool,
    /// As at Entra ID, a refresh token needs the scope `offline_access`.
    pub wants_offline_scope: bool,
    issuer: String,
    key: KeyPair,
    /// The query of the last authorization request.
    asked: BTreeMap<String, String>,
}

/// Lets the group `sre` sign in with the role `alice`, and links the person `alice` to a subject.
pub fn configure(site: &Site, issuer: &str, subject: &str) {
    site.daemon.write("secret", SECRET);
    let oidc = json!({
        "issuer": issuer, "client_id": "pointsman", "client_secret": {"file": "secret"}, "ca": "ca.pem",
        "groups": {"sre": ["alice"]}, "persons": {"alice": subject},
    });
    site.daemon
        .edit("  roles:\n", &format!("  oidc: {oidc}\n  roles:\n"));
    site.daemon.run(&["reload"]);
}

fn query(url: &str) -> BTreeMap<String, String> {
    Url::parse(url)
        .unwrap()
        .query_pairs()
        .into_owned()
        .collect()
}

impl Provider {
    pub async fn start(site: &Site) -> Self {
        let pem = Command::new(find("openssl", "openssl", &[]))
            .args(["genpkey", "-algorithm", "RSA"])
            .output()
            .unwrap()
            .stdout;
        let key = KeyPair::from_pkcs8(
            PrivatePkcs8KeyDer::from_pem_slice(&pem)
                .unwrap()
                .secret_pkcs8_der(),
        )
        .unwrap();
        let state = Arc::new(Mutex::new(State {
            claims: json!({}),
            hangs: false,
            wants_post: false,
            wants_access_type: false,
            wants_offline_scope: false,
            issuer: String::new(),
            key,
            asked: BTreeMap::new(),
        }));
        let tls = acceptor(&(site.path("api.pem").into(), site.path("api.pem").into()));
        let shared = Arc::clone(&state);
        let server = Server::start(move |stream| {
            let tls = tls.clone();
            let state = Arc::clone(&shared);
            async move {
                let Ok(stream) = tls.accept(stream).await else {
                    return;
                };

                let service = hyper::service::service_fn(|request: Request<_>| {
                    serve(Arc::clone(&state), request.map(Body::new))
                });
                let _ = http1::Builder::new()
                    .serve_connection(hyper_util::rt::TokioIo::new(stream), service)
                    .await;
            }
        })
        .await;

        // Some providers' issuers end with a slash.
        let issuer = format!("https://127.0.0.1:{}/staff/", server.port());
        configure(site, &issuer, "1");
        state.lock().unwrap().issuer = issuer;
        Self { state, server }
    }

    pub fn contacts(&self) -> usize {
        self.server.connections()
    }

    /// Signs in as the console does. A claim `state` also replaces the parameter with which the
    /// browser returns.
    pub fn sign_in(&self, site: &Site, claims: Value) -> Answer {
        let page = format!("https://{}/", site.api);
        let started = site
            .connect()
            .ask(
                "POST /v1/sign-in/start",
                "",
                &json!({"page": page}).to_string(),
            )
            .json();
        let asked = query(
            started["url"]
                .as_str()
                .unwrap_or_else(|| panic!("{started}")),
        );
        let returned = claims["state"].as_str().unwrap_or(&asked["state"]);
        let finish =
            json!({"page": page, "secret": started["secret"], "state": returned, "code": "code"});
        self.state.lock().unwrap().asked = asked;
        self.state.lock().unwrap().claims = claims;
        site.connect()
            .ask("POST /v1/sign-in/finish", "", &finish.to_string())
    }
}

async fn serve(
    state: Arc<Mutex<State>>,
    request: Request<Body>,
) -> Result<Response<String>, axum::Error> {
    let (head, body) = request.into_parts();
    let form = query(&format!(
        "form:?{}",
        String::from_utf8_lossy(&to_bytes(body, 4096).await?)
    ));
    if state.lock().unwrap().hangs {
        std::future::pending::<()>().await;
    }

    let state = state.lock().unwrap();
    let url = |path: &str| format!("{}{path}", state.issuer);
    let public = PublicKeyComponents::<Vec<u8>>::from(state.key.public());
    let is_verified = |verifier: &String| {
        BASE64.encode(digest(&SHA256, verifier.as_bytes()).as_ref())
            == state.asked["code_challenge"]
    };
    let answer = match head.uri.path() {
        "/staff/.well-known/openid-configuration" => json!({
            "issuer": url(""), "authorization_endpoint": url("auth"), "token_endpoint": url("token"),
            "jwks_uri": url("keys"), "response_types_supported": ["code"], "userinfo_endpoint": url("user"),
            "token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"],
        }),
        "/staff/keys" => json!({"keys": [
            {"kty": "future"},
            {"kty": "RSA", "n": BASE64.encode(&public.n), "e": BASE64.encode(&public.e)},
        ]}),
        "/staff/user" => state
            .claims
            .get("userinfo")
            .cloned()
            .unwrap_or_else(|| json!({"sub": "1"})),
        _ if state.wants_post && form.get("client_secret").is_none_or(|it| it != SECRET) => {
            json!({"error": "invalid_client"})
        }
        _ if state.claims["error"].is_string() => state.claims.clone(),
        _ if form.contains_key("refresh_token")
            || form.get("code_verifier").is_some_and(is_verified) =>
        {
            let mut grant =
                json!({"access_token": "a", "token_type": "Bearer", "id_token": state.id_token()});
            if state.issues_refresh_token() {
                grant["refresh_token"] = "r".into();
            }
            grant
        }
        _ => json!({"error": "invalid_grant"}),
    };

    Ok(Response::builder()
        .status(if answer["error"].is_string() {
            400
        } else {
            200
        })
        .body(answer.to_string())
        .unwrap())
}

impl State {
    fn issues_refresh_token(&self) -> bool {
        let has_access_type = self
            .asked
            .get("access_type")
            .is_some_and(|it| it == "offline");
        let has_scope = self.asked["scope"]
            .split(' ')
            .any(|it| it == "offline_access");
        (has_access_type || !self.wants_access_type) && (has_scope || !self.wants_offline_scope)
    }

    fn id_token(&self) -> String {
        let mut claims = json!({
            "iss": self.issuer, "sub": "1", "aud": "pointsman", "iat": 0, "exp": 4_000_000_000_u64,
            "nonce": self.asked["nonce"], "groups": ["sre"], "preferred_username": "alice", "picture": "",
        });
        claims
            .as_object_mut()
            .unwrap()
            .extend(self.claims.as_object().unwrap().clone());
        claims
            .as_object_mut()
            .unwrap()
            .retain(|_, value| !value.is_null());
        let header = json!({"alg": claims["alg"].as_str().unwrap_or("RS256")});
        let signed = [&header, &claims]
            .map(|part| BASE64.encode(part.to_string().as_bytes()))
            .join(".");
        let mut signature = vec![0; self.key.public().modulus_len()];
        let message = if claims["forged"] == true {
            "other"
        } else {
            &signed
        };
        self.key
            .sign(
                if header["alg"] == "PS256" {
                    &ring::signature::RSA_PSS_SHA256
                } else {
                    &ring::signature::RSA_PKCS1_SHA256
                },
                &ring::rand::SystemRandom::new(),
                message.as_bytes(),
                &mut signature,
            )
            .unwrap();
        format!(
            "{signed}.{}",
            if header["alg"] == "none" {
                String::new()
            } else {
                BASE64.encode(&signature)
            }
        )
    }
}
