//! The routes that read the past: the history, and the answer for a name at an earlier time.

use std::str::FromStr;
use std::time::Duration;

use axum::Json;
use axum::extract::{Query, State};
use pointsman_base::Timestamp;
use pointsman_control::HistorySource;
use pointsman_io::Clock;
use pointsman_report::history::{Filter, History, Kind, LIMIT_DEFAULT, LIMIT_MAX, When, precise};
use pointsman_report::past::{PastView, Question};
use pointsman_report::past::{Strip, StripOf};
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::problem::{Problem, within};
use super::shared::Shared;

/// One request reads the store at a time, because each reads the whole journal and needs no
/// authentication.
static READING: Semaphore = Semaphore::const_new(1);
/// How long a request waits for its turn.
const TURN_WAIT: Duration = Duration::from_secs(20);
/// How often, and for how long each time, a request waits for what has happened before it to be
/// stored.
const WRITE_WAITS: (usize, Duration) = (100, Duration::from_millis(20));

#[derive(Deserialize)]
pub(super) struct Listed {
    since: Option<String>,
    until: Option<String>,
    region: Option<String>,
    service: Option<String>,
    kind: Option<String>,
    limit: Option<String>,
}

pub(super) async fn list(
    State(shared): State<Shared>,
    Query(asked): Query<Listed>,
) -> Result<Json<History>, Problem> {
    let now = Clock.now().wall;
    let time = |name, text: Option<String>| text.map(|text| time(name, &text, now)).transpose();
    let kinds = asked
        .kind
        .iter()
        .flat_map(|kinds| kinds.split(','))
        .map(|kind| parse::<Kind>("kind", kind));
    let filter = Filter {
        since: time("since", asked.since)?,
        until: time("until", asked.until)?,
        kinds: kinds.collect::<Result<_, _>>()?,
        limit: asked
            .limit
            .map_or(Ok(LIMIT_DEFAULT), |text| parse("limit", &text))?,
        region: asked.region,
        service: asked.service,
    };
    if !(1..=LIMIT_MAX).contains(&filter.limit) {
        return Err(Problem::Bad(format!(
            "limit: must be between 1 and {LIMIT_MAX}"
        )));
    }

    if let Some((since, until)) = filter
        .since
        .zip(filter.until)
        .filter(|(since, until)| since > until)
    {
        let since = precise(since);
        let until = precise(until);
        return Err(Problem::Bad(format!(
            "since ({since}) is later than until ({until}): swap them"
        )));
    }

    read(&shared, move |source| source.list(&filter)).await
}

#[derive(Deserialize)]
pub(super) struct Asked {
    name: String,
    at: String,
    client: Option<String>,
}

pub(super) async fn answer(
    State(shared): State<Shared>,
    Query(Asked { name, at, client }): Query<Asked>,
) -> Result<Json<PastView>, Problem> {
    let now = Clock.now().wall;
    let at = time("at", &at, now)?;
    if at > now {
        let at = precise(at);
        let now = precise(now);
        return Err(Problem::Bad(format!(
            "{at} is in the future: the daemon's clock shows {now}"
        )));
    }

    let question = Question {
        name,
        client: client.map(|text| parse("client", &text)).transpose()?,
    };
    read(&shared, move |source| source.explain(&question, at)).await
}

#[derive(Deserialize)]
pub(super) struct StripQuery {
    region: Option<String>,
    service: Option<String>,
}

pub(super) async fn strip(
    State(shared): State<Shared>,
    Query(asked): Query<StripQuery>,
) -> Result<Json<Strip>, Problem> {
    let of = asked
        .region
        .map(StripOf::Region)
        .xor(asked.service.map(StripOf::Service));
    let of = of.ok_or_else(|| Problem::Bad("name either a `region` or a `service`".to_owned()))?;
    read(&shared, move |source| source.strip(&of, Clock.now().wall)).await
}

fn parse<T: FromStr<Err: std::fmt::Display>>(name: &str, text: &str) -> Result<T, Problem> {
    text.parse()
        .map_err(|why| Problem::Bad(format!("{name}: {why}")))
}

fn time(name: &str, text: &str, now: Timestamp) -> Result<Timestamp, Problem> {
    parse::<When>(name, text).map(|when| when.resolve(now))
}

async fn read<T: Send + 'static>(
    shared: &Shared,
    work: impl FnOnce(HistorySource) -> Result<T, String> + Send + 'static,
) -> Result<Json<T>, Problem> {
    until_journaled(&shared.handle).await?;
    let Ok(Ok(turn)) = timeout(TURN_WAIT, READING.acquire()).await else {
        return Err(Problem::Busy);
    };

    let source = within(shared.handle.query(HistorySource::of)).await?;
    let read = spawn_blocking(move || {
        // The turn ends with the reading, even if the client has gone before.
        let _turn = turn;
        work(source?)
    });
    let read = read.await.map_err(|why| why.to_string()).flatten();
    read.map(Json)
        .map_err(|why| Problem::Broken(format!("the journal cannot be read: {why}")))
}

/// Waits briefly until everything that has happened is in this site's store.
pub(super) async fn until_journaled(handle: &pointsman_control::Handle) -> Result<(), Problem> {
    let ticket = within(handle.query(|daemon, _| daemon.storage().journal_ticket())).await?;
    for _ in 0..WRITE_WAITS.0 {
        if within(handle.query(move |daemon, _| daemon.storage().has_journaled(ticket))).await? {
            break;
        }
        sleep(WRITE_WAITS.1).await;
    }
    Ok(())
}
