//! What `check` reports about promotions: how long one may wait, and when an operator is asked.

use std::time::Duration;

use pointsman_base::show_span;
use pointsman_config::{Failover, UnreachableWriter};
use pointsman_decide::Setup;
use pointsman_region::Guarantee;
use pointsman_workflow::{DatabaseRole, Spec};
use serde_json::Value;

/// How long a standby waits for a silent writer if its `wal_receiver_timeout` has PostgreSQL's default, or its
/// `slave_net_timeout` that of MySQL. The configuration does not hold the actual value; `workflow ready` reads it from
/// the server.
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a workflow may have to wait for a promotion before it dials a service, and the cluster that is
/// promoted. `None` if an operator is asked first, which has no time limit.
pub(super) fn wait(setup: &Setup, guarantee: &Guarantee) -> Option<(Duration, String)> {
    let config = &setup.config;
    let service = config.services.id(&guarantee.service)?;
    let moves = setup.workflows.iter().filter(|workflow| workflow.services().contains(&service));
    let mut promoted = moves.flat_map(|workflow| &workflow.stages).filter_map(|stage| match &stage.spec {
        Spec::Database { cluster, role: DatabaseRole::Writer, .. } => Some(*cluster),
        _ => None,
    });
    let unasked = |failover: Failover| failover.unreachable_writer == UnreachableWriter::Promote;
    let cluster = promoted.find(|id| config.clusters[*id].kind.failover().is_some_and(unasked))?;
    Some((RECEIVER_TIMEOUT, config.clusters.name(cluster).to_string()))
}

/// The guarantees as JSON, each with the longest wait for a promotion if its workflow makes one.
pub(super) fn with_waits(setup: &Setup, guarantees: &[Guarantee]) -> Vec<Value> {
    let each = guarantees.iter().map(|guarantee| {
        let mut object = serde_json::to_value(guarantee).expect("a guarantee has only strings and numbers");
        if let Some((wait, _)) = wait(setup, guarantee) {
            object["promotion_wait_max"] = serde_json::to_value(wait).expect("a span is two numbers");
        }
        object
    });
    each.collect()
}

/// Describes what happens if the old writer of a cluster cannot be reached.
pub(super) fn describe_unreachable_writer(failover: &Failover) -> String {
    let timeout = show_span(RECEIVER_TIMEOUT);
    match failover.unreachable_writer {
        UnreachableWriter::Ask => "an operator is asked before another is promoted".to_owned(),
        UnreachableWriter::Promote => format!(
            "another is promoted anyway: two may be writable until the old one is fenced. \
             An operator is asked if a standby still hears from it, or if more than {} or {} of its log would be lost. \
             While a standby is connected to it but receives nothing, the promotion waits for up to the standby's \
             {}, {timeout} by default",
            failover.maximum_lag.size(failover.unit),
            show_span(failover.maximum_lag.time),
            failover.receiver_timeout,
        ),
    }
}
