//! Checks whether the writer role could be moved now: everything that a promotion needs, without changing anything.

use std::sync::Arc;
use std::time::Duration;

use super::node::{Missing, Node, newest_primary, open_all};
use super::record::quoted;
use super::takeover::paused;
use super::words::bytes_between;
use super::{Task, fence, mysql, patroni, proof, switchover, written};
use crate::agent::Guards;
use crate::base::show_span;
use crate::config::Lag;
use crate::io::postgres::SqlFailure;
use crate::io::{Deadline, Net};
use crate::workflow::{DatabaseOp, Finding, Statement};

/// If a standby waits longer than this for a silent writer, it delays a promotion needlessly.
pub(super) const RECEIVER_TIMEOUT_ADVISED: Duration = Duration::from_secs(10);
/// A standby that delays replay by more than this cannot replay a fence within an attempt.
const DELAY_MAX: Duration = Duration::from_secs(10);

pub(in crate::agent) async fn ready(
    net: &Net,
    guards: &Guards,
    op: &DatabaseOp,
    deadline: Deadline,
) -> Vec<Finding> {
    let task = Arc::new(Task::looking("ready", net, op, deadline));
    if op.mysql.is_some() {
        return mysql::ready(&task, guards).await;
    }
    let (nodes, missing) = open_all(&task, op.nodes.clone()).await;
    let mut findings: Vec<Finding> = missing.iter().map(away).collect();
    let writer = newest_primary(&nodes);
    for node in &nodes {
        let trouble = guards.trouble(&op.cluster, node.region(), !node.facts.in_recovery).await;
        findings.extend(trouble.map(Finding::stops));
        let looked = match node.is_pooled(&task).await {
            Ok(true) => Ok(vec![Finding::stops(node.pooler_words())]),
            Ok(false) => look(&task, node, writer).await,
            Err(error) => Err(error),
        };
        findings.extend(looked.unwrap_or_else(|error| {
            vec![Finding::stops(format!("{} cannot be looked at: {error}", node.region()))]
        }));
    }
    if let Some(rest) = op.spanning_patroni() {
        findings.extend(switchover::ready(&task, rest, &nodes).await);
    }
    if writer.is_none() && missing.is_empty() {
        findings.push(Finding::stops("no server is the writer"));
    }
    findings
}

pub(super) fn away(missing: &Missing) -> Finding {
    Finding::stops(format!("{} cannot be looked at: {}", missing.spec.region, missing.failure.words))
}

async fn look(task: &Task, node: &Node, writer: Option<&Node>) -> Result<Vec<Finding>, SqlFailure> {
    let mut findings = rights(task, node, writer).await?;
    let is_writer = writer.is_some_and(|writer| std::ptr::eq(writer, node));
    if is_writer {
        if let Err(outcome) = fence::could_fence(node, task).await {
            findings.push(Finding::stops(outcome.words().1));
        }
        if let Some((role, _)) = &task.op.application.proof
            && let Err(error) = proof::log_in(node, task, role).await
        {
            let what =
                format!("{}: `{role}`, which is to prove writes, cannot log in: {error}", node.region());
            findings.push(Finding::stops(what));
        }
    } else if node.facts.in_recovery {
        if task.op.spanning_patroni().is_none() {
            findings.extend(standby(task, node, writer).await?);
        }
    } else {
        findings.push(Finding::stops(format!(
            "{} is no standby and not the writer: it must be rewound (pg_rewind) before it can take over",
            task.op.name_of(&node.spec)
        )));
    }
    Ok(findings)
}

/// Rights that are granted on the writer reach the standbys with the log, so all statements are for the writer.
async fn rights(task: &Task, node: &Node, writer: Option<&Node>) -> Result<Vec<Finding>, SqlFailure> {
    let lacking = node.lacking(task).await?;
    let at = writer.unwrap_or(node);
    let each = lacking.into_iter().map(|lacking| {
        let what = format!("{}: {} may not {}", node.region(), quoted(&node.spec.target.user), lacking.what);
        let finding = if lacking.needed { Finding::stops(what) } else { Finding::advice(what) };
        // The right may concern this node's own database.
        let place = Statement { database: node.spec.target.database.clone(), ..say(at, String::new()) };
        finding.cure([Statement { sql: format!("{};", lacking.grant), ..place }])
    });
    Ok(each.collect())
}

