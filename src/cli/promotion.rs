//! What `check` reports about promotions: how long one may wait, and when an operator is asked.

use std::time::Duration;

use pointsman_base::{ClusterId, show_span};
use pointsman_config::{CheckKind, ClusterKind, Failover, Layer, SilentMeans, UnreachableWriter};
use pointsman_decide::Setup;
use pointsman_region::Guarantee;
use pointsman_store_protocol::guards::{DEFAULT_LEASE, margin};
use pointsman_workflow::{DatabaseRole, Spec};
use serde_json::Value;

/// How long a standby waits for a silent writer if its `wal_receiver_timeout` has PostgreSQL's
/// default, or its `slave_net_timeout` that of MySQL. The configuration does not hold the actual
/// value; `workflow ready` reads it from the server.
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a promotion listens for the old writer: half of [`RECEIVER_TIMEOUT`], and the time for
/// a reply.
const SIGN_OF_LIFE: Duration = Duration::from_secs(32);

/// The clusters that are promoted by the workflows which dial a service.
fn promoted(setup: &Setup, guarantee: &Guarantee) -> impl Iterator<Item = ClusterId> {
    let service = setup.config.services.id(&guarantee.service);
    let moves = setup
        .workflows
        .iter()
        .filter(move |it| service.is_some_and(|service| it.services().contains(&service)));
    moves
        .flat_map(|workflow| &workflow.stages)
        .filter_map(|stage| match &stage.spec {
            Spec::Database {
                cluster,
                role: DatabaseRole::Writer,
                ..
            } => Some(*cluster),
            _ => None,
        })
}

/// How long a workflow may have to wait for a promotion before it dials a service, and the cluster
/// that is promoted. `None` if an operator is asked first, which has no time limit.
pub(super) fn wait(setup: &Setup, guarantee: &Guarantee) -> Option<(Duration, String)> {
    let config = &setup.config;
    let unasked = |failover: Failover| failover.unreachable_writer == UnreachableWriter::Promote;
    let cluster = promoted(setup, guarantee)
        .find(|id| config.clusters[*id].kind.failover().is_some_and(unasked))?;
    Some((RECEIVER_TIMEOUT, config.clusters.name(cluster).to_string()))
}

/// The longest times after the writer's host has lost power.
#[derive(serde::Serialize)]
pub(super) struct PowerCut {
    /// Until the workflow starts.
    pub start_max: Duration,
    /// Until clients commit again, if the servers have guards; `None` if they cannot have any.
    pub guarded_outage_max: Option<Duration>,
    /// Without a guard, the workflow begins with the stage `confirm`.
    pub asks_first: bool,
}

/// `None` if no trigger covers the silence of the service's database.
pub(super) fn power_cut(setup: &Setup, guarantee: &Guarantee) -> Option<PowerCut> {
    let config = &setup.config;
    let hold = guarantee.hold?;
    let is_checked = |id: &ClusterId| {
        config.checks.values().any(|check| {
            check.layer == Layer::Quorum
                && matches!(check.kind, CheckKind::Cluster(it) if it == *id)
        })
    };
    let mut clusters = promoted(setup, guarantee)
        .filter(is_checked)
        .map(|id| &config.clusters[id]);
    let cluster = clusters.find(|cluster| cluster.silent_means != Some(SilentMeans::Unknown))?;
    let may_have_guards = config.store.etcd.is_some()
        && matches!(
            cluster.kind,
            ClusterKind::Postgres(_) | ClusterKind::Mysql(_)
        );
    Some(PowerCut {
        start_max: RECEIVER_TIMEOUT + guarantee.detection_max + hold,
        guarded_outage_max: may_have_guards.then(|| {
            DEFAULT_LEASE + margin(DEFAULT_LEASE) + SIGN_OF_LIFE + guarantee.staleness_max
        }),
        asks_first: cluster.silent_means.is_none(),
    })
}

/// The guarantees as JSON, each with the longest wait for a promotion if its workflow makes one.
pub(super) fn with_waits(setup: &Setup, guarantees: &[Guarantee]) -> Vec<Value> {
    let each = guarantees.iter().map(|guarantee| {
        let mut object =
            serde_json::to_value(guarantee).expect("a guarantee has only strings and numbers");
        if let Some((wait, _)) = wait(setup, guarantee) {
            object["promotion_wait_max"] =
                serde_json::to_value(wait).expect("a span is two numbers");
        }
        if let Some(times) = power_cut(setup, guarantee) {
            object["power_cut"] = serde_json::json!(times);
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
            "another is promoted anyway: two may be writable until the old one is fenced. An \
             operator is asked if a standby still hears from it, or if more than {} or {} of its \
             log would be lost. While a standby is connected to it but receives nothing, the \
             promotion waits for up to the standby's {}, {timeout} by default",
            failover.maximum_lag.size(failover.unit),
            show_span(failover.maximum_lag.time),
            failover.receiver_timeout,
        ),
    }
}
