//! One Patroni cluster that spans regions.
//!
//! Patroni's leader key keeps a second writer out, and Patroni replaces a writer that is lost. This agent never competes
//! with that: it waits until there is a leader that answers, and asks that one to hand over (`POST /switchover`) if it lies
//! in another region. The request names the leader, so that Patroni refuses it once the role has moved. No fence is ever
//! owed, because Patroni may give the role back to the region before the fence is put up.

mod members;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, StatusCode};

use self::members::{Cluster, Member, Next};
use super::fence::{Begun, fence, is_fenced};
use super::loss::Loss;
use super::node::{Node, open_all};
use super::record::{Notes, not_stale};
use super::takeover::{replay, take_over};
use super::writer::{CATCH_UP_MAX, before_promotion};
use super::{Task, not_applied, observe, patroni, stopped};
use crate::agent::{Step, applied, unknown};
use crate::config::PatroniRest;
use crate::workflow::{Act, DatabaseRole, Finding, Outcome, Retry};

/// Time between two questions to Patroni while the role is moving.
const LOOK_EVERY: Duration = Duration::from_millis(300);
/// Time limit of a login at a server that may be the leader.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(3);

pub(super) async fn perform(task: &Arc<Task>, rest: &PatroniRest) -> Step<Outcome> {
    if task.op.role != DatabaseRole::Writer {
        return reader(task, rest).await;
    }
    let mut asked = false;
    let (writer, name) = get_leader(task, rest, &mut asked).await.map_err(|outcome| match outcome {
        Outcome::NotApplied { reason, .. } | Outcome::Unreachable { reason, .. } if asked => {
            unknown(format!("Patroni was asked for a switchover, and {reason}"))
        }
        other => other,
    })?;
    if task.call.act == Act::Observe {
        return observe::primary(task, &writer).await;
    }
    writer.lock(task).await?;
    let loss = if asked { None } else { loss(task, &writer).await? };
    let taken = take_over(&writer, task, None, Notes { loss, ..Notes::default() }).await?;
    let (region, timeline) = (&task.op.region, writer.facts.timeline);
    let how = if asked { "Patroni has switched over to" } else { "Patroni had chosen" };
    let mut detail = format!("{region} is the writer: {how} {name}, on timeline {timeline}; {}", taken.words);
    let mut outputs =
        [("region".to_owned(), region.clone()), ("timeline".to_owned(), timeline.to_string())].into();
    if let Some(loss) = loss {
        detail.push_str(&format!("; {}", loss.words(&task.op, region)));
        loss.report(&task.op, &mut outputs);
    }
    Ok(Outcome::Applied { detail, outputs, owed: None, also_owed: Vec::new() })
}

/// Waits until a server of the region leads and is promoted; returns it with Patroni's name for it. `asked` is set once
/// Patroni may have got a request.
async fn get_leader(task: &Arc<Task>, rest: &PatroniRest, asked: &mut bool) -> Step<(Node, String)> {
    let region = &task.op.region;
    loop {
        // Anew each time: Patroni may restart a server whose role changes.
        let (mut own, missing) = open_all(task, task.own_nodes().cloned().collect()).await;
        if own.is_empty() {
            return Err(task.no_candidate(&missing));
        }
        for node in &own {
            not_stale(node.record.as_ref(), region, task)?;
        }
        let cluster = cluster(task, rest, &own).await?;
        let at = |member: &Member| own.iter().position(|node| node.is_at(&member.place()));
        let waits_for = match cluster.next(region, |member| at(member).is_some()) {
            Next::Leads(member) => match at(member).filter(|at| !own[*at].facts.in_recovery) {
                Some(at) => return Ok((own.swap_remove(at), member.name.clone())),
                None => format!("Patroni has yet to promote {}", member.name),
            },
            Next::Wait => "Patroni has no leader; `patronictl list` shows its members, and `patronictl failover` promotes one that lags".to_owned(),
            Next::Not(why) => return Err(not_applied(why, Retry::Backoff)),
            Next::Switch { leader, .. } if *asked => format!("{} leads", leader.name),
            Next::Switch { leader, .. } if task.call.act == Act::Observe => {
                return Err(not_applied(format!("{} leads, in another region", leader.name), Retry::Backoff));
            }
            Next::Switch { leader, candidate } => {
                if let Some((old, new)) = open_leader(task, rest, leader).await.zip(at(candidate)) {
                    hand_over(task, rest, (&old, leader), (&mut own[new], candidate)).await?;
                    *asked = true;
                }
                format!("{} still has the leader key; Patroni replaces a lost leader after its `ttl`", leader.name)
            }
        };
        if task.deadline.less(LOGIN_TIME_MAX).sleep(LOOK_EVERY).await.is_err() {
            return Err(not_applied(waits_for, Retry::Backoff));
        }
    }
}

/// The cluster as the first of these servers knows it whose Patroni can tell.
async fn cluster(task: &Task, rest: &PatroniRest, nodes: &[Node]) -> Step<Cluster> {
    let mut why = "no server answers".to_owned();
    for node in nodes {
        why = match patroni::ask(task, rest, &node.spec, Method::GET, "/cluster", "").await {
            Ok(answer) => match serde_json::from_slice(&answer.body) {
                Ok(cluster) => return Ok(cluster),
                Err(_) => format!("{} answers {}", task.op.name_of(&node.spec), answer.status.as_u16()),
            },
            Err(failure) => failure.words,
        };
    }
    Err(Outcome::Unreachable { reason: format!("Patroni does not list its members: {why}"), shut: None })
}

