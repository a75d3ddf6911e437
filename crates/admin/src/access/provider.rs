//! The client of an OpenID Connect provider: the authorization code flow with PKCE, and refresh.
//!
//! The provider is contacted only on behalf of a browser, and nothing of it is cached. So it cannot delay a start, and a
//! new signing key works at once.

use std::collections::BTreeSet;
use std::time::Duration;

use openid::biscuit::jwk::{AlgorithmParameters, JWK, JWKSet};
use openid::error::ClientError;
use openid::{
    Bearer, Client, CompactJson, Discovered, Empty, IdToken, OAuth2ErrorCode, Options, Pkce, PkceSha256,
    StandardClaims, validation,
};
use pointsman_base::percent_encoded;
use pointsman_config::Oidc;
use pointsman_io::{Clock, Deadline, Net, read_secret, web};
use reqwest::{Method, Url};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::login::hash;

/// The longest time for all requests of one step.
const WAIT: Duration = Duration::from_secs(10);
/// Most characters of the name that an unlinked user is shown with.
const NAME_MAX: usize = 63;

/// What the provider says about a user.
#[derive(Clone)]
pub(super) struct User {
    pub(super) subject: String,
    /// Only to be shown: users may choose it.
    pub(super) name: String,
    /// `None`: the ID token lacks the claim.
    pub(super) groups: Option<BTreeSet<String>>,
    /// `None`: the provider has issued no refresh token.
    refresh_token: Option<String>,
}

pub(super) enum Failure {
    /// The provider has refused the user, or its ID token is not valid.
    Refused(String),
    /// Nothing is known about the user.
    Unavailable(String),
}

fn refused(why: impl ToString) -> Failure {
    Failure::Refused(format!("the ID token is not valid: {}", why.to_string()))
}

fn unavailable(why: impl ToString) -> Failure {
    Failure::Unavailable(why.to_string())
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::OAuth2(why) if why.error == OAuth2ErrorCode::InvalidGrant => {
                Self::Refused(format!("the provider has refused the sign-in: {why}"))
            }
            ClientError::OAuth2(why) => unavailable(format!("{why}; check `client_id` and `client_secret`")),
            other => unavailable(other),
        }
    }
}

/// One attempt to sign in. Only the browser's tab keeps its secret, so strangers cannot fill a table of attempts, and a
/// code is useless in any other tab.
pub(super) struct Attempt {
    pub(super) secret: String,
    pub(super) page: String,
}

impl Attempt {
    pub(super) fn state(&self) -> String {
        self.derive("state")
    }

    fn derive(&self, purpose: &str) -> String {
        hash(&format!("{purpose} {}", self.secret))
    }
}

#[derive(Serialize, Deserialize)]
struct Claims(Map<String, Value>);

impl CompactJson for Claims {}

/// Where the browser signs in.
pub(super) async fn authorization_url(net: &Net, oidc: &Oidc, attempt: &Attempt) -> Result<Url, Failure> {
    let client = discover(net, oidc, Some(attempt), Clock.deadline(WAIT)).await?;
    let scopes =
        std::iter::once("openid").chain(oidc.scopes.iter().map(String::as_str).filter(|it| *it != "openid"));
    Ok(client.auth_url(&Options {
        scope: Some(Vec::from_iter(scopes).join(" ")),
        state: Some(attempt.state()),
        nonce: Some(attempt.derive("nonce")),
        ..Options::default()
    }))
}

/// Exchanges the code with which the browser has returned.
pub(super) async fn redeem(net: &Net, oidc: &Oidc, attempt: &Attempt, code: &str) -> Result<User, Failure> {
    let deadline = Clock.deadline(WAIT);
    let client = token_client(net, oidc, Some(attempt), deadline).await?;
    let grant =
        deadline.bound(client.request_token(code)).await.map_err(|_| unavailable("no answer in time"))??;
    verify(&client, oidc, grant, Some(&attempt.derive("nonce")))
}

/// Asks whether a user is still signed in, and in which groups.
pub(super) async fn refresh(net: &Net, oidc: &Oidc, user: User) -> Result<User, Failure> {
    let Some(token) = user.refresh_token.clone() else { return Ok(user) };
    let deadline = Clock.deadline(WAIT);
    let client = token_client(net, oidc, None, deadline).await?;
    let mut grant = deadline
        .bound(request_refresh(&client, &token))
        .await
        .map_err(|_| unavailable("no answer in time"))??;
    grant.refresh_token.get_or_insert(token);
    // OpenID Connect Core §12.2: the response need not have an ID token.
    if grant.id_token.is_none() {
        return Ok(User { refresh_token: grant.refresh_token, ..user });
    }
    let current = verify(&client, oidc, grant, None)?;
    if current.subject != user.subject {
        return Err(refused("its subject has changed"));
    }
    Ok(current)
}

/// The library's own request loses the errors that RFC 6749 does not list, and providers use those for a blocked user.
async fn request_refresh(client: &Client, token: &str) -> Result<Bearer, Failure> {
    let request = client
        .http_client
        .post(client.config().token_endpoint.clone())
        .basic_auth(&client.client_id, client.client_secret.as_ref())
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!("grant_type=refresh_token&refresh_token={}", percent_encoded(token, b"")));
    let response = request.send().await.map_err(unavailable)?;
    let status = response.status();
    let answer: Value = response.json().await.unwrap_or_default();
    match answer["error"].as_str() {
        Some(
            error @ ("invalid_grant"
            | "access_denied"
            | "unauthorized"
            | "interaction_required"
            | "login_required"),
        ) => Err(Failure::Refused(format!("the provider has refused to continue it ({error})"))),
        Some(error) => Err(unavailable(format!("status {status}: {error}"))),
        None => serde_json::from_value(answer)
            .map_err(|_| unavailable(format!("status {status} without a token"))),
    }
}

