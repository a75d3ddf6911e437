//! Queries a Prometheus server for the load of a region.

use std::time::Duration;

use hyper::StatusCode;
use pointsman_config::PrometheusLoad;
use pointsman_health::Reading;
use pointsman_io::{Contact, Net};

use super::freshness::ages;
use super::{Series, Server, ask, excerpt, labels, now, read};

/// The value of the query's only series, with the age of the samples behind it.
pub(crate) async fn query(
    net: &Net,
    source: &PrometheusLoad,
    stale_after: Duration,
    contact: &mut Contact,
) -> Result<Reading, String> {
    let server = Server { url: &source.url, access: &source.access };
    // The age comes first, so that a scrape between the two queries cannot make an old value look new.
    let aged = match ages(&source.query) {
        Some(question) => Some(ask(net, server, &question, contact).await?),
        None => None,
    };
    let answer = ask(net, server, &source.query, contact).await?;
    let value = only_value(&read(&answer, Some(stale_after), now())?.series)?;
    // A server that does not understand the query for the age has still evaluated the other one just now.
    let not_understood = [StatusCode::BAD_REQUEST, StatusCode::UNPROCESSABLE_ENTITY];
    let age = match aged.filter(|aged| !not_understood.contains(&aged.status)) {
        Some(aged) => {
            let found = read(&aged, Some(stale_after), now());
            oldest(&found.map_err(|why| format!("cannot query the age of its samples: {why}"))?.series)?
        }
        None => Duration::ZERO,
    };
    Reading { value, age }.checked()
}

fn only_value(series: &[Series]) -> Result<f64, String> {
    match series {
        [] => Err("the query has no result".to_owned()),
        [one] => number(one),
        [first, ..] => Err(format!(
            "the query gives {} series, such as {}, but load is one number: aggregate them, as with sum()",
            series.len(),
            labels(first)
        )),
    }
}

fn number(series: &Series) -> Result<f64, String> {
    let (_, text) = series.value.as_ref().ok_or("the query gives a histogram, not a value")?;
    text.parse().map_err(|_| format!("`{}` is not a value", excerpt(text)))
}

/// The greatest of the ages that [`ages`] has asked for.
fn oldest(ages: &[Series]) -> Result<Duration, String> {
    let ages = ages.iter().map(number).collect::<Result<Vec<_>, _>>()?;
    // Without this, `or vector(0)` and the decaying rate of a target that is gone would look like an idle region.
    let oldest =
        ages.into_iter().reduce(f64::max).and_then(|age| Duration::try_from_secs_f64(age.max(0.0)).ok());
    oldest.ok_or_else(|| {
        "the series that the query reads have ended: their targets are down or gone".to_owned()
    })
}
