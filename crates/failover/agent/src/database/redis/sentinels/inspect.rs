//! Finds Sentinels that would fight with a move.

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_config::RedisLogin;
use pointsman_io::redis::Reply;
use pointsman_io::{Contact, Failure, FailureClass};
use pointsman_promotion::{Concern, Defect, WriteRole};
use pointsman_workflow::{DatabaseNode, DatabaseRole};

use super::group::{Group, TIME_MAX};
use crate::database::redis::node::{Node, open};
use crate::database::task::{Task, pause};
use pointsman_attempt::Depth;

/// How long a server may take to notice that a Sentinel has disconnected.
const DISCONNECTS_WITHIN: Duration = Duration::from_millis(500);

/// The number of Sentinels that are connected to a server. Each subscribes to this channel on
/// primaries and replicas.
async fn connections(node: &mut Node, task: Task<'_>) -> Result<usize, Failure> {
    let command = ["PUBSUB", "NUMSUB", "__sentinel__:hello"];
    let Reply::Array(counts) = node.run(task, &[&command]).await? else {
        return Err(node.unexpected(&command));
    };
    match counts.as_slice() {
        [_, Reply::Number(count)] => Ok(usize::try_from(*count).unwrap_or_default()),
        _ => Err(node.unexpected(&command)),
    }
}

/// Whether more than this many Sentinels are connected to a server.
pub(super) async fn has_more_than(
    node: &mut Node,
    task: Task<'_>,
    known: usize,
) -> Result<bool, Failure> {
    let until = task.deadline.within(DISCONNECTS_WITHIN);
    while connections(node, task).await? > known {
        if task.op.sentinels().is_none() || !pause(until).await {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A server's region. An obligation renames the region of a server that is in the new writer's
/// region.
pub(super) fn region_of<'a>(task: Task<'a>, spec: &'a DatabaseNode) -> &'a str {
    let within = task
        .op
        .owed
        .as_ref()
        .and_then(|owed| owed.within.as_deref());
    match within {
        Some(within) if spec.region == task.op.region => within,
        _ => &spec.region,
    }
}

pub(in crate::database::redis) async fn defects(
    node: &mut Node,
    task: Task<'_>,
    role: WriteRole,
    depth: Depth,
) -> Result<Vec<Defect>, Failure> {
    let op = task.op;
    let name = node.name(task);
    let is_candidate = op.role == DatabaseRole::Writer && op.candidate() == Some(&node.spec);

    // Sentinels that do not answer take time, so they are asked only for the servers that matter.
    let matters = is_candidate || role == WriteRole::Writer || depth == Depth::Notes;
    let group = Group::of(task, region_of(task, &node.spec));
    let mut defects = Vec::new();
    let mut known = 0;
    if let Some(group) = group
        && (matters || connections(node, task).await? > 0)
    {
        let sentinels = group.read().await;
        let monitoring = group.monitoring(&sentinels, node);
        defects = monitoring.defects(role);
        known = monitoring.connections_max();
    }

    if has_more_than(node, task, known).await? {
        let what = match op.sentinels() {
            None => format!(
                "Sentinels monitor {name}, and would undo a change of its role or start a failover \
                 of their own: list them under `sentinels`, or run SENTINEL REMOVE on each of them"
            ),
            Some(_) => format!(
                "Sentinels monitor {name} that `sentinels` does not list for its region and this \
                 `master`: list them, run SENTINEL REMOVE on them or, if they are in another \
                 region, remove their login from {name}"
            ),
        };
        return Ok([Concern::Cluster, Concern::Fence]
            .map(|concern| Defect::new(concern, what.clone()))
            .into());
    }

    if matters {
        defects.extend(logins(&node.spec, task, role).await);
    }

    Ok(defects)
}

/// Tests that only the Sentinels of a server's own region can log in there.
///
/// Sentinels also monitor their master's replicas in other regions. If they are lost with their
/// region and return before Pointsman reaches them, only a refused login keeps them from making the
/// new primary a replica of the old one.
async fn logins(spec: &DatabaseNode, task: Task<'_>, role: WriteRole) -> Vec<Defect> {
    let Some(all) = task.op.sentinels() else {
        return Vec::new();
    };

    let name = &task.op.name_of(spec);
    let own = region_of(task, spec);
    let concern = if role == WriteRole::Writer {
        Concern::Handover
    } else {
        Concern::Promotion
    };
    let tests = all.groups.iter().map(|(region, group)| async move {
        let user = group.auth.user.as_deref().unwrap_or("default");
        let what = match (can_log_in(spec, task, &group.auth).await, region == own) {
            (Ok(true), true) | (Ok(false), false) => return None,
            (Ok(false), true) => {
                let what = format!("the Sentinels of {region} cannot log in at {name} as {user}");
                return Some(Defect::new(
                    Concern::Handover,
                    format!("{what}: correct `auth_user` and `auth_pass`"),
                ));
            }
            (Ok(true), false) => format!(
                "the Sentinels of {region} can log in at {name} as {user}, and could undo a \
                 promotion: remove that user there, or change its password"
            ),
            (Err(failure), _) => {
                let what = format!(
                    "the login of the Sentinels of {region} cannot be tested at {name}: {failure}"
                );
                return Some(Defect::new(Concern::Handover, what));
            }
        };

        Some(Defect::new(concern, what))
    });

    // A Sentinel whose login fails continues as the default user.
    let nobody = RedisLogin::default();
    let (tests, anonymous) = tokio::join!(join_all(tests), can_log_in(spec, task, &nobody));
    let is_open = all.groups.keys().any(|region| region != own) && anonymous.is_ok_and(|can| can);
    let open = is_open.then(|| {
        let what = format!(
            "{name} needs no password, so the Sentinels of other regions could undo a promotion: \
             set `requirepass`"
        );
        Defect::new(concern, what)
    });
    tests.into_iter().flatten().chain(open).collect()
}

async fn can_log_in(
    spec: &DatabaseNode,
    task: Task<'_>,
    login: &RedisLogin,
) -> Result<bool, Failure> {
    let mut contact = Contact::new(task.deadline.left().min(TIME_MAX));
    let login = (login.user.as_deref(), login.password.as_ref());
    let tried = match open(task, &mut contact, &spec.target.address, login).await {
        // Without a password nothing has been sent yet.
        Ok(mut session) => session.run(&contact, &[&["PING"]]).await,
        Err(failure) => Err(failure),
    };
    match tried {
        Ok(_) => Ok(true),
        Err(failure) if failure.class == FailureClass::Denied => Ok(false),
        Err(failure) => Err(failure),
    }
}
