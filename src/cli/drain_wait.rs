//! `region drain --wait`: waits until most of a region's load has left.

use std::time::Duration;

use pointsman_base::{Mono, rounded_span, show_span};
use pointsman_decide::load::{Drain, DrainCause, LoadState, LoadView, show_load};
use pointsman_io::Clock;
use serde_json::json;

use super::args::{Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{complain, print_json, print_message};

const POLL_EVERY: Duration = Duration::from_millis(500);
/// Progress is printed this often, and whenever the load becomes known or unknown.
const PRINT_EVERY: Duration = Duration::from_secs(10);
/// How long a site may show no drain: the order may not have reached it yet.
const ARRIVAL_WAIT: Duration = Duration::from_secs(5);

/// Fails unless the daemon can measure the region's load.
pub(super) fn require_load(common: &Common, region: &str) -> Done {
    fetch(common, region).map(drop).map_err(|exit| match exit {
        Exit::No(why) => Exit::No(format!(
            "nothing was drained, because `--wait` cannot measure the load: {why}"
        )),
        other => other,
    })
}

fn fetch(common: &Common, region: &str) -> Result<LoadView, Exit> {
    client::get(common, &format!("/v1/load/{region}"), &[])
}

fn drain(load: &LoadView) -> Option<&Drain> {
    load.drain
        .as_ref()
        .filter(|drain| drain.cause == DrainCause::Drained)
}

/// How many percent of the load have left; `None` if that is unknown.
fn percent_left(load: &LoadView) -> Option<f64> {
    drain(load)?.percent_left_at(load.value?)
}

fn describe(fetched: &Result<LoadView, Exit>) -> String {
    let load = match fetched {
        Ok(load) => load,
        Err(exit) => {
            return format!(
                "the load is unknown: {}",
                exit.message().replace('\n', "; ")
            );
        }
    };
    match (
        percent_left(load),
        drain(load).and_then(|drain| drain.baseline),
    ) {
        (Some(left), Some(baseline)) => {
            format!(
                "{} % of the load of {} has left; it is {}",
                left.floor(),
                show_load(baseline),
                load.describe()
            )
        }
        _ if load.state == LoadState::Fresh => "this site has not applied the drain".to_owned(),
        _ => format!("the load is unknown: {}", load.describe()),
    }
}

/// Waits until `percent` of the load has left. `answer`: the daemon's answer to the order.
pub(super) fn run(
    common: &Common,
    region: &str,
    answer: &str,
    percent: f64,
    timeout: Duration,
) -> Done {
    complain(answer);
    complain(&format!(
        "waiting up to {} for {percent} % of the load to leave {region}",
        show_span(timeout)
    ));
    let began = Clock.mono();
    let mut last_drained = began;
    let mut printed: Option<(bool, Mono)> = None;
    loop {
        let fetched = fetch(common, region);
        let now = Clock.mono();
        let progress = describe(&fetched);
        let waited = now.since(began);
        let left = fetched.as_ref().ok().and_then(percent_left);
        match &fetched {
            Ok(load) if left.is_some_and(|left| left >= percent) => {
                print_result(common, region, answer, load);
                return Ok(());
            }
            Ok(load) if drain(load).is_none() => {
                if now.since(last_drained) > ARRIVAL_WAIT {
                    let why =
                        "the drain has expired or was released; `pointsman history` shows which";
                    return Err(Exit::No(format!("{region} is not drained any more: {why}")));
                }
            }
            Err(Exit::No(why)) => {
                return Err(Exit::No(format!(
                    "{region} is drained, but `--wait` cannot continue: {why}"
                )));
            }
            // The daemon may be restarting, and the measurement survives that.
            Ok(_) | Err(_) => last_drained = now,
        }

        if waited >= timeout {
            let exit = Exit::TimedOut(format!(
                "{region} stays drained, but after {} {progress}",
                show_span(timeout)
            ));
            return Err(exit.with_field("load", json!(fetched.ok())));
        }

        if printed.is_none_or(|(was_known, at)| {
            was_known != left.is_some() || now.since(at) >= PRINT_EVERY
        }) {
            complain(&format!(
                "  {}: {progress}",
                rounded_span(Duration::from_secs(waited.as_secs()))
            ));
            printed = Some((left.is_some(), now));
        }

        std::thread::sleep(POLL_EVERY);
    }
}

fn print_result(common: &Common, region: &str, answer: &str, load: &LoadView) {
    let result = format!("{region} is drained: {}", describe(&Ok(load.clone())));
    match common.output {
        Output::Json => {
            print_json(&json!({"message": format!("{answer}\n{result}"), "load": load}));
        }
        Output::Text => print_message(common.output, &result),
    }
}
