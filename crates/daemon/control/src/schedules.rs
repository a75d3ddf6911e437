//! Starts scheduled workflows and drills. With several sites, only the leader site starts them.

use std::time::Duration;

use pointsman_io::Clock;
use pointsman_log::{info, warn};

use super::handle::{Handle, WeakHandle};

/// How often to check for due runs.
const EVERY: Duration = Duration::from_secs(1);

/// Gives the orders that are due, until the daemon ends.
pub(super) async fn run(handle: Handle) {
    let weak = WeakHandle::of(handle);

    // Runs that were missed while the daemon was down are skipped.
    let mut seen = Clock.now().wall;
    loop {
        tokio::time::sleep(EVERY).await;
        let now = Clock.now().wall;
        let Some(handle) = weak.upgrade() else { return };
        let Ok(due) = handle
            .query(move |daemon, _| daemon.planner().due_by_schedule(seen, now))
            .await
        else {
            return;
        };

        seen = seen.max(now);
        for (workflow, order) in due {
            let reason = order.reason.clone();
            match handle.order(order).await {
                Ok(Ok(message)) => {
                    info!(
                        event = "schedule.started",
                        workflow, "{workflow} starts, because {reason}: {message}"
                    );
                }
                Ok(Err(why)) => {
                    warn!(
                        event = "schedule.refused",
                        workflow, "{workflow} was due, because {reason}: {why}"
                    );
                }
                Err(_) => return,
            }
        }
    }
}
