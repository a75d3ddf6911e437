//! Decides whether a MySQL or MariaDB writer may accept writes again after its restart.
//!
//! Every server starts read-only, because another one may have been promoted meanwhile. The rule
//! proves that this has not happened, and that the restart has lost nothing that anybody has seen.

use pointsman_config::LagUnit;
use pointsman_workflow::Reopening;

use crate::request::{Case, Request};
use crate::snapshot::{Log, Reachable, ReportedState, ServerId, Snapshot, WriteRole};
use crate::{AttemptVerdict, amount, superseded};

/// What to do with a restarted writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReopenVerdict {
    /// It may accept writes.
    Go(ReopenPlan),
    /// It accepts writes already.
    Already,
    /// It must stay read-only, for this reason.
    Refuse(String),
}

/// The servers on which a reopening acts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReopenPlan {
    /// The restarted writer.
    pub writer: ServerId,
    /// The standbys that replicate from it directly, and so have lost their connection.
    pub replicas: Vec<ServerId>,
}

/// Decides whether the restarted writer may accept writes. The caller must hold the locks of all
/// servers from before the snapshot until it has acted.
///
/// `closed`: the absent servers that are proven not to have been promoted.
pub fn reopen(
    snapshot: &Snapshot,
    request: &Request<'_>,
    reopening: &Reopening,
    closed: &[ServerId],
) -> ReopenVerdict {
    decide(Case { snapshot, request }, reopening, closed).unwrap_or_else(ReopenVerdict::Refuse)
}

/// Applies the rules in order. The error is the reason why the server must stay read-only.
fn decide(
    case: Case<'_>,
    reopening: &Reopening,
    closed: &[ServerId],
) -> Result<ReopenVerdict, String> {
    // 1. Is the server still a read-only primary?
    let nodes = &case.op().nodes;
    let id = nodes
        .iter()
        .position(|node| node.target.address == reopening.server)
        .ok_or("it is no longer configured")?;
    let writer = case.snapshot.state(id).ok_or("it does not answer")?;
    match writer.role {
        WriteRole::Writer => return Ok(ReopenVerdict::Already),
        WriteRole::Standby => return Err("it has become a replica".to_owned()),
        WriteRole::Fenced => {}
    }

    // 2. Is it still the writer that the daemon has seen, with all of its transactions?
    if case.snapshot.at >= reopening.expires {
        return Err("the attempt has expired".to_owned());
    }
    if let Some(AttemptVerdict::Stale(why)) = superseded(case.snapshot, case.request) {
        return Err(why);
    }
    if writer.recorded_fence().is_some() {
        return Err("a workflow has fenced it".to_owned());
    }
    refuse_lost_position(writer, reopening)?;

    // 3. Is every other server its replica, so that none can have been promoted?
    if let Some((other, absence)) = case.snapshot.absent().find(|(id, _)| !closed.contains(id)) {
        return Err(format!(
            "{} does not answer, and may be the primary ({})",
            case.name(other),
            absence.why
        ));
    }
    for other in case.others(id) {
        refuse_unless_replica(case, other, (id, writer))?;
    }

    let replicas = case
        .others(id)
        .filter(|(_, state)| source_of(case, state) == Some(id))
        .map(|(replica, _)| replica)
        .collect();
    Ok(ReopenVerdict::Go(ReopenPlan {
        writer: id,
        replicas,
    }))
}

/// Refuses a server that a crash or a restore has taken back behind its last observed position.
fn refuse_lost_position(writer: &ReportedState, reopening: &Reopening) -> Result<(), String> {
    const INCOMPARABLE: &str = "its GTIDs cannot be compared with those before its restart";
    let Log::Gtids { executed, .. } = &writer.log else {
        return Err(INCOMPARABLE.to_owned());
    };
    let before = executed
        .parse_alike(&reopening.position)
        .ok_or(INCOMPARABLE)?;

    match executed.lacks(&before) {
        0 => Ok(()),
        lost => Err(format!(
            "it has lost {} that it had before its restart",
            amount(lost, LagUnit::Entries)
        )),
    }
}

/// Refuses a server that is not a read-only replica of the writer, or that is ahead of it.
fn refuse_unless_replica(
    case: Case<'_>,
    (id, state): Reachable<'_>,
    (writer_id, writer): Reachable<'_>,
) -> Result<(), String> {
    let name = case.name(id);
    if state.role == WriteRole::Writer {
        return Err(format!("{name} accepts writes"));
    }

    // A chain with more links than servers is a cycle.
    let next = |&server: &ServerId| source_of(case, case.snapshot.state(server)?);
    let follows = std::iter::successors(Some(id), next)
        .take(case.snapshot.servers.len())
        .any(|server| server == writer_id);
    if !follows {
        return Err(format!("{name} is not set up to replicate from it"));
    }

    let (Log::Gtids { executed, .. }, Log::Gtids { received, .. }) = (&writer.log, &state.log)
    else {
        return Err(format!("{name} does not report GTIDs"));
    };
    match executed.lacks(received) {
        0 => Ok(()),
        surplus => Err(format!(
            "{name} has {} that it lacks",
            amount(surplus, LagUnit::Entries)
        )),
    }
}

/// The configured server that a standby is set up to replicate from. The address decides, because
/// the name is that of the last connection. The name helps if the standby uses another address than
/// Pointsman.
fn source_of(case: Case<'_>, standby: &ReportedState) -> Option<ServerId> {
    let source = standby.source.as_ref()?;
    let by_name = || {
        case.snapshot
            .reachable()
            .find(|(_, state)| state.names.contains(&source.name))
            .map(|(id, _)| id)
    };

    case.op()
        .nodes
        .iter()
        .position(|node| node.target.address == source.address)
        .or_else(by_name)
}
