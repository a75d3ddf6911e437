//! Notifies the channels once of each stop of a server by its guard.

use std::collections::BTreeSet;

use pointsman_sites::Sites;
use pointsman_store_protocol::guards::GuardStop;

use super::Oversight;
use crate::Event;
use crate::events::database::DatabaseEvent;
use crate::events::notice::{Notice, Output};

/// Prefix of the state keys with the time of the last stop that the channels were notified of;
/// `CLUSTER/REGION/GUARD` follows.
pub(super) const NOTIFIED_STOPS: &str = "guard-stop/";

impl Oversight {
    /// A guard that was cut off reports its stop only once it reaches etcd again.
    #[must_use]
    pub(crate) fn notify_of_guard_stops(&mut self, sites: &Sites, cluster: &str) -> Vec<Output> {
        let Some(database) = self.databases.get(cluster) else {
            return Vec::new();
        };
        let nodes = &database.scope.op.nodes;
        let regions: BTreeSet<&str> = nodes.iter().map(|node| node.region.as_str()).collect();

        let mut outputs = Vec::new();
        for region in regions {
            let reports = sites.guard_reports(cluster, region);
            let has_several = nodes.iter().filter(|node| node.region == region).count() > 1;

            for (name, heard) in reports {
                let key = format!("{cluster}/{region}/{name}");
                if let Some(stop) = &heard.report.last_stop
                    && self.notified_stops.get(&key) != Some(&stop.at)
                {
                    self.notified_stops.set(&key, Some(stop.at));
                    outputs.extend(describe(cluster, region, has_several.then_some(name), stop));
                }
            }
        }

        outputs
    }
}

/// `name`: the guard's name, if its region has several servers.
fn describe(cluster: &str, region: &str, name: Option<&str>, stop: &GuardStop) -> [Output; 2] {
    let GuardStop { at, cause } = stop;
    let server = match name {
        Some(name) => format!("the server {name}"),
        None => "its server".to_owned(),
    };
    let headline = format!("The guard in {region} has stopped {server} of `{cluster}` at {at:.0}");
    let message = format!("{headline}.\nCause: {cause}");

    // An outage that follows from the stop has its own incident, so this message opens none.
    let incident = format!("{cluster}-guard_stop-{}", at.strftime("%Y%m%dT%H%M%SZ"));
    let notice = Notice::new(&incident, "stopped", &message, true);
    let event = Event::Database {
        cluster: cluster.to_owned(),
        what: DatabaseEvent::GuardStopped,
        description: format!("{headline}: {cause}"),
    };
    [event.into(), notice.for_database(cluster).stored().into()]
}
