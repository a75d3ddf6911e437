//! Reads the status of a member, with a login where etcd demands one.
//!
//! Since 3.4.42, 3.5.28 and 3.6.0, an etcd with authentication shows its status only to a user. But
//! a login needs a quorum, so there may be no valid token just when the quorum is lost: after a
//! restart of the daemon or of the member, or once the token has expired. A member that refuses its
//! status is therefore first asked whether it has a leader, which it answers without a login. Only
//! a member with a leader is asked for a token.

use std::time::Duration;

use hyper::header::HeaderValue;
use hyper::{Method, StatusCode};
use pointsman_cluster::{Facts, RaftFacts};
use pointsman_config::{EtcdOptions, EtcdUser, Member};
use pointsman_io::http::Answer;
use pointsman_io::{Contact, Failure, FailureClass, Net};
use reqwest::Url;

use super::gateway::{
    GatewayError, NO_LEADER, REQUIRE_LEADER, Status, api, complaint, gateway_error,
};
use super::{certificate, user};
use crate::cluster::api::Api;

const PATH: &str = "/v3/maintenance/status";
/// Errors of a member that are kept.
const ERRORS_MAX: usize = 16;

/// Reads a member's own status.
pub(in crate::cluster) async fn status(
    net: &Net,
    options: &EtcdOptions,
    group: &[Member],
    url: &Url,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    facts(
        &api(net, options, url),
        options.user.as_ref(),
        group,
        contact,
    )
    .await
    .map(Facts::Raft)
}

/// Reads the status of any server that embeds etcd.
pub(in crate::cluster) async fn facts(
    api: &Api<'_>,
    user: Option<&EtcdUser>,
    group: &[Member],
    contact: &mut Contact,
) -> Result<RaftFacts, Failure> {
    let answer = user::post_without_login(api, user, contact, PATH, "{}").await?;
    if certificate::is_wanted(api, user, &answer) {
        return facts_by_certificate(api, contact).await;
    }
    let Some(error) = gateway_error(&answer).filter(GatewayError::about_credentials) else {
        return read(api, &answer);
    };

    if lacks_leader(api, contact).await? {
        return Ok(leaderless());
    }
    if user.is_none() || error.is_permission_denied() {
        return Err(refusal(api, &error));
    }

    match user::post(api, user, group, contact, PATH, "{}").await {
        Ok(answer) => read(api, &answer),
        // The member has just answered, so it must not count as silent. It may have lost its leader
        // a moment ago.
        Err(Failure {
            class: FailureClass::Silent,
            description,
        }) => Err(Failure::unmeasured(format!(
            "the login at {} hangs: {description}",
            api.place()
        ))),
        Err(failure) => Err(failure),
    }
}

async fn facts_by_certificate(api: &Api<'_>, contact: &mut Contact) -> Result<RaftFacts, Failure> {
    match certificate::status(api, contact).await? {
        Ok(status) => Ok(facts_of(status)),
        Err(error) if !error.about_credentials() => Err(Failure::malformed(format!(
            "{} says: {}",
            api.place(),
            error.message
        ))),
        Err(_) if certificate::lacks_leader(api, contact).await? => Ok(leaderless()),
        Err(error) => Err(refusal(api, &error)),
    }
}

/// Whether a member says that it has no leader. etcd checks this before it looks for a user.
async fn lacks_leader(api: &Api<'_>, contact: &mut Contact) -> Result<bool, Failure> {
    let header = Some((REQUIRE_LEADER, HeaderValue::from_static("true")));
    let answer = api
        .send_as(
            contact,
            Method::POST,
            &api.at(PATH)?,
            "{}".to_owned(),
            header,
        )
        .await?;
    Ok(gateway_error(&answer).is_some_and(|error| error.message == NO_LEADER))
}

/// The facts of a member that tells us only that it has no leader.
fn leaderless() -> RaftFacts {
    RaftFacts {
        vote_unknown: true,
        errors: vec![NO_LEADER.to_owned()],
        ..RaftFacts::default()
    }
}

/// The failure for a status that etcd does not show to us, with the fix.
fn refusal(api: &Api<'_>, error: &GatewayError) -> Failure {
    let fix = if error.is_permission_denied() {
        "this version shows its status only to the role `root`. Upgrade etcd to 3.5.32, 3.6.12 or \
         later, or run `etcdctl user grant-role USER root`"
    } else {
        "set `username` and `password`, or use a client certificate whose common name is a user"
    };
    Failure::denied(format!(
        "{} refuses its status ({}): {fix}",
        api.place(),
        error.message
    ))
}

fn read(api: &Api<'_>, answer: &Answer) -> Result<RaftFacts, Failure> {
    if answer.status != StatusCode::OK {
        return Err(match gateway_error(answer) {
            Some(error) if error.is_permission_denied() => refusal(api, &error),
            _ => complaint(api, answer),
        });
    }

    let status: Status = api.parse(answer)?;

    // Another service may answer every request with 200 and a JSON object.
    if status.header.cluster_id == 0 || status.header.member_id == 0 {
        return Err(api.invalid_response(answer));
    }

    Ok(facts_of(status))
}

fn facts_of(status: Status) -> RaftFacts {
    RaftFacts {
        // The alarms NOSPACE and CORRUPT on one member apply to all.
        refuses_writes: status.errors.iter().any(|error| error.contains("alarm:")),
        cluster: id(status.header.cluster_id),
        member: id(status.header.member_id),
        leader: (status.leader != 0).then(|| id(status.leader)),
        term: status.raft_term,
        index: status.raft_index,
        applied: status.raft_applied_index,
        learner: status.is_learner,
        errors: status.errors.into_iter().take(ERRORS_MAX).collect(),
        ..RaftFacts::default()
    }
}

/// Formats an id as `etcdctl` does.
fn id(number: u64) -> String {
    format!("{number:x}")
}
