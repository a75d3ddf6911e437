//! The client of an OpenID Connect provider: the authorization code flow with PKCE, and refresh.
//!
//! The provider is contacted only on behalf of a browser, and nothing of it is cached. So it cannot
//! delay a start, and a new signing key works at once.

use std::collections::BTreeSet;
use std::time::Duration;

use openid::biscuit::jwa::{Algorithm, SignatureAlgorithm};
use openid::biscuit::jwk::{AlgorithmParameters, JWK, JWKSet};
use openid::{
    Bearer, Client, CompactJson, Discovered, Empty, IdToken, Options, Pkce, PkceSha256,
    StandardClaims, validation,
};
use pointsman_base::percent_encoded;
use pointsman_config::Oidc;
use pointsman_io::{Clock, Deadline, Net, read_secret, web};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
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
    /// `None`: the provider has not sent the claim.
    pub(super) groups: Option<BTreeSet<String>>,
    /// The first ID token had no groups.
    needs_userinfo: bool,
    /// `None`: the provider has issued no refresh token.
    refresh_token: Option<String>,
}

impl User {
    /// Whether the provider can be asked about the user again.
    pub(super) fn can_be_refreshed(&self) -> bool {
        self.refresh_token.is_some()
    }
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

/// One attempt to sign in. Only the browser's tab keeps its secret, so strangers cannot fill a
/// table of attempts, and a code is useless in any other tab.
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
pub(super) async fn authorization_url(
    net: &Net,
    oidc: &Oidc,
    attempt: &Attempt,
) -> Result<Url, Failure> {
    let client = discover(net, oidc, Some(attempt), Clock.deadline(WAIT)).await?;
    let mut url = client.auth_url(&Options {
        scope: Some(scopes(&oidc.issuer, &oidc.scopes).join(" ")),
        state: Some(attempt.state()),
        nonce: Some(attempt.derive("nonce")),
        ..Options::default()
    });
    url.query_pairs_mut()
        .extend_pairs(refresh_parameters(&oidc.issuer));
    Ok(url)
}

fn is_google(issuer: &Url) -> bool {
    issuer.host_str() == Some("accounts.google.com")
}

fn scopes<'a>(issuer: &Url, configured: &'a [String]) -> Vec<&'a str> {
    let mut scopes = vec!["openid"];
    scopes.extend(
        configured
            .iter()
            .map(String::as_str)
            .filter(|it| *it != "openid"),
    );

    // Google rejects `offline_access`. It has no `preferred_username`, so only `email` gives a user
    // a name.
    if is_google(issuer) {
        scopes.retain(|it| !matches!(*it, "offline_access" | "email"));
        scopes.push("email");
    }

    scopes
}

/// The parameters that request a refresh token.
///
/// A provider ignores a parameter that it does not know (RFC 6749 §3.1), so all get `access_type`.
/// Google issues the token only when the user consents, and by default asks for consent only at the
/// first sign-in. Other providers do not get `prompt`, because they may refuse a user who is not
/// allowed to consent.
fn refresh_parameters(issuer: &Url) -> &'static [(&'static str, &'static str)] {
    if is_google(issuer) {
        &[("access_type", "offline"), ("prompt", "consent")]
    } else {
        &[("access_type", "offline")]
    }
}

/// Exchanges the code with which the browser has returned.
pub(super) async fn redeem(
    net: &Net,
    oidc: &Oidc,
    attempt: &Attempt,
    code: &str,
) -> Result<User, Failure> {
    let deadline = Clock.deadline(WAIT);
    let client = token_client(net, oidc, deadline).await?;
    let verifier = attempt.derive("verifier");
    let form = [
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", &attempt.page),
        ("code_verifier", &verifier),
    ];
    let grant = request_token(&client, &form, deadline).await?;
    let mut user = verify(&client, oidc, &grant, Some(&attempt.derive("nonce")))?;
    if user.groups.is_none() {
        user.groups = groups_in_userinfo(&client, oidc, &grant, &user.subject, deadline).await?;
        user.needs_userinfo = true;
    }

    Ok(user)
}

