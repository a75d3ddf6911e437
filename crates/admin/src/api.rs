//! The HTTP API: status, explanations, executions, metrics and health can be read, and targets and
//! Alertmanager can send reports.

use std::collections::BTreeMap;

use axum::Json;
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use futures_util::future::BoxFuture;
use pointsman_base::Prefix;
use pointsman_control::{self as control, Handle, telemetry};
use pointsman_io::Clock;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use super::history;
use super::inbound;
use super::limit::{self, Limits};
use super::metrics::Metrics;
use super::page;
use super::problem::{Problem, problem, within};
use super::shared::Shared;
use super::start;

/// Most concurrent connections on the read-only port.
const CONNECTIONS_MAX: usize = 256;
/// Most finished executions in a list.
pub const SETTLED_MAX: usize = 100;

const INDEX: &str = "pointsman\n\
    /                         in a browser: the status page\n\
    /healthz                  200 while the control loop responds\n\
    /readyz                   200 while DNS is served\n\
    /metrics                  for Prometheus\n\
    /v1/status                everything, as JSON\n\
    /v1/explain?name=NAME&client=ADDRESS   why a name is answered the way it is, to this client\n\
    /v1/history               orders, flips, reloads and executions\n\
    /v1/history/answer?name=NAME&at=TIME   what a name was answered with at that time, and why\n\
    /v1/executions            running and finished executions\n\
    /v1/executions/ID         one execution\n\
    /v1/executions/ID/report  its incident report\n\
    /v1/obligations           open obligations, such as an old writer to fence\n\
    /v1/leave/REGION          what stays in a region when it is drained, and the orders that move it\n\
    /v1/page/overview         problems and totals, as the status page shows them\n\
    /v1/alone                 200 while this site cannot reach the sites' etcd, and so promotes no server\n\
    POST /v1/push/NAME        a target reports its own state, with its token\n\
    POST /v1/alertmanager/NAME             Alertmanager's webhook, with its token\n\
    POST /v1/workflows/NAME/run            starts a workflow, with its token\n";

/// Serves the read-only API until the daemon ends.
///
/// The future is boxed, so that the server is compiled in this crate and not again in the caller's.
pub fn serve(listener: TcpListener, handle: Handle, metrics: Metrics) -> BoxFuture<'static, ()> {
    let router = routes(handle, metrics);
    Box::pin(limit::serve(listener, Limits::of(CONNECTIONS_MAX), move |_| router.clone()))
}

/// Routes of everything that can be read, and of incoming reports.
pub(super) fn routes(handle: Handle, metrics: Metrics) -> Router {
    Router::new()
        .route("/", get(index))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/metrics", get(scrape))
        .route("/v1/status", get(status))
        .route("/v1/explain", get(explain))
        .route("/v1/history", get(history::list))
        .route("/v1/history/answer", get(history::answer))
        .route("/v1/executions", get(executions))
        .route("/v1/executions/{id}", get(execution))
        .route("/v1/executions/{id}/report", get(report))
        .route("/v1/obligations", get(obligations))
        .route("/v1/leave/{region}", get(leave))
        .route("/v1/alone", get(alone))
        .route("/v1/push/{name}", post(inbound::push))
        .route("/v1/alertmanager/{name}", post(inbound::alertmanager))
        .route("/v1/workflows/{name}/obstacles", get(obstacles))
        .route("/v1/workflows/{name}/run", post(start::run))
        .merge(page::routes(handle.clone()))
        .with_state(Shared { handle, metrics })
}

async fn index(headers: HeaderMap) -> Response {
    match page::is_wanted(&headers) {
        true => page::html(),
        false => INDEX.into_response(),
    }
}

async fn healthz(State(shared): State<Shared>) -> Result<&'static str, Problem> {
    within(shared.handle.query(|_, _| ())).await?;
    Ok("ok\n")
}

async fn readyz(State(shared): State<Shared>) -> Response {
    match within(shared.handle.query(|_, running| running.serving)).await {
        Ok(true) => "serving\n".into_response(),
        Ok(false) => (StatusCode::SERVICE_UNAVAILABLE, "not serving yet\n").into_response(),
        Err(problem) => problem.into_response(),
    }
}

