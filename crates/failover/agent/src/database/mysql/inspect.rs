//! Finds what would keep a server from being fenced or promoted, and what a move leaves behind.

use std::time::Duration;

use pointsman_base::show_span;
use pointsman_io::Contact;
use pointsman_io::mysql::{MysqlFailure, Product, ServerRole};
use pointsman_promotion::{Concern, Defect};

use super::node::{Node, log_in};
use super::settings::{Settings, starts_read_only};
use super::{fence, writers};
use crate::database::task::Task;
use pointsman_attempt::Depth;

/// The time limit of the login that verifies writes.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) async fn defects(
    node: &mut Node,
    task: Task<'_>,
    depth: Depth,
) -> Result<Vec<Defect>, MysqlFailure> {
    let name = task.op.name_of(&node.spec);
    let user = node.spec.target.user.clone();
    let lacking = node.lacking(task).await?.into_iter();
    let mut defects: Vec<Defect> = lacking
        .map(|lacks| {
            Defect::new(
                Concern::Access,
                format!("{name}: {user} may not {}", lacks.what),
            )
            .fix_on_writer(lacks.grant)
        })
        .collect();
    defects.extend(replication(node, &name));
    if node.is_rejoining(task).await? {
        let what = format!(
            "{name} is being changed by a `role: standby` stage: wait for that stage, or cancel it"
        );
        defects.push(Defect::new(Concern::Promotion, what));
    }

    let settings = Settings::of(node, task).await?;
    if let Some(setting) = settings.not_followable() {
        let what = format!(
            "{name}: no server could follow it: write `{setting}` into its configuration, unless \
             `pointsman install` has done that, and restart it"
        );
        defects.push(Defect::new(Concern::Promotion, what.clone()));
        defects.push(Defect::new(Concern::Readiness, what));
    }

    if let Some((setting, timeout)) = settings.would_hang() {
        let what = format!(
            "once {name} is the primary and no standby is there, each commit waits for {}: \
             {setting}",
            show_span(timeout)
        );
        let is_next = node.role() != ServerRole::Writer && !has_replica(node, task).await?;
        let defect = if is_next {
            Defect::unfit(setting, what)
        } else {
            Defect::new(Concern::Readiness, what)
        };
        defects.push(defect.fix([format!("SET GLOBAL {setting} = 1000;")]));
    }

    if let Some(setting) = settings.read_only_by_default()
        && node.role() != ServerRole::Writer
    {
        let what =
            format!("applications would get read-only transactions on {name}: {setting} is ON");
        defects.push(Defect::unfit(setting, what).fix([format!("SET GLOBAL {setting} = OFF;")]));
    }

    if node.role() == ServerRole::Writer {
        // A readiness test is about lasting blockers.
        if depth == Depth::Defects {
            defects.extend(fence::long_write(node, task, &name).await?);
        }
        defects.extend(log_filters(node, task, &name).await);
        defects.extend(writers::outside_fence(node, task, &settings, depth).await?);
    }

    if depth == Depth::Notes {
        defects.extend(readiness(node, task, &name, &settings).await?);
    }

    Ok(defects)
}

async fn has_replica(node: &mut Node, task: Task<'_>) -> Result<bool, MysqlFailure> {
    const REPLICAS: &str =
        "SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'";
    Ok(!node.sql(task, REPLICAS).await?.is_empty())
}

/// What is wrong with how a server replicates.
fn replication(node: &Node, name: &str) -> Option<Defect> {
    let state = &node.state;
    let role = node.role();
    let source = state.source.as_ref()?;
    if role == ServerRole::Writer {
        return None;
    }

    let (concern, what) = if state.sources > 1 {
        (
            Concern::Cluster,
            format!(
                "{name} replicates from {} servers; there must be one primary",
                state.sources
            ),
        )
    } else if role == ServerRole::WritableReplica {
        let source = &source.address;
        (
            Concern::Cluster,
            format!(
                "{name} replicates from {source} and accepts writes: SET GLOBAL read_only = ON \
                 there"
            ),
        )
    } else if !source.by_gtid {
        let how = match state.product {
            Product::Mysql => "SOURCE_AUTO_POSITION = 1",
            Product::Mariadb => "MASTER_USE_GTID = slave_pos",
        };
        (
            Concern::Cluster,
            format!("{name} does not replicate by GTID: CHANGE REPLICATION SOURCE with {how}"),
        )
    } else if !source.filters.is_empty() {
        let filters = source.filters.join(", ");
        let what = format!(
            "{name} is a filtered replica ({filters}), so it lacks data that its GTIDs claim: it \
             cannot take over until it is rebuilt without filters"
        );
        (Concern::Promotion, what)
    } else {
        return None;
    };

    Some(Defect::new(concern, what))
}

