//! `probe REGION/load`: measures the load of a region once.

use pointsman_base::{RegionId, rounded_span, show_span};
use pointsman_config::Config;
use pointsman_decide::Reading;
use pointsman_decide::load::{LoadView, show_load};
use pointsman_io::{Contact, ContactNote, Net};
use pointsman_probe as probe;
use tokio::runtime::Runtime;

use super::args::Common;
use super::client;

/// What was found.
pub(super) struct Measured {
    /// The load; `None` unless it is fresh.
    pub value: Option<f64>,
    /// The load for people, or why it is unknown.
    pub description: String,
    /// Notes on each phase of the query.
    pub notes: Vec<ContactNote>,
}

/// The name under which a region's load is probed.
pub(super) fn name(config: &Config, region: RegionId) -> String {
    format!("{}/load", config.regions.name(region))
}

pub(super) fn measure(
    common: &Common,
    runtime: &Runtime,
    net: &Net,
    config: &Config,
    region: RegionId,
) -> Measured {
    let Some((sample, contact)) =
        runtime.block_on(probe::load(net, config, region, Contact::noting))
    else {
        return pushed(common, config.regions.name(region));
    };

    let settings = &config.regions[region];
    let stale_after = settings
        .load
        .as_ref()
        .map(|load| load.stale_after)
        .unwrap_or_default();
    let (value, description) = match sample.result {
        Ok(Reading { value, age }) if age <= stale_after => {
            let load = show_load(value);
            let capacity = settings.capacity.unwrap_or_default();
            let percent = 100.0 * value / f64::from(capacity);
            (
                Some(value),
                format!(
                    "{load} of {capacity} ({percent:.0} %), measured {} ago",
                    rounded_span(age)
                ),
            )
        }
        Ok(Reading { value, age }) => {
            let load = show_load(value);
            let age = rounded_span(age);
            let limit = show_span(stale_after);
            (
                None,
                format!("the last load, {load}, is {age} old (`stale_after` is {limit})"),
            )
        }
        Err(why) => (None, why),
    };

    Measured {
        value,
        description,
        notes: contact.notes(),
    }
}

/// Only the running daemon has received the reports.
fn pushed(common: &Common, region: &str) -> Measured {
    let (value, description) =
        match client::get::<LoadView>(common, &format!("/v1/load/{region}"), &[]) {
            Ok(load) => (load.value, load.describe()),
            Err(exit) => (None, exit.message().replace('\n', "; ")),
        };
    let description =
        format!("{description} (from the running daemon, which gets it as POST /v1/load/{region})");
    Measured {
        value,
        description,
        notes: Vec::new(),
    }
}
