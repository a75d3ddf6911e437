//! Applies the rules to the present servers as if some of them had just been lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_workflow::{AssumedLoss, DatabaseOp, Hazard, Survival, Takeover, Takeovers};

use super::ready::{candidate, move_to, trial};
use super::request::Case;
use super::snapshot::{Absence, Concern, Server, ServerId, Snapshot, WriteRole};
use super::verdict::AttemptVerdict;
use crate::compare_histories::{Surplus, newest_primary, surplus};

/// The guards of a database in one region.
#[derive(Clone, Copy, Debug, Default)]
pub struct RegionGuards {
    /// Their longest lease; `None` unless every server has a guard.
    pub lease: Option<Duration>,
    /// They have no lease, and would stop a new writer.
    pub would_stop_writer: bool,
    /// One of them reports a primary that serves, and the region's application works.
    pub has_working_writer: bool,
}

/// The verdicts on a promotion of each region, after the loss of each other region and of the
/// writer's host.
pub fn takeovers(
    snapshot: &Snapshot,
    op: &DatabaseOp,
    guards: &BTreeMap<String, RegionGuards>,
) -> Takeovers {
    let guards_in = |region: &str| guards.get(region).copied().unwrap_or_default();
    let regions: BTreeSet<&String> = op.nodes.iter().map(|node| &node.region).collect();
    let writer = newest_primary(snapshot)
        .filter(|(_, state)| state.role == WriteRole::Writer)
        .map(|(id, _)| id);

    let of_regions = regions.iter().map(|region| {
        let servers = (0..op.nodes.len()).filter(|id| op.nodes[*id].region == **region);
        (
            AssumedLoss {
                region: (*region).clone(),
                writer_of: None,
            },
            servers.collect(),
        )
    });
    let of_host = writer.map(|id| {
        (
            AssumedLoss {
                region: op.nodes[id].region.clone(),
                writer_of: Some(op.cluster.clone()),
            },
            vec![id],
        )
    });

    // A Patroni cluster over all regions replaces its leader itself, and the stage then only makes
    // a switchover.
    let losses = if op.spanning_patroni().is_none() {
        of_regions.chain(of_host).collect()
    } else {
        Vec::new()
    };
    let mut each = Vec::new();
    for (lost, servers) in losses
        .into_iter()
        .map(|(lost, servers)| (Some(lost), servers))
        .chain([(None, Vec::new())])
    {
        let mut after = without(
            snapshot,
            op,
            &servers,
            lost.as_ref().is_some_and(|it| it.writer_of.is_none()),
        );
        for (server, node) in after.servers.iter_mut().zip(&op.nodes) {
            if let Server::Absent(absence) = server {
                absence.guarded = guards_in(&node.region).lease.is_some();
            }
        }

        for to in regions
            .iter()
            .filter(|to| lost.as_ref().is_none_or(|lost| lost.region != ***to))
        {
            let (result, why) = if guards_in(to).would_stop_writer {
                (
                    Survival::Fails,
                    format!("the guard in {to} has no lease, and would stop the new writer"),
                )
            } else {
                judge(snapshot, &after, op, to)
            };
            each.push(Takeover {
                lost: lost.clone(),
                to: (*to).clone(),
                result,
                why,
            });
        }
    }

    let timeouts = snapshot
        .reachable()
        .filter_map(|(_, state)| Some(state.stream.as_ref()?.timeout));
    Takeovers {
        guard_lease: writer.and_then(|id| guards_in(&op.nodes[id].region).lease),
        standby_timeout: timeouts.max().unwrap_or_default(),
        is_managed: op.elects_locally(),
        each,
    }
}

/// What an attempt would observe once the standbys have given up on the lost servers.
fn without(before: &Snapshot, op: &DatabaseOp, lost: &[ServerId], with_provider: bool) -> Snapshot {
    const LOST: &str = "it is assumed to be lost";
    let mut after = before.clone();

    // The checks would continue, so the age of this test is no gap in the observation of the
    // writer.
    after.at = match &op.writer_log {
        Some(log) if !lost.is_empty() => log.last().at,
        _ => before.at,
    };
    let primary = newest_primary(before).map(|(id, _)| id);
    for (id, server) in after.servers.iter_mut().enumerate() {
        match server {
            Server::Passive => {}
            _ if lost.contains(&id) => {
                *server = Server::Absent(Absence {
                    why: LOST.to_owned(),
                    down: true,
                    denied: false,
                    garbled: false,
                    guarded: false,
                    serves_clients: false,
                    stuck: None,
                });
            }
            Server::Answers(state) => {
                if before
                    .upstream(state)
                    .map(|(id, _)| id)
                    .or(primary)
                    .is_some_and(|sender| lost.contains(&sender))
                {
                    state.stream.take_if(|stream| !stream.timeout.is_zero());
                    state
                        .stream
                        .iter_mut()
                        .for_each(|stream| stream.active = false);
                }
            }
            Server::Absent(_) => {}
        }
    }

    for (_, declaration) in after
        .declarations
        .iter_mut()
        .enumerate()
        .filter(|(id, _)| with_provider && lost.contains(id))
    {
        *declaration = Err(LOST.to_owned());
    }

    after
}

