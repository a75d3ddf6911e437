//! Shares one snapshot among all requests, so that the control loop's work does not grow with the
//! number of browsers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use pointsman_base::Mono;
use pointsman_control::{DaemonStopped, Handle};
use pointsman_io::Clock;
use pointsman_report::console::ConsoleState;
use pointsman_report::problems::Tally;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::viewer::Viewer;
use crate::problem::{Problem, within};
use crate::shared::Shared;

/// For how long a snapshot answers requests.
const REUSE_FOR: Duration = Duration::from_secs(1);

pub(super) type Answer = Result<Json<Value>, Problem>;
/// The parameters of a request, or why they are invalid.
pub(super) type Asked<T> = Result<Query<T>, QueryRejection>;

pub(super) fn parameters<T>(asked: Asked<T>) -> Result<T, Problem> {
    asked
        .map(|Query(parameters)| parameters)
        .map_err(|why| Problem::Bad(why.body_text()))
}

/// A snapshot, and when it was complete.
type Taken = (Arc<ConsoleState>, Mono);

/// Shared by all listeners of the process.
static NEWEST: Mutex<Option<Taken>> = Mutex::const_new(None);

#[derive(Clone)]
pub(super) struct Source {
    pub(super) handle: Handle,
    viewer: Viewer,
}

impl FromRequestParts<Shared> for Source {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, shared: &Shared) -> Result<Self, Infallible> {
        Ok(Self {
            handle: shared.handle.clone(),
            viewer: Viewer::of(&request.extensions),
        })
    }
}

impl Source {
    /// Answers with what `select` takes from the snapshot. It runs on a thread of its own, because
    /// the control loop shares its threads with the handlers.
    pub(super) async fn answer(
        &self,
        select: impl FnOnce(&ConsoleState, &Viewer) -> Result<Value, Problem> + Send + 'static,
    ) -> Answer {
        let snapshot = within(self.snapshot()).await?;
        let viewer = self.viewer.clone();
        let answer = spawn_blocking(move || {
            Ok(Json(
                json!({"head": head(&snapshot, &viewer), "view": select(&snapshot, &viewer)?}),
            ))
        });
        answer
            .await
            .map_err(|why| Problem::Broken(why.to_string()))?
    }

    async fn snapshot(&self) -> Result<Arc<ConsoleState>, DaemonStopped> {
        let mut newest = NEWEST.lock().await;
        if let Some((snapshot, taken)) = &*newest
            && Clock.mono().since(*taken) < REUSE_FOR
        {
            return Ok(Arc::clone(snapshot));
        }

        let handle = self.handle.clone();

        // The task keeps the lock and ends even if this request is abandoned, so that only one copy
        // is made at a time.
        let taking = tokio::spawn(async move {
            let capture = handle
                .query(|daemon, running| {
                    pointsman_report::console::capture(daemon, running.serving, running.now)
                })
                .await
                .ok()?;
            let sorting = spawn_blocking(move || {
                let snapshot = Arc::new(ConsoleState::of(capture));
                *newest = Some((Arc::clone(&snapshot), Clock.mono()));
                snapshot
            });
            sorting.await.ok()
        });
        taking.await.ok().flatten().ok_or(DaemonStopped)
    }
}

/// What the frame around every view shows.
fn head(snapshot: &ConsoleState, viewer: &Viewer) -> Value {
    let status = &snapshot.status;
    let tally = Tally::of(&snapshot.items);
    json!({
        "login": viewer.login(),
        "site": status.site,
        "mode": status.mode,
        "version": status.version,
        "at": status.at,
        "critical": tally.critical,
        "warnings": tally.warnings,
        "needs_operator": tally.needs_operator,
    })
}
