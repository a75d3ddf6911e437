//! Whether the sites' etcd will keep working.

use pointsman_config::EtcdStore;
use pointsman_decide::view::Status;

use crate::Urgency::{Error, Note, Warning};
use crate::{Diagnosis, Kind};

/// The finding for a member that serves no linearizable read. The daemon uses one member, and does
/// not notice this.
pub fn failed_member(why: &str) -> Diagnosis {
    let fix = "start that member, or open its port to this site; without it, etcd may not survive \
               the loss of a region";
    Diagnosis::new(
        Error,
        Kind::EtcdMember,
        format!("an etcd member does not serve: {why}"),
        fix,
    )
}

/// The simulation assumes that etcd keeps its quorum when a region is lost.
pub fn too_few_members(store: &EtcdStore) -> Option<Diagnosis> {
    let message =
        "`store.etcd` lists fewer than three members; while etcd is down, no workflow runs";
    let fix = "run three members in three places, and list each in `endpoints`";
    (store.endpoints.len() < 3).then(|| Diagnosis::new(Warning, Kind::FewEtcdMembers, message, fix))
}

/// etcd does not report its settings, so only a compaction that has happened counts.
pub fn compaction(store: &EtcdStore, status: &Status) -> Vec<Diagnosis> {
    let Some(usage) = status.store_usage else {
        return vec![Diagnosis::unchecked(
            "etcd has not reported its size and history to the daemon",
            "try again in 5 s; the daemon must reach etcd, and be allowed to read its status",
        )];
    };

    let (severity, fix) = match store.retain_history {
        _ if usage.compacted => return Vec::new(),
        Some(_) => (
            Note,
            "wait for `store.etcd.compaction.retain`; if this stays, look for \
             `store.compaction_failed` in the leader's log",
        ),
        None => (
            Warning,
            "none if etcd runs with `--auto-compaction-retention=1h` and has started within the \
             last hour; otherwise add that option",
        ),
    };

    vec![Diagnosis::new(
        severity,
        Kind::NotCompacted,
        "etcd has not compacted its history yet; without that, it fills up and refuses writes",
        fix,
    )]
}
