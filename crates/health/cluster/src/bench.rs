//! What the judges' tests have in common: a cluster and a group to judge.

use std::time::Duration;

use pointsman_base::{ClusterId, GroupId, RegionId, SourceSpan, SourceText};
use pointsman_config::{Cluster, ClusterKind, Group, Member, Schedule};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A cluster that is asked every second, with a time to truth of 5 s.
pub(super) fn cluster(kind: ClusterKind) -> Cluster {
    Cluster {
        kind,
        groups: vec![GroupId(0)],
        schedule: Schedule {
            interval: SECOND,
            timeout: SECOND,
            rise: 2,
            fall: 2,
            ..Schedule::DEFAULT
        },
        time_to_truth: 5 * SECOND,
        failover_after: None,
        silent_means: None,
        lag: None,
        place: SourceSpan::whole(&SourceText::new("", "")),
    }
}

/// The cluster's only group: inside the first region, or spread over the regions of its members.
pub(super) fn group(members: impl IntoIterator<Item = Member>, inside: bool) -> Group {
    let inside = inside.then_some(RegionId(0));
    Group {
        cluster: ClusterId(0),
        inside,
        members: members.into_iter().collect(),
    }
}