/// Asks whether a user is still signed in, and in which groups. `on_unavailable` hears why only the
/// groups stay unknown.
pub(super) async fn refresh(
    net: &Net,
    oidc: &Oidc,
    user: User,
    on_unavailable: fn(&str),
) -> Result<User, Failure> {
    let Some(token) = user.refresh_token.clone() else {
        return Ok(user);
    };

    let deadline = Clock.deadline(WAIT);
    let client = token_client(net, oidc, deadline).await?;
    let mut grant = request_token(
        &client,
        &[("grant_type", "refresh_token"), ("refresh_token", &token)],
        deadline,
    )
    .await?;
    grant.refresh_token.get_or_insert(token);

    // OpenID Connect Core §12.2: the response need not have an ID token.
    let mut current = match grant.id_token {
        None => User {
            refresh_token: grant.refresh_token.clone(),
            ..user.clone()
        },
        Some(_) => User {
            needs_userinfo: user.needs_userinfo,
            ..verify(&client, oidc, &grant, None)?
        },
    };

    if current.subject != user.subject {
        return Err(refused("its subject has changed"));
    }

    if user.needs_userinfo {
        current.groups =
            match groups_in_userinfo(&client, oidc, &grant, &user.subject, deadline).await {
                // The old refresh token may be spent, so the new one must be kept.
                Err(Failure::Unavailable(why)) => {
                    on_unavailable(&why);
                    user.groups
                }
                groups => groups?,
            };
    } else if current.groups.is_none() {
        // A refreshed ID token may have fewer claims than the first one, as at Google. But the
        // claim may also be missing because the user has left all groups, so the old groups do not
        // count while userinfo is unavailable.
        match groups_in_userinfo(&client, oidc, &grant, &user.subject, deadline).await {
            Err(Failure::Unavailable(_)) => {}
            groups => current.groups = groups?,
        }
    }

    Ok(current)
}

/// The library's own request loses the errors that RFC 6749 does not list, and providers use those
/// for a blocked user.
async fn request_token(
    client: &Client,
    form: &[(&str, &str)],
    deadline: Deadline,
) -> Result<Bearer, Failure> {
    let offers = |method: &str| {
        client
            .config()
            .token_endpoint_auth_methods_supported
            .iter()
            .flatten()
            .any(|it| it == method)
    };

    let is_about_client = |error: &str| {
        matches!(
            error,
            "invalid_client" | "unauthorized_client" | "unsupported_grant_type"
        )
    };
    let only_posts = offers("client_secret_post") && !offers("client_secret_basic");
    let (mut status, mut answer) = post_form(client, form, only_posts, deadline).await?;

    // A provider that offers both may allow only one for this client.
    if !only_posts
        && offers("client_secret_post")
        && answer["error"].as_str().is_some_and(is_about_client)
    {
        (status, answer) = post_form(client, form, true, deadline).await?;
    }

    let Some(error) = answer["error"].as_str() else {
        return serde_json::from_value(answer)
            .map_err(|_| unavailable(format!("status {status} without a token")));
    };

    let why = answer["error_description"]
        .as_str()
        .map_or_else(|| error.to_owned(), |it| format!("{error}: {it}"));
    let is_temporary = matches!(
        error,
        "server_error" | "temporarily_unavailable" | "slow_down"
    ) || !matches!(status.as_u16(), 200 | 400 | 401 | 403);
    Err(match error {
        _ if is_about_client(error) => {
            unavailable(format!("{why}; check `client_id` and `client_secret`"))
        }
        _ if is_temporary && error != "invalid_grant" => {
            unavailable(format!("status {status}: {why}"))
        }
        _ => Failure::Refused(format!("the provider has refused the sign-in ({why})")),
    })
}

async fn post_form(
    client: &Client,
    form: &[(&str, &str)],
    has_secret_in_body: bool,
    deadline: Deadline,
) -> Result<(StatusCode, Value), Failure> {
    let encoded = |text: &str| percent_encoded(text, b"~");
    let id = &*client.client_id;
    let secret = client.client_secret.as_deref().unwrap_or_default();
    let mut form = form.to_vec();
    let mut request = client
        .http_client
        .post(client.config().token_endpoint.clone());
    if has_secret_in_body {
        form.extend([("client_id", id), ("client_secret", secret)]);
    } else {
        // RFC 6749 §2.3.1 encodes both here as well.
        request = request.basic_auth(encoded(id), Some(encoded(secret)));
    }

    let body = Vec::from_iter(
        form.iter()
            .map(|(key, value)| format!("{key}={}", encoded(value))),
    )
    .join("&");
    exchange(
        request
            .header("content-type", "application/x-www-form-urlencoded")
            .body(body),
        deadline,
    )
    .await
}

