//! The counts of answers by service and region, as JSON and as metrics.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use pointsman_control::{AnswerCount, AnswerMeter, Handle, ServiceAnswers, telemetry};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::problem::{Problem, within};

/// The answers of one service.
#[derive(Serialize)]
pub(super) struct Counted {
    #[serde(serialize_with = "as_text")]
    pub service: Arc<str>,
    /// The time that rates and shares cover.
    pub window_seconds: f64,
    total: u64,
    per_second: f64,
    pub regions: Vec<OfRegion>,
}

/// The answers of a service that had records of one region.
#[derive(Serialize)]
pub(super) struct OfRegion {
    #[serde(serialize_with = "as_text")]
    region: Arc<str>,
    total: u64,
    pub per_second: f64,
    /// From 0 to 1; `None` if the service has no recent answers.
    pub share: Option<f64>,
}

fn as_text<S: Serializer>(name: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(name)
}

impl Counted {
    /// `only`: the one region to keep.
    fn of(answers: ServiceAnswers, only: Option<&str>) -> Self {
        let ServiceAnswers {
            service,
            window,
            all,
            regions,
        } = answers;
        let window_seconds = window.as_secs_f64();
        let rate = |count: AnswerCount| count.recent as f64 / window_seconds;
        let regions = regions
            .into_iter()
            .filter(|(region, _)| only.is_none_or(|only| *only == **region));
        let regions = regions.map(|(region, count)| OfRegion {
            region,
            total: count.total,
            per_second: rate(count),
            // The counters are not read at one instant, so a region can be an answer ahead of its
            // service.
            share: (all.recent > 0).then(|| (count.recent as f64 / all.recent as f64).min(1.0)),
        });
        Self {
            service,
            window_seconds,
            total: all.total,
            per_second: rate(all),
            regions: regions.collect(),
        }
    }
}

/// Selects services and regions by name.
#[derive(Deserialize)]
pub(super) struct Selected {
    pub service: Option<String>,
    pub region: Option<String>,
}

/// The counted services that are selected, each with the selected regions.
pub(super) async fn read(handle: &Handle, selected: Selected) -> Result<Vec<Counted>, Problem> {
    with_meter(handle, move |meter| {
        let service = selected.service.as_deref();
        let region = selected.region.as_deref();
        let answers = meter.read(|ledger, now| ledger.answers(service, region, now));
        answers
            .into_iter()
            .map(|answers| Counted::of(answers, region))
            .collect()
    })
    .await
}

/// The counts in Prometheus's text format.
pub(super) async fn metrics(handle: &Handle) -> Result<String, Problem> {
    with_meter(handle, |meter| {
        meter.read(|ledger, _| telemetry::render_answers(ledger))
    })
    .await
}

/// Runs `read` on a thread of its own, because the control loop shares its threads with the
/// handlers.
async fn with_meter<T: Send + 'static>(
    handle: &Handle,
    read: impl FnOnce(&AnswerMeter) -> T + Send + 'static,
) -> Result<T, Problem> {
    let meter = within(handle.query(|_, running| running.answers.clone())).await?;
    spawn_blocking(move || read(&meter))
        .await
        .map_err(|why| Problem::Broken(why.to_string()))
}

pub(super) async fn list(
    State(handle): State<Handle>,
    selected: Result<Query<Selected>, QueryRejection>,
) -> Result<Json<Value>, Problem> {
    let Query(selected) = selected.map_err(|why| Problem::Bad(why.body_text()))?;
    let config = handle.config();
    if let Some(name) = selected
        .service
        .as_ref()
        .filter(|name| config.services.id(name).is_none())
    {
        return Err(Problem::NotFound(format!("there is no service `{name}`")));
    }

    if let Some(name) = selected
        .region
        .as_ref()
        .filter(|name| config.regions.id(name).is_none())
    {
        return Err(Problem::NotFound(format!("there is no region `{name}`")));
    }

    let enabled = config.dns_options.count_answers.is_some();
    Ok(Json(
        json!({"enabled": enabled, "services": read(&handle, selected).await?}),
    ))
}