/// Standbys are read one after the other, so a busy writer makes them differ. After a real loss the
/// failover chooses the one that has most.
fn level(snapshot: &mut Snapshot, before: &Snapshot, candidate: ServerId) {
    let Some(own) = before
        .state(candidate)
        .filter(|it| it.role == WriteRole::Standby && it.stalled.is_none())
    else {
        return;
    };
    for server in &mut snapshot.servers {
        if let Server::Answers(other) = server
            && other.role == WriteRole::Standby
            && other.stalled.is_none()
            && other.timeline() == own.timeline()
            && newest_primary(before)
                .is_some_and(|(_, writer)| surplus(other, writer) == Surplus::None)
        {
            other.log = own.log.clone();
        }
    }
}

fn judge(before: &Snapshot, after: &Snapshot, op: &DatabaseOp, to: &str) -> (Survival, String) {
    let request = trial(op, before);
    let case = Case {
        snapshot: before,
        request: &request,
    };
    let first = || op.nodes.iter().position(|node| node.region == to);
    let id = candidate(case, to)
        .or_else(first)
        .expect("the region is that of a server");
    let name = case.name(id);
    let mut after = after.clone();
    level(&mut after, before, id);
    match move_to(&after, op, id) {
        AttemptVerdict::Go(_) | AttemptVerdict::Already(_) => {
            let standby = before.state(id).filter(|state| !state.is_primary());

            // The rules accept these now, but would not after the next commits, or would wait for
            // an unknown time.
            let stalled = standby.and_then(|state| state.stalled.as_ref());
            let defect = standby.and_then(|state| {
                state
                    .defects
                    .iter()
                    .find(|it| it.concern == Concern::Readiness)
            });
            match (stalled, defect) {
                (Some(why), _) => (Survival::Asks, format!("{name} does not replicate: {why}")),
                (None, Some(defect)) => (Survival::Unknown, defect.what.clone()),
                (None, None) => (Survival::Recovers, String::new()),
            }
        }
        AttemptVerdict::Ask { hazards, .. } => (
            Survival::Asks,
            Vec::from_iter(hazards.iter().map(|hazard| describe(hazard, &name))).join(", and "),
        ),
        AttemptVerdict::Refuse(refusals) => (
            Survival::Fails,
            Vec::from_iter(refusals.into_iter().map(|it| it.what)).join("; "),
        ),
        AttemptVerdict::Unreachable(why) | AttemptVerdict::Stale(why) => (Survival::Fails, why),
        AttemptVerdict::Wait { why, .. } => (Survival::Unknown, why),
    }
}

/// Unlike a question, this has no figures, so that it stays the same from test to test.
fn describe(hazard: &Hazard, candidate: &str) -> String {
    match hazard {
        Hazard::Unfenced { server } => format!("no guard proves that {server} has stopped"),
        Hazard::WriterAlive | Hazard::StillConnected => {
            "a standby stays connected to the lost writer".to_owned()
        }
        Hazard::Loss { .. } => {
            format!("{candidate} lags by more than may be lost without an approval")
        }
        Hazard::UnknownLoss => format!("it is unknown which commits {candidate} lacks"),
        Hazard::Ahead { server, .. } => format!("{server} has commits that {candidate} lacks"),
        Hazard::Unfit { setting, .. } => {
            format!("{setting} makes {candidate} unfit to be the writer")
        }
        Hazard::LowersDurability => {
            format!("{candidate} would commit without a synchronous standby")
        }
        Hazard::Bootstrap { .. }
        | Hazard::Discards { .. }
        | Hazard::WithoutDemotion
        | Hazard::Other => {
            format!("the promotion of {candidate} needs an approval")
        }
    }
}