async fn scrape(State(shared): State<Shared>) -> Result<impl IntoResponse, Problem> {
    within(shared.handle.query(telemetry::refresh)).await?;
    shared.handle.inbox().measure(Clock.mono());
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], shared.metrics.render()))
}

async fn status(State(shared): State<Shared>) -> Result<impl IntoResponse, Problem> {
    let status = shared.handle.query(|daemon, running| daemon.status(running.serving, running.now));
    Ok(Json(within(status).await?))
}

#[derive(Deserialize)]
struct Asked {
    name: String,
    client: Option<String>,
}

async fn explain(
    State(shared): State<Shared>,
    Query(Asked { name, client }): Query<Asked>,
) -> Result<impl IntoResponse, Problem> {
    let client = client.map(|text| text.parse::<Prefix>()).transpose();
    let client = client.map_err(|why| Problem::Bad(format!("client: {why}")))?;
    let asked = name.clone();
    let view =
        shared.handle.query(move |daemon, running| daemon.explain(&asked, client.as_ref(), running.now));
    match within(view).await? {
        Some(view) => Ok(Json(view)),
        None => Err(Problem::NotFound(format!("`{name}` is neither a service nor one of a service's names"))),
    }
}

async fn executions(State(shared): State<Shared>) -> Result<impl IntoResponse, Problem> {
    let views = shared.handle.query(|daemon, running| daemon.executions(running.now, SETTLED_MAX));
    Ok(Json(within(views).await?))
}

async fn execution(
    State(shared): State<Shared>,
    Path(id): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let asked = id.clone();
    let view = shared.handle.query(move |daemon, running| daemon.execution(&asked, running.now));
    match within(view).await? {
        Some(view) => Ok(Json(view)),
        None => Err(Problem::NotFound(format!("there is no execution `{id}`"))),
    }
}

async fn report(
    State(shared): State<Shared>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let asked = id.clone();
    let query = shared
        .handle
        .query(move |daemon, running| (daemon.execution(&asked, running.now), running.journal.clone()));
    let (view, journal) = within(query).await?;
    let view = view.ok_or_else(|| Problem::NotFound(format!("there is no execution `{id}`")))?;
    let read = spawn_blocking(move || control::report_on(view, journal.as_ref())).await;
    let report = read.map_err(|why| why.to_string()).flatten();
    let report = report.map_err(|why| Problem::Broken(format!("the journal cannot be read: {why}")))?;
    Ok(match page::is_wanted(&headers) {
        true => page::of_report(&report),
        false => Json(report).into_response(),
    })
}

async fn obligations(State(shared): State<Shared>) -> Result<impl IntoResponse, Problem> {
    let views = shared.handle.query(|daemon, running| daemon.obligations(running.now));
    Ok(Json(within(views).await?))
}

/// For the guards of database servers: see [`pointsman_agent`].
async fn alone(State(shared): State<Shared>) -> Result<Response, Problem> {
    Ok(match within(shared.handle.query(|daemon, _| daemon.is_alone())).await? {
        true => "alone: this site cannot reach etcd, and promotes nobody\n".into_response(),
        false => problem(StatusCode::CONFLICT, "this site may promote a database server"),
    })
}

/// The query has `from`, may have `to`, and has `set.NAME` for each parameter.
async fn obstacles(
    State(shared): State<Shared>,
    Path(workflow): Path<String>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<impl IntoResponse, Problem> {
    let found = shared.handle.query(move |daemon, running| {
        let from = query.get("from").ok_or("name the region to leave: `?from=REGION`")?;
        let set = query
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("set.")?.to_owned(), value.clone())));
        daemon.obstacles(&workflow, (from, query.get("to").map(String::as_str)), &set.collect(), running.now)
    });
    within(found).await?.map(Json).map_err(Problem::NotFound)
}

async fn leave(
    State(shared): State<Shared>,
    Path(region): Path<String>,
) -> Result<impl IntoResponse, Problem> {
    let ways = shared.handle.query(move |daemon, running| daemon.ways_out(&region, running.now));
    within(ways).await?.map(Json).map_err(Problem::NotFound)
}
