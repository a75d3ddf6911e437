//! Finds a writer that answers but cannot commit. A fence is a commit, so the rules get such a
//! server as absent.

use std::time::Duration;

use pointsman_promotion::{ServerId, Stuck, WriteRole};
use pointsman_workflow::{Act, DatabaseRole, WriterHealth};

use super::{Slot, Survey};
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
        for (id, slot) in self
            .slots
            .iter_mut()
            .enumerate()
            .filter(|(id, _)| may_leave(task, *id))
        {
            slot.stuck = slot.watch_commits(task, id).await;
        }
    }

    /// After a fence has failed: whether the server's disk is the newly found cause.
    pub(crate) async fn find_failing_disk(&mut self, id: ServerId) -> bool {
        let task = self.task;
        let slot = &mut self.slots[id];
        let Some(session) = slot.session.as_mut() else {
            return false;
        };
        if !may_leave(task, id) {
            return false;
        }

        (has_failed_heartbeat(task)
            || session
                .disk_fails(Task {
                    deadline: task.deadline.within(CONFIRMATION),
                    ..task
                })
                .await)
            && slot.stuck.replace((Stuck::DiskFails, 0)).is_none()
    }
}

fn has_failed_heartbeat<P: Platform>(task: Task<'_, P>) -> bool {
    task.op.writer_health == Some(WriterHealth::CannotCommit)
}

/// An obligation keeps trying, and a Patroni that spans the regions needs no fence.
fn may_leave<P: Platform>(Task { call, op, .. }: Task<'_, P>, id: ServerId) -> bool {
    call.act == Act::Apply
        && op.owed.is_none()
        && op.spanning_patroni().is_none()
        && (op.role == DatabaseRole::Reader) == (op.nodes[id].region == op.region)
}

impl<S: ServerSession> Slot<S> {
    fn writer_position(&self) -> Option<u64> {
        self.seen
            .as_ref()
            .ok()
            .filter(|state| state.role == WriteRole::Writer)
            .map(|state| state.log.position())
    }

    /// Set if commits wait all the time, and the log does not grow.
    async fn watch_commits(
        &mut self,
        task: Task<'_, S::Platform>,
        id: ServerId,
    ) -> Option<(Stuck, u64)> {
        let position = self.writer_position()?;
        let watched = task.after(if has_failed_heartbeat(task) {
            CONFIRMATION
        } else {
            STATEMENT_TIME_MAX
        });
        loop {
            let stuck = self.session.as_mut()?.waiting_commit(task).await.ok()??;
            if watched.over() {
                return Some((stuck, position));
            }
            task.deadline.sleep(WATCH_EVERY).await.ok()?;
            self.read_state(task, id).await;
            self.writer_position().filter(|now| *now == position)?;
        }
    }

    /// A writer whose log grows again can be fenced. One that its guard has stopped meanwhile still
    /// counts as stuck.
    pub(super) fn still_stuck(&self) -> Option<Stuck> {
        let (stuck, position) = self.stuck?;
        (stuck == Stuck::DiskFails
            || self.seen.is_err()
            || self.writer_position() == Some(position))
        .then_some(stuck)
    }
}
