//! Redis and Valkey with one group of Sentinels per region: which group monitors, and when it may
//! be stopped.
//!
//! Sentinels fail over a master that reports itself as a replica, and turn a replica that reports
//! itself as a master back into a replica. So only the group in the writer's region monitors, and
//! it stops before the writer is fenced.

use pointsman_config::{HostPort, SentinelOptions};
use pointsman_workflow::DatabaseOp;

use super::snapshot::{Concern, Defect, ReportedState, ServerId, Snapshot, WriteRole};
use crate::compare_histories::compare_by_promotion;

/// What one Sentinel reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sentinel {
    /// Its address.
    pub address: HostPort,
    /// What it monitors under the cluster's name, or why Pointsman cannot use it.
    pub watch: Result<Option<Watch>, String>,
}

/// A master, as a Sentinel sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watch {
    /// Its host and port.
    pub address: String,
    /// Its run ID; empty until the Sentinel has reached it.
    pub run_id: String,
    /// The Sentinel considers it down, or has seen it as a replica.
    pub is_down: bool,
    /// The Sentinel is replacing it.
    pub is_failing_over: bool,
    /// The Sentinel runs scripts for it.
    pub has_scripts: bool,
    /// The Sentinel's settings for it.
    pub options: SentinelOptions,
}

/// A region's Sentinels, and one of that region's servers.
#[derive(Clone, Copy, Debug)]
pub struct Monitoring<'a> {
    /// The region.
    pub region: &'a str,
    /// The name that the Sentinels have for the master.
    pub master: &'a str,
    /// The configured settings.
    pub options: SentinelOptions,
    /// The Sentinels.
    pub sentinels: &'a [Sentinel],
    /// The server's address and run ID.
    pub server: (&'a HostPort, &'a str),
}

impl Monitoring<'_> {
    /// How many of the Sentinels may be connected to the server. More connections belong to unknown
    /// Sentinels.
    pub fn connections_max(self) -> usize {
        self.sentinels
            .iter()
            .filter(|sentinel| sentinel.watch != Ok(None))
            .count()
    }

    fn name(self, sentinel: &Sentinel) -> String {
        format!("the Sentinel {} in {}", sentinel.address, self.region)
    }

    /// Why the Sentinels do not agree that the server is their master; `None` if none of them
    /// objects.
    pub fn dispute(self) -> Option<String> {
        self.sentinels.iter().find_map(|sentinel| {
            let name = self.name(sentinel);
            let watch = sentinel.watch.as_ref().ok()?.as_ref()?;
            let (address, run_id) = self.server;
            match (
                watch.is_failing_over,
                watch.run_id == run_id || watch.address == address.to_string(),
            ) {
                (true, _) => Some(format!(
                    "{name} is failing over: wait until it has finished"
                )),
                (false, false) => Some(format!(
                    "{name} monitors {}, not the writer {address}: wait for its failover, or run \
                     SENTINEL REMOVE {} there",
                    watch.address, self.master
                )),
                (false, true) => None,
            }
        })
    }

    /// What is wrong with the Sentinels, if the server has this role.
    pub fn defects(self, role: WriteRole) -> Vec<Defect> {
        let is_writer = role == WriteRole::Writer;
        let master = self.master;
        let dispute = if is_writer {
            self.dispute()
                .map(|why| Defect::new(Concern::Handover, why))
        } else {
            None
        };
        let each = self.sentinels.iter().filter_map(|sentinel| {
            let (concern, what) = match &sentinel.watch {
                Err(why) => (
                    Concern::Handover,
                    format!(
                        "cannot be stopped or started ({why}): repair it, or remove it from \
                         `sentinels`"
                    ),
                ),
                Ok(None) if is_writer => (
                    Concern::Readiness,
                    format!(
                        "does not monitor the writer: a `role: writer` stage for {} starts it",
                        self.region
                    ),
                ),
                Ok(Some(watch)) if !is_writer && watch.is_down => (
                    Concern::Handover,
                    format!(
                        "monitors {}, which is not a working primary: unless the writer is in {}, \
                         run SENTINEL REMOVE {master} there",
                        watch.address, self.region
                    ),
                ),
                Ok(Some(watch)) if is_writer && watch.has_scripts => (
                    Concern::Handover,
                    "has a notification-script or client-reconfig-script, which a move would \
                     remove for good: remove it from the Sentinel's file"
                        .to_owned(),
                ),
                Ok(Some(watch)) if is_writer && watch.options != self.options => {
                    let pairs = watch
                        .options
                        .settings()
                        .into_iter()
                        .zip(self.options.settings());
                    let changes = pairs.filter(|(is, wanted)| is != wanted);
                    let changes: Vec<String> = changes
                        .map(|((name, is), (_, wanted))| format!("{name} from {is} to {wanted}"))
                        .collect();
                    (
                        Concern::Note,
                        format!(
                            "gets the settings of `sentinels` at a move: {}",
                            changes.join(", ")
                        ),
                    )
                }
                Ok(_) => return None,
            };
            Some(Defect::new(
                concern,
                format!("{} {what}", self.name(sentinel)),
            ))
        });
        dispute.into_iter().chain(each).collect()
    }
}

fn is_replaced(snapshot: &Snapshot, op: &DatabaseOp, state: &ReportedState) -> bool {
    let owed = op.owed.as_ref().and_then(|owed| owed.promotion);
    op.promoted
        .max(owed)
        .is_some_and(|promotion| state.predates(promotion))
        || snapshot
            .reachable()
            .any(|(_, other)| compare_by_promotion(other, state).is_gt())
}

/// The server that its region's Sentinels should monitor: the only writer, unless a promotion has
/// replaced it.
pub fn master(snapshot: &Snapshot, op: &DatabaseOp) -> Option<ServerId> {
    let mut writers = snapshot
        .reachable()
        .filter(|(_, state)| state.role == WriteRole::Writer);
    let (id, state) = writers.next()?;
    if writers.next().is_some() {
        return None;
    }
    (!is_replaced(snapshot, op, state)).then_some(id)
}

/// Whether a `reader` stage or an obligation must stop the Sentinels of its region. `is_fenced`:
/// its servers are fenced.
///
/// An obligation may outlast a move back to its region, whose Sentinels must then keep monitoring.
pub fn must_stop(snapshot: &Snapshot, op: &DatabaseOp, is_fenced: bool) -> bool {
    let mut own = snapshot
        .reachable()
        .filter(|(id, _)| op.nodes[*id].region == op.region);
    let has_role = own.any(|(_, state)| {
        let is_promoted = state
            .record
            .as_ref()
            .is_some_and(|record| !record.is_fence() && record.region == op.region);
        state.role == WriteRole::Writer || (is_promoted && !is_replaced(snapshot, op, state))
    });
    !has_role && (is_fenced || master(snapshot, op).is_some())
}
