//! The databases whose checks have more privileges than they need.

use pointsman_base::SecretRef;
use pointsman_config::{Cluster, Config, DatabaseOptions};
use pointsman_decide::Setup;

use crate::{Diagnosis, Kind, Urgency};

/// One finding for each database that a workflow moves, and whose checks need its password.
pub(crate) fn shared_with_checks(setup: &Setup) -> Vec<Diagnosis> {
    let config = &setup.config;
    let is_moved = |id| {
        let mut moved = setup.workflows.iter().flat_map(|it| it.clusters());
        moved.any(|it| it == id)
    };

    let clusters = config.clusters.iter();
    clusters
        .filter(|(id, cluster)| is_moved(*id) && checks_share_password(cluster))
        .filter_map(|(id, _)| finding(config, config.clusters.name(id)))
        .collect()
}

/// `None` if every site runs workflows, and so needs that password anyway.
fn finding(config: &Config, cluster: &str) -> Option<Diagnosis> {
    let witness = config.observers.first()?;
    if config.observers.len() == config.sites.len() {
        return None;
    }

    Some(Diagnosis::new(
        Urgency::Warning,
        Kind::SharedPassword,
        format!(
            "the checks of `{cluster}` use the password of its failovers, so whoever controls the \
             witness {witness} can promote its servers, and may reach their data"
        ),
        "give the checks a `monitor` login and the heartbeat a password of its own \
         (docs/how-to/manage-hosts.md#give-the-checks-their-own-users)",
    ))
}

fn checks_share_password(cluster: &Cluster) -> bool {
    let Some(password) = cluster.kind.database().and_then(workflow_password) else {
        return false;
    };
    let Some(monitor) = cluster.kind.monitor() else {
        return true;
    };

    let of_heartbeat = cluster.kind.heartbeat().and_then(|it| it.password.as_ref());
    monitor.password.as_ref() == Some(password) || of_heartbeat == Some(password)
}

fn workflow_password(database: DatabaseOptions<'_>) -> Option<&SecretRef> {
    match database {
        DatabaseOptions::Postgres(own) => own.password.as_ref(),
        DatabaseOptions::Mysql(own) => own.login.password.as_ref(),
        DatabaseOptions::Redis(own) => own.login.password.as_ref(),
    }
}