/// A session at the leader, if both its PostgreSQL and its Patroni answer as such.
async fn open_leader(task: &Task, rest: &PatroniRest, leader: &Member) -> Option<Node> {
    let mut others: Vec<_> = task.op.nodes.iter().filter(|node| node.region != task.op.region).collect();
    others.sort_by_key(|spec| spec.target.address.host != leader.place().0);
    for spec in others {
        if let Ok(node) = Node::open(task, spec, LOGIN_TIME_MAX).await
            && !node.facts.in_recovery
            && patroni::leads(task, rest, spec).await == Ok(true)
        {
            return Some(node);
        }
    }
    None
}

/// Asks the leader to hand over. `Ok`: Patroni may do so.
async fn hand_over(
    task: &Task,
    rest: &PatroniRest,
    (old, leader): (&Node, &Member),
    (new, candidate): (&mut Node, &Member),
) -> Step<()> {
    not_stale(old.record.as_ref(), old.region(), task)?;
    new.may_act(task).await?;
    patroni::configuration(task, rest, &old.spec).await?;
    // Patroni stops the leader first, so that nobody could write while the candidate catches up.
    replay(new, task, old.facts.received, before_promotion(task).within(CATCH_UP_MAX)).await?;
    if new.facts.receiver.is_none() {
        let why = format!(
            "{} receives nothing from {}: it would never get the last writes",
            candidate.name, leader.name
        );
        return Err(not_applied(why, Retry::Backoff));
    }
    old.lock(task).await?;
    let body = serde_json::json!({"leader": leader.name, "candidate": candidate.name}).to_string();
    match patroni::ask(task, rest, &old.spec, Method::POST, "/switchover", &body).await {
        Ok(answer) if matches!(answer.status, StatusCode::BAD_REQUEST | StatusCode::PRECONDITION_FAILED) => {
            let why = String::from_utf8_lossy(&answer.body);
            Err(not_applied(format!("Patroni refuses the switchover: {}", why.trim()), Retry::Backoff))
        }
        // It answers when the switchover is over, or with 503 while that goes on.
        _ => Ok(()),
    }
}

/// What the writer lacks of the log that was known at admission, if Patroni has promoted it since.
async fn loss(task: &Task, writer: &Node) -> Step<Option<Loss>> {
    const PROMOTED_AT: &str = "SELECT (pg_last_wal_replay_lsn() - '0/0')::bigint";
    let log = task.op.writer_log.as_deref().filter(|log| log.timeline + 1 == writer.facts.timeline);
    let Some(log) = log else { return Ok(None) };
    let row = writer.session.row(PROMOTED_AT, &[], task.statement()).await;
    let row = row.map_err(|error| stopped(&format!("cannot look at {}", writer.region()), &error))?;
    Ok(row.get::<_, Option<i64>>(0).map(|position| Loss::since(log, position.unsigned_abs())))
}

/// Role `reader`: another region must have the writer. A primary that was left behind because its Patroni has died is
/// fenced.
async fn reader(task: &Arc<Task>, rest: &PatroniRest) -> Step<Outcome> {
    let region = &task.op.region;
    let (nodes, missing) = open_all(task, task.op.nodes.clone()).await;
    let primaries = || nodes.iter().filter(|node| !node.facts.in_recovery);
    let writer = match primaries().max_by_key(|node| node.facts.timeline) {
        Some(writer)
            if writer.region() != region && patroni::leads(task, rest, &writer.spec).await == Ok(true) =>
        {
            writer
        }
        _ => return Err(not_applied(format!("Patroni has no leader outside {region}"), Retry::Backoff)),
    };
    let mut words = vec![format!("Patroni's leader is in {}", writer.region())];
    for node in primaries().filter(|node| node.region() == region) {
        let name = task.op.name_of(&node.spec);
        if task.call.act == Act::Apply {
            node.lock(task).await?;
            fence(node, task, &mut Begun::default()).await?;
        } else if !is_fenced(node, task).await? {
            return Err(not_applied(format!("{name} is a primary and not fenced"), Retry::Backoff));
        }
        words.push(format!("{name} was still a primary, and is fenced"));
    }
    for missing in missing.iter().filter(|missing| missing.spec.region == *region) {
        words.push(format!("{} does not answer, and is left to Patroni", task.op.name_of(&missing.spec)));
    }
    Ok(applied(words.join("; ")))
}

/// What would keep Patroni from giving the writer to one of the regions. `nodes`: the servers that answer.
pub(super) async fn ready(task: &Task, rest: &PatroniRest, nodes: &[Node]) -> Vec<Finding> {
    let asked = async {
        for node in nodes {
            patroni::configuration(task, rest, &node.spec).await?;
        }
        cluster(task, rest, nodes).await
    };
    let cluster = match asked.await {
        Ok(cluster) => cluster,
        Err(outcome) => return vec![Finding::stops(outcome.words().1)],
    };
    let regions: BTreeSet<&str> = nodes.iter().map(Node::region).collect();
    let obstacles = regions.into_iter().filter_map(|region| {
        let is_own =
            |member: &Member| nodes.iter().any(|node| node.region() == region && node.is_at(&member.place()));
        match cluster.next(region, is_own) {
            Next::Not(why) => Some(Finding::stops(why)),
            _ => None,
        }
    });
    obstacles.collect()
}
