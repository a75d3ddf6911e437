//! Restarts the tasks that must run for as long as the daemon does.
//!
//! The process does not exit when such a task fails, because DNS is served without these tasks, and
//! the fault might recur at once in a new process.

use std::time::Duration;

use metrics::counter;
use pointsman_log::error;

use super::handle::{Handle, WeakHandle};

const RESTART_AFTER: Duration = Duration::from_secs(2);

impl Handle {
    /// Runs a task, and runs it again whenever it panics or ends before the daemon.
    pub fn keep_running<F>(&self, task: &'static str, start: impl Fn(Self) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let weak = WeakHandle::of(self.clone());

        // Export the counter before the first restart.
        count_restarts(task, 0);

        let mut running = tokio::spawn(start(self.clone()));
        tokio::spawn(async move {
            loop {
                let ended = running.await;
                tokio::time::sleep(RESTART_AFTER).await;

                // Every task ends with the daemon. Restart it only if the control loop still
                // answers.
                let Some(handle) = weak.upgrade() else { return };
                if handle.ping().await.is_err() {
                    return;
                }

                let why = match ended {
                    Ok(()) => "it has returned".to_owned(),
                    Err(error) => error.to_string(),
                };
                error!(
                    event = "daemon.task_restarted",
                    task, "the task `{task}` is restarted: {why}; please report this bug"
                );
                count_restarts(task, 1);
                running = tokio::spawn(start(handle));
            }
        });
    }
}

fn count_restarts(task: &'static str, restarts: u64) {
    counter!("pointsman_task_restarts_total", "task" => task).increment(restarts);
}
