//! The longest outage after the writer's host has lost power, as `pointsman check` prints it.

use std::time::Duration;

use pointsman_base::ClusterId;
use pointsman_config::{CheckKind, ClusterKind, Layer, SilentMeans};
use pointsman_decide::Setup;
use pointsman_region::Guarantee;
use pointsman_store_protocol::guards::{DEFAULT_LEASE, margin};
use pointsman_workflow::{DatabaseRole, Spec};

/// How long a standby waits for a silent writer if its `wal_receiver_timeout` has PostgreSQL's
/// default, or its `slave_net_timeout` that of MySQL. The configuration does not hold the actual
/// value; `workflow ready` reads it from the server.
pub const RECEIVER_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a promotion listens for the old writer: half of [`RECEIVER_TIMEOUT`], and the time for
/// a reply.
const SIGN_OF_LIFE: Duration = Duration::from_secs(32);

/// The clusters that are promoted by the workflows which dial a service.
pub fn promoted_clusters(setup: &Setup, guarantee: &Guarantee) -> impl Iterator<Item = ClusterId> {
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

/// The longest times after the writer's host has lost power.
#[derive(serde::Serialize)]
pub struct PowerCut {
    /// Until the workflow starts.
    pub start_max: Duration,
    /// Until clients commit again, if the servers have guards; `None` if they cannot have any.
    pub guarded_outage_max: Option<Duration>,
    /// Without a guard, the workflow begins with the stage `confirm`.
    pub asks_first: bool,
}

/// `None` if no trigger covers the silence of the service's database.
pub fn power_cut(setup: &Setup, guarantee: &Guarantee) -> Option<PowerCut> {
    let config = &setup.config;
    let hold = guarantee.hold?;
    let is_checked = |id: &ClusterId| {
        config.checks.values().any(|check| {
            check.layer == Layer::Quorum
                && matches!(check.kind, CheckKind::Cluster(it) if it == *id)
        })
    };
    let mut clusters = promoted_clusters(setup, guarantee)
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