async fn exchange(
    request: RequestBuilder,
    deadline: Deadline,
) -> Result<(StatusCode, Value), Failure> {
    let response = request
        .header("accept", "application/json")
        .timeout(deadline.left())
        .send()
        .await;
    let response = response.map_err(|why| {
        if why.is_timeout() {
            unavailable("no answer in time")
        } else {
            unavailable(why)
        }
    })?;
    Ok((response.status(), response.json().await.unwrap_or_default()))
}

/// OpenID Connect Core §5.3.
async fn groups_in_userinfo(
    client: &Client,
    oidc: &Oidc,
    grant: &Bearer,
    subject: &str,
    deadline: Deadline,
) -> Result<Option<BTreeSet<String>>, Failure> {
    let Some(url) = client
        .config()
        .userinfo_endpoint
        .as_ref()
        .filter(|it| it.scheme() == "https")
    else {
        return Ok(None);
    };
    match exchange(
        client
            .http_client
            .get(url.clone())
            .bearer_auth(&grant.access_token),
        deadline,
    )
    .await?
    {
        (StatusCode::OK, Value::Object(claims))
            if claims.get("sub").is_some_and(|it| it == subject) =>
        {
            Ok(groups(&claims, &oidc.groups_claim))
        }
        (StatusCode::OK, Value::Object(_)) => {
            Err(Failure::Refused(format!("{url} describes another user")))
        }
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Ok(None),
        (status, _) => Err(unavailable(format!(
            "{url} answers with status {status}, and without claims in JSON"
        ))),
    }
}

