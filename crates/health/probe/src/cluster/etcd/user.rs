//! Authentication by name and password at an etcd that has it enabled.
//!
//! A login yields a token and costs etcd a bcrypt and a raft proposal, so a new token is requested
//! only when the present one is refused. (A simple token expires five minutes after its last use,
//! at a restart, and when its user or password is changed.)

use std::time::Duration;

use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_base::Secret;
use pointsman_config::{EtcdUser, Member};
use pointsman_io::etcd::EtcdErrorKind;
use pointsman_io::http::Answer;
use pointsman_io::{Clock, Contact, Failure, read_secret};
use serde::Deserialize;
use serde_json::json;

use super::gateway::{complaint, gateway_error};
use crate::cluster::api::Api;

/// Sends JSON with POST as this user. If the login fails for lack of a quorum, returns the answer
/// to the login: it is a write that needs a majority, so it means the same.
///
/// A learner accepts tokens but issues none, so the login is then sent to the other members of its
/// `group`.
pub(in crate::cluster) async fn post(
    api: &Api<'_>,
    user: Option<&EtcdUser>,
    group: &[Member],
    contact: &mut Contact,
    path: &str,
    body: &str,
) -> Result<Answer, Failure> {
    let Some(user) = user else {
        return api.post(contact, path, body).await;
    };

    let password = read_secret(&user.password, contact.deadline()).await?;
    let key = token_key(api, user);
    let mut first = true;
    loop {
        // Held during the login, so that other probes of this member wait for the same token.
        let mut place = api.net.tokens().place(&key, contact.deadline()).await?;
        let token = match place.token(&password)? {
            Some(token) => token,
            None => match log_in_to_group(api, group, user, &password, contact).await? {
                LoggedIn::Token(token) => {
                    place.keep(token.clone(), None);
                    token
                }
                LoggedIn::NotNeeded => return api.post(contact, path, body).await,
                LoggedIn::NoQuorum(answer) | LoggedIn::Learner(answer) => return Ok(answer),
                LoggedIn::Denied(failure) => {
                    place.denied(&failure.description);
                    return Err(failure);
                }
            },
        };

        drop(place);
        let answer = post_with_token(api, &token, contact, path, body).await?;
        match gateway_error(&answer) {
            Some(error) if error.about_the_token() => {
                let mut place = api.net.tokens().place(&key, contact.deadline()).await?;
                place.refused(&token, &error.message);
                if !first {
                    return Ok(answer);
                }
                first = false;
            }
            _ => return Ok(answer),
        }
    }
}

/// Sends JSON with POST, with the user's token if there is one. It neither logs in nor waits for
/// the login of another probe, so it does not depend on a quorum.
pub(super) async fn post_without_login(
    api: &Api<'_>,
    user: Option<&EtcdUser>,
    contact: &mut Contact,
    path: &str,
    body: &str,
) -> Result<Answer, Failure> {
    match kept_token(api, user, contact).await {
        Some(token) => post_with_token(api, &token, contact, path, body).await,
        None => api.post(contact, path, body).await,
    }
}

async fn kept_token(api: &Api<'_>, user: Option<&EtcdUser>, contact: &Contact) -> Option<Secret> {
    let user = user?;
    let password = read_secret(&user.password, contact.deadline()).await.ok()?;
    let at_once = Clock.deadline(Duration::ZERO);
    let mut place = api
        .net
        .tokens()
        .place(&token_key(api, user), at_once)
        .await
        .ok()?;
    place.token(&password).ok()?
}

fn token_key(api: &Api<'_>, user: &EtcdUser) -> String {
    format!("etcd {} {}", api.base, user.name)
}

async fn post_with_token(
    api: &Api<'_>,
    token: &Secret,
    contact: &mut Contact,
    path: &str,
    body: &str,
) -> Result<Answer, Failure> {
    let mut header = HeaderValue::from_bytes(token.reveal().as_bytes())
        .map_err(|_| invalid_response(api, "a token that cannot be sent in a header"))?;
    header.set_sensitive(true);
    api.send_as(
        contact,
        Method::POST,
        &api.at(path)?,
        body.to_owned(),
        Some((AUTHORIZATION, header)),
    )
    .await
}

enum LoggedIn {
    Token(Secret),
    /// Authentication is disabled.
    NotNeeded,
    NoQuorum(Answer),
    /// The member is a learner, which serves no logins.
    Learner(Answer),
    Denied(Failure),
}

/// Logs in at a member, or at one of the others if it is a learner.
async fn log_in_to_group(
    api: &Api<'_>,
    group: &[Member],
    user: &EtcdUser,
    password: &Secret,
    contact: &mut Contact,
) -> Result<LoggedIn, Failure> {
    let own = log_in(api, user, password, contact).await?;
    if !matches!(own, LoggedIn::Learner(_)) {
        return Ok(own);
    }

    let others = group
        .iter()
        .filter_map(|member| member.endpoint.url())
        .filter(|url| *url != api.base);
    for base in others {
        // A silent member must leave time for the next one.
        let attempt = &mut Contact::new(contact.deadline().left() / 2);
        match log_in(&Api { base, ..*api }, user, password, attempt).await {
            Ok(LoggedIn::Learner(_) | LoggedIn::NoQuorum(_)) | Err(_) => {}
            Ok(decided) => return Ok(decided),
        }
    }

    Ok(own)
}

async fn log_in(
    api: &Api<'_>,
    user: &EtcdUser,
    password: &Secret,
    contact: &mut Contact,
) -> Result<LoggedIn, Failure> {
    #[derive(Deserialize)]
    struct Given {
        token: String,
    }

    let body = json!({ "name": user.name, "password": password.reveal() }).to_string();
    let answer = api.post(contact, "/v3/auth/authenticate", &body).await?;
    if answer.status == StatusCode::OK {
        // The body contains the token, a secret, so it must not appear in an error message.
        let given: Option<Given> = serde_json::from_slice(&answer.body).ok();
        return match given.filter(|given| !given.token.is_empty()) {
            Some(given) => Ok(LoggedIn::Token(Secret::new(given.token))),
            None => Err(invalid_response(api, "no token after a login")),
        };
    }

    match gateway_error(&answer) {
        Some(error) if error.kind() == EtcdErrorKind::AuthenticationOff => Ok(LoggedIn::NotNeeded),
        Some(error) if error.is_no_quorum() => Ok(LoggedIn::NoQuorum(answer)),
        Some(error) if error.kind() == EtcdErrorKind::Learner => Ok(LoggedIn::Learner(answer)),
        Some(error) if error.about_credentials() => {
            let place = api.place();
            let name = &user.name;
            let description = format!("{place} does not let `{name}` log in: {}", error.message);
            Ok(LoggedIn::Denied(Failure::denied(description)))
        }
        _ => Err(complaint(api, &answer)),
    }
}

fn invalid_response(api: &Api<'_>, what: &str) -> Failure {
    Failure::malformed(format!("{} does not answer like etcd: {what}", api.place()))
}
