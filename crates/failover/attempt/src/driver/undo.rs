//! Gives the role back to the old writer after a promotion that did not happen.

use std::time::Duration;

use pointsman_base::Late;
use pointsman_promotion::{self as promotion, Notes, ServerId};
use pointsman_workflow::Outcome;

use super::{Attempt, SETTLES_WITHIN, UNDO_TIMED_OUT};
use crate::guards::ClusterGuards;
use crate::outcome::{CallResult, reason};
use crate::platform::{AttemptProgress, Depth, Platform, Task, pause};
use crate::server::{ServerSession, WriterEntry};

/// How long a server may take to notice that a session was closed, and to release the session's
/// lock.
const UNLOCKS_WITHIN: Duration = Duration::from_secs(5);

/// How long clients wait for the record of the writer to be moved back.
const RECORDED_WITHIN: Duration = Duration::from_secs(1);

impl<'a, S: ServerSession> Attempt<'a, S> {
    /// Lets applications write at the old writer again. Returns it with its roles, or why the fence
    /// stays.
    pub(super) async fn give_back(
        &mut self,
        task: Task<'a, S::Platform>,
    ) -> Result<(ServerId, Vec<String>), String> {
        debug_assert!(
            !self.report.is_requested,
            "a promotion that may take effect would give two primaries"
        );

        // The deadline may have interrupted a statement or a transaction, so the sessions cannot be
        // used any more.
        let was_interrupted = self.task.deadline.over();
        if was_interrupted {
            self.survey.reopen(task).await;
        } else {
            self.survey.continue_as(task).await;
        }

        let closed = Box::pin(self.close_absent(task)).await?;
        if let Some(id) = self.report.retired {
            self.resume(task, id, was_interrupted, &closed).await?;
        }

        // Taking a lock ends the session of another attempt, so the rules are asked before that too.
        let snapshot = self.survey.snapshot();
        promotion::give_back(snapshot, &self.request(), &closed)?;

        let servers: Vec<ServerId> = snapshot.reachable().map(|(id, _)| id).collect();
        let has_held_all_locks = servers.iter().all(|id| self.survey.is_locked(*id));
        self.lock_all(task, &servers, was_interrupted).await?;

        // Another attempt may have requested a promotion that does not show yet.
        let may_have_rival = task.call.attempt > 1 || servers.len() > 2 || !has_held_all_locks;
        if may_have_rival {
            let settled = task.deadline.sleep(SETTLES_WITHIN / 2).await;
            settled.map_err(|Late| UNDO_TIMED_OUT)?;
        }

        // Only an inspection shows what Patroni or a provider is about to do.
        let depth = if task.op.is_managed() {
            Depth::Defects
        } else {
            Depth::State
        };
        self.survey.refresh(depth).await;

        let id = promotion::give_back(self.survey.snapshot(), &self.request(), &closed)?;
        if !servers.iter().all(|id| self.survey.is_locked(*id)) {
            return Err("a session has ended meanwhile".to_owned());
        }

        // Once nobody can have been promoted, an etcd that does not answer is no reason to keep
        // clients waiting. The leader corrects the record when it sees the writer.
        let recorded = task.deadline.within(RECORDED_WITHIN);
        let _ = recorded
            .bound(Box::pin(self.record_old_writer(task, id)))
            .await;

        let entry = WriterEntry {
            number: None,
            owed: None,
            notes: Notes::default(),
        };
        let session = self.survey.session(id).map_err(reason)?;
        let roles = session.admit(task, &entry).await.map_err(reason)?;

        self.report.unreplicated = self.resume_replication(task).await.err().map(reason);
        Ok((id, roles))
    }

    /// Makes sure that the other servers which do not answer are no primaries, and returns them.
    async fn close_absent(&self, task: Task<'a, S::Platform>) -> Result<Vec<ServerId>, String> {
        let mut absent = self.survey.absent();
        absent.retain(|id| Some(*id) != self.report.retired);

        // No region is barred for a writer that would stay fenced anyway.
        let snapshot = self.survey.snapshot();
        let writer = match self.report.retired {
            Some(id) => promotion::may_resume(snapshot, &self.request(), id, &absent).map(|()| id),
            None => promotion::give_back(snapshot, &self.request(), &absent),
        };
        let Ok(writer) = writer else {
            return Ok(Vec::new());
        };

        let guards = ClusterGuards::new(task.agents, &task.op.cluster);
        let until = task.deadline.less(SETTLES_WITHIN * 2);
        guards.close_absent(task, writer, &absent, until).await?;
        Ok(absent)
    }

