//! Removes the etcd member that this site had at an earlier address.
//!
//! That member would otherwise count towards the size of the quorum for ever. With three sites, etcd
//! would need three of four members, and so would not survive the loss of a region.

use std::thread;
use std::time::Duration;

use pointsman_bundle::EtcdPart;
use pointsman_bundle::membership::{RemovalBlocker, removal_blocker};
use pointsman_config::EtcdStore;
use pointsman_io::Clock;
use pointsman_io::etcd::{Client, EtcdMember};

use super::etcd_cluster::{self, NO_QUORUM, SeenCluster};
use super::host::Host;
use super::plan::{Applied, Halt};

/// How long a member must be silent. One lost packet or a restart must not cost it its place.
const SILENT_FOR: Duration = Duration::from_secs(5);
/// etcd refuses a change for some seconds after a member has connected or left.
const ACCEPTS_WITHIN: Duration = Duration::from_secs(30);
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Removes all predecessors, or says what that waits for.
pub(super) fn remove_all(host: &Host, store: &EtcdStore, own: &EtcdPart) -> Applied {
    let silence = Clock.deadline(SILENT_FOR);
    let acceptance = Clock.deadline(SILENT_FOR + ACCEPTS_WITHIN);

    // Each round decides again, because a request without an answer may have succeeded.
    loop {
        let seen = etcd_cluster::see_from(host, store, own);
        let Some((client, member)) = next_removal(&seen)? else {
            return Ok(());
        };

        if silence.over()
            && let Err(why) = host.runtime.block_on(client.remove_member(member.id))
            && acceptance.over()
        {
            return Err(Halt::Waits(format!(
                "etcd does not remove the member {member} yet: {why}"
            )));
        }
        thread::sleep(POLL_EVERY);
    }
}

/// The predecessor to remove, and a connection for that. `None` if there is no predecessor.
pub(super) fn next_removal(seen: &SeenCluster) -> Result<Option<(&Client, &EtcdMember)>, Halt> {
    let Some(listed) = &seen.listed else {
        return Err(Halt::Waits(NO_QUORUM.to_owned()));
    };
    let Some((member, facts)) = seen.predecessors().next() else {
        return Ok(None);
    };

    match (removal_blocker(listed, facts), &seen.client) {
        (None, Some(connection)) => Ok(Some((connection.client(), member))),
        (Some(RemovalBlocker::StillAnswers), _) => Err(Halt::Waits(format!(
            "the etcd member {member} still answers, and is replaced once it has stopped. If this \
             host succeeds that one, run `pointsman uninstall` there, or shut it down"
        ))),
        (Some(RemovalBlocker::Quorum), _) | (None, None) => Err(Halt::Waits(format!(
            "the etcd member {member} is replaced once the other members have a quorum without it"
        ))),
    }
}
