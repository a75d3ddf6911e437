//! Finds a writer that answers but cannot commit. A fence is a commit, so the rules get such a
//! server as absent.

use std::time::Duration;

use pointsman_promotion::{ServerId, Stuck, WriteRole};
use pointsman_workflow::{Act, DatabaseRole, WriterHealth};

use super::Survey;
use super::slot::Slot;
use crate::platform::{Platform, STATEMENT_TIME_MAX, Task};
use crate::server::ServerSession;

/// How long a writer is watched if the daemon's heartbeats have failed already. Otherwise it gets
/// as long as a fence would.
const CONFIRMATION: Duration = Duration::from_secs(2);
const WATCH_EVERY: Duration = Duration::from_millis(200);

impl<S: ServerSession> Survey<'_, S> {
    /// Watches the writers that the call would fence. A fence that hangs could take effect much
    /// later, when nobody wants it any more, so none is sent to them.
    pub(crate) async fn find_hanging_writers(&mut self) {
        let task = self.task;
        for (id, slot) in self.slots.iter_mut().enumerate() {
            if may_leave_unfenced(task, id) {
                slot.stuck = slot.find_stuck_commit(task, id).await;
            }
        }
    }

    /// After a fence has failed: whether the server's disk is the newly found cause.
    pub(crate) async fn find_failing_disk(&mut self, id: ServerId) -> bool {
        let task = self.task;
        let slot = &mut self.slots[id];
        let Some(session) = slot.session.as_mut() else {
            return false;
        };
        if !may_leave_unfenced(task, id) {
            return false;
        }

        let deadline = task.deadline.within(CONFIRMATION);
        let does_disk_fail =
            has_failed_heartbeat(task) || session.disk_fails(Task { deadline, ..task }).await;
        if !does_disk_fail {
            return false;
        }

        let is_new = slot.stuck.is_none();
        slot.stuck = Some((Stuck::DiskFails, 0));
        is_new
    }
}

fn has_failed_heartbeat<P: Platform>(task: Task<'_, P>) -> bool {
    task.op.writer_health == Some(WriterHealth::CannotCommit)
}

/// Whether the call would fence a server, and can continue without that fence. An obligation keeps
/// trying instead, and a Patroni that spans the regions needs no fence.
fn may_leave_unfenced<P: Platform>(Task { call, op, .. }: Task<'_, P>, id: ServerId) -> bool {
    let is_in_own_region = op.nodes[id].region == op.region;
    let would_fence = if op.role == DatabaseRole::Reader {
        is_in_own_region
    } else {
        !is_in_own_region
    };

    would_fence && call.act == Act::Apply && op.owed.is_none() && op.spanning_patroni().is_none()
}

impl<S: ServerSession> Slot<S> {
    fn writer_position(&self) -> Option<u64> {
        self.seen
            .as_ref()
            .ok()
            .filter(|state| state.role == WriteRole::Writer)
            .map(|state| state.log.position())
    }

    /// Watches a writer for some seconds. If a commit waits throughout and the log does not grow,
    /// returns what the commit waits for, and the position at which the log stands.
    async fn find_stuck_commit(
        &mut self,
        task: Task<'_, S::Platform>,
        id: ServerId,
    ) -> Option<(Stuck, u64)> {
        let position = self.writer_position()?;
        let span = if has_failed_heartbeat(task) {
            CONFIRMATION
        } else {
            STATEMENT_TIME_MAX
        };
        let watch = task.after(span);

        loop {
            let session = self.session.as_mut()?;
            let Ok(Some(stuck)) = session.waiting_commit(task).await else {
                return None;
            };
            if watch.over() {
                return Some((stuck, position));
            }

            task.deadline.sleep(WATCH_EVERY).await.ok()?;
            self.read_state(task, id).await;
            if self.writer_position() != Some(position) {
                return None;
            }
        }
    }

    /// A writer whose log grows again can be fenced. One that its guard has stopped meanwhile still
    /// counts as stuck.
    pub(super) fn still_stuck(&self) -> Option<Stuck> {
        let (stuck, position) = self.stuck?;
        let has_recovered = stuck != Stuck::DiskFails
            && self.seen.is_ok()
            && self.writer_position() != Some(position);
        if has_recovered { None } else { Some(stuck) }
    }
}
