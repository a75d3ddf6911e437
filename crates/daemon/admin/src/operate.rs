//! Handlers for exports of zones, backups, tests and upgrades.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use pointsman_base::no_such;
use pointsman_config::Action;
use pointsman_control::{Handle, Reloader, UPGRADE_WAIT_DEFAULT};
use pointsman_decide::{self as decide, RequestReach};
use serde::Deserialize;

use super::access::Caller;
use super::history::until_journaled;
use super::order::OrderAnswer;
use super::problem::{Problem, problem, within};
use crate::audit_layer::Client;

/// How long to wait for a readiness test. It continues after that.
const TEST_WAIT: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
pub(super) struct AskedZone {
    name: String,
}

/// All records of a zone. The HTTP port does not offer them, because the configuration restricts
/// who may fetch a zone.
pub(super) async fn zone(
    State(handle): State<Handle>,
    Query(AskedZone { name }): Query<AskedZone>,
) -> Result<impl IntoResponse, Problem> {
    let table = within(handle.query(|daemon, _| daemon.table().cloned()))
        .await?
        .ok_or(Problem::Stuck)?;
    let text = tokio::task::spawn_blocking(move || decide::zone_text(&table, &name)).await;
    text.map_err(|_| Problem::Stuck)?
        .map(Json)
        .map_err(Problem::NotFound)
}

/// The stored updates of all zones, as keys and values of the state. `check` compares them with
/// other files.
pub(super) async fn updates(State(handle): State<Handle>) -> Result<impl IntoResponse, Problem> {
    let updates = within(handle.query(|daemon, _| daemon.stored_updates().clone())).await?;
    tokio::task::spawn_blocking(move || Json(decide::write_updates(&updates)))
        .await
        .map_err(|_| Problem::Stuck)
}

pub(super) async fn backup(
    State(handle): State<Handle>,
    State(reloader): State<Arc<Reloader>>,
) -> Result<Vec<u8>, Problem> {
    until_journaled(&handle).await?;
    reloader
        .backup()
        .await
        .map_err(|why| Problem::Broken(format!("no backup was made: {why}")))
}

/// The workflow to test, or all if there is none.
#[derive(Deserialize)]
pub(super) struct Test {
    workflow: Option<String>,
}

/// Tests readiness now, and answers whether the test has ended in time. A test logs in to
/// databases, so the HTTP port, which has no authentication, does not offer it.
pub(super) async fn test_readiness(
    State(handle): State<Handle>,
    Extension(caller): Extension<Caller>,
    Query(test): Query<Test>,
) -> Response {
    let reach = test
        .workflow
        .as_deref()
        .map_or(RequestReach::EVERYTHING, RequestReach::of_workflow);
    if let Err(denied) = caller.may(Action::TestReadiness, &reach) {
        return denied.into_response();
    }

    match tokio::time::timeout(TEST_WAIT, handle.test_readiness(test.workflow)).await {
        Ok(tested) => tested
            .map(|()| Json(true))
            .map_err(|_| Problem::Gone)
            .into_response(),
        Err(_) => Json(false).into_response(),
    }
}

/// The channel to test, or all if there is none.
#[derive(Deserialize)]
pub(super) struct AskedChannel {
    channel: Option<String>,
}

/// Sends a test message. The answer has the error of each channel, or null. Without a name, it goes
/// to all channels that the caller may test.
pub(super) async fn test_channels(
    State(handle): State<Handle>,
    Extension(caller): Extension<Caller>,
    Query(AskedChannel { channel }): Query<AskedChannel>,
) -> axum::response::Result<impl IntoResponse> {
    let config = handle.config();
    let may_test =
        |name: &str| caller.may(Action::Automation, &RequestReach::of_channel(&config, name));

    let mut names = Vec::from_iter(config.channels.keys().cloned());
    match channel {
        Some(name) if names.contains(&name) => {
            may_test(&name)?;
            names = vec![name];
        }
        Some(name) => return Err(Problem::NotFound(no_such("channel", &name, &names)).into()),
        None => {
            names.retain(|name| may_test(name).is_ok());
            if names.is_empty() {
                caller.may(Action::Automation, &RequestReach::EVERYTHING)?;
            }
        }
    }

    let results = handle.test_channels(&names).await;
    let results = results.map_err(|_| Problem::Gone)?.into_iter();
    let errors = results.map(|(channel, result)| (channel, result.err()));
    Ok(Json(BTreeMap::from_iter(errors)))
}

#[derive(Deserialize)]
pub(super) struct Upgrade {
    /// How long to wait for running stages, in seconds.
    wait: Option<u64>,
}

pub(super) async fn upgrade_blocker(
    State(handle): State<Handle>,
) -> Result<impl IntoResponse, Problem> {
    within(handle.upgrade_blocker()).await.map(Json)
}

pub(super) async fn upgrade(
    State(reloader): State<Arc<Reloader>>,
    Extension(client): Extension<Client>,
    Query(asked): Query<Upgrade>,
) -> Response {
    let outcome = tokio::select! {
        outcome = reloader.upgrade(asked.wait.map_or(UPGRADE_WAIT_DEFAULT, Duration::from_secs)) => outcome,
        () = client.disconnected() => {
            Ok(Err(
                "the client has disconnected, which cancels an upgrade that is still waiting"
                    .to_owned(),
            ))
        }
    };
    match outcome {
        Ok(Ok(message)) => Json(OrderAnswer {
            message,
            kind: None,
            repeated: false,
        })
        .into_response(),
        Ok(Err(why)) => problem(StatusCode::CONFLICT, &why),
        Err(gone) => problem(StatusCode::SERVICE_UNAVAILABLE, &gone.to_string()),
    }
}
