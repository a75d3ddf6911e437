//! Measures the load of a region once.

use std::time::Duration;

use pointsman_base::{RegionId, legible};
use pointsman_check::LoadSample;
use pointsman_config::{Config, LoadSource};
use pointsman_io::{Contact, Net};

use super::prometheus;

/// Queries the load of a region. `None` if it has none, or if a reporter pushes it
/// ([`Inbox`](crate::Inbox)). `contact` makes the contact for the query's timeout, with or without
/// notes.
pub async fn load(
    net: &Net,
    config: &Config,
    region: RegionId,
    contact: fn(Duration) -> Contact,
) -> Option<(LoadSample, Contact)> {
    let load = config.regions[region].load.as_ref()?;
    let LoadSource::Prometheus(source) = &load.source else {
        return None;
    };

    let net = net.from(source.schedule.source);
    let mut contact = contact(source.schedule.timeout);
    let result = Box::pin(prometheus::load::query(
        &net,
        source,
        load.stale_after,
        &mut contact,
    ))
    .await;

    // The error may quote the server, so make it safe to print.
    Some((
        LoadSample {
            region,
            result: result.map_err(|why| legible(&why).into_owned()),
        },
        contact,
    ))
}
