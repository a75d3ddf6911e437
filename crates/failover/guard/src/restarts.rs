//! Decides when a guard restarts a crashed server, and what it reports about the server.

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_stored_state::guards::ServerCondition;

use super::activity::{ServerActivity, ServerEnding};

/// A restart that systemd has not begun within this time has failed.
const BEGINS_WITHIN: Duration = Duration::from_secs(5);
/// This many restarts within [`LOOP_WINDOW`] are a crash loop. The sites use the same numbers for
/// the outages that they see, but their probes miss a quick restart.
const LOOP_RESTARTS: usize = 3;
const LOOP_WINDOW: Duration = Duration::from_secs(300);
/// A crash loop is over once the server has not crashed for this long.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// What one guard process has seen its server do.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    activity: Option<ServerActivity>,
    /// The server has been asked to stop since it last started.
    was_stopping: bool,
    /// When the guard asked for a restart that has not begun yet.
    requested_at: Option<Mono>,
    /// The times of the last [`LOOP_RESTARTS`] restarts.
    recent: VecDeque<Mono>,
}

impl Restarts {
    /// Records what the server does, and returns whether to restart it.
    ///
    /// A restart that is not allowed now is never made up for: an operator may be promoting
    /// another server by hand by then.
    pub fn observe(&mut self, activity: ServerActivity, is_allowed: bool, now: Mono) -> bool {
        let before = self.activity.replace(activity);
        if before == Some(activity) {
            return false;
        }

        self.requested_at = None;
        if !matches!(activity, ServerActivity::Down(_)) {
            self.was_stopping = activity == ServerActivity::Stopping;
        }

        let has_crashed = before == Some(ServerActivity::Running)
            && activity == ServerActivity::Down(ServerEnding::Crash);
        if !has_crashed || !is_allowed {
            return false;
        }

        self.requested_at = Some(now);
        self.recent.push_back(now);
        if self.recent.len() > LOOP_RESTARTS {
            self.recent.pop_front();
        }
        true
    }

    pub fn is_running(&self) -> bool {
        self.activity == Some(ServerActivity::Running)
    }

    pub fn condition(&self, now: Mono) -> Option<ServerCondition> {
        let is_requested = self
            .requested_at
            .is_some_and(|at| now.since(at) < BEGINS_WITHIN);

        Some(match self.activity? {
            ServerActivity::Running => ServerCondition::Serving,
            ServerActivity::Starting => ServerCondition::Starting,
            ServerActivity::Stopping | ServerActivity::Down(ServerEnding::Deliberate) => {
                ServerCondition::Stopped
            }
            // `pg_ctl stop` has timed out, and the operator has killed the server.
            ServerActivity::Down(ServerEnding::Crash) if self.was_stopping => {
                ServerCondition::Stopped
            }
            ServerActivity::Down(_) if is_requested => ServerCondition::Starting,
            ServerActivity::Down(_) => ServerCondition::Failed,
        })
    }

    pub fn keeps_crashing(&self, now: Mono) -> bool {
        let (Some(oldest), Some(newest)) = (self.recent.front(), self.recent.back()) else {
            return false;
        };

        self.recent.len() == LOOP_RESTARTS
            && newest.since(*oldest) < LOOP_WINDOW
            && now.since(*newest) < STABLE_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes one letter for every ten seconds: the server is `r`unning, `s`tarting or st`o`pping,
    /// or is down after a `c`rash or a crash that must `N`ot be restarted. Returns what is reported
    /// after each: `.` serving, `s`tarting, st`o`pped, `f`ailed, `R` for a restart, `L` for one in
    /// a crash loop.
    fn reports(activities: &str) -> String {
        let mut restarts = Restarts::default();
        let each = activities.chars().zip(0..).map(|(letter, nth)| {
            let now = Mono(Duration::from_secs(10 * nth));
            let activity = match letter {
                'r' => ServerActivity::Running,
                's' => ServerActivity::Starting,
                'o' => ServerActivity::Stopping,
                _ => ServerActivity::Down(ServerEnding::Crash),
            };

            let is_restarted = restarts.observe(activity, letter != 'N', now);
            match restarts.condition(now) {
                _ if is_restarted && restarts.keeps_crashing(now) => 'L',
                Some(ServerCondition::Starting) if is_restarted => 'R',
                Some(ServerCondition::Serving) => '.',
                Some(ServerCondition::Starting) => 's',
                Some(ServerCondition::Stopped) => 'o',
                _ => 'f',
            }
        });
        each.collect()
    }

    #[test]
    fn a_crash_is_restarted_at_once_or_not_at_all() {
        assert_eq!(reports("rcsr"), ".Rs.");
        assert_eq!(reports("rNcc"), ".fff");
        assert_eq!(reports("rcc"), ".Rf");
        assert_eq!(reports("c"), "f", "it crashed before this guard started");
    }

    #[test]
    fn a_server_that_dies_while_it_stops_or_starts_stays_down() {
        assert_eq!(reports("roc"), ".oo");
        assert_eq!(reports("rosc"), ".osf");
    }

    #[test]
    fn three_restarts_in_five_minutes_are_a_crash_loop() {
        assert_eq!(reports("rcrcrc"), ".R.R.L");
        assert!(!reports(&format!("rcrc{}c", "r".repeat(30))).contains('L'));
    }
}
