//! Reads the settings in which the servers of a cluster may differ.

use pointsman_config::Conninfo;
use pointsman_io::postgres::SqlFailure;
use pointsman_promotion::{Limit, Profile};

use super::durability;
use super::node::Node;
use crate::database::task::Task;

pub(super) async fn read(node: &Node, task: Task<'_>) -> Result<Profile, SqlFailure> {
    // A setting that this role may not read is left out of `pg_settings`.
    const STANDBY: &str = "
        SELECT coalesce((SELECT setting FROM pg_settings WHERE name = 'primary_conninfo'), ''),
               current_setting('cluster_name'), current_setting('recovery_min_apply_delay') <> '0'";
    let row = node.session.row(STANDBY, &[], task.statement()).await?;
    let has_several_hosts =
        |conninfo: &Conninfo| conninfo.clone().take("host").is_some_and(|hosts| hosts.contains(','));
    let conninfo = Conninfo::parse(row.get(0)).filter(|it| node.facts.in_recovery && has_several_hosts(it));
    Ok(Profile {
        limits: limits(node, task).await?,
        is_last_choice: row.get(2),
        synchronous: if !task.op.is_managed() { durability::synchronous(node, task).await? } else { None },
        reconnects_as: conninfo.map(|conninfo| standby_name(conninfo, row.get(1))),
        ..Profile::default()
    })
}

/// The settings that PostgreSQL's `CheckRequiredParameterValues` compares with those of the primary.
pub(super) async fn limits(node: &Node, task: Task<'_>) -> Result<Vec<Limit>, SqlFailure> {
    const LIMITS: &str = "
        SELECT name, setting::bigint, pending_restart FROM pg_settings
         WHERE name IN ('max_connections', 'max_worker_processes', 'max_wal_senders', 'max_prepared_transactions',
                        'max_locks_per_transaction')
         ORDER BY name";
    let rows = node.session.query(LIMITS, &[], task.statement()).await?;
    let limit = |row: &tokio_postgres::Row| Limit {
        name: row.get(0),
        value: row.get::<_, i64>(1).unsigned_abs(),
        is_changing: row.get(2),
    };
    Ok(rows.iter().map(limit).collect())
}

/// The name by which `synchronous_standby_names` refers to a standby with this `primary_conninfo` and `cluster_name`.
pub(super) fn standby_name(mut conninfo: Conninfo, cluster_name: &str) -> String {
    let names = [conninfo.take("application_name").unwrap_or_default(), cluster_name.to_owned()];
    names.into_iter().find(|name| !name.is_empty()).unwrap_or_else(|| "walreceiver".to_owned())
}
