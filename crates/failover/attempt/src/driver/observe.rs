//! Takes the snapshots on which an attempt decides, and finds in them what earlier attempts did.

use pointsman_promotion::{self as promotion, ServerId, WriteRole};
use pointsman_workflow::{Act, DatabaseRole};

use super::Attempt;
use crate::outcome::CallResult;
use crate::platform::{Depth, Platform};
use crate::server::ServerSession;

/// What an observation does about the servers that have not answered so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Absent {
    /// They are not asked, because each try can cost clients a second.
    Skip,
    /// They get one more try.
    Retry,
}

impl<S: ServerSession> Attempt<'_, S> {
    /// Adds the promotion and the fences of this execution's earlier attempts to the report.
    pub(super) async fn find_earlier_work(&mut self) -> CallResult<()> {
        let op = self.task.op;
        if op.role == DatabaseRole::Writer && op.spanning_patroni().is_none() {
            self.report.promotion = promotion::promoted(self.survey.snapshot(), &self.request());
        }
        if !self.promotes() {
            return Ok(());
        }

        self.await_synchronous_standby().await?;
        self.resume_after_earlier_attempt().await;

        let snapshot = self.survey.snapshot();
        for id in promotion::shut_out(snapshot, &self.request()) {
            self.report.found_shut(id, snapshot.state(id));
        }

        self.report.saw_writer = snapshot
            .reachable()
            .any(|(_, state)| state.role == WriteRole::Writer);

        // A writer that its provider has demoted shows no fence, although applications are still
        // shut out.
        let has_primary = snapshot.reachable().any(|(_, state)| state.is_primary());
        let may_be_demoted = op.provider().is_some() && !has_primary;
        let do_all_answer = (0..op.nodes.len()).all(|id| snapshot.state(id).is_some());
        self.report.saw_all = do_all_answer && !may_be_demoted;

        Ok(())
    }

    /// Ends the sessions that would keep a check from finding out what an attempt has done.
    ///
    /// A site that freezes or is cut off during its attempt keeps its session and its lock, until the
    /// server notices that a minute or more later. The site that takes over would wait that long,
    /// while clients have no writer.
    pub(super) async fn end_sessions_of_earlier_leader(&mut self) {
        let task = self.task;

        // An obligation's check can run in parallel with a promotion, and must not interrupt it.
        let is_check_of_stage = task.call.act == Act::Observe && task.op.owed.is_none();
        let has_other_sites = task.agents.guard_store().is_some();
        if !is_check_of_stage || !has_other_sites || self.is_superseded() {
            return;
        }

        let servers = self.survey.snapshot().reachable();
        let busy_servers: Vec<ServerId> = servers
            .filter(|(_, state)| state.busy)
            .map(|(id, _)| id)
            .collect();

        // If the lock cannot be taken, the rules wait for the session to end.
        for id in busy_servers {
            self.survey.locked(id).await.ok();
        }
    }

    /// Takes a snapshot that the rules can rely on. If the call promotes, it holds the candidate's
    /// lock, because the candidate could otherwise show the middle of another attempt.
    pub(super) async fn observe(&mut self, depth: Depth, mut absent: Absent) -> CallResult<()> {
        loop {
            if let Some(id) = self.unlocked_candidate() {
                self.survey.locked(id).await?;
            }

            match absent {
                Absent::Skip => self.survey.refresh(depth).await,
                Absent::Retry => self.survey.retry(depth).await,
            }

            // A fence is on the server's disk before the standby can replay it, so it holds even if
            // the session ends.
            for (id, state) in &self.fenced {
                self.survey.assume(*id, state);
            }

            // The candidate may only just have answered, or its session and its lock have ended.
            if self.unlocked_candidate().is_none() {
                return Ok(());
            }
            absent = Absent::Skip;
        }
    }

    /// The server to promote, if the attempt has yet to lock it.
    fn unlocked_candidate(&self) -> Option<ServerId> {
        if !self.promotes() || self.is_superseded() {
            return None;
        }

        let candidate = promotion::candidate(self.survey.snapshot(), &self.request());
        candidate.filter(|id| !self.survey.is_locked(*id))
    }

    /// Whether a server has recorded a newer token. The attempt must then take no lock, because that
    /// could end the session of the newer attempt.
    pub(super) fn is_superseded(&self) -> bool {
        promotion::superseded(self.survey.snapshot(), &self.request()).is_some()
    }
}