/// Filters of the writer's binary log. They are visible only with BINLOG MONITOR or REPLICATION
/// CLIENT.
async fn log_filters(node: &mut Node, task: Task<'_>, name: &str) -> Option<Defect> {
    let renamed = node.state.product == Product::Mysql && node.version() >= (8, 2, 0);
    let rows = node
        .named(
            task,
            if renamed {
                "SHOW BINARY LOG STATUS"
            } else {
                "SHOW MASTER STATUS"
            },
        )
        .await
        .ok()?;
    let (filter, value) = rows
        .first()?
        .iter()
        .find(|(filter, value)| filter.ends_with("_db") && !value.is_empty())?;
    let what = format!(
        "{name} keeps some changes out of its binary log ({filter} = {value}): no replica has them"
    );
    Some(Defect::new(Concern::Note, what))
}

/// What only a readiness test reports.
async fn readiness(
    node: &mut Node,
    task: Task<'_>,
    name: &str,
    settings: &Settings,
) -> Result<Vec<Defect>, MysqlFailure> {
    let mut defects = Vec::new();
    if starts_read_only(node, task).await? == Some(false) {
        let what =
            format!("{name} would accept writes again after a restart, even next to a new primary");
        defects.push(match node.state.product {
            Product::Mysql => Defect::new(Concern::Readiness, what)
                .fix(["SET PERSIST_ONLY super_read_only = ON;".to_owned()]),
            Product::Mariadb => Defect::new(
                Concern::Readiness,
                format!(
                    "{what}: write `read_only = ON` under [mysqld] in its configuration file; that \
                     takes no restart. If `pointsman install` has written it, this finding ends \
                     with the server's next restart"
                ),
            ),
        });
    }

    if let Some(why) = super::follow::blocker(node, task).await {
        let what = format!(
            "{name} could not follow a new primary with the password of `replication`: {why}"
        );
        defects.push(Defect::new(Concern::Readiness, what));
    }

    if settings.logs_elsewhere() && node.role() == ServerRole::Writer {
        let what = format!(
            "{name} has its binary log outside the data directory, so a full data volume may start \
             no failover: alert on its free space"
        );
        defects.push(Defect::new(Concern::Note, what));
    }

    defects.extend(super::role::blocker(node, task).await?);
    if let Some(source) = node.state.source.clone()
        && node.role() == ServerRole::Replica
    {
        defects.extend(Defect::of_delay(
            name,
            Duration::from_secs(source.delay),
            "SQL_Delay",
        ));
        let (setting, _) = settings.receiver_timeout();
        let slow = node
            .stream(task)
            .await?
            .and_then(|(stream, _)| stream.slow_timeout(name, task.op));
        defects.extend(slow.map(|(defect, advised)| {
            // A replica keeps both values until it connects again. With its old heartbeat period,
            // it would lose the connection whenever the writer is idle.
            let (change, prefix) = node.source_keywords();
            let period = advised.as_secs_f64() / 2.0;
            defect.fix([
                format!("SET GLOBAL {setting} = {};", advised.as_secs()),
                node.of_replica("STOP REPLICA;"),
                format!("{change} {prefix}_HEARTBEAT_PERIOD = {period};"),
                node.of_replica("START REPLICA;"),
            ])
        }));
    }

    if let Some((user, password)) = task.op.application.proof.as_ref()
        && node.role() == ServerRole::Writer
    {
        let mut contact = Contact::new(task.deadline.left().min(task.or_distant(LOGIN_TIME_MAX)));
        if let Err(error) = log_in(&mut contact, task, &node.spec, (user, password.as_ref())).await
        {
            let what =
                format!("{name}: `{user}`, which is used to verify writes, cannot log in: {error}");
            defects.push(Defect::new(Concern::Readiness, what));
        }
    }

    Ok(defects)
}
