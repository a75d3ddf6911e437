//! Checks whether the writer role could be moved now: everything that a promotion needs, without changing anything.

use std::sync::Arc;
use std::time::Duration;

use super::node::{Node, log_in};
use super::scene::{replication_fault, same_server};
use super::settings::{Settings, starts_read_only};
use crate::agent::Guards;
use crate::agent::database::Task;
use crate::agent::database::opening::open_each;
use crate::agent::database::ready::{RECEIVER_TIMEOUT_ADVISED, away};
use crate::agent::database::words::amount;
use crate::base::show_span;
use crate::cluster::GtidSet;
use crate::config::LagUnit;
use crate::io::Contact;
use crate::io::mysql::{MysqlFailure, Product, ServerRole};
use crate::workflow::{Finding, Statement};

/// A replica that applies later than this cannot have a fence within an attempt.
const DELAY_MAX: u64 = 10;
/// Time limit of the login that is to prove writes.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(5);

pub(in crate::agent::database) async fn look(task: &Arc<Task>, guards: &Guards) -> Vec<Finding> {
    // Replicas first: what they have by then the writer had, too.
    let (mut nodes, missing) = open_each::<Node>(task, task.op.nodes.clone()).await;
    let mut findings: Vec<Finding> = missing.iter().map(away).collect();
    if let Some(why) = same_server(nodes.iter()) {
        findings.push(Finding::stops(why));
        return findings;
    }
    nodes.sort_by_key(|node| node.role() == ServerRole::Writer);
    let writers: Vec<&Node> = nodes.iter().filter(|node| node.role() == ServerRole::Writer).collect();
    match writers.as_slice() {
        [] if missing.is_empty() => findings.push(Finding::stops("no server is the writer")),
        [_] | [] => {}
        many => {
            let regions: Vec<&str> = many.iter().map(|node| node.region()).collect();
            findings.push(Finding::stops(format!("{} all accept writes", regions.join(" and "))));
        }
    }
    let writer = match writers.as_slice() {
        [writer] => Some((writer.region().to_owned(), place(writer))),
        _ => None,
    };
    let mut executed = None;
    for node in nodes.iter_mut().rev() {
        let trouble =
            guards.trouble(&task.op.cluster, node.region(), node.role() == ServerRole::Writer).await;
        findings.extend(trouble.map(Finding::stops));
        let looked = look_at(task, node, writer.as_ref(), executed.as_ref()).await;
        findings.extend(looked.unwrap_or_else(|error| {
            vec![Finding::stops(format!("{} cannot be looked at: {error}", node.region()))]
        }));
        if node.role() == ServerRole::Writer {
            executed = Some(node.state.executed.clone());
        }
    }
    findings
}

/// `executed`: the transactions of the writer, if there is one.
async fn look_at(
    task: &Task,
    node: &mut Node,
    writer: Option<&(String, Statement)>,
    executed: Option<&GtidSet>,
) -> Result<Vec<Finding>, MysqlFailure> {
    let region = task.op.name_of(&node.spec);
    let here = place(node);
    let say = |sql: String| Statement { sql, ..here.clone() };
    let mut findings = Vec::new();
    let at_writer = writer.map_or(&here, |(_, place)| place).clone();
    for lacking in node.lacking(task).await? {
        let what = format!("{region}: {} may not {}", node.spec.target.user, lacking.what);
        findings.push(Finding::stops(what).cure([Statement { sql: lacking.grant, ..at_writer.clone() }]));
    }
    if starts_read_only(node, task).await? == Some(false) {
        let what = format!("{region} would accept writes again after a restart, also beside a new writer");
        findings.push(match node.state.product {
            Product::Mysql => {
                Finding::stops(what).cure([say("SET PERSIST_ONLY super_read_only = ON;".to_owned())])
            }
            Product::Mariadb => Finding::stops(format!(
                "{what}: write `read_only = ON` under [mysqld] in its configuration file; the writer need not be restarted for that"
            )),
        });
    }
    let settings = Settings::of(node, task).await?;
    if let Some(setting) = settings.not_followable() {
        let what = format!("{region}: nobody could follow it: write `{setting}` into its configuration");
        findings.push(Finding::stops(what));
    }
    if let Some((setting, timeout)) = settings.would_hang() {
        let what = format!(
            "once {region} is the writer and no standby is there, each commit waits for {}: {setting}",
            show_span(timeout)
        );
        findings.push(Finding::stops(what).cure([say(format!("SET GLOBAL {setting} = 1000;"))]));
    }
    if let Some(fault) = replication_fault(node) {
        findings.push(Finding::stops(fault));
    }
    match node.role() {
        ServerRole::Writer => findings.extend(proof(task, node).await),
        ServerRole::Idle => findings.push(Finding::stops(format!(
            "{region} accepts no writes and follows nobody: make it a replica of the writer, or, if it is to be the writer itself, SET GLOBAL read_only = OFF"
        ))),
        ServerRole::Replica => findings.extend(replica(task, node, &settings, executed)),
        ServerRole::WritableReplica => {}
    }
    Ok(findings)
}

