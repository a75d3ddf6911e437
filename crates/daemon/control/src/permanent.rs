//! Restarts the tasks that must run for as long as the daemon does.
//!
//! The process does not exit for such a task, because DNS needs none of them, and the fault may
//! recur at once.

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
        let count = move |restarts| {
            counter!("pointsman_task_restarts_total", "task" => task).increment(restarts)
        };
        count(0);
        let mut running = tokio::spawn(start(self.clone()));
        tokio::spawn(async move {
            loop {
                let ended = running.await;
                tokio::time::sleep(RESTART_AFTER).await;
                let Some(handle) = weak.upgrade() else { return };
                let Ok(()) = handle.query(|_, _| ()).await else {
                    return;
                };

                let why =
                    ended.map_or_else(|why| why.to_string(), |()| "it has returned".to_owned());
                error!(
                    event = "daemon.task_restarted",
                    task, "the task `{task}` is restarted: {why}; please report this bug"
                );
                count(1);
                running = tokio::spawn(start(handle));
            }
        });
    }
}