    /// The promotion may have stopped the candidate's replication, and had no time left to start it
    /// again.
    pub(super) async fn resume_replication(
        &mut self,
        task: Task<'a, S::Platform>,
    ) -> CallResult<()> {
        match promotion::candidate(self.survey.snapshot(), &self.request()) {
            Some(id) => self.survey.session(id)?.reconnect(task).await,
            None => Ok(()),
        }
    }

    /// Starts the writer that an earlier attempt has shut down, so that this attempt can begin
    /// again. If that is not safe, the rules treat the server as an unreachable writer.
    pub(super) async fn resume_after_earlier_attempt(&mut self) {
        let task = self.task;
        let absent = self.survey.absent();

        // Only with a record can the other absent servers be ruled out.
        if absent.len() > 1 && task.op.context.record_series.is_none() {
            return;
        }

        for &id in &absent {
            let others = Vec::from_iter(absent.iter().copied().filter(|other| *other != id));
            if promotion::may_resume(self.survey.snapshot(), &self.request(), id, &others).is_ok()
                && self.survey.hosts.has_retired(task, id).await
            {
                self.report.retired = Some(id);
                let resumed = match Box::pin(self.close_absent(task)).await {
                    Ok(closed) => self.resume(task, id, false, &closed).await,
                    Err(why) => Err(why),
                };
                if let Err(why) = resumed {
                    task.agents.note(AttemptProgress::StaysShutDown(&why));
                }
                return;
            }
        }
    }

    /// Starts the retired writer as a primary that is still fenced.
    async fn resume(
        &mut self,
        task: Task<'a, S::Platform>,
        id: ServerId,
        was_interrupted: bool,
        closed: &[ServerId],
    ) -> Result<(), String> {
        let others: Vec<ServerId> = self
            .survey
            .snapshot()
            .reachable()
            .map(|(it, _)| it)
            .filter(|it| *it != id)
            .collect();
        promotion::may_resume(self.survey.snapshot(), &self.request(), id, closed)?;

        // Check again once no other attempt can act, and its last promotion would show.
        self.lock_all(task, &others, was_interrupted).await?;
        task.deadline
            .sleep(SETTLES_WITHIN)
            .await
            .map_err(|Late| UNDO_TIMED_OUT)?;
        self.survey.refresh(Depth::State).await;
        promotion::may_resume(self.survey.snapshot(), &self.request(), id, closed)?;
        if !others.iter().all(|id| self.survey.is_locked(*id)) {
            return Err("a session has ended meanwhile".to_owned());
        }

        Box::pin(self.record_old_writer(task, id)).await?;
        self.let_guards_read_record().await;

        self.survey.hosts.resume(task, id).await?;
        self.report.retired = None;
        self.report.retirement = None;

        // The first observation only ends the session that the shutdown has broken.
        self.survey.refresh(Depth::State).await;
        while self.survey.snapshot().state(id).is_none()
            && pause(task.deadline.less(SETTLES_WITHIN)).await
        {
            self.survey.retry(Depth::State).await;
        }

        Ok(())
    }

    /// Locks these servers. After an interruption, the attempt's own closed sessions may hold the
    /// locks for a moment longer.
    async fn lock_all(
        &mut self,
        task: Task<'a, S::Platform>,
        servers: &[ServerId],
        was_interrupted: bool,
    ) -> Result<(), String> {
        let unlocked = task.deadline.within(UNLOCKS_WITHIN);
        for id in servers {
            while let Err(outcome) = self.survey.locked(*id).await {
                let may_be_own_lock =
                    was_interrupted && matches!(outcome, Outcome::NotApplied { .. });
                if !may_be_own_lock || !pause(unlocked).await {
                    return Err(reason(outcome));
                }
            }
        }

        Ok(())
    }
}