/// Checks a replica that may have to take over.
fn replica(task: &Task, node: &Node, settings: &Settings, executed: Option<&GtidSet>) -> Vec<Finding> {
    let (region, mut findings) = (task.op.name_of(&node.spec), Vec::new());
    let say = |sql: String| Statement { sql, ..place(node) };
    let Some(source) = &node.state.source else { return findings };
    if let Some(trouble) = source.trouble() {
        findings.push(Finding::stops(format!("{region} does not replicate: {trouble}")));
    }
    if source.delay > 0 {
        let what =
            format!("{region} applies what it receives {}s late, and a promotion waits for it", source.delay);
        let finding = if source.delay > DELAY_MAX { Finding::stops(what) } else { Finding::advice(what) };
        findings.push(finding);
    }
    let (setting, timeout) = settings.receiver_timeout();
    if timeout > RECEIVER_TIMEOUT_ADVISED {
        let (span, advised) = (show_span(timeout), RECEIVER_TIMEOUT_ADVISED.as_secs());
        let what = format!(
            "a promotion past a writer that falls silent waits until {region} gives up on it, for up to {span}: {setting}; {advised}s would do, from the next START REPLICA on"
        );
        findings.push(Finding::advice(what).cure([say(format!("SET GLOBAL {setting} = {advised};"))]));
    }
    let Some(executed) = executed else { return findings };
    let errant = executed.lacks(&node.state.executed);
    if errant > 0 {
        findings.push(Finding::stops(format!(
            "{region} has {} that the writer lacks: somebody wrote to it; make it a copy of the writer",
            amount(errant, LagUnit::Entries)
        )));
    }
    let behind = node.state.received.lacks(executed);
    if behind > task.op.maximum_lag.log {
        findings.push(Finding::stops(format!(
            "{region} is {} behind: if the writer were lost now, a person would be asked (maximum_lag_on_failover)",
            amount(behind, LagUnit::Entries)
        )));
    }
    findings
}

/// Whether the user that is to prove writes can log in.
async fn proof(task: &Task, node: &Node) -> Option<Finding> {
    let (user, password) = task.op.application.proof.as_ref()?;
    let mut contact = Contact::new(task.deadline.left().min(LOGIN_TIME_MAX));
    let error = log_in(&mut contact, task, &node.spec, (user, password.as_ref())).await.err()?;
    let what = format!("{}: `{user}`, which is to prove writes, cannot log in: {error}", node.region());
    Some(Finding::stops(what))
}

/// A statement for a server, yet to be filled in.
fn place(node: &Node) -> Statement {
    Statement {
        region: node.region().to_owned(),
        address: node.spec.target.address.to_string(),
        database: String::new(),
        sql: String::new(),
    }
}