async fn discover(
    net: &Net,
    oidc: &Oidc,
    attempt: Option<&Attempt>,
    deadline: Deadline,
) -> Result<Client, Failure> {
    // The library's own discovery would keep the slash with which some issuers end.
    let url = format!(
        "{}/.well-known/openid-configuration",
        oidc.issuer.as_str().trim_end_matches('/')
    );
    let document: openid::Config =
        fetch(net, oidc, url.parse().map_err(unavailable)?, deadline).await?;
    if document.issuer != oidc.issuer {
        return Err(unavailable(format!(
            "it calls itself {}: write that as `api.oidc.issuer`",
            document.issuer
        )));
    }

    if let Some(url) = [
        &document.authorization_endpoint,
        &document.token_endpoint,
        &document.jwks_uri,
    ]
    .into_iter()
    .find(|url| url.scheme() != "https")
    {
        return Err(unavailable(format!("its endpoint {url} has no TLS")));
    }

    let http = web::client(
        net,
        &Method::POST,
        &document.token_endpoint,
        oidc.ca.as_deref(),
        deadline,
    )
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

/// The keys are fetched before a code or a refresh token is spent, because either may work only
/// once.
async fn token_client(net: &Net, oidc: &Oidc, deadline: Deadline) -> Result<Client, Failure> {
    let mut client = discover(net, oidc, None, deadline).await?;
    let set: Value = fetch(net, oidc, client.config().jwks_uri.clone(), deadline).await?;

    // A key of another kind must not make the whole set unreadable.
    let keys = set["keys"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|key| JWK::<Empty>::deserialize(key).ok());
    client.jwks = Some(JWKSet {
        keys: keys.collect(),
    });
    let secret = read_secret(&oidc.client_secret, deadline)
        .await
        .map_err(unavailable)?;
    client.client_secret = Some(secret.reveal().to_owned());
    Ok(client)
}

async fn fetch<T: DeserializeOwned>(
    net: &Net,
    oidc: &Oidc,
    url: Url,
    deadline: Deadline,
) -> Result<T, Failure> {
    let request = web::Request {
        method: Method::GET,
        url,
        headers: Default::default(),
        body: None,
    };
    let answer = web::send_trusting(net, request, oidc.ca.as_deref(), deadline)
        .await
        .map_err(unavailable)?;
    if !answer.status.is_success() {
        return Err(unavailable(format!(
            "{} answers with status {}",
            answer.url, answer.status
        )));
    }

    serde_json::from_str(&answer.body)
        .map_err(|why| unavailable(format!("{} cannot be read: {why}", answer.url)))
}

/// Checks the signature. The library's own check lacks RSA-PSS.
fn decode(client: &Client, encoded: &str) -> Result<IdToken<Claims>, Failure> {
    use SignatureAlgorithm::{PS256, PS384, PS512, RS256, RS384, RS512};
    let token = IdToken::<Claims>::new_encoded(encoded);
    let algorithm = token
        .unverified_header()
        .map_err(refused)?
        .registered
        .algorithm;
    if ![RS256, RS384, RS512, PS256, PS384, PS512].contains(&algorithm) {
        return Err(refused(
            "it must be signed with RSA, such as RS256 or PS256",
        ));
    }

    let keys = client.jwks.iter().flat_map(|it| &it.keys);
    let mut keys = keys.filter(|key| {
        key.common
            .algorithm
            .is_none_or(|it| it == Algorithm::Signature(algorithm))
    });
    let decoded = keys.find_map(|key| match &key.algorithm {
        AlgorithmParameters::RSA(key) => token.decode(&key.jws_public_key_secret(), algorithm).ok(),
        _ => None,
    });
    decoded.ok_or_else(|| refused("none of the provider's keys has signed it"))
}

fn verify(
    client: &Client,
    oidc: &Oidc,
    grant: &Bearer,
    nonce: Option<&str>,
) -> Result<User, Failure> {
    let token = decode(
        client,
        grant
            .id_token
            .as_ref()
            .ok_or_else(|| refused("the provider has sent none"))?,
    )?;
    let Claims(claims) = token.payload().map_err(refused)?;

    // The library would also parse the profile, and refuse a user whose picture is no URL.
    let checked = ["iss", "sub", "aud", "azp", "exp", "iat", "nonce"]
        .into_iter()
        .filter_map(|key| Some((key, claims.get(key)?.clone())));
    let standard: StandardClaims = serde_json::from_value(checked.collect()).map_err(refused)?;
    validation::validate_token_issuer(&standard, client.config()).map_err(refused)?;
    validation::validate_token_aud(&standard, &oidc.client_id).map_err(|_| {
        refused(format!(
            "its audience is not the client `{}`",
            oidc.client_id
        ))
    })?;
    validation::validate_token_nonce(&standard, nonce).map_err(refused)?;
    validation::validate_token_exp(&standard, None)
        .map_err(|why| refused(format!("{why}; check the clocks")))?;
    let text = |key: &str| claims.get(key)?.as_str().filter(|text| !text.is_empty());
    let name = text("preferred_username")
        .or(text("email"))
        .unwrap_or("user")
        .chars()
        .take(NAME_MAX);
    Ok(User {
        subject: text("sub")
            .ok_or_else(|| refused("it has no subject"))?
            .to_owned(),
        name: name
            .map(|char| {
                if char.is_ascii_alphanumeric() || "-.@".contains(char) {
                    char
                } else {
                    '_'
                }
            })
            .collect(),
        groups: groups(claims, &oidc.groups_claim),
        needs_userinfo: false,
        refresh_token: grant.refresh_token.clone(),
    })
}

/// A name with dots is that of a claim, as in a URL, or else a path. Some providers send a single
/// group without a list.
fn groups(claims: &Map<String, Value>, name: &str) -> Option<BTreeSet<String>> {
    let Some(value) = claims.get(name) else {
        let (first, rest) = name.split_once('.')?;
        return groups(claims.get(first)?.as_object()?, rest);
    };

    let list = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    Some(
        list.iter()
            .filter_map(|group| Some(group.as_str()?.to_owned()))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_google_is_asked_for_consent_and_never_for_the_scope_that_it_rejects() {
        let configured = ["profile", "offline_access", "openid"].map(str::to_owned);

        let google = Url::parse("https://accounts.google.com").unwrap();
        assert_eq!(scopes(&google, &configured), ["openid", "profile", "email"]);
        assert_eq!(
            refresh_parameters(&google),
            [("access_type", "offline"), ("prompt", "consent")]
        );

        let other = Url::parse("https://id.example.com/accounts.google.com").unwrap();
        assert_eq!(
            scopes(&other, &configured),
            ["openid", "profile", "offline_access"]
        );
        assert_eq!(refresh_parameters(&other), [("access_type", "offline")]);
    }
}
