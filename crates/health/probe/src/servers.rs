//! Finds the servers of a configuration to which connections are held.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, GroupId};
use pointsman_check::Hint;
use pointsman_config::{Check, CheckKind, Config};
use pointsman_io::http::authority;
use tokio::sync::mpsc;

use super::ProbeReport;
use super::habits::Habits;
use super::holding::{Pool, Server};

/// All such servers. The keys do not depend on ids, so that what is known of a server survives a
/// reload.
#[derive(Debug)]
pub(super) struct Servers(HashMap<String, Arc<Server>>);

impl Servers {
    pub(super) fn new(
        config: &Config,
        reports: &mpsc::Sender<ProbeReport>,
        mut known: HashMap<String, Habits>,
    ) -> Self {
        let checks = config.checks.iter();
        let checks = checks.filter_map(|(id, check)| {
            Some((check_key(check)?, Hint::Check(id), check.schedule.timeout))
        });
        let members = config.groups.iter().flat_map(|(id, group)| {
            let timeout = config.clusters[group.cluster].schedule.timeout;
            (0..group.members.len()).filter_map(move |at| {
                Some((member_key(config, id, at)?, Hint::Member(id), timeout))
            })
        });
        let mut targets: HashMap<String, (Vec<Hint>, Duration)> = HashMap::new();
        for (key, hint, timeout) in checks.chain(members) {
            let (hints, shortest) = targets.entry(key).or_insert((Vec::new(), timeout));
            hints.push(hint);
            *shortest = timeout.min(*shortest);
        }

        let pool = Pool::new(config.site.held_connections_max(), reports.clone());
        let servers = targets.into_iter().map(|(key, (targets, timeout))| {
            let habits = known.remove(&key).unwrap_or_default();
            (key, Server::new(&pool, targets, timeout, habits))
        });
        Self(servers.collect())
    }

    pub(super) fn of_check(&self, config: &Config, check: CheckId) -> Option<Arc<Server>> {
        self.0.get(&check_key(&config.checks[check])?).cloned()
    }

    pub(super) fn of_member(
        &self,
        config: &Config,
        group: GroupId,
        position: usize,
    ) -> Option<Arc<Server>> {
        self.0.get(&member_key(config, group, position)?).cloned()
    }

    /// Closes all connections, and returns what is known of each server.
    pub(super) fn retire(self) -> HashMap<String, Habits> {
        self.0
            .into_iter()
            .map(|(key, server)| (key, server.retire()))
            .collect()
    }
}

fn check_key(check: &Check) -> Option<String> {
    let (url, connect) = match &check.kind {
        _ if !check.schedule.holds_connection() => return None,
        CheckKind::Http(http) => (&http.url, &http.connect),
        CheckKind::Grpc(grpc) => (&grpc.url, &grpc.connect),
        CheckKind::Tcp(_)
        | CheckKind::Tls(_)
        | CheckKind::Dns(_)
        | CheckKind::Icmp(_)
        | CheckKind::Exec(_)
        | CheckKind::Prometheus(_)
        | CheckKind::Kubernetes(_)
        | CheckKind::Push(_)
        | CheckKind::Alertmanager(_)
        | CheckKind::Cluster(_) => return None,
    };
    Some(format!(
        "{} {:?}",
        connect.clone().or_else(|| authority(url))?,
        check.schedule.source
    ))
}

fn member_key(config: &Config, group: GroupId, position: usize) -> Option<String> {
    let name = config.groups.name(group);
    let group = &config.groups[group];
    let holds = config.clusters[group.cluster].schedule.holds_connection();
    holds.then(|| format!("{} in {name}", group.members[position].endpoint))
}
