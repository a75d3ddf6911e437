//! What is known about a database's writer apart from the round that is judged.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Group;

use super::crashes::Crashes;
use crate::NodeView;
use crate::case::Case;
use crate::past::Past;

/// How late a process that runs normally may judge the round at the end of a wait.
const RECHECK_DELAY_MAX: Duration = Duration::from_secs(1);

/// What the caller knows about a database's writer from other sources than the judged rounds.
/// Servers are given by their position.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriterClues {
    /// The last writer, even if only an earlier process has seen it.
    pub writer: Option<usize>,
    /// The standbys that streamed until that writer stopped answering.
    pub followers: Vec<usize>,
    /// The lease of the writer's guard has expired.
    pub is_stopped: bool,
    /// The writer's guard reports that the server is down, and that nothing will start it.
    pub has_failed: bool,
    /// The writer's guard reports a crash loop.
    pub keeps_crashing: bool,
    /// The writer's silence may be caused by this site's own network.
    pub is_doubtful: bool,
    /// Patroni or Sentinels replace a lost writer within its region.
    pub is_managed: bool,
    /// When an earlier process last saw the writer, the writer was unable to commit.
    pub was_stuck: bool,
}

impl WriterClues {
    /// Translates the positions from the `configured` group to the `judged` group, which lists each
    /// server under only one name.
    pub(crate) fn with_positions_in(&self, configured: &Group, judged: &Group) -> Self {
        let translate = |position: usize| {
            let endpoint = &configured.members.get(position)?.endpoint;
            judged
                .members
                .iter()
                .position(|member| member.endpoint == *endpoint)
        };

        Self {
            writer: self.writer.and_then(translate),
            followers: self
                .followers
                .iter()
                .copied()
                .filter_map(translate)
                .collect(),
            ..*self
        }
    }
}

/// What is remembered of a database between rounds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DatabaseHistory {
    /// The member that was last the writer.
    pub writer: Option<usize>,
    /// Since when that writer has been silent.
    pub silent_since: Option<Mono>,
    pub crashes: Crashes,
    /// The writer whose last conclusive heartbeat has failed.
    pub stuck_writer: Option<usize>,
    /// See [`Memory::presumes_loss`](crate::Memory::presumes_loss).
    pub presumes_loss: bool,
    /// When the last round was judged.
    judged_at: Option<Mono>,
    /// The wait for the present absence of the writer has already started again.
    has_restarted_wait: bool,
}

impl DatabaseHistory {
    /// Starts the wait for an absent writer again if this process has missed the wait's end.
    ///
    /// Suppose that the writer restarts, this process is paused for 20 s, and the writer restarts
    /// once more. The two absences would look like one, and with `failover_after` nothing else
    /// delays the failover.
    pub(super) fn discount_pause(&mut self, case: &Case<'_>, past: &mut Past) {
        let Some(judged_at) = self.judged_at.replace(case.now) else {
            return;
        };

        let Some(absent_since) = self.silent_since.or(past.leaderless_since) else {
            self.has_restarted_wait = false;
            return;
        };

        let wait = case.cluster.time_to_truth;
        let was_waiting = judged_at.since(absent_since) <= wait;
        let was_paused = case.now.since(judged_at) > wait + RECHECK_DELAY_MAX;

        // Only once, because rounds that are always this late must still lead to a failover.
        let may_restart = case.cluster.failover_after.is_some() && !self.has_restarted_wait;
        if was_waiting && was_paused && may_restart {
            self.has_restarted_wait = true;
            self.silent_since = None;
            past.leaderless_since = None;
        }
    }

    /// Fills in from `clues` what this process has not seen itself, and times the writer's silence.
    pub(super) fn begin_round(&mut self, case: &Case<'_>, clues: &WriterClues) {
        let is_silent =
            |position: usize| matches!(case.round.views.get(position), Some(NodeView::Silent(_)));

        if self.writer.is_none() && clues.writer.is_some_and(is_silent) {
            self.writer = clues.writer;
        }
        if self.stuck_writer.is_none() && clues.was_stuck {
            self.stuck_writer = clues.writer;
        }

        if self.writer.is_some_and(is_silent) {
            self.silent_since.get_or_insert(case.now);
        } else {
            self.silent_since = None;
        }
        self.presumes_loss = false;
    }
}
