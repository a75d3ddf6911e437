//! Queries a Prometheus server for the load of a region.

use std::time::Duration;

use hyper::StatusCode;
use pointsman_check::Reading;
use pointsman_config::PrometheusLoad;
use pointsman_io::{Contact, Net};

use super::freshness::ages;
use super::{Found, Series, Server, ask, excerpt, labels, now, read};

/// The value of the query's only series, with the age of the samples behind it.
pub(crate) async fn query(
    net: &Net,
    source: &PrometheusLoad,
    stale_after: Duration,
    contact: &mut Contact,
) -> Result<Reading, String> {
    let server = Server {
        url: &source.url,
        access: &source.access,
    };

    // The age comes first, so that a scrape between the two queries cannot make an old value look
    // new.
    let aged = match ages(&source.query) {
        Some(question) => Some(ask(net, server, &question, contact).await?),
        None => None,
    };
    let answer = ask(net, server, &source.query, contact).await?;
    let value = only_value(read(&answer, Some(stale_after), now())?)?;

    // A server that does not understand the query for the age has still evaluated the other one
    // just now.
    let not_understood = [StatusCode::BAD_REQUEST, StatusCode::UNPROCESSABLE_ENTITY];
    let age = match aged.filter(|aged| !not_understood.contains(&aged.status)) {
        Some(aged) => {
            let found = read(&aged, Some(stale_after), now());
            let found =
                found.map_err(|why| format!("cannot query the age of its samples: {why}"))?;
            oldest(&found.series, has_alternative(&source.query))?
        }
        None => Duration::ZERO,
    };

    Reading { value, age }.checked()
}

fn only_value(
    Found {
        series, partial, ..
    }: Found,
) -> Result<f64, String> {
    // A part of the load would look like spare capacity, or like a finished drain.
    if let Some(why) = partial {
        return Err(format!("the response is partial: {why}"));
    }
    match &series[..] {
        [] => Err("the query has no result".to_owned()),
        [one] => number(one),
        [first, ..] => Err(format!(
            "the query gives {} series, such as {}, but load is one number: aggregate them, as \
             with sum()",
            series.len(),
            labels(first)
        )),
    }
}

fn number(series: &Series) -> Result<f64, String> {
    let (_, text) = series
        .value
        .as_ref()
        .ok_or("the query gives a histogram, not a value")?;
    text.parse()
        .map_err(|_| format!("`{}` is not a value", excerpt(text)))
}

/// Whether a query has the operator `or`. Any other query needs all of its selectors for a result.
fn has_alternative(query: &str) -> bool {
    query
        .split(|letter: char| letter.is_whitespace() || "(){}".contains(letter))
        .any(|word| word.eq_ignore_ascii_case("or"))
}

/// The greatest of the ages that [`ages`] has asked for. With `some_may_end`, selectors that have
/// ended do not count.
fn oldest(ages: &[Series], some_may_end: bool) -> Result<Duration, String> {
    let mut ages = ages.iter().map(number).collect::<Result<Vec<_>, _>>()?;
    ages.retain(|age| age.is_finite() || !some_may_end);

    // Without this, `or vector(0)` and the decaying rate of a target that is gone would look like
    // an idle region.
    let oldest = ages
        .into_iter()
        .reduce(f64::max)
        .and_then(|age| Duration::try_from_secs_f64(age.max(0.0)).ok());
    oldest.ok_or_else(|| {
        "the series that the query reads have ended: their targets are down or gone".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use pointsman_io::http::Answer;

    use super::*;

    #[test]
    fn a_partial_response_has_no_value() {
        let value = |more: &str| {
            let body = format!(
                r#"{{"status":"success",{more},"data":{{"resultType":"scalar","result":[9,"7"]}}}}"#
            );
            let answer = Answer {
                status: StatusCode::OK,
                headers: <_>::default(),
                body: body.into(),
                cut: false,
            };
            only_value(read(&answer, None, 9.0)?)
        };

        assert_eq!(
            value(r#""warnings":["PromQL info: not a counter"],"isPartial":false"#),
            Ok(7.0)
        );
        assert!(
            value(r#""warnings":["PromQL info: not a counter","store 2 is gone"]"#)
                .unwrap_err()
                .contains("store 2")
        );
        assert!(value(r#""isPartial":true"#).is_err());
    }
}