async fn discover(
    net: &Net,
    oidc: &Oidc,
    attempt: Option<&Attempt>,
    deadline: Deadline,
) -> Result<Client, Failure> {
    // The library's own discovery would keep the slash with which some issuers end.
    let url = format!("{}/.well-known/openid-configuration", oidc.issuer.as_str().trim_end_matches('/'));
    let document: openid::Config = fetch(net, oidc, url.parse().map_err(unavailable)?, deadline).await?;
    if document.issuer != oidc.issuer {
        return Err(unavailable(format!(
            "it calls itself {}: write that as `api.oidc.issuer`",
            document.issuer
        )));
    }
    if let Some(url) = [&document.authorization_endpoint, &document.token_endpoint, &document.jwks_uri]
        .into_iter()
        .find(|url| url.scheme() != "https")
    {
        return Err(unavailable(format!("its endpoint {url} has no TLS")));
    }
    let http = web::client(net, &Method::POST, &document.token_endpoint, oidc.ca.as_deref(), deadline)
        .await
        .map_err(unavailable)?;
    let mut client = Client::new(
        Discovered::from(document),
        oidc.client_id.clone(),
        None,
        attempt.map(|it| it.page.clone()),
        http,
        None,
    );
    client.pkce = attempt.map(|it| Pkce::S256(PkceSha256::replicate(it.derive("verifier"))));
    Ok(client)
}

/// The keys are fetched before a code or a refresh token is spent, because either may work only once.
async fn token_client(
    net: &Net,
    oidc: &Oidc,
    attempt: Option<&Attempt>,
    deadline: Deadline,
) -> Result<Client, Failure> {
    let mut client = discover(net, oidc, attempt, deadline).await?;
    let set: Value = fetch(net, oidc, client.config().jwks_uri.clone(), deadline).await?;
    // A key of another kind must not make the whole set unreadable.
    let keys =
        set["keys"].as_array().into_iter().flatten().filter_map(|key| JWK::<Empty>::deserialize(key).ok());
    client.jwks = Some(JWKSet {
        keys: keys.filter(|key| matches!(key.algorithm, AlgorithmParameters::RSA(_))).collect(),
    });
    let secret = read_secret(&oidc.client_secret, deadline).await.map_err(unavailable)?;
    // RFC 6749 §2.3.1; the library leaves this out.
    client.client_id = percent_encoded(&oidc.client_id, b"~");
    client.client_secret = Some(percent_encoded(secret.reveal(), b"~"));
    Ok(client)
}

async fn fetch<T: DeserializeOwned>(
    net: &Net,
    oidc: &Oidc,
    url: Url,
    deadline: Deadline,
) -> Result<T, Failure> {
    let request = web::Request { method: Method::GET, url, headers: Default::default(), body: None };
    let answer = web::send_trusting(net, request, oidc.ca.as_deref(), deadline).await.map_err(unavailable)?;
    if !answer.status.is_success() {
        return Err(unavailable(format!("{} answers with status {}", answer.url, answer.status)));
    }
    serde_json::from_str(&answer.body)
        .map_err(|why| unavailable(format!("{} cannot be read: {why}", answer.url)))
}

fn verify(client: &Client, oidc: &Oidc, mut grant: Bearer, nonce: Option<&str>) -> Result<User, Failure> {
    let mut token = IdToken::<Claims>::new_encoded(
        &grant.id_token.take().ok_or_else(|| refused("the provider has sent none"))?,
    );
    client
        .decode_token(&mut token)
        .map_err(|why| refused(format!("{why}; it must be signed with RS256, RS384 or RS512")))?;
    let Claims(claims) = token.payload().map_err(refused)?;
    // The library would also parse the profile, and refuse a user whose picture is no URL.
    let checked = ["iss", "sub", "aud", "azp", "exp", "iat", "nonce"]
        .into_iter()
        .filter_map(|key| Some((key, claims.get(key)?.clone())));
    let standard: StandardClaims = serde_json::from_value(checked.collect()).map_err(refused)?;
    validation::validate_token_issuer(&standard, client.config()).map_err(refused)?;
    validation::validate_token_aud(&standard, &oidc.client_id)
        .map_err(|_| refused(format!("its audience is not the client `{}`", oidc.client_id)))?;
    validation::validate_token_nonce(&standard, nonce).map_err(refused)?;
    validation::validate_token_exp(&standard, None)
        .map_err(|why| refused(format!("{why}; check the clocks")))?;
    let text = |key: &str| claims.get(key)?.as_str().filter(|text| !text.is_empty());
    let name = text("preferred_username").or(text("email")).unwrap_or("user").chars().take(NAME_MAX);
    Ok(User {
        subject: text("sub").ok_or_else(|| refused("it has no subject"))?.to_owned(),
        name: name
            .map(|char| if char.is_ascii_alphanumeric() || "-.@".contains(char) { char } else { '_' })
            .collect(),
        groups: groups(claims, &oidc.groups_claim),
        refresh_token: grant.refresh_token,
    })
}

/// A name with dots is that of a claim, as in a URL, or else a path. Some providers send a single group without a list.
fn groups(claims: &Map<String, Value>, name: &str) -> Option<BTreeSet<String>> {
    let Some(value) = claims.get(name) else {
        let (first, rest) = name.split_once('.')?;
        return groups(claims.get(first)?.as_object()?, rest);
    };
    let list = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    Some(list.iter().filter_map(|group| Some(group.as_str()?.to_owned())).collect())
}
