//! Tries the new and changed checks of a configuration once, for a dry run.

use std::collections::BTreeSet;
use std::sync::Arc;

use pointsman_base::{CheckId, GroupId};
use pointsman_check::Finding;
use pointsman_cluster::NodeView;
use pointsman_config::{CheckKind, Config, HttpMethod, SystemFamily};
use pointsman_decide::check_fingerprint;
use pointsman_io::Net;
use tokio::task::JoinSet;

/// Most targets of one dry run. All are probed at once.
const TARGETS_MAX: usize = 100;

/// The warnings, followed by a summary; empty if no check has changed.
pub(super) async fn changed_checks(old: Arc<Config>, new: Arc<Config>) -> Vec<String> {
    let config = Arc::clone(&new);
    let (checks, groups) = super::blocking(move || changed(&old, &config))
        .await
        .unwrap_or_default();
    let net = Net::new();
    let mut probes = JoinSet::new();
    let all = checks.len() + groups.len();
    let is_canary = |id: &GroupId| {
        matches!(
            new.clusters[new.groups[*id].cluster].kind.profile().family,
            SystemFamily::Canary
        )
    };
    for id in groups
        .into_iter()
        .filter(|id| !is_canary(id))
        .take(TARGETS_MAX)
    {
        probes.spawn(group(net.clone(), Arc::clone(&new), id));
    }

    for id in checks
        .into_iter()
        .filter(|id| only_reads(&new.checks[*id].kind))
        .take(TARGETS_MAX - probes.len())
    {
        probes.spawn(check(net.clone(), Arc::clone(&new), id));
    }

    let probed = probes.len();
    let mut notes = Vec::from_iter(probes.join_all().await.into_iter().flatten());
    notes.sort();
    let failed = notes.len();
    let skipped = all - probed;
    notes.extend((all > 0).then(|| {
        format!(
            "new and changed checks: {} passed, {failed} failed, {skipped} not probed",
            probed - failed
        )
    }));
    notes
}

fn changed(old: &Config, new: &Config) -> (Vec<CheckId>, Vec<GroupId>) {
    let known: BTreeSet<_> = old
        .checks
        .ids()
        .map(|id| check_fingerprint(old, id))
        .collect();
    let own = new
        .checks
        .ids()
        .filter(|id| !matches!(new.checks[*id].kind, CheckKind::Cluster(_)));
    let identity = |config: &Config, id: GroupId| {
        let group = &config.groups[id];
        format!(
            "{:?} {:?}",
            config.clusters[group.cluster].kind,
            Vec::from_iter(group.members.iter().map(|it| &it.endpoint))
        )
    };

    let groups = new.groups.ids().filter(|id| {
        old.groups
            .id(new.groups.name(*id))
            .is_none_or(|before| identity(old, before) != identity(new, *id))
    });
    (
        own.filter(|id| !known.contains(&check_fingerprint(new, *id)))
            .collect(),
        groups.collect(),
    )
}

/// Whether a probe has no effect. Checks that wait for reports cannot be probed at all.
fn only_reads(kind: &CheckKind) -> bool {
    match kind {
        CheckKind::Http(http) => matches!(http.method, HttpMethod::Get | HttpMethod::Head),
        CheckKind::Tcp(tcp) => tcp.send.is_empty(),
        CheckKind::Tls(_)
        | CheckKind::Grpc(_)
        | CheckKind::Dns(_)
        | CheckKind::Icmp(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_) => true,
        CheckKind::Exec(_)
        | CheckKind::Push(_)
        | CheckKind::Alertmanager(_)
        | CheckKind::Cluster(_) => false,
    }
}

async fn check(net: Net, config: Arc<Config>, id: CheckId) -> Option<String> {
    let check = &config.checks[id];
    match pointsman_probe::check(&net, id, &check.kind, check.schedule.timeout)
        .await?
        .finding
    {
        Finding::Pass(_) => None,
        Finding::Fail(why) | Finding::Unknown(why) | Finding::Hold(why) => Some(format!(
            "warning: the check {} does not pass: {why}",
            config.checks.name(id)
        )),
    }
}

async fn group(net: Net, config: Arc<Config>, id: GroupId) -> Option<String> {
    let group = &config.groups[id];
    let cluster = &config.clusters[config.groups[id].cluster];
    let views =
        pointsman_probe::cluster::views(&net, cluster, group, cluster.schedule.timeout).await;
    group
        .members
        .iter()
        .zip(views)
        .find_map(|(member, view)| match view {
            NodeView::Answered(_) => None,
            NodeView::Refused(why)
            | NodeView::Silent(why)
            | NodeView::Denied(why)
            | NodeView::Malformed(why)
            | NodeView::Unmeasured(why) => Some(format!(
                "warning: {} of `{}` cannot be checked: {why}",
                member.endpoint,
                config.groups.name(id)
            )),
        })
}