/// Checks a standby that may have to take over.
async fn standby(task: &Task, node: &Node, writer: Option<&Node>) -> Result<Vec<Finding>, SqlFailure> {
    let (region, facts) = (&task.op.name_of(&node.spec), &node.facts);
    let mut findings = Vec::new();
    let set = |name: &str, value: &str| {
        [
            say(node, format!("ALTER SYSTEM SET {name} = '{value}';")),
            say(node, "SELECT pg_reload_conf();".to_owned()),
        ]
    };
    if facts.paused {
        let resume = say(node, "SELECT pg_wal_replay_resume();".to_owned());
        findings.push(Finding::stops(paused(region)).cure([resume]));
    }
    if let Some(rest) = &task.op.patroni {
        match patroni::configuration(task, rest, &node.spec).await {
            Err(outcome) => findings.push(Finding::stops(outcome.words().1)),
            Ok(configuration) if configuration.paused() => {
                findings.push(Finding::stops(patroni::paused(region)))
            }
            Ok(configuration) if !configuration.follows() => findings.push(Finding::stops(format!(
                "{region}: Patroni follows no other cluster there (`standby_cluster` is not set)"
            ))),
            Ok(_) => {}
        }
    }
    match &facts.receiver {
        None => findings
            .push(Finding::stops(format!("{region} receives nothing: it has no connection to the writer"))),
        Some(receiver) if receiver.gives_up_after.is_zero() => {
            let what = format!(
                "{region} never gives up on a silent writer, so that a person is asked each time: wal_receiver_timeout is 0 there"
            );
            let advised = show_span(RECEIVER_TIMEOUT_ADVISED);
            findings.push(Finding::stops(what).cure(set("wal_receiver_timeout", &advised)));
        }
        Some(receiver) if receiver.gives_up_after > RECEIVER_TIMEOUT_ADVISED => {
            let (span, advised) = (show_span(receiver.gives_up_after), show_span(RECEIVER_TIMEOUT_ADVISED));
            let what = format!(
                "a promotion past a writer that falls silent waits until {region} gives up on it, for up to {span}: wal_receiver_timeout; {advised} would do"
            );
            findings.push(Finding::advice(what).cure(set("wal_receiver_timeout", &advised)));
        }
        Some(_) => {}
    }
    // Ask for the standby's position after the writer's: what arrived in between does not count as lag.
    const LATER: &str = "
        SELECT setting::bigint, greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0'::pg_lsn)
          FROM pg_settings WHERE name = 'recovery_min_apply_delay'";
    let row = node.session.row(LATER, &[], task.statement()).await?;
    let (delay, received) = (Duration::from_millis(row.get::<_, i64>(0).unsigned_abs()), row.get(1));
    if !delay.is_zero() {
        let what = format!(
            "{region} replays the log {} late, and a promotion waits for it: recovery_min_apply_delay",
            show_span(delay)
        );
        let finding = if delay > DELAY_MAX { Finding::stops(what) } else { Finding::advice(what) };
        findings.push(finding.cure(set("recovery_min_apply_delay", "0")));
    }
    if let Some(words) = written::would_hang(node, task).await? {
        // The others of a region take over only if the first one cannot.
        let is_first = task.op.nodes.iter().find(|other| other.region == node.region()) == Some(&node.spec);
        let finding = if is_first { Finding::stops(words) } else { Finding::advice(words) };
        findings.push(finding.cure(set("synchronous_standby_names", "")));
    }
    if let Some(writer) = writer.filter(|writer| writer.facts.system == facts.system) {
        let behind = bytes_between(received, writer.facts.received);
        if behind > task.op.maximum_lag.log {
            findings.push(Finding::stops(format!(
                "{region} is {} behind: if the writer were lost now, a person would be asked (maximum_lag_on_failover)",
                Lag::Bytes(behind)
            )));
        }
    }
    Ok(findings)
}

/// An SQL statement for a node.
fn say(node: &Node, sql: String) -> Statement {
    let target = &node.spec.target;
    Statement {
        region: node.region().to_owned(),
        address: target.address.to_string(),
        database: target.database.clone(),
        sql,
    }
}
